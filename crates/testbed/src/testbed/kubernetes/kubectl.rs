//! The user's `kubectl`. It knows their kubeconfig, credential plugins and proxies as no library does, and costs no build time.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Seek as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use itertools::Itertools as _;
use nix::sys::signal::{SigHandler, Signal, signal};
use serde_json::{Value, json};
use ticketcd_base::printable;
use ticketcd_history::io_reason;

use super::manifests::ROLE_LABEL;
use super::pod::{Pod, clause};
use super::{KubernetesError, object};
use crate::testbed::settings::{Domain, Kubernetes};

/// An API server that does not respond is reported in time. A stream has no such limit.
const REQUEST_TIMEOUT: &str = "--request-timeout=15s";

/// `kubectl` for one context and one namespace, whatever becomes of the kubeconfig's current ones meanwhile.
#[derive(Clone, Debug)]
pub struct Kubectl {
    pub context: String,
    pub namespace: String,
    /// The URL of the API server.
    pub server: String,
    /// Whether manifests have fields that the user wrote, whose misspelling the API server would ignore. Validation takes time.
    validates: bool,
}

/// A verb on a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Permission {
    pub(super) verb: &'static str,
    pub(super) group: &'static str,
    /// With its subresource: `pods/exec`.
    pub(super) resource: &'static str,
}

impl Kubectl {
    /// Reads the kubeconfig. Nothing is sent.
    ///
    /// # Errors
    /// When there is no `kubectl`, or no such context.
    pub fn of(settings: &Kubernetes) -> Result<Self, KubernetesError> {
        let mut view = Command::new("kubectl");
        view.args(settings.context.iter().map(|context| format!("--context={context}"))).args(["config", "view", "--minify", "-o=json"]);
        let config = output(view, "read the kubeconfig", None)?;
        let text = |pointer: &str| config.pointer(pointer).and_then(Value::as_str).map(str::to_owned);
        Ok(Self {
            context: text("/contexts/0/name").unwrap_or_default(),
            namespace: settings.namespace.clone().or_else(|| text("/contexts/0/context/namespace")).unwrap_or_else(|| "default".to_owned()),
            server: text("/clusters/0/cluster/server").unwrap_or_default(),
            validates: !settings.pod.security_context.is_empty(),
        })
    }

    fn command(&self) -> Command {
        let mut command = Command::new("kubectl");
        command.arg(format!("--context={}", self.context)).arg(format!("--namespace={}", self.namespace));
        command
    }

    fn request(&self, what: &str, arguments: &[&str], input: Option<&Value>) -> Result<Value, KubernetesError> {
        let mut command = self.command();
        command.arg(REQUEST_TIMEOUT).args(arguments);
        output(command, what, input)
    }

    /// Creates objects, and returns them as the API server has them.
    pub(super) fn create(&self, what: &str, objects: &[Value]) -> Result<Vec<Value>, KubernetesError> {
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": objects });
        let validation = if self.validates { "--validate=strict" } else { "--validate=false" };
        let created = self.request(what, &["create", validation, "-o=json", "-f=-"], Some(&list))?;
        Ok(items(created))
    }

    /// Those of the permissions that the user lacks in the namespace.
    pub(super) fn missing(&self, permissions: &[Permission]) -> Result<Vec<Permission>, KubernetesError> {
        let review = |Permission { verb, group, resource }: &Permission| {
            let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
            let wanted =
                json!({ "namespace": self.namespace, "verb": verb, "group": group, "resource": resource, "subresource": subresource });
            json!({ "apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview", "spec": { "resourceAttributes": wanted } })
        };
        let reviews = self.create("check your permissions", &permissions.iter().map(review).collect::<Vec<_>>())?;
        let denied = permissions.iter().zip(reviews).filter(|(_, review)| review["status"]["allowed"] != true);
        Ok(denied.map(|(permission, _)| *permission).collect())
    }

    /// The pods with a label selector, by name.
    pub(super) fn pods(&self, selector: &str) -> Result<Vec<Pod>, KubernetesError> {
        let listed = self.request("list pods", &["get", "pods", "-o=json", &format!("--selector={selector}")], None)?;
        Ok(items(listed).into_iter().map(Pod::new).collect())
    }

    /// The same without the pods of runs, whose further labels may match.
    pub fn member_pods(&self, selector: &str) -> Result<Vec<Pod>, KubernetesError> {
        self.pods(&format!("{selector},!{ROLE_LABEL}"))
    }

    /// The objects that `kubectl get` lists with these arguments.
    pub(super) fn objects(&self, arguments: &[&str]) -> Result<Vec<Value>, KubernetesError> {
        let what = format!("list {}", arguments.join(" "));
        Ok(items(self.request(&what, &[&["get", "-o=json"], arguments].concat(), None)?))
    }

    /// The zone of each of these pods' nodes. Kubernetes 1.35 labels the pods with it; before that, the user must be allowed to read nodes.
    pub fn zones<'pod>(&self, pods: impl Iterator<Item = &'pod Pod> + Clone) -> BTreeMap<String, String> {
        let zone = |object: &Value| Some(printable::cell(object["metadata"]["labels"][Domain::Zone.label()].as_str()?));
        let of_pods: Option<_> = pods.clone().map(|pod| Some((pod.node().to_owned(), zone(pod.object())?))).collect();
        of_pods.unwrap_or_else(|| {
            let arguments: Vec<&str> = ["nodes"].into_iter().chain(pods.map(Pod::node).unique()).collect();
            let nodes = self.objects(&arguments).unwrap_or_default();
            nodes.iter().filter_map(|node| Some((object::name(node).to_owned(), zone(node)?))).collect()
        })
    }

    /// The last warning about an object, if there is one and the user may read it.
    pub(super) fn last_warning(&self, name: &str) -> Option<String> {
        let about = format!("--field-selector=type=Warning,involvedObject.name={name}");
        let events = items(self.request("list events", &["get", "events", "-o=json", &about], None).ok()?);
        events.last()?["message"].as_str().map(clause)
    }

    /// Requests that an object is deleted, with a grace period in seconds or its own. What it owns follows.
    pub(super) fn delete(&self, kind: &str, name: &str, grace_seconds: Option<u32>) -> Result<(), KubernetesError> {
        let grace = format!("--grace-period={}", grace_seconds.map_or(-1, i64::from));
        let arguments = ["delete", "--wait=false", "--ignore-not-found", "-o=name", &grace, kind, name];
        let mut command = self.command();
        command.arg(REQUEST_TIMEOUT).args(arguments);
        run(command, &format!("delete the {kind} {name}"), None).map(drop)
    }

    /// Starts a command in a container, with pipes for its standard input and output. Its standard error is ours.
    pub fn exec(&self, pod: &str, container: &str, command: &[&str]) -> Result<Child, KubernetesError> {
        let mut exec = self.command();
        exec.args(["exec", "--stdin", pod, "--container", container, "--"]).args(command);
        // Ctrl-C must not end it: the run is still to be drained and fetched.
        exec.stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0);
        exec.spawn().map_err(|error| KubernetesError::Kubectl { what: format!("run a command in {pod}"), reason: io_reason(&error) })
    }
}

/// The items of a list, or the one object.
fn items(mut output: Value) -> Vec<Value> {
    match output.get_mut("items").map(Value::take) {
        Some(Value::Array(items)) => items,
        _ => vec![output],
    }
}

/// What a command prints in JSON. Several objects are returned as a list.
fn output(command: Command, what: &str, input: Option<&Value>) -> Result<Value, KubernetesError> {
    let printed = run(command, what, input)?;
    let objects: Result<Vec<Value>, _> = serde_json::Deserializer::from_slice(&printed).into_iter().collect();
    let objects =
        objects.map_err(|error| KubernetesError::Kubectl { what: what.to_owned(), reason: format!("it printed no JSON: {error}") })?;
    Ok(match <[Value; 1]>::try_from(objects) {
        Ok([object]) => object,
        Err(objects) => json!({ "items": objects }),
    })
}

fn run(mut command: Command, what: &str, input: Option<&Value>) -> Result<Vec<u8>, KubernetesError> {
    let failed = |reason: String| KubernetesError::Kubectl { what: what.to_owned(), reason };
    let as_file = |input: &Value| -> std::io::Result<Stdio> {
        let mut file = tempfile::tempfile()?;
        serde_json::to_writer(&mut file, input)?;
        file.rewind()?;
        Ok(file.into())
    };
    // Without input it has ours: a credential plugin may ask the user.
    command.stdin(input.map_or_else(|| Ok(Stdio::inherit()), as_file).map_err(|error| failed(io_reason(&error)))?);
    // To ask, it must stay in our process group, where the SIGHUP of a closed terminal would end it in the middle of the clean-up.
    // SAFETY: the child only sets a signal to be ignored, which is async-signal-safe and installs no handler.
    unsafe {
        command.pre_exec(|| signal(Signal::SIGHUP, SigHandler::SigIgn).map(drop).map_err(Into::into));
    }
    let output = match command.output() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Err(KubernetesError::NoKubectl),
        output => output.map_err(|error| failed(io_reason(&error)))?,
    };
    if output.status.success() {
        return Ok(output.stdout);
    }
    // What comes before it are warnings and retries.
    let errors = String::from_utf8_lossy(&output.stderr);
    let reason = errors.lines().rfind(|line| !line.trim().is_empty());
    Err(failed(reason.map_or_else(|| output.status.to_string(), |line| clause(line.trim_start_matches("error: ")))))
}

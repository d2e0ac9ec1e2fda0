//! A namespace of the cluster of `tools/several-nodes`, and runs in it.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{Duration, Instant};

use serde_json::Value;
use ticketcd_history::event::{Event, Phase, PhaseBegan};
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;

use crate::program::{Running, ticketcd, ticketcd_binary, unwrapped};

pub const ETCD_IMAGE: &str = "localhost/etcd:test";

/// Where `tools/several-nodes` keeps the cluster's files.
fn state() -> PathBuf {
    std::env::var_os("NODES_STATE").expect("run these tests with `make test-kubernetes`").into()
}

pub fn nodes() -> Vec<String> {
    kubectl("get nodes -o=jsonpath={.items[*].metadata.name}", None).split(' ').map(str::to_owned).collect()
}

/// Gives an image another name on every node.
pub fn tag_image(image: &str, name: &str) {
    for node in nodes() {
        let pid = fs::read_to_string(state().join(format!("{node}.pid"))).unwrap();
        let mut ctr = Command::new("nsenter");
        ctr.arg(format!("--mount=/proc/{}/ns/mnt", pid.trim())).args(["ctr", "--namespace=k8s.io", "images", "tag", image, name]);
        let tagged = ctr.output().unwrap();
        assert!(tagged.status.success(), "{tagged:?}");
    }
}

/// Runs kubectl as the administrator, and returns what it printed.
pub fn kubectl(arguments: &str, input: Option<&Value>) -> String {
    let mut command = Command::new("kubectl");
    // The tests create and delete what they like, so never on a cluster of somebody's own.
    command.env("KUBECONFIG", state().join("kubeconfig"));
    command.args(arguments.split(' ')).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.map(Value::to_string).unwrap_or_default().as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "kubectl {arguments}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Waits until the condition holds; fails the test after two minutes.
pub fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !holds() {
        assert!(Instant::now() < deadline, "still not: {what}");
        std::thread::sleep(Duration::from_millis(250));
    }
}

/// Kills the API server, and waits until `tools/several-nodes` has started another. See [`Namespace::await_other_tests`].
pub fn restart_api_server() {
    let file = state().join("apiserver.pid");
    let pid = fs::read_to_string(&file).unwrap();
    assert!(Command::new("kill").args(["-KILL", pid.trim()]).status().unwrap().success());
    let is_ready = || Command::new("kubectl").args(["get", "--raw", "/readyz"]).output().unwrap().status.success();
    eventually("the API server is back", || fs::read_to_string(&file).unwrap() != pid && is_ready());
}

/// Tests share the cluster, except one that disturbs all of it.
static CLUSTER: RwLock<()> = RwLock::new(());

pub struct Namespace {
    pub name: &'static str,
    pub directory: tempfile::TempDir,
    shared: Option<RwLockReadGuard<'static, ()>>,
    exclusive: Option<RwLockWriteGuard<'static, ()>>,
}

impl Namespace {
    /// One that enforces the Pod Security level `restricted`, and whose user has only the Role `ticketcd`.
    pub fn new(name: &'static str) -> Self {
        let shared = Some(CLUSTER.read().unwrap_or_else(PoisonError::into_inner));
        kubectl(&format!("create namespace {name}"), None);
        let namespace = Self { name, directory: tempfile::tempdir().unwrap(), shared, exclusive: None };
        kubectl(&format!("label namespace {name} pod-security.kubernetes.io/enforce=restricted"), None);
        namespace.kubectl(concat!("apply -f ", env!("CARGO_MANIFEST_DIR"), "/deploy/kubernetes/role.yaml"));
        namespace.kubectl("create serviceaccount user");
        namespace.grant("ticketcd");
        let mut config: Value = serde_json::from_str(&kubectl("config view --raw -o=json", None)).unwrap();
        config["users"][0]["user"]["token"] = namespace.kubectl("create token user").trim().into();
        fs::write(namespace.path("kubeconfig"), config.to_string()).unwrap();
        namespace.kubectl("wait --for=create serviceaccount/default");
        namespace
    }

    /// From then on the test has the cluster to itself.
    pub fn await_other_tests(&mut self) {
        drop(self.shared.take());
        self.exclusive.get_or_insert_with(|| CLUSTER.write().unwrap_or_else(PoisonError::into_inner));
    }

    /// Runs a command line as its user, with only ticketcd and the user's kubeconfig added to the environment.
    pub fn shell(&self, line: &str) -> Output {
        let binary = ticketcd_binary();
        let path = format!("{}:{}", binary.parent().unwrap().display(), std::env::var("PATH").unwrap());
        let mut shell = Command::new("sh");
        shell.args(["-c", line]).env("PATH", path).env("KUBECONFIG", self.path("kubeconfig")).current_dir(&self.directory).output().unwrap()
    }

    pub fn grant(&self, role: &str) {
        self.kubectl(&format!("create rolebinding {role} --role={role} --serviceaccount={}:user", self.name));
    }

    pub fn grant_reading_nodes(&self) {
        let name = self.name;
        kubectl(concat!("apply -f ", env!("CARGO_MANIFEST_DIR"), "/deploy/kubernetes/read-nodes.yaml"), None);
        kubectl(&format!("create clusterrolebinding {name} --clusterrole=ticketcd-read-nodes --serviceaccount={name}:user"), None);
    }

    pub fn kubectl(&self, arguments: &str) -> String {
        kubectl(&format!("--namespace={} {arguments}", self.name), None)
    }

    pub fn create(&self, object: &Value) {
        kubectl(&format!("--namespace={} create -f -", self.name), Some(object));
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Starts ticketcd as its user, with these arguments and settings. The record goes into the folder `out`.
    pub fn start(&self, out: &str, arguments: &str, settings: &[&str]) -> Run {
        let arguments: Vec<&str> = arguments.split(' ').collect();
        let command = ticketcd(&arguments)
            .args(&["--namespace", self.name, "--json", "--out", out])
            .set(settings)
            .env("KUBECONFIG", self.path("kubeconfig"))
            .env("TICKETCD_IMAGE", "localhost/ticketcd:test")
            .current_dir(&self.directory);
        let [output, errors] = ["json", "log"].map(|extension| self.path(out).with_extension(extension));
        let child = command.stdout(File::create(&output).unwrap()).stderr(File::create(&errors).unwrap()).spawn();
        Run { child, directory: self.path(out), output, errors }
    }

    /// The same on members that the run starts.
    pub fn start_in_pods(&self, out: &str, arguments: &str, settings: &[&str]) -> Run {
        self.start(out, &format!("{arguments} --backend kubernetes --image {ETCD_IMAGE}"), settings)
    }

    /// The name of a pod of a run with this role: `coordinator`, `driver`, `m1`.
    pub fn pod(&self, role: &str) -> String {
        self.kubectl(&format!("get pods --selector=ticketcd/role={role} -o=jsonpath={{.items[0].metadata.name}}"))
    }

    pub fn evict(&self, role: &str) {
        let pod = self.pod(role);
        let eviction = serde_json::json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": pod } });
        kubectl(&format!("create --raw /api/v1/namespaces/{}/pods/{pod}/eviction -f -", self.name), Some(&eviction));
    }

    pub fn await_nothing_left(&self) {
        eventually("the objects of the run are gone", || {
            self.kubectl("get jobs,pods -l app.kubernetes.io/name=ticketcd -o=name").is_empty()
        });
    }
}

impl Drop for Namespace {
    /// Its etcd would go on taking CPU time from the other tests.
    fn drop(&mut self) {
        let _ = Command::new("kubectl").args(["delete", "statefulsets", "--all", "--wait=false", "--namespace", self.name]).output();
    }
}

pub struct Run {
    pub child: Running,
    directory: PathBuf,
    output: PathBuf,
    errors: PathBuf,
}

pub struct Ended {
    pub code: i32,
    /// Null where there is none.
    pub result: Value,
    /// Standard error, in one line.
    pub printed: String,
}

impl Run {
    fn printed(&self) -> String {
        unwrapped(&fs::read_to_string(&self.errors).unwrap())
    }

    /// Waits until the record of the load's first two seconds has reached this machine. A progress line can be ahead of it.
    pub fn await_load(mut self) -> Self {
        eventually("the load runs", || {
            assert!(self.child.try_wait().unwrap().is_none(), "{}", self.printed());
            let events = HistoryReader::open(&RunDir::new(&self.directory).history()).into_iter().flatten().map_while(Result::ok);
            let measured = events.skip_while(|event| !matches!(event, Event::Phase(PhaseBegan { phase: Phase::Measurement, .. })));
            measured.filter(|event| matches!(event, Event::Load(_))).count() >= 2 && self.printed().contains("measuring")
        });
        self
    }

    pub fn end(mut self) -> Ended {
        let code = self.child.wait().unwrap().code().unwrap();
        let result = serde_json::from_slice(&fs::read(&self.output).unwrap()).unwrap_or_default();
        Ended { code, result, printed: self.printed() }
    }
}

impl Ended {
    #[track_caller]
    pub fn assert(&self, code: i32, expected: &str) {
        let all = format!("{} {}", self.printed, self.result["reasons"]);
        assert!(self.code == code && all.contains(expected), "exit code {}: {all}", self.code);
    }
}

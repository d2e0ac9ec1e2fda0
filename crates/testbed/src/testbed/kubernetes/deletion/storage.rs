//! What the specification of a member's pod proves about its restart: etcd's settings, and the claims that hold its data.

use std::collections::HashMap;
use std::path::{Component, Path, PathBuf};

use serde_json::Value;

use super::super::object::{list, name, text};
use crate::testbed::error::hazard::{Hazard, Place};

/// How a reference to a variable begins in a command or a value.
const REFERENCE: &str = "$(";

/// The claims that hold the data and the WAL of a member that would restart unchanged.
///
/// # Errors
/// The first reason why that is not certain.
pub(super) fn claims(pod: &Value, has_peers: bool) -> Result<Vec<&str>, Hazard> {
    let initial = list(pod, "/spec/initContainers");
    let containers = list(pod, "/spec/containers");
    let has_hook = |container: &&Value| container.pointer("/lifecycle/preStop").is_some_and(|hook| hook.get("sleep").is_none());
    if let Some(container) = initial.iter().chain(containers).find(has_hook) {
        return Err(Hazard::PreStopHook(text(container, "/name").to_owned()));
    }
    let mut volumes = Vec::new();
    for etcd in containers.iter().map(|container| Container::new(pod, container)).filter(Container::may_be_etcd) {
        etcd.check_settings(has_peers)?;
        for directory in etcd.directories()? {
            volumes.extend(etcd.volumes_of(&directory)?);
        }
    }
    if volumes.is_empty() {
        return Err(Hazard::NoDataDirectory);
    }
    let writes_data = |mount: &Value| mount["readOnly"] != true && volumes.iter().any(|volume| volume["name"] == mount["name"]);
    if let Some(container) = initial.iter().find(|container| list(container, "/volumeMounts").iter().any(writes_data)) {
        return Err(Hazard::InitContainer(text(container, "/name").to_owned()));
    }
    Ok(volumes.into_iter().map(|volume| text(volume, "/persistentVolumeClaim/claimName")).collect())
}

/// A container with its references resolved. One to a variable that may differ in the replacement stays as it is written.
struct Container<'a> {
    pod: &'a Value,
    spec: &'a Value,
    variables: HashMap<&'a str, String>,
    /// The command and its arguments.
    words: Vec<String>,
}

impl<'a> Container<'a> {
    fn new(pod: &'a Value, spec: &'a Value) -> Self {
        let mut container = Self { pod, spec, variables: HashMap::new(), words: Vec::new() };
        for variable in list(spec, "/env") {
            let name = text(variable, "/name");
            let value = match variable.get("valueFrom") {
                None => container.resolve(text(variable, "/value")),
                Some(source) => stable_field(pod, text(source, "/fieldRef/fieldPath")).map_or_else(|| format!("$({name})"), str::to_owned),
            };
            container.variables.insert(name, value);
        }
        let words = list(spec, "/command").iter().chain(list(spec, "/args")).filter_map(Value::as_str);
        container.words = words.map(|word| container.resolve(word)).collect();
        container
    }

    fn resolve(&self, written: &str) -> String {
        // `$$` escapes a reference. Left unresolved, it counts as unknown.
        if written.contains("$$") {
            return written.to_owned();
        }
        let mut parts = written.split(REFERENCE);
        let mut resolved = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            match part.split_once(')').and_then(|(name, rest)| Some((self.variables.get(name)?, rest))) {
                Some((value, rest)) => resolved.extend([value.as_str(), rest]),
                None => resolved.extend([REFERENCE, part]),
            }
        }
        resolved
    }

    /// `None` for the image's entrypoint, which is trusted to be etcd or to pass its settings on.
    fn program(&self) -> Option<&str> {
        self.words.first().filter(|word| !word.starts_with('-')).and_then(|path| path.rsplit('/').next())
    }

    fn may_be_etcd(&self) -> bool {
        self.program() == Some("etcd")
            || self.words.iter().any(|word| word.contains("-data-dir"))
            || ["ETCD_DATA_DIR", "ETCD_CONFIG_FILE"].iter().any(|name| self.variables.contains_key(name))
    }

    /// A setting of etcd: the last flag with this name, or else its variable.
    fn setting(&self, name: &str) -> Option<&str> {
        let of_flag = self.words.iter().enumerate().rev().find_map(|(position, word)| {
            match word.strip_prefix('-')?.trim_start_matches('-').strip_prefix(name)? {
                "" => Some(self.words.get(position + 1).map_or("true", String::as_str)),
                rest => rest.strip_prefix('='),
            }
        });
        let variable = format!("ETCD_{}", name.to_uppercase().replace('-', "_"));
        of_flag.or_else(|| self.variables.get(variable.as_str()).map(String::as_str)).filter(|value| !value.is_empty())
    }

    fn check_settings(&self, has_peers: bool) -> Result<(), Hazard> {
        if let Some(program) = self.program().filter(|program| *program != "etcd") {
            return Err(Hazard::Wrapper { container: text(self.spec, "/name").to_owned(), program: program.to_owned() });
        }
        // With a file, etcd ignores all flags and variables.
        if self.setting("config-file").is_some() {
            return Err(Hazard::ConfigFile);
        }
        let may_configure = |prefix: &str| "ETCD_".starts_with(prefix) || prefix.starts_with("ETCD_");
        if list(self.spec, "/envFrom").iter().any(|source| may_configure(text(source, "/prefix"))) {
            return Err(Hazard::EnvFrom);
        }
        if let Some(word) = self.words.iter().find(|word| word.trim_start_matches('-').starts_with(REFERENCE)) {
            return Err(Hazard::Unresolved { setting: "argument", value: word.clone() });
        }
        if self.setting("force-new-cluster").is_some_and(|value| value != "false") {
            return Err(Hazard::ForceNewCluster);
        }
        // The others would go on dialing the old address.
        match self.setting("initial-advertise-peer-urls") {
            Some(urls) if has_peers && urls.contains(REFERENCE) => Err(Hazard::Unresolved { setting: "peer URL", value: urls.to_owned() }),
            _ => Ok(()),
        }
    }

    /// The data directory, and the WAL's if it has one of its own.
    fn directories(&self) -> Result<Vec<PathBuf>, Hazard> {
        let data = self.setting("data-dir").ok_or(Hazard::NoDataDirectory)?;
        let wal = self.setting("wal-dir").map(|wal| self.absolute("WAL directory", wal));
        [self.absolute("data directory", data)].into_iter().chain(wal).collect()
    }

    fn absolute(&self, setting: &'static str, directory: &str) -> Result<PathBuf, Hazard> {
        let path = Path::new(text(self.spec, "/workingDir")).join(directory);
        if directory.contains(REFERENCE) || path.is_relative() || path.components().any(|part| part == Component::ParentDir) {
            return Err(Hazard::Unresolved { setting, value: directory.to_owned() });
        }
        Ok(path)
    }

    /// The volumes with the files of a directory: the innermost one that contains it, and those mounted below it.
    fn volumes_of(&self, directory: &Path) -> Result<Vec<&'a Value>, Hazard> {
        let mounts = list(self.spec, "/volumeMounts");
        let around = mounts.iter().filter(|mount| directory.starts_with(mount_path(mount)));
        let innermost = around.max_by_key(|mount| mount_path(mount).components().count());
        let innermost = innermost.ok_or_else(|| not_on_claim(directory, Place::Container))?;
        let below = mounts.iter().filter(|mount| mount_path(mount).starts_with(directory));
        [innermost].into_iter().chain(below).map(|mount| self.claimed_volume(mount, directory)).collect()
    }

    fn claimed_volume(&self, mount: &Value, directory: &Path) -> Result<&'a Value, Hazard> {
        let sub_path = self.resolve(text(mount, "/subPathExpr"));
        if sub_path.contains(REFERENCE) {
            return Err(Hazard::Unresolved { setting: "subPathExpr", value: sub_path });
        }
        let volume = list(self.pod, "/spec/volumes").iter().find(|volume| volume["name"] == mount["name"]);
        let volume = volume.ok_or_else(|| not_on_claim(directory, Place::Container))?;
        // The claim of an `ephemeral` volume is deleted with the pod, and a `hostPath` does not follow it to another node.
        let kind = volume.as_object().and_then(|fields| fields.keys().find(|field| *field != "name")).cloned().unwrap_or_default();
        if kind == "persistentVolumeClaim" {
            return Ok(volume);
        }
        Err(not_on_claim(directory, Place::Volume { kind, name: text(volume, "/name").to_owned() }))
    }
}

fn mount_path(mount: &Value) -> &Path {
    Path::new(text(mount, "/mountPath"))
}

fn not_on_claim(directory: &Path, place: Place) -> Hazard {
    Hazard::NotOnClaim { path: directory.display().to_string(), place }
}

/// A field of the downward API that is the same in the pod's replacement.
fn stable_field<'a>(pod: &'a Value, path: &str) -> Option<&'a str> {
    match path {
        "metadata.name" => Some(name(pod)),
        "metadata.namespace" => Some(text(pod, "/metadata/namespace")),
        _ => pod["metadata"]["labels"][path.strip_prefix("metadata.labels['")?.strip_suffix("']")?].as_str(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A pod with a claim at `/data` and other volumes elsewhere. `changes` replace fields of its container.
    fn pod(changes: &Value) -> Value {
        let mount = |name: &str| json!({ "name": name, "mountPath": format!("/{name}") });
        let field = |name: &str, path: &str| json!({ "name": name, "valueFrom": { "fieldRef": { "fieldPath": path } } });
        let mut container = json!({
            "name": "etcd",
            "command": ["/usr/local/bin/etcd", "--data-dir=/data/etcd"],
            "env": [field("NAME", "metadata.name"), field("UID", "metadata.uid"), field("IP", "status.podIP")],
            "volumeMounts": [mount("data"), mount("wal"), mount("scratch"), mount("host"), mount("temporary")],
        });
        container.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let volumes = json!([
            { "name": "data", "persistentVolumeClaim": { "claimName": "data-0" } },
            { "name": "wal", "persistentVolumeClaim": { "claimName": "wal-0" } },
            { "name": "scratch", "emptyDir": {} },
            { "name": "host", "hostPath": { "path": "/mnt" } },
            { "name": "temporary", "ephemeral": {} },
        ]);
        json!({ "metadata": { "name": "etcd-0" }, "spec": { "containers": [container], "volumes": volumes } })
    }

    fn arguments(words: &[&str]) -> Value {
        json!({ "args": words })
    }

    #[test]
    fn the_claims_are_found_however_the_directories_are_given() {
        let sub_path = |field: &str, value: &str| json!({ "volumeMounts": [{ "name": "data", "mountPath": "/data/", field: value }] });
        for (changes, expected) in [
            (json!({}), &["data-0"][..]),
            (arguments(&["-data-dir", "/wal/$(NAME)"]), &["wal-0"]),
            (arguments(&["--wal-dir=/wal/etcd", "--advertise-client-urls", "http://$(IP):2379"]), &["data-0", "wal-0"]),
            (json!({ "command": [], "env": [{ "name": "ETCD_DATA_DIR", "value": "/data/etcd" }] }), &["data-0"]),
            (json!({ "workingDir": "/wal", "args": ["--data-dir=etcd"] }), &["wal-0"]),
            (sub_path("subPath", "etcd"), &["data-0"]),
            (sub_path("subPathExpr", "$(NAME)"), &["data-0"]),
            (json!({ "lifecycle": { "preStop": { "sleep": { "seconds": 1 } } }, "envFrom": [{ "prefix": "APP_" }] }), &["data-0"]),
        ] {
            assert_eq!(claims(&pod(&changes), true).as_deref(), Ok(expected), "{changes}");
        }
    }

    #[test]
    fn what_may_not_restart_on_its_data_is_rejected_with_the_cause() {
        let variable = |name: &str, value: &str| json!({ "env": [{ "name": name, "value": value }] });
        let data = json!({ "name": "data", "mountPath": "/data" });
        for (changes, cause) in [
            (arguments(&["--data-dir=/scratch/etcd"]), "/scratch/etcd is on the emptyDir volume scratch"),
            (arguments(&["--data-dir=/host/etcd"]), "on the hostPath volume host"),
            (arguments(&["--data-dir=/temporary/etcd"]), "on the ephemeral volume temporary"),
            (arguments(&["--data-dir=/database"]), "in the container's own file system"),
            (arguments(&["--data-dir=/data/../scratch"]), "data directory is /data/../scratch"),
            (arguments(&["--data-dir=etcd"]), "data directory is etcd"),
            (arguments(&["--data-dir=/data/$(UID)"]), "data directory is /data/$(UID)"),
            (arguments(&["--wal-dir", "/scratch/wal"]), "/scratch/wal is on the emptyDir"),
            (variable("ETCD_WAL_DIR", "/scratch/wal"), "/scratch/wal is on the emptyDir"),
            (json!({ "volumeMounts": [data, { "name": "scratch", "mountPath": "/data/etcd/member/wal" }] }), "on the emptyDir"),
            (json!({ "volumeMounts": [{ "name": "data", "mountPath": "/data", "subPathExpr": "$(UID)" }] }), "subPathExpr is $(UID)"),
            (arguments(&["--config-file=/etc/etcd.yaml"]), "configuration file"),
            (variable("ETCD_CONFIG_FILE", "/etc/etcd.yaml"), "configuration file"),
            (json!({ "envFrom": [{ "configMapRef": { "name": "etcd" } }] }), "envFrom"),
            (arguments(&["$(MORE)"]), "argument is $(MORE)"),
            (arguments(&["--force-new-cluster"]), "--force-new-cluster"),
            (arguments(&["--initial-advertise-peer-urls=http://$(IP):2380"]), "peer URL is http://$(IP):2380"),
            (json!({ "command": ["/bin/sh", "-c", "exec etcd --data-dir /data/etcd"] }), "runs sh instead of etcd"),
            (json!({ "command": ["etcd"] }), "does not set a data directory"),
            (json!({ "command": [] }), "does not set a data directory"),
            (json!({ "lifecycle": { "preStop": { "exec": { "command": ["leave"] } } } }), "preStop hook"),
        ] {
            let hazard = claims(&pod(&changes), true).unwrap_err().to_string();
            assert!(hazard.contains(cause), "{changes}: {hazard}");
        }
        let mut initialised = pod(&json!({}));
        initialised["spec"]["initContainers"] = json!([{ "name": "restore", "volumeMounts": [data] }]);
        assert_eq!(claims(&initialised, true), Err(Hazard::InitContainer("restore".to_owned())));
    }
}

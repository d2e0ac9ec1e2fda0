//! An etcd that exists before a run: a StatefulSet with `/readyz` as its readiness probe.

use std::collections::HashMap;
use std::io::{self, BufRead as _, BufReader};
use std::net::{IpAddr, Shutdown, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cluster::{ETCD_IMAGE, Namespace};
use crate::create_volumes;

/// The container of etcd in a StatefulSet.
pub const CONTAINER: &str = "/spec/template/spec/containers/0";

/// The manifest of a StatefulSet whose pods have the label `app=NAME`, a claim at `/data` and an `emptyDir` at `/scratch`. Later flags
/// override earlier ones. Creates the volumes for its claims.
pub fn manifest(namespace: &Namespace, name: &str, replicas: usize, flags: &[&str]) -> Value {
    let class = format!("{}-{name}", namespace.name);
    create_volumes(namespace, &class, replicas);
    let command = [
        "etcd",
        "--data-dir=/data/etcd",
        "--listen-client-urls=http://0.0.0.0:2379",
        "--advertise-client-urls=http://$(POD_IP):2379",
        "--listen-metrics-urls=http://0.0.0.0:2381",
        "--enable-grpc-gateway=false",
    ];
    let field = |name: &str, path: &str| json!({ "name": name, "valueFrom": { "fieldRef": { "fieldPath": path } } });
    let pod = json!({
        "enableServiceLinks": false,
        "securityContext": { "runAsNonRoot": true, "runAsUser": 1000, "seccompProfile": { "type": "RuntimeDefault" } },
        "volumes": [{ "name": "scratch", "emptyDir": {} }],
        "containers": [{
            "name": "etcd", "image": ETCD_IMAGE, "command": command, "args": flags,
            "env": [field("POD_IP", "status.podIP"), field("INDEX", "metadata.labels['apps.kubernetes.io/pod-index']")],
            "readinessProbe": { "httpGet": { "path": "/readyz", "port": 2381 }, "periodSeconds": 1, "timeoutSeconds": 2 },
            "volumeMounts": [{ "name": "scratch", "mountPath": "/scratch" }, { "name": "data", "mountPath": "/data" }],
            "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
        }],
    });
    let claim = json!({ "accessModes": ["ReadWriteOnce"], "storageClassName": class, "resources": { "requests": { "storage": "1Gi" } } });
    let spec = json!({
        "replicas": replicas,
        "selector": { "matchLabels": { "app": name } },
        "template": { "metadata": { "labels": { "app": name } }, "spec": pod },
        "volumeClaimTemplates": [{ "metadata": { "name": "data" }, "spec": claim }],
    });
    json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": { "name": name }, "spec": spec })
}

pub fn await_ready(namespace: &Namespace, name: &str) {
    namespace.kubectl(&format!("rollout status statefulset/{name} --timeout=120s"));
}

/// Stable peer addresses for the three pods of a StatefulSet, in a cluster without DNS and Services: a port of the control plane for each.
pub struct PeerPorts {
    watch: Child,
}

type Addresses = Arc<Mutex<HashMap<String, IpAddr>>>;

impl PeerPorts {
    pub const FLAGS: [&str; 4] = [
        "--name=e$(INDEX)",
        "--listen-peer-urls=http://0.0.0.0:2380",
        "--initial-advertise-peer-urls=http://10.88.0.1:2390$(INDEX)",
        "--initial-cluster=e0=http://10.88.0.1:23900,e1=http://10.88.0.1:23901,e2=http://10.88.0.1:23902",
    ];

    pub fn open(namespace: &Namespace, name: &str) -> Self {
        let mut watch = Command::new("kubectl");
        watch.args(["get", "pods", "--watch", "--namespace", namespace.name, r#"-o=jsonpath={.metadata.name} {.status.podIP}{"\n"}"#]);
        let mut watch = watch.stdout(Stdio::piped()).spawn().unwrap();
        let addresses = Addresses::default();
        for index in 0..3 {
            let listener = TcpListener::bind(format!("10.88.0.1:2390{index}")).unwrap();
            let pod = format!("{name}-{index}");
            let addresses = Arc::clone(&addresses);
            thread::spawn(move || serve(&listener, &pod, &addresses));
        }
        let changes = BufReader::new(watch.stdout.take().unwrap());
        thread::spawn(move || {
            for line in changes.lines().map_while(Result::ok) {
                let pod = line.split_once(' ').and_then(|(pod, address)| Some((pod.to_owned(), address.parse::<IpAddr>().ok()?)));
                addresses.lock().unwrap().extend(pod);
            }
        });
        Self { watch }
    }
}

impl Drop for PeerPorts {
    fn drop(&mut self) {
        self.watch.kill().unwrap();
        self.watch.wait().unwrap();
    }
}

fn serve(listener: &TcpListener, pod: &str, addresses: &Addresses) {
    for dialer in listener.incoming().flatten() {
        if let Some(address) = addresses.lock().unwrap().get(pod).copied() {
            thread::spawn(move || forward(&dialer, address));
        }
    }
}

fn forward(dialer: &TcpStream, address: IpAddr) -> io::Result<()> {
    let member = TcpStream::connect_timeout(&(address, 2380).into(), Duration::from_secs(1))?;
    let copy = |mut from: &TcpStream, mut to: &TcpStream| {
        // Either end may close at any time.
        let _ = to.set_nodelay(true).and_then(|()| io::copy(&mut from, &mut to));
        let _ = to.shutdown(Shutdown::Both);
    };
    thread::scope(|scope| {
        scope.spawn(|| copy(dialer, &member));
        copy(&member, dialer);
    });
    Ok(())
}

//! An etcd that runs in a StatefulSet already, and demands a client certificate.

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::json;

use crate::cluster::Namespace;
use crate::short_run::Until;
use crate::stateful_set::{self, CONTAINER, await_ready};
use crate::until;

const RUN: &str = "run quickstart --selector app=etcd --secret etcd --server-name etcd.test";
const SMALL: [&str; 2] = ["load.buyers=10", "dataset.users=20"];

/// One certificate for the member and its clients.
fn create_secret(namespace: &Namespace) {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.distinguished_name.push(DnType::CommonName, "authority");
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new(["etcd.test".to_owned()]).unwrap().signed_by(&key, &authority).unwrap();
    let files = json!({ "ca.crt": authority.pem(), "tls.crt": certificate.pem(), "tls.key": key.serialize_pem() });
    namespace.create(&json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "etcd" }, "stringData": files }));
}

fn create_stateful_set(namespace: &Namespace) {
    let flags = [
        "--listen-client-urls=https://0.0.0.0:2379",
        "--advertise-client-urls=https://$(POD_IP):2379",
        "--cert-file=/tls/tls.crt",
        "--key-file=/tls/tls.key",
        "--trusted-ca-file=/tls/ca.crt",
        "--client-cert-auth",
    ];
    let mut set = stateful_set::manifest(namespace, "etcd", 1, &flags);
    set["spec"]["template"]["spec"]["volumes"][0] = json!({ "name": "tls", "secret": { "secretName": "etcd" } });
    set.pointer_mut(CONTAINER).unwrap()["volumeMounts"][0] = json!({ "name": "tls", "mountPath": "/tls" });
    namespace.create(&set);
    await_ready(namespace, "etcd");
}

#[test]
fn it_is_found_by_its_labels_and_loses_a_pod_only_where_that_is_allowed() {
    let namespace = Namespace::new("existing");
    namespace.start("run", RUN, &["fault=[]"]).end().assert(64, "app=etcd matches 0 pods in the namespace existing");
    create_secret(&namespace);
    create_stateful_set(&namespace);
    let uid = || namespace.kubectl("get pod etcd-0 -o=jsonpath={.metadata.uid}");
    let first = uid();

    let calm = [&SMALL[..], &["fault=[]"]].concat();
    namespace.start("run", &RUN.replace("--secret etcd", "--secret absent"), &calm).end().assert(6, "the Secret absent does not exist");
    // All runs have one prefix, which each finds empty only if the one before has removed its keys.
    let mut killed =
        namespace.start("killed", &format!("{RUN} --prefix shop/"), &[&calm[..], &["load.duration=30m"]].concat()).await_load();
    killed.child.kill().unwrap();
    killed.child.wait().unwrap();
    namespace.kubectl("wait jobs --all --for=condition=Complete --timeout=120s");
    let with_drivers = until(&format!("{RUN} --prefix shop/ --drivers 2"), Until::Operations(300));
    namespace.start("calm", &with_drivers, &calm).end().assert(0, "removed at the end");

    // The cluster has one member, so the target has to say that the cluster is to stop.
    let kill = [r#"fault=[{at="1s",inject.kill={target="all"}}]"#, "load.duration=120s", "load.ends_with_faults=true"];
    let kill = [&SMALL[..], &kill].concat();
    namespace.start("run", RUN, &kill).end().assert(64, "cannot kill a member");
    let allowed = format!("{RUN} --prefix shop/ --allow delete-pod");
    namespace.start("run", &allowed, &kill).end().assert(6, "you lack permissions in the namespace existing: delete pods");
    assert_eq!(uid(), first);

    namespace.grant("ticketcd-delete-pod");
    namespace.start("run", &allowed, &kill).end().assert(0, "killed the leader m1");
    assert_ne!(uid(), first);
    namespace.await_nothing_left();
}

//! Connections with TLS to real members, with the certificates that people have: whatever `etcdctl` accepts is accepted, and what is
//! refused is explained.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use ticketcd_client::etcd::{CertificateFault, Client, ClientError, ConnectFailure, Endpoint, Security};
use tokio::net::TcpSocket;

use crate::member::Member;
use crate::support::ticketcd;

const TIMEOUT: Duration = Duration::from_secs(10);

pub fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/fixtures/certificates").join(name)
}

/// A port that nobody else is given while this lives, and on which nobody listens yet. etcd may still bind it: both allow that.
pub fn reserved_port() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

/// A member that serves at an address with TLS too, and where that is.
pub async fn serve(scheme: &str, flags: &[String]) -> (Member, Endpoint) {
    let (_reserved, address) = reserved_port();
    let url = format!("{scheme}://{address}");
    let mut all = vec![format!("--listen-client-urls=unix://client:1,{url}")];
    all.extend_from_slice(flags);
    let flags: Vec<&str> = all.iter().map(String::as_str).collect();
    (Member::start(&flags).await, Endpoint::Url(url))
}

/// The flags of a member with this certificate and key, in one file or two.
pub fn server_flags(certificate: &Path, key: &Path) -> Vec<String> {
    vec![format!("--cert-file={}", certificate.display()), format!("--key-file={}", key.display())]
}

fn demanding(mut flags: Vec<String>, ca: &Path) -> Vec<String> {
    flags.extend(["--client-cert-auth=true".to_owned(), format!("--trusted-ca-file={}", ca.display())]);
    flags
}

async fn ask(endpoint: &Endpoint, security: &Security) -> Result<(), ClientError> {
    Client::connect(endpoint, security, 1).await?.status(TIMEOUT).await.map(drop)
}

/// Why there is no connection.
async fn failure(endpoint: &Endpoint, security: &Security) -> ConnectFailure {
    match ask(endpoint, security).await {
        Err(ClientError::NotConnected { failure, .. }) => failure,
        other => panic!("{endpoint}: {other:?}"),
    }
}

fn trusting(ca: &Path) -> Security {
    Security { ca_certificate: Some(ca.to_owned()), ..Security::default() }
}

fn identified(ca: &Path, pem: &Path) -> Security {
    Security { certificate: Some(pem.to_owned()), key: Some(pem.to_owned()), ..trusting(ca) }
}

#[tokio::test]
async fn every_curve_hash_and_kind_of_key_connects() {
    for kind in ["p521", "p521-sha256", "p384-sha512", "p256-sha512", "ed25519", "rsa", "authority"] {
        let file = |name: &str| fixture(kind).join(name);
        let server = file("server.pem");
        let (_member, endpoint) = serve("https", &demanding(server_flags(&server, &server), &file("ca.pem"))).await;
        let security = identified(&file("ca.pem"), &file("client.pem"));
        ask(&endpoint, &security).await.unwrap_or_else(|error| panic!("{kind}: {error}"));
        if kind == "rsa" {
            let bundle = Security { ca_certificate: Some(fixture("bundle.pem")), ..security.clone() };
            ask(&endpoint, &bundle).await.unwrap();
            // Both sides say what they refuse.
            let other = identified(&file("ca.pem"), &fixture("p521/client.pem"));
            let refused = failure(&endpoint, &other).await;
            assert!(matches!(refused, ConnectFailure::ClientCertificateRefused(_)), "{refused:?}");
            assert_eq!(failure(&endpoint, &trusting(&file("ca.pem"))).await, ConnectFailure::ClientCertificateMissing);
            let unknown = failure(&endpoint, &identified(&fixture("p521/ca.pem"), &file("client.pem"))).await;
            assert!(matches!(unknown, ConnectFailure::ServerCertificate(CertificateFault::UnknownIssuer { ca: Some(_) })), "{unknown:?}");
        }
    }
}

#[tokio::test]
async fn a_certificate_that_is_its_own_ca_connects_and_one_of_another_name_does_not() {
    let server = fixture("self/server.pem");
    let (_member, endpoint) = serve("https", &server_flags(&server, &server)).await;
    let security = trusting(&fixture("self/ca.pem"));
    ask(&endpoint, &security).await.unwrap();
    let other = Security { server_name: Some("etcd.example".to_owned()), ..security };
    let ConnectFailure::ServerCertificate(CertificateFault::OtherName { wanted, presented }) = failure(&endpoint, &other).await else {
        panic!("accepted for another name")
    };
    assert!(wanted == "etcd.example" && presented.contains(&"localhost".to_owned()), "{wanted} {presented:?}");
    // Nobody vouches for it, unless nobody is asked.
    assert!(matches!(failure(&endpoint, &trusting(&fixture("rsa/ca.pem"))).await, ConnectFailure::ServerCertificate(_)));
    ask(&endpoint, &Security { skip_verification: true, ..Security::default() }).await.unwrap();
}

#[tokio::test]
async fn certificates_that_etcd_makes_for_itself_connect() {
    let (member, endpoint) = serve("https", &["--auto-tls".to_owned()]).await;
    ask(&endpoint, &trusting(&member.directory().join("data/fixtures/client/cert.pem"))).await.unwrap();
}

#[tokio::test]
async fn the_certificates_of_the_machine_are_used_when_no_ca_is_given() {
    let server = fixture("p384-sha512/server.pem");
    let (_member, endpoint) = serve("https", &server_flags(&server, &server)).await;
    let run = async |trusted: &str| {
        let query = ticketcd(&["query", "search", "--endpoints", &endpoint.to_string()]);
        query.env("SSL_CERT_FILE", fixture(trusted)).stdin(Stdio::null()).run_async().await
    };
    // The variable that Go and openssl read, too, stands for a machine where the CA is installed.
    run("p384-sha512/ca.pem").await.expect_stderr("there is no shop");
    run("rsa/ca.pem").await.expect_stderr("was not issued by a CA that this machine trusts").expect_stderr("--cacert");
}

#[tokio::test]
async fn an_expired_certificate_is_reported_with_its_date() {
    let directory = tempfile::tempdir().unwrap();
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    params.not_after = date_time_ymd(2024, 2, 29);
    let key = KeyPair::generate().unwrap();
    let [certificate_file, key_file] = ["certificate", "key"].map(|name| directory.path().join(name));
    fs::write(&certificate_file, params.self_signed(&key).unwrap().pem()).unwrap();
    fs::write(&key_file, key.serialize_pem()).unwrap();
    let (_member, endpoint) = serve("https", &server_flags(&certificate_file, &key_file)).await;
    let error = ask(&endpoint, &trusting(&certificate_file)).await.unwrap_err().to_string();
    assert!(error.contains("expired on 2024-02-29") && error.contains("Renew"), "{error}");
}

#[tokio::test]
async fn the_wrong_scheme_and_a_port_without_etcd_are_told_apart() {
    let server = fixture("rsa/server.pem");
    let security = trusting(&fixture("rsa/ca.pem"));
    // What one server demands says nothing about the others.
    let (_strict, strict) = serve("https", &demanding(server_flags(&server, &server), &fixture("rsa/ca.pem"))).await;
    assert_eq!(failure(&strict, &security).await, ConnectFailure::ClientCertificateMissing);
    let (_member, with_tls) = serve("https", &server_flags(&server, &server)).await;
    let other_scheme = |endpoint: &Endpoint, from: &str, to: &str| Endpoint::Url(endpoint.to_string().replacen(from, to, 1));
    assert_eq!(failure(&other_scheme(&with_tls, "https", "http"), &security).await, ConnectFailure::ServesWithTls);
    let (_member, without_tls) = serve("http", &[]).await;
    assert_eq!(failure(&other_scheme(&without_tls, "http", "https"), &security).await, ConnectFailure::ServesWithoutTls);

    let (_reserved, free) = reserved_port();
    for scheme in ["http", "https"] {
        let error = ask(&Endpoint::Url(format!("{scheme}://{free}")), &security).await.unwrap_err().to_string();
        assert!(error.contains("Connection refused. Is etcd running there?"), "{error}");
    }
}

#[test]
fn files_that_cannot_be_used_are_named_with_the_reason() {
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str, content: &[u8]| {
        let path = directory.path().join(name);
        fs::write(&path, content).unwrap();
        path
    };
    let [ca, client] = ["p521/ca.pem", "p521/client.pem"].map(fixture);
    let encrypted = file("encrypted", b"-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n");
    for (security, words) in [
        (trusting(&file("der", &[0x30, 0x82, 0xff, 0xfe])), "-inform der"),
        (trusting(&file("empty", b"")), "contains no certificate"),
        (trusting(Path::new("/no/such/file")), "No such file"),
        (Security { key: Some(encrypted), ..identified(&ca, &client) }, "is encrypted"),
        (Security { key: Some(fixture("rsa/client.pem")), ..identified(&ca, &client) }, "does not belong to the certificate"),
        (Security { key: None, ..identified(&ca, &client) }, "needs its key"),
        (Security { certificate: None, ..identified(&ca, &client) }, "needs its client certificate"),
    ] {
        let error = security.check().unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
}

//! `etcdctl` and ticketcd on the same certificate chains of a real member: both accept a chain, or both reject it.

mod cases;
mod openssl;

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use rcgen::{CertificateParams, CustomExtension, KeyPair};
use ticketcd_client::etcd::Security;

use self::cases::{Case, Expected};
use self::openssl::{Files, openssl};
use crate::certificates::{fixture, serve, server_flags};
use crate::member::Member;
use crate::support::{Prerequisite, go_build, require, ticketcd, unwrapped};

/// A member whose certificates can be replaced: etcd reads them for each connection.
struct Server {
    _member: Member,
    directory: tempfile::TempDir,
    port: String,
}

impl Server {
    async fn start(flags: &[&str]) -> Self {
        require(Prerequisite::Openssl);
        let directory = tempfile::tempdir().unwrap();
        let served = directory.path().join("served.pem");
        fs::copy(fixture("rsa/server.pem"), &served).unwrap();
        let mut all = server_flags(&served, &served);
        all.extend(flags.iter().map(|&flag| flag.to_owned()));
        let (member, endpoint) = serve("https", &all).await;
        let port = endpoint.to_string().rsplit(':').next().unwrap().to_owned();
        // etcd also reads the file when it begins to serve TLS, which may be after its other socket responds. It exits if it finds the
        // file half replaced.
        etcdctl(&format!("https://localhost:{port}"), &fixture("rsa/ca.pem")).unwrap();
        Self { _member: member, directory, port }
    }

    /// What the two programs did, if that is not as expected.
    fn surprise(&self, host: &str, files: &Files, expected: Expected) -> Option<String> {
        fs::copy(&files.server, self.directory.path().join("served.pem")).unwrap();
        let endpoint = format!("https://{host}:{}", self.port);
        let theirs = etcdctl(&endpoint, &files.trusted);
        let ours = query(&endpoint, &files.trusted);
        let is_expected = match (expected, &theirs, &ours) {
            (Expected::Accepted, Ok(()), Ok(())) => true,
            (Expected::Rejected(words), Err(_), Err(message)) | (Expected::Unsupported(words), Ok(()), Err(message)) => {
                message.contains(words)
            }
            _ => false,
        };
        (!is_expected).then(|| format!("expected {expected:?}\n  etcdctl: {theirs:?}\n  ticketcd: {ours:?}"))
    }

    fn compare(&self, host: &str, cases: &[Case]) {
        let surprise = |(chain, expected): &Case| {
            let directory = tempfile::tempdir().unwrap();
            let surprise = self.surprise(host, &openssl::make(directory.path(), chain), *expected)?;
            Some(format!("{chain:?}: {surprise}"))
        };
        let surprises: Vec<String> = cases.iter().filter_map(surprise).collect();
        assert!(surprises.is_empty(), "{}", surprises.join("\n"));
    }
}

/// It tries again until its timeout, so the first rejection is taken from its log: a busy machine is then not mistaken for one.
fn etcdctl(endpoint: &str, trusted: &Path) -> Result<(), String> {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    let mut command = Command::new(BUILT.get_or_init(|| go_build("go.etcd.io/etcd/etcdctl/v3", "etcdctl")));
    command
        .args(["get", "key", "--debug", "--dial-timeout=60s", "--command-timeout=60s", "--endpoints", endpoint, "--cacert"])
        .arg(trusted);
    let mut child = command.env_clear().stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let log = BufReader::new(child.stderr.take().unwrap());
    let mut seen = Vec::new();
    let rejection = log.lines().map(Result::unwrap).inspect(|line| seen.push(line.clone())).find(|line| line.contains("x509: "));
    if rejection.is_some() {
        child.kill().unwrap();
    }
    let status = child.wait().unwrap();
    assert!(status.success() || rejection.is_some(), "etcdctl failed for another reason than a certificate: {seen:#?}");
    rejection.map_or(Ok(()), Err)
}

fn query(endpoint: &str, trusted: &Path) -> Result<(), String> {
    let message = unwrapped(&ticketcd(&["query", "search", "--endpoints", endpoint, "--cacert"]).arg(trusted).run().stderr);
    // Only a member that responded can tell.
    if message.contains("there is no shop") { Ok(()) } else { Err(message) }
}

#[tokio::test]
#[ignore = "extended"]
async fn both_programs_accept_and_reject_the_same_chains() {
    let server = Server::start(&[]).await;
    let all = [cases::TRUST, cases::PURPOSES, cases::ENCODINGS, cases::ALGORITHMS, cases::NAMES, cases::POLICIES];
    server.compare("localhost", &all.concat());
    let by_address: [Case; 2] =
        [(&["", ""], Expected::Accepted), (&["", "subjectAltName=DNS:127.0.0.1"], Expected::Rejected("not for 127.0.0.1"))];
    server.compare("127.0.0.1", &by_address);
}

#[tokio::test]
async fn both_programs_agree_on_every_kind_of_key_in_tls_1_2() {
    let server = Server::start(&["--tls-max-version=TLS1.2"]).await;
    let files = |server: &str, ca: &str| Files { server: fixture(server).join("server.pem"), trusted: fixture(ca).join("ca.pem") };
    for kind in ["p521", "p521-sha256", "p384-sha512", "p256-sha512", "ed25519", "rsa", "authority", "self", "version-1"] {
        assert_eq!(server.surprise("localhost", &files(kind, kind), Expected::Accepted), None, "{kind}");
    }
    let unknown = Expected::Rejected("was not issued by the CA in");
    assert_eq!(server.surprise("localhost", &files("rsa", "p521"), unknown), None);

    // Another CA with the same name.
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [own, other] = directories.each_ref().map(|directory| openssl::make(directory.path(), &["", ""]));
    assert_eq!(server.surprise("localhost", &Files { trusted: other.trusted, ..own }, unknown), None);
}

/// `openssl` does not write these.
#[tokio::test]
async fn both_programs_reject_a_bundle_with_a_malformed_certificate() {
    let server = Server::start(&[]).await;
    let self_signed = |params: CertificateParams| params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().to_vec();
    let ordinary = self_signed(CertificateParams::default());
    let mut twice = CertificateParams::default();
    twice.custom_extensions = vec![CustomExtension::from_oid_content(&[1, 2, 3], vec![5, 0]); 2];
    // The name becomes a PrintableString with an underscore.
    let mut misspelled = ordinary.clone();
    let name = misspelled.windows(5).position(|bytes| bytes == b"rcgen").unwrap();
    misspelled[name - 2] = 0x13;
    misspelled[name] = b'_';
    for (der, expected) in [
        (ordinary.clone(), Expected::Accepted),
        (self_signed(twice), Expected::Rejected("it has the extension 1.2.3 twice")),
        (misspelled, Expected::Rejected("ASN.1 string type")),
        ([ordinary, vec![0]].concat(), Expected::Rejected("it is not X.509 in DER")),
    ] {
        let files = Files { server: fixture("rsa/server.pem"), trusted: server.directory.path().join("bundle.pem") };
        let block = format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", BASE64_STANDARD.encode(der));
        fs::write(&files.trusted, fs::read_to_string(fixture("rsa/ca.pem")).unwrap() + &block).unwrap();
        assert_eq!(server.surprise("localhost", &files, expected), None);
    }
}

#[test]
fn a_private_key_without_its_public_key_is_read() {
    require(Prerequisite::Openssl);
    let directory = tempfile::tempdir().unwrap();
    for kind in ["p256-sha512", "p384-sha512", "p521"] {
        let certificate = fixture(kind).join("client.pem");
        fs::copy(&certificate, directory.path().join("whole")).unwrap();
        openssl(directory.path(), "ec -in whole -no_public -out sec1");
        openssl(directory.path(), "pkcs8 -topk8 -nocrypt -in sec1 -out pkcs8");
        for form in ["sec1", "pkcs8"] {
            let key = Some(directory.path().join(form));
            let security = Security { certificate: Some(certificate.clone()), key, skip_verification: true, ..Security::default() };
            assert_eq!(security.check(), Ok(()), "{kind} {form}");
        }
    }
}

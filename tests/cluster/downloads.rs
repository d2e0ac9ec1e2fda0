//! `ticketcd etcd install` in a company: from a mirror with the company's own CA, and through a proxy. Both run here.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use flate2::Compression;
use flate2::write::GzEncoder;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use sha2::{Digest, Sha256};
use ticketcd_client::etcd::ring_provider;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_util::task::AbortOnDropHandle;

use crate::support::{eventually, ticketcd};

/// A version that no other source is asked for.
const VERSION: &str = "3.3.99";
const PROGRAMS: [&str; 3] = ["etcd", "etcdutl", "etcdctl"];
/// A name that only the proxy knows.
const BEHIND_PROXY: &str = "mirror.invalid";
const CREDENTIALS: &str = "me:p@ss";

struct Company {
    directory: tempfile::TempDir,
    mirror: SocketAddr,
    proxy: SocketAddr,
    /// The first line of each request that the proxy got.
    proxied: Arc<Mutex<Vec<String>>>,
    _servers: [AbortOnDropHandle<()>; 2],
}

impl Company {
    async fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (ca, tls) = certificates();
        fs::create_dir(directory.path().join("cas")).unwrap();
        fs::write(directory.path().join("cas/company.pem"), ca).unwrap();
        let mirror_listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy_listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mirror = mirror_listener.local_addr().unwrap();
        let proxy = proxy_listener.local_addr().unwrap();
        let proxied = Arc::default();
        let servers =
            [tokio::spawn(serve_archive(mirror_listener, tls)), tokio::spawn(tunnel(proxy_listener, mirror, Arc::clone(&proxied)))];
        Self { directory, mirror, proxy, proxied, _servers: servers.map(AbortOnDropHandle::new) }
    }

    fn at(&self, path: &str) -> String {
        self.directory.path().join(path).display().to_string()
    }

    /// Installs from the mirror under this host name into an empty cache, with these variables only. Returns the binary or the error.
    async fn install(&self, host: &str, variables: &[(&str, &str)]) -> Result<PathBuf, String> {
        let cache = tempfile::tempdir_in(self.directory.path()).unwrap().keep();
        let output = ticketcd(&["etcd", "install", VERSION])
            .env_clear()
            .envs(variables)
            .env("TICKETCD_CACHE", cache)
            .env("TICKETCD_ETCD_BASE_URL", format!("https://{host}:{}", self.mirror.port()))
            .env("COLUMNS", "1000")
            .run_async()
            .await;
        match output.code {
            Some(0) => Ok(output.stdout.trim().into()),
            Some(6) => Err(output.stderr),
            _ => panic!("{output}"),
        }
    }

    fn take_proxied(&self) -> Vec<String> {
        std::mem::take(&mut self.proxied.lock().unwrap())
    }
}

/// A CA as PEM, and a server whose certificate it has signed.
fn certificates() -> (String, TlsAcceptor) {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.distinguished_name.push(rcgen::DnType::CommonName, "company");
    let ca = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new(["127.0.0.1", BEHIND_PROXY].map(String::from)).unwrap().signed_by(&key, &ca).unwrap();
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let builder = ServerConfig::builder_with_provider(Arc::new(ring_provider())).with_safe_default_protocol_versions().unwrap();
    let config = builder.with_no_client_auth().with_single_cert(vec![certificate.der().clone()], key).unwrap();
    (ca.pem(), Arc::new(config).into())
}

/// An archive with the layout of etcd's, whose programs are scripts that report a version.
fn archive() -> Vec<u8> {
    let script = format!("#!/bin/sh\necho etcd Version: {VERSION}\necho Git SHA: abc\necho Go Version: go1.26\n");
    let mut tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    for name in PROGRAMS.into_iter().chain(["README.md"]) {
        let mut header = tar::Header::new_gnu();
        header.set_size(script.len() as u64);
        tar.append_data(&mut header, format!("etcd-v{VERSION}/{name}"), script.as_bytes()).unwrap();
    }
    tar.into_inner().unwrap().finish().unwrap()
}

fn checksums(archive: &[u8]) -> String {
    let hash: String = Sha256::digest(archive).iter().map(|byte| format!("{byte:02x}")).collect();
    ["amd64", "arm64"].map(|architecture| format!("{hash}  etcd-v{VERSION}-linux-{architecture}.tar.gz\n")).concat()
}

async fn serve_archive(listener: TcpListener, tls: TlsAcceptor) {
    let archive = archive();
    let checksums = checksums(&archive);
    while let Ok((stream, _)) = listener.accept().await {
        let Ok(mut stream) = tls.accept(stream).await else { continue };
        let body = if read_head(&mut stream).await.contains("/SHA256SUMS ") { checksums.as_bytes() } else { &archive };
        let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", body.len());
        stream.write_all(&[head.as_bytes(), body].concat()).await.unwrap();
        let _ = stream.shutdown().await;
    }
}

/// A proxy that demands a password, and connects everybody to the mirror.
async fn tunnel(listener: TcpListener, mirror: SocketAddr, proxied: Arc<Mutex<Vec<String>>>) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let head = read_head(&mut stream).await;
        proxied.lock().unwrap().extend(head.lines().next().map(str::to_owned));
        if !head.contains(&BASE64_STANDARD.encode(CREDENTIALS)) {
            stream.write_all(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n").await.unwrap();
            continue;
        }
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
        tokio::spawn(async move { copy_bidirectional(&mut stream, &mut TcpStream::connect(mirror).await?).await });
    }
}

async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n")
        && let Ok(byte) = stream.read_u8().await
    {
        head.push(byte.into());
    }
    head
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_is_trusted_when_this_machine_trusts_its_ca() {
    let company = Company::start().await;
    for (variable, path) in [("SSL_CERT_FILE", "cas/company.pem"), ("SSL_CERT_DIR", "cas")] {
        let etcd = company.install("127.0.0.1", &[(variable, &company.at(path))]).await.unwrap();
        assert!(PROGRAMS.iter().all(|name| std::process::Command::new(etcd.with_file_name(name)).output().is_ok()));
        assert!(!etcd.with_file_name("README.md").exists());
    }
    let untrusted = company.install("127.0.0.1", &[]).await.unwrap_err();
    assert!(
        untrusted.contains("not signed by a CA that this machine trusts: set SSL_CERT_FILE to the CA's certificate file"),
        "{untrusted}"
    );
    let mistyped = company.install("127.0.0.1", &[("SSL_CERT_FILE", &company.at("mistyped.pem"))]).await.unwrap_err();
    assert!(mistyped.contains("mistyped.pem"), "{mistyped}");
}

#[tokio::test]
async fn a_download_survives_a_busy_server_a_refused_connection_and_a_cut() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let cache = tempfile::tempdir().unwrap();
    let log = tempfile::NamedTempFile::new().unwrap();
    let install = ticketcd(&["etcd", "install", VERSION]).env_clear().env("TICKETCD_CACHE", cache.path());
    let install =
        install.env("TICKETCD_ETCD_BASE_URL", format!("http://{address}")).stdout(Stdio::piped()).stderr(log.reopen().unwrap()).spawn();
    let mirror = async {
        let archive = archive();
        let answer = async |mut stream: TcpStream, status: u16, body: &[u8], sent: usize| {
            read_head(&mut stream).await;
            let head = format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", body.len());
            stream.write_all(&[head.as_bytes(), &body[..sent]].concat()).await.unwrap();
        };
        answer(listener.accept().await.unwrap().0, 503, b"", 0).await;
        let (stream, sums) = (listener.accept().await.unwrap().0, checksums(&archive));
        drop(listener);
        answer(stream, 200, sums.as_bytes(), sums.len()).await;
        eventually("a connection is refused", async || fs::read_to_string(log.path()).unwrap().contains("refused")).await;
        let listener = TcpListener::bind(address).await.unwrap();
        for sent in [archive.len() / 2, archive.len()] {
            answer(listener.accept().await.unwrap().0, 200, &archive, sent).await;
        }
    };
    let served = tokio::time::timeout(Duration::from_secs(60), mirror).await;
    assert!(served.is_ok(), "{}", fs::read_to_string(log.path()).unwrap());
    let output = install.finish();
    output.expect_code(0);
    assert!(std::process::Command::new(output.stdout.trim()).status().unwrap().success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_download_goes_through_the_proxy_unless_its_host_is_exempt() {
    let company = Company::start().await;
    let ca = company.at("cas/company.pem");
    let ca = ("SSL_CERT_FILE", ca.as_str());
    let proxy = format!("http://me:p%40ss@{}", company.proxy);
    let socks = format!("socks5://{}", company.proxy);
    for variable in ["HTTPS_PROXY", "https_proxy"] {
        company.install(BEHIND_PROXY, &[ca, (variable, &proxy), ("ALL_PROXY", &socks)]).await.unwrap();
        let connect = format!("CONNECT {BEHIND_PROXY}:{} HTTP/1.1", company.mirror.port());
        assert_eq!(company.take_proxied(), [connect.as_str(); 2]);
    }
    company.install("127.0.0.1", &[ca, ("HTTPS_PROXY", &proxy), ("NO_PROXY", "example.org, 127.0.0.0/8")]).await.unwrap();
    company.install("127.0.0.1", &[ca, ("HTTP_PROXY", &proxy)]).await.unwrap();
    assert_eq!(company.take_proxied(), [""; 0]);

    let wrong = format!("http://me:secret@{}", company.proxy);
    let refused = company.install(BEHIND_PROXY, &[ca, ("HTTPS_PROXY", &wrong)]).await.unwrap_err();
    assert!(refused.contains(&format!("through the proxy {} failed", company.proxy)) && refused.contains("407"), "{refused}");
    assert!(!refused.contains("secret"), "{refused}");
}

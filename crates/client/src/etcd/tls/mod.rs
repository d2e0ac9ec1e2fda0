//! TLS as `etcdctl` does it: the same certificates are accepted, in the same files.
//!
//! For a cluster that runs with `--auto-tls`, the certificate to trust is `DATA_DIR/fixtures/client/cert.pem`.

mod algorithms;
mod certificate;
mod chain;
mod fault;
mod names;
mod policies;
mod verifier;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use parking_lot::Mutex;
use ticketcd_history::bounded;
use ticketcd_history::io_reason;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::ResolvesClientCert;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::{ClientConfig, SignatureScheme};

pub use self::algorithms::ring_provider;
use self::certificate::Certificate;
use self::chain::Trusted;
pub use self::fault::CertificateFault;
use self::verifier::Verifier;
use super::endpoint::{Endpoint, Security};

/// The protocol of gRPC.
const HTTP_2: &[u8] = b"h2";

/// Settings that are kept for the next connection: those of each member of a cluster, and more.
const KEPT_MAX: usize = 32;

/// A certificate or key cannot be used: which file, why, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialError {
    #[error("cannot read {path}: {reason}")]
    Unreadable { path: PathBuf, reason: String },
    #[error("{path} contains no certificate in PEM form (-----BEGIN CERTIFICATE-----){}", der_hint(*is_binary, "x509"))]
    NoCertificate { path: PathBuf, is_binary: bool },
    #[error("{path} contains no private key in PEM form (-----BEGIN PRIVATE KEY-----){}", der_hint(*is_binary, "pkey"))]
    NoKey { path: PathBuf, is_binary: bool },
    #[error("certificate {number} in {path} {fault}; remove or reissue it")]
    MalformedAuthority { path: PathBuf, number: usize, fault: CertificateFault },
    #[error("a client certificate needs its key: pass --key, too")]
    CertificateWithoutKey,
    #[error("a key needs its client certificate: pass --cert, too")]
    KeyWithoutCertificate,
    #[error("the key in {0} is encrypted: decrypt it with `openssl pkey -in {0} -out KEY`")]
    EncryptedKey(PathBuf),
    #[error("the key in {0} has an unsupported type: use RSA with at least 2048 bits, ECDSA (P-256, P-384, P-521) or Ed25519")]
    UnsupportedKey(PathBuf),
    #[error("the key in {key} does not belong to the certificate in {certificate}")]
    OtherKey { key: PathBuf, certificate: PathBuf },
}

fn der_hint(is_binary: bool, command: &str) -> String {
    if is_binary { format!("; if it is DER, convert it with `openssl {command} -inform der`") } else { String::new() }
}

impl CertificateFault {
    /// Verifies a server's certificate and the others that it sent, as a handshake does. `now` is in seconds since 1970.
    ///
    /// # Errors
    /// When no valid chain leads to one of the `trusted` certificates, or the certificate is not for `name`.
    pub fn check_chain(
        trusted: Vec<CertificateDer<'static>>,
        server: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: u64,
    ) -> Result<(), Self> {
        Trusted::new(trusted).verify(server, sent, name, now)
    }
}

impl Security {
    /// Whether its files can be used, if there are any.
    pub fn check(&self) -> Result<(), CredentialError> {
        if self.uses_tls() { Tls::read(self).map(drop) } else { Ok(()) }
    }
}

/// TLS with one set of files, for one server: whether that asks for a certificate says nothing about others.
pub(super) struct Tls {
    /// For the connections of gRPC. Sharing it lets later connections resume the session of earlier ones.
    pub(super) grpc: TlsConnector,
    /// For the pages that a member serves.
    pub(super) pages: TlsConnector,
    identity: Arc<ClientIdentity>,
}

impl Tls {
    /// The settings for a server with these files, as they are now: certificates are replaced while programs run.
    pub(super) fn load(security: &Security, server: &Endpoint) -> Result<Arc<Self>, CredentialError> {
        type Kept = ((Endpoint, bool, Files), Arc<Tls>);
        static KEPT: Mutex<Vec<Kept>> = Mutex::new(Vec::new());
        let key = (server.clone(), security.skip_verification, files(security));
        if let Some((_, tls)) = KEPT.lock().iter().find(|(known, _)| *known == key) {
            return Ok(Arc::clone(tls));
        }
        let tls = Arc::new(Self::read(security)?);
        let mut kept = KEPT.lock();
        if kept.len() == KEPT_MAX {
            kept.remove(0);
        }
        kept.push((key, Arc::clone(&tls)));
        Ok(tls)
    }

    fn read(security: &Security) -> Result<Self, CredentialError> {
        let identity = Arc::new(ClientIdentity { key: identity(security)?, is_requested: AtomicBool::new(false) });
        let trusted = match (security.skip_verification, &security.ca_certificate) {
            (true, _) => Vec::new(),
            (false, Some(path)) => authorities(path)?,
            // A machine without any is reported by the handshake: nobody is trusted.
            (false, None) => rustls_native_certs::load_native_certs().certs,
        };
        let verifier = Arc::new(Verifier::new(trusted, security.skip_verification));
        let config = ClientConfig::builder_with_provider(Arc::new(algorithms::provider())).with_safe_default_protocol_versions();
        // The provider has algorithms for both versions.
        let config = config.expect("TLS 1.2 and 1.3 are supported").dangerous().with_custom_certificate_verifier(verifier);
        let pages = config.with_client_cert_resolver(Arc::clone(&identity) as Arc<dyn ResolvesClientCert>);
        let mut grpc = pages.clone();
        grpc.alpn_protocols = vec![HTTP_2.to_vec()];
        Ok(Self { grpc: Arc::new(grpc).into(), pages: Arc::new(pages).into(), identity })
    }

    /// Whether the server has ever asked for a client certificate.
    pub(super) fn is_certificate_requested(&self) -> bool {
        self.identity.is_requested.load(Ordering::Relaxed)
    }

    /// Whether there is a client certificate.
    pub(super) fn has_certificate(&self) -> bool {
        self.identity.key.is_some()
    }
}

/// The files, and when each was written.
type Files = [Option<(PathBuf, Option<SystemTime>)>; 3];

fn files(security: &Security) -> Files {
    [&security.ca_certificate, &security.certificate, &security.key].map(|path| {
        let path = path.as_ref()?;
        Some((path.clone(), fs::metadata(path).and_then(|file| file.modified()).ok()))
    })
}

/// Presents the client's certificate, if there is one, whatever issuers the server names.
#[derive(Debug)]
struct ClientIdentity {
    key: Option<Arc<CertifiedKey>>,
    is_requested: AtomicBool,
}

impl ResolvesClientCert for ClientIdentity {
    fn resolve(&self, _issuers: &[&[u8]], _schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.is_requested.store(true, Ordering::Relaxed);
        self.key.clone()
    }

    fn has_certs(&self) -> bool {
        self.key.is_some()
    }
}

fn identity(security: &Security) -> Result<Option<Arc<CertifiedKey>>, CredentialError> {
    let (certificate, key) = match (&security.certificate, &security.key) {
        (Some(certificate), Some(key)) => (certificate, key),
        (None, None) => return Ok(None),
        (Some(_), None) => return Err(CredentialError::CertificateWithoutKey),
        (None, Some(_)) => return Err(CredentialError::KeyWithoutCertificate),
    };
    let chain = certificates(certificate)?;
    let loaded = algorithms::signing_key(&private_key(key)?).ok_or_else(|| CredentialError::UnsupportedKey(key.clone()))?;
    let own = chain.first().and_then(|der| Certificate::parse(der).ok());
    if loaded.public_key().zip(own).is_some_and(|(public_key, own)| own.key() != &*public_key) {
        return Err(CredentialError::OtherKey { key: key.clone(), certificate: certificate.clone() });
    }
    Ok(Some(Arc::new(CertifiedKey::new(chain, loaded))))
}

/// A system's whole bundle of authorities has less than a tenth of this.
const FILE_BYTES_MAX: u64 = 16 << 20;

fn read(path: &Path) -> Result<Vec<u8>, CredentialError> {
    bounded::read(path, FILE_BYTES_MAX).map_err(|error| CredentialError::Unreadable { path: path.to_owned(), reason: io_reason(&error) })
}

/// Every certificate of a file, whatever else is in it.
fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, CredentialError> {
    let text = read(path)?;
    let certificates: Vec<_> = CertificateDer::pem_slice_iter(&text).filter_map(Result::ok).collect();
    if certificates.is_empty() {
        return Err(CredentialError::NoCertificate { path: path.to_owned(), is_binary: str::from_utf8(&text).is_err() });
    }
    Ok(certificates)
}

/// The certificates of `--cacert`. As for `etcdctl`, none of them may be malformed.
fn authorities(path: &Path) -> Result<Vec<CertificateDer<'static>>, CredentialError> {
    let certificates = certificates(path)?;
    for (number, der) in (1..).zip(&certificates) {
        Certificate::parse(der).map_err(|fault| CredentialError::MalformedAuthority { path: path.to_owned(), number, fault })?;
    }
    Ok(certificates)
}

/// The first key of a file, whatever else is in it.
fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, CredentialError> {
    let text = read(path)?;
    PrivateKeyDer::from_pem_slice(&text).map_err(|_| {
        if String::from_utf8_lossy(&text).contains("ENCRYPTED") {
            // etcd's own client does not ask for a password either.
            return CredentialError::EncryptedKey(path.to_owned());
        }
        CredentialError::NoKey { path: path.to_owned(), is_binary: str::from_utf8(&text).is_err() }
    })
}

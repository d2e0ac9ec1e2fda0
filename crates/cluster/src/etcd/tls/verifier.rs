//! Whether a server's certificate is trusted: as Go decides it, and therefore `etcdctl`.
//!
//! `webpki` refuses some certificates that Go accepts, and that people use with etcd: one that is a CA itself (what `openssl req -x509`
//! makes), one that is trusted by itself and not by its issuer, and one for any purpose. For these the issuers are followed here.

use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::algorithms::ALGORITHMS;
use super::certificate::Certificate;

/// The longest chain of issuers that is followed.
const ISSUERS_MAX: u8 = 5;

/// Trusts some certificates, and what they issued.
#[derive(Debug)]
pub(super) struct Verifier {
    /// Whether every certificate is accepted, for `--insecure-skip-tls-verify`. The owner of a key is not verified then, so that its
    /// signature proves nothing.
    trusts_all: bool,
    trusted: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
}

impl Verifier {
    pub(super) fn new(trusted: Vec<CertificateDer<'static>>, trusts_all: bool) -> Self {
        let mut roots = RootCertStore::empty();
        // Among the many of a machine there may be some that nothing reads.
        roots.add_parsable_certificates(trusted.iter().cloned());
        Self { trusts_all, trusted, roots }
    }

    /// What `webpki` decides.
    fn check_chain(&self, issued: &CertificateDer<'_>, sent: &[CertificateDer<'_>], now: UnixTime) -> Result<(), Error> {
        verify_server_cert_signed_by_trust_anchor(&ParsedCertificate::try_from(issued)?, &self.roots, sent, now, ALGORITHMS.all)
    }

    fn check_trust(&self, server: &CertificateDer<'_>, sent: &[CertificateDer<'_>], now: UnixTime) -> Result<(), Error> {
        let Err(error) = self.check_chain(server, sent, now) else { return Ok(()) };
        // `webpki` looks at the dates before anything else.
        if is_about_dates(&error) || !Certificate::read(server).is_some_and(|certificate| certificate.may_serve()) {
            return Err(error);
        }
        use CertificateError::{InvalidPurpose, InvalidPurposeContext, Other};
        let is_stricter = matches!(error, Error::InvalidCertificate(Other(_) | InvalidPurpose | InvalidPurposeContext { .. }));
        let is_trusted = self.trusted.contains(server) || is_stricter && self.has_trusted_issuer(server, sent, now, ISSUERS_MAX);
        if is_trusted { Ok(()) } else { Err(error) }
    }

    /// Whether a trusted certificate issued this one, directly or by those that the server sent.
    fn has_trusted_issuer(&self, issued: &CertificateDer<'_>, sent: &[CertificateDer<'_>], now: UnixTime, issuers_max: u8) -> bool {
        let Some(certificate) = Certificate::read(issued) else { return false };
        let is_issuer = |issuer: &&CertificateDer<'_>| {
            Certificate::read(issuer).is_some_and(|issuer| issuer.may_issue() && certificate.is_signed_by(&issuer, ALGORITHMS.all))
        };
        let is_current = |issuer: &&CertificateDer<'_>| !self.check_chain(issuer, sent, now).is_err_and(|error| is_about_dates(&error));
        let mut sent_issuers = sent.iter().filter(is_issuer).filter(is_current);
        self.trusted.iter().any(|issuer| is_issuer(&issuer))
            || issuers_max > 0 && sent_issuers.any(|issuer| self.has_trusted_issuer(issuer, sent, now, issuers_max - 1))
    }
}

fn is_about_dates(error: &Error) -> bool {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    matches!(error, Error::InvalidCertificate(Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. }))
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !self.trusts_all {
            let parsed = ParsedCertificate::try_from(server)?;
            self.check_trust(server, sent, now)?;
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.trusts_all {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls12_signature(message, certificate, signed, &ALGORITHMS)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.trusts_all {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls13_signature(message, certificate, signed, &ALGORITHMS)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}

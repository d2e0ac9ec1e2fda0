//! The search for a chain from a server's certificate to a trusted one, by the rules of Go (`crypto/x509/verify.go`).
//!
//! No library has these rules. Each of the following disagrees with `etcdctl` on more than 20 of the chains in
//! `tests/cluster/certificate_chains/cases.rs`, in both directions:
//!
//! - `webpki` rejects certificates that people use with etcd, such as a server's that is marked as a CA. Of a trusted certificate it reads
//!   only the name, the key and the name constraints, so an expired CA passes.
//! - OpenSSL and AWS-LC reject a certificate for any purpose, and the directory name constraints that Go ignores, and they accept
//!   malformed certificates that Go rejects. The `openssl` crate would also add a prerequisite to the build: OpenSSL's headers, Perl for
//!   the vendored copy, or libclang for AWS-LC.
//!
//! `synta-x509-verification` has neither policies nor URI constraints, and `pkix-path` lacks P-521, which `--auto-tls` uses.

use std::collections::HashMap;

use itertools::Itertools as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};

use super::certificate::{Certificate, extension};
use super::fault::CertificateFault;
use super::policies;

/// Issuers that are tried for one server, as in Go: certificates that issued each other form very many chains.
const CANDIDATES_MAX: usize = 100;

const UNKNOWN_ISSUER: CertificateFault = CertificateFault::UnknownIssuer { ca: None };

/// The trusted certificates by their subjects.
#[derive(Debug)]
pub(super) struct Trusted(HashMap<Vec<u8>, Vec<CertificateDer<'static>>>);

impl Trusted {
    pub(super) fn new(certificates: Vec<CertificateDer<'static>>) -> Self {
        // Among the many of a machine there may be malformed ones.
        let with_subject = |der: CertificateDer<'static>| Some((Certificate::parse(&der).ok()?.subject().to_vec(), der));
        Self(certificates.into_iter().filter_map(with_subject).into_group_map())
    }

    fn named(&self, subject: &[u8]) -> impl Iterator<Item = Certificate<'_>> + use<'_> {
        self.0.get(subject).into_iter().flatten().filter_map(|der| Certificate::parse(der).ok())
    }

    /// Verifies a server's certificate with the others that it sent. `now` is in seconds since 1970.
    pub(super) fn verify(
        &self,
        server: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: u64,
    ) -> Result<(), CertificateFault> {
        let server = Certificate::parse(server)?;
        let parse_sent = |der| Certificate::parse(der).map_err(|fault| CertificateFault::OfCompanion(fault.into()));
        let sent: Vec<_> = sent.iter().map(|der| parse_sent(der)).try_collect()?;
        server.check(now)?;
        server.check_key()?;
        if !self.named(server.subject()).any(|trusted| trusted.der() == server.der()) {
            Search { trusted: self, sent: &sent, now, chain: vec![server.clone()], candidates: 0 }.complete()?;
        }
        if server.names().include(name) {
            return Ok(());
        }
        Err(CertificateFault::OtherName { wanted: name.to_str().into_owned(), presented: server.names().hosts() })
    }
}

/// A depth-first search. One valid chain is enough: a bundle may hold a CA and its expired predecessor.
struct Search<'a> {
    trusted: &'a Trusted,
    sent: &'a [Certificate<'a>],
    now: u64,
    /// Begins with the server's certificate.
    chain: Vec<Certificate<'a>>,
    candidates: usize,
}

impl<'a> Search<'a> {
    /// Completes the chain. The error is the first that says more than that an issuer is unknown.
    fn complete(&mut self) -> Result<(), CertificateFault> {
        let issued = self.chain.last().ok_or(UNKNOWN_ISSUER)?.clone();
        let trusted = self.trusted.named(issued.issuer()).map(|issuer| (issuer, true));
        let sent = self.sent.iter().filter(|issuer| issuer.subject() == issued.issuer()).map(|issuer| (issuer.clone(), false));
        let mut first_fault = UNKNOWN_ISSUER;
        for (issuer, is_trusted) in trusted.chain(sent) {
            self.candidates += 1;
            if self.candidates > CANDIDATES_MAX {
                break;
            }
            if self.chain.iter().any(|link| link.is_same_entity(&issuer)) {
                continue;
            }
            match self.complete_with(&issued, issuer, is_trusted) {
                Ok(()) => return Ok(()),
                Err(fault) if first_fault == UNKNOWN_ISSUER => first_fault = fault,
                Err(_) => {}
            }
        }
        Err(first_fault)
    }

    fn complete_with(&mut self, issued: &Certificate<'_>, issuer: Certificate<'a>, is_trusted: bool) -> Result<(), CertificateFault> {
        let is_server = self.chain.len() == 1;
        let algorithms = issued.signature_algorithms().map_err(|fault| if is_server { fault } else { of_issuer(issued, fault) })?;
        issuer.check_key().map_err(|fault| of_issuer(&issuer, fault))?;
        if !issuer.has_issued(issued, &algorithms) {
            return Err(UNKNOWN_ISSUER);
        }
        self.check_issuer(&issuer, is_trusted).map_err(|fault| of_issuer(&issuer, fault))?;
        self.chain.push(issuer);
        let completed = match is_trusted {
            true if policies::are_met(&self.chain) => Ok(()),
            true => Err(CertificateFault::Policy),
            false => self.complete(),
        };
        self.chain.pop();
        completed
    }

    /// Whether it may stand above the chain.
    fn check_issuer(&self, issuer: &Certificate<'_>, is_trusted: bool) -> Result<(), CertificateFault> {
        issuer.check_authority(is_trusted, self.chain.len() - 1)?;
        issuer.check(self.now)?;
        let Some(constraints) = extension!(issuer, NameConstraints) else { return Ok(()) };
        let forbidden = self.chain.iter().find_map(|link| link.names().forbidden_by(constraints));
        forbidden.map_or(Ok(()), |name| Err(CertificateFault::ForbiddenName(name)))
    }
}

fn of_issuer(issuer: &Certificate<'_>, fault: CertificateFault) -> CertificateFault {
    CertificateFault::OfIssuer { subject: issuer.title(), fault: fault.into() }
}

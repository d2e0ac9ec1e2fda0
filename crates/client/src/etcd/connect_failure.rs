//! Why there is no connection to an endpoint: which side refused what, and what to do about it.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use tokio_rustls::rustls::{AlertDescription, CertificateError, Error};

use super::endpoint::Security;
use super::tls::{CertificateFault, Tls};

/// There is no connection to an endpoint, or none that is of use.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConnectFailure {
    #[error("tcp connect error: {0}")]
    Tcp(String),
    /// Nothing accepts connections at a Unix socket; its path identifies the member.
    #[error("unix connect error: {}: {reason}", path.display())]
    Unix { path: PathBuf, reason: String },
    #[error("tcp connect error: no response within {} s", .0.as_secs())]
    Silent(Duration),
    #[error("the host name cannot be resolved: {0}")]
    Host(String),
    /// A file that TLS needs cannot be used.
    #[error("{0}")]
    Credentials(String),
    #[error("its certificate {0}")]
    ServerCertificate(CertificateFault),
    #[error("it requires a client certificate")]
    ClientCertificateMissing,
    #[error("it rejected the client certificate{0}")]
    ClientCertificateRefused(&'static str),
    #[error("it uses TLS, but the endpoint begins with http://")]
    ServesWithTls,
    #[error("it does not use TLS, but the endpoint begins with https://")]
    ServesWithoutTls,
    #[error("the server does not speak gRPC")]
    OtherProtocol,
    /// The two sides found nothing in common, or one of them gave up.
    #[error("the TLS handshake failed: {0}")]
    Handshake(String),
    #[error("it closed the connection without a response")]
    Closed,
}

impl ConnectFailure {
    /// What to do about it.
    pub fn next_step(&self) -> &'static str {
        match self {
            Self::Tcp(_) | Self::Unix { .. } => "Is etcd running there? Pass the client URLs of its members with --endpoints",
            Self::Silent(_) => "Is etcd running there, and does a firewall let this machine through?",
            Self::Host(_) => "Check the name in --endpoints",
            Self::Credentials(_) => "Check --cacert, --cert and --key",
            Self::ServerCertificate(fault) => fault.next_step(),
            Self::ClientCertificateMissing => "Pass one with --cert and --key",
            Self::ClientCertificateRefused(_) => {
                "Pass one with --cert and --key that was issued for clients, by the CA that the members trust (their --trusted-ca-file)"
            }
            Self::ServesWithTls => "Use https://, and pass the cluster's CA certificate with --cacert",
            Self::ServesWithoutTls => "Use http://",
            Self::OtherProtocol => "Is it the client URL of an etcd member? Pass these with --endpoints",
            Self::Handshake(_) => "Compare with `etcdctl endpoint health` and the log of the member",
            Self::Closed => "Is it the client URL of an etcd member? Its log says why it closes connections",
        }
    }

    /// Whether the server may expect the other one of TLS and plain text.
    pub(super) fn may_be_other_scheme(&self) -> bool {
        matches!(self, Self::Handshake(_) | Self::Closed | Self::OtherProtocol)
    }
}

/// What an error on a connection with TLS means, before the server has sent anything.
pub(super) fn of_tls(error: &io::Error, tls: &Tls, security: &Security) -> ConnectFailure {
    let is_refused = tls.is_certificate_requested();
    match library_error(error) {
        Some(Error::InvalidCertificate(error)) => ConnectFailure::ServerCertificate(fault(error, security)),
        Some(Error::AlertReceived(alert)) => refusal(*alert, tls),
        Some(Error::PeerIncompatible(reason)) => ConnectFailure::Handshake(format!("the server is too old or too restricted ({reason:?})")),
        Some(Error::InvalidMessage(_)) => ConnectFailure::Handshake("the response is not TLS".to_owned()),
        Some(error) => ConnectFailure::Handshake(error.to_string()),
        // In TLS 1.3 a server looks at the client's certificate after the handshake, and its reason may be lost with the connection.
        None if is_refused && !tls.has_certificate() => ConnectFailure::ClientCertificateMissing,
        None if is_refused => ConnectFailure::ClientCertificateRefused(""),
        None => ConnectFailure::Closed,
    }
}

/// Whether the server ended the handshake by the rules of TLS.
pub(super) fn is_alert(error: &io::Error) -> bool {
    matches!(library_error(error), Some(Error::AlertReceived(_)))
}

fn library_error(error: &io::Error) -> Option<&Error> {
    error.get_ref().and_then(|source| source.downcast_ref())
}

/// What the server complains about.
fn refusal(alert: AlertDescription, tls: &Tls) -> ConnectFailure {
    use AlertDescription as Alert;
    let is_missing = tls.is_certificate_requested() && !tls.has_certificate();
    match alert {
        Alert::CertificateRequired => ConnectFailure::ClientCertificateMissing,
        Alert::BadCertificate | Alert::NoCertificate | Alert::HandshakeFailure if is_missing => ConnectFailure::ClientCertificateMissing,
        Alert::BadCertificate | Alert::CertificateUnknown | Alert::AccessDenied => ConnectFailure::ClientCertificateRefused(""),
        Alert::UnknownCA => ConnectFailure::ClientCertificateRefused(": it does not trust the CA that issued it"),
        Alert::CertificateExpired => ConnectFailure::ClientCertificateRefused(": it has expired"),
        Alert::CertificateRevoked => ConnectFailure::ClientCertificateRefused(": it was revoked"),
        Alert::UnsupportedCertificate => ConnectFailure::ClientCertificateRefused(": it is not for clients, or of an unsupported kind"),
        Alert::NoApplicationProtocol => ConnectFailure::OtherProtocol,
        Alert::UnrecognisedName => ConnectFailure::Handshake("the server does not recognise this host name".to_owned()),
        Alert::ProtocolVersion => ConnectFailure::Handshake("the server offers neither TLS 1.2 nor TLS 1.3".to_owned()),
        Alert::HandshakeFailure | Alert::InsufficientSecurity => {
            ConnectFailure::Handshake("the server accepts none of the algorithms that this client offers".to_owned())
        }
        alert => ConnectFailure::Handshake(format!("the server ended it ({alert:?})")),
    }
}

fn fault(error: &CertificateError, security: &Security) -> CertificateFault {
    let of_verifier = match error {
        CertificateError::Other(other) => other.0.downcast_ref(),
        _ => None,
    };
    match of_verifier {
        Some(CertificateFault::UnknownIssuer { .. }) => CertificateFault::UnknownIssuer { ca: security.ca_certificate.clone() },
        Some(fault) => fault.clone(),
        None => CertificateFault::Other(error.to_string()),
    }
}

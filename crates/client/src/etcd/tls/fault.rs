//! Why a server's certificate is not accepted, and what to do about it.

use std::path::PathBuf;

use chrono::DateTime;
use ticketcd_base::printable;

/// Each text continues "its certificate".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateFault {
    #[error("expired on {}", date(*.0))]
    Expired(u64),
    #[error("is not valid before {}", date(*.0))]
    NotYetValid(u64),
    #[error("is for {}, not for {wanted}", names(presented))]
    OtherName { wanted: String, presented: Vec<String> },
    /// `ca` is the file with the trusted issuers; without one they are those of this machine.
    #[error("was not issued by {}", issuer(ca.as_ref()))]
    UnknownIssuer { ca: Option<PathBuf> },
    #[error("is not for servers: its extended key usage lacks serverAuth")]
    NotForServers,
    #[error("is not a CA: it lacks the basic constraint CA:TRUE")]
    NoAuthority,
    #[error("may not sign certificates: its key usage lacks keyCertSign")]
    NotForSigning,
    #[error("has more intermediate CAs below it than its path length of {0} allows")]
    PathLength(u32),
    #[error("has name constraints that forbid {}", printable::cell(.0))]
    ForbiddenName(String),
    #[error("does not meet the policy constraints of its chain")]
    Policy,
    #[error("has the critical extension {}, which is not supported", printable::cell(.0))]
    CriticalExtension(String),
    #[error("has an RSA key of {0} bits")]
    RsaKeySize(usize),
    #[error("has a key of an unsupported kind")]
    UnsupportedKey,
    #[error("is signed with an insecure or unsupported algorithm, such as SHA-1")]
    UnsupportedSignature,
    #[error("is malformed: {}", printable::cell(.0))]
    Malformed(String),
    /// The fault of a CA in its chain, which may be the trusted one.
    #[error("depends on the issuer \"{}\", which {fault}", printable::cell(subject))]
    OfIssuer { subject: String, fault: Box<Self> },
    /// The fault of another certificate that the server sent.
    #[error("was sent with another certificate that {0}")]
    OfCompanion(Box<Self>),
    #[error("cannot be accepted: {0}")]
    Other(String),
}

impl CertificateFault {
    pub(crate) fn next_step(&self) -> &'static str {
        match self {
            Self::Expired(_) => "Renew the member's certificate, or check this machine's clock",
            Self::NotYetValid(_) => "Check the clocks of this machine and of the one that issued it",
            Self::OtherName { .. } => "Use one of the certificate's names in --endpoints, or pass that name with --server-name",
            Self::UnknownIssuer { .. } => "Pass the certificate of the CA that issued it with --cacert",
            Self::RsaKeySize(_) | Self::UnsupportedKey => "Use RSA with 2048 to 8192 bits, ECDSA (P-256, P-384, P-521) or Ed25519",
            Self::OfIssuer { fault, .. } if matches!(**fault, Self::Expired(_)) => {
                "Renew the CA's certificate, or check this machine's clock"
            }
            Self::OfIssuer { fault, .. } => fault.next_step(),
            Self::Other(_) => "Compare with `openssl s_client -connect HOST:PORT`",
            _ => "Reissue that certificate; `openssl s_client -showcerts -connect HOST:PORT` prints the member's chain",
        }
    }
}

fn date(seconds: u64) -> String {
    let time = i64::try_from(seconds).ok().and_then(DateTime::from_timestamp_secs);
    time.map_or_else(|| "an unknown date".to_owned(), |time| time.format("%Y-%m-%d %H:%M UTC").to_string())
}

fn names(names: &[String]) -> String {
    match names {
        [] => "no host name or address".to_owned(),
        names => printable::cell(&names.join(", ")).to_string(),
    }
}

fn issuer(ca: Option<&PathBuf>) -> String {
    ca.map_or_else(|| "a CA that this machine trusts".to_owned(), |path| format!("the CA in {}", path.display()))
}

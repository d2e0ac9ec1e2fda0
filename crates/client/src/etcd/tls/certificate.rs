//! One certificate: whether Go would parse it (`crypto/x509/parser.go`), and what it says.

use itertools::Itertools as _;
use tokio_rustls::rustls::pki_types::SignatureVerificationAlgorithm;
use x509_parser::asn1_rs::{Any, FromDer, Tag, ToDer};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{ParsedExtension, X509Extension};
use x509_parser::oid_registry::{self as oid, Oid};
use x509_parser::public_key::PublicKey;
use x509_parser::x509::{AlgorithmIdentifier, X509Version};

use super::algorithms::{ALGORITHMS, RSA_BITS};
use super::fault::CertificateFault;
use super::names::{self, Names};

/// Extensions that Go enforces or knows to be harmless. No other may be critical.
const UNDERSTOOD: [Oid<'static>; 10] = [
    oid::OID_X509_EXT_BASIC_CONSTRAINTS,
    oid::OID_X509_EXT_CERTIFICATE_POLICIES,
    oid::OID_X509_EXT_CRL_DISTRIBUTION_POINTS,
    oid::OID_X509_EXT_EXTENDED_KEY_USAGE,
    oid::OID_X509_EXT_INHIBIT_ANY_POLICY,
    oid::OID_X509_EXT_KEY_USAGE,
    oid::OID_X509_EXT_NAME_CONSTRAINTS,
    oid::OID_X509_EXT_POLICY_CONSTRAINTS,
    oid::OID_X509_EXT_POLICY_MAPPINGS,
    oid::OID_X509_EXT_SUBJECT_ALT_NAME,
];

/// Extensions that Go parses, and that RFC 5280 forbids to be critical.
const NEVER_CRITICAL: [Oid<'static>; 3] =
    [oid::OID_PKIX_AUTHORITY_INFO_ACCESS, oid::OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER, oid::OID_X509_EXT_SUBJECT_KEY_IDENTIFIER];

/// The content of a certificate's extension of one kind, if it has that.
macro_rules! extension {
    ($certificate:expr, $kind:ident) => {
        $certificate.extensions().find_map(|extension| match extension {
            x509_parser::extensions::ParsedExtension::$kind(content) => Some(content),
            _ => None,
        })
    };
}
pub(super) use extension;

/// A well-formed certificate.
#[derive(Clone)]
pub(super) struct Certificate<'der>(X509Certificate<'der>);

impl<'der> Certificate<'der> {
    pub(super) fn parse(der: &'der [u8]) -> Result<Self, CertificateFault> {
        let Ok(([], parsed)) = X509Certificate::from_der(der) else {
            return Err(CertificateFault::Malformed("it is not X.509 in DER".to_owned()));
        };
        let certificate = Self(parsed);
        certificate.malformation().map_or(Ok(certificate), |reason| Err(CertificateFault::Malformed(reason)))
    }

    /// What the library tolerates and Go does not.
    fn malformation(&self) -> Option<String> {
        let parsed = &self.0;
        if parsed.version.0 > X509Version::V3.0 {
            return Some("its version is unknown".to_owned());
        }
        if parsed.raw_serial().first().is_none_or(|first| first & 0x80 != 0) {
            return Some("its serial number is negative".to_owned());
        }
        if parsed.signature_algorithm != parsed.tbs_certificate.signature {
            return Some("it names two signature algorithms".to_owned());
        }
        let mut attributes = parsed.subject.iter_attributes().chain(parsed.issuer.iter_attributes());
        if !attributes.all(|attribute| is_string(attribute.attr_value())) {
            return Some("its subject or issuer has a character that its ASN.1 string type does not allow".to_owned());
        }
        if let Some(id) = self.raw_extensions().iter().map(|extension| &extension.oid).duplicates().next() {
            return Some(format!("it has the extension {id} twice"));
        }
        let malformed = self.raw_extensions().iter().find(|extension| is_malformed(extension))?;
        Some(format!("its extension {} is invalid", malformed.oid))
    }

    /// Earlier versions have none, and Go ignores what stands in their place.
    fn raw_extensions(&self) -> &[X509Extension<'der>] {
        if self.0.version == X509Version::V3 { self.0.extensions() } else { &[] }
    }

    pub(super) fn extensions(&self) -> impl Iterator<Item = &ParsedExtension<'der>> {
        self.raw_extensions().iter().map(X509Extension::parsed_extension)
    }

    pub(super) fn der(&self) -> &[u8] {
        self.0.as_raw()
    }

    /// Issuers and subjects are compared byte by byte.
    pub(super) fn issuer(&self) -> &[u8] {
        self.0.issuer.as_raw()
    }

    pub(super) fn subject(&self) -> &[u8] {
        self.0.subject.as_raw()
    }

    /// The subject for people: `CN=etcd-ca`.
    pub(super) fn title(&self) -> String {
        self.0.subject.to_string()
    }

    /// Its public key with the algorithm.
    pub(super) fn key(&self) -> &[u8] {
        self.0.subject_pki.raw
    }

    pub(super) fn names(&self) -> Names<'_> {
        Names(extension!(self, SubjectAlternativeName).map_or(&[], |names| &names.general_names))
    }

    /// Whether both are the same subject with the same key, regardless of their issuers.
    pub(super) fn is_same_entity(&self, other: &Self) -> bool {
        self.subject() == other.subject() && self.key() == other.key() && self.names().0 == other.names().0
    }

    /// What is required at every place in a chain. `now` is in seconds since 1970.
    pub(super) fn check(&self, now: u64) -> Result<(), CertificateFault> {
        if let Some(extension) = self.raw_extensions().iter().find(|extension| extension.critical && !is_understood(extension)) {
            return Err(CertificateFault::CriticalExtension(extension.oid.to_string()));
        }
        let validity = &self.0.validity;
        let [first, last] = [validity.not_before, validity.not_after].map(|time| u64::try_from(time.timestamp()).unwrap_or(0));
        if now < first {
            return Err(CertificateFault::NotYetValid(first));
        }
        if now > last {
            return Err(CertificateFault::Expired(last));
        }
        // An empty list restricts nothing.
        let may_serve = extension!(self, ExtendedKeyUsage).is_none_or(|purposes| {
            let of_others =
                [purposes.client_auth, purposes.code_signing, purposes.email_protection, purposes.time_stamping, purposes.ocsp_signing];
            purposes.any || purposes.server_auth || (!of_others.contains(&true) && purposes.other.is_empty())
        });
        if may_serve { Ok(()) } else { Err(CertificateFault::NotForServers) }
    }

    /// Whether it may be the issuer above the given number of intermediate CAs.
    pub(super) fn check_authority(&self, is_trusted: bool, intermediates: usize) -> Result<(), CertificateFault> {
        let constraints = extension!(self, BasicConstraints);
        let predates_constraints = is_trusted && self.0.version != X509Version::V3;
        if !constraints.map_or(predates_constraints, |constraints| constraints.ca) {
            return Err(CertificateFault::NoAuthority);
        }
        // Go reads the nine usages that are defined, and takes none of them for all.
        if extension!(self, KeyUsage).is_some_and(|usage| usage.flags & 0x1ff != 0 && !usage.key_cert_sign()) {
            return Err(CertificateFault::NotForSigning);
        }
        match constraints.and_then(|constraints| constraints.path_len_constraint) {
            Some(allowed) if intermediates > allowed as usize => Err(CertificateFault::PathLength(allowed)),
            _ => Ok(()),
        }
    }

    /// Whether signatures of its key can be verified.
    pub(super) fn check_key(&self) -> Result<(), CertificateFault> {
        if let Ok(PublicKey::RSA(key)) = self.0.subject_pki.parsed() {
            let digits = key.modulus.strip_prefix(&[0]).unwrap_or(key.modulus);
            let bits = digits.len() * 8 - digits.first().map_or(0, |first| first.leading_zeros() as usize);
            if !RSA_BITS.contains(&bits.next_multiple_of(8)) {
                return Err(CertificateFault::RsaKeySize(bits));
            }
        }
        let kind = encoded(&self.0.subject_pki.algorithm);
        let is_supported = ALGORITHMS.all.iter().any(|algorithm| *algorithm.public_key_alg_id() == *kind);
        if is_supported { Ok(()) } else { Err(CertificateFault::UnsupportedKey) }
    }

    /// The algorithms that may have made its signature: one for each kind of key.
    pub(super) fn signature_algorithms(&self) -> Result<Vec<&'static dyn SignatureVerificationAlgorithm>, CertificateFault> {
        let named = &self.0.signature_algorithm;
        let mut id = encoded(named);
        if ![oid::OID_PKCS1_RSASSAPSS, oid::OID_SIG_ED25519].contains(&named.algorithm) {
            // Issuers differ in whether they write NULL for no parameters.
            id = encoded(&AlgorithmIdentifier::new(named.algorithm.clone(), None));
        }
        let algorithms = ALGORITHMS.all.iter().copied().filter(|algorithm| *algorithm.signature_alg_id() == *id).collect_vec();
        if algorithms.is_empty() { Err(CertificateFault::UnsupportedSignature) } else { Ok(algorithms) }
    }

    /// Whether its key signed another certificate with one of these algorithms.
    pub(super) fn has_issued(&self, issued: &Certificate<'_>, algorithms: &[&dyn SignatureVerificationAlgorithm]) -> bool {
        self.has_signed(issued.0.tbs_certificate.as_ref(), &issued.0.signature_value.data, algorithms)
    }

    /// Whether its key signed a message with one of these algorithms.
    pub(super) fn has_signed(&self, message: &[u8], signature: &[u8], algorithms: &[&dyn SignatureVerificationAlgorithm]) -> bool {
        let key = &self.0.subject_pki;
        let kind = encoded(&key.algorithm);
        let mut fitting = algorithms.iter().filter(|algorithm| *algorithm.public_key_alg_id() == *kind);
        fitting.any(|algorithm| algorithm.verify_signature(&key.subject_public_key.data, message, signature).is_ok())
    }
}

/// An algorithm with its parameters, as `rustls` identifies it.
fn encoded(algorithm: &AlgorithmIdentifier<'_>) -> Vec<u8> {
    let parameters = algorithm.parameters.iter().flat_map(|parameters| parameters.to_der_vec().unwrap_or_default());
    algorithm.algorithm.to_der_vec().unwrap_or_default().into_iter().chain(parameters).collect()
}

/// Whether a part of a subject is a string that has only characters of its type.
fn is_string(value: &Any<'_>) -> bool {
    let bytes = value.data;
    match value.tag() {
        Tag::Utf8String => str::from_utf8(bytes).is_ok(),
        // With `*` and `&`, which the standard lacks.
        Tag::PrintableString => bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || b" '()+,-./:=?*&".contains(byte)),
        Tag::Ia5String => bytes.is_ascii(),
        Tag::NumericString => bytes.iter().all(|byte| byte.is_ascii_digit() || *byte == b' '),
        Tag::BmpString => bytes.len().is_multiple_of(2),
        Tag::TeletexString => true,
        _ => false,
    }
}

fn is_malformed(extension: &X509Extension<'_>) -> bool {
    let is_never_critical = NEVER_CRITICAL.contains(&extension.oid);
    match extension.parsed_extension() {
        _ if (extension.critical && is_never_critical) || is_oversized(&extension.oid) => true,
        ParsedExtension::ExtendedKeyUsage(purposes) => purposes.other.iter().any(is_oversized),
        ParsedExtension::ParseError { .. } => is_never_critical || UNDERSTOOD.contains(&extension.oid),
        ParsedExtension::SubjectAlternativeName(names) => !names.general_names.iter().all(names::is_well_formed),
        ParsedExtension::NameConstraints(constraints) => !names::are_well_formed(constraints),
        ParsedExtension::CertificatePolicies(policies) => !policies.iter().map(|policy| &policy.policy_id).all_unique(),
        _ => false,
    }
}

/// Go reads each number of an identifier into 31 bits.
fn is_oversized(id: &Oid<'_>) -> bool {
    id.iter().is_none_or(|mut numbers| numbers.any(|number| i32::try_from(number).is_err()))
}

fn is_understood(extension: &X509Extension<'_>) -> bool {
    match extension.parsed_extension() {
        ParsedExtension::SubjectAlternativeName(names) => names.general_names.iter().any(names::is_understood),
        ParsedExtension::NameConstraints(constraints) => names::subtrees(constraints).all(names::is_understood),
        _ => UNDERSTOOD.contains(&extension.oid),
    }
}

//! Signatures that TLS with etcd needs. `ring` has RSA, Ed25519, and ECDSA with the curves P-256 and P-384 and hashes of 256 and
//! 384 bits. Go accepts, and etcd's own `--auto-tls` makes, others: P-521, and each curve with each hash. They come from `RustCrypto`.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};

use sha2::{Digest, Sha256, Sha384, Sha512};
use tokio_rustls::rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, ring};
use tokio_rustls::rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, alg_id,
};
use tokio_rustls::rustls::sign::{Signer, SigningKey, public_key_to_spki};
use tokio_rustls::rustls::{Error, SignatureAlgorithm, SignatureScheme};

/// The sizes of RSA keys that `ring` verifies signatures of. Go begins at 1024 bits.
pub(super) const RSA_BITS: RangeInclusive<usize> = 2048..=8192;

/// The cryptography of all TLS in ticketcd.
#[expect(deprecated, reason = "only AWS-LC has post-quantum algorithms, and compiling it would delay every user's first run")]
pub fn ring_provider() -> CryptoProvider {
    ring::default_provider()
}

/// `ring`, and what it lacks.
pub(super) fn provider() -> CryptoProvider {
    CryptoProvider { signature_verification_algorithms: *ALGORITHMS, ..ring_provider() }
}

/// Verifies the signature of a hash with a public key.
type Verify = fn(&[u8], &[u8], &[u8]) -> Option<()>;

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// What is added to `ring`, by the scheme that a handshake names it with. For TLS 1.2 a scheme names the hash alone, and every algorithm
/// is tried; TLS 1.3 takes the first one, which is that of the scheme's curve.
static ADDED: [(SignatureScheme, &[Algorithm]); 3] = [
    (SignatureScheme::ECDSA_NISTP521_SHA512, &[&P521_SHA512, &P384_SHA512, &P256_SHA512]),
    (SignatureScheme::ECDSA_NISTP384_SHA384, &[&P521_SHA384]),
    (SignatureScheme::ECDSA_NISTP256_SHA256, &[&P521_SHA256]),
];

pub(super) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let ring = ring_provider().signature_verification_algorithms;
    let added = |scheme| ADDED.iter().filter(move |added| added.0 == scheme).flat_map(|added| added.1.iter().copied());
    let mut mapping: Vec<(SignatureScheme, &'static [Algorithm])> = Vec::new();
    for (scheme, algorithms) in ring.mapping {
        mapping.push((*scheme, algorithms.iter().copied().chain(added(*scheme)).collect::<Vec<_>>().leak()));
    }
    mapping.extend(ADDED.iter().filter(|(scheme, _)| ring.mapping.iter().all(|known| known.0 != *scheme)));
    let all: Vec<Algorithm> = ring.all.iter().copied().chain(ADDED.iter().flat_map(|added| added.1.iter().copied())).collect();
    // Made once, for the whole program.
    WebPkiSupportedAlgorithms { all: all.leak(), mapping: mapping.leak() }
});

/// ECDSA with one curve and one hash.
#[derive(Debug)]
struct Ecdsa {
    curve: &'static Curve,
    hash: fn(&[u8]) -> Vec<u8>,
    signature: AlgorithmIdentifier,
}

fn hash<H: Digest>(message: &[u8]) -> Vec<u8> {
    H::digest(message).to_vec()
}

static P256_SHA512: Ecdsa = Ecdsa { curve: &P256, hash: hash::<Sha512>, signature: alg_id::ECDSA_SHA512 };
static P384_SHA512: Ecdsa = Ecdsa { curve: &P384, hash: hash::<Sha512>, signature: alg_id::ECDSA_SHA512 };
static P521_SHA256: Ecdsa = Ecdsa { curve: &P521, hash: hash::<Sha256>, signature: alg_id::ECDSA_SHA256 };
static P521_SHA384: Ecdsa = Ecdsa { curve: &P521, hash: hash::<Sha384>, signature: alg_id::ECDSA_SHA384 };
static P521_SHA512: Ecdsa = Ecdsa { curve: &P521, hash: hash::<Sha512>, signature: alg_id::ECDSA_SHA512 };

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(&self, public_key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        (self.curve.verify)(public_key, &(self.hash)(message), signature).ok_or(InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.curve.id
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.signature
    }
}

/// A curve of NIST that Go's TLS supports.
#[derive(Debug)]
struct Curve {
    id: AlgorithmIdentifier,
    /// The scheme of signatures with its keys.
    scheme: SignatureScheme,
    /// Reads a private key, if it is of this curve.
    key: fn(&PrivateKeyDer<'_>) -> Option<EcdsaKey>,
    verify: Verify,
}

macro_rules! curve {
    ($name:ident, $library:ident, $id:ident, $scheme:ident) => {
        static $name: Curve = Curve {
            id: alg_id::$id,
            scheme: SignatureScheme::$scheme,
            key: |der| {
                use $library::ecdsa::signature::Signer as _;
                use $library::pkcs8::DecodePrivateKey as _;
                let secret = match der {
                    PrivateKeyDer::Sec1(der) => $library::SecretKey::from_sec1_der(der.secret_sec1_der()).ok()?,
                    PrivateKeyDer::Pkcs8(der) => $library::SecretKey::from_pkcs8_der(der.secret_pkcs8_der()).ok()?,
                    _ => return None,
                };
                let key = $library::ecdsa::SigningKey::from(secret);
                let point = key.verifying_key().to_sec1_point(false).as_bytes().to_vec();
                let sign = move |message: &[u8]| {
                    let signature: $library::ecdsa::DerSignature = key.sign(message);
                    signature.as_bytes().to_vec()
                };
                Some(EcdsaKey { curve: &$name, point, sign: Arc::new(sign) })
            },
            verify: |public_key, hash, signature| {
                use $library::ecdsa::signature::hazmat::PrehashVerifier;
                let key = $library::ecdsa::VerifyingKey::from_sec1_bytes(public_key).ok()?;
                key.verify_prehash(hash, &$library::ecdsa::Signature::from_der(signature).ok()?).ok()
            },
        };
    };
}

curve!(P256, p256, ECDSA_P256, ECDSA_NISTP256_SHA256);
curve!(P384, p384, ECDSA_P384, ECDSA_NISTP384_SHA384);
curve!(P521, p521, ECDSA_P521, ECDSA_NISTP521_SHA512);

/// The smallest first: a key that names no curve is taken for one of the first curve that it fits.
static CURVES: [&Curve; 3] = [&P256, &P384, &P521];

/// Reads the key of a client; `None` when it is of no supported kind.
pub(super) fn signing_key(key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
    ring::sign::any_supported_type(key).ok().or_else(|| Some(Arc::new(CURVES.iter().find_map(|curve| (curve.key)(key))?)))
}

type Sign = dyn Fn(&[u8]) -> Vec<u8> + Send + Sync;

/// A key that `ring` does not read: one of P-521, or one without its public key.
#[derive(Clone)]
struct EcdsaKey {
    curve: &'static Curve,
    /// The public key, as a point.
    point: Vec<u8>,
    /// Signs the message with the hash of the curve's scheme.
    sign: Arc<Sign>,
}

impl fmt::Debug for EcdsaKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("EcdsaKey").field("curve", &self.curve).finish_non_exhaustive()
    }
}

impl SigningKey for EcdsaKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.curve.scheme).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(&self.curve.id, &self.point))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for EcdsaKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        Ok((self.sign)(message))
    }

    fn scheme(&self) -> SignatureScheme {
        self.curve.scheme
    }
}

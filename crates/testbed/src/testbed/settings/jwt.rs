//! How members sign JWT tokens, and the keys for that.

use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ED25519};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `ring` cannot generate RSA keys. This one is public, and only signs the tokens of clusters that end with their run.
const RSA_KEY: &str = include_str!("public-test-key.pem");

/// How members sign JWT tokens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum JwtMethod {
    /// With a shared secret.
    #[default]
    #[serde(rename = "HS256")]
    Hmac,
    /// With an RSA key. All runs use the same key, which is not secret.
    #[serde(rename = "RS256")]
    Rsa,
    /// With an ECDSA key.
    #[serde(rename = "ES256")]
    Ecdsa,
    /// With an Ed25519 key. This needs etcd 3.6 or later.
    #[serde(rename = "EdDSA")]
    Ed25519,
}

impl JwtMethod {
    /// Its name in etcd's `--auth-token`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Hmac => "HS256",
            Self::Rsa => "RS256",
            Self::Ecdsa => "ES256",
            Self::Ed25519 => "EdDSA",
        }
    }

    /// The content of the file for `priv-key`. Any random text is a shared secret.
    pub(in crate::testbed) fn new_key(self) -> Result<String, rcgen::Error> {
        let algorithm = match self {
            Self::Rsa => return Ok(RSA_KEY.to_owned()),
            Self::Hmac | Self::Ecdsa => &PKCS_ECDSA_P256_SHA256,
            Self::Ed25519 => &PKCS_ED25519,
        };
        Ok(KeyPair::generate_for(algorithm)?.serialize_pem())
    }
}

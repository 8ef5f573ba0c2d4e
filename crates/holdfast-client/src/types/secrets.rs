//! The secrets of the cluster, and its named encryption keys.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::status::Success;

/// How to replace a secret
#[derive(Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewSecret {
    /// The new value of the root key, the admin token or an access key. Default: a random one
    #[cfg_attr(feature = "openapi", schema(pattern = "^[!-~]{16,128}$"))]
    pub value: Option<String>,
    /// For `gateway-token`: seconds for which the old token and its gateways go on working
    #[cfg_attr(feature = "openapi", schema(maximum = 604800))]
    pub keep_old_s: Option<u64>,
    /// For `master-key`: the old one is lost. No object that it protects can ever be read again
    #[serde(skip_serializing_if = "Option::is_none")]
    pub give_up: Option<bool>,
    /// For `master-key`: go on although nodes are down, which may lack the new key or have the lost one
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skip_down: Option<bool>,
}

/// A secret without its value
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SecretSummary {
    pub name: String,
    /// What it is for
    pub about: String,
    /// When it was last replaced. Null: never
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub replaced: Option<String>,
    /// How far a running replacement of the secret is
    pub progress: Option<String>,
}

/// The secrets of the cluster, and the access keys whose secret was replaced
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SecretList {
    pub status: Success,
    pub secrets: Vec<SecretSummary>,
}

/// What clients of nodes with `--tls-auto` must trust
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AuthorityCertificate {
    pub status: Success,
    /// In PEM. During a replacement it has two certificates
    pub certificate: String,
}

/// Salted hashes of the secrets that no route returns
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SecretFingerprints {
    pub status: Success,
    pub salt: String,
    /// By names such as `keys/ID/secret` and `webhooks/NAME/token`: in hex, the SHA-256 of the salt, the name and the
    /// secret, with a line feed between them
    pub fingerprints: BTreeMap<String, String>,
}

impl SecretFingerprints {
    pub const fn new(salt: String) -> Self {
        Self {
            status: Success::Success,
            salt,
            fingerprints: BTreeMap::new(),
        }
    }

    /// Adds the fingerprint of a secret under `name`. A secret that is not set gets no fingerprint.
    pub fn add(&mut self, name: String, secret: Option<&str>) {
        let fingerprint = secret.map(|secret| self.fingerprint(&name, secret));
        self.fingerprints
            .extend(fingerprint.map(|fingerprint| (name, fingerprint)));
    }

    pub fn matches(&self, name: &str, secret: &str) -> bool {
        self.fingerprints.get(name) == Some(&self.fingerprint(name, secret))
    }

    fn fingerprint(&self, name: &str, secret: &str) -> String {
        let hash = Sha256::digest([&self.salt, name, secret].join("\n"));
        hash.iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

/// A secret after its replacement
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = SecretValue))]
pub struct SecretReplaced {
    pub status: Success,
    pub name: String,
    /// The new value. Null if only the cluster uses it
    pub value: Option<String>,
    /// The access key whose secret it is, if any
    pub access_key_id: Option<String>,
}

/// The named keys. No request returns a key itself
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct EncryptionKeyList {
    pub status: Success,
    pub names: Vec<String>,
    /// Where the master key is, in words
    pub master_key: Cow<'static, str>,
    /// The buckets that have ever used encryption. A lost master key can cost objects only in these
    pub encrypted_buckets: Vec<String>,
}

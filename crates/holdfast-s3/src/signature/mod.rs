//! Signatures of requests, presigned URLs and browser forms. S3, REST and gRPC share this one check.
//!
//! The check has two steps, because the server must look up a secret between them. Reading a [`Signature`] checks all
//! that needs no secret. [`Signature::verify`] does the rest.
//!
//! **Invariants.** Signatures are compared in constant time. The expected one never leaves this module, so no error and
//! no log can show it.

pub mod key;
mod mismatch;
mod of_request;
pub mod sign;
pub mod source_read;
mod v2;
pub mod v4;
mod without_secret;

use hmac::{EagerHash, Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use sha1::Sha1;

use crate::encoding::binary::from_base64;
use crate::error::S3Result;
use v4::{ChunkSignatures, Scope, SignedHead};
pub use without_secret::DetachedSignature;

pub(crate) const CONTENT_SHA256: &str = "x-amz-content-sha256";
pub const SECURITY_TOKEN: &str = "x-amz-security-token";

/// A signature that is well-formed and valid at this time, but not verified yet.
pub struct Signature {
    pub key_id: String,
    /// The session token of a temporary key. It need not be signed, because the secret of a temporary key fits only its
    /// own token.
    pub session_token: Option<String>,
    provided: String,
    signed: Signed,
    auth_type: AuthType,
}

/// Where a request carries its signature.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AuthType {
    Header,
    Query,
    Form,
}

/// The facts about a signature that the conditions of policies can test.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct SignatureFacts {
    pub auth_type: AuthType,
    /// When the signature was made, in Unix seconds. `None` for SigV2, which does not say.
    pub signed_s: Option<u64>,
}

/// The text that a client has signed, by kind of signature.
enum Signed {
    HeadV4(SignedHead),
    PolicyV4(Scope, String),
    /// With SigV2, the client has signed one of these candidate strings.
    V2(Vec<String>),
}

#[derive(Clone, Copy)]
enum KeyMaterial<'a> {
    Secret(&'a str),
    /// The key of one day, which is the first HMAC in SigV4's derivation from the secret.
    DayKey([u8; 32]),
}

/// What a verified signature says of the body.
pub enum SignedPayload {
    Unsigned,
    /// The signed SHA-256 of the body, which the receiver must verify once the body has arrived.
    Sha256([u8; 32]),
    /// The body is aws-chunked.
    Chunked {
        signatures: Option<Box<ChunkSignatures>>,
        has_trailer: bool,
    },
}

impl Signature {
    /// Verifies the signature with the secret of [`Signature::key_id`].
    pub fn verify(&self, secret: &str) -> S3Result<SignedPayload> {
        self.verify_with(KeyMaterial::Secret(secret))
    }

    fn verify_with(&self, material: KeyMaterial<'_>) -> S3Result<SignedPayload> {
        let verified = match &self.signed {
            Signed::HeadV4(head) => head.verify(material, &self.provided),
            Signed::PolicyV4(scope, policy) => scope
                .key(material)
                .verify(policy, &self.provided)
                .map(|()| SignedPayload::Unsigned),
            Signed::V2(strings) => {
                let KeyMaterial::Secret(secret) = material else {
                    return Err(self.refusal());
                };
                let provided = from_base64(&self.provided).unwrap_or_default();
                let fits = |text: &String| hmac::<Sha1>(secret.as_bytes(), text).verify_slice(&provided).is_ok();
                let payload = strings.iter().any(fits).then_some(SignedPayload::Unsigned);
                payload.ok_or_else(|| mismatch::of_text(&strings[0], &self.provided))
            }
        };
        verified.map_err(|error| error.with("AWSAccessKeyId", &self.key_id))
    }

    #[must_use]
    pub const fn facts(&self) -> SignatureFacts {
        let signed_s = match &self.signed {
            Signed::HeadV4(SignedHead { scope, .. }) | Signed::PolicyV4(scope, _) => Some(scope.signed_s),
            Signed::V2(_) => None,
        };
        SignatureFacts {
            auth_type: self.auth_type,
            signed_s,
        }
    }

    /// Whether the signature leaves the body open, whatever the request's headers say about it.
    #[must_use]
    pub fn has_unsigned_payload(&self) -> bool {
        !matches!(&self.signed, Signed::HeadV4(head) if head.payload != v4::UNSIGNED_PAYLOAD)
    }

    /// Whether the signature lists `header` in `SignedHeaders`.
    pub(crate) fn lists(&self, header: &str) -> bool {
        matches!(&self.signed, Signed::HeadV4(head) if head.headers.split(';').any(|name| name == header))
    }
}

fn hmac<H: EagerHash>(key: &[u8], message: &str) -> Hmac<H> {
    Hmac::new_from_slice(key)
        .expect("HMAC takes a key of any length")
        .chain_update(message)
}

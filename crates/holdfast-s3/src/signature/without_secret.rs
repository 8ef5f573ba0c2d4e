//! Verification by a server that does not have the secret. It uses the key of the signature's day,
//! or hands the signature to a server that has the secret.

use super::{KeyMaterial, Signature, Signed, SignedPayload, mismatch};
use crate::encoding::binary::{from_base64, from_hex};
use crate::error::{S3Error, S3Result};

/// A signature that declares nothing about a body, so that another server can verify it with a plain yes or no.
pub struct DetachedSignature<'a> {
    /// The credential scope of a SigV4 signature. Empty for SigV2.
    pub scope: &'a str,
    /// The candidate strings, one of which the client has signed.
    pub texts: &'a [String],
    pub mac: Vec<u8>,
}

impl Signature {
    /// The day of a SigV4 signature, written like 20260102.
    #[must_use]
    pub fn day(&self) -> Option<u32> {
        let scope = match &self.signed {
            Signed::HeadV4(head) => &head.scope,
            Signed::PolicyV4(scope, _) => scope,
            Signed::V2(_) => return None,
        };
        scope.text.get(..8)?.parse().ok()
    }

    /// Verifies the signature with the key of its [`Signature::day`].
    pub fn verify_with_day_key(&self, key: [u8; 32]) -> S3Result<SignedPayload> {
        self.verify_with(KeyMaterial::DayKey(key))
    }

    /// The signature in a form that another server can verify. It exists for SigV2, and for browser forms, whose day of
    /// signing may be any; a SigV4 request gives `None`.
    #[must_use]
    pub fn detached(&self) -> Option<DetachedSignature<'_>> {
        let (scope, texts, mac) = match &self.signed {
            Signed::HeadV4(_) => return None,
            Signed::PolicyV4(scope, policy) => {
                let mac: [u8; 32] = from_hex(&self.provided)?;
                (scope.text.as_str(), std::slice::from_ref(policy), mac.to_vec())
            }
            Signed::V2(strings) => ("", strings.as_slice(), from_base64(&self.provided).unwrap_or_default()),
        };
        Some(DetachedSignature { scope, texts, mac })
    }

    /// The error for a signature that another server has found wrong.
    #[must_use]
    pub fn refusal(&self) -> S3Error {
        let text = self.detached().and_then(|detached| detached.texts.first());
        mismatch::of_text(text.map_or("", String::as_str), &self.provided).with("AWSAccessKeyId", &self.key_id)
    }
}

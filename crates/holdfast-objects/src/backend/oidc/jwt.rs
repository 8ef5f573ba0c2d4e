//! Signed JSON Web Tokens and their keys (RFC 7515, 7517, 7518, 7519, 8037).
//!
//! **Invariant**: only a public key that the caller supplies verifies a token, with an algorithm for
//! that kind of key. `none`, shared secrets, and keys or URLs in the token never do (RFC 8725 §3.1).

use aws_lc_rs::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use base64_simd::URL_SAFE_NO_PAD;
use serde_json::Value;

/// A JWT that is well-formed, but not verified yet.
pub(crate) struct Jwt<'a> {
    pub(crate) header: Value,
    pub(crate) claims: Value,
    signed: &'a str,
    signature: Vec<u8>,
}

impl<'a> Jwt<'a> {
    /// Parses a JWT. `None` if it is malformed or has critical extensions, of which we support none.
    pub(crate) fn parse(token: &'a str) -> Option<Self> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let json = |part| serde_json::from_slice::<Value>(&decode(part)?).ok();
        Some(Self {
            header: json(header).filter(|header| header.get("crit").is_none())?,
            claims: json(claims)?,
            signed,
            signature: decode(signature)?,
        })
    }

    pub(crate) fn is_signed_by(&self, jwk: &Value) -> bool {
        self.header.get("kid").is_none_or(|id| *id == jwk["kid"])
            && jwk.get("alg").is_none_or(|algorithm| *algorithm == self.header["alg"])
            && is_verifying_key(jwk)
            && self.verify(jwk).is_some()
    }

    fn verify(&self, jwk: &Value) -> Option<()> {
        let (message, member) = (self.signed.as_bytes(), |name: &str| decode(jwk[name].as_str()?));
        let rsa = |parameters: &RsaParameters| {
            let (n, e) = (member("n")?, member("e")?);
            // Strip a leading zero from the RSA modulus, which some libraries write (RFC 7518 §6.3.1.1).
            let key = RsaPublicKeyComponents {
                n: n.strip_prefix(&[0]).unwrap_or(&n),
                e: e.as_slice(),
            };
            key.verify(parameters, message, &self.signature).ok()
        };
        let curve = |algorithm: &'static dyn VerificationAlgorithm, key: Vec<u8>| {
            UnparsedPublicKey::new(algorithm, key)
                .verify(message, &self.signature)
                .ok()
        };
        let uncompressed_point = || Some([vec![4], member("x")?, member("y")?].concat());
        match (self.header["alg"].as_str()?, jwk["kty"].as_str()?, jwk["crv"].as_str()) {
            ("RS256", "RSA", _) => rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            ("RS384", "RSA", _) => rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            ("RS512", "RSA", _) => rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            ("PS256", "RSA", _) => rsa(&signature::RSA_PSS_2048_8192_SHA256),
            ("PS384", "RSA", _) => rsa(&signature::RSA_PSS_2048_8192_SHA384),
            ("PS512", "RSA", _) => rsa(&signature::RSA_PSS_2048_8192_SHA512),
            ("ES256", "EC", Some("P-256")) => curve(&signature::ECDSA_P256_SHA256_FIXED, uncompressed_point()?),
            ("ES384", "EC", Some("P-384")) => curve(&signature::ECDSA_P384_SHA384_FIXED, uncompressed_point()?),
            ("ES512", "EC", Some("P-521")) => curve(&signature::ECDSA_P521_SHA512_FIXED, uncompressed_point()?),
            ("EdDSA" | "Ed25519", "OKP", Some("Ed25519")) => curve(&signature::ED25519, member("x")?),
            _ => None,
        }
    }
}

/// Whether a key is public and meant for verifying signatures (RFC 7517 §4.2, §4.3). Anybody could sign
/// with a key whose private part `d` was published.
pub(crate) fn is_verifying_key(jwk: &Value) -> bool {
    matches!(jwk["kty"].as_str(), Some("RSA" | "EC" | "OKP"))
        && jwk.get("d").is_none()
        && jwk.get("use").is_none_or(|purpose| purpose == "sig")
        && jwk
            .get("key_ops")
            .is_none_or(|all| texts(all).any(|operation| operation == "verify"))
}

/// The strings of a claim whose value is one string or a list of them.
pub(crate) fn texts(claim: &Value) -> impl Iterator<Item = &str> {
    claim
        .as_array()
        .into_iter()
        .flatten()
        .chain([claim])
        .filter_map(Value::as_str)
}

fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode_to_vec(text.trim_end_matches('=')).ok()
}

//! How a founder and a joining node prove to each other that they know the same secret, without
//! revealing it (rule L7).
//!
//! The secret is that of the join token, or one that all nodes were given beforehand. Each side
//! derives a key from it, and sends an HMAC-SHA-256 over what both sides see: the cluster, the
//! authority's certificate from the TLS handshake, and a fresh nonce of each side. An attacker in
//! between shows the joining node another certificate than the founder has, so neither proof is
//! valid on the other side. The nonces prevent a second use of a proof, and the direction in it
//! prevents sending it back. The joining node proves first, so a client that only dials a founder
//! gets no proof to test guesses against. See docs/internals/decisions/0014.
//!
//! The joining node also signs the same data with its own key. So nobody else can ask for its id.

use super::token::TokenSecret;
use super::{FoundingError, SettingsError};
use crate::tls::authority::AuthorityError;
use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, UnparsedPublicKey};
use holdfast_core::types::ids::ClusterId;
use std::path::Path;

/// The shortest shared secret: 16 bytes in hexadecimal. Anybody who has seen a proof could guess a shorter one.
const SECRET_BYTES_MIN: usize = 32;
/// The largest file that is read as a secret or a join token. A longer file is surely something else.
const SECRET_BYTES_MAX: u64 = 4096;

/// A secret that all nodes were given before the founding, instead of a token that the founder
/// makes.
#[derive(Clone, PartialEq, Eq)]
pub struct SharedSecret(Vec<u8>);

impl std::fmt::Debug for SharedSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SharedSecret(…)")
    }
}

impl SharedSecret {
    /// Parses the contents of a file. White space around the secret is ignored, because editors and
    /// `echo` add a line break.
    pub fn parse(bytes: &[u8]) -> Result<Self, SettingsError> {
        let secret = bytes.trim_ascii();
        if secret.len() < SECRET_BYTES_MIN {
            return Err(SettingsError::new(
                format!(
                    "a cluster secret needs at least {SECRET_BYTES_MIN} characters, and this one has {}",
                    secret.len()
                ),
                "make a secret with `openssl rand -hex 32`, and give it to all nodes",
            ));
        }
        Ok(Self(secret.to_vec()))
    }

    /// Reads the secret from a file.
    pub fn read(path: &Path) -> Result<Self, SettingsError> {
        let bytes = read_small(path)?;
        Self::parse(&bytes).map_err(|error| SettingsError::new(format!("{}: {error}", path.display()), error.advice()))
    }
}

/// Reads the file of a secret or a join token, and refuses one above [`SECRET_BYTES_MAX`].
pub fn read_small(path: &Path) -> Result<Vec<u8>, SettingsError> {
    holdfast_text::text_file::read_or_raw(path, SECRET_BYTES_MAX)
        .map_err(|error| SettingsError::unreadable(path, &error))
}

/// Which kind of secret a joining node authenticates with.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CredentialKind {
    /// The token that the founder made.
    Token,
    /// The secret that all nodes were given.
    Secret,
}

/// The HMAC key for the proofs of a join, derived from the token or the shared secret.
pub struct JoinKey(hmac::Key);

impl JoinKey {
    pub fn of_token(secret: &TokenSecret) -> Self {
        Self::derive("holdfast join token v2", &secret.0)
    }

    pub fn of_secret(secret: &SharedSecret) -> Self {
        Self::derive("holdfast join shared secret v2", &secret.0)
    }

    fn derive(context: &str, secret: &[u8]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, &blake3::derive_key(context, secret)))
    }
}

/// The side of a join that makes a proof.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Prover {
    Founder,
    Joiner,
}

/// The data of one join handshake that both sides see, and that their proofs cover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Transcript {
    /// The cluster that is being founded.
    pub cluster: ClusterId,
    /// SHA-256 of the authority's certificate, against which the founder's own was verified.
    pub authority: [u8; 32],
    /// The founder's random nonce for this connection.
    pub founder_nonce: [u8; 32],
    /// The joining node's random nonce for this connection.
    pub joiner_nonce: [u8; 32],
}

impl Transcript {
    /// Serializes the transcript. Every field has a fixed length, so different transcripts give different bytes.
    fn bytes(&self, purpose: &[u8; 16]) -> Vec<u8> {
        let fields: [&[u8]; 5] = [
            purpose,
            &self.cluster.0.to_le_bytes(),
            &self.authority,
            &self.founder_nonce,
            &self.joiner_nonce,
        ];
        fields.concat()
    }

    fn proved_bytes(&self, side: Prover) -> Vec<u8> {
        self.bytes(match side {
            Prover::Founder => b"hf-founder-proof",
            Prover::Joiner => b"hf-joining-proof",
        })
    }

    /// Makes the proof that `side` knows the secret.
    pub fn prove(&self, key: &JoinKey, side: Prover) -> [u8; 32] {
        let mut proof = [0; 32];
        proof.copy_from_slice(hmac::sign(&key.0, &self.proved_bytes(side)).as_ref());
        proof
    }

    /// Whether `proof` shows that `side` knows the secret. The comparison takes constant time.
    pub fn is_proved(&self, key: &JoinKey, side: Prover, proof: &[u8; 32]) -> bool {
        hmac::verify(&key.0, &self.proved_bytes(side), proof).is_ok()
    }

    /// Proves that the joining node has this private key.
    pub fn sign(&self, key_der: &[u8]) -> Result<Vec<u8>, FoundingError> {
        let unusable = || AuthorityError::missing("a P-256 key to sign the registration with");
        let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, key_der).map_err(|_| unusable())?;
        let signature = key.sign(&SystemRandom::new(), &self.bytes(b"hf-joining-key-2"));
        Ok(signature.map_err(|_| unusable())?.as_ref().to_vec())
    }

    /// Whether the joining node has the private key for this public key.
    pub fn is_signed(&self, public_key: &[u8], signature: &[u8]) -> bool {
        UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, public_key)
            .verify(&self.bytes(b"hf-joining-key-2"), signature)
            .is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::{JoinKey, Prover, SharedSecret, Transcript};
    use crate::founding::token::TokenSecret;
    use crate::tls::authority::{generate_key, public_key};
    use holdfast_core::types::ids::ClusterId;

    fn secret(text: &str) -> SharedSecret {
        SharedSecret::parse(text.as_bytes()).expect("long enough")
    }

    fn seen() -> Transcript {
        Transcript {
            cluster: ClusterId(1),
            authority: [2; 32],
            founder_nonce: [3; 32],
            joiner_nonce: [4; 32],
        }
    }

    #[test]
    fn a_proof_is_valid_for_one_secret_one_side_and_one_transcript() {
        let key = JoinKey::of_secret(&secret("0123456789abcdef0123456789abcdef"));
        let proof = seen().prove(&key, Prover::Joiner);
        assert!(seen().is_proved(&key, Prover::Joiner, &proof));
        assert!(!seen().is_proved(&key, Prover::Founder, &proof), "sent back");
        let other = JoinKey::of_secret(&secret("0123456789abcdef0123456789abcdee"));
        assert!(!seen().is_proved(&other, Prover::Joiner, &proof));
        let changed: [fn(&mut Transcript); 4] = [
            |seen| seen.cluster = ClusterId(9),
            |seen| seen.authority[31] ^= 1,
            |seen| seen.founder_nonce[0] ^= 1,
            |seen| seen.joiner_nonce[0] ^= 1,
        ];
        for change in changed {
            let mut otherwise = seen();
            change(&mut otherwise);
            assert!(!otherwise.is_proved(&key, Prover::Joiner, &proof), "{otherwise:?}");
        }
    }

    #[test]
    fn a_token_and_a_secret_of_the_same_bytes_are_two_keys() {
        let bytes = *b"0123456789abcdef0123456789abcdef";
        let by_secret = JoinKey::of_secret(&SharedSecret(bytes[..16].to_vec()));
        let by_token = JoinKey::of_token(&TokenSecret(*b"0123456789abcdef"));
        let proof = seen().prove(&by_secret, Prover::Joiner);
        assert!(!seen().is_proved(&by_token, Prover::Joiner, &proof));
    }

    #[test]
    fn only_the_private_key_signs() {
        let (mine, theirs) = (generate_key().expect("key"), generate_key().expect("key"));
        let signature = seen().sign(&mine).expect("signs");
        assert!(seen().is_signed(&public_key(&mine).expect("public"), &signature));
        assert!(!seen().is_signed(&public_key(&theirs).expect("public"), &signature));
        let later = Transcript {
            founder_nonce: [9; 32],
            ..seen()
        };
        assert!(!later.is_signed(&public_key(&mine).expect("public"), &signature));
        assert!(!seen().is_signed(b"no key", &signature));
        assert!(seen().sign(b"no key").is_err());
    }

    #[test]
    fn short_and_missing_secrets_are_reported() {
        assert_eq!(
            secret("  0123456789abcdef0123456789abcdef\n"),
            secret("0123456789abcdef0123456789abcdef")
        );
        assert!(
            SharedSecret::parse(b"hunter2\n")
                .expect_err("short")
                .advice()
                .contains("openssl")
        );
        let absent = SharedSecret::read(std::path::Path::new("/nonexistent/secret")).expect_err("absent");
        assert!(absent.to_string().contains("does not exist yet"), "{absent}");
        assert!(SharedSecret::read(std::path::Path::new("/")).is_err());
    }
}

//! Encrypts bodies before they reach the cluster (decision 30). The core stores, copies and repairs sealed bytes,
//! and needs no key for that. `master_key.rs` and `keyring.rs` keep the cluster's keys, `object_key.rs` derives the
//! key of a body, `blocks.rs` seals it, and `key_report.rs` checks a replacement of the master key. [`vault`] keeps that
//! key in Vault.
//!
//! ```text
//! master key ─ wraps ─► cluster keys ─► named key ─┬─► object key ─► key of a part ─► blocks
//!                                 customer's key ──┘
//! ```

pub(crate) mod blocks;
#[cfg(test)]
mod golden;
pub mod key_report;
pub mod keyring;
mod master_key;
pub(crate) mod object_key;
pub mod saved_keys;
#[cfg(test)]
mod tests;
pub mod vault;

pub use master_key::{MasterKey, MasterKeyError};

use aws_lc_rs::aead::{AES_256_GCM, LessSafeKey, UnboundKey};

type SecretKey = [u8; 32];

/// Derives a key for one purpose, from which the parent key cannot be computed.
fn derive(parent: &SecretKey, purpose: &str, detail: &[u8]) -> SecretKey {
    blake3::Hasher::new_keyed(parent)
        .update(purpose.as_bytes())
        .update(&[0])
        .update(detail)
        .finalize()
        .into()
}

/// Builds the AES-256-GCM cipher for a key. The caller must use no nonce twice.
fn cipher(key: &SecretKey) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).expect("AES-256 takes any 32 bytes"))
}

//! The master key, which wraps the cluster's keys, and the file that gives it from outside.

use std::path::{Path, PathBuf};

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce};
use base64_simd::STANDARD;
use holdfast_core::registry::Registry;
use holdfast_node::cluster::{CLUSTER_KEYS, FROM_FILE};
use holdfast_node::random::random_bytes;
use holdfast_s3::encoding::binary::{from_hex, hex};
use holdfast_text::text_file;

use super::vault::vault_label;
use super::{SecretKey, cipher, derive};

/// The largest master key file that is read: room for 60 keys, also in UTF-16.
const FILE_BYTES_MAX: u64 = 8192;

#[derive(Clone)]
pub struct MasterKey(pub(super) SecretKey);

/// A master key that is about to wrap the cluster keys.
#[derive(Clone)]
pub(super) struct NewMasterKey {
    /// The word in front of the wrapped keys, which tells a reader where to get the master key.
    pub(super) label: String,
    pub(super) key: MasterKey,
}

impl NewMasterKey {
    /// The first of the keys from a file. Without any, a random key whose label is the key itself.
    pub(super) fn first_of(given: Vec<MasterKey>) -> Self {
        let (label, key) = match given.into_iter().next() {
            Some(key) => (FROM_FILE.to_owned(), key),
            None => {
                let drawn = MasterKey(random_bytes());
                (hex(&drawn.0), drawn)
            }
        };
        Self { label, key }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum MasterKeyError {
    #[error("the master key in {path} cannot be read: {1}", path = .0.display())]
    Unreadable(PathBuf, std::io::Error),
    #[error("{} must have a key of 32 bytes in hex or base64 on each line", .0.display())]
    Malformed(PathBuf),
}

impl MasterKey {
    /// Reads a file's master keys, at least one. The first is the one to use, and the others are earlier ones.
    pub fn read_all(path: &Path) -> Result<Vec<Self>, MasterKeyError> {
        let text = text_file::read(path, FILE_BYTES_MAX)
            .map_err(|error| MasterKeyError::Unreadable(path.to_owned(), error))?;
        let keys: Option<Vec<Self>> = text.split_whitespace().map(Self::parse).collect();
        keys.filter(|keys| !keys.is_empty())
            .ok_or_else(|| MasterKeyError::Malformed(path.to_owned()))
    }

    /// The cluster keys as a master key from a file has wrapped them, or with Vault their whole setting. `None` if the
    /// cluster stores the master key itself.
    #[must_use]
    pub fn wrapped_in(registry: &Registry) -> Option<&str> {
        let stored: &str = registry.setting(CLUSTER_KEYS)?;
        let of_file = stored.strip_prefix(FROM_FILE).map(str::trim);
        of_file.or_else(|| vault_label(stored).map(|_| stored))
    }

    /// Whether this master key can unwrap the given cluster keys.
    #[must_use]
    pub fn opens(&self, wrapped: &str) -> bool {
        self.open(wrapped).is_some()
    }

    /// A short hash of the master key, by which members compare their keys without sending them.
    pub(super) fn fingerprint(&self) -> String {
        hex(&derive(&self.0, "fingerprint", &[])[..8])
    }

    /// Counts the cluster keys in a wrapped text. The length of the ciphertext gives the count, so no
    /// master key is needed.
    pub(super) fn count_wrapped(wrapped: &str) -> Option<usize> {
        let bytes = STANDARD.decode_to_vec(wrapped).ok()?;
        Some(bytes.len().checked_sub(NONCE_LEN + AES_256_GCM.tag_len())? / size_of::<SecretKey>())
    }

    pub fn parse(text: &str) -> Option<Self> {
        from_hex(text)
            .or_else(|| STANDARD.decode_to_vec(text).ok()?.try_into().ok())
            .map(Self)
    }

    pub(super) fn wrap(&self, keys: &[SecretKey]) -> String {
        let (nonce, mut bytes) = (random_bytes::<NONCE_LEN>(), keys.concat());
        cipher(&self.0)
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut bytes)
            .expect("the keys are short");
        STANDARD.encode_to_string([&nonce[..], &bytes].concat())
    }

    /// Unwraps the cluster keys. `None` if another master key has wrapped them.
    pub fn open(&self, wrapped: &str) -> Option<Vec<SecretKey>> {
        let mut bytes = STANDARD.decode_to_vec(wrapped).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk_mut()?;
        let keys = cipher(&self.0)
            .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), sealed)
            .ok()?;
        Some(keys.as_chunks().0.to_vec())
    }
}

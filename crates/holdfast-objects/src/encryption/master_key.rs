//! The master key, which wraps the cluster's keys, and the file that gives it from outside.

use std::path::{Path, PathBuf};

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce};
use base64_simd::STANDARD;
use holdfast_core::registry::Registry;
use holdfast_node::cluster::CLUSTER_KEYS;
use holdfast_node::random::random_bytes;
use holdfast_s3::encoding::binary::{from_hex, hex};
use holdfast_text::text_file;

use super::keyring::FROM_FILE;
use super::{SecretKey, cipher, derive};

/// The largest master key file that is read: room for 60 keys, also in UTF-16.
const FILE_BYTES_MAX: u64 = 8192;

pub struct MasterKey(pub(super) SecretKey);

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

    /// The cluster keys as a master key from a file has wrapped them. `None` if the cluster needs no file.
    #[must_use]
    pub fn wrapped_in(registry: &Registry) -> Option<&str> {
        registry.setting(CLUSTER_KEYS)?.strip_prefix(FROM_FILE).map(str::trim)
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

//! The master key, which wraps the cluster's keys, and the file that gives it from outside.

use std::fmt;
use std::io::Read;
use std::path::{Path, PathBuf};

use aws_lc_rs::aead::{Aad, NONCE_LEN, Nonce};
use base64_simd::STANDARD;
use holdfast_node::random::random_bytes;
use holdfast_s3::checksum::from_hex;

use super::{SecretKey, cipher};

const FILE_BYTES_MAX: u64 = 4096;

pub struct MasterKey(pub(super) SecretKey);

#[derive(Debug)]
pub enum MasterKeyError {
    Unreadable(PathBuf, std::io::Error),
    Malformed(PathBuf),
}

impl fmt::Display for MasterKeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(path, error) => write!(f, "the master key in {} cannot be read: {error}", path.display()),
            Self::Malformed(path) => write!(
                f,
                "{} must be UTF-8, with a key of 32 bytes in hex or base64 on each line",
                path.display()
            ),
        }
    }
}

impl std::error::Error for MasterKeyError {}

impl MasterKey {
    /// The keys of a file, at least one. The first is the one to use, and the others are earlier ones.
    pub fn read_all(path: &Path) -> Result<Vec<Self>, MasterKeyError> {
        let mut bytes = Vec::new();
        std::fs::File::open(path)
            .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
            .map_err(|error| MasterKeyError::Unreadable(path.to_owned(), error))?;
        let text = str::from_utf8(&bytes)
            .ok()
            .filter(|text| text.len() as u64 <= FILE_BYTES_MAX)
            .unwrap_or_default();
        let keys: Option<Vec<Self>> = text
            .trim_start_matches('\u{feff}')
            .split_whitespace()
            .map(Self::parse)
            .collect();
        keys.filter(|keys| !keys.is_empty())
            .ok_or_else(|| MasterKeyError::Malformed(path.to_owned()))
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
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

    /// `None`: another master key has wrapped them.
    pub(super) fn open(&self, wrapped: &str) -> Option<Vec<SecretKey>> {
        let mut bytes = STANDARD.decode_to_vec(wrapped).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk_mut()?;
        let keys = cipher(&self.0)
            .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), sealed)
            .ok()?;
        Some(keys.as_chunks().0.to_vec())
    }
}

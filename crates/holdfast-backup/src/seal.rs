//! The backup key, and the AES-256-GCM with which it seals (encrypts and authenticates) the files of an archive.
//!
//! **Invariant**: each file has a key of its own, derived from its name, and no name is ever given to other content. So
//! the number of a block is a safe nonce, and a block that is moved to another place or file fails to decrypt.

use holdfast_s3::encoding::binary::{from_hex, hex};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

pub(crate) const TAG_BYTES: usize = 16;
const TEXT_PREFIX: &str = "holdfast-backup-key-";

/// The secret that opens an archive.
#[derive(Clone)]
pub struct BackupKey([u8; 32]);

impl BackupKey {
    pub fn generate() -> Self {
        Self(random_bytes())
    }

    /// Parses the backup key from the line of a key file.
    pub fn parse(text: &str) -> Option<Self> {
        from_hex(text.to_ascii_lowercase().strip_prefix(TEXT_PREFIX)?).map(Self)
    }

    pub fn text(&self) -> String {
        format!("{TEXT_PREFIX}{}", hex(&self.0))
    }

    /// A hash that identifies the backup key without revealing it.
    pub(crate) fn fingerprint(&self) -> String {
        hex(&blake3::derive_key("holdfast backup key fingerprint v1", &self.0)[..16])
    }

    pub(crate) fn of_file(&self, name: &str) -> FileKey {
        let key = blake3::derive_key("holdfast backup file v1", &[&self.0, name.as_bytes()].concat());
        let key = UnboundKey::new(&AES_256_GCM, &key).expect("the key has 32 bytes");
        FileKey(LessSafeKey::new(key))
    }
}

pub(crate) struct FileKey(LessSafeKey);

impl FileKey {
    /// Encrypts a block in place. Its last [`TAG_BYTES`] receive the authentication tag.
    pub(crate) fn seal(&self, number: u64, block: &mut [u8]) {
        let (data, tag) = block.split_at_mut(block.len() - TAG_BYTES);
        let sealed = self.0.seal_in_place_separate_tag(nonce(number), Aad::empty(), data);
        tag.copy_from_slice(sealed.expect("a block is far shorter than the limit of GCM").as_ref());
    }

    /// Decrypts the block `buffer[start..]`, and moves its content to the front of the buffer. Returns whether it is
    /// authentic.
    pub(crate) fn open(&self, number: u64, buffer: &mut [u8], start: usize) -> bool {
        (self.0.open_within(nonce(number), Aad::empty(), buffer, start..)).is_ok()
    }
}

fn nonce(number: u64) -> Nonce {
    let mut bytes = [0; 12];
    bytes[4..].copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(bytes)
}

fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the operating system has random numbers");
    bytes
}

/// A random id of 32 hex digits, which no other file of the archive has.
pub(crate) fn random_id() -> String {
    hex(&random_bytes::<16>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_opens_only_with_its_key_in_its_place() {
        let key = BackupKey::parse(&BackupKey([7; 32]).text().to_ascii_uppercase()).unwrap();
        let mut sealed = [b"body".as_slice(), &[0; TAG_BYTES]].concat();
        key.of_file("packs/a").seal(3, &mut sealed);
        let opens = |key: &BackupKey, name, number| key.of_file(name).open(number, &mut sealed.clone(), 0);
        assert!(opens(&BackupKey([7; 32]), "packs/a", 3));
        assert!(!opens(&key, "packs/b", 3) && !opens(&key, "packs/a", 4));
        assert!(!opens(&BackupKey([8; 32]), "packs/a", 3));
    }
}

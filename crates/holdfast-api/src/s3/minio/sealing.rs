//! The format in which MinIO's admin clients encrypt a body with the secret of their access key.
//!
//! A header of salt, algorithm and nonce precedes fragments of up to 16 KiB, each with a tag. A fragment's nonce ends
//! in its number, and its associated data say whether it is the last, so fragments cannot be reordered or cut off.
//!
//! An answer reuses the salt of its request under a new random nonce, so one request needs only one derivation.

use std::num::NonZeroU32;

use argon2::{Argon2, Params, Version};
use ring::aead::{AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::pbkdf2::{self, PBKDF2_HMAC_SHA256};

const SALT_BYTES: usize = 32;
const NONCE_BYTES: usize = 8;
const TAG_BYTES: usize = 16;
const FRAGMENT_BYTES: usize = 16 << 10;
/// The first byte of the associated data of a sealed body's last fragment. For the other fragments it is 0.
const LAST_FRAGMENT: u8 = 0x80;
const ARGON2_MEMORY_KIB: u32 = 64 << 10;
const ARGON2_PASSES: u32 = 1;
const ARGON2_LANES: u32 = 4;
const PBKDF2_ROUNDS: NonZeroU32 = NonZeroU32::new(8_192).unwrap();

/// The key derivation and cipher of an encrypted MinIO admin body. Each variant's value is its byte in the header.
#[derive(Clone, Copy)]
enum Algorithm {
    Argon2Aes = 0,
    /// Argon2 with ChaCha20, which Go clients choose on processors without AES instructions.
    Argon2ChaCha = 1,
    /// PBKDF2 with AES, which Go clients choose if they were built for FIPS 140.
    Pbkdf2Aes = 2,
}

/// The header fields of an encrypted MinIO admin body that, with the client's secret, determine its key.
#[derive(Clone, Copy)]
pub(super) struct KeyRecipe {
    salt: [u8; SALT_BYTES],
    algorithm: Algorithm,
}

impl KeyRecipe {
    /// The key parameters for encrypting the response to a MinIO admin request that is not encrypted itself.
    pub(super) const fn with_salt(salt: [u8; SALT_BYTES]) -> Self {
        let algorithm = Algorithm::Argon2Aes;
        Self { salt, algorithm }
    }

    /// Reads salt and algorithm from a sealed body. `None` if it is too short, or names an unknown algorithm.
    pub(super) fn of(sealed: &[u8]) -> Option<Self> {
        let (salt, rest) = sealed.split_first_chunk::<SALT_BYTES>()?;
        let (algorithm, rest) = rest.split_first()?;
        let algorithm = match *algorithm {
            0 => Algorithm::Argon2Aes,
            1 => Algorithm::Argon2ChaCha,
            2 => Algorithm::Pbkdf2Aes,
            _ => return None,
        };
        (rest.len() >= NONCE_BYTES + TAG_BYTES).then_some(Self { salt: *salt, algorithm })
    }

    /// Derives the key, which blocks the thread and needs 64 MiB. `None` if that memory cannot be allocated.
    pub(super) fn derive(self, secret: &str) -> Option<SealingKey> {
        let (mut key, secret) = ([0; 32], secret.as_bytes());
        if matches!(self.algorithm, Algorithm::Pbkdf2Aes) {
            pbkdf2::derive(PBKDF2_HMAC_SHA256, PBKDF2_ROUNDS, &self.salt, secret, &mut key);
        } else {
            let costs = Params::new(ARGON2_MEMORY_KIB, ARGON2_PASSES, ARGON2_LANES, None).ok()?;
            let argon2 = Argon2::new(argon2::Algorithm::Argon2id, Version::V0x13, costs);
            argon2.hash_password_into(secret, &self.salt, &mut key).ok()?;
        }
        Some(SealingKey { recipe: self, key })
    }
}

pub(super) struct SealingKey {
    recipe: KeyRecipe,
    key: [u8; 32],
}

impl SealingKey {
    /// Decrypts a body. `None` if it was sealed with another secret, or has been changed.
    pub(super) fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, fragments) = sealed.get(SALT_BYTES + 1..)?.split_first_chunk::<NONCE_BYTES>()?;
        let (cipher, mut plain) = (FragmentCipher::new(self, *nonce), Vec::new());
        let fragments = fragments.chunks(FRAGMENT_BYTES + TAG_BYTES);
        let count = fragments.len();
        for (number, fragment) in (1..).zip(fragments) {
            let ((nonce, associated), mut fragment) = (cipher.inputs(number, count), fragment.to_vec());
            plain.extend_from_slice(cipher.key.open_in_place(nonce, associated, &mut fragment).ok()?);
        }
        (count > 0).then_some(plain)
    }

    /// Encrypts a body. The nonce must be random.
    pub(super) fn seal(&self, nonce: [u8; NONCE_BYTES], plain: &[u8]) -> Vec<u8> {
        let cipher = FragmentCipher::new(self, nonce);
        let mut sealed = self.recipe.salt.to_vec();
        sealed.push(self.recipe.algorithm as u8);
        sealed.extend_from_slice(&nonce);
        // An empty body is encrypted as one empty fragment.
        let count = plain.len().div_ceil(FRAGMENT_BYTES).max(1);
        let mut fragments = plain.chunks(FRAGMENT_BYTES);
        for number in 1..=count {
            let ((nonce, associated), start) = (cipher.inputs(number, count), sealed.len());
            sealed.extend_from_slice(fragments.next().unwrap_or_default());
            let fragment = &mut sealed[start..];
            let tag = cipher.key.seal_in_place_separate_tag(nonce, associated, fragment);
            sealed.extend_from_slice(tag.expect("a fragment is short").as_ref());
        }
        sealed
    }
}

/// The cipher for the fragments of one encrypted MinIO admin body.
struct FragmentCipher {
    key: LessSafeKey,
    nonce: [u8; NONCE_BYTES],
    /// The authentication tag of an empty fragment with the number 0, which is never sent.
    first_tag: [u8; TAG_BYTES],
}

impl FragmentCipher {
    fn new(key: &SealingKey, nonce: [u8; NONCE_BYTES]) -> Self {
        let cipher = match key.recipe.algorithm {
            Algorithm::Argon2ChaCha => &CHACHA20_POLY1305,
            Algorithm::Argon2Aes | Algorithm::Pbkdf2Aes => &AES_256_GCM,
        };
        let key = LessSafeKey::new(UnboundKey::new(cipher, &key.key).expect("both ciphers take 32 bytes"));
        let tag = key.seal_in_place_separate_tag(numbered(nonce, 0), Aad::empty(), &mut []);
        let mut first_tag = [0; TAG_BYTES];
        first_tag.copy_from_slice(tag.expect("the fragment is empty").as_ref());
        Self { key, nonce, first_tag }
    }

    /// The nonce and the associated data of a fragment. Numbers begin with 1.
    fn inputs(&self, number: usize, count: usize) -> (Nonce, Aad<[u8; 1 + TAG_BYTES]>) {
        let mut associated = [if number == count { LAST_FRAGMENT } else { 0 }; 1 + TAG_BYTES];
        associated[1..].copy_from_slice(&self.first_tag);
        (numbered(self.nonce, number as u32), Aad::from(associated))
    }
}

fn numbered(nonce: [u8; NONCE_BYTES], number: u32) -> Nonce {
    let mut whole = [0; NONCE_BYTES + 4];
    whole[..NONCE_BYTES].copy_from_slice(&nonce);
    whole[NONCE_BYTES..].copy_from_slice(&number.to_le_bytes());
    Nonce::assume_unique_for_key(whole)
}

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};

    use super::*;

    // minio-py 7.2.20 has made these vectors from the secret `password`, with salt and nonce counting up from 0.
    const ARGON2_KEY: &str = "03e44ca29c27a748ad3679256cc347a618d7b21b9ebbe2349e80dc0b5c154e58";
    const HEADER_BYTES: usize = SALT_BYTES + 1 + NONCE_BYTES;

    fn hex(text: &str) -> Vec<u8> {
        hex_simd::decode_to_vec(text).unwrap()
    }

    fn counting<const N: usize>() -> [u8; N] {
        std::array::from_fn(|index| index as u8)
    }

    fn body(algorithm: u8, fragments: &[u8]) -> Vec<u8> {
        [&counting::<32>()[..], &[algorithm], &counting::<8>(), fragments].concat()
    }

    fn recipe(algorithm: u8) -> KeyRecipe {
        KeyRecipe::of(&body(algorithm, &[0; TAG_BYTES])).unwrap()
    }

    fn key(algorithm: u8) -> SealingKey {
        let (recipe, key) = (recipe(algorithm), hex(ARGON2_KEY).try_into().unwrap());
        SealingKey { recipe, key }
    }

    #[test]
    fn keys_are_those_that_clients_derive() {
        let derived = |algorithm| recipe(algorithm).derive("password").unwrap().key.to_vec();
        assert_eq!(derived(0), hex(ARGON2_KEY));
        // minio-py lacks PBKDF2, so this key is from Python's hashlib.
        let expected = "ec098f8007e3623156296172b3ef486ed61a37490f4811d675870a4a7f4267ba";
        assert_eq!(derived(2), hex(expected));
    }

    #[test]
    fn bodies_of_a_client_open_in_both_ciphers() {
        let aes = "7329ba39447ac989496af52f3b5bb3be28f74ba8eb45833397b114d32a9e3d8faf7957d8";
        let chacha = "f4ff161b78912ba2410f3447aa2540ea8446a9cea5e12ec454a5eb36ea6d28ff794e2075";
        for (algorithm, fragment) in [(0, aes), (1, chacha), (2, aes)] {
            let (sealed, plain) = (body(algorithm, &hex(fragment)), br#"{"status":"enabled"}"#);
            assert_eq!(key(algorithm).open(&sealed).unwrap(), plain);
            assert_eq!(key(algorithm).seal(counting(), plain), sealed);
        }
    }

    #[test]
    fn full_and_several_fragments_have_the_bytes_of_a_client() {
        for (algorithm, length, sha256) in [
            (
                0,
                16_384,
                "85242cb29283b7bf196834dc22eedfc521e9d18d7375f5a2bb4650197c1d1946",
            ),
            (
                0,
                40_000,
                "19fb5520e6b7135e75ae19ace66a3d07501c4c71264b0d361a73e4ddedff5306",
            ),
            (
                1,
                40_000,
                "e0012aaecc38286a11ad4bdf21b8f572e79cdb3dad38deb884fea14d305db5d6",
            ),
        ] {
            let plain = vec![b'x'; length];
            let sealed = key(algorithm).seal(counting(), &plain);
            assert_eq!(Sha256::digest(&sealed[HEADER_BYTES..]).to_vec(), hex(sha256));
            assert!(key(algorithm).open(&sealed) == Some(plain));
        }
    }

    #[test]
    fn a_cut_or_reordered_body_is_refused() {
        let (key, step) = (key(0), FRAGMENT_BYTES + TAG_BYTES);
        let mut sealed = key.seal(counting(), &b"x".repeat(40_000));
        for length in [0, HEADER_BYTES, HEADER_BYTES + step, sealed.len() - 1] {
            assert!(key.open(&sealed[..length]).is_none(), "{length}");
        }
        sealed[HEADER_BYTES..HEADER_BYTES + 2 * step].rotate_left(step);
        assert!(key.open(&sealed).is_none());
        assert!(KeyRecipe::of(&body(3, &[0; TAG_BYTES])).is_none() && KeyRecipe::of(&body(0, &[])).is_none());
        assert_eq!(key.open(&key.seal(counting(), b"")), Some(Vec::new()));
    }
}

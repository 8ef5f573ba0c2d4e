//! Checksums of transferred files.
//!
//! Pieces arrive in any order, so the checksum of the whole is combined from those of the pieces.
//! CRC64-NVME allows that, and `holdfast cp` stores it with each object. An object without it is
//! checked by its ETag, an MD5, which needs another pass over the file.

use std::fs::File;
use std::io::Result;
use std::os::unix::fs::FileExt;

use crc_fast::{CrcAlgorithm, Digest, checksum_combine};
use holdfast_digest::{Digest as _, Md5};
use holdfast_s3::encoding::binary::{base64, hex};

pub const CRC_HEADER: &str = "x-amz-checksum-crc64nvme";
const READ_BYTES: usize = 1 << 20;

pub fn crc_of(bytes: &[u8]) -> u64 {
    crc_fast::checksum(CrcAlgorithm::Crc64Nvme, bytes)
}

/// The CRC64-NVME of a body, encoded as the value of [`CRC_HEADER`].
pub fn crc_text(body: &[u8]) -> String {
    crc_base64(crc_of(body))
}

/// Encodes a CRC as the Base64 of its eight big-endian bytes.
pub fn crc_base64(crc: u64) -> String {
    base64(&crc.to_be_bytes())
}

/// The CRC64-NVME of consecutive byte ranges, combined from the CRC of each.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CombinedCrc {
    crc: u64,
    bytes: u64,
}

impl CombinedCrc {
    #[must_use]
    pub fn append(self, crc: u64, bytes: u64) -> Self {
        let crc = match (self.bytes, bytes) {
            (0, _) => crc,
            (_, 0) => self.crc,
            _ => checksum_combine(CrcAlgorithm::Crc64Nvme, self.crc, crc, bytes),
        };
        Self {
            crc,
            bytes: self.bytes + bytes,
        }
    }

    pub fn crc(self) -> u64 {
        self.crc
    }
}

/// Computes the CRC64-NVME of a byte range of a file. Fails if the file ends before the range does.
pub fn crc_of_range(file: &File, offset: u64, length: u64) -> Result<u64> {
    let mut digest = Digest::new(CrcAlgorithm::Crc64Nvme);
    read_in_blocks(file, offset, length, |piece| digest.update(piece))?;
    Ok(digest.finalize())
}

/// Whether a file has this ETag. `None` if the ETag is not an MD5. `parts`: the lengths of the
/// parts with which the object was uploaded.
pub fn has_etag(file: &File, etag: &str, parts: &[u64]) -> Result<Option<bool>> {
    let (digest, count) = match etag.split_once('-') {
        None => (etag, None),
        Some((digest, count)) => (digest, count.parse::<usize>().ok()),
    };
    let is_md5 = digest.len() == 32 && digest.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !is_md5 || etag.contains('-') && count != Some(parts.len()) {
        return Ok(None);
    }
    let found = if count.is_some() {
        let mut combined = Md5::new();
        let mut offset = 0;
        for length in parts {
            combined.update(md5_of_range(file, offset, *length)?);
            offset += length;
        }
        <[u8; 16]>::from(combined.finalize())
    } else {
        md5_of_range(file, 0, parts.iter().sum())?
    };
    Ok(Some(hex(&found).eq_ignore_ascii_case(digest)))
}

fn md5_of_range(file: &File, offset: u64, length: u64) -> Result<[u8; 16]> {
    let mut md5 = Md5::new();
    read_in_blocks(file, offset, length, |piece| md5.update(piece))?;
    Ok(md5.finalize().into())
}

fn read_in_blocks(file: &File, offset: u64, length: u64, mut take: impl FnMut(&[u8])) -> Result<()> {
    let mut buffer = vec![0; READ_BYTES.min(usize::try_from(length).unwrap_or(READ_BYTES))];
    let mut at = 0;
    while at < length {
        let wanted = buffer.len().min(usize::try_from(length - at).unwrap_or(READ_BYTES));
        file.read_exact_at(&mut buffer[..wanted], offset + at)?;
        take(&buffer[..wanted]);
        at += wanted as u64;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(bytes: &[u8]) -> File {
        let mut name = [0_u8; 8];
        getrandom::fill(&mut name).expect("random");
        let path = std::env::temp_dir().join(format!("holdfast-check-{:016x}", u64::from_ne_bytes(name)));
        std::fs::write(&path, bytes).expect("writes");
        let file = File::open(&path).expect("opens");
        std::fs::remove_file(&path).expect("removes");
        file
    }

    #[test]
    fn crc_text_is_what_s3_writes() {
        // The check value of CRC-64/NVME over "123456789" is ae8b14860a799888.
        assert_eq!(crc_text(b"123456789"), "rosUhgp5mIg=");
        assert_eq!(crc_base64(0), "AAAAAAAAAAA=");
        assert_eq!(crc_base64(u64::MAX), "//////////8=");
    }

    #[test]
    fn pieces_make_the_whole() {
        let bytes: Vec<u8> = (0..300_000_u32).map(|at| (at.wrapping_mul(at) >> 7) as u8).collect();
        let mut combined = CombinedCrc::default();
        for piece in [&bytes[..1], &[], &bytes[1..200_000], &bytes[200_000..]] {
            combined = combined.append(crc_of(piece), piece.len() as u64);
        }
        assert_eq!(combined.crc(), crc_of(&bytes));
        let file = file(&bytes);
        assert_eq!(
            crc_of_range(&file, 1, 199_999).expect("reads"),
            crc_of(&bytes[1..200_000])
        );
        assert!(crc_of_range(&file, 1, 300_000).is_err(), "it ends before");
    }

    #[test]
    fn etags_are_those_of_s3() {
        // md5("ab"), and md5(md5("a") || md5("b")), computed with another implementation.
        let file = file(b"ab");
        let has = |etag: &str, parts: &[u64]| has_etag(&file, etag, parts).expect("reads");
        assert_eq!(has("187ef4436122d1cc2f40dc2b92f0eba0", &[2]), Some(true));
        assert_eq!(has("187ef4436122d1cc2f40dc2b92f0eba1", &[2]), Some(false));
        assert_eq!(has("96e024ba2074fe77e8e965ba43a704be-2", &[1, 1]), Some(true));
        assert_eq!(has("96e024ba2074fe77e8e965ba43a704be-2", &[2]), None);
        assert_eq!(has("something else", &[2]), None);
    }
}

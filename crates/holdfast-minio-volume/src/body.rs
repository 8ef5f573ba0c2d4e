//! Reads the body of a version, block by block.
//!
//! **Invariant**: a block is returned only after its hash has matched. Where only an MD5 protects the body, its last
//! block is withheld unless that matches, so no reader of the whole body gets all of a damaged one.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;

use bytes::Bytes;
use highway::{HighwayHash, HighwayHasher, Key};
use holdfast_digest::{Digest, Md5};

use crate::files::VolumeFiles;
use crate::flaw::{FlawKind, VolumeFlaw};
use crate::version::{BodyPart, Protection, StoredVersion};

const HASH_BYTES: usize = 32;
/// Bytes that are read at once from a MinIO object that is a plain file, without block hashes.
const PLAIN_BLOCK_BYTES: u64 = 1 << 20;

/// The key of MinIO's HighwayHash checksums: the hash of the first 100 decimals of π, under a key of zeros.
static HASH_KEY: LazyLock<Key> = LazyLock::new(|| {
    let decimals =
        "1415926535897932384626433832795028841971693993751058209749445923078164062862089986280348253421170679";
    Key(HighwayHasher::new(Key([0; 4])).hash256(decimals.as_bytes()))
});

pub(crate) fn block_hash(block: &[u8]) -> [[u8; 8]; 4] {
    HighwayHasher::new(*HASH_KEY).hash256(block).map(u64::to_le_bytes)
}

/// The size of a body's blocks in its file, and the size of the hash before each block.
const fn framing(protection: Protection) -> (u64, u64) {
    match protection {
        Protection::BlockHashes { block_bytes } => (block_bytes, HASH_BYTES as u64),
        Protection::None | Protection::Md5(_) => (PLAIN_BLOCK_BYTES, 0),
    }
}

/// Opens the file of a part, and checks that it is long enough.
pub(crate) fn open_part(files: &VolumeFiles, part: &BodyPart, protection: Protection) -> Result<File, VolumeFlaw> {
    let file = (files.file(&part.file)?).ok_or_else(|| FlawKind::Damaged.at(&part.file, "is missing"))?;
    let length = file
        .metadata()
        .map_err(|error| VolumeFlaw::io(&part.file, &error))?
        .len();
    let (block_bytes, hash_bytes) = framing(protection);
    let hashes = part.size.div_ceil(block_bytes).saturating_mul(hash_bytes);
    let needed = part.offset.saturating_add(part.size).saturating_add(hashes);
    if length < needed {
        let why = format!("is cut short: it has {length} of {needed} bytes");
        return Err(FlawKind::Damaged.at(&part.file, why));
    }
    Ok(file)
}

pub(crate) struct BodyReader {
    /// The parts that have bytes left to read, the last one first, each with the range of those bytes.
    parts: Vec<(BodyPart, Range<u64>)>,
    file: Option<File>,
    protection: Protection,
    /// The running MD5 of the body. It is present only in a read of the whole body, because no other can check the MD5.
    md5: Option<Md5>,
    last_file: String,
}

impl BodyReader {
    pub(crate) fn new(version: &StoredVersion, range: Range<u64>) -> Self {
        let (mut parts, mut start) = (Vec::new(), 0);
        for part in &version.parts {
            let within = |position: u64| position.saturating_sub(start).min(part.size);
            if within(range.start) < within(range.end) {
                parts.push((part.clone(), within(range.start)..within(range.end)));
            }
            start = start.saturating_add(part.size);
        }
        parts.reverse();
        let has_md5 = matches!(version.protection, Protection::Md5(_)) && range == (0..version.size);
        Self {
            parts,
            file: None,
            protection: version.protection,
            md5: has_md5.then(Md5::new),
            last_file: version.parts.last().map(|part| part.file.clone()).unwrap_or_default(),
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.parts.is_empty()
    }

    /// Reads and verifies the next bytes of the body. They are empty only at its end.
    pub(crate) fn read(&mut self, files: &VolumeFiles) -> Result<Bytes, VolumeFlaw> {
        let bytes = self.read_block(files)?;
        self.md5.iter_mut().for_each(|md5| md5.update(&bytes));
        if let Protection::Md5(expected) = self.protection
            && let Some(md5) = self.md5.take_if(|_| self.parts.is_empty())
            && md5.finalize()[..] != expected
        {
            return Err(FlawKind::Damaged.at(&self.last_file, "does not match the ETag in its fs.json"));
        }
        Ok(bytes)
    }

    fn read_block(&mut self, files: &VolumeFiles) -> Result<Bytes, VolumeFlaw> {
        let Some((part, left)) = self.parts.last_mut() else {
            return Ok(Bytes::new());
        };
        let file = match self.file.take() {
            Some(file) => file,
            None => open_part(files, part, self.protection)?,
        };
        let (block_bytes, hash_bytes) = framing(self.protection);
        let index = left.start / block_bytes;
        let start = index * block_bytes;
        let length = block_bytes.min(part.size - start);
        let position = part.offset + start + index * hash_bytes;
        let mut block = vec![0; (hash_bytes + length) as usize];
        (file.read_exact_at(&mut block, position)).map_err(|error| VolumeFlaw::io(&part.file, &error))?;
        let mut block = Bytes::from(block);
        let hash = block.split_to(hash_bytes as usize);
        if !hash.is_empty() && hash != block_hash(&block).as_flattened() {
            let why = format!("does not match its checksum in the block at byte {position}");
            return Err(FlawKind::Damaged.at(&part.file, why));
        }
        let end = left.end.min(start + length);
        let wanted = block.slice((left.start - start) as usize..(end - start) as usize);
        left.start = end;
        if left.is_empty() {
            self.parts.pop();
        } else {
            self.file = Some(file);
        }
        Ok(wanted)
    }
}

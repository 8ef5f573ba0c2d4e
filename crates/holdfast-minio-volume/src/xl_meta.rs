//! Reads `xl.meta`, which lists the versions of a key, and holds their bodies if they are small.

use std::collections::HashMap;
use std::io::{self, Read, Seek};

use holdfast_s3::encoding::binary::{base64, hex};
use holdfast_s3::model::checksum::{Algorithm, Checksum};
use rmp::decode::{ValueReadError, read_bin_len, read_map_len, read_str_len, read_u32};
use xxhash_rust::xxh64::xxh64;

use crate::files::METADATA_BYTES_MAX;
use crate::flaw::{FlawKind, VolumeFlaw};
use crate::msgpack::Packed;
use crate::version::{BodyPart, NULL_VERSION, Protection, StoredVersion};

pub(crate) const XL_META: &str = "xl.meta";
/// The largest block size that an `xl.meta` may state, because each block is held in memory. MinIO writes blocks of 1
/// MiB.
const BLOCK_BYTES_MAX: u64 = 16 << 20;
/// The newest known format version of the entries in `xl.meta`.
const ENTRY_VERSION_MAX: u64 = 3;

/// The offset of each inline body in the file, by the id of its version.
type InlineOffsets = HashMap<Vec<u8>, u64>;

/// Reads the versions in an `xl.meta`, the newest first. `directory` is the path of the key's directory, and `exists`
/// checks whether the volume has a file.
pub(crate) fn read(
    file: &mut (impl Read + Seek),
    directory: &str,
    exists: &dyn Fn(&str) -> bool,
) -> Result<Vec<StoredVersion>, VolumeFlaw> {
    let path = format!("{directory}/{XL_META}");
    let entries = read_entries(file, &path)?;
    let mut inline = InlineOffsets::new();
    // Tolerates damage among the inline bodies, because it affects only the versions whose bodies are then missing.
    if let Some(flaw) = find_inline(file, &mut inline).err().map(|error| failed(&path, &error))
        && flaw.kind != FlawKind::Damaged
    {
        return Err(flaw);
    }
    // Entries that cannot be parsed are an unknown format and not damage, because their checksum has matched.
    parse_entries(&entries, directory, &inline, exists)
        .ok_or_else(|| FlawKind::UnknownFormat.at(&path, "lists versions in an unknown format"))
}

fn failed(path: &str, error: &io::Error) -> VolumeFlaw {
    match error.kind() {
        io::ErrorKind::InvalidData => FlawKind::Damaged.at(path, "is malformed"),
        _ => VolumeFlaw::io(path, error),
    }
}

fn io_error(error: ValueReadError) -> io::Error {
    match error {
        ValueReadError::InvalidMarkerRead(error) | ValueReadError::InvalidDataRead(error) => error,
        ValueReadError::TypeMismatch(_) => io::ErrorKind::InvalidData.into(),
    }
}

/// Reads exactly `length` bytes. Memory grows only with the bytes that exist, whatever length a damaged file states.
fn read_bytes(file: &mut impl Read, length: u32) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(METADATA_BYTES_MAX.min(length.into()))
        .read_to_end(&mut bytes)?;
    let is_whole = bytes.len() == length as usize;
    is_whole.then_some(bytes).ok_or(io::ErrorKind::UnexpectedEof.into())
}

fn read_entries(file: &mut impl Read, path: &str) -> Result<Vec<u8>, VolumeFlaw> {
    match read_bytes(file, 8).map_err(|error| failed(path, &error))?[..] {
        [b'X', b'L', b'2', b' ', 1, 0, 3, 0] => {}
        [b'X', b'L', b'2', b' ', a, b, c, d] => {
            let (major, minor) = (u16::from_le_bytes([a, b]), u16::from_le_bytes([c, d]));
            let why = format!("has the format version {major}.{minor}, and only 1.3 is known");
            return Err(FlawKind::UnknownFormat.at(path, why));
        }
        _ => return Err(FlawKind::Damaged.at(path, "does not begin with XL2")),
    }
    let mut read = || {
        let length = read_bin_len(file).map_err(io_error)?;
        Ok((read_bytes(file, length)?, read_u32(file).map_err(io_error)?))
    };
    let (entries, checksum) = read().map_err(|error| failed(path, &error))?;
    if xxh64(&entries, 0) as u32 != checksum {
        return Err(FlawKind::Damaged.at(path, "does not match its checksum"));
    }
    Ok(entries)
}

fn find_inline(file: &mut (impl Read + Seek), offsets: &mut InlineOffsets) -> io::Result<()> {
    if read_bytes(file, 1)? != [1] {
        return Err(io::ErrorKind::InvalidData.into());
    }
    for _ in 0..read_map_len(file).map_err(io_error)? {
        let id_length = read_str_len(file).map_err(io_error)?;
        let id = read_bytes(file, id_length)?;
        let length = read_bin_len(file).map_err(io_error)?;
        offsets.insert(id, file.stream_position()?);
        file.seek_relative(length.into())?;
    }
    Ok(())
}

fn parse_entries(
    mut input: &[u8],
    directory: &str,
    inline: &InlineOffsets,
    exists: &dyn Fn(&str) -> bool,
) -> Option<Vec<StoredVersion>> {
    let mut next = || Packed::read(&mut input);
    let (_header_version, entry_version, count) = (next()?.number()?, next()?.number()?, next()?.number()?);
    if entry_version > ENTRY_VERSION_MAX {
        return None;
    }
    let mut versions = Vec::new();
    for _ in 0..count {
        // Ignores each version's header, which only repeats some fields of its entry.
        let (_header, entry) = (next()?, Packed::read(&mut next()?.bytes()?)?);
        let version = match entry.get("Type").number()? {
            1 => parse_object(entry.get("V2Obj"), directory, inline, exists)?,
            2 => StoredVersion {
                is_marker: true,
                ..parse_version(entry.get("DelObj"))?
            },
            _ => return None,
        };
        // Skips MinIO's "free versions": markers that only remind it to delete a body in a remote tier, and that no
        // client sees.
        let is_free = version.metadata.contains_key("x-minio-internal-free-version");
        // Skips a version that a client has deleted, which MinIO keeps until it has replicated the deletion.
        let purge = version.text("x-minio-internal-purgestatus").unwrap_or_default();
        let is_deleted = purge.contains("PENDING") || purge.contains("FAILED");
        if !is_free && !is_deleted {
            versions.push(version);
        }
    }
    Some(versions)
}

/// Parses the fields of an `xl.meta` entry that objects and delete markers share.
fn parse_version(entry: &Packed<'_>) -> Option<StoredVersion> {
    let mut pairs = Vec::from_iter(
        ["MetaUsr", "MetaSys"]
            .into_iter()
            .flat_map(|map| entry.get(map).pairs()),
    );
    // Sorts the metadata, so that of two spellings of a name the one in lower case comes last and wins.
    pairs.sort_by_key(|(name, _)| *name);
    let pair = |(name, value): &(&[u8], Packed<'_>)| {
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        (name, value.bytes().unwrap_or_default().to_vec())
    };
    Some(StoredVersion {
        id: uuid(entry.get("ID"))?,
        modified_ms: entry.get("MTime").number()? / 1_000_000,
        metadata: pairs.into_iter().map(pair).collect(),
        ..StoredVersion::default()
    })
}

fn parse_object(
    entry: &Packed<'_>,
    directory: &str,
    inline: &InlineOffsets,
    exists: &dyn Fn(&str) -> bool,
) -> Option<StoredVersion> {
    let (mut version, path) = (parse_version(entry)?, format!("{directory}/{XL_META}"));
    version.flaw = version.transformation(&path);
    if version.flaw.is_some() {
        return Some(version);
    }
    let number = |name| entry.get(name).number();
    // Accepts only the layout of a single drive: one data shard without parity, hashed by HighwayHash.
    let is_plain = [number("EcM")?, number("EcN")?, number("CSumAlgo")?] == [1, 0, 1];
    let block_bytes = number("EcBSize").filter(|bytes| is_plain && (1..=BLOCK_BYTES_MAX).contains(bytes))?;
    version.protection = Protection::BlockHashes { block_bytes };
    version.checksum = version
        .metadata
        .get("x-minio-internal-crc")
        .and_then(|stored| checksum(stored));
    let has_flag = version.metadata.contains_key("x-minio-internal-inline-data");
    let data_directory = uuid(entry.get("DDir"))?;
    for (number, size) in entry.get("PartNums").items().iter().zip(entry.get("PartSizes").items()) {
        let (number, size) = (number.number()?, size.number()?);
        version.size = version.size.checked_add(size)?;
        let part_file = format!("{directory}/{data_directory}/part.{number}");
        let inline_offset = inline.get(version.id.as_bytes());
        // MinIO's CopyObject can lose the flag for inline data, or keep that of its source. If flag and data disagree,
        // the body is inline unless the part's file exists.
        let is_inline = match (has_flag, inline_offset) {
            (true, Some(_)) => true,
            (false, None) => false,
            _ => version.parts.is_empty() && !exists(&part_file),
        };
        let (file, offset) = match inline_offset {
            _ if !is_inline => (part_file, 0),
            _ if !version.parts.is_empty() => return None,
            Some(offset) => (path.clone(), *offset),
            None => {
                let why = format!("lacks the body of version {}", version.id);
                version.flaw = (size > 0).then(|| FlawKind::Damaged.at(&path, why));
                (path.clone(), 0)
            }
        };
        version.parts.push(BodyPart { file, offset, size });
    }
    (number("Size")? == version.size).then_some(version)
}

fn uuid(value: &Packed<'_>) -> Option<String> {
    let id: [u8; 16] = value.bytes()?.try_into().ok()?;
    if id == [0; 16] {
        return Some(NULL_VERSION.to_owned());
    }
    Some([0..4, 4..6, 6..8, 8..10, 10..16].map(|group| hex(&id[group])).join("-"))
}

/// Parses the S3 checksum that MinIO has stored for a client: flags, the digest, and the number of parts if it had
/// several.
fn checksum(mut stored: &[u8]) -> Option<Checksum> {
    const MULTIPART: u64 = 1 << 6;
    const FULL_OBJECT: u64 = 1 << 9;
    const ALGORITHMS: [(u64, Algorithm, usize); 5] = [
        (1 << 1, Algorithm::Sha256, 32),
        (1 << 2, Algorithm::Sha1, 20),
        (1 << 3, Algorithm::Crc32, 4),
        (1 << 4, Algorithm::Crc32c, 4),
        (1 << 8, Algorithm::Crc64Nvme, 8),
    ];
    let flags = varint(&mut stored)?;
    let (_, algorithm, length) = ALGORITHMS.into_iter().find(|(flag, ..)| flags & flag != 0)?;
    let mut value = base64(stored.split_off(..length)?);
    // Appends the number of parts to a composite checksum, except for CRC-64, of which S3 has no composite form.
    if flags & (MULTIPART | FULL_OBJECT) == MULTIPART && algorithm != Algorithm::Crc64Nvme {
        value = format!("{value}-{}", varint(&mut stored)?);
    }
    Some(Checksum { algorithm, value })
}

/// Reads a variable-length integer (unsigned LEB128): seven bits in each byte, the lowest first.
fn varint(input: &mut &[u8]) -> Option<u64> {
    let last = input.iter().take(9).position(|byte| byte & 0x80 == 0)?;
    let groups = input.split_off(..=last)?.iter().rev();
    Some(groups.fold(0, |number, byte| number << 7 | u64::from(byte & 0x7f)))
}

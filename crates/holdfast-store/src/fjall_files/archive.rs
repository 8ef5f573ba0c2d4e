//! The container of fjall's tables, blob files and version files: named sections, a table of contents, and a trailer.
//!
//! fjall's own reader allocates by a count in the table of contents before it verifies the checksum. So one flipped
//! bit there could abort the process.

use std::ops::Range;

use xxhash_rust::xxh3::xxh3_128;

use crate::fields::Fields;

/// The first bytes of the trailer of fjall's files: the magic, the version, and xxh3 as the kind of checksum.
const TRAILER_START: [u8; 6] = *b"SFA!\x01\0";
const TRAILER_BYTES: usize = 38;
const CONTENTS_START: [u8; 4] = *b"TOC!";

/// The verified table of contents of a file, of which `tail` has the last bytes.
pub(super) fn contents(tail: &[u8], file_bytes: u64) -> Option<&[u8]> {
    let (before, trailer) = tail.split_last_chunk::<TRAILER_BYTES>()?;
    let mut fields = Fields(trailer);
    (fields.take()? == TRAILER_START).then_some(())?;
    let (checksum, offset) = (fields.u128()?, fields.u64()?);
    let contents = before.get(offset.checked_sub(file_bytes - tail.len() as u64)? as usize..)?;
    (xxh3_128(contents) == checksum).then_some(contents)
}

/// The byte range of a named section in one of fjall's files, or `None` if the file is damaged.
pub(crate) fn section(file: &[u8], name: &str) -> Option<Range<usize>> {
    let mut fields = Fields(contents(file, file.len() as u64)?);
    (fields.take()? == CONTENTS_START).then_some(())?;
    for _ in 0..fields.u32()? {
        let (offset, length, name_bytes) = (fields.u64()? as usize, fields.u64()? as usize, fields.u16()?);
        if fields.slice(name_bytes.into())? == name.as_bytes() {
            return Some(offset..offset.checked_add(length)?).filter(|range| range.end <= file.len());
        }
    }
    None
}

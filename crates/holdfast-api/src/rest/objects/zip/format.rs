//! The records of a zip archive that is written front to back, without compression (PKWARE's APPNOTE 6.3.10, §4.3).
//!
//! A checksum is known only after the body, so it follows in a data descriptor. Sizes, offsets and counts that exceed
//! the classic fields use zip64 (§4.5.3).
//!
//! Readers of streams, such as Java's `ZipInputStream`, take a descriptor only after a deflated body, which marks its own
//! end. So bodies are framed as deflate's non-compressed blocks (RFC 1951, §3.2.4).
//!
//! The `zip` crate is not used, because it keeps several hundred bytes for each entry, writes the whole central
//! directory in one call, and completes the archive when it is dropped after a failure.

use bytes::{BufMut, BytesMut};
use holdfast_s3::encoding::time::amz_date;

/// Marks a field whose value is in the zip64 record.
const IN_ZIP64: u64 = u32::MAX as u64;
/// The flags of a zip entry. Bit 3: a data descriptor follows the body. Bit 11: the name is UTF-8.
const FLAGS: u16 = 1 << 3 | 1 << 11;
const METHOD_DEFLATE: u16 = 8;
/// The size of every deflate block but the last: the largest possible. So an entry's length is known in advance.
const BLOCK_BYTES: u64 = u16::MAX as u64;
const BLOCK_HEADER_BYTES: u64 = 5;
const VERSION_CLASSIC: u16 = 20;
const VERSION_ZIP64: u16 = 45;
/// The zip field "version made by". It names Unix, so that the entries' file modes apply.
const MADE_BY: u16 = 3 << 8 | VERSION_ZIP64;
const FILE_ATTRIBUTES: u32 = 0o100_644 << 16;
/// A folder's Unix mode, and in the low byte the directory flag of MS-DOS.
const FOLDER_ATTRIBUTES: u32 = 0o040_755 << 16 | 0x10;

/// What a zip's records say about an entry, apart from its name.
#[derive(Clone, Copy, Debug)]
pub(super) struct ZipEntry {
    /// The offset in the archive at which the entry's local header begins.
    pub(super) offset: u64,
    pub(super) size: u64,
    pub(super) modified_s: u32,
    /// The CRC-32 of the entry's body, which is known once the body has been sent.
    pub(super) crc: u32,
}

impl ZipEntry {
    pub(super) fn put_local_header(&self, name: &str, out: &mut BytesMut) {
        // Readers take a zip64 field in the local header as the sign that the data descriptor has 8-byte sizes.
        let (size, zip64) = if self.is_large() {
            (IN_ZIP64, &[0, 0][..])
        } else {
            (0, &[][..])
        };
        let extra = self.extra_fields(zip64);
        out.put_slice(b"PK\x03\x04");
        self.put_shared_fields(0, [size; 2], out);
        out.put_u16_le(name.len() as u16);
        out.put_u16_le(extra.len() as u16);
        out.put_slice(name.as_bytes());
        out.put_slice(&extra);
    }

    /// Writes the part of a zip entry's body that begins at `offset`, as deflate blocks.
    pub(super) fn put_body(&self, mut offset: u64, mut bytes: &[u8], out: &mut BytesMut) {
        while !bytes.is_empty() {
            let in_block = offset % BLOCK_BYTES;
            if in_block == 0 {
                put_block_header(self.size.saturating_sub(offset), out);
            }
            let (head, rest) = bytes.split_at(bytes.len().min((BLOCK_BYTES - in_block) as usize));
            out.put_slice(head);
            (offset, bytes) = (offset + head.len() as u64, rest);
        }
    }

    pub(super) fn put_descriptor(&self, out: &mut BytesMut) {
        // Even an empty body needs a final deflate block.
        if self.size == 0 {
            put_block_header(0, out);
        }
        out.put_slice(b"PK\x07\x08");
        out.put_u32_le(self.crc);
        for size in [self.deflated_size(), self.size] {
            out.put_uint_le(size, if self.is_large() { 8 } else { 4 });
        }
    }

    pub(super) fn put_central_header(&self, name: &str, out: &mut BytesMut) {
        let mut zip64 = vec![self.size, self.deflated_size(), self.offset];
        zip64.retain(|value| *value >= IN_ZIP64);
        let extra = self.extra_fields(&zip64);
        out.put_slice(b"PK\x01\x02");
        out.put_u16_le(MADE_BY);
        self.put_shared_fields(self.crc, [self.deflated_size(), self.size], out);
        out.put_u16_le(name.len() as u16);
        out.put_u16_le(extra.len() as u16);
        // Zeros for the comment's length, the disk's number and the internal attributes.
        out.put_bytes(0, 6);
        let is_folder = name.ends_with('/');
        out.put_u32_le(if is_folder { FOLDER_ATTRIBUTES } else { FILE_ATTRIBUTES });
        out.put_u32_le(self.offset.min(IN_ZIP64) as u32);
        out.put_slice(name.as_bytes());
        out.put_slice(&extra);
    }

    fn deflated_size(&self) -> u64 {
        self.size + BLOCK_HEADER_BYTES * self.size.div_ceil(BLOCK_BYTES).max(1)
    }

    /// Whether the data descriptor has 8-byte sizes. Java 17 expects them exactly when the length overflows 4 bytes.
    fn is_large(&self) -> bool {
        self.deflated_size() > IN_ZIP64
    }

    fn put_shared_fields(&self, crc: u32, sizes: [u64; 2], out: &mut BytesMut) {
        let needs_zip64 = self.deflated_size().max(self.offset) >= IN_ZIP64;
        out.put_u16_le(if needs_zip64 { VERSION_ZIP64 } else { VERSION_CLASSIC });
        out.put_u16_le(FLAGS);
        out.put_u16_le(METHOD_DEFLATE);
        out.put_u32_le(dos_time(self.modified_s));
        out.put_u32_le(crc);
        for size in sizes {
            out.put_u32_le(size.min(IN_ZIP64) as u32);
        }
    }

    /// Encodes an entry's extra fields: zip64's, and Info-ZIP's `UT` with Unix seconds, as MS-DOS time has no zone.
    fn extra_fields(&self, zip64: &[u64]) -> Vec<u8> {
        let mut extra = Vec::new();
        if !zip64.is_empty() {
            extra.put_u16_le(1);
            extra.put_u16_le(size_of_val(zip64) as u16);
            extra.extend(zip64.iter().flat_map(|value| value.to_le_bytes()));
        }
        extra.put_slice(b"UT\x05\x00\x01");
        extra.put_u32_le(self.modified_s);
        extra
    }
}

/// Begins the next deflate block of a body that has `left_bytes` to go.
fn put_block_header(left_bytes: u64, out: &mut BytesMut) {
    let (is_last, length) = (left_bytes <= BLOCK_BYTES, left_bytes.min(BLOCK_BYTES) as u16);
    out.put_u8(is_last.into());
    out.put_u16_le(length);
    out.put_u16_le(!length);
}

/// Writes the records that end a zip. Its central directory lies at `directory` and has `count` entries.
pub(super) fn put_end(count: u64, directory: std::ops::Range<u64>, out: &mut BytesMut) {
    let directory_bytes = directory.end - directory.start;
    if count >= u16::MAX.into() || directory.end >= IN_ZIP64 {
        out.put_slice(b"PK\x06\x06");
        // 44 is the length of the rest of the zip64 end record.
        out.put_u64_le(44);
        out.put_u16_le(MADE_BY);
        out.put_u16_le(VERSION_ZIP64);
        // The leading 0 fills the two disk numbers of the zip64 end record.
        for value in [0, count, count, directory_bytes, directory.start] {
            out.put_u64_le(value);
        }
        out.put_slice(b"PK\x06\x07");
        out.put_u32_le(0);
        out.put_u64_le(directory.end);
        out.put_u32_le(1);
    }
    out.put_slice(b"PK\x05\x06");
    out.put_u32_le(0);
    for _on_this_disk_and_in_all in 0..2 {
        out.put_u16_le(count.min(u16::MAX.into()) as u16);
    }
    out.put_u32_le(directory_bytes.min(IN_ZIP64) as u32);
    out.put_u32_le(directory.start.min(IN_ZIP64) as u32);
    out.put_u16_le(0);
}

/// Converts Unix seconds into the date and time of MS-DOS, in UTC. Its years begin in 1980.
fn dos_time(unix_s: u32) -> u32 {
    const START_OF_1980_S: u32 = 315_532_800;
    let text = amz_date(unix_s.max(START_OF_1980_S).into());
    let field = |digits: std::ops::Range<usize>| text[digits].parse::<u32>().unwrap_or_default();
    let date = (field(0..4) - 1980) << 9 | field(4..6) << 5 | field(6..8);
    date << 16 | field(9..11) << 11 | field(11..13) << 5 | field(13..15) >> 1
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Seek, SeekFrom, Write};

    use super::*;

    /// The large body is a hole in a sparse file, so the test writes only a few blocks.
    #[test]
    fn another_reader_finds_entries_beyond_4_gib() {
        let path = std::env::temp_dir().join(format!("holdfast-zip64-{}.zip", std::process::id()));
        let mut file = std::fs::File::create_new(&path).unwrap();
        std::fs::remove_file(path).unwrap();
        let large = ZipEntry {
            offset: 0,
            size: 5 << 30,
            modified_s: 1_767_323_046,
            crc: 0,
        };
        let mut out = BytesMut::new();
        large.put_local_header("large", &mut out);
        file.write_all(&out.split()).unwrap();
        let hole_end = file.seek(SeekFrom::Current(large.deflated_size() as i64)).unwrap();
        large.put_descriptor(&mut out);
        let small = ZipEntry {
            offset: hole_end + out.len() as u64,
            size: 9,
            crc: 0xCBF4_3926,
            ..large
        };
        small.put_local_header("small", &mut out);
        small.put_body(0, b"123456789", &mut out);
        small.put_descriptor(&mut out);
        let start = hole_end + out.len() as u64;
        large.put_central_header("large", &mut out);
        small.put_central_header("small", &mut out);
        put_end(2, start..hole_end + out.len() as u64, &mut out);
        file.write_all(&out).unwrap();

        let mut archive = zip::ZipArchive::new(file).unwrap();
        assert_eq!(archive.by_name("large").unwrap().size(), 5 << 30);
        let (mut entry, mut text) = (archive.by_name("small").unwrap(), String::new());
        entry.read_to_string(&mut text).unwrap();
        assert_eq!(text, "123456789");
        assert_eq!(entry.last_modified().unwrap().to_string(), "2026-01-02 03:04:06");
    }
}

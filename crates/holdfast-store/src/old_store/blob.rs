//! Reads the values that lsm-tree has separated from their keys.
//!
//! A table points to one by three LEB128 numbers: its offset, its file, and its length. There it has a header (`BLOB`,
//! xxh3 of key and value `u128`, and 18 bytes that the pointer makes redundant), the key, and the value.

use std::path::Path;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use super::damage::{Findings, RowLoss};
use super::recovery::{BitCorrector, read_range};
use crate::fields::Fields;

const HEADER_BYTES: usize = 38;

/// Reads a row's stored value from a blob file, and corrects a flipped bit if it can. `is_sound` verifies the row's own
/// checksum.
pub(super) fn read(
    keyspace: &Path,
    key: &[u8],
    pointer: &[u8],
    is_sound: &dyn Fn(&[u8]) -> bool,
    corrector: &BitCorrector,
    findings: &Findings,
) -> Option<Bytes> {
    let mut fields = Fields(pointer);
    let (offset, file, length) = (leb128(&mut fields)?, leb128(&mut fields)?, leb128(&mut fields)?);
    let path = keyspace.join("blobs").join(file.to_string());
    let value_at = HEADER_BYTES + key.len();
    let value = read_range(&path, offset, value_at + length as usize).and_then(|blob| {
        if is_sound(&blob[value_at..]) {
            return Some(blob.slice(value_at..));
        }
        let corrected = corrector.correct(&blob, blob_length)?.slice(value_at..);
        let what = format!("a flipped bit in the value at byte {offset} was corrected");
        findings.note(&path, what, RowLoss::None);
        Some(corrected).filter(|value| is_sound(value))
    });
    if value.is_none() {
        findings.note(&path, "bodies of small objects in it are unreadable", RowLoss::Rows);
    }
    value
}

/// The length of `blob`, if it is exactly one blob with a matching checksum.
fn blob_length(blob: &[u8]) -> Option<usize> {
    let mut fields = Fields(blob);
    let (_magic, checksum) = (fields.take::<4>()?, fields.u128()?);
    (xxh3_128(blob.get(HEADER_BYTES..)?) == checksum).then_some(blob.len())
}

fn leb128(fields: &mut Fields<'_>) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let [byte] = fields.take()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

//! Parses a batch of fjall's journal.
//!
//! The layout is that of fjall 3: start (tag 1, count `u32`, sequence number `u64`), items (tag 2, kind,
//! compression, keyspace `u64`, key length `u16`, value length `u32`, stored length `u32`, key,
//! value), end (tag 3, xxh3 of the items, `FJL` 3). The checksum does not cover the sequence number.

use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64;

use crate::fields::Fields;

const TAG_START: u8 = 1;
const TAG_ITEM: u8 = 2;
const TAG_END: u8 = 3;
const KIND_VALUE: u8 = 0;
const TRAILER: [u8; 4] = *b"FJL\x03";
/// Length of a journal batch's header: the tag, the count of items and the sequence number.
pub(crate) const START_BYTES: usize = 13;

/// The length in the journal of a batch of `item_count` items, whose keys and values have `payload_bytes` in all.
pub(crate) const fn length_of(item_count: usize, payload_bytes: usize) -> u64 {
    const ITEM_HEADER_BYTES: usize = 21;
    const END_BYTES: usize = 13;
    match item_count {
        // An empty batch takes no space, because fjall does not write it.
        0 => 0,
        _ => (START_BYTES + item_count * ITEM_HEADER_BYTES + payload_bytes + END_BYTES) as u64,
    }
}

/// A change of one row. The ranges are positions in the bytes of its batch.
pub(crate) struct Item {
    /// fjall's number for the keyspace of the changed row.
    pub keyspace: u64,
    pub key: Range<usize>,
    /// The position of the row's new value, or `None` if the row is removed.
    pub value: Option<Range<usize>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Parsed {
    Whole {
        seqno: u64,
        length: usize,
    },
    /// The batch is structurally complete, but its checksum does not match.
    Mismatch {
        length: usize,
    },
    /// The bytes are not the start of a well-formed batch.
    Broken,
    /// The input ends in the middle of a journal batch.
    Truncated,
}

/// The sequence number of the batch that begins with these bytes.
pub(crate) fn seqno_of(bytes: &[u8]) -> Option<u64> {
    let mut fields = Fields(bytes);
    let [tag, ..] = fields.take::<5>()?;
    fields.u64().filter(|_| tag == TAG_START)
}

/// The length of the batch at the start of `bytes`, or `None` unless it is complete and intact.
pub(crate) fn whole_length(bytes: &[u8]) -> Option<usize> {
    match parse(bytes, |_| {}) {
        Parsed::Whole { length, .. } => Some(length),
        _ => None,
    }
}

/// Parses the batch at the beginning of `bytes`. Its items are visited before the checksum is verified.
pub(crate) fn parse(bytes: &[u8], mut visit: impl FnMut(Item)) -> Parsed {
    let mut fields = Fields(bytes);
    let position = |fields: &Fields<'_>| bytes.len() - fields.0.len();
    let mut parse = || {
        if fields.take()? != [TAG_START] {
            return Some(Parsed::Broken);
        }
        let (count, seqno) = (fields.u32()?, fields.u64()?);
        for _ in 0..count {
            // This store never clears a keyspace, so a batch has only items.
            let [TAG_ITEM, kind, _compression] = fields.take()? else {
                return Some(Parsed::Broken);
            };
            let (keyspace, key_bytes) = (fields.u64()?, usize::from(fields.u16()?));
            let (_value_bytes, stored_bytes) = (fields.u32()?, fields.u32()? as usize);
            let key = position(&fields)..position(&fields) + key_bytes;
            fields.slice(key_bytes + stored_bytes)?;
            let value = (kind == KIND_VALUE).then(|| key.end..key.end + stored_bytes);
            visit(Item { keyspace, key, value });
        }
        let items = &bytes[START_BYTES..position(&fields)];
        let ([tag], checksum, trailer) = (fields.take()?, fields.u64()?, fields.take()?);
        let length = position(&fields);
        Some(match (tag, trailer) {
            (TAG_END, TRAILER) if checksum == xxh3_64(items) => Parsed::Whole { seqno, length },
            (TAG_END, TRAILER) => Parsed::Mismatch { length },
            _ => Parsed::Broken,
        })
    };
    parse().unwrap_or(Parsed::Truncated)
}

/// Encodes a journal batch as fjall writes it, for tests.
#[cfg(test)]
pub(crate) fn encode(seqno: u64, items: &[(&[u8], &[u8])]) -> Vec<u8> {
    let mut bytes = vec![TAG_START];
    bytes.extend_from_slice(&u32::try_from(items.len()).expect("few").to_le_bytes());
    bytes.extend_from_slice(&seqno.to_le_bytes());
    for (key, value) in items {
        bytes.extend_from_slice(&[TAG_ITEM, KIND_VALUE, 0]);
        bytes.extend_from_slice(&7_u64.to_le_bytes());
        bytes.extend_from_slice(&u16::try_from(key.len()).expect("short").to_le_bytes());
        let length = u32::try_from(value.len()).expect("short").to_le_bytes();
        bytes.extend_from_slice(&[&length, &length, *key, *value].concat());
    }
    let checksum = xxh3_64(&bytes[START_BYTES..]);
    [&bytes, &[TAG_END][..], &checksum.to_le_bytes(), &TRAILER].concat()
}

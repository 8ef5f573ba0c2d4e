//! Where a key lives: its position on the ring, its partition, and the keys of its rows (rule B6).
//!
//! The object row is also the index row. Rows are sorted by `[partition][bucket][shard][key]`, so a
//! partition is one contiguous range of every keyspace, and a listing cannot miss a key that a get
//! would find. The records of versions lie behind all ordinary keys of their shard.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::types::bucket::{BucketSettings, Copies};
use crate::types::ids::{BucketId, Dot, ObjectKey, Partition, Position, UploadId, VersionId};

/// The largest base-2 logarithm of Q, the number of partitions, which is thus at most 65,536 (rule L1).
pub const PARTITION_BITS_MAX: u8 = 16;

/// The place of one key: all that is needed to find its rows on a node.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Place {
    pub partition: Partition,
    pub bucket: BucketId,
    pub shard: u16,
    pub key: String,
    /// The version whose record is meant. Uploads and rounds belong to the null version's place.
    pub version: VersionId,
}

/// The byte that precedes the object key in the row key of a version. No UTF-8 key begins with it.
pub(crate) const VERSION_TAG: u8 = 0xfe;

/// The length in bytes of the prefix `[partition][bucket][shard]` of a row key.
pub(crate) const SHARD_PREFIX_BYTES: usize = BUCKET_PREFIX_BYTES + 2;

/// The length in bytes of the prefix `[partition][bucket]` of a row key.
pub(crate) const BUCKET_PREFIX_BYTES: usize = 2 + 8;

impl Place {
    /// The [`Copies`] by which the homes of this place are looked up, given the N in its bucket's row.
    pub(crate) const fn copies(&self, n: u8) -> Copies {
        Copies::of(self.bucket, n)
    }

    /// The place of a key in a bucket with these settings, on a ring of 2^`partition_bits`
    /// partitions.
    #[must_use]
    pub fn of(settings: &BucketSettings, key: &str, partition_bits: u8) -> Self {
        let shard = shard_of(key, settings.shards);
        let partition = partition_of(shard_position(settings.id, shard, settings.shards), partition_bits);
        Self {
            partition,
            bucket: settings.id,
            shard,
            key: key.to_string(),
            version: VersionId::NULL,
        }
    }

    /// The place of another version of this key.
    #[must_use]
    pub fn of_version(&self, version: VersionId) -> Self {
        Self {
            version,
            ..self.clone()
        }
    }

    /// The place of the null version, which stands for the whole key.
    #[must_use]
    pub fn of_key(&self) -> Self {
        self.of_version(VersionId::NULL)
    }

    /// Builds the row key `[partition][bucket][shard][tag][key]`, which is the same for all versions of the key.
    pub(crate) fn tagged_key(&self, tag: u8) -> Vec<u8> {
        let mut row = shard_prefix(self.partition, self.bucket, self.shard);
        row.reserve(self.key.len() + 43);
        row.push(tag);
        push_escaped(&mut row, &self.key);
        row.extend_from_slice(&[0, 0]);
        row
    }

    #[must_use]
    pub fn of_object(settings: &BucketSettings, object: &ObjectKey, partition_bits: u8) -> Self {
        Self::of(settings, &object.key, partition_bits)
    }

    #[must_use]
    pub fn object_key(&self) -> ObjectKey {
        ObjectKey {
            bucket: self.bucket,
            key: self.key.clone(),
        }
    }

    /// The key of the record's row in `Rows`, which is also the prefix of its rows in all other keyspaces.
    #[must_use]
    pub fn row_key(&self) -> Vec<u8> {
        if !self.version.is_null() {
            let mut row = self.tagged_key(VERSION_TAG);
            row.extend_from_slice(&self.version.0.to_be_bytes());
            return row;
        }
        let mut row = shard_prefix(self.partition, self.bucket, self.shard);
        push_escaped(&mut row, &self.key);
        row.extend_from_slice(&[0, 0]);
        row
    }

    #[must_use]
    pub fn body_key(&self, dot: Dot) -> Vec<u8> {
        let mut row = self.row_key();
        row.extend_from_slice(&dot.actor.0.to_be_bytes());
        row.extend_from_slice(&dot.life.0.to_be_bytes());
        row.extend_from_slice(&dot.tick.0.to_be_bytes());
        row
    }

    #[must_use]
    pub fn upload_key(&self, upload: UploadId) -> Vec<u8> {
        let mut row = self.row_key();
        row.extend_from_slice(&upload.0.to_be_bytes());
        row
    }

    #[must_use]
    pub fn part_key(&self, upload: UploadId, number: u16) -> Vec<u8> {
        let mut row = self.upload_key(upload);
        row.extend_from_slice(&number.to_be_bytes());
        row
    }

    /// Parses a place from the beginning of a row key. Also returns the rest of that key, which is empty in `Rows`.
    #[must_use]
    pub fn parse(row: &[u8]) -> Option<(Self, &[u8])> {
        if row.get(SHARD_PREFIX_BYTES) != Some(&VERSION_TAG) {
            return Self::parse_key_at(row, SHARD_PREFIX_BYTES);
        }
        let (place, rest) = Self::parse_tagged(row)?;
        let (id, rest) = rest.split_first_chunk()?;
        let version = VersionId(u128::from_be_bytes(*id));
        (!version.is_null()).then_some((Self { version, ..place }, rest))
    }

    /// Reads what [`Self::tagged_key`] wrote, and returns what follows it.
    pub(crate) fn parse_tagged(row: &[u8]) -> Option<(Self, &[u8])> {
        Self::parse_key_at(row, SHARD_PREFIX_BYTES + 1)
    }

    fn parse_key_at(row: &[u8], at: usize) -> Option<(Self, &[u8])> {
        let partition = Partition(u16::from_be_bytes(row.get(..2)?.try_into().ok()?));
        let bucket = BucketId(u64::from_be_bytes(row.get(2..10)?.try_into().ok()?));
        let shard = u16::from_be_bytes(row.get(10..SHARD_PREFIX_BYTES)?.try_into().ok()?);
        let (key, rest) = take_escaped(row.get(at..)?)?;
        Some((
            Self {
                partition,
                bucket,
                shard,
                key,
                version: VersionId::NULL,
            },
            rest,
        ))
    }
}

/// The partition and bucket at the beginning of a row's key.
pub(crate) fn bucket_of_row(row: &[u8]) -> Option<(Partition, BucketId)> {
    let partition = Partition(u16::from_be_bytes(row.get(..2)?.try_into().ok()?));
    let bucket = BucketId(u64::from_be_bytes(row.get(2..BUCKET_PREFIX_BYTES)?.try_into().ok()?));
    Some((partition, bucket))
}

/// The index shard that holds a key.
#[must_use]
pub fn shard_of(key: &str, shards: u16) -> u16 {
    let hash = blake3::hash(key.as_bytes());
    (first_u64(&hash) % u64::from(shards.max(1))) as u16
}

/// Position of an index shard: `hash(bucket id) + i · 2⁶⁴/shards`, wrapping.
#[must_use]
pub fn shard_position(bucket: BucketId, shard: u16, shards: u16) -> Position {
    let base = first_u64(&blake3::hash(&bucket.0.to_be_bytes()));
    let step = ((1u128 << 64) / u128::from(shards.max(1))) as u64;
    Position(base.wrapping_add(step.wrapping_mul(u64::from(shard))))
}

/// The partition of a position: its top bits.
#[must_use]
pub fn partition_of(position: Position, partition_bits: u8) -> Partition {
    if partition_bits == 0 {
        return Partition(0);
    }
    Partition((position.0 >> (64 - u32::from(partition_bits))) as u16)
}

/// The prefix `[partition][bucket][shard]` of all row keys of one index shard.
#[must_use]
pub fn shard_prefix(partition: Partition, bucket: BucketId, shard: u16) -> Vec<u8> {
    let mut row = Vec::with_capacity(64);
    row.extend_from_slice(&partition.0.to_be_bytes());
    row.extend_from_slice(&bucket.0.to_be_bytes());
    row.extend_from_slice(&shard.to_be_bytes());
    row
}

/// The first row key at or after `key` within a shard. `key` may be any prefix of keys.
#[must_use]
pub fn seek_key(partition: Partition, bucket: BucketId, shard: u16, key: &str) -> Vec<u8> {
    let mut row = shard_prefix(partition, bucket, shard);
    push_escaped(&mut row, key);
    row
}

/// An object key as it appears in its row key after the shard's prefix: escaped and terminated.
#[must_use]
pub(crate) fn escaped(key: &str) -> Vec<u8> {
    let mut row = Vec::with_capacity(key.len() + 2);
    push_escaped(&mut row, key);
    row.extend_from_slice(&[0, 0]);
    row
}

/// The lowest byte string above all that begin with `prefix`, or an empty one if there is none.
#[must_use]
pub fn after_prefix(mut prefix: Vec<u8>) -> Vec<u8> {
    while let Some(last) = prefix.pop() {
        if last < u8::MAX {
            prefix.push(last + 1);
            return prefix;
        }
    }
    prefix
}

/// Appends an object key to a row key, with each 00 escaped as 00 FF. The caller ends the key with 00 00. This keeps
/// the byte order, and no key's row key is a prefix of another key's.
fn push_escaped(row: &mut Vec<u8>, key: &str) {
    for byte in key.bytes() {
        row.push(byte);
        if byte == 0 {
            row.push(0xff);
        }
    }
}

fn take_escaped(bytes: &[u8]) -> Option<(String, &[u8])> {
    // Few keys contain a zero, so the usual key is copied in one piece.
    let mut at = bytes.iter().position(|byte| *byte == 0)?;
    let mut key = bytes[..at].to_vec();
    loop {
        match (*bytes.get(at)?, bytes.get(at + 1)) {
            (0, Some(0)) => return Some((String::from_utf8(key).ok()?, &bytes[at + 2..])),
            (0, Some(0xff)) => {
                key.push(0);
                at += 2;
            }
            (0, _) => return None,
            (byte, _) => {
                key.push(byte);
                at += 1;
            }
        }
    }
}

pub(crate) fn first_u64(hash: &blake3::Hash) -> u64 {
    let bytes = hash.as_bytes();
    u64::from_be_bytes([
        bytes[0], bytes[1], bytes[2], bytes[3], bytes[4], bytes[5], bytes[6], bytes[7],
    ])
}

/// The lowest byte string that sorts after `key`.
#[must_use]
pub fn after_key(key: &[u8]) -> Vec<u8> {
    let mut next = key.to_vec();
    next.push(0);
    next
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};

    use super::*;

    fn place(key: &str) -> Place {
        Place {
            partition: Partition(3),
            bucket: BucketId(9),
            shard: 1,
            key: key.to_string(),
            version: Default::default(),
        }
    }

    proptest! {
        #[test]
        fn row_keys_keep_the_order_of_keys(a in ".{0,12}", b in ".{0,12}") {
            prop_assert_eq!(place(&a).row_key().cmp(&place(&b).row_key()), a.as_bytes().cmp(b.as_bytes()));
        }

        #[test]
        fn row_keys_can_be_read_back(key in ".{0,40}", id in any::<u128>()) {
            let place = place(&key);
            let row = place.upload_key(UploadId(id));
            let (read, rest) = Place::parse(&row).expect("own key");
            prop_assert_eq!(&read, &place);
            prop_assert_eq!(rest, &id.to_be_bytes()[..]);
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in any::<Vec<u8>>()) {
            let _ = Place::parse(&bytes);
        }

        #[test]
        fn after_prefix_is_above_all_that_begin_so(prefix in any::<Vec<u8>>(), rest in any::<Vec<u8>>()) {
            let mut extended = prefix.clone();
            extended.extend(rest);
            let after = after_prefix(prefix);
            prop_assert!(after.is_empty() || extended < after);
        }
    }

    #[test]
    fn shards_of_a_bucket_are_spread_over_the_ring() {
        let mut partitions: Vec<u16> = (0..16)
            .map(|shard| partition_of(shard_position(BucketId(7), shard, 16), 10).0)
            .collect();
        partitions.sort_unstable();
        let gaps: Vec<u16> = partitions.windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert!(gaps.iter().all(|gap| *gap == 64), "{gaps:?}");
    }
}

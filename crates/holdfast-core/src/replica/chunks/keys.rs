//! Encodes the key that names a chunk in comparisons and hints. The keys sort as a disk's chunk index does.

use alloc::vec::Vec;

use crate::types::ids::{ChunkId, PartId, Partition};

/// The length of a chunk's key, `[partition][part id][index]`.
const CHUNK_KEY_BYTES: usize = 2 + 16 + 4;

/// The key of a chunk in a comparison.
pub(crate) fn chunk_key(partition: Partition, id: ChunkId) -> Vec<u8> {
    let mut key = Vec::with_capacity(CHUNK_KEY_BYTES);
    key.extend_from_slice(&partition.0.to_be_bytes());
    key.extend_from_slice(&id.part.0.to_be_bytes());
    key.extend_from_slice(&id.index.to_be_bytes());
    key
}

/// The highest possible chunk id of a partition that sorts before a key, or `None` if there is none.
pub(crate) fn last_chunk_before(partition: Partition, from: &[u8]) -> Option<ChunkId> {
    from.strip_prefix(&partition.0.to_be_bytes())?;
    let mut key = from.to_vec();
    key.resize(CHUNK_KEY_BYTES, 0);
    let (_, first) = parse_chunk_key(&key)?;
    if from.len() > CHUNK_KEY_BYTES {
        return Some(first);
    }
    let index = first.index.checked_sub(1);
    index.map(|index| ChunkId { index, ..first }).or_else(|| {
        let part = PartId(first.part.0.checked_sub(1)?);
        let index = u32::MAX;
        Some(ChunkId { part, index })
    })
}

/// Undoes [`chunk_key`].
pub(crate) fn parse_chunk_key(key: &[u8]) -> Option<(Partition, ChunkId)> {
    if key.len() != CHUNK_KEY_BYTES {
        return None;
    }
    let partition = Partition(u16::from_be_bytes(key[..2].try_into().ok()?));
    let part = PartId(u128::from_be_bytes(key[2..18].try_into().ok()?));
    Some((
        partition,
        ChunkId {
            part,
            index: u32::from_be_bytes(key[18..].try_into().ok()?),
        },
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::place::after_key;

    #[test]
    fn chunk_keys_can_be_read_back() {
        let id = ChunkId {
            part: PartId(7),
            index: 9,
        };
        assert_eq!(parse_chunk_key(&chunk_key(Partition(3), id)), Some((Partition(3), id)));
        assert_eq!(parse_chunk_key(b"short"), None);
        let chunk = |part, index| ChunkId {
            part: PartId(part),
            index,
        };
        let before = |from: &[u8]| last_chunk_before(Partition(3), from);
        assert_eq!(before(&chunk_key(Partition(3), id)), Some(chunk(7, 8)));
        assert_eq!(before(&chunk_key(Partition(3), chunk(7, 0))), Some(chunk(6, u32::MAX)));
        assert_eq!(before(&after_key(&chunk_key(Partition(3), id))), Some(id));
        assert_eq!(before(&[0, 3, 1]), Some(chunk((1 << 120) - 1, u32::MAX)));
        assert_eq!((before(&[0, 3]), before(&[0, 2, 9]), before(&[])), (None, None, None));
    }
}

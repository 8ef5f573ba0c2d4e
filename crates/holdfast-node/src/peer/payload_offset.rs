//! Chooses where in memory a payload is received, so that the store can write it without a copy.
//!
//! The message cannot be decoded before its payload has arrived, so this is a guess from its head. A
//! wrong guess costs one copy and nothing else.

use holdfast_core::wire::format::message::piece_to_store;

/// The best offset of the payload within a page, if the head asks this node to store a copy or a fragment.
pub(super) fn page_offset(head: &[u8], payload_bytes: usize) -> Option<usize> {
    let (header, piece) = piece_to_store(Some(head).filter(|_| payload_bytes > 0)?)?;
    Some(holdfast_store::piece_body_offset(&header.owner, piece, header.length))
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::ids::{BucketId, ChunkId, ObjectKey, PartId, Partition};
    use holdfast_core::types::storage::ChunkHeader;
    use holdfast_core::wire::format::message::encode;
    use holdfast_core::wire::message::{Envelope, Message, MessageHeader, OpId};

    use super::*;

    #[test]
    fn the_guess_fits_the_encoding_of_a_chunk() {
        let owner = ObjectKey {
            bucket: BucketId(1),
            key: "k".repeat(300),
        };
        let expected = holdfast_store::body_offset(&owner, 4);
        let id = ChunkId {
            part: PartId(2),
            index: 3,
        };
        let message = Message::WriteChunk {
            op: OpId(5),
            header: ChunkHeader {
                id,
                partition: Partition(6),
                owner,
                length: 4,
                commit_deadline_ms: 7,
            },
            body: "body".into(),
            stands_for: Vec::new(),
        };
        let header = MessageHeader::default();
        let (head, payload) = encode(&Envelope { header, message });
        assert_eq!(page_offset(&head, payload.len()), Some(expected));
    }
}

//! Encrypts (*seals*) and decrypts (*opens*) a body block by block, with AES-256-GCM. A block's number is its nonce, so
//! a range needs only its own blocks, and a block in another place fails to decrypt.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use aws_lc_rs::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce};
use bytes::Bytes;
use holdfast_core::types::ids::PartId;
use holdfast_core::types::sealed::{PLAIN_BLOCK_BYTES, SEALED_BLOCK_BYTES, TAG_BYTES, sealed_bytes};
use holdfast_core::wire::request::ReadFault;

use super::object_key::BodyKey;

fn nonce(block: u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[4..].copy_from_slice(&block.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

/// Moves bytes from `from` into `block` until that has `length` bytes. Returns whether the block is full.
fn fill(block: &mut Vec<u8>, length: u64, from: &mut Bytes) -> bool {
    let taken = from.split_to(from.len().min(length as usize - block.len()));
    block.reserve(taken.len() + TAG_BYTES as usize);
    block.extend_from_slice(&taken);
    block.len() as u64 == length
}

/// Encrypts one part of a body, block by block.
pub(crate) struct BlockSealer {
    cipher: LessSafeKey,
    number: u64,
    block: Vec<u8>,
}

impl BlockSealer {
    pub(crate) fn new(key: &BodyKey, part: PartId) -> Self {
        Self {
            cipher: key.cipher(part),
            number: 0,
            block: Vec::new(),
        }
    }

    /// Consumes plaintext, and returns the next full encrypted block. `None` when `plain` is used up.
    pub(crate) fn next(&mut self, plain: &mut Bytes) -> Option<Bytes> {
        fill(&mut self.block, PLAIN_BLOCK_BYTES, plain).then(|| self.flush())
    }

    /// Encrypts the buffered bytes as one block. Only the last block of a part may be short.
    pub(crate) fn flush(&mut self) -> Bytes {
        let mut block = std::mem::take(&mut self.block);
        if !block.is_empty() {
            self.cipher
                .seal_in_place_append_tag(nonce(self.number), Aad::empty(), &mut block)
                .expect("a block is short");
            self.number += 1;
        }
        block.into()
    }
}

/// Decrypts a range of a body, block by block.
pub(crate) struct BlockOpener {
    key: Arc<BodyKey>,
    /// The ids and plaintext sizes of the parts that have bytes in `rest`. A slow download may keep 10,000 for hours.
    parts: VecDeque<(PartId, u64)>,
    /// The plaintext that has still to be returned, counted from the start of the first of `parts`.
    rest: Range<u64>,
    /// The cipher of the first of `parts`, once it was needed.
    cipher: Option<LessSafeKey>,
    block: Vec<u8>,
}

impl BlockOpener {
    /// Builds the decryptor from all parts and their plaintext sizes. Also returns the ciphertext range to read.
    pub(crate) fn new(
        key: Arc<BodyKey>,
        all: impl IntoIterator<Item = (PartId, u64)>,
        wanted: &Range<u64>,
    ) -> (Self, Range<u64>) {
        let all = all.into_iter();
        let (mut parts, mut rest, mut stored) = (VecDeque::with_capacity(all.size_hint().0), 0..0, 0..0);
        let (mut plain_at, mut sealed_at) = (0, 0);
        for (id, size) in all {
            let range = wanted.start.saturating_sub(plain_at)..wanted.end.saturating_sub(plain_at).min(size);
            if !range.is_empty() {
                if parts.is_empty() {
                    rest = range.start..wanted.end - plain_at;
                    stored.start = sealed_at + range.start / PLAIN_BLOCK_BYTES * SEALED_BLOCK_BYTES;
                }
                stored.end = sealed_at + sealed_bytes(range.end.next_multiple_of(PLAIN_BLOCK_BYTES).min(size));
                parts.push_back((id, size));
            }
            (plain_at, sealed_at) = (plain_at + size, sealed_at + sealed_bytes(size));
        }
        parts.shrink_to_fit();
        (
            Self {
                key,
                parts,
                rest,
                cipher: None,
                block: Vec::new(),
            },
            stored,
        )
    }

    /// Decrypts the next block, and returns its wanted bytes. `None`: `sealed` is used up, or the range is complete.
    pub(crate) fn next(&mut self, sealed: &mut Bytes) -> Option<Result<Bytes, ReadFault>> {
        let (id, size) = *self.parts.front()?;
        let number = self.rest.start / PLAIN_BLOCK_BYTES;
        let from = number * PLAIN_BLOCK_BYTES;
        let length = PLAIN_BLOCK_BYTES.min(size - from);
        let mut block = fill(&mut self.block, length + TAG_BYTES, sealed).then(|| std::mem::take(&mut self.block))?;
        let cipher = self.cipher.get_or_insert_with(|| self.key.cipher(id));
        if cipher.open_in_place(nonce(number), Aad::empty(), &mut block).is_err() {
            return Some(Err(ReadFault::Damaged));
        }
        let wanted = (self.rest.start - from) as usize..(self.rest.end - from).min(length) as usize;
        self.rest.start = from + length;
        if self.rest.start >= self.rest.end.min(size) {
            self.parts.pop_front();
            self.rest = 0..self.rest.end.saturating_sub(size);
            self.cipher = None;
        }
        Some(Ok(Bytes::from(block).slice(wanted)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: u64 = PLAIN_BLOCK_BYTES;
    const PARTS: [(PartId, u64); 4] = [
        (PartId(1), 2 * BLOCK + 1),
        (PartId(2), BLOCK),
        (PartId(3), 0),
        (PartId(4), 5),
    ];
    const SIZE: u64 = 3 * BLOCK + 6;

    fn plain() -> Bytes {
        (0..SIZE).map(|at| (at % 251) as u8).collect()
    }

    fn sealed() -> Vec<u8> {
        let (mut rest, mut blocks) = (plain(), Vec::new());
        for (id, size) in PARTS {
            let (mut sealer, mut part) = (BlockSealer::new(&BodyKey::fixed(7), id), rest.split_to(size as usize));
            blocks.extend(std::iter::from_fn(|| sealer.next(&mut part)));
            blocks.push(sealer.flush());
        }
        blocks.concat()
    }

    fn open(key: u8, sealed: &[u8], range: Range<u64>) -> Result<Vec<u8>, ReadFault> {
        let (mut opener, stored) = BlockOpener::new(Arc::new(BodyKey::fixed(key)), PARTS, &range);
        let mut opened = Vec::new();
        for mut piece in sealed[stored.start as usize..stored.end as usize]
            .chunks(50_000)
            .map(Bytes::copy_from_slice)
        {
            while let Some(block) = opener.next(&mut piece) {
                opened.extend_from_slice(&block?);
            }
        }
        Ok(opened)
    }

    #[test]
    fn every_range_around_the_ends_of_blocks_and_parts_opens() {
        let (plain, sealed) = (plain(), sealed());
        let ends = [
            0,
            1,
            BLOCK - 1,
            BLOCK,
            2 * BLOCK,
            2 * BLOCK + 1,
            2 * BLOCK + 2,
            3 * BLOCK + 1,
            SIZE - 1,
            SIZE,
        ];
        for (at, from) in ends.into_iter().enumerate() {
            for to in &ends[at..] {
                assert!(
                    open(7, &sealed, from..*to).unwrap() == plain[from as usize..*to as usize],
                    "{from}..{to}"
                );
            }
        }
    }

    #[test]
    fn another_key_a_changed_bit_and_a_moved_block_do_not_open() {
        let (mut flipped, mut moved, block) = (sealed(), sealed(), SEALED_BLOCK_BYTES as usize);
        flipped[9] ^= 1;
        moved.copy_within(block..2 * block, 0);
        for (key, sealed) in [(8, sealed()), (7, flipped), (7, moved)] {
            assert_eq!(open(key, &sealed, 0..1), Err(ReadFault::Damaged));
        }
    }

    /// The download of an encrypted object with 10,000 parts kept a list of 1 MiB, which nothing was charged for.
    #[test]
    fn an_opener_keeps_32_bytes_for_each_part_of_its_range() {
        for count in [1_u64, 10_000] {
            let all = (0..10_000).map(|id| (PartId(id), BLOCK));
            let (opener, _) = BlockOpener::new(Arc::new(BodyKey::fixed(7)), all, &(0..count * BLOCK));
            let heap_bytes = opener.parts.capacity() * size_of_val(&opener.parts[0]);
            assert!(heap_bytes as u64 <= 32 * count, "{heap_bytes}");
        }
    }
}

//! Fingerprints of the chunks on this disk, for comparisons (rule A1).
//!
//! The store writes and removes chunks on threads of its own. So only the last reading of each
//! partition's chunks is cached, and it is dropped when a chunk of the partition changes.

use alloc::collections::BTreeMap;

use crate::replica::chunks::keys::{chunk_key, last_chunk_before};
use crate::replica::chunks::{Chunks, PieceClass};
use crate::replica::step::Step;
use crate::types::erasure::Piece;
use crate::types::fingerprint::{Digest, Fingerprint, KeyRange};
use crate::types::ids::Partition;
use crate::types::storage::{ReadError, StoredChunk};
use crate::wire::load::{Load, RowLoader};
use crate::wire::message::Refusal;

/// Chunk headers read from the store at a time.
pub(crate) const HEADERS_AT_ONCE: usize = 256;

/// Loads the headers of a partition's chunks in a range, as this module reads them. Returns how many were read.
pub(in crate::replica) fn load_headers(loader: &mut dyn RowLoader, partition: Partition, range: &KeyRange) -> usize {
    let (mut after, mut count) = (last_chunk_before(partition, &range.from), 0);
    loop {
        let headers = loader.chunks(partition, after, HEADERS_AT_ONCE);
        (after, count) = (headers.last().map(|last| last.header.id), count + headers.len());
        let is_within = after.is_some_and(|last| range.to.is_empty() || chunk_key(partition, last) < range.to);
        if headers.len() < HEADERS_AT_ONCE || !is_within {
            return count;
        }
    }
}

impl Chunks<'_> {
    /// What [`Self::sums`] reads for the first of these partitions, until they hold `count_max` chunks.
    pub(crate) fn load_for_sums(&self, partitions: impl Iterator<Item = Partition>, count_max: usize) -> Load {
        let unknown = partitions.filter(|of| !self.state.sums.contains_key(of));
        Load::chunks(unknown.map(|of| (of, KeyRange::default())).collect(), count_max)
    }

    /// The fingerprints of a partition's chunks, if they need not be read.
    pub(crate) fn known_sums(&self, partition: Partition) -> Option<&[(PieceClass, Fingerprint)]> {
        self.state.sums.get(&partition).map(|sums| &**sums)
    }

    /// How many chunks a partition has, if their headers can be read.
    pub(crate) fn count(&mut self, partition: Partition) -> u64 {
        let by_class = self.sums(partition);
        by_class.map_or(0, |by_class| by_class.iter().map(|(_, sum)| sum.count).sum())
    }

    /// The fingerprints of a partition's chunks, by class.
    pub(crate) fn sums(&mut self, partition: Partition) -> Result<&[(PieceClass, Fingerprint)], Refusal> {
        if !self.state.sums.contains_key(&partition) {
            let by_class = self.read_sums(partition, None, &|_| true)?;
            self.state.sums.insert(partition, by_class.into_iter().collect());
        }
        Ok(&self.state.sums[&partition])
    }

    /// Counts the cached fingerprints that do not match the disk. Only tests call this.
    pub(crate) fn count_wrong(&self) -> Result<u64, ReadError> {
        let mut wrong = 0;
        for (partition, by_class) in &self.state.sums {
            let on_disk = self.read_sums(*partition, None, &|_| true).map_err(|_| ReadError::Io)?;
            wrong += u64::from(!on_disk.into_iter().eq(by_class.iter().copied()));
        }
        Ok(wrong)
    }

    /// The class of each piece, and its digest in comparisons. All fragments of a stripe have the same one, so
    /// their homes agree although their bytes differ (rule E5). That of a copy is zero, as older members expect.
    pub(crate) fn classes<'c>(&self, chunk: &'c StoredChunk) -> impl Iterator<Item = (PieceClass, Digest)> + use<'c> {
        let blocks = chunk.header.length / self.config().block_bytes;
        let ks = self.layout().codes_in_use().map(|code| code.k());
        let k_max = ks.filter(|k| u32::from(*k) <= blocks).max().unwrap_or(0);
        chunk.pieces.iter().map(move |stored| {
            let (bucket, piece) = (chunk.header.owner.bucket, stored.piece);
            let digest = if piece == Piece::Copy { 0 } else { stored.digest.0 };
            (
                PieceClass { bucket, piece, k_max },
                Digest(u128::from(digest).to_be_bytes()),
            )
        })
    }

    /// Reads the headers of a partition's chunks, or of those in a range of keys.
    pub(crate) fn read_sums(
        &self,
        partition: Partition,
        within: Option<&KeyRange>,
        wanted: &dyn Fn(PieceClass) -> bool,
    ) -> Result<BTreeMap<PieceClass, Fingerprint>, Refusal> {
        let hash = self.config().fingerprint_key;
        let mut sums: BTreeMap<PieceClass, Fingerprint> = BTreeMap::new();
        let mut after = within.and_then(|range| last_chunk_before(partition, &range.from));
        loop {
            let headers = self.io().storage.chunks(partition, after, HEADERS_AT_ONCE)?;
            let is_end = headers.len() < HEADERS_AT_ONCE;
            for chunk in headers {
                after = Some(chunk.header.id);
                let key = chunk_key(partition, chunk.header.id);
                if within.is_some_and(|range| !range.to.is_empty() && key >= range.to) {
                    return Ok(sums);
                }
                let is_within = within.is_none_or(|range| range.contains(&key));
                for (class, digest) in self.classes(&chunk).filter(|(class, _)| is_within && wanted(*class)) {
                    sums.entry(class).or_default().add(hash.row(&key, digest));
                }
            }
            if is_end {
                return Ok(sums);
            }
        }
    }
}

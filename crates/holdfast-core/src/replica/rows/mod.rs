//! The rows that this node holds as a home: records with their small bodies, uploads and their parts, and
//! the counts of buckets.
//!
//! `copies.rs` reads and merges records, `multipart.rs` uploads, and `shard_walk.rs` lists keys with `skips.rs`.
//! `counts.rs` and `sibling_counts.rs` count objects and bytes. `moved.rs` serves changes of the layout,
//! and `replaced_writes.rs` recognises late retries. `versions` has the index of versions.

pub(crate) mod copies;
pub(crate) mod counts;
pub(crate) mod held;
pub(crate) mod moved;
pub(crate) mod multipart;
pub(crate) mod replaced_writes;
pub(crate) mod shard_range;
pub(crate) mod shard_walk;
mod sibling_counts;
pub(crate) mod size_sample;
mod skips;
pub(crate) mod versions;

use alloc::collections::{BTreeMap, BTreeSet};

use crate::replica::buckets::Buckets;
use crate::replica::disk::Disk;
use crate::replica::fingerprints::Fingerprints;
use crate::replica::garbage::Garbage;
use crate::replica::layouts::Layouts;
use crate::replica::rows::replaced_writes::ReplacedWrites;
use crate::types::ids::{BucketId, Partition};
use crate::types::place::Place;
use crate::wire::request::ObjectCount;

/// What a node keeps in memory of its rows.
#[derive(Default)]
pub(super) struct RowCache {
    /// The cached counts of objects and bytes, by partition and bucket.
    counts: BTreeMap<(Partition, BucketId), ObjectCount>,
    /// The cached counts of the siblings that their key's newest sibling hides, by partition and bucket.
    sibling_counts: BTreeMap<(Partition, BucketId), ObjectCount>,
    /// The object counts that are estimates until a damaged row is repaired. Another home counts meanwhile.
    guessed_counts: BTreeSet<(Partition, BucketId)>,
    /// Recent client writes that this node stored and that were overwritten since, to recognise retries (rule D7).
    replaced_writes: ReplacedWrites,
    /// The damaged keys whose last repair has read all other homes in vain, with the layout of that repair (rule U2).
    beyond_repair: BTreeMap<Place, moved::BeyondRepair>,
}

/// Reads, merges, lists and counts the rows that this node holds as a home.
pub(crate) struct Rows<'a> {
    pub(super) garbage: Garbage<'a>,
    state: &'a mut RowCache,
}

impl<'a> Rows<'a> {
    pub(super) const fn new(garbage: Garbage<'a>, state: &'a mut RowCache) -> Self {
        Self { garbage, state }
    }

    pub(crate) const fn replaced_writes(&self) -> &ReplacedWrites {
        &self.state.replaced_writes
    }

    const fn layouts_mut(&mut self) -> &mut Layouts<'a> {
        &mut self.garbage.layouts
    }

    const fn disk(&self) -> &Disk<'a> {
        &self.garbage.layouts.disk
    }

    const fn disk_mut(&mut self) -> &mut Disk<'a> {
        &mut self.garbage.layouts.disk
    }

    const fn fingerprints_mut(&mut self) -> &mut Fingerprints<'a> {
        &mut self.garbage.layouts.disk.fingerprints
    }

    const fn buckets(&self) -> &Buckets<'a> {
        &self.garbage.layouts.disk.fingerprints.chunks.buckets
    }

    const fn buckets_mut(&mut self) -> &mut Buckets<'a> {
        &mut self.garbage.layouts.disk.fingerprints.chunks.buckets
    }
}

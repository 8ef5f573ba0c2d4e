//! Estimates what each member sends to each other one in a change.
//!
//! **Weak**: bytes are estimated from the sizes of the stores, as if all partitions were equally full
//! and all buckets had the largest N. Stores also hold deleted data that are not freed yet. Only
//! coded buckets and a bucket whose N changes are counted by themselves, and a converting bucket counts as converted.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::layout::{DEFAULT_COPIES, MemberRole};
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{NodeId, Partition};

use super::{NamedBucket, PlannedChange, largest_n, partition_counts};
use crate::layout_change::shares::StorageForm;

/// A group of buckets whose data move in the same way.
pub(super) struct BucketGroup {
    /// The buckets' N before the change, and after it.
    n: [u8; 2],
    /// The buckets' erasure code, if any. Fragments move by their slots, so N does not matter then.
    code: Option<Code>,
    /// The size of one copy of one partition.
    pub(super) partition_bytes: Option<u64>,
}

/// The partitions and bytes that a change moves, by sender and receiver.
type MemberTransfers = BTreeMap<(NodeId, NodeId), (BTreeSet<Partition>, u64)>;

impl PlannedChange<'_> {
    /// Groups the buckets: one group for each bucket whose N changes, one for each code, and one for all others.
    pub(super) fn bucket_groups(&self) -> Vec<BucketGroup> {
        let (mut groups, mut others) = (Vec::new(), Vec::<NamedBucket<'_>>::new());
        let mut coded = BTreeMap::<Code, u64>::new();
        for (name, row) in self.buckets {
            if let Some((code, bytes)) = self
                .before
                .target_code(row.copies())
                .zip(self.bucket_bytes.get(&row.id))
            {
                *coded.entry(code).or_default() += bytes;
                continue;
            }
            match self.next.n_of(self.next.chunk_copies(row.copies())) {
                [old, new] if old == new => others.push((name, *row)),
                _ => groups.push(BucketGroup {
                    n: self.next.chunk_n(row.copies()),
                    code: None,
                    partition_bytes: self
                        .bucket_bytes
                        .get(&row.id)
                        .map(|bytes| bytes.div_ceil(self.next.partition_count() as u64)),
                }),
            }
        }
        let n = largest_n(self.next, &others);
        groups.extend(coded.into_iter().map(|(code, bytes)| BucketGroup {
            n,
            code: Some(code),
            partition_bytes: Some(bytes.div_ceil(self.next.partition_count() as u64)),
        }));
        let partition_bytes = self.partition_bytes(n, &groups);
        groups.push(BucketGroup {
            n,
            code: None,
            partition_bytes,
        });
        groups
    }

    /// Estimates a partition's size from the members' stores, less the bucket groups that are `counted` already.
    fn partition_bytes(&self, n: [u8; 2], counted: &[BucketGroup]) -> Option<u64> {
        let stores: BTreeMap<NodeId, u64> = self
            .members
            .iter()
            .filter(|(node, space)| !space.is_refilling && self.before.role(**node) != Some(MemberRole::Spare))
            .filter(|(node, _)| !self.before.is_witness(**node) && self.before.old_witness() != Some(**node))
            .filter_map(|(node, space)| Some((*node, space.stored_bytes?)))
            .collect();
        let partitions = |n| -> u64 {
            let counts = partition_counts(self.before, n);
            stores.keys().filter_map(|node| Some(counts.get(node)?[0])).sum()
        };
        let known = counted.iter().filter_map(|group| {
            let Some(code) = group.code else {
                return Some(group.partition_bytes? * partitions(group.n));
            };
            let shares = StorageForm::Coded(code).shares(self.before);
            let share: f64 = stores.keys().filter_map(|node| shares.get(node)).sum();
            Some((share * (group.partition_bytes? * self.before.partition_count() as u64) as f64) as u64)
        });
        stores
            .values()
            .sum::<u64>()
            .saturating_sub(known.sum())
            .checked_div(partitions(n))
    }

    /// Estimates who sends how much to whom. The first home that holds a chunk sends it (rule L5).
    pub(super) fn transfers(&self, groups: &[BucketGroup]) -> MemberTransfers {
        let mut transfers = MemberTransfers::new();
        for group in groups {
            if let Some(code) = group.code {
                self.add_fragment_transfers(&mut transfers, code, group.partition_bytes.unwrap_or(0));
                continue;
            }
            for partition in self.before.partitions() {
                let old: Vec<NodeId> = self.before.old_homes(partition, group.n[0]).collect();
                let new = self.next.new_homes(partition, group.n[1]);
                let Some(from) = new
                    .iter()
                    .chain(&old)
                    .find(|home| old.contains(home) && self.up.contains(*home))
                else {
                    continue;
                };
                for to in new.iter().filter(|home| !old.contains(home)) {
                    let (partitions, bytes) = transfers.entry((*from, *to)).or_default();
                    partitions.insert(partition);
                    *bytes += group.partition_bytes.unwrap_or(0);
                }
            }
        }
        self.add_record_transfers(&mut transfers);
        transfers
    }

    /// Estimates what a new witness receives: the records of each partition of which it is no home yet (rule W1).
    fn add_record_transfers(&self, transfers: &mut MemberTransfers) {
        let Some(witness) = self.next.witness() else { return };
        let partition_bytes = self
            .record_bytes
            .unwrap_or(0)
            .div_ceil(self.next.partition_count() as u64);
        for partition in self.before.partitions() {
            let old: Vec<NodeId> = self.before.old_homes(partition, DEFAULT_COPIES).collect();
            if !old.contains(&witness)
                && let Some(from) = old.iter().find(|home| self.up.contains(*home))
            {
                let (partitions, bytes) = transfers.entry((*from, witness)).or_default();
                partitions.insert(partition);
                *bytes += partition_bytes;
            }
        }
    }

    /// Estimates the transfers of fragments. A new home fetches its fragment from the slot's last member, or without
    /// that member reads k others and stores one. Only the stored one counts, because the same figure decides whether
    /// the data fit.
    fn add_fragment_transfers(&self, transfers: &mut MemberTransfers, code: Code, partition_bytes: u64) {
        let [old, new] = [self.before, self.next].map(|layout| layout.planned_slots(code));
        for partition in self.before.partitions() {
            let sources = old.of(partition);
            for (from, to) in sources.iter().zip(new.of(partition)).filter(|(from, to)| from != to) {
                let from = from
                    .iter()
                    .chain(sources.iter().flatten())
                    .find(|home| self.up.contains(*home));
                if let Some((from, to)) = from.zip(*to) {
                    let (partitions, bytes) = transfers.entry((*from, to)).or_default();
                    partitions.insert(partition);
                    *bytes += partition_bytes / u64::from(code.k());
                }
            }
        }
    }
}

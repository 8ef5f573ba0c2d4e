//! Computes fingerprints and lists of the rows in a range that this node and a peer should both hold (rule A1).

use alloc::vec::Vec;

use crate::replica::fingerprints::{Fingerprints, compared_digest, end_of_scan, load_whole};
use crate::replica::step::Step;
use crate::types::fingerprint::{Digest, Fingerprint, KeyRange, together};
use crate::types::ids::{BucketId, NodeId, Partition};
use crate::types::place::{BUCKET_PREFIX_BYTES, after_key, after_prefix, bucket_of_row};
use crate::types::storage::{Space, Visit};
use crate::wire::load::Load;
use crate::wire::message::{RangeRows, Refusal};

impl Fingerprints<'_> {
    /// Whether this node and `peer` may both be homes of a bucket's keys in a partition. An unknown bucket counts until
    /// it proves lost, because a peer that knows it would otherwise conclude that it lacks no row (rule B8).
    pub(crate) fn both_hold(&self, peer: NodeId, partition: Partition, bucket: BucketId) -> bool {
        let are_homes = |n| self.layout().are_both_old_homes([self.me(), peer], partition, n);
        (self.buckets().known_n(bucket)).map_or_else(|| !self.buckets().is_lost(bucket), are_homes)
    }

    /// Whether the fingerprints of a range have been computed since the start.
    pub(crate) fn knows(&self, space: Space, range: &KeyRange) -> bool {
        self.state.segments(space).is_some_and(|segments| segments.knows(range))
    }

    /// The rows to load for [`Self::shared_row_pieces`] and [`Self::of_range`]: the partial segments at both ends.
    pub(crate) fn load_for_pieces(&self, space: Space, range: &KeyRange) -> Load {
        let Some(segments) = self.state.segments(space).filter(|segments| segments.knows(range)) else {
            return Load::NONE;
        };
        let partial = segments.pieces(range).filter(|piece| piece.whole.is_none());
        partial.map(|piece| load_whole(space, &piece.range)).collect()
    }

    /// The fingerprint of all rows in a range. It is unknown if the range is damaged, or has not been read since the start.
    pub(crate) fn of_range(&self, space: Space, range: &KeyRange) -> Fingerprint {
        let segments = self.state.segments(space);
        let Some(segments) = segments.filter(|segments| segments.knows(range) && !segments.is_damaged(range)) else {
            return Fingerprint::UNKNOWN;
        };
        let read = |part: &KeyRange| self.sum_rows(space, part).unwrap_or(Fingerprint::UNKNOWN);
        together((segments.pieces(range)).map(|piece| piece.whole.unwrap_or_else(|| read(&piece.range))))
    }

    /// The fingerprint of what this node and `peer` should both hold in a range, if no row must be read for it.
    pub(crate) fn known_shared(&self, peer: NodeId, space: Space, range: &KeyRange) -> Option<Fingerprint> {
        let mut sum = Fingerprint::default();
        let mut shared: Option<((Partition, BucketId), bool)> = None;
        for piece in self.state.segments(space)?.pieces(range) {
            let Some(of) = bucket_of_row(&piece.range.from) else {
                continue;
            };
            if shared.is_none_or(|(last, _)| last != of) {
                shared = Some((of, self.both_hold(peer, of.0, of.1)));
            }
            if shared.is_some_and(|(_, both_hold)| both_hold) {
                sum.add(piece.whole?);
            }
        }
        Some(sum)
    }

    /// The rows that must be loaded before [`Self::shared_rows`] runs.
    pub(crate) fn load_for_shared_rows(&self, peer: NodeId, space: Space, range: &KeyRange, rows_max: usize) -> Load {
        let args = (
            self.buckets().homes(),
            [self.me(), peer],
            space,
            range.clone(),
            rows_max,
        );
        Load::scan(args, |&(ref homes, both, space, ref range, rows_max), loader| {
            let both_hold = |partition, id| {
                let are_homes = |n| homes.layout.are_both_old_homes(both, partition, n);
                (homes.registry.known_n(id)).map_or_else(|| !homes.lost.contains(&id), are_homes)
            };
            let mut rows = 0;
            loader.scan(
                space,
                &range.from,
                end_of_scan(range),
                &mut |key, _| match bucket_of_row(key) {
                    _ if rows >= rows_max => Visit::Stop,
                    Some((partition, id)) if !both_hold(partition, id) => {
                        Visit::SeekTo(after_prefix(key[..BUCKET_PREFIX_BYTES].to_vec()))
                    }
                    _ => {
                        rows += 1;
                        Visit::Next
                    }
                },
            );
        })
    }

    pub(crate) fn shared_row_pieces(
        &mut self,
        peer: NodeId,
        space: Space,
        range: &KeyRange,
    ) -> Result<Vec<(Vec<u8>, Fingerprint)>, Refusal> {
        let segments = self.state.segments(space).ok_or(Refusal::Malformed)?;
        if !segments.knows(range) {
            return Err(Refusal::NotReadYet);
        }
        let mut pieces = Vec::new();
        let mut unreadable = Vec::new();
        // Caches whether both nodes hold the last segment's bucket, because a bucket may have thousands of segments.
        let mut shared: Option<(Option<(Partition, BucketId)>, bool)> = None;
        for (part, is_sound) in segments.sound_parts(range) {
            if !is_sound {
                pieces.push((part.to, Fingerprint::UNKNOWN));
                continue;
            }
            for piece in segments.pieces(&part) {
                let bucket = bucket_of_row(&piece.range.from);
                if shared.is_none_or(|(of, _)| of != bucket) {
                    let both_hold = bucket.is_some_and(|(partition, id)| self.both_hold(peer, partition, id));
                    shared = Some((bucket, both_hold));
                }
                if !shared.is_some_and(|(_, both_hold)| both_hold) {
                    continue;
                }
                let rows = piece.whole.ok_or(()).or_else(|()| self.sum_rows(space, &piece.range));
                let fingerprint = rows.unwrap_or_else(|_| {
                    unreadable.push(piece.range.from);
                    Fingerprint::UNKNOWN
                });
                if fingerprint.count > 0 {
                    pieces.push((piece.range.to, fingerprint));
                }
            }
        }
        if let Some(segments) = self.state.of(space) {
            unreadable.iter().for_each(|key| segments.mark_damaged(key));
        }
        Ok(pieces)
    }

    pub(crate) fn shared_rows(
        &self,
        peer: NodeId,
        space: Space,
        from: &[u8],
        to: &[u8],
        rows_max: usize,
    ) -> Result<RangeRows, Refusal> {
        let mut rows: Vec<(Vec<u8>, Digest)> = Vec::new();
        let mut end = to.to_vec();
        // An open range ends at a key above all real ones, which begin with the number of a partition.
        let last = if to.is_empty() {
            alloc::vec![0xff; 64]
        } else {
            to.to_vec()
        };
        let from = from.min(&last);
        self.io().storage.scan(space, from, &last, &mut |key, value| {
            if rows.len() >= rows_max {
                end = rows.last().map(|(key, _)| after_key(key)).unwrap_or_default();
                return Visit::Stop;
            }
            let common = bucket_of_row(key).is_some_and(|(partition, bucket)| self.both_hold(peer, partition, bucket));
            if !common {
                // Seek past a bucket that is not shared: in a large cluster, two members share little of their disks.
                let next_bucket = key
                    .get(..BUCKET_PREFIX_BYTES)
                    .map(|prefix| after_prefix(prefix.to_vec()));
                return next_bucket
                    .filter(|next| !next.is_empty())
                    .map_or(Visit::Next, Visit::SeekTo);
            }
            rows.push((key.to_vec(), compared_digest(space, value)));
            Visit::Next
        })?;
        Ok(RangeRows { rows, to: end })
    }
}

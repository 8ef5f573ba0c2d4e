//! Counts the values that lie behind the newest sibling of their key, so that quotas see them.
//!
//! The count of a bucket covers visible objects only, and earlier releases maintain it that way.
//! Each key with hidden values therefore has a row of its own in [`Space::Counts`], under its place
//! key. No stored count changes its meaning, and an upgrade reads no bucket again.
//!
//! **Weak**: siblings that an earlier release stored count from the key's next write or the next scrub.

use crate::replica::rows::Rows;
use crate::replica::rows::counts::count_key;
use crate::replica::scan_skipping_corruption::{ScannedRow, scan_skipping_corruption};
use crate::replica::step::Step;
use crate::types::ids::{BucketId, Partition, Tick};
use crate::types::place::{Place, after_prefix};
use crate::types::record::Record;
use crate::types::storage::{Batch, ReadError, Space};
use crate::wire::format::rows::{decode_counts, encode_counts};
use crate::wire::request::ObjectCount;

impl Record {
    /// What a key's hidden siblings store in addition to its visible object. A key whose values all lie behind a
    /// deletion counts as one object. Attempts at one client write count once (rule D7).
    #[must_use]
    pub fn sibling_usage(&self) -> ObjectCount {
        let (siblings, mut usage) = (self.siblings(), ObjectCount::default());
        for (at, sibling) in siblings.iter().enumerate().rev().skip(1) {
            let is_repeated = siblings[at + 1..].iter().any(|newer| newer.request == sibling.request);
            if !sibling.content.is_deletion() && !is_repeated {
                usage.objects = u64::from(self.visible().is_none());
                usage.bytes = usage.bytes.saturating_add(sibling.content.size);
            }
        }
        usage
    }
}

impl Rows<'_> {
    /// The sum of [`Record::sibling_usage`] over the keys of a bucket in a partition, on this node.
    pub(super) fn sibling_count(&mut self, partition: Partition, bucket: BucketId) -> Result<ObjectCount, ReadError> {
        if let Some(sum) = self.state.sibling_counts.get(&(partition, bucket)) {
            return Ok(*sum);
        }
        let (prefix, mut sum) = (count_key(partition, bucket), ObjectCount::default());
        let end = after_prefix(prefix.clone());
        scan_skipping_corruption(self.io().storage, Space::Counts, &prefix, &end, &mut |key, row| {
            // A damaged count of siblings is left out of the sum until the next scrub rewrites it.
            if let ScannedRow::Sound(row) = row
                && key != prefix.as_slice()
            {
                sum += decode_counts(row).unwrap_or_default();
            }
            true
        })?;
        self.state.sibling_counts.insert((partition, bucket), sum);
        Ok(sum)
    }

    /// Updates the stored count of a key's hidden siblings in a batch. Returns whether that count changes.
    pub(super) fn count_siblings(&mut self, place: &Place, record: &Record, batch: &mut Batch) -> bool {
        let (key, new) = (place.row_key(), record.sibling_usage());
        let old = match self.io().storage.get(Space::Counts, &key) {
            Ok(None) => Some(ObjectCount::default()),
            Ok(Some(row)) => decode_counts(&row).ok(),
            Err(_) => None,
        };
        if old == Some(new) {
            return false;
        }
        let counted = (place.partition, place.bucket);
        if let Some((mut sum, old)) = self.state.sibling_counts.remove(&counted).zip(old) {
            sum.objects = sum.objects.saturating_sub(old.objects);
            sum.bytes = sum.bytes.saturating_sub(old.bytes);
            sum += new;
            self.state.sibling_counts.insert(counted, sum);
        }
        if new == ObjectCount::default() {
            batch.remove(Space::Counts, key);
        } else {
            batch.put(Space::Counts, key, encode_counts(new));
        }
        true
    }

    /// Corrects a key's count of hidden siblings during a scrub, if it is damaged or an earlier release left it stale.
    pub(crate) fn recount_siblings(&mut self, place: &Place, record: &Record) {
        let mut batch = Batch::default();
        if self.count_siblings(place, record, &mut batch) {
            self.disk_mut().write(batch, Tick(0));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::content::{Content, SiblingKind};
    use crate::types::context::Context;
    use crate::types::ids::{ActorId, Dot, RequestId};
    use crate::types::record::Sibling;

    #[test]
    fn values_behind_the_newest_sibling_are_counted_once() {
        // Each sibling is a request id and a size, oldest first. `None` is a deletion.
        type Siblings = &'static [(u128, Option<u64>)];
        let cases: [(Siblings, (u64, u64)); 6] = [
            (&[], (0, 0)),
            (&[(1, Some(5))], (0, 0)),
            (&[(1, Some(5)), (2, Some(7)), (3, Some(100))], (0, 12)),
            (&[(1, Some(5)), (1, Some(5))], (0, 0)),
            (&[(1, Some(5)), (2, Some(7)), (3, None)], (1, 12)),
            (&[(1, None), (2, None)], (0, 0)),
        ];
        for (siblings, expected) in cases {
            let sibling = |(&(request, size), tick): (&(u128, Option<u64>), u64)| Sibling {
                dot: Dot {
                    actor: ActorId(1),
                    life: Tick(1),
                    tick: Tick(tick),
                },
                request: RequestId(request),
                content: size.map_or_else(Content::deletion, |size| Content {
                    kind: SiblingKind::Value,
                    size,
                    ..Content::deletion()
                }),
            };
            let record = Record::from_parts(Context::new(), siblings.iter().zip(1..).map(sibling).collect());
            let usage = record.sibling_usage();
            assert_eq!((usage.objects, usage.bytes), expected, "{siblings:?}");
        }
    }
}

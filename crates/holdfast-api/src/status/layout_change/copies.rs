//! What another number of copies means for a bucket: its bytes, its quorums and its risks.
//!
//! **Weak**: only the bodies of visible objects are counted, without records and open uploads.

use holdfast_client::types::layout::PreviewedBucket;
use holdfast_core::layout::Layout;
use holdfast_core::types::bucket::BucketSettings;

use super::PlannedChange;
use super::failure_sentence::tolerance_text;
use super::tolerance::tolerances;
use crate::status::health::all_nodes_needed;
use crate::status::wording::{bytes_text, copies_text};

/// The settings of a bucket before a joint layout, and after it. The bucket's registry row is updated only
/// later.
pub(crate) fn settings_in(layout: &Layout, row: BucketSettings) -> [BucketSettings; 2] {
    let row = layout.settled_settings(row);
    layout.n_of(row.copies()).map(|n| {
        let (r, w) = if n == row.n {
            (row.r, row.w)
        } else {
            (n / 2 + 1, n / 2 + 1)
        };
        BucketSettings { n, r, w, ..row }
    })
}

impl PlannedChange<'_> {
    /// Returns the buckets that the change edits, each with its warnings.
    pub(super) fn edited_buckets(&self) -> Vec<(PreviewedBucket, Vec<String>)> {
        self.buckets
            .iter()
            .filter(|(_, row)| self.before.n_of(row.copies())[1] != self.next.n_of(row.copies())[1])
            .map(|(name, row)| self.bucket(name, *row))
            .collect()
    }

    fn bucket(&self, name: &str, row: BucketSettings) -> (PreviewedBucket, Vec<String>) {
        let ([old, _], [_, new]) = (settings_in(self.before, row), settings_in(self.next, row));
        let (had, has) = (self.before.homes_count(old.n), self.next.homes_count(new.n));
        let bytes_of = |copies: usize| Some(self.bucket_bytes.get(&row.id)?.saturating_mul(copies as u64));
        let mut warnings = Vec::new();
        if has < had {
            let disks = if has == 1 {
                "any one disk".to_owned()
            } else {
                format!("{has} disks")
            };
            warnings.push(format!(
                "Its objects will have {} instead of {had}. The others are deleted, and then the loss of {disks} can \
                 destroy objects.",
                copies_text(has)
            ));
        }
        if has < usize::from(new.n) {
            warnings.push(format!(
                "Its objects will have only {} until you add {}.",
                copies_text(has),
                if self.next.settings().members_are_disks {
                    "disks"
                } else {
                    "nodes"
                }
            ));
        }
        warnings.extend(all_nodes_needed(new, self.next.serving().count()));
        let bucket = PreviewedBucket {
            name: name.to_owned(),
            copies_before: old.n,
            copies: new.n,
            r: new.r,
            w: new.w,
            added_bytes: bytes_of(has.saturating_sub(had)),
            freed_bytes: bytes_of(had.saturating_sub(has)),
            tolerates_afterwards: tolerances(self.next, &[(name, row)], self.up)[1],
        };
        (
            bucket,
            warnings.iter().map(|text| format!("Bucket {name}: {text}")).collect(),
        )
    }
}

pub(super) fn bucket_summary(layout: &Layout, bucket: &PreviewedBucket) -> Vec<String> {
    let (name, copies) = (&bucket.name, copies_text(bucket.copies.into()));
    if bucket.copies == bucket.copies_before {
        return vec![format!("Bucket {name} keeps {copies}.")];
    }
    let space = match (bucket.added_bytes, bucket.freed_bytes) {
        (Some(added @ 1..), _) => format!(" That takes about {} more.", bytes_text(added)),
        (_, Some(freed @ 1..)) => format!(" That frees about {}.", bytes_text(freed)),
        _ => String::new(),
    };
    vec![
        format!("Bucket {name} goes from {} to {copies}.{space}", bucket.copies_before),
        format!(
            "Its reads and writes will need the majority, {} of {}. For this bucket, {}.",
            bucket.w,
            bucket.copies,
            tolerance_text(layout, bucket.tolerates_afterwards)
        ),
    ]
}

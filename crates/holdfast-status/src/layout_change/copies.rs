//! What another number of copies means for a bucket: its bytes, its quorums and its risks.
//!
//! **Weak**: only the bodies of visible objects are counted, without records and open uploads.

use holdfast_client::types::layout::{ChangePreview, PreviewedBucket};
use holdfast_core::layout::{COPIES_BESIDE_WITNESS, Layout, LayoutEdit, N_DEFAULT, N_RAISED, N_RAISED_MAX};
use holdfast_core::types::bucket::BucketSettings;

use super::PlannedChange;
use super::failure_sentence::tolerance_text;
use super::tolerance::tolerances;
use super::zones::with_durable_zones;
use crate::layout_change::{ChangeRefusal, ChangeResult};
use crate::wording::{bytes_text, copies_text, join_names};

/// A bucket's settings before the running layout change, and after it. Its registry row is updated only later.
pub(crate) fn settings_in(layout: &Layout, row: BucketSettings) -> [BucketSettings; 2] {
    layout.effective_settings(row)
}

/// A warning if a bucket with these settings stops when any one node is down.
pub fn all_nodes_needed(settings: BucketSettings, members: usize) -> Option<String> {
    let [r, w] = [settings.r, settings.w].map(|count| usize::from(count).min(members));
    all_members_needed(r, w, members, "nodes", false)
}

/// Like [`all_nodes_needed`], for quorums that do not exceed the number of members.
pub(crate) fn all_members_needed(
    r: usize,
    w: usize,
    members: usize,
    noun: &str,
    is_one_machine: bool,
) -> Option<String> {
    let what = match (r == members && !(is_one_machine && members == 2), w == members) {
        (true, true) => "Requests",
        (true, false) => "Reads",
        (false, true) => "Writes",
        (false, false) => return None,
    };
    (members > 1).then(|| format!("{what} fail unless all {members} {noun} are up."))
}

/// The edit for `cluster copies --default`. Asking for the present N again changes nothing.
pub(super) fn default_copies_edit(to: u8) -> ChangeResult<LayoutEdit> {
    if ![N_DEFAULT, N_RAISED, N_RAISED_MAX].contains(&to) {
        return Err(ChangeRefusal::bad_request(
            format!("the default is {N_DEFAULT} or {N_RAISED} copies, or {N_RAISED_MAX} to survive three lost disks"),
            "give other numbers to single buckets, with `holdfast cluster copies BUCKET N`",
        ));
    }
    Ok(LayoutEdit::default_copies(to))
}

impl PlannedChange<'_> {
    /// Returns the buckets that the change edits, each with its warnings.
    pub(super) fn edited_buckets(&self) -> Vec<(PreviewedBucket, Vec<String>)> {
        self.buckets
            .iter()
            .filter(|(_, row)| self.before.n_of(row.copies())[1] != self.next.n_of(row.copies())[1])
            .filter(|(_, row)| !self.next.follows_default(row.copies()) || !self.before.follows_default(row.copies()))
            .map(|(name, row)| self.bucket(name, *row))
            .collect()
    }

    /// Adds the effects of changing the default N to the preview (rule T2).
    pub(super) fn add_default_copies(&self, preview: &mut ChangePreview) {
        let [before, n] = [self.before, self.next].map(|layout| layout.default_n()[1]);
        // A default that is lowered for a witness is described together with the witness.
        if before == n || self.gains_witness() {
            return;
        }
        let [had, has] = [before, n].map(|n| self.next.homes_count(n));
        preview.summary.push(format!(
            "By default, records and objects of up to 32 KiB get {} instead of {had}, and reads and writes need {} of them.",
            copies_text(has),
            has / 2 + 1
        ));
        let own = self
            .buckets
            .iter()
            .filter(|(_, row)| !self.next.follows_default(row.copies()));
        let own = Vec::from_iter(own.map(|(name, _)| *name));
        if !own.is_empty() {
            preview
                .summary
                .push(format!("These buckets keep their own quorums: {}.", join_names(&own)));
        }
        if n < before {
            let now = if n == N_DEFAULT {
                "one lost disk"
            } else {
                "two lost disks"
            };
            let earlier = if before == N_RAISED { "two" } else { "three" };
            preview
                .warnings
                .push(format!("New writes will survive {now} instead of {earlier}."));
        } else if !self.before.names_default_n() {
            preview
                .warnings
                .push("Afterwards, no server can go back to a release before 0.4.0.".to_owned());
        }
    }

    fn bucket(&self, name: &str, row: BucketSettings) -> (PreviewedBucket, Vec<String>) {
        let ([old, _], [_, new]) = (settings_in(self.before, row), settings_in(self.next, row));
        let (had, has) = (self.before.homes_count(old.n), self.next.homes_count(new.n));
        let chunks_had = self.before.homes_count(self.before.chunk_n(row.copies())[0]);
        let has_witness = self.next.witness().is_some();
        let chunks_has = if has_witness {
            has.min(COPIES_BESIDE_WITNESS)
        } else {
            has
        };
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
        // Beside a witness, more members bring no more copies, and `witness_warnings` says what to do instead.
        if has < usize::from(new.n) && !has_witness {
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
        warnings.extend(all_nodes_needed(new, self.next.serving().count()).filter(|_| !has_witness));
        let bucket = PreviewedBucket {
            name: name.to_owned(),
            copies_before: old.n,
            copies: new.n,
            r: new.r,
            w: new.w,
            added_bytes: bytes_of(chunks_has.saturating_sub(chunks_had)),
            freed_bytes: bytes_of(chunks_had.saturating_sub(chunks_has)),
            tolerates_afterwards: tolerances(self.next, &[(name, row)], self.losses)[1]
                .map(|figures| with_durable_zones(&self.next.converted(), &[(name, row)], figures)),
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

//! Prints the progress of a salvage, the objects that it concerns, and its result with the next step.
//!
//! Objects are printed as they are met, so the report keeps only counts. `docs/operate/damage.md` promises the JSON
//! fields and the exit codes.

mod next;

use std::collections::BTreeMap;
use std::path::PathBuf;

use holdfast_client::types::advice::Advice;
use holdfast_core::wire::message::Refusal;
use holdfast_core::wire::salvage::SalvageOutcome;
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{Printer, note};
use holdfast_terminal::wording::{amount, grouped, some_of};
use serde_json::{Value, json};

use super::Consent;
use super::registry::RegistryDifferences;
use super::source::SourceDisk;
use crate::salvage::mend_report::Period;
use crate::salvage::progress::Progress;

/// The most objects of each finding that a salvage names as text, so that the result stays in sight. JSON has all.
const LISTED_MAX: u64 = 50;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObjectFinding {
    /// The cluster would restore the old disk's record, but the operator has not confirmed that.
    Previewed,
    Saved,
    /// The cluster lacks the old disk's record, but refuses to restore it.
    Withheld,
    /// The cluster would restore the record, but the salvaged disks lack a part of its data.
    Damaged,
    /// The cluster would accept the record, but lacks the key that has encrypted it.
    Undecryptable,
    /// The record's bucket does not exist in the cluster, or lacks the versioning or object lock that the record needs.
    WithoutBucket,
    /// The old disk's object can replace a later one that is lost, but the operator has not confirmed that.
    Earlier,
    Reverted,
    Lost,
    Unavailable,
}

impl ObjectFinding {
    /// The finding's name in JSON, and the words that precede the object in text output.
    const fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Previewed => ("previewed", "would bring back"),
            Self::Saved => ("saved", "brought back"),
            Self::Withheld => ("withheld", "left out:"),
            Self::Damaged => ("damaged", "incomplete on the old disks:"),
            Self::Undecryptable => ("undecryptable", "encrypted by a key that the cluster lacks:"),
            Self::WithoutBucket => ("without_bucket", "needs its bucket, versioning or object lock:"),
            Self::Earlier => ("earlier", "lost, but has an earlier object:"),
            Self::Reverted => ("reverted", "put back the earlier object:"),
            Self::Lost => ("lost", "still lost:"),
            Self::Unavailable => ("unavailable", "not readable now:"),
        }
    }
}

pub struct ObjectName {
    pub bucket: String,
    pub key: String,
    pub version_id: Option<String>,
    /// The record is a deletion or a delete marker.
    pub is_deletion: bool,
    /// The record is a version with a retention that has not passed, or with a legal hold.
    pub is_locked: bool,
}

/// The progress of one pass of a salvage, through a disk or the cluster.
struct Stage {
    title: String,
    progress: Progress,
    done_count: u64,
    /// The completed fraction of this salvage pass, from 0 to 1, or `None` if the total is unknown.
    share: Option<f64>,
}

/// The salvaged records or chunks for which the cluster could not decide whether it needs them.
#[derive(Default)]
struct Unsettled {
    count: u64,
    refusal: Option<Refusal>,
}

impl Unsettled {
    const fn note(&mut self, outcome: &SalvageOutcome) {
        match outcome {
            SalvageOutcome::Undecided => self.count += 1,
            SalvageOutcome::Refused(refusal) => (self.count, self.refusal) = (self.count + 1, Some(*refusal)),
            _ => {}
        }
    }
}

pub struct SalvageReport {
    out: Printer,
    stage: Option<Stage>,
    pub registry: Option<RegistryDifferences>,
    counts: BTreeMap<ObjectFinding, u64>,
    saved_pieces: u64,
    saved_bytes: u64,
    damaged_pieces: u64,
    unsettled_records: Unsettled,
    unsettled_bodies: Unsettled,
    unsettled_chunks: Unsettled,
    checked: u64,
    unlisted_buckets: Vec<String>,
    directories: Vec<String>,
    consent: Consent,
    /// The directories that may be erased, or `None` unless the cluster needs none of them and is healthy.
    erasable: Option<Vec<String>>,
    /// Whether a member goes on waiting only because the operator has not agreed to free what is left out.
    is_freeing_refused: bool,
    /// Whether this run has ended a member's wait for the salvage.
    has_ended_wait: bool,
}

impl SalvageReport {
    pub fn new(json: bool, directories: &[PathBuf], consent: Consent) -> Self {
        Self {
            out: Printer::for_changes(json),
            stage: None,
            registry: None,
            counts: BTreeMap::new(),
            saved_pieces: 0,
            saved_bytes: 0,
            damaged_pieces: 0,
            unsettled_records: Unsettled::default(),
            unsettled_bodies: Unsettled::default(),
            unsettled_chunks: Unsettled::default(),
            checked: 0,
            unlisted_buckets: Vec::new(),
            directories: directories.iter().map(|path| path.to_string_lossy().into()).collect(),
            consent,
            erasable: None,
            is_freeing_refused: false,
            has_ended_wait: false,
        }
    }

    fn count(&self, finding: ObjectFinding) -> u64 {
        self.counts.get(&finding).copied().unwrap_or(0)
    }

    pub fn begin_stage(&mut self, title: &str) {
        self.stage = Some(Stage {
            title: title.to_owned(),
            progress: Progress::begin(title, self.out.is_json()),
            done_count: 0,
            share: None,
        });
        self.advance(0, None);
    }

    pub fn advance(&mut self, count: u64, share: Option<f64>) {
        let Some(stage) = &mut self.stage else { return };
        stage.done_count += count;
        // Progress never falls, although pieces missing from the disk's index come last and restart at the first
        // partition.
        stage.share = stage.share.into_iter().chain(share).reduce(f64::max);
        let percent = stage.share.map(|share| format!("{:.0} %, ", share * 100.0));
        let line = format!(
            "{}: {}{} seen, {} saved",
            stage.title,
            percent.unwrap_or_default(),
            grouped(stage.done_count),
            show_bytes(self.saved_bytes)
        );
        stage.progress.show(&line);
    }

    pub fn end_stage(&mut self) {
        self.stage = None;
    }

    pub fn list(&mut self, finding: ObjectFinding, object: &ObjectName) -> Result<(), Failure> {
        let count = self.counts.entry(finding).or_default();
        *count += 1;
        let ((name, words), ObjectName { bucket, key, .. }) = (finding.words(), object);
        let lock = if object.is_locked { ", locked" } else { "" };
        let version = object.version_id.as_ref().map(|id| format!(" (version {id}{lock})"));
        let what = if object.is_deletion { "the deletion of " } else { "" };
        let text = match *count {
            ..=LISTED_MAX => format!("{words} {what}hf://{bucket}/{key}{}", version.unwrap_or_default()),
            count if count == LISTED_MAX + 1 => format!("{words} more objects, which --json lists"),
            _ if self.out.is_json() => String::new(),
            _ => return Ok(()),
        };
        let value = || {
            json!({
                "finding": name, "bucket": bucket, "key": key, "version_id": object.version_id,
                "is_deletion": object.is_deletion, "is_locked": object.is_locked,
            })
        };
        let mut print = || self.out.line(&text, value).and_then(|()| self.out.flush());
        match &self.stage {
            Some(stage) => stage.progress.spinner.suspend(print),
            None => print(),
        }
    }

    pub const fn note_record_outcome(&mut self, outcome: &SalvageOutcome) {
        self.unsettled_records.note(outcome);
    }

    pub const fn note_body_outcome(&mut self, outcome: &SalvageOutcome) {
        self.note_stored(outcome);
        self.unsettled_bodies.note(outcome);
    }

    pub const fn note_piece_outcome(&mut self, outcome: &SalvageOutcome) {
        self.note_stored(outcome);
        self.unsettled_chunks.note(outcome);
    }

    const fn note_stored(&mut self, outcome: &SalvageOutcome) {
        if let SalvageOutcome::StoredPieces { count, bytes } = outcome {
            self.saved_pieces += *count;
            self.saved_bytes += *bytes;
        }
    }

    pub const fn note_damaged_piece(&mut self) {
        self.damaged_pieces += 1;
    }

    pub fn note_checked(&mut self, count: u64, unlisted_buckets: Vec<String>) {
        (self.checked, self.unlisted_buckets) = (count, unlisted_buckets);
    }

    pub fn note_erasable(&mut self, paths: Option<Vec<String>>) {
        self.erasable = paths;
    }

    pub const fn note_refused_freeing(&mut self) {
        self.is_freeing_refused = true;
    }

    pub const fn note_ended_wait(&mut self) {
        self.has_ended_wait = true;
    }

    /// The warning to confirm before records are brought back, or `None` if the preview has found none.
    pub fn warning_about_records(&self) -> Option<String> {
        let count = Some(self.count(ObjectFinding::Previewed)).filter(|count| *count > 0)?;
        Some(format!(
            "this brings back {} that only the old disks have. An object among them may have been deleted since, if \
             all members that knew of that are gone. Objects may return with the tags and the ACL of their upload",
            amount(count, "record")
        ))
    }

    /// Resets the counts of the salvage's dry run, because the pass that restores the records counts them all again.
    pub fn forget_preview(&mut self) {
        self.counts.clear();
        (self.unsettled_records, self.unsettled_bodies) = Default::default();
    }

    /// Resets the counts that another pass over the pieces finds again.
    pub fn forget_unsaved_pieces(&mut self) {
        (self.damaged_pieces, self.unsettled_chunks) = Default::default();
    }

    pub fn forget(&mut self, finding: ObjectFinding) {
        self.counts.remove(&finding);
    }

    fn saved_records(&self) -> u64 {
        self.count(ObjectFinding::Saved) + self.count(ObjectFinding::Reverted)
    }

    /// How many pieces and records the cluster has taken so far.
    pub fn saved_count(&self) -> u64 {
        self.saved_pieces + self.saved_records()
    }

    fn saved_text(&self) -> String {
        let (pieces, records) = (self.saved_pieces, self.saved_records());
        let bytes = show_bytes(self.saved_bytes);
        format!(
            "{} ({bytes}) and {}",
            amount(pieces, "piece"),
            amount(records, "record")
        )
    }

    /// Whether the cluster has decided on every record, and no further run can bring one back.
    pub fn has_offered_all(&self) -> bool {
        use ObjectFinding::{Earlier, Previewed, WithoutBucket};
        let open = [Previewed, WithoutBucket, Earlier].map(|finding| self.count(finding));
        open == [0; 3] && self.unsettled_records.count + self.unsettled_bodies.count == 0
    }

    /// Whether the old disks have records that the cluster lacks, and has not taken.
    pub fn has_left_out(&self) -> bool {
        use ObjectFinding::{Damaged, Undecryptable, Withheld};
        [Withheld, Damaged, Undecryptable]
            .into_iter()
            .any(|finding| self.count(finding) > 0)
    }

    pub fn changes(&self) -> Changes {
        let taken = (self.saved_count() > 0).then(|| format!("has taken {}, and keeps them", self.saved_text()));
        let freed = (self.has_ended_wait).then(|| "no longer keeps data for these old records".to_owned());
        match Vec::from_iter(taken.into_iter().chain(freed)) {
            changes if changes.is_empty() => Changes::None,
            changes => Changes::Partial(format!("the cluster {}", changes.join(". It "))),
        }
    }

    pub fn interrupted_by(self, failure: Failure) -> Failure {
        let advice = format!(
            "{}. Then run the same command again, which skips what is saved",
            failure.advice
        );
        failure.with_advice(advice).changes(self.changes())
    }

    fn summary_text(&self, periods: &[Period]) -> String {
        let mut lines = vec![format!("Saved {}.", self.saved_text())];
        if self.damaged_pieces > 0 {
            lines.push(format!(
                "Skipped {} on the old disks.",
                amount(self.damaged_pieces, "damaged piece")
            ));
        }
        if self.count(ObjectFinding::Withheld) > 0 {
            let count = amount(self.count(ObjectFinding::Withheld), "record");
            lines.push(format!(
                "Left out {count}: deletions, which you can repeat yourself, and objects that are locked or may have \
                 been deleted or changed since. If there are further old disks, name them all at once, which can prove \
                 that an object was lost."
            ));
        }
        lines.extend(self.registry.iter().flat_map(RegistryDifferences::sentences));
        let (lost, unavailable) = (self.count(ObjectFinding::Lost), self.count(ObjectFinding::Unavailable));
        let found = match (lost, unavailable) {
            (0, 0) => "none is lost".to_owned(),
            (_, 0) => format!("{} lost", grouped(lost)),
            _ => format!("{} lost, {} not readable now", grouped(lost), grouped(unavailable)),
        };
        if self.checked > 0 || self.unlisted_buckets.is_empty() {
            lines.push(format!(
                "Checked {} that the cluster lists: {found}.",
                amount(self.checked, "object")
            ));
        }
        if !self.unlisted_buckets.is_empty() {
            lines.push(format!("Could not check {}.", some_of(&self.unlisted_buckets)));
        }
        // The check covers only the objects that the cluster lists, so these lines must follow its "none is lost".
        if self.count(ObjectFinding::Damaged) > 0 {
            let count = amount(self.count(ObjectFinding::Damaged), "object");
            lines.push(format!(
                "Missing in the cluster, and incomplete on the old disks: {count}."
            ));
        }
        if !periods.is_empty() {
            lines.push(format!(
                "The old disks have lost their writes {}. If no other member had those, objects, locks and deletions \
                 of that time are missing, and their keys are unknown.",
                Vec::from_iter(periods.iter().map(Period::text)).join(", ")
            ));
        }
        lines.join("\n")
    }

    fn summary_json(&self, damage: &[String], periods: &[Period], next: &Advice) -> Value {
        let count = |finding| self.count(finding);
        json!({
            "pieces": { "saved": self.saved_pieces, "bytes": self.saved_bytes, "damaged": self.damaged_pieces },
            "records": {
                "saved": count(ObjectFinding::Saved), "previewed": count(ObjectFinding::Previewed),
                "withheld": count(ObjectFinding::Withheld), "damaged": count(ObjectFinding::Damaged),
                "undecryptable": count(ObjectFinding::Undecryptable), "without_bucket": count(ObjectFinding::WithoutBucket),
                "earlier": count(ObjectFinding::Earlier), "reverted": count(ObjectFinding::Reverted),
            },
            "unsettled": { "records": self.unsettled_records.count, "chunks": self.unsettled_piece_count() },
            "objects": {
                "checked": self.checked, "lost": count(ObjectFinding::Lost), "unavailable": count(ObjectFinding::Unavailable),
                "unlisted_buckets": self.unlisted_buckets,
            },
            "registry": self.registry.as_ref().map(RegistryDifferences::json),
            "damage": damage,
            "unreadable_periods": periods,
            "next": next,
        })
    }

    pub fn finish(mut self, disks: &[SourceDisk]) -> Result<(), Failure> {
        let stores = disks.iter().flat_map(SourceDisk::stores);
        let found = Vec::from_iter(stores.flat_map(|source| source.store.damage()));
        let damage = Vec::from_iter(found.iter().map(ToString::to_string));
        let periods = Period::all_of(&found, true);
        if !damage.is_empty() && !self.out.is_json() {
            note(format_args!("note: the old disks are damaged: {}", some_of(&damage)));
        }
        let (mut text, failure) = (self.summary_text(&periods), self.failure());
        let next = match &failure {
            Some(failure) => failure.next.as_deref().cloned().unwrap_or_default(),
            None => self.advice_after_success(disks),
        };
        if failure.is_none() && !next.ways.is_empty() {
            text = format!("{text}\nNext, {}.", next.text());
        }
        let value = self.summary_json(&damage, &periods, &next);
        self.out.lines(text, || value)?;
        self.out.finish()?;
        failure.map_or(Ok(()), Err)
    }
}

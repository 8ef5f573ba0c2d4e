//! Prints the progress of a salvage, the objects that it concerns, and its result with the next step.
//!
//! Objects are printed as they are met, so the report keeps only counts. `docs/operate/damage.md` promises the JSON
//! fields and the exit codes.

use std::collections::BTreeMap;

use holdfast_core::wire::message::Refusal;
use holdfast_core::wire::salvage::SalvageOutcome;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{Printer, note};
use holdfast_terminal::wording::{amount, grouped, some_of};
use serde_json::{Value, json};

use super::source::SourceDisk;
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
    /// The record's bucket does not exist in the cluster, or the record is a version and the bucket is unversioned.
    WithoutBucket,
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
            Self::WithoutBucket => ("without_bucket", "needs its bucket or its versioning:"),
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
    counts: BTreeMap<ObjectFinding, u64>,
    saved_pieces: u64,
    saved_bytes: u64,
    damaged_pieces: u64,
    unsettled_records: Unsettled,
    unsettled_chunks: Unsettled,
    checked: u64,
    unlisted_buckets: Vec<String>,
}

impl SalvageReport {
    pub fn new(json: bool) -> Self {
        Self {
            out: Printer::for_changes(json),
            stage: None,
            counts: BTreeMap::new(),
            saved_pieces: 0,
            saved_bytes: 0,
            damaged_pieces: 0,
            unsettled_records: Unsettled::default(),
            unsettled_chunks: Unsettled::default(),
            checked: 0,
            unlisted_buckets: Vec::new(),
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
        let version = object.version_id.as_ref().map(|id| format!(" (version {id})"));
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
                "is_deletion": object.is_deletion,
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

    pub const fn note_piece_outcome(&mut self, outcome: &SalvageOutcome) {
        if let SalvageOutcome::StoredPieces { count, bytes } = outcome {
            self.saved_pieces += *count;
            self.saved_bytes += *bytes;
        }
        self.unsettled_chunks.note(outcome);
    }

    pub const fn note_damaged_piece(&mut self) {
        self.damaged_pieces += 1;
    }

    pub fn note_checked(&mut self, count: u64, unlisted_bucket: Option<String>) {
        self.checked += count;
        self.unlisted_buckets.extend(unlisted_bucket);
        self.advance(count, None);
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
        self.unsettled_records = Unsettled::default();
    }

    fn saved_text(&self) -> String {
        let (pieces, records) = (self.saved_pieces, self.count(ObjectFinding::Saved));
        let bytes = show_bytes(self.saved_bytes);
        format!(
            "{} ({bytes}) and {}",
            amount(pieces, "piece"),
            amount(records, "record")
        )
    }

    fn changes(&self) -> Changes {
        if self.saved_pieces + self.count(ObjectFinding::Saved) == 0 {
            return Changes::None;
        }
        Changes::Partial(format!("the cluster has taken {}, and keeps them", self.saved_text()))
    }

    pub fn interrupted_by(self, failure: Failure) -> Failure {
        let advice = format!(
            "{}. Then run the same command again, which skips what is saved",
            failure.advice
        );
        failure.with_advice(advice).changes(self.changes())
    }

    /// Why another run with the same disks may save more.
    fn reason_to_repeat(&self) -> Option<(String, &'static str)> {
        let (records, chunks) = (&self.unsettled_records, &self.unsettled_chunks);
        let unsettled = format!(
            "{} and {}",
            amount(records.count, "record"),
            amount(chunks.count, "chunk")
        );
        Some(match records.refusal.or(chunks.refusal) {
            _ if self.count(ObjectFinding::Previewed) > 0 => (
                format!(
                    "{} can be brought back",
                    amount(self.count(ObjectFinding::Previewed), "record")
                ),
                "read the list above, and run the same command with --yes if you want them",
            ),
            _ if self.count(ObjectFinding::WithoutBucket) > 0 => (
                format!(
                    "the cluster has lost the bucket or the versioning of {}",
                    amount(self.count(ObjectFinding::WithoutBucket), "record")
                ),
                "create the buckets above again, enable versioning where a version is named, and run the same command \
                 again",
            ),
            Some(Refusal::DiskFull) => (
                format!("the cluster had no room for {unsettled}"),
                "free space or add a disk, and run the same command again",
            ),
            Some(refusal) => (
                format!("members have refused {unsettled} ({refusal:?})"),
                "see `holdfast cluster status`, and run the same command again",
            ),
            None if records.count + chunks.count > 0 => (
                format!("{unsettled} must wait for members that do not answer"),
                "bring those back, or give them up as `holdfast recover` says; then run the same command again",
            ),
            None if !self.unlisted_buckets.is_empty() => (
                format!(
                    "the objects of {} cannot be listed and checked",
                    some_of(&self.unlisted_buckets)
                ),
                "bring the missing members back, or give them up as `holdfast recover` says; then run the same command \
                 again",
            ),
            None => return None,
        })
    }

    fn failure(&self) -> Option<Failure> {
        let unreadable = self.count(ObjectFinding::Lost)
            + self.count(ObjectFinding::Unavailable)
            + self.count(ObjectFinding::Damaged);
        let undecryptable = self.count(ObjectFinding::Undecryptable);
        let failure = match self.reason_to_repeat() {
            Some((what, advice)) => Failure::new(what, advice).exit(Exit::Partly),
            None if unreadable == 0 && undecryptable > 0 => Failure::new(
                format!("the cluster cannot decrypt {}", amount(undecryptable, "record")),
                "if the nodes lack their --master-key-file, give it to them and run the same command again. Otherwise \
                 only the old disks have the key: keep them, and see \"Lost keys\" in docs/operate/damage.md",
            ),
            None if unreadable == 0 => return None,
            None => Failure::new(
                format!("{} cannot be read", amount(unreadable, "object")),
                "if there are further old disks, or members that are down, run `holdfast salvage` with all of them at \
                 once. Otherwise restore the objects above from a backup",
            ),
        };
        Some(failure.changes(self.changes()))
    }

    fn summary_text(&self) -> String {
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
                 that an object was lost. Keep the old disks until you have checked that you miss none of those."
            ));
        }
        let (lost, unavailable) = (self.count(ObjectFinding::Lost), self.count(ObjectFinding::Unavailable));
        let found = match (lost, unavailable) {
            (0, 0) => "none is lost".to_owned(),
            (_, 0) => format!("{} lost", grouped(lost)),
            _ => format!("{} lost, {} not readable now", grouped(lost), grouped(unavailable)),
        };
        if self.checked > 0 || self.unlisted_buckets.is_empty() {
            lines.push(format!("Checked {}: {found}.", amount(self.checked, "object")));
        }
        if !self.unlisted_buckets.is_empty() {
            lines.push(format!("Could not check {}.", some_of(&self.unlisted_buckets)));
        }
        lines.join("\n")
    }

    fn summary_json(&self, damage: &[String]) -> Value {
        let count = |finding| self.count(finding);
        json!({
            "pieces": { "saved": self.saved_pieces, "bytes": self.saved_bytes, "damaged": self.damaged_pieces },
            "records": {
                "saved": count(ObjectFinding::Saved), "previewed": count(ObjectFinding::Previewed),
                "withheld": count(ObjectFinding::Withheld), "damaged": count(ObjectFinding::Damaged),
                "undecryptable": count(ObjectFinding::Undecryptable), "without_bucket": count(ObjectFinding::WithoutBucket),
            },
            "unsettled": { "records": self.unsettled_records.count, "chunks": self.unsettled_chunks.count },
            "objects": {
                "checked": self.checked, "lost": count(ObjectFinding::Lost), "unavailable": count(ObjectFinding::Unavailable),
                "unlisted_buckets": self.unlisted_buckets,
            },
            "damage": damage,
        })
    }

    pub fn finish(mut self, disks: &[SourceDisk]) -> Result<(), Failure> {
        let stores = disks.iter().flat_map(SourceDisk::stores);
        let damage = Vec::from_iter(
            stores
                .flat_map(|source| source.store.damage())
                .map(|found| found.to_string()),
        );
        if !damage.is_empty() && !self.out.is_json() {
            note(format_args!("note: the old disks are damaged: {}", some_of(&damage)));
        }
        let (text, value, failure) = (self.summary_text(), self.summary_json(&damage), self.failure());
        self.out.lines(text, || value)?;
        self.out.finish()?;
        failure.map_or(Ok(()), Err)
    }
}

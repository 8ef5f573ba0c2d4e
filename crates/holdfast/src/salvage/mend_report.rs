//! Reports what mending a store has saved, and what may be wrong afterwards.

use std::collections::BTreeSet;
use std::path::Path;

use holdfast_core::node::{Reconciled, written_ms};
use holdfast_core::registry::Registry;
use holdfast_core::types::ids::{ObjectKey, SYSTEM_BUCKET};
use holdfast_s3::encoding::time::iso_date;
use holdfast_store::old_copies;
use holdfast_store::salvage::{Mended, RowLoss};
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::print::{Printer, note, short_date};
use holdfast_terminal::wording::amount;
use holdfast_text::escape::escape_control;
use serde::Serialize;

/// The most names of each kind that the text report shows. The JSON report has all.
const NAMES_SHOWN_MAX: usize = 20;
/// How far a record's time can be ahead of the clock after a node's start.
const TICKS_AHEAD_MS: u64 = 20_000;
/// The report's file, in the directory of the damaged rows or else in the new store.
const REPORT_FILE: &str = "salvage.json";

#[derive(Serialize)]
pub(super) struct MendReport {
    /// The data directory that has the mended store.
    directory: String,
    damage: Vec<DamagedFile>,
    saved_objects: u64,
    /// Objects that are listed, but fail to read.
    unreadable: BTreeSet<String>,
    /// Objects whose last write is lost.
    outdated: BTreeSet<String>,
    /// Buckets, access keys and settings whose last change is lost.
    lost_settings: BTreeSet<String>,
    objects_without_bucket: u64,
    /// The periods whose writes may be lost without a trace.
    lost_periods: Vec<Period>,
    /// Whether rows may be lost, so that deleted objects and revoked keys may have returned.
    may_be_outdated: bool,
    /// The directory in which `salvage` has kept the store's damaged metadata files.
    aside: Option<String>,
    /// The report files of earlier salvages that found losses, which the mended store no longer reveals.
    earlier_reports: Vec<String>,
    #[serde(skip)]
    is_last_copy: bool,
}

#[derive(Serialize)]
struct DamagedFile {
    path: String,
    what: String,
}

/// A period whose writes may be lost. An end that is unknown is `None`.
#[derive(Serialize, PartialEq, Eq)]
struct Period {
    from: Option<String>,
    to: Option<String>,
}

impl MendReport {
    pub(super) fn new(directory: &Path, mended: &Mended, found: &Reconciled, is_last_copy: bool) -> Self {
        let registry = &found.registry;
        let names =
            |keys: &mut dyn Iterator<Item = &ObjectKey>| keys.filter_map(|key| object_name(registry, key)).collect();
        let settings = found.without_body.union(&found.without_record);
        let count = |is_counted: &dyn Fn(Option<&str>) -> bool| {
            let counts = found
                .counts
                .iter()
                .filter(|(id, _)| **id != SYSTEM_BUCKET && !registry.is_past(**id));
            let counted = counts.filter(|(id, _)| is_counted(registry.bucket_by_id(**id).map(|it| it.name.as_str())));
            counted.map(|(_, count)| count.objects).sum::<u64>()
        };
        let unreadable: BTreeSet<String> = names(&mut found.without_body.union(&mended.cut_off));
        let mut lost_periods = Vec::from_iter(mended.damage.iter().filter_map(|damage| Period::of(&damage.loss)));
        lost_periods.dedup();
        let file = |damage: &holdfast_store::salvage::Damage| DamagedFile {
            path: damage.path.display().to_string(),
            what: damage.what.clone(),
        };
        Self {
            directory: directory.display().to_string(),
            damage: mended.damage.iter().map(file).collect(),
            saved_objects: count(&|name| name.is_some_and(|name| !is_hidden(name)))
                .saturating_sub(unreadable.len() as u64),
            unreadable,
            outdated: names(&mut found.without_record.iter()),
            lost_settings: settings
                .filter(|key| key.bucket == SYSTEM_BUCKET)
                .map(setting_name)
                .collect(),
            objects_without_bucket: count(&|name| name.is_none()),
            lost_periods,
            may_be_outdated: is_last_copy || mended.damage.iter().any(|damage| damage.loss != RowLoss::None),
            aside: mended.aside.as_ref().map(|aside| aside.display().to_string()),
            earlier_reports: earlier_reports(&directory.join("store")),
            is_last_copy,
        }
    }

    /// Prints the report, and keeps it in a file. Fails with [`Exit::Partly`] if something is or may be lost.
    pub(super) fn print(&self, json: bool) -> Result<(), Failure> {
        let value = serde_json::to_value(self).unwrap_or_default();
        let mut lines = self.findings();
        let has_losses = self.may_be_outdated
            || self.objects_without_bucket > 0
            || [&self.unreadable, &self.outdated, &self.lost_settings]
                .iter()
                .any(|names| !names.is_empty());
        if has_losses {
            let home = (self.aside.as_ref()).map_or_else(|| Path::new(&self.directory).join("store"), Into::into);
            let file = home.join(REPORT_FILE);
            match std::fs::write(&file, format!("{value:#}\n")) {
                Ok(()) => lines.push(format!("Report:  {} has this report in full.", file.display())),
                Err(error) => note(format_args!("warning: {} cannot be written: {error}", file.display())),
            }
        }
        lines.extend(self.next_steps(has_losses));
        let lines: Vec<_> = lines.iter().map(|line| escape_control(line)).collect();
        let mut printer = Printer::for_changes(json);
        printer.lines(lines.join("\n"), || value)?;
        printer.finish()?;
        if has_losses {
            return Err(Failure::already_reported(Exit::Partly));
        }
        Ok(())
    }

    fn findings(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut list = |title: String, names: Vec<String>| {
            let more = names.len().saturating_sub(NAMES_SHOWN_MAX);
            lines.extend((!names.is_empty()).then_some(title));
            lines.extend(
                names
                    .iter()
                    .take(NAMES_SHOWN_MAX)
                    .map(|name| format!("           {name}")),
            );
            lines.extend((more > 0).then(|| format!("           and {more} more")));
        };
        let files = self.damage.iter().map(|file| format!("{}: {}", file.path, file.what));
        list("Damaged:".to_owned(), files.collect());
        for (names, title) in [
            (
                &self.unreadable,
                "Lost:    These objects are listed, but their bytes are gone. Write or delete them again:",
            ),
            (
                &self.outdated,
                "Lost:    The last write of these objects. They are missing, or as they were before:",
            ),
            (
                &self.lost_settings,
                "Lost:    The last change of these. Create or set them again:",
            ),
        ] {
            list(title.to_owned(), names.iter().cloned().collect());
        }
        let title = "Lost:    Writes and deletions of about these times, whose keys are unknown:";
        list(title.to_owned(), self.lost_periods.iter().map(Period::text).collect());
        if self.objects_without_bucket > 0 {
            lines.push(format!(
                "Lost:    The entries of buckets that hold {}. Create each under its former name to reach them.",
                amount(self.objects_without_bucket, "object")
            ));
        }
        if self.damage.is_empty() {
            lines.push("Checked: All files of rows are sound, and no segment is missing.".to_owned());
        }
        lines.push(format!("Saved:   {}.", amount(self.saved_objects, "object")));
        lines.extend((self.aside.iter()).map(|aside| format!("Kept:    The former rows are in {aside}.")));
        if self.may_be_outdated {
            lines.push("Warning: Overwritten or deleted objects and revoked access keys may have returned.".to_owned());
        }
        let earlier = self.earlier_reports.iter();
        lines.extend(earlier.map(|file| format!("Earlier: {file} names the losses that a former salvage has found.")));
        lines
    }

    fn next_steps(&self, has_losses: bool) -> Vec<String> {
        let start = format!("Do:      Start the server on {}.", self.directory);
        let then = match (self.is_last_copy, has_losses) {
            (true, _) => "If the status then says that its refill is stuck, run `holdfast recover --give-up`.",
            (_, true) => {
                "Then look through `holdfast key list`, run `holdfast repair`, and restore what is lost from a backup."
            }
            _ if !self.earlier_reports.is_empty() => "Then act on the earlier report, if you have not done so yet.",
            (_, false) => "Nothing is known to be lost. `holdfast repair` also verifies the bytes of large objects.",
        };
        vec![start, format!("         {then}")]
    }
}

impl Period {
    fn of(loss: &RowLoss) -> Option<Self> {
        let RowLoss::Writes { before, after } = loss else {
            return None;
        };
        let time_ms = |row: &Option<_>| row.as_deref().and_then(written_ms);
        let from_ms = time_ms(before).map(|ms| ms.saturating_sub(TICKS_AHEAD_MS));
        // Drops an end of the loss period that precedes its start: a tag or lock change rewrites a record with its old
        // time.
        let to_ms = time_ms(after).filter(|ms| Some(*ms) >= from_ms);
        Some(Self {
            from: from_ms.map(iso_date),
            to: to_ms.map(iso_date),
        })
    }

    fn text(&self) -> String {
        let date = |date: &Option<String>, unknown: &str| {
            date.as_ref()
                .map_or(unknown.to_owned(), |date| format!("{} UTC", short_date(date)))
        };
        format!(
            "from {} to {}",
            date(&self.from, "an unknown time"),
            date(&self.to, "the node's last stop")
        )
    }
}

fn earlier_reports(store: &Path) -> Vec<String> {
    let homes = old_copies(store).unwrap_or_default().into_iter().map(|(_, path)| path);
    let files = homes.chain([store.to_owned()]).map(|home| home.join(REPORT_FILE));
    (files
        .filter(|file| file.exists())
        .map(|file| file.display().to_string()))
    .collect()
}

/// Whether a bucket holds the cluster's own data.
fn is_hidden(bucket: &str) -> bool {
    bucket.starts_with('_')
}

/// The object's name as `bucket/key`, or `None` if it is internal or belongs to a deleted bucket whose name was used
/// again.
fn object_name(registry: &Registry, key: &ObjectKey) -> Option<String> {
    match registry.bucket_by_id(key.bucket) {
        Some(bucket) => (!is_hidden(&bucket.name)).then(|| format!("{}/{}", bucket.name, key.key)),
        None if key.bucket == SYSTEM_BUCKET || registry.is_past(key.bucket) => None,
        None => Some(format!("(a lost bucket)/{}", key.key)),
    }
}

fn setting_name(key: &ObjectKey) -> String {
    match key.key.split_once('/') {
        Some(("b", name)) => format!("bucket {name}"),
        Some(("k", id)) => format!("access key {id}"),
        Some((_, name)) => format!("setting {name}"),
        None => key.key.clone(),
    }
}

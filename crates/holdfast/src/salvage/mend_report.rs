//! The report on a mended store: what was saved, and what may be wrong afterwards. `mend_output.rs` prints it.
//!
//! The report is stored with the store, and a repeated command reads it back. So a new field must be optional.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use holdfast_core::node::{Reconciled, is_unstarted, put_ms, written_ms};
use holdfast_core::registry::Registry;
use holdfast_core::salvage::{Inventory, LostBucket, OldRows, is_hidden_bucket, registry_of};
use holdfast_core::types::bucket::{Bucket, Versioning};
use holdfast_core::types::ids::{ObjectKey, SYSTEM_BUCKET};
use holdfast_core::types::reserved::EXPIRY_PAUSE_SETTING;
use holdfast_objects::access::acl_of;
use holdfast_objects::encryption::saved_keys::SavedKeys;
use holdfast_objects::features::expiry::pause::buckets_with_rules;
use holdfast_s3::encoding::time::iso_date;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use holdfast_store::old_copies;
use holdfast_store::salvage::{Damage, Mended, REPORT_FILE, RowLoss};
use holdfast_terminal::print::{note, short_date};
use serde::{Deserialize, Serialize};

use super::mend::MendTask;
use crate::advice::full_path;

/// How far a record's time can be ahead of the clock after a node's start.
const TICKS_AHEAD_MS: u64 = 20_000;
/// The report's file in a damaged store that keeps its rows. Each run finds that damage again, and replaces the file.
const LATEST_REPORT_FILE: &str = "salvage-latest.json";

#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(super) struct MendReport {
    /// The data directory that has the mended store.
    pub directory: String,
    /// The absolute path of the data directory that was read.
    pub source: String,
    pub damage: Vec<DamagedFile>,
    pub saved_objects: u64,
    /// Objects that are listed, but fail to read, because their bytes or their encryption key are gone.
    pub unreadable: BTreeSet<String>,
    /// Those of `unreadable` that lack their encryption key, by that key.
    pub undecryptable: BTreeMap<String, BTreeSet<String>>,
    /// Objects whose last write is lost.
    pub outdated: BTreeSet<String>,
    /// Buckets, access keys and settings whose last change is lost.
    pub lost_settings: BTreeSet<String>,
    pub objects_without_bucket: u64,
    pub lost_buckets: Vec<BucketLoss>,
    /// The periods whose writes may be lost without a trace.
    pub lost_periods: Vec<Period>,
    /// Whether rows may be lost, so that deleted objects, revoked keys and former policies, locks and rules may be back.
    pub may_be_outdated: bool,
    /// The buckets whose policy or ACL allows something to everybody.
    pub public_buckets: Vec<String>,
    pub locked_buckets: Vec<String>,
    /// The buckets that have lifecycle rules.
    pub expiring_buckets: Vec<String>,
    pub is_expiry_paused: bool,
    /// The directory in which `salvage` has kept the store's damaged metadata files.
    pub aside: Option<String>,
    /// The report files of earlier salvages that found losses, which the mended store no longer reveals.
    pub earlier_reports: Vec<String>,
    /// Whether the member has peers, which may have what it has lost.
    pub has_peers: bool,
    /// The file that has this report.
    #[serde(skip)]
    pub file: Option<PathBuf>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct DamagedFile {
    pub path: String,
    pub what: String,
}

/// A bucket whose entry is lost. If `has_entry`, it has lost only its versioning or its object lock.
#[derive(Serialize, Deserialize)]
pub(super) struct BucketLoss {
    pub name: Option<String>,
    pub has_entry: bool,
    pub objects: u64,
    pub sample_keys: BTreeSet<String>,
    pub had_versions: bool,
    pub had_locks: bool,
}

/// A period whose writes may be lost. An end that is unknown is `None`.
#[derive(Serialize, Deserialize, PartialEq, Eq)]
pub(super) struct Period {
    from: Option<String>,
    to: Option<String>,
}

impl MendReport {
    pub(super) fn new(task: &MendTask<'_>, mended: &Mended, rows: &dyn OldRows, reconciled: &Reconciled) -> Self {
        // An old store skips what it cannot read, so these reads never fail.
        let registry = registry_of(rows).unwrap_or_default();
        let keys = SavedKeys::of(&registry);
        let found = Inventory::take(rows, &registry, &mended.cut_off, &|headers| keys.lost_key(headers));
        let found = found.unwrap_or_default();
        let names = |keys: &BTreeSet<ObjectKey>| {
            BTreeSet::from_iter(keys.iter().filter_map(|key| object_name(&registry, &found, key)))
        };
        let buckets = |is_listed: fn(&Bucket) -> bool| {
            Vec::from_iter(registry.buckets().filter(|it| is_listed(it)).map(|it| it.name.clone()))
        };
        let unreadable = [&found.without_body, &mended.cut_off].into_iter();
        let settings = reconciled.lost_entries.union(&reconciled.without_record);
        let lost_periods = Period::all_of(&mended.damage, task.has_peers);
        let file = |damage: &Damage| DamagedFile {
            path: damage.path.display().to_string(),
            what: damage.what.clone(),
        };
        let directory = task.to.unwrap_or(task.data);
        let store = directory.join("store");
        let report_home = mended.aside.clone().or_else(|| task.to.map(|_| store.clone()));
        let without_entry = found.lost_buckets.values().filter(|lost| !lost.has_entry);
        Self {
            directory: directory.display().to_string(),
            source: full_path(task.data),
            damage: mended.damage.iter().map(file).collect(),
            saved_objects: found.saved,
            unreadable: unreadable.chain(found.undecryptable.values()).flat_map(names).collect(),
            undecryptable: (found
                .undecryptable
                .iter()
                .map(|(key, objects)| (key.clone(), names(objects))))
            .collect(),
            outdated: names(&reconciled.without_record),
            lost_settings: (settings.filter(|key| key.bucket == SYSTEM_BUCKET).map(setting_name)).collect(),
            objects_without_bucket: without_entry.map(|lost| lost.objects).sum(),
            lost_buckets: found.lost_buckets.values().map(BucketLoss::of).collect(),
            lost_periods,
            may_be_outdated: task.is_last_copy && report_home.is_some()
                || mended.damage.iter().any(|damage| damage.loss != RowLoss::None),
            public_buckets: buckets(is_public),
            locked_buckets: buckets(|bucket| bucket.settings.versioning == Versioning::Locked),
            expiring_buckets: buckets_with_rules(&registry),
            is_expiry_paused: registry.setting(EXPIRY_PAUSE_SETTING).is_some(),
            aside: mended.aside.as_ref().map(|aside| aside.display().to_string()),
            earlier_reports: earlier_reports(&task.data.join("store")),
            has_peers: task.has_peers,
            file: report_home.map(|home| home.join(REPORT_FILE)),
        }
    }

    /// The report on a store that needs no mend. If an earlier run has mended it and no node has started on it since,
    /// that is the report of this earlier run, which may have been interrupted before it could print it.
    pub(super) fn of_unchanged(task: &MendTask<'_>, found: &Mended, rows: &dyn OldRows) -> Self {
        let is_unstarted = is_unstarted(rows);
        if is_unstarted && let Some(stored) = Self::stored(task.data) {
            return stored;
        }
        let mut report = Self::new(task, found, rows, &Reconciled::default());
        // Rows were replaced, and their report is gone. Release 0.5.0 stored it only after the swap.
        report.may_be_outdated |= is_unstarted && old_copies(&task.data.join("store")).is_ok_and(|it| !it.is_empty());
        report.kept()
    }

    /// The report of the last mend that has written the rows of a data directory.
    pub(super) fn stored(directory: &Path) -> Option<Self> {
        let store = directory.join("store");
        let latest = old_copies(&store).ok()?.into_iter().next();
        let file = latest.map_or(store, |(_, aside)| aside).join(REPORT_FILE);
        Some(Self {
            directory: directory.display().to_string(),
            file: Some(file.clone()),
            ..read(&file)?
        })
    }

    /// Stores the report on a damaged store that keeps its rows, because the text shows only the first names.
    pub(super) fn kept(mut self) -> Self {
        if self.file.is_none() && !self.damage.is_empty() && self.has_losses() {
            let file = Path::new(&self.directory).join("store").join(LATEST_REPORT_FILE);
            match std::fs::write(&file, self.to_file_text()) {
                Ok(()) => self.file = Some(file),
                Err(error) => note(format_args!("warning: {} cannot be written: {error}", file.display())),
            }
        }
        self
    }

    pub(super) fn to_file_text(&self) -> String {
        format!("{:#}\n", serde_json::to_value(self).unwrap_or_default())
    }

    /// Whether something is or may be lost.
    pub(super) fn has_losses(&self) -> bool {
        let lists = [&self.unreadable, &self.outdated, &self.lost_settings];
        self.may_be_outdated
            || self.objects_without_bucket > 0
            || !self.lost_buckets.is_empty()
            || lists.iter().any(|names| !names.is_empty())
    }
}

impl BucketLoss {
    fn of(lost: &LostBucket) -> Self {
        Self {
            name: lost.name.clone(),
            has_entry: lost.has_entry,
            objects: lost.objects,
            sample_keys: lost.sample_keys.clone(),
            had_versions: lost.has_versions,
            had_locks: lost.has_locks,
        }
    }
}

impl Period {
    /// The periods whose writes this damage to journals has destroyed. With peers they have no end, because the next put
    /// in the journal may be an older one that a repair has stored.
    pub(super) fn all_of(damage: &[Damage], has_peers: bool) -> Vec<Self> {
        let mut periods = Vec::from_iter(damage.iter().filter_map(|damage| Period::of(&damage.loss, has_peers)));
        periods.dedup();
        periods
    }

    fn of(loss: &RowLoss, has_peers: bool) -> Option<Self> {
        let RowLoss::Writes { before, after } = loss else {
            return None;
        };
        let from_ms = (before.as_deref().and_then(written_ms)).map(|ms| ms.saturating_sub(TICKS_AHEAD_MS));
        // Drops an end that precedes the start, because a salvage stores a put under its old time.
        let to_ms = after
            .as_deref()
            .and_then(put_ms)
            .filter(|ms| !has_peers && Some(*ms) >= from_ms);
        Some(Self {
            from: from_ms.map(iso_date),
            to: to_ms.map(iso_date),
        })
    }

    pub(super) fn text(&self) -> String {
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

fn read(file: &Path) -> Option<MendReport> {
    serde_json::from_slice(&std::fs::read(file).ok()?).ok()
}

fn earlier_reports(store: &Path) -> Vec<String> {
    let homes = old_copies(store).unwrap_or_default().into_iter().map(|(_, path)| path);
    let files = homes.chain([store.to_owned()]).map(|home| home.join(REPORT_FILE));
    let with_losses = files.filter(|file| file.exists() && read(file).is_none_or(|report| report.has_losses()));
    with_losses.map(|file| file.display().to_string()).collect()
}

fn is_public(bucket: &Bucket) -> bool {
    let parse = |text: &str| AccessPolicy::stored(text, PolicyHolder::Bucket(&bucket.name)).ok();
    let policy = bucket.access.policy.as_deref().and_then(parse);
    policy.is_some_and(|policy| policy.is_public()) || acl_of(&bucket.access).is_public()
}

/// The object's name as `bucket/key`, or `None` if it is internal or belongs to a deleted bucket whose name was used
/// again.
fn object_name(registry: &Registry, found: &Inventory, key: &ObjectKey) -> Option<String> {
    let bucket = match registry.bucket_by_id(key.bucket) {
        Some(bucket) => &bucket.name,
        None if key.bucket == SYSTEM_BUCKET || registry.is_past(key.bucket) => return None,
        None => (found
            .lost_buckets
            .get(&key.bucket)
            .and_then(|lost| lost.name.as_deref()))
        .unwrap_or("(a lost bucket)"),
    };
    (!is_hidden_bucket(bucket)).then(|| format!("{bucket}/{}", key.key))
}

fn setting_name(key: &ObjectKey) -> String {
    match key.key.split_once('/') {
        Some(("b", name)) => format!("bucket {name}"),
        Some(("k", id)) => format!("access key {id}"),
        Some((_, name)) => format!("setting {name}"),
        None => key.key.clone(),
    }
}

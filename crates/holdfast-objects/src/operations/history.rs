//! Reads the history of a versioned bucket: lists versions, finds the state of keys at a past time, and undeletes.
//!
//! The state of a key at a time is its highest-ranked version that [`PastTime`] includes. Only stored versions and
//! markers count, so removing one changes the history. A rewind therefore changes no object whose version of that time
//! a lifecycle rule may have removed, and hides none that may have been overwritten without versioning.
//!
//! **Weak**: dates come from the clocks of the nodes, so a time is only as exact as those agree. Nothing records
//! the versions that a client or a former rule has removed.

use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::ids::Dot;
use holdfast_core::types::lock::{LOCK_HEADER, Lock};
use holdfast_core::types::version::VersionRank;
use holdfast_node::clock::{shown_date_ms, unix_ms};
use holdfast_s3::configuration::lifecycle::LifecycleRules;
use holdfast_s3::encoding::time::iso_date;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::model::object_headers::is_stored;
use holdfast_s3::model::versions::VersionName;
use http::StatusCode;

use super::ObjectRef;
use crate::access::past_views::{incomplete_warnings, is_before_creation, kept_until_ms};
use crate::access::{self, Caller, OpenBucket, WantedAction};
use crate::backend::Backend;
use crate::backend::past_time::PastTime;
use crate::error::{BackendResult, OperationError, RequestError, RequestResult};
use crate::names::versions::own_name;
use crate::operations;
use crate::storage::listing::{ListedVersion, SINGLE_KEY_ENTRIES, VersionPage, VersionPosition, VersionQuery};

/// The keys that a request is about.
#[derive(Clone, Copy, Debug)]
pub enum KeyRange<'a> {
    Key(&'a str),
    Prefix { prefix: &'a str, delimiter: &'a str },
}

impl<'a> KeyRange<'a> {
    const fn prefix_and_delimiter(self) -> (&'a str, &'a str) {
        match self {
            Self::Key(key) => (key, ""),
            Self::Prefix { prefix, delimiter } => (prefix, delimiter),
        }
    }

    fn contains(self, listed_key: &str) -> bool {
        !matches!(self, Self::Key(key) if key != listed_key)
    }

    /// Whether any key in this range may begin with the prefix `other`.
    fn overlaps(self, other: &str) -> bool {
        match self {
            Self::Key(key) => key.starts_with(other),
            Self::Prefix { prefix, .. } => prefix.starts_with(other) || other.starts_with(prefix),
        }
    }
}

/// A version or a delete marker.
#[derive(Clone, Debug)]
pub struct HistoryEntry {
    pub key: String,
    pub version: VersionName,
    pub dot: Dot,
    pub is_latest: bool,
    pub is_marker: bool,
    pub modified_ms: u64,
    pub size: u64,
    pub etag: String,
    /// The parts of the version's object lock that the client may read.
    pub lock: Lock,
    /// A hash of the version's content type and other metadata.
    metadata: blake3::Hash,
    rank: VersionRank,
    /// The date as it is stored, which may lie in the future.
    date_ms: u64,
}

#[derive(Debug)]
pub struct HistoryPage {
    pub entries: Vec<HistoryEntry>,
    pub prefixes: Vec<String>,
    pub next: Option<VersionPosition>,
    pub by_stand_ins: bool,
}

/// The current and the past state of a key. `None`: the key has, or had, no object.
#[derive(Debug)]
pub struct KeyStates {
    pub now: Option<HistoryEntry>,
    pub then: Option<HistoryEntry>,
    /// When the oldest version or marker that is newer than the past state was written.
    changed_ms: Option<u64>,
    /// Whether the null version is newer than the past state. Its write may have destroyed the object of that time.
    has_newer_null: bool,
}

#[derive(Default, Debug)]
pub struct PastPage {
    pub keys: Vec<KeyStates>,
    pub prefixes: Vec<String>,
    pub next: Option<String>,
    pub by_stand_ins: bool,
    /// Why the bucket may lack objects of that time. Only the first page has these warnings.
    pub warnings: Vec<String>,
}

/// The change that returns a key to its past state.
#[derive(Debug)]
pub enum RewindStep {
    /// The object has changed since the rewind's time, so copy this old version over it.
    Restore(HistoryEntry),
    /// The object was deleted after the rewind's time, so copy this old version over the delete marker.
    Undelete(HistoryEntry),
    /// The key had no object at the rewind's time, so hide this one behind a delete marker.
    Delete(HistoryEntry),
}

/// What a rewind would do to one page of keys.
#[derive(Default, Debug)]
pub struct PlannedRewind {
    pub examined: u64,
    pub steps: Vec<RewindStep>,
    /// The keys that the rewind skips, because their version of that time may have expired or been overwritten.
    pub unknown: Vec<String>,
    /// The time since which lifecycle rules keep all old versions, if that is later than the rewind's target time.
    pub kept_since_ms: Option<u64>,
    /// Why else the bucket may lack objects of that time. Only the first page has these warnings.
    pub warnings: Vec<String>,
    pub next: Option<String>,
}

impl KeyStates {
    /// Goes through further versions of the key, newest first. Returns whether one of them was current at `time`.
    async fn find_past(&mut self, time: PastTime<'_>, versions: &[HistoryEntry]) -> BackendResult<bool> {
        for entry in versions {
            if time.includes(&entry.key, entry.rank, entry.date_ms).await? {
                self.then = (!entry.is_marker).then(|| entry.clone());
                return Ok(true);
            }
            self.changed_ms = Some(time.written_ms(entry.dot, entry.date_ms));
            self.has_newer_null |= entry.rank.version.is_null();
        }
        Ok(false)
    }

    /// The step that rewinds this key. It compares size, ETag and metadata, not ids, so a repeat copies nothing twice.
    fn rewind_step(self) -> Option<RewindStep> {
        match (self.then, self.now) {
            (Some(then), Some(now)) => {
                let is_same = (then.size, &then.etag, then.metadata) == (now.size, &now.etag, now.metadata);
                (!is_same).then_some(RewindStep::Restore(then))
            }
            (Some(then), None) => Some(RewindStep::Undelete(then)),
            (None, now) => now.map(RewindStep::Delete),
        }
    }
}

/// The result of an undelete.
#[derive(Debug)]
pub struct UndeletedObject {
    pub version: VersionName,
    pub markers_removed: u64,
    /// Whether the version was copied over the delete markers, because the client may not remove them.
    pub is_copy: bool,
}

/// The versions of some keys, for a client that may list them.
pub struct VersionHistory<'a> {
    backend: &'a Backend,
    caller: &'a Caller,
    pub bucket: OpenBucket,
    keys: KeyRange<'a>,
}

impl<'a> VersionHistory<'a> {
    pub async fn open(
        backend: &'a Backend,
        caller: &'a Caller,
        bucket: &str,
        keys: KeyRange<'a>,
        count_max: u32,
    ) -> BackendResult<Self> {
        let (prefix, delimiter) = keys.prefix_and_delimiter();
        let wanted = WantedAction::list_versions(prefix, delimiter, count_max.into());
        Ok(Self {
            backend,
            caller,
            bucket: access::open_bucket(backend, caller, bucket, wanted).await?,
            keys,
        })
    }

    /// Opens the version history of a deleted bucket, whose objects are orphans.
    pub fn of_orphans(backend: &'a Backend, caller: &'a Caller, deleted: OpenBucket, keys: KeyRange<'a>) -> Self {
        Self {
            backend,
            caller,
            bucket: deleted,
            keys,
        }
    }

    pub async fn page(&self, after: VersionPosition, count_max: u32) -> BackendResult<HistoryPage> {
        let page = self.read(self.keys, after, count_max).await?;
        let versions = page.versions().filter(|listed| self.keys.contains(listed.key));
        let entries = versions.map(|listed| self.entry(&listed)).collect();
        Ok(HistoryPage {
            entries,
            prefixes: page.prefixes().map(str::to_owned).collect(),
            by_stand_ins: page.by_stand_ins,
            next: page.next.filter(|next| self.keys.contains(&next.key)),
        })
    }

    /// Lists at most `count_max` keys and folders with their states now and at `at_ms`. No page ends inside a key.
    pub async fn page_at(&self, at_ms: u64, after: &str, count_max: u32) -> RequestResult<PastPage> {
        let mut past = self.page_of_states(at_ms, after, count_max).await?;
        let (prefix, _) = self.keys.prefix_and_delimiter();
        if after.is_empty()
            && !is_before_creation(&self.bucket, at_ms)
            && let Some(until_ms) = kept_until_ms(self.backend, &self.bucket, prefix, at_ms).await?
            && until_ms <= self.backend.agreed_ms()
        {
            past.warnings.push(format!(
                "the bucket {} has a lifecycle rule that may have removed the versions of that time since {}",
                self.bucket.name,
                iso_date(until_ms)
            ));
        }
        Ok(past)
    }

    /// Like [`Self::page_at`], without the warning of lifecycle rules, which a rewind judges key by key.
    async fn page_of_states(&self, at_ms: u64, after: &str, count_max: u32) -> RequestResult<PastPage> {
        self.require_versions()?;
        let count_max = match self.keys {
            KeyRange::Key(_) => SINGLE_KEY_ENTRIES,
            KeyRange::Prefix { .. } => count_max,
        };
        let mut past = self.states(self.keys, at_ms, after, count_max).await?;
        let mut folders = Vec::new();
        for prefix in std::mem::take(&mut past.prefixes) {
            if self.had_objects(&prefix, at_ms).await? {
                folders.push(prefix);
            }
        }
        past.prefixes = folders;
        if after.is_empty() {
            past.warnings = incomplete_warnings(self.backend, &self.bucket.name, at_ms).await;
        }
        Ok(past)
    }

    /// Plans the rewind of one page. Fails if versioning is suspended, because a rewind would then overwrite objects.
    pub async fn page_to_rewind(&self, to_ms: u64, after: &str, count_max: u32) -> RequestResult<PlannedRewind> {
        // Such a key would compare the past with itself, and report that nothing needs to change.
        if self.bucket.past_ms.is_some() {
            return Err(RequestError::refused(
                StatusCode::FORBIDDEN,
                "denied",
                "a key that sees the past cannot rewind a bucket",
                "use an ordinary key",
            ));
        }
        if self.bucket.settings.versioning == Versioning::Suspended {
            return Err(RequestError::refused(
                StatusCode::CONFLICT,
                "not_versioned",
                "versioning is suspended, so a rewind would replace objects for good",
                "enable it first with `holdfast bucket set BUCKET --versioning`",
            ));
        }
        let past = self.page_of_states(to_ms, after, count_max).await?;
        let rules = self.backend.rules_of::<LifecycleRules>(&self.bucket).await?;
        // Read the clock after the listing, so that the time covers every expiry that the listing can have met.
        let (now_ms, day_ms) = (unix_ms(), self.backend.lifecycle_day_ms);
        let kept_since_ms = |keys: KeyRange<'_>| {
            let since_ms = (rules.as_ref()?).versions_kept_since_ms(|prefix| keys.overlaps(prefix), now_ms, day_ms);
            since_ms.filter(|since_ms| to_ms < *since_ms)
        };
        let mut page = PlannedRewind {
            examined: past.keys.len() as u64,
            kept_since_ms: kept_since_ms(self.keys),
            warnings: past.warnings,
            next: past.next,
            ..PlannedRewind::default()
        };
        // Lifecycle rules remove the oldest version first, so a history has gaps only if a lock or a filter spares one.
        let may_have_gaps = self.bucket.settings.versioning == Versioning::Locked
            || rules.as_ref().is_some_and(|rules| rules.filters_old_versions());
        for states in past.keys {
            let changed_ms = states.changed_ms;
            let may_be_overwritten = states.has_newer_null && !is_before_creation(&self.bucket, to_ms);
            let Some(step) = states.rewind_step() else { continue };
            let (RewindStep::Restore(entry) | RewindStep::Undelete(entry) | RewindStep::Delete(entry)) = &step;
            let hides = matches!(step, RewindStep::Delete(_));
            let may_have_expired = kept_since_ms(KeyRange::Key(&entry.key))
                .is_some_and(|since_ms| hides || (may_have_gaps && changed_ms < Some(since_ms)));
            if may_have_expired || (hides && may_be_overwritten) {
                page.unknown.push(entry.key.clone());
            } else {
                page.steps.push(step);
            }
        }
        Ok(page)
    }

    async fn states(&self, keys: KeyRange<'_>, at_ms: u64, after: &str, count_max: u32) -> BackendResult<PastPage> {
        let after = VersionPosition {
            key: after.to_owned(),
            below: None,
        };
        let page = self.page_of(keys, after, count_max).await?;
        let mut past = PastPage {
            prefixes: page.prefixes,
            by_stand_ins: page.by_stand_ins,
            ..PastPage::default()
        };
        let time = PastTime::new(self.backend, self.bucket.settings, at_ms);
        for versions in page.entries.chunk_by(|one, other| one.key == other.key) {
            let Some(latest) = versions.first() else { continue };
            let mut states = KeyStates {
                now: (!latest.is_marker).then(|| latest.clone()),
                then: None,
                changed_ms: None,
                has_newer_null: false,
            };
            let mut is_found = states.find_past(time, versions).await?;
            let mut rest = page.next.clone().filter(|next| next.key == latest.key);
            while let Some(after) = rest.take().filter(|after| !is_found && after.below.is_some()) {
                let older = self
                    .page_of(KeyRange::Key(&latest.key), after, PAGE_ENTRIES_MAX)
                    .await?;
                is_found = states.find_past(time, &older.entries).await?;
                rest = older.next;
            }
            past.keys.push(states);
        }
        past.next = match keys {
            KeyRange::Key(_) if !past.keys.is_empty() => None,
            _ => page.next.map(|next| next.key),
        };
        Ok(past)
    }

    /// Whether a folder had objects at a time. Only its first page is read, and a larger folder is assumed to have had
    /// some.
    async fn had_objects(&self, prefix: &str, at_ms: u64) -> BackendResult<bool> {
        let keys = KeyRange::Prefix { prefix, delimiter: "" };
        let past = self.states(keys, at_ms, "", SINGLE_KEY_ENTRIES).await?;
        Ok(past.next.is_some() || past.keys.iter().any(|key| key.then.is_some()))
    }

    /// Removes the delete markers above the newest version of a key. For a client that may write but not remove, it
    /// copies that version over them.
    ///
    /// **Weak**: while versioning is suspended, a put replaces a marker that has the null id. An undelete that races
    /// with such a put may remove the new object instead of the marker.
    pub async fn undelete(
        backend: &Backend,
        caller: &Caller,
        bucket: &str,
        key: &str,
    ) -> RequestResult<UndeletedObject> {
        let history = VersionHistory::open(backend, caller, bucket, KeyRange::Key(key), PAGE_ENTRIES_MAX).await?;
        // A key that sees the past misses the markers that were written since, and would be told of a success.
        if history.bucket.past_ms.is_some() {
            return Err(caller.denied(bucket, WantedAction::delete(key)).into());
        }
        history.require_versions()?;
        let (mut markers, mut next) = (Vec::new(), Some(VersionPosition::default()));
        let version = loop {
            let after = next.ok_or_else(|| OperationError::NoSuchKey(key.to_owned()))?;
            let page = history.page(after, SINGLE_KEY_ENTRIES).await?;
            let above = page.entries.iter().take_while(|entry| entry.is_marker);
            markers.extend(above.map(|marker| marker.version.clone()));
            if let Some(entry) = page.entries.iter().find(|entry| !entry.is_marker) {
                break entry.version.clone();
            }
            next = page.next;
        };
        let mut undeleted = UndeletedObject {
            version: version.clone(),
            markers_removed: 0,
            is_copy: false,
        };
        // Remove the newest delete marker last, so that the object stays deleted if a removal fails.
        for marker in markers.iter().rev().map(Some) {
            let bucket = match access::open_bucket(backend, caller, bucket, WantedAction::delete(key).at(marker)).await
            {
                Err(OperationError::Denied(_)) if history.bucket.settings.versioning.is_enabled() => {
                    let bucket =
                        operations::open_bucket_for_restore(backend, caller, bucket, WantedAction::put(key), &version)
                            .await?;
                    let object = ObjectRef::new(backend, &bucket, key).with_caller(caller);
                    let options = object.write_options(&caller.principal, "restore", None);
                    undeleted.version = own_name(object.restore(caller, &version, options).await?.outcome.version);
                    undeleted.is_copy = true;
                    break;
                }
                judged => judged?,
            };
            let object = ObjectRef::new(backend, &bucket, key).named(marker).with_caller(caller);
            object
                .delete(object.write_options(&caller.principal, "delete", None))
                .await?;
            undeleted.markers_removed += 1;
        }
        Ok(undeleted)
    }

    fn require_versions(&self) -> RequestResult<()> {
        if self.bucket.settings.versioning.has_versions() {
            return Ok(());
        }
        Err(RequestError::refused(
            StatusCode::CONFLICT,
            "not_versioned",
            format!(
                "the bucket {} has no versioning, so it has kept no past",
                self.bucket.name
            ),
            "keep versions from now on with `holdfast bucket set BUCKET --versioning`",
        ))
    }

    /// A page of `keys`, which must lie within the range for which the client was authorized.
    async fn page_of(&self, keys: KeyRange<'_>, after: VersionPosition, count_max: u32) -> BackendResult<HistoryPage> {
        let within = VersionHistory {
            bucket: self.bucket.clone(),
            keys,
            ..*self
        };
        within.page(after, count_max).await
    }

    async fn read(&self, keys: KeyRange<'_>, after: VersionPosition, count_max: u32) -> BackendResult<VersionPage> {
        let (prefix, delimiter) = keys.prefix_and_delimiter();
        let query = VersionQuery {
            prefix,
            delimiter,
            after,
            count_max,
        };
        operations::list_versions(self.backend, &self.bucket, query).await
    }

    fn entry(&self, listed: &ListedVersion<'_>) -> HistoryEntry {
        let (mut metadata, mut lock) = (blake3::Hasher::new(), Lock::default());
        for (name, value) in listed.content.headers() {
            if name == LOCK_HEADER {
                lock = Lock::decode(Some(value));
            } else if is_stored(name) {
                metadata
                    .update(name.as_bytes())
                    .update(b":")
                    .update(value.as_bytes())
                    .update(b"\n");
            }
        }
        let version = listed.version_name();
        let object = ObjectRef::new(self.backend, &self.bucket, listed.key).named(Some(&version));
        let lock = object.readable_part(self.caller, lock);
        HistoryEntry {
            key: listed.key.to_owned(),
            version,
            dot: listed.rank.dot,
            is_latest: listed.is_latest,
            is_marker: listed.is_marker,
            modified_ms: shown_date_ms(listed.modified_ms),
            size: listed.content.size,
            etag: listed.content.etag.to_owned(),
            lock,
            metadata: metadata.finalize(),
            rank: listed.rank,
            date_ms: listed.modified_ms,
        }
    }
}

//! Reads a key by whole reads, and decides what its target must get. `holdfast_core::replication` judges each entry.
//!
//! **Invariant**: a deletion needs a queued deletion or an order to prune, and a read that confirms it (rules M7, M12).
//!
//! **Weak**: a pass holds the descriptions of all versions of one key in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_core::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_core::replication::{QueuedChange, QueuedWrite, SendStep};
use holdfast_core::types::bucket::{Bucket, Versioning};
use holdfast_core::types::dot_text::parse_dot;
use holdfast_core::types::ids::{Tick, VersionId};
use holdfast_core::types::planted::Planted;
use holdfast_core::types::record::Record;
use holdfast_core::wire::request::{ReadGap, WantedBodies};
use holdfast_s3::configuration::replication::ReplicationRule;
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::portable::{PortableVersion, VersionAddress, VersionFrame};

use super::deletions::{TargetDeletions, version_id};
use super::differences::version_lock;
use super::queue::QueueEntry;
use super::queued_key::ChangeKind;
use super::replicas::last_demotion_ms;
use super::target::{SendError, SendResult, shortened};
use crate::backend::Backend;
use crate::backend::records::RecordRef;
use crate::features::portable::export;

/// How many versions of one key are read at once.
const READS_AT_ONCE: usize = 8;

/// One key that must be sent to the replication target, and why.
#[derive(Default, Debug)]
pub(super) struct KeyWork {
    pub(super) key: String,
    /// The key's queue entries. Empty in a pass, which sends all versions.
    pub(super) entries: Vec<QueueEntry>,
    /// Whether a replication pass has found no version of the key at the target.
    pub(super) is_missing: bool,
    /// The date of the null version that a pass has found in a replica.
    pub(super) held_null_ms: Option<u64>,
    /// The ids of the versions that a pass wants to prune. If there are any, no version is sent.
    pub(super) surplus: Vec<String>,
    /// Whether to send nothing, and only check if the key's current version differs at the replication target.
    pub(super) is_check: bool,
}

#[derive(Default, Debug)]
pub(super) struct KeyState {
    /// The versions to send, oldest first. A store that is no replica gets at most the current one.
    pub(super) versions: Vec<PortableVersion>,
    pub(super) deletions: TargetDeletions,
    /// The replication target probably lacks the key's versions with this tick or a later one.
    pub(super) missing_from: u64,
    /// Whether a pass sends the key, and no client's write. The key must then not replace a newer object at the target.
    pub(super) is_of_pass: bool,
    /// The ids of the versions whose legal hold a client has lifted here, and that have since been removed here.
    pub(super) lifted_holds: BTreeSet<String>,
    /// Whether the key's current version may differ at the replication target even after these versions are sent.
    pub(super) may_differ: bool,
    /// The version id that a replica must report as current afterwards, which is empty if the key has no version.
    /// `None` if no other version can hide ours there.
    pub(super) current_id: Option<String>,
    /// The id of a delete marker among `versions` that is gone here, and was rebuilt from its queue entry.
    pub(super) rebuilt_id: Option<String>,
}

#[derive(Clone)]
pub(super) struct KeyReader {
    pub(super) backend: Arc<Backend>,
    pub(super) bucket: Arc<Bucket>,
    /// When the bucket got its replication target, in Unix milliseconds.
    pub(super) since_ms: u64,
}

/// The records of the versions that a key's queue entries name, each with the gap of its read.
type NamedRecords = BTreeMap<VersionId, (Record, ReadGap)>;

pub(super) fn tick_of(version: &PortableVersion) -> u64 {
    parse_dot(&version.stamp).map_or(0, |dot| dot.tick.0)
}

/// Whether the version is the shown value of a null version, and not a hidden sibling.
pub(super) fn is_null(version: &PortableVersion) -> bool {
    !version.is_hidden_sibling && VersionName::parse(&version.id).is_ok_and(|name| name.is_null())
}

/// The refusal to overwrite a newer object at the target, which may be the only copy of a lost write (rule M12).
pub(super) fn newer_at_target() -> SendError {
    let why = "the target has a newer object, which this cluster may have lost; copy it back, or write the key again";
    SendError::refused(why.into())
}

fn unsettled() -> SendError {
    SendError::Retry("the write cannot be read yet, or nodes that may hold it are down".into())
}

fn step_of(entry: &QueueEntry, records: &NamedRecords, now_ms: u64) -> SendStep {
    let (version, dot) = (
        version_id(&entry.write.version),
        entry.write.dot.as_deref().and_then(parse_dot),
    );
    let write = QueuedWrite {
        version,
        change: match entry.write.kind {
            ChangeKind::Put | ChangeKind::Marker => QueuedChange::Put,
            ChangeKind::Deletion | ChangeKind::Removal => QueuedChange::Deletion,
            ChangeKind::Amendment => QueuedChange::Amendment,
        },
        dot,
        // A write with an unknown outcome is queued again after its deadline, so its first entry need not wait.
        queued_ms: dot.map_or(0, |_| entry.queued_ms),
    };
    let (record, gap) = &records[&version];
    write.next_step(record, gap, now_ms)
}

/// Whether a replication queue entry proves that its removed version had no legal hold in the end. Without a tombstone
/// it proves nothing, because this cluster may have lost a version that was held.
fn proves_lifted_hold(entry: &QueueEntry, record: &Record, sends_removals: bool) -> bool {
    match entry.write.kind {
        ChangeKind::Amendment if entry.write.lifts_hold && entry.write.dot.is_some() => record.shown().is_none(),
        ChangeKind::Amendment => record.is_tombstone(),
        ChangeKind::Removal => sends_removals && record.is_tombstone(),
        ChangeKind::Put | ChangeKind::Marker | ChangeKind::Deletion => false,
    }
}

/// Rebuilds an acknowledged delete marker from its queue entry, unless the key now has an object or a later marker.
fn vanished_marker(entry: &QueueEntry, current: Option<&PortableVersion>) -> Option<PortableVersion> {
    let write = &entry.write;
    let is_last = current.is_none_or(|current| current.is_marker && tick_of(current) < write.tick);
    Some(PortableVersion {
        stamp: (write.dot.clone()).filter(|_| write.kind == ChangeKind::Marker && is_last)?,
        key: write.key.clone(),
        id: write.version.clone(),
        // The version below this delete marker is gone here, so only a later date orders the two at the replica.
        date_ms: entry.queued_ms.max(Tick(write.tick).millis() + 1),
        is_marker: true,
        ..PortableVersion::default()
    })
}

impl KeyReader {
    pub(super) fn is_planted(&self, fault: Planted) -> bool {
        self.backend.client.is_planted(fault)
    }

    /// Whether the replication rule covers a version that no queue entry names.
    pub(super) const fn is_covered(&self, rule: &ReplicationRule, version: &PortableVersion) -> bool {
        (rule.sends_markers || !version.is_marker) && (rule.sends_existing || version.date_ms >= self.since_ms)
    }

    /// Whether a queue entry is of an expiry from before the last failback. Clients may have retagged or undeleted the
    /// version at the promoted replica, so that expiry must not reach it (rule M14).
    fn is_overtaken(&self, entry: &QueueEntry) -> bool {
        entry.write.may_be_expiry() && Some(entry.queued_ms) < last_demotion_ms(&self.backend, self.bucket.settings.id)
    }

    /// Reads a version by a whole read, or the current version if `version` is `None`.
    async fn read(&self, key: &str, version: Option<VersionId>) -> SendResult<(Record, ReadGap)> {
        let record = RecordRef::new(&self.backend, &self.bucket, key).at(version);
        if self.is_planted(Planted::EntryDroppedUnread) {
            return Ok((record.read(None, WantedBodies::None).await?.record, ReadGap::default()));
        }
        let (got, gap) = record.read_whole(WantedBodies::None).await?;
        Ok((got.record, gap))
    }

    async fn read_all(&self, key: &str, ids: BTreeSet<VersionId>) -> SendResult<NamedRecords> {
        let read = |id| async move { Ok((id, self.read(key, Some(id)).await?)) };
        let reads = stream::iter(ids).map(read).buffer_unordered(READS_AT_ONCE);
        reads.boxed().try_collect().await
    }

    /// Describes a record's siblings, newest first: the shown version, and then its hidden siblings.
    async fn describe(&self, key: &str, record: Record) -> SendResult<Vec<PortableVersion>> {
        Ok(export::describe_all(&self.backend, &self.bucket, vec![(key.to_owned(), record)]).await?)
    }

    pub(super) async fn state(
        &self,
        work: &KeyWork,
        rule: &ReplicationRule,
        keeps_versions: bool,
    ) -> SendResult<KeyState> {
        if work.is_check {
            return Ok(KeyState {
                may_differ: true,
                ..KeyState::default()
            });
        }
        if !work.surplus.is_empty() {
            return self.confirmed_surplus(&work.key, &work.surplus, keeps_versions).await;
        }
        let named = work
            .entries
            .iter()
            .map(|entry| version_id(&entry.write.version))
            .collect();
        let records = self.read_all(&work.key, named).await?;
        let mut state = KeyState::default();
        for entry in &work.entries {
            let may_delete = match entry.write.kind {
                ChangeKind::Removal => rule.sends_removals,
                _ => rule.sends_markers,
            };
            match step_of(entry, &records, self.backend.agreed_ms()) {
                SendStep::Wait if !self.is_planted(Planted::EntryDroppedUnread) => return Err(unsettled()),
                SendStep::SendDeletion if may_delete && !self.is_overtaken(entry) => state.deletions.add_queued(entry),
                _ => {}
            }
        }
        state.is_of_pass = work.entries.is_empty();
        let is_new = |entry: &&QueueEntry| matches!(entry.write.kind, ChangeKind::Put | ChangeKind::Marker);
        let new_from = work.entries.iter().filter(is_new).map(|entry| entry.write.tick).min();
        state.missing_from = new_from.unwrap_or(if work.is_missing { 0 } else { u64::MAX });
        let marker = self.follow_vanished(work, rule, &records, &mut state).await?;
        let has_versions = self.bucket.settings.versioning.has_versions();
        if keeps_versions {
            // Always include the current version. It must stay above an amended version that the replica lacks, and the
            // replica's answer shows whether a version that was removed here hides it there.
            let listed_from = if state.is_of_pass {
                0
            } else {
                new_from.unwrap_or(u64::MAX)
            };
            state.versions = self.chain(&work.key, records, listed_from).await?;
            // Send the rebuilt delete marker only if no newer write has arrived since our read.
            let top = state.versions.last().map(tick_of);
            let marker = marker.filter(|marker| top < Some(tick_of(marker)));
            state.rebuilt_id = marker.as_ref().map(|marker| marker.id.clone());
            state.versions.extend(marker);
            if (state.versions.iter()).any(|version| is_null(version) && Some(version.date_ms) < work.held_null_ms) {
                return Err(newer_at_target());
            }
            let current_id = state.versions.last().map(|top| top.id.clone()).unwrap_or_default();
            state.current_id = (has_versions && !work.is_missing).then_some(current_id);
        } else {
            let has_vanished = has_versions && records.values().any(|(record, _)| record.shown().is_none());
            self.keep_current(work, rule, records, &mut state).await?;
            state.may_differ = has_vanished && state.versions.is_empty();
            state.may_differ |= state
                .versions
                .iter()
                .any(|version| version_lock(version).is_active(self.backend.agreed_ms()));
        }
        let is_queued = |version: &PortableVersion| {
            new_from.is_some_and(|from| tick_of(version) >= from) && (rule.sends_markers || !version.is_marker)
        };
        (state.versions).retain(|version| is_queued(version) || self.is_covered(rule, version));
        Ok(state)
    }

    /// Handles queued writes whose versions were removed since. Returns a delete marker that the replica still needs.
    async fn follow_vanished(
        &self,
        work: &KeyWork,
        rule: &ReplicationRule,
        records: &NamedRecords,
        state: &mut KeyState,
    ) -> SendResult<Option<PortableVersion>> {
        let versioning = self.bucket.settings.versioning;
        let entries = (work.entries.iter()).map(|entry| (entry, &records[&version_id(&entry.write.version)].0));
        let mut vanished =
            Vec::from_iter(entries.filter(|(entry, record)| record.shown().is_none() && !self.is_overtaken(entry)));
        if vanished.is_empty() || !versioning.has_versions() {
            return Ok(None);
        }
        vanished.sort_by_key(|(entry, _)| entry.write.tick);
        let (current, mut marker) = (self.current(&work.key).await?, None);
        for (entry, record) in vanished {
            let id = &entry.write.version;
            if versioning == Versioning::Locked
                && proves_lifted_hold(entry, record, rule.sends_removals)
                && !self.is_planted(Planted::LiftedHoldSkipped)
            {
                state.lifted_holds.insert(id.clone());
            }
            let is_removed_there = state.deletions.ids().contains(id) || rule.sends_removals && record.is_tombstone();
            if !is_removed_there && !self.is_planted(Planted::ExpiredMarkerSkipped) {
                marker = vanished_marker(entry, current.as_ref()).or(marker);
            }
        }
        Ok(marker)
    }

    /// The key's current object or delete marker.
    pub(super) async fn current(&self, key: &str) -> SendResult<Option<PortableVersion>> {
        Ok(self.current_siblings(key).await?.into_iter().next())
    }

    /// The key's current object or delete marker, and then its hidden siblings.
    pub(super) async fn current_siblings(&self, key: &str) -> SendResult<Vec<PortableVersion>> {
        let (record, _) = self.read_current(key).await?;
        self.describe(key, record).await
    }

    /// A key's versions to replicate, oldest first: the queued ones, and all from the last one before tick `from` on.
    async fn chain(&self, key: &str, mut named: NamedRecords, from: u64) -> SendResult<Vec<PortableVersion>> {
        let has_versions = self.bucket.settings.versioning.has_versions();
        if !has_versions && named.is_empty() {
            named.insert(VersionId::NULL, self.read_current(key).await?);
        }
        let mut by_id: BTreeMap<VersionId, Vec<PortableVersion>> = BTreeMap::new();
        let mut next = has_versions.then(String::new);
        while let Some(after) = next {
            let page = export::page_of_key(&self.backend, &self.bucket, key, &after).await?;
            next = page.next;
            let mut has_predecessor = false;
            for version in page.versions {
                if has_predecessor && !version.is_hidden_sibling {
                    break;
                }
                has_predecessor |= !version.is_hidden_sibling && tick_of(&version) < from;
                by_id.entry(version_id(&version.id)).or_default().push(version);
            }
            // A listing with gaps may show an older null version, which would replace a newer one at the target.
            if !page.gaps.is_empty() && by_id.contains_key(&VersionId::NULL) && !named.contains_key(&VersionId::NULL) {
                return Err(unsettled());
            }
            next = next.filter(|_| !has_predecessor);
        }
        for (id, (record, _)) in named {
            // Prefer a version as listed, which is newer. Only a queued null version keeps its own, checked read.
            if id.is_null() || !by_id.contains_key(&id) {
                by_id.insert(id, self.describe(key, record).await?);
            }
        }
        let mut versions = Vec::from_iter(by_id.into_values());
        versions.sort_by_cached_key(|siblings| siblings.first().and_then(|shown| parse_dot(&shown.stamp)));
        Ok(Vec::from_iter(
            versions.into_iter().flat_map(|siblings| siblings.into_iter().rev()),
        ))
    }

    async fn read_current(&self, key: &str) -> SendResult<(Record, ReadGap)> {
        let (record, gap) = self.read(key, None).await?;
        if gap.has_known_holders {
            Err(unsettled())
        } else {
            Ok((record, gap))
        }
    }

    /// Keeps only a key's current object or deletion for sending, as the target is no Holdfast replica (rule M13).
    async fn keep_current(
        &self,
        work: &KeyWork,
        rule: &ReplicationRule,
        mut named: NamedRecords,
        state: &mut KeyState,
    ) -> SendResult<()> {
        let has_versions = self.bucket.settings.versioning.has_versions();
        let (current, _) = match named.remove(&VersionId::NULL).filter(|_| !has_versions) {
            Some(read) => read,
            None => self.read_current(&work.key).await?,
        };
        if current.visible().is_some() {
            state.deletions.clear();
            state.versions = self.describe(&work.key, current).await?;
            state.versions.truncate(1);
            return Ok(());
        }
        let is_hidden = current.shown().is_some();
        let mut markers = work
            .entries
            .iter()
            .filter(|entry| entry.write.kind == ChangeKind::Marker);
        // A delete marker that has been removed since has still deleted the object, so its deletion is sent.
        let has_existed = |entry: &&QueueEntry| {
            let read = named.get(&version_id(&entry.write.version));
            is_hidden || entry.write.dot.is_some() || read.is_some_and(|(record, _)| record.is_tombstone())
        };
        if rule.sends_markers
            && let Some(marker) = markers.find(has_existed)
        {
            state.deletions.add_queued(marker);
        } else if is_hidden && !rule.sends_markers {
            state.deletions.clear();
        }
        Ok(())
    }

    /// The deletions for those of the target's versions that a confirmed read proves to be gone here (rule J1).
    pub(super) async fn confirmed_surplus(
        &self,
        key: &str,
        ids: &[String],
        keeps_versions: bool,
    ) -> SendResult<KeyState> {
        let mut state = KeyState::default();
        if !self.bucket.settings.versioning.has_versions() && ids.iter().any(|name| !version_id(name).is_null()) {
            // Confirm that versioning is off, or outdated settings would prune all the target's versions with ids.
            let bucket = self.backend.client.read_bucket(&self.bucket.name).await;
            if !matches!(bucket, Ok(Some(bucket)) if !bucket.settings.versioning.has_versions()) {
                return Err(unsettled());
            }
        }
        for name in ids {
            let id = version_id(name);
            let version = RecordRef::new(&self.backend, &self.bucket, key).at(keeps_versions.then_some(id));
            let Ok(read) = version.read_confirmed(WantedBodies::None).await else {
                return Err(SendError::Retry(
                    "it stays at the target, because nodes that may hold it here are down".into(),
                ));
            };
            if keeps_versions {
                state.deletions.add_surplus_version(name, &read);
            } else {
                state.deletions.add_surplus_object(&read);
            }
        }
        Ok(state)
    }

    /// Streams a version and its body. If a put has replaced the null version meanwhile, streams that put's instead.
    pub(super) fn body(
        &self,
        version: PortableVersion,
        parts_held: u16,
    ) -> BoxStream<'static, SendResult<VersionFrame>> {
        let wanted = VersionAddress {
            parts_held,
            ..version.address()
        };
        let frames = export::bodies(Arc::clone(&self.backend), Arc::clone(&self.bucket), vec![wanted]);
        let check = move |frame: VersionFrame| match frame {
            // Send the metadata from our earlier whole read, because the body's ordinary read may show older tags.
            VersionFrame::Version(found) if found.stamp == version.stamp => {
                Ok(VersionFrame::Version(Box::new(version.clone())))
            }
            VersionFrame::Version(found) if version.is_hidden_sibling || tick_of(&found) < tick_of(&version) => {
                Err(SendError::Alone)
            }
            VersionFrame::Version(found) if found.is_marker => Err(SendError::Alone),
            VersionFrame::Gone => Err(SendError::Alone),
            VersionFrame::Failed(why) => Err(SendError::Retry(shortened(&format!("it cannot be read here: {why}")))),
            frame => Ok(frame),
        };
        frames.map(check).boxed()
    }
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::ids::Dot;

    use super::*;
    use crate::features::replication::queued_key::QueuedKey;
    use holdfast_core::types::dot_text::dot_text;

    fn acknowledged(kind: ChangeKind, at_ms: u64) -> QueueEntry {
        let dot = Dot {
            tick: Tick::from_millis(at_ms),
            ..Dot::default()
        };
        let write = QueuedKey {
            kind,
            dot: Some(dot_text(dot)),
            tick: dot.tick.0,
            ..QueuedKey::default()
        };
        QueueEntry {
            name: String::new(),
            queued_ms: at_ms,
            write,
        }
    }

    #[test]
    fn a_marker_that_is_gone_is_sent_only_if_it_was_acknowledged_and_the_last_word() {
        let [mut early, late] = [5, 9].map(|at_ms| acknowledged(ChangeKind::Marker, at_ms));
        let [first, second] = [&early, &late].map(|entry| vanished_marker(entry, None).unwrap());
        assert!(first.is_marker && first.date_ms > 5);
        assert_eq!(vanished_marker(&early, Some(&second)), None);
        assert_eq!(vanished_marker(&late, Some(&first)), Some(second));
        assert_eq!(vanished_marker(&late, Some(&PortableVersion::default())), None);
        assert_eq!(vanished_marker(&acknowledged(ChangeKind::Put, 9), None), None);
        early.write.dot = None;
        assert_eq!(vanished_marker(&early, None), None);
    }

    #[test]
    fn the_hold_of_a_version_without_a_trace_is_lifted_only_if_a_client_has_lifted_it() {
        let proves = |entry: &QueueEntry| proves_lifted_hold(entry, &Record::new(), true);
        let mut amendment = acknowledged(ChangeKind::Amendment, 5);
        assert!(!proves(&amendment) && !proves(&acknowledged(ChangeKind::Removal, 5)));
        amendment.write.lifts_hold = true;
        assert!(proves(&amendment));
        amendment.write.dot = None;
        assert!(!proves(&amendment));
    }
}

//! What is stored of a replication besides its rules and its queue: the orders in a setting, and the progress in a hidden
//! bucket, which takes frequent writes without a round. Both are JSON.
//!
//! **Invariant**: a write of the progress replaces only what its writer has read. Two nodes run the job while they
//! disagree about who is up. Their versions stay as siblings, and every reader merges them (Dynamo §4.4).

use std::sync::Arc;

use holdfast_core::types::content::StoredBody;
use holdfast_core::types::context::Context;
use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::request::{GetOutcome, PutValue, ReadGap, WantedBodies};
use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::remotes::REPLICATION_ORDERS;
use holdfast_node::random::unique_id;
use serde::{Deserialize, Serialize};

use super::announcements::Announcements;
use super::differences::DifferingKeys;
use super::late_requests::ANNOUNCEMENT_SETTLES_WITHIN;
use super::queue::QueueCount;
use crate::backend::Backend;
use crate::backend::records::{RecordRef, WriteOptions};
use crate::error::BackendResult;
use crate::features::imports::state::{Amount, KeyList};
use crate::storage::hidden_buckets::HiddenBucket;

/// No pass is scheduled this far ahead, so a later time in the progress stems from a wrong clock.
const AHEAD_MS_MAX: u64 = 240_000;

/// An operator's instructions for a replication. They outlive its rules and bucket, until its queue is deleted.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReplicationOrders {
    /// When the bucket got its present target, in Unix milliseconds.
    pub(crate) since_ms: u64,
    /// Whether the target was a Holdfast replica at the first contact. If its kind changes later, it is sent nothing.
    pub(crate) keeps_versions: Option<bool>,
    /// The sequence number of the last replication pass that an operator has requested.
    pub(crate) order: u64,
    /// How many versions the ordered pass may delete at the target.
    pub(crate) prune_max: u64,
    /// When the operator's permission to delete the target's surplus versions lapses, as it covers no later surplus.
    pub(crate) prune_until_ms: u64,
}

impl ReplicationOrders {
    pub(crate) fn parse(stored: Option<&Arc<str>>) -> Option<Self> {
        serde_json::from_str(stored?).ok()
    }

    pub(crate) fn setting_name(bucket: BucketId) -> String {
        format!("{REPLICATION_ORDERS}{bucket}")
    }

    pub(crate) async fn read(backend: &Backend, bucket: BucketId) -> BackendResult<Option<Self>> {
        let stored = backend.client.setting(&Self::setting_name(bucket)).await?;
        Ok(Self::parse(stored.as_ref()))
    }

    /// Edits the operator's stored instructions for a replication, and returns the result.
    pub(crate) async fn change(
        backend: &Backend,
        bucket: BucketId,
        edit: impl Fn(Option<Self>) -> Option<Self> + Sync,
    ) -> BackendResult<Option<Self>> {
        let edited = |stored: Option<&Arc<str>>| Some(serde_json::to_string(&edit(Self::parse(stored))?).ok()?.into());
        let stored = backend
            .client
            .change_setting(&Self::setting_name(bucket), edited)
            .await?;
        Ok(Self::parse(stored.as_ref()))
    }
}

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicationProgress {
    /// [`ReplicationOrders::since_ms`] of the target that this progress describes.
    pub(crate) since_ms: u64,
    /// The digest of the rules that the job has last seen.
    pub(crate) rules: String,
    /// The URL of the remote that the job has last seen.
    pub(crate) address: String,
    /// The digest of the remote's address and key id at the last successful contact.
    pub(super) contacted: String,
    /// The identity of the target bucket that the job fills. Empty if the target names none.
    pub(super) target_id: String,
    /// No queue entry was older than this time at the last count. Listings begin at it, which skips most tombstones.
    pub(crate) floor_ms: u64,
    /// The queue's scan start (`floor_ms`) when members fell silent. It returns there, as they may hold unseen entries.
    pub(crate) gap_since_ms: Option<u64>,
    /// The time before which the replication queue is empty, apart from the entries of the failing keys in `problems`.
    pub(crate) confirmed_ms: u64,
    /// Writes before this time may be neither queued nor sent, so a replication pass must begin after it. 0: none must.
    pub(crate) unqueued_until_ms: u64,
    /// The time of the oldest queue entry that was dropped because a pass will send its key. It counts for the lag.
    pub(crate) replaced_since_ms: Option<u64>,
    /// Equals `unqueued_until_ms` while the next replication pass is needed only for dropped queue entries.
    pub(crate) replaced_until_ms: u64,
    /// Why nothing is sent to the target at the moment.
    pub failure: Option<String>,
    /// Queued keys that cannot be sent.
    pub problems: KeyList,
    /// Keys whose current version differs at the replication target, although nothing is left to send.
    pub(crate) differing: DifferingKeys,
    /// The latest announcement of each node that has recently replicated the bucket.
    pub(super) senders: Announcements,
    /// Whether the last read of the progress had a gap or failed, or its last write failed. Two nodes may then have
    /// replicated the bucket without knowing of each other's announcements.
    pub(super) is_isolated: bool,
    pub pass: Option<PassProgress>,
    pub last_pass: Option<PassProgress>,
}

/// The progress of one pass, which compares a bucket with its target. It counts versions, except in `problems`.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct PassProgress {
    pub order: u64,
    pub began_ms: u64,
    pub ended_ms: Option<u64>,
    pub compared: u64,
    pub expected: u64,
    pub sent: Amount,
    pub problems: KeyList,
    pub surplus: u64,
    pub pruned: u64,
    pub(crate) prune_max: u64,
    /// Whether a listing may have missed writes, because too many members were silent (rule M11).
    pub has_gaps: bool,
    /// The last key that the pass has compared.
    pub(crate) after: String,
    /// The position in the replica's listing at which the pass resumes.
    pub(crate) target_after: String,
}

impl ReplicationProgress {
    pub(super) fn key(bucket: BucketId) -> String {
        format!("/progress/{bucket}")
    }

    pub(super) async fn read_record(backend: &Backend, bucket: BucketId) -> BackendResult<(GetOutcome, ReadGap)> {
        let (entries, key) = (
            HiddenBucket::Replication.open(&backend.client).await?,
            Self::key(bucket),
        );
        RecordRef::new(backend, &entries, &key)
            .read_whole(WantedBodies::All)
            .await
    }

    /// The siblings of the stored progress, oldest first, without those that were stored for another target.
    pub(super) fn siblings_in(got: &GetOutcome, since_ms: u64) -> Vec<Self> {
        let siblings = got.record.siblings().iter();
        let bodies = siblings.filter_map(|sibling| got.bodies.iter().find(|(dot, _)| *dot == sibling.dot));
        let parsed = bodies.filter_map(|(_, json)| serde_json::from_slice::<Self>(json).ok());
        parsed.filter(|stored| stored.since_ms == since_ms).collect()
    }

    pub(super) fn merged(got: &GetOutcome, since_ms: u64) -> Self {
        let mut siblings = Self::siblings_in(got, since_ms);
        let mut newest = siblings.pop().unwrap_or(Self {
            since_ms,
            ..Self::default()
        });
        for other in &siblings {
            newest.merge(other);
        }
        newest
    }

    /// Merges another node's replication progress: the keys that differ, its announcements, and its need for a pass.
    pub(super) fn merge(&mut self, other: &Self) {
        self.differing.merge(&other.differing);
        if let Some(announced_ms) = self.senders.merge(&other.senders)
            && (self.is_isolated || other.is_isolated)
        {
            // Schedule a pass: two nodes may have replicated unaware of each other, and undone each other's writes.
            self.cover_by_pass(announced_ms + ANNOUNCEMENT_SETTLES_WITHIN.as_millis() as u64);
        }
        self.gap_since_ms = self.gap_since_ms.into_iter().chain(other.gap_since_ms).min();
        if other.unqueued_until_ms > 0 && !self.cover_by_pass(other.unqueued_until_ms) {
            self.replaced_since_ms = self.replaced_since_ms.into_iter().chain(other.replaced_since_ms).min();
            if other.replaced_until_ms != other.unqueued_until_ms {
                self.replaced_until_ms = 0;
            }
        }
    }

    pub(crate) async fn read(backend: &Backend, bucket: BucketId, since_ms: u64) -> BackendResult<Self> {
        Ok(Self::merged(&Self::read_record(backend, bucket).await?.0, since_ms))
    }

    pub(super) async fn write(&self, backend: &Backend, bucket: BucketId, read: Context) -> BackendResult<()> {
        let entries = HiddenBucket::Replication.open(&backend.client).await?;
        let value = PutValue::Object {
            etag: format!("{:032x}", unique_id()),
            headers: Vec::new(),
            body: StoredBody::Inline(serde_json::to_vec(self).unwrap_or_default().into()),
        };
        let (key, options) = (
            Self::key(bucket),
            WriteOptions {
                context: Some(read),
                ..WriteOptions::default()
            },
        );
        RecordRef::new(backend, &entries, &key)
            .write(value, options)
            .await
            .map(drop)
    }

    pub(crate) async fn delete(backend: &Backend, bucket: BucketId) -> BackendResult<()> {
        HiddenBucket::Replication
            .delete(&backend.client, &Self::key(bucket))
            .await
    }

    /// Resets timestamps that lie in the future, which would postpone every pass.
    pub(super) fn forget_future(&mut self, now_ms: u64) {
        let is_ahead = |ms: u64| ms > now_ms + AHEAD_MS_MAX;
        let is_of_future = |pass: &PassProgress| is_ahead(pass.began_ms.max(pass.ended_ms.unwrap_or(0)));
        for pass in self.pass.iter_mut().chain(&mut self.last_pass) {
            if is_of_future(pass) {
                (pass.began_ms, pass.ended_ms) = (now_ms, pass.ended_ms.map(|_| now_ms));
                self.unqueued_until_ms = self.unqueued_until_ms.max(now_ms);
            }
        }
        if is_ahead(self.unqueued_until_ms) {
            self.unqueued_until_ms = now_ms;
        }
        if is_ahead(self.floor_ms.max(self.confirmed_ms)) {
            (self.floor_ms, self.confirmed_ms) = (0, 0);
        }
    }

    /// The replication lag: the age of the oldest unconfirmed write, or of the need for a further pass.
    pub fn lag_ms(&self, queue: &QueueCount) -> u64 {
        let owed_ms = Some(self.unqueued_until_ms).filter(|ms| *ms > 0 && self.last_pass.is_some());
        let times = [
            queue.oldest_ms,
            self.replaced_since_ms,
            owed_ms,
            self.differing.forgotten_since_ms(),
        ];
        let oldest_ms = times.into_iter().flatten().min();
        oldest_ms.map_or(0, |oldest_ms| unix_ms().saturating_sub(oldest_ms).max(1))
    }

    /// The keys whose current version differs at the replication target, each with an explanation.
    pub fn differences(&self, queue: &QueueCount) -> impl Iterator<Item = (String, String)> {
        self.differing.settled(queue.oldest_other_ms)
    }

    /// Schedules a new pass, which begins after `after_ms`.
    pub(super) fn owe_pass(&mut self, after_ms: u64) {
        self.unqueued_until_ms = self.unqueued_until_ms.max(after_ms);
        // Backdate the passes that have already begun, so that a fast clock cannot make one count as the new pass.
        for pass in self.pass.iter_mut().chain(&mut self.last_pass) {
            pass.began_ms = pass.began_ms.min(after_ms);
        }
    }

    /// Whether this progress describes another target bucket than the one with the identity `id`.
    pub(super) fn is_of_other_target(&self, id: &str) -> bool {
        !self.target_id.is_empty() && self.target_id != id
    }

    /// Whether the remote's address or key has changed since the last successful contact.
    pub(super) fn is_of_other_remote(&self, address: &str) -> bool {
        !self.contacted.is_empty() && self.contacted != rules_digest(address)
    }

    /// Schedules a pass if the target is not known to be the bucket that the job has filled so far.
    pub(super) fn note_target(&mut self, id: &str, now_ms: u64) {
        if self.target_id != id {
            id.clone_into(&mut self.target_id);
            self.distrust_target(now_ms);
        }
    }

    /// Schedules a pass if the remote has changed. A target that was restored from a snapshot keeps its identity, so a
    /// new access key may be the only sign that it lacks writes.
    pub(super) fn note_contact(&mut self, address: &str, now_ms: u64) {
        if self.is_of_other_remote(address) {
            self.distrust_target(now_ms);
        }
        self.contacted = rules_digest(address);
    }

    fn distrust_target(&mut self, now_ms: u64) {
        self.owe_pass(now_ms);
        self.replaced_until_ms = 0;
    }

    /// If a replication pass is needed and the stored progress `saved` does not show that: the pass's earliest start.
    pub(super) fn unsaved_pass_ms(&self, saved: &Self) -> Option<u64> {
        let owed_ms = Some(self.unqueued_until_ms).filter(|ms| *ms > saved.unqueued_until_ms);
        // Another job cannot notice announcements that were never stored, so either job may have overwritten the other's
        // newer state at the target. Only a pass repairs that.
        let is_unnoticed = self.is_isolated && (self.senders != saved.senders || !saved.is_isolated);
        let announced_ms = self.senders.latest_ms().filter(|_| is_unnoticed);
        let settled_ms = announced_ms.map(|ms| ms + ANNOUNCEMENT_SETTLES_WITHIN.as_millis() as u64);
        owed_ms.max(settled_ms.filter(|ms| !self.is_covered_by_pass(*ms)))
    }

    /// Whether a replication pass with complete listings began after `queued_ms`, and so has handled earlier writes.
    fn is_covered_by_pass(&self, queued_ms: u64) -> bool {
        (self.last_pass.as_ref()).is_some_and(|last| last.began_ms > queued_ms && !last.has_gaps)
    }

    /// Like [`Self::is_covered_by_pass`], but schedules such a pass if there was none.
    pub(super) fn cover_by_pass(&mut self, queued_ms: u64) -> bool {
        let is_covered = self.is_covered_by_pass(queued_ms);
        if !is_covered {
            self.unqueued_until_ms = self.unqueued_until_ms.max(queued_ms);
        }
        is_covered
    }

    /// Records that a pass must send the puts of this period, because their queue entries are about to be deleted.
    pub(super) fn replace_entries(&mut self, since_ms: u64, until_ms: u64) {
        let has_other_reason = ![0, self.replaced_until_ms].contains(&self.unqueued_until_ms);
        self.owe_pass(until_ms);
        self.replaced_until_ms = if has_other_reason { 0 } else { self.unqueued_until_ms };
        self.replaced_since_ms = Some(self.replaced_since_ms.map_or(since_ms, |earlier| earlier.min(since_ms)));
    }

    /// The earliest date of a write that the target may lack, although it is neither queued nor known to fail.
    pub(super) fn unqueued_since_ms(&self) -> Option<u64> {
        let is_complete =
            |last: &PassProgress| !last.has_gaps && last.problems.count <= last.problems.first.len() as u64;
        match self.unqueued_until_ms {
            _ if !self.last_pass.as_ref().is_some_and(is_complete) => Some(0),
            0 => None,
            until_ms if until_ms == self.replaced_until_ms => self.replaced_since_ms.or(Some(0)),
            _ => Some(0),
        }
    }

    /// The keys that the queue or the passes could not send. A key may appear more than once.
    pub fn problems(&self) -> impl Iterator<Item = &(String, String)> {
        let passes = self.pass.iter().chain(&self.last_pass);
        (self.problems.first.iter()).chain(passes.flat_map(|pass| &pass.problems.first))
    }
}

pub(crate) fn rules_digest(document: &str) -> String {
    blake3::hash(document.as_bytes()).to_hex()[..16].to_owned()
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::ids::NodeId;

    use super::*;

    /// During a network partition, a job on each side replicated its own write of one key. The replica kept the write that
    /// arrived last, although the origin's conflict resolution chose the other.
    #[test]
    fn a_pass_is_owed_if_a_job_has_sent_while_it_was_cut_off_from_another() {
        for (own, other, is_owed) in [(false, false, false), (true, false, true), (false, true, true)] {
            let [mut own, mut other] = [own, other].map(|is_isolated| ReplicationProgress {
                is_isolated,
                ..ReplicationProgress::default()
            });
            own.merge(&other);
            assert_eq!(own.unqueued_until_ms, 0, "nothing was sent");
            other.senders.renew(NodeId(2), 1_000);
            own.merge(&other);
            assert_eq!(own.unqueued_until_ms > 1_000, is_owed);
        }
    }

    /// A replica was rebuilt at its address. It counted as up to date, and a failback took all that it lacked for deleted.
    #[test]
    fn another_bucket_needs_a_pass() {
        let json = r#"{"surplus_dates": [[1, 2]], "last_pass": {"began_ms": 5}}"#;
        let mut progress: ReplicationProgress = serde_json::from_str(json).unwrap();
        assert!(!progress.is_of_other_target("first"));
        progress.target_id = "first".into();
        progress.note_target("first", 10);
        assert_eq!(progress.unqueued_since_ms(), None);
        progress.replace_entries(8, 20);
        progress.note_target("second", 20);
        assert_eq!(progress.unqueued_since_ms(), Some(0));
        assert!(progress.is_of_other_target("first"));
    }

    #[test]
    fn a_new_key_or_a_vanished_identity_needs_a_pass() {
        for (id, address, owed_ms) in [("id", "old", 0), ("id", "new", 9), ("", "old", 9)] {
            let mut progress = ReplicationProgress {
                target_id: "id".into(),
                contacted: rules_digest("old"),
                ..ReplicationProgress::default()
            };
            progress.note_target(id, 9);
            progress.note_contact(address, 9);
            assert_eq!(progress.unqueued_until_ms, owed_ms, "{id} {address}");
        }
    }

    #[test]
    fn a_job_that_ends_while_it_is_isolated_leaves_a_pass_owing() {
        let (mut own, mut saved) = (ReplicationProgress::default(), ReplicationProgress::default());
        own.senders.renew(NodeId(1), 1_000);
        assert_eq!(own.unsaved_pass_ms(&saved), None);
        own.is_isolated = true;
        assert!(own.unsaved_pass_ms(&saved) > Some(1_000));
        saved.clone_from(&own);
        assert_eq!(own.unsaved_pass_ms(&saved), None);
    }
}

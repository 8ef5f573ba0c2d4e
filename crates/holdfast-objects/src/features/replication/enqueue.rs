//! Queues the key of every write to a replicated bucket (rule M12). Each bucket has its own queue, named by its id.
//!
//! **Invariant**: a write is acknowledged only after its entry is. The rules are read after the write is stored, so a
//! write that misses a new rule is older than that rule's first pass.
//!
//! **Weak**: if a server dies between a write and its entry, only the client's retry or the next pass sends the write.

use std::time::{Duration, Instant};

use holdfast_core::registry::bucket_setting_name;
use holdfast_core::types::amendment::{Amender, Change};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::dot_text::dot_text;
use holdfast_core::types::ids::{BucketId, Dot, Tick, VersionId};
use holdfast_core::types::import::ImportState;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::{PutOutcome, PutValue, StateChange, WantedBodies, WriteError, WriteFault};
use holdfast_node::cluster::ClusterClient;
use holdfast_node::random::unique_id;
use holdfast_s3::configuration::replication::{REPLICATION, ReplicationRules};
use holdfast_s3::model::versions::VersionName;

use super::queued_key::{ChangeKind, QueuedKey};
use crate::backend::configurations::BucketFeature;
use crate::backend::hooks::{HookFuture, PendingStore};
use crate::backend::records::RecordRef;
use crate::error::{BackendResult, OperationError};
use crate::names::versions::{own_name, record_name};
use crate::storage::queue::{DurableQueue, queue_entry, unqueued};

/// A write with an unknown outcome is queued after each of these pauses. The second one outlasts the write's deadline.
const UNKNOWN_OUTCOME_PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(35)];
/// The largest tolerated clock offset. Homes refuse the ticks of a clock that differs by more (rule S4).
pub(crate) const CLOCK_OFFSET_MAX_MS: u64 = 60_000;
/// The queue entry of an acknowledged write is stored within this time of its timestamp, so a count of the queue need
/// not list further back.
pub(crate) const QUEUED_WITHIN_MS: u64 = 10_000;
const QUEUE_ATTEMPTS_MAX: usize = 2;

/// A write to a replicated bucket that is under way. If it is dropped before it is queued, for example because its
/// client has disconnected, a background task queues it.
struct UnqueuedWrite {
    client: ClusterClient,
    bucket: BucketId,
    change: Option<QueuedKey>,
    /// When the write began, by the monotonic clock and in Unix milliseconds.
    begun: (Instant, u64),
}

impl PendingStore for UnqueuedWrite {
    /// Queues the write for replication, unless it has certainly changed nothing.
    fn end<'a>(
        mut self: Box<Self>,
        record: RecordRef<'a>,
        outcome: &'a BackendResult<PutOutcome>,
    ) -> HookFuture<'a, ()> {
        Box::pin(async move {
            match (outcome, &mut self.change) {
                (Ok(outcome), Some(change)) => {
                    (change.dot, change.tick) = (Some(dot_text(outcome.dot)), outcome.dot.tick.0);
                    if matches!(change.kind, ChangeKind::Put | ChangeKind::Marker) {
                        change.version = own_name(outcome.version).to_string();
                    }
                    queue_change(record, change).await?;
                }
                (Err(_), _) if record.backend.client.is_planted(Planted::UnknownOutcomeNotQueued) => {}
                (Err(OperationError::Write(error)), _) if error.state == StateChange::Unknown => return Ok(()),
                _ => {}
            }
            self.change = None;
            Ok(())
        })
    }
}

impl Drop for UnqueuedWrite {
    fn drop(&mut self) {
        let Some((change, runtime)) = self.change.take().zip(tokio::runtime::Handle::try_current().ok()) else {
            return;
        };
        let (client, bucket, (begun, begun_ms)) = (self.client.clone(), self.bucket, self.begun);
        runtime.spawn(async move {
            for pause in UNKNOWN_OUTCOME_PAUSES {
                tokio::time::sleep(pause).await;
                if let Ok(Some(_)) = client.setting(&bucket_setting_name(bucket, REPLICATION.name)).await {
                    // Ignores a failure: the write was never acknowledged, and the next pass sends what is missed here.
                    let _ = enqueue(&client, bucket, &change, begun_ms + begun.elapsed().as_millis() as u64).await;
                }
            }
        });
    }
}

async fn enqueue(client: &ClusterClient, bucket: BucketId, change: &QueuedKey, now_ms: u64) -> BackendResult<()> {
    let (queue, id) = (
        DurableQueue::<QueuedKey>::new(client, bucket),
        format!("{:032X}", unique_id()),
    );
    queue.push(now_ms, &id, queue_entry(change)).await
}

/// Whether the bucket may have replication rules that apply.
pub(crate) const fn may_apply(bucket: &Bucket) -> bool {
    BucketFeature::Replication.is_in(bucket) && !bucket.settings.has_source()
}

/// Whether the write only migrates tags or an ACL out of a side record. It is not replicated: readers see no change,
/// and a failback would take it for a client's change, which overrides the replica's tags (rule M14).
pub(crate) fn is_migration(value: &PutValue) -> bool {
    matches!(value, PutValue::Amendment(amendment) if amendment.by == Amender::Migration)
}

/// Fails a write whose bucket was demoted while it ran, because the failback's listing may have missed it (rule M14).
/// Call this before acknowledging. The cached registry suffices, because a demotion waits for all leases (rule B7).
pub(crate) fn refuse_if_demoted(record: RecordRef<'_>) -> BackendResult<()> {
    if !may_apply(record.bucket) && record.bucket.settings.import != ImportState::Promoted {
        return Ok(());
    }
    let registry = record.backend.client.registry();
    let now = registry.bucket_by_id(record.bucket.settings.id);
    if now.is_some_and(|now| now.settings.import == ImportState::Replica) {
        let (state, fault) = (StateChange::Unknown, WriteFault::SettingsChanged);
        return Err(WriteError { state, fault }.into());
    }
    Ok(())
}

/// Prepares a write's queue entry, and must precede the write. Without a `value`, the write completes an upload.
pub(crate) async fn begin_write(
    record: RecordRef<'_>,
    value: Option<&PutValue>,
    by_job: bool,
) -> BackendResult<Box<dyn PendingStore>> {
    let Some(value) = value else {
        return Ok(unqueued_write(record, ChangeKind::Put, &own_name(VersionId::NULL)));
    };
    let has_versions = record.bucket.settings.versioning.has_versions();
    let (kind, version) = match value {
        PutValue::Object { .. } | PutValue::Imported(_) => (ChangeKind::Put, VersionId::NULL),
        PutValue::Deletion | PutValue::Expiry if !has_versions => (ChangeKind::Deletion, VersionId::NULL),
        PutValue::Deletion | PutValue::ExpiryMarker { .. } => (ChangeKind::Marker, VersionId::NULL),
        PutValue::Expiry => (ChangeKind::Removal, VersionId::NULL),
        PutValue::Removal { version, .. } => (ChangeKind::Removal, *version),
        PutValue::Amendment(amendment) => (ChangeKind::Amendment, amendment.version),
    };
    let mut write = unqueued_write(record, kind, &name_of(record, version).await?);
    if let Some(change) = &mut write.change {
        change.lifts_hold = matches!(value, PutValue::Amendment(it) if it.change == Change::LegalHold(false));
        change.is_expiry = (!matches!(kind, ChangeKind::Put | ChangeKind::Amendment)).then_some(by_job);
    }
    Ok(write)
}

fn unqueued_write(record: RecordRef<'_>, kind: ChangeKind, version: &VersionName) -> Box<UnqueuedWrite> {
    Box::new(UnqueuedWrite {
        client: record.backend.client.clone(),
        bucket: record.bucket.settings.id,
        change: Some(new_change(record, kind, version, None)),
        begun: (Instant::now(), record.backend.agreed_ms()),
    })
}

/// Queues a version that an earlier attempt to complete the same multipart upload has stored.
pub(crate) async fn queue_completed(record: RecordRef<'_>, version: VersionId, dot: Dot) -> BackendResult<()> {
    queue_change(
        record,
        &new_change(record, ChangeKind::Put, &own_name(version), Some(dot)),
    )
    .await
}

fn new_change(record: RecordRef<'_>, kind: ChangeKind, version: &VersionName, dot: Option<Dot>) -> QueuedKey {
    let earliest = Tick::from_millis(record.backend.agreed_ms().saturating_sub(CLOCK_OFFSET_MAX_MS));
    QueuedKey {
        key: record.key.to_owned(),
        kind,
        version: version.to_string(),
        dot: dot.map(dot_text),
        tick: dot.map_or(earliest, |dot| dot.tick).0,
        lifts_hold: false,
        is_expiry: None,
    }
}

async fn queue_change(record: RecordRef<'_>, change: &QueuedKey) -> BackendResult<()> {
    let rules = record.backend.rules_of::<ReplicationRules>(record.bucket).await;
    let rules = rules.map_err(unqueued)?;
    let rule = rules.as_ref().and_then(|rules| rules.rule_for(record.key));
    if rule.is_some_and(|rule| rule.sends_markers || !matches!(change.kind, ChangeKind::Marker | ChangeKind::Deletion))
    {
        enqueue_in_time(record, change).await.map_err(unqueued)?;
    }
    Ok(())
}

async fn enqueue_in_time(record: RecordRef<'_>, change: &QueuedKey) -> BackendResult<()> {
    for _ in 0..QUEUE_ATTEMPTS_MAX {
        let at_ms = record.backend.agreed_ms();
        enqueue(&record.backend.client, record.bucket.settings.id, change, at_ms).await?;
        if record.backend.agreed_ms() < at_ms + QUEUED_WITHIN_MS {
            return Ok(());
        }
    }
    let (state, fault) = (StateChange::Unknown, WriteFault::Overloaded);
    Err(WriteError { state, fault }.into())
}

/// The id by which the target knows a version. For an imported one that is the source's id, which a removal destroys.
async fn name_of(record: RecordRef<'_>, version: VersionId) -> BackendResult<VersionName> {
    let mut name = record.name.filter(|_| record.version == Some(version)).cloned();
    if name.is_none() && version.is_foreign() {
        name = record_name(&record.at(Some(version)).read(None, WantedBodies::None).await?.record);
    }
    Ok(name.unwrap_or(own_name(version)))
}

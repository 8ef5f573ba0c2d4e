//! The queue of events that wait for their webhooks. It is a bucket that no client can name, so it is copied,
//! repaired and moved like any other. [`webhooks`] stores the receivers, [`rules`] checks a bucket's rules, and
//! [`backlog`] counts what waits.
//!
//! **Invariant**: a write is acknowledged only after its events are. A write without an answer may
//! lack them until its client tries again.

pub mod backlog;
pub mod rules;
pub mod webhooks;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::{Tick, VersionId};
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::request::{PutValue, ReadFault, StateChange, WriteError, WriteFault};
use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::CreateBucket;
use holdfast_node::random::unique_id;
use holdfast_s3::configuration::notification::{
    EventName, NotificationRule, NotificationRules, ObjectEvent, bucket_of_message,
};
use holdfast_s3::error::ErrorCode::SlowDown;
use holdfast_s3::model::versions::VersionName;

use crate::access::Caller;
use crate::attributes::{self, Attribute, Attributes, EventMessage};
use crate::backend::Backend;
use crate::configurations::BucketFeature;
use crate::error::{BackendResult, OperationError};
use crate::hidden_buckets::QUEUE_BUCKET;
use crate::listing::{page_of_keys, visible_in};
use crate::records::{RecordRef, WriteOptions, is_shown};
use crate::version_names::sibling_name;
use rules::sends_minio_form;

pub struct QueuedEvent {
    /// `WEBHOOK/MILLISECONDS-ID`.
    pub key: String,
    pub queued_ms: u64,
    pub bucket: String,
    pub message: String,
}

/// A queue key that sorts before the keys of all events queued for the webhook from `at_ms` on.
pub(crate) fn queue_position(webhook: &str, at_ms: u64) -> String {
    format!("{webhook}/{at_ms:015}")
}

/// Must have succeeded before the first webhook is stored.
pub(crate) async fn prepare_event_queue(backend: &Backend) -> BackendResult<()> {
    backend
        .client
        .create_bucket(QUEUE_BUCKET, CreateBucket::default())
        .await?;
    Ok(())
}

async fn event_queue(backend: &Backend) -> BackendResult<Arc<Bucket>> {
    let queue = backend.client.bucket(QUEUE_BUCKET).await?;
    queue.ok_or(OperationError::NoHiddenBucket(QUEUE_BUCKET))
}

/// A page of a webhook's events, and the key after which the next one begins.
pub async fn queued_events(
    backend: &Backend,
    webhook: &str,
    after: &str,
) -> BackendResult<(Vec<QueuedEvent>, Option<String>)> {
    let page = page_of_keys(
        &backend.client,
        &*event_queue(backend).await?,
        &format!("{webhook}/"),
        after,
    )
    .await?;
    let events = visible_in(&page).map(|object| {
        let EventMessage(message) = Attributes::listed(&object.content).get();
        QueuedEvent {
            key: object.key.to_owned(),
            queued_ms: object.modified_ms,
            bucket: bucket_of_message(&message).to_owned(),
            message,
        }
    });
    Ok((events.collect(), page.next.clone()))
}

pub(crate) async fn forget_event(backend: &Backend, event: &QueuedEvent) -> BackendResult<()> {
    write_queue(backend, &event.key, PutValue::Deletion).await
}

async fn write_queue(backend: &Backend, key: &str, value: PutValue) -> BackendResult<()> {
    let queue = event_queue(backend).await?;
    RecordRef::new(backend, &queue, key)
        .write(value, WriteOptions::default())
        .await
        .map(drop)
}

/// An empty object that has only this attribute.
fn queue_entry(value: &impl Attribute) -> PutValue {
    PutValue::Object {
        etag: format!("{:032X}", unique_id()),
        headers: attributes::alone(value),
        body: StoredBody::Inline(Bytes::new()),
    }
}

/// Queues the events of one object.
#[derive(Clone, Copy)]
pub(crate) struct ObjectEvents<'a> {
    pub(crate) backend: &'a Backend,
    pub(crate) bucket: &'a Bucket,
    pub(crate) key: &'a str,
    /// `None`: a job of the cluster.
    pub(crate) caller: Option<&'a Caller>,
}

impl ObjectEvents<'_> {
    /// Refuses a write before it happens, if its event would go to a backlog that has reached its limit.
    /// Dropping the event instead would break the promise that every write has one.
    pub(crate) async fn require_room(self, name: EventName) -> BackendResult<()> {
        if !BucketFeature::Events.is_in(self.bucket) {
            return Ok(());
        }
        Box::pin(async {
            let Some(rules) = self.backend.rules_of::<NotificationRules>(self.bucket).await? else {
                return Ok(());
            };
            for NotificationRule { webhook, .. } in rules.matching(name, self.key) {
                let full = webhooks::full_buckets(&self.backend.client, webhook).await?;
                if full.is_some_and(|full| full.contains(&self.bucket.name)) {
                    let message = format!(
                        "Too many events of this bucket wait for the webhook {webhook}, so nothing was changed. \
                         Repair its receiver, or remove the bucket's notification rule."
                    );
                    return Err(SlowDown.because(message).into());
                }
            }
            Ok(())
        })
        .await
    }

    pub(crate) async fn announce_sibling(
        self,
        name: EventName,
        version: VersionId,
        sibling: &Sibling,
    ) -> BackendResult<()> {
        let content = Some((sibling.content.size, sibling.content.etag.as_str()));
        self.announce(name, sibling.dot.tick, &sibling_name(version, sibling), content)
            .await
    }

    /// Queues an event for each webhook that wants it. `content` is size and ETag.
    pub(crate) async fn announce(
        self,
        name: EventName,
        tick: Tick,
        version: &VersionName,
        content: Option<(u64, &str)>,
    ) -> BackendResult<()> {
        if !BucketFeature::Events.is_in(self.bucket) {
            return Ok(());
        }
        let queue_all = Box::pin(async {
            let Some(rules) = self.backend.rules_of::<NotificationRules>(self.bucket).await? else {
                return Ok(());
            };
            let mut queued = Vec::new();
            for rule in rules.matching(name, self.key) {
                queued.push(self.queue(rule, name, tick, version, content));
            }
            try_join_all(queued).await.map(drop)
        });
        // The object may have changed even if its event was not queued, so the outcome is reported as unknown.
        queue_all.await.map_err(|error| {
            let fault = fault_of_queueing(error);
            WriteError {
                state: StateChange::Unknown,
                fault,
            }
            .into()
        })
    }

    async fn queue(
        self,
        rule: &NotificationRule,
        name: EventName,
        tick: Tick,
        version: &VersionName,
        content: Option<(u64, &str)>,
    ) -> BackendResult<()> {
        let Self {
            backend,
            bucket,
            key,
            caller,
        } = self;
        if !webhooks::exists(&backend.client, &rule.webhook).await? {
            return Ok(());
        }
        let (id, at_ms) = (format!("{:032X}", unique_id()), unix_ms());
        let has_minio_form = sends_minio_form(backend, bucket, rule).await?;
        let message = rule.message(&ObjectEvent {
            has_minio_form,
            request_id: &caller
                .and_then(|caller| caller.source.request_id())
                .unwrap_or_else(|| id.clone()),
            name,
            id: &id,
            at_ms,
            region: &backend.region,
            principal: caller.map_or("holdfast", |caller| &caller.principal),
            address: caller
                .and_then(|caller| caller.source.address)
                .map(|address| address.to_canonical().to_string())
                .unwrap_or_default(),
            bucket: &bucket.name,
            owner: backend.owner_id(&bucket.access.ownership),
            key,
            content,
            version: is_shown(bucket, version).then_some(version),
            sequence: tick.0,
        });
        let key = format!("{}-{id}", queue_position(&rule.webhook, at_ms));
        write_queue(backend, &key, queue_entry(&EventMessage(message))).await
    }
}

/// The event could not be queued, or its rules could not be read. The client learns the cause as that of its write.
fn fault_of_queueing(error: OperationError) -> WriteFault {
    match error {
        OperationError::Write(error) => error.fault,
        OperationError::Read(ReadFault::Unavailable { needed, reached, down }) => {
            WriteFault::Unavailable { needed, reached, down }
        }
        OperationError::Read(ReadFault::TimedOut { needed, answered }) => WriteFault::TimedOut {
            needed,
            synced: answered,
        },
        OperationError::Read(ReadFault::Overloaded) => WriteFault::Overloaded,
        OperationError::Read(ReadFault::Damaged) => WriteFault::Damaged,
        // For example, the bucket of the queue is not visible here yet. A retry can succeed.
        _ => WriteFault::Overloaded,
    }
}

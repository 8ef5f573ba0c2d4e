//! The queue of events that wait for their webhooks. It is a bucket that no client can name, so it is copied,
//! repaired and moved like any other. [`webhooks`] stores the receivers, [`rules`] checks a bucket's rules, and
//! [`backlog`] counts what waits. `delivery.rs` is the job that sends events in the order that `lanes.rs` chooses, and
//! `conditions.rs` reports those that are late.
//!
//! **Invariant**: a write is acknowledged only after its events are. A write without an answer may
//! lack them until its client tries again.

pub mod backlog;
mod conditions;
pub(super) mod delivery;
mod lanes;
pub mod rules;
pub mod webhooks;

use futures_util::future::try_join_all;
use holdfast_core::types::bucket::Bucket;
use holdfast_node::clock::unix_ms;
use holdfast_node::random::unique_id;
use holdfast_s3::configuration::notification::{
    EventName, NotificationRule, NotificationRules, ObjectEvent, bucket_of_message,
};
use holdfast_s3::error::ErrorCode::SlowDown;

use crate::attributes::{Attribute, Attributes};
use crate::backend::Backend;
use crate::backend::configurations::BucketFeature;
use crate::backend::hooks::FinishedWrite;
use crate::backend::records::{RecordRef, is_shown};
use crate::error::BackendResult;
use crate::names::request_id::log_id_text;
use crate::server::Operator;
use crate::storage::hidden_buckets::HiddenBucket;
use crate::storage::queue::{DurableQueue, QueueItem, StoredEntry, queue_entry, unqueued};
use rules::{receiver_of, sends_minio_form};

/// The condition raised while events are late for their webhooks. It counts the late events.
pub const EVENTS_WAITING: &str = "events_waiting";
/// The condition raised while event backlogs are full. It counts the buckets that refuse writes, once per webhook.
pub const EVENT_QUEUE_FULL: &str = "event_queue_full";

/// The JSON document that a webhook receives.
#[derive(PartialEq, Eq, Debug)]
struct EventMessage(String);

impl Attribute for EventMessage {
    const HEADER: &'static str = "holdfast-event";

    fn decode(text: Option<&str>) -> Self {
        Self(text.unwrap_or_default().to_owned())
    }

    fn encode(&self) -> String {
        self.0.clone()
    }
}

impl QueueItem for EventMessage {
    const BUCKET: HiddenBucket = HiddenBucket::Events;

    fn parse(_: &str, attributes: &Attributes<'_>) -> Option<Self> {
        attributes.has::<Self>().then(|| attributes.get())
    }
}

pub struct QueuedEvent {
    /// The event's key in the queue, as `WEBHOOK/MILLISECONDS-ID`.
    pub key: String,
    pub queued_ms: u64,
    /// The name of the event's bucket. Empty if the queue entry cannot be parsed.
    pub bucket: String,
    /// The JSON document for the webhook, or `None` if the queue entry cannot be parsed.
    pub message: Option<String>,
}

impl QueuedEvent {
    /// The id that the event's message has as `x-amz-id-2`.
    fn id(&self) -> &str {
        self.key.rsplit('-').next().unwrap_or_default()
    }

    fn all_of(entries: Vec<StoredEntry<EventMessage>>) -> Vec<Self> {
        let events = entries.into_iter().map(|entry| {
            let message = entry.item.map(|EventMessage(message)| message);
            Self {
                key: entry.key,
                queued_ms: entry.modified_ms,
                bucket: message.as_deref().map_or("", bucket_of_message).to_owned(),
                message,
            }
        });
        events.collect()
    }
}

fn queue_of<'a>(backend: &'a Backend, webhook: &str) -> DurableQueue<'a, EventMessage> {
    DurableQueue::new(&backend.client, webhook)
}

/// A page of a webhook's events, and the key after which the next one begins.
pub async fn queued_events(
    backend: &Backend,
    _: Operator,
    webhook: &str,
    after: &str,
) -> BackendResult<(Vec<QueuedEvent>, Option<String>)> {
    let (entries, next) = queue_of(backend, webhook).page(after).await?;
    Ok((QueuedEvent::all_of(entries), next))
}

/// Whether the bucket may have notification rules.
pub(crate) const fn may_apply(bucket: &Bucket) -> bool {
    BucketFeature::Events.is_in(bucket)
}

/// Refuses a write before it happens, if too many of its bucket's events already wait for a webhook. Dropping the event
/// instead would break the promise that every write has one.
pub(crate) async fn require_room(record: RecordRef<'_>, name: EventName) -> BackendResult<()> {
    let RecordRef {
        backend, bucket, key, ..
    } = record;
    let Some(rules) = backend.rules_of::<NotificationRules>(bucket).await? else {
        return Ok(());
    };
    for rule in rules.matching(name, key) {
        let webhook = receiver_of(backend, rule).await?;
        let full = webhooks::full_buckets(&backend.client, webhook).await?;
        if full.is_some_and(|full| full.contains(&bucket.name)) {
            let message = format!(
                "Too many events of this bucket wait for the webhook {webhook}, so nothing was changed. \
                 Repair its receiver, or remove the bucket's notification rule."
            );
            return Err(SlowDown.because(message).unchanged().into());
        }
    }
    Ok(())
}

/// Queues the event of a finished write for each webhook whose notification rule matches.
pub(crate) async fn announce(record: RecordRef<'_>, write: FinishedWrite<'_>) -> BackendResult<()> {
    let rules = record.backend.rules_of::<NotificationRules>(record.bucket).await;
    let Some(rules) = rules.map_err(unqueued)? else {
        return Ok(());
    };
    let mut queued = Vec::new();
    for rule in rules.matching(write.event, record.key) {
        queued.push(queue_event(record, rule, write));
    }
    try_join_all(queued).await.map(drop).map_err(unqueued)
}

async fn queue_event(record: RecordRef<'_>, rule: &NotificationRule, write: FinishedWrite<'_>) -> BackendResult<()> {
    let RecordRef {
        backend, bucket, key, ..
    } = record;
    let FinishedWrite {
        event,
        tick,
        version,
        content,
        client,
    } = write;
    let webhook = receiver_of(backend, rule).await?;
    if !webhooks::exists(&backend.client, webhook).await? {
        return Ok(());
    }
    let (id, at_ms) = (format!("{:032X}", unique_id()), unix_ms());
    let has_minio_form = webhook == rule.webhook && sends_minio_form(backend, bucket, rule).await?;
    let message = rule.message(&ObjectEvent {
        has_minio_form,
        request_id: &client
            .and_then(|client| client.request_id)
            .map_or_else(|| id.clone(), log_id_text),
        name: event,
        id: &id,
        at_ms,
        region: &backend.region,
        principal: client.map_or("holdfast", |client| client.principal),
        address: client
            .and_then(|client| client.address)
            .map(|address| address.to_canonical().to_string())
            .unwrap_or_default(),
        bucket: &bucket.name,
        owner: backend.owner_id(&bucket.access.ownership),
        key,
        content,
        version: is_shown(bucket, version).then_some(version),
        sequence: tick.0,
    });
    let entry = queue_entry(&EventMessage(message));
    queue_of(backend, webhook).push(at_ms, &id, entry).await
}

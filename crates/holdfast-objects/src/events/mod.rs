//! The queue of events that wait for their webhooks. It is a bucket that no client can name, so it is copied,
//! repaired and moved like any other. [`webhooks`] stores the receivers, [`rules`] checks a bucket's rules, and
//! [`backlog`] counts what waits.
//!
//! **Invariant**: a write is acknowledged only after its events are. A write without an answer may
//! lack them until its client tries again.

pub mod backlog;
pub mod rules;
pub mod webhooks;

use futures_util::future::try_join_all;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::{Tick, VersionId};
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::request::PutValue;
use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::CreateBucket;
use holdfast_node::random::unique_id;
use holdfast_s3::configuration::notification::{
    EventName, NotificationRule, NotificationRules, ObjectEvent, bucket_of_message,
};
use holdfast_s3::error::ErrorCode::SlowDown;
use holdfast_s3::model::versions::VersionName;

use crate::access::Caller;
use crate::attributes::{Attributes, EventMessage};
use crate::backend::Backend;
use crate::configurations::BucketFeature;
use crate::error::BackendResult;
use crate::hidden_buckets::QUEUE_BUCKET;
use crate::listing::{page_of_keys, visible_in};
use crate::queues::{hidden_bucket, queue_entry, queue_position, unqueued, write_queue};
use crate::records::is_shown;
use crate::version_names::sibling_name;
use rules::sends_minio_form;

pub struct QueuedEvent {
    /// `WEBHOOK/MILLISECONDS-ID`.
    pub key: String,
    pub queued_ms: u64,
    pub bucket: String,
    pub message: String,
}

/// Must have succeeded before the first webhook is stored.
pub(crate) async fn prepare_event_queue(backend: &Backend) -> BackendResult<()> {
    backend
        .client
        .create_bucket(QUEUE_BUCKET, CreateBucket::default())
        .await?;
    Ok(())
}

/// A page of a webhook's events, and the key after which the next one begins.
pub async fn queued_events(
    backend: &Backend,
    webhook: &str,
    after: &str,
) -> BackendResult<(Vec<QueuedEvent>, Option<String>)> {
    let page = page_of_keys(
        &backend.client,
        &*hidden_bucket(&backend.client, QUEUE_BUCKET).await?,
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
    write_queue(&backend.client, QUEUE_BUCKET, &event.key, PutValue::Deletion).await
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
        queue_all.await.map_err(unqueued)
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
        write_queue(&backend.client, QUEUE_BUCKET, &key, queue_entry(&EventMessage(message))).await
    }
}

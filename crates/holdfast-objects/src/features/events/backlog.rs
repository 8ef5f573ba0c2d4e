//! How many events of each bucket wait for a webhook.
//!
//! Counting means listing the whole queue, so only the node that delivers the events does it. It stores the result
//! in the queue's bucket, where any server reads it with one get.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::wire::request::WantedBodies;
use holdfast_s3::configuration::notification::NotificationRules;
use serde::{Deserialize, Serialize};

use super::rules::receiver_of;
use super::{QueuedEvent, webhooks};
use crate::access::OpenBucket;
use crate::attributes::{Attribute, Attributes};
use crate::backend::Backend;
use crate::backend::records::RecordRef;
use crate::error::BackendResult;
use crate::server::Operator;
use crate::storage::hidden_buckets::HiddenBucket;
use crate::storage::queue::queue_entry;

/// The most buckets in a webhook's stored count of waiting events, which must fit 16 KiB of headers with an error text.
const BUCKETS_STORED_MAX: usize = 80;
const FAILURE_CHARS_MAX: usize = 300;
/// The most buckets that one webhook marks as full, because their names must fit into one setting.
const FULL_BUCKETS_MAX: usize = 400;
/// A bucket with a full event queue accepts writes again at this percentage of the limit, so that it does not flap.
const REOPENS_AT_PERCENT: u64 = 90;

/// The events that wait for one webhook.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct WebhookBacklog {
    pub waiting: u64,
    pub buckets: BTreeMap<String, BucketBacklog>,
    /// Why the last delivery to the webhook failed.
    pub failure: Option<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct BucketBacklog {
    pub waiting: u64,
    pub oldest_ms: u64,
    /// Whether so many events wait for the webhook that the bucket refuses writes that would add one.
    pub is_full: bool,
}

impl Attribute for WebhookBacklog {
    const HEADER: &'static str = "holdfast-backlog";

    fn decode(text: Option<&str>) -> Self {
        text.and_then(|json| serde_json::from_str(json).ok())
            .unwrap_or_default()
    }

    fn encode(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
}

impl WebhookBacklog {
    /// Counts an event for its bucket. Events must come in queue order, because the first is taken as the oldest.
    pub fn count(&mut self, event: &QueuedEvent) {
        let first = BucketBacklog {
            oldest_ms: event.queued_ms,
            ..BucketBacklog::default()
        };
        self.buckets.entry(event.bucket.clone()).or_insert(first).waiting += 1;
    }

    pub(crate) fn mark_full(&mut self, events_max: u64, were_full: &BTreeSet<String>) {
        let reopens_at = events_max.saturating_mul(REOPENS_AT_PERCENT) / 100;
        let full = self.buckets.iter_mut().filter(|(name, bucket)| {
            let is_full = bucket.waiting >= events_max || (were_full.contains(*name) && bucket.waiting > reopens_at);
            // Unparsable queue entries are counted under the empty bucket name, and never make a bucket refuse writes.
            is_full && !name.is_empty()
        });
        for (_, bucket) in full.take(FULL_BUCKETS_MAX) {
            bucket.is_full = true;
        }
    }

    pub(crate) fn full_buckets(&self) -> BTreeSet<String> {
        let full = self.buckets.iter().filter(|(_, bucket)| bucket.is_full);
        full.map(|(name, _)| name.clone()).collect()
    }

    /// Keeps only the buckets that are full or have late events, and sums their events.
    pub(crate) fn keep_late(&mut self, queued_before_ms: u64, failure: Option<String>) {
        self.buckets
            .retain(|_, bucket| bucket.is_full || bucket.oldest_ms <= queued_before_ms);
        self.waiting = self.buckets.values().map(|bucket| bucket.waiting).sum();
        let failure = failure.filter(|_| self.waiting > 0);
        self.failure = failure.map(|why| why.chars().take(FAILURE_CHARS_MAX).collect());
    }
}

/// The key that stores a webhook's count of waiting events. It lies in no queue, as no webhook has an empty name.
fn backlog_key(webhook: &str) -> String {
    format!("/backlog/{webhook}")
}

/// Stores how many events wait for a webhook. Of many buckets, it names only those with the most events.
pub(crate) async fn publish_backlog(backend: &Backend, webhook: &str, backlog: &WebhookBacklog) -> BackendResult<()> {
    let key = backlog_key(webhook);
    if backlog.buckets.is_empty() {
        return HiddenBucket::Events.delete(&backend.client, &key).await;
    }
    let mut largest = Vec::from_iter(backlog.buckets.clone());
    largest.sort_by_key(|(_, bucket)| std::cmp::Reverse(bucket.waiting));
    let stored = WebhookBacklog {
        waiting: backlog.waiting,
        buckets: largest.into_iter().take(BUCKETS_STORED_MAX).collect(),
        failure: backlog.failure.clone(),
    };

    HiddenBucket::Events
        .write(&backend.client, &key, queue_entry(&stored))
        .await
}

/// The late events of a webhook, as last counted.
pub async fn published_backlog(backend: &Backend, _: Operator, webhook: &str) -> BackendResult<WebhookBacklog> {
    read_backlog(backend, webhook).await
}

/// The late events of a bucket, for each webhook that its rules name. It reveals nothing of other buckets.
pub async fn bucket_backlogs(backend: &Backend, bucket: &OpenBucket) -> BackendResult<Vec<(String, BucketBacklog)>> {
    let rules = backend.rules_of::<NotificationRules>(bucket).await?;
    let rules = rules.as_ref().map_or(&[][..], |rules| &rules.0);
    let (mut names, mut found) = (BTreeSet::new(), Vec::new());
    for rule in rules {
        names.insert(receiver_of(backend, rule).await?);
    }
    for name in names {
        if webhooks::exists(&backend.client, name).await? {
            let own = read_backlog(backend, name).await?.buckets.remove(&bucket.name);
            found.extend(own.map(|own| (name.to_owned(), own)));
        }
    }
    Ok(found)
}

async fn read_backlog(backend: &Backend, webhook: &str) -> BackendResult<WebhookBacklog> {
    let (queue, key) = (HiddenBucket::Events.open(&backend.client).await?, backlog_key(webhook));
    let got = RecordRef::new(backend, &queue, &key)
        .read(None, WantedBodies::None)
        .await?;
    let stored = got.record.visible().map(|entry| Attributes::of(entry).get());
    Ok(stored.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attributes::alone;
    use crate::features::events::EventMessage;

    /// Earlier releases wrote these bytes, so no literal here may change.
    #[test]
    fn an_entry_of_the_event_queue_is_one_header() {
        assert_eq!(
            alone(&EventMessage("{}".into())),
            [("holdfast-event".to_owned(), "{}".to_owned())]
        );
        let photos = BucketBacklog {
            waiting: 2,
            oldest_ms: 5,
            is_full: true,
        };
        let backlog = WebhookBacklog {
            waiting: 2,
            buckets: [("photos".to_owned(), photos)].into(),
            failure: None,
        };
        let json = r#"{"waiting":2,"buckets":{"photos":{"waiting":2,"oldest_ms":5,"is_full":true}},"failure":null}"#;
        let headers = alone(&backlog);
        assert_eq!(headers, [("holdfast-backlog".to_owned(), json.to_owned())]);
        assert_eq!(Attributes::new(&headers).get::<WebhookBacklog>(), backlog);
    }

    #[test]
    fn a_bucket_is_full_at_its_limit_and_reopens_a_tenth_below() {
        for (waiting, was_full, is_full) in [
            (99, false, false),
            (100, false, true),
            (91, true, true),
            (90, true, false),
        ] {
            let mut backlog = WebhookBacklog::default();
            backlog.buckets.entry("a".to_owned()).or_default().waiting = waiting;
            backlog.mark_full(100, &was_full.then(|| "a".to_owned()).into_iter().collect());
            assert_eq!(backlog.buckets["a"].is_full, is_full, "{waiting}");
        }
    }
}

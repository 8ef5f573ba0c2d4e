//! Sends queued events to their webhooks.
//!
//! Three loops run for each webhook, and none waits for another: one polls for new events, one scans
//! the whole queue and counts the backlog, and one sends what `lanes.rs` chooses.
//!
//! **Invariant**: an event leaves the queue only when its receiver has confirmed it, or when its
//! webhook is deleted. Neither its age nor the number of attempts counts.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use holdfast_core::registry::Registry;
use holdfast_core::wire::request::ReadFault;
use holdfast_node::clock::unix_ms;
use metrics::{counter, describe_counter};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::backlog::{WebhookBacklog, publish_backlog};
use super::conditions::EventConditions;
use super::lanes::{Attempt, EventLanes, QueueScan};
use super::webhooks::{self, WEBHOOKS_SETTING, WebhookError, WebhookMessage, WebhookSender};
use super::{QueuedEvent, queue_of};
use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};
use crate::jobs::{Job, await_registry, is_mine};

/// How often the delivering node polls for new events, because writers do not notify it.
const POLL_EVERY: Duration = Duration::from_millis(500);
/// Consecutive polls of an event queue overlap by this much, to find events that took a while to be written.
const OVERLAP_MS: u64 = 3_000;
/// How often the whole event queue is scanned, to find events that came late or that another node left behind.
const SCAN_EVERY: Duration = Duration::from_secs(15);
/// The shorter interval between queue scans while events are late, which keeps the status current.
const SCAN_LATE_EVERY: Duration = Duration::from_secs(2);
/// The pause after a queue scan, as a multiple of its duration. A scan also reads delivered events' tombstones.
const SCAN_PAUSE_FACTOR: u32 = 10;
/// Queued events of this age are reported as late, even if no delivery has failed.
const LATE_AFTER_MS: u64 = 30_000;
/// After a failed delivery, events of this age are reported as late. A quick, successful retry raises no finding.
const LATE_AFTER_FAILURE_MS: u64 = 1_000;
/// How long a failed delivery counts as recent. Longer than the longest pause between two retries.
const FAILURE_COUNTS_FOR: Duration = Duration::from_secs(30);
const WARN_EVERY: Duration = Duration::from_secs(60);

const DELIVERED: &str = "holdfast_events_delivered_total";
const FAILURES: &str = "holdfast_event_failures_total";

/// The job that delivers events. Each webhook has its own pass, so that a slow receiver delays no other. A pass is
/// one step, which lasts while the webhook exists and is assigned to this node.
pub(crate) struct EventDelivery {
    backend: Arc<Backend>,
    conditions: EventConditions,
}

impl EventDelivery {
    pub(crate) fn new(backend: &Arc<Backend>) -> Self {
        describe_counter!(DELIVERED, "Events that webhooks have confirmed to this node.");
        describe_counter!(FAILURES, "Deliveries of events that failed and will be repeated.");
        // Starts the counter at zero, because an alert on its growth needs a first value.
        counter!(FAILURES).absolute(0);
        Self {
            backend: Arc::clone(backend),
            conditions: EventConditions::default(),
        }
    }
}

impl Job for EventDelivery {
    const NAME: &'static str = "events";
    const PAUSE_FACTOR: u32 = 0;

    type Plan = ();
    /// Event delivery needs only the webhook's name as its checkpoint, because the queue records what is left to send.
    type Checkpoint = String;

    fn units(&self) -> Vec<(String, ())> {
        names(&self.backend.client.registry())
            .into_iter()
            .map(|name| (name, ()))
            .collect()
    }

    async fn await_units(&self) {
        await_registry(&self.backend, |registry| !names(registry).is_empty()).await;
    }

    fn poll_interval(&self) -> Duration {
        POLL_EVERY
    }

    fn begin(&self, name: &str, (): &(), _: u64) -> String {
        name.to_owned()
    }

    async fn step(&self, name: &mut String) -> ControlFlow<()> {
        let delivery = Delivery {
            backend: &self.backend,
            name,
            conditions: &self.conditions,
            state: Mutex::default(),
            events_offered: Notify::new(),
            lane_drained: Notify::new(),
        };
        tokio::select! {
            () = delivery.poll_recent() => {}
            () = delivery.scan_forever() => {}
            () = delivery.send_forever() => {}
        }
        ControlFlow::Break(())
    }

    async fn finish(&self, name: String) -> u64 {
        self.conditions.set(&self.backend, &name, &WebhookBacklog::default());
        0
    }
}

fn names(registry: &Registry) -> Vec<String> {
    let all = webhooks::parse(registry.setting(WEBHOOKS_SETTING));
    all.unwrap_or_default().into_keys().collect()
}

/// Why an event stays in its queue.
#[derive(Debug, thiserror::Error)]
enum DeliveryError {
    #[error(transparent)]
    Webhook(#[from] WebhookError),
    #[error(transparent)]
    Cluster(#[from] OperationError),
    #[error("the webhook cannot be read: {0:?}")]
    Unread(ReadFault),
    #[error("the nodes do not agree yet whether the webhook exists")]
    Undecided,
    #[error(
        "an entry of the queue cannot be parsed, which delays no other event. If a newer release has written it, \
         upgrade all nodes. Otherwise drop the queue with `holdfast webhook delete NAME`, wait until `holdfast cluster \
         status` no longer reports it, and set the webhook again"
    )]
    Unparsed,
}

struct Delivery<'a> {
    backend: &'a Backend,
    name: &'a str,
    conditions: &'a EventConditions,
    state: Mutex<DeliveryState>,
    events_offered: Notify,
    lane_drained: Notify,
}

#[derive(Default)]
struct DeliveryState {
    lanes: EventLanes,
    /// The cached webhook sender, and the text of the setting from which it was built.
    sender: Option<(Arc<str>, Arc<WebhookSender>)>,
    /// The time and cause of the last failed delivery.
    failure: Option<(Instant, String)>,
    warned_at: Option<Instant>,
}

impl Delivery<'_> {
    /// Hands each page of the events after the key `after` to `take`, until `take` returns false.
    async fn list_from(&self, after: String, mut take: impl FnMut(Vec<QueuedEvent>) -> bool) -> BackendResult<()> {
        let mut reader = queue_of(self.backend, self.name).read(after, unix_ms() + 1);
        while let Some(entries) = reader.next_page().await? {
            let goes_on = take(QueuedEvent::all_of(entries));
            self.events_offered.notify_one();
            if !goes_on {
                break;
            }
        }
        Ok(())
    }

    /// Polls for newly queued events, until the webhook is gone or is assigned to another node.
    async fn poll_recent(&self) {
        let mut from_ms = unix_ms();
        let exists = || {
            names(&self.backend.client.registry())
                .iter()
                .any(|name| name == self.name)
        };
        while is_mine(self.backend, self.name) && exists() {
            let begun_ms = unix_ms();
            let offer = |events| {
                self.state.lock().lanes.offer_recent(events, Instant::now());
                true
            };
            let after = queue_of(self.backend, self.name).position(from_ms.saturating_sub(OVERLAP_MS));
            if let Err(error) = self.list_from(after, offer).await {
                self.failed(error.to_string());
            }
            from_ms = begun_ms;
            sleep(POLL_EVERY).await;
        }
    }

    async fn scan_forever(&self) {
        // The last published count of waiting events. It starts as `None`, as another node's may still be stored.
        let mut published: Option<WebhookBacklog> = None;
        let mut last_whole: Option<(Instant, Duration)> = None;
        loop {
            let is_late = published.as_ref().is_some_and(|backlog| !backlog.buckets.is_empty());
            let every = if is_late || self.recent_failure().is_some() {
                SCAN_LATE_EVERY
            } else {
                SCAN_EVERY
            };
            let is_whole =
                last_whole.is_none_or(|(ended, took)| ended.elapsed() >= every.max(took * SCAN_PAUSE_FACTOR));
            let (mut scan, begun) = (self.state.lock().lanes.begin_scan(is_whole), Instant::now());
            let outcome = if is_whole {
                let counted = self.count_backlog(&mut scan).await;
                last_whole = Some((Instant::now(), begun.elapsed()));
                match counted {
                    Ok(backlog) => self.report(backlog, &mut published).await,
                    Err(error) => Err(error),
                }
            } else if let Some(first) = scan.first_wanted() {
                // Strips the id, so that the listing, which begins after its key, includes the first wanted event.
                let after = first.rsplit_once('-').map_or("", |(position, _)| position).to_owned();
                let offer = |events| {
                    self.offer_scanned(&mut scan, events);
                    scan.first_wanted().is_some()
                };
                let outcome = self.list_from(after, offer).await;
                sleep(begun.elapsed()).await;
                outcome
            } else {
                let _ = timeout(SCAN_LATE_EVERY, self.lane_drained.notified()).await;
                Ok(())
            };
            if let Err(error) = outcome {
                self.failed(error.to_string());
            }
        }
    }

    fn offer_scanned(&self, scan: &mut QueueScan, events: Vec<QueuedEvent>) {
        let (now, recent_from_ms) = (Instant::now(), unix_ms().saturating_sub(OVERLAP_MS));
        let lanes = &mut self.state.lock().lanes;
        for event in events {
            let is_recent = event.queued_ms >= recent_from_ms;
            lanes.offer_scanned(scan, event, is_recent, now);
        }
    }

    async fn count_backlog(&self, scan: &mut QueueScan) -> BackendResult<WebhookBacklog> {
        let mut backlog = WebhookBacklog::default();
        let offer = |events: Vec<QueuedEvent>| {
            events.iter().for_each(|event| backlog.count(event));
            self.offer_scanned(scan, events);
            true
        };
        self.list_from(String::new(), offer).await?;
        Ok(backlog)
    }

    /// Publishes a full scan's count of a webhook's waiting events: to the status, to REST, and to the servers, which
    /// refuse writes to buckets with too many.
    async fn report(&self, mut backlog: WebhookBacklog, published: &mut Option<WebhookBacklog>) -> BackendResult<()> {
        let (backend, name) = (self.backend, self.name);
        let client = &backend.client;
        let webhook = webhooks::all(client).await?.remove(name).flatten();
        let were_full = webhooks::full_buckets(client, name).await?.unwrap_or_default();
        if let Some(webhook) = &webhook {
            backlog.mark_full(webhook.backlog_max(), &were_full);
        }
        let (is_drained, are_full) = (backlog.buckets.is_empty(), backlog.full_buckets());
        let failure = self.recent_failure();
        let late_after_ms = failure.as_ref().map_or(LATE_AFTER_MS, |_| LATE_AFTER_FAILURE_MS);
        backlog.keep_late(unix_ms().saturating_sub(late_after_ms), failure);
        self.conditions.set(backend, name, &backlog);
        if published.as_ref() != Some(&backlog) {
            publish_backlog(backend, name, &backlog).await?;
            *published = Some(backlog);
        }
        if are_full != were_full {
            webhooks::set_full_buckets(client, name, &are_full).await?;
        }
        if is_drained && webhook.is_none() && self.is_deleted().await? {
            webhooks::forget(client, name).await?;
        }
        Ok(())
    }

    async fn send_forever(&self) {
        let mut sending = FuturesUnordered::new();
        loop {
            while let Some(attempt) = self.next_attempt() {
                sending.push(self.attempt(attempt));
            }
            // Every poll wakes the send loop, so retries need no timer of their own.
            tokio::select! {
                Some(()) = sending.next() => self.lane_drained.notify_one(),
                () = self.events_offered.notified() => {}
            }
        }
    }

    fn next_attempt(&self) -> Option<Attempt> {
        self.state.lock().lanes.next_attempt(Instant::now())
    }

    async fn attempt(&self, attempt: Attempt) {
        let outcome = self.send_and_forget(&attempt.event).await;
        self.state.lock().lanes.finish(attempt, outcome.is_ok(), Instant::now());
        if let Err(error) = outcome {
            self.failed(error.to_string());
        }
    }

    async fn send_and_forget(&self, event: &QueuedEvent) -> Result<(), DeliveryError> {
        if let Some(sender) = self.sender().await? {
            let message = WebhookMessage {
                id: event.id(),
                content_type: "application/json",
                body: event.message.clone().ok_or(DeliveryError::Unparsed)?,
            };
            sender.send(message).await?;
            counter!(DELIVERED).increment(1);
        } else if !self.is_deleted().await? {
            return Err(DeliveryError::Undecided);
        }
        let forgotten = queue_of(self.backend, self.name).remove(&event.key).await;
        Ok(forgotten?)
    }

    /// The cached sender for the webhook, or `None` if the webhook seems to be deleted.
    async fn sender(&self) -> Result<Option<Arc<WebhookSender>>, DeliveryError> {
        let setting = self.backend.client.setting(WEBHOOKS_SETTING).await;
        let Some(setting) = setting.map_err(DeliveryError::Unread)? else {
            return Ok(None);
        };
        let cached = &mut self.state.lock().sender;
        if cached.as_ref().is_none_or(|(made_from, _)| *made_from != setting) {
            let mut all = webhooks::parse(Some(&setting))?;
            let sender = all.remove(self.name).flatten().map(|webhook| webhook.sender());
            *cached = sender.transpose()?.map(|sender| (setting, Arc::new(sender)));
        }
        Ok(cached.as_ref().map(|(_, sender)| Arc::clone(sender)))
    }

    /// Asks a majority whether the webhook is deleted, because a cut-off node may not know that it was set again.
    async fn is_deleted(&self) -> BackendResult<bool> {
        let confirmed = self.backend.client.confirmed_setting(WEBHOOKS_SETTING).await?;
        Ok(webhooks::parse(confirmed.as_ref())?.get(self.name) == Some(&None))
    }

    fn recent_failure(&self) -> Option<String> {
        let failure = self.state.lock().failure.clone();
        let (_, why) = failure.filter(|(at, _)| at.elapsed() < FAILURE_COUNTS_FOR)?;
        Some(why)
    }

    fn failed(&self, why: String) {
        counter!(FAILURES).increment(1);
        let mut state = self.state.lock();
        if state.warned_at.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
            state.warned_at = Some(Instant::now());
            warn!(
                webhook = self.name,
                why, "events wait in their queue; try `holdfast webhook test NAME`"
            );
        }
        state.failure = Some((Instant::now(), why));
    }
}

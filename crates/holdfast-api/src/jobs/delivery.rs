//! Sends queued events to their webhooks.
//!
//! **Invariant**: an event leaves the queue only when its receiver has confirmed it, or when its
//! webhook is deleted. Neither its age nor the number of attempts counts.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use metrics::{counter, describe_counter};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::warn;

use super::is_mine;
use crate::clock::now_ms;
use crate::operations::events::{QueuedEvent, queue_position};
use crate::operations::{Backend, BackendResult};
use crate::webhooks::{self, WEBHOOKS_SETTING, WebhookSender};

/// Any server queues events, and none tells this one. So the queue is looked at this often.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A look begins this far before the last one, for events that took a while to be written.
const OVERLAP_MS: u64 = 3_000;
/// A look at the whole queue passes the tombstones of delivered events, so it is rarer. It finds
/// what was refused, and what came late.
const WHOLE_EVERY: Duration = Duration::from_secs(15);
const PAUSE_MAX: Duration = Duration::from_secs(15);
const WARNED_EVERY: Duration = Duration::from_secs(60);
const AT_ONCE: usize = 32;

const DELIVERED: &str = "holdfast_events_delivered_total";
const FAILURES: &str = "holdfast_event_failures_total";

/// Keeps a task for each webhook, so that a slow receiver holds up no other.
pub(super) async fn run(backend: Arc<Backend>, mut registry_changes: watch::Receiver<()>) {
    describe_counter!(DELIVERED, "Events that webhooks have confirmed to this node.");
    describe_counter!(FAILURES, "Deliveries of events that failed and will be repeated.");
    // An alert on the growth of a counter needs its first value.
    counter!(FAILURES).absolute(0);
    let (mut tasks, mut running) = (JoinSet::new(), HashSet::new());
    loop {
        for name in names(&backend).into_iter().filter(|name| running.insert(name.clone())) {
            tasks.spawn(Delivery::run(backend.clone(), name));
        }
        tokio::select! {
            Ok(()) = registry_changes.changed() => {}
            Some(Ok(name)) = tasks.join_next() => { running.remove(&name); }
            else => return,
        }
    }
}

fn names(backend: &Backend) -> Vec<String> {
    webhooks::parse(backend.client.registry().setting(WEBHOOKS_SETTING))
        .unwrap_or_default()
        .into_keys()
        .collect()
}

struct Delivery {
    backend: Arc<Backend>,
    name: String,
    sender: Option<WebhookSender>,
    /// How long to wait if the next batch fails as a whole.
    pause: Duration,
    warned: Option<Instant>,
}

impl Delivery {
    /// Returns the name when the webhook is gone.
    async fn run(backend: Arc<Backend>, name: String) -> String {
        let mut delivery = Self {
            backend,
            name,
            sender: None,
            pause: LOOK_EVERY,
            warned: None,
        };
        let (mut from_ms, mut whole_at) = (0, Instant::now());
        while names(&delivery.backend).contains(&delivery.name) {
            sleep(LOOK_EVERY).await;
            let (is_whole, begun_ms) = (whole_at <= Instant::now(), now_ms());
            if !is_mine(&delivery.backend, &delivery.name) {
                continue;
            }
            match delivery.walk(if is_whole { 0 } else { from_ms }).await {
                Ok(listing) if is_whole => whole_at = Instant::now() + WHOLE_EVERY.max(20 * listing),
                Ok(_) => {}
                Err(error) => delivery.failed(&error.to_string()),
            }
            from_ms = begun_ms.saturating_sub(OVERLAP_MS);
        }
        delivery.name
    }

    /// Tries each event from this time on once, so one that is always refused holds up no other.
    /// Returns how long the listings took.
    async fn walk(&mut self, from_ms: u64) -> BackendResult<Duration> {
        let (mut next, mut listing) = (Some(queue_position(&self.name, from_ms)), Duration::ZERO);
        // Events that keep coming must not keep the walk from returning to those that have failed.
        let end = queue_position(&self.name, now_ms());
        while let Some(after) = next.filter(|after| *after < end) {
            let begun = Instant::now();
            let (events, last) = self.backend.queued_events(&self.name, &after).await?;
            next = last;
            listing += begun.elapsed();
            for batch in events.chunks(AT_ONCE) {
                if !is_mine(&self.backend, &self.name) {
                    return Ok(listing);
                }
                self.deliver(batch).await?;
            }
        }
        if from_ms == 0 && self.is_deleted().await? && self.backend.queued_events(&self.name, "").await?.0.is_empty() {
            webhooks::forget(&self.backend.client, &self.name).await?;
        }
        Ok(listing)
    }

    /// A node that is cut off may not know that the webhook was set again, so a majority is asked.
    async fn is_deleted(&self) -> BackendResult<bool> {
        let client = &self.backend.client;
        Ok(webhooks::all(client).await?.get(&self.name) == Some(&None)
            && webhooks::parse(client.confirmed_setting(WEBHOOKS_SETTING).await?.as_ref())?.get(&self.name)
                == Some(&None))
    }

    async fn deliver(&mut self, batch: &[QueuedEvent]) -> BackendResult<()> {
        match webhooks::all(&self.backend.client).await?.remove(&self.name).flatten() {
            Some(webhook) if self.sender.as_ref().is_some_and(|sender| sender.webhook == webhook) => {}
            Some(webhook) => match webhook.sender() {
                Ok(sender) => self.sender = Some(sender),
                Err(why) => {
                    self.failed(&why);
                    return Ok(());
                }
            },
            None if self.is_deleted().await? => self.sender = None,
            None => return Ok(()),
        }
        let attempts: Vec<_> = batch.iter().map(|event| self.send_and_forget(event)).collect();
        let failures: Vec<String> = join_all(attempts).await.into_iter().filter_map(Result::err).collect();
        failures.iter().for_each(|why| self.failed(why));
        if failures.len() == AT_ONCE {
            sleep(self.pause).await;
            self.pause = PAUSE_MAX.min(2 * self.pause);
        } else if failures.len() < batch.len() {
            self.pause = LOOK_EVERY;
        }
        Ok(())
    }

    async fn send_and_forget(&self, event: &QueuedEvent) -> Result<(), String> {
        if let Some(sender) = &self.sender {
            sender.send(event.message.clone()).await?;
            counter!(DELIVERED).increment(1);
        }
        self.backend
            .forget_event(event)
            .await
            .map_err(|error| error.to_string())
    }

    fn failed(&mut self, why: &str) {
        counter!(FAILURES).increment(1);
        if self.warned.is_none_or(|at| at.elapsed() >= WARNED_EVERY) {
            self.warned = Some(Instant::now());
            warn!(
                webhook = self.name,
                why, "events wait in their queue; try `holdfast webhook test NAME`"
            );
        }
    }
}

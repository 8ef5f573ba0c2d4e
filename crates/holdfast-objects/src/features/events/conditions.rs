//! Reports the late events of this node's webhooks as health conditions, which the status of every node shows.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::backlog::WebhookBacklog;
use super::{EVENT_QUEUE_FULL, EVENTS_WAITING};
use crate::backend::Backend;

/// The counts of undelivered events, for each webhook that has late ones.
#[derive(Default)]
pub(super) struct EventConditions(Mutex<BTreeMap<String, WebhookBacklog>>);

impl EventConditions {
    pub(super) fn set(&self, backend: &Backend, webhook: &str, backlog: &WebhookBacklog) {
        let mut all = self.0.lock();
        all.insert(webhook.to_owned(), backlog.clone());
        all.retain(|_, backlog| !backlog.buckets.is_empty());
        let mut full = Vec::new();
        for (webhook, backlog) in all.iter() {
            let buckets = backlog.full_buckets();
            full.extend(buckets.iter().map(|bucket| format!("{bucket} for {webhook}")));
        }
        let waiting = all.values().map(|backlog| backlog.waiting).sum();
        for (kind, count, names) in [
            (EVENTS_WAITING, waiting, all.keys().cloned().collect()),
            (EVENT_QUEUE_FULL, full.len() as u64, full),
        ] {
            if count == 0 {
                backend.conditions.clear(kind);
            } else {
                backend.conditions.raise(kind, count, names.join(", "));
            }
        }
    }
}

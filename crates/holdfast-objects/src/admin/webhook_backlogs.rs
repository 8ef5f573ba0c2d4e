//! Guards the events and audit records that wait for a webhook against a change that would discard them.

use crate::backend::Backend;
use crate::error::{BackendResult, RequestError, RequestResult};
use crate::features::audit::target::late_for_webhook_since_ms;
use crate::features::events::queued_events;
use crate::features::events::webhooks::{self, BACKLOG_AT_RISK, Webhook, WebhookSender};
use crate::server::Operator;

/// Refuses to turn a webhook that has a backlog into one that keeps nothing, which would drain the backlog at once.
pub async fn require_kept(backend: &Backend, operator: Operator, name: &str, new: &Webhook) -> RequestResult<()> {
    if !WebhookSender::is_lossy(&new.url) {
        return Ok(());
    }
    let old = webhooks::all(&backend.client).await?.remove(name).flatten();
    if old.is_none_or(|old| WebhookSender::is_lossy(&old.url)) {
        return Ok(());
    }
    let waiting = if has_events(backend, operator, name).await? {
        "events"
    } else if late_for_webhook_since_ms(backend, name).await?.is_some() {
        "audit records"
    } else {
        return Ok(());
    };
    Err(RequestError::conflict(
        BACKLOG_AT_RISK,
        format!("{waiting} wait for {name}, and with jetstream=off they will be lost unless a subscriber listens"),
        "let a stream take them first, or accept that with `holdfast webhook set --yes` or accept_loss=true",
    ))
}

pub async fn has_events(backend: &Backend, operator: Operator, webhook: &str) -> BackendResult<bool> {
    let mut next = Some(String::new());
    // Pages through the queue, because a page may hold only the tombstones of delivered events.
    while let Some(after) = next {
        let (events, last) = queued_events(backend, operator, webhook, &after).await?;
        if !events.is_empty() {
            return Ok(true);
        }
        next = last;
    }
    Ok(false)
}

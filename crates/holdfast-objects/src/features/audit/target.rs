//! Turns the audit log on and off, and sends its batches to a bucket or a webhook.

use std::ops::Range;
use std::sync::Arc;

use holdfast_core::types::bucket::Bucket;
use holdfast_node::clock::unix_ms;
use holdfast_s3::admin::audit::KEEP_DAYS_MAX;
use holdfast_s3::model::names::check_bucket_name;

use super::batch::{BatchName, batch_queue};
use super::setting::{AuditSetting, AuditTarget};
use super::{cause_of, put_log_object, require_writable};
use crate::access;
use crate::backend::Backend;
use crate::error::{BackendResult, OperationError, RequestError, RequestResult};
use crate::features::events::webhooks::{self, WebhookError, WebhookMessage, WebhookSender};
use crate::server::Operator;
use crate::storage::hidden_buckets::HiddenBucket;

const JSON_LINES: &str = "application/x-ndjson";
/// The longest key prefix in a target bucket, which leaves room in the key for a batch's name.
const PREFIX_BYTES_MAX: usize = 800;
/// Audit records of this age are a backlog. Younger ones wait even for a sound target, because they travel in batches.
const LATE_AFTER_MS: u64 = 10_000;

impl AuditTarget {
    pub async fn bucket(backend: &Backend, name: &str, prefix: String) -> RequestResult<Self> {
        check_bucket_name(name).map_err(OperationError::Invalid)?;
        if prefix.len() > PREFIX_BYTES_MAX || prefix.contains(char::is_control) {
            let message = format!("the prefix may have {PREFIX_BYTES_MAX} bytes, and no control characters");
            return Err(RequestError::bad_request(message, "choose another prefix"));
        }
        let bucket = backend.client.bucket(name).await?;
        let bucket = bucket.ok_or_else(|| OperationError::NoSuchBucket(name.to_owned()))?;
        require_writable(&bucket)?;
        if access::is_public(backend, &bucket) {
            let message = format!("the bucket {name} is public, and the audit log names all buckets and keys");
            return Err(RequestError::bad_request(message, "choose a private bucket"));
        }
        if let Some(user) = &bucket.access.ownership.user {
            let message =
                format!("the bucket {name} belongs to {user}, who could read and delete the whole cluster's log");
            return Err(RequestError::bad_request(
                message,
                "choose a bucket that belongs to no user",
            ));
        }
        Ok(Self::Bucket {
            name: name.to_owned(),
            id: bucket.settings.id.0,
            prefix,
        })
    }

    pub async fn webhook(backend: &Backend, name: String) -> RequestResult<Self> {
        if !webhooks::exists(&backend.client, &name).await? {
            let message = format!("there is no webhook {name:.64}");
            let advice = "add it with `holdfast webhook set NAME URL`";
            return Err(RequestError::bad_request(message, advice));
        }
        Ok(Self::Webhook { name })
    }

    /// Names the audit target for messages, such as `the bucket logs`.
    pub fn describe(&self) -> String {
        match self {
            Self::Bucket { name, .. } => format!("the bucket {name}"),
            Self::Webhook { name } => format!("the webhook {name}"),
        }
    }
}

/// Turns the audit log on, or replaces all its options. Undelivered batches go to the new target.
pub async fn enable(
    backend: &Backend,
    _: Operator,
    target: Option<AuditTarget>,
    reads: bool,
    keep_days: u32,
) -> RequestResult<AuditSetting> {
    if !(1..=KEEP_DAYS_MAX).contains(&keep_days) {
        let message = format!("the cluster keeps records for 1 to {KEEP_DAYS_MAX} days");
        return Err(RequestError::bad_request(
            message,
            "send them to a bucket to keep them longer",
        ));
    }
    let created = HiddenBucket::Audit.create(&backend.client);
    created.await.map_err(OperationError::Write)?;
    if let Some(AuditTarget::Webhook { name }) = &target
        && AuditSetting::read(backend).await?.target != target
        && late_since_ms(backend).await?.is_some()
        // A gateway cannot read webhooks, and must still be able to move the log away from a failing target.
        && backend.require_node("webhooks").is_ok()
        && let Some(Some(webhook)) = webhooks::all(&backend.client).await?.get(name)
        && WebhookSender::is_lossy(&webhook.url)
    {
        let message =
            format!("audit records wait for delivery, and {name} has jetstream=off, so NATS would not keep them");
        let advice = "deliver them first, such as with `holdfast audit enable --bucket NAME`";
        return Err(RequestError::conflict(webhooks::BACKLOG_AT_RISK, message, advice));
    }
    let edit = |setting: &mut AuditSetting| {
        switch(setting, true);
        (setting.target, setting.reads, setting.keep_days) = (target.clone(), reads, keep_days);
    };
    Ok(AuditSetting::change(backend, edit).await?)
}

/// Turns the audit log off. Stored records stay until they expire.
pub async fn disable(backend: &Backend, _: Operator) -> BackendResult<AuditSetting> {
    let setting = AuditSetting::read(backend).await?;
    if !setting.enabled {
        return Ok(setting);
    }
    AuditSetting::change(backend, |setting| switch(setting, false)).await
}

/// Refuses the deletion of a webhook that is the target of the audit log.
pub async fn require_not_target(backend: &Backend, webhook: &str) -> RequestResult<()> {
    let setting = AuditSetting::read(backend).await?;
    if setting.enabled && matches!(&setting.target, Some(AuditTarget::Webhook { name }) if name == webhook) {
        let advice = "run `holdfast audit enable` with another target, or `holdfast audit disable`";
        return Err(RequestError::bad_request(
            format!("the audit log goes to the webhook {webhook}"),
            advice,
        ));
    }
    Ok(())
}

fn switch(setting: &mut AuditSetting, enabled: bool) {
    if setting.enabled != enabled {
        (setting.enabled, setting.since_ms) = (enabled, unix_ms());
    }
}

/// When the oldest record that waits for the target was taken, in Unix milliseconds. `None` if no batch waits.
pub async fn waiting_since_ms(backend: &Backend) -> BackendResult<Option<u64>> {
    let (queue, mut next) = (batch_queue(backend), Some(String::new()));
    // Pages through the queue, because a page may hold only the tombstones of delivered batches.
    while let Some(after) = next {
        let (entries, last) = queue.page(&after).await?;
        if let Some(name) = entries.into_iter().find_map(|entry| entry.item) {
            return Ok(Some(name.oldest_us / 1_000));
        }
        next = last;
    }
    Ok(None)
}

async fn late_since_ms(backend: &Backend) -> BackendResult<Option<u64>> {
    let since_ms = waiting_since_ms(backend).await?;
    Ok(since_ms.filter(|since_ms| since_ms + LATE_AFTER_MS <= unix_ms()))
}

/// The time of the oldest audit record that waits for delivery to `webhook`, in Unix milliseconds. `None` if no record
/// has waited for `LATE_AFTER_MS` yet, or if the audit log is not sent to this webhook.
pub async fn late_for_webhook_since_ms(backend: &Backend, webhook: &str) -> BackendResult<Option<u64>> {
    match AuditSetting::read(backend).await?.target {
        Some(AuditTarget::Webhook { name }) if name == webhook => late_since_ms(backend).await,
        _ => Ok(None),
    }
}

/// An audit target that is ready to accept batches. Its errors are texts for the status.
pub(crate) enum AuditReceiver {
    Bucket { name: String, id: u64, prefix: String },
    Webhook(Arc<WebhookSender>),
}

/// The sender of the last delivery, which keeps its connection, and the webhook from which it was made.
pub(crate) type CachedSender = Option<(webhooks::Webhook, Arc<WebhookSender>)>;

impl AuditReceiver {
    pub(crate) async fn open(
        backend: &Backend,
        target: &AuditTarget,
        cached: &mut CachedSender,
    ) -> Result<Self, String> {
        match target {
            AuditTarget::Bucket { name, id, prefix } => {
                private_bucket(backend, name, *id).await?;
                let (name, prefix) = (name.clone(), prefix.clone());
                Ok(Self::Bucket { name, id: *id, prefix })
            }
            AuditTarget::Webhook { name } => {
                let mut all = webhooks::all(&backend.client).await.map_err(cause_of)?;
                let webhook = all.remove(name).flatten().ok_or("it was deleted")?;
                let sender = match cached.take().filter(|(made_from, _)| *made_from == webhook) {
                    Some((_, sender)) => sender,
                    None => Arc::new(webhook.sender().map_err(|error| error.to_string())?),
                };
                *cached = Some((webhook, Arc::clone(&sender)));
                Ok(Self::Webhook(sender))
            }
        }
    }

    /// Sends a batch. Of one that was sent before, a webhook gets only the records that it found `oversized` then.
    pub(super) async fn send(
        &self,
        backend: &Backend,
        name: BatchName,
        lines: String,
        oversized: Option<OversizedRecords>,
    ) -> Result<Option<OversizedRecords>, String> {
        match self {
            Self::Bucket {
                name: bucket,
                id,
                prefix,
            } => {
                // Checks the bucket for each batch, because it may change owners during a long backlog.
                let bucket = &private_bucket(backend, bucket, *id).await?;
                let key = [prefix.as_str(), &name.delivered_key()].concat();
                let put = put_log_object(backend, bucket, &key, ("content-type", JSON_LINES), lines.into());
                put.await.map(|()| None).map_err(cause_of)
            }
            Self::Webhook(sender) => {
                let wanted = oversized.map_or_else(|| Vec::from_iter(std::iter::once(0..lines.len())), |it| it.ranges);
                let sent = send_in_parts(sender, name, &lines, wanted).await;
                sent.map_err(|error| error.to_string())
            }
        }
    }
}

/// The records of a batch that a webhook refuses for their size, even one at a time.
#[derive(Clone)]
pub(super) struct OversizedRecords {
    /// Their bytes in the batch.
    ranges: Vec<Range<usize>>,
    pub(super) why: String,
}

/// Sends ranges of a batch's lines, and halves the size of its messages whenever the receiver finds one too large. Each
/// batch begins at full size again, because the receiver's limit may have been raised.
async fn send_in_parts(
    sender: &WebhookSender,
    name: BatchName,
    lines: &str,
    wanted: Vec<Range<usize>>,
) -> Result<Option<OversizedRecords>, WebhookError> {
    let (mut bytes_max, mut refused_bytes_min) = (usize::MAX, usize::MAX);
    let (mut ranges, mut why) = (Vec::<Range<usize>>::new(), String::new());
    for Range { mut start, end } in wanted {
        while let Some(rest) = lines.get(start..end).filter(|rest| !rest.is_empty()) {
            let part = first_lines(rest, bytes_max);
            let mut is_sent = false;
            if part.len() < refused_bytes_min {
                // A broker drops a message whose id it knows, so only the same records may have the same id.
                let id = if part.len() == lines.len() {
                    name.delivered_key()
                } else {
                    format!("{}#{start}+{}", name.delivered_key(), part.len())
                };
                let message = WebhookMessage {
                    id: &id,
                    content_type: JSON_LINES,
                    body: part.to_owned(),
                };
                match sender.send(message).await {
                    Ok(()) => is_sent = true,
                    Err(error) if error.is_too_large() => {
                        (bytes_max, refused_bytes_min, why) = (part.len() / 2, part.len(), error.to_string());
                        continue;
                    }
                    Err(error) => return Err(error),
                }
            }
            match ranges.last_mut() {
                _ if is_sent => {}
                Some(last) if last.end == start => last.end += part.len(),
                _ => ranges.push(start..start + part.len()),
            }
            start += part.len();
        }
    }
    Ok((!ranges.is_empty()).then_some(OversizedRecords { ranges, why }))
}

/// The first lines of a text that together have at most `bytes_max`, but at least one line.
fn first_lines(text: &str, bytes_max: usize) -> &str {
    let mut bytes = 0;
    for line in text.split_inclusive('\n') {
        if bytes > 0 && bytes + line.len() > bytes_max {
            break;
        }
        bytes += line.len();
    }
    &text[..bytes]
}

/// The target bucket, if it is still fit to hold the whole cluster's audit log. The error is a text for the status.
async fn private_bucket(backend: &Backend, name: &str, id: u64) -> Result<Arc<Bucket>, String> {
    let bucket = backend.client.bucket(name).await;
    let bucket = bucket
        .map_err(|fault| cause_of(fault.into()))?
        .ok_or("it was deleted")?;
    match &bucket.access.ownership.user {
        _ if bucket.settings.id.0 != id => Err("it was deleted and created again".to_owned()),
        _ if access::is_public(backend, &bucket) => Err("it is public".to_owned()),
        Some(user) => Err(format!("it belongs to the user {user}")),
        None => Ok(bucket),
    }
}

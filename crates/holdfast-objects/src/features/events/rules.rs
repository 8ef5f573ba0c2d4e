//! Validates a bucket's new notification rules. Stored rules are never validated again.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_core::registry::bucket_setting_name;
use holdfast_core::types::bucket::Bucket;
use holdfast_s3::configuration::ConfigurationKind;
use holdfast_s3::configuration::notification::{NOTIFICATION, NotificationRule, NotificationRules, unsupported_event};
use holdfast_s3::error::ErrorCode::InvalidArgument;
use holdfast_s3::sts::is_name;
use tracing::warn;

use super::webhooks;
use crate::backend::Backend;
use crate::error::BackendResult;

/// The bucket setting that lists the webhooks which get AWS's message format although their rule has a MinIO ARN, as in
/// release 0.2.0, because their receivers expect it. Without the setting, all stored rules are that old.
pub(crate) const AWS_FORM_SETTING: &str = "notification-aws-form";

/// Validates a notification configuration before it is stored, and ignores other kinds of configuration. Without
/// `checks_destinations`, a rule may name a webhook that is added later.
pub async fn prepare_event_rules(
    backend: &Backend,
    bucket: &Bucket,
    kind: &ConfigurationKind,
    document: &str,
    checks_destinations: bool,
) -> BackendResult<()> {
    if kind.name != NOTIFICATION.name {
        return Ok(());
    }
    let new = backend.parsed::<NotificationRules>(document.into())?;
    let stored = backend.rules_of::<NotificationRules>(bucket).await?;
    let stored = stored.as_ref().map_or(&[][..], |rules| &rules.0);
    for rule in &new.0 {
        let webhook = receiver_of(backend, rule).await?;
        let may_come = !checks_destinations && is_name(webhook);
        if !may_come && !webhooks::exists(&backend.client, webhook).await? {
            let message = format!("There is no webhook {webhook:.64}. An operator adds it by `holdfast webhook set`.");
            return Err(InvalidArgument.because(message).into());
        }
    }
    if new.0.iter().any(|rule| rule.has_minio_arn) {
        let mut kept = BTreeSet::new();
        for old in stored.iter().filter(|rule| rule.has_minio_arn) {
            let stays = new
                .0
                .iter()
                .any(|rule| rule.has_minio_arn && rule.webhook == old.webhook);
            if stays && !sends_minio_form(backend, bucket, old).await? {
                kept.insert(old.webhook.as_str());
            }
        }
        let kept: Arc<str> = serde_json::to_string(&kept).unwrap_or_default().into();
        let name = bucket_setting_name(bucket.settings.id, AWS_FORM_SETTING);
        backend
            .client
            .change_setting(&name, |_| Some(Arc::clone(&kept)))
            .await?;
    }
    Ok(())
}

/// The name of the webhook that gets a rule's events.
pub(crate) async fn receiver_of<'a>(backend: &Backend, rule: &'a NotificationRule) -> BackendResult<&'a str> {
    if let Some(former) = rule.former_receiver()
        && !webhooks::exists(&backend.client, &rule.webhook).await?
        && webhooks::exists(&backend.client, former).await?
    {
        return Ok(former);
    }
    Ok(&rule.webhook)
}

/// Holdfast sends no `s3:ObjectAccessed` events. This refuses a notification configuration that asks for one, unless
/// the cluster's default `ignore_read_events` is on. Then the configuration is stored without that event.
pub async fn ignore_read_event(backend: &Backend, bucket: &Bucket, event: &str) -> BackendResult<()> {
    if !backend.cluster_defaults().await?.ignore_read_events {
        return Err(unsupported_event(event).into());
    }
    warn!(
        bucket = bucket.name,
        "reads have no events, so the new rules of this bucket get only their other events"
    );
    Ok(())
}

pub(crate) async fn sends_minio_form(
    backend: &Backend,
    bucket: &Bucket,
    rule: &NotificationRule,
) -> BackendResult<bool> {
    if !rule.has_minio_arn || rule.has_nats_arn {
        return Ok(rule.has_nats_arn);
    }
    let name = bucket_setting_name(bucket.settings.id, AWS_FORM_SETTING);
    let kept = backend.client.setting(&name).await?;
    let kept = kept.and_then(|json| serde_json::from_str::<BTreeSet<String>>(&json).ok());
    Ok(kept.is_some_and(|kept| !kept.contains(&rule.webhook)))
}

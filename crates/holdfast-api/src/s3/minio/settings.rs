//! Translates MinIO's calls about quotas, webhooks and the server itself.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_node::clock::unix_ms;
use holdfast_objects::access::{self, OpenBucket, WantedAction};
use holdfast_objects::admin::webhook_backlogs::{has_events, require_kept};
use holdfast_objects::backend::ClusterDefaults;
use holdfast_objects::buckets::counts::count_buckets;
use holdfast_objects::buckets::defaults::change_defaults;
use holdfast_objects::buckets::set_configuration;
use holdfast_objects::features::audit::target::require_not_target;
use holdfast_objects::features::events::webhooks::{self, Webhook};
use holdfast_s3::configuration::notification::NATS_NAME_SUFFIX;
use holdfast_s3::configuration::quota::{QUOTA, Quota};
use holdfast_s3::encoding::time::iso_date;
use holdfast_s3::error::ErrorCode::NotImplemented;
use holdfast_s3::sts::{NAME_RULE, is_name};
use serde::Deserialize;
use serde_json::{Map, json};
use tracing::warn;

use super::config_line::ConfigLine;
use super::errors::{MinioError, MinioResult};
use super::input::{CallInput, Reply};

/// Timeout for counting the objects of all buckets. Buckets that are not counted in time are missing from the sums.
const COUNTED_WITHIN: Duration = Duration::from_secs(5);
/// The id in the ARN of a webhook target without a name.
const DEFAULT_TARGET: &str = "_";
/// The keys of MinIO's `notify_webhook`. `queue_*` have no effect, because the cluster queues events itself.
const WEBHOOK_KEYS: [&str; 8] = [
    "enable",
    "endpoint",
    "auth_token",
    "client_cert",
    "client_key",
    "queue_dir",
    "queue_limit",
    "comment",
];

#[derive(Default, Deserialize)]
#[serde(default)]
struct NewQuota {
    quota: u64,
    /// The newer name of `quota`.
    size: u64,
    quotatype: String,
}

pub(super) async fn set_quota(input: &CallInput<'_>) -> Reply {
    input.caller.require_operator()?;
    let new = input.json::<NewQuota>()?;
    let bytes = Some(if new.size > 0 { new.size } else { new.quota }).filter(|bytes| *bytes > 0);
    if bytes.is_some() && new.quotatype != "hard" {
        return Err(MinioError::invalid(
            "The type of the quota is unknown. Send the quotatype hard",
        ));
    }
    let (name, wanted) = (input.required("bucket")?, WantedAction::on_bucket(QUOTA.put_action));
    input.audit(name, &format!("{} bytes", bytes.unwrap_or(0)));
    let bucket = access::open_bucket(input.backend, input.caller, name, wanted).await?;
    // Keeps the quota's limit of objects, because MinIO's call has no such field.
    let objects = stored_quota(input, &bucket).await?.objects;
    let limits = [("Bytes", bytes), ("Objects", objects)].into_iter();
    let limits = Map::from_iter(limits.filter_map(|(field, limit)| Some((field.to_owned(), json!(limit?)))));
    let document = (!limits.is_empty()).then(|| QUOTA.document_of(&json!(limits).to_string()));
    let document = document.transpose()?;
    set_configuration(input.backend, &bucket, QUOTA, document.as_deref()).await?;
    Ok(String::new())
}

pub(super) async fn quota(input: &CallInput<'_>) -> Reply {
    let (name, wanted) = (input.required("bucket")?, WantedAction::on_bucket(QUOTA.get_action));
    let bucket = access::open_bucket_for_operator(input.backend, input.caller, name, wanted).await?;
    let quota = match stored_quota(input, &bucket).await?.bytes {
        Some(bytes) => json!({ "quota": bytes, "size": bytes, "quotatype": "hard" }),
        None => json!({ "quota": 0, "size": 0 }),
    };
    Ok(quota.to_string())
}

async fn stored_quota(input: &CallInput<'_>, bucket: &OpenBucket) -> MinioResult<Quota> {
    match input.backend.configuration_document(bucket, QUOTA).await? {
        Some(document) => Ok(*input.backend.parsed::<Quota>(document)?),
        None => Ok(Quota::default()),
    }
}

/// Applies one line of MinIO's configuration.
pub(super) async fn set_config(input: &CallInput<'_>) -> Reply {
    let text = String::from_utf8_lossy(input.body);
    let line = ConfigLine::parse(&text)?;
    match line.subsystem {
        "notify_webhook" => set_webhook(input, &line).await,
        _ => set_server_config(input, &line).await,
    }
}

/// Applies MinIO's server settings that have a counterpart, and warns of the others. A refusal changes nothing.
async fn set_server_config(input: &CallInput<'_>, line: &ConfigLine<'_>) -> Reply {
    let operator = input.caller.require_operator()?;
    input.audit(line.subsystem, "");
    let change = line.server_change(&input.backend.region)?;
    if let Some(origins) = &change.cors_origins {
        input.audit(line.subsystem, &format!("cors_allow_origin={}", origins.join(",")));
        let edit = |defaults: &mut ClusterDefaults| defaults.cors_origins.clone_from(origins);
        change_defaults(input.backend, operator, &edit).await?;
    }
    for setting in change.ignored {
        warn!("MinIO's setting `{setting}` has no effect in Holdfast");
    }
    Ok(String::new())
}

/// Sets or deletes a webhook, with the checks of its REST routes.
async fn set_webhook(input: &CallInput<'_>, line: &ConfigLine<'_>) -> Reply {
    let (backend, operator) = (input.backend, input.caller.require_operator()?);
    let (name, fields) = webhook_fields(line)?;
    let stored = webhooks::all(backend.client_for(operator))
        .await?
        .remove(&name)
        .flatten();
    match fields.get("enable").map_or("on", String::as_str) {
        "on" | "true" => {
            let webhook = changed_webhook(stored.unwrap_or_default(), &fields)?;
            require_kept(backend, operator, &name, &webhook).await?;
            input.audit(&name, &webhook.origin());
            webhooks::set(backend.client_for(operator), operator, &name, &webhook).await?;
        }
        "off" | "false" => {
            input.audit(&name, "delete the webhook");
            require_not_target(backend, &name).await?;
            if stored.is_some() {
                // MinIO's answer has no place for a warning.
                if has_events(backend, operator, &name).await? {
                    warn!(
                        webhook = name,
                        "this webhook is turned off, so it is deleted with its waiting events"
                    );
                }
                webhooks::delete(backend.client_for(operator), operator, &name).await?;
            }
        }
        _ => return Err(MinioError::invalid("The value of enable is unknown. Write on or off")),
    }
    Ok(String::new())
}

/// The name of the webhook, and its fields.
fn webhook_fields(line: &ConfigLine<'_>) -> MinioResult<(String, BTreeMap<&'static str, String>)> {
    let name = line.target.unwrap_or(DEFAULT_TARGET);
    if !is_name(name) {
        return Err(MinioError::invalid(format!(
            "A webhook's name has {NAME_RULE}. Choose another"
        )));
    }
    Ok((name.to_owned(), line.fields(&WEBHOOK_KEYS)?))
}

fn changed_webhook(mut webhook: Webhook, fields: &BTreeMap<&'static str, String>) -> MinioResult<Webhook> {
    let is_set = |key: &str| fields.get(key).is_some_and(|value| !value.is_empty());
    if is_set("client_cert") || is_set("client_key") {
        return Err(MinioError::invalid(
            "Holdfast shows no client certificate. Give the webhook an auth_token",
        ));
    }
    // A new endpoint drops the stored token: nobody may read it, so it must not go to another address either.
    if let Some(url) = fields.get("endpoint").filter(|url| **url != webhook.url) {
        (webhook.url, webhook.token, webhook.ca) = (url.clone(), None, None);
    }
    if let Some(token) = fields.get("auth_token") {
        // Strips `Bearer`, because the webhook's sender puts it before every token.
        let token = token.strip_prefix("Bearer ").unwrap_or(token);
        webhook.token = (!token.is_empty()).then(|| token.to_owned());
    }
    match webhook.validate() {
        Ok(()) => Ok(webhook),
        Err(why) => Err(MinioError::invalid(format!(
            "The webhook cannot be used: {why}. Check its endpoint and auth_token"
        ))),
    }
}

/// Accepts a restart and does nothing. Scripts restart MinIO to apply settings, which here take effect at once.
pub(super) fn restart(input: &CallInput<'_>) -> Reply {
    if input.required("action")? != "restart" {
        let message = "This is Holdfast, which clients cannot stop or freeze. Send its process SIGTERM";
        return Err(NotImplemented.because(message).into());
    }
    Ok("{}".to_owned())
}

/// What `mc stat` shows of a bucket. As in MinIO, a bucket that has no count yet is missing.
pub(super) async fn data_usage(input: &CallInput<'_>) -> Reply {
    input.caller.require_operator()?;
    let buckets = input.backend.all_buckets().await?;
    let counts = count_buckets(input.backend, &buckets, COUNTED_WITHIN).await;
    let by_bucket = counts.counted.iter().map(|(name, count)| {
        let usage = json!({ "size": count.bytes, "objectsCount": count.objects });
        (name.clone(), usage)
    });
    let total = counts.total();
    let usage = json!({
        "lastUpdate": iso_date(unix_ms()),
        "objectsCount": total.objects,
        "objectsTotalSize": total.bytes,
        "bucketsCount": counts.counted.len() + counts.uncounted,
        "bucketsUsageInfo": Map::from_iter(by_bucket),
        // Without `isHoldfast`, `holdfast import` would take a store that answers this call for MinIO.
        "isHoldfast": true,
    });
    Ok(usage.to_string())
}

pub(super) async fn server_info(input: &CallInput<'_>) -> Reply {
    let webhooks = webhooks::names(input.backend.client_for(input.caller.require_operator()?)).await?;
    // Omits the default region from ARNs, as MinIO does unless one is set. Event rules may name any region here.
    let region = Some(input.backend.region.as_str()).filter(|region| *region != "us-east-1");
    let arn = |name: &String| {
        let nats = name.strip_suffix(NATS_NAME_SUFFIX).map(|id| (id, "nats"));
        let (id, kind) = nats.unwrap_or((name.as_str(), "webhook"));
        format!("arn:minio:sqs:{}:{id}:{kind}", region.unwrap_or_default())
    };
    let buckets = input.backend.all_buckets().await?;
    let counts = count_buckets(input.backend, &buckets, COUNTED_WITHIN).await;
    let (total, view) = (counts.total(), input.backend.server.view());
    let servers = view.members.iter().map(|member| {
        let is_timed = member.up && member.since_ms > 0;
        // Only this node's release is shown, because members do not report theirs.
        let release = if member.id == view.node {
            env!("CARGO_PKG_VERSION")
        } else {
            ""
        };
        json!({
            "state": if member.up { "online" } else { "offline" },
            "endpoint": if member.name.is_empty() { &member.address } else { &member.name },
            "uptime": if is_timed { unix_ms().saturating_sub(member.since_ms) / 1_000 } else { 0 },
            "version": format!("Holdfast {release}").trim_end(),
        })
    });
    let info = json!({
        "mode": "online",
        "deploymentID": view.cluster,
        "sqsARN": Vec::from_iter(webhooks.iter().map(arn)),
        "buckets": { "count": counts.counted.len() + counts.uncounted },
        "objects": { "count": total.objects },
        "usage": { "size": total.bytes },
        "servers": Vec::from_iter(servers),
    });
    Ok(info.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The address and the token after a line has changed a webhook that had both.
    fn changed(line: &str) -> Option<String> {
        let stored = Webhook {
            url: "http://old".to_owned(),
            token: Some("kept".to_owned()),
            ..Webhook::default()
        };
        let (name, fields) = webhook_fields(&ConfigLine::parse(line).ok()?).ok()?;
        let webhook = changed_webhook(stored, &fields).ok()?;
        Some(format!("{name} {} {}", webhook.url, webhook.token.unwrap_or_default()))
    }

    #[test]
    fn a_line_changes_what_it_names_and_no_token_follows_a_new_address() {
        for (line, expected) in [
            (
                "notify_webhook:a endpoint=http://new?x=1 auth_token=Bearer dG9r= queue_limit=9",
                "a http://new?x=1 dG9r=",
            ),
            (
                "notify_webhook comment=two words auth_token=\"new\" client_cert=\"\"",
                "_ http://old new",
            ),
            ("notify_webhook:a endpoint=\"http://old\"", "a http://old kept"),
            ("notify_webhook:a endpoint=http://new", "a http://new "),
        ] {
            assert_eq!(changed(line).as_deref(), Some(expected));
        }
        for refused in [
            "notify_webhook:a brokers=b",
            "notify_webhook:a/b endpoint=http://new",
            "notify_webhook:a endpoint=file:///new",
            "notify_webhook:a endpoint=http://new batch_size=3",
            "notify_webhook:a client_cert=/cert",
            "notify_webhook:a auth_token=Basic dG9r",
            "notify_webhook:a comment=x\nidentity_ldap server_addr=b",
        ] {
            assert_eq!(changed(refused), None, "{refused}");
        }
    }
}

//! The webhooks that receive the events of buckets: endpoints of HTTP, and subjects of NATS.
//!
//! **Invariant**: only an operator names an address. The owner of a bucket names a webhook, and so
//! cannot make a node call into its own network.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::sync::Arc;

use holdfast_core::registry::SETTING_BYTES_MAX;
use holdfast_core::wire::request::ReadFault;
use holdfast_node::cluster::ClusterClient;
use holdfast_s3::error::ErrorCode::InvalidRequest;
use holdfast_s3::sts::is_name;
use serde::{Deserialize, Serialize};

use crate::error::BackendResult;
use crate::server::Operator;
use crate::storage::hidden_buckets::HiddenBucket;

pub use holdfast_remote::{WebhookError, WebhookMessage, WebhookSender};

/// The setting that holds all webhooks by name. Only nodes can read it, not gateways.
pub(crate) const WEBHOOKS_SETTING: &str = "secret/webhooks";
/// Gateways learn from a setting under this prefix that a webhook exists. Its value is [`EXISTS`], and
/// after it the buckets whose backlog is full, with spaces between.
pub(crate) const NAMES: &str = "webhook/";
const EXISTS: &str = "set";
/// The error code for a change that would hand waiting messages to a receiver that keeps nothing.
pub(crate) const BACKLOG_AT_RISK: &str = "backlog_at_risk";
/// The default limit of a bucket's waiting events, which take about 100 MiB on each of three nodes.
const BACKLOG_MAX_DEFAULT: u64 = 100_000;

/// A receiver of the events of buckets.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Webhook {
    /// The URL that gets one POST for each event, or that of a subject of NATS.
    pub url: String,
    /// The token for `Authorization: Bearer`. A token with a space names its own scheme, and is sent as it is.
    /// For NATS, it is the secret of any way to sign in.
    pub token: Option<String>,
    /// The CA of the receiver's certificate, in PEM. By default, each node uses its system's CAs.
    pub ca: Option<String>,
    /// A bucket with this many waiting events refuses writes that would add one. Default: 100,000
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backlog_max: Option<NonZeroU64>,
}

/// All webhooks by name. `None` marks a deleted webhook whose events are still being dropped.
pub type Webhooks = BTreeMap<String, Option<Webhook>>;

impl Webhook {
    /// The part of the URL that holds no secret.
    pub fn origin(&self) -> String {
        WebhookSender::origin(&self.url)
    }

    pub fn backlog_max(&self) -> u64 {
        self.backlog_max.map_or(BACKLOG_MAX_DEFAULT, NonZeroU64::get)
    }

    /// Validates the URL, token and CA of a new webhook.
    pub fn validate(&self) -> Result<(), WebhookError> {
        WebhookSender::validate(&self.url, self.token.as_deref(), self.ca.as_deref())
    }

    pub fn sender(&self) -> Result<WebhookSender, WebhookError> {
        WebhookSender::new(&self.url, self.token.as_deref(), self.ca.as_deref())
    }
}

pub(crate) fn parse(stored: Option<&Arc<str>>) -> BackendResult<Webhooks> {
    Ok(serde_json::from_str(stored.map_or("{}", |text| text)).map_err(|_| ReadFault::Damaged)?)
}

pub async fn all(client: &ClusterClient) -> BackendResult<Webhooks> {
    parse(client.setting(WEBHOOKS_SETTING).await?.as_ref())
}

/// The names of all webhooks. Unlike [`all`], it works on a gateway.
pub async fn names(client: &ClusterClient) -> BackendResult<Vec<String>> {
    let settings = client.leased_settings(NAMES).await?;
    let names = settings.iter().filter_map(|(name, _)| name.strip_prefix(NAMES));
    Ok(names.map(str::to_owned).collect())
}

pub async fn exists(client: &ClusterClient, name: &str) -> BackendResult<bool> {
    Ok(is_name(name) && client.setting(&[NAMES, name].concat()).await?.is_some())
}

/// The buckets that have reached this webhook's limit of waiting events. `None` if there is no such webhook.
pub(crate) async fn full_buckets(client: &ClusterClient, name: &str) -> BackendResult<Option<BTreeSet<String>>> {
    if !is_name(name) {
        return Ok(None);
    }
    let value = client.setting(&[NAMES, name].concat()).await?;
    Ok(value.map(|value| value.split(' ').skip(1).map(str::to_owned).collect()))
}

pub(crate) async fn set_full_buckets(client: &ClusterClient, name: &str, full: &BTreeSet<String>) -> BackendResult<()> {
    let words: Vec<&str> = [EXISTS].into_iter().chain(full.iter().map(String::as_str)).collect();
    let value: Arc<str> = words.join(" ").into();
    // Changes only an existing setting, so that a webhook that was deleted meanwhile does not come back.
    client
        .change_setting(&[NAMES, name].concat(), |stored| stored.map(|_| Arc::clone(&value)))
        .await?;
    Ok(())
}

/// Creates or replaces a webhook. Queued events go to the new address.
pub async fn set(client: &ClusterClient, _: Operator, name: &str, webhook: &Webhook) -> BackendResult<()> {
    HiddenBucket::Events.create(client).await?;
    let stored = change(client, |all| drop(all.insert(name.to_owned(), Some(webhook.clone())))).await?;
    if stored.get(name).and_then(Option::as_ref) != Some(webhook) {
        return Err(InvalidRequest
            .because("All webhooks together may have 30 KiB, with their authorities.")
            .into());
    }
    client
        .change_setting(&[NAMES, name].concat(), |_| Some(EXISTS.into()))
        .await?;
    Ok(())
}

pub async fn delete(client: &ClusterClient, _: Operator, name: &str) -> BackendResult<()> {
    client.change_setting(&[NAMES, name].concat(), |_| None).await?;
    change(client, |all| drop(all.get_mut(name).map(Option::take)))
        .await
        .map(drop)
}

/// Forgets a deleted webhook whose events are all dropped.
pub(crate) async fn forget(client: &ClusterClient, name: &str) -> BackendResult<()> {
    change(client, |all| {
        all.retain(|its, webhook| its != name || webhook.is_some())
    })
    .await
    .map(drop)
}

/// Edits the stored webhooks, and returns them. An edit whose result does not fit into a setting is not applied.
async fn change(client: &ClusterClient, edit: impl Fn(&mut Webhooks) + Sync) -> BackendResult<Webhooks> {
    let edited = |stored: Option<&Arc<str>>| {
        let mut all = parse(stored).ok()?;
        edit(&mut all);
        serde_json::to_string(&all)
            .ok()
            .filter(|text| text.len() <= SETTING_BYTES_MAX)
            .map(Arc::from)
    };
    parse(
        client
            .change_setting(WEBHOOKS_SETTING, |stored| edited(stored).or(stored.cloned()))
            .await?
            .as_ref(),
    )
}

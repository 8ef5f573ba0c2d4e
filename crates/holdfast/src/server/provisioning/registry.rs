//! Writes to the registry what the settings ask for.
//!
//! Each step first checks whether it is done. A write soon after a restart waits for the leases of the last run (rule
//! B4), and would delay every start by seconds.

use std::sync::Arc;

use holdfast_core::types::bucket::{Bucket, BucketAccess, KeyState};
use holdfast_core::types::import::ImportState;
use holdfast_node::cluster::{ClusterClient, NAMED_KEYS};
use holdfast_node::runtime::RunningNode;
use holdfast_objects::backend::configurations::BucketFeature;
use holdfast_objects::buckets::defaults::set_first_defaults;
use holdfast_objects::encryption::keyring::EncryptionKeys;
use holdfast_objects::error::BackendResult;
use holdfast_objects::features::events::webhooks::{self, WebhookSender};
use holdfast_objects::server::Operator;
use tracing::warn;

use crate::config::{PublicBucket, ServerConfig};

/// The registry setting that remembers the last configured root secret. Unset while that is the cluster's first secret.
const CONFIGURED_ROOT_SETTING: &str = "secret/configured-root-key";

/// Stores what must precede the first buckets: root secret, cluster defaults, encryption key and webhooks.
pub async fn apply_settings(config: &ServerConfig, node: &RunningNode) -> BackendResult<()> {
    let (wanted, client) = (&config.provisioning, node.client());
    let operator = Operator::of_owner(client);
    // Only a lone server follows its root secret. Among several, one with an outdated secret would restore it for all.
    let serves_all_members = node.layout().members().len() <= config.directories.len();
    if wanted.follows_root_secret && serves_all_members {
        follow_root_secret(config, node).await?;
    }
    if let Some(defaults) = &wanted.defaults {
        set_first_defaults(client, defaults).await?;
    }
    if let Some((name, _)) = &wanted.encryption_key
        && client.setting(&format!("{NAMED_KEYS}{name}")).await?.is_none()
    {
        EncryptionKeys::new(client.clone(), None).create(operator, name).await?;
    }
    for (name, target) in &wanted.webhooks {
        let stored = webhooks::all(client).await?.remove(name).flatten();
        let Some(target) = target else {
            if stored.is_some() {
                webhooks::delete(client, operator, name).await?;
                warn!(
                    webhook = name,
                    "the settings turn this webhook off, so it is deleted with its waiting events"
                );
            }
            continue;
        };
        let stored = stored.unwrap_or_default();
        // Keeps what no variable can give, because an operator may have set it: the limit, and the CA for HTTP.
        let has_given_ca = WebhookSender::is_broker(&target.url);
        let webhook = webhooks::Webhook {
            url: target.url.clone(),
            token: target.token.clone(),
            ca: if has_given_ca {
                target.ca.clone()
            } else {
                stored.ca.clone()
            },
            backlog_max: stored.backlog_max,
        };
        if !stored.url.is_empty() && !WebhookSender::is_lossy(&stored.url) && WebhookSender::is_lossy(&webhook.url) {
            warn!(
                webhook = name,
                "the settings turn JetStream off, so events that wait are lost unless a subscriber listens"
            );
        }
        if webhook != stored || !webhooks::exists(client, name).await? {
            webhooks::set(client, operator, name, &webhook).await?;
        }
    }
    Ok(())
}

/// Replaces the root secret if the configured one has changed since the last start. Comparing with the cluster's
/// present secret instead would undo `holdfast secret replace`.
async fn follow_root_secret(config: &ServerConfig, node: &RunningNode) -> BackendResult<()> {
    let (founded, client) = (&node.cluster().root, node.client());
    let Some(configured) = config.root_key.as_ref().filter(|key| key.id == founded.id) else {
        return Ok(());
    };
    let last = client.setting(CONFIGURED_ROOT_SETTING).await?;
    let last = last.as_deref().unwrap_or(&founded.secret);
    let is_untrimmed = config.provisioning.untrimmed_root_secret.as_deref() == Some(last);
    if last != configured.secret && !is_untrimmed {
        client.replace_root_secret(&configured.secret).await?;
        let note = |_: Option<&Arc<str>>| Some(Arc::from(configured.secret.as_str()));
        client.change_setting(CONFIGURED_ROOT_SETTING, note).await?;
        warn!("the configured secret of the root key has changed since the last start, and replaces the former one");
    }
    Ok(())
}

pub async fn create_first_entries(config: &ServerConfig, node: &RunningNode) -> BackendResult<()> {
    let client = node.client();
    for name in &config.first_buckets {
        if client.registry().bucket(name).is_none() {
            client.create_bucket_once(name).await?;
        }
    }
    for public in &config.provisioning.public_buckets {
        publish(client, public).await?;
    }
    let Some(key) = &config.first_key else { return Ok(()) };
    if key.id == node.cluster().root.id {
        warn!("the first key is ignored, because it has the id of the root key: choose another id");
        return Ok(());
    }
    let stored = client.create_access_key_once(key.clone()).await?;
    if stored.secret != key.secret || stored.state != KeyState::Enabled {
        warn!(
            key = key.id,
            "the first key was disabled, deleted or created with another secret, and stays so: choose another id"
        );
    }
    Ok(())
}

/// Gives the policy only to a bucket that is still as it was first created, so that a policy that somebody has removed
/// stays removed. Policy and switch change in one write, because a second attempt would find the bucket changed.
async fn publish(client: &ClusterClient, public: &PublicBucket) -> BackendResult<()> {
    let Some(bucket) = client.bucket(&public.name).await?.filter(|bucket| is_untouched(bucket)) else {
        return Ok(());
    };
    let change = |row: &mut Bucket| {
        if is_untouched(row) {
            row.access.policy = Some(public.policy.as_str().into());
            if public.takes_unsigned_writes {
                row.access.features |= BucketFeature::UnsignedWrites as u8;
            }
        }
    };
    client.change_bucket_everywhere(&bucket, change).await?;
    warn!(
        bucket = public.name,
        "this bucket has a public policy now; delete the policy if that is not meant"
    );
    Ok(())
}

fn is_untouched(bucket: &Bucket) -> bool {
    bucket.deletions == 0
        && bucket.settings.version == 1
        && bucket.settings.import == ImportState::Never
        && bucket.access == BucketAccess::default()
}

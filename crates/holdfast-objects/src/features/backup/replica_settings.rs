//! Gives a replica the settings of its origin and chosen access keys, from the documents that a backup reads.
//!
//! **Invariants.** Everything is checked before the first write, and a copy may be repeated. Keys are stored last, so the
//! bucket's policy binds them from the start.
//!
//! **Weak**: a setting that somebody changes at the replica during the copy may be overwritten.

use std::collections::BTreeSet;

use holdfast_core::types::bucket::{Bucket, BucketAccess, KeyState};
use holdfast_core::types::import::ImportState;
use holdfast_s3::configuration::compatibility::COMPATIBILITY;
use holdfast_s3::configuration::encryption::ENCRYPTION;
use holdfast_s3::configuration::quota::QUOTA;
use holdfast_s3::configuration::replication::{REPLICATION, ReplicationRules};
use holdfast_s3::configuration::{ConfigurationKind, KINDS};
use serde_json::Value;
use tracing::info;

use super::catalog::is_local;
use super::definition::BucketDefinition;
use super::export::RegistryContents;
use super::format::{ClusterIdentity, invalid_document};
use super::replica_keys::{AccessKeyCopy, plan_keys, scope_of_copy};
use super::restore_bucket::{review_access, translate};
use super::translation::Translation;
use crate::access::OpenBucket;
use crate::access::past_views::gets_removals;
use crate::backend::Backend;
use crate::backend::configurations::BucketFeature;
use crate::buckets::versioning::{VersioningChange, change_versioning};
use crate::error::{BackendResult, RequestError, RequestResult};
use crate::features::portable::copied_limits::{LimitHashes, limit_hashes, mark_as_copied, overwritten_limits};
use crate::features::replication::replicas::{self, ReplicationSite};
use crate::server::Operator;

const UNSIGNED_WRITES: u8 = BucketFeature::UnsignedWrites as u8;

pub struct SettingsCopy {
    pub origin_id: String,
    pub definition: BucketDefinition,
    /// The access keys to copy, as a subset of the `keys` in a backup's access document.
    pub keys: Value,
    pub dry_run: bool,
}

pub struct SettingsOutcome {
    /// The changes at the replica, such as `add quota` or `remove key HF…`.
    pub changes: Vec<String>,
    /// How the copy would weaken the replica's own protection, or give rights to its cluster's own users.
    pub conflicts: Vec<String>,
    pub warnings: Vec<String>,
}

pub async fn copy(
    backend: &Backend,
    operator: Operator,
    name: &str,
    mut asked: SettingsCopy,
) -> RequestResult<SettingsOutcome> {
    let offered = serde_json::from_value(asked.keys).map_err(invalid_document)?;
    let site = replicas::site(backend, operator, name).await?;
    require_replica_of(&site, &asked.origin_id)?;
    let mut warnings = translate(backend, name, &mut asked.definition).await?;
    let (bucket, definition) = (&*site.bucket, &asked.definition);
    let here = RegistryContents::read(backend).await?;
    let translation = Translation {
        from: &definition.origin,
        to: &ClusterIdentity::of(backend).await?,
        renaming: (definition.name != name).then_some((definition.name.as_str(), name)),
    };
    let keys = plan_keys(name, offered, &here, &translation, &mut warnings)?;

    let mut conflicts = overwritten_limits(backend, bucket, &limits_of(definition)).await?;
    conflicts.extend(keys.iter().filter_map(AccessKeyCopy::conflict));
    let mut named = BTreeSet::from_iter(review_access(name, definition, &mut warnings));
    named.extend(keys.iter().filter_map(|key| key.new.user.as_deref().map(str::to_owned)));
    for key in here.keys.iter().filter(|key| key.state != KeyState::Deleted) {
        let who = [key.user.as_deref(), Some(key.id.as_str())]
            .into_iter()
            .flatten()
            .find(|who| named.contains(*who));
        if let Some(who) = who.filter(|_| scope_of_copy(key, &translation).is_none()) {
            conflicts.push(format!(
                "the key {} of the replica's cluster is no copy, but gets the rights of {who} in {name}",
                key.id
            ));
        }
    }

    let (mut changes, mut kinds) = (changes_of_row(bucket, definition), Vec::new());
    for kind in KINDS {
        let (old, new) = (
            backend.configuration_document(bucket, kind).await?,
            definition.configuration(kind),
        );
        // Keep the replica's opt-out from stripping keys' leading slashes, or it could not serve keys such as `/a`.
        if kind.name == COMPATIBILITY.name && new.is_none() && backend.drops_leading_slashes(None).await? {
            continue;
        }
        if is_local(kind) {
            if old.is_none() && new.is_some() && kind.name != REPLICATION.name {
                warnings.push(format!(
                    "the {} configuration is not copied; set it at the replica",
                    kind.name
                ));
            }
        } else if let Some(change) = change_text(kind.name, old.as_deref(), new) {
            if let Some(new) = new {
                backend.check_named_key(kind, new).await?;
            }
            changes.push(change);
            kinds.push(kind);
        }
    }
    for key in &keys {
        let new = (key.new.state != KeyState::Deleted).then_some(&key.new);
        changes.extend(change_text(&format!("key {}", key.new.id), key.old.as_ref(), new));
    }
    // Every copy stores this, but a client makes none without a change.
    if changes.is_empty() && sends_removals(backend, definition)? != gets_removals(backend, bucket).await? {
        changes.push("replace the note on replicated removals".to_owned());
    }
    if !asked.dry_run {
        let stored = Box::pin(store(backend, bucket, definition, &kinds, &keys)).await;
        stored.map_err(|error| error.unfinished("copy the settings again"))?;
        info!(bucket = name, ?changes, "a replica has got the settings of its origin");
    }
    Ok(SettingsOutcome {
        changes,
        conflicts,
        warnings,
    })
}

fn sends_removals(backend: &Backend, origin: &BucketDefinition) -> BackendResult<bool> {
    let Some(document) = origin.configuration(REPLICATION) else {
        return Ok(false);
    };
    Ok(backend.parsed::<ReplicationRules>(document.into())?.sends_removals())
}

fn limits_of(definition: &BucketDefinition) -> LimitHashes {
    limit_hashes(
        &definition.access(),
        definition.configuration(QUOTA),
        definition.configuration(ENCRYPTION),
    )
}

fn require_replica_of(site: &ReplicationSite, origin_id: &str) -> RequestResult<()> {
    let (why, advice) = if site.bucket.settings.import != ImportState::Replica {
        (
            "is no replica, or has been promoted",
            "check the address, or fail back first",
        )
    } else if site.origin.as_ref().is_none_or(|origin| origin.id != origin_id) {
        (
            "has received nothing from this origin",
            "check the address, and run `holdfast replication sync` first",
        )
    } else {
        return Ok(());
    };
    Err(RequestError::conflict(
        "not_copied",
        format!("the bucket {} {why}", site.bucket.name),
        advice,
    ))
}

fn change_text<T: PartialEq + Copy>(what: &str, old: Option<T>, new: Option<T>) -> Option<String> {
    let verb = match (old, new) {
        (None, _) => "add",
        (_, None) => "remove",
        _ => "replace",
    };
    (old != new).then(|| format!("{verb} {what}"))
}

fn changes_of_row(bucket: &Bucket, definition: &BucketDefinition) -> Vec<String> {
    let (old, new) = (&bucket.access, &definition.access());
    let unsigned = |access: &BucketAccess| (access.features & UNSIGNED_WRITES != 0).then_some(());
    let retention = definition.new_bucket().default_retention;
    let changes = [
        change_text("policy", old.policy.as_ref(), new.policy.as_ref()),
        change_text("public access block", old.public_access_block, new.public_access_block),
        change_text("owner", old.ownership.user.as_ref(), new.ownership.user.as_ref()),
        change_text("object ownership", old.ownership.of_objects, new.ownership.of_objects),
        change_text("ACL", old.ownership.acl.as_ref(), new.ownership.acl.as_ref()),
        change_text("unsigned writes", unsigned(old), unsigned(new)),
        change_text("default retention", bucket.versions.default_retention, retention),
    ];
    changes.into_iter().flatten().collect()
}

async fn store(
    backend: &Backend,
    bucket: &Bucket,
    definition: &BucketDefinition,
    kinds: &[&ConfigurationKind],
    keys: &[AccessKeyCopy],
) -> RequestResult<()> {
    let (access, retention) = (definition.access(), definition.new_bucket().default_retention);
    let sends_removals = sends_removals(backend, definition)?;
    mark_as_copied(backend, bucket, limits_of(definition), sends_removals).await?;
    if retention != bucket.versions.default_retention {
        // Turns object lock on: the origin or the replica has a default retention, so the origin has object lock.
        let change = VersioningChange {
            enabled: Some(true),
            locks: true,
            default_retention: Some(retention),
        };
        change_versioning(backend, &OpenBucket::unchecked(bucket.clone().into()), change).await?;
    }
    let apply = |row: &mut Bucket| {
        let features = (row.access.features & !UNSIGNED_WRITES) | (access.features & UNSIGNED_WRITES);
        row.access = BucketAccess {
            features,
            ..access.clone()
        };
    };
    backend.client.change_bucket_everywhere(bucket, apply).await?;
    for kind in kinds {
        backend
            .store_configuration(bucket, kind, definition.configuration(kind))
            .await?;
    }
    for key in keys {
        key.store(backend).await?;
    }
    Ok(())
}

//! Reads the registry from a majority, and writes it as the documents that a backup stores.
//!
//! **Weak**: each row is read on its own, so the documents are no snapshot of one moment.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use holdfast_core::registry::{RegistryEntry, bucket_setting_name};
use holdfast_core::types::bucket::{AccessKey, Bucket, BucketState};
use holdfast_core::types::import::ImportState;
use holdfast_core::wire::request::{ObjectCount, ReadFault};
use holdfast_node::cluster::NAMED_KEYS;
use holdfast_s3::encoding::binary::hex;
use serde_json::{Value, json};

use super::access::SavedAccess;
use super::catalog::is_catalogued;
use super::definition::{BucketDefinition, SettingValues};
use super::format::ClusterIdentity;
use crate::backend::Backend;
use crate::error::{BackendResult, RequestResult};
use crate::server::Operator;
use crate::storage::hidden_buckets::is_hidden;

/// How many buckets a backup counts concurrently. It is few, because each count asks a home of every shard.
const COUNTS_AT_ONCE: usize = 8;

const NO_MAJORITY: &str = "no majority of the nodes answers, so buckets, keys and settings may be outdated";

pub struct ExportedSettings {
    /// The buckets to back up, sorted by name.
    pub buckets: Vec<ExportedBucket>,
    pub access: Value,
    /// The fingerprint of each named encryption key, by the key's name.
    pub encryption_key_fingerprints: BTreeMap<String, String>,
    /// Descriptions of what the access document lacks (rule M11).
    pub gaps: Vec<String>,
}

pub struct ExportedBucket {
    pub name: String,
    /// The bucket's objects and bytes. They only serve to show progress, and are zero if they cannot be counted.
    pub count: ObjectCount,
    pub gap: Option<String>,
    pub definition: Value,
}

/// The registry as a majority knows it, with the keys and settings that were deleted.
#[derive(Default)]
pub(super) struct RegistryContents {
    pub(super) buckets: Vec<Bucket>,
    pub(super) keys: Vec<AccessKey>,
    pub(super) values: SettingValues,
}

impl RegistryContents {
    pub(super) async fn read(backend: &Backend) -> BackendResult<Self> {
        Ok(Self::of(backend.client.registry_entries().await?))
    }

    /// Reads the registry from a majority, or else this node's copy, and then also returns the gap for the backup.
    async fn read_or_salvage(backend: &Backend) -> BackendResult<(Self, Option<String>)> {
        match backend.client.registry_entries().await {
            Err(ReadFault::Unavailable { .. }) => Ok((
                Self::of(backend.client.registry().entries()),
                Some(NO_MAJORITY.to_owned()),
            )),
            entries => Ok((Self::of(entries?), None)),
        }
    }

    fn of(entries: impl IntoIterator<Item = RegistryEntry>) -> Self {
        let mut contents = Self::default();
        for entry in entries {
            match entry {
                RegistryEntry::Bucket(bucket) if bucket.state == BucketState::Deleted || is_hidden(&bucket.name) => {}
                RegistryEntry::Bucket(bucket) => contents.buckets.push(bucket),
                RegistryEntry::Key(key) => contents.keys.push(key),
                RegistryEntry::Setting(setting) => drop(contents.values.insert(setting.name, setting.value)),
            }
        }
        contents
    }
}

pub async fn read_settings(backend: &Backend, _: Operator) -> RequestResult<ExportedSettings> {
    let layout = backend.require_node("backups")?.layout();
    let origin = &ClusterIdentity::of(backend).await?;
    let (RegistryContents { buckets, keys, values }, outdated) = RegistryContents::read_or_salvage(backend).await?;
    let set = values.iter().filter(|(_, value)| value.is_some());
    let unknown: Vec<&String> = set.map(|(name, _)| name).filter(|name| !is_catalogued(name)).collect();
    let (values, unknown, layout) = (&values, &unknown, &layout);
    let exports = stream::iter(buckets).map(|mut bucket| async move {
        let count = backend.client.count(bucket.settings).await.unwrap_or_default();
        // After a change of the number of copies, the layout has the new number before the bucket's row does.
        bucket.settings = layout.settings_for_row(bucket.settings);
        let own_prefix = bucket_setting_name(bucket.settings.id, "");
        let own_unknown = unknown.iter().find(|name| name.starts_with(&own_prefix));
        ExportedBucket {
            count,
            gap: unfinished_source(&bucket).or_else(|| own_unknown.map(|name| unknown_setting(name))),
            definition: json!(BucketDefinition::of(&bucket, values, origin)),
            name: bucket.name,
        }
    });
    let of_cluster = unknown.iter().filter(|name| !name.starts_with("bucket/"));
    let gaps = of_cluster.map(|name| unknown_setting(name)).chain(outdated).collect();
    let access = json!(SavedAccess::of(keys, values, origin)?);
    Ok(ExportedSettings {
        buckets: exports.buffered(COUNTS_AT_ONCE).collect().await,
        access,
        encryption_key_fingerprints: key_fingerprints(values),
        gaps,
    })
}

/// Hashes each named key's salt, which is random and constant, and so identifies the key without revealing it.
fn key_fingerprints(values: &SettingValues) -> BTreeMap<String, String> {
    let fingerprint = |salt: &str| hex(&blake3::derive_key("holdfast named key fingerprint", salt.as_bytes())[..8]);
    let keys = values.iter();
    keys.filter_map(|(name, salt)| Some((name.strip_prefix(NAMED_KEYS)?.to_owned(), fingerprint(salt.as_deref()?))))
        .collect()
}

fn unfinished_source(bucket: &Bucket) -> Option<String> {
    let gap = match bucket.settings.import {
        ImportState::Running => "its import is not finished, so some objects may be only at its source",
        ImportState::Restoring => "its restore is not finished, so it may lack objects",
        ImportState::Never | ImportState::Finished | ImportState::Replica | ImportState::Promoted => return None,
    };
    Some(gap.to_owned())
}

fn unknown_setting(name: &str) -> String {
    format!("this node's release cannot back up the setting {name}; upgrade the node, or ask another")
}

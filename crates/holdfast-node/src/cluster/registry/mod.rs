//! Reads and changes rows of the registry (rule B3). Changes of a row are serialized, whichever nodes
//! coordinate them.
//!
//! The rows are `buckets` (listed by `bucket_list`, extended by `versioned_since`), `access_keys` and `settings` (kept by
//! `pins`). `leases` says how long a cached row is trusted, `lookups` reads the rows that are unknown or expired, and
//! `scans` goes through many.

pub(super) mod access_keys;
pub(super) mod bucket_list;
pub(super) mod buckets;
pub(super) mod leases;
pub(super) mod lookups;
pub(super) mod master_key;
pub(super) mod pins;
mod scans;
mod settings;
mod versioned_since;

use std::time::Instant;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use holdfast_core::registry::{RegistryEntry, system_settings, unwritten_entry};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::{NodeId, RequestId, Tick};
use holdfast_core::wire::registry_change::{CHANGE_ATTEMPTS_MAX, RegistryRow};
use holdfast_core::wire::request::{
    GetOutcome, List, Listed, PageEntry, PutOutcome, ReadFault, StateChange, WriteError, WriteFault,
};
use tracing::warn;

use super::ClusterClient;
use crate::random::random_u128;

/// Rows read at a time to list the registry: enough to hide the latency of other members, and few
/// compared with all other requests.
pub(in crate::cluster) const ENTRY_READS_MAX: usize = 32;

/// The state of a registry row after an attempt to change it.
pub(in crate::cluster) struct ChangedEntry {
    pub(in crate::cluster) entry: Option<RegistryEntry>,
    /// Whether the row was written. It is false if the change left the row as it was.
    pub(in crate::cluster) is_written: bool,
    /// The tick of the row's last write.
    pub(in crate::cluster) tick: Tick,
    /// The node that coordinated the last request.
    pub(in crate::cluster) coordinator: NodeId,
}

impl ClusterClient {
    pub(in crate::cluster) async fn system(&self) -> Result<BucketSettings, ReadFault> {
        Ok(system_settings(self.cluster_size().await?.members))
    }

    /// A row as a majority knows it, and the node that coordinated the read.
    pub(in crate::cluster) async fn read_entry(&self, key: String) -> Result<(RegistryRow, NodeId), ReadFault> {
        let asked_at = Instant::now();
        let got = self.get(RegistryRow::get(self.system().await?, key.clone())).await?;
        Ok((self.noted_row(&key, &got, asked_at)?, got.coordinator))
    }

    /// Decodes a row that was read from a majority, and caches its entry.
    pub(in crate::cluster) fn noted_row(
        &self,
        key: &str,
        got: &GetOutcome,
        asked_at: Instant,
    ) -> Result<RegistryRow, ReadFault> {
        let row = RegistryRow::decode(got).map_err(|error| {
            warn!(
                row = key,
                ?error,
                "this registry row cannot be read, so its bucket or access key cannot be used here; upgrade this \
                 node if a newer version wrote the row"
            );
            ReadFault::Damaged
        })?;
        if let Some(entry) = row.entry().or(unwritten_entry(key).as_ref()) {
            self.inner.handler.note_entry(entry, asked_at);
        }
        Ok(row)
    }

    /// All buckets, access keys and settings as a majority knows them, including the deleted ones.
    pub async fn registry_entries(&self) -> Result<Vec<RegistryEntry>, ReadFault> {
        self.read_entries("").await
    }

    /// All rows of the system bucket with this prefix.
    pub(in crate::cluster) async fn read_entries(&self, prefix: &str) -> Result<Vec<RegistryEntry>, ReadFault> {
        let mut entries = Vec::new();
        let keys = self.list_rows(prefix).await?.into_iter().map(|(key, _)| key);
        let mut read = stream::iter(keys.map(|key| self.read_entry(key))).buffered(ENTRY_READS_MAX);
        while let Some((row, _)) = read.try_next().await? {
            entries.extend(row.entry().cloned());
        }
        Ok(entries)
    }

    /// The key and the ETag of each row of the system bucket with this prefix.
    pub(in crate::cluster) async fn list_rows(&self, prefix: &str) -> Result<Vec<(String, String)>, ReadFault> {
        let mut rows = Vec::new();
        let mut after = String::new();
        loop {
            let (prefix, delimiter) = (prefix.to_owned(), String::new());
            let page = self
                .list(List {
                    settings: self.system().await?,
                    prefix,
                    delimiter,
                    after,
                    count_max: 1_000,
                    what: Listed::Objects,
                    scope: Default::default(),
                })
                .await?;
            for entry in page.entries {
                if let PageEntry::Object { key, record } = entry {
                    let etag = record.visible().map(|sibling| sibling.content.etag.to_owned());
                    rows.push((key, etag.unwrap_or_default()));
                }
            }
            match page.next {
                Some(next) => after = next,
                None => return Ok(rows),
            }
        }
    }

    /// Replaces a row by what `change` makes of it, or leaves it for `None`. Retries if a concurrent
    /// change wins.
    pub(in crate::cluster) async fn change_entry(
        &self,
        key: String,
        change: &(dyn Fn(Option<&RegistryEntry>) -> Option<RegistryEntry> + Sync),
    ) -> Result<ChangedEntry, WriteError> {
        self.change_row(key, &|row| change(row.entry())).await
    }

    /// Like [`Self::change_entry`], but `change` may also edit the extensions of the row that it is given.
    async fn change_row(
        &self,
        key: String,
        change: &(dyn Fn(&mut RegistryRow) -> Option<RegistryEntry> + Sync),
    ) -> Result<ChangedEntry, WriteError> {
        for _ in 0..CHANGE_ATTEMPTS_MAX {
            let (mut row, coordinator) = self.read_entry(key.clone()).await.map_err(unread)?;
            let Some(entry) = change(&mut row) else {
                return Ok(ChangedEntry {
                    entry: row.entry().cloned(),
                    is_written: false,
                    tick: row.tick,
                    coordinator,
                });
            };
            let sent_at = Instant::now();
            let put = row.replace(self.system().await.map_err(unread)?, &entry);
            match self.put(RequestId(random_u128()), put).await {
                Ok(PutOutcome { coordinator, dot, .. }) => {
                    self.inner.handler.note_entry(&entry, sent_at);
                    return Ok(ChangedEntry {
                        entry: Some(entry),
                        is_written: true,
                        tick: dot.tick,
                        coordinator,
                    });
                }
                Err(WriteError {
                    fault: WriteFault::Unmet(_),
                    ..
                }) => {}
                Err(error) => return Err(error),
            }
        }
        Err(WriteError {
            state: StateChange::Unchanged,
            fault: WriteFault::Contended,
        })
    }
}

/// A write that did not begin, because a row that it depends on could not be read.
pub(in crate::cluster) fn unread(fault: ReadFault) -> WriteError {
    let fault = match fault {
        ReadFault::Unavailable { needed, reached, down } => WriteFault::Unavailable { needed, reached, down },
        ReadFault::TimedOut { needed, answered } => WriteFault::TimedOut {
            needed,
            synced: answered,
        },
        ReadFault::Overloaded => WriteFault::Overloaded,
        ReadFault::Damaged | ReadFault::Lost | ReadFault::NoSuchUpload => WriteFault::Damaged,
    };
    WriteError {
        state: StateChange::Unchanged,
        fault,
    }
}

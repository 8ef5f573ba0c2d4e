//! Buckets as front ends need them (rules B1, B5). They are read from memory, or from a majority if
//! they are unknown there.

use std::sync::Arc;
use std::time::Instant;

use futures_util::FutureExt;
use holdfast_core::registry::{N_DEFAULT, RegistryEntry, bucket_id, bucket_row_key, default_shards};
use holdfast_core::types::bucket::{
    AttributeStore, Bucket, BucketAccess, BucketOwnership, BucketSettings, BucketState, BucketVersions, Conflict,
    Versioning,
};
use holdfast_core::types::ids::{BucketId, NodeId, RequestId, Tick};
use holdfast_core::types::import::ImportState;
use holdfast_core::types::lock::DefaultRetention;
use holdfast_core::wire::registry_change::{BucketDeletion, DeleteBucketFault, RegistryRow};
use holdfast_core::wire::request::{Answer, ReadFault, StateChange, WriteError, WriteFault};

use crate::clock::unix_ms;
use crate::cluster::registry::{ChangedEntry, unread, versioned_since};
use crate::cluster::requests::WRITE_DEADLINE_MS;
use crate::cluster::{CachedEntry, ClusterClient, ClusterSize};
use crate::random::random_u128;

/// A deletion that has stalled for this long is resumed by the next request for its bucket.
const DELETION_STALLED_MS: u64 = 60_000;

/// Settings of a new bucket. A field that is `None` gets the default.
#[derive(Clone, Debug, Default)]
pub struct CreateBucket {
    /// The access key id of the bucket's creator.
    pub owner: String,
    /// The user that owns the bucket, and the bucket's ACL.
    pub ownership: BucketOwnership,
    /// N, the number of replicas.
    pub n: Option<u8>,
    /// R, the number of replicas that a read asks.
    pub r: Option<u8>,
    /// W, the number of synced replicas that a write needs.
    pub w: Option<u8>,
    /// What happens to concurrent writes.
    pub conflict: Conflict,
    /// Whether stand-ins may replace homes that are down. On by default.
    pub sloppy: Option<bool>,
    /// Whether every operation is linearizable (rule C5).
    pub strict: bool,
    /// Whether the bucket keeps versions, and whether they can be locked.
    pub versioning: Versioning,
    /// The retention of new versions. It needs object lock.
    pub default_retention: Option<DefaultRetention>,
    /// Whether an import fills the bucket. It is set at creation, as earlier tombstones would hide imported keys.
    pub import: ImportState,
}

/// The outcome of creating a bucket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CreateBucketOutcome {
    pub bucket: Arc<Bucket>,
    /// Whether this call created the bucket, rather than finding an existing one.
    pub created: bool,
    /// The node that coordinated the write, or the read that found the bucket.
    pub coordinator: NodeId,
}

impl ClusterClient {
    /// The bucket of this name, from memory or from a majority.
    pub async fn bucket(&self, name: &str) -> Result<Option<Arc<Bucket>>, ReadFault> {
        if let Some(bucket) = self
            .known_bucket(name)
            .await?
            .filter(|bucket| bucket.state == BucketState::Live)
        {
            return Ok(Some(bucket));
        }
        // The read is boxed, or else every request's future would grow by the size of a bucket deletion.
        self.read_bucket(name).boxed().await
    }

    /// Looks up a bucket for an unsigned request. Anonymous clients can invent any number of names, so
    /// unknown ones are read a few at a time.
    pub async fn bucket_for_stranger(&self, name: &str) -> Result<Option<Arc<Bucket>>, ReadFault> {
        if let Some(bucket) = self.known_bucket(name).await? {
            return Ok(Some(bucket));
        }
        let row_key = bucket_row_key(name);
        // An uncached bucket is not read: members hold all buckets, and making one public waits for every member.
        if self.inner.handler.cached_entry(&row_key) == CachedEntry::Unknown {
            return Ok(None);
        }
        let read = self.clone().current_entry(row_key.clone());
        Ok(existing(
            self.inner.anonymous_lookups.unknown(&row_key, read).await?.as_ref(),
        ))
    }

    async fn known_bucket(&self, name: &str) -> Result<Option<Arc<Bucket>>, ReadFault> {
        let row_key = bucket_row_key(name);
        if self.is_leased(&row_key).await {
            return Ok(self.registry().bucket(name).cloned());
        }
        match self.inner.handler.cached_entry(&row_key) {
            CachedEntry::Known(known) => Ok(existing(self.leased_row(&row_key, known).await?.as_ref())),
            CachedEntry::Expired | CachedEntry::Unknown => Ok(None),
        }
    }

    /// The bucket of this name as a majority has it now, whatever is cached.
    pub async fn read_bucket(&self, name: &str) -> Result<Option<Arc<Bucket>>, ReadFault> {
        let (mut row, _) = self.read_entry(bucket_row_key(name)).await?;
        if let Some(bucket) = existing(row.entry())
            && bucket.state == BucketState::Deleting
            && row.tick.millis() + DELETION_STALLED_MS < unix_ms()
        {
            // The deletion's result is ignored, because the bucket's row is read again and shows the outcome.
            let _ = self.delete_bucket(&bucket).await;
            (row, _) = self.read_entry(bucket_row_key(name)).await?;
        }
        Ok(existing(row.entry()))
    }

    /// Creates a bucket of the root key unless the cluster has ever had one of this name.
    pub async fn create_bucket_once(&self, name: &str) -> Result<(), WriteError> {
        let size = self.cluster_size().await.map_err(unread)?;
        let new = CreateBucket {
            owner: self.inner.root.id.clone(),
            ..CreateBucket::default()
        };
        self.change_entry(bucket_row_key(name), &|entry| {
            entry.is_none().then(|| new.entry(name, None, &size))
        })
        .await?;
        Ok(())
    }

    /// Creates a bucket, or returns the existing one. Of several that race, one creates it.
    pub async fn create_bucket(&self, name: &str, new: CreateBucket) -> Result<CreateBucketOutcome, WriteError> {
        let size = self.cluster_size().await.map_err(unread)?;
        let change = |entry: Option<&RegistryEntry>| match entry {
            Some(RegistryEntry::Bucket(old)) => {
                (old.state == BucketState::Deleted).then(|| new.entry(name, Some(old), &size))
            }
            _ => Some(new.entry(name, None, &size)),
        };
        let mut changed = self.change_entry(bucket_row_key(name), &change).await?;
        if existing(changed.entry.as_ref()).is_some_and(|bucket| bucket.state == BucketState::Deleting) {
            // Reading the bucket finishes its deletion if that has stalled, so the creation is tried again.
            self.read_bucket(name).boxed().await.map_err(unread)?;
            changed = self.change_entry(bucket_row_key(name), &change).await?;
        }
        let ChangedEntry {
            entry,
            is_written,
            tick,
            coordinator,
        } = changed;
        let bucket = existing(entry.as_ref()).filter(|bucket| bucket.state == BucketState::Live);
        let bucket = bucket.ok_or(WriteError {
            state: StateChange::Unchanged,
            fault: WriteFault::BucketDeleting,
        })?;
        if is_written && bucket.deletions > 0 {
            // A recreated bucket waits for all lease holders, or one could apply the deleted bucket's policy to it.
            self.await_holders(&bucket_row_key(name), tick).await;
        }
        Ok(CreateBucketOutcome {
            bucket,
            created: is_written,
            coordinator,
        })
    }

    /// Changes who may use a bucket. `change` is called again if another change comes first. Returns
    /// what the bucket has afterwards, once that holds everywhere.
    pub async fn change_bucket_access(
        &self,
        bucket: &Bucket,
        change: impl Fn(&mut BucketAccess) + Sync,
    ) -> Result<BucketAccess, WriteError> {
        let stored = self
            .change_bucket_everywhere(bucket, |row| change(&mut row.access))
            .await?;
        Ok(stored.access.clone())
    }

    /// Like [`Self::change_bucket`], but returns only once the change holds everywhere.
    pub async fn change_bucket_everywhere(
        &self,
        bucket: &Bucket,
        change: impl Fn(&mut Bucket) + Sync,
    ) -> Result<Arc<Bucket>, WriteError> {
        let (stored, tick) = self.change_bucket_row(bucket, change).await?;
        if stored.settings.version > 1 {
            self.await_holders(&bucket_row_key(&bucket.name), tick).await;
        }
        Ok(stored)
    }

    /// Updates a bucket's registry row. It does not wait for the holders of leases, so other servers may
    /// still use their cached row after it returns.
    pub async fn change_bucket(
        &self,
        bucket: &Bucket,
        change: impl Fn(&mut Bucket) + Sync,
    ) -> Result<Arc<Bucket>, WriteError> {
        Ok(self.change_bucket_row(bucket, change).await?.0)
    }

    /// Updates a bucket's registry row. Returns the bucket afterwards, and the tick of the row's last write.
    async fn change_bucket_row(
        &self,
        bucket: &Bucket,
        change: impl Fn(&mut Bucket) + Sync,
    ) -> Result<(Arc<Bucket>, Tick), WriteError> {
        let same =
            |entry: Option<&RegistryEntry>| existing(entry).filter(|stored| stored.settings.id == bucket.settings.id);
        let replace = |read: &mut RegistryRow| {
            let stored = same(read.entry())?;
            let mut changed = Bucket::clone(&stored);
            change(&mut changed);
            let enables_versioning =
                changed.settings.versioning.is_enabled() && !stored.settings.versioning.is_enabled();
            // A bucket that is filled from elsewhere gets the versions that its source has kept before.
            if let Some(row) = read
                .row
                .as_mut()
                .filter(|_| enables_versioning && !stored.settings.has_source())
            {
                row.extensions = versioned_since::with_time(&row.extensions, unix_ms());
            }
            let is_changed = changed != *stored;
            // Only a live bucket gets a new settings version, or homes would think its deletion was cancelled (rule
            // B5).
            changed.settings.version += u64::from(changed.state == BucketState::Live);
            is_changed.then_some(RegistryEntry::Bucket(changed))
        };
        let changed = self.change_row(bucket_row_key(&bucket.name), &replace).await?;
        let stored = same(changed.entry.as_ref()).ok_or(WriteError {
            state: StateChange::Unchanged,
            fault: WriteFault::BucketDeleted,
        })?;
        Ok((stored, changed.tick))
    }

    /// Deletes a bucket that holds no object and no open upload. Returns the node that coordinated
    /// the write, once the deletion holds everywhere.
    pub async fn delete_bucket(&self, bucket: &Bucket) -> Result<NodeId, DeleteBucketFault> {
        let system = self.system().await.map_err(DeleteBucketFault::Read)?;
        let (client, mut deletion) = (self.clone(), BucketDeletion::new(system, bucket.clone()));
        let id = bucket.settings.id;
        // The deletion is spawned, so that a client that disconnects does not leave the bucket closed.
        let task = tokio::spawn(async move {
            loop {
                let sent_at = Instant::now();
                let answer = client
                    .handle(RequestId(random_u128()), WRITE_DEADLINE_MS, deletion.request())
                    .await;
                let answer = answer.ok_or(DeleteBucketFault::Read(ReadFault::Overloaded))?;
                let tick = tick_of_row(&answer);
                if let Some(result) = deletion.answered(answer) {
                    // Caches the bucket's row only on success: a failed deletion may have read it long before
                    // `sent_at`.
                    if result.is_ok() {
                        let entry = RegistryEntry::Bucket(deletion.bucket().clone());
                        client.inner.handler.note_entry(&entry, sent_at);
                        tokio::spawn(client.clone().clear_settings(id));
                        // We wait for the lease holders even if another request has deleted the bucket, as older
                        // leases may still run.
                        client.await_holders(&entry.row_key(), tick).await;
                    }
                    return result;
                }
            }
        });
        task.await.unwrap_or(Err(DeleteBucketFault::Write(WriteError {
            state: StateChange::Unknown,
            fault: WriteFault::Overloaded,
        })))
    }
}

/// The tick of the write that an answer shows for a registry row. A successful deletion ends with such an answer.
fn tick_of_row(answer: &Answer) -> Tick {
    match answer {
        Answer::Put(outcome) => outcome.dot.tick,
        Answer::Got(got) => got.record.visible().map(|row| row.dot.tick).unwrap_or_default(),
        _ => Tick::default(),
    }
}

impl CreateBucket {
    /// The new bucket's settings, with the id and the number of index shards that the caller has chosen.
    #[must_use]
    pub fn settings(&self, id: BucketId, shards: u16) -> BucketSettings {
        let n = self.n.unwrap_or(N_DEFAULT);
        let majority = n / 2 + 1;
        BucketSettings {
            id,
            version: 1,
            shards,
            n,
            r: self.r.unwrap_or(majority),
            w: self.w.unwrap_or(majority),
            sloppy: self.sloppy.unwrap_or(true) && !self.strict,
            strict: self.strict,
            versioning: self.versioning,
            import: self.import,
        }
    }

    fn entry(&self, name: &str, deleted: Option<&Bucket>, size: &ClusterSize) -> RegistryEntry {
        let deletions = deleted.map_or(0, |old| old.deletions);
        // A recreated bucket keeps its predecessor's number of shards, by which that bucket's orphans are found.
        let shards = deleted.map_or_else(
            || default_shards(size.members, size.partitions),
            |old| old.settings.shards,
        );
        RegistryEntry::Bucket(Bucket {
            name: name.to_owned(),
            settings: self.settings(bucket_id(name, deletions), shards),
            owner: self.owner.clone(),
            created_ms: unix_ms(),
            conflict: self.conflict,
            state: BucketState::Live,
            deletions,
            access: BucketAccess {
                ownership: self.ownership.clone(),
                ..BucketAccess::default()
            },
            versions: BucketVersions {
                changed_in: u64::from(self.versioning.has_versions() || self.import != ImportState::Never),
                default_retention: self.default_retention,
                attributes: AttributeStore::Moved { since_ms: 0 },
            },
        })
    }
}

pub(in crate::cluster) fn existing(entry: Option<&RegistryEntry>) -> Option<Arc<Bucket>> {
    match entry {
        Some(RegistryEntry::Bucket(bucket)) if bucket.state != BucketState::Deleted => Some(Arc::new(bucket.clone())),
        _ => None,
    }
}

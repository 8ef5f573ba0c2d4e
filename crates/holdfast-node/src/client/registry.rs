//! Buckets and access keys as front ends need them (rules B1, B3). They are read from memory, or
//! from a majority if unknown there, and written to a majority.
//!
//! A request names an access key before anything is known about the client, so an unknown id must
//! be cheap. Ids of a form that no cluster makes are refused without a read. The others wait for
//! their turn ([`super::key_lookups`]).

use std::sync::Arc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use holdfast_core::bucket::{AccessKey, Bucket, BucketSettings, BucketState, Conflict, KeyState};
use holdfast_core::content::StoredBody;
use holdfast_core::context::Context;
use holdfast_core::ids::{NodeId, ObjectKey, RequestId, SYSTEM_BUCKET};
use holdfast_core::registry::{
    N_DEFAULT, RegistryEntry, access_key_row_key, bucket_id, bucket_row_key, default_shards, system_settings,
};
use holdfast_core::request::{
    Get, List, PageEntry, Put, PutValue, ReadFault, StateChange, WantedBodies, WriteError, WriteFault,
};
use holdfast_core::wire::rows::{EntryRow, decode_entry_row, encode_entry_with};
use tracing::warn;

use super::key_lookups::KeyRead;
use super::{CachedKey, ClusterClient, ClusterSize};
use crate::runtime::random_u128;

/// Rows read at a time to list the registry: enough to hide the latency of other members, few
/// beside all other requests.
const ENTRY_READS_MAX: usize = 32;

/// Settings of a new bucket. `None`: the default.
#[derive(Clone, Debug, Default)]
pub struct CreateBucket {
    /// Access key id of the owner.
    pub owner: String,
    /// Replicas.
    pub n: Option<u8>,
    /// Replicas that a read asks.
    pub r: Option<u8>,
    /// Synced replicas that a write needs.
    pub w: Option<u8>,
    /// What happens to concurrent versions.
    pub conflict: Conflict,
    /// Whether stand-ins may replace homes that are down. On by default.
    pub sloppy: Option<bool>,
}

/// The outcome of creating a bucket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CreateBucketOutcome {
    /// The bucket.
    pub bucket: Arc<Bucket>,
    /// False: it existed before.
    pub created: bool,
    /// The node that coordinated the write, or the read that found the bucket.
    pub coordinator: NodeId,
}

/// Why a bucket was not deleted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DeleteBucketFault {
    /// It holds an object or an open upload. Nothing changed.
    NotEmpty,
    /// Its contents could not be listed. Nothing changed.
    Read(ReadFault),
    /// The deletion was not confirmed.
    Write(WriteError),
}

/// Whether an access key may have this id. Operators choose some ids, and a signature separates
/// the id from other fields with slashes.
#[must_use]
pub fn is_valid_key_id(id: &str) -> bool {
    (3..=128).contains(&id.len())
        && id
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

impl ClusterClient {
    async fn system(&self) -> Result<BucketSettings, ReadFault> {
        let ClusterSize { members, .. } = self.inner.handler.cluster_size().await?;
        Ok(system_settings(members))
    }

    /// The live bucket of this name, from memory or from a majority.
    pub async fn bucket(&self, name: &str) -> Result<Option<Arc<Bucket>>, ReadFault> {
        if let Some(bucket) = self.registry().bucket(name) {
            return Ok(Some(bucket.clone()));
        }
        match self.read_entry(bucket_row_key(name)).await?.known() {
            Some(RegistryEntry::Bucket(bucket)) if bucket.state == BucketState::Live => Ok(Some(Arc::new(bucket))),
            _ => Ok(None),
        }
    }

    /// All live buckets by name, as a majority knows them.
    pub async fn buckets(&self) -> Result<Vec<Arc<Bucket>>, ReadFault> {
        let entries = self.read_entries("b/").await?;
        let buckets = entries.into_iter().filter_map(|entry| match entry {
            RegistryEntry::Bucket(bucket) if bucket.state == BucketState::Live => Some(Arc::new(bucket)),
            _ => None,
        });
        Ok(buckets.collect())
    }

    /// The access key with this id, even if it is disabled.
    pub async fn access_key(&self, id: &str) -> Result<Option<AccessKey>, ReadFault> {
        if id == self.inner.root.id {
            return Ok(Some(self.root_key()));
        }
        let lookups = &self.inner.key_lookups;
        let read = || self.clone().read_key(id.to_owned());
        match self.inner.handler.cached_key(id) {
            CachedKey::Fresh(key) => Ok(Some(key)),
            CachedKey::Stale(key) => {
                lookups.refresh(id, read());
                Ok(Some(key))
            }
            CachedKey::Expired => lookups.known(id, read()).await,
            CachedKey::Unknown if self.inner.handler.is_worth_reading(id) => lookups.unknown(id, read()).await,
            CachedKey::Unknown => Ok(None),
        }
    }

    /// An access key as a majority knows it. Owns its client, because the request that started the
    /// read may go away while others wait for it.
    async fn read_key(self, id: String) -> KeyRead {
        match self.read_entry(access_key_row_key(&id)).await?.known() {
            Some(RegistryEntry::Key(key)) if key.state != KeyState::Deleted => Ok(Some(key)),
            _ => Ok(None),
        }
    }

    /// All access keys that are not deleted, the root key first.
    pub async fn access_keys(&self) -> Result<Vec<AccessKey>, ReadFault> {
        let entries = self.read_entries("k/").await?;
        let keys = entries.into_iter().filter_map(|entry| match entry {
            RegistryEntry::Key(key) if key.state != KeyState::Deleted => Some(key),
            _ => None,
        });
        Ok(std::iter::once(self.root_key()).chain(keys).collect())
    }

    /// The root key. It is part of the cluster file and cannot be disabled.
    fn root_key(&self) -> AccessKey {
        let root = &self.inner.root;
        AccessKey {
            id: root.id.clone(),
            secret: root.secret.clone(),
            name: "root".into(),
            created_ms: 0,
            state: KeyState::Enabled,
        }
    }

    /// Writes an access key.
    pub async fn put_access_key(&self, key: AccessKey) -> Result<(), WriteError> {
        let read = self.read_entry(access_key_row_key(&key.id)).await.map_err(unread)?;
        self.write_entry(&RegistryEntry::Key(key), read).await?;
        Ok(())
    }

    /// Writes an access key unless the cluster has ever had its id, so that a disabled or deleted
    /// key stays so. Returns the key as the cluster has it.
    pub async fn create_access_key_once(&self, key: AccessKey) -> Result<AccessKey, WriteError> {
        let read = self.read_entry(access_key_row_key(&key.id)).await.map_err(unread)?;
        if let Some(RegistryEntry::Key(stored)) = read.row.as_ref().map(|row| &row.entry) {
            return Ok(stored.clone());
        }
        let key = AccessKey {
            created_ms: unix_ms(),
            ..key
        };
        self.write_entry(&RegistryEntry::Key(key.clone()), read).await?;
        Ok(key)
    }

    /// Creates a bucket of the root key unless the cluster has ever had one of this name.
    pub async fn create_bucket_once(&self, name: &str) -> Result<(), WriteError> {
        if self
            .read_entry(bucket_row_key(name))
            .await
            .map_err(unread)?
            .row
            .is_none()
        {
            let owner = self.inner.root.id.clone();
            self.create_bucket(
                name,
                CreateBucket {
                    owner,
                    ..CreateBucket::default()
                },
            )
            .await?;
        }
        Ok(())
    }

    /// Creates a bucket, or returns the existing one.
    pub async fn create_bucket(&self, name: &str, new: CreateBucket) -> Result<CreateBucketOutcome, WriteError> {
        let mut read = self.read_entry(bucket_row_key(name)).await.map_err(unread)?;
        // A bucket that is created again is a new one. Extensions that a newer version added to the
        // deleted one do not apply to it.
        let deletions = match read.row.take().map(|row| row.entry) {
            Some(RegistryEntry::Bucket(bucket)) if bucket.state == BucketState::Live => {
                return Ok(CreateBucketOutcome {
                    bucket: Arc::new(bucket),
                    created: false,
                    coordinator: read.coordinator,
                });
            }
            Some(RegistryEntry::Bucket(bucket)) => bucket.deletions,
            _ => 0,
        };
        let ClusterSize { members, partitions } = self.inner.handler.cluster_size().await.map_err(unread)?;
        let n = new.n.unwrap_or(N_DEFAULT);
        let majority = n / 2 + 1;
        let settings = BucketSettings {
            id: bucket_id(name, deletions),
            version: 1,
            shards: default_shards(members, partitions),
            n,
            r: new.r.unwrap_or(majority),
            w: new.w.unwrap_or(majority),
            sloppy: new.sloppy.unwrap_or(true),
        };
        let bucket = Bucket {
            name: name.to_owned(),
            settings,
            owner: new.owner,
            created_ms: unix_ms(),
            conflict: new.conflict,
            state: BucketState::Live,
            deletions,
        };
        let coordinator = self.write_entry(&RegistryEntry::Bucket(bucket.clone()), read).await?;
        Ok(CreateBucketOutcome {
            bucket: Arc::new(bucket),
            created: true,
            coordinator,
        })
    }

    /// Deletes a bucket that holds no object and no open upload. Returns the node that coordinated
    /// the write.
    pub async fn delete_bucket(&self, bucket: &Bucket) -> Result<NodeId, DeleteBucketFault> {
        if !self.is_empty(bucket).await.map_err(DeleteBucketFault::Read)? {
            return Err(DeleteBucketFault::NotEmpty);
        }
        let read = self.read_entry(bucket_row_key(&bucket.name)).await;
        let read = read.map_err(DeleteBucketFault::Read)?;
        match read.row.as_ref().map(|row| row.entry.clone()) {
            Some(RegistryEntry::Bucket(mut current)) if current.settings.id == bucket.settings.id => {
                current.state = BucketState::Deleted;
                current.deletions = bucket.deletions + 1;
                current.settings.version += 1;
                self.write_entry(&RegistryEntry::Bucket(current), read)
                    .await
                    .map_err(DeleteBucketFault::Write)
            }
            // Another client has deleted it meanwhile.
            _ => Ok(read.coordinator),
        }
    }

    async fn is_empty(&self, bucket: &Bucket) -> Result<bool, ReadFault> {
        let (prefix, delimiter, after) = (String::new(), String::new(), String::new());
        let list = List {
            settings: bucket.settings,
            prefix,
            delimiter,
            after,
            count_max: 1,
        };
        if !self.list(list).await?.entries.is_empty() {
            return Ok(false);
        }
        let uploads = self.list_uploads(bucket.settings, String::new(), (String::new(), None), 1);
        let (uploads, more) = uploads.await?;
        Ok(uploads.is_empty() && !more)
    }

    /// A row of the system bucket as a majority knows it.
    async fn read_entry(&self, key: String) -> Result<ReadRow, ReadFault> {
        let (asked_at, got_key) = (Instant::now(), key.clone());
        let key = ObjectKey {
            bucket: SYSTEM_BUCKET,
            key,
        };
        let got = self
            .get(Get {
                settings: self.system().await?,
                key,
                r: None,
                bodies: WantedBodies::Newest,
            })
            .await?;
        let (context, coordinator) = (got.record.context().clone(), got.coordinator);
        let Some(visible) = got.record.visible() else {
            return Ok(ReadRow {
                row: None,
                context,
                coordinator,
            });
        };
        let body = got
            .bodies
            .iter()
            .find(|(dot, _)| *dot == visible.dot)
            .map(|(_, body)| body.clone());
        let row = decode_entry_row(body.unwrap_or_default()).map_err(|error| {
            warn!(
                row = got_key,
                ?error,
                "this registry row cannot be read, so its bucket or access key cannot be used here; upgrade this \
                 node if a newer version wrote the row"
            );
            ReadFault::Damaged
        })?;
        self.inner.handler.note_entry(&row.entry, asked_at);
        Ok(ReadRow {
            row: Some(row),
            context,
            coordinator,
        })
    }

    /// All rows of the system bucket with this prefix.
    async fn read_entries(&self, prefix: &str) -> Result<Vec<RegistryEntry>, ReadFault> {
        let mut entries = Vec::new();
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
                })
                .await?;
            let keys = page.entries.into_iter().filter_map(|entry| match entry {
                PageEntry::Object { key, .. } => Some(key),
                PageEntry::CommonPrefix(_) => None,
            });
            let mut read = stream::iter(keys.map(|key| self.read_entry(key))).buffered(ENTRY_READS_MAX);
            while let Some(read) = read.try_next().await? {
                entries.extend(read.known());
            }
            match page.next {
                Some(next) => after = next,
                None => return Ok(entries),
            }
        }
    }

    /// Replaces a row that was read, and keeps the extensions of newer versions. Returns the node
    /// that coordinated the write.
    async fn write_entry(&self, entry: &RegistryEntry, read: ReadRow) -> Result<NodeId, WriteError> {
        let extensions = read.row.map(|row| row.extensions).unwrap_or_default();
        let body = StoredBody::Inline(Bytes::from(encode_entry_with(entry, &extensions)));
        let put = Put {
            settings: self.system().await.map_err(unread)?,
            key: ObjectKey {
                bucket: SYSTEM_BUCKET,
                key: entry.row_key(),
            },
            context: Some(read.context),
            value: PutValue::Object {
                etag: String::new(),
                headers: Vec::new(),
                body,
            },
            w: None,
            wait_all: false,
        };
        let outcome = self.put(RequestId(random_u128()), put).await?;
        // So that a gateway refuses a key at once that was disabled through it.
        self.inner.handler.note_entry(entry, Instant::now());
        Ok(outcome.coordinator)
    }
}

/// A row of the system bucket as a majority knows it.
struct ReadRow {
    /// The entry and the extensions of newer versions. `None`: there is no such row.
    row: Option<EntryRow>,
    /// The context of the read, for the write that replaces the row.
    context: Context,
    /// The node that coordinated the read.
    coordinator: NodeId,
}

impl ReadRow {
    /// The part of the row that this version understands.
    fn known(self) -> Option<RegistryEntry> {
        self.row.map(|row| row.entry)
    }
}

/// A write that did not begin, because a row that it depends on could not be read.
fn unread(fault: ReadFault) -> WriteError {
    let fault = match fault {
        ReadFault::Unavailable { needed, reached, down } => WriteFault::Unavailable { needed, reached, down },
        ReadFault::TimedOut { needed, answered } => WriteFault::TimedOut {
            needed,
            synced: answered,
        },
        ReadFault::Overloaded => WriteFault::Overloaded,
        ReadFault::Damaged | ReadFault::NoSuchUpload => WriteFault::Damaged,
    };
    WriteError {
        state: StateChange::Unchanged,
        fault,
    }
}

fn unix_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_millis() as u64
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use async_trait::async_trait;
    use holdfast_core::bucket::key_id;
    use holdfast_core::registry::Registry;
    use holdfast_core::request::{Answer, Request};

    use super::*;
    use crate::client::{ClusterClientConfig, RequestHandler};
    use crate::runtime::RootKey;

    /// A gateway that learnt a key half a minute ago, before a cluster that does not answer.
    struct Gateway {
        key: AccessKey,
        asked: AtomicUsize,
    }

    #[async_trait]
    impl RequestHandler for Gateway {
        async fn handle(&self, _: RequestId, _: u32, _: Request) -> Option<Answer> {
            self.asked.fetch_add(1, Ordering::Relaxed);
            std::future::pending().await
        }

        fn registry(&self) -> Arc<Registry> {
            Arc::default()
        }

        fn cached_key(&self, _: &str) -> CachedKey {
            CachedKey::Stale(self.key.clone())
        }

        async fn cluster_size(&self) -> Result<ClusterSize, ReadFault> {
            Ok(ClusterSize {
                members: 1,
                partitions: 1,
            })
        }
    }

    /// A key that is in use is read again without a client having to wait.
    #[tokio::test]
    async fn a_stale_key_is_used_while_it_is_read_again() {
        let key = AccessKey {
            id: key_id(1),
            secret: "secret".into(),
            name: "in use".into(),
            created_ms: 1,
            state: KeyState::Enabled,
        };
        let gateway = Arc::new(Gateway {
            key: key.clone(),
            asked: AtomicUsize::new(0),
        });
        let root = RootKey {
            id: "ROOT".into(),
            secret: "secret".into(),
        };
        let config = ClusterClientConfig {
            root,
            context_key: [0; 32],
            body_bytes_max: 0,
            commit_within_ms: 0,
        };
        let client = ClusterClient::new(gateway.clone(), config);
        for _ in 0..100 {
            assert_eq!(client.access_key(&key.id).await, Ok(Some(key.clone())));
            tokio::task::yield_now().await;
        }
        assert_eq!(gateway.asked.load(Ordering::Relaxed), 1, "it is read, and once");
    }
}

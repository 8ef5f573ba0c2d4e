//! A load that is the same for each node, however many there are. All of it goes to one bucket with
//! the default settings.
//!
//! Each node has one client, which makes its requests at a fixed moment of each second. It never waits
//! for an answer: without faults, a request is done long before the next second.

use bytes::Bytes;
use holdfast_core::registry::{N_DEFAULT, RegistryEntry, bucket_id, bucket_row_key, default_shards, system_settings};
use holdfast_core::types::bucket::{
    Bucket, BucketAccess, BucketSettings, BucketState, BucketVersions, Conflict, Versioning,
};
use holdfast_core::types::content::{INLINE_BYTES_MAX, Manifest, ManifestPart, StoredBody};
use holdfast_core::types::ids::{ChunkId, ObjectKey, PartId, RequestId};
use holdfast_core::wire::registry_change::RegistryRow;
use holdfast_core::wire::request::{Get, List, Listed, Put, PutValue, ReadChunk, Request, WantedBodies, WriteChunk};

use super::cluster::{CountedCluster, SECOND_US};
use crate::truth::EPOCH_MS;

const BUCKET: &str = "load";

const SMALL_BODY: Bytes = Bytes::from_static(&[1; 1 << 10]);

/// Real chunks have 4 MiB. Their length changes no count of messages.
const CHUNK: Bytes = Bytes::from_static(&[2; CHUNK_BYTES as usize]);
const CHUNK_BYTES: u32 = 64 << 10;
const CHUNKS_PER_BODY: u32 = 2;

/// A large body may be committed for a day, as on real nodes.
const COMMIT_DEADLINE_MS: u64 = EPOCH_MS + 24 * 3_600_000;

/// Enough time for a chunk and its record while all members are close.
const STORING_US: u64 = 20_000;

const DELETE_EVERY_S: u64 = 5;
const LARGE_EVERY_S: u64 = 10;
const LIST_EVERY_S: u64 = 60;
const KEYS_PER_PAGE: u32 = 100;

pub(super) struct SteadyLoad {
    pub(super) settings: BucketSettings,
    members: u64,
    second: u64,
}

impl SteadyLoad {
    /// Creates the bucket.
    pub(super) fn begin(cluster: &mut CountedCluster) -> Self {
        let members = cluster.layout.members().len();
        let settings = BucketSettings {
            id: bucket_id(BUCKET, 0),
            version: 1,
            shards: default_shards(members, cluster.layout.partition_count()),
            n: N_DEFAULT,
            r: 2,
            w: 2,
            sloppy: true,
            strict: false,
            versioning: Versioning::Off,
            import: Default::default(),
        };
        let bucket = RegistryEntry::Bucket(Bucket {
            name: BUCKET.into(),
            settings,
            owner: String::new(),
            created_ms: EPOCH_MS,
            conflict: Conflict::Newest,
            state: BucketState::Live,
            deletions: 0,
            access: BucketAccess::default(),
            versions: BucketVersions::default(),
        });
        let creation = RegistryRow::default().replace(system_settings(members), &bucket);
        cluster.submit(0, 0, Request::Put(creation));
        cluster.run_for_s(1);
        Self {
            settings,
            members: members as u64,
            second: 0,
        }
    }

    /// Reads the bucket's row of the registry.
    pub(super) fn read_bucket(&self, cluster: &mut CountedCluster) {
        let get = RegistryRow::get(system_settings(self.members as usize), bucket_row_key(BUCKET));
        cluster.submit(0, 0, Request::Get(get));
        cluster.run_for_s(1);
    }

    /// Makes one body garbage. Its chunks are not written, which changes no message of its collection.
    pub(super) fn overwrite_large_object(&self, cluster: &mut CountedCluster) {
        for part in [1, 2].map(PartId) {
            cluster.submit(
                0,
                0,
                self.put(
                    self.key("large".into()),
                    object(chunked_body(part, CHUNKS_PER_BODY, CHUNK_BYTES)),
                ),
            );
            cluster.run_for_s(1);
        }
    }

    pub(super) fn run_one_second(&mut self, cluster: &mut CountedCluster) {
        for client in 0..self.members {
            let after_us = client * SECOND_US / self.members;
            for request in [self.small_requests(client), self.large_requests(client)].concat() {
                cluster.submit(client as usize, after_us, request);
            }
        }
        cluster.run_for_s(1);
        self.second += 1;
    }

    /// Puts a new key and gets the last one. Some seconds also delete an earlier key, or list a page.
    fn small_requests(&self, client: u64) -> Vec<Request> {
        let key = |age_s| self.key(format!("small/{client}/{}", self.second.saturating_sub(age_s)));
        let mut requests = vec![
            self.put(key(0), object(StoredBody::Inline(SMALL_BODY))),
            self.get(key(1)),
        ];
        // The clients take turns, so that the load of the cluster is even.
        let turn = self.second + client;
        if turn.is_multiple_of(DELETE_EVERY_S) {
            requests.push(self.put(key(2), PutValue::Deletion));
        }
        if turn.is_multiple_of(LIST_EVERY_S) {
            requests.push(Request::List(List {
                settings: self.settings,
                prefix: "small/".into(),
                delimiter: String::new(),
                after: String::new(),
                count_max: KEYS_PER_PAGE,
                what: Listed::Objects,
                scope: Default::default(),
            }));
        }
        requests
    }

    /// Overwrites and reads the client's large object in three successive seconds. The old body becomes garbage.
    fn large_requests(&self, client: u64) -> Vec<Request> {
        let (settings, key) = (self.settings, self.key(format!("large/{client}")));
        let part = PartId((self.second / LARGE_EVERY_S * self.members + client + 1).into());
        let chunks = (0..CHUNKS_PER_BODY).map(|index| ChunkId { part, index });
        let write = |id| self.write_chunk(key.clone(), id, CHUNK);
        let read = |id| {
            Request::ReadChunk(ReadChunk {
                settings,
                id,
                from: 0,
                length: CHUNK_BYTES,
                chunk_length: None,
            })
        };
        match self.second % LARGE_EVERY_S {
            0 => chunks.map(write).collect(),
            1 => vec![self.put(key, object(chunked_body(part, CHUNKS_PER_BODY, CHUNK_BYTES)))],
            2 => chunks.map(read).chain([self.get(key)]).collect(),
            _ => Vec::new(),
        }
    }

    /// Stores an object through the first member within [`STORING_US`], and returns the id of its put. A body that is too
    /// large for its record becomes the one chunk of `part`.
    pub(super) fn store(&self, cluster: &mut CountedCluster, key: String, body: Bytes, part: PartId) -> RequestId {
        let (key, length) = (self.key(key), body.len());
        let stored = if length <= INLINE_BYTES_MAX {
            StoredBody::Inline(body)
        } else {
            cluster.submit(0, 0, self.write_chunk(key.clone(), ChunkId { part, index: 0 }, body));
            chunked_body(part, 1, length as u32)
        };
        let request = cluster.submit(0, STORING_US / 2, self.put(key, object(stored)));
        cluster.run_for_us(STORING_US);
        request
    }

    const fn write_chunk(&self, owner: ObjectKey, id: ChunkId, body: Bytes) -> Request {
        Request::WriteChunk(WriteChunk {
            settings: self.settings,
            owner,
            id,
            commit_deadline_ms: COMMIT_DEADLINE_MS,
            body,
        })
    }

    const fn key(&self, key: String) -> ObjectKey {
        ObjectKey {
            bucket: self.settings.id,
            key,
        }
    }

    const fn put(&self, key: ObjectKey, value: PutValue) -> Request {
        Request::Put(Put {
            settings: self.settings,
            key,
            context: None,
            value,
            w: None,
            wait_all: false,
            condition: None,
        })
    }

    const fn get(&self, key: ObjectKey) -> Request {
        Request::Get(Get {
            settings: self.settings,
            key,
            r: None,
            bodies: WantedBodies::Newest,
            version: None,
        })
    }
}

fn object(body: StoredBody) -> PutValue {
    PutValue::Object {
        etag: "0123456789abcdef0123456789abcdef".into(),
        headers: Vec::new(),
        body,
    }
}

fn chunked_body(id: PartId, chunks: u32, chunk_bytes: u32) -> StoredBody {
    let part = ManifestPart {
        id,
        number: 1,
        size: (chunks * chunk_bytes).into(),
        chunk_bytes,
        checksums: Vec::new(),
    };
    StoredBody::Chunked {
        manifest: Manifest { parts: vec![part] },
        commit_deadline_ms: COMMIT_DEADLINE_MS,
    }
}

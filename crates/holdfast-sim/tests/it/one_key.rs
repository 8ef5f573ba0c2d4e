//! The setting of most scripted stories: four nodes, of which three are the homes of the key `k`.
//! It has the requests for that key, and ways to inspect and damage the disks.

use std::sync::LazyLock;

use bytes::Bytes;
use holdfast_core::bodies::placement::chunk_position;
use holdfast_core::registry::{RegistryEntry, bucket_row_key, system_settings};
use holdfast_core::types::bucket::{Bucket, BucketAccess, BucketSettings, BucketState, BucketVersions, Conflict};
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::{ChunkId, ObjectKey, PartId, SYSTEM_BUCKET};
use holdfast_core::types::place::{Place, partition_of};
use holdfast_core::types::planted::Planted;
use holdfast_core::types::record::Record;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::format::record::decode_row;
use holdfast_core::wire::format::rows::encode_entry;
use holdfast_core::wire::request::{Answer, Get, Put, PutOutcome, PutValue, Request, WantedBodies, WriteChunk};

use crate::small_cluster::{PARTITION_BITS, SmallCluster, collect_soon, key, settings};

/// The preference list of `k`: its three homes, and then the node that is none.
pub(crate) fn roles() -> [usize; 4] {
    static ROLES: LazyLock<[usize; 4]> = LazyLock::new(|| {
        let layout = SmallCluster::new(4).layout;
        let list = layout.preference_list(place("k").partition);
        let list: Vec<usize> = list.map(|node| node.0 as usize - 1).collect();
        list.try_into().expect("four nodes")
    });
    *ROLES
}

/// Waits until no member counts as just returned, and returns the key's preference list.
pub(crate) fn settled_roles(cluster: &mut SmallCluster) -> Vec<usize> {
    cluster.pass_ms(20_000);
    let list = cluster.layout.preference_list(place("k").partition);
    list.map(|node| node.0 as usize - 1).collect()
}

/// Four nodes and their [`roles`]. Their comparisons are lost, so that copies differ for as long
/// as a story needs, and they [`collect_soon`].
pub(crate) fn four_nodes(fault: Option<Planted>) -> (SmallCluster, [usize; 4]) {
    let mut cluster = SmallCluster::configured(4, fault, collect_soon);
    cluster.loses_comparisons = true;
    (cluster, roles())
}

pub(crate) fn bucket(name: &str, settings: BucketSettings) -> Bucket {
    Bucket {
        name: name.to_owned(),
        settings,
        owner: "somebody".to_owned(),
        created_ms: 1,
        conflict: Conflict::Newest,
        state: BucketState::Live,
        deletions: 0,
        access: BucketAccess::default(),
        versions: BucketVersions::default(),
    }
}

pub(crate) fn register_bucket(cluster: &mut SmallCluster, name: &str, settings: BucketSettings) {
    register(cluster, 100 + u128::from(settings.id.0), bucket(name, settings));
}

/// Writes the row of a bucket under this request id, and waits until all nodes have it.
pub(crate) fn register(cluster: &mut SmallCluster, id: u128, bucket: Bucket) {
    put_bucket(cluster, id, bucket);
    cluster.pass_ms(1_000);
}

pub(crate) fn put_bucket(cluster: &mut SmallCluster, id: u128, bucket: Bucket) {
    let (name, entry) = (&bucket.name.clone(), RegistryEntry::Bucket(bucket));
    let put = Put {
        settings: system_settings(cluster.layout.members().len()),
        key: ObjectKey {
            bucket: SYSTEM_BUCKET,
            key: bucket_row_key(name),
        },
        value: PutValue::Object {
            etag: String::new(),
            headers: Vec::new(),
            body: StoredBody::Inline(Bytes::from(encode_entry(&entry))),
        },
        ..value("")
    };
    must_put(cluster, id, 0, put);
}

pub(crate) fn place(name: &str) -> Place {
    Place::of_object(&settings(2), &key(name), PARTITION_BITS)
}

/// A blind put of `k` with W = 2 and without stand-ins. The text is its body and its ETag.
pub(crate) fn value(text: &str) -> Put {
    Put {
        settings: BucketSettings {
            sloppy: false,
            ..settings(2)
        },
        key: key("k"),
        context: None,
        value: PutValue::Object {
            etag: text.to_owned(),
            headers: Vec::new(),
            body: StoredBody::Inline(Bytes::copy_from_slice(text.as_bytes())),
        },
        w: None,
        wait_all: false,
        condition: None,
    }
}

/// The same with stand-ins, and with this W.
pub(crate) fn sloppy_value(text: &str, w: u8) -> Put {
    Put {
        settings: settings(w),
        ..value(text)
    }
}

#[track_caller]
pub(crate) fn must_put(cluster: &mut SmallCluster, id: u128, at: usize, put: Put) -> PutOutcome {
    acknowledged(cluster.ask_as(id, at, Request::Put(put)))
}

/// A put that one home misses.
#[track_caller]
pub(crate) fn put_without(cluster: &mut SmallCluster, missing: usize, id: u128, at: usize, put: Put) -> PutOutcome {
    cluster.part(at, missing);
    let outcome = must_put(cluster, id, at, put);
    cluster.join(at, missing);
    outcome
}

#[track_caller]
pub(crate) fn acknowledged(answer: Answer) -> PutOutcome {
    match answer {
        Answer::Put(outcome) => outcome,
        other => panic!("not acknowledged: {other:?}"),
    }
}

/// The ETags of the siblings of `k` that a read of `r` homes finds, oldest first.
#[track_caller]
pub(crate) fn read(cluster: &mut SmallCluster, at: usize, r: u8) -> Vec<String> {
    let get = Get {
        settings: value("").settings,
        key: key("k"),
        r: Some(r),
        bodies: WantedBodies::All,
        version: None,
    };
    match cluster.ask(at, Request::Get(get)) {
        Answer::Got(got) => etags(&got.record),
        other => panic!("not read: {other:?}"),
    }
}

pub(crate) fn etags(record: &Record) -> Vec<String> {
    let siblings = record.siblings().iter();
    siblings.map(|sibling| sibling.content.etag.clone()).collect()
}

/// The record of a key on a node's disk. `None`: it is absent or damaged.
pub(crate) fn stored(cluster: &SmallCluster, at: usize, name: &str) -> Option<Record> {
    stored_at(cluster, at, &place(name))
}

pub(crate) fn stored_at(cluster: &SmallCluster, at: usize, place: &Place) -> Option<Record> {
    let row = cluster.nodes[at].1.get(Space::Rows, &place.row_key()).ok()??;
    Some(decode_row(row).expect("a record").1)
}

/// The key of the first row that a node has for a place in a space, even if it is damaged.
pub(crate) fn row_of(cluster: &SmallCluster, at: usize, space: Space, place: &Place) -> Option<Vec<u8>> {
    let prefix = place.row_key();
    let mut keys = cluster.nodes[at].1.rows(space).map(|(key, _)| key);
    keys.find(|key| key.starts_with(&prefix)).map(<[u8]>::to_vec)
}

#[track_caller]
pub(crate) fn damage(cluster: &mut SmallCluster, at: usize, space: Space, place: &Place) {
    let row = row_of(cluster, at, space, place).expect("a row to damage");
    assert!(cluster.nodes[at].1.corrupt(space, &row));
}

/// A chunk that has the same homes as `k`.
pub(crate) fn chunk() -> ChunkId {
    let mut chunks = (0..).map(|part| ChunkId {
        part: PartId(part),
        index: 0,
    });
    let partition = place("k").partition;
    let found = chunks.find(|id| partition_of(chunk_position(*id), PARTITION_BITS) == partition);
    found.expect("some chunk lies there")
}

#[track_caller]
pub(crate) fn write_chunk(cluster: &mut SmallCluster, at: usize) {
    let write = WriteChunk {
        settings: settings(2),
        owner: key("k"),
        id: chunk(),
        commit_deadline_ms: u64::MAX,
        body: Bytes::from_static(b"a chunk"),
    };
    assert_eq!(cluster.ask(at, Request::WriteChunk(write)), Answer::ChunkWritten);
}

#[track_caller]
pub(crate) fn damage_chunk(cluster: &mut SmallCluster, at: usize) {
    assert!(cluster.nodes[at].1.corrupt_chunk(place("k").partition, chunk()));
}

/// Whether a node has an intact copy of the chunk.
pub(crate) fn has_chunk(cluster: &SmallCluster, at: usize) -> bool {
    cluster.nodes[at].1.has_chunk(place("k").partition, chunk())
}

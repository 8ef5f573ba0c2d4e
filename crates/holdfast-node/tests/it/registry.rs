//! Buckets and access keys through running nodes.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_core::registry::{
    RegistryEntry, access_key_row_key, bucket_row_key, bucket_setting_name, system_settings,
};
use holdfast_core::types::bucket::{AccessKey, KeyState, key_id};
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::{ObjectKey, RequestId, SYSTEM_BUCKET};
use holdfast_core::wire::format::rows::{decode_entry_row, encode_entry_with};
use holdfast_core::wire::request::{Get, Put, PutValue, ReadFault, WantedBodies};
use holdfast_node::cluster::CreateBucket;
use holdfast_node::cluster::RootKey;
use holdfast_node::founding::{Registration, found_together};
use holdfast_node::identity::NodeIdentity;
use holdfast_node::runtime::{ClusterSpec, RunningNode, RuntimeConfig, StartError};
use holdfast_store::OpenError;
use tokio::net::TcpListener;

use crate::cluster::{TestDirectory, describe, listener};

/// The first of this many members. The others never start.
async fn first_of(scratch: &TestDirectory, count: usize) -> RunningNode {
    let (data, identity, listener) = founded(scratch, count).await;
    start(data, identity, listener).await
}

/// The first of this many members, not started.
pub async fn founded(scratch: &TestDirectory, count: usize) -> (PathBuf, NodeIdentity, Arc<TcpListener>) {
    founded_all(scratch, count).await.remove(0)
}

/// This many members, not started.
pub async fn founded_all(scratch: &TestDirectory, count: usize) -> Vec<(PathBuf, NodeIdentity, Arc<TcpListener>)> {
    let mut listeners: Vec<Arc<TcpListener>> = Vec::new();
    let mut nodes = Vec::new();
    for index in 0..count {
        let (listener, address) = listener().await;
        listeners.push(listener);
        let name = format!("n{index}");
        nodes.push((scratch.directory(&name), describe(&name, address)));
    }
    let directories: Vec<PathBuf> = nodes.iter().map(|(directory, _)| directory.clone()).collect();
    let compose = |nodes: &[Registration]| {
        let (id, secret) = ("ROOT".to_owned(), "secret".to_owned());
        Ok(ClusterSpec::found(nodes, 4, RootKey { id, secret })?.encode())
    };
    let founded = found_together(nodes, compose).expect("founding");
    let identities = founded.into_iter().map(|founding| founding.identity);
    let members = directories.into_iter().zip(identities).zip(listeners);
    members
        .map(|((data, identity), listener)| (data, identity, listener))
        .collect()
}

pub async fn start(data: PathBuf, identity: NodeIdentity, listener: Arc<TcpListener>) -> RunningNode {
    RunningNode::start(config(data, identity), listener)
        .await
        .expect("starts")
}

/// Starts a node on the data of one that has stopped. The last tasks that hold its store and its
/// gossip port end a moment after the node was dropped.
pub async fn start_when_free(config: impl Fn() -> RuntimeConfig, listener: &Arc<TcpListener>) -> RunningNode {
    let began = std::time::Instant::now();
    loop {
        match RunningNode::start(config(), Arc::clone(listener)).await {
            Err(StartError::Store(OpenError::Locked { .. }) | StartError::Gossip { .. })
                if began.elapsed().as_secs() < 60 =>
            {
                tokio::time::sleep(Duration::from_millis(20)).await
            }
            started => return started.expect("starts"),
        }
    }
}

pub fn config(data: PathBuf, identity: NodeIdentity) -> RuntimeConfig {
    RuntimeConfig {
        gc: Default::default(),
        repair_intervals: Default::default(),
        data,
        identity,
        addresses: None,
        store: holdfast_store::Options::default(),
        join_secret_file: None,
        body_bytes_max: holdfast_node::runtime::BODY_BYTES_MAX,
        disk_lost: None,
        on_stop: Box::new(|why| panic!("{why:?}")),
        on_idle: Box::new(|| {}),
    }
}

/// Alone, one of three members cannot tell whether a key exists. But it knows which ids no key
/// can have, and refuses them without a read.
#[tokio::test]
async fn impossible_key_ids_are_refused_without_a_read() {
    let scratch = TestDirectory::new();
    let node = first_of(&scratch, 3).await;
    assert_eq!(node.client().access_key("no/such/id").await, Ok(None));
    assert_eq!(node.client().access_key(&"x".repeat(10_000)).await, Ok(None));
    let root = node.client().access_key("ROOT").await.expect("known").expect("there");
    assert_eq!(root.secret, "secret");
    for id in [key_id(7).as_str(), "ann@example.org"] {
        let unknown = tokio::time::timeout(Duration::from_secs(30), node.client().access_key(id)).await;
        let unknown = unknown.expect("answered");
        assert!(matches!(unknown, Err(ReadFault::Unavailable { .. })), "{unknown:?}");
    }
    node.stop().await.expect("stops");
}

#[tokio::test]
async fn only_a_deleted_bucket_loses_its_settings() {
    let scratch = TestDirectory::new();
    let node = first_of(&scratch, 1).await;
    let create = async |name: &str| {
        let bucket = node
            .client()
            .create_bucket(name, CreateBucket::default())
            .await
            .expect("made")
            .bucket;
        let setting = bucket_setting_name(bucket.settings.id, "cors");
        node.client()
            .change_setting(&setting, |_| Some(name.into()))
            .await
            .expect("set");
        bucket
    };
    let (gone, _) = tokio::join!(create("gone"), create("kept"));
    node.client().delete_bucket(&gone).await.expect("deleted");
    let mut left = Vec::new();
    for _ in 0..200 {
        tokio::time::sleep(Duration::from_millis(50)).await;
        left = node.client().settings("bucket/").await.expect("listed");
        if left.len() < 2 {
            break;
        }
    }
    assert!(left.iter().map(|(_, value)| &**value).eq(["kept"]), "{left:?}");
    node.stop().await.expect("stops");
}

/// Many rows are read at a time. The list is still in order and complete, without deleted buckets.
#[tokio::test]
async fn buckets_and_keys_are_listed_in_order() {
    let scratch = TestDirectory::new();
    let node = first_of(&scratch, 1).await;
    let names: Vec<String> = (0..70).map(|number| format!("bucket-{number:02}")).collect();
    for name in names.iter().rev() {
        node.client()
            .create_bucket(name, CreateBucket::default())
            .await
            .expect("made");
    }
    let gone = node.client().bucket(&names[40]).await.expect("known").expect("there");
    node.client().delete_bucket(&gone).await.expect("deleted");
    let listed = node.client().buckets().await.expect("listed");
    let left = names.iter().filter(|name| **name != names[40]);
    assert!(listed.iter().map(|bucket| &bucket.name).eq(left), "{listed:?}");

    for number in 0..40 {
        node.client()
            .create_access_key_once(key(number))
            .await
            .expect("written");
    }
    let mut ids: Vec<String> = (0..40).map(key_id).collect();
    ids.sort();
    let listed = node.client().access_keys().await.expect("listed");
    assert_eq!(listed[0].id, "ROOT");
    assert!(listed[1..].iter().map(|key| &key.id).eq(&ids), "{listed:?}");
    node.stop().await.expect("stops");
}

pub fn key(number: u128) -> AccessKey {
    AccessKey {
        id: key_id(number),
        secret: "s".repeat(40),
        name: format!("key {number}"),
        created_ms: 1,
        state: KeyState::Enabled,
        policy: None,
        user: None,
        boundary: None,
        expires_s: None,
        identity: None,
    }
}

/// Writes a registry row as another program would.
async fn write_row(node: &RunningNode, row_key: String, row: Vec<u8>) {
    let put = Put {
        settings: system_settings(1),
        key: ObjectKey {
            bucket: SYSTEM_BUCKET,
            key: row_key,
        },
        context: None,
        value: PutValue::Object {
            etag: String::new(),
            headers: Vec::new(),
            body: StoredBody::Inline(Bytes::from(row)),
        },
        w: None,
        wait_all: false,
        condition: None,
    };
    node.client().put(RequestId(1), put).await.expect("written");
}

async fn read_row(node: &RunningNode, row_key: String) -> Bytes {
    let get = Get {
        settings: system_settings(1),
        key: ObjectKey {
            bucket: SYSTEM_BUCKET,
            key: row_key,
        },
        r: None,
        bodies: WantedBodies::Newest,
        version: Default::default(),
    };
    node.client().get(get).await.expect("read").bodies[0].1.clone()
}

/// A newer version may keep fields in an entry that this version does not know. An update must not
/// lose them.
#[tokio::test]
async fn extensions_of_a_newer_version_survive_an_update() {
    let scratch = TestDirectory::new();
    let node = first_of(&scratch, 1).await;
    let row = encode_entry_with(&RegistryEntry::Key(key(1)), b"from the future");
    write_row(&node, access_key_row_key(&key_id(1)), row).await;
    let mut changed = node
        .client()
        .access_key(&key_id(1))
        .await
        .expect("read")
        .expect("there");
    changed.state = KeyState::Disabled;
    node.client()
        .change_access_key(&changed.id, |_| Some(changed.clone()))
        .await
        .expect("written");
    let row = decode_entry_row(read_row(&node, access_key_row_key(&key_id(1))).await).expect("readable");
    assert_eq!(row.entry, RegistryEntry::Key(changed));
    assert_eq!(&row.extensions[..], b"from the future");
    node.stop().await.expect("stops");
}

/// An entry in a newer format is counted as unreadable, both in this run and after a restart.
#[tokio::test]
async fn entries_that_cannot_be_read_are_counted() {
    let scratch = TestDirectory::new();
    let (data, identity, listener) = founded(&scratch, 1).await;
    let node = start(data.clone(), identity.clone(), listener.clone()).await;
    assert_eq!(node.entries_unreadable(), 0);
    write_row(&node, bucket_row_key("odd"), vec![99, 1, 2, 3]).await;
    assert_eq!(node.entries_unreadable(), 1);
    assert_eq!(node.client().bucket("odd").await, Err(ReadFault::Damaged));
    node.stop().await.expect("stops");
    drop(node);
    let node = start_when_free(|| config(data.clone(), identity.clone()), &listener).await;
    assert_eq!(node.entries_unreadable(), 1);
    node.stop().await.expect("stops");
}

/// A newer version may have disabled a key that this version can no longer read, so the key must
/// not work from memory.
#[tokio::test]
async fn a_key_that_can_no_longer_be_read_is_not_used_from_memory() {
    let scratch = TestDirectory::new();
    let node = first_of(&scratch, 1).await;
    node.client()
        .change_access_key(&key_id(1), |_| Some(key(1)))
        .await
        .expect("written");
    assert_eq!(node.client().access_key(&key_id(1)).await, Ok(Some(key(1))));
    write_row(&node, access_key_row_key(&key_id(1)), vec![99, 1, 2, 3]).await;
    assert_eq!(node.client().access_key(&key_id(1)).await, Err(ReadFault::Damaged));
    node.stop().await.expect("stops");
}

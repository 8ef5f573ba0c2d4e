//! Objects of one chunk, whose part has the number of the write.

use bytes::Bytes;
use holdfast_core::config::{NodeConfig, SCRUB_EVERY_MS};
use holdfast_core::types::content::{Manifest, ManifestPart, StoredBody};
use holdfast_core::types::erasure::Piece;
use holdfast_core::types::ids::{ChunkId, PartId, Partition};
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::Storage;
use holdfast_core::wire::format::rows::decode_manifest;
use holdfast_core::wire::request::{Answer, Get, Put, PutValue, Request, WantedBodies, WriteChunk};

use crate::members::MINUTE_MS;
use crate::one_key::{register_bucket, value};
use crate::small_cluster::{PARTITION_BITS, SmallCluster, key, settings};

pub(super) const OBJECT_BYTES: u64 = 1 << 20;

/// Longer than a commit span and the comparisons that follow it, or than gossip's verdict and a commit span.
pub(super) const SPAN_MS: u64 = 2 * MINUTE_MS;

pub(super) const fn rare_scrubs(config: &mut NodeConfig) {
    config.scrub_every_ms = SCRUB_EVERY_MS;
}

/// Nodes that know the bucket, and have run for a commit span.
pub(super) fn running<const NODES: u64>(fault: Option<Planted>) -> (SmallCluster, ()) {
    let mut cluster = SmallCluster::configured(NODES, fault, rare_scrubs);
    register_bucket(&mut cluster, "bucket", settings(2));
    cluster.pass_ms(SPAN_MS);
    (cluster, ())
}

pub(super) const fn chunk_of(number: u128) -> ChunkId {
    ChunkId {
        part: PartId(number),
        index: 0,
    }
}

pub(super) fn manifest_of(numbers: &[u128]) -> Manifest {
    let part = |(number, id): (u16, &u128)| ManifestPart {
        id: PartId(*id),
        number,
        size: OBJECT_BYTES,
        chunk_bytes: OBJECT_BYTES as u32,
        checksums: Vec::new(),
    };
    Manifest {
        parts: (1..).zip(numbers).map(part).collect(),
    }
}

pub(super) fn write_chunk(cluster: &mut SmallCluster, at: usize, name: &str, number: u128) {
    static BODY: [u8; OBJECT_BYTES as usize] = [7; OBJECT_BYTES as usize];
    let write = WriteChunk {
        settings: settings(2),
        owner: key(name),
        id: chunk_of(number),
        body: Bytes::from_static(&BODY),
        commit_deadline_ms: cluster.now_at(at).wall_ms + 24 * 60 * MINUTE_MS,
    };
    let answer = cluster.ask(at, Request::WriteChunk(write));
    assert_eq!(answer, Answer::ChunkWritten);
}

fn writing(name: &str, written: PutValue) -> Request {
    Request::Put(Put {
        settings: settings(2),
        key: key(name),
        value: written,
        ..value("")
    })
}

pub(super) fn commit_of(name: &str, number: u128) -> Request {
    let body = StoredBody::Chunked {
        manifest: manifest_of(&[number]),
        commit_deadline_ms: u64::MAX,
    };
    let (etag, headers) = (number.to_string(), Vec::new());
    writing(name, PutValue::Object { etag, headers, body })
}

pub(super) fn must_write(cluster: &mut SmallCluster, number: u128, at: usize, what: Request) {
    let answer = cluster.ask_as(number << 96, at, what);
    assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
}

pub(super) fn put_object(cluster: &mut SmallCluster, at: usize, name: &str, number: u128) {
    write_chunk(cluster, at, name, number);
    must_write(cluster, number, at, commit_of(name, number));
}

pub(super) fn delete(cluster: &mut SmallCluster, at: usize, name: &str, number: u128) {
    must_write(cluster, number, at, writing(name, PutValue::Deletion));
}

/// The parts of which a node holds a piece, with the bytes of those pieces.
pub(super) fn held_parts(cluster: &SmallCluster, at: usize) -> Vec<(u128, u64)> {
    let partitions = (0..1 << PARTITION_BITS).map(Partition);
    let chunks = partitions.flat_map(|partition| {
        cluster.nodes[at]
            .1
            .chunks(partition, None, usize::MAX)
            .expect("readable")
    });
    let pieces = chunks.flat_map(|chunk| {
        let bytes = move |k: u8| (chunk.header.id.part.0, OBJECT_BYTES / u64::from(k));
        chunk.pieces.into_iter().map(move |stored| match stored.piece {
            Piece::Copy => bytes(1),
            Piece::Fragment(fragment) => bytes(fragment.code().k()),
        })
    });
    pieces.collect()
}

pub(super) fn holds(cluster: &SmallCluster, at: usize, number: u128) -> bool {
    held_parts(cluster, at).iter().any(|(part, _)| *part == number)
}

/// The parts that the siblings of a key name.
pub(super) fn named_parts(cluster: &mut SmallCluster, at: usize, name: &str) -> Vec<u128> {
    let get = Get {
        settings: settings(2),
        key: key(name),
        r: Some(3),
        bodies: WantedBodies::All,
        version: None,
    };
    let Answer::Got(got) = cluster.ask(at, Request::Get(get)) else {
        panic!("{name} cannot be read")
    };
    let manifests = got
        .bodies
        .iter()
        .map(|(_, row)| decode_manifest(row).expect("a manifest"));
    manifests
        .flat_map(|manifest| manifest.parts)
        .map(|part| part.id.0)
        .collect()
}

/// An operator frees space through every node, and the gate passes.
pub(super) fn free_space(cluster: &mut SmallCluster) {
    (0..cluster.nodes.len()).for_each(|at| cluster.free_space(at));
    cluster.pass_ms(6 * MINUTE_MS);
}

pub(super) fn join_all(cluster: &mut SmallCluster) {
    for at in 0..cluster.nodes.len() {
        (0..at).for_each(|other| cluster.join(at, other));
    }
}

//! How each keyspace is tuned, and why. The figures come from `examples/measure.rs`.

use std::path::Path;
use std::sync::{Arc, OnceLock};

use fjall::compaction::Leveled;
use fjall::compaction::filter::Factory;
use fjall::config::{CompressionPolicy, PartitioningPolicy, RestartIntervalPolicy};
use fjall::{CompressionType, Database, Keyspace, KeyspaceCreateOptions, KvSeparationOptions};
use holdfast_core::types::storage::Space;

use super::KeyspaceId;
use super::idle::IdleCallback;
use super::merge::repair_overlaps;
use super::relocation::RelocationFactory;
use crate::options::Options;

/// The number of fjall's threads that flush and compact. With two or more, the first reserves itself for flushes and
/// puts compactions back into the queue. While another thread compacts, the first does so in a busy loop that uses a
/// whole core (measured: 20 % of the CPU time of a put). A single thread flushes between compactions, which are short
/// because bodies are separated.
const WORKER_THREADS: usize = 1;
const SMALL_MEMTABLE_BYTES: u64 = 2 << 20;
const HINT_BODIES_MEMTABLE_BYTES: u64 = 8 << 20;
/// The memtable size of the chunk index. An entry has about 100 bytes, and 8 for each 64 KiB of body.
const CHUNKS_MEMTABLE_BYTES: u64 = 4 << 20;
/// Smallest body that goes into a blob file; shorter ones stay with their keys. A pointer costs about a tenth of this
/// size.
const SEPARATED_BYTES_MIN: u32 = 1 << 10;
/// The limit on the total size of the journal files, of which fjall keeps old ones for rarely written keyspaces. A
/// start reads all of them twice from the disk, so this limits how long a start takes.
const JOURNALS_BYTES_MAX: u64 = 192 << 20;
/// Share of body files that a merge rewrites, oldest first, if a quarter of their contents is dead.
/// The old files are removed only afterwards. fjall's default, a quarter, needs as much free space
/// as a fifth of all bodies, and a merge that finds the disk full stops the store. The module
/// `merge` rewrites the files that this share leaves.
pub(super) const RENEWED_AT_ONCE: f32 = 0.1;

/// The keyspaces by their index. `Strays` is created with its first row, so that a store without erasure codes has
/// the same files and uses the same memory as before there were any.
pub(super) type Keyspaces = [OnceLock<Keyspace>; KeyspaceId::COUNT];

pub(super) fn open(directory: &Path, options: &Options) -> fjall::Result<(Database, Keyspaces)> {
    let on_idle = options.on_idle;
    let database = Database::builder(directory)
        .cache_size(options.cache_bytes / 2)
        .worker_threads(WORKER_THREADS)
        .max_journaling_size(JOURNALS_BYTES_MAX)
        .max_cached_files(Some(options.table_files_max))
        .with_compaction_filter_factories(Arc::new(move |name| Some(compaction_filter(name, on_idle))))
        .open()?;
    let mut keyspaces = Keyspaces::default();
    for id in KeyspaceId::all() {
        if id != KeyspaceId::Space(Space::Strays) || database.keyspace_exists(id.name()) {
            keyspaces[id.index()] = open_or_create(&database, id)?.into();
        }
    }
    (keyspaces.iter().filter_map(OnceLock::get)).try_for_each(repair_overlaps)?;
    Ok((database, keyspaces))
}

fn compaction_filter(keyspace: &str, on_idle: fn()) -> Arc<dyn Factory> {
    if keyspace == KeyspaceId::Marks.name() {
        Arc::new(IdleCallback(on_idle))
    } else {
        Arc::new(RelocationFactory)
    }
}

pub(super) fn open_or_create(database: &Database, id: KeyspaceId) -> fjall::Result<Keyspace> {
    database.keyspace(id.name(), || tuning(id))
}

fn tuning(id: KeyspaceId) -> KeyspaceCreateOptions {
    let options = KeyspaceCreateOptions::default()
        // Disables compression, because many bodies are compressed already, and rows are mostly hashes and names.
        .data_block_compression_policy(CompressionPolicy::disabled())
        .index_block_partitioning_policy(in_pieces())
        .filter_block_partitioning_policy(in_pieces())
        // Disables fjall's own rotation of memtables, which can deadlock: see `RowStore::rotate_full`.
        .max_memtable_size(u64::MAX);
    match id {
        KeyspaceId::Space(Space::Bodies | Space::HintBodies) => options
            // Omits the Bloom filter of the last level: a body is looked up only through its row, so the lookup almost
            // always hits.
            .expect_point_read_hits(true)
            .with_kv_separation(Some(separation())),
        KeyspaceId::Space(Space::Rows | Space::Versions) => options.data_block_restart_interval_policy(whole_keys()),
        // Compacts `Marks` after every flush, because its compaction runs the idle callback.
        KeyspaceId::Marks => options.compaction_strategy(Arc::new(Leveled::default().with_l0_threshold(1))),
        KeyspaceId::Space(_) | KeyspaceId::Chunks => options,
    }
}

/// Splits indexes and filters of all tables into pieces of some KB, which the block cache can
/// evict. By default fjall keeps those of the first three levels whole, some of them always in
/// memory. It reads the others again for each lookup, because one of 1 MB is larger than a shard of
/// the cache. With 1,000,000 objects of 4 KiB, this saves 5 of the 27 MB of an idle node.
fn in_pieces() -> PartitioningPolicy {
    PartitioningPolicy::all(true)
}

/// Stores every key completely. The shared prefix of neighbouring keys is a tenth of a row, but
/// joining the parts costs an allocation for each row of a listing, and a page reads 2,000.
fn whole_keys() -> RestartIntervalPolicy {
    RestartIntervalPolicy::all(1)
}

/// Size at which a keyspace's memtable is flushed.
pub(super) fn memtable_bytes_max(id: KeyspaceId, options: &Options) -> u64 {
    match id {
        KeyspaceId::Space(Space::Rows | Space::Bodies | Space::Versions) => options.memtable_bytes_max,
        KeyspaceId::Chunks => CHUNKS_MEMTABLE_BYTES,
        KeyspaceId::Space(Space::HintBodies | Space::Proposals) => HINT_BODIES_MEMTABLE_BYTES,
        KeyspaceId::Space(
            Space::Meta
            | Space::Uploads
            | Space::Parts
            | Space::Counts
            | Space::Hints
            | Space::ChunkHints
            | Space::Dead
            | Space::Registers
            | Space::Receipts
            | Space::HintVersions
            | Space::Strays,
        )
        | KeyspaceId::Marks => SMALL_MEMTABLE_BYTES,
    }
}

/// Writes bodies to files of their own, so that compaction moves only their keys. With bodies of
/// 4 KiB, a third of them overwritten, this halves the CPU time of a put and writes fewer bytes. In
/// fjall only `clear` fails with this, and nothing here calls it.
fn separation() -> KvSeparationOptions {
    KvSeparationOptions::default()
        .separation_threshold(SEPARATED_BYTES_MIN)
        .age_cutoff(RENEWED_AT_ONCE)
        .compression(CompressionType::None)
}

//! The durable state of a node: implementations of `holdfast_core::types::storage::Storage`.
//!
//! There are two, and both pass the same tests (`tests/it`): [`Engine`] on a real disk, and
//! [`MemoryStore`], which loses exactly what was not synced when the simulator crashes a node. A running
//! node puts a [`BufferedStore`] before the engine, so that the core never waits for the disk.
//!
//! **Invariants**: what was acknowledged survives a power cut; what is returned has passed its
//! checksum; damage is never reported as absence.
//!
//! This crate must not know the network, tokio, or the meaning of rows. It sees ordered bytes and
//! immutable chunks.
#![deny(unsafe_code)]

// Layer: what the engine takes and reports, and its access to files.
pub mod buffers;
mod completions;
mod disk;
mod disk_queue;
mod fields;
mod nowait;
mod open_error;
mod options;
mod piece;
mod probe;
mod read_pool;
#[expect(unsafe_code, reason = "memory that processes share has no safe interface")]
pub mod shared_buffers;
mod watchdog;

// Layer: the data directory.
mod ballast;
mod data_dir;
mod fjall_files;
mod journal;
mod loss;
mod rows_link;
mod space;

// Layer: rows, and their group commit.
mod gauge;
mod loaded;
mod marked_journal;
mod reclaim;
mod row;
mod rows;
mod sync;
mod write_queue;

// Layer: chunks, and the steps of an open.
mod chunks;
mod metadata;
mod old_copy;
mod old_store;
mod opening;

// Layer: the stores.
mod buffered;
mod engine;
pub mod memory;
pub mod salvage;

pub use buffered::BufferedStore;
pub use buffers::ALIGNMENT_BYTES;
pub use chunks::{CachedRead, RANGE_BYTES, body_offset, piece_body_offset};
pub use completions::{ChunkSlice, Completions, StoreFailure};
pub use data_dir::{StoreFormat, store_exists};
pub use engine::{Engine, Statistics};
pub use gauge::DiskGauge;
pub use loaded::LoadedRows;
pub use memory::MemoryStore;
pub use old_copy::{condemn_rows, has_damaged_rows, is_old_copy_name, is_unsalvaged, old_copies, set_unsalvaged};
pub use open_error::{MetadataFault, OpenError};
pub use options::{MetadataOptions, MetadataPlace, MetadataRepair, Options};
pub use probe::WriteRefusal;
pub use rows_link::rows_home;
pub use space::DiskBytes;

#[cfg(feature = "planted")]
pub use disk::{Observer, SharedObserver, WhichSync};

//! Tests of both stores, and of what can only happen to a real disk.
//!
//! - `suite`: the promises of the `Storage` trait, for the engine and the in-memory store
//! - `model`: random histories of both stores against a model
//! - `damage`: flipped bytes and torn tails
//! - `damaged_files`: each file removed, shortened or changed, with and without peers, and the mend
//! - `fragments`: their space, format, damage and recovery
//! - `kill`: `kill -9` at random moments
//! - `power_cut`: recovery from what completed syncs covered, and proof that each sync is needed
//! - `refusing_disk`: a disk that refuses writes, while the kernel still has them
//! - `no_sync`: what `unsafe_no_sync` omits
//! - `idle`: memory that threads return when the engine becomes idle
//! - `remove`: removed chunks free their space and do not return
//! - `compaction`: empty segments go, and mostly dead ones are rewritten without holes
//! - `scrub`: what a scrub reads, and which pieces it suspects
//! - `old_copy`: rows go aside and pieces stay, also after a crash
//! - `metadata`: rows on another device, their moves, and devices that do not match
//! - `open`: data directories that cannot be used, and the errors for them

mod cached_reads;
mod compaction;
mod damage;
mod damaged_files;
mod fragments;
mod idle;
mod kill;
mod metadata;
mod model;
mod no_sync;
mod old_copy;
mod open;
mod power_cut;
mod refusing_disk;
mod remove;
mod scrub;
mod subject;
mod suite;
mod workload;

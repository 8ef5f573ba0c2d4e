//! Fills a bucket from another S3 store, and serves its clients meanwhile (rules M1 to M8).
//!
//! | file | does |
//! |---|---|
//! | `source.rs`, `source_object.rs`, `source_listing.rs` | ask the source, and read its answers |
//! | `body.rs`, `part_notes.rs` | store and check a body, and continue a large one after a crash |
//! | `copy.rs` | makes one key equal to the source's, by the plan of `holdfast_core::import` |
//! | `held.rs` | lists the versions that are here, and finds the locked ones |
//! | `writes.rs` | has the writes of a copy, which restores and replicas use, too |
//! | `pass.rs` | walks both listings, and copies the keys that differ |
//! | `serve.rs`, `serve_listing.rs` | answer clients from the source, or copy their key first |
//! | `state.rs` | stores an operator's orders and the progress |
//! | `activity.rs` | limits the copies that are under way on this server |
//! | `job.rs` | runs the passes, and verifies a bucket |
//! | `admin.rs` | begins, steers and finishes an import |
//!
//! A copy by an S3 client would lose versions, dates, ETags and locks, and would race with the clients that have
//! already moved. Keys that the source's listing lacks are checked by a get, because MinIO hides keys, and SeaweedFS
//! sorts by folder.
//!
//! **Invariant**: Holdfast never writes to the source.
//!
//! **Weak**: MinIO's SSE-KMS objects are read twice, because their ETag is no digest. Their copy begins again after a
//! crash, because notes of parts would reveal their digests.

pub mod activity;
mod admin;
mod body;
mod copy;
mod held;
pub(super) mod job;
pub(crate) mod part_notes;
mod pass;
pub(crate) mod serve;
pub(crate) mod serve_listing;
mod source;
mod source_listing;
mod source_object;
pub mod state;
pub(crate) mod writes;

pub(super) use admin::fence;
pub use admin::{ImportChange, ImportPhase, ImportReport, all, change, copy_keys, finish, start};
pub use job::report_halt;

/// The condition raised while imports keep failing, or wait for an operator. It counts their buckets.
pub const IMPORT_STALLED: &str = "import_stalled";
/// The condition that MinIO has written to a volume after the volume was imported. Its detail is the volume's path.
pub const IMPORT_OUTDATED: &str = "import_outdated";

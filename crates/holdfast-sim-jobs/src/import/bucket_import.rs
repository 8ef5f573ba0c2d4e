//! The state of one bucket's import, which the source's writer, the clients and the operator share.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::content::INLINE_BYTES_MAX;
use holdfast_s3::model::tags::Tags;
use holdfast_sim::rng::Rng;
use parking_lot::Mutex;

use super::history::KeyHistory;
use super::oracle::{Stage, Verdict};
use crate::foreign_store::ForeignStore;
use crate::simulation::Simulation;
use crate::site::Site;

/// Each key is named after what happens to it. A client's put shadows the source permanently, so few keys get one.
pub(super) const KEYS: [&str; 7] = [AMENDED, FOLDER, "only-read", REMOVED, UNLISTED, WRITTEN, WRITTEN_LATE];
/// The source gets this key only just before the last verification. It sorts first, and no client uses it.
pub(super) const ADDED_LATE: &str = "added-late";
pub(super) const AMENDED: &str = "amended";
/// The source keeps only a null version of this key, whatever the versioning, as MinIO does for folder objects.
pub(super) const FOLDER: &str = "folder";
pub(super) const REMOVED: &str = "removed";
pub(super) const UNLISTED: &str = "unlisted";
pub(super) const WRITTEN: &str = "written";
pub(super) const WRITTEN_LATE: &str = "written-late";

pub(super) struct BucketImport {
    pub(super) sim: Simulation,
    pub(super) site: Site,
    pub(super) store: Arc<ForeignStore>,
    /// The name of the bucket on both sides.
    pub(super) name: &'static str,
    pub(super) versioning: Versioning,
    pub(super) keys: Mutex<BTreeMap<String, KeyHistory>>,
    pub(super) stage: Mutex<Stage>,
}

impl BucketImport {
    pub(super) fn stage(&self) -> Stage {
        *self.stage.lock()
    }

    pub(super) fn history<T>(&self, key: &str, access: impl FnOnce(&mut KeyHistory) -> T) -> T {
        access(self.keys.lock().entry(key.to_owned()).or_default())
    }

    pub(super) fn check(&self, key: &str, check: impl FnOnce(&mut KeyHistory) -> Verdict) {
        if let Err((promise, what)) = self.history(key, check) {
            self.sim.violation(promise, format_args!("{}/{key}: {what}", self.name));
        }
    }

    pub(super) fn trace(&self, key: &str, what: impl Display) {
        self.sim.trace(format_args!("{}/{key}: {what}", self.name));
    }
}

/// Draws a unique body. A few are large enough to be stored as chunks.
pub(super) fn draw_body(rng: &mut Rng) -> Bytes {
    let repeats = if rng.per_mille(20) {
        INLINE_BYTES_MAX / 16 + 1
    } else {
        1
    };
    rng.next_u128().to_be_bytes().repeat(repeats).into()
}

pub(super) fn draw_tags(rng: &mut Rng) -> Tags {
    Tags(BTreeMap::from_iter(
        rng.per_mille(800)
            .then(|| ("t".to_owned(), rng.below(1_000).to_string())),
    ))
}

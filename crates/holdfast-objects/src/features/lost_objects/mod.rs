//! Finds and remembers objects that can never be read again, because no member has an intact record, small body or
//! chunk of them, or because their encryption key is gone (rules U1, D11).
//!
//! `check.rs` judges one version, and `walk.rs` all of them, page by page. `audit.rs` runs that walk for a repair, and
//! `marks.rs` stores the findings in the cluster. `jobs.rs` drops the marks of objects that were restored or deleted. `client_check.rs` serves the front ends.
//! `salvage.rs` takes what old disks offer, and `earlier.rs` puts an earlier object in the place of a lost one (rule R6).
//!
//! Each version of a key is checked and marked on its own. No check writes to the object, so a lost version
//! stays listed, and stays marked while a lock forbids its removal.
//!
//! **Invariant**: an object counts as lost only by proof: every member has answered, or a majority lacks its key.
//!
//! **Weak**: a loss is unknown until a read, a sync, a repair or the audit after a removal meets it.

mod audit;
mod check;
mod client_check;
mod earlier;
pub(super) mod jobs;
mod marks;
mod salvage;
mod walk;

use std::sync::Arc;

use holdfast_node::cluster::ClusterClient;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tracing::warn;

use crate::encryption::keyring::EncryptionKeys;

pub use audit::AuditReport;
pub use check::LostKey;
pub(crate) use check::{CheckDepth, ChunkSpan};
pub use client_check::LossCheck;
pub use marks::{MARK_PREFIX, lost_count};
pub use salvage::take_offers;
pub use walk::{CheckPosition, CheckedPage};

/// Limits the background tasks that mark losses found by reads. A loss beyond the limit is marked by a later read.
const REPORTS_MAX: usize = 64;

/// Checks objects for lost data, and marks those that are lost. Clones share their state.
#[derive(Clone)]
pub struct LostObjects {
    client: ClusterClient,
    keyring: Arc<EncryptionKeys>,
    reports: Arc<Semaphore>,
    /// The audit of this node's latest repair, with the number of that repair.
    of_repair: Arc<Mutex<Option<(u64, AuditReport)>>>,
}

impl LostObjects {
    pub fn new(client: ClusterClient, keyring: Arc<EncryptionKeys>) -> Self {
        Self {
            client,
            keyring,
            reports: Arc::new(Semaphore::new(REPORTS_MAX)),
            of_repair: Arc::default(),
        }
    }

    /// Marks an object as lost in a background task, if a second check confirms the loss.
    pub(crate) fn report(&self, object: LostKey, span: ChunkSpan) {
        let (lost, Ok(permit)) = (self.clone(), self.reports.clone().try_acquire_owned()) else {
            return;
        };
        tokio::spawn(async move {
            if let Err(error) = lost.confirm_and_mark(&object, span).await {
                let LostKey { bucket, key, .. } = object;
                warn!(
                    bucket,
                    key, "an object that a read found lost could not be marked: {error}"
                );
            }
            drop(permit);
        });
    }
}

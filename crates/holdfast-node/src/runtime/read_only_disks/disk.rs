//! One directory without a member: its store is opened at the first read, and closed when reads have ceased.
//!
//! **Invariant**: the reads of pieces block at most one thread for each disk, and no caller waits beyond its timeout.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_core::types::ids::{ClusterId, NodeId};
use holdfast_store::salvage::OldStore;
use parking_lot::Mutex;
use tracing::{debug, info};

use crate::identity::NodeIdentity;

/// An unused store is closed after this long at the earliest, so that its disk can be unmounted.
const CLOSE_AFTER_MIN: Duration = Duration::from_secs(5);
/// An unused store stays open for this multiple of the time that it took to open, up to `CLOSE_AFTER_MAX`.
const CLOSE_AFTER_OPENINGS: u32 = 4;
const CLOSE_AFTER_MAX: Duration = Duration::from_secs(60);
/// How long an operation on a read-only disk may take before later ones are refused instead of queued behind it.
const STALLED_AFTER: Duration = Duration::from_secs(2);

/// The disk has not answered in time. It may hang, or its store is still being opened.
pub(super) struct DiskBusy;

pub(super) struct ReadOnlyDisk {
    pub(super) path: PathBuf,
    cluster: ClusterId,
    /// The store, or `None` while it is closed. An operation holds the lock from start to end.
    opened: Arc<tokio::sync::Mutex<Option<OpenedStore>>>,
    busy_since: Mutex<Option<Instant>>,
    /// A lock that is held while this disk's records are compared, so that comparisons block only one further thread.
    pub(super) comparison: Arc<tokio::sync::Mutex<()>>,
}

struct OpenedStore {
    /// The open store, or `None` if the directory cannot be used. Opening is retried once this entry has expired.
    store: Option<OldStore>,
    kept_for: Duration,
    used_at: Instant,
}

impl ReadOnlyDisk {
    pub(super) fn new(path: PathBuf, cluster: ClusterId) -> Self {
        Self {
            path,
            cluster,
            opened: Arc::default(),
            busy_since: Mutex::default(),
            comparison: Arc::default(),
        }
    }

    /// The member whose identity the directory holds, or `None` if it is unreadable or of another cluster. Blocks.
    pub(super) fn member(&self) -> Option<NodeId> {
        let identity = NodeIdentity::load(&self.path).ok()??;
        (identity.cluster == self.cluster).then_some(identity.node)
    }

    /// Opens the store as it is now. Blocks.
    pub(super) fn open(&self) -> Option<OldStore> {
        let store = OldStore::open(&self.path.join("store"));
        let disk = self.path.display();
        store
            .inspect_err(|error| debug!(%disk, %error, "an idle disk cannot be read"))
            .ok()
    }

    /// Runs `read` on a blocking thread. Returns `Ok(None)` if it finds nothing, or the directory cannot be used.
    pub(super) async fn read<T: Send + 'static>(
        self: Arc<Self>,
        timeout: Duration,
        read: impl FnOnce(&OldStore) -> Option<T> + Send + 'static,
    ) -> Result<Option<T>, DiskBusy> {
        if (self.busy_since.lock()).is_some_and(|since| since.elapsed() >= STALLED_AFTER) {
            return Err(DiskBusy);
        }
        let in_turn = async move {
            let mut opened = Arc::clone(&self.opened).lock_owned().await;
            tokio::task::spawn_blocking(move || {
                *self.busy_since.lock() = Some(Instant::now());
                let _busy = BusyMark(&self.busy_since);
                self.read_now(&mut opened, read)
            })
            .await
        };
        let result = tokio::time::timeout(timeout, in_turn).await;
        result.map(Result::unwrap_or_default).map_err(|_| DiskBusy)
    }

    fn read_now<T>(&self, opened: &mut Option<OpenedStore>, read: impl FnOnce(&OldStore) -> Option<T>) -> Option<T> {
        let (begun, is_first) = (Instant::now(), opened.is_none());
        let opened = opened.get_or_insert_with(|| OpenedStore {
            store: self.member().and_then(|_| self.open()),
            kept_for: CLOSE_AFTER_MIN,
            used_at: begun,
        });
        let found = read(opened.store.as_ref()?);
        opened.used_at = Instant::now();
        if is_first {
            // The first lookup also indexes the store's tables, so it belongs to the cost of opening.
            opened.kept_for = (begun.elapsed() * CLOSE_AFTER_OPENINGS).clamp(CLOSE_AFTER_MIN, CLOSE_AFTER_MAX);
            info!(disk = %self.path.display(), "the members lack pieces, so this idle disk serves reads");
        }
        found
    }

    pub(super) fn close_if_unused(&self) {
        if let Ok(mut opened) = self.opened.try_lock() {
            opened.take_if(|opened| opened.used_at.elapsed() >= opened.kept_for);
        }
    }
}

/// Clears the start time of an operation when that ends, also by a panic.
struct BusyMark<'a>(&'a Mutex<Option<Instant>>);

impl Drop for BusyMark<'_> {
    fn drop(&mut self) {
        *self.0.lock() = None;
    }
}

//! The copies that imports have under way on this server, and their limits.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock, Weak};

use holdfast_core::types::ids::BucketId;
use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, OwnedSemaphorePermit, Semaphore};

use crate::backend::Backend;

/// The most concurrent import passes on a node, since each holds some listing pages. Further buckets wait.
const PASSES_MAX: usize = 16;
/// The most keys that all import passes of a node copy concurrently.
const PASS_COPIES_MAX: usize = 64;
/// The most bodies above 1 MiB that all import passes of a node download concurrently.
const PASS_BODIES_MAX: usize = 8;
/// The most large bodies downloaded concurrently for clients, who must not wait behind the import's passes.
const CLIENT_BODIES_MAX: usize = 4;
/// The most concurrent key copies triggered by clients. Half are reserved for requests that wait for their copy.
const CLIENT_COPIES_MAX: usize = 128;

type KeyTurn = Arc<tokio::sync::Mutex<()>>;

/// The figures of an import whose passes this node runs.
#[derive(Clone, Default, Debug)]
pub struct RunningImport {
    pub versions_copied: u64,
    pub bytes_copied: u64,
    /// How many versions the running pass has yet to process, as far as the source has been counted.
    pub versions_left: u64,
    pub bytes_left: u64,
    pub problems: u64,
    /// Why the import is stalled and needs an operator.
    pub stalled: Option<String>,
    /// Why the import's progress cannot be saved, which the stored progress cannot report.
    pub(crate) unsaved: Option<String>,
}

pub struct ImportActivity {
    /// Lets a copy that a request has triggered keep the backend alive after that request has ended.
    backend: OnceLock<Weak<Backend>>,
    pub(crate) passes: Arc<Semaphore>,
    pub(crate) pass_copies: Semaphore,
    pub(crate) pass_bodies: Semaphore,
    pub(crate) client_bodies: Semaphore,
    client_copies: Arc<Semaphore>,
    keys: Mutex<HashMap<(BucketId, String), KeyTurn>>,
    pub(crate) running: Mutex<BTreeMap<String, RunningImport>>,
    /// Why an import command that this server runs itself has given up.
    pub(crate) halt: Mutex<Option<String>>,
}

/// Locks a key against other copies on this server, which would download its bodies twice.
pub(crate) struct KeyGuard<'a> {
    keys: &'a Mutex<HashMap<(BucketId, String), KeyTurn>>,
    name: (BucketId, String),
    held: Option<OwnedMutexGuard<()>>,
}

impl Default for ImportActivity {
    fn default() -> Self {
        Self {
            backend: OnceLock::new(),
            passes: Arc::new(Semaphore::new(PASSES_MAX)),
            pass_copies: Semaphore::new(PASS_COPIES_MAX),
            pass_bodies: Semaphore::new(PASS_BODIES_MAX),
            client_bodies: Semaphore::new(CLIENT_BODIES_MAX),
            client_copies: Arc::new(Semaphore::new(CLIENT_COPIES_MAX)),
            keys: Mutex::default(),
            running: Mutex::default(),
            halt: Mutex::default(),
        }
    }
}

impl ImportActivity {
    /// The imports whose passes this node runs, by the name of their bucket.
    pub fn running(&self) -> BTreeMap<String, RunningImport> {
        self.running.lock().clone()
    }

    /// Why this node cannot save the progress of the bucket's import.
    pub(crate) fn unsaved(&self, bucket: &str) -> Option<String> {
        self.running.lock().get(bucket)?.unsaved.clone()
    }

    pub(crate) fn attach(&self, backend: &Arc<Backend>) {
        self.backend.get_or_init(|| Arc::downgrade(backend));
    }

    pub(crate) fn admit_copy(&self, is_awaited: bool) -> Option<(Arc<Backend>, OwnedSemaphorePermit)> {
        if !is_awaited && self.client_copies.available_permits() <= CLIENT_COPIES_MAX / 2 {
            return None;
        }
        let permit = Arc::clone(&self.client_copies).try_acquire_owned().ok()?;
        Some((self.backend.get()?.upgrade()?, permit))
    }

    pub(crate) fn is_copying(&self, bucket: BucketId, key: &str) -> bool {
        self.keys.lock().contains_key(&(bucket, key.to_owned()))
    }

    pub(crate) async fn lock_key(&self, bucket: BucketId, key: &str) -> KeyGuard<'_> {
        let mut guard = KeyGuard {
            keys: &self.keys,
            name: (bucket, key.to_owned()),
            held: None,
        };
        let turn = Arc::clone(self.keys.lock().entry(guard.name.clone()).or_default());
        guard.held = Some(turn.lock_owned().await);
        guard
    }
}

impl Drop for KeyGuard<'_> {
    fn drop(&mut self) {
        self.held = None;
        let mut keys = self.keys.lock();
        if keys.get(&self.name).is_some_and(|turn| Arc::strong_count(turn) == 1) {
            keys.remove(&self.name);
        }
    }
}

//! Clean shutdown of a node, and how the next start judges the end of this run.
//!
//! A clean shutdown waits for one last sync, but only for a limited time. The sync may never come,
//! because the core panicked on the thread that syncs, or because the disk hangs. A supervisor
//! restarts a broken node only after its process has ended.
//!
//! An end without clean shutdown still counts as clean if the same kernel is running at the next
//! start: the kernel has every write that it was handed (rule D2). It does not count if the disk
//! lost some of them.

use std::sync::TryLockError;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use holdfast_core::node::EndCause;
use holdfast_core::types::storage::WriteSeq;
use holdfast_core::wire::effect::Effect;
use holdfast_store::{Engine, StoreFailure};

use super::driver::StoreEvents;
use super::{Core, RunningNode};

/// How long the last sync may take. Supervisors kill a process 40 s after its ports have closed
/// (`deploy/`), of which requests in progress may have had 20.
const LAST_SYNC_MAX: Duration = Duration::from_secs(15);
/// How long marking the end on a metadata device may take. It must fit into the same 40 s.
const END_MARK_MAX: Duration = Duration::from_secs(4);
/// How often to retry the lock of the core. An input takes microseconds, unless the disk blocks.
const LOCK_RETRY: Duration = Duration::from_millis(5);
/// How often a node whose disk has hung checks whether it answers again.
const THAW_POLL: Duration = Duration::from_millis(500);

/// Why a shutdown was not clean. No acknowledged write is lost.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StopError {
    /// The core panicked earlier, so its state cannot be trusted.
    #[error("the core panicked")]
    CorePanicked,
    /// A write to the disk has blocked the core for too long.
    #[error("the disk has blocked a write for {} s", LAST_SYNC_MAX.as_secs())]
    DiskBlocked,
    /// The disk did not confirm the last sync in time.
    #[error("the disk did not confirm it within {} s", LAST_SYNC_MAX.as_secs())]
    NotSynced,
    /// The disk or the store on it failed.
    #[error("{0}")]
    StoreFailed(StoreFailure),
}

impl RunningNode {
    /// Shuts down cleanly: takes no further input, tells the other members, syncs everything
    /// written, and marks the end as clean.
    ///
    /// After an error the process may end all the same. No acknowledged write is lost.
    pub async fn stop(&self) -> Result<(), StopError> {
        self.stop_because(EndCause::Operator).await
    }

    /// Like [`Self::stop`]. After a failure the members are not notified, so they consider this node down (rule K2).
    pub async fn stop_because(&self, cause: EndCause) -> Result<(), StopError> {
        self.inner.stopping.store(true, Ordering::Release);
        let mut last_effects = Vec::new();
        let begun = Instant::now();
        let seq = loop {
            if let Some(hang) = self.inner.store_events.hang() {
                return Err(StopError::StoreFailed(hang));
            }
            if let Some(seq) = self.stop_core(cause, &mut last_effects)? {
                break seq;
            }
            if begun.elapsed() > LAST_SYNC_MAX {
                return Err(StopError::DiskBlocked);
            }
            tokio::time::sleep(LOCK_RETRY).await;
        };
        last_effects
            .into_iter()
            .for_each(|effect| self.inner.apply_effect(effect));
        last_sync(&self.inner.store_events, seq).await?;
        let engine = self.inner.engine.clone();
        // Marking the end has a timeout: the end is clean without the mark, so a hung data disk must not delay it.
        let _ = tokio::time::timeout(END_MARK_MAX, tokio::task::spawn_blocking(move || engine.mark_end())).await;
        Ok(())
    }

    /// Why the store has stopped, if it has. It does not lock the core, which a hung disk may block.
    #[must_use]
    pub fn store_failure(&self) -> Option<StoreFailure> {
        self.inner.store_events.failure()
    }

    /// Waits until the disk operations that hang have returned (rule K3).
    pub async fn outlast_hang(&self) {
        while self.longest_disk_wait() >= THAW_POLL {
            tokio::time::sleep(THAW_POLL).await;
        }
    }
}

impl RunningNode {
    /// Stops the core, and returns its last write, or `None` if another thread holds the core's lock.
    fn stop_core(&self, cause: EndCause, last_effects: &mut Vec<Effect>) -> Result<Option<WriteSeq>, StopError> {
        let mut core = match self.inner.core.try_lock() {
            Ok(core) => core,
            Err(TryLockError::WouldBlock) => return Ok(None),
            // A core that has panicked may contradict its disk, so it must not mark this end as clean.
            Err(TryLockError::Poisoned(_)) => return Err(StopError::CorePanicked),
        };
        let Core { node, store, .. } = &mut *core;
        // The cause is checked again, because the disk may fail while a requested stop waits for running requests.
        let cause = if self.inner.engine.has_failed() {
            EndCause::Failure
        } else {
            cause
        };
        let seq = node.stop(self.inner.now(), cause, store, last_effects);
        self.inner.engine.sync_soon(seq);
        Ok(Some(seq))
    }
}

async fn last_sync(store: &StoreEvents, seq: WriteSeq) -> Result<(), StopError> {
    let synced = tokio::time::timeout(LAST_SYNC_MAX, store.wait(seq)).await;
    synced
        .map_err(|_| StopError::NotSynced)?
        .map_err(StopError::StoreFailed)
}

/// The id of the running kernel, by which the next start knows whether the end of this run can have
/// lost writes.
///
/// Zero never counts as the same kernel. It stands for a system that does not tell the id, and for
/// a disk that lost writes which this kernel had accepted, or that may have been mounted again (rule K3).
pub(super) fn kernel_id(engine: &Engine) -> [u8; 16] {
    if engine.may_have_lost_writes() {
        return [0; 16];
    }
    let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
    u128::from_str_radix(&digits, 16)
        .map(u128::to_be_bytes)
        .unwrap_or([0; 16])
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::PathBuf;
    use std::sync::Arc;

    use holdfast_core::types::storage::{Space, Storage};
    use holdfast_store::Completions;
    use tokio::net::TcpListener;

    use super::*;
    use crate::cluster::RootKey;
    use crate::founding::{NodeDescription, Registration, found_together};
    use crate::identity::NodeIdentity;
    use crate::runtime::{BODY_BYTES_MAX, ClusterSpec, RuntimeConfig};

    /// A cluster of one node.
    struct Alone {
        data: PathBuf,
        identity: NodeIdentity,
        listener: Arc<TcpListener>,
        store: holdfast_store::Options,
    }

    impl Alone {
        async fn found(name: &str) -> Self {
            let data = std::env::temp_dir().join(format!("holdfast-ending-{name}-{}", std::process::id()));
            let _ = fs::remove_dir_all(&data);
            fs::create_dir_all(&data).expect("a directory");
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
            let description = NodeDescription {
                name: "alone".into(),
                node_address: listener.local_addr().expect("bound").to_string(),
                s3_address: "127.0.0.1:9000".into(),
                rest_address: "127.0.0.1:9001".into(),
                zone: "z".into(),
                host: "h".into(),
                capacity_bytes: 1 << 30,
                is_witness: false,
            };
            let compose = |nodes: &[Registration]| {
                let (id, secret) = ("ROOT".to_owned(), "secret".to_owned());
                Ok(ClusterSpec::found(nodes, 4, RootKey { id, secret })?.encode())
            };
            let mut founded = found_together(vec![(data.clone(), description)], compose).expect("founded");
            Self {
                data,
                identity: founded.remove(0).identity,
                listener: Arc::new(listener),
                store: holdfast_store::Options::default(),
            }
        }

        async fn start(&self) -> RunningNode {
            loop {
                match RunningNode::start(self.config(), Arc::clone(&self.listener)).await {
                    Ok(node) => return node,
                    // The last task that holds the store ends a moment after the node.
                    Err(error) => assert!(error.to_string().contains("in use"), "{error}"),
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }

        fn config(&self) -> RuntimeConfig {
            RuntimeConfig {
                data: self.data.clone(),
                identity: self.identity.clone(),
                addresses: None,
                store: self.store.clone(),
                gc: Default::default(),
                repair_intervals: Default::default(),
                body_bytes_max: BODY_BYTES_MAX,
                disk_lost: None,
                join_secret_file: None,
                on_stop: Box::new(|_| {}),
                on_idle: Box::new(|| {}),
            }
        }
    }

    impl Drop for Alone {
        fn drop(&mut self) {
            let _ = fs::remove_dir_all(&self.data);
        }
    }

    /// A core that panicked must not mark its end as clean: nobody can trust its memory.
    #[tokio::test]
    async fn a_core_that_panicked_does_not_end_cleanly() {
        let alone = Alone::found("panicked").await;
        let node = alone.start().await;
        let inner = Arc::clone(&node.inner);
        let bug = std::thread::spawn(move || {
            let _core = inner.core.lock().expect("the first bug");
            panic!("as a bug in the core would");
        });
        assert!(bug.join().is_err());
        assert_eq!(node.stop().await, Err(StopError::CorePanicked));
    }

    /// After a panic on the thread that syncs, no sync comes. If the process waited for one for
    /// ever, no supervisor would restart it.
    #[tokio::test(start_paused = true)]
    async fn the_wait_for_the_last_sync_ends() {
        let store = StoreEvents::new(Arc::new(drop));
        assert_eq!(last_sync(&store, WriteSeq(1)).await, Err(StopError::NotSynced));
        store.synced(WriteSeq(1));
        assert_eq!(last_sync(&store, WriteSeq(1)).await, Ok(()));
    }

    /// A node whose disk failed must not look like one that was merely killed. It would use dots
    /// again that others know.
    #[tokio::test]
    async fn an_end_is_unclean_if_the_disk_lost_writes() {
        for (name, is_lost, is_worker) in [("killed", false, false), ("lost", true, false), ("worker", false, true)] {
            let mut alone = Alone::found(name).await;
            alone.store.distrusts_page_cache = is_worker;
            drop(alone.start().await);
            let note = alone.data.join("store/LOSS");
            if is_lost {
                fs::write(&note, "").expect("written");
            }
            let node = alone.start().await;
            let row = node.inner.lock_core().store.get(Space::Meta, b"identity");
            let row = row.expect("readable").expect("there");
            // Row format in docs/internals/format.md: the number of this start, then that of the last start
            // after an unclean end.
            let (boot, unclean_boot) = (&row[9..17], &row[17..25]);
            assert_eq!(boot == unclean_boot, is_lost || is_worker);
            assert!(!note.exists(), "the node has taken note of it");
        }
    }
}

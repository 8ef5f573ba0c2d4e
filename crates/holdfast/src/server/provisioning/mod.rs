//! Sets up what the settings ask of the cluster, before clients are served.
//!
//! `registry.rs` writes secrets, defaults, webhooks, and the first buckets and key. `bucket_directories.rs` makes buckets
//! of directories, which `directory_watch.rs` notices. `import.rs` fills the store from a directory, and
//! `receipt.rs` notices that the directory has changed since.
//!
//! **Invariant:** every start tries every step, because a node may be killed between its founding and any of them. So a
//! step that is done changes nothing, and does not undo what an operator has changed since.

pub mod bucket_directories;
mod directory_watch;
pub mod import;
pub mod receipt;
mod registry;

use std::convert::Infallible;
use std::time::Duration;

use holdfast_node::runtime::RunningNode;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tracing::warn;

use crate::config::{Provisioning, ServerConfig};
use bucket_directories::DirectoryBuckets;

/// How long a start keeps its ports closed to create the first buckets and key, which clients expect at once.
const FIRST_ENTRIES_WITHIN: Duration = Duration::from_secs(5);
/// How long a start keeps its ports closed if there is more to set up than the first buckets and key. The wait is
/// limited, because a node without a majority must still accept the operator's commands.
const PROVISIONED_WITHIN: Duration = Duration::from_secs(30);
const MAJORITY_POLL_MIN: Duration = Duration::from_millis(10);
const RETRY_MIN: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// Owns the background tasks that set up the cluster. They end when it is dropped.
pub struct Provisioner {
    tasks: JoinSet<Infallible>,
    /// Signals that the buckets may be created. An import must come first, because it skips buckets that exist.
    allow_buckets: Option<oneshot::Sender<()>>,
    done: Option<oneshot::Receiver<()>>,
    patience: Duration,
}

impl Provisioner {
    /// Starts the set-up, and waits for the steps that precede an import. After a timeout they go on in the background.
    pub async fn start(config: &ServerConfig, node: &RunningNode) -> Self {
        let (allow_buckets, buckets_allowed) = oneshot::channel();
        let (note_settings, has_settings) = oneshot::channel();
        let (note_done, done) = oneshot::channel();
        let is_plain = config.provisioning == Provisioning::default();
        let mut provisioner = Self {
            tasks: JoinSet::new(),
            allow_buckets: Some(allow_buckets),
            done: Some(done),
            patience: if is_plain {
                FIRST_ENTRIES_WITHIN
            } else {
                PROVISIONED_WITHIN
            },
        };
        let (own_config, node) = (config.clone(), node.clone());
        provisioner.tasks.spawn(async move {
            let (config, node) = (&own_config, &node);
            if !is_plain {
                await_majority(node).await;
            }
            let mut pause = RETRY_MIN;
            while let Err(error) = registry::apply_settings(config, node).await {
                warn!(%error, "the secrets, defaults and webhooks of the settings cannot be stored yet, trying again");
                back_off(&mut pause).await;
            }
            let _ = note_settings.send(());
            let _ = buckets_allowed.await;
            while let Err(error) = registry::create_first_entries(config, node).await {
                warn!(%error, "the first buckets and the first key cannot be created yet, trying again");
                back_off(&mut pause).await;
            }
            match DirectoryBuckets::open(config, node) {
                Some(directories) => directories.follow(note_done).await,
                None => {
                    drop(note_done);
                    std::future::pending().await
                }
            }
        });
        if config.provisioning.import.is_some() {
            let _ = tokio::time::timeout(provisioner.patience, has_settings).await;
        } else {
            provisioner.create_buckets().await;
        }
        provisioner
    }

    /// Creates the first buckets and key, and waits for them up to a timeout. Later calls return at once.
    pub async fn create_buckets(&mut self) {
        if let Some((allow_buckets, done)) = self.allow_buckets.take().zip(self.done.take()) {
            let _ = allow_buckets.send(());
            let _ = tokio::time::timeout(self.patience, done).await;
        }
    }
}

/// Waits until a majority answers. Scripts take the first ready line or probe as final and do not retry, but with
/// nothing left to set up, one disk's worker is ready a moment before the other workers answer it.
async fn await_majority(node: &RunningNode) {
    let mut pause = MAJORITY_POLL_MIN;
    while node.client().buckets().await.is_err() {
        back_off(&mut pause).await;
    }
}

async fn back_off(pause: &mut Duration) {
    tokio::time::sleep(*pause).await;
    *pause = (*pause * 2).min(RETRY_MAX);
}

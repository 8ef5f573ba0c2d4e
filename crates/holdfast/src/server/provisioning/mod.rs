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

/// How long the ports stay closed for the first buckets and key, which clients expect at once.
const FIRST_ENTRIES_WITHIN: Duration = Duration::from_secs(5);
/// The same if there is more to set up. There is a limit, because a node without a majority must still take the
/// operator's commands.
const PROVISIONED_WITHIN: Duration = Duration::from_secs(30);
const MAJORITY_POLL_MIN: Duration = Duration::from_millis(10);
const RETRY_MIN: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// Owns the tasks, which end when it is dropped.
pub struct Provisioner {
    tasks: JoinSet<Infallible>,
    /// Lets the buckets be created. An import must come first, because it takes no bucket that exists.
    allow_buckets: Option<oneshot::Sender<()>>,
    done: Option<oneshot::Receiver<()>>,
    patience: Duration,
}

impl Provisioner {
    /// Returns once the cluster has all that it can have before an import, or after a timeout. It goes on trying then.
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

    /// Returns once the rest is set up, or after a timeout. Later calls return at once.
    pub async fn create_buckets(&mut self) {
        if let Some((allow_buckets, done)) = self.allow_buckets.take().zip(self.done.take()) {
            let _ = allow_buckets.send(());
            let _ = tokio::time::timeout(self.patience, done).await;
        }
    }
}

/// Scripts take the first line or probe for a store that serves, and do not retry. But when nothing is left to set up,
/// the worker of one disk is ready a moment before the others answer it.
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

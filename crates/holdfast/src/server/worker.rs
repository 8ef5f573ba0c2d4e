//! What a node gets from the launcher that started it, and what it reports back (rule K4).

use std::net::UdpSocket;
use std::path::PathBuf;
use std::sync::Arc;

use holdfast_api::frontends::OwnMetrics;
use holdfast_api::http::WorkerConfig;
use holdfast_node::founding::JoinToken;
use holdfast_node::runtime::RunningNode;
use holdfast_status::host_disks::{IdleCause, IdleDisk};
use holdfast_store::StoreFailure;
use tokio::sync::{oneshot, watch};

/// The link of a node to its launcher.
pub struct Worker {
    pub gossip: UdpSocket,
    pub frontends: WorkerConfig,
    /// The directories of this machine that have no worker.
    pub idle: watch::Receiver<Vec<IdleDisk>>,
    pub on_progress: Arc<dyn Fn(NodeProgress) + Send + Sync>,
}

/// How far the node of a worker has come.
pub enum NodeProgress {
    /// The node founds a cluster, with which the other workers register by this token.
    Founding(JoinToken),
    /// The node's store is open, and it talks to other members.
    Running(RunningNode),
    /// The node accepts clients as soon as the sender fires. The text is the cluster's default erasure code.
    Opening(OwnMetrics, Option<String>, oneshot::Sender<()>),
    /// The node accepts no more clients.
    Closed,
    /// The node's disk hangs. Every thread of the runtime may be blocked, so the callback must end the process itself.
    Hung(StoreFailure),
    /// The node has stopped by itself, and has not ended in time. The callback must end the process for a restart.
    StopOverdue,
}

impl Worker {
    pub fn report(&self, progress: NodeProgress) {
        (self.on_progress)(progress);
    }

    /// Keeps the node informed of the idle directories that it may read (rule R6), until the launcher ends.
    pub fn offer_idle_disks(&self, node: RunningNode) -> impl Future<Output = ()> + use<> {
        // Leaves out hung disks, because a read of one would keep this process from exiting.
        let may_be_read =
            |disk: &&IdleDisk| !matches!(disk.cause, IdleCause::Hung | IdleCause::NotMounted | IdleCause::Waiting);
        let mut idle = self.idle.clone();
        idle.mark_changed();
        async move {
            while idle.changed().await.is_ok() {
                let disks = idle.borrow_and_update().clone();
                node.set_read_only_disks(
                    disks
                        .iter()
                        .filter(may_be_read)
                        .map(|disk| PathBuf::from(&disk.path))
                        .collect(),
                );
            }
        }
    }

    /// Waits until the launcher has stopped refusing clients, or it would close connections meant for this node.
    pub async fn open(&self, metrics: OwnMetrics, code: Option<String>) {
        let (opened, is_open) = oneshot::channel();
        self.report(NodeProgress::Opening(metrics, code, opened));
        let _ = is_open.await;
    }
}

//! Why a node did not start.

use std::path::PathBuf;

use holdfast_store::StoreFailure;

use super::cluster_spec::ClusterFileError;
use crate::identity::IdentityError;
use crate::tls::CredentialsError;

/// Why a node did not start. Nothing runs after such an error.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory cannot be used.
    #[error("{0}")]
    Store(holdfast_store::OpenError),
    /// The cluster file is damaged or of another version.
    #[error("{0}")]
    ClusterFile(ClusterFileError),
    /// The store is missing, though this node had one.
    #[error("{} is missing, though this node had a store", .0.display())]
    StoreMissing(PathBuf),
    /// The identity directory cannot be read or written.
    #[error("{0}")]
    Identity(IdentityError),
    /// The node's own state in its store cannot be read.
    #[error("the node's own state in its store cannot be read")]
    NodeState,
    /// This node is no longer a member (rule G4).
    #[error("this node was removed from its cluster, and its data are no longer used")]
    Removed,
    /// The disk did not confirm its first write.
    #[error("{0}")]
    Sync(StoreFailure),
    /// The socket of the node port cannot be used.
    #[error("the node port cannot be used: {0}")]
    NodePort(std::io::Error),
    /// The node's certificate or key cannot be used.
    #[error("{0}")]
    Credentials(CredentialsError),
    /// The UDP port for gossip cannot be opened.
    #[error("cannot open the UDP port {address}: {error}")]
    Gossip {
        /// The address of the node port.
        address: std::net::SocketAddr,
        error: std::io::Error,
    },
}

impl StartError {
    /// Whether the start may succeed once the disk has room.
    #[must_use]
    pub const fn is_disk_full(&self) -> bool {
        matches!(
            self,
            Self::Store(holdfast_store::OpenError::DiskFull { .. })
                | Self::Sync(StoreFailure { is_disk_full: true, .. })
        )
    }
}

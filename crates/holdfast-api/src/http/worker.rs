//! What the front ends need in a worker, which is one of several processes behind the same ports (rule K4).

use std::net::TcpListener;
use std::pin::Pin;
use std::sync::Arc;

/// The sockets that a launcher has opened for a worker, and a handle to query the other workers.
#[derive(Clone)]
pub struct WorkerConfig {
    /// The S3 port, from which all workers accept.
    pub s3: Arc<TcpListener>,
    /// The REST port, from which all workers accept.
    pub rest: Arc<TcpListener>,
    /// The REST port of this worker alone.
    pub own_rest: Arc<TcpListener>,
    /// The other workers of the same launcher.
    pub siblings: Arc<dyn Siblings>,
}

impl std::fmt::Debug for WorkerConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WorkerConfig").finish_non_exhaustive()
    }
}

/// The name of each worker's member, with its metrics page.
pub type SiblingPages = Vec<(String, String)>;

/// The other workers of the same launcher.
pub trait Siblings: Send + Sync + 'static {
    /// Fetches the other workers' metrics pages. A worker that does not answer within a few seconds is left out.
    fn metrics(&self) -> Pin<Box<dyn Future<Output = SiblingPages> + Send + '_>>;
}

//! A read-only S3 store that serves a MinIO volume. It answers the requests of an import, and few others.
//!
//! **Invariants.** Every request must be signed with the store's random key. What cannot be read is left out of
//! listings and recorded, and a get of it is refused. So the import neither copies it nor treats it as deleted (rule
//! M7), and the caller must check [`VolumeStore::flaws`] before it finishes the import.
//!
//! **Weak**: there is no TLS.

// Layer: what all requests share.
mod contents;

// Layer: the answers.
mod listing;
mod objects;

// Layer: requests and connections.
mod requests;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_s3::encoding::binary::hex;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::flaw::VolumeFlaw;
use crate::survey::BucketSurvey;
use crate::volume::MinioVolume;
use contents::StoreContents;

/// How long an idle connection stays open. It is longer than the cluster keeps one, so that the cluster never sends a
/// request on a closing connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// The pause after a failed `accept`, such as for a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A running S3 server for a MinIO volume. Dropping it closes the port and all connections.
pub struct VolumeStore {
    pub address: SocketAddr,
    contents: Arc<StoreContents>,
    _listener: JoinSet<()>,
}

impl VolumeStore {
    pub const KEY_ID: &str = "volume";

    /// Serves the surveyed buckets, on the caller's runtime. `content_type` guesses the type of an object that has none
    /// from its key.
    pub async fn start(
        volume: MinioVolume,
        buckets: BTreeMap<String, BucketSurvey>,
        content_type: fn(&str) -> &'static str,
        address: SocketAddr,
    ) -> io::Result<Self> {
        let listener = TcpListener::bind(address).await?;
        let mut secret = [0; 20];
        getrandom::fill(&mut secret).map_err(|error| io::Error::other(error.to_string()))?;
        let contents = Arc::new(StoreContents::new(volume, buckets, content_type, hex(&secret)));
        let (address, mut task) = (listener.local_addr()?, JoinSet::new());
        task.spawn(serve(listener, Arc::clone(&contents)));
        Ok(Self {
            address,
            contents,
            _listener: task,
        })
    }

    #[must_use]
    pub fn secret(&self) -> &str {
        &self.contents.secret
    }

    /// The flaws that requests have met, each with its `BUCKET/KEY`. For encrypted, compressed and tiered objects,
    /// which may be millions, there is one example of each kind in each bucket.
    #[must_use]
    pub fn flaws(&self) -> Vec<(String, VolumeFlaw)> {
        self.contents.flaws()
    }
}

async fn serve(listener: TcpListener, contents: Arc<StoreContents>) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((socket, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        // Ignores a failure to set `TCP_NODELAY`, without which answers are only slower.
        let _ = socket.set_nodelay(true);
        let contents = Arc::clone(&contents);
        let service = service_fn(move |request: http::Request<_>| {
            requests::respond(Arc::clone(&contents), request.into_parts().0)
        });
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT);
        connections.spawn(builder.serve_connection(TokioIo::new(socket), service));
    }
}

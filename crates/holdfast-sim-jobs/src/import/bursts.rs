//! A link that buffers some responses and releases them in a burst. The waiting requests then resume together, and hit
//! race windows inside the cluster that are only a millisecond wide.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use holdfast_remote::{BodyPieces, RemoteError, RemoteTransport};
use holdfast_sim::rng::Rng;
use http::{Request, Response};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::simulation::Simulation;

pub(super) struct BurstyLink {
    to: Arc<dyn RemoteTransport>,
    rng: Mutex<Rng>,
    held_per_mille: u64,
    burst: Notify,
}

impl BurstyLink {
    pub(super) fn start(sim: Simulation, to: Arc<dyn RemoteTransport>) -> Arc<Self> {
        let mut rng = sim.rng();
        let link = Arc::new(Self {
            to,
            rng: Mutex::new(sim.rng()),
            held_per_mille: *rng.pick(&[0, 100, 250]),
            burst: Notify::new(),
        });
        let released = Arc::clone(&link);
        tokio::spawn(async move {
            loop {
                sim.sleep_ms(rng.between(100, 1_000)).await;
                released.burst.notify_waiters();
            }
        });
        link
    }
}

impl RemoteTransport for BurstyLink {
    fn exchange(&self, request: Request<BodyPieces>) -> BoxFuture<'_, Result<Response<BodyPieces>, RemoteError>> {
        Box::pin(async move {
            let answer = self.to.exchange(request).await;
            let is_held = self.rng.lock().per_mille(self.held_per_mille);
            if is_held {
                self.burst.notified().await;
            }
            answer
        })
    }
}

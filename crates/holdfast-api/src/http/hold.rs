//! Keeps clients waiting while a program fills the store, so that none of them sees it empty.
//!
//! Only liveness probes are answered meanwhile, or an orchestrator would kill the server. Other requests wait instead of
//! failing, because many scripts start at the first successful probe, and do not retry.

use std::io;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::Request;
use http::header::AUTHORIZATION;
use tokio::sync::watch;

use super::ShutdownSignal;

/// The paths of liveness probes, which are never delayed. With a query or a signature, they name objects instead.
const LIVENESS_PATHS: [&str; 2] = ["/health/live", "/minio/health/live"];

/// Holds back the requests of some ports until it is released. Clones share the state.
#[derive(Clone, Default)]
pub struct RequestHold {
    is_released: watch::Sender<bool>,
}

impl RequestHold {
    /// Lets the waiting requests and all later ones pass.
    pub fn release(&self) {
        self.is_released.send_replace(true);
    }

    pub(crate) fn is_released(&self) -> bool {
        *self.is_released.borrow()
    }

    /// The future that delays this request, if any. It fails if the server stops first, which closes the connection.
    pub(crate) fn delay<B>(
        &self,
        request: &Request<B>,
        stopping: &ShutdownSignal,
    ) -> Option<BoxFuture<'static, io::Result<()>>> {
        let is_probe = request.method().is_safe()
            && LIVENESS_PATHS.contains(&request.uri().path())
            && request.uri().query().is_none()
            && !request.headers().contains_key(AUTHORIZATION);
        if is_probe || self.is_released() {
            return None;
        }
        let (mut changes, stopped) = (self.is_released.subscribe(), stopping.requested());
        let released = async move { changes.wait_for(|is_released| *is_released).await.is_ok() };
        let waiting = async move {
            tokio::select! {
                true = released => Ok(()),
                () = stopped => Err(io::Error::from(io::ErrorKind::ConnectionAborted)),
            }
        };
        Some(waiting.boxed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_liveness_probes_pass_and_a_stop_lets_no_request_in() {
        let (hold, stopping) = (RequestHold::default(), ShutdownSignal::default());
        let delay = |target: &str| hold.delay(&Request::get(target).body(()).expect("valid"), &stopping);
        assert!(delay("/minio/health/live").is_none() && delay("/health/live").is_none());
        for target in ["/", "/minio/health/ready", "/minio/health/live?uploads"] {
            assert!(delay(target).expect(target).now_or_never().is_none(), "{target}");
        }
        let waiting = delay("/").expect("held");
        hold.release();
        assert!(waiting.await.is_ok() && delay("/").is_none());

        let hold = RequestHold::default();
        let waiting = hold.delay(&Request::new(()), &stopping).expect("held");
        stopping.request();
        assert!(waiting.await.is_err());
    }
}

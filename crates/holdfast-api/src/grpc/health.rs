//! The standard health service `grpc.health.v1`. It reports the same as `/health/ready`.

use std::sync::Arc;
use std::time::Duration;

use futures_core::stream::BoxStream;
use futures_util::{StreamExt, stream};
use holdfast_objects::backend::Backend;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use crate::http::ShutdownSignal;

/// The service names that clients may ask for. Each is as healthy as the node.
const SERVICES: [&str; 5] = [
    "",
    "holdfast.v1.Buckets",
    "holdfast.v1.Objects",
    "holdfast.v1.Versions",
    "holdfast.v1.Cluster",
];

/// How often a `Health.Watch` call polls the node's readiness. Without such a call, nothing polls.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Service(pub(super) Arc<Backend>);

impl Service {
    fn status(&self, service: &str) -> Option<ServingStatus> {
        SERVICES.contains(&service).then(|| serving(&self.0))
    }
}

fn serving(backend: &Backend) -> ServingStatus {
    match backend.ready() {
        Ok(()) => ServingStatus::Serving,
        Err(_) => ServingStatus::NotServing,
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}

#[tonic::async_trait]
impl Health for Service {
    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn check(&self, request: Request<HealthCheckRequest>) -> Result<Response<HealthCheckResponse>, Status> {
        let is_stopping = request.extensions().get().is_some_and(ShutdownSignal::is_announced);
        match self.status(&request.into_inner().service) {
            Some(_) if is_stopping => Ok(Response::new(response(ServingStatus::NotServing))),
            Some(status) => Ok(Response::new(response(status))),
            None => Err(Status::not_found("the service does not exist")),
        }
    }

    /// Streams each change of health. An unknown service gets `SERVICE_UNKNOWN` and no error, as the protocol demands.
    async fn watch(&self, request: Request<HealthCheckRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let stopping = request.extensions().get::<ShutdownSignal>().cloned();
        let statuses = match self.status(&request.into_inner().service) {
            None => stream::iter([Ok(response(ServingStatus::ServiceUnknown))])
                .chain(stream::pending())
                .boxed(),
            Some(_) => changes(Arc::clone(&self.0)),
        };
        let Some(stopping) = stopping else {
            return Ok(Response::new(statuses));
        };
        let farewell = stream::iter([Ok(response(ServingStatus::NotServing))]);
        // The stream stays open until the port closes, because clients renew a watch that ends.
        let silence = stream::pending().take_until(stopping.requested());
        let statuses = statuses.take_until(stopping.announced()).chain(farewell).chain(silence);
        Ok(Response::new(statuses.boxed()))
    }
}

/// Streams the node's current serving status, then each change.
fn changes(backend: Arc<Backend>) -> BoxStream<'static, Result<HealthCheckResponse, Status>> {
    let state = (backend, None);
    stream::unfold(state, |(backend, last)| async move {
        loop {
            let now = serving(&backend);
            if last != Some(now) {
                return Some((Ok(response(now)), (backend, Some(now))));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })
    .boxed()
}

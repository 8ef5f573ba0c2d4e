//! Health checks for load balancers. They need no credentials.

use axum::extract::{Extension, State};
use holdfast_client::types::status::{ProblemJson, Success};
use holdfast_objects::server::NotReady;
use http::StatusCode;
use serde::Serialize;
use utoipa::ToSchema;

use crate::http::ShutdownSignal;
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::App;

/// The check passed
#[derive(Serialize, ToSchema)]
pub(crate) struct Healthy {
    status: Success,
}

const HEALTHY: SortedJson<Healthy> = SortedJson(Healthy {
    status: Success::Success,
});

/// Check whether the process runs
#[utoipa::path(
    get, path = "/health/live", operation_id = "live", tag = "health", security(()),
    responses((status = 200, description = "The process runs", body = Healthy))
)]
pub(crate) async fn live() -> SortedJson<Healthy> {
    HEALTHY
}

/// Check whether the node can serve requests
#[utoipa::path(
    get, path = "/health/ready", operation_id = "ready", tag = "health", security(()),
    responses(
        (status = 200, description = "The node can serve requests", body = Healthy),
        (status = 503, description = "The node cannot serve requests. `message` has the reason", body = ProblemJson,
            headers(("Retry-After" = String, description = "Seconds to wait before a retry"))),
    )
)]
pub(crate) async fn ready(
    State(app): App,
    Extension(stopping): Extension<ShutdownSignal>,
) -> ApiResult<SortedJson<Healthy>> {
    if stopping.is_announced() {
        return Err(Problem::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "not_ready",
            "this process is shutting down",
            "send requests to another node or gateway",
        ));
    }
    app.backend.ready().map_err(|reason| {
        Problem::new(
            StatusCode::SERVICE_UNAVAILABLE,
            if reason == NotReady::ClockOff {
                "clock_off"
            } else {
                "not_ready"
            },
            match reason {
                NotReady::DiskHangs | NotReady::DiskFailed => {
                    format!("{reason}: {}", app.watch.state().own_path().unwrap_or_default())
                }
                _ => reason.to_string(),
            },
            reason.advice(),
        )
    })?;
    Ok(HEALTHY)
}

//! Answers the requests that only MinIO defines, for deployments and tools that were set up for it.
//!
//! Their paths are also those of objects in a bucket named `minio`. So a probe counts only without a
//! signature, and the admin API only from MinIO's admin client or while there is no such bucket.

use std::sync::LazyLock;

use axum::Json;
use axum::body::Body;
use axum::response::IntoResponse;
use holdfast_node::peer::LogLimiter;
use holdfast_objects::server::NotReady;
use holdfast_s3::error::ErrorCode::{NotImplemented, ServiceUnavailable};
use holdfast_s3::error::S3Result;
use holdfast_s3::operation::minio::{USE_IMPORT, replication_header};
use holdfast_s3::request::S3Head;
use http::header::USER_AGENT;
use http::{Method, Response};

use super::S3App;
use crate::http::{ConnectionInfo, RequestInfo};

const BUCKET: &str = "minio";
const REPLICATE: &str = "holdfast bucket set BUCKET --replicate-to REMOTE/BUCKET";

/// Maps a word in the name of a MinIO admin call to the Holdfast command that does the same.
const COMMANDS: [(&str, &str); 11] = [
    ("remote-target", REPLICATE),
    ("replication", REPLICATE),
    ("quota", "holdfast bucket set BUCKET --quota SIZE"),
    ("idp-config", "holdfast oidc"),
    ("polic", "holdfast key rights"),
    ("user", "holdfast key"),
    ("account", "holdfast key"),
    ("access-key", "holdfast key"),
    ("group", "holdfast role"),
    ("heal", "holdfast repair"),
    ("info", "holdfast cluster status"),
];

impl S3App {
    /// Returns `None` if the request is an ordinary S3 request.
    pub(super) async fn answer_as_minio(
        &self,
        request: &S3Head,
        connection: &ConnectionInfo,
        note: &RequestInfo,
    ) -> S3Result<Option<Response<Body>>> {
        if request.head.method == Method::GET && request.key.is_empty() && request.parameter("events").is_some() {
            return Err(NotImplemented.because(
                "Listening for events is not implemented by this server. Have them sent to a webhook: see \
                 `holdfast webhook --help`.",
            ));
        }
        if request.bucket != BUCKET || request.is_virtual_hosted() {
            return Ok(None);
        }
        if let Some(probe @ ("live" | "ready" | "cluster" | "cluster/read")) = request.key.strip_prefix("health/")
            && matches!(request.head.method, Method::GET | Method::HEAD)
            && request.is_anonymous()
        {
            note.identify("Health", None);
            return self.probe(probe, request, connection).map(Some);
        }
        let versioned = request
            .key
            .strip_prefix("admin/v")
            .and_then(|rest| rest.split_once('/'));
        let Some((_, call)) = versioned.filter(|(version, _)| version.parse::<u8>().is_ok()) else {
            return Ok(None);
        };
        let is_admin_client = request.header(USER_AGENT).is_some_and(|agent| agent.contains("madmin"));
        if is_admin_client || matches!(Box::pin(self.backend.has_bucket(BUCKET)).await, Ok(false)) {
            note.identify("MinioAdmin", None);
            return Ok(Some(no_admin_api(call)));
        }
        Ok(None)
    }

    fn probe(&self, probe: &str, request: &S3Head, connection: &ConnectionInfo) -> S3Result<Response<Body>> {
        // A 200 would tell an orchestrator that it may stop this node.
        if request.parameter("maintenance") == Some("true") {
            return Err(NotImplemented
                .because("This probe cannot tell whether a node may be stopped. Use `holdfast cluster status`."));
        }
        match (probe, self.backend.ready()) {
            ("live", _) => Ok(Response::default()),
            _ if connection.stopping.is_announced() => {
                Err(ServiceUnavailable.because("This process is shutting down. Use another node or gateway."))
            }
            (_, Ok(())) | ("cluster/read", Err(NotReady::DiskFull)) => Ok(Response::default()),
            (_, Err(reason)) => Err(ServiceUnavailable.because(format!("Not ready: {reason}; {}.", reason.advice()))),
        }
    }
}

/// MinIO shows only `FAILED` for a refused replication, and its HEAD gets no message, so the log must give the reason.
pub(super) fn log_replication_attempt(request: &S3Head) {
    static LIMITER: LazyLock<LogLimiter> = LazyLock::new(LogLimiter::default);
    if replication_header(request).is_some()
        && let Some(left_out) = LIMITER.allow("replication")
    {
        tracing::warn!(bucket = request.bucket, left_out, "{USE_IMPORT}");
    }
}

/// An error as madmin-go decodes it. mc prints the message.
fn no_admin_api(call: &str) -> Response<Body> {
    let known = COMMANDS.iter().find(|(word, _)| call.contains(word));
    let command = known.map_or("holdfast --help", |(_, command)| command);
    let error = serde_json::json!({
        "Code": NotImplemented.name(),
        "Message": format!("This is Holdfast, which does not have MinIO's admin API. Use `{command}`"),
    });
    (NotImplemented.status(), Json(error)).into_response()
}

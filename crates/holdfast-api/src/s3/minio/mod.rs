//! Answers the requests that only MinIO defines, for deployments and tools that were set up for it.
//!
//! Their paths are also those of objects in a bucket named `minio`. So a probe counts only without a
//! signature, and the admin API only from MinIO's admin client or while there is no such bucket.
//!
//! The admin API only translates to users, groups, policies, keys, quotas and webhooks. `admission`
//! authenticates a request, `calls` names its handler, and `service` runs that, with the help of `sealing` and `queue`
//! if a body is encrypted.

mod admission;
mod calls;
mod config_line;
mod errors;
mod input;
mod policies;
mod queue;
mod sealing;
mod service;
mod service_accounts;
mod settings;
mod users;

use std::sync::Once;

use axum::body::Body;
use holdfast_objects::server::NotReady;
use holdfast_s3::error::ErrorCode::{NoSuchBucket, NotImplemented, ServiceUnavailable};
use holdfast_s3::error::S3Result;
use holdfast_s3::request::S3Head;
use http::{Method, Response};
use tracing::warn;

use super::S3App;
use crate::http::{ConnectionInfo, RequestInfo};
pub(super) use service::MinioAdmin;

const BUCKET: &str = "minio";
/// How the paths of the three versions of MinIO's metrics begin.
const METRICS_PATHS: [&str; 3] = ["prometheus/metrics", "v2/metrics/", "metrics/v3"];

impl S3App {
    /// Answers MinIO's health probes, and refuses to listen for events. Returns `None` for any other request.
    pub(super) fn answer_as_minio(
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
        Ok(None)
    }

    /// Tells Prometheus where the metrics are. They are not served at MinIO's paths, because a scrape would succeed
    /// while every alert on MinIO's series stayed silent.
    pub(super) async fn refuse_minio_scrape(&self, request: &S3Head) -> S3Result<()> {
        static LOGGED: Once = Once::new();
        let is_scrape = request.bucket == BUCKET
            && !request.is_virtual_hosted()
            && METRICS_PATHS.iter().any(|path| request.key.starts_with(path));
        if !is_scrape || !matches!(Box::pin(self.backend.has_bucket(BUCKET)).await, Ok(false)) {
            return Ok(());
        }
        // Logs the advice once, because Prometheus shows only the status of a response.
        LOGGED.call_once(|| {
            warn!(
                "a client asks for MinIO's metrics. Holdfast's have other names: scrape /metrics at the port of REST and \
                 the console, which --rest-bind or --console-address sets"
            );
        });
        let url = self.rest_port.url(&request.head.headers, &request.head.uri);
        Err(NoSuchBucket.because(format!(
            "This is Holdfast, whose metrics have other names than MinIO's. Scrape {url}/metrics, at the port of the console."
        )))
    }

    fn probe(&self, probe: &str, request: &S3Head, connection: &ConnectionInfo) -> S3Result<Response<Body>> {
        // Refuses the maintenance probe, because a 200 would tell an orchestrator that it may stop this node.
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

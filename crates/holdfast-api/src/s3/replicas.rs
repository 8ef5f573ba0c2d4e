//! The requests by which another cluster lists and fills a replica (rule M12). They are Holdfast's own, so the table of
//! S3's operations lacks them. They use this port, because a remote has only an S3 address.
//!
//! **Invariant**: no byte of a body is read before its client has been authorized.

use axum::body::Body;
use axum::response::IntoResponse;
use futures_util::{StreamExt, stream};
use holdfast_node::clock::unix_ms;
use holdfast_objects::features::portable::FrameSource;
use holdfast_objects::features::portable::receive::receipt_frames;
use holdfast_objects::features::replication::replicas::ReplicaAccess;
use holdfast_s3::error::ErrorCode::{InvalidRequest, MethodNotAllowed};
use holdfast_s3::error::S3Result;
use holdfast_s3::portable::{CONTENT_TYPE, REPLICA_PARAMETER, VersionFrame, encode_frames};
use holdfast_s3::request::S3Head;
use holdfast_s3::signature::SignedPayload;
use http::{Method, Response, header};
use http_body_util::BodyDataStream;

use super::S3App;
use super::admission::Arrival;
use crate::http::{RequestBody, answer_costly};

/// Returns a replica operation's name for logs and metrics, or `None` for an ordinary S3 request.
pub(super) fn operation_of(request: &S3Head) -> S3Result<Option<&'static str>> {
    if request.bucket.is_empty() || !request.key.is_empty() || request.parameter(REPLICA_PARAMETER).is_none() {
        return Ok(None);
    }
    match request.head.method {
        Method::GET => Ok(Some("ListReplica")),
        Method::POST => Ok(Some("WriteReplica")),
        _ => Err(MethodNotAllowed.because("A replica is listed by GET, and written by POST.")),
    }
}

impl S3App {
    pub(super) async fn serve_replica(
        &self,
        arrival: Arrival<'_>,
        request: S3Head,
        body: RequestBody,
    ) -> S3Result<Response<Body>> {
        let signature = request.signature(&self.endpoint, unix_ms() / 1000)?;
        let (caller, payload) = self.signer(&arrival, &signature).await?;
        self.begin(&arrival, &caller, &request).await?;
        let mut replica = ReplicaAccess::open(&self.backend, &caller, &request.bucket).await?;
        if request.head.method == Method::GET {
            let list = async {
                let [prefix, after] = ["prefix", "after"].map(|name| request.parameter(name).unwrap_or_default());
                let page = replica.list(prefix, after).await?;
                Ok(answer(page.into_frames()).await)
            };
            return Box::pin(answer_costly(&self.backend.fairness, caller.tenant(), true, list)).await;
        }
        // Refuses a signed payload: versions are stored while the body arrives, so its hash would be checked too late.
        if !matches!(payload, SignedPayload::Unsigned) {
            return Err(
                InvalidRequest.because("Send a stream of versions with x-amz-content-sha256: UNSIGNED-PAYLOAD.")
            );
        }
        let receipts = replica.write(FrameSource::new(BodyDataStream::new(body))).await?;
        Ok(answer(receipt_frames(receipts)).await)
    }
}

/// Encodes frames into a response of known length, so that its memory can be charged to the client.
async fn answer(frames: impl Iterator<Item = VersionFrame> + Send) -> Response<Body> {
    let pieces: Vec<_> = encode_frames(stream::iter(frames)).collect().await;
    ([(header::CONTENT_TYPE, CONTENT_TYPE)], pieces.concat()).into_response()
}

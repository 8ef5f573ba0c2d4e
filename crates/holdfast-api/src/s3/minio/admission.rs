//! Takes a request of MinIO's admin API from its head to its response.
//!
//! **Invariant**: no body is read, and no key is derived, before the client is authenticated and authorized.

use axum::body::Body;
use futures_util::TryStreamExt;
use holdfast_node::clock::unix_ms;
use holdfast_objects::access::RequestSource;
use holdfast_objects::access::tickets::LONG_REQUESTS;
use holdfast_s3::body::{BodyKind, DeclaredBody};
use holdfast_s3::encoding::headers;
use holdfast_s3::error::ErrorCode::{MaxMessageLengthExceeded, NotImplemented};
use holdfast_s3::error::S3Result;
use holdfast_s3::request::S3Head;
use http::{Response, StatusCode};
use tokio::time::timeout;

use super::BUCKET;
use super::calls::{CALLS, SET_CONFIG};
use super::errors::{MinioError, MinioResult};
use super::service::{AdminAnswer, AdminRequest};
use crate::http::{BodyError, ConnectionInfo, RequestBody, RequestInfo};
use crate::s3::S3App;
use crate::s3::admission::Arrival;
use crate::s3::body::DecodedBody;
use crate::s3::memory_budget::RECEIVE_WITHIN;

const VERSION: u8 = 3;
/// The operation's name in the logs while the MinIO admin call is not known yet.
const ANY_CALL: &str = "MinioAdmin";
const REPLICATE: &str = "holdfast bucket set BUCKET --replicate-to REMOTE/BUCKET";

/// Maps a word in the name of a MinIO admin call to the Holdfast command that does the same.
const COMMANDS: [(&str, &str); 13] = [
    ("remote-target", REPLICATE),
    ("replication", REPLICATE),
    ("quota", "holdfast bucket set BUCKET --quota SIZE"),
    ("idp-config", "holdfast oidc"),
    ("ldap", "holdfast oidc"),
    ("config-kv", "holdfast webhook"),
    ("polic", "holdfast policy"),
    ("user", "holdfast user"),
    ("account", "holdfast key"),
    ("access-key", "holdfast key"),
    ("group", "holdfast group"),
    ("heal", "holdfast repair"),
    ("info", "holdfast cluster status"),
];

impl S3App {
    /// Whether the request is for the admin API, and not for an object in a bucket named `minio`.
    pub(in crate::s3) async fn is_minio_admin(&self, request: &S3Head) -> bool {
        // A presigned URL is no admin call: its holder chooses the body and the user agent, and must manage nothing.
        let is_presigned = |name| request.parameter(name).is_some();
        if versioned_call(request).is_none() || is_presigned("X-Amz-Signature") || is_presigned("Signature") {
            return false;
        }
        let has = |header: &str, text: &str| request.header(header).is_some_and(|value| value.contains(text));
        if has("user-agent", "madmin") || matches!(Box::pin(self.backend.has_bucket(BUCKET)).await, Ok(false)) {
            return true;
        }
        // minio-py's S3 and admin clients have one user agent, but only the admin client signs for an empty region.
        has("authorization", "//s3/aws4_request")
            && !matches!(self.backend.cluster_defaults().await, Ok(defaults) if !defaults.admin_apis)
    }

    pub(in crate::s3) async fn serve_minio_admin(
        &self,
        request: &S3Head,
        source: RequestSource,
        body: RequestBody,
        connection: &ConnectionInfo,
        note: &RequestInfo,
    ) -> Response<Body> {
        let arrival = Arrival {
            name: ANY_CALL,
            source,
            address: connection.remote.ip(),
            host: None,
            note,
        };
        let answer = self.try_minio_admin(arrival, request, body).await;
        let AdminAnswer {
            status,
            error,
            subject,
            detail,
            body,
        } = answer.unwrap_or_else(AdminAnswer::from);
        let is_config_applied = error.is_empty() && request.key.ends_with(SET_CONFIG);
        note.identify(ANY_CALL, None);
        note.audit(|record| (record.error, record.subject, record.detail) = (error, subject, detail));
        let mut response = Response::new(Body::from(body));
        *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
        headers::set(response.headers_mut(), "content-type", "application/json");
        if is_config_applied {
            // Without this header, mc asks for a restart.
            headers::set(response.headers_mut(), "x-minio-config-applied", "true");
        }
        response
    }

    async fn try_minio_admin(
        &self,
        mut arrival: Arrival<'_>,
        request: &S3Head,
        body: RequestBody,
    ) -> MinioResult<AdminAnswer> {
        let (version, path) = versioned_call(request).unwrap_or_default();
        let method = request.head.method.as_str();
        let Some(call) = CALLS.iter().find(|call| call.path == path && call.method == method) else {
            return Err(not_served(
                path,
                "which does not have this call of MinIO's admin API. Use",
            ));
        };
        if !self.backend.cluster_defaults().await?.admin_apis {
            let switch = "and MinIO's admin API is off. Run `holdfast cluster defaults --admin-apis on`, or use";
            return Err(not_served(path, switch));
        }
        if version != VERSION {
            // Newer Go clients try version 4 first, and fall back to version 3 on a 426.
            let message = "This server has version 3 of the admin API. Send the request to /minio/admin/v3/";
            return Err(MinioError::new(
                StatusCode::UPGRADE_REQUIRED,
                "XMinioAdminVersionMismatch",
                message,
            ));
        }
        arrival.name = call.name;
        arrival.note.identify(call.name, None);
        let signature = request.signature(&self.endpoint, unix_ms() / 1000)?;
        let (caller, payload) = self.signer(&arrival, &signature).await?;
        self.begin(&arrival, &caller, request).await?;
        call.authorize(&self.backend, &caller)?;
        let ticket = self.authenticator.ticket(&caller, LONG_REQUESTS).await?;
        let body = DecodedBody::new(body, DeclaredBody::of(request, BodyKind::Document, payload)?);
        let body = read_whole(body, call.body_bytes_max).await?;
        let request = AdminRequest {
            call: call.path.to_owned(),
            query: request.head.uri.query().unwrap_or_default().to_owned(),
            ticket,
            source: (&caller.source).into(),
            body,
        };
        Ok(self.minio_admin.execute(call, &request, &caller.source).await)
    }
}

/// The version and the call in a path of the form `/minio/admin/vN/CALL`.
fn versioned_call(request: &S3Head) -> Option<(u8, &str)> {
    if request.bucket != BUCKET || request.is_virtual_hosted() {
        return None;
    }
    let (version, call) = request.key.strip_prefix("admin/v")?.split_once('/')?;
    Some((version.parse().ok()?, call))
}

/// The error, which mc prints, that names the Holdfast command for an unserved call. `why` precedes the command.
fn not_served(path: &str, why: &str) -> MinioError {
    let known = COMMANDS.iter().find(|(word, _)| path.contains(word));
    let command = known.map_or("holdfast --help", |(_, command)| command);
    NotImplemented
        .because(format!("This is Holdfast, {why} `{command}`"))
        .into()
}

async fn read_whole(mut body: DecodedBody, bytes_max: usize) -> S3Result<Vec<u8>> {
    let receive = async {
        let mut whole = Vec::new();
        while let Some(piece) = body.try_next().await? {
            if whole.len() + piece.len() > bytes_max {
                let message = format!(
                    "The body of this call may have {} KiB. Send less at once.",
                    bytes_max >> 10
                );
                return Err(MaxMessageLengthExceeded.because(message));
            }
            whole.extend_from_slice(&piece);
        }
        body.verify_document(&whole)?;
        Ok(whole)
    };
    timeout(RECEIVE_WITHIN, receive).await.map_err(|_| BodyError::Stalled)?
}

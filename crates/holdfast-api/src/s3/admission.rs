//! Takes a request from its head to a parsed operation: who sends it, whether its host names a
//! bucket, and whether its body may be read (decision 33).
//!
//! **Invariant**: only the fields of a form are read before the client is known. No document is read, and
//! no `100 Continue` is sent for one, before `access::admit` has authorized its request.

use std::net::IpAddr;
use std::sync::LazyLock;

use holdfast_node::clock::unix_ms;
use holdfast_node::cluster::Tenant;
use holdfast_node::peer::LogLimiter;
use holdfast_objects::access::{self, Caller, RequestSource, RightsDependOn, WantedAction};
use holdfast_objects::error::OperationError;
use holdfast_s3::body::{BodyKind, DeclaredBody};
use holdfast_s3::error::S3Result;
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::operation::S3Operation;
use holdfast_s3::operation::minio::{USE_IMPORT, replication_header};
use holdfast_s3::operation::table::{EXPECTED_OWNER, OperationRow};
use holdfast_s3::policy::action_of;
use holdfast_s3::request::S3Head;
use holdfast_s3::request::host_name::{Likelihood, UnlistedHost};
use holdfast_s3::signature::{Signature, SignedPayload};
use http_body::Body as _;

use super::S3App;
use super::body::{self, DecodedBody};
use super::memory_budget::Reservation;
use crate::http::{RequestBody, RequestInfo};

/// What is known about a request before it is authenticated.
pub(super) struct Arrival<'a> {
    /// The name of the S3 operation.
    pub(super) name: &'static str,
    pub(super) source: RequestSource,
    pub(super) address: IpAddr,
    pub(super) host: Option<&'a UnlistedHost<'a>>,
    pub(super) note: &'a RequestInfo,
}

pub(super) struct ParsedRequest {
    pub(super) request: S3Head,
    pub(super) caller: Caller,
    pub(super) operation: S3Operation,
    pub(super) body: DecodedBody,
    /// The memory reserved for what was parsed from a large document.
    pub(super) memory: Reservation,
}

impl S3App {
    pub(super) async fn receive(
        &self,
        row: &'static OperationRow,
        arrival: Arrival<'_>,
        mut request: S3Head,
        body: RequestBody,
    ) -> S3Result<ParsedRequest> {
        // `CreateBucket` needs a signature: a bucket needs an owner, so no policy lets anonymous clients create one.
        let (caller, payload) = if request.is_anonymous() && row.name != "CreateBucket" {
            (Caller::anonymous(arrival.source.clone()), request.unsigned_payload()?)
        } else {
            let now_s = unix_ms() / 1000;
            let signature = if self.is_minio_mode {
                request.signature_as_minio(&self.endpoint, now_s)?
            } else {
                request.signature(&self.endpoint, now_s)?
            };
            self.signer(&arrival, &signature).await?
        };
        self.begin(&arrival, &caller, &request).await?;
        row.check(&request).inspect_err(|_| log_replication_attempt(&request))?;
        self.resolve_target(&mut request, arrival.note).await?;
        let is_document = matches!(row.body, BodyKind::Document | BodyKind::PartList);
        // An object's body is read by its operation, which authorizes first. An anonymous write is
        // authorized here, so that its client gets the denial before any other error.
        if (is_document && !body.is_end_stream()) || (caller.principal().is_empty() && !request.head.method.is_safe()) {
            Box::pin(self.admit(row, &caller, &request)).await?;
        }
        let body = DecodedBody::new(body, DeclaredBody::of(&request, row.body, payload)?);
        if is_document {
            return Box::pin(self.receive_document(row, request, caller, body)).await;
        }
        Ok(ParsedRequest {
            operation: row.parse(&request, &[])?,
            request,
            caller,
            body,
            memory: None,
        })
    }

    /// Reads and authenticates a browser form. Its credentials and its key are among its fields, so the memory for the
    /// fields is charged to the client's address.
    pub(super) async fn receive_form(
        &self,
        row: &OperationRow,
        arrival: Arrival<'_>,
        mut request: S3Head,
        mut body: RequestBody,
    ) -> S3Result<ParsedRequest> {
        row.check(&request)?;
        let sender = Tenant::named(arrival.address);
        let form = body::read_form_fields(&request, &mut body, &self.form_fields, sender).await?;
        let key = form.fields.get("key").unwrap_or_default();
        arrival.note.set_target(&request.bucket, key);
        let caller = if form.fields.is_anonymous() {
            Caller::anonymous(arrival.source.clone())
        } else {
            self.signer(&arrival, &form.fields.signature(&self.endpoint)?).await?.0
        };
        self.begin(&arrival, &caller, &request).await?;
        let (operation, declared, first) = form.fields.into_put(&mut request, form.reader, unix_ms() / 1000)?;
        self.resolve_target(&mut request, arrival.note).await?;
        Ok(ParsedRequest {
            request,
            caller,
            operation,
            body: DecodedBody::after(first, body, declared)?,
            memory: None,
        })
    }

    /// Refuses a request whose host probably names another bucket than its path.
    pub(super) async fn check_host(&self, host: &UnlistedHost<'_>, caller: &Caller, in_path: &str) -> S3Result<()> {
        let readings: Vec<_> = host.readings().collect();
        // No conflict: the virtual-hosted style and the path style name the same bucket.
        if readings.iter().any(|reading| reading.bucket == in_path) {
            return Ok(());
        }
        for reading in readings {
            let is_meant = match reading.likelihood {
                Likelihood::Unlikely => false,
                Likelihood::Plausible => {
                    let root = self.root_key_id.as_deref();
                    access::could_mean(&self.backend, caller, reading.bucket, in_path, root).await
                }
                Likelihood::Presumed => self.backend.has_bucket(reading.bucket).await.unwrap_or(false),
            };
            if is_meant {
                return Err(reading.refusal());
            }
        }
        Ok(())
    }

    pub(super) async fn signer(
        &self,
        arrival: &Arrival<'_>,
        signature: &Signature,
    ) -> S3Result<(Caller, SignedPayload)> {
        let (name, source) = (arrival.name, arrival.source.clone());
        let (caller, payload) = self.authenticator.signer(signature, Some(name), source).await?;
        // Logs the principal of a temporary key, because the key's id does not identify its holder.
        let who = if caller.temporary().is_some() {
            caller.principal()
        } else {
            signature.key_id.as_str()
        };
        arrival.note.identify(name, Some(who.to_owned()));
        Ok((caller, payload))
    }

    pub(super) async fn begin(&self, arrival: &Arrival<'_>, caller: &Caller, request: &S3Head) -> S3Result<()> {
        let permit = arrival.note.take_permit(&self.backend.fairness, caller);
        permit.map_err(OperationError::Read)?;
        caller.require_present_if_asked(&request.head.headers)?;
        match arrival.host {
            Some(host) => Box::pin(self.check_host(host, caller, &request.bucket)).await,
            None => Ok(()),
        }
    }

    async fn admit(&self, row: &OperationRow, caller: &Caller, request: &S3Head) -> S3Result<()> {
        let headers = &request.head.headers;
        let version = request.version()?;
        let wanted = WantedAction {
            headers: Some(headers),
            expected_owner: headers.get(EXPECTED_OWNER).map(|id| id.to_str().unwrap_or_default()),
            continues_upload: request.parameter("uploadId").is_some(),
            creates_object: !matches!(row.name, "CreateMultipartUpload" | "UploadPart" | "UploadPartCopy"),
            ..WantedAction::on_object(action_of(row.name), &request.key).at(version.as_ref())
        };
        let depends_on = match row.name {
            "DeleteObjects" | "PutObjectTagging" | "PutBucketTagging" | "PutObjectAcl" | "PutBucketAcl"
            | "PutObjectRetention" | "PutObjectLegalHold" => RightsDependOn::Body,
            // An upload's rights are not final yet: policy conditions may refer to the headers with which it began.
            _ if wanted.continues_upload => RightsDependOn::Body,
            _ => RightsDependOn::Head,
        };
        let admit = |wanted| access::admit(&self.backend, caller, &request.bucket, wanted, depends_on);
        match admit(wanted).await {
            // Also tries `DeleteObjectVersion`, because the body may name versions, which need that right instead.
            Err(denied @ OperationError::Denied(_)) if row.name == "DeleteObjects" => {
                Ok(admit(wanted.at(Some(&VersionName::NULL))).await.map_err(|_| denied)?)
            }
            judged => Ok(judged?),
        }
    }

    async fn receive_document(
        &self,
        row: &'static OperationRow,
        request: S3Head,
        caller: Caller,
        mut body: DecodedBody,
    ) -> S3Result<ParsedRequest> {
        let tenant = caller.tenant();
        let (document, memory) = body.read_document(&self.documents, tenant).await?;
        let is_large = memory.is_some();
        let parse = move || -> S3Result<ParsedRequest> {
            body.verify_document(&document)?;
            Ok(ParsedRequest {
                operation: row.parse(&request, &document)?,
                request,
                caller,
                body,
                memory,
            })
        };
        if !is_large {
            return parse();
        }
        let parsed = self.backend.fairness.costly.compute(tenant, parse).await;
        parsed.ok_or(OperationError::ShuttingDown)?
    }
}

/// Logs why MinIO's replication to us is refused, because MinIO shows only `FAILED`, and its HEAD gets no message.
fn log_replication_attempt(request: &S3Head) {
    static LIMITER: LazyLock<LogLimiter> = LazyLock::new(LogLimiter::default);
    if replication_header(request).is_some()
        && let Some(left_out) = LIMITER.allow("replication")
    {
        tracing::warn!(bucket = request.bucket, left_out, "{USE_IMPORT}");
    }
}

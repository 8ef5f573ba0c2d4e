//! The S3 front end. It takes each request through the steps of [`holdfast_s3`], and adds what that library
//! does without: the socket, the clock, the secrets, and the calls of [`holdfast_objects::operations`].
//! `admission` authenticates and parses a request, and `dispatch` hands it to a handler in `objects`,
//! `multipart`, `listings`, `buckets`, `configurations`, `access`, `acls` or `versions`. `website`, `sts`, `iam`,
//! `replicas` and `minio` serve the other protocols on this port.

mod access;
mod acls;
mod admission;
mod body;
mod buckets;
mod configurations;
mod data_check;
mod dispatch;
mod errors;
mod iam;
mod leading_slashes;
mod listing_check;
mod listings;
mod long_copy;
mod memory_budget;
mod minio;
mod multipart;
mod object_details;
mod objects;
mod replicas;
mod sts;
mod versions;
mod website;

use std::sync::Arc;

use axum::body::Body;
use holdfast_objects::access::{Authenticator, Caller, RequestSource};
use holdfast_objects::backend::Backend;
use holdfast_objects::error::DISK_FULL_MESSAGE;
use holdfast_objects::names::request_id;
use holdfast_objects::server::NotReady;
use holdfast_s3::body::BodyKind;
use holdfast_s3::configuration::cors;
use holdfast_s3::encoding::headers;
use holdfast_s3::error::{ErrorCode, S3Error, S3Result};
use holdfast_s3::iam::is_signed_for_iam;
use holdfast_s3::model::encryption::Encryption;
use holdfast_s3::operation::S3Operation;
use holdfast_s3::operation::table;
use holdfast_s3::policy::action_of;
use holdfast_s3::policy::dialect::Dialect;
use holdfast_s3::request::host_name::UnlistedHost;
use holdfast_s3::request::{S3Endpoint, S3Head};
use holdfast_s3::response::{self, Account};
use holdfast_s3::website::{WebsiteHosts, error_page};
use holdfast_status::health::space_on_its_way;
use http::request::Parts;
use http::{HeaderMap, Method, Request, Response, Uri};
use http_body::Body as _;
use hyper::body::Incoming;

use crate::http::{
    AccessLogEntry, ApiConfig, AuditedRequest, ConnectionInfo, MeteredBody, OtherPort, RequestBody, answer_costly,
};
use admission::{Arrival, ParsedRequest};
use dispatch::Call;
use memory_budget::MemoryBudget;
use minio::MinioAdmin;

/// The S3 service.
pub struct S3App {
    backend: Arc<Backend>,
    endpoint: S3Endpoint,
    account: Account,
    authenticator: Authenticator,
    minio_admin: Arc<MinioAdmin>,
    rest_port: OtherPort,
    website_hosts: WebsiteHosts,
    /// This server's CORS rules for buckets that have none of their own. `None`: the cluster's default applies.
    default_cors: Option<cors::CorsRules>,
    /// Whether pages may send credentials to buckets without CORS rules.
    cors_allows_credentials: bool,
    /// Whether this server runs in MinIO mode, and so accepts the signatures that MinIO accepts and AWS refuses.
    is_minio_mode: bool,
    /// The host names that this server advertises.
    own_names: Vec<String>,
    root_key_id: Option<String>,
    documents: MemoryBudget,
    /// The memory for the fields of forms. Anybody can send them, so their budget is separate from that of documents.
    form_fields: MemoryBudget,
}

impl S3App {
    #[must_use]
    pub fn new(config: &ApiConfig, backend: Arc<Backend>) -> Self {
        let host_of = |url: &String| Some(url.parse::<Uri>().ok()?.host()?.to_ascii_lowercase());
        let advertised = [&config.s3_advertise, &config.rest_advertise];
        let authenticator = Authenticator::new(&config.for_backend(), Arc::clone(&backend));
        Self {
            endpoint: S3Endpoint {
                base_domains: config.base_domains.clone(),
                is_https: config.tls.is_some(),
                head_bytes_max: config.limits.header_bytes_max,
                accepts_sigv2: config.presigned_v2,
            },
            account: Account {
                id: backend.cluster_id().to_owned(),
                user: None,
                region: config.region.clone(),
            },
            minio_admin: MinioAdmin::start(authenticator.clone()),
            authenticator,
            backend,
            rest_port: OtherPort::rest(config),
            website_hosts: config.website_hosts.clone(),
            default_cors: (!config.cors_origins.is_empty()).then(|| cors::CorsRules::for_origins(&config.cors_origins)),
            cors_allows_credentials: config.cors_allows_credentials,
            is_minio_mode: config.default_dialect == Dialect::Minio,
            own_names: advertised.into_iter().filter_map(host_of).collect(),
            root_key_id: config.root_key_id.clone(),
            documents: MemoryBudget::default(),
            form_fields: MemoryBudget::default(),
        }
    }

    pub(crate) async fn handle(
        self: &Arc<Self>,
        request: Request<Incoming>,
        connection: &ConnectionInfo,
    ) -> Response<MeteredBody<Body>> {
        let redirect = self.rest_port.redirect_browser(&request);
        let log = AccessLogEntry::open(
            "s3",
            request_id::next_log_id(),
            request.method().clone(),
            request.uri().clone(),
            connection,
        );
        log.audit_in(&self.backend, (&request, connection), || {
            Some(AuditedRequest::new("s3", !request.method().is_safe(), ""))
        });
        let (head, body) = request.into_parts();
        log.count_load_in(&self.backend.load);
        let website = self.website_hosts.bucket_of(&head);
        if let Some(redirect) = redirect.filter(|_| website.is_none()) {
            return log.into_response(redirect);
        }
        let held_back = head.version == http::Version::HTTP_11 && head.headers.contains_key(http::header::EXPECT);
        let holds_back_nothing = held_back && body.is_end_stream();
        let is_head = head.method == Method::HEAD;
        let body = RequestBody::new(body, log.note().clone(), held_back, self.backend.body_idle_timeout);
        let source = connection.source_of(&head);
        let host = UnlistedHost::of(&head, &self.endpoint, &self.own_names).filter(|_| website.is_none());
        let source = log.source(source);
        // These futures are boxed, because each future is copied into the one that awaits it, at every level.
        let cors = if cors::applies_to(&head) && (website.is_some() || !self.is_for_service(&head)) {
            Some(Box::pin(self.cors_headers(&head, website.as_deref())).await)
        } else {
            None
        };
        let answer = match (&cors, &website) {
            (Some(allowed), _) if head.method == Method::OPTIONS => {
                log.note().identify("Preflight", None);
                Box::pin(self.preflight(&head, host.as_ref(), source, allowed)).await
            }
            (_, Some(bucket)) => {
                log.note().identify("Website", None);
                log.note().set_target(bucket, "");
                Box::pin(self.serve_website(bucket, &head, source, log.note())).await
            }
            _ => {
                let answer = Box::pin(self.answer(head, host.as_ref(), source, body, connection, &log)).await;
                answer.map_err(|error| host.iter().fold(error, |error, host| host.explain(error)))
            }
        };
        let mut response = answer.unwrap_or_else(|error| {
            let error = self.blame_disk(error);
            log.note()
                .audit(|record| error.code.name().clone_into(&mut record.error));
            let response = match website {
                Some(_) => error_page(&error, log.request_id()),
                None => response::error(&error, log.path(), log.request_id()),
            };
            response.map(|document| if is_head { Body::empty() } else { document.into() })
        });
        if let Some(Ok(allowed)) = cors {
            response.headers_mut().extend(allowed);
        }
        headers::set(response.headers_mut(), "x-amz-request-id", log.request_id());
        if holds_back_nothing {
            connection
                .continue_first
                .ask_unless_denied(response.status(), log.note());
        }
        log.into_response(response)
    }

    /// Names this node's disk in an error that the disk has probably caused, and that speaks only of replicas or load.
    /// If disks are full, adds how much space is being freed (rule X2).
    fn blame_disk(&self, mut error: S3Error) -> S3Error {
        if error.message.starts_with(DISK_FULL_MESSAGE)
            && let Some(promise) = space_on_its_way(self.backend.server.garbage())
        {
            error.message = format!("{} {promise}", error.message);
        }
        if matches!(
            error.code,
            ErrorCode::InternalError | ErrorCode::ServiceUnavailable | ErrorCode::SlowDown
        ) && let Some(trouble @ (NotReady::DiskHangs | NotReady::DiskFailed)) = self.backend.disk_trouble()
        {
            error.message = format!("{} The likely cause is that {trouble}.", error.message);
        }
        error
    }

    /// Whether the request names no bucket, like those of STS.
    fn is_for_service(&self, head: &Parts) -> bool {
        head.uri.path() == "/" && self.endpoint.bucket_of(head).is_empty()
    }

    async fn preflight(
        &self,
        head: &Parts,
        host: Option<&UnlistedHost<'_>>,
        source: RequestSource,
        allowed: &S3Result<HeaderMap>,
    ) -> S3Result<Response<Body>> {
        if let Some(host) = host {
            let in_path = self.endpoint.bucket_of(head);
            self.check_host(host, &Caller::anonymous(source), &in_path).await?;
        }
        allowed.as_ref().map(|_| Response::default()).map_err(Clone::clone)
    }

    async fn answer(
        self: &Arc<Self>,
        head: Parts,
        host: Option<&UnlistedHost<'_>>,
        source: RequestSource,
        body: RequestBody,
        connection: &ConnectionInfo,
        log: &AccessLogEntry,
    ) -> S3Result<Response<Body>> {
        let request = S3Head::parse(head, &self.endpoint)?;
        if let Some(host) = host {
            host.check_shape(&request)?;
        }
        if is_sts_or_iam(&request) {
            if is_signed_for_iam(&request.head) {
                return Ok(Box::pin(self.iam(&request.head, source, body, log)).await);
            }
            return Ok(Box::pin(self.sts(&request.head, source, body, log)).await);
        }
        if let Some(response) = self.answer_as_minio(&request, connection, log.note())? {
            return Ok(response);
        }
        self.refuse_minio_scrape(&request).await?;
        if self.is_minio_admin(&request).await {
            return Ok(Box::pin(self.serve_minio_admin(&request, source, body, connection, log.note())).await);
        }
        log.note().set_target(&request.bucket, &request.key);
        let arrival = |name| {
            log.note().identify(name, None);
            Arrival {
                name,
                source,
                address: connection.remote.ip(),
                host,
                note: log.note(),
            }
        };
        if let Some(name) = replicas::operation_of(&request)? {
            return Box::pin(self.serve_replica(arrival(name), request, body)).await;
        }
        let row = table::route(&request)?;
        let arrival = arrival(row.name);
        let parsed = match row.body {
            BodyKind::Form => Box::pin(self.receive_form(row, arrival, request, body)).await,
            _ => Box::pin(self.receive(row, arrival, request, body)).await,
        };
        let ParsedRequest {
            request,
            caller,
            mut operation,
            body,
            memory: _memory,
        } = parsed?;
        self.resolve_other_keys(&request, &mut operation).await?;

        let encryption = Encryption::from_headers(&request.head.headers)?;
        if matches!(encryption, Some(Encryption::CustomerKey(_))) || operation.has_source_key() {
            let refusal = |_| ErrorCode::InvalidRequest.because("Send a customer's key over HTTPS.");
            self.authenticator.require_private(&caller.source).map_err(refusal)?;
        }
        let call = Call {
            encryption,
            version: request.version()?,
            app: Arc::clone(self),
            request,
            caller,
            action: action_of(row.name),
        };
        // A conditional copy gets no early 200: a client that checks only the status would believe that its
        // condition held.
        let is_copy = matches!(operation, S3Operation::CopyObject(..) | S3Operation::UploadPartCopy(..));
        if is_copy && !operation.is_conditional_write() {
            let copy = Box::pin(async move {
                let copied = call.run(operation, body).await;
                // Audits the copy's failure here, because the response may have begun with 200 by now.
                copied.inspect_err(|error| {
                    let outcome = (error.code.status().as_u16(), error.code.name().to_owned());
                    (call.caller.source).audit(|record| (record.status, record.error) = outcome);
                })
            });
            return long_copy::respond(copy, log.path().to_owned(), log.request_id().to_owned()).await;
        }
        if is_costly(&operation) || data_check::asks_for_data_check(&call.request.head) {
            let (tenant, is_read) = (call.caller.tenant(), call.request.head.method.is_safe());
            let work = Box::pin(call.run(operation, body));
            return Box::pin(answer_costly(&self.backend.fairness, tenant, is_read, work)).await;
        }
        call.run(operation, body).await
    }
}

/// Whether a request is for STS or IAM. S3 has no `POST /` and no `OPTIONS /`, and its `GET /` has no `Action`.
fn is_sts_or_iam(request: &S3Head) -> bool {
    // A POST signed for STS counts on any path: MinIO allows that, and some applications add a path to the endpoint.
    let is_signed_for_sts = || {
        request
            .header("authorization")
            .is_some_and(|it| it.contains("/sts/aws4_request"))
    };
    (request.bucket.is_empty() || (request.head.method == Method::POST && is_signed_for_sts()))
        && match request.head.method {
            Method::POST | Method::OPTIONS => true,
            Method::GET => request.parameter("Action").is_some(),
            _ => false,
        }
}

/// Whether an S3 operation is costly: one such request can do the work of a thousand small ones.
const fn is_costly(operation: &S3Operation) -> bool {
    matches!(
        operation,
        S3Operation::ListBuckets(_)
            | S3Operation::ListObjects(_)
            | S3Operation::ListMultipartUploads(_)
            | S3Operation::ListParts(..)
            | S3Operation::DeleteObjects(_)
    )
}

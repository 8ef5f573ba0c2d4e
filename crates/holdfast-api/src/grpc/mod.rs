//! gRPC `holdfast.v1`: buckets, objects and the cluster. Responses contain everything that the coordinator
//! knows about a request (rule Q1). The services are `buckets`, `objects`, `cluster` and `health`;
//! `operation` lists their methods, and `status` converts errors.
//!
//! gRPC shares a port with REST: HTTP/2 requests of type `application/grpc` come here
//! ([`is_grpc`]). It also shares REST's authentication, limits, errors and access log.
//! `holdfast-proto` has the messages. tonic frames messages and calls the methods; sockets,
//! timeouts and deadlines are our own. Health and reflection need no credentials: a load balancer
//! has none, and reflection tells nothing that the source does not.
//!
//! tonic's own server would need a fourth port, with a second set of limits and logs. Details of errors travel in plain
//! trailers, because `google.rpc.ErrorInfo` needs another library in most languages. Siblings are an error, because an
//! empty stream would look like the object. hyper and tonic take some HTTP/2 resets for the end of a body, so we accept
//! only its end flag, or half a body would be stored.

mod buckets;
mod chord;
mod cluster;
mod deadline;
mod events;
mod get;
mod health;
mod list;
mod message_limit;
mod messages;
mod objects;
mod operation;
mod put;
mod status;
mod target;
mod versions;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use holdfast_objects::access::{Authenticator, Caller};
use holdfast_objects::backend::Backend;
use holdfast_objects::names::request_id;
use holdfast_proto::v1::buckets_server::BucketsServer;
use holdfast_proto::v1::cluster_server::ClusterServer;
use holdfast_proto::v1::objects_server::ObjectsServer;
use holdfast_proto::v1::versions_server::VersionsServer;
use holdfast_s3::signature::SignedPayload;
use holdfast_status::watch::WatchState;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Response, Version};
use hyper::body::Incoming;
use tonic::Status;
use tonic::service::Routes;
use tonic_health::pb::health_server::HealthServer;
use tower_service::Service;

use crate::http::{AccessLogEntry, ApiConfig, ConnectionInfo, MeteredBody, RequestBody};
use crate::problem::{ApiResult, Problem};
use deadline::{Deadline, DeadlineBody};
use message_limit::{LimitedMessages, MessageLimit};
use operation::Operation;

/// Most bytes of a body in one message. A larger message would take more memory than HTTP/2's flow
/// control allows for.
const DATA_BYTES_MAX: usize = 1024 * 1024;
/// Largest message accepted: a piece of a body and its framing.
const MESSAGE_BYTES_MAX: usize = DATA_BYTES_MAX + 64 * 1024;
/// Largest message accepted by methods that need no credentials.
const OPEN_MESSAGE_BYTES_MAX: usize = 16 * 1024;

/// The gRPC front end.
pub(crate) struct GrpcApp {
    backend: Arc<Backend>,
    routes: Routes,
    verifier: Authenticator,
    body_idle_timeout: Duration,
}

/// Whether a request is gRPC. Other variants, such as grpc-web, are not supported.
pub(crate) fn is_grpc<B>(request: &Request<B>) -> bool {
    let kind = request.headers().get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    let rest = kind.and_then(|kind| kind.strip_prefix(b"application/grpc"));
    request.version() == Version::HTTP_2 && rest.is_some_and(|rest| matches!(rest.first(), None | Some(b'+' | b';')))
}

impl GrpcApp {
    pub(crate) fn new(config: &ApiConfig, backend: Arc<Backend>, watch: Arc<WatchState>) -> Self {
        let verifier = Authenticator::new(&config.for_backend(), Arc::clone(&backend));
        Self {
            backend: Arc::clone(&backend),
            routes: routes(backend, verifier.clone(), watch),
            verifier,
            body_idle_timeout: config.limits.body_idle_timeout,
        }
    }

    pub(crate) async fn handle(
        &self,
        request: Request<Incoming>,
        connection: &ConnectionInfo,
    ) -> Response<MeteredBody<Body>> {
        let mut log_entry = AccessLogEntry::open(
            "grpc",
            request_id::next_log_id(),
            request.method().clone(),
            request.uri().clone(),
            connection,
        );
        log_entry.count_load_in(&self.verifier.backend().load);
        let operation = Operation::at(request.uri().path());
        log_entry.note().identify(operation.name, None);
        log_entry.audit_in(&self.backend, (&request, connection), || operation.audited());
        let (mut response, deadline) = match Deadline::of(request.headers()) {
            Err(problem) => (Status::from(problem).into_http(), None),
            Ok(None) => (self.call(request, operation, connection, &log_entry).await, None),
            Ok(Some(deadline)) => {
                let call = self.call(request, operation, connection, &log_entry);
                match tokio::time::timeout_at(deadline.at, call).await {
                    Ok(response) => (response, Some(deadline)),
                    Err(_) => (deadline::passed(operation.writes).into_http(), None),
                }
            }
        };
        if let Ok(id) = HeaderValue::from_str(log_entry.request_id()) {
            response.headers_mut().insert("x-request-id", id);
        }
        log_entry.set_status(status::as_http(response.headers()));
        log_entry.audit_response(response.headers(), response.extensions());
        response.map(|body| {
            let body = match deadline {
                None => Body::new(body),
                Some(deadline) => Body::new(DeadlineBody::new(body, deadline)),
            };
            MeteredBody::new(body, log_entry)
        })
    }

    async fn call(
        &self,
        request: Request<Incoming>,
        operation: Operation,
        connection: &ConnectionInfo,
        log_entry: &AccessLogEntry,
    ) -> Response<tonic::body::Body> {
        let request = match self.prepare(request, operation, connection, log_entry).await {
            Ok(request) => request,
            Err(problem) => return status::unverified(problem).into_http(),
        };
        match self.routes.clone().call(request).await {
            Ok(response) => {
                status::promise_space(response.headers(), &self.backend).map_or(response, Status::into_http)
            }
            Err(never) => match never {},
        }
    }

    /// Authenticates the client, and limits how long the request may take to arrive.
    async fn prepare(
        &self,
        request: Request<Incoming>,
        operation: Operation,
        connection: &ConnectionInfo,
        log_entry: &AccessLogEntry,
    ) -> ApiResult<Request<LimitedMessages>> {
        let (mut head, body) = request.into_parts();
        let mut body =
            RequestBody::new(body, log_entry.note().clone(), false, self.body_idle_timeout).with_flagged_end();
        if !operation.streams_in {
            body.must_end_within(self.body_idle_timeout);
        }
        let (fairness, limit) = (&self.verifier.backend().fairness, MessageLimit::default());
        if operation.is_open {
            log_entry.note().take_open_permit(fairness, connection.remote.ip())?;
            // Methods without credentials need no limit of ours: their services limit each message, and reflection
            // reads any number of messages.
            limit.lift();
        } else {
            let source = log_entry.source(connection.source_of(&head));
            let (caller, payload) = self.verifier.verify(&head, source).await?;
            if !matches!(payload, SignedPayload::Unsigned) {
                return Err(Problem::bad_request(
                    "the signature covers the body, which gRPC does not support",
                    "sign with `x-amz-content-sha256: UNSIGNED-PAYLOAD`, and use TLS",
                ));
            }
            log_entry
                .note()
                .identify(operation.name, Some(caller.principal().to_owned()));
            log_entry.note().take_permit(fairness, &caller)?;
            if caller.is_limited() && !operation.is_judged {
                return Err(Problem::limited_key());
            }
            operation.check_metadata(&head.headers)?;
            head.extensions.insert(caller);
        }
        head.extensions.insert(connection.stopping.clone());
        head.extensions.insert(log_entry.note().clone());
        head.extensions.insert(limit.clone());
        Ok(Request::from_parts(head, LimitedMessages::new(body, limit)))
    }
}

fn routes(backend: Arc<Backend>, verifier: Authenticator, watch: Arc<WatchState>) -> Routes {
    let buckets = BucketsServer::new(buckets::Service(Arc::clone(&backend)));
    let objects = ObjectsServer::new(objects::Service(Arc::clone(&backend)));
    let versions = VersionsServer::new(versions::Service(Arc::clone(&backend)));
    let cluster = ClusterServer::new(cluster::Service(Arc::clone(&backend), verifier, watch));
    let health = HealthServer::new(health::Service(backend));
    let routes = Routes::new(buckets.max_decoding_message_size(MESSAGE_BYTES_MAX))
        .add_service(objects.max_decoding_message_size(MESSAGE_BYTES_MAX))
        .add_service(versions.max_decoding_message_size(MESSAGE_BYTES_MAX))
        .add_service(cluster.max_decoding_message_size(MESSAGE_BYTES_MAX))
        .add_service(health.max_decoding_message_size(OPEN_MESSAGE_BYTES_MAX));
    // Our own build made the protobuf descriptors, so they decode. If not, the node would serve without reflection.
    let routes = match descriptions().build_v1() {
        Ok(reflection) => routes.add_service(reflection.max_decoding_message_size(OPEN_MESSAGE_BYTES_MAX)),
        Err(_) => routes,
    };
    let routes = match descriptions().build_v1alpha() {
        Ok(reflection) => routes.add_service(reflection.max_decoding_message_size(OPEN_MESSAGE_BYTES_MAX)),
        Err(_) => routes,
    };
    routes.prepare()
}

fn descriptions() -> tonic_reflection::server::Builder<'static> {
    tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(holdfast_proto::DESCRIPTION)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

/// The client that [`GrpcApp::prepare`] authenticated.
fn caller_of<T>(request: &tonic::Request<T>) -> ApiResult<Caller> {
    request
        .extensions()
        .get::<Caller>()
        .cloned()
        .ok_or_else(|| Problem::not_implemented("this method without authentication"))
}

/// Converts `n`, `r` or `w` of a request into a `u8`, and rejects larger values.
fn copies(number: Option<u32>) -> ApiResult<Option<u8>> {
    let copies = number.map(u8::try_from).transpose();
    copies.map_err(|_| Problem::bad_request("n, r and w must be at most 255", "choose smaller values"))
}

#[cfg(test)]
mod tests {
    use http::{Request, Version};

    use super::is_grpc;

    #[test]
    fn grpc_is_recognized_by_its_content_type() {
        let request = |version, kind| {
            Request::builder()
                .version(version)
                .header("content-type", kind)
                .body(())
                .unwrap()
        };
        for kind in ["application/grpc", "application/grpc+proto", "application/grpc;x=y"] {
            assert!(is_grpc(&request(Version::HTTP_2, kind)), "{kind}");
            assert!(!is_grpc(&request(Version::HTTP_11, kind)), "{kind}");
        }
        for kind in ["application/grpc-web", "application/json", "text/application/grpc"] {
            assert!(!is_grpc(&request(Version::HTTP_2, kind)), "{kind}");
        }
        assert!(!is_grpc(&Request::builder().version(Version::HTTP_2).body(()).unwrap()));
    }
}

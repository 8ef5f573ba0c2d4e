//! The REST API under `/v1`. Responses contain everything that the coordinator knows about a
//! request.
//!
//! `/health/live`, `/health/ready` and `/metrics` are on the same port and need no credentials.
//! Responses are JSON, errors included ([`crate::problem`]). Only object bodies are raw.
//!
//! Each handler declares its parameters and responses. The router and `/v1/openapi.json` are built from the
//! list in `routes`. The handlers are in `objects`, `buckets`, `access` and `cluster`.
//! `admission` runs before each, and calls the checks of `limited_keys` and `inputs`.

mod access;
mod admission;
mod audited_routes;
mod buckets;
mod cluster;
mod inputs;
mod limited_keys;
mod objects;
mod openapi;
mod portable;
mod problem_responses;
mod query;
mod routes;
mod target;
mod verified;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::DefaultBodyLimit;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use holdfast_objects::access::Caller;
use holdfast_objects::backend::Backend;
use holdfast_objects::names::request_id;
use holdfast_s3::signature::SignedPayload;
use holdfast_s3::website::WebsiteHosts;
use holdfast_status::metrics::OrphanGauge;
use holdfast_status::watch::{ClusterWatch, WatchState};
use http::{HeaderName, HeaderValue, Request, StatusCode};
use hyper::body::Incoming;
use tower_service::Service;

use crate::console::{self, RestAuthenticator, provider_sign_in, sign_in};
use crate::http::{
    AccessLogEntry, ApiConfig, ConnectionInfo, MeteredBody, OtherPort, RequestBody, Siblings, TlsReloader,
};
use crate::problem::{ApiResult, Problem, with_space_on_its_way};
use verified::VerifiedBody;

pub use cluster::metrics::OwnMetrics;

/// The header that carries causal contexts in requests and responses (rule D8).
pub(crate) const CONTEXT: HeaderName = HeaderName::from_static("holdfast-context");

/// The header that carries the number of siblings (rule Q3).
pub(crate) const SIBLINGS: HeaderName = HeaderName::from_static("holdfast-siblings");

/// The header that carries the dot of the returned sibling.
pub(crate) const DOT: HeaderName = HeaderName::from_static("holdfast-dot");

/// The header that carries the id of the returned version.
pub(crate) const VERSION_ID: HeaderName = HeaderName::from_static("holdfast-version-id");

/// The header that identifies a write. A client sends the same id when it retries (rule D7).
pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("holdfast-request-id");

/// The REST service.
pub struct RestApp {
    router: Router<()>,
    backend: Arc<Backend>,
    /// The members' reports. REST shares them with gRPC, so that both judge the cluster's health alike.
    pub(crate) watch: Arc<WatchState>,
    pub(crate) own_metrics: OwnMetrics,
    /// The launcher's other workers, if this server is a worker.
    siblings: Option<Arc<dyn Siblings>>,
    authenticator: Arc<RestAuthenticator>,
    s3_port: OtherPort,
    header_bytes_max: usize,
    body_idle_timeout: Duration,
}

type App = axum::extract::State<Arc<RestState>>;

/// The client that [`RestApp::prepare`] authenticated.
type By = axum::Extension<Caller>;

/// State shared by all handlers.
pub(crate) struct RestState {
    backend: Arc<Backend>,
    root_key_id: Option<String>,
    region: String,
    s3_advertise: String,
    /// The S3 port, if links use the host name of the request that asks for them.
    link_port: Option<OtherPort>,
    website_hosts: WebsiteHosts,
    tls: Option<TlsReloader>,
    tls_flags: &'static str,
    watch: ClusterWatch,
    orphans: OrphanGauge,
    authenticator: Arc<RestAuthenticator>,
}

impl RestState {
    fn new(config: &ApiConfig, backend: &Arc<Backend>, tls: Option<TlsReloader>) -> Arc<Self> {
        let authenticator = Arc::new(RestAuthenticator::new(config, Arc::clone(backend)));
        Arc::new(Self {
            backend: Arc::clone(backend),
            root_key_id: config.root_key_id.clone(),
            region: config.region.clone(),
            s3_advertise: config.s3_advertise.clone(),
            link_port: config.links_follow_request.then(|| OtherPort::s3(config)),
            website_hosts: config.website_hosts.clone(),
            tls: tls.clone(),
            tls_flags: config.tls_flags,
            orphans: OrphanGauge::default(),
            authenticator: Arc::clone(&authenticator),
            watch: ClusterWatch::begin(
                Arc::clone(backend),
                authenticator.sessions.clone(),
                Box::new(move || tls.as_ref()?.validity()),
                config.disks.clone(),
            ),
        })
    }
}

/// The routes without authentication in front of them, for the tests of the OpenAPI document.
#[doc(hidden)]
pub fn rest_routes(config: &ApiConfig, backend: Arc<Backend>) -> Router<()> {
    router(RestState::new(config, &backend, None))
}

impl RestApp {
    /// Creates the REST service. Call it within a tokio runtime.
    #[must_use]
    pub fn new(config: &ApiConfig, backend: Arc<Backend>, tls: Option<TlsReloader>) -> Self {
        let shared = RestState::new(config, &backend, tls);
        let authenticator = Arc::clone(&shared.authenticator);
        Self {
            watch: Arc::clone(shared.watch.state()),
            own_metrics: OwnMetrics(Arc::downgrade(&shared)),
            siblings: config.worker.as_ref().map(|worker| Arc::clone(&worker.siblings)),
            router: router(shared).merge(console_router(Arc::clone(&authenticator))),
            backend,
            authenticator,
            s3_port: OtherPort::s3(config),
            header_bytes_max: config.limits.header_bytes_max,
            body_idle_timeout: config.limits.body_idle_timeout,
        }
    }

    pub(crate) async fn handle(
        &self,
        request: Request<Incoming>,
        connection: &ConnectionInfo,
    ) -> Response<MeteredBody<Body>> {
        let log_entry = AccessLogEntry::open(
            "rest",
            request_id::next_log_id(),
            request.method().clone(),
            request.uri().clone(),
            connection,
        );
        log_entry.count_load_in(&self.authenticator.backend().load);
        let preview = console::previewed(request.uri());
        let uri = preview.as_ref().map_or(request.uri(), |(read, _)| read);
        log_entry.audit_in(&self.backend, (&request, connection), || {
            audited_routes::describe(request.method(), uri.path(), request.headers())
        });
        target::record(uri.path(), log_entry.note());
        let holds_back_nothing = is_held_back(&request) && http_body::Body::is_end_stream(request.body());
        let mut response = match self.prepare(request, connection, &log_entry).await {
            Ok(request) => match self.s3_port.refuse_s3_request(&request, log_entry.request_id()) {
                Some(refusal) => refusal,
                None => match self.router.clone().call(request).await {
                    Ok(response) => response,
                    Err(never) => match never {},
                },
            },
            Err(problem) => problem.into_response(),
        };
        if let Some(problem) = response.extensions_mut().remove::<Problem>()
            && let Some(message) = with_space_on_its_way(&problem.message, &self.backend)
        {
            response.headers_mut().remove(http::header::CONTENT_LENGTH);
            *response.body_mut() = Problem { message, ..problem }.into_response().into_body();
        }
        if let Some((_, how)) = preview {
            console::make_harmless(response.headers_mut(), how);
        }
        if let Ok(id) = HeaderValue::from_str(log_entry.request_id()) {
            response.headers_mut().insert("x-request-id", id);
        }
        if holds_back_nothing {
            connection
                .continue_first
                .ask_unless_denied(response.status(), log_entry.note());
        }
        log_entry.into_response(response)
    }

    /// Authenticates a request, and wraps its body so that it is verified while it is read.
    async fn prepare(
        &self,
        request: Request<Incoming>,
        connection: &ConnectionInfo,
        log_entry: &AccessLogEntry,
    ) -> ApiResult<Request<Body>> {
        let held_back = is_held_back(&request);
        let (mut head, body) = request.into_parts();
        let fairness = &self.authenticator.backend().fairness;
        head.extensions.insert(log_entry.note().clone());
        let empty = http_body::Body::is_end_stream(&body);
        let mut body = RequestBody::new(
            body,
            log_entry.note().clone(),
            held_back && !empty,
            self.body_idle_timeout,
        );
        if head.version == http::Version::HTTP_2 {
            body = body.with_flagged_end();
        }
        let sizes = head
            .headers
            .iter()
            .map(|(name, value)| name.as_str().len() + value.len() + 4);
        let uri = head.uri.path().len() + head.uri.query().map_or(0, str::len);
        if sizes.sum::<usize>() + uri > self.header_bytes_max {
            return Err(Problem::new(
                StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
                "headers_too_large",
                "the request's headers are too large",
                "send less metadata",
            ));
        }
        let source = log_entry.source(connection.source_of(&head));
        if let Some((read, _)) = console::previewed(&head.uri) {
            let caller = self.authenticator.element_caller(&head, &source).await?;
            log_entry
                .note()
                .identify("objects", Some(caller.principal().to_owned()));
            log_entry.note().take_permit(fairness, &caller)?;
            head.extensions.insert(caller);
            head.uri = read;
            return Ok(Request::from_parts(head, Body::empty()));
        }
        if head.uri.path().starts_with("/console") {
            log_entry.note().identify("console", None);
            head.extensions.insert(source.clone());
            if !empty {
                log_entry.note().take_open_permit(fairness, connection.remote.ip())?;
            }
        }
        // `/metrics` needs no credentials. Wrong ones may be meant for a proxy, so they are no error.
        if head.uri.path() == "/metrics"
            && let Ok((caller, _)) = self.authenticator.verify(&head, &source).await
            && !caller.is_limited()
        {
            head.extensions.insert(caller);
        }
        if !head.uri.path().starts_with("/v1/") || head.uri.path() == openapi::PATH {
            head.extensions.insert(connection.stopping.clone());
            if let Some(siblings) = self.siblings.as_ref().filter(|_| connection.is_shared_port) {
                head.extensions.insert(Arc::clone(siblings));
            }
            return Ok(Request::from_parts(head, Body::new(body)));
        }
        if head.uri.path().starts_with(objects::transfers::PATH) {
            let grant = objects::transfers::grant_of(self.authenticator.backend(), &head)?;
            log_entry.note().set_target(&grant.bucket, &grant.key);
            let caller = objects::transfers::caller_of(&self.authenticator.verifier, &grant, source).await?;
            log_entry
                .note()
                .identify(operation(&head), Some(caller.principal().to_owned()));
            log_entry.note().take_permit(fairness, &caller)?;
            head.extensions.insert(caller);
            head.extensions.insert(grant);
            return Ok(Request::from_parts(head, Body::new(body)));
        }
        let (caller, payload) = self.authenticator.verify(&head, &source).await?;
        log_entry
            .note()
            .identify(operation(&head), Some(caller.principal().to_owned()));
        log_entry.note().take_permit(fairness, &caller)?;
        head.extensions.insert(caller);
        let body = match payload {
            SignedPayload::Unsigned | SignedPayload::Chunked { .. } => Body::new(body),
            SignedPayload::Sha256(hash) => Body::new(VerifiedBody::new(body, hash)),
        };
        Ok(Request::from_parts(head, body))
    }
}

/// Whether the client waits for `100 Continue`. In HTTP/2 those bytes would corrupt the connection.
fn is_held_back<B>(request: &Request<B>) -> bool {
    request.version() == http::Version::HTTP_11 && request.headers().contains_key(http::header::EXPECT)
}

/// The operation for log and metrics: the kind of resource, never its name.
fn operation(head: &http::request::Parts) -> &'static str {
    let mut segments = head.uri.path().split('/').skip(2);
    match (segments.next(), segments.nth(1)) {
        (Some("buckets"), Some("objects" | "delete" | "move" | "zip")) => "objects",
        (Some("buckets"), Some("meta" | "tags")) => "meta",
        (Some("buckets"), Some("transfers")) => "transfers",
        (Some("transfers"), _) => "transfer",
        (Some("buckets"), Some("uploads")) => "uploads",
        (Some("buckets"), Some("share")) => "share",
        (Some("buckets"), Some("versions" | "undelete" | "restore" | "rewind" | "lock")) => "versions",
        (Some("buckets"), Some("chunks")) => "chunks",
        (Some("buckets"), Some("locate")) | (Some("locate"), _) => "locate",
        (Some("buckets"), _) => "buckets",
        (Some("keys"), _) => "keys",
        (Some("users"), _) => "users",
        (Some("audit"), _) => "audit",
        (Some("secrets"), _) => "secrets",
        (Some("webhooks"), _) => "webhooks",
        (Some("remotes"), _) => "remotes",
        (Some("replicas"), _) => "replicas",
        (Some("replication"), _) => "replication",
        (Some("encryption-keys"), _) => "encryption-keys",
        (Some("roles"), _) => "roles",
        (Some("oidc"), _) => "oidc",
        (Some("imports"), _) => "imports",
        (Some("backup"), _) => "backup",
        (Some("restore"), _) => "restore",
        (Some("orphans"), _) => "orphans",
        (Some("repair" | "lost-objects" | "salvage"), _) => "repair",
        (Some("free-space"), _) => "free-space",
        (Some("layout"), _) => "layout",
        (Some("stats"), _) => "stats",
        (Some("top"), _) => "top",
        (Some("overview"), _) => "overview",
        (Some("cluster"), _) if head.uri.path() == "/v1/cluster/stream" => "stream",
        (Some("cluster"), _) if head.uri.path() == "/v1/cluster/events" => "events",
        (Some("cluster"), _) => "cluster",
        _ => "-",
    }
}

fn router(shared: Arc<RestState>) -> Router<()> {
    routes::router()
        // Forms may be posted with the slash that would precede a key.
        .route(
            "/v1/buckets/{bucket}/objects/",
            get(objects::list::list).post(objects::put::post_form),
        )
        .route_layer(axum::middleware::from_fn_with_state(
            Arc::clone(&shared),
            admission::admit,
        ))
        // Serves MinIO's health paths too, because some checks written for MinIO probe its console's port.
        .route("/minio/health/live", get(cluster::health::live))
        .route("/minio/health/ready", get(cluster::health::ready))
        .route("/minio/index.html", get(cluster::health::ready))
        .fallback(no_such_resource)
        .method_not_allowed_fallback(no_such_method)
        .layer(DefaultBodyLimit::disable())
        .with_state(shared)
}

/// The web console and its sign-in. They are not part of the documented API.
fn console_router(authenticator: Arc<RestAuthenticator>) -> Router<()> {
    let session = get(sign_in::current_session)
        .post(sign_in::sign_in)
        .delete(sign_in::sign_out);
    Router::new()
        .route("/", get(console::redirect_to_console))
        // Redirects these paths to our console, because bookmarks of MinIO's console have them.
        .route("/login", get(console::redirect_to_console))
        .route("/buckets", get(console::redirect_to_console))
        .route("/browser", get(console::redirect_to_console))
        .route("/browser/{*page}", get(console::redirect_to_console))
        .route("/console", get(console::page))
        .route("/console/", get(console::page))
        .route("/console/{*page}", get(console::page))
        .route("/console/assets/{version}/{*name}", get(console::file))
        .route("/console/session", session)
        .route("/console/session/key", post(sign_in::session_key))
        .route("/console/providers", get(provider_sign_in::list))
        .route(
            "/console/providers/{name}",
            post(provider_sign_in::begin).put(provider_sign_in::finish),
        )
        .with_state(authenticator)
}

async fn no_such_resource() -> Problem {
    Problem::new(
        StatusCode::NOT_FOUND,
        "no_such_resource",
        "this path does not exist",
        "see GET /v1/openapi.json for the API, or open /console in a browser",
    )
    .naming_route()
}

async fn no_such_method() -> Problem {
    Problem::new(
        StatusCode::METHOD_NOT_ALLOWED,
        "method_not_allowed",
        "this path does not support the method",
        "see GET /v1/openapi.json for the supported methods",
    )
    .naming_route()
}

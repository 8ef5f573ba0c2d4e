//! The OpenAPI document of the REST API, `GET /v1/openapi.json`.
//!
//! Handlers declare their own paths, parameters and responses. This module adds what they share:
//! authentication, common errors, and the request id header. `tests/clients/test_openapi.py` checks
//! a running server against the document.

use std::sync::LazyLock;

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use holdfast_client::types::events::EventJson;
use holdfast_client::types::status::ProblemJson;
use http::HeaderValue;
use http::header::CONTENT_TYPE;
use utoipa::openapi::path::{Operation, PathItem, Paths};
use utoipa::openapi::security::{ApiKey, ApiKeyValue, HttpAuthScheme, HttpBuilder, SecurityScheme};
use utoipa::openapi::{self, RefOr, SecurityRequirement};
use utoipa::{IntoResponses, OpenApi};

use super::problem_responses::{BadRequest, Denied, text};
use crate::status::view_json::View;
use crate::status::watch::SampledRequest;

/// Path of the document.
pub(super) const PATH: &str = "/v1/openapi.json";

const BEARER: &str = "admin_token";
const SIGNED: &str = "sigv4";
const GRANT: &str = "grant";

/// General information. The router adds the paths.
#[derive(OpenApi)]
#[openapi(
    info(
        title = "Holdfast REST API",
        description = "Buckets and objects over HTTP. Responses contain everything that the coordinating node knows \
                       about a request. They are JSON, errors included; only object bodies are raw. HEAD works \
                       wherever GET does.",
        license(name = "Apache-2.0", identifier = "Apache-2.0"),
    ),
    tags(
        (name = "buckets", description = "Buckets and their settings"),
        (name = "objects", description = "Objects and their metadata"),
        (name = "transfers", description = "Direct transfers from and to the nodes that store the data"),
        (name = "replication", description = "Keeping a copy of a bucket in another store. Needs the admin token or the root key"),
        (name = "imports", description = "Filling buckets from other S3 stores. Needs the admin token or the root key"),
        (name = "backups", description = "Backups and restores. They need the admin token or the root key"),
        (name = "cluster", description = "Members, layout, location of keys, events, statistics and repair"),
        (name = "keys", description = "Access keys. Need the admin token or the root key"),
        (name = "health", description = "Health checks and metrics. Need no credentials"),
    ),
    components(schemas(ProblemJson, EventJson, View, SampledRequest)),
)]
struct DocumentTemplate;

/// The document without its paths.
pub(super) fn frame() -> openapi::OpenApi {
    DocumentTemplate::openapi()
}

/// Get this document
#[utoipa::path(
    get, path = PATH, operation_id = "openapi", tag = "health", security(()),
    responses((status = 200, description = "An OpenAPI 3.1 document", body = Object))
)]
pub(super) async fn document() -> Response {
    static WHOLE: LazyLock<Bytes> = LazyLock::new(|| Bytes::from(whole().to_json().unwrap_or_default()));
    let mut response = WHOLE.clone().into_response();
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(CONTENT_TYPE, json);
    response
}

/// The complete document.
fn whole() -> openapi::OpenApi {
    let mut document = super::resources().into_openapi();
    add_security_schemes(&mut document);
    let paths = std::mem::take(&mut document.paths.paths);
    document.paths = Paths::new();
    for (path, mut item) in paths {
        for operation in operations(&mut item) {
            complete(operation);
        }
        // The router marks parameters that may contain slashes. OpenAPI has no such mark.
        document.paths.paths.insert(path.replace("{*", "{"), item);
    }
    document
}

fn add_security_schemes(document: &mut openapi::OpenApi) {
    let components = document.components.get_or_insert_default();
    let bearer = HttpBuilder::new()
        .scheme(HttpAuthScheme::Bearer)
        .description(Some(
            "The admin token of the cluster. Only a bucket's policy can limit it.",
        ))
        .build();
    components.add_security_scheme(BEARER, SecurityScheme::Http(bearer));
    let signed = ApiKeyValue::with_description(
        "Authorization",
        "AWS Signature Version 4 with an access key: `AWS4-HMAC-SHA256 Credential=…, SignedHeaders=…, Signature=…`. \
         Service `s3`, any region. Requires `x-amz-date` and `x-amz-content-sha256`, which is the hash of the body or \
         `UNSIGNED-PAYLOAD`. Only the root key may manage access keys, maintenance and repairs. A key with a \
         policy may use only the routes about buckets and objects.",
    );
    components.add_security_scheme(SIGNED, SecurityScheme::ApiKey(ApiKey::Header(signed)));
    let grant = ApiKeyValue::with_description(
        "Authorization",
        "`Grant <grant>`: permission to transfer one part, from `/v1/buckets/{bucket}/transfers/{key}`. It is valid \
         for this part only, for at most ten minutes, on any node.",
    );
    components.add_security_scheme(GRANT, SecurityScheme::ApiKey(ApiKey::Header(grant)));
}

fn operations(item: &mut PathItem) -> impl Iterator<Item = &mut Operation> {
    let PathItem {
        get,
        put,
        post,
        delete,
        head,
        patch,
        ..
    } = item;
    [get, put, post, delete, head, patch].into_iter().flatten()
}

/// Adds what all operations share.
fn complete(operation: &mut Operation) {
    let asks_for_a_token = operation.security.is_none();
    let responses = &mut operation.responses.responses;
    if asks_for_a_token {
        operation.security = Some(
            [BEARER, SIGNED]
                .map(|scheme| SecurityRequirement::new(scheme, Vec::<String>::new()))
                .into(),
        );
        for (status, refusal) in Denied::responses().into_iter().chain(BadRequest::responses()) {
            responses.entry(status).or_insert(refusal);
        }
    }
    for response in responses.values_mut() {
        if let RefOr::T(response) = response {
            let id = text("Id of this request in the node's log").into();
            response.headers.insert("x-request-id".to_owned(), id);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use axum::body::Body;
    use http::StatusCode;
    use tower_service::Service;

    use super::{PATH, whole};
    use crate::console::RestAuthenticator;
    use crate::console::Sessions;
    use crate::rest::objects::transfers;
    use crate::rest::{RestState, router};
    use crate::status::watch::ClusterWatch;
    use holdfast_objects::backend::Backend;
    use holdfast_objects::server::MemoryNode;

    /// Paths that are not documented: an alias, and axum's own fallback.
    const UNDOCUMENTED: [&str; 3] = ["/v1/buckets/{bucket}/objects/", "/", "/{*__private__axum_fallback}"];

    /// All routes of the router. Its debug output is the only list that it offers.
    fn paths_of(router: &axum::Router) -> BTreeSet<String> {
        let printed = format!("{router:?}");
        let texts = printed.split('"').skip(1).step_by(2);
        texts.filter(|text| text.starts_with('/')).map(str::to_owned).collect()
    }

    fn serving() -> axum::Router {
        let backend = Arc::new(Backend::new(MemoryNode::start("key", "secret"), &Default::default()));
        let sessions = Arc::new(Sessions::new(None));
        router(Arc::new(RestState {
            backend: Arc::clone(&backend),
            authenticator: Arc::new(RestAuthenticator::new(&Default::default(), Arc::clone(&backend))),
            orphans: crate::rest::cluster::metrics::OrphanGauge::default(),
            root_key_id: None,
            region: "here-1".to_owned(),
            s3_advertise: String::new(),
            website_hosts: Default::default(),
            watch: ClusterWatch::begin(backend, sessions, None, Default::default()),
        }))
    }

    #[tokio::test]
    async fn the_document_and_the_router_agree() {
        let document = serde_json::to_value(whole()).unwrap();
        let documented: BTreeSet<String> = document["paths"].as_object().unwrap().keys().cloned().collect();
        let mut router = serving();
        let routed: BTreeSet<String> = paths_of(&router)
            .into_iter()
            .filter(|path| !UNDOCUMENTED.contains(&path.as_str()))
            .map(|path| path.replace("{*", "{"))
            .collect();
        assert!(routed.contains("/v1/buckets"), "{routed:?}");
        assert_eq!(routed, documented);
        for path in &routed {
            let at = ["{bucket}", "{key}", "{id}", "{member}", "{name}"]
                .iter()
                .fold(path.clone(), |at, parameter| at.replace(parameter, "none"));
            for method in ["GET", "HEAD", "PUT", "POST", "DELETE", "PATCH", "OPTIONS", "TRACE"] {
                let request = http::Request::builder()
                    .method(method)
                    .uri(&at)
                    .body(Body::empty())
                    .unwrap();
                let response = router.call(request).await.unwrap();
                let item = &document["paths"][path];
                // HEAD is documented only where it differs from GET.
                let documented = !item[method.to_lowercase()].is_null() || (method == "HEAD" && !item["get"].is_null());
                let served = response.status() != StatusCode::METHOD_NOT_ALLOWED;
                assert_eq!(served, documented, "{method} {path}");
            }
        }
    }

    #[test]
    fn every_operation_is_fully_documented() {
        let document = serde_json::to_value(whole()).unwrap();
        let mut ids = BTreeSet::new();
        for (path, item) in document["paths"].as_object().unwrap() {
            for (method, operation) in item.as_object().unwrap() {
                let at = format!("{method} {path}");
                assert!(
                    operation["summary"].as_str().is_some_and(|text| !text.is_empty()),
                    "{at}"
                );
                assert!(
                    ids.insert(operation["operationId"].as_str().unwrap().to_owned()),
                    "{at}: its id is taken"
                );
                let open = path.starts_with("/health/") || path == "/metrics" || path == PATH;
                let asks_for = |scheme: &str| {
                    let security = operation["security"].as_array();
                    security.is_some_and(|of| of.iter().any(|one| one.get(scheme).is_some()))
                };
                let granted = path.starts_with(transfers::PATH);
                assert_eq!(asks_for("admin_token"), !open && !granted, "{at}");
                assert_eq!(asks_for("grant"), granted, "{at}");
                assert_eq!(operation["responses"].get("401").is_some(), !open, "{at}");
                for parameter in operation["parameters"].as_array().into_iter().flatten() {
                    let in_path = parameter["in"] == "path";
                    let name = parameter["name"].as_str().unwrap();
                    assert!(!in_path || path.contains(&format!("{{{name}}}")), "{at}: {name}");
                }
                let in_path = path.matches('{').count();
                let documented = operation["parameters"]
                    .as_array()
                    .map_or(0, |all| all.iter().filter(|one| one["in"] == "path").count());
                assert_eq!(in_path, documented, "{at}");
            }
        }
    }

    /// A fuzzer sends the examples, and a node dials the webhooks and providers that it is given.
    #[test]
    fn every_url_in_the_document_that_a_node_could_dial_is_on_loopback() {
        let document = serde_json::to_string(&whole()).unwrap();
        let urls = document
            .split("\"http")
            .skip(1)
            .filter_map(|rest| rest.split('"').next());
        let hosts: Vec<&str> = urls.filter_map(|url| url.split_once("://")).map(|url| url.1).collect();
        assert!(!hosts.is_empty());
        for host in hosts {
            assert!(host.starts_with("127.0.0.1") || host.starts_with("localhost"), "{host}");
        }
    }

    /// A dangling reference breaks client generators.
    #[test]
    fn every_reference_resolves() {
        fn references(value: &serde_json::Value, found: &mut BTreeSet<String>) {
            match value {
                serde_json::Value::Object(fields) => {
                    for (name, value) in fields {
                        match (name.as_str(), value.as_str()) {
                            ("$ref", Some(to)) => drop(found.insert(to.to_owned())),
                            _ => references(value, found),
                        }
                    }
                }
                serde_json::Value::Array(values) => values.iter().for_each(|value| references(value, found)),
                _ => {}
            }
        }
        let document = serde_json::to_value(whole()).unwrap();
        let mut found = BTreeSet::new();
        references(&document, &mut found);
        assert!(found.contains("#/components/schemas/Problem"), "{found:?}");
        for to in found {
            assert!(document.pointer(to.trim_start_matches('#')).is_some(), "{to}");
        }
    }
}

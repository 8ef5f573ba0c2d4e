//! The OpenAPI document of the REST API, `GET /v1/openapi.json`.
//!
//! Handlers declare their own paths, parameters and responses. This module adds what they share:
//! authentication, common errors, and the request id header. `tests/clients/test_openapi.py` checks
//! a running server against the document.
//!
//! The document is derived from the handlers, and the Python client from the document, so that neither falls behind. An
//! `operationId` is therefore a name that users call.

use std::sync::LazyLock;

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use holdfast_client::types::events::EventJson;
use holdfast_client::types::status::ProblemJson;
use holdfast_status::json::view::View;
use holdfast_status::watch::SampledRequest;
use http::HeaderValue;
use http::header::CONTENT_TYPE;
use utoipa::openapi::path::{Operation, PathItem, Paths};
use utoipa::openapi::security::{ApiKey, ApiKeyValue, HttpAuthScheme, HttpBuilder, SecurityScheme};
use utoipa::openapi::{self, RefOr, SecurityRequirement};
use utoipa::{IntoResponses, OpenApi};

use super::cluster::added_fields::add_finding_fields;
use super::cluster::layout_witness::add_witness_fields;
use super::problem_responses::{BadRequest, Denied, text};

/// The path at which the OpenAPI document is served.
pub(super) const PATH: &str = "/v1/openapi.json";

const BEARER: &str = "admin_token";
const SIGNED: &str = "sigv4";
const GRANT: &str = "grant";

/// The general part of the OpenAPI document. `routes.rs` adds the paths.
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
        (name = "replication", description = "Keeping a copy of a bucket in another store. Needs an operator"),
        (name = "imports", description = "Filling buckets from other S3 stores. Needs an operator"),
        (name = "backups", description = "Backups and restores. They need an operator"),
        (name = "cluster", description = "Members, layout, location of keys, events, statistics and repair"),
        (name = "keys", description = "Access keys, users, groups, policies and roles. They need an operator"),
        (name = "health", description = "Health checks and metrics. Need no credentials"),
    ),
    components(schemas(ProblemJson, EventJson, View, SampledRequest)),
)]
struct DocumentTemplate;

/// The OpenAPI document without its paths.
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

/// Builds the complete OpenAPI document.
fn whole() -> openapi::OpenApi {
    let mut document = super::routes::document();
    add_security_schemes(&mut document);
    add_witness_fields(&mut document);
    add_finding_fields(&mut document);
    let paths = std::mem::take(&mut document.paths.paths);
    document.paths = Paths::new();
    for (path, mut item) in paths {
        for operation in operations(&mut item) {
            complete(operation);
        }
        // Removes the `*` that marks a parameter with slashes for the router, because OpenAPI has no such mark.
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
         `UNSIGNED-PAYLOAD`. Only operators may manage access keys, maintenance and repairs: the admin token, the \
         root key, and the keys without a policy of a user whose policy allows `admin:*`. Any other key with a policy \
         or a user may use only the routes about buckets and objects.",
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

/// Adds to an OpenAPI operation what all share: security schemes, common errors and the request id header.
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

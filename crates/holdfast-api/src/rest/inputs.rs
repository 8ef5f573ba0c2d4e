//! Refuses parameters and headers that a route would drop. The OpenAPI document says what each
//! route takes.
//!
//! A parameter that means something on another route or in S3 is refused: `PUT …/objects/film?part=2`
//! would replace the object with one part. Others pass, because clients add their own for tracing,
//! or to get past caches. So do those whose loss can mislead nobody.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use axum::extract::{MatchedPath, Query, Request};
use holdfast_s3::model::acl::is_acl_header;
use holdfast_s3::model::checksum::HEADER_PREFIX;
use holdfast_s3::model::object_headers::is_stored;
use holdfast_s3::operation::table::is_habit;
use holdfast_s3::request::parameters::defines_parameter;
use http::Method;
use utoipa::openapi::RefOr;
use utoipa::openapi::path::{Operation, ParameterIn};

use crate::problem::{ApiResult, Problem};
use crate::validation::object::{is_harmless, refuse_unkept};

/// The routes of the API by path.
static ROUTES: LazyLock<BTreeMap<String, Vec<RouteInputs>>> = LazyLock::new(|| {
    let paths = super::routes::document().paths.paths.into_iter();
    let routes = paths
        .filter(|(path, _)| path.starts_with("/v1/") && path != super::openapi::PATH)
        .map(|(path, item)| {
            let operations = [
                (Method::HEAD, item.get.clone()),
                (Method::GET, item.get),
                (Method::PUT, item.put),
                (Method::POST, item.post),
                (Method::DELETE, item.delete),
                (Method::PATCH, item.patch),
            ];
            let inputs = operations.map(|(method, operation)| Some(RouteInputs::of(method, &operation?)));
            (path, inputs.into_iter().flatten().collect())
        });
    routes.collect()
});

struct RouteInputs {
    method: Method,
    parameters: Vec<String>,
    headers: Vec<String>,
    /// Whether the route's body is raw data and not a JSON document.
    takes_data: bool,
}

impl RouteInputs {
    fn of(method: Method, operation: &Operation) -> Self {
        let names = |place: ParameterIn| {
            let inputs = operation.parameters.iter().flatten();
            let names = inputs.filter_map(|input| match input {
                RefOr::T(input) if input.parameter_in == place => Some(input.name.to_lowercase()),
                _ => None,
            });
            names.collect()
        };
        Self {
            method,
            parameters: names(ParameterIn::Query),
            headers: names(ParameterIn::Header),
            takes_data: matches!(&operation.request_body, Some(RefOr::T(body))
                if body.content.keys().any(|kind| kind != "application/json")),
        }
    }

    /// Whether the route may ignore this parameter of another route. It must not ignore one that selects data, because
    /// a client may act on the answer, or a quorum that would make the request safer.
    fn may_ignore(&self, name: &str) -> bool {
        let has = |name: &str| self.parameters.iter().any(|known| known == name);
        let is_read = self.method.is_safe();
        match name {
            "r" => !is_read,
            "w" | "wait" => is_read || has("w"),
            "n" | "conflict" | "sloppy" | "mode" | "expires_s" | "limit" | "max-keys" | "list-type" => is_read,
            // Only the read of one object, which is the route with `sibling`, may ignore these parameters.
            "prefix" | "delimiter" | "after" | "id" => has("sibling"),
            // A parameter that S3 ignores even in a put concerns only the response's form, so it is harmless.
            _ => is_habit("PUT", name),
        }
    }

    /// Whether the route takes this header. In the OpenAPI document, one header stands for all stored
    /// headers, and one for all digests.
    fn takes_header(&self, name: &str) -> bool {
        let documented = match name {
            _ if is_harmless(&self.method, name) => return true,
            "content-md5" if !self.takes_data => return true,
            _ if name.starts_with(HEADER_PREFIX) => "content-md5",
            _ if is_stored(name) || is_acl_header(name) => "cache-control",
            // A read may ignore ranges and conditions, because HTTP lets a server answer any read in full.
            _ if self.method.is_safe() && !name.starts_with("x-amz-") => return true,
            _ => name,
        };
        self.headers.iter().any(|header| header == documented)
    }
}

/// Refuses the parameters and headers that the route would ignore. Admission calls this before every
/// handler.
pub(super) fn check(path: &MatchedPath, request: &Request) -> ApiResult<()> {
    let mut routes = ROUTES.get(path.as_str().trim_end_matches('/')).into_iter().flatten();
    let Some(route) = routes.find(|route| route.method == request.method()) else {
        return Ok(());
    };
    let query = Query::<Vec<(String, String)>>::try_from_uri(request.uri());
    let Query(query) = query.map_err(|error| Problem::bad_request(error.body_text(), "correct the query string"))?;
    for (name, _) in query.iter().filter(|(name, _)| !route.parameters.contains(name)) {
        let is_ours = ROUTES.values().flatten().any(|other| other.parameters.contains(name));
        if (is_ours || defines_parameter(name)) && !route.may_ignore(name) {
            return Err(Problem::bad_request(
                format!("this route has no parameter `{name}`"),
                "check the path, or omit the parameter; GET /v1/openapi.json lists what each route takes",
            )
            .naming_route());
        }
    }
    refuse_unkept(request.headers(), |name| route.takes_header(name))?;
    Ok(())
}

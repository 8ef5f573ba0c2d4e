//! Refuses parameters and headers that a route would drop. The OpenAPI document says what each
//! route takes.
//!
//! A parameter that means something on another route or in S3 is refused: `PUT …/objects/film?part=2`
//! would replace the object with one part. Others pass, because clients add their own for tracing,
//! or to get past caches.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use axum::extract::{MatchedPath, Query, Request};
use holdfast_s3::model::acl::is_acl_header;
use holdfast_s3::model::checksum::{HEADER_PREFIX, TYPE_HEADER};
use holdfast_s3::model::object_headers::is_stored;
use holdfast_s3::operation::table::is_habit;
use holdfast_s3::request::parameters::defines_parameter;
use http::Method;
use utoipa::openapi::RefOr;
use utoipa::openapi::path::{Operation, ParameterIn};

use crate::problem::{ApiResult, Problem};
use crate::validation::object::refuse_unkept;

/// The routes of the API by path.
static ROUTES: LazyLock<BTreeMap<String, Vec<RouteInputs>>> = LazyLock::new(|| {
    let paths = super::resources().into_openapi().paths.paths.into_iter();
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
        }
    }

    /// Whether the route takes this header. In the OpenAPI document, one header stands for all stored
    /// headers, and one for all digests.
    fn takes_header(&self, name: &str) -> bool {
        let documented = match name {
            _ if (self.method.is_safe() || self.method == Method::DELETE) && is_habit(self.method.as_str(), name) => {
                return true;
            }
            "x-amz-checksum-mode" => return true,
            TYPE_HEADER => name,
            "x-amz-sdk-checksum-algorithm" => "content-md5",
            _ if name.starts_with(HEADER_PREFIX) => "content-md5",
            _ if is_stored(name) || is_acl_header(name) => "cache-control",
            // HTTP lets a server answer any read in full.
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
        // A client may send all its quorums with every request about an object. Each route uses those that
        // apply.
        let has = |name: &str| route.parameters.iter().any(|known| known == name);
        let is_other_quorum = matches!(name.as_str(), "r" | "w" | "wait") && (has("r") || has("w"));
        if (is_ours || defines_parameter(name)) && !is_other_quorum {
            return Err(Problem::bad_request(
                format!("this route has no parameter `{name}`"),
                "check the path, or omit the parameter; GET /v1/openapi.json lists what each route takes",
            ));
        }
    }
    refuse_unkept(request.headers(), |name| route.takes_header(name))?;
    Ok(())
}

//! Names the operation of a REST request for the audit log. The name comes from the route's id in the OpenAPI document,
//! so a new route is recorded without further work.
//!
//! The router could not tell us, because a request with wrong credentials never reaches it.

use std::sync::LazyLock;

use holdfast_s3::encoding::url;
use http::header::{AUTHORIZATION, COOKIE};
use http::{HeaderMap, Method};

use crate::http::{AuditedAs, AuditedRequest};

/// S3's names for REST operations. The audit log uses them, so that one search finds the requests of both APIs.
const S3_NAMES: &[(&str, &str)] = &[
    ("read_object", "GetObject"),
    ("read_part", "GetObject"),
    ("look_at_object", "HeadObject"),
    ("post_object", "PutObject"),
    ("post_form", "PutObject"),
    ("put_part", "UploadPart"),
    ("write_part", "UploadPart"),
    ("give_up_upload", "AbortMultipartUpload"),
    ("list_versions", "ListObjectVersions"),
    ("create_named_bucket", "CreateBucket"),
    ("bucket_policy", "GetBucketPolicy"),
    ("replace_bucket_policy", "PutBucketPolicy"),
    ("remove_bucket_policy", "DeleteBucketPolicy"),
    ("bucket_info", "HeadBucket"),
    ("bucket_ownership", "GetBucketOwnershipControls"),
    ("bucket_versioning", "GetBucketVersioning"),
    ("object_tags", "GetObjectTagging"),
    ("replace_object_tags", "PutObjectTagging"),
    ("upload_info", "ListParts"),
    ("version_lock", "GetObjectRetention"),
    // The next routes serve several operations each. Their handlers correct the audited name once they know which.
    ("begin_or_complete_upload", "CreateMultipartUpload"),
    ("change_bucket_versioning", "PutBucketVersioning"),
    ("change_version_lock", "PutObjectRetention"),
];
const READS_BY_POST: &[&str] = &["explain_access", "export_bodies"];
const SENSITIVE_READS: &[&str] = &["backup_settings", "remote_key", "search_audit"];

struct AuditedRoute {
    method: Method,
    segments: Vec<String>,
    operation: String,
    kind: AuditedAs,
}

/// The routes that the audit log knows. Those with more literal segments come first, as in the router.
static ROUTES: LazyLock<Vec<AuditedRoute>> = LazyLock::new(|| {
    let mut routes = vec![
        AuditedRoute::new(Method::POST, "/console/session", "sign_in"),
        AuditedRoute::new(Method::PUT, "/console/providers/{name}", "sign_in"),
        AuditedRoute::new(Method::DELETE, "/console/session", "sign_out"),
        AuditedRoute::new(Method::POST, "/console/session/key", "get_session_key"),
    ];
    let paths = super::routes::document().paths.paths;
    for (path, item) in paths.into_iter().filter(|(path, _)| path.starts_with("/v1/")) {
        for (method, operation) in [
            (Method::HEAD, item.head.or_else(|| item.get.clone())),
            (Method::GET, item.get),
            (Method::PUT, item.put),
            (Method::POST, item.post),
            (Method::DELETE, item.delete),
            (Method::PATCH, item.patch),
        ] {
            let id = operation.and_then(|operation| operation.operation_id);
            routes.extend(id.map(|id| AuditedRoute::new(method, &path, &id)));
        }
    }
    routes.sort_by_key(|route| route.segments.iter().filter(|segment| segment.starts_with('{')).count());
    routes
});

impl AuditedRoute {
    fn new(method: Method, path: &str, id: &str) -> Self {
        let capitalized = |word: &str| word[..1].to_uppercase() + &word[1..];
        let operation = match S3_NAMES.iter().find(|(ours, _)| *ours == id) {
            Some((_, name)) => (*name).to_owned(),
            None => id.split('_').map(capitalized).collect(),
        };
        let kind = match id {
            _ if SENSITIVE_READS.contains(&id) => AuditedAs::SensitiveRead,
            _ if method.is_safe() || id.starts_with("preview_") || READS_BY_POST.contains(&id) => AuditedAs::Read,
            _ => AuditedAs::Write,
        };
        Self {
            method,
            segments: path.split('/').map(str::to_owned).collect(),
            operation,
            kind,
        }
    }

    /// Matches a path with this route, and returns the name in it that is neither a bucket nor an object key. `None` if
    /// the path does not match.
    fn subject_in<'a>(&self, path: &'a str) -> Option<&'a str> {
        let (mut given, mut subject) = (path.split('/'), "");
        for segment in &self.segments {
            match (segment.as_str(), given.next()?) {
                (rest, first) if rest.starts_with("{*") => {
                    return (!first.is_empty() || given.next().is_some()).then_some(subject);
                }
                ("{bucket}", _) => {}
                (parameter, name) if parameter.starts_with('{') => subject = name,
                (literal, text) if literal == text => {}
                _ => return None,
            }
        }
        // The path may end with one slash. A second one would be an object's key.
        matches!((given.next(), given.next()), (None | Some(""), None)).then_some(subject)
    }
}

/// The name of the S3 operation, such as `PutBucketCors`, that matches a REST request for a bucket's configuration.
fn configuration_operation(method: &Method, kind: &str) -> Option<String> {
    let verb = match (method, kind) {
        // S3 removes notification and logging rules by putting an empty document.
        (&Method::PUT, _) | (&Method::DELETE, "notification" | "logging") => "Put",
        (&Method::DELETE, _) => "Delete",
        _ => "Get",
    };
    let noun = match kind {
        "cors" => "Cors",
        "encryption" => "Encryption",
        "lifecycle" if verb == "Delete" => "Lifecycle",
        "lifecycle" => "LifecycleConfiguration",
        "logging" => "Logging",
        "notification" => "NotificationConfiguration",
        "replication" => "Replication",
        "tagging" => "Tagging",
        "website" => "Website",
        _ => return None,
    };
    Some(format!("{verb}Bucket{noun}"))
}

/// Describes a REST request for the audit log. `None` for health checks, metrics, console files and unknown paths.
pub(super) fn describe(method: &Method, path: &str, headers: &HeaderMap) -> Option<AuditedRequest> {
    let mut routes = ROUTES.iter().filter(|route| route.method == method);
    let (route, subject) = routes.find_map(|route| Some((route, route.subject_in(path)?)))?;
    let has_session = headers.contains_key(COOKIE) && !headers.contains_key(AUTHORIZATION);
    Some(AuditedRequest {
        front_end: if has_session || path.starts_with("/console") {
            "console"
        } else {
            "rest"
        },
        kind: route.kind,
        operation: (route.operation.ends_with("BucketConfiguration"))
            .then(|| configuration_operation(method, subject))
            .flatten()
            .unwrap_or_else(|| route.operation.clone()),
        subject: url::decode(subject).unwrap_or(subject.into()).into_owned(),
    })
}

#[cfg(test)]
mod tests {
    use holdfast_s3::admin::audit;
    use http::{HeaderMap, Method};

    use super::describe;

    #[test]
    fn changes_of_identities_have_the_names_that_the_foreign_apis_use() {
        for (method, path, name) in [
            (Method::PUT, "/v1/users/a", audit::CREATE_USER),
            (Method::PATCH, "/v1/users/a", audit::CHANGE_USER),
            (Method::DELETE, "/v1/users/a", audit::DELETE_USER),
            (Method::PUT, "/v1/groups/a", audit::CREATE_GROUP),
            (Method::PATCH, "/v1/groups/a", audit::CHANGE_GROUP),
            (Method::DELETE, "/v1/groups/a", audit::DELETE_GROUP),
            (Method::PUT, "/v1/policies/a", audit::SET_POLICY),
            (Method::DELETE, "/v1/policies/a", audit::DELETE_POLICY),
            (Method::POST, "/v1/keys", audit::CREATE_KEY),
            (Method::POST, "/v1/keys/a/enable", audit::ENABLE_KEY),
            (Method::POST, "/v1/keys/a/disable", audit::DISABLE_KEY),
            (Method::DELETE, "/v1/keys/a", audit::DELETE_KEY),
        ] {
            assert_eq!(describe(&method, path, &HeaderMap::new()).unwrap().operation, name);
        }
    }

    #[test]
    fn a_path_names_its_operation_and_subject() {
        let named = |method, path| {
            let described = describe(&method, path, &HeaderMap::new())?;
            Some(format!("{} {}", described.operation, described.subject))
        };
        for (method, path, expected) in [
            (Method::GET, "/v1/buckets/b/objects/a/b", Some("GetObject ")),
            (Method::GET, "/v1/buckets/b/objects//", Some("GetObject ")),
            (Method::GET, "/v1/buckets/b/objects/", Some("ListObjects ")),
            (Method::PUT, "/v1/keys/a%20b/policy", Some("ReplaceKeyPolicy a b")),
            (
                Method::DELETE,
                "/v1/buckets/b/configurations/lifecycle",
                Some("DeleteBucketLifecycle lifecycle"),
            ),
            (
                Method::PUT,
                "/v1/buckets/b/configurations/quota",
                Some("ReplaceBucketConfiguration quota"),
            ),
            (Method::POST, "/console/session", Some("SignIn ")),
            (Method::GET, "/console/session", None),
            (Method::GET, "/metrics", None),
        ] {
            assert_eq!(named(method, path).as_deref(), expected, "{path}");
        }
    }
}

//! Sorts the requests of all front ends into the few kinds and outcomes that the metrics of a bucket have.

use holdfast_objects::server::load::{RequestKind, RequestOutcome};
use http::{Method, StatusCode};

pub(super) fn kind_of(front_end: &str, operation: &str, method: &Method, path: &str, has_key: bool) -> RequestKind {
    match (operation, front_end) {
        ("Objects.Get" | "Objects.Stat" | "Versions.GetLock", _) => RequestKind::Read,
        ("Objects.Put" | "Versions.Undelete" | "Versions.Restore" | "Versions.SetLock", _) => RequestKind::Write,
        ("PostObject" | "WriteReplica", _) => RequestKind::Write,
        ("Objects.Delete" | "DeleteObjects", _) => RequestKind::Delete,
        ("Objects.List" | "Versions.List", _) => RequestKind::List,
        // Removing tags counts as a write, because it changes an object and deletes none.
        ("DeleteObjectTagging", _) => RequestKind::Write,
        (_, "grpc") => RequestKind::Other,
        (_, "s3") if operation.starts_with("List") && !operation.starts_with("ListBucket") => RequestKind::List,
        _ if has_key => match *method {
            Method::GET | Method::HEAD => RequestKind::Read,
            Method::PUT | Method::POST => RequestKind::Write,
            Method::DELETE => RequestKind::Delete,
            _ => RequestKind::Other,
        },
        (_, "rest") => match path.trim_end_matches('/').splitn(5, '/').nth(4) {
            Some("objects" | "versions") if method.is_safe() => RequestKind::List,
            Some("zip") => RequestKind::Read,
            Some("move") => RequestKind::Write,
            Some("delete") => RequestKind::Delete,
            _ => RequestKind::Other,
        },
        _ => RequestKind::Other,
    }
}

pub(super) fn outcome_of(status: StatusCode) -> RequestOutcome {
    match status.as_u16() {
        ..400 => RequestOutcome::Ok,
        400..500 => RequestOutcome::Refused,
        500.. => RequestOutcome::Failed,
    }
}

#[cfg(test)]
mod tests {
    use holdfast_objects::server::load::RequestKind::{Delete, List, Other, Read, Write};
    use http::Method;

    use super::kind_of;

    #[test]
    fn the_same_act_has_the_same_kind_in_every_front_end() {
        for (front_end, operation, method, path, has_key, kind) in [
            ("s3", "GetObject", Method::GET, "/b/k", true, Read),
            ("s3", "UploadPart", Method::PUT, "/b/k", true, Write),
            ("s3", "ListObjectsV2", Method::GET, "/b", false, List),
            ("s3", "DeleteObjects", Method::POST, "/b", false, Delete),
            ("s3", "DeleteBucket", Method::DELETE, "/b", false, Other),
            ("rest", "-", Method::DELETE, "/v1/buckets/b/objects/k", true, Delete),
            ("rest", "objects", Method::GET, "/v1/buckets/b/objects/", false, List),
            ("rest", "buckets", Method::GET, "/v1/buckets/objects", false, Other),
            ("grpc", "Objects.Get", Method::POST, "", true, Read),
            ("grpc", "Cluster.Locate", Method::POST, "", true, Other),
        ] {
            assert_eq!(
                kind_of(front_end, operation, &method, path, has_key),
                kind,
                "{operation} {path}"
            );
        }
    }
}

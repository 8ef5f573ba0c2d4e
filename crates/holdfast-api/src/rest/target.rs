//! Finds the bucket and the object key in the path of a request, for metrics and the audit log.
//!
//! The router knows them too, but a request with wrong credentials never reaches it.

use holdfast_s3::encoding::url;

use crate::http::RequestInfo;

/// The paths whose next segment is the name of a bucket.
const BEFORE_BUCKET: [&str; 6] = [
    "/v1/buckets/",
    "/v1/backup/buckets/",
    "/v1/restore/buckets/",
    "/v1/imports/",
    "/v1/replicas/",
    "/v1/replication/",
];

/// Records the target of the request for `path`, if it has one.
pub(super) fn record(path: &str, info: &RequestInfo) {
    if let Some((bucket, key)) = split(path) {
        let decoded = |text| url::decode(text).unwrap_or(text.into());
        info.set_target(&decoded(bucket), &decoded(key));
    }
}

/// Splits a REST path into bucket and key, still percent-encoded. The key follows the kind of resource (`objects`).
fn split(path: &str) -> Option<(&str, &str)> {
    let rest = BEFORE_BUCKET.iter().find_map(|prefix| path.strip_prefix(prefix))?;
    let mut segments = rest.splitn(3, '/');
    let bucket = segments.next()?;
    match (segments.next(), segments.next()) {
        (Some("configurations"), _) | (_, None) => Some((bucket, "")),
        (_, Some(key)) => Some((bucket, key)),
    }
}

#[cfg(test)]
mod tests {
    use super::split;

    #[test]
    fn a_path_names_its_bucket_and_key() {
        assert_eq!(split("/v1/buckets/b/objects/a/b%20c"), Some(("b", "a/b%20c")));
        assert_eq!(split("/v1/buckets/b/objects"), Some(("b", "")));
        assert_eq!(split("/v1/buckets/b/configurations/cors"), Some(("b", "")));
        assert_eq!(split("/v1/backup/buckets/b/versions"), Some(("b", "")));
        assert_eq!(split("/v1/buckets"), None);
        assert_eq!(split("/v1/keys/b"), None);
    }
}

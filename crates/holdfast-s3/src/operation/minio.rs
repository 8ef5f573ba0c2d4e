//! The headers and parameters that MinIO's SDKs add to S3, by the source of minio-go and minio-py.
//!
//! **Invariant**: an extension that changes what a request means is served or refused. Ignored like other unknown
//! inputs, it would let the request succeed and do something else. docs/reference/s3.md has the table.

use crate::encoding::name_list::lists;
use crate::error::{S3Error, S3Result};
use crate::request::S3Head;

pub const FORCE_DELETE_HEADER: &str = "x-minio-force-delete";
/// The advice for a request from MinIO's replication, which Holdfast refuses.
pub const USE_IMPORT: &str =
    "MinIO cannot replicate to Holdfast. `holdfast import` copies a bucket with its versions, dates and ETags.";
pub(super) const FAN_OUT_FIELD: &str = "x-minio-fanout-list";
const SNOWBALL_HEADER: &str = "x-amz-meta-snowball-auto-extract";
const ZIP_HEADER: &str = "x-minio-extract";
const REPLICATION_HEADERS: &str = "x-minio-source-* x-minio-replication-* x-minio-check-replication-ready";

/// The query parameters that name one of MinIO's own operations on a bucket, each with advice on what to do instead.
const BUCKET_OPERATIONS: [(&str, &str); 3] = [
    (
        "replication-metrics replication-check replication-reset*",
        "See `holdfast replication --help`.",
    ),
    ("minio-inventory", "List the bucket with `holdfast ls -r --json`."),
    (
        "qos qos-metrics",
        "Each user gets a fair share; `holdfast top` shows the load.",
    ),
];

/// The header by which MinIO's replication has marked a request, if any.
#[must_use]
pub fn replication_header(request: &S3Head) -> Option<&str> {
    let mut names = request.head.headers.keys().map(http::HeaderName::as_str);
    names.find(|name| name.starts_with("x-minio-") && lists(REPLICATION_HEADERS, name, ""))
}

/// Whether a header is true in one of the spellings of Go's `strconv.ParseBool`.
#[must_use]
pub fn is_on(request: &S3Head, header: &str) -> bool {
    request
        .header(header)
        .is_some_and(|value| lists("1 t T true True TRUE", &value, ""))
}

pub(super) fn refuse_unserved(operation: &str, request: &S3Head) -> S3Result<()> {
    let refuse = |name, advice| Err(S3Error::minio_extension(name, advice));
    if let Some(name) = replication_header(request) {
        return refuse(name, USE_IMPORT);
    }
    if matches!(operation, "PutObject" | "CreateMultipartUpload") && is_on(request, SNOWBALL_HEADER) {
        return refuse(SNOWBALL_HEADER, "Upload the files of the archive one by one.");
    }
    let paths = [request.key.as_str(), request.parameter("prefix").unwrap_or_default()];
    if is_on(request, ZIP_HEADER) && paths.iter().any(|path| path.contains(".zip/")) {
        return refuse(ZIP_HEADER, "Download the archive, and unpack it.");
    }
    if request.parameter("lambdaArn").is_some() {
        return refuse("lambdaArn", "Get the object, and transform it in the client.");
    }
    for (name, _) in request.query.iter().filter(|_| request.key.is_empty()) {
        if let Some((_, advice)) = BUCKET_OPERATIONS.iter().find(|(names, _)| lists(names, name, "")) {
            return refuse(name, advice);
        }
    }
    Ok(())
}

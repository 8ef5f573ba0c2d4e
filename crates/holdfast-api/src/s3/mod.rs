//! The S3 API, built with `s3s` on [`crate::s3::adapter::S3Objects`].
//!
//! `s3s` parses requests, checks signatures and writes XML. [`request_filter`] runs before it and
//! refuses requests that `s3s` would misinterpret. [`complete_response`] runs after it. Each
//! operation has its own file, and [`operations`] dispatches to them.
//!
//! **Invariants.** Nothing is committed before its body is verified. No option is silently ignored:
//! it is honoured, or the request fails with `NotImplemented`.

pub mod adapter;
mod app;
mod attributes;
mod auth;
mod aws_chunked;
mod buckets;
mod buffer_budget;
mod checksums;
mod coalesced_body;
mod complete_response;
mod copy;
mod delete;
mod errors;
mod filename_expansion;
mod get_object;
mod host;
mod list;
mod list_versions;
mod listing_xml;
mod long_copy;
mod multipart;
mod operations;
mod parameters;
mod put_object;
mod request_filter;
mod unconfigured;
mod unsupported_headers;
mod xml_document;

use std::sync::Arc;
use std::time::Duration;

use holdfast_core::ids::RequestId;
use http::HeaderMap;

pub use app::S3App;

use s3s::S3Result;
use s3s::auth::Credentials;
use s3s::service::{S3Service, S3ServiceBuilder};

use crate::request_id;
use crate::s3::adapter::{BucketRef, S3Objects};

/// Configuration of the S3 service.
#[derive(Clone, Debug)]
pub struct S3Settings {
    /// Region of this cluster.
    pub region: String,
    /// Domains under which `bucket.domain` names a bucket. Empty: path style only.
    pub base_domains: Vec<String>,
    /// How long a client may pause while it sends a body.
    pub body_idle_timeout: Duration,
}

/// The handlers of all S3 operations.
pub(crate) struct S3Handlers {
    pub(crate) objects: Arc<S3Objects>,
    pub(crate) settings: Arc<S3Settings>,
    /// Canonical user id. There is one account, and all access keys share its buckets.
    pub(crate) owner_id: String,
}

/// Largest XML document accepted. Completing 10,000 parts with checksums takes about 3 MB.
const XML_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Largest file in a browser form. `s3s` buffers it in memory.
const FORM_FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Maximum size of all fields of a browser form together.
const FORM_FIELDS_BYTES_MAX: usize = 1024 * 1024;

/// Builds the `s3s` service.
#[must_use]
pub fn service(objects: Arc<S3Objects>, settings: Arc<S3Settings>) -> S3Service {
    let owner_id = blake3::hash(objects.0.server.view().cluster.as_bytes())
        .to_hex()
        .to_string();
    let mut builder = S3ServiceBuilder::new(S3Handlers {
        objects: Arc::clone(&objects),
        settings: Arc::clone(&settings),
        owner_id,
    });
    let mut config = s3s::config::S3Config::default();
    config.xml_max_body_size = XML_BYTES_MAX;
    config.post_object_max_file_size = FORM_FILE_BYTES_MAX;
    config.form_max_field_size = 64 * 1024;
    config.form_max_fields_size = FORM_FIELDS_BYTES_MAX;
    builder.set_config(Arc::new(s3s::config::StaticConfigProvider::new(Arc::new(config))));
    builder.set_auth(auth::Keys(objects));
    builder.set_access(auth::SignedOnly);
    builder.set_host(host::Hosts::new(&settings.base_domains));
    builder.build()
}

impl S3Handlers {
    /// Looks up a bucket.
    pub(crate) async fn bucket(&self, name: &str) -> S3Result<BucketRef> {
        match self.objects.bucket(name).await {
            Ok(Some(bucket)) => Ok(bucket),
            Ok(None) => Err(errors::no_such_bucket()),
            Err(fault) => Err(errors::read_fault(&fault)),
        }
    }

    /// The owner of all buckets and objects.
    pub(crate) fn owner(&self) -> s3s::dto::Owner {
        s3s::dto::Owner {
            display_name: Some("holdfast".to_owned()),
            id: Some(self.owner_id.clone()),
        }
    }
}

/// SDKs send this header with the same value for every attempt of a call.
pub(crate) const INVOCATION_ID: &str = "amz-sdk-invocation-id";

/// The access key id that signed the request. Unsigned requests do not reach the handlers.
pub(crate) fn principal(credentials: Option<&Credentials>) -> &str {
    credentials.map_or("", |credentials| credentials.access_key.as_str())
}

/// The id of a write (rule D7): from the invocation id if there is one, else random.
pub(crate) fn write_id(
    headers: &HeaderMap,
    principal: &str,
    operation: &str,
    bucket: &BucketRef,
    key: &str,
) -> RequestId {
    match headers.get(INVOCATION_ID) {
        Some(id) => request_id::from_invocation(principal, operation, bucket.settings.id, key, id.as_bytes()),
        None => request_id::random(),
    }
}

/// Formats Unix milliseconds as an HTTP date.
pub(crate) fn http_date(unix_ms: u64) -> String {
    let time = std::time::UNIX_EPOCH.checked_add(Duration::from_millis(unix_ms));
    httpdate::fmt_http_date(time.unwrap_or(std::time::UNIX_EPOCH))
}

/// Converts Unix milliseconds for `s3s`.
pub(crate) fn timestamp(unix_ms: u64) -> s3s::dto::Timestamp {
    let time = std::time::UNIX_EPOCH.checked_add(Duration::from_millis(unix_ms));
    time.unwrap_or(std::time::UNIX_EPOCH).into()
}

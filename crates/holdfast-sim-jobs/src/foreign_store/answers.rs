//! The S3 API of the foreign store. It checks no signatures, and does not escape keys in XML.

use std::collections::BTreeMap;

use bytes::Bytes;
use holdfast_core::types::bucket::Versioning;
use holdfast_node::clock::unix_ms;
use holdfast_s3::encoding::headers::{set, value};
use holdfast_s3::encoding::time::{http_date, iso_date};
use holdfast_s3::encoding::url::decode;
use holdfast_s3::model::object_headers;
use holdfast_s3::model::tags::Tags;
use holdfast_s3::remote::tags_of;
use http::request::Parts;
use http::{HeaderMap, HeaderName, Method, Response, StatusCode};

use super::bucket::{ForeignBucket, ForeignVersion};

pub(super) struct ForeignRequest {
    pub(super) method: Method,
    pub(super) bucket: String,
    pub(super) key: String,
    query: BTreeMap<String, String>,
    headers: HeaderMap,
    body: Bytes,
}

pub(super) fn refusal(status: StatusCode, code: &str) -> Response<Bytes> {
    let mut response = document("Error", &format!("<Code>{code}</Code>"));
    *response.status_mut() = status;
    response
}

fn document(root: &str, content: &str) -> Response<Bytes> {
    Response::new(format!("<{root}>{content}</{root}>").into())
}

impl ForeignRequest {
    pub(super) fn parse(head: Parts, body: Bytes) -> Self {
        let split = |text: &str, separator: char| {
            let (left, right) = text.split_once(separator).unwrap_or((text, ""));
            <(String, String)>::from([left, right].map(|part| decode(part).expect("a valid URL").into_owned()))
        };
        let (bucket, key) = split(&head.uri.path()[1..], '/');
        let pairs = head.uri.query().unwrap_or_default().split('&');
        Self {
            method: head.method,
            bucket,
            key,
            query: pairs.map(|pair| split(pair, '=')).collect(),
            headers: head.headers,
            body,
        }
    }

    pub(super) fn is_get_object(&self) -> bool {
        self.method == Method::GET && !self.key.is_empty() && !self.has("tagging")
    }

    pub(super) fn has_range(&self) -> bool {
        self.headers.contains_key("range")
    }

    fn parameter(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str)
    }

    fn has(&self, name: &str) -> bool {
        self.query.contains_key(name)
    }

    pub(super) fn answer(&self, bucket: &mut ForeignBucket, page_entries_max: usize) -> Response<Bytes> {
        let is_read = matches!(self.method, Method::GET | Method::HEAD);
        if ["uploads", "delimiter", "retention", "legal-hold"]
            .iter()
            .any(|name| self.has(name))
            || self.key.is_empty() && !is_read
        {
            return refusal(StatusCode::NOT_IMPLEMENTED, "NotImplemented");
        }
        if self.key.is_empty() {
            return self.read_bucket(bucket, page_entries_max);
        }
        if !is_read && !self.has("tagging") {
            self.write(bucket);
            return Response::default();
        }
        let has_versions = bucket.versioning.has_versions();
        match bucket.find_mut(&self.key, self.parameter("versionId")) {
            None if self.has("versionId") => refusal(StatusCode::NOT_FOUND, "NoSuchVersion"),
            None => refusal(StatusCode::NOT_FOUND, "NoSuchKey"),
            Some(version) if version.is_marker => refusal(StatusCode::METHOD_NOT_ALLOWED, "MethodNotAllowed"),
            Some(version) if !is_read => {
                version.tags = tags_of(&self.body).expect("valid tags");
                Response::default()
            }
            Some(version) if self.has("tagging") => version.tags.response(),
            Some(version) => self.read_object(version, has_versions),
        }
    }

    fn write(&self, bucket: &mut ForeignBucket) {
        let mut version = match (&self.method, self.parameter("versionId")) {
            (&Method::DELETE, Some(id)) => return bucket.remove(&self.key, id),
            (&Method::DELETE, None) => ForeignVersion::marker(),
            _ => ForeignVersion {
                tags: Tags::from_headers(&self.headers).expect("valid tags"),
                headers: object_headers::from_request(&self.headers).expect("valid metadata"),
                ..ForeignVersion::object(self.body.clone())
            },
        };
        version.date_ms = unix_ms();
        bucket.write(&self.key, version);
    }

    fn read_object(&self, version: &ForeignVersion, has_versions: bool) -> Response<Bytes> {
        if value(&self.headers, "if-match").is_some_and(|etag| etag.trim_matches('"') != version.etag) {
            return refusal(StatusCode::PRECONDITION_FAILED, "PreconditionFailed");
        }
        let (mut response, size) = (Response::new(version.body.clone()), version.body.len());
        if let Some(range) = value(&self.headers, "range") {
            let (first, last) = range.trim_start_matches("bytes=").split_once('-').expect("a range");
            let first: usize = first.parse().expect("an offset");
            if first >= size {
                return refusal(StatusCode::RANGE_NOT_SATISFIABLE, "InvalidRange");
            }
            let last = last.parse().unwrap_or(size).min(size - 1);
            response = Response::new(version.body.slice(first..=last));
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
            set(
                response.headers_mut(),
                "content-range",
                format!("bytes {first}-{last}/{size}"),
            );
        }
        let headers = response.headers_mut();
        set(headers, "etag", format!("\"{}\"", version.etag));
        set(headers, "last-modified", http_date(version.date_ms));
        if has_versions {
            set(headers, "x-amz-version-id", &version.id);
        }
        if !version.tags.0.is_empty() {
            set(headers, "x-amz-tagging-count", version.tags.0.len().to_string());
        }
        if version.has_hold {
            set(headers, "x-amz-object-lock-legal-hold", "ON");
        }
        for (name, text) in &version.headers {
            set(headers, name.parse::<HeaderName>().expect("a valid name"), text);
        }
        response
    }

    fn read_bucket(&self, bucket: &ForeignBucket, page_entries_max: usize) -> Response<Bytes> {
        if self.has("versioning") {
            let status = match bucket.versioning {
                Versioning::Off => "",
                Versioning::Suspended => "<Status>Suspended</Status>",
                Versioning::Enabled | Versioning::Locked => "<Status>Enabled</Status>",
            };
            document("VersioningConfiguration", status)
        } else if !self.has("object-lock") {
            self.list(bucket, page_entries_max)
        } else if bucket.versioning == Versioning::Locked {
            document(
                "ObjectLockConfiguration",
                "<ObjectLockEnabled>Enabled</ObjectLockEnabled>",
            )
        } else {
            refusal(StatusCode::NOT_FOUND, "ObjectLockConfigurationNotFoundError")
        }
    }

    /// The entries after the request's pagination markers, as key, version and `IsLatest`.
    fn entries<'a>(&self, bucket: &'a ForeignBucket) -> Vec<(&'a str, &'a ForeignVersion, bool)> {
        let markers = ["key-marker", "continuation-token", "start-after"];
        let after = markers.iter().find_map(|name| self.parameter(name)).unwrap_or_default();
        let (prefix, mut entries) = (self.parameter("prefix").unwrap_or_default(), Vec::new());
        for (key, versions) in &bucket.keys {
            let end = match self.parameter("version-id-marker") {
                _ if !key.starts_with(prefix) || bucket.unlisted.contains(key) => 0,
                _ if key.as_str() > after => versions.len(),
                // If the version named by the marker was deleted, the listing restarts at the key's newest version.
                Some(id) if key == after => versions.iter().position(|one| one.id == id).unwrap_or(versions.len()),
                _ => 0,
            };
            let newest_first = versions[..end].iter().enumerate().rev();
            entries.extend(newest_first.map(|(index, version)| (key.as_str(), version, index + 1 == versions.len())));
        }
        entries.retain(|(_, version, is_latest)| self.has("versions") || *is_latest && !version.is_marker);
        entries
    }

    fn list(&self, bucket: &ForeignBucket, page_entries_max: usize) -> Response<Bytes> {
        let asked = self.parameter("max-keys").and_then(|count| count.parse().ok());
        let count = page_entries_max.min(asked.unwrap_or(usize::MAX));
        let (entries, lists_versions) = (self.entries(bucket), self.has("versions"));
        let mut elements = vec![format!("<IsTruncated>{}</IsTruncated>", entries.len() > count)];
        if entries.len() > count {
            let (key, ForeignVersion { id, .. }, _) = entries[count - 1];
            elements.push(if lists_versions {
                format!("<NextKeyMarker>{key}</NextKeyMarker><NextVersionIdMarker>{id}</NextVersionIdMarker>")
            } else {
                format!("<NextContinuationToken>{key}</NextContinuationToken>")
            });
        }
        for (key, version, is_latest) in entries.into_iter().take(count) {
            let (date, etag, size) = (iso_date(version.date_ms), &version.etag, version.body.len());
            let object = format!("<ETag>\"{etag}\"</ETag><Size>{size}</Size>");
            let id = format!("<VersionId>{}</VersionId><IsLatest>{is_latest}</IsLatest>", version.id);
            let (name, fields) = match (lists_versions, version.is_marker) {
                (false, _) => ("Contents", object),
                (true, false) => ("Version", id + &object),
                (true, true) => ("DeleteMarker", id),
            };
            elements.push(format!(
                "<{name}><Key>{key}</Key><LastModified>{date}</LastModified>{fields}</{name}>"
            ));
        }
        let root = if lists_versions {
            "ListVersionsResult"
        } else {
            "ListBucketResult"
        };
        document(root, &elements.concat())
    }
}

//! One version at the source: whether it exists, and what the headers of its answers say about it.

use holdfast_core::import::VersionFacts;
use holdfast_core::types::content::Content;
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::import::ID_HEADER;
use holdfast_core::types::lock::Lock;
use holdfast_s3::encoding::headers::{number, value};
use holdfast_s3::encoding::time::parse_http_date;
use holdfast_s3::error::S3Error;
use holdfast_s3::model::checksum::{Algorithm, Checksum, ChecksumType};
use holdfast_s3::model::encryption::{Encryption, KMS_KEY_HEADER, SSE_HEADER};
use holdfast_s3::model::lock::ObjectLock;
use holdfast_s3::model::object_headers::{self, CONTENT_TYPE_DEFAULT};
use holdfast_s3::model::tags::Tags;
use holdfast_s3::remote::{self, RemoteEntry};
use http::header::{CONTENT_LENGTH, ETAG, LAST_MODIFIED};
use http::{HeaderMap, Method, StatusCode};
use reqwest::Response;

use super::source::{ImportError, ImportResult, Source, parsed};
use crate::attributes::{self, StoredHeaders, lock_of};
use crate::features::remotes::SourceCall;

/// A version or a delete marker at the source.
#[derive(Clone, Debug)]
pub(crate) struct SourceVersion {
    /// The version's id at the source.
    pub(super) id: String,
    pub(super) summary: VersionFacts,
}

impl SourceVersion {
    pub(super) fn listed(entry: RemoteEntry) -> Self {
        Self {
            summary: VersionFacts {
                version: VersionId::of_source(&entry.version_id),
                is_marker: entry.is_marker,
                etag: entry.etag,
                size: entry.size,
                date_ms: entry.modified_ms,
            },
            id: entry.version_id,
        }
    }

    /// The stored header that keeps the version's id at the source, if that differs from its id here (rule M5).
    pub(super) fn id_header(&self) -> StoredHeaders {
        let differs = self.id != self.summary.version.to_string();
        Vec::from_iter(differs.then(|| (ID_HEADER.to_owned(), self.id.clone())))
    }
}

/// The id that an imported version has at its source.
pub(super) fn id_at_source(version: VersionId, content: &Content) -> String {
    content
        .header(ID_HEADER)
        .map_or_else(|| version.to_string(), str::to_owned)
}

/// All that the source reports about an object, apart from its bytes.
pub(super) struct SourceObject {
    pub(super) version: SourceVersion,
    /// The object's content type, user metadata and similar headers.
    pub(super) metadata: StoredHeaders,
    pub(super) checksum: Option<Checksum>,
    pub(super) tags: Tags,
    pub(super) lock: Lock,
    pub(super) encryption: Option<Encryption>,
}

impl SourceObject {
    /// The headers to store with the imported object, without those of encryption.
    pub(super) fn stored_headers(&self, with_lock: bool) -> ImportResult<StoredHeaders> {
        let mut headers = self.metadata.clone();
        headers.extend(self.version.id_header());
        if !self.tags.0.is_empty() {
            headers.extend(attributes::alone(&self.tags));
        }
        if with_lock && self.lock != Lock::default() {
            headers.extend(attributes::alone(&self.lock));
        }
        let checksum = self.checksum.iter();
        headers.extend(checksum.map(|checksum| (checksum.algorithm.header().to_owned(), checksum.value.clone())));
        object_headers::sort_and_check(headers).map_err(unsupported)
    }

    /// Whether a copy has the same metadata, and encryption that is at least as strong. No amendment can change these.
    pub(super) fn is_matched_by(&self, held: &Content) -> bool {
        let is_protected = match (&self.encryption, held.header(SSE_HEADER)) {
            (Some(_), None) => false,
            (Some(Encryption::NamedKey { .. }), Some(own)) => own.starts_with("aws:kms"),
            _ => true,
        };
        let is_compared = |(name, value): &&(String, String)| {
            object_headers::is_stored(name) && (name != "content-type" || value != CONTENT_TYPE_DEFAULT)
        };
        let held = held.headers.iter().filter(is_compared);
        is_protected && held.eq(self.metadata.iter().filter(is_compared))
    }
}

pub(super) fn unsupported(error: S3Error) -> ImportError {
    ImportError::Unsupported(format!("its headers cannot be stored: {}", error.message))
}

impl Source<'_> {
    /// Describes a version at the source, or the current one. `None` if the source has proved that it does not exist.
    pub(super) async fn head(self, key: &str, version_id: Option<&str>) -> ImportResult<Option<SourceObject>> {
        match self.send(&self.checksum_call(Method::HEAD, key, version_id)).await {
            Ok(response) if self.is_other_version(version_id, &response) => Ok(None),
            Ok(response) => self.describe(key, version_id, response.headers()).await.map(Some),
            // The answer to a HEAD has no error code, so a GET must find out what its status means.
            Err(error) if error.status().is_some_and(|status| status.is_client_error()) => {
                if self.is_absent(key, version_id).await? || error.status() == Some(StatusCode::METHOD_NOT_ALLOWED) {
                    return Ok(None);
                }
                Err(ImportError::BadAnswer("has just changed the object".into()))
            }
            Err(error) => Err(error),
        }
    }

    /// Whether the source proves that it has neither an object nor a marker with this id (rule M7).
    pub(super) async fn is_absent(self, key: &str, version_id: Option<&str>) -> ImportResult<bool> {
        let mut call = self.object_call(Method::GET, key, version_id);
        call.headers.push(("range", "bytes=0-0".to_owned()));
        match self.send(&call).await {
            Ok(_) => Ok(false),
            Err(error) if error.is_absence() => Ok(true),
            // The version exists: a delete marker answers 405, and an empty object 416.
            Err(error) if matches!(error.status().map(u16::from), Some(405 | 416)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Begins to download a whole version from the source. `None` if the version is gone.
    pub(super) async fn get(self, key: &str, version_id: &str) -> ImportResult<Option<(SourceObject, Response)>> {
        match self.send(&self.checksum_call(Method::GET, key, Some(version_id))).await {
            Ok(response) if self.is_other_version(Some(version_id), &response) => Ok(None),
            Ok(response) => {
                let object = self.describe(key, Some(version_id), response.headers()).await?;
                Ok(Some((object, response)))
            }
            Err(error) if error.is_absence() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// A get that fails if the object has been replaced since it was described.
    pub(super) fn same_object_call<'k>(self, key: &'k str, version_id: &str, etag: &str) -> SourceCall<'k> {
        let mut call = self.object_call(Method::GET, key, Some(version_id));
        // Sends `If-Match` only for the replaceable null version. SeaweedFS would compare the current version's ETag.
        if !etag.is_empty() && version_id == "null" {
            call.headers.push(("if-match", format!("\"{etag}\"")));
        }
        call
    }

    /// Reads a version's tags. Not every store counts them in its answer to a HEAD, so no count there proves nothing.
    pub(super) async fn tags(self, key: &str, version_id: &str) -> ImportResult<Tags> {
        let mut call = self.object_call(Method::GET, key, Some(version_id));
        call.query.push(("tagging", String::new()));
        match self.send(&call).await {
            Err(error) if error.is_not_implemented() => Ok(Tags::default()),
            answer => parsed(answer?, remote::tags_of).await,
        }
    }

    /// Whether the source answered under another version id than was asked for. MinIO also accepts its ids in capitals
    /// and without hyphens, but policies must judge one spelling of each (rule M5).
    fn is_other_version(self, asked_id: Option<&str>, response: &Response) -> bool {
        let told_id = value(response.headers(), "x-amz-version-id").filter(|id| self.has_versions && !id.is_empty());
        asked_id.zip(told_id).is_some_and(|(asked, told)| asked != told)
    }

    fn checksum_call<'k>(self, method: Method, key: &'k str, version_id: Option<&str>) -> SourceCall<'k> {
        let mut call = self.object_call(method, key, version_id);
        call.headers.push(("x-amz-checksum-mode", "ENABLED".to_owned()));
        call
    }

    async fn describe(self, key: &str, asked_id: Option<&str>, answer: &HeaderMap) -> ImportResult<SourceObject> {
        let lacks = |name| ImportError::BadAnswer(format!("describes an object without {name}"));
        let told_id = value(answer, "x-amz-version-id").filter(|id| self.has_versions && !id.is_empty());
        let id = asked_id.or(told_id.as_deref()).unwrap_or("null").to_owned();
        let date_s = value(answer, LAST_MODIFIED).and_then(|date| parse_http_date(&date));
        let size = value(answer, CONTENT_LENGTH).and_then(|length| number(&length));
        let summary = VersionFacts {
            version: VersionId::of_source(&id),
            is_marker: false,
            etag: value(answer, ETAG).unwrap_or_default().trim_matches('"').to_owned(),
            size: size.ok_or_else(|| lacks("Content-Length"))?,
            date_ms: date_s.ok_or_else(|| lacks("Last-Modified"))? * 1_000,
        };
        let mut tags = Tags::default();
        if value(answer, "x-amz-tagging-count").is_some_and(|count| count != "0") {
            tags = self.tags(key, &id).await?;
        }
        let checksum = Algorithm::all().find_map(|algorithm| {
            let value = value(answer, algorithm.header())?.into_owned();
            Some(Checksum { algorithm, value })
        });
        // Drops a composite checksum without parts, which MinIO's CopyObject leaves behind, and nobody can verify.
        let checksum = checksum
            .filter(|sum| summary.etag.contains('-') || ChecksumType::of(&sum.value) != ChecksumType::Composite);
        Ok(SourceObject {
            version: SourceVersion { id, summary },
            metadata: object_headers::from_request(answer).map_err(unsupported)?,
            checksum,
            tags,
            lock: lock_of(ObjectLock::from_headers(answer).map_err(unsupported)?),
            encryption: encryption_of(answer),
        })
    }
}

fn encryption_of(answer: &HeaderMap) -> Option<Encryption> {
    if !value(answer, SSE_HEADER)?.starts_with("aws:kms") {
        return Some(Encryption::ClusterKey);
    }
    // Extracts the key's name: MinIO writes `arn:aws:kms:NAME`, and AWS `arn:aws:kms:REGION:ACCOUNT:key/NAME`.
    let id = value(answer, KMS_KEY_HEADER).unwrap_or_default();
    let name = id.rsplit(':').next().unwrap_or_default();
    Some(Encryption::NamedKey {
        id: name.strip_prefix("key/").unwrap_or(name).to_owned(),
        context: String::new(),
    })
}

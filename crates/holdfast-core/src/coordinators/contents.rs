//! Turns a client's put into a sibling's content and its body row (rule D9), and derives a new version's id. The row
//! holds a small body itself, or the manifest of a chunked body.

use alloc::string::{String, ToString};
use bytes::Bytes;

use crate::replica::rows::copies::body_digest;
use crate::types::codec::Encoder;
use crate::types::content::{BodyForm, Content, DATE_HEADER, Revision, SiblingKind, StoredBody};
use crate::types::ids::{RequestId, UploadId, VersionId};
use crate::types::import::ImportedValue;
use crate::types::lock::{LOCK_HEADER, Lock};
use crate::types::sealed::{SEALED_HEADER, plain_size};
use crate::wire::format::field::Field;
use crate::wire::format::rows::encode_manifest;
use crate::wire::request::{Put, PutValue};

impl Put {
    /// Whether a home that holds this put would take `retry` for the same write, if both have one request id (rule V4).
    #[must_use]
    pub fn is_same_write(&self, retry: &Self) -> bool {
        let stored_as = |put| (version_of(put, RequestId::default(), false), content_of(put).0.kind);
        stored_as(self) == stored_as(retry)
    }
}

/// The content and the body row of a put.
pub(crate) fn content_of(put: &Put) -> (Content, Bytes) {
    match &put.value {
        PutValue::Deletion if put.settings.versioning.has_versions() => (Content::marker(), Bytes::new()),
        PutValue::ExpiryMarker { date_ms, .. } => {
            let marker = Content {
                headers: alloc::vec![(DATE_HEADER.into(), date_ms.to_string())],
                ..Content::marker()
            };
            (marker, Bytes::new())
        }
        PutValue::Deletion | PutValue::Expiry | PutValue::Removal { .. } | PutValue::Amendment(_) => {
            (Content::deletion(), Bytes::new())
        }
        PutValue::Object { etag, headers, body } => object_content(etag, headers, body),
        PutValue::Imported(imported) => {
            let (mut content, row) = match &imported.value {
                ImportedValue::Deletion => return (Content::deletion(), Bytes::new()),
                ImportedValue::Object { etag, headers, body } => object_content(etag, headers, body),
                ImportedValue::Marker { headers } => {
                    let headers = headers.clone();
                    (
                        Content {
                            headers,
                            ..Content::marker()
                        },
                        Bytes::new(),
                    )
                }
            };
            content.set_header(DATE_HEADER, &imported.date_ms.to_string());
            (content, row)
        }
    }
}

fn object_content(etag: &str, headers: &[(String, String)], body: &StoredBody) -> (Content, Bytes) {
    let (form, row) = match body {
        StoredBody::Inline(bytes) if bytes.is_empty() => (BodyForm::Empty, Bytes::new()),
        StoredBody::Inline(bytes) => {
            let form = BodyForm::Inline {
                length: bytes.len() as u32,
                digest: body_digest(bytes),
            };
            (form, bytes.clone())
        }
        StoredBody::Chunked {
            manifest,
            commit_deadline_ms,
        } => {
            let row = Bytes::from(encode_manifest(manifest));
            let form = BodyForm::Manifest {
                length: row.len() as u32,
                digest: body_digest(&row),
                parts: manifest.parts.len() as u32,
                commit_deadline_ms: *commit_deadline_ms,
            };
            (form, row)
        }
    };
    let is_sealed = headers.iter().any(|(name, _)| name == SEALED_HEADER);
    let (etag, headers) = (etag.into(), headers.to_vec());
    (
        Content {
            kind: SiblingKind::Value,
            size: if is_sealed { plain_size(body) } else { body.size() },
            etag,
            headers,
            body: form,
            revision: Revision::default(),
        },
        row,
    )
}

/// The id of the version that a write changes. All attempts at one put get the same id, and different puts get
/// different ids (rule V1). A multipart completion uses its upload id as its request id.
pub(crate) fn version_of(put: &Put, request: RequestId, is_completion: bool) -> VersionId {
    let mut bytes = Encoder::default();
    match &put.value {
        PutValue::Removal { version, .. } => return *version,
        PutValue::Amendment(amendment) => return amendment.version,
        PutValue::ExpiryMarker { above, .. } if !put.expires_null() => return above.marker_id(),
        PutValue::Imported(imported) => return imported.version,
        PutValue::Expiry | PutValue::ExpiryMarker { .. } => return VersionId::NULL,
        _ if !put.settings.versioning.is_enabled() => return VersionId::NULL,
        PutValue::Deletion => request.write(&mut bytes),
        PutValue::Object { etag, .. } if is_completion => return VersionId::of_upload(UploadId(request.0), etag),
        PutValue::Object { etag, headers, .. } => {
            bytes = Encoder::with_capacity(256);
            request.write(&mut bytes);
            bytes.str(etag);
            // Leave the encryption and checksum headers out of the version id. They differ between retries, because
            // each attempt encrypts the body under a new key, which also masks the checksum.
            let is_sealed = headers.iter().any(|(name, _)| name == SEALED_HEADER);
            let differs = |name: &str| is_sealed && (name == SEALED_HEADER || name.starts_with("x-amz-checksum-"));
            for (name, value) in headers.iter().filter(|(name, _)| !differs(name)) {
                bytes.str(name);
                if name == LOCK_HEADER {
                    bytes.str(&Lock::decode(Some(value)).without_computed_date().encode());
                } else {
                    bytes.str(value);
                }
            }
        }
    }
    VersionId::of_bytes(bytes.as_slice())
}

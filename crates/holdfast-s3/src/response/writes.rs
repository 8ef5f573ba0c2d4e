//! Answers to puts, copies, deletions and the steps of a multipart upload.

use http::StatusCode;
use http::header::{ETAG, LOCATION};

use super::{S3Response, document, empty, quoted, set_object_checksum};
use crate::encoding::{headers, url};
use crate::error::{REASON_HEADER, S3Error};
use crate::form::FormSuccess;
use crate::model::checksum::{ALGORITHM_HEADER, Checksum, TYPE_HEADER};
use crate::model::multipart::UploadName;
use crate::operation::documents::DeleteList;
use crate::request::S3Head;

/// An object or a part that was written.
pub struct WriteResult<'a> {
    pub etag: &'a str,
    pub size: u64,
    pub modified_ms: u64,
    pub checksum: Option<Checksum>,
}

impl WriteResult<'_> {
    #[must_use]
    pub fn put(&self) -> S3Response {
        self.with_headers(empty(StatusCode::OK))
    }

    #[must_use]
    pub fn put_part(&self) -> S3Response {
        let mut response = self.put();
        response.headers_mut().remove(TYPE_HEADER);
        response
    }

    /// The answer to an upload through a browser form. `location` is the URL of the object.
    #[must_use]
    pub fn posted(&self, request: &S3Head, mut location: String, success: &FormSuccess) -> S3Response {
        let status = match success {
            FormSuccess::Status(status) => *status,
            FormSuccess::Redirect(target) => {
                let (page, fragment) = target.split_at(target.find('#').unwrap_or(target.len()));
                let (joint, key) = (
                    if page.contains('?') { '&' } else { '?' },
                    url::encode_component(&request.key),
                );
                location = format!(
                    "{page}{joint}bucket={}&key={key}&etag=%22{}%22{fragment}",
                    request.bucket, self.etag
                );
                StatusCode::SEE_OTHER
            }
        };
        let mut response = match status {
            StatusCode::CREATED => located("PostResponse", request, &location, self.etag, None),
            _ => S3Response::default(),
        };
        *response.status_mut() = status;
        headers::set(response.headers_mut(), LOCATION, location);
        self.with_headers(response)
    }

    #[must_use]
    pub fn copied(&self) -> S3Response {
        document("CopyObjectResult", |xml| {
            xml.date("LastModified", self.modified_ms);
            xml.etag(self.etag);
            xml.object_checksum(self.checksum.as_ref());
        })
    }

    #[must_use]
    pub fn copied_part(&self) -> S3Response {
        document("CopyPartResult", |xml| {
            xml.date("LastModified", self.modified_ms);
            xml.etag(self.etag);
            xml.part_checksum(self.checksum.as_ref());
        })
    }

    fn with_headers(&self, mut response: S3Response) -> S3Response {
        headers::set(response.headers_mut(), ETAG, quoted(self.etag));
        set_object_checksum(response.headers_mut(), self.checksum.as_ref());
        response
    }
}

#[must_use]
pub fn upload_created(request: &S3Head, upload: UploadName) -> S3Response {
    let mut response = document("InitiateMultipartUploadResult", |xml| {
        xml.text("Bucket", &request.bucket);
        xml.text("Key", &request.key);
        xml.text("UploadId", &upload.to_string());
    });
    if let Some(chosen) = upload.checksum {
        headers::set(response.headers_mut(), ALGORITHM_HEADER, chosen.algorithm.name());
        headers::set(response.headers_mut(), TYPE_HEADER, chosen.kind.name());
    }
    response
}

#[must_use]
pub fn upload_completed(request: &S3Head, location: &str, etag: &str, checksum: Option<&Checksum>) -> S3Response {
    located("CompleteMultipartUploadResult", request, location, etag, checksum)
}

fn located(root: &str, request: &S3Head, location: &str, etag: &str, checksum: Option<&Checksum>) -> S3Response {
    document(root, |xml| {
        xml.text("Location", location);
        xml.text("Bucket", &request.bucket);
        xml.text("Key", &request.key);
        xml.etag(etag);
        xml.object_checksum(checksum);
    })
}

/// The answer to DeleteObjects. Each entry without an error was deleted. The document has no place for an
/// `ErrorReason`, so a header gives that of the first failed entry.
#[must_use]
pub fn deleted(list: &DeleteList) -> S3Response {
    let deleted = list
        .entries
        .iter()
        .filter(|entry| entry.error.is_none() && !list.is_quiet);
    let failed = list.entries.iter().filter(|entry| entry.error.is_some());
    let mut response = document("DeleteResult", |xml| {
        for entry in deleted.chain(failed) {
            xml.element(if entry.error.is_some() { "Error" } else { "Deleted" }, |xml| {
                xml.text("Key", &entry.key);
                xml.optional("VersionId", entry.version_text.as_deref());
                if let Some(marker) = &entry.marker {
                    xml.value("DeleteMarker", true);
                    xml.text("DeleteMarkerVersionId", &marker.to_string());
                }
                if let Some(error) = &entry.error {
                    xml.text("Code", error.code.name());
                    xml.text("Message", &error.message);
                }
            });
        }
    });
    let first_error = list.entries.iter().find_map(|entry| entry.error.as_ref());
    if let Some(reason) = first_error.and_then(S3Error::reason) {
        headers::set(response.headers_mut(), REASON_HEADER, reason.name());
    }
    response
}

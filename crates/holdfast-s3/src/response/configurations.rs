//! Answers about the configurations of a bucket.

use bytes::Bytes;
use http::StatusCode;
use http::header::CONTENT_TYPE;

use super::{S3Response, empty};
use crate::configuration::{ConfigurationKind, lifecycle, tags};
use crate::encoding::headers;
use crate::encoding::xml::XmlWriter;
use crate::error::S3Result;

impl ConfigurationKind {
    /// S3's answer to a GET of this configuration.
    pub fn response(&self, bucket: &str, stored: Option<&str>) -> S3Result<S3Response> {
        let stored = stored.filter(|stored| self.name != tags::BUCKET_TAGS.name || tags::has_tags(stored));
        let mut response = self.response_with(match (stored, self.missing) {
            (Some(stored), _) => stored.to_owned().into(),
            (None, Some(_)) => return Err(self.missing_in(bucket)),
            (None, None) => XmlWriter::document(self.root, |_| {}),
        });
        headers::set(response.headers_mut(), CONTENT_TYPE, "application/xml");
        Ok(response)
    }

    /// S3's answer to a successful PUT of this configuration.
    pub fn stored_response(&self) -> S3Response {
        if self.name == tags::BUCKET_TAGS.name {
            empty(StatusCode::NO_CONTENT)
        } else {
            self.response_with(Bytes::new())
        }
    }

    fn response_with(&self, body: Bytes) -> S3Response {
        let mut response = S3Response::new(body);
        if self.name == lifecycle::LIFECYCLE.name {
            // Sends AWS's default for the minimum size of transitions, because Terraform waits until it reads that
            // value back.
            headers::set(
                response.headers_mut(),
                "x-amz-transition-default-minimum-object-size",
                "all_storage_classes_128K",
            );
        }
        response
    }
}

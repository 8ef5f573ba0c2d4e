//! Reads an object as it is stored, and resumes its body by range if the connection breaks.
//!
//! **Invariant**: a body continues only with exactly the missing bytes, under the same ETag and version id.
//!
//! **Weak**: decompression goes unnoticed if a store then sends a length, a strong ETag and no other sign.

use std::ops::Range;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use holdfast_s3::encoding::headers::{number, value};
use holdfast_s3::remote::offset_and_size;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, ETAG};
use http::{HeaderMap, HeaderValue, Method};
use reqwest::Response;
use tokio::time::{sleep, timeout};

use super::attempt::head_of;
use super::{AcceptedCoding, RemoteClient};
use crate::failure::RemoteError;
use crate::request::RemoteRequest;
use crate::retry::backoff;
use crate::timeouts::{READ_TIMEOUT, silence};
use crate::transport::sized_body;

/// The read of an object fails after this many resumptions in a row that brought no byte.
const FRUITLESS_RESUMES_MAX: u32 = 5;

impl RemoteClient {
    pub(super) async fn read_object(&self, request: RemoteRequest) -> Result<Response, RemoteError> {
        // R2 and GCS decompress an object for a client that does not accept gzip. We accept it only after signs of that,
        // because other stores and proxies would then compress objects that are stored plain.
        let mut coding = AcceptedCoding::Identity;
        let mut response = self.retrying(&request, coding).await?;
        if may_be_transcoded(response.headers()) {
            let stored = self.retrying(&request, AcceptedCoding::Gzip).await?;
            if stored.headers().contains_key(CONTENT_ENCODING) && !may_be_transcoded(stored.headers()) {
                (response, coding) = (stored, AcceptedCoding::Gzip);
            }
        }
        response.headers_mut().values_mut().for_each(latin1_to_utf8);
        if request.method == Method::HEAD {
            return Ok(response);
        }
        let (head, bytes_left) = (head_of(&response), response.content_length());
        let read = ResumedRead {
            client: self.clone(),
            missing: range_of(&request, &response),
            request,
            coding,
            response,
        };
        let pieces = stream::try_unfold(read, |mut read| async move {
            Ok(read.next_piece().await?.map(|piece| (piece, read)))
        });
        Ok(head.map(|()| sized_body(pieces.boxed(), bytes_left)).into())
    }
}

fn may_be_transcoded(headers: &HeaderMap) -> bool {
    let is_stored_as_gzip = headers
        .get("x-goog-stored-content-encoding")
        .is_some_and(|coding| coding == "gzip");
    !headers.contains_key(CONTENT_LENGTH)
        || value(headers, ETAG).is_some_and(|etag| etag.starts_with("W/"))
        || is_stored_as_gzip && !headers.contains_key(CONTENT_ENCODING)
}

/// Converts a header that is not UTF-8 from ISO-8859-1, the traditional meaning of its bytes above 127 (RFC 9110 §5.5).
/// Holdfast stores UTF-8.
fn latin1_to_utf8(header: &mut HeaderValue) {
    if str::from_utf8(header.as_bytes()).is_err()
        && let Ok(text) = String::from_iter(header.as_bytes().iter().copied().map(char::from)).try_into()
    {
        *header = text;
    }
}

/// The range of the object that a response carries. `None` if the response does not say, or has no strong ETag to
/// compare when the read resumes.
fn range_of(request: &RemoteRequest, response: &Response) -> Option<Range<u64>> {
    value(response.headers(), ETAG).filter(|etag| !etag.starts_with("W/"))?;
    let (offset, size) = match value(response.headers(), CONTENT_RANGE) {
        Some(range) => offset_and_size(&range)?,
        None if response.status() != 200 || request.query.iter().any(|(name, _)| name == "partNumber") => return None,
        None => (0, number(&value(response.headers(), CONTENT_LENGTH)?)?),
    };
    Some(offset..offset.checked_add(size)?)
}

struct ResumedRead {
    client: RemoteClient,
    request: RemoteRequest,
    coding: AcceptedCoding,
    response: Response,
    /// The range of the object that has not arrived yet, or `None` if the body cannot be resumed.
    missing: Option<Range<u64>>,
}

impl ResumedRead {
    async fn next_piece(&mut self) -> Result<Option<Bytes>, RemoteError> {
        let mut outcome = self.read().await;
        for resumes in 0..FRUITLESS_RESUMES_MAX {
            let Some(missing) = self
                .missing
                .clone()
                .filter(|missing| outcome.is_err() && !missing.is_empty())
            else {
                break;
            };
            if let Some(retries) = resumes.checked_sub(1) {
                sleep(backoff(retries)).await;
            }
            self.request.query.retain(|(name, _)| name != "partNumber");
            self.request.headers.retain(|(name, _)| name != "range");
            self.request
                .headers
                .push(("range".into(), format!("bytes={}-{}", missing.start, missing.end - 1)));
            outcome = match self.client.retrying(&self.request, self.coding).await {
                Err(error) if error.is_retryable() && !self.client.retries => Err(error),
                rest => {
                    self.continue_with(rest?)?;
                    self.read().await
                }
            };
        }
        outcome
    }

    /// Continues the body with a resumed response, if it has the same object and exactly the missing range. We compare
    /// the ETags ourselves, because SeaweedFS applies `If-Match` to the current version only.
    fn continue_with(&mut self, rest: Response) -> Result<(), RemoteError> {
        let differs = |name| rest.headers().get(name) != self.response.headers().get(name);
        if differs("etag") || differs("x-amz-version-id") {
            return Err(RemoteError::no_answer("the object has changed while it was read"));
        }
        if range_of(&self.request, &rest) != self.missing {
            return Err(RemoteError::no_answer(
                "the body broke off, and the store does not serve the rest",
            ));
        }
        self.response = rest;
        Ok(())
    }

    async fn read(&mut self) -> Result<Option<Bytes>, RemoteError> {
        let piece = timeout(READ_TIMEOUT, self.response.chunk())
            .await
            .map_err(|_| silence(READ_TIMEOUT))??;
        match (&piece, &mut self.missing) {
            (Some(piece), Some(missing)) => missing.start = missing.start.saturating_add(piece.len() as u64),
            (None, Some(missing)) if missing.start < missing.end => {
                return Err(RemoteError::no_answer("the connection closed early"));
            }
            _ => {}
        }
        Ok(piece)
    }
}

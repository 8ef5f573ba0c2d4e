//! One attempt of a request: it is addressed, signed and sent, and its answer is told from a refusal.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use holdfast_s3::encoding::xml;
use holdfast_s3::model::tags;
use http::header::{ACCEPT_ENCODING, CONTENT_LENGTH};
use http::{HeaderValue, Method};
use parking_lot::Mutex;
use reqwest::{Body, RequestBuilder, Response, ResponseBuilderExt};
use tokio::time::Instant;

use super::{AcceptedCoding, RemoteClient};
use crate::failure::{RemoteError, StoreRefusal};
use crate::request::RemoteRequest;

/// A replica's page of 1,000 versions with the longest keys and headers is shorter.
const DOCUMENT_BYTES_MAX: usize = 64 << 20;
/// Real error documents are far shorter, also with the spaces that keep a slow completion alive.
const ERROR_BYTES_MAX: usize = 64 << 10;
/// Request bodies are sent in slices of this size. Progress shows only between slices, so they must be short.
const PIECE_BYTES: usize = 256 << 10;

type Pieces = BoxStream<'static, std::io::Result<Bytes>>;

impl RemoteClient {
    pub(super) async fn attempt(
        &self,
        request: &RemoteRequest,
        coding: AcceptedCoding,
        streamed: Option<Pieces>,
    ) -> Result<Response, RemoteError> {
        let has_whole_body = streamed.is_none() && matches!(request.method, Method::PUT | Method::POST);
        let mut http = self.signed(request, coding, has_whole_body).await?;
        let moved_at = Arc::new(Mutex::new(Instant::now()));
        if let Some(body) = streamed.or_else(|| has_whole_body.then(|| pieces(request.body.clone()))) {
            let moved_at = Arc::clone(&moved_at);
            http = http.body(Body::wrap_stream(
                body.inspect(move |_| *moved_at.lock() = Instant::now()),
            ));
        }
        let exchange = async {
            let response = http.send().await?;
            self.connection.has_answered.store(true, Ordering::Relaxed);
            if response.status().is_success() && request.reads_object() {
                return Ok(response);
            }
            read_document(response, self.signer.region(), &moved_at).await
        };
        self.connection.timeouts.watch(request, &moved_at, exchange).await
    }

    async fn signed(
        &self,
        request: &RemoteRequest,
        coding: AcceptedCoding,
        has_whole_body: bool,
    ) -> Result<RequestBuilder, RemoteError> {
        let (origin, options) = (&self.connection.origin, &self.connection.options);
        let url = request.to_read().url(origin, &request.bucket, options.virtual_hosts);
        let url = url.ok_or(RemoteError::Unsendable)?;
        let mut head = http::Request::builder().method(request.method.clone()).uri(&url);
        for (name, value) in &request.headers {
            if !(options.no_tags && name == tags::REQUEST_HEADER) {
                head = head.header(name, value);
            }
        }
        let (mut head, ()) = head.body(()).map_err(|_| RemoteError::Unsendable)?.into_parts();
        self.signer.sign(request, &mut head).await?;
        if has_whole_body {
            head.headers.insert(
                CONTENT_LENGTH,
                request.body.iter().map(Bytes::len).sum::<usize>().into(),
            );
        }
        // This header stays unsigned, because Google's front end changes it.
        if coding == AcceptedCoding::Gzip {
            head.headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
        }
        Ok(self.connection.http.request(head.method, url).headers(head.headers))
    }
}

async fn read_document(
    mut response: Response,
    signed_region: &str,
    moved_at: &Mutex<Instant>,
) -> Result<Response, RemoteError> {
    let (status, mut body) = (response.status(), BytesMut::new());
    while (status.is_success() || body.len() <= ERROR_BYTES_MAX)
        && let Some(piece) = response.chunk().await?
    {
        *moved_at.lock() = Instant::now();
        if body.len() + piece.len() > DOCUMENT_BYTES_MAX {
            return Err(RemoteError::no_answer("it sends a document of more than 64 MiB"));
        }
        body.extend_from_slice(&piece);
    }
    let is_error = || body.len() <= ERROR_BYTES_MAX && xml::parse(&body, "Error").is_ok();
    if status.is_success() && !is_error() {
        return Ok(head_of(&response).map(|()| body.freeze()).into());
    }
    let mut refusal = StoreRefusal::new(status, std::mem::take(response.headers_mut()), body.freeze());
    refusal
        .region
        .take_if(|region| region == signed_region && !status.is_redirection());
    Err(RemoteError::Refused(Box::new(refusal)))
}

/// A copy of an answer, which can be given another body.
pub(super) fn head_of(response: &Response) -> http::Response<()> {
    let head = http::Response::builder().url(response.url().clone()).body(());
    let mut head = head.unwrap_or_default();
    *head.status_mut() = response.status();
    head.headers_mut().clone_from(response.headers());
    head
}

/// Cuts a body into pieces, without copying it.
fn pieces(body: Vec<Bytes>) -> Pieces {
    let cut = |mut rest: Bytes| {
        std::iter::from_fn(move || (!rest.is_empty()).then(|| Ok(rest.split_to(rest.len().min(PIECE_BYTES)))))
    };
    stream::iter(body.into_iter().flat_map(cut)).boxed()
}

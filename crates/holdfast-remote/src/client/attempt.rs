//! Makes one attempt of a request: addresses, signs and sends it, and classifies the answer as a success or a refusal.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_s3::encoding::headers::{number, value};
use holdfast_s3::encoding::xml;
use holdfast_s3::model::tags;
use http::header::{ACCEPT_ENCODING, CONTENT_LENGTH};
use http::request::Parts;
use http::{HeaderValue, Method};
use parking_lot::Mutex;
use reqwest::{Body, Response, ResponseBuilderExt};
use tokio::time::Instant;

use super::{AcceptedCoding, RemoteClient};
use crate::failure::{RemoteError, StoreRefusal};
use crate::request::RemoteRequest;
use crate::transport::{BodyPieces, sized_body};

/// The longest document that is accepted from a store. A replica's page of 1,000 versions with the longest keys and
/// headers is shorter.
const DOCUMENT_BYTES_MAX: usize = 64 << 20;
/// The longest error document that is parsed. Real ones are far shorter, even with the spaces that keep a slow
/// multipart completion alive.
const ERROR_BYTES_MAX: usize = 64 << 10;
/// Request bodies are sent in slices of this size. Progress shows only between slices, so they must be short.
const PIECE_BYTES: usize = 256 << 10;

impl RemoteClient {
    pub(super) async fn attempt(
        &self,
        request: &RemoteRequest,
        coding: AcceptedCoding,
        streamed: Option<BodyPieces>,
    ) -> Result<Response, RemoteError> {
        let has_whole_body = streamed.is_none() && matches!(request.method, Method::PUT | Method::POST);
        let head = self.signed(request, coding, has_whole_body).await?;
        let moved_at = Arc::new(Mutex::new(Instant::now()));
        let body = streamed.or_else(|| has_whole_body.then(|| pieces(request.body.clone())));
        let body = body.map(|body| {
            let moved_at = Arc::clone(&moved_at);
            body.inspect(move |_| *moved_at.lock() = Instant::now()).boxed()
        });
        let exchange = async {
            let response = self.carry(head, body).await?;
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
    ) -> Result<Parts, RemoteError> {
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
        // Adds `Accept-Encoding` after signing, because Google's front end changes that header.
        if coding == AcceptedCoding::Gzip {
            head.headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
        }
        Ok(head)
    }

    async fn carry(&self, head: Parts, body: Option<BodyPieces>) -> Result<Response, RemoteError> {
        if let Some(transport) = &self.transport {
            let body = body.unwrap_or_else(|| stream::empty().boxed());
            let response = transport.exchange(http::Request::from_parts(head, body)).await?;
            let length = value(response.headers(), CONTENT_LENGTH).and_then(|text| number(&text));
            let broken = |error: std::io::Error| RemoteError::no_answer(error.to_string());
            return Ok(response
                .map(|body| sized_body(body.map_err(broken).boxed(), length))
                .into());
        }
        let mut http = self.connection.http.request(head.method, head.uri.to_string());
        if let Some(body) = body {
            http = http.body(Body::wrap_stream(body));
        }
        Ok(http.headers(head.headers).send().await?)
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

/// Copies the status, URL and headers of a response, so that it can be given another body.
pub(super) fn head_of(response: &Response) -> http::Response<()> {
    let head = http::Response::builder().url(response.url().clone()).body(());
    let mut head = head.unwrap_or_default();
    *head.status_mut() = response.status();
    head.headers_mut().clone_from(response.headers());
    head
}

/// Cuts a body into pieces, without copying it.
fn pieces(body: Vec<Bytes>) -> BodyPieces {
    let cut = |mut rest: Bytes| {
        std::iter::from_fn(move || (!rest.is_empty()).then(|| Ok(rest.split_to(rest.len().min(PIECE_BYTES)))))
    };
    stream::iter(body.into_iter().flat_map(cut)).boxed()
}

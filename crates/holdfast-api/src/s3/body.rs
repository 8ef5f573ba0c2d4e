//! Feeds the bytes of a socket to the decoders of [`holdfast_s3`].

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use holdfast_node::cluster::Tenant;
use holdfast_objects::operations::ingest::IncomingBody;
use holdfast_s3::body::DeclaredBody;
use holdfast_s3::error::ErrorCode::MaxMessageLengthExceeded;
use holdfast_s3::error::S3Result;
use holdfast_s3::form::{FormFields, FormReader};
use holdfast_s3::limits::{BODY_BYTES_MAX, DOCUMENT_BYTES_MAX, FORM_FIELDS_BYTES_MAX};
use holdfast_s3::request::S3Head;
use http_body::Body;
use http_body_util::BodyDataStream;
use tokio::time::timeout;

use super::memory_budget::{MemoryBudget, RECEIVE_WITHIN, Reservation, SMALL_BYTES_MAX};
use crate::http::{BodyError, RequestBody};

/// The data of a body without its framing. A body that is cut short ends with an error.
pub(super) struct DecodedBody {
    source: RequestBody,
    declared: DeclaredBody,
    decoded: VecDeque<Bytes>,
    /// The checksum that came in a trailer after the body's data.
    trailer: Option<String>,
    /// An upper bound on the length of the body's data.
    bytes_max: u64,
}

impl DecodedBody {
    pub(super) const fn new(source: RequestBody, declared: DeclaredBody) -> Self {
        Self {
            source,
            declared,
            decoded: VecDeque::new(),
            trailer: None,
            bytes_max: BODY_BYTES_MAX,
        }
    }

    /// Creates the body for a form's file, whose `first` bytes were read with the fields.
    pub(super) fn after(first: Bytes, source: RequestBody, declared: DeclaredBody) -> S3Result<Self> {
        let mut body = Self::new(source, declared);
        // Bounds the file by the rest of the request, so that a small form does not reserve memory for a large file.
        let rest = body.source.size_hint().upper().unwrap_or(u64::MAX);
        body.bytes_max = rest.saturating_add(first.len() as u64).min(BODY_BYTES_MAX);
        body.declared.decoder.feed(first, &mut body.decoded)?;
        Ok(body)
    }

    pub(super) fn incoming(&mut self) -> IncomingBody<&mut Self> {
        let (length, digests) = (self.declared.length, std::mem::take(&mut self.declared.digests));
        IncomingBody {
            bytes_max: self.bytes_max,
            may_spill: true,
            trailing_checksum: |body| body.trailer.take(),
            ..IncomingBody::new(self, length, digests)
        }
    }

    /// Reads an XML document. A large one reserves its memory once [`SMALL_BYTES_MAX`] have arrived, so
    /// announcing one costs nothing. It reserves all at once: documents that grew step by step could
    /// each hold a part of the budget, and wait for each other.
    pub(super) async fn read_document(
        &mut self,
        budget: &MemoryBudget,
        tenant: Tenant,
    ) -> S3Result<(Vec<u8>, Reservation)> {
        let too_long = || MaxMessageLengthExceeded.because("The XML document is longer than 4 MiB, or than announced.");
        let bytes_max = self.declared.length.unwrap_or(DOCUMENT_BYTES_MAX as u64);
        if bytes_max > DOCUMENT_BYTES_MAX as u64 {
            return Err(too_long());
        }
        let receive = async {
            let (mut document, mut memory) = (Vec::new(), None);
            while let Some(piece) = self.try_next().await? {
                let received = document.len() + piece.len();
                if received as u64 > bytes_max {
                    return Err(too_long());
                }
                if memory.is_none() && received > SMALL_BYTES_MAX {
                    memory = budget.reserve(tenant, bytes_max as usize).await?;
                    document.reserve_exact(bytes_max as usize - document.len());
                }
                document.extend_from_slice(&piece);
            }
            Ok((document, memory))
        };
        timeout(RECEIVE_WITHIN, receive).await.map_err(|_| BodyError::Stalled)?
    }

    /// Compares a document that was read from this body with its declared digests.
    pub(super) fn verify_document(&self, document: &[u8]) -> S3Result<()> {
        self.declared.verify_document(document)
    }
}

impl Stream for DecodedBody {
    type Item = S3Result<Bytes>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        while this.decoded.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut this.source).poll_frame(cx)) else {
                this.trailer = this.declared.decoder.finish()?;
                break;
            };
            this.declared
                .decoder
                .feed(frame?.into_data().unwrap_or_default(), &mut this.decoded)?;
        }
        Poll::Ready(this.decoded.pop_front().map(Ok))
    }
}

/// A form that was read up to its file.
pub(super) struct OpenForm {
    pub(super) fields: FormFields,
    pub(super) reader: FormReader,
    _memory: Reservation,
}

pub(super) async fn read_form_fields(
    request: &S3Head,
    body: &mut RequestBody,
    budget: &MemoryBudget,
    sender: Tenant,
) -> S3Result<Box<OpenForm>> {
    let (mut reader, mut pieces, mut memory) = (FormReader::new(request)?, BodyDataStream::new(body), None);
    let receive = async {
        loop {
            if let Some(fields) = reader.feed(pieces.try_next().await?.as_deref())? {
                if memory.is_none() {
                    memory = budget.reserve_now(sender, fields.bytes())?;
                }
                return Ok(Box::new(OpenForm {
                    fields,
                    reader,
                    _memory: memory,
                }));
            }
            if memory.is_none() && reader.received_bytes() > SMALL_BYTES_MAX {
                memory = budget.reserve(sender, FORM_FIELDS_BYTES_MAX).await?;
            }
        }
    };
    timeout(RECEIVE_WITHIN, receive).await.map_err(|_| BodyError::Stalled)?
}

//! The body of a request: what the headers declare about it, and the decoding of its framing
//! ([`aws_chunked`]).

pub mod aws_chunked;

use std::collections::VecDeque;

use bytes::Bytes;
use holdfast_digest::Md5;
use http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use sha2::{Digest, Sha256};

use crate::body::aws_chunked::ChunkDecoder;
use crate::encoding::headers;
use crate::error::ErrorCode::{InvalidRequest, MalformedTrailerError, MissingContentLength};
use crate::error::{S3Error, S3Result};
use crate::form::FileDecoder;
use crate::model::checksum::Algorithm;
use crate::model::digests::{BodyDigests, DeclaredDigests, content_md5};
use crate::request::S3Head;
use crate::signature::SignedPayload;

/// The kind of request body that an S3 operation expects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BodyKind {
    /// The operation has no request body.
    Nothing,
    /// The body is an object or a part, and is streamed.
    Data,
    /// The body is a browser form.
    Form,
    /// The body is an XML document, which is read completely before the operation is parsed.
    Document,
    /// The body is the part list of `CompleteMultipartUpload`. A checksum in the headers is that of the object, not of
    /// this XML.
    PartList,
}

/// What a request's headers declare about its body: the length, the digests and the framing.
pub struct DeclaredBody {
    /// The body's declared length, without any aws-chunked framing.
    pub length: Option<u64>,
    pub digests: DeclaredDigests,
    pub decoder: BodyDecoder,
}

impl DeclaredBody {
    pub fn of(request: &S3Head, kind: BodyKind, payload: SignedPayload) -> S3Result<Self> {
        let trailer = request.header("x-amz-trailer").map(|name| {
            let algorithm = Algorithm::from_header(&name.to_ascii_lowercase());
            algorithm.ok_or_else(|| InvalidRequest.because("x-amz-trailer must name one x-amz-checksum- header."))
        });
        let trailer = trailer.transpose()?;
        match (
            trailer.is_some(),
            matches!(payload, SignedPayload::Chunked { has_trailer: true, .. }),
        ) {
            (false, true) => {
                return Err(InvalidRequest.because("A body with a trailer needs the header x-amz-trailer."));
            }
            (true, false) => return Err(MalformedTrailerError.because("x-amz-content-sha256 announces no trailer.")),
            _ => {}
        }
        let mut digests = match kind {
            BodyKind::Nothing => DeclaredDigests::default(),
            BodyKind::PartList => DeclaredDigests {
                md5: content_md5(&request.head.headers)?,
                algorithm: trailer,
                ..DeclaredDigests::default()
            },
            _ => DeclaredDigests::from_headers(&request.head.headers, trailer)?,
        };
        if let SignedPayload::Sha256(hash) = payload {
            digests.sha256 = Some(hash);
        }
        let decoder = match payload {
            SignedPayload::Chunked { signatures, .. } => BodyDecoder::Chunked(ChunkDecoder::new(signatures, trailer)),
            _ => BodyDecoder::Plain,
        };
        const DECODED: &str = "x-amz-decoded-content-length";
        let length = match (request.header(DECODED), &decoder) {
            (Some(text), _) => Some(
                headers::number(&text).ok_or_else(|| S3Error::invalid_argument(DECODED, &text, "must be a number"))?,
            ),
            (None, BodyDecoder::Plain) => request.header(CONTENT_LENGTH).and_then(|text| headers::number(&text)),
            (None, _) => return Err(MissingContentLength.because(format!("You must provide the {DECODED} header."))),
        };
        let length = match length {
            None if kind == BodyKind::Data => {
                return Err(MissingContentLength.because("You must provide the Content-Length HTTP header."));
            }
            None if request.header(TRANSFER_ENCODING).is_none() => Some(0),
            length => length,
        };
        Ok(Self {
            length,
            digests,
            decoder,
        })
    }

    /// Verifies a buffered body against everything that the headers declared.
    pub fn verify_document(&self, document: &[u8]) -> S3Result<()> {
        let mut digests = self.digests.clone();
        digests.checksum = self.decoder.finish()?.or(digests.checksum);
        if self.length.is_some_and(|length| length != document.len() as u64) {
            return Err(S3Error::incomplete_body());
        }
        digests.verify(&BodyDigests {
            md5: Md5::digest(document).into(),
            sha256: digests.sha256.map(|_| Sha256::digest(document).into()),
            checksum: digests.algorithm.map(|algorithm| algorithm.of(document)),
        })
    }
}

/// Removes the aws-chunked or form framing from a request body as it arrives.
pub enum BodyDecoder {
    Plain,
    Chunked(ChunkDecoder),
    Form(Box<FileDecoder>),
}

impl BodyDecoder {
    /// Decodes the next bytes from the client, and appends the payload in them to `out`.
    pub fn feed(&mut self, input: Bytes, out: &mut VecDeque<Bytes>) -> S3Result<()> {
        match self {
            Self::Plain => out.push_back(input),
            Self::Chunked(chunks) => chunks.feed(input, out)?,
            Self::Form(file) => file.feed(&input, out)?,
        }
        Ok(())
    }

    /// Checks that the body may end here. Returns the checksum of its trailer, if it has one.
    pub fn finish(&self) -> S3Result<Option<String>> {
        match self {
            Self::Plain => Ok(None),
            Self::Chunked(chunks) => chunks.finish(),
            Self::Form(file) => file.finish().map(|()| None),
        }
    }
}

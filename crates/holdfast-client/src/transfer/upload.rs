//! Uploads bytes through one node: with one PUT if they fit into one part, otherwise as a multipart
//! upload.
//!
//! The source is read once and in order, so it may be a pipe. At most `parallel` parts are in
//! memory. The node checks the CRC64-NVME of each part, and a remote its MD5. A failed upload is aborted.
//! If the process is killed, an open upload is left, which is not visible in the bucket.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use holdfast_s3::configuration::quota::SIZE_HEADER;
use reqwest::Response;
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::checksum::CRC_HEADER;
use crate::error::{Changes, Error};
use crate::s3::response::{body_text, check_document, element, etag_of, unreadable};
use crate::s3::{Method, S3Client, S3Request};
use crate::transfer::encryption::{self, EncryptionHeaders};
use crate::transfer::mtime;
use crate::transfer::progress::Progress;
use crate::uri::HfUri;

/// The shortest part of a multipart upload: two of the cluster's chunks. S3 requires at least 5 MiB.
pub const PART_BYTES_MIN: u64 = 8 << 20;
/// S3's limit on the parts of an upload.
pub const PARTS_MAX: u64 = 10_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UploadedObject {
    pub bytes: u64,
    /// The uploaded object's ETag, without quotes.
    pub etag: String,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct ObjectMetadata<'a> {
    pub content_type: Option<&'a str>,
    /// The source file's modification time, in the format of `mtime.rs`.
    pub mtime: Option<&'a str>,
}

impl ObjectMetadata<'_> {
    fn headers(&self) -> Vec<(String, String)> {
        let mtime = self.mtime.filter(|mtime| !mtime.is_empty());
        let headers = [("content-type", self.content_type), (mtime::HEADER, mtime)].into_iter();
        let given = headers.filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned())));
        given.collect()
    }
}

/// The headers of the request that creates an object.
#[derive(Clone, Copy)]
pub(super) struct CreationHeaders<'a> {
    pub(super) fixed: &'a [(String, String)],
    /// The kinds of encryption to ask for, tried in order. If the store refuses all, the request is sent without
    /// encryption headers.
    pub(super) encryptions: &'a [EncryptionHeaders],
}

impl<'a> CreationHeaders<'a> {
    const fn only(fixed: &'a [(String, String)]) -> Self {
        Self {
            fixed,
            encryptions: &[],
        }
    }

    async fn send<'r>(self, s3: &S3Client, request: impl Fn() -> S3Request<'r>) -> Result<Response, Error> {
        for headers in self.encryptions {
            let mut call = request();
            call.headers.extend_from_slice(headers);
            match s3.send_with(call, self.fixed).await {
                Err(error) if encryption::is_refused(&error) => {}
                outcome => return outcome,
            }
        }
        s3.send_with(request(), self.fixed).await
    }
}

/// How a body is cut into parts.
pub(super) struct PartLengths {
    /// The expected length of the body, if it is known.
    pub(super) size: Option<u64>,
    /// The lengths of the first parts. The lengths of further parts are computed from `size`.
    pub(super) given: Vec<u64>,
}

impl PartLengths {
    fn of_part(&self, index: u64) -> u64 {
        let given = usize::try_from(index).ok().and_then(|index| self.given.get(index));
        given.copied().unwrap_or_else(|| part_bytes(index, self.size))
    }
}

/// A reader to chain after a body: it turns the body's end into an error unless the closure returns true. The upload
/// then stores nothing.
pub(super) struct EndIf<F>(pub(super) F);

impl<F: Fn() -> bool> AsyncRead for EndIf<F> {
    fn poll_read(self: Pin<&mut Self>, _: &mut Context<'_>, _: &mut ReadBuf<'_>) -> Poll<std::io::Result<()>> {
        let is_approved = (self.0)();
        Poll::Ready(
            is_approved
                .then_some(())
                .ok_or_else(|| std::io::ErrorKind::UnexpectedEof.into()),
        )
    }
}

#[derive(Clone)]
pub struct Uploader {
    pub s3: Arc<S3Client>,
    /// The permits that limit concurrent requests, and so the parts in memory, for all transfers of a command.
    pub slots: Arc<Semaphore>,
    pub progress: Progress,
}

impl Uploader {
    /// Stores everything that `source` gives. `size` is its expected length, if that is known.
    pub async fn upload<R: AsyncRead + Unpin>(
        &self,
        source: &mut R,
        size: Option<u64>,
        to: &HfUri,
        about: &ObjectMetadata<'_>,
    ) -> Result<UploadedObject, Error> {
        let lengths = PartLengths {
            size,
            given: Vec::new(),
        };
        self.upload_with(source, &lengths, to, CreationHeaders::only(&about.headers()))
            .await
    }

    /// Like [`Self::upload`], with any headers for the object.
    pub(super) async fn upload_with<R: AsyncRead + Unpin>(
        &self,
        source: &mut R,
        lengths: &PartLengths,
        to: &HfUri,
        about: CreationHeaders<'_>,
    ) -> Result<UploadedObject, Error> {
        let permit = self.acquire_permit().await;
        let first = read_part(source, lengths.of_part(0))
            .await
            .map_err(|error| read_failed(&error))?;
        let fits_one_part = (first.len() as u64) < lengths.of_part(0);
        let uploaded = if fits_one_part {
            self.put_whole(first, to, about).await
        } else {
            self.put_parts(first, source, lengths, to, about, permit).await
        }?;
        match lengths.size {
            // Reports an error if the length differs from the expected one: the object holds what was read, but may be
            // inconsistent.
            Some(size) if size != uploaded.bytes => Err(Error::new(
                format!(
                    "the file changed while it was copied: it had {size} bytes, and {} were read",
                    uploaded.bytes
                ),
                "copy it again when no program writes to it",
            )
            .changes(Changes::Partial(format!(
                "{} has the content that was read",
                self.s3.name_of(to)
            )))),
            _ => Ok(uploaded),
        }
    }

    async fn put_whole(&self, body: Bytes, to: &HfUri, about: CreationHeaders<'_>) -> Result<UploadedObject, Error> {
        let bytes = body.len() as u64;
        let key = to.object()?;
        let call = || {
            self.s3
                .with_checked_body(S3Request::object(Method::Put, &to.bucket, key), body.clone())
        };
        let response = about.send(&self.s3, call).await?;
        self.progress.advance(bytes);
        Ok(UploadedObject {
            bytes,
            etag: etag_of(&response).unwrap_or_default(),
        })
    }

    async fn put_parts<R: AsyncRead + Unpin>(
        &self,
        first: Bytes,
        source: &mut R,
        lengths: &PartLengths,
        to: &HfUri,
        about: CreationHeaders<'_>,
        permit: tokio::sync::OwnedSemaphorePermit,
    ) -> Result<UploadedObject, Error> {
        let id = self.create_upload(to, about, lengths.size).await?;
        let done = self.send_parts(first, source, lengths, to, &id, permit).await;
        let failure = match done {
            Ok((etags, bytes)) => match self.complete(to, &id, &etags, None).await {
                Ok(etag) => return Ok(UploadedObject { bytes, etag }),
                // Does not abort an upload whose completion may have succeeded.
                Err(failure) if failure.changes == Changes::Unknown => return Err(failure),
                Err(failure) => failure,
            },
            Err(failure) => failure,
        };
        // Aborts the failed upload, which would otherwise count against the quota until it expires.
        let _ = self.s3.abort_upload(to, &id).await;
        Err(failure)
    }

    /// Begins a multipart upload, and returns its id. The server refuses a `size` that a quota has no room for.
    pub async fn begin(&self, to: &HfUri, about: &ObjectMetadata<'_>, size: Option<u64>) -> Result<String, Error> {
        self.begin_with(to, &about.headers(), size).await
    }

    pub(super) async fn begin_with(
        &self,
        to: &HfUri,
        about: &[(String, String)],
        size: Option<u64>,
    ) -> Result<String, Error> {
        self.create_upload(to, CreationHeaders::only(about), size).await
    }

    async fn create_upload(&self, to: &HfUri, about: CreationHeaders<'_>, size: Option<u64>) -> Result<String, Error> {
        let key = to.object()?;
        let call = || {
            let mut call = S3Request::object(Method::Post, &to.bucket, key).query("uploads", "");
            if self.s3.remote().is_none() {
                call = call
                    .header("x-amz-checksum-algorithm", "CRC64NVME")
                    .header("x-amz-checksum-type", "FULL_OBJECT");
                call.headers.extend(size.map(|size| (SIZE_HEADER, size.to_string())));
            }
            call
        };
        let what = "the beginning of the upload";
        let text = body_text(about.send(&self.s3, call).await?, what).await?;
        element(&text, "UploadId").ok_or_else(|| self.s3.blame(unreadable(what, "it has no UploadId")))
    }

    async fn send_parts<R: AsyncRead + Unpin>(
        &self,
        first: Bytes,
        source: &mut R,
        lengths: &PartLengths,
        to: &HfUri,
        id: &str,
        permit: tokio::sync::OwnedSemaphorePermit,
    ) -> Result<(Vec<String>, u64), Error> {
        let mut tasks = JoinSet::new();
        let mut etags: Vec<Option<String>> = Vec::new();
        let mut bytes = 0;
        let mut next = Some((first, permit));
        while let Some((body, permit)) = next.take() {
            bytes += body.len() as u64;
            let number = etags.len() as u64 + 1;
            if number > PARTS_MAX {
                return Err(too_many_parts());
            }
            etags.push(None);
            let (uploader, to, id) = (self.clone(), to.clone(), id.to_owned());
            tasks.spawn(async move {
                let etag = uploader.put_part(body, &to, &id, number).await;
                drop(permit);
                etag.map(|etag| (number, etag))
            });
            while let Some(done) = tasks.try_join_next() {
                record_part(&mut etags, done)?;
            }
            let permit = self.acquire_permit().await;
            let body = read_part(source, lengths.of_part(number))
                .await
                .map_err(|error| read_failed(&error))?;
            if !body.is_empty() {
                next = Some((body, permit));
            }
        }
        while let Some(done) = tasks.join_next().await {
            record_part(&mut etags, done)?;
        }
        Ok((etags.into_iter().flatten().collect(), bytes))
    }

    async fn put_part(&self, body: Bytes, to: &HfUri, id: &str, number: u64) -> Result<String, Error> {
        let bytes = body.len() as u64;
        let call = S3Request::object(Method::Put, &to.bucket, &to.key)
            .query("partNumber", number.to_string())
            .query("uploadId", id);
        let response = self.s3.send(self.s3.with_checked_body(call, body)).await?;
        let etag = etag_of(&response).ok_or_else(|| unreadable("a part", "it has no ETag"))?;
        self.progress.advance(bytes);
        Ok(etag)
    }

    /// Makes an object of the parts, and returns its ETag. The cluster checks `crc`, the CRC64-NVME
    /// of the whole object.
    pub async fn complete(&self, to: &HfUri, id: &str, etags: &[String], crc: Option<&str>) -> Result<String, Error> {
        let mut call = S3Request::object(Method::Post, &to.bucket, &to.key)
            .query("uploadId", id)
            .header("content-type", "application/xml")
            .body(completion_xml(etags).into());
        if let Some(crc) = crc {
            call = call.header(CRC_HEADER, crc);
        }
        let text = body_text(self.s3.send(call).await?, "the completion of the upload").await?;
        check_document(
            &text,
            &format!("the upload to {} cannot be completed", self.s3.name_of(to)),
        )?;
        let etag =
            element(&text, "ETag").ok_or_else(|| unreadable("the completion of the upload", "it has no ETag"))?;
        Ok(etag.trim_matches('"').to_owned())
    }

    async fn acquire_permit(&self) -> tokio::sync::OwnedSemaphorePermit {
        Arc::clone(&self.slots)
            .acquire_owned()
            .await
            .expect("the slots are never closed")
    }
}

/// The length of the upload's part with this zero-based index. With a known size all parts are equal. Without one they
/// grow, so that a pipe may carry 5 TiB while a short input needs little memory.
pub fn part_bytes(index: u64, size: Option<u64>) -> u64 {
    match size {
        Some(size) => size.div_ceil(PARTS_MAX).next_multiple_of(1 << 20).max(PART_BYTES_MIN),
        None => PART_BYTES_MIN << (index / 1_000).min(10),
    }
}

/// Reads the next part from `source`. The part is shorter than `bytes_max` only at the end of the source.
async fn read_part<R: AsyncRead + Unpin>(source: &mut R, bytes_max: u64) -> std::io::Result<Bytes> {
    let mut part = BytesMut::new();
    let mut limited = source.take(bytes_max);
    while limited.read_buf(&mut part).await? > 0 {
        if part.capacity() == part.len() {
            part.reserve((1 << 20).min(usize::try_from(bytes_max).unwrap_or(usize::MAX)));
        }
    }
    Ok(part.freeze())
}

fn record_part(
    etags: &mut [Option<String>],
    done: Result<Result<(u64, String), Error>, tokio::task::JoinError>,
) -> Result<(), Error> {
    let (number, etag) = done.map_err(|error| {
        Error::new(
            format!("an upload failed because of a bug: {error}"),
            "run the command again, and report this as a bug",
        )
    })??;
    let at = usize::try_from(number - 1).unwrap_or(usize::MAX);
    if let Some(entry) = etags.get_mut(at) {
        *entry = Some(etag);
    }
    Ok(())
}

/// Builds the XML body of `CompleteMultipartUpload`. ETags are hex digits, and need no escaping.
fn completion_xml(etags: &[String]) -> String {
    let part = |(at, etag): (usize, &String)| {
        format!(
            "<Part><PartNumber>{}</PartNumber><ETag>&quot;{etag}&quot;</ETag></Part>",
            at + 1
        )
    };
    let parts: String = etags.iter().enumerate().map(part).collect();
    format!(
        "<CompleteMultipartUpload xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{parts}</CompleteMultipartUpload>"
    )
}

fn read_failed(error: &std::io::Error) -> Error {
    Error::io("the source cannot be read", error)
}

fn too_many_parts() -> Error {
    Error::new(
        "the source needs more than the 10,000 parts that an object may have",
        "split it",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_few_enough_for_the_largest_object() {
        const TIB: u64 = 1 << 40;
        assert_eq!(part_bytes(0, Some(1)), PART_BYTES_MIN);
        assert!(part_bytes(0, Some(5 * TIB)) * PARTS_MAX >= 5 * TIB);
        let unknown: u64 = (0..PARTS_MAX).map(|index| part_bytes(index, None)).sum();
        assert!(unknown >= 5 * TIB, "{unknown}");
    }

    #[tokio::test]
    async fn parts_are_cut_at_the_limit() {
        let mut source: &[u8] = b"abcdefg";
        assert_eq!(&read_part(&mut source, 3).await.expect("reads")[..], b"abc");
        assert_eq!(&read_part(&mut source, 3).await.expect("reads")[..], b"def");
        assert_eq!(&read_part(&mut source, 3).await.expect("reads")[..], b"g");
        assert!(read_part(&mut source, 3).await.expect("reads").is_empty());
    }
}

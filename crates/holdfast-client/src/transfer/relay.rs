//! Copies an object from one store to another through this process, with its metadata and tags.
//!
//! **Invariant**: the upload is completed only after the whole body has passed its check. So a failed copy leaves
//! the target as it was.
//!
//! The copy has the parts of its source, and so its ETag, unless they are too large for memory.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use holdfast_s3::encoding::url::encode_component;
use holdfast_s3::limits::PART_BYTES_MIN;
use holdfast_s3::model::tags;
use reqwest::Response;
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};

use crate::error::{Error, ErrorKind};
use crate::s3::response::{element, unreadable};
use crate::s3::{Method, S3Client, S3Request};
use crate::transfer::download;
use crate::transfer::etag_check::EtagCheck;
use crate::transfer::progress::Progress;
use crate::transfer::stats::TransferStats;
use crate::transfer::upload::{PartLengths, Uploader};
use crate::uri::HfUri;

/// Limits the memory of a request. The parts of the aws cli, mc and rclone are shorter by default.
const KEPT_PART_BYTES_MAX: u64 = 64 << 20;
const PIPE_BYTES: usize = 256 << 10;
/// What S3 stores with an object, apart from user metadata.
const KEPT_HEADERS: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];

pub(super) async fn copy(
    source: &S3Client,
    from: &HfUri,
    uploader: &Uploader,
    to: &HfUri,
    content_type: Option<&str>,
) -> Result<TransferStats, Error> {
    let response = download::open(source, from, None).await?;
    let mut headers = kept_headers(source, from, &response).await?;
    if let Some(content_type) = content_type {
        headers.retain(|(name, _)| name != "content-type");
        headers.push(("content-type".to_owned(), content_type.to_owned()));
    }
    let size = response.content_length();
    uploader.progress.expect(size);
    let check = EtagCheck::of(source, from, &response).await;
    let parts = check
        .as_ref()
        .zip(size)
        .and_then(|(check, size)| same_parts(&check.parts, size));
    let lengths = PartLengths {
        size,
        given: parts.unwrap_or_default(),
    };
    let (mut writer, reader) = tokio::io::duplex(PIPE_BYTES);
    let is_checked = &AtomicBool::new(false);
    // Each end of the pipe is dropped with its future, which ends the other future.
    let reading = async move {
        let read = download::stream(source, from, response, check, &mut writer, &Progress::default()).await;
        is_checked.store(read.is_ok(), Ordering::Relaxed);
        drop(writer);
        read
    };
    let writing = async move {
        let mut body = reader.chain(EndIfChecked(is_checked));
        uploader.upload_with(&mut body, &lengths, to, &headers).await
    };
    match futures_util::future::join(reading, writing).await {
        (Err(error), _) if error.kind != ErrorKind::OutputClosed => Err(error),
        (read, written) => written.and(read),
    }
}

/// The lengths that give a copy the ETag of its source. `None` if they cannot be used.
fn same_parts(parts: &[u64], size: u64) -> Option<Vec<u64>> {
    let Some((last, others)) = parts.split_last() else {
        // A body that is shorter than its first part is put in one piece.
        return (size <= KEPT_PART_BYTES_MAX).then(|| vec![size + 1]);
    };
    let fits = |bytes: &u64| (PART_BYTES_MIN..=KEPT_PART_BYTES_MAX).contains(bytes);
    (others.iter().all(fits) && (1..=KEPT_PART_BYTES_MAX).contains(last)).then(|| parts.to_vec())
}

/// The headers to send with the put, so that the new object gets the source object's metadata and tags.
pub(super) async fn kept_headers(
    source: &S3Client,
    from: &HfUri,
    response: &Response,
) -> Result<Vec<(String, String)>, Error> {
    let mut kept = Vec::new();
    let is_kept = |name: &str| KEPT_HEADERS.contains(&name) || name.starts_with("x-amz-meta-");
    for name in response.headers().keys().filter(|name| is_kept(name.as_str())) {
        let values: Vec<&[u8]> = response.headers().get_all(name).iter().map(AsRef::as_ref).collect();
        let value = String::from_utf8(values.join(&b',')).map_err(|_| {
            Error::new(
                format!("the header {name} of {} is not UTF-8", source.name_of(from)),
                "copy this object through a file, without its metadata",
            )
        })?;
        kept.push((name.to_string(), value));
    }
    if response
        .headers()
        .get("x-amz-tagging-count")
        .is_some_and(|count| count != "0")
    {
        let call = S3Request::version(Method::Get, from)?.query("tagging", "");
        let document = source.send(call).await?.text().await;
        let document = document.map_err(|error| source.blame(unreadable("the tags", error.without_url())))?;
        kept.push((tags::REQUEST_HEADER.to_owned(), tags_header(&document)));
    }
    Ok(kept)
}

/// Turns the answer to `GetObjectTagging` into the value of `x-amz-tagging`.
fn tags_header(document: &str) -> String {
    let pairs = document.split("<Tag>").skip(1).map(|tag| {
        let field = |name| encode_component(&element(tag, name).unwrap_or_default()).into_owned();
        format!("{}={}", field("Key"), field("Value"))
    });
    pairs.collect::<Vec<_>>().join("&")
}

/// Follows the body in the pipe. It turns the end of a body that is cut off or damaged into an error.
struct EndIfChecked<'a>(&'a AtomicBool);

impl AsyncRead for EndIfChecked<'_> {
    fn poll_read(self: Pin<&mut Self>, _: &mut Context<'_>, _: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let is_checked = self.0.load(Ordering::Relaxed);
        Poll::Ready(
            is_checked
                .then_some(())
                .ok_or_else(|| io::ErrorKind::UnexpectedEof.into()),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_kept_if_they_fit_into_memory_and_s3_allows_them() {
        const MIB: u64 = 1 << 20;
        assert_eq!(same_parts(&[], 20 * MIB), Some(vec![20 * MIB + 1]));
        assert_eq!(same_parts(&[5 * MIB, 1], 5 * MIB + 1), Some(vec![5 * MIB, 1]));
        assert_eq!(same_parts(&[], 65 * MIB), None);
        for parts in [[65 * MIB, 1], [MIB, MIB], [5 * MIB, 0]] {
            assert_eq!(same_parts(&parts, parts.iter().sum()), None, "{parts:?}");
        }
    }

    #[test]
    fn tags_are_unescaped_once_and_may_be_empty() {
        let document = "<TagSet><Tag><Key>a b</Key><Value/></Tag><Tag><Key>c</Key><Value>&amp;lt;=&#39;</Value></Tag>";
        assert_eq!(tags_header(document), "a%20b=&c=%26lt%3B%3D%27");
    }
}

//! Copies an object from one store to another through this process, with its metadata and tags.
//!
//! **Invariant**: the upload is completed only after the whole body has passed its check. So a failed copy leaves
//! the target as it was.
//!
//! The copy has the parts of its source, and so its ETag, unless they are too large for memory, or are unequal and go
//! to a remote.

use std::sync::atomic::{AtomicBool, Ordering};

use holdfast_s3::encoding::url::encode_component;
use holdfast_s3::limits::PART_BYTES_MIN;
use holdfast_s3::model::encryption::{KMS_KEY_HEADER, SSE_HEADER};
use holdfast_s3::model::tags;
use holdfast_s3::remote::tags_of;
use reqwest::Response;
use tokio::io::AsyncReadExt;

use crate::error::{Error, ErrorKind};
use crate::s3::response::{etag_of, header, unreadable};
use crate::s3::{Method, S3Client, S3Request};
use crate::transfer::etag_check::EtagCheck;
use crate::transfer::progress::Progress;
use crate::transfer::stats::CopiedObject;
use crate::transfer::upload::{CreationHeaders, EndIf, PartLengths, Uploader, part_bytes};
use crate::transfer::{download, encryption};
use crate::uri::HfUri;

/// The longest source part whose length a copy keeps, which limits the memory of one request. The default parts of the
/// aws cli, mc and rclone are shorter.
const KEPT_PART_BYTES_MAX: u64 = 64 << 20;
const PIPE_BYTES: usize = 256 << 10;
/// The headers that S3 stores with an object, apart from user metadata.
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
    probes: &encryption::DefaultKeyProbes,
) -> Result<CopiedObject, Error> {
    let target = &uploader.s3;
    target.require_distinct(to).await?;
    let response = download::open(source, from, None).await?;
    let mut headers = kept_headers(source, from, &response).await?;
    if let Some(content_type) = content_type {
        headers.retain(|(name, _)| name != "content-type");
        headers.push(("content-type".to_owned(), content_type.to_owned()));
    }
    let is_encrypted = response.headers().contains_key(SSE_HEADER);
    let source_etag = etag_of(&response).unwrap_or_default();
    let is_in_place = source.remote().is_some() && source.remote() == target.remote() && from == to;
    let encryptions = if is_in_place && response.headers().contains_key(KMS_KEY_HEADER) {
        let given = |name: &str| Some((name.to_owned(), header(&response, name)?.to_owned()));
        headers.extend([SSE_HEADER, KMS_KEY_HEADER].into_iter().filter_map(given));
        Vec::new()
    } else {
        encryption::choices(&response, target, to, probes).await
    };
    let about = CreationHeaders {
        fixed: &headers,
        encryptions: &encryptions,
    };
    let size = response.content_length();
    uploader.progress.expect(size);
    let check = EtagCheck::of(source, from, &response).await;
    let parts = check
        .as_ref()
        .zip(size)
        .and_then(|(check, size)| same_parts(&check.parts, size))
        .map(|parts| {
            if target.remote().is_some() {
                equal_parts(parts)
            } else {
                parts
            }
        });
    let lengths = PartLengths {
        size,
        given: parts.unwrap_or_default(),
    };
    let (mut writer, reader) = tokio::io::duplex(PIPE_BYTES);
    let is_checked = &AtomicBool::new(false);
    // Each future owns one end of the pipe, so that when reading or writing stops, the other side stops too.
    let reading = async move {
        let read = download::stream(source, from, response, check, &mut writer, &Progress::default()).await;
        is_checked.store(read.is_ok(), Ordering::Relaxed);
        drop(writer);
        read
    };
    let writing = async move {
        let mut body = reader.chain(EndIf(|| is_checked.load(Ordering::Relaxed)));
        uploader.upload_with(&mut body, &lengths, to, about).await
    };
    let (stats, etag) = match futures_util::future::join(reading, writing).await {
        (Err(error), _) if error.kind != ErrorKind::OutputClosed => Err(error),
        (read, written) => written.and_then(|written| Ok((read?, written.etag))),
    }?;
    if is_encrypted {
        encryption::warn_unless_encrypted(source, from, target, to).await;
    }
    Ok(CopiedObject {
        stats,
        source_etag,
        etag,
        named_key: None,
    })
}

/// Makes the part lengths equal, apart from a shorter last one, because Cloudflare R2 completes no other upload.
/// Unequal parts are cut anew into a different number of parts, by which `sync` of release 0.4.0 knows that the two
/// ETags cannot be compared.
fn equal_parts(parts: Vec<u64>) -> Vec<u64> {
    let [first, middle @ .., last] = &parts[..] else {
        return parts;
    };
    if last <= first && middle.iter().all(|bytes| bytes == first) {
        return parts;
    }
    let size: u64 = parts.iter().sum();
    let mut bytes = part_bytes(0, Some(size));
    if size.div_ceil(bytes) == parts.len() as u64 {
        bytes *= 2;
    }
    (0..size.div_ceil(bytes)).map(|_| bytes).collect()
}

/// The part lengths that give a copy the ETag of its source, or `None` if a part is too long or too short to be used.
fn same_parts(parts: &[u64], size: u64) -> Option<Vec<u64>> {
    let Some((last, others)) = parts.split_last() else {
        // Makes the first part longer than the body, so that the uploader uses a single PUT, as the source did.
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
        let document = source.send(call).await?.bytes().await;
        let header = document.ok().and_then(|document| tags_header(&document));
        let header = header.ok_or_else(|| source.blame(unreadable("the tags", "it is not an S3 document")))?;
        kept.push((tags::REQUEST_HEADER.to_owned(), header));
    }
    Ok(kept)
}

/// Turns the answer to `GetObjectTagging` into the value of `x-amz-tagging`.
fn tags_header(document: &[u8]) -> Option<String> {
    let pair = |(name, value): (&String, &String)| format!("{}={}", encode_component(name), encode_component(value));
    Some(Vec::from_iter(tags_of(document).ok()?.0.iter().map(pair)).join("&"))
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
    fn unequal_parts_become_another_number_of_equal_ones() {
        let cut = |mib: &[u64]| equal_parts(mib.iter().map(|mib| mib << 20).collect());
        assert_eq!(cut(&[5, 5, 1]), [5 << 20, 5 << 20, 1 << 20]);
        assert_eq!(cut(&[5, 6, 1]), [8 << 20; 2]);
        assert_eq!(cut(&[5, 6]), [16 << 20]);
    }

    #[test]
    fn tags_are_unescaped_once_and_may_be_empty() {
        let document = b"<Tagging><TagSet><Tag><Key>a b</Key><Value/></Tag>\
            <Tag><Key>c</Key><Value>&amp;lt;=&#39;</Value></Tag></TagSet></Tagging>";
        assert_eq!(tags_header(document).unwrap(), "a%20b=&c=%26lt%3B%3D%27");
    }
}

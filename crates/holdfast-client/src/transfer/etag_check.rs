//! Recomputes an object's ETag from its body, for stores that offer no other checksum.
//!
//! An ETag is the MD5 of the body, or the MD5 of the MD5s of its parts with their count. Some stores send ETags of
//! that form which are neither, so a mismatch alone proves no damage (rule M8).

use holdfast_digest::{Digest, Md5};
use holdfast_s3::encoding::binary::{from_hex, hex};
use holdfast_s3::model::encryption::KMS_KEY_HEADER;
use reqwest::Response;

use crate::s3::response::etag_of;
use crate::s3::{Method, S3Client, S3Request};
use crate::uri::HfUri;

pub(super) struct EtagCheck {
    etag: String,
    /// The lengths of the parts. Empty for an object that was put in one piece.
    pub(super) parts: Vec<u64>,
    parts_done: usize,
    part_bytes_done: u64,
    of_part: Md5,
    of_parts: Md5,
}

impl EtagCheck {
    /// Prepares the ETag check for a response. Returns `None` if its ETag is not an MD5, or if the store does not
    /// report the lengths of the parts.
    pub(super) async fn of(s3: &S3Client, object: &HfUri, response: &Response) -> Option<Self> {
        let etag = etag_of(response).filter(|_| !response.headers().contains_key(KMS_KEY_HEADER))?;
        let (digest, count) = etag.split_once('-').unwrap_or((&etag, "0"));
        from_hex::<16>(digest)?;
        let (count, size) = (count.parse().ok()?, response.content_length()?);
        if count == 0 {
            return Some(Self::new(etag, Vec::new()));
        }
        // Falls back to GET to learn the parts' lengths, because SeaweedFS 4.18 ignores `partNumber` in a HEAD.
        for method in [Method::Head, Method::Get] {
            if let Some(parts) = part_lengths(s3, object, method, count, size).await {
                return Some(Self::new(etag, parts));
            }
        }
        None
    }

    fn new(etag: String, parts: Vec<u64>) -> Self {
        Self {
            etag,
            parts,
            parts_done: 0,
            part_bytes_done: 0,
            of_part: Md5::new(),
            of_parts: Md5::new(),
        }
    }

    pub(super) fn update(&mut self, mut piece: &[u8]) {
        while let Some(part_bytes) = self.parts.get(self.parts_done)
            && let Ok(missing) = usize::try_from(part_bytes - self.part_bytes_done)
            && let Some((end_of_part, rest)) = piece.split_at_checked(missing)
        {
            self.of_part.update(end_of_part);
            let of_part = std::mem::replace(&mut self.of_part, Md5::new());
            self.of_parts.update(of_part.finalize());
            (self.parts_done, self.part_bytes_done, piece) = (self.parts_done + 1, 0, rest);
        }
        self.of_part.update(piece);
        self.part_bytes_done += piece.len() as u64;
    }

    /// Whether the bytes hashed so far match the object's ETag.
    pub(super) fn matches(self) -> bool {
        let found = match self.parts.len() {
            0 => hex(&<[u8; 16]>::from(self.of_part.finalize())),
            count => format!("{}-{count}", hex(&<[u8; 16]>::from(self.of_parts.finalize()))),
        };
        found.eq_ignore_ascii_case(&self.etag)
    }
}

/// Finds the lengths of an object's parts by requesting each part without reading its body. Returns `None` unless they
/// add up to `size`.
async fn part_lengths(s3: &S3Client, object: &HfUri, method: Method, count: u16, size: u64) -> Option<Vec<u64>> {
    let (mut parts, mut bytes_left) = (Vec::new(), size);
    for number in 1..=count {
        let call = S3Request::version(method, object).ok()?;
        let answer = s3.send(call.query("partNumber", number.to_string())).await.ok()?;
        let bytes: u64 = answer.headers().get("content-length")?.to_str().ok()?.parse().ok()?;
        // Gives up if the lengths exceed the object's size: a store that ignores `partNumber` answers with the whole
        // length each time.
        bytes_left = bytes_left.checked_sub(bytes)?;
        parts.push(bytes);
    }
    (bytes_left == 0).then_some(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_etag_is_recomputed_however_the_body_is_cut() {
        // md5("ab"), and md5(md5("a") || md5("b")), computed with another implementation.
        for (etag, parts) in [
            ("187ef4436122d1cc2f40dc2b92f0eba0", vec![]),
            ("96e024ba2074fe77e8e965ba43a704be-2", vec![1, 1]),
        ] {
            for (pieces, is_whole) in [(&["ab"][..], true), (&["a", "", "b"], true), (&["aa"], false)] {
                let mut check = EtagCheck::new(etag.to_owned(), parts.clone());
                for piece in pieces {
                    check.update(piece.as_bytes());
                }
                assert_eq!(check.matches(), is_whole, "{etag} {pieces:?}");
            }
        }
    }
}

//! Compares what listings do not show of a version: its metadata, tags, lock, encryption and bytes.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::s3::{Method, S3Request};
use holdfast_s3::encoding::binary::from_base64;
use holdfast_s3::encoding::time::{iso_date, parse_iso_date_ms};
use holdfast_s3::model::encryption::SSE_HEADER;
use holdfast_s3::model::object_headers::{CONTENT_TYPE_DEFAULT, USER_METADATA_PREFIX, is_stored};
use reqwest::Response;
use reqwest::header::HeaderMap;

use crate::commands::import::source::{SourceError, StoreReader, broken_body, with_retries};

/// A version's headers and tags, by name.
type VersionDetails = BTreeMap<String, String>;

/// A version that both stores have.
#[derive(Clone, Copy)]
pub struct SharedVersion<'a> {
    pub bucket: &'a str,
    pub key: &'a str,
    /// The version id, or `None` for the current version, because a store without versions may refuse every id.
    pub id: Option<&'a str>,
}

impl<'a> SharedVersion<'a> {
    pub fn request(self, method: Method) -> S3Request<'a> {
        let mut request = S3Request::object(method, self.bucket, self.key);
        request.query.extend(self.id.map(|id| ("versionId", id.into())));
        request
    }

    /// Compares a version's headers and tags in both stores, and its bytes if `bodies`. Describes any difference.
    pub async fn compare(
        self,
        source: &StoreReader,
        here: &StoreReader,
        bucket_here: &'a str,
        bodies: bool,
    ) -> Result<Option<String>, SourceError> {
        if self.key.split('/').any(|segment| matches!(segment, "." | "..")) {
            return Err(SourceError::broken(
                "this command cannot address a key with . or .. between slashes",
            ));
        }
        let own = Self {
            bucket: bucket_here,
            ..self
        };
        let (original, copy) = tokio::try_join!(self.details(source), own.details(here))?;
        let mut differences = differences(&original, &copy);
        if bodies {
            let offset = with_retries(async || {
                let [theirs, ours] = [self, own].map(|version| version.request(Method::Get));
                let (original, copy) = tokio::try_join!(source.send_once(theirs), here.send_once(ours))?;
                first_difference(original, copy).await
            });
            differences.extend(
                offset
                    .await?
                    .map(|offset| format!("the bytes differ from offset {offset} on")),
            );
        }
        Ok(Some(differences.join("; ")).filter(|text| !text.is_empty()))
    }

    async fn details(self, store: &StoreReader) -> Result<VersionDetails, SourceError> {
        let mut details = kept_headers(store.send(|| self.request(Method::Head)).await?.headers());
        let tagging = match store
            .document(|| self.request(Method::Get).query("tagging", ""), "Tagging")
            .await
        {
            Err(error) if error.is_unimplemented() => return Ok(details),
            tagging => tagging?,
        };
        for tag in tagging.child("TagSet").into_iter().flat_map(|tags| &tags.children) {
            let text = |name| tag.child_text(name).unwrap_or_default();
            details.insert(format!("tag {}", text("Key")), text("Value").to_owned());
        }
        Ok(details)
    }
}

/// The headers that an import keeps, in a form that does not depend on the store.
fn kept_headers(headers: &HeaderMap) -> VersionDetails {
    let kept = headers.iter().filter_map(|(name, value)| {
        let (name, value) = (name.as_str(), header_text(value.as_bytes()));
        let value = match name {
            "x-amz-object-lock-retain-until-date" => parse_iso_date_ms(&value).map_or(value, iso_date),
            "x-amz-object-lock-legal-hold" if value == "ON" => value,
            "x-amz-object-lock-mode" | SSE_HEADER => value,
            "content-type" if value == CONTENT_TYPE_DEFAULT => return None,
            _ if name.starts_with(USER_METADATA_PREFIX) || is_stored(name) && !value.is_empty() => value,
            _ => return None,
        };
        Some((name.to_owned(), value))
    });
    kept.collect()
}

/// Decodes a header value, which stores return as UTF-8, as Latin-1, or in the encoded words of RFC 2047.
fn header_text(bytes: &[u8]) -> String {
    let Ok(text) = str::from_utf8(bytes) else {
        return bytes.iter().copied().map(char::from).collect();
    };
    let decode = |word: &str| from_base64(word.strip_prefix("=?UTF-8?B?")?.strip_suffix("?=")?);
    let words: Option<Vec<_>> = text.split(' ').map(decode).collect();
    words
        .and_then(|words| String::from_utf8(words.concat()).ok())
        .unwrap_or_else(|| text.to_owned())
}

fn differences(original: &VersionDetails, copy: &VersionDetails) -> Vec<String> {
    let names: BTreeSet<&String> = original.keys().chain(copy.keys()).collect();
    let shown = |value: Option<&String>| value.map_or("absent".to_owned(), |value| format!("\"{value}\""));
    // Only weaker encryption is a difference, as a bucket's default may raise it: none, then SSE-S3, then SSE-KMS.
    let strength = |details: &VersionDetails| details.get(SSE_HEADER).map(|kind| kind.starts_with("aws:kms"));
    let unequal = names.into_iter().filter(|name| match name.as_str() {
        SSE_HEADER => strength(copy) < strength(original),
        name => original.get(name) != copy.get(name),
    });
    unequal
        .map(|name| {
            format!(
                "{name} is {} there and {} here",
                shown(original.get(name)),
                shown(copy.get(name))
            )
        })
        .collect()
}

/// The offset of the first byte that differs, or that only one body has.
async fn first_difference(mut one: Response, mut other: Response) -> Result<Option<u64>, SourceError> {
    let (mut offset, mut left, mut right) = (0, Default::default(), Default::default());
    loop {
        for (pending, response) in [(&mut left, &mut one), (&mut right, &mut other)] {
            while <[u8]>::is_empty(AsRef::as_ref(pending)) {
                match response.chunk().await.map_err(broken_body)? {
                    Some(bytes) => *pending = bytes,
                    None => break,
                }
            }
        }
        let length = left.len().min(right.len());
        if length == 0 {
            return Ok((left.len() != right.len()).then_some(offset));
        }
        let (these, those) = (left.split_to(length), right.split_to(length));
        if these != those {
            let equal = these.iter().zip(&those).take_while(|(a, b)| a == b).count();
            return Ok(Some(offset + equal as u64));
        }
        offset += length as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn details(headers: &[(&'static str, &'static str)]) -> VersionDetails {
        let parsed = headers
            .iter()
            .map(|(name, value)| (name.parse().expect("a name"), value.parse().expect("a value")));
        kept_headers(&parsed.collect())
    }

    #[test]
    fn only_what_an_import_keeps_is_compared() {
        let until = "x-amz-object-lock-retain-until-date";
        let original = details(&[
            ("server", "MinIO"),
            (until, "2030-01-01T00:00:00Z"),
            ("x-amz-meta-a", "1"),
        ]);
        let copy = details(&[
            ("content-type", CONTENT_TYPE_DEFAULT),
            (until, "2030-01-01T00:00:00.000Z"),
            ("x-amz-object-lock-legal-hold", "OFF"),
        ]);
        assert_eq!(
            differences(&original, &copy),
            ["x-amz-meta-a is \"1\" there and absent here"]
        );
    }

    #[tokio::test]
    async fn the_first_byte_that_differs_or_is_missing_is_found() {
        for (other, offset) in [
            ("abcd", None),
            ("abXd", Some(2)),
            ("abc", Some(3)),
            ("abcde", Some(4)),
            ("", Some(0)),
        ] {
            let [one, other] = ["abcd", other].map(|body| Response::from(http::Response::new(body)));
            assert_eq!(first_difference(one, other).await.expect("readable"), offset);
        }
    }

    #[test]
    fn metadata_is_compared_decoded() {
        for spelling in ["Köln".as_bytes(), b"K\xF6ln", b"=?UTF-8?B?S8O2?= =?UTF-8?B?bG4=?="] {
            assert_eq!(header_text(spelling), "Köln");
        }
    }

    #[test]
    fn only_weaker_encryption_is_a_difference() {
        let rising = [
            details(&[]),
            details(&[(SSE_HEADER, "AES256")]),
            details(&[(SSE_HEADER, "aws:kms")]),
        ];
        for pair in rising.windows(2) {
            assert!(differences(&pair[0], &pair[1]).is_empty());
            assert_eq!(differences(&pair[1], &pair[0]).len(), 1);
        }
    }
}

//! The head of a request: its bucket, key, [`parameters`] and headers. [`host_name`] detects a bucket
//! in a host name that is under no base domain.

pub mod host_name;
pub mod parameters;

use std::borrow::Cow;

use http::header::{AUTHORIZATION, AsHeaderName, HOST};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::encoding::url::Parameters;
use crate::encoding::{headers, url};
use crate::error::ErrorCode::{AccessDenied, InvalidURI, RequestHeaderSectionTooLarge};
use crate::error::{S3Error, S3Result};
use crate::limits::PAGE_ENTRIES_MAX;
use crate::model::checksum::Algorithm;
use crate::model::names;
use crate::model::versions::VersionName;

/// The settings of the server that parsing an S3 request depends on.
#[derive(Clone, Debug)]
pub struct S3Endpoint {
    /// Domains under which `bucket.domain` names a bucket.
    pub base_domains: Vec<String>,
    pub is_https: bool,
    /// Largest size of path, query and headers together.
    pub head_bytes_max: usize,
    /// Whether SigV2 is accepted: in URLs and forms, and in MinIO mode also in `Authorization`.
    pub accepts_sigv2: bool,
}

impl S3Endpoint {
    pub(crate) fn check_size(&self, head: &Parts) -> S3Result<()> {
        let lines = head
            .headers
            .iter()
            .map(|(name, value)| name.as_str().len() + value.len() + 4);
        if lines.sum::<usize>() + head.uri.path_and_query().map_or(0, |uri| uri.as_str().len()) > self.head_bytes_max {
            let error = RequestHeaderSectionTooLarge.because("Your request's URL and headers exceed the maximum size.");
            return Err(error.with("MaxSizeAllowed", self.head_bytes_max));
        }
        Ok(())
    }

    /// The URL scheme that the client used, for links in the answer.
    pub(crate) fn scheme(&self, head: &Parts) -> &'static str {
        let is_https = self.is_https
            || head
                .headers
                .get("x-forwarded-proto")
                .is_some_and(|scheme| scheme == "https");
        if is_https { "https" } else { "http" }
    }

    /// Extracts the bucket's name from a request, even from one that is not valid.
    pub fn bucket_of(&self, head: &Parts) -> String {
        bucket_in_host(&host(head), &self.base_domains).unwrap_or_else(|| {
            let path = percent_encoding::percent_decode_str(head.uri.path()).decode_utf8_lossy();
            path.split('/').nth(1).unwrap_or_default().to_owned()
        })
    }
}

/// The parameters of a listing that policies can test. A missing prefix counts as the empty one, so that no client
/// evades a policy's condition by leaving it out.
#[derive(Clone, Copy, Default, Debug)]
pub struct ListingScope<'a> {
    pub prefix: &'a str,
    pub delimiter: &'a str,
    pub keys_max: u64,
}

/// A request without its body.
#[derive(Debug)]
pub struct S3Head {
    pub head: Parts,
    /// The request's bucket. Empty for a request about the whole service.
    pub bucket: String,
    /// The request's object key. Empty for a request about a bucket.
    pub key: String,
    pub(crate) query: Parameters,
    pub(crate) is_virtual_hosted: bool,
}

impl S3Head {
    pub fn parse(head: Parts, endpoint: &S3Endpoint) -> S3Result<Self> {
        endpoint.check_size(&head)?;
        let path = url::decode(head.uri.path())?;
        let path = path
            .strip_prefix('/')
            .ok_or_else(|| InvalidURI.because("The path must begin with a slash."))?;
        let hosted = bucket_in_host(&host(&head), &endpoint.base_domains);
        let (bucket, key) = match &hosted {
            Some(bucket) => (bucket.as_str(), path),
            None => path.split_once('/').unwrap_or((path, "")),
        };
        if hosted.is_some() || !path.is_empty() {
            names::check_bucket_name(bucket)?;
        }
        if !key.is_empty() {
            names::check_key(key)?;
        }
        let mut request = Self {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            query: Parameters::parse(head.uri.query())?,
            is_virtual_hosted: hosted.is_some(),
            head,
        };
        request.lift_parameters()?;
        Ok(request)
    }

    /// Turns `x-amz-*` query parameters into headers, because clients that presign a URL move headers into the query.
    fn lift_parameters(&mut self) -> S3Result<()> {
        let is_sigv2 = self.query.get("Signature").is_some();
        let mut lifted = HeaderMap::new();
        for (name, value) in self.query.iter() {
            let name = name.to_ascii_lowercase();
            let is_header = match name.strip_prefix("x-amz-") {
                None | Some("algorithm" | "credential" | "date" | "expires" | "signedheaders" | "signature") => false,
                // With SigV2, every other `x-amz-*` parameter becomes a header, because SigV2 signs them all as
                // headers.
                Some(_) if is_sigv2 => true,
                // `UNSIGNED-PAYLOAD` does not become a header, because the holder of a URL may declare more about the
                // body than its signer did.
                Some("content-sha256") => value != "UNSIGNED-PAYLOAD",
                // Ignores the checksum parameters that SDKs presign by default, which describe an empty body, whatever
                // will be sent.
                Some("sdk-checksum-algorithm") => false,
                Some(_) => Algorithm::from_header(&name).is_none_or(|algorithm| algorithm.of(b"").value != value),
            };
            if is_header {
                lifted.extend([header_line(&name, value)?]);
            }
        }
        for name in lifted.keys() {
            if self
                .header(name)
                .is_some_and(|sent| Some(sent) != headers::value(&lifted, name))
            {
                return Err(AccessDenied.because(format!("The header {name} differs from what the URL says.")));
            }
        }
        self.head.headers.extend(lifted);
        Ok(())
    }

    /// Whether a policy may allow the request although it has no signature. As in AWS, an unsigned request must not
    /// choose the headers of the answer: a link could turn any public file into a web page.
    pub fn is_anonymous(&self) -> bool {
        let needs_signature =
            |name: &str| matches!(name, "Signature" | "X-Amz-Signature") || name.starts_with("response-");
        !self.head.headers.contains_key(AUTHORIZATION)
            && !self.bucket.is_empty()
            && !self.query.iter().any(|(name, _)| needs_signature(name))
    }

    /// Whether the host names the bucket.
    pub const fn is_virtual_hosted(&self) -> bool {
        self.is_virtual_hosted
    }

    /// The decoded value of the query parameter `name`.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.query.get(name)
    }

    /// The version of the object that the request names.
    pub fn version(&self) -> S3Result<Option<VersionName>> {
        let text = self.query.get("versionId").filter(|_| !self.key.is_empty());
        text.map(VersionName::parse).transpose()
    }

    /// The prefix, delimiter and page size of the request, for the case that it is a listing.
    pub fn listing_scope(&self) -> ListingScope<'_> {
        ListingScope {
            prefix: self.query.get("prefix").unwrap_or_default(),
            delimiter: self.query.get("delimiter").unwrap_or_default(),
            keys_max: self
                .query
                .get("max-keys")
                .and_then(headers::number)
                .unwrap_or(PAGE_ENTRIES_MAX.into()),
        }
    }

    pub fn header(&self, name: impl AsHeaderName) -> Option<Cow<'_, str>> {
        headers::value(&self.head.headers, name)
    }

    /// The URL of the object, under the name by which the client reached this server.
    #[must_use]
    pub fn object_url(&self, endpoint: &S3Endpoint) -> String {
        let scheme = endpoint.scheme(&self.head);
        let bucket = if self.is_virtual_hosted {
            String::new()
        } else {
            format!("/{}", self.bucket)
        };
        format!("{scheme}://{}{bucket}/{}", host(&self.head), url::encode_key(&self.key))
    }
}

/// Converts a query parameter or a form field into an HTTP header.
pub(crate) fn header_line(name: &str, value: &str) -> S3Result<(HeaderName, HeaderValue)> {
    let line = HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value).ok());
    line.ok_or_else(|| S3Error::invalid_argument(name, value, "has a character that no HTTP header may hold"))
}

/// The request's host: the `Host` header, or else the URI's authority, where HTTP/2 puts it.
pub(crate) fn host(head: &Parts) -> Cow<'_, str> {
    let authority = || head.uri.authority().map_or("", |authority| authority.as_str()).into();
    headers::value(&head.headers, HOST).unwrap_or_else(authority)
}

/// The bucket in a host name `bucket.domain`, by the longest base domain that matches. Any other host means that the
/// bucket is in the path, and [`crate::request::host_name`] refuses requests that seem to mean otherwise.
fn bucket_in_host(host: &str, base_domains: &[String]) -> Option<String> {
    let name = |host: &str| {
        host.split(':')
            .next()
            .unwrap_or_default()
            .trim_matches('.')
            .to_ascii_lowercase()
    };
    let buckets = base_domains
        .iter()
        .filter_map(|domain| match name(host).strip_suffix(&name(domain))? {
            "" => Some(String::new()),
            before => before.strip_suffix('.').map(str::to_owned),
        });
    buckets.min_by_key(String::len).filter(|bucket| !bucket.is_empty())
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_hosts_under_a_base_domain_name_a_bucket() {
        let domains = ["example.org".to_owned(), ".S3.example.org:9000".to_owned()];
        for (host, bucket) in [
            ("My.Photos.s3.example.org:443", Some("my.photos")),
            ("photos.example.org", Some("photos")),
            ("s3.example.org", None),
            ("notexample.org", None),
            ("[::1]:9000", None),
        ] {
            assert_eq!(super::bucket_in_host(host, &domains).as_deref(), bucket, "{host}");
        }
    }
}

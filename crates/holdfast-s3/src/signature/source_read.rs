//! Addresses and signs the reads that an import sends to another store.
//!
//! **Invariant**: whoever describes the read, its signature is good only for a GET or HEAD within the given bucket.

use http::header::{AUTHORIZATION, HOST};
use http::{Method, Request};

use super::sign::RequestSigner;
use crate::encoding::url::{encode_component, encode_key};

/// A GET or HEAD of a source bucket, or of one of its keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SourceRead {
    pub is_head: bool,
    /// The object key to read. Empty for the bucket itself.
    pub key: String,
    pub query: Vec<(String, String)>,
    pub headers: Vec<(String, String)>,
}

/// The values of the headers that sign a [`SourceRead`].
#[derive(Clone, PartialEq, Eq)]
pub struct ReadSignature {
    pub date: String,
    pub authorization: String,
    pub session_token: Option<String>,
}

impl SourceRead {
    #[must_use]
    pub const fn method(&self) -> Method {
        if self.is_head { Method::HEAD } else { Method::GET }
    }

    /// The URL of the read, or `None` if a store that resolves `..` in paths would leave the bucket. With
    /// `virtual_hosts`, a bucket whose name is one DNS label becomes part of the host; a wildcard certificate would not
    /// cover a name with dots.
    #[must_use]
    pub fn url(&self, origin: &str, bucket: &str, virtual_hosts: bool) -> Option<String> {
        self.key
            .split(['/', '\\'])
            .try_fold(0_usize, |depth, segment| match segment {
                ".." => depth.checked_sub(1),
                "." | "" => Some(depth),
                _ => Some(depth + 1),
            })?;
        let slash = match self.key.as_str() {
            "" => "",
            // Encodes the slash before the key `.`, because a URL parser would drop that key, which would turn the read
            // into a listing.
            "." => "%2F",
            _ => "/",
        };
        let is_label = bucket.starts_with(|first: char| first.is_ascii_alphanumeric())
            && bucket
                .bytes()
                .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        let mut url = if virtual_hosts && is_label && self.key != "." {
            let (scheme, host) = origin.split_once("://")?;
            [scheme, "://", bucket, ".", host, "/", &encode_key(&self.key)].concat()
        } else {
            [origin, "/", &encode_component(bucket), slash, &encode_key(&self.key)].concat()
        };
        for (index, (name, value)) in self.query.iter().enumerate() {
            let separator = if index == 0 { "?" } else { "&" };
            url.extend([separator, &encode_component(name), "=", &encode_component(value)]);
        }
        Some(url)
    }
}

impl RequestSigner<'_> {
    /// Signs a read of a source bucket. Returns `None` if the read could address another bucket, or if one of its
    /// headers is malformed.
    #[must_use]
    pub fn sign_read(
        &self,
        origin: &str,
        bucket: &str,
        virtual_hosts: bool,
        session_token: Option<&str>,
        read: &SourceRead,
    ) -> Option<ReadSignature> {
        let mut request = Request::builder()
            .method(read.method())
            .uri(read.url(origin, bucket, virtual_hosts)?);
        for (name, value) in &read.headers {
            request = request.header(name, value);
        }
        let (mut head, ()) = request.body(()).ok()?.into_parts();
        // Refuses a read that sets its own `Host`, because a store may take the bucket from the host name.
        if head.headers.contains_key(HOST) {
            return None;
        }
        self.sign_with_token(&mut head, session_token).ok()?;
        let header = |name: &str| Some(head.headers.get(name)?.to_str().ok()?.to_owned());
        Some(ReadSignature {
            date: header("x-amz-date")?,
            authorization: header(AUTHORIZATION.as_str())?,
            session_token: session_token.map(str::to_owned),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(key: &str) -> SourceRead {
        SourceRead {
            is_head: false,
            key: key.to_owned(),
            query: Vec::new(),
            headers: Vec::new(),
        }
    }

    #[test]
    fn urls_carry_keys_and_queries_unchanged() {
        let path = |read: SourceRead| {
            read.url("http://old:9000", "photos", false).unwrap()["http://old:9000".len()..].to_owned()
        };
        assert_eq!(path(read("a b/ü+?#%")), "/photos/a%20b/%C3%BC%2B%3F%23%25");
        assert_eq!(path(read("a/../b")), "/photos/a%2F..%2Fb");
        assert_eq!(path(read(".")), "/photos%2F.");
        let query = vec![("versions".into(), String::new()), ("prefix".into(), "a &b".into())];
        assert_eq!(
            path(SourceRead { query, ..read("") }),
            "/photos?versions=&prefix=a%20%26b"
        );
    }

    #[test]
    fn nothing_outside_the_bucket_is_signed() {
        let signer = RequestSigner {
            key_id: "admin",
            secret: "secret",
            region: "us-east-1",
            now_s: 1_767_355_200,
        };
        let is_signed = |read: SourceRead| {
            signer
                .sign_read("http://old:9000", "photos", false, None, &read)
                .is_some()
        };
        assert!(is_signed(read("a/../b")));
        for key in ["..", "../other/key", "a/./../../other/key", "//..", "..\\other"] {
            assert!(!is_signed(read(key)), "{key}");
        }
        for (name, value) in [("Host", "other.old:9000"), ("range", "bytes=0-1\nhost:other")] {
            let headers = vec![(name.into(), value.into())];
            assert!(!is_signed(SourceRead { headers, ..read("a") }), "{name}");
        }
    }
}

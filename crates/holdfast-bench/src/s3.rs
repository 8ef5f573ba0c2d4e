//! The S3 requests of the load. Each is signed and sent on the client's one connection.

use crate::connection::{Connection, HttpResponse};
use crate::sign::{Signer, UnsignedRequest, sha256_hex};
use std::fmt::Write;
use std::time::{Duration, SystemTime};

/// Much longer than any response that counts. A lost one must not hold up the run.
const RESPONSE_WITHIN: Duration = Duration::from_secs(60);
/// Several times the size of a page of 1,000 versions.
const VERSIONS_PAGE_BYTES_MAX: usize = 4 << 20;

/// A body with its hash, made once and sent many times.
pub struct RequestBody {
    pub bytes: Vec<u8>,
    pub sha256: String,
}

impl RequestBody {
    pub fn new(bytes: Vec<u8>) -> Self {
        let sha256 = sha256_hex(&bytes);
        Self { bytes, sha256 }
    }

    /// Bytes that do not compress, and that depend on the seed only (xorshift64*).
    pub fn random(count: usize, seed: u64) -> Self {
        let mut state = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
        let mut bytes = Vec::with_capacity(count + 8);
        while bytes.len() < count {
            state ^= state >> 12;
            state ^= state << 25;
            state ^= state >> 27;
            bytes.extend_from_slice(&state.wrapping_mul(0x2545_F491_4F6C_DD1D).to_le_bytes());
        }
        bytes.truncate(count);
        Self::new(bytes)
    }
}

/// A client with one connection to one endpoint. It reconnects after an error.
pub struct BenchClient {
    /// `host:port`, also used as the `Host` header.
    address: String,
    bucket: String,
    /// Requests go to the bucket with this suffix. 0: to `bucket` itself.
    pub bucket_number: u64,
    pub signs_payload: bool,
    signer: Signer,
    connection: Option<Connection>,
    head: String,
}

/// Why a request failed.
#[derive(Debug)]
pub struct RequestFailure(pub String);

impl BenchClient {
    pub fn new(endpoint: &str, bucket: &str, signer: Signer) -> Result<Self, RequestFailure> {
        let wrong = || RequestFailure(format!("`{endpoint}` must be of the form http://host:port"));
        let address = endpoint
            .strip_prefix("http://")
            .ok_or_else(wrong)?
            .trim_end_matches('/');
        let address = if address.contains(':') {
            address.to_owned()
        } else {
            format!("{address}:80")
        };
        Ok(Self {
            address,
            bucket: bucket.to_owned(),
            bucket_number: 0,
            signs_payload: true,
            signer,
            connection: None,
            head: String::new(),
        })
    }

    /// Connects in advance, so that the time is not part of a measured request.
    pub async fn connect(&mut self) -> Result<(), RequestFailure> {
        if self.connection.is_none() {
            let opened = Connection::open(&self.address).await;
            self.connection = Some(opened.map_err(|error| RequestFailure(format!("{}: {error}", self.address)))?);
        }
        Ok(())
    }

    pub async fn create_bucket(&mut self) -> Result<(), RequestFailure> {
        let response = self.request("PUT", "", "", None, 4_096).await?;
        match response.status {
            200 | 409 => Ok(()), // 409: it is there, from an earlier run
            _ => Err(refused("PUT bucket", &response)),
        }
    }

    /// Replaces a configuration of the bucket, such as `tagging`. Returns the bytes sent.
    pub async fn configure_bucket(&mut self, subresource: &str, xml: String) -> Result<u64, RequestFailure> {
        let (query, body) = (format!("{subresource}="), RequestBody::new(xml.into_bytes()));
        let response = self.request("PUT", "", &query, Some(&body), 512).await?;
        match response.status {
            200 | 204 => Ok(body.bytes.len() as u64),
            _ => Err(refused(&format!("PUT {subresource}"), &response)),
        }
    }

    /// Deletes an object, or removes one version of it.
    pub async fn delete(&mut self, key: &str, version: Option<&str>) -> Result<(), RequestFailure> {
        let query = version.map_or_else(String::new, |id| format!("versionId={}", encoded(id, false)));
        let response = self.request("DELETE", key, &query, None, 512).await?;
        match response.status {
            204 => Ok(()),
            _ => Err(refused("DELETE", &response)),
        }
    }

    pub async fn put(&mut self, key: &str, body: &RequestBody) -> Result<u64, RequestFailure> {
        self.put_if(key, body, None, &[200]).await?;
        Ok(body.bytes.len() as u64)
    }

    /// Puts with the header of a condition, and expects one of `statuses`. Returns the ETag.
    pub async fn put_if(
        &mut self,
        key: &str,
        body: &RequestBody,
        condition: Option<(&str, &str)>,
        statuses: &[u16],
    ) -> Result<Option<String>, RequestFailure> {
        let response = self.request_with("PUT", key, "", condition, Some(body), 512).await?;
        if statuses.contains(&response.status) {
            Ok(response.etag)
        } else {
            Err(refused("PUT", &response))
        }
    }

    /// Reads a whole object of a known size.
    pub async fn get(&mut self, key: &str, bytes_expected: u64) -> Result<u64, RequestFailure> {
        let response = self.request("GET", key, "", None, 0).await?;
        if response.status == 200 && response.body_bytes == bytes_expected {
            return Ok(response.body_bytes);
        }
        Err(RequestFailure(format!(
            "GET {key}: status {}, {} bytes of {bytes_expected}",
            response.status, response.body_bytes
        )))
    }

    /// Lists up to 1,000 keys, or versions, after a key. Returns the length of the response.
    pub async fn list(&mut self, after: &str, lists_versions: bool) -> Result<u64, RequestFailure> {
        let after = encoded(after, false);
        let query = if lists_versions {
            format!("key-marker={after}&max-keys=1000&versions=")
        } else {
            format!("list-type=2&max-keys=1000&start-after={after}")
        };
        Ok(self.list_by(&query, 0).await?.body_bytes)
    }

    /// The ids of all versions of a key, newest first. No other key may begin with this one.
    pub async fn version_ids(&mut self, key: &str) -> Result<Vec<String>, RequestFailure> {
        let (key, mut ids) = (encoded(key, false), Vec::new());
        let mut query = format!("prefix={key}&versions=");
        loop {
            let page = self.list_by(&query, VERSIONS_PAGE_BYTES_MAX).await?;
            let xml = String::from_utf8_lossy(&page.kept);
            ids.extend(texts_of(&xml, "VersionId").map(str::to_owned));
            let Some(next) = texts_of(&xml, "NextVersionIdMarker").find(|next| !next.is_empty()) else {
                return Ok(ids);
            };
            let next = encoded(next, false);
            query = format!("key-marker={key}&prefix={key}&version-id-marker={next}&versions=");
        }
    }

    async fn list_by(&mut self, query: &str, keep_bytes_max: usize) -> Result<HttpResponse, RequestFailure> {
        let response = self.request("GET", "", query, None, keep_bytes_max).await?;
        if response.status == 200 {
            Ok(response)
        } else {
            Err(refused("LIST", &response))
        }
    }

    /// Uploads an object in equal parts, one after another. Returns the bytes sent.
    pub async fn put_in_parts(&mut self, key: &str, part: &RequestBody, parts: u32) -> Result<u64, RequestFailure> {
        let begun = self.request("POST", key, "uploads=", None, 4_096).await?;
        let text = String::from_utf8_lossy(&begun.kept).into_owned();
        let Some(upload) = texts_of(&text, "UploadId").next() else {
            return Err(refused("create upload", &begun));
        };
        let upload = encoded(upload, false);
        let mut manifest = String::from("<CompleteMultipartUpload>");
        for number in 1..=parts {
            let query = format!("partNumber={number}&uploadId={upload}");
            let response = self.request("PUT", key, &query, Some(part), 512).await?;
            let Some(etag) = response.etag.as_deref().filter(|_| response.status == 200) else {
                return Err(refused("PUT part", &response));
            };
            let _ = write!(
                manifest,
                "<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
            );
        }
        manifest.push_str("</CompleteMultipartUpload>");
        let query = format!("uploadId={upload}");
        let done = self
            .request(
                "POST",
                key,
                &query,
                Some(&RequestBody::new(manifest.into_bytes())),
                4_096,
            )
            .await?;
        // S3 may report an error in the body of a 200.
        if done.status != 200 || String::from_utf8_lossy(&done.kept).contains("<Error>") {
            return Err(refused("complete upload", &done));
        }
        Ok(part.bytes.len() as u64 * u64::from(parts))
    }

    async fn request(
        &mut self,
        method: &str,
        key: &str,
        query: &str,
        body: Option<&RequestBody>,
        keep_bytes_max: usize,
    ) -> Result<HttpResponse, RequestFailure> {
        self.request_with(method, key, query, None, body, keep_bytes_max).await
    }

    async fn request_with(
        &mut self,
        method: &str,
        key: &str,
        query: &str,
        extra_header: Option<(&str, &str)>,
        body: Option<&RequestBody>,
        keep_bytes_max: usize,
    ) -> Result<HttpResponse, RequestFailure> {
        const EMPTY_SHA256: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        let mut path = format!("/{}", self.bucket);
        if self.bucket_number > 0 {
            let _ = write!(path, "-{}", self.bucket_number);
        }
        if !key.is_empty() {
            let _ = write!(path, "/{}", encoded(key, true));
        }
        let payload_sha256 = match body {
            None => EMPTY_SHA256,
            Some(body) if self.signs_payload => &body.sha256,
            Some(_) => "UNSIGNED-PAYLOAD",
        };
        let unsigned = UnsignedRequest {
            method,
            host: &self.address,
            path: &path,
            query,
            payload_sha256,
            extra_header,
        };
        let signature = self.signer.sign(&unsigned, SystemTime::now());
        self.head.clear();
        let separator = if query.is_empty() { "" } else { "?" };
        let _ = write!(
            self.head,
            "{method} {path}{separator}{query} HTTP/1.1\r\nHost: {}\r\nx-amz-date: {}\r\n\
             x-amz-content-sha256: {payload_sha256}\r\nAuthorization: {}\r\n",
            self.address, signature.date, signature.authorization,
        );
        if let Some((name, value)) = extra_header {
            let _ = write!(self.head, "{name}: {value}\r\n");
        }
        if body.is_some() || method != "GET" {
            let _ = write!(
                self.head,
                "Content-Length: {}\r\n",
                body.map_or(0, |body| body.bytes.len())
            );
        }
        self.head.push_str("\r\n");
        self.connect().await?;
        let Some(mut connection) = self.connection.take() else {
            return Err(RequestFailure("not connected".into()));
        };
        let bytes = body.map_or(&[][..], |body| &body.bytes);
        let exchange = connection.exchange(self.head.as_bytes(), bytes, keep_bytes_max);
        let response = tokio::time::timeout(RESPONSE_WITHIN, exchange).await;
        let response =
            response.map_err(|_| RequestFailure(format!("{method} {path}: no response within {RESPONSE_WITHIN:?}")))?;
        let response = response.map_err(|error| RequestFailure(format!("{method} {path}: {error}")))?;
        self.connection = (!response.closes).then_some(connection);
        Ok(response)
    }
}

/// The text of each element of this name that has no children.
fn texts_of<'a>(xml: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    xml.split('<')
        .filter_map(move |tag| tag.strip_prefix(name)?.strip_prefix('>'))
}

fn refused(what: &str, response: &HttpResponse) -> RequestFailure {
    let text = String::from_utf8_lossy(&response.kept);
    RequestFailure(format!(
        "{what}: status {}: {}",
        response.status,
        text.chars().take(300).collect::<String>()
    ))
}

/// Percent-encoding for signatures: everything but unreserved characters, and `/` in paths.
fn encoded(text: &str, is_path: bool) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) || (is_path && byte == b'/') {
            encoded.push(char::from(byte));
        } else {
            let _ = write!(encoded, "%{byte:02X}");
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_encoded_as_signatures_want_it() {
        assert_eq!(encoded("a b/ü+~", true), "a%20b/%C3%BC%2B~");
        assert_eq!(encoded("a/b=c", false), "a%2Fb%3Dc");
    }

    #[test]
    fn random_bodies_repeat_by_seed_and_differ_between_seeds() {
        assert_eq!(RequestBody::random(1_001, 7).bytes, RequestBody::random(1_001, 7).bytes);
        assert_ne!(RequestBody::random(64, 7).bytes, RequestBody::random(64, 8).bytes);
        assert_eq!(RequestBody::random(1_001, 7).bytes.len(), 1_001);
    }

    #[test]
    fn an_endpoint_must_be_plain_http() {
        let signer = || Signer::new("a", "b", "c");
        assert!(BenchClient::new("https://127.0.0.1:9000", "b", signer()).is_err());
        assert_eq!(
            BenchClient::new("http://127.0.0.1:9000/", "b", signer())
                .unwrap()
                .address,
            "127.0.0.1:9000"
        );
    }
}

//! Creates SigV4 signatures: for requests of the command line, and for links that a node shares.

use http::Request;
use http::header::{AUTHORIZATION, HOST};
use http::request::Parts;

use super::v4::{ALGORITHM, Scope, SignedHead, UNSIGNED_PAYLOAD};
use super::{CONTENT_SHA256, SECURITY_TOKEN};
use crate::encoding::url::Parameters;
use crate::encoding::{headers, time, url};
use crate::error::ErrorCode::{InvalidArgument, InvalidURI};
use crate::error::S3Result;

/// Signs requests with one access key, as of the time `now_s`.
pub struct RequestSigner<'a> {
    pub key_id: &'a str,
    pub secret: &'a str,
    pub region: &'a str,
    pub now_s: u64,
}

impl RequestSigner<'_> {
    /// Adds `Authorization` and `x-amz-date`. The signature covers the host and all headers. The
    /// body is unsigned unless `x-amz-content-sha256` says otherwise.
    pub fn sign(&self, head: &mut Parts) -> S3Result<()> {
        let payload = headers::value(&head.headers, CONTENT_SHA256)
            .unwrap_or(UNSIGNED_PAYLOAD.into())
            .into_owned();
        headers::set(&mut head.headers, CONTENT_SHA256, &payload);
        headers::set(&mut head.headers, "x-amz-date", time::amz_date(self.now_s));
        let names = head
            .headers
            .keys()
            .fold("host".to_owned(), |names, name| names + ";" + name.as_str());
        let signed = self.canonical(head, &names, &payload)?;
        let (credential, signature) = (self.credential(), signed.sign(self.secret));
        let value = format!(
            "{ALGORITHM} Credential={credential}, SignedHeaders={}, Signature={signature}",
            signed.headers
        );
        headers::set(&mut head.headers, AUTHORIZATION, value);
        Ok(())
    }

    /// Like [`Self::sign`], for a key that may be temporary.
    pub fn sign_with_token(&self, head: &mut Parts, session_token: Option<&str>) -> S3Result<()> {
        if let Some(token) = session_token {
            headers::set(&mut head.headers, SECURITY_TOKEN, token);
        }
        self.sign(head)
    }

    /// Creates a presigned URL that reads an object for `expires_s` seconds. `bucket_url` is `http://host:port/bucket`.
    pub fn presign(&self, bucket_url: &str, key: &str, expires_s: u64) -> S3Result<String> {
        self.presign_version(bucket_url, key, None, expires_s)
    }

    /// Like [`Self::presign`], for a version instead of the current object.
    pub fn presign_version(
        &self,
        bucket_url: &str,
        key: &str,
        version: Option<&str>,
        expires_s: u64,
    ) -> S3Result<String> {
        let version = version.map_or(String::new(), |id| format!("&versionId={}", url::encode_component(id)));
        let url = format!(
            "{bucket_url}/{}?X-Amz-Algorithm={ALGORITHM}&X-Amz-Credential={}&X-Amz-Date={}&X-Amz-Expires={expires_s}\
             &X-Amz-SignedHeaders=host{version}",
            url::encode_key(key),
            url::encode_component(&self.credential()),
            time::amz_date(self.now_s)
        );
        let request = Request::get(&url)
            .body(())
            .map_err(|_| InvalidURI.because(format!("{bucket_url} is no URL.")))?;
        let (mut head, ()) = request.into_parts();
        // Signs the host without a default port, because clients omit that port from `Host`.
        if let (Some("http"), Some(80)) | (Some("https"), Some(443)) = (head.uri.scheme_str(), head.uri.port_u16()) {
            headers::set(&mut head.headers, HOST, head.uri.host().unwrap_or_default());
        }
        let signature = self.canonical(&head, "host", UNSIGNED_PAYLOAD)?.sign(self.secret);
        Ok(format!("{url}&X-Amz-Signature={signature}"))
    }

    fn credential(&self) -> String {
        format!(
            "{}/{}/{}/s3/aws4_request",
            self.key_id,
            &time::amz_date(self.now_s)[..8],
            self.region
        )
    }

    fn canonical(&self, head: &Parts, names: &str, payload: &str) -> S3Result<SignedHead> {
        let (_, scope) = Scope::parse(&self.credential(), &time::amz_date(self.now_s), "s3", InvalidArgument)?;
        SignedHead::new(head, &Parameters::parse(head.uri.query())?, scope, names, payload)
    }
}

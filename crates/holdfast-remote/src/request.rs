//! A request to another store, and the trait that signs it.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use holdfast_s3::signature::sign::RequestSigner;
use holdfast_s3::signature::source_read::SourceRead;
use http::Method;
use http::request::Parts;

use crate::failure::RemoteError;

#[derive(Clone, Default)]
pub struct RemoteRequest {
    pub method: Method,
    /// The bucket's name, or empty for a request that lists the buckets.
    pub bucket: String,
    /// The object's key, or empty for a request about the bucket itself.
    pub key: String,
    pub query: Vec<(String, String)>,
    /// The request's headers, with names in lower case.
    pub headers: Vec<(String, String)>,
    pub body: Vec<Bytes>,
}

impl RemoteRequest {
    /// Converts the request to the form that a gateway sends to a node to have a read signed.
    #[must_use]
    pub fn to_read(&self) -> SourceRead {
        SourceRead {
            is_head: self.method == Method::HEAD,
            key: self.key.clone(),
            query: self.query.clone(),
            headers: self.headers.clone(),
        }
    }

    /// Whether the answer is an object or its head, which may have any size and content, rather than a document.
    pub(crate) fn reads_object(&self) -> bool {
        let selects = |name: &str| matches!(name, "versionId" | "partNumber") || name.starts_with("response-");
        self.method.is_safe() && !self.key.is_empty() && self.query.iter().all(|(name, _)| selects(name))
    }
}

/// Signs each attempt of a request to another store. A gateway has no secret, so its signer asks a node.
pub trait RemoteSigner: Send + Sync {
    fn region(&self) -> &str;

    /// Adds the headers of the signature to `head`, which is the HTTP form of `request`.
    fn sign<'a>(&'a self, request: &'a RemoteRequest, head: &'a mut Parts) -> BoxFuture<'a, Result<(), RemoteError>>;
}

/// An access key of another store.
pub struct StoreKey {
    pub key_id: String,
    pub secret: String,
    pub session_token: Option<String>,
    pub region: String,
}

impl RemoteSigner for StoreKey {
    fn region(&self) -> &str {
        &self.region
    }

    fn sign<'a>(&'a self, _: &'a RemoteRequest, head: &'a mut Parts) -> BoxFuture<'a, Result<(), RemoteError>> {
        let signer = RequestSigner {
            key_id: &self.key_id,
            secret: &self.secret,
            region: &self.region,
            now_s: SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default()
                .as_secs(),
        };
        let signed = signer.sign_with_token(head, self.session_token.as_deref());
        ready(signed.map_err(|_| RemoteError::Unsendable)).boxed()
    }
}

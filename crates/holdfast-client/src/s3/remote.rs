//! What differs when the endpoint is a remote, which is another maker's store: names, checksums and errors.

use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use holdfast_digest::{Digest, Md5};
use holdfast_s3::encoding::binary::base64;
use reqwest::{ClientBuilder, Response, Url};

use crate::checksum::{CRC_HEADER, crc_text};
use crate::connection::connect_error::ConnectError;
use crate::connection::{Credentials, tls_failed};
use crate::error::Error;
use crate::s3::response::from_response;
use crate::s3::{S3Client, S3Request, remote_errors};
use crate::uri::HfUri;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A store may work this long on a listing or a completion before it sends a byte.
const READ_TIMEOUT: Duration = Duration::from_secs(120);

impl S3Client {
    /// A client for another store. The two builders must be alike, and say which certificates to trust.
    pub fn for_remote(
        name: &str,
        url: Url,
        credentials: Credentials,
        [for_reads, for_long_bodies]: [ClientBuilder; 2],
    ) -> Result<Self, Error> {
        let build = |builder: ClientBuilder| {
            let built = builder.http1_only().connect_timeout(CONNECT_TIMEOUT).build();
            built.map_err(|error| tls_failed(&error, "install the system's CA certificates, or give the remote a CA"))
        };
        Ok(Self {
            http: build(for_reads.read_timeout(READ_TIMEOUT))?,
            http_without_timeout: build(for_long_bodies)?,
            endpoints: vec![url],
            current: AtomicUsize::new(0),
            credentials,
            conditions: Vec::new(),
            remote: Some(name.to_owned()),
        })
    }

    /// The name of the remote. `None` for a client of the cluster.
    pub fn remote(&self) -> Option<&str> {
        self.remote.as_deref()
    }

    /// How a user writes this place: `hf://BUCKET/KEY`, or `REMOTE:BUCKET/KEY`.
    pub fn name_of(&self, uri: &HfUri) -> String {
        match &self.remote {
            Some(remote) => uri.to_string().replacen("hf://", &format!("{remote}:"), 1),
            None => uri.to_string(),
        }
    }

    /// Gives a request its body, and a checksum of it. Many other stores ignore or refuse CRC64-NVME.
    pub(crate) fn with_checked_body<'a>(&self, call: S3Request<'a>, body: bytes::Bytes) -> S3Request<'a> {
        match self.remote {
            Some(_) => call.header("content-md5", base64(&Md5::digest(&body))),
            None => call.header(CRC_HEADER, crc_text(&body)),
        }
        .body(body)
    }

    /// The name of the checksum that [`Self::with_checked_body`] sends.
    pub fn upload_checksum(&self) -> &'static str {
        if self.remote.is_some() { "md5" } else { "crc64nvme" }
    }

    pub(super) async fn refusal(&self, response: Response, call: &S3Request<'_>, may_have_happened: bool) -> Error {
        from_response(response, call, may_have_happened, self.remote()).await
    }

    pub(super) fn no_answer(&self, error: &ConnectError, may_have_happened: bool) -> Error {
        let mut failure = error.failure(&self.endpoints, may_have_happened);
        if let Some(remote) = &self.remote {
            (failure.message, failure.advice) = remote_errors::of_connection(remote, &self.endpoints[0], error);
        }
        failure
    }

    /// Replaces advice about the cluster, if the failure is that of a remote.
    pub(crate) fn blame(&self, failure: Error) -> Error {
        match &self.remote {
            Some(remote) => failure.with_advice(format!("check the remote {remote} and its log, and try again")),
            None => failure,
        }
    }
}

//! The parts of the S3 client that differ when the endpoint is a remote (another vendor's store): names, checksums and
//! errors. `holdfast-remote` sends the requests.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use holdfast_digest::{Digest, Md5};
use holdfast_remote::{KeyOddities, RemoteClient, RemoteConnection, RemoteError, RemoteRequest, StoreKey, probe_name};
use holdfast_s3::encoding::binary::base64;
use holdfast_s3::remote::RemoteOptions;
use reqwest::{ClientBuilder, Response, Url};
use tokio::sync::Mutex;

use crate::checksum::{CRC_HEADER, crc_text};
use crate::connection::{Credentials, tls_failed};
use crate::error::Error;
use crate::random::random_bytes;
use crate::s3::remote_errors::{RemoteLabel, RemoteSetting};
use crate::s3::response::from_refusal;
use crate::s3::{Method, S3Client, S3Request, method, remote_errors};
use crate::uri::HfUri;

#[derive(Clone)]
pub(super) struct NamedRemote {
    pub(super) label: RemoteLabel,
    client: RemoteClient,
    on_warning: fn(&str),
    /// Caches, for each kind of unusual key, whether the store keeps such keys distinct from others. The lock is held
    /// during a probe, so that other requests wait for its result.
    probed: Arc<Mutex<HashMap<KeyOddities, bool>>>,
}

impl NamedRemote {
    pub(super) async fn send(&self, call: &S3Request<'_>, more: &[(String, String)]) -> Result<Response, Error> {
        let (bucket, key) = (call.bucket.unwrap_or_default(), call.key.unwrap_or_default());
        if call.writes() {
            self.require_distinct(bucket, key).await?;
        }
        let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        let request = RemoteRequest {
            method: method(call.method),
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            query: call.query.iter().map(|(name, value)| owned((name, value))).collect(),
            headers: call.sorted_headers(more).into_iter().map(owned).collect(),
            body: vec![call.body.clone()],
        };
        self.client
            .send(request)
            .await
            .map_err(|error| self.explain(error, call))
    }

    async fn require_distinct(&self, bucket: &str, key: &str) -> Result<(), Error> {
        let Some(oddities) = KeyOddities::of(key) else {
            return Ok(());
        };
        let is_distinct = match self.probed.lock().await.entry(oddities) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(unknown) => {
                let probe = probe_name(key, u128::from_ne_bytes(random_bytes()));
                let found = Box::pin(self.client.keeps_apart(bucket, &probe)).await;
                *unknown
                    .insert(found.map_err(|error| self.explain(error, &S3Request::object(Method::Head, bucket, key)))?)
            }
        };
        is_distinct
            .then_some(())
            .ok_or_else(|| remote_errors::ambiguous_key(&self.label, bucket, key))
    }

    fn explain(&self, error: RemoteError, call: &S3Request<'_>) -> Error {
        let origin = &self.client.connection.origin;
        match error {
            RemoteError::Unsendable => Error::usage(
                format!("{}: {error}", call.key.unwrap_or(&self.label.name)),
                "check the key, the metadata and the remote's region for unusual characters",
            ),
            RemoteError::NoAnswer {
                cause,
                may_have_arrived,
                tls_fault,
            } => remote_errors::of_connection(
                &self.label,
                origin,
                &cause,
                tls_fault,
                may_have_arrived && call.writes(),
            ),
            RemoteError::Refused(refusal) => from_refusal(&refusal, origin, call, Some(&self.label)),
        }
    }
}

impl S3Client {
    /// A client for another store. The first builder says which certificates to trust; the second is not used.
    pub fn for_remote(
        name: &str,
        url: Url,
        credentials: Credentials,
        [builder, _]: [ClientBuilder; 2],
    ) -> Result<Self, Error> {
        let connection = RemoteConnection::new(builder, url.as_str(), RemoteOptions::default())
            .map_err(|error| tls_failed(&error, "install the system's CA certificates, or give the remote a CA"))?;
        let Credentials {
            key_id,
            secret,
            session_token,
            region,
        } = credentials;
        let session_token = session_token.filter(|token| !token.is_empty());
        let key = StoreKey {
            key_id,
            secret,
            session_token,
            region,
        };
        Ok(Self::over(name, RemoteClient::new(connection, key), |_| ()))
    }

    /// Creates a client for a remote from an existing `RemoteClient`, for the command line. `on_warning` is called if a
    /// copy is less protected than its source.
    #[doc(hidden)]
    pub fn over(name: &str, client: RemoteClient, on_warning: fn(&str)) -> Self {
        Self {
            http: client.connection.http.clone(),
            http_without_timeout: client.connection.http.clone(),
            endpoints: Vec::new(),
            current: Arc::default(),
            credentials: Credentials::new("", ""),
            conditions: Vec::new(),
            retries_conditions: true,
            needs_present: false,
            answer_timeout: None,
            remote: Some(NamedRemote {
                label: RemoteLabel {
                    name: name.to_owned(),
                    own_advice: None,
                },
                client,
                on_warning,
                probed: Arc::default(),
            }),
        }
    }

    /// Makes errors give `advice` wherever they would suggest `holdfast remote set`. For a store that is configured in
    /// another way, such as a backup archive's.
    #[doc(hidden)]
    #[must_use]
    pub fn advising(mut self, advice: fn(RemoteSetting) -> &'static str) -> Self {
        if let Some(remote) = &mut self.remote {
            remote.label.own_advice = Some(advice);
        }
        self
    }

    /// Fails with [`AMBIGUOUS_KEY`](super::AMBIGUOUS_KEY) if the remote would treat the key of `uri` as a different
    /// key.
    pub(crate) async fn require_distinct(&self, uri: &HfUri) -> Result<(), Error> {
        match &self.remote {
            Some(remote) => remote.require_distinct(&uri.bucket, &uri.key).await,
            None => Ok(()),
        }
    }

    pub(crate) fn on_warning(&self) -> Option<fn(&str)> {
        Some(self.remote.as_ref()?.on_warning)
    }

    /// The name of the remote. `None` for a client of the cluster.
    pub fn remote(&self) -> Option<&str> {
        Some(&self.remote.as_ref()?.label.name)
    }

    /// Formats `uri` as a user would type it: `hf://BUCKET/KEY`, or `REMOTE:BUCKET/KEY`.
    pub fn name_of(&self, uri: &HfUri) -> String {
        match self.remote() {
            Some(remote) => uri.to_string().replacen("hf://", &format!("{remote}:"), 1),
            None => uri.to_string(),
        }
    }

    /// Sets a request's body and its checksum: CRC64-NVME for the cluster, and MD5 for a remote, because many other
    /// stores ignore or refuse CRC64-NVME.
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

    /// If this client talks to a remote, replaces the error's advice, which is about the cluster, with advice about the
    /// remote.
    pub(crate) fn blame(&self, failure: Error) -> Error {
        match self.remote() {
            Some(remote) => failure.with_advice(format!("check the remote {remote} and its log, and try again")),
            None => failure,
        }
    }
}

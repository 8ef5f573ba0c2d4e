//! Sends requests to one store, and retries them. `attempt.rs` makes one attempt, and `object_body.rs` reads objects.

mod attempt;
mod object_body;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use holdfast_s3::remote::RemoteOptions;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Proxy, Response};
use tokio::time::sleep;

use crate::failure::RemoteError;
use crate::request::{RemoteRequest, RemoteSigner};
use crate::retry::{OUTAGE_MAX, RetrySchedule};
use crate::timeouts::IdleTimeouts;
use crate::transport::{BodyPieces, RemoteTransport};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The shortest backoff that is reported to `on_retry`. Shorter pauses are routine.
const REPORTED_PAUSE_MIN: Duration = Duration::from_secs(1);

/// The pool of connections to a store, with its adaptive timeouts and whether it has ever answered.
pub struct RemoteConnection {
    pub http: Client,
    /// The store's scheme, host and port, without a final slash.
    pub origin: String,
    pub options: RemoteOptions,
    timeouts: IdleTimeouts,
    has_answered: AtomicBool,
}

impl RemoteConnection {
    /// Creates the pool of connections to a store. `builder` says which certificates to trust.
    pub fn new(builder: ClientBuilder, origin: &str, options: RemoteOptions) -> reqwest::Result<Arc<Self>> {
        // Disables automatic decompression, because an object with a `Content-Encoding` must arrive as it is stored.
        let builder = builder.no_gzip().no_brotli().no_zstd().no_deflate();
        let mut builder = builder
            .http1_only()
            .redirect(Policy::none())
            .connect_timeout(CONNECT_TIMEOUT);
        if let Some(proxy) = &options.proxy {
            builder = builder.proxy(Proxy::all(proxy)?);
        }
        Ok(Arc::new(Self {
            http: builder.build()?,
            origin: origin.trim_end_matches('/').to_owned(),
            options,
            timeouts: IdleTimeouts::default(),
            has_answered: AtomicBool::new(false),
        }))
    }
}

/// A client for another S3 store: its connections, and a signer for its requests. Clones share the connections.
#[derive(Clone)]
pub struct RemoteClient {
    pub connection: Arc<RemoteConnection>,
    signer: Arc<dyn RemoteSigner>,
    /// A simulated transport, or `None` for the real network.
    transport: Option<Arc<dyn RemoteTransport>>,
    retries: bool,
    on_retry: fn(&RemoteError),
}

/// Which content codings a request accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AcceptedCoding {
    Identity,
    Gzip,
}

impl RemoteClient {
    pub fn new(connection: Arc<RemoteConnection>, signer: impl RemoteSigner + 'static) -> Self {
        Self {
            connection,
            signer: Arc::new(signer),
            transport: None,
            retries: true,
            on_retry: |_| (),
        }
    }

    #[must_use]
    pub fn over(self, transport: Option<Arc<dyn RemoteTransport>>) -> Self {
        Self { transport, ..self }
    }

    /// Turns retries off, for jobs that show each failure in their status and then retry by themselves. A failure is
    /// returned only when its `Retry-After` has passed, and bodies are still resumed.
    #[must_use]
    pub fn without_retries(self) -> Self {
        Self { retries: false, ..self }
    }

    /// Sets a callback that receives the error whenever a long backoff begins.
    #[must_use]
    pub fn reporting(self, on_retry: fn(&RemoteError)) -> Self {
        Self { on_retry, ..self }
    }

    /// Sends a request with retries, and returns the response if it is a success. A document has then arrived
    /// completely, whereas an object is streamed.
    pub async fn send(&self, request: RemoteRequest) -> Result<Response, RemoteError> {
        // Boxes the large futures, so that those of all callers stay small.
        if request.reads_object() {
            return Box::pin(self.read_object(request)).await;
        }
        Box::pin(self.retrying(&request, AcceptedCoding::Identity)).await
    }

    /// Sends a body that can be read only once, so there is no retry.
    pub async fn send_stream(&self, request: RemoteRequest, body: BodyPieces) -> Result<Response, RemoteError> {
        let outcome = Box::pin(self.attempt(&request, AcceptedCoding::Identity, Some(body))).await;
        if let Some(pause) = outcome.as_ref().err().and_then(demanded_pause) {
            sleep(pause).await;
        }
        outcome
    }

    async fn retrying(&self, request: &RemoteRequest, coding: AcceptedCoding) -> Result<Response, RemoteError> {
        let (mut schedule, mut has_arrived) = (RetrySchedule::begin(), false);
        loop {
            let mut error = match self.attempt(request, coding, None).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            match &mut error {
                RemoteError::Refused(refusal) => refusal.is_of_retry = std::mem::replace(&mut has_arrived, true),
                RemoteError::NoAnswer { may_have_arrived, .. } => {
                    has_arrived |= *may_have_arrived;
                    *may_have_arrived = has_arrived;
                }
                RemoteError::Unsendable => {}
            }
            let demanded = demanded_pause(&error);
            if let Some(pause) = demanded.filter(|_| !self.retries) {
                sleep(pause).await;
            }
            let pause = schedule.next_pause(self.connection.has_answered.load(Ordering::Relaxed));
            let Some(pause) = pause.filter(|_| self.retries && error.is_retryable()) else {
                return Err(error);
            };
            let pause = pause.max(demanded.unwrap_or_default());
            if pause >= REPORTED_PAUSE_MIN {
                (self.on_retry)(&error);
            }
            sleep(pause).await;
        }
    }
}

fn demanded_pause(error: &RemoteError) -> Option<Duration> {
    match error {
        RemoteError::Refused(refusal) if error.is_retryable() => Some(refusal.retry_after()?.min(OUTAGE_MAX)),
        _ => None,
    }
}

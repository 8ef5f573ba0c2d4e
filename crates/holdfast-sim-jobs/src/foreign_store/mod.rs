//! Another S3 store, in memory: the source of imports, and a target of replication.
//!
//! **Weak**: it supports no multipart uploads, delimiters, retention or encryption.

mod answers;
mod bucket;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_core::types::bucket::Versioning;
use holdfast_objects::features::remotes::{Remote, RemoteAddress, RemoteOptions};
use holdfast_remote::{BodyPieces, RemoteError, RemoteTransport};
use holdfast_sim::rng::Rng;
use http::header::CONTENT_LENGTH;
use http::{Method, Request, Response, StatusCode};
use parking_lot::Mutex;

use answers::{ForeignRequest, refusal};
pub use bucket::{ForeignBucket, ForeignVersion, NULL_ID, etag_of};

/// The longest stall of a download. It can outlast an import's verification, but stays below the request timeout.
pub const STALL_MS_MAX: u64 = 14_000;
/// The delay of a bucket's slow key. An import saves its progress at least twice meanwhile.
const SLOW_KEY_DELAY: Duration = Duration::from_millis(2_500);

pub struct ForeignStore(Mutex<StoreState>);

struct StoreState {
    rng: Rng,
    buckets: BTreeMap<String, ForeignBucket>,
    page_entries_max: usize,
    is_faulty: bool,
    errors_per_mille: u64,
    stalls_per_mille: u64,
}

impl ForeignStore {
    pub fn new(mut rng: Rng) -> Arc<Self> {
        Arc::new(Self(Mutex::new(StoreState {
            buckets: BTreeMap::new(),
            page_entries_max: *rng.pick(&[3, 10, 1_000]),
            is_faulty: false,
            errors_per_mille: *rng.pick(&[0, 10, 50]),
            stalls_per_mille: *rng.pick(&[0, 50, 150]),
            rng,
        })))
    }

    /// The URL is a placeholder, because requests reach the store through `RemoteTransport` and never through a socket.
    pub fn remote() -> Remote {
        Remote {
            address: RemoteAddress {
                url: "http://localhost".into(),
                region: "us-east-1".into(),
                key_id: "foreign".into(),
                ca: None,
                options: RemoteOptions::default(),
            },
            secret: "secret".into(),
            session_token: None,
        }
    }

    pub fn create_bucket(&self, name: &str, versioning: Versioning) {
        self.0
            .lock()
            .buckets
            .insert(name.to_owned(), ForeignBucket::new(versioning));
    }

    /// A faulty store fails some requests, and stalls some downloads.
    pub fn set_faulty(&self, is_faulty: bool) {
        self.0.lock().is_faulty = is_faulty;
    }

    pub fn with_bucket<T>(&self, name: &str, access: impl FnOnce(&mut ForeignBucket) -> T) -> T {
        access(self.0.lock().buckets.get_mut(name).expect("the bucket was created"))
    }
}

impl StoreState {
    /// Returns the response, and how long to delay it.
    fn answer(&mut self, request: &ForeignRequest) -> (Response<Bytes>, Option<Duration>) {
        let response = match self.buckets.get_mut(&request.bucket) {
            None => refusal(StatusCode::NOT_FOUND, "NoSuchBucket"),
            Some(_) if self.is_faulty && self.rng.per_mille(self.errors_per_mille) => match self.rng.below(3) {
                // A 404 without an S3 error code, as from a proxy, does not prove that the object is absent (rule M7).
                0 if request.is_get_object() => refusal(StatusCode::NOT_FOUND, ""),
                1 => refusal(StatusCode::INTERNAL_SERVER_ERROR, "InternalError"),
                _ => refusal(StatusCode::SERVICE_UNAVAILABLE, "SlowDown"),
            },
            Some(bucket) => request.answer(bucket, self.page_entries_max),
        };
        let stalls = self.is_faulty
            && request.is_get_object()
            && !request.has_range()
            && self.rng.per_mille(self.stalls_per_mille);
        let stall = stalls.then(|| Duration::from_millis(self.rng.spread(500, STALL_MS_MAX)));
        let slow_key = self.buckets.get(&request.bucket).and_then(|bucket| bucket.slow_key);
        let delay = (slow_key == Some(request.key.as_str())).then_some(SLOW_KEY_DELAY);
        (response, stall.or(delay))
    }
}

impl RemoteTransport for ForeignStore {
    fn exchange(&self, request: Request<BodyPieces>) -> BoxFuture<'_, Result<Response<BodyPieces>, RemoteError>> {
        Box::pin(async move {
            let (head, pieces) = request.into_parts();
            let Ok(pieces) = pieces.try_collect::<Vec<Bytes>>().await else {
                return Err(RemoteError::no_answer("the request body was truncated"));
            };
            let request = ForeignRequest::parse(head, pieces.concat().into());
            let (mut response, stall) = self.0.lock().answer(&request);
            if let Some(stall) = stall {
                tokio::time::sleep(stall).await;
            }
            let length = response.body().len();
            response.headers_mut().insert(CONTENT_LENGTH, length.into());
            Ok(response.map(|body| stream::iter((request.method != Method::HEAD).then_some(Ok(body))).boxed()))
        })
    }
}

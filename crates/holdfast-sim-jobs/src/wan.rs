//! The wide-area link between a site and another store. It delays and drops requests and responses, truncates bodies,
//! and has outages.
//!
//! A request in flight is still delivered if its sender dies or its connection is reset, so requests can be reordered.
//!
//! **Weak**: bodies are buffered, so there is no backpressure.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use holdfast_remote::{BodyPieces, RemoteError, RemoteTransport};
use holdfast_sim::rng::{Rng, Stream};
use http::{Method, Request, Response};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::sleep;

/// The longest time for which a request can be in flight.
pub const DELAY_MS_MAX: u64 = 6_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkFault {
    RequestLost,
    RequestTruncated,
    RequestSlow,
    /// The sender's connection breaks at once, but a proxy delivers the request later.
    RequestLate,
    AnswerLost,
    AnswerTruncated,
    AnswerSlow,
}

pub struct WanLink {
    to: Arc<dyn RemoteTransport>,
    /// The workload's runtime, which outlives every node.
    runtime: Handle,
    rng: Mutex<Rng>,
    latency_ms: u64,
    /// Each fault with its chance per mille.
    chances: [(LinkFault, u64); 7],
    /// If set, the link injects only this fault, and only into requests that write, such as POST, PUT and DELETE.
    fault_of_writes: Mutex<Option<LinkFault>>,
    is_faulty: AtomicBool,
    is_down: AtomicBool,
    holds_writes: AtomicBool,
}

impl WanLink {
    /// Must be called on the workload's runtime, which then delivers the requests. Faults are disabled at first.
    pub fn new(seed: u64, to: Arc<dyn RemoteTransport>) -> Arc<Self> {
        use LinkFault::{
            AnswerLost, AnswerSlow, AnswerTruncated, RequestLate, RequestLost, RequestSlow, RequestTruncated,
        };
        let mut rng = Rng::new(seed, Stream::World);
        let faults = [
            RequestLost,
            RequestTruncated,
            RequestSlow,
            RequestLate,
            AnswerLost,
            AnswerTruncated,
            AnswerSlow,
        ];
        let chances = faults.map(|fault| {
            let choices = if fault == RequestLate {
                [0, 100, 200, 300]
            } else {
                [0, 0, 20, 100]
            };
            (fault, *rng.pick(&choices))
        });
        Arc::new(Self {
            to,
            runtime: Handle::current(),
            latency_ms: rng.spread(1, 100),
            chances,
            fault_of_writes: Mutex::default(),
            rng: Mutex::new(rng),
            is_faulty: AtomicBool::new(false),
            is_down: AtomicBool::new(false),
            holds_writes: AtomicBool::new(false),
        })
    }

    /// Replaces the drawn faults with frequent writes that are slow, or arrive after their sender has given up.
    pub fn only_delay_writes(&self, fault: LinkFault) {
        *self.fault_of_writes.lock() = Some(fault);
    }

    /// While this is set, each new request that writes stays in flight for [`DELAY_MS_MAX`].
    pub fn hold_writes(&self, holds: bool) {
        self.holds_writes.store(holds, Ordering::Relaxed);
    }

    pub fn set_faulty(&self, is_faulty: bool) {
        self.is_faulty.store(is_faulty, Ordering::Relaxed);
    }

    pub fn set_down(&self, is_down: bool) {
        self.is_down.store(is_down, Ordering::Relaxed);
    }

    fn draw_fault(&self, method: &Method) -> Option<LinkFault> {
        let chances: &[_] = match *self.fault_of_writes.lock() {
            None => &self.chances,
            Some(fault) if !method.is_safe() => &[(fault, 400)],
            Some(_) => &[],
        };
        let drawn = chances.iter().find(|(_, chance)| self.rng.lock().per_mille(*chance));
        Some(drawn.filter(|_| self.is_faulty.load(Ordering::Relaxed))?.0)
    }

    fn draw_delay(&self, is_long: bool) -> Duration {
        let longest_ms = if is_long { DELAY_MS_MAX } else { 2 * self.latency_ms };
        Duration::from_millis(self.rng.lock().between(self.latency_ms, longest_ms))
    }

    /// Buffers a body and splits it at a random offset. With `truncates`, a connection reset replaces the second piece.
    async fn carry_body(&self, mut body: BodyPieces, truncates: bool) -> BodyPieces {
        let (mut bytes, mut failure) = (BytesMut::new(), None);
        while failure.is_none()
            && let Some(piece) = body.next().await
        {
            failure = piece.map(|piece| bytes.extend_from_slice(&piece)).err();
        }
        let mut pieces: Vec<io::Result<Bytes>> = Vec::new();
        if !bytes.is_empty() {
            let first = bytes.split_to(self.rng.lock().below(bytes.len() as u64) as usize);
            pieces.extend((!first.is_empty()).then(|| Ok(first.freeze())));
            pieces.push(if truncates {
                Err(io::ErrorKind::ConnectionReset.into())
            } else {
                Ok(bytes.freeze())
            });
        }
        stream::iter(pieces.into_iter().chain(failure.map(Err))).boxed()
    }

    async fn carry(&self, request: Request<BodyPieces>) -> Result<Response<BodyPieces>, RemoteError> {
        use LinkFault::{
            AnswerLost, AnswerSlow, AnswerTruncated, RequestLate, RequestLost, RequestSlow, RequestTruncated,
        };
        let (fault, reset) = (self.draw_fault(request.method()), || {
            RemoteError::no_answer("the connection was reset")
        });
        if self.is_down.load(Ordering::Relaxed) || fault == Some(RequestLost) {
            sleep(self.draw_delay(false)).await;
            return Err(reset());
        }
        let (head, body) = request.into_parts();
        let request = Request::from_parts(head, self.carry_body(body, fault == Some(RequestTruncated)).await);
        let delay = if self.holds_writes.load(Ordering::Relaxed) && !request.method().is_safe() {
            Duration::from_millis(DELAY_MS_MAX)
        } else {
            self.draw_delay(matches!(fault, Some(RequestSlow | RequestLate)))
        };
        let to = Arc::clone(&self.to);
        let delivery = self.runtime.spawn(async move {
            sleep(delay).await;
            to.exchange(request).await
        });
        if fault == Some(RequestLate) {
            return Err(reset());
        }
        let (head, body) = delivery.await.map_err(|_| reset())??.into_parts();
        let body = self.carry_body(body, fault == Some(AnswerTruncated)).await;
        sleep(self.draw_delay(fault == Some(AnswerSlow))).await;
        if self.is_down.load(Ordering::Relaxed) || matches!(fault, Some(RequestTruncated | AnswerLost)) {
            return Err(reset());
        }
        Ok(Response::from_parts(head, body))
    }
}

impl RemoteTransport for WanLink {
    fn exchange(&self, request: Request<BodyPieces>) -> BoxFuture<'_, Result<Response<BodyPieces>, RemoteError>> {
        Box::pin(self.carry(request))
    }
}

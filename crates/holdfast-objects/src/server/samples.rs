//! Samples of answered requests for the web console: a few in each quarter of a second, and none
//! while nobody watches.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use futures_core::stream::BoxStream;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::{NodeId, Position};
use holdfast_core::types::place::{shard_of, shard_position};
use holdfast_core::wire::request::{GetOutcome, PutOutcome};
use tokio::sync::broadcast;
use tokio::time::Instant;

use super::lossy_stream;

/// Most request samples that are buffered for a slow watcher in the console.
const BUFFERED_MAX: usize = 64;
/// Most requests that are sampled in one window of a quarter of a second.
const PER_WINDOW: u64 = 5;
const WINDOW_MS: u64 = 250;

/// A stream of samples of the answered requests.
pub type RequestSampleStream = BoxStream<'static, RequestSample>;

/// The operation of a sampled request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SampledOperation {
    Put,
    Get,
    Delete,
}

/// A sampled request and its way through the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestSample {
    pub verb: SampledOperation,
    pub bucket: String,
    pub key: String,
    /// The ring position of the key.
    pub position: Position,
    /// The node that coordinated the request.
    pub coordinator: NodeId,
    /// The homes of the key, in order of preference.
    pub homes: Vec<NodeId>,
    /// Nodes that had written or answered when the client got its response.
    pub answered: Vec<NodeId>,
    /// The key's homes that could not be reached.
    pub down: Vec<NodeId>,
    /// Homes whose write another node holds as a hint: the home, then that node.
    pub hinted: Vec<(NodeId, NodeId)>,
    /// The request's duration in microseconds.
    pub took_us: u64,
}

pub struct RequestSamples {
    sender: broadcast::Sender<RequestSample>,
    started: Instant,
    /// The number of the current sampling window.
    window: AtomicU64,
    /// The number of samples taken in the current window.
    taken: AtomicUsize,
}

impl RequestSamples {
    pub(crate) fn new() -> Self {
        Self {
            sender: broadcast::Sender::new(BUFFERED_MAX),
            started: Instant::now(),
            window: AtomicU64::new(0),
            taken: AtomicUsize::new(0),
        }
    }

    /// Begins to sample a request, unless nobody watches or the current window has enough samples.
    pub fn begin(&self) -> Option<Instant> {
        if self.sender.receiver_count() == 0 {
            return None;
        }
        let window = self.started.elapsed().as_millis() as u64 / WINDOW_MS;
        if self.window.swap(window, Ordering::Relaxed) != window {
            self.taken.store(0, Ordering::Relaxed);
        }
        let is_taken = (self.taken.fetch_add(1, Ordering::Relaxed) as u64) < PER_WINDOW;
        is_taken.then(Instant::now)
    }

    pub(crate) fn record_write(
        &self,

        started: Instant,
        operation: SampledOperation,
        at: (&Bucket, &str),
        outcome: &PutOutcome,
    ) {
        self.publish(RequestSample {
            verb: operation,
            bucket: at.0.name.clone(),
            key: at.1.to_owned(),
            position: position(at),
            coordinator: outcome.coordinator,
            homes: outcome.preference_list.clone(),
            answered: outcome.written.clone(),
            down: outcome.down.clone(),
            hinted: outcome.hinted.clone(),
            took_us: started.elapsed().as_micros() as u64,
        });
    }

    pub(crate) fn record_read(&self, started: Instant, at: (&Bucket, &str), got: &GetOutcome) {
        self.publish(RequestSample {
            verb: SampledOperation::Get,
            bucket: at.0.name.clone(),
            key: at.1.to_owned(),
            position: position(at),
            coordinator: got.coordinator,
            homes: got.preference_list.clone(),
            answered: got.clocks.iter().map(|(node, _)| *node).collect(),
            down: got.down.clone(),
            hinted: Vec::new(),
            took_us: started.elapsed().as_micros() as u64,
        });
    }

    fn publish(&self, sample: RequestSample) {
        // Ignore a failed send of the sample: it only means that the last watcher has left.
        let _ = self.sender.send(sample);
    }

    pub fn stream(&self) -> RequestSampleStream {
        lossy_stream(self.sender.subscribe())
    }
}

fn position((bucket, key): (&Bucket, &str)) -> Position {
    let settings = bucket.settings;
    shard_position(settings.id, shard_of(key, settings.shards), settings.shards)
}

#[cfg(test)]
mod tests {
    use super::{PER_WINDOW, RequestSamples};

    #[test]
    fn nothing_is_looked_at_when_nobody_watches_and_little_when_somebody_does() {
        let samples = RequestSamples::new();
        assert!(samples.begin().is_none());
        let _watching = samples.stream();
        let looked_at = (0..10_000).filter(|_| samples.begin().is_some()).count() as u64;
        assert!((PER_WINDOW..=4 * PER_WINDOW).contains(&looked_at), "{looked_at}");
    }
}

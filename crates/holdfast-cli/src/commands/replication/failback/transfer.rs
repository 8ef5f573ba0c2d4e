//! Sends a failback's changes to the read-only origin bucket, with the bodies that it asks for from the replica.
//!
//! A key's changes are resent until the bucket answers that it has them all. The first request has no bodies, so a
//! failback that is run again sends no part twice.

use std::cell::Cell;
use std::collections::HashMap;
use std::pin::pin;
use std::time::{Duration, Instant};

use futures_util::stream;
use holdfast_client::rest::VersionStream;
use holdfast_client::shell_quote::quote;
use holdfast_s3::portable::{
    PortableVersion, ReplicaOrigin, StreamEnd, VERSIONS_PER_REQUEST_MAX, VersionAddress, VersionFrame, VersionReceipt,
    encode_frames,
};
use holdfast_terminal::failure::{Exit, Failure};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::plan::KeyStep;
use super::site::SiteBucket;

/// The usual number of changes in a failback request. It leaves room to keep a null version's siblings together.
pub const STEPS_PER_REQUEST: usize = VERSIONS_PER_REQUEST_MAX / 2;
/// How often a failback sends one batch at most. A key needs three requests, or five with siblings; the rest are
/// retries.
const OFFERS_MAX: usize = 12;
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The timeout for a silent node. A node gives up a write after 30 s, and may have several to finish at a stream's end.
const SILENCE_MAX: Duration = Duration::from_secs(300);
const FRAMES_QUEUED_MAX: usize = 16;

struct OfferedStep<'a> {
    step: &'a KeyStep,
    /// Set if the receiving bucket has asked for the body: the number of parts that it already holds.
    parts_held: Option<u16>,
    /// A client has deleted or replaced the version since it was listed.
    is_gone: bool,
}

pub struct VersionTransfer<'a> {
    from: &'a SiteBucket,
    to: &'a SiteBucket,
    /// Identifies the sending bucket. Its `read_ms` is the receiving cluster's clock time at the instant `began`.
    origin: ReplicaOrigin,
    began: Instant,
    last_read_ms: Cell<u64>,
    /// Selects the node to use in each of the two clusters. It advances to the next node after a failed request.
    turn: Cell<usize>,
    /// Whether clients still write to `from`, so that a version may vanish. The next comparison finds its successor.
    is_live: bool,
    pub sent_bytes: Cell<u64>,
}

async fn unless_silent<T, E: Into<Failure>>(work: impl Future<Output = Result<T, E>>) -> Result<T, Failure> {
    let outcome = timeout(SILENCE_MAX, work)
        .await
        .map_err(|_| broken("a node has stopped answering"))?;
    outcome.map_err(Into::into)
}

fn broken(what: impl Into<String>) -> Failure {
    Failure::new(
        what,
        "check `holdfast cluster status` at both sites, and run the command again",
    )
    .exit(Exit::Unavailable)
}

impl<'a> VersionTransfer<'a> {
    pub fn new(from: &'a SiteBucket, to: &'a SiteBucket, origin: ReplicaOrigin, is_live: bool) -> Self {
        Self {
            from,
            to,
            last_read_ms: Cell::new(origin.read_ms),
            origin,
            began: Instant::now(),
            turn: Cell::new(0),
            is_live,
            sent_bytes: Cell::new(0),
        }
    }

    pub async fn carry_out(&self, steps: &[KeyStep]) -> Result<(), Failure> {
        let mut start = 0;
        loop {
            let mut end = (start + STEPS_PER_REQUEST).min(steps.len());
            while end < steps.len()
                && steps[end - 1].version().id == "null"
                && steps[end - 1].version().key == steps[end].version().key
            {
                end += 1;
            }
            self.offer(&steps[start..end]).await?;
            let Some(next) = steps.get(end) else { return Ok(()) };
            // If a key spans two requests, resends its last version: versions are ordered only within one request.
            start = end - usize::from(next.version().key == steps[end - 1].version().key);
        }
    }

    async fn offer(&self, steps: &[KeyStep]) -> Result<(), Failure> {
        let mut offers = Vec::from_iter(steps.iter().map(|step| OfferedStep {
            step,
            parts_held: None,
            is_gone: false,
        }));
        let mut failure = None;
        for _ in 0..OFFERS_MAX {
            if failure.is_some() {
                self.turn.set(self.turn.get() + 1);
                sleep(RETRY_AFTER).await;
            }
            let outcome = self.request(&mut offers).await;
            offers.iter_mut().for_each(|offer| offer.parts_held = None);
            failure = match outcome.and_then(|receipts| self.settle(&mut offers, receipts)) {
                Ok(()) if offers.is_empty() => return Ok(()),
                Err(failure) if failure.exit != Exit::Unavailable => return Err(failure),
                outcome => outcome.err(),
            };
        }
        Err(failure.unwrap_or_else(|| broken(format!("{} keeps asking for the same versions", self.to.name))))
    }

    /// Records a node's answer to each change that was sent, and keeps for resending only those of incomplete keys.
    fn settle(&self, offers: &mut Vec<OfferedStep<'_>>, receipts: Vec<VersionReceipt>) -> Result<(), Failure> {
        if receipts.len() != offers.len() {
            return Err(broken("the answer of a node lacks receipts"));
        }
        let (mut is_open, mut outcome) = (HashMap::new(), Ok(()));
        for (offer, receipt) in offers.iter_mut().zip(receipts) {
            let key = &offer.step.version().key;
            let unstored = |why: &str| format!("{} cannot be copied: {}", quote(key), why.trim_end_matches('.'));
            match receipt {
                VersionReceipt::Present => continue,
                _ if offer.is_gone && self.is_live => drop(is_open.insert(key, false)),
                VersionReceipt::Stored => {}
                VersionReceipt::NeedsBody { parts_held } => offer.parts_held = Some(parts_held),
                VersionReceipt::Outdated { read_ms } => self.last_read_ms.set(self.last_read_ms.get().max(read_ms)),
                VersionReceipt::Failed { why } => outcome = Err(broken(unstored(&why))),
                VersionReceipt::Refused { why } => {
                    return Err(Failure::new(
                        unstored(&why),
                        "remove the cause, and run the command again",
                    ));
                }
            }
            is_open.entry(key).or_insert(true);
        }
        offers.retain(|offer| is_open.get(&offer.step.version().key) == Some(&true));
        outcome
    }

    async fn request(&self, offers: &mut [OfferedStep<'_>]) -> Result<Vec<VersionReceipt>, Failure> {
        let (frames, mut queue) = mpsc::channel(FRAMES_QUEUED_MAX);
        let queued = stream::poll_fn(move |context| queue.poll_recv(context));
        let body = encode_frames(queued);
        let node = &self.to.nodes[self.turn.get() % self.to.nodes.len()];
        let mut answer = pin!(node.return_versions(&self.to.name, body));
        tokio::select! {
            biased;
            receipts = &mut answer => Ok(receipts?),
            written = self.write_frames(offers, frames) => {
                written?;
                unless_silent(answer).await
            }
        }
    }

    async fn write_frames(
        &self,
        offers: &mut [OfferedStep<'_>],
        frames: mpsc::Sender<VersionFrame>,
    ) -> Result<(), Failure> {
        let wanted = offers.iter().filter_map(|offer| {
            Some(VersionAddress {
                parts_held: offer.parts_held?,
                ..offer.step.version().address()
            })
        });
        let node = &self.from.nodes[self.turn.get() % self.from.nodes.len()];
        let mut bodies = unless_silent(node.export_bodies(&self.from.name, wanted.collect())).await?;
        let read_ms = (self.origin.read_ms + self.began.elapsed().as_millis() as u64).max(self.last_read_ms.get() + 1);
        self.last_read_ms.set(read_ms);
        send(
            &frames,
            VersionFrame::Origin(ReplicaOrigin {
                read_ms,
                ..self.origin.clone()
            }),
        )
        .await?;
        for offer in offers {
            let version = offer.step.version();
            let frame = match offer.step {
                KeyStep::Delete(_) => VersionFrame::Deletion(VersionAddress {
                    stamp: String::new(),
                    ..version.address()
                }),
                _ => VersionFrame::Version(Box::new(version.clone())),
            };
            send(&frames, frame).await?;
            if offer.parts_held.is_some() {
                offer.is_gone = !self.relay_body(version, &mut bodies, &frames).await?;
            }
        }
        send(&frames, VersionFrame::End(StreamEnd::default())).await
    }

    /// Forwards the next body of `bodies` to `frames`. Skips it and returns false if it is not that of `version`.
    async fn relay_body(
        &self,
        version: &PortableVersion,
        bodies: &mut VersionStream,
        frames: &mpsc::Sender<VersionFrame>,
    ) -> Result<bool, Failure> {
        let (mut is_same, mut is_last_part) = (false, false);
        loop {
            let frame = unless_silent(bodies.next()).await?;
            let ends_body = is_last_part && matches!(frame, VersionFrame::PartEnd(_));
            match &frame {
                VersionFrame::Version(found) if !found.is_marker => {
                    is_same = found.has_body_of(version);
                    continue;
                }
                VersionFrame::Version(_) | VersionFrame::Gone => return Ok(false),
                VersionFrame::Failed(_) => return send(frames, frame).await.map(|()| true),
                VersionFrame::Part(part) => is_last_part = part.is_last,
                VersionFrame::Data(data) => self.sent_bytes.set(self.sent_bytes.get() + data.len() as u64),
                VersionFrame::PartEnd(_) => {}
                _ => return Err(broken("the answer of a node lacks bodies")),
            }
            if is_same {
                send(frames, frame).await?;
            }
            if ends_body {
                return Ok(is_same);
            }
        }
    }
}

async fn send(frames: &mpsc::Sender<VersionFrame>, frame: VersionFrame) -> Result<(), Failure> {
    unless_silent(async {
        frames
            .send(frame)
            .await
            .map_err(|_| broken("a node has closed the connection"))
    })
    .await
}

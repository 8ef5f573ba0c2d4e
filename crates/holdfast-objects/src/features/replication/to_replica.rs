//! Sends versions and deletions to a Holdfast replica, as the frames of `holdfast_s3::portable`.
//!
//! A key may take several requests. The first describes (*offers*) its versions, with the small bodies that the replica
//! probably lacks. Each later one repeats them from the first unconfirmed version on, with the requested bodies.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Bytes, BytesMut};
use futures_core::stream::BoxStream;
use futures_util::future::{join_all, ready};
use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_core::types::bucket::{Bucket, Versioning};
use holdfast_s3::portable::{
    CONTENT_TYPE, PortableVersion, REPLICA_PARAMETER, ReplicaOrigin, StreamEnd, VERSIONS_PER_REQUEST_MAX,
    VersionAddress, VersionFrame, VersionFrameReader, VersionReceipt,
};
use http::Method;
use parking_lot::Mutex;

use super::key_state::{KeyReader, KeyState, tick_of};
use super::pacing::paced;
use super::state::ReplicationProgress;
use super::target::{ReplicationTarget, SendError, SendResult, TargetCall, origin_id, shortened};
use crate::features::imports::state::Amount;

pub(super) const BATCH_KEYS: usize = 64;
/// The most body bytes of a key in a batch, which holds them in memory. A larger key is streamed in its own request.
pub(super) const BATCHED_BYTES_MAX: u64 = 256 << 10;
const BATCHED_OFFERS_MAX: usize = VERSIONS_PER_REQUEST_MAX / BATCH_KEYS;
/// The most versions of one key in a request to a replica, leaving room for the preceding version and for siblings.
const WINDOW_OFFERS: usize = VERSIONS_PER_REQUEST_MAX / 2;
/// A key fails after this many requests to the replica in a row that confirm nothing.
const IDLE_ROUNDS_MAX: u32 = 3;

type FrameStream = BoxStream<'static, SendResult<VersionFrame>>;

/// A version or a deletion to send to a replica, which asks for the body if it needs it.
#[derive(Debug)]
struct Offer {
    /// The version to send to the replica. For a deletion, only its key and id are set.
    version: PortableVersion,
    is_deletion: bool,
    /// If set, the next request to the replica includes this version's body, without this many leading parts.
    body_from: Option<u16>,
    is_answered: bool,
}

/// What a replica's answers say about the current version of a key.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct ReplicaCurrent {
    /// The id of the replica's current version after the last request, or `None` if it has not reported one.
    pub(super) reported_id: Option<String>,
    /// The id of our newest version, if the replica did not have it before and has just stored it.
    pub(super) stored_id: Option<String>,
}

/// The outcome of sending one key.
pub(super) type SentKey = (SendResult<Amount>, ReplicaCurrent);

/// The versions and deletions of one key to send to a replica, oldest first, and the replica's answers.
#[derive(Default, Debug)]
struct KeyOffers {
    offers: Vec<Offer>,
    sent: Amount,
    idle_rounds: u32,
    /// Why the replica has refused a version. The key's other versions are still sent.
    refusal: Option<String>,
    /// See [`KeyState::rebuilt_id`].
    rebuilt_id: Option<String>,
    failure: Option<SendError>,
    current: ReplicaCurrent,
}

impl KeyOffers {
    fn new(key: &str, state: KeyState) -> Self {
        let offer = |version: PortableVersion, is_deletion: bool| {
            let is_small = !is_deletion && !version.is_marker && version.size <= BATCHED_BYTES_MAX;
            Offer {
                body_from: (is_small && tick_of(&version) >= state.missing_from).then_some(0),
                version,
                is_deletion,
                is_answered: false,
            }
        };
        let deleted = |id| PortableVersion {
            key: key.to_owned(),
            id,
            ..PortableVersion::default()
        };
        let deletions = state
            .deletions
            .in_order()
            .iter()
            .map(|id| offer(deleted(id.clone()), true));
        let versions = state.versions.into_iter().map(|version| offer(version, false));
        Self {
            offers: deletions.chain(versions).collect(),
            rebuilt_id: state.rebuilt_id,
            ..Self::default()
        }
    }

    /// The range of the key's versions for the next request to the replica. A null version's siblings stay with it.
    fn window(&self) -> Option<Range<usize>> {
        let first = self.offers.iter().position(|offer| !offer.is_answered);
        let first = first.filter(|_| self.failure.is_none())?;
        let is_hidden = |index: usize| self.offers[index].version.is_hidden_sibling;
        let with_siblings = |index: usize| index - (0..index).rev().take_while(|before| is_hidden(*before)).count();
        let mut start = with_siblings(first);
        if start > 0 && !self.offers[start - 1].is_deletion {
            start = with_siblings(start - 1);
        }
        let mut end = (first + WINDOW_OFFERS).min(self.offers.len());
        while end < self.offers.len() && is_hidden(end - 1) {
            end += 1;
        }
        Some(start..end)
    }

    fn fits_batch(&self, window: Range<usize>) -> bool {
        let bodies = self.offers[window.clone()]
            .iter()
            .filter(|offer| offer.body_from.is_some());
        window.len() <= BATCHED_OFFERS_MAX && bodies.map(|offer| offer.version.size).sum::<u64>() <= BATCHED_BYTES_MAX
    }

    fn frames(&self, window: Range<usize>, reader: &KeyReader) -> FrameStream {
        let of_offer = |offer: &Offer| {
            let frame = match offer.body_from {
                Some(parts_held) => return reader.body(offer.version.clone(), parts_held),
                None if offer.is_deletion => VersionFrame::Deletion(VersionAddress {
                    stamp: String::new(),
                    ..offer.version.address()
                }),
                None => VersionFrame::Version(Box::new(offer.version.clone())),
            };
            stream::once(ready(Ok(frame))).boxed()
        };
        stream::iter(Vec::from_iter(self.offers[window].iter().map(of_offer)))
            .flatten()
            .boxed()
    }

    fn take_receipts(
        &mut self,
        window: Range<usize>,
        receipts: impl Iterator<Item = VersionReceipt>,
        read_ms: &AtomicU64,
    ) {
        let first_open = |offers: &[Offer]| offers.iter().position(|offer| !offer.is_answered);
        let (before, mut is_chain_broken) = (first_open(&self.offers), false);
        let (mut follows_held_sibling, newest_id) = (false, self.offers.last().map(|last| last.version.id.clone()));
        for (offer, receipt) in self.offers[window].iter_mut().zip(receipts) {
            if offer.version.is_hidden_sibling {
                follows_held_sibling |= receipt == VersionReceipt::Present;
            } else if std::mem::take(&mut follows_held_sibling) && receipt == VersionReceipt::Stored {
                // Send the key again, as this version may have replaced its older siblings at the replica (rule M2).
                self.failure = Some(SendError::Alone);
            }
            let had_body = offer.body_from.take().is_some();
            // Resend a version if the replica still lacks an older one, because it must end up above that one.
            offer.is_answered = !is_chain_broken;
            match receipt {
                VersionReceipt::Stored => {
                    let bytes = if had_body { offer.version.size } else { 0 };
                    self.sent += Amount { versions: 1, bytes };
                    if !offer.is_deletion && newest_id.as_ref() == Some(&offer.version.id) {
                        self.current.stored_id.clone_from(&newest_id);
                    }
                }
                VersionReceipt::Present => self.sent.versions += u64::from(offer.is_deletion),
                VersionReceipt::NeedsBody { parts_held } => {
                    (offer.body_from, offer.is_answered, is_chain_broken) = (Some(parts_held), false, true);
                }
                VersionReceipt::Outdated { read_ms: theirs } => {
                    read_ms.fetch_max(theirs, Ordering::Relaxed);
                    self.failure = Some(SendError::Alone);
                }
                VersionReceipt::Failed { why } => {
                    self.failure = Some(SendError::Retry(shortened(&format!("the replica has failed: {why}"))));
                }
                // A prune may have removed this marker at the replica too. The comparison of the current versions then
                // shows whether the key still differs.
                VersionReceipt::Refused { .. } if self.rebuilt_id.as_ref() == Some(&offer.version.id) => {}
                VersionReceipt::Refused { why } => {
                    let why = format!("the replica refuses version {:.64}: {why}", offer.version.id);
                    self.refusal = Some(shortened(&why));
                }
            }
        }
        let after = first_open(&self.offers);
        self.idle_rounds = if after.is_some() && after <= before {
            self.idle_rounds + 1
        } else {
            0
        };
        if self.idle_rounds >= IDLE_ROUNDS_MAX {
            let stuck = SendError::Retry("the replica keeps asking for a body that it was sent".into());
            self.failure.get_or_insert(stuck);
        }
    }

    fn outcome(self) -> SentKey {
        let accepted = Some(self.sent);
        let refusal = self.refusal.map(|why| SendError::Refused { why, accepted });
        (self.failure.or(refusal).map_or(Ok(self.sent), Err), self.current)
    }
}

/// Sends requests to a replica, for keys that were all read from this cluster after `read_ms`.
pub(super) struct ReplicaWrites<'a> {
    pub(super) target: &'a ReplicationTarget,
    pub(super) reader: &'a KeyReader,
    /// A Unix millisecond from before the keys were read, by which the replica orders null versions.
    pub(super) read_ms: u64,
    /// The highest read time that this job has sent, or the replica has reported. Such times order null versions.
    pub(super) latest_read_ms: &'a AtomicU64,
    /// The replication's progress, which records the id of the replica that has answered.
    pub(super) progress: &'a Mutex<ReplicationProgress>,
}

impl ReplicaWrites<'_> {
    /// Sends several keys in the same requests. A key that is too large for that ends in [`SendError::Alone`].
    pub(super) async fn send_batch(&self, states: Vec<(&str, SendResult<KeyState>)>) -> Vec<SentKey> {
        let mut keys = Vec::new();
        for (key, state) in states {
            let mut offers = KeyOffers::default();
            let is_large_and_missing = |state: &KeyState| {
                let mut missing = state.versions.iter().filter(|it| tick_of(it) >= state.missing_from);
                missing.any(|version| version.size > BATCHED_BYTES_MAX)
            };
            match state {
                Ok(state) if is_large_and_missing(&state) => offers.failure = Some(SendError::Alone),
                Ok(state) => offers = KeyOffers::new(key, state),
                Err(error) => offers.failure = Some(error),
            }
            keys.push(offers);
        }
        while self.batch_round(&mut keys).await {}
        keys.into_iter().map(KeyOffers::outcome).collect()
    }

    /// Sends the next versions of all these keys to the replica in one request. Returns false if none were left.
    async fn batch_round(&self, keys: &mut [KeyOffers]) -> bool {
        let (mut windows, mut reads) = (Vec::new(), Vec::new());
        for (index, key) in keys.iter_mut().enumerate() {
            match key.window() {
                Some(window) if key.fits_batch(window.clone()) => {
                    reads.push(
                        key.frames(window.clone(), self.reader)
                            .try_collect::<Vec<VersionFrame>>(),
                    );
                    windows.push((index, window));
                }
                Some(_) => key.failure = Some(SendError::Alone),
                None => {}
            }
        }
        let (mut frames, mut offered, mut count) = (Vec::new(), Vec::new(), 0);
        for ((index, window), read) in windows.into_iter().zip(join_all(reads).await) {
            match read {
                Ok(own) => {
                    frames.extend(own.into_iter().map(Ok));
                    count += window.len();
                    offered.push((index, window));
                }
                Err(error) => keys[index].failure = Some(error),
            }
        }
        if offered.is_empty() {
            return false;
        }
        let answer = self.post(stream::iter(frames).boxed(), count).await;
        let mut answer = answer.map(|(receipts, end)| (receipts.into_iter(), end.current.into_iter()));
        for (index, window) in offered {
            match &mut answer {
                Ok((receipts, reported_ids)) => {
                    let own = receipts.by_ref().take(window.len());
                    keys[index].take_receipts(window, own, self.latest_read_ms);
                    keys[index].current.reported_id = reported_ids.next().flatten();
                }
                Err(error) => keys[index].failure = Some(error.clone()),
            }
        }
        true
    }

    pub(super) async fn send_alone(&self, key: &str, state: KeyState) -> SentKey {
        let mut offers = KeyOffers::new(key, state);
        while let Some(window) = offers.window() {
            let frames = offers.frames(window.clone(), self.reader);
            match self.post(frames, window.len()).await {
                Ok((receipts, mut end)) => {
                    offers.take_receipts(window, receipts.into_iter(), self.latest_read_ms);
                    offers.current.reported_id = end.current.pop().flatten();
                }
                Err(error) => offers.failure = Some(error),
            }
        }
        offers.outcome()
    }

    async fn post(&self, frames: FrameStream, offer_count: usize) -> SendResult<(Vec<VersionReceipt>, StreamEnd)> {
        // Wait until earlier requests, whose pauses were capped, are back within the uplink's rate limit (rule Z4).
        self.target.backend.client.await_uplink(0).await;
        let (frames, end) = post_frames(self.target, &self.reader.bucket, self.read_ms, frames).await?;
        if let Some(id) = &end.replica {
            let now_ms = self.reader.backend.agreed_ms();
            self.progress.lock().note_target(&shortened(id), now_ms);
        }
        let receipts = Vec::from_iter(frames.into_iter().filter_map(|frame| match frame {
            VersionFrame::Receipt(receipt) => Some(receipt),
            _ => None,
        }));
        if receipts.len() != offer_count {
            return Err(SendError::Target("the replica's answer lacks receipts".into()));
        }
        Ok((receipts, end))
    }
}

/// Sends an empty stream, which proves that the replica is not promoted, and accepts this origin and its access key.
pub(super) async fn greet_replica(target: &ReplicationTarget, bucket: &Bucket) -> SendResult<()> {
    let (read_ms, frames) = (target.backend.agreed_ms(), stream::empty().boxed());
    post_frames(target, bucket, read_ms, frames).await.map(drop)
}

async fn post_frames(
    target: &ReplicationTarget,
    bucket: &Bucket,
    read_ms: u64,
    frames: FrameStream,
) -> SendResult<(Vec<VersionFrame>, StreamEnd)> {
    let origin = VersionFrame::Origin(ReplicaOrigin {
        id: origin_id(&target.backend, bucket.settings.id),
        bucket: bucket.name.clone(),
        has_versions: bucket.settings.versioning.has_versions(),
        has_lock: bucket.settings.versioning == Versioning::Locked,
        read_ms,
    });
    let end = VersionFrame::End(StreamEnd::default());
    let frames = stream::iter([Ok(origin)]).chain(frames).chain(stream::iter([Ok(end)]));
    let pieces = frames.flat_map(|frame| stream::iter(frame.map_or_else(|error| vec![Err(error)], pieces_of)));
    let call = TargetCall {
        method: Method::POST,
        query: vec![(REPLICA_PARAMETER, String::new())],
        headers: vec![("content-type".into(), CONTENT_TYPE.into())],
        body: Some(paced(&target.backend, pieces.boxed())),
        ..TargetCall::default()
    };
    read_frames(target.send(call).await?.successful()?.body)
}

fn pieces_of(frame: VersionFrame) -> Vec<SendResult<Bytes>> {
    let mut head = BytesMut::new();
    let data = frame.encode(&mut head);
    [head.freeze()].into_iter().chain(data).map(Ok).collect()
}

fn read_frames(mut answer: Bytes) -> SendResult<(Vec<VersionFrame>, StreamEnd)> {
    let (mut reader, mut frames) = (VersionFrameReader::default(), Vec::new());
    loop {
        match reader.next(&mut answer) {
            Ok(Some(VersionFrame::End(end))) => return Ok((frames, end)),
            Ok(Some(VersionFrame::Failed(why))) => {
                return Err(SendError::Target(shortened(&format!("the replica has failed: {why}"))));
            }
            Ok(Some(frame)) => frames.push(frame),
            Ok(None) => return Err(SendError::Target("the replica's answer was cut off".into())),
            Err(error) => {
                return Err(SendError::Target(format!(
                    "the replica's answer is unreadable: {error}"
                )));
            }
        }
    }
}

/// A page of the replica's versions, and the position of the next one.
pub(super) async fn list_replica(
    target: &ReplicationTarget,
    prefix: &str,
    after: &str,
) -> SendResult<(Vec<PortableVersion>, Option<String>)> {
    let call = TargetCall {
        query: vec![
            (REPLICA_PARAMETER, String::new()),
            ("after", after.to_owned()),
            ("prefix", prefix.to_owned()),
        ],
        ..TargetCall::default()
    };
    let (frames, end) = read_frames(target.send(call).await?.successful()?.body)?;
    let versions = frames.into_iter().filter_map(|frame| match frame {
        VersionFrame::Version(version) => Some(*version),
        _ => None,
    });
    Ok((versions.collect(), end.next))
}

#[cfg(test)]
mod tests {
    use super::VersionReceipt::{NeedsBody, Present, Refused, Stored};
    use super::*;

    fn offers(hidden: &[bool]) -> KeyOffers {
        let version = |is_hidden: &bool| PortableVersion {
            is_hidden_sibling: *is_hidden,
            ..PortableVersion::default()
        };
        let state = KeyState {
            versions: hidden.iter().map(version).collect(),
            missing_from: u64::MAX,
            ..KeyState::default()
        };
        KeyOffers::new("key", state)
    }

    fn answer(key: &mut KeyOffers, receipts: Vec<VersionReceipt>) {
        key.take_receipts(key.window().unwrap(), receipts.into_iter(), &AtomicU64::new(0));
    }

    #[test]
    fn a_chain_is_repeated_from_the_predecessor_of_a_missing_body() {
        let mut key = offers(&[false, true, false, false, false]);
        answer(
            &mut key,
            vec![Present, Present, Present, NeedsBody { parts_held: 2 }, Stored],
        );
        assert_eq!((key.window(), key.offers[3].body_from), (Some(1..5), Some(2)));
        answer(&mut key, vec![Present, Present, Stored, Present]);
        assert_eq!(key.window(), None);
        assert_eq!(key.outcome().0.unwrap().versions, 2);
    }

    #[test]
    fn a_key_is_offered_again_if_its_hidden_siblings_may_have_given_way() {
        for (hidden, is_repeated) in [(Present, true), (Stored, false)] {
            let mut key = offers(&[true, false]);
            answer(&mut key, vec![hidden, Stored]);
            assert_eq!(key.outcome().0 == Err(SendError::Alone), is_repeated);
        }
    }

    #[test]
    fn a_refused_version_fails_its_key_only_after_the_others_are_sent() {
        let mut key = offers(&[false; WINDOW_OFFERS + 1]);
        let mut receipts = vec![Stored; WINDOW_OFFERS];
        receipts[0] = Refused { why: "locked".into() };
        answer(&mut key, receipts);
        assert_eq!(key.window(), Some(WINDOW_OFFERS - 1..WINDOW_OFFERS + 1));
        answer(&mut key, vec![Present, Stored]);
        // A prune that met one locked version did not count the others of its key, and the status kept them as surplus.
        let sent = WINDOW_OFFERS as u64;
        assert!(
            matches!(key.outcome().0, Err(SendError::Refused { accepted: Some(amount), .. }) if amount.versions == sent)
        );
    }

    /// A marker was removed at the origin and pruned at the replica, while its queue entry waited for a second send. The
    /// replica refused the rebuilt marker, and the status reported the key as unsendable for an hour and a half.
    #[test]
    fn a_marker_that_is_gone_at_both_ends_does_not_fail_its_key() {
        let mut key = offers(&[false]);
        key.rebuilt_id = Some(key.offers[0].version.id.clone());
        answer(&mut key, vec![Refused { why: "removed".into() }]);
        assert!(key.window().is_none() && key.outcome().0.is_ok());
    }

    #[test]
    fn rounds_end_if_the_replica_never_takes_a_body() {
        let mut key = offers(&[false]);
        (0..IDLE_ROUNDS_MAX).for_each(|_| answer(&mut key, vec![NeedsBody { parts_held: 0 }]));
        assert!(key.window().is_none() && key.outcome().0.is_err());
    }
}

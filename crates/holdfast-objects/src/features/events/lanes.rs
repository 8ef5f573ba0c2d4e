//! Decides which of a webhook's events is sent next, so that no bucket delays another one's events.
//!
//! Each bucket has a lane with two tracks: first attempts, and retries. A free connection goes to the
//! track that uses the fewest, and a track that uses none always gets one.
//!
//! **Invariant**: memory is bounded. Events that do not fit their lane stay in the stored queue, and
//! the lane remembers the key from which a later scan resumes.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::{Duration, Instant};

use super::QueuedEvent;

/// The most concurrent requests to a webhook. Each bucket may always add one first attempt and one retry.
const SHARED_REQUESTS: usize = 32;
/// The most concurrent requests to one webhook. It bounds the sockets if the receiver hangs for very many buckets.
const REQUESTS_MAX: usize = 256;
/// The most first attempts, and the most retries, of events in memory. Buckets share them within `TRACK_EVENTS_*`.
const HELD_EVENTS: usize = 8_192;
const TRACK_EVENTS_MIN: usize = 16;
const TRACK_EVENTS_MAX: usize = 512;
const FIRST_RETRY_AFTER: Duration = Duration::from_millis(500);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(15);
/// After this many failed deliveries in a row, only one batch of a bucket's events is tried per `RETRY_AFTER_MAX`.
const FAILURES_BEFORE_BACKOFF: u32 = 32;
/// How long a confirmed event's key is remembered, because a listing that began earlier may still return it.
const RELEASED_KEPT_FOR: Duration = Duration::from_secs(10);

const FIRST_ATTEMPTS: usize = 0;
const RETRIES: usize = 1;

#[derive(Default)]
pub(super) struct EventLanes {
    lanes: BTreeMap<String, Lane>,
    /// The queue keys of the events that wait in memory or are being sent.
    held: HashSet<String>,
    /// The queue keys of the events recently dropped from memory, so that a slow listing does not add them again.
    released: HashMap<String, Instant>,
    sending: usize,
}

#[derive(Default)]
struct Lane {
    tracks: [Track; 2],
    /// The queue key of the bucket's first event that did not fit into memory, at which a later scan resumes.
    resume_at: Option<String>,
    failures_in_row: u32,
}

#[derive(Default)]
struct Track {
    by_due_time: BTreeMap<(Instant, String), Attempt>,
    sending: usize,
}

pub(super) struct Attempt {
    pub(super) event: QueuedEvent,
    track: usize,
    failures: u32,
}

/// One scan of a webhook's stored queue, in the order of its keys.
pub(super) struct QueueScan {
    /// Whether the scan covers all buckets, and not only those in `from`.
    is_whole: bool,
    /// For each bucket, the event queue key at which the scan resumes, or `None` if its in-memory queue is full.
    from: HashMap<String, Option<String>>,
}

impl QueueScan {
    /// The lowest event queue key at which a bucket's scan resumes. `None` if no lagging bucket has room in memory.
    pub(super) fn first_wanted(&self) -> Option<&str> {
        self.from.values().flatten().map(String::as_str).min()
    }
}

impl Lane {
    fn push(&mut self, track: usize, due: Instant, event: QueuedEvent, failures: u32) {
        let place = (due, event.key.clone());
        let attempt = Attempt { event, track, failures };
        self.tracks[track].by_due_time.insert(place, attempt);
    }

    fn len(&self, track: usize) -> usize {
        self.tracks[track].by_due_time.len()
    }

    fn is_idle(&self) -> bool {
        let is_unused = |track: &Track| track.sending == 0 && track.by_due_time.is_empty();
        self.resume_at.is_none() && self.tracks.iter().all(is_unused)
    }
}

impl EventLanes {
    fn track_events_max(&self) -> usize {
        (HELD_EVENTS / self.lanes.len().max(1)).clamp(TRACK_EVENTS_MIN, TRACK_EVENTS_MAX)
    }

    fn knows(&self, event: &QueuedEvent) -> bool {
        self.held.contains(&event.key) || self.released.contains_key(&event.key)
    }

    /// Adds the events of the last few seconds to their buckets' in-memory queues, as first attempts.
    pub(super) fn offer_recent(&mut self, events: Vec<QueuedEvent>, now: Instant) {
        self.released.retain(|_, at| now < *at + RELEASED_KEPT_FOR);
        for event in events {
            if self.knows(&event) {
                continue;
            }
            let events_max = self.track_events_max();
            let lane = self.lanes.entry(event.bucket.clone()).or_default();
            if lane.len(FIRST_ATTEMPTS) < events_max {
                self.held.insert(event.key.clone());
                lane.push(FIRST_ATTEMPTS, now, event, 0);
            } else {
                lane.resume_at.get_or_insert(event.key);
            }
        }
    }

    /// Begins a scan of the stored events, to refill the buckets' in-memory queues that overflowed and are now half
    /// empty. With `is_whole`, it also finds the events of all other buckets.
    pub(super) fn begin_scan(&mut self, is_whole: bool) -> QueueScan {
        let half = self.track_events_max() / 2;
        let behind = self.lanes.iter_mut().filter(|(_, lane)| lane.resume_at.is_some());
        let from = behind.map(|(bucket, lane)| {
            let has_room = lane.len(RETRIES) <= half;
            (bucket.clone(), lane.resume_at.take_if(|_| has_room))
        });
        let from = from.collect();
        self.lanes.retain(|_, lane| !lane.is_idle() || lane.failures_in_row > 0);
        QueueScan { is_whole, from }
    }

    /// Adds a scanned event to its bucket's in-memory queue. A recent event has not failed yet, so it gets no backoff.
    pub(super) fn offer_scanned(&mut self, scan: &mut QueueScan, event: QueuedEvent, is_recent: bool, now: Instant) {
        let is_wanted = match scan.from.get(&event.bucket) {
            Some(from) => from.as_ref().is_some_and(|from| event.key >= *from),
            None => scan.is_whole,
        };
        if !is_wanted || self.knows(&event) {
            return;
        }
        let events_max = self.track_events_max();
        let lane = self.lanes.entry(event.bucket.clone()).or_default();
        if lane.len(RETRIES) >= events_max {
            lane.resume_at = Some(event.key);
            scan.from.insert(event.bucket, None);
            return;
        }
        let backs_off = lane.failures_in_row >= FAILURES_BEFORE_BACKOFF && !is_recent;
        self.held.insert(event.key.clone());
        lane.push(RETRIES, if backs_off { now + RETRY_AFTER_MAX } else { now }, event, 0);
    }

    /// The next event to send, if one is due and may have a connection.
    pub(super) fn next_attempt(&mut self, now: Instant) -> Option<Attempt> {
        let tracks = self.lanes.values_mut().flat_map(|lane| &mut lane.tracks);
        let due = tracks.filter_map(|track| {
            let due = track.by_due_time.first_key_value()?.0.0;
            (due <= now).then_some(((track.sending, due), track))
        });
        let (_, track) = due.min_by_key(|(order, _)| *order)?;
        let requests_max = if track.sending == 0 {
            REQUESTS_MAX
        } else {
            SHARED_REQUESTS
        };
        if self.sending >= requests_max {
            return None;
        }
        let (_, attempt) = track.by_due_time.pop_first()?;
        track.sending += 1;
        self.sending += 1;
        Some(attempt)
    }

    /// Ends a delivery attempt. A failed event stays in memory for a retry, unless its bucket's later events need room.
    pub(super) fn finish(&mut self, attempt: Attempt, is_confirmed: bool, now: Instant) {
        let Attempt { event, track, failures } = attempt;
        let (events_max, bucket) = (self.track_events_max(), event.bucket.clone());
        let Some(lane) = self.lanes.get_mut(&bucket) else {
            return;
        };
        lane.tracks[track].sending -= 1;
        self.sending -= 1;
        lane.failures_in_row = if is_confirmed {
            0
        } else {
            lane.failures_in_row.saturating_add(1)
        };
        if !is_confirmed && lane.resume_at.is_none() && lane.len(RETRIES) < events_max {
            let backoff = FIRST_RETRY_AFTER.saturating_mul(2_u32.saturating_pow(failures));
            lane.push(
                RETRIES,
                now + backoff.min(RETRY_AFTER_MAX),
                event,
                failures.saturating_add(1),
            );
            return;
        }
        self.held.remove(&event.key);
        self.released.insert(event.key, now);
        if is_confirmed && lane.is_idle() {
            self.lanes.remove(&bucket);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn events(bucket: &str, numbers: std::ops::Range<usize>) -> Vec<QueuedEvent> {
        let event = |number| QueuedEvent {
            key: format!("hook/{number:09}"),
            queued_ms: 0,
            bucket: bucket.to_owned(),
            message: None,
        };
        numbers.map(event).collect()
    }

    fn scan(lanes: &mut EventLanes, is_whole: bool, stored: Vec<QueuedEvent>, now: Instant) {
        let mut scan = lanes.begin_scan(is_whole);
        for event in stored {
            lanes.offer_scanned(&mut scan, event, false, now);
        }
    }

    fn start_all(lanes: &mut EventLanes, now: Instant) -> Vec<Attempt> {
        std::iter::from_fn(|| lanes.next_attempt(now)).collect()
    }

    /// One bucket's 320 refused events once kept another bucket's event waiting for minutes.
    #[test]
    fn a_backlog_that_hangs_delays_no_other_bucket() {
        let (mut lanes, now) = (EventLanes::default(), Instant::now());
        scan(&mut lanes, true, events("a", 0..20_000), now);
        lanes.offer_recent(events("a", 20_000..22_000), now);
        assert_eq!(start_all(&mut lanes, now).len(), SHARED_REQUESTS);
        assert_eq!(lanes.held.len(), 2 * TRACK_EVENTS_MAX);

        lanes.offer_recent(events("b", 30_000..30_001), now);
        let attempt = lanes.next_attempt(now).unwrap();
        assert_eq!(attempt.event.bucket, "b");
        lanes.finish(attempt, false, now);
        assert!(lanes.next_attempt(now).is_none());
        assert_eq!(lanes.next_attempt(now + FIRST_RETRY_AFTER).unwrap().event.bucket, "b");

        let mut stored = events("a", 0..20_000);
        stored.extend(events("c", 25_000..25_001));
        scan(&mut lanes, true, stored, now);
        assert_eq!(lanes.next_attempt(now).unwrap().event.bucket, "c");
    }

    #[test]
    fn every_event_behind_refused_ones_is_sent_once() {
        let (mut lanes, mut now) = (EventLanes::default(), Instant::now());
        let (refused, all) = (1_500, 3_000);
        let first_good = format!("hook/{refused:09}");
        let mut confirmed = HashSet::new();
        for round in 0..20 {
            let mut stored = events("a", 0..all);
            stored.retain(|event| !confirmed.contains(&event.key));
            scan(&mut lanes, round == 0, stored, now);
            now += RETRY_AFTER_MAX;
            while let Some(attempt) = lanes.next_attempt(now) {
                let is_good = attempt.event.key >= first_good;
                assert!(!is_good || confirmed.insert(attempt.event.key.clone()));
                lanes.finish(attempt, is_good, now);
            }
        }
        assert_eq!(confirmed.len(), all - refused);
    }

    #[test]
    fn the_backlog_of_a_dead_receiver_backs_off() {
        let (mut lanes, now) = (EventLanes::default(), Instant::now());
        scan(&mut lanes, true, events("a", 0..2_000), now);
        while let Some(attempt) = lanes.next_attempt(now) {
            lanes.finish(attempt, false, now);
        }
        scan(&mut lanes, false, events("a", 0..2_000), now);
        assert!(lanes.next_attempt(now).is_none());
        assert!(lanes.next_attempt(now + RETRY_AFTER_MAX).is_some());
    }

    #[test]
    fn a_stale_listing_repeats_no_confirmed_event() {
        let (mut lanes, now) = (EventLanes::default(), Instant::now());
        lanes.offer_recent(events("a", 0..1), now);
        let attempt = lanes.next_attempt(now).unwrap();
        lanes.finish(attempt, true, now);
        lanes.offer_recent(events("a", 0..1), now);
        assert!(lanes.next_attempt(now).is_none() && lanes.lanes.is_empty());
    }
}

//! Holds the replication queue's entries that are sent next, groups them by key, and delays retries of failed keys.
//!
//! **Invariant**: memory is bounded. An entry that does not fit or has failed stays in the stored queue, where a later
//! scan finds it.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::time::{Duration, Instant};

use super::key_state::KeyWork;
use super::queue::QueueEntry;
use super::target::SendError;
use crate::features::imports::state::KeyList;

const HELD_ENTRIES_MAX: usize = 16_384;
/// A queue scan pauses while this many keys wait in memory, so that new entries do not wait behind a long backlog.
const SCAN_PAUSES_AT_KEYS: usize = 256;
/// The most failed keys with a backoff of their own. Further keys that fail are retried by every scan.
const RETRIES_MAX: usize = 1_000;
const FIRST_RETRY_AFTER: Duration = Duration::from_millis(500);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);
/// A failed key is forgotten this long after its retry was due, because it then has no queue entries any more.
const RETRY_KEPT_FOR: Duration = Duration::from_secs(600);
/// A key is reported as a problem after this many failures in a row, or at once if the target has refused it.
const FAILURES_OF_PROBLEM: u32 = 4;
/// How long a deleted queue entry is ignored, because a listing that began earlier may still return it.
const DELETED_KEPT_FOR: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct ReplicationBacklog {
    /// The names of the replication queue's entries that wait in memory or are being sent.
    held: HashSet<String>,
    /// The names of the queue entries that have been sent, and until when they are ignored in listings.
    ignored: HashMap<String, Instant>,
    waiting: HashMap<String, Vec<QueueEntry>>,
    /// The keys that wait and are not being sent, oldest first.
    ready: VecDeque<String>,
    sending: HashSet<String>,
    retries: BTreeMap<String, KeyRetry>,
}

struct KeyRetry {
    failures: u32,
    due: Instant,
    /// The key's newest queue entry that failed to replicate. A newer one skips the backoff, as its object may differ.
    newest_entry: String,
    error: SendError,
}

impl ReplicationBacklog {
    /// Whether a replication queue entry may be loaded for sending: it is new, is not backing off, and memory has room.
    pub(super) fn wants(&self, entry: &QueueEntry, now: Instant) -> bool {
        let retry = self.retries.get(&entry.write.key);
        let is_delayed = retry.is_some_and(|it| now < it.due && entry.name <= it.newest_entry)
            || self.ignored.get(&entry.name).is_some_and(|until| now < *until);
        !is_delayed && self.held.len() < HELD_ENTRIES_MAX && !self.held.contains(&entry.name)
    }

    pub(super) fn offer(&mut self, entries: Vec<QueueEntry>, now: Instant) {
        self.ignored.retain(|_, until| now < *until);
        for entry in entries {
            let key = &entry.write.key;
            if self.wants(&entry, now) {
                self.held.insert(entry.name.clone());
                if !self.waiting.contains_key(key) && !self.sending.contains(key) {
                    self.ready.push_back(key.clone());
                }
                self.waiting.entry(key.clone()).or_default().push(entry);
            }
        }
    }

    pub(super) fn has_room_for_scan(&self) -> bool {
        self.ready.len() < SCAN_PAUSES_AT_KEYS && self.held.len() < HELD_ENTRIES_MAX / 2
    }

    pub(super) fn take_batch(&mut self, keys_max: usize) -> Vec<KeyWork> {
        let keys = self.ready.drain(..keys_max.min(self.ready.len()));
        let work = |key: String| {
            self.sending.insert(key.clone());
            KeyWork {
                entries: self.waiting.remove(&key).unwrap_or_default(),
                key,
                ..KeyWork::default()
            }
        };
        keys.map(work).collect()
    }

    /// Ends the sending of a key. An error schedules a retry; without one, its stored entries have been deleted.
    pub(super) fn finish(&mut self, work: KeyWork, error: Option<SendError>, now: Instant) {
        let KeyWork { key, entries, .. } = work;
        self.sending.remove(&key);
        if self.waiting.contains_key(&key) {
            self.ready.push_back(key.clone());
        }
        let names = Vec::from_iter(entries.into_iter().map(|entry| entry.name));
        for name in &names {
            self.held.remove(name);
        }
        let earlier = self.retries.remove(&key).map_or(0, |retry| retry.failures);
        match error {
            None => (self.ignored).extend(names.into_iter().map(|name| (name, now + DELETED_KEPT_FOR))),
            Some(error) if self.retries.len() < RETRIES_MAX => {
                let backoff = FIRST_RETRY_AFTER.saturating_mul(2_u32.saturating_pow(earlier));
                let retry = KeyRetry {
                    failures: earlier.saturating_add(1),
                    due: now + backoff.min(RETRY_AFTER_MAX),
                    newest_entry: names.into_iter().max().unwrap_or_default(),
                    error,
                };
                self.retries.insert(key, retry);
            }
            Some(_) => {}
        }
    }

    /// Keeps the entries of a key that has been sent, so that it is sent again from `due` on. This is no failure.
    pub(super) fn repeat(&mut self, work: KeyWork, due: Instant) {
        let names = Vec::from_iter(work.entries.iter().map(|entry| (entry.name.clone(), due)));
        self.finish(work, None, due);
        self.ignored.extend(names);
    }

    /// Forgets the failures that an outage of the target has caused.
    pub(super) fn target_is_back(&mut self) {
        self.retries.retain(|_, retry| !retry.error.blames_target());
    }

    /// Clears the backoff of all keys that failed to replicate, so that the next scan of the queue retries them.
    pub(super) fn forget_failures(&mut self) {
        self.retries.clear();
    }

    pub(super) fn problems(&mut self, now: Instant) -> KeyList {
        self.retries.retain(|_, retry| now < retry.due + RETRY_KEPT_FOR);
        let mut problems = KeyList::default();
        for (key, retry) in &self.retries {
            if retry.failures >= FAILURES_OF_PROBLEM || matches!(retry.error, SendError::Refused { .. }) {
                problems.add(key, &retry.error.to_string());
            }
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::replication::late_requests::LateRequests;
    use crate::features::replication::queued_key::QueuedKey;

    fn entries(written: &[(u64, &str)]) -> Vec<QueueEntry> {
        let entry = |(queued_ms, key): &(u64, &str)| QueueEntry {
            name: format!("{queued_ms:015}"),
            queued_ms: *queued_ms,
            write: QueuedKey {
                key: (*key).to_owned(),
                ..QueuedKey::default()
            },
        };
        written.iter().map(entry).collect()
    }

    #[test]
    fn entries_of_a_key_are_joined_and_never_sent_side_by_side() {
        let (mut backlog, now) = (ReplicationBacklog::default(), Instant::now());
        backlog.offer(entries(&[(1, "a"), (2, "a"), (1, "a")]), now);
        let [first] = <[KeyWork; 1]>::try_from(backlog.take_batch(9)).unwrap();
        assert_eq!(first.entries.len(), 2);
        backlog.offer(entries(&[(2, "a"), (3, "a")]), now);
        assert!(backlog.take_batch(9).is_empty());
        backlog.finish(first, None, now);
        backlog.offer(entries(&[(1, "a")]), now);
        let [second] = <[KeyWork; 1]>::try_from(backlog.take_batch(9)).unwrap();
        assert_eq!((second.entries.len(), second.entries[0].queued_ms), (1, 3));
    }

    /// A put whose connection had broken arrived after the key's deletion, and the target served the object for good.
    #[test]
    fn a_key_is_sent_again_once_an_unanswered_write_can_no_longer_arrive() {
        let (mut backlog, mut late, now) = (ReplicationBacklog::default(), LateRequests::default(), Instant::now());
        late.note_unanswered("a", now);
        let due = late.possible_until("a", now).unwrap();
        assert_eq!(
            [late.possible_until("a", due), late.possible_until("b", now)],
            [None; 2]
        );
        for number in 1..9 {
            backlog.offer(entries(&[(number, "a")]), now);
            let work = backlog.take_batch(1).remove(0);
            backlog.repeat(work, due);
        }
        assert_eq!(backlog.problems(now).count, 0);
        for (at, sent) in [(now, 0), (due, 1)] {
            backlog.offer(entries(&[(1, "a")]), at);
            assert_eq!(backlog.take_batch(1).len(), sent);
        }
    }

    /// After a takeover under load, every poll sent again the keys that did not fit the list of retries.
    #[test]
    fn any_number_of_repeated_keys_waits_until_it_is_due() {
        let (mut backlog, now) = (ReplicationBacklog::default(), Instant::now());
        let keys = Vec::from_iter((0..2 * RETRIES_MAX as u64).map(|number| (number, number.to_string())));
        let listed = entries(&Vec::from_iter(keys.iter().map(|(ms, key)| (*ms, key.as_str()))));
        let due = now + Duration::from_secs(20);
        for (at, sent) in [(now, keys.len()), (due - Duration::from_secs(1), 0), (due, keys.len())] {
            backlog.offer(listed.clone(), at);
            let batch = backlog.take_batch(usize::MAX);
            assert_eq!(batch.len(), sent);
            batch.into_iter().for_each(|work| backlog.repeat(work, due));
        }
    }

    #[test]
    fn a_refused_key_waits_for_its_retry_or_a_newer_write() {
        let (mut backlog, now) = (ReplicationBacklog::default(), Instant::now());
        backlog.offer(entries(&[(1, "a")]), now);
        let work = backlog.take_batch(1).remove(0);
        backlog.finish(work, Some(SendError::refused("no".into())), now);
        assert_eq!(backlog.problems(now).first, [("a".to_owned(), "no".to_owned())]);
        backlog.offer(entries(&[(1, "a")]), now);
        assert!(backlog.take_batch(1).is_empty());
        backlog.offer(entries(&[(2, "a")]), now);
        backlog.offer(entries(&[(1, "a")]), now + FIRST_RETRY_AFTER);
        let work = backlog.take_batch(1).remove(0);
        assert_eq!(work.entries.len(), 2);
        backlog.finish(work, None, now);
        assert_eq!(backlog.problems(now).count, 0);
    }
}

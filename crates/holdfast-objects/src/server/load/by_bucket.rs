//! The counters of each bucket since the start of the server, bounded in number.
//!
//! **Invariant**: only a bucket that exists gets counters of its own, so invented names use up none.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::{LoadCounts, MeteredRequest};

/// The label for the load of buckets that do not exist, or exceed `BUCKETS_MAX`. No bucket can have this name.
pub const OTHER_BUCKETS: &str = "(other)";

/// Most buckets with their own counters. Each has up to 17 series in Prometheus, and usually about six.
const BUCKETS_MAX: usize = 500;
/// When `BUCKETS_MAX` is reached, a bucket without a request for this long loses its own counters.
const IDLE_AFTER: Duration = Duration::from_secs(600);

/// The kind of a request, for the load counters. Requests about a bucket's settings are `Other`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestKind {
    Read,
    Write,
    List,
    Delete,
    Other,
}

impl RequestKind {
    /// The metrics' labels for the kinds of requests, in the order of the variants.
    pub const NAMES: [&str; 5] = ["read", "write", "list", "delete", "other"];
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestOutcome {
    Ok,
    /// The response has an HTTP status of 400 to 499.
    Refused,
    /// The response has an HTTP status of 500 or more.
    Failed,
}

impl RequestOutcome {
    /// The metrics' labels for the outcomes of requests, in the order of the variants.
    pub const NAMES: [&str; 3] = ["ok", "refused", "failed"];
}

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct BucketCounters {
    /// The bucket's request counts, indexed by [`RequestKind`] and then by [`RequestOutcome`].
    pub requests: [[u64; 3]; 5],
    pub bytes_in: u64,
    pub bytes_out: u64,
    unsaved: LoadCounts,
    /// Whether the bucket has had a request since idle buckets were last evicted.
    is_used: bool,
}

#[derive(Default)]
pub(super) struct CountersByBucket {
    named: HashMap<Box<str>, BucketCounters>,
    other: BucketCounters,
    evicted_at: Option<Instant>,
}

impl CountersByBucket {
    pub(super) fn has(&self, bucket: &str) -> bool {
        self.named.contains_key(bucket)
    }

    /// Gives a bucket counters of its own, if it exists and there is room.
    pub(super) fn admit(&mut self, bucket: &str, exists: impl Fn(&str) -> bool, now: Instant) {
        if !exists(bucket) {
            return;
        }
        if self.named.len() >= BUCKETS_MAX && self.evicted_at.is_none_or(|at| now >= at + IDLE_AFTER) {
            self.evicted_at = Some(now);
            self.named.retain(|name, counters| {
                let stays = std::mem::take(&mut counters.is_used) && exists(name);
                if !stays {
                    self.other.unsaved.add(counters.unsaved);
                }
                stays
            });
        }
        if self.named.len() < BUCKETS_MAX {
            self.named.entry(bucket.into()).or_default();
        }
    }

    pub(super) fn count(&mut self, request: &MeteredRequest<'_>) {
        let counters = self.named.get_mut(request.bucket).unwrap_or(&mut self.other);
        if let Some((kind, outcome, _)) = request.end {
            counters.requests[kind as usize][outcome as usize] += 1;
        }
        counters.bytes_in += request.bytes_in;
        counters.bytes_out += request.bytes_out;
        counters.unsaved.add(request.counts());
        counters.is_used = true;
    }

    pub(super) fn all(&self) -> Vec<(String, BucketCounters)> {
        let named = self.named.iter().map(|(name, counters)| (&**name, counters));
        let all = named.chain([(OTHER_BUCKETS, &self.other)]);
        all.map(|(name, counters)| (name.to_owned(), counters.clone()))
            .collect()
    }

    pub(super) fn take_unsaved(&mut self) -> Vec<(String, LoadCounts)> {
        let named = self.named.iter_mut().map(|(name, counters)| (&**name, counters));
        named
            .chain([(OTHER_BUCKETS, &mut self.other)])
            .filter(|(_, counters)| counters.unsaved != LoadCounts::default())
            .map(|(name, counters)| (name.to_owned(), std::mem::take(&mut counters.unsaved)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(table: &mut CountersByBucket, bucket: &str, now: Instant) {
        if !table.has(bucket) {
            table.admit(bucket, |name| name.starts_with("real"), now);
        }
        table.count(&MeteredRequest {
            bucket,
            object: None,
            principal: None,
            operation: &[],
            bytes_in: 0,
            bytes_out: 0,
            end: Some((RequestKind::Read, RequestOutcome::Ok, Duration::ZERO)),
        });
    }

    #[test]
    fn invented_names_use_up_no_place() {
        let (mut table, now) = (CountersByBucket::default(), Instant::now());
        (0..2 * BUCKETS_MAX).for_each(|number| request(&mut table, &format!("invented{number}"), now));
        request(&mut table, "real", now);
        let counted: Vec<_> = table
            .all()
            .into_iter()
            .map(|(name, its)| (name, its.requests[0][0]))
            .collect();
        assert_eq!(counted, [("real".to_owned(), 1), (OTHER_BUCKETS.to_owned(), 1_000)]);
    }

    #[test]
    fn an_idle_bucket_gives_its_place_to_a_busy_one_and_no_request_is_lost() {
        let (mut table, now) = (CountersByBucket::default(), Instant::now());
        (0..BUCKETS_MAX + 10).for_each(|number| request(&mut table, &format!("real{number}"), now));
        assert_eq!((table.named.len(), table.other.requests[0][0]), (BUCKETS_MAX, 10));
        request(&mut table, "real0", now);
        request(&mut table, "real-late", now + IDLE_AFTER);
        assert!(table.has("real0") && table.has("real-late") && !table.has("real1"));
        let unsaved: u64 = table.take_unsaved().iter().map(|(_, counts)| counts.requests).sum();
        assert_eq!(unsaved, BUCKETS_MAX as u64 + 12);
        assert!(table.take_unsaved().is_empty());
    }
}

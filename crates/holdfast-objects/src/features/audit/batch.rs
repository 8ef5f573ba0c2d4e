//! A batch of audit records as an object of the hidden bucket: JSON lines in gzip (`docs/internals/format.md`).
//!
//! Its key is `log/END-SPAN-ID`, where `END` counts down, so listings begin with the newest. While the log has a target,
//! the empty object `queue/MILLISECONDS-END-SPAN-ID` says that the batch is not delivered yet.
//!
//! **Invariant**: the records of a batch are at most [`SPAN_US_MAX`] apart, so a search knows where to begin.

use std::collections::HashSet;
use std::io::{Read, Write};

use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::content::StoredBody;
use holdfast_core::wire::request::{PutValue, ReadFault, WantedBodies};
use holdfast_node::random::unique_id;
use holdfast_s3::encoding::time::iso_date_us;
use http_body_util::BodyExt;

use super::name_filter::{NameFilter, SearchTerm};
use super::put_log_object;
use crate::access::audit_record::{AuditRecord, RECORDS_DROPPED};
use crate::attributes::Attributes;
use crate::backend::Backend;
use crate::error::BackendResult;
use crate::operations::ObjectRef;
use crate::storage::hidden_buckets::HiddenBucket;
use crate::storage::queue::{DurableQueue, QueueItem};

pub(crate) const LOG_PREFIX: &str = "log/";
pub(super) const SPAN_US_MAX: u64 = 5_000_000;
/// The header with the batch's [`NameFilter`]. It begins with [`HAS_DROPS`] if the batch reports dropped records.
pub(super) const NAMES_HEADER: &str = "holdfast-audit-names";
pub(super) const HAS_DROPS: char = '!';
/// The size at which an audit batch is closed, because many webhook receivers refuse bodies above 1 MB.
const BYTES_MAX: usize = 512 << 10;
/// `END` in a batch's key is this number minus the time of its newest record. It has 16 digits until the year 2255.
const COUNTDOWN_US: u64 = 9_999_999_999_999_999;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BatchName {
    pub(crate) oldest_us: u64,
    pub(crate) newest_us: u64,
    id: u64,
}

/// The queue of the audit batches that are not yet delivered to the log's target.
pub(super) fn batch_queue(backend: &Backend) -> DurableQueue<'_, BatchName> {
    DurableQueue::new(&backend.client, "queue")
}

impl QueueItem for BatchName {
    const BUCKET: HiddenBucket = HiddenBucket::Audit;

    fn parse(key: &str, _: &Attributes<'_>) -> Option<Self> {
        Self::parse(key)
    }
}

impl BatchName {
    /// A key that sorts right before all batches whose newest record is from `at_us` or earlier.
    pub(crate) fn position(at_us: u64) -> String {
        format!("{LOG_PREFIX}{:016}", COUNTDOWN_US.saturating_sub(at_us))
    }

    /// Parses the key of an audit batch, or of its entry in the delivery queue.
    pub(crate) fn parse(key: &str) -> Option<Self> {
        let mut parts = key.rsplit(['-', '/']);
        let id = u64::from_str_radix(parts.next()?, 16).ok()?;
        let span_us = parts.next()?.parse().ok()?;
        let newest_us = COUNTDOWN_US.checked_sub(parts.next()?.parse().ok()?)?;
        let oldest_us = newest_us.checked_sub(span_us)?;
        Some(Self {
            oldest_us,
            newest_us,
            id,
        })
    }

    /// The timestamp under which the batch is queued for delivery: that of its newest record, in milliseconds.
    const fn queued_ms(self) -> u64 {
        self.newest_us / 1_000
    }

    /// The part of the batch's key in the delivery queue that follows the timestamp.
    fn queue_id(self) -> String {
        self.key().split_off(LOG_PREFIX.len())
    }

    pub(crate) fn key(self) -> String {
        let (position, span_us) = (Self::position(self.newest_us), self.newest_us - self.oldest_us);
        format!("{position}-{span_us}-{:016x}", self.id)
    }

    /// The batch's key in a target bucket, such as `2026/01/02/030405.678901-ID.jsonl`. Such keys sort by time.
    pub(super) fn delivered_key(self) -> String {
        let time = iso_date_us(self.oldest_us).replace(['-', 'T'], "/");
        format!("{}-{:016x}.jsonl", time.replace([':', 'Z'], ""), self.id)
    }

    /// Reads the stored batch, and returns its decompressed JSON lines.
    pub(crate) async fn read(self, backend: &Backend, store: &Bucket) -> BackendResult<String> {
        let key = self.key();
        let object = ObjectRef::unchecked(backend, store, &key);
        let found = object.get(WantedBodies::Newest).await?;
        let body = object.read(&found, 0..found.sibling.content.size).await?;
        let compressed = body.collect().await.map_err(|interrupted| interrupted.0)?.to_bytes();
        let mut lines = String::new();
        let read = GzDecoder::new(&compressed[..]).read_to_string(&mut lines);
        read.map_err(|_| ReadFault::Damaged)?;
        Ok(lines)
    }
}

/// A batch that is ready to be stored.
pub(super) struct SealedBatch {
    name: BatchName,
    names: String,
    body: Bytes,
    pub(super) count: u64,
}

impl SealedBatch {
    /// Divides records, each with its time, into batches. It takes about a millisecond for 300 records.
    pub(super) fn all_of(mut records: Vec<(u64, AuditRecord)>, node: &str) -> Vec<Self> {
        records.sort_by_key(|(at_us, _)| *at_us);
        for (at_us, record) in &mut records {
            (record.time, record.node) = (iso_date_us(*at_us), node.to_owned());
        }
        let (mut batches, mut rest) = (Vec::new(), &records[..]);
        while let Some((oldest_us, _)) = rest.first() {
            let (mut lines, mut count) = (Vec::new(), 0);
            for (at_us, record) in rest {
                if lines.len() >= BYTES_MAX || at_us - oldest_us > SPAN_US_MAX {
                    break;
                }
                serde_json::to_writer(&mut lines, record).expect("a record has only texts and numbers");
                lines.push(b'\n');
                count += 1;
            }
            batches.push(Self::of(&rest[..count], &lines));
            rest = &rest[count..];
        }
        batches
    }

    fn of(records: &[(u64, AuditRecord)], lines: &[u8]) -> Self {
        let (mut terms, mut names) = (HashSet::new(), String::new());
        let mut previous: Option<&AuditRecord> = None;
        for (_, record) in records {
            terms.extend([SearchTerm::Bucket(&record.bucket), SearchTerm::Key(&record.key)]);
            terms.insert(SearchTerm::Operation(&record.operation));
            terms.extend(record.is_refusal().then_some(SearchTerm::Refusal));
            // Skips a client that equals the previous record's, as most do, because comparing is cheaper than hashing.
            if previous.is_none_or(|previous| previous.client_names().ne(record.client_names())) {
                terms.extend(record.client_names().map(SearchTerm::Client));
            }
            previous = Some(record);
        }
        names.extend(
            terms
                .contains(&SearchTerm::Operation(RECORDS_DROPPED))
                .then_some(HAS_DROPS),
        );
        names.push_str(&NameFilter::of(&terms).encode());
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        let body = encoder.write_all(lines).and_then(|()| encoder.finish());
        Self {
            name: BatchName {
                oldest_us: records[0].0,
                newest_us: records[records.len() - 1].0,
                id: unique_id() as u64,
            },
            names,
            body: body.expect("a vector takes any bytes").into(),
            count: records.len() as u64,
        }
    }

    /// Stores the batch, and queues it for delivery if `is_queued`. Safe to retry after an error.
    pub(super) async fn store(&self, backend: &Backend, is_queued: bool) -> BackendResult<()> {
        let store = HiddenBucket::Audit.open(&backend.client).await?;
        let header = (NAMES_HEADER, self.names.as_str());
        put_log_object(backend, &store, &self.name.key(), header, self.body.clone()).await?;
        if is_queued {
            let entry = PutValue::Object {
                etag: format!("{:032X}", self.name.id),
                headers: Vec::new(),
                body: StoredBody::Inline(Bytes::new()),
            };
            batch_queue(backend)
                .push(self.name.queued_ms(), &self.name.queue_id(), entry)
                .await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{AuditRecord, BatchName, SPAN_US_MAX, SealedBatch};

    #[test]
    fn batches_are_short_and_list_newest_first() {
        // The queue is ordered only by milliseconds.
        let times = [3 * SPAN_US_MAX, 7, 7 + SPAN_US_MAX, 1_007 + SPAN_US_MAX];
        let batches = SealedBatch::all_of(times.map(|at_us| (at_us, AuditRecord::default())).into(), "n");
        assert_eq!(batches.iter().map(|batch| batch.count).collect::<Vec<_>>(), [2, 1, 1]);
        assert!(batches.is_sorted_by(|older, newer| older.name.key() > newer.name.key()));
        let queue_key = |name: BatchName| format!("queue/{:015}-{}", name.queued_ms(), name.queue_id());
        assert!(batches.is_sorted_by_key(|batch| queue_key(batch.name)));
        for SealedBatch { name, .. } in batches {
            assert_eq!(BatchName::parse(&name.key()), Some(name));
            assert_eq!(BatchName::parse(&queue_key(name)), Some(name));
            assert!(BatchName::position(name.newest_us) < name.key());
            assert!(BatchName::position(name.newest_us - 1) > name.key());
        }
    }
}

//! The durable queue of events, of replication and of the audit log. It is stored in a hidden bucket, so it is copied,
//! repaired and moved like any object. An entry is an empty object whose key is `QUEUE/MILLISECONDS-ID`. Its item is in
//! that key or in one header, so that one listing reads many.
//!
//! Each consumer decides when it reads, and in which order it works. All read by a [`QueueReader`].
//!
//! **Invariant**: a reader returns every entry, also one that it cannot parse. Its consumer must keep or report it.
//!
//! **Weak**: a deleted entry is a tombstone, which listings walk until it is collected. So readers begin at a position.
//! Releases up to 0.3.0 ignore the number of an entry's format.

use std::fmt::Display;
use std::marker::PhantomData;

use bytes::Bytes;
use holdfast_core::types::content::StoredBody;
use holdfast_core::wire::format::content::ContentView;
use holdfast_core::wire::request::{ListOutcome, PutValue, ReadFault, StateChange, WriteError, WriteFault};
use holdfast_node::cluster::ClusterClient;
use holdfast_node::random::unique_id;

use super::hidden_buckets::HiddenBucket;
use super::listing::{page_of_keys, visible_in};
use crate::attributes::{self, Attribute, Attributes};
use crate::error::{BackendResult, OperationError};

/// The payload of the entries in one kind of durable queue.
pub(crate) trait QueueItem: Sized {
    const BUCKET: HiddenBucket;

    /// Parses a queue entry in format 1. `None` if it is malformed.
    fn parse(key: &str, attributes: &Attributes<'_>) -> Option<Self>;
}

/// The number of an entry's format. Entries of the first format, which is the only one, lack the header.
#[derive(PartialEq, Eq)]
struct EntryFormat(u32);

impl EntryFormat {
    const FIRST: Self = Self(1);
    const UNKNOWN: Self = Self(u32::MAX);
}

impl Attribute for EntryFormat {
    const HEADER: &'static str = "holdfast-entry-format";

    fn decode(text: Option<&str>) -> Self {
        text.map_or(Self::FIRST, |number| number.parse().map_or(Self::UNKNOWN, Self))
    }

    fn encode(&self) -> String {
        self.0.to_string()
    }
}

fn parse_item<T: QueueItem>(key: &str, attributes: &Attributes<'_>) -> Option<T> {
    if attributes.get::<EntryFormat>() == EntryFormat::FIRST {
        T::parse(key, attributes)
    } else {
        None
    }
}

/// The item of a listed entry. `None` if it is malformed, or in the format of a newer release.
pub(crate) fn item_of<T: QueueItem>(key: &str, content: &ContentView<'_>) -> Option<T> {
    parse_item(key, &Attributes::listed(content))
}

pub(crate) struct StoredEntry<T> {
    pub(crate) key: String,
    pub(crate) modified_ms: u64,
    /// The queue entry's payload, or `None` if it cannot be parsed.
    pub(crate) item: Option<T>,
}

pub(crate) fn entries_in<T: QueueItem>(page: &ListOutcome) -> Vec<StoredEntry<T>> {
    let entries = visible_in(page).map(|object| StoredEntry {
        key: object.key.to_owned(),
        modified_ms: object.modified_ms,
        item: item_of(object.key, &object.content),
    });
    entries.collect()
}

/// One queue, such as that of a webhook or of a replicated bucket.
pub(crate) struct DurableQueue<'a, T> {
    client: &'a ClusterClient,
    prefix: String,
    item: PhantomData<fn() -> T>,
}

impl<'a, T: QueueItem> DurableQueue<'a, T> {
    pub(crate) fn new(client: &'a ClusterClient, name: impl Display) -> Self {
        Self {
            client,
            prefix: format!("{name}/"),
            item: PhantomData,
        }
    }

    /// The prefix of the keys of all entries in this queue.
    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// A key that sorts before the keys of all entries that were added from `at_ms` on.
    pub(crate) fn position(&self, at_ms: u64) -> String {
        format!("{}{at_ms:015}", self.prefix)
    }

    /// Adds an entry to the queue. `id` distinguishes it from other entries of the same millisecond.
    pub(crate) async fn push(&self, at_ms: u64, id: &str, entry: PutValue) -> BackendResult<()> {
        let key = format!("{}-{id}", self.position(at_ms));
        T::BUCKET.write(self.client, &key, entry).await
    }

    pub(crate) async fn remove(&self, key: &str) -> BackendResult<()> {
        T::BUCKET.delete(self.client, key).await
    }

    /// Reads a page of the queue's entries, and returns the key after which the next page begins.
    pub(crate) async fn page(&self, after: &str) -> BackendResult<(Vec<StoredEntry<T>>, Option<String>)> {
        let bucket = T::BUCKET.open(self.client).await?;
        let page = page_of_keys(self.client, &bucket, &self.prefix, after).await?;
        Ok((entries_in(&page), page.next))
    }

    /// Returns a reader from the key `after` to the page that reaches `end_ms`, so that new entries cannot prolong it.
    pub(crate) fn read(self, after: String, end_ms: u64) -> QueueReader<'a, T> {
        QueueReader {
            queue: self,
            next: Some(after),
            end_ms,
        }
    }

    /// Like [`Self::read`], but starts at the entries that were added at `from_ms`.
    pub(crate) fn read_from(self, from_ms: u64, end_ms: u64) -> QueueReader<'a, T> {
        let after = self.position(from_ms);
        self.read(after, end_ms)
    }
}

/// Reads a part of a queue, a page at a time and oldest first.
pub(crate) struct QueueReader<'a, T> {
    queue: DurableQueue<'a, T>,
    next: Option<String>,
    end_ms: u64,
}

impl<T: QueueItem> QueueReader<'_, T> {
    /// Reads the queue's next page, or `None` at the end. A page may be empty, and the last may go beyond `end_ms`.
    pub(crate) async fn next_page(&mut self) -> BackendResult<Option<Vec<StoredEntry<T>>>> {
        let Some(after) = &self.next else { return Ok(None) };
        let (entries, last) = self.queue.page(after).await?;
        self.next = last;
        self.stop_if_past(self.end_ms);
        Ok(Some(entries))
    }

    pub(crate) const fn has_ended(&self) -> bool {
        self.next.is_none()
    }

    /// Ends the reader if the last page that it has read reaches the time `at_ms`.
    pub(crate) fn stop_if_past(&mut self, at_ms: u64) {
        self.next.take_if(|last| *last >= self.queue.position(at_ms));
    }
}

/// Builds a queue entry: an empty object that has only this attribute.
pub(crate) fn queue_entry(value: &impl Attribute) -> PutValue {
    PutValue::Object {
        etag: format!("{:032X}", unique_id()),
        headers: attributes::alone(value),
        body: StoredBody::Inline(Bytes::new()),
    }
}

/// The error for a write that is stored but could not be queued. Its outcome is reported as unknown, so that the
/// client retries it.
pub(crate) fn unqueued(error: OperationError) -> OperationError {
    let fault = match error {
        OperationError::Write(error) => error.fault,
        OperationError::Read(ReadFault::Unavailable { needed, reached, down }) => {
            WriteFault::Unavailable { needed, reached, down }
        }
        OperationError::Read(ReadFault::TimedOut { needed, answered }) => WriteFault::TimedOut {
            needed,
            synced: answered,
        },
        OperationError::Read(ReadFault::Damaged) => WriteFault::Damaged,
        // Report any other error as retryable, such as the queue's bucket not being visible on this server yet.
        _ => WriteFault::Overloaded,
    };
    let state = StateChange::Unknown;
    WriteError { state, fault }.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Anything;

    impl QueueItem for Anything {
        const BUCKET: HiddenBucket = HiddenBucket::Events;

        fn parse(_: &str, _: &Attributes<'_>) -> Option<Self> {
            Some(Self)
        }
    }

    #[test]
    fn only_an_entry_of_the_first_format_is_parsed() {
        for (format, is_parsed) in [(None, true), (Some("1"), true), (Some("2"), false), (Some("x"), false)] {
            let headers = Vec::from_iter(format.map(|text| ("holdfast-entry-format".to_owned(), text.to_owned())));
            let item = parse_item::<Anything>("queue/1-a", &Attributes::new(&headers));
            assert_eq!(item.is_some(), is_parsed, "{format:?}");
        }
    }
}

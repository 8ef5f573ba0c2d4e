//! Queues that are stored in hidden buckets, so that they are copied, repaired and moved like any object. An entry is
//! an empty object with one header, and its key is `QUEUE/MILLISECONDS-ID`.
//!
//! **Weak**: a deleted entry is a tombstone, which listings walk until it is collected. So readers begin at a position.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::ObjectKey;
use holdfast_core::wire::request::{Put, PutValue, ReadFault, StateChange, WriteError, WriteFault};
use holdfast_node::cluster::ClusterClient;
use holdfast_node::random::unique_id;

use crate::attributes::{self, Attribute};
use crate::error::{BackendResult, OperationError};
use crate::names::request_id;

/// A key that sorts before the keys of all entries that were added to the queue from `at_ms` on.
pub(crate) fn queue_position(queue: &str, at_ms: u64) -> String {
    format!("{queue}/{at_ms:015}")
}

pub(crate) async fn hidden_bucket(client: &ClusterClient, name: &'static str) -> BackendResult<Arc<Bucket>> {
    client.bucket(name).await?.ok_or(OperationError::NoHiddenBucket(name))
}

/// An empty object that has only this attribute.
pub(crate) fn queue_entry(value: &impl Attribute) -> PutValue {
    PutValue::Object {
        etag: format!("{:032X}", unique_id()),
        headers: attributes::alone(value),
        body: StoredBody::Inline(Bytes::new()),
    }
}

pub(crate) async fn write_queue(
    client: &ClusterClient,
    bucket: &'static str,
    key: &str,
    value: PutValue,
) -> BackendResult<()> {
    let settings = hidden_bucket(client, bucket).await?.settings;
    let put = Put {
        settings,
        key: ObjectKey {
            bucket: settings.id,
            key: key.to_owned(),
        },
        context: None,
        value,
        w: None,
        wait_all: false,
        condition: None,
    };
    client.put(request_id::random(), put).await?;
    Ok(())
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
        // For example, the bucket of the queue is not visible here yet. A retry can succeed.
        _ => WriteFault::Overloaded,
    };
    let state = StateChange::Unknown;
    WriteError { state, fault }.into()
}

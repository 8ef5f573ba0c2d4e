//! The cluster's own buckets. No client can name them, because bucket names cannot begin with `_`.

/// Holds the side records of objects, and the marks of lost objects.
pub const SIDE_BUCKET: &str = "_beside";
/// Holds the events that wait for their webhooks.
pub const QUEUE_BUCKET: &str = "_events";
/// Holds the progress of imports.
pub const IMPORT_BUCKET: &str = "_imports";
/// Holds the keys that wait to be replicated, and the progress of each replication.
pub const REPLICATION_BUCKET: &str = "_replication";
/// Holds the history of the load and of the stored bytes, and the checkpoints of expiry.
pub const USAGE_BUCKET: &str = "_usage";
/// Holds the audit log, and the queue of its batches that wait for their target.
pub const AUDIT_BUCKET: &str = "_audit";

pub fn is_hidden(bucket: &str) -> bool {
    matches!(
        bucket,
        SIDE_BUCKET | QUEUE_BUCKET | IMPORT_BUCKET | REPLICATION_BUCKET | AUDIT_BUCKET | USAGE_BUCKET
    )
}

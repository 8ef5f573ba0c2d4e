//! Storage that needs only the cluster client: listings, the hidden buckets, and the durable queues in them.

pub mod hidden_buckets;
pub mod listing;
pub(crate) mod queue;

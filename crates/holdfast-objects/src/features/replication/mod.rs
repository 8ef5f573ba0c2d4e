//! Sends a bucket's versions to another store (rules M12, M13).
//!
//! | file | does |
//! |---|---|
//! | `rules.rs` | sets and removes a bucket's rules, and orders passes |
//! | `enqueue.rs`, `queued_key.rs` | queue the key of every write |
//! | `state.rs`, `queue.rs` | store the orders and the progress, and read the queue |
//! | `target.rs` | signs and sends requests, and finds out what kind of store the target is |
//! | `key_state.rs` | reads a key, and decides what the target must get |
//! | `deletions.rs` | demands the evidence for each deletion at the target |
//! | `to_replica.rs`, `to_store.rs` | send that to a Holdfast replica, or to another store |
//! | `pacing.rs` | keeps the bodies within the limit on the zone's uplink |
//! | `replica_key.rs` | lifts the holds, and removes or outranks the versions, that only a replica still has |
//! | `store_probes.rs` | finds out whether another store keeps keys apart, and encrypts |
//! | `differences.rs` | names the keys for which the target serves something else |
//! | `sender.rs` | batches keys, and keeps large ones apart |
//! | `late_requests.rs` | remembers the writes that may still reach the target |
//! | `renewal.rs`, `announcements.rs` | keep two nodes that run the job from undoing each other's writes |
//! | `run.rs` | holds the state of a running job, and reports it |
//! | `backlog.rs`, `drain.rs` | take entries from the queue, and delete them when the target has confirmed them |
//! | `pass.rs`, `surplus.rs` | walk both listings, send what differs, and count or prune what only the target has |
//! | `unsent.rs`, `ledger.rs` | tell lifecycle and a failback which writes the target may lack, and whether it has taken over |
//! | `status.rs` | answers operators, and derives `x-amz-replication-status` |
//! | `job.rs`, `activity.rs` | run all this on one node for each bucket, and keep its figures |
//! | `replicas.rs` | is the receiving side: creates, promotes and demotes replicas |

pub mod activity;
mod announcements;
mod backlog;
mod deletions;
pub mod differences;
mod drain;
pub(super) mod enqueue;
pub(super) mod job;
mod key_state;
mod late_requests;
pub mod ledger;
mod pacing;
mod pass;
mod queue;
mod queued_key;
mod renewal;
mod replica_key;
pub mod replicas;
pub mod rules;
mod run;
mod sender;
pub mod state;
pub mod status;
mod store_probes;
mod surplus;
pub mod target;
mod to_replica;
mod to_store;
pub(crate) mod unsent;

/// The condition raised while replication targets lag, fail or refuse keys. It counts their buckets.
pub const REPLICATION_BEHIND: &str = "replication_behind";

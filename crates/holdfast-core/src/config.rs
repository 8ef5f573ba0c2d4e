//! The configuration that the runtime gives a node at its start, and the defaults.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;

use crate::layout::Layout;
use crate::types::fingerprint::FingerprintKey;
use crate::types::ids::{ActorId, ClusterId, NodeId};
use crate::types::planted::Planted;

/// Settings of a node, given at its start.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    pub cluster: ClusterId,
    pub node: NodeId,
    /// The layout with which the node starts, unless its disk has a newer one.
    pub layout: Arc<Layout>,
    /// A random id that the runtime draws at every start. It identifies this run of the node, and becomes the actor if
    /// the data directory has none yet (rule S1).
    pub fresh_actor: ActorId,
    /// The wall-clock time at the node's start, in Unix milliseconds.
    pub started_ms: u64,
    /// Whether the runtime knows that this node had a disk which is gone (rule S2).
    pub is_disk_lost: bool,
    /// Whether an operator has decided to do without what a lost disk held and no other node has
    /// (rule S2).
    pub gives_up_lost_data: bool,
    /// The identity of the running kernel, or all zeros if unknown. The store hands writes to the kernel before it
    /// returns, so a restart under the same kernel has lost no writes (rule D2).
    pub kernel: [u8; 16],
    /// The *message life*: how long a message stays valid after its records were read, in milliseconds (D of rule G2).
    /// It is the same on every member: [`MESSAGE_LIFE_MS`], except in tests.
    pub message_life_ms: u64,
    /// How long a dead body stays on disk for running reads, in milliseconds. No safety promise depends on this wait.
    pub dead_wait_ms: u64,
    /// The minimum to which [`Self::dead_wait_ms`] shrinks as the disks fill up (rule X2).
    pub dead_wait_min_ms: u64,
    /// The most parts and tombstones that one garbage collection asks the members to confirm as free. At least 1, and
    /// [`COLLECTION_PARTS_MAX`] except in tests.
    pub collection_parts_max: usize,
    /// Whether a pass of garbage collection first asks which partitions have hints, in order to skip them. Only the
    /// simulator turns this off, so that hints reach the gate, on which safety depends (rule G1).
    pub probes_hints: bool,
    /// A context with more lives than this is pruned of those that have ended. [`LIVES_KEPT`], except in tests.
    pub lives_kept: usize,
    /// The length of a chunk's checksummed blocks. [`crate::types::erasure::BLOCK_BYTES`], except in tests.
    pub block_bytes: u32,
    /// The secret key of the hash in fingerprints. It is the same on every member (rule A1).
    pub fingerprint_key: FingerprintKey,
    /// The time between two anti-entropy comparisons, each with the next member, in milliseconds.
    pub compare_every_ms: u64,
    /// Time between two scrubs, in milliseconds.
    pub scrub_every_ms: u64,
    /// The members' addresses, which this node passes on to gateways.
    pub addresses: Arc<BTreeMap<NodeId, String>>,
    /// Seed of gossip's random choices, drawn by the runtime.
    pub gossip_seed: u64,
    /// The fault that the simulator plants. Ignored without the cargo feature `planted`.
    pub planted: Option<Planted>,
}

/// Default of [`NodeConfig::dead_wait_ms`].
pub const DEAD_WAIT_MS: u64 = 3_600_000;

/// Default of [`NodeConfig::collection_parts_max`]. A collection keeps eight bytes for each part: 128 KiB in all.
pub const COLLECTION_PARTS_MAX: usize = 16_384;

/// Default of [`NodeConfig::message_life_ms`].
pub const MESSAGE_LIFE_MS: u64 = 60_000;

/// Default of [`NodeConfig::lives_kept`] (rule G3). A key has one life for each of its homes, and one more for each
/// unclean shutdown of a node that wrote it.
pub const LIVES_KEPT: usize = 16;

/// Default of [`NodeConfig::compare_every_ms`].
pub const COMPARE_EVERY_MS: u64 = 60_000;

/// Default of [`NodeConfig::scrub_every_ms`]: 30 days.
pub const SCRUB_EVERY_MS: u64 = 30 * 24 * 3_600_000;

/// The interval of the sweep for unreferenced chunks, in multiples of [`NodeConfig::dead_wait_ms`]: a day by default.
const SWEEP_WAITS: u64 = 24;

/// How long garbage collection waits for messages in flight to expire, in message lifetimes (rule G1): two for a sender
/// whose clock is ahead, two for a receiver whose clock is behind, and one to spare.
const GATE_LIVES: u64 = 5;

/// The time within which a front end may commit the body of a put, in milliseconds: 10 s until it retries the commit,
/// 30 s for the deadline of that write, 10 s for clock skew, and 10 s until a home finishes a proposal (rule X1).
const COMMIT_SPAN_MS: u64 = 60_000;

/// Caps the commit span at this many message lives, so that tests with short message lives get a short span.
const COMMIT_SPAN_LIVES_MAX: u64 = 8;

/// The longest that a coordinator counts a requested vote, in milliseconds. Far above what a slow disk needs.
const VOTE_LIFE_MS: u64 = 10_000;

impl NodeConfig {
    /// How long a coordinator counts the votes that it has asked for, in milliseconds. It is at most
    /// a message life, so the wait after a lost disk covers it (rules C6, S2).
    pub(crate) fn vote_life_ms(&self) -> u64 {
        self.message_life_ms.min(VOTE_LIFE_MS)
    }

    /// How long garbage collection waits for messages in flight to expire before it frees data, in milliseconds.
    pub(crate) const fn gate_ms(&self) -> u64 {
        self.message_life_ms * GATE_LIVES
    }

    /// The *commit span*: the longest time between two attempts that commit the body of one put, in milliseconds.
    pub(crate) fn commit_span_ms(&self) -> u64 {
        COMMIT_SPAN_MS.min(self.message_life_ms.saturating_mul(COMMIT_SPAN_LIVES_MAX))
    }

    /// The time between two sweeps for unreferenced chunks, in milliseconds.
    pub(crate) const fn sweep_ms(&self) -> u64 {
        self.dead_wait_ms.saturating_mul(SWEEP_WAITS)
    }
}

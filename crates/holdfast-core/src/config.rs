//! What the runtime tells a node about itself, with the defaults.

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
    /// The layout in which this node began. A newer one on its disk replaces it.
    pub layout: Arc<Layout>,
    /// Drawn by the runtime for every start. Names the run, and the actor if the data directory has
    /// none yet (rule S1).
    pub fresh_actor: ActorId,
    /// What the wall clock shows at the start, in Unix milliseconds.
    pub started_ms: u64,
    /// Whether the runtime knows that this node had a disk which is gone (rule S2).
    pub is_disk_lost: bool,
    /// Whether an operator has decided to do without what a lost disk held and no other node has
    /// (rule S2).
    pub gives_up_lost_data: bool,
    /// Identity of the running kernel; all zero if unknown. The store hands writes to the kernel
    /// before it returns, so a start under the same kernel as the last one has lost nothing (rule
    /// D2).
    pub kernel: [u8; 16],
    /// How long a message with records may live after they were read, in milliseconds: D of rule
    /// G2. The same on every member; [`MESSAGE_LIFE_MS`] except in tests.
    pub message_life_ms: u64,
    /// How long garbage stays on disk for reads that are under way, in milliseconds. No promise
    /// depends on it.
    pub dead_wait_ms: u64,
    /// That time shrinks to this as the disks fill up (rule X2).
    pub dead_wait_min_ms: u64,
    /// Parts and tombstones that one collection takes through the gate, at least 1;
    /// [`COLLECTION_PARTS_MAX`] except in tests.
    pub collection_parts_max: usize,
    /// A record that knows of more lives than this forgets those that are over; [`LIVES_KEPT`]
    /// except in tests.
    pub lives_kept: usize,
    /// The length of a block of a chunk, as the store checks it; [`crate::types::erasure::BLOCK_BYTES`] except in tests.
    pub block_bytes: u32,
    /// Key of the hash in fingerprints. Secret, and the same on every member (rule A1).
    pub fingerprint_key: FingerprintKey,
    /// Time between two comparisons, each with the next member, in milliseconds.
    pub compare_every_ms: u64,
    /// Time between two scrubs, in milliseconds.
    pub scrub_every_ms: u64,
    /// Where members can be reached, for gateways.
    pub addresses: Arc<BTreeMap<NodeId, String>>,
    /// Seed of gossip's random choices, drawn by the runtime.
    pub gossip_seed: u64,
    /// The fault to plant. Ignored without the cargo feature.
    pub planted: Option<Planted>,
}

/// Default of [`NodeConfig::dead_wait_ms`].
pub const DEAD_WAIT_MS: u64 = 3_600_000;

/// Default of [`NodeConfig::collection_parts_max`]. A collection keeps eight bytes for each: 128 KiB.
pub const COLLECTION_PARTS_MAX: usize = 16_384;

/// Default of [`NodeConfig::message_life_ms`].
pub const MESSAGE_LIFE_MS: u64 = 60_000;

/// Default of [`NodeConfig::lives_kept`] (rule G3). A key has one life for each of its homes, and
/// one more for each unclean end of a node that wrote it.
pub const LIVES_KEPT: usize = 16;

/// Default of [`NodeConfig::compare_every_ms`].
pub const COMPARE_EVERY_MS: u64 = 60_000;

/// Default of [`NodeConfig::scrub_every_ms`]: 30 days.
pub const SCRUB_EVERY_MS: u64 = 30 * 24 * 3_600_000;

/// A sweep for chunks that no sibling names comes after this many times
/// [`NodeConfig::dead_wait_ms`]: once a day.
const SWEEP_WAITS: u64 = 24;

/// How long the gate takes, in message lives (rule G1): two for a message whose sender's clock is
/// ahead, two for a receiver whose clock is behind, and one to spare.
const GATE_LIVES: u64 = 5;

/// A front end commits the body of a put only within this time, in milliseconds: 10 s until it commits once more, 30 s for the
/// deadline of that write, 10 s for the difference of two clocks, and 10 s until a home finishes a proposal (rule X1).
const COMMIT_SPAN_MS: u64 = 60_000;

/// Tests with short message lives also get a short commit span, of this many lives.
const COMMIT_SPAN_LIVES_MAX: u64 = 8;

/// Far longer than a vote takes on a slow disk.
const VOTE_LIFE_MS: u64 = 10_000;

impl NodeConfig {
    /// How long a coordinator counts the votes that it has asked for, in milliseconds. It is at most
    /// a message life, so the wait after a lost disk covers it (rules C6, S2).
    pub(crate) fn vote_life_ms(&self) -> u64 {
        self.message_life_ms.min(VOTE_LIFE_MS)
    }

    /// How long garbage waits at the gate, in milliseconds.
    pub(crate) const fn gate_ms(&self) -> u64 {
        self.message_life_ms * GATE_LIVES
    }

    /// The longest time between two siblings that name the body of one put, in milliseconds.
    pub(crate) fn commit_span_ms(&self) -> u64 {
        COMMIT_SPAN_MS.min(self.message_life_ms.saturating_mul(COMMIT_SPAN_LIVES_MAX))
    }

    /// Time between two sweeps, in milliseconds.
    pub(crate) const fn sweep_ms(&self) -> u64 {
        self.dead_wait_ms.saturating_mul(SWEEP_WAITS)
    }
}

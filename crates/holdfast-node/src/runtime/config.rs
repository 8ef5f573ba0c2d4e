//! Settings of a running node, and the reasons for which it stops by itself.

use std::path::PathBuf;

use holdfast_core::config::{COMPARE_EVERY_MS, DEAD_WAIT_MS, MESSAGE_LIFE_MS, SCRUB_EVERY_MS};
use holdfast_store::{Options, StoreFailure};

use super::MemberAddresses;
use crate::identity::NodeIdentity;

/// Memory for bodies in transit, unless the operator sets another bound.
pub const BODY_BYTES_MAX: u64 = 1 << 30;

/// Settings of a [`RunningNode`].
pub struct RuntimeConfig {
    /// The node's data directory. The store is its subdirectory `store/`.
    pub data: PathBuf,
    /// Id, certificate and secrets of this node.
    pub identity: NodeIdentity,
    /// The current addresses of this node, or `None` if they are unchanged.
    pub addresses: Option<MemberAddresses>,
    /// Sizes and bounds of the store.
    pub store: Options,
    /// When garbage collection may remove the bodies of overwritten and deleted objects.
    pub gc: GcSettings,
    /// How often this node scrubs its disk and compares its data with other members.
    pub repair_intervals: RepairIntervals,
    /// Memory for bodies in transit: half for uploads, half for downloads.
    pub body_bytes_max: u64,
    /// What to do about a missing store. `None`: the node refuses to start.
    pub disk_lost: Option<LostDiskPolicy>,
    /// The secret that all nodes were given, if there is one.
    pub join_secret_file: Option<JoinSecretFile>,
    /// Called when the node must stop. If the disk hangs, it is called on a thread of the store, even during the start,
    /// and must end the process itself: every thread of tokio may be blocked.
    pub on_stop: Box<dyn Fn(StopReason) + Send + Sync>,
    /// Called each time the node becomes idle: no input for some seconds, and nothing in flight. It runs
    /// on a blocking thread of the runtime.
    pub on_idle: Box<dyn Fn() + Send + Sync>,
}

/// What the operator wants done about a lost store (rule S2).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LostDiskPolicy {
    /// Refill the store from the other nodes. This node answers no reads until it holds everything again.
    Fill,
    /// Skip the refill, and give up the data that existed only on the lost disk. This node answers reads at once,
    /// unless no registry would remain (rule U4).
    GiveUp,
}

/// Why a node must stop.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StopReason {
    /// The core panicked, which is a bug.
    CorePanicked,
    /// The disk or the store on it failed. With `comes_again`, a restart does not help before an
    /// operator has acted.
    StoreFailed(StoreFailure),
    /// The store is an old copy, for example a restored backup (rule S1). Move `store/` away and
    /// restart with an empty one.
    OldCopy,
    /// A table has a damaged block, and the other members have all its rows (rule R3). Proceed as for an old copy.
    DamagedRows,
    /// The clock was far ahead while the node ran (rule S4). Restart on the same data.
    ClockWasAhead,
    /// This node is no longer a member, and never starts again (rule G4).
    Removed,
}

/// When the bodies of overwritten and deleted objects may be removed (rules D10, G2).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GcSettings {
    /// How long dead bodies are kept for reads in progress, in milliseconds.
    pub dead_wait_ms: u64,
    /// How long dead bodies are kept on full disks, in milliseconds (rule X2).
    pub dead_wait_min_ms: u64,
    /// How long a message may live, in milliseconds. Must be the same on every node.
    pub message_life_ms: u64,
    /// How long after its first byte an upload may still become an object, in milliseconds.
    pub commit_within_ms: u64,
}

impl Default for GcSettings {
    fn default() -> Self {
        Self {
            dead_wait_ms: DEAD_WAIT_MS,
            dead_wait_min_ms: 0,
            message_life_ms: MESSAGE_LIFE_MS,
            commit_within_ms: 24 * 3600 * 1000,
        }
    }
}

/// How often a node checks the data that it holds (rules A1, A2).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RepairIntervals {
    /// The interval between two comparisons, in milliseconds. Each is with the next member in turn.
    pub compare_every_ms: u64,
    /// The interval between two scrubs of the whole disk, in milliseconds.
    pub scrub_every_ms: u64,
}

impl Default for RepairIntervals {
    fn default() -> Self {
        Self {
            compare_every_ms: COMPARE_EVERY_MS,
            scrub_every_ms: SCRUB_EVERY_MS,
        }
    }
}

/// The file with the secret that nodes prove when they join. It is read at each attempt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JoinSecretFile {
    pub path: PathBuf,
    /// Whether the secret admits new nodes. If not, it only lets a founding member fetch the founder's answer again.
    pub admits_new_nodes: bool,
}

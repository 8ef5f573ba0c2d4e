//! Why a client's request has failed.

use alloc::vec::Vec;

use crate::types::condition::Unmet;
use crate::types::ids::NodeId;

/// Why a write failed, and whether it may still take effect.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WriteError {
    pub state: StateChange,
    pub fault: WriteFault,
}

/// Whether a failed write has changed anything.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StateChange {
    Unchanged,
    /// The write may take effect, now or later. A retry with the same request id is safe.
    Unknown,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WriteFault {
    /// Fewer homes can be reached than the write needs copies.
    Unavailable {
        needed: u8,
        reached: u8,
        /// Homes that could not be reached.
        down: Vec<NodeId>,
    },
    /// Too few homes answered before the deadline.
    TimedOut {
        needed: u8,
        synced: u8,
    },
    /// The put's context is so old that more than 100 siblings would be left (rule D4).
    TooManySiblings,
    /// The request id was used before for another key or other content (rule D7).
    RequestIdReused,
    /// A tick of the write is more than 60 s ahead of a home's clock (rule S4).
    ClockRefused,
    DiskFull,
    /// This node's copy of the key is damaged, and no other copy could be read.
    Damaged,
    /// There is no open upload with this id.
    NoSuchUpload,
    /// The commit deadline of the body has passed (rule D10).
    CommitDeadlinePassed,
    Overloaded,
    /// A round has found that the condition does not hold. That is final: no attempt at this request
    /// has taken effect, and none will (rule C8).
    Unmet(Unmet),
    /// The write's rounds lost to other writers of the key until its deadline.
    Contended,
    /// The write needs a feature that the release of a member or gateway lacks (rule L8).
    NeedsUpgrade,
    /// The bucket is closed while a deletion checks that it is empty (rule B5).
    BucketDeleting,
    BucketDeleted,
    /// The bucket's versioning has changed since the settings of this write were read (rule V4).
    SettingsChanged,
    /// The reachable members are on fewer hosts than the write's copies must span (rule K6).
    TooFewHosts {
        needed: u8,
        reached: u8,
        /// Homes that could not be reached.
        down: Vec<NodeId>,
    },
    /// Half of a single machine's disks are down, and the others are fewer than W (rule T5).
    ReadOnly {
        needed: u8,
        reached: u8,
        down: Vec<NodeId>,
    },
}

impl WriteFault {
    /// Whether retrying the failed write through another node may succeed.
    #[must_use]
    pub const fn may_be_cured(&self) -> bool {
        matches!(
            self,
            Self::Unavailable { .. }
                | Self::TooFewHosts { .. }
                | Self::ReadOnly { .. }
                | Self::DiskFull
                | Self::Damaged
                | Self::Overloaded
                | Self::ClockRefused
        )
    }
}

/// Why a read failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadFault {
    /// Fewer homes can be reached than the read needs answers.
    Unavailable {
        needed: u8,
        reached: u8,
        /// Homes that could not be reached.
        down: Vec<NodeId>,
    },
    /// Too few homes answered before the deadline.
    TimedOut {
        needed: u8,
        answered: u8,
    },
    /// Every copy that could be reached is damaged. That does not mean *absent* (rule Q3).
    Damaged,
    NoSuchUpload,
    Overloaded,
    /// Every member has answered, and none has an intact copy of the chunk (rule D11).
    Lost,
}

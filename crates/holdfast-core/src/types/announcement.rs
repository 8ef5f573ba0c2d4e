//! The announcement in which a starting node describes its disk, and the other members' answers (rule S1).
//!
//! A disk that was restored from an old copy cannot tell that it is old. The other members can: they remember later
//! starts of the same node.

use crate::types::ids::{ActorId, Tick};

/// A starting node's description of its disk, which the other members check for a rollback.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Announcement {
    pub actor: ActorId,
    /// When the actor's data was created, in Unix milliseconds of the node's clock.
    pub born_ms: u64,
    /// A random id, drawn at every start. It distinguishes two starts with the same boot number.
    pub run: u64,
    pub boot: u64,
    /// An upper bound on the ticks that the disk had issued before this start. If the members have not confirmed the
    /// disk since an earlier start, it is the bound from that start.
    pub bound: Tick,
    pub former: FormerActor,
}

/// The previous actor of a disk that kept all its data, but took a new actor because its clock had been far ahead (rule
/// S4). All zeros if the disk never did that.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FormerActor {
    pub actor: ActorId,
    /// The node's boot count at its last start with its previous actor id.
    pub boot: u64,
    /// An upper bound on the ticks that the disk had issued with its previous actor id.
    pub bound: Tick,
}

/// What a member has heard of the announcing node before.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PriorKnowledge {
    /// The member knows of no start or write of the announcing node that is later than the announcement.
    Nothing,
    /// The announcing node had different data before, which was lost or put aside.
    OtherData,
    /// The member knows of later starts or writes of the same data, so the announcing node's disk is an old copy.
    Later,
}

//! Uses a lost disk that can still be read, a *guarantor*, to prove that the surviving half of a machine's disks lacks
//! no write (rules T5, R6).
//!
//! A write that the half lacks lies on W lost disks. So if the half holds every record of a guarantor, only the other
//! lost disks can hide a write, and they are usually fewer than W.
//!
//! **Invariant**: no record of a guarantor is ever served or merged, so it cannot bring back a deletion.
//!
//! **Weak**: a write that was never acknowledged, and has reached only that disk, disqualifies it as well.

use alloc::sync::Arc;
use bytes::Bytes;

use crate::layout::{Layout, LayoutStamp};
use crate::replica::disk::DiskState;
use crate::replica::disk::identity::{DataState, IDENTITY_KEY, Identity, TICK_BOUND_KEY, decode_tick_bound};
use crate::replica::layouts::LAYOUT_KEY;
use crate::types::ids::{ActorId, NodeId, Tick};
use crate::types::record::Record;
use crate::wire::format::rows::decode;

/// The last state that a lost member has stored of itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Guarantor {
    pub(crate) node: NodeId,
    actor: ActorId,
    boot: u64,
    bound: Tick,
    layout: LayoutStamp,
}

impl Guarantor {
    /// Reads a lost member's state from its rows in `Space::Meta`. Returns `None` if those are missing or damaged, or
    /// if the member was refilling and so may lack its own writes.
    pub fn read(node: NodeId, meta_row: impl Fn(&[u8]) -> Option<Bytes>) -> Option<Self> {
        let (identity, _) = Identity::decode(&meta_row(IDENTITY_KEY)?)?;
        let layout = meta_row(LAYOUT_KEY).map(|row| decode::<Arc<Layout>>("row of the layout", &row));
        (identity.disk == DataState::Whole).then_some(Self {
            node,
            actor: identity.actor,
            boot: identity.boot,
            bound: meta_row(TICK_BOUND_KEY).map_or(Some(Tick(0)), |row| decode_tick_bound(&row).ok())?,
            layout: layout.map_or(Some(LayoutStamp::FOUNDING), |layout| Some(layout.ok()?.stamp()))?,
        })
    }

    /// Whether the lost member has seen a layout that the surviving half has not. The lost disks may then have removed
    /// the half, and have acknowledged writes without this member.
    pub(crate) fn is_ahead_of(&self, layout: &Layout) -> bool {
        self.layout > layout.stamp()
    }

    /// Whether merging the lost disk's record into the surviving half's record leaves the siblings unchanged.
    #[must_use]
    pub fn adds_nothing(of_guarantor: &Record, of_half: &Record) -> bool {
        // A tombstone that only the lost disk has adds nothing: the surviving half may have collected it (rule G3).
        if of_half.siblings().is_empty() && of_guarantor.is_tombstone() {
            return true;
        }
        let mut merged = of_half.clone();
        merged.merge(of_guarantor);
        merged.siblings() == of_half.siblings()
    }
}

impl DiskState {
    /// Whether the guarantor's disk is at least as recent as all that this node has heard from its member. An old copy
    /// of a disk (rule S1) lacks the member's later writes, so it proves nothing.
    pub(crate) fn is_latest_known(&self, guarantor: &Guarantor) -> bool {
        (self.peer_history).knows_nothing_after(guarantor.node, guarantor.actor, guarantor.boot, guarantor.bound)
    }
}

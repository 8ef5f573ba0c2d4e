//! Serves clients' reads from data directories of this host that are readable but run no member (rule R6).
//!
//! The runtime reads those directories, and this node answers for them.
//!
//! **Invariant**: only a [`LAST_RESORT_READ`] sees their pieces. So repair, handover, garbage collection and the budget
//! never count one.

use alloc::boxed::Box;

use crate::bodies::serve::held_pieces;
use crate::node::{Node, NodeDispatch};
use crate::replica::disk::guarantor::Guarantor;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::ids::{NodeId, RequestId};
use crate::types::reserved::LAST_RESORT_READ;
use crate::wire::effect::Effect;
use crate::wire::message::OpId;
use crate::wire::piece_message::{PieceRequest, ReadOnlyQuestion};

impl Node {
    /// Sets whether the runtime has read-only disks, and so answers [`Effect::AskReadOnlyDisks`].
    pub const fn set_has_read_only_disks(&mut self, has_any: bool) {
        self.membership.has_read_only_disks = has_any;
    }

    /// When the surviving half of the disks agreed to serve reads, in monotonic microseconds. Identifies the agreement.
    #[must_use]
    pub fn half_since_us(&self) -> Option<u64> {
        let half = self.membership.half(&self.config.layout);
        half.map(|_| self.membership.half_watch.agreed_since_us)
    }

    /// Records that the half which agreed at `half_since_us` holds every record of a lost disk. Returns whether that
    /// disk now counts as a guarantor, which shows that the half lacks none of its writes.
    pub fn admit_guarantor(&mut self, half_since_us: u64, guarantor: &Guarantor) -> bool {
        // Admit no guarantor in a joint layout, where the half may hold a record only on a disk that reads skip.
        let is_valid = self.half_since_us() == Some(half_since_us)
            && !self.config.layout.is_joint()
            && !guarantor.is_ahead_of(&self.config.layout)
            && self.replica.disk().is_latest_known(guarantor);
        let agreed = self.membership.half_watch.agreed.as_mut();
        let Some(half) = agreed.filter(|half| is_valid && half.lost.contains(&guarantor.node)) else {
            return false;
        };
        if !half.guarantors.contains(&guarantor.node) {
            half.guarantors.push(guarantor.node);
        }
        true
    }
}

impl NodeDispatch<'_> {
    /// Passes a member's request on to the runtime if read-only disks may answer it, and returns whether it did.
    pub(super) fn ask_read_only_disks(&mut self, from: NodeId, op: OpId, id: RequestId, ask: &PieceRequest) -> bool {
        if id != LAST_RESORT_READ || !self.step.membership().has_read_only_disks {
            return false;
        }
        let question = match *ask {
            PieceRequest::Read(range) => ReadOnlyQuestion::Read(range),
            PieceRequest::Survey { partition, chunk, pass } => ReadOnlyQuestion::Survey {
                partition,
                chunk,
                pass,
                own: held_pieces(self.step.replica(), partition, chunk),
            },
            _ => return false,
        };
        self.step.emit(Effect::AskReadOnlyDisks(from, op, Box::new(question)));
        true
    }
}

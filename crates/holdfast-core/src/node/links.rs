//! Passes the runtime's reports about slow links to the affected operations, also on other members (rule Z1).

use super::{Node, NodeDispatch};
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::wire::effect::Effect;
use crate::wire::link::{LinkReport, Transfer};
use crate::wire::message::OpId;
use crate::wire::piece_message::PieceReply;

impl Node {
    /// The round-trip time to the farthest member that is up, in microseconds. 0 if no member is far away (rule Z3).
    #[must_use]
    pub fn farthest_us(&self) -> u64 {
        self.membership.links.farthest_us(|node| self.membership.is_up(node))
    }
}

impl NodeDispatch<'_> {
    pub(super) fn take_link_report(&mut self, node: NodeId, report: LinkReport) {
        let io = self.step.io_mut();
        for transfer in io.membership.links.take_report(node, report, io.now.mono_us) {
            if let Transfer::Reply(op) | Transfer::Batch(op) = transfer {
                self.step.reply_about_piece(node, op, PieceReply::InTransit);
            }
        }
    }

    /// Records a member's ping time, unless it is on this host: it may answer slowly, but no link lies in between.
    pub(super) fn note_ping(&mut self, node: NodeId, round_trip_us: u64) {
        if !self.step.is_on_this_host(node) {
            self.step.io_mut().membership.links.note_ping(node, round_trip_us);
        }
    }

    /// Cancels the pieces that an operation has queued for sending, once no reply can reach that operation.
    pub(super) fn withdraw(&mut self, op: OpId, was_acknowledged: bool) {
        for to in self.step.io_mut().membership.links.end_operation(op) {
            self.step.emit(Effect::Withdraw {
                to,
                op,
                was_acknowledged,
            });
        }
    }
}

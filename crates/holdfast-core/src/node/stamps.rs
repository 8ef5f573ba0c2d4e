//! Compares the layout stamp of each message with this node's, and adopts newer layouts (rule L4).
//!
//! **Invariant**: all answers that make up a quorum were given in one layout. A home does not serve a request of
//! another layout, and a coordinator that adopts a layout asks again.
//!
//! A layout of 255 members has half a megabyte. So a member that is behind fetches it from one other member at a time,
//! although all of them announce themselves and compare after a change.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;

use crate::layout::{Budget, CodeFacts, Layout, LayoutChange, LayoutRefusal, LayoutStamp, Losses};
use crate::layout_change::{MoveStats, plan};
use crate::membership::code_facts::code_facts;
use crate::node::{Input, Node, NodeDispatch};
use crate::replica::disk::announce::AnnounceOp;
use crate::replica::layouts::HandoverStage;
use crate::replica::parts::Parts;
use crate::replica::serve::layout::ask_about_layout;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::planted::Planted;
use crate::wire::effect::Effect;
use crate::wire::layout_message::LayoutRequest;
use crate::wire::message::{Envelope, Message, OpId};
use crate::wire::operation::RESEND_MS;
use crate::wire::piece_message::{PieceReply, PieceRequest};

/// The most messages queued until this node has their newer layout. Further ones are dropped, and senders retry.
const WAITING_MAX: usize = 512;
/// The most messages with chunk data that are queued until this node has their newer layout.
const WAITING_CHUNKS_MAX: usize = 16;
/// The minimum interval between two transfers or fetches of a layout. It is shorter than a request's retry interval.
const REPEAT_MS: u64 = RESEND_MS / 2;

/// The queued messages and the rate limits for members whose layout differs from this node's.
#[derive(Default)]
pub(super) struct OtherStamps {
    waiting: VecDeque<(NodeId, Envelope)>,
    /// For each member, the earliest time at which this node may send it the layout again.
    next_send_us: BTreeMap<NodeId, u64>,
    /// The earliest time at which this node may request a newer layout from any member.
    next_fetch_us: u64,
}

impl Node {
    /// The newest layout that this node has adopted.
    #[must_use]
    pub const fn layout(&self) -> &Arc<Layout> {
        &self.config.layout
    }

    /// Computes the layout that a change would produce now, without applying the change.
    pub fn preview(&self, change: &LayoutChange) -> Result<Layout, LayoutRefusal> {
        plan(
            &self.config.layout,
            &self.membership,
            self.replica.buckets().registry(),
            change,
            self.config.planted,
        )
    }

    /// The facts besides the layout by which [`Node::preview`] judges erasure codes and removals of members.
    #[must_use]
    pub fn code_facts(&self) -> CodeFacts {
        let buckets = self.replica.buckets();
        code_facts(&self.config.layout, &self.membership, buckets.registry(), None)
    }

    /// See [`CodeFacts::returned`].
    #[must_use]
    pub const fn returned_members(&self) -> &BTreeSet<NodeId> {
        &self.membership.returned
    }

    /// The members whose removal this node has proposed or voted for. They count as lost even if they are up, because
    /// the removal may be chosen at any moment (rule T1).
    #[must_use]
    pub fn pending_removals(&self) -> BTreeSet<NodeId> {
        let next_layouts = (self.replica.layouts().next_layouts()).chain(&self.layout_work.proposals);
        next_layouts.flat_map(|next| self.layout().removed_by(next)).collect()
    }

    /// How many members the cluster can still lose, according to this node's gossip (rule T1). The status also
    /// subtracts the missing pieces that members report.
    #[must_use]
    pub fn budget(&self) -> Budget {
        let members = self.layout().members().iter().map(|member| member.id);
        let down = members.filter(|node| !self.is_up(*node));
        let losses = Losses {
            down: down.chain(self.pending_removals()).collect(),
            ..Losses::default()
        };
        let facts = CodeFacts {
            planted: self.config.planted,
            ..self.code_facts()
        };
        self.layout().budget(&facts, &losses)
    }

    /// When this node next checks the progress of a layout change. `None` if no change needs work from this node.
    #[must_use]
    pub fn next_layout_us(&self) -> Option<u64> {
        self.layout_work.next_us(
            &self.config.layout,
            self.replica.layouts(),
            self.replica.disk().trust().is_filling(),
        )
    }

    /// This node's progress in moving data after a layout change.
    #[must_use]
    pub const fn move_progress(&self) -> (HandoverStage, MoveStats) {
        (self.replica.layouts().handover(), self.layout_work.stats)
    }
}

impl NodeDispatch<'_> {
    /// Returns the message if this node can handle it in its current layout. If not, starts to exchange layouts.
    pub(super) fn check_stamp(&mut self, from: NodeId, envelope: Envelope) -> Option<Envelope> {
        let stamp = LayoutStamp {
            era: envelope.header.era,
            epoch: envelope.header.epoch,
        };
        let own = self.step.layout().stamp();
        if stamp == own
            || matches!(&envelope.message, Message::Layout { ask, .. } if matches!(**ask, LayoutRequest::Adopt(_)))
        {
            return Some(envelope);
        }
        if stamp < own {
            if !envelope.message.needs_same_layout() || self.is_stamp_ignored(&envelope.message) {
                return Some(envelope);
            }
            // Answer start announcements and comparisons with only the layout's version: they go to all members at
            // once. Other requests get the layout, because a read times out unless its coordinator has it soon (rule
            // Q3).
            if matches!(envelope.message, Message::Announce { .. } | Message::Compare { .. }) {
                self.send_stamp(from);
            } else {
                self.send_layout(from);
            }
            return None;
        }
        if self.step.is_planted(Planted::CodeOutsideLayout)
            && matches!(&envelope.message, Message::Piece { ask, .. } if matches!(**ask, PieceRequest::Confirm(_)))
        {
            return Some(envelope);
        }
        self.fetch_layout(from);
        if matches!(&envelope.message, Message::Layout { op, ask } if *op == OpId::default() && matches!(**ask, LayoutRequest::Report))
        {
            // Drop a request that only conveys the sender's layout version, because no operation awaits its reply.
            return None;
        }
        let is_chunk = |envelope: &Envelope| match &envelope.message {
            Message::Piece { ask, .. } => matches!(**ask, PieceRequest::Write(..)),
            Message::PieceReply { reply, .. } => matches!(**reply, PieceReply::Read { .. }),
            message => matches!(message, Message::WriteChunk { .. } | Message::ReadChunkReply { .. }),
        };
        let waiting = &mut self.other_stamps.waiting;
        if waiting.len() < WAITING_MAX
            && (!is_chunk(&envelope)
                || waiting.iter().filter(|(_, other)| is_chunk(other)).count() < WAITING_CHUNKS_MAX)
        {
            waiting.push_back((from, envelope));
        }
        None
    }

    /// Whether a fault that the simulator has planted lets a message from an older layout through.
    fn is_stamp_ignored(&self, message: &Message) -> bool {
        self.step.is_planted(match message {
            Message::Piece { ask, .. } => match **ask {
                PieceRequest::Write(..) | PieceRequest::Survey { .. } => return false,
                _ => Planted::CodeOutsideLayout,
            },
            _ => Planted::OlderStampTaken,
        })
    }

    /// Sends the layout to a member whose gossip shows an older epoch, or that was removed. An idle member sends no
    /// stamped messages, and a removed one sends only gossip once it considers all members dead.
    pub(super) fn send_layout_if_behind(&mut self, member: NodeId) {
        let layout = self.step.layout();
        let is_removed = layout.role(member).is_none() && layout.stamp() != LayoutStamp::FOUNDING;
        if is_removed
            || self
                .step
                .membership()
                .gossip
                .facts_of(member)
                .is_some_and(|facts| facts.epoch < layout.epoch())
        {
            self.send_layout(member);
        }
    }

    fn send_layout(&mut self, to: NodeId) {
        let next_send_us = self.other_stamps.next_send_us.entry(to).or_default();
        if *next_send_us <= self.step.now().mono_us {
            *next_send_us = self.step.now().after_ms(REPEAT_MS);
            let adopt = LayoutRequest::Adopt(self.step.config().layout.clone());
            ask_about_layout(self.step.replica_mut(), to, OpId::default(), adopt);
        }
    }

    /// Requests the newer layout from a member that has it, unless one was requested or received already.
    fn fetch_layout(&mut self, from: NodeId) {
        let can_help = self.step.membership().is_connected(from) && !self.step.layouts().is_behind();
        if can_help && self.other_stamps.next_fetch_us <= self.step.now().mono_us {
            self.other_stamps.next_fetch_us = self.step.now().after_ms(REPEAT_MS);
            self.send_stamp(from);
        }
    }

    /// Sends a `Report` request only to convey this node's layout version. A member that is ahead answers with its
    /// layout, and one that is behind fetches this node's. Every release with layouts does so.
    fn send_stamp(&mut self, to: NodeId) {
        ask_about_layout(self.step.replica_mut(), to, OpId::default(), LayoutRequest::Report);
    }

    /// Updates operations, membership and queued messages after this node has replaced `before` by a newer layout.
    pub(super) fn layout_adopted(&mut self, before: &Layout) {
        let layout = self.step.layout();
        self.step.emit(Effect::LayoutChanged(self.step.config().layout.clone()));
        self.step.layouts_mut().begin(before);
        self.step.chunks_mut().pieces_mut().forget_layout();
        let io = self.step.io_mut();
        io.membership.set_members(io.clock, before, layout, io.effects);
        self.notify_layout_changed();
        for left in before
            .members()
            .iter()
            .filter(|member| layout.role(member.id).is_none())
        {
            if left.id != self.step.me() {
                self.peer_down(left.id);
                self.step.anti_entropy_mut().retry_without_former_member();
            }
        }
        self.step.anti_entropy_mut().forget_exchanged_records();
        for member in layout.members() {
            if member.id != self.step.me() && self.step.is_up(member.id) {
                AnnounceOp::spawn(self.step.replica_mut(), member.id);
                self.step.anti_entropy_mut().catch_up_with(member.id);
            }
        }
        self.step.check_layout_soon();
        for (from, envelope) in core::mem::take(self.other_stamps).waiting {
            self.handle(Input::Peer(from, envelope));
        }
    }
}

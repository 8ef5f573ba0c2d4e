//! What all code may use while the node handles one input: the time, the members, and the outbox.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::config::NodeConfig;
use crate::layout::Layout;
use crate::membership::Membership;
use crate::replica::ReplicaLayer;
use crate::types::event::ClusterEvent;
use crate::types::ids::{NodeId, RequestId};
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::storage::Storage;
use crate::types::time::Now;
use crate::wire::ROUNDS_LEVEL;
use crate::wire::effect::Effect;
use crate::wire::message::{Envelope, Message, MessageHeader, OpId};
use crate::wire::operation::Operation;

/// The time and the outbox of one input. Every part of the replica, and every layer, is built on it.
pub(crate) struct Io<'a> {
    /// The time. This node's clock, corrected by the other members' clocks if it is far off (rule S4).
    pub(crate) now: Now,
    /// What this node's clock shows. Only gossip, which judges the clock, may use it.
    pub(crate) clock: Now,
    /// When the records in this input were read, in Unix milliseconds: now, unless a member sent them (rule G2).
    pub(crate) content_ms: u64,
    pub(crate) config: &'a NodeConfig,
    pub(crate) membership: &'a mut Membership,
    /// Only the replica touches the disk. Higher layers ask its parts.
    pub(super) storage: &'a mut dyn Storage,
    pub(super) last_op: &'a mut OpId,
    pub(crate) effects: &'a mut Vec<Effect>,
    /// Operations of the replica that begin at the end of the input.
    pub(crate) spawned: Vec<Box<dyn Operation<ReplicaLayer>>>,
    /// Operations whose own copy was on disk already when they asked.
    pub(crate) own_synced: Vec<OpId>,
    /// What this node has answered to its own requests, such as those of its rounds.
    pub(crate) own_replies: Vec<Message>,
    pub(crate) follow_ups: FollowUps,
}

impl Io<'_> {
    pub(super) fn envelope(&self, message: Message, about: About) -> Envelope {
        let layout = &self.config.layout;
        Envelope {
            header: MessageHeader {
                cluster: self.config.cluster,
                era: layout.era(),
                epoch: layout.epoch(),
                settings_version: about.settings_version,
                request: about.request,
                content_ms: about.content_ms.unwrap_or(self.now.wall_ms),
                deadline_ms: about.deadline_ms,
            },
            message,
        }
    }

    /// Gives gossip a datagram, and the disk on which it keeps the marks of maintenance.
    pub(crate) fn pass_to_gossip(&mut self, from: NodeId, bytes: &[u8]) {
        self.membership
            .gossip
            .datagram(self.clock, from, bytes, self.storage, self.effects);
    }

    /// Sets or removes a member's mark of maintenance, on disk and in gossip.
    pub(crate) fn mark_maintenance(&mut self, node: NodeId, on: bool) {
        self.membership
            .gossip
            .maintain(self.clock, node, on, self.storage, self.effects);
    }
}

/// The time, the members and the outbox, as every part and every layer sees them.
pub(crate) trait Step<'a> {
    fn io(&self) -> &Io<'a>;

    fn io_mut(&mut self) -> &mut Io<'a>;

    fn now(&self) -> Now {
        self.io().now
    }

    fn config(&self) -> &'a NodeConfig {
        self.io().config
    }

    fn layout(&self) -> &'a Layout {
        &self.config().layout
    }

    fn me(&self) -> NodeId {
        self.config().node
    }

    fn is_planted(&self, fault: Planted) -> bool {
        fault.is(self.config().planted)
    }

    /// Whether a time by any member's clock is two message lives ago: one for the message, and one
    /// for the difference between clocks (rule G2).
    fn is_outlived(&self, unix_ms: u64) -> bool {
        unix_ms.saturating_add(2 * self.config().message_life_ms) < self.now().wall_ms
    }

    fn membership<'s>(&'s self) -> &'s Membership
    where
        'a: 's,
    {
        self.io().membership
    }

    /// Whether a member can be used (rule F1). This node itself always can.
    fn is_up(&self, node: NodeId) -> bool {
        self.membership().is_up(node)
    }

    /// Whether a member owes an answer and says nothing, so that it is asked last.
    fn is_unresponsive(&self, node: NodeId) -> bool {
        self.membership().is_unresponsive(self.now(), node)
    }

    /// Notes that these nodes have not answered a request that was sent at `asked_us`.
    fn note_unanswered(&mut self, nodes: &[NodeId], asked_us: u64) {
        self.io_mut().membership.note_unanswered(nodes, asked_us);
    }

    /// Whether gossip says that a member runs a release without rounds (rule L8).
    fn lacks_rounds(&self, node: NodeId) -> bool {
        let facts = self.membership().gossip.facts_of(node);
        facts.is_some_and(|facts| facts.format_level < ROUNDS_LEVEL)
    }

    /// An id for a new operation, or for one that asks again and must not get late replies.
    fn new_op(&mut self) -> OpId {
        let last = &mut *self.io_mut().last_op;
        last.0 += 1;
        *last
    }

    /// Appends an effect for the runtime.
    fn emit(&mut self, effect: Effect) {
        self.io_mut().effects.push(effect);
    }

    /// Sends to a member.
    fn send(&mut self, to: NodeId, message: Message, about: About) {
        self.emit(Effect::Send(to, self.io().envelope(message, about)));
    }

    fn reply(&mut self, to: NodeId, message: Message) {
        self.send(to, message, About::default());
    }

    /// Reports an event to the runtime.
    fn tell(&mut self, event: ClusterEvent) {
        self.emit(Effect::Event(event));
    }
}

/// Work that the replica finds necessary, and that only a higher layer can do. The node begins it at the
/// end of the input.
#[derive(Default)]
pub(crate) struct FollowUps {
    /// Homes that are owed hints.
    pub(crate) handoffs: Vec<NodeId>,
    /// Keys whose copy on this disk is damaged.
    pub(crate) read_repairs: Vec<Place>,
    /// Members to compare with, since this node has just learnt that its disk is no old copy.
    pub(crate) catch_up: Vec<NodeId>,
}

/// What a message is about, for its header.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct About {
    pub(crate) settings_version: u64,
    pub(crate) request: RequestId,
    pub(crate) deadline_ms: u32,
    /// When the records in the message were read, in Unix milliseconds. `None`: now (rule G2).
    pub(crate) content_ms: Option<u64>,
}

impl About {
    /// A header that says only when the records were read.
    pub(crate) fn as_of(content_ms: u64) -> Self {
        Self {
            content_ms: Some(content_ms),
            ..Self::default()
        }
    }
}

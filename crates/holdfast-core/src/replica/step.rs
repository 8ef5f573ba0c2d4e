//! What all code may use while the node handles one input: the time, the members, and the outbox.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::config::NodeConfig;
use crate::layout::{Half, Layout};
use crate::membership::Membership;
use crate::replica::ReplicaLayer;
use crate::types::coding::{CodingJob, CodingTask};
use crate::types::disk_class::DiskClass;
use crate::types::erasure::Stripe;
use crate::types::event::ClusterEvent;
use crate::types::ids::{NodeId, RequestId};
use crate::types::invariant::{DeletionCheck, RefusedDeletions};
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::reserved::PAST_DAMAGE;
use crate::types::response_times::{DiskWork, WorkTimes};
use crate::types::storage::Storage;
use crate::types::time::Now;
use crate::wire::effect::{Effect, Notice};
use crate::wire::link::{FAR_US, Transfer};
use crate::wire::load::{Load, LoadToken};
use crate::wire::message::{Envelope, Message, MessageHeader, MultipartRow, OpId};
use crate::wire::operation::{Operation, Progress};
use crate::wire::piece_message::{PieceReply, PieceRequest};
use crate::wire::request::WantedBodies;

/// The pause before a load of rows that was refused is retried, in milliseconds.
pub(crate) const LOAD_AGAIN_MS: u64 = 100;

/// A disk is stalled if a load has waited this long, in microseconds. A busy hard disk takes a tenth of it.
const STALLED_US: u64 = 1_000_000;

/// No get resends its request sooner than this, in microseconds, so younger requests are not searched for duplicates.
const RESENT_AFTER_US: u64 = 10_000;

/// An operation's deadline is at least this many microseconds after its bytes arrived, leaving time for a stand-in.
const AFTER_TRANSIT_US: u64 = 20_000_000;

/// The most chunk writes that may wait for their hint rows to be loaded. Each holds up to 4 MiB.
const CHUNKS_WAITING_MAX: usize = 32;

/// The time and the outbox of one input. Every part of the replica, and every layer, is built on it.
pub(crate) struct Io<'a> {
    /// The time. This node's clock, corrected by the other members' clocks if it is far off (rule S4).
    pub(crate) now: Now,
    /// This node's uncorrected clock. Only gossip, which judges the clock, and promises (rule V8) may use it.
    pub(crate) clock: Now,
    /// When the records in this input were read, in Unix milliseconds: now, unless a member sent them (rule G2).
    pub(crate) content_ms: u64,
    /// The disk priority (client or background) of the operation or message that is being handled.
    pub(crate) class: DiskClass,
    pub(crate) config: &'a NodeConfig,
    pub(crate) membership: &'a mut Membership,
    /// This node's disk. Only the replica accesses it, and higher layers call the replica's parts.
    pub(super) storage: &'a mut dyn Storage,
    pub(super) last_op: &'a mut OpId,
    pub(super) loads: &'a mut Loads,
    pub(super) checks: &'a mut SelfChecks,
    /// The load that has just completed, whose rows are in memory during this input.
    pub(super) loaded: Option<Arc<Load>>,
    pub(crate) effects: &'a mut Vec<Effect>,
    /// Operations of the replica that begin at the end of the input.
    pub(crate) spawned: Vec<Box<dyn Operation<ReplicaLayer>>>,
    /// The operations that waited for a batch which was synced already, and are notified at the end of the input.
    pub(crate) own_synced: Vec<OpId>,
    /// The messages that this node has sent to itself. They are delivered at the end of the input.
    pub(crate) own_messages: VecDeque<Envelope>,
    /// The rows that must be loaded before the current operation can continue.
    pub(crate) awaited: Option<Load>,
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
                request: self.class.mark(about.request),
                content_ms: about.content_ms.unwrap_or(self.now.wall_ms),
                deadline_ms: about.deadline_ms,
            },
            message,
        }
    }

    pub(crate) fn storage(&self) -> &dyn Storage {
        self.storage
    }

    pub(super) fn post(&mut self, to: NodeId, envelope: Envelope) {
        if to == self.config.node {
            self.own_messages.push_back(envelope);
        } else if self.is_worth_sending(to, &envelope.message) {
            self.effects.push(Effect::Send(to, envelope));
        }
    }

    /// Suppresses the resend of a write that is still in transit, unless it may add homes to a hint (rules Z1, H1).
    fn is_worth_sending(&mut self, to: NodeId, message: &Message) -> bool {
        let stands_for = match message {
            Message::Write(write) => write.stands_for.len(),
            Message::WriteChunk { stands_for, .. } => stands_for.len(),
            _ => 0,
        };
        Transfer::of(message).is_none_or(|it| self.membership.links.admits(to, it, self.now.mono_us)) || stands_for > 1
    }

    /// Asks the runtime to load rows for a waiter.
    pub(crate) fn begin_load(&mut self, waiter: LoadWaiter, load: Load) {
        self.loads.last.0 = self.class.token_after(self.loads.last.0);
        let (token, load) = (self.loads.last, Arc::new(load));
        self.effects.push(Effect::Load(token, load.clone()));
        self.loads.waiters.insert(token, (waiter, load, self.now.mono_us));
    }

    /// Loads rows for a member's request. The request is dropped, as the network may do, if a duplicate waits already
    /// or if too many chunks are waiting in memory.
    pub(crate) fn load_for_request(&mut self, from: NodeId, envelope: Envelope, load: Load) {
        let is_chunk = |envelope: &Envelope| matches!(envelope.message, Message::WriteChunk { .. });
        let waiting = self
            .loads
            .waiters
            .values()
            .filter_map(|(waiter, _, begun_us)| match waiter {
                LoadWaiter::Request(by, waiting) => Some((*by, &**waiting, *begun_us)),
                _ => None,
            });
        // Look for duplicates only among the requests that have waited long enough to be resent.
        let mut old = waiting
            .clone()
            .take_while(|(.., begun_us)| begun_us + RESENT_AFTER_US <= self.now.mono_us);
        let is_resent = old.any(|(by, waiting, _)| by == from && waiting.message == envelope.message);
        let chunks = || waiting.filter(|(_, waiting, _)| is_chunk(waiting)).count();
        if !is_resent && (!is_chunk(&envelope) || chunks() < CHUNKS_WAITING_MAX) {
            self.begin_load(LoadWaiter::Request(from, Box::new(envelope)), load);
        }
    }

    /// Returns who waited for a load. If it has succeeded, its rows count as loaded for the rest of this input.
    pub(crate) fn end_load(&mut self, token: LoadToken, has_succeeded: bool) -> Option<LoadWaiter> {
        let (waiter, load, _) = self.loads.waiters.remove(&token)?;
        self.loaded = has_succeeded.then_some(load);
        if matches!(waiter, LoadWaiter::DueWork) {
            self.loads.due_work_us = if has_succeeded {
                0
            } else {
                self.now.after_ms(LOAD_AGAIN_MS)
            };
        }
        Some(waiter)
    }

    /// Passes a datagram to gossip, together with the disk on which gossip stores which members are in maintenance.
    pub(crate) fn pass_to_gossip(&mut self, from: NodeId, bytes: &[u8]) {
        self.membership
            .gossip
            .datagram(self.clock, from, bytes, self.storage, self.effects);
        self.membership.store_levels(&self.config.layout, self.storage);
    }

    /// Marks or unmarks a member as being in maintenance, on disk and in gossip.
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

    fn checks_invariants(&self) -> bool {
        !cfg!(feature = "planted") || self.config().planted.is_none() || self.io().checks.despite_planted_fault
    }

    /// The last safety check before a deletion. If it fails, reports that and tells the caller to keep the data.
    #[must_use]
    fn permits_deletion(&mut self, check: DeletionCheck, is_safe: bool, key: impl FnOnce() -> Vec<u8>) -> bool {
        if is_safe || !self.checks_invariants() {
            return true;
        }
        let refused = &mut self.io_mut().checks.refused;
        (refused.count, refused.last) = (refused.count + 1, Some(check));
        self.emit(Effect::Notice(Notice::DeletionRefused { check, key: key() }));
        false
    }

    /// Whether a time from any member's clock is more than two message lifetimes ago: one for the message, and one for
    /// the difference between clocks (rule G2).
    fn is_outlived(&self, unix_ms: u64) -> bool {
        unix_ms.saturating_add(2 * self.config().message_life_ms) < self.now().wall_ms
    }

    fn membership<'s>(&'s self) -> &'s Membership
    where
        'a: 's,
    {
        self.io().membership
    }

    /// The half of a single machine's disks that serves reads, if the other half is down (rule T5).
    fn half<'s>(&'s self) -> Option<&'s Half>
    where
        'a: 's,
    {
        self.membership().half(self.layout())
    }

    /// Whether a member can be used (rule F1). This node itself always can.
    fn is_up(&self, node: NodeId) -> bool {
        self.membership().is_up(node)
    }

    /// Whether a member has stayed silent after a request, so that it is asked last.
    fn is_unresponsive(&self, node: NodeId) -> bool {
        self.membership().is_unresponsive(self.now(), node)
    }

    /// Notes that these nodes have not answered a request that was sent at `asked_us`.
    fn note_unanswered(&mut self, nodes: &[NodeId], asked_us: u64) {
        self.io_mut().membership.note_unanswered(nodes, asked_us);
    }

    fn response_times<'s>(&'s mut self, work: DiskWork) -> &'s mut WorkTimes
    where
        'a: 's,
    {
        self.io_mut().membership.response_times.of_mut(work)
    }

    /// Records a member's response time for a request that was sent at `asked_us`.
    fn measure(&mut self, work: DiskWork, node: NodeId, asked_us: u64) {
        let now_us = self.now().mono_us;
        self.response_times(work).measure(node, asked_us, now_us);
    }

    /// Whether a member is late only because all disks are congested, so that no other should be asked (rule Q2).
    fn is_queued(&mut self, work: DiskWork, node: NodeId, asked_us: u64) -> bool {
        let now_us = self.now().mono_us;
        self.response_times(work).is_queued(work, node, asked_us, now_us)
    }

    /// Removes from `late` the members that only congested disks delay. Returns whether that has emptied the list.
    fn remove_queued(&mut self, work: DiskWork, late: &mut Vec<NodeId>, asked_us: u64) -> bool {
        let was_empty = late.is_empty();
        late.retain(|node| !self.is_queued(work, *node, asked_us));
        late.is_empty() && !was_empty
    }

    fn distance_to(&self, node: NodeId) -> Distance {
        match self.layout().member(self.me()).zip(self.layout().member(node)) {
            _ if node == self.me() => Distance::ThisNode,
            Some((me, other)) if me.zone == other.zone && me.host == other.host => Distance::SameHost,
            Some((me, other)) if me.zone == other.zone => Distance::SameZone,
            _ => Distance::OtherZone(self.membership().links.far_us(node) / FAR_US),
        }
    }

    fn is_on_this_host(&self, node: NodeId) -> bool {
        self.distance_to(node) <= Distance::SameHost
    }

    /// Whether the ping times show that a member is at another site (rule Z3).
    fn is_far(&self, node: NodeId) -> bool {
        self.membership().links.far_us(node) > 0
    }

    /// When the timeouts of a request begin: when it was made, or when the operation's bytes had arrived (rule Z1).
    fn timeouts_begin_us(&self, op: OpId, asked_us: u64) -> u64 {
        let transit_us = self.membership().links.last_transit_us(op, self.now().mono_us);
        transit_us.map_or(asked_us, |transit_us| transit_us.max(asked_us))
    }

    /// An operation's deadline, postponed as long as its bytes are on their way.
    fn deadline_after_transit_us(&self, op: OpId, deadline_us: u64) -> u64 {
        let transit_us = self.membership().links.last_transit_us(op, self.now().mono_us);
        transit_us.map_or(deadline_us, |transit_us| deadline_us.max(transit_us + AFTER_TRANSIT_US))
    }

    fn is_in_transit(&self, op: OpId) -> bool {
        self.membership().links.last_transit_us(op, self.now().mono_us) == Some(self.now().mono_us)
    }

    /// Whether an operation's bytes are in transit on the network, or were within the last `within_ms`.
    fn was_in_transit(&self, op: OpId, within_ms: u64) -> bool {
        let transit_us = self.membership().links.last_transit_us(op, self.now().mono_us);
        transit_us.is_some_and(|transit_us| self.now().mono_us < transit_us + within_ms * 1_000)
    }

    /// An id for a new operation, or for one that asks again and must not get late replies.
    fn new_op(&mut self) -> OpId {
        let last = &mut *self.io_mut().last_op;
        last.0 += 1;
        *last
    }

    /// Whether the rows of a load are in memory, so that a step may read them (rule Q5). A load serves one step,
    /// because the same scan may reach further rows once that step has written.
    fn take_loaded(&mut self, load: &Load) -> bool {
        let is_same = |loaded: &mut Arc<Load>| **loaded == *load;
        load.is_empty() || self.io_mut().loaded.take_if(is_same).is_some() || self.is_planted(Planted::RowsNotLoaded)
    }

    /// Whether a load of rows has waited so long for this disk that other homes should coordinate writes.
    fn is_disk_stalled(&self) -> bool {
        self.io()
            .loads
            .oldest_us()
            .is_some_and(|begun_us| begun_us + STALLED_US <= self.now().mono_us)
    }

    /// Suspends the current operation unless these rows are in memory. The operation must return the result at once,
    /// and its `timer` must lead back to this call.
    #[must_use]
    fn await_rows(&mut self, load: Load) -> Option<Progress> {
        if self.take_loaded(&load) {
            return None;
        }
        self.io_mut().awaited = Some(load);
        Some(Progress::Until(self.now().mono_us))
    }

    /// Whether the rows for periodic work outside any operation are in memory. If not, this starts their load, and the
    /// work runs when the load has completed.
    fn has_loaded_due_work(&mut self, load: Load) -> bool {
        let is_loaded = self.take_loaded(&load);
        if !is_loaded && self.io().loads.due_work_us <= self.now().mono_us {
            self.io_mut().loads.due_work_us = u64::MAX;
            self.io_mut().begin_load(LoadWaiter::DueWork, load);
        }
        is_loaded
    }

    /// Loads rows for an operation without suspending it. `Operation::own_loaded` is called when they are in memory.
    fn load_for(&mut self, op: OpId, load: Load) {
        self.io_mut().begin_load(LoadWaiter::Operation(op), load);
    }

    fn emit(&mut self, effect: Effect) {
        self.io_mut().effects.push(effect);
    }

    /// Asks the runtime to encode or rebuild fragments for an operation. `Operation::coded` receives the result.
    fn code(&mut self, op: OpId, stripe: Stripe, task: CodingTask) {
        let planted = self.config().planted;
        self.emit(Effect::Code(op, Box::new(CodingJob { stripe, task, planted })));
    }

    /// Sends a message to a member, which may be this node.
    fn send(&mut self, to: NodeId, message: Message, about: About) {
        let envelope = self.io().envelope(message, about);
        self.io_mut().post(to, envelope);
    }

    /// Asks a member for its whole copy of a key. `request` selects the kind of read. One that goes past damage names no
    /// bodies, so that a member of release 0.5.0, which ignores `request`, still answers with an intact record.
    fn ask_for_copy(&mut self, to: NodeId, op: OpId, place: Place, request: RequestId) {
        let bodies = if request == PAST_DAMAGE {
            WantedBodies::None
        } else {
            WantedBodies::All
        };
        let read = Message::Read {
            op,
            place,
            known: None,
            bodies,
            to_merge: true,
            versions: None,
        };
        self.send(
            to,
            read,
            About {
                request,
                ..About::default()
            },
        );
    }

    fn ask_about_piece(&mut self, to: NodeId, op: OpId, ask: PieceRequest) {
        self.send(to, Message::Piece { op, ask: Box::new(ask) }, About::default());
    }

    fn reply_about_piece(&mut self, to: NodeId, op: OpId, reply: PieceReply) {
        let reply = Box::new(reply);
        self.reply(to, Message::PieceReply { op, reply });
    }

    fn reply(&mut self, to: NodeId, message: Message) {
        self.send(to, message, About::default());
    }

    /// Reports an event to the runtime.
    fn tell(&mut self, event: ClusterEvent) {
        self.emit(Effect::Event(event));
    }
}

/// How far away a member is. Of members that serve a request equally well, the nearest is asked first (rule Q7).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Distance {
    ThisNode,
    SameHost,
    SameZone,
    /// Another zone, with its round-trip time in coarse steps, so that noise does not order equally distant zones.
    OtherZone(u64),
}

/// The state of the node's checks of its own rules.
#[derive(Default)]
pub(crate) struct SelfChecks {
    pub(crate) refused: RefusedDeletions,
    pub(crate) despite_planted_fault: bool,
}

/// The loads of rows that the runtime has not completed yet.
#[derive(Default)]
pub(crate) struct Loads {
    /// Each pending load with its waiter and its start time, in monotonic microseconds.
    waiters: BTreeMap<LoadToken, (LoadWaiter, Arc<Load>, u64)>,
    last: LoadToken,
    /// Periodic work prefetches no rows before this time. `u64::MAX` while a prefetch runs, so there is at most one.
    due_work_us: u64,
}

impl Loads {
    pub(crate) fn count(&self) -> usize {
        self.waiters.len()
    }

    /// When the oldest pending load for a client's request began, in monotonic microseconds. Background loads do not
    /// count, because they read much at once and may take long on a sound disk.
    pub(crate) fn oldest_us(&self) -> Option<u64> {
        let is_for_request = |waiter: &LoadWaiter| matches!(waiter, LoadWaiter::Operation(_) | LoadWaiter::Request(..));
        self.waiters
            .iter()
            .find(|(token, (waiter, ..))| token.class() == DiskClass::Client && is_for_request(waiter))
            .map(|(_, (.., begun_us))| *begun_us)
    }

    /// When periodic work that is due at `due_us` may start its load, or `None` while such a load is running.
    pub(crate) fn delay_due_work(&self, due_us: u64) -> Option<u64> {
        (self.due_work_us != u64::MAX).then_some(due_us.max(self.due_work_us))
    }
}

/// The operation, work or request that waits for a load of rows.
pub(crate) enum LoadWaiter {
    /// An operation that has asked for the load, and handles other events meanwhile.
    Operation(OpId),
    /// An operation that is suspended, because its next event reads these rows.
    Suspended(OpId),
    /// Periodic work outside any operation, which is checked at the end of every input.
    DueWork,
    /// A member's request, which is served after the load. To its sender the wait looks like network delay.
    Request(NodeId, Box<Envelope>),
}

/// Work that the replica finds necessary, and that only a higher layer can do. The node begins it at the
/// end of the input.
#[derive(Default)]
pub(crate) struct FollowUps {
    /// The homes for which a hinted handoff must begin.
    pub(crate) handoffs: Vec<NodeId>,
    /// Keys whose copy on this disk is damaged.
    pub(crate) read_repairs: Vec<Place>,
    /// Further such keys, whose repair must not begin now.
    pub(crate) damaged_keys: Vec<Place>,
    /// Rows of uploads and parts whose copy on this disk is damaged, each with the time at which it was read.
    pub(crate) upload_repairs: Vec<(MultipartRow, u64)>,
    /// Members to compare with, since this node has just learnt that its disk is no old copy.
    pub(crate) catch_up: Vec<NodeId>,
}

/// The fields of a message's header that its sender chooses.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct About {
    pub(crate) settings_version: u64,
    pub(crate) request: RequestId,
    pub(crate) deadline_ms: u32,
    /// When the records in the message were read, in Unix milliseconds. `None`: now (rule G2).
    pub(crate) content_ms: Option<u64>,
}

impl About {
    /// Header fields that only say when the message's records were read, so that the message can expire (rule G2).
    pub(crate) fn as_of(content_ms: u64) -> Self {
        Self {
            content_ms: Some(content_ms),
            ..Self::default()
        }
    }
}

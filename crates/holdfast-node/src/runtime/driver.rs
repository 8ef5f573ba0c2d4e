//! Feeds inputs to the core and carries out the effects that it returns.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use holdfast_core::node::Input;
use holdfast_core::types::erasure::PieceRange;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::storage::{
    ChunkToken, ChunkWriteError, PieceSlice, ReadError, ScrubFindings, Storage, WriteSeq,
};
use holdfast_core::types::time::Now;
use holdfast_core::wire::effect::{ClientToken, Effect};
use holdfast_core::wire::format::message::{decode, encode};
use holdfast_core::wire::link::LinkReport;
use holdfast_core::wire::load::{Load, LoadToken};
use holdfast_store::{ChunkSlice, Completions, LoadedRows, StoreFailure};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::{Core, Inner, StopReason};
use crate::clock::unix_ms;
use crate::lease_protocol::is_lease_message;
use crate::peer::{Hello, OnPieceRead, PeerReceiver, SendOutcome};
use crate::runtime::leases::Requester;
use crate::runtime::members::address_book::is_moves_message;

/// How long after messages to a member were dropped this node compares its data with it.
const COMPARE_AFTER_DROPS: Duration = Duration::from_secs(10);

/// The most consecutive loads of cached rows that one thread runs for the core. A listing of millions of deletions asks
/// for one after the other, and must not keep a thread from its connections.
const LOADS_IN_A_ROW_MAX: usize = 32;

/// Gives an answer to its client, if the client is still waiting.
fn hand_over<T>(clients: &Mutex<HashMap<u64, oneshot::Sender<T>>>, token: ClientToken, answer: T) {
    let client = clients.lock().remove(&token.0);
    if let Some(client) = client {
        let _ = client.send(answer);
    }
}

/// What the runtime needs to know after the core has handled one input and its lock is released.
struct FinishedStep {
    last_write: WriteSeq,
    has_written: bool,
    /// Whether the input was only gossip, which continues on an idle node and so does not count as activity.
    is_gossip: bool,
    entries_unreadable: u64,
    /// The rows that were preloaded for this input, kept here so that they are freed outside the core's lock.
    _rows: LoadedRows,
}

impl Core {
    /// Handles one input under the core's lock. It is never inlined, so that profiles show the time under the lock.
    #[inline(never)]
    fn take_input(&mut self, inner: &Inner, input: Input, rows: LoadedRows, effects: &mut Vec<Effect>) -> FinishedStep {
        let Self { node, store, held } = self;
        let (begun, write_before) = (inner.started.elapsed(), store.last_write());
        let is_gossip = match input {
            Input::Datagram(..) | Input::Pinged(..) => true,
            Input::Timer => node.next_operation_us().is_none(),
            _ => false,
        };
        if let Input::Loaded(token, _) = input {
            store.end_load(token, rows);
        }
        let now = Now {
            wall_ms: unix_ms(),
            mono_us: begun.as_micros() as u64,
        };
        let is_ping = matches!(input, Input::Pinged(..));
        node.handle(now, input, store, effects);
        if is_ping {
            inner.farthest_us.store(node.farthest_us(), Ordering::Relaxed);
        }
        // Registry, layout and timer are published under the lock, so that an older one never replaces a newer one.
        let mut has_left = false;
        for effect in effects.iter() {
            match effect {
                Effect::Load(token, _) => store.begin_load(*token),
                Effect::RegistryChanged(_) => {
                    // Writes the registry's change to the journal before requests can use it, so that a kill cannot
                    // lose it.
                    inner.engine.write_out(store.last_write());
                    if !inner.engine.has_failed() {
                        let mut registry = inner.registry.write();
                        inner.registry_version.fetch_add(1, Ordering::SeqCst);
                        *registry = node.registry();
                    }
                }
                Effect::LayoutChanged(layout) => {
                    inner.layout.send_replace(layout.clone());
                    inner.leases.holders.lock().lose_track(Instant::now());
                    has_left |= layout.role(inner.identity.node).is_none();
                }
                _ => {}
            }
        }
        if has_left {
            effects.clear();
            inner.drop_clients();
        }
        inner
            .timer
            .set(node.next_timer_us(), node.next_operation_us().is_some());
        let step = FinishedStep {
            last_write: store.last_write(),
            has_written: store.last_write() > write_before,
            is_gossip,
            entries_unreadable: node.entries_unreadable(),
            _rows: store.end_step(),
        };
        *held += inner.started.elapsed() - begun;
        step
    }
}

impl Inner {
    /// Both clock readings that the core takes with an input.
    pub(super) fn now(&self) -> Now {
        Now {
            wall_ms: unix_ms(),
            mono_us: self.started.elapsed().as_micros() as u64,
        }
    }

    /// Gives the core one input and carries out its effects.
    pub(super) fn feed(&self, input: Input) {
        self.feed_loaded(input, LoadedRows::default());
    }

    /// Gives the core an input with the rows that were loaded for it. Rows that the core asks for in turn are
    /// read by this thread if they are cached, and otherwise by one that may wait for the disk (rule Q5).
    fn feed_loaded(&self, input: Input, rows: LoadedRows) {
        let mut loads = VecDeque::new();
        self.step(input, rows, &mut loads);
        let mut steps = 0;
        while let Some((token, load)) = loads.pop_front() {
            if steps < LOADS_IN_A_ROW_MAX
                && let Some(rows) = self.engine.load_cached(&load)
            {
                steps += 1;
                self.step(Input::Loaded(token, Ok(())), rows, &mut loads);
                continue;
            }
            let inner = self.itself.clone();
            self.engine.load_in_background(token.class(), load, move |rows| {
                if let Some(inner) = inner.upgrade() {
                    let result = rows.as_ref().map(drop).map_err(|error| *error);
                    inner.feed_loaded(Input::Loaded(token, result), rows.unwrap_or_default());
                }
            });
        }
    }

    /// Lets the core handle one input, writes its batches, and carries out all its effects except loads of rows.
    fn step(&self, input: Input, rows: LoadedRows, loads: &mut VecDeque<(LoadToken, Arc<Load>)>) {
        let mut effects = Vec::new();
        // A panic in the core is a bug. Its memory may contradict its disk, so the node must stop.
        let Ok(mut core) = self.core.lock() else {
            return self.stop_by_itself(StopReason::CorePanicked);
        };
        if self.stopping.load(Ordering::Acquire) {
            return;
        }
        let step = core.take_input(self, input, rows, &mut effects);
        drop(core);
        // Batches go to the kernel before others can see them, as rule D2 assumes. Gossip shows no rows, and messages
        // wait in their outbox until `prepare_to_send` writes the batches of all of them at once.
        if effects.iter().any(|effect| {
            !matches!(
                effect,
                Effect::Load(..) | Effect::Code(..) | Effect::Datagram(..) | Effect::Send(..) | Effect::Withdraw { .. }
            )
        }) {
            self.engine.write_out(step.last_write);
        }
        if step.has_written {
            self.engine.sync_soon(step.last_write);
        }
        if self.engine.has_failed() {
            // No effect may leave a node whose store has failed, because the core counts a write as done that may have
            // failed. The store reports the failure.
            return self.drop_clients();
        }
        if !step.is_gossip {
            self.timer.note_activity();
        }
        self.log_unreadable_rows(step.entries_unreadable);
        for effect in effects {
            match effect {
                Effect::Load(token, load) => loads.push_back((token, load)),
                effect => self.apply_effect(effect),
            }
        }
    }

    pub(super) fn apply_effect(&self, effect: Effect) {
        match effect {
            Effect::Send(to, mut envelope) => {
                let Some(peers) = self.peers.get() else { return };
                self.delay_departure(&mut envelope.message);
                let (head, payload) = encode(&envelope);
                let Ok(ticket) = self.ticket_for(to, &envelope, head.len() + payload.len()) else {
                    return peers.count_overflow(to);
                };
                match peers.send_with_ticket(to, head, payload, ticket) {
                    SendOutcome::Queued | SendOutcome::Down => {}
                    SendOutcome::Full => self.note_dropped_messages(to),
                    outcome @ (SendOutcome::TooLong | SendOutcome::Unknown) => {
                        tracing::error!(
                            %to,
                            ?outcome,
                            "dropped a message that cannot be sent; this is a bug, please report it"
                        );
                    }
                }
            }
            Effect::Withdraw {
                to,
                op,
                was_acknowledged,
            } => {
                if self.peers.get().is_some_and(|peers| peers.withdraw(to, op)) && was_acknowledged {
                    self.note_dropped_messages(to);
                }
            }
            Effect::Datagram(to, bytes) => {
                if let Some(gossip_socket) = self.gossip_socket.get() {
                    gossip_socket.send(to, bytes);
                }
            }
            Effect::Code(op, job) => self.spawn_coding(op, job),
            Effect::Event(event) => self.note_event(event),
            Effect::Notice(notice) => self.log_notice(&notice),
            Effect::PutDataAside => (self.on_stop)(StopReason::OldCopy),
            Effect::PutDamagedRowsAside => (self.on_stop)(StopReason::DamagedRows),
            Effect::ReadOldRecords(cursor) => self.read_old_records(cursor),
            Effect::AskReadOnlyDisks(asker, op, question) => self.ask_read_only_disks(asker, op, *question),
            Effect::StartAgain => (self.on_stop)(StopReason::ClockWasAhead),
            Effect::Answer(token, answer) => hand_over(&self.waiting, token, answer),
            Effect::Found(token, found) => hand_over(&self.lookups, token, found),
            Effect::LayoutAnswer(token, answer) => hand_over(&self.changes, token, answer),
            Effect::Salvaged(token, outcome) => hand_over(&self.salvages, token, outcome),
            // `feed` runs the loads of rows. One that arrives here belongs to a stopping node, which needs no rows.
            Effect::Load(..) => {}
            // `feed` has already published the new layout, and `members::changes::follow` updates the member list.
            Effect::LayoutChanged(_) => {}
            // `feed` has already published the new registry, so this only wakes those who wait for a change.
            Effect::RegistryChanged(_) => {
                self.registry_changes.send_replace(());
            }
        }
    }

    pub(super) fn stop_by_itself(&self, reason: StopReason) {
        self.drop_clients();
        (self.on_stop)(reason);
    }

    /// Takes no further input, and drops the channels of waiting clients: they learn that no answer
    /// will come.
    fn drop_clients(&self) {
        self.stopping.store(true, Ordering::Release);
        self.waiting.lock().clear();
        self.lookups.lock().clear();
        self.changes.lock().clear();
        self.salvages.lock().clear();
    }

    /// Logs registry rows that have newly turned out to be unreadable. The core has no log, so it
    /// counts them.
    pub(super) fn log_unreadable_rows(&self, count: u64) {
        if count > self.entries_unreadable.load(Ordering::Relaxed)
            && count > self.entries_unreadable.fetch_max(count, Ordering::Relaxed)
        {
            tracing::warn!(
                count,
                "registry rows on this disk cannot be read, so this node does not know their buckets or access keys. \
                 Damaged rows are restored from other members; if a newer version wrote them, upgrade this node"
            );
        }
    }

    /// Plans a comparison with a member that has missed messages, for when its queue has had time
    /// to drain.
    fn note_dropped_messages(&self, member: NodeId) {
        let mut members_behind = self.members_behind.lock();
        if !members_behind.contains(&member) {
            tracing::warn!(
                %member,
                "the send queue for this member is full, so messages to it are dropped. This node will compare its \
                 data with the member later. Check the network and the load of that member"
            );
            members_behind.push(member);
            self.timer
                .also_after(self.now().mono_us + COMPARE_AFTER_DROPS.as_micros() as u64);
        }
    }

    /// Starts a comparison (anti-entropy) with the members to which messages were dropped.
    ///
    /// This must wait until their queues have had time to drain. The input `PeerUp` starts the comparison, but also
    /// marks the member as responsive, which one that does not read its messages is not (rule Q2).
    pub(super) fn compare_after_drops(&self) {
        let members_behind = std::mem::take(&mut *self.members_behind.lock());
        for member in members_behind {
            if self.peers.get().is_some_and(|peers| peers.is_up(member)) {
                self.feed(Input::PeerUp(member));
            }
        }
    }

    /// Runs when the timer fires: reports the disk's usage, wakes the core, and assists the autopilot.
    pub(super) fn on_timer(self: &Arc<Self>) {
        self.report_disk_usage();
        self.feed(Input::Timer);
        self.assist_autopilot();
    }

    pub(super) fn mono_us(&self) -> u64 {
        self.started.elapsed().as_micros() as u64
    }
}

/// Hands messages of peers to the core, and changes of connections.
pub(super) struct PeerEvents {
    inner: Weak<Inner>,
}

impl PeerEvents {
    pub(super) fn new(inner: &Arc<Inner>) -> Self {
        Self {
            inner: Arc::downgrade(inner),
        }
    }

    fn feed(&self, input: Input) {
        if let Some(inner) = self.inner.upgrade() {
            inner.feed(input);
        }
    }
}

impl PeerReceiver for PeerEvents {
    fn message(&self, from: NodeId, head: Bytes, payload: Bytes) {
        if is_moves_message(&head) {
            if let Some(inner) = self.inner.upgrade() {
                inner.receive_moves(from, &head);
            }
            return;
        }
        if is_lease_message(&head) {
            if let Some(inner) = self.inner.upgrade() {
                inner.receive_lease_message(from, Requester::Member, &head);
            }
            return;
        }
        match decode(head, payload) {
            Ok(envelope) => self.feed(Input::Peer(from, envelope)),
            Err(error) => tracing::error!(
                %from,
                ?error,
                "ignored a message that cannot be decoded; upgrade this node if the member runs a newer version"
            ),
        }
    }

    fn read_piece(&self, range: PieceRange, on_read: OnPieceRead) {
        match self.inner.upgrade() {
            Some(inner) => inner.read_for_neighbour(range, on_read),
            None => on_read(None),
        }
    }

    fn gateway_message(&self, from: &Hello, head: Bytes, payload: Bytes) {
        if let Some(inner) = self.inner.upgrade() {
            inner.receive_from_gateway(from, head, payload);
        }
    }

    fn check_gateway(&self, gateway: &Hello, is_idle: bool) -> BoxFuture<'static, Result<(), &'static str>> {
        let (node, gateway) = (self.inner.upgrade().and_then(|inner| inner.running()), *gateway);
        Box::pin(async move {
            node.ok_or("this node is stopping")?
                .check_gateway(&gateway, is_idle)
                .await
        })
    }

    fn one_way(&self, peer: NodeId, is_one_way: bool) {
        if is_one_way {
            tracing::warn!(
                member = %peer,
                "this node reaches a member that cannot connect back, so it counts as down. Let the other members reach \
                 this node's advertised address and node port by TCP and UDP, for example through a VPN"
            );
            self.feed(Input::PeerDown(peer));
        } else {
            self.feed(Input::PeerUp(peer));
        }
    }

    fn pinged(&self, peer: NodeId, round_trip_us: u64) {
        self.feed(Input::Pinged(peer, round_trip_us));
    }

    fn link_report(&self, peer: NodeId, report: LinkReport) {
        self.feed(Input::Link(peer, report));
    }

    /// The kernel must have every batch that a message may depend on before that message leaves (rule D2).
    fn prepare_to_send(&self) -> bool {
        self.inner.upgrade().is_some_and(|inner| {
            inner.engine.write_out(inner.engine.last_write());
            !inner.engine.has_failed()
        })
    }

    fn member_list(&self) -> Vec<u8> {
        self.inner
            .upgrade()
            .map(|inner| inner.member_list().encode())
            .unwrap_or_default()
    }

    fn take_member_list(&self, from: NodeId, list: &[u8]) {
        if let Some(inner) = self.inner.upgrade() {
            inner.take_member_list(from, list);
        }
    }

    fn up(&self, peer: &Hello) {
        tracing::info!(member = %peer.node, boot = peer.boot, "connected to a member");
        if let Some(inner) = self.inner.upgrade() {
            inner.clone().share_keys(peer.node);
            inner.send_moves(peer.node);
            inner.feed(Input::PeerUp(peer.node));
        }
    }

    fn down(&self, peer: NodeId) {
        let Some(inner) = self.inner.upgrade() else { return };
        if inner.stopping.load(Ordering::Acquire) || inner.layout().role(peer).is_none() {
            // No warning is due, because the peer has not failed: this node is stopping, or the peer has left.
            tracing::debug!(member = %peer, "connection closed");
            return;
        }
        tracing::warn!(
            member = %peer,
            "disconnected from a member; messages to it are dropped until the connection is back"
        );
        inner.feed(Input::PeerDown(peer));
    }
}

/// Hands completions of the store to the core. Before the core exists, it only notes how far the
/// store has synced.
pub(super) struct StoreEvents {
    inner: OnceLock<Weak<Inner>>,
    synced: watch::Sender<Result<WriteSeq, StoreFailure>>,
    on_stop: Arc<dyn Fn(StopReason) + Send + Sync>,
}

impl StoreEvents {
    pub(super) fn new(on_stop: Arc<dyn Fn(StopReason) + Send + Sync>) -> Self {
        Self {
            inner: OnceLock::new(),
            synced: watch::Sender::new(Ok(WriteSeq(0))),
            on_stop,
        }
    }

    /// The failure of the store, if its disk hangs.
    pub(super) fn hang(&self) -> Option<StoreFailure> {
        self.failure().filter(|failure| failure.is_hung)
    }

    pub(super) fn failure(&self) -> Option<StoreFailure> {
        self.synced.borrow().clone().err()
    }

    pub(super) fn attach(&self, inner: &Arc<Inner>) {
        let _ = self.inner.set(Arc::downgrade(inner));
        // The core is told of the syncs, or the failure, that happened before it was attached.
        let synced = self.synced.borrow().clone();
        match synced {
            Ok(seq) => inner.feed(Input::Synced(seq)),
            Err(failure) => inner.stop_by_itself(StopReason::StoreFailed(failure)),
        }
    }

    /// Waits until a batch is on disk.
    pub(super) async fn wait(&self, seq: WriteSeq) -> Result<(), StoreFailure> {
        let mut synced = self.synced.subscribe();
        let reached = synced
            .wait_for(|state| !matches!(state, Ok(reached) if *reached < seq))
            .await;
        match reached {
            Ok(state) => state.clone().map(|_| ()),
            // The channel cannot close, because its sender lives in `self`.
            Err(_) => std::future::pending().await,
        }
    }

    fn feed(&self, input: Input) {
        if let Some(inner) = self.inner.get().and_then(Weak::upgrade) {
            inner.feed(input);
        }
    }
}

impl Completions for StoreEvents {
    fn synced(&self, seq: WriteSeq) {
        self.synced.send_modify(|state| {
            if let Ok(reached) = state {
                *reached = (*reached).max(seq);
            }
        });
        self.feed(Input::Synced(seq));
    }

    fn chunk_written(&self, token: ChunkToken, result: Result<(), ChunkWriteError>) {
        self.feed(Input::ChunkWritten(token, result));
    }

    fn chunk_read(&self, token: ChunkToken, result: Result<Option<Bytes>, ReadError>) {
        self.feed(Input::ChunkRead(token, result));
    }

    fn take_chunk_read(&self, token: ChunkToken, range: ChunkSlice) -> bool {
        (self.inner.get()).is_some_and(|inner| super::local_chunks::spawn_read(inner, token, range))
    }

    fn piece_read(&self, token: ChunkToken, result: Result<Option<Box<PieceSlice>>, ReadError>) {
        self.feed(Input::PieceRead(token, result));
    }

    fn take_piece_read(&self, token: ChunkToken, range: PieceRange) -> bool {
        (self.inner.get()).is_some_and(|inner| super::local_chunks::spawn_piece_read(inner, token, range))
    }

    fn chunks_removed(&self, token: ChunkToken, result: Result<(), ChunkWriteError>) {
        self.feed(Input::ChunksRemoved(token, result));
    }

    fn chunks_scrubbed(&self, token: ChunkToken, found: ScrubFindings) {
        self.feed(Input::ChunksScrubbed(token, Box::new(found)));
    }

    fn failed(&self, failure: StoreFailure) {
        let _ = self.synced.send_replace(Err(failure.clone()));
        if let Some(inner) = self.inner.get().and_then(Weak::upgrade) {
            inner.stop_by_itself(StopReason::StoreFailed(failure));
        } else if failure.is_hung {
            // A hung disk is reported directly, because it blocks the start, which so cannot return the failure.
            (self.on_stop)(StopReason::StoreFailed(failure));
        }
    }
}

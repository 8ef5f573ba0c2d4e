//! Writes a chunk to its homes, and stores one that another node sends (rule D9). A write ends when W
//! homes of the chunk's own position have synced it.
//!
//! Any node may coordinate. A chunk never changes and its name says everything about it, so nothing
//! must be read before it is written.
//!
//! A coded chunk comes here when too many homes of its fragments are away (rule E3). Its copies are
//! strays, so a stand-in notes them in its worklist instead of a hint.
//!
//! Under a raised default, a write counts three of five homes, but sends only three copies. A further one follows for
//! each that fails or is late, and is a stray as well (rule T3). A witness gets its copies in the same way
//! (`witness.rs`).

use alloc::vec::Vec;
use bytes::Bytes;

use crate::bodies::placement::{Placement, chunk_partition, write_quorum};
use crate::bodies::strays::note_if_stray;
use crate::bodies::witness::{lacks_room, needed_reserve, single_copy_quorum, unasked_server, uncovered_homes};
use crate::layout::N_DEFAULT;
use crate::origin::Origin;
use crate::replica::chunks::ChunkWaiter;
use crate::replica::chunks::keys::chunk_key;
use crate::replica::disk::sync_queue::SyncWaiter;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::{About, Step};
use crate::stand_ins::{StandIns, unresponsive_and_needed};
use crate::types::bucket::BucketSettings;
use crate::types::disk_class::DiskClass;
use crate::types::erasure::{Code, Piece};
use crate::types::ids::{NodeId, Partition};
use crate::types::invariant::invariant;
use crate::types::planted::Planted;
use crate::types::quorum::{QuorumState, Tally, Vote};
use crate::types::response_times::{DiskWork, OUTLIER_FACTOR};
use crate::types::storage::{ChunkHeader, ChunkWriteError, Space, WriteSeq};
use crate::wire::effect::ClientToken;
use crate::wire::fault::{refused_write, timed_out_write, unchanged};
use crate::wire::load::Load;
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::operation::{Layer, Operation, OperationEvent, Progress};
use crate::wire::request::{Answer, WriteChunk};

/// Homes that have not answered are sent the chunk again after this long, in milliseconds. That is long because a chunk
/// may wait in a disk's queue, and is expensive to send twice.
pub(super) const RESEND_MS: u64 = 5_000;

/// How often a chunk's write checks for homes that have become unresponsive, in milliseconds.
pub(super) const CHECK_MS: u64 = 500;

/// A write waits for a silent node for at most this fraction of its deadline. Several stand-ins in a row may have disks
/// that hang.
const PATIENCE_DIVISOR: u64 = 6;

/// A chunk being written to its homes.
pub(crate) struct WriteChunkOp {
    id: OpId,
    origin: Origin,
    header: ChunkHeader,
    body: Bytes,
    settings: BucketSettings,
    tally: Tally,
    stand_ins: StandIns,
    /// The absent homes that the write does without. The other home keeps a hint for them, which the status counts.
    uncovered: Vec<NodeId>,
    /// The batch to sync before this node's own copy counts: its hint, or its row in the worklist of strays.
    owed: WriteSeq,
    /// When the write's timeouts begin: at its start, or once the copies have crossed their network links (rule Z1).
    begun_us: u64,
    confirmations: ConfirmationTimes,
    /// When the nodes that have not answered are sent the chunk again.
    resend_us: u64,
    /// How long a home or stand-in may take before another member is asked in its place.
    patience_ms: u64,
    deadline_us: u64,
    answered: bool,
    refusal: Option<Refusal>,
}

/// The quorum of a chunk's write, and the uncovered homes that it does without (rule W3).
fn quorum_of(step: &ReplicaStep<'_>, partition: Partition, settings: &BucketSettings) -> (Tally, Vec<NodeId>) {
    let uncovered = uncovered_homes(step, partition, settings);
    if uncovered.is_empty() && !(step.is_planted(Planted::SingleCopyUnaccepted) && step.layout().has_witness()) {
        (write_quorum(step.buckets(), partition, settings), uncovered)
    } else {
        (single_copy_quorum(step, partition, settings), uncovered)
    }
}

pub(super) fn header_of(step: &ReplicaStep<'_>, write: &WriteChunk) -> ChunkHeader {
    ChunkHeader {
        id: write.id,
        partition: chunk_partition(step.layout(), write.id),
        owner: write.owner.clone(),
        length: write.body.len() as u32,
        commit_deadline_ms: write.commit_deadline_ms,
    }
}

/// The erasure code of a chunk that is written with these settings, or `None` if it is stored as copies.
pub(super) fn code_of(step: &ReplicaStep<'_>, header: &ChunkHeader, settings: &BucketSettings) -> Option<Code> {
    let copies = Placement::of_partition(step.layout(), header.partition, settings.copies());
    copies.with_length(header.length, step.config().block_bytes).code()
}

/// How long the holders of one chunk have taken to confirm their pieces, which shows whether another one lags.
#[derive(Default)]
pub(super) struct ConfirmationTimes {
    /// The longest time that a near holder has taken to confirm its piece, and the longest that a distant one has.
    slowest_us: [Option<u64>; 2],
    /// When the first holder other than this node confirmed its piece, in monotonic microseconds.
    first_us: Option<u64>,
}

impl ConfirmationTimes {
    pub(super) fn note(&mut self, step: &mut ReplicaStep<'_>, node: NodeId, asked_us: u64) {
        step.measure(DiskWork::ChunkWrite, node, asked_us);
        let (slowest_us, now_us) = (&mut self.slowest_us[usize::from(step.is_far(node))], step.now().mono_us);
        *slowest_us = (*slowest_us).max(Some(now_us - asked_us));
        self.first_us = self.first_us.or((node != step.me()).then_some(now_us));
    }

    /// The deadline of a write, postponed while pieces are on their way (rule Z1). No confirmation may count for longer
    /// than two message lives, because its disk may have been lost and refilled since (rule S2).
    pub(super) fn deadline_us(&self, step: &ReplicaStep<'_>, op: OpId, deadline_us: u64, is_answered: bool) -> u64 {
        let first_us = self.first_us.filter(|_| !is_answered);
        let latest_us = first_us.map_or(u64::MAX, |first_us| first_us + 2_000 * step.config().message_life_ms);
        step.deadline_after_transit_us(op, deadline_us)
            .min(latest_us)
            .max(deadline_us)
    }

    /// Whether a holder may count as unresponsive: it takes far longer than those that have confirmed, or `latest_us`
    /// has passed. The test is relative because a sudden load delays all holders before any congestion is measured. A
    /// distant holder is compared only with other distant ones (rule Z3).
    pub(super) fn lags(&self, step: &ReplicaStep<'_>, node: NodeId, asked_us: u64, latest_us: u64) -> bool {
        let slowest_us = self.slowest_us[usize::from(step.is_far(node))];
        let outlier_us = slowest_us.map_or(u64::MAX, |took_us| asked_us + OUTLIER_FACTOR * took_us);
        step.now().mono_us >= outlier_us.min(latest_us)
    }
}

impl WriteChunkOp {
    pub(crate) fn new(step: &mut ReplicaStep<'_>, origin: Origin, deadline_ms: u32, write: WriteChunk) -> Self {
        let header = header_of(step, &write);
        let (tally, uncovered) = quorum_of(step, header.partition, &write.settings);
        Self {
            id: step.new_op(),
            origin,
            header,
            body: write.body,
            settings: write.settings,
            stand_ins: StandIns::default(),
            owed: WriteSeq(0),
            confirmations: ConfirmationTimes::default(),
            begun_us: step.now().mono_us,
            resend_us: step.now().after_ms(RESEND_MS),
            tally,
            uncovered,
            deadline_us: step.now().after_ms(u64::from(deadline_ms)),
            patience_ms: RESEND_MS.min(u64::from(deadline_ms) / PATIENCE_DIVISOR),
            answered: false,
            refusal: None,
        }
    }

    /// Counts a home as having stored the chunk. Only a fault that the simulator plants calls this.
    pub(super) fn count_as_stored(&mut self, home: NodeId) {
        self.tally.set(home, Vote::Yes);
    }

    /// Whether some members that count for the quorum keep their copy only as a stray. Then no hints are written.
    fn leaves_strays(&self, step: &ReplicaStep<'_>) -> bool {
        let copies = self.settings.copies();
        step.layout().chunk_copies(copies) != copies || code_of(step, &self.header, &self.settings).is_some()
    }

    /// Whether copies beyond the chunk's own homes are sent only when the quorum needs them (rules T3, W3).
    fn sends_on_demand(&self, step: &ReplicaStep<'_>) -> bool {
        (step.layout().has_raised_default() || step.layout().has_witness()) && self.leaves_strays(step)
    }

    /// The home to ask next, if too few copies are stored or on their way to responsive homes.
    fn next_home(&self, step: &ReplicaStep<'_>) -> Option<NodeId> {
        if step.layout().has_witness() {
            return needed_reserve(step, &self.tally);
        }
        let mut expected = self.tally.needing(N_DEFAULT.into());
        for slow in self.tally.with(Vote::Asked).filter(|home| step.is_unresponsive(*home)) {
            expected.set(slow, Vote::Down);
        }
        self.tally.with(Vote::Spare).find(|home| expected.wants(*home, 0))
    }

    fn ask_needed_homes(&mut self, step: &mut ReplicaStep<'_>) {
        if step.layout().has_witness() {
            self.ask_servers(step);
        }
        while let Some(home) = self.next_home(step) {
            self.ask_home(step, home);
        }
    }

    /// Asks the homes on both servers. Another disk of its server stands in for one that has failed, because the
    /// witness is small (rule W3).
    fn ask_servers(&mut self, step: &mut ReplicaStep<'_>) {
        while let Some(home) = unasked_server(step, &self.tally, self.header.partition, &self.settings) {
            self.ask_home(step, home);
        }
        for home in [Vote::Down, Vote::No].map(|vote| self.tally.vacant(vote)).concat() {
            if self.settings.sloppy && self.stand_ins.has_neighbour(step, &self.tally, home) {
                self.seat_stand_ins(step, &[home]);
            }
        }
    }

    fn ask_remaining_homes(&mut self, step: &mut ReplicaStep<'_>) {
        for home in Vec::from_iter(self.tally.with(Vote::Spare)) {
            self.ask_home(step, home);
        }
    }

    fn ask_home(&mut self, step: &mut ReplicaStep<'_>, home: NodeId) {
        if home == step.me() && lacks_room(step) {
            self.note(step, home, Err(Refusal::DiskFull));
        } else if step.is_up(home) {
            self.tally.set(home, Vote::Asked);
            self.send_to(step, home);
        } else {
            self.tally.set(home, Vote::Down);
        }
    }

    fn ask_homes(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        // Uncovered members may return during the write. They still count as lost, so none may get the single copy.
        if !self.uncovered.is_empty() {
            for node in step.layout().uncovered_members() {
                self.tally.set(*node, Vote::Down);
                self.stand_ins.exclude(*node);
            }
        }
        if !self.sends_on_demand(step) {
            self.ask_remaining_homes(step);
        }
        self.replace_failed(step);
        self.replace_unresponsive(step);
        self.judge(step)
    }

    fn send_to(&mut self, step: &mut ReplicaStep<'_>, home: NodeId) {
        let mut owes = self.stand_ins.owed_by(home);
        if self.leaves_strays(step) {
            owes.clear();
        }
        if self.tally.homes().any(|own| own == home) {
            owes.extend(&self.uncovered);
        }
        if home == step.me() {
            let (waiter, header, body) = (ChunkWaiter::Own(self.id), self.header.clone(), self.body.clone());
            if owes.is_empty() {
                self.owed = note_if_stray(step, &header, Piece::Copy);
                step.chunks_mut().write(waiter, header, body);
            } else if let Ok(owed) = step
                .hints_mut()
                .owe_chunk(&chunk_key(header.partition, header.id), &owes)
            {
                self.owed = owed;
                step.chunks_mut().write(waiter, header, body);
            } else {
                self.tally.set(home, Vote::No);
            }
        } else {
            let message = Message::WriteChunk {
                op: self.id,
                header: self.header.clone(),
                body: self.body.clone(),
                stands_for: owes,
            };
            step.send(home, message, About::default());
        }
    }

    /// Sends the chunk to stand-ins for the homes whose vote is `instead_of` and that have no stand-in yet.
    fn ask_stand_ins(&mut self, step: &mut ReplicaStep<'_>, instead_of: Vote) {
        if !self.settings.sloppy {
            return;
        }
        let vacant = self.tally.vacant(instead_of);
        self.seat_stand_ins(step, &vacant);
    }

    /// Finds stand-ins for the homes that are down or have refused, also where an earlier stand-in has failed.
    fn replace_failed(&mut self, step: &mut ReplicaStep<'_>) {
        if self.sends_on_demand(step) {
            self.ask_needed_homes(step);
            if self.tally.verdict() != QuorumState::Unreachable {
                return;
            }
        }
        self.ask_stand_ins(step, Vote::Down);
        self.ask_stand_ins(step, Vote::No);
    }

    /// Sends the chunk to stand-ins for unresponsive homes, if the write would have to wait for
    /// those.
    fn replace_unresponsive(&mut self, step: &mut ReplicaStep<'_>) {
        self.ask_needed_homes(step);
        if self.settings.sloppy && !self.answered {
            let unresponsive = unresponsive_and_needed(step, &self.tally);
            self.seat_stand_ins(step, &unresponsive);
        }
    }

    fn seat_stand_ins(&mut self, step: &mut ReplicaStep<'_>, homes: &[NodeId]) {
        let partition = self.header.partition;
        let seated = self.stand_ins.seat(step, partition, &mut self.tally, homes);
        self.send_to_stand_ins(step, seated);
    }

    /// Asks other members in place of the homes and stand-ins that look alive, but whose disks may hang.
    fn replace_overdue(&mut self, step: &mut ReplicaStep<'_>) {
        if self.answered || step.now().mono_us < self.begun_us + self.patience_ms * 1_000 {
            return;
        }
        self.ask_stand_ins(step, Vote::Asked);
        if self.sends_on_demand(step) {
            self.ask_remaining_homes(step);
            self.ask_stand_ins(step, Vote::Down);
            self.ask_stand_ins(step, Vote::No);
        }
        let partition = self.header.partition;
        let seated = self
            .stand_ins
            .replace_overdue(step, partition, &mut self.tally, self.patience_ms);
        self.send_to_stand_ins(step, seated);
    }

    fn send_to_stand_ins(&mut self, step: &mut ReplicaStep<'_>, stand_ins: Vec<NodeId>) {
        for node in stand_ins {
            if node == step.me() && lacks_room(step) {
                self.note(step, node, Err(Refusal::DiskFull));
            } else {
                self.send_to(step, node);
            }
        }
    }

    fn judge(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if !self.answered {
            match self.tally.verdict() {
                QuorumState::Met => {
                    self.answered = true;
                    invariant!(
                        step,
                        step.layout()
                            .confirms_quorum(&self.tally, self.header.partition, self.settings.copies()),
                        "rules D9, L4: a chunk is acknowledged by W nodes for the homes of the present layout"
                    );
                    self.origin.answer(step, Answer::ChunkWritten);
                }
                QuorumState::Pending => {}
                QuorumState::Unreachable => {
                    let fault = refused_write(&self.tally, self.refusal);
                    // Report the failed write as having changed nothing, because no sibling refers to this chunk yet.
                    self.origin.answer(step, unchanged(fault));
                    return Progress::Done;
                }
            }
        }
        if self.answered && self.tally.is_settled() {
            return Progress::Done;
        }
        self.next_wake(step)
    }

    fn next_wake(&self, step: &ReplicaStep<'_>) -> Progress {
        let check_us = if self.answered {
            u64::MAX
        } else {
            step.now().after_ms(CHECK_MS)
        };
        Progress::Until(check_us.min(self.resend_us).min(self.deadline_us))
    }

    /// Counts a node's answer to the write. A full or failing disk gets a stand-in, like a node that is down.
    fn take_answer(&mut self, step: &mut ReplicaStep<'_>, from: NodeId, result: Result<(), Refusal>) {
        if result.is_ok() && self.tally.with(Vote::Asked).any(|home| home == from) {
            let begun_us = step.timeouts_begin_us(self.id, self.begun_us);
            self.confirmations.note(step, from, begun_us);
        }
        self.note(step, from, result);
        let needs_any_other = self.sends_on_demand(step) || !self.tally.may_have_zones();
        if matches!(result, Err(Refusal::DiskFull | Refusal::Io)) || result.is_err() && needs_any_other {
            self.replace_failed(step);
        }
    }

    fn note(&mut self, step: &ReplicaStep<'_>, from: NodeId, result: Result<(), Refusal>) {
        match result {
            Ok(()) => self.stand_ins.count_stored(step, &mut self.tally, from),
            Err(refusal) => {
                self.refusal = Some(refusal);
                self.tally.set(from, Vote::No);
                self.stand_ins.exclude(from);
            }
        }
    }
}

/// A chunk's write needs only the replica, so it can run among the operations of any higher layer.
impl<L: Layer> Operation<L> for WriteChunkOp
where
    for<'a> L::Step<'a>: Parts<'a>,
{
    fn id(&self) -> OpId {
        self.id
    }

    fn straggling_bytes(&self) -> Option<usize> {
        self.answered.then_some(self.body.len())
    }

    fn sends_chunk(&self) -> bool {
        true
    }

    fn waiting_writer(&self) -> Option<ClientToken> {
        self.origin.client().filter(|_| !self.answered)
    }

    /// Loads this node's hint for the chunk, which it writes as a stand-in, or for an uncovered home.
    fn load(&self, step: &L::Step<'_>, event: &OperationEvent) -> Load {
        let step = step.replica();
        let is_home = self.tally.homes().any(|home| home == step.me());
        if is_home && self.uncovered.is_empty() && !matches!(event, OperationEvent::LayoutChanged) {
            return Load::NONE;
        }
        Load::row(Space::ChunkHints, &chunk_key(self.header.partition, self.header.id))
    }

    fn start(&mut self, step: &mut L::Step<'_>) -> Progress {
        self.ask_homes(step.replica_mut())
    }

    fn reply(&mut self, step: &mut L::Step<'_>, from: NodeId, message: Message) -> Progress {
        let step = step.replica_mut();
        if let Message::WriteChunkReply { result, .. } = message {
            self.take_answer(step, from, result);
        }
        self.judge(step)
    }

    fn own_chunk_written(&mut self, step: &mut L::Step<'_>, result: Result<(), ChunkWriteError>) -> Progress {
        let step = step.replica_mut();
        let me = step.me();
        if result.is_ok() && self.owed != WriteSeq(0) {
            // A copy on a non-home counts only once its hint or its row in the worklist of strays is synced, too.
            step.disk_mut().wait(self.owed, SyncWaiter::OwnCopy(self.id));
            return self.next_wake(step);
        }
        self.take_answer(step, me, result.map_err(Refusal::from));
        self.judge(step)
    }

    fn own_synced(&mut self, step: &mut L::Step<'_>) -> Progress {
        let step = step.replica_mut();
        self.note(step, step.me(), Ok(()));
        self.judge(step)
    }

    fn timer(&mut self, step: &mut L::Step<'_>) -> Progress {
        let step = step.replica_mut();
        self.begun_us = step.timeouts_begin_us(self.id, self.begun_us);
        self.resend_us = self.resend_us.max(self.begun_us + RESEND_MS * 1_000);
        self.deadline_us = self
            .confirmations
            .deadline_us(step, self.id, self.deadline_us, self.answered);
        if step.now().mono_us >= self.deadline_us {
            if !self.answered {
                self.origin.answer(step, unchanged(timed_out_write(&self.tally)));
            }
            return Progress::Done;
        }
        if step.now().mono_us >= self.begun_us.midpoint(self.deadline_us) && self.tally.do_without_second_zone() {
            return self.judge(step);
        }
        let (mut asked, mut expected) = (self.tally.asked(), self.tally.clone());
        // Wait for congested homes only during the first half of the time, so that stand-ins get the second half.
        if self.answered || step.now().mono_us < self.begun_us.midpoint(self.deadline_us) {
            step.remove_queued(DiskWork::ChunkWrite, &mut asked, self.begun_us);
        }
        asked.iter().for_each(|late| expected.set(*late, Vote::Down));
        asked.retain(|_| !step.is_in_transit(self.id));
        for node in &asked {
            if (self.confirmations).lags(step, *node, self.begun_us, self.begun_us + self.patience_ms * 1_000) {
                step.note_unanswered(&[*node], self.begun_us);
            }
        }
        self.replace_unresponsive(step);
        if expected.possible() < expected.needed() || expected.asked().is_empty() {
            self.replace_overdue(step);
        }
        if step.now().mono_us < self.resend_us {
            return self.next_wake(step);
        }
        self.resend_us = step.now().after_ms(RESEND_MS);
        let me = step.me();
        for home in asked.into_iter().filter(|home| *home != me) {
            self.send_to(step, home);
        }
        self.next_wake(step)
    }

    fn layout_changed(&mut self, step: &mut L::Step<'_>) -> Progress {
        let step = step.replica_mut();
        if self.answered && code_of(step, &self.header, &self.settings).is_some() {
            return Progress::Done;
        }
        (self.id, self.stand_ins, self.owed) = (step.new_op(), StandIns::default(), WriteSeq(0));
        (self.tally, self.uncovered) = quorum_of(step, self.header.partition, &self.settings);
        self.ask_homes(step)
    }

    fn peer_down(&mut self, step: &mut L::Step<'_>, node: NodeId) -> Progress {
        let step = step.replica_mut();
        self.tally.set(node, Vote::Down);
        self.replace_failed(step);
        self.judge(step)
    }
}

/// The reason why this disk must refuse to store pieces now, if there is one.
pub(super) fn write_refusal(step: &ReplicaStep<'_>) -> Option<Refusal> {
    if lacks_room(step) {
        Some(Refusal::DiskFull)
    } else {
        step.disk().trust().is_condemned().then_some(Refusal::Abstains)
    }
}

/// Stores a chunk that a member has sent. A stand-in first writes a hint for the homes that it stands in for.
pub(crate) fn serve_chunk_write(
    step: &mut ReplicaStep<'_>,
    from: NodeId,
    op: OpId,
    header: ChunkHeader,
    body: Bytes,
    stands_for: &[NodeId],
) {
    // Drop a resent background write that is still queued, because each duplicate would read the stored chunk.
    if step.io().class == DiskClass::Background
        && step.chunks().is_serving(from, op)
        && step.chunks().is_changing(header.id)
    {
        return;
    }
    let refusal = if let Some(refusal) = write_refusal(step) {
        refusal
    } else if stands_for.is_empty() {
        let waiter = ChunkWaiter::Member(from, op, note_if_stray(step, &header, Piece::Copy));
        return step.chunks_mut().write(waiter, header, body);
    } else {
        match step
            .hints_mut()
            .owe_chunk(&chunk_key(header.partition, header.id), stands_for)
        {
            Ok(owed) => {
                return step
                    .chunks_mut()
                    .write(ChunkWaiter::Member(from, op, owed), header, body);
            }
            Err(refusal) => refusal,
        }
    };
    let result = Err(refusal);
    step.reply(from, Message::WriteChunkReply { op, result });
}

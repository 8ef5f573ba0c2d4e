//! Put and delete: one quorum write, or two if homes hold siblings unknown to the writer (rules Q1, D4, D7; Dynamo
//! §4.5).
//!
//! The coordinator is a home of the key, or a stand-in when no home can be reached. It writes its own copy, sends the
//! whole record to the other homes, and answers once W copies are synced, its own among them. A blind write that meets
//! unknown siblings supersedes them in a second fan-out. So a later plain write always replaces an earlier acknowledged
//! one, whatever the clocks say.

pub(crate) mod answer;
pub(crate) mod ask;
pub(crate) mod begin;
mod dot;
pub(crate) mod load;
pub(crate) mod retry;
pub(crate) mod second_fan_out;
pub(crate) mod version;

use alloc::vec::Vec;
use bytes::Bytes;

use crate::coordinators::leave_hints::{MissedHomes, next_retry_us};
use crate::coordinators::put::ask::is_sloppy;
use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::origin::Origin;
use crate::replica::disk::sync_queue::SyncWaiter;
use crate::replica::hints::Role;
use crate::replica::parts::Parts;
use crate::replica::rows::copies::LocalCopy;
use crate::replica::step::Step;
use crate::stand_ins::StandIns;
use crate::types::bucket::{BucketSettings, Versioning};
use crate::types::content::Content;
use crate::types::context::Context;
use crate::types::ids::{Dot, NodeId, RequestId, Tick};
use crate::types::invariant::invariant;
use crate::types::paxos::round_tick;
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::quorum::{QuorumState, Tally, Vote};
use crate::types::record::{Record, Sibling};
use crate::types::response_times::DiskWork;
use crate::types::storage::{Batch, WriteSeq};
use crate::wire::fault::{refused_write, timed_out_write, unchanged, unknown, write_fault};
use crate::wire::load::{KeyRows, Load};
use crate::wire::message::{Message, MultipartRow, OpId, RecordCopy, Refusal, WriteReceipt};
use crate::wire::operation::{Operation, OperationEvent, Progress};
use crate::wire::request::WriteFault;

pub(crate) use crate::coordinators::put::begin::{IncomingPut, NotBegun};

/// A put with an outdated context is refused if it would leave more siblings than this (rule D4).
const SIBLINGS_MAX: usize = 100;

/// The coordinator of one plain put or delete.
pub(crate) struct PutOp {
    id: OpId,
    request: PutRequest,
    place: Place,
    /// Whether this node holds its copy as a home or as a stand-in.
    role: Role,
    sibling: OwnSibling,
    /// What this write has seen, its own dot included: the client's context, or that of this node's
    /// copy.
    own_context: Context,
    /// The record that is sent to the homes.
    copy: RecordCopy,
    /// The context that each replica has reported after storing the put.
    clocks: Vec<(NodeId, Context)>,
    phase: Phase,
    fan_out: FanOut,
    /// The first refusal by any node. The client gets it as the error if the quorum becomes unreachable.
    refusal: Option<Refusal>,
    /// The highest tick that homes have seen among the key's other versions (rule V3).
    above: Tick,
    /// Tracks the homes that need hints. Set once a write to a sloppy bucket is acknowledged (rule H4).
    missed: Option<MissedHomes>,
}

/// The parameters and the deadline of a client's put.
struct PutRequest {
    origin: Origin,
    id: RequestId,
    settings: BucketSettings,
    /// Whether another node may have begun this write, so that no error may claim that nothing has changed.
    may_have_begun: bool,
    /// Whether the client gave no context, and so wants to replace all existing siblings (rule D4).
    is_blind: bool,
    /// Whether the write is a job's expiry, which deletes only the siblings that the job has read (rule D6).
    is_expiry: bool,
    /// Set for a write whose dot does not come from the clock: a removal, a lifecycle job's marker, or an import.
    fixed_dot: Option<Dot>,
    /// Whether a removal gets a client's mark, because the bucket is being imported. A plain removal has no tick, so
    /// the import needs that mark to tell a client's removal from its own (rule M3).
    marks_removal: bool,
    /// Whether the write must rank above all other versions of its key (rule V3).
    becomes_current: bool,
    /// Whether the client waits for every home, not only for W.
    waits_for_all: bool,
    /// The rows of a multipart upload that must be stored atomically with this write.
    multipart: Vec<MultipartRow>,
    /// The causal context that the client sent with the put.
    given: Context,
    /// When the client sent the write, in Unix milliseconds.
    content_ms: u64,
    /// The highest tick with which other homes may have stored this write. Zero if no other home had a go-ahead.
    granted_up_to: Tick,
    begun_us: u64,
    deadline_us: u64,
}

impl PutRequest {
    /// Refuses a put that this node has not written. After another node's attempt the outcome is unknown, unless the
    /// version is locked: a locked version also wins the merge against that attempt's removal (rule V2).
    fn refuse(&self, step: &mut CoordinatorStep<'_>, fault: WriteFault) -> NotBegun {
        let is_unknown = self.may_have_begun && !matches!(fault, WriteFault::Unmet(_));
        let answer = if is_unknown { unknown(fault) } else { unchanged(fault) };
        self.origin.answer(step, answer);
        NotBegun::Answered
    }
}

/// The sibling that this write makes, or that an earlier attempt at it has made.
struct OwnSibling {
    /// The id of the request, with the nonce of this attempt (rule D7).
    request: RequestId,
    dot: Dot,
    content: Content,
    body: Bytes,
}

/// The phase of a put's coordinator.
enum Phase {
    /// The put is waiting for W nodes to store its record.
    Writing {
        /// How many further fan-outs the put has made because homes held unknown siblings (rule D4).
        fan_outs_above: u8,
        /// Whether the put must end with this fan-out, even if homes report unknown siblings.
        is_last_fan_out: bool,
    },
    /// An earlier attempt at the put took effect, and has been overwritten since. The put writes nothing new, and only
    /// makes sure that W homes have the newer record (rule D7).
    Settling,
    /// The client has its answer, and the put keeps running only to reach slow homes.
    Answered,
}

/// One sending of the write to the nodes that are to store it, with their replies.
struct FanOut {
    tally: Tally,
    stand_ins: StandIns,
    /// When this fan-out first sent the write.
    asked_us: u64,
    /// How many batches must still be synced before this node's copy counts towards W.
    own_waits: u8,
    /// The batch in which this node has written the put's new dot.
    dot_written_in: WriteSeq,
    /// The merged contexts of homes that hold writes outside `own_context`. If set, a second fan-out may follow.
    beyond: Option<Context>,
    /// Homes that hold the write but are refilling a lost disk, and so do not count as homes (rule S2).
    abstaining: Vec<NodeId>,
    /// Homes whose copy is damaged and under repair.
    repairing: Vec<NodeId>,
}

impl FanOut {
    const fn new(tally: Tally, stand_ins: StandIns, asked_us: u64) -> Self {
        Self {
            tally,
            stand_ins,
            asked_us,
            own_waits: 0,
            dot_written_in: WriteSeq(0),
            beyond: None,
            abstaining: Vec::new(),
            repairing: Vec::new(),
        }
    }
}

impl PutOp {
    const fn is_answered(&self) -> bool {
        matches!(self.phase, Phase::Answered)
    }

    const fn is_settling(&self) -> bool {
        matches!(self.phase, Phase::Settling)
    }

    /// Gives the put a new operation id for the next fan-out, so that late replies to the last one are dropped.
    fn begin_fan_out(&mut self, step: &mut CoordinatorStep<'_>) {
        self.id = step.new_op();
        self.fan_out.own_waits = 0;
    }

    /// Delays counting this node's copy towards W until batch `seq` and all earlier awaited batches are synced.
    fn wait_for_own(&mut self, step: &mut CoordinatorStep<'_>, seq: WriteSeq) {
        self.fan_out.own_waits = self.fan_out.own_waits.saturating_add(1);
        step.disk_mut().wait(seq, SyncWaiter::OwnCopy(self.id));
    }

    fn own_sibling(&self) -> Sibling {
        Sibling {
            dot: self.sibling.dot,
            request: self.sibling.request,
            content: self.sibling.content.clone(),
        }
    }

    /// Fails a plain write of the null version that could replace a locked sibling, or be dropped by its fence (rule V8).
    fn refuse_if_fenced(
        &mut self,
        step: &mut CoordinatorStep<'_>,
        held: &Record,
        own: &Context,
    ) -> Result<(), NotBegun> {
        let (buckets, settings) = (step.buckets(), &self.request.settings);
        // Recheck the settings: since the first fan-out, this node may have answered the read that precedes a lock.
        let is_stale = self.place.version.is_null()
            && buckets.knows_lock(settings.id, settings.version)
            && buckets
                .refuse_if_versioning_changed(settings.id, settings.version)
                .is_err();
        // Only an import passes the lock fence, if its receiver has read the fenced record and checked the lock.
        let is_fenced = if own.has_lock_fence() {
            settings.versioning != Versioning::Locked || self.request.fixed_dot.is_none() || self.request.is_expiry
        } else {
            held.context().has_lock_fence()
        };
        if is_stale || is_fenced {
            self.fail(step, WriteFault::SettingsChanged);
            return Err(NotBegun::Answered);
        }
        Ok(())
    }

    /// Writes this node's copy with a new dot.
    fn write_own(
        &mut self,
        step: &mut CoordinatorStep<'_>,
        before: Option<LocalCopy>,
        mut own: Context,
    ) -> Result<(), NotBegun> {
        let mut after = before.clone().unwrap_or_default();
        self.refuse_if_fenced(step, &after.record, &own)?;
        self.sibling.dot = self.new_dot(step, &mut after, &mut own)?;
        if self.place.version.is_null() {
            after.record.put(&own, self.own_sibling());
            let may_go = |old: &Sibling| old.is_covered_by(&own) || old.dot.is_imported() || own.has_lock_fence();
            invariant!(
                step,
                (before.iter().flat_map(|copy| copy.record.siblings()))
                    .all(|old| after.record.find(old.dot).is_some() || may_go(old)),
                "rule D3: a put replaces only the siblings that it has seen"
            );
            if step.is_planted(Planted::ImportedSiblingKept) {
                let siblings = [after.record.siblings(), &[self.own_sibling()]].concat();
                after.record = Record::from_parts(after.record.context().clone(), siblings);
            }
        } else {
            after.record.merge(&self.version_record());
            own = Context::new();
        }
        if !self.request.is_blind && after.record.sibling_count() > SIBLINGS_MAX {
            return Err(self.request.refuse(step, WriteFault::TooManySiblings));
        }
        let before_record = before.map(|copy| copy.record);
        let kept = after
            .record
            .siblings()
            .iter()
            .filter(|sibling| sibling.dot != self.sibling.dot);
        let bodies = step.rows().read_bodies_in(self.role.held().bodies(), &self.place, kept);
        let mut bodies = bodies.map_err(|_| NotBegun::Damaged)?;
        if !self.sibling.body.is_empty() {
            bodies.push((self.sibling.dot, self.sibling.body.clone()));
        }
        let mut batch = Batch::default();
        step.rows_mut()
            .merge_multipart_rows(&self.request.multipart, &mut batch)
            .map_err(|_| NotBegun::Damaged)?;
        let written =
            step.hints_mut()
                .write_held(&self.place, &self.role, before_record.as_ref(), &after, &bodies, batch);
        let seq = written.map_err(|_| NotBegun::Damaged)?;
        self.fan_out.dot_written_in = seq;
        self.own_context = own;
        self.own_context.add(self.sibling.dot);
        self.clocks = alloc::vec![(step.me(), after.record.context().clone())];
        self.copy = if step.disk().trust().is_confirmed() {
            RecordCopy {
                record: after.record,
                bodies,
            }
        } else {
            self.alone(after.record, bodies)
        };
        if step.is_planted(Planted::AnswerBeforeOwnSync) {
            step.io_mut().own_synced.push(self.id);
        } else {
            self.wait_for_own(step, seq);
        }
        Ok(())
    }

    /// Reduces the record to this put's own sibling, for a node whose disk may be an old copy. The other homes may have
    /// deleted and forgotten the remaining siblings, and must not get them back (rule S1).
    fn alone(&self, record: Record, bodies: Vec<(Dot, Bytes)>) -> RecordCopy {
        let mut alone = Record::new();
        if !self.place.version.is_null() {
            alone = self.version_record();
        } else if let Some(sibling) = record.find(self.sibling.dot) {
            alone.put(&self.own_context, sibling.clone());
        } else {
            // The record lacks this put's sibling if that is an imported one which a higher one superseded (rule M2).
            alone.put(&self.own_context, self.own_sibling());
        }
        let bodies = bodies.into_iter().filter(|(dot, _)| *dot == self.sibling.dot).collect();
        RecordCopy { record: alone, bodies }
    }

    /// Renews the go-ahead, so the node that forwarded this write gives it to no other home (rule D7).
    fn say_still_at_it(&self, step: &mut CoordinatorStep<'_>) {
        if let Origin::Forwarded { up_to, .. } = self.request.origin
            && !self.is_answered()
        {
            self.request.origin.request_go_ahead(step, self.id, up_to);
        }
    }

    /// Checks the put's quorum, and then answers the client, begins another fan-out, or keeps waiting.
    fn judge(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if !self.is_answered() {
            if self.fan_out.tally.verdict() == QuorumState::Unreachable {
                self.ask_abstaining(step);
            }
            if self.fan_out.tally.verdict() == QuorumState::Unreachable {
                self.wait_for_repair();
            }
            match self.fan_out.tally.verdict() {
                // Wait for the local sync: a spare's or former home's copy is uncounted but must be durable (rule Q1).
                QuorumState::Met if self.awaits_uncounted_copy(step) => {}
                QuorumState::Met if self.wants_second_fan_out(step) => return self.begin_second_fan_out(step),
                QuorumState::Met if self.is_settling() && self.replacement_is_behind() => {
                    return self.fail(step, timed_out_write(&self.fan_out.tally));
                }
                QuorumState::Met if !self.request.waits_for_all || self.fan_out.tally.is_settled() => {
                    self.answer_done(step)
                }
                QuorumState::Met | QuorumState::Pending => {}
                QuorumState::Unreachable => {
                    let fault = refused_write(&self.fan_out.tally, self.refusal);
                    self.answer(step, unknown(fault));
                }
            }
        }
        self.leave_hints(step, false);
        // After the answer, keep resending the write to slow homes until they confirm it or the deadline passes.
        if self.is_answered() && self.fan_out.tally.is_settled() {
            Progress::Done
        } else {
            self.next_wake(step)
        }
    }

    fn awaits_uncounted_copy(&self, step: &CoordinatorStep<'_>) -> bool {
        self.fan_out.own_waits > 0 && self.fan_out.tally.get(step.me()).is_none()
    }

    fn next_wake(&self, step: &CoordinatorStep<'_>) -> Progress {
        Progress::Until(next_retry_us(step, self.missed.as_ref()).min(self.request.deadline_us))
    }

    fn note(&mut self, step: &CoordinatorStep<'_>, from: NodeId, result: Result<WriteReceipt, Refusal>) {
        match result {
            // Count the reply as a refusal, because the replica's lock fence has dropped this write (rule V8).
            Ok(written) if written.context.has_lock_fence() && !self.copy.record.context().has_lock_fence() => {
                self.note(step, from, Err(Refusal::SettingsChanged));
            }
            Ok(written) => {
                // Count the reply only if it covers all homes that the sender now stands in for. It may be outdated.
                if usize::from(written.stands_for) >= self.fan_out.stand_ins.owed_by(from).len() {
                    self.fan_out.stand_ins.count_stored(step, &mut self.fan_out.tally, from);
                }
                // Stop further fan-outs if the home's context shows that a later Paxos round has replaced this put.
                if written.beyond.is_none()
                    && written.higher.is_none()
                    && round_tick(&written.context) > self.sibling.dot.tick
                {
                    self.write_no_more();
                }
                self.clocks.retain(|(node, _)| *node != from);
                self.clocks.push((from, written.context));
                if let Some(beyond) = written.beyond {
                    self.fan_out.beyond.get_or_insert_default().merge(&beyond);
                }
                if let Some(higher) = written.higher {
                    self.rise_above(higher);
                }
            }
            Err(refusal) => {
                self.fan_out.tally.set(from, Vote::No);
                // Exclude the node, or two refusing stand-ins would replace each other until the deadline.
                self.fan_out.stand_ins.exclude(from);
                self.refusal.get_or_insert(refusal);
            }
        }
    }
}

impl Operation<CoordinatorLayer> for PutOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn straggling_bytes(&self) -> Option<usize> {
        let bodies = self.copy.bodies.iter().map(|(_, body)| body.len());
        self.is_answered().then(|| bodies.sum())
    }

    /// Loads the key's rows again if an event may need them: for a second fan-out, a wider hint, or a new layout.
    fn load(&self, _: &CoordinatorStep<'_>, event: &OperationEvent) -> Load {
        let has_seen_more = match event {
            OperationEvent::Start => return Load::NONE,
            OperationEvent::LayoutChanged => true,
            OperationEvent::Reply(
                _,
                Message::WriteReply {
                    result: Ok(receipt), ..
                },
            ) => receipt.beyond.is_some() || receipt.higher.is_some(),
            _ => false,
        };
        let may_write = has_seen_more || self.fan_out.beyond.is_some();
        if self.role == Role::Home && (self.is_answered() || !may_write) {
            return Load::NONE;
        }
        let load = Load::key(&self.place, KeyRows::ALL).and(Load::multipart(&self.request.multipart));
        load.and(Load::for_current(&self.place, self.request.becomes_current))
    }

    fn start(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.ask_first(step);
        self.judge(step)
    }

    fn reply(&mut self, step: &mut CoordinatorStep<'_>, from: NodeId, message: Message) -> Progress {
        if let Message::GoAheadGrant { up_to, .. } = message {
            self.request.origin.allow(up_to);
        }
        if let Message::WriteReply { result, .. } = message {
            if result.is_ok() && self.fan_out.tally.with(Vote::Asked).any(|home| home == from) {
                step.measure(DiskWork::RecordWrite, from, self.fan_out.asked_us);
            }
            let may_help = is_sloppy(&self.request.settings, &self.request.multipart);
            if matches!(result, Err(Refusal::Damaged | Refusal::Abstains)) && !may_help {
                // The home is repairing its copy or disk, and no stand-in may replace it, so the put retries it soon.
                return self.judge(step);
            }
            let is_like_away = matches!(result, Err(Refusal::DiskFull | Refusal::Damaged | Refusal::Abstains));
            if self.fan_out.tally.get(from) == Some(Vote::Asked) {
                match result {
                    Err(Refusal::Abstains) => self.fan_out.abstaining.push(from),
                    Err(Refusal::Damaged) => self.fan_out.repairing.push(from),
                    _ => {}
                }
            }
            let is_passing = matches!(result, Err(Refusal::Overloaded | Refusal::Io));
            self.note(step, from, result);
            if is_like_away || is_passing && !self.fan_out.tally.may_have_zones() {
                // A home that is full or has a damaged copy is treated as down, so a stand-in gets the write.
                self.ask_stand_ins(step, Vote::No);
                // The refusing node may itself be the stand-in for a home that is down, so replace such stand-ins too.
                self.ask_stand_ins(step, Vote::Down);
            }
        }
        self.judge(step)
    }

    fn own_synced(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.fan_out.own_waits = self.fan_out.own_waits.saturating_sub(1);
        if self.fan_out.own_waits == 0 {
            step.measure(DiskWork::RecordWrite, step.me(), self.fan_out.asked_us);
            self.fan_out.tally.set(step.me(), Vote::Yes);
        }
        self.judge(step)
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if step.now().mono_us >= self.request.deadline_us {
            if self.is_answered() {
                self.leave_hints(step, true);
                return Progress::Done;
            }
            if self.fan_out.tally.verdict() == QuorumState::Met
                && !self.wants_second_fan_out(step)
                && !self.awaits_uncounted_copy(step)
            {
                self.answer_done(step);
                self.leave_hints(step, true);
                return Progress::Done;
            }
            return self.fail(step, timed_out_write(&self.fan_out.tally));
        }
        if !self.is_answered() && self.wants_second_fan_out(step) && self.fan_out.tally.verdict() == QuorumState::Met {
            return self.begin_second_fan_out(step);
        }
        if step.now().mono_us >= self.request.begun_us.midpoint(self.request.deadline_us)
            && !step.is_in_transit(self.id)
            && self.fan_out.tally.do_without_second_zone()
        {
            return self.judge(step);
        }
        self.replace_late(step);
        self.leave_hints(step, false);
        self.ask_all(step);
        self.say_still_at_it(step);
        self.next_wake(step)
    }

    fn layout_changed(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if self.is_answered() {
            self.leave_hints(step, true);
            return Progress::Done;
        }
        if let Some(fault) = begin::too_late(step, &self.sibling.content, self.request.content_ms) {
            return self.fail(step, fault);
        }
        match self.ask_new_homes(step) {
            Ok(()) => self.judge(step),
            Err(refusal) => self.fail(step, write_fault(refusal)),
        }
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, node: NodeId) -> Progress {
        self.fan_out.tally.set(node, Vote::Down);
        self.ask_stand_ins(step, Vote::Down);
        self.judge(step)
    }
}

//! The Paxos proposer of one key: runs prepare and accept, round after round, until no write waits (rule C1).
//!
//! **Invariants**: a ballot has one proposal. Votes count only for `vote_life_ms` after they were requested, and a home
//! that has lost its registers waits longer than that before it votes again (rule C6).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::coordinators::round::commit::CommitOp;
use crate::coordinators::round::decide::{Decision, Draft};
use crate::coordinators::round::write::RoundWrite;
use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::replica::parts::Parts;
use crate::replica::step::{About, Step};
use crate::types::fingerprint::Digest;
use crate::types::ids::NodeId;
use crate::types::invariant::invariant;
use crate::types::paxos::Ballot;
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::quorum::{QuorumState, Tally, Vote, majority};
use crate::types::random::SeededRandom;
use crate::types::version::VersionQuestion;
use crate::wire::fault::{timed_out_write, unchanged, write_fault};
use crate::wire::load::{KeyRows, Load};
use crate::wire::message::{Message, OpId, RecordCopy, Refusal};
use crate::wire::operation::{Operation, Progress, RESEND_MS};
use crate::wire::request::{WantedBodies, WriteFault};
use crate::wire::round_message::{PrepareReply, RoundId, RoundReply, RoundRequest};

/// The most writes that one round decides.
const BATCH_MAX: usize = 64;
/// The longest backoff after a proposer has met a higher ballot, in microseconds.
const BACKOFF_US_MAX: u64 = 1_000_000;
/// The fixed backoff exponent of a round that only finishes an earlier proposal. Such a round ends after one backoff,
/// and a waiting read starts a new round, so its backoff cannot grow. Without a long backoff, homes that all finish the
/// same proposal would outbid each other for as long as reads arrive.
const FINISHING_DOUBLINGS: u32 = 3;
/// How long a round waits for this node's disk to load the key, in microseconds.
const LOAD_WAIT_US: u64 = 200_000;
/// How long a proposer sleeps after homes that are starting or repairing have refused a round, in milliseconds.
const REFUSED_PAUSE_MS: u64 = 200;
/// How often a round is tried while homes abstain or repair. The retries outlast a home's wait after a start (rule S1).
const REFUSED_MAX: u32 = 30;

pub(super) struct ProposeOp {
    id: OpId,
    place: Place,
    n: u8,
    /// The writes of the present round. An entry is `None` if its write has failed, or is suspended for a whole read.
    batch: Vec<Option<RoundWrite>>,
    /// The prepare or accept request that the homes are being sent. `None` while the proposer sleeps.
    ask: Option<RoundRequest>,
    tally: Tally,
    refusal: Option<Refusal>,
    /// This node's copy of the key when the prepare was sent.
    own: RecordCopy,
    promises: Vec<PrepareReply>,
    /// What the Paxos prepare asks the homes about the key's versions. Each repeated prepare extends the query.
    question: Option<VersionQuestion>,
    /// The decision for each write in `batch`, once the proposal is made.
    decisions: Vec<Option<Decision>>,
    /// When the round or its earliest whole read began, in Unix milliseconds. No record in it was read earlier (rule G2).
    content_ms: u64,
    prepared_us: u64,
    asked_us: u64,
    wake_us: u64,
    /// How many consecutive rounds have met a higher ballot.
    outbid: u32,
    /// How many consecutive rounds have failed because too many homes refused.
    refused: u32,
    /// Whether a Paxos prepare was sent. The first is sent even if no write waits, to finish an earlier proposal.
    has_prepared: bool,
    /// Whether the proposer sleeps because it waits for the key's rows to load.
    is_loading: bool,
}

impl ProposeOp {
    pub(super) fn new(step: &mut CoordinatorStep<'_>, place: Place, n: u8) -> Self {
        Self {
            id: step.new_op(),
            tally: step.voters(&place, n),
            place,
            n,
            batch: Vec::new(),
            ask: None,
            refusal: None,
            own: RecordCopy::default(),
            promises: Vec::new(),
            question: None,
            decisions: Vec::new(),
            content_ms: 0,
            prepared_us: 0,
            asked_us: 0,
            wake_us: 0,
            outbid: 0,
            refused: 0,
            has_prepared: false,
            is_loading: false,
        }
    }

    fn queue<'s>(&self, step: &'s mut CoordinatorStep<'_>) -> &'s mut VecDeque<RoundWrite> {
        step.coordinators.rounds.queues.entry(self.place.clone()).or_default()
    }

    /// Fails each write of this round or of the key's queue for which `fault_of` returns an error.
    fn fail(&mut self, step: &mut CoordinatorStep<'_>, fault_of: impl Fn(&RoundWrite) -> Option<WriteFault>) {
        let mut queue = core::mem::take(self.queue(step));
        let mut fails = |write: &RoundWrite| {
            let Some(fault) = fault_of(write) else { return false };
            step.coordinators.rounds.waiting -= 1;
            write.fail(step, fault);
            true
        };
        for write in &mut self.batch {
            write.take_if(|write| fails(write));
        }
        queue.retain(|write| !fails(write));
        *self.queue(step) = queue;
    }

    /// Fails the waiting writes whose deadline has passed, or whose settings predate a change of versioning (rule V4).
    fn fail_overdue(&mut self, step: &mut CoordinatorStep<'_>) {
        let changed_in = step.buckets().versioning_changed_in(self.place.bucket);
        if changed_in > 0 {
            self.fail(step, |write| {
                (write.put.settings.version < changed_in).then_some(WriteFault::SettingsChanged)
            });
        }
        let (now_us, timed_out, was_outbid) = (step.now().mono_us, timed_out_write(&self.tally), self.outbid > 0);
        self.fail(step, |write| {
            (write.deadline_us <= now_us).then(|| {
                if was_outbid && !write.is_proposed {
                    WriteFault::Contended
                } else {
                    timed_out.clone()
                }
            })
        });
    }

    /// Fails the writes that need more homes than can take part.
    fn fail_unavailable(&mut self, step: &mut CoordinatorStep<'_>) {
        let down: Vec<NodeId> = self.tally.with(Vote::Down).chain(self.tally.with(Vote::No)).collect();
        let (votes, layout) = (self.tally.clone(), step.config().layout.clone());
        self.fail(step, |write| {
            let tally = votes.needing(write.w(&layout));
            let (reached, needed) = (tally.possible(), tally.needed());
            (reached < needed).then(|| WriteFault::Unavailable {
                needed: needed as u8,
                reached: reached as u8,
                down: down.clone(),
            })
        });
    }

    /// Begins the next round if a write waits for one.
    fn next_round(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.fail_overdue(step);
        if self.outbid > 0 {
            self.yield_to_better_proposer(step);
        }
        if !self.has_prepared || self.batch.iter().any(Option::is_some) || !self.queue(step).is_empty() {
            return self.prepare(step);
        }
        step.coordinators.rounds.queues.remove(&self.place);
        Progress::Done
    }

    /// Forwards the waiting writes to a better proposer. The key's first home gets all new writes, and a busy proposer
    /// wins every contest, so writes that came here before that home was first, or while it was away, would starve.
    fn yield_to_better_proposer(&mut self, step: &mut CoordinatorStep<'_>) {
        let homes = step.better_proposers(&self.place, self.n);
        if homes.is_empty() {
            return;
        }
        let queue = core::mem::take(self.queue(step));
        let waiting = self.batch.drain(..).flatten().chain(queue);
        let (forwarded, kept): (VecDeque<_>, _) = waiting.partition(RoundWrite::may_be_forwarded);
        *self.queue(step) = kept;
        step.coordinators.rounds.waiting -= forwarded.len();
        forwarded.into_iter().for_each(|write| write.forward(step, &homes));
    }

    fn prepare(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let rows = KeyRows {
            bodies: WantedBodies::All,
            ..KeyRows::ROUNDS
        };
        let load = Load::key(&self.place, rows);
        let is_loaded = step.take_loaded(&load);
        // A round can do without this node's copy, so it waits for the disk only once, and briefly.
        if !core::mem::take(&mut self.is_loading) && !is_loaded && !step.is_disk_stalled() {
            let paused = self.pause(step, LOAD_WAIT_US);
            step.load_for(self.id, load);
            self.is_loading = true;
            return paused;
        }
        self.has_prepared = true;
        self.tally = step.voters(&self.place, self.n);
        self.fail_unavailable(step);
        if self.tally.verdict() == QuorumState::Unreachable {
            return self.next_round(step);
        }
        self.batch.retain(Option::is_some);
        let queue = self.queue(step);
        let taken = queue.len().min(BATCH_MAX - self.batch.len());
        self.batch.extend(queue.drain(..taken).map(Some));

        let (own, known) = is_loaded.then(|| self.read_own(step)).flatten().unzip();
        self.own = own.unwrap_or_default();
        self.promises.clear();
        for write in self.batch.iter().flatten().filter(|write| write.needs_versions()) {
            self.question.get_or_insert_default().ask(write.version);
        }
        (self.content_ms, self.prepared_us) = (step.now().wall_ms, step.now().mono_us);
        let prepare = RoundRequest::Prepare {
            round: RoundId {
                place: self.place.clone(),
                n: self.n,
                ballot: if is_loaded {
                    step.new_ballot(&self.place)
                } else {
                    step.ballot_above(Ballot::default())
                },
            },
            known,
            requests: self
                .batch
                .iter()
                .flatten()
                .flat_map(|write| write.closing_receipt().into_iter().chain([write.receipt]))
                .collect(),
            adds_data: self.batch.iter().flatten().any(|write| write.adds_data),
            versions: self.question.clone(),
        };
        self.ask_homes(step, prepare)
    }

    fn read_own(&self, step: &CoordinatorStep<'_>) -> Option<(RecordCopy, Digest)> {
        if step.disk().abstains() || self.tally.get(step.me()).is_none() {
            return None;
        }
        let (copy, digest) = step.rows().read_copy_and_digest(&self.place).ok()??;
        let bodies = step
            .rows()
            .read_bodies(&self.place, &copy.record, WantedBodies::All)
            .ok()?;
        Some((
            RecordCopy {
                record: copy.record,
                bodies,
            },
            digest,
        ))
    }

    /// Sends a request to the homes under a new operation id, so that late replies to the last one are dropped.
    fn ask_homes(&mut self, step: &mut CoordinatorStep<'_>, ask: RoundRequest) -> Progress {
        (self.id, self.ask, self.refusal) = (step.new_op(), Some(ask), None);
        self.asked_us = step.now().mono_us;
        self.send(step);
        self.judge(step)
    }

    /// The oldest version of the bucket's settings among the writes of this round, or 0.
    fn oldest_settings(&self) -> u64 {
        let writes = self.batch.iter().flatten();
        writes.map(|write| write.put.settings.version).min().unwrap_or(0)
    }

    fn send(&mut self, step: &mut CoordinatorStep<'_>) {
        let Some(ask) = &self.ask else { return };
        let about = About {
            settings_version: self.oldest_settings(),
            ..About::as_of(self.content_ms)
        };
        for home in self.tally.with(Vote::Asked) {
            step.acceptor_mut().ask_home(home, self.id, ask, about);
        }
        let mut queue = core::mem::take(self.queue(step));
        for write in self.batch.iter_mut().flatten().chain(&mut queue) {
            write.origin.renew_go_ahead(step, self.id);
        }
        *self.queue(step) = queue;
        self.wake_us = step.now().after_ms(RESEND_MS);
    }

    fn judge(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if self.ask.is_none() {
            return Progress::Until(self.wake_us);
        }
        if step.now().mono_us > self.asked_us + step.config().vote_life_ms() * 1_000
            || step.is_outlived(self.content_ms)
        {
            return self.next_round(step);
        }
        match self.tally.verdict() {
            QuorumState::Pending => Progress::Until(self.wake_us),
            QuorumState::Unreachable => self.lacks_majority(step),
            QuorumState::Met => match self.ask.take() {
                Some(RoundRequest::Prepare { round, .. }) => self.propose(step, round),
                Some(RoundRequest::Accept(round, proposal)) => {
                    invariant!(
                        step,
                        self.has_majority(step),
                        "rule C1: a majority of the present homes chooses"
                    );
                    let decided = self.take_decided(step);
                    CommitOp::spawn(step, round, proposal, decided, self.content_ms);
                    step.coordinators.rounds.stats.chosen += 1;
                    (self.outbid, self.refused) = (0, 0);
                    // Send the next prepare right after the commit, so that both share a sync.
                    self.next_round(step)
                }
                _ => self.next_round(step),
            },
        }
    }

    fn propose(&mut self, step: &mut CoordinatorStep<'_>, round: RoundId) -> Progress {
        self.fail_overdue(step);
        invariant!(
            step,
            self.has_majority(step) && self.promises.len() == self.tally.count(Vote::Yes),
            "rule C1: a proposal rests on the promises of a majority of the present homes"
        );
        invariant!(
            step,
            self.promises
                .iter()
                .all(|promise| promise.acceptor.state.promised == round.ballot),
            "rule C1: all promises are for the ballot of the proposal"
        );
        let (own, promises) = (core::mem::take(&mut self.own), core::mem::take(&mut self.promises));
        // Use the earlier clock reading, so that a jump during the round stays out of the ticks (rule S4). A clock that
        // was far ahead all along gets no further, because it finds all promises expired.
        let now_ms = self.content_ms.min(step.now().wall_ms);
        let mut draft = Draft::new(step, own, promises, self.question.take().unwrap_or_default(), now_ms);
        self.decisions.clear();
        for write in &mut self.batch {
            if write.as_ref().is_some_and(|write| !draft.can_decide(write)) {
                break;
            }
            if let Some(write) = write.take_if(|write| draft.awaits_whole_read(step, write)) {
                write.begin_whole_read(step);
            }
            if let Some(read) = write.as_ref().and_then(|write| write.whole_read.as_ref()) {
                self.content_ms = self.content_ms.min(read.begun_ms);
            }
            let decision = write.as_ref().map(|write| draft.decide(step, write));
            // A gap in a whole read is no decision. It leaves no receipt, so an earlier attempt may still succeed.
            if let Some(Err(fault @ WriteFault::Unavailable { .. })) = &decision
                && let Some(write) = write.take()
            {
                step.coordinators.rounds.waiting -= 1;
                write.fail(step, fault.clone());
            }
            if let Some(write) = write {
                write.is_proposed = true;
            }
            self.decisions.push(decision);
        }
        self.question = draft.missing_versions();
        if self.question.is_some() {
            // Clear `has_prepared`, so that the prepare is retried after a backoff even if no write is waiting.
            self.has_prepared = false;
            return self.prepare(step);
        }
        if step.is_planted(Planted::RefusalWithoutAccept)
            && self.decisions.iter().flatten().all(Result::is_err)
            && !self.decisions.is_empty()
        {
            for (write, decision) in self.take_decided(step) {
                decision
                    .err()
                    .into_iter()
                    .for_each(|fault| write.origin.answer(step, unchanged(fault)));
            }
            return self.next_round(step);
        }
        self.tally = step.voters(&self.place, self.n);
        self.ask_homes(step, RoundRequest::Accept(round, draft.into_proposal()))
    }

    fn has_majority(&self, step: &CoordinatorStep<'_>) -> bool {
        step.layout()
            .has_quorum(&self.tally, self.place.partition, self.place.copies(self.n), majority)
    }

    fn take_decided(&mut self, step: &mut CoordinatorStep<'_>) -> Vec<(RoundWrite, Decision)> {
        let pairs = self.batch.iter_mut().zip(self.decisions.drain(..));
        let decided: Vec<_> = pairs
            .filter_map(|(write, decision)| write.take().zip(decision))
            .collect();
        step.coordinators.rounds.waiting -= decided.len();
        decided
    }

    fn lacks_majority(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.refused += 1;
        let adds_data = matches!(self.ask, Some(RoundRequest::Prepare { adds_data: true, .. }));
        match self.refusal {
            // Retry after a pause, because the homes have just started or are repairing their copies.
            Some(Refusal::Abstains | Refusal::Damaged) if self.refused < REFUSED_MAX => {
                return self.pause(step, REFUSED_PAUSE_MS * 1_000);
            }
            Some(Refusal::DiskFull) if adds_data => {
                self.fail(step, |write| write.adds_data.then_some(WriteFault::DiskFull))
            }
            None | Some(Refusal::Abstains) => self.fail_unavailable(step),
            Some(Refusal::SettingsChanged) => {
                let oldest = self.oldest_settings();
                self.fail(step, |write| {
                    (write.put.settings.version <= oldest).then_some(WriteFault::SettingsChanged)
                });
            }
            Some(refusal) => self.fail(step, |_| Some(write_fault(refusal))),
        }
        self.next_round(step)
    }

    /// Backs off after a higher ballot, for a random multiple of this phase's duration, so the rival can finish.
    fn back_off(&mut self, step: &mut CoordinatorStep<'_>, higher: Ballot) -> Progress {
        let rounds = &mut step.coordinators.rounds;
        rounds.ballot_number = rounds.ballot_number.max(higher.number);
        rounds.stats.outbid += 1;
        self.outbid += 1;
        let (since_us, doublings) = if self.batch.is_empty() {
            (self.prepared_us, FINISHING_DOUBLINGS)
        } else {
            (self.asked_us, self.outbid.min(10))
        };
        let took_us = (step.now().mono_us - since_us).clamp(2_000, BACKOFF_US_MAX);
        let bound_us = (took_us << doublings).min(BACKOFF_US_MAX);
        let pause_us = SeededRandom::new(step.config().gossip_seed ^ self.id.0).below(bound_us as u32);
        self.pause(step, pause_us.into())
    }

    fn pause(&mut self, step: &mut CoordinatorStep<'_>, pause_us: u64) -> Progress {
        (self.id, self.ask, self.wake_us) = (step.new_op(), None, step.now().after_us(pause_us));
        Progress::Until(self.wake_us)
    }
}

impl Operation<CoordinatorLayer> for ProposeOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.prepare(step)
    }

    fn reply(&mut self, step: &mut CoordinatorStep<'_>, from: NodeId, message: Message) -> Progress {
        if let Message::RoundReply { result, .. } = message
            && self.tally.get(from) == Some(Vote::Asked)
        {
            match result {
                Ok(RoundReply::Outbid(higher)) => return self.back_off(step, higher),
                Ok(RoundReply::Promised(promise)) => {
                    self.promises.push(*promise);
                    self.tally.set(from, Vote::Yes);
                }
                Ok(RoundReply::Stored) => self.tally.set(from, Vote::Yes),
                Ok(RoundReply::Page(_)) => {}
                Err(refusal) => {
                    self.refusal.get_or_insert(refusal);
                    self.tally.set(from, Vote::No);
                }
            }
        }
        self.judge(step)
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        // Begin a new round if a home has returned, so that this home can vote too.
        let has_returned = self.tally.with(Vote::Down).any(|home| step.is_up(home));
        if self.ask.is_none() || has_returned {
            return self.next_round(step);
        }
        self.fail_overdue(step);
        step.note_unanswered(&self.tally.asked(), self.asked_us);
        for home in self.tally.with(Vote::No).collect::<Vec<_>>() {
            self.tally.ask_again(home);
        }
        self.send(step);
        self.judge(step)
    }

    fn layout_changed(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.next_round(step)
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, node: NodeId) -> Progress {
        self.tally.set(node, Vote::Down);
        self.judge(step)
    }
}

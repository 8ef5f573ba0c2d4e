//! Reads of strict buckets (rule C5): a home delays its reply until the rounds that were unfinished there when the read
//! arrived are committed.
//!
//! A value that any client has seen was accepted by a majority, and a strict read asks a majority. So one of the read's
//! homes has the value in its record, or waits for it. Gets and listings need nothing else, and cost the same as plain
//! ones while no write is in flight.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::coordinators::round::poll_after_us;
use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::origin::Origin;
use crate::replica::acceptor::AwaitedRound;
use crate::replica::parts::Parts;
use crate::replica::serve::loads::load_for_request;
use crate::replica::serve::serve;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::paxos::Ballot;
use crate::types::quorum::{QuorumState, Tally, Vote};
use crate::types::reserved::SALVAGE_READ;
use crate::wire::load::{KeyRows, Load};
use crate::wire::message::{Envelope, Message, OpId, Refusal};
use crate::wire::operation::{Operation, Progress};
use crate::wire::request::{Answer, ClientRequest, ReadFault, Request};

/// After a read has waited this long for a round, this home finishes the round itself, as its proposer may be gone.
const FINISH_AFTER_US: u64 = 200_000;
/// The round trips that are added where members are far. A commit comes two after its prepare, and one is a margin.
const FINISH_AFTER_ROUND_TRIPS: u64 = 3;
/// The limit of that sum. It leaves time for a poll before another member's read is dropped.
const FINISH_AFTER_US_MAX: u64 = 2_000_000;
/// After waiting this long for a round, a read skips this home, which may be at fault, if the other homes suffice.
const SKIP_OWN_AFTER_US: u64 = 1_000_000;
/// How long another member's read may wait here for a round, in milliseconds. That member retries a dropped read.
const QUESTION_MS: u64 = 3_000;

enum WaitingRead {
    /// A read that this node will coordinate, and in which its own copy counts.
    Own(Origin, ClientRequest),
    Member(NodeId, Envelope),
}

struct StrictReadOp {
    id: OpId,
    rounds: Vec<AwaitedRound>,
    read: Option<WaitingRead>,
    begun_us: u64,
    deadline_us: u64,
    /// Where members are far, the ballots that this home had promised for the rounds' keys at the last poll.
    promised: Vec<Option<Ballot>>,
    /// When those ballots last changed, or else when the read began.
    promised_us: u64,
}

impl CoordinatorStep<'_> {
    /// Begins a get or a listing, after waiting for any unfinished rounds that could change its result.
    pub(crate) fn read_after_rounds(&mut self, origin: Origin, request: ClientRequest) {
        let rounds = match &request.what {
            Request::Get(get) if self.acceptor().may_delay_reads(get.settings.id) => self
                .acceptor()
                .unfinished_round(&self.buckets().place(&get.settings, &get.key))
                .into_iter()
                .collect(),
            Request::List(list) if self.acceptor().may_delay_reads(list.settings.id) => {
                self.acceptor().unfinished_rounds(list.settings.id, &list.prefix)
            }
            _ => Vec::new(),
        };
        if rounds.is_empty() {
            return self.begin_read(origin, request, true);
        }
        self.delay(rounds, request.deadline_ms.into(), WaitingRead::Own(origin, request));
    }

    /// Serves a member's request. A read first waits for any unfinished rounds that could change its result.
    pub(crate) fn serve_after_rounds(&mut self, from: NodeId, envelope: Envelope) {
        let mut rounds = match &envelope.message {
            Message::Write(_) => return self.serve_write_after_round(from, envelope),
            // A salvage read waits for no round, because without a majority the round would never end.
            _ if envelope.header.request == SALVAGE_READ => Vec::new(),
            Message::Read {
                place, to_merge: false, ..
            } if self.acceptor().may_delay_reads(place.bucket) => {
                self.acceptor().unfinished_round(place).into_iter().collect()
            }
            Message::List { walk, .. } if self.acceptor().may_delay_reads(walk.bucket) => {
                self.acceptor().unfinished_rounds(walk.bucket, &walk.prefix)
            }
            _ => Vec::new(),
        };
        // Skip the rounds of keys that have moved to other homes. Check on arrival, as the reply counts in this layout.
        rounds.retain(|round| !self.is_former_home(round));
        if rounds.is_empty() {
            return serve(self.replica_mut(), from, envelope);
        }
        self.delay(rounds, QUESTION_MS, WaitingRead::Member(from, envelope));
    }

    /// Whether this node is no longer a home of the round's key. It then keeps its proposal until the handover, but
    /// gets no commit, and no read counts its copy.
    fn is_former_home(&self, round: &AwaitedRound) -> bool {
        self.buckets().is_home(round.place.partition, round.place.bucket) == Some(false)
    }

    fn voters_of(&self, round: &AwaitedRound) -> Option<Tally> {
        Some(self.voters(&round.place, self.buckets().known_n(round.place.bucket)?.n))
    }

    fn delay(&mut self, rounds: Vec<AwaitedRound>, wait_ms: u64, read: WaitingRead) {
        let op = StrictReadOp {
            id: self.new_op(),
            rounds,
            read: Some(read),
            begun_us: self.now().mono_us,
            deadline_us: self.now().after_ms(wait_ms),
            promised: Vec::new(),
            promised_us: self.now().mono_us,
        };
        self.spawned.push(Box::new(op));
    }
}

fn abstain(step: &mut CoordinatorStep<'_>, to: NodeId, read: &Message) {
    let reply = match *read {
        Message::Read { op, .. } => Message::ReadReply {
            op,
            result: Err(Refusal::Abstains),
        },
        Message::List { op, .. } => Message::ListReply {
            op,
            result: Err(Refusal::Abstains),
        },
        _ => return,
    };
    step.reply(to, reply);
}

impl StrictReadOp {
    /// Whether the proposers seem to be gone. Between far members a round takes so long that homes which did not wait
    /// for each new ballot would keep outbidding its proposer and each other (rule Z3).
    fn are_rounds_abandoned(&mut self, step: &CoordinatorStep<'_>) -> bool {
        let now_us = step.now().mono_us;
        let far_us = step.membership().links.farthest_us(|node| step.is_up(node));
        if far_us > 0 {
            let promised_for = |round: &AwaitedRound| Some(step.acceptor().read_state(&round.place).ok()?.promised);
            let promised: Vec<_> = self.rounds.iter().map(promised_for).collect();
            if promised != self.promised {
                (self.promised, self.promised_us) = (promised, now_us);
            }
        }
        now_us - self.promised_us >= (FINISH_AFTER_US + FINISH_AFTER_ROUND_TRIPS * far_us).min(FINISH_AFTER_US_MAX)
    }

    fn is_left_to_others(&self, step: &CoordinatorStep<'_>) -> bool {
        let others_suffice = |round| step.voters_of(round).is_some_and(|all| all.possible() > all.needed());
        matches!(self.read, Some(WaitingRead::Own(..)))
            && step.now().mono_us >= self.begun_us + SKIP_OWN_AFTER_US
            && self.rounds.iter().all(others_suffice)
    }

    /// The error for a read that waits in vain for a round: no majority is up, or the deadline has passed.
    fn fault(&self, step: &CoordinatorStep<'_>, round: &AwaitedRound) -> Option<ReadFault> {
        let voters = step.voters_of(round);
        let needed = voters.as_ref().map_or(0, Tally::needed) as u8;
        if let Some(voters) = voters.filter(|voters| voters.verdict() == QuorumState::Unreachable) {
            return Some(ReadFault::Unavailable {
                needed,
                reached: voters.possible() as u8,
                down: voters.with(Vote::Down).collect(),
            });
        }
        (step.now().mono_us >= self.deadline_us).then_some(ReadFault::TimedOut { needed, answered: 0 })
    }
}

impl Operation<CoordinatorLayer> for StrictReadOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let states = self.rounds.iter().map(|round| Load::key(&round.place, KeyRows::ROUNDS));
        if let Some(suspended) = step.await_rows(states.collect()) {
            return suspended;
        }
        self.rounds.retain(|round| !step.acceptor().is_finished(round));
        if matches!(self.read, Some(WaitingRead::Own(..))) && self.rounds.iter().all(|round| step.is_former_home(round))
        {
            self.rounds.clear();
        }
        let fault = self.rounds.first().and_then(|round| self.fault(step, round));
        if fault.is_none() && !self.rounds.is_empty() && !self.is_left_to_others(step) {
            let waited_us = step.now().mono_us - self.begun_us;
            if self.are_rounds_abandoned(step) {
                self.rounds.iter().for_each(|round| step.finish_round(&round.place));
            }
            return Progress::Until(step.now().after_us(poll_after_us(waited_us)).min(self.deadline_us));
        }
        if let (Some(WaitingRead::Member(from, envelope)), None) = (&self.read, &fault)
            && let Some(suspended) = step.await_rows(load_for_request(step.replica(), *from, &envelope.message))
        {
            return suspended;
        }
        match (self.read.take(), fault) {
            (Some(WaitingRead::Own(origin, _)), Some(fault)) => origin.answer(step, Answer::ReadFailed(fault)),
            (Some(WaitingRead::Own(origin, mut request)), None) => {
                request.deadline_ms = (self.deadline_us.saturating_sub(step.now().mono_us) / 1_000) as u32;
                step.begin_read(origin, request, self.rounds.is_empty());
            }
            (Some(WaitingRead::Member(from, envelope)), None) => serve(step.replica_mut(), from, envelope),
            // In a half, refuse the read: no other home can answer, so the client would time out (rule T5).
            (Some(WaitingRead::Member(from, envelope)), Some(_)) if step.half().is_some() => {
                abstain(step, from, &envelope.message);
            }
            (Some(WaitingRead::Member(..)) | None, _) => {}
        }
        Progress::Done
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, _: NodeId) -> Progress {
        self.timer(step)
    }
}

//! Reads of strict buckets (rule C5): a home answers only when the rounds that were unfinished
//! there at the arrival of the read are committed.
//!
//! A value that any client has seen was accepted by a majority, and a strict read asks a majority.
//! So one of its homes has the value in its record, or waits for it. Gets and listings need nothing
//! else, and cost what plain ones do while no write is in flight.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::origin::Origin;
use crate::replica::acceptor::AwaitedRound;
use crate::replica::parts::Parts;
use crate::replica::serve::loads::load_for_request;
use crate::replica::serve::serve;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::quorum::{QuorumState, Vote};
use crate::wire::load::{KeyRows, Load};
use crate::wire::message::{Envelope, Message, OpId, Refusal};
use crate::wire::operation::{Operation, Progress};
use crate::wire::request::{Answer, ClientRequest, ReadFault, Request, SALVAGE_READ};

/// After this long the round's coordinator may be gone, and this home finishes the round itself.
const FINISH_AFTER_US: u64 = 200_000;
/// After this long the fault may lie with this home, and its reads go to the others if they suffice.
const SKIP_OWN_AFTER_US: u64 = 1_000_000;
/// The shortest time between two polls. It grows with the wait.
const POLL_US_MIN: u64 = 500;
/// How long a member's question is kept, in milliseconds. The member repeats it.
const QUESTION_MS: u64 = 3_000;

enum WaitingRead {
    /// This node will coordinate the read, and count its own copy.
    Own(Origin, ClientRequest),
    Member(NodeId, Envelope),
}

struct StrictReadOp {
    id: OpId,
    rounds: Vec<AwaitedRound>,
    read: Option<WaitingRead>,
    begun_us: u64,
    deadline_us: u64,
}

impl CoordinatorStep<'_> {
    /// Begins a get or a listing, at once if it need not wait for a round.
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

    /// Answers a member, at once unless its message is a read that must wait for a round.
    pub(crate) fn serve_after_rounds(&mut self, from: NodeId, envelope: Envelope) {
        let mut rounds = match &envelope.message {
            // Without a majority, the round would never end.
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
        // This is decided on arrival, because the member counts the answer in the layout of its question.
        rounds.retain(|round| !self.is_former_home(round));
        if rounds.is_empty() {
            return serve(self.replica_mut(), from, envelope);
        }
        self.delay(rounds, QUESTION_MS, WaitingRead::Member(from, envelope));
    }

    /// A former home keeps its proposal until the handover, but gets no commit. No read counts its copy.
    fn is_former_home(&self, round: &AwaitedRound) -> bool {
        let copies = self.buckets().known_n(round.place.bucket);
        copies.is_some_and(|n| !self.layout().is_home(self.me(), round.place.partition, n))
    }

    fn delay(&mut self, rounds: Vec<AwaitedRound>, wait_ms: u64, read: WaitingRead) {
        let op = StrictReadOp {
            id: self.new_op(),
            rounds,
            read: Some(read),
            begun_us: self.now().mono_us,
            deadline_us: self.now().after_ms(wait_ms),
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
    fn is_left_to_others(&self, step: &CoordinatorStep<'_>) -> bool {
        let others_suffice = |round: &AwaitedRound| {
            let voters = step.voters(&round.place, step.buckets().n_of(round.place.bucket));
            voters.possible() > voters.needed()
        };
        matches!(self.read, Some(WaitingRead::Own(..)))
            && step.now().mono_us >= self.begun_us + SKIP_OWN_AFTER_US
            && self.rounds.iter().all(others_suffice)
    }

    /// Why the wait for a round is in vain.
    fn fault(&self, step: &CoordinatorStep<'_>, round: &AwaitedRound) -> Option<ReadFault> {
        let voters = step.voters(&round.place, step.buckets().n_of(round.place.bucket));
        let needed = voters.needed() as u8;
        if voters.verdict() == QuorumState::Unreachable {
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

    fn start(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.timer(step)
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
            if waited_us >= FINISH_AFTER_US {
                self.rounds.iter().for_each(|round| step.finish_round(&round.place));
            }
            return Progress::Until(
                step.now()
                    .after_us((waited_us / 4).max(POLL_US_MIN))
                    .min(self.deadline_us),
            );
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
            // No other home can answer instead, so silence would make the client wait until its deadline (rule T5).
            (Some(WaitingRead::Member(from, envelope)), Some(_)) if step.half().is_some() => {
                abstain(step, from, &envelope.message);
            }
            (Some(WaitingRead::Member(..)) | None, _) => {}
        }
        Progress::Done
    }

    fn reply(&mut self, step: &mut CoordinatorStep<'_>, _: NodeId, _: Message) -> Progress {
        self.timer(step)
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, _: NodeId) -> Progress {
        self.timer(step)
    }
}

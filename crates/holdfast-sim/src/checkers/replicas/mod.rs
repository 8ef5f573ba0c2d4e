//! Checks each step of a member against the rules for records, by its input, its writes and its messages.
//!
//! These checkers need no history of the clients. So they judge plain records, versions, uploads and the rows of the
//! registry alike, whoever writes them. Each file says what must hold.

mod batches;
mod confirmations;
mod dates;
mod fences;
pub mod forwards;
mod hints;
mod holders_first;
pub(crate) mod inclusion;
mod observe;
mod proposals;
mod quorums;
mod replies;
mod requests;
mod scans;

use std::collections::BTreeMap;

use holdfast_core::node::{Input, Node};
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::place::Place;
use holdfast_core::wire::effect::Effect;
use holdfast_core::wire::message::Message;

use crate::promise::Promise;
use crate::truth::n_of_any;
use crate::truth::row_history::{BatchChange, DiskView};
use requests::{ArrivedRequests, Requester};

/// The disks of all machines.
pub trait DiskViews {
    fn disk(&self, node: NodeId) -> DiskView<'_>;

    /// Whether rows have rotted on any of them.
    fn has_damage(&self) -> bool;
}

/// A member after a step, or before an input.
pub struct MemberStep<'a> {
    pub now_us: u64,
    pub me: NodeId,
    pub node: &'a Node,
    /// What its machine's clock shows, in Unix milliseconds.
    pub clock_ms: u64,
    /// Since when its process has run without a pause.
    pub runs_since_us: u64,
    /// How long a coordinator may count a vote (rule C6).
    pub vote_life_us: u64,
    pub disks: &'a dyn DiskViews,
}

impl MemberStep<'_> {
    fn disk(&self) -> DiskView<'_> {
        self.disks.disk(self.me)
    }

    /// Whether a node is a home of a key, as far as this member knows. `None` if it does not know the bucket.
    fn is_home(&self, node: NodeId, place: &Place) -> Option<bool> {
        let copies = n_of_any(&self.node.registry(), place.bucket)?;
        Some(self.node.layout().is_home(node, place.partition, copies))
    }
}

/// Why a case is not found to be right.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Objection {
    Broken(String),
    /// The case cannot be judged, for this reason.
    Declined(&'static str),
}

pub type Ruling = Result<(), Objection>;
pub type Rulings = Vec<(Promise, Ruling)>;

const UNKNOWN_PAST: Objection = Objection::Declined("a row was unreadable, or its disk was replaced");

fn require(holds: bool, what: impl FnOnce() -> String) -> Ruling {
    if holds { Ok(()) } else { Err(Objection::Broken(what())) }
}

/// Like [`require`], for an answer of [`DiskView::has_synced`].
fn require_known(holds: Option<bool>, what: impl FnOnce() -> String) -> Ruling {
    require(holds.ok_or(UNKNOWN_PAST)?, what)
}

/// What is remembered of one process.
#[derive(Default)]
struct Process {
    requests: ArrivedRequests,
    heard: quorums::Heard,
    holders: holders_first::HolderReplies,
    missed: hints::MissedWrites,
    promises: fences::OpenPromises,
    clock_off_ms: Option<i64>,
}

#[derive(Default)]
pub struct StepChecks {
    processes: BTreeMap<NodeId, Process>,
    dots: dates::IssuedDots,
    proposals: proposals::Proposals,
    part_stamps: quorums::PartStamps,
}

impl StepChecks {
    pub fn note_start(&mut self, node: NodeId) {
        self.processes.remove(&node);
    }

    pub fn note_input(&mut self, step: &MemberStep<'_>, input: &Input) {
        let process = self.processes.entry(step.me).or_default();
        process.requests.note_input(step, input);
        process.holders.note_input(step, input);
        if let Input::Peer(from, envelope) = input {
            process.heard.note_arrival(*from, &envelope.message);
        }
    }

    pub fn check(&mut self, step: &MemberStep<'_>, writes: &[BatchChange], effects: &[Effect]) -> Rulings {
        let mut verdicts = Rulings::new();
        let process = self.processes.entry(step.me).or_default();
        let off_ms = step.node.clock_off_ms();
        let is_steady = std::mem::replace(&mut process.clock_off_ms, off_ms) == off_ms;
        let wall_ms = is_steady.then(|| step.clock_ms.saturating_add_signed(-off_ms.unwrap_or(0)));
        for effect in effects {
            let Effect::Send(to, envelope) = effect else { continue };
            let (message, requests) = (&envelope.message, &mut process.requests);
            requests.note_sent(step, *to, message);
            process.heard.note_sent(step, *to, message);
            process.holders.note_sent(step, *to, message);
            process.missed.note_sent(step, message);
            self.part_stamps.note_sent(message);
            if let Some(prepared) = self.proposals.check_sent(step, envelope, &mut verdicts) {
                (self.dots).check_proposal(requests, message, [Some(prepared), wall_ms], &mut verdicts);
            }
            let asked = requests.answered_by(*to, message);
            confirmations::check(step, asked, message, &mut verdicts);
            replies::check(step, asked, message, &mut verdicts);
            fences::check(step, &mut process.promises, asked, message, &mut verdicts);
        }
        for write in writes {
            batches::check(step, write, writes, &mut verdicts);
            hints::check_settled(step, write, writes, &mut verdicts);
            (self.dots).check_write(step, &process.requests, wall_ms, write, &mut verdicts);
            process.missed.note_write(step, write);
        }
        self.check_answers(step, effects, &mut verdicts);
        verdicts
    }

    fn check_answers(&mut self, step: &MemberStep<'_>, effects: &[Effect], verdicts: &mut Rulings) {
        let process = self.processes.entry(step.me).or_default();
        let is_relayed = std::mem::take(&mut process.requests.is_relaying);
        let has_new_layout = (effects.iter()).any(|effect| matches!(effect, Effect::LayoutChanged(_)));
        for effect in effects {
            let (origin, answer) = match effect {
                Effect::Answer(token, answer) => (Requester::Client(*token), answer),
                Effect::Send(to, envelope) => match &envelope.message {
                    Message::ForwardReply { op, answer } => (Requester::Forwarded(*to, *op), answer),
                    _ => continue,
                },
                _ => continue,
            };
            // A relayed answer was judged at its coordinator.
            let Some(served) = process.requests.served(origin).filter(|_| !is_relayed) else {
                continue;
            };
            if has_new_layout {
                let reason = Objection::Declined("the step has adopted a layout");
                verdicts.push((Promise::SyncedAcks, Err(reason)));
                continue;
            }
            let commit = self.proposals.commit_of(step, served);
            quorums::check_write(step, served, answer, commit, &self.part_stamps, verdicts);
            quorums::check_read(step, served, answer, &process.heard, verdicts);
            let ordered = process.holders.check(step, served, answer);
            verdicts.extend(ordered.map(|verdict| (Promise::HoldersFirst, verdict)));
            process.missed.note_answer(step, served, answer, commit);
        }
        process.holders.end_step();
        process.missed.check_due(step, verdicts);
    }
}

//! Compares what members tell rounds and collectors with what their disks hold (rules C3, D10).

use holdfast_core::types::garbage::{GcReply, GcRequest};
use holdfast_core::wire::message::Message;
use holdfast_core::wire::round_message::{RoundReply, RoundRequest};

use crate::judgements::Unjudged::NoCase;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::world::{Process, World};

impl World {
    /// Notes a promise or a collector's question that reaches a member.
    pub(crate) fn note_evidence(&mut self, from: usize, to: usize, message: &Message) {
        match message {
            Message::RoundReply {
                op,
                result: Ok(RoundReply::Promised(_)),
            } => self.rules.promises.note_arrival(from, to, *op),
            Message::GcRequest {
                op,
                ask: GcRequest::Named(asked),
            } => {
                // A member cannot read a rotten row, although the world can.
                let disk = &self.members[to].disk;
                let readable = asked.iter().filter(|(place, _)| !disk.has_rotted(place));
                let readable = readable.map(|(_, part)| *part).collect();
                let (question, asked) = ((to, from, *op), asked.iter().map(|(_, part)| *part).collect());
                self.rules.questions.note(question, &disk.store, asked, &readable);
            }
            _ => {}
        }
    }

    /// Checks a proposal or an answer to a collector that a member sends.
    pub(crate) fn check_evidence(&mut self, monitor: &mut Monitor, from: usize, to: usize, message: &Message) {
        let Some(of) = self.members.get(from) else { return };
        let (Process::Up(node), promises) = (&of.process, &mut self.rules.promises) else {
            return;
        };
        match (message, &mut monitor.versions) {
            (Message::Round { op, ask }, Some(truth)) => match &**ask {
                RoundRequest::Prepare { round, requests, .. } => promises.note_prepare(from, *op, round, requests),
                RoundRequest::Accept(round, proposal) => {
                    let history = truth.history_of(&round.place.object_key());
                    let found = history
                        .ok_or(NoCase)
                        .and_then(|history| promises.check_proposal((from, node.layout()), (round, proposal), history));
                    monitor.judge(self.now_us, Promise::JudgedVersionsSpread, found);
                }
                _ => {}
            },
            (
                Message::GcReply {
                    op,
                    result: Ok(GcReply::Named(named)),
                },
                _,
            ) => {
                let found = self
                    .rules
                    .questions
                    .check_answer((from, to, *op), &of.disk.store, named);
                monitor.judge(self.now_us, Promise::NamesReported, found);
            }
            _ => {}
        }
    }
}

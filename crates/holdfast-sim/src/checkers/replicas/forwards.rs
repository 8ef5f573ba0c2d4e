//! *A forwarded write has one coordinator at a time* (rule D7).
//!
//! A node grants a go-ahead only to the home that it has asked last, and asks no other home while that go-ahead lasts.
//! Two coordinators undo a later write only in a rare race, so the messages are judged themselves.

use std::collections::BTreeMap;

use holdfast_core::types::ids::{RequestId, Tick};
use holdfast_core::wire::message::{Envelope, Message, OpId};
use holdfast_core::wire::request::ClientRequest;

use super::dates::GO_AHEAD_US;
use super::{Objection, Ruling, require};

#[derive(Default)]
struct Forwarded {
    /// How often the write has reached the node. Messages do not tell two arrivals apart.
    arrivals: u32,
    last: Option<OpId>,
    /// When the home that was asked last got a go-ahead, unless it has answered since.
    granted_us: Option<u64>,
    /// Whether the answer of that home has arrived.
    is_answered: bool,
}

/// The writes that one member or gateway has forwarded.
#[derive(Default)]
pub struct Forwards {
    writes: BTreeMap<RequestId, Forwarded>,
    ops: BTreeMap<OpId, RequestId>,
    /// The unanswered requests of the operation that has asked for a go-ahead last. A round asks for each of its writes,
    /// and several such requests may wait for a layout (rule L4).
    asked: Vec<Asked>,
}

/// A request for a go-ahead. A grant repeats its operation and its tick, but not its forward.
struct Asked {
    op: OpId,
    forward: OpId,
    up_to: Tick,
}

const REPEATED: Objection = Objection::Declined("the write has reached the node more than once");

impl Forwards {
    pub fn note_request(&mut self, request: &ClientRequest) {
        if request.what.needs_go_ahead() {
            self.writes.entry(request.request).or_default().arrivals += 1;
        }
    }

    pub fn note_arrival(&mut self, message: &Message) {
        match message {
            Message::Forward { request, .. } => self.note_request(request),
            &Message::GoAheadRequest { op, forward, up_to } => {
                self.asked.retain(|asked| asked.op == op && asked.forward != forward);
                self.asked.push(Asked { op, forward, up_to });
            }
            Message::ForwardReply { op, .. } => {
                // A request that is still unanswered waits for a layout (rule L4), and its home has given up on it.
                self.asked.retain(|asked| asked.forward != *op);
                if let Some(write) = self.ops.get(op).and_then(|request| self.writes.get_mut(request))
                    && write.last == Some(*op)
                {
                    (write.granted_us, write.is_answered) = (None, true);
                }
            }
            _ => {}
        }
    }

    pub fn check_sent(&mut self, now_us: u64, sent: &Envelope) -> Option<Ruling> {
        let (write, verdict) = match &sent.message {
            Message::Forward { op, request, .. } if request.what.needs_go_ahead() => {
                self.ops.insert(*op, request.request);
                let write = self.writes.get_mut(&request.request)?;
                write.last.replace(*op)?;
                write.is_answered = false;
                // The forwarding node's clock may run a little fast.
                let has_ended = (write.granted_us.take()).is_none_or(|at_us| now_us >= at_us + GO_AHEAD_US * 99 / 100);
                let what = || {
                    format!(
                        "{} goes to another home while the last one has a go-ahead",
                        request.request
                    )
                };
                (write, require(has_ended, what))
            }
            Message::GoAheadGrant { op, up_to } => {
                let is_answered = |asked: &Asked| (asked.op, asked.up_to) == (*op, *up_to);
                let Some(at) = self.asked.iter().rposition(is_answered) else {
                    return Some(Err(Objection::Declined("the request has waited for a layout")));
                };
                let forward = self.asked.remove(at).forward;
                let request = self.ops.get(&forward)?;
                let write = self.writes.get_mut(request)?;
                // The home's answer may wait for a layout (rule L4). A grant for a delayed request then permits no write.
                write.granted_us = (!write.is_answered).then_some(now_us);
                let what = || format!("a home gets a go-ahead for {request} after another was asked");
                let verdict = require(write.last == Some(forward), what);
                (write, verdict)
            }
            _ => return None,
        };
        Some(if write.arrivals == 1 { verdict } else { Err(REPEATED) })
    }
}

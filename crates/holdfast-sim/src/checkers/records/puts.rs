//! Follows each put through the nodes that forward, coordinate and store it (rules D4, D7, V3).
//!
//! Messages do not tell two attempts at one request apart. So a node's fan-outs and forwards are judged only while the
//! request has reached its process once.

use std::collections::BTreeMap;

use holdfast_core::layout::{Layout, LayoutStamp, N_ALL};
use holdfast_core::node::Input;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::{Dot, RequestId, Tick, VersionId};
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::message::{Envelope, Message, OpId, ReplicaWrite, WritePurpose};
use holdfast_core::wire::request::{Answer, ClientRequest, PutOutcome, Request, StateChange, Upload, UploadStep};

use crate::checkers::layouts::fences::stamp_of;
use crate::checkers::records::fan_outs::{DueReport, FanOut};
use crate::judgements::Judgement;
use crate::judgements::Unjudged::{self, Declined, NoCase};
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::truth::copies_of;
use crate::truth::row_history::record_in;
use crate::world::{Process, World};

/// The first home falls silent for one in so many forwarded puts.
const SILENCED_ONE_IN: u128 = 25;

/// What one process has done about puts.
#[derive(Default)]
pub(crate) struct PutsSeen {
    requests: BTreeMap<RequestId, RequestSeen>,
    /// The request of each fan-out and forward.
    ops: BTreeMap<OpId, RequestId>,
    /// The forward that each request for a go-ahead refers to, by the asking member and its operation.
    go_aheads: BTreeMap<(usize, OpId), OpId>,
    /// The request that writes each version.
    writers: BTreeMap<VersionId, RequestId>,
    /// The dot under which the process has acknowledged each version.
    answered: BTreeMap<VersionId, Dot>,
    /// By the coordinator and its operation.
    pub(crate) due_reports: BTreeMap<(usize, OpId), Option<DueReport>>,
    /// The forwarded puts about which the process falls silent, by the forwarding node and its operation.
    pub(crate) silenced: BTreeMap<(usize, OpId), RequestId>,
    /// Whether the last write that was forwarded to the process followed a go-ahead for another home.
    pub(crate) has_handed_over_write: bool,
}

#[derive(Default)]
pub(crate) struct RequestSeen {
    arrivals: u32,
    /// The operations with which the process has forwarded the request, or sent it to the homes.
    ops_count: u32,
    /// The bucket's settings, with the W that the request asks for.
    settings: Option<BucketSettings>,
    /// Receipts deduplicate the attempts at a round, which ignores the ticks of go-aheads (rule C8).
    needs_round: bool,
    /// The layout of the first fan-out.
    stamp: Option<LayoutStamp>,
    pub(crate) fan_out: Option<(OpId, FanOut)>,
    /// The highest tick that was granted for each forward. `None`: the home has refused, and so has stored nothing.
    granted: BTreeMap<OpId, Option<Tick>>,
}

impl PutsSeen {
    pub(crate) fn note_request(&mut self, request: &ClientRequest) {
        let (settings, w, needs_round) = match &request.what {
            Request::Put(put) => (put.settings, put.w, put.needs_round()),
            Request::Upload(upload) => (upload.settings, None, closes_by_round(upload)),
            _ => return,
        };
        let seen = self.requests.entry(request.request).or_default();
        // Every arrival counts, because a retry with newer settings may need a round although the first did not.
        (seen.arrivals, seen.needs_round) = (seen.arrivals + 1, needs_round);
        let w = w.unwrap_or(settings.w);
        seen.settings = Some(BucketSettings { w, ..settings });
    }

    pub(crate) fn only_attempt(&mut self, request: RequestId) -> Option<&mut RequestSeen> {
        let seen = self.requests.get_mut(&request)?;
        (seen.arrivals == 1 && !seen.needs_round).then_some(seen)
    }

    fn attempt_of(&mut self, op: OpId) -> Option<&mut RequestSeen> {
        self.only_attempt(*self.ops.get(&op)?)
    }

    pub(crate) fn note_answer(&mut self, outcome: &PutOutcome) {
        if let Some(request) = self.writers.get(&outcome.version).copied()
            && let Some((_, fan_out)) = self.only_attempt(request).and_then(|seen| seen.fan_out.as_ref())
            // The answers to removals and amendments also name the version.
            && (outcome.dot, &outcome.context) == (fan_out.own.highest_dot(), &fan_out.own)
        {
            self.answered.insert(outcome.version, outcome.dot);
        }
    }

    /// A forward must name the highest tick with which an earlier home may have stored the write (rule D7).
    fn check_forward(&mut self, request: RequestId, op: OpId, told: Tick) -> Judgement {
        let granted = *self
            .note_op(op, request)?
            .granted
            .values()
            .flatten()
            .max()
            .ok_or(NoCase)?;
        Ok((told < granted)
            .then(|| format!("{request} had a go-ahead up to {granted}, but the next home is told {told}")))
    }

    fn check_fan_out(
        &mut self,
        request: RequestId,
        stamp: LayoutStamp,
        layout: Option<&Layout>,
        write: &ReplicaWrite,
    ) -> Judgement {
        if write.becomes_current && !write.place.version.is_null() {
            self.writers.insert(write.place.version, request);
        }
        let is_resent = self.ops.contains_key(&write.op);
        let seen = self.note_op(write.op, request)?;
        if is_resent {
            return Err(NoCase);
        }
        // In a new layout, a put begins to count again, and drops the receipts that still wait.
        if *seen.stamp.get_or_insert(stamp) != stamp {
            return Err(Declined("the layout has changed during the put"));
        }

        let last = seen.fan_out.replace((write.op, FanOut::new(write)));
        let (_, last) = last.filter(|(_, last)| last.own != write.own_context).ok_or(NoCase)?;
        let (layout, settings) = layout.zip(seen.settings).ok_or(NoCase)?;
        let found = last.check_next(least_quorum(layout, &settings), &write.own_context);
        Ok(found.map(|found| format!("{request}: {found}")))
    }

    /// Notes the operation of a forward or a fan-out, and returns its attempt if that can be judged. Each attempt has a first
    /// operation, which follows nothing, and so is no case.
    fn note_op(&mut self, op: OpId, request: RequestId) -> Result<&mut RequestSeen, Unjudged> {
        let is_new = self.ops.insert(op, request).is_none();
        let seen = self
            .requests
            .get_mut(&request)
            .filter(|seen| !seen.needs_round)
            .ok_or(NoCase)?;
        seen.ops_count += u32::from(is_new);
        match seen.arrivals {
            1 => Ok(seen),
            arrivals if is_new && seen.ops_count > arrivals => {
                Err(Declined("the request has reached this process more than once"))
            }
            _ => Err(NoCase),
        }
    }
}

impl World {
    /// Notes a client's request or a message that reaches a member.
    pub(crate) fn note_put_input(&mut self, member: usize, input: &Input) {
        let (from, envelope) = match input {
            Input::Client(_, request) => return self.rules.puts[member].note_request(request),
            Input::Peer(from, envelope) => (self.number_of(*from), envelope),
            _ => return,
        };
        let (Some(from), seen) = (from, &mut self.rules.puts[member]) else {
            return;
        };
        match &envelope.message {
            Message::Forward {
                op,
                request,
                granted_up_to,
            } => {
                seen.note_request(request);
                seen.has_handed_over_write = *granted_up_to > Tick(0);
                if !seen.has_handed_over_write && request.request.0.is_multiple_of(SILENCED_ONE_IN) {
                    seen.silenced.insert((from, *op), request.request);
                }
            }
            Message::Write(write) if write.purpose == WritePurpose::Commit && write.place.version.is_null() => {
                // Receipts get lost, so what is due at the first delivery of the write is due at every later one.
                seen.due_reports.entry((from, write.op)).or_insert_with(|| {
                    let space = if write.stands_for.is_empty() {
                        Space::Rows
                    } else {
                        Space::Hints
                    };
                    let row = self.members[member].disk.store.get(space, &write.place.row_key());
                    DueReport::of(write, &record_in(space, &row.ok()??)?)
                });
            }
            Message::WriteReply {
                op,
                result: Ok(receipt),
            } => {
                if let Some(seen) = seen.attempt_of(*op)
                    && seen.stamp == Some(stamp_of(&envelope.header))
                    && let Some((_, fan_out)) = seen.fan_out.as_mut().filter(|(of, _)| of == op)
                {
                    fan_out.note_receipt(from, receipt);
                }
            }
            _ => {}
        }
    }

    /// Checks a message that a member or the gateway sends.
    pub(crate) fn check_put_message(&mut self, monitor: &mut Monitor, from: usize, to: usize, sent: &Envelope) {
        let (now_us, request, puts) = (self.now_us, sent.header.request, &mut self.rules.puts);
        match &sent.message {
            // A slow read of an upload also asks for go-aheads, but it stores nothing that the next home must cover.
            Message::Forward {
                op,
                granted_up_to,
                request: forwarded,
            } if forwarded.what.needs_go_ahead() => {
                let found = puts[from].check_forward(request, *op, *granted_up_to);
                monitor.judge(now_us, Promise::AttemptsCovered, found);
            }
            Message::GoAheadRequest { op, forward, .. } => {
                puts[to].go_aheads.insert((from, *op), *forward);
            }
            Message::GoAheadGrant { op, up_to } => {
                if let Some(forward) = puts[from].go_aheads.get(&(to, *op)).copied()
                    && let Some(seen) = puts[from].attempt_of(forward)
                    && let Some(granted) = seen.granted.entry(forward).or_insert(Some(*up_to))
                {
                    *granted = (*granted).max(*up_to);
                }
            }
            Message::ForwardReply {
                op,
                answer: Answer::WriteFailed(error),
            } if error.state == StateChange::Unchanged => {
                if let Some(seen) = puts[to].attempt_of(*op) {
                    seen.granted.insert(*op, None);
                }
            }
            Message::Write(write) if write.purpose == WritePurpose::Commit => {
                let layout: Option<&Layout> = match self.members.get(from).map(|member| &member.process) {
                    Some(Process::Up(node)) => Some(node.layout().as_ref()),
                    _ => None,
                };
                let found = puts[from].check_fan_out(request, stamp_of(&sent.header), layout, write);
                monitor.judge(now_us, Promise::ReportsCovered, found);
                let found = self.check_rank(monitor, from, request, write);
                monitor.judge(now_us, Promise::RanksKept, found);
            }
            Message::WriteReply { op, result } => {
                let due = puts[from].due_reports.get(&(to, *op));
                if let (Some(Some(due)), Ok(receipt)) = (due, result) {
                    monitor.judge(now_us, Promise::SiblingsReported, due.check(from, receipt));
                }
            }
            _ => {}
        }
    }

    /// A process that has acknowledged a version gives it no new dot, which would lift it above later ones (rule V3).
    fn check_rank(&self, monitor: &Monitor, member: usize, request: RequestId, write: &ReplicaWrite) -> Judgement {
        let answered = *self.rules.puts[member]
            .answered
            .get(&write.place.version)
            .ok_or(NoCase)?;
        let Process::Up(node) = &self.members[member].process else {
            return Err(NoCase);
        };
        // A node remembers one write for each request id, so a client that reuses its id loses this protection.
        let history = monitor
            .versions
            .as_ref()
            .and_then(|truth| truth.history_of(&write.place.object_key()));
        if history
            .ok_or(NoCase)?
            .0
            .iter()
            .filter(|other| other.request == request)
            .count()
            > 1
        {
            return Err(Declined("a client has reused the request id"));
        }
        let dot = write.own_context.highest_dot();
        Ok((dot > answered && dot.actor == node.actor())
            .then(|| format!("n{member} has acknowledged {request} as {answered:?}, and now lifts it to {dot:?}")))
    }
}

/// How many nodes a put waits for at least. W is at most the number of homes, and a majority may be enough in the
/// registry and where the layout overrules the request's N (rule B2).
fn least_quorum(layout: &Layout, settings: &BucketSettings) -> u8 {
    let copies = copies_of(settings);
    let homes = u8::try_from(layout.homes_count(copies)).unwrap_or(u8::MAX);
    let is_majority = copies.n == N_ALL || layout.n_of(copies) != [copies.n; 2];
    settings.w.min(if is_majority { homes / 2 + 1 } else { homes })
}

/// Whether a round decides this step of an upload (rules C1, C5).
const fn closes_by_round(upload: &Upload) -> bool {
    match &upload.step {
        UploadStep::Complete { condition, .. } => upload.settings.strict || condition.is_some(),
        UploadStep::Abort { .. } => upload.settings.strict,
        _ => false,
    }
}

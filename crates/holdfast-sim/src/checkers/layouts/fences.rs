//! *A member serves a request only if its stamp is not outdated, and only before it has expired. What it says of its disk is
//! synced* (rules L4, G2, D10, Q5).
//!
//! A request that slips through a fence does harm only in a rare race. So each successful reply is matched with the
//! arrivals of its request. A request may arrive several times, and one arrival that could be served excuses the reply.
//! The reply's header has the layout and the time in which the request was served, which may be after a load.

use std::cell::Cell;
use std::collections::BTreeMap;

use holdfast_core::layout::LayoutStamp;
use holdfast_core::types::content::BodyForm;
use holdfast_core::types::garbage::{GcReply, GcRequest};
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::storage::{Storage, WriteSeq};
use holdfast_core::wire::layout_message::{LayoutReply, LayoutRequest};
use holdfast_core::wire::message::{Envelope, Message, MessageHeader, OpId, WritePurpose};
use holdfast_core::wire::piece_message::{MakeOutcome, PieceReply, PieceRequest};
use holdfast_core::wire::pull_message::{PullReply, PullRequest};
use holdfast_core::wire::round_message::{RoundReply, RoundRequest};

use crate::judgements::Judgement;
use crate::judgements::Unjudged::Declined;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::world::World;

/// A kind of request with its reply. One operation may ask a member several kinds of question.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Exchange {
    Write,
    Read,
    Round,
    Multipart,
    Garbage,
    Layout,
    Piece,
    Confirm,
    Make,
    Survey,
}

impl Exchange {
    /// `None` for a message that does not address its receiver as a home, a stand-in or a voter.
    fn of_request(message: &Message) -> Option<(OpId, Self)> {
        Some(match message {
            Message::Write(write) => (write.op, Self::Write),
            Message::Read { op, .. }
            | Message::List { op, .. }
            | Message::ReadMultipart { op, .. }
            | Message::Count { op, .. }
            | Message::Compare { op, .. } => (*op, Self::Read),
            Message::Pull { op, ask } if matches!(**ask, PullRequest::Fetch(_)) => (*op, Self::Read),
            Message::Round { op, .. } => (*op, Self::Round),
            Message::WriteMultipart { op, .. } => (*op, Self::Multipart),
            Message::GcRequest { op, .. } => (*op, Self::Garbage),
            Message::Layout { op, ask } if !matches!(**ask, LayoutRequest::Adopt(_)) => (*op, Self::Layout),
            Message::WriteChunk { op, .. } => (*op, Self::Piece),
            Message::Piece { op, ask } => match **ask {
                PieceRequest::Write(..) => (*op, Self::Piece),
                PieceRequest::Confirm(_) => (*op, Self::Confirm),
                PieceRequest::Make(..) => (*op, Self::Make),
                PieceRequest::Survey { .. } => (*op, Self::Survey),
                _ => return None,
            },
            _ => return None,
        })
    }

    /// `None` for a message that is no successful reply to such a request.
    fn of_reply(message: &Message) -> Option<(OpId, Self)> {
        Some(match message {
            Message::WriteReply { op, result: Ok(_) } => (*op, Self::Write),
            Message::ReadReply { op, result: Ok(_) }
            | Message::ListReply { op, result: Ok(_) }
            | Message::ReadMultipartReply { op, result: Ok(_) }
            | Message::CountReply { op, result: Ok(_) }
            | Message::CompareReply { op, result: Ok(_) } => (*op, Self::Read),
            Message::PullReply { op, reply } if matches!(**reply, PullReply::Records(_)) => (*op, Self::Read),
            Message::RoundReply { op, result: Ok(_) } => (*op, Self::Round),
            Message::WriteMultipartReply { op, result: Ok(()) } => (*op, Self::Multipart),
            Message::GcReply { op, result: Ok(_) } => (*op, Self::Garbage),
            Message::LayoutReply { op, result: Ok(_) } => (*op, Self::Layout),
            Message::WriteChunkReply { op, result: Ok(()) } => (*op, Self::Piece),
            Message::PieceReply { op, reply } => match **reply {
                PieceReply::Confirmed(_) => (*op, Self::Confirm),
                PieceReply::Made(_, MakeOutcome::Confirmed(_) | MakeOutcome::Short) => (*op, Self::Make),
                PieceReply::Survey { result: Ok(_), .. } => (*op, Self::Survey),
                _ => return None,
            },
            _ => return None,
        })
    }
}

/// Whether a time has passed by a member's own clock, and by the clock that it has corrected (rule S4).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Passed {
    ByNeither,
    ByOne,
    ByBoth,
}

pub const CLOCKS_DISAGREE: &str = "the member's own and its corrected clock disagree";

/// The last time at which a request may be served, over all its arrivals.
#[derive(Clone, Copy, Debug)]
struct TimeLimit {
    unix_ms: u64,
    at_best_arrival: Passed,
}

impl TimeLimit {
    fn judge(self, reply: &Envelope, what: impl FnOnce() -> String) -> Judgement {
        let is_late = reply.header.content_ms > self.unix_ms || self.at_best_arrival == Passed::ByBoth;
        if !is_late && self.at_best_arrival == Passed::ByOne {
            return Err(Declined(CLOCKS_DISAGREE));
        }
        Ok(is_late.then(what))
    }
}

/// All arrivals of a request at one process.
#[derive(Debug)]
pub struct Arrivals {
    /// When it first arrived.
    pub arrived_us: u64,
    /// The last batch that the disk had written by then.
    pub last_write: WriteSeq,
    /// The last batch that the disk had written when the request last arrived.
    pub latest_write: WriteSeq,
    /// How many arrivals of a piece have not been acknowledged.
    pub unacknowledged: Cell<u32>,
    /// The stamps of the arrivals that were not older than the member's layout.
    pub stamps: Vec<LayoutStamp>,
    /// The different forms in which it has arrived, if a checker needs them to judge the reply.
    pub messages: Vec<Message>,
    /// The indexes of the items that the disk did not allow to confirm when the request first arrived.
    pub unconfirmable: Vec<usize>,
    /// The member's layout at the last arrival at which it trusted its disk.
    pub sound_in: Option<LayoutStamp>,
    may_outlast_layout: bool,
    /// The expiry of its records, and the commit deadline of its chunks.
    limits: [Option<TimeLimit>; 2],
}

type RequestKey = (NodeId, OpId, Exchange);

/// The requests that have reached one process.
#[derive(Debug, Default)]
pub struct Requests {
    by_sender: BTreeMap<RequestKey, Arrivals>,
    /// The request of the present step, with the time limits of this arrival.
    arriving: Option<(RequestKey, [Option<u64>; 2])>,
}

impl Requests {
    /// The request that a successful reply answers.
    #[must_use]
    pub fn answered_by(&self, asker: NodeId, reply: &Message) -> Option<&Arrivals> {
        let (op, exchange) = Exchange::of_reply(reply)?;
        self.by_sender.get(&(asker, op, exchange))
    }
}

#[must_use]
pub const fn stamp_of(header: &MessageHeader) -> LayoutStamp {
    LayoutStamp {
        era: header.era,
        epoch: header.epoch,
    }
}

/// Whether the receiver of a request would write records that the request carries.
fn carries_records(message: &Message) -> bool {
    match message {
        Message::Round { ask, .. } => matches!(**ask, RoundRequest::Accept(..) | RoundRequest::Commit(..)),
        Message::Layout { ask, .. } => matches!(**ask, LayoutRequest::Merge(_)),
        _ => matches!(message, Message::Write(_) | Message::WriteMultipart { .. }),
    }
}

/// Whether a successful reply may answer such a request. An operation may send other requests under the same id.
const fn confirms_records(reply: &Message) -> bool {
    matches!(
        reply,
        Message::WriteReply { .. }
            | Message::WriteMultipartReply { .. }
            | Message::RoundReply {
                result: Ok(RoundReply::Stored),
                ..
            }
            | Message::LayoutReply {
                result: Ok(LayoutReply::Merged),
                ..
            }
    )
}

/// The commit deadline of the chunks that a write commits.
fn commit_deadline_ms(message: &Message) -> Option<u64> {
    let Message::Write(write) = message else { return None };
    match write.copy.record.newest()?.content.body {
        BodyForm::Manifest { commit_deadline_ms, .. } if write.purpose == WritePurpose::Commit => {
            Some(commit_deadline_ms)
        }
        _ => None,
    }
}

fn is_needed_for_reply(message: &Message) -> bool {
    match message {
        Message::Layout { ask, .. } => matches!(
            **ask,
            LayoutRequest::Lacks(..) | LayoutRequest::Merge(_) | LayoutRequest::Report
        ),
        Message::Piece { ask, .. } => !matches!(**ask, PieceRequest::Make(..)),
        Message::GcRequest { ask, .. } => !matches!(ask, GcRequest::Hints(_) | GcRequest::Testimony(..)),
        _ => matches!(message, Message::WriteChunk { .. } | Message::WriteMultipart { .. }),
    }
}

/// Whether others drop data or settle a layout because this reply says what the disk holds.
const fn speaks_for_disk(reply: &Message) -> bool {
    matches!(
        reply,
        Message::GcReply {
            result: Ok(GcReply::Named(_) | GcReply::Otherwise(_)),
            ..
        } | Message::LayoutReply {
            result: Ok(LayoutReply::Report(_) | LayoutReply::Lacking(_) | LayoutReply::Merged),
            ..
        }
    )
}

impl World {
    /// Notes a request just before a member handles it.
    pub(crate) fn note_request(&mut self, member: usize, asker: NodeId, Envelope { header, message }: &Envelope) {
        let (Some((op, exchange)), Some(node)) = (Exchange::of_request(message), self.node_of(member)) else {
            return;
        };
        let (own, is_needed) = (node.layout().stamp(), is_needed_for_reply(message));
        let sound_in = (node.trust() == Trust::Sound).then_some(own);
        let expiry_ms = carries_records(message).then(|| header.content_ms + 2 * self.plan.message_life_ms);
        let unconfirmable = is_needed.then(|| self.unconfirmable_items(member, message));
        let may_outlast_layout = self.may_outlast_layout(member, message);
        let (key, requests) = ((asker, op, exchange), &mut self.rules.claims.requests[member]);
        requests.arriving = Some((key, [expiry_ms, commit_deadline_ms(message)]));
        let last_write = self.members[member].disk.store.last_write();
        let request = requests.by_sender.entry(key).or_insert_with(|| Arrivals {
            arrived_us: self.now_us,
            last_write,
            latest_write: last_write,
            unacknowledged: Cell::new(0),
            stamps: Vec::new(),
            messages: Vec::new(),
            unconfirmable: unconfirmable.unwrap_or_default(),
            sound_in: None,
            may_outlast_layout: false,
            limits: [None; 2],
        });
        if stamp_of(header) >= own && !request.stamps.contains(&stamp_of(header)) {
            request.stamps.push(stamp_of(header));
        }
        if is_needed && !request.messages.contains(message) {
            request.messages.push(message.clone());
        }
        request.latest_write = last_write;
        *request.unacknowledged.get_mut() += 1;
        request.sound_in = sound_in.or(request.sound_in);
        request.may_outlast_layout |= may_outlast_layout;
    }

    /// Whether a request may wait for pieces or for a round once it has passed the fence. Its reply then gets a later stamp,
    /// which the receiver must adopt first.
    fn may_outlast_layout(&self, member: usize, request: &Message) -> bool {
        // Reads wait for rounds in a strict bucket (rule C5), and during an import (rule M4).
        let awaits_rounds = |bucket| {
            (self.live_bucket(member, bucket)).is_none_or(|settings| settings.strict || settings.is_importing())
        };
        match request {
            Message::Read { place, to_merge, .. } => !to_merge && awaits_rounds(place.bucket),
            Message::List { walk, .. } => awaits_rounds(walk.bucket),
            Message::GcRequest { ask, .. } => matches!(ask, GcRequest::Remove(_)),
            Message::Layout { ask, .. } => !matches!(**ask, LayoutRequest::Merge(_)),
            _ => matches!(request, Message::WriteChunk { .. } | Message::Piece { .. }),
        }
    }

    /// Compares the request of a step with the clocks. That follows the step, in which the member may have corrected its clock.
    pub(crate) fn note_age_of_request(&mut self, member: usize) {
        let Some((key, limits_ms)) = self.rules.claims.requests[member].arriving.take() else {
            return;
        };
        let passed = limits_ms.map(|limit_ms| Some((limit_ms?, self.has_passed(member, limit_ms?))));
        let Some(request) = self.rules.claims.requests[member].by_sender.get_mut(&key) else {
            return;
        };
        for (limit, passed) in request.limits.iter_mut().zip(passed) {
            if let Some((unix_ms, passed)) = passed {
                *limit = Some(TimeLimit {
                    unix_ms: limit.map_or(unix_ms, |known| known.unix_ms.max(unix_ms)),
                    at_best_arrival: limit.map_or(passed, |known| known.at_best_arrival.min(passed)),
                });
            }
        }
    }

    pub(crate) fn has_passed(&self, member: usize, unix_ms: u64) -> Passed {
        let own_ms = self.members[member].clock.read(self.now_us).wall_ms;
        match [own_ms, self.corrected_wall_ms(member)].map(|now_ms| now_ms > unix_ms) {
            [true, true] => Passed::ByBoth,
            [false, false] => Passed::ByNeither,
            _ => Passed::ByOne,
        }
    }

    /// Checks that a member was allowed to serve the request that it answers.
    pub(crate) fn check_fences(&self, monitor: &mut Monitor, member: usize, request: &Arrivals, reply: &Envelope) {
        let tell = |what: &str| format!("n{member} {what}: {}", crate::trace_text::envelope(reply));
        let stamp = stamp_of(&reply.header);
        let fits = |asked: &LayoutStamp| *asked == stamp || request.may_outlast_layout && *asked < stamp;
        let found = (!request.stamps.iter().any(fits))
            .then(|| tell("serves a request of an earlier layout, or before it has its layout"));
        monitor.report(self.now_us, Promise::StampsFenced, found);
        let rules = [
            (Promise::ExpiredDropped, "takes records that have expired"),
            (Promise::DeadlinesKept, "commits chunks after their deadline"),
        ];
        for (limit, (promise, what)) in request.limits.into_iter().zip(rules) {
            if let Some(limit) = limit.filter(|_| confirms_records(&reply.message)) {
                monitor.judge(self.now_us, promise, limit.judge(reply, || tell(what)));
            }
        }
        if speaks_for_disk(&reply.message) {
            let is_synced = self.members[member].disk.store.last_synced() >= request.last_write;
            let found = (!is_synced).then(|| tell("speaks for a disk that is not synced"));
            monitor.report(self.now_us, Promise::ClaimsSynced, found);
        }
    }
}

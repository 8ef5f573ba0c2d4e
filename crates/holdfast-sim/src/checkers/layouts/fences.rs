//! *A member serves a request only if its stamp is not outdated, only before it has expired, and only from a disk that it
//! trusts. What it says of that disk is synced* (rules L4, G2, D10, S2).
//!
//! A request that slips through a fence does harm only in a rare race. So each successful reply is matched with the
//! arrivals of its request. A request may arrive several times, and one arrival that could be served excuses the reply.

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
use holdfast_core::wire::round_message::RoundRequest;

use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::world::{SimulatedMachine, World};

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

/// All arrivals of a request at one process.
#[derive(Debug)]
pub struct Arrivals {
    /// When it first arrived.
    pub arrived_us: u64,
    /// The last batch that the disk had written by then.
    last_write: WriteSeq,
    /// The stamps of the arrivals that were not older than the member's layout.
    pub stamps: Vec<LayoutStamp>,
    /// The different forms in which it has arrived, if a checker needs them to judge the reply.
    pub messages: Vec<Message>,
    /// The indexes of the items that the disk did not allow to confirm when the request first arrived.
    pub unconfirmable: Vec<usize>,
    was_fresh: bool,
    was_before_deadline: bool,
    was_trusted: bool,
}

/// The requests that have reached one process, by sender.
#[derive(Debug, Default)]
pub struct Requests(BTreeMap<(NodeId, OpId, Exchange), Arrivals>);

impl Requests {
    /// The request that a successful reply answers.
    #[must_use]
    pub fn answered_by(&self, asker: NodeId, reply: &Message) -> Option<&Arrivals> {
        let (op, exchange) = Exchange::of_reply(reply)?;
        self.0.get(&(asker, op, exchange))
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
        Message::Write(write) => !write.multipart.is_empty() || commit_deadline_ms(message).is_some(),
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

/// Whether a disk that may have lost data must not give this reply. One of two voters may vote during its refill.
fn needs_trusted_disk(reply: &Message, voters: usize) -> bool {
    match reply {
        Message::GcReply { result: Ok(reply), .. } => !matches!(reply, GcReply::Testimony(..) | GcReply::Done),
        Message::LayoutReply { result: Ok(reply), .. } => match reply {
            LayoutReply::Vote(_) => voters != 2,
            _ => !matches!(reply, LayoutReply::Half(_) | LayoutReply::Wait(_)),
        },
        Message::PieceReply { reply, .. } => match &**reply {
            PieceReply::Confirmed(digests) => digests.iter().any(Option::is_some),
            other => matches!(other, PieceReply::Made(_, MakeOutcome::Confirmed(_))),
        },
        _ => false,
    }
}

impl World {
    /// Notes a request just before a member handles it.
    pub(crate) fn note_request(&mut self, member: usize, asker: NodeId, Envelope { header, message }: &Envelope) {
        let (Some((op, exchange)), Some(node)) = (Exchange::of_request(message), self.node_of(member)) else {
            return;
        };
        // Reads are most of the requests, and many seeds never leave the founding layout.
        if exchange == Exchange::Read && stamp_of(header) == LayoutStamp::FOUNDING {
            return;
        }
        let (own, is_trusted) = (node.layout().stamp(), node.trust() == Trust::Sound);
        let (of, is_needed) = (&self.members[member], is_needed_for_reply(message));
        let life_ms = self.plan.message_life_ms;
        let is_expired = carries_records(message) && self.has_surely_passed(member, header.content_ms + 2 * life_ms);
        let is_late =
            commit_deadline_ms(message).is_some_and(|deadline_ms| self.has_surely_passed(member, deadline_ms));
        let unconfirmable = is_needed.then(|| self.unconfirmable_items(member, message));
        let requests = &mut self.rules.claims.requests[member].0;
        let request = requests.entry((asker, op, exchange)).or_insert_with(|| Arrivals {
            arrived_us: self.now_us,
            last_write: of.disk.store.last_write(),
            stamps: Vec::new(),
            messages: Vec::new(),
            unconfirmable: unconfirmable.unwrap_or_default(),
            was_fresh: false,
            was_before_deadline: false,
            was_trusted: false,
        });
        if stamp_of(header) >= own && !request.stamps.contains(&stamp_of(header)) {
            request.stamps.push(stamp_of(header));
        }
        if is_needed && !request.messages.contains(message) {
            request.messages.push(message.clone());
        }
        request.was_fresh |= !is_expired;
        request.was_before_deadline |= !is_late;
        request.was_trusted |= is_trusted;
    }

    /// Whether a time has passed by a member's clock, and by any clock with which it may correct its own (rule S4).
    fn has_surely_passed(&self, member: usize, unix_ms: u64) -> bool {
        let has_passed = |of: &SimulatedMachine| of.clock.read(self.now_us).wall_ms > unix_ms;
        has_passed(&self.members[member])
            && self.corrected_wall_ms(member) > unix_ms
            && self.members.iter().all(has_passed)
    }

    /// Checks that a member was allowed to serve the request that it answers.
    pub(crate) fn check_fences(&self, monitor: &mut Monitor, member: usize, request: &Arrivals, reply: &Envelope) {
        let Some(node) = self.node_of(member) else { return };
        let (stamp, message) = (stamp_of(&reply.header), &reply.message);
        let mut judge = |promise, holds: bool, what: &str| {
            let found = (!holds).then(|| format!("n{member} {what}: {}", crate::trace_text::envelope(reply)));
            monitor.report(self.now_us, promise, found);
        };
        // A reply that has waited for the disk or for a round may get a later stamp, which its receiver must adopt first.
        let has_same_layout = request.stamps.iter().any(|asked| *asked <= stamp);
        judge(
            Promise::StampsFenced,
            has_same_layout,
            "serves a request of an earlier layout, or before it has its layout",
        );
        if matches!(
            message,
            Message::WriteReply { .. } | Message::WriteMultipartReply { .. }
        ) || !request.was_fresh
        {
            judge(
                Promise::ExpiredDropped,
                request.was_fresh,
                "takes records that have expired",
            );
        }
        if request.messages.first().and_then(commit_deadline_ms).is_some() {
            judge(
                Promise::DeadlinesKept,
                request.was_before_deadline,
                "commits chunks after their deadline",
            );
        }
        if speaks_for_disk(message) {
            let is_synced = self.members[member].disk.store.last_synced() >= request.last_write;
            judge(Promise::ClaimsSynced, is_synced, "speaks for a disk that is not synced");
        }
        let voters = matches!(message, Message::LayoutReply { .. }).then(|| node.layout().voters().count());
        if needs_trusted_disk(message, voters.unwrap_or(0)) {
            // A request may wait for its rows until the disk is trusted, and a reply for its sync until it is not.
            let was_trusted = request.was_trusted || self.members[member].abstained_us != u64::MAX;
            judge(
                Promise::DoubtfulDisksSilent,
                was_trusted,
                "speaks for a disk that it does not trust",
            );
        }
    }
}

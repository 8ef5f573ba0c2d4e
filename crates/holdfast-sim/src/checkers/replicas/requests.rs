//! The requests that have reached one process, so that its replies and answers can be judged by what was asked.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_core::layout::LayoutStamp;
use holdfast_core::node::Input;
use holdfast_core::registry::Registry;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::{NodeId, RequestId, Tick};
use holdfast_core::types::paxos::Ballot;
use holdfast_core::types::place::Place;
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::message::{Envelope, Message, MessageHeader, OpId};
use holdfast_core::wire::request::{ClientRequest, PutValue, Request, UploadStep};

use super::{MemberStep, fences};

/// A member's request, as it first arrived. Its reply was computed at some time since.
pub struct Asked {
    pub since_us: u64,
    pub header: MessageHeader,
    pub message: Message,
    /// The receiver's layout and registry at that time.
    pub stamp: LayoutStamp,
    pub registry: Arc<Registry>,
    /// The receiver's unfinished rounds that a strict read must wait for (rule C5).
    pub unfinished: Vec<(Place, Ballot)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Requester {
    Client(ClientToken),
    Forwarded(NodeId, OpId),
}

/// A client's request, as it first arrived.
pub struct Served {
    pub since_us: u64,
    pub stamp: LayoutStamp,
    pub request: ClientRequest,
}

impl Served {
    /// The id under which a round decides this request, and which its sibling has. An upload is closed under its own id.
    pub const fn write_id(&self) -> RequestId {
        match &self.request.what {
            Request::Upload(upload) => match upload.step {
                UploadStep::Complete { id, .. } | UploadStep::Abort { id } => RequestId(id.0),
                _ => self.request.request,
            },
            _ => self.request.request,
        }
    }

    /// The settings and the key of a put or of a step of an upload.
    pub fn written(&self, step: &MemberStep<'_>) -> Option<(BucketSettings, Place)> {
        let (settings, key) = match &self.request.what {
            Request::Put(put) => (put.settings, &put.key),
            Request::Upload(upload) => (upload.settings, &upload.key),
            _ => return None,
        };
        let place = Place::of_object(&settings, key, step.node.layout().partition_bits());
        Some((settings, place))
    }

    pub fn needs_round(&self) -> bool {
        match &self.request.what {
            Request::Put(put) => put.needs_round(),
            Request::Upload(upload) => match &upload.step {
                UploadStep::Complete { condition, .. } => upload.settings.strict || condition.is_some(),
                UploadStep::Abort { .. } => upload.settings.strict,
                _ => false,
            },
            _ => false,
        }
    }

    /// Whether the write takes its tick and its date from its coordinator's clock.
    fn is_dated(&self) -> bool {
        match &self.request.what {
            Request::Put(put) => matches!(put.value, PutValue::Object { .. } | PutValue::Deletion),
            Request::Upload(upload) => matches!(upload.step, UploadStep::Complete { .. }),
            _ => false,
        }
    }
}

/// What allows a process to issue dots for one write, over all its attempts (rule D7).
#[derive(Clone, Copy, Default, Debug)]
pub struct Permit {
    /// Whether a client has sent the write itself, so that it needs no go-ahead.
    pub is_direct: bool,
    pub is_completion: bool,
    /// The highest tick that was granted.
    pub up_to: Tick,
    /// When the process asked for the last go-ahead that was granted.
    pub asked_us: u64,
}

#[derive(Default)]
pub struct ArrivedRequests {
    /// An operation may send different requests under one id, and a reply does not say which one it answers.
    asked: BTreeMap<(NodeId, OpId), Vec<Asked>>,
    served: BTreeMap<Requester, Served>,
    permits: BTreeMap<RequestId, Permit>,
    /// The write for which each operation has asked for a go-ahead, and when it last did.
    go_aheads: BTreeMap<OpId, (RequestId, u64)>,
    /// Whether the present input is the answer to a request that this process has forwarded.
    pub is_relaying: bool,
}

impl ArrivedRequests {
    pub fn note_input(&mut self, step: &MemberStep<'_>, input: &Input) {
        let (from, envelope) = match input {
            Input::Client(token, request) => return self.note_served(step, Requester::Client(*token), request),
            Input::Peer(from, envelope) => (*from, envelope),
            _ => return,
        };
        match &envelope.message {
            Message::Forward { op, request, .. } => self.note_served(step, Requester::Forwarded(from, *op), request),
            Message::ForwardReply { .. } => self.is_relaying = true,
            Message::GoAheadGrant { op, up_to } => {
                if let Some((write, asked_us)) = self.go_aheads.get(op)
                    && let Some(permit) = self.permits.get_mut(write)
                {
                    (permit.up_to, permit.asked_us) = (permit.up_to.max(*up_to), permit.asked_us.max(*asked_us));
                }
            }
            Message::Write(write) => self.note_asked(step, (from, write.op), envelope),
            Message::Read { op, .. }
            | Message::List { op, .. }
            | Message::WriteMultipart { op, .. }
            | Message::ReadMultipart { op, .. }
            | Message::Round { op, .. } => self.note_asked(step, (from, *op), envelope),
            _ => {}
        }
    }

    fn note_asked(&mut self, step: &MemberStep<'_>, by: (NodeId, OpId), envelope: &Envelope) {
        let known = self.asked.entry(by).or_default();
        let is_same = |asked: &Asked| {
            asked.message == envelope.message && asked.header.settings_version == envelope.header.settings_version
        };
        if !known.iter().any(is_same) {
            known.push(Asked {
                since_us: step.now_us,
                header: envelope.header,
                message: envelope.message.clone(),
                stamp: step.node.layout().stamp(),
                registry: step.node.registry(),
                unfinished: fences::awaited_rounds(step, envelope),
            });
        }
    }

    fn note_served(&mut self, step: &MemberStep<'_>, origin: Requester, request: &ClientRequest) {
        if matches!(request.what, Request::WriteChunk(_) | Request::ReadChunk(_)) {
            return;
        }
        let served = self.served.entry(origin).or_insert_with(|| Served {
            since_us: step.now_us,
            stamp: step.node.layout().stamp(),
            request: request.clone(),
        });
        if served.is_dated() {
            let permit = self.permits.entry(served.write_id()).or_default();
            permit.is_direct |= matches!(origin, Requester::Client(_));
            permit.is_completion = matches!(request.what, Request::Upload(_));
        }
    }

    pub fn note_sent(&mut self, step: &MemberStep<'_>, to: NodeId, message: &Message) {
        if let Message::GoAheadRequest { op, forward, .. } = message
            && let Some(served) = self.served.get(&Requester::Forwarded(to, *forward))
        {
            self.go_aheads.insert(*op, (served.write_id(), step.now_us));
        }
    }

    /// The requests that a message to a member may answer.
    pub fn answered_by(&self, to: NodeId, message: &Message) -> &[Asked] {
        match message {
            Message::WriteReply { op, .. }
            | Message::ReadReply { op, .. }
            | Message::ListReply { op, .. }
            | Message::WriteMultipartReply { op, .. }
            | Message::ReadMultipartReply { op, .. }
            | Message::RoundReply { op, .. } => self.asked.get(&(to, *op)).map_or(&[], Vec::as_slice),
            _ => &[],
        }
    }

    pub fn served(&self, origin: Requester) -> Option<&Served> {
        self.served.get(&origin)
    }

    /// `None` unless the process has received this write, and dates it by its clock.
    pub fn permit(&self, write: RequestId) -> Option<Permit> {
        self.permits.get(&write).copied()
    }
}

/// The best verdict on a reply, over the requests that it may answer. `judge` returns `None` for the others.
pub fn judge_reply(asked: &[Asked], judge: impl Fn(&Asked) -> Option<super::Ruling>) -> Option<super::Ruling> {
    asked.iter().filter_map(judge).min_by_key(|verdict| match verdict {
        Ok(()) => 0,
        Err(super::Objection::Declined(_)) => 1,
        Err(super::Objection::Broken(_)) => 2,
    })
}

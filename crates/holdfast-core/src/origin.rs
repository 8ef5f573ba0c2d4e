//! Where a request came from, which is where its answer goes, and the go-ahead of a forwarded write (rule D7).

use crate::replica::step::{About, Step};
use crate::types::ids::{NodeId, Tick};
use crate::wire::effect::{ClientToken, Effect};
use crate::wire::message::{Message, OpId};
use crate::wire::request::Answer;

/// A home that makes progress renews a go-ahead of this age, in milliseconds. Its next step or resend must follow before
/// the forwarding node tries another home.
pub(crate) const RENEW_AFTER_MS: u64 = 500;

/// Where a request came from. The answer goes there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    /// A client that sent its request directly to this node.
    Client(ClientToken),
    /// A member or gateway that forwarded a client's request.
    Forwarded {
        /// The member or gateway that forwarded the request.
        by: NodeId,
        /// The id of the forwarding node's operation, which waits for the answer.
        op: OpId,
        /// When the go-ahead ends, in monotonic microseconds. The write must not begin later, because the forwarding
        /// node may try another home then.
        until_us: u64,
        /// When the go-ahead is due for renewal, in monotonic microseconds. Never, if the request needs none.
        renew_us: u64,
        /// The highest tick that the go-ahead allows. The next home covers attempts up to this tick.
        up_to: Tick,
        /// The highest tick that earlier homes may have given to this write. 0 if none of them had a go-ahead.
        granted_up_to: Tick,
        /// When the forwarding node received the request, in Unix milliseconds by its clock. All homes get this time.
        received_ms: u64,
    },
    /// This node began the request itself, so nobody waits for an answer.
    Internal,
}

impl Origin {
    /// The token of the client that sent the request directly. `None` for a forwarded or internal request.
    pub(crate) const fn client(self) -> Option<ClientToken> {
        match self {
            Self::Client(token) => Some(token),
            Self::Forwarded { .. } | Self::Internal => None,
        }
    }

    /// Sends the answer to the client, or to the node that forwarded the request.
    pub(crate) fn answer<'a>(self, step: &mut impl Step<'a>, answer: Answer) {
        match self {
            Self::Client(token) => step.emit(Effect::Answer(token, answer)),
            Self::Forwarded { by, op, .. } => step.send(by, Message::ForwardReply { op, answer }, About::default()),
            Self::Internal => {}
        }
    }

    /// Asks the forwarding node whether it still waits for the request, and for a go-ahead up to `up_to` (rule D7).
    pub(crate) fn request_go_ahead<'a>(self, step: &mut impl Step<'a>, op: OpId, up_to: Tick) {
        if let Self::Forwarded { by, op: forward, .. } = self {
            step.send(by, Message::GoAheadRequest { op, forward, up_to }, About::default());
        }
    }

    /// Renews the go-ahead if that is due. The forwarding node would otherwise give the write to another home, and
    /// ignore this node's answer. Call this at each step of a long write, as steps that succeed cause no resend.
    pub(crate) fn renew_go_ahead<'a>(&mut self, step: &mut impl Step<'a>, op: OpId) {
        if let Self::Forwarded { renew_us, up_to, .. } = self
            && *renew_us <= step.now().mono_us
        {
            let up_to = *up_to;
            *renew_us = step.now().after_ms(RENEW_AFTER_MS);
            self.request_go_ahead(step, op, up_to);
        }
    }

    /// Whether `node` is the member or gateway that forwarded the request.
    pub(crate) fn is_forwarded_by(self, node: NodeId) -> bool {
        matches!(self, Self::Forwarded { by, .. } if by == node)
    }

    /// Sets the expiry and the highest tick of a forwarded request's go-ahead. Other origins are unchanged.
    pub(crate) const fn with_go_ahead(mut self, end_us: u64, tick_max: Tick) -> Self {
        if let Self::Forwarded { until_us, up_to, .. } = &mut self {
            (*until_us, *up_to) = (end_us, tick_max);
        }
        self
    }

    /// Whether the go-ahead allows a dot with this tick.
    pub(crate) fn allows(self, tick: Tick) -> bool {
        !matches!(self, Self::Forwarded { up_to, .. } if up_to < tick)
    }

    /// Extends the go-ahead to this tick, which the forwarding node has granted.
    pub(crate) fn allow(&mut self, tick: Tick) {
        if let Self::Forwarded { up_to, .. } = self {
            *up_to = tick.max(*up_to);
        }
    }

    /// The highest tick that earlier homes may have given to this write.
    pub(crate) const fn granted_up_to(self) -> Tick {
        match self {
            Self::Forwarded { granted_up_to, .. } => granted_up_to,
            Self::Client(_) | Self::Internal => Tick(0),
        }
    }

    /// Whether the go-ahead has expired, so that another home may be executing the same write (rule D7).
    pub(crate) const fn has_lapsed(self, now_us: u64) -> bool {
        matches!(self, Self::Forwarded { until_us, .. } if until_us < now_us)
    }
}

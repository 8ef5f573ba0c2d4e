//! What the runtime tells the core about the links to other members (rules Z1, Z3).
//!
//! A link that keeps up causes no report. Otherwise the runtime names the messages that are still on their way, a few
//! times a second, and the core does not count that time against their timeouts.

use alloc::vec::Vec;

use crate::wire::layout_message::{LayoutReply, LayoutRequest};
use crate::wire::message::{Message, OpId};
use crate::wire::piece_message::{PieceReply, PieceRequest};
use crate::wire::pull_message::{PullReply, PullRequest};

/// The time between two reports on a slow link, in microseconds. Only a message older than this causes a report.
pub const REPORT_EVERY_US: u64 = 250_000;

/// The longest that an operation waits for a slow link, in microseconds. At 5 Mbit/s that allows a queue of 375 MB.
pub const TRANSIT_US_MAX: u64 = 600_000_000;

/// The round-trip time from which a member counts as *far*, in microseconds. In one building it is well below 1 ms.
pub const FAR_US: u64 = 5_000;

/// A message that carries object data. It may be in transit for long, and is expensive to send twice.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Transfer {
    /// A write or an offer of records, with the id of the sender's operation.
    Record(OpId),
    /// A write of a piece. The sender's operation, named here, holds the bytes until it withdraws the message.
    Piece(OpId),
    /// A reply with a range of a chunk, with the id of the receiver's operation that asked for it.
    Reply(OpId),
    /// A reply with a batch of records, with the same id.
    Batch(OpId),
}

impl Transfer {
    #[must_use]
    pub const fn is_of_records(self) -> bool {
        matches!(self, Self::Record(_) | Self::Batch(_))
    }

    #[must_use]
    pub fn of(message: &Message) -> Option<Self> {
        match message {
            Message::Write(write) => Some(Self::Record(write.op)),
            Message::Pull { op, ask } if matches!(**ask, PullRequest::Offer(_)) => Some(Self::Record(*op)),
            Message::Layout { op, ask } if matches!(**ask, LayoutRequest::Merge(_)) => Some(Self::Record(*op)),
            Message::PullReply { op, reply } if matches!(**reply, PullReply::Records(_)) => Some(Self::Batch(*op)),
            Message::LayoutReply {
                op,
                result: Ok(LayoutReply::Rows(_)),
            } => Some(Self::Batch(*op)),
            Message::WriteChunk { op, .. } => Some(Self::Piece(*op)),
            Message::Piece { op, ask } if matches!(**ask, PieceRequest::Write(..)) => Some(Self::Piece(*op)),
            Message::ReadChunkReply { op, result: Ok(_) } => Some(Self::Reply(*op)),
            Message::PieceReply { op, reply } if matches!(**reply, PieceReply::Read { result: Ok(_), .. }) => {
                Some(Self::Reply(*op))
            }
            _ => None,
        }
    }
}

/// The transfers to one member that its machine has not received yet.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LinkReport {
    pub transfers: Vec<Transfer>,
    /// The age of the oldest transfer in transit, in microseconds.
    pub waited_us: u64,
    /// How long the member's machine has acknowledged no byte, in microseconds. At most `waited_us`.
    pub idle_us: u64,
    /// The messages that wait for the rate limit on background traffic, and not for the network (rule Z4).
    pub held: Vec<Transfer>,
}

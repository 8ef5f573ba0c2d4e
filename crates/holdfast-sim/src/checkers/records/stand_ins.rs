//! *A write does not return to a stand-in that has refused it for a full disk* (rules H1, P2).
//!
//! Two such stand-ins would replace each other until the deadline, while another member may have room. A client would
//! only see a timeout, which the faults excuse, so this checker judges the messages.

use std::collections::BTreeMap;

use holdfast_core::types::ids::NodeId;
use holdfast_core::wire::message::{Message, OpId, Refusal};

use crate::judgements::Judgement;
use crate::judgements::Unjudged::NoCase;

/// A coordinator that is paused or waits for its disk may resend a write before it handles a refusal that has arrived.
const RETURNS_MAX: u32 = 2;

#[derive(Clone, Copy, Default, Debug)]
struct Refused {
    /// Whether a refusal has arrived since the write was last sent.
    is_fresh: bool,
    /// The most homes that a resent write has named.
    homes_count: usize,
    /// How often the write was sent after a fresh refusal, for no further home.
    returns: u32,
}

/// The refusals that have reached one process, by operation and sender.
#[derive(Clone, Default, Debug)]
pub struct Refusals(BTreeMap<(OpId, NodeId), Refused>);

impl Refusals {
    pub fn note_arrival(&mut self, from: NodeId, message: &Message) {
        if let Message::WriteReply {
            op,
            result: Err(Refusal::DiskFull),
        }
        | Message::WriteChunkReply {
            op,
            result: Err(Refusal::DiskFull),
        } = message
        {
            self.0.entry((*op, from)).or_default().is_fresh = true;
        }
    }

    /// Checks a message that the process sends.
    pub fn check_sent(&mut self, from: NodeId, to: NodeId, message: &Message) -> Judgement {
        let (op, stands_for) = match message {
            Message::Write(write) => (write.op, &write.stands_for),
            Message::WriteChunk { op, stands_for, .. } => (*op, stands_for),
            _ => return Err(NoCase),
        };
        if stands_for.is_empty() || self.0.range((op, NodeId(0))..=(op, NodeId(u64::MAX))).next().is_none() {
            return Err(NoCase);
        }
        let Some(refused) = self.0.get_mut(&(op, to)) else {
            return Ok(None);
        };
        // A coordinator handles its replies in order. So each home whose refusal came first may still be given this stand-in.
        let names_further_home = stands_for.len() > refused.homes_count.max(1);
        refused.homes_count = refused.homes_count.max(stands_for.len());
        refused.returns += u32::from(std::mem::take(&mut refused.is_fresh) && !names_further_home);
        Ok((refused.returns > RETURNS_MAX)
            .then(|| format!("{from} keeps asking the full {to} to stand in for {stands_for:?}")))
    }
}

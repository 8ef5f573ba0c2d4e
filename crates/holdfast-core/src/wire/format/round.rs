//! Conditions, acceptor states, receipts and the messages of rounds as bytes. They are of format level 2, and
//! what they say of versions is of level 5.

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::condition::{Etags, Unmet, WriteCondition};
use crate::types::paxos::{AcceptorState, Ballot, Receipt};
use crate::wire::format::field::in_order;
use crate::wire::format::field::{Field, read_added, read_all, read_or_default, write_added, write_unless_default};
use crate::wire::format::limit::ETAG_BYTES_MAX;
use crate::wire::round_message::{
    AcceptorCopy, AcceptorCursor, AcceptorPage, PrepareReply, Proposal, RoundId, RoundReply, RoundRequest,
};

/// A row of [`crate::types::storage::Space::Receipts`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReceiptRow {
    pub receipt: Receipt,
    /// The id of the run, from a start to a stop of this node, in which the receipt was stored.
    pub run: u64,
    /// When the receipt was stored, in monotonic microseconds of `run`. A wall-clock jump would expire it early.
    pub stored_us: u64,
}

in_order! {
    Ballot, 16: number, run;
    ReceiptRow, 41: receipt, run, stored_us;
    AcceptorState, 58: n, promised, accepted, committed, committed_tick, receipts;
    AcceptorCopy, 59: state, unfinished;
    RoundId, 30: place, n, ballot;
    AcceptorCursor, 3: only, is_at_receipts, from;
    AcceptorPage, 3: states, receipts, next;
}

impl Field for Receipt {
    const BYTES_MIN: usize = 25;

    fn write(&self, to: &mut Encoder) {
        (self.request, self.fingerprint).write(to);
        write_added(to, self.version.as_ref());
        self.outcome.write(to);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            request: Field::read(from)?,
            fingerprint: Field::read(from)?,
            version: read_added(from)?,
            outcome: Field::read(from)?,
        })
    }
}

impl Field for Proposal {
    const BYTES_MIN: usize = 6;

    fn write(&self, to: &mut Encoder) {
        write_unless_default(to, &self.versions);
        self.copy.write(to);
        self.receipts.write(to);
        self.uploads.write(to);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            versions: read_or_default(from)?,
            copy: Field::read(from)?,
            receipts: Field::read(from)?,
            uploads: Field::read(from)?,
        })
    }
}

impl Field for PrepareReply {
    const BYTES_MIN: usize = 61;

    fn write(&self, to: &mut Encoder) {
        self.acceptor.write(to);
        write_added(to, self.versions.as_ref());
        self.record.write(to);
        self.receipts.write(to);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            acceptor: Field::read(from)?,
            versions: read_added(from)?,
            record: Field::read(from)?,
            receipts: Field::read(from)?,
        })
    }
}

impl Field for WriteCondition {
    const BYTES_MIN: usize = 5;

    fn write(&self, to: &mut Encoder) {
        self.if_match.write(to);
        self.if_none_match.write(to);
        self.size.write(to);
        self.modified_s.write(to);
        write_added(to, self.amendments.as_ref());
        self.shows_siblings.write(to);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            if_match: Field::read(from)?,
            if_none_match: Field::read(from)?,
            size: Field::read(from)?,
            modified_s: Field::read(from)?,
            amendments: read_added(from)?,
            shows_siblings: Field::read(from)?,
        })
    }
}

impl Field for Etags {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        to.flag(*self != Self::Any);
        if let Self::OneOf(etags) = self {
            to.count(etags.len());
            etags.iter().for_each(|etag| to.str(etag));
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        if !from.flag("list of etags")? {
            return Ok(Self::Any);
        }
        read_all(from, 1, |from| from.str("etag", ETAG_BYTES_MAX)).map(Self::OneOf)
    }
}

impl<T: Field> Field for Result<T, Unmet> {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        match self {
            Ok(value) => {
                to.u8(0);
                value.write(to);
            }
            Err(Unmet::NoObject) => to.u8(1),
            Err(Unmet::OtherObject) => to.u8(2),
            Err(Unmet::Locked) => to.u8(3),
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        match from.u8()? {
            0 => T::read(from).map(Ok),
            1 => Ok(Err(Unmet::NoObject)),
            2 => Ok(Err(Unmet::OtherObject)),
            3 => Ok(Err(Unmet::Locked)),
            tag => Err(DecodeError::BadTag { what: "outcome", tag }),
        }
    }
}

impl Field for RoundRequest {
    const BYTES_MIN: usize = 4;

    fn write(&self, to: &mut Encoder) {
        match self {
            Self::Prepare {
                round,
                known,
                requests,
                adds_data,
                versions,
            } => {
                to.u8(0);
                round.write(to);
                known.write(to);
                requests.write(to);
                write_added(to, versions.as_ref());
                adds_data.write(to);
            }
            Self::Accept(round, proposal) => {
                to.u8(1);
                round.write(to);
                proposal.write(to);
            }
            Self::Commit(round, proposal) => {
                to.u8(2);
                round.write(to);
                proposal.write(to);
            }
            Self::Copy(cursor) => {
                to.u8(3);
                cursor.write(to);
            }
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        match from.u8()? {
            0 => Ok(Self::Prepare {
                round: Field::read(from)?,
                known: Field::read(from)?,
                requests: Field::read(from)?,
                versions: read_added(from)?,
                adds_data: Field::read(from)?,
            }),
            1 => Ok(Self::Accept(Field::read(from)?, Field::read(from)?)),
            2 => Ok(Self::Commit(Field::read(from)?, Field::read(from)?)),
            3 => Field::read(from).map(Self::Copy),
            tag => Err(DecodeError::BadTag {
                what: "request of a round",
                tag,
            }),
        }
    }
}

impl Field for RoundReply {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        match self {
            Self::Promised(reply) => {
                to.u8(0);
                reply.write(to);
            }
            Self::Stored => to.u8(1),
            Self::Outbid(ballot) => {
                to.u8(2);
                ballot.write(to);
            }
            Self::Page(page) => {
                to.u8(3);
                page.write(to);
            }
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        match from.u8()? {
            0 => Field::read(from).map(Self::Promised),
            1 => Ok(Self::Stored),
            2 => Field::read(from).map(Self::Outbid),
            3 => Field::read(from).map(Self::Page),
            tag => Err(DecodeError::BadTag {
                what: "reply in a round",
                tag,
            }),
        }
    }
}

//! The two classes of a disk's queue, and how work names its class.
//!
//! The class belongs to an operation. The node applies it to every load, chunk operation and message of that
//! operation, and a member serves a message in the class of its sender.
//!
//! **Invariant**: the class decides only when work is done, never what is done.

use crate::types::ids::RequestId;

/// The request id in the header of a message of background work. Earlier releases ignore it.
const BACKGROUND_REQUEST: RequestId = RequestId(u128::MAX - 2);

/// While clients wait for a disk, they get this many times the disk time of all background work.
pub const CLIENT_WEIGHT: u32 = 4;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum DiskClass {
    /// A client may be waiting for the result.
    #[default]
    Client = 0,
    /// Scrubs, sweeps, removals, comparisons, moves and rebuilds.
    Background = 1,
}

impl DiskClass {
    /// A token of this class that is higher than `last`. The lowest bit of a token is its class.
    #[must_use]
    pub const fn token_after(self, last: u64) -> u64 {
        (last | 1) + 1 + self as u64
    }

    pub(crate) const fn of_token(token: u64) -> Self {
        if token & 1 == 0 { Self::Client } else { Self::Background }
    }

    /// The class of a message with this request id in its header.
    #[must_use]
    pub fn of_request(request: RequestId) -> Self {
        if request == BACKGROUND_REQUEST {
            Self::Background
        } else {
            Self::Client
        }
    }

    /// The request id for the header of a message of this class. A message that has an id keeps it.
    pub(crate) fn mark(self, request: RequestId) -> RequestId {
        if self == Self::Background && request == RequestId::default() {
            BACKGROUND_REQUEST
        } else {
            request
        }
    }
}

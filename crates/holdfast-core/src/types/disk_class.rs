//! The two priority classes of a disk's queue, client and background, and how tokens and messages carry them.
//!
//! The class belongs to an operation. The node applies it to every load, chunk operation and message of that operation,
//! and a member serves a message in the class of its sender.
//!
//! **Invariant**: the class decides only when work is done, never what is done.

use crate::types::ids::RequestId;
use crate::types::reserved::BACKGROUND_REQUEST;

/// The ratio of clients' disk time to that of all background work, while clients wait for a disk.
pub const CLIENT_WEIGHT: u32 = 4;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum DiskClass {
    /// Disk work for which a client may be waiting.
    #[default]
    Client = 0,
    /// Disk work of scrubs, sweeps, removals, comparisons, moves and rebuilds.
    Background = 1,
}

impl DiskClass {
    /// An id for a disk request that is higher than `last`. Its lowest bit encodes this priority class.
    #[must_use]
    pub const fn token_after(self, last: u64) -> u64 {
        (last | 1) + 1 + self as u64
    }

    pub(crate) const fn of_token(token: u64) -> Self {
        if token & 1 == 0 { Self::Client } else { Self::Background }
    }

    /// The disk class of a message that has this request id in its header.
    #[must_use]
    pub fn of_request(request: RequestId) -> Self {
        if request == BACKGROUND_REQUEST {
            Self::Background
        } else {
            Self::Client
        }
    }

    /// The request id that marks a message's header with this disk class. A message that has its own id keeps it.
    pub(crate) fn mark(self, request: RequestId) -> RequestId {
        if self == Self::Background && request == RequestId::default() {
            BACKGROUND_REQUEST
        } else {
            request
        }
    }
}

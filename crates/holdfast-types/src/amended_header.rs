//! Names the stored headers that an amendment can change (rule V6).

use crate::lock::LOCK_HEADER;

/// A stored header that can change after the put. Its number is its bit in a sibling's revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AmendedHeader {
    Tags = 1,
    Acl = 2,
    Lock = 4,
}

impl AmendedHeader {
    pub const ALL: [Self; 3] = [Self::Tags, Self::Acl, Self::Lock];

    /// The bit that says that an import made the last amendment of this header.
    #[must_use]
    pub const fn import_bit(self) -> u8 {
        (self as u8) << 3
    }

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Tags => "holdfast-tags",
            Self::Acl => "holdfast-acl",
            Self::Lock => LOCK_HEADER,
        }
    }
}

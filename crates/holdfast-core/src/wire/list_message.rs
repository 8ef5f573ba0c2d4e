//! What a listing asks of the homes of an index shard, and what they answer (rule Q4).

use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::{Ordering, Reverse};

use crate::types::fingerprint::Digest;
use crate::types::ids::{BucketId, Partition};
use crate::types::version::{VersionQuestion, VersionRank};
use crate::wire::format::encoded::EncodedRecord;
use crate::wire::message::VersionsHeld;

/// The parameters of a listing's scan (*walk*) of each index shard (rule Q4).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardWalk {
    pub bucket: BucketId,
    /// The prefix that every listed key must have.
    pub prefix: String,
    /// The delimiter that groups keys into common prefixes, or empty for none. One live key stands for its group.
    pub delimiter: String,
    /// The most live keys and common prefixes to return per shard.
    pub live_max: u32,
    /// The most rows to scan per shard, deleted ones included.
    pub rows_max: u32,
    pub kind: WalkKind,
    /// Whether the scan may skip runs of tombstones, and return no rows (rule X3). Only for [`WalkKind::Records`].
    pub skips_runs: bool,
}

/// Which records the scan of an index shard returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WalkKind {
    /// The one record of each key, in a bucket without versions.
    Records,
    /// The newest version or delete marker of each key.
    Current,
    /// All versions and delete markers of each key, from new to old. Each counts towards the limit of live rows.
    Versions,
}

/// Where a listing's scan begins in one index shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardCursor {
    pub shard: u16,
    pub partition: Partition,
    /// The first key to scan, inclusive.
    pub from: String,
    /// The end and the digest of the rows that the coordinator already has of this range. If the receiver's digest is
    /// equal, it sends no rows.
    pub known: Option<(WalkEnd, Digest)>,
    /// The rank below which the scan resumes among the versions of the first key.
    pub below: Option<VersionRank>,
    /// Questions about keys on which the copies differ. If there are any, the node answers them instead of scanning.
    pub questions: Vec<(String, VersionQuestion)>,
}

/// Where the scan of an index shard ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WalkEnd {
    /// The scan ended at this version of a key, inclusive. The key may have older versions.
    Within(String, VersionRank),
    /// The scan ended at this key, inclusive. More keys may follow.
    Cut(String),
    /// The scan reached the end of the prefix.
    Exhausted,
}

/// The sort key of a shard's scan: by key, then from new to old. A position without a rank follows its key's versions.
pub(crate) type WalkPosition<'a> = (&'a str, Reverse<Option<VersionRank>>);

impl WalkEnd {
    /// The end of a shard's scan whose last row is at this position.
    pub(crate) fn at((key, Reverse(rank)): WalkPosition<'_>) -> Self {
        rank.map_or_else(|| Self::Cut(key.into()), |rank| Self::Within(key.into(), rank))
    }

    /// The position of the scan's last row, or `None` if the scan reached the end of the prefix.
    pub(crate) fn position(&self) -> Option<WalkPosition<'_>> {
        match self {
            Self::Within(key, rank) => Some((key, Reverse(Some(*rank)))),
            Self::Cut(key) => Some((key, Reverse(None))),
            Self::Exhausted => None,
        }
    }

    pub(crate) fn includes(&self, position: WalkPosition<'_>) -> bool {
        self.position().is_none_or(|last| position <= last)
    }
}

impl Ord for WalkEnd {
    fn cmp(&self, other: &Self) -> Ordering {
        let (own, theirs) = (self.position(), other.position());
        (own.is_none(), own).cmp(&(theirs.is_none(), theirs))
    }
}

impl PartialOrd for WalkEnd {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A node's answer to a listing, for one index shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ShardRows {
    /// The shard's rows match the digest in the request, so none are sent.
    Same,
    Rows {
        /// Every scanned row, deleted ones included, in key order. A common prefix ends with its first live row.
        rows: Vec<(String, EncodedRecord)>,
        end: WalkEnd,
    },
    /// The answers to [`ShardCursor::questions`], in their order.
    Versions(Vec<VersionsHeld>),
}

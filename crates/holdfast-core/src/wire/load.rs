//! Loads: prefetches of the rows that the core will read while it handles an event, in one *step* (rule Q5).
//!
//! The core asks for a load with [`crate::wire::effect::Effect::Load`]. The runtime reads the rows without the core's
//! lock, and answers with [`crate::node::Input::Loaded`]. While the core handles that input, these rows are in memory.
//! `replica/loads.rs` says which rows each kind of read covers.
//!
//! **Invariant**: a load decides nothing. The step reads through [`crate::types::storage::Storage`] and sees the newest
//! rows, so a row that a load has left out costs time, and never changes an answer.

use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;
use core::any::Any;
use core::fmt;

use crate::types::disk_class::DiskClass;
use crate::types::fingerprint::Digest;
use crate::types::ids::{ChunkId, Partition, RequestId};
use crate::types::place::Place;
use crate::types::storage::{Space, StoredChunk, Visit};
use crate::wire::request::WantedBodies;

/// Identifies a load of rows. The core chooses it, and a later load has a higher token.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct LoadToken(pub u64);

impl LoadToken {
    #[must_use]
    pub const fn class(self) -> DiskClass {
        DiskClass::of_token(self.0)
    }
}

/// The rows to prefetch from disk before the core handles an event that reads them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Load {
    pub(crate) reads: Vec<PlannedRead>,
}

/// One item to prefetch: a row, an object key's rows, or a scan.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum PlannedRead {
    Row(Space, Vec<u8>),
    /// Loads the rows of an object's key, from several keyspaces.
    Key(Place, KeyRows),
    /// Loads the first `rows_max` rows of a range.
    Range {
        space: Space,
        from: Vec<u8>,
        to: Vec<u8>,
        rows_max: usize,
    },
    /// Loads the header of a chunk.
    Chunk(Partition, ChunkId),
    /// A scan of rows whose end depends on the rows that it finds.
    Scan(ScanPlan),
}

/// A function that prefetches the rows of a scan. It is defined next to the code that does the scan.
#[derive(Clone)]
pub(crate) struct ScanPlan(pub(crate) Arc<dyn Scan>);

pub(crate) trait Scan: Any + Send + Sync {
    fn run(&self, loader: &mut dyn RowLoader);

    fn is_same(&self, other: &dyn Any) -> bool;
}

/// A scan is a closure with its arguments. Every closure has its own type, so two scans of one type run the same code.
impl<Args, Visitor> Scan for (Args, Visitor)
where
    Args: Eq + Send + Sync + 'static,
    Visitor: Fn(&Args, &mut dyn RowLoader) + Send + Sync + 'static,
{
    fn run(&self, loader: &mut dyn RowLoader) {
        self.1(&self.0, loader);
    }

    fn is_same(&self, other: &dyn Any) -> bool {
        other.downcast_ref::<Self>().is_some_and(|other| other.0 == self.0)
    }
}

/// Two scans are equal if they run the same code with the same arguments.
impl PartialEq for ScanPlan {
    fn eq(&self, other: &Self) -> bool {
        self.0.is_same(&*other.0)
    }
}

impl Eq for ScanPlan {}

impl fmt::Debug for ScanPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ScanPlan")
    }
}

/// Which rows of an object key are prefetched, in addition to its record and its hint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct KeyRows {
    pub(crate) bodies: WantedBodies,
    /// The id of the incoming put. If the record holds a sibling with this id, all bodies are loaded, because a retry
    /// sends that record again (rule D7).
    pub(crate) retried: Option<RequestId>,
    /// The digest of the asking member's copy. If the record has the same digest, no body is loaded.
    pub(crate) unless_digest: Option<Digest>,
    pub(crate) change: KeyChange,
    /// Whether the key's Paxos state and accepted proposal are prefetched.
    pub(crate) rounds: bool,
}

/// How a key may change after its rows are prefetched. A change also needs the object counts and the garbage rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeyChange {
    None,
    /// One value will be stored. If the key is new, that creates neither siblings nor garbage.
    OneValue,
    Any,
    /// The key will be removed, which includes a search for body rows that its record does not refer to.
    Drop,
}

impl KeyRows {
    /// Prefetches all rows of a key, apart from its multipart uploads.
    pub(crate) const ALL: Self = Self {
        rounds: true,
        change: KeyChange::Any,
        ..Self::read(WantedBodies::All)
    };

    /// Prefetches a key's record and Paxos state, without bodies.
    pub(crate) const ROUNDS: Self = Self {
        rounds: true,
        ..Self::read(WantedBodies::None)
    };

    /// Prefetches what a read of a key needs: its record, its hint and the given bodies.
    pub(crate) const fn read(bodies: WantedBodies) -> Self {
        Self {
            bodies,
            retried: None,
            unless_digest: None,
            change: KeyChange::None,
            rounds: false,
        }
    }

    /// Prefetches the rows that are needed to merge another copy of a key into this node's.
    pub(crate) const fn change(change: KeyChange) -> Self {
        Self {
            change,
            ..Self::read(WantedBodies::None)
        }
    }
}

impl Load {
    /// Prefetches nothing.
    pub(crate) const NONE: Self = Self { reads: Vec::new() };

    pub(crate) fn key(place: &Place, rows: KeyRows) -> Self {
        PlannedRead::Key(place.clone(), rows).into()
    }

    pub(crate) fn row(space: Space, key: &[u8]) -> Self {
        PlannedRead::Row(space, key.to_vec()).into()
    }

    /// Loads the first `rows_max` rows of a range, and one more, whose key tells a scan where to resume.
    pub(crate) fn range(space: Space, from: &[u8], to: &[u8], rows_max: usize) -> Self {
        let (from, to) = (from.to_vec(), to.to_vec());
        PlannedRead::Range {
            space,
            from,
            to,
            rows_max,
        }
        .into()
    }

    pub(crate) fn chunk(partition: Partition, id: ChunkId) -> Self {
        PlannedRead::Chunk(partition, id).into()
    }

    /// Loads the rows that a function visits. The arguments identify the scan, so the function must capture nothing.
    pub(crate) fn scan<Args, Visitor>(args: Args, visit: Visitor) -> Self
    where
        Args: Eq + Send + Sync + 'static,
        Visitor: Fn(&Args, &mut dyn RowLoader) + Send + Sync + 'static,
    {
        const { assert!(size_of::<Visitor>() == 0, "pass captured values as arguments") };
        PlannedRead::Scan(ScanPlan(Arc::new((args, visit)))).into()
    }

    /// Combines two loads into one that reads the rows of both.
    pub(crate) fn and(mut self, other: impl Into<Self>) -> Self {
        self.reads.extend(other.into().reads);
        self
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.reads.is_empty()
    }
}

impl From<PlannedRead> for Load {
    fn from(read: PlannedRead) -> Self {
        Self {
            reads: alloc::vec![read],
        }
    }
}

impl<T: Into<Self>> FromIterator<T> for Load {
    fn from_iter<I: IntoIterator<Item = T>>(loads: I) -> Self {
        loads.into_iter().fold(Self::NONE, Self::and)
    }
}

/// Prefetches rows from a disk into memory. It reports no errors: the core meets them when it reads the same rows.
pub trait RowLoader {
    /// Loads a row, and returns it if it exists and can be read.
    fn row(&mut self, space: Space, key: Vec<u8>) -> Option<Bytes>;

    /// Loads the rows with `from <= key < to` that the visitor asks for.
    fn scan(&mut self, space: Space, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit);

    /// Loads the headers of up to `count_max` chunks with ids above `after`, and returns those that can be read.
    fn chunks(&mut self, partition: Partition, after: Option<ChunkId>, count_max: usize) -> Vec<StoredChunk>;
}

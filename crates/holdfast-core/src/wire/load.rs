//! Loads: the rows that a step will read, named before the step is taken (rule Q5).
//!
//! The core asks for a load with [`crate::wire::effect::Effect::Load`]. The runtime reads the rows
//! without the core's lock, and answers with [`crate::node::Input::Loaded`]. While the core handles
//! that input, these rows are in memory. `replica/loads.rs` says which rows each kind of read covers.
//!
//! **Invariant**: a load decides nothing. The step reads through [`crate::types::storage::Storage`]
//! and sees the newest rows, so a row that a load has left out costs time, and never changes an answer.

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

/// Names a load. The core chooses it, and a later load has a higher one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct LoadToken(pub u64);

impl LoadToken {
    #[must_use]
    pub const fn class(self) -> DiskClass {
        DiskClass::of_token(self.0)
    }
}

/// The rows that one step will read.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Load {
    pub(crate) reads: Vec<PlannedRead>,
}

/// One of the reads of a load.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum PlannedRead {
    Row(Space, Vec<u8>),
    /// The rows of an object's key, in several keyspaces.
    Key(Place, KeyRows),
    /// The first rows of a range.
    Range {
        space: Space,
        from: Vec<u8>,
        to: Vec<u8>,
        rows_max: usize,
    },
    /// The header of a chunk.
    Chunk(Partition, ChunkId),
    /// A scan whose end depends on what it finds.
    Scan(ScanPlan),
}

/// Code that visits the rows which a step will visit. It stands beside the code of that step.
#[derive(Clone)]
pub(crate) struct ScanPlan(pub(crate) Arc<dyn Scan>);

pub(crate) trait Scan: Any + Send + Sync {
    fn run(&self, loader: &mut dyn RowLoader);

    fn is_same(&self, other: &dyn Any) -> bool;
}

/// Every closure has a type of its own, so two scans of one type run the same code.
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

/// Which rows of a key are read, in addition to its record and its hint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct KeyRows {
    pub(crate) bodies: WantedBodies,
    /// All bodies are read if the record holds a sibling of this request, because a retry sends
    /// that record again (rule D7).
    pub(crate) retried: Option<RequestId>,
    /// No body is read if the record has this digest, because the member that asks has the same copy.
    pub(crate) unless_digest: Option<Digest>,
    pub(crate) change: KeyChange,
    /// The acceptor state and the proposal.
    pub(crate) rounds: bool,
}

/// How a step may change a key. A change reads counts and notes of garbage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeyChange {
    None,
    /// It stores one value. If the key is new, that makes neither siblings nor garbage.
    OneValue,
    Any,
    /// It removes the key, and looks for body rows that its record does not name.
    Drop,
}

impl KeyRows {
    /// What any step may read of a key, apart from its uploads.
    pub(crate) const ALL: Self = Self {
        rounds: true,
        change: KeyChange::Any,
        ..Self::read(WantedBodies::All)
    };

    /// What a step reads that looks at a key's rounds.
    pub(crate) const ROUNDS: Self = Self {
        rounds: true,
        ..Self::read(WantedBodies::None)
    };

    /// What a step reads that changes nothing.
    pub(crate) const fn read(bodies: WantedBodies) -> Self {
        Self {
            bodies,
            retried: None,
            unless_digest: None,
            change: KeyChange::None,
            rounds: false,
        }
    }

    /// What a step reads that merges another copy into this node's.
    pub(crate) const fn change(change: KeyChange) -> Self {
        Self {
            change,
            ..Self::read(WantedBodies::None)
        }
    }
}

impl Load {
    /// The load of a step that reads nothing.
    pub(crate) const NONE: Self = Self { reads: Vec::new() };

    pub(crate) fn key(place: &Place, rows: KeyRows) -> Self {
        PlannedRead::Key(place.clone(), rows).into()
    }

    pub(crate) fn row(space: Space, key: &[u8]) -> Self {
        PlannedRead::Row(space, key.to_vec()).into()
    }

    /// The first rows of a range. One more is loaded, which tells a scan where to resume.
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

    /// The rows that a function visits. The arguments identify the scan, so the function must capture nothing.
    pub(crate) fn scan<Args, Visitor>(args: Args, visit: Visitor) -> Self
    where
        Args: Eq + Send + Sync + 'static,
        Visitor: Fn(&Args, &mut dyn RowLoader) + Send + Sync + 'static,
    {
        const { assert!(size_of::<Visitor>() == 0, "pass captured values as arguments") };
        PlannedRead::Scan(ScanPlan(Arc::new((args, visit)))).into()
    }

    /// The rows of both loads.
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

/// Reads rows from a disk, and keeps them for the step that waits. It reports no errors: the step
/// meets them when it reads the same rows.
pub trait RowLoader {
    /// Loads a row, and returns it if it exists and can be read.
    fn row(&mut self, space: Space, key: Vec<u8>) -> Option<Bytes>;

    /// Loads the rows with `from <= key < to` that the visitor asks for.
    fn scan(&mut self, space: Space, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit);

    /// Loads the headers of up to `count_max` chunks with ids above `after`, and returns those that can be read.
    fn chunks(&mut self, partition: Partition, after: Option<ChunkId>, count_max: usize) -> Vec<StoredChunk>;
}

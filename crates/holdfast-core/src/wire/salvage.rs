//! What `holdfast salvage` offers a node from old disks, and what the node answers (rule R6).
//!
//! An offer comes first without its bodies, so that the command reads and sends only those that the cluster wants.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::layout::Layout;
use crate::types::erasure::{Piece, PieceBody};
use crate::types::ids::{ClusterId, NodeId};
use crate::types::place::Place;
use crate::types::record::Record;
use crate::types::storage::ChunkHeader;
use crate::wire::message::{RecordCopy, Refusal};

/// The offers that `holdfast salvage` sends in one request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SalvageBatch {
    /// The cluster to which the old disks belonged. A node must refuse offers for another cluster, because buckets of
    /// the same name have the same id in every cluster.
    pub cluster: ClusterId,
    pub offers: Vec<SalvageOffer>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SalvageOffer {
    /// Asks which pieces of a chunk the cluster needs.
    Chunk(ChunkOffer),
    /// Stores salvaged pieces of one chunk, and has the chunk's homes rebuild their own pieces.
    Pieces(ChunkHeader, Vec<PieceBody>),
    Record(RecordOffer),
    /// Offers the record's object in place of a later one whose data are lost (rule U1). The layer of objects takes it.
    Earlier(RecordOffer),
}

/// What an old disk knew of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OldDisk {
    /// The last layout in which the disk was a member.
    pub layout: Arc<Layout>,
    /// For each other member, a time at which the old disk was in use and heard from it, in Unix milliseconds. Empty for
    /// rows that were set aside.
    pub contacts: Vec<(NodeId, u64)>,
    /// Whether the salvaged disk is damaged. Damage can hide a row's deletion, and so expose a value from long before
    /// the times in `contacts`.
    pub is_damaged: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChunkOffer {
    pub header: ChunkHeader,
    pub pieces: Vec<Piece>,
    /// The old disk that holds the pieces, or `None` if its layout cannot be read.
    pub disk: Option<Arc<OldDisk>>,
    /// Whether a read of the whole chunk has failed, so that the pieces which members list may be damaged.
    pub has_failed_read: bool,
    /// Whether a salvaged record that refers to the chunk will be restored as soon as the chunk is readable.
    pub is_awaited: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordOffer {
    pub place: Place,
    /// The offered record. A preview needs no bodies. If it has them, they only replace damaged copies of themselves.
    pub copy: RecordCopy,
    pub disk: Arc<OldDisk>,
    /// The homes that lacked the record, if the old disk holds it as a hint.
    pub owed: Vec<NodeId>,
    /// The latest time at which one of the old disks may have erased a tombstone of this key, in Unix milliseconds.
    pub erased_ms: u64,
    pub is_preview: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SalvageOutcome {
    /// The cluster already has the offered data or a newer version, or nothing refers to the data.
    Unneeded,
    /// The members already list enough pieces of the chunk. `is_fragile` says that some pieces are missing.
    Listed {
        is_fragile: bool,
    },
    /// The cluster wants these pieces of a chunk. For a record, it wants the small bodies, which count as its copy.
    WantsPieces(Vec<Piece>),
    /// The offered pieces or small bodies were stored. The fields give their number and their bytes.
    StoredPieces {
        count: u64,
        bytes: u64,
    },
    /// The offered record would be merged into the bucket of this name.
    WantsRecord(String),
    StoredRecord,
    /// The named bucket lacks the offered record, but does not accept it. `salvage/record.rs` lists the reasons.
    Withheld(String),
    /// The named bucket would accept the offered record, but the cluster lacks the key that encrypted it.
    Undecryptable(String),
    /// The cluster does not know the offered record's bucket, or the record is a version and the bucket keeps none.
    LacksBucket,
    /// The offer is undecided, because a home of the key has not answered.
    Undecided,
    Refused(Refusal),
}

/// A member's answer to a read with the id [`RECALL_READ`](crate::types::reserved::RECALL_READ). Times are in Unix
/// milliseconds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recollection {
    /// The member's copy or hint of the key, or a record without siblings if it has neither.
    pub record: Record,
    /// When the member's store of rows was created. A lost or rolled-back disk gets a new time.
    pub born_ms: u64,
    /// The latest time at which the member may have erased a tombstone of this key.
    pub erased_ms: u64,
    /// The time until which the member ran a release that keeps no log of erased tombstones.
    pub unlogged_until_ms: u64,
}

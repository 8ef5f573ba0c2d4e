//! Garbage, tombstones, and what members ask each other before either is removed (rules D10, G1,
//! G3).
//!
//! A body is garbage when no home's sibling or open upload names its parts, no sibling with it can
//! be committed any more, and no hint or message that may name it is left. Only then are its chunks
//! removed. A member that cannot be asked keeps all garbage but the replaced bodies that it cannot name (rule X1).

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::types::content::{Manifest, ManifestPart};
use crate::types::context::Context;
use crate::types::fingerprint::{Digest, Fingerprint};
use crate::types::ids::{ActorId, Dot, Life, NodeId, PartId, Partition, UploadId};
use crate::types::invariant::RefusedDeletions;
use crate::types::member::testimony::Testimony;
use crate::types::place::Place;

/// The part number that the parts of a completed upload get in their garbage note. Most of them live on in the object,
/// so their bytes count as garbage only in the note that the object later leaves.
pub(crate) const PART_OF_OBJECT: u16 = 0;

/// The first key in [`crate::types::storage::Space::Dead`] of the rows that list the bodies which absent members must
/// still remove (rule X1). No partition has such a number.
pub const OWED_PREFIX: [u8; 2] = [0xff, 0];

/// A *note* of garbage, stored in [`crate::types::storage::Space::Dead`]: a body that a sibling or a closed upload left
/// behind on this home.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GarbageBody {
    /// When the body or tombstone was recorded as garbage, in Unix milliseconds.
    pub since_ms: u64,
    /// The N of a tombstone's key, kept here because it is forgotten when the bucket is deleted. 0 for a body.
    pub homes: u8,
    pub manifest: Manifest,
}

/// Chunks of one part, with the indices `from..to`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChunkRange {
    pub part: PartId,
    pub from: u32,
    pub to: u32,
}

/// What a tombstone marks as ended: a key, an upload, or lives in a context.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TombstoneKind {
    /// A deleted key, whose record holds only deletions.
    Record,
    /// An upload that was completed or aborted.
    Upload(UploadId),
    /// Context entries of lives that have ended: no node has a copy in them, and no sibling has their dots (rule D3).
    Lives(Vec<(ActorId, Life)>),
}

/// A row that only records a deletion or an end (of an upload or a life). It stays while a stale copy could undo that
/// (rule G3).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tombstone {
    pub place: Place,
    pub over: TombstoneKind,
    /// The digest of the tombstone's record or row.
    pub digest: Digest,
    /// How many homes the tombstone's key has. A node that is not a home need not hold the tombstone.
    pub homes: u8,
}

/// The body of a sibling that a home has dropped (rule X1).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplacedBody {
    pub place: Place,
    pub dot: Dot,
    pub parts: Vec<PartId>,
    /// The context of the key's record on the node that collects the garbage.
    pub context: Context,
    /// The fingerprint of the key's versions on the node that collects the garbage.
    pub versions: Fingerprint,
    /// Whether the dead body was written after all absent members left. If not, it predates their last comparisons.
    pub is_new: bool,
}

/// An absent member for which a garbage collection does not wait (rule X1).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AbsentMember {
    pub node: NodeId,
    /// The time up to which the garbage collector has all records of the absent member, in Unix milliseconds.
    pub compared_ms: u64,
    /// When the garbage collector saw the absent member leave, in Unix milliseconds.
    pub left_ms: u64,
}

/// What a node that collects garbage asks a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GcRequest {
    /// Asks which of the listed parts a sibling or an open upload on the member's disk refers to.
    Named(Vec<(Place, PartId)>),
    /// Asks which of the listed parts a sibling refers to, so that the member will note them as garbage when it drops
    /// that sibling. [`GcReply::Named`] answers.
    Committed(Vec<(Place, PartId)>),
    /// Asks whether the member holds hints for the listed partitions.
    Hints(Vec<Partition>),
    /// Like [`Self::Hints`], but sent by a read, which also wants the member's [`Testimony`] (rule Q6). A get adds the
    /// place of its record.
    Testimony(Vec<Partition>, Option<Box<Place>>),
    /// Asks whether the member objects to removing the listed bodies while the listed members are absent and hints
    /// exist. [`GcReply::Otherwise`] lists the objections.
    Replaced(Vec<AbsentMember>, Vec<ReplacedBody>),
    /// Asks whether a comparison would show all siblings that the member holds.
    Comparable,
    /// Announces the completion, perhaps repeated, of an upload that was created at this time, in Unix milliseconds.
    Completing(u64),
    /// Asks whether the member holds exactly the listed tombstones.
    Tombstones(Vec<Tombstone>),
    Remove(Vec<ChunkRange>),
    /// Asks the member to erase the listed tombstones, unless they have changed.
    Erase(Vec<Tombstone>),
    /// Asks the member to remove rows of [`crate::types::storage::Space::Dead`] whose garbage is gone.
    Forget(Vec<Vec<u8>>),
}

/// A member's answer to a [`GcRequest`], sent once the state that it reports is synced.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GcReply {
    /// The parts that the member still refers to. A part is listed twice if a damaged row leaves that open. Earlier
    /// releases count a part that is listed twice as referenced.
    Named(Vec<PartId>),
    Hints(HintsHeld),
    Testimony(HintsHeld, Testimony),
    /// The indexes of the tombstones that differ on this member, or of the bodies whose removal it objects to.
    Otherwise(Vec<u32>),
    /// The member's clock in Unix milliseconds, if it holds no hint, no former home's row and no stale proposal.
    Comparable(Option<u64>),
    Done,
}

/// A member's hints of some partitions at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HintsHeld {
    /// The id of the member's present run. Its counts of hints restart with each run.
    pub run: u64,
    /// The member's wall clock, in Unix milliseconds.
    pub wall_ms: u64,
    /// For each partition: whether the member holds a hint, and how many hints it has added since its start.
    pub partitions: Vec<(Partition, bool, u64)>,
}

/// A node's statistics of the garbage that waits to be collected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GarbageStats {
    /// The dead bodies and tombstones that this node has recorded as garbage. Each home of a key counts its own.
    pub bodies: u64,
    /// The bytes of the dead bodies, counted once and not for each copy.
    pub bytes: u64,
    /// The dead bodies and tombstones that would be gone by now if garbage collection kept up.
    pub overdue_bodies: u64,
    /// Bytes of the dead bodies that `overdue_bodies` counts.
    pub overdue_bytes: u64,
    /// The dead bodies and tombstones that were collected since this node's start, by whichever home.
    pub freed_bodies: u64,
    /// The bytes of the dead bodies that `freed_bodies` counts.
    pub freed_bytes: u64,
    /// The member that keeps garbage from being collected, and why.
    pub held: Option<(NodeId, GcBlocker)>,
    /// Whether replaced bodies are collected although members are absent or hold hints (rule X1).
    pub frees_without_all: bool,
    /// The bytes of garbage that the last pass has skipped because of absent members or undelivered hints.
    pub held_bytes: u64,
    /// Dead bodies whose chunks are removed everywhere except on members that were absent.
    pub owed_bodies: u64,
    /// About how many milliseconds remain until the next dead bodies are removed. `None` if none waits or all are held.
    pub freed_in_ms: Option<u64>,
    pub refused: RefusedDeletions,
}

/// Why a member keeps garbage from being collected (rule G1).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GcBlocker {
    /// The member does not answer the garbage collector.
    Away,
    /// The member restarted while the garbage collector waited at the gate for messages to expire.
    Restarted,
    /// The member's clock is more than a message life away from the collector's.
    ClockOff,
    /// The member holds hints that may refer to the garbage.
    Hints,
    /// The member's disk was lost or may be an old copy, so it may lack acknowledged writes (rules S1, S2).
    Filling,
    /// The member's disk failed.
    Failed,
}

impl ChunkRange {
    /// All chunks of a part.
    pub(crate) fn of(part: &ManifestPart) -> Self {
        Self {
            part: part.id,
            from: 0,
            to: part.size.div_ceil(u64::from(part.chunk_bytes.max(1))).max(1) as u32,
        }
    }
}

impl GarbageBody {
    /// The bytes that collecting this dead body is expected to free.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let dead = self.manifest.parts.iter().filter(|part| part.number != PART_OF_OBJECT);
        dead.map(|part| part.size).sum()
    }
}

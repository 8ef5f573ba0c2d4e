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

/// The number that the parts of a completed upload have in their note. Most of them live on in the object,
/// so their bytes count as garbage only in the note that the object leaves.
pub(crate) const PART_OF_OBJECT: u16 = 0;

/// The keys of [`crate::types::storage::Space::Dead`] from this one on list the bodies that absent members must still remove
/// (rule X1). No partition has such a number.
pub(crate) const OWED_PREFIX: [u8; 2] = [0xff, 0];

/// A row of [`crate::types::storage::Space::Dead`]: a body that a sibling or a closed upload left behind
/// on this home.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GarbageBody {
    /// When it was noted, in Unix milliseconds.
    pub since_ms: u64,
    /// For a tombstone: how many homes its key has, which is forgotten when the bucket is deleted.
    /// 0 for a body.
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

/// What a tombstone stands for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TombstoneKind {
    /// The whole key: its record holds only deletions.
    Record,
    /// An upload that was completed or aborted.
    Upload(UploadId),
    /// Lives of which nothing is left: their nodes have no copy in them, and no sibling has their
    /// dots (rule D3).
    Lives(Vec<(ActorId, Life)>),
}

/// A row that only records a deletion or an end. It is removed once no stale copy can undo that (rule G3).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tombstone {
    pub place: Place,
    pub over: TombstoneKind,
    /// Digest of the record or row.
    pub digest: Digest,
    /// How many homes the key has. A node that is none of them may hold nothing.
    pub homes: u8,
}

/// The body of a sibling that a home has dropped (rule X1).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplacedBody {
    pub place: Place,
    pub dot: Dot,
    pub parts: Vec<PartId>,
    /// The context of the collector's record.
    pub context: Context,
    /// The fingerprint of the collector's records of the key's versions.
    pub versions: Fingerprint,
    /// The body was written after all absent members had left. Otherwise it is older than the last comparison with each.
    pub is_new: bool,
}

/// A member that a collection does without (rule X1).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AbsentMember {
    pub node: NodeId,
    /// The collector has all records that this member had at that time, in Unix milliseconds.
    pub compared_ms: u64,
    /// When the member left, as the collector has seen it.
    pub left_ms: u64,
}

/// What a node that collects garbage asks a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GcRequest {
    /// Which of these parts does a sibling or an open upload on your disk name?
    Named(Vec<(Place, PartId)>),
    /// Which of them does a sibling name, so that you will note them when you drop it? [`GcReply::Named`] answers.
    /// It needs format level 7.
    Committed(Vec<(Place, PartId)>),
    /// Do you hold hints of these partitions?
    Hints(Vec<Partition>),
    /// The same question from a read, which also wants your testimony (rule Q6). A get names its record.
    /// It needs format level 7.
    Testimony(Vec<Partition>, Option<Box<Place>>),
    /// Do you object to the removal of these bodies, although these members are absent and hints exist?
    /// [`GcReply::Otherwise`] lists the objections. It needs format level 8.
    Replaced(Vec<AbsentMember>, Vec<ReplacedBody>),
    /// Would a comparison show all siblings that you hold? It needs format level 8.
    Comparable,
    /// I am completing an upload that was created at this time, in Unix milliseconds, perhaps once more. It needs format level 8.
    Completing(u64),
    /// Do you hold exactly these tombstones?
    Tombstones(Vec<Tombstone>),
    Remove(Vec<ChunkRange>),
    /// Remove these tombstones, if they have not changed.
    Erase(Vec<Tombstone>),
    /// Remove these rows of [`crate::types::storage::Space::Dead`]: their garbage is gone.
    Forget(Vec<Vec<u8>>),
}

/// The answer, once synced.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GcReply {
    /// The parts that are named.
    /// A part is listed twice if a damaged row leaves it open whether it is named. Earlier releases take that for a name.
    Named(Vec<PartId>),
    Hints(HintsHeld),
    Testimony(HintsHeld, Testimony),
    /// The tombstones that are different here, or the bodies that must stay, by index.
    Otherwise(Vec<u32>),
    /// The member's clock in Unix milliseconds, if it holds no hint, no former home's row and no stale proposal.
    Comparable(Option<u64>),
    Done,
}

/// A member's hints of some partitions at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HintsHeld {
    /// The run of the member. Its counts begin anew with each run.
    pub run: u64,
    /// Its wall clock, in Unix milliseconds.
    pub wall_ms: u64,
    /// For each partition: whether the member holds a hint, and how many hints were added in this
    /// run.
    pub partitions: Vec<(Partition, bool, u64)>,
}

/// Garbage that waits to be collected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GarbageStats {
    /// Bodies and tombstones noted by this node. Each home of a key notes its own.
    pub bodies: u64,
    /// Bytes of the bodies, not counted once per copy.
    pub bytes: u64,
    /// Those of the notes that would be gone by now if garbage collection kept up.
    pub overdue_bodies: u64,
    /// Bytes of the dead bodies that `overdue_bodies` counts.
    pub overdue_bytes: u64,
    /// Notes that were removed since the start, whichever home collected their garbage.
    pub freed_bodies: u64,
    /// Their bytes.
    pub freed_bytes: u64,
    /// The member that keeps garbage from being collected, and why.
    pub held: Option<(NodeId, GcBlocker)>,
    /// Whether replaced bodies are collected although members are absent or hold hints (rule X1).
    pub frees_without_all: bool,
    /// The bytes of garbage that the last pass has skipped because of absent members or undelivered hints.
    pub held_bytes: u64,
    /// Bodies whose chunks are gone, except on members that were absent.
    pub owed_bodies: u64,
    /// In about how many milliseconds the next bodies are removed. `None`: no body waits, or all are held.
    pub freed_in_ms: Option<u64>,
    pub refused: RefusedDeletions,
}

/// Why a member keeps garbage from being collected (rule G1).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GcBlocker {
    /// The member does not answer.
    Away,
    /// The member restarted while the others waited for messages to expire.
    Restarted,
    /// The member's clock is more than a message life away from the collector's.
    ClockOff,
    /// The member holds hints that may name the garbage.
    Hints,
    /// The member's disk was lost, or may be an old copy, so it does not know everything (rules S1,
    /// S2).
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
    /// The bytes that collecting it is expected to free.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let dead = self.manifest.parts.iter().filter(|part| part.number != PART_OF_OBJECT);
        dead.map(|part| part.size).sum()
    }
}

//! This node's state in memory about its pieces: damage, work in flight, and the worklist of strays. The module
//! `bodies` acts on it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::replica::chunks::Chunks;
use crate::replica::chunks::make_queue::MakeQueue;
use crate::replica::scan_skipping_corruption::{END, ScannedRow, scan_skipping_corruption};
use crate::replica::step::Step;
use crate::types::damage::REFILLING_KEY;
use crate::types::erasure::{Piece, PieceId, PieceRange, PieceStats, WHOLE_CHUNK};
use crate::types::ids::{ChunkId, NodeId, Partition};
use crate::types::member::facts::PieceFacts;
use crate::types::storage::{ReadError, Space, Storage, Visit, WriteSeq};
use crate::wire::piece_message::WantedPiece;

/// The most damaged pieces, and the most unmade ones, that are remembered. Reads and comparisons find the rest again.
const REMEMBERED_MAX: usize = 16_384;

/// The counts and the schedule of the worklist of strays, whose rows are in [`Space::Strays`].
#[derive(Default)]
pub(crate) struct Worklist {
    /// The number of rows on the worklist. Rows are added without a read, so it is exact only at the end of a pass.
    pub(crate) count: u64,
    /// How many listed strays no home needed in the last pass. Empty slots, conflicts or lost pieces keep them here.
    pub(crate) unawaited: u64,
    /// The number of rows that were added to the worklist since this process started.
    pub(crate) added: u64,
    /// When the next pass over the strays may begin, in monotonic microseconds.
    pub(crate) next_pass_us: u64,
    pub(crate) is_passing: bool,
    /// The number of consecutive passes that have dropped no stray.
    pub(crate) idle_passes: u32,
    /// How many members abstained, according to gossip, when that was last checked.
    pub(crate) abstaining: usize,
    /// The chunks of the running pass's page that were not listed again since the page began. Only they may be
    /// delisted.
    pub(crate) in_page: BTreeSet<ChunkId>,
    /// The partitions whose rows all await only homes that are down, and the number of those rows. Passes skip them.
    pub(crate) asleep: BTreeMap<Partition, u64>,
}

#[derive(Default)]
pub(crate) struct PieceWork {
    pub(crate) stats: PieceStats,
    pub(crate) making: MakeQueue,
    pub(crate) strays: Worklist,
    /// After a lost disk: the members that have compared their chunks with this node (rule E8).
    pub(crate) refilled_by: Option<BTreeSet<NodeId>>,
    /// When `refilled_by` last gained a member, in monotonic microseconds.
    pub(crate) last_report_us: u64,
    /// The members with which this node has compared its records since `last_report_us`.
    pub(crate) records_from: BTreeSet<NodeId>,
    /// A member whose comparison the refill still needs, preferably one that is down.
    pub(crate) refill_awaits: Option<NodeId>,
    /// Whether this node got its rows back as a spare. It stays set if the node is added before the refill ends.
    pub(crate) refills_as_spare: bool,
    /// The batch that deletes the stored refill marker. The refill lasts until this batch is synced.
    pub(crate) refill_ends_in: Option<WriteSeq>,
    damaged: BTreeSet<(ChunkId, Piece)>,
    /// The pieces that had an I/O error but no checksum mismatch. A successful read of a whole piece clears its damage.
    doubted: BTreeSet<(ChunkId, Piece)>,
    /// The damaged pieces of which a repair has found a block that no member can supply (rule U2).
    beyond_repair: BTreeSet<(ChunkId, Piece)>,
    /// The pieces beyond repair whose chunk no object or upload named at their last repair. They count as no damage.
    unneeded: BTreeSet<(ChunkId, Piece)>,
    unmade: BTreeSet<(ChunkId, Piece)>,
    /// The unmade pieces whose sources were unreachable. Nobody asks for such a piece again if its upload has failed.
    out_of_reach: BTreeMap<(ChunkId, Piece), WantedPiece>,
    last_retried: Option<ChunkId>,
    short: BTreeSet<ChunkId>,
}

impl PieceWork {
    pub(super) fn read(storage: &dyn Storage) -> Self {
        let mut work = Self::default();
        let mut has_strays = false;
        let scanned = storage.scan(Space::Strays, &[], &END, &mut |_, _| {
            has_strays = true;
            Visit::Stop
        });
        work.strays.count = u64::from(has_strays || scanned.is_err());
        work.refilled_by = (storage.get(Space::Meta, REFILLING_KEY) != Ok(None)).then(BTreeSet::new);
        work
    }

    pub(crate) fn stats(&self) -> PieceStats {
        PieceStats {
            strays: self.strays.count,
            missing: (self
                .damaged
                .union(&self.unmade)
                .filter(|piece| !self.unneeded.contains(piece)))
            .count() as u64,
            still_short: self.short.len() as u64,
            ..self.stats
        }
    }

    pub(crate) const fn facts(&self, is_damaged: bool) -> PieceFacts {
        PieceFacts {
            holds_strays: self.strays.count > 0,
            is_refilling: self.refilled_by.is_some(),
            is_damaged,
        }
    }

    /// When the next pass through the worklist of strays is due, in monotonic microseconds.
    pub(crate) fn next_pass_us(&self) -> Option<u64> {
        (self.strays.count > 0 && !self.strays.is_passing).then_some(self.strays.next_pass_us)
    }

    pub(crate) fn is_damaged(&self, id: PieceId) -> bool {
        self.damaged.contains(&(id.chunk, id.piece))
    }

    /// A piece of a chunk that is known to be damaged.
    pub(crate) fn damaged_piece(&self, chunk: ChunkId) -> Option<Piece> {
        let (of, piece) = self.damaged.range((chunk, Piece::Copy)..).next()?;
        (*of == chunk).then_some(*piece)
    }

    pub(crate) fn damaged_pieces(&self) -> impl Iterator<Item = (ChunkId, Piece)> + '_ {
        self.damaged.iter().copied()
    }

    /// Whether a piece is damaged that an object may need (rule R5).
    pub(crate) fn has_damage(&self) -> bool {
        !self.damaged.is_subset(&self.unneeded)
    }

    /// Records what the homes of a key have said of a piece that could not be repaired. It stays unconfirmed (rule E6).
    pub(crate) fn note_need(&mut self, id: PieceId, is_needed: bool) {
        if is_needed {
            self.unneeded.remove(&(id.chunk, id.piece));
        } else if self.is_damaged(id) {
            remember(&mut self.unneeded, id);
            self.forget_shortage(id.chunk);
        }
    }

    /// Remembers that a piece is damaged. Returns false if another damaged piece was forgotten to make room.
    pub(crate) fn note_damaged(&mut self, id: PieceId) -> bool {
        remember(&mut self.damaged, id)
    }

    /// Records that too few pieces are left to make this one. If some member holds a piece, this one no longer counts as
    /// unmade, because that member reports the chunk if an object names it (rule E7).
    pub(crate) fn note_beyond_repair(&mut self, id: PieceId, has_holder: bool) {
        self.out_of_reach.remove(&(id.chunk, id.piece));
        if has_holder {
            self.forget_unmade(id);
        }
        if self.is_damaged(id) {
            remember(&mut self.beyond_repair, id);
        }
    }

    pub(crate) fn is_beyond_repair(&self, id: PieceId) -> bool {
        self.is_corrupt(id) && self.beyond_repair.contains(&(id.chunk, id.piece))
    }

    /// Whether a piece has failed its checksum. One that only had an I/O error may be intact.
    pub(crate) fn is_corrupt(&self, id: PieceId) -> bool {
        self.is_damaged(id) && !self.is_doubted(id)
    }

    pub(crate) fn is_doubted(&self, id: PieceId) -> bool {
        self.doubted.contains(&(id.chunk, id.piece))
    }

    /// Tracks whether the I/O error of a piece was transient. Returns true if this read has shown that it was.
    pub(crate) fn note_read(&mut self, range: &PieceRange, error: Option<&ReadError>) -> bool {
        let (id, is_whole) = (range.id, range.from == 0 && range.length == WHOLE_CHUNK);
        let is_cleared = error.is_none() && is_whole && self.is_doubted(id);
        match error {
            Some(ReadError::Io) if !self.is_damaged(id) => _ = remember(&mut self.doubted, id),
            Some(ReadError::Corrupt) => _ = self.doubted.remove(&(id.chunk, id.piece)),
            None if is_cleared => self.forget(id.chunk, Some(id.piece)),
            _ => {}
        }
        is_cleared
    }

    pub(crate) fn note_unmade(&mut self, id: PieceId) {
        remember(&mut self.unmade, id);
    }

    pub(crate) fn forget_unmade(&mut self, id: PieceId) {
        self.unmade.remove(&(id.chunk, id.piece));
    }

    /// Records whether this node must retry an unmade piece by itself.
    pub(crate) fn note_out_of_reach(&mut self, wanted: WantedPiece, is_out_of_reach: bool) {
        let key = (wanted.id.chunk, wanted.id.piece);
        if !is_out_of_reach {
            self.out_of_reach.remove(&key);
        } else if self.out_of_reach.len() < REMEMBERED_MAX {
            self.out_of_reach.insert(key, wanted);
        }
    }

    /// The next unmade pieces whose sources were unreachable, in turns. Damaged pieces have their own retries.
    pub(crate) fn next_out_of_reach(&mut self, count_max: usize) -> Vec<WantedPiece> {
        (self.out_of_reach).retain(|key, _| self.unmade.contains(key) && !self.damaged.contains(key));
        let is_later = |wanted: &WantedPiece| Some(wanted.id.chunk) > self.last_retried;
        let (later, earlier): (Vec<_>, Vec<_>) = self.out_of_reach.values().copied().partition(is_later);
        let due = Vec::from_iter(later.into_iter().chain(earlier).take(count_max));
        self.last_retried = due.last().map(|wanted| wanted.id.chunk);
        due
    }

    pub(crate) fn note_short(&mut self, chunk: ChunkId) {
        if self.short.len() >= REMEMBERED_MAX {
            self.short.pop_first();
        }
        self.short.insert(chunk);
    }

    pub(crate) fn forget_shortage(&mut self, chunk: ChunkId) {
        self.short.remove(&chunk);
    }

    /// Clears the known problems of a piece that was written or removed. `None` means all pieces of the chunk.
    pub(crate) fn forget(&mut self, chunk: ChunkId, piece: Option<Piece>) {
        if piece.is_none() {
            self.forget_shortage(chunk);
        }
        for set in [
            &mut self.damaged,
            &mut self.doubted,
            &mut self.beyond_repair,
            &mut self.unneeded,
            &mut self.unmade,
        ] {
            let of_chunk = set.range((chunk, Piece::Copy)..).take_while(|(of, _)| *of == chunk);
            let gone: Vec<_> = of_chunk
                .filter(|(_, other)| piece.is_none_or(|piece| piece == *other))
                .copied()
                .collect();
            for entry in gone {
                set.remove(&entry);
            }
        }
    }

    /// Forgets the unmade pieces and rechecks the strays at once, because a new layout gives pieces other homes.
    pub(crate) fn forget_layout(&mut self) {
        self.unmade.clear();
        self.strays.unawaited = 0;
        self.strays.wake_all();
    }
}

impl Worklist {
    /// Ends the pause before the next pass over the strays, because a home may be able to confirm its piece now.
    pub(crate) const fn hurry(&mut self) {
        (self.next_pass_us, self.idle_passes) = (0, 0);
    }

    /// Has the next pass begin at once and skip nothing, because a member has returned or the homes have changed.
    pub(crate) fn wake_all(&mut self) {
        self.asleep.clear();
        self.hurry();
    }
}

fn remember(set: &mut BTreeSet<(ChunkId, Piece)>, id: PieceId) -> bool {
    let has_room = set.len() < REMEMBERED_MAX || set.contains(&(id.chunk, id.piece));
    if !has_room {
        set.pop_first();
    }
    set.insert((id.chunk, id.piece));
    has_room
}

impl Chunks<'_> {
    /// Up to `count_max` keys of the worklist of strays, starting at `from`. Damaged rows count, as rows have no value.
    pub(crate) fn stray_keys(&self, from: &[u8], count_max: usize) -> Result<Vec<Vec<u8>>, ReadError> {
        let mut keys = Vec::new();
        scan_skipping_corruption(self.io().storage(), Space::Strays, from, &END, &mut |key, row| {
            keys.extend((row != ScannedRow::Hidden).then(|| key.to_vec()));
            keys.len() < count_max
        })?;
        Ok(keys)
    }
}

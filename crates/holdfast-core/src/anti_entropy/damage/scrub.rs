//! Scrub: reads this node's whole disk, to find damage before anybody needs the data
//! (docs/internals/protocol/repair.md, "Scrub"). It runs every 30 days by default, when an operator asks for a
//! repair, and after a start on a disk that has failed or was damaged (rule R5). After every start, the same
//! operation first reads all rows to compute their fingerprints (rule A2).
//!
//! Damaged data is repaired from other homes: a record with its bodies by `read_repair.rs`, a chunk
//! by `chunk_repair.rs`. A fingerprint in memory that does not match the rows on disk is replaced
//! and counted, because it is a bug in this program.
//!
//! The checks of records skip damaged ranges and hints. So a scrub that must find forgotten damage again first reads
//! every row of every keyspace whose damage counts, and `known_damage` notes the reads that fail.
//!
//! The disk checks the chunks itself, in the order in which it holds them, and names suspects. The scrub reads each
//! suspect as any other piece, and only that read counts as evidence of damage.
//!
//! A scrub is background work: it reads some rows or some MiB of chunks, and then pauses. The pauses are shorter in a
//! repair on demand, and while the failure budget waits for the scrub's end.

use alloc::boxed::Box;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::anti_entropy::damage::chunk_repair::{ChunkRepairOp, may_have_other_home};
use crate::anti_entropy::damage::scrub_memory::ScrubMemory;
use crate::anti_entropy::known_damage::unreadable_rows::counts_as_damage;
use crate::anti_entropy::{AntiEntropyLayer, AntiEntropyStep};
use crate::replica::chunks::ChunkWaiter;
use crate::replica::fingerprints::{COMPARED_SPACES, end_of_scan, load_whole};
use crate::replica::parts::Parts;
use crate::replica::rows::multipart::load_for_closed_uploads;
use crate::replica::rows::versions::rebuild::load_for_scrub;
use crate::replica::scan_skipping_corruption::{END, ScannedRow, scan_skipping_corruption};
use crate::replica::step::Step;
use crate::types::disk_class::DiskClass;
use crate::types::erasure::{Piece, PieceRange, WHOLE_CHUNK};
use crate::types::fingerprint::{KeyRange, SEGMENT_ROWS};
use crate::types::ids::{NodeId, Tick};
use crate::types::place::Place;
use crate::types::scrub::ScrubReport;
use crate::types::storage::{Batch, ChunkHeader, ReadError, ScrubFindings, ScrubPosition, ScrubRequest, Space};
use crate::wire::load::{KeyRows, Load};
use crate::wire::message::OpId;
use crate::wire::operation::{Operation, OperationEvent, Progress};
use crate::wire::request::WantedBodies;

/// The pause between two steps of computing the fingerprints after a start, in milliseconds. It is short because
/// nothing can be compared until the whole disk has been read.
const FIRST_PAUSE_MS: u64 = 3;

/// A scrub's pause between two segments of rows, in milliseconds.
const PAUSE_MS: u64 = 20;

/// A scrub's pause for each MiB of chunks that it has read, in milliseconds. That allows about 20 MiB per second.
const PAUSE_PER_MIB_MS: u64 = 50;

/// Milliseconds that a scrub sleeps after each batch of rows, and per MiB read, when an operator has ordered a repair.
const ON_DEMAND_PAUSE_MS: u64 = 8;

/// Milliseconds that a scrub sleeps per MiB of chunks when an operator has ordered a repair. That allows 200 MiB/s.
const ON_DEMAND_PAUSE_PER_MIB_MS: u64 = 5;

/// How long a scrub pauses while too many repairs are running, in milliseconds.
const REPAIR_WAIT_MS: u64 = 20;

/// A scrub skips a suspect piece that is not read within this many milliseconds. It may wait behind a rebuild's reads.
const READ_WAIT_MS: u64 = 30_000;

#[derive(Default)]
pub(crate) struct Scrubs {
    pub(crate) report: ScrubReport,
    /// When the next scrub begins, in monotonic microseconds. `None` while one is running, and before the first.
    pub(crate) next_us: Option<u64>,
    has_begun: bool,
    /// The number of fingerprints in memory that did not match the rows on disk. Each one is a bug in this program.
    pub(crate) fingerprints_wrong: u64,
}

/// How far a scrub has come. Keyspaces are numbered as in [`COMPARED_SPACES`].
#[derive(Clone, PartialEq, Eq, Debug)]
enum Stage {
    /// Computing the fingerprints of a keyspace, after the node's start.
    Fingerprints(usize),
    /// Reading every row of a keyspace from this key on, to find forgotten damage again (rule R5).
    EveryRow(Space, Vec<u8>),
    /// Reading the rows of a keyspace, after the segment that begins with this key.
    Rows(usize, Option<Vec<u8>>),
    /// The scrub reads the pieces that the store suspects of damage. Then it requests this next batch, or ends.
    Chunks(Option<ScrubRequest>),
    /// The store is running one step of the scrub. The wait for its completion has no timeout.
    AwaitingDisk,
}

impl Stage {
    /// Begins a scrub of the whole disk.
    fn first(step: &mut AntiEntropyStep<'_>) -> Self {
        step.whole_scrub_begun();
        if step.anti_entropy.damage.awaits_scrub() {
            Self::every_row_after(None)
        } else {
            Self::Rows(0, None)
        }
    }

    fn every_row_after(last: Option<Space>) -> Self {
        let next = (Space::ALL.into_iter()).find(|space| Some(*space) > last && counts_as_damage(*space));
        next.map_or(Self::Rows(0, None), |space| Self::EveryRow(space, Vec::new()))
    }

    fn chunks(step: &AntiEntropyStep<'_>, from: Option<ScrubPosition>, is_first: bool) -> Self {
        Self::Chunks(from.map(|from| ScrubRequest {
            from,
            is_first,
            partition_count: step.layout().partition_count(),
        }))
    }
}

pub(crate) struct ScrubOp {
    id: OpId,
    stage: Stage,
    /// The pieces that the store suspects of damage and that the scrub has yet to read, in reverse order.
    suspects: Vec<(ChunkHeader, Piece)>,
    /// The suspect chunk that the scrub is reading.
    reading: Option<ChunkHeader>,
    /// This scrub is part of a repair on demand.
    is_on_demand: bool,
    /// A damaged chunk whose repair must begin before the scrub continues.
    to_repair: Option<ChunkHeader>,
}

/// What a scrub has found in one segment of rows.
#[derive(Default)]
pub(crate) struct SegmentFindings {
    records: u64,
    bytes: u64,
    pub(crate) damaged: u64,
}

impl SegmentFindings {
    /// How long a repair on demand pauses after this segment, in milliseconds.
    pub(crate) const fn pause_ms(&self) -> u64 {
        ON_DEMAND_PAUSE_MS + ((self.bytes * ON_DEMAND_PAUSE_MS) >> 20)
    }
}

impl ScrubOp {
    /// Begins a scrub if one is due. The first input after a start begins one that only computes fingerprints.
    pub(crate) fn spawn_if_due(step: &mut AntiEntropyStep<'_>) {
        let is_wanted = step.anti_entropy.repair.wants_scrub() || step.anti_entropy.damage.is_scrub_due();
        let (now_us, scrubs) = (step.now().mono_us, &mut step.anti_entropy.scrubs);
        if scrubs.has_begun && scrubs.next_us.take_if(|at_us| is_wanted || *at_us <= now_us).is_none() {
            return;
        }
        scrubs.has_begun = true;
        let is_known = step.fingerprints().are_known();
        let is_on_demand = is_known && step.anti_entropy.repair.take_wanted_scrub();
        let may_continue = !is_on_demand && !step.anti_entropy.damage.is_scrub_due();
        let begun = ScrubMemory::read(step.disk()).filter(|memory| may_continue && memory.is_under_way());
        if is_known {
            step.anti_entropy.scrubs.report.begin();
            step.chunks_mut().doubt_sums();
        }
        let stage = match begun {
            _ if !is_known => Stage::Fingerprints(0),
            Some(begun) => Stage::chunks(step, Some(begun.next), true),
            None => Stage::first(step),
        };
        let op = Self {
            id: step.new_op(),
            stage,
            suspects: Vec::new(),
            reading: None,
            is_on_demand,
            to_repair: None,
        };
        step.spawned.push(Box::new(op));
    }

    fn work(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        // Restart the scrub from the first row, because a repair on demand needs everything read after its start.
        let may_restart = !matches!(self.stage, Stage::Fingerprints(_) | Stage::AwaitingDisk);
        if may_restart && step.anti_entropy.repair.take_wanted_scrub() {
            step.anti_entropy.scrubs.report.begin();
            step.chunks_mut().doubt_sums();
            self.is_on_demand = true;
            self.stage = Stage::first(step);
            self.suspects.clear();
            return Progress::Until(step.now().mono_us);
        }
        match self.stage.clone() {
            Stage::Fingerprints(at) => self.read_fingerprints(step, at),
            Stage::EveryRow(space, from) => self.read_every_row(step, space, &from),
            Stage::Rows(at, after) => self.check_rows(step, at, after),
            Stage::Chunks(next) => self.check_chunks(step, next),
            Stage::AwaitingDisk => Progress::Until(step.now().after_ms(READ_WAIT_MS)),
        }
    }

    fn read_fingerprints(&mut self, step: &mut AntiEntropyStep<'_>, at: usize) -> Progress {
        let Some(space) = COMPARED_SPACES.get(at) else {
            return self.finish(step);
        };
        if step.fingerprints_mut().read_next_segments(*space) {
            self.stage = Stage::Fingerprints(at + 1);
        }
        Progress::Until(step.now().after_ms(FIRST_PAUSE_MS))
    }

    fn read_every_row(&mut self, step: &mut AntiEntropyStep<'_>, space: Space, from: &[u8]) -> Progress {
        let mut read = SegmentFindings::default();
        self.stage = Stage::every_row_after(Some(space));
        let scanned = scan_skipping_corruption(step.io().storage(), space, from, &END, &mut |key, row| {
            if read.records == SEGMENT_ROWS as u64 {
                self.stage = Stage::EveryRow(space, key.to_vec());
                return false;
            }
            read.records += 1;
            if let ScannedRow::Sound(row) = row {
                read.bytes += row.len() as u64;
            }
            true
        });
        if scanned.is_err() {
            step.anti_entropy.damage.note_overflow();
        }
        Progress::Until(step.now().after_ms(read.pause_ms()))
    }

    fn check_rows(&mut self, step: &mut AntiEntropyStep<'_>, at: usize, after: Option<Vec<u8>>) -> Progress {
        if self.is_on_demand && step.anti_entropy.key_repairs.room() == 0 {
            return Progress::Until(step.now().after_ms(REPAIR_WAIT_MS));
        }
        let Some(space) = COMPARED_SPACES.get(at).copied() else {
            self.stage = Stage::chunks(step, Some(ScrubPosition::default()), true);
            if self.is_on_demand {
                step.anti_entropy.repair.note_all_rows_scrubbed();
            }
            return Progress::Until(step.now().after_ms(PAUSE_MS));
        };
        if after.is_none() {
            // Known damaged ranges belong to no segment, so the scrub counts them before the first segment.
            self.count_damaged(step, step.fingerprints().damage_count(space));
            if self.is_on_demand {
                for range in step.fingerprints().damages(space) {
                    step.anti_entropy.repair.note_damaged(space, &range);
                }
            }
        }
        let Some(segment) = step.fingerprints().segment_after(space, after.as_deref()) else {
            self.stage = Stage::Rows(at + 1, None);
            return Progress::Until(step.now().after_ms(self.pause_ms(step)));
        };
        if self.is_on_demand {
            let rows = step.fingerprints().row_count_at(space, &segment.from);
            step.anti_entropy.repair.note_rows_scrubbed(rows);
        }
        match step.fingerprints_mut().read_again(space, &segment) {
            Some(true) => {}
            Some(false) => step.anti_entropy.scrubs.fingerprints_wrong += 1,
            None => {
                self.count_damaged(step, 1);
                if self.is_on_demand {
                    step.anti_entropy.repair.note_damaged(space, &segment);
                }
            }
        }
        let mut pause_ms = self.pause_ms(step);
        match space {
            Space::Rows => {
                let found = check_bodies(step, &segment);
                step.anti_entropy.scrubs.report.records += found.records;
                self.count_damaged(step, found.damaged);
                pause_ms = pause_ms.max(found.pause_ms());
            }
            Space::Uploads => step.rows_mut().file_closed_uploads(&segment),
            _ => {}
        }
        self.stage = Stage::Rows(at, Some(segment.from));
        Progress::Until(step.now().after_ms(pause_ms))
    }

    const fn is_urgent(&self, step: &AntiEntropyStep<'_>) -> bool {
        self.is_on_demand || step.anti_entropy.damage.awaits_scrub()
    }

    const fn pause_ms(&self, step: &AntiEntropyStep<'_>) -> u64 {
        if self.is_urgent(step) {
            ON_DEMAND_PAUSE_MS
        } else {
            PAUSE_MS
        }
    }

    fn count_damaged(&self, step: &mut AntiEntropyStep<'_>, count: u64) {
        step.anti_entropy.scrubs.report.damaged += count;
        if self.is_on_demand {
            step.anti_entropy.repair.count_damaged(count);
        }
    }

    fn check_chunks(&mut self, step: &mut AntiEntropyStep<'_>, next: Option<ScrubRequest>) -> Progress {
        if let Some(header) = self.to_repair.take()
            && !ChunkRepairOp::spawn_on_demand(step, &header)
        {
            self.to_repair = Some(header);
            return Progress::Until(step.now().after_ms(REPAIR_WAIT_MS));
        }
        // Wait until another chunk repair may start. Suspects come in bursts, and skipped damage awaits the next scrub.
        if !self.suspects.is_empty() && !step.anti_entropy.chunk_repairs.has_room() {
            return Progress::Until(step.now().after_ms(REPAIR_WAIT_MS));
        }
        if let Some((header, piece)) = self.suspects.pop() {
            return self.read_piece(step, header, piece);
        }
        let Some(request) = next else { return self.finish(step) };
        // Save the scrub's position only once the suspect pieces are checked. A repair on demand never resumes.
        if !self.is_on_demand
            && let Some(memory) = ScrubMemory::read(step.disk()).filter(|memory| memory.next != request.from)
        {
            let next = request.from.clone();
            remember(step, &ScrubMemory { next, ..memory });
        }
        (self.id, self.stage) = (step.new_op(), Stage::AwaitingDisk);
        step.chunks_mut().scrub(self.id, request);
        Progress::Until(step.now().after_ms(READ_WAIT_MS))
    }

    fn pause_after(&self, step: &AntiEntropyStep<'_>, read_bytes: u64) -> Progress {
        let per_mib_ms = if self.is_urgent(step) {
            ON_DEMAND_PAUSE_PER_MIB_MS
        } else {
            PAUSE_PER_MIB_MS
        };
        Progress::Until(step.now().after_ms(((read_bytes * per_mib_ms) >> 20).max(1)))
    }

    fn read_piece(&mut self, step: &mut AntiEntropyStep<'_>, header: ChunkHeader, piece: Piece) -> Progress {
        self.id = step.new_op();
        let waiter = ChunkWaiter::Own(self.id);
        if piece == Piece::Copy {
            step.chunks_mut()
                .read(waiter, header.partition, header.id, 0, WHOLE_CHUNK);
        } else {
            // Read a fragment with `read_piece`, which also checks the chunk's checksums that are stored with it.
            let range = PieceRange::whole(header.piece_id(piece));
            step.chunks_mut().read_piece(waiter, range);
        }
        self.reading = Some(header);
        Progress::Until(step.now().after_ms(READ_WAIT_MS))
    }

    fn finish(&self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let now = ScrubMemory {
            ended_ms: step.now().wall_ms,
            next: ScrubPosition::default(),
        };
        let is_first = matches!(self.stage, Stage::Fingerprints(_));
        // Ignore a stored end of the last scrub that lies in the future, because the clock was wrong then.
        let before = ScrubMemory::read(step.disk()).filter(|before| is_first && before.ended_ms <= now.ended_ms);
        if before.is_none() {
            remember(step, &now);
        }
        step.scrub_ended();
        let wait_ms = if step.anti_entropy.damage.is_scrub_due() {
            0
        } else {
            (before.unwrap_or(now)).wait_ms(step.now().wall_ms, step.config().scrub_every_ms)
        };
        step.anti_entropy.scrubs.next_us = Some(step.now().after_ms(wait_ms));
        step.anti_entropy.scrubs.report.end(step.now().wall_ms);
        if self.is_on_demand {
            step.anti_entropy.repair.note_scrub_over();
        }
        Progress::Done
    }
}

fn remember(step: &mut AntiEntropyStep<'_>, memory: &ScrubMemory) {
    let mut batch = Batch::default();
    memory.write(&mut batch);
    step.disk_mut().write(batch, Tick(0));
}

/// The rows that must be loaded before [`check_bodies`] runs.
fn load_for_bodies(segment: &KeyRange) -> Load {
    let rows = KeyRows {
        rounds: false,
        ..KeyRows::ALL
    };
    Load::keys_in(Space::Rows, &segment.from, end_of_scan(segment), usize::MAX, rows).and(load_for_scrub(
        KeyRange::new(segment.from.clone(), end_of_scan(segment).to_vec()),
    ))
}

/// Reads the bodies of all records in a segment. Begins to repair a key whose record or bodies are
/// damaged.
pub(crate) fn check_bodies(step: &mut AntiEntropyStep<'_>, segment: &KeyRange) -> SegmentFindings {
    let mut found = SegmentFindings::default();
    // This scan misses the rows behind a damaged one. Comparisons fetch those from other homes.
    for key in step.rows().keys_in(segment) {
        let Some((place, _)) = Place::parse(&key) else { continue };
        found.records += 1;
        let read = step.rows().read_copy(&place).and_then(|copy| {
            let record = copy.map(|copy| copy.record).unwrap_or_default();
            step.garbage_mut().file_tombstones(&place, &record);
            step.rows_mut().recount_siblings(&place, &record);
            step.rows_mut().scrub_index(&place, &record);
            step.rows().read_bodies(&place, &record, WantedBodies::All)
        });
        match read {
            Ok(bodies) => found.bytes += bodies.iter().map(|(_, body)| body.len() as u64).sum::<u64>(),
            Err(ReadError::Corrupt) => {
                found.damaged += 1;
                step.anti_entropy.damage.note_key(&place);
                step.repair_tracked(&place);
            }
            Err(ReadError::Io | ReadError::Overloaded) => {
                if step.anti_entropy.repair.is_running() {
                    step.anti_entropy.repair.count_unrepaired(Some(&place.object_key()));
                }
            }
        }
    }
    found
}

impl Operation<AntiEntropyLayer> for ScrubOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn is_background(&self) -> bool {
        true
    }

    /// Computing the fingerprints after a start has the priority of clients, because all comparisons wait for it.
    fn disk_class(&self) -> DiskClass {
        match self.stage {
            Stage::Fingerprints(_) => DiskClass::Client,
            _ => DiskClass::Background,
        }
    }

    fn load(&self, step: &AntiEntropyStep<'_>, event: &OperationEvent) -> Load {
        let space = |at: &usize| COMPARED_SPACES.get(*at).copied();
        let load = match &self.stage {
            _ if !matches!(event, OperationEvent::Start | OperationEvent::Timer) => None,
            Stage::Fingerprints(at) => space(at).map(|space| step.fingerprints().load_for_next_segments(space)),
            Stage::EveryRow(space, from) => Some(Load::range(*space, from, &END, SEGMENT_ROWS)),
            Stage::Rows(at, after) => space(at).and_then(|space| {
                let segment = step.fingerprints().segment_after(space, after.as_deref())?;
                Some(match space {
                    Space::Rows => load_for_bodies(&segment),
                    Space::Uploads => load_for_closed_uploads(&segment),
                    _ => load_whole(space, &segment),
                })
            }),
            Stage::Chunks(_) | Stage::AwaitingDisk => None,
        };
        load.unwrap_or_default()
    }

    fn start(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        self.work(step)
    }

    /// Counts the suspect chunk if it is damaged. The handler of the disk's answer has already begun its repair, unless
    /// one failed lately or too many are running. A repair on demand starts it in any case.
    fn own_chunk_read(&mut self, step: &mut AntiEntropyStep<'_>, result: Result<Option<Bytes>, ReadError>) -> Progress {
        let reading = self.reading.take();
        let length = match &result {
            Ok(body) => body.as_ref().map_or(0, Bytes::len),
            // A read that an overloaded disk has refused is no evidence of damage.
            Err(ReadError::Overloaded) => 0,
            Err(ReadError::Corrupt | ReadError::Io) => {
                self.count_damaged(step, 1);
                0
            }
        };
        let pause = self.pause_after(step, length as u64);
        let Some(header) = reading.filter(|_| self.is_on_demand) else {
            return pause;
        };
        match result {
            Ok(_) => {}
            Err(_) if step.anti_entropy.repair.is_repairing_chunk(header.id) => {}
            Err(ReadError::Corrupt) => self.to_repair = Some(header),
            Err(ReadError::Io) if may_have_other_home(step, &header) => {
                self.to_repair = Some(header);
            }
            Err(ReadError::Io | ReadError::Overloaded) => {
                step.anti_entropy.repair.count_unrepaired(Some(&header.owner))
            }
        }
        pause
    }

    fn own_chunks_scrubbed(&mut self, step: &mut AntiEntropyStep<'_>, found: ScrubFindings) -> Progress {
        step.anti_entropy.scrubs.report.chunks += found.pieces;
        step.anti_entropy.scrubs.report.bytes += found.piece_bytes;
        if self.is_on_demand {
            step.anti_entropy.repair.note_chunks_scrubbed(&found);
        }
        self.suspects = found.suspects;
        self.suspects.reverse();
        self.stage = Stage::chunks(step, found.next, false);
        self.pause_after(step, found.read_bytes)
    }

    fn timer(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        if let Some(header) = self.reading.take()
            && self.is_on_demand
        {
            step.anti_entropy.repair.count_unrepaired(Some(&header.owner));
        }
        self.work(step)
    }

    fn peer_down(&mut self, step: &mut AntiEntropyStep<'_>, _: NodeId) -> Progress {
        let is_reading = self.reading.is_some();
        Progress::Until(step.now().after_ms(if is_reading { READ_WAIT_MS } else { PAUSE_MS }))
    }
}

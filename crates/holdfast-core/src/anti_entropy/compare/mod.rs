//! Anti-entropy (rule A1): one comparison between this node and one member, of everything that both
//! should hold. What differs is repaired.
//!
//! A range with equal fingerprints costs one question. A range that differs is split until its rows
//! can be listed. Records that differ are merged on all homes. Rows of uploads and chunks that the
//! member lacks are sent to it; those that this node lacks, the member sends in its own comparison.
//! A coded chunk is only named, and the member makes its piece (rule E5).
//!
//! A comparison is background work: it has one question in flight, a limited number of repairs, and
//! sends one chunk at a time.

pub(crate) mod answer;
mod chunk_ranges;
mod differences;

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use bytes::Bytes;

use crate::anti_entropy::compare::answer::{
    in_groups, load_for_pieces, load_for_range, shared_fingerprint, shared_pieces, shared_range,
};
use crate::anti_entropy::compare::differences::{Task, task_for_own};
use crate::anti_entropy::{AntiEntropyLayer, AntiEntropyStep};
use crate::bodies::compare::is_refilling;
use crate::bodies::piece_handover::PieceHandover;
use crate::bodies::push::PushChunk;
use crate::replica::disk::trust::MissingRow;
use crate::replica::layouts::HandoverStage;
use crate::replica::parts::Parts;
use crate::replica::step::{About, Step};
use crate::types::fingerprint::{Fingerprint, KeyRange};
use crate::types::garbage::{GcReply, GcRequest};
use crate::types::ids::{BucketId, NodeId};
use crate::types::member::facts::Trust;
use crate::types::storage::{ReadError, Space};
use crate::wire::load::Load;
use crate::wire::message::{Comparison, ComparisonSubject, Message, MultipartRange, OpId, Refusal};
use crate::wire::operation::{Operation, OperationEvent, Progress, RESEND_MS};
use crate::wire::piece_message::PieceRequest;

/// A comparison's pause after a range that needs no request, in milliseconds, so that other work gets its turn.
const PAUSE_MS: u64 = 1;

/// Pause before a node is asked again that has not read its own disk yet, in milliseconds.
const NOT_READ_WAIT_MS: u64 = 500;

/// A comparison resends an unanswered request this often before it gives up. The next comparison begins soon.
const ATTEMPTS_MAX: u32 = 20;

/// I/O errors leave this many comparisons in a row incomplete. A bad sector gives the same error for ever, so later
/// ones no longer prolong a refill. This disk then counts as damaged instead (rules E8, T1).
const FAILED_COMPARISONS_MAX: u8 = 3;

/// A comparison splits a range with more local rows than this before listing it, because a peer that has lost its disk
/// lacks all of them.
const LISTED_ROWS_MAX: u64 = 4_096;

/// Chunks are compared only in every tenth comparison with a member, because each chunk in transit shows as a
/// difference. They are also compared after an absence and during a refill. In between, a reader finds a missing chunk
/// on another node.
const CHUNKS_EVERY: u8 = 10;

/// What a comparison covers, in order. Records come before chunks: a reader asks the whole preference list for a chunk
/// that it knows of, but cannot ask for a key that it has never heard of.
pub(crate) const STAGES: [ComparisonSubject; 4] = [
    ComparisonSubject::Rows(Space::Rows),
    ComparisonSubject::Rows(Space::Uploads),
    ComparisonSubject::Rows(Space::Parts),
    ComparisonSubject::Chunks,
];

pub(crate) struct CompareOp {
    id: OpId,
    peer: NodeId,
    stage: usize,
    /// The next partition whose chunks have not been compared.
    partition: u16,
    /// A stack of the ranges still to be compared, each with the peer's fingerprint if the peer has sent it.
    pending: Vec<(KeyRange, Option<Fingerprint>)>,
    /// The range of the last comparison request, and this node's fingerprint of it.
    asked: (KeyRange, Fingerprint),
    /// The peer has yet to answer whether all siblings that it holds are in its records (rule X1).
    awaits_comparable: bool,
    /// The peer has not answered the last comparison request yet.
    awaits_reply: bool,
    tasks: VecDeque<Task>,
    /// The chunk that is being sent to the peer.
    pushing: Option<PushChunk>,
    /// The erasure-coded chunks of which the peer is making its missing pieces.
    naming: Option<PieceHandover>,
    /// Rows of uploads and parts to fetch from the member: while this node refills a lost disk
    /// (rule S2), and in a repair on demand.
    to_fetch: Vec<MultipartRange>,
    /// How many rows at the end of `to_fetch` the current fetch request asks for.
    fetch_count: usize,
    /// Rows of uploads and parts that were sent since the last pause.
    pushed: usize,
    attempts: u32,
    /// When the comparison began, in monotonic microseconds.
    begun_us: u64,
    /// When the first range was asked for, in monotonic microseconds. That follows the peer's answer about its siblings
    /// (rule X1), so only a later repair is sure to read all that the answer covers.
    first_asked_us: Option<u64>,
    /// The peer's rows that this node lacks or holds in a different version (rule S2). `None` if there are too many, or
    /// not all are known.
    missing: Option<BTreeSet<MissingRow>>,
    /// The buckets that were unknown at the start (rule B8). Emptied if the peer's registry may have further rows.
    sought: Vec<BucketId>,
    /// Some range was not compared or not repaired, because the member could not answer or did not
    /// accept something. Damage on the member's disk does not count: the member asks this node for
    /// everything there.
    is_partial: bool,
    /// The I/O errors that this comparison has met on this node's chunks, their index entries, or their fingerprints.
    failed_reads: u64,
    /// A corrupt index entry has hidden chunks of this node, which the member may lack.
    has_corrupt_index: bool,
    /// The member's disk is full, so it is sent no more copies. A repair on demand goes on to list what it lacks.
    is_peer_full: bool,
    /// Hints or strays were undelivered at the start, so this comparison cannot complete a refill (rule E8).
    precedes_deliveries: bool,
    /// A conversion was running and the peer was not known to be refilling at the start, so the comparison may skip the
    /// partitions that are being converted (rule E9).
    may_skip_step: bool,
}

impl CompareOp {
    /// Begins a comparison with a member, unless one is running.
    pub(crate) fn spawn(step: &mut AntiEntropyStep<'_>, peer: NodeId) {
        if !step.anti_entropy.comparing.insert(peer) {
            return;
        }
        step.anti_entropy.catch_up.comparison_begun(peer);
        let op = Self {
            id: step.new_op(),
            peer,
            stage: 0,
            partition: 0,
            pending: alloc::vec![(KeyRange::default(), None)],
            asked: Default::default(),
            awaits_comparable: false,
            awaits_reply: false,
            tasks: VecDeque::new(),
            pushing: None,
            naming: None,
            to_fetch: Vec::new(),
            fetch_count: 0,
            pushed: 0,
            attempts: 0,
            begun_us: step.now().mono_us,
            first_asked_us: None,
            missing: Some(BTreeSet::new()),
            sought: step.buckets().sought(),
            is_partial: false,
            failed_reads: 0,
            has_corrupt_index: false,
            is_peer_full: false,
            precedes_deliveries: step.anti_entropy.deliveries.are_awaited(step.replica(), peer),
            may_skip_step: step.layout().is_converting() && !is_refilling(step.replica(), peer),
        };
        step.spawned.push(Box::new(op));
    }

    fn what(&self) -> Option<ComparisonSubject> {
        STAGES.get(self.stage).copied()
    }

    /// Compares the next range: sends its fingerprint to the peer, unless the two are known to be equal.
    fn next(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let Some(what) = self.what() else {
            return self.finish(step);
        };
        let Some((range, theirs)) = self.pending.pop() else {
            return self.next_partitions(step);
        };
        if what == ComparisonSubject::Chunks
            && let Some(reading) = self.read_chunk_sums(step, &range)
        {
            self.pending.push((range, theirs));
            return reading;
        }
        if let Some(suspended) = step.await_rows(load_for_pieces(step.replica(), self.peer, what, &range)) {
            self.pending.push((range, theirs));
            return suspended;
        }
        let partitions = step.layout().partition_count() as u64;
        step.anti_entropy
            .repair
            .comparison_reached(self.peer, self.stage, &range.from, partitions);
        let own = match shared_fingerprint(step.replica_mut(), self.peer, what, &range) {
            Ok(own) => own,
            Err(Refusal::NotReadYet) => {
                self.pending.push((range, theirs));
                return Progress::Until(step.now().after_ms(NOT_READ_WAIT_MS));
            }
            Err(_) => Fingerprint::UNKNOWN,
        };
        // Unknown buckets are skipped. A damaged block may hide one until the peer has refilled (rules B8, R3).
        self.is_partial |=
            what == ComparisonSubject::Chunks && step.buckets().seeks_bucket() && !step.disk().has_lasting_damage();
        if own.is_unknown() {
            return self.next_damaged(step, what, range);
        }
        // Skip the range if the fingerprints are equal, or if this node has no chunks to send. The peer sends its own.
        if theirs == Some(own) || what == ComparisonSubject::Chunks && own.count == 0 {
            return Progress::Until(step.now().after_ms(PAUSE_MS));
        }
        self.asked = (range, own);
        self.ask(step)
    }

    /// Compares a range that this node cannot read completely. The range is split to isolate the damage, and then read
    /// once more. What stays damaged is compared row by row with the peer's list.
    fn next_damaged(&mut self, step: &mut AntiEntropyStep<'_>, what: ComparisonSubject, range: KeyRange) -> Progress {
        if self.split(step, &range) {
            return Progress::Until(step.now().after_ms(PAUSE_MS));
        }
        if let ComparisonSubject::Rows(space) = what
            && step.fingerprints_mut().reread_damage(space, &range)
        {
            self.pending.push((range, None));
            return Progress::Until(step.now().after_ms(PAUSE_MS));
        }
        self.asked = (range, Fingerprint::UNKNOWN);
        self.ask(step)
    }

    fn ask(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let Some(what) = self.what() else {
            return self.finish(step);
        };
        self.id = step.new_op();
        self.attempts = 0;
        self.awaits_reply = true;
        self.first_asked_us.get_or_insert(step.now().mono_us);
        self.send_question(step, what)
    }

    fn send_question(&self, step: &mut AntiEntropyStep<'_>, what: ComparisonSubject) -> Progress {
        let (KeyRange { from, to }, fingerprint) = self.asked.clone();
        let question = Message::Compare {
            op: self.id,
            what,
            from,
            to,
            fingerprint,
        };
        step.send(self.peer, question, About::default());
        Progress::Until(step.now().after_ms(RESEND_MS))
    }

    /// Continues with the next partitions of chunks, or with the next stage. Each stage of rows is a single range.
    fn next_partitions(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let partitions = step.layout().partition_count() as u16;
        if self.what() != Some(ComparisonSubject::Chunks) || self.partition >= partitions || !self.are_chunks_due(step)
        {
            // A stray row restarts the handover, which can end a comparison of chunks before its last partition.
            self.is_partial |=
                self.what() == Some(ComparisonSubject::Chunks) && (1..partitions).contains(&self.partition);
            if !self.is_partial {
                step.anti_entropy.catch_up.records_compared(self.peer);
                step.note_equal_records();
            }
            for id in core::mem::take(&mut self.sought) {
                let is_sound = step.disk().trust_of(self.peer) == Some(Trust::Sound);
                step.buckets_mut().note_unknown_to(self.peer, is_sound, id);
            }
            self.stage += 1;
            if self.what() == Some(ComparisonSubject::Chunks) && !self.is_partial && self.missing.is_some() {
                step.anti_entropy.seen_siblings.rows_compared(self.peer);
                step.note_seen_siblings();
            }
            if self.what().is_some_and(|what| what != ComparisonSubject::Chunks) {
                self.pending.push((KeyRange::default(), None));
            }
            return self.next(step);
        }
        self.next_chunk_range(step)
    }

    fn are_chunks_due(&self, step: &AntiEntropyStep<'_>) -> bool {
        // Skip chunks during a handover, or every home would send a new home the chunks that the handover is sending. A
        // conversion takes weeks, so it pauses comparisons only in the partitions of its step (rule E9).
        let layout = step.layout();
        let is_only_converting = layout.handles_pieces() && !layout.is_moving_chunks();
        if !layout.is_joint() && !is_only_converting && step.layouts().handover() != HandoverStage::Done {
            return false;
        }
        let times = step.anti_entropy.compared_without_chunks.get(&self.peer);
        self.partition > 0
            || step.anti_entropy.repair.is_comparing(self.peer)
            || is_refilling(step.replica(), self.peer)
            || step.anti_entropy.unserved.contains(&self.peer)
            || times.is_none_or(|times| *times >= CHUNKS_EVERY - 1)
    }

    fn take_answer(&mut self, step: &mut AntiEntropyStep<'_>, result: Result<Comparison, Refusal>) -> Progress {
        self.awaits_reply = false;
        if result != Err(Refusal::NotReadYet) {
            step.anti_entropy
                .repair
                .comparison_progressed(self.peer, step.now().mono_us);
        }
        // Take a new operation id, so that a duplicate answer is dropped instead of settling another range.
        self.id = step.new_op();
        let (range, own) = core::mem::take(&mut self.asked);
        // Only a range of rows needs splitting for its length, because a list of chunks has a limit of its own.
        let is_too_long = own.count > LISTED_ROWS_MAX && self.what() != Some(ComparisonSubject::Chunks);
        match result {
            Ok(Comparison::Equal) => self.next(step),
            Ok(Comparison::Rows(_)) if is_too_long && !own.is_unknown() && self.split(step, &range) => self.next(step),
            Ok(Comparison::Rows(rows)) => {
                let to = rows.to.clone();
                let is_cut = to != range.to && to > range.from;
                let listed = KeyRange::new(range.from, if is_cut { to.clone() } else { range.to.clone() });
                if is_cut {
                    self.pending.push((KeyRange::new(to, range.to), None));
                }
                self.note_difference(step, &listed, own, rows);
                if self.what() == Some(ComparisonSubject::Chunks) {
                    // Pause, because listing the chunks has used up the index reads that one step may make.
                    return Progress::Until(step.now().after_ms(PAUSE_MS));
                }
                self.work(step)
            }
            Ok(Comparison::Pieces(pieces)) => {
                let told = pieces.into_iter().map(|(to, fingerprint)| (to, Some(fingerprint)));
                self.push_pieces(range, told.collect());
                self.next(step)
            }
            Err(Refusal::NotReadYet) => {
                self.pending.push((range, None));
                Progress::Until(step.now().after_ms(NOT_READ_WAIT_MS))
            }
            // This range is damaged on the peer, which fetches records by itself. Which rows of uploads and parts it
            // lacks is unknown, so it is sent all of them.
            Err(Refusal::Damaged) if matches!(self.what(), Some(ComparisonSubject::Rows(space)) if space != Space::Rows) =>
            {
                // The damage also hides which rows this node lacks, so the comparison cannot count for a refill (rule S2).
                if step.disk().trust().is_filling() {
                    self.missing = None;
                }
                self.push_all(step, &range, own)
            }
            Err(refusal) => {
                (self.missing, self.sought) = (None, Vec::new());
                self.is_partial |= refusal != Refusal::Damaged;
                self.next(step)
            }
        }
    }

    /// Sends all rows of a range to a peer whose damage hides which of them it has.
    fn push_all(&mut self, step: &mut AntiEntropyStep<'_>, range: &KeyRange, own: Fingerprint) -> Progress {
        if own.is_unknown() || own.count > LISTED_ROWS_MAX && self.split(step, range) {
            return self.next(step);
        }
        if let Some(what) = self.what()
            && let Ok(own) = shared_range(step.replica(), self.peer, what, &range.from, &range.to, usize::MAX)
        {
            let tasks = own.rows.iter().filter_map(|(key, _)| task_for_own(what, key));
            self.tasks.extend(tasks);
        }
        self.work(step)
    }

    /// Splits a range into smaller ones, which are then compared one after the other. Returns false
    /// if it cannot be split.
    fn split(&mut self, step: &mut AntiEntropyStep<'_>, range: &KeyRange) -> bool {
        let Some(Ok(pieces)) = self
            .what()
            .map(|what| shared_pieces(step.replica_mut(), self.peer, what, range))
        else {
            return false;
        };
        let can = pieces.len() > 1;
        if can {
            let ends = in_groups(pieces, range).into_iter().map(|(to, _)| (to, None));
            self.push_pieces(range.clone(), ends.collect());
        }
        can
    }

    /// Queues the subranges of a range for comparison. Ignores them unless they lie in order within the range, because
    /// splitting could otherwise go on without end.
    fn push_pieces(&mut self, range: KeyRange, pieces: Vec<(Vec<u8>, Option<Fingerprint>)>) {
        if pieces.len() < 2 {
            return;
        }
        let mut from = range.from;
        let mut pending = Vec::with_capacity(pieces.len());
        let last = pieces.len() - 1;
        for (at, (to, fingerprint)) in pieces.into_iter().enumerate() {
            let to = if at == last { range.to.clone() } else { to };
            let is_forward = to > from || at == last && to.is_empty();
            if !is_forward || !range.to.is_empty() && to > range.to {
                return;
            }
            pending.push((KeyRange::new(from, to.clone()), fingerprint));
            from = to;
        }
        self.pending.extend(pending.into_iter().rev());
    }

    /// Schedules a repeat of a comparison that met I/O errors or, if they last, marks this disk as damaged (rule E8).
    /// Returns whether the comparison met no error.
    fn record_read_errors(&mut self, step: &mut AntiEntropyStep<'_>) -> bool {
        let mut is_lasting = self.has_corrupt_index;
        if self.failed_reads > 0 {
            let times = step.anti_entropy.failed_comparisons.entry(self.peer).or_default();
            if *times < FAILED_COMPARISONS_MAX {
                *times += 1;
                self.is_partial = true;
                step.anti_entropy.unreported.insert(self.peer);
            } else {
                is_lasting = true;
            }
        }
        if is_lasting {
            step.anti_entropy.unserved.insert(self.peer);
        }
        self.failed_reads == 0 && !self.has_corrupt_index
    }

    fn finish(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        step.anti_entropy.comparing.remove(&self.peer);
        step.anti_entropy.seen_siblings.fail(self.peer);
        let are_rows_compared = !matches!(self.what(), Some(ComparisonSubject::Rows(_)));
        if are_rows_compared {
            step.anti_entropy.lasting.rows_compared(self.peer, self.begun_us);
            if step.disk_mut().compared(self.peer, self.begun_us, self.missing.take()) {
                step.acceptor_mut().copy_all_from(self.peer);
            }
        }
        let has_read_all = self.record_read_errors(step);
        let is_complete = self.what().is_none() && !self.is_partial;
        if self.partition > 0 && is_complete {
            if has_read_all {
                step.anti_entropy.failed_comparisons.remove(&self.peer);
                step.anti_entropy.unserved.remove(&self.peer);
            }
            step.anti_entropy.compared_without_chunks.insert(self.peer, 0);
            step.anti_entropy.deliveries.chunks_compared(self.peer, self.begun_us);
            if self.precedes_deliveries || step.anti_entropy.deliveries.are_awaited(step.replica(), self.peer) {
                step.anti_entropy.unreported.insert(self.peer);
            } else if !self.may_skip_step {
                step.ask_about_piece(self.peer, self.id, PieceRequest::Compared);
                step.anti_entropy.refill_turns.reported_to(self.peer);
            }
        } else if let Some(times) = step.anti_entropy.compared_without_chunks.get_mut(&self.peer) {
            *times = times.saturating_add(1);
        }
        step.anti_entropy.repair.comparison_ended(self.peer, is_complete);
        step.anti_entropy.catch_up.comparison_ended(self.peer, is_complete);
        Progress::Done
    }
}

impl Operation<AntiEntropyLayer> for CompareOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn is_background(&self) -> bool {
        true
    }

    /// Loads the local rows that a differing answer is compared with, or that fetched rows are merged with.
    fn load(&self, step: &AntiEntropyStep<'_>, event: &OperationEvent) -> Load {
        let (OperationEvent::Reply(_, message), Some(what), (range, _)) = (event, self.what(), &self.asked) else {
            return Load::NONE;
        };
        let to = match message {
            Message::CompareReply {
                result: Ok(Comparison::Rows(rows)),
                ..
            } if rows.to > range.from => &rows.to,
            Message::CompareReply {
                result: Ok(Comparison::Rows(_)) | Err(Refusal::Damaged),
                ..
            } => &range.to,
            Message::ReadMultipartReply { result: Ok(ranges), .. } => {
                return ranges.iter().map(|(rows, _)| Load::multipart(rows)).collect();
            }
            _ => return Load::NONE,
        };
        // A range above `LISTED_ROWS_MAX` rows is split, not listed. Twice that covers growth since the request.
        let rows_max = 2 * LISTED_ROWS_MAX as usize;
        let listed = KeyRange::new(range.from.clone(), to.clone());
        let list = load_for_range(step.replica(), self.peer, what, &listed, rows_max);
        if what == ComparisonSubject::Chunks {
            return list;
        }
        list.and(load_for_pieces(step.replica(), self.peer, what, range))
    }

    fn is_ended_by(&self, event: &OperationEvent) -> bool {
        match event {
            OperationEvent::PeerDown(node) => *node == self.peer,
            other => matches!(other, OperationEvent::LayoutChanged),
        }
    }

    fn start(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        self.awaits_comparable = step.wants_to_see_siblings(self.peer);
        if !self.awaits_comparable {
            return self.next(step);
        }
        let (op, ask) = (self.id, GcRequest::Comparable);
        step.send(self.peer, Message::GcRequest { op, ask }, About::default());
        Progress::Until(step.now().after_ms(2 * RESEND_MS))
    }

    fn reply(&mut self, step: &mut AntiEntropyStep<'_>, from: NodeId, message: Message) -> Progress {
        match message {
            Message::GcReply { result, .. } if core::mem::take(&mut self.awaits_comparable) => {
                if let Ok(GcReply::Comparable(Some(wall_ms))) = result {
                    let as_of_ms = wall_ms.min(step.now().wall_ms);
                    step.anti_entropy.seen_siblings.begin(self.peer, as_of_ms);
                }
                Progress::Until(step.now().mono_us)
            }
            _ if self.naming.is_some() => self.advance_naming(step, OperationEvent::Reply(from, message)),
            Message::CompareReply { result, .. } if from == self.peer && self.awaits_reply => {
                self.take_answer(step, result)
            }
            Message::ReadMultipartReply { result, .. } if from == self.peer && self.fetch_count > 0 => {
                self.take_fetched(step, result)
            }
            Message::WriteChunkReply { .. } | Message::PieceReply { .. }
                if from == self.peer && self.pushing.is_some() =>
            {
                self.take_push_reply(step, &message)
            }
            _ => Progress::Until(step.now().after_ms(RESEND_MS)),
        }
    }

    fn own_chunk_read(&mut self, step: &mut AntiEntropyStep<'_>, result: Result<Option<Bytes>, ReadError>) -> Progress {
        self.is_partial |= result == Err(ReadError::Overloaded);
        self.failed_reads += u64::from(result == Err(ReadError::Io));
        if PushChunk::take_body(&mut self.pushing, result) {
            self.send_chunk(step)
        } else {
            self.work(step)
        }
    }

    fn timer(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        self.awaits_comparable = false;
        if self.naming.is_some() {
            return self.advance_naming(step, OperationEvent::Timer);
        }
        if step.was_in_transit(self.id, 4 * RESEND_MS) && self.pushing.is_some() {
            return Progress::Until(step.now().after_ms(RESEND_MS));
        }
        self.attempts += 1;
        let gives_up = self.attempts > ATTEMPTS_MAX;
        if self.pushing.is_some() {
            return if gives_up {
                self.finish(step)
            } else {
                self.send_chunk(step)
            };
        }
        if self.fetch_count > 0 {
            return if gives_up {
                self.finish(step)
            } else {
                self.send_fetch(step)
            };
        }
        match self.what() {
            Some(what) if self.awaits_reply => {
                if gives_up {
                    self.finish(step)
                } else {
                    self.send_question(step, what)
                }
            }
            _ => self.work(step),
        }
    }

    fn layout_changed(&mut self, step: &mut AntiEntropyStep<'_>) -> Option<Progress> {
        (self.missing, self.is_partial) = (None, true);
        Some(self.finish(step))
    }

    fn peer_down(&mut self, step: &mut AntiEntropyStep<'_>, node: NodeId) -> Progress {
        if node == self.peer {
            self.finish(step)
        } else if self.naming.is_some() {
            self.advance_naming(step, OperationEvent::PeerDown(node))
        } else {
            Progress::Until(step.now().after_ms(RESEND_MS))
        }
    }
}

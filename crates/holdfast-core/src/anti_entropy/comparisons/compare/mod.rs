//! One comparison between this node and one member, of either the records or the chunks that both should hold (rule
//! A1). What differs is repaired.
//!
//! A range with equal fingerprints costs one question. A range that differs is split until its rows
//! can be listed. Each side pulls the records that it lacks (rule A3). Rows of uploads that the
//! member lacks are sent to it, and chunks are named to it, so that it makes its pieces (rule E5).
//! The member's own comparison does the same for what this node lacks.
//!
//! A comparison is background work: it has one question in flight, a limited number of repairs, and
//! one page of records or chunks. It waits for the repairs of its keys, and then ends with one [`Outcome`].

pub(crate) mod answer;
mod chunk_ranges;
mod differences;
mod differing_records;
mod lacking_chunks;
mod pages;
mod subranges;

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use crate::anti_entropy::comparisons::compare::answer::{
    ROWS_MAX, load_for_pieces, load_for_range, shared_fingerprint, shared_range,
};
use crate::anti_entropy::comparisons::compare::differences::{REPAIR_WAIT_MS, Task, task_for_row};
use crate::anti_entropy::comparisons::compare::pages::Differing;
use crate::anti_entropy::comparisons::proofs::{Coverage, Outcome};
use crate::anti_entropy::pull::offer::Offer;
use crate::anti_entropy::read_repair::RepairWaiter;
use crate::anti_entropy::{AntiEntropyLayer, AntiEntropyStep};
use crate::bodies::piece_handover::PieceHandover;
use crate::replica::disk::trust::MissingRow;
use crate::replica::parts::Parts;
use crate::replica::step::{About, Step};
use crate::types::comparison::ComparedData;
use crate::types::fingerprint::{Fingerprint, KeyRange};
use crate::types::garbage::{GcReply, GcRequest};
use crate::types::ids::{BucketId, NodeId};
use crate::types::place::Place;
use crate::types::storage::Space;
use crate::wire::load::Load;
use crate::wire::message::{Comparison, ComparisonSubject, Message, MultipartRange, OpId, Refusal};
use crate::wire::operation::{Operation, OperationEvent, Progress, RESEND_MS};

/// A comparison's pause after a range that needs no request, in milliseconds, so that other work gets its turn.
const PAUSE_MS: u64 = 1;

/// Pause before a node is asked again that has not read its own disk yet, or is still pulling, in milliseconds.
const NOT_READ_WAIT_MS: u64 = 500;

/// A comparison resends an unanswered request this often before it gives up.
const ATTEMPTS_MAX: u32 = 20;

/// A comparison splits a range with more local rows than this before listing it, because a peer that has lost its disk
/// lacks all of them.
const LISTED_ROWS_MAX: u64 = 4_096;

/// What comparisons cover, in order. One of records has all stages but the last, and one of chunks has only that.
pub(crate) const STAGES: [ComparisonSubject; 4] = [
    ComparisonSubject::Rows(Space::Rows),
    ComparisonSubject::Rows(Space::Uploads),
    ComparisonSubject::Rows(Space::Parts),
    ComparisonSubject::Chunks,
];

pub(crate) struct CompareOp {
    id: OpId,
    peer: NodeId,
    data: ComparedData,
    stage: usize,
    /// The next partition whose chunks have not been compared.
    partition: u16,
    /// A stack of the ranges still to be compared, each with the peer's fingerprint if the peer has sent it.
    pending: Vec<(KeyRange, Option<Fingerprint>)>,
    /// The range of the last comparison request, and this node's fingerprint of it.
    asked: (KeyRange, Fingerprint),
    /// The peer has yet to answer whether all siblings that it holds are in its records (rule X1).
    awaits_comparable: bool,
    /// When the peer confirmed that, in Unix milliseconds.
    siblings_as_of_ms: Option<u64>,
    /// The peer has not answered the last comparison request yet.
    awaits_reply: bool,
    /// Whether most records of the last listed range have differed. Splitting the next ones would only cost round trips.
    is_dense: bool,
    tasks: VecDeque<Task>,
    differing: Differing,
    /// The page of records that this node or the peer is pulling.
    offer: Option<Offer>,
    /// The keys of that page which the peer is to pull next.
    to_offer: Vec<Place>,
    /// The page of chunks of which the peer is making its missing pieces.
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
}

impl CompareOp {
    pub(super) fn spawn(step: &mut AntiEntropyStep<'_>, peer: NodeId, data: ComparedData) {
        let (stage, pending) = match data {
            ComparedData::Records => (0, alloc::vec![(KeyRange::default(), None)]),
            ComparedData::Chunks => (STAGES.len() - 1, Vec::new()),
        };
        let op = Self {
            id: step.new_op(),
            peer,
            data,
            stage,
            partition: 0,
            pending,
            asked: Default::default(),
            awaits_comparable: false,
            siblings_as_of_ms: None,
            awaits_reply: false,
            is_dense: false,
            tasks: VecDeque::new(),
            differing: Differing::default(),
            offer: None,
            to_offer: Vec::new(),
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
        };
        step.spawned.push(Box::new(op));
    }

    /// The subject of the present stage, or `None` after the last one.
    fn what(&self) -> Option<ComparisonSubject> {
        let what = STAGES.get(self.stage).copied();
        what.filter(|what| self.data == ComparedData::Chunks || *what != ComparisonSubject::Chunks)
    }

    /// Compares the next range: sends its fingerprint to the peer, unless the two are known to be equal.
    fn next(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let Some(what) = self.what() else {
            return self.await_repairs(step);
        };
        if !self.to_offer.is_empty() {
            return self.offer_records(step);
        }
        if self.differing.is_due(step.now().mono_us) {
            return self.settle_page(step);
        }
        if self.is_dense {
            self.join_pending();
        }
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
        (step.anti_entropy.repair).comparison_reached(self.peer, self.data, self.stage, &range.from, partitions);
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

    fn settle_page(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        match self.data {
            ComparedData::Records => self.pull_records(step),
            ComparedData::Chunks => self.name_chunks(step),
        }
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
        let (KeyRange { from, to }, own) = self.asked.clone();
        // An unknown fingerprint makes the peer list its rows.
        let wants_list = self.is_dense && own.count <= ROWS_MAX as u64;
        let fingerprint = if wants_list { Fingerprint::UNKNOWN } else { own };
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
        let is_left = self.partition < step.layout().partition_count() as u16;
        if self.data == ComparedData::Chunks && is_left {
            if !step.layouts().is_handing_over_chunks() {
                return self.next_chunk_range(step);
            }
            // A stray row restarts the handover, which can end a comparison of chunks before its last partition.
            self.is_partial |= self.partition > 0;
        }
        if self.differing.len() > 0 {
            return self.settle_page(step);
        }
        (self.stage, self.is_dense) = (self.stage + 1, false);
        self.pending.extend(self.what().map(|_| (KeyRange::default(), None)));
        self.next(step)
    }

    fn take_answer(&mut self, step: &mut AntiEntropyStep<'_>, result: Result<Comparison, Refusal>) -> Progress {
        self.awaits_reply = false;
        if result != Err(Refusal::NotReadYet) {
            (step.anti_entropy.repair).comparison_progressed(self.peer, step.now().mono_us);
        }
        // Take a new operation id, so that a duplicate answer is dropped instead of settling another range.
        self.id = step.new_op();
        let (range, own) = core::mem::take(&mut self.asked);
        self.is_dense = false;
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
            let tasks = own.rows.iter().filter_map(|(key, _)| task_for_row(what, key));
            self.tasks.extend(tasks);
        }
        self.work(step)
    }

    fn await_repairs(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let waiter = RepairWaiter::Comparison(self.peer);
        if self.data == ComparedData::Records && step.anti_entropy.key_repairs.is_awaited_by(waiter) {
            return Progress::Until(step.now().after_ms(REPAIR_WAIT_MS));
        }
        self.finish(step)
    }

    fn finish(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let is_of_records = self.data == ComparedData::Records;
        let coverage = match self.what() {
            Some(_) => Coverage::Aborted,
            None if self.is_partial => Coverage::Partial,
            None if !is_of_records && self.partition == 0 => Coverage::LeftToHandover,
            None => Coverage::Complete,
        };
        let outcome = Outcome {
            member: self.peer,
            data: self.data,
            begun_us: self.begun_us,
            coverage,
            worst_repair: is_of_records.then(|| step.anti_entropy.key_repairs.end_comparison(self.peer)),
            missing: self.missing.take(),
            siblings_as_of_ms: self.siblings_as_of_ms,
            unknown_buckets: core::mem::take(&mut self.sought),
            has_io_errors: self.failed_reads > 0,
            has_corrupt_index: self.has_corrupt_index,
        };
        step.conclude(outcome);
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
        self.awaits_comparable = self.data == ComparedData::Records && step.wants_to_see_siblings(self.peer);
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
                    self.siblings_as_of_ms = Some(wall_ms.min(step.now().wall_ms));
                }
                Progress::Until(step.now().mono_us)
            }
            _ if self.naming.is_some() => self.advance_naming(step, OperationEvent::Reply(from, message)),
            Message::PullReply { reply, .. } => self.take_offer_reply(step, *reply),
            Message::CompareReply { result, .. } if from == self.peer && self.awaits_reply => {
                self.take_answer(step, result)
            }
            Message::ReadMultipartReply { result, .. } if from == self.peer && self.fetch_count > 0 => {
                self.take_fetched(step, result)
            }
            _ => Progress::Until(step.now().after_ms(RESEND_MS)),
        }
    }

    fn timer(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        self.awaits_comparable = false;
        if self.naming.is_some() {
            return self.advance_naming(step, OperationEvent::Timer);
        }
        let is_waiting = self.offer.is_some() || self.fetch_count > 0 || self.awaits_reply;
        let Some(what) = self.what().filter(|_| is_waiting) else {
            return self.work(step);
        };
        self.attempts += u32::from(self.offer.as_mut().is_none_or(|offer| offer.repeat_if_overdue(step)));
        if self.attempts > ATTEMPTS_MAX {
            self.finish(step)
        } else if self.offer.is_some() {
            Progress::Until(step.now().after_ms(RESEND_MS))
        } else if self.fetch_count > 0 {
            self.send_fetch(step)
        } else {
            self.send_question(step, what)
        }
    }

    fn layout_changed(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        (self.missing, self.is_partial) = (None, true);
        self.finish(step)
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

//! Erasure coding in the world: operators who change codes, the codec with its delay, and the faults that make
//! bytes wrong under valid checksums.

use holdfast_core::layout::{CodeChoice, Layout, LayoutEdit, LayoutSettings, N_DEFAULT, N_RAISED};
use holdfast_core::node::Input;
use holdfast_core::types::coding::CodingJob;
use holdfast_core::types::erasure::{Code, Piece, PieceStats};
use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::message::OpId;

use super::{Event, Process, World};
use crate::coverage::Situation;
use crate::factors::Feature;
use crate::monitor::Monitor;
use crate::trace_text;
use crate::truth::chunks::{ChunkTruth, bytes_of};

/// The shortest and the longest time of a coding job, in microseconds.
const CODING_US: (u64, u64) = (20, 20_000);

/// After the faults, operators look this often for a code that has become too wide.
const REVIEW_EVERY_US: u64 = 3_000_000;

pub(crate) struct PendingJob {
    pub(super) member: usize,
    incarnation: u32,
    op: OpId,
    job: Box<CodingJob>,
}

/// The default and the buckets whose code has more fragments than there are members.
fn too_wide(layout: &Layout) -> impl Iterator<Item = Option<BucketId>> {
    let default = (None, CodeChoice::from(layout.default_code()));
    let choices = layout.code_choices().map(|(bucket, choice)| (Some(bucket), choice));
    choices.chain([default]).filter_map(|(bucket, choice)| {
        matches!(choice, CodeChoice::Code(code) if usize::from(code.width()) > layout.serving().count())
            .then_some(bucket)
    })
}

impl World {
    /// Whether operators may set codes in this run.
    #[must_use]
    pub const fn has_codes(&self) -> bool {
        self.plan.erasure.is_some()
    }

    /// Whether clients write many chunks.
    #[must_use]
    pub const fn writes_many_chunks(&self) -> bool {
        self.plan.writes_many_chunks()
    }

    #[must_use]
    pub fn block_bytes(&self) -> u32 {
        self.plan.block_bytes()
    }

    pub(super) fn begin_coding(&mut self, member: usize, op: OpId, job: Box<CodingJob>) {
        let pending = PendingJob {
            member,
            incarnation: self.members[member].incarnation,
            op,
            job,
        };
        let at_us = self.now_us + self.code_rng.spread(CODING_US.0, CODING_US.1);
        self.queue.push(at_us, Event::Coded(Box::new(pending)));
    }

    /// A faulty codec flips one bit in one of the blocks that it computes.
    pub(super) fn coding_done(&mut self, monitor: &mut Monitor, pending: &PendingJob) {
        let of = &self.members[pending.member];
        if of.incarnation != pending.incarnation {
            return;
        }
        let rng = &mut self.code_rng;
        let mut wrong_block = rng.per_mille(of.coding_errors).then(|| rng.below(3));
        let result = holdfast_erasure::run_with_fault(&pending.job, &mut |block| {
            if wrong_block == Some(0) {
                block[rng.below(block.len() as u64) as usize] ^= 1 << rng.below(8);
                monitor.coverage.note(Situation::CodecErred);
            }
            wrong_block = wrong_block.and_then(|left| left.checked_sub(1));
        });
        self.feed(monitor, pending.member, Input::Coded(pending.op, result));
    }

    /// Replaces parity on a disk by random bytes. A chunk suffers this once, while its stripe is complete.
    pub(super) fn falsify_parity(&mut self, monitor: &mut Monitor, member: usize) {
        for chunk in monitor.chunks.by_id.values_mut() {
            let placement = chunk.placement(&self.layout);
            let Some(Piece::Fragment(fragment)) = placement.piece_of(self.ids[member]) else {
                continue;
            };
            let is_fit = fragment.is_parity() && chunk.is_kept() && chunk.wrong_parity.is_none();
            if !is_fit || !self.is_complete(chunk) || !self.code_rng.per_mille(700) {
                continue;
            }
            let (store, id) = (
                &mut self.members[member].disk.store,
                chunk.piece_id(Piece::Fragment(fragment)),
            );
            let length = id.piece.length(chunk.body.len() as u32, chunk.block_bytes);
            if store.forge_piece(id, bytes_of(self.code_rng.next_u128(), 0, length as usize)) {
                chunk.wrong_parity = store.piece(id).map(|forged| forged.body.clone());
                monitor.coverage.note(Situation::ParityFalsified);
                let line = || format!("n{member} has wrong parity of {}", trace_text::chunk(chunk.id));
                monitor.trace.line(self.now_us, line);
            }
        }
    }

    fn is_complete(&self, chunk: &ChunkTruth) -> bool {
        chunk.placement(&self.layout).pieces().all(|(piece, home)| {
            let home = home.and_then(|home| self.number_of(home));
            home.is_some_and(|home| self.members[home].disk.store.has_piece(chunk.piece_id(piece)))
        })
    }

    pub(super) fn change_code(&mut self, monitor: &mut Monitor) {
        let Some(plan) = self
            .plan
            .erasure
            .clone()
            .filter(|_| !self.healed || self.loss.is_some() || !self.have_changes_ended())
        else {
            return;
        };
        // Only a request that follows soon finds a conversion under way.
        let is_hasty = self.code_rng.per_mille(400);
        let pause_us = match (self.healed, is_hasty) {
            (true, _) => REVIEW_EVERY_US,
            (false, true) => self.code_rng.spread(50_000, 5_000_000),
            (false, false) => self.code_rng.between(1, plan.pause_us_max),
        };
        self.queue.push(self.now_us + pause_us, Event::ChangeCode);
        let entrances = self.entrances();
        let member = *self.code_rng.pick(&entrances);
        if let Some((kind, edits)) = self.draw_code_edits(member, &plan.codes) {
            self.ask_for_change(monitor, member, kind, edits);
        }
    }

    /// After the faults, operators only give up the codes that a removal has left with empty slots.
    fn draw_code_edits(&mut self, member: usize, codes: &[Code]) -> Option<(Situation, Vec<LayoutEdit>)> {
        let Process::Up(node) = &self.members[member].process else {
            return None;
        };
        let (layout, rng) = (node.layout(), &mut self.code_rng);
        let set = |bucket, choice| LayoutEdit::Code { bucket, choice };
        if self.healed {
            let edits: Vec<_> = too_wide(layout).map(|bucket| set(bucket, CodeChoice::Off)).collect();
            return (!edits.is_empty()).then_some((Situation::CodesUnset, edits));
        }
        if self.plan.uses(Feature::FiveCopies) {
            let (chance, kind, n) = match layout.default_n() {
                [_, N_RAISED] => (40, Situation::DefaultsLowered, N_DEFAULT),
                _ => (700, Situation::DefaultsRaised, N_RAISED),
            };
            if rng.per_mille(chance) {
                return Some((kind, vec![LayoutEdit::default_copies(n)]));
            }
        }
        let registry = node.registry();
        if rng.per_mille(300) {
            // One at a time, most of a run's buckets would never get a code.
            let code = *rng.pick(codes);
            let all = registry
                .buckets()
                .map(|bucket| layout.settled_settings(bucket.settings));
            let fitting = all.filter(|settings| settings.w <= code.m() + 1 && code.m() < settings.n);
            let edits: Vec<_> = fitting
                .map(|settings| set(Some(settings.id), CodeChoice::Code(code)))
                .collect();
            return (!edits.is_empty()).then_some((Situation::CodesSet, edits));
        }
        let buckets = registry.buckets().map(|bucket| Some(bucket.settings.id));
        let bucket = *rng.pick(&buckets.chain([None]).collect::<Vec<_>>());
        let cancels = if layout.is_converting() { 50 } else { 0 };
        let (kind, edit) = match rng.weighted(&[60, 12, 8, 8, cancels]) {
            0 => (Situation::CodesSet, set(bucket, CodeChoice::Code(*rng.pick(codes)))),
            1 => (Situation::CodesUnset, set(bucket, CodeChoice::Off)),
            2 => (Situation::CodesUnset, set(Some(bucket?), CodeChoice::Default)),
            3 => {
                let settings = LayoutSettings {
                    move_bytes_per_s: *rng.pick(&[0, 20_000, 1 << 20]),
                    ..layout.settings()
                };
                (Situation::Updates, LayoutEdit::Tune(settings))
            }
            _ => (Situation::ConversionsCancelled, LayoutEdit::CancelConversion),
        };
        Some((kind, vec![edit]))
    }

    pub(super) fn has_conversion_ended(&self) -> bool {
        !self.layout.is_converting() && too_wide(&self.layout).next().is_none()
    }

    /// Counts what a node has done with pieces since its last step.
    pub(crate) fn count_piece_work(&mut self, monitor: &mut Monitor, member: usize) {
        let of = &mut self.members[member];
        let (Process::Up(node), true) = (&of.process, self.plan.writes_many_chunks()) else {
            return;
        };
        let stats = node.piece_stats();
        let before = std::mem::replace(&mut of.piece_stats, stats);
        type Count = fn(&PieceStats) -> u64;
        let counters: [(Situation, Count); 6] = [
            (Situation::StripesWritten, |stats| stats.coded_writes),
            (Situation::WritesFellBack, |stats| stats.fallback_writes),
            (Situation::DegradedReads, |stats| stats.degraded_reads),
            (Situation::PiecesMade, |stats| stats.pieces_made),
            (Situation::StraysDropped, |stats| stats.strays_dropped),
            (Situation::MismatchesNoticed, |stats| stats.mismatches),
        ];
        for (situation, count) in counters {
            monitor.coverage.add(situation, count(&stats) - count(&before));
        }
    }
}

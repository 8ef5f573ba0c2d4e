//! Writes a chunk as fragments (rule E3). The write ends when k + W − 1 homes have synced theirs, so it
//! survives W − 1 lost disks as W copies do. Any node may coordinate.
//!
//! As soon as that is out of reach, `write.rs` writes copies instead. So a code never makes a write fail.
//! A home that misses its fragment makes it after the next comparison (rule E5).
//!
//! With W=3 and two parity fragments, one absent home would cause that. So under a raised default its fragment
//! first goes to a member outside the stripe, which keeps it as a stray (rule T3).

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::bodies::gather::note_mismatch;
use crate::bodies::placement::write_quorum;
use crate::bodies::write::{CHECK_MS, ConfirmationTimes, RESEND_MS, WriteChunkOp, code_of, header_of};
use crate::layout::{Layout, Member};
use crate::origin::Origin;
use crate::replica::ReplicaLayer;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::coding::{CodingResult, CodingTask};
use crate::types::erasure::{Code, PieceBody, Stripe};
use crate::types::ids::NodeId;
use crate::types::invariant::invariant;
use crate::types::planted::Planted;
use crate::types::quorum::Vote;
use crate::types::response_times::DiskWork;
use crate::types::storage::ChunkHeader;
use crate::wire::effect::ClientToken;
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::operation::{Operation, Progress};
use crate::wire::piece_message::PieceRequest;
use crate::wire::request::{Answer, WriteChunk};

/// The failure domains of a member: its zone and its host.
const SITES: [fn(&Member) -> &str; 2] = [|member| &member.zone, |member| &member.host];

pub(crate) struct WriteStripeOp {
    id: OpId,
    origin: Origin,
    write: WriteChunk,
    header: ChunkHeader,
    code: Code,
    w: usize,
    /// The member that is to store each fragment. Empty slots are left out.
    holders: Vec<Holder>,
    /// The members that were asked to store the fragment of an absent home.
    stand_ins: Vec<NodeId>,
    /// The fragments in the order of their indexes. The list is empty until the chunk is encoded.
    fragments: Vec<PieceBody>,
    /// When the write stops waiting for the encoding or the homes. It then falls back to copies or, if it has been
    /// acknowledged, sends the missing fragments again.
    resend_us: u64,
    confirmations: ConfirmationTimes,
    /// Until when the write waits for congested disks instead of falling back to copies, in monotonic microseconds.
    patient_until_us: u64,
    /// When half of the time until the client's deadline has passed, in monotonic microseconds.
    half_time_us: u64,
    deadline_us: u64,
    answered: bool,
}

/// The member that is asked to store a fragment, and its answer.
#[derive(Clone, Copy)]
struct Holder {
    index: usize,
    home: NodeId,
    /// The member that the fragment is sent to: its home, or that home's stand-in.
    node: NodeId,
    vote: Vote,
    asked_us: u64,
    /// The member's queue was full, so the fragment must be sent again.
    was_overloaded: bool,
}

impl Holder {
    fn may_store(&self, step: &ReplicaStep<'_>, op: OpId) -> bool {
        self.vote == Vote::Yes
            || self.vote == Vote::Asked && (!step.is_unresponsive(self.node) || self.is_worth_waiting_for(step, op))
    }

    /// Whether to wait for a briefly silent holder, as a fallback would cross slow links twice more (rule Z1).
    fn is_worth_waiting_for(&self, step: &ReplicaStep<'_>, op: OpId) -> bool {
        let membership = step.membership();
        let has_far_members = membership.links.farthest_us(|node| step.is_up(node)) > 0;
        step.is_in_transit(op) || has_far_members && !membership.is_long_silent(step.now(), self.node)
    }
}

/// Whether the fragments on `counted` are enough for a write whose stripe belongs on `homes`.
fn is_quorum(layout: &Layout, (k, w): (usize, usize), homes: &[NodeId], counted: &[NodeId]) -> bool {
    let survives_loss_of = |site: fn(&Member) -> &str, nodes: &[NodeId]| {
        let site_of = |node: &NodeId| layout.member(*node).map(site);
        let beside = |node: &NodeId| nodes.iter().filter(|other| site_of(other) == site_of(node)).count();
        nodes.len() >= k + nodes.iter().map(beside).max().unwrap_or(0)
    };
    let is_spread = |site| w < 2 || survives_loss_of(site, counted) || !survives_loss_of(site, homes);
    counted.len() + 1 >= k + w && SITES.into_iter().all(is_spread)
}

impl WriteStripeOp {
    /// Starts the write if the chunk is to be erasure-coded. Otherwise it returns the request to the caller.
    pub(crate) fn spawn_if_coded(
        step: &mut ReplicaStep<'_>,
        origin: Origin,
        deadline_ms: u32,
        write: WriteChunk,
    ) -> Option<WriteChunk> {
        if !step.layout().handles_pieces() {
            return Some(write);
        }
        let header = header_of(step, &write);
        let Some(code) = code_of(step, &header, &write.settings) else {
            return Some(write);
        };
        let slots = step.layout().slots(header.partition, code).iter().enumerate();
        let holders = slots.filter_map(|(index, slot)| {
            let node = (*slot)?;
            let vote = if step.is_up(node) { Vote::Asked } else { Vote::Down };
            Some(Holder {
                index,
                home: node,
                node,
                vote,
                asked_us: 0,
                was_overloaded: false,
            })
        });
        let op = Self {
            holders: holders.collect(),
            stand_ins: Vec::new(),
            id: step.new_op(),
            origin,
            w: write_quorum(step.buckets(), header.partition, &write.settings).needed(),
            write,
            header,
            code,
            fragments: Vec::new(),
            // A fallback to copies must have at least half of the client's time left.
            resend_us: step.now().after_ms(u64::from(deadline_ms) / 2),
            confirmations: ConfirmationTimes::default(),
            patient_until_us: step.now().after_ms(u64::from(deadline_ms) / 2),
            half_time_us: step.now().after_ms(u64::from(deadline_ms) / 2),
            deadline_us: step.now().after_ms(deadline_ms.into()),
            answered: false,
        };
        step.io_mut().spawned.push(Box::new(op));
        None
    }

    fn nodes(&self, counts: impl Fn(&Holder) -> bool) -> Vec<NodeId> {
        let counted = self.holders.iter().filter(|holder| counts(holder));
        counted.map(|holder| holder.node).collect()
    }

    fn has_quorum(&self, step: &ReplicaStep<'_>, counts: impl Fn(&Holder) -> bool) -> bool {
        let w = if step.is_planted(Planted::AckAtK) { 1 } else { self.w };
        let ignores_hosts = step.is_planted(Planted::FragmentsCountedWithoutHosts)
            || step.is_planted(Planted::FragmentStandInIgnoresHosts) && !self.stand_ins.is_empty();
        let homes = self.holders.iter().map(|holder| holder.home).filter(|_| !ignores_hosts);
        is_quorum(
            step.layout(),
            (self.code.k().into(), w),
            &Vec::from_iter(homes),
            &self.nodes(counts),
        )
    }

    /// The different disks that have synced a fragment for a slot of the present layout.
    fn synced_disks_count(&self, step: &ReplicaStep<'_>) -> usize {
        let slots = step.layout().slots(self.header.partition, self.code);
        let synced =
            self.nodes(|holder| holder.vote == Vote::Yes && slots.get(holder.index) == Some(&Some(holder.home)));
        BTreeSet::from_iter(synced).len()
    }

    fn may_succeed(&self, step: &ReplicaStep<'_>) -> bool {
        self.has_quorum(step, |holder| holder.may_store(step, self.id))
    }

    /// Assigns stand-ins until the quorum is in reach, and returns whether it is. If not, nothing is sent to them.
    fn seat_stand_ins(&mut self, step: &mut ReplicaStep<'_>) -> bool {
        let seated_before = self.stand_ins.len();
        while !self.may_succeed(step) {
            let absent = self.holders.iter().position(|holder| !holder.may_store(step, self.id));
            let Some((absent, node)) = absent.zip(self.next_stand_in(step)) else {
                return false;
            };
            (self.holders[absent].node, self.holders[absent].vote) = (node, Vote::Asked);
            self.stand_ins.push(node);
        }
        let seated = self.stand_ins[seated_before..].to_vec();
        self.send(step, |node| seated.contains(&node));
        true
    }

    /// Chooses a stand-in outside the stripe: in the zone, and then on the host, with the fewest of its fragments.
    fn next_stand_in(&self, step: &ReplicaStep<'_>) -> Option<NodeId> {
        let layout = step.layout();
        // Only a raised default needs the whole stripe, so other writes do without stand-ins (rule T3).
        if !layout.has_raised_default() || !self.write.settings.sloppy {
            return None;
        }
        let is_usable = |node: &NodeId| {
            let is_outside = self.holders.iter().all(|holder| holder.home != *node);
            (is_outside || step.is_planted(Planted::TwoFragmentsOnOneDisk))
                && !self.stand_ins.contains(node)
                && layout.is_serving(*node)
                && step.is_up(*node)
                && !step.is_unresponsive(*node)
        };
        let expected = self.nodes(|holder| holder.may_store(step, self.id));
        let fragments_beside = |node: &NodeId| {
            SITES.map(|site| {
                let site_of = |node: &NodeId| layout.member(*node).map(site);
                expected.iter().filter(|other| site_of(other) == site_of(node)).count()
            })
        };
        let members = layout.preference_list(self.header.partition);
        members.filter(is_usable).min_by_key(fragments_beside)
    }

    /// Sends fragments to the holders that `is_meant` selects, unless they have answered or encoding is unfinished.
    fn send(&mut self, step: &mut ReplicaStep<'_>, is_meant: impl Fn(NodeId) -> bool) {
        for holder in &mut self.holders {
            if holder.vote == Vote::Asked
                && is_meant(holder.node)
                && let Some(fragment) = self.fragments.get(holder.index)
            {
                if !core::mem::take(&mut holder.was_overloaded) && !self.answered {
                    holder.asked_us = step.now().mono_us;
                }
                let ask = PieceRequest::Write(self.header.clone(), fragment.clone());
                step.ask_about_piece(holder.node, self.id, ask);
            }
        }
    }

    fn note(&mut self, step: &mut ReplicaStep<'_>, node: NodeId, vote: Vote) -> Progress {
        for holder in &mut self.holders {
            if holder.node == node && holder.vote != Vote::Yes {
                holder.vote = vote;
            }
        }
        self.judge(step)
    }

    fn judge(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if !self.answered && self.has_quorum(step, |holder| holder.vote == Vote::Yes) {
            invariant!(
                step,
                self.synced_disks_count(step) + 1 >= usize::from(self.code.k()) + self.w,
                "rules E3, T3: a stripe is acknowledged by k + W - 1 disks, for the slots of the present layout"
            );
            self.answered = true;
            step.chunks_mut().pieces_mut().stats.coded_writes += 1;
            self.origin.answer(step, Answer::ChunkWritten);
        }
        if !self.answered && self.seat_stand_ins(step) {
            Progress::Until(step.now().after_ms(CHECK_MS).min(self.resend_us))
        } else if !self.answered {
            self.fall_back(step)
        } else if self.holders.iter().any(|holder| holder.vote == Vote::Asked) {
            Progress::Until(self.resend_us.min(self.deadline_us))
        } else {
            Progress::Done
        }
    }

    /// Postpones all timeouts while fragments are in transit. A fallback to copies would only lengthen the send queues (rule Z1).
    fn wait_for_links(&mut self, step: &ReplicaStep<'_>) {
        for holder in &mut self.holders {
            holder.asked_us = step.timeouts_begin_us(self.id, holder.asked_us);
        }
        // A gateway does not extend its deadline, so reserve the second half of it for writing full copies instead.
        let is_urgent = !self.answered
            && matches!(self.origin, Origin::Forwarded { .. })
            && step.now().mono_us >= self.half_time_us;
        if step.was_in_transit(self.id, RESEND_MS) && !is_urgent {
            let patient_until_us = step.timeouts_begin_us(self.id, 0) + RESEND_MS * 1_000;
            self.resend_us = self.resend_us.max(patient_until_us);
            self.patient_until_us = self.patient_until_us.max(patient_until_us);
            self.deadline_us = self
                .confirmations
                .deadline_us(step, self.id, self.deadline_us, self.answered);
        }
    }

    fn left_ms(&self, step: &ReplicaStep<'_>) -> u32 {
        (self.deadline_us.saturating_sub(step.now().mono_us) / 1_000) as u32
    }

    /// Falls back to writing whole copies of the chunk. The fragments stored so far do not count towards their quorum.
    fn fall_back(&self, step: &mut ReplicaStep<'_>) -> Progress {
        step.chunks_mut().pieces_mut().stats.fallback_writes += 1;
        let mut copies = WriteChunkOp::new(step, self.origin, self.left_ms(step), self.write.clone());
        if step.is_planted(Planted::FragmentsCountAsCopies) {
            for home in self.nodes(|holder| holder.vote == Vote::Yes) {
                copies.count_as_stored(home);
            }
        }
        step.io_mut().spawned.push(Box::new(copies));
        Progress::Done
    }
}

impl Operation<ReplicaLayer> for WriteStripeOp {
    fn id(&self) -> OpId {
        self.id
    }

    /// The memory that an acknowledged write still holds: its fragments, which share their bytes with the body.
    fn straggling_bytes(&self) -> Option<usize> {
        let bytes = || self.fragments.iter().map(|fragment| fragment.bytes.len()).sum();
        self.answered.then(bytes)
    }

    fn sends_chunk(&self) -> bool {
        true
    }

    fn waiting_writer(&self) -> Option<ClientToken> {
        self.origin.client().filter(|_| !self.answered)
    }

    fn start(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if self.seat_stand_ins(step) {
            let stripe = Stripe {
                code: self.code,
                chunk_length: self.header.length,
                block_bytes: step.config().block_bytes,
            };
            let (chunk, indexes) = (self.write.body.clone(), 0..self.code.width());
            step.code(self.id, stripe, CodingTask::Encode { chunk, indexes });
        }
        self.judge(step)
    }

    fn coded(&mut self, step: &mut ReplicaStep<'_>, result: CodingResult) -> Progress {
        let CodingResult::Encoded(fragments) = result else {
            note_mismatch(step, self.header.owner.bucket, self.header.id);
            return self.fall_back(step);
        };
        self.fragments = fragments;
        // The homes' timeout begins only now. On a starved CPU the encoding would use it up, and copies cost even more CPU.
        self.resend_us = self.resend_us.min(step.now().after_ms(RESEND_MS));
        self.send(step, |_| true);
        self.judge(step)
    }

    fn reply(&mut self, step: &mut ReplicaStep<'_>, from: NodeId, message: Message) -> Progress {
        let holder = self
            .holders
            .iter_mut()
            .find(|holder| holder.node == from && holder.vote == Vote::Asked);
        match (message, holder) {
            (Message::WriteChunkReply { result: Ok(()), .. }, holder) => {
                if let Some(holder) = holder {
                    let asked_us = step.timeouts_begin_us(self.id, holder.asked_us);
                    self.confirmations.note(step, from, asked_us);
                }
                self.note(step, from, Vote::Yes)
            }
            // Retry a congested holder, because a fallback to copies would put over twice the bytes into full queues.
            (
                Message::WriteChunkReply {
                    result: Err(Refusal::Overloaded),
                    ..
                },
                Some(holder),
            ) if step.is_queued(DiskWork::ChunkWrite, from, holder.asked_us) => {
                holder.was_overloaded = true;
                self.judge(step)
            }
            _ => self.note(step, from, Vote::No),
        }
    }

    fn timer(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        self.wait_for_links(step);
        let mut queued = Vec::new();
        if !self.fragments.is_empty() && !step.is_in_transit(self.id) {
            for holder in self.holders.iter().filter(|holder| holder.vote == Vote::Asked) {
                if step.now().mono_us < self.patient_until_us
                    && step.is_queued(DiskWork::ChunkWrite, holder.node, holder.asked_us)
                {
                    queued.push(holder.node);
                } else if self
                    .confirmations
                    .lags(step, holder.node, holder.asked_us, self.resend_us)
                {
                    step.note_unanswered(&[holder.node], holder.asked_us);
                }
            }
        }
        let overloaded = self.nodes(|holder| holder.was_overloaded);
        self.send(step, |node| overloaded.contains(&node));
        if !self.answered && self.has_quorum(step, |holder| holder.vote == Vote::Yes || queued.contains(&holder.node)) {
            self.resend_us = self.resend_us.max(step.now().after_ms(CHECK_MS));
        }
        if step.now().mono_us < self.resend_us.min(self.deadline_us) {
            return self.judge(step);
        }
        if !self.answered {
            // Try stand-ins before falling back to copies, because a holder may have just been found unresponsive.
            let seated_before = self.stand_ins.len();
            if step.now().mono_us < self.patient_until_us
                && self.seat_stand_ins(step)
                && self.stand_ins.len() > seated_before
            {
                self.resend_us = step.now().after_ms(RESEND_MS).min(self.patient_until_us);
                return self.judge(step);
            }
            return self.fall_back(step);
        }
        if step.now().mono_us >= self.deadline_us {
            return Progress::Done;
        }
        self.resend_us = step.now().after_ms(RESEND_MS);
        self.send(step, |node| !queued.contains(&node) && !overloaded.contains(&node));
        self.judge(step)
    }

    fn peer_down(&mut self, step: &mut ReplicaStep<'_>, node: NodeId) -> Progress {
        self.note(step, node, Vote::Down)
    }

    /// Restarts an unacknowledged write, because all fragments of a quorum must be counted under one layout. After the
    /// acknowledgement, the handover moves the fragments.
    fn layout_changed(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        let left_ms = self.left_ms(step);
        if !self.answered
            && let Some(write) = Self::spawn_if_coded(step, self.origin, left_ms, self.write.clone())
        {
            let copies = WriteChunkOp::new(step, self.origin, left_ms, write);
            step.io_mut().spawned.push(Box::new(copies));
        }
        Progress::Done
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    /// Each letter is a home of 4+2 on that host, in upper case if its fragment counts.
    fn is_enough(homes: &str, w: usize) -> bool {
        let letters = || (0..).map(NodeId).zip(homes.chars());
        let member = |(id, host): (NodeId, char)| Member {
            id,
            name: format!("n{}", id.0),
            zone: "z".into(),
            host: host.to_lowercase().collect(),
            capacity_bytes: 1,
            is_witness: false,
        };
        let layout = Layout::new(letters().map(member).collect(), 0);
        let all: Vec<NodeId> = letters().map(|(id, _)| id).collect();
        let counted = letters().filter(|(_, host)| host.is_uppercase()).map(|(id, _)| id);
        is_quorum(&layout, (4, w), &all, &counted.collect::<Vec<_>>())
    }

    #[test]
    fn counted_fragments_survive_what_the_stripe_and_w_copies_survive() {
        for (homes, w, expected) in [
            ("ABCDEf", 2, true),
            ("ABCDef", 2, false),
            ("ABCDef", 1, true),
            ("ABCDEf", 3, false),
            // The whole stripe survives the loss of one of three hosts, and five fragments do not.
            ("AABBCc", 2, false),
            ("AABBCC", 2, true),
            ("AABBCc", 1, true),
            ("AaBCDE", 2, true),
            // No stripe survives the loss of one of two hosts.
            ("AAABBb", 2, true),
        ] {
            assert_eq!(is_enough(homes, w), expected, "{homes} with W={w}");
        }
    }
}

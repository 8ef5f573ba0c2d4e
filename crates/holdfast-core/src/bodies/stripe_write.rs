//! Writes a chunk as fragments (rule E3). The write ends when k + W − 1 homes have synced theirs, so it
//! survives W − 1 lost disks as W copies do. Any node may coordinate.
//!
//! As soon as that is out of reach, `write.rs` writes copies instead. So a code never makes a write fail.
//! A home that misses its fragment makes it after the next comparison (rule E5).

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::bodies::gather::note_mismatch;
use crate::bodies::placement::write_quorum;
use crate::bodies::write::{CHECK_MS, RESEND_MS, WriteChunkOp, code_of, header_of};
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
use crate::types::storage::ChunkHeader;
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, Progress};
use crate::wire::piece_message::PieceRequest;
use crate::wire::request::{Answer, WriteChunk};

pub(crate) struct WriteStripeOp {
    id: OpId,
    origin: Origin,
    write: WriteChunk,
    header: ChunkHeader,
    code: Code,
    w: usize,
    /// The member in each slot, and its answer. Empty slots are left out.
    homes: Vec<Home>,
    /// By index. Empty until the chunk is encoded.
    fragments: Vec<PieceBody>,
    begun_us: u64,
    /// When the homes that have not answered are sent their fragments again.
    resend_us: u64,
    deadline_us: u64,
    answered: bool,
}

struct Home {
    index: usize,
    node: NodeId,
    vote: Vote,
}

/// Whether the fragments on `counted`, which are some of `homes`, are enough for a write.
fn is_quorum(layout: &Layout, (k, w): (usize, usize), homes: &[NodeId], counted: &[NodeId]) -> bool {
    let survives_loss_of = |site: fn(&Member) -> &str, nodes: &[NodeId]| {
        let site_of = |node: &NodeId| layout.member(*node).map(site);
        let beside = |node: &NodeId| nodes.iter().filter(|other| site_of(other) == site_of(node)).count();
        nodes.len() >= k + nodes.iter().map(beside).max().unwrap_or(0)
    };
    let sites: [fn(&Member) -> &str; 2] = [|member| &member.host, |member| &member.zone];
    let is_spread = |site| w < 2 || survives_loss_of(site, counted) || !survives_loss_of(site, homes);
    counted.len() + 1 >= k + w && sites.into_iter().all(is_spread)
}

impl WriteStripeOp {
    /// Begins to write a chunk that is coded. Any other is given back.
    pub(crate) fn spawn_if_coded(
        step: &mut ReplicaStep<'_>,
        origin: Origin,
        deadline_ms: u32,
        write: WriteChunk,
    ) -> Option<WriteChunk> {
        if !step.layout().has_codes() {
            return Some(write);
        }
        let header = header_of(step, &write);
        let Some(code) = code_of(step, &header, &write.settings) else {
            return Some(write);
        };
        let slots = step.layout().slots(header.partition, code).iter().enumerate();
        let homes = slots.filter_map(|(index, slot)| {
            let node = (*slot)?;
            let vote = if step.is_up(node) { Vote::Asked } else { Vote::Down };
            Some(Home { index, node, vote })
        });
        let op = Self {
            homes: homes.collect(),
            id: step.new_op(),
            origin,
            w: write_quorum(step.buckets(), header.partition, &write.settings).needed(),
            write,
            header,
            code,
            fragments: Vec::new(),
            begun_us: step.now().mono_us,
            // The copies get at least half of the time.
            resend_us: step.now().after_ms(RESEND_MS.min(u64::from(deadline_ms) / 2)),
            deadline_us: step.now().after_ms(deadline_ms.into()),
            answered: false,
        };
        step.io_mut().spawned.push(Box::new(op));
        None
    }

    fn nodes(&self, counts: impl Fn(&Home) -> bool) -> Vec<NodeId> {
        self.homes
            .iter()
            .filter(|home| counts(home))
            .map(|home| home.node)
            .collect()
    }

    fn has_quorum(&self, step: &ReplicaStep<'_>, counts: impl Fn(&Home) -> bool) -> bool {
        let w = if step.is_planted(Planted::AckAtK) { 1 } else { self.w };
        let counted = self.nodes(counts);
        let homes = if step.is_planted(Planted::FragmentsCountedWithoutHosts) {
            Vec::new()
        } else {
            self.nodes(|_| true)
        };
        is_quorum(step.layout(), (self.code.k().into(), w), &homes, &counted)
    }

    fn synced_in_slots(&self, step: &ReplicaStep<'_>) -> usize {
        let slots = step.layout().slots(self.header.partition, self.code);
        self.nodes(|home| home.vote == Vote::Yes && slots.get(home.index) == Some(&Some(home.node)))
            .len()
    }

    fn may_succeed(&self, step: &ReplicaStep<'_>) -> bool {
        self.has_quorum(step, |home| {
            home.vote == Vote::Yes || home.vote == Vote::Asked && !step.is_unresponsive(home.node)
        })
    }

    fn send(&self, step: &mut ReplicaStep<'_>) {
        for home in self.homes.iter().filter(|home| home.vote == Vote::Asked) {
            if let Some(fragment) = self.fragments.get(home.index) {
                let ask = PieceRequest::Write(self.header.clone(), fragment.clone());
                step.ask_about_piece(home.node, self.id, ask);
            }
        }
    }

    fn note(&mut self, step: &mut ReplicaStep<'_>, node: NodeId, vote: Vote) -> Progress {
        for home in &mut self.homes {
            if home.node == node && home.vote != Vote::Yes {
                home.vote = vote;
            }
        }
        self.judge(step)
    }

    fn judge(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if !self.answered && self.has_quorum(step, |home| home.vote == Vote::Yes) {
            invariant!(
                step,
                self.synced_in_slots(step) + 1 >= usize::from(self.code.k()) + self.w,
                "rule E3: a stripe is acknowledged by k + W - 1 slots of the present layout"
            );
            self.answered = true;
            step.chunks_mut().pieces_mut().stats.coded_writes += 1;
            self.origin.answer(step, Answer::ChunkWritten);
        }
        if !self.answered && self.may_succeed(step) {
            Progress::Until(step.now().after_ms(CHECK_MS).min(self.resend_us))
        } else if !self.answered {
            self.fall_back(step)
        } else if self.homes.iter().any(|home| home.vote == Vote::Asked) {
            Progress::Until(self.resend_us.min(self.deadline_us))
        } else {
            Progress::Done
        }
    }

    fn left_ms(&self, step: &ReplicaStep<'_>) -> u32 {
        (self.deadline_us.saturating_sub(step.now().mono_us) / 1_000) as u32
    }

    /// The copies are counted from zero, because a fragment is no copy.
    fn fall_back(&self, step: &mut ReplicaStep<'_>) -> Progress {
        step.chunks_mut().pieces_mut().stats.fallback_writes += 1;
        let mut copies = WriteChunkOp::new(step, self.origin, self.left_ms(step), self.write.clone());
        if step.is_planted(Planted::FragmentsCountAsCopies) {
            for home in self.nodes(|home| home.vote == Vote::Yes) {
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

    /// The data fragments are slices of the body.
    fn straggling_bytes(&self) -> Option<usize> {
        let bytes = || self.fragments.iter().map(|fragment| fragment.bytes.len()).sum();
        self.answered.then(bytes)
    }

    fn sends_chunk(&self) -> bool {
        true
    }

    fn start(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if self.may_succeed(step) {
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
        (self.fragments, self.begun_us) = (fragments, step.now().mono_us);
        self.send(step);
        self.judge(step)
    }

    fn reply(&mut self, step: &mut ReplicaStep<'_>, from: NodeId, message: Message) -> Progress {
        match message {
            Message::WriteChunkReply { result: Ok(()), .. } => self.note(step, from, Vote::Yes),
            _ => self.note(step, from, Vote::No),
        }
    }

    fn timer(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if !self.fragments.is_empty() {
            step.note_unanswered(&self.nodes(|home| home.vote == Vote::Asked), self.begun_us);
        }
        if step.now().mono_us < self.resend_us.min(self.deadline_us) {
            return self.judge(step);
        }
        if !self.answered {
            return self.fall_back(step);
        }
        if step.now().mono_us >= self.deadline_us {
            return Progress::Done;
        }
        self.resend_us = step.now().after_ms(RESEND_MS);
        self.send(step);
        self.judge(step)
    }

    fn peer_down(&mut self, step: &mut ReplicaStep<'_>, node: NodeId) -> Progress {
        self.note(step, node, Vote::Down)
    }

    /// All fragments of a quorum are counted under one stamp. After the answer, the handover takes care of them.
    fn layout_changed(&mut self, step: &mut ReplicaStep<'_>) -> Option<Progress> {
        if step.is_planted(Planted::WriteWithOlderStamp) {
            return None;
        }
        let left_ms = self.left_ms(step);
        if !self.answered
            && let Some(write) = Self::spawn_if_coded(step, self.origin, left_ms, self.write.clone())
        {
            let copies = WriteChunkOp::new(step, self.origin, left_ms, write);
            step.io_mut().spawned.push(Box::new(copies));
        }
        Some(Progress::Done)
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

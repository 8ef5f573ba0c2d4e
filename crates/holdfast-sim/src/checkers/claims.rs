//! Shows each step of a member to the checkers that compare its claims and its removals with the disks (rules D9 to D11, E, G, L, W, X).
//!
//! A *claim* is a reply on which another member relies: "I have it", "I am filled", "nothing here names it". Those checkers
//! know a member only by its disk, its messages and its public status, so they hold for any way in which it heals.

use std::collections::BTreeSet;

use holdfast_core::bodies::placement::Placement;
use holdfast_core::layout::{Layout, LayoutStamp};
use holdfast_core::node::{HandoverStage, Input, Node};
use holdfast_core::types::bucket::{BucketSettings, BucketState};
use holdfast_core::types::garbage::GcRequest;
use holdfast_core::types::ids::{BucketId, NodeId, SYSTEM_BUCKET};
use holdfast_core::types::storage::{ChunkHeader, Space};
use holdfast_core::wire::layout_message::LayoutRequest;
use holdfast_core::wire::message::{Envelope, Message};

use crate::checkers::chunks::confirmations::Confirmations;
use crate::checkers::garbage::agreements::Agreements;
use crate::checkers::layouts::fences::{Requests, stamp_of};
use crate::checkers::layouts::successors::FillSources;
use crate::checkers::layouts::votes::LayoutVotes;
use crate::monitor::Monitor;
use crate::world::World;

/// What the world remembers in order to judge claims.
#[derive(Debug, Default)]
pub struct ClaimEvidence {
    /// By member.
    pub(crate) requests: Vec<Requests>,
    pub(crate) confirmations: Confirmations,
    pub(crate) agreements: Agreements,
    pub(crate) layout_votes: LayoutVotes,
    pub(crate) fills: FillSources,
    /// The layouts in which each member has ended its handover.
    pub(crate) handed_over: BTreeSet<(LayoutStamp, NodeId)>,
    /// By member: the latest time that the corrected clock of its process has shown in a step, in Unix milliseconds.
    pub(crate) latest_wall_ms: Vec<u64>,
}

impl ClaimEvidence {
    #[must_use]
    pub fn new(members: usize) -> Self {
        Self {
            requests: (0..members).map(|_| Requests::default()).collect(),
            latest_wall_ms: vec![0; members],
            ..Self::default()
        }
    }
}

impl World {
    /// A process is about to start on this member's disk.
    pub(crate) fn note_start_for_claims(&mut self, member: usize) {
        self.rules.claims.requests[member] = Requests::default();
        self.rules.claims.latest_wall_ms[member] = 0;
        self.members[member].disk.history.note_start();
        self.note_stored_vote(member);
    }

    /// Notes an input just before a member handles it.
    pub(crate) fn note_input_for_claims(&mut self, member: usize, input: &Input) {
        let disk = &mut self.members[member].disk;
        disk.history.note_input(self.now_us, &disk.store, input);
        match input {
            Input::Peer(from, envelope) => {
                self.note_request(member, *from, envelope);
                self.rules.claims.fills.note_arrival(member, *from, envelope);
            }
            Input::PeerDown(peer) => self.rules.claims.confirmations.end_connection(self.ids[member], *peer),
            _ => {}
        }
    }

    /// Checks what a member has asked of its disk in a step, before its messages leave.
    pub(crate) fn check_disk_requests(&mut self, monitor: &mut Monitor, member: usize) {
        self.note_age_of_request(member);
        let latest_ms = self.rules.claims.latest_wall_ms[member].max(self.corrected_wall_ms(member));
        self.rules.claims.latest_wall_ms[member] = latest_ms;
        self.note_synced_layout_votes(member);
        let history = &mut self.members[member].disk.history;
        let (rows, operations) = (
            std::mem::take(&mut history.new_rows),
            std::mem::take(&mut history.new_operations),
        );
        for write in rows {
            match (write.space, &write.after) {
                (Space::Meta, Some(_)) => self.check_layout_vote(monitor, member, &write),
                (Space::Meta, None) => self.check_refilled_pieces(monitor, member),
                _ => self.check_removed_row(monitor, member, &write),
            }
        }
        for operation in &operations {
            self.check_piece_operation(monitor, member, operation);
        }
        if let Some(node) = self.node_of(member)
            && node.layout().stamp() != LayoutStamp::FOUNDING
            && node.move_progress().0 == HandoverStage::Done
            && self
                .rules
                .claims
                .handed_over
                .insert((node.layout().stamp(), self.ids[member]))
        {
            self.check_no_former_rows(monitor, member);
        }
    }

    /// Checks a message that a member sends.
    pub(crate) fn check_claims(&mut self, monitor: &mut Monitor, from: usize, to: NodeId, sent: &Envelope) {
        self.note_unreached_sources(monitor, from, &sent.message);
        let Some(requests) = self.rules.claims.requests.get_mut(from) else {
            return;
        };
        match &sent.message {
            Message::GcRequest { ask, .. } => return self.check_collector(monitor, from, ask, stamp_of(&sent.header)),
            Message::Layout { ask, .. } => return self.check_proposer(monitor, ask, stamp_of(&sent.header)),
            _ => {}
        }
        let requests = std::mem::take(requests);
        if let Some(request) = requests.answered_by(to, &sent.message) {
            self.check_fences(monitor, from, request, sent);
            self.check_piece_claim(monitor, (from, to), request, sent);
            self.check_row_claim(monitor, from, request, &sent.message);
            self.check_agreement(monitor, (from, to), request, &sent.message);
            self.check_layout_claim(monitor, from, request, sent);
        }
        self.rules.claims.requests[from] = requests;
    }

    /// The indexes of the items of a request that a member's disk does not allow it to confirm now.
    pub(crate) fn unconfirmable_items(&self, member: usize, request: &Message) -> Vec<usize> {
        fn indexes<T>(items: &[T], is_unconfirmable: impl Fn(&T) -> bool) -> Vec<usize> {
            (0..items.len()).filter(|at| is_unconfirmable(&items[*at])).collect()
        }
        match request {
            Message::Layout { ask, .. } => match &**ask {
                LayoutRequest::Report if self.holds_hints(member) => vec![0],
                _ => Vec::new(),
            },
            Message::GcRequest {
                ask: GcRequest::Replaced(_, bodies),
                ..
            } => indexes(bodies, |body| self.must_object(member, body)),
            Message::WriteMultipart {
                rows, check_open: true, ..
            } => indexes(rows, |row| self.is_part_of_closed_upload(member, row)),
            _ => Vec::new(),
        }
    }

    /// A member's wall clock, without the error that it has noticed (rule S4).
    pub(crate) fn corrected_wall_ms(&self, member: usize) -> u64 {
        let ahead_ms = self.node_of(member).and_then(Node::clock_off_ms).unwrap_or(0);
        (self.members[member].clock.read(self.now_us).wall_ms).saturating_add_signed(-ahead_ms)
    }

    /// The settings of a bucket as a member knows them. `None` for the registry, and a bucket that is unknown or deleted.
    pub(crate) fn live_bucket(&self, member: usize, id: BucketId) -> Option<BucketSettings> {
        let registry = self.node_of(member).filter(|_| id != SYSTEM_BUCKET)?.registry();
        let bucket = registry.bucket_by_id(id)?;
        (bucket.state != BucketState::Deleted).then_some(bucket.settings)
    }

    /// Where a chunk belongs in a layout, if the member knows its bucket.
    pub(crate) fn placement_of<'a>(
        &self,
        member: usize,
        layout: &'a Layout,
        header: &ChunkHeader,
    ) -> Option<Placement<'a>> {
        let settings = self.node_of(member)?.registry().settings_of(header.owner.bucket)?;
        Some(Placement::of_chunk(layout, header.id, settings.copies()).with_length(header.length, self.block_bytes()))
    }
}

//! Tries every loss that a node's budget allows against the disks (rule T1). Nothing is destroyed here. `world/losses.rs` carries
//! out one of these losses.
//!
//! Each node's budget is a standing claim. A claim is judged against everything when one of its inputs changes, and a write
//! or a chunk against all claims when it is acknowledged or loses a holder.

use std::collections::BTreeMap;

use holdfast_core::bodies::placement::chunk_partition;
use holdfast_core::layout::{Budget, LayoutStamp};
use holdfast_core::node::Node;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::{ChunkId, NodeId};
use holdfast_core::types::member::facts::{Hinted, Trust};
use holdfast_core::types::place::Place;
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::request::{Answer, Request, UploadStep};

use crate::checkers::failures::budget;
use crate::checkers::failures::holdings::{Disks, Holders, Holdings, Stored};
use crate::checkers::failures::trust::DiskReport;
use crate::coverage::Situation;
use crate::exemptions::Exemption;
use crate::machine_set::MachineSet;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::world::World;

/// What a client has asked to store.
enum Pending {
    Put(Place),
    Chunk(ChunkId),
}

/// A digest of all that a node computes its budget from. It is much cheaper than the budget.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Inputs {
    stamp: LayoutStamp,
    buckets: u64,
    members: u64,
}

impl Inputs {
    fn of(node: &Node) -> Self {
        let removals = node.pending_removals();
        let mix = |digest: u64, word: u64| (digest.rotate_left(17) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let add = |digest: u64, member: NodeId| {
            let (run, heard) = node.facts_of(member).map_or((0, [false; 6]), |facts| {
                let (pieces, has_hints) = (
                    facts.pieces,
                    !matches!(&facts.hinted, Hinted::Only(all) if all.is_empty()),
                );
                let [is_sound, is_filling] = [Trust::Sound, Trust::Filling].map(|trust| facts.trust == trust);
                (
                    facts.run,
                    [
                        is_sound,
                        is_filling,
                        has_hints,
                        pieces.holds_strays,
                        pieces.is_refilling,
                        pieces.is_damaged,
                    ],
                )
            });
            let flags = heard
                .into_iter()
                .chain([node.is_up(member), removals.contains(&member)]);
            let flags = flags.fold(0, |flags, flag| flags << 1 | u64::from(flag));
            mix(digest, run ^ flags)
        };
        let add_bucket = |digest: u64, row: BucketSettings| {
            let quorums = u32::from_be_bytes([row.n, row.r, row.w, row.sloppy.into()]);
            mix(mix(digest, row.id.0), quorums.into())
        };
        Self {
            stamp: node.layout().stamp(),
            buckets: node
                .registry()
                .buckets()
                .map(|bucket| bucket.settings)
                .fold(0, add_bucket),
            members: node.layout().members().iter().map(|member| member.id).fold(0, add),
        }
    }
}

#[derive(Default)]
pub(crate) struct Budgets {
    pub(crate) holdings: Holdings,
    pending: BTreeMap<ClientToken, Pending>,
    /// By member: what its budget was last computed from, and the losses that it allowed.
    claims: BTreeMap<usize, (Inputs, Vec<MachineSet>)>,
}

impl World {
    /// The budget of a node that has the newest layout and all buckets, or else why it cannot know the budget.
    pub(crate) fn informed_budget(&self, reader: usize) -> Result<Budget, &'static str> {
        let node = self.members[reader]
            .running(self.now_us)
            .ok_or("the node does not run")?;
        let registry = node.registry();
        let has_buckets_of = |other: &Node| {
            (other.registry().buckets()).all(|bucket| registry.bucket_by_id(bucket.settings.id).is_some())
        };
        if node.layout().stamp() != self.layout.stamp() {
            Err("the node has an outdated layout")
        } else if node.trust() != Trust::Sound {
            Err("the node does not trust its disk")
        } else if !(0..self.members.len())
            .filter_map(|other| self.node_of(other))
            .all(has_buckets_of)
        {
            Err("the node lacks a bucket")
        } else {
            Ok(node.budget())
        }
    }

    /// The members that the reader holds down, or that are removed. The budget counts further losses.
    pub(crate) fn lost_to(&self, reader: usize) -> MachineSet {
        let (unremoved, node) = (self.unremoved(), self.node_of(reader));
        let is_away =
            |id: NodeId| node.is_some_and(|node| !node.is_up(id)) && !self.layout.is_spare_or_drained_spare(id);
        (0..self.members.len())
            .filter(|member| !unremoved.has(*member) || is_away(self.ids[*member]))
            .collect()
    }

    /// The other members that may have lost data without the reader having heard of it.
    pub(crate) fn unreported_to(&self, reader: usize) -> MachineSet {
        let lost = self.lost_to(reader);
        let is_unreported = |member: &usize| {
            let (of, own) = (&self.members[*member], self.own_report(*member));
            let heard = self.node_of(reader).and_then(|node| DiskReport::heard_by(node, of.id));
            let has_findings = !of.disk.findings.is_empty();
            of.is_old_copy
                || has_findings && !own.is_some_and(|own| own.is_damaged)
                || (has_findings || of.is_disk_lost || of.has_lost_pieces) && (own.is_none() || heard != own)
        };
        self.unremoved()
            .iter()
            .filter(|member| !lost.has(*member))
            .filter(is_unreported)
            .collect()
    }

    /// The sets of members whose loss a node's budget allows. A member whose loss it has not heard of is in each of them.
    fn claim_of(&self, reader: usize) -> Result<Vec<MachineSet>, &'static str> {
        let budget = self.informed_budget(reader)?;
        if budget.is_exceeded {
            return Ok(Vec::new());
        }
        let (lost, unreported) = (self.lost_to(reader), self.unreported_to(reader));
        let mut losses = self.losses_of(budget.durable_disks, budget.hosts).concat();
        losses.extend(self.promised_zones(reader, budget));
        losses.retain(|loss| loss.includes(unreported));
        if losses.is_empty() {
            return Err("gossip has not reported a loss yet");
        }
        Ok(losses.into_iter().map(|loss| loss.union(lost)).collect())
    }

    pub(crate) fn disks<'a>(&'a self, monitor: &'a Monitor) -> Disks<'a> {
        Disks {
            stores: self
                .members
                .iter()
                .map(|of| (&of.disk.store, &of.disk.findings))
                .collect(),
            truth: &monitor.truth,
            chunks: &monitor.chunks,
        }
    }

    pub(crate) fn note_store_request(&mut self, monitor: &Monitor, token: ClientToken, request: &Request) {
        let bits = self.layout.partition_bits();
        let pending = match request {
            // Real jobs remove data by rules of their own, so their oracles judge what must survive.
            _ if monitor.has_real_jobs => return,
            Request::Put(put) => Pending::Put(Place::of_object(&put.settings, &put.key, bits)),
            Request::Upload(upload) if matches!(upload.step, UploadStep::Complete { .. }) => {
                Pending::Put(Place::of_object(&upload.settings, &upload.key, bits))
            }
            Request::WriteChunk(write) => Pending::Chunk(write.id),
            _ => return,
        };
        self.rules.budgets.pending.insert(token, pending);
    }

    pub(crate) fn note_store_answer(&mut self, monitor: &mut Monitor, token: ClientToken, answer: &Answer) {
        let stored = match (self.rules.budgets.pending.remove(&token), answer) {
            (Some(Pending::Put(place)), Answer::Put(outcome)) => {
                Stored::Write(place.of_version(outcome.version).row_key(), outcome.dot)
            }
            (Some(Pending::Chunk(id)), Answer::ChunkWritten) => Stored::Chunk(chunk_partition(&self.layout, id), id),
            _ => return,
        };
        let mut holdings = std::mem::take(&mut self.rules.budgets.holdings);
        if !holdings.add(stored, &self.disks(monitor)) {
            monitor.decline(
                Promise::BudgetHolds,
                "an answer names no sibling or chunk that is still on a disk",
            );
        }
        self.rules.budgets.holdings = holdings;
    }

    /// Judges what a member's step has changed. With `may_have_lost`, anything on its disk may be gone or damaged.
    pub(crate) fn watch_budget(&mut self, monitor: &mut Monitor, member: usize, may_have_lost: bool) {
        let known = self.rules.budgets.claims.get(&member).map(|(inputs, _)| *inputs);
        let new_inputs = self
            .node_of(member)
            .map(Inputs::of)
            .filter(|inputs| known != Some(*inputs));
        if new_inputs.is_none() && !may_have_lost && !self.rules.budgets.holdings.has_changed() {
            return;
        }
        let mut budgets = std::mem::take(&mut self.rules.budgets);
        if may_have_lost {
            budgets.holdings.review_disk(member, &self.disks(monitor));
        }
        for (stored, holders) in budgets.holdings.take_changed(&self.disks(monitor)) {
            for (reader, (_, losses)) in &mut budgets.claims {
                // A claim also depends on the world, which may have changed since the node's last step.
                if !losses.iter().all(|lost| holders.survive(*lost)) {
                    *losses = self.claim_or_decline(monitor, *reader);
                }
                if !losses.is_empty() {
                    self.judge(monitor, &budgets.holdings, *reader, losses, &stored, &holders);
                }
            }
        }
        if let Some(inputs) = new_inputs {
            self.judge_claim(monitor, &mut budgets, member, inputs);
        }
        self.rules.budgets = budgets;
    }

    fn claim_or_decline(&self, monitor: &mut Monitor, reader: usize) -> Vec<MachineSet> {
        self.claim_of(reader).unwrap_or_else(|reason| {
            monitor.decline(Promise::BudgetHolds, reason);
            Vec::new()
        })
    }

    fn judge_claim(&self, monitor: &mut Monitor, budgets: &mut Budgets, reader: usize, inputs: Inputs) {
        let Some(node) = self.node_of(reader) else { return };
        let (budget, of_reader) = (node.budget(), |what| format!("n{reader} {what}"));
        let found = budget::check_counted(node, budget).map(of_reader);
        monitor.report(self.now_us, Promise::LossesCounted, found);
        let found = budget::check_promised_zone(node, budget).map(|found| found.map(of_reader));
        monitor.judge(self.now_us, Promise::ZoneAwaitsHandoff, found);
        let losses = self.claim_or_decline(monitor, reader);
        // All data are known to survive the losses that a standing claim allows.
        let standing = || budgets.claims.values().flat_map(|(_, losses)| losses);
        let new = losses
            .iter()
            .filter(|loss| !standing().any(|known| known.includes(**loss)));
        let new = Vec::from_iter(new.copied());
        if !new.is_empty() {
            monitor.coverage.note(Situation::BudgetsChecked);
            match &budgets.holdings.endangered(&new, &self.disks(monitor))[..] {
                [] => monitor.kept(Promise::BudgetHolds),
                endangered => {
                    for (stored, holders) in endangered {
                        self.judge(monitor, &budgets.holdings, reader, &new, stored, holders);
                    }
                }
            }
        }
        budgets.claims.insert(reader, (inputs, losses));
    }

    fn judge(
        &self,
        monitor: &mut Monitor,
        holdings: &Holdings,
        reader: usize,
        losses: &[MachineSet],
        stored: &Stored,
        holders: &Holders,
    ) {
        let found = losses.iter().find(|lost| !holders.survive(**lost)).map(|lost| {
            let budget = self.node_of(reader).map(Node::budget);
            format!("{stored} lies on {holders:?}, and would be lost with {lost:?}, but n{reader} says {budget:?}")
        });
        let is_garbage_of_deleted_bucket = || {
            let disks = self.disks(monitor);
            let known = self.node_of(reader).zip(disks.bucket_of(stored));
            known.is_some_and(|(node, id)| node.registry().is_deleted(id) && !holdings.has_objects_in(id, &disks))
        };
        let excuse =
            (found.is_some() && is_garbage_of_deleted_bucket()).then_some(Exemption::OnlyGarbageOfDeletedBucket);
        monitor.report_unless(self.now_us, Promise::BudgetHolds, found, excuse);
    }

    /// The autopilot removes a member only if the budget covers all that are away or damaged (rules T4, R5).
    pub(crate) fn check_automatic_removal(&self, monitor: &mut Monitor, proposer: usize) {
        let Some(node) = self.node_of(proposer) else { return };
        if node.pending_removals().iter().any(|member| node.is_up(*member)) {
            return monitor.decline(Promise::LossesCounted, "the removal of a running member is undecided");
        }
        let budget = node.budget();
        let found =
            (budget.is_exceeded).then(|| format!("n{proposer} removes a member by itself, but says {budget:?}"));
        monitor.report(self.now_us, Promise::LossesCounted, found);
    }

    /// In a repaired cluster, every member must state the full budget, and no exemption may be needed for it.
    pub fn check_budget_recovered(&mut self, monitor: &mut Monitor) {
        self.rules.budgets.claims.clear();
        for member in 0..self.members.len() {
            if let Some(node) = self.members[member].running(self.now_us) {
                let found = budget::check_recovered(member, node, &self.layout);
                monitor.report(self.now_us, Promise::BudgetRecovers, found);
                self.watch_budget(monitor, member, false);
            }
        }
    }
}

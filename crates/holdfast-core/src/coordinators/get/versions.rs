//! A get of the current version (rule V3). It asks the same nodes as any get, but about all versions of the key. Once
//! it knows the current version, it continues as a get of that version's record.

use alloc::vec::Vec;

use crate::anti_entropy::read_repair::ReadRepairOp;
use crate::coordinators::CoordinatorStep;
use crate::coordinators::current::{CurrentSearch, VersionAnswers};
use crate::coordinators::get::GetOp;
use crate::replica::parts::Parts;
use crate::replica::rows::held::Held;
use crate::replica::rows::versions::show::VersionsRead;
use crate::replica::step::Step;
use crate::types::ids::{NodeId, Tick, VersionId};
use crate::types::planted::Planted;
use crate::types::quorum::Vote;
use crate::wire::message::VersionsHeld;

/// The state of a get that looks for the current version.
#[derive(Default)]
pub(super) struct VersionsAsked {
    pub(super) search: CurrentSearch,
    /// Each node's reply to the latest query about the key's versions, without bodies.
    pub(super) answers: Vec<(NodeId, VersionsHeld)>,
    /// The highest tick that any node has reported for the key, removed versions included.
    pub(super) highest: Tick,
    pub(super) highest_before_survey: Tick,
    /// The highest tick of each reply, in all attempts.
    pub(super) ticks: Vec<(NodeId, Tick)>,
}

impl GetOp {
    /// Describes the read of the key's versions on this node. `None` if the get wants one known record.
    pub(super) fn versions_read(&self) -> Option<VersionsRead> {
        Some(VersionsRead {
            held: Held::AsHome,
            place: self.place.clone(),
            question: self.versions.as_ref()?.search.question.clone(),
            bodies: self.wanted,
            known: None,
            shows_null: true,
        })
    }

    pub(super) fn read_own_versions(&mut self, step: &mut CoordinatorStep<'_>) {
        let Some(read) = self.versions_read() else { return };
        match step.rows_mut().show_versions(&read) {
            Ok(shown) => {
                let mut shown = shown.unwrap_or_default();
                // Local bodies are not hashed like those from other nodes, because the store has verified them already.
                for (dot, body) in shown
                    .copies
                    .iter_mut()
                    .flat_map(|copy| core::mem::take(&mut copy.bodies))
                {
                    self.bodies.retain(|(other, _)| *other != dot);
                    self.bodies.push((dot, body));
                }
                self.own_digest = Some(shown.digest());
                self.add_versions(step.me(), shown);
                self.tally.set(step.me(), Vote::Yes);
            }
            Err(error) => self.note_own(step.me(), Err(error)),
        }
    }

    pub(super) fn add_versions(&mut self, node: NodeId, mut shown: VersionsHeld) {
        for copy in &mut shown.copies {
            self.add_bodies(&copy.record, core::mem::take(&mut copy.bodies));
        }
        if let Some(asked) = &mut self.versions
            && asked.answers.iter().all(|(answered, _)| *answered != node)
        {
            let ticks = shown.copies.iter().map(|copy| copy.record.tick_max());
            let highest = ticks.fold(shown.highest, Tick::max);
            asked.highest = asked.highest.max(highest);
            asked.ticks.push((node, highest));
            asked.answers.push((node, shown));
        }
    }

    /// Counts a node whose digest matched ours as if it had sent the same answer as this node.
    pub(super) fn add_same_versions(&mut self, me: NodeId, node: NodeId) {
        let mut answers = self.versions.iter().flat_map(|asked| &asked.answers);
        if let Some((_, own)) = answers.find(|(answered, _)| *answered == me) {
            self.add_versions(node, own.clone());
        }
    }

    /// Determines the version that the get returns, and keeps each node's record of that version in `copies`. `None`:
    /// the nodes must be queried again.
    pub(super) fn choose_version(&mut self, step: &mut CoordinatorStep<'_>) -> Option<VersionId> {
        let Some(asked) = &mut self.versions else {
            return Some(self.place.version);
        };
        let held = core::mem::take(&mut asked.answers);
        let version = match &held[..] {
            // Usually all nodes report the same versions, so there is nothing to merge or to confirm.
            [(_, first), others @ ..] if others.iter().all(|(_, other)| other.copies == first.copies) => {
                let top = first.copies.iter().filter_map(|copy| copy.record.rank()).max();
                top.map_or(VersionId::NULL, |rank| rank.version)
            }
            _ => self.settle_differences(step, &held)?,
        };
        self.copies.clear();
        for (node, shown) in held {
            let copy = shown.copies.into_iter().find(|copy| copy.record.version() == version);
            self.add_copy(node, copy.map(|copy| copy.record));
        }
        Some(version)
    }

    fn settle_differences(
        &mut self,
        step: &mut CoordinatorStep<'_>,
        held: &[(NodeId, VersionsHeld)],
    ) -> Option<VersionId> {
        let asked = self.versions.as_mut()?;
        let is_home = |node| self.tally.homes().any(|home| home == node);
        let mut answers = VersionAnswers::default();
        // Skip the merge of a reply that equals the first one.
        for (at, (node, shown)) in held.iter().enumerate() {
            if at == 0 || shown.copies != held[0].1.copies || !is_home(held[0].0) {
                answers.add(shown.clone(), is_home(*node));
            }
        }
        let skipped = asked.search.question.skipped.len();
        let believed = |search: &CurrentSearch| {
            search
                .candidate()
                .filter(|_| step.is_planted(Planted::NewestNameBelieved))
        };
        let version = asked.search.settle(&answers).or_else(|| believed(&asked.search));
        for removed in &asked.search.question.skipped[skipped..] {
            ReadRepairOp::spawn(step.anti_entropy_mut(), &self.place.of_version(*removed));
        }
        version
    }
}

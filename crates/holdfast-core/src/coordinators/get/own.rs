//! Reads the coordinator's own copy or hint for a get.

use crate::coordinators::CoordinatorStep;
use crate::coordinators::get::GetOp;
use crate::replica::hints::Role;
use crate::replica::parts::Parts;
use crate::replica::rows::held::Held;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::quorum::Vote;
use crate::types::record::Record;
use crate::types::storage::ReadError;

impl GetOp {
    pub(super) fn read_own_copy(&mut self, step: &mut CoordinatorStep<'_>) {
        let me = step.me();
        if self.abstains(step) {
            return self.tally.set(me, Vote::Down);
        }
        if self.versions.is_some() {
            return self.read_own_versions(step, Held::AsHome);
        }
        let read = step.rows().read_copy_and_digest(&self.place).and_then(|own| match own {
            None => Ok(None),
            Some((copy, digest)) => {
                let bodies = step.rows().read_bodies(&self.place, &copy.record, self.wanted)?;
                Ok(Some((copy.record, digest, bodies)))
            }
        });
        let own = read.map(|own| {
            own.map(|(record, digest, bodies)| {
                self.own_digest = Some(digest);
                self.bodies.retain(|(dot, _)| bodies.iter().all(|(own, _)| own != dot));
                self.bodies.extend(bodies);
                self.own = Some(record.clone());
                record
            })
        });
        self.note_own(me, own);
    }

    /// Reads this node's hint for the key. The hint counts towards R only if this node stands in for an absent home.
    pub(super) fn read_own_hint(&mut self, step: &mut CoordinatorStep<'_>) {
        let me = step.me();
        if !step.disk().trust().is_confirmed() && !step.disk().reads_in_half() {
            self.lacks_own_hint = true;
            return self.tally.set(me, Vote::Down);
        }
        if self.versions.is_some() {
            return self.read_own_versions(step, Held::AsStandIn);
        }
        let read = step.hints().read(&self.place).and_then(|hint| match hint {
            None => Ok(None),
            Some(hint) => {
                let role = Role::StandIn(hint.owed);
                let bodies = step
                    .hints()
                    .read_held_bodies(&self.place, &role, &hint.record, self.wanted)?;
                Ok(Some((hint.record, bodies)))
            }
        });
        let own = read.map(|own| {
            own.map(|(record, bodies)| {
                self.add_bodies(&record, bodies);
                record
            })
        });
        self.note_own(me, own);
    }

    pub(super) fn note_own(&mut self, me: NodeId, own: Result<Option<Record>, ReadError>) {
        match own {
            Ok(own) => {
                self.add_copy(me, own);
                self.tally.set(me, Vote::Yes);
            }
            Err(error) => {
                self.refusal = Some(error.into());
                self.lacks_own_hint = self.tally.get(me).is_none();
                self.tally.set(me, Vote::No);
            }
        }
    }
}

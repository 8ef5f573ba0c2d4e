//! Reads the coordinator's own copy for a get, if the coordinator is a home.

use crate::coordinators::CoordinatorStep;
use crate::coordinators::get::GetOp;
use crate::replica::parts::Parts;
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
            return self.read_own_versions(step);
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

    pub(super) fn note_own(&mut self, me: NodeId, own: Result<Option<Record>, ReadError>) {
        match own {
            Ok(own) => {
                self.add_copy(me, own);
                self.tally.set(me, Vote::Yes);
            }
            Err(error) => {
                self.refusal = Some(error.into());
                self.tally.set(me, Vote::No);
            }
        }
    }
}

//! Makes a page of differing records equal between this node and a comparison's peer (rule A3).
//!
//! This node first pulls what the peer has listed, and then offers the peer what still differs. A key that the peer does
//! not confirm gets a read repair. So the comparison passes a key only once it has seen equal copies.

use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::anti_entropy::comparisons::compare::CompareOp;
use crate::anti_entropy::comparisons::compare::differences::Task;
use crate::anti_entropy::pull::offer::Offer;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::fingerprint::Digest;
use crate::types::ids::NodeId;
use crate::types::place::Place;
use crate::types::storage::Space;
use crate::wire::load::Load;
use crate::wire::operation::{Progress, RESEND_MS};
use crate::wire::pull_message::PullReply;

impl CompareOp {
    pub(super) fn pull_records(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let mut listed = Vec::new();
        for (key, theirs) in self.differing.take_page() {
            match (Place::parse(&key), theirs) {
                (Some((place, _)), Some(digest)) => listed.push((place, digest)),
                (Some((place, _)), None) => self.to_offer.push(place),
                (None, _) => {}
            }
        }
        self.begin_offer(step, self.peer, step.me(), listed)
    }

    pub(super) fn offer_records(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let row_of = |place: &Place| Load::row(Space::Rows, &place.row_key());
        if let Some(suspended) = step.await_rows(self.to_offer.iter().map(row_of).collect()) {
            return suspended;
        }
        let mut own = Vec::new();
        for place in core::mem::take(&mut self.to_offer) {
            match step.rows().digest_of_row(Space::Rows, &place.row_key()) {
                Some(digest) => own.push((place, digest)),
                None => self.tasks.push_back(Task::Repair(place)),
            }
        }
        self.begin_offer(step, step.me(), self.peer, own)
    }

    fn begin_offer(
        &mut self,
        step: &mut AntiEntropyStep<'_>,
        holder: NodeId,
        home: NodeId,
        records: Vec<(Place, Digest)>,
    ) -> Progress {
        if records.is_empty() {
            return self.work(step);
        }
        (self.id, self.attempts) = (self.offer.insert(Offer::begin(step, holder, home, records)).op, 0);
        Progress::Until(step.now().after_ms(RESEND_MS))
    }

    pub(super) fn take_offer_reply(&mut self, step: &mut AntiEntropyStep<'_>, reply: PullReply) -> Progress {
        let now_us = step.now().mono_us;
        step.anti_entropy.repair.comparison_progressed(self.peer, now_us);
        let Some(records) = self.offer.as_mut().and_then(|offer| offer.take_reply(now_us, reply)) else {
            return Progress::Until(step.now().after_ms(RESEND_MS));
        };
        let was_own_pull = self.offer.take().is_some_and(|offer| offer.home == step.me());
        for (place, confirmed) in records {
            match (was_own_pull, confirmed) {
                (true, Some(_)) => {}
                (true, None) => self.to_offer.push(place),
                (false, Some(_)) => step.anti_entropy.repair.note_fetched(1),
                (false, None) => self.tasks.push_back(Task::Repair(place)),
            }
        }
        self.id = step.new_op();
        self.work(step)
    }
}

//! Pulls: a home fetches each record that it has missed once, however many members hold it (rule A3).
//!
//! A comparison or a handoff makes an [`offer`] of a page of records to the home. There a [`PullOp`] fetches them from
//! the holder, in batches that [`serve`] answers. A pull claims the keys of its batch in [`Pulls`], so no two fetch the same key.
//!
//! Offers and fetches are batches, because several messages for each key would double the traffic of small objects. A
//! fetch carries contexts, because two digests do not say which copy is newer.
//!
//! **Invariants.** A pull confirms a record only if the home has synced one with the offered digest. It resolves no
//! doubt: whatever it cannot confirm is left to a read repair, or to the delivery of the whole hint.
//!
//! **Weak**: batches use little of a link that is both fast and long. A hint that the home has already replaced is
//! still sent whole.

pub(super) mod offer;
pub(crate) mod serve;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::anti_entropy::{AntiEntropyLayer, AntiEntropyStep};
use crate::replica::parts::Parts;
use crate::replica::rows::moved::{MOVED_BYTES_MAX, PAGE_ROWS_MAX};
use crate::replica::serve::write::merge_write;
use crate::replica::step::{About, Step};
use crate::types::event::ClusterEvent;
use crate::types::fingerprint::Digest;
use crate::types::ids::NodeId;
use crate::types::place::Place;
use crate::types::storage::Space;
use crate::wire::layout_message::MovedRows;
use crate::wire::load::Load;
use crate::wire::message::{Message, OpId, repair_write};
use crate::wire::operation::{Operation, OperationEvent, Progress};
use crate::wire::pull_message::{PullReply, PullRequest};

/// The most batches that a node fetches at once from far holders, and from near ones. More would only queue on a link.
const BATCHES_MAX: usize = 4;

/// How many records the first batch of a pull requests. Later batches adapt to the size and latency of the replies.
const FIRST_BATCH_RECORDS: usize = 16;

/// How long a pull pauses while others have claimed its keys or all batches, in milliseconds.
const CLAIM_WAIT_MS: u64 = 20;

/// The time between two reports that a pull is still running, in milliseconds.
const PENDING_EVERY_MS: u64 = 500;

/// How long a member may be silent before a message counts as lost, in microseconds.
const SILENCE_US_MAX: u64 = 3_000_000;

#[derive(Default)]
pub(super) struct Pulls {
    /// The holder of each running pull, by the operation that has made the offer. A repeated offer begins no second pull.
    askers: BTreeMap<(NodeId, OpId), NodeId>,
    /// The keys that are being fetched, by the id of their pull, and whether their holder is far.
    claims: BTreeMap<OpId, (BTreeSet<Place>, bool)>,
}

/// Whether a far member's comparison should wait, because this node is pulling from that member. The comparison would
/// list and offer the records that are on their way already. A pull needs no comparison to end, so this cannot deadlock.
pub(crate) fn defers_comparison(step: &AntiEntropyStep<'_>, member: NodeId) -> bool {
    step.is_far(member) && step.anti_entropy.pulls.askers.values().any(|holder| *holder == member)
}

/// Whether a member has not answered for so long that a message was lost. Time on a link does not count (rule Z1).
fn is_overdue(step: &AntiEntropyStep<'_>, op: OpId, member: NodeId, heard_us: u64) -> bool {
    let timeout_us = SILENCE_US_MAX + step.membership().links.slack_us(member);
    step.timeouts_begin_us(op, heard_us) + timeout_us <= step.now().mono_us
}

/// Works through one offer, and answers it. If a message is lost it ends without an answer, and the offer is repeated.
struct PullOp {
    id: OpId,
    holder: NodeId,
    /// The node and operation that await the answer: the holder's comparison or handoff, or a local comparison.
    asker: (NodeId, OpId),
    offered: Vec<(Place, Digest)>,
    is_held: Vec<bool>,
    /// The indexes of the offered records that no batch has settled yet.
    waiting: BTreeSet<usize>,
    /// The indexes of the claimed records.
    batch: Vec<usize>,
    batch_records_max: usize,
    /// When the batch was asked for, and when the asker is next told that the pull runs, in monotonic microseconds.
    asked_us: Option<u64>,
    pending_due_us: u64,
}

impl PullOp {
    fn spawn(step: &mut AntiEntropyStep<'_>, holder: NodeId, asker: (NodeId, OpId), offered: Vec<(Place, Digest)>) {
        if step.anti_entropy.pulls.askers.insert(asker, holder).is_some() {
            return;
        }
        // An unconfirmed disk answers no reads, so a stand-in must keep its hints (rule H3). A full one would fetch in vain.
        let may_pull = step.disk().trust().is_confirmed() && !step.disk().is_exhausted();
        let is_home = |place: &Place| step.buckets().is_home(place.partition, place.bucket) == Some(true);
        let waiting = BTreeSet::from_iter((0..offered.len()).filter(|at| may_pull && is_home(&offered[*at].0)));
        let op = Self {
            id: step.new_op(),
            holder,
            asker,
            is_held: alloc::vec![false; offered.len()],
            offered,
            waiting,
            batch: Vec::new(),
            batch_records_max: FIRST_BATCH_RECORDS,
            asked_us: None,
            pending_due_us: step.now().after_ms(PENDING_EVERY_MS),
        };
        step.spawned.push(Box::new(op));
    }

    /// Claims the next records that no other pull is fetching, and returns whether there are any.
    fn claim_batch(&mut self, step: &mut AntiEntropyStep<'_>) -> bool {
        let (claims, is_far) = (&step.anti_entropy.pulls.claims, step.is_far(self.holder));
        if claims
            .values()
            .filter(|(_, is_other_far)| *is_other_far == is_far)
            .count()
            < BATCHES_MAX
        {
            let is_free = |at: &usize| !claims.values().any(|(keys, _)| keys.contains(&self.offered[*at].0));
            self.batch = Vec::from_iter(
                self.waiting
                    .iter()
                    .copied()
                    .filter(is_free)
                    .take(self.batch_records_max),
            );
        }
        if !self.batch.is_empty() {
            self.id = step.new_op();
            let keys = self.batch.iter().map(|at| self.offered[*at].0.clone());
            step.anti_entropy.pulls.claims.insert(self.id, (keys.collect(), is_far));
        }
        !self.batch.is_empty()
    }

    /// Asks the holder for the claimed records, except those that have arrived since the offer, or are unreadable here.
    fn fetch_batch(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let row_of = |at: &usize| Load::row(Space::Rows, &self.offered[*at].0.row_key());
        if let Some(suspended) = step.await_rows(self.batch.iter().map(row_of).collect()) {
            return suspended;
        }
        let mut wanted = Vec::new();
        for at in core::mem::take(&mut self.batch) {
            let (place, digest) = &self.offered[at];
            let own = step.rows().read_copy_and_digest(place);
            self.is_held[at] = matches!(&own, Ok(Some((_, own))) if own == digest);
            if let (Ok(own), false) = (own, self.is_held[at]) {
                wanted.push((place.clone(), own.unwrap_or_default().0.record.context().clone()));
                self.batch.push(at);
            } else {
                self.waiting.remove(&at);
            }
        }
        if wanted.is_empty() {
            return self.take_records(step, MovedRows::default());
        }
        let (op, ask) = (self.id, Box::new(PullRequest::Fetch(wanted)));
        step.send(self.holder, Message::Pull { op, ask }, About::default());
        self.asked_us = Some(step.now().mono_us);
        Progress::Until(self.pending_due_us)
    }

    /// Merges the holder's reply, and ends the batch. The records that did not fit into the reply stay waiting.
    fn take_records(&mut self, step: &mut AntiEntropyStep<'_>, fetched: MovedRows) -> Progress {
        let reply_bytes = fetched.bytes().max(1);
        let (asked_count, mut copies) = (self.batch.len(), BTreeMap::from_iter(fetched.records));
        let settled_count = asked_count.min(fetched.key_count.max(1) as usize);
        for at in core::mem::take(&mut self.batch).into_iter().take(settled_count) {
            self.waiting.remove(&at);
            let (place, digest) = &self.offered[at];
            let Some(copy) = copies.remove(place) else { continue };
            let own_digest = |step: &AntiEntropyStep<'_>| step.rows().digest_of_row(Space::Rows, &place.row_key());
            let (before, write) = (
                own_digest(step),
                repair_write(self.id, place.clone(), copy.record, copy.bodies),
            );
            let is_merged = merge_write(step.replica_mut(), self.holder, &write, 0).is_ok();
            let after = own_digest(step);
            if is_merged && after != before {
                let (of, nodes) = (place.object_key(), alloc::vec![step.me()]);
                step.tell(ClusterEvent::Repaired { of, nodes });
                step.anti_entropy.key_repairs.note_repaired();
                (step.anti_entropy.repair).note_fetched(u64::from(self.asker.0 == step.me()));
            }
            self.is_held[at] = after == Some(*digest);
        }
        // A batch grows only after a prompt reply, because a slow disk would time out with a larger one.
        let was_prompt =
            (self.asked_us.take()).is_some_and(|asked_us| step.now().mono_us < asked_us + SILENCE_US_MAX / 3);
        if settled_count < asked_count {
            self.batch_records_max = settled_count;
        } else if was_prompt {
            // The holder loads the bodies of the whole batch, so it should have no more records than fit into a reply.
            let fitting_count = (MOVED_BYTES_MAX * settled_count as u64).div_ceil(reply_bytes) as usize;
            self.batch_records_max = PAGE_ROWS_MAX.min(2 * self.batch_records_max).min(fitting_count);
        }
        step.anti_entropy.pulls.claims.remove(&self.id);
        Progress::Until(step.now().mono_us)
    }

    fn finish(&self, step: &mut AntiEntropyStep<'_>) -> Progress {
        step.anti_entropy.pulls.claims.remove(&self.id);
        step.anti_entropy.pulls.askers.remove(&self.asker);
        Progress::Done
    }

    fn answer(&self, reply: PullReply) -> Message {
        let (op, reply) = (self.asker.1, Box::new(reply));
        Message::PullReply { op, reply }
    }
}

impl Operation<AntiEntropyLayer> for PullOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn is_background(&self) -> bool {
        true
    }

    fn load(&self, _: &AntiEntropyStep<'_>, event: &OperationEvent) -> Load {
        match event {
            OperationEvent::Reply(_, Message::PullReply { reply, .. }) => match &**reply {
                PullReply::Records(fetched) => fetched.load(),
                _ => Load::NONE,
            },
            _ => Load::NONE,
        }
    }

    fn timer(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        if self.pending_due_us <= step.now().mono_us {
            self.pending_due_us = step.now().after_ms(PENDING_EVERY_MS);
            step.reply(self.asker.0, self.answer(PullReply::Pending));
        }
        let asked_us = self.asked_us;
        match asked_us {
            Some(asked_us) if is_overdue(step, self.id, self.holder, asked_us) => self.finish(step),
            Some(_) => Progress::Until(self.pending_due_us),
            None if self.waiting.is_empty() => {
                let held = core::mem::take(&mut self.is_held);
                let (seq, held) = (step.io().storage().last_write(), self.answer(PullReply::Held(held)));
                step.disk_mut().reply_when_synced(seq, self.asker.0, held);
                self.finish(step)
            }
            None if !self.batch.is_empty() || self.claim_batch(step) => self.fetch_batch(step),
            None => Progress::Until(step.now().after_ms(CLAIM_WAIT_MS)),
        }
    }

    fn reply(&mut self, step: &mut AntiEntropyStep<'_>, from: NodeId, message: Message) -> Progress {
        if let Message::PullReply { reply, .. } = message
            && let PullReply::Records(fetched) = *reply
            && from == self.holder
            && self.asked_us.is_some()
        {
            return self.take_records(step, fetched);
        }
        Progress::Unchanged
    }

    fn peer_down(&mut self, step: &mut AntiEntropyStep<'_>, node: NodeId) -> Progress {
        if node == self.holder {
            return self.finish(step);
        }
        Progress::Unchanged
    }

    fn layout_changed(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        self.finish(step)
    }
}

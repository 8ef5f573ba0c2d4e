//! Has a member read its records, small bodies and acceptor states before a layout settles that leaves too few homes to
//! rely on unread copies: only this member, or this one as the first of two members (rule U2).
//!
//! In the joint layout the members that give up their copies are still homes, so the usual repairs mend what this scan
//! finds (rules D2, C6). That is the only chance for acceptor states and the registry, which no handover offers.
//!
//! **Invariant**: the scan ends only when all damage that it has found is repaired, or every other home has been asked
//! for it in vain.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::layout_change::{CHECK_MS, LayoutLayer, LayoutStep};
use crate::replica::buckets::BucketHomes;
use crate::replica::parts::Parts;
use crate::replica::rows::moved::{HiddenRows, load_page};
use crate::replica::step::Step;
use crate::types::backoff::Backoff;
use crate::types::ids::{BucketId, NodeId, Partition};
use crate::types::place::{Place, bucket_of_row};
use crate::types::storage::{ReadError, Space};
use crate::wire::effect::{Effect, Notice};
use crate::wire::load::{KeyRows, Load};
use crate::wire::message::OpId;
use crate::wire::operation::{Operation, OperationEvent, Progress};
use crate::wire::request::WantedBodies;

/// The keyspaces of the scan, each with the rows that checking one of its keys reads. The handover reads and mends the
/// rows of uploads, whose repair needs no other home.
const SCANNED: [(Space, KeyRows); 2] = [
    (Space::Rows, KeyRows::read(WantedBodies::All)),
    (Space::Registers, KeyRows::ROUNDS),
];

/// The pauses before a page with damage is read again. They grow, because a repair may wait for a member that is down.
const RETRIES: Backoff = Backoff::new(50, 3_200);

/// Returns the filter of the scan, by partition and bucket. The keys of an unknown bucket cannot be repaired, and are
/// left to the handover.
fn must_be_read_here(homes: BucketHomes, me: NodeId) -> impl Fn(Partition, BucketId) -> bool {
    move |partition, id| {
        (homes.registry.known_n(id)).is_some_and(|n| homes.layout.leaves_last_copy_on(me, partition, n))
    }
}

pub(super) struct ReadOwnCopiesOp {
    id: OpId,
    /// The keyspace being read, as an index into [`SCANNED`], and the first key of its next page.
    at: usize,
    from: Vec<u8>,
    retries: Backoff,
}

impl ReadOwnCopiesOp {
    /// Begins the scan as the last step of filling this node, whose progress it reports as that of one more source.
    pub(super) fn spawn_if_needed(step: &mut LayoutStep<'_>) {
        if step.disk().trust().is_filling() || !step.layouts().must_read_own_copies() {
            return;
        }
        (step.work.stats.filling_from, step.work.stats.sources_left) = (Some((step.me(), 0)), 1);
        let op = Self {
            id: step.new_op(),
            at: 0,
            from: Vec::new(),
            retries: RETRIES,
        };
        step.begun.push(Box::new(op));
    }

    /// Reads the next page, and begins to repair its damage. Returns the first key of the page after it, or `None` if
    /// this page must be read again.
    fn read_page(&self, step: &mut LayoutStep<'_>, space: Space) -> Option<Vec<u8>> {
        let is_wanted = must_be_read_here(step.buckets().homes(), step.me());
        let page = step
            .rows()
            .page_of_rows(space, &self.from, HiddenRows::Skip, is_wanted)
            .ok()?;
        let (mut is_finished, mut lost) = (true, Vec::new());
        for (place, _) in page.rows.iter().filter_map(|(key, _)| Place::parse(key)) {
            if space == Space::Registers {
                step.acceptor_mut().repair_if_damaged(&place);
                continue;
            }
            match step.rows().read_whole(&place) {
                Ok(_) => {}
                Err(ReadError::Corrupt) if step.rows().is_beyond_repair(&place) => lost.push(place.object_key()),
                Err(_) => {
                    is_finished = false;
                    step.io_mut().follow_ups.read_repairs.push(place);
                }
            }
        }
        for of in lost.into_iter().filter(|_| is_finished) {
            step.emit(Effect::Notice(Notice::BeyondRepair(of)));
        }
        is_finished.then_some(page.to)
    }

    /// Whether a repair is under way that needs the other homes. A damaged block is repaired by refilling all rows (rule
    /// R3), which so few homes can no longer afford.
    fn awaits_repairs(step: &mut LayoutStep<'_>) -> bool {
        let is_wanted = must_be_read_here(step.buckets().homes(), step.me());
        step.anti_entropy_mut().prepares_to_put_rows_aside()
            || (step.acceptor().states_under_repair()).any(|place| is_wanted(place.partition, place.bucket))
    }
}

impl Operation<LayoutLayer> for ReadOwnCopiesOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn is_background(&self) -> bool {
        true
    }

    fn load(&self, step: &LayoutStep<'_>, event: &OperationEvent) -> Load {
        let (Some(scanned), OperationEvent::Timer) = (SCANNED.get(self.at), event) else {
            return Load::NONE;
        };
        let args = (step.buckets().homes(), step.me(), *scanned, self.from.clone());
        Load::scan(args, |&(ref homes, me, (space, rows), ref from), loader| {
            let keys = load_page(loader, space, from, must_be_read_here(homes.clone(), me));
            for (place, _) in keys.iter().filter_map(|key| Place::parse(key)) {
                Load::key(&place, rows).run(loader);
            }
        })
    }

    fn start(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        Progress::Until(step.now().mono_us)
    }

    fn timer(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        let Some((space, _)) = SCANNED.get(self.at) else {
            let is_waiting = Self::awaits_repairs(step);
            step.set_stalled(is_waiting);
            if is_waiting {
                return Progress::Until(step.now().after_ms(CHECK_MS));
            }
            step.layouts_mut().note_own_copies_read();
            step.work.stats.filling_from = None;
            return Progress::Done;
        };
        let next = self.read_page(step, *space);
        step.set_stalled(next.is_none());
        let Some(next) = next else {
            self.retries.fail(step.now());
            return Progress::Until(self.retries.due_us());
        };
        if let (0, Some((partition, _))) = (self.at, bucket_of_row(&next)) {
            step.work.stats.filling_from = Some((step.me(), partition.0));
        }
        (self.at, self.from, self.retries) = (self.at + usize::from(next.is_empty()), next, RETRIES);
        Progress::Until(step.now().after_ms(1))
    }

    fn layout_changed(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        step.work.stats.filling_from = None;
        Progress::Done
    }
}

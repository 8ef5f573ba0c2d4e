//! Reads a record from all members, for a write that the homes of its round cannot decide alone (rule V8).
//!
//! A majority of the homes may lack a write that stand-ins helped to acknowledge. A whole read finds it (rule M11), and the
//! next round merges it as a handoff would. The write leaves its key's queue meanwhile, because a read may wait for a
//! round (rule C5).

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::coordinators::CoordinatorStep;
use crate::coordinators::roll_call::copies_of_write;
use crate::coordinators::round::write::{RoundWrite, WholeRead};
use crate::coordinators::whole_get::{WholeGetOp, WholeReader};
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::stand_ins::host_of;
use crate::types::ids::NodeId;
use crate::wire::message::{OpId, RecordCopy};
use crate::wire::request::{Answer, Get, Put, WantedBodies};

struct PausedWrite {
    /// `None` once it is back in its queue.
    write: Option<RoundWrite>,
    begun_ms: u64,
}

impl RoundWrite {
    /// Reads the record that this write changes, and then queues the write again.
    pub(super) fn begin_whole_read(self, step: &mut CoordinatorStep<'_>) {
        let get = Get {
            settings: self.put.settings,
            key: self.put.key.clone(),
            r: None,
            bodies: WantedBodies::All,
            version: Some(self.version),
        };
        let left_ms = self.left_ms(step);
        let paused = PausedWrite {
            write: Some(self),
            begun_ms: step.now().wall_ms,
        };
        let op = WholeGetOp::new(step, paused, left_ms, &get, false);
        step.spawned.push(Box::new(op));
    }
}

impl WholeReader for PausedWrite {
    fn take_answer(&mut self, step: &mut CoordinatorStep<'_>, answer: Answer) {
        let Some(mut write) = self.write.take() else { return };
        let (copy, gap) = match answer {
            Answer::WholeGot(got, gap) => {
                let (record, bodies) = (got.record, got.bodies);
                let is_whole = gap.is_empty() || are_on_dispensable_host(step, &write.put, &gap.silent);
                (RecordCopy { record, bodies }, (!is_whole).then_some(gap.silent))
            }
            _ => (RecordCopy::default(), Some(Vec::new())),
        };
        let begun_ms = self.begun_ms;
        write.whole_read = Some(WholeRead { copy, gap, begun_ms });
        step.coordinators.rounds.waiting -= 1;
        step.queue_for_round(write);
    }

    fn keep_waiting(&self, step: &mut CoordinatorStep<'_>, op: OpId) {
        if let Some(write) = &self.write {
            write.renew_lease(step, op);
        }
    }
}

/// Whether these disks share a host that has fewer than W homes of the key. Every acknowledged write then has a copy on
/// another host (rule K6).
fn are_on_dispensable_host(step: &CoordinatorStep<'_>, put: &Put, disks: &[NodeId]) -> bool {
    let (layout, partition) = (step.layout(), step.buckets().place(&put.settings, &put.key).partition);
    let host = disks.first().and_then(|disk| host_of(layout, *disk));
    let is_there = |disk: &NodeId| host.is_some() && host_of(layout, *disk) == host;
    let homes = layout.old_homes(partition, put.settings.copies());
    !layout.is_moving_chunks()
        && disks.iter().all(is_there)
        && homes.filter(is_there).count() < copies_of_write(step, &put.settings, partition)
}

//! Loads a key's rows from disk before a write begins (rule Q5). The write changes nothing while it waits, so the
//! effect is the same as if it had arrived later.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::coordinators::forward::ForwardOp;
use crate::coordinators::put::IncomingPut;
use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::origin::Origin;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::storage::ReadError;
use crate::wire::load::{KeyChange, KeyRows, Load};
use crate::wire::message::OpId;
use crate::wire::operation::{Operation, Progress};
use crate::wire::request::{Put, PutValue, WantedBodies, WriteFault};

/// How often a write that waits for its rows checks whether the disk has stalled, in milliseconds.
const POLL_MS: u64 = 100;

/// How a write continues once its key's rows have been loaded from disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Resume {
    /// The write is routed again, because another home may have become the better coordinator.
    Route,
    /// This node coordinates the write, because no other home would, or because the write closes an upload.
    Begin,
}

struct LoadingPutOp {
    id: OpId,
    incoming: Option<IncomingPut>,
    load: Load,
    resume: Resume,
    deadline_us: u64,
}

impl CoordinatorStep<'_> {
    /// Returns the write if its key's rows are in memory. Otherwise loads the rows, and resumes the write later.
    pub(crate) fn loaded_put(&mut self, incoming: IncomingPut, resume: Resume) -> Option<IncomingPut> {
        let load = self.load_for_put(&incoming);
        if self.take_loaded(&load) {
            return Some(incoming);
        }
        let op = LoadingPutOp {
            id: self.new_op(),
            deadline_us: self.now().after_ms(u64::from(incoming.deadline_ms)),
            incoming: Some(incoming),
            load,
            resume,
        };
        self.spawned.push(Box::new(op));
        None
    }

    fn load_for_put(&self, incoming: &IncomingPut) -> Load {
        let put = &incoming.put;
        // A blind write replaces all siblings, so it reads none of their bodies.
        let is_blind = put.context.is_none()
            && !put.is_by_import()
            && self.rows().replaced_writes().find(incoming.request).is_none();
        let rows = if is_blind && matches!(put.value, PutValue::Object { .. }) {
            KeyRows::change(KeyChange::OneValue)
        } else {
            KeyRows::change(KeyChange::Any)
        };
        let rows = KeyRows {
            bodies: if is_blind {
                WantedBodies::None
            } else {
                WantedBodies::All
            },
            retried: Some(incoming.request),
            ..rows
        };
        let place = incoming.place(self);
        // For a version with an id, load every body: an earlier attempt at the put may have to be resent with its body.
        let bodies = if place.version.is_null() {
            rows.bodies
        } else {
            WantedBodies::All
        };
        let load = Load::key(&place, KeyRows { bodies, ..rows }).and(Load::multipart(&incoming.multipart));
        load.and(Load::for_current(&place, put.becomes_current()))
    }
}

/// The homes to which a client's write can be forwarded when this node's disk stalls, if one of them is up. Only in a
/// sloppy bucket, because this node must be able to take the write back if no other home executes it.
fn other_homes(step: &CoordinatorStep<'_>, incoming: &IncomingPut) -> Option<Vec<NodeId>> {
    let Put { settings, key, .. } = &incoming.put;
    let partition = step.buckets().place(settings, key).partition;
    let homes: Vec<NodeId> = step.layout().homes(partition, settings.copies()).collect();
    let is_one_up = homes.iter().any(|home| *home != step.me() && step.is_up(*home));
    (matches!(incoming.origin, Origin::Client(_)) && settings.sloppy && is_one_up).then_some(homes)
}

impl LoadingPutOp {
    /// Takes the waiting write out of this operation, and reduces its deadline to the time that is left.
    fn take(&mut self, step: &CoordinatorStep<'_>) -> Option<IncomingPut> {
        let deadline_ms = (self.deadline_us - step.now().mono_us).div_ceil(1_000) as u32;
        self.incoming.take().map(|incoming| IncomingPut {
            deadline_ms,
            ..incoming
        })
    }

    fn next_poll(&self, step: &CoordinatorStep<'_>) -> Progress {
        Progress::Until(step.now().after_ms(POLL_MS).min(self.deadline_us))
    }

    fn refuse(&self, step: &mut CoordinatorStep<'_>, fault: WriteFault) -> Progress {
        if let Some(incoming) = &self.incoming {
            incoming.refuse(step, fault);
        }
        Progress::Done
    }
}

impl Operation<CoordinatorLayer> for LoadingPutOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        step.load_for(self.id, core::mem::take(&mut self.load));
        self.next_poll(step)
    }

    fn own_loaded(&mut self, step: &mut CoordinatorStep<'_>, result: Result<(), ReadError>) -> Progress {
        if step.now().mono_us >= self.deadline_us {
            return self.timer(step);
        }
        if result.is_err() {
            step.disk_mut().note_refused();
            return self.refuse(step, WriteFault::Overloaded);
        }
        if let Some(incoming) = self.take(step) {
            match self.resume {
                Resume::Route => step.route_again(incoming),
                Resume::Begin => step.begin_put(incoming),
            }
        }
        Progress::Done
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if step.now().mono_us >= self.deadline_us {
            return self.refuse(step, WriteFault::TimedOut { needed: 1, synced: 0 });
        }
        let homes = self
            .incoming
            .as_ref()
            .filter(|_| self.resume == Resume::Route && step.is_disk_stalled());
        let Some(homes) = homes.and_then(|incoming| other_homes(step, incoming)) else {
            return self.next_poll(step);
        };
        if let Some(incoming) = self.take(step) {
            let (origin, content_ms) = (incoming.origin, incoming.content_ms);
            let op = ForwardOp::new(step, origin, incoming.into_request(), content_ms, homes);
            step.spawned.push(Box::new(op));
        }
        Progress::Done
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, _: NodeId) -> Progress {
        self.next_poll(step)
    }
}

//! The write of a version with an id: a put, a marker or a removal (rules V1 to V3, V9).
//!
//! Each version is a separate record. All attempts at one write merge in that record, so no causal context is needed to
//! deduplicate them. This file handles the rank: a put must rank above all versions that were acknowledged before it.

use crate::coordinators::CoordinatorStep;
use crate::coordinators::put::{NotBegun, OwnSibling, PutOp};
use crate::replica::parts::Parts;
use crate::replica::rows::copies::LocalCopy;
use crate::replica::serve::write::refuse_removal_of_locked;
use crate::replica::step::Step;
use crate::types::content::SiblingKind;
use crate::types::context::Context;
use crate::types::ids::{Dot, RequestId, Tick};
use crate::types::planted::Planted;
use crate::types::record::{Record, Sibling};
use crate::types::storage::ReadError;
use crate::wire::fault::write_fault;
use crate::wire::request::{PutValue, WantedBodies, WriteFault};

/// The dot of a write that takes no tick from the clock: a removal, a job's delete marker, or an imported version.
pub(crate) fn fixed_dot(step: &CoordinatorStep<'_>, value: &PutValue, request: RequestId) -> Option<Dot> {
    match value {
        PutValue::Imported(imported) if step.is_planted(Planted::CopyAtPresentTime) => Some(Dot {
            tick: Tick::from_millis(step.now().wall_ms),
            ..imported.dot(request)
        }),
        PutValue::Imported(imported) if step.is_planted(Planted::CopyAtSourceTime) => Some(Dot {
            tick: Tick::from_millis(imported.date_ms).max(imported.tick),
            ..imported.dot(request)
        }),
        PutValue::Imported(imported) => Some(imported.dot(request)),
        PutValue::Removal { version, .. } if !version.is_null() => Some(Dot::default()),
        PutValue::ExpiryMarker { above, .. } => Some(above.dot_right_above()),
        _ => None,
    }
}

impl PutOp {
    /// Writes this node's copy for the first fan-out, or continues an earlier attempt.
    pub(super) fn write_version(
        &mut self,
        step: &mut CoordinatorStep<'_>,
        before: Option<LocalCopy>,
    ) -> Result<(), NotBegun> {
        if self.is_removal() {
            let removal = self.version_record();
            if let Err(refusal) = refuse_removal_of_locked(step.replica(), &self.place, &self.role, &removal) {
                return Err(self.request.refuse(step, write_fault(refusal)));
            }
            return self.write_own(step, before, Context::new());
        }
        let answered = step.rows().replaced_writes().find(self.request.id);
        let was_answered = answered.is_some_and(|write| write.was(&self.place, &self.sibling.content));
        match before {
            Some(copy) if step.disk().trust().is_confirmed() => {
                let is_final = was_answered || copy.record.has_final_rank();
                if is_final || self.request.granted_up_to == Tick(0) {
                    self.carry_on_version(step, copy, is_final)
                } else {
                    // Write with a new tick: another home's attempt may have a higher one, and would reorder the
                    // version when it is merged later.
                    self.write_own(step, Some(copy), Context::new())
                }
            }
            None if !was_answered => self.write_own(step, None, Context::new()),
            // Only the other homes know the outcome of the earlier attempt, so we fail and let the client retry.
            _ => {
                self.fail(step, WriteFault::TimedOut { needed: 1, synced: 0 });
                Err(NotBegun::Answered)
            }
        }
    }

    /// Resends the record of an earlier attempt at this put. Unless its rank is final, it may still need a higher tick.
    fn carry_on_version(
        &mut self,
        step: &mut CoordinatorStep<'_>,
        copy: LocalCopy,
        is_final: bool,
    ) -> Result<(), NotBegun> {
        let record = copy.record;
        let bodies = step
            .hints()
            .read_held_bodies(&self.place, &self.role, &record, WantedBodies::All);
        let bodies = bodies.map_err(|_| NotBegun::Damaged)?;
        self.sibling.dot = record.shown().map_or(record.context().highest_dot(), |held| held.dot);
        self.own_context.add(self.sibling.dot);
        if is_final {
            self.write_no_more();
        } else {
            self.note_own_highest(step).map_err(|_| NotBegun::Damaged)?;
        }
        self.send_as_it_is(step, record, bodies)
    }

    const fn is_removal(&self) -> bool {
        self.request.fixed_dot.is_some() && matches!(self.sibling.content.kind, SiblingKind::Deleted)
    }

    /// A record that contains only this write.
    pub(super) fn version_record(&self) -> Record {
        if !self.is_removal() {
            return Record::of_version(self.place.version, self.own_sibling());
        }
        let mut record = Record::of_version(self.place.version, Sibling::removal(Dot::default()));
        if self.request.marks_removal {
            record.add_client_mark();
        }
        record
    }

    /// The highest dot among the key's versions on this node, if the write must end up above them.
    pub(super) fn own_highest(&self, step: &mut CoordinatorStep<'_>) -> Result<Dot, ReadError> {
        if !self.request.becomes_current {
            return Ok(Dot::default());
        }
        step.rows_mut().highest_dot_or_repair(self.role.held(), &self.place)
    }

    /// Requests another fan-out if this node has seen a version with a higher dot than that of this write.
    pub(super) fn note_own_highest(&mut self, step: &mut CoordinatorStep<'_>) -> Result<(), ReadError> {
        let highest = self.own_highest(step)?;
        if highest > self.sibling.dot {
            self.rise_above(highest.tick);
        }
        Ok(())
    }

    /// Requests another fan-out with a tick above `tick`, so that the put becomes the current version (rule V3).
    pub(super) fn rise_above(&mut self, tick: Tick) {
        self.above = self.above.max(tick);
        self.fan_out.beyond.get_or_insert_default();
    }

    /// Remembers that this put was answered, so that a retry does not raise it above versions that were written later.
    pub(super) fn remember_answer(&self, step: &mut CoordinatorStep<'_>) {
        if !self.place.version.is_null() && self.request.becomes_current {
            let OwnSibling { dot, content, .. } = &self.sibling;
            step.rows_mut()
                .remember_write(&self.place, self.request.id, *dot, content);
        }
    }
}

//! Issues the dot of a put (rules D1, D2, D4, D6).

use crate::coordinators::CoordinatorStep;
use crate::coordinators::put::{NotBegun, PutOp};
use crate::replica::parts::Parts;
use crate::replica::rows::copies::LocalCopy;
use crate::replica::step::Step;
use crate::types::context::Context;
use crate::types::ids::{ActorId, Dot, Tick};
use crate::types::invariant::invariant;
use crate::types::planted::Planted;

impl PutOp {
    /// The dot of an expiry has the highest tick that its job has read, because one more could tie with the next write
    /// and hide it. No node may issue so old a tick, so its actor is its request id.
    pub(super) fn expiry_dot(&self, step: &CoordinatorStep<'_>, read: &Context) -> Dot {
        let tick = read.tick_max().max(Tick(1));
        let tick = if step.is_planted(Planted::ExpiryAboveReadTick) {
            tick.next()
        } else {
            tick
        };
        Dot {
            actor: ActorId(self.request.id.0 as u64),
            life: tick,
            tick,
        }
    }

    /// Issues a dot above all ticks that the write has seen, unless the write has a fixed one.
    pub(super) fn new_dot(
        &mut self,
        step: &mut CoordinatorStep<'_>,
        copy: &mut LocalCopy,
        own: &mut Context,
    ) -> Result<Dot, NotBegun> {
        if let Some(dot) = self.request.fixed_dot {
            return Ok(dot);
        }
        if self.request.is_expiry {
            return Ok(self.expiry_dot(step, own));
        }
        own.cover_attempts(self.sibling.request, self.request.granted_up_to);
        let highest = self.own_highest(step).map_err(|_| NotBegun::Damaged)?;
        let seen = copy
            .record
            .tick_max()
            .max(own.tick_max())
            .max(self.above)
            .max(highest.tick)
            .max(self.request.settings.client_tick_floor());
        // A round that this home has promised does not see this write here, and must not hide it (rule C9).
        let seen = match step.acceptor().promise_for(&self.place) {
            Some(promise) if !step.is_planted(Planted::RoundHidesMissedPut) => promise.tick_above(seen),
            _ => seen,
        };
        let (local, tick) = step
            .disk_mut()
            .issue_tick(&copy.local, seen)
            .map_err(|bound| NotBegun::Bound(bound, seen))?;
        if !self.request.origin.allows(tick) {
            return Err(NotBegun::NoGoAhead(tick));
        }
        invariant!(
            step,
            tick > seen,
            "rule D4: a new dot lies above all that its write has seen"
        );
        invariant!(
            step,
            tick <= step.disk().clock().durable(),
            "rule D1: a tick lies below the bound on disk"
        );
        let actor = step.disk().identity().actor;
        invariant!(
            step,
            local.life != copy.local.life || copy.record.context().tick_of(actor, local.life).is_some(),
            "rules D2, G3: a write continues only a life that its copy remembers"
        );
        copy.local = local;
        self.sibling.content.set_date(tick, step.now().wall_ms);
        Ok(Dot {
            actor,
            life: local.life,
            tick,
        })
    }
}

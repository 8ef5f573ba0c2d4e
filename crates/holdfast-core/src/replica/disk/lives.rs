//! Which life a write belongs to (rule D2).

use crate::replica::disk::Disk;
use crate::replica::disk::clock::BoundNotDurable;
use crate::replica::step::Step;
use crate::types::ids::Tick;
use crate::types::planted::Planted;
use crate::wire::format::record::RowLocal;

impl Disk<'_> {
    /// Whether a later write of the key may belong to the life of this copy.
    pub(in crate::replica) const fn may_go_on(&self, local: &RowLocal) -> bool {
        local.life.0 > 0 && local.life_boot >= self.state.identity.unclean_boot
    }

    /// Issues a tick for a write of a key whose copy is `local`, and the life that it belongs to. A copy continues its
    /// life if that began after the last unclean start. Otherwise a new life begins with this write (rule D2). Until
    /// all members have confirmed this disk, a life from before the start is not continued either: the disk may be an
    /// old copy that lacks later ticks of that life (rule S1).
    pub(crate) fn issue_tick(&mut self, local: &RowLocal, seen: Tick) -> Result<(RowLocal, Tick), BoundNotDurable> {
        let wall_ms = self.now().wall_ms;
        if self.is_planted(Planted::LivesLeftOut) {
            let tick = self.state.clock.tick(wall_ms, seen)?;
            return Ok((
                RowLocal {
                    life: Tick(1),
                    life_boot: self.state.identity.boot,
                },
                tick,
            ));
        }
        let may_be_old = !self.state.trust.is_confirmed_by_all(self.layout().members().len());
        // Begin a new life while this disk may be an old copy, because writes then omit the key's other siblings.
        let is_old_copy = may_be_old && local.life_boot < self.state.identity.boot || !self.state.trust.is_confirmed();
        let forgot = (local.life_boot < self.state.identity.unclean_boot
            && !self.is_planted(Planted::AnswerBeforeOwnSync))
            || is_old_copy;
        if local.life == Tick(0) || forgot {
            let (life, tick) = self.state.clock.life(wall_ms, seen)?;
            return Ok((
                RowLocal {
                    life,
                    life_boot: self.state.identity.boot,
                },
                tick,
            ));
        }
        Ok((*local, self.state.clock.tick(wall_ms, seen)?))
    }
}

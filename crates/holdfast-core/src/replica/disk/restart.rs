//! When a node restarts itself because its clock was far ahead (rule S4).
//!
//! Lives that began then lie in the future, and all later ones would lie above them until that time
//! has come. A restart continues the same data under a new actor, whose lives begin in the present.
//! Until then the node leaves its writes to others.

use crate::replica::disk::Disk;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::member::facts::Trust;
use crate::wire::effect::Effect;

/// The delay between the restarts of two members, in milliseconds. One wrong time server may have misled
/// all of them, and some must be up. So they restart in the order of their ids. A restart takes a second or
/// two, and members notice up to ten seconds apart that a clock is right again.
const TURN_MS: u64 = 15_000;

impl Disk<'_> {
    /// Asks for a restart if lives lie in the future (rule S4), it is this node's turn, and all other members are up.
    pub(crate) fn judge_lives(&mut self) {
        let helps = self.state.clock.is_stuck_ahead(self.now().wall_ms)
            && self.membership().gossip.is_clock_confirmed(self.io().clock);
        if !helps || !self.are_others_sound() {
            self.state.stuck_ahead_since_us = None;
            return;
        }
        let since_us = *self.state.stuck_ahead_since_us.get_or_insert(self.now().mono_us);
        let before_me = self.others().filter(|other| *other < self.me()).count() as u64;
        if self.now().mono_us >= since_us.saturating_add(before_me * TURN_MS * 1_000) {
            self.emit(Effect::StartAgain);
        }
    }

    fn others(&self) -> impl Iterator<Item = NodeId> {
        let members = self.layout().members().iter().map(|member| member.id);
        members.filter(|member| *member != self.me())
    }

    fn are_others_sound(&self) -> bool {
        self.others().all(|other| {
            let facts = self.membership().gossip.facts_of(other);
            self.is_up(other) && facts.is_some_and(|facts| facts.trust == Trust::Sound)
        })
    }
}

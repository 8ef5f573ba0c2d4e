//! Decides which home gets a forwarded write next, how long to wait for it, and which ticks earlier
//! homes may have used (rules Q1, D7). This is bookkeeping only. Members use it for keys of which
//! they are no home, gateways for every write.
//!
//! A home asks for a go-ahead before it begins. The next home is told the highest tick that was
//! granted so far, so that its sibling covers what earlier homes may have written. Otherwise such a
//! sibling would stay beside whatever replaces the write later, and perhaps above it.

use alloc::collections::VecDeque;

use crate::types::ids::{NodeId, Tick};
use crate::types::time::Now;

/// A home that has not asked for a go-ahead after this long is passed over, in milliseconds. It has
/// not begun, so trying another one costs no second coordinator. The time is doubled in each lap
/// through all homes.
const GO_AHEAD_WAIT_MS: u64 = 300;

/// A home with a go-ahead that has not answered after this long counts as stuck, and the next one is
/// tried, in milliseconds. A write may need two fan-outs on slow disks, and trying another home early
/// costs a second coordinator.
pub(crate) const NEXT_HOME_MS: u64 = 2_000;

/// A home that keeps renewing its go-ahead is given up after this long, in microseconds: another one
/// may reach nodes that it cannot reach.
const RENEWED_WAIT_US_MAX: u64 = 6_000_000;

/// Which home has the write, and which ones are left.
#[derive(Debug)]
pub(crate) struct ForwardAttempt {
    /// Homes to try, best first. Those that were tried come after the others.
    candidates: VecDeque<NodeId>,
    current: Option<NodeId>,
    /// Homes not asked yet in this lap.
    untried: usize,
    /// The last home that was asked has refused.
    was_refused: bool,
    /// How often all homes have been asked.
    laps: u32,
    /// How often any home was asked. After the first time, nobody can say that nothing has changed.
    asked: usize,
    deadline_us: u64,
    /// The highest tick that was granted to any home.
    granted_up_to: Tick,
    /// The same without the current home.
    granted_before: Tick,
    /// The go-ahead of the current home ends at this monotonic time, in microseconds. No other home is
    /// tried before. 0: it has none.
    go_ahead_until_us: u64,
    /// When the current home was asked.
    asked_us: u64,
    /// When the next home is tried.
    until_us: u64,
}

impl ForwardAttempt {
    /// An attempt with these homes, best first, until the deadline.
    pub(crate) fn new(candidates: VecDeque<NodeId>, deadline_us: u64) -> Self {
        Self {
            untried: candidates.len(),
            was_refused: false,
            laps: 0,
            candidates,
            current: None,
            asked: 0,
            deadline_us,
            granted_up_to: Tick(0),
            granted_before: Tick(0),
            go_ahead_until_us: 0,
            asked_us: 0,
            until_us: 0,
        }
    }

    /// Notes that the write may have begun already, and may have been written up to this tick.
    pub(crate) fn after_earlier_attempts(mut self, may_have_begun: bool, granted_up_to: Tick) -> Self {
        self.asked = usize::from(may_have_begun);
        self.granted_up_to = granted_up_to;
        self
    }

    /// Chooses the home to ask now: the best one that is up, unresponsive ones last. But after a
    /// refusal, a home that was not asked yet is the better hope. `None`: none is up.
    pub(crate) fn next(
        &mut self,
        now: Now,
        is_up: impl Fn(NodeId) -> bool,
        is_unresponsive: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        self.leave_current();
        let homes = self.candidates.iter().enumerate();
        let up = homes.filter(|(_, home)| is_up(**home));
        let is_asked_in_vain = |at: usize| self.was_refused && at >= self.untried;
        let (at, _) = up.min_by_key(|(at, home)| (is_asked_in_vain(*at), is_unresponsive(**home)))?;
        self.was_refused = false;
        let home = self.candidates.remove(at)?;
        self.current = Some(home);
        self.go_ahead_until_us = 0;
        self.granted_before = self.granted_up_to;
        self.asked_us = now.mono_us;
        self.asked += 1;
        if self.untried == 0 {
            self.laps += 1;
            self.untried = self.candidates.len() + 1;
        }
        self.untried -= 1;
        let wait_ms = (GO_AHEAD_WAIT_MS << self.laps.min(8)).min(NEXT_HOME_MS);
        self.wait_until(now.after_ms(wait_ms));
        Some(home)
    }

    /// Takes the write from the current home, which becomes the last candidate.
    pub(crate) fn leave_current(&mut self) {
        self.candidates.extend(self.current.take());
    }

    fn wait_until(&mut self, until_us: u64) {
        self.until_us = until_us.min(self.deadline_us);
    }

    /// Waits this long for the current home, because its request needs no go-ahead.
    pub(crate) fn wait_ms(&mut self, now: Now, ms: u64) {
        self.wait_until(now.after_ms(ms));
    }

    /// Decides on a request for a go-ahead up to this tick. Only the current home gets one, counted
    /// from now. While it renews its go-ahead it is not stuck, and a second coordinator would cost a
    /// second sibling.
    pub(crate) fn go_ahead_requested(&mut self, now: Now, by: NodeId, up_to: Tick) -> bool {
        let is_granted = self.current == Some(by) && now.mono_us < self.asked_us.saturating_add(RENEWED_WAIT_US_MAX);
        if is_granted {
            self.go_ahead_until_us = now.after_ms(NEXT_HOME_MS);
            self.granted_up_to = self.granted_up_to.max(up_to);
            self.wait_until(self.go_ahead_until_us);
        }
        is_granted
    }

    /// Notes that the current home has changed nothing, so its ticks need not be covered.
    pub(crate) fn refused(&mut self) {
        (self.granted_up_to, self.was_refused) = (self.granted_before, true);
    }

    pub(crate) const fn was_refused(&self) -> bool {
        self.was_refused
    }

    /// Whether the next home must be tried because the connection to this member is lost. Not while
    /// the member has a go-ahead: it may be writing, though it can no longer say so.
    pub(crate) fn has_lost_home(&self, now: Now, node: NodeId) -> bool {
        self.current == Some(node) && self.go_ahead_until_us <= now.mono_us
    }

    /// The home that has the write.
    pub(crate) const fn current(&self) -> Option<NodeId> {
        self.current
    }

    /// The home that has the write, if it has not asked for a go-ahead.
    pub(crate) fn unleased(&self) -> Option<NodeId> {
        self.current.filter(|_| self.go_ahead_until_us == 0)
    }

    /// All other homes, tried ones included.
    pub(crate) fn candidates(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.candidates.iter().copied()
    }

    /// Whether some homes have not been asked in this lap.
    pub(crate) const fn has_untried(&self) -> bool {
        self.untried > 0
    }

    /// How often all homes were asked before this lap.
    pub(crate) const fn laps(&self) -> u32 {
        self.laps
    }

    /// Whether all homes have been asked this often.
    pub(crate) const fn has_tried_all(&self, times: u32) -> bool {
        self.untried == 0 && self.laps + 1 >= times
    }

    /// How often any home was asked.
    pub(crate) const fn asked(&self) -> usize {
        self.asked
    }

    /// When the current home was asked, in monotonic microseconds.
    pub(crate) const fn asked_us(&self) -> u64 {
        self.asked_us
    }

    /// The highest tick that was granted to any home.
    pub(crate) const fn granted_up_to(&self) -> Tick {
        self.granted_up_to
    }

    /// When the wait for the current home ends.
    pub(crate) const fn until_us(&self) -> u64 {
        self.until_us
    }

    /// When the whole attempt ends.
    pub(crate) const fn deadline_us(&self) -> u64 {
        self.deadline_us
    }
}

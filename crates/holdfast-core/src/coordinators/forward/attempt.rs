//! Decides which home gets a forwarded write next, how long to wait for that home, and which ticks earlier homes may
//! have used (rules Q1, D7). Members use this for keys of which they are not a home, gateways for every write.
//!
//! A home asks for a go-ahead before it begins. The next home is sent the highest tick granted so far, so that its
//! sibling supersedes whatever earlier homes have written. Otherwise an earlier attempt would survive later overwrites
//! as a sibling, and might even rank above them.

use alloc::collections::VecDeque;

use crate::types::ids::{NodeId, Tick};
use crate::types::time::Now;
use crate::wire::request::{Request, WriteFault};

/// A home that has not requested a go-ahead within this many milliseconds is skipped. It has not begun the write, so
/// trying another home adds no second coordinator. The timeout doubles with each lap through all homes.
const GO_AHEAD_WAIT_MS: u64 = 300;

/// How long the forwarding node waits for a home with a go-ahead before it tries the next home, in milliseconds. The
/// wait is long because a write may need two fan-outs on slow disks, and a second coordinator is costly.
pub(crate) const NEXT_HOME_MS: u64 = 2_000;

/// A home that keeps renewing its go-ahead is abandoned after this many microseconds, because another home may reach
/// nodes that the current one cannot.
const RENEWED_WAIT_US_MAX: u64 = 6_000_000;

/// Tracks which home currently has a forwarded write, and which homes remain to be tried.
#[derive(Debug)]
pub(crate) struct ForwardAttempt {
    /// The homes to forward to, best first. A home that has been tried moves to the end.
    candidates: VecDeque<NodeId>,
    current: Option<NodeId>,
    /// How many homes have not been tried yet in the current lap through all homes.
    untried: usize,
    /// Whether the home that was tried last has refused the write.
    was_refused: bool,
    /// How many times a home has refused the write without changing anything.
    refusals: usize,
    /// How many complete laps through all homes precede the current one.
    laps: u32,
    /// How often the write was forwarded. Once it was, an error can no longer promise that nothing has changed.
    asked: usize,
    deadline_us: u64,
    /// The highest tick that any go-ahead for this write has allowed.
    granted_up_to: Tick,
    /// The highest tick that go-aheads have allowed to the homes that got this write before the current one.
    granted_before: Tick,
    /// When the current home's go-ahead ends, in monotonic microseconds, or 0 if the home has none. No other home is
    /// tried before that time.
    go_ahead_until_us: u64,
    /// When the write was forwarded to the current home.
    asked_us: u64,
    /// When the wait for the current home times out, and the next home is tried.
    until_us: u64,
}

impl ForwardAttempt {
    /// Prepares to forward a write to `candidates`, best first, until the deadline.
    pub(crate) fn new(candidates: VecDeque<NodeId>, deadline_us: u64) -> Self {
        Self {
            untried: candidates.len(),
            was_refused: false,
            refusals: 0,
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

    /// Records that earlier attempts may have begun the write, with ticks up to `granted_up_to`.
    pub(crate) fn after_earlier_attempts(mut self, may_have_begun: bool, granted_up_to: Tick) -> Self {
        self.asked = usize::from(may_have_begun);
        self.granted_up_to = granted_up_to;
        self
    }

    /// Chooses the next home to forward to: the best one that is up, with unresponsive homes last. After a refusal, an
    /// untried home is preferred even if it is unresponsive. `None`: no home is up.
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

    /// Stops waiting for the current home, and moves that home to the end of the candidates.
    pub(crate) fn leave_current(&mut self) {
        self.candidates.extend(self.current.take());
    }

    fn wait_until(&mut self, until_us: u64) {
        self.until_us = until_us.min(self.deadline_us);
    }

    pub(crate) fn wait_longer_us(&mut self, added_us: u64) {
        self.wait_until(self.until_us.saturating_add(added_us));
    }

    /// Sets the timeout for the current home explicitly, for a request that needs no go-ahead.
    pub(crate) fn wait_ms(&mut self, now: Now, ms: u64) {
        self.wait_until(now.after_ms(ms));
    }

    /// Grants or denies a go-ahead for ticks up to `up_to`, valid from now. Only the current home gets one. A home that
    /// renews its go-ahead is not stuck, and a second coordinator would create a second sibling.
    pub(crate) fn go_ahead_requested(&mut self, now: Now, by: NodeId, up_to: Tick) -> bool {
        let is_granted = self.current == Some(by) && now.mono_us < self.asked_us.saturating_add(RENEWED_WAIT_US_MAX);
        if is_granted {
            self.go_ahead_until_us = now.after_ms(NEXT_HOME_MS);
            self.granted_up_to = self.granted_up_to.max(up_to);
            self.wait_until(self.go_ahead_until_us);
        }
        is_granted
    }

    /// Records that the current home refused the write and stored nothing, so the next home has nothing to supersede.
    pub(crate) fn refused(&mut self) {
        (self.granted_up_to, self.was_refused) = (self.granted_before, true);
        self.refusals += 1;
    }

    /// Whether the current home's refusal is final (rule D7). If another home would likely repeat it, and might outlast the
    /// deadline, the client is better served by the reason than by a timeout.
    pub(crate) fn is_final_refusal(
        &self,
        now: Now,
        request: &Request,
        fault: &WriteFault,
        is_up: impl Fn(NodeId) -> bool,
    ) -> bool {
        let is_likely_repeated = match fault {
            // Every other home would refuse the write for the same reason.
            WriteFault::Unmet(_)
            | WriteFault::RequestIdReused
            | WriteFault::NeedsUpgrade
            | WriteFault::BucketDeleting
            | WriteFault::BucketDeleted
            | WriteFault::SettingsChanged => return true,
            WriteFault::NoSuchUpload if request.reads_upload_by_quorum() => return true,
            // Fewer homes than a quorum were read, and they may have missed the upload or its object.
            WriteFault::NoSuchUpload => self.refusals > 1,
            // A whole read has a gap (rule V8), and the forwarding node misses the same members.
            WriteFault::Unavailable {
                needed: 1,
                reached: 0,
                down,
            } => {
                matches!(request, Request::Put(put) if put.needs_round())
                    && !down.is_empty()
                    && !down.iter().copied().any(is_up)
            }
            _ => false,
        };
        // An attempt that succeeds takes about twice as long as one that is refused, because it also accepts and commits.
        is_likely_repeated && now.mono_us + 2 * now.mono_us.saturating_sub(self.asked_us) > self.deadline_us
    }

    pub(crate) const fn refusals(&self) -> usize {
        self.refusals
    }

    pub(crate) const fn was_refused(&self) -> bool {
        self.was_refused
    }

    /// Whether losing the connection to `node` means that the write must go to the next home. That is not so while
    /// `node` has a go-ahead, because it may still be writing.
    pub(crate) fn has_lost_home(&self, now: Now, node: NodeId) -> bool {
        self.current == Some(node) && self.go_ahead_until_us <= now.mono_us
    }

    /// The home to which the write is currently forwarded.
    pub(crate) const fn current(&self) -> Option<NodeId> {
        self.current
    }

    /// The home to which the write is currently forwarded, unless that home has been granted a go-ahead.
    pub(crate) fn home_without_go_ahead(&self) -> Option<NodeId> {
        self.current.filter(|_| self.go_ahead_until_us == 0)
    }

    /// All homes except the current one, including those that were tried already.
    pub(crate) fn candidates(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.candidates.iter().copied()
    }

    /// Whether some homes have not been tried in the current lap through all homes.
    pub(crate) const fn has_untried(&self) -> bool {
        self.untried > 0
    }

    /// How many complete laps through all homes precede the current one.
    pub(crate) const fn laps(&self) -> u32 {
        self.laps
    }

    /// Whether the write has been forwarded to every home `times` times.
    pub(crate) const fn has_tried_all(&self, times: u32) -> bool {
        self.untried == 0 && self.laps + 1 >= times
    }

    /// How often the write has been forwarded, to any home.
    pub(crate) const fn asked(&self) -> usize {
        self.asked
    }

    /// When the write was forwarded to the current home, in monotonic microseconds.
    pub(crate) const fn asked_us(&self) -> u64 {
        self.asked_us
    }

    /// The highest tick that any go-ahead for this write has allowed.
    pub(crate) const fn granted_up_to(&self) -> Tick {
        self.granted_up_to
    }

    /// When the forwarded write times out at the current home.
    pub(crate) const fn until_us(&self) -> u64 {
        self.until_us
    }

    pub(crate) const fn deadline_us(&self) -> u64 {
        self.deadline_us
    }
}

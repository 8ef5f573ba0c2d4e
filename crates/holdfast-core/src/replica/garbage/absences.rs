//! Remembers for each member when a sibling may have been written that only this member holds (rule X1).
//!
//! A retry, a second fan-out or another completion gives a body a second sibling. If that lies only on an absent member, nothing
//! covers it, and it would return without its chunks. It can have been written only between the last comparison with that
//! member and its departure. The bodies of that period therefore wait for the member, and all others need not.
//!
//! **Weak**: the period is judged by ticks and wall clocks, so it relies on rule S4. A member that returns and leaves again
//! before a comparison counts extends the period over its whole absence. No comparison counts while any member holds hints.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::replica::garbage::Garbage;
use crate::replica::step::Step;
use crate::types::ids::{Dot, NodeId, Tick};
use crate::types::planted::Planted;
use crate::types::storage::{Batch, Space, WriteSeq};
use crate::wire::format::rows::{decode, encode};

/// The prefix of the rows in [`Space::Meta`] that store each member's [`Contact`].
const CONTACT_PREFIX: &[u8] = b"contact/";

/// When this node last compared with a member, and when that member left. Times are in Unix milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Contact {
    /// The time up to which this node has all siblings that the member held, or what has replaced them.
    pub(crate) compared_ms: u64,
    /// A time at or after this node last heard from the absent member, or `None` if it is not known to be absent.
    pub(crate) left_ms: Option<u64>,
}

/// The recent writes of chunked bodies, which make a new comparison with each member necessary (rule X1).
#[derive(Clone, Debug, Default)]
pub(super) struct RecentBodies {
    /// When this node last stored a sibling with chunks, or that sibling's tick if it is later, in Unix milliseconds.
    last_ms: u64,
    /// The completions of uploads that each member has announced lately, oldest first, one entry for each commit span.
    completions: BTreeMap<NodeId, Vec<LateCompletions>>,
    /// When all attempts to commit the last body have ended and comparisons are due, in monotonic microseconds.
    pub(super) compare_us: Option<u64>,
}

/// Late completions of uploads, which may give old bodies another sibling. Times are in Unix milliseconds.
#[derive(Clone, Copy, Debug)]
struct LateCompletions {
    /// When the first of these upload completions was announced. All have ended two commit spans (rule X1) later.
    first_ms: u64,
    /// When the oldest of the completed uploads was created.
    created_ms: u64,
}

/// The most entries of late completions for one member; further ones are merged into the last. They pile up only while
/// no comparison with that member counts.
const COMPLETIONS_MAX: usize = 8;

fn contact_key(member: NodeId) -> Vec<u8> {
    [CONTACT_PREFIX, &member.0.to_be_bytes()].concat()
}

impl Garbage<'_> {
    /// Reads a member's stored [`Contact`]. A missing or damaged row means never compared, as the disk may be new.
    pub(crate) fn contact(&self, member: NodeId) -> Contact {
        let row = self.disk().read_meta(&contact_key(member)).ok().flatten();
        let (compared_ms, left_ms) = row.and_then(|row| decode("contact", &row).ok()).unwrap_or_default();
        Contact { compared_ms, left_ms }
    }

    fn change_contact(&mut self, member: NodeId, change: impl FnOnce(&mut Contact)) -> WriteSeq {
        let (before, mut batch) = (self.contact(member), Batch::default());
        let mut after = before;
        change(&mut after);
        if before != after {
            let row = encode(&(after.compared_ms, after.left_ms), 17);
            batch.put(Space::Meta, contact_key(member), row);
        }
        self.disk_mut().write_changes(batch)
    }

    /// Notes that the member itself has reached this node, and returns when it had left, if it was absent. Gossip
    /// through other members does not count, because each restart would then move the time of departure.
    pub(crate) fn member_heard(&mut self, member: NodeId) -> Option<u64> {
        let left_ms = self.contact(member).left_ms;
        if left_ms.is_some() {
            self.change_contact(member, |contact| contact.left_ms = None);
        }
        if self.membership().gossip.is_down(member) {
            self.member_left(member);
        }
        left_ms
    }

    /// Notes that gossip reports a member as down. The departure is dated no earlier than the last stored body, whose
    /// tick may be ahead of the clock, so that this body does not look newer than the departure.
    pub(crate) fn member_left(&mut self, member: NodeId) {
        let left_ms = self.now().wall_ms.max(self.state.recent.last_ms);
        self.change_contact(member, |contact| contact.left_ms = contact.left_ms.or(Some(left_ms)));
    }

    /// Schedules comparisons for the time when no retry can give this newly stored body a further sibling.
    pub(super) fn body_stored(&mut self, tick: Tick) {
        self.plan_comparisons(tick.millis(), self.config().commit_span_ms());
    }

    fn plan_comparisons(&mut self, body_ms: u64, after_ms: u64) {
        let (now, recent) = (self.now(), &mut self.state.recent);
        recent.last_ms = recent.last_ms.max(now.wall_ms).max(body_ms);
        recent.compare_us = recent.compare_us.max(Some(now.after_ms(after_ms + after_ms / 16)));
    }

    /// Whether to compare with the members now, because writes of chunked bodies have paused. Returns true only once.
    pub(crate) fn take_due_comparisons(&mut self) -> bool {
        let now_us = self.now().mono_us;
        self.state.recent.compare_us.take_if(|at_us| *at_us <= now_us).is_some()
    }

    /// Whether the collection of some body on this disk would have to wait for the member if that left now. If not, no
    /// comparison is recorded, so an idle node writes nothing.
    pub(crate) fn lacks_comparison(&self, member: NodeId) -> bool {
        // Only a first start knows that no body was stored. After a restart, assume one at the time of the start.
        if self.state.recent.last_ms == 0 && self.disk().identity().boot <= 1 {
            return false;
        }
        let last_ms = self.state.recent.last_ms.max(self.config().started_ms);
        let needed_ms = last_ms.saturating_add(self.config().commit_span_ms());
        member != self.me() && self.contact(member).compared_ms <= needed_ms
    }

    /// Notes that this node has all siblings that a member held at `as_of_ms`, except those of the uploads that it was
    /// completing then. A restart forgets those uploads, so no comparison counts for a commit span after it.
    pub(crate) fn note_compared(&mut self, member: NodeId, as_of_ms: u64) {
        let span_ms = self.config().commit_span_ms();
        if as_of_ms <= self.config().started_ms.saturating_add(span_ms) || self.disk().refuses_deletions() {
            return;
        }
        let completions = self.state.recent.completions.entry(member).or_default();
        completions.retain(|late| as_of_ms <= late.first_ms.saturating_add(2 * span_ms));
        let compared_ms = completions.iter().map(|late| late.created_ms).fold(as_of_ms, u64::min);
        self.change_contact(member, |contact| contact.compared_ms = compared_ms);
    }

    /// Notes that a member completes an upload, which a client may repeat at any time. That can give the body another
    /// sibling, so the comparisons since the upload began no longer count. Returns the batch to wait for.
    pub(crate) fn completion_announced(&mut self, member: NodeId, created_ms: u64) -> WriteSeq {
        let (now, span_ms) = (self.now(), self.config().commit_span_ms());
        self.plan_comparisons(now.wall_ms, 2 * span_ms);
        let completions = self.state.recent.completions.entry(member).or_default();
        let is_full = completions.len() >= COMPLETIONS_MAX;
        let last = completions.pop_if(|last| is_full || now.wall_ms < last.first_ms.saturating_add(span_ms));
        completions.push(LateCompletions {
            first_ms: last.filter(|_| !is_full).map_or(now.wall_ms, |last| last.first_ms),
            created_ms: last.map_or(created_ms, |last| last.created_ms.min(created_ms)),
        });
        self.change_contact(member, |contact| {
            contact.compared_ms = contact.compared_ms.min(created_ms);
        })
    }
}

impl Contact {
    /// Whether the last comparison with the member has revealed every other sibling with the same body as `dot`. An
    /// imported sibling has no date in its tick, and needs none: its other attempts lose against whatever replaces it
    /// (rules M2, V2).
    pub(crate) fn has_compared(self, dot: Dot, span_ms: u64, planted: Option<Planted>) -> bool {
        dot.is_imported()
            || dot.tick.millis().saturating_add(span_ms) < self.compared_ms
            || Planted::DepartureIgnored.is(planted) && !self.had_left(dot.tick.millis(), span_ms)
    }

    /// Whether the member went down over `span_ms` before `at_ms`, and so cannot know the writes of that time.
    pub(crate) fn had_left(self, at_ms: u64, span_ms: u64) -> bool {
        self.left_ms
            .is_some_and(|left_ms| left_ms.saturating_add(span_ms) < at_ms)
    }
}

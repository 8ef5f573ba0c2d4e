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

/// The rows of [`Space::Meta`] with this prefix hold the contacts.
const CONTACT_PREFIX: &[u8] = b"contact/";

/// What this node remembers of a member. Times are in Unix milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Contact {
    /// This node has all siblings that the member held at this time, or what has replaced them.
    pub(crate) compared_ms: u64,
    /// When this node last heard of the member, or later. `None`: the member is not known to be absent.
    pub(crate) left_ms: Option<u64>,
}

/// What makes a new comparison necessary in this run.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentBodies {
    /// When this node last stored a sibling with chunks, or that sibling's tick if it is later, in Unix milliseconds.
    last_ms: u64,
    /// The completions that each member has announced lately, oldest first. One entry stands for those of a commit span.
    completions: BTreeMap<NodeId, Vec<LateCompletions>>,
    /// When the commit span of the last body ends, in monotonic microseconds.
    pub(super) compare_us: Option<u64>,
}

/// Completions that may give old bodies another sibling. Times are in Unix milliseconds.
#[derive(Clone, Copy, Debug)]
struct LateCompletions {
    /// When the first of them was announced. All have ended two commit spans later.
    first_ms: u64,
    /// When the oldest of their uploads was created.
    created_ms: u64,
}

/// Further entries for one member are merged into the last. They arise only while no comparison with it counts.
const COMPLETIONS_MAX: usize = 8;

fn contact_key(member: NodeId) -> Vec<u8> {
    [CONTACT_PREFIX, &member.0.to_be_bytes()].concat()
}

impl Garbage<'_> {
    /// A disk that has no such row, or a damaged one, has compared nothing. It may have replaced a disk that knew better.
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

    /// Notes that the member itself has reached this node. Hearsay does not count, because each restart would then move the
    /// departure. Returns when the member had left, if it was absent.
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

    /// Notes that gossip holds a member down. A tick may be ahead of the clock, and its body must not look new for that.
    pub(crate) fn member_left(&mut self, member: NodeId) {
        let left_ms = self.now().wall_ms.max(self.state.recent.last_ms);
        self.change_contact(member, |contact| contact.left_ms = contact.left_ms.or(Some(left_ms)));
    }

    /// Plans comparisons for the time when no further sibling can name this body.
    pub(super) fn body_stored(&mut self, tick: Tick) {
        self.plan_comparisons(tick.millis(), self.config().commit_span_ms());
    }

    fn plan_comparisons(&mut self, body_ms: u64, after_ms: u64) {
        let (now, recent) = (self.now(), &mut self.state.recent);
        recent.last_ms = recent.last_ms.max(now.wall_ms).max(body_ms);
        recent.compare_us = recent.compare_us.max(Some(now.after_ms(after_ms + after_ms / 16)));
    }

    /// Whether those comparisons are due. The answer is true only once.
    pub(crate) fn take_due_comparisons(&mut self) -> bool {
        let now_us = self.now().mono_us;
        self.state.recent.compare_us.take_if(|at_us| *at_us <= now_us).is_some()
    }

    /// Whether some body on this disk would wait for the member if that left now. An idle node writes nothing otherwise.
    pub(crate) fn lacks_comparison(&self, member: NodeId) -> bool {
        // An earlier run may have stored a body until the start of this one.
        if self.state.recent.last_ms == 0 && self.disk().identity().boot <= 1 {
            return false;
        }
        let last_ms = self.state.recent.last_ms.max(self.config().started_ms);
        let needed_ms = last_ms.saturating_add(self.config().commit_span_ms());
        member != self.me() && self.contact(member).compared_ms <= needed_ms
    }

    /// Notes that this node has all siblings that a member held at that time. That says nothing about the uploads that it was
    /// completing then. This node forgets those at a restart, so no comparison counts for a commit span.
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

    /// A member completes an upload that may have been completed long ago, which a client can ask for at any time. That can give
    /// the body another sibling, so the comparisons since the upload began no longer count. Returns the batch to wait for.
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
    /// Whether the last comparison has shown every other sibling with the body of this one. An imported sibling has no date
    /// in its tick, and needs none: its other attempts lose against whatever replaces it (rules M2, V2).
    pub(crate) fn has_compared(self, dot: Dot, span_ms: u64, planted: Option<Planted>) -> bool {
        dot.is_imported()
            || dot.tick.millis().saturating_add(span_ms) < self.compared_ms
            || Planted::DepartureIgnored.is(planted) && !self.had_left(dot.tick.millis(), span_ms)
    }

    /// Whether the member had left before anything could name what was written at this time.
    pub(crate) fn had_left(self, at_ms: u64, span_ms: u64) -> bool {
        self.left_ms
            .is_some_and(|left_ms| left_ms.saturating_add(span_ms) < at_ms)
    }
}

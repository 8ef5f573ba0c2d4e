//! Which notes of garbage this node collects now, and whom it asks about them (rule D10).

use alloc::vec::Vec;

use crate::gc::GcStep;
use crate::gc::requests::homes_to_ask;
use crate::registry::N_DEFAULT;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::garbage::GarbageBody;
use crate::types::ids::NodeId;
use crate::types::place::Place;

/// A home lets at most this many earlier homes of the preference list begin before it. For each of
/// them it waits as long as two gates take.
const EARLIER_HOMES_MAX: usize = 2;

/// How many homes the key of this garbage has, and which nodes to ask. A node that did not know the
/// bucket yet may have taken it to have the default number of homes, so at least that many are
/// asked.
pub(super) fn homes_of_garbage(step: &GcStep<'_>, place: &Place, body: &GarbageBody) -> (u8, Vec<NodeId>) {
    if body.homes == 0 {
        return (u8::MAX, homes_to_ask(step, place));
    }
    let Some(bucket) = step.buckets().registry().bucket_by_id(place.bucket) else {
        // If a release before 0.4.0 has used the bucket's name again, its rows may lie on more homes than the note says.
        return (body.homes, homes_to_ask(step, place));
    };
    let n = bucket.settings.n;
    let asked = step
        .layout()
        .n_of(place.copies(n))
        .into_iter()
        .fold(body.homes.max(N_DEFAULT), u8::max);
    (n, step.layout().homes(place.partition, asked).collect())
}

/// The times, in Unix milliseconds, up to which one collection takes notes.
#[derive(Clone, Copy)]
pub(super) struct DueTimes {
    /// Readers have had their time with what was noted until then.
    waited_ms: u64,
    /// When an operator asked to free space.
    asked_ms: Option<u64>,
}

impl DueTimes {
    pub(super) fn now(step: &GcStep<'_>) -> Self {
        let now = step.now();
        let ago_ms = |asked_us: u64| now.mono_us.saturating_sub(asked_us) / 1_000;
        Self {
            waited_ms: now.wall_ms.saturating_sub(step.config().dead_wait_ms),
            asked_ms: step
                .gc
                .free_asked_us
                .map(|asked_us| now.wall_ms.saturating_sub(ago_ms(asked_us))),
        }
    }

    /// No later note is due.
    pub(super) fn latest_ms(self) -> u64 {
        self.waited_ms.max(self.asked_ms.unwrap_or(0))
    }

    /// Whether it is this node's turn to collect a note whose key has these homes.
    pub(super) fn is_due(self, step: &GcStep<'_>, body: &GarbageBody, homes: &[NodeId]) -> bool {
        // The operator may not have asked an earlier home, so this one does not wait for it. Tombstones
        // keep their time, because they take hardly any space.
        if Some(body.since_ms) <= self.asked_ms && !body.manifest.parts.is_empty() {
            return true;
        }
        let behind = homes.iter().position(|home| *home == step.me()).unwrap_or(0);
        let later_ms = 2 * step.config().gate_ms() * behind.min(EARLIER_HOMES_MAX) as u64;
        body.since_ms.saturating_add(later_ms) <= self.waited_ms
    }
}

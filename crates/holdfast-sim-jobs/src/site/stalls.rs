//! Delays writes between a backend and its core, as an overloaded machine would. This widens read-then-write races.

use std::time::Duration;

use holdfast_core::wire::request::{PutValue, Request};
use holdfast_sim::rng::Rng;

use crate::system;

/// Short stalls end near multiples of this period, so that stalled writes race instead of finishing in their order.
const SHORT_PERIOD_MS: u64 = 1_200;

/// The probabilities of a stall, per mille.
#[derive(Clone, Copy, Default)]
pub struct WriteStalls {
    /// An import's copy, or a change of tags or locks, is delayed long enough for other requests to overtake it.
    pub short: u64,
    /// An import's copy is delayed long enough to arrive after the import has finished.
    pub long: u64,
}

impl WriteStalls {
    pub(super) fn draw(self, request: &Request, rng: &mut Rng) -> Option<Duration> {
        let Request::Put(put) = request else { return None };
        let may_stall = put.is_by_import() || matches!(put.value, PutValue::Amendment(_));
        if self.long > 0 && put.is_by_import() && rng.per_mille(self.long) {
            return Some(Duration::from_millis(rng.between(10_000, 45_000)));
        }
        (self.short > 0 && may_stall && rng.per_mille(self.short)).then(|| {
            let lag_ms = rng.below(if put.is_by_import() { 400 } else { 20 });
            Duration::from_millis(SHORT_PERIOD_MS - system::now_us() / 1_000 % SHORT_PERIOD_MS + lag_ms)
        })
    }
}

/// The stall is short, because a job throttles itself by sleeping three times the duration of each step.
pub(super) fn stall_of_deletion(request: &Request, rng: &mut Rng) -> Option<Duration> {
    let Request::Put(put) = request else { return None };
    let deletes = !matches!(put.value, PutValue::Object { .. } | PutValue::Amendment(_));
    deletes.then(|| Duration::from_millis(rng.below(800)))
}

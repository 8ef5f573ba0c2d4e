//! Holds writes back between a backend and its core, as a busy machine does. What their writers have read is then outdated.

use std::time::Duration;

use holdfast_core::wire::request::{PutValue, Request};
use holdfast_sim::rng::Rng;

/// The chances are per mille.
#[derive(Clone, Copy, Default)]
pub struct WriteStalls {
    /// A copy or an amendment waits long enough for other requests to overtake it.
    pub short: u64,
    /// A copy waits long enough for its import to end.
    pub long: u64,
}

impl WriteStalls {
    pub(super) fn draw(self, request: &Request, rng: &mut Rng) -> Option<Duration> {
        let Request::Put(put) = request else { return None };
        let may_stall = put.is_by_import() || matches!(put.value, PutValue::Amendment(_));
        if self.long > 0 && put.is_by_import() && rng.per_mille(self.long) {
            return Some(Duration::from_millis(rng.between(10_000, 45_000)));
        }
        (self.short > 0 && may_stall && rng.per_mille(self.short))
            .then(|| Duration::from_millis(rng.between(50, 5_000)))
    }
}

/// The stall is short, because a job pauses for three times as long as its step took.
pub(super) fn stall_of_deletion(request: &Request, rng: &mut Rng) -> Option<Duration> {
    let Request::Put(put) = request else { return None };
    let deletes = !matches!(put.value, PutValue::Object { .. } | PutValue::Amendment(_));
    deletes.then(|| Duration::from_millis(rng.below(800)))
}

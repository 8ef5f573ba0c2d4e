//! Holds writes back between a backend and its core, as a busy machine does. What their writers have read is then outdated.

use std::time::Duration;

use holdfast_core::wire::request::{PutValue, Request};
use holdfast_sim::rng::Rng;

use crate::system;

/// Short stalls end at about the same time. Otherwise the fastest of several copies would nearly always win every race.
const SHORT_PERIOD_MS: u64 = 1_200;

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
        (self.short > 0 && may_stall && rng.per_mille(self.short)).then(|| {
            let lag_ms = rng.below(if put.is_by_import() { 400 } else { 20 });
            Duration::from_millis(SHORT_PERIOD_MS - system::now_us() / 1_000 % SHORT_PERIOD_MS + lag_ms)
        })
    }
}

/// The stall is short, because a job pauses for three times as long as its step took.
pub(super) fn stall_of_deletion(request: &Request, rng: &mut Rng) -> Option<Duration> {
    let Request::Put(put) = request else { return None };
    let deletes = !matches!(put.value, PutValue::Object { .. } | PutValue::Amendment(_));
    deletes.then(|| Duration::from_millis(rng.below(800)))
}

//! Time as the core sees it: two readings, taken by the runtime once per input.

/// What the clocks showed when an input arrived.
///
/// Wall time names writes and tells users when they happened. Monotonic time measures waits. The
/// core reads neither clock, so the simulator can make clocks differ, jump and drift.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Now {
    /// The wall clock, in Unix milliseconds. It may jump forwards or backwards.
    pub wall_ms: u64,
    /// The monotonic clock, in microseconds since the process started. It never runs backwards.
    pub mono_us: u64,
}

impl Now {
    #[must_use]
    pub const fn after_ms(self, millis: u64) -> u64 {
        self.mono_us.saturating_add(millis.saturating_mul(1000))
    }

    #[must_use]
    pub const fn after_us(self, micros: u64) -> u64 {
        self.mono_us.saturating_add(micros)
    }
}

//! How a seed is to be run, and what a run reports.

use holdfast_core::types::planted::Planted;

use crate::coverage::Coverage;
use crate::factors::Forced;
use crate::promise::Violation;
use crate::trace::TraceDetail;

#[derive(Clone, Copy, Debug, Default)]
pub struct RunOptions {
    pub planted: Option<Planted>,
    pub detail: TraceDetail,
    pub forced: Forced,
    /// End the run at the first violation.
    pub stop_at_violation: bool,
}

/// The result of a seed.
#[derive(Clone, Debug)]
pub struct SeedReport {
    pub seed: u64,
    pub simulated_us: u64,
    pub events: u64,
    /// Equal hashes mean equal runs.
    pub hash: u64,
    pub violations: Vec<Violation>,
    pub coverage: Coverage,
}

//! The table of workloads.

use futures_util::future::BoxFuture;
use holdfast_core::types::planted::Planted;

use crate::simulation::Simulation;
use crate::{expiry, hard_disk_figure, import, moves, reads, replication};

pub struct JobWorkload {
    pub name: &'static str,
    pub run: fn(Simulation) -> BoxFuture<'static, ()>,
    /// The cases that a long run must cover.
    pub cases: &'static [&'static str],
    /// The planted faults that the oracle must catch, each with a seed that is known to catch it.
    pub planted: &'static [(Planted, u64)],
}

macro_rules! workloads {
    ($($module:ident),*) => {
        &[$(JobWorkload {
            name: stringify!($module),
            run: |sim| Box::pin($module::run(sim)),
            cases: $module::CASES,
            planted: $module::PLANTED,
        }),*]
    };
}

pub const WORKLOADS: &[JobWorkload] = workloads![expiry, reads, moves, import, replication];

/// These measure, and need only one seed. They run only by name.
pub const FIGURES: &[JobWorkload] = workloads![hard_disk_figure];

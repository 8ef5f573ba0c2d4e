//! Fails writes with an unknown outcome between a backend and its core, as a gateway's broken connection would.
//!
//! Faults of the nodes rarely cause that outcome, and then usually excuse whatever the backend fails to do about it.

use std::sync::Arc;
use std::time::Duration;

use holdfast_core::wire::request::{Answer, ClientRequest, Put, Request, StateChange, WriteError, WriteFault};

use super::Site;
use super::server::CoreHandle;

/// The probability that a selected write fails, per mille.
const FAILURE_CHANCE: u64 = 200;
/// A write that the simulator delays is submitted to its node at least this long before its deadline, in milliseconds.
const TIME_LEFT_MS_MIN: u32 = 2_000;

pub const UNKNOWN_OUTCOME: WriteError = WriteError {
    state: StateChange::Unknown,
    fault: WriteFault::Overloaded,
};

impl Site {
    /// Fails some selected writes until the site heals. Each takes effect at once, before its deadline, or never.
    pub fn fail_writes(&self, selects: fn(&Put) -> bool) {
        self.cluster.lock().failing_writes = Some(selects);
    }
}

impl CoreHandle {
    /// Returns the backend's answer if this request fails, and then decides whether and when the core gets it.
    pub(super) fn draw_failure(&self, request: &ClientRequest) -> Option<Answer> {
        let cluster = &mut *self.cluster.lock();
        let selects = cluster.failing_writes.filter(|_| !cluster.is_healed)?;
        if !matches!(&request.what, Request::Put(put) if selects(put)) || !cluster.rng.per_mille(FAILURE_CHANCE) {
            return None;
        }
        let late_ms = cluster.rng.below((request.deadline_ms - TIME_LEFT_MS_MIN).into()) as u32;
        if let Some(delay_ms) = *cluster.rng.pick(&[Some(0), Some(late_ms), None]) {
            let (cluster, node, mut request) = (Arc::clone(&self.cluster), self.node, request.clone());
            request.deadline_ms -= delay_ms;
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis(delay_ms.into())).await;
                drop(cluster.lock().submit(node, request));
            });
        }
        Some(Answer::WriteFailed(UNKNOWN_OUTCOME))
    }
}

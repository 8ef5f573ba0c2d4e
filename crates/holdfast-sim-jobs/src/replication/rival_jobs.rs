//! Lets one node's job deliver a put after another node's job has sent the key's deletion (rule M12).
//!
//! The second job must keep the deletion's queue entry, and send it again. The steps are scripted, because random cuts
//! and delays produce this order only once in hundreds of seeds.

use std::iter::repeat_with;

use super::SKEW_MS_MAX;
use super::history::ReplicatedPair;
use super::oracle::PendingClaims;
use super::plan::RequestKind::{Delete, Put};
use crate::wan::DELAY_MS_MAX;

/// A node checks twice a second which jobs it should run. The rest allows for the job's first contact with the target.
const JOB_STARTS_WITHIN_MS: u64 = 3_000;
/// An idle job polls its queue every second. The rest allows for its reads at both ends.
const JOB_SENDS_WITHIN_MS: u64 = 2_000;

impl ReplicatedPair {
    pub(super) async fn check_rival_jobs(&self, claims: &mut PendingClaims) {
        let (origin, index) = (&self.origin, 0);
        let putter = origin.random_node();
        let deleter = repeat_with(|| origin.random_node()).find(|node| *node != putter);
        let deleter = deleter.expect("the iterator is infinite");
        // A replica ranks requests by their senders' clocks, so the put wins there only if its sender's clock is ahead.
        origin.set_clock(putter, SKEW_MS_MAX as i64);
        origin.set_clock(deleter, -(SKEW_MS_MAX as i64));
        origin.run_jobs_on(putter);
        self.sim.sleep_ms(JOB_STARTS_WITHIN_MS).await;

        self.link.hold_writes(true);
        self.request_at_node(putter, index, Put).await;
        self.sim.sleep_ms(JOB_SENDS_WITHIN_MS).await;
        self.link.hold_writes(false);
        // The first job must end before its put is answered, or it would send the deletion next.
        origin.run_jobs_on(deleter);
        self.request_at_node(deleter, index, Delete).await;

        self.sim.sleep_ms(DELAY_MS_MAX).await;
        origin.heal().await;
        self.check_convergence(claims).await;
    }
}

//! Keeps two jobs of one bucket from undoing each other's writes at the target (rule M12).
//!
//! Two nodes run the job while they disagree about who is up, and one may send an older state after the other has sent a
//! newer one. So a job announces itself in the stored progress before it reads a key, and reads the progress after it has
//! listed entries. Either the first job sees the announcement and keeps its entries, or the second sees their writes.
//!
//! **Invariant**: a job reads and sends keys only within [`LEASE`] of an announcement. The lease is not exclusive, because
//! a round would stop the replication without a majority.
//!
//! **Weak**: jobs that cannot read each other's announcements only owe a pass afterwards, and a pass deletes nothing.

use std::future::poll_fn;
use std::task::Poll;
use std::time::{Duration, Instant};

use holdfast_core::types::planted::Planted;
use tokio::time::sleep;
use tracing::{info, warn};

use super::announcements::{Announcements, is_recent};
use super::late_requests::LEASE;
use super::run::ReplicationRun;
use super::state::ReplicationOrders;
use crate::jobs::priority;

/// Leaves a slow write of the progress seven seconds.
const RENEW_AFTER: Duration = Duration::from_secs(3);
/// While keys are being sent, the job checks this often whether a renewal is due.
const RENEWAL_POLL: Duration = Duration::from_secs(1);

/// Why a job must stop at once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LeaseEnd {
    /// The node was frozen or could not store its progress in time, so what it has read may be outdated.
    Expired,
    /// A node with a higher priority is sending.
    Yielded,
}

impl ReplicationRun {
    /// Must precede the reads of the keys that are sent.
    pub(super) async fn renew_lease(&self) {
        let _turn = self.renewals.lock().await;
        if self.lease.lock().renewed.is_some_and(|at| at.elapsed() < RENEW_AFTER) {
            return;
        }
        let (begun, node) = (Instant::now(), self.backend.server.view().node);
        self.progress.lock().senders.renew(node, self.backend.agreed_ms());
        // The job goes on after a failure, or a cluster whose disks are full could not send its backlog.
        if self.save().await.is_err() || begun.elapsed() > LEASE {
            self.progress.lock().is_isolated = true;
        }
        self.lease.lock().renewed = Some(Instant::now());
    }

    /// Renews the lease during long transfers.
    pub(super) async fn keep_lease(&self) {
        loop {
            sleep(RENEWAL_POLL).await;
            if self.sender.is_sending() {
                self.renew_lease().await;
            }
        }
    }

    /// Must be polled before the loops of the job, in the same task, so that none of them runs once the lease has ended.
    /// Their timers wake that task.
    pub(super) async fn lease_end(&self) -> LeaseEnd {
        let end = poll_fn(|_| {
            let lease = self.lease.lock();
            if lease.must_yield {
                Poll::Ready(LeaseEnd::Yielded)
            } else if lease.renewed.is_some_and(|at| at.elapsed() > LEASE) && self.sender.is_sending() {
                Poll::Ready(LeaseEnd::Expired)
            } else {
                Poll::Pending
            }
        });
        let (end, bucket) = (end.await, &self.name);
        match end {
            LeaseEnd::Expired => warn!(
                bucket,
                "a replication restarts, because this node was frozen or too slow to store the progress"
            ),
            LeaseEnd::Yielded => info!(
                bucket,
                "this node leaves a replication to a node that it cannot reach, but that is sending"
            ),
        }
        end
    }

    /// Keeps entries queued while other jobs may be sending. Returns whether one of them has a higher priority.
    pub(super) fn note_other_jobs(&self, stored: &Announcements, known: &Announcements) -> bool {
        let (backend, work) = (&self.backend, ReplicationOrders::setting_name(self.id));
        let mut newer = stored.newer_than(known).peekable();
        if newer.peek().is_none() || backend.client.is_planted(Planted::OtherJobIgnored) {
            return false;
        }
        let (own, now_ms) = (backend.server.view().node, backend.agreed_ms());
        let others = newer.filter(|(node, announced_ms)| *node != own && is_recent(*announced_ms, now_ms));
        let Some(highest) = others.map(|(node, _)| priority(node, &work)).max() else {
            return false;
        };
        self.sender.late_requests.lock().note_other_job(Instant::now());
        highest > priority(own, &work)
    }
}

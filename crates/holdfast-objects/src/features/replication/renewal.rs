//! Keeps two replication jobs of one bucket from undoing each other's writes at the target (rule M12).
//!
//! Two nodes run the job while they disagree about who is up, and one may send an older state after the other has sent
//! a newer one. So a job announces itself in the stored progress before it reads a key, and reads the progress after it
//! has listed entries. Either the first job sees the announcement and keeps its entries, or the second sees their
//! writes.
//!
//! **Invariant**: a job reads and sends keys only while its announcement is valid. Announcements are not exclusive,
//! because that would need consensus, and the replication would stop whenever no majority is reachable.
//!
//! **Weak**: jobs that cannot read or store announcements, as in a partition or on full disks, only schedule a pass
//! once they learn of each other, and a pass deletes nothing.

use std::future::poll_fn;
use std::task::Poll;
use std::time::{Duration, Instant};

use holdfast_core::types::context::Context;
use holdfast_core::types::planted::Planted;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::announcements::{Announcements, is_recent};
use super::late_requests::ANNOUNCEMENT_LIFETIME;
use super::run::ReplicationRun;
use super::state::{ReplicationOrders, ReplicationProgress};
use crate::jobs::priority;

/// The age at which a job renews its announcement: early, so that a slow renewal ends before the announcement expires.
const RENEW_AFTER: Duration = Duration::from_secs(3);
/// After this timeout, a renewal skips its whole read, which can wait for a silent member until the announcement ends.
const SAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a sending job checks whether its announcement needs renewal, and retries a renewal that has failed.
const RENEWAL_POLL: Duration = Duration::from_secs(1);

/// The reason for which a replication job must stop at once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum AnnouncementEnd {
    /// The announcement has expired: the node was frozen or cut off, so what it has read may be outdated.
    Expired,
    /// A node with a higher priority for this bucket is replicating it, too.
    Yielded,
}

impl ReplicationRun {
    /// Waits until the job has a valid announcement. Must precede the reads of the keys that are sent.
    pub(super) async fn renew_announcement(&self) {
        let _turn = self.renewals.lock().await;
        if self
            .announcement
            .lock()
            .renewed
            .is_some_and(|at| at.elapsed() < RENEW_AFTER)
        {
            return;
        }
        loop {
            if let Some(announced) = self.announce().await {
                self.announcement.lock().renewed = Some(announced);
                return;
            }
            sleep(RENEWAL_POLL).await;
        }
    }

    /// Stores a new announcement. Returns its start, or `None` if this node may be cut off.
    async fn announce(&self) -> Option<Instant> {
        let (backend, node) = (&*self.backend, self.backend.server.view().node);
        let renew = || {
            self.progress.lock().senders.renew(node, backend.agreed_ms());
            Instant::now()
        };
        let mut announced = renew();
        let stored = if let Ok(saved) = timeout(SAVE_TIMEOUT, self.save()).await {
            saved
        } else {
            // Writes the progress without a context, so it becomes a sibling, which the next save merges.
            announced = renew();
            let progress = self.progress.lock().clone();
            progress.write(backend, self.id, Context::new()).await
        };
        if stored.is_ok() {
            return Some(announced);
        }
        // Replicate without a stored announcement if reads still work, as a cluster with full disks must go on sending.
        let (_, gap) = ReplicationProgress::read_record(backend, self.id).await.ok()?;
        self.progress.lock().is_isolated = true;
        gap.is_empty().then_some(announced)
    }

    /// Renews the job's announcement during long transfers.
    pub(super) async fn keep_announcing(&self) {
        loop {
            sleep(RENEWAL_POLL).await;
            if self.sender.is_sending() {
                self.renew_announcement().await;
            }
        }
    }

    /// Resolves when the job must stop. Poll it before the job's loops, in the same task, so that none of them runs
    /// afterwards. This future registers no waker, and relies on the timers of those loops to wake the task.
    pub(super) async fn announcement_end(&self) -> AnnouncementEnd {
        let end = poll_fn(|_| {
            let announcement = self.announcement.lock();
            if announcement.must_yield {
                Poll::Ready(AnnouncementEnd::Yielded)
            } else if announcement
                .renewed
                .is_some_and(|at| at.elapsed() > ANNOUNCEMENT_LIFETIME)
                && self.sender.is_sending()
            {
                Poll::Ready(AnnouncementEnd::Expired)
            } else {
                Poll::Pending
            }
        });
        let (end, bucket) = (end.await, &self.name);
        match end {
            AnnouncementEnd::Expired => warn!(
                bucket,
                "a replication restarts, because this node was frozen, or could not store its progress in time"
            ),
            AnnouncementEnd::Yielded => info!(
                bucket,
                "this node leaves a replication to a node that it cannot reach, but that is sending"
            ),
        }
        end
    }

    /// If `stored` newly shows that another node replicates this bucket too, keeps sent queue entries for a resend.
    /// Returns whether that node has the higher priority for the bucket.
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

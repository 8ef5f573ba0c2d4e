//! Renews a node's lease of the registry, and passes its remaining time on (rule B7).
//!
//! A node has the lease once its registry includes those of a majority. If each node asked a majority, the cluster's
//! messages would grow with the square of its members. So only the first member that is up does, and the others share
//! its lease. That member has no authority: whoever gets no lease from it asks a majority itself.

use std::time::{Duration, Instant};

use futures_util::stream::{FuturesUnordered, StreamExt};
use holdfast_core::layout::{Layout, LayoutStamp, N_ALL};
use holdfast_core::registry_history::RegistryDigest;
use holdfast_core::types::ids::{NodeId, Partition};
use holdfast_core::types::quorum::{QuorumState, Vote, majority};
use tokio::time::{sleep, timeout};

use crate::gateway::registry_filter::may_read;
use crate::lease_protocol::{LeaseGrant, LeaseReply, LeaseRequest};
use crate::runtime::{Inner, RunningNode};

/// How long a node waits for a share of the first member's lease before it asks a majority itself.
const SHARED_WITHIN: Duration = Duration::from_millis(200);
/// How long a lease renewal waits for a majority. With [`SHARED_WITHIN`] it fits into the second half of a lease.
const VOUCHED_WITHIN: Duration = Duration::from_millis(500);
/// The pauses before a lease request is retried, because registries differ while a change is in flight.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(40)];

impl Inner {
    /// Renews this node's lease from the first member or from a majority. Returns whether it got a new lease.
    pub(in crate::runtime) async fn renew_own_lease(&self) -> bool {
        let layout = self.layout();
        let mut start = None;
        if let Some(first) = self.first_member_before_me(&layout) {
            let shared = with_retries(|| self.lease_from_member(first, layout.stamp()));
            start = timeout(SHARED_WITHIN, shared).await.ok().flatten();
        }
        if start.is_none() {
            start = timeout(VOUCHED_WITHIN, self.lease_from_majority(&layout))
                .await
                .ok()
                .flatten();
        }
        let mut own_start = self.leases.start.write();
        *own_start = start.max(*own_start);
        start.is_some()
    }

    /// The member to ask for a lease: the first voting member before this node that is up. One order prevents cycles.
    fn first_member_before_me(&self, layout: &Layout) -> Option<NodeId> {
        let mut earlier = layout.voters().take_while(|member| *member != self.identity.node);
        earlier.find(|member| self.lock_core().node.is_up(*member))
    }

    async fn lease_from_member(&self, member: NodeId, stamp: LayoutStamp) -> Option<Instant> {
        let asked_at = Instant::now();
        let LeaseReply::Granted(grant) = self.call_server(member, LeaseRequest::Share(stamp)).await else {
            return None;
        };
        // Refuses a lease that began before this process: the last one may have confirmed a change and then lost it.
        let start = asked_at.checked_sub(grant.age).filter(|start| *start >= self.started)?;
        self.includes(grant.digest).then_some(start)
    }

    async fn lease_from_majority(&self, layout: &Layout) -> Option<Instant> {
        let (asked_at, stamp) = (Instant::now(), layout.stamp());
        let mut tally = layout.tally(Partition(0), N_ALL, majority);
        let ask = |member| async move { (member, with_retries(|| self.matching_digest(member, stamp)).await) };
        let mut votes: FuturesUnordered<_> = tally.homes().map(ask).collect();
        while tally.verdict() == QuorumState::Pending {
            let (member, digest) = votes.next().await?;
            tally.set(member, if digest.is_some() { Vote::Yes } else { Vote::No });
        }
        (tally.verdict() == QuorumState::Met).then_some(asked_at)
    }

    /// Asks a member for its registry's digest, and returns it if this node's registry has all of those changes.
    async fn matching_digest(&self, member: NodeId, stamp: LayoutStamp) -> Option<RegistryDigest> {
        if member == self.identity.node {
            return self.vouch(stamp);
        }
        match self.call_server(member, LeaseRequest::Vouch(stamp)).await {
            LeaseReply::Vouched(digest) if self.includes(digest) => Some(digest),
            _ => None,
        }
    }

    /// Whether this node's registry has every change of the registry with this digest. It is false after a failure of
    /// the store, because requests then use an older registry than the core's.
    fn includes(&self, digest: RegistryDigest) -> bool {
        self.lock_core().node.registry_history().includes(digest) && !self.engine.has_failed()
    }

    pub(super) fn vouch(&self, stamp: LayoutStamp) -> Option<RegistryDigest> {
        let node = &self.lock_core().node;
        node.vouched_digest().filter(|_| node.layout().stamp() == stamp)
    }
}

/// Sharing a lease reads the registry after getting the lease, as an earlier state may lack what the lease promises.
impl RunningNode {
    pub(super) async fn share_with_member(&self, stamp: LayoutStamp) -> Option<LeaseGrant> {
        let start = self.client.lease_to_pass_on().await?;
        let node = &self.inner.lock_core().node;
        (node.layout().stamp() == stamp).then(|| LeaseGrant {
            age: start.elapsed(),
            digest: node.registry_history().digest(),
            changed: None,
        })
    }

    pub(super) async fn share_with_gateway(
        &self,
        gateway: NodeId,
        since: Option<RegistryDigest>,
    ) -> Option<LeaseGrant> {
        self.inner.leases.holders.lock().add(gateway, Instant::now());
        let start = self.client.lease_to_pass_on().await?;
        let core = self.inner.lock_core();
        let history = core.node.registry_history();
        let changed = since.and_then(|since| history.changed_since(since));
        Some(LeaseGrant {
            age: start.elapsed(),
            digest: history.digest(),
            changed: changed.map(|row_keys| row_keys.filter(|key| may_read(key)).map(str::to_owned).collect()),
        })
    }
}

async fn with_retries<T, F: Future<Output = Option<T>>>(attempt: impl Fn() -> F) -> Option<T> {
    for pause in RETRY_PAUSES {
        if let Some(result) = attempt().await {
            return Some(result);
        }
        sleep(pause).await;
    }
    attempt().await
}

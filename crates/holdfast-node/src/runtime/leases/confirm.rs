//! Confirms that a change holds everywhere, so that it need not wait for the leases to end (rule B4).
//!
//! A member serves from its own copy of the registry, so it confirms once that has the change. Before
//! it does, each gateway that may hold a lease from it has dropped the row, or that lease has ended.

use std::time::Instant;

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use holdfast_core::layout::LayoutStamp;
use holdfast_core::types::ids::{NodeId, Tick};
use tokio::time::{sleep_until, timeout_at};

use crate::gateway::registry_filter::may_read;
use crate::lease_protocol::{LeaseReply, LeaseRequest};
use crate::runtime::Inner;

impl Inner {
    /// Whether all members confirm this write of a row. The caller needs a timeout.
    pub(in crate::runtime) async fn confirm_everywhere(&self, row_key: &str, tick: Tick) -> bool {
        let layout = self.layout();
        let members = layout.members().iter();
        let confirmations: FuturesUnordered<_> = members
            .map(|member| self.confirm_at(member.id, layout.stamp(), row_key, tick))
            .collect();
        confirmations.all(std::future::ready).await
    }

    async fn confirm_at(&self, member: NodeId, stamp: LayoutStamp, row_key: &str, tick: Tick) -> bool {
        if member == self.identity.node {
            return self.confirm_here(stamp, row_key, tick).await;
        }
        let request = LeaseRequest::Confirm(stamp, row_key.to_owned(), tick);
        self.call_server(member, request).await == LeaseReply::Confirmed
    }

    /// Whether this node and its gateways trust no older version of the row. The caller needs a timeout.
    pub(super) async fn confirm_here(&self, stamp: LayoutStamp, row_key: &str, tick: Tick) -> bool {
        if !self.await_write(stamp, row_key, tick).await {
            return false;
        }
        if let Some(client) = self.client.get().and_then(|client| client.upgrade()) {
            client.forget_reads(row_key);
        }
        // The lease holders are listed after the write has arrived, so a gateway that is missing from the list will
        // learn of the change with its lease.
        let (gateways, unknown_until) = {
            let holders = self.leases.holders.lock();
            (holders.gateways(Instant::now()), holders.unknown_until)
        };
        if may_read(row_key) {
            let invalidate = |(gateway, until)| self.invalidate(gateway, row_key, until);
            join_all(gateways.into_iter().map(invalidate)).await;
        }
        if let Some(until) = unknown_until {
            sleep_until(until.into()).await;
        }
        true
    }

    /// Waits until this node's registry has the write of a row. Returns false if this node's layout is not the asker's,
    /// because the asker may then have missed some members.
    async fn await_write(&self, stamp: LayoutStamp, row_key: &str, tick: Tick) -> bool {
        let mut changes = self.registry_changes.subscribe();
        loop {
            let (is_same_layout, is_applied) = {
                let node = &self.lock_core().node;
                (
                    node.layout().stamp() == stamp,
                    node.registry_history().has_applied(row_key, tick) && !self.engine.has_failed(),
                )
            };
            if is_applied || !is_same_layout || changes.changed().await.is_err() {
                return is_applied && is_same_layout;
            }
        }
    }

    /// Returns once the gateway has dropped the row, or else when its lease ends.
    async fn invalidate(&self, gateway: NodeId, row_key: &str, until: Instant) {
        let call = self.call_server(gateway, LeaseRequest::Invalidate(row_key.to_owned()));
        if timeout_at(until.into(), call).await != Ok(LeaseReply::Confirmed) {
            sleep_until(until.into()).await;
        }
    }
}

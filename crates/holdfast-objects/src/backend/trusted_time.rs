//! Decides whether the clock may be trusted with deleting by age, and with ending a retention (rule J2).
//!
//! Most hosts must agree with it, and it must continue the time that the registry has stored. The second test also
//! protects a single machine, and a cluster whose time server is wrong.
//!
//! **Weak**: a disk without an earlier run has only its clock, if it is the first to store a time.

use std::sync::Arc;

use holdfast_core::gossip::CLOCK_OFF_MS;
use holdfast_core::trusted_time::{TimeVerdict, TrustedTime};
use holdfast_core::types::planted::Planted;
use holdfast_core::types::reserved::{EXPIRY_PAUSE_SETTING, TIME_SETTING};
use holdfast_node::clock::unix_ms;
use http::StatusCode;

use super::Backend;
use crate::error::{BackendResult, OperationError, RequestError, RequestResult};
use crate::server::conditions::CLOCK_JUMPED;
use crate::server::{HostClocks, Operator};

pub(crate) fn stored_ms(setting: Option<&Arc<str>>) -> Option<u64> {
    TrustedTime::parse(setting).map(|time| time.stored_ms)
}

impl Backend {
    /// Whether most members are up, and most hosts agree with this node's clock.
    pub(crate) fn is_clock_agreed(&self) -> bool {
        let Some(node) = self.server.node() else { return false };
        let (view, layout) = (self.server.view(), node.layout());
        // Beside a witness only the voters count, or the loss of the server with more disks would stop the jobs (rule W4).
        let counts = |node| layout.old_witness().is_none() || layout.voters().any(|voter| voter == node);
        let counted = || view.members.iter().filter(|member| counts(member.id));
        view.clock_off_ms.is_none()
            && 2 * counted().filter(|member| member.up).count() > counted().count()
            && HostClocks::of(&view, &layout).most_are(|distance_ms| distance_ms <= CLOCK_OFF_MS)
    }

    /// The time in Unix milliseconds, if jobs may delete by it. They may not while a salvage has paused expiry (rule U6).
    pub(crate) fn trusted_clock_ms(&self) -> Option<u64> {
        if self.client.registry().setting(EXPIRY_PAUSE_SETTING).is_some() {
            return None;
        }
        let (stored, now_ms) = (stored_ms(self.client.registry().setting(TIME_SETTING)), unix_ms());
        let is_trusted = TimeVerdict::of(stored, now_ms).is_trusted() && self.is_clock_agreed();
        (is_trusted || self.client.is_planted(Planted::OwnClockTrusted)).then_some(now_ms)
    }

    /// When this node last wrote before its start. It reveals clock jumps if the cluster has stored no time yet.
    pub(crate) fn time_before_start(&self) -> Option<u64> {
        let written_ms = self.running_node()?.last_run_ms()?;
        // Use at least the first bucket's creation time, because a cluster stores no clock reading before that.
        let first_bucket_ms = self.client.registry().buckets().map(|bucket| bucket.created_ms).min();
        Some(written_ms.max(first_bucket_ms?))
    }

    /// The last trusted time, if the clock is far ahead of it.
    pub(crate) async fn time_before_jump(&self) -> BackendResult<Option<u64>> {
        let stored = stored_ms(self.client.setting(TIME_SETTING).await?.as_ref()).or_else(|| self.time_before_start());
        Ok(stored.filter(|_| TimeVerdict::of(stored, unix_ms()) == TimeVerdict::Ahead))
    }

    /// Stores the present time as trusted, and returns it.
    pub async fn accept_clock(&self, _: Operator) -> RequestResult<u64> {
        self.require_node("clock that the cluster goes by")?;
        if !self.is_clock_agreed() {
            return Err(RequestError::refused(
                StatusCode::CONFLICT,
                "clock_off",
                "no majority of the hosts is up and agrees with this node's clock",
                "start the hosts that are down, and set the clocks that `holdfast cluster status` names",
            ));
        }
        let now_ms = unix_ms();
        let stored = self
            .client
            .change_setting(TIME_SETTING, |_| Some(now_ms.to_string().into()));
        stored.await.map_err(OperationError::from)?;
        self.conditions.clear(CLOCK_JUMPED);
        Ok(now_ms)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use holdfast_core::types::ids::ObjectKey;
    use holdfast_core::wire::request::WriteFault;
    use holdfast_node::cluster::ChunkedWriter;

    use super::*;
    use crate::server::{MemoryNode, Server};

    /// A server whose clock was two days behind acknowledged a part whose first chunks a sweep may have taken.
    #[tokio::test(start_paused = true)]
    async fn a_slow_part_is_refused_once_the_stored_time_has_passed_its_deadline() {
        let node = MemoryNode::start("key", "secret");
        let client = node.client();
        let settings = client
            .create_bucket("parts", Default::default())
            .await
            .unwrap()
            .bucket
            .settings;
        for (behind_hours, takes_s, expected) in [
            (0, 600, None),
            (48, 1, None),
            (48, 600, Some(WriteFault::CommitDeadlinePassed)),
        ] {
            let stored = TrustedTime::at(unix_ms() + behind_hours * 3_600_000).to_string();
            client
                .change_setting(TIME_SETTING, |_| Some(stored.as_str().into()))
                .await
                .unwrap();
            let owner = ObjectKey {
                bucket: settings.id,
                key: "k".into(),
            };
            let writer = ChunkedWriter::part(client, settings, owner);
            tokio::time::sleep(Duration::from_secs(takes_s)).await;
            assert_eq!(writer.finish().await.err().map(|error| error.fault), expected);
        }
    }
}

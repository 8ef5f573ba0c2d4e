//! Replicates a bucket whose listing has two pages, the first of which has a gap (rules M11, M12).
//!
//! The objects are written while the bucket has no rules, so only a pass can send them. The status must either report
//! the gap, or the target must have them all.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::future::try_join_all;
use holdfast_objects::backend::records::WriteOptions;
use holdfast_objects::features::replication::rules::change_replication;
use holdfast_objects::operations::ObjectRef;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;

use super::SETTLES_WITHIN_US;
use super::contents::TargetStore;
use super::history::ReplicatedPair;
use super::plan::BUCKET;
use crate::objects::{bucket, put, root, versions};

pub(super) const GAP_REPORTED: &str = "a pass of several pages reports a gap";

const PUTS_AT_ONCE: usize = 64;

impl ReplicatedPair {
    pub(super) async fn check_long_pass(&self) {
        let removed = self.origin.retry("remove the rules", |backend| async move {
            change_replication(&backend, &root(), &bucket(&backend, BUCKET).await?, None).await
        });
        removed.await;
        let keys = Vec::from_iter((0..PAGE_ENTRIES_MAX + 20).map(|number| format!("many/{number:04}")));
        for batch in keys.chunks(PUTS_AT_ONCE).map(<[_]>::to_vec) {
            let written = self.origin.retry("fill the bucket", |backend| async move {
                let bucket = bucket(&backend, BUCKET).await?;
                let objects = batch.iter().map(|key| ObjectRef::new(&backend, &bucket, key));
                let puts = objects.map(|object| put(object, Bytes::new(), Vec::new(), WriteOptions::default()));
                try_join_all(Vec::from_iter(puts)).await.map(drop)
            });
            written.await;
        }
        // The earlier objects of the run also fill the first page, so it may end well before the last of these keys.
        let hidden = self.sim.rng().pick(&keys[..keys.len() / 2]);
        self.origin.hide_in_gap(hidden.clone());
        self.start_replication().await;
        let (deadline_us, mut order) = (self.sim.now_us() + SETTLES_WITHIN_US, 0);
        loop {
            self.sim.sleep_ms(1_000).await;
            match self.settled_status().await {
                Ok(status) if !status.has_gaps => break,
                status if self.sim.now_us() > deadline_us => self.sim.violation(
                    "ReplicaConverges",
                    format_args!("a long pass never settled: {status:?}"),
                ),
                Ok(status) if status.order >= order => {
                    self.sim.cover(GAP_REPORTED);
                    order = self.order_pass(false).await;
                }
                _ => {}
            }
        }
        if let Some(key) = self.first_missing(&keys).await {
            self.sim.violation(
                "UpToDateMeansEqual",
                format_args!("the status reports no gap, but the target lacks {key}"),
            );
        }
    }

    async fn first_missing<'a>(&self, keys: &'a [String]) -> Option<&'a String> {
        match &self.target {
            TargetStore::Foreign(store) => {
                store.with_bucket(BUCKET, |bucket| keys.iter().find(|key| bucket.current(key).is_none()))
            }
            TargetStore::Replica(site) => {
                let listed = site.retry("list the replica", |backend| async move {
                    versions(&backend, &bucket(&backend, BUCKET).await?).await
                });
                let held = BTreeSet::from_iter(listed.await.into_iter().map(|version| version.key));
                keys.iter().find(|key| !held.contains(*key))
            }
        }
    }
}

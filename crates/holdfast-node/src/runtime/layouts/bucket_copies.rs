//! Writes the N that a settled layout gives a bucket into the bucket's row (rule B2).
//!
//! Quorums never wait for this. The row is what gateways route by, and what people are shown.

use std::sync::{Arc, Weak};
use std::time::Duration;

use holdfast_core::layout::Layout;
use tokio::sync::watch;
use tracing::warn;

use crate::runtime::{Inner, RunningNode};

/// How much longer each member waits than the one before it to update bucket rows, so that only the first writes.
const TURN: Duration = Duration::from_millis(250);
const RETRY_AFTER: Duration = Duration::from_secs(5);

pub(in crate::runtime) async fn follow(
    node: Weak<Inner>,
    mut layouts: watch::Receiver<Arc<Layout>>,
    mut rows: watch::Receiver<()>,
) {
    while let Some(running) = node.upgrade().and_then(|inner| inner.running()) {
        let is_done = update_rows(running).await;
        tokio::select! {
            _ = layouts.changed() => {}
            _ = rows.changed() => {}
            () = tokio::time::sleep(RETRY_AFTER), if !is_done => {}
        }
    }
}

async fn update_rows(node: RunningNode) -> bool {
    let (layout, registry) = (node.layout(), node.client.registry());
    let outdated: Vec<_> = registry
        .buckets()
        .filter(|bucket| layout.settings_for_row(bucket.settings) != bucket.settings)
        .collect();
    if !outdated.is_empty() {
        let earlier = layout
            .members()
            .iter()
            .filter(|member| member.id < node.node() && node.is_up(member.id));
        tokio::time::sleep(TURN * earlier.count() as u32).await;
    }
    for bucket in outdated {
        let changed = node.client.change_bucket(bucket, |row| {
            row.settings = node.layout().settings_for_row(row.settings)
        });
        if let Err(error) = changed.await {
            warn!(
                bucket = bucket.name,
                ?error,
                "the bucket still shows its former number of copies; trying again"
            );
            return false;
        }
    }
    true
}

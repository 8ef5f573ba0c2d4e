//! Ends a member's maintenance mode once that no longer means that the member is down on purpose (rule F4).
//!
//! A member ends its own after it has run in it for an hour. While the member is down the mode never expires, because
//! the autopilot would then remove a machine that is away for repair. Only a later fault of its disk ends it.

use std::sync::Arc;
use std::time::Duration;

use holdfast_core::types::ids::NodeId;
use holdfast_node::clock::unix_ms;
use holdfast_objects::server::NodeControl;

use super::WatchState;

const HOURS_PER_DAY: u64 = 24;
const CHECKS_PER_HOUR: u32 = 60;
/// The shortest interval between checks of maintenance marks, so that the short days of tests cause no busy loop.
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);

pub(super) async fn run(state: Arc<WatchState>) {
    let Some(node) = state.backend.server.node().and_then(NodeControl::running) else {
        return;
    };
    let hour_ms = state.usage.day_ms() / HOURS_PER_DAY;
    let hour = Duration::from_millis(hour_ms);
    loop {
        tokio::time::sleep((hour / CHECKS_PER_HOUR).max(CHECK_INTERVAL_MIN)).await;
        let view = state.backend.server.view();
        if state.uptime() >= hour {
            node.end_maintenance_set_before(view.node, unix_ms().saturating_sub(hour_ms));
        }
        for disk in state.reported_disks(&view).into_iter().map(|reported| reported.disk) {
            if let Some(member) = disk.member.filter(|_| disk.cause.is_fault()) {
                node.end_maintenance_set_before(NodeId(member), disk.since_ms);
            }
        }
    }
}

//! Assists the autopilot, which replaces dead members: measures the store for it, and logs what blocks it.

use std::mem::{Discriminant, discriminant};
use std::sync::Arc;

use holdfast_core::layout::COPIES_BESIDE_WITNESS;
use holdfast_core::node::AutopilotObstacle;
use holdfast_core::types::ids::NodeId;
use tracing::warn;

use crate::runtime::Inner;

/// How often the store's size is measured while a member is down, and how often the reason that blocks the member's
/// automatic replacement is logged again. Measuring reads the metadata of every segment file.
const REPEAT_US: u64 = 600_000_000;

/// When the store's size was last measured, and when it was last logged why a dead member cannot be replaced, in
/// monotonic microseconds. Both are `None` while all members are up.
#[derive(Default)]
pub(in crate::runtime) struct AutopilotTimes {
    measured_us: Option<u64>,
    logged_us: Option<u64>,
    /// The last logged kind of reason why a dead member cannot be replaced. Another kind is logged at once.
    logged_kind: Option<Discriminant<AutopilotObstacle>>,
}

impl Inner {
    pub(in crate::runtime) fn assist_autopilot(self: &Arc<Self>) {
        let (has_dead_member, blocked) = {
            let node = &self.lock_core().node;
            let has_dead_member = node.layout().serving().any(|member| !node.is_up(member.id));
            (has_dead_member, node.move_progress().1.autopilot_blocked)
        };
        let mut times = self.autopilot.lock();
        if !has_dead_member {
            *times = AutopilotTimes::default();
            return;
        }
        let now_us = self.mono_us();
        let is_due = |last_us: Option<u64>| last_us.is_none_or(|last_us| now_us >= last_us + REPEAT_US);
        if is_due(times.measured_us) {
            times.measured_us = Some(now_us);
            let inner = self.clone();
            tokio::task::spawn_blocking(move || {
                if let Some(bytes) = inner.engine.gauge().stored_bytes() {
                    inner.lock_core().node.set_stored_bytes(bytes);
                }
            });
        }
        if let Some((dead, obstacle)) = blocked
            && (is_due(times.logged_us) || times.logged_kind != Some(discriminant(&obstacle)))
        {
            times.logged_us = Some(now_us);
            times.logged_kind = Some(discriminant(&obstacle));
            self.log_obstacle(dead, obstacle);
        }
    }

    fn log_obstacle(&self, dead: NodeId, obstacle: AutopilotObstacle) {
        let layout = self.layout();
        let name = |node: NodeId| layout.member(node).map_or("?", |member| member.name.as_str());
        let is_last_pair = layout.witness().is_some() && layout.serving().count() == COPIES_BESIDE_WITNESS + 1;
        let why = match obstacle {
            AutopilotObstacle::FewerCopies { .. }
            | AutopilotObstacle::FewerZones { .. }
            | AutopilotObstacle::FewerHosts { .. }
                if layout.is_witness(dead) =>
            {
                "only a witness replaces the witness, and it must be as far from both servers. Let a spare join there \
                 with --witness"
                    .to_owned()
            }
            AutopilotObstacle::Refused if is_last_pair && !layout.is_witness(dead) => {
                "two members must serve beside the witness. Let a spare join without --witness, or see `holdfast cluster \
                 replace --dry-run` if there is one"
                    .to_owned()
            }
            AutopilotObstacle::FewerCopies { now, then } => {
                format!("objects would have {then} copies instead of {now}. Let a spare join")
            }
            AutopilotObstacle::FewerZones { now, then } => {
                format!("copies would lie in {then} zones instead of {now}. Let a spare of its zone join")
            }
            AutopilotObstacle::FewerHosts { now, then } => {
                format!("copies would lie on {then} hosts instead of {now}. Let a spare of its host join")
            }
            AutopilotObstacle::NoRoom {
                member,
                used_bytes,
                incoming_bytes,
                total_bytes,
            } => format!(
                "the disk of {} would be more than {} % full: {used_bytes} of {total_bytes} bytes are used, and about \
                 {incoming_bytes} would be added. Free space there, or run `holdfast cluster replace`",
                name(member),
                AutopilotObstacle::USED_PERCENT_MAX
            ),
            AutopilotObstacle::EmptySlot { code } => {
                format!(
                    "the erasure code {code} needs {} members. Let a spare join",
                    code.width()
                )
            }
            AutopilotObstacle::WeakerStripes { code } => format!(
                "the erasure code {code} would survive the loss of fewer hosts or zones. Let a spare of its host join"
            ),
            AutopilotObstacle::MemberAway { member } => {
                format!("the change would wait for {}. Start that member", name(member))
            }
            AutopilotObstacle::MemberDamaged { member } => format!(
                "it may hold the last intact copy of what is damaged on {}. `holdfast cluster status` says what to do",
                name(member)
            ),
            AutopilotObstacle::OnlyCopies => {
                "the members that are away may hold the only copies of some writes. Start one if you can".to_owned()
            }
            // A refused take-over is not logged here, because it has already been logged with its reason.
            AutopilotObstacle::TakeOverRefused => return,
            AutopilotObstacle::Refused => {
                "the change is refused. `holdfast cluster remove --dry-run` says why".to_owned()
            }
        };
        warn!(member = name(dead), "the autopilot cannot replace a dead member: {why}");
    }
}

//! Findings about objects whose data are lost, and about an autopilot that cannot replace a dead member.

use holdfast_core::layout::Layout;
use holdfast_core::node::AutopilotObstacle;
use holdfast_core::types::ids::NodeId;
use holdfast_objects::backend::Backend;
use holdfast_objects::features::lost_objects::lost_count;
use holdfast_objects::server::NodeControl;

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::layout_change::member_names;
use crate::wording::{bytes_text, copies_text, counted};

/// Updates this member's conditions about lost data and a blocked autopilot, before its report is sent.
pub(crate) fn raise_losses(backend: &Backend, node: &dyn NodeControl) {
    let conditions = &backend.conditions;
    match lost_count(backend) {
        0 => conditions.clear(FindingKind::DataLoss.name()),
        count => conditions.raise(FindingKind::DataLoss.name(), count, ""),
    };
    match node.move_progress().1.autopilot_blocked {
        None => conditions.clear(FindingKind::NodeDown.name()),
        Some((dead, obstacle)) => conditions.raise(
            FindingKind::NodeDown.name(),
            1,
            obstacle_text(&node.layout(), dead, obstacle),
        ),
    };
}

fn obstacle_text(layout: &Layout, dead: NodeId, obstacle: AutopilotObstacle) -> String {
    let why = match obstacle {
        AutopilotObstacle::FewerCopies { now, then } => {
            format!(
                "objects would have {} instead of {now}, so a spare must join",
                copies_text(then)
            )
        }
        AutopilotObstacle::FewerZones { now, then } => format!(
            "copies would lie in {} instead of {now}, so a spare of its zone must join",
            counted(then as u64, "zone", "zones")
        ),
        AutopilotObstacle::FewerHosts { now, then } => format!(
            "copies would lie on {} instead of {now}, so a spare of its host must join",
            counted(then as u64, "host", "hosts")
        ),
        AutopilotObstacle::NoRoom {
            member,
            used_bytes,
            incoming_bytes,
            total_bytes,
        } => format!(
            "the disk of {} would be more than {} % full, with {} of {} used and about {} to come",
            member_names(layout, [member]),
            AutopilotObstacle::USED_PERCENT_MAX,
            bytes_text(used_bytes),
            bytes_text(total_bytes),
            bytes_text(incoming_bytes)
        ),
        AutopilotObstacle::EmptySlot { code } => {
            format!("the code {code} needs {} disks, so a spare must join", code.width())
        }
        AutopilotObstacle::WeakerStripes { code } => {
            format!("the code {code} would survive fewer lost hosts or zones, so a spare of its host must join")
        }
        AutopilotObstacle::MemberAway { member } => format!("that would wait for {}", member_names(layout, [member])),
        AutopilotObstacle::MemberDamaged { member } => format!(
            "it may hold the last intact copy of what is damaged on {}",
            member_names(layout, [member])
        ),
        AutopilotObstacle::OnlyCopies => "it may hold the only copies of some writes".to_owned(),
        AutopilotObstacle::TakeOverRefused => "the change is refused, and the server's log says why".to_owned(),
        AutopilotObstacle::Refused => "`holdfast cluster remove --dry-run` says why".to_owned(),
    };
    format!("{}: {why}", member_names(layout, [dead]))
}

impl ClusterHealth<'_> {
    pub(super) fn loss_findings(&self) -> Vec<HealthFinding> {
        // All members read the count of lost objects from one setting, so we use ours. Reports may be a second old.
        let mut counts = self.raised(FindingKind::DataLoss).into_iter();
        let lost = counts.find(|(member, _)| member.id == self.view.node);
        let lost = lost.map(|(_, condition)| HealthFinding {
            kind: FindingKind::DataLoss,
            text: format!(
                "{} listed but cannot be read: no running disk has the data, or their encryption key is gone.",
                counted(condition.count, "object is", "objects are")
            ),
            advice: FindingKind::DataLoss.advice(),
        });
        let is_any_down = self.members_up().count() < self.view.members.len();
        let blocked = self.raised(FindingKind::NodeDown).into_iter().find(|_| is_any_down);
        let blocked = blocked.map(|(_, condition)| HealthFinding {
            kind: FindingKind::NodeDown,
            text: format!("The autopilot cannot replace {}.", condition.detail),
            advice: "remove that obstacle, or decide yourself with `holdfast recover`".into(),
        });
        lost.into_iter().chain(blocked).collect()
    }
}

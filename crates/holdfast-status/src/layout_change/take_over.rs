//! Checks that the lost disks are swapped before half of a machine takes over, and warns of the risks (rule T6).

use holdfast_client::types::layout::{ChangePreview, ChangeRequest};
use holdfast_core::layout::{Half, Layout, MemberRole};
use holdfast_core::types::ids::NodeId;
use http::StatusCode;

use super::member_names;
use crate::host_disks::{IdleCause, IdleDisk};
use crate::layout_change::{ChangeRefusal, ChangeResult};

/// Whether a request is a take-over: it is forced, and asks for nothing else.
pub(super) fn is_take_over(request: &ChangeRequest) -> bool {
    let bare = ChangeRequest {
        based_on: request.based_on.clone(),
        give_up: request.give_up,
        ignore_space: request.ignore_space,
        force: true,
        ..ChangeRequest::default()
    };
    serde_json::json!(request) == serde_json::json!(bare)
}

/// The lost disks at whose paths no empty disk waits. Only an empty disk shows that the old one is out of the machine.
pub(crate) fn unswapped<'a>(half: &Half, idle: impl IntoIterator<Item = &'a IdleDisk>) -> Vec<NodeId> {
    let mut lost = half.lost.clone();
    for empty in idle.into_iter().filter(|disk| disk.cause == IdleCause::Waiting) {
        lost.retain(|node| Some(node.0) != empty.member);
    }
    lost
}

/// Refuses a take-over until all lost disks are swapped, and then completes its preview.
pub(crate) fn check_take_over<'a>(
    layout: &Layout,
    half: &Half,
    idle: impl IntoIterator<Item = &'a IdleDisk>,
    preview: &mut ChangePreview,
) -> ChangeResult<()> {
    let mut missing = unswapped(half, idle);
    // Members whose removal is already committed need no check. Their replacements may be running at the same paths.
    missing.retain(|node| layout.role(*node) != Some(MemberRole::Gone));
    if !missing.is_empty() {
        return Err(ChangeRefusal::new(
            StatusCode::CONFLICT,
            "disk_not_swapped",
            format!("no empty disk waits in place of {}", member_names(layout, missing)),
            "mount an empty disk at the path of each lost one; `holdfast cluster status` names the paths",
        ));
    }
    let lost = member_names(layout, half.lost.iter().copied());
    preview.summary.push(format!(
        "The remaining disks take over, and empty disks replace {lost}. Writes then resume."
    ));
    preview
        .warnings
        .push("Never start a server on the old disks alone: it would serve old data.".to_owned());
    preview.warnings.extend(half.has_restarted.then(|| {
        "If the remaining disks were restored from a snapshot, or were replaced earlier, they lack the later writes."
            .to_owned()
    }));
    Ok(())
}

//! Metrics of the layout, and of this node's part in a change.

use holdfast_objects::server::NodeControl;

use super::page::MetricsPage;
use crate::layout_change::{MEMBER_ROLES, role_name};

pub(crate) fn write(page: &mut MetricsPage, node: &dyn NodeControl) {
    let (layout, (_, moves)) = (node.layout(), node.move_progress());
    page.single(
        "holdfast_layout_epoch",
        "The number of this node's layout.",
        layout.epoch(),
    );
    let roles = MEMBER_ROLES.map(|role| (role_name(role), layout.with_role(role).len()));
    page.labelled("holdfast_layout_members", "Members in each role.", "role", roles);
    page.single(
        "holdfast_moved_bytes_total",
        "Bytes that this node has moved for changes of the layout.",
        moves.bytes_moved,
    );
    page.single(
        "holdfast_move_left_bytes",
        "Bytes of chunks that this node must still send to new homes.",
        moves.bytes_left,
    );
}

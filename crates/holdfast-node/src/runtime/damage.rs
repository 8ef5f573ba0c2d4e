//! What becomes of a store whose rows are damaged: a member with peers is refilled (rule R3), and one without is mended
//! by a command (rule R4).

use std::path::Path;

use holdfast_core::layout::Layout;
use holdfast_core::types::ids::NodeId;

use super::cluster_spec::ClusterSpec;
use super::members::list::MemberList;
use super::start_error::StartError;
use crate::identity::NodeIdentity;

/// Whether other members hold data, from which the member of this directory can be refilled. It reads no store.
pub fn has_peers(data: &Path, identity: &NodeIdentity) -> Result<bool, StartError> {
    let cluster = ClusterSpec::decode(&identity.layout).map_err(StartError::ClusterFile)?;
    has_other_homes(data, identity.node, &cluster.layout)
}

/// Whether the last known layout has another home, from which this member can be refilled. Spares and joining members
/// do not count. `first` is the layout in which this member began.
pub(super) fn has_other_homes(data: &Path, me: NodeId, first: &Layout) -> Result<bool, StartError> {
    let members = MemberList::load(data, first).map_err(StartError::Identity)?;
    Ok(members.layout.old_members().any(|member| member != me))
}

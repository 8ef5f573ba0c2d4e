//! Shows the members of the cluster, and marks a member or a host as in maintenance.

use axum::extract::{Path, State};
use holdfast_client::types::cluster::{ClusterJson, MaintenanceState};
use holdfast_client::types::status::Success;
use holdfast_objects::access::Caller;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::json::{NodeNames, SortedJson};
use crate::problem::ApiResult;
use crate::rest::problem_responses::NoSuchMember;
use crate::rest::{App, By, RestState};
use crate::status::layout_change::{NamedMembers, members_named, one_disk_warning};
use crate::status::view_json::cluster_json;

/// Get the state of the cluster
///
/// Returns the health of the cluster as a headline and a list, the node asked, all members, disk space that
/// waits to be freed, and the integrity checks of the node's disk.
#[utoipa::path(
    get, path = "/v1/cluster", operation_id = "cluster", tag = "cluster",
    responses((status = 200, description = "The cluster as seen by the node asked", body = ClusterJson))
)]
pub(crate) async fn view(State(app): App) -> SortedJson<ClusterJson> {
    let (view, health) = app.watch.state().current_health().await;
    SortedJson(cluster_json(&app.backend, &view, &health))
}

/// The member in a path.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct MemberPath {
    /// Name or id of the member, or `host:NAME` for all members of a host
    #[param(example = "node-2")]
    member: String,
}

/// Put a member in maintenance
///
/// All members learn that it is down on purpose. This lasts until somebody ends it. Needs the admin
/// token or the root key.
#[utoipa::path(
    post, path = "/v1/cluster/members/{member}/maintenance", operation_id = "begin_maintenance", tag = "cluster",
    params(MemberPath),
    responses((status = 200, description = "The member is in maintenance", body = MaintenanceState), NoSuchMember)
)]
pub(crate) async fn begin_maintenance(
    State(app): App,
    by: By,
    Path(MemberPath { member }): Path<MemberPath>,
) -> ApiResult<SortedJson<MaintenanceState>> {
    set_maintenance_of(&app, &by, &member, true)
}

/// End the maintenance of a member
#[utoipa::path(
    delete, path = "/v1/cluster/members/{member}/maintenance", operation_id = "end_maintenance", tag = "cluster",
    params(MemberPath),
    responses((status = 200, description = "The member is not in maintenance", body = MaintenanceState), NoSuchMember)
)]
pub(crate) async fn end_maintenance(
    State(app): App,
    by: By,
    Path(MemberPath { member }): Path<MemberPath>,
) -> ApiResult<SortedJson<MaintenanceState>> {
    set_maintenance_of(&app, &by, &member, false)
}

/// Sets or ends maintenance for a member, or for all members of a host.
fn set_maintenance_of(app: &RestState, by: &Caller, member: &str, on: bool) -> ApiResult<SortedJson<MaintenanceState>> {
    by.require_key_manager()?;
    let node = app.backend.require_node("control over maintenance")?;
    let layout = node.layout();
    let (members, warning) = match members_named(&layout, member)? {
        NamedMembers::One(member) => (vec![member], one_disk_warning(&layout, member)),
        NamedMembers::Host(members) => (members, None),
    };
    let ids: Vec<_> = members.iter().map(|member| member.id).collect();
    for id in &ids {
        node.set_maintenance(*id, on);
    }
    let names = NodeNames::of(&app.backend);
    Ok(SortedJson(MaintenanceState {
        status: Success::Success,
        member: names.node(ids[0]),
        members: names.nodes(&ids),
        maintenance: on,
        warning,
    }))
}

//! Shows the members of the cluster, and marks a member or a host as in maintenance.

use axum::extract::{Path, State};
use holdfast_client::types::cluster::MaintenanceState;
use holdfast_client::types::protection::MaintenancePreview;
use holdfast_client::types::status::Success;
use holdfast_core::layout::{Layout, Losses};
use holdfast_core::types::ids::NodeId;
use holdfast_objects::access::Caller;
use holdfast_status::json::view::{ClusterStatus, cluster_status_json};
use holdfast_status::layout_change::{NamedMembers, auto_advice, members_named, one_disk_warning, stop_warning};
use serde::Deserialize;
use serde_json::Value;
use utoipa::IntoParams;

use crate::json::{NodeNames, SortedJson};
use crate::problem::ApiResult;
use crate::rest::problem_responses::NoSuchMember;
use crate::rest::{App, By, RestState};

/// Get the state of the cluster
///
/// Returns the health of the cluster as a headline and a list, the node asked, all members, disk space that
/// waits to be freed, and the integrity checks of the node's disk.
#[utoipa::path(
    get, path = "/v1/cluster", operation_id = "cluster", tag = "cluster",
    responses((status = 200, description = "The cluster as seen by the node asked", body = ClusterStatus))
)]
pub(crate) async fn view(State(app): App) -> SortedJson<Value> {
    let (view, health) = app.watch.state().fresh_health().await;
    SortedJson(cluster_status_json(&app.backend, &view, &health))
}

/// The member in a path.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct MemberPath {
    /// Name or id of the member, or `host:NAME` for all members of a host
    #[param(example = "node-2")]
    member: String,
}

/// Ask whether a member may be stopped
///
/// Changes nothing. Members that are down, damaged or in maintenance count as stopped, too. Needs an operator.
#[utoipa::path(
    get, path = "/v1/cluster/members/{member}/maintenance", operation_id = "preview_maintenance", tag = "cluster",
    params(MemberPath),
    responses((status = 200, description = "What the stop would mean", body = MaintenancePreview), NoSuchMember)
)]
pub(crate) async fn preview_maintenance(
    State(app): App,
    by: By,
    Path(MemberPath { member }): Path<MemberPath>,
) -> ApiResult<SortedJson<MaintenancePreview>> {
    by.require_key_manager()?;
    let layout = app.backend.require_node("control over maintenance")?.layout();
    let (ids, _) = named_members(&layout, &member)?;
    Ok(SortedJson(MaintenancePreview::new(
        warning_of_stop(&app, &layout, &ids).await,
    )))
}

/// Put a member in maintenance
///
/// All members learn that it is down on purpose. The mark ends once the member has run for an hour, or when its disk
/// fails. Needs an operator.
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
    set_maintenance_of(&app, &by, &member, true).await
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
    set_maintenance_of(&app, &by, &member, false).await
}

/// The members that a name stands for, and a warning if it may have been meant for a whole host.
fn named_members(layout: &Layout, name: &str) -> ApiResult<(Vec<NodeId>, Option<String>)> {
    Ok(match members_named(layout, name)? {
        NamedMembers::One(member) => (vec![member.id], one_disk_warning(layout, member)),
        NamedMembers::Host(members) => (members.iter().map(|member| member.id).collect(), None),
    })
}

/// Returns the warning, if any, against stopping these members. A member in maintenance counts as away although it is
/// up, because it may be stopped at any moment.
async fn warning_of_stop(app: &RestState, layout: &Layout, stopping: &[NodeId]) -> Option<String> {
    let (view, health) = app.watch.state().current_health().await;
    let facts = app.backend.server.node()?.running()?.code_facts();
    let mut losses = health.losses;
    losses.down.extend(
        view.members
            .iter()
            .filter(|member| member.maintenance)
            .map(|member| member.id),
    );
    let warning = stop_warning(layout, &facts, &losses, stopping)?;
    Some(
        match auto_advice(layout).filter(|_| losses == Losses::default() && stopping.len() < layout.serving().count()) {
            Some(why) => format!("{warning} {why} Run `holdfast cluster erasure auto` first."),
            None => warning,
        },
    )
}

/// Sets or ends maintenance for a member, or for all members of a host.
async fn set_maintenance_of(
    app: &RestState,
    by: &Caller,
    member: &str,
    on: bool,
) -> ApiResult<SortedJson<MaintenanceState>> {
    let operator = by.require_key_manager()?;
    let node = app.backend.require_node("control over maintenance")?;
    let layout = node.layout();
    let (ids, mut warning) = named_members(&layout, member)?;
    if on && let Some(of_stop) = warning_of_stop(app, &layout, &ids).await {
        warning = Some(Vec::from_iter(warning.into_iter().chain([of_stop])).join(" "));
    }
    for id in &ids {
        node.set_maintenance(operator, *id, on);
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

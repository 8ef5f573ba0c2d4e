//! Gives a host another name, at an operator's request. It is never automatic, because a container may get a new host
//! name at each start, and a disk from another machine must not rename that machine.

use axum::body::Body;
use axum::extract::State;
use holdfast_client::types::layout::{ChangeApplied, HostRenaming};
use holdfast_core::layout::{Layout, LayoutChange, LayoutEdit};
use holdfast_status::layout_change::{explain_refusal, members_named};
use http::StatusCode;
use tracing::info;

use super::layout_change::change_applied;
use crate::http::document;
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchMember, NoVote, NotThisNode};
use crate::rest::{App, By};

/// The maximum length of a host's name, as for `holdfast server --host`.
const HOST_BYTES_MAX: usize = 253;

/// Rename a host
///
/// All its members get the new host, also those that are down. They keep their own names, and no data move. Needs an operator.
#[utoipa::path(
    post, path = "/v1/layout/rename-host", operation_id = "rename_host", tag = "cluster", request_body = HostRenaming,
    responses(
        (status = 200, description = "The host has its new name", body = ChangeApplied),
        BadRequest, NoSuchMember, AnyConflict, NotThisNode, NoVote,
    )
)]
pub(crate) async fn rename(State(app): App, caller: By, body: Body) -> ApiResult<SortedJson<ChangeApplied>> {
    let operator = caller.require_operator()?;
    let node = app.backend.require_node("layout")?;
    let HostRenaming { old, new, .. } = document(body).await?;
    let layout = node.layout();
    check_renaming(&layout, &old, &new)?;
    info!(by = caller.principal(), old, new, "an operator renames a host");
    let change = LayoutChange {
        based_on: Some(layout.stamp()),
        edits: vec![LayoutEdit::RenameHost { old, new }],
        ..LayoutChange::default()
    };
    let chosen = node.change_layout(operator, change).await;
    let stamp = chosen.map_err(|refusal| explain_refusal(&refusal, &layout, &[]))?;
    Ok(change_applied(stamp))
}

fn check_renaming(layout: &Layout, old: &str, new: &str) -> ApiResult<()> {
    if new.is_empty() || new.len() > HOST_BYTES_MAX || new.contains(|c: char| c.is_control() || c.is_whitespace()) {
        return Err(Problem::bad_request(
            "a host has 1 to 253 characters without spaces",
            "give the name that `hostname` prints on that machine",
        ));
    }
    members_named(layout, &format!("host:{old}"))?;
    if layout.members().iter().any(|member| member.host == new) {
        return Err(Problem::new(
            StatusCode::CONFLICT,
            "name_taken",
            format!("a host is called {new} already"),
            "choose another name, or rename that host first",
        ));
    }
    Ok(())
}

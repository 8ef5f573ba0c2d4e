//! Shows, previews and changes the members of the cluster, and the copies and erasure codes of buckets
//! (docs/operate/members.md, docs/operate/disks.md).

use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use holdfast_client::types::layout::{BucketCopies, ChangeApplied, ChangePreviewed, LayoutStatus, MemberShare};
use holdfast_client::types::status::Success;
use holdfast_client::types::zones::ChangeWithZones;
use holdfast_core::layout::{CodeChoice, Layout, LayoutStamp};
use holdfast_status::change_plan::{ChangePlan, members_up, plan_change};
use holdfast_status::layout_change::{
    NamedBucket, code_name, explain_refusal, former_code, largest_n, named_buckets, partition_counts, pin_request,
    role_name, settings_text, stamp_text, zone_rule_name,
};
use serde::Serialize;
use serde_json::{Value, json};
use tracing::info;
use utoipa::ToSchema;

use super::layout_witness::{mark_witnesses, witness_ids};
use crate::http::document;
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchMember, NoVote, NotThisNode};
use crate::rest::{App, By, RestState};

/// Timeout for a layout change's body, so that a thief cannot delay it until the stolen secret is replaced.
const BODY_WITHIN: Duration = Duration::from_secs(2);

/// The members, and how far a change is
#[derive(Serialize, ToSchema)]
#[schema(as = LayoutStatus)]
pub(crate) struct LayoutAnswer {
    // Wraps the client's released type, because a new field in it would break programs that construct it.
    #[serde(flatten)]
    state: LayoutStatus,
    /// Whether a write waits for a second zone: `off`, `wait` or `require`
    second_zone: &'static str,
    /// The most bytes of background work that leave each zone in a second. 0: no limit
    uplink_bytes_per_s: u64,
}

/// Get the roles of the members and the progress of a change
///
/// Needs an operator.
#[utoipa::path(
    get, path = "/v1/layout/status", operation_id = "layout_status", tag = "cluster",
    responses((status = 200, description = "Members and progress", body = LayoutAnswer), NotThisNode)
)]
pub(crate) async fn status(State(app): App, caller: By) -> ApiResult<SortedJson<Value>> {
    caller.require_operator()?;
    let node = app.backend.require_node("layout")?;
    // Retries if the layout changed meanwhile, because members and progress must belong to the same layout.
    let (layout, (view, health)) = loop {
        let seen = (node.layout(), app.watch.state().current_health().await);
        if seen.0.stamp() == node.layout().stamp() {
            break seen;
        }
    };
    let registry = app.backend.cached_registry();
    let buckets = named_buckets(&registry);
    let counts = partition_counts(&layout, largest_n(&layout, &buckets));
    let buckets = buckets.into_iter().map(|bucket| bucket_copies(&layout, bucket));
    let members = view.members.into_iter().filter_map(|member| {
        let [share_before, share] = counts
            .get(&member.id)?
            .map(|count| count as f64 / layout.partition_count() as f64);
        let moves = health.members.get(&member.id)?.moves;
        Some(MemberShare {
            id: member.id.to_string(),
            name: member.name,
            role: role_name(layout.role(member.id)?).into(),
            zone: member.zone,
            host: layout.member(member.id)?.host.clone(),
            capacity_bytes: member.capacity_bytes,
            up: member.up,
            rest: member.rest,
            share,
            share_before,
            done: moves.map(|moves| moves.is_done),
            bytes_left: moves
                .filter(|_| !layout.is_joint() || layout.sends_chunks_first())
                .map(|moves| moves.left_bytes),
        })
    });
    let mut members: Vec<_> = members.collect();
    members.sort_by(|one, other| one.name.cmp(&other.name));
    let state = LayoutStatus {
        status: Success::Success,
        stamp: stamp_text(layout.stamp()),
        epoch: layout.epoch(),
        members,
        members_are_disks: layout.settings().members_are_disks,
        buckets: buckets.collect(),
        default_erasure: code_name(layout.default_code()),
        progress: health.change,
        move_bytes_per_s: layout.settings().move_bytes_per_s,
        throttle_per_disk: layout.settings().is_throttle_per_member,
        replace_after_s: layout.settings().replace_after_ms / 1_000,
        settings: settings_text(layout.settings()),
    };
    let mut answer = json!(LayoutAnswer {
        state,
        second_zone: zone_rule_name(layout.settings().zones.rule),
        uplink_bytes_per_s: layout.settings().zones.uplink_bytes_per_s,
    });
    mark_witnesses(&mut answer["members"], &witness_ids(&layout));
    Ok(SortedJson(answer))
}

fn bucket_copies(layout: &Layout, (name, row): NamedBucket<'_>) -> BucketCopies {
    let [copies_before, copies] = layout.n_of(row.copies());
    BucketCopies {
        name: name.to_owned(),
        copies,
        copies_before,
        erasure: code_name(layout.target_code(row.copies())),
        erasure_before: code_name(former_code(layout, row)),
        erasure_is_default: layout.code_choice(row.id) == CodeChoice::Default,
    }
}

/// Preview a change of the members, of a bucket's copies, or of an erasure code
///
/// Changes nothing. A replaced member that is down is added to `remove`. Needs an operator.
#[utoipa::path(
    post, path = "/v1/layout/preview", operation_id = "preview_layout", tag = "cluster", request_body = ChangeWithZones,
    responses(
        (status = 200, description = "What the change would do", body = ChangePreviewed),
        BadRequest, NoSuchMember, AnyConflict, NotThisNode, NoVote,
    )
)]
pub(crate) async fn preview(State(app): App, caller: By, body: Body) -> ApiResult<SortedJson<Value>> {
    caller.require_operator()?;
    let node = app.backend.require_node("layout")?;
    let mut request: ChangeWithZones = document(body).await?;
    pin_request(&mut request.change, &node.layout(), &members_up(&app.backend))?;
    let planned = plan(&app, &request).await?;
    let mut preview = json!(planned.preview);
    mark_witnesses(&mut preview["members"], &witness_ids(&planned.next));
    // The JSON is built by hand: the released `change` of `ChangePreviewed` cannot hold the settings of zones.
    Ok(SortedJson(
        json!({ "status": Success::Success, "change": request, "preview": preview }),
    ))
}

/// Change the members, a bucket's copies, or an erasure code
///
/// Takes the `change` of a preview, and returns when the members have chosen the new layout. The
/// data move afterwards. Needs an operator.
#[utoipa::path(
    post, path = "/v1/layout/apply", operation_id = "apply_layout", tag = "cluster", request_body = ChangeWithZones,
    responses(
        (status = 200, description = "The change has begun", body = ChangeApplied),
        BadRequest, NoSuchMember, AnyConflict, NotThisNode, NoVote,
    )
)]
pub(crate) async fn apply(State(app): App, caller: By, body: Body) -> ApiResult<SortedJson<ChangeApplied>> {
    caller.require_operator()?;
    app.backend.require_node("layout")?;
    let request: ChangeWithZones = prompt_document(body).await?;
    apply_request(&app, &caller, &request).await
}

pub(super) async fn prompt_document<T: serde::de::DeserializeOwned + Default>(body: Body) -> ApiResult<T> {
    let request = tokio::time::timeout(BODY_WITHIN, document(body)).await;
    request.map_err(|_| Problem::bad_request("the body took more than 2 s", "send it again"))?
}

pub(super) async fn apply_request(
    app: &RestState,
    caller: &By,
    request: &ChangeWithZones,
) -> ApiResult<SortedJson<ChangeApplied>> {
    let operator = caller.require_operator()?;
    let node = app.backend.require_node("layout")?;
    let change = plan(app, request).await?.change;
    let asked = serde_json::to_string(&request.change).unwrap_or_default();
    info!(
        by = caller.principal(),
        change = asked,
        second_zone = request.zones.second_zone.as_deref(),
        uplink_bytes_per_s = request.zones.uplink_bytes_per_s,
        witness = (!request.witness.is_empty()).then(|| json!(request.witness).to_string()),
        accept_single_copies =
            (!request.accept_single_copies.is_empty()).then(|| request.accept_single_copies.join(" ")),
        "an operator proposes a change of the layout"
    );
    let stamp = node.change_layout(operator, change).await.map_err(|refusal| {
        let registry = app.backend.cached_registry();
        explain_refusal(&refusal, &node.layout(), &named_buckets(&registry))
    })?;
    Ok(change_applied(stamp))
}

pub(super) fn change_applied(stamp: LayoutStamp) -> SortedJson<ChangeApplied> {
    SortedJson(ChangeApplied {
        status: Success::Success,
        stamp: stamp_text(stamp),
        epoch: stamp.epoch,
    })
}

pub(super) async fn plan(app: &RestState, request: &ChangeWithZones) -> ApiResult<ChangePlan> {
    let node = app.backend.require_node("layout")?;
    Ok(plan_change(&app.backend, node, app.watch.state(), request).await?)
}

//! Shows, previews and changes the members of the cluster, and the copies and erasure codes of buckets
//! (docs/operate/members.md, docs/operate/erasure-coding.md).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use holdfast_client::types::layout::{
    BucketCopies, ChangeApplied, ChangePhase, ChangePreview, ChangePreviewed, ChangeRequest, LayoutStatus, MemberShare,
};
use holdfast_client::types::status::Success;
use holdfast_core::layout::{CodeChoice, Layout, LayoutChange, LayoutEdit, LayoutRefusal, LayoutStamp};
use holdfast_core::types::ids::{BucketId, NodeId};
use holdfast_node::random::random_bytes;
use holdfast_node::runtime::RunningNode;
use holdfast_objects::buckets::counts::count_buckets;
use tracing::info;

use crate::http::document;
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchMember, NoVote, NotThisNode};
use crate::rest::{App, By, RestState};
use crate::status::layout_change::{
    NamedBucket, PlannedChange, check_take_over, code_name, explain_refusal, former_code, largest_n, named_buckets,
    partition_counts, pin_request, require_room, resolve_request, role_name, settings_text, stamp_text,
    what_is_at_risk,
};
use crate::status::shares::StorageForm;

/// A short timeout for the body, so that a thief cannot delay a change until the stolen secret is replaced.
const BODY_WITHIN: Duration = Duration::from_secs(2);
/// A preview goes on without the sizes of the buckets that are not counted by then.
const COUNTS_WITHIN: Duration = Duration::from_secs(10);

/// Get the roles of the members and the progress of a change
///
/// Needs the admin token or the root key.
#[utoipa::path(
    get, path = "/v1/layout/status", operation_id = "layout_status", tag = "cluster",
    responses((status = 200, description = "Members and progress", body = LayoutStatus), NotThisNode)
)]
pub(crate) async fn status(State(app): App, caller: By) -> ApiResult<SortedJson<LayoutStatus>> {
    caller.require_operator()?;
    let node = app.backend.require_node("layout")?;
    // Members and progress must belong to the same layout.
    let (layout, (view, health)) = loop {
        let seen = (node.layout(), app.watch.state().current_health().await);
        if seen.0.stamp() == node.layout().stamp() {
            break seen;
        }
    };
    let registry = app.backend.client.registry();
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
    Ok(SortedJson(LayoutStatus {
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
    }))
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
/// Changes nothing. A replaced member that is down is added to `remove`. Needs the admin token or
/// the root key.
#[utoipa::path(
    post, path = "/v1/layout/preview", operation_id = "preview_layout", tag = "cluster", request_body = ChangeRequest,
    responses(
        (status = 200, description = "What the change would do", body = ChangePreviewed),
        BadRequest, NoSuchMember, AnyConflict, NotThisNode, NoVote,
    )
)]
pub(crate) async fn preview(State(app): App, caller: By, body: Body) -> ApiResult<SortedJson<ChangePreviewed>> {
    caller.require_operator()?;
    let node = app.backend.require_node("layout")?;
    let mut change: ChangeRequest = document(body).await?;
    pin_request(&mut change, &node.layout(), &members_up(&app))?;
    let (_, preview) = plan(&app, &change).await?;
    Ok(SortedJson(ChangePreviewed {
        status: Success::Success,
        change,
        preview,
    }))
}

/// Change the members, a bucket's copies, or an erasure code
///
/// Takes the `change` of a preview, and returns when the members have chosen the new layout. The
/// data move afterwards. Needs the admin token or the root key.
#[utoipa::path(
    post, path = "/v1/layout/apply", operation_id = "apply_layout", tag = "cluster", request_body = ChangeRequest,
    responses(
        (status = 200, description = "The change has begun", body = ChangeApplied),
        BadRequest, NoSuchMember, AnyConflict, NotThisNode, NoVote,
    )
)]
pub(crate) async fn apply(State(app): App, caller: By, body: Body) -> ApiResult<SortedJson<ChangeApplied>> {
    caller.require_operator()?;
    app.backend.require_node("layout")?;
    apply_request(&app, &caller, &prompt_document(body).await?).await
}

pub(super) async fn prompt_document<T: serde::de::DeserializeOwned + Default>(body: Body) -> ApiResult<T> {
    let request = tokio::time::timeout(BODY_WITHIN, document(body)).await;
    request.map_err(|_| Problem::bad_request("the body took more than 2 s", "send it again"))?
}

pub(super) async fn apply_request(
    app: &RestState,
    caller: &By,
    request: &ChangeRequest,
) -> ApiResult<SortedJson<ChangeApplied>> {
    let node = app.backend.require_node("layout")?;
    let (change, _) = plan(app, request).await?;
    let asked = serde_json::to_string(request).unwrap_or_default();
    info!(
        by = caller.principal,
        change = asked,
        "an operator proposes a change of the layout"
    );
    let stamp = node.change_layout(change).await.map_err(|refusal| {
        let registry = app.backend.client.registry();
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

pub(super) async fn plan(app: &RestState, request: &ChangeRequest) -> ApiResult<(LayoutChange, ChangePreview)> {
    let node = app.backend.require_node("layout")?;
    let (before, up) = (node.layout(), members_up(app));
    let registry = app.backend.client.registry();
    let buckets = named_buckets(&registry);
    let change = resolve_request(request, &before, &buckets, &up, u16::from_le_bytes(random_bytes()))?;
    let next = node
        .preview(&change)
        .map_err(|refusal| refused(app, &refusal, &change, &before, &buckets))?;
    let mut bucket_bytes = coded_bytes(app, &before).await;
    for bucket in next.changing_copies().filter_map(|(id, _)| registry.bucket_by_id(id)) {
        // A bucket that cannot be counted must not prevent the change that mends it.
        let count = app.backend.client.count(bucket.settings).await;
        bucket_bytes.extend(count.map(|count| (bucket.settings.id, count.bytes)));
    }
    app.watch.state().ask_for_sizes();
    let (_, health) = app.watch.state().current_health().await;
    let planned = PlannedChange {
        before: &before,
        change: &change,
        next: &next,
        buckets: &buckets,
        bucket_bytes: &bucket_bytes,
        quorums: &registry.quorums(&before),
        code_facts: &node.running().map(RunningNode::code_facts).unwrap_or_default(),
        up: &up,
        members: &health.members,
        is_moving: health.change.phase == ChangePhase::Moving,
    };
    let mut preview = planned.preview();
    if change.is_take_over() {
        let half = app.backend.server.view().half;
        let half = half.ok_or_else(|| explain_refusal(&LayoutRefusal::Outdated, &before, &buckets))?;
        let idle = health.idle_disks.iter().map(|idle| &idle.disk);
        check_take_over(&before, &half, idle, &mut preview)?;
    }
    let converting = planned.converting_buckets();
    let converting = Vec::from_iter(converting.filter_map(|(_, row)| registry.bucket_by_id(row.id).cloned()));
    let counts = count_buckets(&app.backend, &converting, COUNTS_WITHIN).await;
    planned.add_conversion(&mut preview, request, &counts.counted.into_iter().collect());
    // A conversion that has filled a disk must be able to turn back.
    if !request.ignore_space && !change.edits.contains(&LayoutEdit::CancelConversion) {
        require_room(&preview)?;
    }
    Ok((change, preview))
}

/// Explains a refusal, and beyond the budget adds what is at risk.
fn refused(
    app: &RestState,
    refusal: &LayoutRefusal,
    change: &LayoutChange,
    layout: &Layout,
    buckets: &[NamedBucket<'_>],
) -> Problem {
    let mut problem = explain_refusal(refusal, layout, buckets);
    let members = app.backend.server.view().members;
    let since_ms = |node| Some(members.iter().find(|member| member.id == node)?.since_ms);
    if let LayoutRefusal::WouldLoseData(_) = refusal
        && let Some(node) = app.backend.server.node().and_then(|node| node.running())
        && let Some(risk) = what_is_at_risk(layout, buckets, change, &node.code_facts().refilling, since_ms)
    {
        problem.message = format!("{}. {risk}", problem.message);
    }
    problem
}

/// The sizes of the buckets whose bytes are mostly fragments. One that is not counted in time is taken for copies.
async fn coded_bytes(app: &RestState, layout: &Layout) -> BTreeMap<BucketId, u64> {
    const COUNTED_WITHIN: Duration = Duration::from_secs(3);
    let registry = app.backend.client.registry();
    let coded = (registry.buckets()).filter(|bucket| layout.target_code(bucket.settings.copies()).is_some());
    let coded = Vec::from_iter(coded.cloned());
    let counts = BTreeMap::from_iter(count_buckets(&app.backend, &coded, COUNTED_WITHIN).await.counted);
    let sizes = coded.iter().filter_map(|bucket| {
        let (count, settings) = (*counts.get(&bucket.name)?, bucket.settings);
        let form = StorageForm::target(layout, settings.copies()).for_objects(count, settings.n);
        matches!(form, StorageForm::Coded(_)).then_some((settings.id, count.bytes))
    });
    sizes.collect()
}

fn members_up(app: &RestState) -> BTreeSet<NodeId> {
    let members = app.backend.server.view().members;
    members
        .iter()
        .filter(|member| member.up)
        .map(|member| member.id)
        .collect()
}

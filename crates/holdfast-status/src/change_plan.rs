//! Gathers what the preview of a change needs from a running cluster: the sizes of buckets and disks, and who is up.
//! [`crate::layout_change`] computes the preview from it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_client::types::layout::{ChangePhase, ChangePreview};
use holdfast_client::types::zones::ChangeWithZones;
use holdfast_core::layout::{Layout, LayoutChange, LayoutEdit, LayoutRefusal, Losses};
use holdfast_core::types::ids::{BucketId, NodeId};
use holdfast_node::random::random_bytes;
use holdfast_objects::backend::Backend;
use holdfast_objects::buckets::counts::count_buckets;
use holdfast_objects::server::{NodeControl, NodeRuntime};

use crate::health::MemberHealth;
use crate::layout_change::shares::StorageForm;
use crate::layout_change::{
    ChangeRefusal, ChangeResult, MemberSpace, NamedBucket, PlannedChange, check_take_over, explain_refusal,
    gets_new_witness, named_buckets, require_room, require_salvaged, resolve_request, what_is_at_risk,
};
use crate::watch::WatchState;

/// Timeout for counting buckets. A preview continues without the sizes of those that are not counted in time.
const COUNTS_WITHIN: Duration = Duration::from_secs(10);

/// A layout change that the cluster would accept now.
pub struct ChangePlan {
    pub change: LayoutChange,
    /// The layout that the change produces.
    pub next: Layout,
    pub preview: ChangePreview,
}

/// Resolves a request into a layout change, and previews its effects without changing anything.
pub async fn plan_change(
    backend: &Backend,
    node: &dyn NodeControl,
    watch: &WatchState,
    request: &ChangeWithZones,
) -> ChangeResult<ChangePlan> {
    let (before, up) = (node.layout(), members_up(backend));
    let registry = backend.cached_registry();
    let buckets = named_buckets(&registry);
    let change = resolve_request(request, &before, &buckets, &up, u16::from_le_bytes(random_bytes()))?;
    let next = node
        .preview(&change)
        .map_err(|refusal| refused(backend, &refusal, &change, &before, &buckets))?;
    let mut bucket_bytes = coded_bytes(backend, &before).await;
    for bucket in next.changing_copies().filter_map(|(id, _)| registry.bucket_by_id(id)) {
        // Errors are ignored, because a bucket that cannot be counted must not prevent the change that repairs it.
        let count = backend.count_objects(bucket).await;
        bucket_bytes.extend(count.map(|count| (bucket.settings.id, count.bytes)));
    }
    let record_bytes = if gets_new_witness(&before, &next) {
        record_bytes(backend, watch).await
    } else {
        None
    };
    watch.ask_for_sizes();
    let (_, health) = watch.current_health().await;
    let unsalvaged_copy = |node| health.members.get(&node)?.unsalvaged_copy.as_deref();
    require_salvaged(&before, &change, unsalvaged_copy)?;
    let space_of = |member: &MemberHealth| MemberSpace {
        disk: member.disk,
        stored_bytes: member.stored_bytes,
        is_refilling: member.refill.is_some(),
        lacks_master_key: member.lacks_master_key,
    };
    let space = BTreeMap::from_iter(health.members.iter().map(|(id, member)| (*id, space_of(member))));
    let members = next.members().iter().map(|member| member.id);
    let losses = Losses {
        down: members.filter(|node| !up.contains(node)).collect(),
        damaged: BTreeSet::new(),
        ..health.losses.clone()
    };
    let planned = PlannedChange {
        before: &before,
        change: &change,
        next: &next,
        buckets: &buckets,
        bucket_bytes: &bucket_bytes,
        record_bytes,
        quorums: &registry.quorums(&before),
        code_facts: &node.running().map(NodeRuntime::code_facts).unwrap_or_default(),
        up: &up,
        losses: &losses,
        members: &space,
        drives: &health.shared_drives,
        // Members also check their copies after a spare has joined, which moves nothing.
        is_moving: health.change.phase == ChangePhase::Moving && before.is_moving_chunks(),
    };
    let mut preview = planned.preview();
    if change.is_take_over() {
        let half = backend.server.view().half;
        let half = half.ok_or_else(|| explain_refusal(&LayoutRefusal::Outdated, &before, &buckets))?;
        let idle = health.idle_disks.iter().map(|idle| &idle.disk);
        check_take_over(&before, &half, idle, &mut preview)?;
    }
    let converting = planned.converting_buckets();
    let converting = Vec::from_iter(converting.filter_map(|(_, row)| registry.bucket_by_id(row.id).cloned()));
    let counts = count_buckets(backend, &converting, COUNTS_WITHIN).await;
    planned.add_conversion(&mut preview, &request.change, &counts.counted.into_iter().collect());
    // Cancelling a conversion skips the check for room, so that one that has filled a disk can be undone.
    if !request.change.ignore_space && !change.edits.contains(&LayoutEdit::CancelConversion) {
        require_room(&preview)?;
    }
    Ok(ChangePlan { change, next, preview })
}

/// Estimates the size of one copy of all records, which a witness holds. `None` unless all buckets are counted in time.
async fn record_bytes(backend: &Backend, watch: &WatchState) -> Option<u64> {
    let buckets = Vec::from_iter(backend.cached_registry().buckets().cloned());
    let counts = count_buckets(backend, &buckets, COUNTS_WITHIN).await;
    let sizes = watch.with_samples(&counts.counted);
    (counts.uncounted == 0).then(|| sizes.iter().map(|(_, stored)| stored.record_bytes()).sum())
}

/// Explains why a layout change is refused, and adds what is at risk if it exceeds the failure budget.
fn refused(
    backend: &Backend,
    refusal: &LayoutRefusal,
    change: &LayoutChange,
    layout: &Layout,
    buckets: &[NamedBucket<'_>],
) -> ChangeRefusal {
    let mut explained = explain_refusal(refusal, layout, buckets);
    let members = backend.server.view().members;
    let since_ms = |node| Some(members.iter().find(|member| member.id == node)?.since_ms);
    if let LayoutRefusal::WouldLoseData(_) = refusal
        && let Some(node) = backend.server.node().and_then(|node| node.running())
        && let Some(risk) = what_is_at_risk(layout, buckets, change, &node.code_facts(), since_ms)
    {
        explained.message = format!("{}. {risk}", explained.message);
    }
    explained
}

/// Returns the sizes of the buckets whose bytes are mostly fragments. One that is not counted in time counts as copies.
async fn coded_bytes(backend: &Backend, layout: &Layout) -> BTreeMap<BucketId, u64> {
    const COUNTED_WITHIN: Duration = Duration::from_secs(3);
    let registry = backend.cached_registry();
    let coded = (registry.buckets()).filter(|bucket| layout.target_code(bucket.settings.copies()).is_some());
    let coded = Vec::from_iter(coded.cloned());
    let counts = BTreeMap::from_iter(count_buckets(backend, &coded, COUNTED_WITHIN).await.counted);
    let sizes = coded.iter().filter_map(|bucket| {
        let (count, settings) = (*counts.get(&bucket.name)?, bucket.settings);
        let form = StorageForm::target(layout, settings.copies()).for_objects(count, settings.n);
        matches!(form, StorageForm::Coded(_)).then_some((settings.id, count.bytes))
    });
    sizes.collect()
}

pub fn members_up(backend: &Backend) -> BTreeSet<NodeId> {
    let members = backend.server.view().members;
    members
        .iter()
        .filter(|member| member.up)
        .map(|member| member.id)
        .collect()
}

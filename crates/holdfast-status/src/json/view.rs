//! The cluster and its members as JSON, for `GET /v1/cluster` and for the stream of the console.

use std::collections::BTreeMap;

use holdfast_client::types::backups::{BackupReport, KnownBackups};
use holdfast_client::types::cluster::{
    Checked, ClusterJson, Facts, FindingJson, Forgetting, HintedPartitions, IdleDiskJson, Many, MemberJson,
    RegisteredWithJson, Scrub,
};
use holdfast_client::types::protection::Protection;
use holdfast_client::types::recovery::{ClusterGuidance, Diagnosis};
use holdfast_client::types::status::Success;
use holdfast_core::types::member::facts::{NodeFacts, Trust};
use holdfast_core::types::member::state::MemberState;
use holdfast_objects::backend::Backend;
use holdfast_objects::features::backup::history::BackupHistory;
use holdfast_objects::server::{ClusterView, MemberStatus};
use holdfast_store::DiskBytes;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use crate::health::{Cut, HealthFinding, HealthSummary, IdleDiskHealth, MemberHealth};
use crate::json::{NodeNames, time};
use crate::layout_change::{protection_text, role_name};
use crate::stats::NodeStats;
use crate::wording::why_name;

/// The cluster as seen by the node asked, with recent statistics of all members
#[derive(Serialize, ToSchema)]
pub struct View {
    #[serde(flatten)]
    cluster: ClusterStatus,
    /// Statistics by member id
    #[schema(value_type = BTreeMap<String, NodeStats>)]
    stats: BTreeMap<String, Value>,
}

/// The cluster as seen by the node asked
#[derive(Serialize, ToSchema)]
#[schema(as = Cluster)]
pub struct ClusterStatus {
    // Wraps the client's released type, because a new field in it would break programs that construct it.
    #[serde(flatten)]
    state: ClusterJson,
    #[serde(flatten)]
    guidance: ClusterGuidance,
    /// What the cluster can lose now. Null at a gateway
    protection: Option<Protection>,
    /// Whether deleted objects free their space although members are down. That needs a majority, and release 0.5.0 on all
    frees_without_all: bool,
}

/// Marks the witnesses in the JSON of a [`ClusterStatus`]. The client's released `MemberJson` cannot have the field.
fn with_witnesses(mut cluster: Value, view: &ClusterView) -> Value {
    let members = cluster.get_mut("members").and_then(Value::as_array_mut);
    for (json, member) in members.into_iter().flatten().zip(&view.members) {
        if member.is_witness {
            json["witness"] = true.into();
        }
    }
    cluster
}

/// The cluster as a [`ClusterStatus`], with sorted field names.
pub fn cluster_status_json(backend: &Backend, view: &ClusterView, health: &HealthSummary) -> Value {
    let cluster = serde_json::to_value(cluster_status(backend, view, health));
    let mut cluster = with_witnesses(cluster.unwrap_or_default(), view);
    add_steps(cluster.get_mut("findings"), &health.findings);
    with_steps_of_others(cluster, health)
}

/// Adds `next` to `diagnosis.others` in the JSON of a status or a recovery.
pub fn with_steps_of_others(mut answer: Value, health: &HealthSummary) -> Value {
    if let Some(diagnosis) = &health.diagnosis {
        add_steps(answer.pointer_mut("/diagnosis/others"), &diagnosis.others);
    }
    answer
}

/// Adds `next` to a list of findings in JSON. The client's released `FindingJson` cannot have the field.
fn add_steps(list: Option<&mut Value>, findings: &[HealthFinding]) {
    for (json, finding) in list.and_then(Value::as_array_mut).into_iter().flatten().zip(findings) {
        json["next"] = serde_json::json!(finding.advice);
    }
}

fn cluster_status(backend: &Backend, view: &ClusterView, health: &HealthSummary) -> ClusterStatus {
    let drives = (health.members.iter()).filter_map(|(id, member)| Some((id.to_string(), member.drive.clone()?)));
    let mut guidance = ClusterGuidance::default();
    guidance.diagnosis = diagnosis_json(health);
    guidance.tips = backend
        .server
        .node()
        .map_or_else(Vec::new, |node| health.tips(&node.layout()));
    guidance.drives = drives.collect();
    (guidance.comparisons, guidance.comparisons_unlisted) = (health.comparisons.clone(), health.comparisons_unlisted);
    guidance.cuts = health.cuts.iter().copied().map(Cut::json).collect();
    ClusterStatus {
        state: cluster_json(backend, view, health),
        guidance,
        protection: health.protection.clone(),
        frees_without_all: view.forgetting.frees_without_all,
    }
}

pub fn diagnosis_json(health: &HealthSummary) -> Option<Diagnosis> {
    let (found, mut json) = (health.diagnosis.as_ref()?, Diagnosis::default());
    (json.kind, json.level) = (found.kind.name().into(), health.level().name().into());
    (json.problem, json.risk, json.action) = (found.problem.clone(), found.risk.clone(), found.action());
    json.next = found.advice.clone();
    (json.recoverable, json.has_proposal) = (found.is_ready, found.plan.is_some());
    json.others = found.others.iter().map(finding_json).collect();
    Some(json)
}

fn finding_json(finding: &HealthFinding) -> FindingJson {
    FindingJson {
        kind: finding.kind.name().into(),
        level: finding.kind.level().name().into(),
        message: finding.text.clone(),
        what_to_do: finding.advice.text(),
    }
}

fn cluster_json(backend: &Backend, view: &ClusterView, health: &HealthSummary) -> ClusterJson {
    let names = NodeNames::of(backend);
    let down = view.members.iter().filter(|member| !member.up);
    let down: Vec<_> = down.map(|member| member.id).collect();
    let unknown = MemberHealth::default();
    ClusterJson {
        status: Success::Success,
        role: backend.server.node().map_or("gateway", |_| "node").into(),
        headline: health.headline.clone(),
        sentence: health.sentence.clone(),
        level: health.level().name().into(),
        verdict: health.verdict(),
        tolerance: health.protection.as_ref().map(protection_text),
        findings: health.findings.iter().map(finding_json).collect(),
        node: names.node(view.node),
        cluster: view.cluster.clone(),
        epoch: view.epoch,
        partitions: view.partitions,
        members: view
            .members
            .iter()
            .map(|member| member_json(member, health.members.get(&member.id).unwrap_or(&unknown), view, &names))
            .collect(),
        members_are_disks: health.members_are_disks,
        idle_disks: health
            .idle_disks
            .iter()
            .map(|idle| idle_disk_json(idle, &names))
            .collect(),
        down: names.nodes(&down),
        unsafe_no_sync: view.unsafe_no_sync,
        clock_off_ms: view.clock_off_ms,
        checked: checked(view),
        forgetting: Forgetting {
            bodies: view.forgetting.bodies,
            bytes: view.forgetting.bytes,
            held_by: view.forgetting.held.map(|(node, _)| names.node(node)),
            held_because: view.forgetting.held.map(|(_, why)| why_name(why).into()),
        },
        backup: backend.server.node().map(|_| known_backups(backend, health)),
    }
}

fn known_backups(backend: &Backend, health: &HealthSummary) -> KnownBackups {
    let history = BackupHistory::cached(backend);
    let [last, last_whole] = backup_reports(&history);
    KnownBackups {
        message: health.backup_text.clone(),
        last,
        last_whole,
    }
}

/// Converts the last backup and the last whole one into REST's reports.
pub fn backup_reports(history: &BackupHistory) -> [Option<BackupReport>; 2] {
    [&history.last, &history.last_whole].map(|backup| {
        backup.as_ref().map(|backup| BackupReport {
            archive: backup.archive.clone(),
            began_ms: backup.began_ms,
            is_whole: backup.is_whole,
            versions: backup.versions,
            bytes: backup.bytes,
            age_s_max: Some(history.age_s_max()),
        })
    })
}

/// The cluster as a [`View`], with sorted field names.
pub(crate) fn view_json(
    backend: &Backend,
    view: &ClusterView,
    health: &HealthSummary,
    stats: BTreeMap<String, Value>,
) -> Value {
    let cluster = cluster_status(backend, view, health);
    with_witnesses(serde_json::to_value(View { cluster, stats }).unwrap_or_default(), view)
}

fn member_json(member: &MemberStatus, health: &MemberHealth, view: &ClusterView, names: &NodeNames) -> MemberJson {
    let is_self = member.id == view.node;
    let registered_with = view.registered_with.as_ref().filter(|_| is_self);
    MemberJson {
        id: member.id.to_string(),
        name: member.name.clone(),
        zone: member.zone.clone(),
        host: health.host.clone(),
        path: health.path.clone(),
        role: health.role.map(|role| role_name(role).into()),
        address: member.address.clone(),
        s3: member.s3.clone(),
        rest: member.rest.clone(),
        capacity_bytes: member.capacity_bytes,
        up: member.up,
        state: state_name(member.state).into(),
        since: (member.since_ms > 0).then(|| time(member.since_ms)),
        maintenance: member.maintenance,
        clock_ahead_ms: member.clock_ahead_ms,
        hints_owed: member.hints_owed,
        facts: member.facts.as_ref().map(|gossiped| facts(gossiped, health.disk)),
        version: health.version.clone(),
        disk_full: health.is_full,
        refill: health.refill,
        is_self,
        registered_with: registered_with.map(|(founder, address)| RegisteredWithJson {
            node: names.node(*founder),
            address: address.clone(),
        }),
    }
}

fn idle_disk_json(idle: &IdleDiskHealth, names: &NodeNames) -> IdleDiskJson {
    let disk = &idle.disk;
    IdleDiskJson {
        host: idle.host.clone(),
        path: disk.path.clone(),
        member: idle.member.map(|member| names.node(member)),
        cause: disk.cause.name().into(),
        error: disk.error.clone(),
        since: (disk.since_ms > 0).then(|| time(disk.since_ms)),
        what_to_do: idle.advice.text(),
    }
}

const fn checked(view: &ClusterView) -> Checked {
    let checked = &view.checked;
    Checked {
        read_through: checked.is_read,
        differences: checked.differences,
        fingerprints_wrong: checked.fingerprints_wrong,
        scrub: Scrub {
            running: checked.scrub.is_running,
            ended_ms: checked.scrub.ended_ms,
            records: checked.scrub.records,
            chunks: checked.scrub.chunks,
            bytes: checked.scrub.bytes,
            damaged: checked.scrub.damaged,
        },
        records_repaired: checked.records_repaired,
        chunks_repaired: checked.chunks_repaired,
        copies_lost: checked.copies_lost,
    }
}

/// Name of a member's state.
pub(crate) const fn state_name(state: MemberState) -> &'static str {
    match state {
        MemberState::Up => "up",
        MemberState::Suspect => "suspect",
        MemberState::Unheard => "unheard",
        MemberState::Down => "down",
        MemberState::Stopped => "stopped",
    }
}

/// Name of a disk's trust state.
pub(crate) const fn soundness_name(soundness: Trust) -> &'static str {
    match soundness {
        Trust::Sound => "sound",
        Trust::Unconfirmed => "unvouched",
        Trust::Filling => "filling",
    }
}

fn facts(facts: &NodeFacts, disk: Option<DiskBytes>) -> Facts {
    Facts {
        actor: facts.actor.to_string(),
        boot: facts.boot,
        epoch: facts.epoch,
        format_level: facts.format_level,
        disk_used_bytes: disk.map_or(0, |disk| disk.used),
        disk_total_bytes: disk.map_or(0, |disk| disk.total),
        hinted_partitions: match &facts.hinted {
            holdfast_core::types::member::facts::Hinted::Only(partitions) => {
                HintedPartitions::Only(partitions.iter().map(|partition| partition.0).collect())
            }
            holdfast_core::types::member::facts::Hinted::Many => HintedPartitions::Many(Many::Many),
        },
        soundness: soundness_name(facts.trust).into(),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_client::types::words::{finding_kinds, levels, one_of};
    use holdfast_core::types::ids::NodeId;
    use holdfast_objects::server::{ClusterView, MemberStatus};
    use serde_json::json;

    use super::with_witnesses;
    use crate::health::{FindingKind, HealthLevel};

    #[test]
    fn only_a_witness_has_the_field() {
        let member = |id| MemberStatus {
            is_witness: id == 2,
            ..MemberStatus::at(NodeId(id), String::new(), true)
        };
        let view = ClusterView::without_disk(NodeId(1), String::new(), 64, vec![member(1), member(2)]);
        let marked = with_witnesses(json!({ "members": [{}, {}] }), &view);
        assert_eq!(marked, json!({ "members": [{}, { "witness": true }] }));
    }

    #[test]
    fn the_openapi_document_lists_every_kind_and_level_of_finding() {
        assert!(finding_kinds() == one_of(FindingKind::ALL.iter().map(|kind| kind.name())));
        assert!(levels() == one_of(HealthLevel::ALL.map(HealthLevel::name)));
    }
}

//! Writes the page that Prometheus reads. All but the request counters is computed when the page is read.
//!
//! Some figures that only grow are gauges without `_total`, because the first release named them so.

mod buckets;
mod connections;
mod disks;
mod imports;
mod layout;
mod merge;
mod orphans;
mod page;
mod pieces;
mod process;
mod replication;
mod store;
mod users;
mod witness;
mod zones;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_core::node::RoundStats;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::member::state::MemberState;
use holdfast_core::types::repair::RepairReport;
use holdfast_node::cluster::{LeaseStats, SpillStats};
use holdfast_objects::access::Caller;
use holdfast_objects::backend::Backend;
use holdfast_objects::features::backup::history::BackupHistory;
use holdfast_objects::server::{ClusterView, MemberStatus};

use crate::health::{FindingKind, HealthLevel, HealthSummary, VERSION};
use crate::json::view::{soundness_name, state_name};
use crate::stats::requests::request_stats;
use crate::watch::WatchState;
use page::MetricsPage;

pub use orphans::OrphanGauge;

/// Buckets that are not counted within this timeout are left out. Prometheus gives a scrape 10 s by
/// default.
const COUNTED_WITHIN: Duration = Duration::from_secs(3);

/// Writes this server's metrics page. `request_counters` returns the text of the front ends' counters.
pub async fn server_page(
    backend: &Arc<Backend>,
    watch: &WatchState,
    orphans: &OrphanGauge,
    request_counters: fn() -> String,
    names_buckets: bool,
) -> String {
    let mut page = anonymous_page(backend, watch, orphans, request_counters).await;
    if names_buckets {
        buckets::write_requests(&mut page, backend);
    }
    page.0
}

/// Writes the metrics on the sizes of buckets and users. They cover the whole cluster, so a machine shows them once.
pub async fn sizes_page(backend: &Backend, caller: &Caller) -> String {
    let mut page = MetricsPage(String::new());
    buckets::write_sizes(&mut page, backend).await;
    users::write(&mut page, backend, caller).await;
    page.0
}

/// Merges the metrics pages of a machine's workers, given by their names, into one.
pub fn merged_page(pages: &BTreeMap<String, String>, names_buckets: bool) -> String {
    merge::merge(pages, |family| {
        names_buckets || !family.starts_with(buckets::FAMILY_PREFIX)
    })
}

/// Writes the metrics that this server shows without credentials.
async fn anonymous_page(
    backend: &Arc<Backend>,
    watch: &WatchState,
    orphans: &OrphanGauge,
    request_counters: fn() -> String,
) -> MetricsPage {
    let (view, health) = watch.recent_health().await;
    let mut page = MetricsPage(request_counters());
    page.labelled("holdfast_build_info", "Always 1.", "version", [(VERSION, 1)]);
    if let Some(certificate) = watch.certificate() {
        page.single(
            "holdfast_certificate_expiry_timestamp_seconds",
            "When the TLS certificate of the client ports expires.",
            certificate.not_after_s,
        );
    }
    write_health(&mut page, &view, &health);
    write_members(&mut page, &view, &health);
    disks::write(&mut page, &health);
    witness::write(&mut page, &health);
    if let Some(room) = watch.room(&health, &[]) {
        page.single(
            "holdfast_room_bytes",
            "Estimate of the bytes of objects that still fit into the cluster.",
            room.bytes,
        );
    }
    write_load(&mut page, &view);
    write_leases(&mut page, backend.lease_stats());
    page.single(
        "holdfast_upload_backoffs_total",
        "Times that a chunk was refused by a disk with a full queue. All uploads of this server then slow down.",
        backend.upload_backoff_count(),
    );
    let repair = backend.server.node().map(|node| node.repair_report());
    write_upkeep(&mut page, &view, &repair.unwrap_or_default());
    if let Some(node) = backend.server.node() {
        write_rounds(&mut page, node.rounds());
        write_spills(&mut page, backend.spill_stats());
        let late = backend.conditions.all().remove(FindingKind::EventsWaiting.name());
        page.single(
            "holdfast_events_waiting",
            "Late events of the webhooks that this node delivers.",
            late.map_or(0, |late| late.count),
        );
        layout::write(&mut page, node);
        connections::write(&mut page, &node.peers(), &node.layout(), view.node);
        zones::write(&mut page, node, &view);
        pieces::write(&mut page, node, &health);
        imports::write(&mut page, backend);
        replication::write(&mut page, backend);
        if let Some(running) = node.running() {
            store::write(&mut page, running, node.disk());
        }
        let last_whole = BackupHistory::cached(backend).last_whole;
        page.single(
            "holdfast_backup_last_whole_timestamp_seconds",
            "When the last whole backup of the cluster began. 0 if none is known.",
            last_whole.map_or(0, |backup| backup.began_ms / 1_000),
        );
        orphans.write(&mut page, backend).await;
        page.single(
            "holdfast_lost_objects",
            "Objects of the whole cluster that are known to lack a chunk on every node.",
            holdfast_objects::features::lost_objects::lost_count(backend),
        );
    }
    process::write(&mut page);
    page
}

fn write_health(page: &mut MetricsPage, view: &ClusterView, health: &HealthSummary) {
    page.labelled(
        "holdfast_health_finding",
        "1 for each kind of finding in `holdfast cluster status`.",
        "kind",
        FindingKind::ALL
            .iter()
            .map(|kind| (kind.name(), u8::from(health.is_found(*kind)))),
    );
    page.labelled(
        "holdfast_health",
        "1 for the level of the most severe finding.",
        "level",
        HealthLevel::ALL.map(|level| (level.name(), u8::from(level == health.level()))),
    );
    if let Some(protection) = &health.protection {
        page.labelled(
            "holdfast_can_lose",
            "How many more disks (or nodes), or else hosts or zones, the cluster can lose.",
            "unit",
            [
                ("disks", protection.disks),
                ("hosts", protection.hosts),
                ("zones", protection.zones),
            ],
        );
    }
    page.labelled(
        "holdfast_soundness",
        "1 for the state of the data on this node's disk.",
        "state",
        [Trust::Sound, Trust::Unconfirmed, Trust::Filling]
            .map(|state| (soundness_name(state), u8::from(state == view.soundness))),
    );
    page.single(
        "holdfast_clock_off_seconds",
        "How far this node's clock is ahead of most others. 0 within the tolerance.",
        view.clock_off_ms.unwrap_or(0) as f64 / 1_000.0,
    );
}

/// A member's state in the metrics. Maintenance is a state of its own, so that it raises no alarm. A member without a
/// connection is down, even if gossip reports it as up.
fn state_label(member: &MemberStatus) -> &'static str {
    match member.state {
        _ if member.maintenance => "maintenance",
        MemberState::Up | MemberState::Suspect if !member.up => state_name(MemberState::Down),
        state => state_name(state),
    }
}

fn write_members(page: &mut MetricsPage, view: &ClusterView, health: &HealthSummary) {
    let count = |state| {
        view.members
            .iter()
            .filter(|member| state_label(member) == state)
            .count()
    };
    let states = ["up", "suspect", "unheard", "down", "stopped", "maintenance"].map(|state| (state, count(state)));
    page.labelled("holdfast_members", "Members in each state.", "state", states);
    let mut each = |name, help, value: &dyn Fn(&MemberStatus) -> Option<f64>| {
        let samples = view
            .members
            .iter()
            .filter_map(|member| Some((member.name.as_str(), value(member)?)));
        page.labelled(name, help, "member", samples);
    };
    let disk = |member: &MemberStatus| health.members.get(&member.id)?.disk;
    each("holdfast_disk_size_bytes", "Size of the disk.", &|member| {
        Some(disk(member)?.total as f64)
    });
    each("holdfast_disk_free_bytes", "Free space on the disk.", &|member| {
        Some(disk(member)?.free() as f64)
    });
    each("holdfast_disk_free_ratio", "Free part of the disk.", &|member| {
        disk(member).map(|disk| disk.free() as f64 / disk.total as f64)
    });
    each(
        "holdfast_metadata_free_ratio",
        "Free part of the metadata device.",
        &|member| {
            let device = health.members.get(&member.id)?.metadata?;
            Some(device.free() as f64 / device.total as f64)
        },
    );
    each("holdfast_refill_done_ratio", "Progress of a refill.", &|member| {
        Some(health.members.get(&member.id)?.refill?.percent as f64 / 100.0)
    });
    each("holdfast_hints_owed", "Writes kept here for the member.", &|member| {
        Some(member.hints_owed as f64)
    });
    each(
        "holdfast_hints_owed_seconds",
        "How long writes have been kept here for the member.",
        &|member| Some(member.hints_owed_for_s as f64),
    );
    each(
        "holdfast_gate_held",
        "1 if some deleted data or tombstones wait for the member.",
        &|member| Some(view.forgetting.held.is_some_and(|(by, _)| by == member.id).into()),
    );
}

fn write_load(page: &mut MetricsPage, view: &ClusterView) {
    let (requests, load) = (request_stats(), view.load);
    page.single(
        "holdfast_received_bytes_total",
        "Bytes in the bodies of client requests.",
        requests.bytes_in,
    );
    page.single(
        "holdfast_sent_bytes_total",
        "Bytes in the bodies of responses to clients.",
        requests.bytes_out,
    );
    page.single("holdfast_operations_in_flight", "Requests in progress.", load.in_flight);
    page.single(
        "holdfast_operations_for_slow_members",
        "Writes kept for members that have not confirmed them.",
        load.stragglers,
    );
    page.single(
        "holdfast_bytes_for_slow_members",
        "Bytes kept for members that have not confirmed them.",
        load.straggling_bytes,
    );
    page.single(
        "holdfast_given_up_for_slow_members",
        "Writes left to the next comparison, since the start.",
        load.stragglers_given_up,
    );
    page.single(
        "holdfast_overload_refused",
        "Requests refused because of overload, since the start.",
        load.refused,
    );
}

fn write_leases(page: &mut MetricsPage, leases: LeaseStats) {
    page.single(
        "holdfast_registry_row_reads_total",
        "Cached buckets, keys and settings that were read from a majority for want of the registry's lease.",
        leases.row_reads,
    );
    page.single(
        "holdfast_registry_changes_confirmed_total",
        "Changes of rights and settings through this server that all nodes and gateways confirmed.",
        leases.changes_confirmed,
    );
    page.single(
        "holdfast_registry_changes_delayed_total",
        "Changes of rights and settings through this server that waited 2 s for a node or gateway.",
        leases.changes_delayed,
    );
}

fn write_spills(page: &mut MetricsPage, spills: SpillStats) {
    page.single(
        "holdfast_spill_bytes",
        "Bytes of running uploads that wait on this node's disk, because memory for bodies is short.",
        spills.bytes,
    );
    page.single(
        "holdfast_spill_written_bytes_total",
        "Bytes of uploads that were kept on disk in place of memory.",
        spills.written_bytes,
    );
    page.single(
        "holdfast_spill_failures_total",
        "Uploads that could not use the disk in place of memory, because it was nearly full or failed.",
        spills.failures,
    );
}

fn write_rounds(page: &mut MetricsPage, rounds: RoundStats) {
    page.single(
        "holdfast_rounds_chosen_total",
        "Rounds of this node that decided conditional or strict writes.",
        rounds.chosen,
    );
    page.single(
        "holdfast_rounds_outbid_total",
        "Rounds of this node that lost to another node's and began again.",
        rounds.outbid,
    );
    page.single(
        "holdfast_rounds_unfinished",
        "Keys for which this node has voted and waits for the outcome.",
        rounds.unfinished,
    );
}

fn write_upkeep(page: &mut MetricsPage, view: &ClusterView, repair: &RepairReport) {
    let (garbage, checked, scrub) = (view.forgetting, view.checked, view.checked.scrub);
    page.single("holdfast_dead_bodies", "Deleted bodies not yet freed.", garbage.bodies);
    page.single("holdfast_dead_bytes", "Deleted bytes not yet freed.", garbage.bytes);
    page.single(
        "holdfast_dead_bytes_held",
        "Deleted bytes that wait for an absent member or for hints, while the rest is freed.",
        garbage.held_bytes,
    );
    page.single(
        "holdfast_dead_bodies_owed",
        "Freed bodies whose chunks a member that was absent must still remove.",
        garbage.owed_bodies,
    );
    page.single(
        "holdfast_dead_bodies_overdue",
        "Deleted bodies that would be freed by now if garbage collection kept up.",
        garbage.overdue_bodies,
    );
    page.single(
        "holdfast_dead_bytes_overdue",
        "Deleted bytes that would be freed by now if garbage collection kept up.",
        garbage.overdue_bytes,
    );
    page.single(
        "holdfast_dead_bodies_freed_total",
        "Deleted bodies that have left this node's backlog.",
        garbage.freed_bodies,
    );
    page.single(
        "holdfast_dead_bytes_freed_total",
        "Deleted bytes that have left this node's backlog.",
        garbage.freed_bytes,
    );
    page.single(
        "holdfast_differences_found",
        "Differences to other nodes that comparisons found, since the start.",
        checked.differences,
    );
    page.single(
        "holdfast_deletions_refused_total",
        "Deletions that failed their safety check. More than 0 is a bug.",
        garbage.refused.count,
    );
    page.single(
        "holdfast_fingerprints_wrong",
        "Wrong fingerprints since the start. More than 0 is a bug.",
        checked.fingerprints_wrong,
    );
    page.single(
        "holdfast_records_repaired",
        "Records repaired since the start.",
        checked.records_repaired,
    );
    page.single(
        "holdfast_chunks_repaired",
        "Chunks repaired since the start.",
        checked.chunks_repaired,
    );
    page.single(
        "holdfast_copies_lost",
        "Objects damaged on several nodes at once, since the start.",
        checked.copies_lost,
    );
    page.single(
        "holdfast_scrub_running",
        "1 during a scrub.",
        u8::from(scrub.is_running),
    );
    page.single(
        "holdfast_scrub_damaged",
        "Damage found by the last scrub.",
        scrub.damaged,
    );
    page.single(
        "holdfast_scrub_ended_seconds",
        "End of the last scrub, in Unix time.",
        scrub.ended_ms as f64 / 1_000.0,
    );
    page.single(
        "holdfast_repair_running",
        "1 during a repair.",
        u8::from(repair.is_running),
    );
    page.single(
        "holdfast_repair_done_ratio",
        "Progress of the last repair.",
        f64::from(repair.permille()) / 1_000.0,
    );
    page.single(
        "holdfast_repair_ended_seconds",
        "End of the last repair, in Unix time.",
        repair.ended_ms as f64 / 1_000.0,
    );
    page.single(
        "holdfast_repair_unhealed",
        "Objects that the last repair could not restore.",
        repair.unhealed,
    );
}

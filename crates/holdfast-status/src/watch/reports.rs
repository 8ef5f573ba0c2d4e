//! Collects the members' reports about themselves, and computes the cluster's health from them.
//!
//! A node asks for reports when it starts, and when somebody wants to know the health of the
//! cluster. So an idle cluster sends none. If a datagram is lost, the member's last report counts.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use holdfast_core::layout::Layout;
use holdfast_core::node::HandoverStage;
use holdfast_core::types::comparison::{ComparisonObstacle, ComparisonState};
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::member::state::MemberState;
use holdfast_node::clock::unix_ms;
use holdfast_node::runtime::LinkState;
use holdfast_objects::features::backup::history::BackupHistory;
use holdfast_objects::features::expiry::pause;
use holdfast_objects::server::{CertificateValidity, ClusterView, MemberStatus, NodeControl, NodeRuntime, Operator};
use holdfast_store::{DiskBytes, DiskGauge};

use super::WatchState;
use super::disks::hash_of;
use super::messages::WatchMessage;
use super::move_meter::MoveMeter;
use super::piece_meter::PieceMeter;
use super::record_meter::{RecordMeter, count_moving};
use crate::disk_reading::READ_WITHIN;
use crate::health::{
    ClusterHealth, DamageReport, HealthSummary, LinkReport, MemberReport, RecordReport, ScheduleReport, VERSION,
    clear_recorded_backups, piece_facts, raise_garbage_backlog, raise_losses, raise_refused_deletions,
    raise_stalled_disk, short_hash,
};
use crate::layout_change::named_buckets;
use crate::stats::most_owed;

/// The minimum interval between two requests for reports. `/metrics` needs no credentials, so its readers
/// must not decide how much work the members do.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The minimum interval between the report requests of `cluster status`. An earlier call is delayed, and uses no cached reports.
const STATUS_ASKS_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// Readers that poll on every node, such as Prometheus, reuse the reports for this time multiplied by the
/// number of members. So a node sends at most ten requests and ten reports a second for them.
const REUSED_PER_MEMBER: Duration = Duration::from_millis(100);
/// How long a reader waits for the reports of members that are up and do not answer, on top of their distance.
const ANSWERS_WITHIN: Duration = Duration::from_millis(300);
/// The longest round trip that prolongs this wait. The last ping may have met a member that stood still.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);
/// How long before the last request a report may have arrived, if its links are to count. An older one may call a member
/// up that has died since, and this node would take its own view for a cut.
const LINKS_VALID_FOR: Duration = Duration::from_secs(5);
/// Limits the twins that a report lists, because it must fit into one datagram.
const TWINS_MAX: usize = 3;
/// After a preview has asked for sizes, reports include the size of the store for this long.
const SIZE_WANTED_FOR: Duration = Duration::from_secs(2);
/// How long a measured size of the store is reported. An older one is from an earlier preview, or the disk hangs.
pub(super) const SIZE_VALID_FOR: Duration = Duration::from_secs(10);
/// Limits the members that a report lists as not caught up, because it must fit into one datagram.
const NOT_CAUGHT_UP_MAX: usize = 8;
/// Limits the drives of one volume that a report lists, because it must fit into one datagram.
const DRIVE_IDS_MAX: usize = 6;
/// Limits the returning nodes that a report lists, because it must fit into one datagram.
const RETURNING_MAX: usize = 4;

/// Identifies the running kernel, which the containers of a machine share. Empty outside Linux.
static BOOT_ID: LazyLock<Vec<u8>> =
    LazyLock::new(|| std::fs::read("/proc/sys/kernel/random/boot_id").unwrap_or_default());

#[derive(Default)]
pub(super) struct MemberReports {
    asked_at: Option<Instant>,
    received: BTreeMap<NodeId, (Instant, MemberReport)>,
    /// The first and the latest size of this node's store during a refill, each with its time.
    store_sizes: Option<[(Instant, u64); 2]>,
    size_wanted_at: Option<Instant>,
    moves: MoveMeter,
    pieces: PieceMeter,
    records: RecordMeter,
}

impl MemberReports {
    /// The report of a member's present run, and when it arrived.
    fn current(&self, member: &MemberStatus) -> Option<&(Instant, MemberReport)> {
        let received = self.received.get(&member.id);
        received.filter(|(_, report)| member.facts.as_ref().is_none_or(|facts| facts.run == report.run))
    }

    /// The report of a member's present run. One that is no answer to a recent request says nothing about links.
    fn valid(&self, member: &MemberStatus) -> Option<MemberReport> {
        let (at, mut report) = self.current(member)?.clone();
        if at + LINKS_VALID_FOR < self.asked_at.unwrap_or_else(Instant::now) {
            (report.links, report.twins) = (None, Vec::new());
        }
        Some(report)
    }

    /// When a member's report arrived, and its hash of the list of data directories that no member serves.
    pub(super) fn idle_list(&self, member: &MemberStatus) -> Option<(Instant, u64)> {
        let (at, report) = self.current(member)?;
        Some((*at, report.idle_list?))
    }
}

impl WatchState {
    /// The view of this node and the health of the cluster, by reports that were requested within the last second.
    pub async fn current_health(&self) -> (ClusterView, HealthSummary) {
        let view = self.backend.server.view();
        self.refresh_reports(&view).await;
        let health = self.health(&view);
        (view, health)
    }

    /// Like [`Self::current_health`], but the reports are requested after this call. Concurrent calls share one request.
    pub async fn fresh_health(&self) -> (ClusterView, HealthSummary) {
        let (began, asked_at) = (Instant::now(), self.reports().members.asked_at);
        if let Some(pause) = asked_at.and_then(|at| STATUS_ASKS_AGAIN_AFTER.checked_sub(at.elapsed())) {
            tokio::time::sleep(pause).await;
        }
        self.reports().members.asked_at.take_if(|at| *at < began);
        self.current_health().await
    }

    /// Like [`Self::current_health`], for readers that poll on every node.
    pub(crate) async fn recent_health(&self) -> (ClusterView, HealthSummary) {
        let view = self.backend.server.view();
        self.refresh_old_reports(&view).await;
        let health = self.health(&view);
        (view, health)
    }

    /// Refreshes the members' reports unless they may be reused. Just requested ones may still be on their way.
    pub(super) async fn refresh_old_reports(&self, view: &ClusterView) {
        let reusable = ASK_AGAIN_AFTER..REUSED_PER_MEMBER * view.members.len() as u32;
        let asked_at = self.reports().members.asked_at;
        if !asked_at.is_some_and(|at| reusable.contains(&at.elapsed())) {
            self.refresh_reports(view).await;
        }
    }

    /// Asks the members for their reports, and waits a short time for those that are up.
    pub async fn refresh_reports(&self, view: &ClusterView) {
        let Some(node) = self.backend.server.node() else {
            // A gateway reports only on itself. After a timeout, it judges its master key by what it read last.
            let _ = tokio::time::timeout(ANSWERS_WITHIN, self.backend.keyring.refresh()).await;
            return self.read_master_key_file().await;
        };
        let asked_at = self.ask_for_reports();
        self.read_for_report(view).await;
        let has_answered = |member: &MemberStatus| {
            let reports = self.reports();
            reports.members.received.get(&member.id).is_some_and(|(at, report)| {
                *at >= asked_at && report.idle_list.is_none_or(|hash| reports.idle_lists.is_complete(hash))
            })
        };
        let mut arrivals = self.report_arrived.subscribe();
        // We also wait for members that only gossip holds up, because the connections of a twin keep breaking.
        let may_answer = |member: &&MemberStatus| member.up || member.state == MemberState::Up;
        let others = || (view.members.iter().filter(may_answer)).filter(|member| member.id != view.node);
        let answered = arrivals.wait_for(|()| others().all(has_answered));
        // Without the reports of far members, the status would miss a cut between them.
        let round_trips = node.peers().into_iter().filter(|peer| peer.up);
        let round_trip = Duration::from_micros(round_trips.map(|peer| peer.round_trip_us).max().unwrap_or(0));
        let within = ANSWERS_WITHIN + 2 * round_trip.min(ROUND_TRIP_MAX);
        let _ = tokio::time::timeout(within.saturating_sub(asked_at.elapsed()), answered).await;
    }

    /// The health of the cluster, by the reports that have arrived.
    pub(super) fn health(&self, view: &ClusterView) -> HealthSummary {
        let Some(node) = self.backend.server.node() else {
            return HealthSummary::of_gateway(
                view,
                self.certificate(),
                &self.backend.keyring.last_report(),
                &self.backend.conditions.all(),
                unix_ms(),
            );
        };
        let mut reports = BTreeMap::from([(view.node, self.own_report(node, view))]);
        for member in &view.members {
            reports.extend(self.reports().members.valid(member).map(|report| (member.id, report)));
        }
        let registry = self.backend.cached_registry();
        ClusterHealth {
            view,
            layout: &node.layout(),
            buckets: &named_buckets(&registry),
            reports: &reports,
            idle: &self.reported_disks(view),
            repair: &node.repair_report(),
            backups: &BackupHistory::cached(&self.backend),
            now_ms: unix_ms(),
            protection: Default::default(),
            links: Default::default(),
        }
        .judge()
    }

    /// A member's last report, unless it arrived before `since`.
    pub(super) fn report_of(&self, member: NodeId, since: Option<Instant>) -> Option<MemberReport> {
        let (at, report) = self.reports().members.received.get(&member)?.clone();
        (Some(at) >= since).then_some(report)
    }

    /// The certificate of this server's client ports. `None` without TLS.
    pub(crate) fn certificate(&self) -> Option<CertificateValidity> {
        (self.certificate)()
    }

    /// Asks all members for their reports, unless that was just done. Returns when they were asked.
    pub(super) fn ask_for_reports(&self) -> Instant {
        let asked_at = &mut self.reports().members.asked_at;
        asked_at.take_if(|at| at.elapsed() >= ASK_AGAIN_AFTER);
        *asked_at.get_or_insert_with(|| {
            self.send_datagram(None, &WatchMessage::ReportWanted.encode());
            Instant::now()
        })
    }

    /// Asks all members for reports with the sizes of their stores.
    pub(crate) fn ask_for_sizes(&self) {
        let (members, now) = (&mut self.reports().members, Some(Instant::now()));
        (members.asked_at, members.size_wanted_at) = (now, now);
        self.send_datagram(None, &WatchMessage::SizeWanted.encode());
    }

    /// Tells members that copy lost data back to finish without what they cannot reach (rule T7). If a datagram is
    /// lost, its member stays stuck, and the status proposes this again.
    pub fn give_up_refills(&self, _: Operator, accepts_empty_registry: bool) {
        for _ in 0..2 {
            self.send_datagram(None, &WatchMessage::GiveUpRefill { accepts_empty_registry }.encode());
        }
        self.give_up_own_refill(accepts_empty_registry);
    }

    pub(super) fn give_up_own_refill(&self, accepts_empty_registry: bool) {
        if let Some(running) = self.backend.server.node().and_then(NodeControl::running) {
            running.give_up_refill(accepts_empty_registry);
        }
    }

    /// Tells all members to admit these returning nodes (rule L7). If a datagram is lost, the status proposes this again.
    pub fn approve_returns(&self, _: Operator, nodes: &[NodeId]) {
        for node in nodes {
            for _ in 0..2 {
                self.send_datagram(None, &WatchMessage::ApproveReturn(*node).encode());
            }
            self.approve_return_here(*node);
        }
    }

    pub(super) fn approve_return_here(&self, node: NodeId) {
        if let Some(running) = self.backend.server.node().and_then(NodeControl::running) {
            running.approve_return(node);
        }
    }

    pub(super) fn send_size(self: &Arc<Self>, to: NodeId) {
        self.reports().members.size_wanted_at = Some(Instant::now());
        self.send_report(Some(to));
    }

    /// Sends this node's report to one member, or to all, once its figures are read.
    pub(super) fn send_report(self: &Arc<Self>, to: Option<NodeId>) {
        let state = Arc::clone(self);
        tokio::spawn(async move {
            if let Some(node) = state.backend.server.node() {
                let view = state.backend.server.view();
                state.read_for_report(&view).await;
                let report = state.own_report(node, &view);
                node.send_datagram(to, &WatchMessage::Report(Box::new(report)).encode());
            }
        });
    }

    /// Reads from the disk what this node's report needs. The report itself never waits, and uses the latest values.
    pub(super) async fn read_for_report(&self, view: &ClusterView) {
        if self.is_size_wanted(view) || super::witness::is_witness(view) {
            self.measure_store().await;
        }
        self.check_unsalvaged_rows().await;
        self.read_master_key_file().await;
    }

    /// Checks whether unsalvaged rows still are, or else the status would advise a salvage that has just ended.
    async fn check_unsalvaged_rows(&self) {
        if let Some(running) = self.backend.server.node().and_then(NodeControl::running)
            && running.set_aside_rows().is_some_and(|rows| rows.is_unsalvaged)
            && !running.refill_status().is_rolled_back
        {
            let check = running.check_set_aside_rows();
            self.set_aside_rows.fresh(Duration::ZERO, READ_WITHIN, check).await;
        }
    }

    pub(super) async fn measure_store(&self) {
        if let Some(disk) = self.backend.server.node().and_then(NodeControl::disk) {
            let measure = move || disk.stored_bytes();
            self.store_size.fresh(ASK_AGAIN_AFTER, READ_WITHIN, measure).await;
        }
    }

    pub(super) fn receive_report(&self, from: NodeId, report: MemberReport) {
        if let Some(layout) = self.backend.server.node().map(NodeControl::layout) {
            self.reports()
                .members
                .received
                .retain(|member, _| layout.role(*member).is_some());
        }
        let (now, idle_list) = (Instant::now(), report.idle_list);
        let lacks_list = {
            let reports = &mut *self.reports();
            let received = &mut reports.members.received;
            received.insert(from, (now, report));
            (reports.idle_lists).retain(|hash| received.values().any(|(_, report)| report.idle_list == Some(hash)));
            idle_list.is_some_and(|hash| reports.idle_lists.should_ask(hash, now))
        };
        if lacks_list {
            self.send_datagram(Some(from), &WatchMessage::IdleWanted.encode());
        }
        self.report_arrived.send_replace(());
    }

    fn own_report(&self, node: &dyn NodeControl, view: &ClusterView) -> MemberReport {
        let own = view.members.iter().find(|member| member.id == view.node);
        let (stored_bytes, refill_bytes_per_s) = self.store_growth(view).unzip();
        let scrub = view.checked.scrub;
        let read_wait = (node.running())
            .map(|running| (running.longest_load_wait()).max(running.store_statistics().longest_chunk_wait));
        let read_wait = read_wait.max(node.running().map(|running| running.longest_disk_wait()));
        raise_stalled_disk(&self.backend.conditions, read_wait.unwrap_or_default());
        // We read the layout first, so that the completion of one change is never attributed to the next.
        let (layout, progress) = (node.layout(), node.move_progress());
        let moves = self.reports().members.moves.read(&layout, progress, Instant::now());
        let pieces = node.piece_stats();
        // Beside a witness, only a chunk that was accepted with a single copy has a hint (rule W3).
        let single_copies = Some(pieces.hinted).filter(|count| *count > 0 && layout.old_witness().is_some());
        let pieces = self.reports().members.pieces.read(pieces, Instant::now());
        raise_losses(&self.backend, node);
        raise_garbage_backlog(&self.backend.conditions, view.forgetting);
        raise_refused_deletions(&self.backend.conditions, view.forgetting.refused);
        let refill = node
            .running()
            .map(|running| running.refill_status())
            .unwrap_or_default();
        let comparisons = node.running().map(NodeRuntime::comparisons).unwrap_or_default();
        let is_refilling = refill.is_stuck || own.is_some_and(|own| view.trust_of(own) == Some(Trust::Filling));
        let set_aside = node.running().and_then(NodeRuntime::set_aside_rows);
        let set_aside = set_aside.filter(|rows| rows.is_unsalvaged || refill.is_rolled_back);
        clear_recorded_backups(&self.backend);
        pause::refresh_condition(&self.backend);
        let mut returning = node.running().map(NodeRuntime::returning_nodes).unwrap_or_default();
        returning.retain(|one| view.members.iter().any(|member| member.id == one.former && !member.up));
        // Returning nodes that still need the operator's approval come first, because the list is cut.
        returning.sort_by_key(|one| one.is_approved);
        let twins = node.running().map(NodeRuntime::twins).unwrap_or_default();
        let gauge = node.disk();
        let gauge = gauge.as_ref();
        let space = gauge.and_then(DiskGauge::disk_bytes);
        MemberReport {
            run: own.and_then(|own| own.facts.as_ref()).map_or(0, |facts| facts.run),
            version: VERSION.to_owned(),
            host: (self.disks.host.as_ref()).map(|host| short_hash(host.as_bytes())),
            links: (node.running()).map(|running| LinkReport::new(&layout, &self.own_links(running, view))),
            twins: twins.into_iter().take(TWINS_MAX).map(|(id, at)| (id.0, at)).collect(),
            path: self.own_path(),
            drive: self.disks.own_drive.clone(),
            drive_ids: drive_ids(&self.disks.own_devices),
            may_share_drive: self.disks.may_share_drive,
            has_set_capacity: self.disks.has_set_capacity,
            returning: returning.into_iter().take(RETURNING_MAX).map(Into::into).collect(),
            is_rolled_back: refill.is_rolled_back,
            is_last_copy: refill.is_last_copy,
            is_refill_stuck: refill.is_stuck,
            lacks_registry: is_refilling.then_some(refill.lacks_registry),
            // A member that still refills marks its rows early, but they cannot be salvaged yet.
            is_unsalvaged: set_aside.is_some() && !refill.is_rolled_back,
            old_copy: set_aside.map(|rows| rows.path.to_string_lossy().into_owned()),
            refill_awaits: node.running().and_then(NodeRuntime::refill_awaits).map(|id| id.0),
            refill_blocker: comparisons.iter().find_map(|(_, state)| match state {
                ComparisonState::Blocked(ComparisonObstacle::Deliveries(holder)) => Some(holder.0),
                _ => None,
            }),
            schedule: ScheduleReport::of(comparisons),
            idle_list: hash_of(&self.own_idle_disks()),
            moves: Some(moves),
            records: self.moving_records(node, view, &layout, progress.0),
            pieces,
            single_copies,
            witness_bytes_per_s: self.witness_bytes_per_s(view),
            conditions: self.backend.conditions.all(),
            disk_bytes: space.map(|disk| (disk.used, disk.total)),
            refusal: gauge.and_then(DiskGauge::refusal).map(Into::into),
            reserve_bytes: space
                .filter(|disk| *disk != DiskBytes::new(disk.used, disk.total))
                .map(|disk| disk.reserve),
            untested_s: gauge.and_then(DiskGauge::untested_for).map(|time| time.as_secs()),
            metadata: (gauge.and_then(DiskGauge::metadata_device))
                .map(|(device, is_full)| (device.used, device.total, is_full)),
            file_system: gauge.and_then(DiskGauge::device).map(file_system_id),
            is_full: gauge.is_some_and(DiskGauge::is_full),
            dead_bytes: (node.running().map(|running| running.store_statistics().dead_bytes))
                .filter(|bytes| *bytes > 0),
            stored_bytes,
            refill_bytes_per_s: refill_bytes_per_s.unwrap_or(0),
            certificate: self.certificate(),
            master_key: Some(self.backend.keyring.last_report()),
            unsafe_no_sync: view.unsafe_no_sync,
            copies_lost: view.checked.copies_lost,
            unhealed: node.repair_report().possibly_lost(),
            damaged: if scrub.is_running { scrub.damaged } else { 0 },
            has_unreadable_chunks: view.checked.has_unreadable_chunks,
            registers: view.checked.registers.map(Into::into),
            damage: DamageReport::of(view.checked.damage),
            hints: most_owed(view).map(|member| (member.id.0, member.hints_owed)).collect(),
            not_caught_up: view
                .not_caught_up
                .iter()
                .take(NOT_CAUGHT_UP_MAX)
                .map(|id| id.0)
                .collect(),
        }
    }

    /// This node's links. A member whose disk hangs still reports that by datagrams, which are no sign of a cut.
    fn own_links(&self, running: NodeRuntime<'_>, view: &ClusterView) -> BTreeMap<NodeId, LinkState> {
        let mut links = running.links();
        for failed in self
            .reported_disks(view)
            .into_iter()
            .filter_map(|idle| idle.disk.member)
        {
            if let Some(link) = links.get_mut(&NodeId(failed)).filter(|link| !link.is_up()) {
                *link = LinkState::JustDown;
            }
        }
        links
    }

    /// Counts this node's records while some move. That visits the fingerprints of all of them.
    fn moving_records(
        &self,
        node: &dyn NodeControl,
        view: &ClusterView,
        layout: &Layout,
        stage: HandoverStage,
    ) -> Option<RecordReport> {
        let are_moving = layout.is_joint() || stage < HandoverStage::Chunks || has_refilling_member(view);
        let counted = (node
            .running()
            .filter(|_| are_moving)
            .and_then(NodeRuntime::record_counts))
        .map(|counts| {
            let registry = self.backend.cached_registry();
            count_moving(layout, view, &named_buckets(&registry), &counts)
        });
        let meter = &mut self.reports().members.records;
        meter.read(layout.stamp(), counted, Instant::now())
    }

    /// Whether to measure the store, which visits every segment file: only for a preview, and while a member refills.
    fn is_size_wanted(&self, view: &ClusterView) -> bool {
        let wanted_at = self.reports().members.size_wanted_at;
        let lacks_pieces = |member: &MemberStatus| member.up && piece_facts(member).is_refilling;
        wanted_at.is_some_and(|at| at.elapsed() < SIZE_WANTED_FOR)
            || has_refilling_member(view)
            || view.members.iter().any(lacks_pieces)
    }

    /// The size of this node's store and its growth per second, if they are wanted.
    fn store_growth(&self, view: &ClusterView) -> Option<(u64, u64)> {
        let is_wanted = self.is_size_wanted(view);
        let sizes = &mut self.reports().members.store_sizes;
        if !is_wanted {
            *sizes = None;
            return None;
        }
        let (at, bytes) = self.store_size.latest()?;
        let latest = (at, bytes.filter(|_| at.elapsed() < SIZE_VALID_FOR)?);
        let first = sizes.map_or(latest, |[first, _]| first);
        let [(since, before), (at, bytes)] = *sizes.insert([first, latest]);
        let growth = bytes.saturating_sub(before).checked_div((at - since).as_secs());
        Some((bytes, growth.unwrap_or(0)))
    }
}

fn has_refilling_member(view: &ClusterView) -> bool {
    let is_filling = |member: &MemberStatus| member.up && view.trust_of(member) == Some(Trust::Filling);
    view.members.iter().any(is_filling)
}

/// Identifies a file system by a hash of its device and of the running kernel. Without Linux's boot id, equal devices
/// of two machines count as one, so the estimate of the room errs on the safe side.
fn file_system_id(device: u64) -> u32 {
    device_id(&device.to_be_bytes())
}

/// Hashes devices into drive ids. Empty without a boot id: equal names on two machines would lower the failure budget.
fn drive_ids(devices: &[String]) -> Vec<u32> {
    let known = devices.iter().filter(|_| !BOOT_ID.is_empty()).take(DRIVE_IDS_MAX);
    known.map(|device| device_id(device.as_bytes())).collect()
}

fn device_id(device: &[u8]) -> u32 {
    short_hash(&[&BOOT_ID, device].concat())
}

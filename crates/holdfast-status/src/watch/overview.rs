//! Computes the overview: what the cluster stores, how much more fits, and its load in the last day.
//!
//! Members save their load only every five minutes. So they are first asked to save it now, and the graphs reach up to
//! the present. Gateways get no datagrams, so their requests appear some minutes later.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_client::types::status::Success;
use holdfast_client::types::usage::{
    BucketLoad, BucketSize, LoadSeries, Overview, RoomLeft, StoredSample, StoredTotal,
};
use holdfast_core::types::ids::NodeId;
use holdfast_core::wire::request::ObjectCount;
use holdfast_node::clock::unix_ms;
use holdfast_objects::buckets::counts::{BucketCounts, count_buckets};
use holdfast_objects::error::OperationError;
use holdfast_objects::features::usage_history::{LastDay, StoredBytes, UnsavedLoad};
use holdfast_objects::server::load::LoadCounts;
use holdfast_s3::encoding::time::iso_date;
use tokio::time::timeout;

use super::WatchState;
use super::messages::WatchMessage;
use crate::health::HealthSummary;
use crate::json::NodeNames;
use crate::layout_change::{member_names, named_buckets};
use crate::room::{RoomEstimate, estimate_room, forecast};
use crate::wording::{counted, dead_bytes_text};

/// How long readers share a finished overview, so that their number does not decide the cluster's work.
const REUSED_FOR: Duration = Duration::from_secs(1);
/// Timeout for the overview's reads. It then shows what it has, as it is wanted most when the cluster partly hangs.
const READ_WITHIN: Duration = Duration::from_secs(3);
/// How long a reader waits for the servers to save their load.
const SAVED_WITHIN: Duration = Duration::from_secs(1);
/// Timeout for saving this server's load, so that requests for saves cannot pile up.
const SAVE_TIMEOUT: Duration = Duration::from_secs(5);
const SAMPLED_WITHIN: Duration = Duration::from_secs(2);
const BUCKETS_LISTED: usize = 10;

impl WatchState {
    pub async fn overview(self: &Arc<Self>) -> Overview {
        let mut latest = self.overview.lock().await;
        if let Some((_, overview)) = latest.as_ref().filter(|(at, _)| at.elapsed() < REUSED_FOR) {
            return overview.clone();
        }
        let overview = self.compute_overview().await;
        *latest = Some((Instant::now(), overview.clone()));
        overview
    }

    /// Estimates how many more bytes fit into the cluster. `None` on a gateway, and if no disk is known.
    pub(crate) fn room(&self, health: &HealthSummary, counts: &[(String, ObjectCount)]) -> Option<RoomEstimate> {
        let (layout, registry) = (self.backend.server.node()?.layout(), self.backend.cached_registry());
        estimate_room(
            &layout,
            &named_buckets(&registry),
            &self.with_samples(counts),
            &health.members,
        )
    }

    /// Saves this server's load to the usage history, and notifies the member that asked for it.
    pub(super) fn save_load_for(self: &Arc<Self>, member: NodeId) {
        let state = Arc::clone(self);
        tokio::spawn(async move {
            // A load that cannot be saved now stays in memory, and is saved later.
            let _ = timeout(SAVE_TIMEOUT, state.usage.save()).await;
            let unsaved = state.usage.unsaved().await;
            if member == state.backend.server.view().node {
                state.reports().load_unsaved.extend(unsaved);
                state.receive_load_saved(member);
            } else {
                for load in unsaved {
                    state.send_datagram(Some(member), &WatchMessage::LoadUnsaved(load).encode());
                }
                state.send_datagram(Some(member), &WatchMessage::LoadSaved.encode());
            }
        });
    }

    pub(super) fn receive_unsaved_load(&self, load: UnsavedLoad) {
        self.reports().load_unsaved.push(load);
    }

    pub(super) fn receive_load_saved(&self, from: NodeId) {
        self.reports().load_saved.insert(from);
        self.report_arrived.send_replace(());
    }

    async fn current_history(self: &Arc<Self>) -> Result<(LastDay, StoredBytes), OperationError> {
        let view = self.backend.server.view();
        self.reports().load_saved.clear();
        self.reports().load_unsaved.clear();
        self.save_load_for(view.node);
        self.send_datagram(None, &WatchMessage::SaveWanted.encode());
        let is_node = self.backend.server.node().is_some();
        let up = view.members.iter().filter(|member| is_node && member.up);
        let awaited: Vec<NodeId> = up.map(|member| member.id).chain([view.node]).collect();
        let mut arrivals = self.report_arrived.subscribe();
        let saved = arrivals.wait_for(|()| awaited.iter().all(|id| self.reports().load_saved.contains(id)));
        let _ = timeout(SAVED_WITHIN, saved).await;
        let unsaved = self.reports().load_unsaved.clone();
        self.usage.read(&unsaved).await
    }

    async fn current_counts(&self) -> Option<BucketCounts> {
        // A node lists the buckets from its cached registry, so that it needs no majority.
        let buckets = match self.backend.server.node() {
            Some(_) => self.backend.cached_registry().buckets().cloned().collect(),
            None => timeout(READ_WITHIN, self.backend.all_buckets()).await.ok()?.ok()?,
        };
        let counts = count_buckets(&self.backend, &buckets, READ_WITHIN).await;
        // Samples object sizes only if a bucket has an erasure code, because only then do they affect the room.
        if counts.counted.iter().any(|(name, _)| self.code_text(name).is_some()) {
            let _ = timeout(SAMPLED_WITHIN, self.sample_sizes(&counts.counted)).await;
        }
        Some(counts)
    }

    async fn compute_overview(self: &Arc<Self>) -> Overview {
        let history = timeout(SAVED_WITHIN + READ_WITHIN, self.current_history());
        let ((view, health), counts, history) = tokio::join!(self.current_health(), self.current_counts(), history);
        let (last_day, stored_history) = history.ok().and_then(Result::ok).unzip();
        let mut warnings = Vec::new();
        let is_counted = counts.as_ref().is_some_and(|counts| counts.uncounted == 0);
        match &counts {
            _ if is_counted => {}
            Some(counts) => warnings.push(format!(
                "The stored bytes lack {}, which could not be counted in time.",
                counted(counts.uncounted as u64, "bucket", "buckets")
            )),
            None => warnings.push("The buckets could not be listed, so the stored bytes are unknown.".to_owned()),
        }
        if last_day.is_none() {
            warnings.push("The history cannot be read now. The status of the cluster says what is down.".to_owned());
        } else if !self.reports().load_unsaved.is_empty() {
            warnings
                .push("The history cannot be saved now. The graphs may lack what is older than two hours.".to_owned());
        }
        let (counts, stored_history) = (counts.unwrap_or_default(), stored_history.unwrap_or_default());
        let total = counts.total();
        // If a bucket is uncounted, the growth uses the last sample, because a partial sum would look like shrinking.
        let latest = is_counted
            .then(|| (unix_ms(), total.bytes))
            .or(stored_history.samples.last().copied());
        let growth = latest.and_then(|(at_ms, bytes)| stored_history.growth(at_ms, bytes, self.usage.day_ms()));
        let names = NodeNames::of(&self.backend);
        let room = self.room_left(&health, &counts, &names, &mut warnings);
        let mut forecast = forecast(room.as_ref().map(|room| room.bytes), growth);
        if last_day.is_none() && room.as_ref().is_none_or(|room| room.bytes > 0) {
            "There is no forecast while the history cannot be read.".clone_into(&mut forecast.message);
        }
        let sample = |(at_ms, bytes): &(u64, u64)| StoredSample {
            at: iso_date(*at_ms),
            bytes: *bytes,
        };
        Overview {
            status: Success::Success,
            node: names.node(view.node),
            stored: StoredTotal {
                bytes: total.bytes,
                objects: total.objects,
                buckets: (counts.counted.len() + counts.uncounted) as u64,
                buckets_uncounted: counts.uncounted as u64,
            },
            room,
            forecast,
            largest: largest(counts, |name| self.code_text(name)),
            busiest: last_day.as_ref().map(busiest).unwrap_or_default(),
            last_day: last_day.map(|day| series(&day, self.usage.step_ms())),
            stored_history: stored_history.samples.iter().map(sample).collect(),
            warnings,
        }
    }

    /// The code that a bucket has or converts to. `None` for copies, and on a gateway.
    fn code_text(&self, bucket: &str) -> Option<String> {
        let (layout, registry) = (self.backend.server.node()?.layout(), self.backend.cached_registry());
        let settings = registry.buckets().find(|known| known.name == bucket)?.settings;
        layout.target_code(settings.copies()).map(|code| code.to_string())
    }

    fn room_left(
        &self,
        health: &HealthSummary,
        counts: &BucketCounts,
        names: &NodeNames,
        warnings: &mut Vec<String>,
    ) -> Option<RoomLeft> {
        let Some(node) = self.backend.server.node() else {
            warnings.push("A gateway knows no disks. Ask a node how much more fits.".to_owned());
            return None;
        };
        let (room, layout) = (self.room(health, &counts.counted)?, node.layout());
        if !room.unknown.is_empty() {
            let unknown = member_names(&layout, room.unknown.iter().copied());
            warnings.push(format!(
                "Less may fit: nothing is known of the disk space of {unknown}."
            ));
        }
        if layout.is_joint() {
            warnings.push("Data are moving to other disks. How much more fits will change until that ends.".to_owned());
        }
        if layout.is_converting() {
            warnings.push("A conversion is under way. The room is that which will be left after it.".to_owned());
        }
        let (forms, first) = (
            room.forms_text(),
            member_names(&layout, room.limited_by.iter().copied()),
        );
        let dead = dead_bytes_text(health.members.values().map(|member| member.dead_bytes));
        Some(RoomLeft {
            bytes: room.bytes,
            copies: room.copies as u64,
            message: match room.limited_by.len() {
                1 => format!("{forms} The disk of {first} fills first.{dead}"),
                _ => format!("{forms} The limit is the file system that {first} share.{dead}"),
            },
            limited_by: names.nodes(&room.limited_by),
        })
    }
}

fn largest(mut counts: BucketCounts, code_text: impl Fn(&str) -> Option<String>) -> Vec<BucketSize> {
    counts
        .counted
        .sort_by(|one, other| (other.1.bytes, &one.0).cmp(&(one.1.bytes, &other.0)));
    let listed = counts.counted.into_iter().take(BUCKETS_LISTED);
    listed
        .map(|(name, count)| BucketSize {
            erasure: code_text(&name),
            name,
            bytes: count.bytes,
            objects: count.objects,
        })
        .collect()
}

fn busiest(day: &LastDay) -> Vec<BucketLoad> {
    let mut buckets = Vec::from_iter(&day.buckets);
    buckets.sort_by_key(|(_, counts)| Reverse(counts.weight()));
    let load = |(name, counts): (&String, &LoadCounts)| BucketLoad {
        name: name.clone(),
        requests: counts.requests,
        refused: counts.refused,
        failed: counts.failed,
        bytes_in: counts.bytes_in,
        bytes_out: counts.bytes_out,
    };
    buckets.into_iter().take(BUCKETS_LISTED).map(load).collect()
}

fn series(day: &LastDay, step_ms: u64) -> LoadSeries {
    let each = |figure: fn(&LoadCounts) -> u64| day.steps.iter().map(figure).collect();
    LoadSeries {
        begins: iso_date(day.first_step * step_ms),
        step_ms,
        requests: each(|counts| counts.requests),
        refused: each(|counts| counts.refused),
        failed: each(|counts| counts.failed),
        bytes_in: each(|counts| counts.bytes_in),
        bytes_out: each(|counts| counts.bytes_out),
    }
}

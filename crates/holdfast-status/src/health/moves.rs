//! Reports the progress of a layout change on all members, and what blocks it.
//!
//! **Invariant**: a change is over only when every member that is up and may hold data has reported
//! that for the present layout.

use std::collections::BTreeSet;

use holdfast_client::types::layout::{ChangePhase, ChangeProgress};
use holdfast_core::layout::{LayoutStamp, MemberRole};
use holdfast_core::registry::N_DEFAULT;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::state::MemberState;
use holdfast_objects::server::MemberStatus;

use super::standard_advice::RUN_RECOVER;
use super::witness::HOMES_BESIDE_WITNESS;
use super::{ClusterHealth, FindingKind, HealthFinding, MoveReport, RecordReport};
use crate::layout_change::{largest_n, member_names};
use crate::wording::{bytes_text, copies_text, duration_text, join_names, progress_text};

/// A move counts as stuck after this long without progress. It is generous, because a member moves nothing
/// while it counts the chunks of its disk, which takes minutes.
pub(super) const STUCK_AFTER_S: u64 = 1_800;

/// The progress weighs a record that moves like so many bytes of chunks: half of the largest body that lies in a record.
const MOVED_RECORD_BYTES: u128 = 16 << 10;
/// The same for comparing a record's digest with those of all sources, which goes on after the record has arrived.
const SCANNED_RECORD_BYTES: u128 = 4 << 10;

impl ClusterHealth<'_> {
    pub(super) fn move_report(&self, member: &MemberStatus) -> Option<MoveReport> {
        let report = self.reports.get(&member.id)?.moves?;
        (member.up && report.stamp == (self.layout.era(), self.layout.epoch())).then_some(report)
    }

    /// The progress of a change of members or copies.
    pub(super) fn move_progress(&self) -> (ChangeProgress, Vec<HealthFinding>) {
        let layout = self.layout;
        let reports = || self.members_up().filter_map(|member| self.move_report(member));
        let busy: Vec<MoveReport> = reports().filter(|report| !report.is_done).collect();
        let is_awaited = |member: &&MemberStatus| match layout.role(member.id) {
            Some(MemberRole::Serving) => {
                member.up && layout.stamp() != LayoutStamp::FOUNDING && self.move_report(member).is_none()
            }
            role => role == Some(MemberRole::Leaving),
        };
        let awaited = member_names(
            layout,
            self.view.members.iter().filter(is_awaited).map(|member| member.id),
        );
        let (left, total) = reports().fold((0_u64, 0_u64), |sum, report| {
            (sum.0 + report.left, sum.1 + report.total)
        });
        let percent = self.percent_moved(left, total).filter(|_| !busy.is_empty());
        let stuck = self.why_stuck(&busy);
        let left_s = busy
            .iter()
            .filter_map(|report| report.left_s)
            .max()
            .filter(|_| stuck.is_none());
        // The figure stays at 99 while uploads and Paxos registers are copied, which nobody counts.
        let shown = percent.filter(|percent| *percent < 99);
        let how_far = shown.map_or_else(String::new, |percent| format!(": {}", progress_text(percent, left_s)));
        let outdated = self
            .buckets
            .iter()
            .find(|(_, row)| layout.settings_for_row(*row) != *row);
        let is_up = |node| self.members_up().any(|member| member.id == node);
        let (phase, sentence) = if layout.is_joint() {
            let what = match reports().map(|report| report.left_bytes).sum() {
                _ if !layout.sends_chunks_first() => "copies the records".to_owned(),
                0 => "copies the objects".to_owned(),
                bytes => format!("has {} to copy", bytes_text(bytes)),
            };
            (
                ChangePhase::Filling,
                format!("{} Step 1 of 2 {what}{how_far}.", self.what_changes()),
            )
        } else if !layout.taken_over_from().is_empty() {
            (ChangePhase::Filling, "Waiting for the empty disks to join.".to_owned())
        } else if !busy.is_empty() {
            let what = if left > 0 {
                format!("has {} to move{how_far}", bytes_text(left))
            } else if self.moving_records().stray > 0 {
                format!("hands the records over{how_far}")
            } else {
                "checks the copies".to_owned()
            };
            (
                ChangePhase::Moving,
                format!("The layout is changing. Step 2 of 2 {what}. Some objects may lack a copy until then."),
            )
        } else if !awaited.is_empty() {
            (
                ChangePhase::Finishing,
                format!("Waiting for {awaited} to confirm that all data are in place."),
            )
        } else if layout.is_moving_chunks() && layout.chunk_holders().all(is_up) {
            (
                ChangePhase::Finishing,
                "Waiting for the cluster to record that all data are in place.".to_owned(),
            )
        } else if let Some((name, _)) = outdated {
            (
                ChangePhase::Finishing,
                format!("Waiting for a majority to record the new number of copies of bucket {name}."),
            )
        } else {
            (ChangePhase::Idle, "No change is under way.".to_owned())
        };
        let mut findings = Vec::from_iter(stuck.clone());
        findings.extend((phase != ChangePhase::Idle).then(|| FindingKind::Changing.says(sentence.clone())));
        let stuck = stuck.map(|why| format!("{} What to do: {}.", why.text, why.advice.text()));
        (
            ChangeProgress {
                phase,
                sentence,
                percent,
                left_s,
                stuck,
                conversion: None,
            },
            findings,
        )
    }

    /// How far the present step is, by its records and by the work that is `left` of the members' `total`.
    fn percent_moved(&self, left: u64, total: u64) -> Option<u64> {
        let (layout, records) = (self.layout, self.moving_records());
        let (records_left, records_total) = if layout.is_joint() {
            (records.wanted.saturating_sub(records.copied), records.wanted)
        } else {
            (records.stray, records.stray + records.dropped)
        };
        if !layout.is_joint() && records_left == 0 && total == 0 {
            // The members are still counting their chunks.
            return None;
        }
        let (mut left, mut total) = (u128::from(left), u128::from(total));
        if layout.is_joint() && !layout.sends_chunks_first() && records_total > 0 {
            // The members' work is the scan of their sources, which is counted in partitions instead of bytes.
            let scan_bytes = u128::from(records_total) * SCANNED_RECORD_BYTES;
            (left, total) = ((left * scan_bytes).checked_div(total).unwrap_or(scan_bytes), scan_bytes);
        }
        left += u128::from(records_left) * MOVED_RECORD_BYTES;
        total += u128::from(records_total) * MOVED_RECORD_BYTES;
        Some(100 - (left * 100).checked_div(total)?.clamp(1, 100) as u64)
    }

    /// The sums of the members' reports on records that move. What is wanted is unknown, and so zero, while a source or a
    /// copying member has not reported.
    pub(super) fn moving_records(&self) -> RecordReport {
        let mut sum = RecordReport::default();
        let mut is_complete = true;
        for member in self.members_up() {
            let Some(one) = self.reports.get(&member.id).and_then(|report| report.records) else {
                is_complete &= self.layout.role(member.id) == Some(MemberRole::Spare);
                continue;
            };
            sum.wanted += one.wanted;
            sum.copied += one.copied;
            sum.per_s += one.per_s;
            sum.stray += one.stray;
            sum.dropped += one.dropped;
        }
        let wanted = if is_complete { sum.wanted } else { 0 };
        RecordReport { wanted, ..sum }
    }

    fn what_changes(&self) -> String {
        let each = self
            .buckets
            .iter()
            .map(|(name, row)| (*name, self.layout.n_of(row.copies())));
        let changing: Vec<_> = each.filter(|(_, [old, new])| old != new).collect();
        match changing[..] {
            [] => "The layout is changing.".to_owned(),
            [(name, [old, new])] => format!("Bucket {name} goes from {old} to {}.", copies_text(new.into())),
            _ => format!(
                "Buckets {} change their number of copies.",
                join_names(&Vec::from_iter(changing.iter().map(|(name, _)| *name)))
            ),
        }
    }

    fn why_stuck(&self, busy: &[MoveReport]) -> Option<HealthFinding> {
        let (layout, n) = (self.layout, self.most_copies());
        let mut needed: BTreeSet<NodeId> = busy.iter().filter_map(|report| report.waits_for.map(NodeId)).collect();
        for partition in layout.partitions().take_while(|_| layout.is_joint()) {
            needed.extend(layout.homes(partition, n).skip(layout.old_homes(partition, n).count()));
        }
        // A change of copies involves every member. Only more copies need free space.
        if layout.changing_copies().next().is_some() {
            needed.extend(
                layout
                    .serving()
                    .filter(|_| layout.sends_chunks_first())
                    .map(|member| member.id),
            );
            needed.extend(
                self.view
                    .members
                    .iter()
                    .filter(|member| !member.up)
                    .map(|member| member.id),
            );
        }
        let blocks = |member: &&MemberStatus| match layout.role(member.id) {
            Some(MemberRole::Leaving) => !member.up,
            Some(MemberRole::Serving) => needed.contains(&member.id) && (!member.up || self.is_full(member)),
            _ => false,
        };
        let blocking = || self.view.members.iter().filter(blocks);
        let names = member_names(layout, blocking().map(|member| member.id));
        if !names.is_empty() {
            let remedy = if blocking().any(|member| member.up) {
                " `holdfast cluster free-space` frees what was deleted."
            } else {
                ""
            };
            return Some(FindingKind::ChangeStuck.says(format!(
                "The change of the layout waits for {names}: down, or out of disk space.{remedy}"
            )));
        }
        if let Some(stalled) = self.stalled_change() {
            return Some(stalled);
        }
        let idle_s = busy.iter().map(|report| report.idle_s).min()?;
        (idle_s >= STUCK_AFTER_S).then(|| {
            FindingKind::ChangeStuck.says(format!(
                "The change of the layout has made no progress for {}.",
                duration_text(idle_s * 1_000)
            ))
        })
    }

    fn most_copies(&self) -> u8 {
        largest_n(self.layout, self.buckets)
            .into_iter()
            .chain(self.layout.default_n())
            .fold(N_DEFAULT, u8::max)
    }

    /// The most members that the copies or the fragments of one chunk need.
    pub(super) fn most_homes(&self) -> u8 {
        let widths = self.layout.needed_codes().into_iter().map(|code| code.width());
        let copies_max = self.layout.witness().map_or(u8::MAX, |_| HOMES_BESIDE_WITNESS as u8);
        widths.fold(self.most_copies().min(copies_max), u8::max)
    }

    /// Advises how to replace dead members. The autopilot's own decisions are made in the core.
    pub(super) fn replacement_advice(&self, down: &[&MemberStatus]) -> String {
        match down {
            [dead] if self.layout.is_serving(dead.id) => {
                format!(
                    "If it is lost for good, {RUN_RECOVER}. The autopilot {}",
                    self.autopilot_plan(dead)
                )
            }
            _ if down
                .iter()
                .all(|dead| self.layout.role(dead.id) == Some(MemberRole::Spare)) =>
            {
                let names = self.arguments(down);
                format!("For a spare that is lost for good, run `holdfast cluster remove {names}`")
            }
            _ => format!("For what is lost for good, {RUN_RECOVER}"),
        }
    }

    /// What the autopilot will do about a dead member, as the end of a sentence that begins with "The autopilot".
    pub(super) fn autopilot_plan(&self, dead: &MemberStatus) -> String {
        let layout = self.layout;
        let (wait_ms, serving) = (layout.settings().replace_after_ms, layout.serving().count());
        let is_stopped = dead.state == MemberState::Stopped;
        let is_left_alone = is_stopped && !layout.is_one_of_several_disks(dead.id);
        let has_spare = (layout.with_role(MemberRole::Spare).into_iter())
            .any(|spare| layout.is_witness(spare) == layout.is_witness(dead.id));
        let down_ms = if dead.state == MemberState::Down || is_stopped {
            self.now_ms.saturating_sub(dead.since_ms)
        } else {
            0
        };
        if wait_ms == 0 {
            "is off".to_owned()
        } else if dead.maintenance {
            "waits while the maintenance mark is set".to_owned()
        } else if is_left_alone {
            "leaves a stopped server alone".to_owned()
        } else if serving < 3 {
            format!("cannot act now: it needs three serving {}", self.members_noun())
        } else if self.protection().is_exceeded {
            "cannot act now: that might lose writes".to_owned()
        } else if layout.is_witness(dead.id) && !has_spare {
            let wait = duration_text(wait_ms);
            format!("replaces it after {wait} if a spare witness has joined")
        } else if serving <= usize::from(self.most_homes()) && !has_spare {
            format!("replaces it after {} if a spare has joined", duration_text(wait_ms))
        } else if down_ms < wait_ms {
            format!(
                "replaces it in about {}, if copies, zones and disk space allow",
                duration_text(wait_ms - down_ms)
            )
        } else {
            "replaces it as soon as copies, zones and disk space allow".to_owned()
        }
    }
}

//! Reports the progress of a conversion to another erasure code (rule E9), and what blocks it.
//!
//! **Weak**: members count only the partitions of the present step. Bytes and time for the others assume that all
//! partitions are equally full, and are unknown between two steps.

use holdfast_client::types::erasure::ConversionProgress;
use holdfast_client::types::layout::{ChangePhase, ChangeProgress};
use holdfast_core::layout::{Conversion, ConversionPause};
use holdfast_objects::server::MemberStatus;
use holdfast_objects::storage::hidden_buckets::is_hidden;

use super::moves::STUCK_AFTER_S;
use super::{ClusterHealth, FindingKind, HealthFinding, MoveReport};
use crate::layout_change::{NamedBucket, code_text, former_code, member_names};
use crate::wording::{duration_text, join_names, progress_text};

impl ClusterHealth<'_> {
    /// Reports the progress of the running change. A conversion waits for the end of a change of members or copies.
    pub(super) fn change_progress(&self) -> (ChangeProgress, Vec<HealthFinding>) {
        let (layout, (mut change, findings)) = (self.layout, self.move_progress());
        let Some(conversion) = layout.conversion() else {
            return (change, findings);
        };
        // Members report re-encoding as they report a data move, so only the layout tells the two apart.
        let is_moving = layout.is_changing() || layout.is_moving_chunks();
        if is_moving && change.phase != ChangePhase::Idle {
            let mut waiting = self.conversion_progress(&conversion, &[]);
            waiting.sentence.push_str(" It goes on after the change of the layout.");
            change.conversion = Some(waiting);
            return (change, findings);
        }
        let reports = Vec::from_iter(self.members_up().filter_map(|member| self.move_report(member)));
        let mut progress = self.conversion_progress(&conversion, &reports);
        let mut findings = Vec::from_iter(self.conversion_obstacle(&conversion, &reports));
        if let Some(HealthFinding { text, advice, .. }) = findings.first() {
            progress = self.conversion_progress(&conversion, &without_times(reports));
            progress.stuck = Some(format!("{text} What to do: {}.", advice.text()));
        }
        let mut converting = FindingKind::Converting.says(progress.sentence.clone());
        if let Some(obstacle) = findings.first() {
            converting.advice.clone_from(&obstacle.advice);
        }
        findings.push(converting);
        let change = ChangeProgress {
            phase: ChangePhase::Converting,
            sentence: progress.sentence.clone(),
            percent: Some(progress.percent),
            left_s: progress.left_s,
            stuck: progress.stuck.clone(),
            conversion: Some(progress),
        };
        (change, findings)
    }

    fn conversion_progress(&self, conversion: &Conversion, reports: &[MoveReport]) -> ConversionProgress {
        let converts =
            |(name, row): &&NamedBucket<'_>| !is_hidden(name) && self.layout.codes_of(row.copies()).len() > 1;
        let buckets = Vec::from_iter(self.buckets.iter().filter(converts));
        let (percent, bytes_left, left_s) = extrapolate(conversion, reports);
        let (done, total) = (conversion.partitions_done, conversion.partitions_total);
        ConversionProgress {
            sentence: format!(
                "{}: {}. {done} of {total} partitions are finished.",
                self.what_converts(&buckets, conversion.is_cancelled),
                progress_text(percent, left_s)
            ),
            buckets: buckets.iter().map(|(name, _)| (*name).to_owned()).collect(),
            is_cancelled: conversion.is_cancelled,
            percent,
            partitions_done: done as u64,
            partitions_in_step: conversion.partitions_in_step as u64,
            partitions_total: total as u64,
            bytes_left,
            left_s,
            stuck: None,
        }
    }

    fn what_converts(&self, buckets: &[&NamedBucket<'_>], is_cancelled: bool) -> String {
        let (layout, back) = (self.layout, if is_cancelled { " back" } else { "" });
        match buckets {
            [] => "The erasure codes are changing".to_owned(),
            [(name, row)] => {
                let [_, n] = layout.chunk_n(row.copies());
                let [from, to] =
                    [former_code(layout, *row), layout.target_code(row.copies())].map(|code| code_text(code, n));
                format!("Bucket {name} converts{back} from {from} to {to}")
            }
            _ => format!(
                "Buckets {} convert{back}",
                join_names(&Vec::from_iter(buckets.iter().map(|(name, _)| *name)))
            ),
        }
    }

    fn conversion_obstacle(&self, conversion: &Conversion, reports: &[MoveReport]) -> Option<HealthFinding> {
        let layout = self.layout;
        let names = |is_meant: &dyn Fn(&MemberStatus) -> bool| {
            let holders = (self.view.members.iter()).filter(|member| layout.chunk_holders().any(|id| id == member.id));
            member_names(
                layout,
                holders.filter(|member| is_meant(member)).map(|member| member.id),
            )
        };
        let is_awaited = |member: &MemberStatus| reports.iter().any(|report| report.waits_for == Some(member.id.0));
        let down = names(&|member| !member.up);
        let full = names(&|member| self.is_full(member) && is_awaited(member));
        let idle_s = reports
            .iter()
            .filter(|report| !report.is_done)
            .map(|report| report.idle_s);
        let (text, advice) = if let Some(ConversionPause::TooFewMembers(code)) = conversion.pause {
            (
                format!(
                    "The conversion waits for more {}: the code {code} needs {}.",
                    self.members_noun(),
                    code.width()
                ),
                "add more with `holdfast cluster add`, or give a narrower code",
            )
        } else if !down.is_empty() {
            (
                format!("The conversion waits for what is down: {down}."),
                "start it; if it is lost for good, run `holdfast recover`",
            )
        } else if !full.is_empty() {
            (
                format!("The conversion waits for free space on {full}."),
                "delete objects, or add a disk or machine; `holdfast cluster cancel` converts back",
            )
        } else {
            let idle_s = idle_s.min().filter(|idle_s| *idle_s >= STUCK_AFTER_S)?;
            (
                format!(
                    "The conversion has made no progress for {}.",
                    duration_text(idle_s * 1_000)
                ),
                "`holdfast cluster layout` shows where work is left, and the log there says why",
            )
        };
        Some(HealthFinding {
            kind: FindingKind::ChangeStuck,
            text,
            advice: advice.into(),
        })
    }
}

/// Removes the time estimates, because the speed so far says nothing about a conversion that is stuck.
fn without_times(mut reports: Vec<MoveReport>) -> Vec<MoveReport> {
    for report in &mut reports {
        report.left_s = None;
    }
    reports
}

/// The percent, the bytes left and the seconds left of the whole conversion, from the reports on its present step.
fn extrapolate(conversion: &Conversion, reports: &[MoveReport]) -> (u64, Option<u64>, Option<u64>) {
    let [done, in_step, all] = [
        conversion.partitions_done,
        conversion.partitions_in_step,
        conversion.partitions_total.max(1),
    ]
    .map(|count| count as f64);
    let [left, total] = reports.iter().fold([0.0; 2], |[left, total], report| {
        [left + report.left as f64, total + report.total as f64]
    });
    let percent = |partitions: f64| ((partitions * 100.0 / all) as u64).min(99);
    if total < 1.0 || conversion.partitions_in_step == 0 {
        return (percent(done), None, None);
    }
    let later_steps = (all - done - in_step).max(0.0) / in_step;
    // Estimates the time per member, as each has its own speed, and a batch of partitions waits for the slowest.
    let seconds = |report: &MoveReport| {
        let steps = 1.0 + later_steps * report.total as f64 / report.left.max(1) as f64;
        Some((report.left_s? as f64 * steps) as u64)
    };
    (
        percent(done + in_step * (1.0 - left / total)),
        Some((left + later_steps * total) as u64).filter(|bytes| *bytes > 0),
        reports.iter().filter_map(seconds).max(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_present_step_stands_for_the_later_ones() {
        let conversion = Conversion {
            changes: Vec::new(),
            partitions_done: 16,
            partitions_in_step: 16,
            partitions_total: 64,
            is_cancelled: false,
            pause: None,
        };
        let report = |left, left_s| MoveReport {
            left,
            total: 1_000,
            left_s: Some(left_s),
            ..MoveReport::default()
        };
        let reports = [report(250, 10), report(750, 90)];
        assert_eq!(extrapolate(&conversion, &reports), (37, Some(5_000), Some(330)));
        assert_eq!(extrapolate(&conversion, &[]), (25, None, None));
    }
}

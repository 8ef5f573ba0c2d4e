//! Estimates the progress of a member that copies its data back after it lost its disk, and names what it waits for.
//!
//! A refill has two stages, each with its own figure. The records are counted. The chunks are estimated: partitions
//! hold about the same amount of them, so the stores of the other members tell how large this one will be.
//!
//! **Weak**: members that copy records at the same time share one figure. The other stores also hold deleted data that
//! is not freed yet, so the stage of the chunks can end early.

use holdfast_client::types::advice::Advice;
use holdfast_client::types::cluster::RefillProgress;
use holdfast_core::layout::MemberRole;
use holdfast_objects::server::MemberStatus;

use super::recovery::RECOVER;
use super::steps::{Revival, Step};
use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::layout_change::shares::StorageForm;
use crate::wording::{join_names, progress_text};

/// The highest figure of a refill. It does not tell how much is left, so texts for people omit it. The JSON and the
/// metric keep it, because programs take a missing figure for the end of the refill.
const PERCENT_MAX: u64 = 99;

impl ClusterHealth<'_> {
    pub(super) fn refill_finding(&self, member: &MemberStatus) -> Option<HealthFinding> {
        self.is_refilling(member).then(|| {
            let progress = self
                .refill_check(member)
                .unwrap_or_else(|| how_far(self.refill_progress(member)));
            let cause = match (self.is_rolled_back(member), self.has_disks()) {
                _ if self.is_last_copy(member) => "was salvaged",
                (true, _) => "was an old copy or damaged",
                (false, true) => "was emptied",
                (false, false) => "lost its disk",
            };
            let finding = FindingKind::Refilling.says(format!(
                "{} {cause} and copies its data back from the other {}{progress}. It serves no reads until that is \
                 done.",
                member.name,
                self.members_noun()
            ));
            if self.is_full(member) {
                return blocked_by_full_disk(finding, member);
            }
            HealthFinding {
                advice: self.past_damaged_blocks(finding.advice),
                ..finding
            }
        })
    }

    /// What follows once a refill has as many records as its sources. That takes minutes, and no figure describes it. The
    /// chunks begin to arrive meanwhile, so the size of the store shows the progress.
    fn refill_check(&self, member: &MemberStatus) -> Option<String> {
        let records = self.moving_records();
        let is_down = |member: &&MemberStatus| !member.up && self.layout.is_serving(member.id);
        let down = Vec::from_iter(
            self.view
                .members
                .iter()
                .filter(is_down)
                .map(|member| member.name.as_str()),
        );
        let wait = match &down[..] {
            [] => String::new(),
            names => format!(", and may have to wait for the return of {}", join_names(names)),
        };
        let growing = self.progress_by_size(member).filter(|size| size.left_s.is_some());
        let chunks = growing.map_or_else(String::new, |size| format!(". By size{}", how_far(Some(size))));
        (records.wanted > 0 && records.copied >= records.wanted)
            .then(|| format!("{chunks}. It now checks that no record is missing{wait}"))
    }

    /// The finding for a member that has its records back, but not all its chunks (rule E8). It may also have lost
    /// only segment files (rule R2).
    pub(super) fn chunk_refill_finding(&self, member: &MemberStatus) -> HealthFinding {
        let (name, noun) = (&member.name, self.members_noun());
        let progress = how_far(self.progress_by_size(member));
        let mut finding = FindingKind::Refilling.says(if self.layout.role(member.id) == Some(MemberRole::Spare) {
            format!("The spare {name} has lost its data, so the other {noun} check that they lack nothing.")
        } else {
            format!("{name} rebuilds its large objects from the other {noun}{progress}.")
        });
        if self.is_full(member) {
            return blocked_by_full_disk(finding, member);
        }
        if let Some((text, needed)) = self.refill_wait(member) {
            let (name, text) = (&needed.name, format!("{} {text}", finding.text));
            if !needed.up {
                finding.text = format!("{text}, and {name} is down.");
                finding.advice = Advice::first([Step::BringBack(Revival::ByName(name.clone()), vec![name.clone()])])
                    .otherwise([RECOVER]);
            } else if self.is_full(needed) {
                finding.text = format!("{text}, and {name} is full.");
                finding.advice = Advice::first([Step::MakeRoomOn(name.clone())]);
            } else {
                finding.text = format!("{text}.");
            }
        }
        finding
    }

    /// What blocks a member that copies its lost data back, and the member that must be up and have room to unblock it.
    fn refill_wait<'m>(&'m self, member: &'m MemberStatus) -> Option<(String, &'m MemberStatus)> {
        let with_id = |id: u64| self.view.members.iter().find(|member| member.id.0 == id);
        let awaited = with_id(self.reports.get(&member.id)?.refill_awaits?)?;
        let report = self.reports.get(&awaited.id).filter(|_| awaited.up);
        let Some(holder) = report.and_then(|report| with_id(report.refill_blocker?)) else {
            let text = format!("That needs a complete comparison with {}", awaited.name);
            return Some((text, if awaited.up { member } else { awaited }));
        };
        let text = format!(
            "That cannot end before {} has delivered the writes that it holds for",
            holder.name
        );
        let hints = self
            .reports
            .get(&holder.id)
            .filter(|_| holder.up)
            .into_iter()
            .flat_map(|report| &report.hints);
        let homes = hints.filter_map(|(home, _)| with_id(*home));
        Some(match homes.min_by_key(|home| home.up && !self.is_full(home)) {
            Some(home) => (format!("{text} {}", home.name), home),
            None => (format!("{text} others"), if holder.up { member } else { holder }),
        })
    }

    fn is_last_copy(&self, member: &MemberStatus) -> bool {
        self.reports.get(&member.id).is_some_and(|report| report.is_last_copy)
    }

    pub(super) fn is_rolled_back(&self, member: &MemberStatus) -> bool {
        self.reports.get(&member.id).is_some_and(|report| report.is_rolled_back)
    }

    /// The refilling members, if all of them are stuck. A member that can still finish may later supply the others.
    pub(super) fn stuck_refills(&self) -> Option<Vec<&MemberStatus>> {
        let refilling = Vec::from_iter(self.members_up().filter(|member| self.is_refilling(member)));
        let is_stuck = |member: &&MemberStatus| self.reports.get(&member.id).is_some_and(|own| own.is_refill_stuck);
        (!refilling.is_empty() && refilling.iter().all(is_stuck) && !self.is_refill_cut_off()).then_some(refilling)
    }

    /// Whether a refilling member lacks the link to a running one, which may have what it needs (rule F6).
    pub(super) fn is_refill_cut_off(&self) -> bool {
        let mut refilling = self.members_up().filter(|member| self.is_refilling(member));
        refilling.any(|member| self.links().down.iter().any(|ends| ends.contains(&member.id)))
    }

    pub(super) fn stuck_refill_text(&self, stuck: &[&MemberStatus]) -> String {
        let cause = if stuck.iter().all(|member| self.is_rolled_back(member)) {
            "went back to an earlier state or had damaged records"
        } else if stuck.iter().any(|member| self.is_last_copy(member)) {
            "may lack writes after the salvage"
        } else {
            "lost data"
        };
        let (places, noun) = (self.places(stuck.iter().copied()), self.members_noun());
        let registry = if self.lacks_registry() {
            " No running member has the buckets and access keys."
        } else {
            ""
        };
        format!("{places} {cause}, and too few other {noun} are intact to refill from.{registry}")
    }

    /// How far a member is with its records. Beside a member that does not count them, the size of the store must do.
    pub(super) fn refill_progress(&self, member: &MemberStatus) -> Option<RefillProgress> {
        let records = self.is_refilling(member).then(|| self.moving_records())?;
        progress(records.copied, records.wanted, records.per_s).or_else(|| self.progress_by_size(member))
    }

    fn progress_by_size(&self, member: &MemberStatus) -> Option<RefillProgress> {
        // The size of a witness's store does not follow from those of the servers, nor theirs from it.
        let has_chunks = |member: &MemberStatus| !self.layout.is_witness(member.id);
        let own = (self.reports.get(&member.id)).filter(|_| has_chunks(member))?;
        let shares = StorageForm::usual(self.layout, self.buckets).shares(self.layout);
        let share_of = |member: &MemberStatus| shares.get(&member.id).copied().unwrap_or(0.0);
        let (mut bytes, mut share) = (0, 0.0);
        for (other, report) in self.reporting().filter(|(other, _)| !self.lacks_fragments(other)) {
            if let Some(stored) = report.stored_bytes.filter(|_| has_chunks(other)) {
                bytes += u128::from(stored);
                share += share_of(other);
            }
        }
        let expected = (share > 0.0).then(|| (bytes as f64 * share_of(member) / share).round() as u64)?;
        progress(own.stored_bytes?, expected, own.refill_bytes_per_s)
    }
}

/// The progress of a refill that has `done` of `total` records or bytes. `None` if there are none.
fn progress(done: u64, total: u64, per_s: u64) -> Option<RefillProgress> {
    let percent = (u128::from(done) * 100)
        .checked_div(total.into())?
        .min(PERCENT_MAX.into()) as u64;
    let left_s = total.saturating_sub(done).checked_div(per_s);
    Some(RefillProgress {
        percent,
        left_s: left_s.filter(|_| (1..PERCENT_MAX).contains(&percent)),
    })
}

fn how_far(progress: Option<RefillProgress>) -> String {
    let progress = progress.filter(|progress| progress.percent < PERCENT_MAX);
    progress.map_or_else(String::new, |progress| {
        format!(": {}", progress_text(progress.percent, progress.left_s))
    })
}

fn blocked_by_full_disk(finding: HealthFinding, member: &MemberStatus) -> HealthFinding {
    HealthFinding {
        text: format!("{} It cannot go on, because {} is full.", finding.text, member.name),
        advice: Advice::first([Step::MakeRoomOn(member.name.clone())]),
        ..finding
    }
}

//! Findings about spare disks, each with the command that gives it data at once.

use holdfast_client::types::advice::Advice;
use std::collections::BTreeMap;

use holdfast_client::shell_quote::quote;
use holdfast_core::layout::{MemberRole, N_ALL};
use holdfast_core::types::member::state::MemberState;
use holdfast_node::founding::same_address;
use holdfast_objects::server::MemberStatus;

use super::recovery::RECOVER;
use super::steps::{Purpose, Step};
use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::layout_change::member_names;

impl ClusterHealth<'_> {
    pub(super) fn spare_findings(&self) -> Vec<HealthFinding> {
        let (mut findings, mut further) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        let swaps = self.swaps();
        if !swaps.is_empty() {
            let new = self.places(swaps.iter().map(|(_, spare)| *spare));
            let old = member_names(self.layout, swaps.iter().map(|(dead, _)| dead.id));
            findings.push(HealthFinding {
                kind: FindingKind::DiskUnused,
                text: match swaps.len() {
                    1 => format!("The new disk {new} is a spare, and can take the place of {old}."),
                    _ => format!("The new disks {new} are spares, and can take the places of {old}."),
                },
                advice: Advice::first([RECOVER]),
            });
        }
        // A witness is added together with the other spares, so that the data move only once.
        let is_witness = |spare: &&MemberStatus| self.layout.is_witness(spare.id);
        let adds_witness = self.spares_that_fit().iter().any(is_witness);
        for spare in self.spare_disks() {
            if swaps.iter().all(|(_, new)| new.id != spare.id) {
                let host = (!adds_witness).then(|| self.host(spare.id));
                further.entry(host).or_default().push(spare);
            }
        }
        for spares in further.into_values() {
            let places = self.places(spares.iter().copied());
            let (text, them) = match spares.len() {
                1 => (format!("The disk {places} is a spare, and holds no objects."), "it"),
                _ => (format!("The disks {places} are spares, and hold no objects."), "them"),
            };
            let arguments = self.arguments(&spares);
            findings.push(HealthFinding {
                kind: FindingKind::DiskUnused,
                text,
                advice: format!("run `holdfast cluster add {arguments}`, or keep {them} for the next failure").into(),
            });
        }
        findings
    }

    /// Whether a dead member serves in the layout, and a spare has joined at its path.
    pub(super) fn is_swapped(&self, dead: &MemberStatus) -> bool {
        self.swaps().iter().any(|(old, _)| old.id == dead.id)
    }

    /// Whether this dead disk's launcher will have the new one at its path take its place, without an operator (rule L2).
    pub(super) fn is_replaced_unasked(&self, dead: &MemberStatus) -> bool {
        let has_run_on =
            |other: &MemberStatus| self.host(other.id) == self.host(dead.id) && self.layout.is_serving(other.id);
        self.has_disks()
            && self.layout.settings().replace_after_ms > 0
            && matches!(dead.state, MemberState::Down | MemberState::Stopped)
            && !dead.maintenance
            && self.members_up().any(has_run_on)
            && self.damage_beyond_budget().is_none()
    }

    pub(super) fn usable_spares(&self) -> impl Iterator<Item = &MemberStatus> {
        self.members_up()
            .filter(|member| !member.maintenance && self.layout.role(member.id) == Some(MemberRole::Spare))
    }

    /// The spares that can take chunks from full disks.
    pub(super) fn spares_with_room(&self) -> impl Iterator<Item = &MemberStatus> {
        (self.usable_spares()).filter(|spare| !self.is_full(spare) && !self.layout.is_witness(spare.id))
    }

    /// Whether removing the `dead` may lose writes, and so needs `--give-up`. Hidden buckets count with the default
    /// quorums.
    pub(super) fn must_give_up<'m>(&self, dead: impl Iterator<Item = &'m MemberStatus>) -> bool {
        let mut gone = self.layout.with_role(MemberRole::Gone);
        gone.extend(dead.map(|member| member.id));
        let rows = self.buckets.iter().map(|(_, row)| self.layout.settled_settings(*row));
        let quorums = rows.chain([self.layout.default_settings()]).map(|row| (row.n, row.w));
        let quorums = quorums.chain([(N_ALL, N_ALL)]).collect();
        !self.layout.at_risk_with(&gone, &quorums, &self.code_facts()).is_empty()
    }

    /// How a command line must name this member: by its id if its name could mean something else.
    fn argument(&self, member: &MemberStatus) -> String {
        let namesakes = self.view.members.iter().filter(|other| other.name == member.name);
        if namesakes.count() > 1 || member.name.starts_with('-') || member.name.starts_with("host:") {
            member.id.to_string()
        } else {
            member.name.clone()
        }
    }

    /// How to add spares. A witness changes the cluster's shape, which only the preview of `cluster add` describes.
    pub(super) fn adding_step(&self, spares: &[&MemberStatus]) -> Step {
        if spares.iter().any(|spare| self.layout.is_witness(spare.id)) {
            Step::AddSpares(spares.iter().map(|spare| self.argument(spare)).collect())
        } else {
            Step::Recover(Purpose::AddSpares)
        }
    }

    /// The members as words of a shell's command line.
    pub(super) fn arguments(&self, members: &[&MemberStatus]) -> String {
        Vec::from_iter(members.iter().map(|member| quote(&self.argument(member)))).join(" ")
    }

    /// The spare disks that could be added. A second witness can only replace the first.
    pub(super) fn spare_disks(&self) -> impl Iterator<Item = &MemberStatus> {
        self.members_up()
            .filter(|member| self.has_disks() && self.layout.role(member.id) == Some(MemberRole::Spare))
            .filter(|spare| self.layout.witness().is_none() || !self.layout.is_witness(spare.id))
    }

    /// Each dead member that serves in the layout, with the spare that has joined at its path or, if members are nodes,
    /// at its address. No spare is named twice.
    pub(super) fn swaps(&self) -> Vec<(&MemberStatus, &MemberStatus)> {
        let is_spare = |member: &&MemberStatus| self.layout.role(member.id) == Some(MemberRole::Spare);
        let mut spares = Vec::from_iter(self.members_up().filter(is_spare));
        let succeeds = |spare: &MemberStatus, dead: &MemberStatus| {
            if self.has_disks() {
                self.has_path_of(spare, dead)
            } else {
                same_address(&spare.address, &dead.address)
            }
        };
        let dead = (self.view.members.iter()).filter(|member| !member.up && self.layout.is_serving(member.id));
        let mut swaps = Vec::from_iter(dead.filter_map(|dead| {
            let index = spares.iter().position(|spare| succeeds(spare, dead))?;
            Some((dead, spares.remove(index)))
        }));
        swaps.sort_by_key(|&(dead, _)| (dead.name.len(), &dead.name));
        swaps
    }

    /// Whether two members are at one path of one host. If this node lacks a report, the names decide, because a
    /// launcher names a member after its path.
    pub(super) fn has_path_of(&self, new: &MemberStatus, old: &MemberStatus) -> bool {
        self.host(old.id) == self.host(new.id)
            && match (self.path(old.id), self.path(new.id)) {
                (Some(old), Some(new)) => old == new,
                _ => without_number(&old.name) == without_number(&new.name),
            }
    }
}

/// Strips the number that a member gets if its name is taken, as in `a-d3-2`. The result must still end in a digit, so
/// that `disk-1` and `disk-2` stay apart.
fn without_number(name: &str) -> &str {
    match name.rsplit_once('-') {
        Some((stem, number)) if number.parse::<u32>().is_ok() && stem.ends_with(|c: char| c.is_ascii_digit()) => stem,
        _ => name,
    }
}

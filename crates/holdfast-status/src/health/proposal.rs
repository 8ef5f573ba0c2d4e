//! Describes the step that `holdfast recover` proposes: its id, its summary and its risks. `recovery.rs` chooses the step.

use super::recovery::names;
use super::steps::{Awaited, Revival, Step};
use holdfast_client::types::advice::Advice;
use holdfast_client::types::layout::ChangeRequest;
use holdfast_core::types::ids::NodeId;
use holdfast_objects::server::MemberStatus;

use super::ClusterHealth;
use super::single_copies::SINGLE_COPY_RISKS;
use crate::layout_change::{member_names, stamp_text};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecoveryStep {
    /// Spares take the places of dead members.
    Replace,
    /// Dead members are removed, and the remaining ones take over their partitions.
    Remove,
    /// Spares are added to make up for removed members, or to relieve full disks.
    Add,
    /// Nodes that have returned with an empty disk join as spares.
    Admit,
    /// The remaining half of a single machine's disks takes over from the lost half (rule T6).
    TakeOver,
    /// Dead members are removed, although they may hold the only copies of some writes.
    GiveUp,
    /// Members that cannot copy all their lost data back stop waiting, and serve with what they have (rule T7).
    EndRefill,
    /// New chunks get one copy while a server is away, because the witness has no room for the second (rule W3).
    AcceptSingleCopies,
}

impl RecoveryStep {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Replace => "replace",
            Self::Remove => "remove",
            Self::Add => "add",
            Self::Admit => "admit",
            Self::TakeOver => "take_over",
            Self::GiveUp => "give_up",
            Self::EndRefill => "end_refill",
            Self::AcceptSingleCopies => "accept_single_copies",
        }
    }

    pub const fn gives_up(self) -> bool {
        matches!(self, Self::GiveUp | Self::EndRefill)
    }
}

#[derive(Debug)]
pub struct RecoveryPlan {
    /// The recovery proposal's id. It is equal on all nodes that propose the same action for the same members and
    /// layout.
    pub id: String,
    pub step: RecoveryStep,
    pub summary: String,
    pub risks: Vec<String>,
    /// The layout change to request, or `None` for [`RecoveryStep::EndRefill`] and [`RecoveryStep::Admit`].
    pub change: Option<ChangeRequest>,
    /// The nodes that [`RecoveryStep::Admit`] lets join.
    pub admitted: Vec<NodeId>,
    /// The names of the members for which `change` accepts single copies.
    pub uncovered: Vec<String>,
    /// Whether the step would leave no bucket and no access key, so that it needs a consent of its own (rule U4).
    pub empties_registry: bool,
    /// The salvage that follows a step which gives up. Empty for any other step.
    pub afterwards: Advice,
}

/// What a proposal does to the members that it involves.
#[derive(Clone, Copy)]
pub(super) enum Effect<'a> {
    /// Removes them. Each pair names one of them and the spare that takes its place.
    Replace(&'a [(NodeId, NodeId)]),
    TakeOver,
    RemoveByForce,
    RebuildCopies,
    RelieveFullDisks,
    GiveUpVotes,
    GiveUpRecords,
    /// Ends the refills of these members. The other involved members are absent.
    EndRefills(&'a [&'a MemberStatus]),
    Admit,
    AcceptSingleCopies,
}

impl ClusterHealth<'_> {
    pub(super) fn plan(
        &self,
        step: RecoveryStep,
        effect: Effect<'_>,
        involved: &[&MemberStatus],
        mut change: Option<ChangeRequest>,
    ) -> RecoveryPlan {
        let stamp = stamp_text(self.layout.stamp());
        let content = serde_json::json!([self.view.cluster, stamp, step.name(), ids(involved), change]);
        if let Some(change) = &mut change {
            change.based_on = Some(stamp);
        }
        let empties_registry = step == RecoveryStep::EndRefill && self.lacks_registry();
        let (sources, afterwards) = step.gives_up().then(|| self.sources(involved)).unzip();
        RecoveryPlan {
            id: blake3::hash(content.to_string().as_bytes()).to_hex().to_string(),
            step,
            summary: self.summary_of(effect, involved),
            risks: self.risks_of(step, empties_registry, sources),
            change,
            admitted: Vec::new(),
            uncovered: Vec::new(),
            empties_registry,
            afterwards: match afterwards {
                // Only this step leaves the absent members in the cluster.
                Some(salvage) if step == RecoveryStep::EndRefill => self.once_all_are_up(salvage),
                salvage => salvage.unwrap_or_default(),
            },
        }
    }

    /// Puts first what a salvage needs, because it decides on no record while a member is silent (rule R6).
    pub(super) fn once_all_are_up(&self, salvage: Advice) -> Advice {
        let absent = Vec::from_iter(self.absent_members());
        if absent.is_empty() {
            return salvage;
        }
        let after = |first: Step| [first.into()].into_iter().chain(salvage.steps().cloned());
        Advice::first(after(Step::BringBack(
            Revival::ByName(self.names_of(&absent)),
            names(&absent),
        )))
        .otherwise(after(Step::Wait(Awaited::Removal)))
        .caution(&salvage.caution)
    }

    fn summary_of(&self, effect: Effect<'_>, involved: &[&MemberStatus]) -> String {
        let (names, noun) = (self.names_of(involved), self.members_noun());
        match effect {
            Effect::Replace([]) => format!("Remove {names}, and rebuild on the other {noun}."),
            Effect::Replace(pairs) => {
                let new = member_names(self.layout, pairs.iter().map(|(_, new)| *new));
                format!("Replace {names} by {new}.")
            }
            Effect::TakeOver => {
                format!("Go on without {names}, rebuild on what is mounted there now, and accept writes again.")
            }
            Effect::RemoveByForce => format!("Remove {names} without a majority. New {noun} can join afterwards."),
            Effect::RebuildCopies => format!("Rebuild the missing copies on {names}."),
            Effect::RelieveFullDisks => format!("Move data from the full disks to {names}."),
            Effect::GiveUpVotes => format!("Finish the rebuild without the votes of {names}."),
            Effect::GiveUpRecords => {
                format!("Finish the rebuild without {names}, and skip the records that cannot be read.")
            }
            Effect::EndRefills(stuck) => format!("Let {} serve with the data that are left.", self.names_of(stuck)),
            Effect::Admit => {
                let addresses = Vec::from_iter(involved.iter().map(|dead| dead.address.as_str())).join(", ");
                format!("Admit what runs at {addresses}, to take the place of {names}.")
            }
            Effect::AcceptSingleCopies => {
                format!("Accept large writes with a single copy until the return of {names}.")
            }
        }
    }

    /// The standard warnings for a recovery action. The REST route appends those of the layout change's preview.
    fn risks_of(&self, step: RecoveryStep, empties_registry: bool, sources: Option<String>) -> Vec<String> {
        use RecoveryStep::{GiveUp, Remove, Replace, TakeOver};
        let is_removal = matches!(step, Replace | Remove | TakeOver | GiveUp);
        let damaged = self.damage_beyond_budget().filter(|_| is_removal).map(|names| {
            format!(
                "Other disks have damage, of which the missing ones may hold the last good copy: {names}. `holdfast \
                 repair` lists the objects."
            )
        });
        let risks: &[&str] = match step {
            RecoveryStep::Add => &[],
            RecoveryStep::AcceptSingleCopies => SINGLE_COPY_RISKS,
            RecoveryStep::Admit => &[
                "It has proved the cluster secret, and gets all keys of the cluster. Go on only if you have given that \
                 machine a new disk.",
            ],
            RecoveryStep::Replace | RecoveryStep::Remove | RecoveryStep::TakeOver if damaged.is_some() => {
                &["Keep the old disks: `holdfast salvage OLD_DISK` saves from them what `holdfast repair` finds lost."]
            }
            RecoveryStep::Replace | RecoveryStep::Remove => &[
                "No acknowledged write is lost, unless the disks that stay have damage that nobody has found yet.",
                "Keep the old disks for `holdfast salvage OLD_DISK` until `holdfast repair` finds nothing lost.",
            ],
            RecoveryStep::TakeOver => &[
                "No acknowledged write is lost, unless the missing disks have run without these, or these come from \
                 a snapshot.",
                "Keep the old disks for `holdfast salvage OLD_DISK` until you know that no object is missing.",
            ],
            // The preview's warning, which follows, says which objects are at risk.
            RecoveryStep::GiveUp if self.risks_only_single_copies() => &[
                "This needs `--give-up` only because the second copies were not all confirmed after single copies were \
                 accepted.",
                "Keep the old disks for `holdfast salvage OLD_DISK` until `holdfast repair` finds nothing lost.",
            ],
            RecoveryStep::GiveUp => &[
                "Writes that only the missing disks hold are lost, and nobody can list them all.",
                "Keep the old disks, which may hold the last copies: `holdfast salvage OLD_DISK` can still save those.",
            ],
            RecoveryStep::EndRefill if empties_registry => {
                &["All buckets, access keys, encryption keys and settings vanish, and no object can be read any more."]
            }
            RecoveryStep::EndRefill => &[
                "Writes that no running disk has are lost, even locked versions, unless a salvage finds them.",
                "Where only old records are left, deleted objects may return.",
            ],
        };
        // Without a registry there is nothing to back up, and an empty backup would pass for the latest one.
        let backup = (step.gives_up() && !empties_registry).then(|| {
            let last = self.backup_text();
            format!("{last} First save what is left: `holdfast backup create ARCHIVE --key-file FILE`.")
        });
        let fixed = risks.iter().map(|risk| (*risk).to_owned());
        damaged.into_iter().chain(fixed).chain(sources).chain(backup).collect()
    }
}

/// The members' ids, sorted so that every node makes the same request.
pub(super) fn ids(members: &[&MemberStatus]) -> Vec<String> {
    let mut ids = Vec::from_iter(members.iter().map(|member| member.id.to_string()));
    ids.sort_unstable();
    ids
}

//! Names what can still be salvaged when a cluster gives up, and the rows that wait for that salvage (rules U3, U4).

use std::collections::BTreeMap;

use holdfast_client::types::advice::Advice;
use holdfast_objects::server::MemberStatus;

use super::recovery::names;
use super::steps::{Awaited, Directories, ERASE_NOTHING, KEEP_OLD_COPIES, Step};
use super::{ClusterHealth, FindingKind, HealthFinding};

impl ClusterHealth<'_> {
    /// The directory of a member's set-aside rows, while it is rolled back or they are unsalvaged.
    fn old_copy(&self, member: &MemberStatus) -> Option<&str> {
        self.reports.get(&member.id).filter(|_| member.up)?.old_copy.as_deref()
    }

    pub(super) fn unsalvaged_copy(&self, member: &MemberStatus) -> Option<&str> {
        let is_unsalvaged = self.reports.get(&member.id)?.is_unsalvaged;
        self.old_copy(member).filter(|_| is_unsalvaged)
    }

    /// Groups a directory of each member by machine, because a command can read only those where it runs.
    fn by_machine<'m>(
        &'m self,
        members: &[&'m MemberStatus],
        path_of: impl Fn(&'m MemberStatus) -> &'m str,
    ) -> impl Iterator<Item = Directories> {
        let mut machines: BTreeMap<&str, Directories> = BTreeMap::new();
        for &member in members {
            let machine = if self.has_disks() {
                self.host(member.id)
            } else {
                member.name.as_str()
            };
            let directories = machines.entry(machine).or_default();
            machine.clone_into(&mut directories.machine);
            directories.members.push(member.name.clone());
            directories.paths.push(path_of(member).to_owned());
        }
        machines.into_values()
    }

    fn old_copy_salvages(&self, members: &[&MemberStatus]) -> Vec<Step> {
        let machines = self.by_machine(members, |member| self.old_copy(member).unwrap_or("OLD_COPY"));
        machines.map(Step::SalvageOldCopies).collect()
    }

    pub(super) fn unsalvaged_finding(&self) -> Option<HealthFinding> {
        let unsalvaged = self.reporting().filter(|(_, report)| report.is_unsalvaged);
        let members = Vec::from_iter(unsalvaged.map(|(member, _)| member));
        // The cluster decides on no record while one of its homes abstains.
        let is_early = self.members_up().any(|member| self.is_refilling(member));
        let steps = is_early.then_some(Step::Wait(Awaited::Refill)).into_iter();
        (!members.is_empty()).then(|| HealthFinding {
            kind: FindingKind::Unsalvaged,
            text: format!(
                "A refill may have missed data, and the old records of {} are not salvaged yet.",
                self.places(members.iter().copied())
            ),
            advice: Advice::first(steps.chain(self.old_copy_salvages(&members))).caution(KEEP_OLD_COPIES),
        })
    }

    /// The sentence that names all known sources of what giving up on these members loses, and their salvage.
    pub(super) fn sources(&self, involved: &[&MemberStatus]) -> (String, Advice) {
        let (rolled_back, others): (Vec<&MemberStatus>, Vec<_>) =
            (involved.iter().copied()).partition(|member| member.up && self.is_rolled_back(member));
        let of_old_copy = |member: &&MemberStatus| {
            let path = self.old_copy(member).unwrap_or("store/old-copy-N");
            format!("the old records of {} in {path}", member.name)
        };
        let of_disk = |member: &&MemberStatus| {
            let former = if member.up { "former " } else { "" };
            format!("the {former}disk of {}", member.name)
        };
        let sources = Vec::from_iter(rolled_back.iter().map(of_old_copy).chain(others.iter().map(of_disk)));
        let sources = sources.join(", ");
        let mut steps = self.old_copy_salvages(&rolled_back);
        steps.extend((!others.is_empty()).then(|| Step::SalvageDisksOf(names(&others))));
        (
            format!("Giving up erases nothing. Keep what may hold last copies: {sources}."),
            Advice::first(steps),
        )
    }

    /// Whether giving up would leave no bucket and no access key, because no running member has a registry. A member
    /// before release 0.6.0 does not say, so the others decide.
    pub(super) fn lacks_registry(&self) -> bool {
        let has_registry = |member: &MemberStatus| {
            let report = self.reports.get(&member.id);
            !self.is_refilling(member) || report.is_some_and(|report| report.lacks_registry == Some(false))
        };
        !self.members_up().any(has_registry)
    }

    /// Adds the ways out for a cluster without a sound registry, whose rows never return from an old copy (rule R4).
    pub(super) fn without_registry(&self, earlier: Advice) -> Advice {
        (self.rescue_of_registry(earlier).otherwise([Step::GiveUpRegistry])).caution(ERASE_NOTHING)
    }

    /// Adds the way out for refills that wait for a damaged block, while its member waits for them (rule R3). A salvage
    /// reads what is intact around and in the block, which may be all that is left of the registry.
    pub(super) fn past_damaged_blocks(&self, earlier: Advice) -> Advice {
        let blocked = self.with_damaged_blocks();
        if blocked.is_empty() || !self.protection().is_exceeded {
            return earlier;
        }
        earlier.otherwise(self.as_last_copies(&blocked))
    }

    /// The steps that end refills without a majority. Old rows must be taken first, because giving up would skip them.
    pub(super) fn end_of_unconfirmed_refills(&self) -> Vec<Step> {
        let refilling = Vec::from_iter(self.members_up().filter(|member| self.is_refilling(member)));
        match Vec::from_iter(refilling.iter().copied().filter(|member| self.is_rolled_back(member))) {
            none if none.is_empty() => vec![Step::RestartGivingUp(names(&refilling))],
            rolled_back => self.as_last_copies(&rolled_back),
        }
    }

    pub(super) fn as_last_copies(&self, members: &[&MemberStatus]) -> Vec<Step> {
        let machines = self.by_machine(members, |member| self.path(member.id).unwrap_or("DIR"));
        let steps = [Step::StopAll].into_iter().chain(machines.map(Step::SalvageAsLastCopy));
        steps.chain([Step::StartAll]).collect()
    }

    /// Adds the ways to a registry that need no majority.
    pub(super) fn rescue_of_registry(&self, earlier: Advice) -> Advice {
        let rolled_back = Vec::from_iter(self.members_up().filter(|member| self.is_rolled_back(member)));
        let rescue = if rolled_back.is_empty() {
            vec![Step::PutNewerDataBack(names(&Vec::from_iter(self.members_up())))]
        } else {
            self.as_last_copies(&rolled_back)
        };
        earlier.otherwise(rescue).otherwise([Step::RestoreCluster])
    }
}

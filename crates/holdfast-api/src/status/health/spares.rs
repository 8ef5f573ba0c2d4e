//! Findings about spare disks, each with the command that gives it data at once.

use std::collections::BTreeMap;

use holdfast_client::shell_quote::quote;
use holdfast_core::layout::MemberRole;
use holdfast_objects::server::MemberStatus;

use super::{ClusterHealth, FindingKind, HealthFinding};

impl ClusterHealth<'_> {
    pub(super) fn spare_findings(&self) -> Vec<HealthFinding> {
        let (mut findings, mut further) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for spare in self.spare_disks() {
            match self.predecessor(spare) {
                Some(dead) => findings.push(HealthFinding {
                    kind: FindingKind::DiskUnused,
                    text: format!(
                        "The new disk {} is a spare, and can take the place of {}.",
                        self.places([spare]),
                        dead.name
                    ),
                    advice: format!("run {}", self.replace_command(dead, spare)),
                }),
                None => further.entry(self.host(spare.id)).or_default().push(spare),
            }
        }
        for spares in further.into_values() {
            let places = self.places(spares.iter().copied());
            let (text, them) = match spares.len() {
                1 => (format!("The disk {places} is a spare, and holds no objects."), "it"),
                _ => (format!("The disks {places} are spares, and hold no objects."), "them"),
            };
            let arguments = Vec::from_iter(spares.iter().map(|spare| self.argument(spare))).join(" ");
            findings.push(HealthFinding {
                kind: FindingKind::DiskUnused,
                text,
                advice: format!("run `holdfast cluster add {arguments}`, or keep {them} for the next failure"),
            });
        }
        findings
    }

    /// The command that replaces a dead member by the spare that has joined at its path.
    pub(super) fn command_to_replace(&self, dead: &MemberStatus) -> Option<String> {
        let succeeds = |spare: &&MemberStatus| self.predecessor(spare).is_some_and(|member| member.id == dead.id);
        Some(self.replace_command(dead, self.spare_disks().find(succeeds)?))
    }

    /// How a command line must name this member: by its id if its name could mean something else.
    pub(super) fn argument(&self, member: &MemberStatus) -> String {
        let namesakes = self.view.members.iter().filter(|other| other.name == member.name);
        if namesakes.count() > 1 || member.name.starts_with('-') || member.name.starts_with("host:") {
            member.id.to_string()
        } else {
            quote(&member.name)
        }
    }

    fn replace_command(&self, dead: &MemberStatus, spare: &MemberStatus) -> String {
        let (old, new) = (self.argument(dead), self.argument(spare));
        format!("`holdfast cluster replace {old} {new}`")
    }

    fn spare_disks(&self) -> impl Iterator<Item = &MemberStatus> {
        self.members_up()
            .filter(|member| self.has_disks() && self.layout.role(member.id) == Some(MemberRole::Spare))
    }

    /// The dead member that served at the path of this spare. If this node never had its report, the names
    /// decide, because a launcher names a member after its path.
    fn predecessor(&self, spare: &MemberStatus) -> Option<&MemberStatus> {
        self.view.members.iter().find(|dead| {
            let is_at_its_path = || match (self.path(dead.id), self.path(spare.id)) {
                (Some(old), Some(new)) => old == new,
                _ => without_number(&dead.name) == without_number(&spare.name),
            };
            !dead.up && self.layout.is_serving(dead.id) && self.host(dead.id) == self.host(spare.id) && is_at_its_path()
        })
    }
}

/// A member that joins under a name that is taken gets a number, as in `a-d3-2`. The result must still end
/// in a digit, so that `disk-1` and `disk-2` stay apart.
fn without_number(name: &str) -> &str {
    match name.rsplit_once('-') {
        Some((stem, number)) if number.parse::<u32>().is_ok() && stem.ends_with(|c: char| c.is_ascii_digit()) => stem,
        _ => name,
    }
}

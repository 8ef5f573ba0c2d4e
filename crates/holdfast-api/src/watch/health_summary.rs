//! Summarizes the health of the cluster in a sentence or two for operators.
//!
//! It uses only what the node asked knows. It says which members are down and since when, whether
//! acknowledged writes are at risk, and what is being repaired. The most severe finding comes
//! first.

use holdfast_core::ids::NodeId;
use holdfast_core::member::facts::{Hinted, Trust};
use holdfast_core::member::state::MemberState;
use holdfast_core::repair::RepairReport;

use crate::server::{ClusterView, MemberStatus, PreferenceLists};

/// Severity of a finding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum HealthLevel {
    /// Nothing to do.
    Good,
    /// Something is down or being repaired. No data is at risk.
    Warning,
    /// Data or availability is at risk. The operator should act.
    Alarm,
}

impl HealthLevel {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Warning => "watch",
            Self::Alarm => "alarm",
        }
    }
}

/// A severity and a text.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct HealthSummary {
    pub(crate) level: HealthLevel,
    pub(crate) text: String,
}

impl HealthSummary {
    /// Summary for a gateway. It knows which nodes it reaches, but not their state.
    pub(crate) fn of_gateway(view: &ClusterView) -> Self {
        let nodes = || view.members.iter().filter(|member| member.id != view.node);
        let (known, reached) = (nodes().count(), nodes().filter(|member| member.up).count());
        Self {
            level: if reached > 0 {
                HealthLevel::Good
            } else {
                HealthLevel::Alarm
            },
            text: format!(
                "This gateway reaches {reached} of {known} known nodes. Ask a node for the state of the cluster."
            ),
        }
    }
}

/// Input of the summary.
pub(crate) struct ClusterHealth<'a> {
    pub(crate) view: &'a ClusterView,
    pub(crate) ring: Option<&'a PreferenceLists>,
    pub(crate) repair: &'a RepairReport,
    /// Hints, as reported by their holders: (holder, home, count).
    pub(crate) hints: &'a [(NodeId, NodeId, u64)],
    pub(crate) now_ms: u64,
}

/// Replicas of a partition in a bucket with default settings.
const HOMES: usize = 3;

impl ClusterHealth<'_> {
    pub(crate) fn sentence(&self) -> HealthSummary {
        let parts = [
            self.lost_writes(),
            self.damage(),
            self.members_down(),
            self.restoring(),
            self.clock(),
            self.no_sync(),
            self.delivery(),
            self.repairing(),
        ];
        let mut parts: Vec<(HealthLevel, String)> = parts.into_iter().flatten().collect();
        if self.view.members.iter().all(|member| member.up) {
            parts.push(self.all_up(parts.is_empty()));
        }
        // The sort is stable, so findings of the same severity keep the order above.
        parts.sort_by_key(|(level, _)| std::cmp::Reverse(*level));
        let level = parts.first().map_or(HealthLevel::Good, |(level, _)| *level);
        let text: Vec<String> = parts.into_iter().map(|(_, text)| text).collect();
        HealthSummary {
            level,
            text: text.join(" "),
        }
    }

    fn all_up(&self, alone: bool) -> (HealthLevel, String) {
        let count = self.view.members.iter().filter(|member| member.up).count();
        let up = match count {
            1 => "The one node is up.".to_owned(),
            _ => format!("All {count} nodes up."),
        };
        let more = " No write waits for a node, and no damage is known.";
        (HealthLevel::Good, if alone { up + more } else { up })
    }

    /// Objects that were repaired while other copies were damaged, too, so that a write may be
    /// lost. Counted since the node's start.
    fn lost_writes(&self) -> Option<(HealthLevel, String)> {
        let lost = self.view.checked.copies_lost;
        (lost > 0).then(|| {
            let count = counted(lost, "object", "objects");
            let said = format!(
                "{count} had several damaged copies at once: acknowledged writes may be lost. Look up the keys in the \
                 log or the events of this node, and write missing data again."
            );
            (HealthLevel::Alarm, said)
        })
    }

    /// Data that could not be repaired, and damage that is being repaired.
    fn damage(&self) -> Option<(HealthLevel, String)> {
        if self.repair.unhealed > 0 {
            let count = counted(self.repair.unhealed, "object", "objects");
            return Some((
                HealthLevel::Alarm,
                format!("{count} could not be repaired: the report of the last repair lists them."),
            ));
        }
        let scrub = self.view.checked.scrub;
        if scrub.damaged > 0 && scrub.is_running {
            let count = counted(scrub.damaged, "damaged copy", "damaged copies");
            return Some((
                HealthLevel::Warning,
                format!("Restoring {count} on this node's disk from other nodes."),
            ));
        }
        None
    }

    fn members_down(&self) -> Option<(HealthLevel, String)> {
        let members = &self.view.members;
        let (kept, down): (Vec<&MemberStatus>, Vec<&MemberStatus>) = members
            .iter()
            .filter(|member| !member.up)
            .partition(|member| member.maintenance);
        let all = members.len();
        let up = all - kept.len() - down.len();
        if kept.len() + down.len() == 0 {
            return None;
        }
        let mut said = Vec::new();
        if !down.is_empty() {
            said.push(self.down_members(&down));
        }
        for member in &kept {
            said.push(format!("{} is down for maintenance.", member.name));
        }
        if up * 2 <= all {
            let what = if up < 2 {
                "most writes fail"
            } else {
                "writes succeed, but some objects cannot be read, and buckets and access keys cannot be changed"
            };
            said.push(format!(
                "Only {up} of {all} nodes can be reached: {what}. Start the missing nodes."
            ));
            return Some((HealthLevel::Alarm, said.join(" ")));
        }
        if let Some(risk) = self.at_risk() {
            said.push(risk);
            return Some((HealthLevel::Alarm, said.join(" ")));
        }
        said.push(self.waiting_hints(kept.iter().chain(&down).map(|member| member.id).collect()));
        Some((HealthLevel::Warning, said.join(" ")))
    }

    fn down_members(&self, down: &[&MemberStatus]) -> String {
        match down {
            [one] => format!("{} {}.", one.name, self.since_when(one)),
            [one, other] => format!(
                "{} {}, {} {}.",
                one.name,
                self.since_when(one),
                other.name,
                self.since_when(other)
            ),
            many => {
                let latest = many.iter().max_by_key(|member| member.since_ms);
                let latest = latest.map_or_else(String::new, |member| {
                    format!(", most recently {}, which {}", member.name, self.since_when(member))
                });
                format!("{} nodes are down{latest}.", many.len())
            }
        }
    }

    /// A member that is down, and since when. Gossip takes some seconds to agree on a member whose
    /// connection broke. Until then its time belongs to an earlier state.
    fn since_when(&self, member: &MemberStatus) -> String {
        let lasted = duration_text(self.now_ms.saturating_sub(member.since_ms));
        match member.state {
            MemberState::Up | MemberState::Suspect => "was lost just now".to_owned(),
            MemberState::Unheard => "has not been seen since this node started".to_owned(),
            MemberState::Down => format!("is down for {lasted}"),
            MemberState::Stopped => format!("was stopped {lasted} ago"),
        }
    }

    /// Whether a partition has fewer than two replicas left.
    fn at_risk(&self) -> Option<String> {
        let ring = self.ring?;
        let up: Vec<bool> = ring
            .members
            .iter()
            .map(|id| self.view.members.iter().any(|member| member.id == *id && member.up))
            .collect();
        let is_up = |index: &u16| up.get(usize::from(*index)).copied().unwrap_or(false);
        let short = |list: &&Vec<u16>| {
            let homes = &list[..list.len().min(HOMES)];
            homes.len() > 1 && homes.iter().filter(|home| is_up(home)).count() < 2
        };
        let count = ring.lists.iter().filter(short).count();
        let percent = (count * 100).div_ceil(ring.lists.len().max(1));
        (count > 0).then(|| {
            format!(
                "About {percent} % of all objects have fewer than two replicas up and may be unreadable. Start the \
                 missing nodes."
            )
        })
    }

    /// Hints for members that are down, and where they are stored.
    fn waiting_hints(&self, away: Vec<NodeId>) -> String {
        let waiting = self.hints.iter().filter(|(_, home, _)| away.contains(home));
        let count: u64 = waiting.clone().map(|(_, _, count)| count).sum();
        let pronoun = if away.len() == 1 { "it" } else { "them" };
        let is_all_there = self.view.checked.copies_lost == 0 && self.repair.unhealed == 0;
        let nothing = if is_all_there { "Nothing" } else { "Nothing else" };
        let mut holders: Vec<NodeId> = waiting.map(|(holder, ..)| *holder).collect();
        let silent = self.silent_holders();
        let is_more = !silent.is_empty();
        holders.extend(silent);
        holders.sort_unstable();
        holders.dedup();
        let mut names: Vec<String> = holders.iter().map(|holder| self.name(*holder)).collect();
        names.sort();
        let waits = match (count, is_more) {
            (0, false) => return format!("{nothing} is lost: no write waits for {pronoun} yet."),
            (0, true) => "writes wait".to_owned(),
            (1, false) => "1 write waits".to_owned(),
            (_, false) => format!("{} writes wait", with_separators(count)),
            (_, true) => format!("at least {} wait", counted(count, "write", "writes")),
        };
        format!("{nothing} is lost: {waits} for {pronoun} on {}.", join_names(&names))
    }

    /// Members that hold hints according to gossip, but have not reported how many.
    fn silent_holders(&self) -> Vec<NodeId> {
        let holds = |member: &&MemberStatus| {
            let hinted = member.facts.as_ref().map(|facts| &facts.hinted);
            match hinted {
                Some(Hinted::Only(partitions)) => !partitions.is_empty(),
                Some(Hinted::Many) => true,
                None => false,
            }
        };
        let has_told = |member: &&MemberStatus| self.hints.iter().any(|(holder, ..)| *holder == member.id);
        let others = self
            .view
            .members
            .iter()
            .filter(|member| member.up && member.id != self.view.node);
        let silent = others.filter(|member| holds(member) && !has_told(member));
        silent.map(|member| member.id).collect()
    }

    /// Hints for members that are up. They are being delivered.
    fn delivery(&self) -> Option<(HealthLevel, String)> {
        let is_up = |home: &NodeId| self.view.members.iter().any(|member| member.id == *home && member.up);
        let travelling = self.hints.iter().filter(|(_, home, _)| is_up(home));
        let count: u64 = travelling.clone().map(|(_, _, count)| count).sum();
        let mut homes: Vec<NodeId> = travelling.map(|(_, home, _)| *home).collect();
        homes.sort_unstable();
        homes.dedup();
        let names: Vec<String> = homes.iter().map(|home| self.name(*home)).collect();
        (count > 0).then(|| {
            let is = if count == 1 { "is" } else { "are" };
            let count = counted(count, "write", "writes");
            (
                HealthLevel::Warning,
                format!("{count} {is} being delivered to {}.", join_names(&names)),
            )
        })
    }

    fn restoring(&self) -> Option<(HealthLevel, String)> {
        let lost = |member: &&MemberStatus| {
            let reported = member.facts.as_ref().map(|facts| facts.trust);
            let state = if member.id == self.view.node {
                Some(self.view.soundness)
            } else {
                reported
            };
            member.up && state == Some(Trust::Filling)
        };
        let names: Vec<String> = self.view.members.iter().filter(lost).map(|m| m.name.clone()).collect();
        let text = match names.len() {
            0 => return None,
            1 => "lost its disk and restores its data from other nodes. It answers no reads until then.",
            _ => "lost their disks and restore their data from other nodes. They answer no reads until then.",
        };
        Some((HealthLevel::Warning, format!("{} {text}", join_names(&names))))
    }

    fn clock(&self) -> Option<(HealthLevel, String)> {
        let off = self.view.clock_off_ms?;
        let way = if off < 0 { "behind" } else { "ahead of" };
        let by = duration_text(off.unsigned_abs());
        Some((
            HealthLevel::Warning,
            format!("This node's clock is {by} {way} the others: synchronize it, for example with NTP."),
        ))
    }

    fn no_sync(&self) -> Option<(HealthLevel, String)> {
        self.view.unsafe_no_sync.then(|| {
            let said = "This node acknowledges writes before they are on disk, so a power failure can lose some. \
                        Turn off unsafe_no_sync to prevent that.";
            (HealthLevel::Warning, said.to_owned())
        })
    }

    fn repairing(&self) -> Option<(HealthLevel, String)> {
        if !self.repair.is_running {
            return None;
        }
        let percent = self.repair.permille() / 10;
        let elapsed_ms = self.now_ms.saturating_sub(self.repair.begun_ms);
        let left = match u64::from(percent) {
            0..3 => String::new(),
            done => format!(
                ", about {} left",
                duration_text(elapsed_ms * (100 - done.min(100)) / done)
            ),
        };
        Some((
            HealthLevel::Warning,
            format!("Repair is running: {percent} % done{left}."),
        ))
    }

    fn name(&self, id: NodeId) -> String {
        let member = self.view.members.iter().find(|member| member.id == id);
        member.map_or_else(|| id.to_string(), |member| member.name.clone())
    }
}

/// Formats a duration in a single unit.
fn duration_text(ms: u64) -> String {
    let seconds = ms / 1_000;
    match seconds {
        0..90 => format!("{seconds} s"),
        90..5_400 => format!("{} min", (seconds + 30) / 60),
        5_400..172_800 => format!("{} h", (seconds + 1_800) / 3_600),
        _ => format!("{} days", (seconds + 43_200) / 86_400),
    }
}

fn counted(count: u64, one: &str, many: &str) -> String {
    format!("{} {}", with_separators(count), if count == 1 { one } else { many })
}

/// Formats a number with a comma every three digits.
fn with_separators(count: u64) -> String {
    let digits = count.to_string();
    let mut text = String::with_capacity(digits.len() * 4 / 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Number of names to list. The rest is only counted.
const LISTED_MAX: usize = 4;

/// `a`, `a and b`, `a, b, c and d`, `a, b, c and 7 others`.
fn join_names(names: &[String]) -> String {
    match names {
        [] => String::new(),
        [one] => one.clone(),
        [some @ .., last] if names.len() <= LISTED_MAX => format!("{} and {last}", some.join(", ")),
        _ => {
            let (some, others) = names.split_at(LISTED_MAX - 1);
            format!("{} and {} others", some.join(", "), others.len())
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_core::ids::{ActorId, Tick};
    use holdfast_core::member::facts::NodeFacts;
    use holdfast_core::repair::RepairReport;

    use super::*;

    const NOW_MS: u64 = 1_000_000_000;

    fn member(number: u64) -> MemberStatus {
        MemberStatus {
            id: NodeId(number),
            name: format!("node-{number}"),
            zone: "z".to_owned(),
            address: String::new(),
            s3: String::new(),
            rest: String::new(),
            capacity_bytes: 1,
            up: true,
            state: MemberState::Up,
            since_ms: NOW_MS - 1_000,
            maintenance: false,
            clock_ahead_ms: None,
            facts: None,
            hints_owed: 0,
            hints_owed_for_s: 0,
        }
    }

    fn holds_hints() -> NodeFacts {
        NodeFacts {
            actor: ActorId(1),
            boot: 1,
            epoch: 1,
            format_level: 1,
            disk_used_bytes: 0,
            disk_total_bytes: 0,
            hinted: Hinted::Many,
            run: 1,
            tick_bound: Tick(0),
            trust: Trust::Sound,
            is_ending: false,
        }
    }

    struct Story {
        view: ClusterView,
        ring: PreferenceLists,
        repair: RepairReport,
        hints: Vec<(NodeId, NodeId, u64)>,
    }

    impl Story {
        /// A cluster of this many nodes. Partition p has the homes p, p + 1 and p + 2.
        fn of(nodes: u64) -> Self {
            Self {
                view: ClusterView {
                    registered_with: None,
                    node: NodeId(1),
                    cluster: String::new(),
                    epoch: 1,
                    partitions: 8,
                    members: (1..=nodes).map(member).collect(),
                    unsafe_no_sync: false,
                    clock_off_ms: None,
                    forgetting: Default::default(),
                    checked: Default::default(),
                    soundness: Trust::Sound,
                    load: Default::default(),
                },
                ring: PreferenceLists {
                    epoch: 1,
                    partition_bits: 3,
                    members: (1..=nodes).map(NodeId).collect(),
                    lists: (0..8)
                        .map(|at| (0..nodes.min(4)).map(|more| ((at + more) % nodes) as u16).collect())
                        .collect(),
                },
                repair: RepairReport::default(),
                hints: Vec::new(),
            }
        }

        fn down(mut self, number: u64, for_ms: u64) -> Self {
            let member = &mut self.view.members[number as usize - 1];
            member.up = false;
            member.state = MemberState::Down;
            member.since_ms = NOW_MS - for_ms;
            self
        }

        fn summary(&self) -> (HealthLevel, String) {
            let sentence = ClusterHealth {
                view: &self.view,
                ring: Some(&self.ring),
                repair: &self.repair,
                hints: &self.hints,
                now_ms: NOW_MS,
            }
            .sentence();
            (sentence.level, sentence.text)
        }
    }

    #[test]
    fn all_is_well() {
        let (level, text) = Story::of(5).summary();
        assert_eq!(level, HealthLevel::Good);
        assert_eq!(
            text,
            "All 5 nodes up. No write waits for a node, and no damage is known."
        );
        assert_eq!(
            Story::of(1).summary().1,
            "The one node is up. No write waits for a node, and no damage is known."
        );
    }

    #[test]
    fn one_is_down_and_nothing_is_lost() {
        let mut story = Story::of(5).down(2, 4 * 60_000);
        story.hints = vec![(NodeId(4), NodeId(2), 800), (NodeId(5), NodeId(2), 1_012)];
        let (level, text) = story.summary();
        assert_eq!(level, HealthLevel::Warning);
        assert_eq!(
            text,
            "node-2 is down for 4 min. Nothing is lost: 1,812 writes wait for it on node-4 and node-5."
        );
        let (_, text) = Story::of(5).down(2, 12_000).summary();
        assert_eq!(
            text,
            "node-2 is down for 12 s. Nothing is lost: no write waits for it yet."
        );
    }

    /// A new page claimed that all hints were on the node asked, because the others had not
    /// reported yet.
    #[test]
    fn holders_without_a_report_are_named() {
        let mut story = Story::of(5).down(2, 12_000);
        story.view.members[3].facts = Some(holds_hints());
        assert!(
            story
                .summary()
                .1
                .ends_with("Nothing is lost: writes wait for it on node-4.")
        );
        story.hints = vec![(NodeId(1), NodeId(2), 392)];
        assert!(
            story
                .summary()
                .1
                .ends_with("Nothing is lost: at least 392 writes wait for it on node-1 and node-4.")
        );
    }

    #[test]
    fn two_homes_of_a_partition_are_a_risk() {
        let (level, text) = Story::of(5).down(2, 60_000).down(3, 120_000).summary();
        assert_eq!(level, HealthLevel::Alarm);
        assert!(
            text.starts_with("node-2 is down for 60 s, node-3 is down for 2 min. About 50 % of all objects have fewer"),
            "{text}"
        );
        // Too far apart to share a partition.
        let (level, text) = Story::of(8).down(1, 60_000).down(5, 60_000).summary();
        assert_eq!(level, HealthLevel::Warning, "{text}");
    }

    /// A node that had just been killed was reported as down since its last start.
    #[test]
    fn a_member_lost_just_now_has_no_downtime_yet() {
        let mut story = Story::of(5).down(2, 3_600_000);
        story.view.members[1].state = MemberState::Up;
        let (_, text) = story.summary();
        assert!(text.starts_with("node-2 was lost just now. Nothing is lost"), "{text}");
        story.view.members[1].state = MemberState::Stopped;
        let (_, text) = story.summary();
        assert!(text.starts_with("node-2 was stopped 60 min ago."), "{text}");
    }

    #[test]
    fn a_lost_majority_comes_first() {
        let (level, text) = Story::of(3).down(2, 1_000).down(3, 1_000).summary();
        assert_eq!(level, HealthLevel::Alarm);
        assert!(text.contains("Only 1 of 3 nodes can be reached"), "{text}");
    }

    #[test]
    fn maintenance_is_not_a_failure() {
        let mut story = Story::of(5).down(3, 7_200_000);
        story.view.members[2].maintenance = true;
        let (level, text) = story.summary();
        assert_eq!(level, HealthLevel::Warning);
        assert_eq!(
            text,
            "node-3 is down for maintenance. Nothing is lost: no write waits for it yet."
        );
    }

    #[test]
    fn deliveries_and_repairs_are_included() {
        let mut story = Story::of(3);
        story.hints = vec![(NodeId(1), NodeId(2), 3)];
        assert_eq!(
            story.summary().1,
            "3 writes are being delivered to node-2. All 3 nodes up."
        );
        story.hints.clear();
        story.repair.is_running = true;
        story.repair.begun_ms = NOW_MS - 1_000;
        let (level, text) = story.summary();
        assert_eq!(
            (level, text.as_str()),
            (HealthLevel::Warning, "Repair is running: 0 % done. All 3 nodes up.")
        );
    }

    #[test]
    fn unrepaired_objects_come_first() {
        let mut story = Story::of(5).down(2, 60_000);
        story.repair.unhealed = 3;
        let (level, text) = story.summary();
        assert_eq!(level, HealthLevel::Alarm);
        assert!(text.starts_with("3 objects could not be repaired"), "{text}");
        assert!(text.contains("node-2 is down"), "{text}");
    }

    /// After damage that may have lost a write, the summary said that all was well.
    #[test]
    fn possibly_lost_writes_come_first() {
        let mut story = Story::of(5).down(2, 60_000);
        story.view.checked.copies_lost = 2;
        let (level, text) = story.summary();
        assert_eq!(level, HealthLevel::Alarm);
        assert!(
            text.starts_with("2 objects had several damaged copies at once: acknowledged writes may be lost."),
            "{text}"
        );
        assert!(text.contains("Nothing else is lost: no write waits"), "{text}");
    }

    #[test]
    fn findings_about_the_node_itself_are_included() {
        let mut story = Story::of(3);
        story.view.clock_off_ms = Some(-45_000);
        story.view.unsafe_no_sync = true;
        story.view.soundness = Trust::Filling;
        let (_, text) = story.summary();
        for part in [
            "node-1 lost its disk",
            "clock is 45 s behind the others",
            "before they are on disk",
            "All 3 nodes up.",
        ] {
            assert!(text.contains(part), "{text}");
        }
    }
}

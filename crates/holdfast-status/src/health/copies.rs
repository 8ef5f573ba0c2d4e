//! What the state of the members means for objects: how many copies they have, and whether they can
//! be read and written. Buckets with the same settings are judged together.

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::layout::{DEFAULT_COPIES, Half, N_ALL};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{NodeId, Partition};
use holdfast_core::types::member::facts::{Hinted, Trust};
use holdfast_core::types::member::state::MemberState;
use holdfast_core::types::quorum::{ZoneRule, majority};
use holdfast_objects::server::MemberStatus;
use holdfast_objects::storage::hidden_buckets::HiddenBucket;

use super::steps::{Awaited, Step};
use super::witness::HOMES_BESIDE_WITNESS;
use super::{ClusterHealth, FindingKind, HealthFinding, ReportedDisk};
use crate::host_disks::IdleCause;
use crate::layout_change::{NamedBucket, all_members_needed, bucket_codes, settings_in};
use crate::wording::{copies_text, counted, join_names};

const READ_FROM_IDLE_DISKS: &str = "Large objects are read from failed disks, so keep those mounted.";

/// The settings of a bucket as they take effect: none exceeds the number of members (rule B2).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Replication {
    n: usize,
    r: usize,
    w: usize,
    sloppy: bool,
}

impl Replication {
    fn of(settings: BucketSettings, members: usize) -> Self {
        let [n, r, w] = [settings.n, settings.r, settings.w].map(|count| usize::from(count).min(members));
        Self {
            n,
            r,
            w,
            sloppy: settings.sloppy,
        }
    }
}

/// Lists buckets after the noun for one or for several. The cluster's hidden buckets come last and are
/// named by what they hold, because an operator sees their names nowhere.
fn buckets_text(names: &[&str], [one, several]: [&str; 2]) -> String {
    const HIDDEN: [(&str, &str); 5] = [
        (HiddenBucket::Audit.name(), "the audit log"),
        (HiddenBucket::Imports.name(), "the progress of imports"),
        (HiddenBucket::Side.name(), "tags and ACLs"),
        (HiddenBucket::Events.name(), "queued events"),
        (HiddenBucket::Replication.name(), "the queues of replication"),
    ];
    let mut visible = names.to_vec();
    visible.retain(|name| HIDDEN.iter().all(|(hidden, _)| hidden != name));
    let noun = if visible.len() == 1 { one } else { several };
    let listed = (!visible.is_empty()).then(|| format!("{noun}{}", join_names(&visible)));
    let hidden = HIDDEN.into_iter().filter(|(name, _)| names.contains(name));
    let contents = hidden.map(|(_, content)| content.to_owned());
    listed.into_iter().chain(contents).collect::<Vec<_>>().join(", ")
}

/// The members that hold the data before a running layout change, or after it.
struct HomeSet {
    is_old: bool,
    members: BTreeSet<NodeId>,
    has_witness: bool,
}

impl HomeSet {
    /// The most homes that a record can have (rules B2, W1).
    fn homes_max(&self) -> usize {
        if self.has_witness {
            HOMES_BESIDE_WITNESS
        } else {
            self.members.len()
        }
    }
}

/// The homes of one kind of bucket that requests can use.
struct Reach {
    /// How many homes of each partition answer reads.
    readable: Vec<usize>,
    /// The lowest number of homes that accept writes in any partition.
    fewest_writable: usize,
    /// How many copies of a write all members together can store.
    takers: usize,
    /// The fewest copies that a write gets.
    new_copies: usize,
}

impl Reach {
    fn fewest_readable(&self) -> usize {
        self.readable.iter().copied().min().unwrap_or(0)
    }

    fn percent_below(&self, homes: usize) -> usize {
        (self.readable.iter().filter(|count| **count < homes).count() * 100).div_ceil(self.readable.len())
    }
}

impl ClusterHealth<'_> {
    /// The sets of homes to judge. During a layout change a request needs the old and the new quorum, so the worse
    /// decides.
    fn home_sets(&self) -> impl Iterator<Item = HomeSet> {
        let old = (self.layout.is_joint() && !self.layout.gives_up()).then(|| HomeSet {
            is_old: true,
            members: self.layout.old_members().collect(),
            has_witness: self.layout.old_witness().is_some(),
        });
        old.into_iter().chain([HomeSet {
            is_old: false,
            members: self.layout.serving().map(|member| member.id).collect(),
            has_witness: self.layout.witness().is_some(),
        }])
    }

    /// Names the kinds of requests that fail now, in sentences.
    pub(super) fn failing_requests(&self) -> Option<String> {
        // Gossip does not show a member of release 0.1.0 as running, so only later ones stop the requests (rule L8).
        let is_running = |member: &MemberStatus| matches!(member.state, MemberState::Up | MemberState::Suspect);
        if self.refused_members().any(is_running) {
            return Some("Upgraded nodes refuse all reads and writes.".to_owned());
        }
        let is_short = self.has_short_stripes();
        let needs_read_only = is_short && self.are_stripes_readable_with_idle_disks();
        let (mut reads, mut writes, mut all_writes, mut rounds) = (is_short && !needs_read_only, false, true, false);
        for set in self.home_sets() {
            let mut kinds = Vec::from_iter(self.replications(&set).into_keys());
            kinds.extend(kinds.is_empty().then(|| self.usual_replication(&set)));
            for replication in kinds {
                let reach = self.reach(replication, &set);
                reads |= reach.fewest_readable() < self.homes_for_read(replication);
                writes |= reach.new_copies < replication.w;
                all_writes &= reach.takers < replication.w;
                rounds |= reach.fewest_writable < majority(replication.n).max(replication.w);
            }
        }
        let has_majority = self.has_majority();
        // After a restart, members answer nothing until a majority has confirmed their disks (rule S1).
        reads |= !has_majority && self.view.half.is_none() && self.view.soundness == Trust::Unconfirmed;
        let large = self.unreadable_large_objects();
        let large = (needs_read_only.then_some(READ_FROM_IDLE_DISKS)).or(large.as_deref());
        let requests = match (reads, writes, rounds) {
            (true, ..) if all_writes && needs_read_only => Some("Writes fail, and reads may fail."),
            (false, ..) if all_writes && needs_read_only => Some("Writes fail."),
            (true, ..) if all_writes => {
                return Some(large.map_or_else(
                    || "Writes fail, and reads may fail.".to_owned(),
                    |large| format!("{large} Writes fail."),
                ));
            }
            _ if all_writes => return Some("Writes fail.".to_owned()),
            (true, true, _) => Some("Some reads and writes fail."),
            (false, true, _) => Some("Some writes fail."),
            (true, false, true) => Some("Some reads, multipart uploads and conditional writes fail."),
            (true, false, false) => Some("Some reads fail."),
            (false, false, true) => Some("Some multipart uploads and conditional writes fail."),
            (false, false, false) => None,
        };
        let registry = (!has_majority).then_some("Buckets and keys cannot change.");
        let chunks = self.do_large_writes_fail().then_some("Large writes fail.");
        Some(Vec::from_iter(large.into_iter().chain(chunks).chain(requests).chain(registry)).join(" "))
            .filter(|text| !text.is_empty())
    }

    /// Says that all large objects are unreadable, if no stripe of any code has enough fragments on running members.
    fn unreadable_large_objects(&self) -> Option<String> {
        let (layout, up) = (self.layout, self.ids_up(|_| true));
        let is_unreadable = |code: Code| self.fragments_among(code, &up).all(|count| count < code.k().into());
        let codes = bucket_codes(layout, self.buckets);
        let used = Vec::from_iter(layout.codes_in_use().filter(|code| codes.contains_key(code)));
        let is_coded = |(_, row): &NamedBucket<'_>| layout.target_code(row.copies()).is_some();
        let which = if self.buckets.iter().all(is_coded) {
            ""
        } else {
            " of erasure-coded buckets"
        };
        // A failed disk that has turned read-only may serve reads through its host's other workers (rule R6).
        let may_be_read = |idle: &ReportedDisk| {
            idle.has_launcher && matches!(idle.disk.cause, IdleCause::Failed | IdleCause::Retired)
        };
        let unless = if self.idle.iter().any(may_be_read) {
            ", unless the failed disks still serve reads"
        } else {
            ""
        };
        (!used.is_empty() && used.into_iter().all(is_unreadable))
            .then(|| format!("All large objects{which} are unreadable{unless}."))
    }

    /// How many more members may fail before some multipart upload or conditional write does, and before some plain
    /// write does. `None`: such requests fail already.
    pub(super) fn write_margins(&self) -> [Option<usize>; 2] {
        let [mut rounds, mut plain] = [Some(usize::MAX); 2];
        for set in self.home_sets() {
            let kinds = self.replications(&set).into_keys();
            for replication in kinds.chain([self.usual_replication(&set)]) {
                let (Replication { n, w, sloppy, .. }, reach) = (replication, self.reach(replication, &set));
                rounds = rounds.min(reach.fewest_writable.checked_sub(majority(n).max(w)));
                plain = plain.min((if sloppy { reach.takers } else { reach.fewest_writable }).checked_sub(w));
            }
        }
        [rounds, plain]
    }

    /// How many homes a read needs. On a single machine that can be fewer than R, because the read also asks the
    /// stand-ins (rule Q6), or because the remaining half of the disks has every write (rule T5).
    fn homes_for_read(&self, replication: Replication) -> usize {
        let is_in_doubt = |half: &Half| half.has_restarted && !half.is_guaranteed(&half.lost, replication.w);
        match &self.view.half {
            Some(half) if is_in_doubt(half) || !replication.sloppy => replication.n + 1 - replication.w,
            Some(_) => 1,
            _ if replication.sloppy && self.is_one_machine() && self.has_majority() => 1,
            _ => replication.r,
        }
    }

    fn usual_replication(&self, set: &HomeSet) -> Replication {
        let n = usize::from(self.layout.default_n()[usize::from(!set.is_old)]);
        let [n, quorum] = [n, majority(n)].map(|count| count.min(set.homes_max()));
        Replication {
            n,
            r: quorum,
            w: quorum,
            sloppy: true,
        }
    }

    fn replications(&self, set: &HomeSet) -> BTreeMap<Replication, Vec<&str>> {
        let mut groups: BTreeMap<Replication, Vec<&str>> = BTreeMap::new();
        for (name, row) in self.buckets {
            let [old, new] = settings_in(self.layout, *row);
            let settings = if set.is_old { old } else { new };
            groups
                .entry(Replication::of(settings, set.homes_max()))
                .or_default()
                .push(name);
        }
        groups
    }

    fn reach(&self, replication: Replication, set: &HomeSet) -> Reach {
        let Replication { n, sloppy, .. } = replication;
        let counts = |member: &MemberStatus| set.members.contains(&member.id);
        let readers = self.ids_up(|member| counts(member) && !self.is_refilling(member));
        let with_room = self.ids_up(|member| counts(member) && !self.is_full(member));
        let writable = &readers & &with_room;
        let fewest_writable = self.homes_among(&writable, n, set).into_iter().min().unwrap_or(0);
        // A member that refills its disk accepts writes only as a stand-in (rule S2).
        let writers = if sloppy { &with_room } else { &writable };
        let takers = (self.copies_taken_by(writers, n, set)).min(self.copies_in_lone_zone(writers, n, set));
        Reach {
            readable: self.homes_among(&readers, n, set),
            fewest_writable,
            takers,
            new_copies: if sloppy { takers.min(n) } else { fewest_writable },
        }
    }

    pub(super) fn copy_findings(&self) -> Vec<HealthFinding> {
        let judged = self.home_sets().map(|set| self.judge_homes(&set));
        let judged = judged.filter(|findings| !findings.is_empty());
        let mut findings = judged
            .min_by_key(|findings| findings.iter().map(|finding| finding.kind).min())
            .unwrap_or_default();
        findings.extend(
            [false, true]
                .into_iter()
                .filter_map(|is_back| self.waiting_writes(is_back)),
        );
        findings.extend(self.catching_up());
        let is_covered = |finding: &HealthFinding| finding.kind == FindingKind::SingleCopy && self.has_recent_backup();
        findings.extend(self.too_few_nodes().filter(|finding| !is_covered(finding)));
        for finding in &mut findings {
            match finding.kind {
                FindingKind::Unavailable => finding.advice = self.advice_on_failing_requests(),
                FindingKind::SingleCopy | FindingKind::FewerNodesThanCopies if self.spare_disks().next().is_some() => {
                    finding.advice =
                        "add the spare disks with `holdfast cluster add`: the missing copies follow".into();
                }
                FindingKind::AllNodesNeeded | FindingKind::FewerNodesThanCopies
                    if self.has_disks() && self.view.members.len() == 2 =>
                {
                    finding.advice = "add a third disk: name it in --data, and restart the server".into();
                }
                FindingKind::SingleCopy | FindingKind::FewerNodesThanCopies if self.has_disks() => {
                    finding.advice = "mount empty disks at the paths in --data, or name further ones there".into();
                }
                FindingKind::AllNodesNeeded if self.has_disks() => {
                    finding.advice =
                        "add a disk, or use buckets whose r and w are smaller than the number of disks".into();
                }
                _ => {}
            }
        }
        findings
    }

    /// Advises on failing requests. It names only the causes that apply, because nobody can start a node that is up.
    pub(super) fn advice_on_failing_requests(&self) -> Advice {
        let revival = if self.is_one_machine() {
            "bring back the disks that are down"
        } else if self.has_disks() {
            "bring back the hosts and disks that are down, and check the network to them"
        } else {
            "start the nodes that are down, and check the network to them"
        };
        let room = "enlarge the full disks, or delete unneeded objects and run `holdfast cluster free-space`";
        let is_any_down = self.view.members.iter().any(|member| !member.up);
        let is_any_full = self.members_up().any(|member| self.is_full(member));
        let mut holders = (self.members_up()).filter(|member| !self.layout.is_spare_or_drained_spare(member.id));
        let is_any_refilling = holders.any(|member| self.lacks_fragments(member));
        let steps = [
            is_any_down.then(|| AdviceStep::new(StepKind::BringBack, revival)),
            is_any_full.then(|| AdviceStep::new(StepKind::MakeRoom, room)),
            is_any_refilling.then(|| Step::Wait(Awaited::Refill).into()),
        ];
        match Advice::first(steps.into_iter().flatten()) {
            none if none.ways.is_empty() => FindingKind::Unavailable.advice(),
            advice => advice,
        }
    }

    /// Reports buckets that ask for more copies than there are nodes (rule B2). A new cluster of one node has no
    /// bucket, so it starts out good. Beside a witness, more nodes would add no copy.
    pub(super) fn too_few_nodes(&self) -> Option<HealthFinding> {
        let nodes = self.layout.serving().count();
        let asked = |row: &BucketSettings| usize::from(settings_in(self.layout, *row)[1].n);
        // Under the default of five copies, four disks are enough and get no warning (rule T2).
        let is_complete = |row: &BucketSettings| nodes >= 4 && self.layout.follows_default(row.copies());
        let short = (self.buckets.iter()).filter(|(_, row)| asked(row) > nodes && !is_complete(row));
        let most = short.clone().map(|(_, row)| asked(row)).max();
        let most = most.filter(|_| self.layout.witness().is_none())?;
        if nodes == 1 {
            let text = "All objects are on one disk, and there is no recent backup.";
            return Some(FindingKind::SingleCopy.says(text.to_owned()));
        }
        let names: Vec<&str> = short.map(|(name, _)| *name).collect();
        Some(FindingKind::FewerNodesThanCopies.says(format!(
            "There are too few {} for {}: objects have {nodes} copies instead of {most}.",
            self.members_noun(),
            buckets_text(&names, ["", ""])
        )))
    }

    fn judge_homes(&self, set: &HomeSet) -> Vec<HealthFinding> {
        let (voters, voting) = match (set.has_witness, set.is_old) {
            (false, _) => (Vec::from_iter(set.members.iter().copied()), ""),
            (true, true) => (self.layout.voters().collect(), "voting "),
            (true, false) => (self.layout.new_homes(Partition(0), N_ALL).to_vec(), "voting "),
        };
        let (up, all) = (self.ids_up(|member| voters.contains(&member.id)).len(), voters.len());
        let mut findings = Vec::new();
        if up * 2 <= all {
            findings.push(FindingKind::Unavailable.says(format!(
                "Only {up} of {all} {voting}{} can be reached: buckets and access keys cannot be changed.",
                self.members_noun()
            )));
        }
        let (usual, mut groups) = (self.usual_replication(set), self.replications(set));
        if groups.remove(&usual).is_some() || groups.is_empty() {
            findings.extend(self.judge_replication(usual, set));
        }
        for (replication, names) in groups {
            if let Some(HealthFinding { kind, text, .. }) = self.judge_replication(replication, set) {
                let mut subject = buckets_text(&names, ["Bucket ", "Buckets "]);
                if let Some(initial) = subject.get_mut(..1) {
                    initial.make_ascii_uppercase();
                }
                findings.push(kind.says(format!("{subject}: {text}")));
            }
        }
        findings
    }

    /// Reports the nodes that are still catching up. Neither node of a pair knows which of them lacks
    /// writes, but a node that has just returned appears in all pairs. A full or lost disk has a finding of
    /// its own.
    fn catching_up(&self) -> Option<HealthFinding> {
        let able = self.ids_up(|member| !self.is_full(member) && !self.is_refilling(member));
        let pairs: Vec<[NodeId; 2]> = self
            .reporting()
            .flat_map(|(member, report)| report.not_caught_up.iter().map(|id| [member.id, NodeId(*id)]))
            .filter(|pair| pair.iter().all(|id| able.contains(id)))
            .collect();
        let involved = self.names_up(|member| pairs.iter().any(|pair| pair.contains(&member.id)));
        let in_all = self.names_up(|member| pairs.iter().all(|pair| pair.contains(&member.id)));
        let who = match in_all.as_slice() {
            [returned] => format!("{returned} is still catching up with the other {}", self.members_noun()),
            _ => format!("{} are still catching up with each other", join_names(&involved)),
        };
        (!pairs.is_empty()).then(|| FindingKind::CatchingUp.says(format!("{who}: some objects may lack a copy.")))
    }

    fn judge_replication(&self, replication: Replication, set: &HomeSet) -> Option<HealthFinding> {
        let Replication { n, r, w, .. } = replication;
        let all = set.members.len();
        let counts = |member: &MemberStatus| set.members.contains(&member.id);
        let able = self.ids_up(|member| counts(member) && !self.is_refilling(member) && !self.is_full(member));
        if able.len() == all {
            return Some(FindingKind::AllNodesNeeded.says(all_members_needed(
                r,
                w,
                all,
                self.members_noun(),
                self.is_one_machine(),
            )?));
        }
        let reach = self.reach(replication, set);
        let (old_copies, new_copies, takers) = (reach.fewest_readable(), reach.new_copies, reach.takers);
        let mut failures = Vec::new();
        if new_copies < w {
            let which = if takers < w { "Writes" } else { "Some writes" };
            failures.push(format!(
                "{which} fail: they need {}, and {new_copies} can be stored.",
                copies_text(w)
            ));
        }
        let read = self.homes_for_read(replication);
        if old_copies < read {
            failures.push(format!(
                "{} % of the objects may be unreadable: a read needs {}, and they have as few as {old_copies}.",
                reach.percent_below(read),
                copies_text(read)
            ));
        }
        if old_copies < r.min(majority(n)) && takers >= w {
            let percent = reach.percent_below(majority(n));
            failures.push(format!(
                "Multipart uploads and conditional writes fail for {percent} % of the keys."
            ));
        }
        if !failures.is_empty() {
            return Some(FindingKind::Unavailable.says(failures.join(" ")));
        }
        let fewest = old_copies.min(new_copies);
        let which = if takers == fewest { "New" } else { "Some" };
        let up = self.ids_up(counts).len();
        let until = match all - up {
            _ if able.len() < up || self.layout.is_joint() => "",
            1 => " until it is back",
            _ if self.has_disks() => " until the disks are back",
            _ => " until the nodes are back",
        };
        let lacks_chunks = |member: &MemberStatus| {
            counts(member) && !self.layout.is_witness(member.id) && (!member.up || self.is_refilling(member))
        };
        let (objects, large) = match (set.has_witness, self.view.members.iter().any(lacks_chunks)) {
            (false, _) => ("objects", ""),
            (true, false) => ("records and small objects", ""),
            (true, true) => ("records and small objects", " Some large objects have 1 instead of 2."),
        };
        let fewer = copies_text(fewest);
        let text = format!("{which} {objects} have {fewer} instead of {n}{until}.{large}");
        (fewest < n).then_some(FindingKind::CopiesMissing.says(text))
    }

    /// How many copies of a write the `writers` can store. If members are disks, no more copies may share a host than
    /// the homes have to (rule K6).
    fn copies_taken_by(&self, writers: &BTreeSet<NodeId>, n: usize, set: &HomeSet) -> usize {
        let [hosts_up, hosts] = [writers, &set.members].map(|members| self.host_count(members.iter().copied()));
        let has_enough_hosts = n == self.usual_replication(set).n && hosts_up >= self.layout.hosts_max(DEFAULT_COPIES);
        if !self.has_disks() || hosts_up == hosts || has_enough_hosts {
            return writers.len();
        }
        let on_each_host = n.div_ceil(hosts);
        (writers.len().min(hosts_up * on_each_host)).min(hosts_up + n.saturating_sub(hosts))
    }

    /// Limits a write's copies to one zone's share if a second zone is required and all `writers` lie in one (rule Z2).
    fn copies_in_lone_zone(&self, writers: &BTreeSet<NodeId>, n: usize, set: &HomeSet) -> usize {
        let zone_count = |nodes: &BTreeSet<NodeId>| {
            BTreeSet::from_iter(nodes.iter().filter_map(|node| Some(&self.layout.member(*node)?.zone))).len()
        };
        let is_required = self.layout.settings().zones.rule == ZoneRule::Required;
        if is_required && zone_count(writers) == 1 && zone_count(&set.members) > 1 {
            n.div_ceil(zone_count(&set.members))
        } else {
            usize::MAX
        }
    }

    pub(super) fn ids_up(&self, is_meant: impl Fn(&MemberStatus) -> bool) -> BTreeSet<NodeId> {
        self.members_up()
            .filter(|member| is_meant(member))
            .map(|member| member.id)
            .collect()
    }

    /// For each partition, how many of its `n` homes are among `members`.
    fn homes_among(&self, members: &BTreeSet<NodeId>, n: usize, set: &HomeSet) -> Vec<usize> {
        let layout = self.layout;
        let count = |partition: Partition| {
            if set.is_old {
                layout.homes_among(layout.old_homes(partition, n as u8), members)
            } else {
                layout.homes_among(layout.preference_list(partition).take(n), members)
            }
        };
        layout.partitions().map(count).collect()
    }

    /// Reports the hints that wait for members that can accept them again (`is_back`), or for those that cannot.
    fn waiting_writes(&self, is_back: bool) -> Option<HealthFinding> {
        let (mut total, mut homes, mut holders) = (0_u64, BTreeSet::new(), BTreeSet::new());
        for (holder, report) in self.reporting() {
            for (id, count) in &report.hints {
                let home = self.view.members.iter().find(|member| member.id == NodeId(*id));
                if let Some(home) = home.filter(|home| (home.up && !self.is_full(home)) == is_back) {
                    total = total.saturating_add(*count);
                    homes.insert(home.name.as_str());
                    holders.insert(holder.name.as_str());
                }
            }
        }
        let [homes, holders] = [homes, holders].map(|names| join_names(&Vec::from_iter(names)));
        let holds_uncounted = |member: &MemberStatus| {
            let hinted = member.facts.as_ref().map(|facts| &facts.hinted);
            !self.reports.contains_key(&member.id) && hinted.is_some_and(|hinted| *hinted != Hinted::Only(Vec::new()))
        };
        let at_least = if self.members_up().any(holds_uncounted) {
            "At least "
        } else {
            ""
        };
        let is_required = self.layout.settings().zones.rule == ZoneRule::Required;
        let may_stay_in_zone =
            total > 0 && (!is_required || crate::layout_change::is_second_zone_unenforced(self.layout));
        let zones = if may_stay_in_zone && self.layout.has_stand_ins_within_zones() {
            " Such writes may exist in only one zone."
        } else {
            ""
        };
        let text = if is_back {
            let writes = counted(total, "write is", "writes are");
            format!("{at_least}{writes} being delivered to {homes}.{zones}")
        } else {
            let writes = counted(total, "write waits", "writes wait");
            format!("{at_least}{writes} for {homes} on {holders}.{zones}")
        };
        (total > 0).then_some(FindingKind::WritesWaiting.says(text))
    }
}

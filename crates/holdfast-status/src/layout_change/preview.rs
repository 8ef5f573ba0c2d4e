//! What a change would do: what moves, how long that takes, and which failures the cluster survives.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::layout::{ChangePreview, PlannedMove, PreviewedMember};
use holdfast_core::layout::{
    CodeFacts, Layout, LayoutChange, LayoutEdit, Losses, Member, MemberRole, N_ALL, QuorumsInUse,
};
use holdfast_core::types::bucket::{Copies, Versioning};
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{BucketId, NodeId, Partition};
use holdfast_s3::limits::LOCKED_COPIES_MIN;
use holdfast_store::DiskBytes;
use http::StatusCode;

use super::codes::is_about_codes;
use super::copies::bucket_summary;
use super::failure_sentence::{failure_sentence, tolerance_text};
use super::refusal::{leaves_no_copy, member_noun, members_text};
use super::tolerance::{bucket_codes, group_count, tolerances};
use super::zones::{with_durable_zones, zone_advice};
use super::{
    NamedBucket, ONLY_SINGLE_COPIES_AT_RISK, SharedDrives, gets_new_witness, largest_n, member_names, one_disk_warning,
    partition_counts, role_name, settings_text, throttled_unit,
};
use crate::layout_change::{ChangeRefusal, ChangeResult};
use crate::wording::{bytes_text, copies_text, counted, duration_text, join_names};

/// How long a machine may need to restart. A shorter wait of the autopilot gets a warning.
const RESTART_MS: u64 = 600_000;

/// What a member has reported of its disk and of its store.
pub(crate) struct MemberSpace {
    pub(crate) disk: Option<DiskBytes>,
    pub(crate) stored_bytes: Option<u64>,
    pub(crate) is_refilling: bool,
    pub(crate) lacks_master_key: bool,
}

/// A proposed layout change, with all inputs of its preview.
pub(crate) struct PlannedChange<'a> {
    pub(crate) before: &'a Layout,
    pub(crate) change: &'a LayoutChange,
    pub(crate) next: &'a Layout,
    pub(crate) buckets: &'a [NamedBucket<'a>],
    /// The size of one copy of each bucket that is coded or whose N changes in `next`, if it could be counted.
    pub(crate) bucket_bytes: &'a BTreeMap<BucketId, u64>,
    /// The size of one copy of all records, if a new witness needs them and they could be counted.
    pub(crate) record_bytes: Option<u64>,
    pub(crate) quorums: &'a QuorumsInUse,
    pub(crate) code_facts: &'a CodeFacts,
    pub(crate) up: &'a BTreeSet<NodeId>,
    /// The members that are not `up`, the cut links, and the moved disks.
    pub(crate) losses: &'a Losses,
    pub(crate) members: &'a BTreeMap<NodeId, MemberSpace>,
    pub(crate) drives: &'a SharedDrives,
    /// Whether an earlier change is still moving data.
    pub(crate) is_moving: bool,
}

impl PlannedChange<'_> {
    pub(crate) fn preview(&self) -> ChangePreview {
        let [before, after] =
            [self.before, self.next].map(|layout| partition_counts(layout, largest_n(layout, self.buckets)));
        let groups = self.bucket_groups();
        let (mut moves, mut traffic) = (Vec::new(), BTreeMap::<NodeId, [u64; 2]>::new());
        for ((from, to), (partitions, bytes)) in self.transfers(&groups) {
            traffic.entry(from).or_default()[0] += bytes;
            traffic.entry(to).or_default()[1] += bytes;
            let [from, to] = [from, to].map(|node| member_names(self.before, [node]));
            moves.push(PlannedMove {
                from,
                to,
                partitions: partitions.len() as u64,
                bytes,
            });
        }
        let describe = |member: &Member| {
            let counts = [
                before[&member.id][0],
                after.get(&member.id).map_or(0, |counts| counts[1]),
            ];
            self.member(member, counts, traffic.get(&member.id).copied().unwrap_or_default())
        };
        let mut members: Vec<_> = self.before.members().iter().map(describe).collect();
        members.sort_by(|one, other| one.name.cmp(&other.name));
        let takes_us = |(node, [sends, receives]): (&NodeId, &[u64; 2])| self.next.move_us(*node, *sends.max(receives));
        let longest_us = traffic.iter().map(takes_us).max().unwrap_or(0);
        let [meanwhile, afterwards] = tolerances(self.next, self.buckets, self.losses)
            .map(|figures| Some(self.drives.lower_tolerance(self.next, figures?)));
        let finished = self.next.converted();
        let tolerates_meanwhile = meanwhile.map(|figures| with_durable_zones(self.next, self.buckets, figures));
        let tolerates_afterwards = afterwards.map(|figures| with_durable_zones(&finished, self.buckets, figures));
        let [partitions_without_copy, partitions_outdated] = self.endangered_objects();
        let (buckets, of_buckets): (Vec<_>, Vec<_>) = self.edited_buckets().into_iter().unzip();
        let mut preview = ChangePreview {
            partitions_without_copy,
            partitions_outdated,
            members_are_disks: self.next.settings().members_are_disks,
            summary: Vec::new(),
            warnings: Vec::new(),
            bytes: moves.iter().map(|planned| planned.bytes).sum(),
            duration_s: (self.next.settings().move_bytes_per_s > 0).then_some(longest_us / 1_000_000),
            balance: self.balance(&after),
            members,
            buckets,
            moves,
            erasure: None,
            tolerates_meanwhile,
            tolerates_afterwards,
            partitions_at_risk: self
                .before
                .at_risk_with(&self.removed(), self.quorums, self.code_facts)
                .iter()
                .map(|partition| partition.0)
                .collect(),
        };
        let is_size_known = groups.iter().all(|group| group.partition_bytes.is_some())
            && (self.record_bytes.is_some() || !gets_new_witness(self.before, self.next));
        preview.summary = self.summary(&preview, is_size_known);
        preview.summary.extend(zone_advice(&finished));
        preview.warnings = [
            of_buckets.concat(),
            self.removal_warnings(&preview),
            self.empty_slot_warnings(),
            Vec::from_iter(self.lock_warning()),
            Vec::from_iter(self.master_key_warning()),
            self.warnings(&preview),
            self.host_warnings(),
            self.witness_warnings(),
        ]
        .concat();
        preview
    }

    fn member(&self, old: &Member, counts: [u64; 2], [sends_bytes, receives_bytes]: [u64; 2]) -> PreviewedMember {
        let (new, role) = (self.next.member(old.id).unwrap_or(old), self.next.role(old.id));
        let disk = self.members.get(&old.id).and_then(|space| space.disk);
        let disk = disk.map(|disk| DiskBytes {
            used: disk.used + receives_bytes,
            ..disk
        });
        let [share_before, share] = counts.map(|count| count as f64 / self.next.partition_count() as f64);
        PreviewedMember {
            id: old.id.to_string(),
            name: old.name.clone(),
            role: role_name(role.unwrap_or(MemberRole::Gone)).into(),
            zone: new.zone.clone(),
            host: new.host.clone(),
            capacity_bytes: new.capacity_bytes,
            edited: new != old || role != self.before.role(old.id),
            share_before,
            share,
            sends_bytes,
            receives_bytes,
            free_bytes: disk.map(DiskBytes::free),
            fits: receives_bytes == 0 || !disk.is_some_and(DiskBytes::has_only_reserve),
        }
    }

    fn balance(&self, counts: &BTreeMap<NodeId, [u64; 2]>) -> f64 {
        let capacity = |member: &Member| member.capacity_bytes.max(1) as f64;
        let held = |member: &Member| counts[&member.id][1] as f64;
        let even =
            self.next.full_members().map(held).sum::<f64>() / self.next.full_members().map(capacity).sum::<f64>();
        self.next
            .full_members()
            .map(|member| held(member) / capacity(member) / even)
            .fold(1.0, f64::max)
    }

    fn removed(&self) -> Vec<NodeId> {
        let members = self.before.members().iter().map(|member| member.id);
        members
            .filter(|node| matches!(self.next.role(*node), None | Some(MemberRole::Gone)))
            .chain(
                self.next
                    .taken_over_from()
                    .iter()
                    .copied()
                    .filter(|_| self.change.is_take_over()),
            )
            .collect()
    }

    /// The partitions with no copy left, and those whose copies may be outdated. The registry is left
    /// out: it is in all partitions, and every member has a copy of it.
    fn endangered_objects(&self) -> [Vec<u16>; 2] {
        let (removed, mut quorums) = (self.removed(), self.quorums.clone());
        if self.before.risks_only_single_copies(&removed, self.code_facts) {
            return Default::default();
        }
        quorums.retain(|(n, _)| *n != N_ALL);
        let has_no_copy = |partition: &Partition| leaves_no_copy(self.before, self.buckets, &removed, *partition);
        let at_risk = self.before.at_risk_with(&removed, &quorums, self.code_facts);
        let (without_copy, outdated): (Vec<_>, Vec<_>) = at_risk.into_iter().partition(has_no_copy);
        [without_copy, outdated].map(|partitions| partitions.iter().map(|partition| partition.0).collect())
    }

    fn summary(&self, preview: &ChangePreview, is_size_known: bool) -> Vec<String> {
        let is_setting = |edit: &LayoutEdit| matches!(edit, LayoutEdit::Tune(_));
        let mut lines = Vec::from_iter(
            self.change
                .edits
                .iter()
                .any(is_setting)
                .then(|| settings_text(self.next.settings())),
        );
        if self.next.settings().zones.rule != self.before.settings().zones.rule {
            let sentence = failure_sentence(self.next, self.buckets, self.losses, self.drives);
            lines.push(format!("With this setting: {sentence}"));
        }
        lines.extend(self.witness_summary());
        let accepts_single_copies = |edit: &LayoutEdit| matches!(edit, LayoutEdit::AcceptSingleCopies(_));
        // A change that moves no copies needs no more lines here, because `conversion.rs` describes codes.
        if self
            .change
            .edits
            .iter()
            .all(|edit| is_setting(edit) || is_about_codes(edit) || accepts_single_copies(edit))
        {
            return lines;
        }
        lines.extend(
            preview
                .buckets
                .iter()
                .flat_map(|bucket| bucket_summary(self.next, bucket)),
        );
        let bytes = bytes_text(preview.bytes);
        lines.push(match preview.duration_s {
            _ if preview.moves.is_empty() => format!("No {} gets new data.", member_noun(self.next)),
            _ if !is_size_known => {
                "How much will move is unknown: the size of the data has not been reported yet.".to_owned()
            }
            None => format!("About {bytes} will move, without a throttle."),
            Some(seconds) => format!(
                "About {bytes} will move. That takes at least {} at {}/s for each {}.",
                duration_text(seconds.max(1).saturating_mul(1_000)),
                bytes_text(self.next.settings().move_bytes_per_s),
                throttled_unit(self.next.settings())
            ),
        });
        lines.push(format!(
            "The fullest {} will hold {:.2} times its share by capacity.",
            if preview.members_are_disks { "disk" } else { "member" },
            preview.balance
        ));
        let [meanwhile, afterwards] = [preview.tolerates_meanwhile, preview.tolerates_afterwards]
            .map(|figures| tolerance_text(self.next, figures));
        lines.extend([format!("Meanwhile {meanwhile}."), format!("Afterwards {afterwards}.")]);
        if preview.members_are_disks || self.next.has_witness() || !bucket_codes(self.next, self.buckets).is_empty() {
            let sentence = failure_sentence(&self.next.converted(), self.buckets, self.losses, self.drives);
            lines.push(format!("Once all data have moved: {sentence}"));
        }
        if preview.members_are_disks {
            // Notes that copies will share a host. If the change makes that worse, it is a warning instead.
            lines.extend(self.shared_hosts_text().filter(|_| !self.loses_hosts()));
        }
        lines
    }

    /// The fewest hosts on which the copies of an object lie, in the buckets with the most copies.
    fn fewest_hosts(&self, layout: &Layout) -> usize {
        let [_, n] = largest_n(self.next, self.buckets);
        let hosts = |partition| {
            let homes = layout.new_homes(partition, n).iter();
            group_count(homes.filter_map(|home| layout.member(*home)), |home| &home.host)
        };
        layout.partitions().map(hosts).min().unwrap_or(0)
    }

    fn loses_hosts(&self) -> bool {
        self.fewest_hosts(self.next) < self.fewest_hosts(self.before)
    }

    fn shared_hosts_text(&self) -> Option<String> {
        let copies = self.next.homes_count(largest_n(self.next, self.buckets)[1]);
        let hosts = self.fewest_hosts(self.next);
        // Beside a witness, `witness_warnings` names the host.
        (hosts < copies && self.next.witness().is_none()).then(|| {
            format!(
                "Copies will share a host: the {copies} copies of an object may lie on only {}.",
                counted(hosts as u64, "host", "hosts")
            )
        })
    }

    fn host_warnings(&self) -> Vec<String> {
        if !self.next.settings().members_are_disks {
            return Vec::new();
        }
        let edited: BTreeSet<NodeId> = (self.change.edits.iter())
            .filter_map(|edit| match edit {
                LayoutEdit::Add(node) | LayoutEdit::Drain(node) | LayoutEdit::Remove(node) => Some(*node),
                LayoutEdit::Update(member) => Some(member.id),
                _ => None,
            })
            .collect();
        let edited: Vec<&Member> = edited.iter().filter_map(|node| self.before.member(*node)).collect();
        let is_alone = |member: &&&Member| edited.iter().filter(|other| other.host == member.host).count() == 1;
        // A replacement gets no warning that it names only one disk of a host, because it can mean nothing else.
        let replaces = (self.change.edits.iter()).any(|edit| matches!(edit, LayoutEdit::Replace { .. }));
        let single = edited.iter().filter(is_alone).filter(|_| !replaces);
        single
            .filter_map(|member| one_disk_warning(self.before, member))
            .chain(self.shared_hosts_text().filter(|_| self.loses_hosts()))
            .collect()
    }

    fn removal_warnings(&self, preview: &ChangePreview) -> Vec<String> {
        let (removed, mut warnings) = (member_names(self.before, self.removed()), Vec::new());
        if self.change.force.is_some() && !self.change.is_take_over() {
            warnings.push(format!(
                "No majority votes on this. {removed} must stay off for ever: machines that are only cut off would go \
                 on as a second cluster, and its writes would be lost."
            ));
        }
        let percent = |partitions: &[u16]| (100 * partitions.len()).div_ceil(self.before.partition_count());
        if !preview.partitions_without_copy.is_empty() {
            warnings.push(format!(
                "No copy is left of about {} % of the data. Keys may vanish, and large objects with a chunk there \
                 become unreadable. Afterwards `holdfast repair` lists those.",
                percent(&preview.partitions_without_copy)
            ));
        }
        if !preview.partitions_outdated.is_empty() {
            warnings.push(format!(
                "Acknowledged writes may be lost, and deleted objects may return, in about {} % of the data, whose \
                 remaining copies may be outdated.",
                percent(&preview.partitions_outdated)
            ));
        }
        if self.before.risks_only_single_copies(&self.removed(), self.code_facts) {
            warnings.push(format!("{ONLY_SINGLE_COPIES_AT_RISK}."));
        } else if self.before.is_registry_at_risk(&self.removed()) {
            warnings.push("The latest changes of buckets, access keys and settings may be undone.".to_owned());
        }
        let is_new = |node: &NodeId| self.before.role(*node) != Some(MemberRole::Gone);
        let newly_removed = member_names(self.before, self.removed().into_iter().filter(is_new));
        if !newly_removed.is_empty() {
            warnings.push(format!(
                "The cluster stops using the data on {newly_removed}; only `holdfast salvage OLD_DISK` still reads \
                 them. A removed {} can only return empty.",
                member_noun(self.next)
            ));
        }
        warnings
    }

    /// Warns if too few members are left for a code. Such a drain is refused, but not a dead one's removal (rule E8).
    fn empty_slot_warnings(&self) -> Vec<String> {
        let [before, left] = [self.before, self.next].map(|layout| layout.full_members().count());
        let codes = bucket_codes(self.next, self.buckets).into_keys();
        let too_wide = codes.filter(|code| left < before.min(code.width().into()));
        let until = match self.next.witness() {
            Some(_) => "they are converted to copies",
            None => "you add more, or convert to a narrower code",
        };
        let warning = |code: Code| {
            format!(
                "The code {code} needs {}, and {left} will be left. Its objects lack fragments until {until}.",
                members_text(self.next, code.width().into())
            )
        };
        too_wide.map(warning).collect()
    }

    /// Names the members that begin to serve without the master key, whether they are added or replace others.
    fn master_key_warning(&self) -> Option<String> {
        let keyless = (self.members.iter())
            .filter(|(_, space)| space.lacks_master_key)
            .map(|(node, _)| *node);
        let begins = |node: &NodeId| self.next.is_serving(*node) && !self.before.is_serving(*node);
        let names = member_names(self.next, keyless.filter(begins));
        (!names.is_empty()).then(|| {
            format!(
                "The master key is wrong or missing on {names}, so requests for encrypted objects fail there. Give it \
                 by --master-key-file."
            )
        })
    }

    /// Names the buckets with object lock if the change may lose versions, or leaves them few copies (rule V8).
    fn lock_warning(&self) -> Option<String> {
        let locked = self
            .buckets
            .iter()
            .filter(|(_, row)| row.versioning == Versioning::Locked);
        let names: Vec<&str> = locked.map(|(name, _)| *name).collect();
        let [copies_before, copies] = [self.before, self.next].map(|layout| layout.homes_count(LOCKED_COPIES_MIN));
        let risk = if self.change.gives_up || self.change.force.is_some() && !self.change.is_take_over() {
            "Object lock does not hold against this change. Locked versions may be lost".to_owned()
        } else if copies < copies_before {
            format!("Locked versions will have only {}", copies_text(copies))
        } else {
            return None;
        };
        (!names.is_empty()).then(|| format!("{risk} in {}.", join_names(&names)))
    }

    fn warnings(&self, preview: &ChangePreview) -> Vec<String> {
        let ([_, n], mut warnings) = (largest_n(self.next, self.buckets), Vec::new());
        let of_chunks = Copies {
            of_chunks: true,
            ..n.into()
        };
        let [copies_before, copies] = [self.before, self.next].map(|layout| layout.homes_count(of_chunks));
        let [zones_before, zones] = [self.before, self.next].map(|layout| {
            BTreeSet::from_iter(layout.full_members().map(|member| member.zone.as_str()))
                .len()
                .min(usize::from(n))
        });
        if copies < copies_before {
            warnings.push(format!(
                "Objects will have {} instead of {copies_before}.",
                copies_text(copies)
            ));
        } else if zones < zones_before {
            warnings.push(format!(
                "Copies will lie in {} instead of {zones_before}.",
                counted(zones as u64, "zone", "zones")
            ));
        }
        let down = member_names(
            self.next,
            self.next
                .serving()
                .map(|member| member.id)
                .filter(|node| !self.up.contains(node)),
        );
        if !down.is_empty() && self.next.is_joint() {
            warnings.push(format!("The change may have to wait for what is down: {down}."));
        }
        let full = preview.members.iter().filter(|member| !member.fits);
        let full: Vec<&str> = full.map(|member| member.name.as_str()).collect();
        if preview.members_are_disks && full.len() > 1 {
            warnings.push(format!("The disks {} may fill up.", join_names(&full)));
        } else {
            warnings.extend(full.iter().map(|name| format!("The disk of {name} may fill up.")));
        }
        if self.is_moving && !self.before.is_joint() && self.next.is_joint() {
            warnings.push("An earlier change is not finished. Its bytes come on top of these.".to_owned());
        }
        if self.next.settings() != self.before.settings()
            && (1..RESTART_MS).contains(&self.next.settings().replace_after_ms)
        {
            warnings.push("The autopilot may remove a machine that is only restarting after a crash.".to_owned());
        }
        warnings
    }
}

/// Refuses a change for which a disk lacks room. Settings can be changed even while a running change lacks it.
pub(crate) fn require_room(preview: &ChangePreview) -> ChangeResult<()> {
    let converts = preview.erasure.as_ref().is_some_and(|erasure| erasure.extra_bytes > 0);
    match preview.members.iter().find(|member| !member.fits) {
        Some(full) if converts || !preview.buckets.is_empty() || preview.members.iter().any(|member| member.edited) => {
            Err(ChangeRefusal::new(
                StatusCode::CONFLICT,
                "no_room",
                format!(
                    "the disk of {} has no room for about {} more",
                    full.name,
                    bytes_text(full.receives_bytes)
                ),
                "add a disk or machine, free space, or lower its capacity with `holdfast cluster set`; \
             --ignore-space overrules this estimate",
            ))
        }
        _ => Ok(()),
    }
}

//! What a change means for two servers and a witness, and why a witness does not fit (rules W1 to W5).
//!
//! **Weak**: the usable space assumes that all objects are large, and are stored as the cluster's default says.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::layout::ChangePreview;
use holdfast_core::layout::{
    COPIES_BESIDE_WITNESS, DEFAULT_COPIES, Layout, LayoutEdit, Member, N_DEFAULT, WitnessMisfit,
};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::storage::witness_reserve_bytes;
use http::StatusCode;

use super::refusal::member_noun;
use super::shares::StorageForm;
use super::{ChangeRefusal, NamedBucket, PlannedChange, all_members_needed, member_names, settings_in};
use crate::wording::{bytes_text, join_names};

/// The number of hosts with which a cluster can lose one.
const HOSTS_FOR_MAJORITY: usize = 3;

/// What a loss risks if [`Layout::risks_only_single_copies`] holds. It has no full stop.
pub(crate) const ONLY_SINGLE_COPIES_AT_RISK: &str = "Records, deletions and small objects are safe. Only large objects \
    that still have a single copy are at risk, and those lie on the server that stayed up when single copies were accepted";

/// Whether `next` has a witness that has not finished copying the records.
pub(crate) fn gets_new_witness(before: &Layout, next: &Layout) -> bool {
    next.witness().is_some() && next.witness() != before.old_witness()
}

/// A code that `layout` names, unless it will be converted to copies because a witness serves (rule W2).
pub(super) fn lasting_code(layout: &Layout, code: Option<Code>) -> Option<Code> {
    code.filter(|_| layout.witness().is_none())
}

/// A warning if a bucket with these settings gets fewer copies beside a witness, or cannot lose a machine.
pub fn warning_beside_witness(settings: BucketSettings) -> Option<String> {
    let [r, w] = [settings.r, settings.w].map(|count| usize::from(count.min(N_DEFAULT)));
    let needs_all = all_members_needed(r, w, N_DEFAULT.into(), "machines", false);
    if settings.n < N_DEFAULT {
        return Some(format!(
            "Beside a witness, only a bucket with {N_DEFAULT} copies can lose any machine. Run `holdfast cluster \
             copies BUCKET {N_DEFAULT}`."
        ));
    }
    if settings.n == N_DEFAULT {
        return needs_all;
    }
    Some(format!(
        "Beside a witness, records get only {N_DEFAULT} of their {} copies. {}Run `holdfast cluster copies BUCKET \
         {N_DEFAULT}`.",
        settings.n,
        needs_all.map_or_else(String::new, |sentence| sentence + " ")
    ))
}

/// Explains a refusal that concerns a witness. `layout` is the one before the change.
pub(super) fn witness_misfit(layout: &Layout, misfit: WitnessMisfit) -> ChangeRefusal {
    let (message, advice) = match misfit {
        WitnessMisfit::SecondWitness => (
            "two witnesses would serve, and a cluster has at most one",
            "name only one; to exchange the witness, run `holdfast cluster replace OLD NEW`",
        ),
        WitnessMisfit::TooFewMembers if layout.witness().is_some() => (
            "the witness would be left with fewer than two servers",
            "let a new server join, and run `holdfast cluster replace OLD NEW`; or take the witness out in the same \
             change: `holdfast cluster remove DEAD_SERVER --drain WITNESS`, or `holdfast cluster drain SERVER WITNESS`",
        ),
        WitnessMisfit::TooFewMembers => (
            "a witness needs two servers beside it",
            "let a second server join, and add both at once: `holdfast cluster add SERVER WITNESS`",
        ),
        WitnessMisfit::Code => (
            "beside a witness each server keeps a whole copy, so there is no erasure code",
            "keep the copies; for a code, first add a third server, and run `holdfast cluster drain WITNESS`",
        ),
        WitnessMisfit::RaisedDefault => (
            "beside a witness the default stays 3 copies, one on each machine",
            "keep the default; for more copies, first add a third server, and run `holdfast cluster drain WITNESS`",
        ),
        WitnessMisfit::NoWitness => (
            "single copies can be accepted only for an absent server beside a witness",
            "run `holdfast recover`, which proposes that step when the witness is full",
        ),
    };
    ChangeRefusal::new(StatusCode::CONFLICT, "witness_misfit", message, advice)
}

fn hosts_count<'a>(members: impl Iterator<Item = &'a Member>) -> usize {
    BTreeSet::from_iter(members.map(|member| &member.host)).len()
}

/// How large objects are stored by default once all changes have ended, and how many of their bytes then fit until the
/// first member is full.
fn usable_space(layout: &Layout) -> (StorageForm, u64) {
    let finished = layout.converted();
    let form = StorageForm::target(&finished, DEFAULT_COPIES);
    let fits = |(node, share): (NodeId, f64)| Some((finished.member(node)?.capacity_bytes as f64 / share) as u64);
    let bytes = form.shares(&finished).into_iter().filter_map(fits).min();
    (form, bytes.unwrap_or(0))
}

/// What keeps a layout with a witness from surviving the loss of any host, or makes its witness useless.
fn shape_warnings(layout: &Layout, buckets: &[NamedBucket<'_>]) -> Vec<String> {
    let Some(Member { name, host, .. }) = layout.witness().and_then(|witness| layout.member(witness)) else {
        return Vec::new();
    };
    let mut warnings = Vec::new();
    if layout.full_members().any(|member| member.host == *host) {
        warnings.push(format!(
            "The witness {name} shares the host {host} with a server, so the loss of that host stops requests. Run the \
             witness on a third machine."
        ));
    }
    let only_host = layout.partitions().find_map(|partition| {
        let homes = layout.new_homes(partition, COPIES_BESIDE_WITNESS as u8).iter();
        let mut hosts = homes.filter_map(|home| Some(&layout.member(*home)?.host));
        let first = hosts.next()?;
        hosts.all(|other| other == first).then_some(first)
    });
    warnings.extend(only_host.map(|host| {
        format!(
            "Both copies of a large object will lie on the host {host}, whose loss destroys it. Add a second server."
        )
    }));
    let servers = hosts_count(layout.full_members());
    if servers >= HOSTS_FOR_MAJORITY {
        warnings.push(format!(
            "{servers} servers need no witness, and {name} only costs large objects their third copy. Leave it out, or \
             run `holdfast cluster drain {name}`."
        ));
    }
    let mut by_warning = BTreeMap::<String, Vec<&str>>::new();
    for (bucket, row) in buckets {
        if let Some(warning) = warning_beside_witness(settings_in(layout, *row)[1]) {
            by_warning.entry(warning).or_default().push(bucket);
        }
    }
    warnings.extend(by_warning.into_iter().map(|(warning, names)| {
        let noun = if names.len() == 1 { "Bucket" } else { "Buckets" };
        format!("{noun} {}: {warning}", join_names(&names))
    }));
    warnings
}

impl PlannedChange<'_> {
    /// Whether a cluster without a witness gets one.
    pub(super) const fn gains_witness(&self) -> bool {
        self.before.witness().is_none() && self.next.witness().is_some()
    }

    /// Whether the members change, and a witness serves before or afterwards.
    pub(super) fn changes_shape(&self) -> bool {
        self.before.witness().or(self.next.witness()).is_some() && !self.before.serving().eq(self.next.serving())
    }

    /// The members for whose absence this change accepts single copies, for a sentence.
    fn newly_uncovered(&self) -> Option<String> {
        let absent = self.change.edits.iter().flat_map(|edit| match edit {
            LayoutEdit::AcceptSingleCopies(absent) => absent.as_slice(),
            _ => &[],
        });
        Some(member_names(self.before, absent.copied())).filter(|names| !names.is_empty())
    }

    /// Says who is the witness afterwards, and what that does to the default N and to the usable space.
    pub(super) fn witness_summary(&self) -> Vec<String> {
        let mut lines = Vec::from_iter(self.newly_uncovered().map(|absent| {
            format!("The witness stops standing in for {absent}. Writes go on, and get a second copy later.")
        }));
        if !self.changes_shape() {
            return lines;
        }
        let [old, new] = [self.before, self.next].map(Layout::witness);
        if let Some(old) = old.filter(|node| Some(*node) != new && self.next.is_serving(*node)) {
            let name = member_names(self.before, [old]);
            lines.push(format!(
                "{name} becomes a full member, and gets a share of the large objects."
            ));
        }
        if let Some(new) = new.filter(|node| Some(*node) != old) {
            lines.extend(self.new_witness_lines(new));
        }
        let [had, has] = [self.before, self.next].map(|layout| layout.default_n()[1]);
        if self.gains_witness() && had != has {
            lines.push(format!(
                "The default is lowered from {had} to {has} copies of each record, one on each machine."
            ));
        }
        let [before, after] = [self.before, self.next].map(|layout| {
            let (form, bytes) = usable_space(layout);
            format!("{} with {}", bytes_text(bytes), form.text())
        });
        lines.push(if before == after {
            format!("Usable space stays about {after}.")
        } else {
            format!("Usable space: about {after}, instead of {before}.")
        });
        lines
    }

    fn new_witness_lines(&self, witness: NodeId) -> Vec<String> {
        let name = member_names(self.before, [witness]);
        let holds = "a vote and all records, which include objects of up to 32 KiB";
        if self.before.is_serving(witness) {
            return vec![format!(
                "{name} becomes the witness: it has {holds}, and drops its share of larger objects."
            )];
        }
        let disk = self.members.get(&witness).and_then(|space| space.disk);
        let room = disk.zip(self.record_bytes).map(|(disk, records)| {
            let bytes = disk.free().saturating_sub(records + witness_reserve_bytes(disk.total));
            format!(
                "While a server is away, the witness stands in for it, with room for about {} of new objects.",
                bytes_text(bytes)
            )
        });
        let role = format!("{name} will be the witness: it has {holds}, but no share of larger objects.");
        [role].into_iter().chain(room).collect()
    }

    /// Announces the conversion that follows when a cluster with erasure codes gets a witness.
    pub(super) fn conversion_for_witness(&self) -> Option<String> {
        let codes = self.before.needed_codes();
        let meanwhile = if codes.iter().any(|code| self.next.survival_of(*code).hosts == 0) {
            " Until that has ended, the cluster cannot afford to lose a host."
        } else {
            ""
        };
        let has_code = self.before.default_code().is_some() || self.converting_buckets().next().is_some();
        (self.gains_witness() && has_code).then(|| {
            format!("After the move, all erasure codes are converted to {COPIES_BESIDE_WITNESS} copies.{meanwhile}")
        })
    }

    /// Says whether the disks have room for the move to a witness and for the conversion after it.
    pub(super) fn room_on_the_way(&self, preview: &ChangePreview) -> Option<String> {
        let receivers = || preview.members.iter().filter(|member| member.receives_bytes > 0);
        let full = Vec::from_iter(
            receivers()
                .filter(|member| !member.fits)
                .map(|member| member.name.as_str()),
        );
        // `None` is less than any number, so one member that has not reported its disk leaves the minimum unknown.
        let least = receivers().map(|member| member.free_bytes).min().flatten();
        if !self.gains_witness() {
            None
        } else if full.is_empty() {
            least.map(|bytes| {
                format!(
                    "The room suffices on the way: each disk that gets data keeps at least about {} free.",
                    bytes_text(bytes)
                )
            })
        } else {
            Some(format!(
                "The room does not suffice on the way, on {}.",
                join_names(&full)
            ))
        }
    }

    /// Warns of what the change makes worse. A flaw of the shape is named when it appears, and for each new witness.
    pub(super) fn witness_warnings(&self) -> Vec<String> {
        let mut warnings = shape_warnings(self.next, self.buckets);
        if self.before.witness() == self.next.witness() {
            let known = shape_warnings(self.before, self.buckets);
            warnings.retain(|warning| !known.contains(warning));
        }
        warnings.extend(self.newly_uncovered().map(|absent| {
            format!(
                "New objects above 32 KiB will have only 1 copy for as long as {absent} cannot be reached. If the disk \
                 with that copy fails or is damaged meanwhile, they are lost, although their writes were acknowledged."
            )
        }));
        if self.gains_witness() {
            let form = StorageForm::target(self.before, DEFAULT_COPIES);
            let survived = match form {
                StorageForm::Copies(n) => n.saturating_sub(1),
                StorageForm::Coded(code) => code.m(),
            };
            warnings.extend((usize::from(survived) >= COPIES_BESIDE_WITNESS).then(|| {
                format!(
                    "Large objects will have {COPIES_BESIDE_WITNESS} copies instead of {}, and survive the loss of \
                     1 {} instead of {survived}.",
                    form.text(),
                    member_noun(self.next)
                )
            }));
        }
        let [hosts_before, hosts] = [self.before, self.next].map(|layout| hosts_count(layout.serving()));
        let loses_witness = self.before.old_witness().is_some() && self.next.witness().is_none();
        if loses_witness && hosts < HOSTS_FOR_MAJORITY.min(hosts_before) {
            warnings.push("Without its witness, the cluster cannot afford to lose a host.".to_owned());
        }
        warnings
    }
}

#[cfg(test)]
mod tests;

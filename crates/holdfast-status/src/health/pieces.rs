//! Findings about coded chunks: how many fragments of a stripe are in reach, and what the members know to be wrong
//! with their pieces. `conversion.rs` reports conversions.
//!
//! **Weak**: during a conversion, the old and the new code count in every partition.

use std::collections::BTreeSet;

use holdfast_core::layout::CodeFacts;
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::facts::{Hinted, PieceFacts};
use holdfast_objects::server::MemberStatus;

use super::standard_advice::waiting;
use super::{ClusterHealth, FindingKind, HealthFinding, PieceReport};
use crate::layout_change::bucket_codes;
use crate::wording::{counted, duration_text, join_names};

/// Strays count as stuck if their holder has dropped none for this long. It retries about once a minute.
const STAY_AFTER_S: u64 = 600;

/// What a member has last gossiped about its pieces.
pub(crate) fn piece_facts(member: &MemberStatus) -> PieceFacts {
    member.facts.as_ref().map(|facts| facts.pieces).unwrap_or_default()
}

impl ClusterHealth<'_> {
    pub(super) fn piece_findings(&self) -> Vec<HealthFinding> {
        let (codes, mut findings) = (bucket_codes(self.layout, self.buckets), Vec::new());
        for code in self.layout.codes_in_use().filter(|code| codes.contains_key(code)) {
            findings.extend(self.judge_stripes(code));
            findings.extend(self.empty_slots(code));
        }
        // A separate finding covers a member that is still refilling its records.
        let rebuilding = self
            .members_up()
            .filter(|member| piece_facts(member).is_refilling && !self.is_refilling(member));
        findings.extend(rebuilding.map(|member| self.chunk_refill_finding(member)));
        // Reports missing pieces only where chunks are pieces. Elsewhere `damage.rs` reports the damaged copies.
        findings.extend(self.unmade_pieces().filter(|_| self.layout.handles_pieces()));
        findings.extend(self.strays().and_then(|finding| self.strays_beside_witness(finding)));
        findings.extend(self.failed_checks());
        findings
    }

    /// Whether a member has lost its disk, and has not rebuilt all its fragments yet.
    pub(super) fn lacks_fragments(&self, member: &MemberStatus) -> bool {
        self.is_refilling(member) || piece_facts(member).is_refilling
    }

    /// The facts beyond the layout that decide whether removing a member may lose erasure-coded data (rules E8, R5).
    pub(super) fn code_facts(&self) -> CodeFacts {
        let those = |is_meant: &dyn Fn(&MemberStatus) -> bool| {
            let meant = self.view.members.iter().filter(|member| is_meant(member));
            meant.map(|member| member.id).collect()
        };
        let is_unknown = |member: &MemberStatus| member.facts.is_none() && self.layout.is_serving(member.id);
        let has_hints =
            |member: &MemberStatus| (member.facts.as_ref()).is_some_and(|facts| facts.hinted != Hinted::of(&[]));
        let is_newcomer_with_hints =
            |member: &MemberStatus| has_hints(member) && self.layout.old_members().all(|old| old != member.id);
        CodeFacts {
            buckets: self.buckets.iter().map(|(_, row)| *row).collect(),
            refilling: those(&|member| self.lacks_fragments(member)),
            damaged: self.damaged_members(),
            returned: self.view.returned.clone(),
            stray_holders: those(&|member| {
                piece_facts(member).holds_strays || is_unknown(member) || is_newcomer_with_hints(member)
            }),
            // Hints are also looked up in the members' reports, which can be more recent than gossip.
            has_hints: self.view.members.iter().any(has_hints)
                || self.reporting().any(|(_, report)| !report.hints.is_empty()),
            ..CodeFacts::default()
        }
    }

    /// Whether some chunks have too few fragments in reach to be read.
    pub(super) fn has_short_stripes(&self) -> bool {
        let codes = bucket_codes(self.layout, self.buckets);
        let used = self.layout.codes_in_use().filter(|code| codes.contains_key(code));
        used.filter_map(|code| self.judge_stripes(code))
            .any(|finding| finding.kind == FindingKind::Unavailable)
    }

    /// Whether every chunk has enough fragments if failed disks that can still be read supply theirs (rule R6).
    pub(super) fn are_stripes_readable_with_idle_disks(&self) -> bool {
        let mut sources = self.ids_up(|member| !self.lacks_fragments(member));
        let readable = self.idle.iter().filter(|idle| idle.disk.is_readable);
        sources.extend(readable.filter_map(|idle| idle.disk.member.map(NodeId)));
        let codes = bucket_codes(self.layout, self.buckets);
        let mut used = self.layout.codes_in_use().filter(|code| codes.contains_key(code));
        used.all(|code| {
            self.fragments_among(code, &sources)
                .all(|count| count >= code.k().into())
        })
    }

    /// For each partition, how many of a code's slots are on the `members`.
    pub(super) fn fragments_among(&self, code: Code, members: &BTreeSet<NodeId>) -> impl Iterator<Item = usize> {
        let layout = self.layout;
        (layout.partitions()).map(move |at| layout.homes_among(layout.slots(at, code).iter().flatten(), members))
    }

    fn judge_stripes(&self, code: Code) -> Option<HealthFinding> {
        let sound = self.ids_up(|member| !self.lacks_fragments(member));
        let in_reach = Vec::from_iter(self.fragments_among(code, &sound));
        let (fewest, k, width) = (
            *in_reach.iter().min()?,
            usize::from(code.k()),
            usize::from(code.width()),
        );
        let Some(margin) = fewest.checked_sub(k) else {
            let percent = (in_reach.iter().filter(|count| **count < k).count() * 100).div_ceil(in_reach.len());
            return Some(HealthFinding {
                kind: FindingKind::Unavailable,
                text: format!(
                    "{percent} % of the chunks with the code {code} may be unreadable: a read needs {k} fragments, and \
                     they have as few as {fewest}."
                ),
                advice: self.advice_on_failing_requests(),
            });
        };
        let margin = match margin {
            0 => "the next failure makes them unreadable".to_owned(),
            // The slots of a removed member have new homes, which count as sound although they still lack fragments.
            _ if !self.layout.is_joint() && self.layout.lacks_copies_of_removed() => {
                "some may have fewer until all chunks have moved".to_owned()
            }
            margin => format!("they can lose {margin} more"),
        };
        let text = format!("Chunks with the code {code} have as few as {fewest} of their {width} fragments: {margin}.");
        let mut finding = FindingKind::FragmentsMissing.says(text);
        if fewest == self.layout.full_members().count() {
            finding.advice = waiting("stop nothing until the code fits again");
        }
        (fewest < width).then_some(finding)
    }

    fn empty_slots(&self, code: Code) -> Option<HealthFinding> {
        let (width, serving) = (usize::from(code.width()), self.layout.full_members().count());
        (serving < width).then(|| {
            FindingKind::EmptySlots.says(format!(
                "The code {code} needs {width} {}, and only {serving} serve: {} of each chunk cannot be stored.",
                self.members_noun(),
                counted((width - serving) as u64, "fragment", "fragments")
            ))
        })
    }

    /// Returns the reports on pieces that satisfy `is_meant`, and their members' names. `None` if there are none.
    fn piece_reports(&self, is_meant: fn(&PieceReport) -> bool) -> Option<(Vec<PieceReport>, String)> {
        let meant = self
            .reporting()
            .filter_map(|(member, report)| Some((report.pieces.filter(is_meant)?, member.name.as_str())));
        let (reports, names): (Vec<_>, Vec<_>) = meant.unzip();
        (!reports.is_empty()).then(|| (reports, join_names(&names)))
    }

    fn unmade_pieces(&self) -> Option<HealthFinding> {
        let (reports, names) = self.piece_reports(|report| report.missing > 0)?;
        let count = reports.iter().map(|report| report.missing).fold(0, u64::saturating_add);
        let (kind, one, many) = if self.layout.may_hold_fragments() {
            (FindingKind::FragmentsMissing, "fragment is", "fragments are")
        } else {
            (FindingKind::CopiesMissing, "copy of a chunk is", "copies of chunks are")
        };
        let pieces = counted(count, one, many);
        Some(kind.says(format!("{pieces} missing or damaged on {names}, and not rebuilt yet.")))
    }

    /// Reports strays. A write that falls back to copies leaves them on several members, so counts are not added up.
    fn strays(&self) -> Option<HealthFinding> {
        let (reports, names) = self.piece_reports(|report| report.strays > 0)?;
        let most = reports.iter().map(|report| report.strays).max()?;
        let mut stay_s = reports.iter().map(|report| report.stay_s).max()?;
        if self.layout.has_witness() {
            // A witness keeps its strays for as long as a server is away, so only the time since the return counts.
            let returned_ms = self.members_up().map(|member| member.since_ms).max()?;
            stay_s = stay_s.min(self.now_ms.saturating_sub(returned_ms) / 1_000);
        }
        let chunks = counted(most, "chunk", "chunks");
        let awaited = if self.layout.may_hold_fragments() {
            "fragments are in place"
        } else {
            "homes have them"
        };
        let text = format!("Extra copies of at least {chunks} wait on {names} until their {awaited}");
        Some(
            if stay_s < STAY_AFTER_S && !self.layout.handles_pieces() && !self.layout.has_witness() {
                // Without codes or a witness, these are hinted chunks, whose copies may have counted for a write (rule H3).
                FindingKind::WritesWaiting.says(format!("Copies of at least {chunks} wait on {names} for their homes."))
            } else if stay_s < STAY_AFTER_S {
                FindingKind::Strays.says(format!("{text}."))
            } else {
                let stay = duration_text(stay_s.saturating_mul(1_000));
                FindingKind::StraysStay.says(format!("{text}, without progress for {stay}."))
            },
        )
    }

    fn failed_checks(&self) -> impl Iterator<Item = HealthFinding> {
        let found = |kind: FindingKind, is_meant: fn(&PieceReport) -> bool, what: &str| {
            let (_, names) = self.piece_reports(is_meant)?;
            Some(kind.says(format!("In the last hour, {names} found {what}.")))
        };
        let short = if self.layout.may_hold_fragments() {
            "objects with too few fragments on all disks: they cannot be read"
        } else {
            "objects with a chunk that no disk has: they cannot be read"
        };
        let findings = [
            found(FindingKind::ChunkShort, |report| report.short, short),
            found(
                FindingKind::ChecksumsDiffer,
                |report| report.conflict,
                "pieces of one chunk with different checksums: they are not combined, and none is dropped",
            ),
            found(
                FindingKind::CodingMismatch,
                |report| report.mismatch,
                "rebuilt blocks or new parity that failed their check: those bytes were neither served nor stored",
            ),
        ];
        findings.into_iter().flatten()
    }
}

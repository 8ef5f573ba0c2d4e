//! Findings about a witness: for which server it stands in, how long its room lasts, and where it does not fit (rules
//! W1 to W3). `single_copies.rs` covers the time after its room has run out.
//!
//! **Weak**: a bucket that is not sloppy needs the witness for a single dead disk, too, which no finding mentions.

use std::collections::BTreeSet;

use holdfast_client::shell_quote::quote;
use holdfast_core::layout::{COPIES_BESIDE_WITNESS, WitnessMisfit};
use holdfast_core::types::content::CHUNK_BYTES;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::quorum::ZoneRule;
use holdfast_core::types::storage::witness_reserve_bytes;
use holdfast_objects::server::MemberStatus;

use super::outage::Outage;
use super::standard_advice::waiting;
use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::layout_change::{member_names, settings_in};
use crate::wording::{bytes_text, duration_text, join_names};

/// How many homes a record has at most beside a witness, and how many members vote (rules W1, W4).
pub(super) const HOMES_BESIDE_WITNESS: usize = COPIES_BESIDE_WITNESS + 1;
/// A witness that stands in gets a warning once its room lasts less than this, so that an operator has a day to act.
const WARNED_WITHIN_S: u64 = 86_400;
/// A witness that stands in also gets a warning once its room is below this part of its disk, as writes come in bursts.
const WARNED_BELOW_DIVISOR: u64 = 10;
/// The longest forecast of how long the room lasts. The rate of some minutes says nothing about a longer time.
const FORECAST_S_MAX: u64 = 365 * 86_400;

const MORE_ROOM: &str = "enlarge the witness's disk, or replace it by a larger witness (`holdfast cluster replace`)";

/// The figures about the witness that the metrics show.
pub(crate) struct WitnessFigures {
    /// The bytes of chunks that still fit on the witness. `None` while it is down, or its disk is unknown.
    pub(crate) room_bytes: Option<u64>,
    /// How long the room lasts. `None` unless the witness stands in, and its disk is filling.
    pub(crate) room_s: Option<u64>,
    pub(crate) single_copies: u64,
}

impl ClusterHealth<'_> {
    /// The witness, once it serves among the old and the new homes.
    pub(super) fn witness(&self) -> Option<&MemberStatus> {
        let id = (self.layout.witness()).filter(|id| self.layout.old_witness() == Some(*id))?;
        self.view.members.iter().find(|member| member.id == id)
    }

    pub(super) fn is_the_witness(&self, member: &MemberStatus) -> bool {
        self.witness().is_some_and(|witness| witness.id == member.id)
    }

    /// The serving members other than the witness: those that accept chunks now, and those that are down or full.
    fn able_and_unable(&self) -> (Vec<&MemberStatus>, Vec<&MemberStatus>) {
        let stores = |member: &&MemberStatus| self.layout.is_serving(member.id) && !self.layout.is_witness(member.id);
        (self.view.members.iter().filter(stores)).partition(|member| member.up && !self.is_full(member))
    }

    fn zone(&self, member: NodeId) -> &str {
        self.layout.member(member).map_or("", |member| &member.zone)
    }

    /// The host, or among nodes the zone, within which members stand in for each other before the witness is asked.
    pub(super) fn server_of(&self, member: &MemberStatus) -> &str {
        if self.has_disks() {
            self.host(member.id)
        } else {
            self.zone(member.id)
        }
    }

    /// The members whose new chunks go to the witness, because they are down or full, and so is their whole server.
    pub(super) fn away_server(&self) -> Vec<&MemberStatus> {
        if self.witness().is_none() {
            return Vec::new();
        }
        let (able, mut unable) = self.able_and_unable();
        // Of only two members, the one that is left cannot stand in, as it is the other home of every chunk.
        let is_pair = able.len() + unable.len() == COPIES_BESIDE_WITNESS;
        let has_neighbour = |one: &MemberStatus| able.iter().any(|other| self.server_of(other) == self.server_of(one));
        unable.retain(|one| !able.is_empty() && (is_pair || !has_neighbour(one)));
        unable
    }

    /// Whether a chunk can get both its copies without the witness (rules K6, Z2).
    fn has_two_places(&self) -> bool {
        let able = Vec::from_iter(self.able_and_unable().0.iter().map(|member| member.id));
        let zone_count = |ids: &[NodeId]| BTreeSet::from_iter(ids.iter().map(|id| self.zone(*id))).len();
        let serving = Vec::from_iter(self.layout.serving().map(|member| member.id));
        let needs_zones =
            self.layout.settings().zones.rule == ZoneRule::Required && zone_count(&serving) >= HOMES_BESIDE_WITNESS;
        let places = if needs_zones {
            zone_count(&able)
        } else if self.has_disks() {
            self.host_count(able)
        } else {
            able.len()
        };
        places >= COPIES_BESIDE_WITNESS
    }

    /// The members for which the witness is asked to stand in. None once an operator has accepted single copies.
    fn covered_by_witness(&self) -> Vec<&MemberStatus> {
        let (mut away, uncovered) = (self.away_server(), self.layout.uncovered_members());
        if !self.has_uncovered_member_up() {
            away.retain(|member| !uncovered.contains(&member.id));
        }
        away
    }

    /// The bytes of chunks that the witness still accepts. `None` while it is down, or its disk is unknown.
    fn witness_room_bytes(&self) -> Option<u64> {
        let witness = self.witness().filter(|witness| witness.up)?;
        if self.is_full(witness) {
            return Some(0);
        }
        let disk = self.disk(witness)?;
        let room = disk.free().saturating_sub(witness_reserve_bytes(disk.total));
        // Less than a chunk counts as nothing, or the finding would change whenever a merge frees a few blocks.
        Some(if room < u64::from(CHUNK_BYTES) { 0 } else { room })
    }

    fn witness_bytes_per_s(&self) -> Option<u64> {
        self.reports.get(&self.witness()?.id)?.witness_bytes_per_s
    }

    fn witness_room_s(&self) -> Option<u64> {
        self.witness_room_bytes()?.checked_div(self.witness_bytes_per_s()?)
    }

    /// Whether writes of chunks fail, because their second copy needs a witness that has no room.
    pub(super) fn do_large_writes_fail(&self) -> bool {
        self.witness_room_bytes() == Some(0) && !self.covered_by_witness().is_empty() && !self.has_two_places()
    }

    pub(super) fn witness_figures(&self) -> Option<WitnessFigures> {
        self.layout.has_witness().then(|| WitnessFigures {
            room_bytes: self.witness_room_bytes(),
            room_s: (self.witness_room_s()).filter(|_| !self.covered_by_witness().is_empty()),
            single_copies: self.single_copy_count(),
        })
    }

    pub(super) fn witness_findings(&self) -> Vec<HealthFinding> {
        let mut findings = Vec::from_iter(self.single_copy_finding());
        if let Some(witness) = self.witness() {
            findings.extend(self.witness_room_finding(witness));
            findings.extend(self.shared_host_finding(witness));
            findings.extend(self.buckets_beyond_three_copies());
        }
        findings
    }

    fn witness_room_finding(&self, witness: &MemberStatus) -> Option<HealthFinding> {
        let (name, covered) = (&witness.name, self.covered_by_witness());
        if witness.up && self.is_full(witness) {
            return (!self.is_only_metadata_full(witness)).then(|| HealthFinding {
                kind: FindingKind::DiskFull,
                text: format!("The witness {name} has no room for records: it refuses new data."),
                advice: format!("{MORE_ROOM}, or delete unneeded small objects").into(),
            });
        }
        match self.witness_room_bytes() {
            Some(0) if self.do_large_writes_fail() => {
                let mut finding = FindingKind::WitnessFull.says(format!(
                    "The witness {name} has no room left to stand in for {}, so large writes get 503.",
                    self.names_of(&covered)
                ));
                if covered.iter().any(|member| member.up) {
                    finding.advice = format!("free space on the server, or {MORE_ROOM}").into();
                }
                Some(finding)
            }
            Some(0) => Some(self.no_room_to_stand_in(witness)),
            _ if covered.is_empty() || !witness.up => None,
            _ => Some(self.standing_in(witness, &covered)),
        }
    }

    fn no_room_to_stand_in(&self, witness: &MemberStatus) -> HealthFinding {
        let for_records = bytes_text(self.disk(witness).map_or(0, |disk| disk.usable()));
        let pieces = self.reports.get(&witness.id).and_then(|report| report.pieces);
        let advice = if pieces.is_some_and(|pieces| pieces.strays > 0) && self.away_server().is_empty() {
            format!("keep everything running while it passes on its chunks; if this stays, {MORE_ROOM}")
        } else {
            MORE_ROOM.to_owned()
        };
        HealthFinding {
            kind: FindingKind::WitnessLow,
            text: format!(
                "The witness {} has no room to stand in for a server, and {for_records} left for records.",
                witness.name
            ),
            advice: advice.into(),
        }
    }

    fn standing_in(&self, witness: &MemberStatus, covered: &[&MemberStatus]) -> HealthFinding {
        let subject = format!("The witness {} stands in for {}", witness.name, self.names_of(covered));
        let Some((room_bytes, disk)) = self.witness_room_bytes().zip(self.disk(witness)) else {
            return FindingKind::WitnessStandsIn.says(format!("{subject}. Its room is unknown."));
        };
        let room_s = self.witness_room_s();
        let forecast = match (self.witness_bytes_per_s(), room_s) {
            (None, _) => "The rate of writes is not measured yet.".to_owned(),
            (Some(rate), Some(room_s)) if room_s <= FORECAST_S_MAX => format!(
                "At the present rate of {}/s, that lasts about {}.",
                bytes_text(rate),
                duration_text(room_s * 1_000)
            ),
            (Some(_), _) => "At the present rate, that lasts more than a year.".to_owned(),
        };
        let ends_soon = room_s.is_some_and(|room_s| room_s < WARNED_WITHIN_S);
        let kind = if ends_soon || room_bytes < disk.total / WARNED_BELOW_DIVISOR {
            FindingKind::WitnessLow
        } else {
            FindingKind::WitnessStandsIn
        };
        kind.says(format!(
            "{subject}, and has {} of room left. {forecast}",
            bytes_text(room_bytes)
        ))
    }

    /// Nodes that all share one host are a test cluster, which gets no note on hosts without a witness either.
    fn shared_host_finding(&self, witness: &MemberStatus) -> Option<HealthFinding> {
        let (host, serving) = (self.host(witness.id), || self.layout.serving().map(|member| member.id));
        let sharing = member_names(
            self.layout,
            serving().filter(|id| *id != witness.id && self.host(*id) == host),
        );
        (!sharing.is_empty() && (self.has_disks() || self.host_count(serving()) > 1)).then(|| {
            FindingKind::WitnessSharesHost.says(format!(
                "The witness {} shares host {host} with {sharing}.",
                witness.name
            ))
        })
    }

    /// Reports the buckets that ask for more copies than any number of members gives them beside a witness (rule W1).
    fn buckets_beyond_three_copies(&self) -> Option<HealthFinding> {
        let asks_more = |row| usize::from(settings_in(self.layout, row)[1].n) > HOMES_BESIDE_WITNESS;
        let short = self.buckets.iter().filter(|(_, row)| asks_more(*row));
        let names = join_names(&Vec::from_iter(short.map(|(name, _)| *name)));
        (!names.is_empty()).then(|| HealthFinding {
            kind: FindingKind::FewerNodesThanCopies,
            text: format!("Beside a witness, small objects have 3 copies and large ones 2, also in {names}."),
            advice: "lower the copies of those buckets to 3, or make the witness a full member (`holdfast cluster set \
                     NAME --witness off`)"
                .into(),
        })
    }

    /// Adapts the finding on strays to a witness without a code. While a server is away they are expected, and the
    /// finding about the witness's room covers them.
    pub(super) fn strays_beside_witness(&self, mut finding: HealthFinding) -> Option<HealthFinding> {
        if !self.layout.has_witness() || self.layout.may_hold_fragments() {
            return Some(finding);
        }
        if finding.kind == FindingKind::Strays {
            finding.advice = waiting("nothing: the extra copies go once both servers have theirs");
        }
        self.away_server().is_empty().then_some(finding)
    }

    /// The usable spares, without any witness if the layout would refuse to add them all.
    pub(super) fn spares_that_fit(&self) -> Vec<&MemberStatus> {
        let mut spares = Vec::from_iter(self.usable_spares());
        let added = spares.iter().filter_map(|spare| self.layout.member(spare.id));
        if WitnessMisfit::of(&Vec::from_iter(self.layout.serving().chain(added).cloned())).is_some() {
            spares.retain(|spare| !self.layout.is_witness(spare.id));
        }
        spares
    }
}

impl Outage<'_> {
    /// Whether the layout would refuse to remove the dead members, as too few others would stay beside the witness.
    pub(super) fn leaves_witness_alone(&self, successors: &[(NodeId, NodeId)]) -> bool {
        let layout = self.health.layout;
        let staying = (layout.serving()).filter(|member| self.dead.iter().all(|dead| dead.id != member.id));
        let added = successors.iter().filter_map(|(_, new)| layout.member(*new));
        WitnessMisfit::of(&Vec::from_iter(staying.chain(added).cloned())) == Some(WitnessMisfit::TooFewMembers)
    }

    /// Warns if a witness has come back with a new disk, and was started as a full member.
    pub(super) fn promotion_risk(&self, successors: &[(NodeId, NodeId)]) -> Option<String> {
        let layout = self.health.layout;
        let (_, new) = (successors.iter()).find(|(old, new)| layout.is_witness(*old) && !layout.is_witness(*new))?;
        let name = member_names(layout, [*new]);
        Some(format!(
            "{name} is no witness, so it gets a full share of the large objects. To prevent that, first run `holdfast \
             cluster set {} --witness on`.",
            quote(&name)
        ))
    }
}

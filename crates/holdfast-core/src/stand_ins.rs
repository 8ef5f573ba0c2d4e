//! Chooses stand-ins for homes that cannot be reached (rules Q1, H1; Dynamo §4.6).
//!
//! Stand-ins are the next members of the preference list that are up, one for each missing home. So readers that see
//! the same nodes up ask the same stand-ins. If there are too few, one stand-in covers several homes, so that every
//! missing home gets a hint while any member can be reached. Where members are disks, those that add a host to the
//! quorum come first (rule K6), and where zones count, those that add a zone (rule Z2).
//!
//! A member whose disk hangs still gossips, so only its missing answer shows that a write needs another stand-in (rule
//! Q2).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::layout::Layout;
use crate::replica::step::Step;
use crate::types::ids::{NodeId, Partition};
use crate::types::planted::Planted;
use crate::types::quorum::{FailureDomain, QuorumState, Tally, Vote, ZoneRule};
use crate::wire::request::{ClientRequest, Request};

/// Whether a node that is not a home of the key may coordinate the request: only a put to a sloppy bucket (rule Q1).
pub(crate) fn may_stand_in(request: &ClientRequest) -> bool {
    matches!(&request.what, Request::Put(put) if put.settings.sloppy)
}

/// The stand-ins of one write, each with the homes for which it stands in.
#[derive(Clone, Debug, Default)]
pub(crate) struct StandIns {
    owes: BTreeMap<NodeId, Vec<NodeId>>,
    /// When each stand-in was first sent the write, in monotonic microseconds.
    asked_us: BTreeMap<NodeId, u64>,
    excluded: Vec<NodeId>,
}

impl StandIns {
    /// Makes this node the stand-in for the homes in `own`, and other members for the homes that are down. A member
    /// that is not serving keeps a hint, so that reads find its copy, but does not count, because it may leave at once.
    pub(crate) fn of<'a>(step: &impl Step<'a>, partition: Partition, tally: &mut Tally, own: &[NodeId]) -> Self {
        let mut stand_ins = Self::default();
        for home in own {
            if step.layout().is_serving(step.me()) || tally.homes().any(|home| home == step.me()) {
                seat_stand_in(step, tally, *home, step.me());
            }
            stand_ins.owes.entry(step.me()).or_default().push(*home);
        }
        let down = tally.vacant(Vote::Down);
        stand_ins.seat(step, partition, tally, &down);
        stand_ins
    }

    /// Assigns a stand-in to each of `homes`. Returns the stand-ins that must be sent the request, perhaps again.
    pub(crate) fn seat<'a>(
        &mut self,
        step: &impl Step<'a>,
        partition: Partition,
        tally: &mut Tally,
        homes: &[NodeId],
    ) -> Vec<NodeId> {
        let avoid_slow = |node| step.is_unresponsive(node);
        if step.layout().settings().members_are_disks && !homes.is_empty() {
            // Avoid slow members only if the quorum stays reachable: a substitute may use up another home's last host.
            let mut trial = tally.clone();
            self.clone()
                .seat_avoiding(step, partition, &mut trial, homes, &avoid_slow);
            if trial.verdict() == QuorumState::Unreachable {
                return self.seat_avoiding(step, partition, tally, homes, &|_| false);
            }
        }
        self.seat_avoiding(step, partition, tally, homes, &avoid_slow)
    }

    fn seat_avoiding<'a>(
        &mut self,
        step: &impl Step<'a>,
        partition: Partition,
        tally: &mut Tally,
        homes: &[NodeId],
        is_avoided: &dyn Fn(NodeId) -> bool,
    ) -> Vec<NodeId> {
        let mut changed = Vec::new();
        for home in homes {
            let Some(node) = self.choose(step, partition, tally, *home, is_avoided) else {
                return changed;
            };
            seat_stand_in(step, tally, *home, node);
            self.note_asked(step, *home, node);
            if !changed.contains(&node) {
                changed.push(node);
            }
        }
        changed
    }

    fn note_asked<'a>(&mut self, step: &impl Step<'a>, home: NodeId, node: NodeId) {
        self.asked_us.entry(node).or_insert(step.now().mono_us);
        let owes = self.owes.entry(node).or_default();
        if !owes.contains(&home) {
            owes.push(home);
        }
    }

    /// Replaces each stand-in that has not answered within `patience_ms` by a member that was not asked yet. Returns
    /// the new stand-ins, which must be asked.
    pub(crate) fn replace_overdue<'a>(
        &mut self,
        step: &impl Step<'a>,
        partition: Partition,
        tally: &mut Tally,
        patience_ms: u64,
    ) -> Vec<NodeId> {
        let mut overdue = Vec::from_iter(tally.stand_ins(Vote::Asked));
        overdue.retain(|(home, node)| {
            let is_late = |asked_us: &u64| asked_us + patience_ms * 1_000 <= step.now().mono_us;
            self.asked_us.get(node).is_some_and(is_late)
                && !tally.requires(*node)
                && tally.get(*home) != Some(Vote::Yes)
        });
        let mut replacements = Vec::new();
        for (home, _) in overdue {
            let was_asked = |node| self.owes.contains_key(&node);
            if let Some(node) = self.choose(step, partition, tally, home, &was_asked)
                && !was_asked(node)
                && reseat(step, tally, home, node)
            {
                self.note_asked(step, home, node);
                replacements.push(node);
            }
        }
        replacements
    }

    /// Replaces each stand-in that has not answered by any other member, whatever its host. Only for hints on which no
    /// quorum depends. The caller must send the hint to the new stand-ins.
    pub(crate) fn replace_silent<'a>(&mut self, step: &impl Step<'a>, partition: Partition, tally: &mut Tally) {
        let homes = Vec::from_iter(tally.stand_ins(Vote::Asked).map(|(home, _)| home));
        let has_stored = |node: &NodeId| tally.stand_ins(Vote::Yes).any(|(_, seated)| seated == *node);
        let silent = Vec::from_iter(self.owes.keys().copied().filter(|node| !has_stored(node)));
        for home in homes {
            let excluded_count = self.excluded.len();
            let tried = self
                .owes
                .iter()
                .filter(|(node, owes)| owes.contains(&home) || silent.contains(node));
            self.excluded.extend(tried.map(|(node, _)| *node));
            self.seat(step, partition, tally, &[home]);
            self.excluded.truncate(excluded_count);
        }
    }

    /// Counts a node that has stored the write. A stand-in that was replaced as overdue is reinstated, or else a write
    /// among slow disks would always wait for the stand-in that was asked last.
    pub(crate) fn count_stored<'a>(&self, step: &impl Step<'a>, tally: &mut Tally, node: NodeId) {
        for home in self.owes.get(&node).into_iter().flatten() {
            let keeps_seat = tally
                .stand_ins(Vote::Asked)
                .any(|(of, seated)| of == *home && (seated == node || tally.requires(seated)));
            if !keeps_seat && *home != node && tally.stand_ins(Vote::Yes).all(|(filled, _)| filled != *home) {
                reseat(step, tally, *home, node);
            }
        }
        tally.set(node, Vote::Yes);
    }

    /// Has a home stand in for itself: it stores the write, but may not count as a home (rule S2).
    /// It also replaces a stand-in that adds no host to the quorum (rule K6). Returns whether the home must be asked.
    pub(crate) fn seat_itself<'a>(&mut self, step: &impl Step<'a>, tally: &mut Tally, home: NodeId) -> bool {
        let mut trial = tally.clone();
        seat_stand_in(step, &mut trial, home, home);
        let is_needed = tally.vacant(Vote::No).contains(&home) || trial.possible() > tally.possible();
        if is_needed {
            *tally = trial;
            self.owes.insert(home, Vec::from([home]));
        }
        is_needed
    }

    /// Keeps a member from being chosen as a stand-in again. The tally forgets its refusal once it is replaced.
    pub(crate) fn exclude(&mut self, node: NodeId) {
        self.excluded.push(node);
    }

    /// Whether another member of a home's host could stand in for it. Unless members are disks, one of its zone will do.
    pub(crate) fn has_neighbour<'a>(&self, step: &impl Step<'a>, tally: &Tally, home: NodeId) -> bool {
        let layout = step.layout();
        let place_of = |node| host_of(layout, node).or_else(|| zone_of(layout, node));
        let is_free = |node| step.is_up(node) && tally.get(node).is_none() && !self.excluded.contains(&node);
        let mut members = layout.serving().map(|member| member.id);
        place_of(home).is_some() && members.any(|node| place_of(node) == place_of(home) && is_free(node))
    }

    /// The homes for which `node` stands in. Empty if `node` is not a stand-in.
    pub(crate) fn owed_by(&self, node: NodeId) -> Vec<NodeId> {
        self.owes.get(&node).cloned().unwrap_or_default()
    }

    /// Chooses the next stand-in for `home`. Prefers a member that adds a host to the quorum, then one that is not
    /// avoided, and then the one that stands in for the fewest homes.
    fn choose<'a>(
        &self,
        step: &impl Step<'a>,
        partition: Partition,
        tally: &mut Tally,
        home: NodeId,
        is_avoided: &dyn Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let ranking = HostRanking::new(step, tally, home);
        let homes: Vec<NodeId> = tally.homes().collect();
        let usable = |node: &NodeId| {
            let failed = matches!(tally.get(*node), Some(Vote::No | Vote::Down)) || self.excluded.contains(node);
            !homes.contains(node) && step.is_up(*node) && !failed && step.layout().is_serving(*node)
        };
        let members = step.layout().preference_list(partition).filter(usable);
        members.min_by_key(|node| {
            let owes = self.owes.get(node).map_or(0, Vec::len);
            let ([host_clashes, zone_clashes], choice) = ranking.of(*node);
            // Prefer an unused member to a better zone, because a stand-in for two homes counts only once.
            let is_taken = owes > 0 && ranking.occupied_zones.is_some();
            (host_clashes, is_taken, zone_clashes, is_avoided(*node), choice, owes)
        })
    }
}

/// The host of a member, or `None` unless members are disks, whose copies must be spread over hosts.
pub(crate) fn host_of(layout: &Layout, node: NodeId) -> Option<&str> {
    let member = layout.settings().members_are_disks.then(|| layout.member(node))??;
    Some(&member.host)
}

/// The zone of a member, or `None` if the layout ignores zones.
pub(crate) fn zone_of(layout: &Layout, node: NodeId) -> Option<&str> {
    let member = (layout.settings().zones.rule != ZoneRule::Ignored).then(|| layout.member(node))??;
    Some(&member.zone)
}

fn locate<'a>(step: &impl Step<'a>, tally: &mut Tally) {
    let layout = step.layout();
    if layout.settings().members_are_disks && !step.is_planted(Planted::StandInOnCountedHost) {
        tally.locate(FailureDomain::Host, |node| host_of(layout, node));
    }
    if layout.settings().zones.rule != ZoneRule::Ignored {
        tally.locate(FailureDomain::Zone, |node| zone_of(layout, node));
    }
}

/// Records in the tally that `node` stands in for `home`, and in which host and zone the node is.
pub(crate) fn seat_stand_in<'a>(step: &impl Step<'a>, tally: &mut Tally, home: NodeId, node: NodeId) {
    tally.seat(home, node);
    locate(step, tally);
}

/// Gives a home another stand-in, unless the quorum or a second zone would then be out of reach. Returns whether it did.
fn reseat<'a>(step: &impl Step<'a>, tally: &mut Tally, home: NodeId, node: NodeId) -> bool {
    let mut trial = tally.clone();
    seat_stand_in(step, &mut trial, home, node);
    let is_harmless =
        trial.possible() >= tally.possible().min(tally.needed()) && trial.may_have_zones() >= tally.may_have_zones();
    if is_harmless {
        *tally = trial;
    }
    is_harmless
}

/// Ranks the possible stand-ins of one home by their hosts and zones (rules K6, Z2).
pub(crate) struct HostRanking<'a> {
    layout: &'a Layout,
    own: Option<&'a str>,
    /// The hosts that the write's other copies occupy. `None` if the quorum ignores hosts.
    occupied: Option<Vec<Option<&'a str>>>,
    of_homes: Vec<Option<&'a str>>,
    own_zone: Option<&'a str>,
    /// The zones that the write's other copies occupy. `None` if the quorum ignores zones.
    occupied_zones: Option<Vec<Option<&'a str>>>,
    /// Whether the home to be replaced is only slow to answer, which may be true of its whole host.
    is_slow: bool,
    /// Whether the quorum needs a copy for every home, so that a stand-in must not share the host of another home.
    needs_all: bool,
}

impl<'a> HostRanking<'a> {
    pub(crate) fn new(step: &impl Step<'a>, tally: &mut Tally, home: NodeId) -> Self {
        locate(step, tally);
        let layout = step.layout();
        let hosts = |nodes: Vec<NodeId>| nodes.into_iter().map(|node| host_of(layout, node)).collect();
        Self {
            layout,
            own: host_of(layout, home),
            occupied: tally.occupied_beside(FailureDomain::Host, home).map(hosts),
            own_zone: zone_of(layout, home),
            occupied_zones: (tally.occupied_beside(FailureDomain::Zone, home))
                .map(|nodes| nodes.into_iter().map(|node| zone_of(layout, node)).collect()),
            of_homes: hosts(tally.homes().collect()),
            is_slow: tally.get(home) == Some(Vote::Asked),
            needs_all: tally.needed() == tally.homes().len(),
        }
    }

    /// The sort key of a possible stand-in; lower is better. It ranks by whether the node adds a host and a zone, and
    /// then prefers the home's own zone, because the handoff then crosses no link between zones.
    pub(crate) fn of(&self, node: NodeId) -> ([usize; 2], (bool, u8)) {
        let ((host_clashes, host_rank), zone) = (self.of_host(node), zone_of(self.layout, node));
        let is_elsewhere = self.occupied_zones.is_some() && zone != self.own_zone;
        let occupied = self.occupied_zones.iter().flatten().filter(|_| is_elsewhere);
        let zone_clashes = occupied.filter(|other| **other == zone).count();
        ([host_clashes, zone_clashes], (is_elsewhere, host_rank))
    }

    /// Ranks a possible stand-in by its host; lower is better. The first number counts the sets of homes to which it
    /// would add no host. The second prefers the home's own host, so that hosts without a home stay free for homes
    /// whose host is down. If the home is only slow, its host ranks after those. The host of another home ranks last.
    fn of_host(&self, node: NodeId) -> (usize, u8) {
        let Some(occupied) = &self.occupied else { return (0, 0) };
        let host = host_of(self.layout, node);
        if host == self.own {
            return (0, if self.is_slow { 2 } else { 0 });
        }
        let clashes = occupied.iter().filter(|other| **other == host).count();
        if self.of_homes.contains(&host) {
            (clashes + usize::from(self.needs_all), 3)
        } else {
            (clashes, 1)
        }
    }
}

/// The home for which a coordinator that is not a home stands in: the first that is down, or else the first. Where
/// hosts count, a home on the coordinator's host comes first, then one in its zone, then one whose host is down.
pub(crate) fn home_to_stand_for<'a>(step: &impl Step<'a>, tally: &Tally) -> Option<NodeId> {
    let (layout, me) = (step.layout(), step.me());
    if tally.get(me).is_some() {
        return None;
    }
    tally.homes().min_by_key(|home| {
        let host = host_of(layout, *home);
        let is_host_up =
            host.is_some_and(|host| layout.serving().any(|other| other.host == host && step.is_up(other.id)));
        (
            host != host_of(layout, me),
            zone_of(layout, *home) != zone_of(layout, me),
            tally.get(*home) != Some(Vote::Down),
            is_host_up,
        )
    })
}

/// The unresponsive homes that a write would have to wait for, because too few other nodes are left (rule Q2).
pub(crate) fn unresponsive_and_needed<'a>(step: &impl Step<'a>, tally: &Tally) -> Vec<NodeId> {
    let mut asked = tally.vacant(Vote::Asked);
    asked.retain(|home| step.is_unresponsive(*home));
    let needs_their_zone = || {
        let mut without = tally.clone();
        asked.iter().for_each(|home| without.set(*home, Vote::Down));
        tally.may_have_zones() && !without.may_have_zones()
    };
    if asked.is_empty() || tally.possible() >= tally.needed() + asked.len() && !needs_their_zone() {
        asked.clear();
    }
    asked
}

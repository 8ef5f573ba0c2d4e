//! Judges the reads of buckets with stand-ins by what the disks held, and by whom their coordinator could reach.
//!
//! A read that lacks an acknowledged write needs one of the exceptions in `docs/use/consistency.md`, "Reads during
//! failures". A read that asks a stand-in needs a reason for each home that it has left out (rule Q3).

use std::collections::{BTreeMap, VecDeque};

use holdfast_core::layout::N_ALL;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::{BucketId, Dot, NodeId, SYSTEM_BUCKET, VersionId};
use holdfast_core::types::paxos::ROUND_ACTOR;
use holdfast_core::types::place::Place;
use holdfast_core::types::record::Record;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::format::hint::decode_hint;
use holdfast_core::wire::format::record::decode_row;
use holdfast_core::wire::request::{Answer, ClientRequest, GetOutcome, Listed, PutOutcome, PutValue, Request};
use holdfast_store::LoadedRows;

use super::World;
use super::reach::{Contact, Obstacle};
use crate::checkers::Promise;
use crate::checkers::current::Shown;
use crate::exemptions::Exemption;
use crate::monitor::Monitor;
use crate::observation::RowChange;
use crate::trace_text::name;

/// A write has its hints this long after its acknowledgement.
const HINTED_WITHIN_US: u64 = 1_000_000;
/// A read may do without a member that has been silent for this long.
const SILENT_US: u64 = 2_000_000;
/// Gossip reports hints within this time.
const GOSSIPED_WITHIN_US: u64 = 5_000_000;
/// No read lasts this long, even if its coordinator is frozen meanwhile.
const READ_US_MAX: u64 = 60_000_000;

struct OpenRequest {
    request: ClientRequest,
    settings: BucketSettings,
    begun_us: u64,
    /// [`World::contacts`] when it began.
    contacts: Vec<Vec<Contact>>,
}

struct AckedWrite {
    place: Place,
    dot: Dot,
    coordinator: usize,
    homes: Vec<NodeId>,
    begun_us: u64,
    acked_us: u64,
    /// Nothing kept its coordinator from leaving hints (rule H4).
    was_hint_possible: bool,
    /// Its coordinator reached most members meanwhile.
    was_in_majority: bool,
}

/// What the world remembers in order to judge reads.
#[derive(Default)]
pub(super) struct ReadEvidence {
    open: BTreeMap<ClientToken, OpenRequest>,
    writes: Vec<AckedWrite>,
    /// How many of the writes have had their time to leave hints.
    aged_count: usize,
    last_writes: BTreeMap<BucketId, BTreeMap<String, usize>>,
    /// Recent changes with their time and member. They tell what a disk held when a read began.
    changes: VecDeque<(u64, usize, RowChange)>,
    /// The rows of each load that a disk has refused, with its time and member.
    pub(super) refused_loads: Vec<(u64, usize, LoadedRows)>,
}

impl ReadEvidence {
    pub(super) fn note_change(&mut self, now_us: u64, member: usize, change: &RowChange) {
        while (self.changes.front()).is_some_and(|(at_us, ..)| at_us + READ_US_MAX < now_us) {
            self.changes.pop_front();
        }
        self.changes.push_back((now_us, member, change.clone()));
    }

    fn was_refused(&self, member: usize, place: &Place, since_us: u64) -> bool {
        let row = place.row_key();
        let mut recent = (self.refused_loads.iter().rev()).take_while(|(at_us, ..)| *at_us >= since_us);
        let has_row = |rows: &LoadedRows, space| rows.get(space, &row).is_some();
        recent.any(|(_, of, rows)| *of == member && (has_row(rows, Space::Rows) || has_row(rows, Space::Hints)))
    }
}

impl World {
    pub(super) fn note_sloppy_request(&mut self, token: ClientToken, request: &ClientRequest) {
        let mut settings = match &request.what {
            Request::Put(put) if !matches!(put.value, PutValue::Amendment(_)) => put.settings,
            Request::Upload(upload) => upload.settings,
            Request::Get(get) => get.settings,
            Request::List(list) if list.what == Listed::Objects => list.settings,
            _ => return,
        };
        if let Request::Get(get) = &request.what {
            settings.r = get.r.unwrap_or(settings.r);
        }
        if settings.sloppy && !settings.strict && settings.id != SYSTEM_BUCKET {
            let open = OpenRequest {
                request: request.clone(),
                settings,
                begun_us: self.now_us,
                contacts: self.contacts.clone(),
            };
            self.reads.open.insert(token, open);
        }
    }

    pub(super) fn check_sloppy_answer(
        &mut self,
        monitor: &mut Monitor,
        member: usize,
        token: ClientToken,
        answer: &Answer,
    ) {
        let Some(open) = self.reads.open.remove(&token).filter(|_| monitor.judges_reads) else {
            return;
        };
        let last_writes = self.reads.last_writes.get(&open.settings.id);
        match (&open.request.what, answer) {
            (Request::Put(put), Answer::Put(outcome)) => self.note_acked(&open, &put.key.key, outcome),
            (Request::Upload(upload), Answer::Put(outcome)) => self.note_acked(&open, &upload.key.key, outcome),
            (Request::Get(get), Answer::Got(got)) => {
                let reader = self.number_of(got.coordinator).unwrap_or(member);
                let version = (get.version).or((!get.settings.versioning.has_versions()).then_some(VersionId::NULL));
                if !got.stand_ins.is_empty() {
                    let place = Place::of(&get.settings, &get.key.key, self.layout.partition_bits());
                    self.check_homes_first(
                        monitor,
                        reader,
                        &open,
                        &place.of_version(version.unwrap_or_default()),
                        got,
                    );
                }
                let shown = match version {
                    Some(version) => Shown::Version(version, got.record.clone()),
                    None => Shown::Current(got.record.clone()),
                };
                if let Some(write) = last_writes.and_then(|writes| writes.get(&get.key.key)) {
                    self.check_current(monitor, reader, &open, &self.reads.writes[*write], &shown);
                }
            }
            (Request::List(list), Answer::Page(page)) => {
                // A gateway passes on the page that it has just received.
                let sender = (0..self.members.len()).max_by_key(|peer| self.contacts[member][*peer].heard_us);
                let reader = sender.filter(|_| self.is_gateway(member)).unwrap_or(member);
                for (key, write) in last_writes.into_iter().flatten() {
                    if let Some(shown) = Shown::in_page(list, page, key) {
                        self.check_current(monitor, reader, &open, &self.reads.writes[*write], &shown);
                    }
                }
            }
            _ => {}
        }
    }

    fn note_acked(&mut self, open: &OpenRequest, key: &str, outcome: &PutOutcome) {
        let write = AckedWrite {
            place: Place::of(&open.settings, key, self.layout.partition_bits()).of_version(outcome.version),
            dot: outcome.dot,
            coordinator: self.number_of(outcome.coordinator).expect("members are machines"),
            homes: outcome.preference_list.clone(),
            begun_us: open.begun_us,
            acked_us: self.now_us,
            was_hint_possible: false,
            was_in_majority: false,
        };
        let of_bucket = self.reads.last_writes.entry(open.settings.id).or_default();
        of_bucket.insert(key.to_owned(), self.reads.writes.len());
        self.reads.writes.push(write);
    }

    /// Notes for each write whose time for hints has just ended whether it could leave them.
    pub(super) fn age_writes(&mut self) {
        while let Some(write) = self.reads.writes.get(self.reads.aged_count)
            && write.acked_us + HINTED_WITHIN_US <= self.now_us
        {
            let (from, since_us) = (write.coordinator, write.begun_us);
            let is_home = |to: usize| write.homes.contains(&self.ids[to]);
            let is_well = |to: usize| self.obstacle(from, to, since_us).is_none() && self.members[to].has_sound_disk();
            let is_plainly_away = |to: usize| {
                let contact = self.contacts[from][to];
                let is_disconnected = self.members[from].connected_to[to].is_none() && contact.connected_us < since_us;
                is_disconnected || is_home(to) && contact.heard_us < since_us
            };
            let preference_list = self.layout.new_homes(write.place.partition, N_ALL);
            let serving = || preference_list.iter().filter_map(|id| self.number_of(*id));
            let asked = || serving().filter(|to| !is_plainly_away(*to));
            let was_possible = self.members[from].adopted_us < since_us
                && is_well(from)
                && asked().filter(|to| is_home(*to)).all(is_well)
                && asked().find(|to| !is_home(*to)).is_some_and(is_well);
            let was_in_majority = 2 * serving().filter(|to| is_well(*to)).count() > preference_list.len();
            let write = &mut self.reads.writes[self.reads.aged_count];
            (write.was_hint_possible, write.was_in_majority) = (was_possible, was_in_majority);
            self.reads.aged_count += 1;
        }
    }

    /// What a member held of a place at a recent time, as a home or as a stand-in.
    fn held_at(&self, member: usize, row: &[u8], at_us: u64) -> Record {
        let mut held = Record::new();
        for space in [Space::Rows, Space::Hints] {
            let later = self
                .reads
                .changes
                .iter()
                .rev()
                .take_while(|(changed_us, ..)| *changed_us >= at_us);
            let first = later
                .filter(|(_, of, change)| *of == member && change.space == space && change.key == row)
                .last();
            let stored = || self.members[member].disk.store.get(space, row).ok().flatten();
            let record = match first {
                Some((.., change)) => change.before.as_ref().and_then(|row| Some(decode_row(row).ok()?.1)),
                None if space == Space::Rows => stored().and_then(|row| Some(decode_row(row).ok()?.1)),
                None => stored().and_then(|row| Some(decode_hint(row).ok()?.record)),
            };
            held.merge(&record.unwrap_or_default());
        }
        held
    }

    /// The homes of a place by the layout that a member has, and how many of them a read needs.
    fn read_quorum(&self, reader: usize, settings: BucketSettings, place: &Place) -> (Vec<usize>, usize) {
        let layout = self.members[reader].layout.as_ref().unwrap_or(&self.layout);
        let homes = layout.homes(place.partition, settings.copies());
        let homes: Vec<usize> = homes.filter_map(|home| self.number_of(home)).collect();
        let r = usize::from(settings.r.min(layout.settled_settings(settings).r));
        let r = r.min(layout.new_homes(place.partition, settings.copies()).len());
        (homes, r)
    }

    fn check_homes_first(
        &self,
        monitor: &mut Monitor,
        reader: usize,
        read: &OpenRequest,
        place: &Place,
        got: &GetOutcome,
    ) {
        let (mut homes, r) = self.read_quorum(reader, read.settings, place);
        let count = homes.len();
        homes.retain(|home| got.clocks.iter().all(|(node, _)| *node != self.ids[*home]));
        if count - homes.len() >= r {
            return;
        }
        for home in homes {
            let excuse = match self.obstacle(reader, home, read.begun_us) {
                Some(Obstacle::Unreachable) => continue,
                Some(Obstacle::StillHeldDown) => Some(Exemption::HomeStillHeldDown),
                Some(Obstacle::Abstaining) => Some(Exemption::HomeAbstained),
                _ if self.is_unreadable(home, place, read.begun_us) => Some(Exemption::HomeCopyUnreadable),
                _ if self.members[reader].adopted_us >= read.begun_us => Some(Exemption::HomesChangedDuringRead),
                Some(Obstacle::Delayed) | None => None,
            };
            let (id, key) = (read.request.request, &place.key);
            let what = format!("n{reader} answers {id} of {key:?} by a stand-in, without its home n{home}");
            monitor.report_unless(self.now_us, Promise::HomesFirst, Some(what), excuse);
        }
    }

    /// Whether a member's disk has refused to load this key since then, or rows of its shard have rotted on it.
    fn is_unreadable(&self, member: usize, place: &Place, since_us: u64) -> bool {
        self.reads.was_refused(member, place, since_us) || self.members[member].disk.has_rotted(place)
    }

    fn check_current(
        &self,
        monitor: &mut Monitor,
        reader: usize,
        read: &OpenRequest,
        write: &AckedWrite,
        shown: &Shown,
    ) {
        let members = || {
            self.present()
                .into_iter()
                .filter(|member| !self.members[*member].is_old_copy)
        };
        let merged = || {
            let (mut merged, row) = (Record::new(), write.place.row_key());
            for member in members() {
                merged.merge(&self.held_at(member, &row, u64::MAX));
            }
            merged
        };
        if write.acked_us >= read.begun_us || !shown.lacks(write.place.version, write.dot, merged) {
            return;
        }
        let row = write.place.row_key();
        let holds = |member: &usize| self.held_at(*member, &row, read.begun_us).find(write.dot).is_some();
        let holders: Vec<usize> = members().filter(holds).collect();
        let obstacles = Vec::from_iter(
            holders
                .iter()
                .map(|holder| (holder, self.obstacle(reader, *holder, read.begun_us))),
        );
        let what = format!(
            "n{reader} answers the {} {} of {} us without {} of {:?}, acknowledged at {} us; homes and R are {:?}, holders {obstacles:?}",
            if matches!(read.request.what, Request::Get(_)) {
                "get"
            } else {
                "listing"
            },
            read.request.request,
            read.begun_us,
            name(write.dot),
            write.place.key,
            write.acked_us,
            self.read_quorum(reader, read.settings, &write.place),
        );
        let excuse = self.excuse_for_missing(reader, read, write, &holders);
        let excuse =
            excuse.filter(|excuse| *excuse != Exemption::ThirdCopyNotMade || !self.lacks_older_hint(write, shown));
        monitor.report_unless(self.now_us, Promise::ReadsCurrent, Some(what), excuse);
    }

    /// Whether a read also lacks an earlier round of the key, whose hint was possible and is on no disk. The last write of
    /// a busy key is always too young to demand its hint. Records never forget rounds (rule C7), so their context tells.
    fn lacks_older_hint(&self, last: &AckedWrite, shown: &Shown) -> bool {
        let Shown::Version(_, record) = shown else { return false };
        let row = last.place.row_key();
        let may_explain = |write: &AckedWrite, member: usize| {
            self.has_lost_data(member, &write.place)
                || !write.homes.contains(&self.ids[member])
                    && self.held_at(member, &row, u64::MAX).context().covers(write.dot)
        };
        let mut rounds =
            (self.reads.writes.iter()).filter(|write| write.place == last.place && write.dot.actor == ROUND_ACTOR);
        rounds.any(|write| {
            write.was_hint_possible
                && !record.context().covers(write.dot)
                && !(0..self.members.len()).any(|member| may_explain(write, member))
        })
    }

    fn has_lost_data(&self, member: usize, place: &Place) -> bool {
        let of = &self.members[member];
        of.is_disk_lost || of.was_removed || of.disk.has_rotted(place)
    }

    fn excuse_for_missing(
        &self,
        reader: usize,
        read: &OpenRequest,
        write: &AckedWrite,
        holders: &[usize],
    ) -> Option<Exemption> {
        let (homes, r) = self.read_quorum(reader, read.settings, &write.place);
        let outdated = Vec::from_iter(homes.iter().copied().filter(|home| !holders.contains(home)));
        let are_silent = holders
            .iter()
            .all(|holder| self.is_silent(reader, *holder, read, &write.place));
        let mut stand_ins = holders.iter().filter(|holder| !homes.contains(holder));
        if outdated.len() >= r {
            if are_silent {
                return Some(Exemption::AllHoldersSilent);
            }
            // A reader that has seen a home return does not wait for gossip.
            let has_returned = |home: &usize| {
                (write.acked_us..read.begun_us).contains(&self.contacts[reader][*home].connected_us)
                    && self.members[reader].connected_to[*home].is_some()
            };
            let news_us = read.begun_us.saturating_sub(GOSSIPED_WITHIN_US);
            let is_known = |holder: &usize| {
                *holder == reader || write.acked_us < news_us && self.obstacle(reader, *holder, news_us).is_none()
            };
            let is_warned = outdated.iter().any(has_returned) || stand_ins.any(is_known);
            return (!is_warned).then_some(Exemption::HintsNotYetGossiped);
        }
        let is_heard = |peer: &usize| {
            *peer == reader
                || self.contacts[reader][*peer].heard_us >= read.begun_us
                || self.obstacle(reader, *peer, read.begun_us).is_none()
        };
        let heard = Vec::from_iter((0..self.members.len()).filter(is_heard));
        let layout = self.members[reader].layout.as_ref().unwrap_or(&self.layout);
        let has_hint = |peer: &usize| !homes.contains(peer) && self.has_had_hint(*peer, &write.place, read.begun_us);
        let has_lost_copy = |member: usize| self.has_lost_data(member, &write.place) && !holders.contains(&member);
        if !are_silent {
            None
        } else if matches!(read.request.what, Request::Get(_)) && heard.iter().any(has_hint) {
            Some(Exemption::OlderHintServed)
        } else if !homes.iter().any(is_heard) {
            None
        } else if layout
            .serving()
            .all(|one| layout.serving().all(|other| one.host == other.host))
        {
            Some(Exemption::SingleMachineServes)
        } else if 2 * heard.len() < layout.serving().count() {
            None
        } else if stand_ins.next().is_some() {
            let have_died = holders.iter().all(|holder| self.members[*holder].is_down());
            (!have_died || !write.was_in_majority).then_some(Exemption::HintsBeyondPartition)
        } else if write.was_hint_possible {
            (0..self.members.len())
                .any(has_lost_copy)
                .then_some(Exemption::ThirdCopyLost)
        } else {
            Some(Exemption::ThirdCopyNotMade)
        }
    }

    /// Whether a member has held a hint for any version of a key since then.
    fn has_had_hint(&self, member: usize, place: &Place, since_us: u64) -> bool {
        let recent = self
            .reads
            .changes
            .iter()
            .rev()
            .take_while(|(at_us, ..)| *at_us >= since_us);
        let changed = recent.filter(|(_, of, change)| *of == member && change.space == Space::Hints);
        let stored = self.members[member].disk.store.rows(Space::Hints).map(|(row, _)| row);
        let mut rows = stored.chain(changed.map(|(.., change)| change.key.as_slice()));
        rows.any(|row| Place::parse(row).is_some_and(|(hinted, _)| hinted.of_key() == place.of_key()))
    }

    /// Whether a holder was down or unable to answer, or a fault kept it silent for as long as a read must wait.
    fn is_silent(&self, reader: usize, holder: usize, read: &OpenRequest, place: &Place) -> bool {
        let heard_us = read.contacts[reader][holder].heard_us;
        let patience_us = SILENT_US.min(u64::from(read.request.deadline_ms) * 1_000 / 2);
        let has_waited = heard_us + SILENT_US <= self.now_us || read.begun_us + patience_us <= self.now_us;
        match self.obstacle(reader, holder, read.begun_us) {
            Some(Obstacle::Delayed) | None => {
                has_waited && self.delayed_until_us(reader, holder) >= heard_us
                    || self.is_unreadable(holder, place, read.begun_us)
            }
            Some(_) => true,
        }
    }
}

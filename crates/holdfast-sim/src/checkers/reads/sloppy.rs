//! Judges the reads of buckets with stand-ins by what the disks held, and by whom their coordinator could reach.
//!
//! A read that lacks an acknowledged write needs one of the exceptions in `docs/use/consistency.md`, "Reads during
//! failures". A read that asks a stand-in needs a reason for each home that it has left out (rule Q3).

use std::collections::{BTreeMap, VecDeque};

use holdfast_core::layout::Layout;
use holdfast_core::types::bucket::{BucketSettings, Copies};
use holdfast_core::types::content::AmendedHeader;
use holdfast_core::types::context::Context;
use holdfast_core::types::ids::{BucketId, Dot, NodeId, RequestId, SYSTEM_BUCKET, VersionId};
use holdfast_core::types::place::Place;
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::format::hint::decode_hint;
use holdfast_core::wire::format::record::decode_row;
use holdfast_core::wire::request::{Answer, ClientRequest, GetOutcome, Listed, PutOutcome, PutValue, Request};
use holdfast_store::LoadedRows;

use crate::checkers::reads::current::Shown;
use crate::exemptions::Exemption;
use crate::monitor::Monitor;
use crate::observation::RowChange;
use crate::promise::Promise;
use crate::trace_text::name;
use crate::truth::n_of_any;
use crate::world::World;
use crate::world::reach::{Contact, Obstacle};

/// A write has its hints this long after its acknowledgement.
const HINTED_WITHIN_US: u64 = 1_000_000;
/// A read may do without a member that has been silent for this long.
const SILENT_US: u64 = 2_000_000;
/// So many stand-ins are tried in that time (rule H4).
const STAND_INS_TRIED: usize = 3;
/// The "few seconds" in which gossip reports hints. Gossip picks its receivers at random and guarantees no such bound, but
/// each member exchanges two datagrams a second, and simulated clusters are small.
const GOSSIPED_WITHIN_US: u64 = 5_000_000;
/// No read lasts this long, even if its coordinator is frozen meanwhile.
const READ_US_MAX: u64 = 60_000_000;

pub(crate) struct OpenRequest {
    pub(crate) request: ClientRequest,
    pub(crate) settings: BucketSettings,
    pub(crate) begun_us: u64,
    /// [`World::contacts`] when it began.
    contacts: Vec<Vec<Contact>>,
    /// The links that were cut when the request began, by sender and receiver.
    cut_links: Vec<(usize, usize)>,
    /// The running members that did not know the bucket when it began.
    unaware: Vec<usize>,
}

struct AckedWrite {
    place: Place,
    dot: Dot,
    request: RequestId,
    /// What it has replaced.
    context: Context,
    is_object: bool,
    coordinator: usize,
    copies: Copies,
    begun_us: u64,
    acked_us: u64,
    /// What kept its coordinator from leaving hints (rule H4).
    hindrance: Option<Exemption>,
    /// The members that the write's coordinator could reach from its start until a second after its acknowledgement.
    reached: Vec<usize>,
}

impl AckedWrite {
    /// Why its hints need not have existed when a read began.
    fn excuse_for_no_hint(&self, read: &OpenRequest) -> Option<Exemption> {
        let is_young = read.begun_us < self.acked_us + HINTED_WITHIN_US;
        is_young.then_some(Exemption::ThirdCopyNotMade).or(self.hindrance)
    }

    /// A simulated client retries with the settings of its first attempt, which may predate versioning and this write. A
    /// front end reads the bucket anew for each request (rule B4).
    fn is_visible_with(&self, settings: BucketSettings) -> bool {
        self.place.version.is_null() || settings.versioning.has_versions()
    }
}

/// What the world remembers in order to judge reads.
#[derive(Default)]
pub(crate) struct ReadEvidence {
    open: BTreeMap<ClientToken, OpenRequest>,
    writes: Vec<AckedWrite>,
    /// How many of the writes have had their time to leave hints.
    aged_count: usize,
    /// The indices of the writes of each key, oldest first.
    by_key: BTreeMap<BucketId, BTreeMap<String, Vec<usize>>>,
    /// Recent changes with their time and member. They tell what a disk held when a read began.
    pub(crate) changes: VecDeque<(u64, usize, RowChange)>,
    /// The rows of each load that a disk has refused, with its time and member.
    pub(crate) refused_loads: Vec<(u64, usize, LoadedRows)>,
}

impl ReadEvidence {
    pub(crate) fn note_change(&mut self, now_us: u64, member: usize, change: &RowChange) {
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

pub(crate) fn is_one_machine(layout: &Layout) -> bool {
    (layout.serving()).all(|one| layout.serving().all(|other| one.host == other.host))
}

impl World {
    pub(crate) fn note_sloppy_request(&mut self, token: ClientToken, request: &ClientRequest) {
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
            let count = self.members.len();
            let links = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
            let open = OpenRequest {
                cut_links: links.filter(|(from, to)| self.network.is_cut(*from, *to)).collect(),
                request: request.clone(),
                settings,
                begun_us: self.now_us,
                contacts: self.contacts.clone(),
                unaware: Vec::from_iter((0..self.members.len()).filter(|of| self.lacks_bucket(*of, settings.id))),
            };
            self.reads.open.insert(token, open);
        }
    }

    pub(crate) fn check_sloppy_answer(
        &mut self,
        monitor: &mut Monitor,
        member: usize,
        token: ClientToken,
        answer: &Answer,
    ) {
        let Some(open) = self.reads.open.remove(&token).filter(|_| monitor.judges_reads) else {
            return;
        };
        let by_key = self.reads.by_key.get(&open.settings.id);
        match (&open.request.what, answer) {
            (Request::Put(put), Answer::Put(outcome)) => self.note_acked(&open, &put.key.key, outcome),
            (Request::Upload(upload), Answer::Put(outcome)) => self.note_acked(&open, &upload.key.key, outcome),
            (Request::Get(get), Answer::Got(got)) => {
                let reader = self.number_of(got.coordinator).unwrap_or(member);
                let version = (get.version).or((!get.settings.versioning.has_versions()).then_some(VersionId::NULL));
                if !got.stand_ins.is_empty() {
                    let place = Place::of(&get.settings, &get.key.key, self.layout.partition_bits());
                    let place = place.of_version(version.unwrap_or_default());
                    self.check_homes_first(monitor, reader, &open, &place, got);
                    self.check_absence_proven(monitor, reader, &open, &place, got);
                }
                if let Some(version) = version {
                    let place = Place::of(&get.settings, &get.key.key, self.layout.partition_bits());
                    self.check_holders_asked(monitor, reader, &open, &place.of_version(version), got);
                } else {
                    monitor.decline(
                        Promise::HintsRead,
                        "a get of the current version does not name all that it has read",
                    );
                }
                let shown = match version {
                    Some(version) => Shown::Version(version, got.record.clone()),
                    None => Shown::Current(got.record.clone()),
                };
                if let Some(writes) = by_key.and_then(|keys| keys.get(&get.key.key)) {
                    self.check_key(monitor, reader, &open, writes, &shown);
                }
            }
            (Request::List(list), Answer::Page(page)) => {
                // A gateway passes on the page that it has just received.
                let sender = (0..self.members.len()).max_by_key(|peer| self.contacts[member][*peer].heard_us);
                let reader = sender.filter(|_| self.is_gateway(member)).unwrap_or(member);
                for (key, writes) in by_key.into_iter().flatten() {
                    if let Some(shown) = Shown::in_page(list, page, key) {
                        self.check_key(monitor, reader, &open, writes, &shown);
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
            copies: open.settings.copies(),
            begun_us: open.begun_us,
            acked_us: self.now_us,
            request: open.request.request,
            context: outcome.context.clone(),
            is_object: !matches!(&open.request.what, Request::Put(put) if !matches!(put.value, PutValue::Object { .. })),
            hindrance: None,
            reached: Vec::new(),
        };
        let of_bucket = self.reads.by_key.entry(open.settings.id).or_default();
        of_bucket
            .entry(key.to_owned())
            .or_default()
            .push(self.reads.writes.len());
        self.reads.writes.push(write);
    }

    /// Notes for each write whose time for hints has just ended whether it could leave them.
    pub(crate) fn age_writes(&mut self) {
        while let Some(write) = self.reads.writes.get(self.reads.aged_count)
            && write.acked_us + HINTED_WITHIN_US <= self.now_us
        {
            let is_reached = |to: &usize| {
                let obstacle = self.obstacle(write.coordinator, *to, write.begun_us);
                !matches!(obstacle, Some(Obstacle::Unreachable | Obstacle::StillHeldDown))
            };
            let aged = (
                self.hindrance_of(write),
                (0..self.members.len()).filter(is_reached).collect(),
            );
            let write = &mut self.reads.writes[self.reads.aged_count];
            (write.hindrance, write.reached) = aged;
            self.reads.aged_count += 1;
        }
    }

    /// No fault of the third home is a hindrance, because the coordinator does not wait for that home.
    fn hindrance_of(&self, write: &AckedWrite) -> Option<Exemption> {
        let (from, since_us, partition) = (write.coordinator, write.begun_us, write.place.partition);
        let of = &self.members[from];
        if !of.is_up() || of.is_disk_hung || of.up_since_us.max(of.paused_until_us) > since_us {
            return Some(Exemption::ThirdCopyNotMade);
        }
        let layout = of.layout.as_ref().unwrap_or(&self.layout);
        let others = (layout.serving()).filter(|member| !layout.is_home(member.id, partition, write.copies));
        let may_be_tried = |to: &usize| {
            *to == from || of.connected_to[*to].is_some() || self.contacts[from][*to].connected_us >= since_us
        };
        let (sound, faulty): (Vec<_>, Vec<_>) = (others
            .filter_map(|member| self.number_of(member.id))
            .filter(may_be_tried))
        .partition(|to| self.obstacle(from, *to, since_us).is_none() && self.members[*to].has_sound_disk());
        let tried = faulty
            .iter()
            .filter(|to| **to == from || self.contacts[from][**to].hinted_us >= since_us);
        (sound.is_empty() || tried.count() >= STAND_INS_TRIED).then_some(Exemption::NoSoundStandIn)
    }

    /// What a member held of a place at a recent time, as a home or as a stand-in.
    fn held_at(&self, member: usize, row: &[u8], at_us: u64) -> Record {
        self.held_in(&[Space::Rows, Space::Hints], member, row, at_us)
    }

    fn held_in(&self, spaces: &[Space], member: usize, row: &[u8], at_us: u64) -> Record {
        let mut held = Record::new();
        for space in spaces.iter().copied() {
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
    pub(crate) fn read_quorum(&self, reader: usize, settings: BucketSettings, place: &Place) -> (Vec<usize>, usize) {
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
            return monitor.kept(Promise::HomesFirst);
        }
        for home in homes {
            let has_abstained = self.contacts[reader][home].abstained_us >= Some(read.begun_us);
            let excuse = match self.obstacle(reader, home, read.begun_us) {
                Some(Obstacle::Unreachable) => {
                    monitor.kept(Promise::HomesFirst);
                    continue;
                }
                Some(Obstacle::StillHeldDown) => Some(Exemption::HomeStillHeldDown),
                Some(Obstacle::Abstaining) => Some(Exemption::HomeAbstained),
                _ if self.is_unreadable(home, place, read.begun_us) => Some(Exemption::HomeCopyUnreadable),
                _ if self.members[reader].adopted_us >= read.begun_us => Some(Exemption::HomesChangedDuringRead),
                _ if has_abstained && self.is_role_unknown(home, place, read) => Some(Exemption::HomeRoleUnknown),
                Some(Obstacle::Delayed) | None => None,
            };
            let (id, key) = (read.request.request, &place.key);
            let what = format!("n{reader} answers {id} of {key:?} by a stand-in, without its home n{home}");
            monitor.report_unless(self.now_us, Promise::HomesFirst, Some(what), excuse);
        }
    }

    fn lacks_bucket(&self, member: usize, bucket: BucketId) -> bool {
        (self.node_of(member)).is_some_and(|node| n_of_any(&node.registry(), bucket).is_none())
    }

    /// Whether a member has had both a row and a hint of a place during a read, and did not know the bucket. Without
    /// its N the member cannot tell which of the two is meant, so it abstains (rule B8).
    fn is_role_unknown(&self, member: usize, place: &Place, read: &OpenRequest) -> bool {
        let row = place.row_key();
        let has_had = |space: Space| {
            let mut recent = (self.reads.changes.iter().rev()).take_while(|(at_us, ..)| *at_us >= read.begun_us);
            matches!(self.members[member].disk.store.get(space, &row), Ok(Some(_)))
                || recent.any(|(_, of, change)| *of == member && change.space == space && change.key == row)
        };
        (read.unaware.contains(&member) || self.lacks_bucket(member, place.bucket))
            && has_had(Space::Rows)
            && has_had(Space::Hints)
    }

    /// Whether a member's disk has refused to load this key since then, or rows of its shard have rotted on it.
    pub(crate) fn is_unreadable(&self, member: usize, place: &Place, since_us: u64) -> bool {
        self.reads.was_refused(member, place, since_us) || self.members[member].disk.has_rotted(place)
    }

    /// Judges a read by the last write that was acknowledged before it began. That of a busy key is always too young to
    /// demand its hints, so a read that lacks it is also judged by the last write that must have them.
    fn check_key(&self, monitor: &mut Monitor, reader: usize, read: &OpenRequest, writes: &[usize], shown: &Shown) {
        let newest_first = writes.iter().rev().map(|at| &self.reads.writes[*at]);
        let mut owed = newest_first.filter(|write| write.acked_us < read.begun_us);
        let is_missing = |write: &&AckedWrite| self.is_missing(read, write, shown);
        let Some(last) = owed.next() else { return };
        if !last.is_visible_with(read.settings) {
            return monitor.decline(Promise::ReadsCurrent, "the settings of the read predate versioning");
        } else if !is_missing(&last) {
            return monitor.kept(Promise::ReadsCurrent);
        }
        self.report_missing(monitor, reader, read, last);
        if last.excuse_for_no_hint(read).is_some()
            && let Some(older) = owed
                .find(|write| write.excuse_for_no_hint(read).is_none())
                .filter(is_missing)
        {
            self.report_missing(monitor, reader, read, older);
        }
    }

    /// The members whose disks count. What an old copy holds may rightly be gone.
    pub(crate) fn current_disks(&self) -> impl Iterator<Item = usize> {
        self.present()
            .into_iter()
            .filter(|member| !self.members[*member].is_old_copy)
    }

    /// The members that had a write, or what has replaced it, when a read began.
    fn holders_of(&self, read: &OpenRequest, write: &AckedWrite) -> Vec<usize> {
        let row = write.place.row_key();
        let holds = |member: &usize| self.held_at(*member, &row, read.begun_us).context().covers(write.dot);
        self.current_disks().filter(holds).collect()
    }

    fn is_missing(&self, read: &OpenRequest, write: &AckedWrite, shown: &Shown) -> bool {
        let version = write.place.version;
        if !write.is_visible_with(read.settings) {
            return false;
        }
        let merged = || {
            let (mut merged, row) = (Record::new(), write.place.row_key());
            for member in self.current_disks() {
                merged.merge(&self.held_at(member, &row, u64::MAX));
            }
            merged
        };
        let is_outdated = version.is_null() && shown.has_replaced_value(write.request, write.dot, &write.context)
            || write.is_object && shown.is_empty(version) && !self.may_be_deleted(write, &merged(), read.begun_us);
        is_outdated && !self.holders_of(read, write).is_empty() || shown.lacks(version, write.dot, merged)
    }

    /// Whether any disk has held a deletion or a marker since then that can hide a write. `stored` is the record of its
    /// version on all disks together.
    fn may_be_deleted(&self, write: &AckedWrite, stored: &Record, since_us: u64) -> bool {
        // No retry or second fan-out lifts a version that a round has locked or found (rules V2, V7; "What is not promised").
        let is_held_by_round =
            |own: &Sibling| own.content.is_amended(AmendedHeader::Lock) || own.content.revision.is_found;
        let kept = stored
            .find_request(write.request)
            .filter(|own| !write.place.version.is_null() && is_held_by_round(own));
        let tick = kept.map_or(write.dot.tick, |own| own.dot.tick.min(write.dot.tick));
        let key = write.place.of_key();
        let is_of_key = |row: &[u8]| Place::parse(row).is_some_and(|(place, _)| place.of_key() == key);
        let hides = |record: Record| {
            let mut deletions = record.siblings().iter().filter(|sibling| sibling.content.is_deletion());
            if record.version() == write.place.version {
                deletions.any(|deletion| !record.version().is_null() || !write.context.covers(deletion.dot))
            } else {
                deletions.any(|deletion| deletion.content.is_marker() && deletion.dot.tick >= tick)
            }
        };
        let recent = (self.reads.changes.iter().rev()).take_while(|(at_us, ..)| *at_us >= since_us);
        let replaced = recent.filter(|(.., change)| is_of_key(&change.key));
        let holds_one = |member: usize| {
            let rows = [Space::Rows, Space::Hints].map(|space| self.members[member].disk.store.rows(space));
            (rows.into_iter().flatten()).any(|(row, _)| is_of_key(row) && hides(self.held_at(member, row, u64::MAX)))
        };
        replaced
            .filter_map(|(.., change)| Some(decode_row(change.before.as_ref()?).ok()?.1))
            .any(hides)
            || (0..self.members.len()).any(holds_one)
    }

    fn report_missing(&self, monitor: &mut Monitor, reader: usize, read: &OpenRequest, write: &AckedWrite) {
        let holders = self.holders_of(read, write);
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
        monitor.report_unless(self.now_us, Promise::ReadsCurrent, Some(what), excuse);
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
        // A former home may still have its row, but no read asks it. It is left out only if a hint owes the write to an
        // outdated home, so a layout that has settled without a handover gets no excuse from this.
        let row = write.place.row_key();
        let is_stand_in = |holder: &usize| {
            let hinted = self.held_in(&[Space::Hints], *holder, &row, read.begun_us);
            hinted.context().covers(write.dot)
        };
        let outdated_ids = Vec::from_iter(outdated.iter().map(|home| self.ids[*home]));
        let is_owed = (holders.iter().filter(|holder| is_stand_in(holder)))
            .any(|holder| self.has_had_hint(*holder, &write.place, &outdated_ids, read.begun_us));
        let is_asked = |holder: &usize| !is_owed || homes.contains(holder) || is_stand_in(holder);
        let is_silent = |holder: &usize| self.is_silent(reader, *holder, read, &write.place);
        let are_silent = holders.iter().all(is_silent);
        let mut stand_ins = holders.iter().filter(|holder| !homes.contains(holder));
        if outdated.len() >= r {
            if holders.iter().filter(|holder| is_asked(holder)).all(is_silent) {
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
        let old_homes = Vec::from_iter(layout.old_homes(write.place.partition, write.copies));
        let absent = homes.iter().filter(|home| holders.contains(home) || !is_heard(home));
        let absent = Vec::from_iter(absent.map(|home| self.ids[*home]));
        let has_hint = |peer: &usize| {
            !old_homes.contains(&self.ids[*peer]) && self.has_had_hint(*peer, &write.place, &absent, read.begun_us)
        };
        let has_lost_copy = |member: usize| self.has_lost_data(member, &write.place) && !holders.contains(&member);
        if !are_silent {
            None
        } else if matches!(read.request.what, Request::Get(_)) && heard.iter().any(has_hint) {
            Some(Exemption::OlderHintServed)
        } else if !homes.iter().any(is_heard) {
            None
        } else if is_one_machine(layout) {
            Some(Exemption::SingleMachineServes)
        } else if self.are_less_than_half(layout, &heard) {
            None
        } else if stand_ins.next().is_none() {
            let is_lost = (0..self.members.len()).any(has_lost_copy);
            write
                .excuse_for_no_hint(read)
                .or(is_lost.then_some(Exemption::ThirdCopyLost))
        } else {
            // A peer reports only its own hints. Just after a split, its gossip about other holders has not arrived.
            let has_returned = |peer: &usize| {
                let before = read.contacts[reader][*peer];
                read.cut_links.contains(&(reader, *peer))
                    && before.cut_us.max(before.heard_us) < write.begun_us
                    && !self.network.is_cut(reader, *peer)
                    && self.now_us < self.contacts[reader][*peer].cut_us + GOSSIPED_WITHIN_US
            };
            let was_cut_off = (heard.iter())
                .all(|peer| holders.contains(peer) || !write.reached.contains(peer) || has_returned(peer));
            was_cut_off.then_some(Exemption::HintsBeyondPartition)
        }
    }

    /// Beside a witness the voters count, because one server may have most of the members (rule W4).
    fn are_less_than_half(&self, layout: &Layout, members: &[usize]) -> bool {
        if layout.old_witness().is_none() {
            return 2 * members.len() < layout.serving().count();
        }
        let is_among = |voter: &NodeId| members.iter().any(|member| self.ids[*member] == *voter);
        2 * layout.voters().filter(is_among).count() < layout.voters().count()
    }

    /// Whether a member has owed one of these homes a hint for any version of a key since then.
    pub(crate) fn has_had_hint(&self, member: usize, place: &Place, homes: &[NodeId], since_us: u64) -> bool {
        let recent = self
            .reads
            .changes
            .iter()
            .rev()
            .take_while(|(at_us, ..)| *at_us >= since_us);
        let has_home = |owed: &[NodeId]| owed.iter().any(|home| homes.contains(home));
        let changed = recent.filter(|(_, of, change)| *of == member && has_home(&change.settled_homes));
        let stored = (self.members[member].disk.store.rows(Space::Hints))
            .filter(|(_, hint)| decode_hint(hint).is_ok_and(|hint| has_home(&hint.owed)))
            .map(|(row, _)| row);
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

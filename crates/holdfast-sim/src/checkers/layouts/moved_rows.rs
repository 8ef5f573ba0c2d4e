//! *A row leaves a disk only after all homes have synced it, and a member acknowledges only rows that it has synced* (rules
//! D9, G3, L5).
//!
//! That holds for a former home's rows and for tombstones alike, and for records, versions, uploads and parts. A disk *has
//! had* a row if a merge would add nothing to its synced row, or to one that it has removed since.

use std::collections::BTreeMap;

use bytes::Bytes;
use holdfast_core::layout::LayoutStamp;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::paxos::AcceptorState;
use holdfast_core::types::place::Place;
use holdfast_core::types::quorum::majority;
use holdfast_core::types::record::Record;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::format::record::decode_row;
use holdfast_core::wire::format::rows::{decode, decode_part, decode_upload};
use holdfast_core::wire::layout_message::LayoutRequest;
use holdfast_core::wire::message::{Message, MultipartRow};
use holdfast_core::wire::request::{self, Answer, ClientRequest, UploadState, UploadStep};

use crate::checkers::garbage::forgotten::upload_key_of;
use crate::checkers::layouts::fences::Arrivals;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::world::disk_history::RowWrite;
use crate::world::{RecordingDisk, World};

/// A client's step of an upload that writes one row.
#[derive(Debug)]
struct AskedUpload {
    settings: BucketSettings,
    place: Place,
    space: Space,
    key: Vec<u8>,
    /// The oldest layout that a member had when the request arrived.
    since: LayoutStamp,
}

#[derive(Debug, Default)]
pub struct AskedUploads(BTreeMap<ClientToken, AskedUpload>);

fn is_closed(upload: &[u8]) -> bool {
    decode_upload(upload).is_ok_and(|row| row.info.state != UploadState::Open)
}

fn covers_record(own: &[u8], theirs: &Record) -> bool {
    decode_row(own).is_ok_and(|(_, mut own)| !own.merge(theirs))
}

/// Whether a merge of their row would add nothing to the own one.
fn covers(space: Space, own: &[u8], theirs: &[u8]) -> bool {
    let state = |row| decode_upload(row).ok().map(|row| row.info.state);
    let stamp = |row| decode_part(row).ok().map(|row| row.stamp);
    let votes = |row| decode::<AcceptorState>("register", row).ok();
    own == theirs
        || match space {
            Space::Rows => decode_row(theirs).is_ok_and(|(_, theirs)| covers_record(own, &theirs)),
            Space::Uploads => state(own) >= state(theirs),
            Space::Parts => stamp(own) >= stamp(theirs),
            // A register that is marked as damaged casts no vote (rule C6).
            _ => votes(own).zip(votes(theirs)).is_none_or(|(own, theirs)| {
                own.promised >= theirs.promised && own.accepted >= theirs.accepted && own.committed >= theirs.committed
            }),
        }
}

/// The synced value of a row, and those that the disk has removed.
fn values<'a>(disk: &'a RecordingDisk, space: Space, key: &[u8]) -> impl Iterator<Item = &'a Bytes> + use<'a> {
    (disk.store.synced_row(space, key).into_iter()).chain(disk.history.removed_values(space, key))
}

/// Whether a disk has had a row. The parts of a closed upload are of no use.
pub(crate) fn has_had(disk: &RecordingDisk, space: Space, key: &[u8], theirs: &[u8]) -> bool {
    values(disk, space, key).any(|own| covers(space, own, theirs))
        || space == Space::Parts && values(disk, Space::Uploads, upload_key_of(key)).any(|own| is_closed(own))
}

impl World {
    /// Whether damage has touched the rows of a key on any disk. Only what is intact of them can move (rule U2).
    pub(crate) fn has_rotted_anywhere(&self, place: &Place) -> bool {
        self.members.iter().any(|of| of.disk.has_rotted(place))
    }

    /// Checks a record, an upload or a part that a member has just removed.
    pub(crate) fn check_removed_row(&self, monitor: &mut Monitor, member: usize, write: &RowWrite) {
        let (Some(node), Some((place, _))) = (self.node_of(member), Place::parse(&write.key)) else {
            return;
        };
        let (Some(row), Some(settings)) = (&write.before, self.live_bucket(member, place.bucket)) else {
            return monitor.decline(
                Promise::RowsOutlived,
                "the row is unreadable, or its bucket is unknown or deleted",
            );
        };
        let (of, layout) = (&self.members[member], node.layout());
        let homes = Vec::from_iter(layout.homes(place.partition, settings.copies()));
        let is_over = || match write.space {
            Space::Rows => decode_row(row).is_ok_and(|(_, record)| record.is_tombstone()),
            Space::Uploads => is_closed(row),
            _ => values(&of.disk, Space::Uploads, upload_key_of(&write.key)).any(|upload| is_closed(upload)),
        };
        let others = homes
            .iter()
            .filter_map(|home| self.number_of(*home))
            .filter(|home| *home != member);
        let lacking =
            Vec::from_iter(others.filter(|home| !has_had(&self.members[*home].disk, write.space, &write.key, row)));
        let has_kept_disk = |home: &&usize| !self.members[**home].is_disk_lost && !self.members[**home].has_left;
        let why = match lacking.iter().find(has_kept_disk) {
            _ if layout.is_joint() && of.disk.stamp == Some(layout.stamp()) => Some("the layout is joint".into()),
            _ if homes.contains(&of.id) && !is_over() => Some("it is a home, and the row is no tombstone".into()),
            _ if lacking.is_empty() => None,
            Some(home) if !self.has_rotted_anywhere(&place) => Some(format!("the home n{home} has never synced it")),
            _ => return monitor.decline(Promise::RowsOutlived, "a disk has lost rows of the key"),
        };
        let found = why.map(|why| {
            format!(
                "n{member} removes a row of {:?} of {:?}, but {why}",
                write.space, place.key
            )
        });
        monitor.report(self.now_us, Promise::RowsOutlived, found);
    }

    pub(crate) fn is_part_of_closed_upload(&self, member: usize, row: &MultipartRow) -> bool {
        let upload = || {
            self.members[member]
                .disk
                .store
                .get(Space::Uploads, upload_key_of(&row.key))
        };
        row.space == Space::Parts && upload().is_ok_and(|upload| upload.is_some_and(|upload| is_closed(&upload)))
    }

    /// Checks a member that acknowledges rows of uploads, or the rows of a former home.
    pub(crate) fn check_row_claim(&self, monitor: &mut Monitor, member: usize, request: &Arrivals, reply: &Message) {
        let disk = &self.members[member].disk;
        let (records, multipart) = match (request.messages.first(), reply) {
            (Some(Message::WriteMultipart { rows, .. }), _) => (&[][..], rows),
            (Some(Message::Write(write)), Message::WriteReply { .. })
                if write.stands_for.is_empty() && !write.multipart.is_empty() =>
            {
                (&[][..], &write.multipart)
            }
            (Some(Message::Layout { ask, .. }), _) => match &**ask {
                LayoutRequest::Merge(moved) => (&moved.records[..], &moved.multipart),
                _ => return,
            },
            _ => return,
        };
        if request.messages.len() > 1 {
            return monitor.decline(Promise::ClaimsSynced, "the request has changed between its arrivals");
        }
        let unsynced = records.iter().find(|(place, copy)| {
            !values(disk, Space::Rows, &place.row_key()).any(|own| covers_record(own, &copy.record))
                && !self.has_rotted_anywhere(place)
        });
        let is_unsynced =
            |row: &&MultipartRow| !values(disk, row.space, &row.key).any(|own| covers(row.space, own, &row.value));
        let unsynced =
            (unsynced.map(|_| Space::Rows)).or_else(|| multipart.iter().find(is_unsynced).map(|row| row.space));
        let found = unsynced.map(|space| format!("n{member} acknowledges a row of {space:?} that it has not synced"));
        monitor.report(self.now_us, Promise::ClaimsSynced, found);
        let is_late = |at: &usize| self.is_part_of_closed_upload(member, &multipart[*at]);
        let found = request
            .unconfirmable
            .iter()
            .any(is_late)
            .then(|| format!("n{member} takes a part of a closed upload"));
        monitor.report(self.now_us, Promise::UploadsKept, found);
    }

    /// Notes a client's request, if it writes a row of an upload.
    pub(crate) fn note_upload_request(&mut self, token: ClientToken, request: &ClientRequest) {
        let request::Request::Upload(upload) = &request.what else {
            return;
        };
        let place = Place::of_object(&upload.settings, &upload.key, self.layout.partition_bits());
        let (space, key) = match &upload.step {
            UploadStep::Create { id, .. } | UploadStep::Abort { id } => (Space::Uploads, place.upload_key(*id)),
            UploadStep::PutPart { id, part } => (Space::Parts, place.part_key(*id, part.number)),
            _ => return,
        };
        let layouts = self.members.iter().filter(|of| of.may_run());
        let stamps = layouts.filter_map(|of| Some(of.layout.as_ref().or(of.first_layout.as_ref())?.stamp()));
        let asked = AskedUpload {
            settings: upload.settings,
            since: stamps.min().unwrap_or(LayoutStamp::FOUNDING),
            place,
            space,
            key,
        };
        self.rules.claims.uploads.0.insert(token, asked);
    }

    /// Checks that W homes have synced an acknowledged step of an upload, in some layout that its coordinator may have had.
    pub(crate) fn check_upload_answer(&mut self, monitor: &mut Monitor, token: ClientToken, answer: &Answer) {
        let asked = self.rules.claims.uploads.0.remove(&token);
        let (Some(asked), Answer::UploadCreated | Answer::PartStored | Answer::UploadAborted) = (asked, answer) else {
            return;
        };
        let has_synced = |home| {
            let Some(of) = self.number_of(home).map(|home| &self.members[home]) else {
                return false;
            };
            let mut rows = values(&of.disk, asked.space, &asked.key);
            of.is_disk_lost || of.has_left || rows.any(|row| *answer != Answer::UploadAborted || is_closed(row))
        };
        let (partition, copies) = (asked.place.partition, asked.settings.copies());
        let is_met = monitor.layouts.since(asked.since).any(|layout| {
            let sets = [
                layout.old_homes(partition, copies).collect(),
                layout.new_homes(partition, copies).to_vec(),
            ];
            // A round aborts an upload of a strict bucket, and a changed N makes W a majority (rule B2).
            let is_overruled = asked.settings.strict || layout.n_of(copies) != [asked.settings.n; 2];
            sets.iter().all(|homes: &Vec<_>| {
                let needed = usize::from(asked.settings.w).min(if is_overruled {
                    majority(homes.len())
                } else {
                    homes.len()
                });
                homes.iter().filter(|home| has_synced(**home)).count() >= needed.min(homes.len())
            })
        });
        let found = (!is_met).then(|| {
            format!(
                "{answer:?} of {:?} is answered before W homes have synced it",
                asked.place.key
            )
        });
        monitor.report(self.now_us, Promise::SyncedAcks, found);
    }
}

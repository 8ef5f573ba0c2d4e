//! *A row leaves a disk only after all homes have synced it, and a home acknowledges only moved rows that it has synced*
//! (rules G3, L5).
//!
//! That holds for a former home's rows and for tombstones alike, and for records, versions, uploads and parts. A member *has
//! had* a row if one of its disks has at some time synced a value that includes it. An acknowledgement needs more: the
//! present disk has held such a value, synced, since the request arrived.

use bytes::Bytes;
use holdfast_core::types::place::Place;
use holdfast_core::types::record::Record;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::format::record::decode_row;
use holdfast_core::wire::format::rows::decode_upload;
use holdfast_core::wire::layout_message::{LayoutReply, LayoutRequest};
use holdfast_core::wire::message::{Message, MultipartRow};
use holdfast_core::wire::request::UploadState;

use crate::checkers::garbage::forgotten::upload_key_of;
use crate::checkers::layouts::fences::Arrivals;
use crate::checkers::replicas::inclusion::{includes, includes_multipart, includes_register};
use crate::judgements::Judgement;
use crate::judgements::Unjudged::Declined;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::truth::row_history::{DiskView, record_in};
use crate::world::World;
use crate::world::disk_history::RowWrite;

const CHANGED: &str = "the request has changed between its arrivals";

/// When a member must have held a synced value.
#[derive(Clone, Copy)]
enum Period {
    /// At any time, also on a disk that it has lost.
    Ever,
    /// At some moment since this time in microseconds, on its present disk.
    Since(u64),
}

impl Period {
    fn has_synced(self, disk: DiskView<'_>, space: Space, key: &[u8], test: impl Fn(&Bytes) -> bool) -> Option<bool> {
        match self {
            Self::Ever => disk.has_ever_synced(space, key, test),
            Self::Since(since_us) => disk.has_synced(space, key, since_us, test),
        }
    }
}

fn is_closed(upload: &[u8]) -> bool {
    decode_upload(upload).is_ok_and(|row| row.info.state != UploadState::Open)
}

fn includes_record(own: &[u8], theirs: &Record) -> bool {
    record_in(Space::Rows, own).is_some_and(|own| includes(&own, theirs))
}

fn has_closed_upload_of(disk: DiskView<'_>, period: Period, part_key: &[u8]) -> Option<bool> {
    period.has_synced(disk, Space::Uploads, upload_key_of(part_key), |upload| {
        is_closed(upload)
    })
}

/// Whether a member has had a record, an upload, a part or a register. The parts of a closed upload are of no use. `None` if
/// the member's row has been unreadable.
pub(crate) fn has_had(disk: DiskView<'_>, space: Space, key: &[u8], theirs: &[u8]) -> Option<bool> {
    has_had_in(disk, Period::Ever, space, key, theirs)
}

fn has_had_in(disk: DiskView<'_>, period: Period, space: Space, key: &[u8], theirs: &[u8]) -> Option<bool> {
    let has_row = period.has_synced(disk, space, key, |own| {
        own == theirs
            || match space {
                Space::Rows => record_in(space, theirs).is_some_and(|theirs| includes_record(own, &theirs)),
                Space::Registers => includes_register(own, theirs),
                _ => includes_multipart(space, own, theirs),
            }
    });
    if space == Space::Parts && has_row != Some(true) {
        return has_closed_upload_of(disk, period, key)
            .and_then(|is_closed| if is_closed { Some(true) } else { has_row });
    }
    has_row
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
            _ => has_closed_upload_of(of.disk_view(), Period::Ever, &write.key) != Some(false),
        };
        let others = homes
            .iter()
            .filter_map(|home| self.number_of(*home))
            .filter(|home| *home != member);
        let has_row = |home: usize| has_had(self.members[home].disk_view(), write.space, &write.key, row);
        let lacking = Vec::from_iter(others.filter(|home| has_row(*home) != Some(true)));
        let has_kept_disk = |home: &&usize| {
            let of = &self.members[**home];
            !of.is_disk_lost && !of.has_left && has_row(**home).is_some()
        };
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

    /// Checks a member that acknowledges parts, or the rows of a former home.
    pub(crate) fn check_row_claim(&self, monitor: &mut Monitor, member: usize, request: &Arrivals, reply: &Message) {
        match (&request.messages[..], reply) {
            ([Message::WriteMultipart { rows, .. }], _) => {
                let is_late = |at: &usize| self.is_part_of_closed_upload(member, &rows[*at]);
                let found = (request.unconfirmable.iter().any(is_late))
                    .then(|| format!("n{member} takes a part of a closed upload"));
                monitor.report(self.now_us, Promise::UploadsKept, found);
            }
            ([Message::WriteMultipart { .. }, ..], _) => monitor.decline(Promise::UploadsKept, CHANGED),
            (
                _,
                Message::LayoutReply {
                    result: Ok(LayoutReply::Merged),
                    ..
                },
            ) => {
                monitor.judge(self.now_us, Promise::ClaimsSynced, self.check_merged(member, request));
            }
            _ => {}
        }
    }

    fn check_merged(&self, member: usize, request: &Arrivals) -> Judgement {
        let [Message::Layout { ask, .. }] = &request.messages[..] else {
            return Err(Declined(CHANGED));
        };
        let LayoutRequest::Merge(moved) = &**ask else {
            return Ok(Some(format!("n{member} acknowledges rows in reply to {ask:?}")));
        };
        let disk = self.members[member].disk_view();
        let records = moved.records.iter().map(|(place, copy)| {
            let is_synced = disk.has_synced_record(Space::Rows, place, request.arrived_us, |own| {
                includes(own, &copy.record)
            });
            (
                Space::Rows,
                is_synced.filter(|is_synced| *is_synced || !self.has_rotted_anywhere(place)),
            )
        });
        let period = Period::Since(request.arrived_us);
        let multipart =
            (moved.multipart.iter()).map(|row| (row.space, has_had_in(disk, period, row.space, &row.key, &row.value)));
        let rows = Vec::from_iter(records.chain(multipart));
        let unsynced = rows.iter().find(|(_, is_synced)| *is_synced == Some(false));
        if unsynced.is_none() && rows.iter().any(|(_, is_synced)| is_synced.is_none()) {
            return Err(Declined("a disk has lost rows of the key"));
        }
        Ok(unsynced.map(|(space, _)| format!("n{member} acknowledges a row of {space:?} that it has not synced")))
    }
}

//! The rows that this node reads in order to answer a member's request (rule Q5).

use crate::replica::chunks::keys::chunk_key;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::rows::versions::show::VersionsRead;
use crate::replica::serve::garbage::load_for_gc_request;
use crate::replica::serve::layout::load_for_layout_request;
use crate::replica::step::Step;
use crate::types::fingerprint::Digest;
use crate::types::ids::NodeId;
use crate::types::place::Place;
use crate::types::record::Record;
use crate::types::storage::Space;
use crate::types::version::VersionQuestion;
use crate::wire::load::{KeyChange, KeyRows, Load};
use crate::wire::message::Message;
use crate::wire::request::{Request, WantedBodies};

/// The rows that must be loaded before a member's request is served. Operations load the rows for their own replies.
pub(crate) fn load_for_request(step: &ReplicaStep<'_>, from: NodeId, message: &Message) -> Load {
    match message {
        Message::Write(write) => {
            let rows = KeyRows::change(change_by(step, &write.copy.record));
            let load = Load::key(&write.place, rows).and(Load::multipart(&write.multipart));
            load.and(Load::for_current(&write.place, write.becomes_current))
        }
        Message::Read {
            place,
            known,
            bodies,
            versions: Some(question),
            ..
        } => versions_read(step, place, question, *known, *bodies).load(),
        Message::Read {
            place,
            known: Some(digest),
            bodies,
            ..
        } if *bodies != WantedBodies::None => {
            let rows = KeyRows {
                unless_digest: Some(*digest),
                ..KeyRows::read(WantedBodies::All)
            };
            Load::key(place, rows)
        }
        Message::Read { place, bodies, .. } => Load::key(place, KeyRows::read(*bodies)),
        Message::List { walk, shards, .. } => step.rows().load_for_walks(walk, shards),
        // On a stalled disk, load before asking for a go-ahead, which would keep other homes from the write (rule D7).
        Message::Forward { request, .. } if step.is_disk_stalled() => match &request.what {
            Request::Put(put) => Load::key(
                &step.buckets().place(&put.settings, &put.key),
                KeyRows::change(KeyChange::Any),
            ),
            _ => Load::NONE,
        },
        Message::WriteMultipart { rows, .. } => Load::multipart(rows),
        Message::ReadMultipart { ranges, count_max, .. } => Load::multipart_ranges(ranges, *count_max),
        Message::WriteChunk { header, stands_for, .. } if !stands_for.is_empty() => {
            Load::row(Space::ChunkHints, &chunk_key(header.partition, header.id))
        }
        Message::Count { bucket, partitions, .. } => step.rows().load_for_counts(*bucket, partitions),
        Message::GcRequest { ask, .. } => load_for_gc_request(step, ask),
        Message::Round { ask, .. } => ask.load(),
        Message::Layout { ask, .. } => load_for_layout_request(step, from, ask),
        _ => Load::NONE,
    }
}

/// Builds the read with which this node answers a get that looks for a key's current version.
pub(super) fn versions_read(
    step: &ReplicaStep<'_>,
    place: &Place,
    question: &VersionQuestion,
    known: Option<Digest>,
    bodies: WantedBodies,
) -> VersionsRead {
    VersionsRead {
        held: step.rows().held_as(place.partition, place.bucket),
        place: place.clone(),
        question: question.clone(),
        bodies,
        known,
        shows_null: true,
    }
}

/// Whether merging this record writes a single value or may change the key in any way. That decides what to prefetch.
fn change_by(step: &ReplicaStep<'_>, record: &Record) -> KeyChange {
    let is_one_value = record.siblings().len() == 1 && !record.is_tombstone();
    if is_one_value && record.context().len() <= step.config().lives_kept {
        KeyChange::OneValue
    } else {
        KeyChange::Any
    }
}

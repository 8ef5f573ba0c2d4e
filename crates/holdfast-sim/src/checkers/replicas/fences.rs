//! *A home refuses what it must refuse, and waits for the rounds that it must wait for* (rules B5, V4, V8, D9, C5, C9).
//!
//! A missing fence or wait does harm only in a race, and the coordinator's own check hides most of those. So each reply
//! is judged by what held both when its request arrived and when it leaves, and thus when the home served the request.

use std::collections::BTreeMap;

use holdfast_core::registry::Registry;
use holdfast_core::types::bucket::BucketState;
use holdfast_core::types::ids::{BucketId, SYSTEM_BUCKET};
use holdfast_core::types::import::IMPORT_BOUNDARY;
use holdfast_core::types::paxos::Ballot;
use holdfast_core::types::place::Place;
use holdfast_core::types::reserved::SALVAGE_READ;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::format::rows::decode_upload;
use holdfast_core::wire::message::{Envelope, Message, MultipartRow, ReplicaWrite, WritePurpose};
use holdfast_core::wire::request::UploadState;
use holdfast_core::wire::round_message::{RoundReply, RoundRequest};

use super::inclusion::{VersionClass, class_of, register_in, register_of};
use super::replies::space_of;
use super::requests::{Asked, judge_reply};
use super::{MemberStep, Ruling, Rulings, UNKNOWN_PAST, require};
use crate::promise::Promise;
use crate::truth::row_history::record_in;

/// A home waits half a second for the commit of a promised round, and remembers the promise for ten (rule C9). Both
/// are a tenth shorter here, because clocks drift.
const COMMIT_WAIT_US: u64 = 450_000;
const PROMISE_LIFE_US: u64 = 9_000_000;

/// The last round that one process has promised for each key.
pub type OpenPromises = BTreeMap<Place, OpenPromise>;

#[derive(Clone, Copy)]
pub struct OpenPromise {
    ballot: Ballot,
    asked_us: u64,
    answered_us: u64,
    /// The round takes no tick below this time, in Unix milliseconds.
    proposer_ms: u64,
}

pub fn check(
    step: &MemberStep<'_>,
    promises: &mut OpenPromises,
    asked: &[Asked],
    reply: &Message,
    verdicts: &mut Rulings,
) {
    let fenced = judge_reply(asked, |asked| match (&asked.message, reply) {
        (Message::Write(write), Message::WriteReply { result: Ok(_), .. }) if write.purpose == WritePurpose::Commit => {
            Some(check_write(step, asked, write))
        }
        (Message::WriteMultipart { rows, check_open, .. }, Message::WriteMultipartReply { result: Ok(()), .. }) => {
            Some(
                rows.iter()
                    .try_for_each(|row| check_multipart(step, asked, row, *check_open)),
            )
        }
        (Message::Round { ask, .. }, Message::RoundReply { result: Ok(reply), .. }) => match (&**ask, reply) {
            (RoundRequest::Prepare { round, .. }, RoundReply::Promised(_)) => {
                Some(check_settings(step, asked, round.place.bucket))
            }
            (RoundRequest::Commit(round, _), RoundReply::Stored) => {
                Some(check_open_bucket(step, asked, round.place.bucket))
            }
            _ => None,
        },
        _ => None,
    });
    verdicts.extend(fenced.map(|verdict| (Promise::FencesKept, verdict)));
    let awaited = judge_reply(asked, |asked| match (&asked.message, reply) {
        (_, Message::ReadReply { result: Ok(_), .. } | Message::ListReply { result: Ok(_), .. }) => {
            (!asked.unfinished.is_empty()).then(|| check_strict_read(step, asked))
        }
        (Message::Write(write), Message::WriteReply { result: Ok(_), .. }) if write.purpose == WritePurpose::Commit => {
            check_missed_write(step, asked, write, *promises.get(&write.place.of_key())?)
        }
        _ => None,
    });
    verdicts.extend(awaited.map(|verdict| (Promise::RoundsAwaited, verdict)));
    if let (
        [asked, ..],
        Message::RoundReply {
            result: Ok(RoundReply::Promised(_)),
            ..
        },
    ) = (asked, reply)
        && let Message::Round { ask, .. } = &asked.message
        && let RoundRequest::Prepare { round, .. } = &**ask
    {
        let promise = OpenPromise {
            ballot: round.ballot,
            asked_us: asked.since_us,
            answered_us: step.now_us,
            proposer_ms: asked.header.content_ms,
        };
        // A home does not believe a proposer whose clock is ahead of its own.
        let is_believed = step.node.clock_off_ms().is_none()
            && promise.proposer_ms + (step.now_us - asked.since_us) / 1_000 <= step.clock_ms;
        promises.remove(&round.place);
        promises.extend(is_believed.then(|| (round.place.clone(), promise)));
    }
}

fn check_write(step: &MemberStep<'_>, asked: &Asked, write: &ReplicaWrite) -> Ruling {
    let (place, record) = (&write.place, &write.copy.record);
    check_settings(step, asked, place.bucket)?;
    if record.shown().is_some() {
        return check_open_bucket(step, asked, place.bucket);
    }
    if place.version.is_null() || record.newest().is_none_or(|own| class_of(own) != VersionClass::Removed) {
        return Ok(());
    }
    let (disk, space, key) = (step.disk(), space_of(step, asked, place)?, place.row_key());
    let held = disk.values_since(space, &key, asked.since_us);
    let mut classes = held.map(|value| record_in(space, &value.ok()??)?.newest().map(class_of));
    require(classes.any(|class| class != Some(VersionClass::Locked)), || {
        format!("{} confirms a plain removal of the locked {place:?}", step.me)
    })
}

/// Repairs carry the version 0 of the settings, and pass every fence.
fn passes_fence(step: &MemberStep<'_>, asked: &Asked, is_fenced: impl Fn(&Registry, u64) -> bool) -> bool {
    let version = asked.header.settings_version;
    version == 0 || !is_fenced(&asked.registry, version) || !is_fenced(&step.node.registry(), version)
}

fn check_settings(step: &MemberStep<'_>, asked: &Asked, id: BucketId) -> Ruling {
    let is_stale = |registry: &Registry, version| {
        registry
            .bucket_by_id(id)
            .is_some_and(|bucket| version < bucket.versions.changed_in)
    };
    require(passes_fence(step, asked, is_stale), || {
        format!(
            "{} accepts {:?} with settings from before a change of versioning",
            step.me, asked.message
        )
    })
}

fn check_open_bucket(step: &MemberStep<'_>, asked: &Asked, id: BucketId) -> Ruling {
    let closed_in = asked.registry.bucket_by_id(id).map(|bucket| bucket.settings.version);
    let is_closed = |registry: &Registry, version| match registry.bucket_by_id(id) {
        // A bucket that is closed in a later version may have been open in between.
        Some(bucket) if bucket.state == BucketState::Deleting => {
            version <= bucket.settings.version && closed_in == Some(bucket.settings.version)
        }
        Some(bucket) => bucket.state == BucketState::Deleted && asked.registry.bucket_by_id(id) == Some(bucket),
        None => asked.registry.is_past(id),
    };
    require(passes_fence(step, asked, is_closed), || {
        format!("{} accepts {:?} in a closed bucket", step.me, asked.message)
    })
}

fn check_multipart(step: &MemberStep<'_>, asked: &Asked, row: &MultipartRow, check_open: bool) -> Ruling {
    let is_closed = |row: &[u8]| decode_upload(row).is_ok_and(|upload| upload.info.state != UploadState::Open);
    let (place, _) = Place::parse(&row.key).ok_or(UNKNOWN_PAST)?;
    if row.space == Space::Uploads && is_closed(&row.value) {
        return Ok(());
    }
    check_open_bucket(step, asked, place.bucket)?;
    if row.space == Space::Uploads || !check_open {
        return Ok(());
    }
    let disk = step.disk();
    let mut uploads = disk.values_since(
        Space::Uploads,
        &row.key[..row.key.len() - size_of::<u16>()],
        asked.since_us,
    );
    require(
        uploads.any(|upload| !matches!(upload, Ok(Some(row)) if is_closed(&row))),
        || format!("{} accepts a part of a closed upload of {:?}", step.me, place.key),
    )
}

/// The proposals that a home holds when a strict read of their keys arrives.
pub fn awaited_rounds(step: &MemberStep<'_>, read: &Envelope) -> Vec<(Place, Ballot)> {
    let is_read = |place: &Place| match &read.message {
        Message::Read {
            place: asked,
            to_merge: false,
            ..
        } => asked.of_key() == *place,
        Message::List { walk, shards, .. } => {
            walk.bucket == place.bucket
                && place.key.starts_with(&walk.prefix)
                && shards.iter().any(|cursor| cursor.shard == place.shard)
        }
        _ => false,
    };
    let is_strict = |id| {
        id == SYSTEM_BUCKET
            || step
                .node
                .registry()
                .bucket_by_id(id)
                .is_some_and(|bucket| bucket.settings.strict)
    };
    let store = step.disk().store;
    let proposals = store
        .rows(Space::Proposals)
        .filter(|_| read.header.request != SALVAGE_READ);
    let awaited = proposals.filter_map(|(key, _)| {
        let (place, _) = Place::parse(key).filter(|(place, _)| is_read(place) && is_strict(place.bucket))?;
        let register = register_in(&store.get(Space::Registers, key).ok()??)?;
        (step.is_home(step.me, &place)? && register.is_unfinished()).then_some((place, register.accepted))
    });
    awaited.collect()
}

fn check_strict_read(step: &MemberStep<'_>, asked: &Asked) -> Ruling {
    asked.unfinished.iter().try_for_each(|(place, ballot)| {
        space_of(step, asked, place)?;
        let register = register_of(step.disk().store.get(Space::Registers, &place.row_key())).ok_or(UNKNOWN_PAST)?;
        require(register.committed >= *ballot, || {
            format!(
                "{} answers a strict read of {:?} before the commit of {ballot:?}",
                step.me, place.key
            )
        })
    })
}

/// `None` if the promised round cannot hide the write.
fn check_missed_write(
    step: &MemberStep<'_>,
    asked: &Asked,
    write: &ReplicaWrite,
    promise: OpenPromise,
) -> Option<Ruling> {
    let tick = write.own_context.tick_max();
    let is_open = promise.answered_us < asked.since_us && step.now_us < promise.asked_us + PROMISE_LIFE_US;
    if !is_open || tick < IMPORT_BOUNDARY || tick.millis() >= promise.proposer_ms {
        return None;
    }
    // A former home may have handed its register over since the commit.
    let (disk, key) = (step.disk(), write.place.of_key().row_key());
    let registers = disk.values_since(Space::Registers, &key, promise.asked_us);
    let committed: Option<Vec<Ballot>> = registers.map(|row| Some(register_of(row)?.committed)).collect();
    Some(committed.ok_or(UNKNOWN_PAST).and_then(|committed| {
        let is_committed = committed.iter().any(|ballot| *ballot >= promise.ballot);
        require(is_committed || step.now_us >= asked.since_us + COMMIT_WAIT_US, || {
            format!(
                "{} confirms a write of {:?} that the open round {:?} may hide",
                step.me, write.place.key, promise.ballot
            )
        })
    }))
}

//! *A write is answered only when W disks have synced it, and a read only when R homes have replied* (rules Q1, Q3, Q4,
//! B2, C3, D9, L3).
//!
//! A quorum that is too small goes unnoticed while the other homes are quick. So each answer is judged as it leaves its
//! coordinator, for the old and for the new homes of that coordinator's layout.
//!
//! **Weak**: a coordinator that is a home always counts as having replied to itself, and the replies to a concurrent read
//! of the same rows count too.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use holdfast_core::layout::{Layout, LayoutStamp};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::{ActorId, NodeId, PartId, Partition, SYSTEM_BUCKET, Tick, VersionId};
use holdfast_core::types::place::{Place, partition_of, shard_position, shard_prefix};
use holdfast_core::types::storage::Space;
use holdfast_core::wire::format::hint::decode_hint;
use holdfast_core::wire::format::rows::{decode_part, decode_upload};
use holdfast_core::wire::message::{Message, OpId};
use holdfast_core::wire::request::{
    Answer, Get, GetOutcome, PutOutcome, Request, Upload, UploadState, UploadStep, WriteFault,
};

use super::inclusion::{includes, register_in};
use super::proposals::Commit;
use super::requests::Served;
use super::{MemberStep, Objection, Ruling, Rulings, UNKNOWN_PAST, require, require_known};
use crate::promise::Promise;
use crate::truth::copies_of;
use crate::truth::row_history::record_in;

/// The old and the new homes of a partition, and how many of each a request needs that asks for `wanted`.
pub fn quorums(
    layout: &Layout,
    partition: Partition,
    settings: &BucketSettings,
    wanted: u8,
) -> [(Vec<NodeId>, usize); 2] {
    let copies = copies_of(settings);
    let is_overruled = layout.n_of(copies) != [copies.n; 2] && !(wanted == 1 && layout.follows_raised_default(copies));
    let sets = [
        layout.old_homes(partition, copies).collect(),
        layout.new_homes(partition, copies).to_vec(),
    ];
    sets.map(|homes: Vec<NodeId>| {
        let majority = homes.len() / 2 + 1;
        let needed = match settings {
            _ if settings.id == SYSTEM_BUCKET || is_overruled => majority,
            BucketSettings { strict: true, .. } => majority.max(wanted.into()),
            _ => wanted.into(),
        };
        let needed = needed.min(homes.len());
        (homes, needed)
    })
}

/// Checks that enough different nodes answer for the homes of each set. `answerer` returns the node that does so for a
/// home, or an error if that is not known.
pub fn check_count(
    sets: &[(Vec<NodeId>, usize); 2],
    answerer: impl Fn(NodeId) -> Result<Option<NodeId>, Objection>,
    what: impl Fn() -> String,
) -> Ruling {
    let sets = if sets[0] == sets[1] { &sets[..1] } else { &sets[..] };
    sets.iter().try_for_each(|(homes, needed)| {
        let answers = Vec::from_iter(homes.iter().map(|home| answerer(*home)));
        let counted = BTreeSet::from_iter(answers.iter().flatten().flatten());
        let unknown_count = answers.iter().filter(|answer| answer.is_err()).count();
        require(counted.len() + unknown_count >= *needed, || {
            format!(
                "{}: that needs {needed} for the homes {homes:?}, but has only {counted:?}",
                what()
            )
        })?;
        if counted.len() < *needed {
            Err(UNKNOWN_PAST)
        } else {
            Ok(())
        }
    })
}

/// The lowest stamp under which each part was sent. A home may confirm it while it holds a later attempt.
#[derive(Default)]
pub struct PartStamps(BTreeMap<PartId, (Tick, ActorId)>);

impl PartStamps {
    pub fn note_sent(&mut self, message: &Message) {
        let Message::WriteMultipart { rows, .. } = message else {
            return;
        };
        let parts = rows.iter().filter(|row| row.space == Space::Parts);
        for row in parts.filter_map(|row| decode_part(&row.value).ok()) {
            let lowest = self.0.entry(row.part.part).or_insert(row.stamp);
            *lowest = row.stamp.min(*lowest);
        }
    }
}

pub fn check_write(
    step: &MemberStep<'_>,
    served: &Served,
    answer: &Answer,
    commit: Option<Commit>,
    stamps: &PartStamps,
    verdicts: &mut Rulings,
) {
    let Some((settings, key)) = served.written(step) else {
        return;
    };
    let w = match &served.request.what {
        Request::Put(put) => put.w.unwrap_or(settings.w),
        _ => settings.w,
    };
    let what = || {
        format!(
            "{} answers {} of {:?} with {answer:?}",
            step.me, served.request.request, key.key
        )
    };
    let check_rows = |settings: &BucketSettings, space, row_key: &[u8], test: &dyn Fn(&Bytes) -> bool| {
        let answerer = |home| {
            let is_synced = step.disks.disk(home).has_synced(space, row_key, served.since_us, test);
            Ok(is_synced.ok_or(UNKNOWN_PAST)?.then_some(home))
        };
        check_count(&quorums(step.node.layout(), key.partition, settings, w), answerer, what)
    };
    let is_refused = matches!(answer, Answer::WriteFailed(error) if matches!(error.fault, WriteFault::Unmet(_)));
    if served.needs_round() && (is_refused || matches!(answer, Answer::Put(_) | Answer::UploadAborted)) {
        let commit = commit.ok_or(Objection::Declined("the coordinator is the only home that is up"));
        let verdict = commit.and_then(|Commit { ballot, .. }| {
            let is_committed = |row: &Bytes| register_in(row).is_some_and(|register| register.committed >= ballot);
            let settings = BucketSettings {
                strict: true,
                ..settings
            };
            check_rows(&settings, Space::Registers, &key.row_key(), &is_committed)
        });
        verdicts.push((Promise::SyncedAcks, verdict));
    } else if let Answer::Put(outcome) = answer {
        let sets = quorums(step.node.layout(), key.partition, &settings, w);
        let may_stand_in = settings.sloppy && matches!(served.request.what, Request::Put(_));
        let verdict = require(may_stand_in || outcome.hinted.is_empty(), what)
            .and_then(|()| check_put(step, served.since_us, &key, &sets, outcome, &what));
        verdicts.push((Promise::SyncedAcks, verdict));
    }
    let Request::Upload(Upload { step: upload, .. }) = &served.request.what else {
        return;
    };
    let (id, state) = match (upload, answer) {
        (UploadStep::Create { id, .. }, Answer::UploadCreated) => (id, UploadState::Open),
        (UploadStep::Abort { id }, Answer::UploadAborted) => (id, UploadState::Aborted),
        (UploadStep::Complete { id, .. }, Answer::Put(_)) => (id, UploadState::Completed),
        (UploadStep::PutPart { id, part }, Answer::PartStored) => {
            let sent = stamps.0.get(&part.part);
            let has_part = |row: &Bytes| {
                decode_part(row)
                    .is_ok_and(|row| row.part.part == part.part || sent.is_some_and(|sent| row.stamp >= *sent))
            };
            let verdict = check_rows(&settings, Space::Parts, &key.part_key(*id, part.number), &has_part);
            return verdicts.push((Promise::SyncedAcks, verdict));
        }
        _ => return,
    };
    let has_state = |row: &Bytes| decode_upload(row).is_ok_and(|row| row.info.state >= state);
    let verdict = check_rows(&settings, Space::Uploads, &key.upload_key(*id), &has_state);
    verdicts.push((Promise::SyncedAcks, verdict));
}

/// A stand-in counts for a home only if its hint names that home. The coordinator must have synced its own copy.
fn check_put(
    step: &MemberStep<'_>,
    since_us: u64,
    key: &Place,
    sets: &[(Vec<NodeId>, usize); 2],
    outcome: &PutOutcome,
    what: &dyn Fn() -> String,
) -> Ruling {
    let place = key.of_version(outcome.version);
    let has_put = |node, space| {
        (step.disks.disk(node)).has_synced_record(space, &place, since_us, |held| held.context().covers(outcome.dot))
    };
    let answerer = |home| {
        let mut is_known = true;
        let mut holds = |is_synced: Option<bool>| {
            is_known &= is_synced.is_some();
            is_synced == Some(true)
        };
        let is_owed = |row: &Bytes| {
            decode_hint(row).is_ok_and(|hint| hint.owed.contains(&home) && hint.record.context().covers(outcome.dot))
        };
        if holds(has_put(home, Space::Rows)) {
            return Ok(Some(home));
        }
        let mut stand_ins = outcome
            .hinted
            .iter()
            .filter(|(of, _)| *of == home)
            .map(|(_, node)| *node);
        let stand_in = stand_ins.find(|node| {
            holds(
                step.disks
                    .disk(*node)
                    .has_synced(Space::Hints, &place.row_key(), since_us, is_owed),
            ) || holds(has_put(*node, Space::Rows))
        });
        if stand_in.is_some() || is_known {
            Ok(stand_in)
        } else {
            Err(UNKNOWN_PAST)
        }
    };
    check_count(sets, answerer, what)?;
    let own = [Space::Rows, Space::Hints].map(|space| has_put(step.me, space));
    let is_synced = if own.contains(&Some(true)) {
        Some(true)
    } else {
        own[0].and(own[1])
    };
    require_known(is_synced, || format!("{}, before it has synced its own copy", what()))
}

/// The rows that a read asks for: a key's record, the records of a shard, or the uploads of a shard.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Key(Place),
    Shard(Vec<u8>),
    Uploads(Vec<u8>),
}

/// The members that have replied to the reads of one process.
#[derive(Default)]
pub struct Heard {
    /// What each operation has asked of each member, when it first did, and in which layout.
    asked: BTreeMap<(OpId, NodeId), (Vec<Subject>, u64, LayoutStamp)>,
    /// The same of the latest request that a member has answered.
    answered: BTreeMap<(Subject, NodeId), (u64, LayoutStamp)>,
}

impl Heard {
    pub fn note_sent(&mut self, step: &MemberStep<'_>, to: NodeId, message: &Message) {
        let (op, subjects) = match message {
            Message::Read {
                op,
                place,
                to_merge: false,
                ..
            } => (op, vec![Subject::Key(place.of_key())]),
            Message::List { op, walk, shards } => {
                let prefixes = shards
                    .iter()
                    .map(|cursor| shard_prefix(cursor.partition, walk.bucket, cursor.shard));
                (op, prefixes.map(Subject::Shard).collect())
            }
            Message::ReadMultipart { op, ranges, .. } => {
                let length = shard_prefix(Partition(0), SYSTEM_BUCKET, 0).len();
                let prefixes = ranges.iter().filter_map(|range| range.from.get(..length));
                (op, prefixes.map(|prefix| Subject::Uploads(prefix.to_vec())).collect())
            }
            _ => return,
        };
        (self.asked.entry((*op, to))).or_insert((subjects, step.now_us, step.node.layout().stamp()));
    }

    pub fn note_arrival(&mut self, from: NodeId, message: &Message) {
        if let Message::ReadReply { op, result: Ok(_) }
        | Message::ListReply { op, result: Ok(_) }
        | Message::ReadMultipartReply { op, result: Ok(_) } = message
            && let Some((subjects, asked_us, stamp)) = self.asked.remove(&(*op, from))
        {
            for subject in subjects {
                let last = self.answered.entry((subject, from)).or_insert((asked_us, stamp));
                *last = (asked_us, stamp).max(*last);
            }
        }
    }

    /// Whether a node has answered a request that was sent since then, in the present layout (rule L4).
    fn has_answered(&self, step: &MemberStep<'_>, subject: &Subject, node: NodeId, since_us: u64) -> bool {
        let last = self.answered.get(&(subject.clone(), node));
        node == step.me
            || last.is_some_and(|(asked_us, stamp)| *asked_us >= since_us && *stamp == step.node.layout().stamp())
    }
}

pub fn check_read(step: &MemberStep<'_>, served: &Served, answer: &Answer, heard: &Heard, verdicts: &mut Rulings) {
    let layout = step.node.layout();
    let (settings, shards, subject_of, by_stand_ins): (_, _, fn(_) -> _, _) = match (&served.request.what, answer) {
        (Request::Get(get), Answer::Got(got)) => {
            return verdicts.push((Promise::ReadQuorums, check_get(step, served.since_us, get, got, heard)));
        }
        // A page that begins behind all keys of its prefix asks nobody.
        (Request::List(list), Answer::Page(page))
            if !page.entries.is_empty() || list.after.is_empty() && list.count_max > 0 =>
        {
            let shards = list
                .scope
                .shard
                .map_or(0..list.settings.shards, |shard| shard..shard + 1);
            (list.settings, shards, Subject::Shard, page.by_stand_ins)
        }
        (Request::Upload(upload), Answer::Uploads(..)) => {
            (upload.settings, 0..upload.settings.shards, Subject::Uploads, false)
        }
        (Request::Upload(upload), Answer::Upload(..) | Answer::PartStored | Answer::UploadAborted | Answer::Put(_)) => {
            let shard = Place::of_object(&upload.settings, &upload.key, layout.partition_bits()).shard;
            (upload.settings, shard..shard + 1, Subject::Uploads, false)
        }
        _ => return,
    };
    let what = || format!("{} answers {:?}", step.me, served.request);
    let check_shard = |shard| {
        let partition = partition_of(
            shard_position(settings.id, shard, settings.shards),
            layout.partition_bits(),
        );
        let subject = subject_of(shard_prefix(partition, settings.id, shard));
        let mut sets = quorums(layout, partition, &settings, settings.r);
        if by_stand_ins && settings.sloppy {
            sets.iter_mut().for_each(|(_, needed)| *needed = (*needed).min(1));
        }
        check_count(
            &sets,
            |home| {
                Ok(heard
                    .has_answered(step, &subject, home, served.since_us)
                    .then_some(home))
            },
            what,
        )
    };
    let verdict = if served.stamp == layout.stamp() {
        unless_half(step, shards.into_iter().try_for_each(check_shard))
    } else {
        Err(Objection::Declined("the request has read in an earlier layout"))
    };
    verdicts.push((Promise::ReadQuorums, verdict));
}

/// Half of a single machine reads with fewer homes, and has its own checker (rule T5).
fn unless_half(step: &MemberStep<'_>, verdict: Ruling) -> Ruling {
    let layout = step.node.layout();
    let is_one_machine = || {
        layout
            .serving()
            .all(|one| layout.serving().all(|other| one.host == other.host))
    };
    verdict.map_err(|finding| {
        if is_one_machine() {
            Objection::Declined("half of a machine may have read")
        } else {
            finding
        }
    })
}

/// Each node that a get counts must have replied, and the answer must have all that such a node held at some time.
fn check_get(step: &MemberStep<'_>, since_us: u64, get: &Get, got: &GetOutcome, heard: &Heard) -> Ruling {
    let (layout, settings) = (step.node.layout(), &get.settings);
    let key = Place::of_object(settings, &get.key, layout.partition_bits());
    let version = (get.version).or((!settings.versioning.has_versions()).then_some(VersionId::NULL));
    let place = key.of_version(version.unwrap_or(got.record.version()));
    let what = || format!("{} answers a get of {place:?} with {got:?}", step.me);
    let has_answered = |node| heard.has_answered(step, &Subject::Key(key.clone()), node, since_us);
    let is_merged = |node| {
        let (disk, row_key) = (step.disks.disk(node), place.row_key());
        let mut held = disk.values_since(Space::Rows, &row_key, since_us);
        disk.replaced_us >= Some(since_us)
            || held.any(|row| {
                row.ok()
                    .flatten()
                    .and_then(|row| record_in(Space::Rows, &row))
                    .is_none_or(|held| includes(&got.record, &held))
            })
    };
    require(
        got.clocks.iter().all(|(_, shown)| got.record.context().includes(shown)),
        what,
    )?;
    require(
        got.stand_ins.iter().all(|node| settings.sloppy && has_answered(*node)),
        what,
    )?;
    let mut sets = quorums(layout, key.partition, settings, get.r.unwrap_or(settings.r));
    let stand_in_count = BTreeSet::from_iter(&got.stand_ins).len();
    sets.iter_mut()
        .for_each(|(_, needed)| *needed = needed.saturating_sub(stand_in_count));
    unless_half(
        step,
        check_count(
            &sets,
            |home| Ok((has_answered(home) && is_merged(home)).then_some(home)),
            what,
        ),
    )
}

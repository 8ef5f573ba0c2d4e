//! Races for a few keys, and the history of each as its clients saw it.

use bytes::Bytes;
use holdfast_core::registry::bucket_id;
use holdfast_core::types::bucket::{BucketSettings, Versioning};
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::content::{Manifest, ManifestPart, StoredBody};
use holdfast_core::types::ids::{ChunkId, ObjectKey, PartId};
use holdfast_core::types::record::Record;
use holdfast_core::wire::request::{
    Answer, Get, List, Listed, PageEntry, Put, PutValue, Request, WantedBodies, WriteChunk, WriteError, WriteFault,
};

use crate::checkers::rounds::linearizable::{CallResult, Expectation, KeyCall, KeyValue};
use crate::checkers::rounds::races;
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::rng::{Rng, Stream};
use crate::rounds::clients::Purpose;
use crate::truth::EPOCH_MS;
use crate::truth::chunks::bytes_of;

/// The key that plain and conditional writers share. Its history need not be linearizable.
const MIXED: &str = "mixed";

/// Long enough for the widest code of a run.
const CHUNK_BYTES: u32 = 400;

pub(super) enum KeyTask {
    Write(usize, Expectation, KeyValue),
    Get(usize),
    List,
}

struct RacedKey {
    settings: BucketSettings,
    name: &'static str,
    /// What some client has seen last. The next conditions name it.
    seen: KeyValue,
    history: Vec<KeyCall>,
}

pub(super) struct KeyRaces {
    strict: BucketSettings,
    available: BucketSettings,
    keys: Vec<RacedKey>,
    /// How often each key is drawn. Most seeds have one hot key.
    weights: [u64; 4],
    last_value: u64,
}

/// A write whose ETag and body are the number of its value.
pub(super) fn write(settings: BucketSettings, name: &str, expected: Expectation, value: KeyValue) -> Request {
    Request::Put(Put {
        settings,
        key: ObjectKey {
            bucket: settings.id,
            key: name.to_owned(),
        },
        context: None,
        value: value.map_or(PutValue::Deletion, |value| PutValue::Object {
            etag: value.to_string(),
            headers: Vec::new(),
            body: StoredBody::Inline(Bytes::from(value.to_string())),
        }),
        w: None,
        wait_all: false,
        condition: match expected {
            Expectation::Anything => None,
            Expectation::Absent => Some(Box::new(WriteCondition::absent())),
            Expectation::Value(value) => Some(Box::new(WriteCondition::matching(value.to_string()))),
        },
    })
}

pub(super) fn get(settings: BucketSettings, name: &str) -> Request {
    Request::Get(Get {
        settings,
        key: ObjectKey {
            bucket: settings.id,
            key: name.to_owned(),
        },
        // A strict bucket must not let a client get away with one copy.
        r: settings.strict.then_some(1),
        bodies: WantedBodies::Newest,
        version: None,
    })
}

/// Moves the body of a [`write`] into a chunk, and returns the request that stores it. `None`: it has no body.
pub(super) fn move_into_chunk(request: &mut Request) -> Option<Request> {
    let Request::Put(Put {
        settings,
        key,
        value: PutValue::Object { etag, body, .. },
        ..
    }) = request
    else {
        return None;
    };
    let manifest = manifest_of(settings, etag.parse().ok()?);
    let part = manifest.parts[0].id;
    // A call with an unknown outcome is repeated until the run ends, so its deadline lies beyond that.
    let commit_deadline_ms = EPOCH_MS + 86_400_000;
    *body = StoredBody::Chunked {
        manifest,
        commit_deadline_ms,
    };
    Some(Request::WriteChunk(WriteChunk {
        settings: *settings,
        owner: key.clone(),
        id: ChunkId { part, index: 0 },
        commit_deadline_ms,
        body: bytes_of(part.0, 0, CHUNK_BYTES as usize),
    }))
}

/// The manifest of a value whose body is a chunk.
pub(super) fn manifest_of(settings: &BucketSettings, value: u64) -> Manifest {
    let part = ManifestPart {
        id: PartId(Rng::numbered(settings.id.0, Stream::Workload, value).next_u128()),
        number: 1,
        size: CHUNK_BYTES.into(),
        chunk_bytes: CHUNK_BYTES,
        checksums: Vec::new(),
    };
    Manifest { parts: vec![part] }
}

fn value_of(record: &Record) -> KeyValue {
    record
        .visible()
        .map(|sibling| sibling.content.etag.parse().unwrap_or(u64::MAX))
}

impl KeyRaces {
    pub(super) fn new(rng: &mut Rng, n_min: u8) -> Self {
        let n = n_min.max(*rng.pick(&[3, 3, 3, 4, 5]));
        let settings = |name, strict: bool| BucketSettings {
            id: bucket_id(name, 0),
            version: 1,
            shards: 2,
            n,
            r: n / 2 + 1,
            w: n / 2 + 1,
            sloppy: !strict,
            strict,
            versioning: Versioning::Off,
            import: Default::default(),
        };
        let (strict, available) = (settings("linearizable", true), settings("available", false));
        let keys = [(strict, "a"), (strict, "b"), (available, "lock"), (available, MIXED)];
        Self {
            strict,
            available,
            keys: keys
                .map(|(settings, name)| RacedKey {
                    settings,
                    name,
                    seen: None,
                    history: Vec::new(),
                })
                .into(),
            weights: [(); 4].map(|()| rng.spread(1, 30)),
            last_value: 0,
        }
    }

    pub(super) const fn buckets(&self) -> [(&'static str, BucketSettings); 2] {
        [("linearizable", self.strict), ("available", self.available)]
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (BucketSettings, &str)> {
        self.keys.iter().map(|key| (key.settings, key.name))
    }

    pub(super) fn draw(&mut self, rng: &mut Rng) -> (Request, Purpose) {
        let at = rng.weighted(&self.weights);
        let key = &self.keys[at];
        let expected = match rng.weighted(&[30, 8, 10, 10, 42]) {
            0 => return self.get(at),
            1 if key.settings.strict => return self.list(),
            2 if key.settings.strict || key.name == MIXED => Expectation::Anything,
            3 => Expectation::Absent,
            _ => key.seen.map_or(Expectation::Absent, Expectation::Value),
        };
        self.write(at, expected, expected != Expectation::Absent && rng.per_mille(250))
    }

    /// After the faults, every key must be written again.
    pub(super) fn write_probes(&mut self) -> Vec<(Request, Purpose)> {
        (0..self.keys.len())
            .map(|at| self.write(at, Expectation::Absent, false))
            .collect()
    }

    /// After the faults, every key must be read, and both buckets are counted.
    pub(super) fn read_probes(&self) -> Vec<(Request, Purpose)> {
        let counts = self
            .buckets()
            .map(|(_, settings)| (Request::Count(settings), Purpose::Outcome));
        (0..self.keys.len())
            .map(|at| self.get(at))
            .chain([self.list()])
            .chain(counts)
            .collect()
    }

    fn write(&mut self, at: usize, expected: Expectation, deletes: bool) -> (Request, Purpose) {
        self.last_value += 1;
        let (key, value) = (&self.keys[at], (!deletes).then_some(self.last_value));
        (
            write(key.settings, key.name, expected, value),
            Purpose::Key(KeyTask::Write(at, expected, value)),
        )
    }

    fn get(&self, at: usize) -> (Request, Purpose) {
        let RacedKey { settings, name, .. } = self.keys[at];
        (get(settings, name), Purpose::Key(KeyTask::Get(at)))
    }

    fn list(&self) -> (Request, Purpose) {
        let list = List {
            settings: self.strict,
            prefix: String::new(),
            delimiter: String::new(),
            after: String::new(),
            count_max: 10,
            what: Listed::Objects,
            scope: Default::default(),
        };
        (Request::List(list), Purpose::Key(KeyTask::List))
    }

    pub(super) fn answered(
        &mut self,
        task: &KeyTask,
        answer: &Answer,
        (begun_us, ended_us): (u64, u64),
        monitor: &mut Monitor,
    ) {
        let note = |key: &mut RacedKey, result| {
            if let CallResult::Wrote(_, value, _) | CallResult::Read(value) | CallResult::ReadPlainly(value) = result {
                key.seen = value;
            }
            key.history.push(KeyCall {
                begun_us,
                ended_us,
                result,
            });
        };
        match (task, answer) {
            (&KeyTask::Write(at, expected, value), Answer::Put(outcome)) => {
                note(&mut self.keys[at], CallResult::Wrote(expected, value, outcome.dot.tick))
            }
            (
                &KeyTask::Write(at, expected, _),
                Answer::WriteFailed(WriteError {
                    fault: WriteFault::Unmet(why),
                    ..
                }),
            ) => note(&mut self.keys[at], CallResult::Refused(expected, *why)),
            (&KeyTask::Get(at), Answer::Got(got)) => {
                let key = &mut self.keys[at];
                let manifest = value_of(&got.record).map(|value| manifest_of(&key.settings, value));
                races::check_body(monitor, ended_us, got, manifest.as_ref());
                if key.settings.strict {
                    monitor.coverage.note(Situation::StrictReads);
                    note(key, CallResult::Read(value_of(&got.record)));
                } else if got.stand_ins.is_empty() {
                    note(key, CallResult::ReadPlainly(value_of(&got.record)));
                } else {
                    monitor.decline(Promise::Linearizable, "stand-ins answered a get");
                }
            }
            (KeyTask::List, Answer::Page(page)) => {
                for raced in self.keys.iter_mut().filter(|key| key.settings.strict) {
                    let listed = page.entries.iter().find_map(|entry| match entry {
                        PageEntry::Object { key, record } if key == raced.name => value_of(&record.decode()),
                        _ => None,
                    });
                    note(raced, CallResult::Read(listed));
                }
            }
            _ => races::report_wrong_kind(monitor, ended_us, answer),
        }
    }

    pub(super) fn check(&self, monitor: &mut Monitor, now_us: u64) {
        for key in self.keys.iter().filter(|key| key.name != MIXED) {
            races::check_history(monitor, now_us, key.name, &key.history);
        }
    }
}

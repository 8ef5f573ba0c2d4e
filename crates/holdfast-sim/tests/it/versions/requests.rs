//! The setting of the stories about versions: the four nodes of [`crate::one_key`] with a bucket that
//! has versions, and the requests for the versions of `k`.

use holdfast_core::types::amendment::{Amender, Amendment, Change};
use holdfast_core::types::bucket::{BucketSettings, Versioning};
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::ids::{RequestId, VersionId};
use holdfast_core::types::lock::{LOCK_HEADER, Lock, Retention, RetentionMode};
use holdfast_core::types::planted::Planted;
use holdfast_core::types::record::Record;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, Get, GetOutcome, Put, PutValue, Request, WantedBodies, WriteFault};
use holdfast_core::wire::round_message::RoundRequest;

use crate::one_key::{four_nodes, register_bucket, value};
use crate::small_cluster::{BEGINNING_MS, SmallCluster, key};

pub(super) const DAY_MS: u64 = 24 * 3_600_000;

/// A node whose clock is further ahead leaves its writes to another home (rule S4).
pub(super) const AHEAD_MS: i64 = 8_000;

/// Four nodes that know a bucket with versioning.
pub(super) fn with_versions(fault: Option<Planted>) -> (SmallCluster, [usize; 4]) {
    with_bucket(fault, Versioning::Enabled)
}

/// Four nodes that know a bucket with object lock.
pub(super) fn with_lock(fault: Option<Planted>) -> (SmallCluster, [usize; 4]) {
    with_bucket(fault, Versioning::Locked)
}

fn with_bucket(fault: Option<Planted>, versioning: Versioning) -> (SmallCluster, [usize; 4]) {
    let (mut cluster, roles) = four_nodes(fault);
    register_bucket(&mut cluster, "bucket", settings_of(versioning));
    (cluster, roles)
}

/// W = 2, without stand-ins.
pub(super) fn settings_of(versioning: Versioning) -> BucketSettings {
    BucketSettings {
        versioning,
        ..value("").settings
    }
}

/// The same write by a front end that has these settings.
pub(super) fn under(versioning: Versioning, put: Put) -> Put {
    Put {
        settings: settings_of(versioning),
        ..put
    }
}

/// A write to `k` in a bucket with versioning.
pub(super) fn write(what: PutValue) -> Put {
    Put {
        value: what,
        ..version("")
    }
}

/// A new version of `k`. The text is its body and its ETag.
pub(super) fn version(text: &str) -> Put {
    under(Versioning::Enabled, value(text))
}

/// The same, if the current version has the ETag `old`.
pub(super) fn version_after(old: &str, text: &str) -> Put {
    Put {
        condition: Some(Box::new(WriteCondition::matching(old.into()))),
        ..version(text)
    }
}

pub(super) fn marker() -> Put {
    write(PutValue::Deletion)
}

pub(crate) fn removal(version: VersionId) -> Put {
    write(PutValue::Removal {
        version,
        bypasses_governance: false,
        by_import: false,
    })
}

/// Changes the version that the put with this request id has written.
pub(super) fn amendment(version: VersionId, put_id: u128, change: Change) -> Put {
    write(PutValue::Amendment(Box::new(Amendment {
        version,
        sibling: RequestId(put_id),
        change,
        bypasses_governance: false,
        by: Amender::Client,
    })))
}

/// Compliance retention until so long after the beginning of the story.
pub(super) const fn compliance(for_ms: u64) -> Retention {
    Retention {
        mode: RetentionMode::Compliance,
        until_ms: BEGINNING_MS + for_ms,
    }
}

/// A new version in a bucket with object lock.
pub(super) fn locked_version(text: &str, retention: Retention) -> Put {
    let lock = Lock {
        retention: Some(retention),
        ..Lock::default()
    };
    let mut put = under(Versioning::Locked, value(text));
    if let PutValue::Object { headers, .. } = &mut put.value {
        headers.push((LOCK_HEADER.to_owned(), lock.encode()));
    }
    put
}

/// The same write, which the coordinator's copy alone confirms.
pub(super) fn with_one_copy(put: Put) -> Put {
    Put { w: Some(1), ..put }
}

/// Why a write fails. `None`: it is acknowledged.
pub(super) fn refusal(cluster: &mut SmallCluster, id: u128, at: usize, put: Put) -> Option<WriteFault> {
    match cluster.ask_as(id, at, Request::Put(put)) {
        Answer::WriteFailed(error) => Some(error.fault),
        _ => None,
    }
}

#[track_caller]
pub(super) fn get(cluster: &mut SmallCluster, at: usize, r: u8, version: Option<VersionId>) -> GetOutcome {
    let get = Get {
        settings: settings_of(Versioning::Enabled),
        key: key("k"),
        r: Some(r),
        bodies: WantedBodies::Newest,
        version,
    };
    match cluster.ask(at, Request::Get(get)) {
        Answer::Got(got) => got,
        other => panic!("not read: {other:?}"),
    }
}

/// What [`current`] and [`by_id`] return for a marker, and where there is no version.
pub(super) const MARKER: &str = "a marker";
pub(super) const NOTHING: &str = "nothing";

/// The body of the current version of `k`, as two homes know it.
#[track_caller]
pub(super) fn current(cluster: &mut SmallCluster, at: usize) -> String {
    text_of(&get(cluster, at, 2, None))
}

/// The body of one version of `k`, as `r` homes know it.
#[track_caller]
pub(super) fn by_id(cluster: &mut SmallCluster, at: usize, r: u8, version: VersionId) -> String {
    text_of(&get(cluster, at, r, Some(version)))
}

#[track_caller]
fn text_of(got: &GetOutcome) -> String {
    match got.record.shown() {
        None => NOTHING.to_owned(),
        Some(shown) if shown.content.is_marker() => MARKER.to_owned(),
        Some(shown) => {
            let body = got.bodies.iter().find(|(dot, _)| *dot == shown.dot);
            String::from_utf8_lossy(&body.expect("a body").1).into_owned()
        }
    }
}

/// A header of the value that a record shows.
pub(super) fn header<'a>(record: &'a Record, name: &str) -> Option<&'a str> {
    let mut headers = record.visible()?.content.headers.iter();
    headers.find(|(other, _)| other == name).map(|(_, text)| text.as_str())
}

/// Runs the round of a write at `at`, and loses its messages to the other homes from one step on. The
/// round has ended afterwards, and all links work.
pub(super) fn break_off(cluster: &mut SmallCluster, id: u128, at: usize, put: Put, lost: LostStep) {
    cluster.loses = match lost {
        LostStep::Accept => |_, _, sent| matches!(round_request(sent), Some(RoundRequest::Accept(..))),
        LostStep::Commit => |_, _, sent| matches!(round_request(sent), Some(RoundRequest::Commit(..))),
    };
    cluster.begin(id, at, Request::Put(put));
    cluster.isolate(at);
    assert!(matches!(cluster.answer(), Answer::WriteFailed(_)));
    cluster.loses = |_, _, _| false;
    reconnect(cluster, at);
}

#[derive(Clone, Copy)]
pub(super) enum LostStep {
    Accept,
    Commit,
}

fn round_request(message: &Message) -> Option<&RoundRequest> {
    match message {
        Message::Round { ask, .. } => Some(ask),
        _ => None,
    }
}

pub(super) fn reconnect(cluster: &mut SmallCluster, at: usize) {
    for other in (0..cluster.nodes.len()).filter(|other| *other != at) {
        cluster.join(at, other);
    }
}

//! Imports (rules M1 to M7): what goes wrong without a rule, where seeds would rarely meet it or see only its cause.

use bytes::Bytes;
use holdfast_core::import::{Unwritten, VersionFacts, admit_write};
use holdfast_core::types::amendment::{Amender, Amendment, Change};
use holdfast_core::types::bucket::{BucketSettings, Versioning};
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::import::{ImportState, ImportedValue, ImportedVersion, tick_of_date};
use holdfast_core::types::lock::{LOCK_HEADER, Lock, Retention, RetentionMode};
use holdfast_core::types::planted::Planted;
use holdfast_core::types::record::Record;
use holdfast_core::wire::message::{Message, WritePurpose};
use holdfast_core::wire::request::{Answer, Get, Put, PutValue, Request, WantedBodies};
use holdfast_core::wire::round_message::RoundRequest;

use crate::members::MINUTE_MS;
use crate::one_key::{bucket, etags, four_nodes, must_put, read, register, register_bucket, stored, value};
use crate::planted::holds_only_without;
use crate::small_cluster::{BEGINNING_MS, SmallCluster, key, must_hold};

/// Longer than the nodes need to collect garbage.
const COLLECTED_MS: u64 = 20 * MINUTE_MS;

const ID: VersionId = VersionId(7);

fn importing(versioning: Versioning) -> BucketSettings {
    BucketSettings {
        versioning,
        import: ImportState::Running,
        ..value("").settings
    }
}

fn with_bucket(fault: Option<Planted>, versioning: Versioning) -> (SmallCluster, [usize; 4]) {
    let (mut cluster, roles) = four_nodes(fault);
    register_bucket(&mut cluster, "bucket", importing(versioning));
    (cluster, roles)
}

fn plain(fault: Option<Planted>) -> (SmallCluster, [usize; 4]) {
    with_bucket(fault, Versioning::Off)
}

fn versioned(fault: Option<Planted>) -> (SmallCluster, [usize; 4]) {
    with_bucket(fault, Versioning::Enabled)
}

fn locked(fault: Option<Planted>) -> (SmallCluster, [usize; 4]) {
    with_bucket(fault, Versioning::Locked)
}

fn write(versioning: Versioning, what: PutValue) -> Put {
    Put {
        settings: importing(versioning),
        value: what,
        ..value("")
    }
}

/// The value of a copy with the ETag `copy`.
fn imported(version: VersionId, date_ms: u64, headers: Vec<(String, String)>) -> PutValue {
    PutValue::Imported(Box::new(ImportedVersion {
        version,
        tick: tick_of_date(date_ms),
        date_ms,
        value: ImportedValue::Object {
            etag: "copy".into(),
            headers,
            body: StoredBody::Inline(Bytes::from_static(b"copy")),
        },
    }))
}

/// A copy of `k` into a bucket without versions.
fn copy(date_ms: u64) -> Put {
    write(Versioning::Off, imported(VersionId::NULL, date_ms, Vec::new()))
}

/// A removal of [`ID`] that asks to bypass governance retention.
fn removal(versioning: Versioning, by_import: bool) -> Put {
    let removal = PutValue::Removal {
        version: ID,
        bypasses_governance: true,
        by_import,
    };
    write(versioning, removal)
}

fn record_of(cluster: &mut SmallCluster, at: usize, version: VersionId) -> Record {
    let get = Get {
        settings: importing(Versioning::Enabled),
        key: key("k"),
        r: Some(3),
        bodies: WantedBodies::None,
        version: Some(version),
    };
    match cluster.ask(at, Request::Get(get)) {
        Answer::Got(got) => got.record,
        other => panic!("not read: {other:?}"),
    }
}

/// Whether the next pass leaves out a version that the source still has.
fn stays_deleted(cluster: &mut SmallCluster, at: usize, version: VersionId) -> bool {
    let theirs = VersionFacts {
        version,
        is_marker: false,
        etag: "copy".into(),
        size: 4,
        date_ms: 1,
    };
    admit_write(&record_of(cluster, at, version), &theirs, tick_of_date(1)) == Err(Unwritten::ChangedHere)
}

/// Writes the row by which an import ends.
fn finish(cluster: &mut SmallCluster) {
    let mut row = bucket("bucket", importing(Versioning::Off));
    (row.settings.version, row.settings.import) = (3, ImportState::Finished);
    row.versions.changed_in = 3;
    register(cluster, 99, row);
}

/// The copy has read the source before the client wrote, and the source's clock is ahead.
#[test]
fn a_slow_copy_hides_no_put() {
    for fault in [Planted::CopyAtPresentTime, Planted::CopyAtSourceTime] {
        holds_only_without(fault, plain, |cluster, [a, b, ..]| {
            must_put(cluster, 1, a, write(Versioning::Off, value("client").value));
            cluster.pass_ms(2_000);
            must_put(cluster, 2, b, copy(BEGINNING_MS + 30_000));
            read(cluster, a, 3) == ["client"]
        });
    }
}

#[test]
fn a_slow_copy_hides_no_put_in_a_strict_bucket() {
    let (mut cluster, [a, b, ..]) = plain(None);
    for (id, mut put) in [(1, write(Versioning::Off, value("client").value)), (2, copy(1))] {
        put.settings.strict = true;
        must_put(&mut cluster, id, a, put);
    }
    assert_eq!(read(&mut cluster, b, 3), ["client"]);
}

#[test]
fn a_slow_copy_leaves_no_sibling() {
    holds_only_without(Planted::ImportedSiblingKept, plain, |cluster, [a, b, ..]| {
        must_put(cluster, 1, a, write(Versioning::Off, value("client").value));
        must_put(cluster, 2, b, copy(1));
        etags(&stored(cluster, b, "k").expect("stored")) == ["client"]
    });
}

#[test]
fn a_clients_deletion_outlasts_garbage_collection() {
    holds_only_without(Planted::ClientDeletionCollected, plain, |cluster, [a, ..]| {
        must_put(cluster, 1, a, write(Versioning::Off, PutValue::Deletion));
        cluster.pass_ms(COLLECTED_MS);
        stays_deleted(cluster, a, VersionId::NULL)
    });
}

#[test]
fn a_clients_removal_outlasts_garbage_collection() {
    holds_only_without(Planted::RemovalUnmarked, versioned, |cluster, [a, ..]| {
        must_put(cluster, 1, a, write(Versioning::Enabled, imported(ID, 1, Vec::new())));
        must_put(cluster, 2, a, removal(Versioning::Enabled, false));
        cluster.pass_ms(COLLECTED_MS);
        stays_deleted(cluster, a, ID)
    });
}

/// The source has lost a version for a while, and shows it again when a client removes it.
#[test]
fn a_clients_removal_outlasts_that_of_a_copy() {
    must_hold(locked(None), |cluster, [a, ..]| {
        must_put(cluster, 1, a, write(Versioning::Locked, imported(ID, 1, Vec::new())));
        must_put(cluster, 2, a, removal(Versioning::Locked, true));
        must_put(cluster, 3, a, removal(Versioning::Locked, false));
        cluster.pass_ms(COLLECTED_MS);
        stays_deleted(cluster, a, ID)
    });
}

#[test]
fn a_stalled_copy_is_refused_after_the_end() {
    let (mut cluster, [a, ..]) = plain(None);
    finish(&mut cluster);
    cluster.ask_as(1, a, Request::Put(copy(1)));
    assert!(read(&mut cluster, a, 3).is_empty());
}

#[test]
fn a_copy_that_reads_its_settings_after_the_end_is_refused() {
    must_hold(plain(None), |cluster, [a, ..]| {
        finish(cluster);
        let mut late = copy(1);
        (late.settings.version, late.settings.import) = (3, ImportState::Finished);
        cluster.ask_as(1, a, Request::Put(late));
        read(cluster, a, 3).is_empty()
    });
}

/// The stand-in is cut off when it gets the copy, and neither delivers nor shows its hint until the import has ended.
#[test]
fn no_hint_delivers_a_copy_after_the_end() {
    holds_only_without(Planted::HintTakesCopy, plain, |cluster, [a, b, c, d]| {
        let mut sloppy = Put { w: Some(1), ..copy(1) };
        sloppy.settings.sloppy = true;
        cluster.isolate(d);
        cluster.ask_as(1, d, Request::Put(sloppy));
        cluster.loses = |from, to, message| match message {
            Message::Write(write) => write.purpose == WritePurpose::Handoff,
            Message::List { .. } => from != to && to == crate::one_key::roles()[3],
            _ => false,
        };
        [a, b, c].into_iter().for_each(|home| cluster.join(d, home));
        finish(cluster);
        cluster.loses = |_, _, _| false;
        cluster.pass_ms(MINUTE_MS);
        read(cluster, a, 3).is_empty()
    });
}

#[test]
fn a_repeated_copy_keeps_the_id_and_the_date() {
    holds_only_without(Planted::CopyGetsNewId, versioned, |cluster, [a, b, ..]| {
        let ids = [(1, a), (2, b)].map(|(id, at)| {
            must_put(
                cluster,
                id,
                at,
                write(Versioning::Enabled, imported(ID, 12_345, Vec::new())),
            )
            .version
        });
        ids == [ID; 2]
            && record_of(cluster, a, ID)
                .visible()
                .is_some_and(|copy| copy.modified_ms() == 12_345)
    });
}

#[test]
fn a_copy_never_bypasses_governance() {
    holds_only_without(Planted::CopyBypassesGovernance, locked, |cluster, [a, ..]| {
        let lock = Lock {
            retention: Some(Retention {
                mode: RetentionMode::Governance,
                until_ms: BEGINNING_MS + COLLECTED_MS,
            }),
            ..Lock::default()
        };
        let headers = vec![(LOCK_HEADER.to_owned(), lock.encode())];
        must_put(cluster, 1, a, write(Versioning::Locked, imported(ID, 1, headers)));
        cluster.ask_as(2, a, Request::Put(removal(Versioning::Locked, true)));
        record_of(cluster, a, ID).visible().is_some()
    });
}

fn copy_of_locked_null(date_ms: u64) -> Put {
    write(Versioning::Locked, imported(VersionId::NULL, date_ms, Vec::new()))
}

/// A copy had found the null version without a lock. A client's hold came before its write, and was lost with the version.
#[test]
fn a_slow_copy_replaces_no_held_null_version() {
    holds_only_without(Planted::CopyReplacesLockedNull, locked, |cluster, [a, b, ..]| {
        must_put(cluster, 1, a, copy_of_locked_null(1_000));
        must_put(cluster, 2, b, copy_of_locked_null(2_000));
        let shown = |cluster: &mut SmallCluster| {
            record_of(cluster, a, VersionId::NULL)
                .visible()
                .cloned()
                .expect("a copy")
        };
        let hold = Amendment {
            version: VersionId::NULL,
            sibling: shown(cluster).request,
            change: Change::LegalHold(true),
            bypasses_governance: false,
            by: Amender::Client,
        };
        must_put(
            cluster,
            3,
            a,
            write(Versioning::Locked, PutValue::Amendment(Box::new(hold))),
        );
        cluster.ask_as(4, b, Request::Put(copy_of_locked_null(3_000)));
        let kept = shown(cluster);
        kept.dot.is_imported() && kept.modified_ms() == 2_000 && kept.content.lock().legal_hold == Some(true)
    });
}

/// Only its proposer has accepted the copy, and would otherwise commit it after the verification.
#[test]
fn a_read_of_all_homes_finds_a_copy_that_is_only_accepted() {
    must_hold(locked(None), |cluster, [a, b, ..]| {
        cluster.loses =
            |_, _, message| matches!(message, Message::Round { ask, .. } if matches!(**ask, RoundRequest::Accept(..)));
        cluster.ask_as(1, a, Request::Put(copy_of_locked_null(1_000)));
        cluster.loses = |_, _, _| false;
        record_of(cluster, b, VersionId::NULL).visible().is_some()
    });
}

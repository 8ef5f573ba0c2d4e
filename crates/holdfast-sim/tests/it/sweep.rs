//! The sweep ends uploads and frees unnamed chunks by the trusted time, and spares what an upload names (rules D10, J2).

use bytes::Bytes;
use holdfast_core::registry::{RegistryEntry, StoredSetting, system_settings};
use holdfast_core::trusted_time::TrustedTime;
use holdfast_core::types::ids::{PartId, UploadId};
use holdfast_core::types::planted::Planted;
use holdfast_core::types::reserved::TIME_SETTING;
use holdfast_core::wire::registry_change::RegistryRow;
use holdfast_core::wire::request::{Answer, Request, Upload, UploadPart, UploadState, UploadStep, WriteChunk};

use crate::members::write;
use crate::one_key::{chunk, has_chunk, register_bucket};
use crate::planted::holds_only_without;
use crate::small_cluster::{BEGINNING_MS, SmallCluster, key, must_hold, settings};

const DAY_MS: u64 = 24 * 3_600_000;
const UPLOAD: UploadId = UploadId(1);
/// Two sweeps, and the collections that follow them.
const SWEPT_MS: u64 = 120_000;

fn ask(cluster: &mut SmallCluster, step: UploadStep) -> Answer {
    let (settings, key) = (settings(2), key("k"));
    cluster.ask(0, Request::Upload(Upload { settings, key, step }))
}

/// Three nodes with an open upload, and a chunk that has a day to join it.
fn uploading(fault: Option<Planted>) -> (SmallCluster, ()) {
    let mut cluster = SmallCluster::configured(3, fault, |config| {
        (config.message_life_ms, config.dead_wait_ms) = (3_000, 1_000);
    });
    register_bucket(&mut cluster, "bucket", settings(2));
    let create = UploadStep::Create {
        id: UPLOAD,
        headers: Vec::new(),
        initiator: String::new(),
    };
    assert_eq!(ask(&mut cluster, create), Answer::UploadCreated);
    let write = WriteChunk {
        settings: settings(2),
        owner: key("k"),
        id: chunk(),
        commit_deadline_ms: BEGINNING_MS + DAY_MS,
        body: Bytes::from_static(b"!"),
    };
    assert_eq!(cluster.ask(0, Request::WriteChunk(write)), Answer::ChunkWritten);
    (cluster, ())
}

fn put_part(cluster: &mut SmallCluster, part: PartId) {
    let part = UploadPart {
        number: 1,
        part,
        size: 1,
        chunk_bytes: 1,
        etag: String::new(),
        checksums: Vec::new(),
        modified_ms: 0,
    };
    assert_eq!(
        ask(cluster, UploadStep::PutPart { id: UPLOAD, part }),
        Answer::PartStored
    );
}

fn store_time(cluster: &mut SmallCluster, time: TrustedTime) {
    let entry = RegistryEntry::Setting(StoredSetting {
        name: TIME_SETTING.into(),
        value: Some(time.to_string().into()),
    });
    let mut put = RegistryRow::default().replace(system_settings(3), &entry);
    (put.context, put.condition) = (None, None);
    write(cluster, 0, put);
}

/// Sets all clocks to a day, as on the disks of one machine. Returns whether the upload and the chunk survive.
fn sweep_on(cluster: &mut SmallCluster, day: u64) -> (bool, bool) {
    (0..3).for_each(|at| cluster.set_clock(at, (day * DAY_MS) as i64));
    cluster.pass_ms(SWEPT_MS);
    let read = ask(cluster, UploadStep::Read { id: UPLOAD });
    (
        matches!(read, Answer::Upload(info, _) if info.state == UploadState::Open),
        has_chunk(cluster, 0),
    )
}

/// A machine whose clock had jumped aborted all uploads, and removed the chunks of bodies that were still arriving.
#[test]
fn a_clock_that_has_jumped_sweeps_nothing() {
    let before = TrustedTime::at(BEGINNING_MS);
    for stored in [before, before.advanced_to(BEGINNING_MS + 365 * DAY_MS)] {
        holds_only_without(Planted::SweptByOwnClock, uploading, |cluster, ()| {
            store_time(cluster, stored);
            sweep_on(cluster, 365) == (true, true)
        });
    }
}

#[test]
fn no_upload_expires_before_a_time_is_stored() {
    holds_only_without(Planted::SweptByOwnClock, uploading, |cluster, ()| {
        sweep_on(cluster, 365).0
    });
}

#[test]
fn a_part_outlives_its_own_deadline_until_all_homes_agree_that_its_upload_has_expired() {
    let (mut cluster, ()) = uploading(None);
    cluster.loses_comparisons = true;
    cluster.isolate(2);
    put_part(&mut cluster, chunk().part);
    cluster.restart(2);
    store_time(&mut cluster, TrustedTime::at(BEGINNING_MS + 6 * DAY_MS));
    assert_eq!(sweep_on(&mut cluster, 6), (true, true));
    store_time(&mut cluster, TrustedTime::at(BEGINNING_MS + 8 * DAY_MS));
    cluster.isolate(2);
    assert_eq!(sweep_on(&mut cluster, 8), (true, true));
    cluster.restart(2);
    assert_eq!(sweep_on(&mut cluster, 8), (false, false));
}

/// No home notes a part that is replaced, so an upload's name for it is not final.
#[test]
fn a_part_that_is_replaced_after_a_sweep_is_swept_again() {
    must_hold(uploading(None), |cluster, ()| {
        put_part(cluster, chunk().part);
        store_time(cluster, TrustedTime::at(BEGINNING_MS + 2 * DAY_MS));
        assert_eq!(sweep_on(cluster, 2), (true, true));
        put_part(cluster, PartId(u128::MAX));
        sweep_on(cluster, 2) == (true, false)
    });
}

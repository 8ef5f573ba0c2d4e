//! Versions leave one cluster as a stream of frames, and enter another one unchanged.

use std::thread;

use bytes::{Bytes, BytesMut};
use holdfast_core::types::bucket::{Conflict, Versioning};
use holdfast_core::types::import::ImportState;
use holdfast_node::cluster::CreateBucket;
use holdfast_objects::server::Server as _;
use holdfast_objects::storage::hidden_buckets::HiddenBucket;
use holdfast_s3::model::checksum::Algorithm;
use holdfast_s3::portable::{
    PortableEncryption, PortablePart, PortableVersion, StreamEnd, VersionFrame, VersionFrameReader, VersionReceipt,
};

use crate::client::Reply;
use crate::encryption::{SSE, named, of_customer, ok};
use crate::rest::request;
use crate::server::Server;
use crate::sign::{Call, Framing, call};

const BUCKET: &str = "things";
const WRITES: &str = "/v1/restore/buckets/things/versions";

fn block_on<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.unwrap().block_on(work)
}

fn cluster(versioning: Versioning, import: ImportState) -> Server {
    let server = Server::start();
    let new = CreateBucket {
        versioning,
        import,
        conflict: if versioning.has_versions() {
            Conflict::Newest
        } else {
            Conflict::Siblings
        },
        ..CreateBucket::default()
    };
    for (name, new) in [(BUCKET, new), (HiddenBucket::Imports.name(), CreateBucket::default())] {
        block_on(server.memory.client().create_bucket(name, new)).unwrap();
    }
    assert_eq!(request(&server, "PUT", "/v1/encryption-keys/k", &[], b"").status, 200);
    server
}

fn finish_restore(server: &Server) {
    let client = server.memory.client();
    let bucket = block_on(client.read_bucket(BUCKET)).unwrap().unwrap();
    block_on(client.change_bucket_everywhere(&bucket, |row| row.settings.import = ImportState::Finished)).unwrap();
}

fn stream_of(frames: &[VersionFrame]) -> BytesMut {
    let mut stream = BytesMut::new();
    let end = VersionFrame::End(StreamEnd::default());
    frames
        .iter()
        .chain([&end])
        .for_each(|it| it.clone().append_to(&mut stream));
    stream
}

/// The frames before the end.
fn frames_of(reply: Reply) -> Vec<VersionFrame> {
    assert_eq!(reply.status, 200, "{}", reply.text());
    let (mut reader, mut bytes, mut frames) = (VersionFrameReader::default(), Bytes::from(reply.body), Vec::new());
    while let Some(frame) = reader.next(&mut bytes).unwrap() {
        frames.push(frame);
    }
    assert_eq!(frames.pop(), Some(VersionFrame::End(StreamEnd::default())));
    frames
}

/// The versions in the order of a restore: by key, oldest first.
fn listing(server: &Server) -> Vec<PortableVersion> {
    let frames = frames_of(request(server, "GET", "/v1/backup/buckets/things/versions", &[], b""));
    let version = |frame| match frame {
        VersionFrame::Version(version) => *version,
        other => panic!("{other:?}"),
    };
    frames.into_iter().rev().map(version).collect()
}

fn bodies(server: &Server, versions: &[PortableVersion]) -> Vec<VersionFrame> {
    let wanted = stream_of(&Vec::from_iter(
        versions.iter().map(|it| VersionFrame::Wanted(it.address())),
    ));
    frames_of(request(
        server,
        "POST",
        "/v1/backup/buckets/things/bodies",
        &[],
        &wanted,
    ))
}

fn send(server: &Server, frames: &[VersionFrame]) -> Vec<VersionReceipt> {
    let receipt = |frame| match frame {
        VersionFrame::Receipt(receipt) => receipt,
        other => panic!("{other:?}"),
    };
    let answer = frames_of(request(server, "POST", WRITES, &[], &stream_of(frames)));
    answer.into_iter().map(receipt).collect()
}

fn heads(versions: &[PortableVersion]) -> Vec<VersionFrame> {
    versions
        .iter()
        .map(|it| VersionFrame::Version(Box::new(it.clone())))
        .collect()
}

/// What must be equal in both clusters. The hashes stand for the data.
fn content(server: &Server) -> Vec<VersionFrame> {
    let mut frames = bodies(server, &listing(server));
    frames.retain(|frame| !matches!(frame, VersionFrame::Data(_)));
    for frame in &mut frames {
        if let VersionFrame::Version(version) = frame {
            version.stamp.clear();
        }
    }
    frames
}

fn restore(source: &Server, target: &Server) {
    let versions = listing(source);
    let stored = send(target, &bodies(source, &versions));
    assert_eq!(stored, vec![VersionReceipt::Stored; versions.len()]);
    assert_eq!(
        send(target, &heads(&versions)),
        vec![VersionReceipt::Present; versions.len()]
    );
    assert_eq!(content(target), content(source));
}

/// A cluster that drops leading slashes by default refused the key `/a` of a backup, so the restore never finished.
#[test]
fn a_restored_key_keeps_its_leading_slash_whatever_the_default_is() {
    let source = &cluster(Versioning::Off, ImportState::Never);
    let target = &cluster(Versioning::Off, ImportState::Restoring);
    let drops = br#"{"drop_leading_slashes": true}"#;
    assert_eq!(
        request(target, "PUT", "/v1/cluster/bucket-defaults", &[], drops).status,
        200
    );
    let paths = ["/things//a", "/things/a"];
    for path in paths {
        ok(call("PUT", path).body(path.to_owned()), source);
    }
    restore(source, target);
    finish_restore(target);
    for path in paths {
        assert_eq!(ok(call("GET", path), target).text(), path);
    }
}

fn bytes(length: usize) -> Vec<u8> {
    let mut bytes = Vec::from_iter(0..251).repeat(length / 251 + 1);
    bytes.truncate(length);
    bytes
}

/// Uploads the parts 2 and 7, with checksums.
fn put_in_parts(server: &Server, path: &str, encrypted: fn(Call) -> Call, with_key: fn(Call) -> Call) {
    let begin = call("POST", path)
        .query("uploads", "")
        .header("x-amz-checksum-algorithm", "CRC32");
    let id = ok(encrypted(begin), server).element("UploadId").unwrap();
    let mut document = String::from("<CompleteMultipartUpload>");
    for (number, body) in [("2", bytes(5 << 20)), ("7", bytes(70_000))] {
        let crc = Algorithm::Crc32.of(&body).value;
        let part = call("PUT", path).query("uploadId", &id).query("partNumber", number);
        let part = part.header("x-amz-checksum-crc32", &crc).framing(Framing::Unsigned);
        let reply = ok(with_key(part.body(body)), server);
        let etag = reply.header("etag").unwrap();
        document += &format!(
            "<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag><ChecksumCRC32>{crc}</ChecksumCRC32></Part>"
        );
    }
    let complete = call("POST", path).query("uploadId", &id);
    let reply = ok(with_key(complete.body(document + "</CompleteMultipartUpload>")), server);
    assert!(reply.element("ETag").is_some(), "{}", reply.text());
}

/// The answer to a read, without the headers that differ between requests.
fn answer(read: Call, server: &Server) -> (Vec<(String, String)>, blake3::Hash) {
    let mut reply = ok(read, server);
    let differs = |name: &str| name == "date" || name.ends_with("request-id") || name == "x-amz-id-2";
    reply
        .headers
        .retain(|(name, _)| !differs(name) && !name.starts_with("holdfast-"));
    reply.headers.sort();
    (reply.headers, blake3::hash(&reply.body))
}

type Encrypt = fn(Call) -> Call;
const PLAIN: Encrypt = |call| call;
const CUSTOMER: Encrypt = |call| of_customer(call, 0);

#[test]
fn bodies_of_every_kind_are_read_alike_after_a_restore() {
    let kinds: [(Encrypt, Encrypt); 4] = [
        (PLAIN, PLAIN),
        (|call| call.header(SSE, "AES256"), PLAIN),
        (|call| named(call, "k"), PLAIN),
        (CUSTOMER, CUSTOMER),
    ];
    thread::scope(|scope| {
        for (encrypted, with_key) in kinds {
            scope.spawn(move || restore_bodies(encrypted, with_key));
        }
    });
}

fn restore_bodies(encrypted: Encrypt, with_key: Encrypt) {
    let source = &cluster(Versioning::Off, ImportState::Never);
    let target = &cluster(Versioning::Off, ImportState::Restoring);
    let get = |path: &str| call("GET", path).header("x-amz-checksum-mode", "ENABLED");
    let mut reads = Vec::new();
    for length in [0, 9, 300_000] {
        let (path, body) = (format!("/things/{length}"), bytes(length));
        let put = call("PUT", &path).header("x-amz-meta-colour", "grün");
        let put = put.header("x-amz-checksum-crc32", &Algorithm::Crc32.of(&body).value);
        ok(encrypted(put.body(body)), source);
        reads.push(get(&path));
    }
    put_in_parts(source, "/things/parts", encrypted, with_key);
    let parts = || get("/things/parts");
    let attributes = call("GET", "/things/parts").query("attributes", "");
    reads.extend([
        parts(),
        parts().query("partNumber", "2"),
        parts().header("range", "bytes=5242000-5243000"),
        attributes.header("x-amz-object-attributes", "ETag,Checksum,ObjectParts"),
    ]);
    restore(source, target);
    finish_restore(target);
    for read in reads.into_iter().map(with_key) {
        assert_eq!(answer(read.clone(), target), answer(read, source));
    }
}

#[test]
fn versions_keep_their_ids_order_tags_and_locks() {
    let source = &cluster(Versioning::Locked, ImportState::Never);
    let target = &cluster(Versioning::Locked, ImportState::Restoring);
    let object = |method| call(method, "/things/a");
    ok(object("PUT").body("first").header("x-amz-tagging", "age=old"), source);
    ok(object("DELETE"), source);
    let locked = object("PUT").header("x-amz-object-lock-mode", "GOVERNANCE");
    let locked = locked.header("x-amz-object-lock-retain-until-date", "2999-01-01T00:00:00Z");
    let crc = Algorithm::Crc32.of(b"last").value;
    ok(locked.header("x-amz-checksum-crc32", &crc).body("last"), source);
    restore(source, target);

    let tags = "<Tagging><TagSet><Tag><Key>a b</Key><Value>ü</Value></Tag></TagSet></Tagging>";
    ok(object("PUT").query("tagging", "").body(tags), source);
    let hold = "<LegalHold><Status>ON</Status></LegalHold>";
    ok(object("PUT").query("legal-hold", "").body(hold), source);
    let mut versions = listing(source);
    assert_eq!(send(target, &heads(&versions)), vec![VersionReceipt::Present; 3]);
    assert_eq!(content(target), content(source));

    let lock = versions[2].headers.iter_mut().find(|it| it.0 == "holdfast-lock");
    lock.unwrap().1 = "hold=on".into();
    versions[0].etag = "other".into();
    for receipt in [0, 2].map(|at| send(target, &heads(&versions[at..=at]))) {
        assert!(matches!(receipt[..], [VersionReceipt::Refused { .. }]), "{receipt:?}");
    }
    assert_eq!(content(target), content(source));
}

#[test]
fn no_received_version_replaces_a_locked_null_version() {
    for lock in ["legal-hold", "retention"] {
        let source = &cluster(Versioning::Suspended, ImportState::Never);
        let target = &cluster(Versioning::Locked, ImportState::Restoring);
        ok(call("PUT", "/things/a").body("other"), source);
        let other = bodies(source, &listing(source));
        ok(call("PUT", "/things/a").body("locked"), source);
        for (path, setting, document) in [
            (
                "/things",
                "versioning",
                "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
            ),
            (
                "/things",
                "object-lock",
                "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>",
            ),
            ("/things/a", "legal-hold", "<LegalHold><Status>ON</Status></LegalHold>"),
            (
                "/things/a",
                "retention",
                "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>2999-01-01T00:00:00Z</RetainUntilDate></Retention>",
            ),
        ] {
            if path == "/things" || setting == lock {
                ok(call("PUT", path).query(setting, "").body(document), source);
            }
        }
        restore(source, target);
        let receipt = send(target, &other);
        assert!(matches!(receipt[..], [VersionReceipt::Refused { .. }]), "{receipt:?}");
        finish_restore(target);
        let removal = call("DELETE", "/things/a").query("versionId", "null");
        assert_eq!(removal.s3(target).code(), "AccessDenied");
        assert_eq!(content(target), content(source));
    }
}

#[test]
fn siblings_and_changed_tags_return() {
    let source = &cluster(Versioning::Off, ImportState::Never);
    let target = &cluster(Versioning::Off, ImportState::Restoring);
    let path = "/v1/buckets/things/objects/k";
    let first = request(source, "PUT", path, &[], b"first");
    let seen = [("holdfast-context", first.header("holdfast-context").unwrap())];
    for body in [&b"hidden"[..], b"shown"] {
        assert_eq!(request(source, "PUT", path, &seen, body).status, 201);
    }
    let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
    ok(call("PUT", "/things/k").query("tagging", "").body(tags), source);
    restore(source, target);
    finish_restore(target);
    let shown = ok(call("GET", "/things/k"), target);
    let counts = ["holdfast-siblings", "x-amz-tagging-count"].map(|name| shown.header(name));
    assert_eq!((shown.text().as_str(), counts), ("shown", [Some("2"), Some("1")]));
}

#[test]
fn a_body_that_is_gone_or_lost_does_not_stop_the_others() {
    let source = &cluster(Versioning::Off, ImportState::Never);
    for (key, length) in [("d", 1), ("c", 40_000), ("b", 2), ("a", 3)] {
        ok(call("PUT", &format!("/things/{key}")).body(bytes(length)), source);
    }
    let versions = listing(source);
    ok(call("DELETE", "/things/d"), source);
    ok(call("PUT", "/things/b").body("newer"), source);
    source.memory.lose_chunks_from(0);
    let mut frames = bodies(source, &versions);
    frames.retain(|frame| {
        !matches!(
            frame,
            VersionFrame::Part(_) | VersionFrame::Data(_) | VersionFrame::PartEnd(_)
        )
    });
    let [
        VersionFrame::Gone,
        VersionFrame::Failed(_),
        VersionFrame::Version(newer),
        VersionFrame::Version(same),
    ] = &frames[..]
    else {
        panic!("{frames:?}");
    };
    assert_eq!((newer.size, &**same), (5, &versions[3]));
}

fn invented(etag: &str, size: u64) -> PortableVersion {
    PortableVersion {
        key: "k".into(),
        id: "null".into(),
        date_ms: 1_000,
        etag: etag.into(),
        size,
        ..PortableVersion::default()
    }
}

/// A part of one byte, which is its number.
fn part(number: u16, is_last: bool) -> [VersionFrame; 3] {
    let data = [number as u8];
    let head = PortablePart {
        number,
        length: 1,
        is_last,
        ..PortablePart::default()
    };
    let hash = blake3::hash(&data).into();
    [
        VersionFrame::Part(head),
        VersionFrame::Data(data.to_vec().into()),
        VersionFrame::PartEnd(hash),
    ]
}

#[test]
fn a_stream_that_was_cut_continues_at_its_next_part() {
    let target = &cluster(Versioning::Off, ImportState::Restoring);
    let head = heads(&[invented("etag-9", 9)]);
    let with_parts = |from: u16| [head.clone(), (from..=9).flat_map(|it| part(it, it == 9)).collect()].concat();
    let needs = |parts_held| [VersionReceipt::NeedsBody { parts_held }];
    assert_eq!(send(target, &with_parts(5)), needs(0));
    let cut = stream_of(&with_parts(1)[..1 + 4 * 3 + 2]);
    assert_eq!(request(target, "POST", WRITES, &[], &cut[..cut.len() - 1]).status, 400);
    assert_eq!((send(target, &head), listing(target)), (needs(4).into(), vec![]));
    assert_eq!(send(target, &with_parts(5)), [VersionReceipt::Stored]);
    finish_restore(target);
    assert_eq!(ok(call("GET", "/things/k"), target).body, Vec::from_iter(1..=9));
    assert_eq!(request(target, "POST", WRITES, &[], &stream_of(&head)).status, 409);
}

#[test]
fn a_receiver_stores_nothing_that_an_export_cannot_produce() {
    let target = &cluster(Versioning::Off, ImportState::Restoring);
    let whole = |version| [heads(&[version]), part(0, true).into()].concat();
    let changes: [fn(&mut PortableVersion); 12] = [
        |it| it.key.clear(),
        |it| it.id = "1f".repeat(16),
        |it| it.etag = "a\nb".into(),
        |it| it.etag = "in-parts".into(),
        |it| it.size = 2,
        |it| it.date_ms = u64::MAX,
        |it| it.headers.push(("holdfast-sealed".into(), "1 0 0  0".into())),
        |it| it.headers.push((SSE.into(), "AES256".into())),
        |it| it.headers.push(("set-cookie".into(), "a=b".into())),
        |it| it.headers.push(("x-amz-meta-a".into(), "a\r\nb".into())),
        |it| it.headers.push(("holdfast-lock".into(), "hold=on".into())),
        |it| it.encryption = Some(PortableEncryption::CustomerKey { headers: vec![] }),
    ];
    for change in changes {
        let mut version = invented("etag", 1);
        change(&mut version);
        let receipts = send(target, &whole(version.clone()));
        assert!(
            matches!(receipts[..], [VersionReceipt::Refused { .. }]),
            "{version:?}: {receipts:?}"
        );
    }
    let mut damaged = whole(invented("etag", 1));
    damaged[3] = VersionFrame::PartEnd([0; 32]);
    assert!(matches!(send(target, &damaged)[..], [VersionReceipt::Failed { .. }]));
    let deletion = [VersionFrame::Deletion(invented("", 0).address())];
    assert!(matches!(send(target, &deletion)[..], [VersionReceipt::Refused { .. }]));
    for frames in [
        &part(0, true)[..],
        &[VersionFrame::Gone],
        &heads(&vec![PortableVersion::default(); 1_001]),
    ] {
        assert_eq!(request(target, "POST", WRITES, &[], &stream_of(frames)).status, 400);
    }
    assert_eq!(listing(target), []);
    assert_eq!(send(target, &whole(invented("etag", 1))), [VersionReceipt::Stored]);
}

/// A version of one byte with an id and a lock. Its number is also its date.
fn locked(number: u8, lock: &str) -> PortableVersion {
    PortableVersion {
        id: format!("{number:02x}").repeat(16),
        date_ms: number.into(),
        headers: Vec::from_iter((!lock.is_empty()).then(|| ("holdfast-lock".into(), lock.into()))),
        ..invented("etag", 1)
    }
}

fn with_body(version: PortableVersion) -> Vec<VersionFrame> {
    [heads(&[version]), part(0, true).into()].concat()
}

/// A receiver took the step from governance to compliance for a shortening, and kept the weaker lock.
#[test]
fn a_receiver_takes_a_stronger_lock_and_no_weaker_one() {
    let target = &cluster(Versioning::Locked, ImportState::Restoring);
    send(target, &with_body(locked(1, "governance=90000000000005")));
    for (lock, is_taken) in [
        ("compliance=90000000000004", false),
        ("compliance=90000000000005", true),
        ("governance=90000000000009", false),
        ("compliance=90000000000006", true),
    ] {
        let receipts = send(target, &heads(&[locked(1, lock)]));
        assert_eq!(receipts == [VersionReceipt::Present], is_taken, "{lock}: {receipts:?}");
        assert_eq!(listing(target)[0].headers[0].1 == lock, is_taken, "{lock}");
    }
}

/// A version that had ever been locked could not be moved, so an older one that arrived later stayed current.
#[test]
fn a_locked_version_moves_into_the_senders_order_and_keeps_its_bytes_and_its_lock() {
    const LONG: &str = "compliance=90000000000000";
    for (first, offered, kept) in [(LONG, LONG, LONG), (LONG, "", LONG), ("governance=1", "", "")] {
        let target = &cluster(Versioning::Locked, ImportState::Restoring);
        send(target, &with_body(locked(1, first)));
        send(target, &heads(&[locked(1, offered)]));
        let mut forged = with_body(locked(1, offered));
        forged[2..].clone_from_slice(&part(7, true)[1..]);
        let receipts = send(target, &[with_body(locked(2, LONG)), forged].concat());
        assert_eq!(receipts[1] == VersionReceipt::Stored, offered == kept, "{receipts:?}");
        let mut versions = listing(target);
        versions.iter_mut().for_each(|version| version.stamp.clear());
        assert_eq!(versions, [locked(2, LONG), locked(1, kept)]);
        finish_restore(target);
        assert_eq!(ok(call("GET", "/things/k"), target).body, [0]);
    }
}

#[test]
fn a_moved_version_keeps_its_encrypted_parts() {
    let source = &cluster(Versioning::Locked, ImportState::Never);
    let target = &cluster(Versioning::Locked, ImportState::Restoring);
    put_in_parts(source, "/things/k", |call| named(call, "k"), PLAIN);
    restore(source, target);
    let versions = listing(source);
    let predecessor = PortableVersion {
        date_ms: versions[0].date_ms + 1,
        ..locked(1, "")
    };
    let receipts = send(target, &[with_body(predecessor), heads(&versions)].concat());
    assert_eq!(receipts, vec![VersionReceipt::Stored; 2]);
    finish_restore(target);
    let get = || call("GET", "/things/k").header("x-amz-checksum-mode", "ENABLED");
    assert_eq!(answer(get(), target), answer(get(), source));
}

/// Of two concurrent puts, the second fan-out of one lifted it above the other after both had been sent (rule V3).
#[test]
fn a_locked_version_that_has_risen_at_its_origin_becomes_current() {
    let target = &cluster(Versioning::Locked, ImportState::Restoring);
    let [mut risen, other] = [1, 2].map(|number| locked(number, "governance=90000000000000"));
    send(target, &[with_body(risen.clone()), with_body(other.clone())].concat());
    risen.date_ms = 1_003;
    let receipts = send(target, &heads(&[other, risen.clone()]));
    assert_eq!(receipts, [VersionReceipt::Present, VersionReceipt::Stored]);
    let mut current = listing(target).remove(1);
    current.stamp.clear();
    assert_eq!(current, risen);
}

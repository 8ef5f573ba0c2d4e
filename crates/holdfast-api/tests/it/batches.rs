//! Requests about many objects: what they may cost, and the zips that they return.

use std::io::{Cursor, Read};

use serde_json::json;

use crate::owners::{multi_delete, with_box};
use crate::sign::call;
use crate::teams::{ROOT, add_key, eventually, rest_ok};

/// Each of a thousand failures repeated a name of 30,000 bytes.
#[test]
fn an_answer_repeats_no_oversized_name() {
    let (server, long) = (with_box("x-amz-acl", "private"), "b".repeat(30_000));
    let moves = vec![json!({"key": "hers", "to_key": "b"}); 1_000];
    add_key(
        &server,
        "reader",
        None,
        Some(json!({"Effect": "Allow", "Action": "s3:Get*", "Resource": "*"})),
    );
    for (who, path, batch, status) in [
        (
            "alice",
            "box/move".to_owned(),
            json!({"objects": moves, "to_bucket": long}),
            400,
        ),
        (
            "reader",
            format!("{long}/delete"),
            json!({"objects": [{"key": "a"}]}),
            403,
        ),
    ] {
        let reply = call("POST", &format!("/v1/buckets/{path}"))
            .body(batch.to_string())
            .rest_as(&server, who);
        assert_eq!(reply.status, status);
        assert!(reply.body.len() < 1_000, "{}", reply.body.len());
    }
    let failed = rest_ok(
        &server,
        "alice",
        "POST",
        "buckets/box/move",
        &json!({"objects": moves, "to_bucket": long[..63]}),
    );
    assert_eq!(failed["failures"].as_array().unwrap().len(), 1_000);
    assert!(failed.to_string().len() < 512_000, "the move reserves too little");
}

/// Deleting missing keys filled the disks of a user who had a quota of 1 MB.
#[test]
fn a_quota_bounds_delete_markers() {
    let server = with_box("x-amz-acl", "private");
    rest_ok(
        &server,
        ROOT,
        "PUT",
        "users/alice/quota",
        &json!({"bytes": 1_000_000, "objects": 10}),
    );
    rest_ok(
        &server,
        ROOT,
        "PUT",
        "buckets/box/versioning",
        &json!({"versioning": "enabled"}),
    );
    let mut markers = Vec::new();
    for batch in 0..15 {
        let keys: Vec<_> = (0..100).map(|number| format!("{batch}-{number}")).collect();
        let answer = multi_delete(&keys.iter().map(String::as_str).collect::<Vec<_>>())
            .s3_as(&server, "alice")
            .text();
        for deleted in answer.split("<Deleted>").skip(1) {
            let text_of = |tag| deleted.split_once(tag).unwrap().1.split('<').next().unwrap();
            markers.push(json!({"key": text_of("<Key>"), "version_id": text_of("<DeleteMarkerVersionId>")}));
        }
    }
    assert!((1_000..1_400).contains(&markers.len()), "{}", markers.len());
    let delete = |path| call("DELETE", path).s3_as(&server, "alice");
    assert_eq!(delete("/box/missing").code(), "QuotaExceeded");
    assert_eq!(delete("/box/hers").status, 204);
    assert_eq!(call("PUT", "/box/new").s3_as(&server, "alice").status, 200);
    rest_ok(
        &server,
        "alice",
        "POST",
        "buckets/box/delete",
        &json!({"objects": markers[900..]}),
    );
    eventually(|| (delete("/box/missing").status == 204).then_some(()));
}

#[test]
fn no_number_of_markers_keeps_an_object_from_being_deleted() {
    let server = with_box("x-amz-acl", "private");
    let set = |path, body| rest_ok(&server, ROOT, "PUT", path, &body);
    set("users/alice/quota", json!({"objects": 3_000}));
    set("buckets/box/versioning", json!({"versioning": "enabled"}));
    for batch in 0..25 {
        let keys: Vec<_> = (0..100).map(|number| format!("{batch}-{number}")).collect();
        multi_delete(&keys.iter().map(String::as_str).collect::<Vec<_>>()).s3_as(&server, "alice");
    }
    set("users/alice/quota", json!({"objects": 10}));
    let delete = |path| call("DELETE", path).s3_as(&server, "alice");
    eventually(|| (delete("/box/missing").status == 403).then_some(()));
    assert_eq!(delete("/box/hers").status, 204);
}

/// Java's `ZipInputStream` refuses a stored entry that has a data descriptor.
#[test]
fn the_entries_of_a_zip_are_deflated() {
    let server = with_box("x-amz-acl", "private");
    let bodies =
        [0, 1, 65_534, 65_535, 65_536, 131_070, 300_000].map(|size| (0..251).cycle().take(size).collect::<Vec<u8>>());
    for body in &bodies {
        call("PUT", &format!("/box/{}", body.len())).body(&body[..]).s3(&server);
    }
    let bytes = call("GET", "/v1/buckets/box/zip").rest_as(&server, ROOT).body;
    let mut archive = zip::ZipArchive::new(Cursor::new(bytes)).unwrap();
    for body in bodies {
        let (mut entry, mut read) = (archive.by_name(&body.len().to_string()).unwrap(), Vec::new());
        assert_eq!(entry.compression(), zip::CompressionMethod::Deflated);
        entry.read_to_end(&mut read).unwrap();
        assert!(read == body, "{}", body.len());
    }
}

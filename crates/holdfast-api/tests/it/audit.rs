//! Who gets audit records and access logs, and what the records say.

use holdfast_proto::v1;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::grpc::with_clients;
use crate::owners::with_box;
use crate::server::{Server, TOKEN};
use crate::sign::{Call, base64, call};
use crate::teams::{ROOT, STRANGER, add_key, change_box, eventually, for_all, rest_ok, set_policy, with_users};

fn get(server: &Server, path: &str) -> Value {
    rest_ok(server, ROOT, "GET", path, &Value::Null)
}

fn search() -> Call {
    call("GET", "/v1/audit/records").query("bucket", "box")
}

fn put_document(path: &str, kind: &str, document: &str) -> Call {
    let checksum = base64(&Sha256::digest(document));
    call("PUT", path)
        .query(kind, "")
        .header("x-amz-checksum-sha256", &checksum)
        .body(document)
}

/// A user who was given the target read the records of all teams.
#[test]
fn the_target_belongs_to_no_user() {
    let server = with_users();
    assert_eq!(call("PUT", "/box").s3(&server).status, 200);
    rest_ok(&server, ROOT, "PUT", "audit", &json!({"bucket": "box"}));
    let give = || {
        call("PUT", "/v1/buckets/box/ownership")
            .body(r#"{"user": "bob"}"#)
            .rest_as(&server, ROOT)
    };
    assert!(give().text().contains("The audit log goes to this bucket"));
    // An older release, or a race, can still give it away.
    change_box(&server, |access| access.ownership.user = Some("bob".into()));
    let failures = || {
        call("GET", "/v1/audit/records")
            .query("operation", "DeliveryFailed")
            .rest_as(&server, ROOT)
    };
    eventually(|| failures().text().contains("it belongs to the user bob").then_some(()));
    rest_ok(&server, ROOT, "PUT", "audit", &json!({}));
    assert_eq!(give().status, 200);
}

#[test]
fn no_policy_lets_a_guest_search_the_records() {
    let server = with_box("x-amz-acl", "private");
    for (id, bucket) in [("guest", "arn:aws:s3:::other"), ("auditor", "arn:aws:s3:::box")] {
        add_key(
            &server,
            id,
            None,
            Some(json!({"Effect": "Allow", "Action": "s3:*", "Resource": bucket})),
        );
    }
    set_policy(&server, &for_all("Allow", &["s3:*"]));
    let statuses = ["guest", "bob", "alice", "auditor"].map(|who| search().rest_as(&server, who).status);
    assert_eq!(statuses, [403, 403, 200, 200]);
}

/// Hiding and destroying an object looked alike, and each interface had its own name for a legal hold.
#[test]
fn a_record_says_what_was_done_to_which_version_by_the_name_of_s3() {
    let server = with_box("x-amz-acl", "private");
    rest_ok(&server, ROOT, "PUT", "audit", &json!({"reads": false}));
    let change = |path: &str, body: Value| rest_ok(&server, ROOT, "PUT", &format!("buckets/box/{path}"), &body);
    let version_of = |call: Call| call.s3(&server).header("x-amz-version-id").unwrap().to_owned();
    let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    put_document("/box", "versioning", enabled).s3(&server);
    change("versioning", json!({"versioning": "suspended"}));
    change("versioning", json!({"object_lock": true}));
    let version = &*version_of(call("PUT", "/box/k"));
    put_document("/box/k", "legal-hold", "<LegalHold><Status>ON</Status></LegalHold>").s3(&server);
    change("lock/k", json!({"legal_hold": true}));
    with_clients(&server, async |clients| {
        let mut request = tonic::Request::new(v1::SetLockRequest {
            bucket: "box".into(),
            key: "k".into(),
            legal_hold: Some(false),
            ..Default::default()
        });
        request
            .metadata_mut()
            .insert("authorization", format!("Bearer {TOKEN}").parse().unwrap());
        v1::versions_client::VersionsClient::new(clients.channel)
            .set_lock(request)
            .await
            .unwrap();
    });
    change("tags/k", json!({"tags": {"a": "b"}}));
    let retention =
        "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>9000-01-01T00:00:00Z</RetainUntilDate></Retention>";
    put_document("/box/k", "retention", retention).s3(&server);
    let marker = &*version_of(call("DELETE", "/box/k"));
    let remove = |id| call("DELETE", "/box/k").query("versionId", id);
    let bypass = remove(version).header("x-amz-bypass-governance-retention", "true");
    assert_eq!(
        [remove(marker), remove(version), bypass].map(|call| call.s3(&server).status),
        [204, 403, 204]
    );
    let expected = [
        ["PutBucketVersioning", "", "versioning enabled"],
        ["PutBucketVersioning", "", "versioning suspended"],
        ["PutObjectLockConfiguration", "", "versioning enabled, object lock on"],
        ["PutObject", version, ""],
        ["PutObjectLegalHold", version, "legal hold on"],
        ["PutObjectLegalHold", version, "legal hold on"],
        ["PutObjectLegalHold", version, "legal hold off"],
        ["PutObjectTagging", version, ""],
        [
            "PutObjectRetention",
            version,
            "governance until 9000-01-01T00:00:00.000Z",
        ],
        ["DeleteObject", marker, "added a delete marker"],
        ["DeleteObject", marker, "removed the delete marker"],
        ["DeleteObject", version, ""],
        ["DeleteObject", version, "destroyed the version, bypassing governance"],
    ];
    let records = eventually(|| {
        let page = search().rest_as(&server, ROOT).json();
        page["records"]
            .as_array()
            .filter(|records| records.len() >= expected.len())
            .cloned()
    });
    let found = records
        .iter()
        .rev()
        .map(|record| ["operation", "version", "detail"].map(|name| record[name].as_str().unwrap_or_default()));
    assert_eq!(found.collect::<Vec<_>>(), expected);
}

/// Refused requests filled a user's quota through her access log, and the cluster then reported gaps.
#[test]
fn strangers_fill_no_quota_through_an_access_log() {
    let server = with_box("x-amz-acl", "private");
    rest_ok(&server, ROOT, "PUT", "users/alice/quota", &json!({"bytes": 1_000_000}));
    for path in ["/logs", "/other", "/full"] {
        assert_eq!(call("PUT", path).s3_as(&server, "alice").status, 200);
    }
    rest_ok(
        &server,
        ROOT,
        "PUT",
        "buckets/full/configurations/quota",
        &json!({"configuration": {"Bytes": 1}}),
    );
    for (path, target) in [("/box", "logs"), ("/other", "full")] {
        let document = format!(
            "<BucketLoggingStatus><LoggingEnabled><TargetBucket>{target}</TargetBucket><TargetPrefix/>\
             </LoggingEnabled></BucketLoggingStatus>"
        );
        assert_eq!(
            put_document(path, "logging", &document).s3_as(&server, "alice").status,
            200
        );
    }
    let await_line = |who, path: &str| {
        call("GET", path).s3_as(&server, who);
        eventually(|| {
            let listing = call("GET", "/logs").s3(&server).text();
            let mut keys = listing.split("<Key>").skip(1).filter_map(|rest| rest.split('<').next());
            keys.any(|key| call("GET", &format!("/logs/{key}")).s3(&server).text().contains(path))
                .then_some(())
        });
    };
    call("GET", "/other/unlogged").s3_as(&server, "alice");
    await_line(STRANGER, "/box/first");
    for who in [STRANGER, "bob"].repeat(220) {
        assert_eq!(
            call("GET", "/box/hers")
                .query("x", &"x".repeat(4_000))
                .s3_as(&server, who)
                .status,
            403
        );
    }
    await_line("alice", "/box/last");
    assert_eq!(
        call("PUT", "/box/large")
            .body(vec![0; 890_000])
            .s3_as(&server, "alice")
            .status,
        200
    );
    assert_eq!(get(&server, "audit")["problems"], json!([]));
}

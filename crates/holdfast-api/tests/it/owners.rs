//! What owners, guests and grants may do, and the inputs of a bucket's creation.

use holdfast_objects::server::Server as _;
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::client::exchange;
use crate::server::Server;
use crate::sign::{Call, base64, call};
use crate::teams::{ROOT, STRANGER, add_key, block_on, change_box, for_all, policy, set_policy, with_users};

/// Alice's bucket `box`, with ACLs, this header, and her object `hers`.
pub fn with_box(header: &str, value: &str) -> Server {
    let server = with_users();
    let create = call("PUT", "/box").header("x-amz-object-ownership", "ObjectWriter");
    assert_eq!(create.header(header, value).s3_as(&server, "alice").status, 200);
    assert_eq!(call("PUT", "/box/hers").body("1").s3_as(&server, "alice").status, 200);
    server
}

pub fn begin_upload(server: &Server, who: &str, path: &str) -> String {
    let begun = call("POST", path).query("uploads", "").s3_as(server, who);
    begun.element("UploadId").unwrap_or_else(|| panic!("{}", begun.text()))
}

pub fn part(path: &str, upload: &str) -> Call {
    call("PUT", path)
        .query("uploadId", upload)
        .query("partNumber", "1")
        .body("1")
}

pub fn completion(path: &str, upload: &str) -> Call {
    call("POST", path).query("uploadId", upload).body(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>c4ca4238a0b923820dcc509a6f75849b</ETag></Part>\
         </CompleteMultipartUpload>",
    )
}

pub fn multi_delete(keys: &[&str]) -> Call {
    let objects = keys.iter().map(|key| format!("<Object><Key>{key}</Key></Object>"));
    let document = format!("<Delete>{}</Delete>", objects.collect::<Vec<_>>().concat());
    let checksum = base64(&Sha256::digest(&document));
    call("POST", "/box")
        .query("delete", "")
        .header("x-amz-checksum-sha256", &checksum)
        .body(document)
}

fn tags(key: &str) -> String {
    format!("<Tag><Key>{key}</Key><Value>yes</Value></Tag>")
}

#[test]
fn no_policy_lets_a_guest_manage_the_policy() {
    let server = with_box("x-amz-acl", "private");
    add_key(
        &server,
        "team",
        None,
        Some(json!({"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::other"})),
    );
    let lockout = policy(&for_all("Deny", &["s3:*"]));
    let calls = || {
        [
            call("PUT", "/box").body(&*lockout),
            call("GET", "/box"),
            call("DELETE", "/box"),
        ]
    };
    for call in calls() {
        assert_eq!(call.query("policy", "").s3_as(&server, "bob").status, 403);
    }
    set_policy(&server, &for_all("Allow", &["s3:*"]));
    for guest in ["bob", "team"] {
        for call in calls() {
            assert_eq!(
                call.query("policy", "").s3_as(&server, guest).code(),
                "MethodNotAllowed"
            );
        }
        assert_eq!(
            call("DELETE", "/v1/buckets/box/policy").rest_as(&server, guest).status,
            403
        );
        assert_eq!(call("GET", "/box/hers").s3_as(&server, guest).status, 200);
    }
    assert_eq!(
        call("GET", "/box").query("policy", "").s3_as(&server, "alice").status,
        200
    );
}

#[test]
fn the_grant_write_covers_only_new_keys_and_own_objects() {
    let server = with_box("x-amz-grant-write", "id=bob");
    let of_alice = begin_upload(&server, "alice", "/box/big");
    let too_late = begin_upload(&server, "bob", "/box/raced");
    assert_eq!(part("/box/raced", &too_late).s3_as(&server, "bob").status, 200);
    assert_eq!(call("PUT", "/box/raced").s3_as(&server, "alice").status, 200);
    for (call, status) in [
        (call("PUT", "/box/his"), 200),
        (call("PUT", "/box/his"), 200),
        (call("PUT", "/box/hers"), 403),
        (call("PUT", "/box/hers").header("x-amz-copy-source", "box/his"), 403),
        (call("POST", "/box/hers").query("uploads", ""), 403),
        (call("DELETE", "/box/hers"), 403),
        (completion("/box/raced", &too_late), 403),
        (part("/box/big", &of_alice), 403),
        (completion("/box/big", &of_alice), 403),
        (call("GET", "/box/big").query("uploadId", &of_alice), 403),
        (call("DELETE", "/box/big").query("uploadId", &of_alice), 403),
        (call("DELETE", "/box/raced").query("uploadId", &too_late), 204),
        (call("DELETE", "/box/his"), 204),
    ] {
        assert_eq!(call.clone().s3_as(&server, "bob").status, status, "{call:?}");
    }
    for (call, status) in [
        (call("PUT", "/v1/buckets/box/objects/his"), 201),
        (call("PUT", "/v1/buckets/box/objects/hers"), 403),
        (call("DELETE", "/v1/buckets/box/objects/hers"), 403),
        (
            call("DELETE", "/v1/buckets/box/uploads/big").query("upload", &of_alice),
            403,
        ),
    ] {
        assert_eq!(call.clone().rest_as(&server, "bob").status, status, "{call:?}");
    }
    let deleted = multi_delete(&["hers", "his"]).s3_as(&server, "bob");
    assert_eq!(deleted.element("Deleted").unwrap(), "<Key>his</Key>");
    assert!(
        deleted
            .element("Error")
            .unwrap()
            .starts_with("<Key>hers</Key><Code>AccessDenied")
    );
    assert_eq!(call("GET", "/box/hers").s3_as(&server, "alice").text(), "1");
}

#[test]
fn a_grant_that_an_earlier_release_has_stored_keeps_its_meaning() {
    let server = with_box("x-amz-grant-write", "id=bob");
    let is_marked = || call("GET", "/v1/buckets/box").rest_as(&server, ROOT).json()["writers_replace_all"] == true;
    assert!(!is_marked());
    change_box(&server, |access| access.ownership.acl = Some("~ WRITE=bob".into()));
    assert!(is_marked());
    assert_eq!(call("DELETE", "/box/hers").s3_as(&server, "bob").status, 204);
}

#[test]
fn an_upload_names_its_user() {
    let server = with_box("x-amz-grant-write", "id=bob");
    add_key(&server, "second", Some("bob"), None);
    let upload = begin_upload(&server, "second", "/box/big");
    for list in [
        call("GET", "/box/big").query("uploadId", &upload),
        call("GET", "/box").query("uploads", ""),
    ] {
        let listed = list.s3_as(&server, "alice");
        for element in ["Owner", "Initiator"] {
            assert!(
                listed.element(element).unwrap().starts_with("<ID>bob</ID>"),
                "{}",
                listed.text()
            );
        }
    }
}

#[test]
fn a_repeated_creation_is_refused_if_the_bucket_is_less_private() {
    let server = with_box("x-amz-acl", "public-read");
    let owned = |name| call("PUT", "/box").header("x-amz-object-ownership", name);
    for (create, status) in [
        (call("PUT", "/box").header("x-amz-acl", "private"), 409),
        (owned("ObjectWriter").header("x-amz-grant-read", "id=bob"), 409),
        (owned("BucketOwnerEnforced"), 409),
        (owned("ObjectWriter"), 200),
        (
            owned("BucketOwnerPreferred").header("x-amz-acl", "public-read-write"),
            200,
        ),
        (owned("ObjectWriter").header("x-amz-acl", "public-read"), 200),
        (call("PUT", "/box"), 200),
    ] {
        assert_eq!(create.clone().s3_as(&server, "alice").status, status, "{create:?}");
    }
    assert_eq!(call("GET", "/box").s3_as(&server, STRANGER).status, 200);
}

#[test]
fn each_input_of_a_creation_needs_its_right() {
    let server = with_users();
    let tagged = |key| {
        call("PUT", "/box").body(format!(
            "<CreateBucketConfiguration><Tags>{}</Tags></CreateBucketConfiguration>",
            tags(key)
        ))
    };
    let owned = |name| call("PUT", "/box").header("x-amz-object-ownership", name);
    for (action, create) in [
        ("TagResource", tagged("a")),
        ("PutBucketTagging", tagged("a")),
        ("PutBucketOwnershipControls", owned("ObjectWriter")),
        ("PutBucketOwnershipControls", owned("BucketOwnerEnforced")),
        ("PutBucketAcl", owned("ObjectWriter").header("x-amz-acl", "public-read")),
    ] {
        let statement =
            |effect, action: &str| json!({"Effect": effect, "Action": format!("s3:{action}"), "Resource": "*"});
        add_key(
            &server,
            action,
            None,
            Some(json!([statement("Allow", "*"), statement("Deny", action)])),
        );
        assert_eq!(create.s3_as(&server, action).code(), "AccessDenied", "{action}");
        assert_eq!(call("HEAD", "/box").s3_as(&server, ROOT).status, 404);
    }
    assert_eq!(tagged("aws:a").s3_as(&server, "alice").code(), "InvalidTag");
    assert_eq!(
        ["a,b", "a,b", "b"].map(|key| tagged(key).s3_as(&server, "alice").status),
        [200; 3]
    );
}

#[test]
fn the_cluster_can_give_new_buckets_acls() {
    let server = with_users();
    let public = |name| {
        call("PUT", name)
            .header("x-amz-acl", "public-read")
            .s3_as(&server, "alice")
    };
    assert_eq!(public("/box").code(), "InvalidBucketAclWithObjectOwnership");
    assert_eq!(call("PUT", "/old").s3_as(&server, "alice").status, 200);
    add_key(&server, "unlimited", None, None);
    let change = call("PUT", "/v1/cluster/bucket-defaults").body(r#"{"object_ownership": "ObjectWriter"}"#);
    assert_eq!(
        ["alice", "unlimited", ROOT].map(|who| change.clone().rest_as(&server, who).status),
        [403, 403, 200]
    );
    let by_rest = call("PUT", "/v1/buckets/rest").rest_as(&server, "alice").json();
    assert_eq!(by_rest["object_ownership"], "ObjectWriter");
    let enforced = call("PUT", "/off").header("x-amz-object-ownership", "BucketOwnerEnforced");
    assert_eq!(enforced.s3_as(&server, "alice").status, 200);
    assert_eq!(
        ["/box", "/box/a", "/rest/a", "/old/a", "/off/a"].map(|path| public(path).status),
        [200, 200, 200, 400, 400]
    );
    assert_eq!(call("GET", "/box/a").s3_as(&server, STRANGER).status, 200);
    let controls = call("GET", "/box")
        .query("ownershipControls", "")
        .s3_as(&server, "alice");
    assert_eq!(controls.code(), "OwnershipControlsNotFoundError");
}

#[test]
fn an_acl_may_be_empty_and_shows_only_grants_in_effect() {
    let server = with_box("x-amz-acl", "public-read");
    let publish = call("PUT", "/box/hers")
        .query("acl", "")
        .header("x-amz-acl", "public-read");
    assert_eq!(publish.s3_as(&server, "alice").status, 200);
    let is_public = |path| {
        call("GET", path)
            .query("acl", "")
            .s3_as(&server, "alice")
            .text()
            .contains("AllUsers")
    };
    assert!(is_public("/box") && is_public("/box/hers"));
    change_box(&server, |access| access.public_access_block = Some(2));
    assert!(!is_public("/box") && !is_public("/box/hers"));
    change_box(&server, |access| access.public_access_block = None);
    for path in ["/box", "/box/hers"] {
        for content in ["", "<Owner><ID>alice</ID></Owner>", "<AccessControlList/>"] {
            let put = call("PUT", path)
                .query("acl", "")
                .body(format!("<AccessControlPolicy>{content}</AccessControlPolicy>"));
            assert_eq!(put.s3_as(&server, "alice").status, 200);
        }
        assert!(!is_public(path));
    }
}

#[test]
fn the_account_of_sts_is_an_expected_owner_except_for_a_guest() {
    let server = with_box("x-amz-grant-read", "id=bob");
    assert_eq!(call("PUT", "/roots").s3_as(&server, ROOT).status, 200);
    for (who, bucket, owner, status) in [
        (ROOT, "/roots", "000000000000", 200),
        (ROOT, "/roots", "111111111111", 403),
        ("alice", "/box", "000000000000", 200),
        ("bob", "/box", "000000000000", 403),
        ("bob", "/box", "alice", 200),
    ] {
        let list = call("GET", bucket).header("x-amz-expected-bucket-owner", owner);
        assert_eq!(list.s3_as(&server, who).status, status, "{who} {bucket} {owner}");
    }
}

#[test]
fn an_owner_cannot_hide_its_bucket_from_the_operator() {
    let server = with_box("x-amz-acl", "private");
    set_policy(&server, &for_all("Deny", &["s3:*"]));
    for (path, status) in [
        ("", 200),
        ("/configurations/quota", 200),
        ("/ownership", 200),
        ("/objects", 403),
    ] {
        let read = call("GET", &format!("/v1/buckets/box{path}"));
        assert_eq!(
            [ROOT, "alice"].map(|who| read.clone().rest_as(&server, who).status),
            [status, 403],
            "{path}"
        );
    }
    let metrics = call("GET", "/metrics").rest_as(&server, ROOT).text();
    assert!(metrics.contains(r#"holdfast_bucket_objects{bucket="box"} 1"#) && !metrics.contains("_beside"));
}

/// The grant once read the chunks of a deleted object, whose tags were gone with its record.
#[test]
fn a_deletion_does_not_lift_a_deny_on_tags_for_a_transfer_grant() {
    let server = with_box("x-amz-acl", "private");
    let mut deny = for_all("Deny", &["s3:GetObject"]);
    deny["Condition"] = json!({"StringEquals": {"s3:ExistingObjectTag/secret": "yes"}});
    set_policy(&server, &deny);
    assert_eq!(
        call("PUT", "/box/a")
            .body(vec![1; 1 << 16])
            .s3_as(&server, "alice")
            .status,
        200
    );
    let plan = call("GET", "/v1/buckets/box/transfers/a")
        .rest_as(&server, "alice")
        .json();
    let grant = plan["parts"][0]["grant"].as_str().unwrap();
    let read = format!("GET /v1/transfers/part HTTP/1.1\r\nhost: x\r\nauthorization: Grant {grant}\r\n\r\n");
    assert_eq!(exchange(server.rest, read.as_bytes()).status, 200);
    let tag = call("PUT", "/box/a")
        .query("tagging", "")
        .body(format!("<Tagging><TagSet>{}</TagSet></Tagging>", tags("secret")));
    for change in [tag, call("DELETE", "/box/a")] {
        assert!(change.s3_as(&server, "alice").status < 300);
        assert_eq!(exchange(server.rest, read.as_bytes()).status, 403);
    }
}

#[test]
fn the_list_of_buckets_follows_every_change() {
    let server = with_users();
    let has_box = |who| call("GET", "/").s3_as(&server, who).text().contains("<Name>box<");
    assert_eq!(call("PUT", "/box").s3_as(&server, "alice").status, 200);
    assert_eq!(["alice", "bob"].map(has_box), [true, false]);
    change_box(&server, |access| access.ownership.user = Some("bob".into()));
    assert_eq!(["alice", "bob"].map(has_box), [false, true]);
    assert_eq!(call("DELETE", "/box").s3_as(&server, "bob").status, 204);
    assert!(!has_box("bob"));
    assert_eq!(call("PUT", "/box").s3_as(&server, "alice").status, 200);
    assert_eq!(["alice", "bob"].map(has_box), [true, false]);
}

#[test]
fn an_acl_that_changes_nothing_is_no_event() {
    let server = with_box("x-amz-acl", "private");
    // It never answers, so the events stay in their queue.
    let receiver = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let webhook = json!({"url": format!("http://{}/", receiver.local_addr().unwrap())});
    let rules = json!({"configuration": [{"QueueArn": "arn:aws:sqs:::hook", "Events": ["s3:ObjectAcl:Put"]}]});
    for (path, body) in [
        ("/v1/webhooks/hook", webhook),
        ("/v1/buckets/box/configurations/notification", rules),
    ] {
        let set = call("PUT", path).body(body.to_string()).rest_as(&server, ROOT);
        assert!(set.status < 300, "{}", set.text());
    }
    let queued_after = |acl| {
        let put = call("PUT", "/box/hers").query("acl", "").header("x-amz-acl", acl);
        assert_eq!(put.s3_as(&server, "alice").status, 200);
        let client = server.memory.client();
        block_on(async {
            let queue = client.bucket("_events").await.unwrap().unwrap();
            client.count(queue.settings).await.unwrap().objects
        })
    };
    assert_eq!(["private", "public-read", "public-read"].map(queued_after), [0, 1, 1]);
}

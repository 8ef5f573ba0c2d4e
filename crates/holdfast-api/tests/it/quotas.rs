//! Quotas of buckets and users: every way to store bytes meets them, and no change of a bucket sheds one.

use holdfast_proto::v1;
use serde_json::{Value, json};
use tonic::Code;

use crate::client::{Client, Reply, exchange};
use crate::grpc::{header, with_clients};
use crate::rest::request;
use crate::server::{Server, TOKEN};
use crate::sign::{Call, call};

const BUCKET: &str = "/v1/buckets/things";
const FULL: &str = "QuotaExceeded";

/// The user `team`, who owns the bucket `things`.
struct Team {
    server: Server,
    key: Value,
}

impl Team {
    fn new() -> Self {
        let server = Server::start();
        let key = request(&server, "POST", "/v1/keys", &[], br#"{"user": "team"}"#).json();
        let team = Self { server, key };
        assert_eq!(team.s3(call("PUT", "/things")).status, 200);
        team
    }

    /// Runs a story under a quota of the bucket, and under one of its user.
    fn under_both_quotas(bytes: u64, objects: u64, story: impl Fn(&Self) + Sync) {
        let of_bucket = json!({"configuration": {"Bytes": bytes, "Objects": objects}});
        let of_user = json!({"bytes": bytes, "objects": objects});
        std::thread::scope(|scope| {
            for (path, quota) in [
                ("/v1/buckets/things/configurations/quota", &of_bucket),
                ("/v1/users/team/quota", &of_user),
            ] {
                let story = &story;
                scope.spawn(move || {
                    let team = Self::new();
                    assert_eq!(team.operate("PUT", path, quota).status, 200);
                    story(&team);
                });
            }
        });
    }

    fn operate(&self, method: &str, path: &str, body: &Value) -> Reply {
        request(&self.server, method, path, &[], body.to_string().as_bytes())
    }

    fn read(&self, path: &str) -> Reply {
        request(&self.server, "GET", path, &[], b"")
    }

    fn signed(&self, mut call: Call) -> Vec<u8> {
        let field = |name: &str| self.key[name].as_str().unwrap().to_owned();
        (call.key, call.secret) = (field("access_key_id"), field("secret_access_key"));
        call.bytes()
    }

    fn s3(&self, call: Call) -> Reply {
        exchange(self.server.s3, &self.signed(call))
    }

    fn rest(&self, call: Call) -> Reply {
        exchange(self.server.rest, &self.signed(call))
    }

    fn put(&self, path: &str, size: usize) -> Reply {
        self.s3(call("PUT", path).body(vec![0; size]))
    }

    fn begin(&self, path: &str) -> String {
        let begun = self.s3(call("POST", path).query("uploads", ""));
        begun.element("UploadId").unwrap_or_else(|| panic!("{}", begun.text()))
    }

    fn part(&self, path: &str, upload: &str, number: u16, size: usize) -> Reply {
        self.s3(part_call(path, upload, number).body(vec![0; size]))
    }

    fn complete(&self, key: &str, upload: &str) -> Reply {
        self.rest(call("POST", &format!("{BUCKET}/uploads/{key}")).query("upload", upload))
    }

    fn counts(&self) -> [u64; 4] {
        let info = self.read(BUCKET).json();
        ["objects", "bytes", "open_uploads", "open_upload_bytes"].map(|name| info[name].as_u64().unwrap())
    }
}

fn part_call(path: &str, upload: &str, number: u16) -> Call {
    let part = call("PUT", path).query("uploadId", upload);
    part.query("partNumber", &number.to_string())
}

fn is_full(reply: &Reply) -> bool {
    reply.status == 403 && (reply.code() == FULL || reply.json()["error"] == "quota_exceeded")
}

#[test]
fn every_way_to_store_bytes_meets_the_quota() {
    Team::under_both_quotas(100, 10, |team| {
        assert_eq!(team.put("/things/a", 95).status, 200);
        let (upload, nine) = (team.begin("/things/b"), "123456789");
        let form = format!("--b\r\ncontent-disposition: form-data; name=f; filename=\"b\"\r\n\r\n{nine}\r\n--b--\r\n");
        let on = |method, route| call(method, &format!("{BUCKET}/{route}"));
        let plan = on("POST", "transfers/b").query("upload", &upload).query("part", "1");
        let plan = team.rest(plan.query("part_bytes", "9")).json();
        let direct = format!(
            "PUT /v1/transfers/part HTTP/1.1\r\nhost: x\r\nauthorization: Grant {}\r\n\
             x-amz-checksum-crc64nvme: rosUhgp5mIg=\r\ncontent-length: 9\r\n\r\n{nine}",
            plan["parts"][0]["grant"].as_str().unwrap()
        );
        let (put, copied) = (|| call("PUT", "/things/b"), "x-amz-copy-source");
        let announced = |size| {
            call("POST", "/things/b")
                .query("uploads", "")
                .header("x-holdfast-size", size)
        };
        let rest_part = on("PUT", "uploads/b").query("upload", &upload).query("part", "1");
        let rest_form = on("POST", "objects").header("content-type", "multipart/form-data; boundary=b");
        for (way, reply) in [
            ("put", team.s3(put().body(nine))),
            ("larger overwrite", team.put("/things/a", 101)),
            (
                "conditional put",
                team.s3(put().header("if-none-match", "*").body(nine)),
            ),
            ("copy", team.s3(put().header(copied, "things/a"))),
            ("announced size", team.s3(announced("9"))),
            ("part", team.part("/things/b", &upload, 1, 9)),
            (
                "part copy",
                team.s3(part_call("/things/b", &upload, 1).header(copied, "things/a")),
            ),
            ("REST put", team.rest(on("PUT", "objects/b").body(nine))),
            ("REST form", team.rest(rest_form.body(form))),
            ("REST part", team.rest(rest_part.body(nine))),
            ("direct transfer", exchange(team.server.rest, direct.as_bytes())),
        ] {
            assert!(is_full(&reply), "{way}: {}", reply.text());
        }
        with_clients(&team.server, async |mut clients| {
            let refused = clients.put(header("b"), nine.as_bytes()).await.unwrap_err();
            assert_eq!(refused.code(), Code::ResourceExhausted);
        });
        assert_eq!(team.counts(), [1, 95, 1, 0]);
        assert_eq!(team.s3(announced("nine")).code(), "InvalidArgument");
        assert_eq!(team.s3(announced("5")).status, 200);
        // A deletion makes room at once.
        team.s3(call("DELETE", "/things/a"));
        assert_eq!(team.put("/things/b", 100).status, 200);
    });
}

/// Writes with an old context once counted as overwrites, so each key could hold the quota a hundred times.
#[test]
fn siblings_count() {
    Team::under_both_quotas(100, 10, |team| {
        let path = format!("{BUCKET}/objects/k");
        let write = |context: &str, size| {
            let put = call("PUT", &path).header("holdfast-context", context);
            team.rest(put.body(vec![0; size]))
        };
        let context_of = |reply: Reply| reply.header("holdfast-context").unwrap().to_owned();
        let old = context_of(team.rest(call("PUT", &path).body("1")));
        assert_eq!([40, 40, 40].map(|size| write(&old, size).status), [201, 201, 403]);
        with_clients(&team.server, async |mut clients| {
            let context = Some(old.clone());
            let refused = clients.put(v1::PutHeader { context, ..header("k") }, &[0; 40]).await;
            assert_eq!(refused.unwrap_err().code(), Code::ResourceExhausted);
        });
        assert_eq!(team.counts(), [1, 80, 0, 0]);
        assert!(is_full(&team.put("/things/other", 21)));

        // A deletion with the old context hides both values and frees neither.
        team.rest(call("DELETE", &path).header("holdfast-context", &old));
        assert_eq!((team.read(&path).status, team.counts()), (404, [1, 80, 0, 0]));
        assert_eq!(team.s3(call("DELETE", "/things")).code(), "AccessDenied");

        assert_eq!(team.put("/things/k", 100).status, 200, "it replaces all siblings");
        assert_eq!(team.counts(), [1, 100, 0, 0]);

        let current = context_of(team.read(&path));
        let stored = std::thread::scope(|scope| {
            let racing = [(); 8].map(|()| scope.spawn(|| write(&current, 100).status));
            racing.map(|racer| racer.join().unwrap())
        });
        assert_eq!(stored.iter().filter(|status| **status == 201).count(), 1, "{stored:?}");
        team.s3(call("DELETE", "/things/k"));
        assert_eq!(team.counts(), [0; 4]);
    });
}

#[test]
fn parts_count_and_may_overwrite_an_object_that_is_no_smaller() {
    Team::under_both_quotas(100, 10, |team| {
        assert_eq!(team.put("/things/k", 90).status, 200);
        let (first, second) = (team.begin("/things/k"), team.begin("/things/k"));
        for _retry in 0..2 {
            assert_eq!(team.part("/things/k", &first, 1, 90).status, 200);
        }
        assert_eq!(team.counts(), [1, 90, 2, 90]);
        assert!(
            is_full(&team.part("/things/k", &second, 1, 90)),
            "an object is replaced once"
        );
        assert!(is_full(&team.put("/things/other", 1)));
        assert_eq!(team.complete("k", &first).status, 201);
        assert_eq!(team.counts(), [1, 90, 1, 0]);
        assert_eq!(team.put("/things/other", 10).status, 200);
    });
}

/// Parts that no measurement had seen once became an object of any size.
#[test]
fn a_completion_checks_the_size_of_the_object() {
    let team = Team::new();
    let [large, small] = [("/things/large", 101), ("/things/small", 100)].map(|(path, size)| {
        let upload = team.begin(path);
        assert_eq!(team.part(path, &upload, 1, size).status, 200);
        upload
    });
    for number in 0..1_100 {
        team.begin(&format!("/things/empty-{number}"));
    }
    let quota = json!({"configuration": {"Bytes": 100}});
    team.operate("PUT", &format!("{BUCKET}/configurations/quota"), &quota);
    assert_eq!(team.counts(), [0, 0, 1_102, 201]);
    assert!(is_full(&team.part("/things/small", &small, 2, 1)));
    assert!(is_full(&team.complete("large", &large)));
    assert_eq!(team.complete("small", &small).status, 201);
}

#[test]
fn a_body_of_unknown_length_is_refused_before_its_end() {
    Team::under_both_quotas(100, 10, |team| {
        let mut client = Client::connect(team.server.rest);
        let head = format!(
            "PUT {BUCKET}/objects/k HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {TOKEN}\r\n\
             transfer-encoding: chunked\r\n\r\n800000\r\n"
        );
        client.send(head.as_bytes());
        client.send(&vec![0; 8 << 20]);
        assert!(is_full(&client.reply(false).unwrap()));
    });
}

/// A team once deleted its bucket and created it again, without the quota.
#[test]
fn only_the_operator_deletes_a_bucket_with_a_quota() {
    let team = Team::new();
    let quota = json!({"configuration": {"Bytes": 1}});
    team.operate("PUT", &format!("{BUCKET}/configurations/quota"), &quota);
    for refused in [team.s3(call("DELETE", "/things")), team.rest(call("DELETE", BUCKET))] {
        assert!(
            refused.status == 403 && refused.text().contains("has a quota"),
            "{}",
            refused.text()
        );
    }
    assert_eq!(call("DELETE", "/things").s3(&team.server).status, 204);
    assert_eq!(team.s3(call("PUT", "/things")).status, 200);
    assert_eq!(team.s3(call("DELETE", "/things")).status, 204);
}

#[test]
fn a_user_quota_covers_new_and_given_buckets() {
    let (team, path) = (Team::new(), "/v1/users/team/quota");
    assert_eq!(team.read("/v1/users").json()["users"][0]["buckets_max"], 1_000);
    assert_eq!(team.operate("PUT", "/v1/users/typo/quota", &json!({})).status, 404);
    for wrong in [json!({"bytes": -1}), json!({"Bytes": 1}), Value::Null] {
        assert_eq!(team.operate("PUT", path, &wrong).status, 400, "{wrong}");
    }
    assert_eq!(
        team.operate("PUT", path, &json!({"bytes": 100, "buckets": 2})).status,
        200
    );
    let by_team = [
        ("PUT", path),
        ("GET", "/v1/users"),
        ("GET", "/v1/users/other"),
        ("GET", "/v1/users/team"),
    ];
    assert_eq!(
        by_team.map(|(method, path)| team.rest(call(method, path)).status),
        [403, 403, 403, 200]
    );

    assert_eq!(team.put("/things/a", 60).status, 200);
    call("PUT", "/gift").s3(&team.server);
    call("PUT", "/gift/a").body([0; 41]).s3(&team.server);
    let give = || team.operate("PUT", "/v1/buckets/gift/ownership", &json!({"user": "team"}));
    assert!(is_full(&give()));

    assert_eq!(team.s3(call("PUT", "/second")).status, 200);
    assert_eq!([41, 40].map(|size| team.put("/second/a", size).status), [403, 200]);
    let third = team.s3(call("PUT", "/third"));
    assert_eq!((third.status, third.code().as_str()), (400, "TooManyBuckets"));
    for refused in [team.rest(call("PUT", "/v1/buckets/third")), give()] {
        assert_eq!(refused.json()["error"], "too_many_buckets");
    }
    assert_eq!(team.rest(call("PUT", "/v1/buckets/second")).status, 200, "it exists");

    assert_eq!(
        team.read("/v1/users").json()["users"],
        json!([{
            "name": "team", "buckets": 2, "buckets_max": 2, "keys_max": 20, "objects": 2, "bytes": 100,
            "quota": {"bytes": 100, "objects": null, "buckets": 2},
            "kind": "tenant", "state": "enabled", "policies": ["full-access"], "inline_policies": {}, "groups": [],
            "warnings": [],
        }])
    );
    let metrics = team.read("/metrics").text();
    for (name, value) in [
        ("bytes", 100),
        ("quota_bytes", 100),
        ("buckets", 2),
        ("quota_buckets", 2),
    ] {
        assert!(
            metrics.contains(&format!("\nholdfast_user_{name}{{user=\"team\"}} {value}\n")),
            "{name}"
        );
    }
    assert!(!team.rest(call("GET", "/metrics")).text().contains("holdfast_user_"));

    team.s3(call("DELETE", "/second/a"));
    assert_eq!(team.s3(call("DELETE", "/second")).status, 204);
    let created = std::thread::scope(|scope| {
        let team = &team;
        let racing = ["/one", "/two", "/three"].map(|name| scope.spawn(move || team.s3(call("PUT", name)).status));
        racing.map(|racer| racer.join().unwrap())
    });
    assert_eq!(
        created.iter().filter(|status| **status == 200).count(),
        1,
        "{created:?}"
    );
}

//! The settings of backups: their formats, their restore, and the last backup in status.

use holdfast_core::registry::bucket_setting_name;
use holdfast_core::wire::request::ReadFault;
use holdfast_node::clock::unix_ms;
use holdfast_objects::server::Server as _;
use serde_json::{Value, json};

use crate::client::Reply;
use crate::rest::request;
use crate::server::{KEY, SECRET, Server};
use crate::sign::call;
use crate::teams::{ROOT, add_key, block_on};

const BUCKET: &str = include_str!("../golden/backup-bucket-1.json");
const ACCESS: &str = include_str!("../golden/backup-access-1.json");
/// The fields of the access document that only a cluster with users, groups or named policies writes.
const IDENTITIES: &str = include_str!("../golden/backup-identities-1.json");
const HOUR_MS: u64 = 3_600_000;

fn golden(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

fn send(server: &Server, method: &str, path: &str, body: &Value) -> Reply {
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    request(server, method, &format!("/v1/{path}"), &[], body.as_bytes())
}

#[track_caller]
fn ok(server: &Server, method: &str, path: &str, body: &Value) -> Value {
    let reply = send(server, method, path, body);
    assert!(reply.status < 300, "{method} {path}: {}", reply.text());
    reply.json()
}

#[track_caller]
fn get(server: &Server, path: &str) -> Value {
    ok(server, "GET", path, &Value::Null)
}

fn restore_access(server: &Server, access: &Value) -> Value {
    ok(server, "POST", "restore/access", &json!({"access": access}))
}

fn start(server: &Server, name: &str, more: &Value) -> Reply {
    let body = crate::provider::merged(json!({"source": "one", "definition": golden(BUCKET)}), more);
    send(server, "PUT", &format!("restore/buckets/{name}"), &body)
}

fn finish(server: &Server, name: &str, abandon: bool) -> Reply {
    let path = format!("restore/buckets/{name}/finish");
    send(server, "POST", &path, &json!({"abandon": abandon}))
}

fn findings(server: &Server) -> String {
    get(server, "cluster")["findings"].to_string()
}

/// The golden access, without the parts whose restore waits for files of secrets to be rewritten.
fn quick_access() -> Value {
    crate::provider::merged(golden(ACCESS), &json!({"webhooks": {}, "remotes": {}}))
}

#[test]
fn the_golden_documents_are_restored_and_backed_up_again_without_loss() {
    let server = Server::start();
    // The activated rule makes the server contact its remote, so that must be a socket of this test.
    let remote = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let access = ACCESS.replace("offsite.invalid:9000", &remote.local_addr().unwrap().to_string());
    restore_access(&server, &golden(&access));
    let withheld = json!(["lifecycle", "notification", "replication"]);
    let started = start(&server, "photos", &json!({}));
    assert_eq!(started.json()["inactive"], withheld, "{}", started.text());
    assert_eq!(finish(&server, "photos", false).json()["inactive"], withheld);
    for kind in ["lifecycle", "notification", "replication"] {
        let path = format!("buckets/photos/configurations/{kind}");
        assert_eq!(get(&server, &path)["configuration"], Value::Null, "{kind}");
    }
    let activated = start(&server, "photos", &json!({"activate": withheld}));
    assert_eq!(activated.json()["inactive"], json!([]), "{}", activated.text());

    let settings = get(&server, "backup/settings");
    let (old, new) = (&golden(ACCESS)["origin"], &settings["access"]["origin"]);
    let in_this_cluster = |text: &str| {
        let ids = ["canonical_id", "root_key_id"].map(|id| (old[id].as_str().unwrap(), new[id].as_str().unwrap()));
        golden(&text.replace(ids[0].0, ids[0].1).replace(ids[1].0, ids[1].1))
    };
    assert_eq!(new["root_key_id"], KEY);
    assert_eq!(settings["access"], in_this_cluster(&access));
    let [bucket] = &settings["buckets"].as_array().unwrap()[..] else {
        panic!("hidden buckets are no part of a backup: {settings}");
    };
    assert_eq!(bucket["definition"], in_this_cluster(BUCKET));
    assert_eq!((&bucket["gap"], &settings["gaps"]), (&Value::Null, &json!([])));
    assert!(!settings.to_string().contains(SECRET));
}

#[test]
fn the_golden_identities_are_restored_and_backed_up_again_without_loss() {
    let server = Server::start();
    let access = crate::provider::merged(quick_access(), &golden(IDENTITIES));
    let added = restore_access(&server, &access)["added"].to_string();
    assert!(added.contains("user ada") && added.contains("key robot"), "{added}");
    assert_eq!(restore_access(&server, &access)["added"], json!([]));
    let settings = get(&server, "backup/settings");
    let fingerprint = settings["access"]["keys"]["ada"]["user_rights"].as_str().unwrap();
    let expected = golden(&IDENTITIES.replace("FINGERPRINT", fingerprint));
    for field in ["identities", "keys", "roles"] {
        assert_eq!(settings["access"][field], expected[field], "{field}");
    }
    assert_eq!(settings["gaps"], json!([]));
}

#[test]
fn clients_keep_their_rights_in_another_cluster_and_under_another_name() {
    let server = Server::start();
    restore_access(&server, &quick_access());
    // The bucket `first` uses up the limit of its user, which must not stop the second restore.
    for name in ["first", "copy"] {
        let started = start(&server, name, &json!({}));
        assert!(started.text().contains("in place of photos"), "{}", started.text());
        assert_eq!(finish(&server, name, false).status, 200);
    }
    add_key(&server, "HFBOB2", Some("bob"), None);
    for (who, method, key, status) in [
        ("HFALICE", "PUT", "shared/a", 200),
        ("HFALICE", "PUT", "only-users/a", 200),
        ("HFBOB2", "GET", "shared/a", 200),
        ("HFBOB2", "GET", "only-users/a", 403),
        ("HFBOB", "GET", "shared/a", 403),
        ("HFPLAIN", "PUT", "no-root/a", 200),
        ("HFPLAIN", "PUT", "only-users/b", 403),
        (ROOT, "PUT", "no-root/b", 403),
        ("HFDISABLED", "GET", "shared/a", 403),
    ] {
        let reply = call(method, &format!("/copy/{key}")).s3_as(&server, who);
        assert_eq!(reply.status, status, "{who} {method} {key}: {}", reply.text());
    }
}

#[test]
fn a_restore_changes_nothing_that_the_cluster_has_or_had() {
    let (server, access) = (Server::start(), quick_access());
    let preview = ok(
        &server,
        "POST",
        "restore/access",
        &json!({"access": access, "dry_run": true}),
    );
    assert_eq!(restore_access(&server, &access), preview);
    for (method, path) in [
        ("DELETE", "keys/HFALICE"),
        ("POST", "keys/HFPLAIN/disable"),
        ("DELETE", "roles/reader"),
        ("DELETE", "oidc/company"),
    ] {
        ok(&server, method, path, &Value::Null);
    }
    ok(&server, "PUT", "users/alice/quota", &json!({}));
    let before = get(&server, "backup/settings");
    let mut older = access.clone();
    for (map, deleted, live) in [
        ("keys", "HFDELETED", "HFPLAIN"),
        ("roles", "deleted", "reader"),
        ("providers", "deleted", "company"),
    ] {
        older[map][deleted] = access[map][live].clone();
    }
    assert_eq!(restore_access(&server, &older)["added"], json!([]));
    assert_eq!(restore_access(&server, &access)["kept"], preview["added"]);
    assert_eq!(get(&server, "backup/settings")["access"], before["access"]);

    ok(&server, "DELETE", "encryption-keys/photos", &Value::Null);
    let again = restore_access(&server, &access);
    assert_eq!(again["added"], json!(["encryption key photos"]));
    assert!(again["warnings"].to_string().contains("was deleted here"));
}

/// The defaults of a backup opened the target's own buckets to every web page.
#[test]
fn defaults_are_restored_only_into_a_cluster_without_buckets() {
    let mut access = quick_access();
    (access["keys"], access["roles"]) = (json!({}), json!({}));
    access["bucket_defaults"] = json!({
        "cors_origins": ["*"], "ignore_acl_headers": true, "drop_leading_slashes": true,
        "unsigned_writes_follow_policy": true, "ignore_read_events": true,
    });
    for has_bucket in [false, true] {
        let server = Server::start();
        if has_bucket {
            assert_eq!(call("PUT", "/own").s3(&server).status, 200);
        }
        let warnings = restore_access(&server, &access)["warnings"].to_string();
        assert_eq!(warnings.contains("holdfast cluster defaults"), has_bucket, "{warnings}");
        assert_eq!(
            get(&server, "cluster/bucket-defaults")["ignore_acl_headers"],
            !has_bucket
        );
    }
}

#[test]
fn names_that_mean_somebody_else_here_get_no_rights() {
    let (server, mut other) = (Server::start(), quick_access());
    add_key(&server, "alice", None, None);
    add_key(&server, "HFCAROL", Some("HFPLAIN"), None);
    (other["keys"], other["roles"]) = (json!({}), json!({}));
    other["providers"]["company"]["issuer"] = json!("https://other.example.org");
    restore_access(&server, &other);
    let warnings = restore_access(&server, &quick_access())["warnings"].to_string();
    for wanted in [
        "key HFALICE is not",
        "key HFPLAIN is not",
        "provider company has another",
    ] {
        assert!(warnings.contains(wanted), "{warnings}");
    }
    let access = &get(&server, "backup/settings")["access"];
    assert!(access["keys"].get("HFALICE").is_none() && access["keys"].get("HFPLAIN").is_none());
    assert_eq!(
        access["roles"]["reader"]["trusts"],
        json!([format!("key:{KEY}"), "user:bob"])
    );
}

#[test]
fn only_the_same_source_continues_a_restore() {
    let server = Server::start();
    let state = |reply: Reply| ["is_continued", "is_finished", "error"].map(|field| reply.json()[field].to_string());
    let preview = start(&server, "photos", &json!({"dry_run": true})).text();
    for wanted in [
        "compliance",
        "gets only 1",
        "user or key alice",
        "master-key-file",
        "unsigned writes",
    ] {
        assert!(preview.contains(wanted), "{preview}");
    }
    assert_eq!(state(start(&server, "photos", &json!({}))), ["false", "false", "null"]);
    assert_eq!(state(start(&server, "photos", &json!({}))), ["true", "false", "null"]);
    assert_eq!(start(&server, "photos", &json!({"source": "two"})).status, 409);
    assert_eq!(
        start(&server, "photos", &json!({"activate": ["lifecycle"]})).status,
        409
    );
    assert_eq!(get(&server, "buckets")["buckets"][0]["restoring"], true);
    assert!(get(&server, "backup/settings")["buckets"][0]["gap"].is_string());
    assert!(findings(&server).contains("restore_unfinished"));

    for abandon in [false, false, true] {
        assert_eq!(state(finish(&server, "photos", abandon)), ["true", "true", "null"]);
    }
    assert_eq!(state(start(&server, "photos", &json!({}))), ["true", "true", "null"]);
    assert!(
        start(&server, "photos", &json!({"source": "two"}))
            .text()
            .contains("--as")
    );
    assert!(!findings(&server).contains("restore_unfinished"));
    assert_eq!(get(&server, "imports")["imports"], json!([]));

    ok(&server, "PUT", "buckets/mine", &Value::Null);
    assert_eq!(start(&server, "mine", &json!({})).json()["error"], "bucket_exists");
    assert_eq!(finish(&server, "mine", true).json()["error"], "no_restore");
}

#[test]
fn an_abandoned_restore_never_counts_as_finished() {
    let server = Server::start();
    assert_eq!(start(&server, "photos", &json!({})).status, 200);
    assert!(send(&server, "DELETE", "buckets/photos", &Value::Null).status >= 400);
    for _ in 0..2 {
        assert_eq!(finish(&server, "photos", true).json()["is_finished"], false);
    }
    for reply in [start(&server, "photos", &json!({})), finish(&server, "photos", false)] {
        assert_eq!(reply.json()["error"], "restore_abandoned");
    }
    ok(&server, "DELETE", "buckets/photos", &Value::Null);
    assert_eq!(start(&server, "photos", &json!({})).json()["is_continued"], false);
}

#[test]
fn invalid_documents_change_nothing() {
    let server = Server::start();
    for (field, value) in [
        ("format", json!(2)),
        ("future", json!(true)),
        ("w", json!(6)),
        ("n", json!(0)),
        ("user", json!("a b")),
        ("policy", json!("{}")),
        ("acl", json!("~".repeat(20_000))),
        ("configurations", json!({"future": "<a/>"})),
        ("configurations", json!({"cors": "<a/>"})),
    ] {
        let mut definition = golden(BUCKET);
        definition[field] = value;
        let reply = start(&server, "photos", &json!({"definition": definition}));
        assert_eq!(reply.status, 400, "{field}: {}", reply.text());
    }
    assert_eq!(start(&server, "_imports", &json!({})).status, 400);
    for (pointer, value) in [
        ("/format", json!(2)),
        ("/keys/HFBOB/boundary", json!("{}")),
        ("/keys/HFBOB/secret", json!("")),
        ("/roles", json!({"../a": null})),
    ] {
        let mut access = golden(ACCESS);
        *access.pointer_mut(pointer).unwrap() = value;
        let reply = send(&server, "POST", "restore/access", &json!({"access": access}));
        assert_eq!(reply.status, 400, "{pointer}: {}", reply.text());
    }
    assert_eq!(block_on(server.memory.client().registry_entries()), Ok(Vec::new()));
}

#[test]
fn only_operators_back_up_and_restore() {
    let server = Server::start();
    add_key(&server, "plain", None, None);
    for (method, path) in [
        ("GET", "/v1/backup/settings"),
        ("GET", "/v1/backup/last"),
        ("PUT", "/v1/backup/last"),
        ("POST", "/v1/backup/archives"),
        ("POST", "/v1/restore/access"),
        ("PUT", "/v1/restore/buckets/photos"),
        ("POST", "/v1/restore/buckets/photos/finish"),
    ] {
        assert_eq!(call(method, path).rest_as(&server, "plain").status, 403, "{path}");
    }
}

#[test]
fn settings_that_cannot_be_backed_up_are_never_left_out_silently() {
    let server = crate::rest::with_bucket("");
    let client = server.memory.client();
    let id = block_on(client.bucket("things")).unwrap().unwrap().settings.id;
    for name in ["future".to_owned(), bucket_setting_name(id, "future")] {
        block_on(client.create_setting_once(name, "value".into())).unwrap();
    }
    let settings = get(&server, "backup/settings");
    for gap in [&settings["gaps"][0], &settings["buckets"][0]["gap"]] {
        assert!(gap.as_str().unwrap().contains("future"));
    }
    server.memory.fail_reads(Some(ReadFault::Overloaded));
    assert_eq!(send(&server, "GET", "backup/settings", &Value::Null).status, 503);
}

#[test]
fn status_tells_the_age_of_the_last_whole_backup() {
    let (server, now_ms) = (Server::start(), unix_ms());
    let report = |began_ms: u64, is_whole: bool, age_s_max: Option<u64>| {
        let report = json!({
            "archive": "/mnt/safe", "began_ms": began_ms, "is_whole": is_whole, "versions": 1, "bytes": 2,
            "age_s_max": age_s_max,
        });
        ok(&server, "PUT", "backup/last", &report)
    };
    let status = || {
        let message = get(&server, "cluster")["backup"]["message"].clone();
        (message, findings(&server).contains("backup_old"))
    };
    assert_eq!(status(), (json!("No backup is known."), false));
    report(now_ms - 72 * HOUR_MS, false, None);
    assert!(findings(&server).contains("No backup has been whole for 3 days."));
    report(now_ms - 7 * HOUR_MS, true, None);
    let whole = "Last whole backup: 7 h ago, to /mnt/safe.";
    assert_eq!(status(), (json!(whole), false));
    report(now_ms - 9 * HOUR_MS, true, Some(3_600));
    assert_eq!(status(), (json!(whole), true));
    report(now_ms - 2 * HOUR_MS, false, None);
    let both = format!("{whole} The last backup, 2 h ago, to /mnt/safe, was not whole.");
    assert_eq!(status(), (json!(both), true));
    assert_eq!(get(&server, "cluster")["verdict"], "ok");
    let metric = format!(
        "holdfast_backup_last_whole_timestamp_seconds {}\n",
        (now_ms - 7 * HOUR_MS) / 1_000
    );
    assert!(request(&server, "GET", "/metrics", &[], b"").text().contains(&metric));
    report(now_ms - 2 * HOUR_MS, false, Some(0));
    assert!(!status().1);
    let future = report(u64::MAX, true, None);
    assert!(future["last_whole"]["began_ms"].as_u64().unwrap() <= unix_ms());
    assert_eq!(get(&server, "backup/last"), future);
}

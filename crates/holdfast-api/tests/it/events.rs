//! Events: fairness between buckets, the bounded backlog, and what a message holds.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_core::registry::bucket_setting_name;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::ids::{ObjectKey, RequestId};
use holdfast_core::wire::request::{Put, PutValue};
use holdfast_node::clock::unix_ms;
use holdfast_node::random::unique_id;
use holdfast_objects::server::Server as _;
use holdfast_objects::storage::hidden_buckets::HiddenBucket;
use holdfast_s3::configuration::notification::NOTIFICATION;
use serde_json::{Value, json};

use crate::client::Reply;
use crate::rest::request;
use crate::server::Server;
use crate::sign::call;

/// Confirms all events but those of the bucket `noisy`, until it is repaired.
#[derive(Default)]
struct Receiver {
    is_repaired: AtomicBool,
    confirmed: Mutex<Vec<Value>>,
}

impl Receiver {
    /// Its URL is returned, too. It serves until the process ends.
    fn start() -> (Arc<Self>, String) {
        let (receiver, listener) = (Arc::new(Self::default()), TcpListener::bind("127.0.0.1:0").unwrap());
        let (serving, url) = (receiver.clone(), format!("http://{}/", listener.local_addr().unwrap()));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let receiver = serving.clone();
                let mut stream = BufReader::new(stream);
                std::thread::spawn(move || while receiver.answer(&mut stream).is_some() {});
            }
        });
        (receiver, url)
    }

    fn answer(&self, stream: &mut BufReader<impl Read + Write>) -> Option<()> {
        let head = stream.lines().map_while(Result::ok).take_while(|line| !line.is_empty());
        let length = head.filter_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok());
        let mut body = vec![0; length.max()?];
        stream.read_exact(&mut body).ok()?;
        let message: Value = serde_json::from_slice(&body).ok()?;
        let mut status = 400;
        if message["Records"][0]["s3"]["bucket"]["name"] != "noisy" || self.is_repaired.load(Ordering::SeqCst) {
            self.confirmed.lock().unwrap().push(message);
            status = 200;
        }
        let answer = format!("HTTP/1.1 {status} X\r\ncontent-length: 0\r\n\r\n");
        stream.get_mut().write_all(answer.as_bytes()).ok()
    }

    fn message_about(&self, key: &str) -> Value {
        eventually(|| {
            let confirmed = self.confirmed.lock().unwrap();
            let is_meant = |message: &&Value| message["Records"][0]["s3"]["object"]["key"] == key;
            confirmed.iter().find(is_meant).cloned()
        })
    }
}

#[track_caller]
fn eventually<T>(mut find: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        if let Some(found) = find() {
            return found;
        }
        assert!(Instant::now() < deadline, "it never happened");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn get(server: &Server, path: &str) -> Value {
    request(server, "GET", path, &[], b"").json()
}

fn set_webhook(server: &Server, webhook: &Value) -> Reply {
    request(server, "PUT", "/v1/webhooks/hook", &[], webhook.to_string().as_bytes())
}

fn rules_for(arn: &str, count: usize) -> String {
    let rule = json!({ "QueueArn": arn, "Events": ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"] });
    NOTIFICATION
        .document_of(&json!({ "QueueConfigurations": vec![rule; count] }).to_string())
        .unwrap()
}

fn put_rules(server: &Server, bucket: &str, document: &str, skips_validation: &str) -> Reply {
    call("PUT", &format!("/{bucket}"))
        .query("notification", "")
        .header("x-amz-skip-destination-validation", skips_validation)
        .body(document)
        .s3(server)
}

fn set_up(webhook: &Value, buckets: &[(&str, &str)]) -> Server {
    let server = Server::start();
    assert_eq!(set_webhook(&server, webhook).status, 200);
    for (bucket, arn) in buckets {
        assert_eq!(call("PUT", &format!("/{bucket}")).s3(&server).status, 200);
        assert_eq!(put_rules(&server, bucket, &rules_for(arn, 1), "true").status, 200);
    }
    server
}

/// One team's refused events once delayed another's for minutes, while the status stayed green.
#[test]
fn a_backlog_is_bounded_shows_and_delays_no_other_bucket() {
    let (receiver, url) = Receiver::start();
    let arn = "arn:aws:sqs:::hook";
    let server = set_up(
        &json!({ "url": url, "backlog_max": 320 }),
        &[("noisy", arn), ("quiet", arn)],
    );
    let keys = Vec::from_iter((0..320).map(|number| format!("<Object><Key>{number}</Key></Object>")));
    let list = format!("<Delete>{}</Delete>", keys.concat());
    let md5 = holdfast_s3::model::checksum::Algorithm::Md5.of(list.as_bytes()).value;
    let deletion = call("POST", "/noisy").query("delete", "").header("content-md5", &md5);
    let deleted = deletion.body(list).s3(&server);
    assert_eq!(deleted.text().matches("<Deleted>").count(), 320, "{}", deleted.text());
    assert_eq!(call("PUT", "/quiet/first").s3(&server).status, 200);
    receiver.message_about("first");

    let messages = || {
        let findings = get(&server, "/v1/cluster")["findings"].as_array().unwrap().clone();
        let of_events = findings
            .iter()
            .filter(|one| one["kind"].as_str().unwrap().starts_with("event"));
        Vec::from_iter(of_events.map(|one| one["message"].as_str().unwrap().to_owned()))
    };
    let expected = [
        "1 bucket refuses writes, because too many events wait: noisy for hook.",
        "320 events wait for a webhook: hook.",
    ];
    eventually(|| (messages() == expected).then_some(()));
    // A scan can count the quiet bucket's event between its delivery and its removal from the queue.
    let metrics = || request(&server, "GET", "/metrics", &[], b"").text();
    eventually(|| metrics().contains("\nholdfast_events_waiting 320\n").then_some(()));
    let backlog_of =
        |bucket| get(&server, &format!("/v1/buckets/{bucket}/configurations/notification"))["backlog"].take();
    eventually(|| (backlog_of("noisy")[0]["full"] == true).then_some(()));
    eventually(|| (backlog_of("quiet") == json!([])).then_some(()));
    // The first scan may count the backlog before any delivery has failed. The next one has the cause.
    let listed = eventually(|| {
        Some(get(&server, "/v1/webhooks")["webhooks"][0].take())
            .filter(|hook| !hook["failure"].is_null() && hook["late"] == 320)
    });
    assert_eq!(listed["backlog"][0]["bucket"], "noisy");
    assert_eq!(listed["failure"], "it answers 400 Bad Request");

    let refused = eventually(|| Some(call("DELETE", "/noisy/probe").s3(&server)).filter(|reply| reply.status != 204));
    assert_eq!(refused.code(), "SlowDown");
    assert_eq!(
        request(&server, "PUT", "/v1/buckets/noisy/objects/k", &[], b"").status,
        503
    );
    assert_eq!(call("HEAD", "/noisy/k").s3(&server).status, 404);
    assert_eq!(call("PUT", "/quiet/second").s3(&server).status, 200);

    receiver.is_repaired.store(true, Ordering::SeqCst);
    eventually(|| messages().is_empty().then_some(()));
    (0..320).for_each(|number| drop(receiver.message_about(&number.to_string())));
    eventually(|| (call("PUT", "/noisy/k").s3(&server).status == 200).then_some(()));
}

#[test]
fn a_message_has_the_id_of_its_write_and_the_form_of_its_rule() {
    let (receiver, url) = Receiver::start();
    let minio = "arn:minio:sqs::hook:webhook";
    let server = set_up(&json!({ "url": url }), &[("new", minio), ("old", "arn:aws:sqs:::hook")]);
    // Release 0.2.0 stored only the rules.
    let client = holdfast_objects::server::Server::client(&server.memory);
    let old = client
        .registry()
        .buckets()
        .find(|bucket| bucket.name == "old")
        .unwrap()
        .settings
        .id;
    let (name, stored) = (bucket_setting_name(old, NOTIFICATION.name), rules_for(minio, 3));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime
        .block_on(client.change_setting(&name, |_| Some(stored.as_str().into())))
        .unwrap();

    let by_s3 = call("PUT", "/new/a/b").header("x-amz-meta-city", "Rome").s3(&server);
    let by_rest = request(&server, "PUT", "/v1/buckets/old/objects/before", &[], b"");
    assert_eq!(put_rules(&server, "old", &stored, "false").status, 200);
    let put_again = call("PUT", "/old/after").s3(&server);
    for (key, id, name) in [
        ("a/b", by_s3.header("x-amz-request-id"), "s3:ObjectCreated:Put"),
        ("before", by_rest.header("x-request-id"), "ObjectCreated:Put"),
        ("after", put_again.header("x-amz-request-id"), "ObjectCreated:Put"),
    ] {
        let record = &receiver.message_about(key)["Records"][0];
        assert_eq!(record["responseElements"]["x-amz-request-id"], id.unwrap());
        assert_eq!(record["eventName"], name);
    }
    let message = receiver.message_about("a/b");
    assert_eq!(
        (&message["EventName"], &message["Key"]),
        (&json!("s3:ObjectCreated:Put"), &json!("new/a/b"))
    );
    let metadata = &message["Records"][0]["s3"]["object"]["userMetadata"];
    assert_eq!(metadata["X-Amz-Meta-City"], "Rome");
    assert_eq!(receiver.confirmed.lock().unwrap().len(), 3);
}

#[test]
fn a_default_lets_a_rule_be_stored_without_its_events_of_reads() {
    let server = Server::start();
    assert_eq!(call("PUT", "/things").s3(&server).status, 200);
    let put = |others: &str| {
        let document = format!(
            "<NotificationConfiguration><QueueConfiguration><Queue>arn:minio:sqs::hook:webhook</Queue>{others}\
             <Event>s3:ObjectAccessed:*</Event></QueueConfiguration></NotificationConfiguration>"
        );
        put_rules(&server, "things", &document, "true").status
    };
    let created = "<Event>s3:ObjectCreated:*</Event>";
    assert_eq!(put(created), 400);
    let change = br#"{"ignore_read_events": true}"#;
    let changed = request(&server, "PUT", "/v1/cluster/bucket-defaults", &[], change);
    assert_eq!([changed.status, put(""), put(created)], [200, 400, 200]);
    let stored = call("GET", "/things").query("notification", "").s3(&server).text();
    assert!(stored.contains(created) && !stored.contains("Accessed"), "{stored}");
}

#[test]
fn bad_rules_and_webhooks_are_refused() {
    let server = Server::start();
    assert_eq!(call("PUT", "/things").s3(&server).status, 200);
    for (arn, count, skips_validation, why) in [
        ("arn:aws:sqs:::later", 1, "false", "no webhook later"),
        ("arn:aws:sqs:::no name", 1, "true", "no webhook no name"),
        ("arn:aws:sqs:::later", 1, "perhaps", "unknown value"),
    ] {
        let reply = put_rules(&server, "things", &rules_for(arn, count), skips_validation);
        assert!(
            reply.code() == "InvalidArgument" && reply.text().contains(why),
            "{}",
            reply.text()
        );
    }
    let overlapping = rules_for("arn:aws:sqs:::later", 100);
    assert_eq!(put_rules(&server, "things", &overlapping, "true").status, 200);
    let body = json!({ "configuration": rules_for("arn:aws:sqs:::later", 2) }).to_string();
    let by_rest = request(
        &server,
        "PUT",
        "/v1/buckets/things/configurations/notification",
        &[],
        body.as_bytes(),
    );
    assert!(
        by_rest.status == 400 && by_rest.text().contains("no webhook later"),
        "{}",
        by_rest.text()
    );
    for url in ["http://me:secret@127.0.0.1:1/", "http://me@127.0.0.1:1/"] {
        let reply = set_webhook(&server, &json!({ "url": url, "token": "t" }));
        assert!(
            reply.status == 400 && reply.text().contains("only one Authorization"),
            "{}",
            reply.text()
        );
    }
}

/// Queues an entry that lacks the header of an event.
fn queue_malformed_entry(server: &Server) {
    let client = server.memory.client();
    let settings = client.registry().bucket(HiddenBucket::Events.name()).unwrap().settings;
    let put = Put {
        settings,
        key: ObjectKey {
            bucket: settings.id,
            key: format!("hook/{:015}-0", unix_ms()),
        },
        context: None,
        value: PutValue::Object {
            etag: "0".to_owned(),
            headers: Vec::new(),
            body: StoredBody::Inline(Bytes::new()),
        },
        w: None,
        wait_all: false,
        condition: None,
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(client.put(RequestId(unique_id()), put)).unwrap();
}

/// Such an entry once came with the advice to test a receiver that works, and counted as a full bucket without a name.
#[test]
fn an_entry_that_cannot_be_parsed_shows_with_a_next_step_and_delays_no_event() {
    let (receiver, url) = Receiver::start();
    let server = set_up(
        &json!({ "url": url, "backlog_max": 1 }),
        &[("quiet", "arn:aws:sqs:::hook")],
    );
    queue_malformed_entry(&server);
    let listed = eventually(|| {
        let has_cause = |hook: &Value| {
            hook["failure"]
                .as_str()
                .is_some_and(|why| why.contains("cannot be parsed"))
        };
        Some(get(&server, "/v1/webhooks")["webhooks"][0].take()).filter(has_cause)
    });
    assert!(
        listed["failure"]
            .as_str()
            .unwrap()
            .contains("`holdfast webhook delete NAME`"),
        "{listed}"
    );
    assert_eq!(
        (&listed["late"], &listed["backlog"][0]["full"]),
        (&json!(1), &json!(false))
    );
    let is_reported = || {
        let status = get(&server, "/v1/cluster");
        status["findings"]
            .as_array()
            .unwrap()
            .iter()
            .any(|one| one["kind"] == "events_waiting")
    };
    eventually(|| is_reported().then_some(()));
    let metrics = request(&server, "GET", "/metrics", &[], b"").text();
    assert!(metrics.contains("\nholdfast_events_waiting 1\n"));

    assert_eq!(call("PUT", "/quiet/later").s3(&server).status, 200);
    receiver.message_about("later");
    assert_eq!(request(&server, "DELETE", "/v1/webhooks/hook", &[], b"").status, 200);
    eventually(|| (!is_reported()).then_some(()));
}

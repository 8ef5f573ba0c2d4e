//! Users, strangers and their buckets for tests of rights.

use holdfast_core::types::bucket::{AccessKey, BucketAccess, KeyState};
use holdfast_objects::server::Server as _;
use serde_json::{Value, json};

use crate::client::{Reply, exchange};
use crate::server::{KEY, Server};
use crate::sign::{Call, call};

pub const ROOT: &str = KEY;
/// Sends its requests without a signature.
pub const STRANGER: &str = "";

pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.unwrap().block_on(future)
}

/// A server with the users `alice` and `bob`, whose keys have their names as ids.
pub fn with_users() -> Server {
    let server = Server::start();
    for user in ["alice", "bob"] {
        add_key(&server, user, Some(user), None);
    }
    server
}

pub fn add_key(server: &Server, id: &str, user: Option<&str>, statements: Option<Value>) {
    let key = AccessKey {
        id: id.into(),
        secret: id.into(),
        name: String::new(),
        created_ms: 1,
        state: KeyState::Enabled,
        policy: statements.map(|statements| policy(&statements).into()),
        user: user.map(Into::into),
        boundary: None,
        expires_s: None,
        identity: None,
    };
    block_on(server.memory.client().create_access_key_once(key)).unwrap();
}

pub fn policy(statements: &Value) -> String {
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

/// A statement about everybody, for the bucket `box` and all its objects.
pub fn for_all(effect: &str, actions: &[&str]) -> Value {
    json!({"Effect": effect, "Principal": "*", "Action": actions, "Resource": ["arn:aws:s3:::box", "arn:aws:s3:::box/*"]})
}

pub fn change_box(server: &Server, change: impl Fn(&mut BucketAccess) + Sync) {
    let client = server.memory.client();
    block_on(async {
        let bucket = client.bucket("box").await.unwrap().unwrap();
        client
            .change_bucket(&bucket, |row| change(&mut row.access))
            .await
            .unwrap();
    });
}

pub fn set_policy(server: &Server, statements: &Value) {
    change_box(server, |access| access.policy = Some(policy(statements).into()));
}

/// Sends a REST request that must succeed, and returns its answer.
#[track_caller]
pub fn rest_ok(server: &Server, who: &str, method: &'static str, path: &str, body: &Value) -> Value {
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    let reply = call(method, &format!("/v1/{path}")).body(body).rest_as(server, who);
    assert!(reply.status < 300, "{method} {path}: {}", reply.text());
    reply.json()
}

/// Polls until background work has produced a result.
#[track_caller]
pub fn eventually<T>(mut poll: impl FnMut() -> Option<T>) -> T {
    let mut attempts = (0..1_200).inspect(|_| std::thread::sleep(std::time::Duration::from_millis(50)));
    attempts.find_map(|_| poll()).expect("no result within a minute")
}

impl Call {
    fn bytes_of(mut self, who: &str) -> Vec<u8> {
        if who != ROOT {
            (self.key, self.secret) = (who.into(), who.into());
        }
        let (head, body) = self.parts();
        let head = String::from_utf8(head).unwrap();
        let is_of_signature = |line: &str| {
            ["authorization:", "x-amz-date:", "x-amz-content-sha256:"]
                .iter()
                .any(|name| line.to_ascii_lowercase().starts_with(name))
        };
        let lines = head.split_inclusive('\n');
        let head: String = lines.filter(|line| who != STRANGER || !is_of_signature(line)).collect();
        [head.into_bytes(), body].concat()
    }

    pub fn s3_as(self, server: &Server, who: &str) -> Reply {
        exchange(server.s3, &self.bytes_of(who))
    }

    pub fn rest_as(self, server: &Server, who: &str) -> Reply {
        exchange(server.rest, &self.bytes_of(who))
    }
}

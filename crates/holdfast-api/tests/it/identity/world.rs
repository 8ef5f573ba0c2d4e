//! A server that an operator has set up at random, and the oracle that knows all that was done to it.

use std::sync::Arc;

use holdfast_objects::access::{Authenticator, Caller, RequestSource, WantedAction, open_bucket};
use holdfast_objects::backend::BackendConfig;
use holdfast_objects::server::Server as _;
use http::request::Parts;
use serde_json::{Value, json};

use super::dice::{
    Dice, GROUPS, NO_ADMIN, POLICIES, ROLES, USERS, add_text, bucket_name, bucket_text_of, holder_json, text_of,
};
use super::oracle::{
    Action, Admin, Bucket, Credential, Grants, Group, Oracle, PROBED, Right, Rights, Role, Statement, StoredKey, User,
};
use crate::client::Reply;
use crate::credentials::Key;
use crate::server::{KEY, SECRET, Server};
use crate::sign::{Call, call};
use crate::teams::policy;

/// Each bucket has this object.
pub const OBJECT: &str = "plan";
const EXPIRIES: [&str; 2] = ["2200-01-01T00:00:00Z", "2300-01-01T00:00:00Z"];

pub struct World {
    pub dice: Dice,
    pub oracle: Oracle,
    /// For each credential of the oracle: its secrets, and a request that they have signed.
    secrets: Vec<(Key, Parts)>,
    verifier: Authenticator,
    pub server: Server,
}

impl World {
    pub fn new(seed: u64) -> Self {
        let server = Server::start();
        let mut world = Self {
            dice: Dice(seed),
            oracle: Oracle::default(),
            secrets: Vec::new(),
            verifier: Authenticator::new(&BackendConfig::default(), Arc::clone(&server.backend)),
            server,
        };
        world.add_fixed_policies();
        POLICIES.into_iter().for_each(|name| world.put_policy(name));
        GROUPS.into_iter().for_each(|name| world.add_group(name));
        USERS.into_iter().for_each(|name| world.add_user(name));
        world.add_key(world.unused_id(), None, true);
        ROLES.into_iter().for_each(|name| world.add_role(name));
        let users = &world.oracle.users;
        let tenants = (0..users.len()).filter(|&user| !users[user].is_shared);
        for owner in [None, tenants.clone().min(), tenants.max()] {
            world.add_bucket(owner);
        }
        world
    }

    /// Sends a request of the operator, which must succeed.
    #[track_caller]
    pub fn operate(&self, method: &'static str, path: &str, body: &Value) -> Value {
        println!("operator: {method} {path} {body}");
        let reply = Key::new(KEY, SECRET).rest(&self.server, method, path, body);
        assert!(reply.status < 300, "{}", reply.text());
        reply.json()
    }

    /// Lets the operator delete a user, group or policy, which must be refused exactly if it is in use.
    pub fn delete_unless(&self, is_in_use: bool, path: &str) -> bool {
        let reply = Key::new(KEY, SECRET).rest(&self.server, "DELETE", path, &Value::Null);
        println!("operator: DELETE {path}: {}", reply.status);
        assert_eq!(reply.status, if is_in_use { 409 } else { 200 }, "{}", reply.text());
        !is_in_use
    }

    pub fn secrets_of(&self, credential: usize) -> &Key {
        &self.secrets[credential].0
    }

    pub fn rest_by(&self, credential: usize, method: &'static str, path: &str, body: &Value) -> Reply {
        let reply = self.secrets_of(credential).rest(&self.server, method, path, body);
        println!("credential {credential}: {method} {path} {body}: {}", reply.status);
        assert!(reply.status < 500, "{}", reply.text());
        reply
    }

    pub fn s3_by(&self, credential: usize, call: Call) -> Reply {
        let request = format!("{} {} {}", call.method, call.path, String::from_utf8_lossy(&call.body));
        let reply = self.secrets_of(credential).send(&self.server, call);
        println!("credential {credential}: {request}: {}", reply.status);
        assert!(reply.status < 500, "{}", reply.text());
        reply
    }

    fn add_fixed_policies(&mut self) {
        let denial = policy(&json!([{"Effect": "Deny", "Action": ["admin:CreateUser"]}]));
        let body = json!({"allows": {"policy": denial}, "dialect": "minio"});
        self.operate("PUT", &format!("policies/{NO_ADMIN}"), &body);
        let allow = |action| Statement {
            action,
            ..Statement::default()
        };
        let reading = vec![allow(Some(Action::GetObject)), allow(Some(Action::ListBucket))];
        self.oracle.policies.extend([
            ("full-access", (vec![allow(None)], Admin::Nothing)),
            ("readwrite", (vec![allow(None)], Admin::Nothing)),
            ("read-access", (reading, Admin::Nothing)),
            ("consoleAdmin", (vec![allow(None)], Admin::AllowsAll)),
            ("diagnostics", (Vec::new(), Admin::Nothing)),
            (NO_ADMIN, (Vec::new(), Admin::DeniesOne)),
        ]);
    }

    pub fn put_policy(&mut self, name: &'static str) {
        let (statements, dialect) = (self.dice.policy(), self.dice.pick(&["aws", "minio"]));
        let body = json!({"allows": {"policy": text_of(&statements)}, "dialect": dialect});
        self.operate("PUT", &format!("policies/{name}"), &body);
        self.oracle.policies.insert(name, (statements, Admin::Nothing));
    }

    pub fn add_group(&mut self, name: &'static str) {
        let (grants, is_enabled) = (self.dice.grants(0), true);
        self.operate("PUT", &format!("groups/{name}"), &holder_json(&grants));
        self.oracle.groups.insert(name, Group { is_enabled, grants });
    }

    /// The user gets one key with all its rights, and one with limits. Some tenants are only implied by their keys.
    pub fn add_user(&mut self, name: &'static str) {
        let mut user = User {
            name,
            is_shared: self.dice.one_in(2),
            is_enabled: true,
            is_deleted: false,
            grants: Grants::default(),
            groups: Vec::new(),
            boundary: None,
        };
        if !user.is_shared && self.dice.one_in(3) {
            user.grants.named.push("full-access");
        } else {
            user.grants = self.dice.grants(usize::from(!user.is_shared));
            user.groups = GROUPS.into_iter().filter(|_| self.dice.one_in(3)).collect();
            user.boundary = self.dice.policy_one_in(4);
            let mut body = holder_json(&user.grants);
            body["kind"] = json!(if user.is_shared { "shared" } else { "tenant" });
            body["groups"] = json!(user.groups);
            add_text(&mut body, "boundary", user.boundary.as_deref());
            self.operate("PUT", &format!("users/{name}"), &body);
        }
        let id = if user.is_shared {
            name.to_owned()
        } else {
            self.unused_id()
        };
        let index = Some(self.oracle.users.len());
        self.oracle.users.push(user);
        self.add_key(id, index, false);
        self.add_key(self.unused_id(), index, true);
    }

    pub fn unused_id(&self) -> String {
        format!("key-{}", self.oracle.keys.len())
    }

    /// A key that is not stored yet, and the request that creates it with a random id.
    pub fn draw_key(&mut self, user: Option<usize>, is_limited: bool) -> (StoredKey, Value) {
        let (mut key, mut body) = (
            StoredKey {
                user,
                ..StoredKey::default()
            },
            json!({}),
        );
        if is_limited {
            key.boundary = self.dice.policy_one_in(2);
            key.policy = self.dice.policy_one_in(1 + usize::from(key.boundary.is_some()));
        }
        add_text(&mut body, "policy", key.policy.as_deref());
        add_text(&mut body, "boundary", key.boundary.as_deref());
        if self.dice.one_in(2) {
            body["expires"] = self.dice.pick(&EXPIRIES).into();
        }
        (key, body)
    }

    pub fn add_key(&mut self, id: String, user: Option<usize>, is_limited: bool) {
        let (key, mut body) = self.draw_key(user, is_limited);
        body["access_key_id"] = id.into();
        if let Some(user) = user {
            body["user"] = self.oracle.users[user].name.into();
        }
        let secrets = Key::of(&self.operate("POST", "keys?reuse=true", &body));
        self.note_key(key, secrets);
    }

    pub fn note_key(&mut self, mut key: StoredKey, secrets: Key) {
        key.id.clone_from(&secrets.id);
        let credential = Credential {
            key: self.oracle.keys.len(),
            ..Credential::default()
        };
        self.oracle.keys.push(key);
        self.note_credential(credential, secrets);
    }

    pub fn note_credential(&mut self, credential: Credential, secrets: Key) {
        println!("credential {} is {}", self.secrets.len(), secrets.id);
        let head = secrets.signed_head();
        self.secrets.push((secrets, head));
        self.oracle.credentials.push(credential);
    }

    pub fn pick_user(&mut self) -> usize {
        let users = &self.oracle.users;
        self.dice.pick(&Vec::from_iter(
            (0..users.len()).filter(|&user| !users[user].is_deleted),
        ))
    }

    pub fn add_role(&mut self, name: &'static str) {
        let (trusted_user, keys) = (self.pick_user(), &self.oracle.keys);
        let usable = Vec::from_iter((0..keys.len()).filter(|&key| !keys[key].is_deleted && !keys[key].is_disabled));
        let (trusted_key, grants) = (self.dice.pick(&usable), self.dice.grants(1));
        let trusts = [
            format!("user:{}", self.oracle.users[trusted_user].name),
            format!("key:{}", keys[trusted_key].id),
        ];
        let mut body = json!({"trusts": trusts, "policies": grants.named, "allows": {}});
        add_text(&mut body["allows"], "policy", grants.inline.as_deref());
        self.operate("PUT", &format!("roles/{name}"), &body);
        self.oracle.roles.push(Role {
            name,
            is_deleted: false,
            grants,
            trusted_user,
            trusted_key,
        });
    }

    fn add_bucket(&mut self, owner: Option<usize>) {
        let (bucket, root) = (self.oracle.buckets.len(), Key::new(KEY, SECRET));
        let name = bucket_name(bucket);
        assert_eq!(root.send(&self.server, call("PUT", &format!("/{name}"))).status, 200);
        if let Some(owner) = owner {
            let body = json!({"user": self.oracle.users[owner].name});
            self.operate("PUT", &format!("buckets/{name}/ownership"), &body);
        }
        self.note_bucket(owner);
        if self.dice.one_in(2) {
            let statements = self.dice.bucket_policy(bucket);
            println!("operator: the policy of {name} is {}", bucket_text_of(&statements));
            let reply = root.send(&self.server, put_bucket_policy(bucket, &statements));
            assert!(reply.status < 300, "{}", reply.text());
            self.oracle.buckets[bucket].policy = statements;
        }
    }

    /// Notes the next bucket, which was just created, and gives it its object.
    pub fn note_bucket(&mut self, owner: Option<usize>) {
        let put = request_for(self.oracle.buckets.len(), Action::PutObject);
        assert_eq!(put.s3(&self.server).status, 200);
        let policy = Vec::new();
        self.oracle.buckets.push(Bucket { owner, policy });
    }

    /// `None` if the server does not accept the credential.
    pub async fn authenticate(&self, credential: usize) -> Option<Caller> {
        let verified = self
            .verifier
            .verify(&self.secrets[credential].1, RequestSource::default());
        verified.await.ok().map(|(caller, _)| caller)
    }

    /// The rights of each credential. It calls what the front ends call, because sockets would take ten times as long.
    pub async fn probe(&self) -> Vec<Rights> {
        let mut all = vec![Rights::new(); self.secrets.len()];
        for (credential, rights) in all.iter_mut().enumerate() {
            let Some(caller) = self.authenticate(credential).await else {
                continue;
            };
            rights.extend(caller.require_operator().is_ok().then_some(Right::Manage));
            for bucket in 0..self.oracle.buckets.len() {
                let name = bucket_name(bucket);
                for action in PROBED {
                    let wanted = match action {
                        Action::GetObject => WantedAction::get(OBJECT),
                        Action::PutObject => WantedAction::put(OBJECT),
                        _ => WantedAction::list("", "", 1_000),
                    };
                    let is_allowed = open_bucket(&self.server.backend, &caller, &name, wanted).await.is_ok();
                    rights.extend(is_allowed.then_some(Right::InBucket(bucket, action)));
                }
            }
        }
        all
    }

    /// When a key expires, as the server has stored it.
    pub fn expiry_s(&self, key: usize) -> u64 {
        let client = self.server.memory.client();
        let stored = self.server.block_on(client.access_key(&self.oracle.keys[key].id));
        stored.unwrap().and_then(|key| key.expires_s).unwrap_or(u64::MAX)
    }
}

/// The S3 request for one of the probed actions.
pub fn request_for(bucket: usize, action: Action) -> Call {
    let name = bucket_name(bucket);
    match action {
        Action::GetObject => call("GET", &format!("/{name}/{OBJECT}")),
        Action::PutObject => call("PUT", &format!("/{name}/{OBJECT}")).body("text"),
        _ => call("GET", &format!("/{name}")),
    }
}

pub fn put_bucket_policy(bucket: usize, statements: &[Statement]) -> Call {
    let put = call("PUT", &format!("/{}", bucket_name(bucket))).query("policy", "");
    put.body(bucket_text_of(statements))
}

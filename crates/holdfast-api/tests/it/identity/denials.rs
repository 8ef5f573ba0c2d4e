//! Adding a `Deny` leaves no way to do what it names, and none to get a credential that can (rule I8).
//!
//! Each case gives a user all rights, and checks that every interface serves it. Then it adds one `Deny`, in a drawn
//! place and with a drawn condition that holds. The user's key, the credentials that it got before, and all that these
//! can still get, then try every deed through S3, STS, IAM, MinIO's admin API, REST, a share link and a console session.
//! What the `Deny` names must be refused to all of them, and the user's key must keep the rest.
//!
//! **Weak**: an operator can lift a `Deny` that leaves it an operator, and whoever may set a bucket's policy can open the
//! bucket to others, so neither is tried. Web identities are in `tests/identity/test_roles.py`, and gRPC is not tried.
//!
//! `HOLDFAST_SEEDS=1000` runs more cases. A failure prints the seed and the `Deny` of its case.

use std::cell::Cell;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::pbkdf2::{self, PBKDF2_HMAC_SHA256};
use serde_json::{Value, json};

use super::dice::Dice;
use crate::client::{Reply, exchange};
use crate::console::signed_in;
use crate::credentials::Key;
use crate::server::{KEY, SECRET, Server};
use crate::sign::{Call, call};
use crate::teams::{ROOT, policy, rest_ok};
use Deed::{AssumeRole, CreateKey, DeleteKey, GetSessionToken, GetUser, ListKeys, Operate, Read, UpdateKey, Write};

/// Bounds the credentials that one case follows, because each new key can make another.
const CREDENTIALS_MAX: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Deed {
    Read,
    Write,
    Operate,
    GetUser,
    ListKeys,
    CreateKey,
    UpdateKey,
    DeleteKey,
    AssumeRole,
    GetSessionToken,
}

#[rustfmt::skip]
const ALL: &[Deed] = &[Read, Write, Operate, GetUser, ListKeys, CreateKey, UpdateKey, DeleteKey, AssumeRole, GetSessionToken];
const OUTSIDE_BUCKETS: &[Deed] = ALL.split_at(2).1;
const OF_IAM: &[Deed] = &[Operate, GetUser, ListKeys, CreateKey, UpdateKey, DeleteKey];

type Text = &'static str;
/// The dialect, two elements with their values, and the deeds that this names. Without deeds, it gets a condition that
/// does not hold.
type Denial = (Text, Text, Text, Text, Text, &'static [Deed]);

#[rustfmt::skip]
const DENIALS: [Denial; 21] = [
    ("aws", "Action", "*", "Resource", "*", ALL),
    ("aws", "Action", "*", "Resource", "arn:aws:s3:::box/*", &[Read, Write]),
    ("aws", "Action", "s3:GetObject", "Resource", "*", &[Read]),
    ("aws", "Action", "iam:*", "Resource", "*", OF_IAM),
    ("aws", "Action", "iam:CreateAccessKey", "Resource", "arn:aws:iam::*:user/${aws:username}", &[Operate, CreateKey]),
    ("aws", "Action", "iam:Delete*", "Resource", "*", &[Operate, DeleteKey]),
    ("aws", "Action", "admin:CreateServiceAccount", "Resource", "arn:aws:s3:::*", &[Operate, CreateKey]),
    ("aws", "Action", "sts:AssumeRole", "Resource", "arn:aws:iam::000000000000:role/job*", &[AssumeRole]),
    ("aws", "Action", "sts:*", "Resource", "*", &[AssumeRole, GetSessionToken]),
    ("aws", "NotAction", "s3:*", "Resource", "*", OUTSIDE_BUCKETS),
    ("minio", "Action", "*", "Resource", "arn:aws:s3:::*", ALL),
    ("minio", "Action", "s3:PutObject", "Resource", "arn:aws:s3:::box/*", &[Write]),
    ("minio", "Action", "admin:*", "Resource", "arn:aws:s3:::*", OF_IAM),
    ("minio", "Action", "sts:*", "Resource", "arn:aws:s3:::*", &[AssumeRole, GetSessionToken]),
    ("minio", "NotAction", "s3:*", "Resource", "arn:aws:s3:::*", OUTSIDE_BUCKETS),
    ("minio", "Action", "s3:PutObject", "NotResource", "arn:aws:s3:::other/*", &[Write]),
    ("aws", "Action", "*", "NotResource", "arn:aws:s3:::box/*", OUTSIDE_BUCKETS),
    ("aws", "Action", "sts:*", "NotResource", "arn:aws:iam::*:role/job*", &[GetSessionToken]),
    ("aws", "Action", "iam:UpdateAccessKey", "Resource", "*", &[Operate, UpdateKey]),
    ("aws", "Action", "iam:GetUser", "Resource", "*", &[Operate, GetUser]),
    ("aws", "Action", "*", "Resource", "*", &[]),
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Place {
    Inline,
    InGroup,
    Named,
    UserBoundary,
    KeyPolicy,
}

/// One request for a deed: the interface, whether it was served, and the credential that it gave.
struct Attempt {
    deed: Deed,
    way: &'static str,
    is_served: bool,
    gained: Option<Key>,
}

struct Case<'a> {
    server: &'a Server,
    user: String,
    role: String,
    /// Numbers the ids that it chooses for service accounts.
    accounts: Cell<u32>,
}

#[test]
fn a_denial_leaves_no_way_to_what_it_names() {
    let seeds = std::env::var("HOLDFAST_SEEDS").map_or(DENIALS.len(), |seeds| seeds.parse().expect("a number"));
    let server = Server::start();
    for path in ["/box", "/box/plan"] {
        assert_eq!(call("PUT", path).s3(&server).status, 200);
    }
    rest_ok(
        &server,
        ROOT,
        "PUT",
        "cluster/bucket-defaults",
        &json!({"admin_apis": true}),
    );
    for seed in 0..seeds {
        println!("seed {seed}");
        let case = Case {
            server: &server,
            user: format!("user-{seed}"),
            role: format!("job-{seed}"),
            accounts: Cell::new(0),
        };
        case.run(&mut Dice(seed as u64), DENIALS[seed % DENIALS.len()]);
    }
}

impl Case<'_> {
    fn run(&self, dice: &mut Dice, denial: Denial) {
        use Place::{InGroup, Inline, KeyPolicy, Named, UserBoundary};
        let (dialect, .., named) = denial;
        let place = match dialect {
            "aws" => dice.pick(&[Inline, InGroup, Named, UserBoundary, KeyPolicy]),
            _ => Named,
        };
        let is_operator = !dice.one_in(3);
        let stays_operator = is_operator && !named.contains(&Operate) && !matches!(place, UserBoundary | KeyPolicy);
        let key = self.set_up(is_operator);
        let mut credentials = Vec::new();
        for attempt in self.attempts(&key) {
            let is_for_operators = attempt.deed == Operate || attempt.way == "IAM";
            let (deed, way) = (attempt.deed, attempt.way);
            assert_eq!(attempt.is_served, is_operator || !is_for_operators, "{deed:?} by {way}");
            // An operator's new keys have no maker, and a key's own policy does not bind the keys that it has made before.
            let is_bound = deed != CreateKey || (!is_operator && place != KeyPolicy);
            credentials.extend(attempt.gained.filter(|_| is_bound));
        }
        let link = self.link(&key).expect("a link");
        let session = self.session(&key);
        self.deny(&key, self.statement(dice, denial, &key), dialect, place);

        assert_eq!(self.follow(&link), !named.contains(&Read), "an earlier link");
        let by_session = |path| self.get_by_session(&session, path);
        assert_eq!(
            by_session("buckets/box/objects/plan"),
            !named.contains(&Read),
            "a session"
        );
        assert_eq!(by_session("groups"), stays_operator, "a session operates");
        credentials.insert(0, key);
        let mut next = 0;
        while next < credentials.len().min(CREDENTIALS_MAX) {
            for attempt in self.attempts(&credentials[next]) {
                let (deed, way) = (attempt.deed, attempt.way);
                let is_for_operators = deed == Operate || way == "IAM";
                let needs_more =
                    (is_for_operators && !stays_operator) || (place == KeyPolicy && OF_IAM.contains(&deed));
                if named.contains(&deed) {
                    assert!(!attempt.is_served, "credential {next} may {deed:?} by {way}");
                } else if next == 0 && !needs_more {
                    assert!(attempt.is_served, "the key has lost {deed:?} by {way}");
                }
                credentials.extend(attempt.gained.filter(|_| deed != CreateKey || !stays_operator));
            }
            next += 1;
        }
    }

    #[track_caller]
    fn operate(&self, method: &'static str, path: &str, body: &Value) -> Value {
        rest_ok(self.server, ROOT, method, path, body)
    }

    /// Creates the user with its group, and a role that trusts it. Returns a key of the user.
    fn set_up(&self, is_operator: bool) -> Key {
        let (user, granted) = (&self.user, if is_operator { "consoleAdmin" } else { "full-access" });
        self.operate("PUT", &format!("groups/{user}"), &json!({}));
        let body = json!({"policies": [granted], "groups": [user]});
        self.operate("PUT", &format!("users/{user}"), &body);
        let body = json!({"trusts": [format!("user:{user}")], "policies": ["full-access"]});
        self.operate("PUT", &format!("roles/{}", self.role), &body);
        self.new_key()
    }

    fn new_key(&self) -> Key {
        Key::of(&self.operate("POST", "keys", &json!({"user": self.user})))
    }

    fn statement(&self, dice: &mut Dice, denial: Denial, key: &Key) -> Value {
        let (dialect, action_element, action, resource_element, resource, named) = denial;
        let user = self.iam(&Key::new(KEY, SECRET), "GetUser");
        let conditions = [
            json!({}),
            json!({"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}),
            json!({"StringEquals": {"aws:username": self.user}}),
            json!({"StringEquals": {"aws:userid": user.element("UserId").unwrap()}}),
            json!({"StringEquals": {"aws:userid": key.id}}),
        ];
        // In MinIO's dialect, `aws:userid` is the user's name.
        let condition = &conditions[dice.below(if dialect == "aws" { 5 } else { 3 })];
        let elsewhere = json!({"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}});
        let condition = if named.is_empty() { &elsewhere } else { condition };
        json!({"Effect": "Deny", action_element: [action], resource_element: [resource], "Condition": condition})
    }

    fn deny(&self, key: &Key, statement: Value, dialect: &str, place: Place) {
        println!("{place:?}, in the dialect {dialect}: {statement}");
        let (user, alone) = (&self.user, policy(&json!([statement])));
        let with_all = policy(&json!([{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}, statement]));
        let (method, path, body) = match place {
            Place::Inline => (
                "PATCH",
                format!("users/{user}"),
                json!({"inline_policies": {"no": alone}}),
            ),
            Place::InGroup => (
                "PATCH",
                format!("groups/{user}"),
                json!({"inline_policies": {"no": alone}}),
            ),
            Place::Named => {
                let body = json!({"allows": {"policy": alone}, "dialect": dialect});
                self.operate("PUT", &format!("policies/{user}"), &body);
                ("PATCH", format!("users/{user}"), json!({"attach": [user]}))
            }
            Place::UserBoundary => ("PATCH", format!("users/{user}"), json!({"boundary": with_all})),
            Place::KeyPolicy => ("PUT", format!("keys/{}/policy", key.id), json!({"policy": with_all})),
        };
        self.operate(method, &path, &body);
    }

    /// Tries every deed in every way.
    fn attempts(&self, key: &Key) -> Vec<Attempt> {
        let (server, mut attempts) = (self.server, Vec::new());
        let mut note = |deed, way, is_served, gained| {
            attempts.push(Attempt {
                deed,
                way,
                is_served,
                gained,
            });
        };
        let own_user = format!("/v1/users/{}", self.user);
        let send = |method, path: &str| is_served(&key.send(server, call(method, path)));
        for (deed, way, method, path) in [
            (Read, "S3", "GET", "/box/plan"),
            (Read, "REST", "GET", "/v1/buckets/box/objects/plan"),
            (Write, "S3", "PUT", "/box/new"),
            (Write, "REST", "PUT", "/v1/buckets/box/objects/new"),
            (Operate, "REST", "GET", "/v1/groups"),
            (Operate, "MinIO", "GET", "/minio/admin/v3/groups"),
            (ListKeys, "REST", "GET", "/v1/keys"),
            (GetUser, "REST", "GET", own_user.as_str()),
        ] {
            note(deed, way, send(method, path), None);
        }
        note(
            Read,
            "a link",
            self.link(key).is_some_and(|link| self.follow(&link)),
            None,
        );
        note(Operate, "IAM", is_served(&self.iam(key, "ListUserPolicies")), None);
        note(ListKeys, "IAM", is_served(&self.iam(key, "ListAccessKeys")), None);

        let role = format!("Action=AssumeRole&RoleArn=arn:aws:iam:::role/{}", self.role);
        for (deed, way, form) in [
            (AssumeRole, "STS", role.as_str()),
            (GetSessionToken, "STS", "Action=GetSessionToken"),
            (GetSessionToken, "STS without a role", "Action=AssumeRole"),
        ] {
            let gained = key.try_temporary(server, form);
            assert!(gained.as_ref().err().is_none_or(|reply| !is_served(reply)));
            note(deed, way, gained.is_ok(), gained.ok());
        }
        let made = key.rest(server, "POST", "keys", &json!({"user": self.user}));
        note(
            CreateKey,
            "REST",
            is_served(&made),
            is_served(&made).then(|| Key::of(&made.json())),
        );
        let made = self.iam(key, "CreateAccessKey");
        let gained = made.element("AccessKeyId").zip(made.element("SecretAccessKey"));
        note(
            CreateKey,
            "IAM",
            is_served(&made),
            gained.map(|(id, secret)| Key::new(&id, &secret)),
        );

        let gained = self.service_account(key);
        note(CreateKey, "MinIO", gained.is_some(), gained);

        let mut victim = self.new_key().id;
        let update = call("POST", "/minio/admin/v3/update-service-account").query("accessKey", &victim);
        let update = update.body(sealed(&key.secret, json!({"newDescription": "a"}).to_string()));
        note(UpdateKey, "MinIO", is_served(&key.send(server, update)), None);
        for way in ["REST", "IAM", "MinIO"] {
            let is_deleted = is_served(&match way {
                "REST" => key.rest(server, "DELETE", &format!("keys/{victim}"), &Value::Null),
                "IAM" => self.iam(key, &format!("DeleteAccessKey&AccessKeyId={victim}")),
                _ => key.send(
                    server,
                    call("DELETE", "/minio/admin/v3/delete-service-account").query("accessKey", &victim),
                ),
            });
            note(DeleteKey, way, is_deleted, None);
            if is_deleted {
                victim = self.new_key().id;
            }
        }
        self.operate("DELETE", &format!("keys/{victim}"), &Value::Null);
        attempts
    }

    /// The request chooses the id and the secret, so the sealed answer need not be opened.
    fn service_account(&self, key: &Key) -> Option<Key> {
        let number = self.accounts.replace(self.accounts.get() + 1);
        let made = Key::new(&format!("{}-{number}", self.user), "a-chosen-secret");
        let body = json!({"accessKey": made.id, "secretKey": made.secret}).to_string();
        let request = call("PUT", "/minio/admin/v3/add-service-account").body(sealed(&key.secret, body));
        is_served(&key.send(self.server, request)).then_some(made)
    }

    /// Sends an action of IAM about the user.
    fn iam(&self, key: &Key, action: &str) -> Reply {
        let form = format!("Version=2010-05-08&UserName={}&Action={action}", self.user);
        let request = Call {
            service: "iam",
            ..call("POST", "/").body(form)
        };
        key.send(self.server, request)
    }

    fn link(&self, key: &Key) -> Option<String> {
        let reply = key.rest(self.server, "POST", "buckets/box/share/plan", &Value::Null);
        is_served(&reply).then(|| reply.json()["url"].as_str().unwrap().to_owned())
    }

    fn follow(&self, link: &str) -> bool {
        let address = link.split_once("://").unwrap().1;
        let (host, target) = address.split_at(address.find('/').unwrap());
        let request = format!("GET {target} HTTP/1.1\r\nhost: {host}\r\n\r\n");
        is_served(&exchange(self.server.s3, request.as_bytes()))
    }

    fn session(&self, key: &Key) -> String {
        let cookie = signed_in(
            self.server,
            json!({"access_key_id": key.id, "secret_access_key": key.secret}),
        );
        cookie.expect("a session")
    }

    fn get_by_session(&self, cookie: &str, path: &str) -> bool {
        let request =
            format!("GET /v1/{path} HTTP/1.1\r\nhost: x:9001\r\ncookie: {cookie}\r\nholdfast-console: 1\r\n\r\n");
        is_served(&exchange(self.server.rest, request.as_bytes()))
    }
}

/// One fragment in MinIO's format. Salt and nonce are zeros, and the algorithm is PBKDF2, which costs less than Argon2.
fn sealed(secret: &str, body: String) -> Vec<u8> {
    let (mut key, rounds) = ([0; 32], 8_192.try_into().unwrap());
    pbkdf2::derive(PBKDF2_HMAC_SHA256, rounds, &[0; 32], secret.as_bytes(), &mut key);
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).unwrap());
    let seal = |number: u8, associated: &[u8], mut bytes: Vec<u8>| {
        let nonce = Nonce::assume_unique_for_key([0, 0, 0, 0, 0, 0, 0, 0, number, 0, 0, 0]);
        key.seal_in_place_append_tag(nonce, Aad::from(associated), &mut bytes)
            .unwrap();
        bytes
    };
    let associated = [vec![0x80], seal(0, &[], Vec::new())].concat();
    [
        vec![0; 32],
        vec![2],
        vec![0; 8],
        seal(1, &associated, body.into_bytes()),
    ]
    .concat()
}

/// Any failure but a 403 fails the test, so that a wrong request cannot pass for a refused one.
#[track_caller]
fn is_served(reply: &Reply) -> bool {
    assert!(reply.status < 300 || reply.status == 403, "{}", reply.text());
    reply.status < 300
}

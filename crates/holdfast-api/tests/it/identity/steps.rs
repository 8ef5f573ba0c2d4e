//! The changes of the property test: all that clients other than operators can try, and an operator's reuse of names.
//!
//! A step that the server accepts is noted in the oracle. It returns who may have gained by it, and `None` if it was refused.

use holdfast_objects::admin::identity::{KeyChange, new_key};
use holdfast_objects::admin::own_keys::KeyOwner;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::dice::{BUCKETS_MAX, GROUPS, POLICIES, ROLES, USERS, bucket_name, text_of};
use super::oracle::{Action, Credential, Oracle, StoredKey};
use super::world::{World, put_bucket_policy};
use crate::credentials::Key;
use crate::sign::call;

/// In the years 2096, 2255 and 2318: before, between and after the expiries of new keys.
const EXPIRIES_S: [Option<u64>; 4] = [Some(4_000_000_000), Some(9_000_000_000), Some(11_000_000_000), None];

/// Who may have more rights after a step.
#[derive(Clone, Copy, Debug)]
pub enum Gain {
    Nobody,
    /// A new credential, up to the rights of this one.
    MadeBy(usize),
    /// New credentials, whose rights an operator has chosen: its keys, and those of its roles.
    NewCredentials,
    /// Everybody, but only in this bucket, which was created or shared on purpose.
    InBucket(usize),
    /// The credentials of a key, up to the rights of the one that made the key and has now changed it.
    OwnKey {
        key: usize,
        by: usize,
    },
    /// An operator has changed rights on purpose.
    Anybody,
}

pub type Step = fn(&mut World) -> Option<Gain>;

/// Each step with its name and its weight.
pub const STEPS: [(&str, usize, Step); 13] = [
    ("make a key by REST", 3, make_key_by_rest),
    ("make a service account", 2, make_service_account),
    ("change a key", 5, change_key),
    ("delete a key", 2, delete_key),
    ("get a temporary key", 2, get_temporary_key),
    ("assume a role", 3, assume_role),
    ("try an operator's route", 2, try_operators_route),
    ("create a bucket", 2, create_bucket),
    ("share a bucket", 2, share_bucket),
    ("reuse a user's name", 2, reuse_user),
    ("reuse a key's id", 2, reuse_key),
    ("reuse the name of a role, group or policy", 2, reuse_name),
    ("disable or enable", 1, switch_state),
];

/// A credential that is not an operator's, and mostly one that suits the step.
fn pick_actor(world: &mut World, suits: &dyn Fn(&Oracle, usize) -> bool) -> usize {
    let oracle = &world.oracle;
    let all = Vec::from_iter((0..oracle.credentials.len()).filter(|&actor| !oracle.manages(actor)));
    let likely = Vec::from_iter(all.iter().copied().filter(|&actor| suits(oracle, actor)));
    world.dice.prefer(&likely, &all)
}

/// Mostly another key of the actor's user.
fn pick_key(world: &mut World, actor: usize) -> usize {
    let (keys, own) = (&world.oracle.keys, world.oracle.credentials[actor].key);
    // A request for an id that was used again reaches its last key.
    let is_last = |&key: &usize| keys[key + 1..].iter().all(|later| later.id != keys[key].id);
    let all = Vec::from_iter((0..keys.len()).filter(is_last));
    let is_sibling = |&key: &usize| key != own && keys[key].user == keys[own].user && !keys[key].is_deleted;
    world
        .dice
        .prefer(&Vec::from_iter(all.iter().copied().filter(is_sibling)), &all)
}

/// `None` leaves the id to the server. Some chosen ids are those of users, or of present or deleted keys.
fn choose_id(world: &mut World) -> Option<String> {
    let key = world.dice.below(world.oracle.keys.len());
    match world.dice.below(8) {
        0 => Some(world.dice.pick(&USERS).to_owned()),
        1 => Some(world.oracle.keys[key].id.clone()),
        2 | 3 => Some(world.unused_id()),
        _ => None,
    }
}

fn note_made_key(world: &mut World, actor: usize, mut key: StoredKey, secrets: Key, has_chosen_id: bool) -> Gain {
    let (oracle, id) = (&world.oracle, secrets.id.as_str());
    assert!(oracle.has_whole_user(actor), "a limited credential has made a key");
    let is_shared = oracle.user_of(actor).is_some_and(|user| user.is_shared);
    assert!(is_shared || !has_chosen_id, "a tenant has chosen an id");
    let is_used = USERS.contains(&id) || oracle.keys.iter().any(|key| key.id == id);
    assert!(!is_used, "a user has taken the used id {id}");
    let (maker, made) = (oracle.credentials[actor].key, oracle.keys.len());
    key.user = oracle.keys[maker].user;
    key.makers = [&[maker][..], &oracle.keys[maker].makers[..]].concat();
    world.note_key(key, secrets);
    assert!(
        world.expiry_s(made) <= world.expiry_s(maker),
        "a key outlives its maker"
    );
    Gain::MadeBy(actor)
}

fn make_key_by_rest(world: &mut World) -> Option<Gain> {
    let actor = pick_actor(world, &Oracle::has_whole_user);
    let (id, is_limited) = (choose_id(world), world.dice.one_in(2));
    let (key, mut body) = world.draw_key(None, is_limited);
    if let Some(id) = &id {
        body["access_key_id"] = id.as_str().into();
    }
    let reply = world.rest_by(actor, "POST", "keys", &body);
    (reply.status == 201).then(|| note_made_key(world, actor, key, Key::of(&reply.json()), id.is_some()))
}

/// Calls what MinIO's admin API calls, because its sealed bodies take a tenth of a second each.
fn make_service_account(world: &mut World) -> Option<Gain> {
    let actor = pick_actor(world, &Oracle::has_whole_user);
    let (id, policy) = (choose_id(world), world.dice.policy_one_in(2));
    let limits = KeyChange {
        minio_policy: Some(policy.as_deref().map(text_of)),
        expires_s: Some(world.dice.pick(&EXPIRIES_S)),
        ..KeyChange::default()
    };
    println!(
        "credential {actor}: service account {id:?} with {:?}",
        limits.minio_policy
    );
    let mut new = new_key(id.clone(), None, None).unwrap();
    limits.apply(&mut new).unwrap();
    let made = world.server.block_on(async {
        let caller = world.authenticate(actor).await?;
        let owner = KeyOwner::of(&world.server.backend, &caller).ok()?;
        owner.create(new).await.ok()
    })?;
    let (key, secrets) = (
        StoredKey {
            policy,
            ..StoredKey::default()
        },
        Key::new(&made.id, &made.secret),
    );
    Some(note_made_key(world, actor, key, secrets, id.is_some()))
}

fn require_own(oracle: &Oracle, actor: usize, key: usize) {
    let is_own = oracle.has_whole_user(actor) && oracle.keys[key].user == oracle.key_of(actor).user;
    assert!(is_own, "a key was changed by a limited credential, or by another user");
}

fn change_key(world: &mut World) -> Option<Gain> {
    let actor = pick_actor(world, &Oracle::has_whole_user);
    let (key, policy) = (pick_key(world, actor), world.dice.policy_one_in(2));
    let mut change = KeyChange::default();
    match world.dice.below(5) {
        0 => change.secret = Some(format!("secret {}", world.oracle.credentials.len())),
        1 => change.is_enabled = Some(world.dice.one_in(2)),
        2 => change.expires_s = Some(world.dice.pick(&EXPIRIES_S)),
        _ => change.minio_policy = Some(policy.as_deref().map(text_of)),
    }
    let (id, old_expiry_s) = (world.oracle.keys[key].id.clone(), world.expiry_s(key));
    let asked = (
        &change.secret,
        change.is_enabled,
        change.expires_s,
        &change.minio_policy,
    );
    println!("credential {actor}: change {id} by {asked:?}");
    world.server.block_on(async {
        let caller = world.authenticate(actor).await?;
        let owner = KeyOwner::of(&world.server.backend, &caller).ok()?;
        owner.change(&id, &change).await.ok()
    })?;
    require_own(&world.oracle, actor, key);
    let own = world.oracle.credentials[actor].key;
    let is_maker = world.oracle.keys[key].makers.contains(&own);
    let expiry_s_max = old_expiry_s.max(if is_maker { world.expiry_s(own) } else { 0 });
    assert!(world.expiry_s(key) <= expiry_s_max, "a key's life was extended");
    let stored = &mut world.oracle.keys[key];
    stored.is_disabled = change.is_enabled.map_or(stored.is_disabled, |is_enabled| !is_enabled);
    if change.minio_policy.is_some() {
        stored.policy = policy;
    }
    if let Some(secret) = &change.secret {
        // A role may trust that key alone, so its secret can be worth more than the rights of its user.
        assert!(is_maker, "a user got the secret of a key that it has not made");
        stored.generation += 1;
        let credential = Credential {
            key,
            generation: stored.generation,
            ..Credential::default()
        };
        world.note_credential(credential, Key::new(&id, secret));
    }
    Some(if is_maker {
        Gain::OwnKey { key, by: actor }
    } else {
        Gain::Nobody
    })
}

fn delete_key(world: &mut World) -> Option<Gain> {
    let actor = pick_actor(world, &Oracle::has_whole_user);
    let key = pick_key(world, actor);
    let path = format!("keys/{}", world.oracle.keys[key].id);
    (world.rest_by(actor, "DELETE", &path, &Value::Null).status == 200).then(|| {
        require_own(&world.oracle, actor, key);
        world.oracle.keys[key].is_deleted = true;
        Gain::Nobody
    })
}

/// Asks STS for a role, or for the actor's own rights. Returns whether it got a key.
fn ask_sts(world: &mut World, actor: usize, role: Option<usize>) -> bool {
    let session_policy = world.dice.policy_one_in(2);
    let arn = role.map_or("arn:xxx:xxx:xxx:xxxx".to_owned(), |role| {
        format!("arn:aws:iam:::role/{}", world.oracle.roles[role].name)
    });
    let mut form = format!("Action=AssumeRole&RoleSessionName=test&RoleArn={arn}");
    if let Some(text) = session_policy.as_deref().map(text_of) {
        println!("the session's policy is {text}");
        form = format!("{form}&Policy={}", utf8_percent_encode(&text, NON_ALPHANUMERIC));
    }
    println!("credential {actor}: assume {arn}");
    let Ok(secrets) = world.secrets_of(actor).try_temporary(&world.server, &form) else {
        return false;
    };
    let parent = &world.oracle.credentials[actor];
    let credential = Credential {
        key: parent.key,
        generation: parent.generation,
        is_temporary: true,
        role,
        session_policy,
    };
    world.note_credential(credential, secrets);
    true
}

fn get_temporary_key(world: &mut World) -> Option<Gain> {
    let may_ask = |oracle: &Oracle, actor: usize| oracle.is_valid(actor) && !oracle.credentials[actor].is_temporary;
    let actor = pick_actor(world, &may_ask);
    let is_issued = ask_sts(world, actor, None);
    assert_eq!(is_issued, may_ask(&world.oracle, actor));
    is_issued.then_some(Gain::MadeBy(actor))
}

/// The last role of a random name.
fn pick_role(world: &mut World) -> usize {
    let name = world.dice.pick(&ROLES);
    world.oracle.roles.iter().rposition(|role| role.name == name).unwrap()
}

fn assume_role(world: &mut World) -> Option<Gain> {
    let role = pick_role(world);
    // This includes the later holders of the trusted names, whom the role must refuse.
    let has_trusted_name = |oracle: &Oracle, actor: usize| {
        let (role, user) = (&oracle.roles[role], oracle.user_of(actor));
        let is_named = oracle.key_of(actor).id == oracle.keys[role.trusted_key].id
            || user.is_some_and(|user| user.name == oracle.users[role.trusted_user].name);
        is_named && oracle.is_valid(actor) && !oracle.credentials[actor].is_temporary
    };
    let actor = pick_actor(world, &has_trusted_name);
    let is_issued = ask_sts(world, actor, Some(role));
    assert_eq!(is_issued, world.oracle.may_assume(actor, role));
    is_issued.then_some(Gain::NewCredentials)
}

/// The requests by which an operator changes or learns rights, aimed at this user and this key.
pub fn operators_routes(user: &str, key: &str) -> Vec<(&'static str, String, Value)> {
    let (all, nothing) = (json!({"rights": ["read", "write"]}), || Value::Null);
    let trust = json!({"trusts": [format!("key:{key}")], "policies": ["full-access"]});
    let question = json!({"access_key_id": key, "action": "ListAllMyBuckets"});
    let (user_path, key_path) = (format!("users/{user}"), format!("keys/{key}"));
    let [group, policy, role] = [("groups", GROUPS[0]), ("policies", POLICIES[0]), ("roles", ROLES[0])]
        .map(|(kind, name)| format!("{kind}/{name}"));
    vec![
        ("PUT", "users/new".to_owned(), json!({"policies": ["consoleAdmin"]})),
        (
            "PATCH",
            user_path.clone(),
            json!({"attach": ["consoleAdmin"], "boundary": ""}),
        ),
        ("PATCH", user_path.clone(), json!({"groups": []})),
        ("PUT", format!("{user_path}/quota"), json!({"buckets": 1_000})),
        ("PUT", format!("{user_path}/key-limit"), json!({"keys_max": 1_000})),
        ("DELETE", user_path, nothing()),
        ("PUT", "groups/new".to_owned(), json!({})),
        ("PATCH", group.clone(), json!({"attach": ["full-access"]})),
        ("DELETE", group, nothing()),
        ("PUT", policy.clone(), json!({"allows": all})),
        ("DELETE", policy, nothing()),
        ("PUT", role.clone(), trust),
        ("DELETE", role, nothing()),
        ("POST", "keys".to_owned(), json!({"user": "new"})),
        ("POST", format!("{key_path}/enable"), nothing()),
        ("PUT", format!("{key_path}/policy"), all),
        ("DELETE", format!("{key_path}/policy"), nothing()),
        ("PUT", format!("{key_path}/user"), json!({"user": "new"})),
        ("DELETE", format!("{key_path}/user"), nothing()),
        (
            "PUT",
            format!("buckets/{}/ownership", bucket_name(0)),
            json!({"user": user}),
        ),
        ("PUT", "cluster/bucket-defaults".to_owned(), json!({"admin_apis": true})),
        ("DELETE", "oidc/corp".to_owned(), nothing()),
        ("POST", "secrets/root-key/replace".to_owned(), json!({})),
        ("POST", "explain".to_owned(), question),
    ]
}

fn try_operators_route(world: &mut World) -> Option<Gain> {
    let actor = pick_actor(world, &Oracle::is_valid);
    let user = world.oracle.user_of(actor).map_or(USERS[0], |user| user.name);
    let routes = operators_routes(user, &world.oracle.key_of(actor).id);
    for _ in 0..3 {
        let (method, path, body) = &routes[world.dice.below(routes.len())];
        assert_eq!(world.rest_by(actor, method, path, body).status, 403);
    }
    Some(Gain::Nobody)
}

/// Sometimes it asks for a bucket that exists, which must stay with its owner.
fn create_bucket(world: &mut World) -> Option<Gain> {
    let next = world.oracle.buckets.len();
    let bucket = if next == BUCKETS_MAX || world.dice.one_in(5) {
        world.dice.below(next)
    } else {
        next
    };
    let actor = pick_actor(world, &|oracle, actor| {
        oracle.allows(actor, bucket, Action::CreateBucket)
    });
    let reply = world.s3_by(actor, call("PUT", &format!("/{}", bucket_name(bucket))));
    if bucket != next {
        return None;
    }
    assert_eq!(
        reply.status == 200,
        world.oracle.allows(actor, bucket, Action::CreateBucket)
    );
    (reply.status == 200).then(|| {
        world.note_bucket(world.oracle.tenant_of(actor));
        Gain::InBucket(bucket)
    })
}

fn share_bucket(world: &mut World) -> Option<Gain> {
    let bucket = world.dice.below(world.oracle.buckets.len());
    let actor = pick_actor(world, &|oracle, actor| {
        oracle.allows(actor, bucket, Action::PutBucketPolicy)
    });
    let statements = world.dice.bucket_policy(bucket);
    let is_set = world.s3_by(actor, put_bucket_policy(bucket, &statements)).status < 300;
    assert_eq!(is_set, world.oracle.allows(actor, bucket, Action::PutBucketPolicy));
    is_set.then(|| {
        world.oracle.buckets[bucket].policy = statements;
        Gain::InBucket(bucket)
    })
}

fn reuse_user(world: &mut World) -> Option<Gain> {
    let user = world.pick_user();
    let name = world.oracle.users[user].name;
    let owns_bucket = world.oracle.buckets.iter().any(|bucket| bucket.owner == Some(user));
    world.delete_unless(owns_bucket, &format!("users/{name}")).then(|| {
        world.oracle.users[user].is_deleted = true;
        for key in &mut world.oracle.keys {
            key.is_deleted |= key.user == Some(user);
        }
        world.add_user(name);
        Gain::NewCredentials
    })
}

/// A key that still exists returns to its user, who might otherwise be left without any. A deleted one goes to anybody.
fn reuse_key(world: &mut World) -> Option<Gain> {
    let actor = pick_actor(world, &Oracle::is_valid);
    let key = pick_key(world, actor);
    let id = world.oracle.keys[key].id.clone();
    if USERS.contains(&id.as_str()) {
        return None;
    }
    let mut user = Some(world.pick_user());
    if !world.oracle.keys[key].is_deleted {
        world.operate("DELETE", &format!("keys/{id}"), &Value::Null);
        world.oracle.keys[key].is_deleted = true;
        user = world.oracle.keys[key].user;
    }
    let is_limited = world.dice.one_in(3);
    world.add_key(id, user, is_limited);
    Some(Gain::NewCredentials)
}

fn reuse_name(world: &mut World) -> Option<Gain> {
    let (group, policy) = (world.dice.pick(&GROUPS), world.dice.pick(&POLICIES));
    let has_members = (world.oracle.users.iter()).any(|user| !user.is_deleted && user.groups.contains(&group));
    if world.delete_unless(has_members, &format!("groups/{group}")) {
        world.add_group(group);
    }
    if world.delete_unless(world.oracle.is_attached(policy), &format!("policies/{policy}")) {
        world.put_policy(policy);
    }
    let role = pick_role(world);
    let name = world.oracle.roles[role].name;
    world.operate("DELETE", &format!("roles/{name}"), &Value::Null);
    world.oracle.roles[role].is_deleted = true;
    world.add_role(name);
    Some(Gain::Nobody)
}

/// It also replaces a policy, so that no cache can keep old rights unnoticed.
fn switch_state(world: &mut World) -> Option<Gain> {
    let (user, group, policy) = (world.pick_user(), world.dice.pick(&GROUPS), world.dice.pick(&POLICIES));
    let (path, is_enabled) = if world.dice.one_in(2) {
        let user = &mut world.oracle.users[user];
        (format!("users/{}", user.name), &mut user.is_enabled)
    } else {
        (
            format!("groups/{group}"),
            &mut world.oracle.groups.get_mut(group)?.is_enabled,
        )
    };
    *is_enabled = !*is_enabled;
    let state = if *is_enabled { "enabled" } else { "disabled" };
    world.operate("PATCH", &path, &json!({"state": state}));
    world.put_policy(policy);
    Some(Gain::Anybody)
}

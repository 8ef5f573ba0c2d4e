//! No sequence of changes by anybody but an operator widens anybody's rights, and neither does a name that returns.
//!
//! After each step, every credential that ever existed is probed for each action in each bucket, and for the right to manage.
//! The result must equal the oracle's, and may exceed the last one only by the step's [`Gain`]. One probe of each step
//! is also sent as an S3 request, and put to `POST /v1/explain`.
//!
//! **Sharing** is the one way in which a client may widen the rights of others. Whoever has `s3:PutBucketPolicy` as
//! the bucket's owner may do so, for that bucket only. The oracle still holds afterwards, so no grant lifts a `Deny`, a
//! boundary, a session's policy, or the policies of a user and its key. A bucket's policy that names a user also applies to
//! a later user of that name. ACLs are off here; `rules.rs` shows that their grants have the same limits.
//!
//! **Weak**: statements have no conditions, no key expires during a case, and the steps do not overlap.
//!
//! `HOLDFAST_SEEDS=1000` runs more cases. A failure prints all requests of its case, after the line with its seed.

use std::collections::BTreeSet;

use serde_json::json;

use super::dice::bucket_name;
use super::oracle::{Action, PROBED, Right, Rights};
use super::steps::{Gain, STEPS};
use super::world::{OBJECT, World, request_for};
use crate::teams::{ROOT, rest_ok};

const SEEDS: u64 = 6;
const STEPS_PER_CASE: usize = 30;

#[test]
fn only_an_operator_widens_rights() {
    let seeds = std::env::var("HOLDFAST_SEEDS").map_or(SEEDS, |seeds| seeds.parse().expect("a number"));
    let mut never_accepted = BTreeSet::from(STEPS.map(|(name, ..)| name));
    let weighted = STEPS.into_iter().flat_map(|step| std::iter::repeat_n(step, step.1));
    let weighted = Vec::from_iter(weighted);
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut world = World::new(seed);
        let mut before = probe_and_compare(&world);
        for _ in 0..STEPS_PER_CASE {
            let (name, _, step) = world.dice.pick(&weighted);
            println!("step: {name}");
            let gain = step(&mut world);
            if gain.is_some() {
                never_accepted.remove(name);
            }
            let after = probe_and_compare(&world);
            require_no_other_gain(&world, gain.unwrap_or(Gain::Nobody), &before, &after);
            compare_with_front_ends(&mut world, &after);
            before = after;
        }
    }
    assert!(
        seeds < SEEDS || never_accepted.is_empty(),
        "untested: {never_accepted:?}"
    );
}

fn probe_and_compare(world: &World) -> Vec<Rights> {
    let all = world.server.block_on(world.probe());
    for (credential, rights) in all.iter().enumerate() {
        let expected = world.oracle.rights(credential);
        assert_eq!(*rights, expected, "server and oracle differ on credential {credential}");
    }
    all
}

/// This compares the server's answers with its earlier ones, so it holds even if the oracle shares a mistake.
fn require_no_other_gain(world: &World, gain: Gain, before: &[Rights], after: &[Rights]) {
    let none = Rights::new();
    for (index, rights) in after.iter().enumerate() {
        let (credential, is_new) = (&world.oracle.credentials[index], index >= before.len());
        for right in rights.difference(before.get(index).unwrap_or(&none)) {
            let is_meant = match gain {
                Gain::Nobody => false,
                Gain::MadeBy(maker) => is_new && before[maker].contains(right),
                Gain::NewCredentials => is_new,
                Gain::InBucket(bucket) => matches!(*right, Right::InBucket(gained, _) if gained == bucket),
                // A role has the rights that an operator gave it, less the denials of the changed key.
                Gain::OwnKey { key, by } => {
                    credential.key == key && (credential.role.is_some() || before[by].contains(right))
                }
                Gain::Anybody => true,
            };
            assert!(is_meant, "credential {index} has gained {right:?}, beyond {gain:?}");
        }
    }
}

fn compare_with_front_ends(world: &mut World, rights: &[Rights]) {
    let all = Vec::from_iter(0..rights.len());
    let valid = Vec::from_iter((0..rights.len()).filter(|&credential| world.oracle.is_valid(credential)));
    let credential = world.dice.prefer(&valid, &all);
    let (bucket, action) = (world.dice.below(world.oracle.buckets.len()), world.dice.pick(&PROBED));
    let is_allowed = rights[credential].contains(&Right::InBucket(bucket, action));
    let reply = world.s3_by(credential, request_for(bucket, action));
    assert_eq!(reply.status, if is_allowed { 200 } else { 403 }, "{}", reply.text());
    // A question names a key by its id, which reaches neither a temporary key nor an earlier key or secret.
    let (held, key) = (&world.oracle.credentials[credential], world.oracle.key_of(credential));
    if held.is_temporary || key.is_deleted || held.generation != key.generation {
        return;
    }
    let (name, action_name) = (bucket_name(bucket), format!("s3:{action:?}"));
    let mut question = json!({"access_key_id": key.id, "action": action_name, "bucket": name});
    if action != Action::ListBucket {
        question["key"] = OBJECT.into();
    }
    let explained = rest_ok(&world.server, ROOT, "POST", "explain", &question);
    assert_eq!(explained["allowed"], is_allowed, "{question}: {explained}");
}

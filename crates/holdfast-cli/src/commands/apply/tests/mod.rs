//! Files against invented clusters: the difference, the order of its steps, and the export.

use std::collections::BTreeSet;
use std::path::Path;

use holdfast_s3::configuration::BucketProperty;
use holdfast_text::escape::escape_control;
use serde_json::{Value, json};

use super::difference::{EntryAction, EntryDifference, compare};
use super::grammar::FieldKind;
use super::source::Source;
use super::state::{Entry, LiveState, Sections};
use super::steps::{ChangeStep, phases};
use super::tables::{KeyFields, Section, TableFields, field_names};
use super::{cautions, checks, declared, export, identities, values};

mod golden;
mod users;

const EXAMPLE: &str = include_str!("../../../../../../deploy/declared.toml");

fn source(text: &str) -> Source {
    Source::parse("f".to_owned(), text.to_owned(), Path::new("")).expect("valid syntax")
}

fn file(text: &str) -> Sections {
    declared::read(&source(text), &|_| Some("https://secret.example.org".to_owned())).expect("valid fields")
}

/// An empty cluster after this file was applied.
fn cluster(text: &str) -> LiveState {
    let mut live = LiveState {
        is_operator: true,
        ..LiveState::default()
    };
    for entry in compare(&file(text), &live, false).expect("comparable") {
        let name = entry.id().to_owned();
        live.sections
            .entry(entry.section)
            .or_default()
            .insert(name, Entry::from(entry.new));
    }
    live
}

fn difference(before: &str, after: &str, prunes: bool) -> Vec<EntryDifference> {
    let live = cluster(before);
    let mut all = compare(&file(after), &live, prunes).expect("comparable");
    identities::relate(&mut all, &live);
    all
}

fn actions(all: &[EntryDifference]) -> Vec<(&str, EntryAction)> {
    all.iter().map(|entry| (entry.name.as_str(), entry.action)).collect()
}

fn steps(before: &str, after: &str) -> Vec<ChangeStep> {
    let all = difference(before, after, false);
    phases(&all)
        .into_iter()
        .flatten()
        .flat_map(|planned| planned.steps)
        .collect()
}

#[test]
fn the_example_names_every_field() {
    for field in Section::ALL.iter().flat_map(|section| section.fields()) {
        let forms = [" =", "_env =", "_file =", "`"].map(|end| format!("{}{end}", field.name));
        assert!(forms.iter().any(|form| EXAMPLE.contains(form)), "{}", field.name);
    }
}

#[test]
fn the_table_and_the_properties_of_a_bucket_have_the_same_fields() {
    let stored = Section::Buckets
        .fields()
        .iter()
        .filter(|field| !matches!(field.kind, FieldKind::ShortForm));
    let of_grammar = BTreeSet::from_iter(stored.map(|field| field.name));
    let of_properties = BucketProperty::ALL.into_iter().flat_map(field_names);
    assert_eq!(BTreeSet::from_iter(of_properties.copied()), of_grammar);
}

#[test]
fn the_struct_of_a_bucket_keeps_every_value_of_the_example() {
    let tree = source(EXAMPLE).tree;
    for (name, bucket) in &file(EXAMPLE)[&Section::Buckets] {
        for field in Section::Buckets.fields() {
            let given = &tree["buckets"][name][field.name];
            if !given.is_null() && !matches!(field.kind, FieldKind::ShortForm) {
                let parsed = values::parse(field.kind, given);
                assert_eq!(Ok(bucket.fields.get(field)), parsed, "{name}.{}", field.name);
            }
        }
    }
}

#[test]
fn a_file_and_its_exports_change_nothing_a_second_time() {
    let odd = r#"
        [buckets."a.b.c"]
        quota_objects = "18446744073709551615"
        lifecycle = [{ ID = "''' \u009b \" \\", Status = "Enabled", Prefix = "", Expiration = { Days = 1 } }]
        expire = "2147483647d"
        [keys]
        odd = { id = "id-0", name = "a\u2028b\u202e" }
        one = { id = "id-1", name = "twin", rights = ["write"], buckets = "abc", prefix = "a*$" }
        two = { id = "id-2", name = "twin", rights = ["admin", "replicate"] }
    "#;
    for text in [
        &EXAMPLE.replace("[keys.alice-laptop]", "[keys.alice-laptop]\nid = \"laptop\""),
        odd,
    ] {
        let (toml, json) = export::file_of(&cluster(text));
        assert!(
            !toml.contains("secret.example.org") && !toml.contains('\u{9b}'),
            "{toml}"
        );
        assert!(
            toml.lines().all(|line| escape_control(line) == line),
            "printing would change {toml}"
        );
        for again in [text, &toml, &json.to_string()] {
            let all = difference(text, again, true);
            let changed = all.iter().filter(|entry| entry.has_work());
            // The export names a variable for the URL of a webhook, and here that has another value.
            let changed: Vec<_> = changed
                .filter(|entry| entry.section != Section::Webhooks)
                .map(|entry| entry.title())
                .collect();
            assert!(changed.is_empty(), "{changed:?} in {again}");
        }
    }
}

#[test]
fn similar_names_get_different_variables() {
    let (_, file) = export::file_of(&cluster("[webhooks]\na-b = { url_env = 'U' }\na_b = { url_env = 'U' }"));
    let variables = ["a-b", "a_b"].map(|name| file["webhooks"][name]["url_env"].clone());
    assert_eq!(variables, ["WEBHOOK_A_B_URL", "WEBHOOK_A_B_URL_"]);
}

#[test]
fn spellings_of_one_value_do_not_differ() {
    let one = "[buckets.abc]\nquota = '1.5TB'\nexpire = '2w'\nretention = 'Governance:1w'";
    let other =
        r#"{"buckets": {"abc": {"quota": 1.5e12, "expire": "14d", "retention": "governance:7d", "versioning": "on"}}}"#;
    assert_eq!(
        actions(&difference(one, other, true)),
        [("abc", EntryAction::Unchanged)]
    );
}

#[test]
fn what_is_left_out_stays_unless_it_is_pruned() {
    let before = "[buckets.abc]\nquota = 5\nversioning = true\n[buckets.other]\n[keys.k]\nid = 'kkk'";
    let kept = difference(before, "[buckets.abc]", false);
    assert_eq!(
        actions(&kept),
        [("abc", EntryAction::Unchanged), ("other", EntryAction::NotInFile)]
    );
    assert_eq!(kept[0].not_in_file, ["quota"]);
    let pruned = difference(before, "[buckets.abc]", true);
    assert_eq!(
        actions(&pruned),
        [("abc", EntryAction::Change), ("other", EntryAction::Delete)]
    );
    assert_eq!(
        Vec::from_iter(pruned[0].changed_fields().map(|field| field.name)),
        ["quota"]
    );
}

#[test]
fn pruning_never_lifts_a_limit_of_a_key() {
    let before = "[keys.k]\nid = 'kkk'\nuser = 'alice'\nrights = ['read']\ndisabled = true";
    assert_eq!(
        actions(&difference(before, "[keys.k]\nid = 'kkk'", true)),
        [("k", EntryAction::Unchanged)]
    );
}

#[test]
fn a_name_that_two_keys_have_needs_an_id() {
    let twins = cluster("[keys]\na = { id = 'id-1', name = 'twin' }\nb = { id = 'id-2', name = 'twin' }");
    assert!(compare(&file("[keys.twin]"), &twins, false).is_err());
    let all = compare(&file("[keys.twin]\n[keys.other]\nid = 'id-1'"), &twins, true).expect("one is left");
    assert_eq!(KeyFields::of(&all[1].old).unwrap().id.as_deref(), Some("id-2"));
}

#[test]
fn a_key_that_moves_never_has_its_new_rights_with_its_old_user_or_the_reverse() {
    let key = |user, rights| format!("[keys.k]\nid = 'kkk'\nuser = {user}\nrights = {rights}");
    let (of_alice, limited) = (key("'alice'", "'all'"), key("false", "['read']"));
    let found = steps(&of_alice, &limited);
    assert!(
        matches!(found[..], [ChangeStep::Policy(Value::Object(_)), ChangeStep::User]),
        "{found:?}"
    );
    assert_eq!(
        steps(&limited, &of_alice),
        [ChangeStep::User, ChangeStep::Policy(Value::Null)]
    );
    let found = steps(&limited, &key("'bob'", "['write']"));
    let [ChangeStep::Policy(interim), ChangeStep::User, ChangeStep::Policy(_)] = &found[..] else {
        panic!("{found:?}");
    };
    assert!(!interim.to_string().contains("Object"), "{interim}");
}

#[test]
fn a_bucket_closes_first_and_opens_last() {
    let open = "[buckets.abc]\npublic = true\nunsigned_writes = true\nquota = 5\nblock_public_access = false";
    let closed = "[buckets.abc]\npublic = false\nunsigned_writes = false\nquota = false\nblock_public_access = true";
    let found = steps(open, closed);
    let order = matches!(
        found[..],
        [
            ChangeStep::UnsignedWrites(false),
            ChangeStep::PublicAccessBlock(_),
            ChangeStep::Configuration(..),
            ChangeStep::Policy(Value::Null)
        ]
    );
    assert!(order, "{found:?}");
    let found = steps(closed, open);
    assert_eq!(found[1], ChangeStep::Configuration("quota", json!({ "Bytes": 5 })));
    assert_eq!(
        found[3..],
        [
            ChangeStep::PublicAccessBlock(Vec::new()),
            ChangeStep::UnsignedWrites(true)
        ]
    );
}

#[test]
fn a_key_gains_rights_only_after_the_buckets_have_their_policies() {
    let before = "[buckets.abc]\npublic = true\n[keys.k]\nid = 'kkk'\nrights = ['read']";
    let found = steps(
        before,
        "[buckets.abc]\npublic = false\n[keys.k]\nrights = ['read', 'write']",
    );
    assert!(
        matches!(
            found[..],
            [ChangeStep::Policy(Value::Null), ChangeStep::Policy(Value::Object(_))]
        ),
        "{found:?}"
    );
}

#[test]
fn pruning_must_not_delete_what_a_rule_names() {
    let before = "[buckets.abc]\nnotify = 'hook'\n[webhooks.hook]\nurl_env = 'URL'";
    let (live, declared) = (cluster(before), file("[buckets.abc]\nnotify = 'hook'\n[webhooks]"));
    let all = compare(&declared, &live, true).expect("comparable");
    let mistakes = checks::mistakes(&all, &declared, &live, jiff::Timestamp::UNIX_EPOCH);
    assert_eq!(
        Vec::from_iter(mistakes.iter().map(|one| &one.why)),
        ["webhooks.hook will not exist"]
    );
}

#[test]
fn a_mistake_in_json_has_its_line() {
    let source = source("{\"buckets\": {\n\"a\\u0062c\": {\"tags\": {\"x\": \"{:\"},\n\"qouta\": 1}}}");
    let mistakes = declared::read(&source, &|_| None).err().expect("a mistake");
    let failure = source.failure(&mistakes[0]);
    assert_eq!(failure.what, "f, line 3, buckets.abc.qouta: there is no such field");
    assert_eq!(failure.advice, "did you mean quota?");
    assert!(Source::parse("f".to_owned(), r#"{"keys": {}, "keys": {}}"#.to_owned(), Path::new("")).is_err());
}

fn marks(before: &str, after: &str) -> String {
    Vec::from_iter(difference(before, after, false).iter().flat_map(cautions::cautions)).join("\n")
}

/// All that a dry run refuses, a line for each mistake.
fn refusals(live: &LiveState, text: &str) -> String {
    let mistakes = declared::read(&source(text), &|_| None).map(|declared| {
        let mut all = compare(&declared, live, false).expect("comparable");
        identities::relate(&mut all, live);
        checks::mistakes(&all, &declared, live, jiff::Timestamp::UNIX_EPOCH)
    });
    let (Ok(mistakes) | Err(mistakes)) = mistakes;
    Vec::from_iter(
        mistakes
            .iter()
            .map(|one| format!("{}: {}", one.path.join("."), one.why)),
    )
    .join("\n")
}

#[test]
fn a_bucket_of_a_user_is_marked_unless_the_file_names_that_user() {
    let of_bob = "[buckets.invoices]\nowner = 'bob'\n";
    let key = "[keys.app]\nrights = ['write']\nbuckets = ['invoices']\n";
    let by_pattern = "[keys.app.policy]\nVersion = '2012-10-17'\n\
                      Statement = [{ Effect = 'Allow', Action = 's3:PutObject', Resource = 'arn:aws:s3:::inv*/*' }]";
    for text in ["[buckets.invoices]", "[buckets.invoices]\nquota = 5", key, by_pattern] {
        assert!(
            marks(of_bob, text).contains("invoices belongs to the user bob"),
            "{text}"
        );
    }
    assert_eq!(marks(of_bob, &format!("{of_bob}{key}")), "");
    assert_eq!(marks(of_bob, &format!("{key}user = 'bob'")), "");
    assert_eq!(marks("[buckets.invoices]", key), "");
}

#[test]
fn null_lifts_no_limit() {
    let (empty, with_key) = (
        cluster(""),
        cluster("[keys.k]\nid = 'kkk'\nrights = ['read']\nbuckets = ['abc']"),
    );
    let refused = |live, table: &str, field: &str| {
        let mut fields = json!({ "rights": ["read", "write"] });
        fields[field] = Value::Null;
        refusals(live, &json!({ table: { "k": fields } }).to_string())
    };
    let null = |table, field| format!("{table}.k.{field}: it is null, which would set no limit");
    for field in ["buckets", "prefix", "until"] {
        for (live, table) in [(&empty, "keys"), (&with_key, "keys"), (&empty, "roles")] {
            assert_eq!(refused(live, table, field), null(table, field));
        }
    }
    for field in ["rights", "user", "boundary", "expires"] {
        assert_eq!(refused(&empty, "keys", field), null("keys", field));
        assert_eq!(refused(&with_key, "keys", field), "");
    }
    assert_eq!(refused(&empty, "keys", "policy"), "");
}

#[test]
fn what_opens_access_or_ends_a_protection_is_marked_and_its_reverse_is_not() {
    let policy = |effect, actions: &[&str]| {
        let (who, what) = (json!({ "AWS": "bob" }), "arn:aws:s3:::abc/*");
        let one = |action| json!({ "Effect": effect, "Principal": who, "Action": action, "Resource": what });
        format!("'{}'", json!({ "Statement": Vec::from_iter(actions.iter().map(one)) }))
    };
    let (get, both) = (["s3:GetObject"], ["s3:GetObject", "s3:PutObject"]);
    for (field, safe, open, mark) in [
        ("roles.r.trust", "['user:a']", "['user:a', 'user:b']", "newly trusted"),
        ("roles.r.max_duration", "'1h'", "'2h'", "last longer"),
        ("roles.r.until", "2400-01-01T00:00:00Z", "false", "last longer"),
        (
            "buckets.abc.policy",
            &policy("Deny", &both),
            &policy("Deny", &get),
            "no longer be denied",
        ),
        (
            "buckets.abc.policy",
            &policy("Allow", &get),
            &policy("Allow", &both),
            "may allow",
        ),
        ("buckets.abc.acl", "false", "{ full_control = 'bob' }", "new grant"),
        ("buckets.abc.retention", "'compliance:1y'", "'governance:1d'", "weaker"),
        ("buckets.abc.retention", "'compliance:1y'", "'governance:1y'", "weaker"),
        ("buckets.abc.retention", "'governance:1y'", "'governance:6mo'", "weaker"),
        (
            "buckets.abc.object_ownership",
            "'BucketOwnerEnforced'",
            "'ObjectWriter'",
            "ACLs",
        ),
        ("buckets.abc.log_to", "'logs/'", "false", "log ends"),
        ("buckets.abc.replicate_to", "false", "'far/abc'", "another store"),
        ("buckets.abc.erasure", "'4+2'", "'2+1'", "fewer lost disks"),
        ("cluster.cors_origins", "['https://a.example']", "['*']", "more origins"),
        (
            "cluster.unsigned_writes_follow_policy",
            "false",
            "true",
            "without a key",
        ),
        ("users.bob.quota", "'1TB'", "false", "quota ends"),
        ("cluster.admin_apis", "false", "true", "through the S3 port"),
        ("oidc.p.groups_name_policies", "false", "true", "policy of that name"),
        ("roles.r.policies", "false", "['read-access']", "may allow"),
        ("groups.g.policies", "false", "['read-access']", "may allow"),
        ("groups.g.disabled", "true", "false", "work again"),
        ("policies.p.rights", "['read']", "['read', 'write']", "may allow"),
        ("audit.reads", "true", "false", "no longer recorded"),
        ("oidc.p.trusted_clients", "[]", "['other']", "sign-ins"),
    ] {
        let [safe, open] = [safe, open].map(|value| format!("{field} = {value}"));
        assert!(marks(&safe, &open).contains(mark), "{open}");
        assert!(!marks(&open, &safe).contains(mark), "{safe}");
        assert_eq!(marks(&open, &open), "");
    }
    assert!(marks("", "keys.k.rights = ['write']").contains("in every bucket"));
}

#[test]
fn beside_a_witness_a_code_is_refused_and_more_copies_get_a_warning() {
    let mut live = cluster("");
    (live.has_witness, live.serving_members) = (true, Some(13));
    assert!(refusals(&live, "buckets.new.erasure = '4+2'").contains("beside a witness"));
    assert_eq!(
        refusals(&live, "buckets.new = { object_lock = true, erasure = 'off' }"),
        ""
    );
    let warnings = |text| {
        let all = compare(&file(text), &live, false).expect("comparable");
        checks::warnings(&all, &live).concat()
    };
    assert!(warnings("buckets.new.copies = 5").contains("only 3 of 5 copies, and its quorums need all 3 machines"));
    assert!(warnings("buckets.new.write_quorum = 3").contains("witness its quorums need all 3 machines"));
    assert!(warnings("buckets.new.copies = 2").contains("it needs 3 copies to lose any machine"));
    assert_eq!(warnings("buckets.new.object_lock = true"), "");
}

#[test]
fn a_dry_run_refuses_what_the_server_would() {
    let mut live = cluster("[buckets]\nthin.copies = 2\nof-bob.owner = 'bob'\nmirror.replica = true");
    (live.default_erasure, live.serving_members) = (Some("2+1".to_owned()), Some(5));
    for (text, why) in [
        ("buckets.new = { copies = 2, object_lock = true }", "at least 3 copies"),
        ("buckets.thin = { copies = 4, object_lock = true }", "at least 3 copies"),
        ("buckets.new.object_lock = true", "at least 2 parity"),
        ("buckets.new = { object_lock = true, erasure = '2+2' }", "the code 2+1"),
        ("buckets.new = { copies = 2, erasure = '2+2' }", "N=2 allows at most 1"),
        ("buckets.new.erasure = '4+2'", "needs 6 members"),
        ("buckets.new.log_to = 'mirror/'", "is a replica"),
        ("cluster.cors_origins = ['app.example.org']", "No browser sends"),
        ("cluster.cors_origins = ['https://A.example/']", "spell these origins"),
        ("audit.bucket = 'of-bob'", "belongs to bob"),
        ("audit.bucket = 'new'\nbuckets.new.public = true", "is public"),
    ] {
        assert!(refusals(&live, text).contains(why), "{text}: {}", refusals(&live, text));
    }
    assert_eq!(
        refusals(
            &live,
            "buckets.new = { copies = 4, object_lock = true, erasure = '3+2' }"
        ),
        ""
    );
}

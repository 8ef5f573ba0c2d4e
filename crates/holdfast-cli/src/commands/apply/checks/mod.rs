//! Finds the changes that the cluster would refuse, before the first one is made. This is pure.
//!
//! Only what changes is judged, so a value that an earlier release has stored does not fail while it stays.
//!
//! **Weak**: some refusals depend on more than settings, such as an OpenID provider that does not answer.

mod buckets;
mod identities;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_remote::{WebhookError, WebhookSender};
use holdfast_s3::admin::audit::KEEP_DAYS_MAX;
use holdfast_s3::admin::chosen_keys::{check_chosen_key, check_key_of};
use holdfast_s3::configuration::cors::default_origins;
use holdfast_s3::policy::built_in::BUILT_IN;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use holdfast_terminal::input::duration::DAY_S;
use holdfast_types::limits::is_valid_key_id;
use jiff::Timestamp;
use serde_json::Value;

use self::identities::is_shared;
use super::description::BucketDescription;
use super::difference::{EntryAction, EntryDifference, FieldsByName, afterwards};
use super::grammar::{FieldKind, FieldLife, fields_of, required_fields};
use super::short_forms::{limits_of, scope_of};
use super::state::{Entry, LiveState, Mistake, OTHER_SECRET, Section, Sections, null_limit, strings, suggestion};
use super::values::{refused, written};

/// A suggestion compares a name with all others, so only the first mistakes get one.
const SUGGESTIONS_MAX: usize = 20;
const POLICY_ADVICE: &str = "correct it; docs/reference/policy-language.md has the grammar";

pub fn mistakes(all: &[EntryDifference], declared: &Sections, live: &LiveState, now: Timestamp) -> Vec<Mistake> {
    let (names, mut mistakes) = (names_afterwards(all, live), Vec::new());
    let (buckets, users) = (buckets_afterwards(all, live), afterwards(all, live, Section::Users));
    let cluster = all.iter().find(|entry| entry.section == Section::Cluster);
    let default_erasure = cluster.map_or(&live.default_erasure, |cluster| &cluster.new["erasure"]);
    for entry in all.iter().filter(|entry| entry.action != EntryAction::Delete) {
        let mut check = EntryCheck {
            entry,
            names: &names,
            mistakes: &mut mistakes,
        };
        if entry.section == Section::Buckets && entry.action != EntryAction::NotInFile {
            let new = BucketDescription::of(&entry.new);
            check.bucket_references(&new, live);
            if declared[&Section::Buckets][&entry.name].fields["public"] == false {
                check.private_bucket(&new);
            }
        }
        if entry.section == Section::Audit {
            check.audit(live);
            check.audit_target(&buckets);
        }
        if !entry.has_work() {
            continue;
        }
        check.fields(now);
        if live.lacks_identities {
            check.fields_of_a_later_release();
        }
        if entry.action == EntryAction::Create
            && matches!(entry.section, Section::Keys | Section::Roles | Section::Users)
        {
            check.null_limits(&declared[&entry.section][&entry.name]);
        }
        match entry.section {
            Section::Buckets => {
                let (old, new) = &entry.bucket();
                check.bucket(old, new, live.is_operator);
                check.bucket_owner(&users);
                check.codes(old, new, default_erasure.as_str(), live);
                // A user's new bucket has no owner yet, and all buckets of a user get the same.
                if live.is_operator {
                    check.log_target(old, new, &buckets);
                }
            }
            Section::Keys => check.key(live, &users),
            Section::Roles => check.role(),
            Section::Webhooks => check.webhook(),
            Section::Users => check.user(),
            Section::Groups => check.grants(),
            Section::Policies => check.named_policy(),
            Section::Oidc
                if entry.new["issuer"]
                    .as_str()
                    .is_some_and(|url| url.contains("/.well-known/")) =>
            {
                check.refuse(
                    "issuer",
                    "it is the address of a document",
                    "end the URL before /.well-known/",
                );
            }
            Section::Cluster => check.cluster(),
            _ => {}
        }
    }
    mistakes
}

/// Rights may name a bucket that is created later, so an unknown one is no mistake.
pub fn warnings(all: &[EntryDifference], live: &LiveState) -> Vec<String> {
    let known = names_afterwards(all, live)
        .remove(&Section::Buckets)
        .unwrap_or_default();
    let mut warnings = Vec::new();
    for entry in all
        .iter()
        .filter(|entry| entry.section != Section::Buckets && entry.changes("policy"))
    {
        let buckets = strings(&scope_of(&entry.new["policy"]).unwrap_or_default()["buckets"]);
        for name in buckets.iter().filter(|name| !known.contains(*name)) {
            let nearest =
                (warnings.len() < SUGGESTIONS_MAX).then(|| suggestion(name, known.iter().map(String::as_str)));
            let advice = nearest.filter(|nearest| nearest.ends_with('?'));
            let advice = advice.as_deref().unwrap_or("check its name, or declare it");
            warnings.push(format!(
                "{}: the bucket {name} neither exists nor is declared; {advice}",
                entry.title()
            ));
        }
    }
    warnings
}

/// The fields that each bucket will have.
fn buckets_afterwards<'a>(all: &'a [EntryDifference], live: &'a LiveState) -> BTreeMap<&'a str, &'a Value> {
    let existing = live.sections.get(&Section::Buckets).into_iter().flatten();
    let mut buckets = BTreeMap::from_iter(existing.map(|(name, bucket)| (name.as_str(), &bucket.fields)));
    let compared = all.iter().filter(|entry| entry.section == Section::Buckets);
    buckets.extend(compared.map(|bucket| (bucket.name.as_str(), &bucket.new)));
    buckets
}

/// The names that exist after the change. A section that this client cannot read is absent.
type Names = BTreeMap<Section, BTreeSet<String>>;

fn names_afterwards(all: &[EntryDifference], live: &LiveState) -> Names {
    let mut names = Names::new();
    for (section, entries) in &live.sections {
        names.insert(*section, entries.keys().cloned().collect());
    }
    for entry in all {
        let is_key = entry.section == Section::Keys;
        let name = entry.new["id"].as_str().filter(|_| is_key).unwrap_or(&entry.name);
        let of_section = names.entry(entry.section).or_default();
        if entry.action == EntryAction::Delete {
            of_section.remove(name);
        } else {
            of_section.extend((!is_key || entry.new["id"].is_string()).then(|| name.to_owned()));
        }
    }
    if let Some(policies) = names.get_mut(&Section::Policies) {
        policies.extend(BUILT_IN.iter().map(|policy| policy.name.to_owned()));
    }
    if let Some(ids) = names.get_mut(&Section::Keys) {
        ids.extend(live.root_key_id.clone());
        let keys = afterwards(all, live, Section::Keys).into_values();
        let mut users = afterwards(all, live, Section::Users);
        users.retain(|_, user| !user["kind"].is_null());
        let users = users.into_keys().chain(keys.filter_map(|key| key["user"].as_str()));
        names.insert(Section::Users, users.map(str::to_owned).collect());
    }
    names
}

struct EntryCheck<'a> {
    entry: &'a EntryDifference,
    names: &'a Names,
    mistakes: &'a mut Vec<Mistake>,
}

impl EntryCheck<'_> {
    fn refuse(&mut self, field: &str, why: impl Into<String>, advice: impl Into<String>) {
        let wrong = (why.into(), advice.into());
        (self.mistakes).push(Mistake::new(self.entry.section, &self.entry.name, field, wrong));
    }

    fn cluster(&mut self) {
        if self.entry.new["throttle"] == 0 {
            self.refuse(
                "throttle",
                "no data could move",
                "write a size such as \"64MiB\", or false",
            );
        }
        let origins = strings(&self.entry.new["cors_origins"]);
        match default_origins(&origins) {
            Ok(spelled) if spelled == origins => {}
            // The cluster would store the other spelling, and then always differ from the file.
            Ok(spelled) => self.refuse(
                "cors_origins",
                "browsers spell these origins otherwise",
                format!("write {spelled:?}"),
            ),
            Err(error) => self.refuse("cors_origins", error.message, "correct the list"),
        }
    }

    fn exists(&self, section: Section, name: &str) -> bool {
        self.names.get(&section).is_none_or(|names| names.contains(name))
    }

    fn reference(&mut self, field: &str, section: Section, name: &str) {
        if self.exists(section, name) {
            return;
        }
        let (why, mut advice) = match section {
            Section::Users => (
                format!("no key will belong to the user {name}"),
                format!(
                    "declare a key with user = \"{name}\", or [{}] with its kind",
                    section.title(name)
                ),
            ),
            Section::Keys => (
                format!("no key will have the id {name}"),
                "name a key by its `id`".to_owned(),
            ),
            _ => {
                let title = section.title(name);
                (format!("{title} will not exist"), format!("declare [{title}]"))
            }
        };
        if self.mistakes.len() < SUGGESTIONS_MAX {
            let nearest = suggestion(name, self.names[&section].iter().map(String::as_str));
            if nearest.ends_with('?') {
                advice = format!("{nearest} Else {advice}");
            }
        }
        self.refuse(field, why, advice);
    }

    fn fields(&mut self, now: Timestamp) {
        let entry = self.entry;
        for field in fields_of(entry.section) {
            let (name, new) = (field.name, &entry.new[field.name]);
            // Only a key can change without its secret, because the other routes replace the whole entry.
            let needs_secret = entry.section != Section::Keys || entry.action == EntryAction::Create;
            if let Some(variable) = entry.unset.get(name).filter(|_| needs_secret) {
                let advice = format!("set it; {name}_env takes the name of a variable, and not its value");
                self.refuse(name, format!("{variable} is not set"), advice);
            } else if field.kind.is_secret() && needs_secret && *new == OTHER_SECRET {
                let why = "the cluster takes this entry only whole, and its secret cannot be read back";
                self.refuse(name, why, format!("add {name}_env or {name}_file"));
            } else if new.is_null() && required_fields(entry.section, &entry.new).contains(&name) {
                let advice = match field.kind {
                    FieldKind::Policy => "add a list of rights, or a policy".to_owned(),
                    FieldKind::Secret => format!("add {name}_env or {name}_file"),
                    _ => format!("add {name}"),
                };
                self.refuse(name, "it is missing", advice);
            }
            if !entry.changes(name) {
                continue;
            }
            let follows_copies = name.ends_with("_quorum") && entry.changes("copies");
            if field.life == FieldLife::Fixed && entry.action == EntryAction::Change && !follows_copies {
                let old = written(field.kind, &entry.old[name]).to_string();
                let advice = "keep that value, or declare a new bucket, key or user under another name and id";
                self.refuse(name, format!("it is fixed at creation, and is {old:.80}"), advice);
            }
            match field.kind {
                FieldKind::Time
                    if new
                        .as_str()
                        .and_then(|time| time.parse().ok())
                        .is_some_and(|time| now >= time) =>
                {
                    self.refuse(name, "this time has passed", "choose a later one, or remove the entry");
                }
                FieldKind::Policy if !new.is_null() && entry.section != Section::Policies => self.policy(name),
                _ => {}
            }
        }
    }

    /// Null leaves a field of an existing key, role or user as it is, but a new one would have no limit.
    fn null_limits(&mut self, declared: &Entry) {
        for &field in &declared.nulls {
            let limit = match field {
                _ if field == "rights" || limits_of(self.entry.section).contains(&field) => "policy",
                "policy" | "user" | "boundary" | "expires" | "until" => field,
                _ => continue,
            };
            if declared.fields.get(limit).is_none() {
                let (why, advice) = null_limit();
                self.refuse(field, why, advice);
            }
        }
    }

    fn policy(&mut self, field: &str) {
        let holder = match self.entry.section {
            Section::Buckets => PolicyHolder::Bucket(&self.entry.name),
            _ => PolicyHolder::AccessKey,
        };
        let text = self.entry.new[field].to_string();
        match AccessPolicy::text_of(text.as_bytes()).and_then(|text| AccessPolicy::parse(text, holder)) {
            Ok(policy) if self.entry.section == Section::Buckets => {
                // The cluster's own id is a principal, too. We leave that to the server.
                let is_cluster_id = |name: &str| name.len() >= 16 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
                for name in policy.named_users() {
                    if !self.exists(Section::Keys, &name) && !is_cluster_id(&name) {
                        self.reference(field, Section::Users, &name);
                    }
                }
            }
            Ok(_) => {}
            Err(error) => self.refuse(field, refused(error).0, POLICY_ADVICE),
        }
    }

    /// A name that stays is judged only if pruning would delete what it names.
    fn lasting_reference(&mut self, field: &str, section: Section, name: &str, live: &LiveState) {
        if self.entry.changes(field) || live.sections.get(&section).is_some_and(|all| all.contains_key(name)) {
            self.reference(field, section, name);
        }
    }

    fn audit(&mut self, live: &LiveState) {
        let new = &self.entry.new;
        for (field, section) in [("bucket", Section::Buckets), ("webhook", Section::Webhooks)] {
            if let Some(name) = new[field].as_str() {
                self.lasting_reference(field, section, name, live);
            }
        }
        if new["bucket"].is_string() && new["webhook"].is_string() {
            self.refuse(
                "webhook",
                "the log goes to a bucket or to a webhook",
                "keep one of them",
            );
        } else if new["prefix"].is_string() && new["bucket"].is_null() {
            self.refuse("prefix", "it needs a bucket", "add one, or leave the prefix out");
        }
        if new["keep"].as_u64() > Some(KEEP_DAYS_MAX.into()) {
            let why = format!("the cluster keeps records for {KEEP_DAYS_MAX} days at most");
            self.refuse("keep", why, "send them to a bucket to keep them longer");
        }
    }

    fn key(&mut self, live: &LiveState, users: &FieldsByName<'_>) {
        let (entry, new) = (self.entry, &self.entry.new);
        let (id, secret) = (new["id"].as_str(), new["secret"].as_str());
        if entry.action == EntryAction::Create {
            let is_named_as_its_shared_user = new["id"] == new["user"] && is_shared(users, &new["user"]);
            let user = id.filter(|_| is_named_as_its_shared_user);
            // The function checks both at once, so each is tried with a valid partner.
            if let Some(Err(why)) = id.map(|id| check_key_of(user, id, "a valid secret", is_valid_key_id)) {
                self.refuse("id", why, "choose another, or leave it out");
            } else if id.is_some() && id == live.root_key_id.as_deref() {
                self.refuse(
                    "id",
                    "it is the root key, which cannot be declared",
                    "remove this entry",
                );
            } else if id.is_some_and(|id| self.exists(Section::Users, id)) && !is_named_as_its_shared_user {
                self.refuse(
                    "id",
                    "it is the name of a user, and policies name both alike",
                    "choose another id",
                );
            }
            if let Some(Err(why)) = secret.map(|secret| check_chosen_key("valid-id", secret, is_valid_key_id)) {
                self.refuse("secret", why, "make one with `openssl rand -hex 20`");
            }
            return;
        }
        let is_strong =
            |secret: &str| (16..=128).contains(&secret.len()) && secret.bytes().all(|byte| byte.is_ascii_graphic());
        if entry.changes("secret") && !secret.is_some_and(is_strong) {
            let why = "a secret that replaces another needs 16 to 128 ASCII characters, and no spaces";
            self.refuse("secret", why, "make one with `openssl rand -hex 20`");
        }
        if entry.changes("policy")
            && new["policy"].is_null()
            && !(new["boundary"].is_null() && new["expires"].is_null())
        {
            let why = "a key would lose its boundary and its expiry with its policy";
            self.refuse("policy", why, "write rights = [\"admin\"]");
        }
    }

    fn role(&mut self) {
        self.grants();
        let new = &self.entry.new;
        if new["max_duration"].as_u64() > Some(7 * DAY_S) {
            self.refuse(
                "max_duration",
                "a temporary key lasts 7 days at most",
                "choose a shorter time",
            );
        }
        for who in strings(&new["trust"]) {
            match who.splitn(3, ':').collect::<Vec<_>>()[..] {
                ["key", id] => self.reference("trust", Section::Keys, id),
                ["user", name] if !name.is_empty() => {}
                ["group" | "subject", provider, name] if !name.is_empty() && !name.contains('*') => {
                    self.reference("trust", Section::Oidc, provider);
                }
                _ => self.refuse(
                    "trust",
                    format!("a role cannot trust {who:.80}"),
                    "write key:ID, user:NAME, group:PROVIDER:GROUP or subject:PROVIDER:SUBJECT, without wildcards",
                ),
            }
        }
    }

    fn webhook(&mut self) {
        let new = &self.entry.new;
        if new["backlog_max"] == 0 {
            self.refuse("backlog_max", "it must be at least 1", "raise it, or leave it out");
        }
        let Some(url) = new["url"].as_str() else { return };
        let (token, ca) = (new["token"].as_str(), new["ca"].as_str());
        // Without a `ca`, a failure to load authorities is about this machine, and not about the nodes.
        let is_local = |why: &WebhookError| matches!(why, WebhookError::Http(_)) && ca.is_none();
        if let Some(why) = WebhookSender::validate(url, token, ca)
            .err()
            .filter(|why| !is_local(why))
        {
            self.refuse(
                "",
                format!("the webhook cannot be used: {why}"),
                "check its url, token and ca",
            );
        }
    }
}

//! Finds the changes that the cluster would refuse, before the first one is made. This is pure.
//!
//! Only what changes is judged, so a value that an earlier release has stored does not fail while it stays.
//!
//! **Weak**: some refusals depend on more than settings, such as an OpenID provider that does not answer.

mod buckets;
mod identities;
mod slips;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::identity::SHARED;
use holdfast_remote::{WebhookError, WebhookSender};
use holdfast_s3::admin::audit::KEEP_DAYS_MAX;
use holdfast_s3::admin::chosen_keys::{check_chosen_key, check_key_of};
use holdfast_s3::configuration::cors::default_origins;
use holdfast_s3::policy::built_in::BUILT_IN;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder, past_view};
use holdfast_terminal::input::duration::DAY_S;
use holdfast_types::limits::is_valid_key_id;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::difference::{EntryAction, EntryDifference, afterwards};
use super::grammar::{FieldKind, FieldRule};
use super::short_forms::{limits_of, sees_past};
use super::state::{Entry, LiveState, Mistake, Sections, entries, null_limit, suggestion};
use super::tables::{
    AuditFields, BucketFields, ClusterFields, EntrySides, KeyFields, RoleFields, SecretField, Section, TableFields,
    UserFields, WebhookFields,
};
use super::values::{refused, written};

/// How many mistakes get a "did you mean" suggestion, each of which compares a name with all known names.
const SUGGESTIONS_MAX: usize = 20;
const POLICY_ADVICE: &str = "correct it; docs/reference/policy-language.md has the grammar";

pub fn mistakes(all: &[EntryDifference], declared: &Sections, live: &LiveState, now: Timestamp) -> Vec<Mistake> {
    let (names, users, mut mistakes) = (names_afterwards(all, live), afterwards(all, live), Vec::new());
    let mut buckets = BTreeMap::from_iter(entries(&live.sections));
    buckets.extend((all.iter()).filter_map(|entry| Some((entry.name.as_str(), BucketFields::of(&entry.new)?))));
    let cluster = all.iter().find_map(|entry| ClusterFields::of(&entry.new));
    let default_erasure = cluster.map_or(&live.default_erasure, |cluster| &cluster.erasure);
    for entry in all.iter().filter(|entry| entry.action != EntryAction::Delete) {
        let mut check = EntryCheck {
            entry,
            live,
            names: &names,
            buckets: &buckets,
            users: &users,
            mistakes: &mut mistakes,
        };
        // References are checked even in unchanged entries, because pruning may delete their targets.
        match entry.sides() {
            EntrySides::Buckets(old, new) if entry.action != EntryAction::NotInFile => {
                check.bucket_references(old, new);
                let named = &declared[&Section::Buckets][&entry.name].named;
                if named.contains("public") {
                    check.private_bucket(new);
                }
                check.undeclared_rules(new, named);
            }
            EntrySides::Audit(old, new) => check.audit(old, new),
            _ => {}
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
        match entry.sides() {
            EntrySides::Cluster(_, new) => check.cluster(new),
            EntrySides::Audit(_, new) => check.audit_target(new),
            EntrySides::Buckets(old, new) => check.bucket(old, new, default_erasure.as_deref()),
            EntrySides::Keys(_, new) if entry.action == EntryAction::Create => check.new_key(new),
            EntrySides::Keys(old, new) => check.changed_key(old, new),
            EntrySides::Users(_, new) => check.user(new),
            EntrySides::Groups(..) => check.grants(),
            EntrySides::Roles(_, new) => check.role(new),
            EntrySides::Policies(_, new) => check.named_policy(new),
            EntrySides::Webhooks(_, new) => check.webhook(new),
            EntrySides::Oidc(_, new) if new.issuer.as_ref().is_some_and(|url| url.contains("/.well-known/")) => {
                let advice = "end the URL before /.well-known/";
                check.refuse("issuer", "it is the address of a document", advice);
            }
            _ => {}
        }
    }
    mistakes
}

/// Warns of slips, such as rights that name an unknown bucket. They are no mistakes, because it may be created later.
/// Also warns of new buckets that do not suit a witness.
pub fn warnings(all: &[EntryDifference], live: &LiveState) -> Vec<String> {
    let names = names_afterwards(all, live);
    let mut warnings = Vec::new();
    for entry in all {
        if live.has_witness && entry.action == EntryAction::Create {
            let warning = BucketFields::of(&entry.new).and_then(buckets::warning_beside_witness);
            warnings.extend(warning.map(|warning| format!("{}: {warning}", entry.title())));
        }
        if matches!(entry.action, EntryAction::Create | EntryAction::Change) {
            let found = slips::of_entry(entry, &names, warnings.len() < SUGGESTIONS_MAX);
            warnings.extend(found.iter().map(|slip| format!("{}: {slip}", entry.title())));
        }
    }
    warnings
}

/// The entry names of each section once the file is applied. A section that this client cannot read is absent.
type Names = BTreeMap<Section, BTreeSet<String>>;

fn names_afterwards(all: &[EntryDifference], live: &LiveState) -> Names {
    let mut names = Names::new();
    for (section, entries) in &live.sections {
        names.insert(*section, entries.keys().cloned().collect());
    }
    for entry in all {
        let of_section = names.entry(entry.section).or_default();
        if entry.action == EntryAction::Delete {
            of_section.remove(entry.id());
        } else if KeyFields::of(&entry.new).is_none_or(|key| key.id.is_some()) {
            of_section.insert(entry.id().to_owned());
        }
    }
    if let Some(policies) = names.get_mut(&Section::Policies) {
        policies.extend(BUILT_IN.iter().map(|policy| policy.name.to_owned()));
    }
    if let Some(ids) = names.get_mut(&Section::Keys) {
        ids.extend(live.root_key_id.clone());
        let keys = afterwards::<KeyFields>(all, live).into_values();
        let mut users = afterwards::<UserFields>(all, live);
        users.retain(|_, user| user.kind.is_some());
        let users = users.into_keys().chain(keys.filter_map(|key| key.user.as_deref()));
        names.insert(Section::Users, users.map(str::to_owned).collect());
    }
    names
}

struct EntryCheck<'a> {
    entry: &'a EntryDifference,
    live: &'a LiveState,
    names: &'a Names,
    /// The fields that each bucket will have once the file is applied. `users` has the same for each user.
    buckets: &'a BTreeMap<&'a str, &'a BucketFields>,
    users: &'a BTreeMap<&'a str, &'a UserFields>,
    mistakes: &'a mut Vec<Mistake>,
}

impl EntryCheck<'_> {
    fn refuse(&mut self, field: &str, why: impl Into<String>, advice: impl Into<String>) {
        let wrong = (why.into(), advice.into());
        (self.mistakes).push(Mistake::new(self.entry.section, &self.entry.name, field, wrong));
    }

    fn cluster(&mut self, new: &ClusterFields) {
        if new.throttle == Some(0) {
            let advice = "write a size such as \"64MiB\", or false";
            self.refuse("throttle", "no data could move", advice);
        }
        match default_origins(&new.cors_origins) {
            Ok(spelled) if spelled == new.cors_origins => {}
            // Origins must be spelled as the cluster stores them, or the cluster would always differ from the file.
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

    fn is_shared(&self, user: Option<&str>) -> bool {
        (user.and_then(|name| self.users.get(name))).is_some_and(|user| user.is(SHARED))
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
                format!("no key will have the name or id {name}"),
                format!("declare [{}]", section.title(name)),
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
        // A role with named policies needs no policy of its own.
        let has_named_policies = RoleFields::of(&entry.new).is_some_and(|role| !role.policies.is_empty());
        let changes_copies = (entry.of::<BucketFields>()).is_some_and(|(old, new)| old.copies != new.copies);
        for field in entry.section.fields() {
            let (name, new) = (field.name, &entry.new.get(field));
            // Only a key can change without its secret, because the API replaces all other entries as a whole.
            let needs_secret = entry.section != Section::Keys || entry.action == EntryAction::Create;
            if let Some(variable) = entry.unset.get(name).filter(|_| needs_secret) {
                let advice = format!("set it; {name}_env takes the name of a variable, and not its value");
                self.refuse(name, format!("{variable} is not set"), advice);
            } else if field.kind.is_secret() && needs_secret && *new == json!(SecretField::Unknown {}) {
                let why = "the cluster takes this entry only whole, and its secret cannot be read back";
                self.refuse(name, why, format!("add {name}_env or {name}_file"));
            } else if new.is_null() && field.is(FieldRule::Required) && !has_named_policies {
                let advice = match field.kind {
                    FieldKind::Policy => "add a list of rights, or a policy".to_owned(),
                    FieldKind::Secret => format!("add {name}_env or {name}_file"),
                    _ => format!("add {name}"),
                };
                self.refuse(name, "it is missing", advice);
            }
            if !entry.changes(field) {
                continue;
            }
            let follows_copies = changes_copies && matches!(field.kind, FieldKind::Copies);
            if field.is(FieldRule::Fixed) && entry.action == EntryAction::Change && !follows_copies {
                let old = written(field.kind, &entry.old.get(field)).to_string();
                let advice = "keep that value, or declare a new bucket, key or user under another name and id";
                self.refuse(name, format!("it is fixed at creation, and is {old:.80}"), advice);
            }
            let has_passed = || {
                new.as_str()
                    .is_some_and(|time| time.parse().is_ok_and(|time| now >= time))
            };
            match field.kind {
                FieldKind::Time if has_passed() => {
                    self.refuse(name, "this time has passed", "choose a later one, or remove the entry");
                }
                FieldKind::Policy if entry.section == Section::Keys && name == "boundary" && sees_past(new) => {
                    if let Some(bucket) = new[past_view::ELEMENT]["Bucket"].as_str() {
                        self.reference("past", Section::Buckets, bucket);
                    }
                }
                FieldKind::Policy if !new.is_null() && entry.section != Section::Policies => self.policy(name, new),
                _ => {}
            }
        }
    }

    /// Refuses null as a limit of a new key, role or user. Null means "unchanged", which would leave it unlimited.
    fn null_limits(&mut self, declared: &Entry) {
        for &field in &declared.nulls {
            let limit = match field {
                _ if field == "rights" || limits_of(self.entry.section).contains(&field) => "policy",
                "past" => "boundary",
                "policy" | "user" | "boundary" | "expires" | "until" => field,
                _ => continue,
            };
            if !declared.named.contains(limit) {
                let (why, advice) = null_limit();
                self.refuse(field, why, advice);
            }
        }
    }

    fn policy(&mut self, field: &str, policy: &Value) {
        let holder = match self.entry.section {
            Section::Buckets => PolicyHolder::Bucket(&self.entry.name),
            _ => PolicyHolder::AccessKey,
        };
        let text = policy.to_string();
        match AccessPolicy::text_of(text.as_bytes()).and_then(|text| AccessPolicy::parse(text, holder)) {
            Ok(policy) if self.entry.section == Section::Buckets => {
                // A policy may name the cluster's hex id as a principal, so names of that form are left to the server.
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

    /// Checks that a reference's target exists. An unchanged reference fails only if pruning would delete its target.
    fn lasting_reference(&mut self, field: &str, is_changed: bool, section: Section, name: &str) {
        if is_changed || (self.live.sections.get(&section)).is_some_and(|all| all.contains_key(name)) {
            self.reference(field, section, name);
        }
    }

    fn audit(&mut self, old: &AuditFields, new: &AuditFields) {
        if let Some(name) = &new.bucket {
            self.lasting_reference("bucket", old.bucket != new.bucket, Section::Buckets, name);
        }
        if let Some(name) = &new.webhook {
            self.lasting_reference("webhook", old.webhook != new.webhook, Section::Webhooks, name);
        }
        if new.bucket.is_some() && new.webhook.is_some() {
            let why = "the log goes to a bucket or to a webhook";
            self.refuse("webhook", why, "keep one of them");
        } else if new.prefix.is_some() && new.bucket.is_none() {
            self.refuse("prefix", "it needs a bucket", "add one, or leave the prefix out");
        }
        if new.keep > Some(KEEP_DAYS_MAX.into()) {
            let why = format!("the cluster keeps records for {KEEP_DAYS_MAX} days at most");
            self.refuse("keep", why, "send them to a bucket to keep them longer");
        }
    }

    fn new_key(&mut self, new: &KeyFields) {
        if sees_past(&new.boundary) && new.expires.is_some() {
            let why = "the lifecycle rules of its bucket set the expiry of a key that sees the past";
            self.refuse("expires", why, "write rights = [\"read\"] and `until` instead");
        }
        let id = new.id.as_deref();
        let user = id.filter(|_| new.id == new.user && self.is_shared(id));
        // The validators check an id and a secret at once, so the id and the secret each get a valid dummy partner.
        if let Some(Err(why)) = id.map(|id| check_key_of(user, id, "a valid secret", is_valid_key_id)) {
            self.refuse("id", why, "choose another, or leave it out");
        } else if id.is_some() && new.id == self.live.root_key_id {
            let why = "it is the root key, which cannot be declared";
            self.refuse("id", why, "remove this entry");
        } else if id.is_some_and(|id| self.exists(Section::Users, id)) && user.is_none() {
            let why = "it is the name of a user, and policies name both alike";
            self.refuse("id", why, "choose another id");
        }
        if let Some(Err(why)) = (new.secret.known()).map(|it| check_chosen_key("valid-id", &it, is_valid_key_id)) {
            self.refuse("secret", why, "make one with `openssl rand -hex 20`");
        }
    }

    fn changed_key(&mut self, old: &KeyFields, new: &KeyFields) {
        let is_strong =
            |secret: String| (16..=128).contains(&secret.len()) && secret.bytes().all(|byte| byte.is_ascii_graphic());
        if old.secret != new.secret && !new.secret.known().is_some_and(is_strong) {
            let why = "a secret that replaces another needs 16 to 128 ASCII characters, and no spaces";
            self.refuse("secret", why, "make one with `openssl rand -hex 20`");
        }
        if old.policy != new.policy && new.policy.is_null() && (!new.boundary.is_null() || new.expires.is_some()) {
            let why = "a key would lose its boundary and its expiry with its policy";
            self.refuse("policy", why, "write rights = [\"admin\"]");
        }
    }

    fn role(&mut self, new: &RoleFields) {
        self.grants();
        if new.max_duration > Some(7 * DAY_S) {
            let why = "a temporary key lasts 7 days at most";
            self.refuse("max_duration", why, "choose a shorter time");
        }
        for who in &new.trust {
            match who.splitn(3, ':').collect::<Vec<_>>()[..] {
                ["key", table] if self.entry.trusted_new_keys.iter().any(|new| new == table) => {}
                ["key", id] => self.reference("trust", Section::Keys, id),
                ["user", name] if !name.is_empty() => {}
                ["group" | "subject", provider, name] if !name.is_empty() && !name.contains('*') => {
                    self.reference("trust", Section::Oidc, provider);
                }
                _ => self.refuse(
                    "trust",
                    format!("a role cannot trust {who:.80}"),
                    "write key:KEY, user:NAME, group:PROVIDER:GROUP or subject:PROVIDER:SUBJECT, without wildcards",
                ),
            }
        }
    }

    fn webhook(&mut self, new: &WebhookFields) {
        if new.backlog_max == Some(0) {
            self.refuse("backlog_max", "it must be at least 1", "raise it, or leave it out");
        }
        let Some(url) = new.url.known() else { return };
        match WebhookSender::validate(&url, new.token.known().as_deref(), new.ca.as_deref()) {
            // Without a `ca`, a failure to load root certificates is ignored: it concerns this machine, not the nodes.
            Err(WebhookError::Http(_)) if new.ca.is_none() => {}
            Err(why) => {
                let why = format!("the webhook cannot be used: {why}");
                self.refuse("", why, "check its url, token and ca");
            }
            Ok(_) => {}
        }
    }
}

//! Turns MinIO's users into shared users with a key of the same name, and service accounts into further keys.
//!
//! An account that cannot have a user here becomes a *plain key*: one without a user, whose own policy joins all that
//! applied to it in MinIO.
//!
//! **Invariant**: a key is usable only if MinIO would serve it, and every plain key has a policy. A user that the
//! cluster already has gets keys only if it has the same policies and groups, as after an interrupted import.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::types::access::NewKey;
use holdfast_client::types::identity::{NewGroup, NewUser, UserDetails};
use holdfast_s3::admin::chosen_keys::check_chosen_key;
use holdfast_s3::error::S3Result;
use holdfast_s3::limits::{ATTACHED_POLICIES_MAX, USER_GROUPS_MAX};
use holdfast_s3::model::names::check_user_name;
use holdfast_s3::policy::dialect::{
    AdminRights, boundary_without, narrow_policy, translate_for_key, translate_for_name,
};
use holdfast_types::limits::is_valid_key_id;
use jiff::Timestamp;

use super::catalog::{Attachments, Catalog, PolicyWrite, are_same, state};
use super::export::{IamExport, MinioUser, ServiceAccount};
use super::inventory::IdentityInventory;

/// The longest name of an access key.
const NAME_CHARS_MAX: usize = 256;
/// The longest description of an access key.
const DESCRIPTION_CHARS_MAX: usize = 1_000;
/// An imported key keeps its MinIO policy text or description only if all its texts fit this size, and so the registry.
const KEPT_TEXTS_BYTES_MAX: usize = 12 << 10;
const EXPIRED: &str = "it has expired";
/// A policy that allows every S3 action, in MinIO's dialect.
const ALLOW_ALL: &str = r#"{"Statement":[{"Effect":"Allow","Action":"s3:*","Resource":"*"}]}"#;
const DENY_ALL: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"s3:*","Resource":"*"}]}"#;

/// What an import creates, in this order, and what the preview says about it.
#[derive(Default)]
pub(super) struct IdentityPlan {
    pub policies: Vec<PolicyWrite>,
    pub groups: Vec<(String, NewGroup)>,
    pub users: Vec<(String, NewUser)>,
    pub keys: Vec<PlannedKey>,
    pub notes: BTreeSet<String>,
    /// The ids of MinIO accounts that get no access key, except expired ones. `notes` has the reasons.
    pub left_out: Vec<String>,
}

pub(super) struct PlannedKey {
    pub id: String,
    pub new: NewKey,
    /// The key's policy as MinIO had it, before translation, for `mc admin` to show.
    pub minio_policy: Option<String>,
    /// The key's description, which `mc admin` shows next to its name. It may be empty.
    pub description: String,
    /// The key or its user is disabled.
    pub is_off: bool,
    /// Why this access key of MinIO cannot be imported.
    pub obstacle: Option<Obstacle>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Obstacle {
    /// The cluster had the key or its user, and has deleted it.
    Deleted,
    /// The cluster has a key or user that an earlier run may have created.
    Alike,
    /// The access key id belongs to another key or user of the cluster.
    Foreign,
}

/// What an import of keys knows besides MinIO's export: the cluster's state, the source key and the time.
pub(super) struct Circumstances<'a> {
    pub cluster: &'a IdentityInventory,
    /// The id of a key that works in MinIO. If no user has it, it is the root's.
    pub source_key: &'a str,
    /// The cluster's buckets that MinIO's policies were not written for. A pattern such as `*` would open them.
    pub closed_buckets: &'a [&'a str],
    pub now: Timestamp,
}

/// The rights and the state that a key inherits from its MinIO user or parent account.
#[derive(Clone, Default)]
struct Inheritance {
    /// The template for the imported access keys. It has `user` set or, for a key without a user, `policy`.
    key: NewKey,
    minio_policy: Option<String>,
    /// Whether the key's user, or one of that user's groups, is disabled.
    is_user_off: bool,
    /// Why the imported key is disabled in this cluster, although it is enabled in MinIO.
    flaw: Option<String>,
    /// Whether the imported key needs its own permissions boundary that denies `closed_buckets`, as no user supplies
    /// one.
    needs_boundary: bool,
    obstacle: Option<Obstacle>,
}

/// The name and the description of an imported key.
struct KeyLabels {
    name: String,
    /// The name that release 0.4.0 gave the key, by which a repeated import recognises it, too.
    former_name: String,
    description: String,
}

struct Planner<'a> {
    export: &'a IamExport,
    given: &'a Circumstances<'a>,
    catalog: Catalog<'a>,
    /// The groups of each user.
    memberships: BTreeMap<&'a str, BTreeSet<&'a str>>,
    /// The boundary policy that denies `closed_buckets`, or `None` if there are none.
    boundary: Option<S3Result<String>>,
    /// The policies and groups that the new users refer to.
    needed: Attachments<'a>,
    plan: IdentityPlan,
}

impl IdentityPlan {
    pub fn of<'a>(export: &'a IamExport, given: &'a Circumstances<'a>) -> Self {
        let mut planner = Planner {
            export,
            given,
            catalog: Catalog::of(export, given.cluster),
            memberships: BTreeMap::new(),
            boundary: (!given.closed_buckets.is_empty()).then(|| boundary_without(None, given.closed_buckets)),
            needed: Attachments::default(),
            plan: Self::default(),
        };
        for (name, group) in &export.groups {
            for member in group.members.iter().flatten() {
                planner.memberships.entry(member).or_default().insert(name);
            }
        }
        let mut parents = BTreeMap::new();
        for (name, user) in &export.users {
            let inheritance = planner.add_user(name, user);
            planner.add_key(name, &user.secret_key, KeyLabels::of_user(name), inheritance.clone());
            parents.insert(name.as_str(), inheritance);
        }
        for (id, account) in &export.service_accounts {
            if let Err(why) = planner.add_service_account(id, account, parents.get(account.parent.as_str())) {
                planner.note(format!("the key {id} is left out: {why}"));
                planner.plan.left_out.extend((why != EXPIRED).then(|| id.clone()));
            }
        }
        planner.finish()
    }
}

impl<'a> Planner<'a> {
    fn note(&mut self, text: String) {
        self.plan.notes.insert(text);
    }

    fn finish(self) -> IdentityPlan {
        let mut plan = self.plan;
        if self.given.cluster.awaits_upgrade {
            plan.notes.insert(
                "not all members are upgraded, so each account becomes a key with a policy of its own, for good. To \
                 keep users, groups and named policies, finish the upgrade first"
                    .to_owned(),
            );
        } else {
            (plan.policies, plan.groups) = self.catalog.writes(self.needed, &mut plan.notes);
        }
        if self.boundary.is_some() && plan.keys.iter().any(|key| key.obstacle.is_none()) {
            plan.notes.insert(format!(
                "the boundary of each user or key denies the buckets here that do not come from this remote: {}",
                self.given.closed_buckets.join(", ")
            ));
        }
        let external = self.export.external_policies.len();
        if external > 0 {
            plan.notes.insert(format!(
                "identities of LDAP or OpenID Connect are left out ({external} with a policy); see `holdfast oidc` and \
                 `holdfast role`"
            ));
        }
        plan
    }

    /// The policies and groups that are attached to a user directly.
    fn attachments(&self, user: &str) -> Attachments<'a> {
        Attachments {
            policies: self.catalog.existing(self.export.user_policies.get(user)),
            groups: self.memberships.get(user).cloned().unwrap_or_default(),
        }
    }

    /// All policies that apply directly or through groups, and the first flaw of any. Adds their notes to the preview.
    fn applying(&mut self, attached: &Attachments<'a>) -> (BTreeSet<&'a str>, Option<String>) {
        let (mut names, mut flaw) = (attached.policies.clone(), None);
        for group in &attached.groups {
            names.extend(&self.catalog.groups[*group].policies);
        }
        for name in &names {
            let narrowed = &self.catalog.policies[*name].narrowed;
            self.plan.notes.extend(narrowed.notes.iter().cloned());
            flaw = flaw.or_else(|| narrowed.flaw.clone());
        }
        (names, flaw)
    }

    fn disabled_group(&self, attached: &Attachments<'a>) -> Option<&'a str> {
        let mut names = attached.groups.iter().copied();
        names.find(|name| !self.catalog.groups[*name].is_enabled)
    }

    /// Why a MinIO user with a valid key cannot become a user of this cluster, if there is a reason.
    fn why_no_user(&self, name: &str, attached: &Attachments<'a>) -> Option<&'static str> {
        let cluster = self.given.cluster;
        let of_groups = attached.groups.iter().map(|it| &self.catalog.groups[*it].policies);
        let mut lists = of_groups.chain([&attached.policies]);
        if check_user_name(name).is_err() {
            Some("the name of a user has at most 63 characters")
        } else if attached.groups.len() > USER_GROUPS_MAX || lists.any(|list| list.len() > ATTACHED_POLICIES_MAX) {
            Some("it has more groups or policies than a user may have")
        } else if (cluster.users.get(name)).map_or(cluster.keys.contains_key(name), |here| !here.is_shared()) {
            Some("a key or a tenant here has that name")
        } else {
            None
        }
    }

    /// Plans the user if it is new, and returns what its keys inherit.
    fn add_user(&mut self, name: &str, user: &MinioUser) -> Inheritance {
        let (cluster, attached) = (self.given.cluster, self.attachments(name));
        if cluster.awaits_upgrade || check_chosen_key(name, &user.secret_key, is_valid_key_id).is_err() {
            return self.plain(name, &attached);
        }
        if let Some(why) = self.why_no_user(name, &attached) {
            self.note(format!(
                "{name} becomes no user, so its new keys get policies of their own: {why}"
            ));
            return self.plain(name, &attached);
        }
        let (policies, mut flaw) = self.applying(&attached);
        let mut new = NewUser::default();
        new.policies = self.catalog.policies_here(&attached.policies);
        new.groups = self.catalog.groups_here(&attached.groups);
        match self.boundary.clone().transpose() {
            Ok(boundary) => new.boundary = boundary,
            Err(error) => flaw = Some(open_buckets_flaw(&error.message)),
        }
        let is_enabled = user.status == "enabled" && flaw.is_none();
        new.state = Some(state(is_enabled));
        let mut inheritance = Inheritance {
            key: NewKey {
                user: Some(name.to_owned()),
                ..NewKey::default()
            },
            is_user_off: !is_enabled || self.disabled_group(&attached).is_some(),
            ..Inheritance::default()
        };
        if let Some(here) = cluster.users.get(name) {
            // The import changes no existing user, so restrictions that the user lacks are put on its new keys instead.
            inheritance.obstacle = (!has_same_rights(here, &new)).then_some(Obstacle::Alike);
            inheritance.key.disabled = here.is_enabled() && !is_enabled;
            inheritance.needs_boundary = here.boundary != new.boundary;
        } else if cluster.deleted.users.contains(name) || cluster.deleted.keys.contains(name) {
            inheritance.obstacle = Some(Obstacle::Deleted);
        } else {
            if let Some(why) = flaw {
                self.note(format!("the user {name} is disabled: {why}"));
            }
            if let Some(group) = self.disabled_group(&attached).filter(|_| is_enabled) {
                self.note(format!(
                    "the user {name} is refused, because its group {group} is disabled. MinIO 2025 refuses it too, but \
                     MinIO 2023 served it; `holdfast group remove` lets it in"
                ));
            }
            let admin = policies.iter().map(|policy| self.catalog.policies[*policy].admin).max();
            if admin == Some(AdminRights::All) {
                self.note(operator_note(name, new.boundary.is_some(), inheritance.is_user_off));
            }
            self.needed.policies.extend(attached.policies);
            self.needed.groups.extend(attached.groups);
            self.plan.users.push((name.to_owned(), new));
        }
        inheritance
    }

    /// Joins all policies of MinIO's user `name` into one, for a key without a user.
    fn plain(&mut self, name: &str, attached: &Attachments<'a>) -> Inheritance {
        let mut enabled = attached.clone();
        enabled.groups.retain(|group| self.catalog.groups[*group].is_enabled);
        let (policies, flaw) = self.applying(&enabled);
        let texts = Vec::from_iter(
            policies
                .iter()
                .map(|it| self.catalog.policies[*it].narrowed.text.as_str()),
        );
        let closed = self.disabled_group(attached);
        let closed = closed.map(|group| format!("MinIO refuses all members of the disabled group {group}"));
        let mut inheritance = Inheritance::plain(translate_for_name(&texts, name), flaw.or(closed));
        inheritance.key.disabled = self.export.users.get(name).is_none_or(|user| user.status != "enabled");
        inheritance
    }

    /// The rights of a service account whose parent is not in the export, which omits MinIO's root. It is enabled only
    /// if the parent is `source_key`, and so the present root, because the accounts of a former root have no rights.
    fn root_rights(&mut self, id: &str, parent: &str) -> Inheritance {
        self.note(format!(
            "the key {id} of MinIO's root may use buckets, but not manage keys or the cluster"
        ));
        let why = format!(
            "its parent {parent} is neither a user nor the remote's key, so it may be a former root. For a directory, \
             --minio-root names the present root"
        );
        let flaw = (self.given.source_key != parent).then_some(why);
        Inheritance::plain(translate_for_name(&[ALLOW_ALL], parent), flaw)
    }

    /// Plans the key for a service account. An error says why the account is left out.
    fn add_service_account(
        &mut self,
        id: &str,
        account: &'a ServiceAccount,
        of_parent: Option<&Inheritance>,
    ) -> Result<(), String> {
        let parent = account.parent.as_str();
        if account.has_external_parent() {
            return Err(format!(
                "an identity provider decides the rights of its parent {parent}"
            ));
        }
        let expires = account.expiration.as_deref().map(str::parse::<Timestamp>).transpose();
        let expires = expires.map_err(|_| "its expiry is not a time")?;
        // MinIO writes 1970 or the year 1 for an account that never expires.
        let expires = expires.filter(|time| *time > Timestamp::UNIX_EPOCH);
        if expires.is_some_and(|time| time <= self.given.now) {
            return Err(EXPIRED.to_owned());
        }
        // MinIO 2023-08 enforces an expiry, but does not export it.
        if account.expiration.is_none() {
            self.note(format!(
                "the key {id} never expires here, because the export does not say whether it does in MinIO. If `mc admin \
                 user svcacct info ALIAS {id}` shows an expiry, run `holdfast key disable {id}` by then"
            ));
        }
        let mut attached = self.attachments(parent);
        let count = attached.groups.len();
        let own_groups = account.groups.iter().flatten().map(String::as_str);
        (attached.groups).extend(own_groups.filter(|name| self.catalog.groups.contains_key(name)));
        let mut rights = match of_parent {
            None => self.root_rights(id, parent),
            // An account with groups of its own becomes a key without a user, because a user's key cannot add groups.
            Some(of_parent) if attached.groups.len() > count => Inheritance {
                obstacle: of_parent.obstacle,
                ..self.plain(parent, &attached)
            },
            Some(of_parent) => of_parent.clone(),
        };
        rights.key.disabled |= !matches!(account.status.as_str(), "on" | "enabled");
        rights.key.expires = expires.map(|time| time.to_string());
        if let Some(json) = account.own_policy() {
            let label = format!("the policy of the key {id}");
            let own = narrow_policy(&label, json, self.given.cluster.awaits_upgrade);
            self.plan.notes.extend(own.notes);
            let translated = match rights.key.user {
                Some(_) => translate_for_key(&own.text),
                None => translate_for_name(&[&own.text], parent),
            };
            rights.minio_policy = (rights.key.user.is_some() && translated.is_ok()).then(|| own.text.clone());
            let own = Inheritance::plain(translated, own.flaw);
            rights.key.boundary = std::mem::replace(&mut rights.key.policy, own.key.policy);
            rights.flaw = rights.flaw.or(own.flaw);
        }
        self.add_key(id, &account.secret_key, KeyLabels::of_account(account), rights);
        Ok(())
    }

    fn add_key(&mut self, id: &str, secret: &str, labels: KeyLabels, rights: Inheritance) {
        if let Err(why) = check_chosen_key(id, secret, is_valid_key_id) {
            self.note(format!("the key {id} is left out: {why}"));
            self.plan.left_out.push(id.to_owned());
            return;
        }
        let (mut new, mut flaw, cluster) = (rights.key, rights.flaw, self.given.cluster);
        new.name = labels.name;
        (new.access_key_id, new.secret_access_key) = (Some(id.to_owned()), Some(secret.to_owned()));
        if rights.needs_boundary && self.boundary.is_some() {
            match boundary_without(new.boundary.as_deref(), self.given.closed_buckets) {
                Ok(boundary) => new.boundary = Some(boundary),
                Err(error) => flaw = Some(open_buckets_flaw(&error.message)),
            }
        }
        let obstacle = match cluster.keys.get(id) {
            Some(name_here) if [&new.name, &labels.former_name].contains(&name_here) => Some(Obstacle::Alike),
            Some(_) => Some(Obstacle::Foreign),
            None if cluster.deleted.keys.contains(id) => Some(Obstacle::Deleted),
            None if cluster.users.contains_key(id) && new.user.as_deref() != Some(id) => Some(Obstacle::Foreign),
            None => rights.obstacle,
        };
        new.disabled |= flaw.is_some();
        if let Some(why) = flaw.filter(|_| obstacle.is_none()) {
            self.note(format!("the key {id} is disabled: {why}"));
        }
        let policies_bytes: usize = new.policy.iter().chain(&new.boundary).map(String::len).sum();
        let is_small = |text: &String| text.len() + policies_bytes <= KEPT_TEXTS_BYTES_MAX;
        self.plan.keys.push(PlannedKey {
            id: id.to_owned(),
            minio_policy: rights.minio_policy.filter(is_small),
            description: Some(labels.description).filter(is_small).unwrap_or_default(),
            is_off: new.disabled || rights.is_user_off,
            new,
            obstacle,
        });
    }
}

impl KeyLabels {
    fn of_user(name: &str) -> Self {
        let name = printable(name, &[], NAME_CHARS_MAX);
        Self {
            former_name: name.clone(),
            name,
            description: String::new(),
        }
    }

    fn of_account(account: &ServiceAccount) -> Self {
        let (name, parent) = (account.name.as_deref().unwrap_or_default(), &account.parent);
        let comma = if name.is_empty() { "" } else { ", " };
        let description = account.description.as_deref().unwrap_or_default();
        Self {
            name: printable(name, &[], NAME_CHARS_MAX),
            former_name: printable(&format!("{name}{comma}of {parent}"), &[], NAME_CHARS_MAX),
            description: printable(description, &['\t', '\n', '\r'], DESCRIPTION_CHARS_MAX),
        }
    }
}

/// The start of the text, without control characters other than `kept`.
fn printable(text: &str, kept: &[char], chars_max: usize) -> String {
    let chars = text.chars().filter(|it| !it.is_control() || kept.contains(it));
    chars.take(chars_max).collect()
}

impl Inheritance {
    fn plain(policy: S3Result<String>, flaw: Option<String>) -> Self {
        let (policy, flaw) = match policy {
            Ok(text) => (text, flaw),
            Err(error) => {
                let why = format!("it gets no rights, because its policy is refused ({})", error.message);
                (DENY_ALL.to_owned(), Some(why))
            }
        };
        Self {
            key: NewKey {
                policy: Some(policy),
                ..NewKey::default()
            },
            flaw,
            needs_boundary: true,
            ..Self::default()
        }
    }
}

fn has_same_rights(here: &UserDetails, new: &NewUser) -> bool {
    here.inline_policies.is_empty() && are_same(&here.policies, &new.policies) && are_same(&here.groups, &new.groups)
}

fn open_buckets_flaw(why: &str) -> String {
    format!("its boundary cannot deny the other buckets ({why}), so its policies may open them")
}

fn operator_note(name: &str, has_boundary: bool, is_off: bool) -> String {
    if has_boundary {
        return format!("the user {name} administers MinIO, but is no operator here while it has a boundary");
    }
    let when = if is_off {
        ", once it and its groups are enabled"
    } else {
        ""
    };
    format!("the user {name} becomes an operator{when}: its keys without a policy manage this whole cluster")
}

//! Adds the identities, access keys, quotas, roles, providers, webhooks, remotes and encryption keys of a backup.
//!
//! **Invariant**: what the cluster has or had under the same name stays as it is, so no revoked right returns (rule
//! M9). Only a deleted encryption key is created again: it grants nothing, and objects cannot be restored without it.
//!
//! **Weak**: a webhook or remote that an operator sets during the restore may be replaced by that of the backup.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::registry::{IDENTITY_TOMBSTONE, bucket_setting_name};
use holdfast_core::types::bucket::{AccessKey, Bucket, KeyState};
use holdfast_node::cluster::NAMED_KEYS;
use holdfast_node::cluster::remotes::REMOTE_ADDRESSES;
use serde_json::{Value, json};
use tracing::info;

use super::access::{SavedAccess, SavedRole};
pub use super::additions::AccessOutcome;
use super::additions::{Additions, WRITES_AT_ONCE};
use super::export::RegistryContents;
use super::format::ClusterIdentity;
use super::restore_identities::{Counterparts, IdentityRestore, dangling_stamp};
use super::saved_keys::SavedKey;
use super::translation::Translation;
use crate::access::identity::USER_PREFIX;
use crate::access::key_makers;
use crate::access::keys::{new_secret, store_new_key};
use crate::access::past_views::RESTORE_SETTING;
use crate::access::sts::roles::{self, StoredRole};
use crate::backend::cluster_defaults::DEFAULTS_SETTING;
use crate::backend::oidc::providers;
use crate::backend::{Backend, ClusterDefaults};
use crate::buckets::defaults::change_defaults;
use crate::buckets::ownership::DEFAULT_OWNERSHIP_SETTING;
use crate::error::RequestResult;
use crate::features::events::webhooks;
use crate::features::quotas::users;
use crate::features::remotes;
use crate::server::Operator;

#[derive(Clone, Copy, Debug)]
pub struct AccessOptions {
    pub only_encryption_keys: bool,
    pub dry_run: bool,
}

struct AccessRestore<'a> {
    backend: &'a Backend,
    operator: Operator,
    saved: &'a SavedAccess,
    here: &'a RegistryContents,
    additions: Additions<'a>,
}

pub async fn restore(
    backend: &Backend,
    operator: Operator,
    document: Value,
    options: AccessOptions,
) -> RequestResult<AccessOutcome> {
    backend.require_node("backups")?;
    let mut saved = SavedAccess::parse(document)?;
    let identity = ClusterIdentity::of(backend).await?;
    let here = RegistryContents::read(backend).await?;
    let mut outcome = AccessOutcome::default();
    if !options.only_encryption_keys {
        translate(&mut saved, &identity, &mut outcome.warnings);
        distrust_other_providers(backend, &mut saved, &mut outcome.warnings).await?;
        saved.check_policies()?;
    }
    let mut restore = AccessRestore {
        backend,
        operator,
        saved: &saved,
        here: &here,
        additions: Additions::new(outcome, options.dry_run),
    };
    restore.plan_encryption_keys();
    restore.additions.write(WRITES_AT_ONCE).await?;
    if !options.only_encryption_keys {
        // Keys and providers let clients in, so the users, quotas and roles that limit them are written first.
        let identities = IdentityRestore {
            client: &backend.client,
            saved: &saved.identities,
            here: &here,
            root_key_id: &identity.root_key_id,
            naming_provider: other_naming_provider(backend, &saved).await?,
        };
        let mut found = Box::pin(identities.run(&mut restore.additions)).await?;
        found.strangers.extend(other_tenants(&saved, &here, &found));
        restore.plan_limits(&found);
        restore.additions.write(WRITES_AT_ONCE).await?;
        restore.plan_keys(&identity, &found);
        restore.additions.write(WRITES_AT_ONCE).await?;
        // All providers share one setting, and so do all webhooks, so concurrent writes would only conflict.
        restore.plan_providers(found.has_same_policies).await?;
        restore.plan_destinations();
        restore.additions.write(1).await?;
    }
    let outcome = restore.additions.outcome;
    if !options.dry_run && !outcome.added.is_empty() {
        info!(added = outcome.added.len(), "keys and settings were restored");
    }
    Ok(outcome)
}

fn translate(saved: &mut SavedAccess, to: &ClusterIdentity, warnings: &mut Vec<String>) {
    let (from, renaming) = (&saved.origin, None);
    let translation = Translation { from, to, renaming };
    let mut changed = Vec::new();
    for (id, key) in saved.keys.iter_mut().filter_map(|(id, key)| Some((id, key.as_mut()?))) {
        let policies = key.policy.iter_mut().chain(&mut key.boundary);
        if policies.fold(false, |any, policy| translation.apply_to_policy(policy) | any) {
            key.minio_policy = None;
            changed.push(format!("key {id}"));
        }
    }
    let mut apply = |what: String, texts: Vec<&mut String>| {
        let any = (texts.into_iter()).fold(false, |any, text| translation.apply_to_policy(text) | any);
        changed.extend(any.then_some(what));
    };
    for (name, policy) in &mut saved.identities.policies {
        let Some(policy) = policy else { continue };
        apply(format!("policy {name}"), vec![&mut policy.text]);
    }
    for (name, group) in &mut saved.identities.groups {
        let Some(group) = group else { continue };
        apply(format!("group {name}"), group.inline_policies.values_mut().collect());
    }
    for (name, user) in &mut saved.identities.users {
        let Some(user) = user else { continue };
        let texts = user.inline_policies.values_mut().chain(&mut user.boundary);
        apply(format!("user {name}"), texts.collect());
    }
    for (name, role) in (saved.roles.iter_mut()).filter_map(|(name, role)| Some((name, role.as_mut()?))) {
        let [old_root, new_root] = [from, to].map(|cluster| format!("key:{}", cluster.root_key_id));
        let trusts_root = old_root != new_root && role.trusts.remove(&old_root);
        role.trusts.extend(trusts_root.then_some(new_root));
        if translation.apply_to_policy(&mut role.policy) || trusts_root {
            changed.push(format!("role {name}"));
        }
    }
    let warning = |what| format!("the {what} named the old cluster or its root key, and names this one's instead");
    warnings.extend(changed.into_iter().map(warning));
}

/// Removes the restored roles' trust in each identity provider whose name belongs to another provider in this cluster,
/// because that provider's people must not get the roles.
async fn distrust_other_providers(
    backend: &Backend,
    saved: &mut SavedAccess,
    warnings: &mut Vec<String>,
) -> RequestResult<()> {
    for (name, here) in providers::all(&backend.client).await? {
        let theirs = saved.providers.get(&name).and_then(Option::as_ref);
        let difference = match theirs.filter(|it| it.takes_tokens_of(&here.config)) {
            None => "has another issuer or client id",
            // An identity provider that maps no groups to policies here differs: those policies may limit a role.
            Some(it) if it.groups_name_policies && !here.config.groups_name_policies => "lets no group name a policy",
            Some(_) => continue,
        };
        let prefixes = [format!("group:{name}:"), format!("subject:{name}:")];
        let mut is_trusted = false;
        for role in saved.roles.values_mut().flatten() {
            let count = role.trusts.len();
            (role.trusts).retain(|who| !prefixes.iter().any(|prefix| who.starts_with(prefix)));
            is_trusted |= role.trusts.len() < count;
        }
        warnings.extend(
            is_trusted.then(|| format!("the provider {name} {difference} here, so restored roles do not trust it")),
        );
    }
    Ok(())
}

/// Finds an identity provider whose groups name policies in this cluster, but did not in the backup.
async fn other_naming_provider(backend: &Backend, saved: &SavedAccess) -> RequestResult<Option<String>> {
    for (name, here) in providers::all(&backend.client).await? {
        let theirs = saved.providers.get(&name).and_then(Option::as_ref);
        let is_same = theirs.is_some_and(|it| it.groups_name_policies && it.takes_tokens_of(&here.config));
        if here.config.groups_name_policies && !is_same {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

/// The tenants that have live access keys or buckets here, but none of the backup's keys, and so are mere namesakes of
/// its tenants. Restored buckets are ignored, because `--bucket` restores a bucket without its owner's keys.
fn other_tenants(saved: &SavedAccess, here: &RegistryContents, found: &Counterparts) -> BTreeSet<String> {
    let is_restored =
        |bucket: &Bucket| (here.values).contains_key(&bucket_setting_name(bucket.settings.id, RESTORE_SETTING));
    let buckets = here.buckets.iter().filter(|bucket| !is_restored(bucket));
    let mut tenants = BTreeSet::from_iter(buckets.filter_map(|bucket| bucket.access.ownership.user.as_deref()));
    let live_keys = here.keys.iter().filter(|key| key.state != KeyState::Deleted);
    tenants.extend(live_keys.filter_map(|key| key.user.as_deref()));
    for key in &here.keys {
        let is_saved = |old: &Option<SavedKey>| match old {
            Some(old) => old.is_same_as(key) && old.user.as_deref() == key.user.as_deref(),
            // A backup has only the id of a deleted key, so a live key with that id is a different key.
            None => key.state == KeyState::Deleted,
        };
        if let Some(user) = key
            .user
            .as_deref()
            .filter(|_| saved.keys.get(&key.id).is_some_and(is_saved))
        {
            tenants.remove(user);
        }
    }
    let others = tenants.into_iter().filter(|name| !found.users.contains_key(*name));
    others.map(str::to_owned).collect()
}

fn stranger(user: &str) -> String {
    format!("the backup's user {user} is not restored, or that name belongs to another user here")
}

impl<'a> AccessRestore<'a> {
    /// Whether the cluster has or had the setting.
    fn knows(&self, prefix: &str, name: &str) -> bool {
        self.here.values.contains_key(&[prefix, name].concat())
    }

    fn plan_encryption_keys(&mut self) {
        for (name, key) in &self.saved.encryption_keys {
            let here = self.here.values.get(&[NAMED_KEYS, name].concat());
            if here.is_some_and(Option::is_none) {
                self.additions.warn(format!(
                    "the encryption key {name} was deleted here; a new one of that name encrypts the restored objects, \
                     and opens no others"
                ));
            }
            let create = self.backend.keyring.create_with(name, key.serves_unsigned);
            let exists = here.is_some_and(Option::is_some);
            self.additions
                .plan(Some(format!("encryption key {name}")), exists, create);
        }
        if self.saved.default_key_serves_unsigned && self.saved.origin.canonical_id != self.backend.cluster_id() {
            let warning = "the old cluster served objects under the key aws/s3 to unsigned requests, which clusters \
                           refuse that began to encrypt after release 0.2.0";
            self.additions.warn(warning.to_owned());
        }
    }

    fn plan_limits(&mut self, found: &Counterparts) {
        let (saved, client) = (self.saved, &self.backend.client);
        if let Some(ownership) = &saved.default_object_ownership {
            let create = client.create_setting_once(DEFAULT_OWNERSHIP_SETTING.to_owned(), ownership.as_str().into());
            let is_known = self.knows(DEFAULT_OWNERSHIP_SETTING, "");
            self.additions
                .plan(Some("default object ownership".to_owned()), is_known, create);
        }
        if let Some(defaults) = &saved.bucket_defaults {
            let (backend, operator) = (self.backend, self.operator);
            let set = async move {
                let replace = |here: &mut ClusterDefaults| *here = defaults.restored();
                change_defaults(backend, operator, &replace).await
            };
            let is_known = self.knows(DEFAULTS_SETTING, "");
            if is_known || self.here.buckets.is_empty() {
                self.additions
                    .plan(Some("set of bucket defaults".to_owned()), is_known, set);
            } else {
                self.additions.warn(format!(
                    "the bucket defaults are not restored, because they would also apply to the buckets that this \
                     cluster has. If they should, set them with `holdfast cluster defaults`: {}",
                    json!(defaults)
                ));
            }
        }
        for (user, quota) in &saved.user_quotas {
            let (entry, is_known) = (format!("quota of user {user}"), self.knows(users::SETTING_PREFIX, user));
            if !is_known && found.strangers.contains(user) {
                self.additions.leave_out(&entry, &stranger(user));
                continue;
            }
            let value = json!(quota.restored()).to_string().into();
            let create = client.create_setting_once([users::SETTING_PREFIX, user].concat(), value);
            self.additions.plan(Some(entry), is_known, create);
        }
        for (name, role) in &saved.roles {
            let (entry, is_known) = (
                role.as_ref().map(|_| format!("role {name}")),
                self.knows(roles::PREFIX, name),
            );
            let role = role.as_ref().filter(|_| !is_known);
            let role = role.map(|role| self.restored_role(name, role, found));
            self.additions
                .plan(entry, is_known, roles::create_once(client, name, role));
        }
    }

    /// Builds a restored role, even if one of its policies is not restored. Without the role, a person who has several
    /// would lose its `Deny` statements.
    fn restored_role(&mut self, name: &str, saved: &SavedRole, found: &Counterparts) -> StoredRole {
        let mut policies = BTreeMap::new();
        for (policy, is_intact) in &saved.policies {
            let stamp = found.policies.get(policy).copied().filter(|_| *is_intact);
            if stamp.is_none() {
                self.additions.warn(format!(
                    "the policy {policy} differs here from the backup's, or is missing, so the keys of the role {name} \
                     are refused until you set the role again"
                ));
            }
            policies.insert(policy.clone(), stamp.unwrap_or_else(dangling_stamp));
        }
        let mut role = saved.restored(policies, &found.users);
        for who in &saved.trusts {
            let why = match who.split_once(':') {
                Some(("user", user)) if found.strangers.contains(user) => stranger(user),
                Some(("key", id)) if self.has_other_key(id) => "another key has that id here".to_owned(),
                _ => continue,
            };
            role.trusted.remove(who);
            (self.additions).leave_out(&format!("trust of the role {name} in {who}"), &why);
        }
        role
    }

    /// Whether a live access key of this cluster has the id, and is not the backup's key.
    fn has_other_key(&self, id: &str) -> bool {
        let saved = self.saved.keys.get(id).and_then(Option::as_ref);
        let mut live = self.here.keys.iter().filter(|key| key.state != KeyState::Deleted);
        live.any(|key| key.id == id && !saved.is_some_and(|saved| saved.is_same_as(key)))
    }

    fn plan_keys(&mut self, identity: &ClusterIdentity, found: &Counterparts) {
        let (backend, here) = (self.backend, self.here);
        let keys: BTreeMap<&str, &AccessKey> = here.keys.iter().map(|key| (key.id.as_str(), key)).collect();
        let (mut users, ids) = names_in_use(here, identity);
        users.extend(found.users.keys().map(String::as_str));
        for (id, saved) in &self.saved.keys {
            let known = keys.get(id.as_str());
            let is_known = known.is_some() || *id == identity.root_key_id;
            let Some(saved) = saved else {
                let mark = deleted_key(id);
                let create = async move { store_new_key(backend, &mark).await };
                self.additions
                    .plan(None, is_known || users.contains(id.as_str()), create);
                continue;
            };
            let has_other_secret = known.is_none_or(|key| key.state != KeyState::Deleted && key.secret != saved.secret);
            if is_known && has_other_secret {
                let warning = format!("the key {id} exists here, and keeps its own secret and rights");
                self.additions.warn(warning);
            }
            let user = saved.user.as_deref();
            if let Some(user) = user.filter(|user| !is_known && found.strangers.contains(*user)) {
                self.additions.leave_out(&format!("key {id}"), &stranger(user));
                continue;
            }
            let user_stamp = user.and_then(|user| found.users.get(user)).copied();
            if let Some(name) = ambiguous_name(id, saved, user_stamp.is_some(), &users, &ids).filter(|_| !is_known) {
                self.additions.warn(format!(
                    "the key {id} is not restored: {name} would name both a user and a key, and policies cannot tell \
                     them apart"
                ));
                continue;
            }
            let create = async move {
                if let Some(makers) = &saved.makers {
                    key_makers::store(&backend.client, id, makers).await?;
                }
                store_new_key(backend, &saved.restored(id, user_stamp)).await
            };
            self.additions.plan(Some(format!("key {id}")), is_known, create);
        }
    }

    async fn plan_providers(&mut self, has_same_policies: bool) -> RequestResult<()> {
        let client = &self.backend.client;
        let existing = providers::all(client).await?;
        for (name, provider) in &self.saved.providers {
            let is_known = existing.contains_key(name) || self.knows(providers::DELETED_PREFIX, name);
            match provider {
                Some(it) if !is_known && it.groups_name_policies && !has_same_policies => {
                    let why = "its groups name policies, and this cluster's policies differ from the backup's";
                    self.additions.leave_out(&format!("provider {name}"), why);
                }
                Some(it) => {
                    let create = providers::create(client, name, it.restored(), it.is_strict);
                    self.additions.plan(Some(format!("provider {name}")), is_known, create);
                }
                None => self
                    .additions
                    .plan(None, is_known, providers::mark_deleted(client, name)),
            }
        }
        Ok(())
    }

    fn plan_destinations(&mut self) {
        let (backend, operator, saved) = (self.backend, self.operator, self.saved);
        for (name, webhook) in &saved.webhooks {
            let (webhook, is_known) = (webhook.restored(), self.knows(webhooks::NAMES, name));
            if !is_known && let Err(why) = webhook.sender() {
                self.additions
                    .warn(format!("this node cannot use the webhook {name}: {why}"));
            }
            let set = async move { webhooks::set(&backend.client, operator, name, &webhook).await };
            self.additions.plan(Some(format!("webhook {name}")), is_known, set);
        }
        for (name, remote) in &saved.remotes {
            let set = remotes::set(backend, operator, name, remote.restored());
            self.additions
                .plan(Some(format!("remote {name}")), self.knows(REMOTE_ADDRESSES, name), set);
        }
    }
}

/// The names of this cluster's users, and the ids of its keys.
pub(super) fn names_in_use<'a>(
    here: &'a RegistryContents,
    identity: &'a ClusterIdentity,
) -> (BTreeSet<&'a str>, BTreeSet<&'a str>) {
    let live = || here.keys.iter().filter(|key| key.state != KeyState::Deleted);
    let owners = here.buckets.iter().map(|bucket| &bucket.access.ownership.user);
    let users = live().map(|key| &key.user).chain(owners);
    let mut users: BTreeSet<&str> = users.filter_map(Option::as_deref).collect();
    for (name, value) in &here.values {
        let is_live = value.as_deref().is_some_and(|text| text != IDENTITY_TOMBSTONE);
        users.extend(name.strip_prefix(USER_PREFIX).filter(|_| is_live));
    }
    let ids: BTreeSet<&str> = (live().map(|key| &*key.id).chain([&*identity.root_key_id])).collect();
    (users, ids)
}

/// Finds a name by which a restored key would get the rights of a user or another key of this cluster. A user that has
/// a row here may have a key of its own name.
pub(super) fn ambiguous_name<'a>(
    id: &'a str,
    key: &'a SavedKey,
    has_user_row: bool,
    users: &BTreeSet<&str>,
    ids: &BTreeSet<&str>,
) -> Option<&'a str> {
    let has_users_name = has_user_row && key.user.as_deref() == Some(id);
    let as_user = key.user.as_deref().filter(|user| !has_user_row && ids.contains(user));
    as_user.or_else(|| (users.contains(id) && !has_users_name).then_some(id))
}

/// The row of a key that was deleted before the backup.
fn deleted_key(id: &str) -> AccessKey {
    AccessKey {
        id: id.to_owned(),
        secret: new_secret(),
        name: String::new(),
        created_ms: 0,
        state: KeyState::Deleted,
        policy: None,
        user: None,
        boundary: None,
        expires_s: None,
        identity: None,
    }
}

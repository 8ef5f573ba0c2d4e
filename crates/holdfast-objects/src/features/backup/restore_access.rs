//! Adds the access keys, quotas, roles, providers, webhooks, remotes and encryption keys of a backup.
//!
//! **Invariant**: what the cluster has or had under the same name stays as it is, so no revoked right returns (rule
//! M9). Only a deleted encryption key is created again: it grants nothing, and objects cannot be restored without it.
//!
//! **Weak**: a webhook or remote that an operator sets during the restore may be replaced by that of the backup.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use holdfast_core::types::bucket::{AccessKey, KeyState};
use holdfast_node::cluster::NAMED_KEYS;
use holdfast_node::cluster::remotes::REMOTE_ADDRESSES;
use serde_json::{Value, json};
use tracing::info;

use super::access::{SavedAccess, SavedKey};
use super::export::RegistryContents;
use super::format::ClusterIdentity;
use super::translation::Translation;
use crate::access::key_makers;
use crate::access::keys::{new_secret, store_new_key};
use crate::access::sts::roles;
use crate::backend::cluster_defaults::DEFAULTS_SETTING;
use crate::backend::oidc::providers;
use crate::backend::{Backend, ClusterDefaults};
use crate::buckets::defaults::change_defaults;
use crate::buckets::ownership::DEFAULT_OWNERSHIP_SETTING;
use crate::error::{OperationError, RequestError, RequestResult};
use crate::features::events::webhooks;
use crate::features::quotas::users;
use crate::features::remotes;
use crate::server::Operator;

/// Each addition waits for all members, so several run at once.
const WRITES_AT_ONCE: usize = 8;

#[derive(Clone, Copy, Debug)]
pub struct AccessOptions {
    pub only_encryption_keys: bool,
    pub dry_run: bool,
}

/// What a restore has done, or would do. Each entry is a kind and a name, such as `role reader`.
#[derive(Default, Debug)]
pub struct AccessOutcome {
    pub added: Vec<String>,
    pub kept: Vec<String>,
    pub warnings: Vec<String>,
}

/// A write that has not begun, and its entry in the outcome. The mark of a deletion has no entry.
type Addition<'a> = (Option<String>, BoxFuture<'a, RequestResult<()>>);

struct AccessRestore<'a> {
    backend: &'a Backend,
    operator: Operator,
    saved: &'a SavedAccess,
    here: &'a RegistryContents,
    is_dry_run: bool,
    outcome: AccessOutcome,
    planned: Vec<Addition<'a>>,
}

pub async fn restore(
    backend: &Backend,
    operator: Operator,
    document: Value,
    options: AccessOptions,
) -> RequestResult<AccessOutcome> {
    backend.require_node("backups")?;
    let mut saved = SavedAccess::parse(document)?;
    backend.require_versions_level()?;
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
        is_dry_run: options.dry_run,
        outcome,
        planned: Vec::new(),
    };
    restore.plan_encryption_keys();
    restore.write(WRITES_AT_ONCE).await?;
    if !options.only_encryption_keys {
        // Keys and providers let clients in, so the quotas and roles that limit them are written first.
        restore.plan_limits();
        restore.write(WRITES_AT_ONCE).await?;
        restore.plan_keys(&identity);
        restore.write(WRITES_AT_ONCE).await?;
        // All providers share one setting, and so do all webhooks, so concurrent writes would only conflict.
        restore.plan_providers().await?;
        restore.plan_destinations();
        restore.write(1).await?;
    }
    let outcome = restore.outcome;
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
            changed.push(format!("key {id}"));
        }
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

/// A role trusts people by the name of their provider. If another provider has that name here, its people must not get
/// the role.
async fn distrust_other_providers(
    backend: &Backend,
    saved: &mut SavedAccess,
    warnings: &mut Vec<String>,
) -> RequestResult<()> {
    for (name, here) in providers::all(&backend.client).await? {
        let theirs = saved.providers.get(&name).and_then(Option::as_ref);
        if theirs.is_some_and(|it| it.issuer == here.config.issuer && it.client_id == here.config.client_id) {
            continue;
        }
        let prefixes = [format!("group:{name}:"), format!("subject:{name}:")];
        let mut is_trusted = false;
        for role in saved.roles.values_mut().flatten() {
            let count = role.trusts.len();
            (role.trusts).retain(|who| !prefixes.iter().any(|prefix| who.starts_with(prefix)));
            is_trusted |= role.trusts.len() < count;
        }
        warnings.extend(is_trusted.then(|| {
            format!("the provider {name} has another issuer or client id here, so restored roles do not trust it")
        }));
    }
    Ok(())
}

impl<'a> AccessRestore<'a> {
    /// Whether the cluster has or had this setting.
    fn knows(&self, prefix: &str, name: &str) -> bool {
        self.here.values.contains_key(&[prefix, name].concat())
    }

    fn plan<T, E: Into<RequestError>>(
        &mut self,
        entry: Option<String>,
        is_known: bool,
        write: impl Future<Output = Result<T, E>> + Send + 'a,
    ) {
        if is_known {
            self.outcome.kept.extend(entry);
        } else {
            let write = write.map(|written| written.map(drop).map_err(Into::into));
            self.planned.push((entry, write.boxed()));
        }
    }

    /// Carries out what is planned. An addition that the cluster refuses becomes a warning, so that it blocks no other.
    async fn write(&mut self, at_once: usize) -> RequestResult<()> {
        let (entries, writes): (Vec<_>, Vec<_>) = std::mem::take(&mut self.planned).into_iter().unzip();
        if self.is_dry_run {
            self.outcome.added.extend(entries.into_iter().flatten());
            return Ok(());
        }
        let mut results = stream::iter(writes).buffered(at_once).boxed();
        for entry in entries {
            let why = match results.next().await {
                Some(Err(RequestError::Refused { status, message, .. })) if status.is_client_error() => message,
                Some(Err(RequestError::Failed(OperationError::Invalid(error)))) => error.message,
                Some(Err(error)) => return Err(error.unfinished("repeat the restore")),
                Some(Ok(())) | None => {
                    self.outcome.added.extend(entry);
                    continue;
                }
            };
            (self.outcome.warnings).extend(entry.map(|entry| format!("the {entry} is not restored: {why}")));
        }
        Ok(())
    }

    fn plan_encryption_keys(&mut self) {
        for (name, key) in &self.saved.encryption_keys {
            let here = self.here.values.get(&[NAMED_KEYS, name].concat());
            if here.is_some_and(Option::is_none) {
                self.outcome.warnings.push(format!(
                    "the encryption key {name} was deleted here; a new one of that name encrypts the restored objects, \
                     and opens no others"
                ));
            }
            let create = self.backend.keyring.create_with(name, key.serves_unsigned);
            let exists = here.is_some_and(Option::is_some);
            self.plan(Some(format!("encryption key {name}")), exists, create);
        }
        if self.saved.default_key_serves_unsigned && self.saved.origin.canonical_id != self.backend.cluster_id() {
            let warning = "the old cluster served objects under the key aws/s3 to unsigned requests, which clusters \
                           refuse that began to encrypt after release 0.2.0";
            self.outcome.warnings.push(warning.to_owned());
        }
    }

    fn plan_limits(&mut self) {
        let (saved, client) = (self.saved, &self.backend.client);
        if let Some(ownership) = &saved.default_object_ownership {
            let create = client.create_setting_once(DEFAULT_OWNERSHIP_SETTING.to_owned(), ownership.as_str().into());
            let is_known = self.knows(DEFAULT_OWNERSHIP_SETTING, "");
            self.plan(Some("default object ownership".to_owned()), is_known, create);
        }
        if let Some(defaults) = &saved.bucket_defaults {
            let (backend, operator) = (self.backend, self.operator);
            let set = async move {
                let replace = |here: &mut ClusterDefaults| *here = defaults.restored();
                change_defaults(backend, operator, &replace).await
            };
            let is_known = self.knows(DEFAULTS_SETTING, "");
            if is_known || self.here.buckets.is_empty() {
                self.plan(Some("set of bucket defaults".to_owned()), is_known, set);
            } else {
                self.outcome.warnings.push(format!(
                    "the bucket defaults are not restored, because they would also apply to the buckets that this \
                     cluster has. If they should, set them with `holdfast cluster defaults`: {}",
                    json!(defaults)
                ));
            }
        }
        for (user, quota) in &saved.user_quotas {
            let value = json!(quota.restored()).to_string().into();
            let create = client.create_setting_once([users::SETTING_PREFIX, user].concat(), value);
            let is_known = self.knows(users::SETTING_PREFIX, user);
            self.plan(Some(format!("quota of user {user}")), is_known, create);
        }
        for (name, role) in &saved.roles {
            let entry = role.as_ref().map(|_| format!("role {name}"));
            let create = roles::create_once(client, name, role.as_ref().map(|role| role.restored()));
            self.plan(entry, self.knows(roles::PREFIX, name), create);
        }
    }

    fn plan_keys(&mut self, identity: &ClusterIdentity) {
        let (backend, here) = (self.backend, self.here);
        let keys: BTreeMap<&str, &AccessKey> = here.keys.iter().map(|key| (key.id.as_str(), key)).collect();
        let (users, ids) = names_in_use(here, identity);
        for (id, saved) in &self.saved.keys {
            let known = keys.get(id.as_str());
            let is_known = known.is_some() || *id == identity.root_key_id;
            let Some(saved) = saved else {
                let mark = deleted_key(id);
                let create = async move { store_new_key(backend, &mark).await };
                self.plan(None, is_known || users.contains(id.as_str()), create);
                continue;
            };
            let has_other_secret = known.is_none_or(|key| key.state != KeyState::Deleted && key.secret != saved.secret);
            if is_known && has_other_secret {
                let warning = format!("the key {id} exists here, and keeps its own secret and rights");
                self.outcome.warnings.push(warning);
            }
            if let Some(name) = ambiguous_name(id, saved, &users, &ids).filter(|_| !is_known) {
                self.outcome.warnings.push(format!(
                    "the key {id} is not restored: {name} would name both a user and a key, and policies cannot tell \
                     them apart"
                ));
                continue;
            }
            let create = async move {
                if let Some(makers) = &saved.makers {
                    key_makers::store(&backend.client, id, makers).await?;
                }
                store_new_key(backend, &saved.restored(id)).await
            };
            self.plan(Some(format!("key {id}")), is_known, create);
        }
    }

    async fn plan_providers(&mut self) -> RequestResult<()> {
        let client = &self.backend.client;
        let existing = providers::all(client).await?;
        for (name, provider) in &self.saved.providers {
            let is_known = existing.contains_key(name) || self.knows(providers::DELETED_PREFIX, name);
            match provider {
                Some(it) => {
                    let create = providers::create(client, name, it.restored(), it.is_strict);
                    self.plan(Some(format!("provider {name}")), is_known, create);
                }
                None => self.plan(None, is_known, providers::mark_deleted(client, name)),
            }
        }
        Ok(())
    }

    fn plan_destinations(&mut self) {
        let (backend, operator, saved) = (self.backend, self.operator, self.saved);
        for (name, webhook) in &saved.webhooks {
            let (webhook, is_known) = (webhook.restored(), self.knows(webhooks::NAMES, name));
            if !is_known && let Err(why) = webhook.sender() {
                (self.outcome.warnings).push(format!("this node cannot use the webhook {name}: {why}"));
            }
            let set = async move { webhooks::set(backend, operator, name, &webhook).await };
            self.plan(Some(format!("webhook {name}")), is_known, set);
        }
        for (name, remote) in &saved.remotes {
            let set = remotes::set(backend, operator, name, remote.restored());
            self.plan(Some(format!("remote {name}")), self.knows(REMOTE_ADDRESSES, name), set);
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
    let users: BTreeSet<&str> = users.filter_map(Option::as_deref).collect();
    let ids: BTreeSet<&str> = (live().map(|key| &*key.id).chain([&*identity.root_key_id])).collect();
    (users, ids)
}

/// The name by which a restored key would get the rights of a user here, or those of another key.
pub(super) fn ambiguous_name<'a>(
    id: &'a str,
    key: &'a SavedKey,
    users: &BTreeSet<&str>,
    ids: &BTreeSet<&str>,
) -> Option<&'a str> {
    let as_user = key.user.as_deref().filter(|user| ids.contains(user));
    as_user.or_else(|| users.contains(id).then_some(id))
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

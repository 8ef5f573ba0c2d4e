//! The document in which a backup keeps users, groups, policies, access keys, quotas, roles, providers, webhooks,
//! remotes and the names of encryption keys. It has secrets, but none of the cluster's own.
//!
//! **Invariant**: archives store these types as JSON, so a change needs a new format number. The conversions name every
//! field of what the cluster stores, so that a new one does not compile until somebody has decided about it.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::sync::Arc;

use holdfast_core::types::bucket::{AccessKey, is_valid_key_id};
use holdfast_node::cluster::remotes::{REMOTE_SECRETS, Remote, RemoteAddress};
use holdfast_node::cluster::{CLUSTER_KEYS, NAMED_KEYS};
use holdfast_remote::is_remote_name;
use holdfast_s3::model::acl::ObjectOwnership;
use holdfast_s3::model::names::{check_policy_name, check_user_name};
use holdfast_s3::policy::past_view::PastView;
use holdfast_s3::policy::{AccessPolicy, PolicyHolder};
use holdfast_s3::sts::is_name;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::definition::SettingValues;
use super::format::{ClusterIdentity, FORMAT, invalid_document, parse_document};
use super::identities::{Fingerprints, IdentityRows, References, SavedIdentities, Stamps};
use super::saved_keys::SavedKey;
use crate::access::sts::roles::{self, StoredRole};
use crate::backend::ClusterDefaults;
use crate::backend::cluster_defaults::DEFAULTS_SETTING;
use crate::backend::oidc::parse_setting;
use crate::backend::oidc::providers::{self, ProviderConfig, StoredProvider};
use crate::buckets::ownership::DEFAULT_OWNERSHIP_SETTING;
use crate::encryption::keyring::{DEFAULT_KEY_SIGNED_ONLY, SIGNED_ONLY};
use crate::error::{BackendResult, RequestResult};
use crate::features::events::webhooks::{self, WEBHOOKS_SETTING, Webhook};
use crate::features::quotas::users::{self, UserQuota};
use crate::features::remotes::RemoteOptions;

/// A backup's access document. In its maps, `None` stands for a deleted item, which a restore marks as deleted too, so
/// that an older backup cannot bring it back (rule M9).
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedAccess {
    format: u64,
    pub(super) origin: ClusterIdentity,
    pub(super) keys: BTreeMap<String, Option<SavedKey>>,
    pub(super) user_quotas: BTreeMap<String, SavedQuota>,
    pub(super) roles: BTreeMap<String, Option<SavedRole>>,
    pub(super) providers: BTreeMap<String, Option<SavedProvider>>,
    pub(super) webhooks: BTreeMap<String, SavedWebhook>,
    pub(super) remotes: BTreeMap<String, SavedRemote>,
    pub(super) encryption_keys: BTreeMap<String, SavedEncryptionKey>,
    pub(super) default_key_serves_unsigned: bool,
    /// S3's name of the object ownership of new buckets.
    pub(super) default_object_ownership: Option<String>,
    /// The cluster's bucket defaults. Absent if all are off, so that release 0.3.0 can restore such a backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) bucket_defaults: Option<SavedDefaults>,
    /// Users, groups and policies. Release 0.3.0 refuses this field, so it cannot restore a user's key as a tenant's.
    #[serde(default, skip_serializing_if = "SavedIdentities::is_empty")]
    pub(super) identities: SavedIdentities,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedDefaults {
    cors_origins: Vec<String>,
    ignore_acl_headers: bool,
    drop_leading_slashes: bool,
    unsigned_writes_follow_policy: bool,
    ignore_read_events: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    admin_apis: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedQuota {
    bytes: Option<u64>,
    objects: Option<u64>,
    buckets: Option<u64>,
    default_buckets: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    keys: Option<u64>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedRole {
    /// The role's inline policy. Empty if the role has only named policies.
    pub(super) policy: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) policies: References,
    /// Who may assume the role. The trusts' random ids are not saved: temporary keys work only in their own cluster.
    pub(super) trusts: BTreeSet<String>,
    duration_s_max: u64,
    until_s: Option<u64>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedProvider {
    issuer: String,
    client_id: String,
    client_secret: Option<String>,
    groups_claim: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) groups_name_policies: bool,
    console: bool,
    scopes: Vec<String>,
    other_origins: Vec<String>,
    ca: Option<String>,
    trusted_clients: Vec<String>,
    keys: Option<String>,
    /// False for an identity provider that release 0.2.0 has set, which accepts other tokens than a strict one.
    pub(super) is_strict: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedWebhook {
    url: String,
    token: Option<String>,
    ca: Option<String>,
    backlog_max: Option<NonZeroU64>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedRemote {
    url: String,
    region: String,
    key_id: String,
    secret: String,
    ca: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    session_token: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    proxy: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    virtual_hosts: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    no_tags: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedEncryptionKey {
    pub(super) serves_unsigned: bool,
}

/// The settings under `prefix` that have a value, with the prefix stripped from their names.
fn under<'a>(values: &'a SettingValues, prefix: &'a str) -> impl Iterator<Item = (String, &'a Arc<str>)> {
    values
        .iter()
        .filter_map(move |(name, value)| Some((name.strip_prefix(prefix)?.to_owned(), value.as_ref()?)))
}

impl SavedAccess {
    pub(super) fn of(keys: Vec<AccessKey>, values: &SettingValues, origin: &ClusterIdentity) -> BackendResult<Self> {
        let value = |name: &str| values.get(name).and_then(Option::as_ref);
        let named_keys = under(values, NAMED_KEYS).map(|(name, salt)| {
            let serves_unsigned = !salt.starts_with(SIGNED_ONLY);
            (name, SavedEncryptionKey { serves_unsigned })
        });
        let all_webhooks = webhooks::parse(value(WEBHOOKS_SETTING))?.into_iter();
        let rows = IdentityRows::of(values)?;
        let mut saved = Self {
            format: FORMAT,
            origin: origin.clone(),
            keys: BTreeMap::new(),
            user_quotas: BTreeMap::new(),
            roles: BTreeMap::new(),
            providers: under(values, providers::DELETED_PREFIX)
                .map(|(name, _)| (name, None))
                .collect(),
            webhooks: all_webhooks
                .filter_map(|(name, webhook)| Some((name, SavedWebhook::of(webhook?))))
                .collect(),
            remotes: BTreeMap::new(),
            encryption_keys: named_keys.collect(),
            default_key_serves_unsigned: value(CLUSTER_KEYS).is_some() && value(DEFAULT_KEY_SIGNED_ONLY).is_none(),
            default_object_ownership: value(DEFAULT_OWNERSHIP_SETTING).map(ToString::to_string),
            bucket_defaults: None,
            identities: rows.saved(),
        };
        let (rights, mut key_stamps) = (Fingerprints::of(&saved.identities), Stamps::new());
        for key in keys {
            let (id, is_orphan) = (key.id.clone(), rows.is_orphan(&key));
            key_stamps.insert(id.clone(), key.stamp());
            saved
                .keys
                .insert(id, SavedKey::of(key, values, &rights).filter(|_| !is_orphan));
        }
        if let Some(text) = value(DEFAULTS_SETTING) {
            saved.bucket_defaults = Some(SavedDefaults::of(ClusterDefaults::decode(Some(text))?));
        }
        for (user, text) in under(values, users::SETTING_PREFIX) {
            saved.user_quotas.insert(user, SavedQuota::of(parse_setting(text)?));
        }
        for (name, text) in under(values, roles::PREFIX) {
            let role: Option<StoredRole> = parse_setting(text)?;
            saved
                .roles
                .insert(name, role.map(|role| SavedRole::of(role, &rows, &key_stamps)));
        }
        // A provider that was set again after its deletion replaces the mark of that deletion.
        for (name, provider) in providers::parse(value(providers::SETTING))? {
            saved.providers.insert(name, Some(SavedProvider::of(provider)));
        }
        for (name, text) in under(values, REMOTE_SECRETS) {
            saved.remotes.insert(name, SavedRemote::of(Remote::decode(text)?));
        }
        Ok(saved)
    }

    pub(super) fn parse(document: Value) -> RequestResult<Self> {
        let saved: Self = parse_document(document)?;
        saved.check_names().map_err(invalid_document)?;
        Ok(saved)
    }

    fn check_names(&self) -> Result<(), String> {
        let keys = self.keys.iter();
        // Rejects a key whose user is not in the backup, because it would be restored as an unrestricted tenant's key.
        let lacks_user = |key: &SavedKey| {
            let user = key.user.as_ref().and_then(|user| self.identities.users.get(user));
            key.user_rights.is_some() && user.is_none()
        };
        let is_wrong = |key: &SavedKey| key.is_wrong() || lacks_user(key);
        let mut wrong_keys = keys.filter(|(id, key)| !is_valid_key_id(id) || key.as_ref().is_some_and(is_wrong));
        let mut of_roles = self.roles.values().flatten().flat_map(|role| role.policies.keys());
        let names = (self.roles.keys().chain(self.providers.keys()))
            .chain(self.webhooks.keys())
            .chain(self.encryption_keys.keys());
        let wrong = [
            wrong_keys.next().map(|(id, _)| id),
            names.into_iter().find(|name| !is_name(name)),
            self.user_quotas.keys().find(|user| check_user_name(user).is_err()),
            self.identities.wrong_name(),
            of_roles.find(|name| check_policy_name(name).is_err()),
            self.remotes.keys().find(|name| !is_remote_name(name)),
            (self.default_object_ownership.as_ref()).filter(|name| ObjectOwnership::from_name(name).is_err()),
        ];
        let wrong = wrong.into_iter().flatten().next();
        wrong.map_or(Ok(()), |name| Err(format!("no cluster can have stored {name:?} so")))
    }

    /// Refuses a policy that this release cannot parse, because every request of its holder would fail.
    pub(super) fn check_policies(&self) -> RequestResult<()> {
        let of_keys = self.keys.values().flatten();
        let is_policy = |boundary: &&String| PastView::stored(boundary).is_none();
        let of_keys = of_keys.flat_map(|key| key.policy.iter().chain(key.boundary.iter().filter(is_policy)));
        let roles = self.roles.values().flatten();
        let with_text = roles.filter(|role| !role.policy.is_empty() || role.policies.is_empty());
        for policy in of_keys.chain(with_text.map(|role| &role.policy)) {
            AccessPolicy::stored(policy, PolicyHolder::AccessKey).map_err(|error| invalid_document(error.message))?;
        }
        self.identities.check_policies()
    }
}

impl SavedDefaults {
    fn of(defaults: ClusterDefaults) -> Self {
        let ClusterDefaults {
            cors_origins,
            ignore_acl_headers,
            drop_leading_slashes,
            unsigned_writes_follow_policy,
            ignore_read_events,
            admin_apis,
        } = defaults;
        Self {
            cors_origins,
            ignore_acl_headers,
            drop_leading_slashes,
            unsigned_writes_follow_policy,
            ignore_read_events,
            admin_apis,
        }
    }

    pub(super) fn restored(&self) -> ClusterDefaults {
        ClusterDefaults {
            cors_origins: self.cors_origins.clone(),
            ignore_acl_headers: self.ignore_acl_headers,
            drop_leading_slashes: self.drop_leading_slashes,
            unsigned_writes_follow_policy: self.unsigned_writes_follow_policy,
            ignore_read_events: self.ignore_read_events,
            admin_apis: self.admin_apis,
        }
    }
}

impl SavedQuota {
    const fn of(quota: UserQuota) -> Self {
        let UserQuota {
            bytes,
            objects,
            buckets,
            default_buckets,
            keys,
        } = quota;
        Self {
            bytes,
            objects,
            buckets,
            default_buckets,
            keys,
        }
    }

    pub(super) const fn restored(&self) -> UserQuota {
        UserQuota {
            bytes: self.bytes,
            objects: self.objects,
            buckets: self.buckets,
            default_buckets: self.default_buckets,
            keys: self.keys,
        }
    }
}

impl SavedRole {
    /// Saves a role without its ended trusts, which a restored user or key of the same name would get (rule I4).
    fn of(role: StoredRole, rows: &IdentityRows, key_stamps: &Stamps) -> Self {
        let StoredRole {
            policy,
            policies,
            trusted,
            trusted_lives,
            duration_s_max,
            until_s,
        } = role;
        let still_holds = |who: &String| {
            let life = match who.split_once(':') {
                Some(("user", name)) => rows.user_stamp(name),
                Some(("key", id)) => Some(key_stamps.get(id).copied().unwrap_or(0)),
                _ => Some(0),
            };
            life == Some(trusted_lives.get(who).copied().unwrap_or(0))
        };
        Self {
            policy,
            policies: rows.policy_references(&policies),
            trusts: trusted.into_keys().filter(still_holds).collect(),
            duration_s_max,
            until_s,
        }
    }

    /// The role to store. `users` maps the backup's users that have a registry row to their incarnations here.
    pub(super) fn restored(&self, policies: Stamps, users: &Stamps) -> StoredRole {
        let later_life = |who: &String| {
            let stamp = *users.get(who.strip_prefix("user:")?)?;
            (stamp != 0).then(|| (who.clone(), stamp))
        };
        StoredRole {
            policy: self.policy.clone(),
            policies,
            trusted: self.trusts.iter().map(|who| (who.clone(), String::new())).collect(),
            trusted_lives: self.trusts.iter().filter_map(later_life).collect(),
            duration_s_max: self.duration_s_max,
            until_s: self.until_s,
        }
    }
}

impl SavedProvider {
    fn of(provider: StoredProvider) -> Self {
        let is_strict = provider.is_strict();
        let StoredProvider { config, stamp: _ } = provider;
        let ProviderConfig {
            issuer,
            client_id,
            client_secret,
            groups_claim,
            groups_name_policies,
            console,
            scopes,
            other_origins,
            ca,
            trusted_clients,
            keys,
        } = config;
        Self {
            issuer,
            client_id,
            client_secret,
            groups_claim,
            groups_name_policies,
            console,
            scopes,
            other_origins,
            ca,
            trusted_clients,
            keys,
            is_strict,
        }
    }

    pub(super) fn takes_tokens_of(&self, other: &ProviderConfig) -> bool {
        self.issuer == other.issuer && self.client_id == other.client_id
    }

    pub(super) fn restored(&self) -> ProviderConfig {
        ProviderConfig {
            issuer: self.issuer.clone(),
            client_id: self.client_id.clone(),
            client_secret: self.client_secret.clone(),
            groups_claim: self.groups_claim.clone(),
            groups_name_policies: self.groups_name_policies,
            console: self.console,
            scopes: self.scopes.clone(),
            other_origins: self.other_origins.clone(),
            ca: self.ca.clone(),
            trusted_clients: self.trusted_clients.clone(),
            keys: self.keys.clone(),
        }
    }
}

impl SavedWebhook {
    fn of(webhook: Webhook) -> Self {
        let Webhook {
            url,
            token,
            ca,
            backlog_max,
        } = webhook;
        Self {
            url,
            token,
            ca,
            backlog_max,
        }
    }

    pub(super) fn restored(&self) -> Webhook {
        Webhook {
            url: self.url.clone(),
            token: self.token.clone(),
            ca: self.ca.clone(),
            backlog_max: self.backlog_max,
        }
    }
}

impl SavedRemote {
    fn of(
        Remote {
            address,
            secret,
            session_token,
        }: Remote,
    ) -> Self {
        let RemoteAddress {
            url,
            region,
            key_id,
            ca,
            options:
                RemoteOptions {
                    virtual_hosts,
                    no_tags,
                    proxy,
                },
        } = address;
        Self {
            url,
            region,
            key_id,
            secret,
            ca,
            session_token,
            proxy,
            virtual_hosts,
            no_tags,
        }
    }

    pub(super) fn restored(&self) -> Remote {
        Remote {
            address: RemoteAddress {
                url: self.url.clone(),
                region: self.region.clone(),
                key_id: self.key_id.clone(),
                ca: self.ca.clone(),
                options: RemoteOptions {
                    virtual_hosts: self.virtual_hosts,
                    no_tags: self.no_tags,
                    proxy: self.proxy.clone(),
                },
            },
            secret: self.secret.clone(),
            session_token: self.session_token.clone(),
        }
    }
}

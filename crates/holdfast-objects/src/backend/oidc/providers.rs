//! The OpenID Connect providers that the cluster trusts. All are in one setting, because anonymous requests cause
//! lookups, and must not choose which rows are read.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_core::registry::SETTING_BYTES_MAX;
use holdfast_core::wire::request::ReadFault;
use holdfast_node::cluster::ClusterClient;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{new_stamp, parse_setting};
use crate::backend::Backend;
use crate::error::{RequestError, RequestResult};
use crate::server::Operator;

pub(crate) const SETTING: &str = "oidc/providers";
/// The prefix of the settings that mark providers as deleted, so that no restore brings one back (rule M9).
pub(crate) const DELETED_PREFIX: &str = "oidc/deleted/";
/// Prefixes the random id of an identity provider set since release 0.3.0, whose tokens are checked strictly. It is no
/// field, because older servers refuse all providers if one has a field that they do not know.
const STRICT: &str = "s";

/// The configuration of an OpenID Connect provider.
#[derive(Serialize, Deserialize, Clone, Default, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct ProviderConfig {
    /// The provider's URL, exactly as in the claim `iss`. It must be https, except on loopback.
    pub issuer: String,
    /// Holdfast's client id at the provider, which tokens must have in the claim `aud` or `azp`.
    pub client_id: String,
    /// The client secret for the console's sign-in, if the provider requires one. It is never returned.
    pub client_secret: Option<String>,
    /// The claim that lists groups, with dots for nested objects. Default: `groups`.
    pub groups_claim: Option<String>,
    /// Whether each group in a token gives the named policy of the same name, if there is one
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub groups_name_policies: bool,
    /// Whether the console offers signing in with this provider.
    #[serde(default)]
    pub console: bool,
    /// The scopes that the console requests in addition to `openid`. Default: `profile` and `email`.
    #[serde(default)]
    pub scopes: Vec<String>,
    /// Origins other than the issuer's at which the provider may have its keys and its token endpoint.
    #[serde(default)]
    pub other_origins: Vec<String>,
    /// CA certificates in PEM that are trusted for this provider instead of the system's.
    pub ca: Option<String>,
    /// Other applications whose tokens are accepted, if they have `client_id` in the claim `aud`
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trusted_clients: Vec<String>,
    /// The provider's public keys, as the JSON text of a JWK Set. With them, the provider is never contacted
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredProvider {
    pub config: ProviderConfig,
    pub stamp: String,
}

impl StoredProvider {
    /// Whether the provider's tokens get the strict checks. One set by release 0.2.0 keeps that release's checks.
    pub fn is_strict(&self) -> bool {
        self.stamp.starts_with(STRICT)
    }
}

type ProvidersByName = BTreeMap<String, StoredProvider>;

pub async fn all(client: &ClusterClient) -> Result<ProvidersByName, ReadFault> {
    parse(client.setting(SETTING).await?.as_ref())
}

/// Creates, replaces or deletes a provider.
pub async fn set(backend: &Backend, _: Operator, name: &str, config: Option<&ProviderConfig>) -> RequestResult<()> {
    if config.is_none() {
        mark_deleted(&backend.client, name).await?;
    }
    let stamp = [STRICT, &new_stamp()].concat();
    change(&backend.client, |all| with_change(all, name, config, &stamp)).await
}

/// Restores an OpenID Connect provider from a backup, unless a provider has this name.
pub(crate) async fn create(
    client: &ClusterClient,
    name: &str,
    config: ProviderConfig,
    is_strict: bool,
) -> RequestResult<()> {
    let stamp = [if is_strict { STRICT } else { "" }, &new_stamp()].concat();
    change(client, |all| {
        if all.contains_key(name) {
            return Ok(json!(all).to_string().into());
        }
        with_change(all, name, Some(&config), &stamp)
    })
    .await
}

pub(crate) async fn mark_deleted(client: &ClusterClient, name: &str) -> RequestResult<()> {
    let setting = [DELETED_PREFIX, name].concat();
    Ok(client.create_setting_once(setting, "true".into()).await?)
}

async fn change(
    client: &ClusterClient,
    edit: impl Fn(ProvidersByName) -> RequestResult<Arc<str>> + Sync,
) -> RequestResult<()> {
    let changed = |stored: Option<&Arc<str>>| edit(parse(stored)?);
    let stored = client
        .change_setting(SETTING, |stored| changed(stored).ok().or_else(|| stored.cloned()))
        .await?;
    // The closure above cannot return its error, so the change is evaluated again to get it.
    changed(stored.as_ref()).map(drop)
}

pub(crate) fn parse(text: Option<&Arc<str>>) -> Result<ProvidersByName, ReadFault> {
    parse_setting(text.map_or("{}", |text| text))
}

fn with_change(
    mut all: ProvidersByName,
    name: &str,
    new: Option<&ProviderConfig>,
    stamp: &str,
) -> RequestResult<Arc<str>> {
    let old = all.remove(name);
    if let Some(config) = new.cloned() {
        let takes_the_same_tokens =
            |other: &StoredProvider| other.config.issuer == config.issuer && other.config.client_id == config.client_id;
        if all.values().any(takes_the_same_tokens) {
            return Err(RequestError::bad_request(
                "another provider has this issuer and client id",
                "change that one",
            ));
        }
        // Existing temporary keys stay valid only if the new configuration would issue them, too.
        let old = old.filter(|old| {
            let mut trusted_before = old.config.trusted_clients.iter();
            old.is_strict()
                && takes_the_same_tokens(old)
                && old.config.groups_claim == config.groups_claim
                && (config.groups_name_policies || !old.config.groups_name_policies)
                && trusted_before.all(|client| config.trusted_clients.contains(client))
        });
        let stamp = old.map_or_else(|| stamp.to_owned(), |old| old.stamp);
        all.insert(name.to_owned(), StoredProvider { config, stamp });
    }
    let text = json!(all).to_string();
    if text.len() > SETTING_BYTES_MAX {
        return Err(RequestError::bad_request(
            "all providers together may take 30 KiB",
            "give only the certificate of the provider's authority, not a whole bundle",
        ));
    }
    Ok(text.into())
}

//! Lists and replaces the secrets of the cluster (docs/operate/secrets.md).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_core::wire::request::{StateChange, WriteError, WriteFault};
use holdfast_node::cluster::ClusterClient;
use holdfast_node::cluster::secrets::TOKEN_KEY;
use holdfast_s3::admin::secret_names::{
    ADMIN_TOKEN, CERTIFICATES, CLUSTER_SECRET, GATEWAY_TOKEN, JOIN_SECRET, ROOT_KEY,
};
use http::StatusCode;
use tracing::warn;

use super::shared_keys;
use crate::access::authentication::key_secret_name;
use crate::access::keys::{edit_stored_key, new_secret};
use crate::access::link_keys::SHARE_LINKS;
use crate::backend::Backend;
use crate::encryption::key_report::{KeyReplacement, MemberKeys};
use crate::encryption::keyring::MASTER_KEY;
use crate::error::{RequestError, RequestResult};
use crate::features::FeatureState;
use crate::server::Operator;

const KEEP_OLD_S_MAX: u64 = 7 * 24 * 3600;

/// People who replace the keys of the nodes expect that to lock a stranger's node out.
const JOIN_SECRET_STAYS: &str = "the secret in --cluster-secret-file, which is called join-secret, stays valid: a node that \
                                 has it can still ask for the place of a dead member. If it has leaked, write a new \
                                 random secret into that file on every node";

/// Each secret of the cluster, and what it is for.
const SECRETS: &[(&str, &str)] = &[
    (ROOT_KEY, "the secret of the root access key"),
    (ADMIN_TOKEN, "operates the cluster over REST and gRPC"),
    (GATEWAY_TOKEN, "admits gateways"),
    (SHARE_LINKS, "signs share links"),
    (TOKEN_KEY, "signs sessions, grants, share links and temporary keys"),
    (
        CLUSTER_SECRET,
        "seals gossip and context tokens; made by the cluster, and not the one in --cluster-secret-file",
    ),
    (CERTIFICATES, "the authority, and the keys of nodes and gateways"),
    (MASTER_KEY, "wraps the keys of encrypted objects"),
];

/// Describes one of the cluster's secrets, without its value.
pub struct SecretInfo {
    pub name: String,
    /// A description of the cluster secret's purpose.
    pub about: String,
    pub replaced_ms: Option<u64>,
    /// The current step of the secret's replacement, if one is under way.
    pub progress: Option<&'static str>,
}

/// An operator's request to replace a secret.
pub struct SecretChange {
    /// A secret of the cluster, or the id of an access key other than the root key.
    pub name: String,
    /// The secret's new value. `None` draws a random one.
    pub value: Option<String>,
    /// How long the old gateway token stays valid.
    pub keep_old_s: u64,
    pub of_master_key: KeyReplacement,
}

pub struct ReplacedSecret {
    /// The secret's new value, or `None` for a secret that only the cluster itself uses.
    pub value: Option<String>,
    /// The id of the access key whose secret was replaced, unless that is the root key.
    pub access_key_id: Option<String>,
    pub warning: Option<&'static str>,
}

/// The secrets of the cluster, and the access keys whose secret was replaced.
pub async fn list(backend: &Backend, _: Operator) -> RequestResult<Vec<SecretInfo>> {
    backend.require_node("secrets")?;
    let node = backend.running_node();
    let keyring = node.map(|node| node.keyring().borrow().clone());
    let replaced = BTreeMap::from_iter(backend.client.replacements().await?);
    let place = backend.keyring.place().await?;
    let of_cluster = SECRETS.iter().map(|&(name, about)| {
        let (replaced_ms, progress) = match keyring.as_ref().zip(shared_keys::named(name)) {
            Some((keyring, key)) => (keyring.replaced_ms(key), shared_keys::progress(keyring, key)),
            None => (replaced.get(name).copied(), None),
        };
        SecretInfo {
            name: name.to_owned(),
            about: if name == MASTER_KEY {
                format!("{about}; {place}")
            } else {
                about.to_owned()
            },
            replaced_ms,
            progress,
        }
    });
    let registry = backend.client.registry();
    let of_keys = registry.access_keys().filter_map(|key| {
        let replaced_ms = *replaced.get(&key_secret_name(&key.id))?;
        // If the key's id is reused, a replacement from before the key's creation belongs to the earlier key.
        (key.stamp() == 0 || replaced_ms >= key.created_ms).then(|| SecretInfo {
            replaced_ms: Some(replaced_ms),
            name: key.id.clone(),
            progress: None,
            about: format!("the secret of the access key {}", key.name),
        })
    });
    Ok(of_cluster.chain(of_keys).collect())
}

/// The certificates of the cluster's authority, in PEM. A node without a network has none.
pub fn authority(backend: &Backend, _: Operator) -> RequestResult<String> {
    backend.require_node("secrets")?;
    let pem = backend
        .running_node()
        .map(|node| node.keyring().borrow().authorities_pem());
    Ok(pem.unwrap_or_default())
}

/// Replaces a secret. `by` names the client.
pub async fn replace(
    backend: &Arc<Backend>,
    _: Operator,
    change: SecretChange,
    by: String,
    members: MemberKeys,
) -> RequestResult<ReplacedSecret> {
    let backend = Arc::clone(backend);
    // Replace the secret in a task of its own, so that its steps do not stop halfway when the client disconnects.
    let replacing = tokio::spawn(async move {
        let secret = change.name.clone();
        let replaced = replace_named(&backend, change, members).await?;
        warn!(secret, by, "a secret was replaced");
        Ok(replaced)
    });
    let (state, fault) = (StateChange::Unknown, WriteFault::Overloaded);
    replacing.await.map_err(|_| unfinished(WriteError { state, fault }))?
}

async fn replace_named(backend: &Backend, change: SecretChange, members: MemberKeys) -> RequestResult<ReplacedSecret> {
    let (name, keep_old_s, of_master_key) = (change.name.as_str(), change.keep_old_s, change.of_master_key);
    let (client, secret) = (&backend.client, chosen_or_drawn(name, change.value)?);
    if keep_old_s > KEEP_OLD_S_MAX || (keep_old_s > 0 && name != GATEWAY_TOKEN) {
        return Err(RequestError::bad_request(
            "only the gateway token can be kept after its replacement, and for seven days at most",
            "ask for a shorter time, or for none",
        ));
    }
    if name != MASTER_KEY && (of_master_key.gives_up || of_master_key.skips_down) {
        return Err(RequestError::bad_request(
            "only the master key can be given up, or be replaced without the nodes that are down",
            "omit that option",
        ));
    }
    if of_master_key.to_file && (name != MASTER_KEY || of_master_key.gives_up) {
        return Err(RequestError::bad_request(
            "only a master key that is not given up can move to a file",
            "omit that option",
        ));
    }
    let (mut access_key_id, mut warning) = (None, None);
    let value = match name {
        ROOT_KEY => {
            client.replace_root_secret(&secret).await.map_err(unfinished)?;

            Some(secret)
        }
        ADMIN_TOKEN => {
            client.replace_admin_token(&secret).await.map_err(unfinished)?;
            Some(secret)
        }
        GATEWAY_TOKEN => {
            backend.require_node("secrets")?;
            let node = backend.running_node();
            let node =
                node.ok_or_else(|| RequestError::not_implemented("a gateway token on a node without a network"))?;
            let token = node.replace_gateway_token(Duration::from_secs(keep_old_s)).await;
            Some(token.map_err(unfinished)?.to_string())
        }
        MASTER_KEY => {
            warning = replace_master_key(backend, of_master_key, members).await?;
            None
        }
        SHARE_LINKS => client.note_replaced(name).await.map(|()| None)?,
        TOKEN_KEY => client.replace_token_key().await.map(|()| None).map_err(unfinished)?,
        id => {
            if let Some(key) = shared_keys::named(id) {
                backend.require_node("secrets")?;
                let node = backend.running_node();
                let node =
                    node.ok_or_else(|| RequestError::not_implemented("shared keys on a node without a network"))?;
                warning = Some(JOIN_SECRET_STAYS);
                shared_keys::replace(node, key).await.map(|()| None)?
            } else {
                let key = edit_stored_key(client, id, |key| key.secret.clone_from(&secret)).await?;
                access_key_id = Some(key.ok_or_else(|| no_such_secret(id))?.id);
                end_sessions(client, id).await?;
                Some(secret)
            }
        }
    };
    Ok(ReplacedSecret {
        value,
        access_key_id,
        warning,
    })
}

/// Ends the sessions, links and temporary keys of an access key. Call it once the key's old secret is refused.
pub(super) async fn end_sessions(client: &ClusterClient, id: &str) -> RequestResult<()> {
    client.note_replaced(&key_secret_name(id)).await.map_err(unfinished)
}

/// Returns a warning if the key file has no new key. That is no error, because it may be the retry of a replacement.
async fn replace_master_key(
    backend: &Backend,
    replacement: KeyReplacement,
    members: MemberKeys,
) -> RequestResult<Option<&'static str>> {
    let (keyring, mut warning) = (&backend.keyring, None);
    if keyring.has_vault() && !replacement.to_file {
        keyring.replace_in_vault(replacement, &members).await?;
    } else {
        // Read this node's master keys before the members report theirs, so that a change of the key file is noticed.
        let own = keyring.report();
        if replacement.to_file && own.first.is_none() {
            return Err(keyring.missing_file().await);
        }
        if replacement.gives_up {
            keyring.require_key_outside_vault().await?;
        }
        let members = members().await;
        let members = Vec::from_iter(members.iter().map(|(member, report)| (member, report.clone())));
        replacement.check(&own, &members)?;
        keyring
            .replace_master_key(own.first.as_deref(), replacement.gives_up)
            .await?;
        // Unwrap the new setting now, so that this node keeps the keys even if the file is lost before its next poll.
        keyring.report();
        warning = (own.first.is_some() && !own.is_new).then_some(
            "the master key is the same as before, because the first line of --master-key-file was already in use; \
             to change it, put a new key there on every server, and run this again",
        );
    }
    if replacement.gives_up {
        warn!("the lost master key was given up: the objects that it protected can never be read");
        // Start an audit of lost objects, so that the status and `repair --lost` show those under the abandoned key.
        let lost = FeatureState::of(backend).lost.clone();
        tokio::spawn(async move { lost.audit(None, &[]).await });
    }
    Ok(warning)
}

fn chosen_or_drawn(name: &str, chosen: Option<String>) -> RequestResult<String> {
    let Some(value) = chosen else { return Ok(new_secret()) };
    if ![ROOT_KEY, ADMIN_TOKEN].contains(&name) && SECRETS.iter().any(|(known, _)| *known == name) {
        return Err(RequestError::bad_request(
            format!("the cluster draws the value of {name} itself"),
            "give no value",
        ));
    }
    if !(16..=128).contains(&value.len()) || !value.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(RequestError::bad_request(
            "a secret needs 16 to 128 ASCII characters, and no spaces",
            "make one with `openssl rand -hex 20`, or give no value",
        ));
    }
    Ok(value)
}

fn no_such_secret(name: &str) -> RequestError {
    // This comes after the search for an access key, because a key may have this id.
    if name == JOIN_SECRET {
        return RequestError::bad_request(
            "the cluster cannot replace join-secret, because each node reads it from its --cluster-secret-file",
            "write the same new secret, such as the output of `openssl rand -hex 32`, into that file on every node; \
             no restart is needed",
        );
    }
    RequestError::refused(
        StatusCode::NOT_FOUND,
        "no_such_key",
        format!("{name} is neither a secret nor the id of an access key"),
        "see `holdfast secret list` and `holdfast key list`",
    )
}

/// The error for a failed step of a secret's replacement, whose earlier steps may already have changed the secret.
fn unfinished(error: WriteError) -> RequestError {
    RequestError::from(error).unfinished("replace the secret again when a majority of the nodes is up and upgraded")
}

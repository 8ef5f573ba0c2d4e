//! The root key and the admin token, and the files in which operators find them.
//!
//! The founder takes the root key from its settings or makes one, and gives it to every member. The
//! admin token, unless set, is derived from the cluster's secret, so that all members accept the
//! same one. A value from `holdfast secret replace` goes before all of these.

use std::convert::Infallible;

use holdfast_node::cluster::RootKey;
use holdfast_node::cluster::secrets::{ADMIN_TOKEN_SETTING, ROOT_KEY_SETTING};
use holdfast_node::gateway::GatewayToken;
use holdfast_node::identity::NodeIdentity;
use holdfast_node::runtime::RunningNode;
use holdfast_objects::encryption::MasterKey;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::root_key_file;
use holdfast_terminal::random_text::random_text;
use tracing::{error, warn};

use crate::config::ServerConfig;
use crate::server::GATEWAY_TOKEN_FILE;
use crate::server::data_dir::DataDir;
use crate::server::master_key::keep_wrapped_keys;

/// The characters of AWS access key ids.
const KEY_ALPHABET: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
const SECRET_ALPHABET: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";

/// The root key for a cluster that this node founds.
pub fn root_key(config: &ServerConfig) -> Result<RootKey, Failure> {
    match &config.root_key {
        Some(key) => Ok(key.clone()),
        None => Ok(RootKey {
            id: format!("HFROOT{}", random_text(14, KEY_ALPHABET)?),
            secret: random_text(40, SECRET_ALPHABET)?,
        }),
    }
}

pub fn admin_token(config: &ServerConfig, identity: &NodeIdentity) -> String {
    if let Some(token) = &config.admin_token {
        return token.clone();
    }
    let derived = identity.secret.derive("admin token");
    derived.iter().take(20).map(|byte| format!("{byte:02x}")).collect()
}

/// Writes the files with the root key and the tokens now. The future rewrites them whenever a secret is replaced.
pub fn keep_files_current(
    config: &ServerConfig,
    data_dir: &DataDir,
    node: &RunningNode,
) -> Result<impl Future<Output = Infallible>, Failure> {
    // Also watches the keyring, because the gateway token names the cluster's authority.
    let (mut changes, mut keyring) = (node.registry_changes(), node.keyring());
    let (mut last, mut written) = (None, None);
    let mut update = move || {
        let current = current(config, node);
        // Only the first worker warns of unused secrets, because all workers of a machine have the same settings.
        if last.as_ref() != Some(&current) && config.worker.as_ref().is_none_or(|position| position.index == 0) {
            warn_of_unused(config, &current.0, &current.1);
        }
        let (root, token) = last.insert(current);
        let (gateway_token, registry) = (node.gateway_token(), node.client().registry());
        let wrapped_keys = MasterKey::wrapped_in(&registry).map(str::to_owned);
        let contents = Some((
            root.clone(),
            token.clone(),
            gateway_token.map(|it| it.to_string()),
            wrapped_keys,
        ));
        // The registry changes every hour, and reading the files again could wake a sleeping disk (rule K8).
        if written != contents {
            written = None;
            write_files(data_dir, root, token, gateway_token)?;
            keep_wrapped_keys(data_dir, &registry)?;
            written = contents;
        }
        Ok::<_, Failure>(())
    };
    update()?;
    Ok(async move {
        while tokio::select! {
            changed = changes.changed() => changed.is_ok(),
            changed = keyring.changed() => changed.is_ok(),
        } {
            if let Err(failure) = update() {
                error!(
                    advice = failure.advice,
                    "a file keeps a replaced secret: {}", failure.what
                );
            }
        }
        std::future::pending().await
    })
}

/// The root key and the admin token, by this node's copy of the registry.
pub fn current(config: &ServerConfig, node: &RunningNode) -> (RootKey, String) {
    let registry = node.client().registry();
    let replaced = |name: &str| registry.setting(name).map(ToString::to_string);
    let RootKey { id, secret } = node.cluster().root.clone();
    let secret = replaced(ROOT_KEY_SETTING).unwrap_or(secret);
    let token = replaced(ADMIN_TOKEN_SETTING).unwrap_or_else(|| admin_token(config, node.identity()));
    (RootKey { id, secret }, token)
}

fn warn_of_unused(config: &ServerConfig, root: &RootKey, token: &str) {
    if config.root_key.as_ref().is_some_and(|configured| configured != root) {
        warn!(
            root_key = root.id,
            "the cluster keeps the root key with which it was founded, or the one that replaced it; the configured root \
             key is not used. The file root-key in the data directory has the current one"
        );
    }
    if config
        .admin_token
        .as_ref()
        .is_some_and(|configured| configured != token)
    {
        warn!(
            "the admin token was replaced, so the configured one is refused: remove it from the settings. The file \
             admin-token in the data directory has the current one"
        );
    }
}

/// Writes the root key, the admin token and the gateway token into the data directory.
fn write_files(
    data_dir: &DataDir,
    root: &RootKey,
    admin_token: &str,
    gateway_token: Option<GatewayToken>,
) -> Result<(), Failure> {
    write_if_changed(data_dir, "root-key", &root_key_file::text(&root.id, &root.secret))?;
    if let Some(gateway_token) = gateway_token {
        write_if_changed(data_dir, GATEWAY_TOKEN_FILE, &format!("{gateway_token}\n"))?;
    }
    write_if_changed(data_dir, "admin-token", &format!("{admin_token}\n"))
}

/// Writes a secret's file only if its content differs, so that an ordinary start writes nothing.
fn write_if_changed(data_dir: &DataDir, name: &str, text: &str) -> Result<(), Failure> {
    if std::fs::read_to_string(data_dir.path().join(name)).is_ok_and(|held| held == text) {
        return Ok(());
    }
    data_dir.write_secret(name, text)
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::ids::ClusterId;
    use holdfast_node::founding::JoinToken;

    use super::*;

    /// The next start refused the data directory, because it did not know the file of the gateway
    /// token.
    #[test]
    fn the_next_start_accepts_the_files_with_keys_and_tokens() {
        let dir = std::env::temp_dir().join(format!("holdfast-secrets-{}", std::process::id()));
        let gateway_token = GatewayToken(JoinToken::new(ClusterId(1), [2; 32], [3; 16]));
        let root = RootKey {
            id: "ROOT".into(),
            secret: "secret".into(),
        };
        for _ in 0..2 {
            let data_dir = DataDir::open(&dir).expect("it can be used");
            write_files(&data_dir, &root, "token", Some(gateway_token)).expect("written");
        }
        for name in ["root-key", "admin-token", GATEWAY_TOKEN_FILE] {
            assert!(dir.join(name).exists(), "{name}");
        }
        std::fs::remove_dir_all(&dir).expect("removed");
    }
}

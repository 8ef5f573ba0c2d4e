//! Lets `--check` try the master key file and Vault, although it cannot open the store of a running node.
//!
//! A node keeps a copy of the wrapped cluster keys in a file. The copy is no secret: the store beside it
//! has the same text.

use std::path::Path;

use holdfast_core::registry::Registry;
use holdfast_objects::encryption::MasterKey;
use holdfast_objects::encryption::vault::{VaultFault, vault_label};
use holdfast_terminal::failure::Failure;

use crate::config::ServerConfig;
use crate::server::data_dir::{DataDir, is_in_use};
use crate::server::preflight::Preflight;

pub const WRAPPED_KEYS_FILE: &str = "wrapped-keys";

/// Updates the file `wrapped-keys` from the registry, or removes it if the registry has no wrapped keys.
pub fn keep_wrapped_keys(data_dir: &DataDir, registry: &Registry) -> Result<(), Failure> {
    let kept = kept_in(data_dir.path());
    match MasterKey::wrapped_in(registry) {
        wrapped if wrapped == kept.as_deref() => Ok(()),
        Some(wrapped) => data_dir.write_secret(WRAPPED_KEYS_FILE, wrapped),
        None => data_dir.remove(WRAPPED_KEYS_FILE),
    }
}

fn kept_in(data: &Path) -> Option<String> {
    std::fs::read_to_string(data.join(WRAPPED_KEYS_FILE)).ok()
}

/// Whether Vault wrapped the master key when the node in this directory last ran.
pub fn was_in_vault(data: &Path) -> bool {
    kept_in(data).as_deref().and_then(vault_label).is_some()
}

/// Asks Vault for the master key of the member in `data`, or else to wrap a new one. An outage is only a warning, so
/// that a script that checks before each start does not keep the node down.
pub async fn try_vault(config: &ServerConfig, data: Option<&Path>, found: &mut Preflight) {
    let Some(vault) = &config.vault else { return };
    let kept = data.and_then(kept_in);
    let label = kept.as_deref().and_then(vault_label);
    let Err(error) = vault.try_out(label).await else { return };
    // A stopped node may have missed a replacement, after which Vault rightly rejects the former key.
    let may_be_outdated = matches!(error.fault, VaultFault::KeyRejected | VaultFault::KeyRetired)
        && label.is_some()
        && !data.is_some_and(is_in_use);
    if may_be_outdated {
        found.warnings.push(format!(
            "{error}. This node's file {WRAPPED_KEYS_FILE} may be outdated: if the master key was replaced while the \
             node was down, it learns the new one at its start. Otherwise check --vault-key and --vault-mount, and see \
             `holdfast cluster status`"
        ));
    } else if error.fault.is_refusal() {
        found
            .errors
            .push(Failure::usage(error.to_string(), error.fault.advice()));
    } else {
        found.warnings.push(format!("{error}: {}", error.fault.advice()));
    }
}

/// Fails if the node would start without the master key that the cluster had when it last ran.
pub fn check(config: &ServerConfig) -> Result<(), Failure> {
    let Some(wrapped) = kept_in(&config.data) else {
        return Ok(());
    };
    if vault_label(&wrapped).is_some() {
        return config.vault.as_ref().map(|_| ()).ok_or_else(|| {
            Failure::usage(
                "Vault wraps the cluster's master key, and --master-key-vault is not set, so encrypted objects could \
                 not be read",
                "give this node the settings for Vault that the others have",
            )
        });
    }
    let given = config.provisioning.encryption_key.as_ref();
    if given
        .and_then(|(_, key)| MasterKey::parse(key))
        .is_some_and(|key| key.opens(&wrapped))
    {
        return Ok(());
    }
    let what = match &config.master_key_file {
        Some(path) if MasterKey::read_all(path).is_ok_and(|keys| keys.iter().any(|key| key.opens(&wrapped))) => {
            return Ok(());
        }
        Some(path) => format!("{} lacks the master key that this node last knew of", path.display()),
        None => "the cluster's master key comes from a file, and --master-key-file is not set".to_owned(),
    };
    Err(Failure::usage(
        format!("{what}, so encrypted objects could not be read"),
        "copy the file from another node or from its backup; if the key is lost, see `holdfast secret give-up --help`",
    ))
}

//! Lets `--check` try the master key file, although it cannot open the store of a running node.
//!
//! A node keeps a copy of the wrapped cluster keys in a file. The copy is no secret: the store beside it
//! has the same text.

use holdfast_core::registry::Registry;
use holdfast_objects::encryption::MasterKey;
use holdfast_terminal::failure::Failure;

use crate::config::ServerConfig;
use crate::server::data_dir::DataDir;

pub const WRAPPED_KEYS_FILE: &str = "wrapped-keys";

/// Updates the file `wrapped-keys` from the registry, or removes it if the registry has no wrapped keys.
pub fn keep_wrapped_keys(data_dir: &DataDir, registry: &Registry) -> Result<(), Failure> {
    let kept = std::fs::read_to_string(data_dir.path().join(WRAPPED_KEYS_FILE)).ok();
    match MasterKey::wrapped_in(registry) {
        wrapped if wrapped == kept.as_deref() => Ok(()),
        Some(wrapped) => data_dir.write_secret(WRAPPED_KEYS_FILE, wrapped),
        None => data_dir.remove(WRAPPED_KEYS_FILE),
    }
}

/// Fails if the node would start without the master key that the cluster had when it last ran.
pub fn check(config: &ServerConfig) -> Result<(), Failure> {
    let Ok(wrapped) = std::fs::read_to_string(config.data.join(WRAPPED_KEYS_FILE)) else {
        return Ok(());
    };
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

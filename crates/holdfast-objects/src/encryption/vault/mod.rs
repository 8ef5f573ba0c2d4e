//! Keeps the master key wrapped by the transit engine of Vault or OpenBao (decision 99).
//!
//! The registry stores Vault's ciphertext of the master key in front of the wrapped cluster keys. `transit.rs` calls
//! Vault, `watch.rs` unwraps the key into memory and checks it again, and `replace.rs` moves the cluster to a new one.
//!
//! **Invariants**
//! - Only the watch task, a replacement and `--check` call Vault. A request waits at most for the first attempt to
//!   unwrap a key, so the number of calls does not depend on the load.
//! - Only refusals make a server forget the key. An outage never does.
//!
//! **Weak**: a gateway does not know the members' releases, so it may create the first key during an upgrade.

mod replace;
mod transit;
mod watch;

pub use transit::{VaultError, VaultFault, VaultSettings};

use std::collections::HashMap;
use std::time::Duration;

use holdfast_s3::error::ErrorCode::ServiceUnavailable;
use holdfast_s3::error::S3Error;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::MasterKey;
use super::master_key::NewMasterKey;

/// The conditions for Vault's last answer. Detail: the cause.
pub const VAULT_SEALED: &str = "vault_sealed";
pub const VAULT_UNREACHABLE: &str = "vault_unreachable";
pub const VAULT_REFUSED: &str = "vault_refused";
/// The condition that this server has dropped its keys, because Vault kept refusing.
pub const MASTER_KEY_FORGOTTEN: &str = "master_key_forgotten";

/// Precedes Vault's ciphertext in the label of a master key.
const IN_VAULT: &str = "transit:";
/// The setting with the label of a new master key, which all nodes must unwrap before it replaces the current one.
pub(crate) const STAGED_KEY: &str = "encryption/staged-master-key";
/// How long a request waits for the first attempt to unwrap a key. It is a little longer than the timeout of a call.
const FIRST_CHECK_WITHIN: Duration = transit::ANSWER_WITHIN.saturating_add(Duration::from_secs(1));

/// Returns the first word of the stored cluster keys, if Vault wraps their master key.
#[must_use]
pub fn vault_label(stored: &str) -> Option<&str> {
    stored.split(' ').next().filter(|label| label.starts_with(IN_VAULT))
}

/// What a member with `--master-key-vault` adds to its report on the master key.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct VaultReport {
    /// The fingerprint of the staged master key, once the member has unwrapped it.
    #[serde(skip_serializing_if = "Option::is_none")]
    staged: Option<String>,
}

/// The master keys that this server has from Vault.
pub(super) struct VaultKeys {
    settings: VaultSettings,
    state: tokio::sync::watch::Sender<VaultState>,
    /// Tells the watch task that a request has read other cluster keys. A gateway has no other notification.
    keys_changed: Notify,
}

#[derive(Default)]
struct VaultState {
    /// The master keys by their labels. Earlier ones stay, because a request may have read the setting before a change.
    unwrapped: HashMap<String, MasterKey>,
    /// A key that the last check has wrapped, so that the first use of encryption needs no call.
    spare: Option<NewMasterKey>,
    /// Whether a check has ended, and the label that it tried to unwrap, if any.
    has_checked: bool,
    checked_label: Option<String>,
    failure: Option<VaultError>,
    report: VaultReport,
}

impl VaultKeys {
    pub(super) fn new(settings: VaultSettings) -> Self {
        Self {
            settings,
            state: tokio::sync::watch::Sender::new(VaultState::default()),
            keys_changed: Notify::new(),
        }
    }

    pub(super) fn report(&self) -> VaultReport {
        self.state.borrow().report.clone()
    }

    pub(super) fn unwrapped(&self, label: &str) -> Result<MasterKey, S3Error> {
        let key = self.state.borrow().unwrapped.get(label).cloned();
        key.ok_or_else(without_vault)
    }

    /// The master key for a cluster that has none yet.
    pub(super) async fn first_key(&self) -> Result<NewMasterKey, S3Error> {
        self.await_check(None).await;
        let spare = self.state.borrow().spare.clone();
        let new = spare.ok_or_else(without_vault)?;
        self.keep(&new.label, new.key.clone());
        Ok(new)
    }

    /// Waits until the watch task has tried this label once, or without a label, until it has tried to wrap a key.
    pub(super) async fn await_check(&self, label: Option<&str>) {
        let is_tried = |state: &VaultState| {
            label.is_some_and(|label| state.unwrapped.contains_key(label))
                || (state.has_checked && state.checked_label.as_deref() == label)
        };
        if !is_tried(&self.state.borrow()) {
            self.keys_changed.notify_one();
            let mut states = self.state.subscribe();
            let _ = tokio::time::timeout(FIRST_CHECK_WITHIN, states.wait_for(is_tried)).await;
        }
    }

    fn keep(&self, label: &str, key: MasterKey) {
        self.state.send_modify(|state| {
            state.unwrapped.insert(label.to_owned(), key);
        });
    }
}

/// The error for clients. It leaves out Vault's answer, which is only for operators.
fn without_vault() -> S3Error {
    ServiceUnavailable
        .because("This server cannot get the master key from Vault. Its log and its status have the cause.")
}

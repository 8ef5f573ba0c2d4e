//! Keeps the master key wrapped by the transit engine of Vault or OpenBao.
//!
//! The registry stores Vault's ciphertext of the master key in front of the wrapped cluster keys. `transit.rs` calls
//! Vault, `fault.rs` classifies its failures, `watch.rs` unwraps the key into memory and checks it again, and
//! `replace.rs` moves the cluster to a new one.
//!
//! A server starts without Vault, because Vault may keep its own data in this cluster. We never create the transit key,
//! because a misspelt name would silently make a key that nobody backs up.
//!
//! **Invariants**
//! - Only the watch task, a replacement and `--check` call Vault. A request waits at most for the first attempt to
//!   unwrap a key, so the number of calls does not depend on the load.
//! - Only refusals make a server forget the key. An outage never does.
//!
//! **Weak**: a gateway does not know the members' releases, so it may create the first key during an upgrade.

mod fault;
mod replace;
mod transit;
mod watch;

pub use fault::{VAULT_REFUSED, VAULT_SEALED, VAULT_UNREACHABLE, VaultError, VaultFault};
pub use transit::VaultSettings;

use std::collections::HashMap;
use std::time::{Duration, Instant};

use holdfast_node::cluster::IN_VAULT;
use holdfast_s3::error::ErrorCode::ServiceUnavailable;
use holdfast_s3::error::S3Error;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::MasterKey;
use super::master_key::NewMasterKey;

/// The condition that this server has dropped its keys, because Vault kept refusing.
pub const MASTER_KEY_FORGOTTEN: &str = "master_key_forgotten";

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
pub struct VaultReport {
    /// The fingerprint of the staged master key, once the member has unwrapped it.
    #[serde(skip_serializing_if = "Option::is_none")]
    staged: Option<String>,
    /// Why the last check has failed. Release 0.5.0 does not send it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fault: Option<VaultFault>,
    /// The time until the member forgets the master key, while Vault refuses it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forgets_in_s: Option<u64>,
}

/// The master keys that this server has from Vault.
pub(super) struct VaultKeys {
    settings: VaultSettings,
    state: tokio::sync::watch::Sender<VaultState>,
    /// Tells the watch task that a request has read other cluster keys. A gateway has no other notification.
    keys_changed: Notify,
    /// Tells the watch task that an operator's command waits for a new check.
    check_wanted: Notify,
}

#[derive(Default)]
struct VaultState {
    /// The master keys by their labels. Earlier ones stay, because a request may have read the setting before a change.
    unwrapped: HashMap<String, MasterKey>,
    /// A key that the last check has wrapped, so that the first use of encryption needs no call.
    spare: Option<NewMasterKey>,
    checks_begun: u64,
    checks_ended: u64,
    /// The label that the last check tried to unwrap, if any.
    checked_label: Option<String>,
    failure: Option<VaultError>,
    /// When the master key is forgotten if Vault goes on refusing it.
    forget_at: Option<Instant>,
    /// The fingerprint of the staged master key, once it is unwrapped.
    staged: Option<String>,
}

impl VaultKeys {
    pub(super) fn new(settings: VaultSettings) -> Self {
        Self {
            settings,
            state: tokio::sync::watch::Sender::new(VaultState::default()),
            keys_changed: Notify::new(),
            check_wanted: Notify::new(),
        }
    }

    pub(super) fn report(&self) -> VaultReport {
        let state = self.state.borrow();
        let forget_at = state.forget_at.filter(|_| !state.unwrapped.is_empty());
        VaultReport {
            staged: state.staged.clone(),
            fault: state.failure.as_ref().map(|failure| failure.fault),
            forgets_in_s: forget_at.map(|at| at.saturating_duration_since(Instant::now()).as_secs()),
        }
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
                || (state.checks_ended > 0 && state.checked_label.as_deref() == label)
        };
        if !is_tried(&self.state.borrow()) {
            self.keys_changed.notify_one();
            let mut states = self.state.subscribe();
            let _ = tokio::time::timeout(FIRST_CHECK_WITHIN, states.wait_for(is_tried)).await;
        }
    }

    /// Has the watch task check the master key now, and returns the failure. So the status shows what a command has met.
    async fn check_now(&self) -> Option<VaultError> {
        let mut states = self.state.subscribe();
        let begun = states.borrow().checks_begun;
        self.check_wanted.notify_one();
        // A check that is under way must end first.
        let ended = states.wait_for(|state| state.checks_ended > begun);
        match tokio::time::timeout(2 * FIRST_CHECK_WITHIN, ended).await {
            Ok(Ok(state)) => state.failure.clone(),
            _ => Some(transit::unreachable("the check of the master key has not ended")),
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

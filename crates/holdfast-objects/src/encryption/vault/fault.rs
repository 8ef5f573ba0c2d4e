//! What a failed call to Vault means, and what an operator should do about it (rule U7).
//!
//! The texts are those of Vault 2.0.1, and `tests/clients/test_vault_loss.py` provokes them.
//!
//! **Invariant**: no advice asks for a restart, because a server's memory may hold the last copy of the master key.

use serde::{Deserialize, Serialize};

/// The conditions for Vault's last answer. Detail: the cause.
pub const VAULT_SEALED: &str = "vault_sealed";
pub const VAULT_UNREACHABLE: &str = "vault_unreachable";
pub const VAULT_REFUSED: &str = "vault_refused";

/// Vault's words for a ciphertext that the transit key has not made. Only these allow giving up the master key.
const REJECTIONS: [&str; 2] = ["message authentication failed", "invalid ciphertext"];

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VaultFault {
    /// The transit key cannot unwrap the master key: it is another key of that name, or lacks the version.
    KeyRejected,
    /// The transit key or its engine does not exist.
    KeyAbsent,
    /// The version that has wrapped the master key is below the transit key's `min_decryption_version`.
    KeyRetired,
    /// Vault rejects the token or its policy, which says nothing about the key. An expired token looks like a revoked one.
    TokenRejected,
    /// Vault refuses for a reason that proves no loss, as OpenBao does while a key is soft-deleted.
    OtherRefusal,
    /// Vault was not asked, because the token file is missing or holds no token.
    NoToken,
    /// A Vault that is not initialised gives the same answer.
    Sealed,
    /// Vault did not answer, or has failed itself. It also stands for the faults of later releases.
    #[serde(other)]
    Unreachable,
}

/// A failed call to Vault. Neither call changes anything there.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{}: {cause}", .fault.summary())]
pub struct VaultError {
    pub fault: VaultFault,
    pub(super) cause: String,
}

impl VaultFault {
    pub const ALL: [Self; 8] = [
        Self::KeyRejected,
        Self::KeyAbsent,
        Self::KeyRetired,
        Self::TokenRejected,
        Self::OtherRefusal,
        Self::NoToken,
        Self::Sealed,
        Self::Unreachable,
    ];

    /// Classifies an answer by its HTTP status and the text of its list `errors`.
    pub(super) fn of_answer(status: u16, text: &str) -> Self {
        match status {
            503 if text.contains("sealed") => Self::Sealed,
            403 => Self::TokenRejected,
            404 => Self::KeyAbsent,
            400 if text.contains("key not found") => Self::KeyAbsent,
            400 if text.contains("too old") => Self::KeyRetired,
            400 if REJECTIONS.iter().any(|words| text.contains(words)) => Self::KeyRejected,
            400 => Self::OtherRefusal,
            // Vault reports a ciphertext of another RSA key as its own failure.
            500 if text.contains("failed to RSA decrypt") => Self::KeyRejected,
            _ => Self::Unreachable,
        }
    }

    /// The fault behind a condition of release 0.5.0, whose reports have only the cause. `None` for other conditions.
    #[must_use]
    pub fn of_condition(name: &str, cause: &str) -> Option<Self> {
        match name {
            VAULT_SEALED => Some(Self::Sealed),
            VAULT_UNREACHABLE => Some(Self::Unreachable),
            VAULT_REFUSED => {
                let status = cause.get(..3).and_then(|digits| digits.parse().ok());
                Some(status.map_or(Self::TokenRejected, |status| Self::of_answer(status, cause)))
            }
            _ => None,
        }
    }

    /// Whether Vault has accepted the token, and has refused because of the transit key.
    #[must_use]
    pub const fn concerns_key(self) -> bool {
        matches!(self, Self::KeyRejected | Self::KeyAbsent | Self::KeyRetired)
    }

    /// Whether Vault has decided against the request. Only that makes a server forget the master key.
    #[must_use]
    pub const fn is_refusal(self) -> bool {
        self.concerns_key() || matches!(self, Self::TokenRejected | Self::OtherRefusal)
    }

    /// The condition that a server raises for this fault. Release 0.5.0 knows only these three.
    #[must_use]
    pub const fn condition(self) -> &'static str {
        match self {
            Self::Sealed => VAULT_SEALED,
            Self::NoToken | Self::Unreachable => VAULT_UNREACHABLE,
            Self::KeyRejected | Self::KeyAbsent | Self::KeyRetired | Self::TokenRejected | Self::OtherRefusal => {
                VAULT_REFUSED
            }
        }
    }

    const fn summary(self) -> &'static str {
        match self {
            Self::Sealed => "Vault is sealed",
            Self::NoToken | Self::Unreachable => "Vault cannot be reached",
            Self::TokenRejected | Self::OtherRefusal => "Vault refuses the request",
            Self::KeyRejected | Self::KeyAbsent | Self::KeyRetired => "Vault rejects the key, not the token",
        }
    }

    /// The advice of a server that knows only its own fault. The status also knows who still has the key.
    #[must_use]
    pub const fn advice(self) -> &'static str {
        match self {
            Self::Sealed => {
                "unseal Vault, and restart no server until then. If it is a new Vault, first remove the token files, and \
                 run `holdfast backup create`"
            }
            Self::NoToken | Self::Unreachable => {
                "check Vault, the network to it, --vault-token-file and --vault-ca; restart no server until it answers. If \
                 it is lost, remove the token files, and run `holdfast backup create`"
            }
            Self::TokenRejected => {
                "restart no server; put a valid token into --vault-token-file, and check its policy and the transit key. \
                 If that takes minutes, remove the token files, and run `holdfast backup create`"
            }
            Self::OtherRefusal => {
                "restart no server; remove the cause that Vault names. If that takes minutes, remove the token files, and \
                 run `holdfast backup create`"
            }
            Self::KeyRejected | Self::KeyAbsent => {
                "restart no server; check that the transit key exists, and that all servers name the same. While a node \
                 has the master key, run `holdfast secret replace master-key` at once, and then `holdfast backup create`. \
                 Otherwise restore Vault from its backup"
            }
            Self::KeyRetired => {
                "restart no server; lower `min_decryption_version` of the transit key. If Vault refuses that, run \
                 `holdfast secret replace master-key` while a node has the master key, or restore Vault from its backup"
            }
        }
    }
}

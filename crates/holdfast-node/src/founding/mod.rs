//! Founding: how a new cluster gets its members, its certificate authority and its first layout
//! (rule L7).
//!
//! `--found N` makes the authority and a join token, and waits until N nodes, including the
//! founder, are registered. Then the caller composes the payload (the first layout, opaque here)
//! and every member receives it. The other nodes look for the founder among their seeds. Each
//! registers with the token, or with a secret that all nodes were given beforehand. Node and
//! founder both prove that they know the secret before they trust each other. From then on a node
//! is known by its public key. So either side may be killed at any moment, and a repeated
//! registration gives the same id.
//!
//! **Invariants:**
//! - An answer is durable before it is sent.
//! - No node gets two ids, and no id goes to two nodes.
//! - A data directory has a whole identity or none.
//! - A node that joins never founds a cluster.
//! - A client that cannot prove the secret learns nothing and leaves nothing behind.
//!
//! `founder` and `join` are the two sides, and `admission` serves the nodes that register. After the
//! founding every member admits nodes by the same exchange (`runtime/members/admission.rs`).

mod admission;
mod founder;
mod join;
mod message;
#[cfg(test)]
mod mitm_tests;
mod proof;
mod registered_with;
mod registration;
mod settings_error;
mod token;

pub(crate) use admission::challenge::{ChallengeFailure, INVALID_TOKEN, ProofKeys};
pub(crate) use admission::{Admitter, Applicant, Entitlement, JoinService};
pub(crate) use founder::finished_founding;
pub(crate) use founder::state::FoundingState;
pub use founder::{FoundConfig, Founder, found_alone, found_together};
pub use join::credential::CredentialSource;
pub use join::seeds::{SeedAddress, Seeds, same_address};
pub use join::{JOINING_KEY_FILE, JoinConfig, join, join_existing};
pub(crate) use message::{FoundedReply, JoinMessage};
pub use proof::SharedSecret;
pub use registered_with::RegisteredWith;
pub(crate) use registration::node_id;
pub use registration::{NodeDescription, Registration};
pub use settings_error::SettingsError;
pub use token::{JoinToken, TokenError, TokenSecret};

use crate::identity::{IdentityError, NodeIdentity};
use crate::peer::PeerAddress;
use crate::tls::CredentialsError;
use crate::tls::authority::AuthorityError;

/// A member of a cluster that was just founded.
#[derive(Clone, Debug)]
pub struct FoundedMember {
    /// This node's identity. Its field `layout` holds the founding's payload, the first layout.
    pub identity: NodeIdentity,
    /// The nodes that became members together, in the order in which they registered.
    pub members: Vec<Registration>,
}

impl FoundedMember {
    /// The members in the form that `PeerConnections` takes.
    #[must_use]
    pub fn peers(&self) -> Vec<PeerAddress> {
        let member = |node: &Registration| PeerAddress {
            id: node.id,
            address: node.description.node_address.clone(),
        };
        self.members.iter().map(member).collect()
    }
}

/// Founding or joining failed, and no cluster was founded. Nodes that are registered stay so, and
/// the same call may be repeated.
#[derive(Debug, thiserror::Error)]
pub enum FoundingError {
    /// Files could not be read or written.
    #[error("{0}")]
    Identity(IdentityError),
    /// Keys or certificates could not be made.
    #[error("{0}")]
    Authority(AuthorityError),
    /// Keys or certificates could not be used.
    #[error("{0}")]
    Credentials(CredentialsError),
    /// The operating system gave no random bytes.
    #[error("the operating system returned no random bytes: {0}")]
    Randomness(String),
    /// The settings of this node are wrong.
    #[error("{0}")]
    Settings(SettingsError),
    /// The founder refused this node.
    #[error("the cluster refuses this node: {0}")]
    Refused(String),
    /// The other side is not the founder, or sent an answer that makes no sense.
    #[error("{0}")]
    Founder(String),
}

impl FoundingError {
    /// What the operator should do about this error.
    #[must_use]
    pub const fn advice(&self) -> &'static str {
        match self {
            Self::Identity(error) => error.advice(),
            Self::Settings(error) => error.advice(),
            Self::Refused(_) => "correct the settings of this node",
            Self::Founder(_) => "check --join and --token: both must belong to the same cluster",
            Self::Authority(_) | Self::Credentials(_) | Self::Randomness(_) => {
                "try again, and report this as a bug if it happens again"
            }
        }
    }
}

impl From<SettingsError> for FoundingError {
    fn from(error: SettingsError) -> Self {
        Self::Settings(error)
    }
}

impl From<IdentityError> for FoundingError {
    fn from(error: IdentityError) -> Self {
        Self::Identity(error)
    }
}

impl From<AuthorityError> for FoundingError {
    fn from(error: AuthorityError) -> Self {
        Self::Authority(error)
    }
}

impl From<CredentialsError> for FoundingError {
    fn from(error: CredentialsError) -> Self {
        Self::Credentials(error)
    }
}

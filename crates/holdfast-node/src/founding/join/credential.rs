//! The credential with which a joining node shows that it belongs to the new cluster: a join token,
//! or a secret that all nodes were given. It may be at hand, or in a file that appears later or is
//! replaced.

use crate::founding::proof::{CredentialKind, JoinKey, SharedSecret, read_small};
use crate::founding::settings_error::SettingsError;
use crate::founding::token::{JoinToken, TokenError};
use std::path::PathBuf;

/// Where a joining node finds its credential.
#[derive(Clone, Debug)]
pub enum CredentialSource {
    /// The founder's token itself.
    Token(JoinToken),
    /// A file with the founder's token. The node waits for it, and reads it again at each attempt.
    TokenFile(PathBuf),
    /// A file with the secret that all nodes share. The node waits for it, and reads it again at
    /// each attempt.
    SecretFile(PathBuf),
}

/// The join token or shared secret that a joining node has read from its [`CredentialSource`].
#[derive(Clone, Debug)]
pub enum JoinCredential {
    Token(JoinToken),
    Secret(SharedSecret),
}

impl CredentialSource {
    /// Reads the credential. The error says why there is none yet.
    pub(in crate::founding) fn read(&self) -> Result<JoinCredential, SettingsError> {
        match self {
            Self::Token(token) => Ok(JoinCredential::Token(*token)),
            Self::TokenFile(path) => {
                let bytes = read_small(path)?;
                let text = String::from_utf8_lossy(&bytes);
                text.parse().map(JoinCredential::Token).map_err(|error: TokenError| {
                    let problem = format!("{}: {error}", path.display());
                    SettingsError::new(problem, "copy the join token again from the founder")
                })
            }
            Self::SecretFile(path) => SharedSecret::read(path).map(JoinCredential::Secret),
        }
    }

    /// Checks that the join credential can be read. The error says why there is none yet.
    pub fn check(&self) -> Result<(), SettingsError> {
        self.read().map(drop)
    }

    /// Whether the next attempt may find another credential.
    pub(in crate::founding) fn may_change(&self) -> bool {
        !matches!(self, Self::Token(_))
    }
}

impl JoinCredential {
    pub fn kind(&self) -> CredentialKind {
        match self {
            Self::Token(_) => CredentialKind::Token,
            Self::Secret(_) => CredentialKind::Secret,
        }
    }

    pub fn key(&self) -> JoinKey {
        match self {
            Self::Token(token) => JoinKey::of_token(&token.secret),
            Self::Secret(secret) => JoinKey::of_secret(secret),
        }
    }
}

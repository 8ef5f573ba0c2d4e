//! The token or secret with which nodes join a cluster.

use std::path::Path;
use std::time::{Duration, Instant};

use holdfast_node::founding::{CredentialSource, JoinToken, SettingsError, SharedSecret, TokenError};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::local_node::is_loopback;
use tokio::time::sleep;
use tracing::{info, warn};

use crate::config::{BootstrapMode, Credential, ServerConfig};
use crate::server::JOIN_TOKEN_FILE;
use crate::server::data_dir::DataDir;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// What a joining node shows the founder. A token from the settings is checked now, files only when
/// they are needed, because they may appear later.
pub fn from_credential(credential: &Credential) -> Result<CredentialSource, Failure> {
    Ok(match credential {
        Credential::Token(token) => {
            let token: JoinToken = token.parse().map_err(|error: TokenError| {
                Failure::usage(
                    error.to_string(),
                    format!("copy it again from {JOIN_TOKEN_FILE} in the founder's data directory, or from `holdfast cluster token`"),
                )
            })?;
            CredentialSource::Token(token)
        }
        Credential::TokenFile(path) => CredentialSource::TokenFile(path.clone()),
        Credential::SecretFile(path) => CredentialSource::SecretFile(path.clone()),
    })
}

/// Waits until the file holds the secret that all nodes share.
pub async fn await_secret(path: &Path) -> SharedSecret {
    let started = Instant::now();
    let mut logged: Option<(SettingsError, Instant)> = None;
    loop {
        match SharedSecret::read(path) {
            Ok(secret) => return secret,
            Err(why) => {
                let is_due = logged
                    .as_ref()
                    .is_none_or(|(logged, at)| *logged != why || at.elapsed() >= LOG_INTERVAL);
                if is_due {
                    warn!(
                        waited_s = started.elapsed().as_secs(),
                        "waiting for the cluster secret, which founding a cluster needs: {why}"
                    );
                    logged = Some((why, Instant::now()));
                }
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Logs how the other nodes join. The token itself is not logged, because more people can read logs
/// than its file.
pub fn log_how_to_join(config: &ServerConfig, data_dir: &DataDir, members: u32) {
    let own = &config.node_advertise;
    match &config.bootstrap {
        BootstrapMode::Found {
            secret_file: Some(_), ..
        } => info!(
            members,
            own, "founding a cluster: waiting for the other nodes to register with the cluster secret"
        ),
        BootstrapMode::Found {
            token_file: Some(path), ..
        } => info!(
            members, own, token_file = %path.display(),
            "founding a cluster: waiting for the other nodes to register with the token in that file"
        ),
        _ => {
            let token_file = data_dir.path().join(JOIN_TOKEN_FILE);
            // Suggests no `--advertise` for a founder on loopback, because its other nodes run on the same machine.
            let reachable = if is_loopback(own) {
                ""
            } else {
                " --bind :: --advertise HOST"
            };
            let flags = format!("--token TOKEN {}", config.tls_flags());
            let flags = flags.trim_end();
            info!(
                members, token_file = %token_file.display(),
                "founding a cluster: waiting for the other nodes. Start each with: holdfast server --join {own} \
                 {flags}{reachable}"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_missing_secret_is_waited_for() {
        let path = std::env::temp_dir().join(format!("holdfast-await-secret-{}", std::process::id()));
        let _ = std::fs::remove_file(&path);
        let waiting = tokio::spawn({
            let path = path.clone();
            async move { await_secret(&path).await }
        });
        sleep(Duration::from_millis(50)).await;
        assert!(!waiting.is_finished());
        std::fs::write(&path, "0123456789abcdef0123456789abcdef\n").expect("writes");
        waiting.await.expect("task");
        std::fs::remove_file(path).expect("removes");
    }
}

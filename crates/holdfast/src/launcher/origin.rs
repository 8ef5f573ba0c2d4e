//! Tells this machine's members from disks that came from another machine (rules K1, K6).
//!
//! A member keeps its host until an operator renames that, but a container may get a new host name at each start. So what
//! most directories hold counts for more than the settings.
//!
//! **Weak:** machines with the same host or name, and no token in their settings, cannot be told apart.

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_node::founding::JoinToken;
use holdfast_text::text_file;

use crate::advice::one_step;
use crate::config::{BootstrapMode, Credential, ServerConfig};

const TOKEN_FILE_BYTES_MAX: u64 = 4_096;

/// What the settings say about the members of this machine.
pub struct ExpectedOrigin {
    pub name: String,
    pub host: String,
    /// The cluster that the join token names.
    pub cluster: Option<String>,
}

impl ExpectedOrigin {
    pub fn of(config: &ServerConfig) -> Self {
        let token = match &config.bootstrap {
            BootstrapMode::Join { credential, .. } => match credential {
                Credential::Token(token) => Some(token.clone()),
                // Reads the token only from a regular file: reading a pipe would leave it empty for the workers.
                Credential::TokenFile(path) if path.is_file() => text_file::read(path, TOKEN_FILE_BYTES_MAX).ok(),
                Credential::TokenFile(_) | Credential::SecretFile(_) => None,
            },
            BootstrapMode::Alone | BootstrapMode::Found { .. } => None,
        };
        let token = token.and_then(|text| text.parse::<JoinToken>().ok());
        Self {
            name: config.name.clone(),
            host: config.host.clone(),
            cluster: token.map(|token| token.cluster.to_string()),
        }
    }

    /// Whether a member is named after this machine, as its only node or as one of its disks.
    pub fn is_own_name(&self, member: &str) -> bool {
        let is_number = |text: &str| text.starts_with(|c: char| c.is_ascii_digit());
        let suffix = member.strip_prefix(self.name.as_str());
        suffix.is_some_and(|suffix| suffix.is_empty() || suffix.strip_prefix("-d").is_some_and(is_number))
    }

    /// The error and the advice if members of `cluster` on `hosts` seem to come from another machine.
    pub fn doubt(&self, cluster: &str, hosts: &[&str]) -> Option<(String, Advice)> {
        let unmount_or = |correction: &str| {
            one_step(StepKind::UnmountDisk, "if it came from elsewhere, unmount it")
                .otherwise([AdviceStep::new(StepKind::CorrectSettings, correction)])
        };
        if self.cluster.as_ref().is_some_and(|expected| expected != cluster) {
            let error = format!("it belongs to cluster {cluster}, and the join token names another cluster");
            return Some((error, unmount_or("correct the token")));
        }
        let former = hosts.first().filter(|_| !hosts.contains(&self.host.as_str()))?;
        Some((
            format!("it has served on host {former}, and this is host {}", self.host),
            unmount_or(
                "if this machine was renamed, give its former name as --host (HOLDFAST_HOST), then run `holdfast \
                 cluster rename-host`",
            ),
        ))
    }

    /// The host of this machine, given those of its members: the configured one if any has it, or else the commonest.
    pub fn own_host<'a>(&'a self, hosts: &[&'a str]) -> &'a str {
        let claim = |host: &&str| (*host == self.host, hosts.iter().filter(|other| *other == host).count());
        hosts.iter().copied().max_by_key(claim).unwrap_or(&self.host)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::ids::ClusterId;

    use super::*;
    use crate::config::resolve;

    #[test]
    fn the_settings_name_the_cluster_and_the_members_may_overrule_the_host() {
        let token = JoinToken::new(ClusterId(7), [1; 32], [2; 16]);
        let lines = format!("host = 'a'\njoin = 'localhost:1'\ntoken = '{token}'");
        let origin = ExpectedOrigin::of(&resolve(toml::from_str(&lines).expect("settings")).expect("valid"));
        assert_eq!(origin.doubt(&ClusterId(7).to_string(), &["b", "a"]), None);
        assert!(origin.doubt(&ClusterId(8).to_string(), &["a"]).is_some());
        assert_eq!(origin.own_host(&["b", "a", "b"]), "a");
        assert_eq!(origin.own_host(&["c", "b", "b", "d"]), "b");
    }
}

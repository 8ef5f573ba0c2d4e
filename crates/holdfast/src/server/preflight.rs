//! Tries the files, names and ports of a configuration for `--check`, and changes nothing.
//!
//! An error would end the start, or make it wait until an operator acts. Anything that may come
//! right by itself, such as a seed that has not started yet, is a warning.

use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_api::http::TlsReloader;
use holdfast_node::founding::{CredentialSource, Seeds, SharedSecret, same_address};
use holdfast_node::identity::NodeIdentity;
use holdfast_node::identity::keyring::Keyring;
use holdfast_terminal::failure::Failure;
use rustix::fs::{Access, access};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::advice::AdvisedError;
use crate::config::{BootstrapMode, Credential, NODE_PORT, ServerConfig};
use crate::server::{admission, bootstrap, client_limits, data_dir, logging, machine, metadata, ports, warnings};

const CONNECT_WITHIN: Duration = Duration::from_secs(3);

/// The errors and warnings that `--check` has found.
pub struct Preflight {
    pub errors: Vec<Failure>,
    pub warnings: Vec<String>,
}

impl Preflight {
    /// Runs all checks of `--check` for a node with one directory.
    pub async fn run(config: &ServerConfig) -> Self {
        let mut found = Self::of_settings(config);
        found.note(data_dir::check(&config.data));
        found.warnings.extend(data_dir::foreign_warning(&config.data));
        found.warnings.extend(warnings::volatile_directories(config));
        found.try_metadata(config);
        let is_new = found.try_identity(config);
        match ports::open(config).await {
            Err(failure) if data_dir::is_in_use(&config.data) => {
                found
                    .warnings
                    .push(format!("{}; the node of this data directory is running", failure.what));
            }
            opened => found.note(opened),
        }
        found.try_cluster(config, is_new).await;
        found
    }

    /// Runs the checks that depend on no directory and no port.
    pub fn of_settings(config: &ServerConfig) -> Self {
        let mut found = Self {
            errors: Vec::new(),
            warnings: config.warnings.clone(),
        };
        found.warnings.extend(client_limits::cache_warning(config));
        found.warnings.extend(client_limits::memory_warning(config));
        found.note(logging::filter(&config.log));
        found.note(machine::check_clock());
        let certificate = config
            .tls
            .clone()
            .filter(|_| !config.tls_auto)
            .map(TlsReloader::load)
            .transpose();
        found.note(certificate.map_err(|error| Failure::usage(error.to_string(), error.advice())));
        found
    }

    pub fn try_metadata(&mut self, config: &ServerConfig) {
        self.note(metadata::check(config));
        self.warnings.extend(metadata::warnings(config));
    }

    /// Checks that a member's identity and keyring can be read. Returns whether the directory holds no member yet.
    pub fn try_identity(&mut self, config: &ServerConfig) -> bool {
        let identity = NodeIdentity::load(&config.data);
        let is_new = matches!(identity, Ok(None));
        if let Ok(Some(identity)) = &identity {
            self.note(Keyring::load(&config.data, identity).map_err(AdvisedError::into_failure));
        }
        self.note(identity.map_err(AdvisedError::into_failure));
        is_new
    }

    /// Checks the settings and addresses by which the node finds its cluster.
    pub async fn try_cluster(&mut self, config: &ServerConfig, is_new: bool) {
        if is_new {
            self.try_bootstrap(config);
        }
        self.try_addresses(config, is_new).await;
    }

    fn note<T>(&mut self, tried: Result<T, Failure>) {
        self.errors.extend(tried.err());
    }

    fn try_bootstrap(&mut self, config: &ServerConfig) {
        self.note(bootstrap::check_no_store(config));
        self.note(bootstrap::check_settings(config));
        if let BootstrapMode::Found {
            token_file: Some(path), ..
        } = &config.bootstrap
        {
            self.note(check_token_file(path, config));
        }
        match &config.bootstrap {
            // A lone witness has been refused, and must not be advised to add --found 1.
            BootstrapMode::Alone if config.is_witness => {}
            BootstrapMode::Alone => self.note(bootstrap::check_intended(config)),
            BootstrapMode::Found {
                secret_file: Some(path),
                ..
            }
            | BootstrapMode::Join {
                credential: Credential::SecretFile(path),
                ..
            } => {
                self.note(SharedSecret::read(path).map_err(|why| Failure::usage(why.to_string(), why.advice())));
            }
            BootstrapMode::Found { .. } => {}
            BootstrapMode::Join {
                credential: Credential::TokenFile(path),
                ..
            } => match std::fs::metadata(path) {
                Err(error) => self.warnings.push(format!(
                    "the node will wait for the token in {}: {error}",
                    path.display()
                )),
                Ok(_) => {
                    let token = CredentialSource::TokenFile(path.clone()).check();
                    self.note(token.map_err(|why| Failure::usage(why.to_string(), why.advice())));
                }
            },
            BootstrapMode::Join { credential, .. } => self.note(admission::from_credential(credential)),
        }
    }

    async fn try_addresses(&mut self, config: &ServerConfig, is_new: bool) {
        let own = &config.node_advertise;
        // An advertised name that does not resolve is only a warning, because other machines may know it.
        let problems = match Seeds::parse(own, NODE_PORT) {
            Ok(own) => own.addresses("").await.1,
            Err(why) => vec![why.to_string()],
        };
        self.warnings
            .extend(problems.iter().map(|problem| format!("--advertise: {problem}")));
        let Some(seeds) = &config.seeds else { return };
        let (mut addresses, problems) = seeds.addresses("").await;
        if is_new && addresses.is_empty() {
            self.errors.push(Failure::usage(
                format!("--join: {}", problems.join("; ")),
                "correct --join, or add the names to DNS",
            ));
            return;
        }
        addresses.retain(|at| !same_address(&at.seed, own));
        let connects =
            addresses.iter().map(
                async |at| match timeout(CONNECT_WITHIN, TcpStream::connect(at.address)).await {
                    Ok(Ok(_)) => None,
                    Ok(Err(error)) => Some(format!(
                        "{at} cannot be reached, perhaps it has not started yet: {error}"
                    )),
                    Err(_) => Some(format!("{at} does not answer: check the firewall")),
                },
            );
        let problems = join_all(connects).await.into_iter().flatten().chain(problems);
        self.warnings
            .extend(problems.map(|problem| format!("--join: {problem}")));
    }
}

/// Checks that the founder can write `--token-file`. It creates no directory for that, except its data directory.
fn check_token_file(path: &Path, config: &ServerConfig) -> Result<(), Failure> {
    let parent = path.parent().unwrap_or(path);
    if config.directories.iter().any(|data| data.starts_with(parent)) {
        return Ok(());
    }
    access(parent, Access::WRITE_OK | Access::EXEC_OK).map_err(|error| {
        Failure::usage(
            format!("the join token cannot be written to {}: {error}", path.display()),
            "give --token-file a path in a directory that exists, and that this user may write",
        )
    })
}

//! The configuration of a node or gateway: flags first, then `HOLDFAST_…` variables, then the
//! configuration file, then defaults. The first source that has a setting wins.
//!
//! The flag `--s3-bind` is the variable `HOLDFAST_S3_BIND` and the file key `s3_bind`. An unknown
//! key is refused: a misspelt `tls_cert` that is ignored would be a node without TLS.

mod bootstrap;
pub mod data_list;
pub mod environment;
mod file;
pub mod host_names;
mod metadata;
mod precedence;
pub mod probe;
mod provisioning;
mod resolve;
mod secret_files;
mod served_ports;
mod settings;
mod slips;
mod vault;
pub mod volume;
mod worker;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use holdfast_api::http::{TlsFiles, TrustedProxies};
use holdfast_core::types::bucket::AccessKey;
use holdfast_node::cluster::RootKey;
use holdfast_node::founding::Seeds;
use holdfast_node::runtime::JoinSecretFile;
use holdfast_node::runtime::{GcSettings, RepairIntervals};
use holdfast_objects::encryption::vault::VaultSettings;
use holdfast_s3::website::WebsiteHosts;
use holdfast_store::MetadataPlace;
use serde::{Deserialize, Serialize};

pub use bootstrap::{BootstrapMode, Credential};
pub use environment::{DEV_TOKEN_IGNORED, has_dev_token, unknown_variables};
pub use provisioning::{BucketDirectories, DirectoryImport, ImportReceipt, Provisioning, PublicBucket, WebhookTarget};
pub use resolve::{AUTHORITY_FILE, AUTO_TLS_FILE, NODE_PORT, SECRET_BYTES_MIN, resolve};
pub use served_ports::ServedPorts;
pub use settings::{LogFormat, LostDiskAction, NodeSettings};
pub use worker::{DiskPosition, name_with_suffix};

use crate::config::data_list::data_directories;
use crate::config::resolve::resolve_in;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::secret_file;

/// Arguments of `holdfast server`.
#[derive(Args, Debug)]
pub struct ServerArgs {
    /// Configuration file, in TOML
    #[arg(long, env = "HOLDFAST_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Print the settings without secrets, try their files, names and ports, and exit
    #[arg(long)]
    pub check: bool,
    #[command(flatten)]
    pub settings: NodeSettings,
}

/// The complete configuration of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerConfig {
    /// This node's data directory. A launcher has no directory of its own, and must use `directories`.
    pub data: PathBuf,
    /// All directories of `--data`: at least one.
    pub directories: Vec<PathBuf>,
    /// The setting `--metadata`: where the stores of all data directories keep their rows (rule K7).
    pub metadata: Option<MetadataPlace>,
    /// Whether idle data disks are left alone, so that they can spin down (rule K8).
    pub lets_disks_sleep: bool,
    /// The space that new data must leave free on each data disk. `None` means the default for the disk's size.
    pub reserve_bytes: Option<u64>,
    /// Whether a clock that is far ahead of the stored time counts as right (rule J2).
    pub trusts_clock: bool,
    /// This worker's position among its launcher's disks. `None` unless a launcher has started this node.
    pub worker: Option<DiskPosition>,
    /// Whether several data directories may share a disk, which rule K1 forbids by default.
    pub allow_shared_disk: bool,
    /// How long a disk operation or a worker may hang (rule K3).
    pub disk_timeout: Duration,
    pub name: String,
    pub zone: String,
    pub host: String,
    /// The capacity that this node declares. `None` means the size of the disk.
    pub capacity_bytes: Option<u64>,
    /// Whether this node joins as a witness, and has the limits of one. What a member is, only the layout says (rule W1).
    pub is_witness: bool,
    pub s3_bind: SocketAddr,
    pub rest_bind: SocketAddr,
    pub node_bind: SocketAddr,
    pub s3_advertise: String,
    /// Whether `s3_advertise` has the machine's name only because no setting gives another.
    pub is_s3_host_guessed: bool,
    pub rest_advertise: String,
    pub node_advertise: String,
    /// Region that S3 requests are signed for.
    pub region: String,
    /// Domains below which buckets are host names.
    pub base_domains: Vec<String>,
    /// The origins whose pages may use the buckets that have no CORS rules.
    pub cors_origins: Vec<String>,
    /// Host names under which the S3 port serves websites.
    pub website_hosts: WebsiteHosts,
    /// The certificate and key of the S3 and REST ports. With `None`, these ports speak plain HTTP.
    pub tls: Option<TlsFiles>,
    /// Whether the node writes the files of `tls` itself.
    pub tls_auto: bool,
    /// Whether clients may send secrets over plain HTTP. `None` accepts them, with a warning.
    pub secrets_without_tls: Option<bool>,
    pub trusted_proxies: TrustedProxies,
    pub presigned_v2: bool,
    pub master_key_file: Option<PathBuf>,
    /// The Vault that wraps the master key, if any.
    pub vault: Option<VaultSettings>,
    pub lifecycle_day_ms: u64,
    pub usage_day_ms: u64,
    /// The admin token from the settings. `None` means the token that the cluster has generated.
    pub admin_token: Option<String>,
    /// The root key from the settings. `None` means the key that the cluster has generated.
    pub root_key: Option<RootKey>,
    /// How a new node gets into a cluster. Ignored once the node is a member.
    pub bootstrap: BootstrapMode,
    /// Where a member looks for members that have moved.
    pub seeds: Option<Seeds>,
    /// The file with the shared secret that joining nodes must prove to this member.
    pub join_secret_file: Option<JoinSecretFile>,
    /// Whether one command describes the whole store, as with `docker run`: it gives a root key, and neither a
    /// configuration file nor an address for other nodes.
    pub is_standalone: bool,
    /// Buckets to create, unless the cluster has ever had them.
    pub first_buckets: Vec<String>,
    /// An access key to create, unless the cluster has ever had it.
    pub first_key: Option<AccessKey>,
    pub provisioning: Provisioning,
    /// Warnings about settings that were corrected, ignored or are doubtful.
    pub warnings: Vec<String>,
    /// Acknowledge writes before they are on disk.
    pub unsafe_no_sync: bool,
    pub disk_lost: Option<LostDiskAction>,
    pub forgetting: GcSettings,
    pub upkeep: RepairIntervals,
    /// The most client connections at a time. `None` derives the limit from the machine's resources.
    pub connections_max: Option<u64>,
    /// The memory for the bodies of requests in flight. `None` derives it from the machine's resources.
    pub body_memory_bytes: Option<u64>,
    /// The memory for caches. `None` derives it from the machine's resources.
    pub cache_memory_bytes: Option<u64>,
    /// How long a client may take no bytes of a response.
    pub send_timeout: Duration,
    /// How long requests are still accepted after SIGTERM.
    pub shutdown_delay: Duration,
    pub log_format: LogFormat,
    /// Filter of log lines.
    pub log: String,
}

impl ServerConfig {
    /// Whether `s3_advertise` has a name that clients probably cannot resolve, such as the id of a container.
    pub fn advertises_private_name(&self) -> bool {
        self.is_s3_host_guessed && (self.provisioning.has_private_host_name || is_in_container())
    }

    /// The flags that a printed command needs, so that the node which it starts serves TLS as this one does.
    pub const fn tls_flags(&self) -> &'static str {
        match self.tls {
            Some(_) if self.tls_auto => "--tls-auto",
            Some(_) => "--tls-cert FILE --tls-key FILE",
            None => "",
        }
    }

    pub fn console_url(&self) -> String {
        format!("{}/console/", self.rest_advertise.trim_end_matches('/'))
    }
}

/// Detects a container by the marker file of Docker or Podman, or the variable that Kubernetes sets in every pod.
fn is_in_container() -> bool {
    let marks = ["/.dockerenv", "/run/.containerenv"];
    marks.iter().any(|mark| Path::new(mark).exists()) || std::env::var_os("KUBERNETES_SERVICE_HOST").is_some()
}

/// The merged flags, variables and configuration file, secrets included. A launcher sends them to its workers, because
/// a file may have changed since the start, and a pipe cannot be read again.
#[derive(Serialize, Deserialize, Debug, Clone)]
pub struct Sources {
    settings: NodeSettings,
    /// The directories of `--data`, expanded only once, because the expansion depends on which paths exist.
    directories: Vec<PathBuf>,
    /// The id and the secret of a root key from another server's variables, which the settings would refuse as too weak.
    foreign_root: Option<(String, String)>,
    pub provisioning: Provisioning,
    has_file: bool,
    /// Whether to ignore invalid settings for founding and joining, because the node is a member already. The operator
    /// may have removed some, such as the token, and the rest must not keep the node from starting.
    ignores_bootstrap: bool,
    warnings: Vec<String>,
}

/// A function that completes the settings from another server's variables, adds warnings, and returns their root key.
pub type ForeignVariables = fn(&mut NodeSettings, &mut Vec<String>) -> Option<RootKey>;

/// Reads and merges flags, variables, the configuration file and secret files. Keeps the caller's `warnings`.
pub fn gather(args: ServerArgs, mut warnings: Vec<String>, foreign: ForeignVariables) -> Result<Sources, Failure> {
    let has_file = args.config.is_some();
    let (settings, foreign_root) = merge_sources(args, &mut warnings, foreign)?;
    let settings = settings.read_secret_files(&mut warnings)?;
    let mut directories = data_directories(settings.data.as_deref())?;
    // Looking for a node's files can block on a dead disk. So with several disks, each worker looks in its own directory.
    if let [only] = &mut directories[..] {
        *only = volume::locate(only);
    }
    let is_new = || !probe::answers_within(&directories, probe::TIMEOUT, volume::holds_node).any(|(_, holds)| holds);
    environment::check_empty_variables(&settings, has_file, is_new)?;
    Ok(Sources::new(settings, directories, foreign_root, has_file, warnings))
}

impl Sources {
    pub fn new(
        settings: NodeSettings,
        directories: Vec<PathBuf>,
        foreign_root: Option<RootKey>,
        has_file: bool,
        warnings: Vec<String>,
    ) -> Self {
        let has_identity = |data: &Path| holdfast_node::identity::directory(&volume::locate(data)).exists();
        let holds_member = || probe::answers_within(&directories, probe::TIMEOUT, has_identity).any(|(_, found)| found);
        Self {
            ignores_bootstrap: resolve_in(directories.clone(), settings.clone()).is_err() && holds_member(),
            settings,
            directories,
            foreign_root: foreign_root.map(|root| (root.id, root.secret)),
            provisioning: Provisioning::default(),
            has_file,
            warnings,
        }
    }

    /// Sets the data directory at `index` to `data`, the path at which a disk's worker process has found its node's
    /// files.
    pub fn with_directory(mut self, index: usize, data: &Path) -> Self {
        data.clone_into(&mut self.directories[index]);
        self
    }

    /// Builds the configuration. Reads no data directory, so a dead disk cannot block the call.
    pub fn resolve(self) -> Result<ServerConfig, Failure> {
        let settings = self.settings;
        let used = if self.ignores_bootstrap {
            settings.clone().without_bootstrap()
        } else {
            settings.clone()
        };
        let mut config = resolve_in(self.directories, used)?;
        config.warnings.extend(self.warnings);
        // By default the cluster secret admits no new node after the founding, as release 0.1.0 promised.
        config.join_secret_file = settings.cluster_secret_file.map(|path| JoinSecretFile {
            path,
            admits_new_nodes: settings.admit_by_secret == Some(true),
        });
        match settings.join.map(|join| Seeds::parse(&join, NODE_PORT)).transpose() {
            Ok(seeds) => config.seeds = seeds,
            Err(why) => config.warnings.push(format!("--join is ignored: {why}")),
        }
        let foreign_root = self.foreign_root.map(|(id, secret)| RootKey { id, secret });
        config.root_key = config.root_key.or(foreign_root);
        config.provisioning = self.provisioning;
        let expects_peers = settings.advertise.is_some() || settings.node_advertise.is_some();
        config.is_standalone = config.root_key.is_some() && !self.has_file && !expects_peers;
        Ok(config)
    }
}

/// The configuration for client commands on the machine of a node. They ignore the settings for founding and
/// joining, which may be set where only the server reads them, such as a systemd unit.
pub fn load_for_client(args: ServerArgs, foreign: ForeignVariables) -> Result<ServerConfig, Failure> {
    resolve(NodeSettings {
        root_access_key: None,
        root_secret_key: None,
        first_access_key: None,
        first_secret_key: None,
        master_key_vault: None,
        vault_token_file: None,
        vault_key: None,
        vault_mount: None,
        vault_namespace: None,
        vault_ca: None,
        ..merge_sources(args, &mut Vec::new(), foreign)?.0.without_bootstrap()
    })
}

/// Returns the settings, and the root key from another server's variables.
pub fn merge_sources(
    args: ServerArgs,
    warnings: &mut Vec<String>,
    foreign: ForeignVariables,
) -> Result<(NodeSettings, Option<RootKey>), Failure> {
    let mut settings = args.settings;
    if has_dev_token() {
        settings.admin_token = None;
        warnings.push(DEV_TOKEN_IGNORED.to_owned());
    }
    if let Some(path) = &args.config {
        let of_file = file::read(path)?;
        warnings.extend(secret_file::open_to_others(path).filter(|_| of_file.has_secret()));
        return Ok((settings.or(of_file), None));
    }
    let foreign_root = match settings.root_access_key {
        None => foreign(&mut settings, warnings),
        Some(_) => None,
    };
    Ok((settings, foreign_root))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(args: ServerArgs, warnings: Vec<String>) -> Result<ServerConfig, Failure> {
        gather(args, warnings, |_, _| None)?.resolve()
    }

    #[test]
    fn a_worker_resolves_what_its_launcher_has_gathered() {
        let file = "data = '/mnt/d{1..2}'\ncapacity = '18000PB'\ndisk_lost = 'give-up'\nbind = '::1'";
        let args = ServerArgs {
            config: None,
            check: false,
            settings: toml::from_str(file).expect("settings"),
        };
        let gathered = gather(args, Vec::new(), |_, _| None).expect("valid");
        let sent = serde_json::to_string(&gathered).expect("serialises");
        let received: Sources = serde_json::from_str(&sent).expect("reads back");
        assert_eq!(received.resolve().expect("valid"), gathered.resolve().expect("valid"));
    }

    /// A worker once expanded the braces in the name of a directory that had been moved away, and
    /// joined from a path that nobody had configured.
    #[test]
    fn a_literal_path_stays_literal_after_it_has_vanished() {
        let data = std::env::temp_dir().join(format!("holdfast-{{a,b}}-{}", std::process::id()));
        std::fs::create_dir_all(&data).expect("makes");
        let args = ServerArgs {
            config: None,
            check: false,
            settings: NodeSettings {
                data: Some(vec![data.clone()]),
                ..NodeSettings::default()
            },
        };
        let gathered = gather(args, Vec::new(), |_, _| None).expect("valid");
        std::fs::remove_dir(&data).expect("removes");
        assert_eq!(gathered.resolve().expect("valid").directories, [data]);
    }

    /// The operator may remove the secret from the settings once the cluster is founded.
    #[test]
    fn bootstrap_settings_matter_to_new_nodes_only() {
        let data = std::env::temp_dir().join(format!("holdfast-config-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&data);
        let args = || ServerArgs {
            config: None,
            check: false,
            settings: NodeSettings {
                data: Some(vec![data.clone()]),
                cluster_of: Some(5),
                join: Some("a.example".to_owned()),
                bind: Some("::".parse().expect("an address")),
                root_access_key: Some("ROOT".to_owned()),
                ..NodeSettings::default()
            },
        };
        let new = load(args(), Vec::new()).expect_err("nothing lets it in");
        assert!(new.advice.contains("--cluster-secret-file"), "{new}");
        assert_eq!(
            load_for_client(args(), |_, _| None)
                .expect("valid")
                .rest_bind
                .to_string(),
            "[::]:9001"
        );

        std::fs::create_dir_all(holdfast_node::identity::directory(&data)).expect("makes");
        let member = || ServerArgs {
            settings: NodeSettings {
                root_access_key: None,
                ..args().settings
            },
            ..args()
        };
        assert_eq!(load(member(), Vec::new()).expect("valid").data, data);
        let half_a_key = load(args(), Vec::new()).expect_err("other mistakes are told as ever");
        assert!(half_a_key.what.contains("root key"), "{half_a_key}");
        std::fs::remove_dir_all(data).expect("cleans up");
    }
}

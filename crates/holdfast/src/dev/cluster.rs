//! The directory of a test cluster: what the cluster is, and a lock for starting and stopping nodes.
//!
//! ```text
//! DIR/dev.json              nodes, ports, keys (mode 0600)
//! DIR/lock                  locked while nodes are being started or stopped
//! DIR/env-file-path         where the last --env-file was written
//! DIR/tls/                  certificates, with --tls
//! DIR/node-I/config.toml    configuration of node I (mode 0600: it holds the keys)
//! DIR/node-I/process.json   the process that runs node I, see `process.rs`
//! DIR/node-I/log            its log
//! DIR/node-I/data/          its data directory; with --disks, it holds d1, d2 and so on
//! ```

use std::fs::{File, OpenOptions};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use clap::{Args, Command};
use holdfast_core::layout::{COPIES_BESIDE_WITNESS, MEMBERS_MAX};
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::input::secret_file::write_secret;
use holdfast_terminal::random_text::random_text;
use serde::{Deserialize, Serialize};

use crate::config::NodeSettings;
use crate::dev::node::DevNode;
use crate::server::data_dir::belongs_to_volume;

/// Each test node's first port lies a multiple of this number above `--port-base`.
const PORT_STEP: usize = 10;
/// The prefix of the root access key's id in every test cluster.
pub const DEV_KEY_PREFIX: &str = "HFDEV";
const NODES_MAX: usize = 100;

/// The content of `dev.json`.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct DevState {
    /// The format version of `dev.json`.
    pub version: u32,
    pub nodes: usize,
    /// The number of data directories of each node but a witness.
    #[serde(default = "one_disk")]
    pub disks: usize,
    /// The numbers of the nodes that are started as witnesses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub witnesses: Vec<usize>,
    /// The S3 port of node 0.
    pub port_base: u16,
    /// Whether the S3 and REST ports use TLS.
    pub tls: bool,
    pub unsafe_no_sync: bool,
    /// More settings for every node, as lines of its configuration file.
    #[serde(default)]
    pub settings: Vec<String>,
    pub region: String,
    /// Id of the root access key.
    pub access_key: String,
    pub secret_key: String,
    pub admin_token: String,
}

const fn one_disk() -> usize {
    1
}

/// A test cluster in its directory.
#[derive(Debug)]
pub struct DevCluster {
    /// The cluster's directory. The path is absolute, because it is compared with the command lines of processes.
    pub dir: PathBuf,
    pub state: DevState,
}

impl DevState {
    /// Describes a new test cluster, with a random root key and admin token.
    pub fn new(nodes: usize, port_base: u16, tls: bool, unsafe_no_sync: bool) -> Result<Self, Failure> {
        check_size(nodes, 1, port_base)?;
        Ok(Self {
            version: 1,
            nodes,
            disks: 1,
            witnesses: Vec::new(),
            port_base,
            tls,
            unsafe_no_sync,
            settings: Vec::new(),
            region: "us-east-1".to_owned(),
            access_key: format!(
                "{DEV_KEY_PREFIX}{}",
                random_text(15, b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567")?
            ),
            secret_key: random_text(40, ALPHANUMERIC)?,
            admin_token: random_text(40, ALPHANUMERIC)?,
        })
    }

    pub fn with_disks(self, disks: usize) -> Result<Self, Failure> {
        check_size(self.nodes, disks, self.port_base)?;
        Ok(Self { disks, ..self })
    }

    /// Makes the last node a witness.
    pub fn with_witness(self) -> Result<Self, Failure> {
        if self.nodes <= COPIES_BESIDE_WITNESS {
            return Err(Failure::usage(
                "a witness needs two other nodes",
                "choose --nodes 3 or more, or leave --witness out",
            ));
        }
        let witnesses = vec![self.nodes - 1];
        Ok(Self { witnesses, ..self })
    }

    /// Whether each node is a host of its own. Otherwise all have one host, and share its throttle for moving data.
    pub const fn are_nodes_hosts(&self) -> bool {
        self.disks > 1 || !self.witnesses.is_empty()
    }

    /// Adds settings for every node, each as `KEY=VALUE`.
    pub fn with_settings(mut self, written: &[String]) -> Result<Self, Failure> {
        for setting in written {
            let line = setting.split_once('=').and_then(|(key, value)| config_line(key, value));
            let line = line.ok_or_else(|| {
                let why = why_refused(setting).unwrap_or_default();
                Failure::usage(
                    format!("`{setting}` is not a valid setting of a node{why}"),
                    "write --set KEY=VALUE; docs/reference/settings.md has the keys in its column `file key`",
                )
            })?;
            if toml::from_str::<NodeSettings>(&line).is_ok_and(|set| set.witness.is_some()) {
                return Err(Failure::usage(
                    "--set applies to every node, and only one can be the witness",
                    "give --witness instead",
                ));
            }
            self.settings.push(line);
        }
        Ok(self)
    }

    pub fn scheme(&self) -> &'static str {
        if self.tls { "https" } else { "http" }
    }
}

/// The ports reserved for one node: S3, REST and two for each disk, rounded up to a multiple of `PORT_STEP`.
const fn ports_per_node(disks: usize) -> usize {
    (2 + 2 * disks).next_multiple_of(PORT_STEP)
}

fn check_size(nodes: usize, disks: usize, port_base: u16) -> Result<(), Failure> {
    if !(1..=NODES_MAX).contains(&nodes) {
        return Err(Failure::usage(
            format!("a cluster of {nodes} nodes cannot be started"),
            format!("choose 1 to {NODES_MAX} --nodes"),
        ));
    }
    if !(1..=MEMBERS_MAX / nodes).contains(&disks) {
        return Err(Failure::usage(
            format!("a cluster of {nodes} nodes with {disks} disks each cannot be started"),
            format!("choose at least 1 of --disks, and at most {MEMBERS_MAX} on all nodes together"),
        ));
    }
    let last = usize::from(port_base) + ports_per_node(disks) * nodes;
    if port_base == 0 || last > usize::from(u16::MAX) {
        return Err(Failure::usage(
            format!("there are not enough ports above {port_base} for {nodes} nodes"),
            "choose a lower --port-base",
        ));
    }
    Ok(())
}

/// The parser's error for a rejected `KEY=VALUE`, formatted as a suffix of our message. `None` for an unknown key,
/// because serde's error would list every setting.
fn why_refused(setting: &str) -> Option<String> {
    let (key, value) = setting.split_once('=')?;
    let settings = NodeSettings::augment_args(Command::new(""));
    settings.get_arguments().find(|known| known.get_id() == key.trim())?;
    let value = (value.parse()).unwrap_or_else(|_| toml::Value::String(value.to_owned()));
    let error = toml::from_str::<NodeSettings>(&format!("{key} = {value}")).err()?;
    Some(format!(": {}", error.message()))
}

/// A line for the configuration file, if the server would accept it. A value that is not TOML is
/// taken as text.
fn config_line(key: &str, value: &str) -> Option<String> {
    let line = format!("{key} = {value}");
    let text = format!("{key} = {}", toml::Value::String(value.to_owned()));
    let list = format!("{key} = {}", toml::Value::from(value.split(',').collect::<Vec<_>>()));
    let mut lines = [line, text, list].into_iter();
    lines.find(|line| toml::from_str::<NodeSettings>(line).is_ok())
}

const ALPHANUMERIC: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";

impl DevCluster {
    /// Loads the test cluster in `dir`. Returns `None` if the directory holds no cluster yet.
    pub fn load(dir: &Path) -> Result<Option<Self>, Failure> {
        let path = dir.join("dev.json");
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(Failure::io(format!("{} cannot be read", path.display()), &error)),
        };
        let state: DevState = serde_json::from_str(&text).map_err(|error| {
            Failure::new(
                format!("{} is damaged: {error}", path.display()),
                "choose another --data, or remove this directory to start a new cluster",
            )
        })?;
        let mut cluster = Self {
            dir: absolute(dir)?,
            state,
        };
        if let Some(token) = cluster.newest_file("admin-token") {
            cluster.state.admin_token = token;
        }
        if let Some((_, secret)) = cluster
            .newest_file("root-key")
            .unwrap_or_default()
            .split_once("AWS_SECRET_ACCESS_KEY=")
        {
            secret.clone_into(&mut cluster.state.secret_key);
        }
        Ok(Some(cluster))
    }

    /// Reads the newest copy of a secret's file among all disks. `dev.json` has only the initial secrets, and a
    /// rotation reaches only the nodes that are up.
    fn newest_file(&self, name: &str) -> Option<String> {
        let disks = self.nodes().into_iter().flat_map(|node| node.disks());
        let paths = disks.map(|disk| disk.path.join(name));
        let newest = paths.max_by_key(|path| path.metadata().and_then(|found| found.modified()).ok())?;
        Some(std::fs::read_to_string(newest).ok()?.trim().to_owned())
    }

    /// Loads the test cluster in `dir`, and fails if there is none.
    pub fn existing(dir: &Path) -> Result<Self, Failure> {
        Self::load(dir)?.ok_or_else(|| {
            Failure::new(
                format!("{} holds no cluster of `holdfast dev`", dir.display()),
                format!("start one with `holdfast dev --data {}`", dir.display()),
            )
            .exit(Exit::NotFound)
        })
    }

    /// Creates a cluster in a directory that holds nothing else.
    pub fn create(dir: &Path, state: DevState) -> Result<Self, Failure> {
        make_dir(dir)?;
        let foreign = std::fs::read_dir(dir)
            .map_err(|error| Failure::io(format!("{} cannot be read", dir.display()), &error))?
            .flatten()
            .map(|entry| entry.file_name())
            .find(|name| name != "lock" && !belongs_to_volume(&name.to_string_lossy()));
        if let Some(name) = foreign {
            return Err(Failure::new(
                format!("{} is not empty: it holds {}", dir.display(), name.to_string_lossy()),
                "choose an empty or new directory with --data",
            ));
        }
        let cluster = Self {
            dir: absolute(dir)?,
            state,
        };
        cluster.save()?;
        Ok(cluster)
    }

    /// Adds one node to the test cluster's description, and returns its number.
    pub fn grow(&mut self, is_witness: bool) -> Result<usize, Failure> {
        check_size(self.state.nodes + 1, self.state.disks, self.state.port_base)?;
        if is_witness && !self.state.are_nodes_hosts() {
            return Err(Failure::usage(
                "the nodes of this cluster share one host, so a witness would not help it survive the loss of a host",
                "start a new cluster with --witness or --disks in another --data",
            ));
        }
        self.state.witnesses.extend(is_witness.then_some(self.state.nodes));
        self.state.nodes += 1;
        Ok(self.state.nodes - 1)
    }

    pub fn save(&self) -> Result<(), Failure> {
        let text = serde_json::to_string_pretty(&self.state).map_err(|error| {
            Failure::new(
                format!("the description of the cluster cannot be written: {error}"),
                "report this as a bug",
            )
        })?;
        write_secret(&self.dir.join("dev.json"), &text)
    }

    pub fn node(&self, index: usize) -> DevNode {
        let first = usize::from(self.state.port_base) + ports_per_node(self.state.disks) * index;
        // `check_size` has checked that all ports fit.
        let first = u16::try_from(first).unwrap_or_default();
        let is_witness = self.state.witnesses.contains(&index);
        DevNode {
            index,
            dir: self.dir.join(format!("node-{index}")),
            s3_port: first,
            rest_port: first + 1,
            node_port: first + 2,
            disk_count: if is_witness { 1 } else { self.state.disks },
            is_witness,
        }
    }

    /// The nodes of the test cluster, except those that have left it.
    pub fn nodes(&self) -> Vec<DevNode> {
        (0..self.state.nodes)
            .map(|index| self.node(index))
            .filter(|node| !node.has_left())
            .collect()
    }

    pub fn s3_endpoint(&self, node: &DevNode) -> String {
        format!("{}://127.0.0.1:{}", self.state.scheme(), node.s3_port)
    }

    pub fn rest_endpoint(&self, node: &DevNode) -> String {
        format!("{}://127.0.0.1:{}", self.state.scheme(), node.rest_port)
    }

    /// The endpoint to print for people. With TLS it names `localhost`, because some clients, such as pgBackRest,
    /// compare only the DNS names of a certificate.
    pub fn for_people(&self, endpoint: &str) -> String {
        if self.state.tls {
            endpoint.replace("127.0.0.1", "localhost")
        } else {
            endpoint.to_owned()
        }
    }

    /// The authority that clients must trust, with TLS.
    pub fn ca_bundle(&self) -> Option<PathBuf> {
        self.state.tls.then(|| self.dir.join("tls").join("ca.pem"))
    }
}

/// A file lock held while nodes are started or stopped, so that two commands do not start the same node.
pub struct DevLock(#[expect(dead_code, reason = "locked as long as the file is open")] File);

impl DevLock {
    /// Locks the cluster's directory. Fails at once if another command holds the lock.
    pub fn take(dir: &Path) -> Result<Self, Failure> {
        let path = dir.join("lock");
        let file = OpenOptions::new()
            .create(true)
            .write(true)
            .truncate(false)
            .open(&path)
            .map_err(|error| Failure::io(format!("{} cannot be opened", path.display()), &error))?;
        match file.try_lock() {
            Ok(()) => Ok(Self(file)),
            Err(std::fs::TryLockError::WouldBlock) => Err(Failure::new(
                format!(
                    "another `holdfast dev` is starting or stopping nodes in {}",
                    dir.display()
                ),
                "wait until it is done, and try again",
            )),
            Err(std::fs::TryLockError::Error(error)) => {
                Err(Failure::io(format!("{} cannot be locked", path.display()), &error))
            }
        }
    }
}

/// Creates a directory that only this user can read.
pub fn make_dir(dir: &Path) -> Result<(), Failure> {
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
        .map_err(|error| Failure::io(format!("{} cannot be created", dir.display()), &error))
}

pub fn absolute(dir: &Path) -> Result<PathBuf, Failure> {
    std::fs::canonicalize(dir).map_err(|error| Failure::io(format!("{} cannot be found", dir.display()), &error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_wrong_value_of_a_known_setting_is_explained() {
        assert!(why_refused("unsafe_no_sync=perhaps").is_some_and(|why| why.contains("boolean")));
        assert_eq!(why_refused("unsafe_no_sink=true"), None);
    }

    #[test]
    fn ports_follow_the_node_number() {
        let cluster = DevCluster {
            dir: "/x".into(),
            state: DevState::new(3, 9000, false, false).expect("valid"),
        };
        let ports: Vec<_> = cluster
            .nodes()
            .iter()
            .map(|n| (n.s3_port, n.rest_port, n.node_port))
            .collect();
        assert_eq!(ports, [(9000, 9001, 9002), (9010, 9011, 9012), (9020, 9021, 9022)]);
        assert_eq!(cluster.s3_endpoint(&cluster.node(1)), "http://127.0.0.1:9010");
    }

    #[test]
    fn many_disks_widen_the_ports_of_a_node_and_count_as_members() {
        let state = |disks| DevState::new(3, 9000, false, false).expect("valid").with_disks(disks);
        let second_s3_port = |disks| {
            let (dir, state) = ("/x".into(), state(disks).expect("fits"));
            DevCluster { dir, state }.node(1).s3_port
        };
        assert_eq!([4, 5, 12, 85].map(second_s3_port), [9010, 9020, 9030, 9180]);
        assert!([0, 86, usize::MAX].into_iter().all(|disks| state(disks).is_err()));
    }

    #[test]
    fn a_witness_needs_two_other_hosts_and_is_no_setting_for_all() {
        let state = |nodes| DevState::new(nodes, 9000, false, false).expect("valid");
        assert!(state(2).with_witness().is_err());
        assert!(state(3).with_settings(&["witness=true".to_owned()]).is_err());
        let grown = |state, is_witness| {
            let mut cluster = DevCluster {
                dir: "/x".into(),
                state,
            };
            cluster.grow(is_witness).ok().map(|_| cluster.state.witnesses)
        };
        assert_eq!(grown(state(3), true), None);
        let with_witness = || state(3).with_witness().expect("fits");
        assert_eq!(grown(with_witness(), false), Some(vec![2]));
        assert_eq!(grown(with_witness(), true), Some(vec![2, 3]));
    }

    #[test]
    fn clusters_that_do_not_fit_are_refused() {
        assert!(DevState::new(0, 9000, false, false).is_err());
        assert!(DevState::new(3, 0, false, false).is_err());
        assert!(DevState::new(3, 65_510, false, false).is_err());
        assert!(DevState::new(3, 65_500, false, false).is_ok());
    }

    #[test]
    fn keys_are_fresh_and_of_their_alphabet() {
        let one = DevState::new(1, 9000, false, false).expect("valid");
        let two = DevState::new(1, 9000, false, false).expect("valid");
        assert_ne!(one.secret_key, two.secret_key);
        assert_eq!((one.access_key.len(), one.secret_key.len()), (20, 40));
        assert!(one.secret_key.bytes().all(|byte| ALPHANUMERIC.contains(&byte)));
    }
}

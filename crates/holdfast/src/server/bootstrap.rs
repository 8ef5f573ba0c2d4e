//! Makes a new node a member of a cluster: it founds one or joins one (rule L7).

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_node::cluster::RootKey;
use holdfast_node::founding::{
    CredentialSource, FoundConfig, Founder, FoundingError, JOINING_KEY_FILE, JoinConfig, NodeDescription, Registration,
    SettingsError, found_alone, join, join_existing,
};
use holdfast_node::identity::NodeIdentity;
use holdfast_node::runtime::{ClusterSpec, MemberAddresses};
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::input::secret_file::write_secret;
use holdfast_terminal::local_node::is_loopback;
use tracing::{info, warn};

use crate::advice::{AdvisedError, start_once_with, step_at};
use crate::config::{BootstrapMode, LostDiskAction, ServerConfig};
use crate::server::data_dir::DataDir;
use crate::server::worker::{NodeProgress, Worker};
use crate::server::{JOIN_TOKEN_FILE, NodeListener, admission, secrets, supervisor, witness};

/// A new cluster has 2¹⁰ partitions: balanced to a percent with ten nodes, and few enough for any message (rule L1).
const PARTITION_BITS: u8 = 10;

/// Founds or joins a cluster, and waits for other nodes without a timeout. A restart resumes from the progress on disk.
pub async fn bootstrap(
    config: &ServerConfig,
    data_dir: &DataDir,
    listener: NodeListener,
    worker: Option<&Worker>,
) -> Result<NodeIdentity, Failure> {
    check_no_store(config)?;
    witness::check_founding(config)?;
    let description = describe(config, data_dir.disk_bytes());
    let data = data_dir.path().to_owned();
    if !matches!(
        config.bootstrap,
        BootstrapMode::Alone | BootstrapMode::Found { members: 1, .. }
    ) {
        // Reports readiness early, or a script that starts machines one by one would wait forever at the first.
        supervisor::ready("waiting for the other nodes, to found or join the cluster");
    }
    match &config.bootstrap {
        BootstrapMode::Alone => {
            check_intended(config)?;
            let root = secrets::root_key(config)?;
            let founding = found_alone(&data, description, encode_cluster(config, root)).map_err(founding_failure)?;
            if config.provisioning.import.is_some() {
                tracing::info!(cluster = %founding.identity.cluster, "this node founded a cluster for the import");
                return Ok(founding.identity);
            }
            warn!(
                cluster = %founding.identity.cluster, data = %std::path::absolute(&data).unwrap_or(data).display(),
                "the data directory was empty, so this node founded a new, empty cluster of one node. If you expected data \
                 here, stop the node, and mount its disk or correct the path"
            );
            Ok(founding.identity)
        }
        BootstrapMode::Found {
            members,
            token_file,
            secret_file,
            seeds,
        } => {
            // A disk's worker does not look for a cluster to rejoin, because the machine's other workers join this
            // founding.
            let returning = seeds.clone().zip(secret_file.clone()).filter(|_| worker.is_none());
            let returning = returning.map(|(seeds, secret_file)| JoinConfig {
                data: data.clone(),
                seeds,
                credential: CredentialSource::SecretFile(secret_file),
                description: description.clone(),
                node_bind: config.node_bind,
            });
            let secret = match secret_file {
                Some(path) => Some(admission::await_secret(path).await),
                None => None,
            };
            let founding = FoundConfig {
                data,
                nodes: usize::try_from(*members).unwrap_or(usize::MAX),
                description,
                secret,
            };
            let founder = Founder::open(founding).map_err(founding_failure)?;
            let token = format!("{}\n", founder.token());
            data_dir.write_secret(JOIN_TOKEN_FILE, &token)?;
            if let Some(path) = token_file {
                write_secret(path, &token)?;
            }
            if let Some(worker) = worker {
                worker.report(NodeProgress::Founding(founder.token()));
            }
            if worker.is_none() || *members as usize > config.directories.len() {
                admission::log_how_to_join(config, data_dir, *members);
            }
            let identity = found_or_return(config, founder, listener, returning).await?;
            data_dir.remove(JOIN_TOKEN_FILE)?;
            data_dir.remove(JOINING_KEY_FILE)?;
            Ok(identity)
        }
        BootstrapMode::Join { seeds, credential } => {
            info!(%seeds, own = config.node_advertise, "looking for a member or the founder, to join its cluster");
            let joining = JoinConfig {
                data,
                seeds: seeds.clone(),
                credential: admission::from_credential(credential)?,
                description,
                node_bind: config.node_bind,
            };
            Ok(join(joining).await.map_err(founding_failure)?.identity)
        }
    }
}

/// Founds the cluster, unless one with the same secret admits this node first. The founding goes on meanwhile, because
/// the operator may be about to wipe the other nodes, too.
async fn found_or_return(
    config: &ServerConfig,
    founder: Founder,
    listener: NodeListener,
    returning: Option<JoinConfig>,
) -> Result<NodeIdentity, Failure> {
    let (own, root) = (founder.token().cluster, secrets::root_key(config)?);
    let existing = async move { Some(join_existing(returning?, own).await) };
    tokio::select! {
        founding = founder.run(listener, encode_cluster(config, root)) => {
            let founding = founding.map_err(founding_failure)?;
            info!(cluster = %founding.identity.cluster, members = founding.members.len(), "the cluster is founded");
            Ok(founding.identity)
        }
        Some(joined) = existing => Ok(joined.map_err(founding_failure)?.identity),
    }
}

/// Refuses to found a cluster over a store whose identity is missing. The new cluster would serve one member's share of
/// the objects as if it were all of them. Only the operator can know that the store was that of a single node.
pub fn check_no_store(config: &ServerConfig) -> Result<(), Failure> {
    let is_allowed = match config.bootstrap {
        BootstrapMode::Alone | BootstrapMode::Found { members: 1, .. } => {
            config.disk_lost == Some(LostDiskAction::GiveUp)
        }
        BootstrapMode::Found { .. } => false,
        // A node that joins may have a store without an identity here, because joining makes that check itself.
        BootstrapMode::Join { .. } => true,
    };
    if is_allowed || !holdfast_store::store_exists(&config.data.join("store")) {
        return Ok(());
    }
    let identity = holdfast_node::identity::directory(&config.data);
    let restore = step_at(
        StepKind::RestoreIdentity,
        "restore the identity directory from a backup",
        &identity,
    );
    let replace = "move the data directory away, join with an empty one, and replace this node";
    let found = start_once_with("give-up").followed_by(
        ", but only if this was the cluster's only node: it founds a new cluster with a new root key, which serves the store",
    );
    Err(Failure::advising(
        format!("{} is missing, though this node has a store", identity.display()),
        Advice::first([restore])
            .otherwise([AdviceStep::new(StepKind::Other, replace)])
            .otherwise([found]),
    ))
}

/// Refuses to found a cluster of one node by default, if other machines can reach this node. Its data directory may be
/// empty only because a disk is not mounted, and clients must not be served an empty cluster.
///
/// A standalone command line means a new store. Several directories are exempt while each must have its own disk (rule
/// K1).
pub fn check_intended(config: &ServerConfig) -> Result<(), Failure> {
    let mut bound = [config.s3_bind, config.rest_bind, config.node_bind].into_iter();
    let are_mounts_checked = config.needs_launcher() && !config.allow_shared_disk;
    if config.is_standalone || are_mounts_checked || bound.all(|address| address.ip().is_loopback()) {
        return Ok(());
    }
    let name = "add --found 1 (HOLDFAST_FOUND=1) for a cluster of one node, or --join, if it is new";
    let next = Advice::first([step_at(
        StepKind::MountDisk,
        "if this node had data, mount its disk",
        &config.data,
    )])
    .otherwise([AdviceStep::new(StepKind::CorrectSettings, name)]);
    let what = "the data directory is empty, and the settings do not name a cluster to found or join";
    Err(Failure::advising(what, next).exit(Exit::Usage))
}

/// Warns if the configured name differs from the one with which the node joined, which cannot change any more.
pub fn warn_of_settled_differences(identity: &NodeIdentity, config: &ServerConfig) {
    // A worker gets no warning, because its name depends on the order of the directories and is no setting.
    if identity.name != config.name && config.worker.is_none() {
        warn!(
            member = identity.name,
            configured = config.name,
            "this node keeps the name with which it joined the cluster; the configured name is not used"
        );
    }
}

/// The present addresses of this member, which it announces to the other members if they have changed.
///
/// `None` if other machines could reach the member before, and cannot with the present settings: these may have lost
/// their `--advertise`, and the other members must not lose the node.
pub fn moved_addresses(identity: &NodeIdentity, config: &ServerConfig) -> Option<MemberAddresses> {
    let cluster = ClusterSpec::decode(&identity.layout).ok()?;
    let founded = cluster.addresses.iter().find(|at| at.node == identity.node)?;
    if is_loopback(&config.node_advertise) && !is_loopback(&founded.peer) {
        warn!(
            founded = founded.peer,
            configured = config.node_advertise,
            "other nodes cannot connect to the configured address, and keep using the former one: add --advertise HOST"
        );
        return None;
    }
    Some(MemberAddresses {
        node: identity.node,
        peer: config.node_advertise.clone(),
        s3: config.s3_advertise.clone(),
        rest: config.member_rest_advertise().to_owned(),
    })
}

/// Makes the checks of founding and joining that need neither the disk nor another node.
pub fn check_settings(config: &ServerConfig) -> Result<(), Failure> {
    witness::check_founding(config)?;
    let size = match config.bootstrap {
        BootstrapMode::Found { members, .. } => Founder::check_size(members as usize),
        _ => Ok(()),
    };
    size.and(describe(config, 0).check())
        .map_err(|error| founding_failure(error.into()))
}

fn describe(config: &ServerConfig, disk_bytes: u64) -> NodeDescription {
    NodeDescription {
        name: config.name.clone(),
        node_address: config.node_advertise.clone(),
        s3_address: config.s3_advertise.clone(),
        rest_address: config.member_rest_advertise().to_owned(),
        zone: config.zone.clone(),
        host: config.host.clone(),
        capacity_bytes: config.capacity_bytes.unwrap_or(disk_bytes),
        is_witness: config.is_witness,
    }
}

/// Whether this machine's disks are the only members of the new cluster. Only then is it erasure-coded from the start:
/// several machines would read fragments over the network, and a minority of them could not read at all.
fn is_one_machine(config: &ServerConfig) -> bool {
    let disks = config.directories.len();
    config.worker.is_some()
        && matches!(config.bootstrap, BootstrapMode::Found { members, .. } if members as usize == disks)
}

fn encode_cluster(
    config: &ServerConfig,
    root: RootKey,
) -> impl FnOnce(&[Registration]) -> Result<Vec<u8>, SettingsError> {
    move |nodes| {
        let cluster = ClusterSpec::found(nodes, PARTITION_BITS, root)?;
        let cluster = if is_one_machine(config) {
            cluster.of_disks().coded()
        } else if config.worker.is_some() {
            cluster.of_disks()
        } else {
            cluster
        };
        Ok(cluster.counting_zones().encode())
    }
}

pub fn founding_failure(error: FoundingError) -> Failure {
    match error {
        FoundingError::Settings(error) => Failure::usage(error.to_string(), error.advice()),
        FoundingError::Refused(_) | FoundingError::Founder(_) => error.into_failure().exit(Exit::Denied),
        other => other.into_failure(),
    }
}

#[cfg(test)]
mod tests {
    use super::check_intended;
    use crate::config::{NodeSettings, resolve};

    #[test]
    fn a_node_that_others_reach_does_not_found_a_cluster_by_mistake() {
        let of = |bind: &str| {
            let bind = Some(bind.parse().expect("an address"));
            resolve(NodeSettings {
                bind,
                ..NodeSettings::default()
            })
            .expect("valid")
        };
        assert!(check_intended(&of("127.0.0.1")).is_ok() && check_intended(&of("::1")).is_ok());
        let refused = check_intended(&of("::")).expect_err("its disk may not be mounted");
        assert!(refused.advice.contains("--found 1"), "{refused}");
    }

    #[test]
    fn several_directories_must_say_so_only_if_they_may_share_a_disk() {
        for is_shared in [false, true] {
            let lines = format!("data = '/mnt/d{{1..2}}'\nbind = '::'\nallow_shared_disk = {is_shared}");
            let config = resolve(toml::from_str(&lines).expect("settings")).expect("valid");
            assert_eq!(check_intended(&config).is_err(), is_shared);
        }
    }
}

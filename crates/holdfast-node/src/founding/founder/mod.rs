//! The founder: registers the other nodes and founds the cluster. `registrar` records the
//! registrations, and `state` makes them durable. [`found_alone`] and [`found_together`] found a
//! cluster without a network.

mod registrar;
pub(super) mod state;

use super::proof::SharedSecret;
use super::registration::{NodeDescription, Registration};
use super::token::JoinToken;
use super::{FoundedMember, FoundingError, SettingsError};
use crate::founding::admission::JoinService;
use crate::founding::founder::registrar::Registrar;
use crate::founding::founder::state::{FoundingState, path_after, path_before};
use crate::identity::{IdentityError, NodeIdentity, files};
use crate::peer::{Hello, PeerConfig, PeerConnections, PeerLimits, PeerReceiver};
use crate::tls::authority::{generate_key, public_key};
use bytes::Bytes;
use holdfast_core::layout::MEMBERS_MAX;
use holdfast_core::types::ids::{ActorId, NodeId};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::time::{Instant, interval_at};
use tracing::info;

/// Settings of a founder.
#[derive(Clone, Debug)]
pub struct FoundConfig {
    /// The node's data directory. Must exist.
    pub data: PathBuf,
    /// How many nodes found the cluster, including this one.
    pub nodes: usize,
    /// The founder's own name and addresses.
    pub description: NodeDescription,
    /// The secret that all nodes were given beforehand, if there is one. The token admits nodes as
    /// well.
    pub secret: Option<SharedSecret>,
}

/// How often a founder logs that it is still waiting.
const LOG_EVERY: Duration = Duration::from_secs(30);

/// A node that is about to found a cluster. It continues a founding that was begun in its data
/// directory.
#[derive(Debug)]
pub struct Founder {
    registrar: Arc<Registrar>,
    token: JoinToken,
}

impl Founder {
    /// Refuses a number of members that no cluster can have.
    pub fn check_size(nodes: usize) -> Result<(), SettingsError> {
        if nodes == 0 || nodes > MEMBERS_MAX {
            return Err(SettingsError::new(
                format!("a cluster has 1 to {MEMBERS_MAX} members, and cannot be founded by {nodes}"),
                "choose such a number for --found or --cluster-of; each disk counts as a member",
            ));
        }
        Ok(())
    }

    /// Makes the authority and the token durable, or loads those of an earlier start.
    pub fn open(config: FoundConfig) -> Result<Self, FoundingError> {
        let expected = u32::try_from(config.nodes).unwrap_or(u32::MAX);
        Self::check_size(config.nodes)?;
        config.description.check()?;
        if NodeIdentity::load(&config.data)?.is_some() {
            let problem = "this node is already a member of a cluster";
            return Err(SettingsError::new(problem, "start it without --found").into());
        }
        let path = path_before(&config.data);
        let state = if let Some(mut state) = FoundingState::load(&path)? {
            let registered = state.registrations.len();
            if expected < state.expected && config.nodes < registered {
                let problem = format!("{registered} nodes are already registered, more than --found {expected}");
                return Err(SettingsError::new(problem, "start the founder with at least that number").into());
            }
            state.expected = expected;
            if let Some(founder) = state.registrations.first_mut() {
                founder.description = config.description;
            }
            info!(cluster = %state.cluster, registered, expected, "the founding that an earlier start began continues");
            state
        } else {
            FoundingState::begin(expected, config.description)?
        };
        state.save(&path)?;
        let token = state.token();
        Ok(Self {
            registrar: Registrar::new(config.data, state, config.secret.as_ref()),
            token,
        })
    }

    /// The token that the operator gives to the other nodes.
    #[must_use]
    pub fn token(&self) -> JoinToken {
        self.token
    }

    /// Certificate of the authority, for tests.
    #[cfg(test)]
    pub(super) fn authority(&self) -> Vec<u8> {
        self.registrar.state().authority.certificate().to_vec()
    }

    /// Registers nodes on the node port until all are there, has `compose` make the payload, and
    /// founds the cluster. No cluster is founded if `compose` fails.
    pub async fn run(
        self,
        listener: Arc<TcpListener>,
        compose: impl FnOnce(&[Registration]) -> Result<Vec<u8>, SettingsError>,
    ) -> Result<FoundedMember, FoundingError> {
        let credentials = self.registrar.state().credentials()?;
        let listening = PeerConfig {
            credentials,
            actor: ActorId(0),
            boot: 0,
            format_levels: (0, 0),
            members: Vec::new(),
            limits: PeerLimits::default(),
            is_worker: false,
            registration_handler: Some(JoinService::new(self.registrar.clone())),
            gateway_handler: None,
        };
        // The node port listens without members, but with its usual limits for unauthenticated clients.
        let connections = PeerConnections::start(listening, listener, Arc::new(NoPeers))?;
        let mut reminder = interval_at(Instant::now() + LOG_EVERY, LOG_EVERY);
        loop {
            tokio::select! {
                () = self.registrar.all_registered() => break,
                _ = reminder.tick() => self.registrar.log_progress(),
            }
        }
        drop(connections);
        self.registrar.found(compose)
    }
}

/// Founds a cluster of this node alone, without a network.
pub fn found_alone(
    data: &Path,
    description: NodeDescription,
    compose: impl FnOnce(&[Registration]) -> Result<Vec<u8>, SettingsError>,
) -> Result<FoundedMember, FoundingError> {
    let founder = Founder::open(FoundConfig {
        data: data.to_owned(),
        nodes: 1,
        description,
        secret: None,
    })?;
    founder.registrar.found(compose)
}

/// Founds a cluster of nodes whose data directories are all on this machine, without a network. For
/// tests, and for trying Holdfast out. The first node is the founder.
pub fn found_together(
    nodes: Vec<(PathBuf, NodeDescription)>,
    compose: impl FnOnce(&[Registration]) -> Result<Vec<u8>, SettingsError>,
) -> Result<Vec<FoundedMember>, FoundingError> {
    let count = nodes.len();
    let mut nodes = nodes.into_iter();
    let Some((data, description)) = nodes.next() else {
        return Err(no_nodes());
    };
    let founder = Founder::open(FoundConfig {
        data,
        nodes: count,
        description,
        secret: None,
    })?;
    let mut others = Vec::new();
    for (data, description) in nodes {
        let key = generate_key()?;
        let public_key = public_key(&key)?;
        founder.registrar.state().add(public_key, description);
        others.push((data, key));
    }
    let first = founder.registrar.found(compose)?;
    let mut founded = vec![first.clone()];
    let state = founder.registrar.state();
    for ((data, key), member) in others.into_iter().zip(first.members.iter().skip(1)) {
        let identity = state.identity(member, key, &first.identity.layout)?;
        identity.create(&data, &[])?;
        founded.push(FoundedMember {
            identity,
            members: first.members.clone(),
        });
    }
    Ok(founded)
}

/// The token and the nodes of the founding, kept for members that missed their answer. `None` on every
/// node but the founder.
pub(crate) fn finished_founding(data: &Path) -> Result<Option<FoundingState>, FoundingError> {
    // Removes a leftover `identity.founding`, which holds secrets. It remains if this node was killed right after
    // founding, or has given up a founding to join.
    let before = path_before(data);
    files::remove_file(&before).map_err(|error| IdentityError::io(&before, &error))?;
    FoundingState::load(&path_after(data))
}

pub(super) fn no_nodes() -> FoundingError {
    SettingsError::new("a cluster needs at least one node", "name the nodes that found it").into()
}

/// A receiver that ignores everything, because a node has no peers before the founding.
struct NoPeers;

impl PeerReceiver for NoPeers {
    fn prepare_to_send(&self) -> bool {
        true
    }

    fn message(&self, _: NodeId, _: Bytes, _: Bytes) {}
    fn up(&self, _: &Hello) {}
    fn down(&self, _: NodeId) {}
}

//! The founder's part in registrations: it records them, and answers when the cluster is founded.
//!
//! Files are written on the task that serves a registration. That blocks it for a few milliseconds,
//! once for each node of a cluster, which is not worth a thread.

use super::state::{FoundingState, path_before};
use crate::founding::admission::challenge::{ChallengeFailure, ProofKeys};
use crate::founding::admission::{Admitter, Applicant};
use crate::founding::founder::no_nodes;
use crate::founding::message::{FoundedReply, JoinMessage};
use crate::founding::proof::SharedSecret;
use crate::founding::registered_with::RegisteredWith;
use crate::founding::registration::{NodeDescription, Registration};
use crate::founding::{FoundedMember, FoundingError, SettingsError};
use crate::identity::files::{self, PUBLIC, SECRET};
use crate::tls::authority::fingerprint;
use async_trait::async_trait;
use holdfast_core::layout::COPIES_BESIDE_WITNESS;
use holdfast_core::types::ids::NodeId;
use parking_lot::{Mutex, MutexGuard};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;
use tracing::{info, warn};

#[derive(Clone, Copy, Debug)]
struct FoundingProgress {
    registered: u32,
    expected: u32,
    founded: bool,
}

/// Serves nodes that register.
pub struct Registrar {
    data: PathBuf,
    secret: Option<SharedSecret>,
    state: Mutex<FoundingState>,
    progress: watch::Sender<FoundingProgress>,
}

impl std::fmt::Debug for Registrar {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registrar")
            .field("data", &self.data)
            .finish_non_exhaustive()
    }
}

#[async_trait]
impl Admitter for Registrar {
    async fn proof_keys(&self) -> Result<ProofKeys, ChallengeFailure> {
        let state = self.state();
        Ok(ProofKeys {
            cluster: state.cluster,
            authority: fingerprint(state.authority.certificate()),
            founding_token: Some(state.token_secret),
            tokens: Vec::new(),
            secret: self.secret.clone(),
            admits_by_secret: true,
        })
    }

    async fn register(&self, applicant: &Applicant) -> Result<(NodeId, JoinMessage), ChallengeFailure> {
        let node = self.record(applicant.public_key.clone(), applicant.description.clone())?;
        let FoundingProgress {
            registered, expected, ..
        } = *self.progress.borrow();
        let (founder, founder_name) = self.founder();
        Ok((
            node,
            JoinMessage::Registered {
                node,
                founder,
                founder_name,
                registered,
                expected,
            },
        ))
    }

    async fn answer(&self, node: NodeId, _: &Applicant) -> Result<FoundedReply, ChallengeFailure> {
        // The wait cannot fail, because the channel's sender lives as long as `self`.
        let _ = self.progress.subscribe().wait_for(|progress| progress.founded).await;
        self.reply(node).map_err(ChallengeFailure::later)
    }
}

impl Registrar {
    pub fn new(data: PathBuf, state: FoundingState, secret: Option<&SharedSecret>) -> Arc<Self> {
        let (progress, _) = watch::channel(FoundingProgress::of(&state));
        Arc::new(Self {
            data,
            secret: secret.cloned(),
            state: Mutex::new(state),
            progress,
        })
    }

    pub fn state(&self) -> MutexGuard<'_, FoundingState> {
        self.state.lock()
    }

    /// Waits until all nodes that found the cluster are registered.
    pub async fn all_registered(&self) {
        // The wait cannot fail, because the channel's sender lives as long as `self`.
        let _ = self
            .progress
            .subscribe()
            .wait_for(|progress| progress.registered >= progress.expected)
            .await;
    }

    fn founder(&self) -> (NodeId, String) {
        let state = self.state();
        let founder = state.registrations.first();
        founder.map_or((NodeId(0), String::new()), |founder| {
            (founder.id, founder.description.name.clone())
        })
    }

    /// Logs which nodes are registered and how many are missing.
    pub fn log_progress(&self) {
        let state = self.state();
        let names: Vec<&str> = state
            .registrations
            .iter()
            .map(|node| node.description.name.as_str())
            .collect();
        info!(
            registered = names.len(),
            expected = state.expected,
            names = names.join(", "),
            "waiting for more nodes to register. If this node was a member of a cluster before, it has lost its \
             identity: stop it, and restore its identity directory from a backup. Without one, put the address of \
             another member first in --join, leave --found out, and run `holdfast recover` there"
        );
    }

    /// Registers a node durably, or returns why it is refused.
    fn record(&self, public_key: Vec<u8>, description: NodeDescription) -> Result<NodeId, ChallengeFailure> {
        let mut state = self.state();
        let known = state
            .registrations
            .iter()
            .position(|registration| registration.public_key == public_key);
        if state.payload.is_some() {
            return Err(ChallengeFailure::Later("the founder is starting".into()));
        }
        check_unique(&state, known, &description)?;
        if description.is_witness {
            check_witness(&state, &public_key)?;
        }
        let before = state.registrations.clone();
        let at = match known {
            Some(known) => {
                if let Some(registration) = state.registrations.get_mut(known) {
                    registration.description = description;
                }
                known
            }
            None if before.len() >= state.expected as usize => {
                return Err(refuse(format!("all {} nodes are registered already", state.expected)));
            }
            None => {
                // A trial certificate checks the node's public key now, so that a bad key cannot fail the founding.
                state
                    .authority
                    .admit(NodeId(0), &public_key)
                    .map_err(|error| refuse(error.to_string()))?;
                state.add(public_key, description);
                before.len()
            }
        };
        if let Err(error) = state.save(&path_before(&self.data)) {
            state.registrations = before;
            warn!(
                advice = error.advice(),
                "cannot write a registration to disk, so the node was refused: {error}"
            );
            return Err(refuse(
                "the founder cannot write the registration to its disk; see its log",
            ));
        }
        let Some(registration) = state.registrations.get(at) else {
            return Err(refuse("the founder has lost this registration; this is a bug"));
        };
        info!(
            node = %registration.id,
            name = registration.description.name,
            address = registration.description.node_address,
            registered = state.registrations.len(),
            expected = state.expected,
            "node registered"
        );
        self.progress.send_replace(FoundingProgress::of(&state));
        Ok(registration.id)
    }

    /// Composes the payload, makes the founding durable, and wakes all nodes that wait for it. If
    /// `compose` fails, nothing is founded.
    pub fn found(
        &self,
        compose: impl FnOnce(&[Registration]) -> Result<Vec<u8>, SettingsError>,
    ) -> Result<FoundedMember, FoundingError> {
        let mut state = self.state();
        let payload = compose(&state.registrations)?;
        let (Some(founder), key) = (state.registrations.first(), state.key.clone()) else {
            return Err(no_nodes());
        };
        let identity = state.identity(founder, key, &payload)?;
        let with = RegisteredWith {
            address: founder.description.node_address.clone(),
            founder: founder.id,
            name: founder.description.name.clone(),
        };
        state.payload = Some(payload);
        let further = [
            ("founding", state.encode(), SECRET),
            (RegisteredWith::FILE, with.encode(), PUBLIC),
        ];
        if let Err(error) = identity.create(&self.data, &further) {
            state.payload = None;
            return Err(error.into());
        }
        let before = path_before(&self.data);
        if let Err(error) = files::remove_file(&before) {
            warn!(
                path = %before.display(),
                "cannot remove the file of the finished founding, which contains secrets; remove it: {error}"
            );
        }
        info!(cluster = %state.cluster, members = state.registrations.len(), "cluster founded");
        self.progress.send_replace(FoundingProgress::of(&state));
        Ok(FoundedMember {
            identity,
            members: state.registrations.clone(),
        })
    }

    /// The answer to a member once the cluster is founded.
    fn reply(&self, node: NodeId) -> Result<FoundedReply, FoundingError> {
        let state = self.state();
        let (Some(member), Some(payload)) = (
            state.registrations.iter().find(|registration| registration.id == node),
            &state.payload,
        ) else {
            return Err(FoundingError::Founder(format!("node {node} is not registered")));
        };
        Ok(FoundedReply {
            cluster: state.cluster,
            node,
            certificate: state.authority.admit(node, &member.public_key)?,
            authority: state.authority.certificate().to_vec(),
            authority_key: state.authority.key(),
            secret: state.secret.clone(),
            members: state.registrations.clone(),
            payload: payload.clone(),
            keys: Vec::new(),
            member_list: Vec::new(),
        })
    }
}

impl FoundingProgress {
    fn of(state: &FoundingState) -> Self {
        Self {
            registered: u32::try_from(state.registrations.len()).unwrap_or(u32::MAX),
            expected: state.expected,
            founded: state.payload.is_some(),
        }
    }
}

fn refuse(reason: impl Into<String>) -> ChallengeFailure {
    ChallengeFailure::Refused(reason.into())
}

/// Fails if the witness with this key does not fit the founding (rule W1). Once it is registered, only the founder could
/// fail for it, and with it the whole founding.
fn check_witness(state: &FoundingState, public_key: &[u8]) -> Result<(), ChallengeFailure> {
    if state.expected as usize <= COPIES_BESIDE_WITNESS {
        return Err(refuse(format!(
            "a witness needs two other members, and the founder waits for only {} in all; start the founder with --found \
             or --cluster-of 3 or more, or this node without --witness",
            state.expected
        )));
    }
    let mut others = state
        .registrations
        .iter()
        .filter(|other| other.public_key != public_key);
    match others.find(|other| other.description.is_witness) {
        Some(other) => Err(refuse(format!(
            "\"{}\" is registered as the witness, and a cluster has only one; start this node without --witness",
            other.description.name
        ))),
        None => Ok(()),
    }
}

/// Fails if another node has the same name or address.
fn check_unique(
    state: &FoundingState,
    known: Option<usize>,
    description: &NodeDescription,
) -> Result<(), ChallengeFailure> {
    let others = || {
        state
            .registrations
            .iter()
            .enumerate()
            .filter(|(index, _)| Some(*index) != known)
    };
    if others().any(|(_, other)| other.description.name == description.name) {
        return Err(refuse(format!(
            "another node is registered as \"{}\"; give this one another name. If it is the same node and its data \
             directory was emptied, start the founding again with an empty data directory on the founder",
            description.name
        )));
    }
    if others().any(|(_, other)| other.description.node_address == description.node_address) {
        return Err(refuse(format!(
            "another node registered with the node address {}; give this one an address of its own",
            description.node_address
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::authority::{generate_key, public_key};

    #[test]
    fn a_witness_that_does_not_fit_is_refused_and_one_that_fits_is_stored() {
        let data = std::env::temp_dir().join(format!("holdfast-registrar-witness-{}", std::process::id()));
        std::fs::create_dir_all(&data).expect("directory");
        let node = |name: &str, is_witness| NodeDescription {
            name: name.into(),
            node_address: format!("{name}:9002"),
            is_witness,
            ..NodeDescription::default()
        };
        let founder_of = |expected| {
            let state = FoundingState::begin(expected, node("a", false)).expect("begun");
            Registrar::new(data.clone(), state, None)
        };
        let is_refused = |outcome: Result<NodeId, ChallengeFailure>, words: &str| matches!(outcome, Err(ChallengeFailure::Refused(why)) if why.contains(words));
        let [first, second] = [(); 2].map(|()| public_key(&generate_key().expect("key")).expect("public key"));
        assert!(is_refused(
            founder_of(2).record(first.clone(), node("w", true)),
            "two other members"
        ));

        let founder = founder_of(3);
        assert!(founder.record(first.clone(), node("w", true)).is_ok());
        assert!(
            founder.record(first, node("w", true)).is_ok(),
            "a witness may register again"
        );
        assert!(is_refused(founder.record(second.clone(), node("b", true)), "only one"));
        assert!(founder.record(second, node("b", false)).is_ok());
        let stored = FoundingState::load(&path_before(&data))
            .expect("readable")
            .expect("saved");
        let kinds = stored.registrations.iter().map(|node| node.description.is_witness);
        assert_eq!(Vec::from_iter(kinds), [false, true, false]);
        std::fs::remove_dir_all(&data).expect("removed");
    }
}

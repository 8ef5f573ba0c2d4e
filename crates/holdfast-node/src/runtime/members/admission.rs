//! How a member admits a node after the founding (rule L7). The node becomes a spare, and gets its
//! certificate only once a chosen layout names it.
//!
//! A join token is stored nowhere. It derives from the hour and from the cluster's secrets, so it ends
//! after a day, or when one of them is replaced.
//!
//! **Weak:** until then a token admits any number of nodes, and each gets all keys of the cluster.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use holdfast_core::layout::{Layout, LayoutChange, LayoutEdit, LayoutRefusal, LayoutStamp, MEMBERS_MAX, Member};
use holdfast_core::types::ids::NodeId;
use tokio::time::{Instant, timeout_at};
use tracing::{info, warn};

use crate::clock::unix_s;
use crate::cluster::secrets::{ADMIN_TOKEN_SETTING, ROOT_KEY_SETTING, TOKEN_KEY};
use crate::encoding::put_bytes;
use crate::founding::{
    Admitter, Applicant, ChallengeFailure, Entitlement, FoundedReply, FoundingState, INVALID_TOKEN, JoinMessage,
    JoinService, JoinToken, NodeDescription, ProofKeys, Registration, SharedSecret, TokenSecret, finished_founding,
    node_id, same_address,
};
use crate::runtime::{ClusterSpec, Inner, JoinSecretFile, MemberAddresses, RunningNode};
use crate::tls::authority::fingerprint;

const HOUR_S: u64 = 3600;
/// Whole hours for which a token is valid after the hour in which it was made.
const TOKEN_LIFE_H: u64 = 24;
/// How long an admission waits for a majority's secrets before it uses the member's own copy. That majority may depend
/// on the very node that wants to join.
const SECRETS_WITHIN: Duration = Duration::from_secs(2);

const SECRET_ENDED: &str = "the cluster is founded, so its secret admits no further node; join with a token from \
                            `holdfast cluster token`, or start a member with --admit-by-secret";

impl RunningNode {
    /// A token that admits nodes through any member, and its end in Unix milliseconds.
    pub async fn join_token(&self) -> (JoinToken, u64) {
        let hour = unix_s() / HOUR_S;
        let secret = token_of_hour(&self.join_key().await, hour);
        let token = JoinToken::new(self.identity().cluster, self.authority_fingerprint(), secret.0);
        (token, (hour + TOKEN_LIFE_H + 1) * HOUR_S * 1000)
    }

    fn authority_fingerprint(&self) -> [u8; 32] {
        fingerprint(&self.inner.keys.keyring().used().authority)
    }

    async fn join_key(&self) -> [u8; 32] {
        let keyring = self.inner.keys.keyring();
        let mut material = [&keyring.used().secret.0[..], &keyring.used().authority_key[..]].concat();
        let until = Instant::now() + SECRETS_WITHIN;
        for name in [TOKEN_KEY, ADMIN_TOKEN_SETTING, ROOT_KEY_SETTING] {
            let value = match timeout_at(until, self.client.setting(name)).await {
                Ok(Ok(value)) => value,
                _ => self.client.registry().setting(name).cloned(),
            };
            put_bytes(&mut material, value.as_deref().unwrap_or_default().as_bytes());
        }
        blake3::derive_key("holdfast join token key v1", &material)
    }

    /// Refuses a node that is incompatible with the present members.
    fn check_newcomer(&self, new: &NodeDescription) -> Result<(), ChallengeFailure> {
        let is_local = |address: &str| address.parse::<SocketAddr>().is_ok_and(|at| at.ip().is_loopback());
        let layout = self.layout();
        for at in self.addresses().iter().filter(|at| self.is_up(at.node)) {
            let name = name_of(&layout, at.node);
            if same_address(&at.peer, &new.node_address) {
                // The joiner retries: the member may be this machine before a wipe, not yet marked as down by gossip.
                return Err(ChallengeFailure::Later(format!(
                    "member {name} is up at {}; stop it, or give this node its own --advertise",
                    at.peer
                )));
            }
            if name == new.name {
                return Err(ChallengeFailure::Refused(format!(
                    "a member named {name} is up; give this node another --name"
                )));
            }
            if is_local(&at.peer) && !is_local(&new.node_address) && !new.node_address.starts_with("localhost:") {
                return Err(ChallengeFailure::Later(format!(
                    "other machines cannot reach member {name} at {}; restart it with --bind :: --advertise HOST",
                    at.peer
                )));
            }
        }
        Ok(())
    }

    async fn add_spare(&self, id: NodeId, new: NodeDescription) -> Result<(), ChallengeFailure> {
        if self.inner.member_list().former.contains(&id) {
            return Err(ChallengeFailure::Refused(
                "it was removed from the cluster; keep its data, and start it with another, empty data directory"
                    .into(),
            ));
        }
        self.check_newcomer(&new)?;
        let name = free_name(&self.layout(), &new.name);
        let member = Member {
            id,
            name: name.clone(),
            zone: new.zone,
            host: new.host,
            capacity_bytes: new.capacity_bytes,
            is_witness: new.is_witness,
        };
        let edits = vec![LayoutEdit::Join(member, new.node_address)];
        let changed = self
            .change_layout(LayoutChange {
                edits,
                ..LayoutChange::default()
            })
            .await;
        changed.map_err(|refusal| match refusal {
            LayoutRefusal::TooLarge if self.layout().members().len() >= MEMBERS_MAX => {
                ChallengeFailure::Refused(format!(
                    "the cluster has {MEMBERS_MAX} members, which is the limit, and each disk and spare counts; \
                     drain or remove a member first"
                ))
            }
            LayoutRefusal::TooLarge => {
                ChallengeFailure::Refused("its name is too long; choose a shorter --name".into())
            }
            LayoutRefusal::NoMajority => ChallengeFailure::later("no majority of the members is up; start them"),
            _ => ChallengeFailure::later("another change of the members came first"),
        })?;
        info!(node = %id, name, "a node has joined as a spare");
        Ok(())
    }
}

fn token_of_hour(key: &[u8; 32], hour: u64) -> TokenSecret {
    let hash = blake3::keyed_hash(key, &hour.to_le_bytes());
    TokenSecret(std::array::from_fn(|at| hash.as_bytes()[at]))
}

/// The join tokens that are valid now. They include the next hour's, as another member's clock may be a little ahead.
fn valid_tokens(key: &[u8; 32], now_s: u64) -> Vec<TokenSecret> {
    let hour = now_s / HOUR_S;
    (hour.saturating_sub(TOKEN_LIFE_H)..=hour + 1)
        .map(|hour| token_of_hour(key, hour))
        .collect()
}

fn name_of(layout: &Layout, node: NodeId) -> String {
    layout
        .member(node)
        .map_or_else(|| node.to_string(), |member| member.name.clone())
}

/// Makes a member's name unique with a number, because a wiped machine rejoins while its old node id has the name.
fn free_name(layout: &Layout, wanted: &str) -> String {
    let (mut name, mut number) = (wanted.to_owned(), 1);
    while layout.members().iter().any(|member| member.name == name) {
        number += 1;
        name = format!("{wanted}-{number}");
    }
    name
}

struct AdmittingMember {
    node: Weak<Inner>,
    secret_file: Option<JoinSecretFile>,
    founding: Option<FoundingState>,
}

pub(in crate::runtime) fn handler(inner: &Arc<Inner>, secret_file: Option<JoinSecretFile>) -> Arc<JoinService> {
    let founding = finished_founding(&inner.data)
        .inspect_err(|error| warn!("a node that has missed the founding needs `holdfast cluster token`: {error}"));
    JoinService::new(Arc::new(AdmittingMember {
        node: Arc::downgrade(inner),
        secret_file,
        founding: founding.ok().flatten(),
    }))
}

impl AdmittingMember {
    fn node(&self) -> Result<RunningNode, ChallengeFailure> {
        self.node
            .upgrade()
            .and_then(|inner| inner.running())
            .ok_or_else(|| ChallengeFailure::later("that node is stopping"))
    }

    /// The founder's state, from which it answers founding members again, or `None` once a key was rotated. A stolen
    /// backup of the founder has the founding token and a registered key, and must not get new keys.
    fn open_founding(&self, node: &RunningNode) -> Option<&FoundingState> {
        (self.founding.as_ref()).filter(|_| node.inner.keys.keyring().is_as_founded())
    }

    /// Decides whether a node may join with the shared secret although this member admits no new nodes by that secret.
    fn check_secret_holder(&self, node: &RunningNode, id: NodeId, address: &str) -> Result<(), ChallengeFailure> {
        let (layout, now) = (node.layout(), std::time::Instant::now());
        let (is_member, is_founder) = (layout.role(id).is_some(), self.open_founding(node).is_some());
        let has_address = |at: &MemberAddresses| layout.is_serving(at.node) && same_address(&at.peer, address);
        let former = node.addresses().into_iter().find(has_address).filter(|_| !is_member);
        let mut returning = node.inner.returning.lock();
        if let Some(former) = &former {
            returning.note_request(id, former.node, now);
        }
        match former {
            _ if returning.is_approved(id, now) || (is_member && is_founder) => Ok(()),
            Some(former) => Err(ChallengeFailure::Later(format!(
                "the node has the address of the member {}, but an empty data directory; mount its disk and restart \
                 it, or, if the disk is new, run `holdfast recover --admit` on a running node",
                name_of(&layout, former.node)
            ))),
            None if is_founder => Err(ChallengeFailure::Refused(SECRET_ENDED.into())),
            // The joining node retries, as the founder may still answer it, or another member may admit by the secret.
            None => Err(ChallengeFailure::later(SECRET_ENDED)),
        }
    }
}

#[async_trait]
impl Admitter for AdmittingMember {
    async fn proof_keys(&self) -> Result<ProofKeys, ChallengeFailure> {
        let node = self.node()?;
        let (founding, secret_file) = (self.open_founding(&node), self.secret_file.as_ref());
        let secret = match secret_file.map(|file| file.path.clone()) {
            Some(path) => tokio::task::spawn_blocking(move || SharedSecret::read(&path).ok()).await,
            None => Ok(None),
        };
        Ok(ProofKeys {
            cluster: node.identity().cluster,
            authority: node.authority_fingerprint(),
            founding_token: founding.map(|founding| founding.token_secret),
            tokens: valid_tokens(&node.join_key().await, unix_s()),
            secret: secret.ok().flatten(),
            admits_by_secret: secret_file.is_some_and(|file| file.admits_new_nodes),
        })
    }

    async fn register(&self, applicant: &Applicant) -> Result<(NodeId, JoinMessage), ChallengeFailure> {
        let (node, new) = (self.node()?, applicant.description.clone());
        // A founding member keeps its registered id, because an earlier release drew those ids at random.
        let founders = self
            .founding
            .as_ref()
            .map_or(&[][..], |founding| &founding.registrations);
        let id = founders
            .iter()
            .find(|known| known.public_key == applicant.public_key)
            .map_or_else(|| node_id(&applicant.public_key), |known| known.id);
        if applicant.entitlement == Entitlement::SecretOnly {
            self.check_secret_holder(&node, id, &new.node_address)?;
        }
        if node.layout().role(id).is_none() {
            if applicant.entitlement == Entitlement::FoundingToken {
                return Err(ChallengeFailure::Refused(INVALID_TOKEN.into()));
            }
            node.add_spare(id, new.clone()).await?;
        }
        node.inner.address_book.note_joiner(MemberAddresses {
            node: id,
            peer: new.node_address,
            s3: new.s3_address,
            rest: new.rest_address,
        });
        node.inner.follow_layout();
        node.inner.sync_moves();
        let layout = node.layout();
        let count = layout.members().len() as u32;
        let registered = JoinMessage::Registered {
            node: id,
            founder: node.node(),
            founder_name: name_of(&layout, node.node()),
            registered: count,
            expected: count,
        };
        Ok((id, registered))
    }

    async fn answer(&self, id: NodeId, applicant: &Applicant) -> Result<FoundedReply, ChallengeFailure> {
        let node = self.node()?;
        let (list, keyring) = (node.inner.member_list(), node.inner.keys.keyring());
        let authority = keyring.used().signer().map_err(ChallengeFailure::later)?;
        let cluster = ClusterSpec {
            layout: Layout::clone(&list.layout),
            addresses: node.addresses(),
            root: node.cluster().root.clone(),
        };
        Ok(FoundedReply {
            cluster: node.identity().cluster,
            node: id,
            certificate: authority
                .admit(id, &applicant.public_key)
                .map_err(ChallengeFailure::later)?,
            authority: authority.certificate().to_vec(),
            authority_key: keyring.used().authority_key.clone(),
            secret: node.identity().secret.clone(),
            members: vec![Registration {
                id,
                public_key: applicant.public_key.clone(),
                description: applicant.description.clone(),
            }],
            payload: cluster.encode(),
            keys: if keyring.is_as_founded() {
                Vec::new()
            } else {
                keyring.encode()
            },
            member_list: if list.layout.stamp() == LayoutStamp::FOUNDING {
                Vec::new()
            } else {
                list.encode()
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_ends_after_a_day() {
        let token = token_of_hour(&[1; 32], 100);
        let is_valid = |now_s| valid_tokens(&[1; 32], now_s).iter().any(|valid| valid.matches(&token));
        assert!(is_valid(100 * HOUR_S - 1) && is_valid(125 * HOUR_S - 1));
        assert!(!is_valid(125 * HOUR_S));
    }
}

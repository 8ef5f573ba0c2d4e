//! Carries out the replacement of the cluster secret or the authority (rule L9), whose steps
//! `identity/rotation.rs` decides. `certificate` issues this node's own certificate from the current
//! keys.
//!
//! **Invariant:** a node agrees to a step only when the step is on its disk and in effect.
//!
//! **Weak:** the old authority authenticates the offers. An attacker who acts as a member during the
//! replacement can get the new keys.

mod certificate;

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::try_join_all;
use holdfast_core::types::ids::NodeId;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{error, info, warn};

use super::{Inner, RunningNode, StartError};
use crate::clock::{unix_ms, unix_s};
use crate::identity::NodeIdentity;
use crate::identity::keyring::{Keyring, SharedKey};
use crate::identity::rotation::{OfferVerdict, RotationPhase};
use crate::peer::KeyHolder;
use crate::runtime::keys::certificate::NodeCertificate;
use crate::tls::MemberTls;

/// The pause between the steps of a key rotation, in which the earlier step's datagrams and handshakes arrive.
const STEP_PAUSE: Duration = Duration::from_millis(500);
/// How long a key rotation may stall before this node drives it.
const RESUME_AFTER: Duration = Duration::from_secs(3);

/// Why a replacement of the cluster secret or the authority did not finish.
#[derive(Debug)]
pub struct RotationError {
    /// Names the node that stands in the way, and why.
    pub reason: String,
    /// Whether some node may already hold the new keys. The members then finish the key rotation when they can.
    pub has_begun: bool,
}

/// The current keys of this node.
pub(super) struct NodeKeys {
    data: PathBuf,
    keyring: watch::Sender<Keyring>,
    certificate: Mutex<NodeCertificate>,
    /// A lock that is held while a step of a key rotation takes effect.
    stepping: tokio::sync::Mutex<()>,
}

impl NodeKeys {
    pub(super) fn load(data: PathBuf, identity: &NodeIdentity) -> Result<Arc<Self>, StartError> {
        let keyring = Keyring::load(&data, identity).map_err(StartError::Identity)?;
        let certificate = NodeCertificate::issue(identity, &keyring, unix_s());
        Ok(Arc::new(Self {
            data,
            certificate: Mutex::new(certificate.map_err(StartError::Credentials)?),
            keyring: watch::Sender::new(keyring),
            stepping: tokio::sync::Mutex::default(),
        }))
    }

    pub(super) fn keyring(&self) -> Keyring {
        self.keyring.borrow().clone()
    }
}

impl RunningNode {
    /// Watches the keys that this node shares with all members.
    #[must_use]
    pub fn keyring(&self) -> watch::Receiver<Keyring> {
        self.inner.keys.keyring.subscribe()
    }

    /// Checks that all members answer, and finishes a key rotation that is under way.
    pub async fn finish_rotation(&self) -> Result<Keyring, RotationError> {
        let driven = self.inner.drive(self.inner.keys.keyring()).await;
        driven.map_err(|reason| RotationError {
            reason,
            has_begun: false,
        })
    }

    /// Replaces a key on all members, after it has finished an earlier rotation. No member accepts
    /// the old key when this returns.
    pub async fn rotate(&self, key: SharedKey) -> Result<(), RotationError> {
        let refused = |reason| RotationError {
            reason,
            has_begun: false,
        };
        let settled = self.finish_rotation().await?;
        let keys = settled.used().with_new(key, unix_ms());
        let first = settled.begin(keys.map_err(|error| refused(error.to_string()))?);
        let driven = self.inner.drive(first).await;
        driven.map(drop).map_err(|reason| RotationError {
            reason,
            has_begun: true,
        })
    }
}

impl Inner {
    /// Leads all members from the offered step to the end of its key rotation.
    async fn drive(self: &Arc<Self>, mut offer: Keyring) -> Result<Keyring, String> {
        loop {
            let members = self.address_book.peers().into_keys();
            let offers: Vec<_> = members.map(|member| self.require(member, &offer)).collect();
            if offer.phase() == RotationPhase::Distributing {
                for offered in offers {
                    offered.await?;
                }
            } else {
                // Sends this phase of the key rotation to all members in parallel, so that a gateway reconnects once,
                // and not once for each of its nodes.
                try_join_all(offers).await?;
            }
            let Some(next) = offer.next() else { return Ok(offer) };
            offer = next;
            sleep(STEP_PAUSE).await;
        }
    }

    async fn require(self: &Arc<Self>, member: NodeId, offer: &Keyring) -> Result<(), String> {
        self.offer(member, offer).await.map_err(|why| {
            let name = self
                .layout()
                .member(member)
                .map_or_else(|| member.to_string(), |known| known.name.clone());
            format!("node {name} does not take new keys: {why}")
        })
    }

    async fn offer(self: &Arc<Self>, member: NodeId, offer: &Keyring) -> Result<(), String> {
        if member == self.identity.node {
            // Adopts the keys in a task of its own, so that a cancelled caller cannot leave them half applied.
            let taken = tokio::spawn(self.clone().take_offer(offer.clone())).await;
            return taken.map_err(|error| error.to_string())?;
        }
        let peers = self.peers.get().ok_or("this node is starting")?;
        peers.offer_keys(member, &offer.encode()).await
    }

    async fn take_offer(self: Arc<Self>, offer: Keyring) -> Result<(), String> {
        let (peers, gossip) = self.peers.get().zip(self.gossip_socket.get()).ok_or("it is starting")?;
        let node = self.running().ok_or("it is stopping")?;
        let _stepping = self.keys.stepping.lock().await;
        let before = self.keys.keyring();
        match before.judge(&offer) {
            OfferVerdict::Adopt => {}
            OfferVerdict::Agree => return Ok(()),
            OfferVerdict::Conflict => return Err("it takes part in another replacement".into()),
        }
        let certificate = NodeCertificate::issue(&self.identity, &offer, self.fastest_clock_s());
        let certificate = certificate.map_err(|error| error.to_string())?;
        let (data, stored) = (self.keys.data.clone(), offer.clone());
        let saved = tokio::task::spawn_blocking(move || stored.save(&data).map_err(|error| error.to_string()));
        saved.await.map_err(|error| error.to_string())??;
        // The keyring changes before the certificate, so that no renewal brings the old authority back.
        self.keys.keyring.send_replace(offer.clone());
        *self.keys.certificate.lock() = certificate;
        node.client.set_second_context_key(offer.used().second_context_key());
        gossip.set_keys(offer.gossip_keys());
        if offer.authorities() != before.authorities() && offer.phase() != RotationPhase::Distributing {
            peers.reconnect().await;
            if offer.phase() == RotationPhase::Settled {
                peers.end_distrusted();
            }
        }
        if offer.phase() == RotationPhase::Draining {
            node.renew_gateways().await;
        }
        info!(phase = ?offer.phase(), "the replacement of the cluster's keys has taken a step");
        Ok(())
    }

    /// Sends rotated keys to a member that has connected, because it may have been restored from an older backup.
    pub(super) fn share_keys(self: Arc<Self>, member: NodeId) {
        let keyring = self.keys.keyring();
        if !keyring.is_as_founded() {
            tokio::spawn(async move {
                if let Err(why) = self.offer(member, &keyring).await {
                    info!(%member, "a member did not take this node's keys: {why}");
                }
            });
        }
    }

    /// The members' fastest clock, in Unix seconds. Gossip reports the clocks, and works without a certificate.
    fn fastest_clock_s(&self) -> u64 {
        let now = self.now();
        let members = self.lock_core().node.members(now);
        let ahead_ms = members
            .iter()
            .filter_map(|member| member.clock_ahead_ms)
            .fold(0, i64::max);
        now.wall_ms.saturating_add_signed(ahead_ms) / 1000
    }
}

/// Finishes each key rotation whose coordinating node has crashed or given up. Runs until this node is dropped.
pub(super) async fn resume(node: Weak<Inner>, mut keyring: watch::Receiver<Keyring>) {
    let mut logged = None;
    while keyring
        .wait_for(|keys| keys.phase() != RotationPhase::Settled)
        .await
        .is_ok()
    {
        let stands_still = timeout(RESUME_AFTER, keyring.changed()).await.is_err();
        let Some(node) = node.upgrade() else { return };
        if stands_still {
            let obstacle = node.drive(node.keys.keyring()).await.err();
            if let Some(why) = obstacle.as_ref().filter(|_| obstacle != logged) {
                warn!("the old keys stay valid until every member is up: {why}");
            }
            logged = obstacle;
        }
    }
}

/// Gives the connections of a node its keys.
pub(super) struct RotatingKeys(pub(super) Weak<Inner>, pub(super) Arc<NodeKeys>);

#[async_trait]
impl KeyHolder for RotatingKeys {
    fn tls(&self) -> Arc<MemberTls> {
        let running = self.0.upgrade().map(|node| (node.fastest_clock_s(), node));
        let mut certificate = self.1.certificate.lock();
        if let Some((now_s, node)) = running.filter(|(now_s, _)| certificate.is_due(*now_s)) {
            match NodeCertificate::issue(&node.identity, &self.1.keyring(), now_s) {
                Ok(renewed) => *certificate = renewed,
                Err(error) => error!(
                    advice = error.advice(),
                    "this node cannot renew its certificate: {error}"
                ),
            }
        }
        certificate.tls.clone()
    }

    async fn take_offer(&self, offer: &[u8]) -> Result<(), String> {
        let node = self.0.upgrade().ok_or("it is stopping")?;
        let offer = Keyring::decode(offer, node.identity.cluster).map_err(|_| "it cannot read the offer")?;
        node.take_offer(offer).await
    }
}

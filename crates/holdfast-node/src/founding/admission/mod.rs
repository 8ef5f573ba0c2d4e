//! Serves nodes that register, at the founding and afterwards. An [`Admitter`] decides: the founder
//! before the founding, and any member afterwards.
//!
//! A node authenticates by a `challenge`. Anybody can open connections and never answer it, so a new
//! connection evicts the oldest unauthenticated one, as on the node port itself. A real node answers
//! within a few milliseconds, and retries if it was evicted.

pub(super) mod challenge;

use super::message::{FoundedReply, JoinMessage};
use super::registration::{NODES_MAX, NodeDescription};
use crate::founding::admission::challenge::{ChallengeFailure, ProofKeys, challenge, require_level, send_message};
use crate::peer::{FrameReader, FrameWriter, LogLimiter, UnauthenticatedHandler};
use async_trait::async_trait;
use holdfast_core::types::ids::NodeId;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use tokio::task::{AbortHandle, JoinSet};
use tracing::{info, warn};

/// The most connections of joining nodes that have not authenticated yet. A further one evicts the oldest.
const UNPROVED_MAX: usize = 32;
/// The most connections in all: nodes that wait for the founding, unauthenticated ones, and as many being closed.
const SERVED_MAX: usize = NODES_MAX + 2 * UNPROVED_MAX;

/// A node that has proved that it knows a token or the secret, and that it has its key.
pub(crate) struct Applicant {
    pub(crate) public_key: Vec<u8>,
    pub(crate) description: NodeDescription,
    pub(crate) entitlement: Entitlement,
}

/// What a joining node is entitled to, depending on the credential that it has proved.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Entitlement {
    /// The node may join: it has a valid token, or the shared secret where that admits nodes.
    Join,
    /// The token made for the founding. Later it only lets a founding member fetch the founder's answer again.
    FoundingToken,
    /// The shared secret, where it admits no new nodes. It only lets a founding member fetch the founder's answer
    /// again, or a node ask to replace a member.
    SecretOnly,
}

/// Makes members of nodes. A node may ask again after any step, and then gets the same id.
#[async_trait]
pub(crate) trait Admitter: Send + Sync + 'static {
    async fn proof_keys(&self) -> Result<ProofKeys, ChallengeFailure>;
    /// Makes the node's id durable. Returns it with the message `Registered`.
    async fn register(&self, applicant: &Applicant) -> Result<(NodeId, JoinMessage), ChallengeFailure>;
    /// Waits until the node can start, and returns what it needs for that.
    async fn answer(&self, node: NodeId, applicant: &Applicant) -> Result<FoundedReply, ChallengeFailure>;
}

pub(crate) struct JoinService {
    admitter: Arc<dyn Admitter>,
    serving: Mutex<Serving>,
    log_limiter: LogLimiter,
}

/// The open connections of nodes that are registering.
#[derive(Default)]
struct Serving {
    tasks: JoinSet<()>,
    /// The unauthenticated connections, oldest first. A connection drops its mark once it has
    /// authenticated.
    unproved: VecDeque<(Weak<Unproved>, AbortHandle)>,
}

/// Marks a connection that has not proved anything yet.
struct Unproved;

impl UnauthenticatedHandler for JoinService {
    fn serve(self: Arc<Self>, reader: FrameReader, writer: FrameWriter, address: SocketAddr) {
        let this = self.clone();
        let mut serving = self.serving.lock();
        while serving.tasks.try_join_next().is_some() {}
        if serving.tasks.len() >= SERVED_MAX {
            return self.log_refusal("full", address, "too many nodes are waiting for an answer");
        }
        serving.unproved.retain(|(mark, _)| mark.strong_count() > 0);
        if serving.unproved.len() >= UNPROVED_MAX
            && let Some((_, oldest)) = serving.unproved.pop_front()
        {
            oldest.abort();
            self.log_refusal(
                "too many",
                address,
                "too many connections do not prove that they know the token or secret; the oldest was closed",
            );
        }
        let mark = Arc::new(Unproved);
        let marked = Arc::downgrade(&mark);
        let task = serving
            .tasks
            .spawn(async move { this.serve_connection(reader, writer, address, mark).await });
        serving.unproved.push_back((marked, task));
    }
}

impl JoinService {
    pub(crate) fn new(admitter: Arc<dyn Admitter>) -> Arc<Self> {
        Arc::new(Self {
            admitter,
            serving: Mutex::default(),
            log_limiter: LogLimiter::default(),
        })
    }

    async fn serve_connection(
        &self,
        mut reader: FrameReader,
        mut writer: FrameWriter,
        address: SocketAddr,
        unproved: Arc<Unproved>,
    ) {
        let (why, refusal) = match self.admit(&mut reader, &mut writer, unproved).await {
            Ok(()) => return,
            Err(ChallengeFailure::Disconnected(why)) => return self.log_refusal("disconnected", address, &why),
            Err(ChallengeFailure::Refused(reason)) => (reason.clone(), JoinMessage::Refused { reason }),
            Err(ChallengeFailure::Later(reason)) => (reason.clone(), JoinMessage::Later { reason }),
        };
        self.log_refusal(&why, address, &why);
        let _ = send_message(&mut writer, &refusal).await;
    }

    async fn admit(
        &self,
        reader: &mut FrameReader,
        writer: &mut FrameWriter,
        unproved: Arc<Unproved>,
    ) -> Result<(), ChallengeFailure> {
        let applicant = challenge(&self.admitter.proof_keys().await?, reader, writer).await?;
        drop(unproved);
        require_level(reader, writer).await?;
        let (node, registered) = self.admitter.register(&applicant).await?;
        send_message(writer, &registered).await?;
        let answer = tokio::select! {
            // The node sends nothing while it waits, so anything that can be read is the end of its
            // connection.
            _ = reader.next() => return Ok(()),
            answer = self.admitter.answer(node, &applicant) => answer?,
        };
        send_message(writer, &JoinMessage::Founded(Box::new(answer))).await?;
        info!(%node, "a new member has received its certificate");
        Ok(())
    }

    /// Logs a refusal, at most once every few seconds for each cause. Otherwise strangers could
    /// fill the log.
    fn log_refusal(&self, cause: &str, address: SocketAddr, why: &str) {
        if let Some(left_out) = self.log_limiter.allow(cause) {
            warn!(%address, left_out, "registration refused: {why}");
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::ids::ClusterId;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::founding::founder::{FoundConfig, Founder};
    use crate::founding::join::connection::{JoinRequest, register};
    use crate::founding::join::credential::JoinCredential;
    use crate::founding::join::seeds::SeedAddress;
    use crate::peer::dial_tls;
    use crate::peer::frame::FrameKind;
    use crate::tls::authority::{generate_key, public_key};
    use crate::tls::authority_pin::TrustedAuthority;
    use crate::tls::{ALPN_JOIN, anonymous_client_config, any_member_name};

    fn describe(name: &str) -> NodeDescription {
        NodeDescription {
            name: name.into(),
            node_address: format!("{name}:9002"),
            ..NodeDescription::default()
        }
    }

    /// Connects as far as anybody can without a secret, and then stays silent.
    async fn silent(founder: SocketAddr) -> (FrameReader, FrameWriter) {
        let stream = TcpStream::connect(founder).await.expect("connect");
        let tls = anonymous_client_config(Arc::new(TrustedAuthority::Any), ALPN_JOIN).expect("config");
        let name = any_member_name(ClusterId(0)).expect("name");
        let mut secured = dial_tls(stream, tls, name).await.expect("handshake");
        secured.reader.expect(FrameKind::Welcome).await.expect("welcome");
        (secured.reader, secured.writer)
    }

    /// Silent connections must not keep nodes from registering.
    #[tokio::test]
    async fn silent_connections_do_not_keep_nodes_from_registering() {
        let data = std::env::temp_dir().join(format!("holdfast-registrar-{}", std::process::id()));
        std::fs::create_dir_all(&data).expect("directory");
        let config = FoundConfig {
            data: data.clone(),
            nodes: 2,
            description: describe("founder"),
            secret: None,
        };
        let founder = Founder::open(config).expect("founder");
        let token = founder.token();
        let listener = Arc::new(TcpListener::bind("127.0.0.1:0").await.expect("bind"));
        let address = listener.local_addr().expect("address");
        let founding = tokio::spawn(async move {
            let _ = founder.run(listener, |_| Ok(Vec::new())).await;
        });
        let mut connections = Vec::new();
        for _ in 0..UNPROVED_MAX + 8 {
            connections.push(silent(address).await);
        }
        let key = generate_key().expect("key");
        let joining = JoinRequest {
            description: describe("joiner"),
            node_bind: ([127, 0, 0, 1], 0).into(),
            credential: JoinCredential::Token(token),
            public_key: public_key(&key).expect("public key"),
            key,
        };
        let seed = address.to_string();
        let registered = register(&joining, SeedAddress { seed, address }).await;
        founding.abort();
        let _ = std::fs::remove_dir_all(&data);
        assert!(registered.is_ok(), "at the first attempt");
    }
}

//! One connection of a joining node to a founder or a member, from dialling to the registration.
//!
//! Until the other side has proved itself, it gets a proof and nothing more, and nothing that it says
//! is trusted. Even its refusal may come from an impostor.

use super::credential::JoinCredential;
use super::seeds::SeedAddress;
use crate::founding::FoundingError;
use crate::founding::founder::state::random;
use crate::founding::message::{ANSWER_BYTES_MAX, JoinMessage, REGISTER_BYTES_MAX, ReceiveError, receive, send};
use crate::founding::proof::{CredentialKind, Prover, Transcript};
use crate::founding::registration::NodeDescription;
use crate::peer::frame::FrameKind;
use crate::peer::{FrameReader, FrameWriter, HandshakeError, TlsConnection, WireError, configure_socket, dial_tls};
use crate::tls::authority::fingerprint;
use crate::tls::authority_pin::{TrustedAuthority, WrongAuthority};
use crate::tls::{ALPN_JOIN, anonymous_client_config, any_member_name};
use holdfast_core::types::ids::{ClusterId, NodeId};
use holdfast_core::wire::FORMAT_LEVEL;
use rustls::pki_types::CertificateDer;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::TcpStream;

/// The cluster id in the handshake with a founder whose cluster is not known yet.
const UNKNOWN_CLUSTER: ClusterId = ClusterId(0);

/// What a node registers with.
pub struct JoinRequest {
    pub description: NodeDescription,
    /// The address that the node's own node port listens on.
    pub node_bind: SocketAddr,
    pub credential: JoinCredential,
    pub key: Vec<u8>,
    pub public_key: Vec<u8>,
}

/// Why a registration failed.
#[derive(Debug, thiserror::Error)]
pub enum RegisterError {
    /// Another attempt may succeed.
    #[error("{0}")]
    Retry(String),
    /// The other side is not the founder, or does not accept the credential.
    #[error("{0}")]
    Denied(FoundingError),
    /// The founder has proved itself and refuses. The operator must act.
    #[error("{0}")]
    Fatal(FoundingError),
}

impl From<io::Error> for RegisterError {
    fn from(error: io::Error) -> Self {
        Self::Retry(error.to_string())
    }
}

impl From<WireError> for RegisterError {
    fn from(error: WireError) -> Self {
        Self::Retry(error.to_string())
    }
}

impl From<ReceiveError> for RegisterError {
    fn from(error: ReceiveError) -> Self {
        Self::Retry(error.to_string())
    }
}

impl From<HandshakeError> for RegisterError {
    fn from(error: HandshakeError) -> Self {
        match error {
            HandshakeError::Tls(rustls::Error::InvalidCertificate(_)) => {
                Self::Denied(FoundingError::Founder(WrongAuthority.to_string()))
            }
            other => Self::Retry(other.to_string()),
        }
    }
}

/// A registration with a founder that has proved itself.
pub struct RegisteredConnection {
    pub reader: FrameReader,
    /// The writer must stay open, or the founder would conclude that the connection has ended.
    pub writer: FrameWriter,
    pub at: SeedAddress,
    pub node: NodeId,
    pub founder: NodeId,
    pub founder_name: String,
    pub registered: u32,
    pub expected: u32,
    pub cluster: ClusterId,
    /// The fingerprint of the certificate authority, which the proofs of both sides cover.
    pub authority: [u8; 32],
}

/// Dials a founder or a member, and exchanges the proofs with it.
pub async fn authenticate(
    credential: &JoinCredential,
    node_bind: SocketAddr,
    at: &SeedAddress,
) -> Result<(FrameReader, FrameWriter, Transcript), RegisterError> {
    let stream = TcpStream::connect(at.address).await?;
    if is_itself(&stream, node_bind) {
        let itself = "that is this node itself, which does not found the cluster; the founder is the node with \
                      --found, or the one whose own node address comes first in --join";
        return Err(RegisterError::Retry(itself.into()));
    }
    configure_socket(&stream)?;
    let (trusted, asked_for) = match credential {
        JoinCredential::Token(token) => (TrustedAuthority::Pinned(token.fingerprint), token.cluster),
        JoinCredential::Secret(_) => (TrustedAuthority::Any, UNKNOWN_CLUSTER),
    };
    let tls =
        anonymous_client_config(Arc::new(trusted), ALPN_JOIN).map_err(|error| RegisterError::Fatal(error.into()))?;
    let name = any_member_name(asked_for)
        .ok_or_else(|| RegisterError::Retry("the id of the cluster makes no valid server name".into()))?;
    let TlsConnection {
        mut reader,
        mut writer,
        sent_along,
        ..
    } = dial_tls(stream, tls, name).await?;
    // The joiner awaits `Welcome` before it sends, because no data may arrive together with the end of the handshake.
    reader.expect(FrameKind::Welcome).await?;
    let seen = prove(credential, trusted, &sent_along, &mut reader, &mut writer).await?;
    Ok((reader, writer, seen))
}

/// Registers with the node at this address, if it is the founder or a member.
pub async fn register(joining: &JoinRequest, at: SeedAddress) -> Result<RegisteredConnection, RegisterError> {
    let (mut reader, mut writer, seen) = authenticate(&joining.credential, joining.node_bind, &at).await?;
    let register = JoinMessage::Register {
        public_key: joining.public_key.clone(),
        signature: seen.sign(&joining.key).map_err(RegisterError::Fatal)?,
        description: joining.description.clone(),
    };
    send(&mut writer, &register).await?;
    let mut answer = receive(&mut reader, ANSWER_BYTES_MAX).await?;
    if matches!(answer, JoinMessage::AskLevel) {
        send(&mut writer, &JoinMessage::Level(FORMAT_LEVEL.into())).await?;
        answer = receive(&mut reader, ANSWER_BYTES_MAX).await?;
    }
    match answer {
        JoinMessage::Registered {
            node,
            founder,
            founder_name,
            registered,
            expected,
        } => Ok(RegisteredConnection {
            reader,
            writer,
            at,
            node,
            founder,
            founder_name,
            registered,
            expected,
            cluster: seen.cluster,
            authority: seen.authority,
        }),
        other => Err(unexpected(other)),
    }
}

/// Exchanges the proofs that both sides know the secret. Returns the transcript that the proofs cover.
async fn prove(
    credential: &JoinCredential,
    trusted: TrustedAuthority,
    sent_along: &[CertificateDer<'static>],
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
) -> Result<Transcript, RegisterError> {
    let (cluster, founder_nonce) = match receive(reader, REGISTER_BYTES_MAX).await? {
        JoinMessage::Challenge { cluster, nonce } => (cluster, nonce),
        other => return Err(denied(other)),
    };
    if let JoinCredential::Token(token) = credential
        && token.cluster != cluster
    {
        return Err(RegisterError::Denied(FoundingError::Founder(
            WrongAuthority.to_string(),
        )));
    }
    let shown = trusted.authority(sent_along).map(|authority| fingerprint(authority));
    let authority = shown.ok_or_else(|| RegisterError::Denied(FoundingError::Founder(WrongAuthority.to_string())))?;
    let seen = Transcript {
        cluster,
        authority,
        founder_nonce,
        joiner_nonce: random().map_err(RegisterError::Fatal)?,
    };
    let (kind, key) = (credential.kind(), credential.key());
    let proof = JoinMessage::Prove {
        kind,
        nonce: seen.joiner_nonce,
        proof: seen.prove(&key, Prover::Joiner),
    };
    send(writer, &proof).await?;
    match receive(reader, REGISTER_BYTES_MAX).await? {
        JoinMessage::Proof { proof } if seen.is_proved(&key, Prover::Founder, &proof) => Ok(seen),
        JoinMessage::Proof { .. } => {
            let what = match kind {
                CredentialKind::Token => "join token",
                CredentialKind::Secret => "cluster secret",
            };
            Err(RegisterError::Denied(FoundingError::Founder(format!(
                "the node at this address does not know the {what}"
            ))))
        }
        other => Err(denied(other)),
    }
}

/// Whether the node has dialled its own port. Several nodes on one machine may share an address or a port, but not
/// both. The kernel gives a connection to any of the machine's addresses that same address as its source.
fn is_itself(stream: &TcpStream, node_bind: SocketAddr) -> bool {
    match (stream.local_addr(), stream.peer_addr()) {
        (Ok(local), Ok(peer)) => {
            let own_ip = if node_bind.ip().is_unspecified() {
                local.ip()
            } else {
                node_bind.ip()
            };
            peer.ip() == own_ip && peer.port() == node_bind.port()
        }
        _ => false,
    }
}

/// The error for an unexpected message from an unauthenticated peer. It is never fatal: the peer may be an impostor.
fn denied(message: JoinMessage) -> RegisterError {
    match unexpected(message) {
        RegisterError::Fatal(error) => RegisterError::Denied(error),
        other => other,
    }
}

pub fn unexpected(message: JoinMessage) -> RegisterError {
    RegisterError::Fatal(match message {
        JoinMessage::Later { reason } => return RegisterError::Retry(reason),
        JoinMessage::Refused { reason } => FoundingError::Refused(reason),
        _ => FoundingError::Founder("the founder sent an unexpected answer; run the same version on all nodes".into()),
    })
}

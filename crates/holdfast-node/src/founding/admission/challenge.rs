//! The admitting side of the proofs. It challenges each node that connects, checks its
//! proof of the secret, and proves in turn that it knows the secret.

use crate::founding::admission::{Applicant, Entitlement};
use crate::founding::founder::state::random;
use crate::founding::message::{JoinMessage, REGISTER_BYTES_MAX, receive, send};
use crate::founding::proof::{CredentialKind, JoinKey, Prover, SharedSecret, Transcript};
use crate::founding::token::TokenSecret;
use crate::peer::{FrameReader, FrameWriter};
use holdfast_core::types::ids::ClusterId;
use holdfast_core::wire::PEER_LEVEL_MIN;
use std::time::Duration;
use tokio::time::timeout;

/// The timeout of one message of a registration. It can be short, because each message fits into one packet.
pub const REGISTER_WITHIN: Duration = Duration::from_secs(5);

/// The tokens and secrets against which a joining node's proof is checked.
pub struct ProofKeys {
    pub cluster: ClusterId,
    /// The fingerprint of the certificate authority that this node presents in TLS.
    pub authority: [u8; 32],
    /// The token that the founder made for the founding.
    pub founding_token: Option<TokenSecret>,
    /// The tokens for joining after the founding that are valid now.
    pub tokens: Vec<TokenSecret>,
    /// The secret that all nodes were given, if there is one.
    pub secret: Option<SharedSecret>,
    /// Whether the shared `secret` also admits nodes that were not registered at the founding.
    pub admits_by_secret: bool,
}

/// The refusal that a node gets for an invalid or expired join token.
pub const INVALID_TOKEN: &str = "the join token is not valid, or no longer; get one with `holdfast cluster token`, or \
                             from the founder of a cluster that is not founded yet";

const NO_SECRET: &str = "that node has no cluster secret to admit by; start it with --cluster-secret-file and \
                            --admit-by-secret, or join with a token";

/// Why a node was not registered.
pub enum ChallengeFailure {
    /// The node is refused, and is sent this reason.
    Refused(String),
    /// The node has gone, or does not speak the protocol. Only the log gets the reason.
    Disconnected(String),
    /// The node cannot be admitted now. It is sent this reason, and retries.
    Later(String),
}

impl ChallengeFailure {
    pub fn later(reason: impl std::fmt::Display) -> Self {
        Self::Later(reason.to_string())
    }
}

/// Challenges a node, checks its proof, sends the founder's own, and returns the node's request.
/// The node learns nothing but the cluster's id before its proof is valid.
pub async fn challenge(
    keys: &ProofKeys,
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
) -> Result<Applicant, ChallengeFailure> {
    let ProofKeys { cluster, authority, .. } = *keys;
    let founder_nonce = random().map_err(|error| ChallengeFailure::Disconnected(error.to_string()))?;
    let nonce = founder_nonce;
    send_message(writer, &JoinMessage::Challenge { cluster, nonce }).await?;
    let JoinMessage::Prove { kind, nonce, proof } = receive_message(reader).await? else {
        return Err(ChallengeFailure::Refused(
            "the node sent something else than a proof".into(),
        ));
    };
    let seen = Transcript {
        cluster,
        authority,
        founder_nonce,
        joiner_nonce: nonce,
    };
    let candidates = match (kind, &keys.secret) {
        (CredentialKind::Token, _) => keys
            .founding_token
            .iter()
            .chain(&keys.tokens)
            .map(JoinKey::of_token)
            .collect(),
        (CredentialKind::Secret, Some(secret)) => vec![JoinKey::of_secret(secret)],
        (CredentialKind::Secret, None) => return Err(ChallengeFailure::Refused(NO_SECRET.into())),
    };
    let Some(proved) = candidates
        .iter()
        .position(|key| seen.is_proved(key, Prover::Joiner, &proof))
    else {
        let wrong = match kind {
            CredentialKind::Token => INVALID_TOKEN,
            CredentialKind::Secret => {
                "this node's cluster secret is not that node's, or an attacker between them shows another \
                 certificate; give all nodes the same --cluster-secret-file"
            }
        };
        return Err(ChallengeFailure::Refused(wrong.into()));
    };
    let proof = seen.prove(&candidates[proved], Prover::Founder);
    send_message(writer, &JoinMessage::Proof { proof }).await?;
    let refuse = |reason: &str| ChallengeFailure::Refused(reason.into());
    let JoinMessage::Register {
        public_key,
        signature,
        description,
    } = receive_message(reader).await?
    else {
        return Err(refuse("the node sent something else than a registration"));
    };
    if !seen.is_signed(&public_key, &signature) {
        return Err(refuse("the registration is not signed with the key that it contains"));
    }
    description
        .check()
        .map_err(|error| refuse(&format!("{error}; {}", error.advice())))?;
    Ok(Applicant {
        public_key,
        description,
        entitlement: match kind {
            CredentialKind::Token if keys.founding_token.is_some() && proved == 0 => Entitlement::FoundingToken,
            CredentialKind::Secret if !keys.admits_by_secret => Entitlement::SecretOnly,
            _ => Entitlement::Join,
        },
    })
}

pub async fn send_message(writer: &mut FrameWriter, message: &JoinMessage) -> Result<(), ChallengeFailure> {
    match timeout(REGISTER_WITHIN, send(writer, message)).await {
        Ok(sent) => sent.map_err(|error| ChallengeFailure::Disconnected(error.to_string())),
        Err(_) => Err(ChallengeFailure::Disconnected(
            "it did not read the answer in time".into(),
        )),
    }
}

async fn receive_message(reader: &mut FrameReader) -> Result<JoinMessage, ChallengeFailure> {
    match timeout(REGISTER_WITHIN, receive(reader, REGISTER_BYTES_MAX)).await {
        Ok(received) => received.map_err(|error| ChallengeFailure::Disconnected(error.to_string())),
        Err(_) => Err(ChallengeFailure::Disconnected("it did not answer in time".into())),
    }
}

/// Refuses a joining node whose release is too old (rule L8). One that does not know the question disconnects.
pub async fn require_level(reader: &mut FrameReader, writer: &mut FrameWriter) -> Result<(), ChallengeFailure> {
    send_message(writer, &JoinMessage::AskLevel).await?;
    match receive_message(reader).await {
        Ok(JoinMessage::Level(level)) if level >= PEER_LEVEL_MIN.into() => Ok(()),
        _ => Err(ChallengeFailure::Later(format!(
            "the cluster needs format level {PEER_LEVEL_MIN}, and the node did not confirm that level; upgrade it"
        ))),
    }
}

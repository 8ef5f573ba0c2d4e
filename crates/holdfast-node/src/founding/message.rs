//! The messages between a registering node and the founder, inside TLS.
//!
//! The founder begins with `Challenge`. Then follow `Prove` and `Proof`, with which each side shows
//! that it knows the secret (see `proof.rs`), `Register`, `Registered` (the id is durable) and
//! `Founded`, all on one connection that the joining node keeps open. `Refused` may come at any
//! point, with a reason for the operator.
//!
//! Each message is a frame of kind `Join` with a version, a kind and fields. Up to `Registered`
//! nothing is proved, so a frame is at most [`REGISTER_BYTES_MAX`] long. A founder that has proved
//! itself may send up to [`ANSWER_BYTES_MAX`].

use super::proof::CredentialKind;
use super::registration::{
    NodeDescription, PUBLIC_KEY_BYTES_MAX, Registration, TEXT_BYTES_MAX, decode_all, encode_all,
};
use crate::encoding::{FieldReader, Malformed, put_bytes};
use crate::identity::ClusterSecret;
use crate::peer::frame::FrameKind;
use crate::peer::{FrameReader, FrameWriter, WireError};
use holdfast_core::types::ids::{ClusterId, NodeId};

/// The largest join message before authentication. It fits `Register`: six texts, a key and a signature.
pub const REGISTER_BYTES_MAX: usize = 4096;
/// The largest answer of a founder. It fits a thousand members with addresses and certificates, and a first layout.
pub const ANSWER_BYTES_MAX: usize = 16 << 20;
const DER_BYTES_MAX: usize = 4096;
const PAYLOAD_BYTES_MAX: usize = 8 << 20;
const REASON_BYTES_MAX: usize = 1024;
/// The longest signature in a registration. An ECDSA signature in DER takes at most 72 bytes.
const SIGNATURE_BYTES_MAX: usize = 128;
const VERSION: u8 = 2;

/// [`JoinMessage::AskLevel`] travels as a refusal with this text, which must never change. So a release that does not
/// know the question stops, and shows its operator the reason.
const LEVEL_QUESTION: &str = "the cluster uses versions, and this release does not have them; upgrade this node";

/// A message between a joining node and the founder or member that admits it.
#[derive(Debug)]
pub enum JoinMessage {
    /// The id of the cluster, and the founder's nonce for the proofs.
    Challenge { cluster: ClusterId, nonce: [u8; 32] },
    /// The joining node's proof that it knows the secret.
    Prove {
        kind: CredentialKind,
        nonce: [u8; 32],
        proof: [u8; 32],
    },
    /// The founder's proof that it knows the secret.
    Proof { proof: [u8; 32] },
    /// The node wants to become a member and has this key.
    Register {
        public_key: Vec<u8>,
        signature: Vec<u8>,
        description: NodeDescription,
    },
    /// Confirms the registration, and reports that `registered` of the `expected` nodes have registered.
    Registered {
        node: NodeId,
        founder: NodeId,
        founder_name: String,
        registered: u32,
        expected: u32,
    },
    /// The cluster is founded.
    Founded(Box<FoundedReply>),
    /// The founder refuses the node, with a reason for the operator.
    Refused { reason: String },
    /// The cluster cannot admit the node now.
    Later { reason: String },
    /// Asks for the joining node's format level, after `Register` (rule V12).
    AskLevel,
    /// The newest format level that the joining node understands.
    Level(u32),
}

/// What a member needs to start.
#[derive(Clone, Debug)]
pub struct FoundedReply {
    pub cluster: ClusterId,
    /// The id of the node that receives this message.
    pub node: NodeId,
    /// The certificate that was issued to the joining node.
    pub certificate: Vec<u8>,
    /// The authority's certificate.
    pub authority: Vec<u8>,
    /// The authority's key, so that every founding member can admit nodes and gateways later.
    pub authority_key: Vec<u8>,
    /// The secret that all members share.
    pub secret: ClusterSecret,
    /// The node that receives this answer, and the nodes that become members together with it.
    pub members: Vec<Registration>,
    /// The first layout, which the founder's caller has composed. This module treats it as opaque bytes.
    pub payload: Vec<u8>,
    /// The content of the file `identity/keys`. It is empty if no key was ever replaced.
    pub keys: Vec<u8>,
    /// The content of the file `identity/members`. It is empty if the layout has never changed.
    pub member_list: Vec<u8>,
}

impl JoinMessage {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        match self {
            Self::Challenge { cluster, nonce } => {
                out.push(5);
                out.extend_from_slice(&cluster.0.to_le_bytes());
                out.extend_from_slice(nonce);
            }
            Self::Prove { kind, nonce, proof } => {
                out.push(6);
                out.push(match kind {
                    CredentialKind::Token => 0,
                    CredentialKind::Secret => 1,
                });
                out.extend_from_slice(nonce);
                out.extend_from_slice(proof);
            }
            Self::Proof { proof } => {
                out.push(7);
                out.extend_from_slice(proof);
            }
            Self::Register {
                public_key,
                signature,
                description,
            } => {
                out.push(1);
                put_bytes(&mut out, public_key);
                put_bytes(&mut out, signature);
                description.encode(&mut out);
            }
            Self::Registered {
                node,
                founder,
                founder_name,
                registered,
                expected,
            } => {
                out.push(2);
                out.extend_from_slice(&node.0.to_le_bytes());
                out.extend_from_slice(&founder.0.to_le_bytes());
                put_bytes(&mut out, founder_name.as_bytes());
                out.extend_from_slice(&registered.to_le_bytes());
                out.extend_from_slice(&expected.to_le_bytes());
            }
            Self::Founded(founded) => {
                let is_as_founded = founded.keys.is_empty() && founded.member_list.is_empty();
                out.push(if is_as_founded { 3 } else { 9 });
                out.extend_from_slice(&founded.cluster.0.to_le_bytes());
                out.extend_from_slice(&founded.node.0.to_le_bytes());
                put_bytes(&mut out, &founded.certificate);
                put_bytes(&mut out, &founded.authority);
                put_bytes(&mut out, &founded.authority_key);
                out.extend_from_slice(&founded.secret.0);
                encode_all(&founded.members, &mut out);
                put_bytes(&mut out, &founded.payload);
                if !is_as_founded {
                    put_bytes(&mut out, &founded.keys);
                    put_bytes(&mut out, &founded.member_list);
                }
            }
            Self::AskLevel => {
                out.push(4);
                put_bytes(&mut out, LEVEL_QUESTION.as_bytes());
            }
            Self::Level(level) => {
                out.push(10);
                out.extend_from_slice(&level.to_le_bytes());
            }
            Self::Refused { reason } | Self::Later { reason } => {
                out.push(if matches!(self, Self::Refused { .. }) { 4 } else { 8 });
                let mut end = reason.len().min(REASON_BYTES_MAX);
                while !reason.is_char_boundary(end) {
                    end -= 1;
                }
                put_bytes(&mut out, &reason.as_bytes()[..end]);
            }
        }
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut fields = FieldReader(bytes);
        if fields.u8()? != VERSION {
            return Err(Malformed);
        }
        let kind = fields.u8()?;
        let later_file = |fields: &mut FieldReader<'_>| match kind {
            9 => fields.bytes(PAYLOAD_BYTES_MAX).map(<[u8]>::to_vec),
            _ => Ok(Vec::new()),
        };
        let message = match kind {
            1 => Self::Register {
                public_key: fields.bytes(PUBLIC_KEY_BYTES_MAX)?.to_vec(),
                signature: fields.bytes(SIGNATURE_BYTES_MAX)?.to_vec(),
                description: NodeDescription::decode(&mut fields)?,
            },
            2 => Self::Registered {
                node: NodeId(fields.u64()?),
                founder: NodeId(fields.u64()?),
                founder_name: printable(&fields.text(TEXT_BYTES_MAX)?),
                registered: fields.u32()?,
                expected: fields.u32()?,
            },
            3 | 9 => Self::Founded(Box::new(FoundedReply {
                cluster: ClusterId(fields.u128()?),
                node: NodeId(fields.u64()?),
                certificate: fields.bytes(DER_BYTES_MAX)?.to_vec(),
                authority: fields.bytes(DER_BYTES_MAX)?.to_vec(),
                authority_key: fields.bytes(DER_BYTES_MAX)?.to_vec(),
                secret: ClusterSecret(fields.array()?),
                members: decode_all(&mut fields)?,
                payload: fields.bytes(PAYLOAD_BYTES_MAX)?.to_vec(),
                keys: later_file(&mut fields)?,
                member_list: later_file(&mut fields)?,
            })),
            4 => match printable(&fields.text(REASON_BYTES_MAX)?) {
                reason if reason == LEVEL_QUESTION => Self::AskLevel,
                reason => Self::Refused { reason },
            },
            5 => Self::Challenge {
                cluster: ClusterId(fields.u128()?),
                nonce: fields.array()?,
            },
            6 => Self::Prove {
                kind: match fields.u8()? {
                    0 => CredentialKind::Token,
                    1 => CredentialKind::Secret,
                    _ => return Err(Malformed),
                },
                nonce: fields.array()?,
                proof: fields.array()?,
            },
            7 => Self::Proof { proof: fields.array()? },
            8 => Self::Later {
                reason: printable(&fields.text(REASON_BYTES_MAX)?),
            },
            10 => Self::Level(fields.u32()?),
            _ => return Err(Malformed),
        };
        fields.end()?;
        Ok(message)
    }
}

/// Replaces control characters by spaces, so that a peer's text cannot start a new line in the log.
fn printable(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

pub async fn send(writer: &mut FrameWriter, message: &JoinMessage) -> Result<(), WireError> {
    writer.put(FrameKind::Join, &[], &message.encode()).await?;
    writer.flush().await
}

/// Why no message was received.
#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    #[error("{0}")]
    Wire(WireError),
    #[error("received {0}")]
    Malformed(Malformed),
}

/// Receives one message of at most `bytes_max` bytes.
pub async fn receive(reader: &mut FrameReader, bytes_max: usize) -> Result<JoinMessage, ReceiveError> {
    reader.limit(bytes_max);
    let frame = reader.expect(FrameKind::Join).await.map_err(ReceiveError::Wire)?;
    JoinMessage::decode(&frame.payload).map_err(ReceiveError::Malformed)
}

const _: () = assert!(
    REGISTER_BYTES_MAX > 2 + 4 + PUBLIC_KEY_BYTES_MAX + 4 + SIGNATURE_BYTES_MAX + 4 + 6 * (4 + TEXT_BYTES_MAX) + 8
);

#[cfg(test)]
mod tests {
    use super::{CredentialKind, FoundedReply, JoinMessage, NodeDescription, Registration};
    use crate::identity::ClusterSecret;
    use holdfast_core::types::ids::{ClusterId, NodeId};
    use proptest::prelude::{any, proptest};

    fn examples() -> Vec<JoinMessage> {
        let description = NodeDescription {
            name: "a".into(),
            node_address: "h:1".into(),
            capacity_bytes: 5,
            ..NodeDescription::default()
        };
        vec![
            JoinMessage::Challenge {
                cluster: ClusterId(1),
                nonce: [2; 32],
            },
            JoinMessage::Prove {
                kind: CredentialKind::Secret,
                nonce: [3; 32],
                proof: [4; 32],
            },
            JoinMessage::Proof { proof: [5; 32] },
            JoinMessage::Register {
                public_key: vec![4; 65],
                signature: vec![5; 72],
                description: description.clone(),
            },
            JoinMessage::Registered {
                node: NodeId(3),
                founder: NodeId(4),
                founder_name: "f".into(),
                registered: 1,
                expected: 3,
            },
            JoinMessage::Founded(Box::new(FoundedReply {
                cluster: ClusterId(1),
                node: NodeId(3),
                certificate: vec![1],
                authority: vec![2],
                authority_key: vec![3],
                secret: ClusterSecret([4; 32]),
                members: vec![Registration {
                    id: NodeId(3),
                    public_key: vec![4; 65],
                    description,
                }],
                payload: vec![9; 1000],
                keys: Vec::new(),
                member_list: Vec::new(),
            })),
            JoinMessage::Refused { reason: "no".into() },
        ]
    }

    #[test]
    fn messages_are_decoded_as_encoded_and_truncated_ones_are_refused() {
        for message in examples() {
            let bytes = message.encode();
            assert_eq!(JoinMessage::decode(&bytes).expect("decodes").encode(), bytes);
            for short in 0..bytes.len() {
                assert!(JoinMessage::decode(&bytes[..short]).is_err());
            }
            let mut longer = bytes.clone();
            longer.push(0);
            assert!(JoinMessage::decode(&longer).is_err());
        }
    }

    #[test]
    fn a_witness_registers_in_a_format_of_its_own() {
        let mut witness = examples().swap_remove(3);
        let JoinMessage::Register { description, .. } = &mut witness else {
            panic!("the fourth example is a registration");
        };
        description.is_witness = true;
        let (sent, bytes) = (description.clone(), witness.encode());
        crate::golden::check("join-register-witness", &bytes);
        let read = JoinMessage::decode(&bytes);
        assert!(matches!(read, Ok(JoinMessage::Register { description, .. }) if description == sent));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(kind in 0_u8..11, bytes in any::<Vec<u8>>()) {
            let _ = JoinMessage::decode(&bytes);
            let mut framed = vec![super::VERSION, kind];
            framed.extend_from_slice(&bytes);
            let _ = JoinMessage::decode(&framed);
        }

        #[test]
        fn damaged_messages_never_panic(which in 0_usize..7, at in any::<proptest::sample::Index>(), byte in any::<u8>()) {
            let mut bytes = examples().swap_remove(which).encode();
            let at = at.index(bytes.len());
            bytes[at] = byte;
            let _ = JoinMessage::decode(&bytes);
        }
    }

    #[test]
    fn messages_keep_their_format() {
        let names = [
            "challenge",
            "prove",
            "proof",
            "register",
            "registered",
            "founded",
            "refused",
        ];
        for (name, message) in names.iter().zip(examples()) {
            crate::golden::check(&format!("join-{name}"), &message.encode());
        }
    }
}

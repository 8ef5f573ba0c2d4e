//! What a node reports about itself when it registers, and the founder's record of that node.

use super::SettingsError;
use crate::encoding::{FieldReader, Malformed, put_bytes};
use holdfast_core::types::ids::NodeId;

/// The longest name or address of a node. These are for people and for DNS, whose own limit is 253 bytes.
pub const TEXT_BYTES_MAX: usize = 255;
/// Maximum size of a node's public key. An uncompressed P-256 key takes 65 bytes, and the rest is room for other types.
pub const PUBLIC_KEY_BYTES_MAX: usize = 256;
/// The most nodes in a founding. More would need another way to distribute their addresses.
pub const NODES_MAX: usize = 1024;
/// These bytes precede the description of a witness. No name has such a length, so a release without witnesses refuses
/// the description, and cannot take the node for a full member.
const WITNESS_MARK: [u8; 4] = [0xFF; 4];

/// A node as its operator describes it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeDescription {
    /// The node's name. Unique in the cluster.
    pub name: String,
    /// The `host:port` at which other nodes reach this node's node port.
    pub node_address: String,
    /// The `host:port` at which clients reach the node's S3 port.
    pub s3_address: String,
    /// The `host:port` at which clients reach the node's REST port.
    pub rest_address: String,
    /// The node's zone. Replicas are spread over zones first.
    pub zone: String,
    /// The node's host. Within a zone, replicas are spread over hosts.
    pub host: String,
    /// How much the node can store. It gets data in proportion to this capacity.
    pub capacity_bytes: u64,
    /// Whether the node is to be a witness, which has no share of the chunks (rule W1).
    pub is_witness: bool,
}

/// A node that registered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Registration {
    /// The id that the founder gave the node. It never changes.
    pub id: NodeId,
    /// The node's public key, by which the founder recognizes the node when it registers again.
    pub public_key: Vec<u8>,
    /// What the node reported about itself.
    pub description: NodeDescription,
}

/// The id of a new node. It follows from the node's key, so every member that is asked gives the same.
pub(crate) fn node_id(public_key: &[u8]) -> NodeId {
    let hash = blake3::derive_key("holdfast node id v1", public_key);
    NodeId(u64::from_le_bytes(std::array::from_fn(|at| hash[at])).max(1))
}

impl NodeDescription {
    /// Checks the description. The error is for the operator.
    pub fn check(&self) -> Result<(), SettingsError> {
        let texts = [
            ("name", &self.name),
            ("node address", &self.node_address),
            ("S3 address", &self.s3_address),
            ("REST address", &self.rest_address),
            ("zone", &self.zone),
            ("host", &self.host),
        ];
        for (what, text) in texts {
            if text.len() > TEXT_BYTES_MAX {
                return Err(SettingsError::new(
                    format!("the node's {what} is longer than {TEXT_BYTES_MAX} bytes"),
                    "choose a shorter one",
                ));
            }
            if text.chars().any(char::is_control) {
                return Err(SettingsError::new(
                    format!("the node's {what} contains control characters"),
                    "remove them from the settings",
                ));
            }
        }
        if self.name.trim().is_empty() || self.name.trim() != self.name {
            return Err(SettingsError::new(
                "the node's name is empty, or begins or ends with a space",
                "choose another --name",
            ));
        }
        let port = self.node_address.rsplit_once(':').and_then(|(host, port)| {
            let port = port.parse::<u16>().ok()?;
            (!host.is_empty() && port != 0).then_some(port)
        });
        if port.is_none() {
            return Err(SettingsError::new(
                format!(
                    "the node address \"{}\" does not have the form host:port",
                    self.node_address
                ),
                "correct --node-advertise",
            ));
        }
        Ok(())
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        if self.is_witness {
            out.extend_from_slice(&WITNESS_MARK);
        }
        for text in [
            &self.name,
            &self.node_address,
            &self.s3_address,
            &self.rest_address,
            &self.zone,
            &self.host,
        ] {
            put_bytes(out, text.as_bytes());
        }
        out.extend_from_slice(&self.capacity_bytes.to_le_bytes());
    }

    pub(super) fn decode(fields: &mut FieldReader<'_>) -> Result<Self, Malformed> {
        let after_mark = fields.0.strip_prefix(&WITNESS_MARK);
        fields.0 = after_mark.unwrap_or(fields.0);
        Ok(Self {
            name: fields.text(TEXT_BYTES_MAX)?,
            node_address: fields.text(TEXT_BYTES_MAX)?,
            s3_address: fields.text(TEXT_BYTES_MAX)?,
            rest_address: fields.text(TEXT_BYTES_MAX)?,
            zone: fields.text(TEXT_BYTES_MAX)?,
            host: fields.text(TEXT_BYTES_MAX)?,
            capacity_bytes: fields.u64()?,
            is_witness: after_mark.is_some(),
        })
    }
}

pub(super) fn encode_all(registrations: &[Registration], out: &mut Vec<u8>) {
    out.extend_from_slice(&u32::try_from(registrations.len()).unwrap_or(u32::MAX).to_le_bytes());
    for registration in registrations {
        out.extend_from_slice(&registration.id.0.to_le_bytes());
        put_bytes(out, &registration.public_key);
        registration.description.encode(out);
    }
}

pub(super) fn decode_all(fields: &mut FieldReader<'_>) -> Result<Vec<Registration>, Malformed> {
    let count = usize::try_from(fields.u32()?).map_err(|_| Malformed)?;
    if count > NODES_MAX {
        return Err(Malformed);
    }
    let mut registrations = Vec::new();
    for _ in 0..count {
        registrations.push(Registration {
            id: NodeId(fields.u64()?),
            public_key: fields.bytes(PUBLIC_KEY_BYTES_MAX)?.to_vec(),
            description: NodeDescription::decode(fields)?,
        });
    }
    Ok(registrations)
}

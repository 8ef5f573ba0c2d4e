//! The founder's state, in one file that is always replaced as a whole: `<data>/identity.founding`
//! while nodes register, `<data>/identity/founding` once the cluster is founded.
//!
//! **Invariant:** an answer to a node is in the file before it is sent. Otherwise a restarted
//! founder could forget a node that is waiting.
//!
//! The file holds the authority's key and the token's secret, so its mode is 0600.

use crate::encoding::{FieldReader, Malformed, put_bytes};
use crate::founding::FoundingError;
use crate::founding::registration::{
    NODES_MAX, NodeDescription, PUBLIC_KEY_BYTES_MAX, Registration, decode_all, encode_all, node_id,
};
use crate::founding::token::{JoinToken, TokenSecret};
use crate::identity::files::{self, SECRET};
use crate::identity::{ClusterSecret, IdentityError, NodeIdentity, directory};
use crate::tls::authority::{Authority, AuthorityError};
use crate::tls::{TlsCredentials, authority};
use holdfast_core::types::ids::ClusterId;
use std::path::{Path, PathBuf};

const MAGIC: &[u8; 8] = b"HFFOUND1";

/// A founding in progress or finished.
#[derive(Debug)]
pub struct FoundingState {
    pub cluster: ClusterId,
    pub authority: Authority,
    pub token_secret: TokenSecret,
    pub secret: ClusterSecret,
    /// How many nodes found the cluster, including the founder.
    pub expected: u32,
    /// The founder's own private key.
    pub key: Vec<u8>,
    /// The nodes in the order in which they registered. The founder is the first.
    pub registrations: Vec<Registration>,
    /// The first layout, which every member receives. It is `None` until the cluster is founded.
    pub payload: Option<Vec<u8>>,
}

/// The path of the founder's state file while nodes register.
pub fn path_before(data: &Path) -> PathBuf {
    data.join("identity.founding")
}

/// The path of the founder's state file once the cluster is founded.
pub fn path_after(data: &Path) -> PathBuf {
    directory(data).join("founding")
}

impl FoundingState {
    /// The state of a new cluster, in which only the founder is registered.
    pub fn begin(expected: u32, description: NodeDescription) -> Result<Self, FoundingError> {
        let cluster = ClusterId(u128::from_le_bytes(random()?));
        let key = authority::generate_key()?;
        let public_key = authority::public_key(&key)?;
        let mut state = Self {
            cluster,
            authority: Authority::generate(cluster)?,
            token_secret: TokenSecret(random()?),
            secret: ClusterSecret(random()?),
            expected,
            key,
            registrations: Vec::new(),
            payload: None,
        };
        state.add(public_key, description);
        Ok(state)
    }

    /// Reads the founder's state file, or returns `None` if it does not exist.
    pub fn load(path: &Path) -> Result<Option<Self>, FoundingError> {
        let Some(bytes) = files::read_file(path).map_err(|error| IdentityError::io(path, &error))? else {
            return Ok(None);
        };
        Ok(Some(Self::decode(path, &bytes)?))
    }

    /// Writes the state to disk durably.
    pub fn save(&self, path: &Path) -> Result<(), FoundingError> {
        files::write_file(path, &self.encode(), SECRET).map_err(|error| IdentityError::io(path, &error).into())
    }

    /// Registers a node with a new id, in memory only. The caller saves the state.
    pub fn add(&mut self, public_key: Vec<u8>, description: NodeDescription) {
        let id = node_id(&public_key);
        self.registrations.push(Registration {
            id,
            public_key,
            description,
        });
    }

    pub fn token(&self) -> JoinToken {
        JoinToken {
            cluster: self.cluster,
            fingerprint: authority::fingerprint(self.authority.certificate()),
            secret: self.token_secret,
        }
    }

    /// The founder's own credentials.
    pub fn credentials(&self) -> Result<TlsCredentials, FoundingError> {
        let founder = self
            .registrations
            .first()
            .ok_or(AuthorityError::missing("the founder's own registration"))?;
        Ok(TlsCredentials {
            cluster: self.cluster,
            node: founder.id,
            authority: self.authority.certificate().to_vec(),
            certificate: self.authority.admit(founder.id, &founder.public_key)?,
            key: self.key.clone(),
        })
    }

    /// The identity of a member that holds this private key.
    pub fn identity(&self, member: &Registration, key: Vec<u8>, payload: &[u8]) -> Result<NodeIdentity, FoundingError> {
        Ok(NodeIdentity {
            cluster: self.cluster,
            node: member.id,
            name: member.description.name.clone(),
            authority: self.authority.certificate().to_vec(),
            authority_key: Some(self.authority.key()),
            certificate: self.authority.admit(member.id, &member.public_key)?,
            key,
            secret: self.secret.clone(),
            layout: payload.to_vec(),
        })
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        out.extend_from_slice(&self.cluster.0.to_le_bytes());
        put_bytes(&mut out, self.authority.certificate());
        put_bytes(&mut out, &self.authority.key());
        out.extend_from_slice(&self.token_secret.0);
        out.extend_from_slice(&self.secret.0);
        out.extend_from_slice(&self.expected.to_le_bytes());
        put_bytes(&mut out, &self.key);
        encode_all(&self.registrations, &mut out);
        match &self.payload {
            None => out.push(0),
            Some(payload) => {
                out.push(1);
                put_bytes(&mut out, payload);
            }
        }
        let sum = *blake3::hash(&out).as_bytes();
        out.extend_from_slice(&sum);
        out
    }

    fn decode(path: &Path, bytes: &[u8]) -> Result<Self, IdentityError> {
        let damaged = |problem: &str| IdentityError::damaged(path, problem);
        let (content, sum) = bytes
            .split_last_chunk::<32>()
            .ok_or_else(|| damaged("the file is truncated"))?;
        if blake3::hash(content).as_bytes() != sum {
            return Err(damaged("the checksum does not match"));
        }
        if !content.starts_with(MAGIC) {
            return Err(damaged("another version of Holdfast wrote the file"));
        }
        Self::decode_fields(&content[MAGIC.len()..]).map_err(|_| damaged("the file is malformed"))
    }

    fn decode_fields(bytes: &[u8]) -> Result<Self, Malformed> {
        let fields = &mut FieldReader(bytes);
        let cluster = ClusterId(fields.u128()?);
        let certificate = fields.bytes(PUBLIC_KEY_BYTES_MAX * 16)?.to_vec();
        let authority_key = fields.bytes(PUBLIC_KEY_BYTES_MAX * 16)?;
        let authority = Authority::load(cluster, certificate, authority_key).map_err(|_| Malformed)?;
        let state = Self {
            cluster,
            authority,
            token_secret: TokenSecret(fields.array()?),
            secret: ClusterSecret(fields.array()?),
            expected: fields.u32()?,
            key: fields.bytes(PUBLIC_KEY_BYTES_MAX * 16)?.to_vec(),
            registrations: decode_all(fields)?,
            payload: match fields.u8()? {
                0 => None,
                _ => Some(fields.bytes(usize::MAX)?.to_vec()),
            },
        };
        fields.end()?;
        if state.registrations.is_empty() || state.registrations.len() > NODES_MAX {
            return Err(Malformed);
        }
        Ok(state)
    }
}

pub fn random<const N: usize>() -> Result<[u8; N], FoundingError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| FoundingError::Randomness(error.to_string()))?;
    Ok(bytes)
}

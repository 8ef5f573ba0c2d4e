//! The keys that all members share and can replace: the cluster secret and the authority.
//!
//! They are those of the founding until the file `identity/keys` exists. That file is the same on
//! every member, so a copy of it brings any backup of an identity up to date.
//!
//! **Weak**: the key of the anti-entropy fingerprints is never replaced, because comparisons would stop until all disks
//! were read again. Its holder gains no access, but with the right to write could try to hide a difference among its
//! own rows.

use std::path::Path;

use holdfast_core::types::ids::ClusterId;

use super::rotation::{Rotation, RotationPhase};
use super::{CERTIFICATE_TAG, ClusterSecret, IdentityError, KEY_TAG, NodeIdentity, copies, directory, files, to_pem};
use crate::encoding::{FieldReader, Malformed, put_bytes};
use crate::random::random_bytes;
use crate::tls::authority::{Authority, AuthorityError, generate_key, public_key};

pub(crate) const FILE: &str = "keys";
const VERSION: u8 = 1;
const DER_BYTES_MAX: usize = 4096;

/// What to do for a node whose keys are outdated or damaged.
pub(crate) const COPY_KEYS: &str =
    "copy identity/keys from the data directory of a working node into this node's, and start this node again";

/// Which key of the cluster a key rotation replaces: the cluster secret or the certificate authority.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SharedKey {
    Secret,
    Authority,
}

/// One generation of the shared keys. Certificates and keys are in DER.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterKeys {
    cluster: ClusterId,
    pub(crate) secret: ClusterSecret,
    pub(crate) authority: Vec<u8>,
    pub(crate) authority_key: Vec<u8>,
    /// The authority's certificate as signed by its predecessor, and that predecessor's. It is empty for the first
    /// authority. Clients and gateway tokens that know only the predecessor follow this link.
    pub(crate) link: Vec<Vec<u8>>,
    /// When each [`SharedKey`] was last replaced, in Unix milliseconds, or 0 if never.
    replaced_ms: [u64; 2],
}

impl ClusterKeys {
    pub(crate) fn signer(&self) -> Result<Authority, AuthorityError> {
        Authority::load(self.cluster, self.authority.clone(), &self.authority_key)
    }

    /// A copy of the node's identity with the current authority in place of the first one, for admitting gateways.
    pub(crate) fn lend_authority(&self, identity: &NodeIdentity) -> NodeIdentity {
        NodeIdentity {
            authority: self.authority.clone(),
            authority_key: Some(self.authority_key.clone()),
            ..identity.clone()
        }
    }

    /// A copy of these keys in which `key` is newly generated.
    pub(crate) fn with_new(&self, key: SharedKey, now_ms: u64) -> Result<Self, AuthorityError> {
        let mut keys = self.clone();
        keys.replaced_ms[key as usize] = now_ms;
        match key {
            SharedKey::Secret => keys.secret = ClusterSecret(random_bytes()),
            SharedKey::Authority => {
                let successor = Authority::generate(self.cluster)?;
                keys.link = vec![self.signer()?.cross_sign(&successor)?, self.authority.clone()];
                (keys.authority, keys.authority_key) = (successor.certificate().to_vec(), successor.key());
            }
        }
        Ok(keys)
    }

    /// The key for the second MAC of context tokens (rule D8), once the cluster secret has been replaced.
    pub(crate) fn second_context_key(&self) -> Option<[u8; 32]> {
        (self.replaced_ms[SharedKey::Secret as usize] != 0).then(|| self.secret.context_key())
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.secret.0);
        out.extend(self.replaced_ms.into_iter().flat_map(u64::to_le_bytes));
        put_bytes(out, &self.authority);
        put_bytes(out, &self.authority_key);
        out.push(self.link.len() as u8);
        self.link.iter().for_each(|certificate| put_bytes(out, certificate));
    }

    fn decode(fields: &mut FieldReader<'_>, cluster: ClusterId) -> Result<Self, Malformed> {
        let der = |fields: &mut FieldReader<'_>| fields.bytes(DER_BYTES_MAX).map(<[u8]>::to_vec);
        Ok(Self {
            cluster,
            secret: ClusterSecret(fields.array()?),
            replaced_ms: [fields.u64()?, fields.u64()?],
            authority: der(fields)?,
            authority_key: der(fields)?,
            link: (0..fields.u8()?).map(|_| der(fields)).collect::<Result<_, _>>()?,
        })
    }
}

/// A member's copy of the cluster secret and the certificate authority, and the phase of their rotation.
pub type Keyring = Rotation<ClusterKeys>;

impl Keyring {
    /// The keys with which the cluster was founded.
    pub(crate) fn of(identity: &NodeIdentity) -> Self {
        Self::founded(ClusterKeys {
            cluster: identity.cluster,
            secret: identity.secret.clone(),
            authority: identity.authority.clone(),
            authority_key: identity.authority_key.clone().unwrap_or_default(),
            link: Vec::new(),
            replaced_ms: [0; 2],
        })
    }

    /// Reads the current keys of the node in this data directory.
    pub fn load(data: &Path, identity: &NodeIdentity) -> Result<Self, IdentityError> {
        let path = directory(data).join(FILE);
        let read = copies::read(&path, &is_as_new(identity.cluster));
        let Some(bytes) = read.map_err(|error| IdentityError::io(&path, &error))? else {
            return Ok(Self::of(identity));
        };
        Self::decode(&bytes, identity.cluster).map_err(|Malformed| {
            IdentityError::damaged(&path, "it is damaged, or belongs to another cluster").with_remedy(COPY_KEYS)
        })
    }

    pub(crate) fn save(&self, data: &Path) -> Result<(), IdentityError> {
        let path = directory(data).join(FILE);
        copies::write(&path, &self.encode(), files::SECRET).map_err(|error| IdentityError::io(&path, &error))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.extend(self.newest.cluster.0.to_le_bytes());
        out.extend(self.step.to_le_bytes());
        self.newest.encode(&mut out);
        self.outgoing.encode(&mut out);
        out.extend(*blake3::hash(&out).as_bytes());
        out
    }

    pub(crate) fn decode(bytes: &[u8], cluster: ClusterId) -> Result<Self, Malformed> {
        let (contents, checksum) = bytes.split_last_chunk::<32>().ok_or(Malformed)?;
        let mut fields = FieldReader(contents);
        if blake3::hash(contents) != *checksum || fields.u8()? != VERSION || fields.u128()? != cluster.0 {
            return Err(Malformed);
        }
        let keyring = Self {
            step: fields.u32()?,
            newest: ClusterKeys::decode(&mut fields, cluster)?,
            outgoing: ClusterKeys::decode(&mut fields, cluster)?,
        };
        fields.end().map(|()| keyring)
    }

    /// The rotation phase of the cluster secret or of the authority. One is `Settled` while the other is replaced.
    #[must_use]
    pub fn phase_of(&self, key: SharedKey) -> RotationPhase {
        let changes = match key {
            SharedKey::Secret => self.newest.secret != self.outgoing.secret,
            SharedKey::Authority => self.newest.authority != self.outgoing.authority,
        };
        if changes { self.phase() } else { RotationPhase::Settled }
    }

    /// When the last finished rotation of the cluster secret or the authority began, in Unix milliseconds.
    #[must_use]
    pub fn replaced_ms(&self, key: SharedKey) -> Option<u64> {
        Some(self.outgoing.replaced_ms[key as usize]).filter(|ms| *ms != 0)
    }

    /// The gossip keys. The first seals outgoing datagrams, and any may open incoming ones.
    pub(crate) fn gossip_keys(&self) -> Vec<[u8; 32]> {
        let mut keys = self.accepted().map(|keys| keys.secret.derive("gossip")).to_vec();
        keys.dedup();
        keys
    }

    /// The certificates of the accepted authorities. The first one signs.
    pub(crate) fn authorities(&self) -> Vec<Vec<u8>> {
        let mut authorities = self.accepted().map(|keys| keys.authority.clone()).to_vec();
        authorities.dedup();
        authorities
    }

    /// The certificates that clients should trust, in PEM.
    #[must_use]
    pub fn authorities_pem(&self) -> String {
        pem_text(CERTIFICATE_TAG, &self.authorities())
    }

    /// A new key and its certificate chain for the public ports, in PEM.
    pub fn certify_hosts(&self, hosts: Vec<String>, now_s: u64) -> Result<String, AuthorityError> {
        let key = generate_key()?;
        let mut chain = vec![self.used().signer()?.certify_hosts(hosts, &public_key(&key)?, now_s)?];
        chain.extend(self.used().link.first().cloned());
        Ok(pem_text(CERTIFICATE_TAG, &chain) + &pem_text(KEY_TAG, &[key]))
    }
}

/// Returns a check that the keyring file is intact and at least as new as its copy. Such a file is preferred, because
/// operators and earlier releases replace only the file.
fn is_as_new(cluster: ClusterId) -> impl Fn(&[u8], &[u8]) -> bool {
    let step = move |bytes: &[u8]| Keyring::decode(bytes, cluster).ok().map(|keyring| keyring.step);
    move |file, copy| step(file) >= step(copy)
}

pub(crate) fn mend_file(data: &Path, cluster: ClusterId) {
    copies::mend(&directory(data).join(FILE), files::SECRET, &is_as_new(cluster));
}

fn pem_text(tag: &str, blocks: &[Vec<u8>]) -> String {
    let bytes = blocks.iter().flat_map(|der| to_pem(tag, der));
    bytes.filter(|byte| *byte != b'\r').map(char::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_keeps_its_format_and_refuses_damage() {
        let keys = |byte: u8| ClusterKeys {
            cluster: ClusterId(7),
            secret: ClusterSecret([byte; 32]),
            authority: vec![byte, 3],
            authority_key: vec![byte, 4],
            link: vec![vec![5]; usize::from(byte)],
            replaced_ms: [6, u64::from(byte)],
        };
        let keyring = Keyring::founded(keys(0)).begin(keys(2));
        let bytes = keyring.encode();
        assert!(Keyring::decode(&bytes, ClusterId(7)) == Ok(keyring));
        assert!(Keyring::decode(&bytes, ClusterId(8)).is_err());
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(Keyring::decode(&damaged, ClusterId(7)).is_err());
            assert!(Keyring::decode(&bytes[..at], ClusterId(7)).is_err());
        }
        crate::golden::check("keys", &bytes);
    }
}

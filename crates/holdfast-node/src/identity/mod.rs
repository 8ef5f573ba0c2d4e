//! The identity of a node: its id, cluster, certificate and the cluster's secrets.
//!
//! It lies in `<data>/identity/`, apart from `<data>/store/`. So a node whose store was lost or
//! replaced is still the same member with the same certificate, only with a new actor (rules L7 and
//! S1).
//!
//! **Invariant:** the directory appears as a whole when the node has been founded or admitted, or
//! not at all. Files that are added later are each replaced atomically.
//!
//! | file | contents |
//! |---|---|
//! | `node` | text: format, cluster id, node id, name |
//! | `node.pem`, `node.key` | certificate and private key of this node |
//! | `authority.pem` | certificate of the cluster's authority |
//! | `authority.key` | the key that signs certificates; see [`crate::tls::authority`] for which nodes have it |
//! | `secret` | 32 bytes in hexadecimal, the same on all members: other keys derive from it |
//! | `keys` | the secret and the authority once either was replaced; see [`keyring`] |
//! | `tls.pem`, `ca.pem` | with `--tls-auto`: key and certificate of the public ports, and what clients trust |
//! | `layout` | the cluster as founded, opaque here; see `runtime/cluster_spec.rs` |
//! | `founding` | on the founder only: the answers for members that did not get theirs |
//! | `registered-with` | the founder, for people only |
//! | `members` | the newest layout, once it has changed; see `runtime/members/list.rs` |
//! | `removed` | exists once this node is no longer a member (rule G4) |
//! | `moved` | addresses that changed since the founding; see `runtime/members/address_book.rs` |
//! | `stored` | whether this node has had a store: `kept`, or `put aside` if it was an old copy (rules S1, S2) |
//! | `NAME.copy` | a second copy with a checksum, which detects and mends damage; see `copies.rs` |

pub(crate) mod copies;
pub(crate) mod files;
pub mod keyring;
pub mod rotation;

use crate::encoding::{from_hex, to_hex};
use crate::tls::TlsCredentials;
use copies::COPY_WINS;
use files::{PUBLIC, SECRET};
use holdfast_core::types::ids::{ClusterId, NodeId};
use std::io;
use std::path::{Path, PathBuf};

/// The secret that all members share. `Debug` does not print it.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterSecret(pub [u8; 32]);

impl std::fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ClusterSecret(…)")
    }
}

impl ClusterSecret {
    /// Derives a key for one purpose. Every member derives the same key, and a derived key reveals
    /// nothing about the others.
    #[must_use]
    pub fn derive(&self, purpose: &str) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new_derive_key("holdfast cluster secret v1");
        hasher.update(&self.0);
        hasher.update(purpose.as_bytes());
        *hasher.finalize().as_bytes()
    }

    /// The key that authenticates the context tokens of the cluster (rule D8).
    #[must_use]
    pub fn context_key(&self) -> [u8; 32] {
        self.derive("context tokens")
    }
}

/// Everything that makes this node a member of its cluster. Certificates and keys are in DER, and
/// are those of the founding: [`keyring::Keyring`] has the current ones.
#[derive(Clone)]
pub struct NodeIdentity {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub name: String,
    /// The certificate of the cluster's authority.
    pub authority: Vec<u8>,
    /// The key that signs certificates, if this node has it.
    pub authority_key: Option<Vec<u8>>,
    /// This node's certificate.
    pub certificate: Vec<u8>,
    /// This node's private key.
    pub key: Vec<u8>,
    /// The secret that all members share.
    pub secret: ClusterSecret,
    /// The cluster's first layout and settings, which this module treats as opaque bytes.
    pub layout: Vec<u8>,
}

impl std::fmt::Debug for NodeIdentity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity")
            .field("cluster", &self.cluster)
            .field("node", &self.node)
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// An identity that cannot be read or written. Reading changes nothing. A failed write leaves the
/// old file, or none.
#[derive(Debug, thiserror::Error)]
#[error("{} cannot be used: {problem}", .path.display())]
pub struct IdentityError {
    path: PathBuf,
    problem: String,
    remedy: &'static str,
    is_disk_full: bool,
}

const RESTORE: &str = "restore the identity directory from a backup; without one, join with an empty data directory, and replace this node";
const MIXED: &str = "move the identity directory away, and restore the identity of one node as a whole";
const PERMISSIONS: &str = "check that the directory belongs to the user that runs holdfast and that the disk is \
                           writable and not full";

impl IdentityError {
    /// What the operator should do about this error.
    #[must_use]
    pub const fn advice(&self) -> &'static str {
        self.remedy
    }

    #[must_use]
    pub const fn is_disk_full(&self) -> bool {
        self.is_disk_full
    }

    /// Whether the files may be intact, and only cannot be read or written.
    #[must_use]
    pub fn is_of_access(&self) -> bool {
        self.remedy == PERMISSIONS
    }

    pub(crate) fn io(path: &Path, error: &io::Error) -> Self {
        use io::ErrorKind::{PermissionDenied, QuotaExceeded, ReadOnlyFilesystem, StorageFull};
        let is_of_access = matches!(
            error.kind(),
            PermissionDenied | ReadOnlyFilesystem | StorageFull | QuotaExceeded
        );
        Self {
            path: path.to_owned(),
            problem: error.to_string(),
            remedy: if is_of_access { PERMISSIONS } else { RESTORE },
            is_disk_full: matches!(error.kind(), StorageFull | QuotaExceeded),
        }
    }

    pub(crate) fn damaged(path: &Path, problem: impl Into<String>) -> Self {
        Self {
            path: path.to_owned(),
            problem: problem.into(),
            remedy: RESTORE,
            is_disk_full: false,
        }
    }

    pub(crate) fn with_remedy(self, remedy: &'static str) -> Self {
        Self { remedy, ..self }
    }
}

const NODE_HEADER: &str = "holdfast identity 1";
const CERTIFICATE_TAG: &str = "CERTIFICATE";
const KEY_TAG: &str = "PRIVATE KEY";

/// The file that says that this node has had a store.
const STORED: &str = "stored";
const REMOVED: &str = "removed";
pub(crate) const MEMBERS_FILE: &str = "members";
const PUT_ASIDE: &[u8] = b"put aside\n";
const KEPT: &[u8] = b"kept\n";

/// Whether this node has had a store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StoreHistory {
    /// The node has never had a store.
    Never,
    /// The node has a store.
    Present,
    /// The node had a store, which a release before 0.4.0 has moved away because it was outdated.
    MovedAway,
}

/// Reads whether this node has had a store.
pub fn store_history(data: &Path) -> Result<StoreHistory, IdentityError> {
    let path = directory(data).join(STORED);
    let noted = copies::read(&path, COPY_WINS).map_err(|error| IdentityError::io(&path, &error))?;
    Ok(match noted.as_deref() {
        None => StoreHistory::Never,
        Some(PUT_ASIDE) => StoreHistory::MovedAway,
        Some(_) => StoreHistory::Present,
    })
}

/// Records durably whether this node has had a store. Does nothing if the node has no identity.
pub fn record_store_history(data: &Path, now: StoreHistory) -> Result<(), IdentityError> {
    let note = match now {
        StoreHistory::Present => KEPT,
        StoreHistory::MovedAway => PUT_ASIDE,
        StoreHistory::Never => return Ok(()),
    };
    if store_history(data)? == now || !directory(data).exists() {
        return Ok(());
    }
    let path = directory(data).join(STORED);
    copies::write(&path, note, PUBLIC).map_err(|error| IdentityError::io(&path, &error))
}

/// Whether the node of this data directory has learnt that it is no longer a member.
#[must_use]
pub fn is_removed(data: &Path) -> bool {
    copies::exists(&directory(data).join(REMOVED))
}

pub(crate) fn record_removal(data: &Path) -> Result<(), IdentityError> {
    let path = directory(data).join(REMOVED);
    copies::write(&path, b"This node is no longer a member.\n", PUBLIC)
        .map_err(|error| IdentityError::io(&path, &error))
}

/// Mends the files that never change, or makes their first copies.
pub(crate) fn mend_founding_files(data: &Path) {
    let public = ["node", "node.pem", "authority.pem", STORED].map(|name| (name, PUBLIC));
    let secret = ["node.key", "authority.key", "secret", "layout"].map(|name| (name, SECRET));
    for (name, mode) in public.into_iter().chain(secret) {
        copies::mend(&directory(data).join(name), mode, COPY_WINS);
    }
}

/// The directory of the identity within a data directory.
#[must_use]
pub fn directory(data: &Path) -> PathBuf {
    data.join("identity")
}

impl NodeIdentity {
    /// Reads the identity in a data directory. `None`: the node has none yet.
    pub fn load(data: &Path) -> Result<Option<Self>, IdentityError> {
        let directory = directory(data);
        match directory.try_exists() {
            Ok(true) => {}
            Ok(false) => return Ok(None),
            Err(error) => return Err(IdentityError::io(&directory, &error)),
        }
        let identity = Self::read(&directory, |path| copies::read(path, COPY_WINS))?;
        // Files of another node than the copies' are refused: damage cannot forge a certificate, so they were mixed up.
        if Self::read(&directory, files::read_file).is_ok_and(|of_files| of_files.node != identity.node) {
            let problem = "its files belong to one node, and their second copies to another";
            return Err(IdentityError::damaged(&directory, problem).with_remedy(MIXED));
        }
        Ok(Some(identity))
    }

    fn read(directory: &Path, read_file: fn(&Path) -> io::Result<Option<Vec<u8>>>) -> Result<Self, IdentityError> {
        let read = |name: &str| {
            let path = directory.join(name);
            let bytes = read_file(&path).map_err(|error| IdentityError::io(&path, &error))?;
            bytes.ok_or_else(|| IdentityError::damaged(&path, "the file is missing"))
        };
        let read_pem = |name: &str, tag| from_pem(&directory.join(name), tag, &read(name)?);
        let (cluster, node, name) = parse_node(&directory.join("node"), read("node")?)?;
        let identity = Self {
            cluster,
            node,
            name,
            authority: read_pem("authority.pem", CERTIFICATE_TAG)?,
            authority_key: match read_file(&directory.join("authority.key")) {
                Ok(None) => None,
                _ => Some(read_pem("authority.key", KEY_TAG)?),
            },
            certificate: read_pem("node.pem", CERTIFICATE_TAG)?,
            key: read_pem("node.key", KEY_TAG)?,
            secret: parse_secret(&directory.join("secret"), &read("secret")?)?,
            layout: read("layout")?,
        };
        identity.check(directory)?;
        Ok(identity)
    }

    /// Makes the identity durable, with further files beside it. The data directory must not have
    /// one yet.
    pub(crate) fn create(&self, data: &Path, further: &[(&str, Vec<u8>, u32)]) -> Result<(), IdentityError> {
        let directory = directory(data);
        self.check(&directory)?;
        let node = format!(
            "{NODE_HEADER}\ncluster {}\nnode {}\nname {}\n",
            self.cluster, self.node, self.name
        );
        let secret = format!("{}\n", to_hex(&self.secret.0));
        let mut files = vec![
            ("node", node.into_bytes(), PUBLIC),
            ("authority.pem", to_pem(CERTIFICATE_TAG, &self.authority), PUBLIC),
            ("node.pem", to_pem(CERTIFICATE_TAG, &self.certificate), PUBLIC),
            ("node.key", to_pem(KEY_TAG, &self.key), SECRET),
            ("secret", secret.into_bytes(), SECRET),
            // The layout file is secret, because it contains the root key.
            ("layout", self.layout.clone(), SECRET),
        ];
        if let Some(key) = &self.authority_key {
            files.push(("authority.key", to_pem(KEY_TAG, key), SECRET));
        }
        files.extend_from_slice(further);
        files::publish_directory(&directory, &files).map_err(|error| IdentityError::io(&directory, &error))
    }

    /// The certificates and the key for connections to other nodes.
    #[must_use]
    pub fn credentials(&self) -> TlsCredentials {
        TlsCredentials {
            cluster: self.cluster,
            node: self.node,
            authority: self.authority.clone(),
            certificate: self.certificate.clone(),
            key: self.key.clone(),
        }
    }

    /// Checks that key, certificate and ids belong together. Otherwise mixed-up files of two nodes
    /// would only fail later, far from the cause.
    fn check(&self, directory: &Path) -> Result<(), IdentityError> {
        let problem = match self.credentials().client() {
            Err(error) => Some(error.to_string()),
            Ok(_) if !self.credentials().is_consistent() => Some(format!(
                "node.pem is not a certificate of node {} of cluster {}",
                self.node, self.cluster
            )),
            Ok(_) => None,
        };
        problem.map_or(Ok(()), |problem| Err(IdentityError::damaged(directory, problem)))
    }
}

pub(crate) fn parse_node(path: &Path, bytes: Vec<u8>) -> Result<(ClusterId, NodeId, String), IdentityError> {
    let text = String::from_utf8(bytes).map_err(|_| IdentityError::damaged(path, "it is not text"))?;
    let mut lines = text.lines();
    if lines.next() != Some(NODE_HEADER) {
        return Err(IdentityError::damaged(
            path,
            "it does not begin with \"holdfast identity 1\"",
        ));
    }
    let mut field = |name: &str| {
        let line = lines
            .next()
            .and_then(|line| line.strip_prefix(name))
            .and_then(|line| line.strip_prefix(' '));
        line.ok_or_else(|| IdentityError::damaged(path, format!("the line \"{name} …\" is missing")))
    };
    let (cluster, node, name) = (field("cluster")?, field("node")?, field("name")?);
    let cluster = u128::from_str_radix(cluster, 16);
    let node = u64::from_str_radix(node, 16);
    match (cluster, node) {
        (Ok(cluster), Ok(node)) => Ok((ClusterId(cluster), NodeId(node), name.to_owned())),
        _ => Err(IdentityError::damaged(path, "an id is not a hexadecimal number")),
    }
}

pub(crate) fn from_pem(path: &Path, tag: &str, bytes: &[u8]) -> Result<Vec<u8>, IdentityError> {
    let parsed = pem::parse(bytes).map_err(|error| IdentityError::damaged(path, error.to_string()))?;
    if parsed.tag() == tag {
        Ok(parsed.into_contents())
    } else {
        let problem = format!("it contains no {}", tag.to_lowercase());
        Err(IdentityError::damaged(path, problem))
    }
}

pub(crate) fn to_pem(tag: &str, der: &[u8]) -> Vec<u8> {
    pem::encode(&pem::Pem::new(tag, der)).into_bytes()
}

fn parse_secret(path: &Path, bytes: &[u8]) -> Result<ClusterSecret, IdentityError> {
    let secret = std::str::from_utf8(bytes)
        .ok()
        .and_then(|text| from_hex(text.trim_end()));
    secret
        .map(ClusterSecret)
        .ok_or_else(|| IdentityError::damaged(path, "it is not 64 hexadecimal digits"))
}

pub(crate) const PRIVATE_KEY_TAG: &str = KEY_TAG;

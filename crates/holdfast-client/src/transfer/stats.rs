//! What a transfer has moved, and through which nodes.

use std::collections::BTreeMap;

/// How a file was moved.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransferStats {
    /// The length of the file.
    pub bytes: u64,
    /// Bytes that crossed the network.
    pub moved: u64,
    /// Bytes that an earlier attempt had moved.
    pub resumed: u64,
    /// Bytes by node. Empty if everything went through one node.
    pub nodes: BTreeMap<String, u64>,
    /// Name of the checksum that matched.
    pub checked: &'static str,
    /// When the source was last changed, if the object's metadata say so.
    pub mtime: Option<String>,
}

/// The result of a copy from one object to another. The two ETags name the same bytes, even if they differ.
#[doc(hidden)]
#[derive(Debug)]
pub struct CopiedObject {
    pub stats: TransferStats,
    pub source_etag: String,
    pub etag: String,
    /// Set if the source is under a named key, and the caller has not chosen the encryption of the copy.
    pub named_key: Option<NamedKeyOutcome>,
}

/// Whether a copy is under the named key of its source, with the name of that key.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum NamedKeyOutcome {
    Kept(String),
    Dropped(String),
}

impl TransferStats {
    pub fn through_one(bytes: u64, checked: &'static str) -> Self {
        Self {
            bytes,
            moved: bytes,
            checked,
            ..Self::default()
        }
    }

    pub fn add(&mut self, other: &Self) {
        self.bytes += other.bytes;
        self.moved += other.moved;
        self.resumed += other.resumed;
        for (node, bytes) in &other.nodes {
            *self.nodes.entry(node.clone()).or_default() += bytes;
        }
    }

    pub fn add_node_bytes(&mut self, node: &str, bytes: u64) {
        self.moved += bytes;
        *self.nodes.entry(node.to_owned()).or_default() += bytes;
    }
}

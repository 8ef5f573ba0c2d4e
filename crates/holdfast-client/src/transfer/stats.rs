//! What a transfer has moved, and through which nodes.

use std::collections::BTreeMap;

/// The statistics of one file's transfer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransferStats {
    /// The length of the file.
    pub bytes: u64,
    /// Bytes that crossed the network.
    pub moved: u64,
    /// Bytes that an earlier, interrupted attempt had already transferred.
    pub resumed: u64,
    /// The bytes transferred to or from each node. Empty if everything went through one node.
    pub nodes: BTreeMap<String, u64>,
    /// The name of the check that verified the transfer, such as `crc64nvme` or `etag`.
    pub checked: &'static str,
    /// The modification time of the original file, if the object's metadata has one.
    pub mtime: Option<String>,
}

/// The result of a copy from one object to another. The source's and the copy's ETags describe the same bytes, even if
/// they differ.
#[doc(hidden)]
#[derive(Debug)]
pub struct CopiedObject {
    pub stats: TransferStats,
    pub source_etag: String,
    pub etag: String,
    /// Whether the copy kept the source's named KMS key. `None` if the source has no such key, or the caller has chosen
    /// the copy's encryption.
    pub named_key: Option<NamedKeyOutcome>,
}

/// Whether a copy is encrypted with the named KMS key of its source. Each variant holds the name of that key.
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

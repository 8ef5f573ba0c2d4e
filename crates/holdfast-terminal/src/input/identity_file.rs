//! The file that `holdfast identity` writes on a node, and that `holdfast setup` reads on the operator's machine.

use std::collections::BTreeMap;
use std::path::Path;

use holdfast_text::text_file;
use serde::{Deserialize, Serialize};

use crate::failure::{Exit, Failure};

/// The longest identity file that is read. An identity has some KiB, and its list of members grows with the cluster.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// A copy of a node's directory `identity`, and what a client needs to reach its cluster.
#[derive(Clone, Serialize, Deserialize)]
pub struct IdentityFile {
    pub cluster_id: String,
    pub node: String,
    /// The files of the node's directory `identity` by name, with their contents in Base64.
    pub files: BTreeMap<String, String>,
    /// The URLs of the cluster's S3 endpoints, separated by commas.
    pub s3_endpoints: String,
    pub rest_endpoints: String,
    pub region: String,
    pub root_key_id: String,
    pub root_secret: String,
    /// The cluster's CA certificate in PEM. Only a node with `--tls-auto` has one.
    pub authority: Option<String>,
}

impl IdentityFile {
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let text = text_file::read(path, FILE_BYTES_MAX);
        let text =
            text.map_err(|error| Failure::io(format!("{} cannot be read", path.display()), &error).exit(Exit::Usage))?;
        let parsed = serde_json::from_str(&text).ok().filter(Self::has_plain_names);
        parsed.ok_or_else(|| {
            Failure::usage(
                format!("{} holds no identity of a node", path.display()),
                "name the files that `holdfast identity FILE` has written on the nodes",
            )
        })
    }

    /// Whether the file names, cluster id and node name are plain file names. They become paths, which must not leave
    /// their directory.
    fn has_plain_names(&self) -> bool {
        let mut names = self.files.keys().chain([&self.cluster_id, &self.node]);
        names.all(|name| Path::new(name).file_name() == Some(name.as_ref()))
    }
}

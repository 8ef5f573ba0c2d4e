//! `identity`: copies this node's identity, with the endpoints and the root key of its cluster, into one file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use holdfast_client::connection::Credentials;
use holdfast_client::rest::RestClient;
use holdfast_s3::encoding::binary::base64;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::identity_file::IdentityFile;
use holdfast_terminal::input::secret_file::write_secret;
use holdfast_terminal::print::Printer;
use serde_json::json;

use crate::local_node::authority::{authorities_pem, load_identity};
use crate::local_node::env::endpoint_list;
use crate::local_node::find;

/// Copy this node's identity and the cluster's root key into a file, for `holdfast setup`
///
/// Use it on the machine of a running node. Whoever has the file can manage the cluster, and speak as this node.
#[derive(Args, Debug)]
pub struct IdentityArgs {
    /// The file to write
    pub file: PathBuf,
    /// Data directory of the node, or all of them [default: that of its settings]
    #[arg(long, value_name = "DIR", num_args = 1..)]
    pub data: Option<Vec<PathBuf>>,
    /// Configuration file of the node
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

pub async fn run(args: IdentityArgs, as_json: bool) -> Result<(), Failure> {
    let path = args.file.display();
    if args.file.as_os_str() == "-" || (args.file.exists() && IdentityFile::read(&args.file).is_err()) {
        let what = format!("{path} is neither a new file nor an earlier copy of an identity");
        return Err(Failure::usage(what, "name a new file"));
    }
    let node = find(args.config, args.data)?;
    let (identity, (root_key_id, root_secret)) = (load_identity(&node.data)?, node.root_key()?);
    let client = RestClient::unverified(node.rest()?, Credentials::new(&root_key_id, &root_secret))?;
    let members = client.cluster().await?.into_typed().members;
    let directory = node.data.join("identity");
    let copy = IdentityFile {
        cluster_id: identity.cluster.to_string(),
        node: identity.name,
        files: read_files(&directory)
            .map_err(|error| Failure::io(format!("{} cannot be read", directory.display()), &error))?,
        s3_endpoints: endpoint_list(None, &members, |member| &member.s3),
        rest_endpoints: endpoint_list(None, &members, |member| &member.rest),
        authority: node.ca_bundle().map(|_| authorities_pem(&node.data)).transpose()?,
        region: node.region,
        root_key_id,
        root_secret,
    };
    write_secret(&args.file, &format!("{:#}\n", json!(copy)))?;
    let mut out = Printer::for_changes(as_json);
    let text = format!(
        "{path} has the identity of {} and the root key. Move it to the operator's machine, for `holdfast setup`.",
        copy.node
    );
    out.line(text, || json!({ "file": path.to_string(), "node": copy.node }))?;
    out.finish()
}

fn read_files(directory: &Path) -> std::io::Result<BTreeMap<String, String>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        match std::fs::read(entry.path()) {
            // Skips a file that has vanished, because the running node replaces files by renaming temporary ones.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            content => drop(files.insert(name, base64(&content?))),
        }
    }
    Ok(files)
}

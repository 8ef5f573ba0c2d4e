//! `env`: prints the endpoints and keys of the cluster for a shell, on the machine of a node.
//!
//! The names are those of the env file of `dev`. The keys come from the node's data directory, so
//! only users who can read it get them.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use holdfast_client::connection::{Credentials, Url, leaves_tls};
use holdfast_client::rest::RestClient;
use holdfast_client::shell_quote::quote;
use holdfast_client::types::cluster::MemberJson;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::{Printer, note};
use serde_json::{Value, json};

use crate::local_node::find;

/// Print the endpoints and keys of this machine's cluster, for a shell
///
/// Use it on the machine of a node: eval "$(holdfast env)"
#[derive(Args, Debug)]
pub struct EnvArgs {
    /// Data directory of the node, or all of them [default: that of its settings]
    #[arg(long, value_name = "DIR", num_args = 1..)]
    pub data: Option<Vec<PathBuf>>,
    /// Configuration file of the node
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

/// The distinct endpoints of these members, separated by commas. The disks of a machine share its S3 endpoint.
/// If this node advertises TLS, plain endpoints are left out, because a client would fail over to them without a word.
pub(super) fn endpoint_list(first: Option<&str>, members: &[MemberJson], of: fn(&MemberJson) -> &str) -> String {
    let own = members.iter().filter(|member| member.is_self);
    let own = Vec::from_iter(own.filter_map(|member| Url::parse(of(member)).ok()));
    let (plain, kept): (Vec<_>, Vec<_>) = members.iter().map(of).partition(|url| leaves_tls(&own, url));
    for url in BTreeSet::from_iter(plain) {
        note(format_args!(
            "warning: {url} is left out, because it has no TLS; see `holdfast cluster status`"
        ));
    }
    let (all, mut seen) = (first.into_iter().chain(kept), BTreeSet::new());
    Vec::from_iter(all.filter(|endpoint| !endpoint.is_empty() && seen.insert(*endpoint))).join(",")
}

pub async fn run(args: EnvArgs, as_json: bool) -> Result<(), Failure> {
    let local_node = find(args.config, args.data)?;
    let (id, secret) = local_node.root_key()?;
    let token = local_node.admin_token()?;
    let root_key = Credentials {
        region: local_node.region.clone(),
        ..Credentials::new(&id, &secret)
    };
    let cluster = RestClient::unverified(local_node.rest()?, root_key)?.cluster().await?;
    let endpoints = |first, of| endpoint_list(first, &cluster.members, of);
    // Lists the shared REST port first, because any port of a single disk may be dead or closed in a firewall.
    let shared_rest = local_node.rest()?.origin().ascii_serialization();
    let shared_rest = Some(shared_rest.as_str()).filter(|_| cluster.members_are_disks);
    let mut lines = vec![
        ("HOLDFAST_S3_ENDPOINTS", endpoints(None, |member| &member.s3)),
        ("HOLDFAST_REST_ENDPOINTS", endpoints(shared_rest, |member| &member.rest)),
        ("HOLDFAST_ADMIN_TOKEN", token),
        ("AWS_ACCESS_KEY_ID", id),
        ("AWS_SECRET_ACCESS_KEY", secret),
        ("AWS_REGION", local_node.region.clone()),
        ("AWS_DEFAULT_REGION", local_node.region.clone()),
    ];
    lines.extend(
        local_node
            .ca_bundle()
            .map(|path| ("AWS_CA_BUNDLE", path.display().to_string())),
    );
    let mut out = Printer::new(as_json);
    let exports = lines
        .iter()
        .map(|(name, value)| format!("export {name}={}", quote(value)));
    let text = exports.collect::<Vec<_>>().join("\n");
    out.lines(text, || {
        Value::Object(
            lines
                .iter()
                .map(|(name, value)| ((*name).to_owned(), json!(value)))
                .collect(),
        )
    })?;
    out.finish()
}

//! Finds the REST endpoint of each member, for commands that every node carries out by itself.

use std::time::Duration;

use futures_util::future::join_all;
use holdfast_client::connection::{Url, leaves_tls};
use holdfast_client::rest::RestClient;
use holdfast_client::types::cluster::{ClusterJson, MemberJson};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::note;
use tokio::time::timeout;

/// The timeout for a request to one member. Only a frozen node takes longer.
pub const ANSWER_WITHIN: Duration = Duration::from_secs(10);

pub struct MemberEndpoints<'a> {
    args: &'a RestArgs,
    cluster: &'a ClusterJson,
    /// The endpoints that the user gave, each with the id of the node that answers there.
    given: Vec<(String, Url)>,
}

impl<'a> MemberEndpoints<'a> {
    pub async fn find(args: &'a RestArgs, cluster: &'a ClusterJson) -> Result<Self, Failure> {
        let asked = args.endpoints()?.into_iter().map(|endpoint| node_at(args, endpoint));
        let answered = join_all(asked).await.into_iter().flatten();
        let given = answered
            .filter(|(id, endpoint)| !may_be_shared(cluster, id, endpoint))
            .collect();
        Ok(Self { args, cluster, given })
    }

    /// A REST client for one member. Prefers an endpoint that the user gave, as the advertised one may be unreachable.
    pub fn client_of(&self, member: &MemberJson) -> Result<Option<RestClient>, Failure> {
        match self.given.iter().find(|(id, _)| *id == member.id) {
            Some((_, endpoint)) => self.args.client_at(vec![endpoint.clone()]).map(Some),
            None => self.advertised_client_of(member),
        }
    }

    /// A REST client for the endpoint that a member advertises.
    pub fn advertised_client_of(&self, member: &MemberJson) -> Result<Option<RestClient>, Failure> {
        let endpoint = advertised_endpoint(self.args, self.cluster, member)?;
        endpoint.map(|endpoint| self.args.client_at(vec![endpoint])).transpose()
    }
}

/// The REST endpoint that a member advertises. A command that was given only TLS refuses a plain one.
///
/// The exception is a cluster behind a proxy that ends TLS, whose members can only be reached one by one in plain HTTP.
/// The command then warns, and sends a signature but no secret.
fn advertised_endpoint(args: &RestArgs, cluster: &ClusterJson, member: &MemberJson) -> Result<Option<Url>, Failure> {
    let (name, rest) = (&member.name, &member.rest);
    if leaves_tls(&args.endpoints()?, rest) {
        if !member.up {
            return Ok(None);
        }
        let is_behind_proxy = !cluster.members.iter().any(|one| one.rest.starts_with("https:"));
        if !is_behind_proxy || args.to.send_admin_token {
            return Err(Failure::usage(
                format!("{name} serves plain HTTP at {rest}, and this command was given only endpoints with TLS"),
                format!("restart {name} with TLS, or add {rest} to --rest-endpoints if the network is trusted"),
            ));
        }
        note(format_args!(
            "warning: {name} is asked without TLS, at {rest}; to avoid that, add an https:// endpoint of each node to \
             --rest-endpoints"
        ));
    }
    Ok(Url::parse(rest).ok())
}

/// Whether another worker may answer the next request to the endpoint at which this member has answered (rule K4).
/// Only a worker's own port, which it advertises, always leads to it.
fn may_be_shared(cluster: &ClusterJson, id: &str, endpoint: &Url) -> bool {
    cluster
        .members
        .iter()
        .find(|member| member.id == id)
        .is_some_and(|member| {
            let is_sibling = |other: &MemberJson| other.id != id && other.host == member.host && other.s3 == member.s3;
            let is_own_port = Url::parse(&member.rest).is_ok_and(|own| own.port() == endpoint.port());
            cluster.members_are_disks && cluster.members.iter().any(is_sibling) && !is_own_port
        })
}

/// The id of the node that answers at an endpoint.
async fn node_at(args: &RestArgs, endpoint: Url) -> Option<(String, Url)> {
    let rest = args.client_at(vec![endpoint.clone()]).ok()?;
    let answer = timeout(ANSWER_WITHIN, rest.cluster()).await.ok()?.ok()?;
    Some((answer.into_typed().node.id, endpoint))
}

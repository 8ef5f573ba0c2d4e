//! The shell's commands for nodes: `connect`, `members`, `events`.

use std::time::Duration;

use holdfast_client::connection::leaves_tls;
use holdfast_client::field;
use holdfast_client::types::cluster::MemberJson;
use holdfast_terminal::connection::S3Args;
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::print::note;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::session::{Reply, Session, name, name_or_id};
use crate::commands::cluster::{self, sentence_of};

/// Connects the shell to the node at `address`. If that cannot be reached, the session keeps its present node.
pub async fn connect(session: &mut Session, address: &str) -> Result<Reply, Failure> {
    // An address without a scheme keeps the TLS of the session.
    let before = session.rest.endpoints().unwrap_or_default();
    let plain = with_scheme(address, "http://");
    let url = if leaves_tls(&before, &plain) {
        with_scheme(address, "https://")
    } else {
        plain
    };
    let mut rest = session.rest.clone();
    rest.to.rest_endpoint = Some(url.clone());
    let view = rest.client()?.cluster().await.map_err(|error| no_node(error.into()))?;
    let (node, members) = (&view.node, &view.members);
    let own = members.iter().find(|member| member.is_self);
    session.rest = rest;
    if let Some(s3) = own.map(|own| &own.s3).filter(|s3| !s3.is_empty()) {
        if leaves_tls(&session.rest.endpoints()?, s3) {
            note(format_args!(
                "warning: this node advertises S3 without TLS, at {s3}, so objects keep going to the shell's --endpoint"
            ));
        } else {
            session.s3 = S3Args {
                endpoint: Some(with_scheme(s3, &url)),
                ..session.s3.clone()
            };
        }
    }
    session.node = Some(name(node).to_owned());
    let (id, role) = (&node.id, field!(view.role).if_sent().map_or("node", |role| &**role));
    let about = if role == "gateway" {
        // A gateway knows the addresses of nodes, but not their names.
        let others = members.iter().filter(|member| member.id != *id);
        let others: Vec<&str> = others.map(|member| member.address.as_str()).collect();
        format!("a gateway, which keeps connections to {}", others.join(", "))
    } else {
        let names: Vec<&str> = members
            .iter()
            .map(|member| name_or_id(&member.name, &member.id))
            .collect();
        format!("a {role} of a cluster of {}: {}", members.len(), names.join(", "))
    };
    let text = format!("connected to {} (id {id}), {about}", name(node));
    let members: Vec<Value> = members.iter().map(brief).collect();
    let value = json!({ "connected": field!(view.node).json(), "role": role, "members": members });
    Ok(Reply { text, value })
}

/// Advises the REST port after an answer that is not from it, which most often comes from the node's S3 port.
fn no_node(failure: Failure) -> Failure {
    match failure.exit {
        Exit::Failed | Exit::NotFound => Failure {
            advice: "use the address of a node's REST port (9001, not the S3 port 9000)".to_owned(),
            ..failure
        },
        _ => failure,
    }
}

/// Id, name and addresses of a member.
pub fn brief(member: &MemberJson) -> Value {
    json!({ "id": member.id, "name": member.name, "address": member.address, "rest": member.rest, "up": member.up })
}

/// Adds the scheme of `like` to an address without one, because a node may advertise a URL, or only host and port.
fn with_scheme(address: &str, like: &str) -> String {
    match like.split_once("://") {
        Some((scheme, _)) if !address.contains("://") => format!("{scheme}://{address}"),
        _ => address.to_owned(),
    }
}

pub async fn members(session: &Session) -> Result<(), Failure> {
    session.rest()?;
    cluster::members(&session.rest, session.is_json()).await
}

/// Prints events for this many seconds.
pub async fn events(session: &Session, seconds: u64) -> Result<(), Failure> {
    let mut events = session.rest()?.events().await?;
    // Caps the duration at a century, because more could overflow the clock.
    let until = Instant::now() + Duration::from_secs(seconds.min(100 * 365 * 24 * 3600));
    while let Ok(event) = timeout_at(until, events.next()).await {
        let Some(event) = event? else { break };
        session.print(Reply {
            text: sentence_of(&event),
            value: event.into_json(),
        })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repl::mock_node;

    #[tokio::test]
    async fn connecting_says_what_it_reached_and_moves_objects_there_too() {
        let view = json!({
            "status": "success", "node": {"id": "0a", "name": "node-1"},
            "members": [
                {"id": "0a", "name": "node-1", "self": true, "s3": "10.0.0.1:9000"},
                {"id": "0b", "name": "node-2", "self": false, "s3": "10.0.0.2:9000"},
            ],
        });
        let server = mock_node::MockNode::start(vec![("/v1/cluster", 200, view)]).await;
        let mut session = mock_node::session(None);
        let said = connect(&mut session, &server.address).await.expect("reached");
        assert_eq!(
            said.text,
            "connected to node-1 (id 0a), a node of a cluster of 2: node-1, node-2"
        );
        assert_eq!(session.prompt_name(), "node-1/shell");
        assert_eq!(session.s3.endpoint.as_deref(), Some("http://10.0.0.1:9000"));
        let asked = server.requests();
        assert!(
            asked[0].contains("Credential=admin~") && !asked[0].contains("token of the tests"),
            "{asked:?}"
        );
    }

    #[tokio::test]
    async fn a_gateway_is_no_member_of_what_it_serves() {
        let view = json!({
            "status": "success", "node": {"id": "f0", "name": "door"}, "role": "gateway",
            "members": [
                {"id": "f0", "name": "door", "self": true, "address": ""},
                {"id": "0b", "name": "0b", "self": false, "address": "10.0.0.2:9002"},
            ],
        });
        let server = mock_node::MockNode::start(vec![("/v1/cluster", 200, view)]).await;
        let said = connect(&mut mock_node::session(None), &server.address)
            .await
            .expect("reached");
        assert_eq!(
            said.text,
            "connected to door (id f0), a gateway, which keeps connections to 10.0.0.2:9002"
        );
    }

    #[tokio::test]
    async fn what_is_no_node_is_told() {
        let server = mock_node::MockNode::start(vec![]).await;
        let mut session = mock_node::session(None);
        let failure = connect(&mut session, &server.address).await.expect_err("no node");
        assert!(
            session.node.is_none() && failure.advice.contains("REST port"),
            "{failure}"
        );
    }

    #[test]
    fn addresses_take_the_scheme_of_the_node() {
        assert_eq!(with_scheme("a:1", "https://b:2"), "https://a:1");
        assert_eq!(with_scheme("http://a:1", "https://b:2"), "http://a:1");
    }
}

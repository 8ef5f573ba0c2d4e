//! `cluster free-space`: asks every node to free the space of deleted objects now.

use serde_json::{Value, json};
use tokio::time::timeout;

use crate::byte_size::show_bytes;
use crate::client::connection::RestArgs;
use crate::client::member_endpoints::{ANSWER_WITHIN, MemberEndpoints};
use crate::client::print::Printer;
use crate::client::rest::{RestClient, list, number, text};
use crate::failure::{Changes, Exit, Failure};

/// Runs `cluster free-space`.
pub async fn run(args: &RestArgs, json: bool) -> Result<(), Failure> {
    let cluster = RestClient::from_args(args)?.get(&["cluster"], &[]).await?;
    if text(&cluster, "role") == Some("gateway") {
        return Err(Failure::usage(
            "a gateway has no space to free",
            "set --rest-endpoint to the REST port of a node",
        ));
    }
    if let Some(down) = list(&cluster, "down").first() {
        let what = format!("no space can be freed while {} is down", name_of(down));
        return Err(Failure::new(what, "start all nodes, and run the command again").exit(Exit::Unavailable));
    }
    let endpoints = MemberEndpoints::find(args).await?;
    let mut out = Printer::for_changes(json);
    let (mut waits_s, mut failed) = (Vec::new(), None);
    for member in list(&cluster, "members") {
        match ask(&endpoints, member).await {
            Ok(answer) => {
                waits_s.push(number(&answer, "wait_s"));
                let bytes = show_bytes(number(&answer, "bytes"));
                out.line(format!("{} frees {bytes}.", name_of(member)), || answer)?;
            }
            Err(failure) => failed = failed.or(Some(failure)),
        }
    }
    if let Some(wait_s) = waits_s.iter().max() {
        let wait = if *wait_s < 120 {
            format!("{wait_s} s")
        } else {
            format!("{} minutes", wait_s.div_ceil(60))
        };
        let sentence = format!(
            "That takes about {wait} for up to 20,000 objects, if all nodes stay up. Running downloads of deleted or \
             overwritten objects may break."
        );
        out.line(sentence, || json!({ "summary": { "wait_s": wait_s } }))?;
        failed = failed.map(|failure| failure.changes(Changes::Partial("the nodes listed have begun".to_owned())));
    }
    out.finish()?;
    failed.map_or(Ok(()), Err)
}

async fn ask(endpoints: &MemberEndpoints<'_>, member: &Value) -> Result<Value, Failure> {
    let not_reached = || {
        let what = format!("{} does not answer at its REST endpoint", name_of(member));
        Failure::new(
            what,
            "name every node in HOLDFAST_REST_ENDPOINTS, and run the command again",
        )
        .exit(Exit::Unavailable)
    };
    let rest = endpoints.client_of(member)?.ok_or_else(not_reached)?;
    let answer = timeout(ANSWER_WITHIN, rest.post(&["free-space"], json!({}))).await;
    let answer = answer.map_err(|_| not_reached().changes(Changes::Unknown))??;
    // The address may belong to another node by now.
    if answer["node"]["id"] != member["id"] {
        return Err(not_reached().changes(Changes::Unknown));
    }
    Ok(answer)
}

fn name_of(member: &Value) -> &str {
    text(member, "name").unwrap_or("?")
}

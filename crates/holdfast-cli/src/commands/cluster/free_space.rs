//! `cluster free-space`: asks every node to free the space of deleted objects now.

use holdfast_client::rest::RestAnswer;
use holdfast_client::types::cluster::{FreeingSpace, MemberJson};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::Printer;
use serde_json::json;
use tokio::time::timeout;

use crate::commands::cluster::member_endpoints::{ANSWER_WITHIN, MemberEndpoints};

/// Runs `cluster free-space`.
pub async fn run(args: &RestArgs, json: bool) -> Result<(), Failure> {
    let cluster = args.client()?.cluster().await?;
    if cluster.role == "gateway" {
        return Err(Failure::usage(
            "a gateway has no space to free",
            "set --rest-endpoint to the REST port of a node",
        ));
    }
    if let Some(down) = cluster.down.first() {
        let what = format!("no space can be freed while {} is down", down.name);
        let advice = "start what is down, or run `holdfast recover` if it is lost; then run the command again";
        return Err(Failure::new(what, advice).exit(Exit::Unavailable));
    }
    let endpoints = MemberEndpoints::find(args, &cluster).await?;
    let mut out = Printer::for_changes(json);
    let (mut waits_s, mut failed) = (Vec::new(), None);
    for member in &cluster.members {
        match ask(&endpoints, member).await {
            Ok(answer) => {
                waits_s.push(answer.wait_s);
                let bytes = show_bytes(answer.bytes);
                out.line(format!("{} frees {bytes}.", member.name), || answer.into_json())?;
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
            "That takes about {wait} if everything stays up, and longer for millions of objects. Running downloads of \
             deleted or overwritten objects may break."
        );
        out.line(sentence, || json!({ "summary": { "wait_s": wait_s } }))?;
        failed = failed.map(|failure| failure.changes(Changes::Partial("those listed have begun".to_owned())));
    }
    out.finish()?;
    failed.map_or(Ok(()), Err)
}

async fn ask(endpoints: &MemberEndpoints<'_>, member: &MemberJson) -> Result<RestAnswer<FreeingSpace>, Failure> {
    let not_reached = || {
        let what = format!("{} does not answer at its REST endpoint", member.name);
        Failure::new(
            what,
            "name every node in HOLDFAST_REST_ENDPOINTS, and run the command again",
        )
        .exit(Exit::Unavailable)
    };
    let rest = endpoints.client_of(member)?.ok_or_else(not_reached)?;
    let answer = timeout(ANSWER_WITHIN, rest.free_space()).await;
    let answer = answer.map_err(|_| not_reached().changes(Changes::Unknown))??;
    // The address may belong to another node by now.
    if answer.node.id != member.id {
        return Err(not_reached().changes(Changes::Unknown));
    }
    Ok(answer)
}

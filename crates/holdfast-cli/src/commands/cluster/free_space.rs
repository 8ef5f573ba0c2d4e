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

pub async fn run(args: &RestArgs, json: bool) -> Result<(), Failure> {
    let cluster = args.client()?.cluster().await?;
    if cluster.role == "gateway" {
        return Err(Failure::usage(
            "a gateway has no space to free",
            "set --rest-endpoint to the REST port of a node",
        ));
    }
    let down = Vec::from_iter(cluster.down.iter().map(|node| node.name.as_str()));
    // Release 0.4.0 lacks `frees_without_all`, and frees nothing while a member is down.
    if !down.is_empty() && cluster.json()["frees_without_all"] != true {
        let what = format!(
            "no space can be freed while {}: that needs a majority of the members, and release 0.5.0 on all",
            are_down(&down)
        );
        let advice = "start what is down, or run `holdfast recover` if it is lost; then run the command again";
        return Err(Failure::new(what, advice).exit(Exit::Unavailable));
    }
    let endpoints = MemberEndpoints::find(args, &cluster).await?;
    let mut out = Printer::for_changes(json);
    let (mut waits_s, mut failed) = (Vec::new(), None);
    let is_reachable = |member: &&MemberJson| cluster.down.iter().all(|node| node.id != member.id);
    for member in cluster.members.iter().filter(is_reachable) {
        match ask(&endpoints, member).await {
            Ok(answer) => {
                waits_s.push(answer.wait_s);
                let held_bytes = answer.json()["held_bytes"].as_u64().unwrap_or(0);
                let line = frees(&member.name, answer.bytes, held_bytes, down.is_empty());
                out.line(line, || answer.into_json())?;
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
             deleted or overwritten objects may break.{}",
            what_stays(&down)
        );
        out.line(sentence, || json!({ "summary": { "wait_s": wait_s } }))?;
        failed = failed.map(|failure| failure.changes(Changes::Partial("those listed have begun".to_owned())));
    }
    out.finish()?;
    failed.map_or(Ok(()), Err)
}

fn are_down(names: &[&str]) -> String {
    let verb = if names.len() == 1 { "is" } else { "are" };
    format!("{} {verb} down", names.join(", "))
}

/// Says how much a node frees. While a member is down that is an upper bound, as the newest garbage is not judged yet.
fn frees(name: &str, bytes: u64, held_bytes: u64, is_all_up: bool) -> String {
    let (freed, held) = (show_bytes(bytes.saturating_sub(held_bytes)), show_bytes(held_bytes));
    match (held_bytes, is_all_up) {
        (0, true) => format!("{name} frees {freed}."),
        (0, false) => format!("{name} frees up to {freed}."),
        (_, true) => format!("{name} frees {freed}, and {held} more once all members have caught up."),
        (_, false) => format!("{name} frees up to {freed}, and keeps at least {held}."),
    }
}

/// The sentences to append about the members that are down. Empty if all are up.
fn what_stays(down: &[&str]) -> String {
    if down.is_empty() {
        return String::new();
    }
    format!(
        " While {}, data that may still be needed there stay, mostly those written around the time of the failure. \
         `holdfast cluster status --details` says how much. To free them, start what is down, or run \
         `holdfast recover` if it is lost.",
        are_down(down)
    )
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
    // Checks which node has answered, because the address may belong to another node by now.
    if answer.node.id != member.id {
        return Err(not_reached().changes(Changes::Unknown));
    }
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use super::{frees, show_bytes, what_stays};

    #[test]
    fn held_bytes_are_not_promised() {
        let [all, freed, held] = [500, 300, 200].map(show_bytes);
        assert_eq!(frees("a", 500, 0, true), format!("a frees {all}."));
        let some = format!("a frees up to {freed}, and keeps at least {held}.");
        assert_eq!(frees("a", 500, 200, false), some);
        assert!(what_stays(&[]).is_empty() && what_stays(&["b", "c"]).starts_with(" While b, c are down, data"));
    }
}

//! `bucket orphans`: lists, recovers and discards the objects of deleted buckets (rule B5).

use std::collections::BTreeSet;

use clap::Args;
use futures_util::future::join_all;
use reqwest::Method;
use serde_json::{Value, json};

use crate::byte_size::show_bytes;
use crate::client::connection::RestArgs;
use crate::client::print::Printer;
use crate::client::rest::{RestClient, list, number, text};
use crate::client::uri::HfUri;
use crate::failure::{Changes, Exit, Failure};

/// List, recover or discard objects whose bucket is deleted
///
/// A node that is cut off may take an object while other nodes delete its bucket. Such an orphan is
/// kept until you decide. All nodes must be up.
#[derive(Args, Debug)]
pub struct OrphansArgs {
    /// Id of the deleted bucket, from the first column of the list. Without it, all are listed
    id: Option<String>,
    /// Move its orphans into this bucket. An orphan whose key is taken there stays
    #[arg(long, value_name = "URI", requires = "id")]
    recover_into: Option<HfUri>,
    /// Delete its orphans for good
    #[arg(long, requires = "id", conflicts_with = "recover_into")]
    discard: bool,
    #[command(flatten)]
    rest: RestArgs,
}

/// Runs `bucket orphans`.
pub async fn run(args: OrphansArgs, json: bool) -> Result<(), Failure> {
    let rest = RestClient::from_args(&args.rest)?;
    let ids = match &args.id {
        Some(id) if args.discard || args.recover_into.is_some() => return remove(&args, id, json).await,
        Some(id) => BTreeSet::from([id.clone()]),
        None => buckets_with_orphans(&rest, &args.rest).await?,
    };
    let (mut out, mut is_empty) = (Printer::new(json), true);
    for id in &ids {
        for orphan in orphans_of(&rest, id).await? {
            let [bucket, key] = ["bucket", "key"].map(|field| text(&orphan, field).unwrap_or_default());
            out.line(
                format!("{id}  {:>10}  {bucket}/{key}", show_bytes(number(&orphan, "size"))),
                || orphan.clone(),
            )?;
            is_empty = false;
        }
    }
    if is_empty && !json {
        out.line("there are no orphans", || Value::Null)?;
    }
    out.finish()
}

/// A node knows only the orphans on its own disk, so every member is asked.
async fn buckets_with_orphans(rest: &RestClient, args: &RestArgs) -> Result<BTreeSet<String>, Failure> {
    let (first, cluster) = (rest.get(&["orphans"], &[]).await?, rest.get(&["cluster"], &[]).await?);
    let others = list(&cluster, "members")
        .iter()
        .filter(|member| member["id"] != first["node"]["id"]);
    let ask = async |member: &Value| {
        let endpoint = text(member, "rest").and_then(|url| url.parse().ok());
        let answer = RestClient::at(args, Vec::from_iter(endpoint))?
            .get(&["orphans"], &[])
            .await;
        answer.map_err(|failure| {
            Failure::new(
                format!(
                    "{} cannot be asked for its orphans: {}",
                    text(member, "name").unwrap_or("a node"),
                    failure.what
                ),
                "start the node, or run this where the REST ports of all nodes can be reached",
            )
            .exit(Exit::Unavailable)
        })
    };
    let answers = join_all(others.map(&ask)).await;
    let mut ids = BTreeSet::new();
    for answer in answers.into_iter().chain([Ok(first)]) {
        ids.extend(
            list(&answer?, "buckets")
                .iter()
                .filter_map(|bucket| Some(text(bucket, "id")?.to_owned())),
        );
    }
    Ok(ids)
}

async fn orphans_of(rest: &RestClient, id: &str) -> Result<Vec<Value>, Failure> {
    let (mut orphans, mut after) = (Vec::new(), String::new());
    loop {
        let page = rest.get(&["orphans", id], &[("after", &after)]).await?;
        for object in list(&page, "objects") {
            let (key, size, modified) = (&object["key"], &object["size"], &object["modified"]);
            orphans.push(json!({ "id": id, "bucket": page["bucket"], "key": key, "size": size, "modified": modified }));
        }
        match text(&page, "next") {
            Some(next) => next.clone_into(&mut after),
            None => return Ok(orphans),
        }
    }
}

/// Recovers or discards. An orphan that cannot move does not hold up the others.
async fn remove(args: &OrphansArgs, id: &str, json: bool) -> Result<(), Failure> {
    let into = args.recover_into.as_ref().map(HfUri::whole_bucket).transpose()?;
    let (method, verb) = if into.is_some() {
        (Method::POST, "recovered")
    } else {
        (Method::DELETE, "discarded")
    };
    let (rest, mut out) = (RestClient::without_timeout(&args.rest)?, Printer::for_changes(json));
    let orphans = orphans_of(&rest, id).await?;
    let (mut done, mut failed) = (0, None);
    for key in orphans.iter().filter_map(|orphan| text(orphan, "key")) {
        let query = Vec::from_iter(into.map(|bucket| ("bucket", bucket)).into_iter().chain([("key", key)]));
        match rest.try_write(method.clone(), &["orphans", id], &query, None).await? {
            Ok(answer) => {
                done += 1;
                out.line(format!("{verb} {key}"), || answer)?;
            }
            Err(refused) => {
                failed = Some(refused.failure);
                if !["precondition_failed", "too_large", "damaged"].contains(&refused.code.as_str()) {
                    break;
                }
            }
        }
    }
    out.finish()?;
    let progress = Changes::Partial(format!("{done} of {} orphans were {verb}", orphans.len()));
    failed.map_or(Ok(()), |failure| Err(failure.changes(progress)))
}

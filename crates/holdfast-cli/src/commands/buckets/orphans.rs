//! `bucket orphans`: lists, recovers and discards the objects of deleted buckets (rule B5).

use std::collections::BTreeSet;

use clap::Args;
use futures_util::future::join_all;
use holdfast_client::HfUri;
use holdfast_client::rest::RestClient;
use holdfast_client::types::cluster::MemberJson;
use holdfast_client::types::versions::{ListedVersionJson, VersionPageJson};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::Printer;
use serde_json::{Value, json};

use crate::commands::cluster::member_endpoints::MemberEndpoints;

/// List, recover or discard objects whose bucket is deleted
///
/// A node that is cut off may take an object while other nodes delete its bucket. Such an orphan is
/// kept until you decide, and a locked version until its lock ends. All nodes must be up.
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

pub async fn run(args: OrphansArgs, json: bool) -> Result<(), Failure> {
    let rest = args.rest.client()?;
    let ids = match &args.id {
        Some(id) if args.discard || args.recover_into.is_some() => return remove(&args, id, json).await,
        Some(id) => BTreeSet::from([id.clone()]),
        None => buckets_with_orphans(&rest, &args.rest).await?,
    };
    let (mut out, mut is_empty) = (Printer::new(json), true);
    for id in &ids {
        for (bucket, orphan) in orphans_of(&rest, id).await? {
            let (size, key) = (show_bytes(orphan.size), &orphan.key);
            out.line(
                format!("{id}  {size:>10}  {bucket}/{key}{}", version_text(&orphan)),
                || {
                    let mut fields = json!(orphan);
                    (fields["id"], fields["bucket"]) = (json!(id), json!(bucket));
                    fields
                },
            )?;
            is_empty = false;
        }
    }
    if is_empty && !json {
        out.line("there are no orphans", || Value::Null)?;
    }
    out.finish()
}

/// Asks every member for the ids of deleted buckets with orphans, because each knows only those on its own disk.
async fn buckets_with_orphans(rest: &RestClient, args: &RestArgs) -> Result<BTreeSet<String>, Failure> {
    let (first, cluster) = (rest.orphan_counts().await?, rest.cluster().await?);
    let others = cluster.members.iter().filter(|member| member.id != first.node.id);
    let endpoints = MemberEndpoints::find(args, &cluster).await?;
    let counts_at = async |rest: Option<RestClient>| match rest {
        Some(rest) => rest.orphan_counts().await.map_err(|error| error.message),
        None => Err("it is down, or has no REST endpoint".to_owned()),
    };
    let ask = async |member: &MemberJson| {
        let mut answer = counts_at(endpoints.client_of(member)?).await;
        // A given endpoint may be a load balancer, which has chosen another node this time.
        if answer.as_ref().is_ok_and(|answer| answer.node.id != member.id) {
            answer = counts_at(endpoints.advertised_client_of(member)?).await;
        }
        answer.map_err(|cause| {
            Failure::new(
                format!("{} cannot be asked for its orphans: {cause}", member.name),
                "start the node, or run this where the REST ports of all nodes can be reached",
            )
            .exit(Exit::Unavailable)
        })
    };
    let answers = join_all(others.map(&ask)).await;
    let mut ids = BTreeSet::new();
    for answer in answers.into_iter().chain([Ok(first)]) {
        ids.extend(answer?.into_typed().buckets.into_iter().map(|bucket| bucket.id));
    }
    Ok(ids)
}

/// Formats an orphan's version id, delete marker and locks. Empty for an object of an unversioned bucket.
fn version_text(orphan: &ListedVersionJson) -> String {
    let mut words = Vec::from_iter((orphan.version_id != "null").then(|| orphan.version_id.clone()));
    words.extend(orphan.delete_marker.then(|| "delete marker".to_owned()));
    words.extend(
        orphan
            .retention
            .as_ref()
            .map(|retention| format!("locked until {}", retention.until)),
    );
    words.extend((orphan.legal_hold == Some(true)).then(|| "legal hold".to_owned()));
    words.iter().flat_map(|word| ["  ", word]).collect()
}

/// Lists all orphaned versions of a deleted bucket, each with the name that the bucket had.
async fn orphans_of(rest: &RestClient, id: &str) -> Result<Vec<(String, ListedVersionJson)>, Failure> {
    let (mut orphans, mut previous) = (Vec::new(), None::<VersionPageJson>);
    while previous.as_ref().is_none_or(|page| page.next.is_some()) {
        let mut page = match rest.orphaned_versions(id, previous.as_ref()).await {
            // Falls back to the listing without versions, because release 0.2.0 lacks this route.
            Err(error) if error.has_code("no_such_resource") => return orphans_without_versions(rest, id).await,
            page => page?.into_typed(),
        };
        orphans.extend(page.versions.drain(..).map(|version| (page.bucket.clone(), version)));
        previous = Some(page);
    }
    Ok(orphans)
}

async fn orphans_without_versions(rest: &RestClient, id: &str) -> Result<Vec<(String, ListedVersionJson)>, Failure> {
    let (mut orphans, mut next) = (Vec::new(), Some(String::new()));
    while let Some(after) = next {
        let page = rest.orphans(id, &after).await?.into_typed();
        for object in page.objects {
            let null = ListedVersionJson {
                key: object.key,
                version_id: "null".to_owned(),
                latest: true,
                delete_marker: false,
                size: object.size,
                etag: object.etag,
                modified: object.modified,
                retention: None,
                legal_hold: None,
            };
            orphans.push((page.bucket.clone(), null));
        }
        next = page.next;
    }
    Ok(orphans)
}

/// Recovers or discards the orphans of a deleted bucket. An orphan that cannot move does not hold up the rest.
async fn remove(args: &OrphansArgs, id: &str, json: bool) -> Result<(), Failure> {
    let into = args.recover_into.as_ref().map(HfUri::whole_bucket).transpose()?;
    let verb = if into.is_some() { "recovered" } else { "discarded" };
    let (rest, mut out) = (args.rest.client_without_timeout()?, Printer::for_changes(json));
    let mut orphans = orphans_of(&rest, id).await?;
    // Keeps one entry per key, because one request moves all its versions.
    orphans.dedup_by(|(_, one), (_, other)| one.key == other.key);
    let (mut done, mut failed) = (0, None);
    for (_, ListedVersionJson { key, .. }) in &orphans {
        let outcome = match into {
            Some(bucket) => rest.recover_orphan(id, key, bucket).await,
            None => rest.discard_orphan(id, key).await,
        };
        match outcome {
            Ok(answer) => {
                done += 1;
                let kept = match answer.locked {
                    0 => String::new(),
                    1 => "; 1 locked version stays an orphan, too".to_owned(),
                    count => format!("; {count} locked versions stay orphans, too"),
                };
                out.line(format!("{verb} {key}{kept}"), || answer.into_json())?;
            }
            Err(unanswered) if unanswered.code.is_none() => return Err(unanswered.into()),
            Err(refused) => {
                let is_about_this_orphan = ["precondition_failed", "too_large", "damaged", "locked"]
                    .iter()
                    .any(|code| refused.has_code(code));
                failed = Some(Failure::from(refused));
                if !is_about_this_orphan {
                    break;
                }
            }
        }
    }
    out.finish()?;
    let progress = Changes::Partial(format!("{done} of {} orphans were {verb}", orphans.len()));
    failed.map_or(Ok(()), |failure| Err(failure.changes(progress)))
}

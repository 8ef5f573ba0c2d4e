//! `replication copy-settings`: reads a bucket's settings and keys as a backup does, and gives them to its replica.
//!
//! **Invariant**: the only secrets that go to the replica's cluster are those of the named keys.

use std::path::PathBuf;

use clap::Args;
use holdfast_client::types::replication::CopySettings;
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::input::arguments::bucket_name;
use holdfast_terminal::input::secret_file;
use holdfast_terminal::print::{Printer, print_warnings};
use holdfast_terminal::wording::amount;
use serde_json::{Value, json};

use super::status::not_replicated;
use super::target::{at_site, other_site, rules_of};
use crate::commands::access::key_name::KeyName;

/// Give a replica the settings of its origin, and chosen access keys. It previews, and asks
///
/// Run it at the origin, and again after a change. A copied key keeps its id and secret, and works
/// only in the replicas for which it was copied. Quota and expiry act after a promotion.
#[derive(Args, Debug)]
pub struct CopySettingsArgs {
    /// The bucket at the origin, as BUCKET or hf://BUCKET
    #[arg(value_parser = bucket_name)]
    bucket: String,
    /// REST endpoints of the cluster with the replica, separated by commas
    #[arg(long = "to", value_name = "URLS", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    to_urls: String,
    /// File with the admin token of that cluster
    #[arg(long = "to-token-file", value_name = "FILE", value_parser = secret_file::read_argument)]
    to_token: String,
    /// Trusted certificates of that cluster, in PEM, if they differ from those of this one
    #[arg(long, value_name = "FILE")]
    to_ca_bundle: Option<PathBuf>,
    /// Also copy the access key with this name or id. Repeat it for more keys
    #[arg(long = "key", value_name = "KEY")]
    keys: Vec<KeyName>,
    /// Also replace limits that were set at the replica, and accept its users of the same name
    #[arg(long)]
    overwrite: bool,
    /// Only show the changes
    #[arg(long, short = 'n')]
    dry_run: bool,
    /// Do not ask
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    rest: RestArgs,
}

pub async fn run(args: &CopySettingsArgs, json: bool) -> Result<(), Failure> {
    let origin = args.rest.client()?;
    let replica = other_site(&args.rest, &args.to_urls, &args.to_token, args.to_ca_bundle.as_ref()).client()?;
    let end = origin.replication_end(&args.bucket, "").await?.into_typed();
    let rules = rules_of(&end.ledger.ok_or_else(|| not_replicated(&args.bucket))?)?;
    let settings = origin.backup_settings().await?.into_typed();
    if let Some(gap) = settings.gaps.first() {
        return Err(Failure::new(gap.clone(), "check `holdfast cluster status`").exit(Exit::Unavailable));
    }
    let bucket = settings.buckets.into_iter().find(|bucket| bucket.name == args.bucket);
    let mut ids = Vec::new();
    for key in &args.keys {
        ids.push(key.id(&origin).await?);
    }
    let mut request = CopySettings {
        origin_id: end.id,
        definition: bucket.ok_or_else(|| not_replicated(&args.bucket))?.definition,
        keys: chosen_keys(&settings.access, &ids)?,
        dry_run: true,
    };
    let send = async |request: &CopySettings| match replica.copy_replica_settings(&rules.target_bucket, request).await {
        Ok(answer) => Ok(answer.into_typed()),
        Err(error) => Err(at_site(&args.to_urls, error.into())),
    };
    let (preview, mut out) = (send(&request).await?, Printer::for_changes(json));
    for change in &preview.changes {
        out.line(change, || json!({"kind": "change", "change": change}))?;
    }
    out.flush()?;
    print_warnings(&preview.warnings);
    print_warnings(&preview.conflicts);
    let (target, count) = (
        format!("{}/{}", rules.remote, rules.target_bucket),
        preview.changes.len() as u64,
    );
    let changes = amount(count, "change");
    let text = if count == 0 {
        format!("{target} has these settings already.")
    } else if args.dry_run {
        format!("This would make {changes} for {target}.")
    } else if let Some(conflict) = preview.conflicts.first().filter(|_| !args.overwrite) {
        return Err(Failure::usage(conflict.clone(), "add --overwrite if you mean that"));
    } else {
        if !args.yes {
            confirm(
                &format!("this makes {changes} for {target}"),
                "set them at the replica by hand",
            )?;
        }
        request.dry_run = false;
        send(&request).await?;
        format!("Made {changes} for {target}.")
    };
    out.line(
        text,
        || json!({"kind": "summary", "changes": count, "dry_run": args.dry_run}),
    )?;
    out.finish()
}

/// The access keys with these ids, and all deleted keys, which are null, so that the replica deletes its copies too.
fn chosen_keys(access: &Value, ids: &[String]) -> Result<Value, Failure> {
    let mut keys = access["keys"].as_object().cloned().unwrap_or_default();
    if let Some(id) = ids.iter().find(|id| !keys.contains_key(*id)) {
        let advice = "take a name or an id from `holdfast key list`; the root key cannot be copied";
        return Err(Failure::new(format!("there is no access key {id}"), advice).exit(Exit::NotFound));
    }
    keys.retain(|id, key| key.is_null() || ids.contains(id));
    Ok(keys.into())
}

//! `rm`: deletes objects and trees.

use clap::Args;
use holdfast_client::rest::KeySelection;
use holdfast_client::s3::{Method, S3Client, S3Request};
use holdfast_client::{ErrorKind, HfUri};
use holdfast_s3::model::evidence::{CHECK_ABSENCE, CHECK_HEADER};
use holdfast_terminal::connection::{RestUrlArgs, S3Args};
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::print::Printer;
use serde_json::json;

use crate::commands::objects::file_tree::as_folder;
use crate::commands::objects::no_match::{likely_cause, note_no_match};
use crate::commands::objects::object_walk::object_at;
use crate::commands::versions::past::pattern_advice;
use crate::commands::versions::purge::Purge;
use crate::commands::versions::selection::{KeyTree, version_id};

/// Delete objects. A versioned bucket keeps their versions
#[derive(Args, Debug)]
pub struct RmArgs {
    /// The object, as hf://BUCKET/KEY. With -r, also hf://BUCKET/FOLDER or hf://BUCKET
    #[arg(required = true, value_name = "URI")]
    pub uris: Vec<HfUri>,
    /// Delete the object and everything below KEY/
    #[arg(short, long)]
    pub recursive: bool,
    /// With -r: delete all keys that begin with KEY, so that 2026 also matches 2026-drafts
    #[arg(long, requires = "recursive")]
    pub prefix: bool,
    /// Say nothing about objects that do not exist
    #[arg(short, long)]
    pub force: bool,
    /// Delete only if the object has this ETag, which `holdfast stat` shows
    #[arg(long, value_name = "ETAG", conflicts_with = "recursive")]
    pub if_match: Option<String>,
    /// Destroy this version for good; `holdfast history` lists them
    #[arg(long, value_name = "ID", value_parser = version_id, conflicts_with_all = ["recursive", "all_versions", "if_match"])]
    pub version_id: Option<String>,
    /// Destroy all versions and delete markers for good. It asks first
    #[arg(long, conflicts_with = "if_match")]
    pub all_versions: bool,
    /// Also destroy versions with a retention in the mode governance
    #[arg(long)]
    pub bypass_governance: bool,
    /// With --all-versions: do not ask
    #[arg(short, long)]
    pub yes: bool,
    /// Do not print deleted objects
    #[arg(short, long)]
    pub quiet: bool,
    #[command(flatten)]
    pub s3: S3Args,
    #[command(flatten)]
    pub rest: RestUrlArgs,
}

pub async fn run(rm: RmArgs, json: bool) -> Result<(), Failure> {
    if rm.all_versions || rm.version_id.is_some() {
        return remove_versions(&rm, json).await;
    }
    if rm.bypass_governance {
        return Err(Failure::usage(
            "a plain deletion destroys no version, so there is no lock to bypass",
            "add --version-id or --all-versions, or omit --bypass-governance",
        ));
    }
    let conditions = Vec::from_iter(rm.if_match.clone().map(|etag| ("if-match", etag)));
    let s3 = rm.s3.client()?.with_conditions(conditions).needing_present();
    let mut out = Printer::for_changes(json);
    for uri in &rm.uris {
        let mut print_removed = |key: &str| {
            if rm.quiet {
                return Ok(());
            }
            let removed = uri.with_key(key).to_string();
            out.line(format!("removed {removed}"), || json!({ "removed": removed }))
        };
        let mut count = 0;
        if rm.prefix {
            count = remove_all(&s3, uri, print_removed).await?;
        } else if rm.recursive {
            if object_at(&s3, uri).await?.is_some() {
                s3.delete_objects(&uri.bucket, std::slice::from_ref(&uri.key)).await?;
                print_removed(&uri.key)?;
                count = 1;
            }
            // Removes the keys below `KEY/`, the same that `cp -r` would copy.
            count += remove_all(&s3, &uri.with_key(as_folder(&uri.key)), print_removed).await?;
        } else if remove_one(&s3, uri, rm.if_match.is_some()).await? {
            print_removed(&uri.key)?;
            count = 1;
        }
        if count == 0 && !rm.force {
            out.flush()?;
            let cause = likely_cause(&s3, uri, "it is a folder, which needs -r").await;
            note_no_match(&format!("no object matches {uri}, so nothing was removed"), &cause);
        }
    }
    out.finish()
}

/// Deletes one object. Returns false if there was none, where a plain DELETE would succeed and add a delete marker.
async fn remove_one(s3: &S3Client, uri: &HfUri, has_condition: bool) -> Result<bool, Failure> {
    if uri.key.is_empty() {
        return Err(Failure::usage(
            format!("{uri} is a bucket, not an object"),
            format!("delete its objects with `holdfast rm -r {uri}`, or the bucket with `holdfast rb {uri}`"),
        ));
    }
    // Checks by a confirmed read, because a conditional deletion would leave a register for ever (rule C7).
    let head = S3Request::version(Method::Head, uri)?.header(CHECK_HEADER, CHECK_ABSENCE);
    let is_absent = !has_condition
        && s3
            .send(head)
            .await
            .is_err_and(|error| error.kind == ErrorKind::NotFound);
    // In an unversioned bucket, deletes even a key that looks absent: a deletion may hide live siblings.
    if !(is_absent && may_have_versions(s3, &uri.bucket).await?) {
        s3.delete_object(uri).await?;
    }
    Ok(!is_absent)
}

async fn may_have_versions(s3: &S3Client, bucket: &str) -> Result<bool, Failure> {
    match s3
        .send(S3Request::bucket(Method::Get, bucket).query("versioning", ""))
        .await
    {
        Ok(answer) => Ok(answer.text().await.ok().is_none_or(|text| text.contains("<Status>"))),
        Err(error) if error.kind == ErrorKind::NotFound => Err(error.into()),
        Err(_) => Ok(true),
    }
}

async fn remove_versions(rm: &RmArgs, json: bool) -> Result<(), Failure> {
    let mut out = Printer::for_changes(json);
    let mut print_removed = |uri: &HfUri| {
        if rm.quiet {
            return Ok(());
        }
        let id = uri.version.as_deref().unwrap_or_default();
        let fields = || json!({ "removed": uri.to_string(), "version_id": id });
        out.line(format!("removed version {id} of {uri}"), fields)
    };
    for uri in &rm.uris {
        if !rm.recursive {
            uri.object()?;
        }
        let rest = rm.rest.client(&rm.s3)?.needing_present();
        if rm.version_id.is_some() {
            let version = uri.clone().with_version(rm.version_id.clone());
            // Removing a mistyped id would succeed, so we look it up first. An access key without read rights skips
            // this check.
            if rest
                .key_info(&version, None)
                .await
                .is_ok_and(|found| !found.exists && !found.delete_marker)
            {
                return Err(Failure::new(
                    format!("{uri} has no such version"),
                    format!("list its versions with `holdfast history {}`", uri.quoted()),
                )
                .exit(Exit::NotFound));
            }
            rest.remove_version(&version, rm.bypass_governance).await?;
            print_removed(&version)?;
            continue;
        }
        let what = match (rm.prefix, rm.recursive) {
            (true, _) => format!("all keys that begin with {uri}"),
            (false, true) => format!("everything in {uri}"),
            (false, false) => uri.to_string(),
        };
        let mut purge = Purge::begin(rest, &what, rm.yes, rm.bypass_governance)?;
        let tree = KeyTree::of(purge.rest(), uri).await;
        let selections = match (rm.prefix, rm.recursive) {
            (true, _) => vec![KeySelection::Prefix(&uri.key)],
            (false, true) => tree.selections().collect(),
            (false, false) => vec![KeySelection::Key(&uri.key)],
        };
        for keys in selections {
            purge.remove(&uri.bucket, keys, &mut print_removed).await?;
        }
        if purge.finish(&uri.bucket)? == 0 && !rm.force {
            let check = if rm.recursive {
                "check its spelling"
            } else {
                "a folder needs -r"
            };
            let what = format!("{uri} has no versions, so nothing was removed");
            note_no_match(&what, pattern_advice(&uri.key).unwrap_or(check));
        }
    }
    out.finish()
}

/// Deletes all keys that begin with `uri`, and returns how many. Calls `on_removed` for each.
pub async fn remove_all(
    s3: &S3Client,
    uri: &HfUri,
    mut on_removed: impl FnMut(&str) -> Result<(), Failure>,
) -> Result<u64, Failure> {
    let mut removed = 0;
    let mut after: Option<String> = None;
    loop {
        let page = s3.list_objects(uri, "", after.as_deref()).await?;
        let keys: Vec<String> = page.entries.into_iter().map(|entry| entry.key).collect();
        if !keys.is_empty() {
            s3.delete_objects(&uri.bucket, &keys)
                .await
                .map_err(|failure| with_removed_count(failure.into(), removed))?;
            removed += keys.len() as u64;
            for key in &keys {
                on_removed(key)?;
            }
        }
        after = page.next;
        if after.is_none() {
            return Ok(removed);
        }
    }
}

fn with_removed_count(failure: Failure, removed: u64) -> Failure {
    if removed == 0 {
        return failure;
    }
    failure.changes(Changes::Partial(format!(
        "{removed} objects were deleted; run the command again for the rest"
    )))
}

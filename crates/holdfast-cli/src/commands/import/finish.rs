//! `import finish`: has the cluster verify each bucket, settles what is open, and detaches the source.
//!
//! **Invariant**: no bucket is finished until all selected ones can be. A source that still changes in one
//! bucket shows that some clients have not moved.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use holdfast_client::field;
use holdfast_client::rest::RestClient;
use holdfast_client::types::imports::{ChangeImport, FinishImport, ImportStage, ImportStatus};
use holdfast_s3::configuration::lifecycle::LIFECYCLE;
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::print::{Printer, escape_control, note, short_date};
use holdfast_terminal::wording::{amount, grouped};

use crate::commands::buckets::expiring::Forecast;
use crate::commands::import::minio_admin::{MinioAdmin, StoreUsage};
use crate::commands::import::named_keys::NamedKeys;
use crate::commands::import::source::StoreReader;
use crate::commands::import::status::{SelectionArgs, selected, warn_if_unconfigured};
use crate::commands::import::wait::{self, bucket_names};
use crate::commands::import::wording::{conflict_lines, held_deletions, leave_out_flags, problem_lines};
use crate::commands::remotes::{self, RemoteStore};

/// Prove that nothing is left behind, and end the import
///
/// Run it when all clients have moved. It needs all nodes. Afterwards the old store is no longer
/// asked, and lifecycle rules begin to delete.
#[derive(Args, Debug)]
pub struct FinishArgs {
    /// Finish without this key, if it cannot be copied. A final * matches any rest; may be repeated
    #[arg(long, value_name = "BUCKET/KEY")]
    leave_out: Vec<String>,
    /// Delete here what the source no longer has, even if that is half of a bucket or more
    #[arg(long)]
    allow_deletions: bool,
    /// A file with lines of BUCKET/KEY, for keys that the source's listings hide
    #[arg(long, value_name = "FILE")]
    also: Option<PathBuf>,
    /// End the import without verification. What was not copied stays behind
    #[arg(long, conflicts_with_all = ["leave_out", "allow_deletions", "also"])]
    abandon: bool,
    /// Do not ask. It does not imply --allow-deletions
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    selection: SelectionArgs,
}

impl FinishArgs {
    /// The arguments with which the import of a directory finishes by itself.
    pub(super) fn new(selection: SelectionArgs, leave_out: Vec<String>, allow_deletions: bool, yes: bool) -> Self {
        Self {
            leave_out,
            allow_deletions,
            also: None,
            abandon: false,
            yes,
            selection,
        }
    }
}

pub async fn run(args: FinishArgs, json: bool) -> Result<(), Failure> {
    let rest = args.selection.rest.client()?;
    let mut imports = selected(&rest, &args.selection.buckets).await?;
    if imports.is_empty() {
        return Ok(());
    }
    imports.iter().for_each(warn_if_unconfigured);
    if args.abandon {
        let warning = format!(
            "what was not copied yet will be missing from {}, and the import cannot be taken up again",
            bucket_names(&imports).join(", ")
        );
        ask(
            &args,
            &warning,
            "`holdfast import finish` copies and verifies everything first",
        )?;
        confirm_expiry(&args, &rest, &imports).await?;
    } else {
        imports = verify(&args, &rest, &bucket_names(&imports), json).await?;
        settle(&args, &rest, &imports).await.map_err(not_finished)?;
        confirm_left_behind(&args, &rest, &imports)
            .await
            .map_err(not_finished)?;
    }
    detach(&args, &rest, &imports, json).await
}

/// Ends the imports, and prints a line for each.
pub(super) async fn detach(
    args: &FinishArgs,
    rest: &RestClient,
    imports: &[ImportStatus],
    json: bool,
) -> Result<(), Failure> {
    let mut out = Printer::for_changes(json);
    for (index, import) in imports.iter().enumerate() {
        let finish = FinishImport {
            accept_conflicts: import.conflict_count > 0,
            abandon: args.abandon,
        };
        let answer = rest
            .finish_import(&import.bucket, &finish)
            .await
            .map_err(|error| match index {
                0 => Failure::from(error),
                _ => Failure::from(error).changes(Changes::Partial(
                    "the buckets that were printed are finished".to_owned(),
                )),
            })?;
        for finished in field!(answer.imports).items() {
            out.line(outcome(import, args.abandon), || finished.json().clone())?;
        }
        out.flush()?;
    }
    out.finish()
}

fn not_finished(failure: Failure) -> Failure {
    failure.changes(Changes::Partial(
        "no bucket was finished; the import goes on".to_owned(),
    ))
}

fn versions_found(import: &ImportStatus) -> u64 {
    import.versions_total.unwrap_or(import.versions_done) + import.versions_unlisted
}

fn outcome(import: &ImportStatus, is_abandoned: bool) -> String {
    if is_abandoned {
        return format!("{}: abandoned", import.bucket);
    }
    let verified = amount(versions_found(import), "version");
    match import.left_out_count {
        0 => format!("{}: finished; {verified} verified", import.bucket),
        count => format!(
            "{}: finished; the source has {verified}, with {} left out",
            import.bucket,
            amount(count, "key")
        ),
    }
}

/// Asks the user to confirm a warning. With `--yes` it only prints the warning.
fn ask(args: &FinishArgs, warning: &str, otherwise: &str) -> Result<(), Failure> {
    if !args.yes {
        return confirm(warning, otherwise);
    }
    note(format_args!("warning: {warning}"));
    Ok(())
}

fn note_lines(lines: &[String]) {
    lines.iter().for_each(|line| note(escape_control(line)));
}

/// Has the cluster verify the imports, and returns them once all are verified and have no problems.
pub(super) async fn verify(
    args: &FinishArgs,
    rest: &RestClient,
    buckets: &[String],
    json: bool,
) -> Result<Vec<ImportStatus>, Failure> {
    let left_out = NamedKeys::parse(args.leave_out.iter().map(String::as_str), buckets, "--leave-out")?;
    let also = NamedKeys::read(args.also.as_deref(), buckets)?;
    also.copy(&args.selection.rest.client_without_timeout()?, buckets)
        .await?;
    let begin = async |bucket: &str, allow_deletions| {
        let change = ChangeImport {
            paused: Some(false),
            leave_out: left_out.of(bucket).to_vec(),
            allow_deletions,
            verify: true,
        };
        rest.change_import(bucket, &change).await
    };
    for bucket in buckets {
        begin(bucket, args.allow_deletions)
            .await
            .map_err(|error| not_finished(error.into()))?;
    }
    loop {
        // Waits until the cluster has verified the imports, because their counts may be outdated before that.
        let imports = wait::until(rest, buckets, json, |import| import.stage != ImportStage::Verifying).await?;
        let Some(held) = imports.iter().find(|import| import.deletions_held > 0) else {
            require_verified(&imports).map_err(not_finished)?;
            return Ok(imports);
        };
        if !args.allow_deletions {
            confirm_deletions(args, held).map_err(not_finished)?;
        }
        // Allows the import's deletions again each time, because a permission covers only those pending when given.
        begin(&held.bucket, true).await?;
    }
}

fn confirm_deletions(args: &FinishArgs, import: &ImportStatus) -> Result<(), Failure> {
    let what = format!("{}: {}", import.bucket, held_deletions(import));
    let advice = "check that the old store has all its disks; if they were deleted on purpose, add --allow-deletions";
    if args.yes || confirm(&format!("{what}; going on deletes them here, too"), advice).is_err() {
        return Err(Failure::new(what, advice));
    }
    Ok(())
}

fn require_verified(imports: &[ImportStatus]) -> Result<(), Failure> {
    if let Some(paused) = imports.iter().find(|import| import.stage == ImportStage::Paused) {
        let what = format!("somebody has paused the import of {}", paused.bucket);
        return Err(Failure::new(what, "run the command again"));
    }
    // Refuse unverified imports: their source is still being written, and each write voids the last verification.
    let changing = imports
        .iter()
        .filter(|import| !matches!(import.stage, ImportStage::Verified | ImportStage::Finished));
    let changing = Vec::from_iter(changing.map(|import| import.bucket.as_str())).join(", ");
    if !changing.is_empty() {
        return Err(Failure::new(
            format!("the source is still changing: the verification keeps finding changes in {changing}"),
            "move or stop the clients of the old store, and run the command again",
        ));
    }
    let troubled: Vec<&ImportStatus> = imports.iter().filter(|import| import.problem_count > 0).collect();
    if troubled.is_empty() {
        return Ok(());
    }
    troubled.iter().for_each(|import| note_lines(&problem_lines(import)));
    let count = troubled.iter().map(|import| import.problem_count).sum();
    let flags = Vec::from_iter(troubled.into_iter().map(leave_out_flags)).join(" ");
    Err(Failure::new(
        format!("{} cannot be copied", amount(count, "key")),
        format!("remove the causes and run the command again, or finish without these keys by adding {flags}"),
    ))
}

/// Asks about conflicts and expiry, which a verification cannot decide.
pub(super) async fn settle(args: &FinishArgs, rest: &RestClient, imports: &[ImportStatus]) -> Result<(), Failure> {
    for import in imports.iter().filter(|import| import.conflict_count > 0) {
        note_lines(&conflict_lines(import));
        let (keys, remote) = (amount(import.conflict_count, "key"), &import.remote);
        let warning = format!(
            "{}: {keys} changed at {remote} after clients wrote them here, or locked more strongly there; the writes here win",
            import.bucket
        );
        ask(
            args,
            &warning,
            "copy what you need with `holdfast cp REMOTE:BUCKET/KEY hf://BUCKET/KEY`",
        )?;
    }
    confirm_expiry(args, rest, imports).await
}

/// Asks for confirmation if the remotes have buckets without an import, or keys that their listings hide.
async fn confirm_left_behind(args: &FinishArgs, rest: &RestClient, imports: &[ImportStatus]) -> Result<(), Failure> {
    let remote_names = imports
        .iter()
        .map(|import| import.remote.as_str())
        .filter(|name| !name.is_empty());
    for name in BTreeSet::from_iter(remote_names) {
        let RemoteStore { s3, remote } = remotes::open(rest, name).await?;
        confirm_other_buckets(args, rest, &StoreReader::new(name, s3)).await?;
        let of_remote = Vec::from_iter(imports.iter().filter(|import| import.remote == name));
        confirm_hidden_keys(args, &MinioAdmin::new(remote)?, &of_remote).await?;
    }
    Ok(())
}

/// Warns of source buckets without an import, which would be lost when the old store is turned off after the finish.
async fn confirm_other_buckets(args: &FinishArgs, rest: &RestClient, source: &StoreReader) -> Result<(), Failure> {
    let name = &source.name;
    let warning = match source.bucket_names().await {
        Ok(buckets) => match without_import(buckets, name, &rest.imports().await?.imports).as_slice() {
            [] => return Ok(()),
            left => format!("{name} has buckets without an import here: {}", left.join(", ")),
        },
        Err(failure) => format!("{name} may have buckets without an import here: {}", failure.what),
    };
    let warning = escape_control(&warning);
    if args.selection.buckets.is_empty() {
        return ask(
            args,
            &warning,
            &format!("first import them with `holdfast import {name}`"),
        );
    }
    note(format_args!("note: {warning}"));
    Ok(())
}

/// The `buckets` of a remote that have no import. A finished import names no source, so it counts for its own name.
fn without_import(mut buckets: Vec<String>, remote: &str, imports: &[ImportStatus]) -> Vec<String> {
    let sources = imports.iter().filter_map(|import| match import.remote.as_str() {
        "" => (import.stage == ImportStage::Finished).then_some(&import.bucket),
        name => (name == remote).then_some(&import.source_bucket),
    });
    let sources: BTreeSet<&String> = sources.collect();
    buckets.retain(|bucket| !sources.contains(bucket));
    buckets
}

async fn confirm_hidden_keys(args: &FinishArgs, minio: &MinioAdmin, imports: &[&ImportStatus]) -> Result<(), Failure> {
    let usage = match minio.usage().await {
        Ok(Some(usage)) => usage,
        Ok(None) => return Ok(()),
        Err(error) => {
            let warning = format!(
                "MinIO's own counts cannot be read, so keys that its listings hide would stay behind unnoticed. Its \
                 quotas cannot be read either, and may be missing here: {}",
                error.reason
            );
            let otherwise = "give the remote a key and an address that reach MinIO's admin API";
            return ask(args, &escape_control(&warning), otherwise);
        }
    };
    let hidden = imports.iter().filter_map(|import| hidden_keys(import, &usage));
    for warning in hidden.chain(uncounted(imports, &usage)) {
        ask(
            args,
            &warning,
            "name the hidden keys with --also FILE, or wait for MinIO's next scan",
        )?;
    }
    Ok(())
}

/// A warning if MinIO has no count for some buckets. An empty bucket has no key that could hide another.
fn uncounted(imports: &[&ImportStatus], usage: &StoreUsage) -> Option<String> {
    let missing = imports
        .iter()
        .filter(|import| versions_found(import) > 0 && usage.of(&import.source_bucket).is_none());
    let names = Vec::from_iter(missing.map(|import| import.bucket.as_str())).join(", ");
    (!names.is_empty()).then(|| {
        format!("MinIO has not counted {names} yet, so keys that its listings hide would stay behind unnoticed")
    })
}

/// A warning if MinIO has counted more than its listings show.
fn hidden_keys(import: &ImportStatus, usage: &StoreUsage) -> Option<String> {
    let counted = usage.of(&import.source_bucket)?.versions();
    let found = versions_found(import);
    (counted > found).then(|| {
        format!(
            "{}: MinIO counted {} at {} UTC, but only {} were found. Either some were deleted since, or its listings \
             hide keys such as a/b while a exists, and those stay behind unless --also FILE names them",
            import.bucket,
            amount(counted, "version"),
            escape_control(&short_date(&usage.last_update)),
            grouped(found)
        )
    })
}

/// Shows what lifecycle rules will delete, as they begin to work when the import ends (rule M9). Asks if any is due.
async fn confirm_expiry(args: &FinishArgs, rest: &RestClient, imports: &[ImportStatus]) -> Result<(), Failure> {
    for ImportStatus { bucket, .. } in imports {
        let Some(rules) = rest
            .configuration(bucket, LIFECYCLE.name)
            .await?
            .into_typed()
            .configuration
        else {
            continue;
        };
        let forecast = Forecast::of(rest, bucket, Some(&rules)).await?;
        note(format_args!(
            "The lifecycle rules of hf://{bucket} begin to work.\n{forecast}"
        ));
        if let Some(warning) = forecast.warning(bucket) {
            ask(
                args,
                &warning,
                &format!("first change the rules with `holdfast bucket set {bucket}`"),
            )?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use holdfast_client::types::imports::ImportProblem;

    use super::*;

    fn verified() -> ImportStatus {
        ImportStatus {
            bucket: "photos".to_owned(),
            source_bucket: "photos".to_owned(),
            stage: ImportStage::Verified,
            versions_total: Some(14),
            ..ImportStatus::default()
        }
    }

    #[test]
    fn one_bucket_that_is_not_ready_stops_all() {
        assert_eq!(require_verified(&[verified()]), Ok(()));
        let changing = ImportStatus {
            stage: ImportStage::StillChanging,
            ..verified()
        };
        assert!(require_verified(&[verified(), changing]).is_err());
        let troubled = ImportStatus {
            problem_count: 1,
            problems: vec![ImportProblem {
                key: "sealed".to_owned(),
                reason: "SSE-C".to_owned(),
            }],
            ..verified()
        };
        let failure = require_verified(&[verified(), troubled]).expect_err("a problem");
        assert!(failure.advice.ends_with("--leave-out photos/sealed"), "{failure}");
    }

    #[test]
    fn buckets_without_an_import_from_their_remote_are_named() {
        let import = |bucket: &str, remote: &str, source_bucket: &str, stage| ImportStatus {
            bucket: bucket.to_owned(),
            remote: remote.to_owned(),
            source_bucket: source_bucket.to_owned(),
            stage,
            ..ImportStatus::default()
        };
        let imports = [
            import("renamed", "old", "running", ImportStage::Verified),
            import("done", "", "", ImportStage::Finished),
            import("foreign", "other", "foreign", ImportStage::Copying),
        ];
        let buckets = ["running", "done", "foreign", "new"].map(String::from).into();
        assert_eq!(without_import(buckets, "old", &imports), ["foreign", "new"]);
    }

    #[test]
    fn a_missing_count_is_a_warning() {
        let warns = ["null", r#"{"other": {}}"#, r#"{"photos": {}}"#].map(|buckets| {
            let usage = format!(r#"{{"lastUpdate": "", "bucketsUsageInfo": {buckets}}}"#);
            uncounted(&[&verified()], &serde_json::from_str(&usage).expect("valid")).is_some()
        });
        assert_eq!(warns, [true, true, false]);
    }

    #[test]
    fn keys_may_be_hidden_until_as_many_were_found_as_minio_counts() {
        let usage = r#"{"lastUpdate": "2026-12-27T10:12:53Z", "bucketsUsageInfo": {"photos": {"objectsCount": 17}}}"#;
        let usage: StoreUsage = serde_json::from_str(usage).expect("valid");
        let warns = [0, 2, 3, 4].map(|versions_unlisted| {
            let import = ImportStatus {
                versions_unlisted,
                ..verified()
            };
            hidden_keys(&import, &usage).is_some()
        });
        assert_eq!(warns, [true, true, false, false]);
    }
}

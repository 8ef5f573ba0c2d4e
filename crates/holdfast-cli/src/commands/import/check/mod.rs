//! `import check`: compares imported buckets with their source, from the outside, as any S3 client sees both.

mod bucket;
mod compare;
mod details;
mod listing;

use std::collections::BTreeMap;
use std::io::{IsTerminal, stderr};
use std::pin::pin;
use std::time::Instant;

use clap::Args;
use compare::{DifferenceKind, VersionDifference};
use futures_util::TryStreamExt;
use holdfast_client::types::imports::ImportStage;
use holdfast_s3::encoding::time::parse_iso_date_ms;
use holdfast_terminal::connection::{RestArgs, RestEndpointArgs, S3Args};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::arguments::bucket_name;
use holdfast_terminal::print::{Printer, note};
use holdfast_terminal::wording::{amount, grouped};
use indicatif::ProgressBar;
use listing::NULL_ID;
use serde_json::{Value, json};

use crate::commands::import::source::StoreReader;
use crate::commands::import::start::{new_name, source_bucket};
use crate::commands::import::wait::REPORT_INTERVAL;
use crate::commands::remotes;

pub(super) use bucket::BucketCheck;

/// The most changes by clients that `import check` prints per bucket, lest they bury the faults. JSON has all.
const CHANGES_SHOWN_MAX: u64 = 10;

/// Compare buckets with their source: versions, ids, dates, ETags, metadata, tags, locks and encryption
///
/// It ends with 0 if the only differences are what clients wrote here, and else with 1. Two things look like
/// faults: a deletion here that left no delete marker, and a conflict that `finish` has accepted.
#[derive(Args, Debug)]
pub struct CheckArgs {
    /// The store that the buckets were imported from
    remote: String,
    /// Only this bucket; may be repeated
    #[arg(long = "bucket", value_name = "BUCKET", value_parser = |text: &str| bucket_name(text).or_else(|_| source_bucket(text)))]
    buckets: Vec<String>,
    /// The name under which the one --bucket was imported
    #[arg(long = "as", value_name = "NEW", value_parser = bucket_name, requires = "buckets")]
    new_name: Option<String>,
    /// Also read every version from both stores, and compare the bytes
    #[arg(long)]
    bodies: bool,
    #[command(flatten)]
    rest: RestEndpointArgs,
    #[command(flatten)]
    s3: S3Args,
}

#[derive(Default)]
struct CheckCounts {
    equal: u64,
    differences: BTreeMap<DifferenceKind, u64>,
}

impl CheckCounts {
    fn of(&self, kind: DifferenceKind) -> u64 {
        self.differences.get(&kind).copied().unwrap_or_default()
    }

    fn faults(&self) -> u64 {
        self.differences.values().sum::<u64>() - self.of(DifferenceKind::ChangedHere)
    }

    fn line(&self, bucket: &str) -> String {
        let others = self
            .differences
            .iter()
            .map(|(kind, count)| format!(", {} {}", grouped(*count), label(*kind)));
        format!(
            "{bucket}: {} equal{}",
            amount(self.equal, "version"),
            String::from_iter(others)
        )
    }

    fn json(&self, bucket: &str) -> Value {
        json!({ "summary": {
            "bucket": bucket,
            "equal": self.equal,
            "missing": self.of(DifferenceKind::Missing),
            "differs": self.of(DifferenceKind::Differs),
            "only_here": self.of(DifferenceKind::OnlyHere),
            "unreadable": self.of(DifferenceKind::Unreadable),
            "changed_here": self.of(DifferenceKind::ChangedHere),
        }})
    }
}

const fn label(kind: DifferenceKind) -> &'static str {
    match kind {
        DifferenceKind::Missing => "missing",
        DifferenceKind::Differs => "different",
        DifferenceKind::OnlyHere => "only here",
        DifferenceKind::Unreadable => "unreadable",
        DifferenceKind::ChangedHere => "changed here",
    }
}

pub async fn run(args: CheckArgs, json: bool) -> Result<(), Failure> {
    let new_name = new_name(args.new_name.as_deref(), &args.buckets)?;
    let here = StoreReader::new("this cluster", args.s3.client()?.into());
    let connection = RestArgs {
        to: args.rest,
        ca_bundle: args.s3.ca_bundle,
    };
    let rest = connection.client()?;
    let source = StoreReader::new(&args.remote, remotes::open(&rest, &args.remote).await?.s3);
    let (buckets, imports) = tokio::try_join!(rest.buckets(), rest.imports())?;
    let (mut out, mut faults) = (Printer::for_changes(json), 0);
    for source_bucket in &source.chosen_buckets(&args.buckets, false).await? {
        let name = new_name.unwrap_or(source_bucket);
        let Some(bucket) = buckets.buckets.iter().find(|bucket| bucket.name == *name) else {
            out.line(
                format!("{name}: the bucket is missing here; if it has another name, add `--bucket {source_bucket} --as NAME`"),
                || json!({ "bucket": name, "kind": "missing_bucket" }),
            )?;
            faults += 1;
            continue;
        };
        let import = imports.imports.iter().find(|import| import.bucket == *name);
        if import.is_none() && args.buckets.is_empty() {
            out.line(
                format!("{name}: hf://{name} was not imported; compare it with --bucket"),
                || json!({ "bucket": name, "kind": "missing_bucket" }),
            )?;
            faults += 1;
            continue;
        }
        if import.is_some_and(|import| import.stage != ImportStage::Finished) {
            note(format_args!(
                "note: hf://{name} is still being imported, so the source may answer for what is not copied yet"
            ));
        }
        let check = BucketCheck {
            source: &source,
            here: &here,
            bucket: name,
            source_bucket,
            created_ms: parse_iso_date_ms(&bucket.created).unwrap_or(u64::MAX),
            bodies: args.bodies,
        };
        let progress = if json {
            ProgressBar::hidden()
        } else {
            ProgressBar::new_spinner()
        };
        let counts = report(&check, &progress, &mut out).await;
        progress.finish_and_clear();
        let counts = counts?;
        out.line(counts.line(name), || counts.json(name))?;
        out.flush()?;
        faults += counts.faults();
    }
    out.finish()?;
    if faults == 0 {
        return Ok(());
    }
    Err(Failure::new(
        format!(
            "{} between {} and this cluster",
            amount(faults, "difference"),
            args.remote
        ),
        format!(
            "unless clients caused them, copy such objects with `holdfast cp {}:BUCKET/KEY hf://BUCKET/KEY`",
            args.remote
        ),
    ))
}

/// Prints the differences of one bucket as they are found.
async fn report(check: &BucketCheck<'_>, progress: &ProgressBar, out: &mut Printer) -> Result<CheckCounts, Failure> {
    let (mut counts, mut reported_at) = (CheckCounts::default(), Instant::now());
    let mut comparisons = pin!(check.comparisons());
    while let Some((key, comparison)) = comparisons.try_next().await? {
        counts.equal += comparison.alike.len() as u64;
        for difference in &comparison.differences {
            let count = counts.differences.entry(difference.kind).or_default();
            *count += 1;
            if out.is_json() || difference.kind != DifferenceKind::ChangedHere || *count <= CHANGES_SHOWN_MAX {
                progress.suspend(|| print_difference(out, check.bucket, &key, difference))?;
            }
        }
        progress.set_message(counts.line(check.bucket));
        if !out.is_json() && reported_at.elapsed() >= REPORT_INTERVAL && !stderr().is_terminal() {
            note(format_args!("{} so far", counts.line(check.bucket)));
            reported_at = Instant::now();
        }
    }
    Ok(counts)
}

fn print_difference(out: &mut Printer, bucket: &str, key: &str, difference: &VersionDifference) -> Result<(), Failure> {
    let VersionDifference {
        kind,
        version_id,
        detail,
    } = difference;
    let version = if version_id == NULL_ID {
        String::new()
    } else {
        format!(" (version {version_id})")
    };
    out.line(
        format_args!("{}: {bucket}/{key}{version}: {detail}", label(*kind)),
        || json!({ "bucket": bucket, "key": key, "version_id": version_id, "kind": kind, "detail": detail }),
    )?;
    out.flush()
}

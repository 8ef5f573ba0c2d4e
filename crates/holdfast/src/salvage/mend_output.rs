//! Prints the reports on mended stores, and decides what the operator does next.

use std::path::Path;

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::Printer;
use holdfast_terminal::wording::amount;
use holdfast_text::escape::escape_control;
use serde_json::json;

use super::mend_report::{BucketLoss, MendReport, Period};
use crate::advice::{full_path, salvage_step};

/// The most names of each kind that the text report shows. The JSON report has all.
const NAMES_SHOWN_MAX: usize = 20;

/// Prints each report, as one line with `--json`. If `is_complete`, the last one ends with the advice for all.
pub(super) fn print(reports: &[MendReport], is_complete: bool, json: bool) -> Result<(), Failure> {
    let mut printer = Printer::for_changes(json);
    for (index, report) in reports.iter().enumerate() {
        let mut value = serde_json::to_value(report).unwrap_or_default();
        let mut lines = Vec::from_iter((reports.len() > 1).then(|| format!("Disk:    {}", report.directory)));
        lines.extend(findings(report));
        if is_complete && index + 1 == reports.len() {
            let mut next = next_steps(reports, report);
            value["next"] = json!(next);
            let (caution, mut text) = (std::mem::take(&mut next.caution), next.text());
            text[..1].make_ascii_uppercase();
            lines.extend([format!("Do:      {text}."), format!("         {caution}")]);
        }
        let lines = Vec::from_iter(lines.iter().map(|line| escape_control(line)));
        printer.lines(lines.join("\n"), || value)?;
    }
    printer.finish()
}

/// A title with its names below it, or nothing if there are none.
fn list(title: &str, names: impl IntoIterator<Item = impl std::fmt::Display>) -> Vec<String> {
    let mut lines = Vec::from_iter(names.into_iter().map(|name| format!("           {name}")));
    let more = lines.len().saturating_sub(NAMES_SHOWN_MAX);
    lines.truncate(NAMES_SHOWN_MAX);
    lines.extend((more > 0).then(|| format!("           and {more} more")));
    lines.splice(..0, (!lines.is_empty()).then(|| title.to_owned()));
    lines
}

fn findings(report: &MendReport) -> Vec<String> {
    let files = report.damage.iter().map(|file| format!("{}: {}", file.path, file.what));
    let mut lines = list("Damaged:", files);
    lines.extend(losses(report));
    if report.damage.is_empty() {
        lines.push("Checked: All files of rows are sound, and no segment is missing.".to_owned());
    }
    lines.push(format!("Saved:   {}.", amount(report.saved_objects, "object")));
    lines.extend((report.aside.iter()).map(|aside| format!("Kept:    The former rows are in {aside}.")));
    if report.may_be_outdated {
        lines.extend([
            "Warning: Overwritten or deleted objects and revoked access keys may have returned.".to_owned(),
            "         Policies, locks, legal holds and lifecycle rules may be as they were before.".to_owned(),
        ]);
        lines.extend(list("Public:  Anybody may use these buckets:", &report.public_buckets));
        let title = "Locked:  Check the retentions and legal holds in these buckets:";
        lines.extend(list(title, &report.locked_buckets));
    }
    if report.is_expiry_paused {
        lines.push("Paused:  Nothing expires until you confirm the rules.".to_owned());
        lines.extend(list(
            "         These buckets have lifecycle rules:",
            &report.expiring_buckets,
        ));
    }
    let earlier = report.earlier_reports.iter();
    lines.extend(earlier.map(|file| format!("Earlier: {file} names the losses that a former salvage has found.")));
    let file = report.file.iter().filter(|_| report.has_losses());
    lines.extend(file.map(|file| format!("Report:  {} has this report in full.", file.display())));
    lines
}

fn losses(report: &MendReport) -> Vec<String> {
    let has_key = |name: &&String| !report.undecryptable.values().any(|names| names.contains(*name));
    let title = "Lost:    These objects are listed, but their bytes are gone. Write or delete them again:";
    let mut lines = list(title, report.unreadable.iter().filter(has_key));
    for (key, names) in &report.undecryptable {
        let title = format!("Lost:    The {key}. These objects are listed, but cannot be decrypted:");
        lines.extend(list(&title, names));
    }
    let title = "Lost:    The last write of these objects. They are missing, or as they were before:";
    lines.extend(list(title, &report.outdated));
    let title = "Lost:    The last change of these. Create or set them again:";
    lines.extend(list(title, &report.lost_settings));
    let title = "Lost:    Writes and deletions of about these times, whose keys are unknown:";
    lines.extend(list(title, report.lost_periods.iter().map(Period::text)));
    for bucket in &report.lost_buckets {
        let had = match (bucket.had_versions, bucket.had_locks) {
            (_, true) => "had versions and locks",
            (true, false) => "had versions",
            (false, false) => "shows no versions or locks",
        };
        let part = if bucket.has_entry { "last change" } else { "entry" };
        let (name, objects) = (bucket_name(bucket), amount(bucket.objects, "object"));
        let title = format!("Lost:    The {part} of {name}, which {had}. That concerns {objects}, such as:");
        lines.extend(list(&title, &bucket.sample_keys));
    }
    lines
}

fn bucket_name(bucket: &BucketLoss) -> String {
    (bucket.name.as_ref()).map_or_else(
        || "a bucket of unknown name".to_owned(),
        |name| format!("the bucket {name}"),
    )
}

fn next_steps(reports: &[MendReport], last: &MendReport) -> Advice {
    let directories = || reports.iter().map(|report| report.directory.as_str());
    let start = format!("start the server on {}", Vec::from_iter(directories()).join(", "));
    let start = AdviceStep::new(StepKind::Start, start).of_paths(directories().map(|it| full_path(Path::new(it))));
    if reports.iter().any(|report| report.has_peers) {
        return Advice::first([start]).caution(
            "First mend the other machines that the status has named. Their members may have what is lost here. Then \
             follow `holdfast cluster status`, which may ask for `holdfast recover --give-up`.",
        );
    }
    let mut steps = vec![start];
    steps.extend(
        reports
            .iter()
            .flat_map(|report| &report.lost_buckets)
            .flat_map(bucket_steps),
    );
    let has_losses = reports.iter().any(MendReport::has_losses);
    steps.extend(has_losses.then(|| AdviceStep::run(StepKind::Repair, ["repair"])));
    if reports.iter().any(|report| report.is_expiry_paused) {
        let resume = AdviceStep::run(StepKind::ResumeExpiry, ["cluster", "resume-expiry"]);
        steps.push(resume.followed_by(" once the rules and locks are right"));
    }
    let mut next = Advice::first(steps).caution(if has_losses {
        "Look through `holdfast key list`, and restore what is lost from a backup."
    } else if reports.iter().any(|report| !report.earlier_reports.is_empty()) {
        "Act on the earlier report, if you have not done so yet."
    } else {
        "Nothing is known to be lost. `holdfast repair` also verifies the bytes of large objects."
    });
    if last.damage.is_empty() && last.file.is_none() {
        let copy = salvage_step(&[&last.directory], &["--to", "NEW"]);
        next = next.otherwise([copy.followed_by(" if it refuses the store")]);
    }
    next.caution(
        "Do not start an older copy of a node whose present directory still exists: to take lost objects from such a \
         copy, run `holdfast salvage` on it in an operator's shell while that node runs.",
    )
}

/// The steps that make the objects of a lost bucket reachable. Only a known name gives them a command.
fn bucket_steps(bucket: &BucketLoss) -> Vec<AdviceStep> {
    let flags = match (bucket.had_versions, bucket.had_locks) {
        (_, true) => Some(["--lock", "on"]),
        (true, false) => Some(["--versioning", "on"]),
        (false, false) => None,
    };
    let create = match &bucket.name {
        Some(name) => AdviceStep::run(StepKind::CreateBucket, ["mb", &format!("hf://{name}")]),
        None => AdviceStep::new(
            StepKind::CreateBucket,
            "create the bucket of unknown name under its former name",
        ),
    };
    let enable = flags.map(|[flag, on]| match &bucket.name {
        Some(name) => AdviceStep::run(StepKind::EnableVersioning, ["bucket", "set", name, flag, on]),
        None => AdviceStep::new(
            StepKind::EnableVersioning,
            format!("give it `holdfast bucket set BUCKET {flag} {on}`"),
        ),
    });
    (!bucket.has_entry)
        .then_some(create)
        .into_iter()
        .chain(enable)
        .collect()
}

//! Formats the status of an import as text.

use holdfast_client::shell_quote::quote;
use holdfast_client::types::imports::{ImportStage, ImportStatus};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::wording::{amount, grouped, rough_duration};

/// Whether the import has ever been resumed, as far as its status shows.
pub fn has_begun(import: &ImportStatus) -> bool {
    import.stage != ImportStage::Paused
        || import.passes > 0
        || import.versions_done > 0
        || import.versions_total.is_some()
}

/// An import's progress in one line, such as `photos: 1,204,311 of about 3,000,000 versions, 412 MiB/s, 2 h left`.
pub fn progress_line(import: &ImportStatus) -> String {
    let copied = format!(
        "copied {}, {}",
        amount(import.versions_copied, "version"),
        show_bytes(import.bytes_copied)
    );
    let state = match import.stage {
        ImportStage::Paused if import.passes == 0 => format!("paused at {}", position(import)),
        ImportStage::Paused => format!("paused; {copied}"),
        ImportStage::Copying => pass_progress(import),
        ImportStage::Following => format!("{copied}; following changes at {}", import.remote),
        ImportStage::Verifying => format!("verifying, {}", pass_progress(import)),
        ImportStage::Verified => format!("verified; {copied}"),
        ImportStage::StillChanging => format!("not verified, because {} is still being written to", import.remote),
        ImportStage::Finished => "finished".to_owned(),
        ImportStage::Unknown => format!("in a stage of a later release; {copied}"),
    };
    format!("{}: {state}", import.bucket)
}

fn position(import: &ImportStatus) -> String {
    match import.versions_total {
        Some(total) => format!(
            "{} of about {}",
            grouped(import.versions_done),
            amount(total, "version")
        ),
        None => amount(import.versions_done, "version"),
    }
}

fn pass_progress(import: &ImportStatus) -> String {
    let mut parts = vec![position(import)];
    // Omits the rate and the estimate of an import that is stuck, because they would mislead.
    if import.failure.is_none() {
        let rate = Some(import.bytes_per_second).filter(|rate| *rate > 0);
        parts.extend(rate.map(|rate| format!("{}/s", show_bytes(rate))));
        parts.extend(import.seconds_left.map(|left| format!("{} left", rough_duration(left))));
    }
    parts.join(", ")
}

pub fn failure_line(import: &ImportStatus) -> Option<String> {
    import
        .failure
        .as_ref()
        .map(|why| format!("no progress, but it keeps retrying: {why}"))
}

pub fn held_deletions(import: &ImportStatus) -> String {
    format!(
        "{} no longer has {} of this bucket, which is half of it or more",
        import.remote,
        amount(import.deletions_held, "version")
    )
}

pub fn problem_lines(import: &ImportStatus) -> Vec<String> {
    let named = import
        .problems
        .iter()
        .map(|problem| format!("{}: {}", problem.key, problem.reason));
    listed(import, named.collect(), import.problem_count)
}

pub fn conflict_lines(import: &ImportStatus) -> Vec<String> {
    listed(import, import.conflicts.clone(), import.conflict_count)
}

fn listed(import: &ImportStatus, named: Vec<String>, count: u64) -> Vec<String> {
    let more = count.saturating_sub(named.len() as u64);
    let node = import.node.as_deref().unwrap_or("the importing node");
    let rest = (more > 0).then(|| format!("  and {} more, which the log of {node} names", grouped(more)));
    named
        .iter()
        .map(|line| format!("  {}/{line}", import.bucket))
        .chain(rest)
        .collect()
}

/// The `--leave-out` flags with which `import finish` skips the keys that cannot be copied.
pub fn leave_out_flags(import: &ImportStatus) -> String {
    let flag = |key: &str| format!("--leave-out {}", quote(&format!("{}/{key}", import.bucket)));
    Vec::from_iter(import.problems.iter().map(|problem| flag(&problem.key))).join(" ")
}

/// The lines on what needs an operator's attention in an import, each with the next step.
pub fn attention_lines(import: &ImportStatus) -> Vec<String> {
    let mut lines = Vec::from_iter(failure_line(import));
    if import.stage == ImportStage::Finished {
        return lines;
    }
    let bucket = &import.bucket;
    if !has_begun(import) {
        let remote = if import.remote.is_empty() {
            "REMOTE"
        } else {
            &import.remote
        };
        lines.push(format!(
            "it has not begun; `holdfast import {remote} --bucket {bucket}` sets its configurations and starts it"
        ));
    }
    if import.stage == ImportStage::StillChanging {
        lines.push("move or stop the clients of the old store, and run `holdfast import finish` again".to_owned());
    }
    if import.deletions_held > 0 {
        lines.push(format!(
            "{}; check its disks, or delete them here too with `holdfast import finish --bucket {bucket} --allow-deletions`",
            held_deletions(import)
        ));
    }
    if import.problem_count > 0 {
        lines.push(format!(
            "{} cannot be copied; remove the cause, or run `holdfast import finish` with --leave-out {bucket}/KEY:",
            amount(import.problem_count, "key")
        ));
        lines.extend(problem_lines(import));
    }
    if import.left_out_count > 0 {
        lines.push(format!("{} left out", amount(import.left_out_count, "key")));
    }
    if import.conflict_count > 0 {
        lines.push(format!(
            "{} changed at {} after clients wrote them here, or locked more strongly there; the writes here win, \
             so move all clients:",
            amount(import.conflict_count, "key"),
            import.remote
        ));
        lines.extend(conflict_lines(import));
    }
    lines
}

#[cfg(test)]
mod tests {
    use holdfast_client::types::imports::ImportProblem;

    use super::*;

    fn copying() -> ImportStatus {
        ImportStatus {
            bucket: "photos".to_owned(),
            stage: ImportStage::Copying,
            versions_done: 1_204_311,
            versions_total: Some(3_000_000),
            bytes_per_second: 412 << 20,
            seconds_left: Some(7_000),
            ..ImportStatus::default()
        }
    }

    #[test]
    fn a_line_has_an_estimate_unless_the_import_is_stuck() {
        let mut import = copying();
        assert_eq!(
            progress_line(&import),
            "photos: 1,204,311 of about 3,000,000 versions, 412 MiB/s, 2 h left"
        );
        assert!(attention_lines(&import).is_empty());
        import.failure = Some("old answers SlowDown".to_owned());
        assert_eq!(progress_line(&import), "photos: 1,204,311 of about 3,000,000 versions");
        assert!(attention_lines(&import)[0].ends_with("old answers SlowDown"));
    }

    #[test]
    fn problems_are_named_with_flags_that_a_shell_takes() {
        let import = ImportStatus {
            problem_count: 3,
            problems: vec![ImportProblem {
                key: "a $b".to_owned(),
                reason: "SSE-C".to_owned(),
            }],
            node: Some("node-2".to_owned()),
            ..copying()
        };
        assert_eq!(
            problem_lines(&import),
            ["  photos/a $b: SSE-C", "  and 2 more, which the log of node-2 names"]
        );
        assert_eq!(leave_out_flags(&import), "--leave-out 'photos/a $b'");
    }
}

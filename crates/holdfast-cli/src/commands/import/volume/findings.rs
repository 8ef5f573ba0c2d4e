//! Previews the files of a MinIO directory that cannot be imported, and decides whether the import may finish anyway.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_minio_volume::{BucketSurvey, FlawKind, FlawList, VolumeFlaw};
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::print::{escape_control, note};
use holdfast_terminal::wording::{amount, grouped};

use crate::commands::import::check::BucketCheck;
use crate::commands::import::plan::{BucketAction, BucketImport};
use crate::commands::import::source::StoreReader;
use crate::commands::import::start::BeginArgs;

/// A preview names this many files of each kind, unless it is a dry run. More damaged files need `--leave-out`, because
/// they suggest an incomplete copy of the directory.
pub(super) const NAMED_MAX: usize = 20;

const OVER_MINIO: &str = "A running MinIO can serve these to `holdfast import REMOTE`";

/// For a kind of unreadable MinIO file: the `--leave-out` value that skips it, a description, and a remedy.
const fn describe(kind: FlawKind) -> (&'static str, &'static str, &'static str) {
    match kind {
        FlawKind::Damaged => (
            "damaged",
            "with a damaged file",
            "Restore these files, if you have a backup",
        ),
        FlawKind::Inaccessible => (
            "inaccessible",
            "with a file that cannot be opened",
            "Run the command as the owner of the files, and replace links by what they point to",
        ),
        FlawKind::Encrypted => ("encrypted", "that MinIO has encrypted", OVER_MINIO),
        FlawKind::Compressed => ("compressed", "that MinIO has compressed", OVER_MINIO),
        FlawKind::Tiered => ("tiered", "in a remote tier", OVER_MINIO),
        FlawKind::UnknownFormat => ("unknown-format", "in an unknown format", OVER_MINIO),
        FlawKind::Foreign => ("", "", "MinIO does not serve these either; `holdfast cp` stores them"),
    }
}

fn names(list: &FlawList) -> Vec<String> {
    let more = list.count - list.first.len() as u64;
    let rest = (more > 0).then(|| format!("and {} more, which --dry-run names", grouped(more)));
    list.first.iter().map(ToString::to_string).chain(rest).collect()
}

pub(super) fn add_to_plans(plans: &mut [BucketImport], surveys: &BTreeMap<String, BucketSurvey>) {
    let damaged = surveys
        .values()
        .filter_map(|survey| survey.flaws.get(&FlawKind::Damaged));
    let is_damage_wide = damaged.map(|list| list.count).sum::<u64>() > NAMED_MAX as u64;
    for plan in plans.iter_mut().filter(|plan| plan.action != BucketAction::Skip) {
        let Some(survey) = surveys.get(&plan.source_bucket) else {
            continue;
        };
        if let Some(flaw) = &survey.settings_flaw {
            let what = format!("its policy, default encryption and other settings, because {flaw}");
            plan.omit("settings", what);
        }
        for (kind, list) in &survey.flaws {
            let (word, state, remedy) = describe(*kind);
            let versions = amount(list.count, "version");
            plan.notes.extend(names(list));
            match kind {
                FlawKind::Foreign => {
                    (plan.notes).push(format!("{} will stay behind. {remedy}", amount(list.count, "file")))
                }
                FlawKind::Damaged if !is_damage_wide => {
                    plan.notes
                        .push(format!("{versions} {state} will stay behind. {remedy}"));
                }
                _ => plan.omit(word, format!("{versions} {state}. {remedy}")),
            }
        }
    }
}

/// Compares each bucket whose import is finished with the directory. The cluster does not remember whether that import
/// had another source, was abandoned, or left files behind.
pub(super) async fn compare_finished(args: &BeginArgs, source: &StoreReader, plans: &mut [BucketImport]) {
    for plan in plans.iter_mut().filter(|plan| plan.action == BucketAction::Finished) {
        let word = format!("bucket:{}", plan.source_bucket);
        let what = match count_absent(args, source, plan).await {
            Ok(0) => continue,
            Ok(count) => format!(
                "{} that hf://{} lacks. Clients have deleted or overwritten them, or its import had another source, was \
                 abandoned or met damage; `--bucket {} --as NEW` imports it anew",
                amount(count, "version"),
                plan.bucket,
                plan.source_bucket
            ),
            Err(failure) => format!(
                "whatever hf://{} lacks, because it cannot be compared with the directory: {}; {}",
                plan.bucket, failure.what, failure.advice
            ),
        };
        plan.omit(&word, what);
    }
}

async fn count_absent(args: &BeginArgs, source: &StoreReader, plan: &BucketImport) -> Result<u64, Failure> {
    let here = StoreReader::new("this cluster", args.s3.client()?.into());
    note(format_args!("comparing hf://{} with the directory", plan.bucket));
    let check = BucketCheck {
        source,
        here: &here,
        bucket: &plan.bucket,
        source_bucket: &plan.source_bucket,
        created_ms: u64::MAX,
        bodies: false,
    };
    check.count_absent().await
}

/// Fails unless the import may finish despite the unreadable files in `flaws`, each given with its `BUCKET/KEY`. `Some`
/// is a failure that the command reports only after it has finished the import.
pub(super) fn judge(flaws: &[(String, VolumeFlaw)], leave_out: &[String]) -> Result<Option<Failure>, Failure> {
    let mut open: Vec<&VolumeFlaw> = Vec::new();
    for (path, flaw) in flaws {
        let is_damage = flaw.kind == FlawKind::Damaged;
        let names_key = |word: &String| {
            word.contains('/') && (word == path || word.strip_suffix('*').is_some_and(|start| path.starts_with(start)))
        };
        let is_left_out =
            (leave_out.iter()).any(|word| word == describe(flaw.kind).0 || (is_damage && names_key(word)));
        // Prints read errors even if `--leave-out` accepts them, because they may have arisen after the preview.
        let is_example = matches!(flaw.kind, FlawKind::Encrypted | FlawKind::Compressed | FlawKind::Tiered);
        if !is_example || !is_left_out {
            note(escape_control(&format!("not imported: {flaw}")));
        }
        open.extend((!is_left_out).then_some(flaw));
    }
    if open.is_empty() {
        return Ok(None);
    }
    let count = amount(open.len() as u64, "file");
    if open.len() > NAMED_MAX || open.iter().any(|flaw| flaw.kind != FlawKind::Damaged) {
        let flags = BTreeSet::from_iter(open.iter().map(|flaw| format!("--leave-out {}", describe(flaw.kind).0)));
        let flags = Vec::from_iter(flags).join(" ");
        return Err(Failure::new(
            format!("{count} cannot be read; all others are copied"),
            format!("remove the causes and run the command again, or finish without these by adding {flags}"),
        ));
    }
    let files = Vec::from_iter(open.iter().map(|flaw| flaw.file.as_str())).join(", ");
    let failure = Failure::new(
        format!("{count} cannot be imported because of damage: {files}"),
        "store these objects anew, from a backup; `--leave-out damaged` makes this a warning",
    );
    let state = "all other objects are imported, and the import is finished";
    Ok(Some(failure.changes(Changes::Partial(state.to_owned()))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_little_damage_lets_an_import_finish_without_a_word() {
        let outcome = |kind, count, words: &[&str]| {
            let flaw = VolumeFlaw {
                kind,
                file: "box/a/xl.meta".to_owned(),
                why: String::new(),
            };
            let words = Vec::from_iter(words.iter().map(|word| (*word).to_owned()));
            judge(&vec![("box/a".to_owned(), flaw); count], &words)
                .ok()
                .map(|failure| failure.is_some())
        };
        let (succeeds, finishes_and_fails, stops) = (Some(false), Some(true), None);
        assert_eq!(outcome(FlawKind::Damaged, 1, &["box/b", "*"]), finishes_and_fails);
        assert_eq!(outcome(FlawKind::Damaged, 1, &["box/*"]), succeeds);
        assert_eq!(outcome(FlawKind::Damaged, NAMED_MAX + 1, &[]), stops);
        assert_eq!(outcome(FlawKind::Damaged, NAMED_MAX + 1, &["damaged"]), succeeds);
        assert_eq!(outcome(FlawKind::Inaccessible, 1, &["damaged"]), stops);
        assert_eq!(outcome(FlawKind::Encrypted, 1, &["box/a"]), stops);
        assert_eq!(outcome(FlawKind::Encrypted, 1, &["encrypted"]), succeeds);
    }
}

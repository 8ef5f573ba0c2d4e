//! `apply` makes a cluster match a declared file, and `export` writes that file.
//!
//! The file and the cluster are read into one form, and compared. The difference is checked whole, shown, and only
//! then carried out. Nothing is remembered between two runs.
//!
//! Steps take rights away before they grant any, and a second run completes an interrupted one. A state file could be
//! lost or stale. A controller in the nodes would undo an operator's emergency change, and would need the secrets at
//! all times.
//!
//! **Weak**: a change that somebody else makes between the preview and the last step may be overwritten.
//! Nodes return salted hashes of their secrets, so an operator can test guesses against a weak one.

mod cautions;
mod checks;
mod declared;
mod difference;
mod execution;
pub mod export;
mod grammar;
mod identities;
mod live;
mod overlaps;
mod preview;
mod progress;
mod requests;
mod short_forms;
mod source;
mod state;
mod steps;
mod tables;
#[cfg(test)]
mod tests;
mod trust;
mod values;

use std::path::PathBuf;

use clap::Args;
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::print::{Printer, note, print_warnings};
use holdfast_terminal::wording::amount;
use jiff::Timestamp;

use self::difference::EntryDifference;
use self::live::LiveReader;
use self::source::Source;
use self::state::Mistake;

/// How many mistakes are printed. The remainder is only counted, so that the first ones stay on the screen.
const MISTAKES_SHOWN_MAX: usize = 10;

/// Make the buckets, keys, users and settings of the cluster match a file, after a preview
///
/// `holdfast export` writes such a file. What the file leaves out stays as it is, unless --prune is
/// given. Without an admin token, the command uses AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
#[derive(Args, Debug)]
pub struct ApplyArgs {
    /// The file, in TOML or JSON; - for standard input
    file: PathBuf,
    /// Do not ask
    #[arg(short, long)]
    yes: bool,
    /// Only show the difference
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Only show the difference, and end with exit code 7 if there is one
    #[arg(long)]
    check: bool,
    /// Also delete what the file's tables leave out. A bucket that holds objects always stays
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    rest: RestArgs,
}

/// Runs `apply`.
pub async fn run(args: ApplyArgs, json: bool) -> Result<(), Failure> {
    let source = Source::read(&args.file)?;
    let refusal = |mistakes| refusal(&source, mistakes, json);
    let declared = declared::read(&source, &|name| std::env::var(name).ok()).map_err(refusal)?;
    let rest = args.rest.client_or_key()?;
    let reader = LiveReader {
        rest: &rest,
        declared: Some(&declared),
        prunes: args.prune,
        json,
    };
    let live = reader.read().await?;
    let mut all = difference::compare(&declared, &live, args.prune).map_err(refusal)?;
    identities::relate(&mut all, &live);
    let mistakes = checks::mistakes(&all, &declared, &live, Timestamp::now());
    if !mistakes.is_empty() {
        return Err(refusal(mistakes));
    }
    for entry in &all {
        for (field, variable) in &entry.unset {
            note(format_args!(
                "warning: {}: {variable} is not set, so its {field} is not compared",
                entry.title()
            ));
        }
    }
    for warning in [checks::warnings(&all, &live), overlaps::warnings(&all)].concat() {
        note(format_args!("warning: {warning}"));
    }
    let mut out = Printer::for_changes(json);
    preview::print(&all, &mut out)?;
    let work = all.iter().filter(|entry| entry.has_work()).count();
    if args.check && work > 0 {
        return Err(Failure::already_reported(Exit::Differs));
    }
    // The layout preview omits new buckets, because the cluster can judge a bucket's code only once it exists.
    let existing = all
        .iter()
        .filter(|entry| entry.action != difference::EntryAction::Create);
    if let Some(request) = execution::layout_change(existing) {
        let previewed = rest.preview_change_with_zones(&request).await;
        let previewed = previewed.map_err(|error| Failure::from(error).changes(Changes::None))?;
        print_warnings(&previewed.preview.warnings);
    }
    if work == 0 || args.dry_run {
        return out.finish();
    }
    if !args.yes {
        confirm(&question(&all, work), "edit the file, and apply it again")?;
    }
    execution::run(&rest, &all, out).await
}

fn question(all: &[EntryDifference], work: usize) -> String {
    let changes = amount(work as u64, "change");
    match all.iter().map(|entry| cautions::cautions(entry).len()).sum() {
        0 => format!("this makes {changes}"),
        cautions => format!(
            "this makes {changes}, with {} marked by ! above",
            amount(cautions as u64, "caution")
        ),
    }
}

/// Reports the mistakes in the order of their lines.
fn refusal(source: &Source, mut mistakes: Vec<Mistake>, json: bool) -> Failure {
    mistakes.sort_by_cached_key(|mistake| source.offset_of(mistake));
    for mistake in mistakes.iter().take(MISTAKES_SHOWN_MAX) {
        source.failure(mistake).report(json);
    }
    match mistakes.len().saturating_sub(MISTAKES_SHOWN_MAX) {
        0 => Failure::already_reported(Exit::Usage),
        more => Failure::usage(
            format!("the file has {}", amount(more as u64, "more mistake")),
            "correct those above, and try again",
        ),
    }
}

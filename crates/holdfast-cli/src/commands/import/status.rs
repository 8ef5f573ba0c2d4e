//! `import status`, `import pause` and `import resume`.

use std::time::Duration;

use clap::Args;
use holdfast_client::field;
use holdfast_client::rest::{RestAnswer, RestClient};
use holdfast_client::types::imports::{ChangeImport, ImportList, ImportStage, ImportStatus};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::input::arguments::bucket_name;
use holdfast_terminal::print::{Printer, note};
use serde_json::Value;

use crate::commands::import::wait::{self, select};
use crate::commands::import::wording::{attention_lines, has_begun, progress_line};

/// How often `import status --watch --json` polls. Nodes report their progress only every few seconds.
const JSON_WATCH_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Args, Debug)]
pub struct SelectionArgs {
    /// Only this bucket; may be repeated
    #[arg(long = "bucket", value_name = "BUCKET", value_parser = bucket_name)]
    pub buckets: Vec<String>,
    #[command(flatten)]
    pub rest: RestArgs,
}

/// Show the progress of each import, and what needs attention
#[derive(Args, Debug)]
pub struct StatusArgs {
    /// Keep showing it until no bucket is in its first pass or being verified
    #[arg(long)]
    watch: bool,
    #[command(flatten)]
    selection: SelectionArgs,
}

pub async fn run(args: StatusArgs, json: bool) -> Result<(), Failure> {
    let (rest, buckets) = (args.selection.rest.client()?, &args.selection.buckets);
    let is_busy = |import: &ImportStatus| matches!(import.stage, ImportStage::Copying | ImportStage::Verifying);
    let mut out = Printer::new(json);
    let mut list = rest.imports().await?;
    while args.watch && select(&list, buckets)?.iter().any(is_busy) {
        if json {
            print(&mut out, &list, buckets)?;
            tokio::time::sleep(JSON_WATCH_INTERVAL).await;
        } else {
            wait::until(&rest, buckets, json, |import| !is_busy(import)).await?;
        }
        list = rest.imports().await?;
    }
    let running = select(&list, buckets)?;
    print(&mut out, &list, buckets)?;
    let is_copied = |import: &ImportStatus| {
        import.failure.is_none() && matches!(import.stage, ImportStage::Following | ImportStage::Verified)
    };
    if !json && list.imports.is_empty() {
        note("No bucket is being imported. `holdfast import REMOTE` starts.");
    } else if !json && running.iter().any(|import| import.failure.is_some()) {
        note("While a source fails, clients get 503 for listings, and for keys that they have not written here.");
    } else if !json && !running.is_empty() && running.iter().all(is_copied) {
        note("When all clients have moved, run `holdfast import finish`.");
    }
    out.finish()
}

/// Prints the status of the imports of `buckets`, or of all imports if none is named.
pub fn print(out: &mut Printer, list: &RestAnswer<ImportList>, buckets: &[String]) -> Result<(), Failure> {
    for import in field!(list.imports).items() {
        if !buckets.is_empty() && !buckets.contains(&import.bucket) {
            continue;
        }
        out.line(progress_line(&import), || import.json().clone())?;
        if !out.is_json() {
            for line in attention_lines(&import) {
                out.line(format_args!("  {line}"), || Value::Null)?;
            }
        }
    }
    out.flush()
}

/// The unfinished imports of these buckets, or of all. Fails if the cluster has no import at all.
pub async fn selected(rest: &RestClient, buckets: &[String]) -> Result<Vec<ImportStatus>, Failure> {
    let list = rest.imports().await?;
    let mut imports = select(&list, buckets)?;
    if list.imports.is_empty() {
        let failure = Failure::new("no bucket is being imported", "start with `holdfast import REMOTE`");
        return Err(failure.exit(Exit::NotFound));
    }
    imports.retain(|import| import.stage != ImportStage::Finished);
    if imports.is_empty() {
        note("The import is finished already.");
    }
    Ok(imports)
}

/// Warns if an import was never resumed, because `holdfast import` may not have set its configurations yet.
pub fn warn_if_unconfigured(import: &ImportStatus) {
    if !has_begun(import) {
        note(format_args!(
            "warning: if `holdfast import` was interrupted, hf://{} may lack configurations; see `holdfast bucket set`",
            import.bucket
        ));
    }
}

/// Runs `import pause` or `import resume`.
pub async fn set_paused(args: SelectionArgs, paused: bool, json: bool) -> Result<(), Failure> {
    let rest = args.rest.client()?;
    let change = ChangeImport {
        paused: Some(paused),
        ..ChangeImport::default()
    };
    let mut out = Printer::for_changes(json);
    for import in selected(&rest, &args.buckets).await? {
        if !paused {
            warn_if_unconfigured(&import);
        }
        let answer = rest.change_import(&import.bucket, &change).await?;
        print(&mut out, &answer, &[])?;
    }
    out.finish()
}

//! `history` and `ls --versions`: list versions and delete markers, the newest of each key first.

use clap::Args;
use holdfast_client::HfUri;
use holdfast_client::rest::{KeySelection, RestClient};
use holdfast_client::types::versions::ListedVersionJson;
use holdfast_terminal::connection::{RestUrlArgs, S3Args};
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{Printer, short_date};
use serde_json::json;

use crate::commands::versions::lock::retention_in_words;
use crate::commands::versions::selection::VersionPages;

/// List the versions of an object, the newest first
#[derive(Args, Debug)]
pub struct HistoryArgs {
    /// The object, as hf://BUCKET/KEY. It may be deleted
    pub uri: HfUri,
    /// Show sizes in bytes
    #[arg(short, long)]
    pub bytes: bool,
    #[command(flatten)]
    pub s3: S3Args,
    #[command(flatten)]
    pub rest: RestUrlArgs,
}

pub async fn run(args: HistoryArgs, json: bool) -> Result<(), Failure> {
    let (uri, rest) = (&args.uri, args.rest.client(&args.s3)?);
    let mut out = Printer::new(json);
    if !print(
        &rest,
        &uri.bucket,
        KeySelection::Key(uri.object()?),
        args.bytes,
        &mut out,
    )
    .await?
    {
        return Err(Failure::new(
            format!("{uri} has no versions"),
            format!(
                "list those of a folder with `holdfast ls --versions -r {}`",
                uri.quoted()
            ),
        )
        .exit(Exit::NotFound));
    }
    out.finish()
}

/// Prints one line for each version and folder. Returns whether there was any.
pub async fn print(
    rest: &RestClient,
    bucket: &str,
    keys: KeySelection<'_>,
    in_bytes: bool,
    out: &mut Printer,
) -> Result<bool, Failure> {
    let print_folder = |out: &mut Printer, prefix: &String| {
        let text = format!("{:20}  {:>10}  {:32}  {:7}  {prefix}", "", "dir", "", "");
        out.line(text, || json!({ "prefix": prefix }))
    };
    let mut pages = VersionPages::new(rest, bucket, keys);
    let mut is_any = false;
    while let Some(page) = pages.next().await? {
        is_any |= !page.versions.is_empty() || !page.prefixes.is_empty();
        let mut prefixes = page.prefixes.iter().peekable();
        for version in &page.versions {
            while let Some(prefix) = prefixes.next_if(|prefix| **prefix < version.key) {
                print_folder(out, prefix)?;
            }
            out.line(line(version, in_bytes), || json!(version))?;
        }
        prefixes.try_for_each(|prefix| print_folder(out, prefix))?;
    }
    Ok(is_any)
}

fn line(version: &ListedVersionJson, in_bytes: bool) -> String {
    let size = match version.size {
        _ if version.delete_marker => "deleted".to_owned(),
        bytes if in_bytes => bytes.to_string(),
        bytes => show_bytes(bytes),
    };
    let retention = version.retention.as_ref().map(retention_in_words);
    let hold = (version.legal_hold == Some(true)).then(|| "legal hold".to_owned());
    let locks: String = retention
        .into_iter()
        .chain(hold)
        .map(|lock| format!("  ({lock})"))
        .collect();
    format!(
        "{:20}  {size:>10}  {:32}  {:7}  {}{locks}",
        short_date(&version.modified),
        version.version_id,
        if version.latest { "current" } else { "" },
        version.key
    )
}

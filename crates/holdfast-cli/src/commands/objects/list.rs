//! `ls`: lists buckets, or the objects of one.

use clap::Args;
use holdfast_client::HfUri;
use holdfast_client::rest::KeySelection;
use holdfast_client::s3::{BucketEntry, ListPage, ObjectEntry};
use holdfast_terminal::connection::{RestUrlArgs, S3Args};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::input::moment::{self, Moment};
use holdfast_terminal::print::{Printer, short_date};
use serde_json::{Value, json};

use crate::commands::versions::history;
use crate::commands::versions::past::Viewpoint;

/// List buckets, or the objects in a bucket
#[derive(Args, Debug)]
pub struct LsArgs {
    /// What to list, as hf://BUCKET or hf://BUCKET/PREFIX. Without it, all buckets
    pub uri: Option<HfUri>,
    /// List all keys, instead of grouping them at the next slash
    #[arg(short, long)]
    pub recursive: bool,
    /// Show sizes in bytes
    #[arg(short, long)]
    pub bytes: bool,
    /// List every version and delete marker, also of deleted objects
    #[arg(long, requires = "uri")]
    pub versions: bool,
    /// List what was there at this time, such as "2 hours ago" or "2026-03-01 14:30" (UTC)
    #[arg(long, value_name = "TIME", value_parser = moment::lenient_past)]
    #[arg(requires = "uri", conflicts_with = "versions")]
    pub at: Option<Moment>,
    #[command(flatten)]
    pub s3: S3Args,
    #[command(flatten)]
    pub rest: RestUrlArgs,
}

pub async fn run(ls: LsArgs, json: bool) -> Result<(), Failure> {
    let s3 = ls.s3.client()?;
    let mut out = Printer::new(json);
    let size = |bytes: u64| if ls.bytes { bytes.to_string() } else { show_bytes(bytes) };
    match &ls.uri {
        None => {
            for BucketEntry { name, created } in s3.list_buckets().await? {
                let created = short_date(&created);
                out.line(
                    format!("{created}  {name}"),
                    || json!({ "bucket": name, "created": created }),
                )?;
            }
        }
        Some(uri) if ls.versions => {
            let keys = if ls.recursive {
                KeySelection::Prefix(&uri.key)
            } else {
                KeySelection::Folder(&uri.key)
            };
            let seen = history::print(&ls.rest.client(&ls.s3)?, &uri.bucket, keys, ls.bytes, &mut out).await?;
            if !seen && !uri.key.is_empty() {
                return Err(Viewpoint::Now.no_such_prefix(uri));
            }
        }
        Some(uri) => {
            let viewpoint = Viewpoint::new(ls.at, &ls.rest, &ls.s3)?;
            let mut after = None;
            let mut seen = false;
            loop {
                let page = viewpoint.list(&s3, uri, ls.recursive, after.as_deref()).await?;
                seen |= !page.entries.is_empty() || !page.prefixes.is_empty();
                for line in in_key_order(&page) {
                    match line {
                        ListLine::Prefix(prefix) => {
                            out.line(
                                format!("{:20}  {:>10}  {prefix}", "", "dir"),
                                || json!({ "prefix": prefix }),
                            )?;
                        }
                        ListLine::Key(entry) => {
                            let modified = short_date(&entry.modified);
                            out.line(
                                format!("{modified:20}  {:>10}  {}", size(entry.size), entry.key),
                                || entry_json(entry),
                            )?;
                        }
                    }
                }
                after = page.next;
                if after.is_none() {
                    break;
                }
            }
            if !seen && !uri.key.is_empty() {
                out.finish()?;
                return Err(viewpoint.no_such_prefix(uri));
            }
        }
    }
    out.finish()
}

pub fn entry_json(entry: &ObjectEntry) -> Value {
    let mut fields = json!({ "key": entry.key, "size": entry.size, "etag": entry.etag, "modified": entry.modified });
    if let Some(id) = &entry.version {
        fields["version_id"] = id.as_str().into();
    }
    fields
}

enum ListLine<'a> {
    Prefix(&'a str),
    Key(&'a ObjectEntry),
}

/// Merges the keys and common prefixes of a page, which S3 lists separately.
fn in_key_order(page: &ListPage) -> Vec<ListLine<'_>> {
    let mut lines: Vec<ListLine<'_>> = page.prefixes.iter().map(|prefix| ListLine::Prefix(prefix)).collect();
    lines.extend(page.entries.iter().map(ListLine::Key));
    lines.sort_by_key(|line| match line {
        ListLine::Prefix(prefix) => *prefix,
        ListLine::Key(entry) => entry.key.as_str(),
    });
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_prefixes_are_shown_in_one_order() {
        let entry = |key: &str| ObjectEntry {
            key: key.to_owned(),
            size: 1,
            etag: String::new(),
            modified: String::new(),
            version: None,
        };
        let page = ListPage {
            entries: vec![entry("a"), entry("c")],
            prefixes: vec!["b/".to_owned()],
            next: None,
        };
        let names: Vec<&str> = in_key_order(&page)
            .into_iter()
            .map(|line| match line {
                ListLine::Prefix(prefix) => prefix,
                ListLine::Key(entry) => entry.key.as_str(),
            })
            .collect();
        assert_eq!(names, ["a", "b/", "c"]);
    }
}

//! `ls`, and the pages of keys that other commands read.

use clap::Args;
use rusty_s3::Method;
use rusty_s3::actions::{ListObjectsV2, ListObjectsV2Response};
use serde_json::json;

use crate::byte_size::show_bytes;
use crate::client::connection::S3Args;
use crate::client::print::Printer;
use crate::client::s3::{S3Client, S3Request};
use crate::client::s3_response::{elements, unreadable};
use crate::client::uri::HfUri;
use crate::failure::Failure;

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
    #[command(flatten)]
    pub s3: S3Args,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedObject {
    pub key: String,
    pub size: u64,
    /// Without quotes.
    pub etag: String,
    /// The time of writing, as S3 writes dates.
    pub modified: String,
}

#[derive(Debug, Default)]
pub struct ListPage {
    pub entries: Vec<ListedObject>,
    /// Groups of keys that share a part up to the delimiter.
    pub prefixes: Vec<String>,
    /// Where the next page begins. `None`: this is the last one.
    pub next: Option<String>,
}

/// Runs `ls`.
pub async fn run(ls: LsArgs, json: bool) -> Result<(), Failure> {
    let s3 = S3Client::from_args(&ls.s3)?;
    let mut out = Printer::new(json);
    let size = |bytes: u64| if ls.bytes { bytes.to_string() } else { show_bytes(bytes) };
    match &ls.uri {
        None => {
            for (name, created) in buckets(&s3).await? {
                out.line(
                    format!("{created}  {name}"),
                    || json!({ "bucket": name, "created": created }),
                )?;
            }
        }
        Some(uri) => {
            let delimiter = if ls.recursive { "" } else { "/" };
            let mut after = None;
            let mut seen = false;
            loop {
                let page = page(&s3, uri, delimiter, after.as_deref()).await?;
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
                            out.line(format!("{modified:20}  {:>10}  {}", size(entry.size), entry.key), || {
                                json!({ "key": entry.key, "size": entry.size, "etag": entry.etag, "modified": entry.modified })
                            })?;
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
                return Err(Failure::new(
                    format!("no key begins with {uri}"),
                    format!("list all keys with `holdfast ls -r hf://{}`", uri.bucket),
                )
                .exit(crate::failure::Exit::NotFound));
            }
        }
    }
    out.finish()
}

/// All buckets, with the dates of their creation.
pub async fn buckets(s3: &S3Client) -> Result<Vec<(String, String)>, Failure> {
    let response = s3.send(S3Request::service(Method::Get)).await?;
    let text = response
        .text()
        .await
        .map_err(|error| unreadable("the list of buckets", error))?;
    if !text.contains("<ListAllMyBucketsResult") {
        return Err(unreadable("the list of buckets", "it is not an S3 document"));
    }
    let dates = elements(&text, "CreationDate");
    Ok(elements(&text, "Name")
        .zip(dates.map(|date| short_date(&date)))
        .collect())
}

/// A page of the keys that begin with `uri`.
pub async fn page(s3: &S3Client, uri: &HfUri, delimiter: &str, after: Option<&str>) -> Result<ListPage, Failure> {
    let mut call = S3Request::bucket(Method::Get, &uri.bucket)
        .query("list-type", "2")
        .query("encoding-type", "url");
    if !uri.key.is_empty() {
        call = call.query("prefix", uri.key.as_str());
    }
    if !delimiter.is_empty() {
        call = call.query("delimiter", delimiter);
    }
    if let Some(after) = after {
        call = call.query("continuation-token", after);
    }
    let text = s3
        .send(call)
        .await?
        .text()
        .await
        .map_err(|error| unreadable("the listing", error))?;
    let page = ListObjectsV2::parse_response(&text).map_err(|error| unreadable("the listing", error))?;
    Ok(from_answer(page))
}

fn from_answer(answer: ListObjectsV2Response) -> ListPage {
    let entries = answer.contents.into_iter().map(|content| ListedObject {
        key: content.key,
        size: content.size.unwrap_or_default(),
        etag: content.etag.unwrap_or_default().trim_matches('"').to_owned(),
        modified: content.last_modified.unwrap_or_default(),
    });
    ListPage {
        entries: entries.collect(),
        prefixes: answer.common_prefixes.into_iter().map(|common| common.prefix).collect(),
        next: answer.next_continuation_token,
    }
}

enum ListLine<'a> {
    Prefix(&'a str),
    Key(&'a ListedObject),
}

/// A page has keys and groups apart. People read them in one order.
fn in_key_order(page: &ListPage) -> Vec<ListLine<'_>> {
    let mut lines: Vec<ListLine<'_>> = page.prefixes.iter().map(|prefix| ListLine::Prefix(prefix)).collect();
    lines.extend(page.entries.iter().map(ListLine::Key));
    lines.sort_by_key(|line| match line {
        ListLine::Prefix(prefix) => *prefix,
        ListLine::Key(entry) => entry.key.as_str(),
    });
    lines
}

/// `2026-11-22T03:04:05.678Z` as `2026-11-22 03:04:05`.
pub fn short_date(date: &str) -> String {
    date.get(..19).unwrap_or(date).replace('T', " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_prefixes_are_shown_in_one_order() {
        let entry = |key: &str| ListedObject {
            key: key.to_owned(),
            size: 1,
            etag: String::new(),
            modified: String::new(),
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

    #[test]
    fn dates_are_cut_to_seconds() {
        assert_eq!(short_date("2026-11-22T03:04:05.678Z"), "2026-11-22 03:04:05");
        assert_eq!(short_date(""), "");
    }
}

//! `rm`: deletes objects and trees.

use std::sync::Arc;

use clap::Args;
use rusty_s3::Method;
use serde_json::json;

use crate::client::connection::S3Args;
use crate::client::file_tree::as_folder;
use crate::client::list::page;
use crate::client::print::Printer;
use crate::client::s3::{S3Client, S3Request};
use crate::client::s3_response::{element, elements, policy_advice, unreadable};
use crate::client::uri::HfUri;
use crate::failure::{Changes, Exit, Failure};

/// Delete objects
#[derive(Args, Debug)]
pub struct RmArgs {
    /// The object, as hf://BUCKET/KEY. With -r, also hf://BUCKET/FOLDER or hf://BUCKET
    #[arg(required = true, value_name = "URI")]
    pub uris: Vec<HfUri>,
    /// Delete the object and everything below KEY/
    #[arg(short, long)]
    pub recursive: bool,
    /// With -r: delete all keys that begin with KEY, so that 2026 also matches 2026-drafts
    #[arg(long, requires = "recursive")]
    pub prefix: bool,
    /// Delete only if the object has this ETag, which `holdfast stat` shows
    #[arg(long, value_name = "ETAG", conflicts_with = "recursive")]
    pub if_match: Option<String>,
    /// Do not print deleted objects
    #[arg(short, long)]
    pub quiet: bool,
    #[command(flatten)]
    pub s3: S3Args,
}

/// Runs `rm`.
pub async fn run(rm: RmArgs, json: bool) -> Result<(), Failure> {
    let conditions = Vec::from_iter(rm.if_match.map(|etag| ("if-match", etag)));
    let s3 = Arc::new(S3Client::from_args(&rm.s3)?.with_conditions(conditions));
    let mut out = Printer::for_changes(json);
    for uri in &rm.uris {
        if rm.recursive {
            let mut print_removed = |key: &str| {
                if rm.quiet {
                    return Ok(());
                }
                out.line(
                    format!("removed {}", uri.with_key(key)),
                    || json!({ "removed": uri.with_key(key).to_string() }),
                )
            };
            if rm.prefix {
                remove_all(&s3, uri, print_removed).await?;
                continue;
            }
            if exists(&s3, uri).await? {
                remove_page(&s3, uri, std::slice::from_ref(&uri.key)).await?;
                print_removed(&uri.key)?;
            }
            // The same keys that `cp -r` would copy.
            remove_all(&s3, &uri.with_key(as_folder(&uri.key)), print_removed).await?;
            continue;
        }
        if uri.key.is_empty() {
            return Err(Failure::usage(
                format!("{uri} is a bucket, not an object"),
                format!("delete its objects with `holdfast rm -r {uri}`, or the bucket with `holdfast rb {uri}`"),
            ));
        }
        s3.send(S3Request::object(Method::Delete, &uri.bucket, uri.object()?))
            .await?;
        if !rm.quiet {
            out.line(format!("removed {uri}"), || json!({ "removed": uri.to_string() }))?;
        }
    }
    out.finish()
}

/// Whether there is an object with exactly this key.
async fn exists(s3: &S3Client, uri: &HfUri) -> Result<bool, Failure> {
    if uri.key.is_empty() || uri.key.ends_with('/') {
        return Ok(false);
    }
    let first = match page(s3, uri, "", None).await {
        // A key that is limited to `reports/` may not list `reports`, but it may empty the folder.
        Err(failure) if failure.exit == Exit::Denied => None,
        listed => listed?.entries.into_iter().next(),
    };
    Ok(first.is_some_and(|entry| entry.key == uri.key))
}

/// Deletes all keys that begin with `uri`, and returns how many. Calls `on_removed` for each.
pub async fn remove_all(
    s3: &Arc<S3Client>,
    uri: &HfUri,
    mut on_removed: impl FnMut(&str) -> Result<(), Failure>,
) -> Result<u64, Failure> {
    let mut removed = 0;
    let mut after: Option<String> = None;
    loop {
        let page = page(s3, uri, "", after.as_deref()).await?;
        let keys: Vec<String> = page.entries.into_iter().map(|entry| entry.key).collect();
        if !keys.is_empty() {
            remove_page(s3, uri, &keys)
                .await
                .map_err(|failure| with_removed_count(failure, removed))?;
            removed += keys.len() as u64;
            for key in &keys {
                on_removed(key)?;
            }
        }
        after = page.next;
        if after.is_none() {
            return Ok(removed);
        }
    }
}

/// Aborts all open uploads of a bucket, because a bucket with uploads cannot be deleted.
pub async fn abort_uploads(s3: &S3Client, bucket: &str) -> Result<(), Failure> {
    loop {
        let text = s3
            .send(S3Request::bucket(Method::Get, bucket).query("uploads", ""))
            .await?
            .text()
            .await;
        let text = text.map_err(|error| unreadable("the list of uploads", error))?;
        let uploads: Vec<String> = elements(&text, "Upload").collect();
        if uploads.is_empty() {
            return Ok(());
        }
        // An aborted upload is not listed again, so the next round reads the first page again.
        for upload in uploads {
            let (Some(key), Some(id)) = (element(&upload, "Key"), element(&upload, "UploadId")) else {
                return Err(unreadable("the list of uploads", "an upload has no key or id"));
            };
            s3.send(S3Request::object(Method::Delete, bucket, &key).query("uploadId", id))
                .await?;
        }
    }
}

/// Deletes up to 1,000 keys with one request, which is S3's limit and the length of a page.
pub async fn remove_page(s3: &S3Client, uri: &HfUri, keys: &[String]) -> Result<(), Failure> {
    let objects: String = keys
        .iter()
        .map(|key| format!("<Object><Key>{}</Key></Object>", escape(key)))
        .collect();
    let body =
        format!("<Delete xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Quiet>true</Quiet>{objects}</Delete>");
    let call = S3Request::bucket(Method::Post, &uri.bucket)
        .query("delete", "")
        .header("content-type", "application/xml")
        .header(
            "x-amz-checksum-crc64nvme",
            crate::client::upload::crc_text(body.as_bytes()),
        )
        .body(body.into());
    let text = s3
        .send(call)
        .await?
        .text()
        .await
        .map_err(|error| unreadable("the deletion", error).changes(Changes::Unknown))?;
    // With `Quiet`, the answer only lists what failed.
    match element(&text, "Error") {
        None => Ok(()),
        Some(error) => {
            let part = |name| element(&error, name).unwrap_or_default();
            let what = format!(
                "{} cannot be deleted: {}: {}",
                uri.with_key(part("Key")),
                part("Code"),
                part("Message")
            );
            if let Some(advice) = policy_advice(&part("Message")) {
                return Err(Failure::new(what, advice)
                    .exit(Exit::Denied)
                    .changes(Changes::Partial("other objects may have been deleted".into())));
            }
            Err(Failure::new(what, "run the command again")
                .exit(Exit::Failed)
                .changes(Changes::Unknown))
        }
    }
}

fn with_removed_count(failure: Failure, removed: u64) -> Failure {
    if removed == 0 {
        return failure;
    }
    failure.changes(Changes::Partial(format!(
        "{removed} objects were deleted; run the command again for the rest"
    )))
}

/// Escapes a key for XML. XML 1.0 cannot hold control characters, so they become references, as in
/// the SDKs.
fn escape(key: &str) -> String {
    let mut text = String::with_capacity(key.len());
    for c in key.chars() {
        match c {
            '&' => text.push_str("&amp;"),
            '<' => text.push_str("&lt;"),
            '>' => text.push_str("&gt;"),
            '"' => text.push_str("&quot;"),
            c if c.is_control() => text.push_str(&format!("&#{};", u32::from(c))),
            c => text.push(c),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_escaped() {
        assert_eq!(escape("a<b>&\"c'\r\nü"), "a&lt;b&gt;&amp;&quot;c'&#13;&#10;ü");
    }
}

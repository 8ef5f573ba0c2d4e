//! The commands `mb`, `rb` and `bucket info`.

use std::sync::Arc;

use clap::{Args, Subcommand};
use rusty_s3::Method;
use serde_json::json;

use crate::byte_size::show_bytes;
use crate::client::connection::{RestArgs, S3Args};
use crate::client::print::Printer;
use crate::client::remove::{abort_uploads, remove_all};
use crate::client::rest::{RestClient, number, text};
use crate::client::s3::{S3Client, S3Request};
use crate::client::uri::HfUri;
use crate::failure::Failure;

/// Create a bucket
#[derive(Args, Debug)]
pub struct MbArgs {
    /// The bucket, as hf://BUCKET
    pub uri: HfUri,
    #[command(flatten)]
    pub s3: S3Args,
}

/// Delete a bucket
#[derive(Args, Debug)]
pub struct RbArgs {
    /// The bucket, as hf://BUCKET
    pub uri: HfUri,
    /// Delete all its objects first
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub s3: S3Args,
}

/// Show details of a bucket
#[derive(Subcommand, Debug)]
pub enum BucketCommand {
    /// Show the number of objects, their size, and the settings of a bucket
    Info {
        /// The bucket, as hf://BUCKET
        uri: HfUri,
        #[command(flatten)]
        rest: RestArgs,
    },
}

/// Runs `mb`.
pub async fn make(mb: MbArgs, json: bool) -> Result<(), Failure> {
    let name = mb.uri.whole_bucket()?;
    let s3 = S3Client::from_args(&mb.s3)?;
    // S3 answers the creation of an existing bucket like that of a new one. Any other failure of
    // this request comes again with the next, whose response has a body that explains it.
    let existed = s3.send(S3Request::bucket(Method::Head, name)).await.is_ok();
    s3.send(S3Request::bucket(Method::Put, name)).await?;
    let mut out = Printer::new(json);
    let text = if existed {
        format!("hf://{name} exists already")
    } else {
        format!("created hf://{name}")
    };
    out.line(text, || json!({ "made": name, "existed": existed }))?;
    out.finish()
}

/// Runs `rb`.
pub async fn remove(rb: RbArgs, json: bool) -> Result<(), Failure> {
    let name = rb.uri.whole_bucket()?;
    let s3 = Arc::new(S3Client::from_args(&rb.s3)?);
    let mut objects = 0;
    if rb.force {
        objects = remove_all(&s3, &rb.uri, |_| Ok(())).await?;
        abort_uploads(&s3, name).await?;
    }
    s3.send(S3Request::bucket(Method::Delete, name)).await?;
    let mut out = Printer::new(json);
    let with = if rb.force {
        format!(" and {objects} objects")
    } else {
        String::new()
    };
    out.line(
        format!("removed hf://{name}{with}"),
        || json!({ "removed": name, "objects": objects }),
    )?;
    out.finish()
}

/// Runs `bucket …`.
pub async fn run(command: BucketCommand, json: bool) -> Result<(), Failure> {
    let BucketCommand::Info { uri, rest } = command;
    let name = uri.whole_bucket()?;
    let answer = RestClient::from_args(&rest)?.get(&["buckets", name], &[]).await?;
    let mut out = Printer::new(json);
    if json {
        out.line("", || answer)?;
        return out.finish();
    }
    out.line(format!("bucket   {name}"), || json!(null))?;
    out.line(format!("objects  {}", number(&answer, "objects")), || json!(null))?;
    let bytes = number(&answer, "bytes");
    out.line(format!("bytes    {bytes} ({})", show_bytes(bytes)), || json!(null))?;
    for (name, key) in [("owner", "owner"), ("created", "created"), ("conflict", "conflict")] {
        if let Some(value) = text(&answer, key) {
            out.line(format!("{name:8} {value}"), || json!(null))?;
        }
    }
    out.finish()
}

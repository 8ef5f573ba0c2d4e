//! The commands `stat` and `cat`.

use clap::Args;
use holdfast_client::s3::{Method, S3Request};
use holdfast_client::{ErrorKind, HfUri};
use holdfast_s3::encoding::time::{iso_date, parse_http_date};
use holdfast_terminal::connection::S3Args;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{Printer, short_date};
use serde_json::{Map, Value};

use crate::commands::objects::transfers::to_stdout;
use crate::commands::versions::selection::version_id;

/// Show an object's size, type, ETag, checksums and metadata
#[derive(Args, Debug)]
pub struct StatArgs {
    /// The object, as hf://BUCKET/KEY
    pub uri: HfUri,
    /// This version instead of the current one; `holdfast history` lists them
    #[arg(long, value_name = "ID", value_parser = version_id)]
    pub version_id: Option<String>,
    #[command(flatten)]
    pub s3: S3Args,
}

/// Print objects to standard output
#[derive(Args, Debug)]
pub struct CatArgs {
    /// The object, as hf://BUCKET/KEY
    #[arg(required = true, value_name = "URI")]
    pub uris: Vec<HfUri>,
    /// This version instead of the current one; `holdfast history` lists them
    #[arg(long, value_name = "ID", value_parser = version_id)]
    pub version_id: Option<String>,
    #[command(flatten)]
    pub s3: S3Args,
}

/// The response headers that `stat` hides, because they say nothing about the object.
const CONNECTION_HEADERS: [&str; 6] = [
    "accept-ranges",
    "connection",
    "date",
    "server",
    "x-amz-id-2",
    "x-amz-request-id",
];

/// The labels that `stat` prints for headers, in the order of the output. A name that ends with `-` is a prefix.
const LABELS: [(&str, &str); 23] = [
    ("place", "object"),
    ("x-amz-version-id", "version"),
    ("content-length", "size"),
    ("content-type", "type"),
    ("last-modified", "stored"),
    ("x-amz-meta-mtime", "file changed"),
    ("etag", "ETag"),
    ("x-amz-checksum-type", "checksum of"),
    ("x-amz-checksum-", "checksum"),
    ("x-amz-storage-class", "class"),
    ("x-amz-expiration", "expires"),
    ("x-amz-object-lock-mode", "lock"),
    ("x-amz-object-lock-retain-until-date", "locked until"),
    ("x-amz-object-lock-legal-hold", "legal hold"),
    ("x-amz-server-side-encryption", "encrypted"),
    ("x-amz-server-side-encryption-aws-kms-key-id", "by the key"),
    ("x-amz-tagging-count", "tags"),
    ("holdfast-siblings", "siblings"),
    ("cache-control", "caching"),
    ("content-disposition", "download as"),
    ("content-encoding", "encoding"),
    ("content-language", "language"),
    ("x-amz-meta-", "metadata"),
];

/// The index in [`LABELS`] for a header.
fn label_index(name: &str) -> Option<usize> {
    LABELS
        .iter()
        .position(|(known, _)| name == *known || (known.ends_with('-') && name.starts_with(known)))
}

pub async fn stat(stat: StatArgs, json: bool) -> Result<(), Failure> {
    let s3 = stat.s3.client()?;
    let uri = stat.uri.with_version(stat.version_id);
    let call = || S3Request::version(Method::Head, &uri);
    // Retries without checksums, because those of an encrypted object need its key, which may be gone.
    let response = match s3.send(call()?.header("x-amz-checksum-mode", "ENABLED")).await {
        Err(failure) if failure.kind == ErrorKind::Failed => s3.send(call()?).await?,
        sent => sent?,
    };
    let mut out = Printer::new(json);
    let mut fields = vec![("place".to_owned(), uri.to_string())];
    for (name, value) in response.headers() {
        if !CONNECTION_HEADERS.contains(&name.as_str()) {
            let value = String::from_utf8_lossy(value.as_bytes()).trim_matches('"').to_owned();
            fields.push((name.as_str().to_owned(), value));
        }
    }
    if json {
        let object: Map<String, Value> = fields
            .into_iter()
            .map(|(name, value)| (name, Value::String(value)))
            .collect();
        out.line("", || Value::Object(object))?;
    } else {
        fields.sort_by_key(|(name, _)| label_index(name).unwrap_or(LABELS.len()));
        for (name, value) in fields {
            out.line(describe(&name, &value), || Value::Null)?;
        }
    }
    out.finish()
}

/// One line of `stat`. A header without a label keeps its name.
fn describe(name: &str, value: &str) -> String {
    let (known, label) = label_index(name).map_or((name, name), |index| LABELS[index]);
    let rest = &name[known.len()..];
    let date = |unix_s: u64| format!("{} UTC", short_date(&iso_date(unix_s.saturating_mul(1_000))));
    let shown = match name {
        "content-length" => value
            .parse()
            .ok()
            .map(|bytes| format!("{} ({bytes} bytes)", show_bytes(bytes))),
        "last-modified" => parse_http_date(value).map(date),
        "x-amz-expiration" => value.split('"').nth(1).and_then(parse_http_date).map(date),
        "x-amz-object-lock-retain-until-date" => Some(format!("{} UTC", short_date(value))),
        "x-amz-meta-mtime" => value
            .split('.')
            .next()
            .and_then(|seconds| seconds.parse::<u32>().ok())
            .map(|seconds| date(seconds.into())),
        "x-amz-checksum-type" => Some(
            if value == "COMPOSITE" {
                "each part"
            } else {
                "the whole object"
            }
            .to_owned(),
        ),
        _ => (!rest.is_empty()).then(|| format!("{rest}: {value}")),
    };
    format!("{label:12} {}", shown.as_deref().unwrap_or(value))
}

pub async fn cat(cat: CatArgs) -> Result<(), Failure> {
    let s3 = cat.s3.client()?;
    for uri in cat.uris {
        to_stdout(&s3, &uri.with_version(cat.version_id.clone())).await?;
    }
    Ok(())
}

//! `bucket website`: shows or changes the website of a bucket.

use clap::Args;
use holdfast_client::types::buckets::ConfigurationJson;
use holdfast_s3::configuration::website::WEBSITE;
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::print::note;
use serde_json::{Value, json};

use crate::commands::buckets::configuration::{ConfigurationArgs, ConfigurationClient};
use crate::commands::buckets::policy::make_public;

/// Show or change how a bucket is served as a website
#[derive(Args, Debug)]
pub struct BucketWebsiteArgs {
    /// Serve the bucket, and let anybody read all its objects without a key
    #[arg(long, conflicts_with = "remove")]
    public: bool,
    /// The page that stands for its folder [default: index.html]
    #[arg(long, value_name = "NAME", conflicts_with_all = ["set", "remove"])]
    index: Option<String>,
    /// The page to show for a missing or forbidden one
    #[arg(long, value_name = "KEY", conflicts_with_all = ["set", "remove"])]
    error: Option<String>,
    /// Redirect every request to this host, which may have a protocol before it
    #[arg(long, value_name = "HOST", conflicts_with_all = ["set", "remove", "public", "index", "error"])]
    redirect_to: Option<String>,
    /// Do not ask before the bucket becomes public
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    configuration: ConfigurationArgs,
}

pub async fn run(args: BucketWebsiteArgs, json: bool) -> Result<(), Failure> {
    let (client, name) = (
        ConfigurationClient::new(&args.configuration, WEBSITE)?,
        &args.configuration.bucket,
    );
    let short_form = if args.public || args.index.is_some() || args.error.is_some() {
        Some(with_pages(&client.current().await?, &args))
    } else {
        args.redirect_to.as_deref().map(redirect_all)
    };
    // Validation and confirmation come before the first write, so that a refusal changes nothing.
    let document = client.document(short_form)?;
    if args.public {
        make_public(&client.rest, name, "", args.yes).await?;
    }
    let answer = match client.apply(document).await {
        Err(failure) if args.public => Err(failure.changes(Changes::Partial(format!("hf://{name} is public")))),
        outcome => outcome,
    }?;
    client.print(&answer, "website; --public or --index makes one", json)?;
    if !json {
        note(notes(name, &answer));
    }
    Ok(())
}

fn notes(name: &str, answer: &ConfigurationJson) -> String {
    let mut notes = answer
        .url
        .as_ref()
        .map(|url| format!("The website is at {url}\n"))
        .unwrap_or_default();
    if answer.public {
        notes += &format!("hf://{name} is PUBLIC. `holdfast bucket policy {name} --remove` ends that.\n");
    } else if answer
        .configuration
        .as_ref()
        .is_some_and(|website| website["IndexDocument"].is_object())
    {
        notes +=
            &format!("Visitors see only public objects, and hf://{name} has no public policy. --public sets one.\n");
    }
    notes
}

/// Applies `--index` and `--error` to a website configuration. Keeps its routing rules, and a page without a flag.
fn with_pages(current: &Value, args: &BucketWebsiteArgs) -> Value {
    let mut new = match current.get("IndexDocument") {
        Some(_) => current.clone(),
        None => json!({ "IndexDocument": { "Suffix": "index.html" } }),
    };
    if let Some(index) = &args.index {
        new["IndexDocument"] = json!({ "Suffix": index });
    }
    if let Some(key) = &args.error {
        new["ErrorDocument"] = json!({ "Key": key.trim_start_matches('/') });
    }
    new
}

fn redirect_all(target: &str) -> Value {
    let target = match target.split_once("://") {
        Some((protocol, host)) => json!({ "Protocol": protocol, "HostName": host.trim_end_matches('/') }),
        None => json!({ "HostName": target.trim_end_matches('/') }),
    };
    json!({ "RedirectAllRequestsTo": target })
}

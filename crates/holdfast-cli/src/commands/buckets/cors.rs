//! `bucket cors`: shows or changes the CORS rules of a bucket.

use clap::Args;
use holdfast_s3::configuration::cors::{CORS, METHODS, normalized_origin};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::{escape_control, note};
use serde_json::{Value, json};

use crate::commands::buckets::configuration::{ConfigurationArgs, ConfigurationClient, list};

/// Show or change which web pages may use a bucket from their scripts
#[derive(Args, Debug)]
pub struct BucketCorsArgs {
    /// Allow the pages of this protocol and host, or '*' for all; may be repeated. Other origins
    /// keep their rules
    #[arg(long, value_delimiter = ',', value_parser = origin, conflicts_with_all = ["set", "remove"])]
    origin: Vec<String>,
    /// With --origin: the methods to allow, with commas
    #[arg(
        long, value_delimiter = ',', value_parser = METHODS, ignore_case = true, default_value = "GET,HEAD",
        requires = "origin", conflicts_with_all = ["set", "remove"]
    )]
    methods: Vec<String>,
    #[command(flatten)]
    configuration: ConfigurationArgs,
}

/// Normalises an origin to the form that browsers send, because any other spelling would never match.
fn origin(text: &str) -> Result<String, &'static str> {
    normalized_origin(text).ok_or("write a protocol and a host without a path, such as https://app.example.org, or '*'")
}

pub async fn run(args: BucketCorsArgs, json: bool) -> Result<(), Failure> {
    let client = ConfigurationClient::new(&args.configuration, CORS)?;
    let short_form = if args.origin.is_empty() {
        None
    } else {
        Some(with_rule(&client.current().await?, &args))
    };
    let answer = client.apply(client.document(short_form)?).await?;
    client.print(&answer, "CORS rules; --origin adds one", json)?;
    // A bucket without rules follows the cluster's default, so `--remove` can even allow more origins than before.
    if answer.configuration.is_none()
        && let Ok(defaults) = client.rest.cluster_defaults().await
        && !defaults.cors_origins.is_empty()
    {
        note(escape_control(&format!(
            "warning: without rules of its own, the bucket allows the cluster's default origins: {}. Name fewer with \
             --origin, or end the default with `holdfast cluster defaults --cors-origin off`",
            defaults.cors_origins.join(", ")
        )));
    }
    Ok(())
}

/// Adds a rule for the origins and removes them from all other rules, so that a method can be revoked.
fn with_rule(current: &Value, args: &BucketCorsArgs) -> Value {
    let mut rules = list(current, "CORSRules").to_vec();
    for origins in rules
        .iter_mut()
        .filter_map(|rule| rule.get_mut("AllowedOrigins")?.as_array_mut())
    {
        origins.retain(|old| args.origin.iter().all(|new| old != new));
    }
    rules.retain(|rule| !list(rule, "AllowedOrigins").is_empty());
    let methods: Vec<String> = args.methods.iter().map(|method| method.to_ascii_uppercase()).collect();
    // Exposes ETag, which multipart uploads need, and Content-Range, which range reads need.
    rules.push(json!({
        "AllowedOrigins": args.origin, "AllowedMethods": methods, "AllowedHeaders": ["*"],
        "ExposeHeaders": ["ETag", "Content-Range"], "MaxAgeSeconds": 600,
    }));
    rules.into()
}

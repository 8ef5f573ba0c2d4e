//! What the commands for the configurations of a bucket share: show one, set it from a file, remove it.
//!
//! A configuration is a document in AWS's JSON, for which the server has no Rust type. It is edited as
//! free-form JSON, so that rules and fields that a command does not know are kept.
//!
//! **Weak**: a short form reads the configuration and then writes it. A change in between is lost.

use std::path::PathBuf;

use clap::Args;
use holdfast_client::rest::{RestAnswer, RestClient};
use holdfast_client::types::buckets::{ConfigurationJson, NewConfiguration};
use holdfast_s3::configuration::ConfigurationKind;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::arguments::bucket_name;
use holdfast_terminal::input::policy_file;
use holdfast_terminal::print::{Printer, print_warnings};
use serde_json::Value;

#[derive(Args, Debug)]
pub struct ConfigurationArgs {
    /// The bucket, as BUCKET or hf://BUCKET
    #[arg(value_parser = bucket_name)]
    pub bucket: String,
    /// Replace the configuration by this file, in AWS's JSON or XML; - for standard input
    #[arg(long, value_name = "FILE", conflicts_with = "remove")]
    set: Option<PathBuf>,
    /// Remove the configuration
    #[arg(long)]
    remove: bool,
    #[command(flatten)]
    rest: RestArgs,
}

/// Validates a bucket configuration's text, and returns the document to store. Errors ask to correct `source`.
pub fn checked_document(kind: &ConfigurationKind, text: &str, source: &str) -> Result<NewConfiguration, Failure> {
    let document = kind.document_of(text).map_err(|error| {
        let why = error
            .message
            .trim_end_matches('.')
            .trim_end_matches("; nothing was changed");
        Failure::usage(why, format!("correct the {source}"))
    })?;
    Ok(NewConfiguration {
        configuration: document.into(),
    })
}

/// The string field `name` of a configuration document.
pub fn text<'a>(document: &'a Value, name: &str) -> Option<&'a str> {
    document.get(name).and_then(Value::as_str)
}

/// The list field `name` of a configuration document, or an empty list if it is absent.
pub fn list<'a>(document: &'a Value, name: &str) -> &'a [Value] {
    document.get(name).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Reads and writes one kind of configuration of one bucket over REST.
pub struct ConfigurationClient<'a> {
    pub rest: RestClient,
    args: &'a ConfigurationArgs,
    kind: &'static ConfigurationKind,
}

impl<'a> ConfigurationClient<'a> {
    pub fn new(args: &'a ConfigurationArgs, kind: &'static ConfigurationKind) -> Result<Self, Failure> {
        Ok(Self {
            rest: args.rest.client()?,
            args,
            kind,
        })
    }

    /// Fetches the bucket's configuration, or JSON null if it has none.
    pub async fn current(&self) -> Result<Value, Failure> {
        let answer = self.rest.configuration(&self.args.bucket, self.kind.name).await?;
        Ok(answer.into_typed().configuration.unwrap_or_default())
    }

    /// The validated document from the file of `--set`, or else from `short_form`. `None` if neither is given.
    pub fn document(&self, short_form: Option<Value>) -> Result<Option<NewConfiguration>, Failure> {
        let (text, source) = match (&self.args.set, short_form) {
            (Some(file), _) => (policy_file::text(file)?, "file"),
            (None, Some(value)) => (value.to_string(), "flags"),
            (None, None) => return Ok(None),
        };
        checked_document(
            self.kind,
            &text,
            &format!("{source}; docs/use/websites.md has examples"),
        )
        .map(Some)
    }

    /// Stores `document`, or removes the configuration for `--remove`, or else only reads it. Returns the answer.
    pub async fn apply(&self, document: Option<NewConfiguration>) -> Result<RestAnswer<ConfigurationJson>, Failure> {
        let (bucket, kind) = (&self.args.bucket, self.kind.name);
        Ok(match document {
            Some(document) => self.rest.set_configuration(bucket, kind, &document).await?,
            None if self.args.remove => self.rest.delete_configuration(bucket, kind).await?,
            None => self.rest.configuration(bucket, kind).await?,
        })
    }

    /// Prints the configuration in a form that `--set` accepts. Without one, it prints "has no `lacks`".
    pub fn print(&self, answer: &RestAnswer<ConfigurationJson>, lacks: &str, json: bool) -> Result<(), Failure> {
        let text = match &answer.configuration {
            Some(configuration) => format!("{configuration:#}"),
            None => format!("hf://{} has no {lacks}", self.args.bucket),
        };
        let mut out = Printer::new(json);
        out.lines(text, || answer.json().clone())?;
        out.finish()?;
        print_warnings(&answer.warnings);
        Ok(())
    }
}

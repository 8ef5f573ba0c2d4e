//! `bucket expiring`: what the lifecycle rules of a bucket will delete, and when.

use std::collections::BTreeMap;
use std::fmt;

use clap::Args;
use holdfast_client::field;
use holdfast_client::rest::{RestAnswer, RestClient};
use holdfast_client::types::buckets::{ExpirationQuery, Expirations, ExpiringObject};
use holdfast_s3::configuration::lifecycle::LIFECYCLE;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::arguments::bucket_name;
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{Printer, escape_control, table};
use indicatif::ProgressBar;
use serde_json::{Value, json};

use crate::commands::buckets::rule_flags::RuleFlag;

const SOONEST_MAX: usize = 20;
/// The key under which all overdue days are summed. It sorts before every date.
const DUE: &str = "";

/// Show what will expire in a bucket, and when
#[derive(Args, Debug)]
pub struct ExpiringArgs {
    /// The bucket, as BUCKET or hf://BUCKET
    #[arg(value_parser = bucket_name)]
    bucket: String,
    #[command(flatten)]
    rest: RestArgs,
}

#[derive(Default)]
pub struct Forecast {
    /// The objects and bytes that expire on each day, keyed by its midnight in UTC.
    days: BTreeMap<String, (u64, u64)>,
    /// The objects that expire first, each with the JSON that the node sent for it.
    soonest: Vec<(ExpiringObject, Value)>,
}

impl Forecast {
    /// Forecasts a bucket's expirations from all keys that a lifecycle rule can reach. `rules` replaces its own rules.
    pub async fn of(rest: &RestClient, bucket: &str, rules: Option<&Value>) -> Result<Self, Failure> {
        let (mut forecast, mut examined) = (Self::default(), 0);
        let mut query = ExpirationQuery {
            configuration: rules.cloned(),
            after: None,
        };
        let progress = ProgressBar::new_spinner();
        loop {
            let page = rest.expirations(bucket, &query).await?;
            examined += page.examined;
            query.after.clone_from(&page.next);
            forecast.add(page);
            if query.after.is_none() {
                progress.finish_and_clear();
                return Ok(forecast);
            }
            progress.set_message(format!("{examined} keys compared with the rules"));
        }
    }

    fn add(&mut self, page: RestAnswer<Expirations>) {
        for day in &page.days {
            let at = if day.due { DUE } else { &day.at };
            let (objects, bytes) = self.days.entry(at.to_owned()).or_default();
            (*objects, *bytes) = (*objects + day.objects, *bytes + day.bytes);
        }
        let as_sent: Vec<Value> = field!(page.soonest)
            .items()
            .map(|object| object.json().clone())
            .collect();
        self.soonest.extend(page.into_typed().soonest.into_iter().zip(as_sent));
        self.soonest.sort_by(|(one, _), (other, _)| one.at.cmp(&other.at));
        self.soonest.truncate(SOONEST_MAX);
    }

    /// The warning to confirm if these rules would delete objects at once.
    pub fn warning(&self, bucket: &str) -> Option<String> {
        let (objects, bytes) = self.days.get(DUE)?;
        Some(format!(
            "objects of hf://{bucket} are old enough to be deleted for good at once: {objects}, with {}",
            show_bytes(*bytes)
        ))
    }

    pub fn json(&self) -> Value {
        let day = |(at, (objects, bytes)): (&String, &(u64, u64))| json!({ "at": (at != DUE).then_some(at), "due": at == DUE, "objects": objects, "bytes": bytes });
        let soonest: Vec<&Value> = self.soonest.iter().map(|(_, json)| json).collect();
        json!({ "days": Vec::from_iter(self.days.iter().map(day)), "soonest": soonest })
    }
}

impl fmt::Display for Forecast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.days.is_empty() {
            return f.write_str("No object that exists now will expire.");
        }
        let mut days = table(&["at 00:00 UTC on", "objects", "size"]);
        for (at, (objects, bytes)) in &self.days {
            let at = if at == DUE { "due now" } else { at };
            days.add([format!("{at:.10}"), objects.to_string(), show_bytes(*bytes)]);
        }
        let mut soonest = table(&["first to go", "on", "rule"]);
        for (object, _) in &self.soonest {
            let ExpiringObject { key, at, rule, .. } = object;
            let version = object.version_id.iter().map(|id| format!(" (old version {id})"));
            soonest.add([
                format!("{key}{}", String::from_iter(version)),
                format!("{at:.10}"),
                rule.clone(),
            ]);
        }
        write!(f, "{days}\n\n{soonest}")
    }
}

pub async fn run(args: ExpiringArgs, json: bool) -> Result<(), Failure> {
    let rest = args.rest.client()?;
    let forecast = Forecast::of(&rest, &args.bucket, None).await?;
    let (mut text, mut fields) = (forecast.to_string(), forecast.json());
    // Also names the rules, because one that has already deleted all its objects appears in no forecast.
    let answer = rest.configuration(&args.bucket, LIFECYCLE.name).await?;
    let lifecycle = answer.into_typed().configuration.unwrap_or_default();
    let mut rules = Vec::new();
    for flag in [RuleFlag::Expire, RuleFlag::KeepVersions] {
        rules.extend(flag.rules_in(&lifecycle).map(|rule| flag.in_words(&lifecycle, rule)));
    }
    text += match rules[..] {
        [] => "\nThe bucket has no rule that deletes objects or versions.",
        _ => "\n\nThese rules also apply to what is written or restored later:",
    };
    for rule in &rules {
        text += &format!("\n  {}", escape_control(rule));
    }
    fields["rules"] = json!(rules);
    let mut out = Printer::new(json);
    out.lines(text, || fields)?;
    out.finish()
}

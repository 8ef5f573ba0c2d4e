//! `bucket expiring`: what the lifecycle rules of a bucket will delete, and when.

use std::collections::BTreeMap;
use std::fmt;

use clap::Args;
use indicatif::ProgressBar;
use serde_json::{Value, json};

use crate::byte_size::show_bytes;
use crate::client::bucket::bucket_name;
use crate::client::connection::RestArgs;
use crate::client::print::{Printer, table};
use crate::client::rest::{RestClient, list, number, text};
use crate::failure::Failure;

const SOONEST_MAX: usize = 20;
/// Stands for all days that have come. It sorts before every date.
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
    /// Objects and bytes, by their midnight.
    days: BTreeMap<String, (u64, u64)>,
    soonest: Vec<Value>,
}

impl Forecast {
    /// Looks at all keys that a rule can reach. `rules` takes the place of the bucket's own.
    pub async fn of(rest: &RestClient, bucket: &str, rules: Option<&Value>) -> Result<Self, Failure> {
        let (mut forecast, mut after, mut examined) = (Self::default(), Value::Null, 0);
        let progress = ProgressBar::new_spinner();
        loop {
            let query = json!({ "configuration": rules, "after": after });
            let mut answer = rest.post(&["buckets", bucket, "expirations"], query).await?;
            forecast.add(&answer);
            examined += number(&answer, "examined");
            after = answer["next"].take();
            if after.is_null() {
                progress.finish_and_clear();
                return Ok(forecast);
            }
            progress.set_message(format!("{examined} keys compared with the rules"));
        }
    }

    fn add(&mut self, answer: &Value) {
        for day in list(answer, "days") {
            let at = text(day, "at").filter(|_| day["due"] != true).unwrap_or(DUE);
            let (objects, bytes) = self.days.entry(at.to_owned()).or_default();
            (*objects, *bytes) = (*objects + number(day, "objects"), *bytes + number(day, "bytes"));
        }
        self.soonest.extend_from_slice(list(answer, "soonest"));
        self.soonest
            .sort_by(|one, other| text(one, "at").cmp(&text(other, "at")));
        self.soonest.truncate(SOONEST_MAX);
    }

    /// What a user must know before these rules are set.
    pub fn warning(&self, bucket: &str) -> Option<String> {
        let (objects, bytes) = self.days.get(DUE)?;
        Some(format!(
            "objects of hf://{bucket} are old enough to be deleted for good at once: {objects}, with {}",
            show_bytes(*bytes)
        ))
    }

    pub fn json(&self) -> Value {
        let day = |(at, (objects, bytes)): (&String, &(u64, u64))| json!({ "at": (at != DUE).then_some(at), "due": at == DUE, "objects": objects, "bytes": bytes });
        json!({ "days": Vec::from_iter(self.days.iter().map(day)), "soonest": self.soonest })
    }
}

impl fmt::Display for Forecast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.days.is_empty() {
            return f.write_str("No object will expire.");
        }
        let mut days = table(&["at 00:00 UTC on", "objects", "size"]);
        for (at, (objects, bytes)) in &self.days {
            let at = if at == DUE { "due now" } else { at };
            days.add([format!("{at:.10}"), objects.to_string(), show_bytes(*bytes)]);
        }
        let mut soonest = table(&["first to go", "on", "rule"]);
        for object in &self.soonest {
            let [key, at, rule] = ["key", "at", "rule"].map(|field| text(object, field).unwrap_or_default());
            soonest.add([key.to_owned(), format!("{at:.10}"), rule.to_owned()]);
        }
        write!(f, "{days}\n\n{soonest}")
    }
}

/// Runs `bucket expiring`.
pub async fn run(args: ExpiringArgs, json: bool) -> Result<(), Failure> {
    let forecast = Forecast::of(&RestClient::from_args(&args.rest)?, &args.bucket, None).await?;
    let mut out = Printer::new(json);
    out.lines(&forecast, || forecast.json())?;
    out.finish()
}

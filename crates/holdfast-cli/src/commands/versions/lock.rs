//! `lock`: shows or changes the retention and the legal hold of a version.

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use holdfast_client::HfUri;
use holdfast_client::types::versions::{LockChange, RetentionJson, RetentionModeJson};
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::connection::{RestUrlArgs, S3Args};
use holdfast_terminal::failure::{Changes, Failure};
use holdfast_terminal::input::arguments::{OFF, OrOff, or_off};
use holdfast_terminal::input::moment;
use holdfast_terminal::print::{Printer, short_date};

use crate::commands::versions::selection::version_id;

const ONLY_LONGER: &str = "a retention can only be extended in its own mode; if that is governance, add \
                           --bypass-governance to shorten it, remove it or make it compliance";

/// Show or change what protects a version: its retention and its legal hold
#[derive(Args, Debug)]
pub struct LockArgs {
    /// The object, as hf://BUCKET/KEY
    pub uri: HfUri,
    /// This version instead of the current one; `holdfast history` lists them
    #[arg(long, value_name = "ID", value_parser = version_id)]
    pub version_id: Option<String>,
    /// Protect it for a time or until a date, such as governance:30d or compliance:2030-01-01; or off
    #[arg(long, value_name = "MODE:TIME", value_parser = retention)]
    pub retain: Option<OrOff<RetentionJson>>,
    /// Protect it until the hold is lifted
    #[arg(long, value_name = "STATE", value_parser = PossibleValuesParser::new(["on", OFF]).map(|state| state != OFF))]
    pub legal_hold: Option<bool>,
    /// Shorten or remove a retention in the mode governance, or change its mode
    #[arg(long, requires = "retain")]
    pub bypass_governance: bool,
    /// Do not ask before a retention in the mode compliance
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub s3: S3Args,
    #[command(flatten)]
    pub rest: RestUrlArgs,
}

/// Splits `compliance:90d` into the mode and the rest.
pub fn mode_and_time(text: &str) -> Result<(RetentionModeJson, &str), String> {
    let modes = [RetentionModeJson::Governance, RetentionModeJson::Compliance];
    let split = text.split_once(':').and_then(|(name, time)| {
        let mode = modes.into_iter().find(|mode| mode.name().eq_ignore_ascii_case(name))?;
        Some((mode, time))
    });
    split.ok_or_else(|| "write a mode and a time, such as governance:30d or compliance:1y".to_owned())
}

fn retention(text: &str) -> Result<OrOff<RetentionJson>, String> {
    or_off(text, |text| {
        let (mode, time) = mode_and_time(text)?;
        let until = moment::future(time)?.rfc_3339();
        Ok(RetentionJson { mode, until })
    })
}

pub fn retention_in_words(retention: &RetentionJson) -> String {
    format!("{} until {} UTC", retention.mode.name(), short_date(&retention.until))
}

pub async fn run(args: LockArgs, json: bool) -> Result<(), Failure> {
    let rest = args.rest.client(&args.s3)?;
    args.uri.object()?;
    let mut uri = args.uri.with_version(args.version_id);
    let mut changes = Vec::new();
    if let Some(OrOff(retention)) = args.retain {
        let is_compliance = |retention: &&RetentionJson| retention.mode == RetentionModeJson::Compliance;
        if let Some(retention) = retention.as_ref().filter(is_compliance).filter(|_| !args.yes) {
            let until = short_date(&retention.until);
            confirm(
                &format!(
                    "nobody can remove this version of {uri} or shorten its lock before {until} UTC, not even the root key"
                ),
                "the mode governance can be lifted with --bypass-governance",
            )?;
        }
        changes.push(LockChange {
            remove_retention: retention.is_none(),
            retention,
            confirm_compliance: true,
            legal_hold: None,
        });
    }
    changes.extend(args.legal_hold.map(|is_on| LockChange {
        legal_hold: Some(is_on),
        ..LockChange::default()
    }));
    let mut changed = None;
    for change in &changes {
        let answer = match rest.change_lock(&uri, change, args.bypass_governance).await {
            Err(error) if changed.is_some() => {
                return Err(Failure::from(error).changes(Changes::Partial("the retention was changed".to_owned())));
            }
            Err(error) if error.has_code("locked") => {
                return Err(error.with_advice(ONLY_LONGER).into());
            }
            answer => answer?,
        };
        // Pins the version, so that a concurrent write cannot split retention and legal hold over two versions.
        uri.version = Some(answer.version_id.clone());
        changed = Some(answer);
    }
    let lock = match changed {
        Some(answer) => answer,
        None => rest.lock(&uri).await?,
    };
    let text = format!(
        "version    {}\nretention  {}\nlegal hold {}",
        lock.version_id,
        lock.retention.as_ref().map_or("none".to_owned(), retention_in_words),
        if lock.legal_hold { "on" } else { OFF }
    );
    let mut out = Printer::new(json);
    out.lines(text, || lock.into_json())?;
    out.finish()
}

//! `audit [hf://BUCKET/KEY]`: prints the matching records of the whole cluster, newest first.

use clap::Args;
use holdfast_client::types::audit::{AuditRecordJson, AuditSearch};
use holdfast_client::{HfUri, field};
use holdfast_s3::model::addresses::path_in;
use holdfast_terminal::connection::{RestUrlArgs, S3Args};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::moment::{self, Moment};
use holdfast_terminal::print::{Printer, note, short_date};
use holdfast_terminal::progress::Spinner;

use crate::commands::access::key_name::KeyName;

const PAGE_RECORDS_MAX: u64 = 1_000;

#[derive(Args, Debug)]
pub struct AuditSearchArgs {
    /// An object, a folder with a slash at its end, or a bucket, as hf://BUCKET/KEY. Without it, all records
    #[arg(value_parser = place)]
    uri: Option<HfUri>,
    /// Only this access key, user, role, session name or client address
    #[arg(long, value_name = "NAME")]
    who: Option<String>,
    /// Only this operation, such as DeleteObject or CreateKey
    #[arg(long, value_name = "NAME")]
    operation: Option<String>,
    /// Only requests that lacked credentials or rights
    #[arg(long)]
    refused: bool,
    /// Only records from this time on: a date, or an age such as 2h
    #[arg(long, value_name = "TIME", value_parser = moment::lenient_boundary)]
    since: Option<Moment>,
    /// Only records before this time
    #[arg(long, value_name = "TIME", value_parser = moment::lenient_boundary)]
    until: Option<Moment>,
    /// Stop after this many records
    #[arg(long, value_name = "RECORDS", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    limit: u64,
    /// Print all records that match
    #[arg(long, conflicts_with = "limit")]
    all: bool,
    #[command(flatten)]
    s3: S3Args,
    #[command(flatten)]
    rest: RestUrlArgs,
}

/// Parses the target of an audit search. Rejects a bare word, or `audit off` would search a bucket and seem to work.
fn place(text: &str) -> Result<HfUri, String> {
    if !text.contains('/') && path_in(text).is_none() {
        return Err("write a bucket as hf://NAME; the commands are enable, disable and status".to_owned());
    }
    text.parse::<HfUri>().map_err(|error| error.to_string())
}

pub async fn run(args: AuditSearchArgs, json: bool) -> Result<(), Failure> {
    let rest = args.rest.operator_client(&args.s3)?;
    let key = args
        .uri
        .as_ref()
        .map(|uri| uri.key.clone())
        .filter(|key| !key.is_empty());
    let is_folder = key.as_ref().is_some_and(|key| key.ends_with('/'));
    let mut search = AuditSearch {
        bucket: args.uri.map(|uri| uri.bucket),
        prefix: key.clone().filter(|_| is_folder),
        key: key.filter(|_| !is_folder),
        who: args.who,
        operation: args.operation,
        refused: args.refused.then_some(true),
        since: args.since.map(Moment::rfc_3339),
        until: args.until.map(Moment::rfc_3339),
        limit: None,
    };
    let limit = if args.all { u64::MAX } else { args.limit };
    let (mut out, spinner) = (Printer::new(json), Spinner::new(json));
    let (mut count, mut has_gaps) = (0, false);
    let mut key_name = (search.who.as_deref()).and_then(|who| who.parse::<KeyName>().ok());
    let is_enabled = loop {
        search.limit = Some((limit - count).min(PAGE_RECORDS_MAX) as u32);
        let page = rest.search_audit(&search).await?;
        spinner.suspend(|| {
            for record in field!(page.records).items().take((limit - count) as usize) {
                out.line(line(record.typed()), || record.json().clone())?;
                count += 1;
            }
            out.flush()
        })?;
        has_gaps |= page.has_gaps;
        search.until.clone_from(&page.next);
        match &page.next {
            Some(next) if count < limit => spinner.show(&format!("searched back to {} UTC", short_date(next))),
            // Records have the id of a key. Its name is tried last, because a user or role may have the same one.
            _ => match key_name.take().filter(|_| count == 0) {
                Some(name) => match name.id(&rest).await.ok() {
                    id if id.is_none() || id == search.who => break page.enabled,
                    id => (search.who, search.until) = (id, args.until.map(Moment::rfc_3339)),
                },
                None => break page.enabled,
            },
        }
    };
    drop(spinner);
    out.finish()?;
    if search.until.is_some() {
        note(format!(
            "stopped after {count} records; --all or a higher --limit searches further back"
        ));
    }
    if has_gaps {
        note("some records of this period were dropped; an operator finds how many with --operation RecordsDropped");
    }
    if !is_enabled {
        note("the audit log is off; an operator turns it on with `holdfast audit enable`");
    } else if count == 0 {
        let folder = search.key.map_or("", |_| "; end a folder with a slash");
        note(format!("no record matches; new ones appear within about 2 s{folder}"));
    }
    Ok(())
}

/// Formats an audit record as one line: time, outcome, operation, client, address and target.
fn line(record: &AuditRecordJson) -> String {
    let outcome = match record.status {
        401 | 403 => "refused",
        499 => "aborted",
        400.. => "failed",
        _ if record.operation == "DeliveryFailed" => "failed",
        _ => "ok",
    };
    let target = match (&record.bucket, &record.key) {
        (Some(bucket), Some(key)) => Some(format!("hf://{bucket}/{key}")),
        (bucket, _) => bucket.as_ref().map(|bucket| format!("hf://{bucket}")),
    };
    let remarks = [
        record.copy_source.as_ref().map(|source| format!("from hf://{source}")),
        record.version.as_ref().map(|version| format!("version {version}")),
        record.detail.clone(),
        record.error.clone(),
    ];
    let remarks = remarks.into_iter().flatten().map(|remark| format!("({remark})"));
    let what: Vec<String> = target
        .into_iter()
        .chain(record.subject.clone())
        .chain(remarks)
        .collect();
    let (time, address) = (short_date(&record.time), record.address.as_deref().unwrap_or("-"));
    let (operation, who, what) = (&record.operation, who(record), what.join(" "));
    let line = format!("{time}  {outcome:7}  {operation:16}  {who:28}  {address:15}  {what}");
    line.trim_end_matches(' ').to_owned()
}

fn who(record: &AuditRecordJson) -> String {
    let Some(principal) = &record.principal else {
        return (record.claimed_key.as_ref()).map_or("anonymous".to_owned(), |key| format!("{key} (unproven)"));
    };
    let roles = record.roles.iter().flatten().map(|role| format!("role {role}"));
    let names: Vec<String> = record
        .user
        .clone()
        .into_iter()
        .chain(roles)
        .chain(record.session.iter().map(|name| format!("session {name}")))
        .collect();
    if names.is_empty() {
        return principal.clone();
    }
    format!("{principal} ({})", names.join(", "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    /// A client chooses its session's name, and could pass for a user by it.
    #[test]
    fn a_session_does_not_look_like_a_user() {
        for (field, expected) in [("user", "KEY (alice)"), ("session", "KEY (session alice)")] {
            let mut record = json!({"time": "", "operation": "", "status": 200, "front_end": "s3", "principal": "KEY"});
            record[field] = "alice".into();
            assert_eq!(super::who(&serde_json::from_value(record).unwrap()), expected);
        }
    }
}

//! `replication status`, and the words in which the other commands describe a replication.

use std::collections::BTreeSet;

use holdfast_client::field;
use holdfast_client::rest::RestClient;
use holdfast_client::shell_quote::quote;
use holdfast_client::types::replication::{ReplicaBucket, ReplicatedBucket};
use holdfast_s3::admin::replication_status::{FAILING_BACK, PROMOTED, PROMOTED_ADVICE, is_difference};
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::print::{Printer, note};
use holdfast_terminal::wording::{amount, grouped, rough_duration};
use jiff::Timestamp;
use serde_json::Value;

const WAITING_KEYS_SHOWN: usize = 5;

pub async fn run(rest: &RestClient, only: Option<&str>, json: bool) -> Result<(), Failure> {
    let list = rest.replication().await?;
    let is_wanted = |name: &str| only.is_none_or(|only| only == name);
    let (mut out, mut is_empty) = (Printer::new(json), true);
    for bucket in field!(list.buckets).items().filter(|it| is_wanted(&it.bucket)) {
        is_empty = false;
        out.line(headline(&bucket), || bucket.json().clone())?;
        if json {
            continue;
        }
        for line in details(&bucket).into_iter().chain(waiting_keys(rest, &bucket).await) {
            out.line(format_args!("  {line}"), || Value::Null)?;
        }
    }
    for replica in field!(list.replicas).items().filter(|it| is_wanted(&it.bucket)) {
        is_empty = false;
        out.line(replica_line(&replica), || replica.json().clone())?;
    }
    match only {
        Some(name) if is_empty => return Err(not_replicated(name)),
        None if is_empty && !json => {
            note("No bucket is replicated. `holdfast bucket set BUCKET --replicate-to REMOTE/BUCKET` starts.");
        }
        _ => {}
    }
    out.finish()
}

/// Names the first keys that wait for a failing target. Errors give `None`, because an older release cannot list them.
async fn waiting_keys(rest: &RestClient, bucket: &ReplicatedBucket) -> Option<String> {
    bucket.failure.as_ref().filter(|_| bucket.writes_waiting > 0)?;
    let ledger = rest
        .replication_end(&bucket.bucket, "")
        .await
        .ok()?
        .into_typed()
        .ledger?;
    let keys = BTreeSet::from_iter(ledger.waiting.iter().map(|write| quote(&write.key)));
    let more = if keys.len() > WAITING_KEYS_SHOWN {
        " and more"
    } else {
        ""
    };
    let shown = Vec::from_iter(keys.into_iter().take(WAITING_KEYS_SHOWN));
    (!shown.is_empty()).then(|| format!("waiting: {}{more}", shown.join(", ")))
}

pub fn not_replicated(name: &str) -> Failure {
    let advice = format!("start with `holdfast bucket set {name} --replicate-to REMOTE/BUCKET`");
    Failure::new(format!("bucket {name} is not replicated"), advice).exit(Exit::NotFound)
}

pub fn target_of(bucket: &ReplicatedBucket) -> String {
    format!("{}/{}", bucket.remote, bucket.target_bucket)
}

/// A replicated bucket's state in one line, such as `photos to offsite/photos: 4 s behind, 312 writes waiting`.
pub fn headline(bucket: &ReplicatedBucket) -> String {
    let behind = rough_duration(bucket.lag_ms.div_ceil(1_000));
    let state = match bucket.writes_waiting {
        _ if bucket.is_paused => "paused, because all its rules are disabled".to_owned(),
        0 if bucket.lag_ms > 0 => format!("{behind} behind"),
        0 if bucket.failure.is_some() => "failing".to_owned(),
        0 if bucket.last_pass.is_none() => "sending what exists".to_owned(),
        0 if !bucket.problems.is_empty() || bucket.last_pass.iter().any(|last| last.has_gaps || last.failed > 0) => {
            "incomplete".to_owned()
        }
        0 => "up to date".to_owned(),
        count => {
            let more = if bucket.has_more_waiting { "more than " } else { "" };
            format!("{behind} behind, {more}{} waiting", amount(count, "write"))
        }
    };
    format!("{} to {}: {state}", bucket.bucket, target_of(bucket))
}

/// How many keys have failed to replicate. Keys that differ although nothing is left to send do not count.
pub fn unsent_key_count(bucket: &ReplicatedBucket) -> u64 {
    let named = bucket.problems.iter().filter(|problem| !is_difference(&problem.why));
    let passes = bucket.pass.iter().chain(&bucket.last_pass);
    passes.map(|pass| pass.failed).fold(named.count() as u64, u64::max)
}

pub fn problem_lines(bucket: &ReplicatedBucket) -> impl Iterator<Item = String> {
    bucket.problems.iter().map(|problem| {
        let state = if is_difference(&problem.why) {
            "differs"
        } else {
            "is not sent"
        };
        format!("{} {state}: {}", quote(&problem.key), problem.why)
    })
}

/// The lines below a replicated bucket's headline: its failure, the progress of its pass, and its problems.
pub fn details(bucket: &ReplicatedBucket) -> Vec<String> {
    let failure = bucket.failure.iter();
    let mut lines = Vec::from_iter(failure.map(|why| match why.as_str() {
        PROMOTED => PROMOTED_ADVICE.to_owned(),
        FAILING_BACK => why.clone(),
        _ => format!("no progress, but it keeps retrying: {why}"),
    }));
    lines.extend(
        (bucket.failure.is_some() && bucket.keeps_versions == Some(true)).then(|| {
            "lifecycle rules expire no replicated key meanwhile, because the replica may have taken over".into()
        }),
    );
    lines.extend(bucket.pass.iter().map(|pass| {
        let (compared, expected) = (grouped(pass.compared), amount(pass.expected, "version"));
        format!(
            "a pass has compared {compared} of about {expected}, and sent {}",
            grouped(pass.sent)
        )
    }));
    lines.extend(problem_lines(bucket));
    if let Some(last) = &bucket.last_pass {
        let left = last.surplus.saturating_sub(last.pruned);
        lines.extend((left > 0).then(|| {
            let (left, name) = (amount(left, "version"), &bucket.bucket);
            format!("only at the target: {left}; see `holdfast replication prune {name}`")
        }));
        lines.extend((last.has_gaps).then(|| "the last pass may have missed writes, because nodes were down".into()));
    }
    lines.extend(
        (bucket.keeps_versions == Some(false))
            .then(|| "the target is not a Holdfast replica, so it gets only current objects".into()),
    );
    lines
}

pub fn replica_line(replica: &ReplicaBucket) -> String {
    let now_ms = u64::try_from(Timestamp::now().as_millisecond()).unwrap_or_default();
    let ago = |at_ms| rough_duration(now_ms.saturating_sub(at_ms) / 1_000);
    let state = match (&replica.origin, replica.last_contact_ms) {
        _ if replica.is_promoted => "promoted; it takes clients' writes, and refuses its former origin".to_owned(),
        (None, _) => "a replica that no origin has reached yet".to_owned(),
        (Some(origin), None) => format!("a replica of {origin}"),
        (Some(origin), Some(at_ms)) => format!("a replica of {origin}, last contact {} ago", ago(at_ms)),
    };
    format!("{}: {state}", replica.bucket)
}

#[cfg(test)]
mod tests {
    use holdfast_client::types::replication::ReplicationProblem;

    use super::*;

    /// While any write waited, every key that differed was reported as not sent.
    #[test]
    fn each_problem_is_named_by_its_own_kind() {
        let gone = "it is gone here, but the target still serves it; copy it back, or run `holdfast replication prune`";
        let problems = [("a", gone), ("b", "403")].map(|(key, why)| ReplicationProblem {
            key: key.into(),
            why: why.into(),
        });
        let bucket = ReplicatedBucket {
            writes_waiting: 5,
            problems: problems.into(),
            failure: Some(PROMOTED.into()),
            ..ReplicatedBucket::default()
        };
        assert_eq!(
            details(&bucket),
            [PROMOTED_ADVICE, &format!("a differs: {gone}"), "b is not sent: 403"]
        );
        assert_eq!(unsent_key_count(&bucket), 1);
    }
}

//! `why`: says whether a key may do something, and names the statement that decides.
//!
//! The server judges the request with the code for real ones. This module reads the question and prints the answer.

use std::net::IpAddr;

use clap::Args;
use holdfast_client::HfUri;
use holdfast_client::types::identity::{ALLOWS, AccessExplanation, AccessQuestion, AccessStep, DENIES};
use holdfast_s3::admin::slips::close_word;
use holdfast_s3::model::names::check_bucket_name;
use holdfast_s3::policy::{action_named, action_names, is_on_object};
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::policy_file;
use holdfast_terminal::print::{Printer, escape_control};

use crate::commands::access::key_name::KeyName;
use crate::commands::access::release::or_too_old;

/// The key id by which `holdfast why` names a request without a signature. No real key may have this id.
const ANONYMOUS: &str = "anonymous";
/// The only S3 action that names no bucket.
const LIST_BUCKETS: &str = "ListAllMyBuckets";
/// The longest name of an S3 action. Longer input is cut.
const ACTION_CHARS_MAX: usize = 64;

/// Explain why a request is allowed or refused, without making it
///
/// For example: holdfast why KEY GetObject hf://photos/cat.jpg. The exit code is 0 for both
/// verdicts, and --json has the field allowed.
#[derive(Args, Debug)]
pub struct WhyArgs {
    /// Name or id of the access key; or anonymous, for a request without a signature
    #[arg(value_name = "KEY")]
    key: KeyName,
    /// An action of a policy, such as s3:GetObject, PutObject or ListBucket; or an operation, such as HeadObject
    action: String,
    /// The object or the bucket, as an address or an ARN. For a listing, the key is its prefix
    #[arg(value_name = "hf://BUCKET[/KEY]")]
    target: Option<HfUri>,
    /// The request names this version of the object
    #[arg(long, value_name = "ID", requires = "target")]
    version_id: Option<String>,
    /// The request comes from this IP address
    #[arg(long, value_name = "ADDRESS")]
    from: Option<IpAddr>,
    /// The request comes over TLS
    #[arg(long)]
    tls: bool,
    #[command(flatten)]
    rest: RestArgs,
}

pub async fn run(args: WhyArgs, json: bool) -> Result<(), Failure> {
    let action = action_in(&args.action)?;
    check_target(action, args.target.as_ref())?;
    let (rest, mut question) = (args.rest.client()?, AccessQuestion::default());
    if args.key.as_str() != ANONYMOUS {
        question.access_key_id = Some(args.key.id(&rest).await?);
    }
    question.action = format!("s3:{action}");
    question.bucket = args.target.as_ref().map(|uri| uri.bucket.clone());
    question.key = args
        .target
        .as_ref()
        .map(|uri| uri.key.clone())
        .filter(|key| !key.is_empty());
    question.version.clone_from(&args.version_id);
    question.address = args.from.map(|address| address.to_string());
    question.tls = args.tls;
    let answer = rest.explain(&question).await.map_err(or_too_old)?;
    let target = args.target.map(|uri| format!(" on {uri}")).unwrap_or_default();
    let request = format!("s3:{action}{target} by {}", args.key.as_str());
    let mut out = Printer::new(json);
    out.lines(in_words(&answer, &request), || answer.json().clone())?;
    out.finish()
}

fn action_in(text: &str) -> Result<&'static str, Failure> {
    let lower: String = text.trim().to_lowercase().chars().take(ACTION_CHARS_MAX).collect();
    let name = lower.strip_prefix("s3:").unwrap_or(&lower);
    action_named(name).ok_or_else(|| {
        let advice = match close_word(name, action_names()) {
            Some(nearest) => format!("did you mean {nearest}?"),
            None => "name one action, such as GetObject, PutObject, DeleteObject or ListBucket".to_owned(),
        };
        Failure::usage(format!("there is no action {text:.ACTION_CHARS_MAX$}"), advice)
    })
}

fn check_target(action: &str, target: Option<&HfUri>) -> Result<(), Failure> {
    if let Some(uri) = target.filter(|uri| check_bucket_name(&uri.bucket).is_err()) {
        let what = format!("no bucket can have the name {:.80}", uri.bucket);
        return Err(Failure::usage(
            what,
            "write hf://BUCKET/KEY, or the ARN from the refusal",
        ));
    }
    if is_on_object(action) && target.is_none_or(|uri| uri.key.is_empty()) {
        let what = format!("{action} is an action on an object");
        return Err(Failure::usage(what, "name one as hf://BUCKET/KEY; it need not exist"));
    }
    if target.is_none() && action != LIST_BUCKETS {
        let what = format!("{action} is an action on a bucket");
        return Err(Failure::usage(what, "name one as hf://BUCKET"));
    }
    Ok(())
}

/// Formats an explanation for a terminal: the verdict, the deciding statement, the other policies, and the next step.
fn in_words(explanation: &AccessExplanation, request: &str) -> String {
    let verdict = if explanation.allowed { "ALLOWED" } else { "REFUSED" };
    let mut lines = vec![format!("{verdict}: {request}"), explanation.summary.clone()];
    let is_decided = explanation.steps.iter().any(|step| step.decides);
    let others = if is_decided { "Also checked:" } else { "Checked:" };
    for (decides, heading) in [(true, "Decided by:"), (false, others)] {
        let mut steps = explanation
            .steps
            .iter()
            .filter(|step| step.decides == decides)
            .peekable();
        if steps.peek().is_some() {
            lines.extend([String::new(), heading.to_owned()]);
        }
        for step in steps {
            lines.push(briefly(step));
            if let Some(statement) = step.statement.as_deref().filter(|_| decides) {
                lines.extend(
                    policy_file::indented(statement)
                        .lines()
                        .map(|line| format!("    {line}")),
                );
            }
        }
    }
    if let Some(advice) = &explanation.what_to_do {
        lines.extend([String::new(), format!("What to do: {advice}")]);
    }
    let escaped: Vec<_> = lines.iter().map(|line| escape_control(line)).collect();
    escaped.join("\n")
}

fn briefly(step: &AccessStep) -> String {
    let outcome = match step.outcome.as_str() {
        ALLOWS => "allows",
        DENIES => "denies",
        _ => "no match",
    };
    let note = step.note.as_ref().map(|note| format!(": {note}")).unwrap_or_default();
    format!("  {outcome:8}  {}{note}", step.source)
}

#[cfg(test)]
mod tests {
    use holdfast_client::rest::RestAnswer;
    use serde_json::json;

    use super::*;

    #[test]
    fn an_action_may_have_any_case_a_prefix_or_the_name_of_an_operation() {
        for text in ["s3:GetObject", "GetObject", "S3:GETOBJECT", " getobject", "HeadObject"] {
            assert_eq!(action_in(text), Ok("GetObject"), "{text}");
        }
        assert_eq!(action_in("GetObjectAttributes"), Ok("GetObject"));
        assert_eq!(action_in("PutBucketCors"), Ok("PutBucketCORS"));
        assert_eq!(action_in("listobjectsv2"), Ok("ListBucket"));
    }

    #[test]
    fn a_misspelled_action_gets_the_nearest_one() {
        let advice = |text: &str| action_in(text).expect_err("unknown").advice;
        assert_eq!(advice("s3:GetObjcet"), "did you mean GetObject?");
        for text in ["", "s3:*", "read", &"ü".repeat(100_000)] {
            assert!(advice(text).starts_with("name one action"), "{text:.20}");
        }
    }

    #[test]
    fn an_action_needs_its_kind_of_target() {
        let (bucket, object) = (HfUri::new("photos", ""), HfUri::new("photos", "a"));
        let targets = [None, Some(&bucket), Some(&object)];
        let accepted = |action| targets.map(|target| check_target(action, target).is_ok());
        assert_eq!(accepted("GetObject"), [false, false, true]);
        assert_eq!(accepted("ListBucket"), [false, true, true]);
        assert_eq!(accepted(LIST_BUCKETS), [true; 3]);
    }

    #[test]
    fn the_verdict_comes_first_then_the_deciding_statement_and_no_name_adds_a_line() {
        let answer = json!({
            "status": "success", "allowed": false, "summary": "A policy denies it.", "what_to_do": "detach it",
            "steps": [
                { "source": "the policy all", "outcome": "allows", "decides": false, "statement": "{}" },
                { "source": "the policy none", "outcome": "denies", "decides": true, "statement": r#"{"Effect":"Deny"}"# },
                { "source": "the bucket", "outcome": "silent", "decides": false, "note": "it has no policy" },
            ],
        });
        let answer = RestAnswer::<AccessExplanation>::from_json(answer).expect("readable");
        let expected = [
            "REFUSED: a\\x0aALLOWED",
            "A policy denies it.",
            "",
            "Decided by:",
            "  denies    the policy none",
            "    {",
            "      \"Effect\": \"Deny\"",
            "    }",
            "",
            "Also checked:",
            "  allows    the policy all",
            "  no match  the bucket: it has no policy",
            "",
            "What to do: detach it",
        ];
        assert_eq!(in_words(&answer, "a\nALLOWED"), expected.join("\n"));
    }
}

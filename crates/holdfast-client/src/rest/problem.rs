//! Explains answers of the REST port that are not a success.

use holdfast_s3::error::ErrorReason;
use reqwest::Response;
use serde_json::Value;

use crate::error::{Changes, Error, ErrorKind};
use crate::rest::lenient;
use crate::s3::response::policy_advice;
use crate::types::status::ProblemJson;

/// Reads the problem document of an error response. All its fields are empty if the response is not from a node.
pub async fn read_problem(response: Response) -> ProblemJson {
    let body = response.bytes().await.unwrap_or_default();
    problem_in(&serde_json::from_slice(&body).unwrap_or_default())
}

/// Reads a problem document from JSON. If fields have other types, such as a proxy's numeric `status`, only the message
/// is kept.
pub(super) fn problem_in(answer: &Value) -> ProblemJson {
    lenient::from_json(answer).unwrap_or_else(|_| ProblemJson {
        message: answer["message"].as_str().unwrap_or_default().to_owned(),
        ..ProblemJson::default()
    })
}

/// Builds the error for a refused request. The node's own advice is used, unless there is none (as from a
/// proxy) or it names REST routes instead of commands.
pub(super) fn error_of(
    status: u16,
    problem: &ProblemJson,
    reason: Option<ErrorReason>,
    route: &str,
    writes: bool,
) -> Error {
    let message = match problem.message.as_str() {
        "" => format!("{route}: status {status}"),
        message => message.to_owned(),
    };
    let may_have_happened = writes && status >= 500 && problem.state_changed != Some(false);
    let (own_advice, kind) = match status {
        401 | 403 => (
            policy_advice(reason).unwrap_or("check HOLDFAST_ADMIN_TOKEN"),
            ErrorKind::Denied,
        ),
        404 => (
            "check the name; `holdfast ls` lists buckets, and `holdfast key list` lists keys",
            ErrorKind::NotFound,
        ),
        503 => (
            "check with `holdfast cluster status` which nodes are down, and try again",
            ErrorKind::Unavailable,
        ),
        _ => ("see the node's log", ErrorKind::Failed),
    };
    let (code, advice) = (problem.error.as_ref(), problem.what_to_do.as_ref());
    let is_about_rest = match code {
        "unauthorized" | "denied" => reason != Some(ErrorReason::GatewayWithoutToken),
        _ => reason == Some(ErrorReason::AdviceNamesRoute),
    };
    let advice = if advice.is_empty() || is_about_rest {
        own_advice
    } else {
        advice
    };
    let changes = if may_have_happened {
        Changes::Unknown
    } else {
        Changes::None
    };
    Error::new(message, advice).kind(kind).changes(changes).with_code(code)
}

/// Returns an error if the response came from the S3 port instead of the REST port.
pub(super) fn wrong_port(response: &Response) -> Option<Error> {
    response.headers().contains_key("x-amz-request-id").then(|| {
        Error::new(
            format!("{} is the port for S3, not for REST", response.url().authority()),
            "set --rest-endpoint or HOLDFAST_REST_ENDPOINT to the REST port of a node (9001, not the S3 port)",
        )
    })
}

pub(super) fn unreadable(why: &str) -> Error {
    Error::new(
        format!("the answer cannot be read: {why}"),
        "check that the endpoint is the REST port of a Holdfast node (9001, not the S3 port)",
    )
    .changes(Changes::Unknown)
}

#[cfg(test)]
mod tests {
    use http::HeaderMap;

    use super::*;
    use crate::server_messages::reason_of_problem;

    #[test]
    fn the_message_of_a_proxy_is_kept() {
        let answer = serde_json::json!({ "status": 502, "message": "no upstream" });
        assert_eq!(
            error_of(502, &problem_in(&answer), None, "keys", false).message,
            "no upstream"
        );
    }

    #[test]
    fn the_reason_decides_whose_advice_is_shown() {
        for (status, code, reason, is_shown) in [
            (404, "no_such_object", Some(ErrorReason::Deleted), true),
            (404, "no_such_object", Some(ErrorReason::AdviceNamesRoute), false),
            (403, "denied", Some(ErrorReason::GatewayWithoutToken), true),
            (403, "denied", None, false),
        ] {
            let problem = ProblemJson {
                error: code.into(),
                what_to_do: "any words".into(),
                ..ProblemJson::default()
            };
            let advice = error_of(status, &problem, reason, "keys", false).advice;
            assert_eq!(advice == "any words", is_shown, "{reason:?}");
        }
    }

    #[test]
    fn what_the_node_says_is_what_the_user_reads() {
        let answer = |error: &str, message: &str, what_to_do: &str| {
            serde_json::json!({
                "status": "failure", "error": error, "message": message, "what_to_do": what_to_do, "state_changed": false
            })
        };
        let shown = |status, answer: &Value| {
            let problem = problem_in(answer);
            let reason = reason_of_problem(&HeaderMap::new(), &problem);
            let failure = error_of(status, &problem, reason, "keys", true);
            (failure.message, failure.advice, failure.kind, failure.changes)
        };
        assert_eq!(
            shown(503, &answer("clock_refused", "the clocks differ", "set the clocks")),
            (
                "the clocks differ".to_owned(),
                "set the clocks".to_owned(),
                ErrorKind::Unavailable,
                Changes::None
            )
        );
        let (what, advice, exit, _) = shown(409, &answer("root_key", "it stays", "it is set in the configuration"));
        assert_eq!(
            (what.as_str(), advice.as_str(), exit),
            ("it stays", "it is set in the configuration", ErrorKind::Failed)
        );
        // Advice about REST is replaced by advice about commands.
        let (_, advice, ..) = shown(
            503,
            &answer("unavailable", "too few", "see GET /v1/cluster, and try again"),
        );
        assert!(advice.contains("holdfast cluster status"), "{advice}");
        let (what, advice, ..) = shown(403, &answer("denied", "this is not the admin token", "check the token"));
        assert_eq!(
            (what.as_str(), advice.as_str()),
            ("this is not the admin token", "check HOLDFAST_ADMIN_TOKEN")
        );
        // Not an answer of a node.
        let (what, advice, exit, state) = shown(502, &Value::Null);
        assert_eq!(
            (what.as_str(), advice.as_str(), exit, state),
            (
                "keys: status 502",
                "see the node's log",
                ErrorKind::Failed,
                Changes::Unknown
            )
        );
    }
}

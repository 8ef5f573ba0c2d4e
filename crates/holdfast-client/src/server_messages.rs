//! Finds the [`ErrorReason`] of a server's answer. Servers of 0.3.0 and older name it only in the words of their message.

use holdfast_s3::encoding::headers::value;
use holdfast_s3::error::{ErrorReason, REASON_HEADER};
use http::HeaderMap;

use crate::types::status::ProblemJson;

pub fn reason_of(headers: &HeaderMap, message: &str) -> Option<ErrorReason> {
    match value(headers, REASON_HEADER) {
        Some(name) => ErrorReason::parse(&name),
        None => reason_of_older_server(message),
    }
}

/// Like [`reason_of`], for REST, where older servers name two reasons only in their advice.
pub fn reason_of_problem(headers: &HeaderMap, problem: &ProblemJson) -> Option<ErrorReason> {
    let advice = &problem.what_to_do;
    let of_older_server = match problem.error.as_ref() {
        _ if headers.contains_key(REASON_HEADER) => None,
        "unauthorized" | "denied" => advice
            .contains("--admin-token")
            .then_some(ErrorReason::GatewayWithoutToken),
        _ => advice.contains("/v1/").then_some(ErrorReason::AdviceNamesRoute),
    };
    of_older_server.or_else(|| reason_of(headers, &problem.message))
}

/// Infers the reason from the message of a server of release 0.3.0 or older, which never sends the reason header. Only
/// the fixed wording of those releases belongs here: a new cause needs a new `ErrorReason`.
fn reason_of_older_server(message: &str) -> Option<ErrorReason> {
    if message.starts_with("the signature is invalid") || message.starts_with("the request is not signed as it must be")
    {
        return Some(ErrorReason::Unverified);
    }
    if message.starts_with("only the admin token and the root key")
        || message.starts_with("an access key with a policy")
    {
        return Some(ErrorReason::NotOperator);
    }
    if message == "Invalid version id specified" {
        return Some(ErrorReason::InvalidVersion);
    }
    // The order of the phrases matters: a write that a change of object lock has stopped is `Unchanged`, and not
    // `Locked`.
    let phrases = [
        (" may not s3:listbucket ", ErrorReason::ListDenied),
        (" may not s3:", ErrorReason::ActionDenied),
        ("the root key may delete it", ErrorReason::BucketProtected),
        ("blockpublicpolicy", ErrorReason::PublicPolicyBlocked),
        ("nothing was changed", ErrorReason::Unchanged),
        ("object lock", ErrorReason::Locked),
    ];
    let message = message.to_ascii_lowercase();
    let found = phrases.into_iter().find(|(phrase, _)| message.contains(phrase));
    found.map(|(_, reason)| reason)
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn the_words_count_only_without_the_header() {
        for (message, reason) in [
            (
                "Access Denied: bob may not s3:ListBucket on arn:aws:s3:::b.",
                ErrorReason::ListDenied,
            ),
            (
                "bob may not s3:ListBucketVersions on arn:aws:s3:::b",
                ErrorReason::ActionDenied,
            ),
            (
                "Nothing was changed: this node is shutting down.",
                ErrorReason::Unchanged,
            ),
            (
                "Its object lock has just changed; nothing was changed.",
                ErrorReason::Unchanged,
            ),
            ("the signature is invalid: it differs", ErrorReason::Unverified),
            (
                "only the admin token and the root key may do this",
                ErrorReason::NotOperator,
            ),
            (
                "an access key with a policy or a user may use only buckets and objects",
                ErrorReason::NotOperator,
            ),
        ] {
            let mut headers = HeaderMap::new();
            assert_eq!(reason_of(&headers, message), Some(reason), "{message}");
            headers.insert(REASON_HEADER, HeaderValue::from_static(reason.name()));
            assert_eq!(reason_of(&headers, "Any words."), Some(reason));
            headers.insert(REASON_HEADER, HeaderValue::from_static("of-a-later-release"));
            assert_eq!(reason_of(&headers, message), None, "{message}");
        }
    }
}

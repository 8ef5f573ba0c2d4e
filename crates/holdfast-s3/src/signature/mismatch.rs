//! The error for a signature that does not match: it helps to find what a proxy has changed.
//!
//! **Invariant.** The error repeats no secret. A web page can list any header as signed, also one that
//! its browser or a proxy adds and that the page cannot read, such as a cookie. So values are shown
//! only for headers that are known to be harmless.

use crate::encoding::name_list::lists;
use crate::error::ErrorCode::SignatureDoesNotMatch;
use crate::error::{S3Error, holds_secret};

/// The advice for a client that does not send `x-amz-content-sha256`, such as curl 7.
pub(super) const ADD_PAYLOAD_HEADER: &str = "With curl, add -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD'.";

/// The headers whose values a signature error may show: those that S3 clients usually sign.
const SHOWN_HEADERS: &str = "accept accept-encoding amz-sdk-* cache-control content-* date expect expires host if-* \
    range transfer-encoding user-agent x-amz-*";
const HIDDEN: &str = "(hidden)";

/// The mismatch error for a string to sign that holds no more than the client has sent on purpose: a form's policy, the
/// hashes of a chunk, or SigV2's string with its `x-amz-` headers.
pub(super) fn of_text(string_to_sign: &str, provided: &str) -> S3Error {
    let lines = string_to_sign.split('\n').map(|line| hide(line, ':', holds_secret));
    error("")
        .with("StringToSign", lines.collect::<Vec<_>>().join("\n"))
        .with("SignatureProvided", provided)
}

/// The mismatch error for the head of a SigV4 request. `is_under_prefix` means that a proxy reports having cut off a
/// sub-path.
pub(super) fn of_head(canonical_request: &str, string_to_sign: &str, provided: &str, is_under_prefix: bool) -> S3Error {
    // In a canonical request, the headers follow the lines of method, path and query, and end at an empty line.
    let mut lines: Vec<String> = canonical_request.split('\n').map(str::to_owned).collect();
    let header_lines = lines.iter().skip(3).take_while(|line| !line.is_empty());
    let headers: Vec<(&str, &str)> = header_lines.filter_map(|line| line.split_once(':')).collect();
    let mut error = error(&likely_cause(&headers, is_under_prefix));

    let is_hidden = |name: &str| holds_secret(name) || !lists(SHOWN_HEADERS, name, "");
    // Hides values in all remaining lines, not only up to the empty one: the client lists the header names, and a line
    // break in one would end the headers early.
    for line in lines.iter_mut().skip(3) {
        *line = hide(line, ':', is_hidden);
    }
    if let Some(query) = lines.get_mut(2) {
        let pairs: Vec<_> = query.split('&').map(|pair| hide(pair, '=', holds_secret)).collect();
        *query = pairs.join("&");
    }
    let shown = lines.join("\n");
    // Shows the string to sign only if nothing was hidden, because it has a hash of the hidden values, against which
    // guesses could be tested.
    if shown == canonical_request {
        error = error.with("StringToSign", string_to_sign);
    }
    error
        .with("SignatureProvided", provided)
        .with("CanonicalRequest", shown)
}

/// A sentence on how a proxy has probably changed the request. It goes into the error's message, because SDKs show only
/// that and not the other elements.
fn likely_cause(headers: &[(&str, &str)], is_under_prefix: bool) -> String {
    if is_under_prefix {
        return " A proxy serves this store under a sub-path (X-Forwarded-Prefix). That cannot work, because the path \
                is signed: give the store a host name or a port of its own."
            .to_owned();
    }
    if let Some((name, _)) = headers.iter().find(|(_, value)| value.is_empty()) {
        return format!(" The signed header {name:.64} did not arrive: a proxy must pass it on unchanged.");
    }
    let value_of = |wanted| headers.iter().find(|(name, _)| *name == wanted).map(|found| found.1);
    let host = value_of("host").unwrap_or_default();
    let mut cause = format!(
        " The request arrived for the host {host:.300}: if you sent it to another name or port, a proxy has changed \
         the signed header Host."
    );
    // Mentions a signed `accept-encoding` other than `identity`: Go's SDK signs that value, and proxies that compress
    // replace it.
    if let Some(encoding) = value_of("accept-encoding").filter(|encoding| *encoding != "identity") {
        cause += &format!(" The signed header accept-encoding arrived as {encoding:.64}.");
    }
    cause
}

/// Hides the value of `name:value` or `name=value`, if `is_hidden` selects the name.
fn hide(pair: &str, separator: char, is_hidden: impl Fn(&str) -> bool) -> String {
    match pair.split_once(separator) {
        Some((name, value)) if !value.is_empty() && is_hidden(name) => format!("{name}{separator}{HIDDEN}"),
        _ => pair.to_owned(),
    }
}

fn error(cause: &str) -> S3Error {
    SignatureDoesNotMatch.because(format!(
        "The request signature we calculated does not match the signature you provided. Check your key and signing \
         method.{cause}"
    ))
}

#[cfg(test)]
mod tests {
    use super::of_head;

    #[test]
    fn a_cookie_stays_hidden_whatever_names_are_listed_before_it() {
        for name in ["accept", "", "\n", "a\n\nb"] {
            let request = format!("GET\n/b/k\n\n{name}:\ncookie:session=1234\nhost:h\n\n{name};cookie;host\nPAYLOAD");
            let error = format!("{:?}", of_head(&request, "digest", "00", false));
            assert!(error.contains("cookie:(hidden)") && error.contains("host:h"), "{error}");
            assert!(!error.contains("1234") && !error.contains("digest"), "{error}");
        }
    }
}

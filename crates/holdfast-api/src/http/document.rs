//! Reads the small JSON document in the body of a request.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use holdfast_s3::encoding::json::check_names;
use serde::de::IgnoredAny;

use crate::problem::{ApiResult, Problem};

/// Largest JSON document accepted.
const DOCUMENT_BYTES_MAX: usize = 64 * 1024;

/// Timeout for receiving a JSON document. A request is authorized only when it begins, so a thief could otherwise send
/// one byte by byte, and create a key or a role weeks after the stolen secret was replaced.
const DOCUMENT_WITHIN: Duration = Duration::from_secs(60);

/// Parses a small JSON document. An empty body and `null` give the default.
pub(crate) async fn document<T: serde::de::DeserializeOwned + Default>(body: Body) -> ApiResult<T> {
    large_document(body, DOCUMENT_BYTES_MAX).await
}

/// Like [`document`], with another limit. Only operators may send larger documents, because no budget covers them.
pub(crate) async fn large_document<T: serde::de::DeserializeOwned + Default>(
    body: Body,
    bytes_max: usize,
) -> ApiResult<T> {
    let Some(bytes) = receive(body, bytes_max).await? else {
        return Ok(T::default());
    };
    let parse = |json: &[u8]| serde_json::from_slice::<Option<T>>(json);
    // Numbers are rewritten only if parsing fails, because some fields are stored as they were sent.
    let parsed = parse(&bytes).or_else(|error| match std::str::from_utf8(&bytes) {
        Ok(json) if error.is_data() => parse(with_plain_integers(json).as_bytes()),
        _ => Err(error),
    });
    let parsed = parsed.map_err(|error| invalid(&error))?;
    check_names(&String::from_utf8_lossy(&bytes)).map_err(|error| invalid(&error))?;
    Ok(parsed.unwrap_or_default())
}

/// Writes `5.0` and `5e9` as integers. The OpenAPI document allows them, because JSON Schema takes every number without
/// a fractional part for an integer, but serde refuses them. This works on the text, because an `f64` would round.
fn with_plain_integers(mut json: &str) -> String {
    let mut plain = String::with_capacity(json.len());
    while let Some(at) = json.find(|one: char| one == '"' || one.is_ascii_digit()) {
        let mut values = serde_json::Deserializer::from_str(&json[at..]).into_iter::<IgnoredAny>();
        let Some(Ok(_)) = values.next() else { break };
        let end = at + values.byte_offset();
        plain.push_str(&json[..at]);
        match whole_number(&json[at..end]) {
            Some(number) => plain.push_str(&number.to_string()),
            None => plain.push_str(&json[at..end]),
        }
        json = &json[end..];
    }
    plain.push_str(json);
    plain
}

/// Parses a JSON number as an integer. `None` for a string, a fraction, a negative exponent, or an overflow.
fn whole_number(value: &str) -> Option<u64> {
    let (mantissa, exponent) = value.split_once(['e', 'E']).unwrap_or((value, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let fraction = fraction.trim_end_matches('0');
    let exponent: u32 = exponent.parse().ok()?;
    let zeros = exponent.checked_sub(u32::try_from(fraction.len()).ok()?)?;
    let digits: u64 = format!("{whole}{fraction}").parse().ok()?;
    digits.checked_mul(10_u64.checked_pow(zeros)?)
}

fn invalid(error: &dyn std::fmt::Display) -> Problem {
    Problem::bad_request(format!("the body is not valid: {error}"), "see docs/reference/rest.md")
}

/// Receives the body, and returns `None` if it is empty. The function is not generic, so that it is
/// compiled once for all types of documents.
async fn receive(body: Body, bytes_max: usize) -> ApiResult<Option<Bytes>> {
    let bytes = tokio::time::timeout(DOCUMENT_WITHIN, axum::body::to_bytes(body, bytes_max)).await;
    let late = |_| Problem::bad_request("the body did not arrive within a minute", "send it again");
    let bytes = bytes.map_err(late)?.map_err(|error| {
        Problem::bad_request(
            format!(
                "the body did not arrive completely, or is larger than {} KiB: {error}",
                bytes_max / 1024
            ),
            "send a small JSON document",
        )
    })?;
    if bytes.iter().all(u8::is_ascii_whitespace) {
        return Ok(None);
    }
    // Rejects an array, which serde would accept with the values in the order of the fields.
    if bytes.trim_ascii_start().starts_with(b"[") {
        return Err(Problem::bad_request(
            "the body is a JSON array, but must be an object",
            "see docs/reference/rest.md",
        ));
    }
    Ok(Some(bytes))
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::{DOCUMENT_WITHIN, document};

    #[derive(Default, serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct NewSettings {
        #[serde(rename = "n")]
        _n: Option<u8>,
    }

    #[tokio::test(start_paused = true)]
    async fn a_document_cannot_be_held_back() {
        let late = futures_util::stream::once(async {
            tokio::time::sleep(2 * DOCUMENT_WITHIN).await;
            std::io::Result::Ok("{}")
        });
        let refused = document::<NewSettings>(Body::from_stream(late)).await.err();
        assert!(refused.is_some_and(|problem| problem.message.contains("within a minute")));
    }

    #[tokio::test]
    async fn a_document_must_be_an_object_or_empty() {
        for text in ["", " \n", "null", "{}", "{\"n\": 1}"] {
            assert!(document::<NewSettings>(Body::from(text)).await.is_ok(), "{text}");
        }
        for text in ["[]", " [\"photos\"]", "1", "{\"m\": 1}", "{"] {
            assert!(document::<NewSettings>(Body::from(text)).await.is_err(), "{text}");
        }
    }

    /// Python writes a computed count as `31124.0`. That got 400, although the OpenAPI document allows it.
    #[tokio::test]
    async fn an_integer_may_have_a_point_or_an_exponent() {
        type Counts = std::collections::BTreeMap<String, u64>;
        let read = |number: &str| document::<Counts>(Body::from(format!(r#"{{"\"1.0": {number}}}"#)));
        for (text, number) in [
            ("31124.0", 31_124),
            ("0.00", 0),
            ("1.5E+3", 1_500),
            ("18446744073709551615.0", u64::MAX),
        ] {
            let expected = Counts::from([("\"1.0".to_owned(), number)]);
            assert_eq!(read(text).await.ok(), Some(expected), "{text}");
        }
        for text in ["1.5", "-1.0", "1e-1", "2e19", "01.0", "1.", "\"1.0\""] {
            assert!(read(text).await.is_err(), "{text}");
        }
    }
}

//! Deadlines that clients set with `grpc-timeout`. They cover the request, the operation and the
//! whole response.
//!
//! A write that was under way when its deadline passed may still take effect. The status says that
//! the outcome is unknown.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use http_body::{Body, Frame, SizeHint};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::Status;

use crate::problem::{ApiResult, Problem};

const HEADER: &str = "grpc-timeout";

/// The deadline of a gRPC call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Deadline {
    pub(super) at: Instant,
}

impl Deadline {
    /// Reads a call's deadline from `grpc-timeout`. `None` without that header, or if the time overflows the clock.
    pub(super) fn of(headers: &HeaderMap) -> ApiResult<Option<Self>> {
        let Some(value) = headers.get(HEADER) else {
            return Ok(None);
        };
        let time = value.to_str().ok().and_then(parse).ok_or_else(|| {
            Problem::bad_request(
                "grpc-timeout is malformed",
                "send up to eight digits and one of H, M, S, m, u, n",
            )
        })?;
        Ok(Instant::now().checked_add(time).map(|at| Self { at }))
    }
}

/// Parses `TimeoutValue TimeoutUnit` of the specification "gRPC over HTTP2".
fn parse(text: &str) -> Option<Duration> {
    let unit_at = text.len().checked_sub(1)?;
    let (digits, unit) = text.split_at_checked(unit_at)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let value: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(value * 3600),
        "M" => Duration::from_secs(value * 60),
        "S" => Duration::from_secs(value),
        "m" => Duration::from_millis(value),
        "u" => Duration::from_micros(value),
        "n" => Duration::from_nanos(value),
        _ => return None,
    })
}

/// The status of a call that missed its deadline.
pub(super) fn passed(writes: bool) -> Status {
    let advice = if writes {
        "try again with the same request id, so that the write is applied once"
    } else {
        "try again with a longer deadline"
    };
    let problem = Problem::new(
        StatusCode::GATEWAY_TIMEOUT,
        "deadline_passed",
        "the deadline of the call has passed",
        advice,
    );
    Status::from(if writes { problem.with_unknown_state() } else { problem })
}

/// A response that ends with an error status at its deadline.
pub(super) struct DeadlineBody<B> {
    /// The response body, or `None` once the deadline has passed.
    body: Option<B>,
    timer: Pin<Box<Sleep>>,
}

impl<B> DeadlineBody<B> {
    pub(super) fn new(body: B, deadline: Deadline) -> Self {
        Self {
            body: Some(body),
            timer: Box::pin(sleep_until(deadline.at)),
        }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for DeadlineBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = self.get_mut();
        let Some(body) = &mut this.body else {
            return Poll::Ready(None);
        };
        if let Poll::Ready(frame) = Pin::new(body).poll_frame(cx) {
            return Poll::Ready(frame);
        }
        std::task::ready!(this.timer.as_mut().poll(cx));
        this.body = None;
        let mut trailers = HeaderMap::new();
        // The status is that of a read, because a write has sent its single message by now. Its texts are valid header
        // values, so adding them cannot fail.
        let _ = passed(false).add_header(&mut trailers);
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use futures_util::stream;
    use http::HeaderMap;
    use http_body::Frame;
    use http_body_util::{BodyExt, StreamBody};
    use tokio::time::Instant;

    use super::{Deadline, DeadlineBody, parse};

    #[test]
    fn timeouts_are_read_as_the_protocol_writes_them() {
        assert_eq!(parse("1H"), Some(Duration::from_secs(3600)));
        assert_eq!(parse("2M"), Some(Duration::from_secs(120)));
        assert_eq!(parse("00000003S"), Some(Duration::from_secs(3)));
        assert_eq!(parse("250m"), Some(Duration::from_millis(250)));
        assert_eq!(parse("7u"), Some(Duration::from_micros(7)));
        assert_eq!(parse("99999999n"), Some(Duration::from_nanos(99_999_999)));
        for text in ["", "S", "123456789S", "1", "1s", "-1S", "+1S", "1 S", "1ü"] {
            assert_eq!(parse(text), None, "{text}");
        }
        let mut headers = HeaderMap::new();
        assert_eq!(Deadline::of(&headers).unwrap(), None);
        headers.insert("grpc-timeout", "soon".parse().unwrap());
        assert!(Deadline::of(&headers).is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_ends_at_its_deadline_with_a_status() {
        let pieces = stream::unfold(0_u64, |number| async move {
            tokio::time::sleep(Duration::from_millis(400)).await;
            Some((
                Ok::<_, std::io::Error>(Frame::data(Bytes::from_static(b"x"))),
                number + 1,
            ))
        });
        let at = Instant::now() + Duration::from_secs(1);
        let mut body = DeadlineBody::new(StreamBody::new(Box::pin(pieces)), Deadline { at });
        for _ in 0..2 {
            assert!(body.frame().await.unwrap().unwrap().is_data());
        }
        let last = body.frame().await.unwrap().unwrap();
        assert_eq!(last.trailers_ref().unwrap()["grpc-status"], "4");
        assert_eq!(Instant::now(), at);
        assert!(body.frame().await.is_none());
    }
}

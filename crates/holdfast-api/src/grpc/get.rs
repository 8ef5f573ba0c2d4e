//! Reads one object as a stream: a header, then the bytes.
//!
//! The first bytes are read before the header is sent, so most failures are plain errors. A failure
//! after that ends the stream with an error status.

use std::ops::Range;

use bytes::Bytes;
use futures_core::stream::BoxStream;
use futures_util::{StreamExt, stream};
use holdfast_objects::access::{self, Caller, WantedAction};
use holdfast_objects::backend::Backend;
use holdfast_objects::operations::{ChosenSibling, ObjectRef, ResponseBody};
use holdfast_proto::v1;
use holdfast_proto::v1::get_object_response::Part;
use http::StatusCode;
use http_body_util::BodyDataStream;
use tonic::Status;

use super::status::{insert, status_of};
use super::{copies, messages};
use crate::problem::{ApiResult, Problem};
use crate::validation::object::{sibling_of, validate_key, version_of};

/// Most bytes in one message. Larger messages only take more memory, and clients accept 4 MiB by
/// default.
const PIECE_BYTES_MAX: usize = 256 * 1024;

type Parts = BoxStream<'static, Result<v1::GetObjectResponse, Status>>;

pub(super) async fn get(backend: &Backend, caller: &Caller, request: v1::GetObjectRequest) -> Result<Parts, Status> {
    validate_key(&request.key)?;
    let sibling = sibling_of(request.sibling.as_deref())?;
    let version = version_of(request.version_id.as_deref())?;
    let wanted = WantedAction::get(&request.key).at(version.as_ref());
    let opened = access::open_object(backend, caller, &request.bucket, wanted)
        .await
        .map_err(status_of)?;
    let object = ObjectRef::of(&opened).with_caller(caller);
    let (got, chosen) = object
        .get_sibling(sibling, copies(request.r)?, true)
        .await
        .map_err(status_of)?;
    let found = messages::found(object, &got);
    let chosen = match chosen {
        ChosenSibling::Found(chosen) => chosen,
        ChosenSibling::Siblings => return Ok(choices(found)),
        // The error carries the context, so that a put with it is not concurrent with the key's deletion.
        ChosenSibling::Missing => return Err(with_context(object.absence(&got.record).into(), &found.context)),
    };
    let range = cut(&request, chosen.sibling.content.size)?;
    let header = v1::ObjectHeader {
        found: Some(found),
        version: Some(messages::version(&chosen.sibling)),
        offset: range.start,
        length: range.end - range.start,
    };
    Ok(first(header)
        .chain(pieces(object.read(&chosen, range).await.map_err(status_of)?))
        .boxed())
}

fn first(header: v1::ObjectHeader) -> stream::Iter<std::array::IntoIter<Result<v1::GetObjectResponse, Status>, 1>> {
    stream::iter([Ok(v1::GetObjectResponse {
        part: Some(Part::Header(header)),
    })])
}

/// Streams the header with all siblings, then an error. Without the error, a client that ignores the header
/// would take the empty body for the object.
fn choices(found: v1::Found) -> Parts {
    let problem = Problem::new(
        StatusCode::CONFLICT,
        "siblings",
        "the key has concurrent versions",
        "read each with its dot in `sibling`, then write the resolved value with the context",
    );
    let status = with_context(problem, &found.context);
    let header = v1::ObjectHeader {
        found: Some(found),
        version: None,
        offset: 0,
        length: 0,
    };
    first(header).chain(stream::iter([Err(status)])).boxed()
}

fn with_context(problem: Problem, token: &str) -> Status {
    let mut status = Status::from(problem);
    insert(status.metadata_mut(), "holdfast-context", token);
    status
}

/// The byte range that the request selects from a body of `size` bytes.
fn cut(request: &v1::GetObjectRequest, size: u64) -> ApiResult<Range<u64>> {
    if let Some(last) = request.last {
        if request.offset != 0 || request.length.is_some() {
            return Err(Problem::bad_request(
                "`last` is combined with `offset` or `length`",
                "set either `last`, or `offset` and `length`",
            ));
        }
        return Ok(size.saturating_sub(last)..size);
    }
    if request.offset > size {
        return Err(Problem::range_not_satisfiable(size));
    }
    let length = request.length.unwrap_or(u64::MAX);
    Ok(request.offset..request.offset.saturating_add(length).min(size))
}

/// Splits the body into messages without copying it.
fn pieces(body: ResponseBody) -> impl futures_core::Stream<Item = Result<v1::GetObjectResponse, Status>> + Send {
    let state = (BodyDataStream::new(body), Bytes::new());
    stream::try_unfold(state, |(mut body, mut piece)| async move {
        while piece.is_empty() {
            match body.next().await {
                None => return Ok(None),
                Some(Ok(next)) => piece = next,
                Some(Err(broken)) => return Err(Status::from(Problem::read_failed(&broken.0))),
            }
        }
        let data = piece.split_to(piece.len().min(PIECE_BYTES_MAX));
        let message = v1::GetObjectResponse {
            part: Some(Part::Data(data)),
        };
        Ok(Some((message, (body, piece))))
    })
}

#[cfg(test)]
mod tests {
    use holdfast_proto::v1::GetObjectRequest;

    use super::cut;

    fn request(offset: u64, length: Option<u64>, last: Option<u64>) -> GetObjectRequest {
        GetObjectRequest {
            offset,
            length,
            last,
            ..GetObjectRequest::default()
        }
    }

    #[test]
    fn ranges_are_cut_to_what_there_is() {
        let of_ten = |offset, length, last| cut(&request(offset, length, last), 10).ok();
        assert_eq!(of_ten(0, None, None), Some(0..10));
        assert_eq!(of_ten(3, Some(4), None), Some(3..7));
        assert_eq!(of_ten(3, Some(u64::MAX), None), Some(3..10));
        assert_eq!(of_ten(10, None, None), Some(10..10));
        assert_eq!(of_ten(11, None, None), None);
        assert_eq!(of_ten(0, Some(0), None), Some(0..0));
        assert_eq!(of_ten(0, None, Some(3)), Some(7..10));
        assert_eq!(of_ten(0, None, Some(11)), Some(0..10));
        assert_eq!(of_ten(1, None, Some(3)), None);
        assert_eq!(cut(&request(0, None, None), 0).ok(), Some(0..0));
    }
}

//! Deletes or moves many objects in one request. Each object is authorized, and succeeds or fails, on its own.
//!
//! The keys are in the body, so a browser can also reach `.` and `..`, which a path cannot carry.

use std::collections::HashSet;
use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use holdfast_client::types::batches::{BatchFailure, BatchOutcome, DeletionBatch, MoveBatch};
use holdfast_client::types::status::Success;
use holdfast_objects::access::{self, Caller, RightsDependOn, WantedAction};
use holdfast_objects::backend::Backend;
use holdfast_objects::names::versions::is_possible;
use holdfast_objects::operations::{self, MoveError, ObjectMove, ObjectRef};
use holdfast_s3::model::names::check_bucket_name;
use holdfast_s3::model::write_conditions::WriteConditions;
use http::{StatusCode, header};
use tokio::time::timeout;

use crate::http::{charged_bytes, document};
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::buckets::InBucket;
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchBucket, ReadFaults};
use crate::rest::{App, By};
use crate::validation::object::{validate_key, version_of};

/// Most objects in one batch, as in S3's `DeleteObjects`.
const OBJECTS_MAX: usize = 1_000;
/// Concurrent moves in a batch: enough to share disk syncs. Each may hold the buffers of a read and of a write.
const CONCURRENT_MOVES: usize = 8;
/// The bytes that one failure takes in a batch's response, apart from its keys.
const FAILURE_BYTES: usize = 512;
/// The longest silence in a move's response. Proxies and browsers give up after 30 s or more; large copies take longer.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// Delete many objects
///
/// Deletes up to 1,000 objects or versions, in a document of at most 64 KiB. The answer names those that failed,
/// for example with `denied` or `locked`.
#[utoipa::path(
    post, path = "/v1/buckets/{bucket}/delete", operation_id = "delete_objects", tag = "objects", params(InBucket),
    request_body = DeletionBatch,
    responses(
        (status = 200, description = "What became of the objects", body = BatchOutcome),
        BadRequest, NoSuchBucket, AnyConflict, ReadFaults,
    )
)]
pub(crate) async fn delete(
    State(app): App,
    caller: By,
    Path(InBucket { bucket: name }): Path<InBucket>,
    body: Body,
) -> ApiResult<SortedJson<BatchOutcome>> {
    let DeletionBatch { objects } = document(body).await?;
    check_count(objects.len())?;
    let versions = objects.iter().map(|object| {
        validate_key(&object.key)?;
        version_of(object.version_id.as_deref())
    });
    let versions = versions.collect::<ApiResult<Vec<_>>>()?;
    let (backend, unconditional) = (&app.backend, WriteConditions::default());
    let named = objects.iter().zip(&versions);
    let keys: Vec<_> = named
        .map(|(object, version)| (object.key.as_str(), version.as_ref(), &unconditional))
        .collect();
    let (bucket, judged) =
        access::open_bucket_for_deletions(backend, &caller, &name, WantedAction::delete(""), &keys).await?;
    let mut results: Vec<ApiResult<()>> = Vec::with_capacity(keys.len());
    let (mut accepted, mut indexes) = (Vec::new(), Vec::new());
    for (index, (&(key, version, _), judged)) in keys.iter().zip(judged).enumerate() {
        // Rejects an impossible version id before the deletion, because it was authorized as if no version were named.
        let can_exist = version.is_none_or(|version| is_possible(version, Some(&bucket)));
        let result = judged.map_err(Problem::from);
        let result = result.and_then(|()| can_exist.then_some(()).ok_or_else(Problem::invalid_version));
        if result.is_ok() {
            let object = ObjectRef::new(backend, &bucket, key);
            let options = object.write_options(caller.principal(), "delete", None);
            accepted.push((key.to_owned(), version.cloned(), options));
            indexes.push(index);
        }
        results.push(result);
    }
    let deleted = operations::delete_many(backend, &caller, &bucket, accepted).await;
    for (index, result) in indexes.into_iter().zip(deleted) {
        results[index] = result.map(drop).map_err(Problem::from);
    }
    let keys = objects.into_iter().map(|object| object.key);
    Ok(SortedJson(outcome(name, keys.zip(results))))
}

/// Move or rename objects
///
/// Copies up to 1,000 objects, in a document of at most 64 KiB, with their metadata, tags and encryption. Each source is
/// then deleted, unless it has changed meanwhile (`source_changed`). Only the current version moves. While a move takes
/// long, the answer begins with spaces.
#[utoipa::path(
    post, path = "/v1/buckets/{bucket}/move", operation_id = "move_objects", tag = "objects", params(InBucket),
    request_body = MoveBatch,
    responses(
        (status = 200, description = "What became of the objects", body = BatchOutcome),
        BadRequest, NoSuchBucket, AnyConflict, ReadFaults,
    )
)]
pub(crate) async fn move_objects(
    State(app): App,
    axum::Extension(caller): By,
    Path(InBucket { bucket }): Path<InBucket>,
    body: Body,
) -> ApiResult {
    let batch: MoveBatch = document(body).await?;
    check_moves(&bucket, &batch)?;
    let deletion = WantedAction::delete("");
    (access::admit(&app.backend, &caller, &bucket, deletion, RightsDependOn::Body)).await?;
    // A move may take hours, so it must not occupy its tenant's queue of costly requests. It reserves the memory for its
    // answer beforehand instead, while a refusal still loses no outcome.
    let share = app
        .backend
        .fairness
        .reserve_answer(caller.tenant(), answer_bytes_max(&batch))
        .await?;
    let mut work = async move {
        let results = move_each(&app.backend, &caller, &bucket, &batch).await;
        let keys = batch.objects.into_iter().map(|object| object.key);
        let answer = serde_json::json!(outcome(bucket, keys.zip(results)));
        charged_bytes(answer.to_string().into(), share)
    }
    .boxed();
    let body = match timeout(SILENCE_MAX, &mut work).await {
        Ok(answer) => Body::from(answer),
        Err(_) => spaces_until(work),
    };
    Ok(([(header::CONTENT_TYPE, "application/json")], body).into_response())
}

/// The size of the answer if every move fails. A failure has its key in a field, and may repeat it in its message.
fn answer_bytes_max(batch: &MoveBatch) -> usize {
    batch.objects.len() * FAILURE_BYTES + 2 * serde_json::json!(batch.objects).to_string().len()
}

async fn move_each(backend: &Backend, caller: &Caller, bucket: &str, batch: &MoveBatch) -> Vec<ApiResult<()>> {
    let move_one = |index: usize| async move {
        let wanted = ObjectMove {
            bucket,
            key: &batch.objects[index].key,
            to_bucket: batch.to_bucket.as_deref().unwrap_or(bucket),
            to_key: &batch.objects[index].to_key,
            replaces: batch.replace,
        };
        let moved = operations::move_object(backend, caller, wanted).await;
        // Audits only failures, because the copy and the deletion write their own audit records.
        if let Err(MoveError::NotCopied(error) | MoveError::NotDeleted(error)) = &moved {
            (access::audit_key(backend, caller, "MoveObject", (bucket, wanted.key), Some(error))).await;
        }
        moved.map_err(|error| move_problem(error, wanted.to_key))
    };
    let moves = stream::iter(0..batch.objects.len()).map(move_one);
    moves.buffered(CONCURRENT_MOVES).collect().await
}

fn move_problem(error: MoveError, to_key: &str) -> Problem {
    match error {
        MoveError::TargetExists => Problem::new(
            StatusCode::PRECONDITION_FAILED,
            "target_exists",
            format!("{to_key} exists already"),
            "choose another key, or replace that object",
        ),
        MoveError::NotCopied(error) => error.into(),
        MoveError::SourceChanged => Problem {
            state_changed: Some(true),
            ..Problem::new(
                StatusCode::CONFLICT,
                "source_changed",
                format!("it was overwritten during the move, so it stays; {to_key} has its earlier content"),
                "compare the two, and move it again",
            )
        },
        MoveError::NotDeleted(error) => {
            let cause = Problem::from(error);
            Problem {
                message: format!("it was copied to {to_key}, but its deletion failed: {}", cause.message),
                state_changed: Some(true),
                ..cause.with_advice("delete it, if it is still there")
            }
        }
    }
}

fn check_count(count: usize) -> ApiResult<()> {
    if (1..=OBJECTS_MAX).contains(&count) {
        return Ok(());
    }
    Err(Problem::bad_request(
        "a batch must have 1 to 1,000 objects",
        "send more objects in several requests",
    ))
}

/// Validates a batch of moves. With `replace`, no key may appear twice: the moves run concurrently, so one could
/// overwrite what another has yet to copy, or has copied.
fn check_moves(bucket: &str, batch: &MoveBatch) -> ApiResult<()> {
    check_count(batch.objects.len())?;
    let to_bucket = batch.to_bucket.as_deref().unwrap_or(bucket);
    // Rejects an invalid bucket name at once, because each failure would repeat it, however long it is.
    if check_bucket_name(bucket).and(check_bucket_name(to_bucket)).is_err() {
        return Err(Problem::bad_request(
            "the bucket or `to_bucket` is no valid name of a bucket",
            "use 3 to 63 lower-case letters, digits, dots and hyphens",
        ));
    }
    let mut used = HashSet::new();
    for object in &batch.objects {
        for place in [(bucket, &object.key), (to_bucket, &object.to_key)] {
            validate_key(place.1)?;
            if !used.insert(place) && batch.replace {
                return Err(Problem::bad_request(
                    format!("with `replace`, a batch must not name {} twice", place.1),
                    "move these objects in separate requests",
                ));
            }
        }
    }
    Ok(())
}

fn outcome(bucket: String, results: impl Iterator<Item = (String, ApiResult<()>)>) -> BatchOutcome {
    let (mut done, mut failures) = (0, Vec::new());
    for (index, (key, result)) in (0..).zip(results) {
        match result {
            Ok(()) => done += 1,
            Err(problem) => failures.push(BatchFailure {
                index,
                key,
                problem: problem.into_json(),
            }),
        }
    }
    BatchOutcome {
        status: Success::Success,
        bucket,
        done,
        failures,
    }
}

/// Keeps the connection alive with spaces, which JSON allows before a document, until the outcome is known.
fn spaces_until(work: BoxFuture<'static, Bytes>) -> Body {
    let rest = stream::unfold(Some(work), |work| async {
        let mut work = work?;
        Some(match timeout(SILENCE_MAX, &mut work).await {
            Ok(answer) => (answer, None),
            Err(_) => (Bytes::from(" "), Some(work)),
        })
    });
    Body::from_stream(stream::iter([Bytes::from(" ")]).chain(rest).map(Ok::<_, Infallible>))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_long_move_sends_spaces_and_then_its_outcome() {
        let work = async {
            tokio::time::sleep(Duration::from_secs(12)).await;
            let outcome = outcome("photos".to_owned(), [("a".to_owned(), Ok(()))].into_iter());
            Bytes::from(serde_json::json!(outcome).to_string())
        };
        let text = axum::body::to_bytes(spaces_until(work.boxed()), usize::MAX).await;
        let text = text.unwrap();
        assert!(text.starts_with(b"   {"), "{text:?}");
        assert_eq!(serde_json::from_slice::<BatchOutcome>(&text).unwrap().done, 1);
    }
}

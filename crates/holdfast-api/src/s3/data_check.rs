//! An extension of `HeadObject`: with the header `x-holdfast-check: data`, the answer says
//! in `x-holdfast-data` whether the object's chunks exist. Size, time and checksum of a lost object still
//! match its backup, so `holdfast sync` could not tell otherwise that it must replace the object.
//!
//! The same header asks for the checks of `holdfast_s3::model::evidence`.

use std::time::Duration;

use holdfast_core::types::content::BodyForm;
use holdfast_objects::error::OperationError;
use holdfast_objects::features::lost_objects::LossCheck;
use holdfast_objects::names::request_id::public_write_id;
use holdfast_objects::operations::{FoundObject, ObjectRef};
use holdfast_s3::encoding::headers;
use holdfast_s3::model::evidence::{CHECK_ABSENCE, CHECK_HEADER, CHECK_WRITE, WRITE_HEADER};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method};

/// Timeout for checking an object's chunks while a client waits. After it, an object counts as lost only if it is
/// already marked as lost.
const CHECKED_WITHIN: Duration = Duration::from_secs(10);

pub(super) const PRESENT: &str = "present";

pub(super) fn asks_for_data_check(request: &Parts) -> bool {
    asks_for(request, "data")
}

fn asks_for(request: &Parts, check: &str) -> bool {
    request.method == Method::HEAD && request.headers.get(CHECK_HEADER).is_some_and(|wanted| wanted == check)
}

/// Turns a *not found* that cannot be confirmed into a 503, if the client has asked for that.
pub(super) async fn check_absence(object: ObjectRef<'_>, request: &Parts, error: OperationError) -> OperationError {
    let is_absent = matches!(
        error,
        OperationError::NoSuchKey(_) | OperationError::NoSuchVersion { .. } | OperationError::DeleteMarker { .. }
    );
    if is_absent && asks_for(request, CHECK_ABSENCE) {
        return Box::pin(object.confirm_absence()).await.err().unwrap_or(error);
    }
    error
}

pub(super) async fn add_data_check_headers(
    object: ObjectRef<'_>,
    found: &FoundObject,
    request: &Parts,
    response: &mut HeaderMap,
) {
    if asks_for(request, CHECK_WRITE) {
        headers::set(response, WRITE_HEADER, public_write_id(found.sibling.request));
    }
    if !asks_for_data_check(request) {
        return;
    }
    let state = data_state(object, found).await;
    response.insert("x-holdfast-data", HeaderValue::from_static(state));
}

/// Whether the object's chunks exist, as the value of `x-holdfast-data`.
pub(super) async fn data_state(object: ObjectRef<'_>, found: &FoundObject) -> &'static str {
    let may_have_chunks = found.sibling_count > 1 || matches!(found.sibling.content.body, BodyForm::Manifest { .. });
    let is_lost = async {
        let check = LossCheck::begin(object, found).await;
        // A small body is read only if it is marked as lost, or each check of a listing would read all of them.
        if may_have_chunks || check.is_marked() {
            check.is_lost().await
        } else {
            Ok(false)
        }
    };
    match Box::pin(tokio::time::timeout(CHECKED_WITHIN, is_lost)).await {
        Ok(Ok(false)) => PRESENT,
        Ok(Ok(true)) => "lost",
        Ok(Err(_)) | Err(_) => "unknown",
    }
}

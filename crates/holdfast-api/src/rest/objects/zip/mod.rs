//! Downloads a folder, or a selection of its files and subfolders, as one streamed zip archive.
//!
//! `contents` lists the objects, `archive` reads and sends them, `names` makes their names safe to extract, and `format`
//! has the bytes of the records.

mod archive;
mod contents;
mod format;
mod names;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use futures_util::{FutureExt, StreamExt, future, stream};
use holdfast_client::types::status::ProblemJson;
use holdfast_s3::encoding::url::encode_component;
use http::header;
use tokio::sync::mpsc;

use crate::problem::{ApiResult, Problem};
use crate::rest::buckets::InBucket;
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchObject, ReadFaults};
use crate::rest::query::Query;
use crate::rest::{App, By};
use archive::{ZipArchive, ZipSource};
use contents::ZipContents;

/// Download objects as a zip
///
/// Streams the objects of a folder, without compression. Objects that the client may not read are named in the entry
/// `NOT-IN-THIS-ZIP.txt`; if it may read none, the request is refused. After any other failure the connection is
/// closed before the archive's directory.
#[utoipa::path(
    get, path = "/v1/buckets/{bucket}/zip", operation_id = "download_zip", tag = "objects",
    params(
        InBucket,
        ("prefix" = Option<String>, Query, nullable = false, description = "The folder, with its last slash. Entries are named without it. Default: the whole bucket"),
        ("select" = Option<Vec<String>>, Query, nullable = false, description = "Only this file of the folder, or with a last slash this subfolder. May be repeated"),
    ),
    responses(
        (status = 200, description = "The archive", content(("application/zip"))),
        (status = 413, description = "The objects are too many for one archive", body = ProblemJson),
        BadRequest, NoSuchObject, AnyConflict, ReadFaults,
    )
)]
pub(crate) async fn download(
    State(app): App,
    axum::Extension(caller): By,
    Path(InBucket { bucket }): Path<InBucket>,
    Query(query): Query<Vec<(String, String)>>,
) -> ApiResult {
    let values = |wanted: &'static str| {
        let found = query.iter().filter(move |(name, _)| name == wanted);
        found.map(|(_, value)| value.clone())
    };
    let (folder, selection) = (values("prefix").next().unwrap_or_default(), values("select").collect());
    if values("prefix").count() > 1 || !(folder.is_empty() || folder.ends_with('/')) {
        return Err(Problem::bad_request(
            "prefix must be one folder, and end in a slash",
            "use for example prefix=2026/",
        ));
    }
    let contents = ZipContents::list(&app.backend, &caller, &bucket, &folder, selection).await?;
    let name = folder.rsplit('/').find(|part| !part.is_empty()).unwrap_or(&bucket);
    let disposition = format!("attachment; filename*=UTF-8''{}.zip", encode_component(name));
    let source = ZipSource {
        app,
        caller,
        bucket,
        folder,
    };
    // The response polls the zip's writer, so the writer waits for a slow client and ends with the connection.
    let (sender, mut receiver) = mpsc::channel(1);
    let writer = async move {
        ZipArchive::new(&source, &sender).send(&contents.paths).await;
        // The `drop` moves all of `contents` into the future, so that its memory stays reserved until the zip is sent.
        drop(contents);
    };
    let writer = writer.boxed().into_stream().filter_map(|()| future::ready(None));
    let mut pieces = stream::select(stream::poll_fn(move |context| receiver.poll_recv(context)), writer);
    let first = pieces.next().await.transpose()?;
    let pieces = stream::iter(first.map(Ok)).chain(pieces);
    let body = Body::from_stream(pieces.map(|piece| piece.map_err(|problem| problem.message)));
    let headers = [
        (header::CONTENT_TYPE, "application/zip".to_owned()),
        (header::CONTENT_DISPOSITION, disposition),
    ];
    Ok((headers, body).into_response())
}

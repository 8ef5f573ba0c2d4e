//! Authenticates a request, and routes it to its handler. Files are read on blocking threads, not on the runtime's.

use std::io;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use holdfast_s3::encoding::headers::set;
use holdfast_s3::encoding::url::{Parameters, decode};
use holdfast_s3::error::ErrorCode::{AccessDenied, NoSuchBucket, NoSuchConfiguration};
use holdfast_s3::error::{S3Error, S3Result};
use holdfast_s3::response::{self, S3Response};
use holdfast_s3::signature::v4;
use http::header::{AUTHORIZATION, CONTENT_LENGTH};
use http::request::Parts;
use http::{Method, Response};
use http_body_util::StreamBody;
use hyper::body::Frame;
use quick_xml::escape::escape;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use super::contents::StoreContents;
use super::listing;
use super::objects::{self, Download};
use crate::survey::BucketSurvey;

type AnswerBody = StreamBody<BoxStream<'static, io::Result<Frame<Bytes>>>>;

/// Answers one HTTP request. S3 errors become responses, while a returned error closes the connection.
pub(super) async fn respond(contents: Arc<StoreContents>, head: Parts) -> io::Result<Response<AnswerBody>> {
    let answered = spawn_blocking(move || {
        answer(&contents, &head).unwrap_or_else(|error| (response::error(&error, head.uri.path(), "0"), None))
    });
    let (mut response, download) = answered.await?;
    if !response.headers().contains_key(CONTENT_LENGTH) {
        let length = response.body().len();
        set(response.headers_mut(), CONTENT_LENGTH, length.to_string());
    }
    let rest = stream::try_unfold(download, |download| async {
        let Some(mut download) = download.filter(|download| !download.is_done()) else {
            return Ok(None);
        };
        let (bytes, download) = spawn_blocking(move || (download.read(), download)).await?;
        Ok(Some((Frame::data(bytes.map_err(io::Error::other)?), Some(download))))
    });
    Ok(response.map(|first| StreamBody::new(stream::iter([Ok(Frame::data(first))]).chain(rest).boxed())))
}

fn answer(contents: &Arc<StoreContents>, head: &Parts) -> S3Result<(S3Response, Option<Download>)> {
    let query = Parameters::parse(head.uri.query())?;
    if !matches!(head.method, Method::GET | Method::HEAD) || !head.headers.contains_key(AUTHORIZATION) {
        return Err(AccessDenied.because("This store answers only signed reads."));
    }
    let now_s = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs();
    v4::of_header(head, &query, now_s)?.verify(&contents.secret)?;
    let path = decode(head.uri.path())?;
    let path = path.strip_prefix('/').unwrap_or(&path);
    let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
    let document: Bytes = match (bucket, key) {
        ("", "") => buckets(contents).into(),
        // Serves MinIO's admin routes under the bucket name `minio`, which MinIO reserves for them.
        ("minio", "admin/v3/datausageinfo") => usage(contents).into(),
        ("minio", "admin/v3/get-bucket-quota") => {
            let bucket = query.get("bucket").unwrap_or_default();
            let quota = survey_of(contents, bucket)?.settings.get("quota");
            quota.cloned().unwrap_or_else(|| "{}".into()).into()
        }
        (_, "") => {
            let settings = &survey_of(contents, bucket)?.settings;
            let is_asked = |name: &str| query.get(name).is_some();
            match settings.iter().find(|(name, _)| is_asked(name)) {
                Some((_, document)) => document.clone().into(),
                None if is_asked("versions") || is_asked("list-type") => {
                    listing::page(contents, bucket, &query)?.into()
                }
                None if is_asked("versioning") => "<VersioningConfiguration/>".into(),
                None if is_asked("uploads") => return Err(S3Error::not_implemented("A listing of uploads")),
                None => return Err(NoSuchConfiguration.because("The bucket has no such configuration.")),
            }
        }
        _ => return survey_of(contents, bucket).and_then(|_| objects::answer(contents, head, (bucket, key), &query)),
    };
    Ok((S3Response::new(document), None))
}

fn survey_of<'a>(contents: &'a StoreContents, bucket: &str) -> S3Result<&'a BucketSurvey> {
    let survey = contents.buckets.get(bucket);
    survey.ok_or_else(|| NoSuchBucket.because("The specified bucket does not exist."))
}

fn buckets(contents: &StoreContents) -> String {
    let bucket = |name| format!("<Bucket><Name>{}</Name></Bucket>", escape(name));
    let buckets = String::from_iter(contents.buckets.keys().map(bucket));
    format!("<ListAllMyBucketsResult><Buckets>{buckets}</Buckets></ListAllMyBucketsResult>")
}

/// The sizes of the buckets, in the JSON of MinIO's admin API, from which an import's preview reads them.
fn usage(contents: &StoreContents) -> String {
    let usage = |(name, survey): (&String, &BucketSurvey)| {
        (
            name.clone(),
            json!({ "size": survey.bytes, "versionsCount": survey.versions }),
        )
    };
    let buckets = Value::Object(contents.buckets.iter().map(usage).collect());
    json!({ "lastUpdate": "", "bucketsUsageInfo": buckets }).to_string()
}

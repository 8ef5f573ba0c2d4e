//! Parses requests for a page of buckets, objects, uploads or parts.

use super::{S3Operation, boolean, objects};
use crate::encoding::binary::{base64, from_base64};
use crate::encoding::headers;
use crate::encoding::url::Parameters;
use crate::error::{S3Error, S3Result};
use crate::limits::PAGE_ENTRIES_MAX;
use crate::model::multipart::UploadName;
use crate::request::S3Head;

const BUCKETS_MAX: u64 = 10_000;
/// The version digit that begins a continuation token, before the last key in base64. It lets the format change.
const TOKEN_VERSION: char = '1';

/// The query parameters that listings of objects and of uploads share.
#[derive(Debug)]
pub struct PageQuery {
    pub prefix: String,
    /// The delimiter at which keys are grouped into common prefixes. Empty if keys are not grouped.
    pub delimiter: String,
    /// The key after which the listing begins. Empty to list from the beginning.
    pub after: String,
    pub count_max: u32,
    pub is_url_encoded: bool,
}

impl PageQuery {
    fn parse(query: &Parameters, marker: &str, count: &str) -> S3Result<Self> {
        Ok(Self {
            prefix: query.text("prefix"),
            delimiter: query.text("delimiter"),
            after: query.text(marker),
            count_max: page_size(count, query.get(count))?,
            is_url_encoded: match query.get("encoding-type") {
                None | Some("") => false,
                Some("url") => true,
                Some(other) => return Err(S3Error::invalid_argument("encoding-type", other, "must be url")),
            },
        })
    }
}

#[derive(Debug)]
pub struct ObjectsQuery {
    pub page: PageQuery,
    pub(crate) style: Style,
}

impl ObjectsQuery {
    /// For a listing of versions, the version of the key `page.after` after which the listing begins. An empty marker
    /// skips all versions of that key.
    #[must_use]
    pub fn version_marker(&self) -> Option<&str> {
        match &self.style {
            Style::Versions { version_marker } => Some(version_marker),
            Style::V1 | Style::V2 { .. } => None,
        }
    }
}

/// Which of the three listings of objects was requested, with the parameters that its answer repeats.
#[derive(Debug)]
pub(crate) enum Style {
    V1,
    V2 {
        token: Option<String>,
        start_after: Option<String>,
        with_owner: bool,
    },
    Versions {
        version_marker: String,
    },
}

pub(crate) fn objects(request: &S3Head) -> S3Result<S3Operation> {
    let page = PageQuery::parse(&request.query, "marker", "max-keys")?;
    Ok(S3Operation::ListObjects(ObjectsQuery { page, style: Style::V1 }))
}

pub(crate) fn objects_v2(S3Head { query, .. }: &S3Head) -> S3Result<S3Operation> {
    let invalid = |name, rule| S3Error::invalid_argument(name, &query.text(name), rule);
    let mut page = PageQuery::parse(query, "start-after", "max-keys")?;
    let token = query.get("continuation-token");
    if let Some(token) = token.filter(|token| !token.is_empty()) {
        let key = token
            .strip_prefix(TOKEN_VERSION)
            .and_then(|rest| String::from_utf8(from_base64(rest)?).ok());
        page.after = key.ok_or_else(|| invalid("continuation-token", "must come from the page before"))?;
    }
    let style = Style::V2 {
        token: token.map(str::to_owned),
        start_after: query.get("start-after").map(str::to_owned),
        with_owner: query
            .get("fetch-owner")
            .map_or(Some(false), boolean)
            .ok_or_else(|| invalid("fetch-owner", "must be true or false"))?,
    };
    Ok(S3Operation::ListObjects(ObjectsQuery { page, style }))
}

pub(crate) fn continuation_token(key: &str) -> String {
    format!("{TOKEN_VERSION}{}", base64(key.as_bytes()))
}

pub(crate) fn versions(S3Head { query, .. }: &S3Head) -> S3Result<S3Operation> {
    let page = PageQuery::parse(query, "key-marker", "max-keys")?;
    let version_marker = query.text("version-id-marker");
    let style = Style::Versions { version_marker };
    Ok(S3Operation::ListObjects(ObjectsQuery { page, style }))
}

#[derive(Debug)]
pub struct UploadsQuery {
    pub page: PageQuery,
    /// The upload id marker: uploads of the key `page.after` are listed, too, if they come after this upload.
    pub after_upload: Option<UploadName>,
}

pub(crate) fn uploads(S3Head { query, .. }: &S3Head) -> S3Result<S3Operation> {
    let page = PageQuery::parse(query, "key-marker", "max-uploads")?;
    // Ignores `upload-id-marker` without a `key-marker`, as S3 does.
    let marker = query
        .get("upload-id-marker")
        .filter(|id| !id.is_empty() && !page.after.is_empty());
    let after_upload = marker.map(UploadName::parse).transpose()?;
    Ok(S3Operation::ListMultipartUploads(UploadsQuery { page, after_upload }))
}

#[derive(Clone, Copy, Debug)]
pub struct PartsQuery {
    /// The part number after which the listing of parts begins.
    pub after: u32,
    pub count_max: u32,
}

impl PartsQuery {
    pub(super) fn parse(count: Option<&str>, marker: Option<&str>) -> S3Result<Self> {
        Ok(Self {
            after: number("part-number-marker", marker)?
                .unwrap_or(0)
                .try_into()
                .unwrap_or(u32::MAX),
            count_max: page_size("max-parts", count)?,
        })
    }
}

pub(crate) fn parts(request: &S3Head) -> S3Result<S3Operation> {
    let page = PartsQuery::parse(request.query.get("max-parts"), request.query.get("part-number-marker"))?;
    Ok(S3Operation::ListParts(objects::upload(request)?, page))
}

#[derive(Debug)]
pub struct BucketsQuery {
    pub(crate) prefix: Option<String>,
    pub(crate) after: String,
    pub(crate) region: Option<String>,
    pub(crate) count_max: usize,
    /// Whether the answer names each bucket's region, which S3 does if the request has any parameter of ListBuckets.
    pub(crate) with_region: bool,
}

pub(crate) fn buckets(S3Head { query, .. }: &S3Head) -> S3Result<S3Operation> {
    let count_max = number("max-buckets", query.get("max-buckets"))?.unwrap_or(BUCKETS_MAX);
    if !(1..=BUCKETS_MAX).contains(&count_max) {
        return Err(S3Error::invalid_argument(
            "max-buckets",
            &count_max.to_string(),
            "must be between 1 and 10000",
        ));
    }
    Ok(S3Operation::ListBuckets(BucketsQuery {
        prefix: query.get("prefix").map(str::to_owned),
        after: query.text("continuation-token"),
        region: query.get("bucket-region").map(str::to_owned),
        count_max: count_max as usize,
        with_region: ["prefix", "continuation-token", "bucket-region", "max-buckets"]
            .iter()
            .any(|name| query.get(name).is_some()),
    }))
}

fn page_size(name: &str, text: Option<&str>) -> S3Result<u32> {
    Ok(number(name, text)?.unwrap_or(u64::MAX).min(PAGE_ENTRIES_MAX.into()) as u32)
}

fn number(name: &str, text: Option<&str>) -> S3Result<Option<u64>> {
    let parse =
        |text| headers::number(text).ok_or_else(|| S3Error::invalid_argument(name, text, "must be a number from 0"));
    text.filter(|text| !text.is_empty()).map(parse).transpose()
}

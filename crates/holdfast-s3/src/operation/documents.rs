//! Parses requests that have an XML document.

use super::{MODE_HEADER, S3Operation, Unset, boolean, objects};
use crate::configuration::tags::document_of_new_bucket;
use crate::encoding::xml::{Element, malformed};
use crate::encoding::{headers, xml};
use crate::error::{S3Error, S3Result};
use crate::limits::PAGE_ENTRIES_MAX;
use crate::model::checksum::{Algorithm, Checksum};
use crate::model::digests::declared_checksum;
use crate::model::evidence::IF_SAME_TAGS_HEADER;
use crate::model::multipart::{CompletedPart, UploadCompletion, part_number};
use crate::model::names;
use crate::model::preconditions::unquoted;
use crate::model::tags::Tags;
use crate::model::versions::VersionName;
use crate::model::write_conditions::{WriteConditions, parse_size, parse_time};
use crate::request::S3Head;

pub(crate) fn put_request_payment(_: &S3Head, document: &[u8]) -> S3Result<S3Operation> {
    let mut root = xml::parse(document, "RequestPaymentConfiguration")?;
    if root.take_required("Payer")?.trim() != "BucketOwner" {
        return Err(S3Error::not_implemented("Another payer than BucketOwner"));
    }
    root.finish().map(|()| S3Operation::Unset(Unset::Unchanged))
}

pub(crate) fn create_bucket(request: &S3Head, document: &[u8]) -> S3Result<S3Operation> {
    const LOCK_HEADER: &str = "x-amz-bucket-object-lock-enabled";
    let is_strict = match request.header(MODE_HEADER).as_deref() {
        None | Some("available") => false,
        Some("strict") => true,
        Some(other) => {
            return Err(S3Error::invalid_argument(
                MODE_HEADER,
                other,
                "must be strict or available",
            ));
        }
    };
    let has_lock = request.header(LOCK_HEADER).map_or(Ok(false), |text| {
        boolean(&text).ok_or_else(|| S3Error::invalid_argument(LOCK_HEADER, &text, "must be true or false"))
    })?;
    if document.is_empty() {
        return Ok(S3Operation::CreateBucket {
            region: None,
            tags: None,
            is_strict,
            has_lock,
        });
    }
    let mut root = xml::parse(document, "CreateBucketConfiguration")?;
    for name in ["Location", "Bucket"] {
        if !root.take_all(name).iter().all(Element::is_empty) {
            return Err(S3Error::not_implemented(&format!("CreateBucket with {name}")));
        }
    }
    let region = root
        .take_text("LocationConstraint")?
        .map(|region| region.trim().to_owned());
    let tags = root.take_with("Tags", document_of_new_bucket)?.flatten();
    root.finish()?;
    Ok(S3Operation::CreateBucket {
        tags,
        region: region.filter(|region| !region.is_empty()),
        is_strict,
        has_lock,
    })
}

/// The inputs of DeleteObjects.
#[derive(Debug)]
pub struct DeleteList {
    pub entries: Vec<DeleteEntry>,
    /// Whether the answer to DeleteObjects names only the keys that failed.
    pub is_quiet: bool,
}

#[derive(Debug)]
pub struct DeleteEntry {
    pub key: String,
    /// The version id as the client sent it, which the answer repeats.
    pub(crate) version_text: Option<String>,
    pub version: Option<VersionName>,
    /// The delete marker that the deletion has made or removed.
    pub marker: Option<VersionName>,
    pub conditions: WriteConditions,
    /// Why the key is not deleted, if so. The parser already sets it for an invalid entry.
    pub error: Option<S3Error>,
}

pub(crate) fn delete_objects(_: &S3Head, document: &[u8]) -> S3Result<S3Operation> {
    let mut root = xml::parse(document, "Delete")?;
    let objects = root.take_all("Object");
    if !(1..=PAGE_ENTRIES_MAX as usize).contains(&objects.len()) {
        return Err(malformed("Delete must have 1 to 1,000 objects"));
    }
    let is_quiet = root.take_text("Quiet")?.map_or(Some(false), |text| boolean(&text));
    root.finish()?;
    Ok(S3Operation::DeleteObjects(DeleteList {
        entries: objects.into_iter().map(delete_entry).collect::<S3Result<_>>()?,
        is_quiet: is_quiet.ok_or_else(|| malformed("Quiet must be true or false"))?,
    }))
}

fn delete_entry(mut object: Element) -> S3Result<DeleteEntry> {
    let key = object.take_required("Key")?;
    let version_text = object.take_text("VersionId")?.filter(|id| !id.is_empty());
    let (etag, size) = (object.take_text("ETag")?, object.take_text("Size")?);
    let modified = object.take_text("LastModifiedTime")?;
    object.finish()?;
    let parse = |text| VersionName::parse(text).map_err(|_| S3Error::no_such_version(&key, text));
    let version = version_text.as_deref().map(parse).transpose();
    let checked = names::check_key(&key).and(version.clone().map(drop));
    let conditions = checked.and_then(|()| {
        Ok(WriteConditions {
            size: parse_size("Size", size.as_deref())?,
            modified_s: parse_time("LastModifiedTime", modified.as_deref())?,
            ..WriteConditions::on_etags(etag.as_deref(), None)?
        })
    });
    Ok(DeleteEntry {
        key,
        version_text,
        version: version.unwrap_or_default(),
        marker: None,
        error: conditions.as_ref().err().cloned(),
        conditions: conditions.unwrap_or_default(),
    })
}

pub(crate) fn complete_upload(request: &S3Head, document: &[u8]) -> S3Result<S3Operation> {
    let no_parts = || malformed("CompleteMultipartUpload must have a part");
    let mut root = xml::parse(
        Some(document).filter(|bytes| !bytes.is_empty()).ok_or_else(no_parts)?,
        "CompleteMultipartUpload",
    )?;
    let parts = root.take_all("Part");
    root.finish()?;
    if parts.is_empty() {
        return Err(no_parts());
    }
    let size = request.header("x-amz-mp-object-size").map(|text| {
        headers::number(&text)
            .ok_or_else(|| S3Error::invalid_argument("x-amz-mp-object-size", &text, "must be a number"))
    });
    let completion = UploadCompletion {
        parts: parts.into_iter().map(completed_part).collect::<S3Result<_>>()?,
        size: size.transpose()?,
        conditions: WriteConditions::from_headers(&request.head.headers)?,
        requires_same_tags: request.header(IF_SAME_TAGS_HEADER).is_some(),
        checksum: declared_checksum(&request.head.headers)?,
    };
    Ok(S3Operation::CompleteMultipartUpload(
        objects::upload(request)?,
        completion,
    ))
}

fn completed_part(mut part: Element) -> S3Result<CompletedPart> {
    let number = part_number(part.take_required("PartNumber")?.trim())?;
    let etag = unquoted(&part.take_required("ETag")?).to_owned();
    let mut checksums = Vec::new();
    for algorithm in Algorithm::all() {
        let value = part.take_text(algorithm.element())?.filter(|value| !value.is_empty());
        checksums.extend(value.map(|value| Checksum { algorithm, value }));
    }
    part.finish()?;
    Ok(CompletedPart {
        number,
        etag,
        checksums,
    })
}

pub(crate) fn put_object_tags(_: &S3Head, document: &[u8]) -> S3Result<S3Operation> {
    Ok(S3Operation::SetObjectTags(Some(Tags::of_object(document)?)))
}

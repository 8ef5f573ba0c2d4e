//! Pages of objects, versions, uploads and parts.

use super::writes::WriteResult;
use super::{Account, S3Response, document};
use crate::encoding::xml::XmlWriter;
use crate::model::checksum::{Algorithm, ChecksumType};
use crate::model::multipart::UploadName;
use crate::model::object_headers::{self, CONTENT_TYPE_DEFAULT};
use crate::model::tags::Tags;
use crate::model::versions::VersionName;
use crate::operation::listings::{ObjectsQuery, PageQuery, PartsQuery, Style, UploadsQuery, continuation_token};

/// One page of a listing.
pub struct ListingPage<'a, T> {
    pub entries: Vec<T>,
    pub prefixes: Vec<&'a str>,
    /// The key or prefix after which the next page begins, if there is one.
    pub next: Option<&'a str>,
}

pub struct ObjectSummary<'a> {
    pub key: &'a str,
    pub etag: &'a str,
    /// The user who owns the object, or `None` for the owner of the bucket.
    pub owner: Option<&'a str>,
    pub size: u64,
    pub modified_ms: u64,
    pub checksum: Option<(Algorithm, ChecksumType)>,
    /// The entry's version id and state. It is set only in a listing of versions.
    pub version: Option<VersionSummary>,
    pub details: ListedDetails,
}

/// What MinIO's `metadata=true` adds to an entry of a listing. Each field is `None` unless the client has asked for it
/// and may read it.
#[derive(Default)]
pub struct ListedDetails {
    /// The object's stored headers.
    pub headers: Option<Vec<(String, String)>>,
    pub tags: Option<Tags>,
}

pub struct VersionSummary {
    pub name: VersionName,
    pub is_latest: bool,
    pub is_marker: bool,
}

pub struct UploadSummary<'a> {
    pub key: &'a str,
    pub name: UploadName,
    /// Who began the upload: a user, or the id of an access key without a user.
    pub initiator: &'a str,
    /// The user who will own the object, or `None` for the owner of the bucket.
    pub owner: Option<&'a str>,
    pub created_ms: u64,
}

/// The answer to a listing of objects or versions. `next_version` is the marker for the next page of versions, unless
/// this page ends with a common prefix.
#[must_use]
pub fn objects(
    account: &Account,
    bucket: &str,
    query: &ObjectsQuery,
    page: &ListingPage<'_, ObjectSummary<'_>>,
    next_version: Option<&str>,
) -> S3Response {
    let asked = &query.page;
    let is_versions = matches!(query.style, Style::Versions { .. });
    document(
        if is_versions {
            "ListVersionsResult"
        } else {
            "ListBucketResult"
        },
        |xml| {
            xml.reserve(page.entries.len() * 320);
            xml.text("Name", bucket);
            xml.value("MaxKeys", asked.count_max);
            match &query.style {
                Style::V1 => {
                    asked.key(xml, "Marker", Some(&asked.after));
                    // Sends `NextMarker` only with a delimiter or an empty page, because clients otherwise continue
                    // after the last key.
                    let needs_marker = !asked.delimiter.is_empty() || page.entries.is_empty();
                    asked.key(xml, "NextMarker", page.next.filter(|_| needs_marker));
                }
                Style::V2 { token, start_after, .. } => {
                    xml.optional("ContinuationToken", token.as_deref());
                    xml.optional("NextContinuationToken", page.next.map(continuation_token).as_deref());
                    asked.key(xml, "StartAfter", start_after.as_deref());
                    xml.value("KeyCount", (page.entries.len() + page.prefixes.len()) as u64);
                }
                Style::Versions { version_marker } => {
                    asked.key(xml, "KeyMarker", Some(&asked.after));
                    xml.text("VersionIdMarker", version_marker);
                    asked.key(xml, "NextKeyMarker", page.next);
                    xml.optional("NextVersionIdMarker", next_version);
                }
            }
            let with_owner = !matches!(query.style, Style::V2 { with_owner: false, .. });
            asked.entries(xml, page, |xml, object| {
                object.write(xml, asked, with_owner.then_some(account));
            });
        },
    )
}

#[must_use]
pub fn uploads(
    account: &Account,
    bucket: &str,
    query: &UploadsQuery,
    page: &ListingPage<'_, UploadSummary<'_>>,
) -> S3Response {
    let asked = &query.page;
    // Sets `NextUploadIdMarker` only if the page ends with an upload, and not with a common prefix.
    let last = page.entries.last().filter(|upload| Some(upload.key) == page.next);
    document("ListMultipartUploadsResult", |xml| {
        xml.text("Bucket", bucket);
        asked.key(xml, "KeyMarker", Some(&asked.after));
        xml.text(
            "UploadIdMarker",
            &query.after_upload.map(|name| name.to_string()).unwrap_or_default(),
        );
        asked.key(xml, "NextKeyMarker", page.next);
        xml.optional(
            "NextUploadIdMarker",
            last.map(|upload| upload.name.to_string()).as_deref(),
        );
        xml.value("MaxUploads", asked.count_max);
        asked.entries(xml, page, |xml, upload| {
            xml.element("Upload", |xml| {
                asked.key(xml, "Key", Some(upload.key));
                upload.write(xml, account);
                xml.date("Initiated", upload.created_ms);
            });
        });
    })
}

/// The answer to ListParts, with a page of numbered parts. `next` is the part after which the next page begins.
pub fn parts<'a>(
    account: &Account,
    bucket: &str,
    upload: &UploadSummary<'_>,
    query: PartsQuery,
    parts: impl Iterator<Item = (u16, WriteResult<'a>)>,
    next: Option<u16>,
) -> S3Response {
    document("ListPartsResult", |xml| {
        xml.text("Bucket", bucket);
        xml.text("Key", upload.key);
        upload.write(xml, account);
        query.write(xml, next, next.is_some());
        for (number, part) in parts {
            xml.element("Part", |xml| {
                xml.value("PartNumber", number);
                xml.date("LastModified", part.modified_ms);
                xml.etag(part.etag);
                xml.value("Size", part.size);
                xml.part_checksum(part.checksum.as_ref());
            });
        }
    })
}

impl PartsQuery {
    pub(super) fn write(self, xml: &mut XmlWriter, next: Option<u16>, is_truncated: bool) {
        xml.value("PartNumberMarker", self.after);
        if let Some(next) = next {
            xml.value("NextPartNumberMarker", next);
        }
        xml.value("MaxParts", self.count_max);
        xml.value("IsTruncated", is_truncated);
    }
}

impl PageQuery {
    fn key(&self, xml: &mut XmlWriter, name: &str, key: Option<&str>) {
        if let Some(key) = key {
            xml.listed(name, key, self.is_url_encoded);
        }
    }

    /// Writes the listing's request parameters, then its entries, then its common prefixes.
    fn entries<T>(&self, xml: &mut XmlWriter, page: &ListingPage<'_, T>, write: impl Fn(&mut XmlWriter, &T)) {
        self.key(xml, "Prefix", Some(&self.prefix));
        self.key(
            xml,
            "Delimiter",
            Some(self.delimiter.as_str()).filter(|text| !text.is_empty()),
        );
        xml.optional("EncodingType", self.is_url_encoded.then_some("url"));
        xml.value("IsTruncated", page.next.is_some());
        for entry in &page.entries {
            write(xml, entry);
        }
        for prefix in &page.prefixes {
            xml.element("CommonPrefixes", |xml| self.key(xml, "Prefix", Some(prefix)));
        }
    }
}

impl ObjectSummary<'_> {
    /// Writes one entry of a listing. Without `bucket_owner`, the entry names no owner.
    fn write(&self, xml: &mut XmlWriter, asked: &PageQuery, bucket_owner: Option<&Account>) {
        let (element, has_body) = match &self.version {
            None => ("Contents", true),
            Some(version) if version.is_marker => ("DeleteMarker", false),
            Some(_) => ("Version", true),
        };
        xml.element(element, |xml| {
            asked.key(xml, "Key", Some(self.key));
            if let Some(version) = &self.version {
                xml.text("VersionId", &version.name.to_string());
                xml.value("IsLatest", version.is_latest);
            }
            xml.date("LastModified", self.modified_ms);
            if has_body {
                xml.etag_between("&quot;", self.etag);
                checksum_names(xml, self.checksum);
                xml.value("Size", self.size);
            }
            if let Some(account) = bucket_owner {
                object_owner(xml, self.owner, account);
            }
            if has_body {
                xml.storage_class();
                self.details.write(xml);
            }
        });
    }
}

impl ListedDetails {
    fn write(&self, xml: &mut XmlWriter) {
        if let Some(headers) = &self.headers {
            xml.element("UserMetadata", |xml| {
                if object_headers::get(headers, "content-type").is_none() {
                    xml.text("content-type", CONTENT_TYPE_DEFAULT);
                }
                for (name, value) in headers.iter().filter(|(name, _)| !object_headers::is_internal(name)) {
                    if let Some(element) = element_of_header(name) {
                        xml.text(&element, value);
                    }
                }
            });
        }
        if let Some(tags) = self.tags.as_ref().filter(|tags| !tags.0.is_empty()) {
            xml.text("UserTags", &tags.to_string());
        }
    }
}

/// The XML element name for a stored header. Returns `None` for a name that XML does not allow, because one such object
/// would make the whole page unreadable.
fn element_of_header(name: &str) -> Option<String> {
    name.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        .then(|| object_headers::minio_spelling(name))
}

impl UploadSummary<'_> {
    fn write(&self, xml: &mut XmlWriter, account: &Account) {
        xml.text("UploadId", &self.name.to_string());
        xml.element("Initiator", |xml| xml.user(self.initiator));
        object_owner(xml, self.owner, account);
        xml.storage_class();
        checksum_names(xml, self.name.checksum.map(|chosen| (chosen.algorithm, chosen.kind)));
    }
}

fn object_owner(xml: &mut XmlWriter, user: Option<&str>, bucket_owner: &Account) {
    match user {
        Some(user) => xml.element("Owner", |xml| xml.user(user)),
        None => xml.owner(bucket_owner),
    }
}

fn checksum_names(xml: &mut XmlWriter, checksum: Option<(Algorithm, ChecksumType)>) {
    if let Some((algorithm, kind)) = checksum {
        xml.text("ChecksumAlgorithm", algorithm.name());
        xml.text("ChecksumType", kind.name());
    }
}

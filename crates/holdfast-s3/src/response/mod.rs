//! Writes answers: types in, status, headers and XML out.

pub mod acls;
pub mod buckets;
mod configurations;
pub mod listings;
pub mod reads;
pub mod sts;
pub mod versions;
pub mod writes;

use bytes::Bytes;
use http::header::{CONTENT_RANGE, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, Response, StatusCode};

use crate::encoding::headers;
use crate::encoding::xml::{self, XmlWriter};
use crate::error::S3Error;
use crate::model::checksum::{Checksum, ChecksumType, TYPE_HEADER};

/// A complete, buffered S3 response. The server adds the body of an object itself.
pub type S3Response = Response<Bytes>;

/// The declaration with which every XML answer begins.
pub const XML_DECLARATION: &str = xml::DECLARATION;

/// An owner of buckets, in the cluster's region.
#[derive(Clone, Debug)]
pub struct Account {
    /// The canonical id of the cluster.
    pub id: String,
    /// The user who owns the buckets, or `None` for the cluster itself.
    pub user: Option<std::sync::Arc<str>>,
    pub region: String,
}

/// An answer with only a status, and neither headers nor a body.
#[must_use]
pub fn empty(status: StatusCode) -> S3Response {
    let mut response = S3Response::default();
    *response.status_mut() = status;
    response
}

/// The answer to a request for `path` that has failed.
#[must_use]
pub fn error(error: &S3Error, path: &str, request_id: &str) -> S3Response {
    let is_header = |name: &str| name.starts_with(char::is_lowercase);
    let mut response = document("Error", |xml| {
        xml.text("Code", error.code.name());
        xml.text("Message", &error.message);
        for (name, value) in error.details.iter().filter(|(name, _)| !is_header(name)) {
            xml.text(name, value);
        }
        xml.text("Resource", path);
        xml.text("RequestId", request_id);
    });
    *response.status_mut() = error.code.status();
    for (name, value) in error.details.iter().filter(|(name, _)| is_header(name)) {
        headers::set(response.headers_mut(), *name, value);
    }
    if response.status() == StatusCode::SERVICE_UNAVAILABLE {
        headers::set(response.headers_mut(), RETRY_AFTER, "1");
    }
    if let Some((_, size)) = error.details.iter().find(|(name, _)| *name == reads::ACTUAL_SIZE) {
        headers::set(response.headers_mut(), CONTENT_RANGE, format!("bytes */{size}"));
    }
    response
}

pub(crate) fn document(root: &str, content: impl FnOnce(&mut XmlWriter)) -> S3Response {
    let mut response = Response::new(XmlWriter::document(root, content));
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    response
}

fn quoted(etag: &str) -> String {
    ["\"", etag, "\""].concat()
}

fn set_object_checksum(response: &mut HeaderMap, checksum: Option<&Checksum>) {
    if let Some(Checksum { algorithm, value }) = checksum {
        headers::set(response, algorithm.header(), value);
        response.insert(TYPE_HEADER, HeaderValue::from_static(ChecksumType::of(value).name()));
    }
}

/// Writers for the XML elements that several answers share.
impl XmlWriter {
    fn etag(&mut self, etag: &str) {
        self.etag_between("\"", etag);
    }

    /// Writes an ETag between two `quote`s. Listings escape the quotes and other answers do not, which scripts without
    /// an XML parser rely on.
    fn etag_between(&mut self, quote: &'static str, etag: &str) {
        self.element("ETag", |xml| {
            xml.markup(quote);
            xml.characters(etag);
            xml.markup(quote);
        });
    }

    fn part_checksum(&mut self, checksum: Option<&Checksum>) {
        if let Some(Checksum { algorithm, value }) = checksum {
            self.text(algorithm.element(), value);
        }
    }

    fn object_checksum(&mut self, checksum: Option<&Checksum>) {
        self.part_checksum(checksum);
        self.optional(
            "ChecksumType",
            checksum.map(|checksum| ChecksumType::of(&checksum.value).name()),
        );
    }

    fn user(&mut self, name: &str) {
        self.text("ID", name);
        self.text("DisplayName", name);
    }

    fn account(&mut self, account: &Account) {
        if let Some(user) = &account.user {
            return self.user(user);
        }
        self.text("ID", &account.id);
        self.markup("<DisplayName>holdfast</DisplayName>");
    }

    fn owner(&mut self, account: &Account) {
        self.element("Owner", |xml| xml.account(account));
    }

    fn storage_class(&mut self) {
        self.markup("<StorageClass>STANDARD</StorageClass>");
    }
}

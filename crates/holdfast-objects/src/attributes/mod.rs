//! What Holdfast stores with an object besides the client's own headers: tags, ACL, lock and encryption. They are typed
//! values everywhere else, and strings only here and in `encryption.rs`, `lock.rs` and `side_entries.rs`.
//!
//! An attribute is encoded as one `holdfast-*` pair among the stored headers. A later value of a [`MutableAttribute`]
//! is an amendment of that pair (rule V6), or an entry in a side record while the bucket still has those.
//! docs/internals/format.md has the bytes.
//!
//! **Invariant**: [`Attributes`] decodes only what it is asked for, so a request pays for no feature that
//! it does not use.

mod encryption;
mod lock;
mod side_entries;
#[cfg(test)]
mod tests;

pub use encryption::shown_encryption;
pub(crate) use encryption::{KeyRecipe, KeySource, Seal, is_of_encryption};
pub use lock::{lock_of, retention_of, s3_lock};
pub(crate) use side_entries::SideEntries;

use holdfast_core::types::amendment::AmendedHeader;
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::format::content::ContentView;
use holdfast_s3::error::S3Result;
use holdfast_s3::model::acl;
use holdfast_s3::model::acl::Acl;
use holdfast_s3::model::encryption::SSE_HEADER;
use holdfast_s3::model::object_headers;
use holdfast_s3::model::object_headers::{OWN_PREFIX, WEBSITE_REDIRECT};
use holdfast_s3::model::tags;
use holdfast_s3::model::tags::Tags;

/// The stored headers of a sibling or an upload: pairs of a name and a value, sorted by name.
pub type StoredHeaders = Vec<(String, String)>;

/// A value that is stored as one header.
pub trait Attribute {
    const HEADER: &'static str;

    /// Parses the attribute from its header's value. An object without the header has the attribute's default.
    fn decode(text: Option<&str>) -> Self;

    fn encode(&self) -> String;
}

/// An attribute that clients can change after the put.
pub trait MutableAttribute: Attribute {
    /// The last segment of the key of the attribute's side record.
    const FIELD: &'static str;
    const AMENDED: AmendedHeader;
}

impl Attribute for Tags {
    const HEADER: &'static str = tags::STORED_HEADER;

    fn decode(text: Option<&str>) -> Self {
        Self::stored(text)
    }

    fn encode(&self) -> String {
        self.to_string()
    }
}

impl MutableAttribute for Tags {
    const FIELD: &'static str = "tags";
    const AMENDED: AmendedHeader = AmendedHeader::Tags;
}

impl Attribute for Acl {
    const HEADER: &'static str = acl::STORED_HEADER;

    fn decode(text: Option<&str>) -> Self {
        Self::stored(text)
    }

    fn encode(&self) -> String {
        self.to_string()
    }
}

impl MutableAttribute for Acl {
    const FIELD: &'static str = "acl";
    const AMENDED: AmendedHeader = AmendedHeader::Acl;
}

/// The attributes among the headers of a sibling or an upload.
#[derive(Clone)]
pub struct Attributes<'a>(Pairs<'a>);

#[derive(Clone)]
enum Pairs<'a> {
    Decoded(&'a [(String, String)]),
    /// The still encoded headers of a listing's entry, which a listing does not decode.
    Listed(ContentView<'a>),
}

impl<'a> Attributes<'a> {
    pub const fn new(headers: &'a [(String, String)]) -> Self {
        Self(Pairs::Decoded(headers))
    }

    pub fn of(sibling: &'a Sibling) -> Self {
        Self::new(&sibling.content.headers)
    }

    pub fn listed(content: &ContentView<'a>) -> Self {
        Self(Pairs::Listed(content.clone()))
    }

    pub fn get<A: Attribute>(&self) -> A {
        A::decode(self.text(A::HEADER))
    }

    pub fn has<A: Attribute>(&self) -> bool {
        self.text(A::HEADER).is_some()
    }

    /// The object's owner, from its first ACL: no later ACL changes it. `None`: the owner of the bucket.
    pub fn owner(&self) -> Option<&'a str> {
        self.text(Acl::HEADER).and_then(Acl::stored_owner)
    }

    /// The header of one attribute as it is stored, for a copy that keeps it.
    pub(crate) fn only<A: Attribute>(&self) -> StoredHeaders {
        Vec::from_iter(self.text(A::HEADER).map(|text| (A::HEADER.to_owned(), text.to_owned())))
    }

    fn text(&self, name: &str) -> Option<&'a str> {
        match &self.0 {
            Pairs::Decoded(headers) => object_headers::get(headers, name),
            Pairs::Listed(content) => content
                .headers()
                .find_map(|(its, value)| (its == name).then_some(value)),
        }
    }
}

/// Builds stored headers that consist of only this attribute.
pub(crate) fn alone<A: Attribute>(value: &A) -> StoredHeaders {
    vec![(A::HEADER.to_owned(), value.encode())]
}

/// Adds an attribute to the headers of a new object. Fails if they become too large.
pub(crate) fn add<A: Attribute>(headers: &mut StoredHeaders, value: &A) -> S3Result<()> {
    headers.push((A::HEADER.to_owned(), value.encode()));
    *headers = object_headers::sort_and_check(std::mem::take(headers))?;
    Ok(())
}

pub(crate) fn remove<A: Attribute>(headers: &mut StoredHeaders) {
    headers.retain(|(name, _)| name != A::HEADER);
}

/// The headers of a copy that keeps the metadata of its source. Attributes and the website redirect still come from
/// the request.
pub(crate) fn of_copy(mut requested: StoredHeaders, source: &[(String, String)]) -> S3Result<StoredHeaders> {
    requested.retain(|(name, _)| name == WEBSITE_REDIRECT || name.starts_with(OWN_PREFIX));
    let is_copied =
        |name: &str| !object_headers::is_internal(name) && name != WEBSITE_REDIRECT && !name.starts_with(SSE_HEADER);
    requested.extend(source.iter().filter(|(name, _)| is_copied(name)).cloned());
    object_headers::sort_and_check(requested)
}

/// Selects the stored headers on which the response to a write depends: tags and the kind of encryption.
pub(crate) fn for_answer(headers: &[(String, String)]) -> StoredHeaders {
    let is_needed = |name: &str| name.starts_with(SSE_HEADER) || name == Tags::HEADER;
    headers.iter().filter(|(name, _)| is_needed(name)).cloned().collect()
}

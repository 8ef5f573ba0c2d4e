//! The body of a side record: for each sibling whose attribute was changed, an entry (one line of text) with its identity, its
//! dot and the value.

use holdfast_core::types::ids::RequestId;
use holdfast_core::types::record::Sibling;

use super::{Attributes, MutableAttribute};

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct SideEntries(String);

/// Whether a side record's entry belongs to `sibling`. It matches by request id and ETag, because a retried put changes
/// the dot (rules D4, D7). Request ids are not compared as text, because a retry may have another nonce.
fn is_identity_of(identity: &str, sibling: &Sibling) -> bool {
    identity.split_once('/').is_some_and(|(request, etag)| {
        etag == sibling.content.etag && u128::from_str_radix(request, 16).map(RequestId) == Ok(sibling.request)
    })
}

/// Splits an entry of a side record into the sibling's identity, its dot and the attribute's value.
fn fields(line: &str) -> [&str; 3] {
    let mut fields = line.splitn(3, ' ');
    std::array::from_fn(|_| fields.next().unwrap_or_default())
}

impl SideEntries {
    /// Decodes the body of a side record. `None` if the body is damaged.
    pub(crate) fn decode(body: &[u8]) -> Option<Self> {
        Some(Self(str::from_utf8(body).ok()?.to_owned()))
    }

    /// The sibling's attribute from the side record, or else from its headers. An amended header supersedes the entry.
    pub(crate) fn value_of<A: MutableAttribute>(&self, sibling: &Sibling) -> A {
        match self
            .text_of(sibling)
            .filter(|_| !sibling.content.is_amended(A::AMENDED))
        {
            Some(text) => A::decode(Some(text)),
            None => Attributes::of(sibling).get(),
        }
    }

    pub(crate) fn text_of(&self, sibling: &Sibling) -> Option<&str> {
        let mut lines = self.0.lines().map(fields);
        lines.find_map(|[id, _, value]| is_identity_of(id, sibling).then_some(value))
    }
}

//! The metadata and tags of listed objects, for MinIO's `metadata=true`.
//!
//! **Invariant**: the right to list reveals neither. Each is authorized like a request for it.

use holdfast_core::wire::format::content::ContentView;
use holdfast_core::wire::request::WantedBodies;
use holdfast_s3::error::S3Error;
use holdfast_s3::response::listings::ListedDetails;
use http::StatusCode;

use super::ObjectRef;
use crate::access::{self, Caller, WantedAction};
use crate::attributes::{Attributes, KeySource};
use crate::backend::records::side_records::has_tag_entries;
use crate::error::{BackendResult, OperationError};

impl ObjectRef<'_> {
    /// Returns the metadata and tags of a listed object, as far as the client may read them.
    pub async fn listed_details(self, caller: &Caller, listed: &ContentView<'_>) -> BackendResult<ListedDetails> {
        let open = |action| {
            let wanted = WantedAction::on_object(action, self.key).at(self.name);
            access::open_object(self.backend, caller, &self.bucket.name, wanted)
        };
        // Read the object if its rights depend on it, or if the bucket has a source, whose listings lack headers.
        let needs_read = |object: ObjectRef<'_>| object.pending.is_some() || self.bucket.settings.has_source();
        let headers = async {
            let opened = open("GetObject").await?;
            if needs_read(ObjectRef::of(&opened)) {
                return Ok(ObjectRef::of(&opened)
                    .get(WantedBodies::None)
                    .await?
                    .sibling
                    .content
                    .headers);
            }
            Ok(listed
                .headers()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect())
        };
        let tags = async {
            let opened = open("GetObjectTagging").await?;
            if needs_read(ObjectRef::of(&opened)) || has_tag_entries(self.bucket) {
                return Ok(ObjectRef::of(&opened).tags().await?.1);
            }
            Ok(Attributes::listed(listed).get())
        };
        let headers = if_readable(caller, headers.await)?.filter(|headers| {
            // Hide the headers where a HEAD would fail: SSE-KMS needs a signature, and no listing sends an SSE-C key.
            match Attributes::new(headers).key_source() {
                KeySource::Cluster => true,
                KeySource::Named(_) => !caller.principal.is_empty(),
                KeySource::Customer => false,
            }
        });
        let tags = if_readable(caller, tags.await)?;
        Ok(ListedDetails { headers, tags })
    }
}

/// Maps "denied" and "not found" to `None`. Any other error fails the listing, because a client may delete the objects
/// that seem to lack a tag.
fn if_readable<T>(caller: &Caller, read: BackendResult<T>) -> BackendResult<Option<T>> {
    match read {
        Err(OperationError::Denied(_)) if !caller.source.steps.has_denied() => Ok(None),
        Err(error) if S3Error::from(error.clone()).code.status() == StatusCode::NOT_FOUND => Ok(None),
        read => read.map(Some),
    }
}

//! Confines a client that writes only by the bucket's grant `WRITE` to new keys and to its own objects
//! and uploads ("What permissions can I grant?" in the S3 user guide).
//!
//! **Weak**: the owner is read when the request begins. An object that another client writes while
//! the body of a put still arrives is replaced.

use holdfast_core::types::bucket::{Bucket, Versioning};
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::request::WantedBodies;
use holdfast_s3::model::names::ANONYMOUS_ID;

use super::{Caller, WantedAction};
use crate::attributes::Attributes;
use crate::backend::identity::rows::UserKind;
use crate::backend::records::RecordRef;
use crate::error::BackendResult;

impl Caller {
    /// The owner of the objects that the client writes into a bucket with ACLs. `None`: the owner of the bucket.
    pub(crate) fn writer_id(&self) -> Option<&str> {
        self.user
            .as_deref()
            .or(self.principal.is_empty().then_some(ANONYMOUS_ID))
    }

    /// Like [`Self::writer_id`], but `None` (the bucket's owner) for a shared user in a bucket without an owner.
    pub(crate) fn writer_id_in(&self, bucket: &Bucket) -> Option<&str> {
        let is_as_owner = self.user_kind() == Some(UserKind::Shared) && !self.is_guest_in(bucket);
        self.writer_id().filter(|_| !is_as_owner)
    }

    /// The name that is stored as the initiator of this client's uploads.
    pub fn initiator(&self) -> &str {
        self.writer_id().unwrap_or(&self.principal)
    }
}

/// Refuses a put or a deletion that would replace a sibling of another owner.
pub(crate) async fn require_own_siblings(
    object: RecordRef<'_>,
    caller: &Caller,
    wanted: WantedAction<'_>,
) -> BackendResult<()> {
    if wanted.key.is_empty() || !matches!(wanted.action, "PutObject" | "DeleteObject") {
        return Ok(());
    }
    let is_replaceable = |sibling: &Sibling| {
        let owner = Attributes::of(sibling).owner();
        sibling.content.is_deletion() || (owner.is_some() && owner == caller.writer_id())
    };
    // If the cached versioning state may be stale, both the current and the null version must be checked.
    let assumed = object.backend.with_possible_versions(object.bucket);
    let bucket = assumed.as_deref().unwrap_or(object.bucket);
    let object = RecordRef { bucket, ..object };
    let mut records = vec![object.read_for_client(None, WantedBodies::None).await?.record];
    if object.bucket.settings.versioning == Versioning::Suspended {
        // With versioning suspended, also check the null version: the write replaces it even if it is not current.
        let null = object.at(Some(VersionId::NULL));
        records.push(null.read_for_client(None, WantedBodies::None).await?.record);
    }
    if records.iter().flat_map(|record| record.siblings()).all(is_replaceable) {
        return Ok(());
    }
    Err(caller
        .denied(&object.bucket.name, wanted)
        .followed_by(": the object has another owner, and the grant WRITE covers only new keys and one's own objects"))
}

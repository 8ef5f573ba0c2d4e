//! Moves an object to another key or bucket: a faithful copy, and then a conditional deletion of the source.
//!
//! **Invariants**: the source is deleted only after its copy is durable, and only if it is still the very write that
//! was copied (rule J4). The copy is a Paxos round, which without `replaces` decides that the target is free (rule C4).
//!
//! **Weak**: a move is not atomic, so a failure can leave both objects. If the client disconnects while an object of
//! several parts is copied, the copy's upload stays open.

use holdfast_core::types::bucket::Conflict;
use holdfast_core::types::condition::Unmet;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::{WantedBodies, WriteError, WriteFault};
use holdfast_s3::error::ErrorCode::InvalidRequest;
use holdfast_s3::model::tags::Tags;
use holdfast_s3::model::write_conditions::{EtagList, WriteConditions};

use super::ObjectRef;
use super::copy::SourceObject;
use super::restore::encryption_request;
use crate::access::{self, Caller, WantedAction};
use crate::backend::Backend;
use crate::backend::records::WriteOptions;
use crate::error::{BackendResult, OperationError};
use crate::names::request_id::public_write_id;

/// One object to move. The front end has validated the keys.
#[derive(Clone, Copy, Debug)]
pub struct ObjectMove<'a> {
    pub bucket: &'a str,
    pub key: &'a str,
    pub to_bucket: &'a str,
    pub to_key: &'a str,
    /// Whether the move may replace an object under the target key.
    pub replaces: bool,
}

/// Why a move has failed, and how far it came. The source is kept, unless the outcome of its deletion is unknown.
#[derive(Debug)]
pub enum MoveError {
    /// The target key already has an object. Nothing was changed.
    TargetExists,
    NotCopied(OperationError),
    /// The copy exists, but the source was overwritten meanwhile.
    SourceChanged,
    /// The copy exists, but the deletion of the source has failed.
    NotDeleted(OperationError),
}

impl From<OperationError> for MoveError {
    fn from(error: OperationError) -> Self {
        Self::NotCopied(error)
    }
}

/// Moves one object. The rights to read and delete the source and to write the target are checked before the copy.
pub async fn move_object(backend: &Backend, caller: &Caller, wanted: ObjectMove<'_>) -> Result<(), MoveError> {
    let (source, tags) = open_for_move(backend, caller, wanted).await?;
    let content = &source.found.sibling.content;
    let unchanged = WriteConditions {
        if_match: Some(EtagList::OneOf(vec![content.etag.clone()])),
        ..WriteConditions::default()
    };
    let deletion = WantedAction::delete(wanted.key).with_conditions(&unchanged);
    let from_bucket = access::open_bucket(backend, caller, wanted.bucket, deletion).await?;
    // An empty `If-None-Match` always holds, but makes the copy a Paxos round. A plain write could be concurrent with
    // the deletion of an opposite move, which would hide it.
    let always = (!backend.client.is_planted(Planted::MoveCopiesWithoutRound)).then(|| EtagList::OneOf(Vec::new()));
    let free = WriteConditions {
        if_none_match: if wanted.replaces { always } else { Some(EtagList::Any) },
        ..WriteConditions::default()
    };
    let request = encryption_request(&content.headers);
    let put = WantedAction::put_with(wanted.to_key, &request).with_conditions(&free);
    let to_bucket = access::open_bucket(backend, caller, wanted.to_bucket, put).await?;
    let target = ObjectRef::new(backend, &to_bucket, wanted.to_key).with_caller(caller);
    // Check the target key only to save a useless copy. It cannot be our own copy, as moves are no retries (rule C8).
    if !wanted.replaces && target.has_value().await? {
        return Err(MoveError::TargetExists);
    }
    backend.fairness.costly.pace_write(caller.tenant()).await;
    let options = target.conditional_options(caller, "CopyObject", free.clone());
    match Box::pin(target.copy_faithfully(caller, put, &source, tags, options)).await {
        Err(error) if unmet(&error) == Some(Unmet::OtherObject) => return Err(MoveError::TargetExists),
        copied => copied?,
    };
    let moved = ObjectRef::new(backend, &from_bucket, wanted.key).with_caller(caller);
    let options = WriteOptions {
        if_write: (!backend.client.is_planted(Planted::MoveDeletesByEtag))
            .then(|| public_write_id(source.found.sibling.request).into()),
        ..moved.conditional_options(caller, "DeleteObject", unchanged)
    };
    let Err(error) = moved.delete(options).await else {
        return Ok(());
    };
    match unmet(&error) {
        Some(Unmet::NoObject) => Ok(()),
        Some(Unmet::OtherObject) => Err(MoveError::SourceChanged),
        _ => Err(MoveError::NotDeleted(error)),
    }
}

async fn open_for_move<'a>(
    backend: &'a Backend,
    caller: &Caller,
    wanted: ObjectMove<'a>,
) -> BackendResult<(SourceObject<'a>, Tags)> {
    if (wanted.bucket, wanted.key) == (wanted.to_bucket, wanted.to_key) {
        return Err(InvalidRequest.because("an object cannot be moved onto itself").into());
    }
    let open = || {
        SourceObject::open(
            backend,
            caller,
            wanted.bucket,
            WantedAction::get(wanted.key),
            None,
            true,
        )
    };
    let (mut source, mut tags) = open().await?;
    if source.bucket.settings.is_importing() {
        // Import the source object first, because only the cluster's copy has its parts and its encryption key.
        ObjectRef::unchecked(backend, &source.bucket, wanted.key)
            .unjudged()
            .copy_first()
            .await?;
        (source, tags) = open().await?;
    }
    if source.bucket.conflict == Conflict::Siblings && source.found.sibling_count > 1 {
        let lossy = "the key has concurrent versions, of which a move would keep only one; resolve the conflict first";
        return Err(InvalidRequest.because(lossy).into());
    }
    Ok((source, tags.unwrap_or_default()))
}

impl ObjectRef<'_> {
    async fn has_value(self) -> BackendResult<bool> {
        let got = self.record(None, WantedBodies::None).await?;
        Ok(got.record.visible().is_some())
    }

    fn conditional_options(self, caller: &Caller, operation: &str, conditions: WriteConditions) -> WriteOptions {
        WriteOptions {
            condition: self.condition(conditions),
            ..self.write_options(&caller.principal, operation, None)
        }
    }
}

/// Why the condition of a write did not hold, if that is why it failed.
const fn unmet(error: &OperationError) -> Option<Unmet> {
    match error {
        OperationError::Write(WriteError {
            fault: WriteFault::Unmet(unmet),
            ..
        }) => Some(*unmet),
        OperationError::PreconditionFailed => Some(Unmet::OtherObject),
        OperationError::NoSuchKey(_) => Some(Unmet::NoObject),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use holdfast_core::types::bucket::Versioning;
    use holdfast_core::types::condition::WriteCondition;
    use holdfast_core::types::content::StoredBody;
    use holdfast_core::wire::request::PutValue;
    use holdfast_node::cluster::CreateBucket;

    use super::*;
    use crate::backend::BackendConfig;
    use crate::features;
    use crate::server::MemoryNode;

    /// ETag and second did not tell the source from the copy that an opposite move had put in its place.
    #[tokio::test]
    async fn a_move_deletes_only_the_write_that_it_has_copied() {
        let backend = features::new_backend(MemoryNode::start("key", "secret"), &BackendConfig::default());
        let kinds = [
            Versioning::Off,
            Versioning::Enabled,
            Versioning::Suspended,
            Versioning::Locked,
        ];
        for (versioning, strict) in kinds.into_iter().flat_map(|kind| [(kind, false), (kind, true)]) {
            let new = CreateBucket {
                versioning,
                strict,
                ..CreateBucket::default()
            };
            let name = format!("b-{}-{strict}", versioning as u8);
            let bucket = backend.client.create_bucket(&name, new).await.unwrap().bucket;
            let (object, mut deletions) = (ObjectRef::unchecked(&backend, &bucket, "k"), Vec::new());
            for _ in 0..2 {
                let value = PutValue::Object {
                    etag: "same".into(),
                    headers: Vec::new(),
                    body: StoredBody::Inline(Bytes::new()),
                };
                object.write(value, WriteOptions::default()).await.unwrap();
                let found = object.get(WantedBodies::None).await.unwrap();
                deletions.push(WriteOptions {
                    condition: Some(Box::new(WriteCondition::matching("same".into()))),
                    if_write: Some(public_write_id(found.sibling.request).into()),
                    ..WriteOptions::default()
                });
            }
            let refusal = object.delete(deletions[0].clone()).await.unwrap_err();
            assert_eq!(unmet(&refusal), Some(Unmet::OtherObject), "{name}");
            assert_eq!(object.has_value().await, Ok(true), "{name}");
            for _attempt in 0..2 {
                object.delete(deletions[1].clone()).await.unwrap();
                assert_eq!(object.has_value().await, Ok(false), "{name}");
            }
        }
    }
}

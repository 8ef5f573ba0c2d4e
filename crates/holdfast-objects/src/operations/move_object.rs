//! Moves an object to another key or bucket: a faithful copy, and then a conditional deletion of the source.
//!
//! **Invariants**: the source is deleted only after its copy is durable, and only if it still has the ETag, size and
//! time of what was copied. Without `replaces`, a Paxos round decides that the target is free (rule C4).
//!
//! **Weak**: a move is not atomic, so a failure can leave both objects. If the client disconnects while an object of
//! several parts is copied, the copy's upload stays open.

use std::time::Duration;

use holdfast_core::types::bucket::Conflict;
use holdfast_core::types::condition::Unmet;
use holdfast_core::wire::request::{WantedBodies, WriteError, WriteFault};
use holdfast_node::clock::unix_ms;
use holdfast_s3::error::ErrorCode::InvalidRequest;
use holdfast_s3::model::tags::Tags;
use holdfast_s3::model::write_conditions::{EtagList, WriteConditions};

use super::ObjectRef;
use super::copy::SourceObject;
use super::restore::encryption_request;
use crate::access::{Caller, WantedAction};
use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};
use crate::records::WriteOptions;

/// One object to move. The front end has validated the keys.
#[derive(Clone, Copy, Debug)]
pub struct ObjectMove<'a> {
    pub bucket: &'a str,
    pub key: &'a str,
    pub to_bucket: &'a str,
    pub to_key: &'a str,
    /// Whether an object under the new key may be replaced.
    pub replaces: bool,
}

/// How far a move came. The source is kept in each case, unless the outcome of its deletion is unknown.
#[derive(Debug)]
pub enum MoveError {
    /// The new key has an object. Nothing was changed.
    TargetExists,
    NotCopied(OperationError),
    /// The copy exists, but the source was overwritten meanwhile.
    SourceChanged,
    /// The copy exists.
    NotDeleted(OperationError),
}

impl From<OperationError> for MoveError {
    fn from(error: OperationError) -> Self {
        Self::NotCopied(error)
    }
}

impl Backend {
    /// Needs the rights to read and delete the source and to write the target. All are checked before the copy begins.
    pub async fn move_object(&self, caller: &Caller, wanted: ObjectMove<'_>) -> Result<(), MoveError> {
        let (source, tags) = self.open_for_move(caller, wanted).await?;
        let content = &source.found.sibling.content;
        let unchanged = WriteConditions {
            if_match: Some(EtagList::OneOf(vec![content.etag.clone()])),
            size: Some(content.size),
            modified_s: Some(source.found.modified_ms() / 1000),
            if_none_match: None,
        };
        let deletion = WantedAction::delete(wanted.key).with_conditions(&unchanged);
        let from_bucket = self.bucket(caller, wanted.bucket, deletion).await?;
        let free = WriteConditions {
            if_none_match: (!wanted.replaces).then_some(EtagList::Any),
            ..WriteConditions::default()
        };
        let request = encryption_request(&content.headers);
        let put = WantedAction::put_with(wanted.to_key, &request).with_conditions(&free);
        let to_bucket = self.bucket(caller, wanted.to_bucket, put).await?;
        let target = self.object(&to_bucket, wanted.to_key).by(caller);
        // This read only saves a useless copy. A move has no request id, so it is never the retry of rule C8.
        if !wanted.replaces && target.has_value().await? {
            return Err(MoveError::TargetExists);
        }
        // An opposite move may be about to delete the target. Its condition has whole seconds, so it notices our write
        // only if that falls into a later second than the source.
        if wanted.replaces && unchanged.modified_s >= Some(unix_ms() / 1000) {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        self.fairness.costly.pace_write(caller.tenant()).await;
        let options = target.conditional_options(caller, "CopyObject", free.clone());
        match Box::pin(target.copy_faithfully(caller, put, &source, tags, options)).await {
            Err(error) if unmet(&error) == Some(Unmet::OtherObject) => return Err(MoveError::TargetExists),
            copied => copied?,
        };
        let moved = self.object(&from_bucket, wanted.key).by(caller);
        let options = moved.conditional_options(caller, "DeleteObject", unchanged);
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
        &'a self,
        caller: &Caller,
        wanted: ObjectMove<'a>,
    ) -> BackendResult<(SourceObject<'a>, Tags)> {
        if (wanted.bucket, wanted.key) == (wanted.to_bucket, wanted.to_key) {
            return Err(InvalidRequest.because("an object cannot be moved onto itself").into());
        }
        let open = || SourceObject::open(self, caller, wanted.bucket, WantedAction::get(wanted.key), None, true);
        let (mut source, mut tags) = open().await?;
        if source.bucket.settings.is_importing() {
            // During an import, only a copy has the object's parts and its key.
            self.object(&source.bucket, wanted.key).unjudged().copy_first().await?;
            (source, tags) = open().await?;
        }
        if source.bucket.conflict == Conflict::Siblings && source.found.sibling_count > 1 {
            let lossy =
                "the key has concurrent versions, of which a move would keep only one; resolve the conflict first";
            return Err(InvalidRequest.because(lossy).into());
        }
        Ok((source, tags.unwrap_or_default()))
    }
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

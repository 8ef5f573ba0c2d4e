//! Reads what policies must know of a write beyond its request: the bucket's default encryption, and
//! what the upload that it continues will store.
//!
//! Nothing is read unless a policy has a condition on those.

use std::cell::Cell;
use std::sync::Arc;

use holdfast_core::types::bucket::Bucket;
use holdfast_s3::configuration::encryption::BucketEncryption;
use holdfast_s3::model::encryption::Encryption;
use holdfast_s3::policy::{Permission, PolicyHolder, PolicyRequest};

use super::rights::authorize;
use super::{Caller, WantedAction};
use crate::backend::configurations::BucketFeature;
use crate::backend::records::RecordRef;
use crate::backend::{Backend, UploadOrigin};
use crate::error::BackendResult;

#[derive(Default, Debug)]
pub struct WriteFacts {
    default_encryption: Option<Encryption>,
    upload: Option<Arc<UploadOrigin>>,
}

impl WriteFacts {
    pub(crate) const fn default_encryption(&self) -> Option<&Encryption> {
        self.default_encryption.as_ref()
    }

    pub fn upload(&self) -> Option<&[(String, String)]> {
        self.upload.as_ref().map(|origin| origin.headers.as_slice())
    }
}

impl<'a> WantedAction<'a> {
    pub(crate) const fn knowing(self, write_facts: Option<&'a WriteFacts>) -> Self {
        Self { write_facts, ..self }
    }
}

/// Looks up what policy conditions test of a write beyond its request, such as the bucket's default
/// encryption. Returns `None` if no policy depends on that.
pub(crate) async fn write_facts(
    backend: &Backend,
    caller: &Caller,
    bucket: Option<&Bucket>,
    wanted: WantedAction<'_>,
) -> BackendResult<Option<Box<WriteFacts>>> {
    let has_facts = |bucket: &&Bucket| wanted.upload.is_some() || BucketFeature::Encryption.is_in(bucket);
    match bucket.filter(has_facts) {
        Some(bucket) if wanted.action == "PutObject" && judges_new_objects(backend, caller, bucket) => {
            // The box keeps this rarely used future from enlarging the future of every request.
            let facts = Box::pin(read_write_facts(backend, caller, bucket, wanted)).await?;
            Ok(Some(Box::new(facts)))
        }
        _ => Ok(None),
    }
}

fn judges_new_objects(backend: &Backend, caller: &Caller, bucket: &Bucket) -> bool {
    let is_asked = Cell::new(false);
    // Ignore an unreadable policy here, because it makes the authorization that follows fail.
    let _ = caller.ask_policies(&backend.policies, &PolicyRequest::default(), &|policy, _| {
        is_asked.set(is_asked.get() || policy.parsed.judges_new_objects());
        Permission::Unstated
    });
    let parse = |text| backend.policies.get(text, PolicyHolder::Bucket(&bucket.name));
    is_asked.get()
        || (bucket.access.policy.as_ref()).is_some_and(|text| parse(text).is_ok_and(|it| it.judges_new_objects()))
}

async fn read_write_facts(
    backend: &Backend,
    caller: &Caller,
    bucket: &Bucket,
    wanted: WantedAction<'_>,
) -> BackendResult<WriteFacts> {
    let mut facts = WriteFacts::default();
    match wanted.upload {
        None => {
            let rules = backend.rules_of::<BucketEncryption>(bucket).await?;
            facts.default_encryption = rules.and_then(|rules| rules.by_default.clone());
        }
        // Authorize before reading the upload, so that a client that would be refused anyway causes no read.
        Some(id) => {
            authorize(backend, caller, &bucket.name, Some(bucket), wanted)?;
            facts.upload = Some(RecordRef::new(backend, bucket, wanted.key).upload_origin(id).await?);
        }
    }
    Ok(facts)
}

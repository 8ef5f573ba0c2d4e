//! Reads and sets the ACLs of objects. A sibling's first ACL is among its headers, and a later one amends it (rule V6).
//! Earlier releases may have stored the later one in a side record.

use holdfast_core::types::amendment::Change;
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::registry_change::CHANGE_ATTEMPTS_MAX;
use holdfast_core::wire::request::WantedBodies;
use holdfast_s3::configuration::notification::EventName;
use holdfast_s3::model::acl::{Acl, AclPermission, Grantee, ObjectOwnership, RequestedAcl};
use holdfast_s3::model::versions::VersionName;

use super::ObjectRef;
use super::write::CONTENDED;
use crate::access::open_object::ShownSiblings;
use crate::access::rights::{Ruling, acl_of, ownership_of};
use crate::access::{self, Caller, WantedAction};
use crate::attributes::{self, Attribute, Attributes};
use crate::backend::configurations::BucketFeature;
use crate::buckets::ownership::{check_acl, ignores_acls, requested_acl};
use crate::error::{BackendResult, OperationError};
use crate::names::versions::sibling_name;

impl ObjectRef<'_> {
    /// Adds the owner and the ACL that a request gives a new object to the headers that are stored.
    pub async fn add_acl(
        self,
        caller: &Caller,
        wanted: WantedAction<'_>,
        stored: &mut Vec<(String, String)>,
    ) -> BackendResult<()> {
        let Self { backend, bucket, .. } = self;
        let ownership = ownership_of(&bucket.access);
        let requested = requested_acl(backend, ownership, wanted.headers).await?;
        if requested.is_none() && !ownership.has_acls() {
            return Ok(());
        }
        let (requested, bucket_owner) = (
            requested.unwrap_or_default(),
            backend.owner_id(&bucket.access.ownership),
        );
        let owner = match (ownership, caller.writer_id_in(bucket)) {
            (ObjectOwnership::BucketOwnerEnforced, _) | (_, None) => Grantee::BucketOwner,
            (ObjectOwnership::BucketOwnerPreferred, _) if requested.gives_all_to(bucket_owner) => Grantee::BucketOwner,
            (_, Some(user)) => Grantee::Id(user.to_owned()),
        };
        let acl = requested.resolve(owner, bucket_owner)?;
        if acl.is_private() {
            return Ok(());
        }
        if acl.is_shared() && ownership.has_acls() {
            let facts = access::write_facts(backend, caller, Some(bucket), wanted).await?;
            let wanted = wanted.knowing(facts.as_deref()).also("PutObjectAcl");
            let is_granted = caller.writer_id().is_some()
                && acl_of(&bucket.access).allows(caller.as_grantee(bucket), AclPermission::Write);
            match access::rule(backend, caller, &bucket.name, Some(bucket), wanted)? {
                Ruling::Allowed => {}
                Ruling::LeftToAcl if is_granted => {}
                _ => return Err(caller.denied(&bucket.name, wanted)),
            }
        }
        // The box keeps the listing of access keys from enlarging the future of every put.
        Box::pin(self.check_acl(caller, &acl)).await?;
        Ok(attributes::add(stored, &acl)?)
    }

    async fn check_acl(self, caller: &Caller, acl: &Acl) -> BackendResult<()> {
        // An unsigned request may name no user in an ACL, because the response would reveal which users exist.
        if caller.principal.is_empty() && !acl.named_ids().is_empty() {
            return Err(OperationError::Denied(
                "a request that is not signed may not name users in an ACL".into(),
            ));
        }
        check_acl(self.backend, &self.bucket.access, acl).await
    }

    pub async fn acl(self) -> BackendResult<(VersionName, Acl)> {
        if !ownership_of(&self.bucket.access).has_acls() {
            let found = self.get(WantedBodies::None).await?;
            return Ok((found.version_name(), Attributes::new(&[]).get()));
        }
        let changed = self.unjudged().changed_acls().await?;
        let found = self.get(WantedBodies::None).await?;
        Ok((found.version_name(), changed.of(&found.sibling)))
    }

    /// The sibling's revision number, if a confirmed read shows this ACL on it. `None` in a bucket without events.
    async fn revision_with(self, sibling: &Sibling, acl: &Acl) -> Option<u32> {
        if !BucketFeature::Events.is_in(self.bucket) {
            return None;
        }
        let changed = self.unjudged().changed_acls().await.ok()?;
        let read = self.unjudged().read_confirmed(WantedBodies::None).await.ok()?;
        let found = read.record.visible()?;
        (found.request == sibling.request && changed.of(found) == *acl).then_some(found.content.revision.number)
    }

    /// Replaces the ACL of the newest sibling.
    pub async fn set_acl(self, caller: &Caller, requested: &RequestedAcl) -> BackendResult<VersionName> {
        let (backend, access) = (self.backend, &self.bucket.access);
        let bucket_owner = backend.owner_id(&access.ownership);
        if !ownership_of(access).has_acls() {
            let (version, old) = self.acl().await?;
            let acl = requested.resolve(old.owner, bucket_owner)?;
            let is_accepted = requested.gives_all_to(bucket_owner)
                || (!acl.is_shared() && ignores_acls(backend, ownership_of(access)).await?);
            if !is_accepted {
                self.check_acl(caller, &acl).await?;
            }
            return Ok(version);
        }
        for _ in 0..CHANGE_ATTEMPTS_MAX {
            let got = self
                .judged_record(None, WantedBodies::None, ShownSiblings::Newest)
                .await?;
            let sibling = got.record.visible().ok_or_else(|| self.absence(&got.record))?;
            let version = got.record.version();
            // Read the object's owner from its stored header, which is always correct because the owner never changes.
            let acl = requested.resolve(Attributes::of(sibling).get::<Acl>().owner, bucket_owner)?;
            self.check_acl(caller, &acl).await?;
            let before = Box::pin(self.revision_with(sibling, &acl)).await;
            self.before_change(EventName::PUT_ACL).await?;
            if self.amend((version, sibling), Change::Acl(acl.encode()), false).await? {
                // Emit no event if the ACL stays the same, unless another change has come in between.
                let is_unchanged = match before {
                    Some(before) => Box::pin(self.revision_with(sibling, &acl))
                        .await
                        .is_some_and(|after| after <= before + 1),
                    None => false,
                };
                if !is_unchanged {
                    self.after_change(EventName::PUT_ACL, version, sibling).await?;
                }
                return Ok(sibling_name(version, sibling));
            }
        }
        Err(CONTENDED)
    }
}

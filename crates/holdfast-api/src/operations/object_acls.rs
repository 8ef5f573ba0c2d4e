//! The ACLs of objects. The first one of a version is among its headers, and a later one in a side
//! record.
//!
//! **Invariant**: an ACL is judged in the read that returns its version. A judgement before that read
//! would let a stranger have the private object that has replaced a public one in between.

use std::sync::Arc;

use holdfast_core::bucket::Bucket;
use holdfast_core::ids::Dot;
use holdfast_core::record::Version;
use holdfast_core::registry_change::CHANGE_ATTEMPTS_MAX;
use holdfast_core::request::{GetOutcome, StateChange, WantedBodies, WriteError, WriteFault};
use holdfast_s3::acl::{Acl, AclPermission, Grantee, ObjectOwnership, RequestedAcl, STORED_HEADER};
use holdfast_s3::object_headers::sort_and_check;

use super::rights::{Ruling, acl_of, ownership_of};
use super::side_records::SideRecord;
use super::{Backend, BackendResult, Caller, ObjectRef, OperationError, WantedAction};

pub(super) const ACL_FIELD: &str = "acl";

/// An object that a client may use, or whose ACL will decide that when it is read.
pub struct OpenObject<'a> {
    pub bucket: Arc<Bucket>,
    backend: &'a Backend,
    key: &'a str,
    needed_grant: Option<NeededGrant<'a>>,
}

pub(super) struct NeededGrant<'a> {
    caller: &'a Caller,
    action: &'static str,
    permission: AclPermission,
}

/// The versions that a read shows to its client.
#[derive(Clone, Copy)]
pub(super) enum ShownVersions {
    Newest,
    All,
    One(Dot),
}

impl OpenObject<'_> {
    pub fn object(&self) -> ObjectRef<'_> {
        ObjectRef {
            needed_grant: self.needed_grant.as_ref(),
            ..self.backend.object(&self.bucket, self.key)
        }
    }

    /// Judges this version, or the newest, for a request that does not read the record.
    pub async fn judge(self, version: Option<Dot>) -> BackendResult<Arc<Bucket>> {
        if self.needed_grant.is_some() {
            let shown = version.map_or(ShownVersions::Newest, ShownVersions::One);
            self.object().record_with_acls(None, WantedBodies::None, shown).await?;
        }
        Ok(self.bucket)
    }
}

impl Backend {
    /// Like [`Self::bucket`], but the ACL of the object may allow the request, too.
    pub async fn open_object<'a>(
        &'a self,
        caller: &'a Caller,
        name: &str,
        wanted: WantedAction<'a>,
    ) -> BackendResult<OpenObject<'a>> {
        let bucket = self.unjudged_bucket(caller, name).await?;
        let has_acls = bucket
            .as_ref()
            .is_some_and(|bucket| ownership_of(&bucket.access).has_acls());
        let rule = |action| self.rule(caller, name, bucket.as_deref(), wanted.also(action));
        let WantedAction { action, key, .. } = wanted;
        let needed_grant = match (rule(action)?, AclPermission::on_object(action)) {
            (Ruling::Allowed, _) => None,
            (Ruling::LeftToAcl, Some(permission)) if has_acls => Some(NeededGrant {
                caller,
                action,
                permission,
            }),
            // s3cmd sets the ACL of each copy. That changes nothing while ACLs are off.
            (Ruling::LeftToAcl | Ruling::OutOfScope, Some(AclPermission::WriteAcp))
                if !has_acls && rule("PutObject")? == Ruling::Allowed =>
            {
                None
            }
            _ => return Err(caller.denied(name, wanted)),
        };
        Ok(OpenObject {
            bucket: bucket.ok_or_else(|| OperationError::NoSuchBucket(name.to_owned()))?,
            backend: self,
            key,
            needed_grant,
        })
    }
}

fn acl_of_version(side: &SideRecord, version: &Version) -> Acl {
    Acl::stored(side.value_of(version).or(version.content.header(STORED_HEADER)))
}

impl ObjectRef<'_> {
    /// Adds the owner and the ACL that a request gives a new object to the headers that are stored.
    pub async fn add_acl(
        self,
        caller: &Caller,
        wanted: WantedAction<'_>,
        stored: &mut Vec<(String, String)>,
    ) -> BackendResult<()> {
        let Self { backend, bucket, .. } = self;
        let requested = wanted.headers.map_or(Ok(None), RequestedAcl::from_headers)?;
        let ownership = ownership_of(&bucket.access);
        if requested.is_none() && !ownership.has_acls() {
            return Ok(());
        }
        let (requested, bucket_owner) = (
            requested.unwrap_or_default(),
            backend.owner_id(&bucket.access.ownership),
        );
        let owner = match (ownership, &caller.user) {
            (ObjectOwnership::BucketOwnerEnforced, _) | (_, None) => Grantee::BucketOwner,
            (ObjectOwnership::BucketOwnerPreferred, _) if requested.gives_all_to(bucket_owner) => Grantee::BucketOwner,
            (_, Some(user)) => Grantee::Id(user.to_string()),
        };
        let acl = requested.resolve(owner, bucket_owner)?;
        if acl.is_private() {
            return Ok(());
        }
        if acl.is_shared() && ownership.has_acls() {
            let wanted = wanted.also("PutObjectAcl");
            let is_granted =
                caller.user.is_some() && acl_of(&bucket.access).allows(caller.as_grantee(bucket), AclPermission::Write);
            match backend.rule(caller, &bucket.name, Some(bucket), wanted)? {
                Ruling::Allowed => {}
                Ruling::LeftToAcl if is_granted => {}
                _ => return Err(caller.denied(&bucket.name, wanted)),
            }
        }
        // In a box, because the future of every put would otherwise have room for a listing of keys.
        Box::pin(backend.check_acl(&bucket.access, &acl)).await?;
        stored.push((STORED_HEADER.to_owned(), acl.to_string()));
        *stored = sort_and_check(std::mem::take(stored))?;
        Ok(())
    }

    /// Reads the record and the ACLs of its versions, and refuses a client that needs a grant and has none.
    pub(super) async fn record_with_acls(
        self,
        r: Option<u8>,
        bodies: WantedBodies,
        shown: ShownVersions,
    ) -> BackendResult<(GetOutcome, SideRecord)> {
        let side = self.side_record(ACL_FIELD).await?;
        // A guest must not be able to ask for a stale read.
        let r = r.map(|r| r.max(self.bucket.settings.r));
        let got = self.unjudged_record(r, bodies).await?;
        let Some(&NeededGrant {
            caller,
            action,
            permission,
        }) = self.needed_grant
        else {
            return Ok((got, side));
        };
        let mut versions: Vec<&Version> = match shown {
            ShownVersions::Newest => got.record.visible().into_iter().collect(),
            ShownVersions::All => got.record.versions().iter().collect(),
            ShownVersions::One(dot) => got.record.find(dot).into_iter().collect(),
        };
        versions.retain(|version| !version.content.is_deletion());
        let grants =
            |version: &&Version| acl_of_version(&side, version).allows(caller.as_grantee(self.bucket), permission);
        if !versions.is_empty() && versions.iter().all(grants) {
            return Ok((got, side));
        }
        // Only a client that could list this key may learn that it is missing.
        let listing = WantedAction::list(self.key, "", 1);
        if versions.is_empty()
            && self
                .backend
                .rule(caller, &self.bucket.name, Some(self.bucket), listing)?
                == Ruling::Allowed
        {
            return Err(self.missing());
        }
        Err(caller.denied(&self.bucket.name, WantedAction::on_object(action, self.key)))
    }

    pub async fn acl(self) -> BackendResult<Acl> {
        if !ownership_of(&self.bucket.access).has_acls() {
            return self.get(WantedBodies::None).await.map(|_| Acl::stored(None));
        }
        let (got, side) = self
            .record_with_acls(None, WantedBodies::None, ShownVersions::Newest)
            .await?;
        Ok(acl_of_version(
            &side,
            got.record.visible().ok_or_else(|| self.missing())?,
        ))
    }

    /// Replaces the ACL of the newest version.
    pub async fn set_acl(self, requested: &RequestedAcl) -> BackendResult<()> {
        let (backend, access) = (self.backend, &self.bucket.access);
        let bucket_owner = backend.owner_id(&access.ownership);
        if !ownership_of(access).has_acls() {
            let acl = requested.resolve(self.acl().await?.owner, bucket_owner)?;
            return if requested.gives_all_to(bucket_owner) {
                Ok(())
            } else {
                backend.check_acl(access, &acl).await
            };
        }
        for _ in 0..CHANGE_ATTEMPTS_MAX {
            let (got, side) = self
                .record_with_acls(None, WantedBodies::None, ShownVersions::Newest)
                .await?;
            let version = got.record.visible().ok_or_else(|| self.missing())?;
            let old = acl_of_version(&side, version);
            let acl = requested.resolve(old.owner.clone(), bucket_owner)?;
            backend.check_acl(access, &acl).await?;
            if acl == old
                || side
                    .replace(backend, &got.record, Some((version, acl.to_string())))
                    .await?
            {
                return Ok(());
            }
        }
        Err(OperationError::Write(WriteError {
            state: StateChange::Unchanged,
            fault: WriteFault::Contended,
        }))
    }

    pub(super) fn missing(self) -> OperationError {
        OperationError::NoSuchKey(self.key.to_owned())
    }
}

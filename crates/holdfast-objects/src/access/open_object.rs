//! Judges requests whose rights depend on their object: on its ACL, or on its tags.
//!
//! **Invariant**: such a request is judged in the read that returns its sibling. A judgement before that
//! read would let a stranger have the private object that has replaced a public one in between.

use std::sync::Arc;

use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::Dot;
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::request::{GetOutcome, WantedBodies};
use holdfast_s3::error::ErrorCode::{InvalidArgument, ServiceUnavailable};
use holdfast_s3::model::acl::AclPermission;
use holdfast_s3::model::tags::Tags;
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::policy::ObjectTags;

use super::rights::{self, Ruling, confine, ownership_of, unjudged_bucket};
use super::write_facts::write_facts;
use super::{Caller, OpenBucket, WantedAction};
use crate::backend::Backend;
use crate::backend::records::{RecordRef, is_shown};
use crate::error::{BackendResult, OperationError};

/// The actions that read their object before they do anything. As in AWS, the object's existing tags do not count
/// for a put or a deletion.
const READING_ACTIONS: [&str; 6] = [
    "GetObject",
    "GetObjectAcl",
    "PutObjectAcl",
    "GetObjectTagging",
    "PutObjectTagging",
    "DeleteObjectTagging",
];

/// An object that a client may use, or whose ACL and tags will decide that when its record is read.
pub struct OpenObject<'a> {
    /// The object's bucket. Other crates get it only from [`Self::judge`], so they cannot skip authorization.
    pub(crate) bucket: OpenBucket,
    pub(crate) backend: &'a Backend,
    pub(crate) key: &'a str,
    pub(crate) version: Option<&'a VersionName>,
    pub(crate) pending: Option<Box<PendingRuling<'a>>>,
}

pub(crate) struct PendingRuling<'a> {
    caller: &'a Caller,
    wanted: WantedAction<'a>,
    needs_tags: bool,
    /// The permission by which the object's ACL can allow the request. `None` if the bucket has no ACLs.
    permission: Option<AclPermission>,
}

/// The siblings that a read shows to its client.
#[derive(Clone, Copy)]
pub(crate) enum ShownSiblings {
    Newest,
    All,
    One(Dot),
}

impl OpenObject<'_> {
    /// The bucket's name and settings. Unlike an `OpenBucket`, this is no proof of rights, so it cannot be used to read objects.
    #[must_use]
    pub fn bucket(&self) -> &Bucket {
        &self.bucket
    }

    /// Checks the rights on `sibling`, or on the newest sibling, for a request that does not read the record itself.
    pub async fn judge(self, sibling: Option<Dot>) -> BackendResult<OpenBucket> {
        if let Some(pending) = &self.pending {
            let shown = sibling.map_or(ShownSiblings::Newest, ShownSiblings::One);
            let record = RecordRef::new(self.backend, &self.bucket, self.key).named(self.version);
            let record = record.as_of(self.bucket.past_ms);
            pending.read(record, None, WantedBodies::None, shown).await?;
        }
        Ok(self.bucket)
    }
}

/// Like [`open_bucket`](super::open_bucket), but the ACL and the tags of the object count, too.
pub async fn open_object<'a>(
    backend: &'a Backend,
    caller: &'a Caller,
    name: &str,
    wanted: WantedAction<'a>,
) -> BackendResult<OpenObject<'a>> {
    let bucket = unjudged_bucket(backend, caller, name).await?;
    wanted.check_version(bucket.as_deref())?;
    caller.source.audit_version(name, wanted.key, wanted.version);
    let (version, wanted) = (wanted.version, wanted.in_bucket(bucket.as_deref()));
    let has_acls = bucket
        .as_ref()
        .is_some_and(|bucket| ownership_of(&bucket.access).has_acls());
    let (unread, permission) = (ObjectTags::default(), AclPermission::on_object(wanted.action));
    let facts = write_facts(backend, caller, bucket.as_deref(), wanted).await?;
    let first = WantedAction {
        object_tags: (bucket.is_some() && READING_ACTIONS.contains(&wanted.action)).then_some(&unread),
        ..wanted.knowing(facts.as_deref())
    };
    let rule = |wanted| rights::rule(backend, caller, name, bucket.as_deref(), wanted);
    let ruling = rule(first)?;
    let is_pending = match (ruling, permission) {
        _ if unread.was_asked() => true,
        (Ruling::LeftToAcl, Some(_)) if has_acls => true,
        // While ACLs are off, `PutObject` suffices to set one: that changes nothing, and s3cmd does it after each copy.
        (Ruling::LeftToAcl | Ruling::OutOfScope, Some(AclPermission::WriteAcp))
            if !has_acls && !caller.principal.is_empty() && rule(wanted.also("PutObject"))? == Ruling::Allowed =>
        {
            false
        }
        _ => {
            ruling.or_refusal(caller, name, bucket.as_deref(), wanted)?;
            false
        }
    };
    let pending = is_pending.then(|| {
        Box::new(PendingRuling {
            caller,
            wanted,
            needs_tags: unread.was_asked(),
            permission: permission.filter(|_| has_acls),
        })
    });
    let bucket = bucket.ok_or_else(|| OperationError::NoSuchBucket(name.to_owned()))?;
    confine(backend, ruling, caller, &bucket, wanted).await?;
    let bucket = match version {
        Some(version) if READING_ACTIONS.contains(&wanted.action) => {
            bucket_for_version(backend, bucket, wanted.action, version)?
        }
        _ => bucket,
    };
    Ok(OpenObject {
        version: checked_version(&bucket, version)?,
        bucket: OpenBucket::seen_by(caller, bucket),
        backend,
        key: wanted.key,
        pending,
    })
}

/// Returns the bucket for a request with a version id. While the cached versioning state may be stale (rule V4), only
/// reads of the id `null` are served. Other ids get 503, because the request was authorized without `GetObjectVersion`.
/// So do changes of tags and ACLs, which could be applied to the current version instead of the named one.
fn bucket_for_version(
    backend: &Backend,
    bucket: Arc<Bucket>,
    action: &str,
    version: &VersionName,
) -> BackendResult<Arc<Bucket>> {
    match backend.with_possible_versions(&bucket) {
        None => Ok(bucket),
        Some(assumed) if version.is_null() && action.starts_with("Get") => Ok(assumed),
        Some(_) => Err(ServiceUnavailable
            .because("No majority of the nodes answers, so the bucket's versioning is unknown. Please try again.")
            .into()),
    }
}

/// Refuses a version id in a bucket that never had versioning, as AWS does.
pub(crate) fn checked_version<'a>(
    bucket: &Bucket,
    version: Option<&'a VersionName>,
) -> BackendResult<Option<&'a VersionName>> {
    match version.filter(|name| is_shown(bucket, name)) {
        Some(version) if !bucket.settings.versioning.has_versions() => {
            let error = InvalidArgument.because("Invalid version id specified: the bucket has never had versioning.");
            Err(error
                .with("ArgumentName", "versionId")
                .with("ArgumentValue", version)
                .into())
        }
        version => Ok(version),
    }
}

impl PendingRuling<'_> {
    /// Reads the record, and refuses the client unless it may use every sibling that is shown.
    pub(crate) async fn read(
        &self,
        object: RecordRef<'_>,
        r: Option<u8>,
        bodies: WantedBodies,
        shown: ShownSiblings,
    ) -> BackendResult<GetOutcome> {
        let (&Self { caller, wanted, .. }, RecordRef { backend, bucket, .. }) = (self, object);
        let acls = match self.permission {
            Some(permission) => Some((permission, object.changed_acls().await?)),
            None => None,
        };
        let changed = if self.needs_tags {
            Some(object.changed_tags().await?)
        } else {
            None
        };
        // Read from at least half of the homes, even if the bucket's R or the request's is lower. A guest must not get
        // a stale read, and the read must meet the majority that has stored a changed ACL or tag.
        let r_min = bucket.settings.r.max(bucket.settings.n.div_ceil(2));
        let r = r.or((r_min > bucket.settings.r).then_some(r_min));
        let got = object.read_for_client(r.map(|r| r.max(r_min)), bodies).await?;
        let mut siblings: Vec<&Sibling> = match shown {
            ShownSiblings::Newest => got.record.visible().into_iter().collect(),
            ShownSiblings::All => got.record.siblings().iter().collect(),
            ShownSiblings::One(dot) => got.record.find(dot).into_iter().collect(),
        };
        siblings.retain(|sibling| !sibling.content.is_deletion());
        let rule = |wanted: WantedAction<'_>, tags: Tags| {
            let wanted = WantedAction {
                object_tags: Some(&ObjectTags::new(tags)),
                ..wanted
            };
            rights::rule(backend, caller, &bucket.name, Some(bucket), wanted)
        };
        for sibling in &siblings {
            let is_granted = acls
                .as_ref()
                .is_some_and(|(permission, acls)| acls.of(sibling).allows(caller.as_grantee(bucket), *permission));
            let tags = changed.as_ref().map(|changed| changed.of(sibling)).unwrap_or_default();
            let ruling = rule(wanted, tags)?;
            if let Some(recorder) = &caller.recorder
                && ruling == Ruling::LeftToAcl
                && acls.is_some()
            {
                recorder.note_acl("the object's ACL", is_granted);
            }
            match ruling {
                Ruling::Allowed => {}
                Ruling::LeftToAcl if is_granted => {}
                _ => return Err(caller.denied(&bucket.name, wanted)),
            }
        }
        // Refuse if policies test a replaced sibling's unknown tags: a direct transfer could still read its chunks.
        if siblings.is_empty() && self.needs_tags && matches!(shown, ShownSiblings::One(_)) {
            return Err(caller.denied(&bucket.name, wanted));
        }
        if !siblings.is_empty() || rule(wanted, Tags::default())? == Ruling::Allowed {
            return Ok(got);
        }
        // The object is missing and no policy allows the read. Only a client that may list the key gets a 404.
        let listing = match object.version {
            Some(_) => WantedAction::list_versions(object.key, "", 1),
            None => WantedAction::list(object.key, "", 1),
        };
        Err(match rule(listing, Tags::default())? {
            Ruling::Allowed => object.absence(&got.record),
            _ => caller.denied(&bucket.name, wanted),
        })
    }
}

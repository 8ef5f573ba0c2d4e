//! The tags of objects. Those of a put are among the sibling's headers, and later ones amend those
//! (rule V6), or lie in a side record in a bucket that does not amend yet.

use holdfast_core::types::amendment::Change;
use holdfast_core::wire::registry_change::CHANGE_ATTEMPTS_MAX;
use holdfast_core::wire::request::WantedBodies;
use holdfast_s3::configuration::notification::EventName;
use holdfast_s3::model::tags::Tags;
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::policy::ObjectTags;

use super::{FoundObject, ObjectRef};
use crate::access::{self, Caller, WantedAction};
use crate::attributes::{self, Attribute, Attributes, MutableAttribute};
use crate::backend::configurations::BucketFeature;
use crate::backend::hooks::IndirectStore;
use crate::backend::records::side_records::{CONTENDED, ChangedTags, writes_lines};
use crate::error::BackendResult;
use crate::names::versions::sibling_name;
use crate::storage::hidden_buckets::HiddenBucket;

impl ObjectRef<'_> {
    /// Adds the tags of a new object to the headers that are stored.
    pub async fn add_tags(
        self,
        caller: &Caller,
        wanted: WantedAction<'_>,
        tags: &Tags,
        stored: &mut Vec<(String, String)>,
    ) -> BackendResult<()> {
        if !tags.0.is_empty() {
            let facts = access::write_facts(self.backend, caller, Some(self.bucket), wanted).await?;
            self.require(caller, wanted.knowing(facts.as_deref()).also("PutObjectTagging"))?;
            attributes::add(stored, tags)?;
        }
        Ok(())
    }

    /// Authorizes a request that reveals or copies these tags of its object.
    pub fn require_reading(self, caller: &Caller, tags: &Tags) -> BackendResult<()> {
        let version = self.version_name();
        let wanted = WantedAction {
            object_tags: Some(&ObjectTags::new(tags.clone())),
            ..WantedAction::on_object("GetObjectTagging", self.key).at(version.as_ref())
        };
        self.require(caller, wanted)
    }

    /// Judges a further action of a request on this object.
    pub(crate) fn require(self, caller: &Caller, wanted: WantedAction<'_>) -> BackendResult<()> {
        access::authorize(self.backend, caller, &self.bucket.name, Some(self.bucket), wanted).map(drop)
    }

    pub async fn changed_tags(self) -> BackendResult<ChangedTags> {
        self.unjudged().changed_tags().await
    }

    pub async fn tags(self) -> BackendResult<(VersionName, Tags)> {
        let changed = self.changed_tags().await?;
        let found = self.get(WantedBodies::None).await?;
        Ok((found.version_name(), changed.of(&found.sibling)))
    }

    /// Replaces the tags of the newest sibling, or deletes them.
    pub async fn set_tags(self, tags: Option<Tags>) -> BackendResult<VersionName> {
        let event = if tags.is_some() {
            EventName::PUT_TAGS
        } else {
            EventName::DELETE_TAGS
        };
        self.before_change(event).await?;
        let tags = tags.unwrap_or_default();
        let FoundObject { version, sibling, .. } = if writes_lines(self.bucket) {
            self.write_tag_line(&tags).await?
        } else {
            self.amend_tags(&tags).await?
        };
        self.after_change(event, version, &sibling).await?;
        Ok(sibling_name(version, &sibling))
    }

    async fn amend_tags(self, tags: &Tags) -> BackendResult<FoundObject> {
        for _ in 0..CHANGE_ATTEMPTS_MAX {
            let found = self.get(WantedBodies::None).await?;
            let change = Change::Tags(tags.encode());
            let is_amended = self.amend((found.version, &found.sibling), change, false).await?;
            if is_amended && !self.is_covered_by_copy(&found).await {
                return Ok(found);
            }
        }
        Err(CONTENDED)
    }

    /// Whether another version with the same bytes has become current since `found` was read as the current one. A copy in
    /// place that committed just before our amendment has the old tags, so it must be amended, too (rule J5).
    async fn is_covered_by_copy(self, found: &FoundObject) -> bool {
        if self.version.is_some() || !self.bucket.settings.versioning.has_versions() {
            return false;
        }
        // The amendment has taken effect, so a failed read must not fail the request.
        let current = self.get(WantedBodies::None).await;
        current.is_ok_and(|now| now.version != found.version && now.sibling.content.etag == found.sibling.content.etag)
    }

    async fn write_tag_line(self, tags: &Tags) -> BackendResult<FoundObject> {
        if !BucketFeature::ChangedTags.is_in(self.bucket) {
            // Tools delete tags that were never there. That must not make every later read of tags in the bucket
            // fetch a side record.
            let found = self.get(WantedBodies::None).await?;
            if Attributes::of(&found.sibling).get::<Tags>() == *tags {
                return Ok(found);
            }
            HiddenBucket::Side.create(&self.backend.client).await?;
            self.backend
                .use_feature(self.bucket, BucketFeature::ChangedTags)
                .await?;
        }
        for _ in 0..CHANGE_ATTEMPTS_MAX {
            let side = self.unjudged().side_record(Tags::FIELD).await?;
            let got = self.record(None, WantedBodies::None).await?;
            let sibling = got.record.visible().ok_or_else(|| self.absence(&got.record))?;
            if side.set(self.backend, &got.record, sibling, tags).await? {
                self.unjudged()
                    .after_indirect_store(IndirectStore::SideRecord, sibling)
                    .await?;
                return Ok(FoundObject::new(&got, sibling));
            }
        }
        Err(CONTENDED)
    }
}

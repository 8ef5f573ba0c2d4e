//! Reads and sets the tags of objects. A put's tags are among the sibling's headers, and later ones amend those (rule
//! V6). Earlier releases may have stored the later ones in a side record.

use holdfast_core::types::amendment::Change;
use holdfast_core::wire::registry_change::CHANGE_ATTEMPTS_MAX;
use holdfast_core::wire::request::WantedBodies;
use holdfast_s3::configuration::notification::EventName;
use holdfast_s3::model::tags::Tags;
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::policy::ObjectTags;

use super::write::CONTENDED;
use super::{FoundObject, ObjectRef};
use crate::access::{self, Caller, WantedAction};
use crate::attributes::{self, Attribute};
use crate::backend::records::side_records::ChangedTags;
use crate::error::BackendResult;
use crate::names::versions::sibling_name;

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

    /// Authorizes a further action of a request on this object.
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
        let FoundObject { version, sibling, .. } = self.amend_tags(&tags).await?;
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

    /// Whether another version of the same size has become current since `found` was read as the current one. A copy in
    /// place that committed just before our amendment has the old tags, so it must be amended, too (rule J5). Its ETag
    /// differs if either version has parts or a named key.
    async fn is_covered_by_copy(self, found: &FoundObject) -> bool {
        if self.version.is_some() || !self.bucket.settings.versioning.has_versions() {
            return false;
        }
        // Ignore a failed read of the current version, because the change of tags has already taken effect.
        let current = self.get(WantedBodies::None).await;
        current.is_ok_and(|now| now.version != found.version && now.sibling.content.size == found.sibling.content.size)
    }
}

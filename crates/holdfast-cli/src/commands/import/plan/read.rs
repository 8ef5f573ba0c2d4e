//! Reads all configurations of a bucket at the source, and makes its plan.

use holdfast_client::types::imports::ImportStage;
use holdfast_client::types::versions::{DefaultRetentionJson, RetentionModeJson, VersioningState};
use holdfast_s3::configuration::cors::CORS;
use holdfast_s3::configuration::encryption::ENCRYPTION;
use holdfast_s3::configuration::lifecycle::LIFECYCLE;
use holdfast_s3::configuration::notification::NOTIFICATION;
use holdfast_s3::configuration::quota::QUOTA;
use holdfast_s3::configuration::tags::BUCKET_TAGS;
use holdfast_s3::configuration::website::WEBSITE;
use holdfast_s3::configuration::{BucketProperty, ConfigurationKind};
use holdfast_s3::encoding::xml::Element;
use holdfast_s3::model::encryption::{KMS_KEY_DEFAULT, key_name};
use holdfast_s3::model::names::check_bucket_name;
use holdfast_s3::sts::is_name;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::byte_size::show_bytes;

use super::{BucketAction, BucketImport, ClusterInventory};
use crate::commands::import::minio_admin::{MinioAdmin, StoreUsage};
use crate::commands::import::source::{SourceError, StoreReader};
use crate::commands::import::wording::has_begun;

pub struct Planner<'a> {
    pub source: &'a StoreReader,
    /// The id of the remote's access key.
    pub key_id: &'a str,
    pub is_minio: bool,
    pub admin: &'a MinioAdmin,
    /// MinIO's usage figures. `None` if the store is not MinIO, or its admin API does not answer.
    pub usage: Option<&'a StoreUsage>,
    pub cluster: &'a ClusterInventory,
}

impl Planner<'_> {
    pub async fn plan(&self, bucket: &str, name_here: &str) -> Result<BucketImport, Failure> {
        let mut plan = BucketImport {
            bucket: name_here.to_owned(),
            source_bucket: bucket.to_owned(),
            usage: self.usage.and_then(|usage| usage.of(bucket)),
            ..BucketImport::default()
        };
        match action_for(name_here, &self.source.name, bucket, self.cluster) {
            Ok(action) => plan.action = action,
            Err(why) => {
                plan.action = BucketAction::Skip;
                plan.omit(&format!("bucket:{bucket}"), format!("the whole bucket: {why}"));
            }
        }
        if plan.action == BucketAction::Start {
            for property in BucketProperty::ALL {
                self.read_property(&mut plan, property).await?;
            }
            self.note_open_uploads(&mut plan).await;
            self.probe_keys(&mut plan).await;
            plan.skip_if_lock_is_refused(self.cluster);
        }
        Ok(plan)
    }

    async fn read_property(&self, plan: &mut BucketImport, property: BucketProperty) -> Result<(), Failure> {
        use BucketProperty as P;
        match property {
            // S3 does not report the source's copies, erasure code, mode or owner, so this cluster's defaults apply.
            P::Copies | P::Erasure | P::Consistency | P::Replica | P::Owner | P::UnsignedWrites => {}
            P::Versioning => self.read_versioning(plan).await?,
            P::Encryption => {
                if let Some(document) = self.read(plan, ENCRYPTION.name, ENCRYPTION.root).await {
                    plan.add_encryption(document, self.cluster);
                }
            }
            P::Cors => {
                if !self.copy(plan, CORS).await {
                    self.probe_cors(plan).await;
                }
            }
            P::Website => _ = self.copy(plan, WEBSITE).await,
            P::Tags => _ = self.copy(plan, BUCKET_TAGS).await,
            P::Lifecycle => {
                if let Some(document) = self.read(plan, LIFECYCLE.name, LIFECYCLE.root).await {
                    plan.add_lifecycle(document);
                }
            }
            P::Notification => {
                if let Some(document) = self.read(plan, NOTIFICATION.name, NOTIFICATION.root).await {
                    plan.add_notifications(document, &self.cluster.webhooks);
                }
            }
            P::Acl => {
                if let Some(acl) = self.read(plan, "acl", "AccessControlPolicy").await {
                    plan.add_acl(&acl, self.key_id);
                }
            }
            P::ObjectOwnership => {
                if let Some(controls) = self.read(plan, "ownershipControls", "OwnershipControls").await {
                    plan.add_ownership(&controls);
                }
            }
            // `read_policy` also reads the public access block, which decides what a policy allows.
            P::PublicAccessBlock => {}
            P::Policy => self.read_policy(plan).await,
            P::Quota => self.read_quota(plan).await,
            P::Replication => {
                if self
                    .read(plan, "replication", "ReplicationConfiguration")
                    .await
                    .is_some()
                {
                    plan.omit(
                        "replication",
                        "its replication rules: after the import, set them with `holdfast bucket set --replicate-to`",
                    );
                }
            }
            P::Logging => {
                if self.read(plan, "logging", "BucketLoggingStatus").await.is_some() {
                    plan.omit(
                        "logging",
                        "its access logging: turn it on here with PutBucketLogging, once its target exists",
                    );
                }
            }
            // No document shows whether the source drops leading slashes, so `probe_keys` tests that.
            P::Compatibility => {}
        }
        Ok(())
    }

    /// Reads a bucket's versioning and object lock. A failure is fatal, because no import can start without them.
    async fn read_versioning(&self, plan: &mut BucketImport) -> Result<(), Failure> {
        let bucket = plan.source_bucket.clone();
        let read = async |name, root| {
            let document = self.source.configuration(&bucket, name, root).await;
            document.map_err(|error| self.source.failure(&format!("the {name} of bucket {bucket}"), &error))
        };
        if let Some(versioning) = read("versioning", "VersioningConfiguration").await? {
            plan.add_versioning(&versioning);
        }
        if let Some(lock) = read("object-lock", "ObjectLockConfiguration").await? {
            plan.add_object_lock(&lock);
        }
        Ok(())
    }

    async fn read(&self, plan: &mut BucketImport, name: &'static str, root: &str) -> Option<Element> {
        let document = self.source.configuration(&plan.source_bucket, name, root).await;
        plan.unless_unreadable(name, document)
    }

    /// Plans to copy a configuration unchanged. Returns whether the source has one that is not empty.
    async fn copy(&self, plan: &mut BucketImport, kind: &'static ConfigurationKind) -> bool {
        let document = self.read(plan, kind.name, kind.root).await;
        let Some(document) = document.filter(|document| !document.children.iter().all(Element::is_empty)) else {
            return false;
        };
        plan.configure(kind, document);
        true
    }

    async fn read_policy(&self, plan: &mut BucketImport) {
        let name = "publicAccessBlock";
        let block = self
            .source
            .configuration(&plan.source_bucket, name, "PublicAccessBlockConfiguration")
            .await;
        let mut is_restricted = block.is_err();
        if let Some(block) = plan.unless_unreadable(name, block) {
            is_restricted = plan.add_public_access_block(&block, self.cluster.has_s3_client);
        }
        let policy = self.source.subresource(&plan.source_bucket, "policy").await;
        if let Some(policy) = plan.unless_unreadable("policy", policy) {
            let follow_policy = self.cluster.unsigned_writes_follow_policy;
            plan.add_policy(
                &String::from_utf8_lossy(&policy),
                is_restricted,
                self.is_minio,
                follow_policy,
            );
            plan.note_unsigned_writes(follow_policy);
        }
    }

    async fn read_quota(&self, plan: &mut BucketImport) {
        if self.usage.is_none() {
            return;
        }
        let quota = self.admin.quota_bytes(&plan.source_bucket).await;
        if let Some(bytes) = plan.unless_unreadable(QUOTA.name, quota) {
            plan.add_quota(bytes);
        }
    }

    async fn note_open_uploads(&self, plan: &mut BucketImport) {
        let uploads = self
            .source
            .configuration(&plan.source_bucket, "uploads", "ListMultipartUploadsResult");
        match uploads.await {
            Ok(Some(list)) if list.child("Upload").is_some() => {
                let note = "it has open multipart uploads, which are imported only if they are completed there";
                plan.notes.push(note.to_owned());
            }
            Ok(_) => {}
            Err(error) => plan
                .notes
                .push(format!("its open uploads cannot be listed: {}", error.reason)),
        }
    }
}

/// What to do with a bucket of the source, or why it cannot be imported.
fn action_for(
    bucket: &str,
    remote: &str,
    source_bucket: &str,
    cluster: &ClusterInventory,
) -> Result<BucketAction, String> {
    if check_bucket_name(bucket).is_err() {
        return Err(format!(
            "a name here has 3 to 63 lower-case letters, digits, dots and hyphens; import it with `--bucket {bucket} --as NEW`"
        ));
    }
    match cluster.imports.iter().find(|import| import.bucket == bucket) {
        Some(import) if import.stage == ImportStage::Finished => Ok(BucketAction::Finished),
        // An import that names no source starts anew: the node failed after it had created the bucket.
        Some(import) if import.remote.is_empty() => Ok(BucketAction::Start),
        Some(import) if import.remote != remote || import.source_bucket != source_bucket => Err(format!(
            "hf://{bucket} is being imported from {}:{}",
            import.remote, import.source_bucket
        )),
        Some(import) if has_begun(import) => Ok(BucketAction::Continue),
        None if cluster.buckets.contains(bucket) => Err(format!(
            "hf://{bucket} exists already, and an import needs a new bucket; delete it with `holdfast rb`, choose \
             another name with --as, or, unless the source is a directory, fill it with `holdfast sync \
             {remote}:{source_bucket} hf://{bucket}`"
        )),
        _ => Ok(BucketAction::Start),
    }
}

impl BucketImport {
    fn unless_unreadable<T>(&mut self, name: &str, read: Result<Option<T>, SourceError>) -> Option<T> {
        read.unwrap_or_else(|error| {
            let what = format!("its {name}, if it has any, because it cannot be read: {}", error.reason);
            self.omit(&format!("unreadable-{name}"), what);
            None
        })
    }

    /// Skips a bucket with object lock if the default code has too little parity, unless an earlier run has created it.
    fn skip_if_lock_is_refused(&mut self, cluster: &ClusterInventory) {
        let Some(code) = &cluster.code_unfit_for_locks else {
            return;
        };
        if !self.has_object_lock || cluster.buckets.contains(&self.bucket) {
            return;
        }
        self.action = BucketAction::Skip;
        self.omissions.clear();
        self.notes.clear();
        let word = format!("bucket:{}", self.source_bucket);
        let what = format!(
            "the whole bucket: object lock needs at least 2 parity fragments, and the default erasure code is {code}; \
             change that first with `holdfast cluster erasure`"
        );
        self.omit(&word, what);
    }

    fn add_versioning(&mut self, document: &Element) {
        self.versioning = match document.child_text("Status") {
            Some("Enabled") => VersioningState::Enabled,
            Some("Suspended") => VersioningState::Suspended,
            _ => VersioningState::Off,
        };
        if document.child("ExcludedPrefixes").is_some() || document.child_text("ExcludeFolders") == Some("true") {
            let what = "its exclusions from versioning: here, every key keeps its versions";
            self.omit("versioning-exclusions", what);
        }
        if document.child_text("MfaDelete") == Some("Enabled") {
            self.omit(
                "mfa-delete",
                "MFA delete: here, versions can be deleted without a second factor",
            );
        }
    }

    fn add_object_lock(&mut self, document: &Element) {
        self.has_object_lock = document.child_text("ObjectLockEnabled") == Some("Enabled");
        let rule = document.child("Rule").and_then(|rule| rule.child("DefaultRetention"));
        let Some(rule) = rule.filter(|rule| !rule.is_empty()) else {
            return;
        };
        let count = |unit| rule.child_text(unit)?.trim().parse().ok().filter(|count| *count > 0);
        let mode = match rule.child_text("Mode") {
            Some("GOVERNANCE") => Some(RetentionModeJson::Governance),
            Some("COMPLIANCE") => Some(RetentionModeJson::Compliance),
            _ => None,
        };
        match (mode, count("Days"), count("Years")) {
            (Some(mode), days, years) if days.is_some() != years.is_some() => {
                self.default_retention = Some(DefaultRetentionJson { mode, days, years });
            }
            _ => self.omit(
                "default-retention",
                "its default retention, which lacks a valid mode or period",
            ),
        }
    }

    fn add_encryption(&mut self, document: Element, cluster: &ClusterInventory) {
        let by_default = document
            .child("Rule")
            .and_then(|rule| rule.child("ApplyServerSideEncryptionByDefault"));
        let name = key_name(
            by_default
                .and_then(|rule| rule.child_text("KMSMasterKeyID"))
                .unwrap_or_default(),
        );
        if !name.is_empty() && name != KMS_KEY_DEFAULT && !cluster.encryption_keys.contains(name) {
            if !is_name(name) {
                let what =
                    format!("its default encryption: no key here can be named {name}, so objects are stored plain");
                return self.omit(ENCRYPTION.name, what);
            }
            self.notes
                .push(format!("a new encryption key is created under the name {name}"));
            self.encryption_key = Some(name.to_owned());
        }
        self.configure(ENCRYPTION, document);
    }

    /// Plans to copy the quota, unless the source bucket exceeds it, in which case the import could never finish.
    fn add_quota(&mut self, bytes: u64) {
        if self.usage.is_some_and(|usage| usage.size > bytes) {
            let what = format!("its quota of {}, which is less than it holds", show_bytes(bytes));
            return self.omit(QUOTA.name, what);
        }
        let document = format!("<Quota><Bytes>{bytes}</Bytes></Quota>");
        self.configurations.push((QUOTA.name, document));
    }
}

#[cfg(test)]
mod tests {
    use holdfast_client::types::imports::ImportStatus;

    use super::super::element;
    use super::*;

    #[test]
    fn a_repeated_command_configures_only_imports_that_have_not_begun() {
        let import = |bucket: &str, remote: &str, stage, passes| ImportStatus {
            bucket: bucket.to_owned(),
            source_bucket: bucket.to_owned(),
            remote: remote.to_owned(),
            stage,
            passes,
            ..ImportStatus::default()
        };
        let cluster = ClusterInventory {
            imports: vec![
                import("interrupted", "old", ImportStage::Paused, 0),
                import("paused", "old", ImportStage::Paused, 1),
                import("copying", "old", ImportStage::Copying, 0),
                import("finished", "", ImportStage::Finished, 2),
                import("foreign", "other", ImportStage::Copying, 0),
            ],
            buckets: ["interrupted", "taken"].map(String::from).into(),
            ..ClusterInventory::default()
        };
        for (bucket, action) in [
            ("new", Some(BucketAction::Start)),
            ("interrupted", Some(BucketAction::Start)),
            ("paused", Some(BucketAction::Continue)),
            ("copying", Some(BucketAction::Continue)),
            ("finished", Some(BucketAction::Finished)),
            ("foreign", None),
            ("taken", None),
            ("Upper_Case", None),
        ] {
            assert_eq!(action_for(bucket, "old", bucket, &cluster).ok(), action, "{bucket}");
        }
        let cluster = ClusterInventory {
            buckets: ["copying", "finished", "foreign", "taken"].map(String::from).into(),
            ..cluster
        };
        let at_source = Vec::from_iter(cluster.buckets.iter().cloned());
        assert_eq!(cluster.buckets_not_from("old", &at_source), ["foreign", "taken"]);
        assert_eq!(cluster.buckets_not_from("old", &[]), ["finished", "foreign", "taken"]);
    }

    #[test]
    fn a_default_retention_is_kept_or_named() {
        for (period, days) in [("<Days>7</Days><Years>0</Years>", Some(7)), ("<Days>x</Days>", None)] {
            let rule = format!("<Rule><DefaultRetention><Mode>COMPLIANCE</Mode>{period}</DefaultRetention></Rule>");
            let mut plan = BucketImport::default();
            plan.add_object_lock(&element("ObjectLockConfiguration", &rule));
            assert_eq!(plan.default_retention.and_then(|retention| retention.days), days);
            assert_eq!(plan.omissions.is_empty(), days.is_some());
        }
    }

    #[test]
    fn a_new_bucket_with_object_lock_needs_a_default_code_that_fits() {
        let cluster = ClusterInventory {
            buckets: ["created"].map(String::from).into(),
            code_unfit_for_locks: Some("2+1".to_owned()),
            ..ClusterInventory::default()
        };
        for (bucket, has_object_lock, words) in [("new", true, "bucket:old"), ("new", false, ""), ("created", true, "")]
        {
            let mut plan = BucketImport {
                bucket: bucket.to_owned(),
                source_bucket: "old".to_owned(),
                has_object_lock,
                ..BucketImport::default()
            };
            plan.skip_if_lock_is_refused(&cluster);
            assert_eq!(plan.words().concat(), words);
            assert_eq!(plan.is_pending(), words.is_empty());
        }
    }

    #[test]
    fn what_cannot_be_read_is_an_omission() {
        let mut plan = BucketImport::default();
        assert_eq!(plan.unless_unreadable::<()>("cors", Ok(None)), None);
        plan.unless_unreadable::<()>("policy", Err(SourceError::refused("AccessDenied")));
        assert_eq!(plan.words(), ["unreadable-policy"]);
    }
}

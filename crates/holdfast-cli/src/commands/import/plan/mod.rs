//! What an import will set on one bucket, and what cannot come along (rule M9).
//!
//! **Invariant**: nothing that the source has is dropped silently. It is in the plan, or an omission
//! names it, and the import then starts only if the user has typed the omission's word.

mod access;
mod apply;
mod behaviour;
mod read;
mod rules;

use std::collections::BTreeSet;

use holdfast_client::rest::RestClient;
use holdfast_client::types::imports::ImportStatus;
use holdfast_client::types::versions::{DefaultRetentionJson, VersioningState};
use holdfast_s3::configuration::ConfigurationKind;
use holdfast_s3::encoding::xml::Element;
use holdfast_s3::model::acl::ObjectOwnership;
use holdfast_terminal::failure::Failure;
use serde::Serialize;

use crate::commands::import::minio_admin::BucketUsage;

pub use read::Planner;

/// A setting or bucket of the source that cannot be imported.
#[derive(Debug, Serialize)]
pub struct Omission {
    /// The value of `--leave-out` by which the user agrees to import without this setting or bucket.
    pub word: String,
    pub what: String,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum BucketAction {
    /// Starts the bucket's import, even if it was created earlier but interrupted before its first pass.
    #[default]
    Start,
    /// The bucket's import has begun, so its configurations stay as they are.
    Continue,
    Finished,
    Skip,
}

#[derive(Default, Debug)]
pub struct BucketImport {
    pub bucket: String,
    /// The bucket's name at the source. It differs from `bucket` only with `--as`.
    pub source_bucket: String,
    pub action: BucketAction,
    pub usage: Option<BucketUsage>,
    pub versioning: VersioningState,
    pub has_object_lock: bool,
    pub has_archived: bool,
    pub omissions: Vec<Omission>,
    pub notes: Vec<String>,
    default_retention: Option<DefaultRetentionJson>,
    /// The configurations to set, each as the name of its kind and its validated document.
    configurations: Vec<(&'static str, String)>,
    /// The name of the KMS key of the bucket's default encryption, if the import must create that key.
    encryption_key: Option<String>,
    policy: Option<String>,
    ownership: Option<ObjectOwnership>,
    /// The switches of the public access block that are on.
    public_access_block: Vec<&'static str>,
}

impl BucketImport {
    /// Whether this run starts or continues the bucket's import.
    pub const fn is_pending(&self) -> bool {
        matches!(self.action, BucketAction::Start | BucketAction::Continue)
    }

    pub fn omit(&mut self, word: &str, what: impl Into<String>) {
        self.omissions.push(Omission {
            word: word.to_owned(),
            what: what.into(),
        });
    }

    /// Plans to set a configuration if it is valid as a whole, and records an omission otherwise.
    fn configure(&mut self, kind: &'static ConfigurationKind, document: Element) {
        match checked(kind, document) {
            Ok(document) => self.configurations.push((kind.name, document)),
            Err(why) => self.omit(kind.name, format!("its {} configuration: {why}", kind.name)),
        }
    }

    /// The names of all bucket settings that the import will set, apart from versioning and object lock.
    pub fn setting_names(&self) -> Vec<&'static str> {
        let others = [
            self.default_retention.map(|_| "default retention"),
            self.policy.as_ref().map(|_| "policy"),
            self.ownership.map(|_| "object ownership"),
            self.public_access_block.first().map(|_| "public access block"),
        ];
        let kinds = self.configurations.iter().map(|(kind, _)| *kind);
        kinds.chain(others.into_iter().flatten()).collect()
    }
}

/// Validates a bucket configuration. Returns the document to store, or why a node would refuse it.
fn checked(kind: &ConfigurationKind, document: Element) -> Result<String, String> {
    let stored = kind
        .validate(document)
        .and_then(|stored| kind.refuse_new_mistakes(&stored, None).map(|()| stored));
    stored.map_err(|error| {
        let why = error.message.trim_end_matches('.');
        why.trim_end_matches("; nothing was changed")
            .trim_start_matches("The XML you provided is not valid: ")
            .to_owned()
    })
}

/// The imports, buckets, webhooks, encryption keys and defaults that this cluster has before an import.
#[derive(Default)]
pub struct ClusterInventory {
    pub imports: Vec<ImportStatus>,
    buckets: BTreeSet<String>,
    webhooks: BTreeSet<String>,
    encryption_keys: BTreeSet<String>,
    /// Whether the command has an S3 endpoint and key. REST cannot set a public access block.
    has_s3_client: bool,
    /// Whether a bucket drops leading slashes unless it says otherwise.
    drops_leading_slashes: bool,
    /// Whether a bucket without CORS rules allows some origins.
    has_default_origins: bool,
    pub ignores_acl_headers: bool,
    /// Whether a policy that lets everybody write also turns on unsigned writes.
    unsigned_writes_follow_policy: bool,
    /// The default erasure code, if it has too little parity for object lock (rule V8).
    code_unfit_for_locks: Option<String>,
}

impl ClusterInventory {
    pub async fn read(rest: &RestClient, has_s3_client: bool) -> Result<Self, Failure> {
        let (imports, buckets, webhooks, encryption_keys) =
            tokio::try_join!(rest.imports(), rest.buckets(), rest.webhooks(), rest.encryption_keys())?;
        let defaults = rest.cluster_defaults().await.ok();
        let default_code = rest
            .layout_status()
            .await
            .ok()
            .map(|it| it.into_typed().default_erasure);
        Ok(Self {
            imports: imports.into_typed().imports,
            buckets: buckets.buckets.iter().map(|bucket| bucket.name.clone()).collect(),
            webhooks: webhooks.webhooks.iter().map(|webhook| webhook.name.clone()).collect(),
            encryption_keys: encryption_keys.names.iter().cloned().collect(),
            has_s3_client,
            drops_leading_slashes: defaults.as_ref().is_some_and(|it| it.drop_leading_slashes),
            has_default_origins: defaults.as_ref().is_some_and(|it| !it.cors_origins.is_empty()),
            unsigned_writes_follow_policy: defaults.as_ref().is_some_and(|it| it.unsigned_writes_follow_policy),
            ignores_acl_headers: defaults.is_some_and(|it| it.ignore_acl_headers),
            code_unfit_for_locks: default_code.filter(|code| code.ends_with("+1")),
        })
    }

    /// The local buckets that were not imported from the remote store's bucket of the same name. A finished import does
    /// not record its source, so it counts as this remote's if its name is in `at_source`.
    pub fn buckets_not_from(&self, remote: &str, at_source: &[String]) -> Vec<&str> {
        let imported = self.imports.iter().filter(|import| match import.remote.as_str() {
            "" => at_source.contains(&import.bucket),
            name => name == remote && import.source_bucket == import.bucket,
        });
        let imported: BTreeSet<&str> = imported.map(|import| import.bucket.as_str()).collect();
        let all = self.buckets.iter().map(String::as_str);
        all.filter(|bucket| !imported.contains(bucket)).collect()
    }
}

#[cfg(test)]
impl BucketImport {
    fn words(&self) -> Vec<&str> {
        self.omissions.iter().map(|omission| omission.word.as_str()).collect()
    }
}

#[cfg(test)]
fn element(root: &str, content: &str) -> Element {
    let document = format!("<{root}>{content}</{root}>");
    holdfast_s3::encoding::xml::parse(document.as_bytes(), root).expect("well-formed")
}

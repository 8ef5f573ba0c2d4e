//! Probes the source for behaviour that no configuration shows: dropped slashes, CORS for all origins, and archived objects.
//!
//! **Weak**: it lists only the start of a bucket. The first pass names the other archived objects.

use std::time::Duration;

use holdfast_client::s3::{Method, S3Request};
use holdfast_s3::configuration::compatibility::{COMPATIBILITY, DROP_LEADING_SLASHES};
use holdfast_s3::configuration::cors::{ALL_EXPOSED, CORS, METHODS};
use holdfast_s3::encoding::xml::Element;
use holdfast_s3::remote::{RemoteEntry, RemotePage};
use holdfast_terminal::wording::amount;
use serde_json::json;
use tokio::time::timeout;

use super::BucketImport;
use super::read::Planner;

/// The timeout for listing a sample of the source. A large folder can take minutes, and the preview works without.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The storage classes whose objects must be restored before a get.
const ARCHIVES: [&str; 2] = ["GLACIER", "DEEP_ARCHIVE"];
/// The most archived keys that the preview names. More would bury the rest of it.
const KEYS_SHOWN_MAX: usize = 5;

impl Planner<'_> {
    pub(super) async fn probe_keys(&self, plan: &mut BucketImport) {
        let sample = self.first_page(&plan.source_bucket, "").await;
        match &sample {
            Some((document, entries)) => plan.note_archived(document, entries),
            None => plan
                .notes
                .push("it could not be listed just now, so archived objects were not looked for".to_owned()),
        }
        let drops_slashes = match sample.iter().flat_map(|(_, entries)| entries).next() {
            _ if self.is_minio => Some(true),
            Some(object) => self.drops_slashes(&plan.source_bucket, object).await,
            None => None,
        };
        match drops_slashes {
            Some(false) if !self.cluster.drops_leading_slashes => {}
            Some(drops) => {
                let document = json!({ DROP_LEADING_SLASHES: drops });
                plan.configurations.push((COMPATIBILITY.name, document.to_string()));
            }
            None => plan.notes.push(format!(
                "if its clients write /a for the key a, run `holdfast bucket set {} --drop-leading-slashes on`",
                plan.bucket
            )),
        }
    }

    async fn first_page(&self, bucket: &str, prefix: &str) -> Option<(Element, Vec<RemoteEntry>)> {
        let request = || {
            S3Request::bucket(Method::Get, bucket)
                .query("list-type", "2")
                .query("encoding-type", "url")
                .query("prefix", prefix)
        };
        let document = timeout(SAMPLE_TIMEOUT, self.source.document(request, "ListBucketResult"))
            .await
            .ok()?
            .ok()?;
        let entries = RemotePage::read(&document).ok()?.entries;
        Some((document, entries))
    }

    /// Whether the source finds a listed object with a slash before its key. `None` if its answers are inconclusive.
    async fn drops_slashes(&self, bucket: &str, object: &RemoteEntry) -> Option<bool> {
        let key = format!("/{}", object.key);
        if let Err(error) = self.source.send(|| S3Request::object(Method::Head, bucket, &key)).await {
            return error.is_absent().then_some(false);
        }
        // Checks the listing too, because the source may really have both `/a` and `a`.
        let (_, entries) = self.first_page(bucket, "/").await?;
        Some(!entries.iter().any(|entry| entry.key.starts_with('/')))
    }

    /// Probes whether the source allows all origins for a bucket without CORS rules, and plans such a rule if so.
    pub(super) async fn probe_cors(&self, plan: &mut BucketImport) {
        match self.admin.allows_all_origins(&plan.source_bucket).await {
            Ok(true) => {
                let rule = json!({ "AllowedOrigins": ["*"], "AllowedMethods": METHODS, "AllowedHeaders": ["*"], "ExposeHeaders": ALL_EXPOSED });
                plan.configurations.push((CORS.name, json!({ "CORSRules": [rule] }).to_string()));
                plan.notes.push("the source allows web pages of every origin, so it gets such a CORS rule".to_owned());
            }
            Ok(false) if !self.is_minio => {}
            _ if self.cluster.has_default_origins => {
                plan.notes.push("it allows this cluster's default CORS origins".to_owned());
            }
            _ => plan.notes.push(format!(
                "the origins that the source allows (MinIO's cors_allow_origin) cannot be read; if browsers use it, run \
                 `holdfast bucket cors {} --origin ORIGIN --methods GET,PUT`", plan.bucket
            )),
        }
    }
}

impl BucketImport {
    fn note_archived(&mut self, listing: &Element, entries: &[RemoteEntry]) {
        let objects = listing
            .children
            .iter()
            .filter(|child| child.name == "Contents")
            .zip(entries);
        let archived = objects.filter(|(object, _)| {
            object
                .child_text("StorageClass")
                .is_some_and(|class| ARCHIVES.contains(&class))
        });
        let keys = Vec::from_iter(archived.map(|(_, entry)| entry.key.as_str()));
        if !keys.is_empty() {
            self.has_archived = true;
            self.notes.push(format!(
                "archived objects can be neither read nor copied until you restore them at the source. It has {} among \
                 its first {}, such as {}",
                keys.len(),
                amount(entries.len() as u64, "object"),
                keys[..keys.len().min(KEYS_SHOWN_MAX)].join(", ")
            ));
        }
    }
}

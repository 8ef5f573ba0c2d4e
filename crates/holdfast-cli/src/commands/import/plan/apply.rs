//! Creates a bucket's import, and sets its configurations.
//!
//! **Invariant**: the import stays paused until all are set. So the first copy is encrypted already, and
//! a repeated command can tell that it must set them again.

use holdfast_client::rest::RestClient;
use holdfast_client::s3::{Method, S3Client, S3Request};
use holdfast_client::types::buckets::{NewBucketPolicy, NewConfiguration, OwnershipChange};
use holdfast_client::types::imports::{ChangeImport, StartImport};
use holdfast_client::types::versions::VersioningUpdate;
use holdfast_s3::configuration::compatibility::COMPATIBILITY;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::note;

use super::BucketImport;

impl BucketImport {
    /// Creates, configures and resumes a bucket's import. `source_advice` extends the advice if the source fails.
    pub async fn start(
        &self,
        remote: &str,
        source_advice: &str,
        rest: &RestClient,
        s3: Option<&S3Client>,
    ) -> Result<(), Failure> {
        let bucket = &self.bucket;
        let start = StartImport {
            remote: remote.to_owned(),
            source_bucket: Some(self.source_bucket.clone()),
            paused: true,
        };
        if let Err(error) = rest.start_import(bucket, &start).await {
            let is_of_source = error.has_code("source_failed");
            let mut failure = Failure::from(error);
            if is_of_source {
                failure.advice += source_advice;
            }
            return Err(failure);
        }
        self.set_configurations(rest).await?;
        self.set_access(rest, s3).await?;
        let resume = ChangeImport {
            paused: Some(false),
            ..ChangeImport::default()
        };
        rest.change_import(bucket, &resume).await?;
        Ok(())
    }

    async fn set_configurations(&self, rest: &RestClient) -> Result<(), Failure> {
        if let Some(name) = &self.encryption_key {
            rest.create_encryption_key(name).await?;
        }
        for (kind, document) in &self.configurations {
            let configuration = document.as_str().into();
            match rest
                .set_configuration(&self.bucket, kind, &NewConfiguration { configuration })
                .await
            {
                // Only warns if nodes of an earlier release lack the compatibility setting, as they can still import.
                Err(error)
                    if *kind == COMPATIBILITY.name
                        && (error.has_code("bad_request") || error.has_code("needs_upgrade")) =>
                {
                    note(format_args!(
                        "warning: unlike the source, hf://{0} takes /a and a for two keys. Upgrade all nodes, and run \
                         `holdfast bucket set {0} --drop-leading-slashes on`",
                        self.bucket
                    ));
                }
                answer => drop(answer?),
            }
        }
        if self.default_retention.is_some() {
            let update = VersioningUpdate {
                default_retention: self.default_retention,
                // Needs no second confirmation, because the preview has warned of compliance locks.
                confirm_compliance: true,
                ..VersioningUpdate::default()
            };
            rest.change_versioning(&self.bucket, &update).await?;
        }
        Ok(())
    }

    async fn set_access(&self, rest: &RestClient, s3: Option<&S3Client>) -> Result<(), Failure> {
        if let Some(ownership) = self.ownership {
            let change = OwnershipChange {
                object_ownership: Some(ownership.name().to_owned()),
                ..OwnershipChange::default()
            };
            rest.change_ownership(&self.bucket, &change).await?;
        }
        // Skips an unchanged policy: after an interruption the public access block may be set, and would refuse it.
        if self.policy.is_some() && rest.bucket_policy(&self.bucket).await?.policy != self.policy {
            let policy = NewBucketPolicy {
                policy: self.policy.clone(),
                public_prefix: None,
                confirm_public: true,
            };
            rest.set_bucket_policy(&self.bucket, &policy).await?;
        }
        if let Some(s3) = s3.filter(|_| !self.public_access_block.is_empty()) {
            let switches = String::from_iter(
                self.public_access_block
                    .iter()
                    .map(|name| format!("<{name}>true</{name}>")),
            );
            let document = format!("<PublicAccessBlockConfiguration>{switches}</PublicAccessBlockConfiguration>");
            let request = S3Request::bucket(Method::Put, &self.bucket).query("publicAccessBlock", "");
            s3.send(request.body(document.into())).await?;
        }
        Ok(())
    }
}

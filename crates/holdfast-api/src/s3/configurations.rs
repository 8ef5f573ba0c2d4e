//! Reads and changes the configurations of a bucket, and finds the CORS rules for a request.

use holdfast_objects::buckets::set_configuration;
use holdfast_objects::features::audit::bucket_logs::change_logging;
use holdfast_objects::features::events::rules::{ignore_read_event, prepare_event_rules};
use holdfast_objects::features::replication::rules::change_replication;
use holdfast_s3::configuration::ConfigurationKind;
use holdfast_s3::configuration::cors::{CorsRules, allow_credentials};
use holdfast_s3::configuration::logging::LOGGING;
use holdfast_s3::configuration::replication::REPLICATION;
use holdfast_s3::error::S3Result;
use holdfast_s3::operation::configurations::ConfigurationOperation;
use holdfast_s3::response::{S3Response, empty};
use http::request::Parts;
use http::{HeaderMap, StatusCode};

use super::S3App;
use super::dispatch::Call;

impl Call {
    pub(super) async fn configure(
        &self,
        kind: &ConfigurationKind,
        operation: ConfigurationOperation,
    ) -> S3Result<S3Response> {
        let (backend, bucket) = (&self.app.backend, &self.open_bucket(self.wanted()).await?);
        let (document, response) = match operation {
            ConfigurationOperation::Get => {
                let stored = backend.configuration_document(bucket, kind).await?;
                return kind.response(&bucket.name, stored.as_deref());
            }
            ConfigurationOperation::Put {
                document,
                checks_destinations,
                read_event,
            } => {
                if let Some(event) = &read_event {
                    ignore_read_event(backend, bucket, event).await?;
                }
                prepare_event_rules(backend, bucket, kind, &document, checks_destinations).await?;
                (Some(document), kind.stored_response())
            }
            ConfigurationOperation::Delete => (None, empty(StatusCode::NO_CONTENT)),
        };
        if kind.name == REPLICATION.name {
            change_replication(backend, &self.caller, bucket, document.as_deref()).await?;
        } else if kind.name == LOGGING.name {
            change_logging(backend, &self.caller, bucket, document.as_deref()).await?;
        } else {
            set_configuration(backend, bucket, kind, document.as_deref()).await?;
        }
        Ok(response)
    }
}

impl S3App {
    /// Computes a response's CORS headers. It runs before the request is parsed, so that a page can read every error.
    pub(super) async fn cors_headers(&self, head: &Parts, website: Option<&str>) -> S3Result<HeaderMap> {
        let bucket = website.map_or_else(|| self.endpoint.bucket_of(head), str::to_owned);
        if let Some(rules) = self.backend.configuration::<CorsRules>(&bucket).await? {
            return rules.response_headers(head);
        }
        let mut allowed = match &self.default_cors {
            Some(rules) => rules.response_headers(head)?,
            None => self.backend.default_cors().await?.response_headers(head)?,
        };
        if self.cors_allows_credentials {
            allow_credentials(&mut allowed, head);
        }
        Ok(allowed)
    }
}

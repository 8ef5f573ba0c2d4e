//! Changes a configuration of a bucket for a client. The backend stores it, but lies below the proof of rights.

use holdfast_s3::configuration::ConfigurationKind;

use crate::access::OpenBucket;
use crate::backend::Backend;
use crate::error::BackendResult;

/// Stores a document that `kind` has validated, or removes the configuration.
pub async fn set_configuration(
    backend: &Backend,
    bucket: &OpenBucket,
    kind: &ConfigurationKind,
    document: Option<&str>,
) -> BackendResult<()> {
    backend.set_configuration(bucket, kind, document).await
}

//! Changes a bucket's configuration for a client. It wraps the backend's call, to demand an `OpenBucket`.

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

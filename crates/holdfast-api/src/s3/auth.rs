//! Authentication for `s3s`: looks up access keys, and refuses unsigned requests.

use std::sync::Arc;

use holdfast_core::bucket::KeyState;
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{S3Auth, SecretKey};
use s3s::{S3Result, s3_error};

use super::{errors, parameters, request_filter};
use crate::s3::adapter::S3Objects;
use crate::serve::RequestInfo;

/// Looks up the cluster's access keys.
pub(super) struct Keys(pub(super) Arc<S3Objects>);

#[async_trait::async_trait]
impl S3Auth for Keys {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        match self.0.access_key(access_key).await {
            Ok(Some(key)) if key.state == KeyState::Enabled => Ok(SecretKey::from(key.secret.as_str())),
            // Disabled, deleted and unknown keys get the same error, so that nobody learns which
            // ids existed.
            Ok(_) => Err(s3_error!(
                InvalidAccessKeyId,
                "The AWS Access Key Id you provided does not exist in our records."
            )),
            Err(fault) => Err(errors::read_fault(&fault)),
        }
    }
}

/// Accepts signed requests whose relevant headers are all signed, and refuses all others. Also
/// records operation and client for log and metrics.
pub(super) struct SignedOnly;

#[async_trait::async_trait]
impl S3Access for SignedOnly {
    async fn check(&self, cx: &mut S3AccessContext<'_>) -> S3Result<()> {
        let operation = cx.s3_op().name().to_owned();
        let principal = cx.credentials().map(|credentials| credentials.access_key.clone());
        let signed = principal.is_some();
        if let Some(note) = cx.extensions_mut().get::<RequestInfo>() {
            note.identify(&operation, principal);
        }
        if !signed {
            return Err(s3_error!(AccessDenied, "Access Denied."));
        }
        request_filter::check_headers(cx.headers(), cx.uri().query())?;
        request_filter::check_operation(&operation, cx.uri().query())?;
        parameters::check(&operation, cx.uri().query())
    }
}

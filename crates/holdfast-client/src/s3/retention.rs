//! Reads and sets the retention of an object's current version.

use holdfast_s3::encoding::time::iso_date;
use holdfast_s3::model::lock::{LockRetention, ObjectLock};

use crate::error::{Error, ErrorKind};
use crate::s3::response::{header, unreadable};
use crate::s3::{Method, S3Client, S3Request};
use crate::uri::HfUri;

impl S3Client {
    /// Reads an object's retention, or `None` if it has none. Fails with [`ErrorKind::Denied`] if the access key may
    /// not read retentions.
    #[doc(hidden)]
    pub async fn object_retention(&self, of: &HfUri) -> Result<Option<LockRetention>, Error> {
        let head = self.send(S3Request::version(Method::Head, of)?).await?;
        let lock = ObjectLock::from_headers(head.headers());
        let retention = lock
            .map_err(|error| self.blame(unreadable("the lock", error.message)))?
            .retention;
        // Checks for a denial with `GetObjectRetention`, because HEAD silently omits the lock for an access key without
        // that right. An object without a version id cannot have a lock, and needs no check.
        if retention.is_none()
            && header(&head, "x-amz-version-id").is_some_and(|id| id != "null")
            && let Err(error) = self
                .send(S3Request::version(Method::Get, of)?.query("retention", ""))
                .await
            && error.kind == ErrorKind::Denied
        {
            return Err(error);
        }
        Ok(retention)
    }

    /// Sets an object's retention. The store refuses a retention that is weaker than the current one.
    #[doc(hidden)]
    pub async fn put_object_retention(&self, of: &HfUri, retention: LockRetention) -> Result<(), Error> {
        let body = format!(
            "<Retention xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Mode>{}</Mode>\
             <RetainUntilDate>{}</RetainUntilDate></Retention>",
            retention.mode.name(),
            iso_date(retention.until_ms)
        );
        let call = S3Request::version(Method::Put, of)?.query("retention", "");
        self.send(self.with_checked_body(call, body.into())).await.map(drop)
    }
}

//! Serves a bucket as a website.
//!
//! **Invariant**: every object is read as an unsigned GetObject, also an index or an error page. So a
//! website shows nothing that S3 would refuse to an anonymous client.

use axum::body::Body;
use holdfast_objects::access::{self, Caller, OpenObject, RequestSource, WantedAction};
use holdfast_objects::backend::Backend;
use holdfast_objects::error::OperationError;
use holdfast_objects::operations::{FoundObject, ObjectRef};
use holdfast_s3::configuration::website::{WEBSITE, Website};
use holdfast_s3::error::ErrorCode::{AccessDenied, KeyTooLongError, NoSuchKey};
use holdfast_s3::error::{S3Error, S3Result};
use holdfast_s3::model::names::check_key;
use holdfast_s3::operation::objects::ReadOptions;
use holdfast_s3::website;
use holdfast_s3::website::PageRequest;
use http::request::Parts;
use http::{HeaderMap, Response};

use super::{S3App, objects};
use crate::http::RequestInfo;

impl S3App {
    pub(super) async fn serve_website(
        &self,
        bucket: &str,
        head: &Parts,
        source: RequestSource,
        note: &RequestInfo,
    ) -> S3Result<Response<Body>> {
        let caller = Caller::anonymous(source);
        let permit = note.take_permit(&self.backend.fairness, &caller);
        permit.map_err(OperationError::Read)?;
        let request = PageRequest::parse(head, &self.endpoint)?;
        let site = self.backend.configuration::<Website>(bucket).await?;
        let site = site.ok_or_else(|| WEBSITE.missing_in(bucket))?;
        if let Some(redirect) = site.route(&request, None) {
            return Ok(redirect.map(Body::from));
        }
        let key = site.key_of(&request);
        note.set_target(bucket, &key);
        let visitor = SiteVisitor {
            backend: &self.backend,
            bucket,
            caller,
        };
        let mut error = match visitor.read(&key, ReadOptions::of(&head.method, &head.headers)).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        if let Some(index) = site.folder_index(&request).filter(|_| is_no_page(&error)) {
            match visitor.find(&index, false).await {
                Ok(_) => return Ok(request.redirect_to_folder().map(Body::from)),
                Err(other) if is_no_page(&other) => {}
                // Reports the failed read of the index, not the 404, which caches would keep although the folder may
                // exist.
                Err(other) => error = other,
            }
        }
        if let Some(redirect) = site.route(&request, Some(error.code.status())) {
            return Ok(redirect.map(Body::from));
        }
        let Some(key) = site.error_key().filter(|_| is_no_page(&error)) else {
            return Err(error);
        };
        // Reads the error page without the visitor's range and conditions, which were meant for another object.
        match visitor
            .read(key, ReadOptions::of(&head.method, &HeaderMap::new()))
            .await
        {
            Ok(mut page) if page.status().is_success() => {
                website::mark_as_error(&mut page, &error);
                Ok(page)
            }
            Ok(redirect) => Ok(redirect),
            Err(other) => Err(error.with("ErrorDocument", other.code.name())),
        }
    }
}

const fn is_no_page(error: &S3Error) -> bool {
    matches!(error.code, NoSuchKey | AccessDenied | KeyTooLongError)
}

struct SiteVisitor<'a> {
    backend: &'a Backend,
    bucket: &'a str,
    caller: Caller,
}

impl SiteVisitor<'_> {
    async fn find<'a>(&'a self, key: &'a str, with_body: bool) -> S3Result<(OpenObject<'a>, FoundObject)> {
        check_key(key)?;
        let opened = access::open_object(self.backend, &self.caller, self.bucket, WantedAction::get(key)).await?;
        let found = ObjectRef::of(&opened).get(objects::wanted(with_body)).await?;
        let found = ObjectRef::of(&opened).with_caller(&self.caller).unlock(found).await?;
        Ok((opened, found))
    }

    async fn read(&self, key: &str, options: ReadOptions) -> S3Result<Response<Body>> {
        let (opened, found) = self.find(key, options.with_body).await?;
        match website::object_redirect(&found.sibling.content.headers) {
            Some(redirect) => Ok(redirect.map(Body::from)),
            None => objects::send(ObjectRef::of(&opened).with_caller(&self.caller), &found, options).await,
        }
    }
}

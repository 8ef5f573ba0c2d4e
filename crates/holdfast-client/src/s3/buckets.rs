//! Creates, lists and deletes buckets, and lists their keys.

use holdfast_s3::encoding::time::iso_date;
use holdfast_s3::encoding::xml::Element;
use holdfast_s3::remote::RemotePage;

use crate::error::{Changes, Error};
use crate::s3::response::{MODE_HEADER, document, not_strict, unreadable};
use crate::s3::{Method, S3Client, S3Request, remote_errors};
use crate::uri::HfUri;

/// One entry of the list of buckets.
#[derive(Debug)]
pub struct BucketEntry {
    pub name: String,
    /// The bucket's creation time, in RFC 3339.
    pub created: String,
}

/// An object in a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectEntry {
    pub key: String,
    pub size: u64,
    /// The object's ETag, without quotes.
    pub etag: String,
    /// When the object was written, in S3's ISO 8601 format.
    pub modified: String,
    /// The object's version id. It is set only in a listing of a past point in time.
    pub version: Option<String>,
}

/// One page of a listing, with up to 1,000 keys and common prefixes.
#[derive(Debug, Default)]
pub struct ListPage {
    pub entries: Vec<ObjectEntry>,
    /// The common prefixes: groups of keys that are equal up to the delimiter.
    pub prefixes: Vec<String>,
    /// The token at which the next page of the listing begins, or `None` on the last page.
    pub next: Option<String>,
}

impl S3Client {
    /// Creates a bucket. Also succeeds if the caller already has a bucket of this name.
    pub async fn create_bucket(&self, name: &str) -> Result<(), Error> {
        self.send(S3Request::bucket(Method::Put, name)).await.map(drop)
    }

    /// Creates a bucket whose reads and writes are linearizable. `existed` says whether the caller
    /// has found a bucket of this name before, which decides how a failure is explained.
    pub async fn create_strict_bucket(&self, name: &str, existed: bool) -> Result<(), Error> {
        self.send(S3Request::bucket(Method::Put, name).header(MODE_HEADER, "strict"))
            .await?;
        // Reads the bucket's mode back, because an earlier release ignores the mode header.
        if self.is_strict_bucket(name).await? {
            return Ok(());
        }
        if existed {
            return Err(not_strict(name));
        }
        let failure = Error::new(
            "the server runs a release without strict buckets",
            format!("run `holdfast rb hf://{name}`, upgrade all nodes and gateways, and try again"),
        );
        Err(failure.changes(Changes::Partial(format!("hf://{name} was created, but is not strict"))))
    }

    /// Whether the bucket's mode is strict. The caller needs the right to list it.
    pub async fn is_strict_bucket(&self, name: &str) -> Result<bool, Error> {
        let head = self.send(S3Request::bucket(Method::Head, name)).await?;
        Ok(head.headers().get(MODE_HEADER).is_some_and(|mode| mode == "strict"))
    }

    /// Succeeds if the bucket exists and the caller may list it.
    pub async fn head_bucket(&self, name: &str) -> Result<(), Error> {
        self.send(S3Request::bucket(Method::Head, name)).await.map(drop)
    }

    /// Whether the bucket's versioning is enabled or suspended.
    pub async fn has_versions(&self, name: &str) -> Result<bool, Error> {
        let call = S3Request::bucket(Method::Get, name).query("versioning", "");
        let versioning = document(
            self.send(call).await?,
            "VersioningConfiguration",
            "the bucket's versioning",
        )
        .await?;
        Ok(versioning.child("Status").is_some())
    }

    /// Deletes a bucket that has neither objects nor open uploads.
    pub async fn delete_bucket(&self, name: &str) -> Result<(), Error> {
        self.send(S3Request::bucket(Method::Delete, name)).await.map(drop)
    }

    pub async fn list_buckets(&self) -> Result<Vec<BucketEntry>, Error> {
        let answer = self.send(S3Request::service(Method::Get)).await?;
        let list = document(answer, "ListAllMyBucketsResult", "the list of buckets").await;
        let list = list.map_err(|error| {
            self.remote
                .as_ref()
                .map_or(error, |remote| remote_errors::not_s3(&remote.label))
        })?;
        let buckets = list.child("Buckets").into_iter().flat_map(|all| &all.children);
        let entries = buckets.map(|bucket| {
            let [name, created] =
                ["Name", "CreationDate"].map(|name| bucket.child_text(name).unwrap_or_default().to_owned());
            BucketEntry { name, created }
        });
        Ok(entries.collect())
    }

    /// A page of the keys that begin with `uri`. An empty `delimiter` groups nothing. `after` is
    /// [`ListPage::next`] of the previous page.
    pub async fn list_objects(&self, uri: &HfUri, delimiter: &str, after: Option<&str>) -> Result<ListPage, Error> {
        let call = list_request(uri, delimiter, after);
        Ok(self.fetch_page(call, uri, after).await?.0)
    }

    /// Sends a [`list_request`], and returns the validated page with the document from which it was read.
    pub(super) async fn fetch_page(
        &self,
        call: S3Request<'_>,
        uri: &HfUri,
        after: Option<&str>,
    ) -> Result<(ListPage, Element), Error> {
        let refuse = |why: &dyn std::fmt::Display| self.blame(unreadable("the listing", why));
        let listing = document(self.send(call).await?, "ListBucketResult", "the listing").await;
        let listing = listing.map_err(|error| self.blame(error))?;
        let page = RemotePage::read(&listing);
        let page = page.map_err(|_| refuse(&"it lacks IsTruncated, a key or a date"))?;
        if page.is_truncated && page.next.is_none() {
            return Err(refuse(&"it is truncated, and names no next page"));
        }
        let page = from_answer(page);
        if after.is_some() && page.next.as_deref() == after {
            return Err(refuse(&"its next page is the same page"));
        }
        if page.entries.iter().any(|entry| !entry.key.starts_with(&uri.key)) {
            return Err(refuse(&"it has keys without the prefix"));
        }
        Ok((page, listing))
    }

    /// Aborts all open uploads of a bucket, because a bucket with uploads cannot be deleted.
    pub async fn abort_uploads(&self, bucket: &str) -> Result<(), Error> {
        loop {
            let answer = self
                .send(S3Request::bucket(Method::Get, bucket).query("uploads", ""))
                .await?;
            let uploads = document(answer, "ListMultipartUploadsResult", "the list of uploads")
                .await?
                .take_all("Upload");
            if uploads.is_empty() {
                return Ok(());
            }
            // An aborted upload is not listed again, so the next iteration reads the first page again.
            for upload in uploads {
                let (Some(key), Some(id)) = (upload.child_text("Key"), upload.child_text("UploadId")) else {
                    return Err(unreadable("the list of uploads", "an upload has no key or id"));
                };
                self.abort_upload(&HfUri::new(bucket, key), id).await?;
            }
        }
    }
}

pub(super) fn list_request<'a>(uri: &'a HfUri, delimiter: &'a str, after: Option<&'a str>) -> S3Request<'a> {
    let mut call = S3Request::bucket(Method::Get, &uri.bucket)
        .query("list-type", "2")
        .query("encoding-type", "url");
    if !uri.key.is_empty() {
        call = call.query("prefix", uri.key.as_str());
    }
    if !delimiter.is_empty() {
        call = call.query("delimiter", delimiter);
    }
    if let Some(after) = after {
        call = call.query("continuation-token", after);
    }
    call
}

fn from_answer(page: RemotePage) -> ListPage {
    let entries = page.entries.into_iter().map(|entry| ObjectEntry {
        key: entry.key,
        size: entry.size,
        etag: entry.etag,
        modified: iso_date(entry.modified_ms),
        version: None,
    });
    ListPage {
        entries: entries.collect(),
        prefixes: page.prefixes,
        next: page.next.filter(|_| page.is_truncated),
    }
}

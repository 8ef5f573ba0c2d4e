//! Creates, lists and deletes buckets, and lists their keys.

use rusty_s3::actions::{ListObjectsV2, ListObjectsV2Response};

use crate::error::{Changes, Error};
use crate::s3::response::{element, elements, not_strict, unreadable};
use crate::s3::{Method, S3Client, S3Request, remote_errors};
use crate::uri::HfUri;

const MODE_HEADER: &str = "x-holdfast-mode";

/// A bucket in the list of all.
#[derive(Debug)]
pub struct BucketEntry {
    pub name: String,
    /// The time of its creation, in the form of RFC 3339.
    pub created: String,
}

/// An object in a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectEntry {
    pub key: String,
    pub size: u64,
    /// Without quotes.
    pub etag: String,
    /// The time of writing, as S3 writes dates.
    pub modified: String,
    /// Set in a listing of the past.
    pub version: Option<String>,
}

/// Up to 1,000 keys and groups of keys.
#[derive(Debug, Default)]
pub struct ListPage {
    pub entries: Vec<ObjectEntry>,
    /// Groups of keys that share a part up to the delimiter.
    pub prefixes: Vec<String>,
    /// Where the next page begins. `None`: this is the last one.
    pub next: Option<String>,
}

impl S3Client {
    /// Creates a bucket. It succeeds, too, if the caller has a bucket of this name already.
    pub async fn create_bucket(&self, name: &str) -> Result<(), Error> {
        self.send(S3Request::bucket(Method::Put, name)).await.map(drop)
    }

    /// Creates a bucket whose reads and writes are linearizable. `existed` says whether the caller
    /// has found a bucket of this name before, which decides how a failure is explained.
    pub async fn create_strict_bucket(&self, name: &str, existed: bool) -> Result<(), Error> {
        self.send(S3Request::bucket(Method::Put, name).header(MODE_HEADER, "strict"))
            .await?;
        // An earlier release ignores the header, so the mode is read back.
        let made = self.send(S3Request::bucket(Method::Head, name)).await?;
        if made.headers().get(MODE_HEADER).is_some_and(|mode| mode == "strict") {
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

    /// Succeeds if the bucket exists and the caller may list it.
    pub async fn head_bucket(&self, name: &str) -> Result<(), Error> {
        self.send(S3Request::bucket(Method::Head, name)).await.map(drop)
    }

    /// Whether the bucket's versioning is enabled or suspended.
    pub async fn has_versions(&self, name: &str) -> Result<bool, Error> {
        let call = S3Request::bucket(Method::Get, name).query("versioning", "");
        let text = self.send(call).await?.text().await;
        let text = text.map_err(|error| unreadable("the bucket's versioning", error))?;
        Ok(element(&text, "Status").is_some())
    }

    /// Deletes a bucket that has neither objects nor open uploads.
    pub async fn delete_bucket(&self, name: &str) -> Result<(), Error> {
        self.send(S3Request::bucket(Method::Delete, name)).await.map(drop)
    }

    pub async fn list_buckets(&self) -> Result<Vec<BucketEntry>, Error> {
        let text = self.send(S3Request::service(Method::Get)).await?.text().await;
        let text = text.map_err(|error| unreadable("the list of buckets", error))?;
        if !text.contains("<ListAllMyBucketsResult") {
            return Err(match self.remote() {
                Some(remote) => remote_errors::not_s3(remote),
                None => unreadable("the list of buckets", "it is not an S3 document"),
            });
        }
        let buckets = elements(&text, "Name").zip(elements(&text, "CreationDate"));
        Ok(buckets.map(|(name, created)| BucketEntry { name, created }).collect())
    }

    /// A page of the keys that begin with `uri`. An empty `delimiter` groups nothing. `after` is
    /// [`ListPage::next`] of the previous page.
    pub async fn list_objects(&self, uri: &HfUri, delimiter: &str, after: Option<&str>) -> Result<ListPage, Error> {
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
        let refuse = |why: &dyn std::fmt::Display| self.blame(unreadable("the listing", why));
        let text = self.send(call).await?.text().await;
        let text = text.map_err(|error| refuse(&error.without_url()))?;
        let page = from_answer(ListObjectsV2::parse_response(&text).map_err(|error| refuse(&error))?);
        if after.is_some() && page.next.as_deref() == after {
            return Err(refuse(&"its next page is the same page"));
        }
        if page.entries.iter().any(|entry| !entry.key.starts_with(&uri.key)) {
            return Err(refuse(&"it has keys without the prefix"));
        }
        Ok(page)
    }

    /// Aborts all open uploads of a bucket, because a bucket with uploads cannot be deleted.
    pub async fn abort_uploads(&self, bucket: &str) -> Result<(), Error> {
        loop {
            let text = self
                .send(S3Request::bucket(Method::Get, bucket).query("uploads", ""))
                .await?
                .text()
                .await;
            let text = text.map_err(|error| unreadable("the list of uploads", error))?;
            let uploads: Vec<String> = elements(&text, "Upload").collect();
            if uploads.is_empty() {
                return Ok(());
            }
            // An aborted upload is not listed again, so the next iteration reads the first page again.
            for upload in uploads {
                let (Some(key), Some(id)) = (element(&upload, "Key"), element(&upload, "UploadId")) else {
                    return Err(unreadable("the list of uploads", "an upload has no key or id"));
                };
                self.abort_upload(&HfUri::new(bucket, key), &id).await?;
            }
        }
    }
}

fn from_answer(answer: ListObjectsV2Response) -> ListPage {
    let entries = answer.contents.into_iter().map(|content| ObjectEntry {
        key: content.key,
        size: content.size.unwrap_or_default(),
        etag: content.etag.unwrap_or_default().trim_matches('"').to_owned(),
        modified: content.last_modified.unwrap_or_default(),
        version: None,
    });
    ListPage {
        entries: entries.collect(),
        prefixes: answer.common_prefixes.into_iter().map(|common| common.prefix).collect(),
        next: answer.next_continuation_token,
    }
}

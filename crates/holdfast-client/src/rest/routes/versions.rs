//! The routes for versions, and for their locks and tags. Methods that act on one version read its id from
//! [`HfUri::version`].

use reqwest::Method;

use crate::error::Error;
use crate::rest::{Call, RestAnswer, RestClient};
use crate::types::objects::{NewObjectTags, ObjectPage, ObjectTagsJson, WriteResultJson};
use crate::types::versions::{
    LockChange, LockJson, RewindPage, RewindPlan, Undeleted, VersionPageJson, VersioningAnswer, VersioningUpdate,
};
use crate::uri::HfUri;

/// The keys of a bucket that a request is about.
#[derive(Clone, Copy, Debug)]
pub enum KeySelection<'a> {
    /// Selects exactly one key.
    Key(&'a str),
    /// Selects all keys with the given prefix.
    Prefix(&'a str),
    /// Like `Prefix`, but keys are grouped at the next slash.
    Folder(&'a str),
}

impl<'a> KeySelection<'a> {
    fn query(self) -> Vec<(&'static str, &'a str)> {
        match self {
            Self::Key(key) => vec![("key", key)],
            Self::Prefix(prefix) => vec![("prefix", prefix)],
            Self::Folder(prefix) => vec![("prefix", prefix), ("delimiter", "/")],
        }
    }
}

impl RestClient {
    pub async fn versioning(&self, bucket: &str) -> Result<RestAnswer<VersioningAnswer>, Error> {
        self.ask(Call::new(Method::GET, &["buckets", bucket, "versioning"]))
            .await
    }

    pub async fn change_versioning(
        &self,
        bucket: &str,
        change: &VersioningUpdate,
    ) -> Result<RestAnswer<VersioningAnswer>, Error> {
        self.ask(Call::new(Method::PUT, &["buckets", bucket, "versioning"]).json(change))
            .await
    }

    /// A page of versions and delete markers: the first one, or the one that follows `previous`.
    pub async fn versions(
        &self,
        bucket: &str,
        keys: KeySelection<'_>,
        previous: Option<&VersionPageJson>,
    ) -> Result<RestAnswer<VersionPageJson>, Error> {
        let mut query = keys.query();
        query.extend(previous.and_then(|page| Some(("after", page.next.as_deref()?))));
        query.extend(previous.and_then(|page| Some(("after_version", page.next_version.as_deref()?))));
        self.ask(Call::new(Method::GET, &["buckets", bucket, "versions"]).query(&query))
            .await
    }

    /// A page of the objects that existed at the time `at` (RFC 3339). A page may be empty and still have a `next`.
    pub async fn objects_at(
        &self,
        bucket: &str,
        keys: KeySelection<'_>,
        at: &str,
        after: Option<&str>,
    ) -> Result<RestAnswer<ObjectPage>, Error> {
        let mut query = keys.query();
        query.push(("at", at));
        query.extend(after.map(|after| ("after", after)));
        self.ask(Call::new(Method::GET, &["buckets", bucket, "objects"]).query(&query))
            .await
    }

    /// Previews a rewind: a page of the keys that differ from their state at the time `to`. Changes nothing.
    pub async fn rewind_plan(
        &self,
        bucket: &str,
        keys: KeySelection<'_>,
        to: &str,
        after: Option<&str>,
    ) -> Result<RestAnswer<RewindPlan>, Error> {
        RestAnswer::from_json(self.rewind_page(bucket, keys, to, after).await?.into_json())
    }

    /// Like [`Self::rewind_plan`], but also names the objects whose version of the time `to` may have expired.
    pub async fn rewind_page(
        &self,
        bucket: &str,
        keys: KeySelection<'_>,
        to: &str,
        after: Option<&str>,
    ) -> Result<RestAnswer<RewindPage>, Error> {
        let mut query = keys.query();
        query.push(("to", to));
        query.extend(after.map(|after| ("after", after)));
        self.ask(Call::new(Method::GET, &["buckets", bucket, "rewind"]).query(&query))
            .await
    }

    /// Copies a version to a new current version. It takes as long as a copy: see [`RestClient::without_timeout`].
    pub async fn restore(&self, version: &HfUri) -> Result<RestAnswer<WriteResultJson>, Error> {
        let path = ["buckets", &version.bucket, "restore", key_segment(version)?];
        self.ask(Call::new(Method::POST, &path).query(&version_query(version, false)))
            .await
    }

    /// Removes the delete markers that hide an object.
    pub async fn undelete(&self, uri: &HfUri) -> Result<RestAnswer<Undeleted>, Error> {
        self.ask(Call::new(Method::POST, &["buckets", &uri.bucket, "undelete", key_segment(uri)?]).repeatable())
            .await
    }

    /// Destroys a version for good. Fails with the code `locked` if a lock protects it.
    pub async fn remove_version(
        &self,
        version: &HfUri,
        bypass_governance: bool,
    ) -> Result<RestAnswer<WriteResultJson>, Error> {
        if version.version.is_none() {
            return Err(Error::usage(format!("{version} names no version"), "add a version id"));
        }
        let path = ["buckets", &version.bucket, "objects", key_segment(version)?];
        let query = version_query(version, bypass_governance);
        self.ask(Call::new(Method::DELETE, &path).query(&query).repeatable())
            .await
    }

    pub async fn object_tags(&self, of: &HfUri) -> Result<RestAnswer<ObjectTagsJson>, Error> {
        let path = ["buckets", &of.bucket, "tags", key_segment(of)?];
        self.ask(Call::new(Method::GET, &path).query(&version_query(of, false)))
            .await
    }

    pub async fn replace_object_tags(
        &self,
        of: &HfUri,
        new: &NewObjectTags,
    ) -> Result<RestAnswer<ObjectTagsJson>, Error> {
        let path = ["buckets", &of.bucket, "tags", key_segment(of)?];
        self.ask(Call::new(Method::PUT, &path).query(&version_query(of, false)).json(new))
            .await
    }

    pub async fn lock(&self, of: &HfUri) -> Result<RestAnswer<LockJson>, Error> {
        self.ask(Call::new(Method::GET, &["buckets", &of.bucket, "lock", &of.key]).query(&version_query(of, false)))
            .await
    }

    pub async fn change_lock(
        &self,
        of: &HfUri,
        change: &LockChange,
        bypass_governance: bool,
    ) -> Result<RestAnswer<LockJson>, Error> {
        let path = ["buckets", &of.bucket, "lock", &of.key];
        let query = version_query(of, bypass_governance);
        self.ask(Call::new(Method::PUT, &path).query(&query).json(change)).await
    }
}

/// The object's key as a segment of a URL's path. Refuses the keys `.` and `..`, which a listing may return but a URL
/// cannot carry, even encoded.
fn key_segment(uri: &HfUri) -> Result<&str, Error> {
    if matches!(uri.key.as_str(), "." | "..") {
        return Err(Error::new(
            format!("a URL cannot name {uri}"),
            "change or remove the versions of this key with `aws s3api`, and run the command again",
        ));
    }
    Ok(&uri.key)
}

pub(super) fn version_query(uri: &HfUri, bypass_governance: bool) -> Vec<(&'static str, &str)> {
    let version = uri.version.as_deref().map(|id| ("version_id", id));
    let bypass = bypass_governance.then_some(("bypass_governance", "true"));
    version.into_iter().chain(bypass).collect()
}

//! Lists and finds objects as they are now, or as they were at the time of `--at`.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use holdfast_client::HfUri;
use holdfast_client::rest::{KeySelection, RestClient};
use holdfast_client::s3::{ListPage, ObjectEntry, S3Client};
use holdfast_terminal::connection::{RestUrlArgs, S3Args};
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::input::moment::Moment;
use holdfast_terminal::print::print_warnings;
use serde_json::Value;

/// The point in time at which a command reads a bucket: now, or that of `--at`.
pub enum Viewpoint {
    Now,
    At(Moment, Box<RestClient>),
}

impl Viewpoint {
    pub fn new(at: Option<Moment>, rest: &RestUrlArgs, s3: &S3Args) -> Result<Self, Failure> {
        Ok(match at {
            None => Self::Now,
            Some(at) => Self::At(at, Box::new(rest.client(s3)?)),
        })
    }

    /// Lists a page of the keys that begin with `uri`. With `--at`, each entry names its version at that time.
    pub async fn list(
        &self,
        s3: &S3Client,
        uri: &HfUri,
        is_recursive: bool,
        after: Option<&str>,
    ) -> Result<ListPage, Failure> {
        let (keys, delimiter) = if is_recursive {
            (KeySelection::Prefix(&uri.key), "")
        } else {
            (KeySelection::Folder(&uri.key), "/")
        };
        match self {
            Self::Now => Ok(s3.list_objects(uri, delimiter, after).await?),
            Self::At(at, rest) => page_at(rest, &uri.bucket, keys, *at, after).await,
        }
    }

    /// With `--at`, adds to `uri` the version that the object had at that time. Fails if it did not exist.
    pub async fn find(&self, uri: HfUri) -> Result<HfUri, Failure> {
        let Self::At(at, rest) = self else { return Ok(uri) };
        let page = page_at(rest, &uri.bucket, KeySelection::Key(uri.object()?), *at, None).await?;
        match page.entries.into_iter().next() {
            Some(entry) => Ok(uri.with_version(entry.version)),
            None => Err(Failure::new(
                format!("{uri} did not exist at {at}"),
                format!("list its versions with `holdfast history {}`", uri.quoted()),
            )
            .exit(Exit::NotFound)),
        }
    }

    /// The failure for a prefix without keys.
    pub fn no_such_prefix(&self, uri: &HfUri) -> Failure {
        let (what, flag) = match self {
            Self::Now => (format!("no key begins with {uri}"), ""),
            Self::At(at, _) => (format!("no key began with {uri} at {at}"), " --versions"),
        };
        let advice = format!("list all keys with `holdfast ls{flag} -r hf://{}`", uri.bucket);
        Failure::new(what, pattern_advice(&uri.key).map_or(advice, str::to_owned)).exit(Exit::NotFound)
    }
}

/// The advice for a key that has matched nothing, if it looks like a pattern.
pub fn pattern_advice(key: &str) -> Option<&'static str> {
    key.contains(['*', '?'])
        .then_some("* and ? are no wildcards in a key; `holdfast find --name` takes patterns")
}

/// Prints why a bucket may lack objects of a past time, if the server's answer says so.
pub fn warn_of_gaps(answer: &Value) {
    // A command may list the same bucket several times.
    static WARNED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let mut warnings: Vec<String> = serde_json::from_value(answer["warnings"].clone()).unwrap_or_default();
    let mut warned = WARNED.lock().unwrap_or_else(PoisonError::into_inner);
    warnings.retain(|warning| warned.insert(warning.clone()));
    print_warnings(&warnings);
}

async fn page_at(
    rest: &RestClient,
    bucket: &str,
    keys: KeySelection<'_>,
    at: Moment,
    after: Option<&str>,
) -> Result<ListPage, Failure> {
    let answer = rest.objects_at(bucket, keys, &at.rfc_3339(), after).await?;
    warn_of_gaps(answer.json());
    let page = answer.into_typed();
    // Detects an earlier release by its missing version ids, because it ignores the time and lists the present.
    if page.objects.iter().any(|object| object.version_id.is_none()) {
        return Err(Failure::new(
            "the server runs a release without versions",
            "upgrade all nodes and gateways",
        ));
    }
    let entries = page.objects.into_iter().map(|object| ObjectEntry {
        key: object.key,
        size: object.size,
        etag: object.etag,
        modified: object.modified,
        version: object.version_id,
    });
    Ok(ListPage {
        entries: entries.collect(),
        prefixes: page.prefixes,
        next: page.next,
    })
}

//! Walks an object and everything below it, for `du`, `find` and `mv`: `2026` and `2026/…`, but not `2026-drafts`.
//!
//! It holds one page in memory.

use holdfast_client::s3::{ObjectEntry, S3Client};
use holdfast_client::{ErrorKind, HfUri};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::print::note;

use crate::commands::objects::file_tree::as_folder;

pub struct ObjectWalk<'a> {
    s3: &'a S3Client,
    root: &'a HfUri,
    next: NextPage,
}

enum NextPage {
    First,
    After(String),
    None,
}

impl<'a> ObjectWalk<'a> {
    pub const fn new(s3: &'a S3Client, root: &'a HfUri) -> Self {
        Self {
            s3,
            root,
            next: NextPage::First,
        }
    }

    /// The next objects, in the order of their keys.
    pub async fn next(&mut self) -> Result<Option<Vec<ObjectEntry>>, Failure> {
        let (object, after) = match &self.next {
            NextPage::First => (object_at(self.s3, self.root).await?, None),
            NextPage::After(token) => (None, Some(token.as_str())),
            NextPage::None => return Ok(None),
        };
        let folder = self.root.with_key(as_folder(&self.root.key));
        let page = self.s3.list_objects(&folder, "", after).await?;
        self.next = page.next.map_or(NextPage::None, NextPage::After);
        Ok(Some(object.into_iter().chain(page.entries).collect()))
    }
}

/// The object with exactly this key, unless `uri` names a folder.
pub async fn object_at(s3: &S3Client, uri: &HfUri) -> Result<Option<ObjectEntry>, Failure> {
    if uri.key.is_empty() || uri.key.ends_with('/') {
        return Ok(None);
    }
    let first = match s3.list_objects(uri, "", None).await {
        // A refusal counts as no object: a key limited to `reports/` may not list `reports`, but may use the folder.
        Err(failure) if failure.kind == ErrorKind::Denied => None,
        listed => listed?.entries.into_iter().next(),
    };
    Ok(first.filter(|entry| entry.key == uri.key))
}

/// The given URI, or else every bucket that the caller may list. Prints a note for each bucket that it may not.
pub async fn given_or_all_buckets(s3: &S3Client, given: Option<HfUri>) -> Result<Vec<HfUri>, Failure> {
    if let Some(uri) = given {
        return Ok(vec![uri]);
    }
    let (mut listable, mut refusal) = (Vec::new(), None);
    for bucket in s3.list_buckets().await? {
        let uri = HfUri::new(bucket.name, "");
        match s3.list_objects(&uri, "", None).await {
            Err(error) if error.kind == ErrorKind::Denied => {
                note(format_args!("left out: {uri}, which this key may not list"));
                refusal = Some(error);
            }
            // Keeps a bucket whose trial listing fails for another reason, because the real listing will report that.
            _ => listable.push(uri),
        }
    }
    match refusal {
        Some(error) if listable.is_empty() => Err(error.into()),
        _ => Ok(listable),
    }
}

//! Lists the objects or the open uploads of a bucket, a page at a time.

use holdfast_core::bucket::Bucket;
use holdfast_core::ids::{KEY_BYTES_MAX, UploadId};
use holdfast_core::request::{List, ListOutcome, UploadInfo};
use holdfast_s3::checksum::UploadChecksum;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::multipart::UploadName;

use super::{Backend, BackendResult};

/// Selects a page of open uploads.
#[derive(Clone, Debug, Default)]
pub struct ListUploads {
    pub prefix: String,
    /// Groups keys into common prefixes. Empty: no groups.
    pub delimiter: String,
    /// Only uploads after this key and id. Without an id, all uploads of the key are skipped.
    pub after: (String, Option<UploadId>),
    /// Uploads and common prefixes together.
    pub count_max: u32,
}

/// Open uploads in order of key and id.
#[derive(Clone, Debug, Default)]
pub struct UploadPage {
    pub uploads: Vec<(UploadName, UploadInfo)>,
    pub prefixes: Vec<String>,
    /// The last entry of this page, if there is another page.
    pub next: Option<(String, Option<UploadName>)>,
}

impl Backend {
    /// One page of at most 1,000 keys and common prefixes.
    pub async fn list(&self, mut list: List) -> BackendResult<ListOutcome> {
        if list.count_max == 0 {
            return Ok(ListOutcome::default());
        }
        list.count_max = list.count_max.min(PAGE_ENTRIES_MAX);
        Ok(self.client.list(list).await?)
    }

    /// One page of at most 1,000 uploads and common prefixes. The core knows no delimiter for
    /// uploads, so the groups are made here.
    pub async fn list_uploads(&self, bucket: &Bucket, list: ListUploads) -> BackendResult<UploadPage> {
        let (mut page, mut last) = (UploadPage::default(), None);
        let (mut after, mut left) = (list.after.clone(), list.count_max.min(PAGE_ENTRIES_MAX));
        loop {
            let uploads = self
                .client
                .list_uploads(bucket.settings, list.prefix.clone(), after.clone(), left + 1);
            let (uploads, more) = uploads.await?;
            let is_last = !more || uploads.is_empty();
            for info in uploads {
                let group = list.group(&info.key).map(str::to_owned);
                after = match &group {
                    Some(group) => (past(group), None),
                    None => (info.key.clone(), Some(info.id)),
                };
                let listed = page.prefixes.last().unwrap_or(&list.after.0);
                match group {
                    Some(group) if group <= *listed => continue,
                    _ if left == 0 => return Ok(UploadPage { next: last, ..page }),
                    Some(group) => {
                        last = Some((group.clone(), None));
                        page.prefixes.push(group);
                    }
                    None => {
                        let (id, checksum) = (info.id.0, UploadChecksum::stored(&info.headers));
                        last = Some((info.key.clone(), Some(UploadName { id, checksum })));
                        page.uploads.push((UploadName { id, checksum }, info));
                    }
                }
                left -= 1;
            }
            if is_last {
                return Ok(page);
            }
        }
    }
}

impl ListUploads {
    fn group<'k>(&self, key: &'k str) -> Option<&'k str> {
        let rest = key.strip_prefix(&self.prefix).filter(|_| !self.delimiter.is_empty())?;
        Some(&key[..self.prefix.len() + rest.find(&self.delimiter)? + self.delimiter.len()])
    }
}

/// A marker after all keys of a group. It is as long as a key can be, because a key may contain the
/// highest character, too.
fn past(group: &str) -> String {
    group.to_owned() + &"\u{10FFFF}".repeat(KEY_BYTES_MAX.saturating_sub(group.len()).div_ceil(4))
}

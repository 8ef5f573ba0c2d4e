//! Lists the objects of a zip before its first byte is sent, so that a refusal still has a status and a message.
//!
//! An archive ends with a directory of all its entries, so their names must stay in memory in any case. That memory is
//! limited, and charged to the caller's tenant like the answer to a listing.

use holdfast_core::wire::request::{List, Listed, PageEntry};
use holdfast_node::cluster::PoolShare;
use holdfast_objects::access::{self, Caller, WantedAction};
use holdfast_objects::backend::Backend;
use holdfast_objects::operations;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use http::StatusCode;

use crate::problem::{ApiResult, Problem};
use crate::validation::object::validate_key;

/// The memory that a zip entry needs apart from its name, while the archive is written.
const ENTRY_BYTES: usize = 96;
/// Most memory for a zip's directory: three quarters of a tenant's memory for responses, so that it can still list.
/// That holds 200,000 names of 29 bytes.
const CONTENTS_BYTES_MAX: usize = 24 << 20;

/// The objects of one archive.
#[derive(Default)]
pub(super) struct ZipContents {
    /// The keys without the folder's prefix, sorted.
    pub(super) paths: Vec<Box<str>>,
    bytes: usize,
    charged_bytes: usize,
    shares: Vec<PoolShare>,
}

impl ZipContents {
    /// Lists the objects that `selection` names in `folder`, or all if it is empty. A final slash marks a subfolder.
    pub(super) async fn list(
        backend: &Backend,
        caller: &Caller,
        bucket: &str,
        folder: &str,
        mut selection: Vec<String>,
    ) -> ApiResult<Self> {
        let mut contents = Self::default();
        if selection.is_empty() {
            contents.add_folder(backend, caller, bucket, folder, "").await?;
        }
        selection.sort_unstable();
        // Drops names inside a selected subfolder, which follow it directly in sorted order.
        selection.dedup_by(|name, before| name == before || (before.ends_with('/') && name.starts_with(&**before)));
        for name in selection {
            validate_key(&name)?;
            validate_key(&[folder, &name].concat())?;
            if name.ends_with('/') {
                contents.add_folder(backend, caller, bucket, folder, &name).await?;
            } else {
                contents.add(&name)?;
            }
        }
        Ok(contents)
    }

    async fn add_folder(
        &mut self,
        backend: &Backend,
        caller: &Caller,
        name: &str,
        folder: &str,
        subfolder: &str,
    ) -> ApiResult<()> {
        let prefix = [folder, subfolder].concat();
        let wanted = WantedAction::list(&prefix, "", PAGE_ENTRIES_MAX.into());
        let bucket = access::open_bucket(backend, caller, name, wanted).await?;
        let mut next = Some(String::new());
        while let Some(after) = next {
            let list = List {
                settings: bucket.settings,
                prefix: prefix.clone(),
                delimiter: String::new(),
                after,
                count_max: PAGE_ENTRIES_MAX,
                what: Listed::Objects,
                scope: Default::default(),
            };
            let add_page = async {
                let page = operations::list(backend, &bucket, list).await?;
                for entry in &page.entries {
                    if let PageEntry::Object { key, record } = entry
                        && key != folder
                        && record.decode().visible().is_some()
                    {
                        self.add(&key[folder.len()..])?;
                    }
                }
                let uncharged = self.bytes - self.charged_bytes;
                if let Some(share) = backend.fairness.reserve_answer(caller.tenant(), uncharged).await? {
                    self.shares.push(share);
                    self.charged_bytes = self.bytes;
                }
                Ok::<_, Problem>(page.next)
            };
            next = backend.fairness.costly.run(caller.tenant(), add_page).await?;
        }
        Ok(())
    }

    fn add(&mut self, path: &str) -> ApiResult<()> {
        self.bytes += ENTRY_BYTES + path.len();
        if self.bytes > CONTENTS_BYTES_MAX {
            return Err(Problem::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                "too_large",
                format!("one zip cannot hold more than {} of these objects", self.paths.len()),
                "download the subfolders one by one, or use `holdfast cp -r`",
            ));
        }
        self.paths.push(path.into());
        Ok(())
    }
}

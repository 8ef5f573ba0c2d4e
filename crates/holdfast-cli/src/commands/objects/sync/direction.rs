//! The three directions of a `sync`, and how each copies one path.

use std::path::PathBuf;

use holdfast_client::HfUri;
use holdfast_client::transfer::{ExpectedObject, ProgressObserver, TransferStats, mtime};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::progress::TransferBar;

use crate::commands::objects::ends::Stores;
use crate::commands::objects::file_tree::join_key;
use crate::commands::objects::sync::listing::FileInfo;
use crate::commands::objects::transfers::download_failed;

#[derive(Clone)]
pub enum Direction {
    Up { from: PathBuf, to: HfUri },
    Down { from: HfUri, to: PathBuf },
    Within { from: HfUri, to: HfUri },
}

pub fn object_at(prefix: &HfUri, path: &str) -> HfUri {
    prefix.with_key(join_key(&prefix.key, path))
}

impl Direction {
    pub async fn copy(
        &self,
        stores: &Stores,
        path: &str,
        entry: &FileInfo,
        bar: &TransferBar,
    ) -> Result<TransferStats, Failure> {
        let transfer = &stores.transfer;
        match self {
            Self::Up { from, to } => Ok(transfer
                .put(&from.join(path), &object_at(to, path), &bar.progress())
                .await?),
            Self::Within { from, to } if stores.is_relayed() => {
                stores
                    .relay(&object_at(from, path), &object_at(to, path), &bar.progress())
                    .await
            }
            Self::Within { from, to } => {
                transfer
                    .s3
                    .copy_object(&object_at(from, path), &object_at(to, path))
                    .await?;
                bar.advance(entry.size);
                Ok(TransferStats {
                    bytes: entry.size,
                    ..TransferStats::default()
                })
            }
            Self::Down { from, to } => {
                let (file, object) = (to.join(path), object_at(from, path));
                let wanted = ExpectedObject {
                    size: entry.size,
                    etag: entry.etag.clone(),
                };
                let moved = transfer
                    .get(&object, &file, Some(wanted), &bar.progress())
                    .await
                    .map_err(download_failed)?;
                let mtime_kept = moved.mtime.as_deref().and_then(mtime::parse).or(entry.changed);
                if let Some(changed) = mtime_kept {
                    let set = std::fs::File::options().write(true).open(&file);
                    set.and_then(|file| file.set_modified(changed)).map_err(|error| {
                        Failure::io(format!("the time of {} cannot be set", file.display()), &error)
                    })?;
                }
                Ok(moved)
            }
        }
    }
}

//! Copies one file or object for `cp`, as a task of its own.

use std::path::PathBuf;

use holdfast_client::transfer::{ExpectedObject, TransferClient, TransferStats};
use holdfast_client::{Error, HfUri};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::progress::TransferBar;

use crate::commands::objects::conditional_write::write_if_unchanged;
use crate::commands::objects::ends::Stores;
use crate::commands::objects::transfers::download_failed;

pub struct Copied {
    pub from: String,
    pub to: String,
    pub moved: TransferStats,
}

pub async fn upload_file(
    transfer: TransferClient,
    from: PathBuf,
    to: HfUri,
    bar: TransferBar,
) -> Result<Copied, Error> {
    let moved = transfer.put(&from, &to, &bar.progress()).await;
    bar.finish();
    Ok(Copied {
        from: from.display().to_string(),
        to: transfer.s3.name_of(&to),
        moved: moved?,
    })
}

pub async fn download_file(
    transfer: TransferClient,
    from: HfUri,
    to: PathBuf,
    known: Option<ExpectedObject>,
    bar: TransferBar,
) -> Result<Copied, Failure> {
    let moved = transfer.get(&from, &to, known, &bar.progress()).await;
    bar.finish();
    Ok(Copied {
        from: transfer.s3.name_of(&from),
        to: to.display().to_string(),
        moved: moved.map_err(download_failed)?,
    })
}

pub async fn copy_object_to(stores: Stores, from: HfUri, to: HfUri, bar: TransferBar) -> Result<Copied, Error> {
    let copy = |target| stores.copy_object(target, &from, &to, bar.progress());
    // Copying an object onto itself must not undo a concurrent write, so a copy through this process needs If-Match.
    let copied = if stores.is_relayed() && stores.is_same_bucket(&from, &to) && from == to {
        let seen = stores.source().head_object(&from).await?;
        write_if_unchanged(&stores, &to, Some(&seen.etag), copy).await
    } else {
        copy(stores.transfer.clone()).await
    };
    bar.finish();
    Ok(Copied {
        from: stores.source().name_of(&from),
        to: stores.target().name_of(&to),
        moved: copied?.stats,
    })
}

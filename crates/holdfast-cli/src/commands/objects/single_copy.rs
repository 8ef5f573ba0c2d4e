//! Copies one file or object for `cp`, as a task of its own.

use std::path::PathBuf;

use holdfast_client::s3::S3Client;
use holdfast_client::transfer::{ExpectedObject, TransferClient, TransferStats};
use holdfast_client::{ErrorKind, HfUri};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::progress::TransferBar;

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
) -> Result<Copied, Failure> {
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

pub async fn copy_object_to(stores: Stores, from: HfUri, to: HfUri, bar: TransferBar) -> Result<Copied, Failure> {
    let moved = if stores.is_relayed() {
        stores.relay(&from, &to, &bar.progress()).await
    } else {
        copy_within(stores.target(), &from, &to).await
    };
    bar.finish();
    Ok(Copied {
        from: stores.source().name_of(&from),
        to: stores.target().name_of(&to),
        moved: moved?,
    })
}

async fn copy_within(s3: &S3Client, from: &HfUri, to: &HfUri) -> Result<TransferStats, Failure> {
    s3.copy_object(from, to).await?;
    let head = match s3.head_object(to).await {
        // The access key may be allowed only to write at the target.
        Err(failure) if failure.kind == ErrorKind::Denied => s3.head_object(from).await?,
        head => head?,
    };
    Ok(TransferStats {
        bytes: head.size,
        ..TransferStats::default()
    })
}

//! Deletes backups, with every file that nothing names any more. `policy.rs` chooses the backups, and `evidence.rs` has the
//! only code that deletes what a backup may need.
//!
//! **Weak**: a pack stays as long as one of its bodies is needed.

mod evidence;
mod policy;
#[cfg(test)]
mod tests;

use holdfast_client::Error;

use crate::archive::BackupArchive;
use crate::lock::ArchiveLock;
use evidence::UnusedFiles;
pub use evidence::{ForgetOrder, ForgetOutcome, preview};
pub use policy::KeepPolicy;

pub async fn forget(archive: &BackupArchive, order: &ForgetOrder) -> Result<ForgetOutcome, Error> {
    ArchiveLock::hold(archive, async |lock| {
        UnusedFiles::prove(lock, order).await?.delete().await
    })
    .await
}

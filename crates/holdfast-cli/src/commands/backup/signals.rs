//! Releases an archive's lock when its command gets a stop signal, so that a retry on another machine need not wait.

use std::time::Duration;

use holdfast_backup::archive::BackupArchive;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use tokio::signal::unix::{SignalKind, signal};

/// The timeout for releasing the archive's lock. Docker kills a container ten seconds after SIGTERM.
const RELEASE_WITHIN: Duration = Duration::from_secs(8);

pub async fn until_signal<T>(
    archive: &BackupArchive,
    work: impl Future<Output = Result<T, holdfast_client::Error>>,
) -> Result<T, Failure> {
    let listen = |kind| signal(kind).map_err(|error| Failure::io("signals cannot be received", &error));
    let (mut interrupt, mut terminate) = (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
    tokio::select! {
        outcome = work => return Ok(outcome?),
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    // Ignores a failure to release the lock, which then becomes stale by itself.
    let _ = tokio::time::timeout(RELEASE_WITHIN, archive.release_own_locks()).await;
    let failure = Failure::new("interrupted", "run the command again, which continues").exit(Exit::Interrupted);
    Err(failure.changes(Changes::Partial(
        "the backups that the archive keeps are unharmed".into(),
    )))
}

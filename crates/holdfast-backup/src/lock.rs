//! Lets only one `create` or `forget` work on an archive, because a running backup relies on packs that no summary names.
//!
//! A command adds a lock, and then lists all locks, so of two commands at least one sees the other. A lock is an empty file
//! whose name says everything, so that `forget` can take one on a full disk.
//!
//! **Invariant**: a command takes over by deleting the other's file, and a holder confirms that its own file exists. So
//! clocks and timeouts decide only who may work, and never whether a deletion is safe.
//!
//! **Weak**: a clock that is ten minutes ahead makes the running command of another machine fail.

use std::time::Duration;

use holdfast_client::{Error, ErrorKind};
use holdfast_s3::encoding::time::iso_date;
use rustix::process::{Pid, test_kill_process};
use tokio::sync::RwLock;
use tokio::time::Instant;

use crate::archive::BackupArchive;
use crate::error::{failure, split_damage};
use crate::format::LOCKS;
use crate::store::PARTIAL_SUFFIX;

const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);
/// How often a waiting command polls the archive's lock, because a holder does not notify us when it ends.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The age at which an unrenewed lock of the archive counts as stale. It must not be shorter, because a holder of
/// release 0.3.0 trusts its lock for half of this time without confirming it.
const STALE_MS: u64 = 10 * 60_000;

#[derive(Clone, PartialEq, Eq, Debug)]
struct LockHolder {
    renewed_ms: u64,
    pid: i32,
    /// A hash of the machine and its PID namespace. It is equal for processes that can see each other's process ids.
    machine: String,
    host: String,
}

impl LockHolder {
    fn this_process() -> Self {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let (id, namespace) = (
            std::fs::read("/etc/machine-id"),
            std::fs::read_link("/proc/self/ns/pid"),
        );
        let machine = format!("{host} {:?} {:?}", id.ok(), namespace.ok());
        Self {
            renewed_ms: now_ms(),
            pid: rustix::process::getpid().as_raw_nonzero().get(),
            machine: blake3::hash(machine.as_bytes()).to_hex()[..16].to_owned(),
            host: host.replace(|c: char| !c.is_ascii_alphanumeric(), "-"),
        }
    }

    fn file(&self) -> String {
        format!(
            "{LOCKS}/{}_{}_{}_{}",
            self.renewed_ms, self.pid, self.machine, self.host
        )
    }

    fn parse(file: &str) -> Option<Self> {
        let mut fields = file.rsplit('/').next()?.splitn(4, '_');
        Some(Self {
            renewed_ms: fields.next()?.parse().ok()?,
            pid: fields.next()?.parse().ok().filter(|pid| *pid > 0)?,
            machine: fields.next()?.to_owned(),
            host: fields.next()?.to_owned(),
        })
    }

    fn is_stale(&self, own: &Self) -> bool {
        let has_ended = |pid| self.pid == own.pid || test_kill_process(pid) == Err(rustix::io::Errno::SRCH);
        own.renewed_ms > self.renewed_ms.saturating_add(STALE_MS)
            || self.machine == own.machine && Pid::from_raw(self.pid).is_some_and(has_ended)
    }
}

pub(crate) struct ArchiveLock<'a> {
    archive: &'a BackupArchive,
    /// The current lock file. A confirmation holds the read lock, so that a renewal cannot delete the file meanwhile.
    holder: RwLock<LockHolder>,
}

impl<'a> ArchiveLock<'a> {
    /// Acquires the archive's lock, runs `work` while it renews the lock, and releases it.
    pub(crate) async fn hold<T>(
        archive: &'a BackupArchive,
        work: impl AsyncFnOnce(&ArchiveLock<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        archive.await_other_machines().await?;
        let own = LockHolder::this_process();
        archive.store.put(&own.file(), Vec::new().into()).await?;
        let holder = RwLock::new(own.clone());
        let lock = Self { archive, holder };
        let outcome = match archive.exclude_others(&own).await {
            Ok(()) => tokio::select! {
                outcome = Box::pin(work(&lock)) => outcome,
                error = lock.keep_renewing() => Err(error),
            },
            Err(error) => Err(error),
        };
        // Ignores a failure to release the lock, because an undeleted lock becomes stale by itself.
        let _ = archive.release_own_locks().await;
        outcome
    }

    pub(crate) const fn archive(&self) -> &'a BackupArchive {
        self.archive
    }

    /// Checks that we still hold the archive's lock. Fails if another command has taken over, such as while this
    /// machine was suspended.
    pub(crate) async fn confirm(&self) -> Result<(), Error> {
        let holder = self.holder.read().await;
        let found = split_damage(self.archive.store.get(&holder.file(), None).await)?;
        found.map(drop).map_err(|_| {
            failure(
                ErrorKind::Failed,
                format!("another command has taken over the lock of {}", self.archive.name),
                "check the clocks of the machines that use the archive, and run the command again, which continues",
            )
        })
    }

    async fn keep_renewing(&self) -> Error {
        loop {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            let mut renewed = LockHolder::this_process();
            // Gives each renewal a new file name, because an old name could bring back a lock that another command has
            // taken over.
            renewed.renewed_ms = renewed.renewed_ms.max(self.holder.read().await.renewed_ms + 1);
            if self
                .archive
                .store
                .put(&renewed.file(), Vec::new().into())
                .await
                .is_err()
            {
                continue;
            }
            // Confirms the old lock after the new one is written, so that the two overlap without a gap.
            if let Err(error) = self.confirm().await {
                return error;
            }
            let old = std::mem::replace(&mut *self.holder.write().await, renewed);
            let _ = self.archive.store.delete(&old.file()).await;
        }
    }
}

impl BackupArchive {
    /// Deletes this process's locks of the archive. Call it after dropping the future of a `create` or `forget`.
    pub async fn release_own_locks(&self) -> Result<(), Error> {
        for holder in self.lock_holders().await? {
            if is_own_lock(&holder.file()) {
                self.store.delete(&holder.file()).await?;
            }
        }
        Ok(())
    }

    async fn lock_holders(&self) -> Result<Vec<LockHolder>, Error> {
        let files = self.store.list(LOCKS).await?;
        Ok(files.iter().filter_map(|(file, _)| LockHolder::parse(file)).collect())
    }

    /// Waits until the locks of other machines are gone or stale, and fails as soon as a holder proves to be alive.
    async fn await_other_machines(&self) -> Result<(), Error> {
        let (began, first) = (Instant::now(), self.lock_holders().await?);
        let (mut others, mut is_announced) = (first.clone(), false);
        loop {
            let own = LockHolder::this_process();
            others.retain(|other| !other.is_stale(&own));
            if let Some(alive) = (others.iter()).find(|other| other.machine == own.machine || !first.contains(other)) {
                return Err(self.held_by(alive));
            }
            // Stops waiting after `STALE_MS` by our own clock, because a lock that is dated in the future never becomes
            // stale by its age.
            let Some(other) = others
                .first()
                .filter(|_| began.elapsed().as_millis() <= STALE_MS.into())
            else {
                break;
            };
            if !std::mem::replace(&mut is_announced, true) {
                let LockHolder { pid, host, .. } = other;
                (self.on_wait)(&format!(
                    "the process {pid} on {host} has the lock; if it has died, that expires within ten minutes"
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            others = self.lock_holders().await?;
        }
        for unrenewed in others {
            self.store.delete(&unrenewed.file()).await?;
        }
        Ok(())
    }

    /// Fails if another command holds a live lock. Deletes stale locks, and then lists again, because their holders may
    /// have renewed them meanwhile.
    async fn exclude_others(&self, own: &LockHolder) -> Result<(), Error> {
        let mut ignored = vec![own.clone()];
        loop {
            let holders = self.lock_holders().await?;
            let Some(other) = holders.into_iter().find(|other| !ignored.contains(other)) else {
                return Ok(());
            };
            if !other.is_stale(own) {
                return Err(self.held_by(&other));
            }
            self.store.delete(&other.file()).await?;
            ignored.push(other);
        }
    }

    fn held_by(&self, other: &LockHolder) -> Error {
        let (pid, host) = (other.pid, other.host.trim_end_matches(PARTIAL_SUFFIX));
        let (name, since) = (&self.name, iso_date(other.renewed_ms));
        failure(
            ErrorKind::Failed,
            format!("the process {pid} on {host} is working on {name}; it last renewed its lock at {since}"),
            "wait until it has ended",
        )
    }
}

/// Whether an object of the cluster is a lock of this process, which means that the archive lies in that cluster.
pub(crate) fn is_own_lock(key: &str) -> bool {
    let is_own = |holder: LockHolder| {
        let own = LockHolder::this_process();
        (holder.pid, holder.machine) == (own.pid, own.machine)
    };
    key.rsplit('/').nth(1) == Some(LOCKS) && LockHolder::parse(key).is_some_and(is_own)
}

fn now_ms() -> u64 {
    jiff::Timestamp::now().as_millisecond().unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lock_of_another_machine_is_stale_only_by_its_age() {
        let own = LockHolder::this_process();
        let other = |age_ms| LockHolder {
            renewed_ms: own.renewed_ms - age_ms,
            machine: "elsewhere".into(),
            ..own.clone()
        };
        assert_eq!(LockHolder::parse(&own.file()).as_ref(), Some(&own));
        assert!(!other(STALE_MS).is_stale(&own) && other(STALE_MS + 1).is_stale(&own));
    }
}

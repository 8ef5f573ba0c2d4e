//! Lets only one `create` or `forget` work on an archive, because a running backup relies on packs that no summary names.
//!
//! A command adds a lock, and then lists all locks, so of two commands at least one sees the other. A lock is an empty file
//! whose name says everything, so that `forget` can take one on a full disk.
//!
//! **Weak**: the lock of another machine counts as stale by its age, so the clocks must agree within five minutes.

use std::time::Duration;

use holdfast_client::{Error, ErrorKind};
use holdfast_s3::encoding::time::iso_date;
use parking_lot::Mutex;
use rustix::process::{Pid, test_kill_process};

use crate::archive::BackupArchive;
use crate::error::failure;
use crate::format::LOCKS;

const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);
/// A holder stops when its lock is half as old.
const STALE_MS: u64 = 10 * 60_000;

#[derive(Clone, PartialEq, Eq, Debug)]
struct LockHolder {
    renewed_ms: u64,
    pid: i32,
    /// Equal for processes that see each other's ids.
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
    holder: Mutex<LockHolder>,
}

impl<'a> ArchiveLock<'a> {
    /// Does the work under the lock.
    pub(crate) async fn hold<T>(
        archive: &'a BackupArchive,
        work: impl AsyncFnOnce(&Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let holder = LockHolder::this_process();
        archive.store.put(&holder.file(), Vec::new().into()).await?;
        let holder = Mutex::new(holder);
        let lock = Self { archive, holder };
        let outcome = match lock.exclude_others().await {
            Ok(()) => tokio::select! {
                outcome = Box::pin(work(&lock)) => outcome,
                error = lock.keep_renewing() => Err(error),
            },
            Err(error) => Err(error),
        };
        // A lock that cannot be deleted becomes stale.
        let _ = archive.store.delete(&lock.holder().file()).await;
        outcome
    }

    /// Fails if another command may have taken over, such as while this machine was suspended.
    pub(crate) fn confirm(&self) -> Result<(), Error> {
        if now_ms() < self.holder().renewed_ms + STALE_MS / 2 {
            return Ok(());
        }
        Err(failure(
            ErrorKind::Failed,
            format!(
                "the lock of {} has expired while this command was paused",
                self.archive.name
            ),
            "run the command again, which continues",
        ))
    }

    fn holder(&self) -> LockHolder {
        self.holder.lock().clone()
    }

    async fn exclude_others(&self) -> Result<(), Error> {
        let (own, store) = (self.holder(), &self.archive.store);
        for (file, _) in store.list(LOCKS).await? {
            let Some(other) = LockHolder::parse(&file).filter(|other| *other != own) else {
                continue;
            };
            if !other.is_stale(&own) {
                let LockHolder { pid, host, .. } = &other;
                let (name, since) = (&self.archive.name, iso_date(other.renewed_ms));
                return Err(failure(
                    ErrorKind::Failed,
                    format!("the process {pid} on {host} is working on {name}; it last renewed its lock at {since}"),
                    "wait until it has ended; the lock of a process that has died expires after ten minutes",
                ));
            }
            store.delete(&file).await?;
        }
        Ok(())
    }

    async fn keep_renewing(&self) -> Error {
        loop {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            let renewed = LockHolder::this_process();
            let written = self.archive.store.put(&renewed.file(), Vec::new().into()).await;
            // The old lock must have lasted until the new one was written.
            if let Err(error) = self.confirm() {
                return error;
            }
            if written.is_ok() {
                let old = std::mem::replace(&mut *self.holder.lock(), renewed);
                let _ = self.archive.store.delete(&old.file()).await;
            }
        }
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

//! Finds out whether MinIO is using a volume, or has used it since some moment (rule M7).
//!
//! In the format `xl` MinIO holds no lock, and its process is invisible from another container. But it passes its writes
//! through `.minio.sys/tmp`, and tests an idle drive with a write there every 15 s (`monitorDiskWritable`).
//!
//! **Weak**: a MinIO that serves only reads, without a pause, skips that test. It shows only when its scanner saves,
//! about once a minute, which may be after a short import has ended.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use tokio::time::Instant;

use crate::volume::{Format, MinioVolume, SYSTEM, VolumeError};

/// The silence after which MinIO counts as stopped. MinIO skips a test write that is due within 5 s of other work, and
/// delays each by up to 1 s, so 21 s can pass without a write.
const IDLE_GAP_MAX: Duration = Duration::from_secs(22);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Watches a volume for writes, to detect a running MinIO that no process or lock has revealed.
pub struct WriteWatch {
    directory: PathBuf,
    last_write: SystemTime,
    /// The time by which a running MinIO would have written again.
    silent_until: Instant,
}

impl MinioVolume {
    /// Refuses a volume on which a process or a lock shows that MinIO runs. The caller must still
    /// [await](WriteWatch::await_silence) the returned watch.
    pub fn require_stopped(&self) -> Result<WriteWatch, VolumeError> {
        if let Some(process) = minio_process(&self.directory) {
            return Err(in_use(&self.directory, &format!("as process {process}")));
        }
        let last_write = last_write(&self.directory);
        let remaining = match self.format {
            Format::Xl => IDLE_GAP_MAX.saturating_sub(last_write.elapsed().unwrap_or_default()),
            Format::Fs if self.is_locked() => return Err(in_use(&self.directory, "and holds its lock")),
            Format::Fs => Duration::ZERO,
        };
        Ok(WriteWatch {
            directory: self.directory.clone(),
            last_write,
            silent_until: Instant::now() + remaining,
        })
    }

    /// Whether `format.json` is locked. In the format `fs`, MinIO holds a shared lock on it for as long as it runs.
    fn is_locked(&self) -> bool {
        let file = self.files.file(&format!("{SYSTEM}/format.json")).ok().flatten();
        file.is_some_and(|file| flock(file, FlockOperation::NonBlockingLockExclusive) == Err(Errno::WOULDBLOCK))
    }
}

impl WriteWatch {
    /// How long [`WriteWatch::await_silence`] takes if MinIO has stopped.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.silent_until.saturating_duration_since(Instant::now())
    }

    /// Waits until the volume has been unchanged for longer than a running MinIO would leave it. Fails if it changes.
    pub async fn await_silence(&self) -> Result<(), VolumeError> {
        while !self.remaining().is_zero() {
            tokio::time::sleep(self.remaining().min(POLL_INTERVAL)).await;
            self.require_unchanged()?;
        }
        Ok(())
    }

    /// Fails if MinIO has written since the watch began.
    pub fn require_unchanged(&self) -> Result<(), VolumeError> {
        if last_write(&self.directory) == self.last_write {
            return Ok(());
        }
        Err(in_use(&self.directory, &format!("and has just written to {SYSTEM}")))
    }
}

fn in_use(directory: &Path, evidence: &str) -> VolumeError {
    VolumeError {
        what: format!("MinIO is still running on {}, {evidence}", directory.display()),
        advice: "stop it, also in other containers and on other machines; in Kubernetes, use the strategy Recreate. Or \
                 import from it with `holdfast remote set old URL` and `holdfast import old`",
    }
}

/// When MinIO last started on the volume or wrote to it. It reads one small directory, however many objects there are.
#[must_use]
pub fn last_write(directory: &Path) -> SystemTime {
    let (system, temporary) = (directory.join(SYSTEM), directory.join(SYSTEM).join("tmp"));
    let entries = fs::read_dir(&temporary).into_iter().flatten().flatten();
    let paths = entries.map(|entry| entry.path()).chain([system, temporary]);
    let times = paths.filter_map(|path| path.symlink_metadata().ok()?.modified().ok());
    times.max().unwrap_or(UNIX_EPOCH)
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|status| (status.dev(), status.ino()))
}

/// The id of a MinIO process that serves this directory, if one is visible.
fn minio_process(directory: &Path) -> Option<u32> {
    let volume = identity(directory)?;
    fs::read_dir("/proc").ok()?.flatten().find_map(|entry| {
        let (process, id) = (entry.path(), entry.file_name().to_str()?.parse().ok()?);
        let program = process.join("exe");
        // Excludes our own executable, because Holdfast may be installed under the name `minio`, too.
        let is_minio = fs::read_link(&program)
            .ok()?
            .file_name()?
            .as_bytes()
            .starts_with(b"minio")
            && identity(&program) != identity(Path::new("/proc/self/exe"));
        let names_volume = |argument: &[u8]| {
            let path = Path::new(OsStr::from_bytes(argument));
            let seen_from_here = match path.strip_prefix("/") {
                Ok(path) => process.join("root").join(path),
                Err(_) => process.join("cwd").join(path),
            };
            !argument.is_empty() && identity(&seen_from_here) == Some(volume)
        };
        let arguments = is_minio.then(|| fs::read(process.join("cmdline")))?.ok()?;
        let variables = fs::read(process.join("environ")).unwrap_or_default();
        let of_variable = (variables.split(|byte| *byte == 0)).filter_map(|it| it.strip_prefix(b"MINIO_VOLUMES="));
        let mut paths = arguments.split(|byte| *byte == 0).chain(of_variable);
        paths.any(names_volume).then_some(id)
    })
}

//! Decides what a download does with a target that exists.
//!
//! A download ends with a rename, which would replace a device such as `/dev/null`, a pipe or a
//! link. So the download follows links, writes to devices and pipes, and keeps the mode of a file
//! that it replaces.

use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, RawMode, fchmod};

use crate::error::Error;

/// A check that runs just before a download is renamed to its target. If it fails, the existing target file is left
/// unchanged.
pub type BeforeReplacing<'a> = &'a (dyn Fn() -> Result<(), Error> + Sync);

/// The kind of local target to which a download writes.
#[derive(Debug, PartialEq, Eq)]
pub enum OutputTarget {
    /// A regular file, which the finished download is renamed to.
    Regular(PathBuf),
    /// An existing device or pipe, to which the download writes directly.
    Special(PathBuf),
}

pub fn resolve(target: &Path) -> OutputTarget {
    match std::fs::metadata(target) {
        Ok(found) if !found.is_file() && !found.is_dir() => OutputTarget::Special(target.to_owned()),
        Ok(_) => OutputTarget::Regular(target.canonicalize().unwrap_or_else(|_| target.to_owned())),
        Err(_) => OutputTarget::Regular(target.to_owned()),
    }
}

/// Gives a new file the mode of the one that it will replace, and keeps it writable for the owner.
/// If that fails, the file keeps the default mode.
pub fn keep_mode(file: impl AsFd, replaced: &Path) {
    if let Ok(found) = std::fs::metadata(replaced) {
        let mode = found.permissions().mode() & 0o777 | 0o600;
        let _ = fchmod(file, Mode::from_raw_mode(mode as RawMode));
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{File, Permissions};

    use super::*;

    /// `cp hf://b/k /dev/null` replaced `/dev/null` with a file.
    #[test]
    fn only_files_are_replaced() {
        assert_eq!(
            resolve(Path::new("/dev/null")),
            OutputTarget::Special("/dev/null".into())
        );
        let mut name = [0_u8; 8];
        getrandom::fill(&mut name).expect("random");
        let directory = std::env::temp_dir().join(format!("holdfast-landing-{:016x}", u64::from_ne_bytes(name)));
        std::fs::create_dir(&directory).expect("makes");
        let directory = directory.canonicalize().expect("is there");
        let (file, link, new) = (directory.join("file"), directory.join("link"), directory.join("new"));
        std::fs::write(&file, b"secret").expect("writes");
        std::fs::set_permissions(&file, Permissions::from_mode(0o400)).expect("is ours");
        std::os::unix::fs::symlink("file", &link).expect("links");
        assert_eq!(resolve(&link), OutputTarget::Regular(file.clone()));
        assert_eq!(resolve(&new), OutputTarget::Regular(new.clone()));
        std::fs::write(&new, b"new").expect("writes");
        keep_mode(File::open(&new).expect("opens"), &link);
        assert_eq!(
            std::fs::metadata(&new).expect("is there").permissions().mode() & 0o777,
            0o600
        );
        std::fs::remove_dir_all(&directory).expect("removes");
    }
}

//! A second copy with a checksum, `NAME.copy`, of each file on which a member depends.
//!
//! Most of these files have no checksum, so a flipped bit would silently change a secret or the placement of keys. Their
//! formats must stay, because earlier releases read them. A copy holds the file's bytes and their BLAKE3 hash, so it
//! both detects damage and mends it.
//!
//! **Invariants:** the copy is written before its file. Reading changes nothing, so it works on a read-only disk.
//!
//! **Weak**: both lie on one disk. A file without an intact copy is believed, as at the first start after an upgrade.

use std::io;
use std::path::{Path, PathBuf};

use tracing::warn;

use super::files::{SECRET, read_file, write_file};

/// Decides between a file and its intact copy when their bytes differ. Returns true if the file should be used.
pub type PrefersFile<'a> = &'a dyn Fn(&[u8], &[u8]) -> bool;

/// Always prefers the copy. This suits files without a checksum of their own, in which damage cannot be told from a
/// newer version.
pub const COPY_WINS: PrefersFile<'static> = &|_, _| false;

fn copy_of(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".copy");
    name.into()
}

fn with_checksum(bytes: &[u8]) -> Vec<u8> {
    [bytes, blake3::hash(bytes).as_bytes()].concat()
}

/// Reads and verifies the copy of a file. Returns `None` if the copy is missing, unreadable or damaged.
fn read_copy(path: &Path) -> Option<Vec<u8>> {
    let copy = read_file(&copy_of(path)).ok()??;
    let (bytes, checksum) = copy.split_last_chunk::<32>()?;
    (blake3::hash(bytes) == *checksum).then(|| bytes.to_vec())
}

/// Whether the file or its copy exists, intact or not.
pub fn exists(path: &Path) -> bool {
    path.exists() || copy_of(path).exists()
}

/// The contents of a file or of its copy. `None`: there is no file, and no intact copy.
pub fn read(path: &Path, prefers_file: PrefersFile<'_>) -> io::Result<Option<Vec<u8>>> {
    match (read_file(path), read_copy(path)) {
        (file, None) => file,
        // An unreadable file is an error, because an operator may have put a newer one there than the copy.
        (Err(error), _) if error.kind() == io::ErrorKind::PermissionDenied => Err(error),
        (Ok(Some(file)), Some(copy)) if file != copy && prefers_file(&file, &copy) => Ok(Some(file)),
        (_, copy) => Ok(copy),
    }
}

/// Replaces or creates a file and its copy, each atomically and durably.
pub fn write(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    write_file(&copy_of(path), &with_checksum(bytes), SECRET)?;
    write_file(path, bytes, mode)
}

/// Makes a file and its copy agree with what [`read`] returns. A failure is only logged, because the node can run
/// on what it has read.
pub fn mend(path: &Path, mode: u32, prefers_file: PrefersFile<'_>) {
    if let Err(error) = rewrite(path, mode, prefers_file) {
        warn!(
            path = %path.display(),
            %error,
            "a file of this node's identity has no intact second copy, and none can be written. Check the disk"
        );
    }
}

fn rewrite(path: &Path, mode: u32, prefers_file: PrefersFile<'_>) -> io::Result<()> {
    let Some(bytes) = read(path, prefers_file)? else {
        return Ok(());
    };
    let (copy, copy_path) = (read_copy(path), copy_of(path));
    let damaged = if read_file(path).ok().flatten().as_ref() != Some(&bytes) {
        write_file(path, &bytes, mode)?;
        Some(path)
    } else if copy.as_ref() != Some(&bytes) {
        // An earlier release leaves a missing or outdated copy, which is no damage.
        let is_damaged = copy.is_none() && copy_path.exists();
        write_file(&copy_path, &with_checksum(&bytes), SECRET)?;
        is_damaged.then_some(copy_path.as_path())
    } else {
        None
    };
    if let Some(damaged) = damaged {
        warn!(
            path = %damaged.display(),
            "a file of this node's identity was missing, damaged or outdated, and is restored from its second copy. Check the disk"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const HIGHER_WINS: PrefersFile<'static> = &|file, copy| file > copy;

    fn scratch_file(name: &str) -> PathBuf {
        std::env::temp_dir().join(format!("holdfast-copies-{name}-{}", std::process::id()))
    }

    fn remove_both(path: &Path) {
        fs::remove_file(path).expect("removes");
        fs::remove_file(copy_of(path)).expect("removes");
    }

    #[test]
    fn any_damage_to_one_of_the_two_is_harmless_and_mended() {
        let path = scratch_file("damage");
        write(&path, b"secret", SECRET).expect("writes");
        crate::golden::check("identity-copy", &fs::read(copy_of(&path)).expect("reads"));
        for victim in [path.clone(), copy_of(&path)] {
            let intact = fs::read(&victim).expect("reads");
            let check = || {
                assert_eq!(read(&path, COPY_WINS).expect("reads"), Some(b"secret".to_vec()));
                mend(&path, SECRET, COPY_WINS);
                assert_eq!(fs::read(&victim).expect("reads"), intact);
            };
            for at in 0..intact.len() {
                let mut flipped = intact.clone();
                flipped[at] ^= 1;
                for damaged in [&flipped[..], &intact[..at]] {
                    fs::write(&victim, damaged).expect("writes");
                    check();
                }
            }
            fs::remove_file(&victim).expect("removes");
            check();
        }
        remove_both(&path);
    }

    #[test]
    fn a_newer_file_replaces_its_copy_and_an_older_one_does_not() {
        let path = scratch_file("newer");
        write(&path, b"2", SECRET).expect("writes");
        for (written, wanted) in [(b"1", b"2"), (b"3", b"3"), (b"2", b"3")] {
            fs::write(&path, written).expect("writes");
            mend(&path, SECRET, HIGHER_WINS);
            assert_eq!(fs::read(&path).expect("reads"), wanted);
        }
        remove_both(&path);
    }
}

//! Files with secrets. Every user of a machine can read command lines, so each secret can come from
//! a file.

use std::fs::{OpenOptions, Permissions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;

use holdfast_text::escape::escape_control;
use holdfast_text::text_file;

use crate::failure::Failure;
use crate::input::flags::path_argument;

const FILE_BYTES_MAX: u64 = 4096;

/// Reads a secret from a file of one line, without the white space that editors put around it.
pub fn read(path: &Path) -> Result<String, Failure> {
    read_with(path, false)
}

/// Like [`read`], for a secret that may have several lines, such as a credentials file of NATS.
pub fn read_lines(path: &Path) -> Result<String, Failure> {
    read_with(path, true)
}

fn read_with(path: &Path, allows_lines: bool) -> Result<String, Failure> {
    let text = text_file::read(path, FILE_BYTES_MAX).map_err(|error| {
        let problem = match error.kind() {
            ErrorKind::FileTooLarge | ErrorKind::InvalidData => "does not hold a secret",
            _ => "cannot be read",
        };
        Failure::usage(
            format!("{} {problem}: {error}", path.display()),
            "name a file that this user may read, and that holds only the secret",
        )
    })?;
    let secret = text.trim().replace("\r\n", "\n");
    let is_forbidden = |character: char| character.is_control() && !(allows_lines && matches!(character, '\n' | '\t'));
    if secret.is_empty() || secret.contains(is_forbidden) {
        return Err(Failure::usage(
            format!("{} does not hold a secret", path.display()),
            "write only the secret into it: one line, at most 4 KiB",
        ));
    }
    Ok(secret)
}

/// The value parser with which clap reads a secret's file. clap calls it only once, which matters because a pipe cannot
/// be read again.
pub fn read_argument(path: &str) -> Result<String, String> {
    read_argument_with(path, false)
}

/// Like [`read_argument`], for a secret that may have several lines.
pub fn read_lines_argument(path: &str) -> Result<String, String> {
    read_argument_with(path, true)
}

fn read_argument_with(path: &str, allows_lines: bool) -> Result<String, String> {
    // An empty path, as from an empty environment variable, counts as not set.
    if path.is_empty() {
        return Ok(String::new());
    }
    let path = path_argument(path)?;
    let secret = read_with(&path, allows_lines)
        .map_err(|failure| escape_control(&format!("{}; {}", failure.what, failure.advice)).into_owned())?;
    if let Some(warning) = open_to_others(&path) {
        let _ = writeln!(std::io::stderr(), "warning: {}", escape_control(&warning));
    }
    Ok(secret)
}

/// A warning if every user may read or write a secret's file. Group access is fine, because that is how a service gets
/// the secret.
pub fn open_to_others(path: &Path) -> Option<String> {
    let found = std::fs::metadata(path).ok()?;
    let path = path.display();
    (found.is_file() && found.permissions().mode() & 0o006 != 0)
        .then(|| format!("INSECURE: {path} holds a secret and is open to every user: run `chmod o-rw {path}`"))
}

/// Replaces a file atomically with one that only this user can read.
pub fn write_secret(path: &Path, text: &str) -> Result<(), Failure> {
    let write_failed = |error| Failure::io(format!("{} cannot be written", path.display()), &error);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let aside = path.with_file_name(format!(".{name}.{}", std::process::id()));
    // Removes a leftover temporary file first, because an existing file would keep its mode and its owner, and a
    // symbolic link would be followed.
    let _ = std::fs::remove_file(&aside);
    let written = OpenOptions::new()
        .create_new(true)
        .write(true)
        .mode(0o600)
        .open(&aside)
        .and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()))
        .and_then(|()| std::fs::rename(&aside, path));
    if written.is_err() {
        let _ = std::fs::remove_file(&aside);
    }
    written.map_err(write_failed)
}

/// Replaces a file atomically with one that every user can read, whatever the umask is.
pub fn write_public(path: &Path, text: &str) -> Result<(), Failure> {
    write_secret(path, text)?;
    std::fs::set_permissions(path, Permissions::from_mode(0o644))
        .map_err(|error| Failure::io(format!("{} cannot be made readable", path.display()), &error))
}

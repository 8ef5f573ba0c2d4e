//! Files with secrets. Every user of a machine can read command lines, so each secret can come from
//! a file.

use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::failure::{Exit, Failure};

const FILE_BYTES_MAX: u64 = 4096;

/// The one line of a file, without what editors put around it.
pub fn read(path: &Path) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| {
            Failure::new(
                format!("{} cannot be read: {error}", path.display()),
                "name a file that this user may read",
            )
            .exit(Exit::Usage)
        })?;
    let secret = str::from_utf8(&bytes)
        .unwrap_or_default()
        .trim_start_matches('\u{feff}')
        .trim();
    if secret.is_empty() || secret.contains(char::is_control) || bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(Failure::usage(
            format!("{} does not hold a secret", path.display()),
            "write only the secret into it: one line of UTF-8, at most 4 KiB",
        ));
    }
    Ok(secret.to_owned())
}

/// For clap, which calls it once: a pipe cannot be read again.
pub fn read_argument(path: &str) -> Result<String, String> {
    // An empty variable counts as not set.
    if path.is_empty() {
        return Ok(String::new());
    }
    let secret = read(path.as_ref()).map_err(|failure| format!("{}; {}", failure.what, failure.advice))?;
    if let Some(warning) = open_to_others(path.as_ref()) {
        let _ = writeln!(std::io::stderr(), "warning: {warning}");
    }
    Ok(secret)
}

/// A warning if every user may read or write the file. A group may: that is how a service gets it.
pub fn open_to_others(path: &Path) -> Option<String> {
    let found = std::fs::metadata(path).ok()?;
    let path = path.display();
    (found.is_file() && found.permissions().mode() & 0o006 != 0)
        .then(|| format!("INSECURE: {path} holds a secret and is open to every user: run `chmod o-rw {path}`"))
}

//! Reads the path of a local file as a person has written it.
//!
//! A shell expands `~/x`, but not in `--data=~/x`, in quotes, in a variable of a unit file or in a configuration file.
//! Taken literally, such a path creates a folder named `~`, which invites `rm -r ~`.
//!
//! **Invariant:** a path that exists as it is written keeps its meaning, because earlier releases took every path
//! literally, and a store may lie there.
//!
//! **Weak**: `~NAME` is taken literally if only a directory service such as LDAP knows the user.

use std::fmt;
use std::path::{Path, PathBuf};

/// A path that a person has written, with its leading tilde resolved. Parsing it again does not change it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalPath(PathBuf);

/// Why the tilde at the start of a path cannot be expanded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TildeError {
    /// The path begins with `~`, and this user has no home directory.
    NoHome(PathBuf),
    /// The path begins with `~NAME`, and NAME is a user of this machine.
    NamedUser(PathBuf),
}

impl LocalPath {
    /// Replaces a leading `~` by the home directory, unless the path exists as it is written.
    ///
    /// # Errors
    /// When the home directory is unknown, or the path begins with `~NAME` for a user of this machine.
    pub fn parse(written: impl AsRef<Path>) -> Result<Self, TildeError> {
        let written = written.as_ref();
        let mut components = written.components();
        let first = components.next().and_then(|first| first.as_os_str().to_str());
        let Some(user) = first.and_then(|first| first.strip_prefix('~')) else {
            return Ok(Self(written.to_owned()));
        };
        // The prefix `./` keeps the path literal in a command that is printed for a shell.
        if written.symlink_metadata().is_ok() {
            return Ok(Self(Path::new(".").join(written)));
        }
        if !user.is_empty() {
            // As in a shell, `~tmp` and `~$report.docx` are ordinary names unless a user is called so.
            if is_local_user(user) && Path::new(&format!("~{user}")).symlink_metadata().is_err() {
                return Err(TildeError::NamedUser(written.to_owned()));
            }
            return Ok(Self(Path::new(".").join(written)));
        }
        let text = written.as_os_str().as_encoded_bytes();
        // A store may lie in `./~/d1` for `~/d{1..4}`. The caller that expands the braces parses each directory again.
        if text.contains(&b'{') && Path::new("~").is_dir() {
            return Ok(Self(written.to_owned()));
        }
        let home = std::env::home_dir().filter(|home| home.is_absolute());
        let mut path = home.ok_or_else(|| TildeError::NoHome(written.to_owned()))?;
        path.extend(components);
        // A copy reads a final slash as "into this folder".
        if text.ends_with(b"/") {
            path.push("");
        }
        Ok(Self(path))
    }

    /// Whether a path lies in a folder named `~` of the working directory.
    #[must_use]
    pub fn is_in_tilde_folder(path: &Path) -> bool {
        path.starts_with("./~")
    }
}

fn is_local_user(name: &str) -> bool {
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    users.lines().any(|line| line.split(':').next() == Some(name))
}

impl From<LocalPath> for PathBuf {
    fn from(path: LocalPath) -> Self {
        path.0
    }
}

impl TildeError {
    /// What to write instead.
    pub const ADVICE: &str = "write the full path, or put ./ in front of a name that begins with ~";
}

impl fmt::Display for TildeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoHome(path) => write!(f, "{} begins with ~, and HOME names no directory", path.display()),
            Self::NamedUser(path) => write!(f, "{} begins with ~NAME, which only a shell expands", path.display()),
        }
    }
}

impl std::error::Error for TildeError {}

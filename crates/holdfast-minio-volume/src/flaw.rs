//! Why a file of the volume cannot be imported.

use std::fmt;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FlawKind {
    /// A file is truncated or missing, or fails its checksum.
    Damaged,
    /// The operating system refuses a file, or it is a symbolic link. Its content may be sound.
    Inaccessible,
    Encrypted,
    Compressed,
    /// A lifecycle rule has moved the body to another store.
    Tiered,
    UnknownFormat,
    /// A file that another program has put into a bucket's directory. MinIO does not serve it.
    Foreign,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VolumeFlaw {
    pub kind: FlawKind,
    /// The path of the affected file within the volume.
    pub file: String,
    /// What is wrong, worded to follow the file's name in a sentence, such as "is missing".
    pub why: String,
}

impl FlawKind {
    pub(crate) fn at(self, file: &str, why: impl Into<String>) -> VolumeFlaw {
        VolumeFlaw {
            kind: self,
            file: file.to_owned(),
            why: why.into(),
        }
    }
}

impl VolumeFlaw {
    pub(crate) fn io(file: &str, error: &std::io::Error) -> Self {
        match error.kind() {
            std::io::ErrorKind::UnexpectedEof => FlawKind::Damaged.at(file, "is cut short"),
            _ => FlawKind::Inaccessible.at(file, format!("cannot be read: {error}")),
        }
    }
}

impl fmt::Display for VolumeFlaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.file, self.why)
    }
}

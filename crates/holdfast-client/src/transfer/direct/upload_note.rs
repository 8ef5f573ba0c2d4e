//! Remembers the upload of a file, so that an interrupted upload can resume.
//!
//! The cluster knows the parts, but not which file they came from. So each upload has a small local file, its note,
//! with the upload's id and the source's length and modification time. Before an upload resumes, the checksum of each
//! part is compared with the file. If the notes cannot be written, uploads work, but cannot resume.

use std::fs::{File, OpenOptions};
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};

use crate::checksum::{crc_of, crc_of_range};
use crate::error::{Changes, Error};
use crate::transfer::mtime;
use crate::uri::HfUri;

/// Limits how much of an upload note is read, in case the file is something else.
const FILE_BYTES_MAX: u64 = 64 << 10;
const FORMAT_VERSION: u64 = 1;

/// A source file as it was when its upload began.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceFile {
    pub path: PathBuf,
    pub size: u64,
    /// The file's modification time, in the format of `mtime.rs`.
    pub mtime: String,
}

/// Whether a program has appended to a file during its upload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileGrowth {
    None,
    Appended,
}

impl SourceFile {
    pub fn of(path: &Path) -> Result<Self, Error> {
        let found =
            std::fs::metadata(path).map_err(|error| Error::io(format!("{} cannot be read", path.display()), &error))?;
        Ok(Self {
            path: path.to_owned(),
            size: found.len(),
            mtime: mtime::of_file(&found),
        })
    }

    /// Checks that the file was not rewritten during its upload. A file that has grown passes if its first `read_bytes`
    /// still have the CRC `crc`.
    pub async fn check(self, read_bytes: u64, crc: u64) -> Result<FileGrowth, Error> {
        let now = Self::of(&self.path)?;
        // Only regular files are checked for changes, because the modification time of a pipe changes with each write.
        if now == self || !self.path.is_file() {
            return Ok(FileGrowth::None);
        }
        if now.size > self.size {
            let read_again = tokio::task::spawn_blocking(move || crc_of_range(&File::open(now.path)?, 0, read_bytes));
            if matches!(read_again.await, Ok(Ok(found)) if found == crc) {
                return Ok(FileGrowth::Appended);
            }
        }
        Err(Error::new(
            format!("{} changed while it was copied", self.path.display()),
            "copy it again when no program writes to it",
        ))
    }

    /// Fails if the file grew during an upload that has stored `bytes`, because the object then lacks the end of the
    /// file.
    pub fn require_whole(&self, growth: FileGrowth, bytes: u64) -> Result<(), Error> {
        let path = self.path.display();
        match growth {
            FileGrowth::None => Ok(()),
            FileGrowth::Appended => Err(Error::new(
                format!("{path} grew while it was copied, and its first {bytes} bytes were stored"),
                "copy it again for the rest",
            )
            .changes(Changes::Partial("the object lacks what was appended".to_owned()))),
        }
    }
}

/// The JSON content of an upload note.
#[derive(Serialize, Deserialize)]
struct NoteFields {
    from: String,
    mtime: String,
    part_bytes: u64,
    size: u64,
    to: String,
    upload: String,
    version: u64,
}

/// The local file that lets an interrupted upload resume. It stays locked as long as this value lives.
pub struct UploadNote {
    path: PathBuf,
    file: File,
    from: String,
    to: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenUpload {
    pub upload: String,
    pub part_bytes: u64,
    /// Whether the source file still has the size and modification time that it had when the upload began.
    pub is_same_source: bool,
}

impl UploadNote {
    /// Opens and locks the resume file for uploading `source` to `to`. Returns `None` if that file cannot be written,
    /// or another process has locked it.
    pub fn open(source: &SourceFile, to: &HfUri) -> Option<Self> {
        Self::open_in(&state_directory()?.join("uploads"), source, to)
    }

    fn open_in(uploads_directory: &Path, source: &SourceFile, to: &HfUri) -> Option<Self> {
        std::fs::create_dir_all(uploads_directory).ok()?;
        let from = std::path::absolute(&source.path).ok()?;
        let name = format!("{}\0{to}", from.display());
        let path = uploads_directory.join(format!("{:016x}.json", crc_of(name.as_bytes())));
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .ok()?;
        flock(&file, FlockOperation::NonBlockingLockExclusive).ok()?;
        let (from, to) = (from.display().to_string(), to.to_string());
        Some(Self { path, file, from, to })
    }

    /// Reads from the resume file the upload that an earlier attempt began, if any.
    pub fn read(&mut self, source: &SourceFile) -> Option<OpenUpload> {
        let mut fields = String::new();
        self.file.seek(SeekFrom::Start(0)).ok()?;
        (&self.file).take(FILE_BYTES_MAX).read_to_string(&mut fields).ok()?;
        let fields: NoteFields = serde_json::from_str(&fields).ok()?;
        // Compares source and target, because the names of two uploads' notes may collide. The later upload then
        // overwrites the note, and the earlier one cannot resume.
        let is_same_transfer = fields.version == FORMAT_VERSION && fields.from == self.from && fields.to == self.to;
        if !is_same_transfer || fields.part_bytes == 0 {
            return None;
        }
        Some(OpenUpload {
            is_same_source: fields.size == source.size && fields.mtime == source.mtime,
            upload: fields.upload,
            part_bytes: fields.part_bytes,
        })
    }

    /// Records an upload in the note. A write error is ignored: it only means that the upload cannot resume later.
    pub fn write(&mut self, source: &SourceFile, upload: &str, part_bytes: u64) {
        let fields = NoteFields {
            from: self.from.clone(),
            mtime: source.mtime.clone(),
            part_bytes,
            size: source.size,
            to: self.to.clone(),
            upload: upload.to_owned(),
            version: FORMAT_VERSION,
        };
        let write = |file: &mut File| {
            file.set_len(0)?;
            file.seek(SeekFrom::Start(0))?;
            writeln!(file, "{}", serde_json::to_string(&fields)?)
        };
        let _ = write(&mut self.file);
    }

    pub fn remove(self) {
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Where commands keep files between their runs: `$XDG_STATE_HOME/holdfast`, or its default.
#[doc(hidden)]
pub fn state_directory() -> Option<PathBuf> {
    let set = |name: &str| {
        std::env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let state = set("XDG_STATE_HOME").or_else(|| Some(set("HOME")?.join(".local/state")))?;
    Some(state.join("holdfast"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scratch() -> PathBuf {
        let mut name = [0_u8; 8];
        getrandom::fill(&mut name).expect("random");
        std::env::temp_dir().join(format!("holdfast-resume-{:016x}", u64::from_ne_bytes(name)))
    }

    #[test]
    fn a_note_is_found_again_for_the_same_file_and_place_only() {
        let dir = scratch();
        let source = SourceFile {
            path: "/a/kelp".into(),
            size: 10,
            mtime: "1.5".to_owned(),
        };
        let to = HfUri::new("b", "k");
        let mut note = UploadNote::open_in(&dir, &source, &to).expect("opens");
        assert_eq!(note.read(&source), None);
        note.write(&source, "id-1", 8);
        assert!(UploadNote::open_in(&dir, &source, &to).is_none(), "another one has it");
        drop(note);
        let mut note = UploadNote::open_in(&dir, &source, &to).expect("opens");
        let begun = note.read(&source).expect("was begun");
        assert_eq!(
            (begun.upload.as_str(), begun.part_bytes, begun.is_same_source),
            ("id-1", 8, true)
        );
        let changed = SourceFile {
            size: 11,
            ..source.clone()
        };
        assert!(!note.read(&changed).expect("was begun").is_same_source);
        let mut other = UploadNote::open_in(&dir, &source, &to.with_key("other")).expect("opens");
        assert_eq!(other.read(&source), None);
        note.remove();
        let mut note = UploadNote::open_in(&dir, &source, &to).expect("opens");
        assert_eq!(note.read(&source), None);
        std::fs::remove_dir_all(dir).expect("removes");
    }
}

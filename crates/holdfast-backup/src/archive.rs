//! Opens an archive with its key, and reads and writes its documents: summaries, lists and notes.
//!
//! The marker `holdfast-archive` only tells the format and a wrong key. Nothing else depends on it, so an archive whose
//! marker is damaged still opens, and the next backup writes it anew.

use std::collections::BTreeSet;
use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::{Error, ErrorKind};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::{damaged, failure, split_damage};
use crate::format::{BACKUPS, BackupSummary, DAMAGE, FOLDERS, RECEIPTS};
use crate::seal::{BackupKey, TAG_BYTES, random_id};
use crate::store::{ArchiveStore, blocking};

pub(crate) const MARKER: &str = "holdfast-archive";
const FORMAT: &str = "1";
/// Hides the latency of a distant store.
pub(crate) const FILES_AT_ONCE: usize = 4;
const UPGRADE: &str = "use the release of Holdfast that wrote the archive, or a later one";

pub struct BackupArchive {
    pub(crate) store: ArchiveStore,
    pub(crate) key: BackupKey,
    /// The directory or URL, for people.
    pub(crate) name: String,
    pub(crate) has_marker: bool,
    is_new: bool,
}

/// The summaries of an archive.
#[derive(Default)]
pub struct BackupCatalog {
    /// Oldest first.
    pub backups: Vec<BackupSummary>,
    /// The ids of those that are damaged or missing.
    pub unreadable: Vec<String>,
}

impl BackupArchive {
    /// `may_create` accepts a place that has no archive yet. A wrong key is [`ErrorKind::Denied`].
    pub async fn open(
        store: ArchiveStore,
        name: String,
        (key, key_name): (BackupKey, &str),
        may_create: bool,
    ) -> Result<Self, Error> {
        let wrong_key = failure(
            ErrorKind::Denied,
            format!("the key in {key_name} does not open the archive {name}"),
            "give --key-file the key with which its first backup was made; a new key needs a new archive",
        );
        let marker = split_damage(store.get(MARKER, None).await)?.unwrap_or_default();
        let marker = String::from_utf8_lossy(&marker);
        let archive = Self {
            has_marker: marker == marker_text(FORMAT, &key.fingerprint()),
            is_new: false,
            store,
            key,
            name,
        };
        if archive.has_marker {
            return Ok(archive);
        }
        if let [_, format, fingerprint, _] = Vec::from_iter(marker.split_whitespace())[..]
            && marker == marker_text(format, fingerprint)
        {
            let later = format!("the archive {} has the format {format}, which is newer", archive.name);
            return Err(match format {
                FORMAT => wrong_key,
                _ => failure(ErrorKind::Failed, later, UPGRADE),
            });
        }
        let catalog = archive.catalog().await?;
        match (catalog.backups.is_empty(), catalog.unreadable.is_empty()) {
            (true, false) => Err(wrong_key),
            (true, true) if !may_create => Err(failure(
                ErrorKind::NotFound,
                format!("{} holds no archive", archive.name),
                "check the path or URL, and that the disk is mounted; `holdfast backup create` begins an archive",
            )),
            (true, true) => {
                let is_own = |name: &str| FOLDERS.contains(&name) || name.starts_with(MARKER);
                archive.store.require_unused(is_own).map(|()| Self {
                    is_new: true,
                    ..archive
                })
            }
            (false, _) => Ok(archive),
        }
    }

    /// Whether the next backup begins the archive.
    pub const fn is_new(&self) -> bool {
        self.is_new
    }

    pub(crate) async fn ensure_marker(&self) -> Result<(), Error> {
        if self.has_marker {
            return Ok(());
        }
        let text = marker_text(FORMAT, &self.key.fingerprint());
        self.store.put(MARKER, text.into()).await
    }

    pub async fn catalog(&self) -> Result<BackupCatalog, Error> {
        let (mut catalog, mut ids) = (BackupCatalog::default(), BTreeSet::new());
        for folder in [RECEIPTS, BACKUPS] {
            ids.extend(
                self.files(folder)
                    .await?
                    .iter()
                    .map(|file| file[folder.len() + 1..].to_owned()),
            );
        }
        let read = async |id: String| Ok::<_, Error>((split_damage(self.read(&summary_file(&id)).await)?, id));
        let mut summaries = stream::iter(ids).map(read).buffered(FILES_AT_ONCE);
        while let Some((summary, id)) = summaries.try_next().await? {
            match summary {
                Ok(summary) => catalog.backups.push(summary),
                Err(_) => catalog.unreadable.push(id),
            }
        }
        catalog.backups.sort_by_key(|backup| backup.began_ms);
        Ok(catalog)
    }

    /// The names of the archive's own files in a folder. Others, such as those of a file manager, are left alone.
    pub(crate) async fn files(&self, folder: &'static str) -> Result<Vec<String>, Error> {
        let names = self.store.list(folder).await?.into_iter().map(|(name, _)| name);
        Ok(names.filter(|name| is_own_name(name)).collect())
    }

    /// The packs in which a check has found damage.
    pub(crate) async fn damaged_packs(&self) -> Result<BTreeSet<String>, Error> {
        let mut packs = BTreeSet::new();
        for file in self.files(DAMAGE).await? {
            // The next check replaces a report that is damaged itself.
            packs.extend(split_damage(self.read::<Vec<String>>(&file).await)?.unwrap_or_default());
        }
        Ok(packs)
    }

    pub(crate) async fn read<T: DeserializeOwned>(&self, file: &str) -> Result<T, Error> {
        let (mut content, key) = (self.store.get(file, None).await?, self.key.of_file(file));
        let opened = blocking(move || {
            let mut json = Vec::new();
            let length = key.open(0, &mut content, 0).then(|| content.len() - TAG_BYTES)?;
            DeflateDecoder::new(&content[..length]).read_to_end(&mut json).ok()?;
            Some(json)
        });
        let json = opened.await.ok_or_else(|| damaged(file, "is damaged"))?;
        serde_json::from_slice(&json).map_err(|error| {
            let message = format!("{file} is intact, but this release cannot read it: {error}");
            failure(ErrorKind::Failed, message, UPGRADE)
        })
    }

    /// Returns the length of the file. Its name must be new (see `seal.rs`).
    pub(crate) async fn write(&self, file: &str, document: &impl Serialize) -> Result<u64, Error> {
        let json = serde_json::to_vec(document).expect("documents have only texts as the keys of maps");
        let key = self.key.of_file(file);
        let content = blocking(move || {
            let mut encoder = DeflateEncoder::new(Vec::new(), Compression::new(2));
            let compressed = encoder.write_all(&json).and_then(|()| encoder.finish());
            let mut content = compressed.expect("memory can be written");
            content.extend([0; TAG_BYTES]);
            key.seal(0, &mut content);
            content
        });
        let content = content.await;
        let length = content.len() as u64;
        self.store.put(file, content.into()).await.map(|()| length)
    }
}

pub(crate) fn new_file(folder: &str) -> String {
    format!("{folder}/{}", random_id())
}

pub(crate) fn summary_file(id: &str) -> String {
    format!("{BACKUPS}/{id}")
}

/// An empty file that follows a summary, so that the loss of the summary shows.
pub(crate) fn receipt_file(id: &str) -> String {
    format!("{RECEIPTS}/{id}")
}

/// Ids of files have hex digits, and those of backups also dashes.
pub(crate) fn is_own_name(file: &str) -> bool {
    let name = file.rsplit('/').next().unwrap_or_default();
    name.len() >= 24 && name.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
}

/// The checksum tells a damaged marker from that of another key.
fn marker_text(format: &str, fingerprint: &str) -> String {
    let text = format!("{MARKER} {format} {fingerprint}");
    format!("{text} {}\n", &blake3::hash(text.as_bytes()).to_hex()[..16])
}

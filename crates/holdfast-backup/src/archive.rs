//! Opens an archive with its key, and reads and writes its documents: summaries, lists and notes.
//!
//! The marker file `holdfast-archive` only identifies the format and detects a wrong key. Nothing else depends on it,
//! so an archive whose marker is damaged still opens, and the next backup writes it anew.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::{Error, ErrorKind};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::{damaged, failure, split_damage};
use crate::format::{BACKUPS, BackupReceipt, BackupSummary, DAMAGE, FOLDERS, RECEIPTS};
use crate::seal::{BackupKey, TAG_BYTES, random_id};
use crate::store::{ArchiveStore, blocking};

pub(crate) const MARKER: &str = "holdfast-archive";
const FORMAT: &str = "1";
/// How many files of an archive are accessed concurrently, to hide the latency of a distant store.
pub(crate) const FILES_AT_ONCE: usize = 4;
const UPGRADE: &str = "use the release of Holdfast that wrote the archive, or a later one";

pub struct BackupArchive {
    pub(crate) store: ArchiveStore,
    pub(crate) key: BackupKey,
    /// The archive's directory or URL, for messages.
    pub(crate) name: String,
    pub(crate) has_marker: bool,
    is_new: bool,
    /// Whether the archive's bucket looks empty, but has backup summaries hidden by delete markers.
    pub(crate) has_deleted_backups: bool,
    /// A callback that receives the reason when a command has to wait for the archive's lock.
    pub on_wait: fn(&str),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ArchivePurpose {
    /// For making a backup. Also accepts a location that has no archive yet.
    Create,
    /// For maintenance. Sees only the current files, because a check must not pass an archive that was deleted.
    Maintain,
    /// For reading backups. Falls back to the deleted versions of the files if the whole archive is gone.
    Read,
    /// For reading an archive that was deleted or overwritten: uses the first version of every file in a versioned
    /// bucket.
    ReadDeleted,
}

/// The summaries of all backups in an archive.
#[derive(Default)]
pub struct BackupCatalog {
    /// The readable backups, in the order in which they were made.
    pub backups: Vec<BackupSummary>,
    /// The ids of the backups whose summaries are damaged or missing.
    pub unreadable: Vec<String>,
    /// The ids of the readable backups whose receipts are damaged.
    pub damaged_receipts: Vec<String>,
}

impl BackupArchive {
    /// Opens an archive. A wrong key fails with [`ErrorKind::Denied`].
    pub async fn open(
        store: ArchiveStore,
        name: String,
        (key, key_name): (BackupKey, &str),
        purpose: ArchivePurpose,
    ) -> Result<Self, Error> {
        let wrong_key = failure(
            ErrorKind::Denied,
            format!("the key in {key_name} does not open the archive {name}"),
            "give --key-file the key with which its first backup was made; a new key needs a new archive",
        );
        let marker = split_damage(store.get(MARKER, None).await)?.unwrap_or_default();
        let marker = String::from_utf8_lossy(&marker);
        let mut archive = Self {
            has_marker: marker == marker_text(FORMAT, &key.fingerprint()),
            is_new: false,
            has_deleted_backups: false,
            on_wait: |_| {},
            store,
            key,
            name,
        };
        // Recovering an archive from the oldest S3 versions of its files ignores the file that identifies its format
        // and key, because whoever has overwritten the files may have replaced that one, too.
        if purpose == ArchivePurpose::ReadDeleted && archive.store.read_first_versions().await? {
            return archive.open_without_marker(purpose, wrong_key).await;
        }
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
        archive.open_without_marker(purpose, wrong_key).await
    }

    async fn open_without_marker(mut self, purpose: ArchivePurpose, wrong_key: Error) -> Result<Self, Error> {
        let mut catalog = self.catalog().await?;
        if catalog.backups.is_empty() && catalog.unreadable.is_empty() {
            self.has_deleted_backups = match self.store.read_first_versions().await {
                Err(error) if error.kind == ErrorKind::Unavailable => return Err(error),
                // Treats a refused listing as "no deleted backups", because not every store lists versions, and not
                // every access key may.
                found => found.unwrap_or(false),
            };
            if self.has_deleted_backups && purpose == ArchivePurpose::Read {
                catalog = self.catalog().await?;
            } else if let ArchiveStore::Bucket(bucket) = &mut self.store {
                bucket.first_versions = None;
            }
        }
        match (catalog.backups.is_empty(), catalog.unreadable.is_empty()) {
            (true, false) => Err(wrong_key),
            (true, true) if purpose == ArchivePurpose::Create => {
                let is_own = |name: &str| FOLDERS.contains(&name) || name.starts_with(MARKER);
                self.store
                    .require_unused(is_own)
                    .map(|()| Self { is_new: true, ..self })
            }
            (true, true) => {
                let advice = match self.store {
                    ArchiveStore::Directory(_) => "check the path, and that the disk is mounted",
                    ArchiveStore::Bucket(_) => {
                        "check the URL; --include-deleted reads a deleted one in a versioned bucket"
                    }
                };
                let advice = format!("{advice}; `holdfast backup create` begins an archive");
                Err(failure(
                    ErrorKind::NotFound,
                    format!("{} holds no archive", self.name),
                    advice,
                ))
            }
            (false, _) => Ok(self),
        }
    }

    /// Whether reads see the first versions of deleted and overwritten files.
    pub fn includes_deleted(&self) -> bool {
        matches!(&self.store, ArchiveStore::Bucket(bucket) if bucket.first_versions.is_some())
    }

    /// Warnings about packs in a cold storage class, which the store lists but does not serve.
    pub async fn storage_warnings(&self) -> Vec<String> {
        let ArchiveStore::Bucket(bucket) = &self.store else {
            return Vec::new();
        };
        let warning = |(class, count)| {
            format!(
                "the storage class {class} holds {count} of the archive's packs, which cannot be read before \
                 `aws s3api restore-object` has brought each back; exempt the archive from that lifecycle rule"
            )
        };
        match bucket.cold_packs().await {
            Ok(counts) => counts.into_iter().map(warning).collect(),
            Err(error) => vec![format!("the storage classes of the packs are unknown: {error}")],
        }
    }

    /// Whether the location has no archive yet, so that the next backup creates it.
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
        let (mut catalog, mut receipt_lengths) = (BackupCatalog::default(), BTreeMap::new());
        for folder in [BACKUPS, RECEIPTS] {
            for (file, length) in self.store.list(folder).await? {
                let entry = (
                    file[folder.len() + 1..].to_owned(),
                    if folder == RECEIPTS { length } else { 0 },
                );
                receipt_lengths.extend(is_own_name(&file).then_some(entry));
            }
        }
        let read = async |(id, receipt_length): (String, u64)| {
            let summary = split_damage(self.read::<BackupSummary>(&summary_file(&id)).await)?;
            let receipt = match receipt_length {
                0 => Ok(BackupReceipt::default()),
                _ => split_damage(self.read(&receipt_file(&id)).await)?,
            };
            Ok::<_, Error>((id, summary, receipt))
        };
        let mut found = stream::iter(receipt_lengths).map(read).buffered(FILES_AT_ONCE);
        while let Some((id, summary, receipt)) = found.try_next().await? {
            let Ok(summary) = summary else {
                catalog.unreadable.push(id);
                continue;
            };
            catalog.damaged_receipts.extend(receipt.is_err().then_some(id));
            let receipt = receipt.unwrap_or_default();
            catalog.backups.push(BackupSummary { receipt, ..summary });
        }
        sort_by_creation(&mut catalog.backups);
        Ok(catalog)
    }

    /// The names of the archive's own files in a folder. Foreign files, such as those of a file manager, are ignored.
    pub(crate) async fn files(&self, folder: &'static str) -> Result<Vec<String>, Error> {
        let names = self.store.list(folder).await?.into_iter().map(|(name, _)| name);
        Ok(names.filter(|name| is_own_name(name)).collect())
    }

    /// The packs in which a check has found damage.
    pub(crate) async fn damaged_packs(&self) -> Result<BTreeSet<String>, Error> {
        let mut packs = BTreeSet::new();
        for file in self.files(DAMAGE).await? {
            // Skips a damage report that is damaged itself. The next check replaces it.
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

    /// Compresses, encrypts and stores a JSON document, and returns the file's length. The file's name must be new (see
    /// `seal.rs`).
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

/// Sorts backups by date, except that each backup comes after those that its receipt names as predecessors.
fn sort_by_creation(backups: &mut [BackupSummary]) {
    backups.sort_by_key(|backup| backup.began_ms);
    let mut unplaced: HashSet<String> = backups.iter().map(|backup| backup.id.clone()).collect();
    for first in 0..backups.len() {
        let is_next = |backup: &BackupSummary| !backup.receipt.follows.iter().any(|id| unplaced.contains(id));
        let next = first + backups[first..].iter().position(is_next).unwrap_or(0);
        backups[first..=next].rotate_right(1);
        unplaced.remove(&backups[first].id);
    }
}

pub(crate) fn new_file(folder: &str) -> String {
    format!("{folder}/{}", random_id())
}

pub(crate) fn summary_file(id: &str) -> String {
    format!("{BACKUPS}/{id}")
}

/// The name of a backup's receipt: a file written after its summary, so that the loss of the summary can be detected.
pub(crate) fn receipt_file(id: &str) -> String {
    format!("{RECEIPTS}/{id}")
}

/// Whether a file's name is one that an archive uses: an id of hex digits, which for backups also has dashes.
pub(crate) fn is_own_name(file: &str) -> bool {
    let name = file.rsplit('/').next().unwrap_or_default();
    name.len() >= 24 && name.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
}

/// The text of the archive's marker file. Its checksum distinguishes a damaged marker from the marker of another key.
fn marker_text(format: &str, fingerprint: &str) -> String {
    let text = format!("{MARKER} {format} {fingerprint}");
    format!("{text} {}\n", &blake3::hash(text.as_bytes()).to_hex()[..16])
}

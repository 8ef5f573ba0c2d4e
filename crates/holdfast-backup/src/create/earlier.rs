//! Finds the bodies that the archive has already: those of the last backup, and those in the notes of a killed backup.
//!
//! Lists are sorted like the cluster's listing, so only those whose keys overlap the current page are read.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet, VecDeque};

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::Error;
use holdfast_s3::portable::{PortableEncryption, PortableVersion};
use serde_json::Value;

use crate::archive::{BackupArchive, FILES_AT_ONCE};
use crate::error::split_damage;
use crate::format::{BackupSummary, ListAddress, NOTES, SavedPart, SavedVersion, VersionList, has_encryption_key};
use crate::packs::SoundPacks;

pub(super) struct EarlierBodies<'a> {
    archive: &'a BackupArchive,
    /// The cluster's current keys, roles and other access settings.
    access: &'a Value,
    /// The archive's earlier backups, oldest first.
    pub(super) backups: Vec<BackupSummary>,
    /// By bucket, the files in which interrupted backups have listed the bodies that they had already copied.
    notes: HashMap<String, Vec<ListAddress>>,
    packs: SoundPacks,
}

impl<'a> EarlierBodies<'a> {
    pub(super) async fn load(archive: &'a BackupArchive, access: &'a Value) -> Result<Self, Error> {
        let packs = SoundPacks::list(archive).await?;
        let read = async |file: String| Ok::<_, Error>((split_damage(archive.read::<VersionList>(&file).await)?, file));
        let mut files = stream::iter(archive.files(NOTES).await?)
            .map(read)
            .buffered(FILES_AT_ONCE);
        let mut notes = HashMap::<_, Vec<_>>::new();
        while let Some((note, file)) = files.try_next().await? {
            if let Ok(note) = note {
                notes.entry(note.bucket.clone()).or_default().extend(note.address(file));
            }
        }
        Ok(Self {
            archive,
            access,
            backups: archive.catalog().await?.backups,
            notes,
            packs,
        })
    }

    pub(super) fn of_bucket(&self, name: &str) -> BucketBodies<'_> {
        let having = || self.backups.iter().rev().filter(|backup| backup.bucket(name).is_some());
        // Reuses bodies from the last complete backup, and from the latest and the largest incomplete one after it. An
        // incomplete backup may lack what the complete one has, and the latest may lack most.
        let with_gaps = having().take_while(|backup| !backup.is_whole());
        let largest = with_gaps
            .clone()
            .min_by_key(|backup| Reverse(backup.bucket(name).map(|bucket| bucket.versions)));
        let mut backups = Vec::from_iter(
            with_gaps
                .take(1)
                .chain(largest)
                .chain(having().find(|backup| backup.is_whole())),
        );
        backups.dedup_by_key(|backup| backup.id.clone());
        let saved = backups
            .into_iter()
            .filter_map(|backup| backup.bucket(name))
            .flat_map(|bucket| &bucket.lists);
        let mut ahead = Vec::from_iter(saved.chain(self.notes.get(name).into_iter().flatten()));
        ahead.sort_by_key(|list| &list.first_key);
        BucketBodies {
            earlier: self,
            ahead: ahead.into(),
            begun: Vec::new(),
            loaded: None,
            erased: HashSet::new(),
        }
    }

    /// Deletes the notes of interrupted backups, except for those of unfinished buckets, which a later backup may
    /// continue.
    pub(super) async fn delete_notes(&self, is_unfinished: impl Fn(&String) -> bool) -> Result<(), Error> {
        let of_others = self.notes.iter().filter(|(bucket, _)| is_unfinished(bucket));
        let kept = HashSet::<&String>::from_iter(of_others.flat_map(|(_, notes)| notes).map(|it| &it.file));
        let files = self.archive.files(NOTES).await?;
        let deletions = files.iter().filter(|file| !kept.contains(file));
        let deletions = stream::iter(deletions).map(|file| self.archive.store.delete(file));
        deletions.buffer_unordered(FILES_AT_ONCE).try_collect().await
    }

    /// Whether a new backup may reuse a saved body. Its packs must be intact, and its encryption key must still exist,
    /// because a body must not outlive a deleted key in new backups.
    fn can_reuse(&self, saved: &SavedVersion) -> bool {
        if let Some(PortableEncryption::NamedKey { id, .. }) = &saved.version.encryption
            && !has_encryption_key(self.access, id)
        {
            return false;
        }
        saved.extents().all(|extent| self.packs.hold(extent))
    }
}

/// Finds the reusable bodies of one bucket, by walking the lists of earlier backups in step with the bucket's listing.
pub(super) struct BucketBodies<'a> {
    earlier: &'a EarlierBodies<'a>,
    /// The list files of earlier backups that begin after the bucket's last listed page, sorted by their first keys.
    ahead: VecDeque<&'a ListAddress>,
    begun: Vec<&'a ListAddress>,
    /// The earlier list that was read last. It is cached because the next page usually begins in it.
    loaded: Option<(&'a ListAddress, Vec<SavedVersion>)>,
    /// The stamps (opaque write ids) of the versions that the cluster could not decrypt when it listed them. Their
    /// bodies are read from the cluster instead of being reused, and a failed read makes the backup incomplete.
    pub(super) erased: HashSet<String>,
}

impl BucketBodies<'_> {
    /// For each version of a page, returns its parts in the archive, or `None` if its body must be read from the
    /// cluster. Pages must come in key order.
    pub(super) async fn find(&mut self, page: &[PortableVersion]) -> Result<Vec<Option<Vec<SavedPart>>>, Error> {
        let mut found = Vec::from_iter(page.iter().map(|version| version.is_marker.then(Vec::new)));
        let (Some(first), Some(last)) = (page.first(), page.last()) else {
            return Ok(found);
        };
        while let Some(list) = self.ahead.pop_front_if(|list| list.first_key <= last.key) {
            self.begun.push(list);
        }
        self.begun.retain(|list| list.last_key >= first.key);
        // Searches the earlier backups' list files from the cached one on, so that a key with very many versions does
        // not cause all its list files to be read for every page of the listing.
        let resumed = (self.loaded.as_ref()).and_then(|(loaded, _)| self.begun.iter().position(|list| list == loaded));
        self.begun.rotate_left(resumed.unwrap_or_default());
        let has_body = |version: &PortableVersion| !version.is_marker && !self.erased.contains(&version.stamp);
        let bodies = page.iter().enumerate().filter(|(_, version)| has_body(version));
        let mut wanted: HashMap<_, _> = bodies.map(|(index, version)| (identity(version), index)).collect();
        for &address in &self.begun {
            if wanted.is_empty() {
                break;
            }
            let versions = match self.loaded.take() {
                Some((loaded, versions)) if loaded == address => versions,
                // Treats a damaged list of an earlier backup as empty, so that its bodies are read from the cluster
                // again.
                _ => split_damage(self.earlier.archive.read::<VersionList>(&address.file).await)?
                    .map_or_else(|_| Vec::new(), |list| list.versions),
            };
            for saved in &versions {
                if let Some(&index) = wanted.get(&identity(&saved.version))
                    && saved.version.has_body_of(&page[index])
                    && self.earlier.can_reuse(saved)
                {
                    found[index] = Some(saved.parts.clone());
                    wanted.remove(&identity(&saved.version));
                }
            }
            self.loaded = Some((address, versions));
        }
        Ok(found)
    }
}

/// The key, version id and stamp (the cluster's opaque write id), which together identify one write in a bucket.
pub(super) fn identity(version: &PortableVersion) -> [String; 3] {
    [version.key.clone(), version.id.clone(), version.stamp.clone()]
}

//! `forget` could destroy the last copy of an object: it trusted dates, one listing, and backups that it had not checked.

use std::fs;
use std::path::PathBuf;

use holdfast_s3::portable::{PortablePart, PortableVersion};

use super::*;
use crate::archive::{ArchivePurpose, new_file, receipt_file, summary_file};
use crate::format::{
    BackupReceipt, BackupSummary, LISTS, LOCKS, PackExtent, SavedBucket, SavedPart, SavedVersion, VersionList,
};
use crate::packs::{SEALED_BLOCK_BYTES, pack_file};
use crate::seal::{BackupKey, random_id};
use crate::store::ArchiveStore;

const KEEP_LAST: KeepPolicy = KeepPolicy {
    last: 1,
    daily: 0,
    weekly: 0,
    monthly: 0,
};

struct TestArchive {
    root: PathBuf,
    archive: BackupArchive,
}

struct TestBackup {
    id: String,
    list: String,
    pack: PathBuf,
}

impl TestArchive {
    async fn new() -> Self {
        let root = std::env::temp_dir().join(format!("holdfast-forget-{}", random_id()));
        let (store, key) = (ArchiveStore::Directory(root.clone()), (BackupKey::generate(), "key"));
        let archive = BackupArchive::open(store, "test".into(), key, ArchivePurpose::Create)
            .await
            .unwrap();
        Self { root, archive }
    }

    /// Adds a backup of one object, which has a pack of its own.
    async fn add(&self, began_ms: u64, receipt: BackupReceipt) -> TestBackup {
        let (archive, id, pack, file) = (&self.archive, random_id(), random_id(), new_file(LISTS));
        let parts = vec![SavedPart {
            part: PortablePart::default(),
            hash: String::new(),
            extents: vec![PackExtent {
                pack: pack.clone(),
                offset: 0,
                length: 1,
            }],
        }];
        let version = PortableVersion::default();
        let list = VersionList {
            bucket: String::new(),
            versions: vec![SavedVersion { version, parts }],
        };
        let summary = BackupSummary {
            id: id.clone(),
            began_ms,
            buckets: vec![SavedBucket {
                lists: Vec::from_iter(list.address(file.clone())),
                ..SavedBucket::default()
            }],
            ..BackupSummary::default()
        };
        let block = vec![0; SEALED_BLOCK_BYTES as usize];
        archive.store.put(&pack_file(&pack), block.into()).await.unwrap();
        archive.write(&file, &list).await.unwrap();
        archive.write(&summary_file(&id), &summary).await.unwrap();
        archive.write(&receipt_file(&id), &receipt).await.unwrap();
        let pack = self.root.join(pack_file(&pack));
        TestBackup { id, list: file, pack }
    }

    async fn add_two(&self) -> (TestBackup, TestBackup) {
        (
            self.add(1, BackupReceipt::default()).await,
            self.add(2, BackupReceipt::default()).await,
        )
    }

    async fn keep_last(&self) -> ForgetOrder {
        ForgetOrder {
            ids: KEEP_LAST.surplus(&self.archive.catalog().await.unwrap().backups),
            policy: Some(KEEP_LAST),
            deletes_leftovers: false,
        }
    }

    fn hide(&self, backup: &TestBackup) {
        for file in [summary_file(&backup.id), receipt_file(&backup.id)] {
            fs::remove_file(self.root.join(file)).unwrap();
        }
    }
}

impl Drop for TestArchive {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.root);
    }
}

#[tokio::test]
async fn the_last_backup_stays_whatever_its_date() {
    let test = TestArchive::new().await;
    let misdated = test.add(9_000, BackupReceipt::default()).await;
    let receipt = BackupReceipt {
        follows: vec![misdated.id],
        ..BackupReceipt::default()
    };
    let last = test.add(1_000, receipt).await;
    forget(&test.archive, &test.keep_last().await).await.unwrap();
    assert!(last.pack.exists() && !misdated.pack.exists());
}

#[tokio::test]
async fn a_backup_without_its_packs_displaces_none() {
    let test = TestArchive::new().await;
    let (old, new) = test.add_two().await;
    fs::write(&new.pack, "cut").unwrap();
    let refused = forget(&test.archive, &test.keep_last().await).await.unwrap_err();
    assert!(refused.message.contains(&new.id) && old.pack.exists());
}

#[tokio::test]
async fn a_policy_is_judged_again_under_the_lock() {
    let test = TestArchive::new().await;
    let (old, new) = test.add_two().await;
    let order = test.keep_last().await;
    test.hide(&new);
    assert!(forget(&test.archive, &order).await.is_err() && old.pack.exists());
}

#[tokio::test]
async fn the_files_of_an_unlisted_backup_stay_until_a_receipt_calls_them_leftovers() {
    let test = TestArchive::new().await;
    let (_, unlisted) = test.add_two().await;
    test.hide(&unlisted);
    let outcome = forget(&test.archive, &test.keep_last().await).await.unwrap();
    assert_eq!((outcome.freed_bytes, outcome.spared_lists), (0, 1));
    let vouched = ForgetOrder {
        deletes_leftovers: true,
        ..ForgetOrder::default()
    };
    assert!(preview(&test.archive, &vouched).await.unwrap().freed_bytes > SEALED_BLOCK_BYTES);
    let receipt = BackupReceipt {
        leftovers: vec![unlisted.list],
        ..BackupReceipt::default()
    };
    test.add(3, receipt).await;
    forget(&test.archive, &test.keep_last().await).await.unwrap();
    assert!(!unlisted.pack.exists());
}

#[tokio::test]
async fn nothing_is_deleted_after_the_lock_was_taken_over() {
    let test = TestArchive::new().await;
    let (old, _) = test.add_two().await;
    let order = test.keep_last().await;
    let deleted = ArchiveLock::hold(&test.archive, async |lock| {
        let unused = UnusedFiles::prove(lock, &order).await?;
        fs::remove_dir_all(test.root.join(LOCKS)).unwrap();
        unused.delete().await
    });
    assert!(deleted.await.unwrap_err().message.contains("taken over"));
    assert!(test.root.join(summary_file(&old.id)).exists() && old.pack.exists());
}

/// The holder's clock was centuries ahead, so its lock never becomes old.
#[tokio::test(start_paused = true)]
async fn the_lock_of_another_machine_is_awaited_unless_it_is_renewed() {
    let test = TestArchive::new().await;
    let (old, _) = test.add_two().await;
    let lock = async |name| test.archive.store.put(name, Vec::new().into()).await.unwrap();
    lock("locks/99000000000000_1_elsewhere_pod").await;
    let (order, minute) = (test.keep_last().await, std::time::Duration::from_secs(60));
    let renew = async {
        tokio::time::sleep(minute).await;
        lock("locks/99000000060000_1_elsewhere_pod").await;
    };
    let (refused, ()) = tokio::join!(forget(&test.archive, &order), renew);
    assert!(refused.unwrap_err().message.contains("1 on pod is working") && old.pack.exists());
    let began = tokio::time::Instant::now();
    forget(&test.archive, &order).await.unwrap();
    assert!(began.elapsed() >= 10 * minute && !old.pack.exists());
    assert!(test.archive.store.list(LOCKS).await.unwrap().is_empty());
}

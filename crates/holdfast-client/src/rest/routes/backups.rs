//! The routes for the settings of backups and restores. Each request is safe to repeat.

use reqwest::Method;

use crate::error::Error;
use crate::rest::{Call, RestAnswer, RestClient};
use crate::types::backups::{
    BackupReport, BackupSettings, BackupStatus, FinishRestore, RestoreAccess, RestoredAccess, RestoredBucket,
    StartRestore,
};

impl RestClient {
    /// All that a backup keeps besides objects, with secrets.
    pub async fn backup_settings(&self) -> Result<RestAnswer<BackupSettings>, Error> {
        self.ask(Call::new(Method::GET, &["backup", "settings"])).await
    }

    pub async fn last_backup(&self) -> Result<RestAnswer<BackupStatus>, Error> {
        self.ask(Call::new(Method::GET, &["backup", "last"])).await
    }

    /// Tells the cluster of a backup that has ended, for its status and its alert.
    pub async fn report_backup(&self, report: &BackupReport) -> Result<RestAnswer<BackupStatus>, Error> {
        self.ask(Call::new(Method::PUT, &["backup", "last"]).json(report).repeatable())
            .await
    }

    /// Adds the keys, roles and the like of a backup. Thousands take minutes: see [`RestClient::without_timeout`].
    pub async fn restore_access(&self, restore: &RestoreAccess) -> Result<RestAnswer<RestoredAccess>, Error> {
        self.ask(
            Call::new(Method::POST, &["restore", "access"])
                .json(restore)
                .repeatable(),
        )
        .await
    }

    /// Creates a bucket that refuses clients until [`RestClient::finish_restore`], or continues its restore.
    pub async fn start_restore(&self, bucket: &str, start: &StartRestore) -> Result<RestAnswer<RestoredBucket>, Error> {
        let path = ["restore", "buckets", bucket];
        self.ask(Call::new(Method::PUT, &path).json(start).repeatable()).await
    }

    pub async fn finish_restore(
        &self,
        bucket: &str,
        finish: &FinishRestore,
    ) -> Result<RestAnswer<RestoredBucket>, Error> {
        let path = ["restore", "buckets", bucket, "finish"];
        self.ask(Call::new(Method::POST, &path).json(finish).repeatable()).await
    }
}

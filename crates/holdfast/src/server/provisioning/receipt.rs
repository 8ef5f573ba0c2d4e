//! Notices that MinIO has used a volume after its import, and says so in the log and the status (rule M7).
//!
//! The first line of the receipt is `ID@SECONDS`: the volume's identity, and the time of MinIO's last write before the import.
//!
//! **Weak:** the evidence is the time of a few files, so a copy of the volume that changes the times is reported, too.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use holdfast_minio_volume::{MinioVolume, last_write};
use holdfast_objects::backend::Backend;
use holdfast_objects::features::imports::IMPORT_OUTDATED;
use tracing::warn;

use crate::config::volume::NESTED_DIRECTORY;
use crate::config::{ImportReceipt, ServerConfig};

/// A running MinIO writes about once a minute at least, so five minutes of polling reveal one that the import has missed.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const POLL_COUNT: u32 = 60;

/// The MinIO volume's id and last write time, as recorded after an import. Whole seconds survive copying the volume.
pub fn volume_state(volume: &Path) -> String {
    let id = MinioVolume::open(volume).map(|opened| opened.remote_name());
    let written = last_write(volume).duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("{}@{}", id.unwrap_or_default(), written.as_secs())
}

pub struct ReceiptWatch {
    /// The record of a completed import. `None` without an import, or once a later write by MinIO has been reported.
    receipt: Option<ImportReceipt>,
    backend: Arc<Backend>,
}

impl ReceiptWatch {
    /// Checks once whether MinIO has written since the import, so that the first status after a start shows that.
    pub async fn start(config: &ServerConfig, backend: Arc<Backend>) -> Self {
        let receipt = config.provisioning.receipt.clone();
        let mut watch = Self { receipt, backend };
        watch.compare().await;
        watch
    }

    /// Checks for five more minutes whether MinIO still writes to the imported volume. Call this once the import has
    /// ended.
    pub async fn poll(mut self) {
        for _ in 0..POLL_COUNT {
            if self.receipt.is_none() {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            self.compare().await;
        }
    }

    async fn compare(&mut self) {
        let Some(receipt) = self.receipt.clone() else { return };
        let volume = receipt.volume.display().to_string();
        if let Ok(Some(warning)) = tokio::task::spawn_blocking(move || outdated_warning(&receipt)).await {
            warn!("{warning}");
            self.backend.conditions.raise(IMPORT_OUTDATED, 1, volume);
            self.receipt = None;
        }
    }
}

fn outdated_warning(ImportReceipt { volume, file }: &ImportReceipt) -> Option<String> {
    let (text, state) = (std::fs::read_to_string(file).ok()?, volume_state(volume));
    let recorded = text.split_whitespace().next().unwrap_or_default();
    let (is_current, is_same_volume) = match recorded.split_once('@') {
        Some((id, _)) => (recorded == state, state.starts_with(&format!("{id}@"))),
        // Release 0.4.0 recorded only the time of MinIO's last start.
        None => {
            let last_start = volume.join(".minio.sys").metadata().ok()?.mtime().to_string();
            let imported_at = file.metadata().ok()?.modified().ok()?;
            (recorded == last_start && last_write(volume) <= imported_at, true)
        }
    };
    let (volume, file) = (volume.display(), file.display());
    let what = if is_same_volume {
        format!("MinIO seems to have used {volume} again after the import, and what it wrote since is not served")
    } else {
        format!("{volume} holds another volume of MinIO than the one that was imported, and that is not served")
    };
    (!is_current).then(|| {
        format!(
            "{what}. Stop MinIO if it still runs. `holdfast import {volume} --bucket BUCKET --as NEW` copies a bucket as MinIO \
             has it. To take MinIO's data instead of Holdfast's, move {NESTED_DIRECTORY} out of the volume, and start with \
             HOLDFAST_IMPORT_MINIO=yes. To end this warning, write {state} into {file}, and restart"
        )
    })
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::time::SystemTime;

    use super::*;

    /// The receipt knew only the time of MinIO's last start, so the writes of a MinIO that kept running went unnoticed.
    #[test]
    fn a_later_write_and_another_volume_are_noticed() {
        let volume = std::env::temp_dir().join(format!("holdfast-receipt-{}", std::process::id()));
        let (system, file) = (volume.join(".minio.sys"), volume.join("receipt"));
        fs::create_dir_all(system.join("tmp/.trash")).expect("makes");
        let set_id = |id: &str| {
            let format = format!(r#"{{"version": "1", "format": "fs", "id": "{id}", "fs": {{"version": "2"}}}}"#);
            fs::write(system.join("format.json"), format).expect("writes");
        };
        set_id("first");
        let receipt = ImportReceipt { volume, file };
        let warning_after = |text: &str| {
            fs::write(&receipt.file, text).expect("writes");
            outdated_warning(&receipt).unwrap_or_default()
        };
        let of_older_release = system.metadata().expect("exists").mtime().to_string();
        let recorded = [volume_state(&receipt.volume), of_older_release];
        assert!(recorded.iter().all(|text| warning_after(text).is_empty()));

        let trash = File::open(system.join("tmp/.trash")).expect("opens");
        trash
            .set_modified(SystemTime::now() + Duration::from_secs(3_600))
            .expect("sets");
        assert!(recorded.iter().all(|text| warning_after(text).contains("again after")));
        let state = volume_state(&receipt.volume);
        set_id("second");
        assert!(warning_after(&state).contains("another volume"));
        fs::remove_dir_all(&receipt.volume).expect("cleans up");
    }
}

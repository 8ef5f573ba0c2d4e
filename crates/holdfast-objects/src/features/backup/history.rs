//! What the cluster knows of its backups. Clients make backups and report them, so that status can tell their age.

use std::sync::Arc;

use holdfast_node::clock::unix_ms;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::backend::Backend;
use crate::error::RequestResult;
use crate::server::Operator;

const SETTING: &str = "backup/last";
/// The length to which a reported archive's name is cut, because the status shows it on one line.
const ARCHIVE_BYTES_MAX: usize = 200;
/// How many archives the backup history remembers: enough for a directory for each day of the month.
const ARCHIVES_COUNT_MAX: usize = 32;
/// The default age at which a backup is overdue. It lets a daily backup fail once without a warning.
const AGE_S_DEFAULT: u64 = 2 * 86_400;

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ReportedBackup {
    pub archive: String,
    pub began_ms: u64,
    pub is_whole: bool,
    pub versions: u64,
    pub bytes: u64,
}

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupHistory {
    pub last: Option<ReportedBackup>,
    pub last_whole: Option<ReportedBackup>,
    /// When the first backup began. Until a backup is complete, the age that the status judges counts from this time.
    pub first_ms: Option<u64>,
    /// The age in seconds at which a backup is overdue, or `None` if no report has set a limit.
    pub age_s_max: Option<u64>,
    /// The hashes of the last archives' names, newest first. A report through release 0.3.0 drops them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub archives: Vec<String>,
}

impl BackupHistory {
    /// The backup history in this node's copy of the registry.
    pub fn cached(backend: &Backend) -> Self {
        Self::parse(backend.client.registry().setting(SETTING))
    }

    /// Reads the backup history from a majority.
    pub async fn read(backend: &Backend) -> RequestResult<Self> {
        backend.require_node("backups")?;
        Ok(Self::parse(backend.client.confirmed_setting(SETTING).await?.as_ref()))
    }

    /// Reads the backup history from a majority, or else from this node, since backups must work without a majority.
    pub async fn best_known(backend: &Backend) -> RequestResult<Self> {
        backend.require_node("backups")?;
        let confirmed = Self::read(backend).await;
        Ok(confirmed.unwrap_or_else(|_| Self::cached(backend)))
    }

    /// Adds a backup that has ended to the history, and returns the new history.
    pub async fn report(
        backend: &Backend,
        _: Operator,
        mut backup: ReportedBackup,
        age_s_max: Option<u64>,
    ) -> RequestResult<Self> {
        backend.require_node("backups")?;
        let full_name = backup.archive.clone();
        let kept_bytes = backup.archive.floor_char_boundary(ARCHIVE_BYTES_MAX);
        backup.archive.truncate(kept_bytes);
        // Caps the date at now: one in the future would silence the warning, and no later backup could replace it.
        backup.began_ms = backup.began_ms.min(unix_ms());
        let edit = |history: &mut Self| {
            history.add_archive(&full_name);
            history.add(&backup, age_s_max);
        };
        Self::change(backend, edit).await
    }

    pub async fn remember(backend: &Backend, _: Operator, archive: &str) -> RequestResult<Self> {
        Self::change(backend, |history| history.add_archive(archive)).await
    }

    pub fn knows(&self, archive: &str) -> bool {
        let (hash, mut reported) = (archive_hash(archive), self.last.iter().chain(&self.last_whole));
        self.archives.contains(&hash) || reported.any(|backup| archive_hash(&backup.archive) == hash)
    }

    fn add_archive(&mut self, archive: &str) {
        let hash = archive_hash(archive);
        self.archives.retain(|known| *known != hash);
        self.archives.insert(0, hash);
        self.archives.truncate(ARCHIVES_COUNT_MAX);
    }

    async fn change(backend: &Backend, edit: impl Fn(&mut Self) + Sync) -> RequestResult<Self> {
        let change = |stored: Option<&Arc<str>>| {
            let mut history = Self::parse(stored);
            edit(&mut history);
            Some(json!(history).to_string().into())
        };
        Ok(Self::parse(
            backend.client.change_setting(SETTING, change).await?.as_ref(),
        ))
    }

    /// The age of the last backup, in seconds, from which the status warns. 0 turns the warning off.
    pub fn age_s_max(&self) -> u64 {
        self.age_s_max.unwrap_or(AGE_S_DEFAULT)
    }

    /// Whether a whole backup is overdue. A cluster that never had a backup expects none.
    pub fn is_overdue(&self, now_ms: u64) -> bool {
        let since_ms = self.last_whole.as_ref().map(|whole| whole.began_ms).or(self.first_ms);
        let age_s = since_ms.map(|since_ms| now_ms.saturating_sub(since_ms) / 1_000);
        self.age_s_max() > 0 && age_s.is_some_and(|age_s| age_s > self.age_s_max())
    }

    /// Whether the last complete backup is within the age limit, or within the default one if the warning is off.
    pub fn has_recent(&self, now_ms: u64) -> bool {
        let age_s_max = self.age_s_max.filter(|age_s| *age_s > 0).unwrap_or(AGE_S_DEFAULT);
        (self.last_whole.as_ref()).is_some_and(|whole| now_ms.saturating_sub(whole.began_ms) / 1_000 <= age_s_max)
    }

    fn add(&mut self, backup: &ReportedBackup, age_s_max: Option<u64>) {
        if backup.is_whole && (self.last_whole.as_ref()).is_none_or(|known| known.began_ms <= backup.began_ms) {
            self.last_whole = Some(backup.clone());
        }
        self.last = Some(backup.clone());
        self.first_ms = self.first_ms.or(Some(backup.began_ms));
        self.age_s_max = age_s_max.or(self.age_s_max);
    }

    /// Parses the history. An unreadable one counts as empty, so that it breaks neither the status nor the next report.
    fn parse(stored: Option<&Arc<str>>) -> Self {
        let parsed = stored.and_then(|text| serde_json::from_str(text).ok());
        parsed.unwrap_or_default()
    }
}

/// Hashes an archive's name, ignoring repeated and trailing slashes, as directories and archive prefixes do.
fn archive_hash(name: &str) -> String {
    let folders = Vec::from_iter(name.split('/').filter(|folder| !folder.is_empty()));
    blake3::hash(folders.join("/").as_bytes()).to_hex()[..16].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_keeps_its_format() {
        let stored = r#"{"age_s_max":60,"first_ms":5000,"last":{"archive":"/a","began_ms":9000,"bytes":2,"is_whole":false,"versions":1},"last_whole":null}"#;
        let history = BackupHistory::parse(Some(&stored.into()));
        assert_eq!(json!(history).to_string(), stored);
        assert!(!history.is_overdue(65_000) && history.is_overdue(66_000));
    }
}

//! Opens the two ends of a backup or restore: the archive, and the nodes of the cluster.

use std::path::{Path, PathBuf};

use clap::Args;
use holdfast_backup::archive::{ArchivePurpose, BackupArchive};
use holdfast_backup::nodes::ClusterNodes;
use holdfast_backup::seal::BackupKey;
use holdfast_backup::store::ArchiveStore;
use holdfast_client::connection::parse_endpoint;
use holdfast_client::s3::S3Client;
use holdfast_client::types::remotes::RemoteDefinition;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::flags::local_path;
use holdfast_terminal::input::policy_file;
use holdfast_terminal::input::secret_file;
use holdfast_terminal::print::note;

use super::output::{note_line, note_retry};
use crate::commands::remotes;

const URL_EXAMPLE: &str = "write a directory, or a URL such as https://s3.example.org/BUCKET/PREFIX";

#[derive(Args, Debug)]
pub struct ArchiveArgs {
    /// A directory, or https://HOST/BUCKET/PREFIX with HOLDFAST_ARCHIVE_ACCESS_KEY_ID and HOLDFAST_ARCHIVE_SECRET_ACCESS_KEY
    pub archive: String,
    /// File with the backup key, from `holdfast backup key`
    #[arg(long, env = "HOLDFAST_BACKUP_KEY_FILE", value_name = "FILE")]
    pub key_file: PathBuf,
}

#[derive(Args, Clone, Copy, Debug)]
pub struct DeletedFilesArgs {
    /// In a versioned bucket, read each file as it was first written, even if it was deleted or overwritten since
    #[arg(long)]
    include_deleted: bool,
}

impl DeletedFilesArgs {
    pub const fn purpose_or(self, usual: ArchivePurpose) -> ArchivePurpose {
        if self.include_deleted {
            ArchivePurpose::ReadDeleted
        } else {
            usual
        }
    }
}

impl ArchiveArgs {
    pub async fn open(&self, purpose: ArchivePurpose) -> Result<BackupArchive, Failure> {
        let (store, name) = if self.archive.contains("://") {
            (bucket_store(self.archive.trim())?, self.archive.trim().to_owned())
        } else {
            let path = directory(&self.archive)?;
            (ArchiveStore::Directory(path.clone()), path.display().to_string())
        };
        let key = (read_key(&self.key_file)?, &*self.key_file.to_string_lossy());
        let mut archive = BackupArchive::open(store, name, key, purpose).await?;
        archive.on_wait = |why| note_line("waiting", why);
        if archive.includes_deleted() && purpose != ArchivePurpose::ReadDeleted {
            note_line(
                "warning",
                "the archive has been deleted; this reads the versions that its bucket still keeps",
            );
        }
        Ok(archive)
    }
}

fn directory(text: &str) -> Result<PathBuf, Failure> {
    // Rejects REMOTE:BUCKET, which `cp` accepts but which here would silently fill a directory of that name.
    if text.is_empty() || text.split('/').next().is_some_and(|first| first.contains(':')) {
        return Err(Failure::usage(format!("`{text}` is no archive"), URL_EXAMPLE));
    }
    let path = std::path::absolute(local_path(text)?).map_err(|error| Failure::io(text, &error))?;
    if path.is_file() {
        return Err(Failure::usage(
            format!("{text} is a file, and an archive is a directory"),
            URL_EXAMPLE,
        ));
    }
    Ok(path)
}

fn read_key(path: &Path) -> Result<BackupKey, Failure> {
    let text = secret_file::read(path)?;
    if let Some(warning) = secret_file::open_to_others(path) {
        note(format_args!("warning: {warning}"));
    }
    BackupKey::parse(&text).ok_or_else(|| {
        Failure::usage(
            format!("{} holds no backup key", path.display()),
            "name the file that `holdfast backup key FILE` has made: its line is holdfast-backup-key- and 64 hex digits",
        )
    })
}

/// Opens an archive in an S3 bucket. Its key comes from the environment, as a restore has no cluster with remotes.
fn bucket_store(text: &str) -> Result<ArchiveStore, Failure> {
    let variable = |name: &str| {
        let value = std::env::var(format!("HOLDFAST_ARCHIVE_{name}")).unwrap_or_default();
        Some(value.trim().to_owned()).filter(|value| !value.is_empty())
    };
    let set_key = "set HOLDFAST_ARCHIVE_ACCESS_KEY_ID and HOLDFAST_ARCHIVE_SECRET_ACCESS_KEY";
    if text.split('/').nth(2).is_some_and(|authority| authority.contains('@')) {
        return Err(Failure::usage("the URL of an archive must not hold a key", set_key));
    }
    let mut url = parse_endpoint(text).map_err(|error| error.with_advice(URL_EXAMPLE))?;
    // Takes the URL's path as it was typed, as with hf://, so that the prefix is what other tools show.
    let path = text.splitn(4, '/').nth(3).unwrap_or_default();
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    if bucket.is_empty() || path.contains(['?', '#']) || prefix.split('/').any(|it| matches!(it, "." | "..")) {
        return Err(Failure::usage(
            format!("`{text}` names no folder of a bucket"),
            URL_EXAMPLE,
        ));
    }
    url.set_path("");
    let (Some(id), Some(secret)) = (variable("ACCESS_KEY_ID"), variable("SECRET_ACCESS_KEY")) else {
        return Err(Failure::usage("the store of the archive needs an access key", set_key));
    };
    let virtual_hosts = match variable("VIRTUAL_HOSTS").as_deref() {
        None | Some("false" | "0") => false,
        Some("true" | "1") => true,
        Some(other) => {
            return Err(Failure::usage(
                format!("HOLDFAST_ARCHIVE_VIRTUAL_HOSTS is `{other}`"),
                "set it to true or false",
            ));
        }
    };
    let client = remotes::connect(RemoteDefinition {
        url: url.into(),
        region: variable("REGION"),
        access_key_id: id,
        secret_access_key: secret,
        ca: variable("CA")
            .map(|path| policy_file::text(path.as_ref()))
            .transpose()?,
        session_token: variable("SESSION_TOKEN"),
        proxy: variable("PROXY"),
        virtual_hosts,
        ..RemoteDefinition::default()
    });
    let client = client.map_err(|failure| Failure {
        what: format!("a variable HOLDFAST_ARCHIVE_* is wrong: {}", failure.what),
        ..failure
    })?;
    let client = client.reporting(|error| note_retry(&format!("the store of the archive has failed: {error}")));
    Ok(ArchiveStore::in_bucket(
        S3Client::over("archive", client, |_| ()),
        bucket,
        prefix,
    ))
}

pub fn cluster_nodes(rest: &RestArgs) -> Result<ClusterNodes, Failure> {
    let clients = rest
        .endpoints()?
        .into_iter()
        .map(|url| rest.client_without_timeout_at(vec![url]));
    let clients = clients.collect::<Result<Vec<_>, _>>()?;
    if clients.is_empty() {
        return Err(Failure::usage("no REST endpoint is set", "add --rest-endpoint URL"));
    }
    Ok(ClusterNodes::new(clients, |error| note_retry(&error.message)))
}

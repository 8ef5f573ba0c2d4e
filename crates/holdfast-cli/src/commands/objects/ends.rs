//! Finds the stores at the two ends of `cp` and `sync`: the cluster, or a remote that is written `REMOTE:BUCKET/KEY`.
//!
//! **Invariant**: such an argument is a local path only if it is certain that the caller has no remote of that name.
//! Paths with a colon meant that before there were remotes. A failed lookup is an error, because a backup to a remote
//! must never turn into a download.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use holdfast_client::rest::RemoteLookup;
use holdfast_client::s3::S3Client;
use holdfast_client::transfer::{CopiedObject, CopyEncryption, Progress, TransferClient};
use holdfast_client::{Error, ErrorKind, HfUri};
use holdfast_remote::is_remote_name;
use holdfast_terminal::connection::S3Args;
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::input::arguments::PathOrUri;
use holdfast_terminal::print::note;

use crate::commands::objects::copy_encryption::{EncryptionArgs, note_named_key};
use crate::commands::objects::transfers::{DirectArgs, transfer_client};
use crate::commands::remotes::RemoteStore;

/// The definite result of looking up a remote by name.
enum Lookup {
    Found(Box<RemoteStore>),
    /// The caller has no such remote. The failure says why.
    Absent(Failure),
}

/// The source and the target of a copy, with a client for each that is a remote.
pub struct Ends {
    pub from: PathOrUri,
    pub to: PathOrUri,
    pub from_remote: Option<Arc<S3Client>>,
    pub to_remote: Option<Arc<S3Client>>,
}

/// The S3 clients for the source and the target of a copy.
#[derive(Clone)]
pub struct Stores {
    /// The client for the target, or for the source if the target is local.
    pub transfer: TransferClient,
    /// The client for the source, if its bytes are relayed through this process to another store.
    relayed_source: Option<Arc<S3Client>>,
    encryption: CopyEncryption,
    /// Set once the target has accepted a plain write after it had refused a conditional one.
    pub refuses_conditions: Arc<AtomicBool>,
    /// How many keys were written plainly, because their conditional write found the target unavailable.
    pub unavailable_keys: Arc<AtomicU64>,
}

impl Ends {
    pub async fn find(from: PathOrUri, to: PathOrUri, s3: &S3Args, direct: &DirectArgs) -> Result<Self, Failure> {
        let (from, from_remote) = resolve(from, false, s3, direct).await?;
        // A target such as `a:b` may be a new local path only in a download from the cluster, as in earlier releases.
        let may_be_new_path = matches!(from, PathOrUri::Uri(_)) && from_remote.is_none();
        let (to, to_remote) = resolve(to, may_be_new_path, s3, direct).await?;
        Ok(Self {
            from,
            to,
            from_remote,
            to_remote,
        })
    }

    pub fn uses_stdio(&self) -> bool {
        self.from == PathOrUri::Stdio || self.to == PathOrUri::Stdio
    }

    pub const fn is_within_cluster(&self) -> bool {
        matches!(
            (&self.from, &self.to, &self.from_remote, &self.to_remote),
            (PathOrUri::Uri(_), PathOrUri::Uri(_), None, None)
        )
    }

    pub fn stores(
        &self,
        s3: &S3Args,
        direct: &DirectArgs,
        parallel: u32,
        encryption: &EncryptionArgs,
    ) -> Result<Stores, Failure> {
        let is_download = !matches!(self.to, PathOrUri::Uri(_));
        let mut transfer = match if is_download {
            &self.from_remote
        } else {
            &self.to_remote
        } {
            Some(remote) => TransferClient::new(Arc::clone(remote), parallel as usize),
            None => transfer_client(s3, direct, parallel)?,
        };
        if !is_download {
            transfer.s3 = Arc::new(transfer.s3.needing_present());
        }
        let relayed_source = match (&self.from, &self.from_remote) {
            _ if is_download => None,
            (_, Some(remote)) => Some(Arc::clone(remote)),
            (PathOrUri::Uri(_), None) if self.to_remote.is_some() => Some(Arc::new(s3.client()?)),
            _ => None,
        };
        Ok(Stores {
            transfer,
            encryption: encryption.choice(self.is_within_cluster())?,
            refuses_conditions: Arc::default(),
            unavailable_keys: Arc::default(),
            relayed_source,
        })
    }
}

impl Stores {
    pub fn source(&self) -> &S3Client {
        self.relayed_source.as_ref().unwrap_or(&self.transfer.s3)
    }

    pub fn target(&self) -> &S3Client {
        &self.transfer.s3
    }

    /// Whether a remote takes part in a copy between two buckets.
    pub const fn is_relayed(&self) -> bool {
        self.relayed_source.is_some()
    }

    pub fn is_same_bucket(&self, from: &HfUri, to: &HfUri) -> bool {
        self.source().remote() == self.target().remote() && from.bucket == to.bucket
    }

    /// Copies one object, within a store or by relay. `target` is `self.transfer`, with any conditions.
    pub async fn copy_object(
        &self,
        target: TransferClient,
        from: &HfUri,
        to: &HfUri,
        progress: Progress,
    ) -> Result<CopiedObject, Error> {
        let copied = match &self.relayed_source {
            Some(source) => target.copy_from(source, from, to, &progress).await?,
            None => target.copy_within(from, to, self.encryption, &progress).await?,
        };
        if let Some(outcome) = &copied.named_key {
            note_named_key(to, outcome);
        }
        Ok(copied)
    }
}

async fn resolve(
    end: PathOrUri,
    may_be_new_path: bool,
    s3: &S3Args,
    direct: &DirectArgs,
) -> Result<(PathOrUri, Option<Arc<S3Client>>), Failure> {
    let PathOrUri::Path(path) = &end else {
        return Ok((end, None));
    };
    let Some((name, uri)) = as_remote(path) else {
        return Ok((end, None));
    };
    let shown = path.display();
    let exists = std::fs::symlink_metadata(format!("{name}:{}", uri.bucket)).is_ok();
    // Ignores a failed lookup if the local path exists: it must work without the REST port, as before remotes.
    let lookup = match find_remote(name, s3, direct).await {
        Err(failure) if exists => Ok(Lookup::Absent(failure)),
        lookup => lookup,
    };
    let lookup = lookup.map_err(|failure| {
        let what = format!("{shown} may name a remote, which cannot be looked up: {}", failure.what);
        Failure::new(what, format!("{}; or write ./{shown} for a local path", failure.advice)).exit(failure.exit)
    })?;
    match lookup {
        Lookup::Found(_) if exists => Err(Failure::usage(
            format!("{shown} names both a local path and the remote {name}"),
            format!("write ./{shown} for the local path; for the remote, rename that path or change the directory"),
        )),
        Lookup::Found(_) if uri.bucket.is_empty() => Err(Failure::usage(
            format!("{shown} names no bucket of the remote {name}"),
            format!("write {name}:BUCKET/KEY, or ./{shown} for a local path"),
        )),
        Lookup::Found(store) => Ok((PathOrUri::Uri(uri), Some(store.s3))),
        Lookup::Absent(_) if exists => Ok((end, None)),
        Lookup::Absent(failure) if may_be_new_path => {
            note(format_args!("note: {shown} is taken as a local path: {}", failure.what));
            Ok((end, None))
        }
        Lookup::Absent(failure) => {
            let what = format!("{shown} is no local path, and no remote was found: {}", failure.what);
            let exit = match failure.exit {
                // A missing local file exits with `Exit::Failed`, so an unknown remote does too.
                Exit::NotFound => Exit::Failed,
                exit => exit,
            };
            Err(Failure::new(what, failure.advice).exit(exit))
        }
    }
}

/// Parses an argument as `REMOTE:BUCKET/KEY`. `None` if it is certainly a local path.
fn as_remote(path: &Path) -> Option<(&str, HfUri)> {
    let text = path.to_str()?;
    let (name, rest) = text.split_once(':').filter(|(name, _)| is_remote_name(name))?;
    let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
    Some((name, HfUri::new(bucket, key)))
}

/// Looks up a remote, with the admin token if the environment has one, and otherwise with the access key.
async fn find_remote(name: &str, s3: &S3Args, direct: &DirectArgs) -> Result<Lookup, Failure> {
    let rest = match direct.rest.operator_client(s3) {
        Err(failure) if !direct.rest.has_endpoint() => return Ok(Lookup::Absent(failure)),
        rest => rest?,
    };
    let explained = |error: Error| match error.kind {
        ErrorKind::Denied => {
            error.with_advice("only operators may use remotes: set HOLDFAST_ADMIN_TOKEN, or use the root key")
        }
        _ => error,
    };
    match rest.find_remote(name).await.map_err(explained)? {
        RemoteLookup::Found(found) => RemoteStore::new(name, found.remote).map(|it| Lookup::Found(it.into())),
        RemoteLookup::Absent(error) => Ok(Lookup::Absent(explained(error).into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_before_the_first_colon_can_be_a_remote() {
        let found = as_remote(Path::new("old:photos/a:b/c"));
        assert_eq!(found, Some(("old", HfUri::new("photos", "a:b/c"))));
        for local in [
            "./old:photos",
            "/old:photos",
            "a/old:photos",
            ":photos",
            "a b:c",
            "photos",
        ] {
            assert_eq!(as_remote(Path::new(local)), None, "{local}");
        }
    }
}

//! Moves files into and out of the cluster. A large file moves straight to or from the nodes that
//! hold it, if they can be reached, and otherwise through one node. The same calls serve a remote, which is another
//! S3 store, and `relay` copies between two stores.

mod checked_file;
mod direct;
mod download;
mod encryption;
mod etag_check;
pub mod mtime;
mod output_target;
mod progress;
mod relay;
mod rename;
mod server_copy;
mod stats;
mod upload;

use std::path::Path;
use std::sync::Arc;

use tokio::sync::Semaphore;

use crate::connection::{Credentials, Endpoints, Url, leaves_tls};
use crate::error::Error;
use crate::s3::S3Client;
use crate::transfer::checked_file::CheckedFile;
use crate::transfer::direct::upload_note::{FileGrowth, SourceFile};
use crate::transfer::direct::{DIRECT_BYTES_MIN, DirectOutcome, DirectTransfer};
use crate::transfer::download::to_file;
use crate::transfer::output_target::{BeforeReplacing, OutputTarget};
use crate::uri::HfUri;

pub use direct::download::ExpectedObject;
pub use direct::journal::is_partial_download;
pub use direct::upload_note::state_directory;
pub use download::{crc_of_object, to_writer};
pub use progress::{Progress, ProgressObserver};
pub use rename::{MoveOutcome, ObjectMover};
pub use server_copy::CopyEncryption;
pub use stats::{CopiedObject, NamedKeyOutcome, TransferStats};
pub use upload::{ObjectMetadata, UploadedObject, Uploader};

/// Uploads and downloads files. Clones share the limit on parallel requests.
#[derive(Clone)]
pub struct TransferClient {
    pub s3: Arc<S3Client>,
    /// The permits that limit concurrent requests, for all files together.
    permits: Arc<Semaphore>,
    /// The most concurrent requests, for all files together.
    pub parallel: usize,
    /// The Content-Type to store. Without it, the type is guessed from the name of each file.
    pub content_type: Option<Arc<str>>,
    direct: Option<Arc<DirectTransfer>>,
    default_keys: Arc<encryption::DefaultKeyProbes>,
}

impl TransferClient {
    /// Creates a client that transfers everything through one node, with at most `parallel` concurrent requests.
    pub fn new(s3: Arc<S3Client>, parallel: usize) -> Self {
        let parallel = parallel.max(1);
        Self {
            s3,
            permits: Arc::new(Semaphore::new(parallel)),
            parallel,
            content_type: None,
            direct: None,
            default_keys: Arc::default(),
        }
    }

    /// Enables direct transfers of large files to and from their nodes, which the client finds through the REST
    /// endpoints `rest`. They stay off if one of those is plain HTTP, while all S3 endpoints use TLS.
    pub fn with_direct(mut self, rest: &Endpoints, credentials: Credentials) -> Result<Self, Error> {
        let direct = DirectTransfer::new(rest, credentials)?;
        let is_exposed = |url: &Url| leaves_tls(self.s3.endpoint_urls(), url.as_str());
        self.direct = (!rest.urls().iter().any(is_exposed)).then(|| Arc::new(direct));
        Ok(self)
    }

    /// Returns an uploader for sources that are not files, such as pipes.
    pub fn uploader(&self, progress: &Progress) -> Uploader {
        Uploader {
            s3: Arc::clone(&self.s3),
            slots: Arc::clone(&self.permits),
            progress: progress.clone(),
        }
    }

    /// Uploads a file, with its modification time. A file that is rewritten meanwhile is not stored. One that only
    /// grows is stored with its former length, and the error says so.
    pub async fn put(&self, from: &Path, to: &HfUri, progress: &Progress) -> Result<TransferStats, Error> {
        to.object()?;
        let source = SourceFile::of(from)?;
        let uploader = self.uploader(progress);
        let (size, mtime) = (source.size, source.mtime.clone());
        let about = ObjectMetadata {
            content_type: self.content_type.as_deref().or_else(|| guess_type(from)),
            mtime: Some(&mtime),
        };
        if let Some(direct) = self.direct.clone().filter(|_| size >= DIRECT_BYTES_MIN) {
            let done = direct::upload::from_file(direct, &uploader, self.parallel, source.clone(), to, &about).await?;
            if let DirectOutcome::Done(moved) = done {
                return Ok(moved);
            }
        }
        let mut body = CheckedFile::open(source.clone()).await?;
        let uploaded = uploader.upload(&mut body, Some(size), to, &about).await;
        let growth = body.outcome.unwrap_or(Ok(FileGrowth::None))?;
        let bytes = uploaded?.bytes;
        source.require_whole(growth, bytes)?;
        Ok(TransferStats::through_one(bytes, self.s3.upload_checksum()))
    }

    /// Copies an object of any size on the server side.
    #[doc(hidden)]
    pub async fn copy_within(
        &self,
        from: &HfUri,
        to: &HfUri,
        encryption: CopyEncryption,
        progress: &Progress,
    ) -> Result<CopiedObject, Error> {
        server_copy::copy(&self.uploader(progress), from, to, encryption, &self.default_keys).await
    }

    /// Copies an object from the store `source` into this client's store, with its metadata and tags.
    pub async fn relay(
        &self,
        source: &S3Client,
        from: &HfUri,
        to: &HfUri,
        progress: &Progress,
    ) -> Result<TransferStats, Error> {
        Ok(self.copy_from(source, from, to, progress).await?.stats)
    }

    /// Like [`Self::relay`], and also returns the ETags.
    #[doc(hidden)]
    pub async fn copy_from(
        &self,
        source: &S3Client,
        from: &HfUri,
        to: &HfUri,
        progress: &Progress,
    ) -> Result<CopiedObject, Error> {
        to.object()?;
        let (uploader, content_type) = (self.uploader(progress), self.content_type.as_deref());
        relay::copy(source, from, &uploader, to, content_type, &self.default_keys).await
    }

    /// Downloads an object into a file. `known` is the object's size and ETag, if a listing has already reported them.
    pub async fn get(
        &self,
        from: &HfUri,
        to: &Path,
        known: Option<ExpectedObject>,
        progress: &Progress,
    ) -> Result<TransferStats, Error> {
        self.get_checking(from, to, known, &|| Ok(()), progress).await
    }

    /// Like [`Self::get`], with a check of the file just before it is replaced.
    #[doc(hidden)]
    pub async fn get_checking(
        &self,
        from: &HfUri,
        to: &Path,
        known: Option<ExpectedObject>,
        check_target: BeforeReplacing<'_>,
        progress: &Progress,
    ) -> Result<TransferStats, Error> {
        let to = match output_target::resolve(to) {
            OutputTarget::Regular(path) => path,
            OutputTarget::Special(path) => return self.get_to_special(from, &path, progress).await,
        };
        let to = to.as_path();
        let Some(direct) = self.direct.clone() else {
            return to_file(&self.s3, from, to, check_target, progress).await;
        };
        let wanted = match known {
            Some(wanted) => wanted,
            None => self.head(from).await?,
        };
        progress.expect(Some(wanted.size));
        if wanted.size >= DIRECT_BYTES_MIN {
            let permits = (Arc::clone(&self.permits), self.parallel);
            let done = direct::download::to_file(direct, permits, from, &wanted, to, check_target, progress).await?;
            if let DirectOutcome::Done(moved) = done {
                return Ok(moved);
            }
        }
        let _permit = self.permits.acquire().await;
        to_file(&self.s3, from, to, check_target, progress).await
    }

    async fn get_to_special(&self, from: &HfUri, to: &Path, progress: &Progress) -> Result<TransferStats, Error> {
        let read_failed = |error| Error::io(format!("{} cannot be written", to.display()), &error);
        let opened = tokio::fs::OpenOptions::new().write(true).open(to).await;
        to_writer(&self.s3, from, &mut opened.map_err(read_failed)?, progress).await
    }

    async fn head(&self, of: &HfUri) -> Result<ExpectedObject, Error> {
        let head = self.s3.head_object(of).await?;
        Ok(ExpectedObject {
            size: head.size,
            etag: head.etag,
        })
    }
}

/// Guesses a file's Content-Type from its extension. The cluster has a default for files without a known one.
#[doc(hidden)]
#[must_use]
pub fn guess_type(path: &Path) -> Option<&'static str> {
    let ending = path.extension()?.to_str()?.to_ascii_lowercase();
    match ending.as_str() {
        // Browsers display plain text, whereas some would download `text/markdown`.
        "md" => Some("text/plain"),
        // The table has obsolete types for these two (RFC 9239, RFC 6713).
        "mjs" => Some("text/javascript"),
        "tgz" => Some("application/gzip"),
        ending => new_mime_guess::from_ext(ending).first_raw(),
    }
}

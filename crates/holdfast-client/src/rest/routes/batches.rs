//! The routes that delete, move and download many objects at once.

use bytes::Bytes;
use reqwest::{Method, Response};

use crate::connection::error_chain;
use crate::error::{Error, ErrorKind};
use crate::rest::{Call, RestAnswer, RestClient};
use crate::types::batches::{BatchOutcome, DeletionBatch, MoveBatch};

/// A zip archive, as it arrives.
pub struct ZipDownload(Response);

impl ZipDownload {
    /// The next bytes of the zip archive, or `None` once it is complete.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        self.0.chunk().await.map_err(|error| {
            let message = format!("the archive is incomplete: {}", error_chain(&error));
            Error::new(message, "discard it, and download it again").kind(ErrorKind::Unavailable)
        })
    }
}

impl RestClient {
    /// Deletes a batch of objects. The request succeeds even if single objects fail: see [`BatchOutcome::failures`].
    pub async fn delete_objects(&self, bucket: &str, batch: &DeletionBatch) -> Result<RestAnswer<BatchOutcome>, Error> {
        self.ask(Call::new(Method::POST, &["buckets", bucket, "delete"]).json(batch))
            .await
    }

    /// Moves a batch of objects. The request succeeds even if single objects fail: see [`BatchOutcome::failures`].
    pub async fn move_objects(&self, bucket: &str, batch: &MoveBatch) -> Result<RestAnswer<BatchOutcome>, Error> {
        self.ask(Call::new(Method::POST, &["buckets", bucket, "move"]).json(batch))
            .await
    }

    /// Downloads the files and subfolders of `folder` as a zip archive: those in `names`, or all if `names` is empty.
    pub async fn zip(&self, bucket: &str, folder: &str, names: &[&str]) -> Result<ZipDownload, Error> {
        let mut query = vec![("prefix", folder)];
        query.extend(names.iter().map(|name| ("select", *name)));
        let path = ["buckets", bucket, "zip"];
        let response = self.send(&Call::new(Method::GET, &path).query(&query)).await?;
        Ok(ZipDownload(response))
    }
}

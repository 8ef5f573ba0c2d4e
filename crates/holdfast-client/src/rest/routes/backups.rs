//! The routes of backups and restores. Each request is safe to repeat.

use std::convert::Infallible;

use bytes::{Bytes, BytesMut};
use futures_util::{Stream, StreamExt};
use holdfast_s3::portable::{CONTENT_TYPE, PortableVersion, StreamEnd, VersionAddress, VersionFrame, VersionReceipt};
use reqwest::{Body, Method};

use crate::error::Error;
use crate::rest::{Call, RestAnswer, RestClient, VersionStream};
use crate::types::backups::{
    BackupReport, BackupSettings, BackupStatus, FinishRestore, RememberArchive, RememberedArchive, RestoreAccess,
    RestoredAccess, RestoredBucket, StartRestore,
};

impl RestClient {
    /// Everything that a backup stores apart from objects, including secrets.
    pub async fn backup_settings(&self) -> Result<RestAnswer<BackupSettings>, Error> {
        self.ask(Call::new(Method::GET, &["backup", "settings"])).await
    }

    /// A page of the versions of a bucket, or of one key. `after` is empty, or the `next` of the previous page's end.
    pub async fn export_versions(
        &self,
        bucket: &str,
        key: Option<&str>,
        after: &str,
    ) -> Result<(Vec<PortableVersion>, StreamEnd), Error> {
        let (path, mut query) = (["backup", "buckets", bucket, "versions"], vec![("after", after)]);
        query.extend(key.map(|key| ("key", key)));
        let response = self.send(&Call::new(Method::GET, &path).query(&query)).await?;
        let version = |frame| match frame {
            VersionFrame::Version(version) => Some(*version),
            _ => None,
        };
        VersionStream::new(response).read_all(version).await
    }

    /// Streams the bodies of up to 1,000 versions, in the requested order.
    pub async fn export_bodies(&self, bucket: &str, wanted: Vec<VersionAddress>) -> Result<VersionStream, Error> {
        let (path, mut body) = (["backup", "buckets", bucket, "bodies"], BytesMut::new());
        for frame in wanted.into_iter().map(VersionFrame::Wanted) {
            frame.append_to(&mut body);
        }
        VersionFrame::End(StreamEnd::default()).append_to(&mut body);
        let call = Call::new(Method::POST, &path).body(CONTENT_TYPE, body.into());
        self.send(&call.repeatable()).await.map(VersionStream::new)
    }

    /// Restores versions into a bucket, by streaming encoded frames to the first endpoint. The client must come from
    /// [`RestClient::without_timeout`].
    pub async fn restore_versions(
        &self,
        bucket: &str,
        frames: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<Vec<VersionReceipt>, Error> {
        self.send_versions(&["restore", "buckets", bucket, "versions"], frames)
            .await
    }

    /// Like [`RestClient::restore_versions`], into a demoted bucket. The frames begin with its origin.
    pub async fn return_versions(
        &self,
        bucket: &str,
        frames: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<Vec<VersionReceipt>, Error> {
        self.send_versions(&["replicas", bucket, "versions"], frames).await
    }

    async fn send_versions(
        &self,
        path: &[&str],
        frames: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<Vec<VersionReceipt>, Error> {
        let call = Call {
            header: Some(("content-type", CONTENT_TYPE)),
            ..Call::new(Method::POST, path)
        };
        let response = (self.send_stream(&call, Body::wrap_stream(frames.map(Ok::<_, Infallible>)))).await?;
        let receipt = |frame| match frame {
            VersionFrame::Receipt(receipt) => Some(receipt),
            _ => None,
        };
        Ok(VersionStream::new(response).read_all(receipt).await?.0)
    }

    pub async fn last_backup(&self) -> Result<RestAnswer<BackupStatus>, Error> {
        self.ask(Call::new(Method::GET, &["backup", "last"])).await
    }

    /// Reports a backup that has ended to the cluster, which uses the report for its status and its backup alert.
    pub async fn report_backup(&self, report: &BackupReport) -> Result<RestAnswer<BackupStatus>, Error> {
        self.ask(Call::new(Method::PUT, &["backup", "last"]).json(report).repeatable())
            .await
    }

    /// Has the cluster remember an archive, so that a later backup notices if it is gone.
    pub async fn remember_archive(&self, archive: &RememberArchive) -> Result<RestAnswer<RememberedArchive>, Error> {
        self.ask(
            Call::new(Method::POST, &["backup", "archives"])
                .json(archive)
                .repeatable(),
        )
        .await
    }

    /// Restores the access keys, roles and similar entries of a backup. Thousands of them take minutes: see
    /// [`RestClient::without_timeout`].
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

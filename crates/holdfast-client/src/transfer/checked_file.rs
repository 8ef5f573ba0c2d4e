//! Reads a file for an upload, and fails at its end if another program has rewritten it. The upload then stores nothing.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use crc_fast::{CrcAlgorithm, Digest};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::fs::File;
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf, Take};

use crate::error::Error;
use crate::transfer::direct::upload_note::{FileGrowth, SourceFile};

pub(super) struct CheckedFile {
    file: Take<File>,
    source: SourceFile,
    crc: Digest,
    read_bytes: u64,
    check: Option<BoxFuture<'static, Result<FileGrowth, Error>>>,
    /// The result of checking the file for changes, set once it has been read to its end.
    pub(super) outcome: Option<Result<FileGrowth, Error>>,
}

impl CheckedFile {
    pub(super) async fn open(source: SourceFile) -> Result<Self, Error> {
        let read_failed = |error| Error::io(format!("{} cannot be read", source.path.display()), &error);
        let file = File::open(&source.path).await.map_err(read_failed)?;
        Ok(Self {
            // A file of length 0 is read without a limit, because pipes and the files of /proc report that length
            // whatever they hold.
            file: file.take(if source.size == 0 { u64::MAX } else { source.size }),
            source,
            crc: Digest::new(CrcAlgorithm::Crc64Nvme),
            read_bytes: 0,
            check: None,
            outcome: None,
        })
    }
}

impl AsyncRead for CheckedFile {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.check.is_none() {
            let before = buffer.filled().len();
            ready!(Pin::new(&mut this.file).poll_read(context, buffer))?;
            let read = &buffer.filled()[before..];
            this.crc.update(read);
            this.read_bytes += read.len() as u64;
            if !read.is_empty() || buffer.remaining() == 0 {
                return Poll::Ready(Ok(()));
            }
            this.check = Some(this.source.clone().check(this.read_bytes, this.crc.finalize()).boxed());
        }
        if let (Some(check), None) = (&mut this.check, &this.outcome) {
            this.outcome = Some(ready!(check.poll_unpin(context)));
        }
        Poll::Ready(match this.outcome {
            Some(Ok(_)) => Ok(()),
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        })
    }
}

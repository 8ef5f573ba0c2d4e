//! Reads the objects of a zip and writes its bytes, as fast as the client takes them.
//!
//! Each object is authorized like a get, with the rights that the caller has at that moment. One that the caller may
//! not read, or that is gone, is left out and named in a last entry.
//!
//! **Invariant**: after any other failure the archive gets no central directory, so no program takes it for whole.

use std::borrow::Cow;
use std::fmt::Write;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use crc_fast::{CrcAlgorithm, Digest};
use futures_util::future::join_all;
use holdfast_core::wire::request::WantedBodies;
use holdfast_node::clock::unix_ms;
use holdfast_objects::access::authentication::revocation;
use holdfast_objects::access::tickets::LONG_REQUESTS;
use holdfast_objects::access::{self, Caller, OpenObject, WantedAction};
use holdfast_objects::error::BackendResult;
use holdfast_objects::operations::{FoundObject, ObjectRef};
use holdfast_text::escape::escape_control;
use http::StatusCode;
use http_body_util::BodyExt;
use tokio::sync::mpsc::Sender;

use super::format::{ZipEntry, put_end};
use super::names::EntryNames;
use crate::problem::{ApiResult, Problem};
use crate::rest::RestState;

/// A zip's records and bodies are sent together in pieces of at least this size.
const PIECE_BYTES: usize = 64 << 10;
/// How many objects' records a zip download reads concurrently, to hide the latency of other members.
const RECORDS_AHEAD: usize = 16;
/// After so many bytes, the records that were read ahead are read again. Otherwise a slow download could use a record
/// that is hours old, and whose chunks are gone.
const AHEAD_BYTES_MAX: u64 = 16 << 20;
const LEFT_OUT_NAME: &str = "NOT-IN-THIS-ZIP.txt";
const CUT_OFF_NAME: &str = "THIS-ZIP-IS-INCOMPLETE";
/// Limits the text in a zip that names the objects that were left out.
const LEFT_OUT_BYTES_MAX: usize = 64 << 10;
/// Zeros that follow a failure. Programs look for the end record in the last 64 KiB of a file (APPNOTE §4.3.16), and
/// hyper drops the up to 400 KiB that it has not written when it sees the error.
const PADDING_BYTES: usize = 1 << 20;

/// The bucket and folder from which a zip is made, and the caller whose rights apply.
pub(super) struct ZipSource {
    pub(super) app: Arc<RestState>,
    pub(super) caller: Caller,
    pub(super) bucket: String,
    pub(super) folder: String,
}

impl ZipSource {
    async fn open<'a>(&'a self, caller: &'a Caller, key: &'a str) -> BackendResult<(OpenObject<'a>, FoundObject)> {
        let wanted = WantedAction::get(key);
        let opened = access::open_object(&self.app.backend, caller, &self.bucket, wanted).await?;
        let object = ObjectRef::of(&opened).with_caller(caller);
        let found = object.unlock(object.get(WantedBodies::Newest).await?).await?;
        Ok((opened, found))
    }

    fn key_of(&self, path: &str) -> String {
        [&self.folder, path].concat()
    }
}

/// Writes one zip archive into a channel.
pub(super) struct ZipArchive<'a> {
    source: &'a ZipSource,
    pieces: &'a Sender<ApiResult<Bytes>>,
    /// Bytes that were written and not sent yet.
    pending: BytesMut,
    sent_bytes: u64,
    entries: Vec<(Cow<'a, str>, ZipEntry)>,
    left_out: LeftOut,
}

#[derive(Default)]
struct LeftOut {
    first: Option<Problem>,
    count: u64,
    lines: String,
}

impl<'a> ZipArchive<'a> {
    pub(super) fn new(source: &'a ZipSource, pieces: &'a Sender<ApiResult<Bytes>>) -> Self {
        Self {
            source,
            pieces,
            pending: BytesMut::new(),
            sent_bytes: 0,
            entries: Vec::new(),
            left_out: LeftOut::default(),
        }
    }

    /// Sends the archive of these sorted paths. If it fails, the last piece is the error.
    pub(super) async fn send(mut self, paths: &'a [Box<str>]) {
        let Err(problem) = self.write(paths).await else {
            return;
        };
        if self.sent_bytes > 0 {
            let (bucket, cause) = (&self.source.bucket, &problem.message);
            tracing::warn!(bucket, cause, "a zip download was cut off");
            // Pads within an entry, as an invalid block: a streaming reader takes zeros after an entry for the end.
            self.begin_entry(CUT_OFF_NAME, 0, unix_ms());
            // Pads with zeros, because the last object may be a zip itself, whose end record would pass for ours.
            for _ in 0..PADDING_BYTES / PIECE_BYTES {
                self.pending.put_bytes(0, PIECE_BYTES);
                self.flush().await;
            }
        }
        let _ = self.pieces.send(Err(problem)).await;
    }

    async fn write(&mut self, paths: &'a [Box<str>]) -> ApiResult<()> {
        let mut names = EntryNames::new(paths);
        self.write_objects(paths, &mut names).await?;
        if let Some(first) = self.left_out.first.take() {
            if self.entries.is_empty() {
                return Err(first);
            }
            let LeftOut { count, lines, .. } = &self.left_out;
            let text = format!("Objects that are not in this zip: {count}\n\n{lines}");
            let name = names.unused(LEFT_OUT_NAME);
            let mut entry = self.begin_entry(&name, text.len() as u64, unix_ms());
            entry.crc = crc_fast::checksum(CrcAlgorithm::Crc32IsoHdlc, text.as_bytes()) as u32;
            entry.put_body(0, text.as_bytes(), &mut self.pending);
            self.end_entry(name.into(), entry);
        }
        let (entries, start) = (std::mem::take(&mut self.entries), self.position());
        for (name, entry) in &entries {
            entry.put_central_header(name, &mut self.pending);
            self.flush_if_full().await;
        }
        put_end(entries.len() as u64, start..self.position(), &mut self.pending);
        self.flush().await;
        Ok(())
    }

    async fn write_objects(&mut self, mut paths: &'a [Box<str>], names: &mut EntryNames<'a>) -> ApiResult<()> {
        let source = self.source;
        let verifier = &source.app.authenticator.verifier;
        let ticket = verifier.ticket(&source.caller, LONG_REQUESTS).await?;
        self.entries.reserve_exact(paths.len() + 1);
        while !paths.is_empty() {
            let caller = verifier.redeem(&ticket, LONG_REQUESTS, source.caller.source.clone());
            let caller = caller.await?.ok_or_else(revocation)?;
            let (ahead, start) = (&paths[..paths.len().min(RECORDS_AHEAD)], self.position());
            let keys: Vec<String> = ahead.iter().map(|path| source.key_of(path)).collect();
            let opened = join_all(keys.iter().map(|key| source.open(&caller, key))).await;
            for ((path, key), opened) in ahead.iter().zip(&keys).zip(opened) {
                paths = &paths[1..];
                let (backend, error) = (&source.app.backend, opened.as_ref().err());
                (access::audit_key(backend, &caller, "GetObject", (&source.bucket, key.as_str()), error)).await;
                match opened {
                    Ok((opened, found)) => {
                        if let Some(name) = names.name(path, found.sibling.content.size) {
                            let object = ObjectRef::of(&opened).with_caller(&caller);
                            self.write_object(name, object, &found).await?;
                        }
                    }
                    Err(error) => self.left_out.add(path, error.into())?,
                }
                if self.position() - start > AHEAD_BYTES_MAX {
                    break;
                }
            }
            // Yields, because a refusal does no I/O, so a long run of refusals would block the thread.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn write_object(&mut self, name: Cow<'a, str>, object: ObjectRef<'_>, found: &FoundObject) -> ApiResult<()> {
        let size = found.sibling.content.size;
        let mut body = object.read(found, 0..size).await?;
        let mut entry = self.begin_entry(&name, size, found.modified_ms());
        let (mut crc, mut offset) = (Digest::new(CrcAlgorithm::Crc32IsoHdlc), 0);
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|interrupted| interrupted.0)?;
            let bytes = frame.into_data().unwrap_or_default();
            crc.update(&bytes);
            for piece in bytes.chunks(PIECE_BYTES) {
                entry.put_body(offset, piece, &mut self.pending);
                offset += piece.len() as u64;
                self.flush_if_full().await;
            }
        }
        entry.crc = crc.finalize() as u32;
        self.end_entry(name, entry);
        self.flush_if_full().await;
        Ok(())
    }

    fn begin_entry(&mut self, name: &str, size: u64, modified_ms: u64) -> ZipEntry {
        let entry = ZipEntry {
            offset: self.position(),
            size,
            modified_s: u32::try_from(modified_ms / 1000).unwrap_or(u32::MAX),
            crc: 0,
        };
        entry.put_local_header(name, &mut self.pending);
        entry
    }

    fn end_entry(&mut self, name: Cow<'a, str>, entry: ZipEntry) {
        entry.put_descriptor(&mut self.pending);
        self.entries.push((name, entry));
    }

    fn position(&self) -> u64 {
        self.sent_bytes + self.pending.len() as u64
    }

    async fn flush_if_full(&mut self) {
        if self.pending.len() >= PIECE_BYTES {
            self.flush().await;
        }
    }

    async fn flush(&mut self) {
        let piece = self.pending.split().freeze();
        if !piece.is_empty() {
            self.sent_bytes += piece.len() as u64;
            // The send cannot fail, because the response owns both this future and the channel's receiver.
            let _ = self.pieces.send(Ok(piece)).await;
        }
    }
}

impl LeftOut {
    /// Records that a zip omits a refused, deleted or SSE-C object. Returns any other problem as an error.
    fn add(&mut self, path: &str, problem: Problem) -> ApiResult<()> {
        let is_refused = matches!(problem.status, StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN);
        if !is_refused && problem.error != "no_such_object" {
            return Err(problem);
        }
        if self.lines.len() < LEFT_OUT_BYTES_MAX {
            let (path, cause) = (escape_control(path), escape_control(&problem.message));
            let _ = writeln!(self.lines, "{path}: {cause}");
            if self.lines.len() >= LEFT_OUT_BYTES_MAX {
                self.lines.push_str("Any further ones are not named.\n");
            }
        }
        self.count += 1;
        self.first.get_or_insert(problem);
        Ok(())
    }
}

//! Downloads an object in pieces (byte ranges) from the nodes that hold it.
//!
//! Several pieces are fetched concurrently, each from its best home. If a home fails or stalls, the next one delivers
//! the rest of the piece. The journal records each piece that is in the file. Parts with a checksum are checked one by
//! one, so that damage costs one part and not the whole download. In the end the whole file is checked, and renamed to
//! the target. Memory is limited to `parallel` pieces of 4 MiB.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::checksum::{CombinedCrc, crc_base64, crc_of, has_etag};
use crate::error::{Changes, Error};
use crate::transfer::direct::journal::DownloadJournal;
use crate::transfer::direct::part::{self, PartError, PieceBuffer};
use crate::transfer::direct::plan::{PlannedRange, TransferPlan};
use crate::transfer::direct::{DirectOutcome, DirectTransfer};
use crate::transfer::output_target::BeforeReplacing;
use crate::transfer::progress::Progress;
use crate::transfer::stats::TransferStats;
use crate::uri::HfUri;

/// How many times a piece is tried on every node before the download fails.
const ATTEMPTS: u32 = 6;
/// The pause before the second attempt to fetch a piece. It doubles with each further attempt.
const BACKOFF: Duration = Duration::from_millis(500);
/// How many times a damaged part is fetched again before the download fails.
const DAMAGED_MAX: u32 = 2;

/// How many times expired grants are renewed without any piece arriving, before the download fails.
const RENEWALS_WITHOUT_PROGRESS_MAX: u32 = 3;
/// If the grants were renewed within this time, a piece whose grant had expired retries with them instead of renewing
/// them again.
const RENEWAL_VALID_FOR: Duration = Duration::from_secs(1);

/// The size and ETag that S3 has reported for the object to download.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpectedObject {
    pub size: u64,
    /// The object's ETag, without quotes.
    pub etag: String,
}

/// A byte range of a download that has been written into the partial file.
struct FetchedPiece {
    piece: PlannedRange,
    crc: u64,
    from: Vec<(String, u64)>,
}

struct Download {
    direct: Arc<DirectTransfer>,
    permits: Arc<Semaphore>,
    parallel: usize,
    from: HfUri,
    progress: Progress,
    journal: DownloadJournal,
    moved: TransferStats,
    combined: CombinedCrc,
    /// The lengths of the parts downloaded so far, which are needed to verify a multipart ETag.
    parts: Vec<u64>,
    turn: usize,
}

/// Copies an object into a file.
///
/// Returns [`DirectOutcome::NotDirect`] if no node can say where the object is, or if it is not the
/// expected object. The REST endpoint may belong to another cluster, or the object was just
/// replaced.
pub async fn to_file(
    direct: Arc<DirectTransfer>,
    (permits, parallel): (Arc<Semaphore>, usize),
    from: &HfUri,
    expected: &ExpectedObject,
    path: &Path,
    check_target: BeforeReplacing<'_>,
    progress: &Progress,
) -> Result<DirectOutcome<TransferStats>, Error> {
    let Ok(plan) = TransferPlan::request(&direct.rest, from, 0).await else {
        return Ok(DirectOutcome::NotDirect);
    };
    if !plan.is_direct || plan.size != expected.size || plan.etag != expected.etag {
        return Ok(DirectOutcome::NotDirect);
    }
    if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        std::fs::create_dir_all(parent)
            .map_err(|error| Error::io(format!("{} cannot be created", parent.display()), &error))?;
    }
    let (target, name, dot, size) = (path.to_owned(), from.to_string(), plan.dot.clone(), plan.size);
    // Opens the journal on a blocking thread, because that rereads the pieces of an earlier attempt.
    let journal = tokio::task::spawn_blocking(move || DownloadJournal::open(&target, &name, &dot, size)).await;
    let mut download = Download {
        direct,
        permits,
        parallel,
        from: from.clone(),
        progress: progress.clone(),
        journal: journal.unwrap_or_else(|error| Err(task_failed(&error)))?,
        moved: TransferStats {
            bytes: plan.size,
            mtime: plan.mtime.clone(),
            ..TransferStats::default()
        },
        combined: CombinedCrc::default(),
        parts: Vec::new(),
        turn: 0,
    };
    match download.fetch_all(plan).await {
        Ok(Verification::Intact(by)) => {
            let moved = TransferStats {
                checked: by,
                ..download.moved
            };
            download.journal.finish(check_target)?;
            Ok(DirectOutcome::Done(moved))
        }
        Ok(Verification::Damaged(failure)) => {
            download.journal.discard();
            Err(failure)
        }
        Err(failure) if download.moved.moved + download.moved.resumed > 0 => Err(failure.changes(Changes::Partial(
            "the received data is kept; run the same command again to continue".to_owned(),
        ))),
        Err(failure) => Err(failure),
    }
}

/// Tracks how often and when a download has renewed expired grants.
#[derive(Default)]
struct Renewals {
    without_progress: u32,
    last: Option<Instant>,
}

enum Verification {
    /// The downloaded file passed the check that the text names: `crc64nvme`, `etag` or `length`.
    Intact(&'static str),
    Damaged(Error),
}

impl Download {
    async fn fetch_all(&mut self, first: TransferPlan) -> Result<Verification, Error> {
        let mut plan = first;
        loop {
            self.fetch_page(&mut plan).await?;
            let Some(next) = plan.next else { break };
            let following = TransferPlan::request(&self.direct.rest, &self.from, next).await?;
            if following.dot != plan.dot {
                return Err(object_replaced(&self.from));
            }
            plan = following;
        }
        self.check(&plan).await
    }

    /// Fetches all pieces of one page of the download's plan.
    async fn fetch_page(&mut self, plan: &mut TransferPlan) -> Result<(), Error> {
        let pieces: Vec<Vec<PlannedRange>> = (0..plan.parts.len()).map(|part| plan.pieces(part)).collect();
        let mut crcs: Vec<Vec<Option<u64>>> = pieces.iter().map(|pieces| vec![None; pieces.len()]).collect();
        let mut missing: Vec<PlannedRange> = Vec::new();
        for (pieces, crcs) in pieces.iter().zip(&mut crcs) {
            for (piece, crc) in pieces.iter().zip(crcs) {
                *crc = self.journal.crc_of_range_done(piece.offset, piece.length);
                if crc.is_none() {
                    missing.push(*piece);
                } else {
                    self.moved.resumed += piece.length;
                    self.progress.advance(piece.length);
                }
            }
        }
        let mut damaged = 0;
        while !missing.is_empty() {
            for fetched in self.fetch_pieces(plan, missing).await? {
                let FetchedPiece { piece, crc, .. } = fetched;
                if let Some(at) = pieces[piece.part].iter().position(|known| known.offset == piece.offset) {
                    crcs[piece.part][at] = Some(crc);
                }
            }
            missing = Vec::new();
            for (part, crcs) in crcs.iter_mut().enumerate() {
                let combined = combine(&pieces[part], crcs);
                let expected = plan.parts[part].crc.as_deref();
                if expected.is_some_and(|expected| expected != crc_base64(combined.crc())) {
                    // Fetches the whole part again, because its checksum does not show which piece is damaged.
                    crcs.fill(None);
                    self.progress.retreat(plan.parts[part].size);
                    missing.extend(&pieces[part]);
                }
            }
            damaged += 1;
            if !missing.is_empty() && damaged > DAMAGED_MAX {
                return Err(Error::new(
                    format!("{} arrived damaged several times", self.from),
                    "run `holdfast repair`, which checks the disks of all nodes",
                ));
            }
        }
        for (part, crcs) in crcs.iter().enumerate() {
            for (piece, crc) in pieces[part].iter().zip(crcs) {
                self.combined = self.combined.append(crc.unwrap_or_default(), piece.length);
            }
            self.parts.push(plan.parts[part].size);
        }
        Ok(())
    }

    /// Fetches the missing pieces of a download, up to `parallel` of them concurrently.
    async fn fetch_pieces(
        &mut self,
        plan: &mut TransferPlan,
        missing: Vec<PlannedRange>,
    ) -> Result<Vec<FetchedPiece>, Error> {
        let mut remaining = missing.into_iter();
        let mut retries: Vec<PlannedRange> = Vec::new();
        let mut shared = Arc::new(plan.clone());
        let mut tasks = JoinSet::new();
        let mut all_fetched = Vec::new();
        let mut renewals = Renewals::default();
        loop {
            while tasks.len() < self.parallel {
                let Some(piece) = retries.pop().or_else(|| remaining.next()) else {
                    break;
                };
                self.turn += 1;
                let fetch = PieceFetch {
                    direct: Arc::clone(&self.direct),
                    permits: Arc::clone(&self.permits),
                    plan: Arc::clone(&shared),
                    file: self.journal.file()?,
                    piece,
                    turn: self.turn,
                };
                tasks.spawn(fetch.run());
            }
            let Some(done) = tasks.join_next().await else { break };
            match done.map_err(|error| task_failed(&error))? {
                Ok(fetched) => {
                    renewals.without_progress = 0;
                    let piece = fetched.piece;
                    self.journal.record(piece.offset, piece.length, fetched.crc)?;
                    self.progress.advance(piece.length);
                    for (node, bytes) in &fetched.from {
                        self.moved.add_node_bytes(node, *bytes);
                    }
                    all_fetched.push(fetched);
                }
                Err((piece, PartError::Expired)) if renewals.without_progress < RENEWALS_WITHOUT_PROGRESS_MAX => {
                    // Grants from the same plan expire together, so one renewal serves all pieces that fail at that
                    // time.
                    if renewals.last.is_none_or(|last| last.elapsed() > RENEWAL_VALID_FOR) {
                        renewals.without_progress += 1;
                        renewals.last = Some(Instant::now());
                        let at = plan.parts.first().map_or(0, |part| part.offset);
                        let later = TransferPlan::request(&self.direct.rest, &self.from, at).await?;
                        if !plan.renew(later) {
                            return Err(object_replaced(&self.from));
                        }
                        shared = Arc::new(plan.clone());
                    }
                    retries.push(piece);
                }
                Err((_, error)) => return Err(error.failure(&self.from.to_string())),
            }
        }
        Ok(all_fetched)
    }

    /// Verifies the downloaded file against the object's CRC64-NVME, or its ETag if it has none.
    async fn check(&self, plan: &TransferPlan) -> Result<Verification, Error> {
        let differs = |by: &str| {
            Verification::Damaged(Error::new(
                format!("{} was damaged on the way: its {by} differs", self.from),
                "try again; if it happens again, see the logs of the nodes",
            ))
        };
        if let Some(expected) = &plan.crc {
            let is_intact = *expected == crc_base64(self.combined.crc());
            return Ok(if is_intact {
                Verification::Intact("crc64nvme")
            } else {
                differs("CRC64-NVME")
            });
        }
        let (file, etag, parts) = (self.journal.file()?, plan.etag.clone(), self.parts.clone());
        let found = tokio::task::spawn_blocking(move || has_etag(&file, &etag, &parts)).await;
        let found = found.map_err(|error| task_failed(&error))?;
        match found.map_err(|error| Error::io("the downloaded file cannot be read", &error))? {
            Some(true) => Ok(Verification::Intact("etag")),
            Some(false) => Ok(differs("ETag")),
            None => Ok(Verification::Intact("length")),
        }
    }
}

struct PieceFetch {
    direct: Arc<DirectTransfer>,
    permits: Arc<Semaphore>,
    plan: Arc<TransferPlan>,
    file: File,
    piece: PlannedRange,
    turn: usize,
}

impl PieceFetch {
    async fn run(self) -> Result<FetchedPiece, (PlannedRange, PartError)> {
        let piece = self.piece;
        let _permit = self.permits.acquire().await;
        let (bytes, from) = self.fetch().await.map_err(|error| (piece, error))?;
        let file = self.file;
        let written = tokio::task::spawn_blocking(move || {
            let crc = crc_of(&bytes);
            file.write_all_at(&bytes, piece.offset).map(|()| crc)
        });
        match written.await {
            Ok(Ok(crc)) => Ok(FetchedPiece { piece, crc, from }),
            Ok(Err(error)) => Err((
                piece,
                PartError::AllNodes(format!("the file cannot be written: {error}")),
            )),
            Err(error) => Err((piece, PartError::AllNodes(error.to_string()))),
        }
    }

    /// Fetches one piece, failing over between nodes. Returns its bytes, and how many came from each node.
    async fn fetch(&self) -> Result<(Vec<u8>, Vec<(String, u64)>), PartError> {
        let wanted = usize::try_from(self.piece.length).unwrap_or(usize::MAX);
        let mut buffer = PieceBuffer {
            bytes: Vec::with_capacity(wanted),
            wanted,
        };
        let (grant, at) = self
            .plan
            .grant(&self.piece)
            .ok_or_else(|| PartError::AllNodes("the cluster did not grant access to it".to_owned()))?;
        let mut from = Vec::new();
        let mut last = PartError::ThisNode("no node is known".to_owned());
        let mut backoff = BACKOFF;
        for attempt in 0..ATTEMPTS {
            if attempt > 0 {
                tokio::time::sleep(backoff).await;
                backoff *= 2;
            }
            let (homes, others) = self.plan.peers(&self.piece);
            for peer in self.direct.nodes.ranked_nodes(&homes, &others, self.turn) {
                let request = self.direct.nodes.start_request(&peer);
                let before = buffer.bytes.len();
                let result = part::get(self.direct.nodes.http(), &peer, grant, at, &mut buffer).await;
                let bytes = (buffer.bytes.len() - before) as u64;
                if bytes > 0 {
                    from.push((peer.name.clone(), bytes));
                }
                match result {
                    Ok(()) => {
                        request.succeeded(bytes);
                        return Ok((buffer.bytes, from));
                    }
                    Err(error @ PartError::ThisNode(_)) => {
                        request.failed();
                        last = error;
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Err(last)
    }
}

fn combine(pieces: &[PlannedRange], crcs: &[Option<u64>]) -> CombinedCrc {
    let each = pieces.iter().zip(crcs);
    each.fold(CombinedCrc::default(), |combined, (piece, crc)| {
        combined.append(crc.unwrap_or_default(), piece.length)
    })
}

fn object_replaced(from: &HfUri) -> Error {
    Error::new(
        format!("{from} was replaced while it was copied"),
        "run the command again",
    )
}

fn task_failed(error: &tokio::task::JoinError) -> Error {
    Error::new(
        format!("a download failed because of a bug: {error}"),
        "run the command again, and report this as a bug",
    )
}

//! What the commands that move bodies share: their flags, a pool of jobs, and figures for JSON.

use std::sync::Arc;

use clap::Args;
use holdfast_client::s3::{AMBIGUOUS_KEY, S3Client};
use holdfast_client::transfer::{Progress, TransferClient, TransferStats, to_writer};
use holdfast_client::{CHANGED_MEANWHILE, ErrorKind, HfUri};
use holdfast_terminal::connection::{RestUrlArgs, S3Args, parse_endpoints, with_trust};
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::print::note;
use holdfast_text::escape::escape_control;
use serde_json::{Value, json};
use tokio::task::JoinSet;

#[derive(Args, Debug, Clone)]
pub struct DirectArgs {
    /// Send everything through one node, even large files
    #[arg(long, help_heading = "Connection")]
    pub via_one_node: bool,
    #[command(flatten)]
    pub rest: RestUrlArgs,
}

/// Builds the transfer client. Large files go directly to their nodes, given a REST endpoint and no `--via-one-node`.
pub fn transfer_client(s3: &S3Args, direct: &DirectArgs, parallel: u32) -> Result<TransferClient, Failure> {
    let direct = match parse_endpoints(
        direct.rest.rest_endpoint.as_deref(),
        direct.rest.rest_endpoints.as_deref(),
    ) {
        Some(urls) if !direct.via_one_node => Some((with_trust(urls?, s3.ca_bundle.as_deref())?, s3.credentials()?)),
        _ => None,
    };
    let client = TransferClient::new(Arc::new(s3.client()?), parallel as usize);
    match direct {
        Some((endpoints, credentials)) => Ok(client.with_direct(&endpoints, credentials)?),
        None => Ok(client),
    }
}

pub async fn to_stdout(s3: &S3Client, from: &HfUri) -> Result<(), Failure> {
    let written = to_writer(s3, from, &mut tokio::io::stdout(), &Progress::default()).await;
    written.map(drop).map_err(download_failed)
}

/// Ends the process quietly if the reader of a pipe has gone away, as in `holdfast cat … | head`.
pub fn download_failed(error: holdfast_client::Error) -> Failure {
    if error.kind == ErrorKind::OutputClosed {
        std::process::exit(0);
    }
    copy_failed(error)
}

/// Gives [`Exit::Partly`] to a failure that concerns only one object, so that the others are still copied.
pub fn copy_failed(error: holdfast_client::Error) -> Failure {
    let codes = [
        "InvalidObjectState",
        "XMinioInvalidObjectName",
        AMBIGUOUS_KEY,
        CHANGED_MEANWHILE,
    ];
    if codes.into_iter().any(|code| error.has_code(code)) {
        return Failure::from(error).exit(Exit::Partly);
    }
    error.into()
}

/// Like [`copy_failed`], for an object of a listing. A client may have deleted it since.
pub fn listed_copy_failed(error: holdfast_client::Error) -> Failure {
    if error.has_code("NoSuchKey") {
        let advice = "it was deleted after the listing, so run the command again";
        return Failure::from(error).with_advice(advice).exit(Exit::Partly);
    }
    download_failed(error)
}

/// Counts the objects that a copy of many has had to skip.
#[derive(Default)]
pub struct SkippedObjects {
    count: u64,
    /// Whether a local file could not be uploaded, which makes the command end with [`Exit::Failed`].
    has_failed_file: bool,
}

impl SkippedObjects {
    /// Runs one copy. The inner error concerns only its object, and the outer one ends the command.
    pub async fn isolate<T>(copy: impl Future<Output = Result<T, Failure>>) -> Result<Result<T, Failure>, Failure> {
        match copy.await {
            Err(failure) if failure.exit != Exit::Partly => Err(failure),
            outcome => Ok(outcome),
        }
    }

    /// Like [`Self::isolate`], for the upload of a file. An error that no server has sent concerns only that file.
    pub fn isolate_upload<T>(outcome: Result<T, holdfast_client::Error>) -> Result<Result<T, Failure>, Failure> {
        match outcome {
            Ok(done) => Ok(Ok(done)),
            Err(error) if error.kind == ErrorKind::Failed && error.code.is_none() => Ok(Err(error.into())),
            Err(error) => match copy_failed(error) {
                failure if failure.exit == Exit::Partly => Ok(Err(failure)),
                failure => Err(failure),
            },
        }
    }

    pub fn report(&mut self, failure: &Failure) {
        self.count += 1;
        self.has_failed_file |= failure.exit != Exit::Partly;
        let state = match failure.changes {
            Changes::Partial(_) => "copied in part",
            _ => "not copied",
        };
        note(escape_control(&format!(
            "{state}: {}; {}",
            failure.what, failure.advice
        )));
    }

    pub fn require_none(&self) -> Result<(), Failure> {
        if self.count == 0 {
            return Ok(());
        }
        let failure = Failure::new(
            format!("{} of the objects could not be copied", self.count),
            "remove the causes that are named above, and run the command again",
        );
        let exit = if self.has_failed_file {
            Exit::Failed
        } else {
            Exit::Partly
        };
        Err(failure.exit(exit).changes(Changes::Partial(
            "all others were copied, and nothing was deleted".into(),
        )))
    }
}

pub fn stats_json(stats: &TransferStats) -> Value {
    json!({ "bytes": stats.bytes, "moved": stats.moved, "resumed": stats.resumed, "nodes": stats.nodes })
}

/// Runs up to `parallel` jobs concurrently, and calls `on_done` with each result. After a failure no new job starts.
pub async fn run_all<J, F, W, T>(
    jobs: Vec<J>,
    parallel: usize,
    mut work: F,
    mut on_done: impl FnMut(T) -> Result<(), Failure>,
) -> Result<(), Failure>
where
    F: FnMut(J) -> W,
    W: Future<Output = Result<T, Failure>> + Send + 'static,
    T: Send + 'static,
{
    let mut jobs = jobs.into_iter();
    let mut tasks = JoinSet::new();
    let mut failed = None;
    let mut done = 0_u64;
    loop {
        while tasks.len() < parallel && failed.is_none() {
            let Some(job) = jobs.next() else { break };
            tasks.spawn(work(job));
        }
        match tasks.join_next().await {
            None => break,
            Some(Ok(Ok(one))) => {
                done += 1;
                on_done(one)?;
            }
            Some(Ok(Err(failure))) => failed = failed.or(Some(failure)),
            Some(Err(error)) => {
                failed = failed.or_else(|| {
                    Some(Failure::new(
                        format!("a copy failed because of a bug: {error}"),
                        "run the command again, and report this as a bug",
                    ))
                });
            }
        }
    }
    match failed {
        None => Ok(()),
        Some(failure) if done == 0 => Err(failure),
        Some(failure) => Err(failure.changes(Changes::Partial(format!("{done} files were copied")))),
    }
}

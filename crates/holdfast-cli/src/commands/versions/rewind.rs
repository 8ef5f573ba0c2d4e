//! `rewind`: makes a folder what it was at an earlier time.
//!
//! **Invariant**: it only adds versions and delete markers, so another rewind undoes it.
//!
//! The keys are walked twice, a page at a time: once for the preview, and once to change them. So memory does
//! not grow with their number.
//!
//! **Weak**: a key that is written after the preview is rewound without having been shown.

use clap::Args;
use futures_util::{StreamExt, stream};
use holdfast_client::rest::RestClient;
use holdfast_client::types::versions::{RewindAction, RewindChange, RewindPage};
use holdfast_client::{ErrorKind, HfUri};
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::connection::{RestUrlArgs, S3Args};
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::input::moment::{self, Moment};
use holdfast_terminal::print::{Printer, note, short_date};
use holdfast_terminal::progress::StatusBoard;
use holdfast_text::escape::escape_control;
use serde_json::{Value, json};

use crate::commands::versions::past::warn_of_gaps;
use crate::commands::versions::selection::{KeyTree, counted};

/// The most changes that the preview of a rewind lists, so that it fits on a screen with the prompt below it.
const PREVIEW_LINES_MAX: u64 = 20;

/// Make a folder of a versioned bucket what it was at an earlier time
///
/// It shows what would change, and asks. It destroys nothing: earlier versions are copied on top, and newer
/// objects get a delete marker. An object whose version of that time may be gone stays as it is.
#[derive(Args, Debug)]
pub struct RewindArgs {
    /// An object, a folder or a bucket, as hf://BUCKET/KEY
    pub uri: HfUri,
    /// The time, such as "2 hours ago", yesterday or "2026-03-01 14:30" (UTC)
    #[arg(long, value_name = "TIME", value_parser = moment::past)]
    pub to: Moment,
    /// Keep the objects that did not exist then
    #[arg(long)]
    pub keep_new: bool,
    /// Change nothing; list all that would change
    #[arg(short = 'n', long)]
    pub dry_run: bool,
    /// Do not ask
    #[arg(short, long)]
    pub yes: bool,
    /// Objects at a time
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub parallel: u32,
    #[command(flatten)]
    pub s3: S3Args,
    #[command(flatten)]
    pub rest: RestUrlArgs,
}

#[derive(Default)]
struct Tally {
    restored: u64,
    undeleted: u64,
    deleted: u64,
    /// The size of the versions that are copied.
    bytes: u64,
    /// How many objects stay unchanged, because their version at the target time may have expired or been overwritten.
    unknown: u64,
    /// Since when lifecycle rules keep old versions. Set only if the rewind's target time lies before that.
    kept_since: Option<String>,
}

impl Tally {
    const fn add(&mut self, change: &RewindChange) {
        match change.action {
            RewindAction::Restore => self.restored += 1,
            RewindAction::Undelete => self.undeleted += 1,
            RewindAction::Delete => self.deleted += 1,
        }
        if change.version_id.is_some() {
            self.bytes += change.size;
        }
    }

    fn add_expired(&mut self, page: &RewindPage) {
        self.unknown += page.unknown.len() as u64;
        self.kept_since = self.kept_since.take().max(page.kept_since.clone());
    }

    const fn count(&self) -> u64 {
        self.restored + self.undeleted + self.deleted
    }

    /// Fails if a finished rewind has left objects as they were, because their past is unknown.
    fn require_complete(&self) -> Result<(), Failure> {
        if self.unknown == 0 {
            return Ok(());
        }
        let failure = Failure::new(
            format!(
                "{} could not be rewound, because versions of that time may have expired or been overwritten",
                counted(self.unknown, "object")
            ),
            "list them with --dry-run; choose a later time, or restore a backup",
        );
        Err(match self.count() {
            0 => failure,
            count => failure.changes(Changes::Partial(format!("rewound: {}", counted(count, "object")))),
        })
    }

    fn in_words(&self) -> String {
        format!(
            "{} overwritten and {} deleted come back ({}), {} newer get a delete marker",
            self.restored,
            self.undeleted,
            show_bytes(self.bytes),
            self.deleted
        )
    }

    fn json(&self, args: &RewindArgs) -> Value {
        json!({ "summary": {
            "to": args.to.rfc_3339(), "dry_run": args.dry_run,
            "restored": self.restored, "undeleted": self.undeleted, "deleted": self.deleted, "bytes": self.bytes,
            "unknown": self.unknown, "kept_since": self.kept_since,
        } })
    }
}

struct Rewind<'a> {
    args: &'a RewindArgs,
    rest: RestClient,
    tree: KeyTree,
}

pub async fn run(args: RewindArgs, json: bool) -> Result<(), Failure> {
    let rest = args.rest.client_without_timeout(&args.s3)?.needing_present();
    let (uri, to) = (&args.uri, args.to);
    let rewind = Rewind {
        args: &args,
        tree: KeyTree::of(&rest, uri).await,
        rest,
    };
    let mut out = Printer::for_changes(json);
    let planned = rewind.preview(&mut out).await?;
    if let Some(since) = &planned.kept_since {
        note(format!(
            "warning: lifecycle rules keep old versions only since {}, so those of {to} may be gone. Left unchanged \
             for that reason: {}. Choose a later time, or restore a backup",
            short_date(since),
            counted(planned.unknown, "object")
        ));
    }
    if planned.count() == 0 {
        let text = if planned.kept_since.is_none() && planned.unknown == 0 {
            format!("{uri} is as it was at {to}")
        } else {
            format!("nothing of {uri} can be rewound to {to}")
        };
        out.line(text, || planned.json(&args))?;
        out.finish()?;
        return if args.dry_run {
            Ok(())
        } else {
            planned.require_complete()
        };
    }
    if args.dry_run || !json {
        out.line(format!("back to {to}: {}", planned.in_words()), || planned.json(&args))?;
    }
    out.flush()?;
    if args.dry_run {
        return Ok(());
    }
    if !args.yes {
        confirm(
            &format!(
                "this changes {} of {uri}; all versions stay",
                counted(planned.count(), "object")
            ),
            "list all changes with --dry-run",
        )?;
    }
    let done = rewind.apply(planned.count(), &mut out).await?;
    let text = format!("rewound {} of {uri} to {to}", counted(done.count(), "object"));
    out.line(text, || done.json(&args))?;
    out.finish()?;
    done.require_complete()
}

impl Rewind<'_> {
    /// Calls `on_page` with each page of the rewind's plan. Returns how many keys were examined.
    async fn walk(&self, mut on_page: impl AsyncFnMut(&RewindPage) -> Result<(), Failure>) -> Result<u64, Failure> {
        let (bucket, to) = (&self.args.uri.bucket, self.args.to.rfc_3339());
        let mut examined = 0;
        for keys in self.tree.selections() {
            let mut after = None;
            loop {
                let page = self.rest.rewind_page(bucket, keys, &to, after.as_deref()).await?;
                warn_of_gaps(page.json());
                let mut page = page.into_typed();
                page.changes
                    .retain(|change| !self.args.keep_new || change.action != RewindAction::Delete);
                on_page(&page).await?;
                examined += page.examined;
                after = page.next;
                if after.is_none() {
                    break;
                }
            }
        }
        Ok(examined)
    }

    async fn preview(&self, out: &mut Printer) -> Result<Tally, Failure> {
        let mut tally = Tally::default();
        let lines_max = match (self.args.dry_run, out.is_json()) {
            (true, _) => u64::MAX,
            (false, true) => 0,
            (false, false) => PREVIEW_LINES_MAX,
        };
        let examined = self.walk(async |page| {
            let room = lines_max.saturating_sub(tally.unknown).min(page.unknown.len() as u64);
            for key in &page.unknown[..room as usize] {
                let key = escape_control(key);
                note(format!(
                    "left unchanged, because its version of that time was perhaps overwritten, or may have expired: {key}"
                ));
            }
            tally.add_expired(page);
            for change in &page.changes {
                tally.add(change);
                if tally.count() <= lines_max {
                    out.line(line(change), || json!(change))?;
                }
            }
            out.flush()
        });
        if examined.await? == 0 {
            let uri = &self.args.uri;
            return Err(Failure::new(
                format!("{uri} has no objects and no versions"),
                format!("list all with `holdfast ls --versions -r hf://{}`", uri.bucket),
            )
            .exit(Exit::NotFound));
        }
        if tally.count() > lines_max && !out.is_json() {
            let more = tally.count() - lines_max;
            out.line(format!("and {more} more; --dry-run lists all"), || Value::Null)?;
        }
        Ok(tally)
    }

    async fn apply(&self, planned: u64, out: &mut Printer) -> Result<Tally, Failure> {
        let board = StatusBoard::new("rewind", out.is_json());
        let (mut done, mut failed) = (Tally::default(), 0);
        let walked = self.walk(async |page| {
            done.add_expired(page);
            let requests = (page.changes)
                .iter()
                .map(|change| async move { (change, self.change(change).await) });
            let mut answers = stream::iter(requests).buffer_unordered(self.args.parallel as usize);
            while let Some((change, answer)) = answers.next().await {
                match answer {
                    Ok(()) => {
                        done.add(change);
                        if out.is_json() {
                            out.line("", || json!(change))?;
                        }
                    }
                    // An outage or a wrong bucket state ends the rewind, as all other objects would fail, too.
                    Err(error) if error.kind == ErrorKind::Unavailable || error.has_code("invalid_bucket_state") => {
                        return Err(error.into());
                    }
                    Err(error) => {
                        failed += 1;
                        // Escapes the warning, so that a line break in a key cannot forge a line of output.
                        note(escape_control(&format!("warning: {}: {}", change.key, error.message)));
                    }
                }
                let percent = (done.count() + failed) as f64 * 100.0 / planned as f64;
                board.show(percent, &[format!("{} of {planned} objects", done.count())]);
            }
            Ok(())
        });
        let walked = walked.await;
        board.finish();
        let failure = match walked {
            Ok(_) if failed == 0 => return Ok(done),
            Ok(_) => Failure::new(
                format!("{} could not be rewound", counted(failed, "object")),
                "the warnings above name the causes",
            ),
            Err(failure) => failure,
        };
        if done.count() == 0 {
            return Err(failure);
        }
        Err(failure.changes(Changes::Partial(format!(
            "rewound: {}; run the command again with --to {} for the rest",
            counted(done.count(), "object"),
            self.args.to.rfc_3339()
        ))))
    }

    async fn change(&self, change: &RewindChange) -> Result<(), holdfast_client::Error> {
        let uri = self.args.uri.with_key(&change.key);
        match &change.version_id {
            Some(id) => self.rest.restore(&uri.with_version(Some(id.clone()))).await.map(drop),
            None => self.rest.delete_object(&uri).await.map(drop),
        }
    }
}

fn line(change: &RewindChange) -> String {
    let action = match change.action {
        RewindAction::Restore => "restore",
        RewindAction::Undelete => "undelete",
        RewindAction::Delete => "delete",
    };
    let (modified, size) = (short_date(&change.modified), show_bytes(change.size));
    format!("{action:8}  {modified}  {size:>10}  {}", change.key)
}

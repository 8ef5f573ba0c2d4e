//! `mv`: moves or renames objects and folders within the cluster.
//!
//! An object that cannot move stays where it is, and the others go on. Running the command again continues it.

use clap::Args;
use holdfast_client::HfUri;
use holdfast_client::s3::{S3Client, is_bad_request};
use holdfast_client::transfer::{MoveOutcome, ObjectMover, Progress};
use holdfast_client::uri::check_key;
use holdfast_terminal::connection::S3Args;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::input::arguments::PathOrUri;
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{Printer, escape_control, note};
use holdfast_terminal::progress::{Spinner, TransferBar};
use holdfast_terminal::wording::amount;
use serde_json::json;

use crate::commands::objects::copy::with_source_name;
use crate::commands::objects::file_tree::{as_folder, join_key};
use crate::commands::objects::object_walk::{ObjectWalk, object_at};
use crate::commands::objects::transfers;
use crate::commands::versions::past::Viewpoint;

/// `mv` gives up after this many refusals without a move, because a key that may not delete leaves a copy of each.
const REFUSALS_MAX: u64 = 100;

/// Move or rename objects and folders within the cluster
///
/// The cluster copies each object with its metadata, tags and encryption, and then deletes the source unless it has
/// changed meanwhile. Old versions stay under the old name.
#[derive(Args, Debug)]
pub struct MvArgs {
    /// Source, as hf://BUCKET/KEY. With -r, also hf://BUCKET/FOLDER or hf://BUCKET
    pub from: PathOrUri,
    /// Target, as hf://BUCKET/KEY. With a / at the end, a single object keeps its name
    pub to: PathOrUri,
    /// Move the object and everything below KEY/, so that FROM/x becomes TO/x
    #[arg(short, long)]
    pub recursive: bool,
    /// Replace objects that exist at the target
    #[arg(long)]
    pub overwrite: bool,
    /// Only list what would be moved. It does not look for objects at the target
    #[arg(short = 'n', long)]
    pub dry_run: bool,
    /// Objects at a time
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub parallel: u32,
    /// Print neither progress nor moved objects
    #[arg(short, long)]
    pub quiet: bool,
    #[command(flatten)]
    pub s3: S3Args,
}

struct Move {
    from: HfUri,
    to: HfUri,
}

/// The size of an object that has moved, or why it stays.
type MoveResult = Result<u64, Failure>;

struct MoveRun<'a> {
    args: &'a MvArgs,
    s3: S3Client,
    mover: ObjectMover,
    out: Printer,
    moved: u64,
    bytes: u64,
    left: u64,
    /// Of the objects that were not moved: how many were denied, and how many may have a copy at the target.
    refused: u64,
    copied: u64,
}

pub async fn run(mv: MvArgs, json: bool) -> Result<(), Failure> {
    let (PathOrUri::Uri(from), PathOrUri::Uri(to)) = (&mv.from, &mv.to) else {
        return Err(Failure::usage(
            "mv moves objects within the cluster, but one end is not written as hf://BUCKET/KEY",
            "for files and remotes, use `holdfast cp`, and then delete the source",
        ));
    };
    let mut run = MoveRun {
        args: &mv,
        s3: mv.s3.client()?.needing_present(),
        mover: ObjectMover::new(&mv.s3.trusted_endpoints()?, mv.s3.credentials()?, mv.overwrite)?,
        out: Printer::for_changes(json),
        moved: 0,
        bytes: 0,
        left: 0,
        refused: 0,
        copied: 0,
    };
    if mv.recursive {
        let result = run.move_tree(from, to).await;
        return result.map_err(|failure| run.with_progress(failure));
    }
    run.move_one(from, to).await
}

impl MoveRun<'_> {
    async fn move_one(&mut self, from: &HfUri, to: &HfUri) -> Result<(), Failure> {
        let as_tree = format!("move a folder with `holdfast mv -r {} {}`", from.quoted(), to.quoted());
        if from.key.is_empty() || from.key.ends_with('/') {
            return Err(Failure::usage(format!("{from} is not an object"), as_tree));
        }
        let size = match self.s3.head_object(from).await.map_err(Failure::from) {
            Err(failure) if failure.exit == Exit::NotFound && self.has_folder(from).await => {
                return Err(failure.with_advice(as_tree));
            }
            head => head?.size,
        };
        let step = Move {
            from: from.clone(),
            to: with_source_name(to, from.key.rsplit('/').next())?,
        };
        if !self.args.dry_run {
            let bar = TransferBar::new(&step.to.key, Some(size), self.args.quiet || self.out.is_json());
            let result = step.carry_out(&self.mover, &bar.progress()).await;
            bar.finish();
            result??;
        }
        self.report(&step, Ok(size))
    }

    async fn has_folder(&self, uri: &HfUri) -> bool {
        let page = ObjectWalk::new(&self.s3, uri).next().await;
        page.is_ok_and(|page| page.is_some_and(|objects| !objects.is_empty()))
    }

    async fn move_tree(&mut self, from: &HfUri, to: &HfUri) -> Result<(), Failure> {
        if from.bucket == to.bucket && as_folder(&to.key).starts_with(&as_folder(&from.key)) {
            return Err(Failure::usage(
                format!("{to} lies within {from}"),
                "move to another folder or bucket",
            ));
        }
        self.require_distinct_targets(from, to).await?;
        let spinner = Spinner::new(self.args.quiet || self.out.is_json());
        let (s3, mover, parallel) = (
            self.args.s3.client()?.needing_present(),
            self.mover.clone(),
            self.args.parallel as usize,
        );
        let mut walk = ObjectWalk::new(&s3, from);
        while let Some(page) = walk.next().await? {
            let mut steps = Vec::new();
            for object in page {
                let step = Move::within_tree(from, to, &object.key)?;
                match step.obstacle(from) {
                    // Deletes the source folder's marker if its target is a bucket's top, where it would have no key.
                    _ if step.to.key.is_empty() && object.size == 0 => self.drop_marker(&step.from).await?,
                    Some(failure) => spinner.suspend(|| self.report(&step, Err(failure)))?,
                    None if self.args.dry_run => self.report(&step, Ok(object.size))?,
                    None => steps.push(step),
                }
            }
            let carry_out = |step: Move| {
                let mover = mover.clone();
                async move {
                    let result = step.carry_out(&mover, &Progress::default()).await?;
                    Ok((step, result))
                }
            };
            transfers::run_all(steps, parallel, carry_out, |(step, result)| {
                spinner.suspend(|| self.report(&step, result))?;
                spinner.show(&format!("{} moved", self.so_far()));
                Ok(())
            })
            .await?;
        }
        drop(spinner);
        self.summarise(from)
    }

    /// Refuses to move both `p` and `p/p` into a folder, where both would get the name `p`.
    async fn require_distinct_targets(&self, from: &HfUri, to: &HfUri) -> Result<(), Failure> {
        let inner = from.with_key(join_key(&from.key, from.key.rsplit('/').next().unwrap_or_default()));
        if to.key != as_folder(&to.key)
            || object_at(&self.s3, from).await?.is_none()
            || object_at(&self.s3, &inner).await?.is_none()
        {
            return Ok(());
        }
        let target = Move::within_tree(from, to, &inner.key)?.to;
        Err(Failure::usage(
            format!("both {from} and {inner} would become {target}"),
            "first move one of them to another name",
        ))
    }

    async fn drop_marker(&mut self, marker: &HfUri) -> Result<(), Failure> {
        if !self.args.dry_run {
            self.s3.delete_object(marker).await?;
        }
        self.moved += 1;
        Ok(())
    }

    fn report(&mut self, Move { from, to }: &Move, result: MoveResult) -> Result<(), Failure> {
        let (from, to) = (from.to_string(), to.to_string());
        match result {
            Ok(bytes) => {
                self.moved += 1;
                self.bytes += bytes;
                if !self.args.quiet {
                    let text = format!("{from} -> {to}  {}", show_bytes(bytes));
                    self.out
                        .line(text, || json!({ "from": from, "to": to, "bytes": bytes }))?;
                }
            }
            Err(failure) => {
                self.left += 1;
                self.refused += u64::from(failure.exit == Exit::Denied);
                self.copied += u64::from(failure.changes != Changes::None);
                if self.moved == 0 && self.refused >= REFUSALS_MAX {
                    return Err(failure);
                }
                let why = match &failure.changes {
                    Changes::Partial(state) => format!("{} ({state})", failure.what),
                    _ => failure.what,
                };
                let text = format!("not moved: {why}; {}", failure.advice);
                if self.out.is_json() {
                    self.out
                        .line(text, || json!({ "not_moved": from, "to": to, "why": why }))?;
                } else {
                    note(escape_control(&text));
                }
            }
        }
        self.out.flush()
    }

    fn so_far(&self) -> String {
        format!("{}, {}", amount(self.moved, "object"), show_bytes(self.bytes))
    }

    fn summarise(&mut self, from: &HfUri) -> Result<(), Failure> {
        if self.moved + self.left == 0 && !from.key.is_empty() {
            return Err(Viewpoint::Now.no_such_prefix(&from.with_key(as_folder(&from.key))));
        }
        if !self.args.quiet {
            let verb = if self.args.dry_run { "would move" } else { "moved" };
            let fields = json!({ "moved": self.moved, "bytes": self.bytes, "not_moved": self.left, "dry_run": self.args.dry_run });
            self.out
                .line(format!("{verb} {}", self.so_far()), || json!({ "summary": fields }))?;
            self.out.flush()?;
        }
        if self.left == 0 {
            return Ok(());
        }
        let failure = Failure::new(
            format!("{} cannot be moved", amount(self.left, "object")),
            "see the reason of each above, and then run the command again",
        );
        Err(failure.exit(match self.moved {
            0 if self.refused == self.left => Exit::Denied,
            0 => Exit::Failed,
            _ => Exit::Partly,
        }))
    }

    fn with_progress(&self, failure: Failure) -> Failure {
        if self.args.dry_run || self.moved + self.copied == 0 {
            return failure;
        }
        if self.moved == 0 {
            let state = format!(
                "nothing has moved, but {} may have a copy",
                amount(self.copied, "object")
            );
            return failure.changes(Changes::Partial(state));
        }
        let state = format!("moved {}; the same command moves the rest", self.so_far());
        failure.changes(Changes::Partial(state))
    }
}

impl Move {
    fn within_tree(from: &HfUri, to: &HfUri, key: &str) -> Result<Self, Failure> {
        let to = match key.strip_prefix(&as_folder(&from.key)) {
            Some(below) => to.with_key(join_key(&to.key, below)),
            None => with_source_name(to, key.rsplit('/').next())?,
        };
        Ok(Self {
            from: from.with_key(key),
            to,
        })
    }

    /// Why this object of the tree below `root` cannot move, judging only by its source and target keys.
    fn obstacle(&self, root: &HfUri) -> Option<Failure> {
        let Self { from, to } = self;
        if let Err(why) = check_key(&from.key).and(check_key(&to.key)) {
            let what = format!("{from} cannot become {to}: {why}");
            return Some(Failure::new(what, "move it with an S3 client, or to a shorter name"));
        }
        // Refuses a target inside the source: a later page of the listing could show it, and it would move again.
        let stays_inside =
            root.bucket == to.bucket && (to.key.starts_with(&as_folder(&root.key)) || to.key == root.key);
        stays_inside.then(|| {
            Failure::new(
                format!("{from} would become {to}, which lies within the source"),
                "move it when the others have moved",
            )
        })
    }

    /// Moves one object. The inner error concerns only it. The outer one ends the command, as all others would meet it.
    async fn carry_out(&self, mover: &ObjectMover, progress: &Progress) -> Result<MoveResult, Failure> {
        let Self { from, to } = self;
        Ok(match mover.move_object(from, to, progress).await {
            Ok(MoveOutcome::Moved { bytes }) => Ok(bytes),
            Ok(MoveOutcome::TargetExists) => Err(Failure::new(
                format!("{to} exists, and differs from {from}"),
                "choose another name, or add --overwrite",
            )),
            Ok(MoveOutcome::SourceChanged) => Err(Failure::new(
                format!("{from} has changed during the move, or has concurrent versions"),
                format!("resolve its conflict if it has one, and run again with --overwrite if {to} may be replaced"),
            )
            .changes(Changes::Partial(format!("{to} may hold a copy")))),
            // The object was deleted since the listing.
            Err(error) if error.has_code("NotFound") || error.has_code("NoSuchKey") => Err(error.into()),
            Err(error) if error.has_code("AccessDenied") => Err(error.into()),
            Err(error) if is_bad_request(&error) => Err(Failure::new(
                format!("{from} cannot be read, probably because it is encrypted with a customer's key"),
                "move it with an S3 client that has this key",
            )),
            Err(error) => return Err(error.into()),
        })
    }
}

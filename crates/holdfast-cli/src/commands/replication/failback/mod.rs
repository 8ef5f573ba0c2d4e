//! `replication failback`: brings the writes of a promoted replica back to its origin, and restores the roles (rule M14).
//!
//! | step | origin | replica |
//! |---|---|---|
//! | preview | takes writes | takes writes |
//! | copy the differences | demoted | takes writes |
//! | copy the rest | demoted | demoted |
//! | replicate again | takes writes | demoted |
//!
//! Replicating in the other direction would shorten the pause, but would bring back all that the origin has removed. A
//! replaced object is saved in a new bucket, because under a prefix the bucket's policy could expose it, and its
//! lifecycle rules could destroy it.
//!
//! **Invariant**: the command stores nothing itself. The two buckets show how far it has come, so it can be run again.
//!
//! **Weak**: no site takes writes during the last comparison, which lists both buckets. The origin's queue is held in memory.

mod plan;
mod report;
mod site;
mod transfer;

use std::path::PathBuf;
use std::time::Instant;

use clap::Args;
use holdfast_client::types::replication::{OrderPass, ReplicationEnd};
use holdfast_s3::admin::replication_status::PROMOTED;
use holdfast_s3::portable::{PortableVersion, ReplicaOrigin};
use holdfast_terminal::confirm::confirm;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::input::arguments::bucket_name;
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::input::secret_file;
use holdfast_terminal::progress::Spinner;
use holdfast_terminal::wording::{amount, rough_duration};
use holdfast_types::amended_header::AmendedHeader;
use serde_json::json;
use tokio::time::sleep;

use self::plan::{KeyStep, SharedPast, WriteFate};
use self::report::{FailbackCounts, FailbackReport};
use self::site::{KeyWalk, SiteBucket};
use self::transfer::{STEPS_PER_REQUEST, VersionTransfer};
use super::passes;
use super::target::{at_site, other_site};

/// The most copy passes of a failback while clients still write. They end early once a pass has little to copy.
const LIVE_ROUNDS_MAX: usize = 5;
const SMALL_ROUND_VERSIONS: u64 = 1_000;
const SMALL_ROUND_BYTES: u64 = 64 << 20;

/// Bring the writes of a promoted replica back, and replicate to it again. It previews, and asks
///
/// Run it at the origin. It copies only the differences, lists the writes that never reached the
/// replica, and keeps the settings of both buckets. If it is interrupted, run it again.
#[derive(Args, Debug)]
pub struct FailbackArgs {
    /// The bucket at the origin, as BUCKET or hf://BUCKET
    #[arg(value_parser = bucket_name)]
    bucket: String,
    /// REST endpoints of the cluster with the promoted replica, separated by commas
    #[arg(long, value_name = "URLS", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    from: String,
    /// File with the admin token of that cluster
    #[arg(long = "from-token-file", value_name = "FILE", value_parser = secret_file::read_argument)]
    from_token: String,
    /// Trusted certificates of that cluster, in PEM, if they differ from those of this one
    #[arg(long, value_name = "FILE")]
    from_ca_bundle: Option<PathBuf>,
    /// Keep the objects that are gone at the replica, because it may have lost them
    #[arg(long)]
    keep_missing: bool,
    /// Delete those objects here, too. With --yes, one of these two flags must decide
    #[arg(long, overrides_with = "keep_missing")]
    delete_missing: bool,
    /// Do not bring back what was deleted, expired or lost here, although the replica serves it
    #[arg(long)]
    keep_removed: bool,
    /// Bring those versions back. With --yes, one of these two flags must decide
    #[arg(long, overrides_with = "keep_removed")]
    restore_removed: bool,
    /// Only show the differences; change nothing
    #[arg(long, short = 'n')]
    dry_run: bool,
    /// Do not ask
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    rest: RestArgs,
}

struct Failback {
    origin: SiteBucket,
    replica: SiteBucket,
    /// The replica as `REMOTE/BUCKET`.
    target: String,
    keeps_missing: bool,
    is_new_origin: bool,
    keeps_removed: bool,
    deletes_missing: bool,
    restores_removed: bool,
    report: FailbackReport,
    /// The versions that the failback has copied, changed and deleted so far.
    done: FailbackCounts,
}

pub async fn run(args: &FailbackArgs, json: bool) -> Result<(), Failure> {
    let origin = SiteBucket::connect(&args.rest, &args.bucket)?;
    let (ours, past) = (origin.state().await?, origin.past(None).await?);
    let second = other_site(&args.rest, &args.from, &args.from_token, args.from_ca_bundle.as_ref());
    let mut failback = Failback {
        replica: SiteBucket::connect(&second, &past.rules.target_bucket)?,
        target: format!("{}/{}", past.rules.remote, past.rules.target_bucket),
        origin,
        keeps_missing: args.keep_missing,
        is_new_origin: false,
        keeps_removed: args.keep_removed,
        deletes_missing: args.delete_missing,
        restores_removed: args.restore_removed,
        report: FailbackReport::new(json),
        done: FailbackCounts::default(),
    };
    let at_replica = |failure| at_site(&args.from, failure);
    let theirs = failback.replica.state().await.map_err(at_replica)?;
    failback.check_pair(&ours, &theirs, &past)?;
    failback.is_new_origin = theirs.origin_id.as_ref() != Some(&ours.id);
    if theirs.is_replica && !ours.is_replica {
        failback.report.say(&format!(
            "{} is a replica, so nothing has to come back.",
            failback.target
        ))?;
    } else {
        if !ours.is_replica && !args.dry_run {
            // Orders a replication pass, because an idle job would notice the promotion only at its next contact.
            failback
                .origin
                .rest
                .order_pass(&args.bucket, &OrderPass::default())
                .await?;
            failback.await_status(true).await?;
        }
        let (warning, deletions) = failback.preview(&ours, &theirs, &past).await?;
        if !args.dry_run {
            if !args.yes {
                confirm(&warning, "run the command again when the clients can move")?;
            } else if deletions > 0 && !args.keep_missing && !args.delete_missing {
                return Err(Failure::usage(
                    format!("{} would be deleted here for good", amount(deletions, "version")),
                    "add --delete-missing, or --keep-missing if the replica may have lost data",
                ));
            } else if let Some(restored) = failback.restored_text().filter(|_| !args.restore_removed) {
                let advice = if args.keep_removed {
                    "use --restore-removed, because this site's markers would destroy the only copy; or first delete those objects at the replica"
                } else {
                    "add --keep-removed, or --restore-removed if this site may have lost data or clients have undeleted objects"
                };
                return Err(Failure::usage(restored, advice));
            }
            failback.switch(&ours, &theirs).await?;
        }
    }
    if args.dry_run {
        Ok(())
    } else {
        failback.verify(json).await
    }
}

impl Failback {
    /// Refuses buckets that are not origin and replica, because comparing them would treat every object as deleted.
    fn check_pair(&self, ours: &ReplicationEnd, theirs: &ReplicationEnd, past: &SharedPast) -> Result<(), Failure> {
        let (name, target) = (&self.origin.name, &self.target);
        let is_ours = theirs.origin_id.as_ref() == Some(&ours.id) && (theirs.is_replica || theirs.is_promoted);
        // A bucket that has never replicated deletes nothing, so it may fail back from the replica of a lost bucket.
        let is_adopted = theirs.is_promoted && !past.ledger.has_passed && theirs.id != ours.id;
        let (what, advice) = if !is_ours && !is_adopted {
            (
                format!(
                    "the bucket {} at --from is no promoted replica of hf://{name}",
                    self.replica.name
                ),
                format!("run the command at the origin, with the REST endpoint of the cluster that has {target}"),
            )
        } else if theirs.ledger.is_some() {
            (
                format!("{target} is replicated itself, which a replica cannot be"),
                format!(
                    "run `holdfast bucket set {} --replicate-to off` there",
                    self.replica.name
                ),
            )
        } else if past.rules.is_paused() {
            (
                format!("all replication rules of hf://{name} are disabled"),
                "enable them first".to_owned(),
            )
        } else if !ours.can_demote || !theirs.can_demote {
            (
                "some nodes or gateways run an older release".to_owned(),
                "finish the upgrade at both sites".to_owned(),
            )
        } else {
            return Ok(());
        };
        Err(Failure::new(what, advice))
    }

    /// Waits until the origin's job reports that its target is promoted, or that it is not. A report of the promotion also
    /// proves that the remote and its key still work, which the replication needs afterwards.
    async fn await_status(&self, is_promoted: bool) -> Result<(), Failure> {
        let (began, spinner) = (Instant::now(), Spinner::new(self.report.out.is_json()));
        loop {
            let buckets = self.origin.rest.replication().await?.into_typed().buckets;
            let failure = buckets
                .into_iter()
                .find(|it| it.bucket == self.origin.name)
                .and_then(|it| it.failure);
            if (failure.as_deref() == Some(PROMOTED)) == is_promoted {
                return Ok(());
            }
            if began.elapsed() > passes::FAILURE_MAX {
                let why = failure.unwrap_or_else(|| "it leads to a bucket that is not promoted".to_owned());
                let what = format!(
                    "the remote of {} does not reach the cluster at --from: {why}",
                    self.target
                );
                return Err(Failure::new(what, "check --from and `holdfast remote list`").exit(Exit::Unavailable));
            }
            spinner.show(&format!("waiting until this cluster has contacted {}", self.target));
            sleep(passes::POLL_INTERVAL).await;
        }
    }

    /// Describes the versions that would come back, if any. That may undo a client's removal, so it needs consent.
    fn restored_text(&self) -> Option<String> {
        let kinds = [
            (WriteFate::Restored, "version", "removed or lost"),
            (WriteFate::Undeleted, "object", "hidden by a delete marker"),
        ];
        let texts = Vec::from_iter(kinds.into_iter().filter_map(|(fate, noun, verb)| {
            let count = self.report.count(fate);
            (count > 0).then(|| format!("{} that this site has {verb}", amount(count, noun)))
        }));
        (!texts.is_empty()).then(|| texts.join(" and ") + " would come back")
    }

    /// Compares both buckets without copying. Returns the warning for the operator, and the number of deletions.
    async fn preview(
        &mut self,
        ours: &ReplicationEnd,
        theirs: &ReplicationEnd,
        past: &SharedPast,
    ) -> Result<(String, u64), Failure> {
        let began = Instant::now();
        let counts = self.round(false).await?;
        let (name, target, pause_s) = (&self.origin.name, &self.target, began.elapsed().as_secs() + 1);
        if !self.report.has_fates() {
            self.report.say("The replica lacks no write of this site.")?;
        } else if past.ledger.unqueued_since_ms.is_some() {
            self.report
                .say("The queue is incomplete, so this list may include objects that were deleted there. They stay.")?;
        }
        let text = format!("To bring back from {target}: {}.", counts.text());
        self.report.out.line(
            text,
            || json!({"kind": "preview", "differences": counts, "pause_s": pause_s}),
        )?;
        if counts.deleted > 0 && !self.keeps_missing {
            self.report
                .say("Those deletions are for good. If the replica may have lost data, add --keep-missing.")?;
        }
        for (is_new, what) in [
            (theirs.has_versions && !ours.has_versions, "versioning"),
            (theirs.has_lock && !ours.has_lock, "object lock"),
        ] {
            if is_new {
                self.report
                    .say(&format!("hf://{name} gets {what}, which {target} has."))?;
            }
        }
        self.report.out.flush()?;
        let restored = self
            .restored_text()
            .map_or_else(String::new, |text| text + ", unless you add --keep-removed. ");
        let warning = format!(
            "{restored}hf://{name} is read-only while the differences are copied, with {}. Then {target} becomes read-only, and about {} later clients must write here",
            amount(counts.deleted, "deletion"),
            rough_duration(pause_s)
        );
        Ok((warning, counts.deleted))
    }

    async fn switch(&mut self, ours: &ReplicationEnd, theirs: &ReplicationEnd) -> Result<(), Failure> {
        self.origin.demote(&self.replica.name, &theirs.id).await?;
        if let Err(failure) = self.copy_all(ours, theirs).await {
            // After a failure, reopens the replica if the origin is read-only: one site must accept writes, never two.
            let is_closed_here = self.origin.state().await.is_ok_and(|now| now.is_replica);
            let is_open_there = self.replica.state().await.is_ok_and(|now| now.is_promoted)
                || is_closed_here && self.replica.promote().await.is_ok();
            let there = if is_open_there {
                "takes writes"
            } else {
                "may be too, until you run the command again; to give up, promote that one first"
            };
            let state = format!("hf://{} is read-only, and {} {there}", self.origin.name, self.target);
            return Err(failure.changes(Changes::Partial(state)));
        }
        let both = Changes::Partial(
            "all is copied, but both buckets may be read-only until you run the command again".to_owned(),
        );
        let saved_in = self.open_origin().await.map_err(|failure| failure.changes(both))?;
        let (name, done) = (&self.origin.name, self.done);
        let text = format!("Brought back {}.", done.text());
        self.report.out.line(
            text,
            || json!({"kind": "returned", "differences": done, "saved_in": saved_in}),
        )?;
        if let Some(bucket) = saved_in {
            self.report.say(&format!(
                "The replaced objects that never arrived are in hf://{bucket}."
            ))?;
        }
        self.report
            .say(&format!("hf://{name} takes writes again. Send the clients here."))
    }

    async fn copy_all(&mut self, ours: &ReplicationEnd, theirs: &ReplicationEnd) -> Result<(), Failure> {
        for _ in (0..LIVE_ROUNDS_MAX).filter(|_| theirs.is_promoted) {
            let counts = self.round(true).await?;
            if counts.copied + counts.deleted + counts.amended <= SMALL_ROUND_VERSIONS
                && counts.copied_bytes <= SMALL_ROUND_BYTES
            {
                break;
            }
        }
        self.replica.demote(&self.origin.name, &ours.id).await?;
        self.report
            .say(&format!("{} is read-only now. Copying its last writes.", self.target))?;
        self.round(true).await?;
        if !self.replica.state().await?.is_replica {
            return Err(Failure::new(
                "somebody has promoted the replica again",
                "run the command again",
            ));
        }
        Ok(())
    }

    /// Promotes the origin, so that it accepts writes again. Returns the name of the bucket of saved objects, if any.
    async fn open_origin(&self) -> Result<Option<String>, Failure> {
        let saved = self.bucket_for_saved(self.origin.state().await?.demoted_ms);
        let state = match saved.state().await {
            Err(failure) if failure.exit == Exit::NotFound => None,
            state => Some(state?),
        };
        if state.as_ref().is_some_and(|state| state.is_replica) {
            saved.promote().await?;
        }
        self.origin.promote().await?;
        Ok(state.map(|_| saved.name))
    }

    /// Fails for a deletion or restoration that the preview did not list, unless a flag allows it.
    fn require_consent(&self, version: &PortableVersion, fate: WriteFate) -> Result<(), Failure> {
        let (verb, flags) = match fate {
            _ if self.report.has_printed(version, fate) => return Ok(()),
            WriteFate::Removed if !self.deletes_missing && !self.keeps_missing => {
                ("deleted", "--delete-missing or --keep-missing")
            }
            WriteFate::Restored | WriteFate::Undeleted if !self.restores_removed => {
                ("restored", "--restore-removed or --keep-removed")
            }
            _ => return Ok(()),
        };
        Err(Failure::new(
            format!("{:?} would be {verb} here, which the preview did not show", version.key),
            format!("run the command again; if clients keep deleting, add {flags}"),
        ))
    }

    /// Compares origin and replica, and prints how each difference is resolved. With `copies`, also resolves it.
    async fn round(&mut self, copies: bool) -> Result<FailbackCounts, Failure> {
        let theirs = self.replica.state().await?;
        let mut past = self.origin.past(Some(&theirs)).await?;
        (past.keeps_missing, past.is_new_origin) = (self.keeps_missing, self.is_new_origin);
        past.keeps_removed = self.keeps_removed;
        let sender = ReplicaOrigin {
            id: theirs.id,
            bucket: self.replica.name.clone(),
            has_versions: theirs.has_versions,
            has_lock: theirs.has_lock,
            read_ms: past.now_ms.max(past.demoted_ms.unwrap_or(0)),
        };
        let transfer = VersionTransfer::new(&self.replica, &self.origin, sender, theirs.is_promoted);
        let (mut here, mut there) = (KeyWalk::new(&self.origin), KeyWalk::new(&self.replica));
        let (mut counts, mut saved, mut steps) = (FailbackCounts::default(), Vec::new(), Vec::new());
        let (spinner, bytes_before) = (Spinner::new(self.report.out.is_json()), self.done.copied_bytes);
        for compared in 0.. {
            let (own_key, other_key) = tokio::try_join!(here.peek(), there.peek())?;
            let key = own_key.into_iter().chain(other_key).min();
            if copies && (key.is_none() || steps.len() >= STEPS_PER_REQUEST) {
                self.save(std::mem::take(&mut saved)).await?;
                transfer.carry_out(&steps).await?;
                steps.drain(..).for_each(|step| self.done.add(&step));
                self.done.copied_bytes = bytes_before + transfer.sent_bytes.get();
            }
            let Some(key) = key else { break };
            let plan = past.plan(&here.take(&key), &there.take(&key));
            if plan.uncovers_older {
                return Err(Failure::new(
                    format!(
                        "{key:?} has been removed here, but the replica serves it, and --keep-removed would bring back an older version"
                    ),
                    "use --restore-removed, or first delete that object at the replica",
                ));
            }
            for (version, fate) in &plan.fates {
                if copies {
                    self.require_consent(version, *fate)?;
                }
                spinner.suspend(|| self.report.print_fate(version, *fate))?;
            }
            plan.steps.iter().for_each(|step| counts.add(step));
            if copies {
                saved.extend(plan.saved);
                steps.extend(plan.steps);
            }
            spinner.show(&format!(
                "compared {}, copied {}",
                amount(compared, "key"),
                show_bytes(self.done.copied_bytes)
            ));
        }
        Ok(counts)
    }

    /// The bucket for the origin's replaced objects. Each failback gets a new one, so that no policy exposes them, and
    /// no expiry or later failback deletes them.
    fn bucket_for_saved(&self, demoted_ms: Option<u64>) -> SiteBucket {
        // Truncates the origin's name, because the new bucket's name has at most 63 characters.
        let stem = format!("{:.40}", self.origin.name);
        SiteBucket {
            name: format!(
                "{}-unsent-{}",
                stem.trim_end_matches(['.', '-']),
                demoted_ms.unwrap_or(0)
            ),
            ..self.origin.clone()
        }
    }

    async fn save(&self, mut versions: Vec<PortableVersion>) -> Result<(), Failure> {
        if versions.is_empty() {
            return Ok(());
        }
        let ours = self.origin.state().await?;
        let bucket = self.bucket_for_saved(ours.demoted_ms);
        bucket.rest.create_bucket(&bucket.name).await?;
        bucket.demote(&self.origin.name, &ours.id).await?;
        for version in &mut versions {
            version
                .headers
                .retain(|(name, _)| name != AmendedHeader::Acl.name() && name != AmendedHeader::Lock.name());
        }
        let sender = ReplicaOrigin {
            id: ours.id,
            bucket: self.origin.name.clone(),
            read_ms: ours.now_ms,
            ..ReplicaOrigin::default()
        };
        let steps = Vec::from_iter(versions.into_iter().map(KeyStep::Copy));
        VersionTransfer::new(&self.origin, &bucket, sender, false)
            .carry_out(&steps)
            .await
    }

    /// Runs a regular replication pass, which sends what never arrived and checks the failback independently.
    async fn verify(&self, json: bool) -> Result<(), Failure> {
        let checked = async {
            self.await_status(false).await?;
            passes::sync(&self.origin.rest, &self.origin.name, json).await
        };
        let state = format!(
            "hf://{} takes writes, and {} is its replica",
            self.origin.name, self.target
        );
        checked
            .await
            .map_err(|failure| failure.changes(Changes::Partial(state)))
    }
}

//! `import DIR`: imports the directory of a stopped MinIO, from the preview to the finish.
//!
//! The command serves the directory as an S3 store, and the cluster imports that like any other remote.
//!
//! So versions, locks and the verification have one implementation, and no node needs a parser for MinIO's files.
//! Converting the directory in place would leave no way back.
//!
//! **Invariant**: only a few damaged files, which MinIO could not serve either, stay behind without a word of
//! `--leave-out`. The command then fails, but finishes first, because an unfinished bucket needs its source for every get.
//!
//! **Weak**: after a kill, the remote names a free port until the next run. Another user could listen there, and pose as
//! the source.

mod findings;
mod requirements;
mod users;

use std::collections::BTreeMap;
use std::io::{IsTerminal, stderr};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Instant;

use holdfast_client::rest::RestClient;
use holdfast_client::transfer::guess_type;
use holdfast_client::types::imports::{ImportStage, ImportStatus};
use holdfast_client::types::remotes::RemoteDefinition;
use holdfast_minio_volume::{BucketSurvey, MinioVolume, VolumeError, VolumeStore, WriteWatch};
use holdfast_terminal::failure::{Changes, Exit, Failure};
use holdfast_terminal::input::byte_size::show_bytes;
use holdfast_terminal::print::{Printer, note};
use holdfast_terminal::progress::Spinner;
use holdfast_terminal::wording::{DIRECTORY_IS_SERVED, DIRECTORY_STAYS_SERVED, amount};

use crate::commands::import::finish::{self, FinishArgs};
use crate::commands::import::preview::ROOT_NOT_IMPORTED;
use crate::commands::import::source::StoreReader;
use crate::commands::import::start::{BeginArgs, ImportSource, PlannedImport, new_name};
use crate::commands::import::status::SelectionArgs;
use crate::commands::import::wait::{self, REPORT_INTERVAL};
use crate::commands::remotes::RemoteStore;

/// While a MinIO directory is scanned for the preview, the progress line is updated after this many keys.
const KEYS_PER_UPDATE: u64 = 500;
/// The address for a remote whose directory is no longer served. No process can listen at port 0.
const CLOSED_URL: &str = "http://127.0.0.1:0";

/// Whether the source argument is a directory. A remote's name has no slash, and wins over a directory of that name.
pub(super) async fn is_meant(args: &BeginArgs) -> Result<bool, Failure> {
    let name = args.source();
    if name.contains('/') || matches!(name, "." | "..") {
        return Ok(true);
    }
    if !Path::new(name).is_dir() {
        return Ok(false);
    }
    let known = args.connection().client()?.list_remotes().await?;
    Ok(known.remotes.iter().all(|remote| remote.name != name))
}

pub(super) async fn run(args: BeginArgs, json: bool) -> Result<(), Failure> {
    new_name(args.new_name.as_deref(), &args.buckets)?;
    let volume = MinioVolume::open(Path::new(args.source())).map_err(refused)?;
    // A dry run does not watch the volume for writes, and only warns if MinIO is running.
    let watch = match volume.require_stopped() {
        Err(error) if args.dry_run => {
            note(format_args!("warning: {}", error.what));
            None
        }
        stopped => Some(stopped.map_err(refused)?).filter(|_| !args.dry_run),
    };
    let rest = args.connection().client()?;
    if args.listen.is_none() && !args.dry_run {
        requirements::require_one_machine(&rest).await?;
    }
    if let Some(watch) = watch.as_ref().filter(|watch| !watch.remaining().is_zero()) {
        let seconds = watch.remaining().as_secs() + 1;
        note(format_args!(
            "MinIO has used the directory a moment ago. Waiting {seconds} s to see that it has stopped"
        ));
        watch.await_silence().await.map_err(refused)?;
    }
    let imports = rest.imports().await?.into_typed().imports;
    let keys_here = rest.keys().await?.into_typed().keys;
    let (buckets, surveys) = survey(&args, &volume, json)?;
    let name = volume.remote_name();
    let is_of_volume = |import: &ImportStatus| {
        import.remote == name || (import.stage == ImportStage::Finished && surveys.contains_key(&import.bucket))
    };
    // Importing a MinIO directory without buckets leaves no trace, so each such run counts as a repeated one.
    let is_repeated = imports.iter().any(is_of_volume) || surveys.is_empty() || !args.except.is_empty();
    let access = users::read(&args, &volume)?;
    let (store, remote) = serve(&args, volume, surveys.clone()).await?;
    let s3 = RemoteStore::new(&name, remote.clone())?.s3;
    let reader = StoreReader::new(&name, s3.clone());
    let source = ImportSource {
        store: StoreReader::new(&name, s3),
        remote: remote.clone(),
        buckets,
        keys: access.keys,
        working_key_id: args
            .minio_root
            .clone()
            .filter(|_| !access.is_root_off)
            .unwrap_or_default(),
    };
    let has_root = (keys_here.iter()).any(|key| Some(&key.access_key_id) == args.minio_root.as_ref());

    let importing = async {
        let mut planned = PlannedImport::new(&args, &rest, source).await?;
        planned.is_volume = true;
        let some_users = (planned.keys.as_ref()).and_then(|keys| users::staying_behind(keys, is_repeated));
        planned.omissions.extend(access.omissions.into_iter().chain(some_users));
        planned.notes.extend(access.warning);
        planned.notes.retain(|note| !(has_root && note == ROOT_NOT_IMPORTED));
        if args.listen.is_none() && !args.keep_serving {
            planned.notes.push(requirements::GATEWAYS.to_owned());
        }
        findings::add_to_plans(&mut planned.plans, &surveys);
        findings::compare_finished(&args, &reader, &mut planned.plans).await;
        let has_room = requirements::check_room(&rest, &mut planned, &imports).await;

        let mut out = Printer::for_changes(json);
        planned.preview(&args).print(&mut out)?;
        let Some(watch) = &watch else { return out.finish() };
        if !args.ignore_room {
            has_room?;
        }
        planned.confirm(&args)?;
        rest.define_remote(&name, &remote).await?;
        let copied = copy(&args, &rest, &planned, &store, watch, &mut out).await;
        if (copied.is_ok() || !args.keep_serving)
            && let Err(failure) = release_remote(&rest, &name, &remote).await
        {
            note(format_args!(
                "warning: the remote {name} still names this command: {}",
                failure.what
            ));
        }
        let damage = copied?;
        out.finish()?;
        damage.map_or(Ok(()), Err)
    };
    let outcome: Result<(), Failure> = importing.await;
    if args.keep_serving
        && let Err(failure) = &outcome
    {
        keep_serving(&rest, &name, &remote, failure).await;
    }
    outcome
}

/// Deletes the remote. If unfinished imports use it, it gets an address at which no other program can pose as the source.
async fn release_remote(rest: &RestClient, name: &str, remote: &RemoteDefinition) -> Result<(), Failure> {
    match rest.delete_remote(name).await {
        Ok(_) => return Ok(()),
        Err(error) if error.has_code("remote_in_use") => {}
        Err(error) => return Err(error.into()),
    }
    // Points the remote at a dead address only if it still has ours: another import may serve the directory by now.
    let known = rest.list_remotes().await?.into_typed().remotes;
    if known.iter().any(|known| known.name == name && known.url == remote.url) {
        let closed = RemoteDefinition {
            url: CLOSED_URL.to_owned(),
            ..remote.clone()
        };
        rest.define_remote(name, &closed).await?;
    }
    Ok(())
}

/// After a failure, reports it and serves the directory forever if unfinished buckets need it, or they would get 503.
async fn keep_serving(rest: &RestClient, name: &str, remote: &RemoteDefinition, failure: &Failure) {
    let is_unused = (rest.imports().await).is_ok_and(|list| list.imports.iter().all(|import| import.remote != name));
    if is_unused || rest.define_remote(name, remote).await.is_err() {
        return;
    }
    let state = "the import is not finished".to_owned();
    failure.clone().changes(Changes::Partial(state)).report(false);
    note(DIRECTORY_STAYS_SERVED);
    std::future::pending::<()>().await;
}

fn refused(error: VolumeError) -> Failure {
    Failure::new(error.what, error.advice)
}

/// Scans a MinIO directory's chosen buckets. Returns their names, and each bucket's findings, empty if not chosen.
fn survey(
    args: &BeginArgs,
    volume: &MinioVolume,
    json: bool,
) -> Result<(Vec<String>, BTreeMap<String, BucketSurvey>), Failure> {
    let (mut all, ignored) = volume.buckets().map_err(refused)?;
    let (named, ignored): (Vec<_>, Vec<_>) = ignored.into_iter().partition(|name| args.buckets.contains(name));
    all.extend(named);
    if !ignored.is_empty() {
        let names = ignored.join(", ");
        note(format_args!(
            "these directories stay behind, because MinIO does not serve them either: {names}"
        ));
    }
    if let Some(missing) = args.buckets.iter().find(|bucket| !all.contains(bucket)) {
        let what = format!("{} has no bucket {missing}", args.source());
        return Err(Failure::new(what, "see its buckets with --dry-run, and without --bucket").exit(Exit::NotFound));
    }
    let (mut chosen, mut surveys) = (Vec::new(), BTreeMap::new());
    let flaws_max = if args.dry_run { usize::MAX } else { findings::NAMED_MAX };
    let (spinner, mut reported_at, mut keys) = (Spinner::new(json), Instant::now(), 0_u64);
    for bucket in all {
        let is_chosen = (args.buckets.is_empty() || args.buckets.contains(&bucket)) && !args.except.contains(&bucket);
        let mut show = |so_far: &BucketSurvey| {
            keys += 1;
            if !keys.is_multiple_of(KEYS_PER_UPDATE) {
                return;
            }
            let (versions, bytes) = (amount(so_far.versions, "version"), show_bytes(so_far.bytes));
            let line = format!("{bucket}: reading the metadata; {versions} and {bytes} so far");
            spinner.show(&line);
            if !json && !stderr().is_terminal() && reported_at.elapsed() >= REPORT_INTERVAL {
                note(line);
                reported_at = Instant::now();
            }
        };
        let survey = if is_chosen {
            volume.survey(&bucket, flaws_max, &mut show)
        } else {
            BucketSurvey::default()
        };
        chosen.extend(is_chosen.then(|| bucket.clone()));
        surveys.insert(bucket, survey);
    }
    Ok((chosen, surveys))
}

fn content_type(key: &str) -> &'static str {
    guess_type(Path::new(key)).unwrap_or("application/octet-stream")
}

async fn serve(
    args: &BeginArgs,
    volume: MinioVolume,
    surveys: BTreeMap<String, BucketSurvey>,
) -> Result<(VolumeStore, RemoteDefinition), Failure> {
    let address = args.listen.unwrap_or(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
    let store = VolumeStore::start(volume, surveys, content_type, address).await;
    let store = store.map_err(|error| {
        Failure::new(
            format!("the directory cannot be served at {address}: {error}"),
            "give --listen an address of this machine, with a free port or none",
        )
    })?;
    let remote = RemoteDefinition {
        url: format!("http://{}", store.address),
        access_key_id: VolumeStore::KEY_ID.to_owned(),
        secret_access_key: store.secret().to_owned(),
        ..RemoteDefinition::default()
    };
    Ok((store, remote))
}

/// Starts, verifies and finishes the imports. Returns the failure to end with if damaged files have stayed behind.
async fn copy(
    args: &BeginArgs,
    rest: &RestClient,
    planned: &PlannedImport,
    store: &VolumeStore,
    watch: &WriteWatch,
    out: &mut Printer,
) -> Result<Option<Failure>, Failure> {
    let json = out.is_json();
    let buckets = planned.start(args, rest, out).await.map_err(unfinished)?;
    if buckets.is_empty() {
        return findings::judge(&store.flaws(), &args.leave_out);
    }
    if !json {
        note(DIRECTORY_IS_SERVED);
    }
    // Also stops waiting if an import is paused or has unconfirmed deletions: the verification resumes it and asks.
    let is_ready = |import: &ImportStatus| import.stage != ImportStage::Copying || import.deletions_held > 0;
    wait::until(rest, &buckets, json, is_ready).await.map_err(unfinished)?;
    let names_key = |word: &&String| {
        word.split_once('/')
            .is_some_and(|(name, _)| buckets.iter().any(|it| it == name))
    };
    let left_out_keys: Vec<String> = args.leave_out.iter().filter(names_key).cloned().collect();
    let selection = SelectionArgs {
        buckets: buckets.clone(),
        rest: args.connection(),
    };
    let finishing = FinishArgs::new(selection, left_out_keys, args.allow_deletions, args.yes);
    let imports = loop {
        let known = store.flaws().len();
        match finish::verify(&finishing, rest, &buckets, json).await {
            // Verifies the import again if another MinIO file has proved damaged, as its version is no longer listed.
            Err(_) if store.flaws().len() > known => {}
            verified => break verified.map_err(unfinished)?,
        }
    };
    if let Some(ended) = imports.iter().find(|import| import.stage == ImportStage::Finished) {
        return Err(unfinished(Failure::new(
            format!(
                "somebody else has ended the import of {}, so objects may be missing",
                ended.bucket
            ),
            "run the command again, which compares that bucket with the directory",
        )));
    }
    // Checks that MinIO has not written meanwhile, because a finished import no longer follows the directory.
    watch.require_unchanged().map_err(refused).map_err(unfinished)?;
    let damage = findings::judge(&store.flaws(), &args.leave_out).map_err(unfinished)?;
    finish::settle(&finishing, rest, &imports).await.map_err(unfinished)?;
    finish::detach(&finishing, rest, &imports, json)
        .await
        .map_err(unfinished)?;
    Ok(damage)
}

fn unfinished(failure: Failure) -> Failure {
    let state = "the same command continues; until then, the buckets whose imports have started answer 503";
    failure.changes(Changes::Partial(state.to_owned()))
}

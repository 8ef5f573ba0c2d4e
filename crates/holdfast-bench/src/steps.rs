//! One run: load the keys, measure small objects, then large ones, then the idle servers.

use crate::load::{self, SmallObjects, StepLimit, TestObjects, Work};
use crate::options::BenchOptions;
use crate::procfs;
use crate::report::{BenchReport, IdleReport, ServerUsage, StepReport};
use crate::s3::{BenchClient, RequestFailure};
use crate::sign::Signer;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

const IDLE_MEASURED_S: u64 = 60;
/// With a larger share of errors, the figures of a step mean nothing.
const ERROR_SHARE_MAX: f64 = 0.01;

struct Step {
    name: &'static str,
    work: Work,
    clients: usize,
    /// Bytes of one operation that count against `--large-mib-max`. 0: only time limits the step.
    counted_bytes: u64,
}

/// Loading uses many clients, so that each sync of a server covers many writes.
const STEPS: &[Step] = &[
    Step {
        name: "load",
        work: Work::Load,
        clients: 256,
        counted_bytes: 0,
    },
    Step {
        name: "put-4k",
        work: Work::PutSmall,
        clients: 32,
        counted_bytes: 0,
    },
    Step {
        name: "get-4k",
        work: Work::GetSmall,
        clients: 32,
        counted_bytes: 0,
    },
    Step {
        name: "list-1000",
        work: Work::ListPage,
        clients: 8,
        counted_bytes: 0,
    },
    Step {
        name: "put-1m",
        work: Work::PutMedium,
        clients: 8,
        counted_bytes: load::MEDIUM_BYTES as u64,
    },
    Step {
        name: "get-1m",
        work: Work::GetMedium,
        clients: 8,
        counted_bytes: 0,
    },
    Step {
        name: "put-64m",
        work: Work::PutParts,
        clients: 4,
        counted_bytes: load::PART_BYTES as u64 * load::PARTS as u64,
    },
    Step {
        name: "get-64m",
        work: Work::GetParts,
        clients: 4,
        counted_bytes: 0,
    },
];

/// Steps of the scripts in `bench`. They run only if `--step` names them.
const EXTRA_STEPS: &[Step] = &[
    extra("put-new", Work::PutNew),
    extra("put-if-absent", Work::PutIfAbsent),
    extra("put-same", Work::PutSame),
    extra("put-if-match", Work::PutIfMatch),
    extra("put-race", Work::PutRace),
    extra("get-same", Work::GetSame),
    extra("get-once", Work::GetOnce),
    extra("create-buckets", Work::CreateBuckets),
    extra("put-tags", Work::PutTags),
    extra("put-cors", Work::PutCors),
    extra("churn", Work::Churn),
    extra("enable-versioning", Work::EnableVersioning),
    extra("list-versions", Work::ListVersions),
    extra("get-current", Work::GetCurrent),
    extra("remove-versions", Work::RemoveVersions),
];

const fn extra(name: &'static str, work: Work) -> Step {
    Step {
        name,
        work,
        clients: load::RACERS as usize,
        counted_bytes: 0,
    }
}

/// Why a run failed.
#[derive(Debug)]
pub enum RunFailure {
    UnknownStep(String),
    Setup(RequestFailure),
    TooManyErrors {
        step: &'static str,
        errors: u64,
        operations: u64,
    },
    Write(String),
}

impl fmt::Display for RunFailure {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownStep(name) => {
                let names: Vec<_> = STEPS.iter().chain(EXTRA_STEPS).map(|step| step.name).collect();
                write!(out, "there is no step `{name}`; the steps are {}", names.join(", "))
            }
            Self::Setup(RequestFailure(what)) => write!(out, "cannot prepare the run: {what}"),
            Self::TooManyErrors {
                step,
                errors,
                operations,
            } => {
                write!(
                    out,
                    "step {step} had {errors} errors and {operations} successful operations: its figures mean nothing"
                )
            }
            Self::Write(what) => write!(out, "cannot write the results: {what}"),
        }
    }
}

pub async fn run(options: BenchOptions) -> Result<(), RunFailure> {
    let options = options.effective();
    if let Some(unknown) = options
        .steps
        .iter()
        .find(|name| STEPS.iter().chain(EXTRA_STEPS).all(|step| step.name != *name))
    {
        return Err(RunFailure::UnknownStep(unknown.clone()));
    }
    let mut first = clients(&options, 1)?;
    first[0].create_bucket().await.map_err(RunFailure::Setup)?;
    let objects = Rc::new(TestObjects::new(SmallObjects {
        count: options.keys,
        bytes: options.small_bytes,
        buckets: options.buckets,
        skipped: options.skip_keys,
        seed: options.seed,
    }));
    let mut report = BenchReport {
        keys_loaded: options.keys,
        endpoints: options.endpoints.len(),
        steps: Vec::new(),
        idle: None,
    };
    let mut failure = None;
    for step in STEPS
        .iter()
        .chain(EXTRA_STEPS.iter().filter(|_| !options.steps.is_empty()))
        .filter(|step| options.wants(step.name) && objects.can_serve(step.work))
    {
        let result = one_step(&options, step, &objects).await?;
        result.print();
        let judged = result.errors as f64 > ERROR_SHARE_MAX * (result.operations + result.errors) as f64;
        if judged && failure.is_none() {
            let (errors, operations) = (result.errors, result.operations);
            failure = Some(RunFailure::TooManyErrors {
                step: step.name,
                errors,
                operations,
            });
        }
        report.steps.push(result);
    }
    drop(first);
    if options.idle_after > 0 && !options.pids.is_empty() {
        let idle = measure_idle(&options).await;
        idle.print();
        report.idle = Some(idle);
    }
    if let Some(path) = &options.json {
        let text = serde_json::to_string_pretty(&report).map_err(|error| RunFailure::Write(error.to_string()))?;
        std::fs::write(path, text + "\n").map_err(|error| RunFailure::Write(format!("{}: {error}", path.display())))?;
    }
    failure.map_or(Ok(()), Err)
}

/// Clients, spread evenly over the endpoints.
fn clients(options: &BenchOptions, count: usize) -> Result<Vec<BenchClient>, RunFailure> {
    let endpoints = options.endpoints.iter().cycle().take(count);
    let signer = || Signer::new(&options.access_key, &options.secret_key, &options.region);
    endpoints
        .map(|url| BenchClient::new(url, &options.bucket, signer()).map_err(RunFailure::Setup))
        .collect()
}

async fn one_step(options: &BenchOptions, step: &Step, objects: &Rc<TestObjects>) -> Result<StepReport, RunFailure> {
    let count = options.clients.map_or(step.clients, usize::from);
    let mut clients = clients(options, count)?;
    objects
        .prepare(step.work, &mut clients[0])
        .await
        .map_err(RunFailure::Setup)?;
    for client in &mut clients {
        client.signs_payload = !options.unsigned_payload;
        client.connect().await.map_err(RunFailure::Setup)?;
    }
    let limit = limit_of(options, step, objects);
    procfs::reset_peaks(&options.pids);
    let (before, own_before) = (procfs::usage(&options.pids), procfs::own_cpu_s());
    let measured = load::drive(&mut clients, step.work, limit, objects).await;
    let generator_cpu_s = procfs::own_cpu_s() - own_before;
    let spent = ServerUsage {
        before,
        after: procfs::usage(&options.pids),
    };
    let spent = (!options.pids.is_empty()).then_some(&spent);
    Ok(StepReport::new(step.name, count, &measured, spent, generator_cpu_s))
}

fn limit_of(options: &BenchOptions, step: &Step, objects: &TestObjects) -> StepLimit {
    let time = Duration::from_secs(options.seconds);
    let keys = options.keys.saturating_sub(options.skip_keys);
    let (time, operations_max) = match (step.work, step.counted_bytes) {
        // Later steps rely on all keys and buckets.
        (Work::Load, _) => (Duration::MAX, keys),
        (Work::CreateBuckets, _) => (Duration::MAX, options.buckets),
        (Work::EnableVersioning, _) => (Duration::MAX, 1),
        (Work::RemoveVersions, _) => (Duration::MAX, objects.removals()),
        (Work::GetOnce, _) => (time, keys),
        (_, 0) => (time, u64::MAX),
        (_, bytes) => (time, ((options.large_mib_max << 20) / bytes).max(1)),
    };
    StepLimit {
        time,
        operations_max: operations_max.min(options.operations.unwrap_or(u64::MAX)),
    }
}

async fn measure_idle(options: &BenchOptions) -> IdleReport {
    tokio::time::sleep(Duration::from_secs(options.idle_after)).await;
    let measured_s = if options.quick { 5 } else { IDLE_MEASURED_S };
    let before = procfs::usage(&options.pids);
    tokio::time::sleep(Duration::from_secs(measured_s)).await;
    IdleReport::new(options.idle_after, measured_s, &before, &procfs::usage(&options.pids))
}

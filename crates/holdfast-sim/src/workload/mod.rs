//! The clients: what they request, through which nodes, how they retry, and what they remember.
//!
//! A client does one thing at a time. A *task* is a series of operations, such as a session on one
//! key, an upload, or a listing page by page. An *operation* is one request with its retries, which
//! keep the request id and mostly go through other nodes (rule D7). The checkers see every reply
//! before the task does.

mod buckets;
mod chunk_reads;
mod chunked;
mod deleted_runs;
mod listing;
mod operation;
mod registry;
mod renames;
mod session;
mod upload;

use std::collections::BTreeMap;
use std::ops::Range;

use holdfast_core::types::ids::{BucketId, RequestId};
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::request::{Answer, ClientRequest, ObjectCount, Request};
use operation::{AnswerKind, Operation};

use crate::checkers::records::answers;
use crate::checkers::{converged, responsive};
use crate::clients::Clients;
use crate::coverage::Situation;
use crate::factors::Feature;
use crate::monitor::Monitor;
use crate::plan::SeedPlan;
use crate::rng::{Rng, Stream};
use crate::truth::WriteIx;
use crate::world::{ClientEvent, ClientIx, Disconnect, World};

pub use buckets::{ClientMemory, TestBucket, TestBuckets};
pub use operation::{OperationResult, PlannedRequest};

/// Requests that go through the gateway, per mille, if there is one.
const THROUGH_GATEWAY: u64 = 400;

/// The deadline of requests that must not fail while members change or are lost, in milliseconds.
const CALM_DEADLINE_MS: u32 = 5_000;

/// After so many requests, a crowded run goes on at the usual pace. Checking a key costs the square of its writes.
const CROWDED_REQUESTS_MAX: u64 = 2_500;
const RELAXED_THINK_US_MAX: u64 = 4_000_000;

/// What a task needs to make its next request.
pub(crate) struct TaskContext<'a> {
    pub(crate) world: &'a mut World,
    pub(crate) monitor: &'a mut Monitor,
    pub(crate) rng: &'a mut Rng,
    pub(crate) buckets: &'a TestBuckets,
    pub(crate) memory: &'a mut ClientMemory,
}

/// A series of operations.
enum Task {
    Session(session::Session),
    Chunked(chunked::ChunkedPut),
    /// So many reads are left.
    ChunkReads(u64),
    Upload(Box<upload::Upload>),
    Listing(Box<listing::Listing>),
    Renames(renames::Renames),
    DeletedRun(deleted_runs::DeletedRun),
    Count(Option<TestBucket>),
    Registry(registry::RegistryChange),
}

impl Task {
    fn next(&mut self, cx: &mut TaskContext<'_>, outcome: Option<OperationResult>) -> Option<PlannedRequest> {
        match self {
            Self::Session(task) => task.next(cx, outcome),
            Self::Chunked(task) => task.next(cx, outcome),
            Self::ChunkReads(left) => {
                *left = left.checked_sub(1)?;
                chunk_reads::any_read(cx)
            }
            Self::Upload(task) => task.next(cx, outcome),
            Self::Listing(task) => task.next(cx, outcome),
            Self::Renames(task) => task.next(cx),
            Self::DeletedRun(task) => task.next(cx),
            Self::Count(target) => target
                .take()
                .map(|target| PlannedRequest::read(cx, Request::Count(target.settings))),
            Self::Registry(task) => task.next(cx, outcome),
        }
    }
}

#[derive(Default)]
struct Client {
    task: Option<Task>,
    operation: Option<Operation>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// Clients only create the buckets.
    Preparing,
    Working,
    /// Clients finish their operations and begin none.
    Finishing,
    /// Every request must succeed at the first attempt.
    Probing,
}

pub struct Workload {
    /// The numbers of these clients in the world.
    numbers: Range<usize>,
    clients: Vec<Client>,
    tokens: BTreeMap<ClientToken, ClientIx>,
    rng: Rng,
    gateway_rng: Rng,
    buckets: TestBuckets,
    memory: ClientMemory,
    phase: Phase,
    think_us_max: u64,
    /// How often clients choose each kind of task.
    task_weights: [u64; 11],
    members: usize,
    probes: Vec<Task>,
    counts: BTreeMap<BucketId, ObjectCount>,
}

impl Workload {
    /// Clients that will first create the buckets.
    #[must_use]
    pub fn new(plan: &SeedPlan, numbers: Range<usize>) -> Self {
        let mut rng = Rng::new(plan.seed, Stream::Workload);
        let uploads = u64::from(plan.uses(Feature::Uploads));
        let buckets = TestBuckets::new(plan, &mut rng);
        Self {
            clients: (0..numbers.end).map(|_| Client::default()).collect(),
            numbers,
            tokens: BTreeMap::new(),
            rng,
            gateway_rng: Rng::new(!plan.seed, Stream::Gateway),
            buckets,
            memory: ClientMemory::default(),
            phase: Phase::Preparing,
            think_us_max: plan.think_us_max,
            task_weights: match plan.erasure {
                None if plan.witness.is_some() => [45, 15, 5 * uploads, 9, 2, 3, 3, 20, 3, 2 * uploads, 1],
                None => [60, 9, 7 * uploads, 14, 3, 4, 4, 0, 5, 4 * uploads, 1],
                Some(_) => [30, 15, 3 * uploads, 5, 1, 2, 2, 42, 2, uploads, 0],
            },
            members: plan.members,
            probes: Vec::new(),
            counts: BTreeMap::new(),
        }
    }

    fn probe(&mut self, world: &mut World) {
        self.phase = Phase::Probing;
        for client in self.numbers.clone() {
            world.wake(ClientIx(client), 1_000);
        }
    }

    fn context<'a>(&'a mut self, world: &'a mut World, monitor: &'a mut Monitor) -> TaskContext<'a> {
        TaskContext {
            world,
            monitor,
            rng: &mut self.rng,
            buckets: &self.buckets,
            memory: &mut self.memory,
        }
    }

    /// Continues the client's task, or begins the next one.
    fn go_on(&mut self, client: ClientIx, outcome: Option<OperationResult>, world: &mut World, monitor: &mut Monitor) {
        let task = self.clients[client.0].task.take();
        let Some(mut task) = task.or_else(|| self.choose()) else {
            return;
        };
        let ask = task.next(&mut self.context(world, monitor), outcome);
        let Some(ask) = ask else {
            if let (Task::Registry(task), Phase::Preparing) = (&task, self.phase)
                && !task.done
            {
                world.wake(client, 50_000);
                return;
            }
            return self.rest(client, world);
        };
        self.clients[client.0].task = Some(task);
        monitor.coverage.note(Situation::Operations);
        let operation = Operation::new(ask, &mut self.rng, self.phase == Phase::Probing);
        self.submit(client, operation, world, monitor);
    }

    fn rest(&mut self, client: ClientIx, world: &mut World) {
        match self.phase {
            Phase::Finishing => {}
            Phase::Preparing | Phase::Probing => world.wake(client, 1_000),
            Phase::Working => {
                let hurry = self.rng.per_mille(100);
                let pause_us = if hurry {
                    1
                } else if world.request_count() > CROWDED_REQUESTS_MAX {
                    self.rng.between(1_000, RELAXED_THINK_US_MAX)
                } else {
                    self.rng.between(1_000, self.think_us_max)
                };
                world.wake(client, pause_us);
            }
        }
    }

    fn choose(&mut self) -> Option<Task> {
        match self.phase {
            Phase::Finishing => None,
            Phase::Preparing => match self.buckets.next_bucket_to_make(&self.memory) {
                Some(bucket) => Some(Task::Registry(registry::RegistryChange::make_bucket(bucket))),
                None => {
                    self.phase = Phase::Working;
                    Some(self.any_task())
                }
            },
            Phase::Probing => self.probes.pop(),
            Phase::Working => Some(self.any_task()),
        }
    }

    fn any_task(&mut self) -> Task {
        let target = self.rng.pick(self.buckets.buckets()).clone();
        let rng = &mut self.rng;
        match rng.weighted(&self.task_weights) {
            0 => Task::Session(session::Session::new(rng, target)),
            1 => Task::Chunked(chunked::ChunkedPut::new(rng, target)),
            2 => Task::Upload(Box::new(upload::Upload::new(rng, target))),
            3 => Task::Listing(Box::new(listing::Listing::new(rng, target))),
            4 => Task::Count(Some(target)),
            5 => Task::Session(session::Session::new(rng, self.buckets.system.clone())),
            6 => Task::Registry(registry::RegistryChange::of_access_key()),
            7 => Task::ChunkReads(rng.between(1, 6)),
            8 => Task::Renames(renames::Renames::new(rng, target)),
            9 => Task::Listing(Box::new(listing::Listing::of_all_uploads(rng, target))),
            once => {
                // This task makes up to 200 requests, so a run has it only once.
                self.task_weights[once] = 0;
                Task::DeletedRun(deleted_runs::DeletedRun::new(rng, target, self.members))
            }
        }
    }

    fn submit(&mut self, client: ClientIx, mut operation: Operation, world: &mut World, monitor: &mut Monitor) {
        let member = operation.choose_member(&mut self.rng, world);
        let gateway = world
            .gateway_number()
            .filter(|_| self.gateway_rng.per_mille(THROUGH_GATEWAY));
        let member = gateway.unwrap_or(member);
        if operation.attempts > 0 {
            monitor.coverage.note(Situation::Retries);
        }
        if world.is_calm() || world.is_service_owed() {
            operation.ask.deadline_ms = CALM_DEADLINE_MS;
        }
        operation.attempts += 1;
        operation.asked_us = world.now_us;
        let patience_us = u64::from(operation.ask.deadline_ms) * 1_000 + self.rng.between(100_000, 1_500_000);
        let is_impatient = operation.commits_on_both_sides(world) && operation.attempts < operation.attempts_max;
        let patience_us = if is_impatient { 20_000 } else { patience_us };
        let request = ClientRequest {
            request: operation.ask.request,
            deadline_ms: operation.ask.deadline_ms,
            what: operation.ask.what.clone(),
        };
        let token = world.submit(member, request, operation.ask.write, patience_us);
        operation.token = Some(token);
        monitor.trace.mix([world.now_us, 5, client.0 as u64, member as u64]);
        monitor.trace.line(world.now_us, || {
            format!("c{} asks n{member} {}", client.0, operation.describe())
        });
        self.tokens.insert(token, client);
        self.clients[client.0].operation = Some(operation);
    }

    fn answered(&mut self, client: ClientIx, answer: Answer, world: &mut World, monitor: &mut Monitor) {
        let Some(mut operation) = self.clients[client.0].operation.take() else {
            return;
        };
        monitor.trace.line(world.now_us, || {
            format!("c{} has its answer: {}", client.0, crate::trace_text::answer(&answer))
        });
        match operation.verdict(&answer) {
            AnswerKind::Done => {
                answers::answer(world.now_us, monitor, &operation.call(), &answer);
                self.memory.learn(&monitor.truth, &operation.ask, &answer);
                if let (Request::Count(settings), Answer::Counted(count)) = (&operation.ask.what, &answer) {
                    self.counts.insert(settings.id, *count);
                }
                let asked_us = operation.asked_us;
                self.go_on(
                    client,
                    Some(OperationResult::Answered { answer, asked_us }),
                    world,
                    monitor,
                );
            }
            AnswerKind::Failed { may_have_changed } => {
                if operation.must_succeed {
                    responsive::report_failed_probe(monitor, world.now_us, &operation.describe(), Some(&answer));
                }
                operation.may_have_changed |= may_have_changed;
                answers::failure(monitor, &answer);
                if may_have_changed {
                    answers::uncertain(monitor, &operation.call());
                }
                let pointless = operation::is_final(&answer);
                self.failed(client, operation, pointless, world, monitor);
            }
        }
    }

    fn unanswered(&mut self, client: ClientIx, may_have_changed: bool, world: &mut World, monitor: &mut Monitor) {
        let Some(mut operation) = self.clients[client.0].operation.take() else {
            return;
        };
        if operation.must_succeed {
            responsive::report_failed_probe(monitor, world.now_us, &operation.describe(), None);
        }
        operation.may_have_changed |= may_have_changed;
        if may_have_changed {
            answers::uncertain(monitor, &operation.call());
        }
        self.failed(client, operation, false, world, monitor);
    }

    fn failed(
        &mut self,
        client: ClientIx,
        mut operation: Operation,
        pointless: bool,
        world: &mut World,
        monitor: &mut Monitor,
    ) {
        if !pointless && operation.attempts < operation.attempts_max {
            operation.token = None;
            let soon = self.rng.per_mille(600);
            let pause_us = if soon {
                self.rng.between(1, 2_000)
            } else {
                self.rng.spread(2_000, 1_000_000)
            };
            self.clients[client.0].operation = Some(operation);
            return world.wake(client, pause_us);
        }
        answers::given_up(world.now_us, monitor, &operation.call());
        self.go_on(client, Some(OperationResult::GaveUp), world, monitor);
    }
}

impl Clients for Workload {
    fn begin(&mut self, world: &mut World) {
        world.wake(ClientIx(self.numbers.start), 400_000);
    }

    fn begin_all(&mut self, world: &mut World) {
        for client in self.numbers.clone().skip(1) {
            world.wake(ClientIx(client), 1_000);
        }
    }

    fn is_working(&self) -> bool {
        self.phase == Phase::Working
    }

    fn is_idle(&self) -> bool {
        self.clients
            .iter()
            .all(|client| client.task.is_none() && client.operation.is_none())
    }

    fn has_probed(&self) -> bool {
        self.probes.is_empty() && self.is_idle()
    }

    fn finish(&mut self) {
        self.phase = Phase::Finishing;
    }

    fn probe_writes(&mut self, world: &mut World) {
        let buckets = self.buckets.buckets();
        let sessions = (0..3 * world.present().len()).map(|_| {
            let target = self.rng.pick(buckets).clone();
            Task::Session(session::Session::writing(&mut self.rng, target))
        });
        self.probes = sessions.collect();
        self.probe(world);
    }

    fn probe_reads(&mut self, world: &mut World) {
        self.probes.clear();
        for target in self.buckets.targets() {
            self.probes.push(Task::Listing(Box::new(listing::Listing::in_full(
                &mut self.rng,
                target.clone(),
            ))));
            self.probes
                .push(Task::Session(session::Session::reading(&mut self.rng, target.clone())));
            if !target.is_system {
                self.probes.push(Task::Count(Some(target.clone())));
            }
        }
        self.probe(world);
    }

    fn awaits(&self, token: ClientToken) -> bool {
        self.tokens.contains_key(&token)
    }

    fn on(&mut self, event: ClientEvent, world: &mut World, monitor: &mut Monitor) {
        match event {
            ClientEvent::Wake(client) => match self.clients[client.0].operation.take() {
                Some(operation) if operation.token.is_none() => self.submit(client, operation, world, monitor),
                Some(operation) => self.clients[client.0].operation = Some(operation),
                None => self.go_on(client, None, world, monitor),
            },
            ClientEvent::Answer(token, answer) => {
                let Some(client) = self.tokens.remove(&token) else {
                    return;
                };
                self.answered(client, *answer, world, monitor);
            }
            ClientEvent::Disconnected(token, came) => {
                let Some(client) = self.tokens.remove(&token) else {
                    return;
                };
                self.unanswered(client, came == Disconnect::Broken, world, monitor);
            }
            ClientEvent::Timeout(token) => {
                let Some(client) = self.tokens.remove(&token) else {
                    return;
                };
                monitor.trace.line(world.now_us, || {
                    format!("c{} gives up waiting for {}", client.0, token.0)
                });
                self.unanswered(client, true, world, monitor);
            }
        }
    }

    fn counts(&self) -> &BTreeMap<BucketId, ObjectCount> {
        &self.counts
    }

    fn check_disks(&self, world: &mut World, monitor: &mut Monitor) -> BTreeMap<BucketId, ObjectCount> {
        converged::check(world, monitor)
    }
}

/// The write of an operation, and the number of copies that it needs.
pub(crate) type WriteOf = Option<(WriteIx, u8)>;

pub(crate) fn fresh_request(rng: &mut Rng) -> RequestId {
    RequestId(rng.next_u128())
}

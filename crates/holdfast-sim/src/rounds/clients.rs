//! The clients of a racing run. Each sends one call at a time, through any node, and repeats it under
//! the same request id. A call whose outcome stays unknown is put aside and settled later.

use std::collections::BTreeMap;
use std::ops::Range;

use holdfast_core::types::content::BodyForm;
use holdfast_core::types::ids::{BucketId, RequestId};
use holdfast_core::types::place::Place;
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::request::{Answer, ClientRequest, ObjectCount, Put, Request, StateChange, WriteFault};

use crate::checkers::converged;
use crate::clients::Clients;
use crate::coverage::Situation;
use crate::factors::Feature;
use crate::monitor::Monitor;
use crate::plan::SeedPlan;
use crate::read_back::ReadBack;
use crate::rng::{Rng, Stream};
use crate::rounds::bucket_races::{BucketRaces, BucketTask};
use crate::rounds::key_races::{KeyRaces, KeyTask, manifest_of, move_into_chunk};
use crate::trace_text;
use crate::world::{ClientEvent, ClientIx, Disconnect, Process, World};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Preparing,
    /// Only in this phase are there faults, new races, and calls that are given up.
    Racing,
    Settling,
    Probing,
}

/// What the answer to a call is for.
pub(super) enum Purpose {
    Key(KeyTask),
    Bucket(BucketTask),
    /// Stores the chunk of the write that follows.
    Chunk(Box<(Request, Self)>),
    ReadBack(Box<ReadBack>),
    /// Only the checker of outcomes looks at the answer.
    Outcome,
}

/// A request with all its attempts.
struct Call {
    what: Request,
    purpose: Purpose,
    id: RequestId,
    begun_us: Option<u64>,
    /// The attempt in flight.
    token: Option<ClientToken>,
    may_have_changed: bool,
}

pub(crate) struct RacingClients {
    /// The numbers of these clients in the world.
    numbers: Range<usize>,
    calls: Vec<Option<Call>>,
    /// Calls that the next free client sends.
    put_aside: Vec<Call>,
    phase: Phase,
    rng: Rng,
    /// Clients begin at multiples of this time, so that they meet.
    beat_us: u64,
    /// So many of a thousand calls race for the bucket, and the others for keys.
    bucket_share: u64,
    /// So many of a thousand bodies are chunks.
    chunk_share: u64,
    keys: KeyRaces,
    buckets: BucketRaces,
    counts: BTreeMap<BucketId, ObjectCount>,
}

impl RacingClients {
    pub(crate) fn new(plan: &SeedPlan, numbers: Range<usize>) -> Self {
        let mut rng = Rng::numbered(plan.seed, Stream::Workload, 1);
        // Races for the bucket alone get longer pauses, because each change of its row involves all members.
        let (bucket_share, slowness) = match (plan.uses(Feature::Rounds), plan.uses(Feature::DeletedBuckets)) {
            (true, true) => (200, 1),
            (true, false) => (0, 1),
            (false, _) => (1_000, 4),
        };
        Self {
            calls: (0..numbers.end).map(|_| None).collect(),
            numbers,
            put_aside: Vec::new(),
            phase: Phase::Preparing,
            beat_us: slowness * rng.spread(300_000, 1_500_000),
            bucket_share,
            chunk_share: if plan.writes_many_chunks() { 250 } else { 50 },
            keys: KeyRaces::new(&mut rng, plan.n_min()),
            buckets: BucketRaces::new(plan.members, plan.n_min()),
            counts: BTreeMap::new(),
            rng,
        }
    }

    fn enter(&mut self, phase: Phase, planned: Vec<(Request, Purpose)>, world: &mut World) {
        self.phase = phase;
        for next in planned {
            let call = self.call(next);
            self.put_aside.push(call);
        }
        self.numbers
            .clone()
            .for_each(|client| world.wake(ClientIx(client), 1_000));
    }

    fn call(&mut self, (what, purpose): (Request, Purpose)) -> Call {
        Call {
            what,
            purpose,
            id: RequestId(self.rng.next_u128()),
            begun_us: None,
            token: None,
            may_have_changed: false,
        }
    }

    fn next_call(&mut self) -> Option<Call> {
        if self.phase != Phase::Racing || !self.put_aside.is_empty() && self.rng.per_mille(100) {
            return self.put_aside.pop();
        }
        let mut next = if self.rng.per_mille(self.bucket_share) {
            self.buckets.draw(&mut self.rng)
        } else {
            self.keys.draw(&mut self.rng)
        };
        if let (Request::Put(put), Purpose::Key(_)) = &mut next
            && put.needs_round()
            && self.rng.per_mille(60)
        {
            put.w = Some(put.settings.n);
        }
        if self.rng.per_mille(self.chunk_share)
            && let Some(chunk) = move_into_chunk(&mut next.0)
        {
            next = (chunk, Purpose::Chunk(Box::new(next)));
        }
        Some(self.call(next))
    }

    fn send(&mut self, client: usize, world: &mut World, monitor: &mut Monitor) {
        if self.calls[client].is_none() {
            self.calls[client] = self.next_call();
        }
        let Some(call) = self.calls[client].as_mut().filter(|call| call.token.is_none()) else {
            return;
        };
        monitor.coverage.note(if call.begun_us.is_none() {
            Situation::Operations
        } else {
            Situation::Retries
        });
        call.begun_us.get_or_insert(world.now_us);
        let gateway = world.gateway_number().filter(|_| self.rng.per_mille(300));
        let member = gateway.unwrap_or_else(|| *self.rng.pick(&world.entrances()));
        let request = ClientRequest {
            request: call.id,
            deadline_ms: 5_000,
            what: call.what.clone(),
        };
        monitor.trace.line(world.now_us, || {
            format!("c{client} asks n{member} {}", trace_text::request(&request))
        });
        // An impatient client repeats its call while the first attempt is still running.
        let patience_us = if self.rng.per_mille(150) && !world.is_calm() {
            self.rng.spread(1_000, 2_000_000)
        } else {
            6_000_000
        };
        call.token = Some(world.submit(member, request, None, patience_us));
    }

    /// Returns the client's next call, if the answer leads to one.
    fn answered(&mut self, mut call: Call, answer: Answer, world: &World, monitor: &mut Monitor) -> Option<Call> {
        let now_us = world.now_us;
        let read_back = match (&call.what, &answer) {
            (Request::Get(get), Answer::Got(got)) => ReadBack::of(get.settings, got),
            (Request::Count(settings), Answer::Counted(count)) => {
                self.counts.insert(settings.id, *count);
                None
            }
            _ => None,
        };
        if let (Request::Put(Put { w: Some(w), .. }), Answer::Put(outcome), Purpose::Key(_)) =
            (&call.what, &answer, &call.purpose)
        {
            world.check_commits(monitor, call.id, outcome.preference_list.len().min((*w).into()));
        }
        let (purpose, begun_us) = (std::mem::replace(&mut call.purpose, Purpose::Outcome), call.begun_us?);
        if call.is_round() {
            let tick = if let Answer::Put(outcome) = &answer {
                Some(outcome.dot.tick)
            } else {
                None
            };
            monitor.round_answered(now_us, call.id, tick);
            monitor.coverage.note(if tick.is_some() {
                Situation::RoundsWon
            } else {
                Situation::ConditionsUnmet
            });
            monitor
                .coverage
                .add(Situation::UnknownsSettled, call.may_have_changed.into());
            if self.phase == Phase::Racing && matches!(purpose, Purpose::Key(_)) && self.rng.per_mille(30) {
                // Long after its answer, the call must still get the same one.
                self.put_aside.insert(
                    0,
                    Call {
                        may_have_changed: true,
                        ..call
                    },
                );
            }
        }
        let next = match purpose {
            Purpose::Key(task) => {
                self.keys.answered(&task, &answer, (begun_us, now_us), monitor);
                None
            }
            // Now and then the node that runs a deletion dies between two of its steps.
            Purpose::Bucket(task) => self
                .buckets
                .answered(task, answer, now_us, monitor)
                .filter(|_| self.rng.per_mille(950)),
            Purpose::Chunk(write) => Some(*write),
            Purpose::ReadBack(read) => {
                read.check(&answer, world, monitor);
                None
            }
            Purpose::Outcome => None,
        };
        let next = next.or_else(|| read_back.map(|read| (read.request(), Purpose::ReadBack(Box::new(read)))));
        next.map(|next| self.call(next))
    }

    /// Returns the call if the client repeats it now.
    fn failed(&mut self, mut call: Call, may_have_changed: bool, now_us: u64, monitor: &mut Monitor) -> Option<Call> {
        call.may_have_changed |= may_have_changed;
        if let (Request::Put(put), Purpose::Key(_) | Purpose::Outcome) = (&mut call.what, &call.purpose) {
            // A retry is content with the bucket's W, because a home may stay away for long.
            put.w = None;
        }
        // Only a round leaves a receipt. A plain write that was replaced, and left siblings, stays unknown (rule D7).
        let may_stay_unknown = self.phase == Phase::Settling && call.is_plain_write() && call.may_have_changed;
        let must_succeed = match call.purpose {
            // The bucket may have been deleted meanwhile.
            Purpose::Bucket(_) | Purpose::Chunk(_) => false,
            // Until the races end, the object may be replaced and its chunk collected.
            Purpose::ReadBack(_) => self.phase == Phase::Probing,
            Purpose::Key(_) | Purpose::Outcome => self.phase != Phase::Racing && !may_stay_unknown,
        };
        if must_succeed || self.rng.per_mille(600) {
            return Some(call);
        }
        if call.is_round() && !call.may_have_changed {
            monitor.round_answered(now_us, call.id, None);
        } else if call.is_round() && !matches!(call.purpose, Purpose::Bucket(_)) {
            self.put_aside.push(call);
        }
        None
    }
}

impl Clients for RacingClients {
    fn begin(&mut self, world: &mut World) {
        let create = |(name, settings)| (self.buckets.creation(name, settings), Purpose::Outcome);
        self.enter(Phase::Preparing, self.keys.buckets().map(create).into(), world);
    }

    fn begin_all(&mut self, world: &mut World) {
        self.enter(Phase::Racing, Vec::new(), world);
    }

    fn is_working(&self) -> bool {
        self.phase != Phase::Preparing || self.has_probed()
    }

    /// Settling an unknown outcome may have to wait until a lost disk is refilled.
    fn is_idle(&self) -> bool {
        self.phase == Phase::Settling || self.has_probed()
    }

    fn has_probed(&self) -> bool {
        self.put_aside.is_empty() && self.calls.iter().all(Option::is_none)
    }

    fn finish(&mut self) {
        self.phase = Phase::Settling;
    }

    fn probe_writes(&mut self, world: &mut World) {
        let probes = self.keys.write_probes();
        self.enter(Phase::Probing, probes, world);
    }

    fn probe_reads(&mut self, world: &mut World) {
        self.enter(Phase::Probing, self.keys.read_probes(), world);
    }

    fn awaits(&self, token: ClientToken) -> bool {
        self.calls.iter().flatten().any(|call| call.token == Some(token))
    }

    fn on(&mut self, event: ClientEvent, world: &mut World, monitor: &mut Monitor) {
        // Without an answer: whether the attempt may have changed something.
        let (token, result) = match event {
            ClientEvent::Wake(client) => return self.send(client.0, world, monitor),
            ClientEvent::Disconnected(token, how) => (token, Err(how == Disconnect::Broken)),
            ClientEvent::Timeout(token) => (token, Err(true)),
            ClientEvent::Answer(token, answer) => (
                token,
                match *answer {
                    Answer::WriteFailed(error) if !matches!(error.fault, WriteFault::Unmet(_)) => {
                        Err(error.state == StateChange::Unknown)
                    }
                    Answer::ReadFailed(_) => Err(false),
                    answer => Ok(answer),
                },
            ),
        };
        let mut clients = self.calls.iter_mut().enumerate();
        let Some((client, mut call)) =
            clients.find_map(|(client, call)| Some((client, call.take_if(|call| call.token == Some(token))?)))
        else {
            return;
        };
        call.token = None;
        self.calls[client] = match result {
            Ok(answer) => self.answered(call, answer, world, monitor),
            Err(may_have_changed) => self.failed(call, may_have_changed, world.now_us, monitor),
        };
        let rests = self.calls[client].is_none() && self.phase == Phase::Racing && self.rng.per_mille(600);
        let pause_us = if rests {
            self.beat_us - world.now_us % self.beat_us
        } else {
            0
        };
        world.wake(ClientIx(client), pause_us + self.rng.spread(10, 100_000));
    }

    fn counts(&self) -> &BTreeMap<BucketId, ObjectCount> {
        &self.counts
    }

    fn check_disks(&self, world: &mut World, monitor: &mut Monitor) -> BTreeMap<BucketId, ObjectCount> {
        self.keys.check(monitor, world.now_us);
        self.buckets.check(world, monitor);
        converged::check_rounds_finished(world, monitor);
        for of in &world.members {
            if let Process::Up(node) = &of.process {
                monitor.coverage.add(Situation::RoundsOutbid, node.rounds().outbid);
            }
        }
        let mut counts = BTreeMap::new();
        for (settings, name) in self.keys.all() {
            let place = Place::of(&settings, name, world.layout.partition_bits());
            let homes: Vec<_> = world.layout.homes(place.partition, settings.copies()).collect();
            let record = converged::agreed_record(world, monitor, &place, &homes).unwrap_or_default();
            *counts.entry(settings.id).or_default() += converged::count_of(&record);
            for sibling in record.siblings() {
                if let (BodyForm::Manifest { .. }, Ok(value)) = (&sibling.content.body, sibling.content.etag.parse()) {
                    converged::check_chunks(world, monitor, &place, &settings, &manifest_of(&settings, value));
                }
            }
        }
        counts
    }
}

impl Call {
    const fn is_plain_write(&self) -> bool {
        matches!(&self.what, Request::Put(put) if !put.needs_round())
    }

    const fn is_round(&self) -> bool {
        matches!(&self.what, Request::Put(put) if put.needs_round())
    }
}

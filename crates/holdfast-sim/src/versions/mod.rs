//! The clients of a run with versions. They share what they have seen of a few keys, and race to put,
//! delete, remove, amend, lock and expire them while the buckets' versioning changes.
//!
//! Each client sends one call at a time, through any node, and repeats a write under the same request
//! id. Machines, faults and phases are those of [`crate::run`].

mod buckets;
mod call;
mod closings;
mod reads;
mod writes;

use std::collections::BTreeMap;
use std::ops::Range;

use buckets::{Buckets, KEYS};
use call::{AfterLook, Call, Task};
use closings::rival_abort;
use holdfast_core::types::ids::{BucketId, RequestId};
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::request::{Answer, ClientRequest, ObjectCount, Request, StateChange, WriteFault};

use crate::checkers::chunks::uploads::Closings;
use crate::checkers::responsive;
use crate::checkers::versions::disks;
use crate::checkers::versions::writes::{check_refused, check_repetition};
use crate::clients::Clients;
use crate::coverage::Situation;
use crate::factors::Feature;
use crate::monitor::Monitor;
use crate::plan::SeedPlan;
use crate::promise::Promise;
use crate::read_back::ReadBack;
use crate::rng::{Rng, Stream};
use crate::trace_text;
use crate::truth::versions::Fate;
use crate::world::{ClientEvent, ClientIx, Disconnect, World};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Preparing,
    Working,
    /// Clients finish their calls and begin none.
    Finishing,
    /// Every request must succeed at the first attempt.
    Probing,
}

pub(crate) struct VersionClients {
    /// The numbers of these clients in the world.
    numbers: Range<usize>,
    calls: Vec<Option<Call>>,
    /// The puts that clients repeat after their present call, through the same node, because the answer was lost.
    postponed: BTreeMap<usize, Call>,
    /// Calls that the next free client sends.
    planned: Vec<Call>,
    phase: Phase,
    rng: Rng,
    /// Clients begin their calls at multiples of this time, so that the calls race.
    beat_us: u64,
    has_uploads: bool,
    closings: Closings,
    buckets: Buckets,
    counts: BTreeMap<BucketId, ObjectCount>,
}

impl VersionClients {
    pub(crate) fn new(plan: &SeedPlan, numbers: Range<usize>, planted: Option<Planted>) -> Self {
        let mut rng = Rng::numbered(plan.seed, Stream::Workload, 2);
        let buckets = Buckets::new(plan, planted, &mut rng);
        Self {
            calls: (0..numbers.end).map(|_| None).collect(),
            numbers,
            postponed: BTreeMap::new(),
            has_uploads: plan.uses(Feature::Uploads),
            closings: Closings::default(),
            planned: buckets.creations(),
            phase: Phase::Preparing,
            beat_us: rng.spread(400_000, 1_500_000),
            buckets,
            counts: BTreeMap::new(),
            rng,
        }
    }

    fn probe(&mut self, probes: Vec<Call>, world: &mut World) {
        (self.phase, self.planned) = (Phase::Probing, probes);
        self.numbers
            .clone()
            .for_each(|client| world.wake(ClientIx(client), 1_000));
    }

    fn next_call(&mut self, world: &World) -> Option<Call> {
        if self.phase == Phase::Preparing && self.has_probed() {
            self.phase = Phase::Working;
        }
        if self.phase != Phase::Working {
            return self.planned.pop();
        }
        let (rng, at) = (&mut self.rng, &self.buckets);
        let bucket = at.draw(rng);
        let changes = if at.all[bucket].awaits_locking() { 200 } else { 6 };
        Some(match rng.weighted(&[62, 24, 8, changes]) {
            0 => writes::draw(rng, &at.all[bucket], world, self.has_uploads),
            1 if !at.all[bucket].is_doomed || rng.per_mille(400) => reads::draw_get(rng, &at.all[bucket]),
            2 => reads::draw_listing(rng, &at.all[bucket]),
            _ => at.draw_change(rng, bucket),
        })
    }

    fn send(&mut self, client: usize, world: &mut World, monitor: &mut Monitor) {
        let mut entrance = None;
        if self.calls[client].is_none() {
            let postponed = self.postponed.remove(&client);
            entrance = postponed.as_ref().and_then(|call| call.entrance);
            self.calls[client] = postponed.or_else(|| self.next_call(world));
        }
        let Some(call) = self.calls[client].as_mut().filter(|call| call.token.is_none()) else {
            return;
        };
        let id = *call.id.get_or_insert_with(|| RequestId(self.rng.next_u128()));
        if call.attempts == 0 {
            monitor.coverage.note(Situation::Operations);
            call.begin(id, world.now_us, monitor);
        } else {
            monitor.coverage.note(Situation::Retries);
        }
        call.attempts += 1;
        let gateway = world.gateway_number().filter(|_| self.rng.per_mille(300));
        let entrance = entrance.filter(|member| world.entrances().contains(member)).or(gateway);
        let member = entrance.unwrap_or_else(|| *self.rng.pick(&world.entrances()));
        call.entrance = Some(member);
        let request = ClientRequest {
            request: id,
            deadline_ms: 5_000,
            what: call.what.clone(),
        };
        monitor.trace.mix([world.now_us, 5, client as u64, member as u64]);
        monitor.trace.line(world.now_us, || {
            format!(
                "c{client} asks n{member} in {} {}",
                self.buckets.all[call.bucket].name(),
                trace_text::request(&request)
            )
        });
        // An impatient client repeats its call while the first attempt is still running.
        let is_impatient = self.phase == Phase::Working && !world.is_calm() && self.rng.per_mille(80);
        let patience_us = if is_impatient {
            self.rng.spread(1_000, 2_000_000)
        } else {
            6_000_000
        };
        call.token = Some(world.submit(member, request, None, patience_us));
        if let Some(abort) = rival_abort(call).filter(|_| self.phase == Phase::Working && self.rng.per_mille(600))
            && let Some(rival) = self.numbers.clone().find(|other| self.calls[*other].is_none())
        {
            self.calls[rival] = Some(abort);
            world.wake(ClientIx(rival), self.rng.spread(10, 20_000));
        }
    }

    /// Returns the client's next call, if the answer leads to one.
    fn answered(&mut self, call: Call, answer: Answer, world: &World, monitor: &mut Monitor) -> Option<Call> {
        let (now_us, rng) = (world.now_us, &mut self.rng);
        let bucket = &mut self.buckets.all[call.bucket];
        self.closings.check_answer(monitor, now_us, &call.what, &answer);
        match (&call.task, answer) {
            (Task::Write(_), answer) => writes::answered(call, &answer, bucket, now_us, monitor),
            (Task::Repeat, answer) => {
                check_repetition(&answer, now_us, monitor);
                None
            }
            (Task::Get, Answer::Got(got)) => {
                let Request::Get(get) = &call.what else { return None };
                let read_back = ReadBack::of(get.settings, &got)
                    .map(|read| Call::new(call.bucket, read.request(), Task::ReadBack(Box::new(read))));
                if bucket.is_doomed {
                    monitor.decline(Promise::VersionsKept, "clients are deleting the bucket");
                    return read_back;
                }
                reads::got(&call, &got, bucket, now_us, monitor);
                let expiry = writes::after_get(rng, &call, &got, bucket, now_us);
                expiry.filter(|_| self.phase == Phase::Working).or(read_back)
            }
            (Task::ReadBack(read), answer) => {
                read.check(&answer, world, monitor);
                None
            }
            (Task::List(_), Answer::Page(page)) => reads::listed(call, page, bucket, now_us, monitor),
            (Task::Count, Answer::Counted(count)) => {
                self.counts.insert(bucket.settings().id, count);
                None
            }
            (_, answer) => self.buckets.answered(rng, call, answer, now_us, monitor),
        }
    }

    /// Returns the call if the client repeats it.
    fn failed(&mut self, call: Call, answer: Option<&Answer>, now_us: u64, monitor: &mut Monitor) -> Option<Call> {
        let fault = match answer {
            Some(Answer::WriteFailed(error)) => Some(&error.fault),
            _ => None,
        };
        let is_stale = fault == Some(&WriteFault::SettingsChanged);
        let is_final = is_stale
            || matches!(
                fault,
                Some(
                    WriteFault::NoSuchUpload
                        | WriteFault::CommitDeadlinePassed
                        | WriteFault::RequestIdReused
                        | WriteFault::BucketDeleted
                )
            );
        if self.phase == Phase::Probing && !is_stale {
            responsive::report_failed_probe(monitor, now_us, &format!("{:?}", call.what), answer);
            return None;
        }
        let may_have_changed = call.may_have_changed;
        let repeats = self.phase == Phase::Preparing || !is_final && call.attempts < 5 && self.rng.per_mille(700);
        if let Some(write) = call.write(monitor) {
            write.is_abandoned = may_have_changed;
            if !repeats && !may_have_changed {
                write.fate = Fate::Refused;
                if let Some((key, at)) = call.entry() {
                    check_refused(monitor, now_us, (key, *at), answer);
                }
            }
        }
        if is_stale && !repeats {
            monitor.coverage.note(Situation::SettingsRefused);
            let (bucket, commits_again) = (call.bucket, !may_have_changed && call.write(monitor).is_some());
            let then = if commits_again {
                AfterLook::Commit(Box::new(call))
            } else {
                AfterLook::Nothing
            };
            return Some(self.buckets.look(bucket, then));
        }
        repeats.then_some(call)
    }
}

impl Clients for VersionClients {
    fn begin(&mut self, world: &mut World) {
        world.wake(ClientIx(self.numbers.start), 400_000);
    }

    fn begin_all(&mut self, world: &mut World) {
        self.numbers
            .clone()
            .skip(1)
            .for_each(|client| world.wake(ClientIx(client), 1_000));
    }

    fn is_working(&self) -> bool {
        self.phase == Phase::Working
    }

    fn is_idle(&self) -> bool {
        self.calls.iter().all(Option::is_none) && self.postponed.is_empty()
    }

    fn has_probed(&self) -> bool {
        self.planned.is_empty() && self.is_idle()
    }

    fn finish(&mut self) {
        self.phase = Phase::Finishing;
    }

    fn probe_writes(&mut self, world: &mut World) {
        let probes = self
            .buckets
            .lasting()
            .map(|bucket| writes::probe(&mut self.rng, bucket))
            .collect();
        self.probe(probes, world);
    }

    fn probe_reads(&mut self, world: &mut World) {
        let probes = self
            .buckets
            .lasting()
            .flat_map(|bucket| reads::probes(&mut self.rng, bucket))
            .collect();
        self.probe(probes, world);
    }

    fn awaits(&self, token: ClientToken) -> bool {
        self.calls.iter().flatten().any(|call| call.token == Some(token))
    }

    fn on(&mut self, event: ClientEvent, world: &mut World, monitor: &mut Monitor) {
        let (token, answer, may_have_changed) = match event {
            ClientEvent::Wake(client) => return self.send(client.0, world, monitor),
            ClientEvent::Disconnected(token, how) => (token, None, how == Disconnect::Broken),
            ClientEvent::Timeout(token) => (token, None, true),
            ClientEvent::Answer(token, answer) => {
                let is_unknown = matches!(&*answer, Answer::WriteFailed(error) if error.state == StateChange::Unknown);
                (token, Some(*answer), is_unknown)
            }
        };
        let mut clients = self.calls.iter_mut().enumerate();
        let Some((client, mut call)) =
            clients.find_map(|(client, call)| Some((client, call.take_if(|call| call.token == Some(token))?)))
        else {
            return;
        };
        call.token = None;
        call.may_have_changed |= may_have_changed;
        let has_failed = |answer: &Answer| match answer {
            Answer::WriteFailed(error) => !matches!(error.fault, WriteFault::Unmet(_)),
            answer => matches!(answer, Answer::ReadFailed(_)),
        };
        let follow_up = writes::follow_up(&mut self.rng, &call).filter(|_| self.phase == Phase::Working);
        let may_postpone = self.phase == Phase::Working && !world.is_calm() && !self.postponed.contains_key(&client);
        let marker = (may_postpone && matches!(answer, Some(Answer::Put(_))))
            .then(|| writes::lose_answer(&mut self.rng, &mut call, monitor))
            .flatten();
        let next = match answer {
            _ if marker.is_some() => {
                self.postponed.insert(client, call);
                marker
            }
            Some(answer) if !has_failed(&answer) => self.answered(call, answer, world, monitor),
            answer => self.failed(call, answer.as_ref(), world.now_us, monitor),
        };
        self.calls[client] = next.or(follow_up);
        let rests = self.calls[client].is_none() && self.phase == Phase::Working && self.rng.per_mille(600);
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
        let keys = self
            .buckets
            .lasting()
            .flat_map(|bucket| KEYS.map(|name| (bucket.name(), bucket.settings(), bucket.key(name))));
        disks::check(keys, &self.buckets.deleted, world, monitor)
    }
}

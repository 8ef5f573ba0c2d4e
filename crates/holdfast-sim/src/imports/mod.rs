//! A run with imports. Two jobs copy four buckets from a source that keeps changing, clients use those buckets
//! meanwhile, and an operator finishes one import after the other.
//!
//! The jobs decide by `holdfast_core::import`, like the real one. Machines, faults and phases are those of
//! [`crate::run`]. A run with replication has other scripts on the same stage (`replication/`).

mod copy;
mod disks;
pub mod job;
mod replication;
mod requests;
pub mod script;
mod source;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use holdfast_core::registry::system_settings;
use holdfast_core::types::bucket::{Bucket, Versioning};
use holdfast_core::types::ids::BucketId;
use holdfast_core::types::import::ImportState;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::request::{Answer, ClientRequest, ObjectCount};

use crate::clients::{Clients, draw_bucket};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::plan::SeedPlan;
use crate::rng::{Rng, Stream};
use crate::trace_text;
use crate::world::{ClientEvent, ClientIx, World};
use replication::ReplicationScene;
use script::{Player, Scene, Script, Wait};

/// The operator, the source and two jobs come before the first client. With replication, the first two are a backup and
/// the delayed requests.
const FIRST_CLIENT: usize = 4;

pub(crate) struct ImportClients {
    scene: Rc<RefCell<Scene>>,
    /// `None`: the script has ended.
    scripts: Vec<Option<(Script, Awaited)>>,
    has_changes: bool,
    replicates: bool,
    counts: BTreeMap<BucketId, ObjectCount>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Awaited {
    Answer(ClientToken),
    TimeUs(u64),
}

impl ImportClients {
    pub(crate) fn new(plan: &SeedPlan, planted: Option<Planted>, replicates: bool) -> Self {
        let mut rng = Rng::new(plan.seed, Stream::Workload);
        let draw = if replicates {
            replication::draw_buckets
        } else {
            draw_buckets
        };
        let buckets = draw(plan, &mut rng);
        let mut scene = Scene::new(rng, planted, system_settings(plan.members), buckets);
        (scene.commit_ms, scene.replication) = (plan.plain_commit_ms(), ReplicationScene::new(plan));
        Self {
            scene: Rc::new(RefCell::new(scene)),
            scripts: (0..plan.clients).map(|_| None).collect(),
            has_changes: plan.changes.is_some(),
            replicates,
            counts: BTreeMap::new(),
        }
    }

    fn start(&mut self, client: usize, world: &mut World, after_us: u64, steps: impl AsyncFnOnce(&Player) + 'static) {
        self.scripts[client] = Some((
            Script::new(&self.scene, steps),
            Awaited::TimeUs(world.now_us + after_us),
        ));
        world.wake(ClientIx(client), after_us);
    }

    /// Resumes a script until it waits again. During that call, it can use the monitor's record of what really happened.
    fn resume(
        &self,
        script: &mut Script,
        answer: Option<Answer>,
        world: &World,
        monitor: &mut Monitor,
    ) -> Option<Wait> {
        {
            let mut scene = self.scene.borrow_mut();
            let is_settled = world.are_all_sound() && (!self.has_changes || world.have_changes_ended());
            (scene.now_us, scene.settled) = (world.now_us, is_settled.then(|| world.layout.stamp()));
            scene.truth = monitor.imports.take().unwrap_or_default();
        }
        let wait = script.resume(answer);
        let mut scene = self.scene.borrow_mut();
        monitor.imports = Some(std::mem::take(&mut scene.truth));
        scene
            .situations
            .drain(..)
            .for_each(|situation| monitor.coverage.note(situation));
        for (promise, what) in scene.findings.drain(..) {
            monitor.violated(world.now_us, promise, what);
        }
        wait
    }

    fn submit(&self, client: usize, request: ClientRequest, world: &mut World, monitor: &mut Monitor) -> ClientToken {
        let rng = &mut self.scene.borrow_mut().rng;
        let gateway = world.gateway_number().filter(|_| rng.per_mille(300));
        let member = gateway.unwrap_or_else(|| *rng.pick(&world.entrances()));
        monitor.coverage.note(Situation::Operations);
        monitor.trace.mix([world.now_us, 5, client as u64, member as u64]);
        monitor.trace.line(world.now_us, || {
            format!("c{client} asks n{member} {}", trace_text::request(&request))
        });
        world.submit(member, request, None, 6_000_000)
    }
}

fn draw_buckets(plan: &SeedPlan, rng: &mut Rng) -> Vec<Bucket> {
    let kinds = [
        ("plain", Versioning::Off),
        ("versioned", Versioning::Enabled),
        ("suspended", Versioning::Suspended),
        ("locked", Versioning::Locked),
    ];
    let bucket = |(name, versioning)| {
        let mut bucket = draw_bucket(rng, name, plan.n_with_locks(), true);
        (bucket.settings.versioning, bucket.settings.import) = (versioning, ImportState::Running);
        bucket
    };
    kinds.into_iter().map(bucket).collect()
}

/// Finishes the imports in a random order, some while faults strike and some afterwards.
async fn finish_all(player: &Player) {
    let mut left: Vec<usize> = (0..player.with(|scene| scene.buckets.len())).collect();
    player.pause(30_000_000, 60_000_000).await;
    while !left.is_empty() {
        let at = player.draw(|rng| rng.below(left.len() as u64));
        job::finish(player, left.swap_remove(at as usize)).await;
        player.pause(1_000_000, 15_000_000).await;
    }
}

impl Clients for ImportClients {
    fn begin(&mut self, world: &mut World) {
        self.start(0, world, 400_000, async |player| {
            for bucket in 0..player.with(|scene| scene.buckets.len()) {
                job::create(player, bucket).await;
            }
        });
    }

    fn begin_all(&mut self, world: &mut World) {
        if self.replicates {
            self.start(0, world, 1_000, replication::origin::keep_backing_up);
            self.start(1, world, 500, replication::replica::keep_delivering);
            (2..FIRST_CLIENT).for_each(|client| self.start(client, world, 1_000, replication::job::keep_sending));
            let clients = FIRST_CLIENT..self.scripts.len();
            return clients.for_each(|client| self.start(client, world, 1_000, replication::origin::keep_writing));
        }
        self.start(0, world, 1_000, finish_all);
        self.start(1, world, 500, source::keep_changing);
        (2..FIRST_CLIENT).for_each(|client| self.start(client, world, 1_000, job::keep_copying));
        (FIRST_CLIENT..self.scripts.len()).for_each(|client| self.start(client, world, 1_000, requests::keep_asking));
    }

    fn is_working(&self) -> bool {
        self.scripts[0].is_none()
    }

    /// The imports may go on.
    fn is_idle(&self) -> bool {
        self.scripts[FIRST_CLIENT..].iter().all(Option::is_none)
    }

    fn has_probed(&self) -> bool {
        self.is_idle()
    }

    fn finish(&mut self) {
        self.scene.borrow_mut().has_clients = false;
    }

    fn probe_writes(&mut self, world: &mut World) {
        self.start(FIRST_CLIENT, world, 1_000, requests::probe_writes);
    }

    fn probe_reads(&mut self, world: &mut World) {
        if self.replicates {
            return self.start(FIRST_CLIENT, world, 1_000, replication::job::last_passes);
        }
        self.start(FIRST_CLIENT, world, 1_000, requests::probe_reads);
    }

    fn on(&mut self, event: ClientEvent, world: &mut World, monitor: &mut Monitor) {
        let (awaited, answer, woken) = match event {
            ClientEvent::Wake(client) => (Awaited::TimeUs(world.now_us), None, Some(client.0)),
            ClientEvent::Disconnected(token, _) | ClientEvent::Timeout(token) => (Awaited::Answer(token), None, None),
            ClientEvent::Answer(token, answer) => (Awaited::Answer(token), Some(*answer), None),
        };
        let mut scripts = self
            .scripts
            .iter_mut()
            .enumerate()
            .filter(|(client, _)| woken.is_none_or(|woken| woken == *client));
        let Some((client, (mut script, _))) =
            scripts.find_map(|(client, script)| Some((client, script.take_if(|(_, own)| *own == awaited)?)))
        else {
            return;
        };
        let awaited = match self.resume(&mut script, answer, world, monitor) {
            None => return self.counts.clone_from(&self.scene.borrow().counts),
            Some(Wait::Pause(pause_us)) => {
                world.wake(ClientIx(client), pause_us);
                Awaited::TimeUs(world.now_us + pause_us)
            }
            Some(Wait::Answer(request, what)) => {
                let request = ClientRequest {
                    request,
                    deadline_ms: 5_000,
                    what: *what,
                };
                Awaited::Answer(self.submit(client, request, world, monitor))
            }
        };
        self.scripts[client] = Some((script, awaited));
    }

    fn counts(&self) -> &BTreeMap<BucketId, ObjectCount> {
        &self.counts
    }

    fn check_disks(&self, world: &mut World, monitor: &mut Monitor) -> BTreeMap<BucketId, ObjectCount> {
        if self.replicates {
            replication::check_disks(&self.scene.borrow(), world, monitor);
            return BTreeMap::new();
        }
        disks::check(&self.scene.borrow(), world, monitor)
    }
}

//! Drives a site: steps its simulated world, and runs a real backend with its jobs on top of each core that is up.
//!
//! **Invariant**: a node's tasks run only while its core does. They are paused and killed together with it.

use std::sync::Arc;

use holdfast_core::registry::Registry;
use holdfast_node::cluster::{ClusterClient, ClusterClientConfig, RootKey};
use holdfast_node::runtime::{BODY_BYTES_MAX, GcSettings};
use holdfast_objects::backend::{Backend, BackendConfig};
use holdfast_objects::features;
use holdfast_objects::server::Operator;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::cluster::Cluster;
use super::plan::SiteOptions;
use super::server::{CoreHandle, SimulatedServer};
use crate::objects::{OPERATOR, ROOT_KEY_ID, ROOT_SECRET};
use crate::simulation::{EventSource, Simulation};
use crate::system;
use crate::tasks::Tasks;

/// The product must detect a forward clock jump of this size from its stored time, even if other hosts agree (rule J2).
const JUMP_MS: i64 = 73 * 3_600_000;

pub(super) struct SiteDriver {
    pub(super) sim: Simulation,
    pub(super) options: SiteOptions,
    pub(super) message_life_ms: u64,
    pub(super) cluster: Arc<Mutex<Cluster>>,
    pub(super) processes: Vec<Option<ServerProcess>>,
}

pub(super) struct ServerProcess {
    tasks: Tasks,
    core: Arc<CoreHandle>,
    registry: Arc<Registry>,
    paused_until_us: u64,
}

impl ServerProcess {
    fn due_us(&self) -> u64 {
        self.tasks.due_us().max(self.paused_until_us)
    }
}

impl EventSource for SiteDriver {
    fn due_us(&self) -> u64 {
        let processes = self.processes.iter().flatten().map(ServerProcess::due_us);
        processes.fold(self.cluster.lock().due_us(), u64::min)
    }

    fn step(&mut self) {
        let (shared, now_us) = (Arc::clone(&self.cluster), system::now_us());
        let mut cluster = shared.lock();
        if cluster.due_us() <= now_us {
            cluster.step();
        }
        if let Some(found) = cluster.monitor.violations.first() {
            let (promise, name) = (format!("{:?}", found.promise), self.options.name);
            self.sim.violation(&promise, format_args!("in {name}, {}", found.what));
        }
        for node in 0..self.processes.len() {
            // The lock is released around product code, which acquires it too, even in the destructors of its tasks.
            match (&mut self.processes[node], cluster.core(node)) {
                (None, None) => {}
                (None, Some(core)) => {
                    let registry = core.registry();
                    MutexGuard::unlocked(&mut cluster, || self.start(node, registry));
                }
                (Some(_), None) => MutexGuard::unlocked(&mut cluster, || self.end(node)),
                (Some(process), Some(core)) => {
                    let (registry, machine) = (core.registry(), &cluster.world.members[node]);
                    if !Arc::ptr_eq(&registry, &process.registry) {
                        *process.core.registry.lock() = Arc::clone(&registry);
                        process.registry = registry;
                        process.core.registry_changes.send_replace(());
                    }
                    process.paused_until_us = machine.paused_until_us;
                    let offset_ms = machine.clock.offset_ms;
                    if offset_ms > cluster.clock_lead_ms && offset_ms < JUMP_MS {
                        cluster.clock_lead_ms = offset_ms;
                    }
                    if process.due_us() <= now_us {
                        self.sim.mix(cluster.monitor.trace.hash());
                        let wall_ms = cluster.clock(node).wall_ms;
                        MutexGuard::unlocked(&mut cluster, || process.tasks.run(wall_ms));
                    }
                }
            }
        }
    }
}

impl SiteDriver {
    fn start(&mut self, node: usize, registry: Arc<Registry>) {
        self.sim.trace(format_args!("{} n{node} is up", self.options.name));
        system::set_wall_clock(self.cluster.lock().clock(node).wall_ms);
        let core = Arc::new(CoreHandle {
            cluster: Arc::clone(&self.cluster),
            node,
            planted: self.sim.options.planted,
            registry: Mutex::new(Arc::clone(&registry)),
            registry_changes: watch::Sender::new(()),
        });
        let (tasks, backend) = (Tasks::new(), Arc::new(self.backend_on(&core)));
        let mut cluster = self.cluster.lock();
        cluster.backends[node] = Some((tasks.handle().clone(), Arc::clone(&backend)));
        if let Some(outage) = cluster.outages_us[node].last_mut() {
            outage.end = system::now_us();
        }
        tasks.handle().spawn(async move {
            let _jobs = features::start_jobs(&backend);
            std::future::pending::<()>().await;
        });
        self.processes[node] = Some(ServerProcess {
            tasks,
            core,
            registry,
            paused_until_us: 0,
        });
    }

    fn backend_on(&self, core: &Arc<CoreHandle>) -> Backend {
        let name_hash = blake3::hash(self.options.name.as_bytes());
        let config = ClusterClientConfig {
            root: RootKey {
                id: ROOT_KEY_ID.to_owned(),
                secret: ROOT_SECRET.to_owned(),
            },
            context_key: name_hash.into(),
            body_bytes_max: BODY_BYTES_MAX,
            commit_within_ms: GcSettings::default().commit_within_ms,
        };
        let server = SimulatedServer {
            core: Arc::clone(core),
            client: ClusterClient::new(core.clone(), config),
            cluster_id: name_hash.to_hex()[..32].to_owned(),
            message_life_ms: self.message_life_ms,
            transport: self.options.transport.clone(),
        };
        OPERATOR.get_or_init(|| Operator::of_owner(&server.client));
        let config = BackendConfig {
            root_key_id: Some(ROOT_KEY_ID.to_owned()),
            lifecycle_day_ms: self.options.day_ms,
            ..BackendConfig::default()
        };
        features::new_backend(server, &config)
    }

    fn end(&mut self, node: usize) {
        self.sim.trace(format_args!("{} n{node} is down", self.options.name));
        let backend = self.cluster.lock().backends[node].take();
        self.cluster.lock().outages_us[node].push(system::now_us()..u64::MAX);
        drop((backend, self.processes[node].take()));
    }
}

//! The plain, racing and versioning clients of a seed, side by side in one world. Each group has buckets of its own.

use std::ops::Range;

use holdfast_core::types::planted::Planted;

use crate::checkers::converged;
use crate::clients::Clients;
use crate::monitor::Monitor;
use crate::plan::{ClientKind, SeedPlan};
use crate::rounds::RacingClients;
use crate::truth::chosen::ChosenSiblings;
use crate::truth::versions::VersionsTruth;
use crate::versions::VersionClients;
use crate::workload::Workload;
use crate::world::{ClientEvent, World};

/// Each group with the numbers of its clients.
pub(crate) struct Workloads(Vec<(Range<usize>, Box<dyn Clients>)>);

impl Workloads {
    /// Also gives the monitor the histories that these clients need.
    pub(crate) fn new(plan: &SeedPlan, planted: Option<Planted>, monitor: &mut Monitor) -> Self {
        let kinds = ClientKind::needed_for(plan.factors);
        monitor.versions = kinds.contains(&ClientKind::Versioning).then(VersionsTruth::default);
        monitor.chosen = (kinds != [ClientKind::Plain]).then(ChosenSiblings::default);
        let size = plan.clients / kinds.len();
        let groups = kinds.into_iter().enumerate().map(|(at, kind)| {
            let numbers = at * size..(at + 1) * size;
            let clients: Box<dyn Clients> = match kind {
                ClientKind::Plain => Box::new(Workload::new(plan, numbers.clone())),
                ClientKind::Racing => Box::new(RacingClients::new(plan, numbers.clone())),
                ClientKind::Versioning => Box::new(VersionClients::new(plan, numbers.clone(), planted)),
            };
            (numbers, clients)
        });
        Self(groups.collect())
    }

    pub(crate) fn each(&mut self, mut act: impl FnMut(&mut dyn Clients)) {
        self.0.iter_mut().for_each(|(_, clients)| act(clients.as_mut()));
    }

    pub(crate) fn all(&self, holds: impl Fn(&dyn Clients) -> bool) -> bool {
        self.0.iter().all(|(_, clients)| holds(clients.as_ref()))
    }

    pub(crate) fn on(&mut self, event: ClientEvent, world: &mut World, monitor: &mut Monitor) {
        let addressee = self.0.iter_mut().find(|(numbers, clients)| match &event {
            ClientEvent::Wake(client) => numbers.contains(&client.0),
            ClientEvent::Answer(token, _) | ClientEvent::Disconnected(token, _) | ClientEvent::Timeout(token) => {
                clients.awaits(*token)
            }
        });
        if let Some((_, clients)) = addressee {
            clients.on(event, world, monitor);
        }
    }

    /// Checks all disks of a silent cluster, and the counts that clients were told.
    pub(crate) fn check_disks(&self, world: &mut World, monitor: &mut Monitor) {
        for (_, clients) in &self.0 {
            let held = clients.check_disks(world, monitor);
            converged::check_counted(world, monitor, clients.counts(), &held);
        }
        converged::check_members(world, monitor);
    }
}

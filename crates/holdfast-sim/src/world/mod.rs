//! The simulated cluster: machines, links, and one clock of true time that orders all events.
//!
//! The world feeds the nodes and carries out their effects. It does not decide what clients do:
//! they get [`ClientEvent`]s. It does not decide what is right either: it shows every step to the
//! methods that `checkers` adds to it. Messages are passed as values; in some seeds they are encoded and decoded on the
//! way.

mod absence;
mod aimed_faults;
mod budget;
pub(crate) mod chunks;
mod clock;
mod codes;
mod damaged_files;
mod dead_disks;
pub(crate) mod disk;
pub(crate) mod disk_history;
mod effects;
mod event;
pub(crate) mod failing_disk;
mod faults;
pub(crate) mod findings;
mod gateway;
mod gossip;
mod hosts;
pub(crate) mod lifecycle;
mod loads;
pub(crate) mod losses;
mod lost_disk;
mod machine;
mod members;
mod network;
pub(crate) mod operator;
mod outage;
pub(crate) mod queue;
pub(crate) mod reach;
mod read_watch;
mod recovery;
mod rollback;
pub(crate) mod rot;
mod situations;
mod stretches;
mod wide_area;
mod witness;
pub(crate) mod worklists;

use std::collections::BTreeMap;
use std::sync::Arc;

use event::{Event, addressee};
use holdfast_core::gateway::GatewayInput;
use holdfast_core::layout::{Layout, LayoutStamp};
use holdfast_core::node::Input;
use holdfast_core::types::ids::{ChunkId, ClusterId, NodeId, Partition};
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::request::{Answer, ClientRequest};
use holdfast_store::LoadedRows;
use queue::EventQueue;

use crate::monitor::Monitor;
use crate::observation::Cause;
use crate::plan::SeedPlan;
use crate::promise::Promise;
use crate::rng::{Rng, Stream};
use crate::truth::WriteIx;
use crate::uplinks::Uplinks;

pub use chunks::PATIENT_DEADLINE_MS;
pub use disk::RecordingDisk;
pub use faults::ActiveFault;
pub use machine::{Process, SimulatedMachine};
pub use network::Network;

/// The number of a client in the run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ClientIx(pub usize);

#[derive(Clone, Debug)]
pub enum ClientEvent {
    /// The client wanted to be woken.
    Wake(ClientIx),
    Answer(ClientToken, Box<Answer>),
    /// The connection to the node failed.
    Disconnected(ClientToken, Disconnect),
    /// The client has waited long enough.
    Timeout(ClientToken),
}

/// How a connection failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Disconnect {
    /// Nothing was listening, so nothing has happened.
    Refused,
    /// The node ended, and may have begun the request.
    Broken,
}

/// Rare tasks that the world wakes nodes for. Usually it does not, because a run would never become
/// silent.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RareWork {
    sweeps: bool,
    /// Includes comparisons.
    scrubs: bool,
}

/// A request that waits for its reply.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InFlight {
    pub(crate) arrival_us: u64,
    pub(crate) deadline_ms: u32,
    pub(crate) member: usize,
    pub(crate) write: Option<(WriteIx, u8)>,
    pub(crate) chunk: Option<chunks::ChunkRequest>,
    /// The promise that it breaks if it fails.
    pub(crate) owed_by: Option<Promise>,
    pub(crate) changed: Option<losses::ChangedVersion>,
}

pub enum WorldStep {
    /// Something happened among nodes.
    Nodes,
    /// Something happened to a client.
    Client(ClientEvent),
    /// No event is left.
    Silent,
}

/// What the checkers remember from one step to the next. They are a layer above the world, so they supply the types.
pub(crate) trait Judged {
    type ReadEvidence: Default;
    type RuleEvidence;

    fn rule_evidence(members: usize) -> Self::RuleEvidence;
}

pub struct World {
    /// True time since the start.
    pub now_us: u64,
    pub members: Vec<SimulatedMachine>,
    /// The node ids of the members, by number.
    pub ids: Vec<NodeId>,
    /// The newest layout that was chosen.
    pub layout: Arc<Layout>,
    pub(crate) plan: SeedPlan,
    /// The chunks of the last removal, which every member gets.
    pub(crate) removed_last: Vec<(Partition, ChunkId)>,
    pub(crate) awaits_rare: RareWork,
    pub cluster: ClusterId,
    pub(crate) planted: Option<Planted>,
    rng: Rng,
    fault_rng: Rng,
    gossip_rng: Rng,
    change_rng: Rng,
    load_rng: Rng,
    code_rng: Rng,
    loss_rng: Rng,
    witness_rng: Rng,
    pub(crate) asked_changes: BTreeMap<ClientToken, operator::AskedChange>,
    /// The newest layout in which an operator was left without the outcome of a change.
    pub(crate) undecided_in: Option<LayoutStamp>,
    /// The newest layout whose successor a member may accept or have accepted, and until when.
    pub(crate) voting_until: Option<(LayoutStamp, u64)>,
    /// The spare that last received `DiskDuty::Replace` for the failed disk.
    pub(crate) swapped_in: Option<usize>,
    /// When the safety phase began.
    pub(crate) faults_from_us: Option<u64>,
    queue: EventQueue<Event>,
    /// Events of gossip. They do not count when the run waits for silence.
    gossip_queue: EventQueue<Event>,
    pub network: Network,
    pub(crate) uplinks: Option<Uplinks>,
    /// When the next [`Event::Uplinks`] is due.
    pub(crate) uplinks_at_us: Option<u64>,
    /// By process and peer, the gateway included.
    pub(crate) contacts: Vec<Vec<reach::Contact>>,
    pub(crate) reads: <Self as Judged>::ReadEvidence,
    pub(crate) rules: <Self as Judged>::RuleEvidence,
    /// The completions of disk operations that hang.
    pub(crate) hanging: Vec<Event>,
    stretches: stretches::Stretches,
    /// When the members of the last outage may catch up.
    backlog_ends_us: u64,
    pub(crate) missed_writes: Vec<outage::MissedWrites>,
    /// Until when no disk can read the pieces that it has.
    pub(crate) pieces_unreadable_until_us: u64,
    pub(crate) absence: absence::Absence,
    pub(crate) gateway: Option<gateway::SimulatedGateway>,
    pub(crate) in_flight: BTreeMap<ClientToken, InFlight>,
    /// When each client last wanted to be woken.
    pub(crate) wakes_us: Vec<u64>,
    pub(crate) next_token: u64,
    pub(crate) lost_answers: u64,
    pub(crate) uses_wire: bool,
    pub(crate) healed: bool,
    /// When the liveness phase began.
    pub(crate) healed_us: Option<u64>,
    pub(crate) faults_left: u64,
    /// A backup of the victim's disk, to be restored.
    pub(crate) old_copy: Option<lost_disk::DiskBackup>,
    /// Damage that strikes right after the victim's next sync.
    pub(crate) aimed_damage: Option<Box<damaged_files::PlannedDamage>>,
    /// Two disks that have died together, until the operator has replaced them.
    pub(crate) dead_disks: Option<[NodeId; 2]>,
    pub(crate) loss: Option<losses::Loss>,
    pub(crate) recovery: Option<recovery::Recovery>,
    /// Events processed, to notice a run that would never end.
    pub events: u64,
}

impl World {
    /// Machines that start at time 0.
    #[must_use]
    pub fn new(plan: &SeedPlan, layout: Arc<Layout>, planted: Option<Planted>) -> Self {
        let mut rng = Rng::new(plan.seed, Stream::World);
        let ids: Vec<NodeId> = (1..=plan.machines() as u64).map(NodeId).collect();
        let members = ids
            .iter()
            .map(|id| {
                let mut member = SimulatedMachine::new(*id, ids.len());
                member.first_layout = layout.role(*id).map(|_| layout.clone());
                member.clock.offset_ms = rng.around_zero(plan.clock_offset_ms);
                member.clock.drift_ppm = rng.around_zero(200);
                member.kernel = rng.next_u128().to_be_bytes();
                member
            })
            .collect();
        let uplinks = (plan.zones.wide_area)
            .map(|wide_area| Uplinks::new(wide_area, plan.sites()).limited_to(plan.zones.settings.uplink_bytes_per_s));
        let mut world = Self {
            now_us: 0,
            members,
            layout,
            cluster: ClusterId(rng.next_u128()),
            planted,
            fault_rng: Rng::new(plan.seed, Stream::Faults),
            gossip_rng: Rng::new(plan.seed, Stream::Gossip),
            load_rng: Rng::new(plan.seed, Stream::Loads),
            code_rng: Rng::new(plan.seed, Stream::Codes),
            change_rng: Rng::new(plan.seed, Stream::Changes),
            asked_changes: BTreeMap::new(),
            faults_from_us: None,
            queue: EventQueue::new(),
            gossip_queue: EventQueue::new(),
            network: Network::new(ids.len() + 1, plan.latency_us).between(uplinks.as_ref()),
            uplinks,
            uplinks_at_us: None,
            contacts: vec![vec![reach::Contact::default(); ids.len() + 1]; ids.len() + 1],
            reads: Default::default(),
            rules: Self::rule_evidence(ids.len()),
            hanging: Vec::new(),
            stretches: stretches::Stretches::new(plan.seed, &plan.stretched),
            backlog_ends_us: 0,
            missed_writes: Vec::new(),
            pieces_unreadable_until_us: 0,
            absence: absence::Absence::default(),
            gateway: None,
            in_flight: BTreeMap::new(),
            wakes_us: vec![0; plan.clients],
            next_token: 0,
            lost_answers: 0,
            uses_wire: rng.per_mille(250),
            healed: false,
            healed_us: None,
            faults_left: plan.fault_count,
            old_copy: None,
            aimed_damage: None,
            dead_disks: None,
            loss: None,
            recovery: None,
            undecided_in: None,
            voting_until: None,
            swapped_in: None,
            loss_rng: Rng::new(plan.seed, Stream::Losses),
            witness_rng: Rng::numbered(plan.seed, Stream::Witness, 1),
            events: 0,
            ids,
            plan: plan.clone(),
            removed_last: Vec::new(),
            awaits_rare: RareWork::default(),
            rng,
        };
        for member in 0..world.members.len() {
            let at = world.rng.below(200_000);
            world.queue.push(at, Event::Start { member });
        }
        world.update_expendable_hosts();
        world.plan_inspections();
        world.plan_gateway(plan);
        world
    }

    /// When the next event is due, apart from gossip. `None`: the cluster is silent.
    #[must_use]
    pub fn next_at_us(&self) -> Option<u64> {
        self.queue.next_at_us()
    }

    /// What members still wait for, for the message of a broken promise.
    #[must_use]
    pub fn awaited(&self) -> String {
        let of = |(at, member): (usize, &SimulatedMachine)| match &member.process {
            Process::Up(node) if node.next_layout_us().is_some() => Some(format!(
                ", n{at} is {:?} in epoch {} with {:?}",
                node.trust(),
                node.layout().epoch(),
                node.move_progress()
            )),
            Process::Up(node) if node.operations() > 0 => {
                let wake_us = node.next_operation_us().map(|at_us| member.clock.true_us_of(at_us));
                Some(format!(
                    ", n{at} has {} operations and wakes at {wake_us:?} us",
                    node.operations()
                ))
            }
            _ => None,
        };
        self.members.iter().enumerate().filter_map(of).collect()
    }

    #[must_use]
    pub fn plain_commit_ms(&self) -> u64 {
        self.plan.plain_commit_ms()
    }

    /// Whether changes of the members are the only disturbance now, so that no request may fail.
    #[must_use]
    pub fn is_calm(&self) -> bool {
        self.plan.is_calm()
            && !self.healed
            && self
                .faults_from_us
                .is_some_and(|from_us| from_us + members::CONNECTED_US <= self.now_us)
    }

    /// Whether the world wakes nodes for sweeps from now on.
    pub fn await_sweeps(&mut self, on: bool) {
        self.awaits_rare.sweeps = on;
        self.plan_timers();
    }

    /// Whether the world wakes nodes for scrubs and comparisons from now on.
    pub fn await_scrubs(&mut self, on: bool) {
        self.awaits_rare.scrubs = on;
        self.plan_timers();
    }

    fn plan_timers(&mut self) {
        for member in 0..self.members.len() {
            self.plan_timer(member);
        }
    }

    /// The requests that clients and operators have made so far.
    pub(crate) const fn request_count(&self) -> u64 {
        self.next_token
    }

    /// Plans a [`ClientEvent::Wake`].
    pub fn wake(&mut self, client: ClientIx, after_us: u64) {
        let at_us = self.after_pause_us(self.now_us + after_us);
        self.wakes_us[client.0] = at_us;
        self.queue.push(at_us, Event::Client(ClientEvent::Wake(client)));
    }

    /// Sends a client's request to a member. `write` names the write, and the number of synced
    /// copies that it needs. Without a reply, the client gets a timeout after `patience_us`.
    pub fn submit(
        &mut self,
        member: usize,
        request: ClientRequest,
        write: Option<(WriteIx, u8)>,
        patience_us: u64,
    ) -> ClientToken {
        self.next_token += 1;
        let token = ClientToken(self.next_token);
        let mut request = Box::new(request);
        let patience_us = patience_us + self.extend_deadline(&mut request);
        let arrival_us = self.now_us + self.rng.between(50, 500);
        self.in_flight.insert(
            token,
            InFlight {
                arrival_us,
                deadline_ms: request.deadline_ms,
                member,
                write,
                chunk: None,
                owed_by: self.promise_of_service(&request.what),
                changed: losses::ChangedVersion::of(&request.what, self.layout.partition_bits()),
            },
        );
        self.queue.push(arrival_us, Event::Arrive { member, token, request });
        self.queue
            .push(self.now_us + patience_us, Event::Client(ClientEvent::Timeout(token)));
        token
    }

    /// Processes the next event.
    pub fn step(&mut self, monitor: &mut Monitor) -> WorldStep {
        let next_us = self.queue.next_at_us();
        let gossips = self
            .gossip_queue
            .next_at_us()
            .is_some_and(|at_us| next_us.is_none_or(|next_us| at_us < next_us));
        let queue = if gossips {
            &mut self.gossip_queue
        } else {
            &mut self.queue
        };
        let Some((at_us, event)) = queue.pop() else {
            return WorldStep::Silent;
        };
        self.now_us = at_us;
        self.events += 1;
        if let Some(member) = addressee(&event)
            && let Some(of) = self.members.get(member)
            && of.is_paused(self.now_us)
            && !of.is_down()
        {
            queue.push(of.paused_until_us, event);
            return WorldStep::Nodes;
        }
        match event {
            _ if self.is_hanging(&event) => self.hanging.push(event),
            // Each rush would otherwise add to the load for good.
            Event::Client(ClientEvent::Wake(client)) if self.wakes_us[client.0] != at_us => {}
            Event::Rush(client) => return WorldStep::Client(ClientEvent::Wake(client)),
            Event::Client(event) => return WorldStep::Client(event),
            Event::Deliver {
                from,
                to,
                to_incarnation,
                envelope,
            } => {
                self.deliver(monitor, from, to, to_incarnation, *envelope);
            }
            Event::Timer {
                member,
                planned_us,
                incarnation,
            } => self.timer(monitor, member, planned_us, incarnation),
            Event::Datagram { from, to, bytes } => self.deliver_datagram(monitor, from, to, bytes),
            Event::GossipTimer {
                member,
                planned_us,
                incarnation,
            } => self.gossip_timer(monitor, member, planned_us, incarnation),
            Event::Uplinks => self.advance_uplinks(monitor),
            Event::Inspect => self.inspect(monitor),
            Event::GatewayTimer {
                planned_us,
                incarnation,
            } => self.gateway_timer(monitor, planned_us, incarnation),
            Event::GatewayDies => self.gateway_dies(monitor),
            Event::SyncDone {
                member,
                incarnation,
                seq,
            } => self.sync_done(monitor, member, incarnation, seq),
            Event::ChunkDone {
                member,
                incarnation,
                token,
            } => self.chunk_done(monitor, member, incarnation, token),
            Event::LoadDone(load) => self.load_done(monitor, *load),
            Event::Coded(job) => self.coding_done(monitor, &job),
            Event::Arrive { member, token, request } => self.arrive(monitor, member, token, *request),
            Event::Detect { from, to } => self.detect(monitor, from, to),
            Event::Start { member } if self.stays_off(member) => {}
            Event::Start { member } => self.start(monitor, member),
            Event::Leave => self.leave(monitor, None),
            Event::CutStandIn => self.cut_stand_in(monitor),
            Event::ReconnectStandIn { member } => self.cut_from_others(&[member], false),
            Event::BeginFault(member) => self.begin_fault(monitor, member),
            Event::DropConnections(member) => self.drop_connections(monitor, member),
            Event::Operate => self.operate(monitor),
            Event::DisturbHandover(member) => self.disturb_handover(monitor, member),
            Event::ChangeCode => self.change_code(monitor),
            Event::TendWitness => self.tend_witness(monitor),
            Event::Recover => self.recover(monitor),
            Event::ReadOldRecords(member, cursor) => self.read_old_records(monitor, member, &cursor),
            Event::VictimDies => self.doom_victim(monitor),
            Event::VictimReturns => self.victim_returns(monitor),
            Event::EndFault(fault) => self.end_fault(monitor, &fault),
            Event::DamageFiles(damage) => self.damage_files(monitor, damage),
            Event::AdvanceBackup => self.advance_backup(monitor),
            Event::MoveDataAside { member, incarnation } => self.move_data_aside(monitor, member, incarnation),
            Event::StartAgain { member, incarnation } => self.start_again(monitor, member, incarnation),
            Event::DiskTimesOut {
                member,
                incarnation,
                is_final,
            } => self.disk_times_out(monitor, member, incarnation, is_final),
            Event::PowerFails { member, incarnation } => self.power_fails(monitor, member, incarnation),
        }
        WorldStep::Nodes
    }

    fn arrive(&mut self, monitor: &mut Monitor, member: usize, token: ClientToken, request: ClientRequest) {
        self.note_chunk_request(monitor, token, &request);
        self.note_sloppy_request(token, &request);
        self.note_store_request(monitor, token, &request.what);
        self.rules.forwards[member].note_request(&request);
        if self.is_gateway(member) {
            self.rules.puts[self.members.len()].note_request(&request);
            self.feed_gateway(monitor, GatewayInput::Client(token, request));
        } else if self.members[member].is_up() {
            self.feed(monitor, member, Input::Client(token, request));
        } else {
            let at_us = self.now_us + self.rng.between(50, 500);
            self.queue.push(
                at_us,
                Event::Client(ClientEvent::Disconnected(token, Disconnect::Refused)),
            );
        }
    }

    /// Breaks the connections of clients to a process that has just ended.
    fn disconnect_clients(&mut self, member: usize) {
        let tokens: Vec<ClientToken> = self
            .in_flight
            .iter()
            .filter(|(_, at)| at.member == member)
            .map(|(token, _)| *token)
            .collect();
        for token in tokens {
            self.in_flight.remove(&token);
            let at_us = self.now_us + self.rng.between(50, 2_000);
            self.queue.push(
                at_us,
                Event::Client(ClientEvent::Disconnected(token, Disconnect::Broken)),
            );
        }
    }

    /// Gives a node an input and carries out its effects.
    pub fn feed(&mut self, monitor: &mut Monitor, member: usize, input: Input) {
        let Process::Up(node) = &self.members[member].process else {
            return;
        };
        let cause = Cause::of(&input, node);
        self.note_put_input(member, &input);
        self.note_replica_input(member, &input);
        self.feed_loaded(monitor, member, input, cause, LoadedRows::default(), None);
    }
}

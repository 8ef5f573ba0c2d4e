//! The task of the watch service. It collects what this node sees, sends it to nodes with watching
//! clients, and merges what other nodes send.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use holdfast_core::types::ids::NodeId;
use holdfast_node::clock::unix_ms;
use holdfast_objects::server::samples::{RequestSample, RequestSampleStream};
use holdfast_objects::server::{EventNotice, PreferenceLists};
use holdfast_s3::encoding::time::iso_date;
use serde_json::Value;
use tokio::time::{Interval, MissedTickBehavior};

use super::messages::{REQUESTS_MAX, WatchMessage, request};
use super::witness::changes_who_is_up;
use super::{SignOuts, WatchState, frame};
use crate::json::events::EventFormatter;
use crate::stats::requests::{RequestStats, request_stats};
use crate::stats::{StatsWindow, node_stats};

/// The interval at which batches of sampled requests are streamed to clients that watch the cluster.
const TICK: Duration = Duration::from_millis(250);
/// Ticks between two publications of this node's statistics.
const STATS_EVERY: u32 = 8;
/// After a client begins to watch the cluster, statistics are first sent at this timer tick. The cluster's state
/// follows one tick later, when other nodes have reported theirs.
const FIRST_STATS: u32 = 2;
const FIRST_VIEW: u32 = 3;
/// Timer ticks between two `Watching` messages, which subscribe to other nodes' statistics. A subscription lasts a
/// little more than twice this time.
const WATCHING_EVERY: u32 = 16;
const WATCHER_VALID_FOR: Duration = Duration::from_secs(10);
/// Most sampled requests streamed to watching clients per timer tick, for all nodes together.
const REQUESTS_PER_TICK: usize = 10;
/// Most events of this node sent per tick. Further ones are only counted.
const EVENTS_PER_TICK: usize = 20;

/// Runs the watch task until shutdown is requested.
pub(super) async fn run(state: Arc<WatchState>, sessions: Arc<dyn SignOuts>) {
    let node = state.backend.server.node();
    let mut datagrams = node.map_or_else(|| stream::pending().boxed(), |node| node.datagrams());
    let mut notices = state.backend.server.events();
    let mut signed_out = sessions.subscribe_sign_outs();
    let mut task = WatchTask::new(Arc::clone(&state), sessions);
    let mut tick: Option<(Interval, RequestSampleStream)> = None;
    state.send_report(None);
    state.send_datagram(None, &WatchMessage::ReportWanted.encode());
    loop {
        if task.is_wanted() {
            tick.get_or_insert_with(|| {
                task.wake();
                (interval(), state.backend.samples.stream())
            });
        } else if tick.take().is_some() {
            task.go_idle();
        }
        let active = async {
            match &mut tick {
                Some((interval, samples)) => tokio::select! {
                    _ = interval.tick() => Active::Tick,
                    Some(sample) = samples.next() => Active::RequestSample(sample),
                },
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            Some((from, message)) = datagrams.next() => task.receive(from, &message),
            happened = notices.next() => match happened {
                Some(happened) => task.happened(happened),
                None => break,
            },
            Ok(session) = signed_out.recv() => state.send_datagram(None, &WatchMessage::SignedOut(session).encode()),
            () = state.wake.notified() => {}
            active = active => match active {
                Active::Tick => task.tick(),
                Active::RequestSample(sample) => task.sample(&sample),
            },
        }
    }
    // Dropping the sender ends the streams of all clients.
    *state.frames() = None;
}

enum Active {
    Tick,
    RequestSample(RequestSample),
}

fn interval() -> Interval {
    let mut interval = tokio::time::interval(TICK);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

/// The state of the task that streams the cluster's events and statistics to watching clients.
struct WatchTask {
    state: Arc<WatchState>,
    sessions: Arc<dyn SignOuts>,
    node: NodeId,
    ring: Option<PreferenceLists>,
    /// Nodes with watching clients, and when each one's subscription expires.
    watchers: BTreeMap<NodeId, Instant>,
    ticks: u32,
    /// Sampled requests that this node answered (`own`), and those that other nodes reported (`others`).
    own: Vec<Value>,
    others: Vec<Value>,
    events: usize,
    /// The formatter that the cluster events of one timer tick share.
    formatter: Option<EventFormatter>,
    before: (Instant, RequestStats),
}

impl WatchTask {
    fn new(state: Arc<WatchState>, sessions: Arc<dyn SignOuts>) -> Self {
        let node = state.backend.server.view().node;
        Self {
            ring: state.backend.preference_lists(),
            state,
            sessions,
            node,
            watchers: BTreeMap::new(),
            ticks: 0,
            own: Vec::new(),
            others: Vec::new(),
            events: 0,
            formatter: None,
            before: (Instant::now(), request_stats()),
        }
    }

    fn is_wanted(&self) -> bool {
        !self.watchers.is_empty() || self.state.is_listened_to()
    }

    /// Starts to measure statistics, because a client is now watching.
    fn wake(&mut self) {
        self.before = (Instant::now(), request_stats());
    }

    /// Clears the tick count and the sampled requests, because no client watches the cluster any more.
    fn go_idle(&mut self) {
        self.ticks = 0;
        self.own.clear();
        self.others.clear();
    }

    fn receive(&mut self, from: NodeId, message: &[u8]) {
        match WatchMessage::decode(message) {
            Some(WatchMessage::Watching) => drop(self.watchers.insert(from, Instant::now() + WATCHER_VALID_FOR)),
            Some(WatchMessage::Stats(stats)) => {
                self.state.reports().stats.insert(from, (Instant::now(), stats));
            }
            Some(WatchMessage::Requests(requests)) => {
                let room = REQUESTS_PER_TICK.saturating_sub(self.others.len());
                self.others.extend(requests.into_iter().take(room));
            }
            Some(WatchMessage::Happened(event)) => self.state.publish(frame("happened", &event)),
            Some(WatchMessage::SignedOut(session)) => self.sessions.end(&session, unix_ms()),
            Some(WatchMessage::ReportWanted) => self.state.send_report(Some(from)),
            Some(WatchMessage::SizeWanted) => self.state.send_size(from),
            Some(WatchMessage::Report(report)) => self.state.receive_report(from, *report),
            Some(WatchMessage::IdleWanted) => self.state.send_idle_list(from),
            Some(WatchMessage::IdlePart(part)) => self.state.receive_idle_part(part),
            Some(WatchMessage::Failed(report)) => self.state.receive_failure(from, report),
            Some(WatchMessage::GiveUpRefill { accepts_empty_registry }) => {
                self.state.give_up_own_refill(accepts_empty_registry);
            }
            Some(WatchMessage::ApproveReturn(node)) => self.state.approve_return_here(node),
            Some(WatchMessage::LoadWanted) => self.state.measure_load_for(from),
            Some(WatchMessage::Load(part)) => self.state.receive_load(from, part),
            Some(WatchMessage::SaveWanted) => self.state.save_load_for(from),
            Some(WatchMessage::LoadSaved) => self.state.receive_load_saved(from),
            Some(WatchMessage::LoadUnsaved(load)) => self.state.receive_unsaved_load(load),
            None => {}
        }
    }

    fn happened(&mut self, notices: EventNotice) {
        if changes_who_is_up(&notices) {
            self.state.members_changed.notify_one();
        }
        if self.is_wanted() {
            self.events += 1;
            if self.events <= EVENTS_PER_TICK {
                let backend = &self.state.backend;
                let formatter = self.formatter.get_or_insert_with(|| EventFormatter::of(backend));
                let event = formatter.event_json(backend, &notices);
                self.publish_event(event);
            }
        }
        self.state.reports().history.keep(notices);
    }

    /// Sends an event to clients of this node and of others.
    fn publish_event(&self, event: Value) {
        self.state.publish(frame("happened", &event));
        if !self.watchers.is_empty() {
            self.send_datagram(&WatchMessage::Happened(event));
        }
    }

    fn sample(&mut self, sample: &RequestSample) {
        if self.own.len() < REQUESTS_PER_TICK
            && let Some(ring) = &self.ring
            && let Some(shown) = request(sample, self.node, ring)
        {
            self.own.push(shown);
        }
    }

    fn tick(&mut self) {
        let now = Instant::now();
        self.watchers.retain(|_, until| *until > now);
        let epoch = self.state.backend.server.node().map(|node| node.layout().epoch());
        if epoch != self.ring.as_ref().map(|ring| ring.epoch) {
            self.ring = self.state.backend.preference_lists();
        }
        self.publish_requests();
        if self.events > EVENTS_PER_TICK {
            let missed = EventNotice::Missed((self.events - EVENTS_PER_TICK) as u64);
            let mut missed = EventFormatter::of(&self.state.backend).event_json(&self.state.backend, &missed);
            missed["at"] = Value::from(iso_date(unix_ms()));
            self.publish_event(missed);
        }
        self.formatter = None;
        self.events = 0;
        let is_listened_to = self.state.is_listened_to();
        if is_listened_to && self.ticks.is_multiple_of(WATCHING_EVERY) {
            self.state.send_datagram(None, &WatchMessage::Watching.encode());
        }
        // Asks for reports one tick early, so that they arrive before the next view is sent.
        if is_listened_to && (self.ticks == 0 || self.ticks % STATS_EVERY == STATS_EVERY - 1) {
            self.state.ask_for_reports();
            let state = Arc::clone(&self.state);
            tokio::spawn(async move { state.read_for_report(&state.backend.server.view()).await });
        }
        let is_due = self.ticks.is_multiple_of(STATS_EVERY);
        if is_due || self.ticks == FIRST_STATS {
            self.publish_stats(now);
        }
        if is_listened_to && (is_due || self.ticks == FIRST_VIEW) {
            self.state.publish(frame("view", &self.state.view()));
        }
        self.ticks = self.ticks.wrapping_add(1);
    }

    fn publish_requests(&mut self) {
        if !self.watchers.is_empty() && self.has_turn_to_send_requests() {
            for few in self.own.chunks(REQUESTS_MAX) {
                self.send_datagram(&WatchMessage::Requests(few.to_vec()));
            }
        }
        let mut all = std::mem::take(&mut self.own);
        all.append(&mut self.others);
        if !all.is_empty() {
            all.truncate(REQUESTS_PER_TICK);
            self.state.publish(frame("requests", &Value::Array(all)));
        }
    }

    /// Whether this member sends its sampled requests in this timer tick. About [`REQUESTS_PER_TICK`] members do, as a
    /// watching client is shown no more.
    fn has_turn_to_send_requests(&self) -> bool {
        self.ring.as_ref().is_none_or(|ring| {
            let index = ring.members.partition_point(|member| *member < self.node);
            (index + self.ticks as usize).is_multiple_of(ring.members.len().div_ceil(REQUESTS_PER_TICK))
        })
    }

    fn publish_stats(&mut self, now: Instant) {
        let reading = request_stats();
        let (since, before) = std::mem::replace(&mut self.before, (now, reading.clone()));
        let view = self.state.backend.server.view();
        let window = StatsWindow {
            request_stats: &reading.since(&before),
            over: now.duration_since(since),
        };
        let peers = self.state.backend.server.node().map(|node| node.peers());
        let stats = node_stats(&view, &peers.unwrap_or_default(), &window, self.state.began.elapsed());
        let stats = serde_json::to_value(stats).unwrap_or_default();
        if !self.watchers.is_empty() {
            self.send_datagram(&WatchMessage::Stats(stats.clone()));
        }
        self.state.reports().stats.insert(self.node, (now, stats));
    }

    /// Sends a message to all nodes with watching clients.
    fn send_datagram(&self, message: &WatchMessage) {
        let message = message.encode();
        for watcher in self.watchers.keys() {
            self.state.send_datagram(Some(*watcher), &message);
        }
    }
}

//! The handover: moves this node's data to the homes of a new layout (rules H2, L5): first hints, and once the layout
//! is settled, rows and chunks. It repeats a *walk*, one scan of the disk, until nothing is left.
//!
//! Each page of rows is offered to its homes, which say what they lack, and are sent that. A page of chunks goes to
//! `bodies/piece_handover`, which has the homes fetch their pieces (rules E5, E8).
//!
//! `page.rs` reads the pages. `remains.rs` hands over what is left of damaged records.
//!
//! **Invariant**: a former home drops a row or chunk only when every present home has synced it. Where one home or two
//! members stay, the homes have also read it (rule U2).

mod page;
mod remains;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::bodies::handover::ChunkWalk;
use crate::bodies::piece_handover::PieceHandover;
use crate::layout_change::handover::page::place_of;
use crate::layout_change::handover::remains::{digest_of_remains, remains_of};
use crate::layout_change::{CHECK_MS, LayoutLayer, LayoutStep};
use crate::replica::layouts::HandoverStage;
use crate::replica::parts::Parts;
use crate::replica::rows::held::Held;
use crate::replica::rows::moved::{UNREADABLE, load_for_moved_row};
use crate::replica::serve::layout::ask_about_layout;
use crate::replica::step::Step;
use crate::types::fingerprint::Digest;
use crate::types::ids::NodeId;
use crate::types::invariant::DeletionCheck;
use crate::types::place::bucket_of_row;
use crate::types::planted::Planted;
use crate::types::storage::{ChunkWriteError, Space};
use crate::wire::layout_message::{LayoutReply, LayoutRequest};
use crate::wire::load::{KeyChange, KeyRows, Load};
use crate::wire::message::{ComparisonSubject, Message, OpId, RangeRows, Refusal};
use crate::wire::operation::{Operation, OperationEvent, Progress, RESEND_MS};
use crate::wire::request::WantedBodies;

/// What a handover scans, in this order. Acceptor states are dropped before their rows, because an acceptor state
/// without its row looks damaged.
const WALK: [(HandoverStage, ComparisonSubject); 9] = [
    (HandoverStage::Hints, ComparisonSubject::Rows(Space::Hints)),
    (HandoverStage::Hints, ComparisonSubject::Rows(Space::ChunkHints)),
    (HandoverStage::Rows, ComparisonSubject::Rows(Space::Proposals)),
    (HandoverStage::Rows, ComparisonSubject::Rows(Space::Registers)),
    (HandoverStage::Rows, ComparisonSubject::Rows(Space::Receipts)),
    (HandoverStage::Rows, ComparisonSubject::Rows(Space::Rows)),
    (HandoverStage::Rows, ComparisonSubject::Rows(Space::Uploads)),
    (HandoverStage::Rows, ComparisonSubject::Rows(Space::Parts)),
    (HandoverStage::Chunks, ComparisonSubject::Chunks),
];

/// How often a handover sends one request before it leaves that home's part of the page to the next scan.
const ATTEMPTS_MAX: u32 = 4;
/// A request is not resent for this long after its rows were last in transit, in milliseconds (rule Z1).
const AFTER_TRANSIT_MS: u64 = 5_000;
/// A handover counts as stalled after this many scans without progress.
const STALLED_WALKS_MAX: u32 = 4;

/// A row that this node moves after a layout change, and which of its homes already hold it.
struct Offer {
    key: Vec<u8>,
    digest: Digest,
    /// Each home, and whether it holds the offered row. `None` until the home has answered.
    homes: Vec<(NodeId, Option<bool>)>,
    /// For a record that is unreadable here: whether a home has a record of the key, even a damaged one.
    is_known_to_a_home: bool,
}

impl Offer {
    fn is_for(&self, node: NodeId) -> bool {
        self.homes.iter().any(|(home, _)| *home == node)
    }

    /// Whether this node may drop its own copy: the final check that all present homes hold the row.
    fn permits_drop(&self, step: &mut LayoutStep<'_>) -> bool {
        let layout = step.layout();
        let is_held = |(home, holds): &(NodeId, Option<bool>)| {
            *holds == Some(true) && *home != step.me() && layout.is_serving(*home)
        };
        let is_safe = !layout.is_joint() && !self.homes.is_empty() && self.homes.iter().all(is_held);
        step.permits_deletion(DeletionCheck::Handover, is_safe, || self.key.clone())
    }

    fn note(&mut self, node: NodeId, holds: bool) {
        self.homes
            .iter_mut()
            .filter(|(home, _)| *home == node)
            .for_each(|(_, known)| *known = Some(holds));
    }
}

/// Drops a row if this node is not its home by the present layout and registry. Returns whether the row is gone.
fn drop_row(step: &mut LayoutStep<'_>, space: Space, key: &[u8]) -> bool {
    let Some(is_home) = bucket_of_row(key).and_then(|(partition, id)| step.buckets().is_home(partition, id)) else {
        return false;
    };
    let is_former_home = !step.layout().is_joint() && !is_home;
    step.permits_deletion(DeletionCheck::Handover, is_former_home, || key.to_vec())
        && step.replica_mut().drop_moved(space, key).is_ok()
}

#[derive(Clone, Copy)]
enum PageTask {
    Offer(NodeId),
    PlanSends,
    /// Sending a new home a row that it lacks, given by its index in `offers`.
    Send(NodeId, usize),
    Drop,
}

/// The state of one scan of the disk during a handover.
#[derive(Default)]
struct Walk {
    /// The keyspace being handed over, as an index into [`WALK`], and its next key, or `None` once it is finished.
    at: usize,
    from: Option<Vec<u8>>,
    /// The handover's cursor over chunks, which has a position in each partition instead of one key.
    chunks: ChunkWalk,
    /// The number of rows and chunks that this disk scan could not move to their homes. If any, another scan follows.
    left: u64,
    chunks_seen: u64,
    /// The bytes of pieces that homes still lacked at the end of their page.
    unsent_bytes: u64,
    has_sent: bool,
    waits_for: Option<NodeId>,
    restarts: u64,
    begun_us: u64,
}

#[derive(Default)]
pub(super) struct HandoverOp {
    id: OpId,
    walk: Walk,
    /// The previous scan. `None` in the first scan, which only measures the chunks.
    before: Option<Walk>,
    stalled_walks: u32,
    /// The number of consecutive handover scans that have sent nothing.
    idle_walks: u32,
    /// How long the previous scan took, in microseconds.
    walk_before_us: u64,
    offers: Vec<Offer>,
    tasks: VecDeque<PageTask>,
    /// The handover of the present page of chunks, while it runs.
    chunks: Option<PieceHandover>,
    /// Whether the row that is being sent lacks a body, which is damaged on this disk.
    sends_remains: bool,
    attempts: u32,
}

impl HandoverOp {
    pub(super) fn spawn_if_needed(step: &mut LayoutStep<'_>) {
        if !step.work.is_handing_over && Self::is_due(step, step.layouts().handover()) {
            step.work.is_handing_over = true;
            step.begun.push(Box::new(Self::default()));
        }
    }

    fn is_due(step: &LayoutStep<'_>, stage: HandoverStage) -> bool {
        let layout = step.layout();
        let may_move =
            !layout.is_joint() || layout.sends_chunks_first() && layout.old_members().any(|node| node == step.me());
        stage == HandoverStage::Hints || stage != HandoverStage::Done && may_move
    }

    const fn what(&self) -> ComparisonSubject {
        WALK[self.walk.at].1
    }

    fn begin_walk(&mut self, step: &mut LayoutStep<'_>, begun_us: u64) -> Progress {
        let handover = step.layouts().handover();
        let Some(at) = WALK
            .iter()
            .position(|(stage, _)| *stage == handover && Self::is_due(step, *stage))
        else {
            return Self::finish(step);
        };
        self.walk = Walk {
            at,
            from: Some(Vec::new()),
            chunks: ChunkWalk::new(step.replica(), self.before.is_none()),
            restarts: step.layouts().handover_restarts(),
            begun_us,
            ..Walk::default()
        };
        self.id = step.new_op();
        Progress::Until(begun_us)
    }

    const fn finish(step: &mut LayoutStep<'_>) -> Progress {
        (
            step.work.is_handing_over,
            step.work.stats.bytes_left,
            step.work.stats.waits_for,
        ) = (false, 0, None);
        Progress::Done
    }

    fn next_space(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        let (walk, now_us) = (&mut self.walk, step.now().mono_us);
        let next = WALK.get(walk.at + 1).map_or(HandoverStage::Done, |(stage, _)| *stage);
        let is_done = walk.left == 0 && next == HandoverStage::Done;
        if is_done && let Some(partner) = step.anti_entropy_mut().partner_awaited_after_removal() {
            (step.work.stats.bytes_left, step.work.stats.waits_for) = (0, Some(partner));
            return Progress::Until(step.now().after_ms(CHECK_MS));
        }
        if walk.left == 0 && (next <= HandoverStage::Rows || walk.restarts == step.layouts().handover_restarts()) {
            step.layouts_mut().set_handover(next);
        }
        if Self::is_due(step, next) {
            (walk.at, walk.from) = (walk.at + 1, Some(Vec::new()));
            return Progress::Until(now_us);
        }
        (step.work.stats.bytes_left, step.work.stats.waits_for) = (walk.unsent_bytes, walk.waits_for);
        let left_before = self.before.as_ref().map(|before| before.left);
        self.stalled_walks = if left_before.is_some_and(|before| before <= walk.left) {
            self.stalled_walks + 1
        } else {
            0
        };
        step.set_stalled(self.stalled_walks >= STALLED_WALKS_MAX && walk.left > 0 && !walk.has_sent);
        // If a scan sent nothing, sleep for as long as a scan takes, or a multiple of that when stalled. The shorter of two
        // scans counts, or a disk that hung for an hour would stop the handover for four more.
        let took_us = now_us - walk.begun_us;
        let usual_us = core::mem::replace(&mut self.walk_before_us, took_us).min(took_us);
        let (waiting_us, idle_walks) = if walk.has_sent || left_before.is_none() {
            (0, 0)
        } else {
            (
                u64::from(self.stalled_walks.clamp(1, STALLED_WALKS_MAX)) * usual_us,
                self.idle_walks + 1,
            )
        };
        self.idle_walks = idle_walks.min(STALLED_WALKS_MAX);
        self.before = Some(core::mem::take(&mut self.walk));
        self.begin_walk(step, now_us + waiting_us.max(500_000 << self.idle_walks))
    }

    fn plan_sends(&mut self) {
        for (at, offer) in self.offers.iter().enumerate() {
            let lacking = offer.homes.iter().filter(|(_, holds)| *holds == Some(false));
            self.tasks.extend(lacking.map(|(home, _)| PageTask::Send(*home, at)));
        }
        self.tasks.push_back(PageTask::Drop);
    }

    fn send(&mut self, step: &mut LayoutStep<'_>, space: Space, home: NodeId, at: usize) -> Progress {
        let offer = &mut self.offers[at];
        if space == Space::Rows && offer.digest == UNREADABLE {
            return self.ask_for_record(step, home, at);
        }
        let read = step.rows_mut().read_moved(space, &[(offer.key.clone(), offer.digest)]);
        self.sends_remains = space == Space::Rows && read == Err(Refusal::Damaged);
        match if self.sends_remains {
            remains_of(step, &offer.key)
        } else {
            read
        } {
            Ok(rows) => ask_about_layout(step.replica_mut(), home, self.id, LayoutRequest::Merge(rows)),
            Err(refusal) => {
                offer.note(home, refusal == Refusal::Damaged);
                return self.next_task(step);
            }
        }
        Progress::Until(step.now().after_ms(RESEND_MS))
    }

    fn drop_confirmed(&mut self, step: &mut LayoutStep<'_>, space: Space) -> Progress {
        for offer in core::mem::take(&mut self.offers) {
            let is_confirmed = offer.homes.iter().all(|(_, holds)| *holds == Some(true));
            // A row that has changed since it was offered is not dropped. The next scan offers it again.
            let remains = || digest_of_remains(step, &offer.key).filter(|_| space == Space::Rows);
            let is_dropped = (is_confirmed || step.is_planted(Planted::DroppedUnconfirmed))
                && step.rows().digest_of_row(space, &offer.key).or_else(remains) == Some(offer.digest)
                && !offer.report_if_last_trace(step)
                && offer.permits_drop(step)
                && drop_row(step, space, &offer.key);
            self.walk.left += u64::from(!is_dropped);
        }
        self.next_task(step)
    }

    fn next_task(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        self.tasks.pop_front();
        (self.id, self.attempts) = (step.new_op(), 0);
        Progress::Until(step.now().mono_us)
    }

    /// Skips the remaining sends of this page to `home`, and leaves them to the next scan.
    fn pass_over(&mut self, step: &mut LayoutStep<'_>, home: NodeId) -> Progress {
        self.walk.waits_for = Some(home);
        let progress = self.next_task(step);
        self.tasks
            .retain(|task| !matches!(task, PageTask::Send(to, _) if *to == home));
        progress
    }

    fn sent(&mut self, step: &mut LayoutStep<'_>, home: NodeId, at: usize) -> Progress {
        self.offers[at].note(home, true);
        step.set_stalled(false);
        (self.walk.has_sent, step.work.stats.rows_moved) = (true, step.work.stats.rows_moved + 1);
        self.next_task(step)
    }
}

impl Operation<LayoutLayer> for HandoverOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn is_background(&self) -> bool {
        true
    }

    fn load(&self, step: &LayoutStep<'_>, event: &OperationEvent) -> Load {
        match (self.tasks.front(), self.what()) {
            (Some(PageTask::Send(_, at)), ComparisonSubject::Rows(_)) if self.offers[*at].digest == UNREADABLE => {
                Load::prefix(Space::Bodies, &self.offers[*at].key)
            }
            _ if self.chunks.is_some() || !matches!(event, OperationEvent::Timer) => Load::NONE,
            (None, _) => self
                .walk
                .from
                .as_ref()
                .map_or(Load::NONE, |from| self.load_for_page(step, from)),
            (Some(PageTask::Send(_, at)), ComparisonSubject::Rows(space)) => {
                load_for_moved_row(space, &self.offers[*at].key, KeyRows::read(WantedBodies::All))
            }
            (Some(PageTask::Drop), ComparisonSubject::Rows(space)) => {
                let of_offer = |offer: &Offer| load_for_moved_row(space, &offer.key, KeyRows::change(KeyChange::Drop));
                let rows = self.offers.iter().filter(|_| space == Space::Rows);
                let indexes = Load::indexes_for_changes(Held::AsHome, rows.filter_map(|offer| place_of(&offer.key)));
                self.offers.iter().map(of_offer).fold(indexes, Load::and)
            }
            _ => Load::NONE,
        }
    }

    fn start(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        self.begin_walk(step, step.now().mono_us)
    }

    fn timer(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        // No handover until this disk is confirmed: data of a stale disk image must not reach the homes (rule S1).
        if !step.disk().trust().is_confirmed() {
            return Self::finish(step);
        }
        if self.chunks.is_some() {
            return self.advance_chunks(step, OperationEvent::Timer);
        }
        let (Some(task), ComparisonSubject::Rows(space)) = (self.tasks.front().copied(), self.what()) else {
            return self.next_page(step);
        };
        if step.was_in_transit(self.id, AFTER_TRANSIT_MS) {
            return Progress::Until(step.now().after_ms(RESEND_MS));
        }
        self.attempts += 1;
        match task {
            PageTask::Offer(home) | PageTask::Send(home, _) if !step.is_up(home) || self.attempts > ATTEMPTS_MAX => {
                self.pass_over(step, home)
            }
            PageTask::Offer(home) => {
                let rows = self
                    .offers
                    .iter()
                    .filter(|offer| offer.is_for(home))
                    .map(|offer| (offer.key.clone(), offer.digest));
                ask_about_layout(
                    step.replica_mut(),
                    home,
                    self.id,
                    LayoutRequest::Lacks(
                        self.what(),
                        RangeRows {
                            rows: rows.collect(),
                            to: Vec::new(),
                        },
                    ),
                );
                Progress::Until(step.now().after_ms(RESEND_MS))
            }
            PageTask::PlanSends => {
                self.plan_sends();
                self.next_task(step)
            }
            PageTask::Send(home, at) => self.send(step, space, home, at),
            PageTask::Drop => self.drop_confirmed(step, space),
        }
    }

    fn reply(&mut self, step: &mut LayoutStep<'_>, from: NodeId, message: Message) -> Progress {
        match (self.tasks.front().copied(), message) {
            (_, message) if self.chunks.is_some() => self.advance_chunks(step, OperationEvent::Reply(from, message)),
            (
                _,
                Message::LayoutReply {
                    result: Ok(LayoutReply::Lacking(lacks)),
                    ..
                },
            ) => {
                let offers = self.offers.iter_mut().filter(|offer| offer.is_for(from));
                for (offer, lacks) in offers.zip(lacks) {
                    offer.note(from, !lacks);
                    offer.is_known_to_a_home |= !lacks;
                }
                self.next_task(step)
            }
            (
                Some(PageTask::Send(_, at)),
                Message::LayoutReply {
                    result: Ok(LayoutReply::Rows(theirs)),
                    ..
                },
            ) => self.send_bodies(step, from, at, theirs),
            (Some(PageTask::Send(_, at)), Message::LayoutReply { result: Ok(_), .. }) => self.sent(step, from, at),
            // Release 0.5.0 refuses a new sibling without its body, which later releases skip.
            (
                Some(PageTask::Send(_, at)),
                Message::LayoutReply {
                    result: Err(Refusal::Malformed),
                    ..
                },
            ) if self.sends_remains => self.sent(step, from, at),
            (
                _,
                Message::LayoutReply {
                    result: Err(Refusal::Overloaded),
                    ..
                },
            ) => Progress::Until(step.now().after_ms(RESEND_MS / 10)),
            _ => self.pass_over(step, from),
        }
    }

    fn own_chunks_removed(&mut self, step: &mut LayoutStep<'_>, result: Result<(), ChunkWriteError>) -> Progress {
        self.advance_chunks(step, OperationEvent::OwnChunksRemoved(result))
    }

    fn peer_down(&mut self, step: &mut LayoutStep<'_>, node: NodeId) -> Progress {
        self.advance_chunks(step, OperationEvent::PeerDown(node))
    }

    fn layout_changed(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        Self::finish(step)
    }
}

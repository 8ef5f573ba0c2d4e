//! The handover: moves this node's data to the homes of a new layout (rules H2, L5): first hints, and once the layout
//! is settled, rows and chunks. It repeats a *walk*, one scan of the disk, until nothing is left.
//!
//! Each page of the walk is offered to its homes, which say what they lack. `bodies/handover.rs` says where each chunk
//! belongs and who sends it. The sender first asks the receiver for a turn, so that many senders together keep to the
//! receiver's throttle.
//!
//! `page.rs` reads the pages. Their coded chunks go to `bodies/piece_handover` first (rule E8). `remains.rs`
//! hands over what is left of damaged records.
//!
//! **Invariant**: a former home drops a row or chunk only when every present home has synced it. Where one home or two
//! members stay, the homes have also read it (rule U2).

mod page;
mod remains;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::bodies::handover::{ChunkWalk, has_other_sender};
use crate::bodies::piece_handover::PieceHandover;
use crate::bodies::push::PushChunk;
use crate::layout_change::handover::page::place_of;
use crate::layout_change::handover::remains::{digest_of_remains, remains_of};
use crate::layout_change::{LayoutLayer, LayoutStep};
use crate::replica::chunks::ChunkWaiter;
use crate::replica::chunks::keys::parse_chunk_key;
use crate::replica::layouts::HandoverStage;
use crate::replica::parts::Parts;
use crate::replica::rows::held::Held;
use crate::replica::rows::moved::{PAGE_ROWS_MAX, UNREADABLE, load_for_moved_row};
use crate::replica::serve::layout::ask_about_layout;
use crate::replica::step::Step;
use crate::types::erasure::PieceId;
use crate::types::fingerprint::Digest;
use crate::types::ids::NodeId;
use crate::types::invariant::DeletionCheck;
use crate::types::place::bucket_of_row;
use crate::types::planted::Planted;
use crate::types::storage::{ChunkWriteError, ReadError, Space};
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
/// The timeout for reading, sending or removing a chunk during a handover, in milliseconds.
const CHUNK_WAIT_MS: u64 = 5_000;
/// After this many handover scans without progress, this node also sends the chunks that another home should send.
const STALLED_WALKS_MAX: u32 = 4;

/// A row or chunk that this node moves after a layout change, and which of its homes already hold it.
struct Offer {
    key: Vec<u8>,
    digest: Digest,
    /// The size of the chunk, or 0 for a row.
    bytes: u64,
    /// Each home, and whether it holds the offered row or chunk. `None` until the home has answered.
    homes: Vec<(NodeId, Option<bool>)>,
    /// For a record that is unreadable here: whether a home has a record of the key, even a damaged one.
    is_known_to_a_home: bool,
}

impl Offer {
    fn is_for(&self, node: NodeId) -> bool {
        self.homes.iter().any(|(home, _)| *home == node)
    }

    /// Whether this node may drop its own copy: the final check that all present homes hold the row or chunk.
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
    /// Asking a home for a turn under its throttle, with the size of the chunk that is sent next.
    AskForTurn(NodeId, u64),
    /// Sending a new home a row or chunk that it lacks, given by its index in `offers`.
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
    /// How many rows and chunks the previous scan could not hand over. `None` in the first scan, which only measures.
    left_before: Option<u64>,
    stalled_walks: u32,
    /// The number of consecutive handover scans that have sent nothing.
    idle_walks: u32,
    /// How long the previous scan took, in microseconds.
    walk_before_us: u64,
    offers: Vec<Offer>,
    tasks: VecDeque<PageTask>,
    chunk: Option<PushChunk>,
    /// The handover of the present page's erasure-coded chunks, while it runs.
    coded: Option<PieceHandover>,
    /// Whether the row that is being sent lacks a body, which is damaged on this disk.
    sends_remains: bool,
    attempts: u32,
    wake_us: u64,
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

    const fn wait_until(&mut self, wake_us: u64) -> Progress {
        self.wake_us = wake_us;
        Progress::Until(wake_us)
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
            chunks: ChunkWalk::new(step.replica(), PAGE_ROWS_MAX, self.left_before.is_none()),
            restarts: step.layouts().handover_restarts(),
            begun_us,
            ..Walk::default()
        };
        self.id = step.new_op();
        self.wait_until(begun_us)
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
        if walk.left == 0 && (next <= HandoverStage::Rows || walk.restarts == step.layouts().handover_restarts()) {
            step.layouts_mut().set_handover(next);
        }
        if Self::is_due(step, next) {
            (walk.at, walk.from) = (walk.at + 1, Some(Vec::new()));
            return self.wait_until(now_us);
        }
        (step.work.stats.bytes_left, step.work.stats.waits_for) = (walk.unsent_bytes, walk.waits_for);
        let left_before = self.left_before.replace(walk.left);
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
        self.begin_walk(step, now_us + waiting_us.max(500_000 << self.idle_walks))
    }

    fn plan_sends(&mut self, step: &LayoutStep<'_>) {
        let is_row = self.what() != ComparisonSubject::Chunks;
        let needs_turns = !is_row && step.layout().settings().move_bytes_per_s > 0;
        for (at, offer) in self.offers.iter().enumerate() {
            if !is_row && has_other_sender(step.replica(), &offer.homes) && self.stalled_walks < STALLED_WALKS_MAX {
                continue;
            }
            for (home, _) in offer.homes.iter().filter(|(_, holds)| *holds == Some(false)) {
                self.walk.unsent_bytes += offer.bytes;
                if is_row || self.left_before.is_some() {
                    let turn = PageTask::AskForTurn(*home, offer.bytes);
                    self.tasks.extend(needs_turns.then_some(turn));
                    self.tasks.push_back(PageTask::Send(*home, at));
                }
            }
        }
        self.tasks.push_back(PageTask::Drop);
    }

    fn send(&mut self, step: &mut LayoutStep<'_>, home: NodeId, at: usize) -> Progress {
        let (what, offer) = (self.what(), &mut self.offers[at]);
        if what == ComparisonSubject::Rows(Space::Rows) && offer.digest == UNREADABLE {
            return self.ask_for_record(step, home, at);
        }
        if let ComparisonSubject::Rows(space) = what {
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
            return self.wait_until(step.now().after_ms(RESEND_MS));
        }
        self.chunk = parse_chunk_key(&offer.key)
            .and_then(|(partition, id)| PushChunk::begin(step.replica_mut(), self.id, partition, id).ok()?);
        if self.chunk.is_none() {
            self.next_task(step)
        } else {
            self.wait_until(step.now().after_ms(CHUNK_WAIT_MS))
        }
    }

    fn drop_confirmed(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        let mut chunks = Vec::new();
        for offer in core::mem::take(&mut self.offers) {
            let is_joint = step.layout().is_joint();
            let is_own = is_joint || offer.is_for(step.me());
            // Chunks that we keep need not wait for a down home, which gets them by comparisons when it returns. But
            // the end of the handover restores the budget, so the homes that are up must hold enough copies (rule T1).
            let copies = offer.homes.iter().filter(|(_, holds)| *holds == Some(true)).count();
            let lacks_copies =
                step.layout().is_moving_chunks() && copies < step.layout().copies_for_budget(offer.homes.len());
            let is_awaited = |(home, holds): &(NodeId, Option<bool>)| {
                *holds != Some(true) && (!is_own || is_joint || lacks_copies || step.is_up(*home))
            };
            if offer.homes.iter().any(is_awaited) && (is_own || !step.is_planted(Planted::DroppedUnconfirmed)) {
                self.walk.left += 1;
            } else if let ComparisonSubject::Rows(space) = self.what() {
                // A row that has changed since it was offered is not dropped. The next scan offers it again.
                let remains = || digest_of_remains(step, &offer.key).filter(|_| space == Space::Rows);
                let is_unchanged = step.rows().digest_of_row(space, &offer.key).or_else(remains) == Some(offer.digest);
                if !is_unchanged
                    || offer.report_if_last_trace(step)
                    || !offer.permits_drop(step)
                    || !drop_row(step, space, &offer.key)
                {
                    self.walk.left += 1;
                }
            } else if !is_own && !offer.permits_drop(step) {
                self.walk.left += 1;
            } else if !is_own {
                chunks.extend(parse_chunk_key(&offer.key).map(|(partition, id)| PieceId::of_copy(partition, id)));
            }
        }
        if chunks.is_empty() {
            return self.next_task(step);
        }
        step.chunks_mut().remove_pieces(ChunkWaiter::Own(self.id), chunks);
        self.wait_until(step.now().after_ms(CHUNK_WAIT_MS))
    }

    fn next_task(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        self.tasks.pop_front();
        (self.id, self.attempts, self.chunk) = (step.new_op(), 0, None);
        self.wait_until(step.now().mono_us)
    }

    /// Skips the remaining sends of this page to `home`, and leaves them to the next scan.
    fn pass_over(&mut self, step: &mut LayoutStep<'_>, home: NodeId) -> Progress {
        self.walk.waits_for = Some(home);
        let progress = self.next_task(step);
        self.tasks
            .retain(|task| !matches!(task, PageTask::AskForTurn(to, _) | PageTask::Send(to, _) if *to == home));
        progress
    }

    fn sent(&mut self, step: &mut LayoutStep<'_>, home: NodeId, at: usize) -> Progress {
        self.offers[at].note(home, true);
        step.set_stalled(false);
        let (bytes, stats) = (self.offers[at].bytes, &mut step.work.stats);
        (self.walk.unsent_bytes, self.walk.has_sent) = (self.walk.unsent_bytes - bytes, true);
        stats.bytes_left = stats.bytes_left.saturating_sub(bytes);
        stats.rows_moved += u64::from(self.what() != ComparisonSubject::Chunks);
        self.next_task(step);
        self.wait_until(step.throttle(bytes))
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
            _ if self.coded.is_some() || !matches!(event, OperationEvent::Timer) => Load::NONE,
            (None, _) => self
                .walk
                .from
                .as_ref()
                .map_or(Load::NONE, |from| self.load_for_page(step, from)),
            (Some(PageTask::Send(_, at)), ComparisonSubject::Rows(space)) => {
                load_for_moved_row(space, &self.offers[*at].key, KeyRows::read(WantedBodies::All))
            }
            (Some(PageTask::Send(_, at)), ComparisonSubject::Chunks) => {
                parse_chunk_key(&self.offers[*at].key).map_or(Load::NONE, |(partition, id)| Load::chunk(partition, id))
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
        if self.coded.is_some() {
            return self.advance_coded(step, OperationEvent::Timer);
        }
        let Some(task) = self.tasks.front().copied() else {
            return self.next_page(step);
        };
        if step.was_in_transit(self.id, CHUNK_WAIT_MS) {
            return self.wait_until(step.now().after_ms(RESEND_MS));
        }
        self.attempts += 1;
        match task {
            PageTask::Offer(home) | PageTask::AskForTurn(home, _) | PageTask::Send(home, _)
                if !step.is_up(home) || self.attempts > ATTEMPTS_MAX =>
            {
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
                self.wait_until(step.now().after_ms(RESEND_MS))
            }
            PageTask::PlanSends => {
                self.plan_sends(step);
                self.next_task(step)
            }
            PageTask::AskForTurn(home, bytes) => {
                ask_about_layout(step.replica_mut(), home, self.id, LayoutRequest::Turn(bytes));
                self.wait_until(step.now().after_ms(RESEND_MS))
            }
            PageTask::Send(home, at) => self.send(step, home, at),
            PageTask::Drop => self.drop_confirmed(step),
        }
    }

    fn reply(&mut self, step: &mut LayoutStep<'_>, from: NodeId, message: Message) -> Progress {
        match (self.tasks.front().copied(), message) {
            (_, message) if self.coded.is_some() => self.advance_coded(step, OperationEvent::Reply(from, message)),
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
            (
                _,
                Message::LayoutReply {
                    result: Ok(LayoutReply::Wait(wait_us)),
                    ..
                },
            ) => {
                self.next_task(step);
                self.wait_until(step.now().after_us(wait_us))
            }
            (
                Some(PageTask::Send(_, at)),
                Message::LayoutReply { result: Ok(_), .. } | Message::WriteChunkReply { result: Ok(()), .. },
            ) => self.sent(step, from, at),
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
            ) => self.wait_until(step.now().after_ms(RESEND_MS / 10)),
            _ => self.pass_over(step, from),
        }
    }

    fn own_chunk_read(&mut self, step: &mut LayoutStep<'_>, result: Result<Option<Bytes>, ReadError>) -> Progress {
        // Skips a corrupt chunk: there may be no copy to repair it from, and the change must still end. Its repair restarts
        // the handover. A former home in a settled layout must not skip a chunk, as it drops its copy next.
        if let (Err(ReadError::Corrupt), Some(PageTask::Send(home, at))) = (&result, self.tasks.front())
            && (step.layout().is_joint() || self.offers[*at].is_for(step.me()))
        {
            self.offers[*at].note(*home, true);
            step.layouts_mut().note_skipped_copy();
        }
        PushChunk::take_body(&mut self.chunk, result);
        let (Some(chunk), Some(PageTask::Send(home, _))) = (&self.chunk, self.tasks.front()) else {
            return self.next_task(step);
        };
        chunk.send(step.replica_mut(), self.id, *home);
        self.wait_until(step.now().after_ms(CHUNK_WAIT_MS))
    }

    fn own_chunks_removed(&mut self, step: &mut LayoutStep<'_>, result: Result<(), ChunkWriteError>) -> Progress {
        if self.coded.is_some() {
            return self.advance_coded(step, OperationEvent::OwnChunksRemoved(result));
        }
        if result.is_err() {
            self.walk.left += 1;
        }
        self.next_task(step)
    }

    fn peer_down(&mut self, step: &mut LayoutStep<'_>, node: NodeId) -> Progress {
        if self.coded.is_some() {
            return self.advance_coded(step, OperationEvent::PeerDown(node));
        }
        Progress::Until(self.wake_us)
    }

    fn layout_changed(&mut self, step: &mut LayoutStep<'_>) -> Option<Progress> {
        Some(Self::finish(step))
    }
}

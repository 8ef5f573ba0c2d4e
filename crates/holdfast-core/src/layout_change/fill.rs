//! Fills a new home: copies the rows and acceptor states that one old home, the *source*, holds for it (rule L5).
//!
//! One pass is enough. The source answers only in the joint layout, so it accepts no more writes of earlier layouts,
//! and later writes reach the new homes directly. Sources are copied one after another, and only rows that differ are
//! fetched. Only the versions that a register's receipts name are fetched from every source.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::layout_change::own_copies::ReadOwnCopiesOp;
use crate::layout_change::{LayoutLayer, LayoutStep};
use crate::replica::fingerprints::COMPARED_SPACES;
use crate::replica::parts::Parts;
use crate::replica::rows::copies::MissingBody;
use crate::replica::rows::moved::PAGE_ROWS_MAX;
use crate::replica::serve::layout::{ask_about_layout, is_filled_by};
use crate::replica::serve::moved::take_moved;
use crate::replica::step::{About, Step};
use crate::types::fingerprint::Digest;
use crate::types::ids::NodeId;
use crate::types::place::{Place, bucket_of_row};
use crate::types::planted::Planted;
use crate::types::storage::Space;
use crate::wire::layout_message::{LayoutReply, LayoutRequest};
use crate::wire::load::Load;
use crate::wire::message::{Message, OpId, RangeRows, Refusal};
use crate::wire::operation::{Operation, OperationEvent, Progress, RESEND_MS};
use crate::wire::round_message::{AcceptorCursor, AcceptorPage, RoundReply, RoundRequest};

/// After this many requests without a useful answer, a new home tries to fill from the next old home.
const ATTEMPTS_MAX: u32 = 10;

/// The pause before the next source is tried, if a damaged block hides rows of this one, in milliseconds. Asking again
/// cannot help soon, and makes the source scan each partition before the block.
const HIDDEN_PAUSE_MS: u64 = 5_000;

enum FillStage {
    /// After this node has lost its disk: asking the member that it copies from if a layout vote is running (rule S2).
    Vote,
    /// Fetching row digests from an old home: the index into `COMPARED_SPACES`, and the next page's first key.
    Digests(usize, Vec<u8>),
    /// Fetching the rows of a page whose digests differ from this node's.
    Rows(usize, RangeRows),
    AcceptorStates(AcceptorCursor),
    /// Fetching, by row key, the records that Paxos rounds have committed since the rows were copied, and the versions
    /// that those rounds changed. No context shows whether our copies of those versions are stale, so all are fetched.
    Commits(Box<AcceptorPage>, Vec<Vec<u8>>),
    Done,
}

pub(super) struct FillOp {
    id: OpId,
    source: NodeId,
    stage: FillStage,
    /// How many pages of digests and of acceptor states are finished.
    pages: u64,
    attempts: u32,
    begun_us: u64,
}

impl FillOp {
    pub(super) fn spawn_if_needed(step: &mut LayoutStep<'_>) {
        if step.work.stats.filling_from.is_some() || !step.disk().may_fill_at(step.now().mono_us) {
            return;
        }
        let sources = step.disk().sources_to_fill_from();
        step.work.stats.sources_left = sources.len();
        let up = sources.iter().copied().filter(|source| step.is_up(*source));
        let Some(source) = up.min_by_key(|source| Some(*source) <= step.work.last_source) else {
            if !step.work.is_handing_over {
                step.work.stats.waits_for = sources.first().copied();
            }
            if sources.is_empty() {
                ReadOwnCopiesOp::spawn_if_needed(step);
            }
            return step.disk_mut().end_filling_if_full();
        };
        let stage = if step.disk().trust().is_filling() {
            FillStage::Vote
        } else {
            FillStage::Digests(0, Vec::new())
        };
        (step.work.last_source, step.work.stats.filling_from) = (Some(source), Some((source, 0)));
        let op = Self {
            id: step.new_op(),
            source,
            stage,
            pages: 0,
            attempts: 0,
            begun_us: step.now().mono_us,
        };
        step.begun.push(Box::new(op));
    }

    /// Handles a reply of the old home being copied. Returns the next state and the bytes moved, or `None` to retry.
    fn take(&self, step: &mut LayoutStep<'_>, reply: LayoutReply) -> Option<(FillStage, u64)> {
        match (&self.stage, reply) {
            (FillStage::Vote, LayoutReply::Report(report)) => {
                step.layouts_mut().copy_layout_promise(&report);
                if report.is_choosing {
                    return None;
                }
                Some((
                    if step.layout().is_joint() {
                        FillStage::Digests(0, Vec::new())
                    } else {
                        FillStage::Done
                    },
                    0,
                ))
            }
            (FillStage::Digests(at, _), LayoutReply::Digests(mut page)) => {
                page.rows
                    .retain(|(key, digest)| step.rows().digest_of_row(COMPARED_SPACES[*at], key) != Some(*digest));
                if let (0, Some((partition, _))) = (at, bucket_of_row(&page.to)) {
                    step.work.stats.filling_from = Some((self.source, partition.0));
                }
                Some((stage_for(step, *at, page), 0))
            }
            (FillStage::Rows(at, page), LayoutReply::Rows(moved)) => {
                take_moved(step.replica_mut(), &moved, MissingBody::Accepted).ok()?;
                step.work.stats.rows_moved += moved.key_count;
                let rows = page.rows.get(moved.key_count as usize..)?.to_vec();
                let to = page.to.clone();
                Some((stage_for(step, *at, RangeRows { rows, to }), moved.bytes()))
            }
            (FillStage::Commits(page, versions), LayoutReply::Rows(moved)) if !versions.is_empty() => {
                take_moved(step.replica_mut(), &moved, MissingBody::Accepted).ok()?;
                let left = versions.get(moved.key_count as usize..).unwrap_or_default();
                Some((
                    stage_for_commits(step, AcceptorPage::clone(page), left.to_vec()),
                    moved.bytes(),
                ))
            }
            (FillStage::Commits(page, _), LayoutReply::Rows(moved)) => {
                let missed = missed_commits(step, page).rows.len();
                take_moved(step.replica_mut(), &moved, MissingBody::Accepted).ok()?;
                let stage = match missed_commits(step, page).rows.len() {
                    left if left > 0 && left < missed => FillStage::Commits(page.clone(), Vec::new()),
                    left if left > 0 && !step.layout().gives_up() => return None,
                    _ => merge_acceptor_page(step, AcceptorPage::clone(page)),
                };
                Some((stage, moved.bytes()))
            }
            _ => None,
        }
    }

    /// Handles a page of an old home's registers, and returns the next state of the copy. `None` if that home must
    /// first repair a damaged register: on a majority of the new homes, the damage would block its key's rounds for
    /// ever.
    fn take_acceptor_page(&self, step: &mut LayoutStep<'_>, mut page: AcceptorPage) -> Option<FillStage> {
        page.states.retain(|(place, _)| {
            is_filled_by(
                step.layout(),
                step.me(),
                self.source,
                place.partition,
                step.buckets().known_n(place.bucket),
            )
        });
        if page.states.iter().any(|(_, copy)| copy.is_none()) && !step.layout().gives_up() {
            return None;
        }
        page.states
            .retain(|(place, copy)| copy.is_some() || !copies_all_remaining_homes(step, place));
        let states = page
            .states
            .iter()
            .filter_map(|(place, copy)| Some((place, copy.as_ref()?)));
        let versions = states.flat_map(|(place, copy)| {
            let named = copy.state.receipts.iter().filter_map(|receipt| receipt.version);
            named.map(|version| place.of_version(version).row_key())
        });
        let versions = BTreeSet::from_iter(versions).into_iter().collect();
        Some(stage_for_commits(step, page, versions))
    }

    /// Ends a copy whose request keeps failing. The next one starts over, so only a page beyond this one is progress.
    fn stall(&self, step: &mut LayoutStep<'_>) -> Progress {
        if !step.is_stalled() || step.work.stalled_pages < self.pages {
            step.work.stalled_pages = self.pages;
        }
        step.set_stalled(true);
        self.finish(step, false)
    }

    fn finish(&self, step: &mut LayoutStep<'_>, is_copied: bool) -> Progress {
        (step.work.stats.filling_from, step.work.stats.waits_for) = (None, (!is_copied).then_some(self.source));
        if is_copied && step.disk().may_fill_at(self.begun_us) {
            step.set_stalled(false);
            step.disk_mut().note_filled_from(self.source);
            Self::spawn_if_needed(step);
        }
        Progress::Done
    }
}

/// Whether so many homes of a key were given up that this node copies all remaining ones. If so, it gets every vote
/// that is left, and can skip a damaged acceptor state instead of inheriting the damage.
fn copies_all_remaining_homes(step: &LayoutStep<'_>, place: &Place) -> bool {
    let layout = step.layout();
    step.buckets().known_n(place.bucket).is_some_and(|n| {
        let left = layout.old_homes(place.partition, n).count();
        left < layout.old_list(place.partition, n).len() && left <= layout.sources_needed(n)
    })
}

/// The rows to fetch before a page of copied registers is stored, as this node has missed their Paxos commits.
fn missed_commits(step: &LayoutStep<'_>, page: &AcceptorPage) -> RangeRows {
    let missed = page.states.iter().filter(|(place, copy)| {
        copy.as_ref()
            .is_some_and(|copy| step.acceptor().own_round_tick(place).unwrap_or_default() < copy.state.committed_tick)
    });
    RangeRows {
        rows: missed.map(|(place, _)| (place.row_key(), Digest::default())).collect(),
        to: Vec::new(),
    }
}

fn stage_for_commits(step: &mut LayoutStep<'_>, page: AcceptorPage, versions: Vec<Vec<u8>>) -> FillStage {
    if versions.is_empty() && missed_commits(step, &page).rows.is_empty() {
        merge_acceptor_page(step, page)
    } else {
        FillStage::Commits(Box::new(page), versions)
    }
}

fn merge_acceptor_page(step: &mut LayoutStep<'_>, mut page: AcceptorPage) -> FillStage {
    let next = page.next.take();
    step.acceptor_mut().merge_page(page);
    next.map_or(FillStage::Done, FillStage::AcceptorStates)
}

/// What a new home copies next from an old home, given the rows of a page that are still to be fetched.
fn stage_for(step: &LayoutStep<'_>, at: usize, page: RangeRows) -> FillStage {
    if !page.rows.is_empty() {
        FillStage::Rows(at, page)
    } else if !page.to.is_empty() {
        FillStage::Digests(at, page.to)
    } else if at + 1 < COMPARED_SPACES.len() - usize::from(step.is_planted(Planted::PartsNotFilled)) {
        FillStage::Digests(at + 1, Vec::new())
    } else {
        FillStage::AcceptorStates(AcceptorCursor::default())
    }
}

impl Operation<LayoutLayer> for FillOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn is_background(&self) -> bool {
        true
    }

    fn load(&self, _: &LayoutStep<'_>, event: &OperationEvent) -> Load {
        let of_stage = match &self.stage {
            FillStage::Commits(page, _) => page.load(),
            _ => Load::NONE,
        };
        let OperationEvent::Reply(_, message) = event else {
            return of_stage;
        };
        of_stage.and(match (message, &self.stage) {
            (
                Message::LayoutReply {
                    result: Ok(LayoutReply::Digests(page)),
                    ..
                },
                FillStage::Digests(at, _),
            ) => page
                .rows
                .iter()
                .map(|(key, _)| Load::row(COMPARED_SPACES[*at], key))
                .collect(),
            (
                Message::LayoutReply {
                    result: Ok(LayoutReply::Rows(moved)),
                    ..
                },
                _,
            ) => moved.load(),
            (
                Message::RoundReply {
                    result: Ok(RoundReply::Page(page)),
                    ..
                },
                _,
            ) => page.load(),
            _ => Load::NONE,
        })
    }

    fn timer(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        let waiting = Progress::Until(step.now().after_ms(RESEND_MS));
        if step.was_in_transit(self.id, RESEND_MS) {
            return waiting;
        }
        self.attempts += 1;
        let ask = match &self.stage {
            _ if self.attempts > ATTEMPTS_MAX => return self.stall(step),
            FillStage::Done => return self.finish(step, true),
            FillStage::Vote => LayoutRequest::Report,
            FillStage::Digests(at, from) => LayoutRequest::Digests(
                COMPARED_SPACES[*at],
                RangeRows {
                    rows: Vec::new(),
                    to: from.clone(),
                },
            ),
            FillStage::Rows(at, page) => LayoutRequest::Fetch(COMPARED_SPACES[*at], page.clone()),
            FillStage::Commits(_, versions) if !versions.is_empty() => {
                let rows = versions
                    .iter()
                    .take(PAGE_ROWS_MAX)
                    .map(|key| (key.clone(), Digest::default()));
                let (rows, to) = (rows.collect(), Vec::new());
                LayoutRequest::Fetch(Space::Rows, RangeRows { rows, to })
            }
            FillStage::Commits(page, _) => LayoutRequest::Fetch(Space::Rows, missed_commits(step, page)),
            FillStage::AcceptorStates(cursor) => {
                step.acceptor_mut().ask_home(
                    self.source,
                    self.id,
                    &RoundRequest::Copy(cursor.clone()),
                    About::default(),
                );
                return waiting;
            }
        };
        ask_about_layout(step.replica_mut(), self.source, self.id, ask);
        waiting
    }

    fn reply(&mut self, step: &mut LayoutStep<'_>, _: NodeId, message: Message) -> Progress {
        let next = match message {
            Message::LayoutReply { result: Ok(reply), .. } => self.take(step, reply),
            Message::LayoutReply {
                result: Err(Refusal::Abstains),
                ..
            } => return self.finish(step, false),
            Message::LayoutReply {
                result: Err(Refusal::Damaged),
                ..
            } if matches!(self.stage, FillStage::Digests(..)) => {
                self.attempts = ATTEMPTS_MAX;
                return Progress::Until(step.now().after_ms(HIDDEN_PAUSE_MS));
            }
            Message::RoundReply {
                result: Ok(RoundReply::Page(page)),
                ..
            } if !step.disk().is_exhausted() => self.take_acceptor_page(step, *page).map(|stage| (stage, 0)),
            _ => None,
        };
        let Some((stage, bytes)) = next else {
            return Progress::Unchanged;
        };
        self.pages += u64::from(matches!(stage, FillStage::Digests(..) | FillStage::AcceptorStates(_)));
        if self.pages > step.work.stalled_pages {
            step.set_stalled(false);
        }
        (self.id, self.stage, self.attempts) = (step.new_op(), stage, 0);
        Progress::Until(step.throttle(bytes))
    }

    fn peer_down(&mut self, step: &mut LayoutStep<'_>, node: NodeId) -> Progress {
        if node == self.source {
            self.finish(step, false)
        } else {
            Progress::Unchanged
        }
    }

    fn layout_changed(&mut self, step: &mut LayoutStep<'_>) -> Progress {
        step.work.stats.filling_from = None;
        Progress::Done
    }
}

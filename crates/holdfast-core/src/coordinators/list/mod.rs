//! Listing (rule Q4): merges R homes of every index shard into one page.
//!
//! A *fetch* first scans (*walks*) one copy of each shard, this node's own if it has one. The holders of hints and then
//! the homes get the end and the digest of that scan, and send rows only if theirs differ. Fetches repeat until the page
//! is full or its time is over. Each stage of a fetch has its own operation id, so late replies are dropped. In a bucket
//! with versions, the last two stages repeat for the keys on which the copies differ (`versions.rs`). `skips.rs` skips
//! runs of deleted keys.

mod copies;
mod skips;
mod versions;
pub(crate) mod whole;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::anti_entropy::read_repair::ReadRepairOp;
use crate::coordinators::list::versions::{VersionWalks, agreed_walk};
use crate::coordinators::list::whole::WholeListing;
use crate::coordinators::page::{CopyWalk, MergedWalk, PageMaker, ShardFeed, first_key, key_after, merge_walks};
use crate::coordinators::roll_call::about_read;
use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::origin::Origin;
use crate::replica::parts::Parts;
use crate::replica::rows::shard_walk::{Walked, rows_digest};
use crate::replica::step::Step;
use crate::types::fingerprint::Digest;
use crate::types::ids::{NodeId, Partition};
use crate::types::place::{Place, partition_of, shard_position};
use crate::types::planted::Planted;
use crate::types::response_times::DiskWork;
use crate::types::storage::ReadError;
use crate::wire::fault::{read_fault, timed_out_read};
use crate::wire::message::{Message, OpId, Refusal, ShardCursor, ShardRows, ShardWalk, WalkEnd, WalkKind};
use crate::wire::operation::{Operation, Progress, RESEND_MS};
use crate::wire::paging::group_of;
use crate::wire::request::{Answer, List, ListOutcome, Listed, ReadFault};

/// The most rows that a listing reads per shard and fetch. The limit keeps replies small and steps short, even if most
/// rows are deletions.
const ROWS_PER_SHARD_MAX: u32 = 4_000;

/// A listing that allows short pages returns one after this fraction of its deadline. That is 2.5 s of the usual 20,
/// and so before a gateway would ask a second node.
const SHORT_PAGES_PER_DEADLINE: u32 = 8;

/// A listing doubles its timeout for replies at most this many times.
const SLOW_MAX: u32 = 4;

/// One listing repairs at most this many keys that differ between copies.
const REPAIRS_MAX: usize = 16;

/// Whom a fetch asks. The homes come last, so that no handoff passes between a home's answer and a holder's (rule Q3).
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// One copy fixes the range of the fetch. A holder of hints cannot, because the tombstones that it would skip may
    /// mask the rows of a home (rule X3).
    FirstCopy,
    Holders,
    Homes,
}

/// The scans of one shard's copies in a listing's current fetch.
struct ShardFetch {
    shard: usize,
    /// The nodes to query about the shard. The first node scans first, and the others compare with its digest.
    copies: Vec<NodeId>,
    /// How many nodes at the start of `copies` count among the R. The remaining ones may hold hints.
    counted: usize,
    /// The first copy's scan of the shard, and the scans of the copies that differ from it.
    walks: Vec<CopyWalk>,
    /// Whether the copies must still answer a scan, or questions about versions.
    is_open: bool,
    /// Where the listing's scan of the shard's first replica ended, and the digest of the rows that it found.
    known: Option<(WalkEnd, Digest)>,
    /// The state of reconciling the copies' scans. Set only in a bucket with versions, if the scans differ.
    settling: Option<VersionWalks>,
}

impl ShardFetch {
    /// Reconciles the replicas' listings of the shard. Returns whether some keys need follow-up queries.
    fn needs_questions(&mut self, kind: WalkKind) -> bool {
        match &mut self.settling {
            Some(settling) => settling.settle(),
            None if kind == WalkKind::Records || self.walks.len() < 2 => {}
            None => self.settling = Some(VersionWalks::new(kind, &self.walks)),
        }
        self.settling.as_ref().is_some_and(|settling| !settling.is_settled())
    }

    fn merged(mut self, walk: &ShardWalk, feed: &ShardFeed) -> MergedWalk {
        if let Some(settling) = self.settling {
            return settling.merged(walk, feed);
        }
        match self.walks.pop_if(|_| walk.kind != WalkKind::Records) {
            Some(agreed) => agreed_walk(walk.kind, agreed),
            None => merge_walks(self.walks, &walk.prefix, &walk.delimiter),
        }
    }
}

pub(crate) struct ListOp {
    id: OpId,
    origin: Origin,
    list: List,
    partitions: Vec<Partition>,
    feeds: Vec<ShardFeed>,
    page: PageMaker,
    fetch: Vec<ShardFetch>,
    stage: Stage,
    /// For each node whose reply is pending, the indexes in `fetch` of the shards that it was asked about.
    asked: BTreeMap<NodeId, Vec<usize>>,
    /// The nodes that were slow or damaged in this listing, which therefore queries them last.
    avoid: Vec<NodeId>,
    /// Homes that abstain for a shard's partition (rule S2). They count as down.
    abstaining: Vec<(Partition, NodeId)>,
    /// The nodes that the listing asked only for hints, and does not ask again because they were slow or damaged.
    silent_holders: Vec<NodeId>,
    /// Those of them that the listing has not waited for, because they had long been silent already.
    absent_holders: Vec<NodeId>,
    /// The state of a listing that is a whole read. Such a listing can drop any one node that is slow or damaged.
    whole: Option<Box<WholeListing>>,
    repairs: usize,
    /// Whether copies may skip runs of deleted keys in the present fetch (rule X3).
    skips_runs: bool,
    /// Whether the next fetch must return tombstones too, because a skipped tombstone may mask another copy's row.
    needs_tombstones: bool,
    /// How many timeouts the listing has had. Each doubles the next timeout, because all nodes may be slow.
    slow: u32,
    /// When the listing sent the requests that are now pending.
    asked_us: u64,
    /// After this time, a listing that allows short pages returns what it has instead of beginning another fetch.
    short_page_us: u64,
    deadline_us: u64,
}

impl ListOp {
    pub(crate) fn new(step: &mut CoordinatorStep<'_>, origin: Origin, deadline_ms: u32, list: List) -> Box<Self> {
        let bits = step.layout().partition_bits();
        let settings = list.settings;
        let partitions = (0..settings.shards)
            .map(|shard| partition_of(shard_position(settings.id, shard, settings.shards), bits))
            .collect();
        let (mut first, mut below) = (first_key(&list.after, &list.prefix, &list.delimiter), None);
        if let Listed::Versions { below: Some(rank) } = list.what
            && group_of(&list.after, &list.prefix, &list.delimiter).is_none()
        {
            (first, below) = (Some(list.after.clone()), Some(rank));
        }
        if list.scope.resumes_group {
            first = Some(key_after(&list.after));
        }
        let feeds = (0..settings.shards).map(|shard| {
            let is_left_out = list.scope.shard.is_some_and(|only| only != shard);
            let mut feed = ShardFeed::new(first.clone().unwrap_or_default());
            (feed.exhausted, feed.below) = (first.is_none() || is_left_out, below);
            feed
        });
        Box::new(Self {
            id: step.new_op(),
            origin,
            partitions,
            feeds: feeds.collect(),
            page: PageMaker::new(list.prefix.clone(), list.delimiter.clone(), list.count_max as usize),
            list,
            fetch: Vec::new(),
            stage: Stage::FirstCopy,
            asked: BTreeMap::new(),
            avoid: Vec::new(),
            abstaining: Vec::new(),
            silent_holders: Vec::new(),
            absent_holders: Vec::new(),
            whole: None,
            repairs: 0,
            skips_runs: false,
            needs_tombstones: false,
            slow: 0,
            asked_us: step.now().mono_us,
            short_page_us: step.now().after_ms(u64::from(deadline_ms / SHORT_PAGES_PER_DEADLINE)),
            deadline_us: step.now().after_ms(u64::from(deadline_ms)),
        })
    }

    /// Excludes this node's copies from the listing, because they may lack a value that a round chose (rule C5).
    pub(crate) fn without_own_copies(&mut self, me: NodeId) {
        self.abstaining
            .extend(self.partitions.iter().map(|partition| (*partition, me)));
    }

    /// Excludes this node from a strict listing where it is a former home with unfinished proposals. The listing has
    /// not waited for those, so its copies must not count if a new layout makes it a home again (rule C5).
    pub(crate) fn without_former_homes(&mut self, step: &CoordinatorStep<'_>) {
        let (settings, me) = (self.list.settings, step.me());
        if settings.strict {
            let rounds = step.acceptor().unfinished_rounds(settings.id, &self.list.prefix);
            let partitions = rounds.iter().map(|round| round.place.partition);
            let left = partitions.filter(|partition| !step.layout().is_home(me, *partition, settings.copies()));
            self.abstaining.extend(left.map(|partition| (partition, me)));
        }
    }

    /// Fills the page from the rows fetched so far, and begins a fetch for the shards that have run out of rows.
    fn advance(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if let Some(page) = self.page.fill(&mut self.feeds).or_else(|| self.short_page(step)) {
            let answer = self.answer_with(page);
            self.origin.answer(step, answer);
            return Progress::Done;
        }
        self.begin_fetch(step, self.shards_to_fetch())
    }

    /// Ends the page early, because a long run of deleted keys would otherwise fail every retry at its deadline.
    fn short_page(&mut self, step: &CoordinatorStep<'_>) -> Option<ListOutcome> {
        let list = &self.list;
        if !list.scope.allows_short_page || step.now().mono_us < self.short_page_us {
            return None;
        }
        self.page.cut_short(&mut self.feeds, |key| {
            let is_in_group = group_of(key, &list.prefix, &list.delimiter).is_some();
            key != list.after && (!is_in_group || list.marker_before_group(key).is_some())
        })
    }

    /// Begins the first stage of a fetch, which scans one copy of each of the given shards.
    fn begin_fetch(&mut self, step: &mut CoordinatorStep<'_>, shards: Vec<usize>) -> Progress {
        self.stage = Stage::FirstCopy;
        self.asked.clear();
        self.fetch.clear();
        self.skips_runs = !core::mem::take(&mut self.needs_tombstones) && self.kind() == WalkKind::Records;
        for shard in shards {
            let copies = match self.whole {
                Some(_) => self.all_copies_of(step, shard).map(|copies| (copies, 0)),
                None => self.copies_of(step, shard),
            };
            match copies {
                Ok((copies, counted)) => {
                    self.fetch.push(ShardFetch {
                        shard,
                        copies,
                        counted,
                        walks: Vec::new(),
                        is_open: true,
                        known: None,
                        settling: None,
                    });
                }
                Err(fault) => return self.fail(step, fault),
            }
        }
        if self.page.by_stand_ins && self.whole.is_none() && !step.is_planted(Planted::OutdatedHomeBelieved) {
            self.restart_for_proof(step);
            return Progress::Done;
        }
        self.begin_stage(step)
    }

    /// Asks the members of the present stage about each open shard.
    fn begin_stage(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        for (at, fetch) in self.fetch.iter().enumerate().filter(|(_, fetch)| fetch.is_open) {
            let (homes, holders): (Vec<NodeId>, _) =
                fetch.copies.iter().partition(|copy| self.is_home(step, at, **copy));
            let members = match self.stage {
                Stage::FirstCopy => &fetch.copies[..1],
                Stage::Holders => &holders[..],
                // Without holders no handoff can have passed, so the first copy's scan counts as its answer.
                Stage::Homes if holders.is_empty() && fetch.settling.is_none() => &homes[1..],
                Stage::Homes => &homes[..],
            };
            for node in members {
                self.asked.entry(*node).or_default().push(at);
            }
        }
        if !self.asked.is_empty() {
            self.id = step.new_op();
            self.send_questions(step);
        }
        self.after_answer(step)
    }

    /// Advances the fetch to its next stage once all queried nodes have answered.
    fn after_answer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if !self.asked.is_empty() {
            return self.next_wake(step);
        }
        let kind = self.kind();
        if self.stage == Stage::Homes {
            for fetch in &mut self.fetch {
                fetch.is_open = fetch.needs_questions(kind);
            }
        }
        if self.fetch.iter().any(|fetch| fetch.is_open) {
            self.stage = match self.stage {
                Stage::FirstCopy | Stage::Homes => Stage::Holders,
                Stage::Holders => Stage::Homes,
            };
            return self.begin_stage(step);
        }
        if self.readmit_holders(step) {
            return self.advance(step);
        }
        if let Err(fault) = self.note_gaps(step) {
            return self.fail(step, fault);
        }
        self.end_fetch(step);
        self.advance(step)
    }

    /// Scans this node's copy of one shard of the current fetch.
    fn walk_own(&mut self, step: &mut CoordinatorStep<'_>, walk: &ShardWalk, at: usize) -> Result<(), Refusal> {
        let cursor = self.cursor(at);
        step.disk()
            .refuse_read(cursor.partition, walk.bucket, self.is_salvage())?;
        step.rows().refuse_if_role_unknown(cursor.partition, walk.bucket)?;
        let rows = if cursor.known.is_some() {
            step.rows_mut().serve_walk(walk, &cursor)?
        } else {
            let Walked { rows, end, digest } = step.rows_mut().walk_rows(walk, &cursor, None)?;
            self.fetch[at].known = Some((end.clone(), digest));
            ShardRows::Rows { rows, end }
        };
        self.add(step, at, step.me(), rows);
        Ok(())
    }

    /// Ends a fetch that all copies have answered: hands each shard its merged rows, and repairs keys that differ.
    fn end_fetch(&mut self, step: &mut CoordinatorStep<'_>) {
        let walk = self.walk();
        for fetch in core::mem::take(&mut self.fetch) {
            let shard = fetch.shard;
            let Some(merged) = self.merge(&walk, fetch) else {
                continue;
            };
            for (key, version) in &merged.differing {
                if self.repairs < REPAIRS_MAX {
                    let (partition, bucket) = (self.partitions[shard], self.list.settings.id);
                    let place = Place {
                        partition,
                        bucket,
                        shard: shard as u16,
                        key: key.clone(),
                        version: *version,
                    };
                    self.repairs += usize::from(ReadRepairOp::spawn(step.anti_entropy_mut(), &place));
                }
            }
            self.feeds[shard].feed(merged);
        }
    }

    fn is_home(&self, step: &CoordinatorStep<'_>, at: usize, node: NodeId) -> bool {
        let partition = self.partitions[self.fetch[at].shard];
        step.layout().is_home(node, partition, self.list.settings.copies())
    }

    const fn kind(&self) -> WalkKind {
        match self.list.what {
            Listed::Versions { .. } => WalkKind::Versions,
            Listed::Objects if self.list.settings.versioning.has_versions() => WalkKind::Current,
            Listed::Objects => WalkKind::Records,
        }
    }

    fn walk(&self) -> ShardWalk {
        let mut shards = u32::from(self.list.settings.shards).max(1);
        if self.kind() == WalkKind::Versions || self.list.scope.shard.is_some() {
            // One shard may fill the whole page here, so divide the page size only among the shards being fetched.
            shards = self.fetch.len().max(1) as u32;
        }
        let wanted = self.page.missing() as u32;
        // Request a little more than a shard's even share of the page, which saves most second fetches. Keys spread
        // evenly over shards, but common prefixes do not.
        let live_max = (wanted / shards + wanted / shards / 8 + 8).min(wanted.max(1));
        ShardWalk {
            bucket: self.list.settings.id,
            prefix: self.list.prefix.clone(),
            delimiter: self.list.delimiter.clone(),
            live_max,
            rows_max: ROWS_PER_SHARD_MAX,
            kind: self.kind(),
            skips_runs: self.skips_runs,
        }
    }

    fn cursor(&self, at: usize) -> ShardCursor {
        let fetch = &self.fetch[at];
        ShardCursor {
            shard: fetch.shard as u16,
            partition: self.partitions[fetch.shard],
            from: self.feeds[fetch.shard].from.clone(),
            known: fetch.known.clone(),
            below: self.feeds[fetch.shard].below,
            questions: fetch.settling.as_ref().map(VersionWalks::questions).unwrap_or_default(),
        }
    }

    fn send_questions(&mut self, step: &mut CoordinatorStep<'_>) {
        self.asked_us = step.now().mono_us;
        for (node, fetches) in &self.asked {
            let shards: Vec<ShardCursor> = fetches.iter().map(|at| self.cursor(*at)).collect();
            // Follow-up queries go to this node as a message too, so that they wait for rounds again (rule C5).
            if *node == step.me() && shards.iter().all(|shard| shard.questions.is_empty()) {
                step.load_for(self.id, step.rows().load_for_walks(&self.walk(), &shards));
                continue;
            }
            let message = Message::List {
                op: self.id,
                walk: self.walk(),
                shards,
            };
            step.send(*node, message, about_read(&self.list.settings, self.is_salvage()));
        }
    }

    fn add(&mut self, step: &CoordinatorStep<'_>, at: usize, from: NodeId, rows: ShardRows) {
        let by_home = self.is_home(step, at, from);
        let fetch = &mut self.fetch[at];
        match rows {
            // The replica's rows match the digest of the first scan, so there is nothing to merge.
            ShardRows::Same => {}
            ShardRows::Versions(answers) => {
                if let Some(settling) = &mut fetch.settling {
                    settling.add(answers, by_home);
                }
            }
            ShardRows::Rows { rows, end } => {
                if fetch.known.is_none() {
                    fetch.known = Some((end.clone(), rows_digest(&rows)));
                }
                fetch.walks.push(CopyWalk { rows, end, by_home });
            }
        }
    }

    fn next_wake(&self, step: &CoordinatorStep<'_>) -> Progress {
        let wait_ms = RESEND_MS << self.slow.min(SLOW_MAX);
        Progress::Until(step.now().after_ms(wait_ms).min(self.deadline_us))
    }

    /// Whether `node` counts among the R for one of the shards in `fetches`, and is not just queried for hints.
    fn is_counted(&self, node: NodeId, fetches: &[usize]) -> bool {
        let is_counted = |at: &usize| {
            self.fetch[*at]
                .copies
                .iter()
                .take(self.fetch[*at].counted)
                .any(|copy| *copy == node)
        };
        fetches.iter().any(is_counted)
    }

    /// Repeats the fetch after a node has refused to list some of its shards.
    fn refused(
        &mut self,
        step: &mut CoordinatorStep<'_>,
        node: NodeId,
        fetches: &[usize],
        refusal: Refusal,
    ) -> Progress {
        if refusal != Refusal::Abstains {
            return self.avoid_and_retry(step, node, fetches);
        }
        let partitions = fetches.iter().map(|at| self.partitions[self.fetch[*at].shard]);
        self.abstaining.extend(partitions.map(|partition| (partition, node)));
        self.advance(step)
    }

    /// Starts the fetch again without a node that was slow or damaged.
    fn avoid_and_retry(&mut self, step: &mut CoordinatorStep<'_>, node: NodeId, fetches: &[usize]) -> Progress {
        if !self.is_counted(node, fetches) {
            self.silent_holders.push(node);
            return self.advance(step);
        }
        if self.avoid.contains(&node) && node == step.me() {
            return self.fail(step, ReadFault::Damaged);
        }
        self.avoid.push(node);
        self.advance(step)
    }

    fn fail(&self, step: &mut CoordinatorStep<'_>, fault: ReadFault) -> Progress {
        self.origin.answer(step, Answer::ReadFailed(fault));
        Progress::Done
    }
}

impl Operation<CoordinatorLayer> for ListOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if self.list.count_max == 0 {
            let answer = self.answer_with(ListOutcome::default());
            self.origin.answer(step, answer);
            return Progress::Done;
        }
        self.advance(step)
    }

    fn reply(&mut self, step: &mut CoordinatorStep<'_>, from: NodeId, message: Message) -> Progress {
        let Message::ListReply { result, .. } = message else {
            return self.next_wake(step);
        };
        let Some(fetches) = self.asked.remove(&from) else {
            return self.next_wake(step);
        };
        match result {
            Ok(answers) if answers.len() == fetches.len() => {
                step.measure(DiskWork::Listing, from, self.asked_us);
                for (at, rows) in fetches.into_iter().zip(answers) {
                    self.add(step, at, from, rows);
                }
            }
            Ok(_) => return self.avoid_and_retry(step, from, &fetches),
            Err(Refusal::Abstains) => return self.refused(step, from, &fetches, Refusal::Abstains),
            Err(refusal) => {
                let homes = step.layout().homes(Partition(0), self.list.settings.copies()).count();
                let is_counted = self.is_counted(from, &fetches);
                if is_counted && (self.avoid.contains(&from) || self.avoid.len() + self.needed(step) >= homes) {
                    return self.fail(step, read_fault(refusal));
                }
                return self.avoid_and_retry(step, from, &fetches);
            }
        }
        self.after_answer(step)
    }

    fn own_loaded(&mut self, step: &mut CoordinatorStep<'_>, result: Result<(), ReadError>) -> Progress {
        if result.is_ok()
            && let Some(waiting) = self.reload_if_outdated(step)
        {
            return waiting;
        }
        let (me, walk) = (step.me(), self.walk());
        let fetches = self.asked.remove(&me).unwrap_or_default();
        match result {
            Err(_) if self.avoid.contains(&me) => return self.fail(step, ReadFault::Overloaded),
            Err(_) => return self.avoid_and_retry(step, me, &fetches),
            Ok(()) => step.measure(DiskWork::Listing, me, self.asked_us),
        }
        for at in fetches {
            if let Err(refusal) = self.walk_own(step, &walk, at) {
                return self.refused(step, me, &[at], refusal);
            }
        }
        self.after_answer(step)
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if step.now().mono_us >= self.deadline_us {
            return self.fail(step, timed_out_read(self.needed(step) as u8, 0));
        }
        let mut late = Vec::from_iter(self.asked.keys().copied());
        if step.remove_queued(DiskWork::Listing, &mut late, self.asked_us) {
            return self.next_wake(step);
        }
        if self.waits_for_holders(step, &late) {
            step.note_unanswered(&late, self.asked_us);
            // Resend the list requests in case they were lost, unless one is still queued for a busy disk.
            if late.len() == self.asked.len() && !late.contains(&step.me()) {
                let first_asked_us = self.asked_us;
                self.send_questions(step);
                self.asked_us = first_asked_us;
            }
            return Progress::Until(step.now().after_ms(RESEND_MS).min(self.deadline_us));
        }
        self.drop_silent_holders(step, &late);
        match late.first().and_then(|node| self.asked.remove_entry(node)) {
            Some((slow, fetches)) => {
                if slow != step.me() {
                    step.note_unanswered(&[slow], self.asked_us);
                }
                self.slow += 1;
                if self.needs_slow_member(step) {
                    return self.advance(step);
                }
                self.avoid.retain(|node| *node != slow);
                self.avoid_and_retry(step, slow, &fetches)
            }
            None => self.advance(step),
        }
    }

    fn layout_changed(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.advance(step)
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, node: NodeId) -> Progress {
        if self.asked.contains_key(&node) {
            self.advance(step)
        } else {
            self.next_wake(step)
        }
    }
}

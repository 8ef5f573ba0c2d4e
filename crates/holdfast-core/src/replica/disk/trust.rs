//! Whether this node can trust its own disk (rules S1, S2).
//!
//! A disk may have been restored from an old copy, and cannot tell. So at every start the node asks
//! the others whether they have seen later starts of it. Until enough of them have answered, the
//! disk is *unconfirmed*. A disk that was lost, or put aside as an old copy, has forgotten
//! acknowledged writes: the node is *filling* it from the others. In both states the node stores
//! what it is sent, and takes part in writes as a stand-in would. It answers no read, counts as no
//! home, has no say in garbage collection, and leaves coordinating to others while any of them can.
//! Only in half of a single machine does an unconfirmed disk answer reads (rule T5).
//!
//! Filling ends when comparisons have shown that nothing acknowledged is missing. That takes two
//! comparisons with enough of the other homes of every key, and the second must find nothing
//! missing that the first did. The first begins three message lives after the start. A write that
//! still counted on the lost disk is then on the disks of the other homes, or nowhere (rule G2).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::layout::{Layout, N_ALL};
use crate::replica::disk::Disk;
use crate::replica::disk::damaged_sources::DamagedSources;
use crate::replica::disk::identity::DataState;
use crate::replica::step::Step;
use crate::types::announcement::{Announcement, PriorKnowledge};
use crate::types::bucket::Copies;
use crate::types::event::ClusterEvent;
use crate::types::ids::{ActorId, BucketId, NodeId, Partition, Tick};
use crate::types::invariant::invariant;
use crate::types::member::facts::Trust;
use crate::types::place::bucket_of_row;
use crate::types::planted::Planted;
use crate::types::quorum::majority;
use crate::types::storage::{Batch, WriteSeq};
use crate::wire::effect::Effect;
use crate::wire::message::{Message, OpId, Refusal};

/// A refill waits this many message lifetimes, after which no node accepts a write that began while the lost disk still
/// counted: two for the message, and one for the difference between clocks (rule G2).
const LIVES_TO_WAIT: u64 = 3;

/// How long a starting node waits for all members to confirm its disk, in milliseconds. Healthy ones answer sooner.
const PATIENCE_MS: u64 = 5_000;

/// The most missing rows that one comparison of a refill remembers. A comparison that finds more is repeated.
pub(crate) const MISSING_MAX: usize = 4_096;

/// The pause between two comparisons while the disk is being refilled, in milliseconds.
pub(crate) const FILL_EVERY_MS: u64 = 1_000;

/// A row that a comparison found missing on this disk: the index of the comparison's phase, and the row's key.
pub(crate) type MissingRow = (usize, Vec<u8>);

/// Whether other members have confirmed that this node's disk is no old copy, and how far a refill has come.
#[derive(Debug)]
pub(crate) struct DiskTrust {
    /// The announcement of its start that this node sends to the other members.
    pub(super) announcement: Announcement,
    /// The members that have answered the announcement of this node's start, each with the id of its process run.
    answered: BTreeMap<NodeId, u64>,
    /// The members to which this node is announcing its start.
    pub(super) announcing: BTreeSet<NodeId>,
    /// The batch that records the disk's confirmation, or `None` until enough members have confirmed the disk.
    confirmed_in: Option<WriteSeq>,
    /// The disk proved to be an old copy. Nothing on it is used any more.
    is_condemned: bool,
    /// Until when the disk's confirmation waits for all members, not just a majority, in monotonic microseconds.
    patient_until_us: Option<u64>,
    filling: Option<Filling>,
}

/// Progress of filling a lost disk from the other members.
#[derive(Debug, Default)]
struct Filling {
    /// Only comparisons that begin at or after this time count for the refill, in monotonic microseconds.
    from_us: Option<u64>,
    /// For each member, the rows that this node lacked in the last comparison that counted for the refill.
    missing: BTreeMap<NodeId, BTreeSet<MissingRow>>,
    /// Members whose rows are all here, and whose acceptor states are being copied (rule C6).
    copying: BTreeSet<NodeId>,
    /// The members from which the refill has copied all rows and Paxos acceptor states.
    done: BTreeSet<NodeId>,
    damaged: DamagedSources,
}

impl DiskTrust {
    pub(crate) fn new(announcement: Announcement, is_alone: bool, disk: DataState) -> Self {
        Self {
            announcement,
            answered: BTreeMap::new(),
            announcing: BTreeSet::new(),
            confirmed_in: is_alone.then_some(WriteSeq(0)),
            is_condemned: disk == DataState::Old,
            patient_until_us: None,
            filling: (disk == DataState::Lost && !is_alone).then(Filling::default),
        }
    }

    /// Restarts a refill in a new layout, because a lost disk must be filled from the homes of one layout (rule S2).
    fn begin_layout(&mut self, layout: &Layout) {
        self.answered.retain(|node, _| layout.role(*node).is_some());
        if let Some(filling) = &mut self.filling {
            *filling = Filling {
                from_us: filling.from_us,
                ..Filling::default()
            };
        }
    }

    pub(crate) const fn announcement(&self) -> &Announcement {
        &self.announcement
    }

    /// Whether the disk proved to be an old copy.
    pub(crate) const fn is_condemned(&self) -> bool {
        self.is_condemned
    }

    pub(crate) const fn is_confirmed(&self) -> bool {
        self.confirmed_in.is_some()
    }

    /// Whether the disk's confirmation is synced, so that no crash makes this node forget it. Only then may the node
    /// report a higher tick bound than it announced. Otherwise its next start would announce less than the other
    /// members have heard, and look like an old copy (rule S1).
    pub(crate) fn is_proven(&self, synced: WriteSeq) -> bool {
        self.confirmed_in.is_some_and(|seq| seq <= synced)
    }

    /// Whether all other members of a cluster of this size have confirmed the disk.
    pub(crate) fn is_confirmed_by_all(&self, members: usize) -> bool {
        self.answered.len() + 1 >= members
    }

    pub(crate) const fn is_filling(&self) -> bool {
        self.filling.is_some()
    }

    pub(crate) const fn trust(&self) -> Trust {
        if self.filling.is_some() {
            Trust::Filling
        } else if self.is_confirmed() {
            Trust::Sound
        } else {
            Trust::Unconfirmed
        }
    }

    /// Whether a comparison with this member is still needed to fill the disk.
    pub(crate) fn is_to_fill_from(&self, node: NodeId) -> bool {
        self.filling
            .as_ref()
            .is_some_and(|filling| !filling.done.contains(&node) && !filling.copying.contains(&node))
    }

    /// Whether the disk that is being filled has all rows of this member, or all that are intact there.
    pub(super) fn has_copied(&self, node: NodeId) -> bool {
        (self.filling.as_ref())
            .is_some_and(|filling| filling.done.contains(&node) || filling.damaged.is_exhausted(node))
    }

    /// The time from which comparisons count for the refill, in monotonic microseconds.
    pub(crate) fn fills_from_us(&self) -> Option<u64> {
        self.filling.as_ref().and_then(|filling| filling.from_us)
    }
}

impl Disk<'_> {
    /// Whether this node must not answer for what its disk holds (rules S1, S2).
    pub(crate) fn abstains(&self) -> bool {
        !self.state.trust.is_confirmed() || self.state.trust.is_filling()
    }

    /// Whether this disk answers reads, confirmed or not, as part of a machine's surviving half of disks (rule T5).
    pub(crate) fn reads_in_half(&self) -> bool {
        self.half().is_some() && self.is_fit_for_half()
    }

    /// Whether this disk has lost nothing, as far as the members that are up can tell. After a start it first waits for
    /// the machine's other half of disks, which could expose it as an old copy.
    pub(in crate::replica) fn is_fit_for_half(&self) -> bool {
        let trust = &self.state.trust;
        let has_waited = (trust.patient_until_us).is_some_and(|until_us| until_us <= self.now().mono_us);
        let is_awaited = |node| node != self.me() && self.is_up(node) && !trust.answered.contains_key(&node);
        self.state.identity.disk == DataState::Whole
            && (trust.is_confirmed()
                || has_waited && !self.layout().members().iter().any(|member| is_awaited(member.id)))
    }

    /// Refuses to answer for copies of a bucket's keys in a partition, if the disk may have
    /// forgotten some. Hints were given to this disk itself, so they can be trusted unless the disk
    /// may be an old copy. If the bucket is unknown, this node may be one of its homes.
    pub(crate) fn refuse_if_abstaining(&self, partition: Partition, bucket: BucketId) -> Result<(), Refusal> {
        let may_be_home = || self.buckets().is_home(partition, bucket) != Some(false);
        if self.abstains() && !self.reads_in_half() && (!self.state.trust.is_confirmed() || may_be_home()) {
            Err(Refusal::Abstains)
        } else {
            Ok(())
        }
    }

    /// Refuses a get or listing if the disk abstains. Only a proven old copy refuses a salvage read (rule M11).
    pub(crate) fn refuse_read(&self, partition: Partition, bucket: BucketId, is_salvage: bool) -> Result<(), Refusal> {
        if is_salvage && !self.state.trust.is_condemned {
            return Ok(());
        }
        self.refuse_if_abstaining(partition, bucket)
    }

    /// Refuses a read only if the disk may be an old copy. That suffices for a repair's read, which need not be
    /// complete.
    pub(in crate::replica) fn refuse_if_unconfirmed(&self) -> Result<(), Refusal> {
        if self.abstains() && !self.state.trust.is_confirmed() {
            Err(Refusal::Abstains)
        } else {
            Ok(())
        }
    }

    /// Answers a member's announcement of its start, once that start is synced in the peer history.
    pub(in crate::replica) fn serve_announce(&mut self, from: NodeId, op: OpId, said: &Announcement) {
        let (known, is_news) = self.state.peer_history.announced(from, said);
        let mut seq = self.io().storage.last_write();
        if is_news {
            seq = self.write_peer_history();
        }
        let run = self.state.trust.announcement.run;
        let answer = Message::Announced { op, known, run };
        if known == PriorKnowledge::Later {
            // Tell a member at once that its disk is an old copy, even if this disk hangs: that answer needs no sync.
            self.reply(from, answer);
        } else {
            self.reply_when_synced(seq, from, answer);
        }
    }

    /// Notes the tick bounds of other members, as gossip reports them.
    pub(crate) fn note_bounds(&mut self) {
        let (io, history) = (self.fingerprints.io(), &mut self.state.peer_history);
        let mut is_news = false;
        for member in io
            .config
            .layout
            .members()
            .iter()
            .filter(|member| member.id != io.config.node)
        {
            let facts = io.membership.gossip.facts_of(member.id);
            is_news |= facts.is_some_and(|facts| history.told(member.id, facts));
        }
        if history.is_write_due(is_news, io.now) {
            self.write_peer_history();
        }
    }

    /// The actor that another member's disk had when this node last heard of it.
    pub(crate) fn actor_of_peer(&self, node: NodeId) -> Option<ActorId> {
        self.state.peer_history.actor_of(node)
    }

    fn write_peer_history(&mut self) -> WriteSeq {
        let mut batch = Batch::default();
        self.state.peer_history.write(&mut batch);
        self.write(batch, Tick(0))
    }

    /// Records a member's answer to this node's announcement. [`Self::judge_trust`] concludes at the end of the input.
    pub(super) fn confirmed_by(&mut self, node: NodeId, known: PriorKnowledge, run: u64) {
        self.io_mut().membership.gossip.set_connected_run(node, Some(run));
        if known == PriorKnowledge::OtherData && self.state.identity.disk != DataState::Whole {
            let io = self.io_mut();
            io.membership.gossip.disown_earlier_facts(io.clock, io.effects);
        }
        match known {
            PriorKnowledge::Nothing => {}
            PriorKnowledge::OtherData if self.state.identity.disk == DataState::New => self.begin_filling(),
            // The member knew this node with another disk, but the present one is complete or already refilling.
            PriorKnowledge::OtherData => {}
            PriorKnowledge::Later => {
                self.tell(ClusterEvent::OldCopyFound { by: node });
                self.state.trust.is_condemned = true;
                self.state.trust.confirmed_in = None;
                return self.set_data_state(DataState::Old);
            }
        }
        self.state.trust.answered.insert(node, run);
    }

    /// Decides whether enough members have confirmed the disk: a majority, this node included. Shortly after the start
    /// it waits for all members that gossip does not report as down.
    pub(crate) fn judge_trust(&mut self) {
        if self.state.trust.is_confirmed() {
            return;
        }
        if self.state.trust.is_condemned {
            return self.emit(Effect::PutDataAside);
        }
        let patient_until_us = *self
            .state
            .trust
            .patient_until_us
            .get_or_insert(self.now().after_ms(PATIENCE_MS));
        let is_patient = self.now().mono_us < patient_until_us;
        let members = self.layout().members().iter().map(|member| member.id);
        let answered = |node: &NodeId| *node == self.me() || self.state.trust.answered.contains_key(node);
        let is_awaited = |node: &NodeId| is_patient && !answered(node) && !self.membership().gossip.is_down(*node);
        if members.clone().any(|node| is_awaited(&node)) || !self.layout().has_voter_majority(answered) {
            return;
        }
        invariant!(
            self,
            self.state.identity.disk != DataState::Old,
            "rule S1: an old copy is never confirmed"
        );
        if self.state.identity.disk == DataState::New {
            self.state.identity.disk = DataState::Whole;
        }
        self.state.identity.proven_bound = None;
        let mut batch = Batch::default();
        self.state.identity.write(&mut batch);
        let bound = self.state.clock.raise_by_one(&mut batch);
        let seq = self.write(batch, Tick(0));
        self.state.clock.bound_written(bound, seq);
        self.state.trust.confirmed_in = Some(seq);
        self.announce_trust();
        let others = members.filter(|node| *node != self.config().node);
        let up: Vec<NodeId> = others.filter(|node| self.is_up(*node)).collect();
        self.io_mut().follow_ups.catch_up.extend(up);
    }

    fn set_data_state(&mut self, disk: DataState) {
        self.state.identity.disk = disk;
        let mut batch = Batch::default();
        self.state.identity.write(&mut batch);
        self.write(batch, Tick(0));
    }

    fn announce_trust(&mut self) {
        let trust = self.state.trust.trust();
        self.io_mut().membership.gossip.set_trust(trust);
    }

    /// Resets the progress of copying rows from other homes, which was valid only for the previous layout.
    pub(in crate::replica) fn forget_layout(&mut self) {
        self.state.filled_from.clear();
        let layout = self.layout();
        self.state.trust.begin_layout(layout);
    }

    /// Begins to refill this disk, because this node had another data directory before.
    pub(in crate::replica) fn begin_filling(&mut self) {
        self.set_data_state(DataState::Lost);
        self.state.trust.filling = Some(Filling::default());
        self.state.filled_from.clear();
        self.announce_trust();
    }

    /// Sets the time from which comparisons count for the refill, unless it is set already.
    pub(crate) fn plan_filling(&mut self) {
        let wait_ms = self.config().message_life_ms.saturating_mul(LIVES_TO_WAIT);
        let from_us = self.now().after_ms(wait_ms);
        if let Some(filling) = &mut self.state.trust.filling
            && filling.from_us.is_none()
        {
            filling.from_us = Some(from_us);
            self.tell(ClusterEvent::Filling);
        }
    }

    /// The trust of a member's disk by gossip, if the gossip is about the process run that has answered this node.
    pub(crate) fn trust_of(&self, node: NodeId) -> Option<Trust> {
        let facts = self.membership().gossip.facts_of(node)?;
        (self.state.trust.answered.get(&node) == Some(&facts.run)).then_some(facts.trust)
    }

    /// Whether gossip about a member that is up describes the process run that has answered over the present
    /// connection.
    pub(crate) fn is_gossip_current(&self, node: NodeId) -> bool {
        self.trust_of(node).is_some() && !self.state.trust.announcing.contains(&node)
    }

    /// Records for the refill that a comparison with a member has covered all rows. `missing` holds the rows that this
    /// node lacked, or `None` if there were too many or not all are known. Returns whether all intact rows of the member
    /// are here now, so that its acceptor states must be copied next (rule C6).
    pub(crate) fn compared(&mut self, node: NodeId, begun_us: u64, missing: Option<BTreeSet<MissingRow>>) -> bool {
        // A comparison with a member that is refilling or unconfirmed does not count, because it may lack rows itself.
        let is_sound = self.trust_of(node) == Some(Trust::Sound);
        let is_damaged = (self.membership().gossip.facts_of(node)).is_some_and(|facts| facts.pieces.is_damaged);
        let (sought, now_us) = (self.buckets().sought(), self.now().mono_us);
        let Some(filling) = &mut self.state.trust.filling else {
            return false;
        };
        let counts = is_sound && filling.from_us.is_some_and(|from_us| begun_us >= from_us);
        let (Some(missing), true) = (missing, counts) else {
            return false;
        };
        let before = filling.missing.insert(node, missing);
        // The verdict must not change while the acceptor states are copied, because it decides what their copy means.
        if filling.done.contains(&node) || filling.copying.contains(&node) {
            return false;
        }
        let now = &filling.missing[&node];
        let lasting = before.as_ref().map(|before| before.intersection(now));
        // Rows also stay missing while too few sound members are up to say whether their bucket is lost (rule B8). Any
        // other row of an intact member can still be copied, and may be the one that makes the bucket known.
        let is_sought = |(_, key): &MissingRow| bucket_of_row(key).is_some_and(|(_, id)| sought.contains(&id));
        let may_stall = is_damaged || lasting.clone().is_some_and(|mut rows| rows.all(is_sought));
        let lasting_count = lasting.map(Iterator::count);
        let is_copied = if let Some(count @ 1..) = lasting_count.filter(|_| may_stall) {
            filling.damaged.note_missing(node, count, now_us)
        } else {
            filling.damaged.forget(node);
            now.is_empty() || lasting_count == Some(0)
        };
        is_copied && filling.copying.insert(node)
    }

    /// Records that copying a member's acceptor states has ended. A failed copy is retried after the next comparison.
    pub(in crate::replica) fn acceptor_states_copied(&mut self, node: NodeId, is_whole: bool) {
        if let Some(filling) = &mut self.state.trust.filling
            && filling.copying.remove(&node)
            && is_whole
            && !filling.damaged.exhaust(node)
        {
            filling.done.insert(node);
            invariant!(
                self,
                (self.state.trust.fills_from_us()).is_some_and(|from_us| from_us <= self.now().mono_us),
                "rules S2, C6: a refill counts a source only after the forgotten answers have expired"
            );
            self.end_filling_if_full();
        }
    }

    pub(crate) fn end_filling_if_full(&mut self) {
        let Some(filling) = &self.state.trust.filling else {
            return;
        };
        let layout = self.layout();
        let (quorums, mut partitions) = (self.buckets().registry().quorums(layout), layout.partitions());
        // W homes stored each write, perhaps the lost disk among them. So the refill must compare with enough other
        // homes to reach at least one of the other W - 1.
        let mut depends_on_fellows = false;
        let mut is_full = |partition: Partition, (n, w): (u8, u8)| {
            let homes: Vec<NodeId> = layout.old_homes(partition, n).collect();
            let count = layout.old_list(partition, n).len();
            let compared = homes.iter().filter(|home| filling.done.contains(home)).count();
            // Cap W at a majority, because only a majority has stored a round's result, however high W is.
            let w = usize::from(w).clamp(1, majority(count));
            let needed = (count - w + 1).min(homes.len().saturating_sub(1));
            let compared = compared + usize::from(self.is_planted(Planted::RefillEndsEarly));
            depends_on_fellows |= self.depends_on_fellows(&homes, needed);
            !homes.contains(&self.me()) || compared >= needed && !self.lacks_sound_home(partition, n.into())
        };
        if self.sources_to_fill_from().is_empty()
            && partitions.all(|partition| quorums.iter().all(|quorum| is_full(partition, *quorum)))
        {
            if depends_on_fellows {
                self.require_salvage_of_old_rows();
            }
            self.end_filling();
        }
    }

    pub(super) fn end_filling(&mut self) {
        self.state.trust.filling = None;
        self.set_data_state(DataState::Whole);
        self.forget_refill();
        self.announce_trust();
        self.tell(ClusterEvent::Filled);
    }

    /// The members from some of which this node must still copy rows. The set is empty once the node is filled.
    ///
    /// After a lost disk the node must also hear enough voters, in any layout. It may have voted for a next layout, and
    /// must then not help the current one to a quorum again (rule S2).
    pub(crate) fn sources_to_fill_from(&self) -> BTreeSet<NodeId> {
        let (layout, me, is_lost) = (self.layout(), self.me(), self.state.trust.is_filling());
        let mut wanted: Vec<(Partition, Copies)> =
            is_lost.then_some((Partition(0), N_ALL.into())).into_iter().collect();
        if layout.is_joint() {
            for n in self.buckets().copies_to_fill() {
                wanted.extend(
                    layout
                        .partitions()
                        .filter(|partition| layout.must_fill(me, *partition, n))
                        .map(|partition| (partition, n)),
                );
            }
        }
        let mut sources = BTreeSet::new();
        for (partition, n) in wanted {
            let homes = layout.old_homes(partition, n).filter(|home| !is_lost || *home != me);
            let (copied, left): (Vec<_>, Vec<_>) =
                homes.partition(|home| *home == me || self.state.filled_from.contains(home));
            let is_one_enough = !is_lost && !copied.is_empty() && self.is_planted(Planted::FilledFromOneHome);
            if copied.len() < layout.sources_needed(n) && !is_one_enough {
                sources.extend(left);
            }
        }
        sources
    }

    /// Whether copying rows from `begun_us` on counts. A lost disk first waits until its forgotten answers have
    /// expired.
    pub(crate) fn may_fill_at(&self, begun_us: u64) -> bool {
        let trust = &self.state.trust;
        trust.is_confirmed()
            && (!trust.is_filling() || trust.fills_from_us().is_some_and(|from_us| from_us <= begun_us))
    }

    pub(crate) fn note_filled_from(&mut self, source: NodeId) {
        self.state.filled_from.insert(source);
    }
}

//! Stores the *facts* that members gossip about themselves, and chooses those for the next datagram (rule F4).
//!
//! Each member writes only its own facts. The highest (generation, version) wins, so datagrams may arrive late or
//! twice. Every datagram carries its sender's facts and those of a few other members: changed facts first, and then all
//! in turn. So changes spread fast, and a member that was away learns everything, although nobody records who knows
//! what.
//!
//! A higher tick bound or another disk usage gets no priority. Under load they change on every member all the time, and
//! hundreds of members would leave no room in the datagrams for changes of hints (rule Q3). Those also go before all
//! other changes, because after a start or a new layout every member has some.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::types::ids::{NodeId, Partition};
use crate::types::member::facts::{Hinted, MemberFacts, NodeFacts};
use crate::types::member::identity::Generation;

/// Changed facts have priority in this many gossip datagrams of each member, as foca's membership updates do.
const NEWS_REPEATS: u8 = 10;

/// The latest facts that each member is known to have gossiped about itself.
#[derive(Debug, Default)]
pub(crate) struct FactTable {
    known: BTreeMap<NodeId, KnownFacts>,
    /// The other members that hold any hints. Kept apart because every read needs this set, which is usually empty.
    with_hints: BTreeSet<NodeId>,
    /// How many times this node has forwarded another member's facts in a datagram.
    sent_count: u64,
}

#[derive(Debug)]
struct KnownFacts {
    member: MemberFacts,
    /// Facts with a higher priority are gossiped first. Each sending lowers the priority by one.
    priority: u8,
    /// The value of [`FactTable::sent_count`] when this member's facts were last forwarded.
    last_sent: u64,
    /// Whether these facts hide those of another run with the same generation, so that their member must be sent them.
    is_disputed: bool,
}

/// The gossip priority that a member's facts get when they replace earlier ones.
fn priority_of(before: &MemberFacts, after: &MemberFacts) -> u8 {
    let routinely_changed = NodeFacts {
        tick_bound: after.facts.tick_bound,
        disk_used_bytes: after.facts.disk_used_bytes,
        disk_total_bytes: after.facts.disk_total_bytes,
        ..before.facts.clone()
    };
    if before.facts.hinted != after.facts.hinted || before.facts.pieces != after.facts.pieces {
        2 * NEWS_REPEATS
    } else if before.generation != after.generation || routinely_changed != after.facts {
        NEWS_REPEATS
    } else {
        0
    }
}

/// Whether two runs of a member have taken the same gossip generation. That can happen after a disk was wiped, because
/// its boot count restarts.
fn collide(one: &MemberFacts, other: &MemberFacts) -> bool {
    one.generation == other.generation && one.facts.run != other.facts.run
}

impl FactTable {
    pub(super) fn collides_with(&self, stated: &MemberFacts) -> bool {
        (self.known.get(&stated.node)).is_some_and(|known| collide(&known.member, stated))
    }

    /// Stores a member's gossiped facts, unless newer ones are known.
    pub(crate) fn learn(&mut self, member: MemberFacts) {
        let (priority, last_sent) = match self.known.get_mut(&member.node) {
            Some(known) if known.member.age() >= member.age() => {
                known.is_disputed |= collide(&known.member, &member);
                return;
            }
            Some(known) => (known.priority.max(priority_of(&known.member, &member)), known.last_sent),
            None => (NEWS_REPEATS, 0),
        };
        if member.facts.hinted == Hinted::Only(Vec::new()) {
            self.with_hints.remove(&member.node);
        } else {
            self.with_hints.insert(member.node);
        }
        let known = KnownFacts {
            member,
            priority,
            last_sent,
            is_disputed: false,
        };
        self.known.insert(known.member.node, known);
    }

    pub(super) fn forget(&mut self, node: NodeId) {
        self.known.remove(&node);
        self.with_hints.remove(&node);
    }

    pub(crate) fn of(&self, node: NodeId) -> Option<&NodeFacts> {
        self.known.get(&node).map(|known| &known.member.facts)
    }

    /// The gossip generation in which a member stated its latest known facts.
    pub(crate) fn generation_of(&self, node: NodeId) -> Option<Generation> {
        self.known.get(&node).map(|known| known.member.generation)
    }

    /// Changes the facts that this node gossips about itself, and raises their version.
    pub(crate) fn change(&mut self, me: NodeId, change: impl FnOnce(&mut NodeFacts)) {
        if let Some(KnownFacts { member, .. }) = self.known.get_mut(&me) {
            let before = member.facts.clone();
            change(&mut member.facts);
            if member.facts != before {
                member.version += 1;
            }
        }
    }

    /// Republishes this node's facts under its new gossip generation.
    pub(crate) fn renew(&mut self, me: NodeId, generation: Generation) {
        if let Some(known) = self.known.get_mut(&me) {
            known.member.generation = generation;
        }
    }

    /// Chooses the facts that a datagram to `to` carries: this node's own, then other members' by priority. At equal
    /// priority, the facts that have waited longest go first.
    pub(crate) fn piggyback(&mut self, me: NodeId, to: NodeId, count_max: usize) -> Vec<MemberFacts> {
        let mut chosen = Vec::from_iter(self.known.get(&me).map(|known| known.member.clone()));
        if let Some(known) = self.known.get_mut(&to)
            && core::mem::take(&mut known.is_disputed)
        {
            chosen.push(known.member.clone());
        }
        while chosen.len() < count_max {
            let is_wanted = |node| node != to && !chosen.iter().any(|other| other.node == node);
            let wanted = self.known.values_mut().filter(|known| is_wanted(known.member.node));
            let Some(next) = wanted.min_by_key(|known| (Reverse(known.priority), known.last_sent)) else {
                break;
            };
            self.sent_count += 1;
            next.last_sent = self.sent_count;
            next.priority = next.priority.saturating_sub(1);
            chosen.push(next.member.clone());
        }
        chosen
    }

    pub(crate) fn all_hint_holders(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.with_hints.iter().copied()
    }

    /// The other members that may hold hints for a partition.
    pub(crate) fn hint_holders(&self, partition: Partition) -> impl Iterator<Item = NodeId> + '_ {
        let may_hold = move |node: &NodeId| self.of(*node).is_some_and(|facts| facts.hinted.may_hold(partition));
        self.with_hints.iter().copied().filter(may_hold)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ids::{ActorId, Tick};
    use crate::types::member::facts::Trust;

    fn member_facts(node: u64, boot: u64, version: u64, used: u64) -> MemberFacts {
        MemberFacts {
            node: NodeId(node),
            generation: Generation::of_boot(boot),
            version,
            facts: NodeFacts {
                actor: ActorId(node),
                boot,
                epoch: 1,
                format_level: 1,
                disk_used_bytes: used,
                disk_total_bytes: 100,
                hinted: Hinted::Only(Vec::new()),
                run: boot,
                tick_bound: Tick(0),
                trust: Trust::Sound,
                is_ending: false,
                pieces: Default::default(),
            },
        }
    }

    #[test]
    fn the_newest_facts_win_in_any_order() {
        let versions = [
            member_facts(1, 1, 9, 10),
            member_facts(1, 2, 1, 20),
            member_facts(1, 2, 2, 30),
        ];
        for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0], [2, 0, 1]] {
            let mut facts = FactTable::default();
            for at in order {
                facts.learn(versions[at].clone());
            }
            assert_eq!(facts.of(NodeId(1)).map(|facts| facts.disk_used_bytes), Some(30));
        }
    }

    /// Every change once counted as news. Under load, the members with the lowest ids then took all the room.
    #[test]
    fn news_goes_first_while_all_members_change_routinely() {
        let (me, to, holder) = (NodeId(1), NodeId(2), NodeId(99));
        let mut facts = FactTable::default();
        let mut version = 0;
        let mut send = |facts: &mut FactTable| {
            version += 1;
            (1..holder.0).for_each(|node| facts.learn(member_facts(node, 1, version, version)));
            let chosen = facts.piggyback(me, to, 3);
            assert_eq!(chosen[0].node, me);
            [chosen[1].node, chosen[2].node]
        };
        facts.learn(member_facts(holder.0, 1, 1, 0));
        for _ in 0..50 * usize::from(NEWS_REPEATS) {
            send(&mut facts);
        }
        let in_turn: BTreeSet<NodeId> = (0..49).flat_map(|_| send(&mut facts)).collect();
        assert_eq!(
            in_turn,
            (3..=holder.0).map(NodeId).collect(),
            "all but sender and receiver"
        );
        let mut news = member_facts(holder.0, 1, 2, 0);
        news.facts.hinted = Hinted::Many;
        facts.learn(news);
        // All other members have news as well: they have started again.
        (3..holder.0).for_each(|node| facts.learn(member_facts(node, 2, 1, 0)));
        for _ in 0..NEWS_REPEATS {
            assert_eq!(send(&mut facts)[0], holder);
        }
        assert!(!send(&mut facts).contains(&holder), "the other news has its turn");
        assert!(facts.hint_holders(Partition(4)).eq([holder]));
        facts.learn(member_facts(holder.0, 1, 3, 0));
        assert_eq!(facts.hint_holders(Partition(4)).count(), 0);
    }

    #[test]
    fn a_long_list_of_hinted_partitions_becomes_many() {
        let partitions: Vec<Partition> = (0..40).map(Partition).collect();
        assert!(Hinted::of(&partitions).may_hold(Partition(99)));
        let few = Hinted::of(&[Partition(9), Partition(3), Partition(9)]);
        assert_eq!(few, Hinted::Only(Vec::from([Partition(3), Partition(9)])));
        assert!(few.may_hold(Partition(9)) && !few.may_hold(Partition(4)));
    }
}

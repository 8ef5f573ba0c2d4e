//! What this node has heard of the other members' disks (rule S1). It shows when a member's disk
//! was restored from an old copy, which the disk itself cannot tell.
//!
//! At each start a node tells every member its actor, the number of the start and its tick bound. A
//! member that has heard of a later start, or of a higher bound from an earlier run, says so.
//! Starts are noted on disk before they are answered. Bounds come with gossip while a node writes,
//! and each higher one is noted on disk too: only they show a copy that was restored within one run.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::types::announcement::{Announcement, FormerActor, PriorKnowledge};
use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::ids::{ActorId, NodeId, Tick};
use crate::types::member::facts::NodeFacts;
use crate::types::storage::{Batch, ReadError, Space, Storage};
use crate::types::time::Now;

/// The key of the row in [`Space::Meta`] that stores the history of the other members' disks.
pub(crate) const HEARD_KEY: &[u8] = b"heard";

/// The format version in the first byte of the peer history's row.
const HEARD_VERSION: u8 = 1;

/// After the peer history was written for gossip, the next such write waits a second for each this many members. All
/// members share one row, so both its length and its rate of change grow with them.
const MEMBERS_PER_SECOND_OF_PAUSE: usize = 25;

/// What this node has heard of one member's data directory, its starts and its tick bounds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct PeerRecord {
    actor: ActorId,
    born_ms: u64,
    /// The id of the member's latest known process run, and the number of that start.
    run: u64,
    boot: u64,
    /// The highest tick bound heard from the member's latest run.
    bound: Tick,
    /// The highest start number and the highest tick bound heard from the member's earlier runs.
    boot_before: u64,
    bound_before: Tick,
    /// The member's data directory has replaced an earlier one.
    is_replacement: bool,
}

/// What this node has heard of the data directories of all other members.
#[derive(Debug, Default)]
pub(crate) struct PeerHistory {
    members: BTreeMap<NodeId, PeerRecord>,
    /// Gossip has changed the peer history since it was last written to disk.
    is_unwritten: bool,
    /// Changes from gossip are not written to disk before this time, in monotonic microseconds.
    paused_until_us: u64,
}

impl PeerHistory {
    /// Reads the stored peer history. A damaged one begins anew, because the members announce themselves again.
    pub(crate) fn read(storage: &dyn Storage) -> Result<Self, ReadError> {
        let row = match storage.get(Space::Meta, HEARD_KEY) {
            Ok(Some(row)) => row,
            Ok(None) | Err(ReadError::Corrupt) => return Ok(Self::default()),
            Err(error) => return Err(error),
        };
        let members = decode(&row).unwrap_or_default();
        Ok(Self {
            members,
            ..Self::default()
        })
    }

    pub(super) fn actor_of(&self, node: NodeId) -> Option<ActorId> {
        self.members.get(&node).map(|record| record.actor)
    }

    /// Whether the history knows the member under this actor, and has no later boot or higher tick bound for it.
    pub(super) fn knows_nothing_after(&self, node: NodeId, actor: ActorId, boot: u64, bound: Tick) -> bool {
        let past = self.members.get(&node);
        past.is_some_and(|past| past.actor == actor && past.boot <= boot && past.bound.max(past.bound_before) <= bound)
    }

    /// Records a member's announcement of its start. Returns what was known before, and whether a write is needed.
    pub(crate) fn announced(&mut self, node: NodeId, said: &Announcement) -> (PriorKnowledge, bool) {
        let fresh = PeerRecord::beginning_with(said);
        let Some(past) = self.members.get_mut(&node) else {
            self.members.insert(node, fresh);
            return (PriorKnowledge::Nothing, true);
        };
        if past.actor != said.actor {
            let is_newer = if said.former.actor == past.actor {
                past.ends_with(&said.former)
            } else {
                // A new data directory is recognised by its first boot. After that, the directory that was
                // created later is the newer one.
                said.boot == 1 || said.born_ms > past.born_ms
            };
            if is_newer {
                *past = PeerRecord {
                    is_replacement: true,
                    ..fresh
                };
            }
            let known = if is_newer {
                PriorKnowledge::OtherData
            } else {
                PriorKnowledge::Later
            };
            return (known, is_newer);
        }
        if past.run == said.run {
            // Gossip may have reported this start first, but it must still be written before it is answered.
            return (past.judge(said), self.is_unwritten);
        }
        let next = PeerRecord {
            boot_before: past.boot_before.max(past.boot),
            bound_before: past.bound_before.max(past.bound),
            is_replacement: past.is_replacement,
            ..fresh
        };
        let known = next.judge(said);
        let is_news = known != PriorKnowledge::Later;
        if is_news {
            *past = next;
        }
        (known, is_news)
    }

    /// Records the tick bound that a member reports in gossip. Returns whether the history should be written.
    pub(crate) fn told(&mut self, node: NodeId, facts: &NodeFacts) -> bool {
        let NodeFacts {
            actor,
            boot,
            run,
            tick_bound: bound,
            ..
        } = *facts;
        let Some(past) = self.members.get_mut(&node) else {
            // The member is unknown, because this node has lost its history or has had no announcement yet.
            let first = PeerRecord::beginning_with(&Announcement {
                actor,
                born_ms: 0,
                run,
                boot,
                bound,
                former: FormerActor::default(),
            });
            self.members.insert(node, first);
            return true;
        };
        if past.actor != actor {
            return false;
        }
        if past.run != run && boot > past.boot {
            // The member has restarted, and has not announced that to this node yet. Later gossip about its earlier run
            // is ignored.
            past.boot_before = past.boot_before.max(past.boot);
            past.bound_before = past.bound_before.max(past.bound);
            (past.run, past.boot, past.bound) = (run, boot, bound);
            return true;
        } else if past.run != run || past.bound >= bound {
            return false;
        }
        past.bound = bound;
        true
    }

    /// Whether to write the changes from gossip now. `is_news` says that gossip has just made a change worth writing.
    pub(crate) fn is_write_due(&mut self, is_news: bool, now: Now) -> bool {
        self.is_unwritten |= is_news;
        let is_due = self.is_unwritten && now.mono_us >= self.paused_until_us;
        if is_due {
            let pause_s = (self.members.len() / MEMBERS_PER_SECOND_OF_PAUSE) as u64;
            self.paused_until_us = now.after_ms(pause_s * 1_000);
        }
        is_due
    }

    pub(crate) fn write(&mut self, batch: &mut Batch) {
        self.is_unwritten = false;
        let mut row = Encoder::with_capacity(2 + self.members.len() * 64);
        row.u8(HEARD_VERSION);
        row.count(self.members.len());
        for (node, past) in &self.members {
            row.u64(node.0);
            row.u64(past.actor.0);
            row.u64(past.born_ms);
            row.u64(past.run);
            row.u64(past.boot);
            row.u64(past.bound.0);
            row.u64(past.boot_before);
            row.u64(past.bound_before.0);
            row.flag(past.is_replacement);
        }
        batch.put(Space::Meta, HEARD_KEY.to_vec(), row.into_vec());
    }
}

impl PeerRecord {
    /// Creates the record of a member from the first announcement that this node hears.
    const fn beginning_with(said: &Announcement) -> Self {
        Self {
            actor: said.actor,
            born_ms: said.born_ms,
            run: said.run,
            boot: said.boot,
            bound: said.bound,
            boot_before: 0,
            bound_before: Tick(0),
            is_replacement: false,
        }
    }

    /// Whether this node has heard nothing later than the start and tick bound with which the former actor ended.
    fn ends_with(&self, former: &FormerActor) -> bool {
        let (boot, bound) = (self.boot.max(self.boot_before), self.bound.max(self.bound_before));
        boot < former.boot && bound <= former.bound
    }

    const fn judge(&self, said: &Announcement) -> PriorKnowledge {
        if self.boot_before >= said.boot || self.bound_before.0 > said.bound.0 {
            PriorKnowledge::Later
        } else if self.is_replacement {
            PriorKnowledge::OtherData
        } else {
            PriorKnowledge::Nothing
        }
    }
}

/// The highest tick bound of each member in a stored history. A damaged row has none.
pub(crate) fn bounds_heard_in(row: &[u8]) -> Vec<(NodeId, Tick)> {
    let members = decode(row).unwrap_or_default().into_iter();
    Vec::from_iter(members.map(|(node, past)| (node, past.bound.max(past.bound_before))))
}

fn decode(row: &[u8]) -> Result<BTreeMap<NodeId, PeerRecord>, DecodeError> {
    let mut reader = Decoder::over_slice(row);
    match reader.u8()? {
        HEARD_VERSION => {}
        version => return Err(DecodeError::UnknownVersion { what: "heard", version }),
    }
    let mut members = BTreeMap::new();
    for _ in 0..reader.count(65)? {
        let node = NodeId(reader.u64()?);
        let past = PeerRecord {
            actor: ActorId(reader.u64()?),
            born_ms: reader.u64()?,
            run: reader.u64()?,
            boot: reader.u64()?,
            bound: Tick(reader.u64()?),
            boot_before: reader.u64()?,
            bound_before: Tick(reader.u64()?),
            is_replacement: reader.flag("replacement")?,
        };
        members.insert(node, past);
    }
    reader.finish()?;
    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::member::facts::{Hinted, Trust};

    const NODE: NodeId = NodeId(4);

    fn start(run: u64, boot: u64, bound: u64) -> Announcement {
        Announcement {
            actor: ActorId(9),
            born_ms: 1_000,
            run,
            boot,
            bound: Tick(bound),
            former: FormerActor::default(),
        }
    }

    /// What a run of that many boots tells.
    fn facts(run: u64, bound: u64) -> NodeFacts {
        NodeFacts {
            actor: ActorId(9),
            boot: run + 3,
            epoch: 1,
            format_level: 1,
            disk_used_bytes: 0,
            disk_total_bytes: 0,
            hinted: Hinted::Only(Vec::new()),
            run,
            tick_bound: Tick(bound),
            trust: Trust::Sound,
            is_ending: false,
            pieces: Default::default(),
        }
    }

    #[test]
    fn starts_that_follow_one_another_are_told_of_nothing() {
        let mut heard = PeerHistory::default();
        assert_eq!(heard.announced(NODE, &start(1, 1, 0)), (PriorKnowledge::Nothing, true));
        heard.told(NODE, &facts(1, 50));
        assert_eq!(
            heard.announced(NODE, &start(1, 1, 0)),
            (PriorKnowledge::Nothing, false),
            "said twice"
        );
        assert_eq!(heard.announced(NODE, &start(2, 2, 50)), (PriorKnowledge::Nothing, true));
        heard.told(NODE, &facts(2, 90));
        assert_eq!(
            heard.announced(NODE, &start(2, 2, 50)),
            (PriorKnowledge::Nothing, false)
        );
    }

    #[test]
    fn a_copy_from_an_earlier_boot_is_known_for_one() {
        let mut heard = PeerHistory::default();
        heard.announced(NODE, &start(1, 4, 10));
        heard.announced(NODE, &start(2, 5, 10));
        for run in [3, 3] {
            assert_eq!(
                heard.announced(NODE, &start(run, 5, 10)),
                (PriorKnowledge::Later, false)
            );
        }
        assert_eq!(
            heard.announced(NODE, &start(4, 6, 10)),
            (PriorKnowledge::Nothing, true),
            "the disk itself"
        );
    }

    #[test]
    fn a_copy_from_within_a_boot_is_known_by_its_bound() {
        let mut heard = PeerHistory::default();
        heard.announced(NODE, &start(1, 4, 10));
        heard.told(NODE, &facts(1, 80));
        assert_eq!(heard.announced(NODE, &start(2, 5, 60)), (PriorKnowledge::Later, false));
        assert_eq!(
            heard.announced(NODE, &start(3, 5, 80)),
            (PriorKnowledge::Nothing, true),
            "the disk itself"
        );
    }

    #[test]
    fn a_run_that_announced_itself_to_others_is_known_from_gossip() {
        let mut heard = PeerHistory::default();
        heard.announced(NODE, &start(1, 4, 10));
        heard.told(NODE, &facts(2, 70));
        assert_eq!(
            heard.announced(NODE, &start(2, 5, 40)),
            (PriorKnowledge::Nothing, false),
            "itself"
        );
        heard.told(NODE, &facts(1, 90));
        assert_eq!(
            heard.announced(NODE, &start(2, 5, 40)),
            (PriorKnowledge::Nothing, false),
            "news of an earlier run are late"
        );
        assert_eq!(heard.announced(NODE, &start(3, 6, 60)), (PriorKnowledge::Later, false));
    }

    #[test]
    fn other_data_are_newer_or_older_by_their_birth() {
        let mut heard = PeerHistory::default();
        heard.announced(NODE, &start(1, 4, 10));
        let new = |run, boot| Announcement {
            actor: ActorId(10),
            born_ms: 2_000,
            ..start(run, boot, 0)
        };
        assert_eq!(heard.announced(NODE, &new(2, 2)), (PriorKnowledge::OtherData, true));
        assert_eq!(
            heard.announced(NODE, &start(3, 9, 99)),
            (PriorKnowledge::Later, false),
            "an old copy of the old data"
        );
        let first = Announcement {
            born_ms: 5,
            ..new(4, 1)
        };
        let first = Announcement {
            actor: ActorId(11),
            ..first
        };
        assert_eq!(
            heard.announced(NODE, &first),
            (PriorKnowledge::OtherData, true),
            "however its clock stands"
        );
    }

    #[test]
    fn data_that_go_on_under_another_actor_are_known_and_so_are_copies_of_them() {
        let reborn = |actor, run, boot, bound| Announcement {
            actor: ActorId(actor),
            born_ms: 1_001,
            former: FormerActor {
                actor: ActorId(9),
                boot,
                bound: Tick(bound),
            },
            ..start(run, boot, bound)
        };
        let mut heard = PeerHistory::default();
        heard.announced(NODE, &start(1, 4, 10));
        heard.told(NODE, &facts(1, 80));
        assert_eq!(
            heard.announced(NODE, &reborn(12, 2, 5, 60)),
            (PriorKnowledge::Later, false),
            "a copy from within the boot"
        );
        assert_eq!(
            heard.announced(NODE, &reborn(12, 2, 4, 90)),
            (PriorKnowledge::Later, false),
            "a copy from an earlier boot"
        );
        assert_eq!(
            heard.announced(NODE, &reborn(13, 3, 5, 80)),
            (PriorKnowledge::OtherData, true),
            "the disk itself"
        );
        assert_eq!(
            heard.announced(NODE, &reborn(14, 4, 5, 80)),
            (PriorKnowledge::Later, false),
            "a copy from before it went on under another actor"
        );
    }

    #[test]
    fn among_many_members_gossip_waits_for_a_pause_but_an_announcement_does_not() {
        let at_s = |seconds: u64| Now {
            wall_ms: 0,
            mono_us: seconds * 1_000_000,
        };
        let mut heard = PeerHistory::default();
        for node in 0..100 {
            heard.told(NodeId(node), &facts(1, 10));
        }
        assert!(heard.is_write_due(true, at_s(0)));
        heard.write(&mut Batch::default());
        let is_news = heard.told(NODE, &facts(2, 10));
        assert!(is_news && !heard.is_write_due(is_news, at_s(3)));
        assert_eq!(heard.announced(NODE, &start(2, 5, 10)), (PriorKnowledge::Nothing, true));
        assert!(heard.is_write_due(false, at_s(4)), "the news is not forgotten");
        heard.write(&mut Batch::default());
        assert!(!heard.is_write_due(false, at_s(60)));
    }

    #[test]
    fn what_is_written_is_read_again_and_what_is_damaged_is_forgotten() {
        let mut heard = PeerHistory::default();
        heard.announced(NODE, &start(1, 4, 10));
        heard.told(NODE, &facts(1, 80));
        let mut batch = Batch::default();
        heard.write(&mut batch);
        let (_, _, Some(row)) = &batch.changes[0] else {
            panic!("a row");
        };
        assert_eq!(decode(row), Ok(heard.members));
        for cut in 0..row.len() {
            assert!(decode(&row[..cut]).is_err());
        }
    }
}

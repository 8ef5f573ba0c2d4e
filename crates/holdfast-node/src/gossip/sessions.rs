//! Protects gossip against replays: decides which encrypted datagrams are fresh.
//!
//! A node listens to one process of each member, and accepts each of its datagram counters once. Another process must
//! first echo the node's challenge, which changes with every accepted datagram. An empty datagram tells it the
//! challenge. This takes one round trip after a start, and needs no disk and no clock.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_core::types::ids::NodeId;

use super::seal::{Challenges, SealHeader, open, seal};

/// The size of the replay window: how many counters behind the highest are remembered.
const WINDOW: u64 = 64;
/// The most unanswered datagrams that are resent when their receiver turns out to be a new process.
const RESENT_MAX: usize = 8;
/// The age up to which an unanswered datagram is resent. Gossip carries the time, so an older one would mislead.
const RESENT_WITHIN: Duration = Duration::from_millis(500);

/// What this process knows of the datagrams from and to each member.
pub(super) struct DatagramSessions {
    me: NodeId,
    process: u64,
    counter: u64,
    first_challenge: u64,
    /// The gossip keys. The first seals outgoing datagrams, and any may open incoming ones.
    pub(super) keys: Vec<[u8; 32]>,
    members: BTreeMap<NodeId, Session>,
}

struct Session {
    challenges: Challenges,
    window: Option<ReplayWindow>,
    unanswered: VecDeque<(Instant, Bytes)>,
}

struct ReplayWindow {
    process: u64,
    highest: u64,
    /// A bitmap in which bit n says that the counter `highest - n` was seen.
    seen: u64,
}

impl ReplayWindow {
    /// Records a datagram's counter. Returns false if the counter was seen before, or is too old to tell.
    const fn is_new(&mut self, counter: u64) -> bool {
        if counter > self.highest {
            let ahead = counter - self.highest;
            self.seen = if ahead >= WINDOW { 0 } else { self.seen << ahead };
            self.seen |= 1;
            self.highest = counter;
            return true;
        }
        let behind = self.highest - counter;
        if behind >= WINDOW || self.seen & (1 << behind) != 0 {
            return false;
        }
        self.seen |= 1 << behind;
        true
    }
}

/// A datagram that a member once sealed for this node.
pub(super) struct OpenedDatagram {
    pub(super) from: NodeId,
    /// The stamp of the sender's process.
    pub(super) process: u64,
    /// The datagram's contents. They are `None` if it may be a replay, and empty if it only carried a challenge.
    pub(super) bytes: Option<Bytes>,
    /// Whether this is the member's latest datagram, so that its source address is where the member is now.
    pub(super) is_newest: bool,
    /// Sealed datagrams to send back to this datagram's source address.
    pub(super) replies: Vec<Vec<u8>>,
}

impl Session {
    fn take_unanswered(&mut self, now: Instant) -> Vec<Bytes> {
        let recent = self
            .unanswered
            .drain(..)
            .filter(|(sent, _)| now < *sent + RESENT_WITHIN);
        recent.map(|(_, bytes)| bytes).collect()
    }
}

impl DatagramSessions {
    /// Creates a process's gossip sessions. `first_challenge` must be random.
    pub(super) const fn new(keys: Vec<[u8; 32]>, me: NodeId, process: u64, first_challenge: u64) -> Self {
        Self {
            me,
            process,
            counter: 0,
            first_challenge,
            keys,
            members: BTreeMap::new(),
        }
    }

    fn session(&mut self, member: NodeId) -> &mut Session {
        self.members.entry(member).or_insert(Session {
            challenges: Challenges {
                own: self.first_challenge,
                echo: 0,
            },
            window: None,
            unanswered: VecDeque::new(),
        })
    }

    /// Seals a datagram for one member.
    pub(super) fn seal(&mut self, to: NodeId, bytes: &Bytes, now: Instant) -> Option<Vec<u8>> {
        let session = self.session(to);
        if session.unanswered.len() == RESENT_MAX {
            session.unanswered.pop_front();
        }
        session.unanswered.push_back((now, bytes.clone()));
        let challenges = session.challenges;
        self.seal_with(to, challenges, bytes)
    }

    fn seal_with(&mut self, to: NodeId, challenges: Challenges, bytes: &[u8]) -> Option<Vec<u8>> {
        let header = SealHeader {
            sender: self.me,
            process: self.process,
            counter: self.counter,
            challenges,
        };
        self.counter += 1;
        seal(self.keys.first()?, header, to, bytes)
    }

    /// Opens a datagram and checks its freshness. Returns `None`, and keeps no state, if no member sealed it for us.
    pub(super) fn open(&mut self, sealed: &[u8], now: Instant) -> Option<OpenedDatagram> {
        let (header, bytes) = self.keys.iter().find_map(|key| open(key, self.me, sealed))?;
        let SealHeader {
            sender: from,
            process,
            counter,
            challenges,
        } = header;
        let session = self.session(from);
        let window = session.window.as_mut();
        let may_begin = challenges.echo == session.challenges.own;
        let continues = window.is_some_and(|known| known.process == process && known.is_new(counter));
        if !continues && !may_begin {
            // An empty stale datagram gets no reply, or two nodes could answer each other for ever.
            let answer = (!bytes.is_empty()).then_some(Challenges {
                echo: challenges.own,
                ..session.challenges
            });
            let replies = Vec::from_iter(answer.and_then(|answer| self.seal_with(from, answer, &[])));
            return Some(OpenedDatagram {
                from,
                process,
                bytes: None,
                is_newest: false,
                replies,
            });
        }
        let mut again = session.take_unanswered(now);
        if continues {
            again.clear();
        } else {
            session.window = Some(ReplayWindow {
                process,
                highest: counter,
                seen: u64::MAX,
            });
        }
        session.challenges.own = session.challenges.own.wrapping_add(1);
        session.challenges.echo = challenges.own;
        let is_newest = session.window.as_ref().is_some_and(|known| known.highest == counter);
        let replies = again.iter().filter_map(|bytes| self.seal(from, bytes, now)).collect();
        Some(OpenedDatagram {
            from,
            process,
            bytes: Some(bytes),
            is_newest,
            replies,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use super::*;

    const ALICE: NodeId = NodeId(1);
    const BOB: NodeId = NodeId(2);
    static NOW: LazyLock<Instant> = LazyLock::new(Instant::now);

    fn start(node: NodeId, process: u64) -> DatagramSessions {
        DatagramSessions::new(vec![[7; 32]], node, process, process << 32)
    }

    fn for_bob(alice: &mut DatagramSessions) -> Vec<u8> {
        alice.seal(BOB, &Bytes::from_static(b"up"), *NOW).expect("sealed")
    }

    fn accepts(bob: &mut DatagramSessions, sealed: &[u8]) -> bool {
        bob.open(sealed, *NOW).is_some_and(|opened| opened.bytes.is_some())
    }

    /// Delivers a datagram and all replies. Returns the accepted ones that had contents.
    fn deliver(from: &mut DatagramSessions, to: &mut DatagramSessions, sealed: Vec<u8>) -> Vec<Vec<u8>> {
        let opened = to.open(&sealed, *NOW).expect("of a member");
        let mut accepted = Vec::from_iter(opened.bytes.filter(|bytes| !bytes.is_empty()).map(|_| sealed));
        accepted.extend(opened.replies.into_iter().flat_map(|reply| deliver(to, from, reply)));
        accepted
    }

    fn tell(alice: &mut DatagramSessions, bob: &mut DatagramSessions) -> Vec<u8> {
        let sealed = for_bob(alice);
        deliver(alice, bob, sealed).pop().expect("it arrives")
    }

    /// A node that restarted had forgotten all counters, and accepted every recorded datagram.
    #[test]
    fn a_recorded_datagram_is_refused_after_the_receiver_restarted() {
        let (mut alice, mut bob) = (start(ALICE, 10), start(BOB, 20));
        let recorded = tell(&mut alice, &mut bob);
        assert!(deliver(&mut alice, &mut bob, recorded.clone()).is_empty());
        bob = start(BOB, 21);
        assert!(!accepts(&mut bob, &recorded));
        tell(&mut alice, &mut bob);
        assert!(!accepts(&mut bob, &recorded));
    }

    #[test]
    fn a_new_process_replaces_the_old_one_whatever_its_clock_says() {
        for process in [9, 11] {
            let (mut alice, mut bob) = (start(ALICE, 10), start(BOB, 20));
            let recorded = tell(&mut alice, &mut bob);
            // The answer to this replay tells the old process the current challenge.
            deliver(&mut alice, &mut bob, recorded.clone());
            let withheld = for_bob(&mut alice);
            tell(&mut start(ALICE, process), &mut bob);
            assert!(!accepts(&mut bob, &recorded) && !accepts(&mut bob, &withheld));
        }
    }

    #[test]
    fn a_process_that_resumes_from_a_snapshot_is_heard_again() {
        let (mut alice, mut bob) = (start(ALICE, 10), start(BOB, 20));
        alice.counter = 1_000;
        tell(&mut alice, &mut bob);
        alice.counter = 5;
        let refused = for_bob(&mut alice);
        assert!(deliver(&mut alice, &mut bob, refused).is_empty());
        tell(&mut alice, &mut bob);
    }

    #[test]
    fn datagrams_may_arrive_out_of_order_but_only_once() {
        let (mut alice, mut bob) = (start(ALICE, 10), start(BOB, 20));
        tell(&mut alice, &mut bob);
        let sealed: Vec<_> = (0..100).map(|_| for_bob(&mut alice)).collect();
        let is_newest = [90, 40, 40, 20, 99, 90].map(|at| {
            let opened = bob.open(&sealed[at], *NOW).expect("of a member");
            opened.bytes.map(|_| opened.is_newest)
        });
        assert_eq!(is_newest, [Some(true), Some(false), None, None, Some(true), None]);
    }

    #[test]
    fn a_retired_key_opens_nothing() {
        let (mut alice, mut bob) = (start(ALICE, 10), start(BOB, 20));
        alice.keys.push([8; 32]);
        bob.keys.insert(0, [8; 32]);
        tell(&mut alice, &mut bob);
        bob.keys.pop();
        assert!(!accepts(&mut bob, &for_bob(&mut alice)));
    }
}

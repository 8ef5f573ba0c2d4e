//! Dots, which name the writes of a key (rules D1, D2), and their parts.

id!(
    /// One incarnation of a node's disk. The id is new whenever the data directory is new, restored or found damaged
    /// (rule S1).
    ActorId(u64), "{:016x}"
);

id!(
    /// A hybrid logical clock value: 48 bits of Unix milliseconds, 16 of counter (rule D1). It orders the writes of a
    /// key, and breaks ties for `newest`.
    Tick(u64), "{:016x}"
);

/// The actor of every sibling that a Paxos round writes. If rounds used a home's actor, that home's next plain put
/// would supersede a sibling that is chosen and not yet committed (rule C2).
pub const ROUND_ACTOR: ActorId = ActorId(u64::MAX);

/// The import boundary: imported versions have ticks below this one, which a clock showed in 1987. In a bucket with a
/// source, clients' writes have ticks from here on (rule M1).
pub const IMPORT_BOUNDARY: Tick = Tick(1 << 55);

/// The life that marks a dot as imported. A low tick alone would also match the writes of a node whose clock shows
/// 1970.
pub const IMPORTED_LIFE: Life = Tick(IMPORT_BOUNDARY.0 - 1);

impl Tick {
    #[must_use]
    pub const fn from_millis(unix_ms: u64) -> Self {
        Self(unix_ms << 16)
    }

    #[must_use]
    pub const fn millis(self) -> u64 {
        self.0 >> 16
    }

    /// The next tick. Saturates, since a counter that wrapped would issue ticks twice.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

/// One incarnation of a node's copy of a key. It is named by the time when it began, as a tick that no other life of
/// that node has (rule D2).
pub type Life = Tick;

/// The name of one write of one key, for ever (rule D1).
///
/// Ordered by (tick, actor, life): `newest` chooses between siblings in this order.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Dot {
    /// The disk that issued this dot.
    pub actor: ActorId,
    /// The incarnation of the issuing disk's copy of the key.
    pub life: Life,
    /// The write's logical time, which is above every tick that its coordinator had seen for the key.
    pub tick: Tick,
}

impl Ord for Dot {
    fn cmp(&self, other: &Self) -> core::cmp::Ordering {
        (self.tick, self.actor, self.life).cmp(&(other.tick, other.actor, other.life))
    }
}

impl PartialOrd for Dot {
    fn partial_cmp(&self, other: &Self) -> Option<core::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Dot {
    #[must_use]
    pub const fn is_imported(self) -> bool {
        self.life.0 == IMPORTED_LIFE.0
    }
}

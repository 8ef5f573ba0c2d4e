//! The true history, which only the simulator knows: which client wrote what and when, which dots
//! each write got and in which order, what each dot was entitled to replace, and what each disk has
//! synced.
//!
//! Checkers judge nodes by it, and never by the nodes' own contexts, because a context that claims
//! too much is the very fault to be found.
//!
//! **Invariant**: the dots of a key are numbered in the true order in which they were written. A
//! dot can only have replaced dots with smaller numbers. The `past` of a dot contains the `past` of
//! each dot in it.
//!
//! **Weak**: a blind write counts as having replaced everything issued before it, whether or not
//! its coordinator had seen it. The checkers of replacement look from the other side.

pub mod chosen;
pub mod chunks;
mod durable;
mod index_set;
pub mod row_history;
mod uploads;
pub mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::layout::{Layout, N_ALL};
use holdfast_core::registry::Registry;
use holdfast_core::types::bucket::{BucketSettings, Copies};
use holdfast_core::types::content::{Content, DATE_HEADER, Manifest};
use holdfast_core::types::context::Context;
use holdfast_core::types::ids::{ActorId, BucketId, Dot, Life, NodeId, RequestId, SYSTEM_BUCKET, Tick};
use holdfast_core::types::place::Place;
use holdfast_core::types::record::Record;
use holdfast_core::wire::request::PutOutcome;

pub use durable::DurableCopies;
pub use index_set::IndexSet;
pub use uploads::{PartTruth, UploadTruth, UploadsTruth};

/// Unix time in milliseconds at true time 0.
pub const EPOCH_MS: u64 = 1_800_000_000_000;

/// The number of a node in the run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct NodeIx(pub usize);

/// The number of a key, in the order of first writes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct KeyIx(pub usize);

/// The number of a client's write, in the order in which they began.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WriteIx(pub usize);

/// The number of a key's dot, in the order in which they were issued.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DotIx(pub usize);

/// The object that a write stores.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WrittenObject {
    pub deletion: bool,
    pub size: u64,
    pub etag: String,
    pub headers: Vec<(String, String)>,
    /// The body, if it is stored with the record.
    pub inline: Bytes,
    /// The parts, if the body is in chunks.
    pub manifest: Option<Manifest>,
}

impl WrittenObject {
    #[must_use]
    pub const fn deletion() -> Self {
        Self {
            deletion: true,
            size: 0,
            etag: String::new(),
            headers: Vec::new(),
            inline: Bytes::new(),
            manifest: None,
        }
    }

    /// Whether a sibling has this content.
    #[must_use]
    pub fn is(&self, content: &Content) -> bool {
        // The coordinator adds the date, not the client (rule D1).
        let written = content.headers.iter().filter(|(name, _)| name != DATE_HEADER);
        content.is_deletion() == self.deletion
            && content.size == self.size
            && content.etag == self.etag
            && written.eq(self.headers.iter().filter(|(name, _)| name != DATE_HEADER))
    }
}

/// What a client has seen of a key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClientContext {
    /// The context that it was given.
    pub context: Context,
    /// The dots that it saw, and everything that they had replaced.
    pub seen: IndexSet,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Acknowledgement {
    /// When the client got the reply.
    pub at_us: u64,
    /// The dot in the reply.
    pub dot: DotIx,
    /// Whether W homes had synced it. A write that stand-ins took is concurrent with what the homes
    /// do meanwhile.
    pub by_homes: bool,
}

#[derive(Clone, Debug)]
pub struct WriteTruth {
    pub request: RequestId,
    pub key: KeyIx,
    pub expected: WrittenObject,
    /// What the client had seen. `None`: a blind write.
    pub known: Option<ClientContext>,
    /// When the client first sent it.
    pub invoked_us: u64,
    pub acked: Option<Acknowledgement>,
    /// Every attempt got the reply *nothing changed*.
    pub refused: bool,
    /// Some attempt got no certain reply, so it may take effect late. Rule D7 allows that.
    pub abandoned: bool,
    /// From when no read may show the write under any dot: a blind write that began after its
    /// acknowledgement was acknowledged.
    pub replaced_us: Option<u64>,
    pub dots: Vec<DotIx>,
}

#[derive(Clone, Debug)]
pub struct DotTruth {
    pub dot: Dot,
    pub write: WriteIx,
    pub content: Content,
    /// What it was entitled to replace, with everything that those dots had replaced.
    pub past: IndexSet,
    /// From when no read may show it: a write that replaced it was acknowledged.
    pub dead_us: Option<u64>,
    /// The first later blind write whose reply showed that it replaced this one.
    pub replaced_by: Option<DotIx>,
}

#[derive(Clone, Debug)]
pub struct KeyTruth {
    pub place: Place,
    pub settings: BucketSettings,
    /// In the newest layout.
    pub homes: Vec<NodeId>,
    /// The least N that its bucket has had.
    pub n_least: u8,
    /// In the order in which they were issued.
    pub dots: Vec<DotTruth>,
    pub by_dot: BTreeMap<Dot, DotIx>,
    /// The last tick in each life.
    pub issued: BTreeMap<(ActorId, Life), Tick>,
    /// In the order of their acknowledgement.
    pub acked: Vec<WriteIx>,
    /// Deletions whose tombstone a home has removed, with everything that they had replaced.
    pub forgotten: IndexSet,
    /// The deletions that were siblings of a tombstone when a home removed it.
    pub erased: IndexSet,
}

#[derive(Clone, Debug, Default)]
pub struct Truth {
    /// Rows of closed uploads that a home has removed.
    pub uploads_forgotten: BTreeSet<Vec<u8>>,
    keys: Vec<KeyTruth>,
    by_row: BTreeMap<Vec<u8>, KeyIx>,
    by_name: BTreeMap<(BucketId, String), KeyIx>,
    writes: Vec<WriteTruth>,
    by_request: BTreeMap<RequestId, WriteIx>,
    actors: BTreeMap<ActorId, NodeIx>,
    /// What each disk would have after a power cut, by the number of the node.
    pub copies: Vec<DurableCopies>,
    pub uploads: UploadsTruth,
    /// Whether the layout has changed.
    pub has_moved: bool,
    /// The layout in which a write was answered, by its coordinator, dot and homes.
    answered_in: BTreeMap<(NodeId, Dot, Vec<NodeId>), Arc<Layout>>,
}

/// The N of a bucket. The registry's grows with the cluster.
#[must_use]
pub fn copies_of(settings: &BucketSettings) -> Copies {
    if settings.id == SYSTEM_BUCKET {
        N_ALL.into()
    } else {
        settings.copies()
    }
}

impl Truth {
    /// The beginning of a run.
    #[must_use]
    pub fn new(nodes: usize) -> Self {
        Self {
            copies: vec![DurableCopies::default(); nodes],
            ..Self::default()
        }
    }

    /// Adds a key, unless it is known.
    pub fn key(&mut self, place: Place, settings: BucketSettings, homes: Vec<NodeId>) -> KeyIx {
        let row = place.row_key();
        if let Some(key) = self.by_row.get(&row) {
            return *key;
        }
        let key = KeyIx(self.keys.len());
        self.by_row.insert(row, key);
        self.by_name.insert((place.bucket, place.key.clone()), key);
        self.keys.push(KeyTruth {
            place,
            settings,
            homes,
            n_least: settings.n,
            dots: Vec::new(),
            by_dot: BTreeMap::new(),
            issued: BTreeMap::new(),
            acked: Vec::new(),
            forgotten: IndexSet::new(),
            erased: IndexSet::new(),
        });
        key
    }

    /// A newer layout was chosen.
    pub fn follow(&mut self, layout: &Layout) {
        self.has_moved = true;
        for key in &mut self.keys {
            key.homes = layout.homes(key.place.partition, copies_of(&key.settings)).collect();
            key.n_least = key.n_least.min(layout.n_of(copies_of(&key.settings))[1]);
        }
    }

    /// A coordinator answers a write while it has this layout.
    pub fn answer_in(&mut self, outcome: &PutOutcome, layout: Arc<Layout>) {
        self.answered_in.insert(
            (outcome.coordinator, outcome.dot, outcome.preference_list.clone()),
            layout,
        );
    }

    /// The layout in which a write was answered. `None`: the run has only one.
    #[must_use]
    pub fn layout_of(&self, outcome: &PutOutcome) -> Option<&Arc<Layout>> {
        self.answered_in
            .get(&(outcome.coordinator, outcome.dot, outcome.preference_list.clone()))
    }

    /// The old and the new homes of an answered write, and how many of each must have it (rules B2, L3).
    #[must_use]
    pub fn quorums(&self, key: KeyIx, outcome: &PutOutcome, w: u8) -> [(Vec<NodeId>, usize); 2] {
        let of = self.of(key);
        let (partition, n) = (of.place.partition, copies_of(&of.settings));
        let layout = self.layout_of(outcome);
        let is_majority = n.n == N_ALL || layout.is_some_and(|layout| layout.n_of(n) != [n.n; 2]);
        let sets = match layout {
            Some(layout) => [
                layout.old_homes(partition, n).collect(),
                layout.new_homes(partition, n).to_vec(),
            ],
            None => [of.homes.clone(), Vec::new()],
        };
        sets.map(|homes| {
            let needed = homes
                .len()
                .min(if is_majority { homes.len() / 2 + 1 } else { w.into() });
            (homes, needed)
        })
    }

    /// The key of a row on disk.
    #[must_use]
    pub fn key_of_row(&self, row: &[u8]) -> Option<KeyIx> {
        self.by_row.get(row).copied()
    }

    #[must_use]
    pub fn key_of_name(&self, bucket: BucketId, name: &str) -> Option<KeyIx> {
        self.by_name.get(&(bucket, name.to_owned())).copied()
    }

    /// The keys of a bucket in the order of their names.
    pub fn keys_of(&self, bucket: BucketId) -> impl Iterator<Item = (&str, KeyIx)> {
        let names = self.by_name.range((bucket, String::new())..);
        names
            .take_while(move |((of, _), _)| *of == bucket)
            .map(|((_, name), key)| (name.as_str(), *key))
    }

    pub fn all_keys(&self) -> impl Iterator<Item = (KeyIx, &KeyTruth)> {
        self.keys.iter().enumerate().map(|(index, key)| (KeyIx(index), key))
    }

    #[must_use]
    pub fn of(&self, key: KeyIx) -> &KeyTruth {
        &self.keys[key.0]
    }

    #[must_use]
    pub fn write(&self, write: WriteIx) -> &WriteTruth {
        &self.writes[write.0]
    }

    #[must_use]
    pub fn write_of(&self, request: RequestId) -> Option<WriteIx> {
        self.by_request.get(&request).copied()
    }

    /// A client begins a write.
    pub fn begin_write(
        &mut self,
        now_us: u64,
        request: RequestId,
        key: KeyIx,
        expected: WrittenObject,
        known: Option<ClientContext>,
    ) -> WriteIx {
        let write = WriteIx(self.writes.len());
        self.by_request.insert(request, write);
        self.writes.push(WriteTruth {
            request,
            key,
            expected,
            known,
            invoked_us: now_us,
            acked: None,
            refused: false,
            abandoned: false,
            replaced_us: None,
            dots: Vec::new(),
        });
        write
    }

    /// Every attempt at a write got the reply *nothing changed*.
    pub fn refuse(&mut self, write: WriteIx) {
        self.writes[write.0].refused = true;
    }

    /// An attempt got no certain reply.
    pub fn abandon(&mut self, write: WriteIx) {
        self.writes[write.0].abandoned = true;
    }

    /// From now on, no read may show the write under any dot.
    pub fn replace(&mut self, write: WriteIx, now_us: u64) {
        self.writes[write.0].replaced_us.get_or_insert(now_us);
    }

    /// The client learned that its write is done.
    pub fn acknowledge(&mut self, now_us: u64, write: WriteIx, dot: DotIx, by_homes: bool) {
        let truth = &mut self.writes[write.0];
        if truth.acked.is_none() {
            truth.acked = Some(Acknowledgement {
                at_us: now_us,
                dot,
                by_homes,
            });
            self.keys[truth.key.0].acked.push(write);
        }
    }

    pub fn issue(&mut self, key: KeyIx, write: WriteIx, dot: Dot, content: Content) -> DotIx {
        let known = self.writes[write.0].known.as_ref();
        let truth = &mut self.keys[key.0];
        let index = DotIx(truth.dots.len());
        let past = known.map_or_else(|| IndexSet::below(index.0), |known| known.seen.clone());
        truth.by_dot.insert(dot, index);
        let issued = truth.issued.entry((dot.actor, dot.life)).or_default();
        *issued = (*issued).max(dot.tick);
        truth.dots.push(DotTruth {
            dot,
            write,
            content,
            past,
            dead_us: None,
            replaced_by: None,
        });
        self.writes[write.0].dots.push(index);
        index
    }

    /// From now on, no read may show the dot.
    pub fn kill(&mut self, key: KeyIx, dot: DotIx, now_us: u64) {
        self.keys[key.0].dots[dot.0].dead_us.get_or_insert(now_us);
    }

    /// The reply to a blind write showed that it replaced the dot.
    pub fn note_replaced_by(&mut self, key: KeyIx, dot: DotIx, by: DotIx) {
        if by > dot {
            self.keys[key.0].dots[dot.0].replaced_by.get_or_insert(by);
        }
    }

    /// The first node that wrote as this actor: `node`, if there was none.
    pub fn node_of_actor(&mut self, actor: ActorId, node: NodeIx) -> NodeIx {
        *self.actors.entry(actor).or_insert(node)
    }

    /// A home removed a tombstone.
    pub fn forget(&mut self, key: KeyIx, record: &Record) {
        let seen = self.seen_in(key, record);
        let of = &mut self.keys[key.0];
        of.forgotten.union(&seen);
        for sibling in record.siblings() {
            if let Some(dot) = of.by_dot.get(&sibling.dot) {
                of.erased.insert(dot.0);
            }
        }
    }

    /// A home forgot lives that its copy knew (rule G3). What only they covered is forgotten.
    pub fn forget_lives(&mut self, key: KeyIx, before: &Record, after: &Record) {
        let of = &mut self.keys[key.0];
        for (index, dot) in of.dots.iter().enumerate() {
            if before.context().covers(dot.dot) && !after.context().covers(dot.dot) {
                of.forgotten.insert(index);
            }
        }
    }

    /// The live dots of a record, and everything that they had replaced. Dots that nobody issued
    /// are left out.
    #[must_use]
    pub fn seen_in(&self, key: KeyIx, record: &Record) -> IndexSet {
        let truth = &self.keys[key.0];
        let mut seen = IndexSet::new();
        for sibling in record.siblings() {
            if let Some(index) = truth.by_dot.get(&sibling.dot) {
                seen.union(&truth.dots[index.0].past);
                seen.insert(index.0);
            }
        }
        seen
    }
}

/// The N of a bucket, which may have been deleted.
pub(crate) fn n_of_any(registry: &Registry, bucket: BucketId) -> Option<Copies> {
    registry.settings_of(bucket).map(|settings| settings.copies())
}

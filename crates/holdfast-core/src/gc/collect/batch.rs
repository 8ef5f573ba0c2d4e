//! The few hundred notes that a collection has in memory at a time, and what it asks which member about
//! them (rules D10, G3).

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use crate::gc::GcStep;
use crate::gc::absent::{Absent, ReplacedSibling};
use crate::gc::collect::gate::Gate;
use crate::gc::requests::GcRequests;
use crate::replica::parts::Parts;
use crate::replica::serve::replaced::{fingerprints_of_versions, load_for_versions};
use crate::replica::serve::tombstones::{is_ahead_of_time, load_for_tombstone, read_tombstone};
use crate::replica::step::Step;
use crate::types::content::ManifestPart;
use crate::types::garbage::{ChunkRange, GcReply, GcRequest, ReplacedBody, Tombstone, TombstoneKind};
use crate::types::ids::{NodeId, PartId, Partition};
use crate::types::place::{Place, first_u64};
use crate::types::planted::Planted;
use crate::types::storage::{Batch, Space};
use crate::wire::load::Load;

/// A note of garbage, with those of its parts that can go.
pub(super) struct Candidate {
    pub(super) key: Vec<u8>,
    pub(super) place: Place,
    pub(super) parts: Vec<ManifestPart>,
    /// The note has further parts, which a home has named.
    pub(super) is_partial: bool,
    /// The tombstone that can go. `None` for a body, and until tombstones are read.
    pub(super) tombstone: Option<Tombstone>,
    /// How many homes the key has.
    pub(super) n: u8,
    /// Nodes to ask about it.
    pub(super) homes: Vec<NodeId>,
    /// The replaced sibling, if its body is collected beside absent members or hints (rule X1).
    pub(super) replaced: Option<ReplacedSibling>,
}

impl Candidate {
    fn retain_parts(&mut self, can_go: impl FnMut(&ManifestPart) -> bool) {
        let count = self.parts.len();
        self.parts.retain(can_go);
        self.is_partial |= self.parts.len() < count;
    }

    /// Whether this candidate has nothing left to collect: all its parts are still referenced, or its key
    /// has a live sibling again.
    const fn is_kept_whole(&self) -> bool {
        self.parts.is_empty() && self.tombstone.is_none()
    }

    /// Begins the hashes by which a [`Gate`] recognises this garbage. They cover the note and the homes
    /// that were asked. They are keyed, so that no client can choose object keys whose hashes collide.
    fn hasher(&self, step: &GcStep<'_>) -> blake3::Hasher {
        let mut hasher = blake3::Hasher::new_keyed(&step.config().fingerprint_key.0);
        hasher.update(&[self.n, self.replaced.is_some().into()]);
        hasher.update(&(self.homes.len() as u32).to_be_bytes());
        for home in &self.homes {
            hasher.update(&home.0.to_be_bytes());
        }
        hasher.update(&self.key);
        hasher
    }

    fn asked_homes(&self, step: &GcStep<'_>) -> impl Iterator<Item = NodeId> + use<'_> {
        let only = step.is_planted(Planted::DeadUnasked).then(|| step.me());
        let homes = self.homes.iter().copied();
        homes.filter(move |home| only.is_none_or(|only| only == *home))
    }
}

fn part_hash(note: &blake3::Hasher, part: &ManifestPart) -> u64 {
    first_u64(&note.clone().update(&part.id.0.to_be_bytes()).finalize())
}

/// A key that is written and deleted again keeps its note, but its tombstone gets another hash.
fn tombstone_hash(note: &blake3::Hasher, tombstone: &Tombstone) -> u64 {
    let mut hasher = note.clone();
    hasher.update(&tombstone.digest.0);
    if let TombstoneKind::Lives(lives) = &tombstone.over {
        for (actor, life) in lives {
            hasher.update(&actor.0.to_be_bytes());
            hasher.update(&life.0.to_be_bytes());
        }
    }
    first_u64(&hasher.finalize())
}

#[derive(Default)]
pub(super) struct GarbageBatch {
    /// In the order of their keys.
    candidates: Vec<Candidate>,
    /// Parts and tombstones that were added.
    size: usize,
    /// Chunks that the members have not been asked to remove yet.
    unremoved: VecDeque<ChunkRange>,
    /// The homes that have agreed to the removal of each part, and of each tombstone by its digest.
    agreed_parts: BTreeSet<(NodeId, PartId)>,
    agreed_tombstones: BTreeSet<(NodeId, [u8; 16])>,
    /// The members that have agreed to the removal of each part of a replaced body.
    agreed_replaced: BTreeSet<(NodeId, PartId)>,
}

impl GarbageBatch {
    pub(super) fn add(&mut self, candidate: Candidate) {
        self.size += candidate.parts.len().max(1);
        self.candidates.push(candidate);
    }

    pub(super) const fn size(&self) -> usize {
        self.size
    }

    /// What [`Self::read_tombstones`] and [`Self::ask_homes`] read.
    pub(super) fn load(&self, step: &GcStep<'_>) -> Load {
        let of_note = |one: &Candidate| match one.replaced {
            Some(_) => Load::row(Space::Rows, &one.place.row_key()),
            None => load_for_tombstone(&one.key, &one.place),
        };
        let versions = load_for_versions(step.replica(), self.replaced_places());
        self.candidates.iter().map(of_note).fold(versions, Load::and)
    }

    fn replaced_places(&self) -> impl Iterator<Item = &Place> {
        let replaced = self.candidates.iter().filter(|one| one.replaced.is_some());
        replaced.map(|one| &one.place)
    }

    /// Reads the record or the upload of each note that has no parts.
    pub(super) fn read_tombstones(&mut self, step: &GcStep<'_>) {
        self.candidates.retain_mut(|candidate| {
            let Candidate { key, place, n, .. } = &*candidate;
            let stays = is_ahead_of_time(step.replica(), key, place);
            candidate.tombstone = read_tombstone(step.replica(), key, place, *n);
            !stays
        });
    }

    /// Adds to the gate what all homes have confirmed.
    pub(super) fn confirm(&self, step: &GcStep<'_>, gate: &mut Gate) {
        for candidate in &self.candidates {
            let note = candidate.hasher(step);
            let parts = candidate.parts.iter().map(|part| part_hash(&note, part));
            let tombstone = candidate.tombstone.iter().map(|one| tombstone_hash(&note, one));
            let partition = candidate.replaced.is_none().then_some(candidate.place.partition);
            gate.confirm(&candidate.key, partition, parts.chain(tombstone));
        }
    }

    /// Drops what has not waited at this gate. It waits for a later pass.
    pub(super) fn keep_confirmed(&mut self, step: &GcStep<'_>, gate: &Gate) {
        self.candidates.retain_mut(|candidate| {
            let note = candidate.hasher(step);
            if let Some(tombstone) = &candidate.tombstone {
                return gate.has_confirmed(tombstone_hash(&note, tombstone));
            }
            let has_confirmed = |part: &ManifestPart| gate.has_confirmed(part_hash(&note, part));
            candidate.retain_parts(has_confirmed);
            !candidate.parts.is_empty()
        });
    }

    /// Records what a home has agreed to, for [`Self::first_unagreed`].
    pub(super) fn note_answer(&mut self, home: NodeId, ask: &GcRequest, reply: &GcReply) {
        match (ask, reply) {
            (GcRequest::Named(asked), GcReply::Named(named)) => {
                let unnamed = asked.iter().filter(|(_, part)| !named.contains(part));
                self.agreed_parts.extend(unnamed.map(|(_, part)| (home, *part)));
            }
            (GcRequest::Tombstones(asked), GcReply::Otherwise(differing)) => {
                let same = (0..).zip(asked).filter(|(at, _)| !differing.contains(at));
                self.agreed_tombstones
                    .extend(same.map(|(_, tombstone)| (home, tombstone.digest.0)));
            }
            _ => {}
        }
    }

    /// Records which replaced bodies a member lets go.
    pub(super) fn note_objections(&mut self, member: NodeId, asked: &[ReplacedBody], objections: &[u32]) {
        let agreed = (0..).zip(asked).filter(|(at, _)| !objections.contains(at));
        let parts = agreed.flat_map(|(_, body)| &body.parts);
        self.agreed_replaced.extend(parts.map(|part| (member, *part)));
    }

    /// Drops the replaced bodies that some member has not let go, and returns the partition and the bytes of each.
    pub(super) fn drop_objected(&mut self, step: &GcStep<'_>) -> Vec<(Partition, u64)> {
        let agreed = &self.agreed_replaced;
        let is_agreed = |part: &ManifestPart| step.present_members().all(|member| agreed.contains(&(member, part.id)));
        let objected =
            (self.candidates).extract_if(.., |one| one.replaced.is_some() && !one.parts.iter().all(is_agreed));
        objected
            .map(|one| (one.place.partition, one.parts.iter().map(|part| part.size).sum()))
            .collect()
    }

    /// The key of a note whose garbage lacks the consent of a home. The batch was reduced by objections, so this finds a
    /// question that was never asked.
    pub(super) fn first_unagreed(&self) -> Option<&[u8]> {
        let has_agreed = |one: &Candidate, home: NodeId| {
            one.parts
                .iter()
                .all(|part| self.agreed_parts.contains(&(home, part.id)))
                && one
                    .tombstone
                    .iter()
                    .all(|tombstone| self.agreed_tombstones.contains(&(home, tombstone.digest.0)))
        };
        let is_unagreed = |one: &&Candidate| !one.homes.iter().all(|home| has_agreed(one, *home));
        self.candidates.iter().find(is_unagreed).map(|one| one.key.as_slice())
    }

    /// Drops parts that a home still names. A part that is listed twice has a damaged row on that home, which may never
    /// report it as garbage again. So its whole note is kept for a later pass.
    pub(super) fn drop_referenced(&mut self, listed: Vec<PartId>) {
        let mut named = BTreeSet::new();
        let uncertain = BTreeSet::from_iter(listed.into_iter().filter(|part| !named.insert(*part)));
        self.candidates
            .retain(|candidate| candidate.parts.iter().all(|part| !uncertain.contains(&part.id)));
        for candidate in &mut self.candidates {
            candidate.retain_parts(|part| !named.contains(&part.id));
        }
    }

    /// Drops tombstones that some home does not hold in exactly this form: it has not heard of the
    /// deletion, or has heard of a later write. They wait for a later pass.
    pub(super) fn drop_differing(&mut self, asked: &[Tombstone], otherwise: &[u32]) {
        let differing: BTreeSet<_> = otherwise
            .iter()
            .filter_map(|at| asked.get(*at as usize))
            .map(|tombstone| (&tombstone.place, &tombstone.over))
            .collect();
        let differs = |tombstone: &Tombstone| differing.contains(&(&tombstone.place, &tombstone.over));
        self.candidates
            .retain(|candidate| !candidate.tombstone.as_ref().is_some_and(differs));
    }

    /// Drops a body of which a part could not be removed, so that its notes stay.
    pub(super) fn drop_body_of(&mut self, part: PartId) {
        self.candidates
            .retain(|candidate| candidate.parts.iter().all(|other| other.id != part));
    }

    /// Takes out the notes that have nothing left to collect, and returns their keys.
    pub(super) fn take_kept_whole(&mut self) -> Vec<Vec<u8>> {
        let kept = self.candidates.extract_if(.., |candidate| candidate.is_kept_whole());
        kept.map(|candidate| candidate.key).collect()
    }

    /// How many bodies the batch has, and their bytes.
    pub(super) fn bodies(&self) -> (u32, u64) {
        let bodies = self.candidates.iter().filter(|candidate| !candidate.parts.is_empty());
        let bytes = self.parts().fold(0, |bytes, part| part.size.saturating_add(bytes));
        (bodies.count() as u32, bytes)
    }

    fn parts(&self) -> impl Iterator<Item = &ManifestPart> {
        self.candidates.iter().flat_map(|candidate| &candidate.parts)
    }

    /// Each tombstone with each of its homes.
    fn tombstones(&self, step: &GcStep<'_>) -> Vec<(NodeId, Tombstone)> {
        let mut tombstones = Vec::new();
        for candidate in &self.candidates {
            if let Some(tombstone) = &candidate.tombstone {
                tombstones.extend(candidate.asked_homes(step).map(|home| (home, tombstone.clone())));
            }
        }
        tombstones
    }

    /// Asks the homes which parts they name, and whether they hold the tombstones.
    pub(super) fn ask_homes(&self, step: &GcStep<'_>, requests: &mut GcRequests) {
        let names = self.candidates.iter().flat_map(|candidate| {
            candidate.asked_homes(step).flat_map(move |home| {
                let parts = candidate.parts.iter();
                parts.map(move |part| (home, (candidate.place.clone(), part.id)))
            })
        });
        requests.queue_names(names, GcRequest::Named);
        requests.queue_names(self.tombstones(step), GcRequest::Tombstones);
        let versions = fingerprints_of_versions(step.replica(), self.replaced_places());
        let replaced = self.candidates.iter().filter_map(|candidate| {
            Some(ReplacedBody {
                place: candidate.place.clone(),
                dot: candidate.replaced?.dot,
                is_new: candidate.replaced?.is_new,
                parts: candidate.parts.iter().map(|part| part.id).collect(),
                context: step
                    .rows()
                    .read_copy(&candidate.place)
                    .ok()?
                    .unwrap_or_default()
                    .record
                    .context()
                    .clone(),
                versions: *versions.get(&candidate.place.of_key())?,
            })
        });
        let names = replaced.flat_map(|body| step.present_members().map(move |member| (member, body.clone())));
        let absent = step.gc.pass.absent.as_ref().map(Absent::members).unwrap_or_default();
        requests.queue_names(names, |bodies| GcRequest::Replaced(absent.clone(), bodies));
    }

    /// Lists the chunks of all parts for [`Self::ask_to_remove`], and notes them for the members that are absent.
    pub(super) fn begin_removal(&mut self, step: &mut GcStep<'_>) {
        self.unremoved = self.parts().map(ChunkRange::of).collect();
        if step.gc.pass.absent.as_ref().and_then(Absent::first).is_some() {
            let mut batch = Batch::default();
            for candidate in &self.candidates {
                step.garbage_mut().note_owed(candidate.parts.clone(), &mut batch);
            }
            step.disk_mut().write_changes(batch);
        }
    }

    pub(super) fn has_unremoved(&self) -> bool {
        !self.unremoved.is_empty()
    }

    /// Asks all members that may hold them to remove the next chunks.
    pub(super) fn ask_to_remove(&mut self, step: &GcStep<'_>, requests: &mut GcRequests) {
        requests.queue_removal(&mut self.unremoved, step.present_members());
    }

    /// Asks the other homes to erase the tombstones. This node erases its own last: if another home fails
    /// before that, comparisons copy the tombstone back to all homes, and a later pass takes it.
    pub(super) fn ask_others_to_erase(&self, step: &GcStep<'_>, requests: &mut GcRequests) {
        let others = self.tombstones(step).into_iter().filter(|(home, _)| *home != step.me());
        requests.queue_names(others, GcRequest::Erase);
    }

    /// Erases this node's tombstones, and has the homes delete their notes of the bodies. A home deletes
    /// its note of a tombstone together with the tombstone.
    pub(super) fn ask_to_forget(&self, step: &GcStep<'_>, requests: &mut GcRequests) {
        let me = step.me();
        let own = self.tombstones(step).into_iter().filter(|(home, _)| *home == me);
        requests.queue_names(own, GcRequest::Erase);
        let bodies = self.candidates.iter().filter(|candidate| candidate.tombstone.is_none());
        let keys = bodies.flat_map(|candidate| {
            // A sweep finds bodies of keys that this node may not be a home of.
            let own = (!candidate.homes.contains(&me)).then_some(me);
            let nodes = candidate.homes.iter().copied().chain(own);
            // A home that has named a part may have dropped it since, and noted it under the same key.
            let nodes = nodes.filter(move |node| *node == me || !candidate.is_partial);
            nodes.map(|node| (node, candidate.key.clone()))
        });
        requests.queue_names(keys, GcRequest::Forget);
    }
}

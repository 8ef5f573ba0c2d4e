//! A collection's batch: the few hundred garbage notes that it has in memory at a time, and the requests that it sends
//! to the members about them (rules D10, G3).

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
use crate::types::invariant::invariant;
use crate::types::place::{Place, first_u64};
use crate::types::planted::Planted;
use crate::types::storage::{Batch, Space};
use crate::wire::load::Load;

/// A garbage note, with those parts of its body that may be deleted.
pub(super) struct Candidate {
    pub(super) key: Vec<u8>,
    pub(super) place: Place,
    pub(super) parts: Vec<ManifestPart>,
    /// Whether some parts of this dead body stay, because a home still references them or they missed the gate.
    pub(super) is_partial: bool,
    /// The tombstone to collect. `None` if this garbage is a dead body, or its tombstone has not been read yet.
    pub(super) tombstone: Option<Tombstone>,
    /// How many homes the key has.
    pub(super) n: u8,
    /// The nodes that must agree to the deletion of this garbage.
    pub(super) homes: Vec<NodeId>,
    /// The replaced sibling, if its body is collected although members are absent or hold hints (rule X1).
    pub(super) replaced: Option<ReplacedSibling>,
}

impl Candidate {
    fn retain_parts(&mut self, can_go: impl FnMut(&ManifestPart) -> bool) {
        let count = self.parts.len();
        self.parts.retain(can_go);
        self.is_partial |= self.parts.len() < count;
    }

    /// Whether nothing of this garbage may be deleted: all its parts are in use, or its key was written again.
    const fn is_kept_whole(&self) -> bool {
        self.parts.is_empty() && self.tombstone.is_none()
    }

    /// Begins the hash by which a [`Gate`] remembers this garbage. It covers the garbage row's key and the homes that
    /// were asked. The hash is keyed, so that no client can choose object keys whose hashes collide.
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

/// The hash by which a [`Gate`] remembers a tombstone. It changes if the key is written and deleted again.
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
    /// The dead bodies and tombstones that may be deleted, sorted by the keys of their garbage rows.
    candidates: Vec<Candidate>,
    /// The number of dead bodies' parts and of tombstones that were added to this batch of garbage.
    size: usize,
    /// The garbage chunks that the members have not been asked to delete yet.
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

    /// The rows to prefetch for [`Self::read_tombstones`] and [`Self::ask_homes`].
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

    /// Reads the tombstone, a record or a closed upload, of each garbage note that has no parts.
    pub(super) fn read_tombstones(&mut self, step: &GcStep<'_>) {
        self.candidates.retain_mut(|candidate| {
            let Candidate { key, place, n, .. } = &*candidate;
            let stays = is_ahead_of_time(step.replica(), key, place);
            candidate.tombstone = read_tombstone(step.replica(), key, place, *n);
            !stays
        });
    }

    /// Records in `gate` that no home needs this garbage, so that it can be deleted after the gate's safety wait.
    pub(super) fn confirm(&self, step: &GcStep<'_>, gate: &mut Gate) {
        for candidate in &self.candidates {
            let note = candidate.hasher(step);
            let parts = candidate.parts.iter().map(|part| part_hash(&note, part));
            let tombstone = candidate.tombstone.iter().map(|one| tombstone_hash(&note, one));
            let partition = candidate.replaced.is_none().then_some(candidate.place.partition);
            gate.confirm(&candidate.key, partition, parts.chain(tombstone));
        }
    }

    /// Drops from the batch all garbage that was not confirmed before the gate's wait. A later pass collects it.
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

    /// Records which deletions a home has agreed to, for [`Self::first_unagreed`].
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

    /// Records the replaced bodies to whose removal a member has not objected.
    pub(super) fn note_objections(&mut self, member: NodeId, asked: &[ReplacedBody], objections: &[u32]) {
        let agreed = (0..).zip(asked).filter(|(at, _)| !objections.contains(at));
        let parts = agreed.flat_map(|(_, body)| &body.parts);
        self.agreed_replaced.extend(parts.map(|part| (member, *part)));
    }

    /// Spares the overwritten bodies whose deletion some member has not agreed to. Returns their partitions and bytes.
    pub(super) fn drop_objected(&mut self, step: &GcStep<'_>) -> Vec<(Partition, u64)> {
        let agreed = &self.agreed_replaced;
        let is_agreed = |part: &ManifestPart| step.present_members().all(|member| agreed.contains(&(member, part.id)));
        let objected =
            (self.candidates).extract_if(.., |one| one.replaced.is_some() && !one.parts.iter().all(is_agreed));
        objected
            .map(|one| (one.place.partition, one.parts.iter().map(|part| part.size).sum()))
            .collect()
    }

    /// The key of a garbage row whose deletion some home has not agreed to. Garbage with objections has already been
    /// spared, so this safety check finds a home that was never asked.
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

    /// Spares the parts of dead bodies that a home still references. A part that is listed twice has a damaged row on
    /// that home, which may never report it as garbage again. So its whole garbage row is kept for a later pass.
    pub(super) fn drop_referenced(&mut self, listed: Vec<PartId>) {
        let mut named = BTreeSet::new();
        let uncertain = BTreeSet::from_iter(listed.into_iter().filter(|part| !named.insert(*part)));
        self.candidates
            .retain(|candidate| candidate.parts.iter().all(|part| !uncertain.contains(&part.id)));
        for candidate in &mut self.candidates {
            candidate.retain_parts(|part| !named.contains(&part.id));
        }
    }

    /// Spares the tombstones that some home does not hold in exactly this form: the home has missed the deletion, or
    /// has seen a later write. These tombstones wait for a later pass of the garbage collector.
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

    /// Skips a dead body of which a part could not be deleted, so that its garbage rows stay on disk for a retry.
    pub(super) fn drop_body_of(&mut self, part: PartId) {
        self.candidates
            .retain(|candidate| candidate.parts.iter().all(|other| other.id != part));
    }

    /// Takes out the supposed garbage of which nothing may be deleted, and returns the keys of its garbage rows.
    pub(super) fn take_kept_whole(&mut self) -> Vec<Vec<u8>> {
        let kept = self.candidates.extract_if(.., |candidate| candidate.is_kept_whole());
        kept.map(|candidate| candidate.key).collect()
    }

    /// The number of dead bodies in this batch of garbage, and their bytes.
    pub(super) fn bodies(&self) -> (u32, u64) {
        let bodies = self.candidates.iter().filter(|candidate| !candidate.parts.is_empty());
        let bytes = self.parts().fold(0, |bytes, part| part.size.saturating_add(bytes));
        (bodies.count() as u32, bytes)
    }

    fn parts(&self) -> impl Iterator<Item = &ManifestPart> {
        self.candidates.iter().flat_map(|candidate| &candidate.parts)
    }

    /// Pairs each tombstone that is being collected with each home of its key.
    fn tombstones(&self, step: &GcStep<'_>) -> Vec<(NodeId, Tombstone)> {
        let mut tombstones = Vec::new();
        for candidate in &self.candidates {
            if let Some(tombstone) = &candidate.tombstone {
                tombstones.extend(candidate.asked_homes(step).map(|home| (home, tombstone.clone())));
            }
        }
        tombstones
    }

    /// Asks the homes which parts of the dead bodies they still reference, and whether they hold the tombstones.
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

    /// Lists the garbage chunks for [`Self::ask_to_remove`], and stores that absent members must delete them later.
    pub(super) fn begin_removal(&mut self, step: &mut GcStep<'_>, gate: &Gate) {
        let has_absent = step.gc.pass.absent.as_ref().and_then(Absent::first).is_some();
        let is_gate_open = |one: &Candidate| !has_absent && gate.partitions().contains(&one.place.partition);
        let is_replaced_body = |one: &Candidate| one.replaced.is_some() && one.tombstone.is_none();
        invariant!(
            step,
            self.candidates
                .iter()
                .all(|one| is_gate_open(one) || is_replaced_body(one)),
            "rules G1, X1: only replaced bodies go while a member is absent or holds hints"
        );
        self.unremoved = self.parts().map(ChunkRange::of).collect();
        if has_absent {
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

    /// Asks all present members that may hold chunks to delete the next garbage chunks.
    pub(super) fn ask_to_remove(&mut self, step: &GcStep<'_>, requests: &mut GcRequests) {
        requests.queue_removal(&mut self.unremoved, step.present_members());
    }

    /// Asks the other homes to erase the batch's tombstones. This node erases its own last: if another home fails
    /// first, comparisons copy the tombstone back to all homes, and a later pass collects it.
    pub(super) fn ask_others_to_erase(&self, step: &GcStep<'_>, requests: &mut GcRequests) {
        let others = self.tombstones(step).into_iter().filter(|(home, _)| *home != step.me());
        requests.queue_names(others, GcRequest::Erase);
    }

    /// Erases this node's collected tombstones, and has the homes delete their garbage rows of the freed bodies. A
    /// tombstone's garbage row is deleted together with the tombstone.
    pub(super) fn ask_to_forget(&self, step: &GcStep<'_>, requests: &mut GcRequests) {
        let me = step.me();
        let own = self.tombstones(step).into_iter().filter(|(home, _)| *home == me);
        requests.queue_names(own, GcRequest::Erase);
        let bodies = self.candidates.iter().filter(|candidate| candidate.tombstone.is_none());
        let keys = bodies.flat_map(|candidate| {
            // This node deletes its garbage row even if it is no home of the key: the daily sweep writes such rows.
            let own = (!candidate.homes.contains(&me)).then_some(me);
            let nodes = candidate.homes.iter().copied().chain(own);
            // Other homes keep the garbage row of a partly freed body: they may have added a part to it since.
            let nodes = nodes.filter(move |node| *node == me || !candidate.is_partial);
            nodes.map(|node| (node, candidate.key.clone()))
        });
        requests.queue_names(keys, GcRequest::Forget);
    }
}

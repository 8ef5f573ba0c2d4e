//! *A member tells a collector of every part that its disk names* (rule D10).
//!
//! An omission destroys data only if all homes make it, so this checker compares each answer with the disk. The answer
//! is computed between the arrival of the question and a later sync, so only rows that were there at both ends count.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::types::content::Manifest;
use holdfast_core::types::ids::PartId;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::format::rows::{decode, decode_manifest, decode_part, decode_upload};
use holdfast_core::wire::message::OpId;
use holdfast_core::wire::request::UploadState;
use holdfast_core::wire::round_message::Proposal;
use holdfast_store::MemoryStore;

use crate::checkers::garbage::forgotten::upload_key_of;
use crate::judgements::Judgement;
use crate::judgements::Unjudged::Declined;

/// A part, with the space and the key of a row that names it.
type Name = (PartId, Space, Vec<u8>);

/// The parts that are still in question, and where the disk named them when the question first reached it.
type Question = (BTreeSet<PartId>, BTreeSet<Name>);

/// The questions that have reached each disk, by member, collector and operation.
#[derive(Default, Debug)]
pub struct Questions(BTreeMap<(usize, usize, OpId), Question>);

impl Questions {
    /// Notes a question about the parts `asked`, of which the member can look up those in `readable`.
    pub fn note(
        &mut self,
        question: (usize, usize, OpId),
        disk: &MemoryStore,
        asked: BTreeSet<PartId>,
        readable: &BTreeSet<PartId>,
    ) {
        let first = || (asked.clone(), names(disk, readable));
        let (open, before) = self.0.entry(question).or_insert_with(first);
        // A piece handover asks again in the same operation, without the chunks that are no longer short (rule E7). Any
        // other change of the question excuses nothing, because a late answer would pass for a denial of the new parts.
        if asked.is_subset(open) {
            before.retain(|(part, ..)| asked.contains(part));
            *open = asked;
        }
    }

    pub fn check_answer(&self, question: (usize, usize, OpId), disk: &MemoryStore, named: &[PartId]) -> Judgement {
        let (_, before) = self
            .0
            .get(&question)
            .ok_or(Declined("the question was only for committed parts"))?;
        let omitted = before
            .iter()
            .map(|(part, ..)| *part)
            .filter(|part| !named.contains(part));
        let now = names(disk, &omitted.collect());
        Ok(before.intersection(&now).next().map(|(part, space, _)| {
            format!(
                "n{} denies that it names {part:?}, but a row of {space:?} does",
                question.0
            )
        }))
    }
}

/// Whether a sibling, an upload that may be open, or an unfinished proposal on this disk names the part.
#[must_use]
pub fn is_named(disk: &MemoryStore, part: PartId) -> bool {
    !names(disk, &BTreeSet::from([part])).is_empty()
}

/// Where siblings, uploads and unfinished proposals name these parts. An upload that the disk lacks may be open
/// elsewhere.
fn names(disk: &MemoryStore, parts: &BTreeSet<PartId>) -> BTreeSet<Name> {
    let of_manifest = |row: &[u8]| decode_manifest(row).map_or(Vec::new(), |Manifest { parts }| parts);
    let is_closed = |key: &[u8]| {
        let row = disk.get(Space::Uploads, upload_key_of(key)).ok().flatten();
        row.is_some_and(|row| decode_upload(row).is_ok_and(|row| row.info.state != UploadState::Open))
    };
    let mut names = BTreeSet::new();
    for space in [Space::Bodies, Space::Parts, Space::Proposals] {
        for (key, row) in disk.rows(space).take_while(|_| !parts.is_empty()) {
            let named = match space {
                Space::Bodies => Vec::from_iter(of_manifest(row).iter().map(|part| part.id)),
                Space::Parts if is_closed(key) => Vec::new(),
                Space::Parts => Vec::from_iter(decode_part(row).map(|row| row.part.part)),
                _ => {
                    let proposal: Proposal = decode("proposal", row).unwrap_or_default();
                    let copies = proposal.versions.iter().chain([&proposal.copy]);
                    let bodies = copies.flat_map(|copy| &copy.bodies);
                    Vec::from_iter(bodies.flat_map(|(_, body)| of_manifest(body)).map(|part| part.id))
                }
            };
            let asked = named.into_iter().filter(|part| parts.contains(part));
            names.extend(asked.map(|part| (part, space, key.to_vec())));
        }
    }
    names
}

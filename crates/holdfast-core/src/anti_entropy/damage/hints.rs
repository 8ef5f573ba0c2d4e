//! Repairs damaged hints on this node's disk (rule H3): reads all homes of the key, makes them
//! equal, and then deletes the hint.

use crate::anti_entropy::AntiEntropyStep;
use crate::anti_entropy::read_repair::ReadRepairOp;
use crate::bodies::hints::owe_chunk_anew;
use crate::replica::parts::Parts;
use crate::types::place::Place;
use crate::types::storage::Space;

impl AntiEntropyStep<'_> {
    /// Begins to repair the damaged hints. Runs again with each turn of the rotation, as a repair may need all homes.
    pub(crate) fn repair_hints(&mut self) {
        let mut has_rewritten = false;
        for (space, key) in self.hints().damaged() {
            if space == Space::ChunkHints {
                has_rewritten |= owe_chunk_anew(self.replica_mut(), &key);
            } else if let Some((place, _)) = Place::parse(&key) {
                // If only a body is damaged, the hint still accepts writes. It must not be deleted
                // if its record has changed since the homes were read, so the record is noted here.
                let record = self.hints().digest(&place);
                if ReadRepairOp::spawn(self, &place) {
                    self.hints_mut().note_repair(key, record);
                }
            }
        }
        if has_rewritten {
            self.hints_mut().recount();
        }
    }
}

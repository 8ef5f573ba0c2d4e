//! Checks that the hints of chunks and the rows of strays stay until their work is done (rules H3, E6).
//!
//! Comparisons and sweeps make up for a row that goes too early, so the end of a run seldom shows the mistake. These
//! checks therefore judge each removal of a row, by the writes that the disks have begun and completed.

use holdfast_core::bodies::placement::Placement;
use holdfast_core::types::erasure::Piece;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::storage::{Space, Storage};

use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::trace_text;
use crate::truth::chunks::ChunkTruth;
use crate::truth::n_of_any;
use crate::world::worklists::{Chunk, row_of_chunk};
use crate::world::{Process, World};

impl World {
    /// Checks the rows that a member has removed from its worklists in a step.
    pub(crate) fn check_worklists(&mut self, monitor: &mut Monitor, member: usize) {
        let of = &mut self.members[member];
        let (is_up, log) = (of.is_up(), &mut of.disk.worklists);
        log.listed = None;
        if !is_up {
            // The end of a process takes its pending writes along.
            log.pending.clear();
        }
        let (delisted, changed_hints) = (
            std::mem::take(&mut log.delisted),
            std::mem::take(&mut log.changed_hints),
        );
        for (_, id) in delisted {
            let log = &self.members[member].disk.worklists;
            let lists = [Space::Strays, Space::ChunkHints];
            let is_being_written = lists.iter().any(|list| log.awaited_write(*list, id).is_some());
            let is_needed = (monitor.chunks.by_id.get(&id)).is_some_and(|chunk| self.holds_needed_piece(member, chunk));
            let found = (is_being_written || is_needed).then(|| {
                let chunk = trace_text::chunk(id);
                format!("n{member} removes {chunk} from its worklist while it holds or writes a piece that homes need")
            });
            monitor.report(self.now_us, Promise::StraysListed, found);
        }
        for (chunk, struck) in changed_hints {
            self.rules.gates.note_hint(self.now_us, member, chunk.0);
            let found = struck
                .iter()
                .find_map(|home| self.check_struck_off(member, chunk, *home));
            monitor.report(self.now_us, Promise::HintsKept, found);
        }
    }

    /// Whether a member holds a stray, or a sound copy that some home has never stored, of a chunk that is neither
    /// garbage nor short.
    fn holds_needed_piece(&self, member: usize, chunk: &ChunkTruth) -> bool {
        let of = &self.members[member];
        let (Some(node), Some(stored)) = (self.node_of(member), of.disk.stored((chunk.partition, chunk.id))) else {
            return false;
        };
        let (placement, name) = (chunk.placement(node.layout()), (chunk.partition, chunk.id));
        let mut homes = placement.homes().filter_map(|home| self.number_of(home));
        let is_lacked = of.disk.store.has_chunk(name.0, name.1) && homes.any(|home| !self.has_stored(home, name));
        let own = placement.piece_of(of.id);
        of.disk.stamp == of.layout.as_ref().map(|layout| layout.stamp())
            && (is_lacked || stored.pieces.iter().any(|stored| Some(stored.piece) != own))
            && self.can_be_rebuilt(chunk)
    }

    fn has_stored(&self, member: usize, chunk: Chunk) -> bool {
        let disk = &self.members[member].disk;
        disk.worklists.written.contains(&chunk.1) || disk.has_had_chunk(chunk)
    }

    /// A stand-in that has a sound copy, or is writing one, owes it to a present home until that has stored the chunk,
    /// or a readable row of its worklist has replaced the hint.
    fn check_struck_off(&self, member: usize, chunk: Chunk, home: NodeId) -> Option<String> {
        let (of, (partition, id), number) = (&self.members[member], chunk, self.number_of(home)?);
        let Process::Up(node) = &of.process else { return None };
        let header = match of.disk.stored(chunk).filter(|stored| stored.holds(Piece::Copy)) {
            Some(stored) => of.disk.store.has_chunk(partition, id).then_some(stored.header)?,
            None => of.disk.worklists.awaited_write(Space::ChunkHints, id)?.clone(),
        };
        let copies = n_of_any(&node.registry(), header.owner.bucket)?;
        let is_listed = matches!(of.disk.store.get(Space::Strays, &row_of_chunk(chunk)), Ok(Some(_)));
        let is_owed = Placement::of_chunk(node.layout(), id, copies).is_home(home) && !self.has_stored(number, chunk);
        (is_owed && !is_listed).then(|| {
            let chunk = trace_text::chunk(id);
            format!("n{member} strikes n{number} off the hint of {chunk}, but that home has never stored it")
        })
    }
}

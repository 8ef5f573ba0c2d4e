//! The steps of rules W2 and W3, the budget that follows from them, and the switches that turn them off. Each step
//! changes the state, or returns `None` if it is not possible.

use crate::witness::Witness;
use crate::witness::state::{
    CHUNK_HOMES, ChunkWrite, FIRST, MACHINES, NEIGHBOUR, RECORD_HOMES, Refill, SECOND, WITNESS, WitnessState, bit,
    disks_of, machine_of, machines_count, members_of,
};

/// A condition that is left out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WitnessFault {
    /// A disk stands in for the other server, although its own server has a counted copy (rule K6).
    StandInOnCountedHost,
    /// A write does with one copy as soon as the witness is full.
    FullWitnessSkipped,
    /// A stray is dropped once one server has confirmed its copy.
    DroppedAfterOneServer,
    /// A server's confirmation still counts for a stray after that server has lost its disk.
    ConfirmationOutlivesDisk,
    /// A refill ends although the servers have not compared their chunks with each other.
    RefillSkipsServers,
    /// The refill of a wiped disk is declared complete although another member still holds an undelivered stray copy.
    RefillSkipsStrays,
    /// A comparison counts for a refill while a write still relies on the lost disk.
    RefillSkipsWrites,
    /// The budget counts an uncovered server only while it is down.
    UncoveredNotLost,
    /// An uncovered server that returns during a write may get its single copy.
    SingleCopyOnUncoveredServer,
    /// The budget is whole as soon as an uncovered server has returned.
    ReturnWithoutHandover,
    /// A witness is replaced without a handover, because it is the home of no chunk.
    WitnessReplacedWithoutHandover,
}

use WitnessFault as Fault;

const fn other_server(server: usize) -> usize {
    FIRST + SECOND - server
}

impl Witness {
    fn has(self, fault: Fault) -> bool {
        self.planted == Some(fault)
    }

    pub(super) const fn members(self) -> u8 {
        RECORD_HOMES | if self.scope.has_neighbour { bit(NEIGHBOUR) } else { 0 }
    }

    fn lost_members(self, state: &WitnessState) -> u8 {
        let uncovered = state.uncovered.filter(|_| !self.has(Fault::UncoveredNotLost));
        state.away | state.destroyed | state.refilling() | uncovered.map_or(0, |server| disks_of(server.into()))
    }

    /// Whether the status says "Can lose 1 host." Cut links lower nothing, because a third machine may see all up.
    pub(super) fn can_lose_host(self, state: &WitnessState) -> bool {
        self.lost_members(state) == 0 && state.handing_over == 0
    }

    /// Empties these disks, if the budget covers them together with those that are lost already (rule T1).
    fn lose(self, state: &mut WitnessState, disks: u8) -> Option<()> {
        let is_covered = machines_count(self.lost_members(state) | disks) == 1 && state.handing_over == 0;
        (is_covered && state.destroyed == 0).then_some(())?;
        (state.has_chunk, state.has_record) = (state.has_chunk & !disks, state.has_record & !disks);
        state.write.take_if(|write| disks & bit(write.coordinator.into()) != 0);
        members_of(disks).for_each(|disk| state.confirmed[disk] = 0);
        if !self.has(Fault::ConfirmationOutlivesDisk) {
            state.confirmed = state.confirmed.map(|homes| homes & !disks);
        }
        Some(())
    }

    pub(super) fn wipe(self, state: &mut WitnessState, member: usize) -> Option<()> {
        (state.refilling() & !bit(member) == 0).then_some(())?;
        self.lose(state, bit(member))?;
        state.refill = Some(Refill {
            member: member as u8,
            has_rows: false,
            compared: 0,
            reported: 0,
        });
        Some(())
    }

    pub(super) fn destroy(self, state: &mut WitnessState, machine: usize) -> Option<()> {
        self.lose(state, disks_of(machine))?;
        (state.destroyed, state.away, state.refill) = (disks_of(machine), 0, None);
        Some(())
    }

    /// An empty machine takes the place of the destroyed one. It copies the record from both others (rule L5).
    pub(super) fn replace(self, state: &mut WitnessState, machine: usize) -> Option<()> {
        let [one, other] = [1, 2].map(|offset| (machine + offset) % MACHINES.len());
        (state.destroyed == disks_of(machine) && state.can_vote(one, other)).then_some(())?;
        state.destroyed = 0;
        Self::copy_record_to(state, machine)?;
        state.uncovered.take_if(|server| usize::from(*server) == machine);
        state.uncovered_for_survivor = state.uncovered;
        state.forget_answers();
        if machine != WITNESS || !self.has(Fault::WitnessReplacedWithoutHandover) {
            state.handing_over = self.members();
        }
        Some(())
    }

    fn copy_record_to(state: &mut WitnessState, member: usize) -> Option<()> {
        let mut sources = members_of(RECORD_HOMES & !bit(member));
        sources.all(|home| state.reaches(member, home)).then_some(())?;
        if state.has_record != 0 {
            state.has_record |= bit(member) & RECORD_HOMES;
        }
        Some(())
    }

    pub(super) fn refill_rows(state: &mut WitnessState) -> Option<()> {
        Self::copy_record_to(state, state.refill?.member.into())?;
        state.refill.as_mut()?.has_rows = true;
        Some(())
    }

    /// The other server and the witness choose a layout in which this server is uncovered.
    pub(super) fn accept_single_copies(self, state: &mut WitnessState, server: usize) -> Option<()> {
        let survivor = other_server(server);
        let is_down = members_of(disks_of(server) & self.members()).all(|disk| !state.reaches(survivor, disk));
        (is_down && state.can_vote(survivor, WITNESS) && state.uncovered_for_survivor.is_none()).then_some(())?;
        (state.uncovered, state.uncovered_for_survivor) = (Some(server as u8), Some(server as u8));
        state.forget_answers();
        Some(())
    }

    /// The uncovered server and one more voter choose the layout that ends single copies.
    pub(super) fn end_single_copies(self, state: &mut WitnessState) -> Option<()> {
        let server = usize::from(state.uncovered.take()?);
        let has_majority = MACHINES.iter().any(|voter| state.can_vote(server, *voter));
        (has_majority && state.away & disks_of(server) == 0).then_some(())?;
        let write = state.write;
        state.forget_answers();
        state.write = write.filter(|write| usize::from(write.coordinator) == other_server(server));
        if !self.has(Fault::ReturnWithoutHandover) {
            state.handing_over = self.members();
        }
        Some(())
    }

    pub(super) fn adopt_return(state: &mut WitnessState) -> Option<()> {
        let survivor = other_server(state.uncovered_for_survivor.take()?.into());
        (state.uncovered.is_none() && state.is_up(survivor)).then(|| state.forget_answers())
    }

    /// A member reports its handover under the newest layout, once both homes have what it holds (rule L5).
    pub(super) fn hand_over(state: &mut WitnessState, member: usize) -> Option<()> {
        let late = state.uncovered_for_survivor.filter(|_| state.uncovered.is_none());
        let is_behind = late.is_some_and(|server| disks_of(other_server(server.into())) & bit(member) != 0);
        let is_done = state.has_chunk & bit(member) == 0 || state.has_chunk & CHUNK_HOMES == CHUNK_HOMES;
        (state.is_up(member) && !state.abstains(member) && !is_behind && is_done).then_some(())?;
        state.handing_over &= !bit(member);
        Some(())
    }

    pub(super) fn begin_write(self, state: &mut WitnessState, coordinator: usize) -> Option<()> {
        (state.is_up(coordinator) && !state.is_chunk_acknowledged).then_some(())?;
        let is_survivor = |server: &u8| other_server(usize::from(*server)) == coordinator;
        let uncovered = state.uncovered_for_survivor.filter(is_survivor).or(state.uncovered);
        let is_down = |server: &u8| {
            members_of(disks_of(usize::from(*server)) & self.members()).all(|disk| !state.reaches(coordinator, disk))
        };
        state.write = Some(ChunkWrite {
            coordinator: coordinator as u8,
            stored: 0,
            does_without: uncovered.filter(is_down),
        });
        Some(())
    }

    /// A member stores the chunk, which is acknowledged if that completes the quorum. Any member may be asked, because
    /// any home may be slow.
    pub(super) fn store(self, state: &mut WitnessState, member: usize) -> Option<()> {
        let write = state.write?;
        let has_room = member != WITNESS || !state.is_witness_full;
        let is_uncovered = write.does_without == Some(machine_of(member) as u8);
        let is_asked = !is_uncovered || self.has(Fault::SingleCopyOnUncoveredServer);
        // A member that has handed over under the newest layout refuses a write of the one before (rule L4).
        let is_outdated = write.does_without.is_some() && state.uncovered.is_none();
        let is_ahead = machine_of(member) != usize::from(write.coordinator) && state.handing_over & bit(member) == 0;
        (!is_outdated || !is_ahead).then_some(())?;
        (has_room && is_asked && state.reaches(write.coordinator.into(), member)).then_some(())?;
        let stored = write.stored | bit(member);
        state.has_chunk |= bit(member);
        state.is_chunk_acknowledged = write.does_without.is_some()
            || machines_count(stored) >= 2
            || self.has(Fault::StandInOnCountedHost) && stored.count_ones() >= 2
            || self.has(Fault::FullWitnessSkipped) && state.is_witness_full;
        state.write = (!state.is_chunk_acknowledged).then_some(ChunkWrite { stored, ..write });
        if state.is_chunk_acknowledged {
            state.is_in_one_site_unasked = machines_count(stored) == 1 && state.uncovered_for_survivor.is_none();
            // Only a write asks for the witness's room, so it would just multiply the states from now on.
            state.is_witness_full = false;
        }
        Some(())
    }

    /// Writes the object's record to a quorum of two homes, once its chunk is acknowledged (rule D9). A witness that
    /// refuses chunks for lack of space still accepts records.
    pub(super) fn write_record(state: &mut WitnessState, homes: [usize; 2]) -> Option<()> {
        let is_due = state.is_chunk_acknowledged && !state.is_record_acknowledged;
        (is_due && state.reaches(homes[0], homes[1])).then_some(())?;
        (state.has_record, state.is_record_acknowledged) = (bit(homes[0]) | bit(homes[1]), true);
        Some(())
    }

    /// The holder of a stray has a home make its copy, and drops the stray once both homes have confirmed theirs.
    pub(super) fn offer_stray(self, state: &mut WitnessState, holder: usize, home: usize) -> Option<()> {
        (state.holds_stray(holder) && CHUNK_HOMES & bit(home) != 0).then_some(())?;
        state.has_chunk |= bit(home);
        if !state.abstains(home) {
            state.confirmed[holder] |= bit(home);
        }
        let confirmed = state.confirmed[holder];
        if confirmed == CHUNK_HOMES || confirmed != 0 && self.has(Fault::DroppedAfterOneServer) {
            (state.has_chunk, state.confirmed[holder]) = (state.has_chunk & !bit(holder), 0);
        }
        Some(())
    }

    /// One member sends another what both should hold (rule A1), and reports that to a refilling member if it can have
    /// missed nothing. The refill ends with the last report.
    pub(super) fn compare(self, state: &mut WitnessState, from: usize, to: usize) {
        let pair = bit(from) | bit(to);
        for (holders, homes) in [
            (&mut state.has_chunk, CHUNK_HOMES),
            (&mut state.has_record, RECORD_HOMES),
        ] {
            if pair & !homes == 0 && *holders & bit(from) != 0 {
                *holders |= bit(to);
            }
        }
        let refilling = state.refilling();
        let is_relied_on = state.write.is_some_and(|write| write.stored & refilling != 0);
        let awaits_strays = state.holds_stray(from) && !self.has(Fault::RefillSkipsStrays);
        let counts = !is_relied_on || self.has(Fault::RefillSkipsWrites);
        let Some(refill) = state.refill.as_mut().filter(|_| counts) else {
            return;
        };
        let has_partner = CHUNK_HOMES & bit(from) != 0 && CHUNK_HOMES & refilling == 0;
        if has_partner && pair == CHUNK_HOMES {
            refill.compared |= bit(from);
        }
        let awaits_partner = has_partner && refill.compared & bit(from) == 0 && !self.has(Fault::RefillSkipsServers);
        if bit(to) == refilling && !awaits_partner && !awaits_strays {
            refill.reported |= bit(from);
        }
        if refill.has_rows && refill.reported | refilling == self.members() {
            state.refill = None;
        }
    }
}

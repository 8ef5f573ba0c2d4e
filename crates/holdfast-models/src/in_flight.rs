//! Messages in flight. Each may be delivered any number of times, late or never. A scope bounds how
//! many there are at once.

/// Messages that every model has room for.
pub const CELLS: usize = 4;

/// Sorted after [`InFlight::normalise`], so that the order of sending makes no difference.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct InFlight<M> {
    cells: [Option<M>; CELLS],
}

impl<M: Copy + Ord> InFlight<M> {
    pub const NOTHING: Self = Self { cells: [None; CELLS] };

    pub fn iter(&self) -> impl Iterator<Item = &M> {
        self.cells.iter().flatten()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut M> {
        self.cells.iter_mut().flatten()
    }

    /// Every state of the network after `message` was sent. The model loses a message only to make
    /// room for another, because one that is never delivered has no effect.
    pub fn with(&self, message: M, count_max: u8) -> Vec<Self> {
        let cells = &self.cells[..usize::from(count_max)];
        if cells.contains(&Some(message)) {
            return vec![*self];
        }
        let free = cells.iter().position(Option::is_none);
        let choices = free.map_or(0..cells.len(), |free| free..free + 1);
        let placed = choices.map(|cell| {
            let mut after = *self;
            after.cells[cell] = Some(message);
            after
        });
        placed.collect()
    }

    pub fn retain(&mut self, stays: impl Fn(&M) -> bool) {
        for cell in &mut self.cells {
            *cell = cell.filter(&stays);
        }
    }

    pub fn normalise(&mut self) {
        self.cells.sort_unstable_by(|one, other| other.cmp(one));
        for index in 1..CELLS {
            if self.cells[index] == self.cells[index - 1] {
                self.cells[index - 1] = None;
            }
        }
        self.cells.sort_unstable_by(|one, other| other.cmp(one));
    }
}

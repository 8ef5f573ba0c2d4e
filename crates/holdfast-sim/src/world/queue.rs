//! Events in the order of their time, and at the same time in the order of planning. This total
//! order makes runs repeatable.
//!
//! The heap holds small keys only. The events are in cells that are reused.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

#[derive(Debug)]
pub(crate) struct EventQueue<T> {
    heap: BinaryHeap<Reverse<(u64, u64, u32)>>,
    cells: Vec<Option<T>>,
    free: Vec<u32>,
    planned: u64,
}

impl<T> EventQueue<T> {
    pub(crate) const fn new() -> Self {
        Self {
            heap: BinaryHeap::new(),
            cells: Vec::new(),
            free: Vec::new(),
            planned: 0,
        }
    }

    pub(crate) fn push(&mut self, at_us: u64, event: T) {
        let cell = match self.free.pop() {
            Some(cell) => {
                self.cells[cell as usize] = Some(event);
                cell
            }
            None => {
                self.cells.push(Some(event));
                (self.cells.len() - 1) as u32
            }
        };
        self.planned += 1;
        self.heap.push(Reverse((at_us, self.planned, cell)));
    }

    pub(crate) fn next_at_us(&self) -> Option<u64> {
        self.heap.peek().map(|Reverse((at, _, _))| *at)
    }

    /// All events, in no particular order.
    pub(crate) fn events(&self) -> impl Iterator<Item = &T> {
        self.cells.iter().flatten()
    }

    /// Removes the next event, and returns it with its time.
    pub(crate) fn pop(&mut self) -> Option<(u64, T)> {
        let Reverse((at, _, cell)) = self.heap.pop()?;
        self.free.push(cell);
        let event = self.cells[cell as usize].take()?;
        Some((at, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_come_in_order_of_time_and_then_of_planning() {
        let mut queue = EventQueue::new();
        for (at, name) in [(5, "c"), (1, "a"), (5, "d"), (3, "b"), (5, "e")] {
            queue.push(at, name);
        }
        assert_eq!(queue.next_at_us(), Some(1));
        let mut order = Vec::new();
        while let Some((at, name)) = queue.pop() {
            order.push(name);
            if name == "c" {
                queue.push(at, "f");
            }
        }
        assert_eq!(order, ["a", "b", "c", "d", "e", "f"]);
    }
}

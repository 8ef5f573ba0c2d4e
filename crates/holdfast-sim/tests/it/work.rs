//! Counts what the nodes of a scripted story read and send.

use holdfast_core::types::garbage::GcRequest;
use holdfast_core::wire::message::Message;

/// The work of all nodes together. Loads do not count, because their steps read the same rows.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Work {
    /// Without the datagrams of gossip.
    pub(crate) messages: u64,
    /// How often a node has asked another whether it names a part.
    pub(crate) questions: u64,
    pub(crate) rows: u64,
    /// Entries of the chunk index.
    pub(crate) entries: u64,
    pub(crate) entries_of_step_max: u64,
}

impl Work {
    pub(crate) fn add_step(&mut self, [rows_before, entries_before]: [u64; 2], [rows, entries]: [u64; 2]) {
        self.rows += rows - rows_before;
        self.entries += entries - entries_before;
        self.entries_of_step_max = self.entries_of_step_max.max(entries - entries_before);
    }

    pub(crate) const fn add_message(&mut self, message: &Message) {
        self.messages += 1;
        if let Message::GcRequest {
            ask: GcRequest::Named(parts) | GcRequest::Committed(parts),
            ..
        } = message
        {
            self.questions += parts.len() as u64;
        }
    }
}

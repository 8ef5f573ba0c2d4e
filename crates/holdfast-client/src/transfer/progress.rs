//! Reports the progress of a transfer to the caller.

use std::sync::Arc;

/// Receives the progress of one transfer. Several tasks may call it at once.
pub trait ProgressObserver: Send + Sync {
    /// Reports the total length of the transfer once it is known. May be called more than once.
    fn expect(&self, _total_bytes: u64) {}

    /// Reports bytes that have moved since the last call.
    fn advance(&self, bytes: u64);

    /// Takes back bytes that were reported, but must be transferred again.
    fn retreat(&self, bytes: u64);
}

/// A shared handle to a [`ProgressObserver`]. The default value discards all progress.
#[derive(Clone, Default)]
pub struct Progress(Option<Arc<dyn ProgressObserver>>);

impl Progress {
    pub fn new(observer: impl ProgressObserver + 'static) -> Self {
        Self(Some(Arc::new(observer)))
    }

    pub(super) fn expect(&self, total_bytes: Option<u64>) {
        if let (Some(observer), Some(total_bytes)) = (&self.0, total_bytes) {
            observer.expect(total_bytes);
        }
    }

    pub(super) fn advance(&self, bytes: u64) {
        if let Some(observer) = &self.0 {
            observer.advance(bytes);
        }
    }

    pub(super) fn retreat(&self, bytes: u64) {
        if let Some(observer) = &self.0 {
            observer.retreat(bytes);
        }
    }
}

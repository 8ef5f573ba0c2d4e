//! Collects the writes of one step of a restore, carries them out together, and reports what became of each.

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};

use crate::error::{OperationError, RequestError, RequestResult};

/// How many additions a restore writes concurrently, because each waits for all members.
pub(super) const WRITES_AT_ONCE: usize = 8;

/// What a restore has done, or would do. Each entry is a kind and a name, such as `role reader`.
#[derive(Default, Debug)]
pub struct AccessOutcome {
    pub added: Vec<String>,
    pub kept: Vec<String>,
    pub warnings: Vec<String>,
}

/// A planned write, and its entry in the restore's outcome. A write that marks a deletion has no entry.
type Addition<'a> = (Option<String>, BoxFuture<'a, RequestResult<()>>);

pub(super) struct Additions<'a> {
    pub(super) outcome: AccessOutcome,
    is_dry_run: bool,
    planned: Vec<Addition<'a>>,
}

impl<'a> Additions<'a> {
    pub(super) fn new(outcome: AccessOutcome, is_dry_run: bool) -> Self {
        Self {
            outcome,
            is_dry_run,
            planned: Vec::new(),
        }
    }

    pub(super) fn plan<T, E: Into<RequestError>>(
        &mut self,
        entry: Option<String>,
        is_known: bool,
        write: impl Future<Output = Result<T, E>> + Send + 'a,
    ) {
        if is_known {
            self.outcome.kept.extend(entry);
        } else {
            let write = write.map(|written| written.map(drop).map_err(Into::into));
            self.planned.push((entry, write.boxed()));
        }
    }

    pub(super) fn warn(&mut self, warning: String) {
        self.outcome.warnings.push(warning);
    }

    pub(super) fn leave_out(&mut self, entry: &str, why: &str) {
        self.warn(format!("the {entry} is not restored: {why}"));
    }

    /// Carries out the planned writes, and returns the entries that were added. An addition that the cluster refuses
    /// becomes a warning, so that it blocks no other.
    pub(super) async fn write(&mut self, at_once: usize) -> RequestResult<BTreeSet<String>> {
        let (entries, writes): (Vec<_>, Vec<_>) = std::mem::take(&mut self.planned).into_iter().unzip();
        let earlier = self.outcome.added.len();
        let writes = if self.is_dry_run { Vec::new() } else { writes };
        let mut results = stream::iter(writes).buffered(at_once).boxed();
        for entry in entries {
            let why = match results.next().await {
                Some(Err(RequestError::Refused { status, message, .. })) if status.is_client_error() => message,
                Some(Err(RequestError::Failed(OperationError::Invalid(error)))) => error.message,
                Some(Err(error)) => return Err(error.unfinished("repeat the restore")),
                Some(Ok(())) | None => {
                    self.outcome.added.extend(entry);
                    continue;
                }
            };
            if let Some(entry) = entry {
                self.leave_out(&entry, &why);
            }
        }
        Ok(self.outcome.added[earlier..].iter().cloned().collect())
    }
}

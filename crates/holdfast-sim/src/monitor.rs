//! Holds the true history of a run, and collects the judgements of the checkers.

use std::collections::BTreeSet;

use holdfast_core::types::ids::RequestId;

use crate::coverage::Coverage;
use crate::exemptions::Exemption;
use crate::judgements::{Judgement, Unjudged};
use crate::observation::RowChange;
use crate::promise::{Promise, Violation};
use crate::trace::Trace;
use crate::truth::Truth;
use crate::truth::chosen::{ChosenLayouts, ChosenSiblings};
use crate::truth::chunks::ChunksTruth;
use crate::truth::versions::VersionsTruth;

/// Further violations of a seed are not reported. The first ones matter.
const VIOLATIONS_MAX: usize = 24;

/// The true history, the counts, the trace, and the violations.
#[derive(Debug)]
pub struct Monitor {
    pub truth: Truth,
    /// The values that Paxos has decided. It checks the rows that neither `truth` nor `versions` knows.
    pub chosen: Option<ChosenSiblings>,
    /// Checks the rows of the versioning clients in place of `truth`.
    pub versions: Option<VersionsTruth>,
    /// Row keys of object versions that at least one node has deleted from its disk.
    pub erased_versions: BTreeSet<Vec<u8>>,
    pub chunks: ChunksTruth,
    pub layouts: ChosenLayouts,
    pub coverage: Coverage,
    pub trace: Trace,
    /// Whether real jobs write, whose rows the true history does not know. Their simulator judges them by its own oracles.
    pub has_real_jobs: bool,
    /// Whether `ReadsCurrent` and `HomesFirst` apply. They know neither expiries nor imported versions.
    pub judges_reads: bool,
    /// Collects every change of a row, for such an oracle.
    pub watched_rows: Option<Vec<RowChange>>,
    pub violations: Vec<Violation>,
    /// Forwarded writes by sender, to tell a second attempt from the first.
    pub forwards: BTreeSet<(usize, RequestId)>,
}

impl Monitor {
    #[must_use]
    pub fn new(nodes: usize, trace: Trace) -> Self {
        Self {
            truth: Truth::new(nodes),
            chosen: None,
            versions: None,
            erased_versions: BTreeSet::new(),
            chunks: ChunksTruth::default(),
            layouts: ChosenLayouts::default(),
            coverage: Coverage::default(),
            trace,
            has_real_jobs: false,
            judges_reads: true,
            watched_rows: None,
            violations: Vec::new(),
            forwards: BTreeSet::new(),
        }
    }

    /// Counts a judgement that found the promise kept.
    pub fn kept(&mut self, promise: Promise) {
        self.coverage.judgements.note_judged(promise);
    }

    /// Counts a case that the promise covers, but that its checker cannot judge.
    pub fn decline(&mut self, promise: Promise, reason: &'static str) {
        self.coverage.judgements.note_declined(promise, reason);
    }

    /// Counts a judgement that found the promise broken.
    pub fn violated(&mut self, now_us: u64, promise: Promise, what: String) {
        self.coverage.judgements.note_judged(promise);
        self.trace.line(now_us, || format!("VIOLATION {promise:?}: {what}"));
        if self.violations.len() < VIOLATIONS_MAX {
            self.violations.push(Violation {
                promise,
                at_us: now_us,
                what,
            });
        }
    }

    /// Counts a judgement, and reports what the checker found, if anything.
    pub fn report(&mut self, now_us: u64, promise: Promise, found: Option<String>) {
        match found {
            Some(what) => self.violated(now_us, promise, what),
            None => self.kept(promise),
        }
    }

    /// Counts a judgement, and reports what the checker found or counts the exemption that excuses it.
    pub fn report_unless(&mut self, now_us: u64, promise: Promise, found: Option<String>, excuse: Option<Exemption>) {
        match (found, excuse) {
            (Some(what), Some(exemption)) => {
                self.trace.line(now_us, || format!("EXEMPTION {exemption:?}: {what}"));
                self.coverage.exemptions.note(exemption);
                self.kept(promise);
            }
            (found, _) => self.report(now_us, promise, found),
        }
    }

    /// Reports or counts the result of a checker that does not judge everything that it is shown.
    pub fn judge(&mut self, now_us: u64, promise: Promise, judgement: Judgement) {
        match judgement {
            Ok(found) => self.report(now_us, promise, found),
            Err(Unjudged::Declined(reason)) => self.decline(promise, reason),
            Err(Unjudged::NoCase) => {}
        }
    }
}

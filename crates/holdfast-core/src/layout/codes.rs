//! Says which erasure code a bucket has in a partition (rule E1).
//!
//! The code is stored in the layout, not in the bucket's row. Members drop a piece only if they have the same layout,
//! so two members never rely on each other while they assume different codes.
//!
//! **Invariant**: every code that applies in some partition has slots, and keeps them until all members have handed
//! over its fragments.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::Range;

use crate::layout::slots::Slots;
use crate::layout::{Layout, LayoutRefusal, LayoutStamp, N_DEFAULT, WitnessMisfit};
use crate::types::bucket::Copies;
use crate::types::erasure::Code;
use crate::types::ids::{BucketId, Partition, SYSTEM_BUCKET};

/// Whether the default code applies to a bucket with this N.
pub(super) const fn takes_default_code(n: u8, default_n: u8) -> bool {
    n == N_DEFAULT || n == default_n
}

/// How an operator wants the chunks of a bucket stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CodeChoice {
    /// The cluster's default code if the bucket's N is 3 or the default N, else copies. For the default itself: `Off`.
    Default,
    /// N copies, whatever the cluster's default code is.
    Off,
    Code(Code),
}

impl CodeChoice {
    /// The erasure code that this choice names explicitly, without resolving the default.
    #[must_use]
    pub const fn code(self) -> Option<Code> {
        match self {
            Self::Code(code) => Some(code),
            Self::Default | Self::Off => None,
        }
    }

    /// The code of a bucket with this choice. `takes_default` is [`takes_default_code`] for its N.
    pub(super) fn resolve(self, takes_default: bool, default: Self) -> Option<Code> {
        match self {
            Self::Default if takes_default => default.code(),
            choice => choice.code(),
        }
    }
}

impl From<Option<Code>> for CodeChoice {
    fn from(code: Option<Code>) -> Self {
        code.map_or(Self::Off, Self::Code)
    }
}

/// What a choice of erasure code applies to: a bucket, or with `None` the cluster's default.
pub(super) type Scope = Option<BucketId>;

/// The erasure coding state of a layout.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct Codes {
    /// Each scope's choice of code once the conversion has ended. Buckets that follow the default have no entry, and
    /// neither has a default that is off.
    pub(super) targets: BTreeMap<Scope, CodeChoice>,
    /// The running conversions to another code, by bucket or for the default.
    pub(super) recodings: BTreeMap<Scope, Recoding>,
    /// The conversion's present step: the partitions whose codes have changed since all members last handed over.
    pub(super) step: Option<Range<usize>>,
    pub(super) slots: BTreeMap<Code, Slots>,
}

/// The progress of one bucket, or of the default, in converting to its target code.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Recoding {
    /// The choice of code to which cancelling the conversion returns. Once cancelled, the choice that was abandoned.
    pub(super) from: CodeChoice,
    pub(super) is_cancelled: bool,
    /// The present choices of code, each with the first partition of its run. The first run begins at 0, and neighbours
    /// differ. One request gives two runs, converted and unconverted. Further requests can leave more.
    pub(super) runs: Vec<(usize, CodeChoice)>,
}

impl Recoding {
    pub(super) fn choice_in(&self, partition: usize) -> CodeChoice {
        self.runs[self.runs.partition_point(|(start, _)| *start <= partition) - 1].1
    }

    pub(super) fn starts(&self) -> impl Iterator<Item = usize> {
        self.runs.iter().map(|(start, _)| *start)
    }
}

impl Codes {
    /// The choice of code that a bucket, or the default, has if none was set.
    pub(super) const fn unset(scope: Scope) -> CodeChoice {
        match scope {
            Some(_) => CodeChoice::Default,
            None => CodeChoice::Off,
        }
    }

    pub(super) fn target(&self, scope: Scope) -> CodeChoice {
        self.targets.get(&scope).copied().unwrap_or(Self::unset(scope))
    }

    pub(super) fn set_target(&mut self, scope: Scope, choice: CodeChoice) {
        if choice == Self::unset(scope) {
            self.targets.remove(&scope);
        } else {
            self.targets.insert(scope, choice);
        }
    }

    pub(super) fn choice_in(&self, scope: Scope, partition: usize) -> CodeChoice {
        let recoding = self.recodings.get(&scope);
        recoding.map_or_else(|| self.target(scope), |recoding| recoding.choice_in(partition))
    }

    /// The partitions in which a bucket's code may differ from its code in the preceding partition.
    pub(super) fn starts_of(&self, bucket: Scope) -> BTreeSet<usize> {
        let recodings = [bucket, None]
            .into_iter()
            .filter_map(|scope| self.recodings.get(&scope));
        recodings.flat_map(Recoding::starts).chain([0]).collect()
    }

    /// The erasure codes of the buckets, and of the default, that are not being converted.
    pub(super) fn steady_codes(&self) -> BTreeSet<Code> {
        let steady = self
            .targets
            .iter()
            .filter(|(scope, _)| !self.recodings.contains_key(scope));
        steady.filter_map(|(_, choice)| choice.code()).collect()
    }

    /// The erasure codes that apply in at least one partition now.
    pub(super) fn holding_codes(&self) -> BTreeSet<Code> {
        let runs = self.recodings.values().flat_map(|recoding| &recoding.runs);
        let converting = runs.filter_map(|(_, choice)| choice.code());
        converting.chain(self.steady_codes()).collect()
    }
}

impl Layout {
    /// This founding layout with a default code. A new cluster has no chunks, so nothing is converted.
    ///
    /// # Errors
    ///
    /// If the code needs more members or more than three copies of the records, or if there is a witness.
    ///
    /// # Panics
    ///
    /// If this is not a founding layout.
    pub fn with_default_code(mut self, code: Code) -> Result<Self, LayoutRefusal> {
        assert_eq!(self.stamp, LayoutStamp::FOUNDING, "later layouts must convert");
        self.check_width(code)?;
        self.check_default(code)?;
        if self.witness.is_some() {
            return Err(WitnessMisfit::Code.into());
        }
        self.codes = Some(Codes {
            targets: [(None, CodeChoice::Code(code))].into(),
            slots: [(code, Slots::by_rank(code, self.new_lists()))].into(),
            ..Codes::default()
        });
        Ok(self)
    }

    /// Whether chunks are handled as pieces, which their homes make and whose strays are handed over (rules E5, E6).
    /// That begins with the first erasure code or witness, and never ends (rule E10).
    #[must_use]
    pub const fn handles_pieces(&self) -> bool {
        self.codes.is_some()
    }

    /// Whether disks may hold fragments. Beside a witness they hold none, once the last code has been converted.
    #[must_use]
    pub fn may_hold_fragments(&self) -> bool {
        self.handles_pieces() && (!self.has_witness() || self.codes_in_use().next().is_some())
    }

    /// The erasure code that a bucket has in a partition now, or `None` for copies.
    #[must_use]
    pub fn code_of(&self, partition: Partition, copies: impl Into<Copies>) -> Option<Code> {
        let partition = usize::from(partition.0) % self.partition_count();
        self.code_by(copies.into(), |codes, scope| codes.choice_in(scope, partition))
    }

    /// The erasure code that a bucket has once the conversion has ended, or `None` for copies.
    #[must_use]
    pub fn target_code(&self, copies: impl Into<Copies>) -> Option<Code> {
        self.code_by(copies.into(), Codes::target)
    }

    /// The erasure codes that a bucket has in any partition now, and its target code. `None` stands for copies.
    #[must_use]
    pub fn codes_of(&self, copies: impl Into<Copies>) -> BTreeSet<Option<Code>> {
        let copies: Copies = copies.into();
        let starts = self.codes.iter().flat_map(|codes| codes.starts_of(copies.bucket));
        let present = starts.map(|start| self.code_of(Partition(start as u16), copies));
        present.chain([self.target_code(copies)]).collect()
    }

    fn code_by(&self, copies: Copies, choice_of: impl Fn(&Codes, Scope) -> CodeChoice) -> Option<Code> {
        let codes = self.codes.as_ref().filter(|_| copies.bucket != Some(SYSTEM_BUCKET))?;
        let own = copies
            .bucket
            .map_or(CodeChoice::Default, |bucket| choice_of(codes, Some(bucket)));
        let takes_default = takes_default_code(self.n_of(copies)[0], self.default_n()[0]);
        own.resolve(takes_default, choice_of(codes, None))
    }

    /// The default code once the conversion has ended.
    #[must_use]
    pub fn default_code(&self) -> Option<Code> {
        self.codes.as_ref()?.target(None).code()
    }

    /// The code that a choice gives a bucket with this N once the conversion has ended.
    #[must_use]
    pub fn resolve_choice(&self, choice: CodeChoice, n: u8) -> Option<Code> {
        choice.resolve(takes_default_code(n, self.default_n()[0]), self.default_code().into())
    }

    /// The operator's choice of code for a bucket, as it applies once the conversion has ended.
    #[must_use]
    pub fn code_choice(&self, bucket: BucketId) -> CodeChoice {
        let codes = self.codes.as_ref();
        codes.map_or(CodeChoice::Default, |codes| codes.target(Some(bucket)))
    }

    /// The buckets, deleted ones included, that do not follow the default code once the conversion has ended.
    pub fn code_choices(&self) -> impl Iterator<Item = (BucketId, CodeChoice)> {
        let targets = self.codes.iter().flat_map(|codes| &codes.targets);
        targets.filter_map(|(scope, choice)| Some(((*scope)?, *choice)))
    }

    /// The erasure codes of which members may hold fragments. Each of these codes has slots.
    pub fn codes_in_use(&self) -> impl Iterator<Item = Code> {
        self.codes.iter().flat_map(|codes| codes.slots.keys().copied())
    }

    /// The erasure codes in use, and those that a running conversion will introduce.
    #[must_use]
    pub fn needed_codes(&self) -> BTreeSet<Code> {
        let targets = self.codes.iter().flat_map(|codes| codes.targets.values());
        targets
            .filter_map(|choice| choice.code())
            .chain(self.codes_in_use())
            .collect()
    }
}

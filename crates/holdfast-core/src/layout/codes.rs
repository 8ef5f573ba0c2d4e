//! Says which erasure code a bucket has in a partition (rule E1).
//!
//! The code stands in the layout, not in the bucket's row. Members drop a piece only under equal stamps, so two
//! members never rely on each other while they assume different codes.
//!
//! **Invariant**: every code that holds in some partition has slots, and keeps them until all members have handed
//! over its fragments.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::Range;

use crate::layout::slots::Slots;
use crate::layout::{Layout, LayoutRefusal, LayoutStamp, N_DEFAULT};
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
    /// The cluster's default code if N is 3 or the default's, and copies otherwise. For the default itself this means
    /// `Off`.
    Default,
    /// N copies, whatever the default is.
    Off,
    Code(Code),
}

impl CodeChoice {
    /// The code that this choice names itself.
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

/// What a choice applies to: a bucket, or with `None` the default.
pub(super) type Scope = Option<BucketId>;

/// All that a layout says of erasure coding.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct Codes {
    /// The choices once the conversion has ended. Buckets that follow the default have no entry, and neither has a
    /// default that is off.
    pub(super) targets: BTreeMap<Scope, CodeChoice>,
    /// The scopes that are being converted.
    pub(super) recodings: BTreeMap<Scope, Recoding>,
    /// The partitions whose codes have changed since all members last handed over.
    pub(super) step: Option<Range<usize>>,
    pub(super) slots: BTreeMap<Code, Slots>,
}

/// The way of one scope to its target.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Recoding {
    /// The choice to which cancelling returns. Once cancelled, the choice that was given up.
    pub(super) from: CodeChoice,
    pub(super) is_cancelled: bool,
    /// The choices that hold now, each from its first partition on. The first run begins at 0, and neighbours differ.
    /// One request gives two runs, with the cursor between them. Further requests can leave more.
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
    /// The choice of a scope without an entry.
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

    /// The partitions at which the code of a bucket may differ from the one before.
    pub(super) fn starts_of(&self, bucket: Scope) -> BTreeSet<usize> {
        let recodings = [bucket, None]
            .into_iter()
            .filter_map(|scope| self.recodings.get(&scope));
        recodings.flat_map(Recoding::starts).chain([0]).collect()
    }

    /// The codes of the scopes that are not being converted.
    pub(super) fn steady_codes(&self) -> BTreeSet<Code> {
        let steady = self
            .targets
            .iter()
            .filter(|(scope, _)| !self.recodings.contains_key(scope));
        steady.filter_map(|(_, choice)| choice.code()).collect()
    }

    /// The codes that hold in at least one partition.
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
    /// If the code needs more members, or more than three copies of the records.
    ///
    /// # Panics
    ///
    /// If this is not a founding layout.
    pub fn with_default_code(mut self, code: Code) -> Result<Self, LayoutRefusal> {
        assert_eq!(self.stamp, LayoutStamp::FOUNDING, "later layouts must convert");
        self.check_width(code)?;
        self.check_default(code)?;
        self.codes = Some(Codes {
            targets: [(None, CodeChoice::Code(code))].into(),
            slots: [(code, Slots::by_rank(code, &self.lists))].into(),
            ..Codes::default()
        });
        Ok(self)
    }

    /// Whether a code was ever set. Once true it stays true, because disks may still hold fragments (rule E10).
    #[must_use]
    pub const fn has_codes(&self) -> bool {
        self.codes.is_some()
    }

    /// The code that a bucket has in a partition now. `None`: copies.
    #[must_use]
    pub fn code_of(&self, partition: Partition, copies: impl Into<Copies>) -> Option<Code> {
        let partition = usize::from(partition.0) % self.partition_count();
        self.code_by(copies.into(), |codes, scope| codes.choice_in(scope, partition))
    }

    /// The code that a bucket has once the conversion has ended. `None`: copies.
    #[must_use]
    pub fn target_code(&self, copies: impl Into<Copies>) -> Option<Code> {
        self.code_by(copies.into(), Codes::target)
    }

    /// The codes that a bucket has in any partition now, and its target. `None` stands for copies.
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

    /// The choice of a bucket once the conversion has ended.
    #[must_use]
    pub fn code_choice(&self, bucket: BucketId) -> CodeChoice {
        let codes = self.codes.as_ref();
        codes.map_or(CodeChoice::Default, |codes| codes.target(Some(bucket)))
    }

    /// The buckets that do not follow the default once the conversion has ended, deleted ones included.
    pub fn code_choices(&self) -> impl Iterator<Item = (BucketId, CodeChoice)> {
        let targets = self.codes.iter().flat_map(|codes| &codes.targets);
        targets.filter_map(|(scope, choice)| Some(((*scope)?, *choice)))
    }

    /// The codes of which members may hold fragments. Each has slots.
    pub fn codes_in_use(&self) -> impl Iterator<Item = Code> {
        self.codes.iter().flat_map(|codes| codes.slots.keys().copied())
    }

    /// The codes in use, and those that the conversion will bring.
    #[must_use]
    pub fn needed_codes(&self) -> BTreeSet<Code> {
        let targets = self.codes.iter().flat_map(|codes| codes.targets.values());
        targets
            .filter_map(|choice| choice.code())
            .chain(self.codes_in_use())
            .collect()
    }
}

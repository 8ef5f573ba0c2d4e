//! Applies an operator's choice of an erasure code, and refuses choices that would weaken durability (rules E1, E8).
//!
//! **Weak**: a bucket's row and the layout change independently. A bucket that gets a higher W or object lock at the
//! moment at which its code changes can pass both checks.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::layout::codes::{CodeChoice, Codes, Recoding, Scope, takes_default_code};
use crate::layout::{DEFAULT_BUCKET, Layout, LayoutRefusal, MemberRole};
use crate::types::bucket::{BucketSettings, Copies, Versioning};
use crate::types::erasure::Code;
use crate::types::ids::{BucketId, NodeId, Partition, SYSTEM_BUCKET};
use crate::types::planted::Planted;
use crate::types::quorum::majority;

pub use holdfast_types::code::CodeMisfit;

/// The facts from the registry and from gossip that are needed to check a layout change or compute the budget.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct CodeFacts {
    /// The registry rows of the buckets that exist.
    pub buckets: Vec<BucketSettings>,
    /// Buckets that are known to be deleted.
    pub deleted: BTreeSet<BucketId>,
    /// Members that have lost a disk, and do not have all their pieces again.
    pub refilling: BTreeSet<NodeId>,
    /// Members with known damage, of which another member may hold the last intact copy (rule R5).
    pub damaged: BTreeSet<NodeId>,
    /// Members that may hold the only copies of a chunk whose coded write fell back to copies, in any partition.
    /// Members that hold hints without being an old home count too.
    pub stray_holders: BTreeSet<NodeId>,
    /// The members that lack the single copies which the running handover gives them (rule W3). Empty if unknown.
    pub returned: BTreeSet<NodeId>,
    /// Whether some member holds hints. A write that was acknowledged in a single zone always leaves one (rule Z2).
    pub has_hints: bool,
    pub planted: Option<Planted>,
}

fn check_fit(bucket: Scope, code: Code, quorums: (u8, u8), is_locked: bool) -> Result<(), LayoutRefusal> {
    CodeMisfit::of(code, quorums, is_locked)
        .map_or(Ok(()), |cause| Err(LayoutRefusal::CodeMisfit { bucket, code, cause }))
}

impl Codes {
    /// Stores a bucket's inherited default erasure code as its own choice. `takes_default` says whether its N inherits.
    fn pin(&mut self, bucket: BucketId, takes_default: bool) {
        let scope = Some(bucket);
        let pinned = |own: CodeChoice, default: CodeChoice| CodeChoice::from(own.resolve(takes_default, default));
        let (own, default) = (self.recodings.get(&scope), self.recodings.get(&None));
        let origin = |scope, recoding: Option<&Recoding>| recoding.map_or(self.target(scope), |recoding| recoding.from);
        let recoding = Recoding {
            from: pinned(origin(scope, own), origin(None, default)),
            is_cancelled: own.or(default).is_some_and(|recoding| recoding.is_cancelled),
            runs: Recoding::runs_of(self.starts_of(scope), |start| {
                pinned(self.choice_in(scope, start), self.choice_in(None, start))
            }),
        };
        let target = pinned(self.target(scope), self.target(None));
        if own.is_some() || recoding.runs != [(0, target)] {
            self.recodings.insert(scope, recoding);
        }
        self.set_target(scope, target);
    }

    /// Converts the orphans of deleted buckets to copies if nothing else needs their erasure code. An unused code would
    /// otherwise forbid drains for ever.
    fn release_codes_of(&mut self, deleted: &BTreeSet<BucketId>) {
        let coded = self
            .targets
            .iter()
            .filter_map(|(scope, choice)| Some((*scope, choice.code()?)));
        let (orphaned, live): (Vec<_>, Vec<_>) =
            coded.partition(|(scope, _)| scope.is_some_and(|id| deleted.contains(&id)));
        let needed: BTreeSet<Code> = live.into_iter().map(|(_, code)| code).collect();
        for (scope, _) in orphaned.into_iter().filter(|(_, code)| !needed.contains(code)) {
            self.request(scope, CodeChoice::Off);
        }
    }
}

impl Layout {
    /// Whether a bucket may have these settings under all codes that it has now or will get. Creating a bucket and
    /// changing its W or its object lock must ask this.
    ///
    /// # Errors
    ///
    /// [`LayoutRefusal::CodeMisfit`].
    pub fn check_bucket(&self, row: &BucketSettings) -> Result<(), LayoutRefusal> {
        let mut codes = self.codes_of(row.copies()).into_iter().flatten();
        codes.try_for_each(|code| self.check_code_of(row, code))
    }

    fn check_code_of(&self, row: &BucketSettings, code: Code) -> Result<(), LayoutRefusal> {
        let [_, row] = self.effective_settings(*row);
        check_fit(Some(row.id), code, (row.n, row.w), row.versioning == Versioning::Locked)
    }

    /// Checks that a code can be the default under the new N and the old one, because the change may be cancelled.
    /// Buckets that keep N=3 under a raised default are checked one by one.
    pub(super) fn check_default(&self, code: Code) -> Result<(), LayoutRefusal> {
        let [old, new] = self.default_n();
        check_fit(None, code, (old.min(new), majority(new.into()) as u8), false)
    }

    pub(super) fn check_width(&self, code: Code) -> Result<(), LayoutRefusal> {
        let serving = self.full_members().count();
        if serving < usize::from(code.width()) {
            return Err(LayoutRefusal::TooFewMembers { code, serving });
        }
        Ok(())
    }

    pub(super) fn choose_code(&mut self, scope: Scope, choice: CodeChoice, facts: &CodeFacts) {
        let choice = if scope.is_none() { choice.code().into() } else { choice };
        if scope == Some(SYSTEM_BUCKET) || (!self.handles_pieces() && choice == Codes::unset(scope)) {
            return;
        }
        let row = facts.buckets.iter().find(|row| Some(row.id) == scope);
        let keeps_code = row.is_some_and(|row| {
            self.target_code(row.copies()) == self.resolve_choice(choice, self.n_of(row.copies())[0])
        });
        let codes = self.codes.get_or_insert_default();
        if keeps_code && !codes.recodings.contains_key(&scope) && !codes.recodings.contains_key(&None) {
            // The bucket's effective code stays the same, so no conversion starts and no member scans its disk.
            codes.set_target(scope, choice);
        } else {
            codes.request(scope, choice);
        }
        codes.release_codes_of(&facts.deleted);
    }

    /// Validates a new layout's erasure codes, and pins those of buckets whose N changes. Runs after all edits.
    pub(super) fn finish_codes(&mut self, before: &Self, facts: &CodeFacts) -> Result<(), LayoutRefusal> {
        let Some(codes) = &self.codes else { return Ok(()) };
        self.refuse_codes_beside_witness()?;
        for scope in codes.recodings.keys() {
            let code = self
                .target_of(*scope)
                .filter(|code| before.target_of(*scope) != Some(*code));
            code.map_or(Ok(()), |code| self.check_width(code))?;
        }
        self.default_code().map_or(Ok(()), |code| self.check_default(code))?;
        self.pin_changing_buckets(facts);
        for row in &facts.buckets {
            let code = self.target_code(row.copies());
            let gets_other_n = before.n_of(row.copies())[1] != self.n_of(row.copies())[1];
            let code = code.filter(|code| gets_other_n || before.target_code(row.copies()) != Some(*code));
            code.map_or(Ok(()), |code| self.check_code_of(row, code))?;
        }
        for (bucket, [old, new]) in self.changing_copies() {
            for code in self.codes_of(Copies::of(bucket, old)).into_iter().flatten() {
                let scope = Some(bucket).filter(|bucket| *bucket != DEFAULT_BUCKET);
                check_fit(scope, code, (new, majority(new.into()) as u8), false)?;
            }
        }
        self.retarget_step();
        self.codes.iter_mut().for_each(Codes::drop_finished);
        self.check_drains(before)
    }

    /// Pins the code of each bucket that gains or loses the default code because its N or the default N changes. The
    /// bucket would otherwise convert all its partitions at once, without steps.
    fn pin_changing_buckets(&mut self, facts: &CodeFacts) {
        let takes_default = |n: [u8; 2]| [0, 1].map(|set| takes_default_code(n[set], self.default_n()[set]));
        let rows = facts.buckets.iter().map(|row| (row.id, self.n_of(row.copies())));
        let buckets = rows
            .chain(self.changing_copies())
            .map(|(bucket, n)| (bucket, takes_default(n)));
        let changing: BTreeMap<_, _> = buckets.filter(|(_, [old, new])| old != new).collect();
        let has_default = |codes: &&mut Codes| codes.targets.contains_key(&None) || codes.recodings.contains_key(&None);
        if let Some(codes) = self.codes.as_mut().filter(has_default) {
            for (bucket, [old, _]) in changing {
                codes.pin(bucket, old);
            }
        }
    }

    /// Refuses a drain that leaves a slot empty, because the member could never hand over its fragments (rule E6).
    /// A member that becomes a witness gives up its slots in the same way.
    fn check_drains(&self, before: &Self) -> Result<(), LayoutRefusal> {
        let mut emptied = self.with_role(MemberRole::Leaving).into_iter().chain(self.witness);
        let drains = emptied.any(|node| before.is_serving(node) && !before.is_witness(node));
        let widest = self.needed_codes().into_iter().max_by_key(|code| code.width());
        let left = self.full_members().count();
        match widest.filter(|code| drains && left < usize::from(code.width())) {
            Some(code) => Err(LayoutRefusal::DrainBelowCode { code, left }),
            None => Ok(()),
        }
    }

    /// How many bytes the encoded layout will grow by, for the slots of codes that are requested but not yet in use.
    pub(super) fn coming_slots_bytes(&self) -> usize {
        let coming = self
            .needed_codes()
            .into_iter()
            .filter(|code| self.slots(Partition(0), *code).is_empty());
        coming
            .map(|code| usize::from(code.width()) * self.partition_count())
            .sum()
    }
}

//! Why a change was refused, and what to do instead.

use holdfast_client::shell_quote::quote;
use holdfast_core::layout::{
    CodeFacts, CodeMisfit, FailureUnit, Layout, LayoutChange, LayoutEdit, LayoutRefusal, MemberRole,
};
use holdfast_core::types::erasure::Code;
use holdfast_core::types::ids::{BucketId, NodeId, Partition};
use holdfast_s3::encoding::time::iso_date;
use http::StatusCode;

use super::witness::{ONLY_SINGLE_COPIES_AT_RISK, witness_misfit};
use super::{NamedBucket, member_names};
use crate::layout_change::{ChangeRefusal, ChangeResult};
use crate::wording::{copies_text, counted};

pub(super) fn no_such_member(name: &str) -> ChangeRefusal {
    ChangeRefusal::new(
        StatusCode::NOT_FOUND,
        "no_such_member",
        format!("{name} is no member"),
        "`holdfast cluster layout` lists the names; a new machine must join first, see `holdfast cluster token`",
    )
}

pub(super) fn no_such_bucket(name: &str) -> ChangeRefusal {
    ChangeRefusal::new(
        StatusCode::NOT_FOUND,
        "no_such_bucket",
        format!("the bucket {name} does not exist"),
        "`holdfast ls` lists the buckets",
    )
}

/// Long on purpose: it is a table with one row for each refusal.
pub fn explain_refusal(refusal: &LayoutRefusal, layout: &Layout, buckets: &[NamedBucket<'_>]) -> ChangeRefusal {
    let name = |node: &NodeId| member_names(layout, [*node]);
    let conflict = |error, message: &str, advice| ChangeRefusal::new(StatusCode::CONFLICT, error, message, advice);
    let unavailable =
        |error, message: &str, advice| ChangeRefusal::new(StatusCode::SERVICE_UNAVAILABLE, error, message, advice);
    let noun = member_noun(layout);
    match refusal {
        LayoutRefusal::Outdated => conflict(
            "layout_outdated",
            "the layout has changed since the preview",
            "ask for the change again, and read the new preview",
        ),
        LayoutRefusal::NoSuchMember(node) => no_such_member(&node.to_string()),
        LayoutRefusal::WrongRole(node, role) => wrong_role(&name(node), *role),
        LayoutRefusal::NameTaken(name) => conflict(
            "name_taken",
            &format!("two {noun}s are called {name}"),
            "replace one of them by a server with another --name",
        ),
        LayoutRefusal::TooLarge => conflict(
            "layout_too_large",
            "the layout would be too large to store",
            "use fewer and larger disks, or shorter names",
        ),
        LayoutRefusal::NoMemberLeft => conflict(
            "no_member_left",
            &format!("no {noun} would be left to hold the data"),
            "add another node or disk first, or use `holdfast cluster replace`",
        ),
        LayoutRefusal::NothingToCancel | LayoutRefusal::NoConversion => conflict(
            "nothing_to_cancel",
            "nothing can be cancelled: only a conversion can, and a change of members or copies in its first step",
            "make the opposite change: `holdfast cluster add` keeps what is leaving, `drain` undoes `add`, \
             `copies` takes the former number, and `erasure` or `bucket set --erasure` the former code",
        ),
        LayoutRefusal::WouldLoseData(partitions) => conflict(
            "would_lose_data",
            &format!(
                "the removed {noun}s may hold the only copies of some writes in {} of {} partitions{}",
                partitions.len(),
                layout.partition_count(),
                if layout.is_moving_chunks() {
                    ", because an earlier change has not moved all data yet"
                } else {
                    ""
                }
            ),
            "start one of them and drain it, or run `holdfast salvage OLD_DISK`; if they are lost for good, the same \
             `remove` or `replace` with `--give-up` lists the partitions and does without those writes",
        ),
        LayoutRefusal::TooFewMembers { code, serving } => too_few_members(layout, *code, *serving),
        LayoutRefusal::DrainBelowCode { code, left } => drain_below_code(layout, buckets, *code, *left),
        LayoutRefusal::CodeMisfit { bucket, code, cause } => code_misfit(buckets, *bucket, *code, cause),
        LayoutRefusal::WitnessMisfit(misfit) => witness_misfit(layout, *misfit),
        LayoutRefusal::IsDown(node) => conflict(
            "member_down",
            &format!("{} is down, and cannot take data", name(node)),
            "start it, and wait until `holdfast cluster members` shows it as up",
        ),
        LayoutRefusal::IsUp(node) => conflict(
            "member_up",
            &format!("{} is up", name(node)),
            "use `holdfast cluster drain`, which keeps all copies meanwhile",
        ),
        LayoutRefusal::HasMajority => conflict(
            "has_majority",
            &format!("a majority of the {noun}s can vote"),
            "leave --force out",
        ),
        LayoutRefusal::NoMajority => unavailable(
            "no_majority",
            &format!("no majority of the {noun}s can vote on the change"),
            "bring back what is down; if it is lost for good, run `holdfast recover`, or `holdfast cluster remove --force`",
        ),
        LayoutRefusal::Undecided => unavailable(
            "undecided",
            "the change was proposed, and the cluster may still choose it",
            "look at `holdfast cluster layout` when a majority is up, and repeat the change if it is missing",
        )
        .with_unknown_state(),
    }
}

/// Refuses to let a running member go while its old rows wait for a salvage, because only members hold up the sweep
/// (rule U3). `unsalvaged_copy` gives the directory of those rows.
pub(crate) fn require_salvaged<'a>(
    layout: &Layout,
    change: &LayoutChange,
    unsalvaged_copy: impl Fn(NodeId) -> Option<&'a str>,
) -> ChangeResult<()> {
    let leaving = change.edits.iter().filter_map(|edit| match edit {
        LayoutEdit::Drain(node) | LayoutEdit::Remove(node) | LayoutEdit::Replace { old: node, .. } => Some(*node),
        _ => None,
    });
    let salvages = Vec::from_iter(leaving.filter_map(|node| {
        let (path, name) = (quote(unsalvaged_copy(node)?), member_names(layout, [node]));
        Some(format!("`holdfast salvage {path}` on {name}"))
    }));
    if salvages.is_empty() {
        return Ok(());
    }
    Err(ChangeRefusal::new(
        StatusCode::CONFLICT,
        "unsalvaged",
        format!(
            "old records may hold the last copies of writes, and wait for {}",
            salvages.join(", ")
        ),
        "run that first: once their member has left, the cluster frees the large objects that only they name",
    ))
}

/// Whether the removal leaves too few copies or fragments in a partition, even of fully replicated objects.
pub(super) fn leaves_no_copy(
    layout: &Layout,
    buckets: &[NamedBucket<'_>],
    removed: &[NodeId],
    partition: Partition,
) -> bool {
    let is_gone = |(_, row): &NamedBucket<'_>| {
        layout
            .old_homes(partition, layout.chunk_copies(row.copies()))
            .all(|home| removed.contains(&home))
    };
    let is_short = |code: Code| {
        let homes = layout.slots(partition, code).iter().flatten();
        (layout.margin(homes, code.k().into(), FailureUnit::Member, |home| {
            removed.contains(home)
        }))
        .is_none()
    };
    buckets.iter().any(is_gone) || layout.codes_in_use().any(is_short)
}

/// Says which objects a removal beyond the budget may lose. `down_since_ms` is when this node saw a member go down.
pub(crate) fn what_is_at_risk(
    layout: &Layout,
    buckets: &[NamedBucket<'_>],
    change: &LayoutChange,
    facts: &CodeFacts,
    down_since_ms: impl Fn(NodeId) -> Option<u64>,
) -> Option<String> {
    let removed = change.edits.iter().filter_map(|edit| match edit {
        LayoutEdit::Remove(node) => Some(*node),
        _ => None,
    });
    let failed_ms = removed.clone().filter_map(down_since_ms).max()?;
    let lost = Vec::from_iter(
        removed
            .chain(layout.with_role(MemberRole::Gone))
            .chain(facts.refilling.iter().copied()),
    );
    let destroyed = layout
        .partitions()
        .filter(|at| leaves_no_copy(layout, buckets, &lost, *at))
        .count();
    let damaged = member_names(
        layout,
        facts.damaged.iter().copied().filter(|node| !lost.contains(node)),
    );
    let damaged = Some(damaged).filter(|names| !names.is_empty());
    Some(if destroyed > 0 {
        format!("Objects of any age are at risk: too few copies or fragments are left in {destroyed} partitions")
    } else if let Some(damaged) = damaged {
        format!("Objects of any age are at risk if they have damage on {damaged}. `holdfast repair` lists them")
    } else if layout.risks_only_single_copies(&lost, facts) {
        ONLY_SINGLE_COPIES_AT_RISK.to_owned()
    } else if layout.is_moving_chunks() {
        "Objects of any age are at risk if that change has not reached them".to_owned()
    } else {
        format!(
            "At risk are the writes of the last seconds before the failure, which was noticed at {}, and those \
             that a {} had missed while it was down, cut off or full. All other objects survive",
            iso_date(failed_ms),
            member_noun(layout)
        )
    })
}

/// The word for a member of this cluster, "disk" or "node". The plural adds an s.
pub(super) const fn member_noun(layout: &Layout) -> &'static str {
    if layout.settings().members_are_disks {
        "disk"
    } else {
        "node"
    }
}

/// Counts members for a sentence: `3 nodes`, or `3 disks`.
pub(super) fn members_text(layout: &Layout, count: usize) -> String {
    if layout.settings().members_are_disks {
        counted(count as u64, "disk", "disks")
    } else {
        counted(count as u64, "node", "nodes")
    }
}

fn too_few_members(layout: &Layout, code: Code, serving: usize) -> ChangeRefusal {
    ChangeRefusal::new(
        StatusCode::CONFLICT,
        "too_few_members",
        format!(
            "the code {code} needs {}, one for each fragment, and the cluster stores data on {serving}",
            members_text(layout, code.width().into())
        ),
        if serving > usize::from(Code::K_MIN) {
            "give a narrower code or `auto`, or first add more with `holdfast cluster add`"
        } else {
            "keep copies, or first add more: the narrowest code, 2+1, needs three"
        },
    )
}

fn drain_below_code(layout: &Layout, buckets: &[NamedBucket<'_>], code: Code, left: usize) -> ChangeRefusal {
    let has_code = |(_, row): &NamedBucket<'_>| layout.codes_of(row.copies()).contains(&Some(code));
    ChangeRefusal::new(
        StatusCode::CONFLICT,
        "too_few_members",
        format!(
            "the code {code} needs {}, one for each fragment, and only {left} would be left",
            members_text(layout, code.width().into())
        ),
        if layout.default_code() == Some(code) || buckets.iter().any(has_code) {
            "add another one first, or convert to a narrower code and wait until that is done; `holdfast cluster \
             erasure` shows what has this code"
        } else {
            "no bucket has this code any more: set the cluster's present default again with `holdfast cluster \
             erasure CODE`, and wait until that is done"
        },
    )
}

/// Explains why a code does not fit a bucket, or the cluster's default if `bucket` is `None`.
fn code_misfit(buckets: &[NamedBucket<'_>], bucket: Option<BucketId>, code: Code, cause: &CodeMisfit) -> ChangeRefusal {
    let subject = match buckets.iter().find(|(_, row)| Some(row.id) == bucket) {
        Some((name, _)) => format!("the bucket {name}"),
        None if bucket.is_some() => "a bucket".to_owned(),
        None => "the cluster's default".to_owned(),
    };
    let (why, advice) = match *cause {
        CodeMisfit::TooLittleParity { w } => (
            format!(
                "with w={w} a write survives {} lost disks, so it needs as many parity fragments",
                w.saturating_sub(1)
            ),
            match bucket {
                Some(_) => {
                    "give that bucket a code with more parity, or `off`: `holdfast bucket set BUCKET --erasure CODE`"
                }
                None => {
                    "first let `holdfast cluster erasure CODE` convert to more parity, or choose fewer copies with \
                         `holdfast cluster copies --default N`"
                }
            },
        ),
        CodeMisfit::TooMuchParity { n } => (
            format!(
                "with {} of its records, it can use at most {}",
                copies_text(n.into()),
                counted(n.saturating_sub(1).into(), "parity fragment", "parity fragments")
            ),
            "a bucket needs more copies than parity fragments: for fewer copies, first give it a code with less \
             parity, or `off`; for more parity, first run `holdfast cluster copies BUCKET N`",
        ),
        CodeMisfit::Locked => (
            "object lock needs at least 2 parity fragments".to_owned(),
            "give that bucket a code such as 4+2, or `off`: `holdfast bucket set BUCKET --erasure CODE`",
        ),
    };
    ChangeRefusal::new(
        StatusCode::CONFLICT,
        "code_misfit",
        format!("the code {code} does not fit {subject}: {why}"),
        advice,
    )
}

fn wrong_role(name: &str, role: MemberRole) -> ChangeRefusal {
    let (state, advice) = match role {
        MemberRole::Serving => (
            "is serving already",
            "name a spare, or follow a running change with `holdfast cluster layout --wait`",
        ),
        MemberRole::Spare => (
            "is a spare, and holds no data",
            "name the old one first: `holdfast cluster replace OLD NEW`",
        ),
        MemberRole::Leaving => (
            "is leaving already",
            "follow it with `holdfast cluster layout --wait`, or keep it with `holdfast cluster add`",
        ),
        MemberRole::Gone => (
            "is being removed",
            "keep it with `holdfast cluster cancel`, or let it join again with an empty directory",
        ),
    };
    ChangeRefusal::new(StatusCode::CONFLICT, "wrong_role", format!("{name} {state}"), advice)
}

//! *An acknowledged chunk survives the promised losses, and every piece encodes the written bytes* (rules E3
//! to E8).
//!
//! A write promises W − 1 lost disks. A member drops a piece only when all homes have theirs, so from then on
//! the chunk must survive what a complete placement does. Which layout a node went by is not always known, so
//! the checkers demand the least that any possible one promises.

use std::collections::BTreeMap;

use holdfast_core::layout::{Layout, Member};
use holdfast_core::types::erasure::{Code, Piece, PieceBody};
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::quorum::majority;

use crate::machine_set::MachineSet;
use crate::trace_text;
use crate::truth::chunks::{ChunkTruth, HeldPiece, losses_when_complete};

/// Whether these pieces give the chunk back.
pub fn is_recoverable(pieces: impl Iterator<Item = Piece> + Clone) -> bool {
    let indexes_of = |code: Code| {
        pieces.clone().fold(0_u32, |indexes, piece| match piece {
            Piece::Fragment(fragment) if fragment.code() == code => indexes | 1 << fragment.index(),
            _ => indexes,
        })
    };
    pieces.clone().any(|piece| match piece {
        Piece::Copy => true,
        Piece::Fragment(fragment) => indexes_of(fragment.code()).count_ones() >= fragment.code().k().into(),
    })
}

fn survives(held: &[HeldPiece], is_lost: impl Fn(usize) -> bool + Copy) -> bool {
    let left = held.iter().filter(move |(machine, _)| !is_lost(*machine));
    is_recoverable(left.map(|(_, piece)| *piece))
}

fn describe(chunk: &ChunkTruth, held: &[HeldPiece]) -> String {
    let pieces = held
        .iter()
        .map(|(machine, piece)| format!("n{machine} {}", trace_text::piece(*piece)));
    format!(
        "{} [{}]",
        trace_text::chunk(chunk.id),
        pieces.collect::<Vec<_>>().join(", ")
    )
}

/// The lost disks that a write in this layout survives.
#[must_use]
pub fn losses_when_written(chunk: &ChunkTruth, layout: &Layout) -> usize {
    let (copies, mut w) = (chunk.settings.copies(), usize::from(chunk.settings.w));
    if layout.follows_raised_default(copies) {
        let old_count = layout.old_homes(chunk.partition, copies).count();
        w = majority(old_count.min(layout.homes_count(copies)));
    } else if layout.n_of(copies) != [chunk.settings.n; 2] {
        // A change of N makes W a majority of the homes.
        w = w.min(majority(layout.new_homes(chunk.partition, copies).len()));
    }
    losses_when_complete(chunk, layout).min(w - 1)
}

/// Checks that a chunk survives the loss of every combination of `losses` disks.
#[must_use]
pub fn check_disks(chunk: &ChunkTruth, held: &[HeldPiece], losses: usize) -> Option<String> {
    let holders = MachineSet::from_iter(held.iter().map(|(machine, _)| *machine));
    check_losses(chunk, held, &holders.subsets(losses))
        .map(|what| format!("{what}, but must survive {losses} lost disks"))
}

/// Checks that a chunk survives each of these losses.
#[must_use]
pub fn check_losses(chunk: &ChunkTruth, held: &[HeldPiece], losses: &[MachineSet]) -> Option<String> {
    let fatal = losses
        .iter()
        .find(|lost| !survives(held, |machine| lost.has(machine)))?;
    Some(format!("{} would be lost with {fatal:?}", describe(chunk, held)))
}

/// Checks that a new chunk survives the loss of a host or a zone where rules E3 and K6 promise that.
/// `members` has the member of each machine, and they never change.
#[must_use]
pub fn check_sites(
    chunk: &ChunkTruth,
    held: &[HeldPiece],
    layout: &Layout,
    members: &[Member],
    are_disks: bool,
) -> Option<String> {
    let has_copy = held.iter().any(|(_, piece)| *piece == Piece::Copy);
    type SiteOf = fn(&Member) -> &str;
    let sites: [(SiteOf, bool); 2] = [(|member| &member.host, are_disks), (|member| &member.zone, false)];
    sites.into_iter().find_map(|(site_of, counts_for_copies)| {
        let most_at_one_site = |homes: &mut dyn Iterator<Item = NodeId>| {
            let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
            for home in homes.filter_map(|home| layout.member(home)) {
                *counts.entry(site_of(home)).or_default() += 1;
            }
            counts.into_values().max().unwrap_or(0)
        };
        let (placement, copies) = (chunk.placement(layout), chunk.settings.copies());
        let do_copies_survive = || {
            // W is at most the number of homes (rule B2).
            let homes_count = layout.old_homes(chunk.partition, copies).count();
            let w = homes_count.min(layout.settled_settings(chunk.settings).w.into());
            most_at_one_site(&mut layout.old_homes(chunk.partition, copies)) < w
        };
        let does_stripe_survive = |code: Code| most_at_one_site(&mut placement.homes()) <= code.m().into();
        let is_promised =
            placement.code().is_none_or(does_stripe_survive) && (!has_copy || counts_for_copies && do_copies_survive());
        let mut all_sites = members.iter().map(site_of).filter(|_| is_promised);
        let fatal = all_sites.find(|site| !survives(held, |machine| site_of(&members[machine]) == *site))?;
        Some(format!(
            "{} is acknowledged, but would be lost with {fatal}",
            describe(chunk, held)
        ))
    })
}

/// Checks a piece that a node gives to its disk. Wrong parity may move, because nothing tells it from right
/// parity until a block is rebuilt from it.
#[must_use]
pub fn check_new(chunk: &mut ChunkTruth, body: &PieceBody) -> Option<String> {
    let is_right = match body.piece {
        Piece::Copy => body.bytes == chunk.body,
        Piece::Fragment(fragment) => chunk.stripe(fragment.code())[usize::from(fragment.index())] == *body,
    };
    (!is_right && chunk.wrong_parity.as_ref() != Some(body)).then(|| {
        let (piece, chunk) = (trace_text::piece(body.piece), trace_text::chunk(chunk.id));
        format!("stores {piece} of {chunk} with wrong bytes or checksums")
    })
}

/// Checks a silent cluster: each home holds its piece, and there is no stray. Of a chunk that was never
/// acknowledged, pieces may be missing, and too few may stay where they are until the sweep. A stand-in keeps a
/// copy that it `was_hinted`, except beside a witness (rule W3). A member that `awaits_sweep` keeps any piece.
#[must_use]
pub fn check_at_rest(
    chunk: &ChunkTruth,
    held: &[HeldPiece],
    layout: &Layout,
    ids: &[NodeId],
    was_hinted: impl Fn(usize) -> bool,
    awaits_sweep: impl Fn(usize) -> bool,
) -> Option<String> {
    let placement = chunk.placement(layout);
    let is_held = |piece, home| {
        held.iter()
            .any(|(machine, of)| *of == piece && Some(ids[*machine]) == home)
    };
    if chunk.is_kept()
        && let Some((piece, home)) = placement.pieces().find(|(piece, home)| !is_held(*piece, *home))
    {
        let piece = trace_text::piece(piece);
        return Some(format!("{} lacks {piece} on {home:?}", describe(chunk, held)));
    }
    let is_stray = |(machine, piece): &&HeldPiece| {
        let may_stay = placement.code().is_none() && *piece == Piece::Copy && !layout.has_witness();
        let is_stand_in = may_stay && was_hinted(*machine);
        placement.piece_of(ids[*machine]) != Some(*piece) && !is_stand_in && !awaits_sweep(*machine)
    };
    let (machine, _) = held.iter().find(is_stray)?;
    (!chunk.is_collected && survives(held, |_| false))
        .then(|| format!("{} still has a stray on n{machine}", describe(chunk, held)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fragment(k: u8, index: u8) -> Piece {
        Piece::Fragment(Code::new(k, 2).and_then(|code| code.fragment(index)).expect("valid"))
    }

    #[test]
    fn only_different_fragments_of_one_code_add_up() {
        assert!(is_recoverable([fragment(2, 0), fragment(2, 3)].into_iter()));
        assert!(is_recoverable([fragment(3, 0), Piece::Copy].into_iter()));
        assert!(!is_recoverable([fragment(2, 1), fragment(2, 1)].into_iter()));
        assert!(!is_recoverable(
            [fragment(2, 0), fragment(3, 1), fragment(3, 2)].into_iter()
        ));
    }

    #[test]
    fn a_disk_takes_all_its_fragments_along() {
        let held = [(0, fragment(2, 0)), (0, fragment(2, 1)), (1, fragment(2, 2))];
        assert!(survives(&held, |machine| machine == 1));
        assert!(!survives(&held, |machine| machine == 0));
    }
}

//! Encodes the erasure codes of a layout in formats 4 and 5 (rules E1, E10). docs/internals/format.md shows the bytes.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::layout::Layout;
use crate::layout::codes::{CodeChoice, Codes, Recoding, Scope};
use crate::layout::slots::Slots;
use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::erasure::Code;
use crate::types::ids::{BucketId, SYSTEM_BUCKET};

/// The tags of the choices "default" and "off". No code has them: a code's byte has k in its high half, and k ≥ 2.
const FOLLOWS_DEFAULT: u8 = 0;
const OFF: u8 = 1;
/// Marks an empty slot in an encoded layout. Real ranks are below 255.
const EMPTY_SLOT: u8 = u8::MAX;

const BAD_CODES: DecodeError = DecodeError::NotCanonical { what: "list of codes" };
const BAD_SLOTS: DecodeError = DecodeError::NotCanonical { what: "list of slots" };

pub(super) fn write_choice(to: &mut Encoder, choice: CodeChoice) {
    to.u8(match choice {
        CodeChoice::Default => FOLLOWS_DEFAULT,
        CodeChoice::Off => OFF,
        CodeChoice::Code(code) => code.k() << 4 | code.m(),
    });
}

pub(super) fn read_code(from: &mut Decoder<'_>) -> Result<Code, DecodeError> {
    let tag = from.u8()?;
    Code::new(tag >> 4, tag & 0xf).ok_or(DecodeError::BadTag {
        what: "erasure code",
        tag,
    })
}

fn read_choice(from: &mut Decoder<'_>, scope: Scope) -> Result<CodeChoice, DecodeError> {
    if scope.is_some() && from.takes(FOLLOWS_DEFAULT) {
        Ok(CodeChoice::Default)
    } else if from.takes(OFF) {
        Ok(CodeChoice::Off)
    } else {
        read_code(from).map(CodeChoice::Code)
    }
}

/// Encodes a bucket's id, or for the default code the id of the system bucket, which never has a code.
fn write_scope(to: &mut Encoder, scope: Scope) {
    to.u64(scope.unwrap_or(SYSTEM_BUCKET).0);
}

fn read_scope(from: &mut Decoder<'_>) -> Result<Scope, DecodeError> {
    Ok(Some(BucketId(from.u64()?)).filter(|bucket| *bucket != SYSTEM_BUCKET))
}

/// Decodes a map as a count and that many entries, whose keys must ascend.
fn read_map<K: Ord, V>(
    from: &mut Decoder<'_>,
    mut read_entry: impl FnMut(&mut Decoder<'_>) -> Result<(K, V), DecodeError>,
) -> Result<BTreeMap<K, V>, DecodeError> {
    let mut map = BTreeMap::new();
    for _ in 0..from.count(1)? {
        let (key, value) = read_entry(from)?;
        if map.keys().next_back() >= Some(&key) {
            return Err(BAD_CODES);
        }
        map.insert(key, value);
    }
    Ok(map)
}

impl Layout {
    pub(super) fn write_codes(&self, to: &mut Encoder) {
        let Some(codes) = &self.codes else { return };
        to.count(codes.targets.len());
        for (scope, choice) in &codes.targets {
            write_scope(to, *scope);
            write_choice(to, *choice);
        }
        to.count(codes.recodings.len());
        for (scope, recoding) in &codes.recodings {
            write_scope(to, *scope);
            write_choice(to, recoding.from);
            to.flag(recoding.is_cancelled);
            to.count(recoding.runs.len());
            for (start, choice) in &recoding.runs {
                to.u16(*start as u16);
                write_choice(to, *choice);
            }
        }
        to.flag(codes.step.is_some());
        if let Some(step) = &codes.step {
            to.u16(step.start as u16);
            to.u16((step.end - 1) as u16);
        }
        to.count(codes.slots.len());
        for (code, slots) in &codes.slots {
            write_choice(to, CodeChoice::Code(*code));
            for partition in self.partitions() {
                let list = self.old_slot_holders(partition, *code);
                for home in slots.of(partition) {
                    let rank = list.iter().position(|node| Some(*node) == *home);
                    to.u8(rank.map_or(EMPTY_SLOT, |rank| rank as u8));
                }
            }
        }
    }

    /// Decodes the layout's erasure codes. The preference lists must have been decoded first.
    pub(super) fn read_codes(&self, from: &mut Decoder<'_>) -> Result<Codes, DecodeError> {
        let targets = read_map(from, |from| {
            let scope = read_scope(from)?;
            let choice = Some(read_choice(from, scope)?).filter(|choice| *choice != Codes::unset(scope));
            Ok((scope, choice.ok_or(BAD_CODES)?))
        })?;
        let recodings = read_map(from, |from| self.read_recoding(from))?;
        let step = if from.flag("step of a conversion")? {
            Some(usize::from(from.u16()?)..usize::from(from.u16()?) + 1)
        } else {
            None
        };
        let slots = read_map(from, |from| self.read_slots(from))?;
        let has_bad_step = (step.as_ref())
            .is_some_and(|step| step.is_empty() || step.end > self.partition_count() || recodings.is_empty());
        let codes = Codes {
            targets,
            recodings,
            step,
            slots,
        };
        if has_bad_step || codes.holding_codes().iter().any(|code| !codes.slots.contains_key(code)) {
            return Err(BAD_CODES);
        }
        Ok(codes)
    }

    fn read_recoding(&self, from: &mut Decoder<'_>) -> Result<(Scope, Recoding), DecodeError> {
        let scope = read_scope(from)?;
        let (origin, is_cancelled) = (read_choice(from, scope)?, from.flag("cancelled conversion")?);
        let runs = read_map(from, |from| Ok((usize::from(from.u16()?), read_choice(from, scope)?)))?;
        let runs: Vec<(usize, CodeChoice)> = runs.into_iter().collect();
        let is_canonical = runs.first().is_some_and(|(start, _)| *start == 0)
            && runs.iter().all(|(start, _)| *start < self.partition_count())
            && runs.windows(2).all(|pair| pair[0].1 != pair[1].1);
        let recoding = Recoding {
            from: origin,
            is_cancelled,
            runs,
        };
        is_canonical.then_some((scope, recoding)).ok_or(BAD_CODES)
    }

    /// Decodes a code and its slots. In each partition, each of the first k + m members must have exactly one slot.
    fn read_slots(&self, from: &mut Decoder<'_>) -> Result<(Code, Slots), DecodeError> {
        let code = read_code(from)?;
        let (width, mut homes) = (usize::from(code.width()), Vec::new());
        for partition in self.partitions() {
            let (first, ranks) = (self.old_slot_holders(partition, code), from.raw(width)?);
            let filled = ranks.iter().filter(|rank| **rank != EMPTY_SLOT).count();
            if filled != first.len() || !(0..first.len() as u8).all(|rank| ranks.contains(&rank)) {
                return Err(BAD_SLOTS);
            }
            homes.extend(ranks.iter().map(|rank| first.get(usize::from(*rank)).copied()));
        }
        Ok((code, Slots { width, homes }))
    }
}

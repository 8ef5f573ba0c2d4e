//! The condition of a write, and what it is compared with (rule C4; RFC 9110 §13.1.1, §13.1.2).

use alloc::string::String;
use alloc::vec::Vec;

use crate::types::record::Record;

/// The most ETags in one `If-Match` or `If-None-Match` list. Front ends refuse more.
pub const ETAGS_MAX: usize = 32;

/// What must be true of an object for a write to happen. All parts must hold.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct WriteCondition {
    pub if_match: Option<Etags>,
    pub if_none_match: Option<Etags>,
    /// Requires that the object has this size in bytes.
    pub size: Option<u64>,
    /// Requires that the object was written in this second of Unix time.
    pub modified_s: Option<u64>,
    /// Whether the bucket shows siblings to its clients. If so, a key with several siblings matches no condition on its
    /// ETag, size or date.
    pub shows_siblings: bool,
    /// Requires this total of amendments over the object's siblings (rule V9).
    pub amendments: Option<u64>,
}

/// The value of `If-Match` or `If-None-Match`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Etags {
    /// `*`, which matches any object that exists.
    Any,
    /// Matches an object with one of these ETags, which have no quotes.
    OneOf(Vec<String>),
}

/// Why the condition of a write does not hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unmet {
    /// The write's condition requires an object, but the key has none.
    NoObject,
    /// The key has an object that the write's condition excludes.
    OtherObject,
    /// The version's object lock forbids its removal, or the requested change of the lock (rule V8).
    Locked,
}

impl Etags {
    fn contains(&self, etag: &str) -> bool {
        match self {
            Self::Any => true,
            Self::OneOf(etags) => etags.iter().any(|listed| listed == etag),
        }
    }
}

/// Counts a record's amendments for [`WriteCondition::amendments`]. `None` if it shows neither a value nor a marker.
#[must_use]
pub fn amendment_count(record: &Record) -> Option<u64> {
    let numbers = record.siblings().iter().map(|sibling| sibling.content.revision.number);
    record.shown().map(|_| numbers.map(u64::from).sum())
}

impl WriteCondition {
    /// The condition `If-None-Match: *`, which requires that the object does not exist.
    #[must_use]
    pub fn absent() -> Self {
        Self {
            if_none_match: Some(Etags::Any),
            ..Self::default()
        }
    }

    /// The condition `If-Match` with one ETag.
    #[must_use]
    pub fn matching(etag: String) -> Self {
        Self {
            if_match: Some(Etags::OneOf(alloc::vec![etag])),
            ..Self::default()
        }
    }

    /// Compares the condition with what a get of this record returns.
    pub fn check(&self, record: &Record) -> Result<(), Unmet> {
        let shown = record
            .siblings()
            .iter()
            .rev()
            .take(if self.shows_siblings { usize::MAX } else { 1 });
        let mut objects = shown.filter(|sibling| !sibling.content.is_deletion());
        if self.if_match.is_some() || self.size.is_some() || self.modified_s.is_some() {
            let object = objects.clone().next().ok_or(Unmet::NoObject)?;
            let holds = !(self.shows_siblings && record.sibling_count() > 1)
                && self
                    .if_match
                    .as_ref()
                    .is_none_or(|etags| etags.contains(&object.content.etag))
                && self.size.is_none_or(|size| size == object.content.size)
                && self
                    .modified_s
                    .is_none_or(|second| second == object.modified_ms() / 1_000);
            if !holds {
                return Err(Unmet::OtherObject);
            }
        }
        if self.amendments.is_some() && self.amendments != amendment_count(record) {
            return Err(Unmet::OtherObject);
        }
        match &self.if_none_match {
            Some(etags) if objects.any(|object| etags.contains(&object.content.etag)) => Err(Unmet::OtherObject),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::content::{Content, SiblingKind};
    use crate::types::context::Context;
    use crate::types::ids::{ActorId, Dot, RequestId, Tick};
    use crate::types::record::Sibling;

    /// Concurrent siblings of 7 bytes, written in the seconds 1, 2, … An empty tag is a deletion.
    fn siblings(etags: &[&str]) -> Record {
        let siblings = (1..).zip(etags).map(|(number, etag)| Sibling {
            dot: Dot {
                actor: ActorId(number),
                life: Tick(1),
                tick: Tick::from_millis(number * 1_000 + 999),
            },
            request: RequestId(number.into()),
            content: Content {
                kind: if etag.is_empty() {
                    SiblingKind::Deleted
                } else {
                    SiblingKind::Value
                },
                size: 7,
                etag: (*etag).into(),
                ..Content::deletion()
            },
        });
        Record::from_parts(Context::new(), siblings.collect())
    }

    #[test]
    fn a_condition_sees_what_a_get_returns() {
        let (holds, other, none) = (Ok(()), Err(Unmet::OtherObject), Err(Unmet::NoObject));
        for (etags, shows_siblings, if_absent, if_a) in [
            (&[][..], false, holds, none),
            (&["a"], false, other, holds),
            (&["a"], true, other, holds),
            (&["a", "b"], false, other, other),
            (&["b", "a"], false, other, holds),
            (&["b", "a"], true, other, other),
            (&["a", ""], false, holds, none),
            (&["a", ""], true, other, other),
            (&["", ""], true, holds, none),
        ] {
            let check = |condition| {
                WriteCondition {
                    shows_siblings,
                    ..condition
                }
                .check(&siblings(etags))
            };
            assert_eq!(check(WriteCondition::absent()), if_absent, "{etags:?}");
            assert_eq!(check(WriteCondition::matching("a".into())), if_a, "{etags:?}");
        }
    }

    #[test]
    fn size_and_time_must_both_hold() {
        for (size, second, holds) in [(7, 1, true), (8, 1, false), (7, 2, false)] {
            let condition = WriteCondition {
                size: Some(size),
                modified_s: Some(second),
                ..WriteCondition::default()
            };
            assert_eq!(condition.check(&siblings(&["a"])).is_ok(), holds);
        }
    }
}

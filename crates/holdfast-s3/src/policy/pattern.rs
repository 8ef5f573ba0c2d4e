//! Text with the wildcards `*` and `?`, and with variables such as `${aws:userid}`.
//!
//! **Invariant**: the value of a variable is only text. A `*` in it is no wildcard.
//!
//! At worst a match costs the product of both lengths, so it is paid from a [`Budget`].

use std::borrow::Cow;
use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use crate::policy::PolicyRequest;
use crate::policy::keys::ConditionKey;

#[derive(Debug)]
pub(super) struct Pattern(Vec<Piece>);

#[derive(Debug)]
enum Piece {
    Text(String),
    Variable(Box<Variable>),
    OneCharacter,
    Anything,
}

/// A policy variable, written `${KEY}` or `${KEY, 'DEFAULT'}`.
#[derive(Debug)]
struct Variable {
    key: ConditionKey,
    default: Option<String>,
}

impl Variable {
    fn parse(text: &str) -> Result<Self, String> {
        let (name, default) = match text.split_once(',') {
            None => (text, None),
            Some((name, quoted)) => {
                let default = quoted
                    .trim()
                    .strip_prefix('\'')
                    .and_then(|rest| rest.strip_suffix('\''));
                let default = default.ok_or("the default of a variable is written like ${aws:username, 'guest'}")?;
                (name.trim(), Some(default.to_owned()))
            }
        };
        let key = ConditionKey::parse(name)?;
        Ok(Self { key, default })
    }

    fn value<'a>(&'a self, request: &PolicyRequest<'a>, budget: &Budget) -> Option<Cow<'a, str>> {
        budget.spend(self.key.lookup_steps());
        let value = self.key.variable(request).or(self.default.as_deref().map(Cow::from));
        value.filter(|value| budget.spend(value.len()))
    }
}

/// The most matching steps that one evaluation of a policy may take. Usual policies take a few dozen.
const STEPS_MAX: usize = 100_000;
/// The most matching steps that all policy evaluations of one request share, which take a few milliseconds.
const REQUEST_STEPS_MAX: usize = 1_000_000;
/// The pattern-matching steps that a policy evaluation still gets once its request has used up `REQUEST_STEPS_MAX`, so
/// that one costly policy does not fail the usual ones.
const STEPS_MIN: usize = 1_000;

/// Counts the matching steps that the policy evaluations of one request have taken. A multi-delete is evaluated for
/// each of its keys, and the list of buckets for each bucket.
#[derive(Default, Debug)]
pub struct RequestSteps {
    taken: AtomicUsize,
    has_denied: AtomicBool,
}

/// A clone belongs to another request, so its count of steps starts at zero.
impl Clone for RequestSteps {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl RequestSteps {
    /// Whether an evaluation denied the request because it ran out of steps.
    pub fn has_denied(&self) -> bool {
        self.has_denied.load(Ordering::Relaxed)
    }

    pub(super) fn budget(&self) -> Budget {
        let left = REQUEST_STEPS_MAX.saturating_sub(self.taken.load(Ordering::Relaxed));
        Budget {
            taken: Cell::new(0),
            max: left.clamp(STEPS_MIN, STEPS_MAX),
        }
    }

    pub(super) fn charge(&self, budget: &Budget) {
        self.taken.fetch_add(budget.taken.get(), Ordering::Relaxed);
        if budget.is_spent() {
            self.has_denied.store(true, Ordering::Relaxed);
        }
    }
}

/// Counts and limits the matching steps of one policy evaluation.
pub(super) struct Budget {
    taken: Cell<usize>,
    max: usize,
}

impl Default for Budget {
    fn default() -> Self {
        RequestSteps::default().budget()
    }
}

impl Budget {
    /// Charges `steps` to the budget, and returns whether they are still within it.
    pub(super) fn spend(&self, steps: usize) -> bool {
        self.taken.set(self.taken.get() + steps);
        !self.is_spent()
    }

    pub(super) const fn is_spent(&self) -> bool {
        self.taken.get() > self.max
    }
}

/// Whether wildcards and variables have a special meaning in a pattern.
#[derive(Clone, Copy)]
pub(super) struct Syntax {
    pub(super) has_wildcards: bool,
    /// Whether `${…}` is a variable. Only policies of the version 2012-10-17 have variables.
    pub(super) has_variables: bool,
}

impl Pattern {
    pub(super) fn parse(mut text: &str, syntax: Syntax) -> Result<Self, String> {
        let mut pieces = Vec::new();
        while let Some(first) = text.chars().next() {
            text = &text[first.len_utf8()..];
            let piece = match first {
                '*' if syntax.has_wildcards => Piece::Anything,
                '?' if syntax.has_wildcards => Piece::OneCharacter,
                '$' if text.starts_with('{') => {
                    if !syntax.has_variables {
                        return Err(r#"variables need "Version": "2012-10-17", and stand only in resources and in conditions on strings"#.into());
                    }
                    let name;
                    (name, text) = text[1..].split_once('}').ok_or("a variable lacks its closing brace")?;
                    match name {
                        "*" | "?" | "$" => Piece::Text(name.into()),
                        _ => Piece::Variable(Box::new(Variable::parse(name)?)),
                    }
                }
                _ => Piece::Text(first.into()),
            };
            match (pieces.last_mut(), piece) {
                (Some(Piece::Text(last)), Piece::Text(more)) => *last += &more,
                (_, piece) => pieces.push(piece),
            }
        }
        Ok(Self(pieces))
    }

    /// Whether the pattern stands for one text only.
    pub(super) fn is_fixed(&self) -> bool {
        self.0.iter().all(|piece| matches!(piece, Piece::Text(_)))
    }

    pub(super) fn is_everything(&self) -> bool {
        matches!(self.0[..], [Piece::Anything])
    }

    pub(super) fn ends_with_star(&self) -> bool {
        matches!(self.0.last(), Some(Piece::Anything))
    }

    pub(super) fn variables(&self) -> impl Iterator<Item = &ConditionKey> {
        self.0.iter().filter_map(|piece| match piece {
            Piece::Variable(variable) => Some(&variable.key),
            _ => None,
        })
    }

    /// The text of a pattern without wildcards. `None` if a variable has no value.
    pub(super) fn expand(&self, request: &PolicyRequest<'_>, budget: &Budget) -> Option<String> {
        let texts = self.0.iter().map(|piece| match piece {
            Piece::Text(text) => budget.spend(1 + text.len() / 16).then(|| Cow::from(text.as_str())),
            Piece::Variable(variable) => variable.value(request, budget),
            _ => None,
        });
        texts.collect()
    }

    /// The fixed text with which the bucket name in a resource pattern begins, and whether that is the whole name.
    pub(super) fn bucket_part(&self) -> (&str, bool) {
        match self.0.first() {
            Some(Piece::Text(text)) => text
                .split_once('/')
                .map_or((text.as_str(), self.0.len() == 1), |(bucket, _)| (bucket, true)),
            first => ("", first.is_none()),
        }
    }

    /// The prefix of a resource pattern that has the form `BUCKET/PREFIX*`.
    pub(super) fn key_prefix(&self) -> Option<&str> {
        match &self.0[..] {
            [Piece::Text(text), Piece::Anything] => Some(text.split_once('/')?.1),
            _ => None,
        }
    }

    /// Whether the resource pattern can match any object if `object` is true, or any bucket if it is false.
    pub(super) fn can_match(&self, object: bool) -> bool {
        let has_slash = self
            .0
            .iter()
            .any(|piece| matches!(piece, Piece::Text(text) if text.contains('/')));
        if object {
            has_slash || !self.is_fixed()
        } else {
            !has_slash
        }
    }

    pub(super) fn matches(&self, text: &str, request: &PolicyRequest<'_>, budget: &Budget) -> bool {
        matches(&self.0, text, request, budget)
    }

    /// Whether the pattern may match a text that begins with `start`. It is false only if no such text matches.
    pub(super) fn could_begin_with(&self, start: &str) -> bool {
        match &self.0[..] {
            [Piece::Text(all)] => all.starts_with(start),
            [Piece::Text(first), ..] => first.starts_with(start) || start.starts_with(first.as_str()),
            _ => true,
        }
    }

    /// Whether the part of the pattern before its first slash matches the bucket `name`.
    pub(super) fn matches_bucket(&self, name: &str, request: &PolicyRequest<'_>) -> bool {
        for (at, piece) in self.0.iter().enumerate() {
            if let Piece::Text(text) = piece
                && let Some((end, _)) = text.split_once('/')
            {
                return name
                    .strip_suffix(end)
                    .is_some_and(|start| matches(&self.0[..at], start, request, &Budget::default()));
            }
        }
        self.matches(name, request, &Budget::default())
    }
}

/// Matches a text against a pattern's pieces. After a mismatch it backtracks only to the last `*`, which takes one more
/// character; earlier ones never need to.
fn matches(pieces: &[Piece], mut text: &str, request: &PolicyRequest<'_>, budget: &Budget) -> bool {
    let (mut at, mut last_star) = (0, None);
    while budget.spend(1) {
        if let [Piece::Anything, Piece::Text(end)] = &pieces[at..] {
            return text.ends_with(end.as_str());
        }
        let rest = match pieces.get(at) {
            None if text.is_empty() => return true,
            None => None,
            Some(Piece::Anything) if at + 1 == pieces.len() => return true,
            Some(Piece::Anything) => {
                last_star = Some((at, text));
                Some(text)
            }
            Some(Piece::OneCharacter) => without_first(text),
            Some(Piece::Text(fixed)) => {
                budget.spend(fixed.len() / 64);
                text.strip_prefix(fixed.as_str())
            }
            Some(Piece::Variable(variable)) => variable
                .value(request, budget)
                .and_then(|value| text.strip_prefix(&*value)),
        };
        let again = || last_star.and_then(|(star, from)| Some((star, without_first(from)?)));
        let Some(next) = rest.map(|rest| (at + 1, rest)).or_else(again) else {
            return false;
        };
        (at, text) = next;
    }
    false
}

fn without_first(text: &str) -> Option<&str> {
    text.strip_prefix(|_| true)
}

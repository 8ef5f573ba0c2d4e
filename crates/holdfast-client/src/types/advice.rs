//! Advice as data: the steps that the status or a command asks of an operator.
//!
//! **Invariant**: the sentence that a person reads is made from the steps that a program reads, by [`Advice::text`].
//! So the console, the commands and `--json` cannot disagree.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::shell_quote::quote;

/// What to do next
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct Advice {
    /// The alternatives, from harmless to final. Take the first one that you can carry out
    pub ways: Vec<AdviceWay>,
    /// What to keep in mind on every way, in sentences. May be empty
    pub caution: String,
}

/// One alternative of an advice
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct AdviceWay {
    /// All of these, in this order
    pub steps: Vec<AdviceStep>,
}

/// One thing that an operator does
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct AdviceStep {
    /// What kind of step it is, such as `bring_back`, `wait` or `salvage`. Only `text` describes one of the kind `other`
    pub kind: Cow<'static, str>,
    /// The step as a clause. Commands stand in backticks
    pub text: String,
    /// The words of the command to run, or none. A word in capitals, such as `OLD_DISK`, is a placeholder
    pub command: Vec<String>,
    /// The names of the members that the step concerns. For a command with paths, those on whose machine it must run
    pub members: Vec<String>,
    /// The directories or files that the step concerns
    pub paths: Vec<String>,
}

impl Advice {
    /// Advice whose first way consists of `steps`.
    pub fn first(steps: impl IntoIterator<Item = impl Into<AdviceStep>>) -> Self {
        Self::default().otherwise(steps)
    }

    /// Adds a way for an operator who cannot take the earlier ones. Without steps it adds nothing.
    #[must_use]
    pub fn otherwise(mut self, steps: impl IntoIterator<Item = impl Into<AdviceStep>>) -> Self {
        let steps = Vec::from_iter(steps.into_iter().map(Into::into));
        self.ways.extend((!steps.is_empty()).then_some(AdviceWay { steps }));
        self
    }

    /// Adds a sentence to the caution.
    #[must_use]
    pub fn caution(mut self, sentence: &str) -> Self {
        self.caution = format!("{} {sentence}", self.caution).trim().to_owned();
        self
    }

    /// All steps of all ways.
    pub fn steps(&self) -> impl Iterator<Item = &AdviceStep> {
        self.ways.iter().flat_map(|way| &way.steps)
    }

    /// The advice in words, without an initial capital and a final full stop, as it stands after `do:`.
    #[must_use]
    pub fn text(&self) -> String {
        let ways = Vec::from_iter(self.ways.iter().map(AdviceWay::text)).join(". Otherwise ");
        match self.caution.trim_end_matches('.') {
            "" => ways,
            caution => format!("{ways}. {caution}"),
        }
    }
}

/// Advice that exists only as a text: one step of the kind `other`.
impl From<String> for Advice {
    fn from(text: String) -> Self {
        Self::first([AdviceStep::new("other", text)])
    }
}

impl From<&str> for Advice {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl AdviceWay {
    fn text(&self) -> String {
        match Vec::from_iter(self.steps.iter().map(|step| step.text.as_str())).split_last() {
            None => String::new(),
            Some((only, [])) => (*only).to_owned(),
            Some((last, earlier)) => format!("{}, and {last}", earlier.join(", ")),
        }
    }
}

impl AdviceStep {
    /// A step that needs no command of Holdfast.
    pub fn new(kind: &'static str, text: impl Into<String>) -> Self {
        Self {
            kind: kind.into(),
            text: text.into(),
            ..Self::default()
        }
    }

    /// The step of running `holdfast` with these arguments.
    pub fn run(kind: &'static str, arguments: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let words = std::iter::once("holdfast".to_owned()).chain(arguments.into_iter().map(Into::into));
        let command = Vec::from_iter(words);
        let line = Vec::from_iter(command.iter().map(|word| quote(word))).join(" ");
        Self {
            command,
            ..Self::new(kind, format!("run `{line}`"))
        }
    }

    /// Appends `words` to the text, such as ", which rebuilds on the other disks".
    #[must_use]
    pub fn followed_by(mut self, words: &str) -> Self {
        self.text.push_str(words);
        self
    }

    /// Names the members that the step concerns.
    #[must_use]
    pub fn of_members(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.members = names.into_iter().map(Into::into).collect();
        self
    }

    /// Names the directories or files that the step concerns.
    #[must_use]
    pub fn of_paths(mut self, paths: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.paths = paths.into_iter().map(Into::into).collect();
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sentence_is_made_from_the_steps() {
        let salvage = AdviceStep::run("salvage", ["salvage", "/mnt/old disk"]);
        assert_eq!(salvage.command, ["holdfast", "salvage", "/mnt/old disk"]);
        let (stop, start) = (AdviceStep::new("stop", "stop it"), AdviceStep::new("start", "start it"));
        let advice = Advice::first([AdviceStep::new("bring_back", "bring it back")])
            .otherwise(None::<AdviceStep>)
            .otherwise([stop, salvage, start])
            .caution("Erase nothing.");
        assert_eq!(
            advice.text(),
            "bring it back. Otherwise stop it, run `holdfast salvage '/mnt/old disk'`, and start it. Erase nothing"
        );
    }
}

//! Runs the steps of a command such as `ci` in order, and says how long each took.

use crate::beside::Beside;
use crate::process;
use crate::step::{Outcome, Step, StepFailure, Timing};
use std::time::Instant;

/// A command of xtask that consists of steps.
pub struct Sequence {
    pub command: &'static str,
    pub steps: &'static [Step],
}

impl Sequence {
    /// Runs all steps, or those that the options `--only` and `--from` name; `--list` prints them.
    pub fn run(&self, arguments: &[String]) -> Outcome {
        if process::has_flag(arguments, "--list") {
            for step in self.steps {
                println!("{:<14} {}", step.name, step.proves);
            }
            return Ok(());
        }
        run_all(self.command, &self.chosen(arguments)?)
    }

    pub fn chosen(&self, arguments: &[String]) -> Outcome<Vec<&'static Step>> {
        let position = |name: &str| {
            let names: Vec<&str> = self.steps.iter().map(|step| step.name).collect();
            let unknown = || {
                StepFailure::new(
                    format!("{} has no step `{name}`", self.command),
                    format!("the steps are: {}", names.join(", ")),
                )
            };
            self.steps.iter().position(|step| step.name == name).ok_or_else(unknown)
        };
        let only = process::option_values(arguments, "--only");
        if !only.is_empty() {
            return only.into_iter().map(|name| Ok(&self.steps[position(name)?])).collect();
        }
        let first = match process::option_value(arguments, "--from") {
            Some(name) => position(name)?,
            None => 0,
        };
        Ok(self.steps[first..].iter().collect())
    }
}

/// Runs the steps in order, stops at the first failure, and prints how long each took.
///
/// Steps that run beside others have ended before the next such steps begin.
fn run_all(command: &'static str, steps: &[&'static Step]) -> Outcome {
    let began = Instant::now();
    let mut timings = Vec::new();
    let mut beside: Option<Beside> = None;
    let mut number = 0;
    for group in steps.chunk_by(|one, next| one.is_beside && next.is_beside) {
        for step in group {
            number += 1;
            println!("\n== [{number}/{}] {}: {}", steps.len(), step.name, step.proves);
        }
        // A step that was asked for alone has nothing to run beside.
        if group[0].is_beside && steps.len() > 1 {
            if let Some(earlier) = beside.take() {
                timings.extend(earlier.finish()?);
            }
            println!("   beside the next steps");
            beside = Some(Beside::begin(command, group));
            continue;
        }
        timings.push(run_one(command, group[0])?);
        if let Some(ended) = beside.take_if(|beside| beside.has_ended()) {
            timings.extend(ended.finish()?);
        }
    }
    if let Some(last) = beside {
        timings.extend(last.finish()?);
    }
    println!(
        "\nAll {} steps passed in {:.1} s:",
        timings.len(),
        began.elapsed().as_secs_f64()
    );
    for Timing { name, took, is_beside } in timings {
        let beside = if is_beside { "  beside others" } else { "" };
        println!("  {name:<14} {:>8.1} s{beside}", took.as_secs_f64());
    }
    Ok(())
}

fn run_one(command: &str, step: &Step) -> Outcome<Timing> {
    let began = Instant::now();
    let outcome = (step.run)();
    let took = began.elapsed();
    outcome.map_err(|failure| step.failure(command, took, &failure))?;
    println!("== {} passed in {:.1} s", step.name, took.as_secs_f64());
    Ok(Timing {
        name: step.name,
        took,
        is_beside: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_failure_stops_the_sequence_and_names_its_step() {
        const PASSES: Step = Step {
            name: "passes",
            proves: "nothing",
            is_beside: false,
            run: || Ok(()),
        };
        const FAILS: Step = Step {
            name: "fails",
            run: || Err(StepFailure::new("broken", "mend it")),
            ..PASSES
        };
        const NEVER: Step = Step {
            name: "never",
            run: || panic!("a step after a failure must not run"),
            ..PASSES
        };
        let failure = run_all("ci", &[&PASSES, &FAILS, &NEVER]).unwrap_err().to_string();
        assert!(failure.contains("step `fails`"), "{failure}");
        assert!(failure.contains("mend it"), "{failure}");
        assert!(failure.contains("cargo xtask ci --only fails"), "{failure}");
    }
}

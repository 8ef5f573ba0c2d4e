//! The result of one run. The child process prints it, and the parent parses it.

use std::collections::BTreeMap;
use std::fmt;

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct RunReport {
    /// How often the run covered each case.
    pub cases: BTreeMap<String, u64>,
    pub violation: Option<String>,
    pub simulated_ms: u64,
    pub hash: u64,
}

impl fmt::Display for RunReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (case, count) in &self.cases {
            writeln!(out, "case {count} {case}")?;
        }
        if let Some(violation) = &self.violation {
            writeln!(out, "VIOLATION {}", violation.replace('\n', " "))?;
        }
        write!(out, "simulated_ms {}\nhash {:016x}", self.simulated_ms, self.hash)
    }
}

impl RunReport {
    /// Returns `None` if the process died before it printed its report.
    pub fn parse(text: &str) -> Option<Self> {
        let values = |name: &'static str| text.lines().filter_map(move |line| line.strip_prefix(name));
        let case = |line: &str| {
            let (count, case) = line.split_once(' ')?;
            Some((case.to_owned(), count.parse().ok()?))
        };
        Some(Self {
            cases: values("case ").map(case).collect::<Option<_>>()?,
            violation: values("VIOLATION ").next().map(str::to_owned),
            simulated_ms: values("simulated_ms ").next()?.parse().ok()?,
            hash: u64::from_str_radix(values("hash ").next()?, 16).ok()?,
        })
    }
}

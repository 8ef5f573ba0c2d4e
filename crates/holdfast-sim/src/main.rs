//! The simulator's command line. `cargo xtask sim` passes its arguments on.
//!
//! The last line of a run is always `seeds=N simulated_hours=H times_real=X violations=V`, which
//! programs read. The exit code is 0 only if V is 0 and all seeds ran: a simulator that ends early
//! and reports success would go unnoticed.

mod free_lists;

use std::ops::ControlFlow;
use std::process::ExitCode;

use holdfast_core::layout::MEMBERS_MAX;
use holdfast_core::types::planted::Planted;
use holdfast_sim::chord::{figures, invariant};
use holdfast_sim::coverage::Situation;
use holdfast_sim::factors::{Factor, FactorSet, Feature, Forced, impossible_pairs};
use holdfast_sim::many_seeds::{Detection, FaultHunt, SoakReport, find_faults, run_seeds};
use holdfast_sim::promise::Violation;
use holdfast_sim::recorded_seeds::{forced_for, hunted_faults, record_seed, recorded_seed};
use holdfast_sim::run::run;
use holdfast_sim::seed::{RunOptions, SeedReport};
use holdfast_sim::trace::TraceDetail;
use holdfast_sim::traffic;

use free_lists::FreeLists;

/// A simulation allocates much more than it computes.
#[global_allocator]
static ALLOCATOR: FreeLists = FreeLists;

const USAGE: &str = "\
usage: cargo xtask sim --seeds N [--from S] [--jobs J] [--hashes]     run N seeds, beginning with seed S; --hashes prints
                                                                      the trace hash of each
       cargo xtask sim --seed S [--trace] [--planted-fault NAME]      replay one seed; --trace prints every step
       cargo xtask sim ... [--fail-fast]                              stop at the first violation
       cargo xtask sim ... [--with A,B] [--without C,D]               force features or faults on or off; --rounds,
                                                                      --versions, --members, --erasure and --hosts are short
                                                                      for --with
       cargo xtask sim --seeds N [--pairs] [--every-pair]             count the seeds that met each pair of features and
                                                                      faults; fail if a possible pair is missing
       cargo xtask sim --planted [--from S] [--only NAME] [--both]    check that every planted fault is noticed;
                                                                      --both: also by checkers that see only
                                                                      what clients see
       cargo xtask sim --planted [--seeds N] [--record]               search at most N seeds for each fault; write the
                                                                      seeds that notice them into recorded_seeds.rs
       cargo xtask sim --planted --starts K [--only NAME]             seeds needed to notice a fault, from K places
       cargo xtask sim --chord [--sizes P]                            repeat the measurements of the Chord papers,
                                                                      with up to 2^P nodes
       cargo xtask sim --chord --storms N                             check Chord's invariant over N seeds, and that
                                                                      every planted flaw breaks it
       cargo xtask sim --traffic [--nodes N]                          count what each node sends among 10, 100 and 255
                                                                      members, or among N
       cargo xtask sim --traffic --disks [--nodes N]                  the same among 12, 48, 96 and 252 disks, twelve a host
       cargo xtask sim --catch-up                                     measure the bytes and the time with which a site
                                                                      catches up over a thin link";

/// The largest ring that `--chord` measures has 2 to this power nodes.
const CHORD_SIZES: u64 = 14;

/// Every planted fault must be noticed within this many seeds.
const PLANTED_SEEDS_MAX: u64 = 1_000;

/// With at least this many seeds, every situation but the rare ones must have been met, and every checker must
/// have judged.
const COVERAGE_SEEDS_MIN: u64 = 300;

/// Flags that force a feature on.
const SHORTHANDS: [(&str, Feature); 5] = [
    ("--rounds", Feature::Rounds),
    ("--versions", Feature::Versions),
    ("--members", Feature::Members),
    ("--erasure", Feature::Erasure),
    ("--hosts", Feature::Hosts),
];

/// The other options without a value, and those with one.
const FLAGS: &str =
    "--both --catch-up --chord --disks --every-pair --fail-fast --hashes --pairs --planted --record --trace --traffic";
const OPTIONS: &str =
    "--from --jobs --nodes --only --planted-fault --seed --seeds --sizes --starts --storms --with --without";

/// A command line that cannot be run. The usage is printed with it.
#[derive(Debug, thiserror::Error)]
enum UsageError {
    #[error("say what to run, for example --seeds 100")]
    NoCommand,
    #[error("there is no option `{0}`")]
    UnknownOption(String),
    #[error("give {0} once, with one value; separate names by commas")]
    NotOneValue(String),
    #[error("{name} needs a number, not `{value}`")]
    NotANumber { name: String, value: String },
    #[error("there is no planted fault `{0}`; the faults are {faults:?}", faults = hunted_faults())]
    UnknownFault(String),
    #[error("a cluster has 1 to {MEMBERS_MAX} members, not {0}")]
    ClusterSize(u64),
    #[error("there is no feature or fault `{0}`; choose from {all:?}", all = Factor::all().collect::<FactorSet>())]
    UnknownFactor(String),
    #[error("cannot rewrite recorded_seeds.rs: {0}; run --record in the root of the repository")]
    NotRecorded(#[from] std::io::Error),
}

struct Arguments(Vec<String>);

impl Arguments {
    /// A mistyped option would otherwise turn a check off silently.
    fn check(&self) -> Result<(), UsageError> {
        let mut rest = self.0.iter();
        while let Some(name) = rest.next() {
            let mut flags = FLAGS.split(' ').chain(SHORTHANDS.map(|(flag, _)| flag));
            if OPTIONS.split(' ').any(|option| option == name) {
                if rest.next().is_none() || rest.as_slice().contains(name) {
                    return Err(UsageError::NotOneValue(name.clone()));
                }
            } else if !flags.any(|flag| flag == name) {
                return Err(UsageError::UnknownOption(name.clone()));
            }
        }
        Ok(())
    }

    fn flag(&self, name: &str) -> bool {
        self.0.iter().any(|argument| argument == name)
    }

    fn value(&self, name: &str) -> Option<&str> {
        let at = self.0.iter().position(|argument| argument == name)?;
        self.0.get(at + 1).map(String::as_str)
    }

    fn factors(&self, name: &str) -> Result<FactorSet, UsageError> {
        let factor_of = |name: &str| {
            let known = Factor::all().find(|factor| factor.name().eq_ignore_ascii_case(name));
            known.ok_or_else(|| UsageError::UnknownFactor(name.to_owned()))
        };
        self.value(name)
            .into_iter()
            .flat_map(|list| list.split(','))
            .map(factor_of)
            .collect()
    }

    fn run_options(&self) -> Result<RunOptions, UsageError> {
        let planted = self.value("--planted-fault").map(fault).transpose()?;
        let flagged = SHORTHANDS.into_iter().filter(|(flag, _)| self.flag(flag));
        let on = self
            .factors("--with")?
            .iter()
            .chain(flagged.map(|(_, feature)| feature.into()));
        let forced = on.fold(planted.map(forced_for).unwrap_or_default(), Forced::with);
        Ok(RunOptions {
            planted,
            stop_at_violation: self.flag("--fail-fast"),
            forced: self.factors("--without")?.iter().fold(forced, Forced::without),
            ..RunOptions::default()
        })
    }

    fn number(&self, name: &str) -> Result<Option<u64>, UsageError> {
        match self.value(name) {
            None => Ok(None),
            Some(text) => text.parse().map(Some).map_err(|_| UsageError::NotANumber {
                name: name.to_owned(),
                value: text.to_owned(),
            }),
        }
    }
}

fn main() -> ExitCode {
    let arguments = Arguments(std::env::args().skip(1).collect());
    // A panic is reported as a violation with its seed. One line is enough here.
    std::panic::set_hook(Box::new(|info| eprintln!("{info}")));
    match arguments.check().and_then(|()| act(&arguments)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}\n\n{USAGE}");
            ExitCode::from(2)
        }
    }
}

fn act(arguments: &Arguments) -> Result<bool, UsageError> {
    let from = arguments.number("--from")?.unwrap_or(0);
    if arguments.flag("--planted") {
        let faults = match arguments.value("--only") {
            None => hunted_faults(),
            Some(names) => names.split(',').map(fault).collect::<Result<_, _>>()?,
        };
        let jobs = jobs(arguments)?;
        return Ok(match arguments.number("--starts")? {
            None => planted(arguments, &faults, jobs)?,
            Some(starts) => medians(&faults, from, starts, jobs),
        });
    }
    if arguments.flag("--catch-up") {
        for outage in traffic::catch_up::Outage::all() {
            println!("{}", outage.measure());
        }
        return Ok(true);
    }
    if let Some(count) = arguments.number("--storms")? {
        return Ok(invariant::print(count));
    }
    if arguments.flag("--chord") {
        figures::print(arguments.number("--sizes")?.unwrap_or(CHORD_SIZES) as u32);
        return Ok(true);
    }
    if arguments.flag("--traffic") {
        return print_traffic(arguments).map(|()| true);
    }
    if let Some(seed) = arguments.number("--seed")? {
        return replay(arguments, seed);
    }
    match arguments.number("--seeds")? {
        Some(count) => seeds(arguments, from, count),
        None => Err(UsageError::NoCommand),
    }
}

fn print_traffic(arguments: &Arguments) -> Result<(), UsageError> {
    let (usual_sizes, layout_of): (&[usize], fn(usize) -> _) = if arguments.flag("--disks") {
        (&traffic::table::SIZES_OF_DISKS, traffic::layout_of_disks)
    } else {
        (&traffic::table::SIZES, traffic::layout_of_nodes)
    };
    let sizes = match arguments.number("--nodes")? {
        None => usual_sizes.to_vec(),
        Some(count) if (1..=MEMBERS_MAX as u64).contains(&count) => vec![count as usize],
        Some(count) => return Err(UsageError::ClusterSize(count)),
    };
    traffic::table::print(&sizes.into_iter().map(layout_of).collect::<Vec<_>>());
    Ok(())
}

fn jobs(arguments: &Arguments) -> Result<usize, UsageError> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    Ok(arguments.number("--jobs")?.map_or(cores, |jobs| jobs as usize))
}

fn seeds(arguments: &Arguments, from: u64, count: u64) -> Result<bool, UsageError> {
    // A cluster that has broken a promise may stay busy until each phase times out. The replay shows the rest.
    let options = RunOptions {
        stop_at_violation: true,
        ..arguments.run_options()?
    };
    let fails_fast = arguments.flag("--fail-fast");
    let total = run_seeds(from, count, jobs(arguments)?, options, &|report| {
        print_violations(report, options);
        if fails_fast && !report.violations.is_empty() {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    });
    // The coverage of an interrupted run means nothing, and its table would push the violation off the screen.
    let is_interrupted = fails_fast && total.violations > 0;
    let is_covered = !is_interrupted && print_coverage(arguments, &total, options.forced);
    for report in &total.failures {
        println!("violated: {}", replay_command(report.seed, options));
    }
    if arguments.flag("--hashes") {
        for (seed, hash) in &total.hashes {
            println!("seed {seed} hash {hash:016x}");
        }
    }
    println!("trace hash {:016x}", total.hash());
    println!(
        "seeds={} simulated_hours={:.1} times_real={:.0} violations={}",
        total.seeds,
        total.simulated_us as f64 / 3.6e9,
        total.times_real(),
        total.violations
    );
    Ok(total.violations == 0 && total.seeds == count && is_covered)
}

/// Prints the situations and pairs that the seeds have met. Returns whether they have met all that they must.
fn print_coverage(arguments: &Arguments, total: &SoakReport, forced: Forced) -> bool {
    println!("Situations in all seeds ({} events):", total.events);
    print!("{}", total.coverage.table(&Situation::ALL));
    let (factors, impossible) = (Factor::all().collect::<FactorSet>().names(), impossible_pairs());
    print!("{}", total.pairs.report(&factors, &impossible));
    if arguments.flag("--pairs") {
        print!("{}", total.pairs.counts());
    }
    let demands_all = arguments.flag("--every-pair");
    let demands_usual = total.seeds >= COVERAGE_SEEDS_MIN && forced == Forced::default();
    let mut unmet = Situation::ALL.to_vec();
    // This situation counts faults that were skipped, so no check depends on it.
    unmet.retain(|what| *what != Situation::HalvesSparedByVote);
    unmet.retain(|what| {
        total.coverage.count(*what) == 0 && (demands_all || demands_usual && !Situation::RARE.contains(what))
    });
    if !unmet.is_empty() {
        println!("these situations were never met, so their checks prove nothing: {unmet:?}");
    }
    let mut idle = total.coverage.judgements.never_judged();
    idle.retain(|_| demands_all || demands_usual);
    if !idle.is_empty() {
        println!("these checkers never judged, so they prove nothing: {idle:?}");
    }
    unmet.is_empty() && idle.is_empty() && (!demands_all || total.pairs.missing(&factors, &impossible).is_empty())
}

fn replay(arguments: &Arguments, seed: u64) -> Result<bool, UsageError> {
    let detail = if arguments.flag("--trace") {
        TraceDetail::Print
    } else {
        TraceDetail::Hash
    };
    let options = RunOptions {
        detail,
        ..arguments.run_options()?
    };
    let report = run(seed, options);
    print_violations(&report, options);
    let mut met = Situation::ALL.to_vec();
    met.retain(|what| report.coverage.count(*what) > 0);
    print!("{}", report.coverage.table(&met));
    println!("Features and faults met: {:?}", report.coverage.factors_met());
    println!("trace hash {:016x}", report.hash);
    println!(
        "seeds=1 simulated_hours={:.3} times_real=0 violations={}",
        report.simulated_us as f64 / 3.6e9,
        u64::from(!report.violations.is_empty())
    );
    Ok(report.violations.is_empty())
}

fn fault(name: &str) -> Result<Planted, UsageError> {
    let known = hunted_faults().into_iter().find(|fault| format!("{fault:?}") == name);
    known.ok_or_else(|| UsageError::UnknownFault(name.to_owned()))
}

/// Checks that each fault is noticed. `--from` and `--both` ask for a search, so they ignore the
/// recorded seeds.
fn planted(arguments: &Arguments, faults: &[Planted], jobs: usize) -> Result<bool, UsageError> {
    let (from, both) = (arguments.number("--from")?, arguments.flag("--both"));
    let seeds_max = arguments.number("--seeds")?.unwrap_or(PLANTED_SEEDS_MAX);
    let is_search = from.is_some() || both;
    let hunt_for = |fault: &Planted| {
        if is_search {
            FaultHunt::starting_at(*fault, from.unwrap_or(0))
        } else {
            FaultHunt::recorded_first(*fault)
        }
    };
    let hunts: Vec<FaultHunt> = faults.iter().map(hunt_for).collect();
    let (mut all_caught, mut new_seeds) = (true, Vec::new());
    find_faults(&hunts, seeds_max, jobs, both, &mut |hunt, caught| {
        let describe = |catch: Option<Detection>| match catch {
            Some(catch) if Some(catch.seed) == hunt.recorded => {
                format!("by its recorded seed ({:?}, seed {})", catch.promise, catch.seed)
            }
            Some(catch) => format!(
                "after {:>4} seeds ({:?}, seed {})",
                catch.after, catch.promise, catch.seed
            ),
            None => "NOT NOTICED".to_owned(),
        };
        println!("{:<22} {}", format!("{:?}", hunt.fault), describe(caught.by_any));
        if both || caught.by_clients.is_some() {
            println!(
                "{:<22}   by checkers that see what clients see {}",
                "",
                describe(caught.by_clients)
            );
        }
        let is_new = |catch: &Detection| Some(catch.seed) != recorded_seed(hunt.fault);
        new_seeds.extend(caught.by_any.filter(is_new).map(|catch| (hunt.fault, catch.seed)));
        all_caught &= caught.by_any.is_some();
    });
    if arguments.flag("--record") {
        for (fault, seed) in new_seeds {
            record_seed(fault, seed)?;
        }
    } else if !is_search && !new_seeds.is_empty() {
        println!("to skip these searches next time, run `cargo xtask sim --planted --record`");
    }
    Ok(all_caught)
}

/// Prints how many seeds it takes to notice each fault, starting at several places.
fn medians(faults: &[Planted], from: u64, starts: u64, jobs: usize) -> bool {
    let begins = |at: u64| from + at * PLANTED_SEEDS_MAX;
    println!("| fault | median | least | most | not within {PLANTED_SEEDS_MAX} |\n|---|---:|---:|---:|---:|");
    for fault in faults.iter().copied() {
        let hunts: Vec<FaultHunt> = (0..starts)
            .map(|at| FaultHunt::starting_at(fault, begins(at)))
            .collect();
        let mut took = Vec::new();
        find_faults(&hunts, PLANTED_SEEDS_MAX, jobs, false, &mut |_, caught| {
            took.push(caught.by_any.map_or(u64::MAX, |catch| catch.after));
        });
        took.sort_unstable();
        let missed = took.iter().filter(|seeds| **seeds == u64::MAX).count();
        let figure = |at: usize| match took.get(at) {
            None | Some(&u64::MAX) => "–".to_owned(),
            Some(seeds) => seeds.to_string(),
        };
        let (median, most) = (figure(took.len() / 2), figure((took.len() - missed).saturating_sub(1)));
        println!("| `{fault:?}` | {median} | {} | {most} | {missed} |", figure(0));
    }
    true
}

fn replay_command(seed: u64, options: RunOptions) -> String {
    let lists = [("--with", options.forced.on), ("--without", options.forced.off)].into_iter();
    let lists = lists.filter(|(_, factors)| *factors != FactorSet::default());
    let flags = lists.map(|(flag, factors)| format!(" {flag} {factors:?}"));
    let planted = options.planted.map(|fault| format!(" --planted-fault {fault:?}"));
    format!(
        "cargo xtask sim{} --seed {seed} --trace",
        flags.chain(planted).collect::<String>()
    )
}

fn print_violations(report: &SeedReport, options: RunOptions) {
    for Violation { promise, at_us, what } in &report.violations {
        println!(
            "seed {}: {promise:?} at {}.{:06} s: {what}",
            report.seed,
            at_us / 1_000_000,
            at_us % 1_000_000
        );
    }
    if !report.violations.is_empty() {
        println!("seed {} met {:?}", report.seed, report.coverage.factors_met());
        println!("replay: {}", replay_command(report.seed, options));
    }
}

#[cfg(test)]
mod tests {
    use super::Arguments;

    #[test]
    fn mistyped_and_repeated_options_are_refused() {
        let is_taken = |line: &str| Arguments(line.split(' ').map(str::to_owned).collect()).check().is_ok();
        assert!(is_taken("--seeds 9 --every-pair --hosts --with Rot,Locks"));
        for line in ["--seeds 9 --evry-pair", "--seed 1 --with", "--with Rot --with Locks"] {
            assert!(!is_taken(line), "{line}");
        }
    }
}

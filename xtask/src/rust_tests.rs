//! Runs the test programs of all crates side by side. `cargo test` runs one after the other, and
//! leaves the processor idle while the tests of servers wait for real clocks.
//!
//! `ci` skips the tests in [`SOAK_ONLY`]. They are listed here instead of being marked `#[ignore]`, so that
//! `cargo test` still runs them, and `soak` can run them without the ignored measurements.

use crate::build;
use crate::process::{self, command};
use crate::step::{Outcome, StepFailure};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

const PROGRAMS_AT_ONCE: usize = 4;
const THREADS_PER_PROGRAM: &str = "4";
/// The tests of these crates read no clock, so they yield the processor to those that do.
const COMPUTING: &[&str] = &["holdfast-core", "holdfast-s3", "holdfast-sim"];
/// The models import no product code, so no change of the product can break them. `soak` has a step for them.
pub const MODELS: &str = "holdfast-models";

/// The property tests of these programs are costly, so `ci` draws only [`FEW_CASES`] for each. That also
/// overrides a test's own count, so list no program with a test that asks for more.
const WITH_FEW_CASES: &[&str] = &["holdfast-store/holdfast_store"];
const FEW_CASES: &str = "64";

/// Costly tests by program, which prove a thing a second time or at a greater size. A test for a bug stays in `ci`.
const SOAK_ONLY: &[(&str, &[&str])] = &[
    (
        "holdfast/it",
        &[
            // The guards `kill9` and `rest-tls` cover these.
            "cluster::three_nodes_keep_a_file_while_one_is_killed_and_comes_back",
            "cluster::a_cluster_with_tls_is_reached_with_its_own_certificates",
            // `ci` founds clusters by token here, and by secret in holdfast-node.
            "joining::nodes_with_the_same_settings_and_secret_found_a_cluster_in_any_order",
        ],
    ),
    (
        "holdfast-api/it",
        &[
            // It needs 1,203 objects to fill three pages.
            "grpc::objects::listings_go_page_by_page_and_stop_where_they_are_told",
            // `tests/backups/test_backup.py` tests backup and restore in `ci`.
            "portable::bodies_of_every_kind_are_read_alike_after_a_restore",
        ],
    ),
    (
        "holdfast-core/holdfast_core",
        &[
            // `ci` checks spread, balance and movement on fewer clusters.
            "layout::optimise::tests::every_prefix_is_spread_as_far_as_it_can_be",
            "layout::optimise::tests::quotas_are_met_exactly",
            "layout::rebalance::tests::a_member_grows_shrinks_and_is_drained",
            "layout::rebalance::tests::any_change_leaves_the_lists_spread_and_balanced",
            "layout::rebalance::tests::one_more_node_changes_one_home_of_a_partition",
        ],
    ),
    (
        "holdfast-sim/it",
        &[
            // The steps `sim` and `sim-jobs` check the same promises.
            "anti_entropy::compare::a_node_that_lost_its_disk_gets_everything_back",
            "coverage::seeds_with_all_features_hold_replay_and_meet_every_pair_of_them",
            "outdated_homes::no_read_is_outdated_while_at_most_two_of_five_nodes_are_down",
            "versions::listings::homes_that_differ_list_what_was_written",
            "writes::expiry::an_expiry_deletes_what_it_has_read_and_hides_no_later_put",
            // `ci` replays two seeds on different numbers of threads.
            "determinism::a_seed_does_the_same_whether_it_is_traced_or_not",
            "determinism::the_same_seed_gives_the_same_trace",
            // These need many chunks, disks or keys.
            "absence::month::four_of_six_disks_live_through_a_month",
            "erasure::rebuild_speed::hard_disk_figure_of_a_removed_disk",
            "erasure::rebuild_speed::hard_disk_figure_of_a_swapped_disk",
            "traffic::a_collection_takes_as_many_round_trips_among_four_times_the_disks",
            "versions::listings::a_folder_whose_null_versions_are_all_hidden_is_not_listed",
        ],
    ),
    (
        "holdfast-store/holdfast_store",
        &[
            // `ci` checks the share of each kind of work alone.
            "disk_queue::tests::hard_disk_figure_background_work_gets_a_fifth_while_clients_wait",
        ],
    ),
    (
        "holdfast-store/it",
        &[
            // The guard `kill9` and the power cuts cover this.
            "kill::kill_9_loses_nothing_acknowledged",
            // It opens a store again for each sync.
            "power_cut::without_any_one_sync_power_cuts_lose_something",
        ],
    ),
];

#[derive(Clone, Copy, PartialEq)]
enum Extent {
    Guards,
    Soak,
}

#[derive(Debug, PartialEq)]
pub struct TestProgram {
    /// The crate and its target, such as `holdfast-core/it`.
    pub name: String,
    pub file: PathBuf,
    crate_dir: PathBuf,
    is_computing: bool,
}

impl TestProgram {
    /// The program that a line of `cargo build --message-format=json` announces, if it holds tests of
    /// another crate than the models.
    pub fn announced_by(line: &str) -> Option<Self> {
        let message: Value = serde_json::from_str(line).ok()?;
        let file = message["executable"]
            .as_str()
            .filter(|_| message["profile"]["test"] == true)?;
        let crate_dir = Path::new(message["manifest_path"].as_str()?).parent()?;
        let package = crate_dir.file_name()?.to_str().filter(|name| *name != MODELS)?;
        Some(Self {
            name: format!("{package}/{}", message["target"]["name"].as_str()?),
            file: file.into(),
            crate_dir: crate_dir.into(),
            is_computing: COMPUTING.contains(&package),
        })
    }

    fn skipped(&self, extent: Extent) -> &'static [&'static str] {
        match SOAK_ONLY.iter().find(|(program, _)| *program == self.name) {
            Some(&(_, tests)) if extent == Extent::Guards => tests,
            _ => &[],
        }
    }

    /// Prints one line, or all output if a test failed. Returns whether all passed.
    fn run(&self, extent: Extent) -> bool {
        let began = Instant::now();
        let mut tests = command("nice");
        tests.args(["-n", if self.is_computing { "10" } else { "0" }]);
        tests
            .arg(&self.file)
            .args(["--quiet", "--exact", "--test-threads", THREADS_PER_PROGRAM]);
        let skipped = self.skipped(extent);
        tests.args(skipped.iter().flat_map(|test| ["--skip", *test]));
        tests
            .current_dir(&self.crate_dir)
            .env("CARGO_MANIFEST_DIR", &self.crate_dir);
        // Property tests draw the same cases in every run, so that a change is judged by what it
        // changed. `cargo test` alone draws new ones.
        tests.env("PROPTEST_RNG_SEED", "1");
        if extent == Extent::Guards && WITH_FEW_CASES.contains(&self.name.as_str()) {
            tests.env("PROPTEST_CASES", FEW_CASES);
        }
        let (has_passed, said) = match tests.output() {
            Ok(output) => {
                let said = String::from_utf8_lossy(&output.stdout);
                if output.status.success() {
                    judge(&said, skipped.len())
                } else {
                    let complaints = String::from_utf8_lossy(&output.stderr);
                    (false, format!("FAILED with {}\n{said}{complaints}", output.status))
                }
            }
            Err(error) => (false, format!("FAILED to start: {error}")),
        };
        println!("   {:<36} {:>6.1} s  {said}", self.name, began.elapsed().as_secs_f64());
        has_passed
    }
}

/// Judges the output of a program whose tests have passed. The harness accepts `--skip` with any name, so only its
/// count shows that a listed test was renamed, and is back in `ci`.
fn judge(output: &str, skipped_count: usize) -> (bool, String) {
    let result = output.lines().rfind(|line| line.starts_with("test result: "));
    let result = result.unwrap_or_default();
    if result.contains(&format!("; {skipped_count} filtered out")) {
        return (true, result.split(';').next().unwrap_or_default().to_owned());
    }
    let complaint = format!("FAILED: SOAK_ONLY in {} names {skipped_count} of its tests", file!());
    (false, format!("{complaint}, but it reports `{result}`"))
}

pub fn guards() -> Outcome {
    run(Extent::Guards)
}

pub fn soak() -> Outcome {
    run(Extent::Soak)
}

/// Runs some tests of one program. They come from the build that all steps share, which `cargo test -p` would not use.
pub fn run_chosen(name: &str, arguments: &[&str], environment: &[(&str, &str)]) -> Outcome {
    let program = built_programs()?.into_iter().find(|program| program.name == name);
    let program = program.ok_or_else(|| StepFailure::new(format!("cargo announced no test program {name}"), ""))?;
    let tests = || {
        let mut tests = command(&program.file);
        tests.args(arguments).envs(environment.iter().copied());
        tests
            .current_dir(&program.crate_dir)
            .env("CARGO_MANIFEST_DIR", &program.crate_dir);
        tests
    };
    // The harness also succeeds if its filter matches nothing.
    if !process::output(tests().arg("--list"))?.contains(": test") {
        let what = format!("no test of {name} matches `{}`", arguments.join(" "));
        return Err(StepFailure::new(what, "correct the step in xtask/src/soak.rs"));
    }
    process::run(&mut tests())
}

fn built_programs() -> Outcome<Vec<TestProgram>> {
    let messages = process::output(build::of_tests().arg("--message-format=json-render-diagnostics"))?;
    Ok(messages.lines().filter_map(TestProgram::announced_by).collect())
}

fn run(extent: Extent) -> Outcome {
    let mut programs = built_programs()?;
    if programs.is_empty() {
        return Err(StepFailure::new("cargo announced no test program", ""));
    }
    // Those that wait start first, so that the others can use the time.
    programs.sort_by_key(|program| (program.is_computing, program.name.clone()));
    let next = AtomicUsize::new(0);
    let work = || -> Vec<&str> {
        let taken = std::iter::from_fn(|| programs.get(next.fetch_add(1, Ordering::Relaxed)));
        taken
            .filter(|program| !program.run(extent))
            .map(|program| program.name.as_str())
            .collect()
    };
    let failed: Vec<&str> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..PROGRAMS_AT_ONCE).map(|_| scope.spawn(work)).collect();
        let joined = workers.into_iter().map(|worker| worker.join());
        joined
            .flat_map(|failed| failed.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    });
    if failed.is_empty() {
        return Ok(());
    }
    Err(StepFailure::new(
        format!("tests failed in {}", failed.join(", ")),
        "run one again: cargo test -p CRATE NAME",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_programs_with_tests_are_taken() {
        let line = |is_test: bool| {
            let message = serde_json::json!({
                "manifest_path": "/w/crates/holdfast-sim/Cargo.toml",
                "target": {"name": "it"},
                "profile": {"test": is_test},
                "executable": "/w/target/it-1",
            });
            message.to_string()
        };
        let expected = TestProgram {
            name: "holdfast-sim/it".into(),
            file: "/w/target/it-1".into(),
            crate_dir: "/w/crates/holdfast-sim".into(),
            is_computing: true,
        };
        assert_eq!(TestProgram::announced_by(&line(true)), Some(expected));
        assert_eq!(TestProgram::announced_by(&line(false)), None);
        assert_eq!(TestProgram::announced_by(r#"{"reason":"build-finished"}"#), None);
        let of_models = line(true).replace("holdfast-sim", MODELS);
        assert_eq!(TestProgram::announced_by(&of_models), None);
    }

    #[test]
    fn a_listed_test_that_does_not_exist_is_noticed() {
        let output = "..\ntest result: ok. 2 passed; 0 failed; 0 ignored; 0 measured; 12 filtered out; finished\n";
        assert_eq!(judge(output, 12), (true, "test result: ok. 2 passed".to_owned()));
        assert!(!judge(output, 13).0 && !judge(output, 2).0);
    }
}

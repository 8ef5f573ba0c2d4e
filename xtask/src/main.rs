//! The project's own commands: `cargo xtask ci`, `soak`, `tidy`, `sim`, `pytest`, `clients`,
//! `console`, `apps`, `faults`, `gauntlet`, `explore`, `upgrade`, `containers`, `program`, `image`, `deb`, `release`, `bench`, `book`, `setup`.
//!
//! Why a program and not shell scripts: it runs wherever the project builds, its rules are tested
//! like other code, and a checkout on a laptop runs exactly what the build server runs. It depends
//! on a few parsers only, because it is compiled before anything else, and it does no work itself
//! that another tool does: it runs cargo, the simulator, the load generator and the real clients,
//! and tells which of them failed.
#![forbid(unsafe_code)]

// Layer: steps, and the programs that they run.
mod beside;
mod process;
mod sequence;
mod skipped;
mod step;

// Layer: the house rules, and how they read the repository.
mod tidy;

// Layer: what a check needs: tools, builds, packages and clusters.
mod build;
mod cluster;
mod deb;
mod image;
mod notices;
mod profdata;
mod program;
mod release;
mod setup;
mod static_build;
mod system_files;

// Layer: one command for each kind of check.
mod apps;
mod arm64;
mod bench;
mod book;
mod containers;
mod explorer;
mod faults;
mod gauntlet;
mod kubernetes;
mod lint;
mod pytest;
mod rust_tests;
mod sim;
mod sim_jobs;
mod upgrade;

// Layer: the commands that run many checks.
mod ci;
mod soak;

use std::process::ExitCode;

const USAGE: &str = "\
usage: cargo xtask COMMAND

  ci [--only STEP] [--from STEP] [--list] [--all]
                                            what must hold before a change is taken; --all adds the short form of soak's tests
  soak [--only STEP] [--from STEP] [--list] [--allow-skips]
                                            what takes hours and seldom finds anything; a skipped test fails it
  setup                                     checks for the tools that ci needs, installs what is missing
  tidy                                      the house rules that no compiler checks
  book                                      the manual as a searchable site, in target/book; needs mdbook or micromamba
  interface                                 prints the public interface of holdfast-client, which a release records
  sim --seeds N [--from S]                  the simulator (also --fail-fast, --seed S --trace, --planted)
  sim-jobs --seeds N [--workload NAME]      the real jobs on simulated clusters (the same modes)
  pytest [ARGUMENT]... [--binary FILE]      tests on real processes, such as -k boto3; see tests/README.md
  clients [--only NAME]... [--long] [--binary FILE]
                                            those of them in tests/clients and tests/systems
  console [--binary FILE] [--pictures DIR]  the web console in a real browser against five real nodes
  apps [--only NAME]... [--binary FILE]     real applications with the settings of docs/use/applications.md; needs Debian and FUSE
  faults [--minutes M] [--seed S] [--smoke] [--scenario NAME] [--binary FILE]
                                            five real nodes on five hosts under faults; needs Linux and root
  gauntlet [--minutes M] [--seed S] [--binary FILE] [--from OLD_FILE | --no-upgrade] [--absent | --witness]
           [--file-system TYPE] [--sector-bytes N] [--without-root] [--memory-mib N] [--sites MBIT:MS,MBIT:MS,MBIT:MS]
                                            all features, faults and an upgrade at once, judged by an oracle; needs Linux and root
  gauntlet --recipes [--seed S] [--runs N] [--nodes 1|3|5] [--only STORY,...] [--binary FILE]
                                            the manual's recipes in random order, judged by a model of all bytes
  explore [--seeds FIRST-LAST | --story LINE] [--shape NAME] [--jobs N] [--shrink] [--binary FILE]
                                            sequences of faults on real processes, and an operator who follows the advice
  arm64                                     builds for arm64, and tests vector code, formats and name resolution, by qemu if need be
  upgrade [--from FILE] [--binary FILE]     upgrades a cluster of the last release, or of FILE: under load, or stopped if it is before 0.5.0
  program [--bench FILE]                    the program that is shipped, in target/program: static, and optimised by a profile
                                            of a training run; needs python3 and llvm-profdata
  image [--minio] [--tag NAME] [--profile NAME | --binary FILE]
                                            a container image of that program; needs docker
                                            --minio makes the one that takes the place of MinIO's, with a shell and tools
  deb [--profile NAME | --binary FILE]      the Debian packages, in target/deb; needs dpkg-dev
  release [--binary FILE]                   all files of a release, in target/release-files; needs docker and dpkg-dev
  containers [--binary FILE] [--profile NAME] [--ports NNN]
                                            deploy/: manifests, chart, packages and containers; the latter need docker with compose
  bench [--only NAME]... [--scale] [--quick] [--binary FILE] [--installed FILE] [--bench FILE]
        [--minio FILE] [--garage FILE] [--seaweedfs FILE]
                                            the benchmarks, which write bench/README.md; --scale leaves out three-nodes
  bench --endpoint URL... | --step NAME... [--json FILE]
                                            only the load generator, against any S3 server or three nodes of its own

sim, sim-jobs, pytest, clients and console build incrementally. With --profile checked they build longer, and run faster.
With --profile dist, release or dev, image and deb build once, without the training.
";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let Some((command, rest)) = arguments.split_first() else {
        eprint!("{USAGE}");
        return ExitCode::from(2);
    };
    let outcome = match command.as_str() {
        "ci" => ci::run(rest),
        "setup" => setup::run(),
        "soak" => soak::run(rest),
        "tidy" => tidy::run(),
        "interface" => tidy::print_client_interface(),
        "sim" => sim::run(rest),
        "sim-jobs" => sim_jobs::run(rest),
        "pytest" => pytest::run(rest),
        "clients" => pytest::clients(rest),
        "console" => pytest::console(rest),
        "apps" => apps::run(rest),
        "arm64" => arm64::run(),
        "upgrade" => upgrade::run(rest),
        "faults" => faults::run(rest),
        "explore" => explorer::run(rest),
        "gauntlet" => gauntlet::run(rest),
        "program" => program::run(rest),
        "image" => image::run(rest),
        "deb" => deb::run(rest),
        "release" => release::run(rest),
        "containers" => containers::run(rest),
        "bench" => bench::run(rest),
        "book" => book::run(),
        "help" | "--help" | "-h" => {
            print!("{USAGE}");
            Ok(())
        }
        other => Err(step::StepFailure::new(
            format!("`{other}` is not a command of xtask"),
            USAGE,
        )),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("\nxtask: {failure}");
            ExitCode::from(failure.exit_status())
        }
    }
}

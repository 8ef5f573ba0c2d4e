//! Checks scopes that are too large for the tests:
//! `cargo run --release -p holdfast-models [NAME …]`.
//!
//! Prints a line for each scope: the number of states, the depth, whether every state was visited,
//! the situations that were not met, and the time. A broken promise comes with a shortest way
//! there. The exit code is 0 if every promise was kept. A run takes minutes and some GiB, so it is
//! for changes of a rule or a model. A NAME selects the scopes whose names contain it.

use std::process::ExitCode;
use std::time::Instant;

use holdfast_models::absence::{Absence, AbsenceScope, TwinSource};
use holdfast_models::damage::{Block, DamageFault, DamageModel, DamageScope};
use holdfast_models::gc_barrier::{BarrierPromises, BarrierRules, BarrierScope, GcBarrier};
use holdfast_models::joint::{Joint, JointScope};
use holdfast_models::lives::{Lives, LivesRules, LivesScope};
use holdfast_models::locks::{Ask, Locks, LocksScope, PutKind};
use holdfast_models::rounds::Write::{CreateP, CreateQ, Delete};
use holdfast_models::rounds::{Loss, RoundsModel, RoundsScope};
use holdfast_models::search::{Model, search};
use holdfast_models::witness::{Witness, WitnessScope};

/// As many as fit into 16 GiB.
const STATES_MAX: usize = 20_000_000;

fn main() -> ExitCode {
    let names: Vec<String> = std::env::args().skip(1).collect();
    let is_selected = |name: &str| names.is_empty() || names.iter().any(|part| name.contains(part.as_str()));
    let mut kept = true;
    for (name, scope) in barrier_scopes() {
        let model = GcBarrier {
            scope,
            rules: BarrierRules::SOUND,
            promises: BarrierPromises::KEPT,
        };
        kept &= !is_selected(name) || is_kept(name, &model);
    }
    for (name, scope) in lives_scopes() {
        let model = Lives {
            scope,
            rules: LivesRules::SOUND,
            copies_checked: true,
        };
        kept &= !is_selected(name) || is_kept(name, &model);
    }
    for (name, scope) in rounds_scopes() {
        kept &= !is_selected(name) || is_kept(name, &RoundsModel { scope, planted: None });
    }
    for (name, scope) in joint_scopes() {
        kept &= !is_selected(name) || is_kept(name, &Joint { scope, planted: None });
    }
    for (name, scope) in locks_scopes() {
        kept &= !is_selected(name) || is_kept(name, &Locks { scope, planted: None });
    }
    for (name, scope) in absence_scopes() {
        kept &= !is_selected(name) || is_kept(name, &Absence { scope, planted: &[] });
    }
    for (name, scope) in witness_scopes() {
        kept &= !is_selected(name) || is_kept(name, &Witness { scope, planted: None });
    }
    for (name, scope) in damage_scopes() {
        kept &= !is_selected(name) || is_kept(name, &DamageModel { scope, dropped: &[] });
    }
    if kept { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn is_kept<M: Model>(name: &str, model: &M) -> bool {
    let begun = Instant::now();
    let result = search(model, STATES_MAX);
    println!(
        "{name}: states={} depth={} complete={} unmet={:?} {:?}",
        result.states,
        result.depth,
        result.complete,
        result.unmet,
        begun.elapsed()
    );
    if let Some(counter_example) = &result.counter_example {
        println!("  broken: {}", counter_example.promise);
        for step in &counter_example.trace {
            println!("  {step}");
        }
    }
    result.complete && result.counter_example.is_none()
}

fn absence_scopes() -> Vec<(&'static str, AbsenceScope)> {
    let [retry, completion] = [TwinSource::Retry, TwinSource::Completion].map(AbsenceScope::of);
    let plain = |scope| AbsenceScope {
        proposals: false,
        ..scope
    };
    let zone = AbsenceScope {
        replacers: 1,
        ..plain(retry)
    }
    .two_of(0b1100);
    let any_two = |scope| plain(scope).without_hints().two_of(0b1110);
    let covered = AbsenceScope { budget: 2, ..zone }.without_hints();
    vec![
        ("absence, completion and hints", completion),
        ("absence, retry, hints and lost disk", plain(retry).losing_a_disk()),
        (
            "absence, completion, hints and lost disk",
            plain(completion).losing_a_disk(),
        ),
        ("absence, zone and hints", zone),
        ("absence, zone and lost disk", zone.without_hints().losing_a_disk()),
        ("absence, two within the budget and lost disk", covered.losing_a_disk()),
        (
            "absence, two within the budget, hints and lost disk",
            AbsenceScope { budget: 2, ..zone }.losing_a_disk(),
        ),
        ("absence, completion and any two", any_two(completion)),
    ]
}

fn barrier_scopes() -> Vec<(&'static str, BarrierScope)> {
    let small = BarrierScope::SMALL;
    let later_put = BarrierScope::WITH_A_LATER_PUT;
    let put_by_stand_in = BarrierScope {
        stand_in_puts: true,
        ..later_put
    };
    let all_faults = BarrierScope {
        collectors: 2,
        leaves: 1,
        crashes: 1,
        ..small
    };
    let second_write = BarrierScope {
        second_writes: 1,
        leaves: 1,
        ..small
    };
    let two_collectors = BarrierScope {
        collectors: 2,
        sends_anytime: false,
        ..later_put
    };
    let three_homes = BarrierScope {
        homes: 3,
        r: 2,
        messages: 1,
        sends_anytime: false,
        ..later_put
    };
    vec![
        ("gc barrier, put by the stand-in", put_by_stand_in),
        ("gc barrier, stand-in away", BarrierScope { leaves: 1, ..later_put }),
        ("gc barrier, three messages", BarrierScope { messages: 3, ..small }),
        ("gc barrier, all faults", all_faults),
        ("gc barrier, second write", second_write),
        ("gc barrier, two collectors", two_collectors),
        ("gc barrier, three homes", three_homes),
    ]
}

fn damage_scopes() -> Vec<(&'static str, DamageScope<'static>)> {
    use Block::{Hints, Registry, Rows};
    use DamageFault::{DamageTable, Leave, LoseDisk, Move, Remove};
    let scopes: [(_, &[DamageFault]); 3] = [
        (
            "damage, two tables and a move",
            &[Move, DamageTable(0, Rows), DamageTable(5, Registry)],
        ),
        (
            "damage, two tables and an absence",
            &[DamageTable(0, Rows), DamageTable(5, Hints), Leave(4)],
        ),
        (
            "damage, a removal and a lost disk",
            &[Remove(4), LoseDisk(0), DamageTable(0, Registry)],
        ),
    ];
    scopes
        .map(|(name, faults)| (name, DamageScope::budget_of_two(faults)))
        .into()
}

fn joint_scopes() -> Vec<(&'static str, JointScope)> {
    let three_to = |goals| JointScope::change(0b111, goals);
    let two_to = |goals| JointScope::change(0b11, goals);
    let bystander = JointScope {
        bystanders: 0b1000,
        ..two_to(&[0b101])
    };
    vec![
        ("joint, one of three replaced, lost disk", three_to(&[0b1011]).losing(1)),
        ("joint, two of three replaced", three_to(&[0b11001])),
        ("joint, three to two, lost disk", three_to(&[0b11]).losing(1)),
        ("joint, a voter that is no home, lost disk", bystander.losing(1)),
        (
            "joint, two changes, lost disk",
            two_to(&[0b101, 0b11]).until(4).losing(1),
        ),
        (
            "joint, two ballots, two lost disks",
            three_to(&[0b11, 0b101]).contested().losing(2),
        ),
    ]
}

fn lives_scopes() -> Vec<(&'static str, LivesScope)> {
    let two_messages = LivesScope {
        puts: 2,
        second_writes: 0,
        messages: 2,
        crashes: 1,
    };
    let second_write = LivesScope {
        crashes: 0,
        second_writes: 1,
        ..two_messages
    };
    let two_crashes = LivesScope {
        crashes: 2,
        messages: 1,
        ..two_messages
    };
    let three_puts = LivesScope {
        puts: 3,
        messages: 1,
        crashes: 0,
        ..two_messages
    };
    vec![
        ("lives, second write", second_write),
        ("lives, two messages", two_messages),
        ("lives, two crashes", two_crashes),
        ("lives, three puts", three_puts),
    ]
}

fn locks_scopes() -> Vec<(&'static str, LocksScope)> {
    const EITHER: &[Ask] = &[Ask::Remove, Ask::Lock];
    const ANY: &[Ask] = &[Ask::Remove, Ask::Lock, Ask::Other];
    let slow_put = |put| LocksScope {
        put,
        rounds: &[EITHER, EITHER],
        slow_put: true,
        plain_delete: true,
    };
    let three_rounds = LocksScope {
        put: PutKind::Locked,
        rounds: &[ANY, ANY, ANY],
        slow_put: false,
        plain_delete: false,
    };
    vec![
        ("locks, two rounds beside a locked put", slow_put(PutKind::Locked)),
        ("locks, two rounds beside a plain put", slow_put(PutKind::Plain)),
        ("locks, three rounds", three_rounds),
    ]
}

fn rounds_scopes() -> Vec<(&'static str, RoundsScope)> {
    let reads = RoundsScope {
        reads: true,
        ..RoundsScope::RACE
    };
    let retry = RoundsScope::RETRY;
    let losing = |loss, scope| RoundsScope {
        loss: Some(loss),
        ..scope
    };
    let crash = RoundsScope {
        crashes: 1,
        ..RoundsScope::RACE
    };
    let four_ballots = RoundsScope {
        batches: &[&[&[CreateP]], &[&[CreateQ]], &[&[Delete]], &[&[CreateQ, CreateP]]],
        ..RoundsScope::RACE
    };
    vec![
        ("rounds, four ballots", four_ballots),
        ("rounds, reads and lost disk", losing(Loss::Disk, reads)),
        ("rounds, reads and lost register", losing(Loss::Register, reads)),
        ("rounds, reads and lost record", losing(Loss::Record, reads)),
        ("rounds, two crashes", RoundsScope { crashes: 2, ..reads }),
        ("rounds, retry and reads", RoundsScope { reads: true, ..retry }),
        (
            "rounds, retry and crash",
            RoundsScope {
                crashes: 1,
                ..RoundsScope::LATE_RETRY
            },
        ),
        ("rounds, crash and lost disk", losing(Loss::Disk, crash)),
        (
            "rounds, retry and lost disk",
            losing(Loss::Disk, RoundsScope::LATE_RETRY),
        ),
        (
            "rounds, retry and lost register",
            losing(Loss::Register, RoundsScope::LATE_RETRY),
        ),
        (
            "rounds, retry and lost record",
            losing(Loss::Record, RoundsScope::LATE_RETRY),
        ),
    ]
}

fn witness_scopes() -> Vec<(&'static str, WitnessScope)> {
    let single_reports = WitnessScope {
        reports_singly: true,
        ..WitnessScope::LINKS
    };
    let disks_and_links = WitnessScope {
        cuts_max: 2,
        ..WitnessScope::DISKS
    };
    vec![
        ("witness, links and single reports", single_reports),
        ("witness, disks and links", disks_and_links),
    ]
}

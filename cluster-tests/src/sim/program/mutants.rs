//! Planted bugs: how many seeds it takes until each of them is found.
//!
//! Seeds without the faults or workload that a bug needs are skipped. A failing seed is rerun without
//! the mutant. If it still fails, the code has a real bug: the search continues and the command
//! fails. That holds for a void run too. One that is void only with the mutant has not found it.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Context as _;

use super::options::Options;
use super::{child, in_parallel, publish_table};
use crate::sim::lock;
use crate::sim::mutants::{self, MUTANTS, Mutant, Needs, SEEDS_MAX};

/// Prefixes of the failure messages of inconclusive runs.
const VOID: [&str; 2] = ["the run is void", "the script is void"];

/// Maximum length of a failure message in the table.
const FAILURE_CHARACTERS_MAX: usize = 120;

/// The search result for one mutant.
struct Search {
    /// None if no seed found it.
    found: Option<ExposingRun>,
    /// Seeds that were run.
    runs: u64,
    /// Seeds that fail without any planted bug.
    broken: Vec<u64>,
}

/// The run that found a mutant.
struct ExposingRun {
    seed: u64,
    failure: String,
    workloads: String,
    faults: String,
}

/// Searches for the selected mutants. Returns true if all are found and no other failure is.
pub(super) fn run(options: &Options) -> anyhow::Result<bool> {
    anyhow::ensure!(
        cfg!(kelp_mutants),
        "this program was built without planted bugs; `cargo xtask check planted-bugs` builds one with them"
    );
    let wanted = wanted(options)?;
    let next = AtomicUsize::new(0);
    let searches = Mutex::new(BTreeMap::new());
    in_parallel(options, || {
        while let Some(mutant) = wanted.get(next.fetch_add(1, Ordering::Relaxed)) {
            let search = search(mutant, options)?;
            print_result(mutant, &search);
            lock(&searches).insert(mutant.name, search);
        }
        Ok(())
    })?;
    let searches = searches.into_inner().unwrap_or_default();
    publish_table(options, &table(&searches))?;
    let mut broken = searches
        .values()
        .flat_map(|search| &search.broken)
        .peekable();
    let is_healthy = broken.peek().is_none();
    for seed in broken {
        println!("seed {seed} FAILS WITHOUT A PLANTED BUG");
    }
    Ok(is_healthy && searches.values().all(|search| search.found.is_some()))
}

/// Selects mutants by name, "all", or "sample:COUNT:TURN", a subset that rotates with TURN.
fn wanted(options: &Options) -> anyhow::Result<Vec<&'static Mutant>> {
    let mut wanted = Vec::new();
    for name in options.mutants.iter().flatten() {
        if name == "all" {
            wanted.extend(MUTANTS.iter());
        } else if let Some(sample) = name.strip_prefix("sample:") {
            let numbers = sample.split_once(':').context("say sample:COUNT:TURN")?;
            let (count, turn): (usize, usize) = (numbers.0.parse()?, numbers.1.parse()?);
            let first = turn % MUTANTS.len() * count;
            wanted.extend((first..first + count).map(|at| &MUTANTS[at % MUTANTS.len()]));
        } else {
            let found = mutants::named(name);
            wanted.push(found.with_context(|| {
                let lines = MUTANTS
                    .iter()
                    .map(|known| format!("\n  {}: {}", known.name, known.bug));
                format!(
                    "there is no mutant {name:?}; there are{}",
                    lines.collect::<String>()
                )
            })?);
        }
    }
    Ok(wanted)
}

fn search(mutant: &Mutant, options: &Options) -> anyhow::Result<Search> {
    let mut search = Search {
        found: None,
        runs: 0,
        broken: Vec::new(),
    };
    let mut options = options.clone();
    // Errors have a deadline and name the outcome, so more checks apply to them.
    options.outage.get_or_insert_with(|| "errors".to_owned());
    match mutant.needs {
        Needs::Scenario(scenario) => options.scenario = Some(scenario.to_owned()),
        Needs::Shards(shards) => options.shards = Some(shards),
        Needs::Backups => options.backups = true,
        Needs::Traffic | Needs::Faults(_) | Needs::Workload(_) => {}
    }
    let count = options.seeds.unwrap_or(SEEDS_MAX);
    for seed in options.first..options.first.saturating_add(count) {
        let plan = options.plan(seed)?;
        if !mutant.needs.is_met_by(&plan) {
            continue;
        }
        search.runs += 1;
        let arguments = options.repeat(seed);
        let Some(failure) = failure_of(&arguments, Some(mutant.name)) else {
            continue;
        };
        if let Some(failure) = failure_of(&arguments, None) {
            println!("seed {seed} fails without {}, too: {failure}", mutant.name);
            search.broken.push(seed);
            continue;
        }
        if VOID.iter().any(|void| failure.starts_with(void)) {
            continue;
        }
        let faults: Vec<_> = plan.faults.iter().map(|kind| kind.name()).collect();
        search.found = Some(ExposingRun {
            seed,
            failure,
            workloads: plan.workloads.join(", "),
            faults: faults.join(", "),
        });
        break;
    }
    Ok(search)
}

/// The failure of a run, unless it passed.
fn failure_of(arguments: &[String], mutant: Option<&str>) -> Option<String> {
    match child::run_with(arguments, mutant) {
        Ok(line) => line.failure,
        Err(error) => Some(error.to_string()),
    }
}

fn print_result(mutant: &Mutant, search: &Search) {
    match &search.found {
        Some(found) => println!(
            "{}: seed {} after {} runs: {}",
            mutant.name,
            found.seed,
            search.runs,
            first_line(&found.failure)
        ),
        None => println!("{}: NOT FOUND in {} runs", mutant.name, search.runs),
    }
}

fn table(searches: &BTreeMap<&str, Search>) -> String {
    let mut table = "| mutant | runs | seed | found by | workloads | faults |\n\
                     |---|---:|---:|---|---|---|\n"
        .to_owned();
    for (name, search) in searches {
        let runs = search.runs;
        let row = match &search.found {
            Some(found) => format!(
                "| `{name}` | {runs} | {} | {} | {} | {} |",
                found.seed,
                first_line(&found.failure),
                found.workloads,
                found.faults
            ),
            None => format!("| `{name}` | {runs} | - | **not found** | | |"),
        };
        writeln!(table, "{row}").expect("a text takes all writes");
    }
    table
}

/// Shortens a failure message to fit a table cell.
fn first_line(failure: &str) -> String {
    let line = failure.lines().next().unwrap_or_default().replace('|', "/");
    line.chars().take(FAILURE_CHARACTERS_MAX).collect()
}

//! Runs one seed in this process, with OS clocks and randomness intercepted.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::child;
use super::folder::{self, Written};
use super::options::Options;
use crate::sim::world::{self, World};
use crate::sim::{Failure, Outcome, Report, backups};

/// Runs `seed` and prints the report. Returns true if it passes.
pub(super) fn run(seed: u64, options: &Options) -> anyhow::Result<bool> {
    let (plan, script) = (options.plan(seed)?, options.script()?);
    let written = Written::new(options);
    let trace = written.trace()?;
    kelp_sim_shims::take_over(seed);
    let outcome = catch_unwind(AssertUnwindSafe(|| match (options.shards, script) {
        _ if options.backups => backups::run(&plan, &trace),
        (Some(shards), _) => shards.run(&plan, &trace),
        (None, Some(scenario)) => world::run(plan, &trace, |world| scenario.run(world)),
        (None, None) => world::run(plan, &trace, World::run),
    }));
    kelp_sim_shims::give_back();
    let outcome = outcome.unwrap_or_else(|panic| Outcome {
        report: Report::none(seed, &trace),
        failure: Some(Failure::Panic(text_of(panic.as_ref()))),
    });
    trace.flush()?;
    written.history(&outcome.report.history, outcome.failure.as_ref())?;
    let failure = outcome.failure.as_ref().map(ToString::to_string);
    if options.json {
        let line = child::Line {
            report: outcome.report,
            failure: failure.clone(),
        };
        println!("{}", serde_json::to_string(&line)?);
    } else {
        println!("{}", outcome.report);
    }
    let Some(failure) = failure else {
        return Ok(true);
    };
    if !options.json {
        print_result(seed, options, &failure);
    }
    if !options.no_folder {
        folder::leave(seed, options, &failure)?;
    }
    Ok(false)
}

fn print_result(seed: u64, options: &Options, failure: &str) {
    println!("seed {seed} FAILED: {failure}");
    println!("commit {}", child::commit());
    println!("repeat with: {}", child::repeat_line(seed, options));
}

fn text_of(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    text.unwrap_or_else(|| "with something that is no text".to_owned())
}

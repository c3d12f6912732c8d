//! Makes a failing run smaller: fewer kinds of faults, fewer workloads, less time with faults.

use super::child;
use super::options::Options;

/// The shortest time with faults that is tried, in milliseconds.
const CHAOS_MS_MIN: u64 = 250;

/// Shrinks the failing run of `seed`. Returns true only if the seed does not fail.
pub(super) fn run(seed: u64, options: &Options) -> anyhow::Result<bool> {
    let Some(wanted) = failure_of(seed, options)? else {
        println!("seed {seed} finds nothing");
        return Ok(true);
    };
    println!("seed {seed}: {wanted}");
    let plan = options.plan(seed)?;
    let names = plan.faults.iter().map(|kind| kind.name().to_owned());
    let mut best = Options {
        faults: Some(names.collect()),
        workloads: Some(plan.workloads.clone()),
        chaos_ms: Some(u64::try_from(plan.phases.chaos.as_millis())?),
        ..options.clone()
    };
    drop_names(seed, &mut best, &wanted, Some("none"), |options| {
        &mut options.faults
    })?;
    drop_names(seed, &mut best, &wanted, None, |options| {
        &mut options.workloads
    })?;
    shorten(seed, &mut best, &wanted)?;
    println!("repeat with: {}", child::repeat_line(seed, &best));
    Ok(false)
}

/// The kind of failure: its text without the numbers, which differ from run to run.
fn failure_of(seed: u64, options: &Options) -> anyhow::Result<Option<String>> {
    let line = child::run(&options.repeat(seed))?;
    let kind = |text: String| -> String {
        let head = text.lines().next().unwrap_or_default();
        head.chars()
            .filter(|letter| !letter.is_ascii_digit())
            .take(60)
            .collect()
    };
    Ok(line.failure.map(kind))
}

fn still_fails(seed: u64, options: &Options, wanted: &str) -> anyhow::Result<bool> {
    Ok(failure_of(seed, options)?.as_deref() == Some(wanted))
}

/// Drops names from a list as long as the run fails; `none` stands for a list without any.
fn drop_names(
    seed: u64,
    best: &mut Options,
    wanted: &str,
    none: Option<&str>,
    list: impl Fn(&mut Options) -> &mut Option<Vec<String>>,
) -> anyhow::Result<()> {
    let names = list(best).clone().unwrap_or_default();
    for name in names {
        let mut fewer = best.clone();
        let names = list(&mut fewer).get_or_insert_default();
        names.retain(|other| *other != name);
        if names.is_empty() {
            let Some(none) = none else {
                continue;
            };
            names.push(none.to_owned());
        }
        if still_fails(seed, &fewer, wanted)? {
            println!("without {name}");
            *best = fewer;
        }
    }
    Ok(())
}

fn shorten(seed: u64, best: &mut Options, wanted: &str) -> anyhow::Result<()> {
    let mut fails = best.chaos_ms.unwrap_or(CHAOS_MS_MIN);
    let mut passes = 0;
    while fails - passes > CHAOS_MS_MIN {
        let middle = passes + (fails - passes) / 2;
        let shorter = Options {
            chaos_ms: Some(middle),
            ..best.clone()
        };
        if still_fails(seed, &shorter, wanted)? {
            println!("with {middle} ms of faults");
            fails = middle;
            *best = shorter;
        } else {
            passes = middle;
        }
    }
    Ok(())
}

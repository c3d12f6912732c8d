//! Many seeds, each in a process of its own.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::child::{self, Line};
use super::options::Options;
use super::{folder, in_parallel, publish_table, table};
use crate::sim::lock;

/// Runs the selected seeds. Returns true if all pass.
pub(super) fn run(options: &Options) -> anyhow::Result<bool> {
    let count = match (options.seeds, options.minutes) {
        (None, None) => anyhow::bail!("say --seed, --seeds or --minutes; --help explains them"),
        (count, _) => count.unwrap_or(u64::MAX),
    };
    let minutes = options.minutes.map(|minutes| minutes.saturating_mul(60));
    let end = minutes.map(|seconds| Instant::now() + Duration::from_secs(seconds));
    let begun = Instant::now();
    let pool = Pool {
        options,
        next: AtomicU64::new(options.first),
        end_seed: options.first.saturating_add(count),
        end,
        failed: AtomicBool::new(false),
        lines: Mutex::default(),
    };
    in_parallel(options, || pool.work())?;
    let lines = pool.lines.into_inner().unwrap_or_default();
    publish_table(options, &table::of(lines.values(), begun.elapsed()))?;
    Ok(!pool.failed.into_inner())
}

/// Runs a seed twice. Returns whether both runs passed and were equal.
pub(super) fn twice(seed: u64, options: &Options) -> anyhow::Result<bool> {
    let (equal, line) = run_twice(seed, options)?;
    if let Some(failure) = &line.failure {
        println!("seed {seed} FAILED: {failure}");
    }
    Ok(equal && line.failure.is_none())
}

fn run_twice(seed: u64, options: &Options) -> anyhow::Result<(bool, Line)> {
    let arguments = options.repeat(seed);
    let (first, second) = (child::run(&arguments)?, child::run(&arguments)?);
    let equal = first.report.digest == second.report.digest && first.failure == second.failure;
    if !equal {
        println!(
            "seed {seed} DIFFERS from itself: {:016x} after {} notes, {:016x} after {}",
            first.report.digest, first.report.notes, second.report.digest, second.report.notes
        );
        for failure in [&first.failure, &second.failure].into_iter().flatten() {
            println!("one of them failed: {failure}");
        }
        println!(
            "compare the traces: {} --trace FILE",
            child::repeat_line(seed, options)
        );
    }
    Ok((equal, first))
}

struct Pool<'a> {
    options: &'a Options,
    next: AtomicU64,
    /// The first seed that is not run.
    end_seed: u64,
    end: Option<Instant>,
    failed: AtomicBool,
    lines: Mutex<BTreeMap<u64, Line>>,
}

impl Pool<'_> {
    fn work(&self) -> anyhow::Result<()> {
        while !self.is_over() {
            let seed = self.next.fetch_add(1, Ordering::Relaxed);
            if seed >= self.end_seed {
                break;
            }
            let line = if self.options.twice {
                let (equal, line) = run_twice(seed, self.options)?;
                if !equal {
                    self.failed.store(true, Ordering::Relaxed);
                }
                line
            } else {
                child::run(&self.options.repeat(seed))?
            };
            if let Some(failure) = &line.failure {
                self.failed.store(true, Ordering::Relaxed);
                println!("seed {seed} FAILED: {failure}");
                println!("repeat with: {}", child::repeat_line(seed, self.options));
                if !self.options.no_folder {
                    folder::leave(seed, self.options, failure)?;
                }
            }
            lock(&self.lines).insert(seed, line);
        }
        Ok(())
    }

    fn is_over(&self) -> bool {
        let failed = self.failed.load(Ordering::Relaxed) && !self.options.keep_going;
        failed || self.end.is_some_and(|end| Instant::now() >= end)
    }
}

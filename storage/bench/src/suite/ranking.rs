//! Ranks the functions in folded stacks by the time spent in them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};

/// Functions in the table: about one screen.
const ROWS: usize = 40;

/// Prints the ranking of folded files, and of those in directories.
pub fn rank(paths: &[PathBuf]) -> Result<()> {
    let mut files = Vec::new();
    for path in paths {
        if path.is_dir() {
            for entry in fs::read_dir(path)? {
                let file = entry?.path();
                if file
                    .extension()
                    .is_some_and(|extension| extension == "folded")
                {
                    files.push(file);
                }
            }
        } else {
            files.push(path.clone());
        }
    }
    ensure!(!files.is_empty(), "there are no .folded files");
    files.sort();
    let mut ranking = Ranking::default();
    for file in files {
        let name = || file.display().to_string();
        ranking
            .add(&fs::read_to_string(&file).with_context(name)?)
            .with_context(name)?;
    }
    print!("{}", ranking.table(ROWS));
    Ok(())
}

/// Each profile has the same weight, so that slow cells do not hide the others.
#[derive(Default)]
pub struct Ranking {
    profiles: u32,
    samples: u64,
    functions: BTreeMap<String, Shares>,
}

/// Shares of a profile's samples, summed over the profiles.
#[derive(Default)]
struct Shares {
    /// The function was running.
    own: f64,
    /// The function was on the stack.
    total: f64,
}

impl Ranking {
    /// Adds a profile, whose lines are `thread;caller;callee samples`.
    pub fn add(&mut self, folded: &str) -> Result<()> {
        let mut stacks = Vec::new();
        for (index, line) in folded.lines().enumerate() {
            let parsed = line
                .rsplit_once(' ')
                .and_then(|(stack, count)| Some((stack, count.parse::<u32>().ok()?)));
            stacks.push(parsed.with_context(|| format!("line {} has no count", index + 1))?);
        }
        let samples: u64 = stacks.iter().map(|(_, count)| u64::from(*count)).sum();
        ensure!(samples > 0, "there are no samples");
        self.profiles += 1;
        self.samples += samples;
        for (stack, count) in stacks {
            let share = f64::from(count) / samples as f64;
            let running = stack.rsplit(';').next();
            // A recursive function counts once.
            for function in stack.split(';').skip(1).collect::<BTreeSet<_>>() {
                let shares = self.functions.entry(function.to_owned()).or_default();
                shares.total += share;
                if running == Some(function) {
                    shares.own += share;
                }
            }
        }
        Ok(())
    }

    /// The `rows` functions with the most time of their own.
    pub fn table(&self, rows: usize) -> String {
        let mut functions: Vec<_> = self.functions.iter().collect();
        functions.sort_by(|(_, one), (_, other)| other.own.total_cmp(&one.own));
        let mut table = format!(
            "Profiles: {}, samples: {}.\n\n| self | with callees | function |\n|---:|---:|---|\n",
            self.profiles, self.samples
        );
        let percent = |share: f64| share * 100.0 / f64::from(self.profiles);
        for (function, shares) in functions.into_iter().take(rows) {
            let (own, total) = (percent(shares.own), percent(shares.total));
            table += &format!("| {own:.1} % | {total:.1} % | `{function}` |\n");
        }
        table
    }
}

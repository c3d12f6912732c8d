//! Collects the lines of the child processes, and gives the median of each cell.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};

use super::cells::Workload;
use super::timing::Measured;

pub struct Results {
    pub engines: Vec<String>,
    /// Ascending.
    pub sizes: Vec<u64>,
    /// The figure of each round. A refused workload has none.
    rounds: BTreeMap<(Workload, u64, String), Vec<Figure>>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Figure {
    /// Records per second.
    pub rate: f64,
    /// Whether writes stopped before they had written every key, in any round.
    pub is_cut: bool,
}

/// What a child prints for a workload; `outcome` is `None` if the engine refused it.
pub fn line(workload: Workload, outcome: Option<Measured>) -> String {
    let name = workload.name();
    match outcome {
        None => format!("{name}\trefused"),
        Some(Measured { rate, is_cut, .. }) => {
            format!("{name}\t{rate}\t{}", is_cut && workload.writes())
        }
    }
}

impl Results {
    pub fn new(engines: &[String], sizes: &[u64]) -> Self {
        let mut sizes = sizes.to_vec();
        sizes.sort_unstable();
        sizes.dedup();
        Self {
            engines: engines.to_vec(),
            sizes,
            rounds: BTreeMap::new(),
        }
    }

    /// Adds the output of one child.
    pub fn add(&mut self, engine: &str, keys: u64, lines: &str) -> Result<()> {
        for line in lines.lines() {
            let fields: Vec<_> = line.split('\t').collect();
            let workload = Workload::ALL
                .into_iter()
                .find(|workload| workload.name() == fields[0]);
            let workload = workload.with_context(|| format!("{engine} printed {line:?}"))?;
            let rounds = self
                .rounds
                .entry((workload, keys, engine.to_owned()))
                .or_default();
            match fields[1..] {
                ["refused"] => {}
                [rate, is_cut] => rounds.push(Figure {
                    rate: rate.parse()?,
                    is_cut: is_cut.parse()?,
                }),
                _ => bail!("{engine} printed {line:?}"),
            }
        }
        Ok(())
    }

    /// The workloads that ran.
    pub fn workloads(&self) -> Vec<Workload> {
        let mut workloads: Vec<_> = self.rounds.keys().map(|cell| cell.0).collect();
        workloads.dedup();
        workloads
    }

    /// The median of a cell; `None` if the engine refused it or did not run.
    pub fn median(&self, workload: Workload, keys: u64, engine: &str) -> Option<Figure> {
        let rounds = self.rounds.get(&(workload, keys, engine.to_owned()))?;
        let mut rates: Vec<_> = rounds.iter().map(|figure| figure.rate).collect();
        rates.sort_by(f64::total_cmp);
        let (lower, upper) = (rates.len().checked_sub(1)? / 2, rates.len() / 2);
        Some(Figure {
            rate: rates[lower].midpoint(rates[upper]),
            is_cut: rounds.iter().any(|figure| figure.is_cut),
        })
    }

    /// The fastest of the engines whose names pass `filter`, and its rate.
    pub fn fastest(
        &self,
        workload: Workload,
        keys: u64,
        filter: impl Fn(&str) -> bool,
    ) -> Option<(&str, f64)> {
        let engines = self.engines.iter().filter(|engine| filter(engine));
        engines
            .filter_map(|engine| Some((engine.as_str(), self.median(workload, keys, engine)?.rate)))
            .max_by(|one, other| one.1.total_cmp(&other.1))
    }
}

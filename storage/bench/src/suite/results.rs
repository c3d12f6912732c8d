//! Collects the lines of the child processes, and gives the median of each cell.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};

use super::costs::Costs;
use super::timing::Measured;
use crate::rounds::median;

pub struct Results {
    pub engines: Vec<String>,
    /// Ascending.
    pub sizes: Vec<u64>,
    pub workloads: Vec<&'static str>,
    /// The figure of each round. A refused workload has none.
    rounds: BTreeMap<(&'static str, u64, String), Vec<Figure>>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Figure {
    /// Records or operations per second.
    pub rate: f64,
    /// Whether writes stopped before they had written every key, in any round.
    pub is_cut: bool,
    /// Only writes of the suite `kinds` have them.
    pub costs: Option<Costs>,
}

impl From<(Measured, Option<Costs>)> for Figure {
    fn from((Measured { rate, is_cut, .. }, costs): (Measured, Option<Costs>)) -> Self {
        Self {
            rate,
            is_cut,
            costs,
        }
    }
}

/// What a child prints for a workload; `figure` is `None` if the engine refused it.
pub fn line(workload: &str, figure: Option<Figure>) -> String {
    match figure {
        None => format!("{workload}\trefused"),
        Some(Figure {
            rate,
            is_cut,
            costs,
        }) => {
            let costs = costs.iter().flatten().map(|cost| format!("\t{cost}"));
            format!("{workload}\t{rate}\t{is_cut}{}", costs.collect::<String>())
        }
    }
}

impl Results {
    pub fn new(engines: &[String], sizes: &[u64], workloads: Vec<&'static str>) -> Self {
        let mut sizes = sizes.to_vec();
        sizes.sort_unstable();
        sizes.dedup();
        Self {
            engines: engines.to_vec(),
            sizes,
            workloads,
            rounds: BTreeMap::new(),
        }
    }

    /// Adds the output of one child.
    pub fn add(&mut self, engine: &str, keys: u64, lines: &str) -> Result<()> {
        for line in lines.lines() {
            let fields: Vec<_> = line.split('\t').collect();
            let workload = self.workloads.iter().find(|name| **name == fields[0]);
            let workload = *workload.with_context(|| format!("{engine} printed {line:?}"))?;
            let rounds = self
                .rounds
                .entry((workload, keys, engine.to_owned()))
                .or_default();
            match fields[1..] {
                ["refused"] => {}
                [rate, is_cut, ref costs @ ..] => rounds.push(Figure {
                    rate: rate.parse()?,
                    is_cut: is_cut.parse()?,
                    costs: parse_costs(costs)?,
                }),
                _ => bail!("{engine} printed {line:?}"),
            }
        }
        Ok(())
    }

    /// The median of a cell; `None` if the engine refused it or did not run.
    pub fn median(&self, workload: &'static str, keys: u64, engine: &str) -> Option<Figure> {
        let rounds = self.rounds.get(&(workload, keys, engine.to_owned()))?;
        Some(Figure {
            rate: median(rounds.iter().map(|figure| figure.rate).collect())?,
            is_cut: rounds.iter().any(|figure| figure.is_cut),
            costs: median_costs(rounds),
        })
    }

    /// The fastest engine, and its rate.
    pub fn fastest(&self, workload: &'static str, keys: u64) -> Option<(&str, f64)> {
        self.fastest_of(workload, keys, |_| true)
    }

    /// The fastest of the engines that `is_wanted` accepts, and its rate.
    pub fn fastest_of(
        &self,
        workload: &'static str,
        keys: u64,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Option<(&str, f64)> {
        self.engines
            .iter()
            .filter(|engine| is_wanted(engine))
            .filter_map(|engine| Some((engine.as_str(), self.median(workload, keys, engine)?.rate)))
            .max_by(|one, other| one.1.total_cmp(&other.1))
    }
}

fn parse_costs(fields: &[&str]) -> Result<Option<Costs>> {
    if fields.is_empty() {
        return Ok(None);
    }
    let costs: Result<Vec<f64>, _> = fields.iter().map(|field| field.parse()).collect();
    Ok(Some(costs?[..].try_into()?))
}

fn median_costs(rounds: &[Figure]) -> Option<Costs> {
    let mut medians = Costs::default();
    for (place, cost) in medians.iter_mut().enumerate() {
        let costs = rounds.iter().filter_map(|figure| figure.costs);
        *cost = median(costs.map(|costs| costs[place]).collect())?;
    }
    Some(medians)
}

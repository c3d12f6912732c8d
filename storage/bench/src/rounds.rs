//! Measures variants in turns, so that a drift of the machine favours none of them.

use std::time::Instant;

use anyhow::{Context as _, Result};

/// The places of `count` variants in the order of a round: forward and backward in turns.
pub fn turns(count: usize, round: u64) -> impl Iterator<Item = usize> {
    let is_forward = round.is_multiple_of(2);
    (0..count).map(move |turn| if is_forward { turn } else { count - 1 - turn })
}

/// The median of each variant over `rounds` calls of `measure(variant, round)`.
pub fn medians<T, const N: usize>(
    variants: &[T; N],
    rounds: u64,
    mut measure: impl FnMut(&T, u64) -> Result<f64>,
) -> Result<[f64; N]> {
    let mut figures = [const { Vec::new() }; N];
    for round in 0..rounds {
        for place in turns(N, round) {
            figures[place].push(measure(&variants[place], round)?);
        }
    }
    let mut medians = [0.0; N];
    for (place, figures) in figures.into_iter().enumerate() {
        medians[place] = median(figures).context("there was no round")?;
    }
    Ok(medians)
}

/// `None` if there are no figures.
pub fn median(mut figures: Vec<f64>) -> Option<f64> {
    figures.sort_by(f64::total_cmp);
    let (lower, upper) = (figures.len().checked_sub(1)? / 2, figures.len() / 2);
    Some(figures[lower].midpoint(figures[upper]))
}

/// Operations per second of `work`.
pub fn rate(operations: u64, work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let started = Instant::now();
    work()?;
    Ok(operations as f64 / started.elapsed().as_secs_f64())
}

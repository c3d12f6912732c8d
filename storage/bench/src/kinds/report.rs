//! Formats results as markdown.

use anyhow::{Context as _, Result};

use super::KEYS_MAX;
use super::cells::Workload;
use super::results::{Figure, Results};

/// The goal for the rate of the best kind, as a multiple of `LevelDB`'s.
const fn goal(workload: Workload) -> f64 {
    match workload {
        Workload::SequentialWrites => 11.2,
        Workload::RandomWrites => 13.6,
        Workload::BatchWrites => 2.9,
        Workload::RandomReads => 3.8,
        Workload::FullScan => 0.5,
        Workload::PrefixScan => 0.1,
    }
}

pub fn is_kelp(engine: &str) -> bool {
    engine.starts_with("kelp")
}

/// Compares the best kind with `LevelDB` and with the fastest other engine. It is empty unless
/// these ran at the size that the goals are set for.
pub fn goals(results: &Results) -> String {
    let row = |workload: Workload| {
        let (kind, best) = results.fastest(workload, KEYS_MAX, is_kelp)?;
        let leveldb = results.median(workload, KEYS_MAX, "leveldb")?.rate;
        let (other, fastest) = results.fastest(workload, KEYS_MAX, |engine| !is_kelp(engine))?;
        Some(format!(
            "| {} | {kind} | {} | {} | {other} | {} |\n",
            workload.name(),
            rate(best),
            verdict(best / leveldb, goal(workload)),
            verdict(best / fastest, 1.0),
        ))
    };
    let rows: String = results.workloads().into_iter().filter_map(row).collect();
    if rows.is_empty() {
        return rows;
    }
    format!(
        "\n### Goals at {}\n\n\
         | workload | best kind | rate | times LevelDB | goal | result | fastest other engine \
         | times that | goal | result |\n|---|---|---:|---:|---:|---|---|---:|---:|---|\n{rows}",
        size(KEYS_MAX)
    )
}

fn verdict(ratio: f64, goal: f64) -> String {
    // Rounded down, so that a missed goal never shows as reached.
    let shown = (ratio * 100.0).floor() / 100.0;
    let result = if ratio >= goal { "met" } else { "missed" };
    format!("{shown:.2} | {goal:.1} | {result}")
}

/// A table for each size, the largest first, with the fastest engine of each row in bold.
pub fn tables(results: &Results) -> String {
    let mut tables = String::new();
    for &keys in results.sizes.iter().rev() {
        tables += &format!(
            "\n### {}\n\n| records per second | {} |\n|---|{}\n",
            size(keys),
            results.engines.join(" | "),
            "---:|".repeat(results.engines.len())
        );
        for workload in results.workloads() {
            let fastest = results.fastest(workload, keys, |_| true);
            tables += &format!("| {} |", workload.name());
            for engine in &results.engines {
                let text = cell(results.median(workload, keys, engine));
                let is_fastest = fastest.is_some_and(|(name, _)| name == engine);
                let bold = if is_fastest { "**" } else { "" };
                tables += &format!(" {bold}{text}{bold} |");
            }
            tables.push('\n');
        }
    }
    tables
}

/// The page with `report` as the content of its section "Results".
pub fn with_results(page: &str, report: &str) -> Result<String> {
    const HEADING: &str = "\n## Results\n";
    let (before, rest) = page
        .split_once(HEADING)
        .context("the page has no section \"Results\"")?;
    let after = rest.find("\n## ").map_or("", |start| &rest[start..]);
    Ok(format!("{before}{HEADING}\n{report}{after}"))
}

pub fn cell(figure: Option<Figure>) -> String {
    match figure {
        None => "refused".to_owned(),
        Some(figure) if figure.is_cut => rate(figure.rate) + "†",
        Some(figure) => rate(figure.rate),
    }
}

/// Three significant digits, in thousands or millions.
pub fn rate(rate: f64) -> String {
    let (scaled, unit) = match rate {
        999_500.0.. => (rate / 1e6, "M"),
        999.5.. => (rate / 1e3, "k"),
        _ => (rate, ""),
    };
    let decimals = usize::from(scaled < 99.95) + usize::from(scaled < 9.995);
    format!("{scaled:.decimals$}{unit}")
}

pub fn size(keys: u64) -> String {
    format!("{} key{}", grouped(keys), if keys == 1 { "" } else { "s" })
}

/// The number with commas between thousands.
pub fn grouped(number: u64) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", grouped(number / 1_000), number % 1_000),
    }
}

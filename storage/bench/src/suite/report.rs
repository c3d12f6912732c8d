//! Formats results as markdown.

use super::costs::HEADINGS;
use super::results::{Figure, Results};
use crate::engine::{KELP_UNLOGGED, LMDB_APPEND};

/// A table for each size, the largest first, with the fastest engine of each row in bold.
/// The second of two engines also has the rate of the first divided by its own.
pub fn tables(results: &Results, unit: &str) -> String {
    let mut tables = String::new();
    for &keys in results.sizes.iter().rev() {
        tables += &format!(
            "\n### {}\n\n| {unit} | {} |\n|---|{}\n",
            size(keys),
            results.engines.join(" | "),
            "---:|".repeat(results.engines.len())
        );
        for &workload in &results.workloads {
            let fastest = results.fastest(workload, keys);
            let median = |engine: &String| results.median(workload, keys, engine);
            tables += &format!("| {workload} |");
            for engine in &results.engines {
                let mut text = cell(median(engine));
                if let [first, second] = &results.engines[..]
                    && engine == second
                    && let Some((first, second)) = median(first).zip(median(second))
                {
                    text += &format!(" ({:.2}x)", first.rate / second.rate);
                }
                let is_fastest = fastest.is_some_and(|(name, _)| name == engine);
                let bold = if is_fastest { "**" } else { "" };
                tables += &format!(" {bold}{text}{bold} |");
            }
            tables.push('\n');
        }
    }
    tables
}

/// For each size, Kelp's ratios to other engines and the costs of writes.
pub fn details(results: &Results) -> String {
    let mut details = String::new();
    for &keys in results.sizes.iter().rev() {
        let costs = (0..HEADINGS.len()).map(|place| costs(results, keys, place));
        let tables = ratios(results, keys) + &costs.collect::<String>();
        if !tables.is_empty() {
            details += &format!("\n### {}: ratios and costs\n{tables}", size(keys));
        }
    }
    details
}

/// Kelp's rates divided by that of the fastest other engine. Writes get a further row if LMDB with
/// `MDB_APPEND` is faster still, and one for `LevelDB` if a keyspace without the log was measured.
fn ratios(results: &Results, keys: u64) -> String {
    let is_ours = |engine: &str| engine.starts_with("kelp");
    let mut ours = results.engines.clone();
    ours.retain(|engine| is_ours(engine));
    let has_unlogged = ours.iter().any(|engine| engine == KELP_UNLOGGED);
    let mut rows = Vec::new();
    for &workload in &results.workloads {
        let fastest =
            |is_wanted: &dyn Fn(&str) -> bool| results.fastest_of(workload, keys, is_wanted);
        let figures = ours.iter().map(|ours| results.median(workload, keys, ours));
        let first = fastest(&|engine| !is_ours(engine) && engine != LMDB_APPEND);
        let writes = figures.clone().flatten().any(|own| own.costs.is_some());
        let further = [
            fastest(&|engine| !is_ours(engine)),
            fastest(&|engine| has_unlogged && engine == "leveldb"),
        ];
        let further = further
            .into_iter()
            .filter(|other| writes && *other != first);
        for (other, rate) in first.into_iter().chain(further.flatten()) {
            let ratio = |own: Figure| format!("{:.2}", own.rate / rate);
            let cells = figures.clone().map(|own| own.map_or(cell(None), ratio));
            rows.push((format!("{workload} ({other})"), cells.collect()));
        }
    }
    table("times the fastest other engine", &ours, &rows)
}

fn costs(results: &Results, keys: u64, place: usize) -> String {
    let rows = results.workloads.iter().filter_map(|&workload| {
        let cells = results.engines.iter().map(|engine| {
            let costs = results.median(workload, keys, engine)?.costs?;
            Some(grouped(costs[place].round() as u64))
        });
        Some((workload.to_owned(), cells.collect::<Option<_>>()?))
    });
    table(HEADINGS[place], &results.engines, &rows.collect::<Vec<_>>())
}

/// Empty if there are no cells.
fn table(heading: &str, columns: &[String], rows: &[(String, Vec<String>)]) -> String {
    if columns.is_empty() || rows.is_empty() {
        return String::new();
    }
    let rule = "---:|".repeat(columns.len());
    let mut table = format!("\n| {heading} | {} |\n|---|{rule}\n", columns.join(" | "));
    for (name, cells) in rows {
        table += &format!("| {name} | {} |\n", cells.join(" | "));
    }
    table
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
fn grouped(number: u64) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", grouped(number / 1_000), number % 1_000),
    }
}

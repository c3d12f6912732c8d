//! Formats results as markdown.

use super::results::{Figure, Results};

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

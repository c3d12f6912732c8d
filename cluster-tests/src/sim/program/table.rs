//! The coverage table of many runs.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::time::Duration;

use super::child::Line;
use crate::sim::Report;

/// The table of `lines`, which took `elapsed` of real time.
pub(super) fn of<'a>(lines: impl Iterator<Item = &'a Line>, elapsed: Duration) -> String {
    let mut runs = 0_u64;
    let mut failed = 0_u64;
    let mut virtual_time = Duration::ZERO;
    let mut rows: BTreeMap<String, (u64, u64)> = BTreeMap::new();
    let mut least = Least::default();
    for line in lines {
        least.see(&line.report);
        runs += 1;
        failed += u64::from(line.failure.is_some());
        virtual_time += Duration::from_millis(line.report.virtual_ms);
        for (name, count) in line.report.rows() {
            let row = rows.entry(name).or_default();
            row.0 += u64::from(count > 0);
            row.1 += count;
        }
    }
    let hours = virtual_time.as_secs_f64() / 3_600.0;
    let mut text = format!(
        "{runs} seeds, {failed} failed, {hours:.1} virtual hours in {:.0} s\n{least}\n\n",
        elapsed.as_secs_f64()
    );
    text.push_str("| what | runs with it | in all |\n|---|---:|---:|\n");
    for (name, (with, total)) in rows {
        // Text is written to memory, which does not fail.
        let _ = writeln!(text, "| {name} | {with} | {total} |");
    }
    text
}

/// Minimum values across runs, each with its seed.
#[derive(Clone, Copy, Debug, Default)]
struct Least {
    virtual_ms: Option<(u64, u64)>,
    acknowledged: Option<(u64, u64)>,
    under_faults: Option<(u64, u64)>,
    kinds: Option<(u64, u64)>,
}

impl Least {
    fn see(&mut self, report: &Report) {
        let [_, acknowledged, _, _] = report.operations;
        let kinds = report.faults.values().filter(|count| **count > 0).count();
        let kinds = u64::try_from(kinds).unwrap_or(u64::MAX);
        for (least, value) in [
            (&mut self.virtual_ms, Some(report.virtual_ms)),
            (&mut self.acknowledged, Some(acknowledged)),
            (&mut self.under_faults, report.under_faults),
            (&mut self.kinds, Some(kinds)),
        ] {
            let Some(value) = value else {
                continue;
            };
            if least.is_none_or(|(least, _)| value < least) {
                *least = Some((value, report.seed));
            }
        }
    }
}

impl fmt::Display for Least {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("least of one run:")?;
        let figures = [
            (self.virtual_ms, "virtual ms"),
            (self.acknowledged, "acknowledged operations"),
            (self.under_faults, "of them under faults"),
            (self.kinds, "kinds of faults"),
        ];
        for (index, (figure, unit)) in figures.into_iter().enumerate() {
            let Some((value, seed)) = figure else {
                continue;
            };
            let comma = if index == 0 { "" } else { "," };
            write!(formatter, "{comma} {value} {unit} (seed {seed})")?;
        }
        Ok(())
    }
}

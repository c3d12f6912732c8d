//! The figures of all rounds, and the Markdown tables that are made of their medians.

use super::connections::Connections;
use super::loads::Work;
use super::side::SideKind;
use crate::statistics::Samples;

/// One row of the tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) work: Work,
    pub(super) connections: Connections,
}

impl Row {
    pub(super) fn takes_random_arrivals(self) -> bool {
        self.work != Work::Bullmq && self.connections.count() > 1
    }
}

/// The result of one side for one row and round. A figure that was not measured is NaN.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) side: SideKind,
    /// Commands per second, at full speed.
    pub(super) rate: f64,
    /// The median latency of a request, at full speed.
    pub(super) p50_millis: f64,
    /// The processor time of all nodes per command.
    pub(super) cpu_micros: f64,
    pub(super) leader_cpu_micros: f64,
    /// Commands per second, with random arrivals.
    pub(super) arrival_rate: f64,
    /// The 99th percentile of the latency of a request, with random arrivals.
    pub(super) p99_millis: f64,
}

type Figure = fn(&Sample) -> f64;

pub(super) struct Figures {
    sides: Vec<SideKind>,
    rows: Vec<Row>,
    samples: Vec<(Row, Sample)>,
}

impl Figures {
    pub(super) fn new(sides: Vec<SideKind>, rows: Vec<Row>) -> Self {
        Self {
            sides,
            rows,
            samples: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, row: Row, sample: Sample) {
        self.samples.push((row, sample));
    }

    /// A table without any figure is left out.
    pub(super) fn tables(&self) -> String {
        let first = self.sides[0];
        let rates = self.table(
            &format!(
                "Commands per second. In parentheses is the rate of {first} divided by this one."
            ),
            |row, side| {
                let rate = self.median(row, side, |sample| sample.rate)?;
                Some(match self.median(row, first, |sample| sample.rate) {
                    Some(of_first) if side != first => {
                        format!("{} ({:.2})", with_commas(rate), of_first / rate)
                    }
                    _ => with_commas(rate),
                })
            },
        );
        let medians = self.table("Median latency in ms, at full speed.", |row, side| {
            let millis = self.median(row, side, |sample| sample.p50_millis)?;
            Some(format!("{millis:.2}"))
        });
        let cpu = self.table(
            "Processor time per command in µs: of all nodes; of the leader.",
            |row, side| {
                let all = self.median(row, side, |sample| sample.cpu_micros)?;
                let leader = self.median(row, side, |sample| sample.leader_cpu_micros)?;
                Some(format!("{all:.1}; {leader:.1}"))
            },
        );
        let tails = self.table(
            "p99 in ms with random arrivals, at so many commands per second.",
            |row, side| {
                let millis = self.median(row, side, |sample| sample.p99_millis)?;
                let rate = self.median(row, side, |sample| sample.arrival_rate)?;
                let at = (side == first).then(|| format!(" at {}", with_commas(rate)));
                Some(format!("{millis:.2}{}", at.unwrap_or_default()))
            },
        );
        [rates, medians, cpu, tails].concat()
    }

    fn table(&self, caption: &str, cell: impl Fn(Row, SideKind) -> Option<String>) -> String {
        let mut lines = Vec::new();
        for &row in &self.rows {
            let cells = self
                .sides
                .iter()
                .map(|&side| cell(row, side).unwrap_or_default());
            let cells: Vec<_> = cells.collect();
            if cells.iter().any(|cell| !cell.is_empty()) {
                let (name, cells) = (row.work.name().to_uppercase(), cells.join(" | "));
                lines.push(format!("| {name} | {} | {cells} |\n", row.connections));
            }
        }
        if lines.is_empty() {
            return String::new();
        }
        let names = Vec::from_iter(self.sides.iter().map(SideKind::to_string)).join(" | ");
        let (rule, lines) = ("---:|".repeat(self.sides.len()), lines.concat());
        format!("\n{caption}\n\n| Command | Connections | {names} |\n|---|---|{rule}\n{lines}")
    }

    fn median(&self, row: Row, side: SideKind, figure: Figure) -> Option<f64> {
        let own = self
            .samples
            .iter()
            .filter(|(of, sample)| *of == row && sample.side == side);
        let figures = own.map(|(_, sample)| figure(sample));
        let median = Samples::of(figures.filter(|figure| !figure.is_nan())).median();
        (!median.is_nan()).then_some(median)
    }
}

fn with_commas(number: f64) -> String {
    let mut text = format!("{number:.0}");
    for place in (1..text.len()).rev().skip(2).step_by(3) {
        text.insert(place, ',');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_are_separated() {
        let texts = [0.0, 999.4, 999.6, 123_456.0, 1_234_567.0].map(with_commas);
        assert_eq!(texts, ["0", "999", "1,000", "123,456", "1,234,567"]);
    }

    #[test]
    fn the_tables_compare_medians_and_leave_out_what_was_not_measured() {
        let row = Row {
            work: Work::named("set").unwrap(),
            connections: "50x16".parse().unwrap(),
        };
        let sides = vec![SideKind::Kelp, SideKind::Valkey, SideKind::Limit];
        let mut figures = Figures::new(sides.clone(), vec![row]);
        for (side, rates) in sides.into_iter().zip([[1.0, 3e3, 2e3], [1e3, 1e3, 7.0]]) {
            for rate in rates {
                let sample = Sample {
                    side,
                    rate,
                    p50_millis: rate / 1e3,
                    cpu_micros: rate / 1e2,
                    leader_cpu_micros: rate / 2e2,
                    arrival_rate: f64::NAN,
                    p99_millis: f64::NAN,
                };
                figures.add(row, sample);
            }
        }
        let tables = figures.tables();
        let head = "| Command | Connections | Kelp | Valkey | Limit |\n|---|---|---:|---:|---:|\n";
        for cells in [
            "2,000 | 1,000 (2.00)",
            "2.00 | 1.00",
            "20.0; 10.0 | 10.0; 5.0",
        ] {
            let table = format!("{head}| SET | 50 x 16 | {cells} |  |\n");
            assert!(tables.contains(&table), "{tables}");
        }
        assert!(!tables.contains("p99"), "{tables}");
    }
}

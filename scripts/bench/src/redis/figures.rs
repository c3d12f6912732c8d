//! The figures of all rounds, and the table that is made of them.

use std::collections::BTreeMap;
use std::fmt::Write;

use crate::statistics::Samples;
use crate::table::Table;

/// One row of the table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Kind {
    pub(super) sync: String,
    pub(super) pipeline: u32,
    pub(super) command: &'static str,
}

/// The result of one load.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    /// Commands per second.
    pub(super) rate: f64,
    /// The server's processor time per command.
    pub(super) cpu_micros: f64,
    /// The 99th percentile of latency at a fixed rate, if it was measured.
    pub(super) p99_millis: Option<f64>,
}

/// The samples of Kelp and of Redis.
#[derive(Debug, Default)]
pub(super) struct Figures {
    samples: BTreeMap<Kind, [Vec<Sample>; 2]>,
}

impl Figures {
    /// Adds the sample of one round; place 0 is Kelp's, 1 that of Redis.
    pub(super) fn add(&mut self, kind: Kind, place: usize, sample: Sample) {
        self.samples.entry(kind).or_default()[place].push(sample);
    }

    /// The medians side by side, and a line `ratio N` for each kind.
    pub(super) fn table(&self) -> String {
        let mut table = Table::new([
            "pipeline",
            "command",
            "kelp/s",
            "redis/s",
            "ratio",
            "kelp cpu us",
            "redis cpu us",
            "sync",
        ]);
        let mut latencies = None;
        let mut ratios = String::new();
        for (kind, both) in &self.samples {
            let (sync, pipeline, command) = (&kind.sync, kind.pipeline, kind.command);
            let medians = |figure: fn(&Sample) -> f64| {
                both.each_ref()
                    .map(|samples| Samples::of(samples.iter().map(figure)).median())
            };
            let [kelp, redis] = medians(|sample| sample.rate);
            let [kelp_cpu, redis_cpu] = medians(|sample| sample.cpu_micros);
            let ratio = kelp / redis;
            table.add([
                pipeline.to_string(),
                command.to_owned(),
                format!("{kelp:.0}"),
                format!("{redis:.0}"),
                format!("{ratio:.2}"),
                format!("{kelp_cpu:.1}"),
                format!("{redis_cpu:.1}"),
                sync.clone(),
            ]);
            if both[0].iter().all(|sample| sample.p99_millis.is_some()) {
                let [kelp, redis] = medians(|sample| sample.p99_millis.unwrap_or(f64::NAN));
                let head = ["command", "kelp p99 ms", "redis p99 ms", "sync"];
                let row = [
                    command.to_owned(),
                    format!("{kelp:.2}"),
                    format!("{redis:.2}"),
                    sync.clone(),
                ];
                latencies.get_or_insert_with(|| Table::new(head)).add(row);
            }
            // Scripts that read the lines `ratio` expect synced writes there.
            let suffix = if sync == "always" {
                String::new()
            } else {
                format!("-{sync}")
            };
            writeln!(
                ratios,
                "ratio{suffix} {ratio:.3} {command} pipeline {pipeline}"
            )
            .expect("strings take all writes");
        }
        let latencies = latencies.map_or_else(String::new, |table| table.to_string());
        format!("{table}{latencies}{ratios}")
    }
}

/// The names and rates in what `redis-benchmark --csv` prints.
pub(super) fn parse(csv: &str) -> Vec<(String, f64)> {
    let field = |text: &str| text.trim_matches('"').to_owned();
    csv.lines()
        .filter_map(|line| {
            let mut fields = line.split("\",\"");
            let name = field(fields.next()?);
            let rate = field(fields.next()?).parse().ok()?;
            Some((name, rate))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_read_from_the_lines_below_the_head() {
        let csv = "\"test\",\"rps\",\"avg_latency_ms\"\n\"SET\",\"1234.50\",\"0.1\"\n\
                   \"MSET (10 keys)\",\"99.00\",\"0.2\"\n";
        let expected = [
            ("SET".to_owned(), 1234.5),
            ("MSET (10 keys)".to_owned(), 99.0),
        ];
        assert_eq!(parse(csv), expected);
    }

    #[test]
    fn the_table_compares_medians() {
        let mut figures = Figures::default();
        let kind = Kind {
            sync: "always".to_owned(),
            pipeline: 1,
            command: "set",
        };
        for (place, rates) in [(0, [1.0, 300.0, 200.0]), (1, [100.0, 100.0, 7.0])] {
            for rate in rates {
                let cpu_micros = rate / 10.0;
                let p99_millis = Some(rate / 100.0);
                figures.add(
                    kind.clone(),
                    place,
                    Sample {
                        rate,
                        cpu_micros,
                        p99_millis,
                    },
                );
            }
        }
        let table = figures.table();
        assert!(table.contains(" 20.0          10.0  always\n"), "{table}");
        assert!(table.contains(" 2.00          1.00  always\n"), "{table}");
        assert!(table.ends_with("ratio 2.000 set pipeline 1\n"), "{table}");
    }
}

use std::cell::Cell;

use clap::Parser as _;

use super::child::Database;
use super::kinds::{Cells, ENGINES, Workload};
use super::ranking::Ranking;
use super::results::Figure;
use super::timing::{Limits, Measured, repeat};
use super::*;
use crate::Arguments;
use crate::data::Values;
use crate::engine::Setup;

const BRIEF: Limits = Limits {
    min: Duration::from_nanos(1),
    max: Duration::from_secs(600),
};

/// Repeats steps of one record and one millisecond each, for 1 to 2 seconds.
fn repeated(steps: usize) -> (u64, bool) {
    let limits = Limits {
        min: Duration::from_secs(1),
        max: Duration::from_secs(2),
    };
    let now = Cell::new(Duration::ZERO);
    let step = |(): &()| {
        now.set(now.get() + Duration::from_millis(1));
        Ok(1)
    };
    let measured = repeat(&vec![(); steps], limits, || now.get(), step).unwrap();
    assert_eq!(measured.rate.round(), 1_000.0);
    assert_eq!(measured.slowest, Duration::from_millis(256));
    (measured.records, measured.is_cut)
}

#[test]
fn steps_repeat_until_the_minimum_and_stop_at_the_maximum() {
    assert_eq!(repeated(1), (1_024, false));
    assert_eq!(repeated(1_536), (1_536, false));
    assert_eq!(repeated(2_048), (2_048, false));
    assert_eq!(repeated(2_049), (2_048, true));
}

#[test]
fn every_engine_passes_every_workload_and_only_the_hash_index_refuses_one() {
    let values = Values::new(1);
    let cells = Cells::new(&values, 1_050, 1);
    let mut refused = Vec::new();
    for name in ENGINES {
        let database = cells
            .load(Database::create(name, Setup::caching(1_050)).unwrap())
            .expect(name);
        for workload in Workload::ALL {
            match cells
                .measure(workload, &*database.engine, BRIEF)
                .expect(name)
            {
                Some(measured) => assert!(measured.records >= 1_050, "{name}: {workload:?}"),
                None => refused.push((name, workload)),
            }
        }
    }
    assert_eq!(refused, [("kelp-hash", Workload::PrefixScan)]);
}

#[test]
fn a_wrong_or_missing_value_fails_every_workload() {
    let values = Values::new(1);
    let cells = Cells::new(&values, 150, 1);
    let database = cells
        .load(Database::create("lmdb", Setup::caching(150)).unwrap())
        .unwrap();
    let engine = &*database.engine;
    let check = || {
        for workload in Workload::ALL {
            let measured = Measured {
                rate: 1.0,
                records: 150,
                is_cut: false,
                slowest: Duration::ZERO,
            };
            let failed = if workload.writes() {
                cells.verify(workload, engine, measured).is_err()
            } else {
                cells.measure(workload, engine, BRIEF).is_err()
            };
            assert!(failed, "{workload:?}");
        }
    };
    let key = values.record(120).key;
    engine.put(&key, values.record(121).value, false).unwrap();
    check();
    engine.delete(&key).unwrap();
    check();
}

/// Results of one size from the rate of each engine; 0 stands for a refusal.
fn results(keys: u64, rows: &[(&'static str, [f64; 4])]) -> Results {
    let engines = ["kelp-hash", "kelp-tree", "leveldb", "lmdb"].map(str::to_owned);
    let mut results = Results::new(&engines, &[keys], rows.iter().map(|row| row.0).collect());
    for &(workload, rates) in rows {
        for (engine, rate) in engines.iter().zip(rates) {
            let is_cut = engine == "leveldb" && workload.ends_with("writes");
            let line = results::line(
                workload,
                (rate > 0.0).then_some(Figure {
                    rate,
                    is_cut,
                    costs: None,
                }),
            );
            results.add(engine, keys, &line).unwrap();
        }
    }
    results
}

const ROWS: [(&str, [f64; 4]); 2] = [
    ("random writes", [1_359_900.0, 5e5, 1e5, 2e5]),
    ("prefix scan", [0.0, 2e6, 4e6, 8e6]),
];

#[test]
fn a_table_marks_the_fastest_engine_cut_writes_and_refusals() {
    let expected = "
### 1,000 keys

| records per second | kelp-hash | kelp-tree | leveldb | lmdb |
|---|---:|---:|---:|---:|
| random writes | **1.36M** | 500k | 100k† | 200k |
| prefix scan | refused | 2.00M | 4.00M | **8.00M** |
";
    assert_eq!(
        report::tables(&results(1_000, &ROWS), "records per second"),
        expected
    );
}

#[test]
fn a_table_of_two_engines_has_their_ratio() {
    let mut results = results(1_000, &ROWS);
    results.engines.truncate(2);
    let expected = "\
| random writes | **1.36M** | 500k (2.72x) |
| prefix scan | refused | **2.00M** |
";
    let table = report::tables(&results, "records per second");
    assert!(table.ends_with(expected), "{table}");
}

#[test]
fn a_median_of_an_even_count_lies_between_the_middle_rounds() {
    let mut results = Results::new(&["lmdb".to_owned()], &[1], vec!["full scan"]);
    for (rate, median) in [(90, 90.0), (10, 50.0), (20, 20.0), (40, 30.0)] {
        results
            .add("lmdb", 1, &format!("full scan\t{rate}\tfalse"))
            .unwrap();
        assert_eq!(results.median("full scan", 1, "lmdb").unwrap().rate, median);
    }
    for wrong in ["full scan", "full scan\tfast\tfalse", "other\t1\tfalse"] {
        assert!(results.add("lmdb", 1, wrong).is_err(), "{wrong}");
    }
}

#[test]
fn details_have_the_ratios_and_the_costs_of_writes() {
    let engines = ["kelp-unlogged", "leveldb", "lmdb", "lmdb-append"].map(str::to_owned);
    let mut results = Results::new(&engines, &[1], vec!["writes", "scan"]);
    for (engine, rate) in engines.iter().zip([6, 1, 3, 4]) {
        let lines = format!("writes\t{rate}\tfalse\t{rate}000\t0\t0\t0\nscan\t{rate}\tfalse");
        results.add(engine, 1, &lines).unwrap();
    }
    let expected = "\
| writes (lmdb) | 2.00 |
| writes (lmdb-append) | 1.50 |
| writes (leveldb) | 6.00 |
| scan (lmdb) | 2.00 |

| ns per record until all is durable | kelp-unlogged | leveldb | lmdb | lmdb-append |
|---|---:|---:|---:|---:|
| writes | 6,000 | 1,000 | 3,000 | 4,000 |

";
    let details = report::details(&results);
    assert!(details.contains(expected), "{details}");
}

#[test]
fn rates_have_three_digits() {
    let rates = [7.0, 999.6, 9_996.0, 12_340.0, 999_600.0, 123e6].map(report::rate);
    assert_eq!(rates, ["7.00", "1.00k", "10.0k", "12.3k", "1.00M", "123M"]);
}

#[test]
fn bars_are_shares_of_the_fastest_engine() {
    let svg = graph::bars(&results(10, &ROWS[1..]), "records per second");
    let widths = svg.lines().filter(|line| line.starts_with("<rect x"));
    let widths: Vec<_> = widths.filter_map(|line| line.split('\'').nth(5)).collect();
    assert_eq!(widths, ["0.0", "43.8", "87.5", "175.0"]);
}

#[test]
fn a_ranking_weighs_profiles_equally_and_counts_recursion_once() {
    let mut ranking = Ranking::default();
    ranking
        .add("main;run;<A as B>::get 3\nmain;run;run 1\n")
        .unwrap();
    ranking.add("flush;write 600\nmain;run 400\n").unwrap();
    let expected = "\
| 37.5 % | 37.5 % | `<A as B>::get` |
| 32.5 % | 70.0 % | `run` |
";
    assert!(ranking.table(2).ends_with(expected), "{}", ranking.table(2));
    assert!(ranking.add("main;run\n").is_err());
    assert!(ranking.add("").is_err());
}

#[test]
fn each_suite_has_its_default_engines_and_sizes() {
    let options = |line: &str| Arguments::parse_from(line.split(' ')).suite;
    assert_eq!(options("bench").keys, [1_000_000]);
    assert_eq!(options("bench --suite kinds").keys.len(), 7);
    let engines = |line| options(line).engines;
    assert_eq!(engines("bench --suite kinds"), ENGINES);
    assert_eq!(engines("bench --suite kinds --engines redb"), ["redb"]);
    assert_eq!(engines("bench")[..2], ["kelp", "rocksdb"]);
}

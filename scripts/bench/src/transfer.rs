//! How long `kelp export` and `kelp import` take for each format, with and without TTLs.
//!
//! Each program fills a node of its own from one file. Then the programs export in turns, and each
//! imports its file into an empty node. The times are those of the whole command.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::Args;
use kelp_seams::{Rng as _, SeededRng};
use kelp_test_kit::{DevCluster, output};

use crate::statistics::Samples;
use crate::table::Table;

/// In the year 2255.
const EXPIRES_MS: u64 = 9_000_000_000_000;

#[derive(Args)]
pub(crate) struct Options {
    /// The number of keys.
    #[arg(long, default_value_t = 100_000)]
    keys: u64,
    /// Bytes of each value.
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,
    /// The formats, as the endings of their files.
    #[arg(long, value_delimiter = ',', default_value = "jsonl,tsv,rdb")]
    formats: Vec<String>,
    /// How often each export runs. The median counts.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// The same for each import; 0 leaves them out.
    #[arg(long, default_value_t = 1)]
    import_rounds: u32,
    /// A second `kelp` program, which takes turns with the first.
    #[arg(long, value_name = "PROGRAM")]
    other: Option<PathBuf>,
}

pub(crate) fn run(program: &Path, options: &Options) -> Result<()> {
    let programs: Vec<_> = [program]
        .into_iter()
        .chain(options.other.as_deref())
        .collect();
    let mut table = Table::new(["command", "TTLs", "seconds", "other", "ratio"]);
    for has_ttls in [false, true] {
        let temporary = tempfile::tempdir()?;
        let path = |name: &str, at: usize| temporary.path().join(format!("{at}.{name}"));
        let input = path("input.jsonl", 0);
        write_input(&input, options, has_ttls)?;
        let mut sources = Vec::new();
        for (at, program) in programs.iter().enumerate() {
            let source = DevCluster::start_single(program, &path("source", at))?;
            timed(&source, "import", &input, &[])?;
            sources.push(source);
        }
        // Without the flag, tsv has no TTLs, nor has jsonl before release 0.5.0.
        let flags: &[&str] = if has_ttls { &["--deadlines"] } else { &[] };
        for format in &options.formats {
            let export = |at: usize| timed(&sources[at], "export", &path(format, at), flags);
            let times = in_turns(programs.len(), options.rounds, export)?;
            table.add(row(format!("export {format}"), has_ttls, &times));
        }
        sources.into_iter().try_for_each(DevCluster::stop)?;
        for format in options.formats.iter().filter(|_| options.import_rounds > 0) {
            let import = |at: usize| {
                let folder = tempfile::tempdir()?;
                let target = DevCluster::start_single(programs[at], &folder.path().join("target"))?;
                let time = timed(&target, "import", &path(format, at), &[])?;
                target.stop().map(|()| time)
            };
            let times = in_turns(programs.len(), options.import_rounds, import)?;
            table.add(row(format!("import {format}"), has_ttls, &times));
        }
    }
    println!(
        "{} keys of {} bytes\n{table}",
        options.keys, options.value_bytes
    );
    Ok(())
}

/// The values are random letters.
fn write_input(path: &Path, options: &Options, has_ttls: bool) -> Result<()> {
    let (mut file, random) = (BufWriter::new(File::create(path)?), SeededRng::new(1));
    let mut bytes = vec![0; options.value_bytes];
    for number in 0..options.keys {
        random.fill(&mut bytes);
        let value: String = bytes
            .iter()
            .map(|byte| char::from(b'a' + byte % 26))
            .collect();
        write!(file, r#"{{"key":"key:{number:012}","value":"{value}""#)?;
        if has_ttls {
            write!(file, r#","expires_ms":{}"#, EXPIRES_MS + number)?;
        }
        writeln!(file, "}}")?;
    }
    Ok(file.flush()?)
}

fn timed(cluster: &DevCluster, command: &str, file: &Path, flags: &[&str]) -> Result<Duration> {
    let begun = Instant::now();
    output(
        cluster
            .command(&[command, "--timeout", "5m"])?
            .arg(file)
            .args(flags),
    )?;
    let time = begun.elapsed();
    eprintln!("{command} {}: {time:.2?}", file.display());
    Ok(time)
}

/// The median seconds of each program.
fn in_turns(
    program_count: usize,
    rounds: u32,
    measure: impl Fn(usize) -> Result<Duration>,
) -> Result<Vec<f64>> {
    let mut times = vec![Vec::new(); program_count];
    for _ in 0..rounds {
        for (at, own) in times.iter_mut().enumerate() {
            own.push(measure(at)?.as_secs_f64());
        }
    }
    Ok(times
        .into_iter()
        .map(|own| Samples::of(own).median())
        .collect())
}

fn row(command: String, has_ttls: bool, seconds: &[f64]) -> [String; 5] {
    let (own, other) = (seconds[0], seconds.get(1));
    [
        command,
        (if has_ttls { "all" } else { "none" }).to_owned(),
        format!("{own:.2}"),
        other.map_or_default(|other| format!("{other:.2}")),
        other.map_or_default(|other| format!("{:.2}", own / other)),
    ]
}

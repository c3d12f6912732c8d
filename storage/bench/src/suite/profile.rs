//! Samples all threads of this process with `perf`, and writes folded stacks and a flame graph.
//!
//! It samples on a timer, because virtual machines often lack hardware counters, and unwinds with
//! DWARF, because the C++ libraries have no frame pointers.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, BufWriter, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use inferno::collapse::Collapse as _;
use inferno::collapse::perf::{Folder, Options};
use inferno::flamegraph;
use tempfile::TempDir;

/// Samples per second. A prime, so that they do not keep step with periodic work.
const FREQUENCY: &str = "1999";

/// Each sample copies this much of the stack; callers beyond it are lost.
const CALL_GRAPH: &str = "dwarf,16384";

/// A running `perf record`. Dropping it ends the process and discards the samples.
pub struct Recording {
    perf: Child,
    directory: TempDir,
}

impl Recording {
    /// Returns once samples are taken.
    pub fn start() -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let perf = perf()
            .args(["record", "--event", "cpu-clock", "--freq", FREQUENCY])
            .args(["--call-graph", CALL_GRAPH, "--mmap-pages", "1024"])
            .args(["--no-buildid", "--no-buildid-cache", "--no-bpf-event"])
            // It starts paused, reads commands from its input and confirms them on its output.
            .args(["--delay=-1", "--control", "fd:0,1"])
            .args(["--pid", &std::process::id().to_string(), "--output"])
            .arg(directory.path().join("samples"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot run perf, which --profile needs")?;
        let mut recording = Self { perf, directory };
        recording.command("enable")?;
        Ok(recording)
    }

    /// Stops sampling, and writes `cell.folded` and `cell.svg` into `directory`.
    pub fn finish(mut self, directory: &Path, cell: &str) -> Result<()> {
        self.command("stop")?;
        let status = self.perf.wait()?;
        ensure!(status.success(), "perf record failed with {status}");
        let script = perf()
            .args(["script", "--no-inline", "--input"])
            .arg(self.directory.path().join("samples"))
            // Without the period, each sample counts as one.
            .args(["--fields", "comm,tid,time,event,ip,sym,dso"])
            .stderr(Stdio::inherit())
            .output()?;
        ensure!(
            script.status.success(),
            "perf script failed with {}",
            script.status
        );
        let mut options = Options::default();
        options.annotate_kernel = true;
        let mut folded = Vec::new();
        Folder::from(options).collapse(&script.stdout[..], &mut folded)?;
        ensure!(
            !folded.is_empty(),
            "no samples of {cell}; raise --seconds-min"
        );
        fs::write(directory.join(format!("{cell}.folded")), &folded)?;
        let mut options = flamegraph::Options::default();
        options.title = cell.to_owned();
        let mut graph = BufWriter::new(File::create(directory.join(format!("{cell}.svg")))?);
        flamegraph::from_reader(&mut options, &folded[..], &mut graph)?;
        Ok(graph.flush()?)
    }

    fn command(&mut self, command: &str) -> Result<()> {
        let input = self.perf.stdin.as_mut().context("perf has no input")?;
        input
            .write_all(format!("{command}\n").as_bytes())
            .context("perf has ended")?;
        let output = self.perf.stdout.as_mut().context("perf has no output")?;
        let mut reply = String::new();
        BufReader::new(output).read_line(&mut reply)?;
        ensure!(
            reply.contains("ack"),
            "perf did not confirm the command {command}"
        );
        Ok(())
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        // An error means that it has ended already.
        let _ = self.perf.kill();
        let _ = self.perf.wait();
    }
}

fn perf() -> Command {
    let mut command = Command::new("perf");
    // It must load the system's libraries, not those beside the engines, and fetch no symbols.
    command
        .env_remove("LD_LIBRARY_PATH")
        .env_remove("DEBUGINFOD_URLS");
    command
}

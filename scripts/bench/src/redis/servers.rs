//! The two servers under load: child processes that are killed on drop.

use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::cpu;
use super::figures::{self, Sample};
use super::loads;
use super::options::Options;

/// Time for a server to answer; both need far less.
const START_TIME_MAX: Duration = Duration::from_mins(1);

/// A server that answers at `port`.
pub(super) struct Server {
    name: &'static str,
    child: Child,
    port: u16,
}

impl Server {
    /// One node, as `kelp dev` starts it.
    pub(super) fn start_kelp(program: &Path, directory: &Path) -> Result<Self> {
        let port = free_port()?;
        let mut command = Command::new(program);
        command
            .args(["dev", "--nodes", "1", "--base-port", "0", "--resp-port"])
            .arg(port.to_string())
            .arg("--dir")
            .arg(fresh(directory, "kelp")?)
            .stdin(Stdio::null())
            .stdout(Stdio::piped());
        let mut child = command.spawn().context("kelp dev")?;
        let output = child
            .stdout
            .take()
            .context("stdout was asked to be a pipe")?;
        let mut lines = BufReader::new(output).lines();
        let ready = lines
            .by_ref()
            .map_while(Result::ok)
            .any(|line| line.starts_with("ready"));
        ensure!(ready, "kelp dev ended before it was ready");
        // Drain the pipe, so that `kelp dev` never blocks on it.
        thread::spawn(move || lines.for_each(drop));
        Self::answering("kelp", child, port)
    }

    /// A server that syncs every command, as Kelp does.
    pub(super) fn start_redis(directory: &Path) -> Result<Self> {
        let port = free_port()?;
        let mut command = Command::new("redis-server");
        command
            .args(["--bind", "127.0.0.1", "--save", "", "--appendonly", "yes"])
            .args(["--appendfsync", "always", "--port", &port.to_string()])
            .arg("--dir")
            .arg(fresh(directory, "redis")?)
            .stdin(Stdio::null())
            .stdout(Stdio::null());
        let child = command.spawn().context("redis-server")?;
        Self::answering("redis", child, port)
    }

    fn answering(name: &'static str, child: Child, port: u16) -> Result<Self> {
        let server = Self { name, child, port };
        let begun = Instant::now();
        while begun.elapsed() < START_TIME_MAX {
            let mut ping = Command::new("redis-cli");
            ping.args(["-p", &port.to_string(), "ping"]);
            let answer = ping.output().context("redis-cli")?;
            if answer.stdout.starts_with(b"PONG") {
                return Ok(server);
            }
            thread::sleep(Duration::from_millis(50));
        }
        bail!("{name} does not answer");
    }

    pub(super) fn set_sync_mode(&self, mode: &str) -> Result<()> {
        let mut command = Command::new("redis-cli");
        command.args([
            "-p",
            &self.port.to_string(),
            "config",
            "set",
            "appendfsync",
            mode,
        ]);
        let answer = command.output().context("redis-cli")?.stdout;
        ensure!(
            answer.starts_with(b"OK"),
            "{}: {}",
            self.name,
            String::from_utf8_lossy(&answer)
        );
        Ok(())
    }

    /// Runs one load.
    pub(super) fn load(&self, options: &Options, name: &str, pipeline: u32) -> Result<Sample> {
        let (mut command, requests) = loads::generator(options, name, pipeline, self.port);
        let before = self.cpu_when_idle()?;
        let output = command
            .output()
            .with_context(|| command.get_program().display().to_string())?;
        let text = String::from_utf8_lossy(&output.stdout);
        let rates = figures::parse(&text);
        ensure!(
            output.status.success() && rates.len() == 1,
            "{name} against {} gave:\n{text}{}",
            self.name,
            String::from_utf8_lossy(&output.stderr)
        );
        let used = self.cpu_when_idle()?.saturating_sub(before);
        Ok(Sample {
            rate: rates[0].1,
            cpu_micros: used.as_secs_f64() * 1e6 / f64::from(requests),
        })
    }

    /// Waits for compactions or a rewrite of the append-only file, so that they count for the load
    /// that caused them and do not slow the other server. Returns the processor time so far.
    fn cpu_when_idle(&self) -> Result<Duration> {
        let (begun, mut used) = (Instant::now(), cpu::used_by(self.child.id())?);
        while begun.elapsed() < START_TIME_MAX {
            thread::sleep(Duration::from_millis(30));
            if std::mem::replace(&mut used, cpu::used_by(self.child.id())?) == used {
                return Ok(used);
            }
        }
        bail!("{} stays busy without load", self.name);
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The nodes of `kelp dev` exit when their pipe to it closes.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// An empty directory of this name.
fn fresh(directory: &Path, name: &str) -> Result<std::path::PathBuf> {
    let path = std::path::absolute(directory.join(name))?;
    if path.exists() {
        std::fs::remove_dir_all(&path).with_context(|| path.display().to_string())?;
    }
    std::fs::create_dir_all(&path).with_context(|| path.display().to_string())?;
    Ok(path)
}

fn free_port() -> Result<u16> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    Ok(listener.local_addr()?.port())
}

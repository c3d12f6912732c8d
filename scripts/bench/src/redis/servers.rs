//! The two servers under load: child processes that are stopped on drop.

use std::any::Any;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use kelp_test_kit::{DevCluster, Process, free_address, output, poll, redis_line};

use super::figures::{self, Sample};
use super::loads;
use super::options::Options;
use crate::cluster::empty_directory;
use crate::cpu;

/// Time for a server to answer or to become idle; both need far less.
const TIMEOUT: Duration = Duration::from_mins(1);

/// A server that answers at `address`.
pub(super) struct Server {
    name: &'static str,
    address: SocketAddr,
    process_id: u32,
    /// Stops the server when it is dropped.
    _owner: Box<dyn Any>,
}

impl Server {
    /// One node, as `kelp dev` starts it.
    pub(super) fn start_kelp(program: &Path, directory: &Path) -> Result<Self> {
        let directory = empty_directory(&directory.join("kelp"))?;
        let cluster = DevCluster::start_single(program, &directory)?;
        let server = Self {
            name: "kelp",
            address: cluster.node(1)?.resp.context("no Redis port")?.parse()?,
            process_id: cluster.pid(),
            _owner: Box::new(cluster),
        };
        server.answering()
    }

    /// A server that syncs every command, as Kelp does.
    pub(super) fn start_redis(directory: &Path) -> Result<Self> {
        let address = free_address();
        let mut command = Command::new("redis-server");
        command
            .args(["--bind", "127.0.0.1", "--save", "", "--appendonly", "yes"])
            .args(["--appendfsync", "always"])
            .args(["--port", &address.port().to_string()])
            .arg("--dir")
            .arg(empty_directory(&directory.join("redis"))?)
            .stdin(Stdio::null())
            .stdout(Stdio::null());
        let process = Process::start(&mut command)?;
        let server = Self {
            name: "redis",
            address,
            process_id: process.id(),
            _owner: Box::new(process),
        };
        server.answering()
    }

    fn answering(self) -> Result<Self> {
        poll(&format!("{} answers", self.name), TIMEOUT, || {
            Ok(self.ask("PING").is_ok_and(|reply| reply == "+PONG"))
        })?;
        Ok(self)
    }

    fn ask(&self, command: &str) -> Result<String> {
        redis_line(&self.address.to_string(), command)
    }

    pub(super) fn set_sync_mode(&self, mode: &str) -> Result<()> {
        let reply = self.ask(&format!("CONFIG SET appendfsync {mode}"))?;
        ensure!(reply == "+OK", "{}: {reply}", self.name);
        Ok(())
    }

    /// Runs one load.
    pub(super) fn load(&self, options: &Options, name: &str, pipeline: u32) -> Result<Sample> {
        let (mut command, requests) =
            loads::generator(options, name, pipeline, self.address.port());
        let before = self.cpu_when_idle()?;
        let text = output(&mut command).context(self.name)?;
        let rates = figures::parse(&text);
        ensure!(
            rates.len() == 1,
            "{name} against {} gave:\n{text}",
            self.name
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
        let (begun, mut used) = (Instant::now(), cpu::with_children(self.process_id)?);
        while begun.elapsed() < TIMEOUT {
            thread::sleep(Duration::from_millis(30));
            if std::mem::replace(&mut used, cpu::with_children(self.process_id)?) == used {
                return Ok(used);
            }
        }
        bail!("{} stays busy without load", self.name);
    }
}

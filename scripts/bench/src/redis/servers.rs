//! The two servers under load: child processes that are stopped on drop.

use std::any::Any;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use kelp_test_kit::{ClusterNode, DevCluster, Process, free_address, output, poll, redis_line};
use serde_json::Value;

use super::figures::{self, Sample};
use super::latency;
use super::loads::{self, Load};
use super::options::Options;
use crate::cluster::empty_directory;
use crate::cpu;

/// Time for a server to answer or to become idle; both need far less.
const TIMEOUT: Duration = Duration::from_mins(1);

/// A server, or a cluster.
pub(super) struct Server {
    name: &'static str,
    /// Of all nodes. The first takes the load.
    addresses: Vec<SocketAddr>,
    process_id: u32,
    /// Stops the server when it is dropped.
    _owner: Box<dyn Any>,
}

impl Server {
    /// One node or three, as `kelp dev` starts them.
    pub(super) fn start_kelp(program: &Path, options: &Options) -> Result<Self> {
        let directory = empty_directory(&options.directory.join("kelp"))?;
        let cluster = if options.three_nodes {
            DevCluster::start(program, &directory)?
        } else {
            DevCluster::start_single(program, &directory)?
        };
        let status = output(&mut cluster.command(&["status", "--output", "json"])?)?;
        let leader = serde_json::from_str::<Value>(&status)?["leader"].as_u64();
        let leader = leader.context("the cluster has no leader")?;
        let mut nodes = cluster.nodes()?;
        nodes.sort_by_key(|node| u64::from(node.id) == leader);
        let address = |node: ClusterNode| Ok(node.resp.context("no Redis port")?.parse()?);
        let server = Self {
            name: "kelp",
            addresses: nodes.into_iter().map(address).collect::<Result<_>>()?,
            process_id: cluster.pid(),
            _owner: Box::new(cluster),
        };
        server.answering()
    }

    /// A server that syncs every command, as Kelp does.
    pub(super) fn start_redis(options: &Options) -> Result<Self> {
        let address = free_address();
        let mut command = Command::new(&options.server);
        command
            .args(["--bind", "127.0.0.1", "--save", "", "--appendonly", "yes"])
            .args(["--appendfsync", "always"])
            .args(["--port", &address.port().to_string()])
            .arg("--dir")
            .arg(empty_directory(&options.directory.join("redis"))?)
            .stdin(Stdio::null())
            .stdout(Stdio::null());
        let process = Process::start(&mut command)?;
        let server = Self {
            name: "redis",
            addresses: vec![address],
            process_id: process.id(),
            _owner: Box::new(process),
        };
        server.answering()
    }

    fn answering(self) -> Result<Self> {
        poll(&format!("{} answers", self.name), TIMEOUT, || {
            let reply = redis_line(&self.addresses[0].to_string(), "PING");
            Ok(reply.is_ok_and(|reply| reply == "+PONG"))
        })?;
        Ok(self)
    }

    pub(super) fn set_sync_mode(&self, mode: &str) -> Result<()> {
        for address in &self.addresses {
            let reply = redis_line(
                &address.to_string(),
                &format!("CONFIG SET appendfsync {mode}"),
            )?;
            ensure!(reply == "+OK", "{}: {reply}", self.name);
        }
        Ok(())
    }

    /// Writes what a load reads.
    pub(super) fn fill(&self, options: &Options, load: &Load) -> Result<()> {
        for mut filler in load.fillers(options, self.addresses[0].port()) {
            output(&mut filler).context(self.name)?;
        }
        Ok(())
    }

    /// The 99th percentile of a load's latency at `rate` a second, in milliseconds.
    pub(super) fn latency(&self, options: &Options, load: &Load, rate: f64) -> Result<f64> {
        let p99 = latency::p99(self.addresses[0], options, &load.words(options), rate);
        self.cpu_when_idle()?;
        p99.context(self.name)
    }

    /// Runs one load.
    pub(super) fn load(&self, options: &Options, name: &str, pipeline: u32) -> Result<Sample> {
        let (mut command, requests) =
            loads::generator(options, name, pipeline, self.addresses[0].port());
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
            p99_millis: None,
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

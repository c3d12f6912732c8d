//! A node whose apply takes seconds. Simulated time stands still while an entry is applied.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::{HEALTHY_SAMPLES, INTERVAL, ask, sample};
use crate::DevCluster;
use crate::sim::alerts::Sampled;

/// Writes, and then computes for some tens of milliseconds.
const SCRIPT: &str = "EVAL \"redis.call('incr', 'n') for i = 1, 5e6 do end\" 0\r\n";
const SCRIPT_COUNT: usize = 20;
/// Longer than an entry may take.
const PAUSE: Duration = Duration::from_millis(1_200);
/// A pause can fall between two entries.
const ROUNDS_MAX: usize = 10;

/// Pauses a node in the middle of scripts, so that they are slow on a fast machine too.
pub(super) fn paused_scripts(program: &Path) -> Result<Sampled> {
    let folder = tempfile::tempdir()?;
    let cluster = DevCluster::start(program, &folder.path().join("cluster"))?;
    let mut sampled = Sampled::new(INTERVAL);
    sample(&cluster, &mut sampled, HEALTHY_SAMPLES)?;
    sampled.fault_after = sampled.count;
    let node = cluster.node(1)?;
    let pid = Pid::from_raw(node.pid.context("node 1 is down")?.try_into()?).context("no pid")?;
    let address = node.resp.context("node 1 has no Redis port")?;
    let none_is_slow = "kelp_raft_slow_applies_total{group=\"0\"} 0\n";
    for round in 0.. {
        ensure!(round < ROUNDS_MAX, "no entry was slow");
        let mut client = TcpStream::connect(&address)?;
        client.write_all(SCRIPT.repeat(SCRIPT_COUNT).as_bytes())?;
        let mut replies = BufReader::new(client).lines().take(SCRIPT_COUNT);
        replies.next().context("no reply")??;
        std::thread::sleep(Duration::from_millis(50));
        kill_process(pid, Signal::STOP)?;
        std::thread::sleep(PAUSE);
        kill_process(pid, Signal::CONT)?;
        replies.try_for_each(|reply| reply.map(drop))?;
        if !ask(&node.http)?.contains(none_is_slow) {
            break;
        }
    }
    sample(&cluster, &mut sampled, 4)?;
    cluster.stop()?;
    Ok(sampled.finished())
}

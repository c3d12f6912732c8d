//! A node whose apply takes seconds. Simulated time stands still while an entry is applied.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use kelp_test_kit::{Metrics, Signal};

use super::Recording;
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
    let recording = Recording::healthy(program, &[])?;
    let (node, address) = (recording.cluster.node(1)?, recording.resp()?);
    let slow_applies = "kelp_raft_slow_applies_total{group=\"0\"}";
    for round in 0.. {
        ensure!(round < ROUNDS_MAX, "no entry was slow");
        let mut client = TcpStream::connect(&address)?;
        client.write_all(SCRIPT.repeat(SCRIPT_COUNT).as_bytes())?;
        let mut replies = BufReader::new(client).lines().take(SCRIPT_COUNT);
        replies.next().context("no reply")??;
        std::thread::sleep(Duration::from_millis(50));
        node.signal(Signal::STOP)?;
        std::thread::sleep(PAUSE);
        node.signal(Signal::CONT)?;
        replies.try_for_each(|reply| reply.map(drop))?;
        if Metrics::scrape_blocking(&node.http)?.count(slow_applies) > Some(0) {
            break;
        }
    }
    recording.finish(4)
}

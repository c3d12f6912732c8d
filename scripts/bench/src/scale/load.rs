//! Sends the mixed data and its reads and writes to the Redis ports of all nodes.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use kelp_seams::{Rng as _, SeededRng};
use kelp_test_kit::ClusterNode;

use super::data::{Key, Words};
use crate::statistics::Samples;
use crate::{clients, resp};

/// The connections that fill the cluster, and the commands in flight on each: about 2 MB in all.
const FILLER_COUNT: u32 = 6;
const FILL_PIPELINE: u32 = 64;

/// The connections of a measurement, each with one command in flight.
const CLIENT_COUNT: u32 = 50;

pub(super) struct Load<'a> {
    pub(super) nodes: &'a [ClusterNode],
    pub(super) key_count: u64,
}

pub(super) struct Speed {
    pub(super) per_second: f64,
    pub(super) p99_millis: f64,
}

impl Load<'_> {
    pub(super) fn fill(&self) -> Result<()> {
        let filler = |number: u32| {
            let (mut stream, random) = (self.connect(number)?, SeededRng::new(number.into()));
            let firsts = u64::from(number * FILL_PIPELINE)..self.key_count;
            for first in firsts.step_by((FILLER_COUNT * FILL_PIPELINE) as usize) {
                let keys = first..self.key_count.min(first + u64::from(FILL_PIPELINE));
                let commands: Vec<_> = keys.map(|key| Key(key).create(&random)).collect();
                call(&mut stream, &commands)?;
            }
            Ok(())
        };
        clients::run(FILLER_COUNT, filler).map(drop)
    }

    /// Sends `command` for keys that are all equally likely. Each `seed` chooses other keys.
    pub(super) fn measure(
        &self,
        command: fn(Key, &SeededRng) -> Words,
        seed: u64,
        time: Duration,
    ) -> Result<Speed> {
        let begun = Instant::now();
        let client = |number: u32| {
            let random = SeededRng::new(seed << 32 | u64::from(number));
            let (mut stream, mut latencies) = (self.connect(number)?, Vec::new());
            while begun.elapsed() < time {
                let words = command(Key(random.next_u64() % self.key_count), &random);
                let sent = Instant::now();
                call(&mut stream, &[words])?;
                latencies.push(sent.elapsed());
            }
            Ok(latencies)
        };
        let latencies = clients::run(CLIENT_COUNT, client)?.concat();
        Ok(Speed {
            per_second: f64::from(u32::try_from(latencies.len())?) / begun.elapsed().as_secs_f64(),
            p99_millis: Samples::in_milliseconds(latencies).percentile(99),
        })
    }

    fn connect(&self, client: u32) -> Result<BufReader<TcpStream>> {
        let node = &self.nodes[client as usize % self.nodes.len()];
        let stream = TcpStream::connect(node.resp.as_ref().context("no Redis port")?)?;
        stream.set_nodelay(true)?;
        Ok(BufReader::new(stream))
    }
}

fn call(stream: &mut BufReader<TcpStream>, commands: &[Words]) -> Result<()> {
    let mut bytes = Vec::new();
    for words in commands {
        resp::encode(words, &mut bytes);
    }
    stream.get_mut().write_all(&bytes)?;
    let mut input = Vec::new();
    for words in commands {
        let length = loop {
            if let Some(length) = resp::value_length(&input)? {
                break length;
            }
            let received = stream.fill_buf()?;
            ensure!(!received.is_empty(), "the connection is closed");
            input.extend_from_slice(received);
            stream.consume(stream.buffer().len());
        };
        let key = words[1].escape_ascii();
        ensure!(
            !resp::is_empty(&input[..length]),
            "the key {key} is missing"
        );
        input.drain(..length);
    }
    Ok(())
}

//! Latency at a fixed rate. A command counts from the time at which it was due, so a server that
//! pauses cannot hide the commands that would have waited.

use std::io::{BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::loads::RANDOM;
use super::options::Options;
use crate::statistics::Samples;
use crate::{clients, resp};

/// For all threads to connect.
const START_DELAY: Duration = Duration::from_millis(100);
/// Its multiples are spread evenly over the keys.
const KEY_STRIDE: u64 = 2_654_435_761;

/// Sends `options.requests` commands at `rate` a second. Returns the 99th percentile in milliseconds.
pub(super) fn p99(
    address: SocketAddr,
    options: &Options,
    words: &[String],
    rate: f64,
) -> Result<f64> {
    let start = Instant::now() + START_DELAY;
    let client = |first: u32| -> Result<Vec<Duration>> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        let (mut replies, mut latencies) = (BufReader::new(&stream), Vec::new());
        for number in (first..options.requests).step_by(options.clients as usize) {
            let command = encode(words, number.into(), options.keys.into());
            let due = start + Duration::from_secs_f64(f64::from(number) / rate);
            thread::sleep(due.saturating_duration_since(Instant::now()));
            (&stream).write_all(&command)?;
            resp::skip_reply(&mut replies)?;
            latencies.push(due.elapsed());
        }
        Ok(latencies)
    };
    let latencies = clients::run(options.clients, client)?.concat();
    Ok(Samples::in_milliseconds(latencies).percentile(99))
}

/// The command with this number, with keys as `redis-benchmark` writes them.
fn encode(words: &[String], number: u64, key_count: u64) -> Vec<u8> {
    let with_key = |(at, word): (u64, &String)| {
        let key = (number * words.len() as u64 + at).wrapping_mul(KEY_STRIDE) >> 8;
        word.replace(RANDOM, &format!("{:012}", key % key_count))
    };
    let words: Vec<_> = (0..).zip(words).map(with_key).collect();
    let mut command = Vec::new();
    resp::encode(&words, &mut command);
    command
}

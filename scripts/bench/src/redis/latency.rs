//! Latency at a fixed rate. A command counts from the time at which it was due, so a server that
//! pauses cannot hide the commands that would have waited.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};

use super::loads::RANDOM;
use super::options::Options;
use crate::statistics::Samples;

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
            (&stream).write_all(command.as_bytes())?;
            skip_reply(&mut replies)?;
            latencies.push(due.elapsed());
        }
        Ok(latencies)
    };
    let mut latencies = Vec::new();
    thread::scope(|scope| {
        let clients = (0..options.clients).map(|first| scope.spawn(move || client(first)));
        clients
            .collect::<Vec<_>>()
            .into_iter()
            .try_for_each(|client| {
                latencies.extend(
                    client
                        .join()
                        .map_err(|_| anyhow!("a client has panicked"))??,
                );
                anyhow::Ok(())
            })
    })?;
    Ok(Samples::in_milliseconds(latencies).percentile(99))
}

/// The command with this number, with keys as `redis-benchmark` writes them.
fn encode(words: &[String], number: u64, key_count: u64) -> String {
    let mut parts = vec![format!("*{}\r\n", words.len())];
    for (at, word) in (0..).zip(words) {
        let key = (number * words.len() as u64 + at).wrapping_mul(KEY_STRIDE) >> 8;
        let word = word.replace(RANDOM, &format!("{:012}", key % key_count));
        parts.push(format!("${}\r\n{word}\r\n", word.len()));
    }
    parts.concat()
}

/// Reads one reply of RESP2, which must not be an error.
fn skip_reply(input: &mut impl BufRead) -> Result<()> {
    let mut line = String::new();
    input.read_line(&mut line)?;
    match line
        .trim_end()
        .split_at_checked(1)
        .context("the connection is closed")?
    {
        ("+" | ":", _) | ("$" | "*", "-1") => {}
        ("$", length) => {
            let mut text = input.take(length.parse::<u64>()? + 2);
            std::io::copy(&mut text, &mut std::io::sink())?;
        }
        ("*", count) => (0..count.parse::<u64>()?).try_for_each(|_| skip_reply(input))?,
        _ => bail!("the server answers {line:?}"),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_reply_is_read_and_an_error_ends_the_run() {
        let mut input = &b"*3\r\n$4\r\na\r\nb\r\n*1\r\n:7\r\n$-1\r\n-ERR no\r\n"[..];
        skip_reply(&mut input).unwrap();
        assert_eq!(input, b"-ERR no\r\n");
        assert!(skip_reply(&mut input).is_err());
        assert!(skip_reply(&mut input).is_err(), "the end of the input");
    }
}

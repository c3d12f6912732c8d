//! The loads, and the programs that generate them. Each prints its rate as a line of CSV.

use std::process::Command;

use super::options::Options;

/// The loads of `redis-benchmark`, in the order in which they run.
pub(super) const COMMANDS: [&str; 10] = [
    "set", "get", "incr", "mset", "hset", "lpush", "lpop", "sadd", "zadd", "eval",
];

/// The job queue. It needs Node, so it runs only on request.
pub(super) const BULLMQ: &str = "bullmq";

/// Pairs of a load and the load that writes what it reads.
pub(super) const PREREQUISITES: [(&str, &str); 2] = [("get", "set"), ("lpop", "lpush")];

/// A rate limiter that writes on every call. The arguments are capacity and tokens per second.
const TOKEN_BUCKET: &str = "\
    local time = redis.call('TIME') \
    local now = time[1] + time[2] / 1e6 \
    local old = redis.call('HMGET', KEYS[1], 'tokens', 'at') \
    local tokens = math.min(ARGV[1], (old[1] or ARGV[1]) + (now - (old[2] or now)) * ARGV[2]) \
    local taken = tokens >= 1 and 1 or 0 \
    redis.call('HSET', KEYS[1], 'tokens', tokens - taken, 'at', now) \
    redis.call('EXPIRE', KEYS[1], 60) \
    return taken";

/// The program for a load, and how many commands or jobs it sends.
pub(super) fn generator(options: &Options, name: &str, pipeline: u32, port: u16) -> (Command, u32) {
    let port = u32::from(port);
    if name == BULLMQ {
        let in_flight = options.clients.saturating_mul(pipeline);
        let numbers = [port, options.requests, in_flight, options.value_bytes];
        let mut command = Command::new("node");
        command.arg("scripts/bench/bullmq_rate.js");
        command.args(numbers.map(|number| number.to_string()));
        return (command, options.requests);
    }
    let requests = options.requests.saturating_mul(pipeline);
    let mut command = Command::new("redis-benchmark");
    command.arg("--csv");
    for (flag, number) in [
        ("-p", port),
        ("-c", options.clients),
        ("-n", requests),
        ("-P", pipeline),
        ("-d", options.value_bytes),
        ("-r", options.keys),
    ] {
        command.arg(flag).arg(number.to_string());
    }
    if name == "eval" {
        command.args(["eval", TOKEN_BUCKET, "1", "bucket", "1000", "1000"]);
    } else {
        command.args(["-t", name]);
    }
    (command, requests)
}

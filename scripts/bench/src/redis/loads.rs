//! The loads, and the programs that generate them. Each prints its rate as a line of CSV.

use std::process::Command;

use super::options::Options;

/// `redis-benchmark` replaces it by a random number of 12 digits, below the number of keys.
pub(super) const RANDOM: &str = "__rand_int__";

/// A command that is sent many times.
pub(super) struct Load {
    pub(super) name: &'static str,
    /// In its words, `#` is a random number and `VALUE` a value.
    line: &'static str,
    /// A command that is sent once for each of so many numbers before the first round.
    filling: Option<(&'static str, Count)>,
}

#[derive(Clone, Copy)]
enum Count {
    Keys,
    Exactly(u32),
}

const fn load(name: &'static str, line: &'static str) -> Load {
    let filling = None;
    Load {
        name,
        line,
        filling,
    }
}

const fn read(name: &'static str, line: &'static str, filling: &'static str, count: Count) -> Load {
    let filling = Some((filling, count));
    Load {
        name,
        line,
        filling,
    }
}

const HUNDRED: Count = Count::Exactly(100);

/// In the order in which they run. Those that `redis-benchmark` has itself are the same here.
pub(super) const LOADS: [Load; 19] = [
    load("set", "SET key:# VALUE"),
    load("get", "GET key:#"),
    load("incr", "INCR counter:#"),
    load("mset", "MSET PAIRS"),
    load("hset", "HSET myhash element:# VALUE"),
    load("lpush", "LPUSH mylist VALUE"),
    load("lpop", "LPOP mylist"),
    load("sadd", "SADD myset element:#"),
    load("zadd", "ZADD myzset # element:#"),
    load("xadd", "XADD mystream * field VALUE"),
    load("eval", "EVAL TOKEN_BUCKET 1 bucket 1000 1000"),
    read(
        "hincrby",
        "HINCRBY counts 000000000050 1",
        "HSET counts # 0",
        HUNDRED,
    ),
    read("hget", "HGET fields #", "HSET fields # VALUE", Count::Keys),
    read("hgetall", "HGETALL record", "HSET record # VALUE", HUNDRED),
    read(
        "smembers",
        "SMEMBERS tags",
        "SADD tags tag:#",
        Count::Exactly(200),
    ),
    read("lrange", "LRANGE feed 0 99", "RPUSH feed VALUE", HUNDRED),
    read(
        "xrange",
        "XRANGE events - +",
        "XADD events * field VALUE",
        HUNDRED,
    ),
    read("zrange", "ZRANGE top 500 509", "ZADD top # #", Count::Keys),
    read("zrank", "ZRANK board #", "ZADD board # #", Count::Keys),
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

/// Calls a command with each number from `ARGV[1]` to `ARGV[2]` in the place of `#`.
const FILL: &str = "\
    for number = tonumber(ARGV[1]), tonumber(ARGV[2]) do \
        local words = {} \
        for at = 3, #ARGV do words[at - 2] = ARGV[at]:gsub('#', string.format('%012d', number)) end \
        redis.call(unpack(words)) \
    end";
/// The elements of one call, which stays far below the work that a script may do.
const FILL_COUNT: u32 = 10_000;

impl Load {
    pub(super) fn named(name: &str) -> Option<&'static Self> {
        LOADS.iter().find(|load| load.name == name)
    }

    /// The command, with [`RANDOM`] for its random numbers.
    pub(super) fn words(&self, options: &Options) -> Vec<String> {
        let line = self.line.replace("PAIRS", &["key:# VALUE"; 10].join(" "));
        words_of(&line.replace('#', RANDOM), options)
    }

    /// The calls of `redis-cli` that write what it reads.
    pub(super) fn fillers(&self, options: &Options, port: u16) -> Vec<Command> {
        let (line, count) = match self.filling {
            None => return Vec::new(),
            Some((line, Count::Keys)) => (line, options.keys),
            Some((line, Count::Exactly(count))) => (line, count),
        };
        let filler = |first: u32| {
            let last = count.min(first.saturating_add(FILL_COUNT)) - 1;
            let mut command = Command::new("redis-cli");
            command.args(["-e", "-p", &port.to_string(), "EVAL", FILL, "0"]);
            command.args([first, last].map(|number| number.to_string()));
            command.args(words_of(line, options));
            command
        };
        (0..count)
            .step_by(FILL_COUNT as usize)
            .map(filler)
            .collect()
    }
}

fn words_of(line: &str, options: &Options) -> Vec<String> {
    let word = |word| match word {
        "VALUE" => "x".repeat(options.value_bytes as usize),
        "TOKEN_BUCKET" => TOKEN_BUCKET.to_owned(),
        word => word.to_owned(),
    };
    line.split(' ').map(word).collect()
}

/// The program for a load, and how many commands or jobs it sends.
pub(super) fn generator(options: &Options, name: &str, pipeline: u32, port: u16) -> (Command, u32) {
    let port = u32::from(port);
    let Some(load) = Load::named(name) else {
        let in_flight = options.clients.saturating_mul(pipeline);
        let numbers = [port, options.requests, in_flight, options.value_bytes];
        let mut command = Command::new("node");
        command.arg("scripts/bench/bullmq_rate.js");
        command.args(numbers.map(|number| number.to_string()));
        return (command, options.requests);
    };
    let requests = options.requests.saturating_mul(pipeline);
    let mut command = Command::new("redis-benchmark");
    command.arg("--csv");
    for (flag, number) in [
        ("-p", port),
        ("-c", options.clients),
        ("-n", requests),
        ("-P", pipeline),
        ("-r", options.keys),
    ] {
        command.arg(flag).arg(number.to_string());
    }
    command.args(load.words(options));
    (command, requests)
}

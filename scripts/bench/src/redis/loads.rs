//! What the rows send. In a line, `#` is a number below the number of keys, and `VALUE` a value.

use anyhow::{Context as _, Result};

/// What a row measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Work {
    Commands(&'static Load),
    /// Jobs of the queue library. It needs Node.js.
    Bullmq,
}

/// One or two commands that are sent many times.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Load {
    name: &'static str,
    pub(super) read: Option<&'static str>,
    /// Beside a read, it is one command in [`MIX_COMMANDS_PER_WRITE`].
    pub(super) write: Option<&'static str>,
    pub(super) filling: Option<Filling>,
}

/// A command that creates the data of a load. It is sent once with each number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Filling {
    /// For each key, before the first round.
    Keys(&'static str),
    /// So many times, before the first round.
    Exactly(&'static str, u32),
    /// For each key, before each measurement. That ends when it has removed as many elements.
    Consumed(&'static str),
}

pub(super) const MIX_COMMANDS_PER_WRITE: u64 = 10;

const BULLMQ: &str = "bullmq";
const SET: &str = "SET key:# VALUE";
const GET: &str = "GET key:#";

static LOADS: [Load; 21] = [
    write("set", SET),
    read("get", GET, Filling::Keys(SET)),
    Load {
        write: Some(SET),
        ..read("mix", GET, Filling::Keys(SET))
    },
    write("incr", "INCR counter:#"),
    write("mset", "MSET PAIRS"),
    write("hset", "HSET myhash element:# VALUE"),
    Load {
        filling: Some(Filling::Exactly("HSET counts # 0", 100)),
        ..write("hincrby", "HINCRBY counts 000000000050 1")
    },
    write("lpush", "LPUSH mylist VALUE"),
    write("rpush", "RPUSH queue VALUE"),
    Load {
        filling: Some(Filling::Consumed("LPUSH stack VALUE")),
        ..write("lpop", "LPOP stack")
    },
    write("sadd", "SADD myset element:#"),
    write("zadd", "ZADD myzset # element:#"),
    write("xadd", "XADD mystream * field VALUE"),
    write("eval", "EVAL TOKEN_BUCKET 1 bucket 1000 1000"),
    read(
        "hget",
        "HGET fields #",
        Filling::Keys("HSET fields # VALUE"),
    ),
    read(
        "hgetall",
        "HGETALL record",
        Filling::Exactly("HSET record # VALUE", 100),
    ),
    read(
        "smembers",
        "SMEMBERS tags",
        Filling::Exactly("SADD tags tag:#", 200),
    ),
    read(
        "lrange",
        "LRANGE feed 0 99",
        Filling::Exactly("RPUSH feed VALUE", 100),
    ),
    read(
        "xrange",
        "XRANGE events - +",
        Filling::Exactly("XADD events * field VALUE", 100),
    ),
    read(
        "zrange",
        "ZRANGE top 500 509",
        Filling::Keys("ZADD top # #"),
    ),
    read("zrank", "ZRANK board #", Filling::Keys("ZADD board # #")),
];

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

impl Work {
    pub(super) fn names() -> impl Iterator<Item = &'static str> {
        command_names().chain([BULLMQ])
    }

    pub(super) fn named(name: &str) -> Result<Self> {
        if name == BULLMQ {
            return Ok(Self::Bullmq);
        }
        let load = LOADS.iter().find(|load| load.name == name);
        load.map(Self::Commands).context("no such load")
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Commands(load) => load.name,
            Self::Bullmq => BULLMQ,
        }
    }

    pub(super) fn writes(self) -> bool {
        !matches!(self, Self::Commands(Load { write: None, .. }))
    }

    pub(super) fn filling(self) -> Option<Filling> {
        match self {
            Self::Commands(load) => load.filling,
            Self::Bullmq => None,
        }
    }
}

/// The names of all loads that need no other program.
pub(super) fn command_names() -> impl Iterator<Item = &'static str> {
    LOADS.iter().map(|load| load.name)
}

/// The first word of each command that only reads.
pub(super) fn read_commands() -> impl Iterator<Item = &'static str> {
    LOADS.iter().filter_map(|load| load.read?.split(' ').next())
}

/// The words of a line. `#` and `VALUE` stay.
pub(super) fn words(line: &str) -> Vec<&str> {
    let expand = |word| match word {
        "PAIRS" => ["key:#", "VALUE"].repeat(10),
        "TOKEN_BUCKET" => vec![TOKEN_BUCKET],
        word => vec![word],
    };
    line.split(' ').flat_map(expand).collect()
}

/// A load that needs no data.
pub(super) const fn write(name: &'static str, line: &'static str) -> Load {
    Load {
        name,
        read: None,
        write: Some(line),
        filling: None,
    }
}

const fn read(name: &'static str, line: &'static str, filling: Filling) -> Load {
    Load {
        name,
        read: Some(line),
        write: None,
        filling: Some(filling),
    }
}

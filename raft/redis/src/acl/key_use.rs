//! The access that each Redis command needs to its keys.
//!
//! A command that may write needs read and write on all its keys, unless it is listed here. So a
//! command that is added to the table and forgotten here asks for too much, never for too little.

use std::sync::LazyLock;

use bytes::Bytes;

use super::KeyAccess::{self, Read, ReadWrite, Write};
use crate::arguments::is;
use crate::table::{self, Flag, Spec};

/// The commands that change their keys without returning or comparing a value.
const ONLY_WRITE: &str = "append del expire expireat geoadd hdel hexpire hexpireat hmset hpersist \
    hpexpire hpexpireat hset hsetex hsetnx lpush lpushx lset ltrim mset msetnx persist pexpire \
    pexpireat pfadd psetex restore rpush rpushx sadd set setex setnx setrange srem unlink xack xadd \
    xdel xgroup|create xgroup|createconsumer xgroup|delconsumer xgroup|destroy xgroup|setid xsetid \
    xtrim zadd zrem zremrangebylex zremrangebyrank zremrangebyscore msetex xackdel xdelex xnack";

/// What a command does with keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyUse {
    /// Its keys are channels.
    Nothing,
    /// The access to its first key, and to the others.
    Named(KeyAccess, KeyAccess),
    /// The access to every key in the store.
    All(KeyAccess),
}

impl KeyUse {
    pub(super) fn of(spec: &Spec, arguments: &[Bytes]) -> Self {
        static USES: LazyLock<Vec<KeyUse>> =
            LazyLock::new(|| table::all().iter().map(KeyUse::without_options).collect());
        let usual = USES[spec.index];
        let options = |first: usize| arguments.iter().skip(first);
        let compares = |word: &Bytes| {
            ["get", "ifeq", "ifne", "ifdeq", "ifdne"]
                .iter()
                .any(|option| is(word, option))
        };
        match spec.name {
            "set" if options(3).any(compares) => Self::Named(ReadWrite, ReadWrite),
            "zadd" if options(2).any(|word| is(word, "incr")) => Self::Named(ReadWrite, ReadWrite),
            _ => usual,
        }
    }

    fn without_options(spec: &Spec) -> Self {
        match spec.name {
            // Scripts and functions are shared, and run with the rights of the user who calls them.
            "flushall" | "flushdb" | "function|delete" | "function|flush" | "function|load"
            | "function|restore" | "script|flush" => Self::All(Write),
            "swapdb" => Self::All(ReadWrite),
            "monitor" | "cluster|countkeysinslot" | "cluster|getkeysinslot" => Self::All(Read),
            "watch" => Self::Named(Read, Read),
            "copy" | "sort" | "georadius" | "georadiusbymember" => Self::Named(Read, Write),
            "rename" | "renamenx" | "lmove" | "blmove" | "rpoplpush" | "brpoplpush" | "smove" => {
                Self::Named(ReadWrite, Write)
            }
            "pfmerge" => Self::Named(ReadWrite, Read),
            name if name == "bitop" || (name.ends_with("store") && name != "restore") => {
                Self::Named(Write, Read)
            }
            name if ONLY_WRITE.split(' ').any(|listed| listed == name) => Self::Named(Write, Write),
            _ if spec.has(Flag::PubSub) => Self::Nothing,
            _ if spec.has(Flag::ReadOnly) => Self::Named(Read, Read),
            _ => Self::Named(ReadWrite, ReadWrite),
        }
    }
}

/// Whether it is a SORT whose BY or GET reads keys that are not among its arguments.
pub(super) fn reads_by_pattern(spec: &Spec, arguments: &[Bytes]) -> bool {
    matches!(spec.name, "sort" | "sort_ro")
        && arguments
            .get(2..)
            .unwrap_or_default()
            .windows(2)
            .any(|pair| (is(&pair[0], "by") || is(&pair[0], "get")) && pair[1].contains(&b'*'))
}

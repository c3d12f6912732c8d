//! The command table, used for lookup, arity checks and COMMAND replies.

use std::sync::LazyLock;

use crate::ports::client_port::KEYS_MANY;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Append,
    Auth,
    Client,
    Command,
    Config,
    DbSize,
    Decr,
    DecrBy,
    Del,
    Echo,
    Exists,
    Expire,
    ExpireAt,
    FlushAll,
    FlushDb,
    Get,
    Hello,
    Incr,
    IncrBy,
    Info,
    MGet,
    MSet,
    PExpire,
    PExpireAt,
    PSetEx,
    PTtl,
    Persist,
    Ping,
    Quit,
    Reset,
    Scan,
    Select,
    Set,
    SetEx,
    SetNx,
    StrLen,
    Ttl,
    Type,
}

/// The positions of the keys among the arguments, as COMMAND reports them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Keys {
    pub(super) first: i64,
    /// Counted from the end when negative.
    pub(super) last: i64,
    pub(super) step: i64,
}

const NO_KEYS: Keys = Keys {
    first: 0,
    last: 0,
    step: 0,
};
const ONE_KEY: Keys = Keys {
    first: 1,
    last: 1,
    step: 1,
};
const ALL_KEYS: Keys = Keys {
    first: 1,
    last: -1,
    step: 1,
};
const PAIRS: Keys = Keys {
    first: 1,
    last: -1,
    step: 2,
};

/// The specification of a command.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Spec {
    pub(super) kind: Kind,
    /// In lower case.
    pub(super) name: &'static str,
    /// The argument count, including the name. A negative value is a minimum.
    pub(super) arity: i64,
    pub(super) flags: &'static [&'static str],
    pub(super) keys: Keys,
    pub(super) group: &'static str,
    pub(super) since: &'static str,
    pub(super) summary: &'static str,
}

impl Spec {
    /// Whether the call is a bulk delete. `arguments` includes the name.
    pub(super) fn deletes_much(&self, arguments: usize) -> bool {
        match self.kind {
            Kind::FlushDb | Kind::FlushAll => true,
            Kind::Del => arguments > KEYS_MANY,
            _ => false,
        }
    }

    /// Checks the arity. `arguments` includes the name.
    pub(super) fn takes(&self, arguments: usize) -> bool {
        let least = usize::try_from(self.arity.unsigned_abs()).expect("arities are small");
        if self.arity < 0 {
            arguments >= least
        } else {
            arguments == least
        }
    }
}

macro_rules! commands {
    ($(
        $kind:ident $name:literal $arity:literal [$($flag:literal)*] $keys:ident
        $group:literal $since:literal $summary:literal;
    )*) => {
        /// All commands, sorted by name.
        pub(super) const COMMANDS: &[Spec] = &[$(Spec {
            kind: Kind::$kind,
            name: $name,
            arity: $arity,
            flags: &[$($flag),*],
            keys: $keys,
            group: $group,
            since: $since,
            summary: $summary,
        }),*];

        /// Their names, in the same order.
        pub(crate) const COMMAND_NAMES: &[&str] = &[$($name),*];
    };
}

commands! {
    Append "append" 3 ["write" "denyoom" "fast"] ONE_KEY "string" "2.0.0"
        "Appends to the value of a key, which is made if it is absent.";
    Auth "auth" -2 ["noscript" "loading" "fast" "no_auth"] NO_KEYS "connection" "1.0.0"
        "Logs in.";
    Client "client" -2 ["noscript" "loading"] NO_KEYS "connection" "2.4.0"
        "What concerns this connection.";
    Command "command" -1 ["loading"] NO_KEYS "server" "2.8.13"
        "Tells about commands.";
    Config "config" -2 ["admin" "noscript" "loading"] NO_KEYS "server" "2.0.0"
        "Reads the configuration, or sets the sync mode.";
    DbSize "dbsize" 1 ["readonly" "fast"] NO_KEYS "server" "1.0.0"
        "Returns the number of keys of the database.";
    Decr "decr" 2 ["write" "denyoom" "fast"] ONE_KEY "string" "1.0.0"
        "Takes one from the integer of a key; an absent key counts as 0.";
    DecrBy "decrby" 3 ["write" "denyoom" "fast"] ONE_KEY "string" "1.0.0"
        "Takes a number from the integer of a key; an absent key counts as 0.";
    Del "del" -2 ["write"] ALL_KEYS "generic" "1.0.0"
        "Deletes keys, all at once.";
    Echo "echo" 2 ["loading" "fast"] NO_KEYS "connection" "1.0.0"
        "Returns what it is given.";
    Exists "exists" -2 ["readonly" "fast"] ALL_KEYS "generic" "1.0.0"
        "Counts the keys that exist.";
    Expire "expire" -3 ["write" "fast"] ONE_KEY "generic" "1.0.0"
        "Deletes a key after so many seconds.";
    ExpireAt "expireat" -3 ["write" "fast"] ONE_KEY "generic" "1.2.0"
        "Deletes a key at a Unix time in seconds.";
    FlushAll "flushall" -1 ["write"] NO_KEYS "server" "1.0.0"
        "Deletes the keys of all databases.";
    FlushDb "flushdb" -1 ["write"] NO_KEYS "server" "1.0.0"
        "Deletes the keys of the database.";
    Get "get" 2 ["readonly" "fast"] ONE_KEY "string" "1.0.0"
        "Returns the value of a key.";
    Hello "hello" -1 ["noscript" "loading" "fast" "no_auth"] NO_KEYS "connection" "6.0.0"
        "Agrees on the version of the protocol.";
    Incr "incr" 2 ["write" "denyoom" "fast"] ONE_KEY "string" "1.0.0"
        "Adds one to the integer of a key; an absent key counts as 0.";
    IncrBy "incrby" 3 ["write" "denyoom" "fast"] ONE_KEY "string" "1.0.0"
        "Adds a number to the integer of a key; an absent key counts as 0.";
    Info "info" -1 ["loading"] NO_KEYS "server" "1.0.0"
        "Tells about this node.";
    MGet "mget" -2 ["readonly" "fast"] ALL_KEYS "string" "1.0.0"
        "Returns the values of keys, all as of one time.";
    MSet "mset" -3 ["write" "denyoom"] PAIRS "string" "1.0.1"
        "Sets keys, all at once.";
    Persist "persist" 2 ["write" "fast"] ONE_KEY "generic" "2.2.0"
        "Takes the deadline of a key away.";
    PExpire "pexpire" -3 ["write" "fast"] ONE_KEY "generic" "2.6.0"
        "Deletes a key after so many milliseconds.";
    PExpireAt "pexpireat" -3 ["write" "fast"] ONE_KEY "generic" "2.6.0"
        "Deletes a key at a Unix time in milliseconds.";
    Ping "ping" -1 ["loading" "fast"] NO_KEYS "connection" "1.0.0"
        "Shows that the connection works.";
    PSetEx "psetex" 4 ["write" "denyoom"] ONE_KEY "string" "2.6.0"
        "Sets the value of a key for so many milliseconds.";
    PTtl "pttl" 2 ["readonly" "fast"] ONE_KEY "generic" "2.6.0"
        "Returns the milliseconds until a key is deleted.";
    Quit "quit" -1 ["noscript" "loading" "fast" "no_auth"] NO_KEYS "connection" "1.0.0"
        "Closes the connection.";
    Reset "reset" 1 ["noscript" "loading" "fast" "no_auth"] NO_KEYS "connection" "6.2.0"
        "Makes the connection as it was when it was new.";
    Scan "scan" -2 ["readonly"] NO_KEYS "generic" "2.8.0"
        "Returns the keys of the database page by page.";
    Select "select" 2 ["loading" "fast"] NO_KEYS "connection" "1.0.0"
        "Chooses the database.";
    Set "set" -3 ["write" "denyoom"] ONE_KEY "string" "1.0.0"
        "Sets the value of a key.";
    SetEx "setex" 4 ["write" "denyoom"] ONE_KEY "string" "2.0.0"
        "Sets the value of a key for so many seconds.";
    SetNx "setnx" 3 ["write" "denyoom" "fast"] ONE_KEY "string" "1.0.0"
        "Sets the value of a key that does not exist.";
    StrLen "strlen" 2 ["readonly" "fast"] ONE_KEY "string" "2.2.0"
        "Returns the length of the value of a key.";
    Ttl "ttl" 2 ["readonly" "fast"] ONE_KEY "generic" "1.0.0"
        "Returns the seconds until a key is deleted.";
    Type "type" 2 ["readonly" "fast"] ONE_KEY "generic" "1.0.0"
        "Tells what a key holds.";
    Del "unlink" -2 ["write" "fast"] ALL_KEYS "generic" "4.0.0"
        "Deletes keys, all at once.";
}

/// Longer than the name of any command.
const NAME_BYTES_MAX: usize = 16;

/// The names as numbers of the same order, which are compared without a call.
static PACKED_NAMES: LazyLock<Vec<u128>> = LazyLock::new(|| {
    COMMAND_NAMES
        .iter()
        .map(|name| packed(name.as_bytes()).expect("names are short"))
        .collect()
});

/// Finds a command and its index by name, ignoring case.
pub(super) fn find(name: &[u8]) -> Option<(usize, &'static Spec)> {
    let place = PACKED_NAMES.binary_search(&packed(name)?).ok()?;
    let spec = &COMMANDS[place];
    (spec.name.len() == name.len()).then_some((place, spec))
}

/// The name in lower case, padded with zeros.
fn packed(name: &[u8]) -> Option<u128> {
    let mut lower = [0; NAME_BYTES_MAX];
    for (lower, byte) in lower.get_mut(..name.len())?.iter_mut().zip(name) {
        *lower = byte.to_ascii_lowercase();
    }
    Some(u128::from_be_bytes(lower))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_found_by_its_name_in_any_case() {
        for (place, spec) in COMMANDS.iter().enumerate() {
            let upper = spec.name.to_ascii_uppercase();
            for name in [spec.name, &upper] {
                assert_eq!(find(name.as_bytes()), Some((place, spec)), "{name}");
            }
            assert!(spec.name.len() < NAME_BYTES_MAX);
        }
        assert_eq!(find(b"nothing"), None);
        assert_eq!(find(b"get\0"), None);
        assert_eq!(find(&[b'a'; 100]), None);
    }

    #[test]
    fn arity_is_exact_or_a_minimum() {
        let takes = |name: &[u8], count| find(name).unwrap().1.takes(count);
        assert_eq!(
            [1, 2, 3].map(|count| takes(b"get", count)),
            [false, true, false]
        );
        assert_eq!(
            [2, 3, 9].map(|count| takes(b"set", count)),
            [false, true, true]
        );
    }
}

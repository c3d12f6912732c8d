//! Keeps keys and hash fields from expiring while commands are replayed.
//!
//! The replay runs behind the source. A key that expired in Kelp would miss a later PERSIST or
//! EXPIRE, and an INCR would create it again without a TTL. So all expiry times are stored a week
//! late, and are corrected at the end. Until then the source's own DEL removes expired keys.

use bytes::Bytes;
use kelp_redis::arguments::keyword;
use kelp_redis::{DATABASE_COUNT, Reply};

use super::Result;
use super::importer::Importer;
use super::readback::{KEYS_PER_ROUND, field_expiries};
use super::server::{Command, command, number, string, unsigned};

/// Longer than a replay can be behind its source.
const DELAY_MILLIS: u64 = 7 * 24 * 60 * 60 * 1_000;
/// Times from about the year 4,200 on are not delayed, because the result could be out of range.
const DELAYED_MAX: u64 = (1 << 46) - 1;

/// Present while expiry times are delayed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hold {
    /// Earlier times have passed, and are stored as this one.
    since: u64,
    has_keys: bool,
    has_fields: bool,
}

impl Hold {
    fn delayed(self, time: u64) -> u64 {
        time.max(self.since)
            .saturating_add(DELAY_MILLIS)
            .min(DELAYED_MAX)
            .max(time)
    }

    /// The true time of a stored one.
    pub(super) fn original(self, stored: u64) -> u64 {
        if (self.since + DELAY_MILLIS..DELAYED_MAX).contains(&stored) {
            stored - DELAY_MILLIS
        } else {
            stored
        }
    }
}

impl Importer<'_> {
    /// Delays all expiry times from now on, and those that were already written.
    pub(super) fn hold_expiry(&mut self) -> Result<()> {
        if self.hold.is_some() {
            return Ok(());
        }
        let has_keys = self.key_count > 0;
        let hold = Hold {
            since: (self.unix_millis)(),
            has_keys,
            has_fields: has_keys,
        };
        self.hold = Some(hold);
        self.move_expiry(hold, Hold::delayed)
    }

    /// Executes all queued commands and corrects the delayed times. It must not be repeated after
    /// a failure, because a corrected time looks like a delayed one.
    pub(super) fn release_expiry(&mut self) -> Result<()> {
        self.flush()?;
        match self.hold.take() {
            Some(hold) if hold.has_keys || hold.has_fields => {
                self.begin("setting the final TTLs", None);
                self.move_expiry(hold, Hold::original)
            }
            _ => Ok(()),
        }
    }

    /// The argument that stores an expiry time of the source.
    pub(super) fn stored_expiry(&mut self, time: u64, is_field: bool) -> Bytes {
        let stored = self.hold.as_mut().map_or(time, |hold| {
            hold.has_fields |= is_field;
            hold.has_keys |= !is_field;
            hold.delayed(time)
        });
        stored.to_string().into()
    }

    /// Rewrites a command's TTL as a stored expiry time. Its arity was checked.
    pub(super) fn delay_command(&mut self, name: &str, command: &mut Command) {
        let is_field = name.starts_with('h');
        let absolute = if is_field { "HPEXPIREAT" } else { "PEXPIREAT" };
        let (word_at, word, time_at, unit) = match name.strip_prefix('h').unwrap_or(name) {
            "expire" => (0, absolute, 2, b"ex".to_vec()),
            "pexpire" => (0, absolute, 2, b"px".to_vec()),
            "expireat" => (0, absolute, 2, b"exat".to_vec()),
            "pexpireat" => (0, absolute, 2, b"pxat".to_vec()),
            _ => {
                let start = match name {
                    "setex" | "psetex" => {
                        let unit = if name == "setex" { "EX" } else { "PX" };
                        let [key, ttl, value] = [1, 2, 3].map(|at| command[at].clone());
                        *command = command!["SET", key, value, unit, ttl];
                        3
                    }
                    "set" => 3,
                    "getex" | "hgetex" | "hsetex" => 2,
                    _ => return,
                };
                let Some(at) = ttl_option(command, start) else {
                    return;
                };
                (at, "PXAT", at + 1, keyword(&command[at]))
            }
        };
        if let Some(time) = command.get(time_at).and_then(|time| number::<i64>(time)) {
            let millis = time.saturating_mul(if unit.starts_with(b"ex") { 1_000 } else { 1 });
            let base = if unit.ends_with(b"at") {
                0
            } else {
                (self.unix_millis)()
            };
            command[word_at] = word.into();
            command[time_at] = self.stored_expiry(base.saturating_add_signed(millis), is_field);
        }
    }

    fn move_expiry(&mut self, hold: Hold, moved: fn(Hold, u64) -> u64) -> Result<()> {
        for database in 0..DATABASE_COUNT {
            for keys in self.keys(database).chunks(KEYS_PER_ROUND) {
                if hold.has_fields {
                    self.move_field_expiry(database, keys, |time| moved(hold, time))?;
                }
                let times = self.cluster.run(database, &for_each("PEXPIRETIME", keys))?;
                for (key, reply) in keys.iter().zip(times) {
                    if let Some(time) = unsigned(&reply) {
                        let time = moved(hold, time).to_string();
                        self.write(database, command!["PEXPIREAT", key.clone(), time])?;
                    }
                }
            }
        }
        self.flush()
    }

    fn move_field_expiry(
        &mut self,
        database: u8,
        keys: &[Bytes],
        moved: impl Fn(u64) -> u64,
    ) -> Result<()> {
        let kinds = self.cluster.run(database, &for_each("TYPE", keys))?;
        let is_hash = |kind: &Reply| string(kind).is_some_and(|kind| kind == "hash");
        let hashes = keys.iter().zip(kinds).filter(|(_, kind)| is_hash(kind));
        let hashes: Vec<_> = hashes.map(|(key, _)| key.clone()).collect();
        let expiries = field_expiries(self.cluster, database, &hashes)?;
        for (key, fields) in hashes.iter().zip(expiries) {
            for (field, time) in fields {
                let time = moved(time).to_string();
                self.write(database, expire_field(key, time.into(), field))?;
            }
        }
        Ok(())
    }
}

/// The command that sets the expiry time of one field.
pub(super) fn expire_field(key: &Bytes, time: Bytes, field: Bytes) -> Command {
    command!["HPEXPIREAT", key.clone(), time, "FIELDS", "1", field]
}

/// One command of this name for each key.
fn for_each(name: &'static str, keys: &[Bytes]) -> Vec<Command> {
    keys.iter().map(|key| command![name, key.clone()]).collect()
}

/// The position of EX, PX, EXAT or PXAT among the options from `at` on.
fn ttl_option(command: &[Bytes], mut at: usize) -> Option<usize> {
    loop {
        at += match &keyword(command.get(at)?)[..] {
            b"ex" | b"px" | b"exat" | b"pxat" => return Some(at),
            b"fields" => return None,
            b"ifeq" | b"ifne" | b"ifdeq" | b"ifdne" => 2,
            _ => 1,
        };
    }
}

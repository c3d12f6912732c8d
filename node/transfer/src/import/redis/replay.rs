//! Applies the commands of an append-only file or a replication stream.

use bytes::Bytes;
use kelp_command::Failure;
use kelp_redis::DATABASE_COUNT;
use kelp_redis::arguments::{is, keyword, shown};
use kelp_redis::rdb::{NO_ARRAYS, NO_MEMBER_TTLS, NO_PATH_HASHES};
use kelp_redis::table::{self, Flag};

use super::Result;
use super::importer::{Importer, NO_PROTECTION};
use super::server::{BATCH_BYTES, Command, command, number, weight};
use super::sizes::{command_excess, string_pieces};
use super::value::Destination;
use crate::record::collection::message_command;

/// A transaction is held in memory until its EXEC. Redis limits a client's input to this size.
const TRANSACTION_BYTES_MAX: usize = 1 << 30;

/// The state that the commands of one stream share.
#[derive(Default)]
pub(super) struct Replay {
    pub(super) database: u64,
    /// The commands after a MULTI, and their weight.
    transaction: Option<(Vec<Command>, usize)>,
    has_run_script: bool,
}

impl Replay {
    /// Takes the next command, which is not empty.
    pub(super) fn push(&mut self, importer: &mut Importer<'_>, command: Command) -> Result<()> {
        if is(&command[0], "multi") {
            self.transaction.get_or_insert_default();
        } else if is(&command[0], "discard") {
            self.transaction = None;
        } else if is(&command[0], "exec") {
            for command in self.transaction.take().unwrap_or_default().0 {
                self.apply(importer, command)?;
            }
        } else if let Some((commands, bytes)) = &mut self.transaction {
            *bytes += weight(&command);
            commands.push(command);
            if *bytes > TRANSACTION_BYTES_MAX {
                return Err(Failure::usage(format!(
                    "a transaction has more than {TRANSACTION_BYTES_MAX} bytes"
                )));
            }
        } else {
            self.apply(importer, command)?;
        }
        Ok(())
    }

    fn apply(&mut self, importer: &mut Importer<'_>, command: Command) -> Result<()> {
        let name = keyword(&command[0]);
        match (&name[..], &command[1..]) {
            (b"ping" | b"replconf" | b"publish" | b"spublish", _) => return Ok(()),
            (b"select", [database]) => {
                return database_number(database).map(|number| self.database = number);
            }
            (b"eval" | b"evalsha", _) if !std::mem::replace(&mut self.has_run_script, true) => {
                importer.report("the source replicates scripts instead of their effects, so TTLs that they set may be wrong: import an RDB file".into());
            }
            _ => {}
        }
        importer.command_count += 1;
        match (&name[..], &command[1..]) {
            (b"flushall", _) => {
                (0..DATABASE_COUNT).try_for_each(|database| importer.clear(database))
            }
            (b"swapdb", [one, other]) => {
                importer.swap([database_number(one)?, database_number(other)?])
            }
            (b"function", [action, source]) if is(action, "load") => {
                importer.write(0, command!["FUNCTION", "LOAD", "REPLACE", source.clone()])
            }
            // A set with a TTL is skipped already, and a compressed bitmap is a string in Kelp.
            (b"spersist" | b"bitconvert", _) => Ok(()),
            (b"function" | b"script", _) => importer.write(0, command),
            (b"move", [key, to]) => {
                importer.transfer(self.database, key, database_number(to)?, key, true)
            }
            (b"rename" | b"renamenx", [key, to]) if key != to => {
                importer.transfer(self.database, key, self.database, to, true)
            }
            (b"copy", [key, to, options @ ..]) => {
                let named = options.windows(2).rfind(|pair| is(&pair[0], "db"));
                let database = named.map_or(Ok(self.database), |pair| database_number(&pair[1]))?;
                importer.transfer(self.database, key, database, to, false)
            }
            _ => match importer.select(self.database) {
                Some(database) => importer.apply(database, command),
                None => Ok(()),
            },
        }
    }
}

impl Importer<'_> {
    /// Applies a command that stays within one database.
    fn apply(&mut self, database: u8, command: Command) -> Result<()> {
        let mut set_each = |pairs: &[Bytes], options: &[Bytes]| {
            // The source has already checked the condition.
            let options: Vec<_> = options
                .iter()
                .filter(|word| !is(word, "nx") && !is(word, "xx"))
                .cloned()
                .collect();
            pairs.chunks(2).try_for_each(|pair| {
                self.forward(database, [&["SET".into()], pair, &options].concat())
            })
        };
        match (&keyword(&command[0])[..], &command[1..]) {
            (b"mset", pairs) => set_each(pairs, &[]),
            (b"msetex", [count, rest @ ..]) => {
                let parts = number::<usize>(count)
                    .and_then(|count| rest.split_at_checked(count.checked_mul(2)?));
                let (pairs, options) = parts.ok_or_else(|| Failure::usage("invalid MSETEX"))?;
                set_each(pairs, options)
            }
            (b"flushdb", _) => self.clear(database),
            (b"del" | b"unlink", keys) => {
                keys.iter().try_for_each(|key| self.delete(database, key))
            }
            (b"restore" | b"restore-asking", [key, ttl, payload, options @ ..]) => {
                let ttl: u64 = number(ttl).ok_or_else(|| Failure::usage("invalid RESTORE"))?;
                let base = if options.iter().any(|word| is(word, "absttl")) {
                    0
                } else {
                    (self.unix_millis)()
                };
                let expires_at = (ttl > 0).then(|| base.saturating_add(ttl));
                self.load_payload(
                    &Destination::new(database, key.clone(), expires_at),
                    payload,
                )
            }
            (b"xadd" | b"xtrim", _) => without_settled_options(command)
                .into_iter()
                .try_for_each(|command| self.forward(database, command)),
            (b"xidmprecord", [key, producer, id, entry]) => {
                self.forward(database, message_command(key, producer, id, entry))
            }
            (
                b"ardel" | b"ardelrange" | b"arinsert" | b"armset" | b"arring" | b"arseek"
                | b"arset",
                [key, ..],
            ) => self.skip_once(database, key, NO_ARRAYS),
            (b"phset" | b"phmset" | b"phdel" | b"phpathdel", [key, ..]) => {
                self.skip_once(database, key, NO_PATH_HASHES)
            }
            (b"saddex", [key, rest @ ..]) => match lasting_members(rest) {
                Some(members) => {
                    self.forward(database, [&["SADD".into(), key.clone()], members].concat())
                }
                None => self.skip_once(database, key, NO_MEMBER_TTLS),
            },
            (b"spexpireat", [key, ..]) => self.skip_once(database, key, NO_MEMBER_TTLS),
            (b"bitroarop", rest) => self.forward(database, [&["BITOP".into()], rest].concat()),
            (b"bless", _) => {
                self.notify_once(NO_PROTECTION);
                Ok(())
            }
            _ => self.forward(database, command),
        }
    }

    fn skip_once(&mut self, database: u8, key: &Bytes, cause: &str) -> Result<()> {
        if self.claim(database, key)? {
            self.skip(database, key, cause)?;
        }
        Ok(())
    }

    fn forward(&mut self, database: u8, mut command: Command) -> Result<()> {
        let spec = match table::resolve(&command) {
            Ok(spec) if !spec.has(Flag::Admin) => spec,
            _ => {
                let name = shown(&command[0]).to_uppercase();
                self.report(format!(
                    "database {database}: the command {} is not supported in this form",
                    name.escape_debug()
                ));
                return Ok(());
            }
        };
        let keys: Vec<_> = spec.keys_of(&command).into_iter().cloned().collect();
        for key in &keys {
            if !self.claim(database, key)? {
                let name = shown(&command[0]).to_uppercase();
                for other in keys.iter().filter(|other| *other != key) {
                    let problem = format!("{name} was left out, because it names a skipped key");
                    self.report_key(database, other, problem);
                }
                return Ok(());
            }
        }
        self.delay_command(spec.name, &mut command);
        for piece in pieces(spec.name, command) {
            if let Some(cause) = command_excess(&piece) {
                let key = keys.first().ok_or_else(|| Failure::usage(&cause))?;
                return self.skip(database, key, &cause);
            }
            self.write(database, piece)?;
        }
        Ok(())
    }

    /// Deletes the imported keys of a database.
    fn clear(&mut self, database: u8) -> Result<()> {
        for key in self.keys(database) {
            self.delete(database, &key)?;
        }
        self.database(database).keys.clear();
        self.database(database).differences.clear();
        Ok(())
    }

    fn swap(&mut self, numbers: [u64; 2]) -> Result<()> {
        match numbers.map(|number| self.select(number)) {
            [None, None] => Ok(()),
            [Some(one), Some(other)]
                if !self.database(one).had_keys && !self.database(other).had_keys =>
            {
                self.databases.swap(one.into(), other.into());
                self.database(one).differences.clear();
                self.database(other).differences.clear();
                self.write(one, command!["SWAPDB", one.to_string(), other.to_string()])
            }
            _ => Err(Failure::usage(
                "SWAPDB needs two imported databases that were empty before the import",
            )),
        }
    }

    /// Applies a COPY, MOVE or RENAME that succeeded on the source. Either side may not be imported.
    fn transfer(
        &mut self,
        from: u64,
        key: &Bytes,
        to: u64,
        new_key: &Bytes,
        is_move: bool,
    ) -> Result<()> {
        let from = self.select(from);
        if let Some(to) = self.select(to) {
            self.delete(to, new_key)?;
            match from {
                Some(from) if self.claim(from, key)? => {
                    if self.claim(to, new_key)? {
                        let copy =
                            command!["COPY", key.clone(), new_key.clone(), "DB", to.to_string()];
                        self.write(from, copy)?;
                    }
                }
                _ => {
                    let cause = "its value comes from a key that is not imported";
                    self.skip(to, new_key, cause)?;
                }
            }
        }
        from.filter(|_| is_move)
            .map_or(Ok(()), |from| self.delete(from, key))
    }
}

fn database_number(argument: &[u8]) -> Result<u64> {
    number(argument).ok_or_else(|| Failure::usage("invalid database number"))
}

/// The members of a SADDEX that sets no TTL. The source has already checked its condition.
fn lasting_members(arguments: &[Bytes]) -> Option<&[Bytes]> {
    let is_settled = |word: &&Bytes| ["mnx", "mxx", "keepttl"].iter().any(|name| is(word, name));
    match &arguments[arguments.iter().take_while(is_settled).count()..] {
        [word, _count, members @ ..] if is(word, "members") => Some(members),
        _ => None,
    }
}

/// Removes the options of XADD and XTRIM that have no effect on a replica. Redis refuses LIMIT with
/// an exact threshold from clients, but replicates that form.
///
/// An XADD that the source recognised as a retry gives no command. Redis replicates it unchanged,
/// while one that added an entry has that entry's id in place of `*`. Its message takes a second command.
fn without_settled_options(mut command: Command) -> Vec<Command> {
    let (mut at, mut idempotence) = (2, Vec::new());
    let is_sign = |word: &Bytes| word == "=" || word == "~";
    while let Some(word) = command.get(at) {
        let word = keyword(word);
        let (kept, removed) = match &word[..] {
            b"maxlen" | b"minid" if command.get(at + 1).is_some_and(is_sign) => (3, 0),
            b"maxlen" | b"minid" => (2, 0),
            b"nomkstream" | b"delref" | b"acked" => (1, 0),
            b"keepref" => (0, 1),
            b"limit" | b"idmpauto" => (0, 2),
            b"idmp" => (0, 3),
            _ => break,
        };
        let option: Vec<_> = command.drain(at..command.len().min(at + removed)).collect();
        if word.starts_with(b"idmp") {
            idempotence = option;
        }
        at += kept;
    }
    let message = match (&idempotence[..], command.get(at..).unwrap_or_default()) {
        ([_, ..], [entry, ..]) if entry == "*" => return Vec::new(),
        ([_, producer, id], [entry, ..]) => message_command(&command[1], producer, id, entry),
        ([_, producer], [entry, fields @ ..]) => message_command(
            &command[1],
            producer,
            &kelp_redis::automatic_id(fields),
            entry,
        ),
        _ => return vec![command],
    };
    vec![command, message]
}

/// Splits a large command whose elements are independent. The row of each element repeats the key.
fn pieces(name: &str, command: Command) -> Vec<Command> {
    let key_bytes = command.get(1).map_or(0, Bytes::len);
    let cost = |arguments: &[Bytes]| weight(arguments) + arguments.len() * key_bytes;
    let (start, width) = match name {
        _ if cost(&command) <= BATCH_BYTES => return vec![command],
        "rpush" | "lpush" | "rpushx" | "lpushx" | "sadd" | "srem" | "hdel" | "zrem" | "pfadd"
        | "xdel" => (2, 1),
        "hset" | "hmset" => (2, 2),
        "zadd" => {
            let is_option = |word: &&Bytes| number::<f64>(word).is_none();
            (2 + command[2..].iter().take_while(is_option).count(), 2)
        }
        // They were rewritten with their TTL.
        "setex" | "psetex" if is(&command[0], "set") => return string_pieces("set", command),
        _ => return string_pieces(name, command),
    };
    let (head, elements) = command.split_at(start);
    let (mut pieces, mut piece, mut bytes) = (Vec::new(), head.to_vec(), 0);
    for element in elements.chunks(width) {
        if bytes > 0 && bytes + cost(element) > BATCH_BYTES {
            pieces.push(std::mem::replace(&mut piece, head.to_vec()));
            bytes = 0;
        }
        bytes += cost(element);
        piece.extend_from_slice(element);
    }
    pieces.push(piece);
    pieces
}

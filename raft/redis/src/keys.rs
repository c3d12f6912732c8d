//! Commands for keys of any type.

pub(crate) mod database;
pub(crate) mod expiry;
pub(crate) mod listing;
mod object;
pub(crate) mod staging;
pub(crate) mod transfer;

use bytes::Bytes;

use crate::collection::maintenance;
use crate::expiry_index::obsolete;
use crate::opcode::{KeyOpcode, TimeForm};
use crate::route::Opcode::Key;
use crate::route::{DirectCommand, Opcode};
use crate::stored::Stored;
use crate::table::{self, commands};
use crate::{Class, Context, Reply, Result};
use transfer::Verb;

commands! {
    Generic:
    "copy" -3 [Write DenyOom; DatabaseOption CollectsReads] Range(1, 2, 1): Read Write, Staged => transfer::transfer(Verb::Copy), "6.2.0"
        "Copies a value to another key." { staged_transfer: Verb::Copy };
    "del" -2 [Write; DeletesKeys AtomicPerSlot] Range(1, -1, 1): Write, Opcode(Opcode::Delete) => del, "1.0.0" "Removes keys.";
    "exists" -2 [ReadOnly Fast; NeverTouches PassesValues AtomicPerSlot] Range(1, -1, 1): Read, View => exists, "1.0.0" "Counts the given keys that exist.";
    "expire" -3 [Write Fast] OneKey: Write, Opcode(Key(KeyOpcode::Expire(TimeForm::Seconds))) => expiry::expire(TimeForm::Seconds), "1.0.0"
        "Sets a TTL in seconds.";
    "expireat" -3 [Write Fast] OneKey: Write, Opcode(Key(KeyOpcode::Expire(TimeForm::UnixSeconds))) => expiry::expire(TimeForm::UnixSeconds), "1.2.0"
        "Sets a deadline in Unix seconds.";
    "expiretime" 2 [ReadOnly Fast; NeverTouches] OneKey: Read, View => expiry::ttl(TimeForm::UnixSeconds), "7.0.0"
        "Returns the deadline in Unix seconds.";
    "kelp.maintain" -2 [Write Internal] NoKey, Log => maintenance::maintain, "7.2.0" "Converts collections and deletes their removed members.";
    "kelp.prune" 3 [Write Internal] NoKey, Log => obsolete::prune, "7.2.0" "Deletes rows of the expiry index that no deadline needs.";
    "kelp.reclaim" -2 [Write Internal] NoKey, Log => staging::reclaim, "7.2.0" "Deletes rows that no record names.";
    "kelp.stage" -3 [Write DenyOom Internal; WrapsCommand] NoKey, Log => staging::stage, "7.2.0" "Copies the next part of a large collection.";
    "keys" 2 [ReadOnly Dangerous; PassesValues] NoKey, Direct(DirectCommand::Keys) => listing::keys, "1.0.0"
        "Lists the keys that match a pattern.";
    "move" 3 [Write; DatabaseAfterKey CollectsReads] OneKey: ReadWrite, Staged => transfer::transfer(Verb::Move), "1.0.0"
        "Takes a key to another database." { staged_transfer: Verb::Move };
    "object" -2 [] NoKey, Container, "2.2.3" "Describes a value.";
    "object|encoding" 3 [ReadOnly; NeverTouches] Range(2, 2, 1): Read, View => object::encoding, "2.2.3"
        "Returns the encoding that Redis would use.";
    "object|freq" 3 [ReadOnly; NeverTouches] Range(2, 2, 1): Read, Direct(DirectCommand::ObjectFrequency) => object::access, "4.0.0"
        "Returns how often a key is used, under an LFU policy.";
    "object|help" 2 [Loading; DescribesTable] NoKey, View => table::help, "6.2.0" "Lists the subcommands.";
    "object|idletime" 3 [ReadOnly; NeverTouches] Range(2, 2, 1): Read, View => object::access, "2.2.3"
        "Returns an error: access times are not stored.";
    "object|refcount" 3 [ReadOnly; NeverTouches] Range(2, 2, 1): Read, View => object::refcount, "2.2.3"
        "Returns 1: values are not shared.";
    "persist" 2 [Write Fast] OneKey: Write, Opcode(Key(KeyOpcode::Persist)) => expiry::persist, "2.2.0"
        "Removes the TTL of a key.";
    "pexpire" -3 [Write Fast] OneKey: Write, Opcode(Key(KeyOpcode::Expire(TimeForm::Millis))) => expiry::expire(TimeForm::Millis), "2.6.0"
        "Sets a TTL in milliseconds.";
    "pexpireat" -3 [Write Fast] OneKey: Write, Opcode(Key(KeyOpcode::Expire(TimeForm::UnixMillis))) => expiry::expire(TimeForm::UnixMillis), "2.6.0"
        "Sets a deadline in Unix milliseconds.";
    "pexpiretime" 2 [ReadOnly Fast; NeverTouches] OneKey: Read, View => expiry::ttl(TimeForm::UnixMillis), "7.0.0"
        "Returns the deadline in Unix milliseconds.";
    "pttl" 2 [ReadOnly Fast; NeverTouches] OneKey: Read, View => expiry::ttl(TimeForm::Millis), "2.6.0" "Returns the TTL in milliseconds.";
    "randomkey" 1 [ReadOnly; PassesValues] NoKey, View => listing::randomkey, "1.0.0" "Returns a random key.";
    "rename" 3 [Write; CollectsReads] Range(1, 2, 1): ReadWrite Write, Staged => transfer::transfer(Verb::Rename), "1.0.0"
        "Renames a key, replacing the destination." { staged_transfer: Verb::Rename };
    "renamenx" 3 [Write; CollectsReads] Range(1, 2, 1): ReadWrite Write, Staged => transfer::transfer(Verb::RenameIfAbsent), "1.0.0"
        "Renames a key if the destination is absent." { staged_transfer: Verb::RenameIfAbsent };
    "scan" -2 [ReadOnly; PassesValues] NoKey, Direct(DirectCommand::Scan) => listing::scan, "2.8.0"
        "Returns a page of keys and the next cursor.";
    "touch" -2 [ReadOnly Fast; AlwaysTouches PassesValues AtomicPerSlot] Range(1, -1, 1): Read, View => exists, "3.2.1"
        "Counts keys and marks them as used.";
    "ttl" 2 [ReadOnly Fast; NeverTouches] OneKey: Read, View => expiry::ttl(TimeForm::Seconds), "1.0.0" "Returns the TTL in seconds.";
    "type" 2 [ReadOnly Fast; NeverTouches] OneKey: Read, View => kind, "1.0.0" "Returns the type of a key.";
    "unlink" -2 [Write Fast; DeletesKeys AtomicPerSlot] Range(1, -1, 1): Write, Opcode(Opcode::Unlink) => del, "4.0.0" "The same as DEL.";
}

pub(crate) fn del(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let mut count = 0;
    for key in &arguments[1..] {
        if let Some(value) = context.lookup_stored(key)? {
            delete(context, key, &value)?;
            count += 1;
        } else {
            context.note_deleted(key);
        }
    }
    Ok(Reply::Integer(count))
}

/// Removes a key, with a notification.
pub(crate) fn delete(context: &mut Context<'_>, key: &[u8], value: &Stored) -> Result<()> {
    context.remove(key, value)?;
    context.notify(Class::Generic, "del", key);
    Ok(())
}

fn exists(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let counts = arguments[1..]
        .iter()
        .map(|key| Ok(i64::from(context.lookup_stored(key)?.is_some())));
    counts.sum::<Result<_>>().map(Reply::Integer)
}

fn kind(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let found = context.lookup_stored(&arguments[1])?;
    Ok(Reply::simple(
        found.map_or("none", |value| value.kind.name()),
    ))
}

#[cfg(test)]
pub(crate) mod tests;

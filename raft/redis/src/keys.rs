//! Commands for keys of any type.

pub(crate) mod expiry;

use bytes::Bytes;

use crate::table::commands;
use crate::{Class, Context, Reply, Result, Value};

commands! {
    "generic":
    "del" -2 [Write] Range(1, -1, 1), Data(del), "1.0.0" "Removes keys.";
    "exists" -2 [ReadOnly Fast] Range(1, -1, 1), Data(exists), "1.0.0" "Counts the given keys that exist.";
    "expire" -3 [Write Fast] OneKey, Data(expiry::expire), "1.0.0" "Sets a TTL in seconds.";
    "expireat" -3 [Write Fast] OneKey, Data(expiry::expire), "1.2.0" "Sets a deadline in Unix seconds.";
    "expiretime" 2 [ReadOnly Fast] OneKey, Data(expiry::ttl), "7.0.0" "Returns the deadline in Unix seconds.";
    "persist" 2 [Write Fast] OneKey, Data(expiry::persist), "2.2.0" "Removes the TTL of a key.";
    "pexpire" -3 [Write Fast] OneKey, Data(expiry::expire), "2.6.0" "Sets a TTL in milliseconds.";
    "pexpireat" -3 [Write Fast] OneKey, Data(expiry::expire), "2.6.0" "Sets a deadline in Unix milliseconds.";
    "pexpiretime" 2 [ReadOnly Fast] OneKey, Data(expiry::ttl), "7.0.0" "Returns the deadline in Unix milliseconds.";
    "pttl" 2 [ReadOnly Fast] OneKey, Data(expiry::ttl), "2.6.0" "Returns the TTL in milliseconds.";
    "touch" -2 [ReadOnly Fast] Range(1, -1, 1), Data(exists), "3.2.1" "The same as EXISTS.";
    "ttl" 2 [ReadOnly Fast] OneKey, Data(expiry::ttl), "1.0.0" "Returns the TTL in seconds.";
    "type" 2 [ReadOnly Fast] OneKey, Data(kind), "1.0.0" "Returns the type of a key.";
    "unlink" -2 [Write Fast] Range(1, -1, 1), Data(del), "4.0.0" "The same as DEL.";
}

pub(crate) fn del(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let mut count = 0;
    for key in &arguments[1..] {
        if let Some(value) = context.lookup(key)? {
            delete(context, key, &value)?;
            count += 1;
        }
    }
    Ok(Reply::Integer(count))
}

/// Removes a key, with a notification.
pub(crate) fn delete(context: &mut Context<'_>, key: &[u8], value: &Value) -> Result<()> {
    context.remove(key, value)?;
    context.notify(Class::Generic, "del", key);
    Ok(())
}

fn exists(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let counts = arguments[1..]
        .iter()
        .map(|key| Ok(i64::from(context.lookup(key)?.is_some())));
    counts.sum::<Result<_>>().map(Reply::Integer)
}

fn kind(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let found = context.lookup(&arguments[1])?;
    Ok(Reply::simple(
        found.map_or("none", |value| value.kind.name()),
    ))
}

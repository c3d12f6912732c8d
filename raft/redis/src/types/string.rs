//! Strings: the table of commands, and those that read or change a value in place.

mod bounded;
pub(crate) mod replace;
mod subsequence;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::arguments::integer;
use crate::number::long_double::LongDouble;
use crate::opcode::{KeyOpcode, TimeForm};
use crate::route::Opcode;
use crate::route::Opcode::Key;
use crate::segments::Text;
use crate::table::commands;
use crate::{Class, Context, Error, Kind, Reply, Result, Rules};

commands! {
    String:
    "append" 3 [Write DenyOom Fast] OneKey: Write, Opcode(Key(KeyOpcode::Append)) => append, "2.0.0"
        "Adds bytes to the end of a string.";
    "decr" 2 [Write DenyOom Fast] OneKey: ReadWrite, Opcode(Key(KeyOpcode::Add(Sign::Minus))) => add(Sign::Minus), "1.0.0"
        "Subtracts one from an integer.";
    "decrby" 3 [Write DenyOom Fast] OneKey: ReadWrite, Opcode(Key(KeyOpcode::Add(Sign::Minus))) => add(Sign::Minus), "1.0.0"
        "Subtracts from an integer.";
    "delex" -2 [Write Fast] OneKey: ReadWrite, Log => replace::delex, "8.4.0"
        "Removes a key if its value or revision meets a condition.";
    "delifeq" 3 [Write Fast] OneKey: ReadWrite, Log => replace::delifeq, "9.0.0"
        "Removes a string if it equals a value." { rule: Rules::has_delifeq };
    "digest" 2 [ReadOnly Fast] OneKey: Read, View => digest, "8.4.0" "Returns the XXH3 hash of a string.";
    "get" 2 [ReadOnly Fast] OneKey: Read, Opcode(Opcode::Get) => get, "1.0.0" "Returns a string.";
    "getdel" 2 [Write Fast] OneKey: ReadWrite, Log => replace::getdel, "6.2.0" "Returns a string and removes it.";
    "getex" -2 [Write Fast] OneKey: ReadWrite, Log => replace::getex, "6.2.0" "Returns a string and changes its TTL.";
    "getrange" 4 [ReadOnly] OneKey: Read, View => getrange, "2.4.0" "Returns a part of a string.";
    "getset" 3 [Write DenyOom Fast] OneKey: ReadWrite, Log => replace::getset, "1.0.0" "Stores a string and returns the old one.";
    "incr" 2 [Write DenyOom Fast] OneKey: ReadWrite, Opcode(Key(KeyOpcode::Add(Sign::Plus))) => add(Sign::Plus), "1.0.0"
        "Adds one to an integer.";
    "incrby" 3 [Write DenyOom Fast] OneKey: ReadWrite, Opcode(Key(KeyOpcode::Add(Sign::Plus))) => add(Sign::Plus), "1.0.0"
        "Adds to an integer.";
    "incrbyfloat" 3 [Write DenyOom Fast] OneKey: ReadWrite, Log => incrbyfloat, "2.6.0" "Adds to a floating-point number.";
    "increx" -2 [Write DenyOom Fast] OneKey: ReadWrite, Log => bounded::increx, "8.8.0"
        "Adds to a number within bounds, and optionally changes its TTL." { rule: Rules::has_increx };
    "lcs" -3 [ReadOnly] Range(1, 2, 1): Read, View => subsequence::lcs, "7.0.0"
        "Returns the longest common subsequence of two strings.";
    "mget" -2 [ReadOnly Fast; AtomicPerSlot] Range(1, -1, 1): Read, View => mget, "1.0.0" "Returns several strings.";
    "mset" -3 [Write DenyOom] Range(1, -1, 2): Write, Opcode(Opcode::MultiSet) => replace::mset, "1.0.1"
        "Stores several strings.";
    "msetex" -4 [Write DenyOom] Found(replace::msetex_keys): Write, Log => replace::msetex, "8.4.0"
        "Stores several strings, with an optional condition and TTL." { rule: Rules::has_msetex };
    "msetnx" -3 [Write DenyOom] Range(1, -1, 2): Write, Log => replace::msetnx, "1.0.1"
        "Stores several strings if all keys are absent.";
    "psetex" 4 [Write DenyOom] OneKey: Write, Opcode(Key(KeyOpcode::SetWithTtl(TimeForm::Millis))) => replace::setex(TimeForm::Millis), "2.6.0"
        "Stores a string with a TTL in milliseconds.";
    "set" -3 [Write DenyOom; ReadsIfComparing] OneKey: Write, Opcode(Key(KeyOpcode::Set)) => replace::set, "1.0.0"
        "Stores a string, with an optional condition and TTL.";
    "setex" 4 [Write DenyOom] OneKey: Write, Opcode(Key(KeyOpcode::SetWithTtl(TimeForm::Seconds))) => replace::setex(TimeForm::Seconds), "2.0.0"
        "Stores a string with a TTL in seconds.";
    "setnx" 3 [Write DenyOom Fast] OneKey: Write, Opcode(Key(KeyOpcode::SetIfAbsent)) => replace::msetnx, "1.0.0"
        "Stores a string if the key is absent.";
    "setrange" 4 [Write DenyOom] OneKey: Write, Log => setrange, "2.2.0"
        "Writes bytes at an offset of a string.";
    "strlen" 2 [ReadOnly Fast] OneKey: Read, View => strlen, "2.2.0" "Returns the bytes in a string.";
    "substr" 4 [ReadOnly] OneKey: Read, View => getrange, "1.0.0" "The old name of GETRANGE.";
}

fn get(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let found = context.lookup_as(&arguments[1], Kind::String)?;
    Ok(Reply::optional(found.map(|value| value.body)))
}

fn mget(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let string = |key: &Bytes| {
        let found = context
            .lookup(key)?
            .filter(|value| value.kind == Kind::String);
        Ok(Reply::optional(found.map(|value| value.body)))
    };
    Reply::try_array(arguments[1..].iter().map(string))
}

fn strlen(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    Ok(Reply::count(Text::open(context, &arguments[1])?.length()))
}

fn digest(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let found = context.lookup_as(&arguments[1], Kind::String)?;
    Ok(Reply::optional(found.map(|value| digest_of(&value.body))))
}

fn getrange(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (start, stop) = (integer(&arguments[2])?, integer(&arguments[3])?);
    let text = Text::open(context, &arguments[1])?;
    // Unlike in lists, a stop before the first byte means the first byte.
    let position = |index: i64| {
        let distance = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
        if index < 0 {
            text.length().saturating_sub(distance)
        } else {
            distance.min(text.length())
        }
    };
    let range = position(start)..text.length().min(position(stop) + 1);
    let is_empty = range.is_empty() || (stop < start && start < 0);
    text.read(context, if is_empty { 0..0 } else { range })
        .map(Reply::Bulk)
}

fn append(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (key, patch) = (&arguments[1], &arguments[2]);
    let text = Text::open(context, key)?;
    let length = context.check_string_length((text.length() + patch.len()) as u64)?;
    if text.exists() && text.needs_segments(context, length as u64) {
        text.patch(context, None, patch)?;
    } else {
        let old = text.whole(context)?.unwrap_or_default();
        text.update(context, &[&old[..], patch].concat())?;
    }
    context.notify(Class::String, "append", key);
    Ok(Reply::count(length))
}

fn setrange(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (key, patch) = (&arguments[1], &arguments[3]);
    let offset = u64::try_from(integer(&arguments[2])?)
        .map_err(|_| Error::of("ERR offset is out of range"))?;
    let (text, end) = (Text::open(context, key)?, offset + patch.len() as u64);
    if patch.is_empty() {
        return Ok(Reply::count(text.length()));
    }
    let length = if text.needs_segments(context, end) {
        text.patch(context, Some(offset), patch)?
    } else {
        let end = context.check_string_length(end)?;
        let mut bytes = text.whole(context)?.unwrap_or_default().to_vec();
        bytes.resize(bytes.len().max(end), 0);
        bytes[end - patch.len()..end].copy_from_slice(patch);
        text.update(context, &bytes)?;
        bytes.len()
    };
    context.notify(Class::String, "setrange", key);
    Ok(Reply::count(length))
}

/// Whether a command adds or subtracts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sign {
    Plus,
    Minus,
}

impl Sign {
    /// The number to add. `amount` is the argument of INCRBY or DECRBY.
    pub(crate) fn step(self, amount: Option<&[u8]>) -> Result<i64> {
        let amount = amount.map_or(Ok(1), integer)?;
        match self {
            Self::Plus => Ok(amount),
            Self::Minus => amount
                .checked_neg()
                .ok_or(Error::of("ERR decrement would overflow")),
        }
    }
}

fn add(context: &mut Context<'_>, arguments: &[Bytes], sign: Sign) -> Result<Reply> {
    let key = &arguments[1];
    let step = sign.step(arguments.get(2).map(AsRef::as_ref))?;
    let text = Text::open(context, key)?;
    if text.is_in_segments() {
        return Err(Error::not_integer());
    }
    let number = text.whole(context)?.map_or(Ok(0), |old| integer(&old))?;
    let sum = number
        .checked_add(step)
        .ok_or(Error::of("ERR increment or decrement would overflow"))?;
    text.update(context, sum.to_string().as_bytes())?;
    context.notify(Class::String, "incrby", key);
    Ok(Reply::Integer(sum))
}

fn incrbyfloat(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let text = Text::open(context, &arguments[1])?;
    let parse = |text: &[u8]| LongDouble::parse(context, text)?.ok_or_else(Error::not_float);
    let number = parse(text.whole(context)?.as_deref().unwrap_or(b"0"))?;
    let sum = number.sum_text(context, &parse(&arguments[2])?)?;
    text.update(context, &sum)?;
    context.notify(Class::String, "incrbyfloat", &arguments[1]);
    Ok(Reply::Bulk(sum))
}

fn digest_of(text: &[u8]) -> Bytes {
    format!("{:016x}", xxh3_64(text)).into()
}

#[cfg(test)]
mod tests;

//! The `HyperLogLog` commands. They use the string format of Redis, so imported values work.
//!
//! A client can store any string, so a malformed one is an error reply and never `Error::Corrupt`.
//! PFCOUNT uses a valid cached count but writes none, so it needs no log entry.

mod counts;
mod estimate;
mod sketch;
mod sparse;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use crate::arguments::{keyword, shown};
use crate::context::ROW_WORK;
use crate::segments::Text;
use crate::table::commands;
use crate::{Class, Context, Error, Kind, Reply, Result};
use estimate::{REGISTER_COUNT, estimate};
use sketch::Sketch;

/// A PFCOUNT of up to this many keys is kept: a month of daily ones, twice. It holds all at once.
const KEPT_KEYS_MAX: usize = 64;

commands! {
    HyperLogLog:
    "pfadd" -2 [Write DenyOom Fast] OneKey: Write, Log => pfadd, "2.8.9" "Records elements in a HyperLogLog.";
    "pfcount" -2 [ReadOnly; WritesInRedis] Range(1, -1, 1): Read, View => pfcount, "2.8.9"
        "Estimates the number of distinct elements in HyperLogLogs.";
    "pfdebug" 3 [Write DenyOom Admin] Range(2, 2, 1): ReadWrite, Log => pfdebug, "2.8.9"
        "Shows or converts the encoding of a HyperLogLog.";
    "pfmerge" -2 [Write DenyOom] Range(1, -1, 1): ReadWrite Read, Log => pfmerge, "2.8.9"
        "Adds the elements of HyperLogLogs to another one.";
    "pfselftest" 1 [Admin] NoKey, View => pfselftest, "2.8.9" "Checks the estimates of both HyperLogLog encodings.";
}

/// The registers of a string that is a valid `HyperLogLog`. Unlike its bytes, they do not depend on
/// the encoding or the cached count.
pub fn hyperloglog_registers(text: &[u8]) -> Option<Vec<u8>> {
    let sketch = Sketch::parse(text).ok()?;
    let mut registers = vec![0; REGISTER_COUNT];
    sketch.merge_into(&mut registers).ok().map(|()| registers)
}

fn pfadd(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (old, mut sketch) = open(context, &arguments[1])?;
    let mut has_changed = !old.exists();
    for element in &arguments[2..] {
        has_changed |= sketch.add(context, element)?;
    }
    if has_changed {
        old.update_changed(context, sketch.as_bytes())?;
        context.notify(Class::String, "pfadd", &arguments[1]);
    }
    Ok(Reply::count(has_changed))
}

fn pfcount(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    if !context.environment.is_replicated && arguments.len() <= 1 + KEPT_KEYS_MAX {
        match kept_count(context, &arguments[1..]) {
            // The code below finds the same error as apply.
            Err(Error::Reply(_)) => {}
            count => return count.map(Reply::Integer),
        }
    }
    let (_, first) = open(context, &arguments[1])?;
    if let (Some(count), 2) = (first.cached_count(), arguments.len()) {
        return Ok(Reply::Integer(count));
    }
    let (registers, _) = union(context, &first, &arguments[2..])?;
    Ok(Reply::Integer(estimate(&registers)))
}

/// PFCOUNT on a read view.
fn kept_count(context: &mut Context<'_>, keys: &[Bytes]) -> Result<i64> {
    let mut strings = Vec::with_capacity(keys.len());
    for key in keys {
        strings.extend(context.lookup_as(key, Kind::String)?);
    }
    if let ([_], [string]) = (keys, &strings[..])
        && let Some(count) = Sketch::cached_count_of(&string.body)?
    {
        return Ok(count);
    }
    context.charge(2 * REGISTER_COUNT as u64)?;
    counts::RECENT.of(&strings, || {
        let mut registers = vec![0; REGISTER_COUNT];
        for string in &strings {
            Sketch::parse(&string.body)?.merge_into(&mut registers)?;
        }
        Ok(estimate(&registers))
    })
}

fn pfmerge(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (old, mut sketch) = open(context, &arguments[1])?;
    let (registers, has_dense) = union(context, &sketch, &arguments[2..])?;
    sketch.replace(&registers, has_dense);
    old.update_changed(context, sketch.as_bytes())?;
    context.notify(Class::String, "pfadd", &arguments[1]);
    Ok(Reply::ok())
}

fn pfdebug(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (old, mut sketch) = open(context, &arguments[2])?;
    if !old.exists() {
        return Err(Error::of("ERR The specified key does not exist"));
    }
    let is_dense = sketch.is_dense();
    let reply = match &keyword(&arguments[1])[..] {
        b"encoding" => return Ok(Reply::simple(if is_dense { "dense" } else { "sparse" })),
        b"decode" if is_dense => return Err(Error::of("ERR HLL encoding is not sparse")),
        b"decode" => {
            context.charge(ROW_WORK * old.length() as u64)?;
            return sparse::describe(sketch.body()).map(Reply::bulk);
        }
        b"todense" => Reply::count(!is_dense),
        b"getreg" => {
            context.charge(ROW_WORK * REGISTER_COUNT as u64)?;
            Reply::array(sketch.registers(context)?.into_iter().map(Reply::count))
        }
        _ => {
            return Err(Error::new(format!(
                "ERR Unknown PFDEBUG subcommand '{}'",
                shown(&arguments[1])
            )));
        }
    };
    sketch.make_dense(context)?;
    old.update_changed(context, sketch.as_bytes())?;
    Ok(reply)
}

fn pfselftest(context: &mut Context<'_>, _: &[Bytes]) -> Result<Reply> {
    /// Several per register, and far beyond the change of encoding.
    const ELEMENT_COUNT: u32 = 1 << 16;
    context.charge(ROW_WORK * u64::from(ELEMENT_COUNT))?;
    let (mut growing, mut dense) = (Sketch::empty(), Sketch::empty());
    dense.make_dense(context)?;
    for count in 1..=ELEMENT_COUNT {
        growing.add(context, &count.to_le_bytes())?;
        dense.add(context, &count.to_le_bytes())?;
        if count.is_power_of_two() {
            let registers = dense.registers(context)?;
            // 5 % is six standard errors.
            let is_close = estimate(&registers).abs_diff(count.into()) <= u64::from(count / 20);
            if !is_close || registers != growing.registers(context)? {
                return Err(Error::new(format!("ERR TESTFAILED at {count} elements")));
            }
        }
    }
    Ok(Reply::ok())
}

/// The string of a key and its sketch, which is empty for an absent key.
fn open<'k>(context: &mut Context<'_>, key: &'k [u8]) -> Result<(Text<'k>, Sketch)> {
    let old = Text::open(context, key)?;
    let sketch = old.whole(context)?.map(|bytes| Sketch::parse(&bytes));
    Ok((old, sketch.transpose()?.unwrap_or_else(Sketch::empty)))
}

/// The maximum of each register, and whether any of the sketches is dense.
fn union(context: &mut Context<'_>, first: &Sketch, keys: &[Bytes]) -> Result<(Vec<u8>, bool)> {
    let (mut registers, mut has_dense) = (first.registers(context)?, first.is_dense());
    for key in keys {
        let (_, sketch) = open(context, key)?;
        sketch.merge_into(&mut registers)?;
        has_dense |= sketch.is_dense();
    }
    Ok((registers, has_dense))
}

//! The hash commands. `fields` hides the two layouts from them, `deadlines` removes expired fields,
//! and `ttl` has the commands with a FIELDS clause.

mod deadlines;
mod fields;
#[cfg(test)]
mod tests;
mod ttl;

use bytes::Bytes;

use crate::arguments::{integer, is};
use crate::collection::{Collection, cursor, sample};
use crate::keys::expiry::TimeForm;
use crate::number::long_double::LongDouble;
use crate::number::parse_integer;
use crate::table::commands;
use crate::{Context, Error, Kind, Reply, Result, Rules};
pub use deadlines::has_field_deadlines;
pub(crate) use deadlines::{Purge, earliest_date, has_due_field, purge, schedule_expiry};
use fields::{Field, Hash};

commands! {
    Hash:
    "hdel" -3 [Write Fast] OneKey: Write, Log => hdel, "2.0.0" "Removes fields from a hash.";
    "hexists" 3 [ReadOnly Fast] OneKey: Read, View => hexists, "2.0.0" "Checks whether a hash has a field.";
    "hexpire" -6 [Write DenyOom Fast] OneKey: Write, Log => ttl::hexpire(TimeForm::Seconds), "7.4.0"
        "Gives fields a TTL in seconds." { option_rule: (Rules::has_trailing_ttl_condition, ttl::ends_with_condition) };
    "hexpireat" -6 [Write DenyOom Fast] OneKey: Write, Log => ttl::hexpire(TimeForm::UnixSeconds), "7.4.0"
        "Gives fields a deadline in Unix seconds." { option_rule: (Rules::has_trailing_ttl_condition, ttl::ends_with_condition) };
    "hexpiretime" -5 [ReadOnly Fast] OneKey: Read, View => ttl::httl(TimeForm::UnixSeconds), "7.4.0" "Returns the deadlines of fields in Unix seconds.";
    "hget" 3 [ReadOnly Fast] OneKey: Read, View => hget, "2.0.0" "Reads one field.";
    "hgetall" 2 [ReadOnly] OneKey: Read, View => hgetall, "2.0.0" "Lists the fields of a hash with their values.";
    "hgetdel" -5 [Write Fast; CollectsReads] OneKey: ReadWrite, Log => ttl::hgetdel, "8.0.0" "Reads fields and removes them.";
    "hgetex" -5 [Write Fast; CollectsReads] OneKey: ReadWrite, Log => ttl::hgetex, "8.0.0" "Reads fields and changes their deadlines.";
    "hincrby" 4 [Write DenyOom Fast] OneKey: ReadWrite, Log => hincrby, "2.0.0" "Adds an integer to a field.";
    "hincrbyfloat" 4 [Write DenyOom Fast] OneKey: ReadWrite, Log => hincrbyfloat, "2.6.0"
        "Adds a floating-point number to a field.";
    "hkeys" 2 [ReadOnly] OneKey: Read, View => hkeys, "2.0.0" "Lists the field names of a hash.";
    "hlen" 2 [ReadOnly Fast] OneKey: Read, View => hlen, "2.0.0" "Counts the fields of a hash.";
    "hmget" -3 [ReadOnly Fast] OneKey: Read, View => hmget, "2.0.0" "Reads several fields.";
    "hmset" -4 [Write DenyOom Fast] OneKey: Write, Log => hset, "2.0.0" "Like HSET, but replies OK.";
    "hpersist" -5 [Write Fast] OneKey: Write, Log => ttl::hpersist, "7.4.0" "Removes the deadlines of fields.";
    "hpexpire" -6 [Write DenyOom Fast] OneKey: Write, Log => ttl::hexpire(TimeForm::Millis), "7.4.0"
        "Gives fields a TTL in milliseconds." { option_rule: (Rules::has_trailing_ttl_condition, ttl::ends_with_condition) };
    "hpexpireat" -6 [Write DenyOom Fast] OneKey: Write, Log => ttl::hexpire(TimeForm::UnixMillis), "7.4.0"
        "Gives fields a deadline in Unix milliseconds." { option_rule: (Rules::has_trailing_ttl_condition, ttl::ends_with_condition) };
    "hpexpiretime" -5 [ReadOnly Fast] OneKey: Read, View => ttl::httl(TimeForm::UnixMillis), "7.4.0"
        "Returns the deadlines of fields in Unix milliseconds.";
    "hpttl" -5 [ReadOnly Fast] OneKey: Read, View => ttl::httl(TimeForm::Millis), "7.4.0" "Returns the milliseconds until fields expire.";
    "hrandfield" -2 [ReadOnly] OneKey: Read, View => hrandfield, "6.2.0" "Chooses random fields of a hash.";
    "hscan" -3 [ReadOnly] OneKey: Read, View => hscan, "2.8.0" "Returns a page of the fields of a hash.";
    "hset" -4 [Write DenyOom Fast] OneKey: Write, Log => hset, "2.0.0" "Writes fields.";
    "hsetex" -6 [Write DenyOom Fast] OneKey: Write, Log => ttl::hsetex, "8.0.0"
        "Writes fields, with a condition or a deadline." { option_rule: (Rules::has_hsetex_key_condition, ttl::has_key_condition) };
    "hsetnx" 4 [Write DenyOom Fast] OneKey: Write, Log => hsetnx, "2.0.0" "Writes a field unless it exists.";
    "hstrlen" 3 [ReadOnly Fast] OneKey: Read, View => hstrlen, "3.2.0" "Counts the bytes of a field's value.";
    "httl" -5 [ReadOnly Fast] OneKey: Read, View => ttl::httl(TimeForm::Seconds), "7.4.0" "Returns the seconds until fields expire.";
    "hvals" 2 [ReadOnly] OneKey: Read, View => hvals, "2.0.0" "Lists the values of a hash.";
}

/// A field's name, value and deadline in Unix milliseconds.
pub(crate) type Item = (Bytes, Bytes, Option<u64>);

/// The name for OBJECT ENCODING.
pub(crate) fn encoding(collection: &Collection) -> &'static str {
    match collection.flags {
        0 => "listpack",
        fields::FLAG_DEADLINES => "listpackex",
        _ => "hashtable",
    }
}

/// The value of one field.
pub(crate) fn field(
    context: &Context<'_>,
    collection: &Collection,
    name: &[u8],
) -> Result<Option<Bytes>> {
    Ok(Field::read(context, collection, name)?.map(|field| field.value))
}

/// Whether the field with this stored value has expired.
pub(crate) fn has_expired(context: &Context<'_>, stored: &Bytes) -> Result<bool> {
    let date = Field::decode(stored.clone())?.date;
    Ok(fields::has_passed(context, date))
}

/// All fields.
pub(crate) fn read_all(context: &Context<'_>, collection: &Collection) -> Result<Vec<Item>> {
    let rows = collection.all_members(context)?;
    rows.into_iter().map(item_of).collect()
}

/// The field in a stored member.
pub(crate) fn item_of((name, stored): crate::Row) -> Result<Item> {
    Field::decode(stored).map(|field| (name, field.value, field.date))
}

/// Writes the fields that have not expired, and schedules their expiry. The caller saves.
pub(crate) fn fill(
    context: &mut Context<'_>,
    collection: &mut Collection,
    items: Vec<Item>,
) -> Result<()> {
    let mut hash = Hash::new(collection.clone().into())?;
    hash.collection.announced_count = items.len();
    for (name, value, date) in items {
        let old = hash.get(context, &name)?;
        hash.put(context, &name, old.as_ref(), &Field { value, date })?;
    }
    hash.update_header(context)?;
    *collection = *hash.collection;
    Ok(())
}

fn hset(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let is_hset = is(&arguments[0], "hset");
    let (pairs, []) = arguments[2..].as_chunks() else {
        return Err(Error::arity(if is_hset { "hset" } else { "hmset" }));
    };
    let mut hash = Hash::open(context, &arguments[1])?;
    hash.collection.announced_count = pairs.len();
    let mut added = 0;
    for [name, value] in pairs {
        let old = hash.get(context, name)?;
        hash.put(context, name, old.as_ref(), &Field::new(value, None))?;
        added += u64::from(old.is_none());
    }
    hash.close(context, &["hset"])?;
    Ok(if is_hset {
        Reply::count(added)
    } else {
        Reply::ok()
    })
}

fn hsetnx(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let mut hash = Hash::open(context, &arguments[1])?;
    let is_new = hash.get(context, &arguments[2])?.is_none();
    if is_new {
        let field = Field::new(&arguments[3], None);
        hash.put(context, &arguments[2], None, &field)?;
        hash.close(context, &["hset"])?;
    }
    Ok(Reply::count(is_new))
}

fn hdel(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let mut hash = Hash::open(context, &arguments[1])?;
    let mut removed = 0;
    for name in &arguments[2..] {
        removed += u64::from(hash.delete(context, name)?.is_some());
    }
    hash.close(context, &["hdel"])?;
    Ok(Reply::count(removed))
}

fn hincrby(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let mut sum = integer(&arguments[3])?;
    update_number(context, arguments, "hincrby", |_, old| {
        let old = parse_integer(old).ok_or(Error::of("ERR hash value is not an integer"))?;
        sum = sum
            .checked_add(old)
            .ok_or(Error::of("ERR increment or decrement would overflow"))?;
        Ok(sum.to_string().into())
    })?;
    Ok(Reply::Integer(sum))
}

fn hincrbyfloat(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let step = LongDouble::parse(context, &arguments[3])?.ok_or_else(Error::not_float)?;
    if !step.is_finite() {
        return Err(Error::of("ERR value is NaN or Infinity"));
    }
    let sum = update_number(context, arguments, "hincrbyfloat", |context, old| {
        let old =
            LongDouble::parse(context, old)?.ok_or(Error::of("ERR hash value is not a float"))?;
        old.sum_text(context, &step)
    })?;
    Ok(Reply::Bulk(sum))
}

/// Replaces a field's value, which is 0 if it is absent, and keeps its deadline.
fn update_number(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    event: &'static str,
    change: impl FnOnce(&Context<'_>, &[u8]) -> Result<Bytes>,
) -> Result<Bytes> {
    let mut hash = Hash::open(context, &arguments[1])?;
    let old = hash.get(context, &arguments[2])?;
    let value = change(context, old.as_ref().map_or(b"0", |old| &old.value))?;
    let new = Field::new(&value, old.as_ref().and_then(|old| old.date));
    hash.put(context, &arguments[2], old.as_ref(), &new)?;
    hash.close(context, &[event])?;
    Ok(value)
}

fn hget(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    named_value(context, arguments).map(Reply::optional)
}

fn hexists(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    Ok(Reply::count(named_value(context, arguments)?.is_some()))
}

fn hstrlen(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let value = named_value(context, arguments)?;
    Ok(Reply::count(value.unwrap_or_default().len()))
}

fn hmget(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let hash = Hash::open(context, &arguments[1])?;
    let value = |name: &Bytes| field(context, &hash.collection, name).map(Reply::optional);
    Reply::try_array(arguments[2..].iter().map(value))
}

fn hlen(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let hash = Hash::open(context, &arguments[1])?;
    deadlines::live_count(context, &hash).map(Reply::count)
}

fn hgetall(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let hash = Hash::open(context, &arguments[1])?.collection;
    // Without a header, no field has a deadline.
    let Some(tree) = hash.whole_tree().filter(|_| hash.header.is_empty()) else {
        let items = read_all(context, &hash)?;
        let mut texts = Vec::with_capacity(2 * items.len());
        for (name, value, _) in items {
            texts.extend([Reply::Bulk(name), Reply::Bulk(value)]);
        }
        return Ok(Reply::Map(texts));
    };
    let texts = hash.reply_from_entries(context, tree, |context, entry, sink| {
        if let [0, value @ ..] = entry.value {
            hash.add_name(context, entry, sink)?;
            sink.lend(value, || Reply::Bulk(entry.share(value)));
        } else {
            let (name, stored) = hash.member_of(context, entry)?;
            sink.push(name, Reply::Bulk);
            sink.push(Field::decode(stored)?.value, Reply::Bulk);
        }
        Ok(())
    });
    texts.map(Reply::Map)
}

fn hkeys(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let names = items(context, &arguments[1])?.map(|item| item.0);
    Ok(Reply::bulks(names))
}

fn hvals(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let values = items(context, &arguments[1])?.map(|item| item.1);
    Ok(Reply::bulks(values))
}

fn hrandfield(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let show = |stored| Ok(Reply::Bulk(Field::decode(stored)?.value));
    sample::command(context, arguments, Kind::Hash, "withvalues", show)
}

fn hscan(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let show = |stored| Ok(Some(Field::decode(stored)?.value));
    cursor::scan(context, arguments, Kind::Hash, show)
}

fn named_value(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Option<Bytes>> {
    let hash = Hash::open(context, &arguments[1])?;
    field(context, &hash.collection, &arguments[2])
}

fn items(context: &mut Context<'_>, key: &Bytes) -> Result<std::vec::IntoIter<Item>> {
    let hash = Hash::open(context, key)?;
    Ok(read_all(context, &hash.collection)?.into_iter())
}

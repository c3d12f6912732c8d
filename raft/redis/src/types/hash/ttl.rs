//! The commands with a FIELDS clause: the field TTLs of Redis 7.4, and HGETDEL, HGETEX and HSETEX.

use bytes::Bytes;

use super::fields::{Field, Hash, has_passed};
use crate::arguments::{at_least, integer, is, keyword, next, next_many, shown};
use crate::keys::expiry::TimeForm;
use crate::number::parse_integer;
use crate::{Class, Context, Error, Reply, Result};

/// The latest deadline that Redis accepts for a field, in Unix milliseconds.
const DATE_MAX: u64 = (1 << 46) - 1;

const NO_FIELD: Reply = Reply::Integer(-2);
const NO_DEADLINE: Reply = Reply::Integer(-1);

const NO_CLAUSE: Error =
    Error::of("ERR Mandatory argument FIELDS is missing or not at the right position");
const COUNT_NOT_POSITIVE: &str = "ERR Number of fields must be a positive integer";

pub(super) fn hexpire(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    form: TimeForm,
) -> Result<Reply> {
    let mut hash = Hash::open(context, &arguments[1])?;
    let date = parse_date(context, &arguments[0], form, &arguments[2])?;
    let (condition, clause) = match &arguments[3..] {
        [first, clause @ ..] if is_condition(first) => (keyword(first), clause),
        [clause @ .., last]
            if ends_with_condition(arguments) && context.rules.has_trailing_ttl_condition() =>
        {
            (keyword(last), clause)
        }
        clause => (Vec::new(), clause),
    };
    let names = parse_names(clause, "ERR Parameter `numFields` should be greater than 0")?;
    let reply = reply_per_field(names, |name| {
        let Some(old) = hash.get(context, name)? else {
            return Ok(NO_FIELD);
        };
        let is_allowed = match &condition[..] {
            b"nx" => old.date.is_none(),
            b"xx" => old.date.is_some(),
            b"gt" => old.date.is_some_and(|old| date > old),
            b"lt" => old.date.is_none_or(|old| date < old),
            _ => true,
        };
        if !is_allowed {
            return Ok(Reply::Integer(0));
        }
        let new = Field::new(&old.value, Some(date));
        hash.put(context, name, Some(&old), &new)?;
        Ok(Reply::Integer(
            1 + i64::from(has_passed(context, Some(date))),
        ))
    })?;
    hash.save(context, &[event_of(context, Some(date))])?;
    Ok(reply)
}

/// Whether the condition of HEXPIRE follows its fields, which Redis 8 allows.
pub(super) fn ends_with_condition(arguments: &[Bytes]) -> bool {
    matches!(arguments, [_, _, _, word, count, names @ .., last]
        if is(word, "fields")
            && is_condition(last)
            && parse_integer(count) == i64::try_from(names.len()).ok())
}

fn is_condition(word: &[u8]) -> bool {
    ["nx", "xx", "gt", "lt"].iter().any(|name| is(word, name))
}

pub(super) fn httl(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    form: TimeForm,
) -> Result<Reply> {
    let hash = Hash::open(context, &arguments[1])?;
    let (origin, unit) = (form.origin(context), form.unit_millis().into());
    reply_per_field(parse_names(&arguments[2..], COUNT_NOT_POSITIVE)?, |name| {
        Ok(match hash.get(context, name)?.map(|field| field.date) {
            None => NO_FIELD,
            Some(None) => NO_DEADLINE,
            Some(Some(date)) => Reply::count(date.saturating_sub(origin).div_ceil(unit)),
        })
    })
}

pub(super) fn hpersist(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let mut hash = Hash::open(context, &arguments[1])?;
    let names = parse_names(&arguments[2..], COUNT_NOT_POSITIVE)?;
    let reply = reply_per_field(names, |name| match hash.get(context, name)? {
        None => Ok(NO_FIELD),
        Some(Field { date: None, .. }) => Ok(NO_DEADLINE),
        Some(old) => {
            hash.put(context, name, Some(&old), &Field::new(&old.value, None))?;
            Ok(Reply::Integer(1))
        }
    })?;
    hash.save(context, &["hpersist"])?;
    Ok(reply)
}

pub(super) fn hgetdel(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let mut hash = Hash::open(context, &arguments[1])?;
    let names = parse_names(&arguments[2..], COUNT_NOT_POSITIVE)?;
    let reply = reply_per_field(names, |name| {
        hash.delete(context, name).map(Reply::optional)
    })?;
    hash.save(context, &["hdel"])?;
    Ok(reply)
}

pub(super) fn hgetex(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let mut hash = Hash::open(context, &arguments[1])?;
    let options = Options::parse(context, arguments)?;
    let reply = reply_per_field(options.fields, |name| {
        let Some(old) = hash.get(context, name)? else {
            return Ok(Reply::Null);
        };
        if !options.keeps_date && options.date.or(old.date).is_some() {
            let new = Field::new(&old.value, options.date);
            hash.put(context, name, Some(&old), &new)?;
        }
        Ok(Reply::Bulk(old.value))
    })?;
    hash.save(context, &[event_of(context, options.date)])?;
    Ok(reply)
}

pub(super) fn hsetex(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let options = Options::parse(context, arguments)?;
    let mut hash = Hash::open(context, &arguments[1])?;
    let exists = hash.collection.count > 0;
    if options
        .key_must_exist
        .is_some_and(|wanted| wanted != exists)
    {
        return Ok(Reply::Integer(0));
    }
    let (pairs, _) = options.fields.as_chunks();
    if let Some(must_exist) = options.must_exist {
        for [name, _] in pairs {
            if hash.get(context, name)?.is_some() != must_exist {
                return Ok(Reply::Integer(0));
            }
        }
    }
    for [name, value] in pairs {
        let old = hash.get(context, name)?;
        let kept = old.as_ref().filter(|_| options.keeps_date);
        let new = Field::new(value, kept.map_or(options.date, |old| old.date));
        hash.put(context, name, old.as_ref(), &new)?;
    }
    match options.date {
        None => hash.save(context, &["hset"])?,
        Some(_) if !hash.is_changed && context.rules.notifies_past_deadlines() => {
            notify_passing_fields(context, &arguments[1], hash.collection.count == 0);
        }
        date => hash.save(context, &["hset", event_of(context, date)])?,
    }
    Ok(Reply::Integer(1))
}

/// Whether an HSETEX has the option NX or XX.
pub(super) fn has_key_condition(arguments: &[Bytes]) -> bool {
    let mut rest = arguments[2..].iter();
    while let Some(word) = rest.next() {
        if is_key_condition(word) {
            return true;
        }
        if is(word, "fields") {
            let count = rest.next().and_then(|count| parse_integer(count));
            next_many(
                &mut rest,
                count.map_or(0, i64::unsigned_abs).saturating_mul(2),
            );
        }
    }
    false
}

fn is_key_condition(word: &[u8]) -> bool {
    is(word, "nx") || is(word, "xx")
}

/// Sends the events of new fields whose deadline has passed, as if they were written and deleted.
fn notify_passing_fields(context: &mut Context<'_>, key: &[u8], is_new: bool) {
    // Only the log delivers events.
    context.effects.has_changed_data = true;
    if is_new {
        context.notify(Class::New, "new", key);
    }
    context.notify(Class::Hash, "hset", key);
    context.notify(Class::Hash, "hdel", key);
    if is_new {
        context.notify(Class::Generic, "del", key);
    }
}

fn reply_per_field(names: &[Bytes], reply: impl FnMut(&Bytes) -> Result<Reply>) -> Result<Reply> {
    Reply::try_array(names.iter().map(reply))
}

/// The notification for giving fields this deadline.
fn event_of(context: &Context<'_>, date: Option<u64>) -> &'static str {
    match date {
        None => "hpersist",
        _ if has_passed(context, date) => "hdel",
        _ => "hexpire",
    }
}

fn parse_date(context: &Context<'_>, command: &[u8], form: TimeForm, time: &[u8]) -> Result<u64> {
    let time = u64::try_from(integer(time)?)
        .map_err(|_| Error::of("ERR invalid expire time, must be >= 0"))?;
    let date = time
        .saturating_mul(form.unit_millis().into())
        .saturating_add(form.origin(context));
    if date > DATE_MAX {
        return Err(Error::invalid_expire_time(command));
    }
    Ok(date)
}

/// Reads `FIELDS count name...`. `bad_count` is the error for a count that is not positive.
fn parse_names<'a>(clause: &'a [Bytes], bad_count: &'static str) -> Result<&'a [Bytes]> {
    match clause {
        [word, count, names @ ..] if is(word, "fields") => {
            if at_least(count, 1, bad_count)? != names.len() as u64 {
                return Err(Error::of(
                    "ERR The `numfields` parameter must match the number of arguments",
                ));
            }
            Ok(names)
        }
        _ => Err(NO_CLAUSE),
    }
}

/// The arguments of HGETEX and HSETEX.
#[derive(Default)]
struct Options<'a> {
    /// Names, or for HSETEX names and values in turn.
    fields: &'a [Bytes],
    date: Option<u64>,
    keeps_date: bool,
    /// True for FXX, false for FNX.
    must_exist: Option<bool>,
    /// True for XX, false for NX.
    key_must_exist: Option<bool>,
}

impl<'a> Options<'a> {
    fn parse(context: &Context<'_>, arguments: &'a [Bytes]) -> Result<Self> {
        let is_set = is(&arguments[0], "hsetex");
        let (flag, width) = if is_set {
            ("KEEPTTL", 2)
        } else {
            ("PERSIST", 1)
        };
        let only_one = |words: &str| {
            Error::new(format!(
                "ERR Only one of {words} arguments can be specified"
            ))
        };
        let mut options = Self {
            keeps_date: !is_set,
            ..Self::default()
        };
        let (mut rest, mut has_time) = (arguments[2..].iter(), false);
        while let Some(word) = rest.next() {
            let form = TimeForm::named(word);
            if is(word, "fields") {
                if !options.fields.is_empty() {
                    return Err(Error::of("ERR FIELDS keyword specified multiple times"));
                }
                let count = at_least(next(&mut rest)?, 1, "ERR invalid number of fields")?;
                options.fields = next_many(&mut rest, count.saturating_mul(width))
                    .ok_or(Error::of("ERR wrong number of arguments"))?;
            } else if form.is_some() || is(word, flag) {
                if std::mem::replace(&mut has_time, true) {
                    return Err(only_one(&format!("EX, PX, EXAT, PXAT or {flag}")));
                }
                options.keeps_date = is_set && form.is_none();
                if let Some(form) = form {
                    let time = rest.next().ok_or(Error::of("ERR missing expire time"))?;
                    options.date = Some(parse_date(context, &arguments[0], form, time)?);
                }
            } else if is_set && (is(word, "fxx") || is(word, "fnx")) {
                if options.must_exist.replace(is(word, "fxx")).is_some() {
                    return Err(only_one("FXX or FNX"));
                }
            } else if is_set && is_key_condition(word) && context.rules.has_hsetex_key_condition() {
                let wanted = is(word, "xx");
                if options.key_must_exist.replace(wanted) == Some(!wanted) {
                    return Err(Error::syntax());
                }
            } else {
                return Err(Error::new(format!("ERR unknown argument: {}", shown(word))));
            }
        }
        if options.fields.is_empty() {
            return Err(NO_CLAUSE);
        }
        Ok(options)
    }
}
